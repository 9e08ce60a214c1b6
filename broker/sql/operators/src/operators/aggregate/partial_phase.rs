//! The partial phase: decides which rows are late, and pre-aggregates the others.

use leat_plan::graph::Aggregate;
use leat_plan::window::{Span, WindowRange, floor};
use leat_plan::{Emit, PlanError};
use leat_rows::chunk::{CHUNK_ROWS, Chunk, Selection, indexes, is_selected};
use leat_rows::codec::{Reader, put_int};
use leat_rows::{Batch, Meta, Row};
use leat_state::Store;

use super::arguments::{Arguments, event_time, reject};
use super::buffer::{Buffer, Slot};
use super::calls::Calls;
use super::header::{FAILED_ROWS, NO_WINDOWS};
use super::open_sessions::OpenSessions;
use super::windowing::{Shape, Windowing};
use crate::eval::Condition;
use crate::operator::{Context, Flush, Operator, Setup, Step, StepResult};
use crate::operators::failures::Placeholder;
use crate::side_outputs::Cause;
use crate::stage::StageError;

/// The slice of a row, and the windows that it counts in; `None` if there are none.
type Assigned = Result<Option<(i64, WindowRange)>, StageError>;

#[derive(Debug)]
pub(super) struct PartialPhase {
    keys: Vec<usize>,
    time: usize,
    /// Then that column need not be decoded.
    has_time_in_meta: bool,
    windowing: Windowing,
    arguments: Arguments,
    /// See [`crate::operators::FailureHandling`].
    counts_failed_rows: bool,
    placeholder: Option<Placeholder>,
    join_condition: Option<Condition>,
    buffer: Buffer,
    late_windows_max: u64,
    /// No row is late, and the buffer is emitted only when it is full or the input ends.
    is_batch: bool,
    /// Open windows have no results, so progress alone does not emit the buffer.
    is_deferred: bool,
    /// See [`leat_plan::graph::Limits::defers_sessions`].
    defers_sessions: bool,
    /// Windows fire and close between the same rows, wherever the flushes are.
    has_exact_triggers: bool,
    /// The watermark that was sent ahead of the next row.
    early_watermark: Option<i64>,
    /// No buffered row affects a window that ends before this time.
    first_end: i64,
    sessions: OpenSessions,
    /// The slice of the previous row, and its windows.
    slice: (Span, WindowRange),
    /// The slot of the latest row, which the next rows probably have too.
    slot: Slot,
    key: Vec<u8>,
    /// Where to continue after yielding.
    next_row: usize,
    /// The rows before this one are added one by one.
    next_chunk: usize,
    next_group: usize,
}

impl PartialPhase {
    pub(super) fn new(plan: &Aggregate, setup: &Setup) -> Result<PartialPhase, PlanError> {
        let windowing = Windowing::new(plan.window.as_ref())?;
        let has_triggers = windowing.emit == Emit::OnTime || matches!(windowing.shape, Shape::Sessions { .. });
        Ok(PartialPhase {
            keys: plan.keys.clone(),
            time: plan.window.as_ref().map_or(0, |window| window.time),
            has_time_in_meta: plan.window.as_ref().is_some_and(|window| setup.time_column == Some(window.time)),
            windowing,
            arguments: Arguments::new(&plan.calls),
            counts_failed_rows: setup.failures.counts_failed_rows,
            placeholder: setup.failures.placeholder.clone(),
            join_condition: setup.failures.deferred_condition.as_ref().map(|it| Condition::new(it, true)),
            buffer: Buffer::new(Calls::new(&plan.calls)?, plan.is_batch, setup.limits),
            late_windows_max: setup.limits.late_windows.unwrap_or(u64::MAX),
            is_batch: plan.is_batch,
            is_deferred: setup.limits.defers(plan),
            defers_sessions: setup.limits.defers(plan) && setup.limits.defers_sessions,
            has_exact_triggers: setup.is_lowered && has_triggers,
            early_watermark: None,
            first_end: i64::MAX,
            sessions: OpenSessions::new(setup),
            slice: (Span { start: 0, end: 0 }, NO_WINDOWS),
            slot: (0, 0),
            key: Vec::new(),
            next_row: 0,
            next_chunk: 0,
            next_group: 0,
        })
    }

    #[inline(always)]
    fn time_of(&self, row: Row<'_>, meta: &Meta) -> Option<i64> {
        if self.has_time_in_meta { Some(meta.time) } else { row.int(self.time) }
    }

    #[inline(always)]
    fn assign(&mut self, row: Row<'_>, meta: &Meta, input_watermark: i64, cx: &mut Context<'_>) -> Assigned {
        let (rows, (slice, windows)) = (meta.weight.max(0).unsigned_abs(), self.slice);
        if !self.windowing.has_windows() {
            cx.counts.assigned += rows;
            return Ok(Some((0, NO_WINDOWS)));
        }
        // Most rows are in the slice of the previous one, and in time for all its windows.
        if windows.count > 0
            && self.windowing.closed_until(input_watermark.max(meta.watermark)) < windows.first.end
            && self.time_of(row, meta).is_some_and(|time| (slice.start..slice.end).contains(&time))
        {
            cx.counts.assigned += rows * windows.count;
            self.first_end = self.first_end.min(windows.first.end);
            return Ok(Some((slice.start, windows)));
        }
        self.assign_windows(row, meta, cx)
    }

    #[inline(never)]
    fn assign_windows(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> Assigned {
        let (rows, watermark) = (meta.weight.max(0).unsigned_abs(), cx.watermark_at(meta));
        let (closed_until, time) = (self.windowing.closed_until(watermark), self.time_of(row, meta));
        let (time, slice, open, first_end, missed_count, missed) = match &self.windowing.shape {
            Shape::None => return Ok(None),
            Shape::Slices(slicer) => {
                let Some(time) = time.or_else(|| event_time(row, self.time, meta, cx)) else { return Ok(None) };
                if !(self.slice.0.start..self.slice.0.end).contains(&time) {
                    let slice = slicer.slice(time);
                    self.slice = (slice, slicer.window_range(slice));
                }
                let (slice, all) = self.slice;
                let closed = slicer.count_ended(all, closed_until);
                let open = WindowRange { first: slicer.nth_window(all.first, closed), count: all.count - closed };
                let listed = closed.saturating_sub(self.late_windows_max)..closed;
                let missed = listed.map(|index| slicer.nth_window(all.first, index)).collect();
                (time, slice.start, open, open.first.end, closed, missed)
            }
            &Shape::Sessions { gap_ms } => {
                let Some(time) = time.or_else(|| event_time(row, self.time, meta, cx)) else { return Ok(None) };
                let first = Span { start: time, end: time.saturating_add(gap_ms) };
                let pruned_until =
                    if self.has_exact_triggers { self.windowing.closed_until(cx.watermark()) } else { closed_until };
                let key = row.key_in(&self.keys, &mut self.key);
                let first_end = match self.is_batch {
                    true => Some(time),
                    false => self.sessions.add(cx.state, key, first, closed_until, pruned_until)?,
                };
                // A row can extend a session that ends at the row's time.
                let (is_open, first_end) =
                    (first_end.is_some(), first_end.filter(|_| self.defers_sessions).unwrap_or(time));
                // The rows of an interval as long as the gap all belong to one session.
                if !(self.slice.0.start..self.slice.0.end).contains(&time) {
                    let start = floor(time, gap_ms.max(1), 0);
                    self.slice.0 = Span { start, end: start.saturating_add(gap_ms.max(1)) };
                }
                let slice = self.slice.0.start;
                let open = WindowRange { first, count: u64::from(is_open) };
                (time, slice, open, first_end, u64::from(!is_open), if is_open { Vec::new() } else { vec![first] })
            }
        };
        let is_applied = open.count > 0;
        cx.counts.assigned += rows * (open.count + missed_count);
        if missed_count > 0 {
            cx.counts.late[0] += if is_applied { 0 } else { rows };
            cx.counts.late[1] += rows * missed_count;
            cx.side.push(0, row, meta, Cause::Late { time, watermark, windows: missed, is_applied });
        } else if !is_applied {
            cx.counts.filtered[0] += rows;
        }
        if is_applied {
            self.first_end = self.first_end.min(first_end);
        }
        Ok(is_applied.then_some((slice, open)))
    }

    /// Whether the final phase must act on a row's watermark before it gets the row: to emit a window
    /// that the row updates, or to close a session that the row would extend.
    #[inline]
    fn follows_trigger(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let watermark = cx.watermark_at(meta);
        let Some(time) = self.time_of(row, meta).filter(|time| *time <= watermark) else { return Ok(false) };
        let (is_on_time, closed_until) = (self.windowing.emit == Emit::OnTime, self.windowing.closed_until(watermark));
        Ok(match &self.windowing.shape {
            Shape::Slices(slicer) if is_on_time => {
                let windows = slicer.window_range(slicer.slice(time));
                slicer.count_ended(windows, watermark) > slicer.count_ended(windows, closed_until)
            }
            Shape::Sessions { .. } => {
                let from = time.max(self.windowing.closed_until(cx.watermark()).saturating_add(1));
                let to = self.windowing.fired_until(watermark);
                (is_on_time && time < watermark)
                    || (from <= to
                        && self.sessions.any_ends(cx.state, row.key_in(&self.keys, &mut self.key), from, to)?)
            }
            Shape::None | Shape::Slices(_) => false,
        })
    }

    /// The windows of all rows of a chunk, if they are those of the previous row and none has fired.
    fn common_windows(&self, chunk: Chunk<'_>, input_watermark: i64) -> Option<(i64, WindowRange)> {
        if !self.windowing.has_windows() {
            return Some((0, NO_WINDOWS));
        }
        let (slice, windows) = self.slice;
        let watermark = chunk.metas.iter().fold(input_watermark, |watermark, meta| watermark.max(meta.watermark));
        let is_in_slice = |index: usize| {
            let time =
                if self.has_time_in_meta { Some(chunk.metas[index].time) } else { chunk.row(index).int(self.time) };
            time.is_some_and(|time| (slice.start..slice.end).contains(&time))
        };
        let is_open = windows.count > 0 && self.windowing.fired_until(watermark) < windows.first.end;
        (is_open && (0..chunk.metas.len()).all(is_in_slice)).then_some((slice.start, windows))
    }

    /// Adds the rows of a chunk until the buffer must be emitted, and returns their number.
    #[inline(never)]
    fn add_chunk(&mut self, chunk: Chunk<'_>, cx: &mut Context<'_>) -> Result<usize, StageError> {
        let Some(arguments) = self.arguments.of_chunk(chunk) else { return Ok(0) };
        let input_watermark = cx.watermark();
        let common = self.common_windows(chunk, input_watermark);
        let slot = common.map_or(self.slot, |(slice, windows)| (slice, windows.count));
        let (found, mut groups) = self.buffer.find_groups(chunk, &self.keys, slot);
        self.buffer.prefetch_values(&arguments, &groups);
        let row_accumulators = self.buffer.row_accumulators(&arguments);
        let (mut count, mut added) = (chunk.metas.len(), chunk.all());
        // Only these rows can be late or fill the buffer.
        let is_uniform = common.is_some() && row_accumulators.is_none();
        for index in indexes(if is_uniform { chunk.all() & !found } else { chunk.all() }) {
            let (row, meta) = (chunk.row(index), &chunk.metas[index]);
            let assigned = match common {
                Some(_) => common,
                None if self.has_exact_triggers && self.follows_trigger(row, meta, cx)? => {
                    count = index;
                    break;
                }
                None => self.assign(row, meta, input_watermark, cx)?,
            };
            let Some((slice, windows)) = assigned else {
                added &= !(1 << index);
                continue;
            };
            self.slot = (slice, windows.count);
            if !is_selected(found, index) || self.slot != slot {
                groups[index] =
                    self.buffer.find_or_create(row.key_in(&self.keys, &mut self.key), (slice, windows), meta);
            }
            if common.is_none() {
                self.buffer.count_row(groups[index], windows, meta);
            }
            if let Some(positions) = &row_accumulators {
                let takes_row = |call| is_selected(arguments.rows(call), index);
                let (positions, argument) = (positions.iter().copied(), |call| arguments.field(index, call));
                self.buffer.add_arguments(groups[index], (row, meta), positions, takes_row, argument)?;
            }
            if self.buffer.is_full() {
                count = index + 1;
                break;
            }
        }
        if let Some((_, windows)) = common {
            let metas = &chunk.metas[..count];
            self.buffer.count_rows(metas, &groups);
            let rows: u64 = metas.iter().map(|meta| meta.weight.max(0).unsigned_abs()).sum();
            cx.counts.assigned += rows * windows.count.max(1);
            if windows.count > 0 {
                self.first_end = self.first_end.min(windows.first.end);
            }
        }
        self.buffer.add_columns(&arguments, added & !Selection::MAX.unbounded_shl(count as u32), &groups)?;
        Ok(count)
    }

    fn is_placeholder(&self, row: Row<'_>) -> bool {
        self.placeholder.as_ref().is_some_and(|it| it.matches(row))
    }

    fn has_failed(&self, row: Row<'_>) -> bool {
        self.is_placeholder(row) || self.join_condition.as_ref().is_some_and(|it| it.test(row).is_err())
    }

    /// Makes `row` the current row, unless it fails.
    #[inline(always)]
    fn load(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> bool {
        if !self.counts_failed_rows {
            return self.arguments.load(row, meta, cx);
        }
        let is_loaded = match self.join_condition.as_ref().and_then(|it| it.test(row).err()) {
            Some(reason) => {
                reject(row, meta, reason, cx);
                false
            }
            None => !self.is_placeholder(row) && self.arguments.load(row, meta, cx),
        };
        if !is_loaded {
            let group = self.buffer.find_or_create(row.key_in(&self.keys, &mut self.key), (0, FAILED_ROWS), meta);
            self.buffer.count_row(group, FAILED_ROWS, meta);
        }
        is_loaded
    }

    /// Emits the whole buffer.
    fn drain(&mut self, out: &mut Batch) -> StepResult {
        while self.next_group < self.buffer.len() {
            if out.is_full() {
                return Ok(Step::Yield);
            }
            self.buffer.emit(self.next_group, out)?;
            self.next_group += 1;
        }
        if self.next_group > 0 {
            self.buffer.clear();
        }
        (self.next_group, self.first_end) = (0, i64::MAX);
        Ok(Step::Done)
    }

    /// Whether the final phase would act on the watermark without a buffered row that it needs.
    fn is_due(&self, cx: &Context<'_>) -> bool {
        self.first_end <= self.windowing.fired_until(cx.watermark())
    }
}

impl Operator for PartialPhase {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let input_watermark = cx.watermark();
        loop {
            if self.buffer.is_full() && self.drain(cx.out)? == Step::Yield {
                return Ok(Step::Yield);
            }
            let Some((row, meta)) = rows.get(self.next_row) else {
                (self.next_row, self.next_chunk) = (0, 0);
                return Ok(Step::Done);
            };
            if self.next_row == self.next_chunk {
                self.next_chunk += CHUNK_ROWS;
                if let Some(chunk) = rows.chunk(self.next_row)
                    && !(self.counts_failed_rows && indexes(chunk.all()).any(|it| self.has_failed(chunk.row(it))))
                {
                    self.next_row += self.add_chunk(chunk, cx)?;
                    continue;
                }
            }
            if self.has_exact_triggers
                && self.early_watermark.take().is_none()
                && self.follows_trigger(row, meta, cx)?
            {
                self.early_watermark = (self.drain(cx.out)? == Step::Done).then(|| cx.watermark_at(meta));
                return Ok(Step::Yield);
            }
            self.next_row += 1;
            if self.load(row, meta, cx)
                && let Some(windows) = self.assign(row, meta, input_watermark, cx)?
            {
                let key = row.key_in(&self.keys, &mut self.key);
                self.buffer.add(key, windows, (row, meta), &self.arguments)?;
            }
        }
    }

    /// Without windows, the results themselves must precede the progress. So must those of open
    /// windows, for a join that waits until they are loaded.
    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let closed_until = self.windowing.closed_until(cx.watermark());
        if self.sessions.expire(cx.state, closed_until)? == Step::Yield {
            return Ok(Step::Yield);
        }
        let is_needed =
            !self.windowing.has_windows() || (cx.inputs[0].is_loaded && !self.is_deferred) || self.is_due(cx);
        let step = if is_needed { self.drain(cx.out)? } else { Step::Done };
        if self.is_batch {
            self.buffer.release();
        }
        Ok(step)
    }

    fn on_flush(&mut self, flush: Flush, cx: &mut Context<'_>) -> StepResult {
        let is_complete = flush != Flush::Entry && !self.is_batch;
        let step = if is_complete || self.is_due(cx) { self.drain(cx.out)? } else { Step::Done };
        if is_complete {
            self.buffer.release();
        }
        Ok(step)
    }

    fn early_watermark(&self) -> Option<i64> {
        self.early_watermark
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.first_end);
        self.buffer.save(out);
        self.sessions.save(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.first_end = reader.int()?;
        self.buffer.restore(reader)?;
        Ok(self.sessions.restore(reader)?)
    }

    fn memory_bytes(&self) -> usize {
        self.buffer.bytes() + self.sessions.bytes()
    }
}
