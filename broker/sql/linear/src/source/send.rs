//! What a source stage sends, and when: rows immediately, partials before the watermark that closes
//! their windows, and the watermark to every merge partition.

use super::{RowOutcome, SourceStage, SourceState, evaluate};
use crate::panes::{Key, WindowAssignment};
use crate::partial::{Partial, Progress};
use crate::{Barrier, Emission, StageError, Target, TickDemand};
use leat_plan::window::Span;
use leat_plan::{Aggregate, Body, Emit, Over, Plan};
use leat_rows::{MIN_TIMESTAMP, RowPosition};
use leat_values::expr::EvalError;
use leat_values::value::Value;

impl SourceStage {
    /// Sends a row of an `OVER` query to the merge stage, unless it is late.
    pub(super) fn send_row(
        &mut self,
        over: &Over,
        filters_null_keys: bool,
        row: &[Value],
        time: i64,
        position: RowPosition,
        out: &mut Vec<Emission>,
    ) -> Result<RowOutcome, EvalError> {
        let key = &mut self.scratch.key;
        if !evaluate::key(&over.keys, filters_null_keys, row, key, &self.failures)? {
            return Ok(RowOutcome::Filtered);
        }
        let shuffled = evaluate::shuffled_row(over, row, time, position, &self.failures)?;
        let span = Span { start: time, end: time.saturating_add(1) };
        if span.end.saturating_add(over.grace_ms) <= self.clock.watermark() {
            return Ok(RowOutcome::Assigned(WindowAssignment {
                late_windows: vec![span],
                ..WindowAssignment::default()
            }));
        }
        let key = key.as_slice().into();
        self.send(vec![(key, Partial::Row(shuffled))], out);
        Ok(RowOutcome::Assigned(WindowAssignment { window_count: 1, ..WindowAssignment::default() }))
    }

    /// Called for a row that contributes to a window.
    #[inline]
    pub(super) fn on_row_applied(&mut self, plan: &Plan, time: i64, out: &mut Vec<Emission>) -> Result<(), StageError> {
        match &plan.body {
            Body::Project { .. } | Body::Join(_) => {}
            Body::Over(_) => self.unflushed_rows += 1,
            Body::Aggregate(aggregate) => match aggregate.emit {
                Emit::Changes => self.unflushed_rows += 1,
                // The window has already fired, so it fires again with this row.
                Emit::OnTime if self.has_fired(time) => self.send_progress(out)?,
                Emit::OnTime | Emit::Final => {}
            },
        }
        Ok(())
    }

    /// Whether a window that contains `time` has ended, so that its result was emitted.
    pub(super) fn has_fired(&self, time: i64) -> bool {
        self.state.has_ended(time, self.clock.watermark())
    }

    /// Called when the watermark has advanced. If that closes or fires windows, sends their
    /// partials and the watermark.
    pub(super) fn on_watermark_advanced(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let aggregate = match &self.plan.body {
            Body::Project { .. } => return Ok(()),
            // The watermark is sent with the next flush, because it moves with nearly every row.
            Body::Over(_) | Body::Join(_) => {
                self.unflushed_rows += 1;
                return Ok(());
            }
            Body::Aggregate(aggregate) => aggregate,
        };
        let (watermark, grace_ms) = (self.clock.watermark(), aggregate.grace_ms);
        if self.cached_next_trigger.0 == self.reported_watermark && watermark < self.cached_next_trigger.1 {
            return Ok(());
        }
        let emits_on_time = aggregate.emit == Emit::OnTime;
        let last_window_end = |time: i64| self.state.window_end_at_or_before(time);
        let has_crossed_window_end = |delay_ms: i64| {
            last_window_end(watermark.saturating_sub(delay_ms))
                > last_window_end(self.reported_watermark.saturating_sub(delay_ms))
        };
        if self.reported_watermark == MIN_TIMESTAMP
            || has_crossed_window_end(grace_ms)
            || (emits_on_time && has_crossed_window_end(0))
        {
            return self.send_progress(out);
        }
        self.cached_next_trigger = (self.reported_watermark, self.next_unreported_trigger(aggregate));
        Ok(())
    }

    /// The first watermark after the reported one that closes or fires windows.
    pub(super) fn next_unreported_trigger(&self, aggregate: &Aggregate) -> i64 {
        let next_trigger = |delay_ms: i64| {
            self.state.window_end_after(self.reported_watermark.saturating_sub(delay_ms)).saturating_add(delay_ms)
        };
        let next_close = next_trigger(aggregate.grace_ms);
        if aggregate.emit == Emit::OnTime { next_close.min(next_trigger(0)) } else { next_close }
    }

    /// Sends the partials of the windows that the watermark closes or fires, then the watermark to
    /// every merge partition.
    pub(super) fn send_progress(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let watermark = self.clock.watermark();
        let mut partials = Vec::new();
        let delay_ms = match &self.plan.body {
            Body::Project { .. } => return Ok(()),
            Body::Aggregate(aggregate) if aggregate.emit != Emit::OnTime => aggregate.grace_ms,
            Body::Aggregate(_) | Body::Over(_) | Body::Join(_) => 0,
        };
        self.state.take_due(self.plan.body.calls(), watermark, delay_ms, &mut partials)?;
        self.send(partials, out);
        self.reported_watermark = watermark;
        let progress = Progress { partition: self.partition, watermark, next_offset: self.next_offset };
        let value = Partial::Progress(progress).encode();
        for target in 0..self.target_partition_count {
            let (target, value) = (Target::Merge(target), Some(value.clone()));
            let timestamp = watermark.max(0);
            out.push(Emission { target, timestamp, key: None, value, headers: Vec::new() });
        }
        Ok(())
    }

    /// Sends a savepoint barrier to every merge partition.
    pub fn emit_barrier(&self, barrier: Barrier, out: &mut Vec<Emission>) {
        if self.plan.body.is_shuffled() {
            let (timestamp, value) = (self.clock.watermark().max(0), barrier.encode());
            out.extend((0..self.target_partition_count).map(|target| {
                let (target, value) = (Target::Merge(target), Some(value.clone()));
                Emission { target, timestamp, key: None, value, headers: Vec::new() }
            }));
        }
    }

    pub(super) fn flush_if_full(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError> {
        if self.unflushed_rows >= self.flush_threshold_rows { self.flush(out) } else { Ok(()) }
    }

    /// Sends all unsent changes to the merge stage; for `OVER` and joins, the watermark if it has
    /// advanced.
    pub(super) fn flush(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError> {
        if self.unflushed_rows == 0 {
            return Ok(());
        }
        self.unflushed_rows = 0;
        let (mut partials, watermark) = (Vec::new(), self.clock.watermark());
        if matches!(self.state, SourceState::Shuffle) && watermark > self.reported_watermark {
            return self.send_progress(out);
        }
        self.state.take_all(self.plan.body.calls(), watermark, &mut partials)?;
        self.send(partials, out);
        Ok(())
    }

    pub(super) fn send(&mut self, partials: Vec<(Key, Partial)>, out: &mut Vec<Emission>) {
        out.extend(partials.into_iter().map(|(key, partial)| {
            let timestamp = match &partial {
                Partial::Slice { accumulators, .. } | Partial::Session { accumulators, .. } => {
                    accumulators.max_event_time
                }
                Partial::Row(shuffled) => shuffled.time,
                Partial::Progress(progress) => progress.watermark,
                Partial::TableEntry { .. } | Partial::TableLoaded { .. } => 0,
            };
            let target = Target::Merge(self.partitioner.partition(&key));
            let (key, value) = (Some(key.into()), Some(partial.encode()));
            Emission { target, timestamp: timestamp.max(0), key, value, headers: Vec::new() }
        }));
    }

    /// Applies a tick: a log entry which records that `elapsed_ms` of processing time have passed
    /// without data.
    ///
    /// # Errors
    /// The state is corrupt or unreadable. The pipeline must stop.
    pub fn tick(&mut self, elapsed_ms: i64, wall_ms: i64, out: &mut Vec<Emission>) -> Result<(), StageError> {
        if let SourceState::Table(_) = &self.state {
            return Ok(());
        }
        let previous_watermark = self.clock.watermark();
        let closing_watermark = self.closing_watermark();
        self.clock.tick(elapsed_ms, wall_ms, closing_watermark, &self.policy);
        if self.clock.watermark() != previous_watermark {
            self.on_watermark_advanced(out)?;
        }
        self.flush(out)
    }

    /// The watermark that closes all windows with rows so far, or releases all rows buffered in the
    /// merge stage.
    fn closing_watermark(&self) -> i64 {
        let max_event_time = self.clock.max_event_time();
        match (&self.state, &self.plan.body) {
            (SourceState::Slices(panes), Body::Aggregate(aggregate)) => {
                panes.closing_watermark(max_event_time, aggregate.grace_ms)
            }
            (SourceState::Sessions(sessions), _) => sessions.closing_watermark(max_event_time),
            (SourceState::Shuffle, body) => {
                max_event_time.saturating_add(watermark_delay_ms(body).unwrap_or(0)).saturating_add(1)
            }
            _ => max_event_time,
        }
    }

    /// Advances the watermark immediately.
    ///
    /// # Errors
    /// The state is corrupt or unreadable. The pipeline must stop.
    pub fn advance_watermark(&mut self, watermark: i64, out: &mut Vec<Emission>) -> Result<(), StageError> {
        if let SourceState::Table(_) = &self.state {
            return Ok(());
        }
        let previous_watermark = self.clock.watermark();
        self.clock.advance(watermark);
        if self.clock.watermark() != previous_watermark {
            self.on_watermark_advanced(out)?;
        }
        if matches!(self.state, SourceState::Shuffle) { self.flush(out) } else { Ok(()) }
    }

    /// When the stage needs its next tick.
    pub fn tick_demand(&self) -> TickDemand {
        if self.unflushed_rows > 0 {
            return TickDemand::Flush;
        }
        let watermark = self.clock.watermark();
        let awaited_watermark = match (&self.state, &self.plan.body) {
            (SourceState::Slices(panes), Body::Aggregate(aggregate)) => {
                let emits_on_time = aggregate.emit == Emit::OnTime;
                panes.next_trigger_watermark(self.clock.max_event_time(), watermark, aggregate.grace_ms, emits_on_time)
            }
            (SourceState::Sessions(sessions), _) => sessions.next_due(),
            (SourceState::Shuffle, body) if self.clock.max_event_time() != MIN_TIMESTAMP => {
                let release_watermark =
                    watermark_delay_ms(body).map(|ms| self.clock.max_event_time().saturating_add(ms).saturating_add(1));
                release_watermark.filter(|&release_watermark| release_watermark > watermark)
            }
            _ => None,
        };
        let idle_ms = awaited_watermark.and_then(|time| self.clock.idle_time_until(time, &self.policy));
        idle_ms.map_or(TickDemand::None, TickDemand::AfterInactivity)
    }
}

/// How far the watermark must pass a row that was sent to the merge before the row stops waiting.
fn watermark_delay_ms(body: &Body) -> Option<i64> {
    match body {
        Body::Over(over) => Some(over.grace_ms),
        Body::Join(join) => join.watermark_delay_ms(),
        Body::Project { .. } | Body::Aggregate(_) => None,
    }
}
