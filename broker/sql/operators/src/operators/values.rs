//! Emits the rows of a constant relation at the first flush of its stage.

use leat_plan::graph::Values;
use leat_rows::codec::Reader;
use leat_rows::{Batch, Meta};
use leat_state::Store;

use crate::operator::{Context, Flush, Operator, Progress, Setup, Step, StepResult};
use crate::stage::StageError;

#[derive(Debug)]
struct ValuesOperator {
    values: Values,
    /// No snapshot is taken during a flush, so only `has_ended` is saved.
    next_row: u64,
    has_ended: bool,
}

pub(super) fn build(values: &Values, setup: &Setup) -> Box<dyn Operator> {
    let values = if setup.partition == 0 { values.clone() } else { Values::Range(0) };
    Box::new(ValuesOperator { values, next_row: 0, has_ended: false })
}

impl Operator for ValuesOperator {
    fn on_rows(&mut self, _port: usize, _rows: &Batch, _cx: &mut Context<'_>) -> StepResult {
        Ok(Step::Done)
    }

    fn on_flush(&mut self, _flush: Flush, cx: &mut Context<'_>) -> StepResult {
        while !self.has_ended && self.next_row < self.values.row_count() {
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            let mut meta = Meta::new(1, 0);
            match &self.values {
                Values::Rows(rows) => rows[self.next_row as usize].iter().for_each(|value| cx.out.push_value(value)),
                Values::Range(_) => cx.out.push_int(self.next_row.cast_signed()),
                Values::Input(input) => {
                    let (weight, row) = &input.rows[self.next_row as usize];
                    meta.weight = *weight;
                    cx.out.push_encoded(row)?;
                }
            }
            meta.arrival.position.offset = self.next_row.cast_signed();
            cx.out.finish_row(meta)?;
            self.next_row += 1;
        }
        self.has_ended = true;
        Ok(Step::Done)
    }

    fn output_progress(&self, _inputs: &[Progress]) -> Progress {
        if self.has_ended { Progress { watermark: i64::MAX, is_loaded: true } } else { Progress::START }
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        out.push(u8::from(self.has_ended));
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.has_ended = reader.byte()? != 0;
        Ok(())
    }
}
