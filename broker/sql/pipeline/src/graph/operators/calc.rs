//! Filters and projects rows.

use leat_values::expr::{EvalError, SuppressedFailures};

use crate::graph::eval::Projection;
use crate::graph::operator::{Context, Operator, Step, StepResult};
use crate::graph::plan::Calc;
use crate::graph::row::Batch;
use crate::graph::side_outputs::Cause;

#[derive(Debug)]
struct CalcOperator {
    projection: Projection,
    failures: SuppressedFailures,
    /// The next input row. A projection can make rows much larger, so it yields too.
    next_row: usize,
}

pub(super) fn build(calc: &Calc) -> Box<dyn Operator> {
    Box::new(CalcOperator {
        projection: Projection::new(&calc.filters, &calc.projection),
        failures: SuppressedFailures::default(),
        next_row: 0,
    })
}

impl Operator for CalcOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        while let Some((row, meta)) = rows.get(self.next_row) {
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            self.next_row += 1;
            let added = meta.weight.max(0).unsigned_abs();
            match self.projection.apply(row, &self.failures, cx.out) {
                Ok(true) => cx.out.finish_row(*meta)?,
                Ok(false) => cx.counts.filtered[0] += added,
                Err(EvalError(reason)) => {
                    cx.out.discard_row();
                    cx.counts.rejected += added;
                    cx.side.push(port, row, meta, Cause::Rejected(reason));
                }
            }
            if self.failures.take() {
                cx.side.failed(meta);
            }
        }
        self.next_row = 0;
        Ok(Step::Done)
    }
}
