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

mod barrier_alignment;
mod compacted;
mod emission_run;
mod entry;
mod error;
mod graph;
mod log;
mod outbox;
mod progress;
mod role;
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

use bytes::Bytes;
use leat_formats::read_records;
use leat_operators::GraphStage;
use leat_operators::stage::{Barrier, Emission, StageError, Target};
use leat_plan::PlanError;
use leat_protocol::records::BatchHeader;
pub use leat_state::Backend;
use leat_state::Store;

use crate::linear::{LinearMerge, LinearSource};

use self::barrier_alignment::AlignedCopy;
pub use self::compacted::CompactedInput;
pub use self::emission_run::EmissionRun;
pub use self::entry::{
    Advance, AlignmentAbort, Control, Delivered, History, PipelineStart, SavepointBarrier, SchemaDecision,
    SnapshotPart, SourcePartitions, Switch, Tick,
};
pub use self::error::OperatorError;
use self::graph::Paused;
pub use self::log::{Entry, RecoveryPoint, min_retained_offset, padding_batch, parse, recovery_point_pipeline};
use self::outbox as sequences;
pub use self::outbox::{DeliveryOutcome, Outbox, distance as sequence_distance, sequence_after};
pub use self::role::{OperatorId, Pipeline, Role, inputs};
pub use self::savepoint::SavepointRestore;
pub use self::senders::Senders;
pub use self::snapshot::SnapshotWriter;
pub use self::standby::{Standby, StandbyExit};
pub use self::state::OutputChannel;
pub use self::state_parts::{PART_BYTES, StatePart, StatePosition, StateReader, StateWriter};
pub use self::ticks::LeaderClocks;

/// The fixed cost of replaying an entry after a restart, expressed in bytes on top of the entry's
/// size.
const ENTRY_REPLAY_COST_BYTES: u64 = 256;

/// The stage that an operator runs, with its state. The table side of a join is a `Source` too.
#[derive(Debug)]
pub enum StageState {
    Source(Box<dyn LinearSource>),
    Merge(Box<dyn LinearMerge>),
    Graph(Box<GraphStage>),
}

#[derive(Debug)]
pub struct Operator {
    role: Role,
    stage: StageState,
    /// The generation (plan version) that the stage runs.
    generation: u32,
    /// The id of the latest savepoint whose barrier was applied.
    last_savepoint: u64,
    /// During barrier alignment: a copy of the merge stage's state without the records that follow
    /// a barrier.
    aligned_copy: Option<AlignedCopy>,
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
    /// The batch that a linear source stage has partly applied, and the offset of the record that
    /// waits for its schema.
    paused_batch: Option<Bytes>,
    awaiting_offset: Option<i64>,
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
            aligned_copy: None,
            next_sequences: BTreeMap::new(),
            acked_end_sequence: None,
            next_index,
            restart_offset,
            next_offset: restart_offset,
            paused: None,
            paused_batch: None,
            awaiting_offset: None,
            flushed_offset: i64::MIN,
            replay_cost_bytes: 0,
            last_snapshot_bytes: Arc::default(),
            has_rows_since_tick: false,
        }))
    }

    pub fn stage(&self) -> &StageState {
        &self.stage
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
        match &self.stage {
            _ if self.is_paused() || self.has_pending_flush() => self.flushed_offset,
            // The start entry has no offset, so its results count as those of the record before it.
            StageState::Graph(stage) if stage.awaits_start() => self.next_offset.saturating_sub(1),
            _ => self.next_offset,
        }
    }

    /// Called after a restart, once all existing entries have been applied.
    pub fn finish_replay(&mut self) -> Result<(), OperatorError> {
        match &mut self.stage {
            StageState::Source(_) | StageState::Graph(_) => Ok(()),
            StageState::Merge(stage) => Ok(stage.finish_replay()?),
        }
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

    /// Applies the next entry, or its first part: see [`Operator::is_paused`].
    pub fn apply(&mut self, entry: &Entry, out: &mut Vec<Emission>) -> Result<NextAction, OperatorError> {
        assert!(!self.is_paused(), "the previous entry is partly applied");
        let is_graph = matches!(self.stage, StageState::Graph(_));
        let first_new_emission = out.len();
        if let StageState::Merge(stage) = &mut self.stage {
            let next_sequence =
                self.next_sequences.get(&Target::Output(self.role.partition)).copied().unwrap_or_default();
            stage.omit_payloads_before(
                first_new_emission
                    + self
                        .acked_end_sequence
                        .map_or(0, |acked_end_sequence| sequences::distance(next_sequence, acked_end_sequence)),
            );
        }
        let action = match entry {
            Entry::Batch(batch) => {
                self.replay_cost_bytes += batch.len() as u64;
                if is_graph {
                    self.paused = Some(Paused::InEntry { end_offset: self.push_batch(batch)? });
                    self.push_header(&BatchHeader::parse(batch)?);
                    return self.resume(out);
                }
                self.apply_batch(batch, self.restart_offset, out)?
            }
            Entry::Skipped(header) => {
                if self.push_header(header) {
                    self.paused = Some(Paused::InEntry { end_offset: header.next_offset() });
                    return self.resume(out);
                }
                self.next_offset = header.next_offset();
                NextAction::Continue
            }
            // If snapshots counted as replay, those of a partition's readers would trigger each other.
            Entry::Control(Control::Snapshot(_)) => {
                self.next_index += 1;
                self.flushed_offset = self.flushed_offset();
                return Ok(NextAction::Continue);
            }
            Entry::Control(Control::Switch(switch)) => self.apply_switch(*switch),
            Entry::Control(Control::SnapshotRequest { pipeline } | Control::LossAccepted { pipeline })
                if *pipeline == self.role.pipeline.number =>
            {
                // After a snapshot, no replay finds the acceptance again.
                self.request_snapshot();
                NextAction::Continue
            }
            Entry::Control(Control::SourcePartitions(entry)) if entry.pipeline == self.role.pipeline.number => {
                self.add_senders(*entry);
                NextAction::Continue
            }
            Entry::Control(control) if is_graph => {
                self.push_control(control);
                self.paused = Some(Paused::InEntry { end_offset: self.next_offset });
                return self.resume(out);
            }
            Entry::Control(control) => self.apply_control(control, out)?,
            Entry::Other => NextAction::Continue,
        };
        if !self.is_paused() {
            self.finish_entry();
        }
        self.advance_sequences(&out[first_new_emission..]);
        Ok(action)
    }

    /// Continues with the batch of a linear source stage, once its next record can be decoded.
    fn resume_batch(&mut self, out: &mut Vec<Emission>) -> Result<NextAction, OperatorError> {
        let Some(batch) = self.paused_batch.take_if(|_| self.awaiting_offset.is_none()) else {
            return Ok(NextAction::Continue);
        };
        let first_new_emission = out.len();
        let action = self.apply_batch(&batch, self.next_offset, out)?;
        if !self.is_paused() {
            self.finish_entry();
        }
        self.advance_sequences(&out[first_new_emission..]);
        Ok(action)
    }

    fn finish_entry(&mut self) {
        self.flushed_offset = self.flushed_offset();
        self.next_index += 1;
        self.replay_cost_bytes += ENTRY_REPLAY_COST_BYTES;
    }

    /// Applies the records of a batch from an offset on, to a linear stage.
    fn apply_batch(
        &mut self,
        batch: &Bytes,
        first_offset: i64,
        out: &mut Vec<Emission>,
    ) -> Result<NextAction, OperatorError> {
        let mut action = NextAction::Continue;
        let decoded = read_records(batch)?;
        let producer_id = decoded.header().producer_id;
        for record in decoded.refs() {
            let record = record?;
            if record.offset < first_offset {
                continue;
            }
            if matches!(&self.stage, StageState::Source(stage) if stage.awaits_schemas(&record)) {
                (self.paused_batch, self.awaiting_offset) = (Some(batch.clone()), Some(record.offset));
                self.next_offset = record.offset;
                break;
            }
            self.next_offset = record.offset + 1;
            self.has_rows_since_tick = true;
            if self.has_inline_barriers()
                && let Some(barrier) = Barrier::parse(record.value)
            {
                if self.on_barrier(barrier, producer_id, out)? {
                    action = NextAction::Savepoint(barrier.savepoint);
                }
                continue;
            }
            let result = match &mut self.stage {
                StageState::Source(stage) => stage.record(&record, out),
                StageState::Merge(stage) => stage.record(record.key, record.value, out),
                StageState::Graph(_) => unreachable!("a graph takes whole batches"),
            };
            let aligned =
                self.aligned_copy.as_mut().map(|aligned| aligned.record(producer_id, record.key, record.value));
            result.and(aligned.unwrap_or(Ok(())))?;
        }
        if let StageState::Merge(stage) = &mut self.stage {
            let aligned = self.aligned_copy.as_mut().map(AlignedCopy::end_of_entry);
            stage.end_of_entry(out).and(aligned.unwrap_or(Ok(())))?;
        }
        Ok(action)
    }

    fn apply_switch(&mut self, switch: Switch) -> NextAction {
        if switch.pipeline != self.role.pipeline.number || switch.generation <= self.generation {
            return NextAction::Continue;
        }
        self.generation = switch.generation;
        NextAction::SwitchGeneration
    }

    fn apply_control(&mut self, control: &Control, out: &mut Vec<Emission>) -> Result<NextAction, StageError> {
        let pipeline = &self.role.pipeline;
        let StageState::Source(stage) = &mut self.stage else { return Ok(NextAction::Continue) };
        match control {
            // If the barrier was written twice, the first one counts.
            Control::Barrier(entry)
                if entry.pipeline == pipeline.number && entry.barrier.savepoint > self.last_savepoint =>
            {
                self.last_savepoint = entry.barrier.savepoint;
                stage.emit_barrier(entry.barrier, out);
                return Ok(NextAction::Savepoint(self.last_savepoint));
            }
            Control::Tick(tick) => {
                stage.tick(tick.elapsed_ms, tick.wall_ms, out)?;
                self.has_rows_since_tick = false;
            }
            Control::Start(start) if start.pipeline == pipeline.number => stage.on_start(out),
            Control::Advance(advance) if pipeline.is_target_of(advance, self.role.stage) => {
                stage.advance_watermark(advance.watermark, out)?
            }
            _ => {}
        }
        Ok(NextAction::Continue)
    }

    fn advance_sequences(&mut self, out: &[Emission]) {
        for adjacent in out.chunk_by(|a, b| a.target == b.target) {
            let next_sequence = self.next_sequences.entry(adjacent[0].target).or_default();
            *next_sequence = sequences::sequence_after(*next_sequence, adjacent.len());
        }
    }
}
