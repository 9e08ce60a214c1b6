//! Turns the additions and deletions of a changelog without a key into changes. The store has the
//! number of copies of each row with its last copy, and the earlier copies by number: they can differ
//! in their metadata. A deletion retracts the last copy.
//!
//! Later operators rely on a retraction matching an earlier row exactly, which no producer
//! guarantees: reading can start anywhere, and events can be duplicated.

use leat_plan::graph::Normalize;
use leat_rows::codec::{CorruptState, Reader, put_uint};
use leat_rows::{Batch, Meta};

use super::Built;
use super::paging::{Budget, RowLoop};
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};

#[derive(Debug)]
struct CopiesOperator {
    plan: Normalize,
    table: Table,
    rows: RowLoop,
    key: Vec<u8>,
    stored: Vec<u8>,
    value: Vec<u8>,
}

pub(super) fn build(plan: &Normalize, setup: &Setup) -> Built {
    let (plan, table, rows) = (plan.clone(), setup.table(0), RowLoop::default());
    let rows = rows.prefetching(&plan.key, &[table]);
    Ok(Box::new(CopiesOperator { plan, table, rows, key: Vec::new(), stored: Vec::new(), value: Vec::new() }))
}

impl Operator for CopiesOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, _| {
            let (row, meta) = (input.row, *input.meta);
            row.key(&self.plan.key, &mut self.key);
            let group = self.table.group(&self.key);
            let (copies, last_copy) = match cx.state.get(group, &[], &mut self.stored)? {
                true => {
                    let mut stored = Reader::new(&self.stored);
                    (stored.uint()?, stored.take(stored.remaining())?)
                }
                false => (0, &[][..]),
            };
            let weight = if row.is_true(self.plan.deleted) { -1 } else { 1 };
            let Some(remaining) = copies.checked_add_signed(weight) else {
                cx.counts.filtered[0] += 1;
                return Ok(Step::Done);
            };
            cx.out.push_encoded(if weight < 0 { last_copy } else { row.bytes() })?;
            cx.out.finish_row(Meta { weight, ..meta })?;
            self.value.clear();
            put_uint(&mut self.value, remaining);
            if weight > 0 {
                if copies > 0 {
                    cx.state.put(group, &copies.to_be_bytes(), last_copy)?;
                }
                self.value.extend_from_slice(row.bytes());
            } else if remaining > 0 {
                if !cx.state.get(group, &remaining.to_be_bytes(), &mut self.stored)? {
                    return Err(CorruptState("a copy of a row is missing").into());
                }
                cx.state.delete(group, &remaining.to_be_bytes())?;
                self.value.extend_from_slice(&self.stored);
            }
            match remaining {
                0 => cx.state.delete(group, &[])?,
                _ => cx.state.put(group, &[], &self.value)?,
            }
            cx.counts.kept[0] = cx.counts.kept[0].saturating_add_signed(weight);
            // The deletion, and the copy that it retracts.
            cx.counts.freed[0] += if weight < 0 { 2 } else { 0 };
            Ok(Step::Done)
        })
    }
}
