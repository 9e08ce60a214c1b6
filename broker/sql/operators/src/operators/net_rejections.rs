//! In a batch query, holds back the rows that an operator over a changing input rejects, and reports
//! those that are not retracted by the end. The others were only steps towards the input's final rows.
//!
//! ```text
//!   key     the port, then the row
//!   value   the weight, then the reason
//! ```

use super::paging::{Budget, Cursor, PAGE_LEN_MAX};
use crate::operator::{Context, Flush, Operator, Progress, Setup, Step, StepResult, Table};
use crate::side_outputs::{Cause, SideRow};
use leat_plan::graph::NodeId;
use leat_rows::codec::{Reader, put_int, put_uint};
use leat_rows::{Batch, Meta};
use leat_values::expr::EvalError;

#[derive(Debug)]
pub(crate) struct NetRejections {
    inner: Box<dyn Operator>,
    table: Table,
    /// The node, since a `Calc` has no slot of its own.
    group: [u8; 8],
    /// Set once the operator has handled the end of its inputs.
    remaining: Option<Cursor>,
}

impl NetRejections {
    pub(crate) fn new(inner: Box<dyn Operator>, node: NodeId, setup: &Setup) -> NetRejections {
        NetRejections { inner, table: setup.table(u8::MAX), group: (node as u64).to_be_bytes(), remaining: None }
    }

    /// Calls the operator, and moves its rejected rows to the store.
    fn call(
        &mut self,
        cx: &mut Context<'_>,
        call: impl FnOnce(&mut dyn Operator, &mut Context<'_>) -> StepResult,
    ) -> StepResult {
        cx.side.has_retractions = true;
        let step = call(&mut *self.inner, cx);
        cx.side.has_retractions = false;
        let group = self.table.group(&self.group);
        for side_row in std::mem::take(&mut cx.side.rows) {
            let Cause::Rejected(reason) = &side_row.cause else {
                cx.side.rows.extend(Some(side_row).filter(|late| late.meta.weight > 0));
                continue;
            };
            let (mut key, mut value, mut weight) = (Vec::new(), Vec::new(), side_row.meta.weight);
            put_uint(&mut key, side_row.port as u64);
            key.extend_from_slice(&side_row.row);
            if cx.state.get(group, &key, &mut value)? {
                weight = weight.saturating_add(Reader::new(&value).int()?);
            }
            value.clear();
            put_int(&mut value, weight);
            value.extend(reason.encode());
            if weight == 0 { cx.state.delete(group, &key)? } else { cx.state.put(group, &key, &value)? }
        }
        step
    }
}

impl Operator for NetRejections {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.call(cx, |inner, cx| inner.on_rows(port, rows, cx))
    }

    fn on_flush(&mut self, flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.call(cx, |inner, cx| inner.on_flush(flush, cx))
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        if self.remaining.is_none() {
            let step = self.call(cx, |inner, cx| inner.on_progress(cx))?;
            if step == Step::Yield || cx.watermark() != i64::MAX {
                return Ok(step);
            }
            self.remaining.insert(Cursor::default()).seek(&[], PAGE_LEN_MAX);
        }
        let (group, mut budget) = (self.table.group(&self.group), Budget::default());
        while let Some(cursor) = &mut self.remaining
            && let Some((key, value)) = cursor.peek(cx.state, group)?
        {
            if budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
            budget.spend(key.len() + value.len());
            let (mut key, mut value) = (Reader::new(key), Reader::new(value));
            let (port, meta) = (key.uint()? as usize, Meta::new(value.int()?, 0));
            let cause = Cause::Rejected(EvalError::decode(value.take(value.remaining())?));
            cx.side.rows.push(SideRow { port, row: key.take(key.remaining())?.to_vec(), meta, cause });
            cursor.advance();
        }
        Ok(Step::Done)
    }

    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        self.inner.output_progress(inputs)
    }

    fn use_short_runs(&mut self) {
        self.inner.use_short_runs();
    }

    fn memory_bytes(&self) -> usize {
        self.inner.memory_bytes()
    }
}
