//! Adds and retracts rows as the logged clock passes. A row is stored only while the result of its
//! condition can still change, as a timer for that time.
//!
//! ```text
//!   key     the time of the next change, then the row
//!   value   int weight, whether the row is in the output, arrival
//! ```

use leat_plan::graph::{TemporalFilter, select_fields};
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_rows::{ArrivalOrder, Batch, Meta, Row};
use leat_state::Store;
use leat_values::value::Value;

use super::paging::{Budget, RowLoop, TimerLoop};
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::{Context, Flush, Operator, Setup, Step, StepResult};
use crate::side_outputs::Cause;
use crate::stage::StageError;
use crate::timers::split_time;

#[derive(Debug)]
struct TemporalFilterOperator {
    plan: TemporalFilter,
    arity: usize,
    now_ms: i64,
    rows: RowLoop,
    schedule: TimerLoop,
    /// The previous result of each comparison's search.
    hints: Vec<i64>,
    operands: Vec<Value>,
    payload: Vec<u8>,
}

pub(super) fn build(plan: &TemporalFilter, setup: &Setup) -> Box<dyn Operator> {
    Box::new(TemporalFilterOperator {
        plan: plan.clone(),
        arity: setup.inputs[0].len(),
        now_ms: 0,
        rows: RowLoop::default(),
        schedule: TimerLoop::new(setup.table(0)),
        hints: vec![0; plan.comparisons.len()],
        operands: Vec::new(),
        payload: Vec::new(),
    })
}

fn decode(payload: &[u8]) -> Result<(i64, bool, ArrivalOrder), CorruptState> {
    let mut reader = Reader::new(payload);
    Ok((reader.int()?, reader.byte()? != 0, ArrivalOrder::decode(&mut reader)?))
}

impl TemporalFilterOperator {
    /// Returns whether a row passes now, and whether it is stored because that can change.
    fn evaluate(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> Result<(bool, bool), StageError> {
        self.operands.clear();
        self.operands.push(Value::Int(self.now_ms));
        self.operands.extend(self.plan.columns.iter().map(|&column| row.value(column)));
        let passes = self.plan.condition.is_true(&self.operands).unwrap_or_else(|reason| {
            cx.counts.rejected += meta.weight.max(0).unsigned_abs();
            cx.side.push(0, row, meta, Cause::Rejected(reason));
            false
        });
        let changes = self.plan.comparisons.iter().zip(&mut self.hints).filter_map(|(comparison, hint)| {
            *hint = comparison.next_change(&mut self.operands, self.now_ms, *hint)?;
            Some(*hint)
        });
        let Some(time) = changes.min() else { return Ok((passes, false)) };
        let timers = &mut self.schedule.timers;
        let (stored_weight, _, arrival) = match timers.get(cx.state, time, row.bytes(), &mut self.payload)? {
            true => decode(&self.payload)?,
            false => (0, passes, meta.arrival),
        };
        match stored_weight.saturating_add(meta.weight) {
            0 => timers.cancel(cx.state, time, row.bytes())?,
            weight => {
                self.payload.clear();
                put_int(&mut self.payload, weight);
                self.payload.push(u8::from(passes));
                arrival.encode(&mut self.payload);
                timers.set(cx.state, time, row.bytes(), &self.payload)?;
            }
        }
        Ok((passes, true))
    }

    /// Emits the changes up to the current time.
    fn catch_up(&mut self, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        let mut due = Batch::new(self.arity);
        while !budget.is_exhausted(cx) {
            let Some(timer) = self.schedule.pop(cx.state, self.now_ms.saturating_add(1))? else {
                return Ok(Step::Done);
            };
            let (weight, has_passed, arrival) = decode(timer.payload)?;
            budget.spend(timer.id.len());
            due.discard_row();
            due.push_encoded(timer.id)?;
            let (row, meta) = (due.pending(), Meta::with_arrival(weight, self.now_ms, arrival));
            let (passes, is_stored) = self.evaluate(row, &meta, cx)?;
            if passes != has_passed {
                cx.out.push_row(row, Meta { weight: if passes { weight } else { -weight }, ..meta })?;
            }
            if !is_stored {
                cx.counts.kept[0] = cx.counts.kept[0].saturating_add_signed(-weight);
                cx.counts.freed[0] += weight.unsigned_abs();
            }
        }
        Ok(Step::Yield)
    }
}

impl Operator for TemporalFilterOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        // A migration, or the changes of an earlier filter, can precede the flush of a tick.
        let mut budget = Budget::default();
        if self.catch_up(cx, &mut budget)? == Step::Yield {
            return Ok(Step::Yield);
        }
        let mut row_loop = std::mem::take(&mut self.rows);
        let step = row_loop.run(port, rows, cx, &mut budget, |input, cx, _| {
            let (passes, is_stored) = self.evaluate(input.row, input.meta, cx)?;
            let weight = input.meta.weight;
            if passes {
                cx.out.push_row(input.row, *input.meta)?;
            }
            if is_stored {
                cx.counts.kept[0] = cx.counts.kept[0].saturating_add_signed(weight);
                cx.counts.cancelled[0] += weight.min(0).unsigned_abs();
            } else {
                let count = if passes { &mut cx.counts.freed } else { &mut cx.counts.filtered };
                count[0] += weight.max(0).unsigned_abs();
            }
            Ok(Step::Done)
        });
        self.rows = row_loop;
        step
    }

    fn on_flush(&mut self, _flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.catch_up(cx, &mut Budget::default())
    }

    /// The clock of a new leader can be behind. Following it would need the rows that have expired.
    fn set_clock(&mut self, wall_ms: i64) {
        self.now_ms = self.now_ms.max(wall_ms);
    }

    fn clock_ms(&self) -> Option<i64> {
        Some(self.now_ms)
    }

    fn clock_deadline(&self) -> Option<i64> {
        Some(self.schedule.timers.earliest())
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.now_ms);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.now_ms = reader.int()?;
        Ok(())
    }
}

/// Continues with the latest clock of the old partitions.
#[derive(Debug)]
struct TemporalFilterMigrator {
    key: Vec<usize>,
    now_ms: i64,
}

pub(super) fn migrator(plan: &TemporalFilter) -> Box<dyn Migrator> {
    Box::new(TemporalFilterMigrator { key: plan.key.clone(), now_ms: 0 })
}

impl Migrator for TemporalFilterMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.now_ms = self.now_ms.max(saved.int()?);
        Ok(())
    }

    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let key = to.migration.columns[0].suffix(entry.key, split_time(entry.key)?.1.len())?;
        if !to.owns(&select_fields(split_time(&key)?.1, self.key.iter().copied().map(Some))?)? {
            return Ok(());
        }
        to.kept[0] += decode(entry.value)?.0.unsigned_abs();
        to.put(SavedEntry { key: &key, ..entry })
    }

    fn save(&self, out: &mut Vec<u8>) {
        put_int(out, self.now_ms);
    }
}
