//! The left input of lookup and temporal joins: rows that cannot be joined yet, and what becomes of
//! a row without a match.

use leat_plan::graph::{Join, Wait};
use leat_rows::{Batch, MIN_TIMESTAMP, RowPosition};
use leat_state::Entries;
use leat_values::value::Value;

use super::BACKLOG_TABLE;
use super::output::Output;
use super::side::Header;
use crate::operator::{Context, Progress, Setup, Step, StepResult};
use crate::operators::paging::{Budget, Input, PAGE_LEN_MAX, RowLoop};
use crate::operators::sort_key::{put_position, put_sequence};
use crate::stage::{Emission, StageError, Target, header};
use crate::timers::Timers;

/// Whether the table has all rows that it had when the pipeline started.
pub(super) fn is_table_loaded(inputs: &[Progress]) -> bool {
    inputs[1].is_loaded || inputs[1].watermark == i64::MAX
}

/// The progress of the left input, which stands still until the table is loaded.
pub(super) fn stream_progress(inputs: &[Progress]) -> Progress {
    if is_table_loaded(inputs) { inputs[0] } else { Progress { watermark: MIN_TIMESTAMP, is_loaded: false } }
}

/// Rows in the store, in the order of a time and then of their arrival.
#[derive(Debug)]
pub(super) struct Backlog {
    timers: Timers,
    pub(super) sequence: u64,
    id: Vec<u8>,
    value: Vec<u8>,
    due: Entries,
    /// The rows that have left the store, and the position among them.
    page: Batch,
    rows: RowLoop,
}

impl Backlog {
    pub(super) fn new(setup: &Setup) -> Backlog {
        Backlog {
            timers: Timers::new(setup.table(BACKLOG_TABLE)),
            sequence: 0,
            id: Vec::new(),
            value: Vec::new(),
            due: Entries::default(),
            page: Batch::new(setup.inputs[0].len()),
            rows: RowLoop::default(),
        }
    }

    /// Adds a row. A position orders the rows of equal time the same way in every replay.
    pub(super) fn push(
        &mut self,
        time: i64,
        position: Option<RowPosition>,
        input: Input<'_>,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        self.id.clear();
        if let Some(position) = position {
            put_position(&mut self.id, position);
        }
        put_sequence(&mut self.id, self.sequence);
        self.sequence += 1;
        Header::new(*input.meta).encode(input.row.bytes(), &mut self.value);
        cx.counts.kept[0] += input.meta.weight.unsigned_abs();
        self.timers.set(cx.state, time, &self.id, &self.value)
    }

    /// Removes the rows before `time`, and passes each to `on_row` as if it had just arrived.
    pub(super) fn drain(
        &mut self,
        time: i64,
        cx: &mut Context<'_>,
        budget: &mut Budget,
        mut on_row: impl FnMut(Input<'_>, &mut Context<'_>, &mut Budget) -> StepResult,
    ) -> StepResult {
        loop {
            let step = self.rows.run(0, &self.page, cx, budget, |input, cx, budget| {
                let step = on_row(input, cx, budget)?;
                if step == Step::Done {
                    cx.counts.kept[0] -= input.meta.weight.unsigned_abs();
                }
                Ok(step)
            })?;
            if step == Step::Yield {
                return Ok(Step::Yield);
            }
            self.page.reset(self.page.arity());
            self.timers.take_due(cx.state, time, PAGE_LEN_MAX, &mut self.due)?;
            if self.due.is_empty() {
                return Ok(Step::Done);
            }
            for (_, value) in self.due.iter() {
                let (header, row) = Header::decode(value)?;
                self.page.push_encoded(row)?;
                self.page.finish_row(header.meta)?;
            }
        }
    }
}

/// Decides the fate of left rows that have no match.
#[derive(Debug)]
pub(super) struct Unmatched {
    wait: Option<Wait>,
    reason: String,
}

impl Unmatched {
    pub(super) fn new(plan: &Join, wait: Option<Wait>) -> Unmatched {
        Unmatched { wait, reason: format!("no matching row of {} arrived in time", plan.right_name) }
    }

    /// Emits or drops a row. If it `could_match`, `WAIT` sends it to the late-records topic instead
    /// of dropping it.
    pub(super) fn give_up(
        &self,
        input: Input<'_>,
        could_match: bool,
        watermark: i64,
        output: &Output,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        let weight = input.meta.weight.unsigned_abs();
        match self.wait {
            _ if output.emits_alone(0, false) => {
                cx.counts.freed[0] += weight;
                output.emit_alone(cx.out, 0, false, input.row.bytes(), *input.meta)?;
            }
            Some(wait) if could_match => {
                cx.counts.late[0] += weight;
                self.report(wait, input, watermark, cx);
            }
            _ => cx.counts.filtered[0] += weight,
        }
        Ok(())
    }

    fn report(&self, wait: Wait, input: Input<'_>, watermark: i64, cx: &mut Context<'_>) {
        let Input { row, meta, .. } = input;
        let time = row.int(wait.time).unwrap_or(meta.time);
        let Some(record) = wait.record else { return cx.side.late(0, row, meta, time, watermark) };
        let [key, value] = record.map(|column| match row.value(column) {
            Value::Bytes(bytes) => Some(bytes.into_vec()),
            _ => None,
        });
        let headers = vec![
            header("leat.reason", &self.reason),
            header("leat.watermark", watermark),
            header("leat.late.ms", watermark.saturating_sub(time.saturating_add(wait.timeout_ms))),
            header("leat.partition", meta.arrival.position.partition),
            header("leat.offset", meta.arrival.position.offset),
        ];
        cx.emissions.push(Emission { target: Target::Late, timestamp: time.max(0), key, value, headers });
    }
}
