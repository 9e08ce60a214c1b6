//! `UNION ALL` of inputs in one stage.

use leat_rows::Batch;

use crate::operator::{Context, Operator, Step, StepResult};

#[derive(Debug)]
pub(super) struct Union;

impl Operator for Union {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        rows.iter().try_for_each(|(row, meta)| cx.out.push_row(row, *meta))?;
        Ok(Step::Done)
    }
}
