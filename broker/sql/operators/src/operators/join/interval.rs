//! The interval join. Rows are stored by time, so a probe reads only the range that can match.
//!
//! A row is late by the watermark of its own input, and expires by that of the other. So while one
//! input is ahead, the rows of the other that it has passed are not stored at all. As in Flink and
//! Kafka Streams, the bounds are inclusive, and a row without a match keeps its own timestamp.

use leat_plan::graph::{Interval, Join};
use leat_rows::codec::Reader;
use leat_rows::{Batch, Meta};
use leat_state::Store;

use super::output::pair_meta;
use super::side::{Addressing, Header, Side};
use super::sides::{Match, Sides, stop_if};
use crate::operator::{Context, Operator, Progress, Setup, Step, StepResult};
use crate::operators::paging::{Budget, Input, RowLoop};
use crate::stage::StageError;

#[derive(Debug)]
struct IntervalJoin {
    rows: RowLoop,
    joiner: Joiner,
}

#[derive(Debug)]
struct Joiner {
    plan: Interval,
    sides: Sides,
    /// For each input, how much earlier and how much later a match can be, as offsets.
    reach_ms: [(i64, i64); 2],
    /// For each input, whether a row without a match is emitted when it expires.
    emits_on_expiry: [bool; 2],
}

pub(super) fn build(plan: &Join, interval: Interval, setup: &Setup) -> Box<dyn Operator> {
    let reach_ms = [0, 1].map(|port| interval.reach_ms(port));
    let grace_ms = interval.grace_ms.saturating_add(interval.allowed_lateness_ms);
    let stored =
        [0, 1].map(|port| Side::new(setup, port, Addressing::Time, Some(reach_ms[port].1.saturating_add(grace_ms))));
    let emits_on_expiry = [0, 1].map(|port| plan.kind.emits_unmatched(port) && !interval.emits_unmatched_eagerly);
    let joiner = Joiner { plan: interval, sides: Sides::new(plan, setup, stored), reach_ms, emits_on_expiry };
    Box::new(IntervalJoin { rows: super::row_loop(plan, setup), joiner })
}

impl Operator for IntervalJoin {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, budget| self.joiner.join(input, cx, budget))
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let expiry = [0, 1].map(|port| self.joiner.expiry_progress(port, cx.inputs));
        let (Sides { stored, output, .. }, mut budget) = (&mut self.joiner.sides, Budget::default());
        for (port, side) in stored.iter_mut().enumerate() {
            let progress = expiry[port];
            let step = if self.joiner.emits_on_expiry[port] {
                side.take_expired(progress, cx, &mut budget, |_, header, row, cx| {
                    cx.counts.freed[port] += header.meta.weight.unsigned_abs();
                    Ok(output.emit_alone(cx.out, port, header.matches > 0, row, header.meta)?)
                })?
            } else {
                side.free_expired(progress, cx, &mut budget)?
            };
            if step == Step::Yield {
                return Ok(Step::Yield);
            }
        }
        Ok(Step::Done)
    }

    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        let Joiner { plan, reach_ms, emits_on_expiry, .. } = &self.joiner;
        if plan.is_within && *emits_on_expiry == [false; 2] {
            // A result is no older than the row that caused it, so it is late only if that row was.
            return Progress::min_of(inputs);
        }
        Progress::min_of(inputs).delayed(reach_ms[0].1.max(reach_ms[1].1).max(0).saturating_add(plan.grace_ms))
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.joiner.sides.save(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        Ok(self.joiner.sides.restore(reader)?)
    }
}

impl Joiner {
    /// The progress by which the rows of an input expire. Where no result waits for that, they stay
    /// for late rows until both inputs have passed them, as in Flink.
    fn expiry_progress(&self, port: usize, inputs: &[Progress]) -> Progress {
        if self.plan.joins_late_rows && !self.emits_on_expiry[port] {
            Progress::min_of(inputs)
        } else {
            inputs[1 - port]
        }
    }

    fn join(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        let port = input.port;
        let time = input.row.int(self.plan.times[port]).unwrap_or(input.meta.time);
        // In a window join, the record's own timestamp would be behind the output's watermark.
        let meta = Meta { time: time.max(input.meta.time), ..*input.meta };
        let input = Input { meta: &meta, ..input };
        if !input.is_resumed && !self.start(input, time, cx)? {
            return Ok(Step::Done);
        }
        let emits_on_expiry = self.emits_on_expiry[1 - port];
        let step = self.sides.probe(input, cx, budget, |Match { entry, side, output }, cx| {
            let stored = entry.header.meta;
            if output.kind.has_right_columns() {
                output.emit_pair(cx.out, pair_meta(port, &meta, &stored)?)?;
                if emits_on_expiry && entry.header.matches == 0 {
                    side.set_matches(cx.state, &entry, 1)?;
                }
            } else if port == 1 {
                output.emit_alone(cx.out, 0, true, entry.row, Meta { time: stored.time.max(meta.time), ..stored })?;
                side.free(cx, &entry)?;
            }
            stop_if(port == 0 && !output.kind.has_right_columns())
        })?;
        if step == Step::Done {
            self.finish(input, time, cx)?;
        }
        Ok(step)
    }

    /// Prepares the probe of a row. Returns false if the row is late or cannot match.
    fn start(&mut self, input: Input<'_>, time: i64, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let Input { port, row, meta, .. } = input;
        let (watermark, has_time) = (cx.inputs[port].watermark, !row.is_null(self.plan.times[port]));
        if has_time && !self.plan.joins_late_rows && time.saturating_add(self.plan.lateness_ms(port)) < watermark {
            cx.counts.late[port] += meta.weight.unsigned_abs();
            cx.side.late(port, row, meta, time, watermark);
            if self.plan.emits_late(self.sides.output.kind, port) {
                self.sides.output.emit_alone(cx.out, port, false, row.bytes(), *meta)?;
            }
            return Ok(false);
        }
        if !has_time || !self.sides.key.set(input) {
            cx.counts.filtered[port] += meta.weight.unsigned_abs();
            self.sides.output.emit_alone(cx.out, port, false, row.bytes(), *meta)?;
            return Ok(false);
        }
        let (earliest_ms, latest_ms) = self.reach_ms[port];
        self.sides.start_probe(Some(time.saturating_add(earliest_ms)..=time.saturating_add(latest_ms)));
        Ok(true)
    }

    /// Stores a row after its probe, unless no later row can change what is emitted for it.
    fn finish(&mut self, input: Input<'_>, time: i64, cx: &mut Context<'_>) -> Result<(), StageError> {
        let (progress, watermark) = (self.expiry_progress(input.port, cx.inputs), cx.inputs[input.port].watermark);
        let (Input { port, row, meta, .. }, sides) = (input, &mut self.sides);
        let is_matched = sides.matches > 0;
        let is_expired = sides.stored[port].is_expired(time, progress);
        let has_no_result = is_expired && !is_matched && !self.emits_on_expiry[port];
        if self.plan.joins_late_rows && has_no_result && time < watermark {
            cx.counts.late[port] += meta.weight.unsigned_abs();
            cx.side.late(port, row, meta, time, watermark);
            return Ok(());
        }
        if is_matched || is_expired || self.plan.emits_unmatched_eagerly {
            sides.output.emit_alone(cx.out, port, is_matched, row.bytes(), *meta)?;
        }
        if is_expired || (is_matched && port == 0 && !sides.output.kind.has_right_columns()) {
            cx.counts.freed[port] += meta.weight.unsigned_abs();
            return Ok(());
        }
        let header = Header { matches: is_matched.into(), ..Header::new(*meta) };
        sides.stored[port].insert(cx, &sides.key.bytes, time, header, row.bytes())
    }
}
