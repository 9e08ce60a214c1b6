//! Removes late rows before they leave their partition, so that which rows are late does not depend
//! on how partitions interleave.

use leat_plan::graph::LateFilter;
use leat_rows::{Batch, NULL};

use crate::operator::{Context, Operator, Step, StepResult};
use crate::side_outputs::Cause;

impl Operator for LateFilter {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        for (row, meta) in rows.iter() {
            let watermark = cx.watermark_at(meta);
            match row.int(self.time) {
                Some(time) if time.saturating_add(self.grace_ms) >= watermark => cx.out.push_row(row, *meta)?,
                _ if self.clears_time => {
                    for column in 0..row.arity() {
                        cx.out.push_field(if column == self.time { NULL } else { row.field(column) });
                    }
                    cx.out.finish_row(*meta)?;
                }
                Some(time) => {
                    cx.counts.late[0] += meta.weight.unsigned_abs();
                    cx.side.late(port, row, meta, time, watermark);
                }
                None => {
                    cx.counts.rejected += meta.weight.unsigned_abs();
                    cx.side.push(port, row, meta, Cause::rejected("the event time is null"));
                }
            }
        }
        Ok(Step::Done)
    }
}
