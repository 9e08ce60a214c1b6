//! The position of a sink, as its table stores it (docs/internals/iceberg.md).

use std::collections::BTreeMap;

use leat_connector_api::{Change, Error, Position, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::format::metadata::{Metadata, Snapshot};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) cluster: String,
    pub(crate) writer: u64,
    pub(crate) resync: u64,
    /// Of the snapshot that it was read from.
    sequence: i64,
    /// The partition, the offset and the leader epoch of each partition's last record, sorted.
    offsets: Vec<(i32, i64, i32)>,
    /// What the parent snapshot has, if that is another writer's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous: Option<Box<Checkpoint>>,
    /// Only in the table's properties, since expiry removes the evidence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rollback: Option<Rollback>,
}

/// The table has less than its properties say.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rollback {
    To(Box<Checkpoint>),
    Unknown,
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

    /// For the next snapshot of `table`.
    pub(crate) fn encode(&self, table: &Metadata, key: &str) -> String {
        let previous = match Checkpoint::rollback(table, key) {
            _ if table.head().is_none_or(|head| head.summary.contains_key(key)) => None,
            Some(Rollback::To(checkpoint)) => Some(*checkpoint),
            Some(Rollback::Unknown) => None,
            None => Checkpoint::read(&table.properties, key).ok().map(Option::unwrap_or_default),
        };
        let previous = previous.map(|it| Box::new(Checkpoint { previous: None, rollback: None, ..it }));
        json!(Checkpoint { sequence: table.last_sequence_number + 1, previous, ..self.clone() }).to_string()
    }

    /// The property that records a rollback, unless it does already.
    pub(crate) fn with_rollback(self, rollback: Rollback) -> Option<String> {
        let rollback = Some(rollback);
        (self.rollback != rollback).then(|| json!(Checkpoint { rollback, ..self }).to_string())
    }

    pub(crate) fn rollback(table: &Metadata, key: &str) -> Option<Rollback> {
        let stored = Checkpoint::read(&table.properties, key).ok()??;
        let own = |snapshot: &Snapshot| Checkpoint::read(&snapshot.summary, key).ok().flatten();
        let ancestors = Vec::from_iter(table.ancestors(table.head_id()));
        let earlier = ancestors.iter().map(|it| it.sequence_number).find(|sequence| *sequence < stored.sequence);
        let current = match (ancestors.iter().find_map(|it| own(it)), earlier) {
            (Some(own), _) => Some(own),
            _ if ancestors.last().is_none_or(|it| it.parent_snapshot_id.is_none()) => Some(Checkpoint::default()),
            (None, None) => return stored.rollback,
            (None, Some(sequence)) => {
                let later = table.snapshots.iter().filter_map(own).chain([stored.clone()]);
                let next = later.filter(|it| it.sequence > sequence).min_by_key(|it| it.sequence);
                next.and_then(|it| it.previous).map(|it| *it).filter(|it| it.sequence < sequence)
            }
        };
        match current {
            Some(it) if it.offsets == stored.offsets && (it.resync == stored.resync || it.offsets.is_empty()) => None,
            Some(it) => Some(Rollback::To(Box::new(Checkpoint { previous: None, ..it }))),
            None => Some(Rollback::Unknown),
        }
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

    /// A replay does not move it back, so no successor reads the deletions that it has omitted.
    fn set(&mut self, Position { partition, offset, leader_epoch }: Position) {
        match self.offsets.binary_search_by_key(&partition, |it| it.0) {
            Ok(index) if self.offsets[index].1 > offset => {}
            Ok(index) => self.offsets[index] = (partition, offset, leader_epoch),
            Err(index) => self.offsets.insert(index, (partition, offset, leader_epoch)),
        }
    }
}
