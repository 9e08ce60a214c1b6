//! The interface between an operator and its stage, whichever engine runs that. The operator
//! queues the input of one entry, and calls [`StageRunner::run`] until it is applied.

use std::fmt::Debug;

use bytes::Bytes;
use leat_formats::Warning;
use leat_formats::schema::VisibleSchemas;
use leat_operators::stage::{Emission, MergeCounts, SourceCounts, TickDemand};
use leat_operators::{BoundaryDemand, CutBarriers, RestoreError};
use leat_plan::graph::{NodeCounts, NodeId};
use leat_protocol::records::BatchHeader;
use leat_state::Store;

use super::{Control, OperatorError, SpillStore, StateWriter};

/// The outcome of one [`StageRunner::run`].
#[derive(Debug, Clone, Copy)]
pub struct Step {
    /// Whether the queued input is applied.
    pub is_done: bool,
    /// The savepoint that the stage has reached.
    pub savepoint: Option<u64>,
}

/// A stage with its state. After an error, the pipeline must stop. The defaults suit a stage that
/// lacks a feature, and [`Operator`](super::Operator) documents the methods that it passes on.
pub trait StageRunner: Debug + Send {
    // Input.
    /// Queues the records from an offset on.
    fn push_batch(&mut self, batch: &Bytes, first_offset: i64) -> Result<(), OperatorError>;
    /// Queues the flush that precedes a batch. Returns whether there is one.
    fn push_header(&mut self, _header: &BatchHeader) -> bool {
        false
    }
    /// Notes the offset at which the entry that is being queued ends.
    fn set_offset(&mut self, _offset: i64) {}
    /// Queues a transaction marker or an aborted batch, which ends at an offset. Returns whether there is work.
    fn push_skipped(&mut self, _offset: i64) -> bool {
        false
    }
    /// Queues a control entry, if it concerns this stage.
    fn push_control(&mut self, _control: &Control) {}
    fn push_advance(&mut self, _watermark: i64) {}
    fn push_initial_watermark(&mut self, watermark: i64) {
        self.push_advance(watermark);
    }
    /// Works on the queued input. `last_savepoint` is the latest one whose barrier was applied.
    fn run(&mut self, last_savepoint: &mut u64, out: &mut Vec<Emission>) -> Result<Step, OperatorError>;
    fn is_idle(&self) -> bool;
    fn use_short_runs(&mut self) {}
    /// Emissions below this index need no key and value, because the output has them.
    fn omit_payloads_before(&mut self, _index: usize) {}
    fn finish_replay(&mut self) -> Result<(), OperatorError> {
        Ok(())
    }
    /// Whether some results wait for the entry that marks the pipeline's start.
    fn awaits_start(&self) -> bool {
        false
    }

    // Schemas.
    fn awaiting_offset(&self) -> Option<i64> {
        None
    }
    fn visible_schemas(&self) -> VisibleSchemas {
        VisibleSchemas::default()
    }
    fn set_visible_schemas(&mut self, _visible: VisibleSchemas) {}

    // Time.
    fn watermark(&self) -> i64;
    fn output_watermark(&self) -> Option<i64> {
        None
    }
    /// How many partitions of a source send to the stage, and the watermark that it has acted on.
    fn senders(&self, _scan: usize) -> Option<(usize, i64)> {
        None
    }
    /// Raises that number. New partitions hold the current watermark.
    fn add_senders(&mut self, _scan: usize, _count: usize) {}
    fn tick_demand(&self) -> TickDemand {
        TickDemand::None
    }
    /// The offset of the first record that is read, but cannot be applied before later ones have arrived.
    fn pending_offset(&self) -> Option<i64> {
        None
    }
    /// The size of such records.
    fn pending_bytes(&self) -> u64 {
        0
    }
    fn boundary_demand(&self) -> Option<BoundaryDemand> {
        None
    }
    fn cut_barriers(&self) -> Option<CutBarriers> {
        None
    }
    fn keeps_changes(&self) -> bool {
        false
    }
    fn next_trigger(&self) -> Option<i64> {
        None
    }
    /// The latest wall-clock time in the partition's log.
    fn wall_ms(&self) -> Option<i64> {
        None
    }
    fn clock_ms(&self) -> Option<i64> {
        None
    }
    /// When a temporal filter next adds or retracts a row.
    fn clock_deadline(&self) -> Option<i64> {
        None
    }

    // Snapshots and savepoints.
    /// Saves the state between two entries, after the operator's `header`.
    fn save(&mut self, header: Vec<u8>) -> Result<StateWriter, OperatorError>;
    fn restore(&mut self, state: &[u8], warning_flags: u8) -> Result<(), RestoreError>;
    fn aligning_savepoint(&self) -> Option<u64> {
        None
    }
    /// Whether a snapshot would abandon a savepoint that waits for barriers.
    fn postpones_snapshots(&self) -> bool {
        false
    }
    /// The emissions that a pipeline sends first if it starts from the savepoint that was reached.
    fn take_savepoint_emissions(&mut self) -> Vec<Emission> {
        Vec::new()
    }
    /// Like [`StageRunner::save`], for that savepoint; `None` if it was abandoned.
    fn save_savepoint(&mut self, header: Vec<u8>) -> Result<Option<StateWriter>, OperatorError>;
    fn skip_savepoint(&mut self) {}

    // Memory. A stage has either a store, or its own structures, which it spills on request.
    fn memory_bytes(&self) -> u64;
    fn spilled_bytes(&self) -> u64;
    fn store(&self) -> Option<&Store> {
        None
    }
    /// The memory beside the store.
    fn buffer_bytes(&self) -> u64 {
        self.memory_bytes()
    }
    fn maintain(&mut self) -> Result<(), OperatorError> {
        Ok(())
    }
    fn set_spill_store(&mut self, _store: Box<dyn SpillStore>) {}
    fn spill(&mut self, _bytes_max: usize) {}

    // Reports.
    fn source_counts(&self) -> SourceCounts;
    fn merge_counts(&self) -> MergeCounts {
        MergeCounts::default()
    }
    fn node_counts(&self) -> Vec<(NodeId, NodeCounts)> {
        Vec::new()
    }
    fn open_windows(&self) -> usize {
        0
    }
    fn warnings(&self) -> Vec<Warning>;
}
