//! The interface through which an operator's saved state is rewritten for a changed plan, or for
//! another number of partitions. A migrator sees each entry once, and holds none of them.

use std::fmt::Debug;

use leat_plan::graph::{NodeMigration, select_fields};
use leat_rows::codec::{CorruptState, Reader};
use leat_state::Store;

use super::operator::Setup;
use super::operators::SetCopy;
use super::partitioner::Partitioner;
use crate::stage::StageError;

pub(crate) const UNKNOWN_ENTRY: CorruptState = CorruptState("an entry of the state cannot be migrated");

/// Builds the state of one node on one new partition from that of several old partitions.
pub(crate) trait Migrator: Debug + Send {
    /// Adds what [`Operator::save`](super::operator::Operator::save) wrote on an old partition.
    fn add_header(&mut self, _saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        Ok(())
    }

    /// Stores an old entry in its new form, if it belongs to the new partition.
    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError>;

    /// Writes what the new operator restores.
    fn save(&self, _out: &mut Vec<u8>) {}
}

/// An entry of one of a node's tables.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SavedEntry<'a> {
    pub(crate) table: u8,
    pub(crate) group: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

/// A node on the new partition.
#[derive(Debug)]
pub(crate) struct Destination<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) migration: &'a NodeMigration,
    /// The new number of partitions, if the old partition has keys of several new ones.
    pub(crate) split: Option<i32>,
    pub(crate) partitioner: &'a mut Partitioner,
    /// Makes keys unique that were so only within the old partition.
    pub(crate) key_suffix: &'a [u8],
    pub(crate) store: &'a mut Store,
    /// See [`NodeCounts::kept`](leat_plan::graph::NodeCounts::kept).
    pub(crate) kept: &'a mut [u64; 2],
    /// The sets of the groups that were stored, which are copied before the next entries.
    pub(crate) sets: &'a mut Vec<SetCopy>,
}

impl Destination<'_> {
    /// Whether the rows with this key of the node arrive at the new partition.
    pub(crate) fn owns(&mut self, key: &[u8]) -> Result<bool, CorruptState> {
        let Some(partitions) = self.split else { return Ok(true) };
        let fields = self.migration.partition_key.as_ref().ok_or(UNKNOWN_ENTRY)?;
        let hashed = select_fields(key, fields.iter().copied().map(Some))?;
        Ok(self.partitioner.partition(&hashed, partitions) == self.setup.partition)
    }

    pub(crate) fn put(&mut self, entry: SavedEntry<'_>) -> Result<(), StageError> {
        Ok(self.store.put(self.setup.table(entry.table).group(entry.group), entry.key, entry.value)?)
    }
}
