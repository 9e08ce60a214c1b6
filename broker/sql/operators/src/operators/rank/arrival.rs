//! Passes the first rows of each partition on as they arrive. The store has only their number.

use leat_plan::graph::Rank;
use leat_rows::codec::{Reader, put_int};
use leat_rows::{Batch, Meta};

use super::limit;
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};
use crate::operators::paging::{Budget, RowLoop};

#[derive(Debug)]
struct ArrivalRank {
    plan: Rank,
    table: Table,
    rows: RowLoop,
    /// The ranks of the current row that are still to be emitted.
    ranks: std::ops::Range<i64>,
    key: Vec<u8>,
    value: Vec<u8>,
}

pub(super) fn build(plan: &Rank, setup: &Setup) -> Box<dyn Operator> {
    let (plan, table, rows) = (plan.clone(), setup.table(0), RowLoop::default());
    let rows = rows.prefetching(&plan.partition, &[table]);
    Box::new(ArrivalRank { plan, table, rows, ranks: 0..0, key: Vec::new(), value: Vec::new() })
}

impl Operator for ArrivalRank {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, _| {
            if !input.is_resumed {
                input.row.key(&self.plan.partition, &mut self.key);
                let group = self.table.group(&self.key);
                let count =
                    if cx.state.get(group, &[], &mut self.value)? { Reader::new(&self.value).int()? } else { 0 };
                let added = input.meta.weight.max(0);
                let weight = added.min(limit(&self.plan) - count).max(0);
                cx.counts.freed[0] += weight.unsigned_abs();
                cx.counts.filtered[0] += added.abs_diff(weight);
                if weight == 0 {
                    return Ok(Step::Done);
                }
                self.value.clear();
                put_int(&mut self.value, count + weight);
                cx.state.put(group, &[], &self.value)?;
                if !self.plan.has_rank_column {
                    cx.out.push_row(input.row, Meta { weight, ..*input.meta })?;
                    return Ok(Step::Done);
                }
                self.ranks = count + 1..count + 1 + weight;
            }
            while !cx.out.is_full() {
                let Some(rank) = self.ranks.next() else { return Ok(Step::Done) };
                cx.out.push_fields(input.row);
                cx.out.push_int(rank);
                cx.out.finish_row(Meta { weight: 1, ..*input.meta })?;
            }
            Ok(Step::Yield)
        })
    }
}
