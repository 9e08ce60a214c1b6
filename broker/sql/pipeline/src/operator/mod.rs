//! An operator runs one stage of a pipeline on one partition, like a Flink subtask, as a function
//! of the partition's log. It applies committed entries to its stage in order, assigns sequence
//! numbers to the stage's emissions (output records), and returns the action required before the
//! next entry.
//!
//! ```text
//!   entries --apply--> emissions, numbered per target     between entries:  a snapshot, committed once all emissions are acknowledged
//!                                                                           a part of a savepoint; the next generation; ticks
//! ```
//!
//! It does no I/O, never blocks and reads no clock. The broker's tasks drive it, and so does the
//! simulation (`tests/simulation`). A *generation* is a version of the pipeline's plan: it starts
//! at 0, and each `CREATE OR REPLACE` increments it.

mod apply;
mod compacted;
mod emission_run;
mod entry;
mod error;
mod graph;
mod log;
mod outbox;
mod progress;
mod role;
mod runner;
mod savepoint;
mod schemas;
mod senders;
mod snapshot;
mod spill;
mod standby;
mod state;
mod state_parts;
mod ticks;
mod watermarks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use leat_operators::stage::{Emission, Target};
use leat_operators::{BoundaryDemand, CutBarriers};
use leat_plan::{PlanError, Stage};
pub use leat_state::Backend;
use leat_state::Store;

use self::apply::Paused;
pub use self::compacted::CompactedInput;
pub use self::emission_run::EmissionRun;
pub use self::entry::{
    Advance, AlignmentAbort, Control, Delivered, History, PipelineStart, SavepointBarrier, SchemaDecision,
    SnapshotPart, SourcePartitions, Switch, Tick,
};
pub use self::error::OperatorError;
pub use self::log::{Entry, RecoveryPoint, min_retained_offset, padding_batch, parse, recovery_point_pipeline};
pub use self::outbox::{DeliveryOutcome, Outbox, distance as sequence_distance, sequence_after};
pub use self::role::{LinearEngine, OperatorId, Pipeline, Role, inputs};
pub use self::runner::{StageRunner, Step};
pub use self::savepoint::SavepointRestore;
pub use self::senders::Senders;
pub use self::snapshot::SnapshotWriter;
pub use self::spill::SpillStore;
pub use self::standby::{Standby, StandbyExit};
pub use self::state::OutputChannel;
pub use self::state_parts::{PART_BYTES, StatePart, StatePosition, StateReader, StateWriter};
pub use self::ticks::LeaderClocks;

#[derive(Debug)]
pub struct Operator {
    role: Role,
    stage: Box<dyn StageRunner>,
    /// The generation (plan version) that the stage runs.
    generation: u32,
    /// The id of the latest savepoint whose barrier was applied.
    last_savepoint: u64,
    /// The next sequence number for each target.
    next_sequences: BTreeMap<Target, u32>,
    /// If set, the output partition already has all results before this sequence number, so a merge
    /// stage need not encode them again.
    acked_end_sequence: Option<u32>,
    /// The log index of the next entry to apply.
    next_index: u64,
    /// The first offset that a restart would replay. Earlier records are in the last snapshot, or
    /// precede the pipeline.
    restart_offset: i64,
    next_offset: i64,
    paused: Option<Paused>,
    /// The value of `next_offset` when no change was last pending a flush.
    flushed_offset: i64,
    /// The cost of a replay since the last snapshot: the size of the batches plus
    /// `ENTRY_REPLAY_COST_BYTES` per entry. It is compared with the next field, the size of that
    /// snapshot, which grows while its parts are written.
    replay_cost_bytes: u64,
    last_snapshot_bytes: Arc<AtomicU64>,
    /// Whether rows have arrived since the last tick.
    has_rows_since_tick: bool,
    /// How far a row may be ahead of the committed wall clock, if the stage checks that.
    max_future_ms: Option<i64>,
}

/// A restored operator, and each target's output channel with the unacknowledged emissions that
/// must be sent first.
pub type RestoredOperator = (Operator, Vec<OutputChannel>);

/// The action that the caller must take before applying another entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextAction {
    Continue,
    /// Save the current state for this savepoint.
    Savepoint(u64),
    /// Continue with the next generation's plan, which starts with a snapshot.
    SwitchGeneration,
}

impl Operator {
    /// Creates an operator whose next entry is `next_index`, and which applies records from
    /// `restart_offset` on; `None` if this broker does not know the generation yet.
    pub fn new(
        role: Role,
        generation: u32,
        wall_ms: i64,
        next_index: u64,
        restart_offset: i64,
    ) -> Result<Option<Operator>, PlanError> {
        Operator::with_store(role, generation, wall_ms, next_index, restart_offset, None)
    }

    fn with_store(
        role: Role,
        generation: u32,
        wall_ms: i64,
        next_index: u64,
        restart_offset: i64,
        store: Option<Store>,
    ) -> Result<Option<Operator>, PlanError> {
        let stage = role.new_stage(generation, wall_ms, store)?;
        Ok(stage.map(|stage| Operator {
            max_future_ms: role.max_future_ms(),
            role,
            stage,
            generation,
            last_savepoint: 0,
            next_sequences: BTreeMap::new(),
            acked_end_sequence: None,
            next_index,
            restart_offset,
            next_offset: restart_offset,
            paused: None,
            flushed_offset: i64::MIN,
            replay_cost_bytes: 0,
            last_snapshot_bytes: Arc::default(),
            has_rows_since_tick: false,
        }))
    }

    /// Whether this is an exchange stage of a graph. Only these have a state beyond memory.
    pub fn is_exchange(&self) -> bool {
        self.stage.store().is_some() && self.role.stage == Stage::Merge
    }

    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// The index of the next entry to apply.
    pub fn next_index(&self) -> u64 {
        self.next_index
    }

    /// The offset after the last record that was applied.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// The input offset before which all changes were emitted.
    pub fn flushed_offset(&self) -> i64 {
        if self.is_paused() || self.has_pending_flush() {
            return self.flushed_offset;
        }
        // The start entry has no offset, so its results count as those of the record before it.
        self.stage.pending_offset().unwrap_or(self.next_offset.saturating_sub(self.stage.awaits_start().into()))
    }

    /// What a sequencer needs to write further results.
    pub fn boundary_demand(&self) -> Option<BoundaryDemand> {
        self.stage.boundary_demand()
    }

    /// How far a sequencer has come with the recent cut barriers.
    pub fn cut_barriers(&self) -> Option<CutBarriers> {
        self.stage.cut_barriers()
    }

    /// Whether the sink keeps changes for a boundary. They have the columns of this generation, so it ignores a switch.
    pub fn keeps_changes(&self) -> bool {
        self.stage.keeps_changes()
    }

    /// Called after a restart, once all existing entries have been applied.
    pub fn finish_replay(&mut self) -> Result<(), OperatorError> {
        self.stage.finish_replay()
    }

    /// Notifies the operator that the output has all results before `end_sequence`. They are then
    /// emitted without key and value, only to keep the sequence numbers correct.
    pub fn set_acked_end_sequence(&mut self, end_sequence: u32) {
        self.acked_end_sequence = Some(end_sequence);
    }

    /// Renumbers the emissions for a target after a rollback. A snapshot must precede the next one.
    pub fn set_next_sequence(&mut self, target: Target, sequence: u32) {
        self.next_sequences.insert(target, sequence);
    }

    fn advance_sequences(&mut self, out: &[Emission]) {
        for adjacent in out.chunk_by(|a, b| a.target == b.target) {
            let next_sequence = self.next_sequences.entry(adjacent[0].target).or_default();
            *next_sequence = sequence_after(*next_sequence, adjacent.len());
        }
    }
}
