//! Keeps all rows until the input ends, and then emits those that remain, in order. The store
//! spills them in sorted runs, so this is an external merge sort.
//!
//! ```text
//!   key     the sort key; then a sequence number, or the row itself if rows can be retracted
//!   value   the weight, then the row
//! ```

use leat_plan::graph::SortKey;
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_rows::{Batch, Meta};

use super::paging::{Budget, Cursor, PAGE_LEN_MAX};
use super::sort_key::{put_columns, put_sequence};
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};

#[derive(Debug)]
struct Sort {
    order: Vec<SortKey>,
    has_changing_input: bool,
    table: Table,
    sequence: u64,
    cursor: Cursor,
    key: Vec<u8>,
    value: Vec<u8>,
}

pub(super) fn build(order: &[SortKey], setup: &Setup) -> Box<dyn Operator> {
    let mut cursor = Cursor::default();
    cursor.seek(&[], PAGE_LEN_MAX);
    Box::new(Sort {
        order: order.to_vec(),
        has_changing_input: setup.is_changing[0],
        table: setup.table(0),
        sequence: 0,
        cursor,
        key: Vec::new(),
        value: Vec::new(),
    })
}

impl Operator for Sort {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let group = self.table.group(&[]);
        for (row, meta) in rows.iter() {
            let mut weight = meta.weight;
            self.key.clear();
            put_columns(&mut self.key, row, &self.order)?;
            if self.has_changing_input {
                self.key.extend_from_slice(row.bytes());
                if cx.state.get(group, &self.key, &mut self.value)? {
                    weight = weight.saturating_add(Reader::new(&self.value).int()?);
                }
            } else {
                put_sequence(&mut self.key, self.sequence);
                self.sequence += 1;
            }
            if weight == 0 {
                cx.state.delete(group, &self.key)?;
                continue;
            }
            self.value.clear();
            put_int(&mut self.value, weight);
            self.value.extend_from_slice(row.bytes());
            cx.state.put(group, &self.key, &self.value)?;
        }
        Ok(Step::Done)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let mut budget = Budget::default();
        while cx.watermark() == i64::MAX
            && let Some((_, value)) = self.cursor.peek(cx.state, self.table.group(&[]))?
        {
            if budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
            budget.spend(value.len());
            let mut reader = Reader::new(value);
            let weight = reader.int()?;
            if weight < 0 {
                return Err(CorruptState("a row was retracted without being added").into());
            }
            cx.out.push_encoded(reader.take(reader.remaining())?)?;
            cx.out.finish_row(Meta::new(weight, 0))?;
            self.cursor.advance();
        }
        Ok(Step::Done)
    }
}
