//! The position of a sink, as its table stores it (docs/internals/iceberg.md).

use std::collections::BTreeMap;

use leat_connector_api::{Change, Error, Position, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::format::metadata::Metadata;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) cluster: String,
    pub(crate) writer: u64,
    pub(crate) resync: u64,
    /// Of the snapshot that it was read from.
    sequence: i64,
    /// The partition, the offset and the leader epoch of each partition's last record, sorted.
    offsets: Vec<(i32, i64, i32)>,
}

impl Checkpoint {
    pub(crate) fn new(cluster: &str, writer: u64, resync: u64, positions: &[Position]) -> Checkpoint {
        let mut checkpoint = Checkpoint { cluster: cluster.to_owned(), writer, resync, ..Checkpoint::default() };
        positions.iter().for_each(|it| checkpoint.set(*it));
        checkpoint
    }

    pub(crate) fn read(properties: &BTreeMap<String, String>, key: &str) -> Result<Option<Checkpoint>> {
        let checkpoint = properties.get(key).map(|text| serde_json::from_str(text)).transpose();
        checkpoint.map_err(|_| Error::Fatal(format!("the property {key} of the Iceberg table is invalid; remove it")))
    }

    pub(crate) fn encode(&self, sequence: i64) -> String {
        json!(Checkpoint { sequence, ..self.clone() }).to_string()
    }

    /// What the current snapshot has, if that is less than the table's properties say.
    pub(crate) fn rollback(table: &Metadata, key: &str) -> Option<Checkpoint> {
        let stored = Checkpoint::read(&table.properties, key).ok()??;
        let mut has_expired_parent = false;
        for snapshot in table.ancestors(table.head_id()) {
            if let Ok(Some(own)) = Checkpoint::read(&snapshot.summary, key) {
                return Some(own).filter(|own| (&own.offsets, own.resync) != (&stored.offsets, stored.resync));
            }
            has_expired_parent = snapshot.parent_snapshot_id.is_some() && snapshot.sequence_number > stored.sequence;
        }
        (!has_expired_parent && !stored.offsets.is_empty()).then(Checkpoint::default)
    }

    pub(crate) fn positions(&self) -> Vec<Position> {
        self.offsets
            .iter()
            .map(|&(partition, offset, leader_epoch)| Position { partition, offset, leader_epoch })
            .collect()
    }

    pub(crate) fn advance(&mut self, changes: &[Change]) {
        let runs = changes.chunk_by(|one, next| one.position.partition == next.position.partition);
        runs.filter_map(<[Change]>::last).for_each(|last| self.set(last.position));
    }

    fn set(&mut self, Position { partition, offset, leader_epoch }: Position) {
        match self.offsets.binary_search_by_key(&partition, |it| it.0) {
            Ok(index) => self.offsets[index] = (partition, offset, leader_epoch),
            Err(index) => self.offsets.insert(index, (partition, offset, leader_epoch)),
        }
    }
}
