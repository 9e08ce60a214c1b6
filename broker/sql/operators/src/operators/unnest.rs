//! Repeats each row for the elements of its arrays.

use leat_plan::graph::Unnest;
use leat_rows::codec::{CorruptState, Reader};
use leat_rows::{Batch, NULL, Row};

use crate::operator::{Context, Operator, Step, StepResult};

const ARRAY_TAG: u8 = 7;

#[derive(Debug)]
struct UnnestOperator {
    plan: Unnest,
    /// The current row, how many of its elements were emitted, and how many bytes of each of its
    /// arrays are left.
    row: usize,
    element: u32,
    unread_bytes: Vec<usize>,
}

pub(super) fn build(plan: &Unnest) -> Box<dyn Operator> {
    Box::new(UnnestOperator { plan: plan.clone(), row: 0, element: 0, unread_bytes: Vec::new() })
}

impl UnnestOperator {
    fn start_row(&mut self, row: Row<'_>) -> Result<(), CorruptState> {
        self.unread_bytes.clear();
        for &column in &self.plan.arrays {
            let mut reader = Reader::new(row.field(column));
            if reader.byte()? == ARRAY_TAG {
                reader.len()?;
            }
            self.unread_bytes.push(reader.remaining());
        }
        Ok(())
    }

    /// Appends the next element of each array.
    fn push_elements(&mut self, row: Row<'_>, out: &mut Batch) -> Result<(), CorruptState> {
        for (&column, unread_bytes) in self.plan.arrays.iter().zip(&mut self.unread_bytes) {
            let array = row.field(column);
            let mut reader = Reader::new(&array[array.len() - *unread_bytes..]);
            out.push_field(if reader.is_empty() { NULL } else { reader.skip_value()? });
            *unread_bytes = reader.remaining();
        }
        Ok(())
    }
}

impl Operator for UnnestOperator {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        while let Some((row, meta)) = rows.get(self.row) {
            if self.element == 0 {
                self.start_row(row)?;
            }
            while self.unread_bytes.iter().any(|&bytes| bytes > 0) {
                if cx.out.is_full() {
                    return Ok(Step::Yield);
                }
                let mut meta = *meta;
                meta.arrival.position.element = self.element;
                self.element += 1;
                cx.out.push_fields(row);
                self.push_elements(row, cx.out)?;
                cx.out.push_int(self.element.into());
                cx.out.finish_row(meta)?;
            }
            if self.element == 0 && self.plan.is_outer {
                cx.out.push_fields(row);
                cx.out.push_nulls(self.plan.arrays.len() + 1);
                cx.out.finish_row(*meta)?;
            } else if self.element == 0 {
                cx.counts.filtered[0] += meta.weight.max(0).unsigned_abs();
            }
            (self.row, self.element) = (self.row + 1, 0);
        }
        self.row = 0;
        Ok(Step::Done)
    }
}
