//! The interface of operators.
//!
//! What an operator emits depends only on the calls that it has received: not on a hash map's
//! order, on what is cached, or on when it was saved and restored. Its memory is bounded; what can
//! grow is in the store.

use std::fmt::Debug;

use leat_formats::Warnings;
use leat_formats::schema::Schemas;
use leat_plan::graph::{Limits, NodeCounts, SharedKeys};
use leat_rows::codec::Reader;
use leat_rows::{Batch, MIN_TIMESTAMP, Meta};
use leat_state::{Group, Store};
use leat_values::value::Type;

use super::operators::{FailureHandling, Version};
use super::side_outputs::SideOutputs;
use crate::stage::{Emission, StageError};

/// A buffer that has held more is freed after its flush, since the stage may then be idle for long.
pub(crate) const IDLE_BUFFER_BYTES_MAX: usize = 32 << 10;

/// The result of a call to an operator.
pub(crate) type StepResult = Result<Step, StageError>;

/// Whether an operator has completed a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Done,
    /// The output is full, or enough work was done. The same call is repeated with an empty output,
    /// before any other. The operator remembers where to continue.
    Yield,
}

/// How far an edge has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// A later row with an earlier time is late. `i64::MAX` means that the input has ended.
    pub(crate) watermark: i64,
    /// Everything that the sources held when the pipeline started has passed. Maintained only on
    /// the way to a `Normalize`, the table of a join, or an aggregate without keys.
    pub(crate) is_loaded: bool,
}

impl Progress {
    pub(crate) const START: Progress = Progress { watermark: MIN_TIMESTAMP, is_loaded: false };

    /// The progress that all of these have made.
    pub(crate) fn min_of(inputs: &[Progress]) -> Progress {
        Progress {
            watermark: inputs.iter().map(|input| input.watermark).min().unwrap_or(MIN_TIMESTAMP),
            is_loaded: inputs.iter().all(|input| input.is_loaded),
        }
    }

    /// The progress after an operator that holds rows back for up to `delay_ms`.
    pub(crate) fn delayed(self, delay_ms: i64) -> Progress {
        match self.watermark {
            i64::MAX => self,
            watermark => Progress { watermark: watermark.saturating_sub(delay_ms), ..self },
        }
    }
}

/// Which buffers are flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flush {
    /// A source stage has applied a log entry. Partial aggregates may stay buffered.
    Entry,
    /// An exchange stage has applied a log entry, or the changes of a source stage are due.
    All,
    /// Like `All`, at the end of a cut. The sink of a graph with cuts writes only then.
    Cut,
}

/// A state machine that computes one node on one partition. Only a source stage's stateless
/// operators, partial aggregates and sink see [`Flush::Entry`].
pub(crate) trait Operator: Debug + Send {
    /// Processes rows of an input.
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult;

    /// Whether [`Operator::on_rows`] would only copy these rows to its output. Then it is not called.
    fn forwards(&self, _rows: &Batch) -> bool {
        false
    }

    /// Called when `cx.inputs` has advanced. The output's progress advances once this is done.
    fn on_progress(&mut self, _cx: &mut Context<'_>) -> StepResult {
        Ok(Step::Done)
    }

    /// Emits buffered changes. The operators before this one have been flushed.
    fn on_flush(&mut self, _flush: Flush, _cx: &mut Context<'_>) -> StepResult {
        Ok(Step::Done)
    }

    /// Gives the operator the wall-clock time of the pipeline's start, or of a tick. A flush follows a tick.
    fn set_clock(&mut self, _wall_ms: i64) {}

    /// The value of `NOW()`; `None` if the operator has no clock.
    fn clock_ms(&self) -> Option<i64> {
        None
    }

    /// The time from which a tick can have an effect; `None` if the operator has no clock.
    fn clock_deadline(&self) -> Option<i64> {
        None
    }

    /// If the operator stores a table: where and when a key was last written or deleted.
    fn latest_upsert(&mut self, _state: &mut Store, _key: &[u8]) -> Result<Option<Version>, StageError> {
        Ok(None)
    }

    /// For an exchange of a batch query: the rows that the last call has sent, before its emissions,
    /// and the partition that receives them.
    fn take_sent_rows(&mut self) -> Option<(i32, Batch)> {
        None
    }

    /// The progress of the output, once the operator has handled that of its inputs.
    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        Progress::min_of(inputs)
    }

    /// After a call that yields in a source stage: a watermark that must follow its output at once,
    /// ahead of the scan's next flush.
    fn early_watermark(&self) -> Option<i64> {
        None
    }

    /// Called after a flush, before a snapshot. Writes cached changes to the store, and any other
    /// state to `out`. Replicas must write the same, whenever they were last restored.
    fn save(&mut self, _state: &mut Store, _out: &mut Vec<u8>) -> Result<(), StageError> {
        Ok(())
    }

    /// Reads what [`Operator::save`] wrote, on a new operator.
    fn restore(&mut self, _reader: &mut Reader<'_>) -> Result<(), StageError> {
        Ok(())
    }

    /// Asks the operator to yield more often. Its batches of output must stay the same.
    fn use_short_runs(&mut self) {}

    /// The approximate memory of buffers and caches. Takes constant time.
    fn memory_bytes(&self) -> usize {
        0
    }
}

/// What an operator works with during a call.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    /// Empty at the start of each call. An operator that can emit much more than it receives yields
    /// once this [is full](Batch::is_full).
    pub(crate) out: &'a mut Batch,
    pub(crate) state: &'a mut Store,
    /// The progress of each input.
    pub(crate) inputs: &'a [Progress],
    pub(crate) counts: &'a mut NodeCounts,
    pub(crate) side: &'a mut SideOutputs,
    /// Records that leave the stage.
    pub(crate) emissions: &'a mut Vec<Emission>,
}

impl Context<'_> {
    /// The lowest watermark of the inputs.
    pub(crate) fn watermark(&self) -> i64 {
        Progress::min_of(self.inputs).watermark
    }

    /// The watermark that decides whether a row is late. In a source stage it advances row by row.
    #[inline]
    pub(crate) fn watermark_at(&self, meta: &Meta) -> i64 {
        self.watermark().max(meta.watermark)
    }
}

/// What an operator is built from, besides its parameters.
#[derive(Debug, Clone)]
pub(crate) struct Setup {
    /// See [`Graph::slot`](leat_plan::graph::Graph::slot).
    pub(crate) slot: u32,
    /// The columns of each input.
    pub(crate) inputs: Vec<Vec<(String, Type)>>,
    /// For each input, whether it can have retractions.
    pub(crate) is_changing: Vec<bool>,
    /// If the first input has upserts, and a rejected one deletes its key: the columns that are true for a deletion.
    pub(crate) deletion_columns: Vec<usize>,
    pub(crate) failures: FailureHandling,
    /// The column of the first input that has the time of each row's [`Meta`].
    pub(crate) time_column: Option<usize>,
    /// The fields of [`Graph`](leat_plan::graph::Graph) with these names.
    pub(crate) is_lowered: bool,
    pub(crate) reconciles_tables: bool,
    pub(crate) is_batch: bool,
    pub(crate) is_strict: bool,
    /// The sink writes only the net changes of a cut.
    pub(crate) has_cuts: bool,
    /// See [`StageConfig::writes_every_update`](crate::StageConfig::writes_every_update).
    pub(crate) writes_every_update: bool,
    /// The rows after a rejected one must not reach the client, where they would count towards `LIMIT`.
    pub(crate) stops_at_rejection: bool,
    /// The index of the stage's partition, and the number of partitions of the output topic.
    pub(crate) partition: i32,
    pub(crate) output_partitions: i32,
    pub(crate) schemas: Schemas,
    pub(crate) warnings: Warnings,
    pub(crate) limits: Limits,
    /// Where the join of a batch query publishes the keys of each input.
    pub(crate) join_keys: [SharedKeys; 2],
}

impl Setup {
    /// One of the operator's tables in the store.
    pub(crate) fn table(&self, index: u8) -> Table {
        Table(self.slot << 8 | u32::from(index))
    }
}

/// A namespace in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Table(pub(crate) u32);

impl Table {
    #[inline]
    pub(crate) fn group(self, key: &[u8]) -> Group<'_> {
        Group { table: self.0, key }
    }
}
