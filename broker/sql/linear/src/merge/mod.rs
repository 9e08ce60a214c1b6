//! The second stage, for one partition of the internal topic. It merges what all source partitions
//! send for a group, and emits results.

mod bootstrap_buffer;
mod changed_groups;
mod group;
mod groups;
mod history;
mod join;
mod over;
mod packed;
mod results;
mod retention;
mod slices;
mod sliding;
mod versions;
mod waiting_rows;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::changed_groups::ChangedGroups;
use self::groups::MergeState;
use self::join::JoinState;
use self::over::OverState;
use self::retention::RetainedKeys;
use self::slices::SlicedWindows;
use crate::accumulators::Accumulators;
use crate::entry_limit::{EntryLimit, WINDOW_BYTES};
use crate::merged_sessions::MergedSessions;
use crate::panes::Key;
use crate::partial::{Partial, Progress};
use crate::{Barrier, Emission, SpillStore, StageError, Target};
use leat_formats::Warnings;
use leat_formats::encoder::Encoder;
use leat_formats::schema::Schemas;
use leat_operators::stage::MergeCounts;
use leat_plan::window::{Slicer, Span};
use leat_plan::{Aggregate, Body, Emit, Placement, Plan, PlanError, Window};
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len, put_uint};
use leat_values::value::Value;

/// The second stage of a pipeline, for one partition.
#[derive(Debug)]
pub struct MergeStage {
    plan: Arc<Plan>,
    partition: i32,
    /// The number of output partitions, if results are placed by their record keys. Otherwise they
    /// go to `partition`.
    keyed_partition_count: Option<i32>,
    /// The progress of each source partition.
    source_progress: Vec<Progress>,
    watermark: i64,
    state: MergeState,
    counts: MergeCounts,
    /// The results that the schema of the output cannot hold.
    rejected: u64,
    pub(crate) warnings: Warnings,
    /// Groups that changed since their results were last emitted.
    changed_groups: ChangedGroups,
    /// Emitted results that may have to be retracted, because of `HAVING` or because sessions
    /// merge.
    retractable_results: BTreeSet<(Span, Key)>,
    /// The results to delete when they expire, if the plan has a retention.
    retained_keys: Option<RetainedKeys>,
    /// Results at a lower index among the emissions are emitted as empty placeholders, because the
    /// output topic already has them.
    omit_payloads_before: usize,
    limit: EntryLimit,
    key_encoder: Encoder,
    value_encoder: Encoder,
}

impl MergeStage {
    /// Creates the stage for one `partition` of the internal topic.
    ///
    /// # Errors
    /// The plan has no second stage, or uses a feature that this release does not support.
    pub fn new(plan: Arc<Plan>, partition: i32, source_partition_count: i32) -> Result<MergeStage, PlanError> {
        MergeStage::with_schemas(plan, partition, source_partition_count, &Schemas::default())
    }

    /// Like [`MergeStage::new`], for a plan whose formats can need the registry.
    ///
    /// # Errors
    /// Fails like [`MergeStage::new`].
    pub fn with_schemas(
        plan: Arc<Plan>,
        partition: i32,
        source_partition_count: i32,
        schemas: &Schemas,
    ) -> Result<MergeStage, PlanError> {
        let state = match &plan.body {
            Body::Project { .. } => return Err(PlanError::NoGrouping),
            Body::Over(_) => MergeState::Over(Box::new(OverState::new())),
            Body::Join(_) => MergeState::Join(Box::new(JoinState::new())),
            Body::Aggregate(aggregate) => match (&aggregate.window, Slicer::new(aggregate)?) {
                (Window::Session { gap_ms }, _) => MergeState::Sessions(MergedSessions::new(aggregate, *gap_ms)),
                (_, Some(slicer)) => MergeState::Slices(SlicedWindows::new(slicer, &aggregate.calls)),
                (_, None) => return Err(PlanError::UnsupportedWindow),
            },
        };
        let has_retention = matches!(&plan.body, Body::Aggregate(aggregate) if aggregate.retention_ms.is_some());
        let (key, value) = plan.body.fields();
        let initial_progress = |partition| Progress { partition, watermark: MIN_TIMESTAMP, next_offset: 0 };
        Ok(MergeStage {
            partition,
            keyed_partition_count: None,
            source_progress: (0..source_partition_count).map(initial_progress).collect(),
            watermark: MIN_TIMESTAMP,
            state,
            counts: MergeCounts::default(),
            rejected: 0,
            warnings: Warnings::default(),
            changed_groups: ChangedGroups::default(),
            retractable_results: BTreeSet::new(),
            retained_keys: has_retention.then(RetainedKeys::new),
            omit_payloads_before: 0,
            limit: EntryLimit::new(&plan, usize::MAX),
            key_encoder: Encoder::for_key(&plan.output, key, schemas)?,
            value_encoder: Encoder::for_value(&plan.output, value, schemas)?,
            plan,
        })
    }

    /// Sets the number of output partitions, which [`Placement::RecordKey`] needs.
    #[must_use]
    pub fn with_output_partitions(mut self, count: i32) -> MergeStage {
        self.keyed_partition_count = (self.plan.output.placement == Placement::RecordKey && count > 1).then_some(count);
        self
    }

    /// Limits the memory for the emissions and windows of one log entry.
    #[must_use]
    pub fn with_entry_bytes_max(mut self, bytes_max: usize) -> MergeStage {
        self.limit = EntryLimit::new(&self.plan, bytes_max);
        self
    }

    /// The lowest watermark of all source partitions.
    pub fn watermark(&self) -> i64 {
        self.watermark
    }

    /// The outcomes of the rows that this stage received.
    pub fn counts(&self) -> MergeCounts {
        self.counts
    }

    /// The number of results that the schema of the output cannot hold.
    pub fn rejected(&self) -> u64 {
        self.rejected
    }

    /// The number of open windows or sessions. For `OVER` and joins, the number of rows that are
    /// buffered until the watermark or a table row arrives.
    pub fn open_windows(&self) -> usize {
        self.state.pending_count()
    }

    /// Estimated memory of the state.
    pub fn bytes(&self) -> usize {
        self.state.bytes() + self.retained_keys.as_ref().map_or(0, RetainedKeys::bytes)
    }

    /// Bytes of the state that are spilled.
    pub fn spilled_bytes(&self) -> usize {
        self.state.spilled_bytes() + self.retained_keys.as_ref().map_or(0, RetainedKeys::spilled_bytes)
    }

    /// Sets where state is spilled to.
    pub fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        if let Some(retained) = &mut self.retained_keys {
            retained.set_spill_store(store.new_sibling());
        }
        self.state.set_spill_store(store);
    }

    /// Spills state that was not accessed since the last call, until the rest takes at most
    /// `bytes_max` bytes, if possible.
    pub fn spill(&mut self, bytes_max: usize) {
        let mut budget = bytes_max;
        if let Some(retained) = &mut self.retained_keys {
            retained.spill(bytes_max.saturating_sub(self.state.bytes()));
            budget = budget.saturating_sub(retained.bytes());
        }
        self.state.spill(budget);
    }

    /// Emits aggregation results without key and value while their position in the list of
    /// emissions is below `index`. Used after a restart, when the output topic is known to have
    /// these results.
    pub fn omit_payloads_before(&mut self, index: usize) {
        // The index refers to one partition's results, and only encoding tells whether a schema can
        // hold a result.
        let has_schema = self.key_encoder.has_schema() || self.value_encoder.has_schema();
        self.omit_payloads_before = if self.keyed_partition_count.is_some() || has_schema { 0 } else { index };
    }

    /// Applies the next record of the internal topic.
    ///
    /// # Errors
    /// The record or the state is corrupt or unreadable, or an aggregate overflowed. The pipeline
    /// must stop.
    pub fn record(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        self.limit.check(out, 0)?;
        let plan = self.plan.clone();
        let aggregate = match &plan.body {
            Body::Project { .. } => return Ok(()),
            Body::Over(over) => {
                return self.on_over_record(over, key.unwrap_or_default(), value.unwrap_or_default(), out);
            }
            Body::Join(join) => {
                return self.on_join_record(join, key.unwrap_or_default(), value.unwrap_or_default(), out);
            }
            Body::Aggregate(aggregate) => aggregate,
        };
        let partial = Partial::decode(&aggregate.calls, value.unwrap_or_default())?;
        match partial {
            Partial::Row(_) | Partial::TableEntry { .. } | Partial::TableLoaded { .. } => {
                return Err(CorruptState("unexpected row in an aggregation").into());
            }
            Partial::Progress(progress) => self.on_progress(aggregate, progress, out)?,
            Partial::Slice { slice, first_window_end, accumulators } => {
                self.on_slice(aggregate, key.unwrap_or_default(), slice, first_window_end, accumulators, out)?;
                if aggregate.emit == Emit::OnTime {
                    self.emit_changed(aggregate, out)?;
                }
            }
            Partial::Session { first_time, last_time, accumulators } => {
                self.on_session(aggregate, key.unwrap_or_default(), first_time, last_time, accumulators, out)?
            }
        }
        Ok(())
    }

    /// Called after the last record of a log entry: emits the results that changed.
    ///
    /// # Errors
    /// The state is corrupt or unreadable, or an aggregate overflowed. The pipeline must stop.
    pub fn end_of_entry(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let plan = self.plan.clone();
        let Body::Aggregate(aggregate) = &plan.body else { return Ok(()) };
        self.emit_changed(aggregate, out)
    }

    /// Emits a savepoint barrier after all results so far, for the downstream pipeline.
    pub fn emit_barrier(&self, barrier: Barrier, out: &mut Vec<Emission>) {
        let (target, timestamp) = (Target::Output(self.partition), self.watermark.max(0));
        out.push(Emission { target, timestamp, key: None, value: Some(barrier.encode()), headers: Vec::new() });
    }

    fn on_slice(
        &mut self,
        aggregate: &Aggregate,
        key: &[u8],
        slice: Span,
        first_window_end: i64,
        accumulators: Accumulators,
        out: &[Emission],
    ) -> Result<(), StageError> {
        let (grace_ms, watermark) = (aggregate.grace_ms, self.watermark);
        let MergeState::Slices(slices) = &mut self.state else {
            return Err(CorruptState("unexpected slice in a session aggregation").into());
        };
        let rows = accumulators.row_count;
        self.counts.rows += rows;
        slices.add(aggregate, watermark, key, slice, first_window_end, accumulators)?;
        let window_bytes = slices.open_windows.len() * WINDOW_BYTES;
        self.limit.check(out, window_bytes)?;
        for window in slices.slicer.windows(slice) {
            if window.end < first_window_end || window.end.saturating_add(grace_ms) <= watermark {
                continue;
            }
            self.counts.aggregated += rows;
            let should_emit = match aggregate.emit {
                Emit::Changes => true,
                Emit::OnTime => window.end <= watermark,
                Emit::Final => false,
            };
            if should_emit {
                self.changed_groups.push((window, key.into()));
                self.limit.check(out, window_bytes + self.changed_groups.bytes())?;
            }
        }
        Ok(())
    }

    fn on_session(
        &mut self,
        aggregate: &Aggregate,
        key: &[u8],
        first_time: i64,
        last_time: i64,
        accumulators: Accumulators,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let watermark = self.watermark;
        let MergeState::Sessions(sessions) = &mut self.state else {
            return Err(CorruptState("unexpected session in a slice aggregation").into());
        };
        self.counts.rows += accumulators.row_count;
        self.counts.aggregated += accumulators.row_count;
        let (merged_window, replaced) = sessions.add(key, first_time, last_time, accumulators)?;
        for replaced_window in replaced {
            if self.retractable_results.remove(&(replaced_window, key.into())) {
                self.emit_tombstone(aggregate, key, replaced_window, out)?;
            }
        }
        let should_emit = match aggregate.emit {
            Emit::Changes => true,
            Emit::OnTime => merged_window.end <= watermark,
            Emit::Final => false,
        };
        if should_emit {
            self.changed_groups.push((merged_window, key.into()));
        }
        if aggregate.emit == Emit::OnTime {
            self.emit_changed(aggregate, out)?;
            if let MergeState::Sessions(sessions) = &mut self.state
                && merged_window.end <= watermark
            {
                sessions.mark_emitted(key, merged_window)?;
            }
        }
        Ok(())
    }

    pub(crate) fn sender_count(&self) -> usize {
        self.source_progress.len()
    }

    /// Each new source partition starts at the current watermark, so it does not move it back.
    pub(crate) fn add_senders(&mut self, count: usize) {
        let (added, watermark) = (self.source_progress.len()..count, self.watermark);
        self.source_progress.extend(added.map(|index| Progress { partition: index as i32, watermark, next_offset: 0 }));
    }

    /// Updates the watermark of a source partition. Returns the minimum over all partitions if it
    /// has advanced.
    fn update_source_progress(&mut self, progress: Progress) -> Result<Option<i64>, CorruptState> {
        let index = usize::try_from(progress.partition).map_err(|_| CorruptState("invalid partition index"))?;
        self.add_senders(index + 1);
        let source = &mut self.source_progress[index];
        source.watermark = source.watermark.max(progress.watermark);
        source.next_offset = source.next_offset.max(progress.next_offset);
        Ok(Some(self.min_watermark()).filter(|&min_watermark| min_watermark > self.watermark))
    }

    fn min_watermark(&self) -> i64 {
        self.source_progress.iter().map(|source| source.watermark).min().unwrap_or(MIN_TIMESTAMP)
    }

    fn on_progress(
        &mut self,
        aggregate: &Aggregate,
        progress: Progress,
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let Some(min_watermark) = self.update_source_progress(progress)? else { return Ok(()) };
        // Earlier records of this entry were not late, so emit their changes before the watermark
        // advances.
        self.emit_changed(aggregate, out)?;
        self.watermark = min_watermark;
        if aggregate.emit == Emit::OnTime {
            self.fire_ended(aggregate, out)?;
        }
        self.close_windows(aggregate, out)?;
        self.delete_expired(aggregate, out)
    }

    /// Emits the results of windows that have ended at the current watermark, for `EMIT ON TIME`.
    fn fire_ended(&mut self, aggregate: &Aggregate, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let watermark = self.watermark;
        match &mut self.state {
            MergeState::Slices(slices) => {
                while let Some(&(end, start)) = slices.unfired_windows.first()
                    && end <= watermark
                {
                    slices.unfired_windows.pop_first();
                    let window = Span { start, end };
                    let keys = slices.keys(aggregate, window)?;
                    self.changed_groups.extend(keys.into_iter().map(|key| (window, key)));
                    self.limit.check(out, self.changed_groups.bytes())?;
                }
            }
            MergeState::Sessions(sessions) => self.changed_groups.extend(sessions.fire_ended(watermark)?),
            MergeState::Over(_) | MergeState::Join(_) => {}
        }
        self.emit_changed(aggregate, out)
    }

    /// Emits the final results of windows that close, and drops their state.
    fn close_windows(&mut self, aggregate: &Aggregate, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let (watermark, grace_ms) = (self.watermark, aggregate.grace_ms);
        match &mut self.state {
            MergeState::Slices(_) => {
                while let MergeState::Slices(slices) = &mut self.state
                    && let Some(&(end, start)) = slices.open_windows.first()
                    && end.saturating_add(grace_ms) <= watermark
                {
                    slices.open_windows.pop_first();
                    let window = Span { start, end };
                    for (key, accumulators) in slices.merge_window(aggregate, window)? {
                        self.emit_result(aggregate, window, &key, &accumulators, true, out)?;
                    }
                }
                if let MergeState::Slices(slices) = &mut self.state {
                    slices.drop_closed(watermark, grace_ms);
                }
            }
            MergeState::Sessions(sessions) => {
                for (window, key, accumulators) in sessions.take_closed(watermark)? {
                    self.emit_result(aggregate, window, &key, &accumulators, true, out)?;
                }
            }
            MergeState::Over(_) | MergeState::Join(_) => {}
        }
        Ok(())
    }

    /// Called when the replay after a restart reaches the end of the log. Prepares the state for
    /// emitting results.
    ///
    /// # Errors
    /// The state is corrupt, or an aggregate overflowed. The pipeline must stop.
    pub fn finish_replay(&mut self) -> Result<(), StageError> {
        match &mut self.state {
            MergeState::Slices(slices) => slices.finish_replay(self.plan.body.calls()),
            MergeState::Sessions(_) | MergeState::Over(_) | MergeState::Join(_) => Ok(()),
        }
    }

    /// Saves the whole state. A stage that restores it gives the same emissions for the entries
    /// that follow. Call it only between entries.
    ///
    /// # Errors
    /// Spilled state can't be read.
    pub fn save(&mut self, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.finish_replay()?;
        put_len(out, self.source_progress.len());
        for source in &self.source_progress {
            put_int(out, source.watermark);
            put_int(out, source.next_offset);
        }
        put_int(out, self.watermark);
        self.counts.encode(out);
        put_len(out, self.retractable_results.len());
        for (window, key) in &self.retractable_results {
            put_int(out, window.start);
            put_int(out, window.end);
            put_bytes(out, key);
        }
        self.retained_keys.as_ref().map_or(Ok(()), |retained| retained.encode(out))?;
        self.state.encode(out)?;
        if self.rejected > 0 {
            put_uint(out, self.rejected);
        }
        Ok(())
    }

    /// Restores a saved state.
    ///
    /// # Errors
    /// The state is corrupt or belongs to another plan.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), CorruptState> {
        let mut reader = Reader::new(bytes);
        self.source_progress.clear();
        for partition in 0..reader.len()? {
            let partition = i32::try_from(partition).map_err(|_| CorruptState("invalid partition index"))?;
            self.source_progress.push(Progress { partition, watermark: reader.int()?, next_offset: reader.int()? });
        }
        self.watermark = reader.int()?;
        self.counts = MergeCounts::decode(&mut reader)?;
        for _ in 0..reader.len()? {
            let window = Span { start: reader.int()?, end: reader.int()? };
            self.retractable_results.insert((window, reader.bytes()?.into()));
        }
        self.retained_keys.as_mut().map_or(Ok(()), |retained| retained.decode(&mut reader))?;
        self.state.decode(&self.plan.body, self.watermark, &mut reader)?;
        self.rejected = if reader.is_empty() { 0 } else { reader.uint()? };
        reader.expect_end()
    }
}

fn decode_key_values(key: &[u8], count: usize) -> Result<Vec<Value>, CorruptState> {
    let mut reader = Reader::new(key);
    let values = (0..count).map(|_| reader.value()).collect::<Result<Vec<Value>, CorruptState>>()?;
    reader.expect_end()?;
    Ok(values)
}

fn evaluate(fields: &[leat_plan::Field], row: &[Value]) -> Vec<Value> {
    fields.iter().map(|field| field.expr.eval(row).map(std::borrow::Cow::into_owned).unwrap_or_default()).collect()
}
