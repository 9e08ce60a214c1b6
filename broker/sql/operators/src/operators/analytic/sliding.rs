//! Aggregates that need all values of a frame, such as `COUNT(DISTINCT)` and `MEDIAN`. The values are
//! in the store: each is added when it enters the frame, and retracted when it leaves.

use std::cmp::Ordering;

use leat_plan::{AggregateCall, PlanError};

use super::frame::Parts;
use super::list::List;
use super::tree::arrival;
use crate::operator::{Context, Step, StepResult, Table};
use crate::operators::aggregate::aggregator::{Aggregates, Aggregator};
use crate::operators::paging::Budget;

#[derive(Debug)]
pub(super) struct SlidingSet {
    aggregator: Aggregator,
    aggregates: Aggregates,
    covered: Parts,
}

impl SlidingSet {
    pub(super) fn new(call: &AggregateCall, table: Table, scope: usize) -> Result<SlidingSet, PlanError> {
        let aggregator = Aggregator::new(&[AggregateCall { retracts: true, ..call.clone() }], table, scope)?;
        let mut set = SlidingSet { aggregator, aggregates: Aggregates::default(), covered: Parts::default() };
        set.clear();
        Ok(set)
    }

    pub(super) fn clear(&mut self) {
        self.aggregator.reset(&mut self.aggregates);
        self.covered = Parts::default();
    }

    /// Appends the aggregate of some values. After a yield, it continues where it stopped.
    pub(super) fn put_result(
        &mut self,
        parts: &Parts,
        values: &mut List,
        cx: &mut Context<'_>,
        budget: &mut Budget,
        out: &mut Vec<u8>,
    ) -> StepResult {
        for (covered, part) in self.covered.iter_mut().zip(parts) {
            loop {
                if covered.start == covered.end {
                    *covered = part.start..part.start;
                }
                let (start, end) = (covered.start, covered.end);
                let (index, weight, next) = match (start.cmp(&part.start), end.cmp(&part.end)) {
                    (Ordering::Equal, Ordering::Equal) => break,
                    _ if budget.is_exhausted(cx) => return Ok(Step::Yield),
                    (_, Ordering::Greater) => (end - 1, -1, start..end - 1),
                    (Ordering::Less, _) => (start, -1, start + 1..end),
                    (Ordering::Greater, _) => (start - 1, 1, start - 1..end),
                    (Ordering::Equal, Ordering::Less) => (end, 1, start..end + 1),
                };
                let value = values.get(cx.state, index)?;
                self.aggregator.add_weighted_row(cx.state, &mut self.aggregates, |_| value, weight, &arrival(index))?;
                budget.spend(value.len());
                *covered = next;
            }
        }
        self.aggregator.put_results(cx.state, &mut self.aggregates, out)?;
        Ok(Step::Done)
    }
}
