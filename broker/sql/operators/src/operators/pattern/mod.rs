//! `MATCH_RECOGNIZE`: rows wait for the watermark, and then go to the search of their key.
//!
//! Rows and deadlines are handled in the order of time, so the results do not depend on how the
//! watermark steps. A batch query instead sorts all rows by key, and needs no timers.

mod call;
mod checkpoints;
mod conditions;
mod labels;
mod machine;
pub(super) mod migration;
mod output;
mod rows;
mod search;
#[cfg(test)]
mod tests;

use leat_plan::PlanError;
use leat_plan::graph::{MatchRecognize, SortKey};
use leat_rows::codec::{Reader, put_int};
use leat_rows::{Batch, MIN_TIMESTAMP};
use leat_state::{Entries, Store};

use self::rows::TimeColumn;
use self::search::Search;
use super::Built;
use super::aggregate::arguments::event_time;
use super::paging::{Budget, Input, RowLoop};
use super::sort_key::put_columns;
use super::waiting::{Cursor, Waiting};
use crate::operator::{Context, Operator, Progress, Setup, Step, StepResult};
use crate::stage::StageError;
use crate::timers::split_time;

/// The operator's tables.
const WAITING: u8 = 0;
const KEYS: u8 = 1;
const TIMERS: u8 = 2;

/// What a step of the VM takes from the budget of a call.
const STEP_COST_BYTES: usize = 16;

#[derive(Debug)]
struct PatternOperator {
    keys: Vec<usize>,
    /// `None` in a batch query, whose `order` starts with the time.
    event_time: Option<usize>,
    time: TimeColumn,
    key_order: Vec<SortKey>,
    order: Vec<SortKey>,
    grace_ms: i64,
    delay_ms: i64,
    stops_at_rejection: bool,
    input: RowLoop,
    /// How many copies of the current input row wait already.
    copies: i64,
    waiting: Waiting,
    cursor: Cursor,
    /// The rows before this time have gone to their keys.
    released_until: i64,
    search: Search,
    is_key_loaded: bool,
    due: Entries,
    key: Vec<u8>,
    sort_key: Vec<u8>,
}

pub(super) fn build(plan: &MatchRecognize, setup: &Setup) -> Built {
    let search = Search::new(plan, setup).filter(|_| !setup.is_changing[0]);
    let (waiting, time) = (Waiting::new(setup.table(WAITING)), TimeColumn::new(plan));
    let ascending = |column, nulls_first| SortKey { column, is_descending: false, nulls_first };
    let leading = time.column.filter(|_| setup.is_batch).map(|column| ascending(column, plan.nulls_first));
    Ok(Box::new(PatternOperator {
        keys: plan.keys.clone(),
        event_time: plan.time.filter(|_| !setup.is_batch),
        time,
        key_order: plan.keys.iter().map(|&column| ascending(column, false)).collect(),
        order: leading.into_iter().chain(plan.order.iter().copied()).collect(),
        grace_ms: plan.grace_ms,
        delay_ms: plan.delay_ms(),
        stops_at_rejection: setup.stops_at_rejection,
        input: RowLoop::default(),
        copies: 0,
        cursor: waiting.cursor(),
        waiting,
        released_until: MIN_TIMESTAMP,
        search: search.ok_or(PlanError::Invalid("MATCH_RECOGNIZE does not fit its input"))?,
        is_key_loaded: false,
        due: Entries::default(),
        key: Vec::new(),
        sort_key: Vec::new(),
    }))
}

impl PatternOperator {
    fn enqueue(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        let (Input { port, row, meta, .. }, mut time) = (input, 0);
        if let Some(column) = self.event_time {
            let Some(time_ms) = event_time(row, column, meta, cx) else { return Ok(Step::Done) };
            if time_ms < self.released_until || self.released_until == i64::MAX {
                cx.counts.late[0] += meta.weight.unsigned_abs();
                cx.side.late(port, row, meta, time_ms, cx.watermark());
                return Ok(Step::Done);
            }
            time = self.time.of(row).unwrap_or(time_ms.saturating_mul(self.time.units_per_ms));
        }
        self.sort_key.clear();
        let key = row.key_in(&self.keys, &mut self.key);
        if self.event_time.is_none() {
            // Different keys can sort alike, as 0.0 and -0.0 do, and must not interleave.
            put_columns(&mut self.sort_key, row, &self.key_order)?;
            self.sort_key.extend_from_slice(key);
        }
        put_columns(&mut self.sort_key, row, &self.order)?;
        while self.copies < meta.weight {
            if budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
            budget.spend(row.bytes().len());
            self.waiting.push(cx.state, (time, &self.sort_key, meta.arrival), key, std::iter::empty(), row)?;
            cx.counts.kept[0] += 1;
            cx.counts.assigned += 1;
            self.copies += 1;
        }
        self.copies = 0;
        Ok(Step::Done)
    }

    /// Gives the next deadline or row before `until` to its key. Returns false if there is none.
    fn release(&mut self, until: i64, cx: &mut Context<'_>, budget: &mut Budget) -> Result<bool, StageError> {
        let [start, until] = [self.released_until, until].map(|ms| ms.saturating_mul(self.time.units_per_ms));
        let (row, search) = (self.cursor.peek(cx.state, start, until)?, &mut self.search);
        let is_batch = self.event_time.is_none();
        if self.is_key_loaded && !(is_batch && row.as_ref().is_some_and(|row| row.key == search.rows.key)) {
            if is_batch && !search.has_ended() {
                search.advance_to(i64::MAX);
                return Ok(true);
            }
            search.unload(cx.state)?;
            self.is_key_loaded = false;
        }
        // A deadline precedes the rows of its time. Only the end of the input has the last two times.
        let now = row.as_ref().map_or(until, |row| row.time.min(i64::MAX - 2));
        search.timers.take_due(cx.state, now.saturating_add(1), 1, &mut self.due)?;
        if let Some((timer, _)) = self.due.get(0) {
            let (deadline, key) = split_time(timer)?;
            search.load(cx.state, key)?;
            search.advance_to(deadline);
        } else if let Some(row) = row {
            if !self.is_key_loaded {
                search.load(cx.state, row.key)?;
            }
            budget.spend(row.fields.len());
            search.rows.push(cx.state, row.arrival, row.fields)?;
            search.advance_to(if is_batch { i64::MIN } else { now });
            self.cursor.remove(cx.state)?;
            cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(1);
            cx.counts.freed[0] += 1;
        } else {
            return Ok(false);
        }
        self.is_key_loaded = true;
        Ok(true)
    }
}

impl Operator for PatternOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let mut input = std::mem::take(&mut self.input);
        let step = input.run(port, rows, cx, &mut Budget::default(), |row, cx, budget| self.enqueue(row, cx, budget));
        self.input = input;
        step
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let until = Progress::min_of(cx.inputs).delayed(self.grace_ms).watermark;
        if until <= self.released_until || (self.event_time.is_none() && until != i64::MAX) {
            return Ok(Step::Done);
        }
        let (mut budget, rejected) = (Budget::default(), cx.counts.rejected);
        while !(budget.is_exhausted(cx) || (self.stops_at_rejection && cx.counts.rejected > rejected)) {
            if self.is_key_loaded
                && let Some(work) = self.search.step(cx)?
            {
                budget.spend(work as usize * STEP_COST_BYTES);
            } else if !self.release(until, cx, &mut budget)? {
                self.cursor.reset();
                self.released_until = until;
                return Ok(Step::Done);
            }
        }
        Ok(Step::Yield)
    }

    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        Progress::min_of(inputs).delayed(self.delay_ms)
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.released_until);
        self.waiting.save(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.released_until = reader.int()?;
        Ok(self.waiting.restore(reader)?)
    }

    fn memory_bytes(&self) -> usize {
        self.search.memory_bytes()
    }
}
