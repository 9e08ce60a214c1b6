//! The interface of the linear engine. `leat-linear` implements it and depends on this crate, so
//! nothing here can depend on that engine.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use leat_formats::Warnings;
use leat_formats::schema::VisibleSchemas;
use leat_operators::stage::{Barrier, Emission, MergeCounts, SourceCounts, StageError, TickDemand};
use leat_plan::{Plan, PlanError};
use leat_protocol::records::RecordRef;
use leat_rows::codec::CorruptState;

use crate::operator::{Role, StageState};

/// Creates the stages of linear plans.
pub trait LinearEngine: Debug + Sync {
    /// A stage with empty state. `wall_ms` is the wall clock at the pipeline's start.
    fn new_stage(&self, role: &Role, plan: Arc<Plan>, wall_ms: i64) -> Result<StageState, PlanError>;
}

/// Either stage of a linear plan. After an error, the pipeline must stop.
pub trait LinearStage: Debug + Send {
    fn watermark(&self) -> i64;
    /// Estimated memory of the state.
    fn bytes(&self) -> usize;
    fn spilled_bytes(&self) -> usize;
    fn set_spill_store(&mut self, store: Box<dyn SpillStore>);
    /// Spills state that was not accessed since the last call, down to `bytes_max` if possible.
    fn spill(&mut self, bytes_max: usize);
    /// Emits a savepoint barrier after all emissions so far.
    fn emit_barrier(&self, barrier: Barrier, out: &mut Vec<Emission>);
    /// Appends the whole state. Call it only between entries.
    fn save(&mut self, out: &mut Vec<u8>) -> Result<(), StageError>;
    fn restore(&mut self, bytes: &[u8]) -> Result<(), CorruptState>;
}

/// The stage that reads a partition of the source, or of a join's table.
pub trait LinearSource: LinearStage {
    fn record(&mut self, record: &RecordRef<'_>, out: &mut Vec<Emission>) -> Result<(), StageError>;
    fn tick(&mut self, elapsed_ms: i64, wall_ms: i64, out: &mut Vec<Emission>) -> Result<(), StageError>;
    fn advance_watermark(&mut self, watermark: i64, out: &mut Vec<Emission>) -> Result<(), StageError>;
    /// Applies the entry that marks the pipeline's start.
    fn on_start(&mut self, out: &mut Vec<Emission>);
    fn tick_demand(&self) -> TickDemand;
    /// The latest wall-clock time in the partition's log.
    fn wall_ms(&self) -> i64;
    fn counts(&self) -> SourceCounts;
    fn warnings(&self) -> &Warnings;
    /// Whether a record must wait for [`LinearSource::set_visible_schemas`].
    fn awaits_schemas(&self, record: &RecordRef<'_>) -> bool;
    fn visible_schemas(&self) -> VisibleSchemas;
    fn set_visible_schemas(&mut self, visible: VisibleSchemas);
}

/// The stage that reads a partition of the internal topic.
pub trait LinearMerge: LinearStage {
    fn record(&mut self, key: Option<&[u8]>, value: Option<&[u8]>, out: &mut Vec<Emission>) -> Result<(), StageError>;
    /// Emits the results that the records of a log entry have changed.
    fn end_of_entry(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError>;
    /// Called when the replay after a restart reaches the end of the log.
    fn finish_replay(&mut self) -> Result<(), StageError>;
    /// Emissions below this index need no key and value, because the output has them.
    fn omit_payloads_before(&mut self, index: usize);
    /// The number of source partitions whose watermarks it waits for.
    fn sender_count(&self) -> usize;
    /// Raises that number. New partitions hold the current watermark.
    fn add_senders(&mut self, count: usize);
    fn counts(&self) -> MergeCounts;
    fn warnings(&self) -> &Warnings;
    /// The number of results that the schema of the output cannot hold.
    fn rejected(&self) -> u64;
    /// The number of groups and rows that wait for a watermark.
    fn open_windows(&self) -> usize;
}

/// Where a stage spills cold state to save memory. The broker provides it, because this crate does
/// no I/O.
pub trait SpillStore: Debug + Send {
    /// Stores bytes, and returns their location.
    ///
    /// # Errors
    /// The bytes could not be stored, and stay in memory.
    fn put(&mut self, bytes: &[u8]) -> io::Result<u64>;

    /// Reads the `len` bytes stored at a location.
    ///
    /// # Errors
    /// The bytes cannot be read, or differ from those that were stored.
    fn read(&self, location: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Frees bytes that are no longer needed.
    fn free(&mut self, location: u64, len: usize);

    /// Creates another store of the same kind, for another part of the state.
    fn new_sibling(&self) -> Box<dyn SpillStore>;
}
