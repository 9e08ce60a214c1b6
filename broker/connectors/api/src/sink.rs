//! What a sink reads.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use leat_state::Backend;
use leat_values::value::Value;

use crate::Result;

/// Identifies a record of the sink's topic. A restore reuses offsets, but with later epochs.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Position {
    #[prost(int32, tag = "1")]
    pub partition: i32,
    #[prost(int64, tag = "2")]
    pub offset: i64,
    #[prost(int32, tag = "3")]
    pub leader_epoch: i32,
}

/// A committed record.
#[derive(Debug, Clone)]
pub struct Change {
    pub position: Position,
    pub timestamp_ms: i64,
    /// A value for each of the table's columns. A deletion has only its primary key, and nulls.
    pub row: Vec<Value>,
    /// For a message sink, a JSON object of the primary key. Otherwise the record's key.
    pub key: Option<Bytes>,
    /// For a message sink, a JSON object of all columns. Otherwise the record's value. `None` for a deletion.
    pub value: Option<Bytes>,
    /// For a retraction, the deletion that it repeats if the target has just this `row`, or for any row if it is that
    /// deletion itself. See [`SinkInput::replay`].
    pub retraction: Option<Position>,
}

/// An upsert that follows no other row of its key.
#[derive(Debug, Clone, Copy)]
pub struct FirstRow {
    pub position: Position,
    /// The offset of the deletion that it follows. Only the driver knows whether that has reached the target.
    pub deletion: Option<i64>,
}

/// Reads the topic of a sink, at first from the positions that were last stored in the cluster.
#[async_trait(?Send)]
pub trait SinkInput {
    /// For each partition that has one, the last record that was delivered.
    fn positions(&self) -> Vec<Position>;

    /// Whether the cluster has feature level 6. Until then, release 0.4.0 may continue from a position in the target.
    fn has_level_6(&self) -> bool;

    /// Identifies this run. The first call commits it, so that successors recognize it, and a copy of
    /// the cluster does not. A driver stores it with the positions that it keeps in the target.
    async fn writer_id(&mut self) -> u64;

    /// Whether a writer id is that of another cluster, whose positions can denote other records. False for 0.
    fn is_foreign(&self, writer_id: u64) -> bool;

    /// Whether these records are in the topic's history, as they may not be after a restore.
    async fn are_in_history(&self, positions: &[Position]) -> Result<bool>;

    /// Continues after these records, and at the start of the other partitions. Returns false, and
    /// changes nothing, if one is not in the topic's history, as after a restore. Fails if records
    /// after one have been deleted.
    async fn seek(&mut self, positions: &[Position]) -> Result<bool>;

    /// Continues at the start. Up to the positions that the target has `applied`, it omits each key's records through its
    /// last deletion, because a row that the target has for the key is a later one, or somebody else's. Only a deletion
    /// that ends a key's records is repeated if it was rejected, or if its partition and offset are among the `waiting` ones.
    /// Once it has caught up, the driver stores positions that are not before `applied`.
    ///
    /// For a target that may have old rows again, it `retracts` each row of the keys that end deleted. If the sink may have
    /// taken over rows from a dump, it retracts any row of a key that has none in the topic.
    async fn replay(&mut self, applied: &[Position], waiting: &BTreeSet<(i32, i64)>, retracts: bool) -> Result<()>;

    /// Waits for at least one change. The changes of a key are in order, and their size is bounded.
    /// Records that cannot be decoded are rejected. Cancellation safe.
    async fn next(&mut self, count_max: usize) -> Result<Vec<Change>>;

    /// Whether all records have been returned that existed at the start, or at the last seek.
    fn has_caught_up(&self) -> bool;

    /// If the changes so far end within a cut of the pipeline that writes them, its end offset in each partition. Only for
    /// a table sink.
    fn cut_ends(&self) -> Option<&[i64]>;

    fn is_within_cut(&self) -> bool {
        self.cut_ends().is_some()
    }

    /// Commits records with their reasons to the rejected topic, unless a predecessor has.
    async fn reject(&mut self, changes: &[(&Change, String)]) -> Result<()>;

    /// Those of the changes last returned whose keys are known to have had no row before, or none since a deletion that was
    /// not rejected. The first call reads each of their partitions from the start.
    async fn first_of_their_keys(&mut self, changes: &[Change]) -> Result<Vec<FirstRow>>;

    /// The partitions and offsets of those upserts among the changes whose keys have a further change to come. It reads the
    /// rest of their partitions; until [`SinkInput::next`] returns again, a further call reads only what was appended, and
    /// adds to the earlier result.
    async fn superseded(&mut self, changes: &[&Change]) -> Result<HashSet<(i32, i64)>>;

    /// These changes, and those before them, need no more delivery. This is stored within a second.
    fn acknowledge(&mut self, changes: &[Change]);

    /// Acknowledges all changes that were returned.
    fn acknowledge_all(&mut self);

    /// Charges the size of the driver's buffers to SQL's memory, and returns how large they may be for now.
    fn charge_buffers(&mut self, bytes: usize) -> usize;

    /// For state that spills to the broker's disk. It is lost when the run ends.
    fn state_backend(&self) -> Arc<Backend>;
}
