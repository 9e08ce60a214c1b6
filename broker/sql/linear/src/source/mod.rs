//! The first stage, for one partition of the source. It decodes rows, determines which are late,
//! pre-aggregates them locally, and sends these partial aggregates (partials) to the merge stage
//! instead of rows.

mod evaluate;
mod groups;
mod placement;
mod project;
mod retraction;
mod send;
mod table;

use std::borrow::Cow;
use std::sync::Arc;

use self::groups::SourceState;
use self::placement::GroupPartitioner;
use self::retraction::RetractingGroups;

use leat_protocol::records::RecordRef;

use crate::accumulators::{Argument, InputRow};
use crate::entry_limit::EntryLimit;
use crate::panes::{UnsentSlices, WindowAssignment};
use crate::sessions::Sessions;
use crate::{Emission, SpillStore, StageError, is_final, side_output, utf8_headers};
use leat_formats::encoder::Encoder;
use leat_formats::schema::{Schemas, VisibleSchemas};
use leat_formats::{DecodeError, Decoder, RecordInput};
use leat_operators::stage::SourceCounts;
use leat_operators::time::{WatermarkGenerator, WatermarkPolicy};
use leat_plan::window::Slicer;
use leat_plan::{Body, KeySource, Plan, PlanError, TombstonePolicy, Window};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, RowPosition};
use leat_values::expr::{EvalError, SuppressedFailures};
use leat_values::value::Value;

/// The first stage of a pipeline, for one partition of its source.
#[derive(Debug)]
pub struct SourceStage {
    plan: Arc<Plan>,
    partition: i32,
    /// The number of partitions of the internal topic, or of the output topic if there is no merge
    /// stage.
    target_partition_count: i32,
    partitioner: GroupPartitioner,
    /// Changes are flushed once this many rows are unflushed.
    flush_threshold_rows: u64,
    pub(crate) decoder: Decoder,
    /// Set if an expression of the current record has failed and yielded null.
    failures: SuppressedFailures,
    encoders: Option<(Option<Encoder>, Encoder)>,
    policy: WatermarkPolicy,
    clock: WatermarkGenerator,
    state: SourceState,
    counts: SourceCounts,
    /// Rows since the last flush of changes.
    unflushed_rows: u64,
    /// The watermark that was last sent to the merge partitions.
    reported_watermark: i64,
    next_offset: i64,
    /// A cache: a value of `reported_watermark`, and the first watermark after it that closes or
    /// fires windows. Valid only while the first element equals `reported_watermark`.
    cached_next_trigger: (i64, i64),
    scratch: Scratch,
    limit: EntryLimit,
}

/// Buffers that are reused for each row.
#[derive(Debug, Default)]
struct Scratch {
    row: Vec<Value>,
    key: Vec<u8>,
    arguments: Vec<Argument>,
}

/// The outcome of one row.
enum RowOutcome {
    Filtered,
    Rejected(String),
    Assigned(WindowAssignment),
    /// The row was not added: closed windows must be sent first.
    NeedsFlush,
}

impl SourceStage {
    /// Creates a stage. `wall_ms` is the wall clock when the pipeline was created,
    /// `target_partition_count` the number of partitions of the topic that it writes to.
    ///
    /// # Errors
    /// The plan uses a time zone or a format that this release does not support.
    pub fn new(
        plan: Arc<Plan>,
        partition: i32,
        target_partition_count: i32,
        wall_ms: i64,
        flush_threshold_rows: u64,
    ) -> Result<SourceStage, PlanError> {
        let schemas = &Schemas::default();
        SourceStage::with_schemas(plan, partition, target_partition_count, wall_ms, flush_threshold_rows, schemas)
    }

    /// Like [`SourceStage::new`], for a plan whose formats can need the registry.
    ///
    /// # Errors
    /// Fails like [`SourceStage::new`].
    pub fn with_schemas(
        plan: Arc<Plan>,
        partition: i32,
        target_partition_count: i32,
        wall_ms: i64,
        flush_threshold_rows: u64,
        schemas: &Schemas,
    ) -> Result<SourceStage, PlanError> {
        let source = &plan.source;
        let policy = WatermarkPolicy {
            out_of_orderness_ms: source.out_of_orderness_ms,
            idle_timeout_ms: source.idle_timeout_ms,
            max_future_ms: source.max_future_ms,
            upstream_watermark: source.upstream_watermark || source.watermark_from_writer,
            idle_keeps_empty_windows: source.idle_keeps_empty_windows,
        };
        let (state, encoders) = match &plan.body {
            Body::Project { key, value } => {
                let key_encoder =
                    (!key.is_empty()).then(|| Encoder::for_key(&plan.output, key, schemas)).transpose()?;
                (SourceState::Project, Some((key_encoder, Encoder::for_value(&plan.output, value, schemas)?)))
            }
            Body::Over(_) | Body::Join(_) => (SourceState::Shuffle, None),
            Body::Aggregate(aggregate) => {
                let state = match (&aggregate.window, Slicer::new(aggregate)?) {
                    _ if aggregate.is_over_table => SourceState::Retracting(Box::new(RetractingGroups::new(aggregate))),
                    (Window::Session { gap_ms }, _) => SourceState::Sessions(Sessions::new(aggregate, *gap_ms)),
                    (_, Some(slicer)) => {
                        SourceState::Slices(UnsentSlices::new(slicer, aggregate.grace_ms, &aggregate.calls))
                    }
                    (_, None) => return Err(PlanError::UnsupportedWindow),
                };
                (state, None)
            }
        };
        let decoder = Decoder::new(source, schemas)?;
        let partitioner = GroupPartitioner::new(&plan, target_partition_count, schemas)?;
        Ok(SourceStage {
            encoders,
            flush_threshold_rows,
            policy,
            ..SourceStage::with_state(plan, decoder, partitioner, state, partition, target_partition_count, wall_ms)
        })
    }

    fn with_state(
        plan: Arc<Plan>,
        decoder: Decoder,
        partitioner: GroupPartitioner,
        state: SourceState,
        partition: i32,
        target_partition_count: i32,
        wall_ms: i64,
    ) -> SourceStage {
        SourceStage {
            decoder,
            encoders: None,
            policy: WatermarkPolicy {
                out_of_orderness_ms: 0,
                idle_timeout_ms: None,
                max_future_ms: None,
                upstream_watermark: false,
                idle_keeps_empty_windows: false,
            },
            clock: WatermarkGenerator::new(wall_ms),
            state,
            counts: SourceCounts::default(),
            unflushed_rows: 0,
            reported_watermark: MIN_TIMESTAMP,
            next_offset: 0,
            cached_next_trigger: (MIN_TIMESTAMP, MIN_TIMESTAMP),
            scratch: Scratch::default(),
            limit: EntryLimit::new(&plan, usize::MAX),
            failures: SuppressedFailures::default(),
            partitioner,
            plan,
            partition,
            target_partition_count,
            flush_threshold_rows: u64::MAX,
        }
    }

    /// Limits the memory for the emissions and windows of one log entry.
    #[must_use]
    pub fn with_entry_bytes_max(mut self, bytes_max: usize) -> SourceStage {
        self.limit = EntryLimit::new(&self.plan, bytes_max);
        self
    }

    /// The outcomes of the rows so far.
    pub fn counts(&self) -> SourceCounts {
        self.counts
    }

    /// The partition's watermark; [`MIN_TIMESTAMP`] while there is none.
    pub fn watermark(&self) -> i64 {
        self.clock.watermark()
    }

    /// The latest wall-clock time in the partition's log.
    pub fn wall_ms(&self) -> i64 {
        self.clock.wall_ms()
    }

    /// Estimated memory of the state.
    pub fn bytes(&self) -> usize {
        self.state.bytes()
    }

    /// Bytes of the state that are spilled.
    pub fn spilled_bytes(&self) -> usize {
        self.state.spilled_bytes()
    }

    /// Sets where state is spilled to.
    pub fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.state.set_spill_store(store);
    }

    /// Spills state that was not accessed since the last call, until the rest takes at most
    /// `bytes_max` bytes, if possible.
    pub fn spill(&mut self, bytes_max: usize) {
        self.state.spill(bytes_max);
    }

    /// Whether a record names a schema that is not visible yet. It must then not be applied before
    /// [`SourceStage::set_visible_schemas`].
    #[inline]
    pub fn awaits_schemas(&self, record: &RecordRef<'_>) -> bool {
        self.decoder.awaits_schemas(record)
    }

    /// The schemas that records see.
    pub fn visible_schemas(&self) -> VisibleSchemas {
        self.decoder.visible_schemas()
    }

    /// Extends the schemas that records see.
    pub fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        self.decoder.set_visible_schemas(visible);
    }

    /// Applies the next record of the log.
    ///
    /// # Errors
    /// The state is corrupt or unreadable, or an aggregate overflowed. The pipeline must stop.
    pub fn record(&mut self, record: &RecordRef<'_>, out: &mut Vec<Emission>) -> Result<(), StageError> {
        self.failures.take();
        let result = self.apply(record, out);
        if self.failures.take() && self.plan.output.key_source != KeySource::Legacy {
            self.counts.failed += 1;
        }
        result
    }

    fn apply(&mut self, record: &RecordRef<'_>, out: &mut Vec<Emission>) -> Result<(), StageError> {
        // The source is the output of an upstream join pipeline, which may have started from a
        // savepoint with an empty topic. So its rows are numbered here instead of by their offsets.
        let offset = if self.plan.source.upstream_watermark { self.next_offset } else { record.offset };
        self.next_offset = offset + 1;
        if let SourceState::Table(_) = &self.state {
            self.send_table_entry(record, out);
            return Ok(());
        }
        if let SourceState::Retracting(_) = &self.state {
            return self.apply_table_change(record, out);
        }
        if self.plan.source.final_results_only && !is_final(record) {
            // The record does not advance the watermark either: its time belongs to a window that
            // is still open.
            self.counts.rows += 1;
            self.counts.filtered += 1;
            return Ok(());
        }
        if record.value.is_none() && self.plan.source.tombstones != TombstonePolicy::Reject {
            self.apply_tombstone(record, out);
            return Ok(());
        }
        let mut row = std::mem::take(&mut self.scratch.row);
        let headers = if self.decoder.needs_headers() { utf8_headers(record) } else { Vec::new() };
        let input = self.decoder_input(record, &headers);
        let decoded = match self.plan.source.tombstones {
            TombstonePolicy::Delete => self.decoder.decode_table(&input, &mut row).map(|_| ()),
            TombstonePolicy::Reject | TombstonePolicy::Forward => self.decoder.decode(&input, &mut row),
        };
        let result = match decoded {
            Err(error) => {
                self.counts.rows += 1;
                self.reject(record, &error.to_string(), out);
                Ok(())
            }
            Ok(()) => self.explode(record, &mut row, out),
        };
        self.scratch.row = row;
        result
    }

    fn decoder_input<'a>(&self, record: &RecordRef<'a>, headers: &'a [leat_formats::Header<'a>]) -> RecordInput<'a> {
        let (partition, offset) = (self.partition, record.offset);
        RecordInput {
            key: record.key,
            value: record.value,
            headers,
            timestamp: self.timestamp(record),
            partition,
            offset,
        }
    }

    fn timestamp(&self, record: &RecordRef<'_>) -> i64 {
        match self.plan.source.uses_log_append_time {
            true => record.timestamp.max(self.clock.max_event_time()).max(self.clock.watermark()),
            false => record.timestamp,
        }
    }

    /// Applies a record as one row, or as one row per element of the exploded arrays.
    fn explode(
        &mut self,
        record: &RecordRef<'_>,
        row: &mut Vec<Value>,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let plan = self.plan.clone();
        if plan.explode.is_empty() {
            return self.apply_row(record, 0, row, out);
        }
        let arrays = plan
            .explode
            .iter()
            .map(|array| array.eval_with(row, &self.failures).map(Cow::into_owned))
            .collect::<Result<Vec<_>, _>>();
        let arrays = match arrays {
            Ok(arrays) => arrays,
            Err(EvalError(reason, _)) => {
                self.counts.rows += 1;
                self.reject(record, &reason, out);
                return Ok(());
            }
        };
        if arrays.iter().all(Value::is_null) {
            self.counts.rows += 1;
            self.counts.filtered += 1;
            return Ok(());
        }
        let no_elements = Vec::new();
        let arrays: Vec<&[Value]> = arrays
            .iter()
            .map(|array| if let Value::Array(elements) = array { elements } else { no_elements.as_slice() })
            .collect();
        let column_count = row.len();
        for element_index in 0..arrays.iter().map(|elements| elements.len()).max().unwrap_or(0) {
            row.extend(arrays.iter().map(|elements| elements.get(element_index).cloned().unwrap_or_default()));
            let result = self.apply_row(record, u32::try_from(element_index).unwrap_or(u32::MAX), row, out);
            row.truncate(column_count);
            result?;
        }
        Ok(())
    }

    fn apply_row(
        &mut self,
        record: &RecordRef<'_>,
        element_index: u32,
        row: &[Value],
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        self.limit.check(out, 0)?;
        self.counts.rows += 1;
        let plan = self.plan.clone();
        let time = match self.event_time(&plan, record, row) {
            Ok(time) => time,
            Err(DecodeError(reason, _)) => {
                self.reject(record, &reason, out);
                return Ok(());
            }
        };
        let position = RowPosition { partition: self.partition, offset: self.next_offset - 1, element: element_index };
        let mut outcome = self.evaluate_row(&plan, record, row, time, position, out)?;
        if let RowOutcome::NeedsFlush = outcome {
            self.send_progress(out)?;
            outcome = self.evaluate_row(&plan, record, row, time, position, out)?;
        }
        match outcome {
            RowOutcome::Filtered | RowOutcome::NeedsFlush => self.counts.filtered += 1,
            RowOutcome::Rejected(reason) => {
                self.reject(record, &reason, out);
                return Ok(());
            }
            RowOutcome::Assigned(assignment) => self.on_assigned(&plan, record, time, &assignment, out)?,
        }
        self.observe_time(time, out)
    }

    /// Advances the clock with the event time of an applied row.
    #[inline]
    fn observe_time(&mut self, time: i64, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let previous_watermark = self.clock.watermark();
        self.clock.observe(time, &self.policy);
        if self.clock.watermark() != previous_watermark {
            self.on_watermark_advanced(out)?;
        }
        self.flush_if_full(out)
    }

    /// A row's event time, or why the row is rejected.
    fn event_time(&self, plan: &Plan, record: &RecordRef<'_>, row: &[Value]) -> Result<i64, DecodeError> {
        let time = match &plan.source.event_time {
            None => self.timestamp(record),
            Some(expr) => {
                let time = expr.eval_with(row, &self.failures)?;
                time.as_int().ok_or_else(|| DecodeError::new("the event time is null".to_owned()))?
            }
        };
        if plan.source.min_event_time_ms.is_some_and(|earliest| time < earliest) {
            return Err(DecodeError::new(format!("the event time {time} is before 1970")));
        }
        if self.clock.is_too_far_ahead(time, &self.policy) {
            return Err(DecodeError::new(format!(
                "the event time {time} is too far ahead of {}",
                self.clock.wall_ms()
            )));
        }
        Ok(time)
    }

    /// Evaluates a row and adds it to its group. If an expression fails, nothing has changed.
    fn evaluate_row(
        &mut self,
        plan: &Plan,
        record: &RecordRef<'_>,
        row: &[Value],
        time: i64,
        position: RowPosition,
        out: &mut Vec<Emission>,
    ) -> Result<RowOutcome, StageError> {
        if let Some(filter) = &plan.filter {
            match filter.eval_with(row, &self.failures).as_deref() {
                Ok(Value::Bool(true)) => {}
                Ok(_) => {
                    if plan.source.tombstones == TombstonePolicy::Delete
                        && let Err(EvalError(reason, _)) = self.emit_tombstone(plan, record, row, time, out)
                    {
                        return Ok(RowOutcome::Rejected(reason));
                    }
                    return Ok(RowOutcome::Filtered);
                }
                Err(EvalError(reason, _)) => return Ok(RowOutcome::Rejected(reason.clone())),
            }
        }
        match &plan.body {
            Body::Project { .. } => Ok(match self.project(plan, record, row, time, out) {
                Ok(()) => RowOutcome::Assigned(WindowAssignment { window_count: 1, ..WindowAssignment::default() }),
                Err(EvalError(reason, _)) => RowOutcome::Rejected(reason),
            }),
            Body::Aggregate(aggregate) => {
                let (key, arguments) = (&mut self.scratch.key, &mut self.scratch.arguments);
                let key_result = evaluate::key(&aggregate.keys, plan.source.drops_null_keys, row, key, &self.failures);
                let evaluated = key_result.and_then(|is_grouped| {
                    evaluate::arguments(&aggregate.calls, row, arguments, &self.failures).map(|()| is_grouped)
                });
                match evaluated {
                    Ok(true) => {}
                    Ok(false) => return Ok(RowOutcome::Filtered),
                    Err(EvalError(reason, _)) => return Ok(RowOutcome::Rejected(reason)),
                }
                let arrival = ArrivalOrder { max_event_time: self.clock.max_event_time().max(time), position };
                let row = InputRow { time, arrival: &arrival, arguments: &self.scratch.arguments };
                let assignment = self.state.add(aggregate, &self.scratch.key, &row, self.clock.watermark())?;
                Ok(assignment.map_or(RowOutcome::NeedsFlush, RowOutcome::Assigned))
            }
            Body::Over(over) => Ok(match self.send_row(over, plan.source.drops_null_keys, row, time, position, out) {
                Ok(outcome) => outcome,
                Err(EvalError(reason, _)) => RowOutcome::Rejected(reason),
            }),
            Body::Join(join) => Ok(match self.send_to_join(join, record, row, time, position, out) {
                Ok(outcome) => outcome,
                Err(EvalError(reason, _)) => RowOutcome::Rejected(reason),
            }),
        }
    }

    fn on_assigned(
        &mut self,
        plan: &Plan,
        record: &RecordRef<'_>,
        time: i64,
        assignment: &WindowAssignment,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let late_count = assignment.late_windows.len() as u64;
        self.counts.assigned += assignment.window_count + late_count;
        self.counts.window_late += late_count;
        match (assignment.window_count, late_count) {
            // The row is in a gap between two windows.
            (0, 0) => self.counts.filtered += 1,
            (0, _) => self.counts.late += 1,
            _ => self.counts.applied += 1,
        }
        if late_count > 0 {
            out.push(side_output::late(record, self.partition, time, self.clock.watermark(), &assignment.late_windows));
        }
        if assignment.window_count == 0 { Ok(()) } else { self.on_row_applied(plan, time, out) }
    }

    fn reject(&mut self, record: &RecordRef<'_>, reason: &str, out: &mut Vec<Emission>) {
        self.counts.rejected += 1;
        out.push(side_output::rejected(record, self.partition, reason));
    }

    /// Saves the whole state. A stage that restores it gives the same emissions for the entries
    /// that follow.
    ///
    /// # Errors
    /// Spilled state can't be read.
    pub fn save(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.next_offset);
        put_int(out, self.reported_watermark);
        put_uint(out, self.unflushed_rows);
        self.counts.encode(out);
        self.clock.encode(&self.policy, out);
        self.state.encode(out)?;
        let has_schemas = self.visible_schemas() != VisibleSchemas::default();
        if self.counts.failed > 0 || has_schemas {
            put_uint(out, self.counts.failed);
        }
        if has_schemas {
            self.visible_schemas().encode(out);
        }
        Ok(())
    }

    /// Restores a saved state.
    ///
    /// # Errors
    /// The state is corrupt or belongs to another plan.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), CorruptState> {
        let mut reader = Reader::new(bytes);
        (self.next_offset, self.reported_watermark, self.unflushed_rows) =
            (reader.int()?, reader.int()?, reader.uint()?);
        self.counts = SourceCounts::decode(&mut reader)?;
        self.clock = WatermarkGenerator::decode(&self.policy, &mut reader)?;
        self.state.decode(&mut reader)?;
        if !reader.is_empty() {
            self.counts.failed = reader.uint()?;
        }
        if !reader.is_empty() {
            self.set_visible_schemas(VisibleSchemas::decode(&mut reader)?);
        }
        reader.expect_end()
    }
}
