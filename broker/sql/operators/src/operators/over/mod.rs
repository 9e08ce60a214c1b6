//! `OVER`: rows wait in the store until the watermark passes them, and are then emitted in order
//! with aggregates over the preceding rows of their key.
//!
//! A `RANGE` frame includes all rows with the current row's time, of which there can be any number.
//! So one cursor adds the rows of a time to the histories, and a second one follows and emits them.

mod frame;
mod history;
pub(super) mod migration;
mod past_rows;
#[cfg(test)]
mod tests;

use leat_plan::graph::Over;
use leat_plan::{AggregateCall, Function, Lag};
use leat_rows::codec::{Reader, put_int};
use leat_rows::{Batch, MIN_TIMESTAMP, Meta};
use leat_state::Store;
use leat_values::value::Type;

pub(crate) use self::history::Histories;
use super::Built;
use super::aggregate::arguments::{Arguments, event_time};
use super::waiting::{Cursor, Waiting};
use crate::operator::{Context, Operator, Progress, Setup, Step, StepResult};
use crate::stage::StageError;

/// A call yields after this many rows, even if it has emitted none.
const WORK_MAX: usize = 4096;

#[derive(Debug)]
struct OverOperator {
    keys: Vec<usize>,
    time: usize,
    micros_time: Option<usize>,
    units_per_ms: i64,
    grace_ms: i64,
    /// Those of each frame's calls, then those of the `LAG` calls.
    arguments: Arguments,
    waiting: Waiting,
    histories: Histories,
    /// The rows before this time have been emitted.
    emitted_until: i64,
    /// The next rows to add and to emit. The first is used only if there are `RANGE` frames.
    adding: Option<Cursor>,
    emitting: Cursor,
    /// The next input row, and how many of its copies wait already.
    next: (usize, i64),
    scratch: Vec<u8>,
}

pub(super) fn build(plan: &Over, setup: &Setup) -> Built {
    let frame_calls = plan.frames.iter().flat_map(|frame| frame.calls.iter().cloned());
    let calls: Vec<AggregateCall> = frame_calls.chain(plan.lags.iter().map(as_call)).collect();
    let (waiting, histories) = (Waiting::new(setup.table(0)), Histories::new(plan, setup)?);
    Ok(Box::new(OverOperator {
        keys: plan.keys.clone(),
        time: plan.time,
        micros_time: plan.micros_time,
        units_per_ms: plan.units_per_ms(),
        grace_ms: plan.grace_ms,
        arguments: Arguments::new(&calls),
        emitted_until: MIN_TIMESTAMP,
        adding: histories.has_range_frames().then(|| waiting.cursor()),
        emitting: waiting.cursor(),
        waiting,
        histories,
        next: (0, 0),
        scratch: Vec::new(),
    }))
}

/// A call that has the argument of a `LAG`, and skips no row.
fn as_call(lag: &Lag) -> AggregateCall {
    AggregateCall {
        function: Function::Latest { count: None, include_nulls: true },
        argument: Some(lag.argument.clone()),
        argument_type: Type::Null,
        filter: None,
        result_type: Type::Null,
        empty_result: lag.default.clone(),
        retracts: false,
    }
}

impl OverOperator {
    /// Adds or emits the next row before `until`. Returns false if there is none.
    fn step(&mut self, until: i64, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let [start, until] = [self.emitted_until, until].map(|ms| ms.saturating_mul(self.units_per_ms));
        let Some(row) = self.emitting.peek(cx.state, start, until)? else { return Ok(false) };
        match &mut self.adding {
            None => self.histories.add(cx.state, &row)?,
            Some(adding) => {
                if let Some(peer) = adding.peek(cx.state, start, until)?.filter(|it| it.time == row.time) {
                    self.histories.add(cx.state, &peer)?;
                    adding.advance();
                    return Ok(true);
                }
            }
        }
        self.scratch.clear();
        self.histories.put_results(cx.state, &row, &mut self.scratch)?;
        cx.out.push_encoded(row.fields)?;
        cx.out.push_encoded(&self.scratch)?;
        cx.out.finish_row(Meta::with_arrival(1, row.time.div_euclid(self.units_per_ms), row.arrival))?;
        cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(1);
        cx.counts.freed[0] += 1;
        self.emitting.remove(cx.state)?;
        Ok(true)
    }
}

impl Operator for OverOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let mut work = 0;
        while let Some((row, meta)) = rows.get(self.next.0) {
            if let Some(time) = event_time(row, self.time, meta, cx)
                && self.arguments.load(row, meta, cx)
            {
                if time < self.emitted_until || self.emitted_until == i64::MAX {
                    cx.counts.late[0] += meta.weight.unsigned_abs();
                    cx.side.late(port, row, meta, time, cx.watermark());
                } else {
                    let micros = self.micros_time.and_then(|column| row.int(column));
                    let time = micros.unwrap_or(time.saturating_mul(self.units_per_ms));
                    row.key(&self.keys, &mut self.scratch);
                    while self.next.1 < meta.weight {
                        if work == WORK_MAX {
                            return Ok(Step::Yield);
                        }
                        self.waiting.push(
                            cx.state,
                            (time, &[], meta.arrival),
                            &self.scratch,
                            self.arguments.iter(row),
                            row,
                        )?;
                        cx.counts.kept[0] += 1;
                        cx.counts.assigned += 1;
                        self.next.1 += 1;
                        work += 1;
                    }
                }
            }
            self.next = (self.next.0 + 1, 0);
        }
        self.next = (0, 0);
        Ok(Step::Done)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let until = self.output_progress(cx.inputs).watermark;
        let mut work = 0;
        while work < WORK_MAX && !cx.out.is_full() {
            if self.emitted_until < until {
                work += 1;
                if !self.step(until, cx)? {
                    self.histories.unload(cx.state)?;
                    self.adding.iter_mut().chain([&mut self.emitting]).for_each(Cursor::reset);
                    self.emitted_until = until;
                }
            } else if let Some(deleted) =
                self.histories.expire_next(cx.state, self.emitted_until.saturating_mul(self.units_per_ms))?
            {
                work += 1 + deleted;
            } else {
                return Ok(Step::Done);
            }
        }
        Ok(Step::Yield)
    }

    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        Progress::min_of(inputs).delayed(self.grace_ms)
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.emitted_until);
        self.waiting.save(out);
        self.histories.save(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.emitted_until = reader.int()?;
        self.waiting.restore(reader)?;
        Ok(self.histories.restore(reader)?)
    }
}
