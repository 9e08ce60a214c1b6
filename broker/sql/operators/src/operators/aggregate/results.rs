//! Writes the rows of groups to the output, and retracts them.

use leat_plan::graph::Aggregate;
use leat_plan::window::Span;
use leat_rows::codec::CorruptState;
use leat_rows::{ArrivalOrder, Batch, Meta};
use leat_values::value::Value;

use super::aggregator::Aggregator;
use super::group::Group;
use crate::eval::Condition;
use crate::operator::{Context, Setup};
use crate::operators::failures::UpdateCheck;
use crate::side_outputs::{Cause, OUTPUT_PORT};
use crate::stage::StageError;

/// A row of the output.
#[derive(Debug, Clone, Copy)]
pub(super) struct GroupRow<'a> {
    pub(super) key: &'a [u8],
    pub(super) window: Option<Span>,
    pub(super) results: &'a [u8],
    pub(super) is_final: bool,
}

impl GroupRow<'_> {
    fn push_fields(self, out: &mut Batch) -> Result<(), CorruptState> {
        out.push_encoded(self.key)?;
        match self.window {
            Some(window) => [window.start, window.end].into_iter().for_each(|bound| out.push_int(bound)),
            None => out.push_nulls(2),
        }
        out.push_encoded(self.results)?;
        out.push_value(&Value::Bool(self.is_final));
        Ok(())
    }

    /// Emits the row with the time of its window, or else of its group.
    pub(super) fn emit(self, weight: i64, group: &Group, out: &mut Batch) -> Result<(), CorruptState> {
        self.push_fields(out)?;
        out.finish_row(match self.window.map(|window| window.end.saturating_sub(1)) {
            Some(time) => Meta::with_arrival(weight, time, ArrivalOrder { max_event_time: time, ..group.arrival }),
            None => Meta::with_arrival(weight, group.time, group.arrival),
        })
    }
}

#[derive(Debug)]
pub(super) struct Results {
    having: Option<Condition>,
    /// There are no calls, so a group's row changes only when it becomes final.
    is_distinct: bool,
    /// `None` if a result that fails retracts the previous one.
    check: Option<UpdateCheck>,
    new_results: Vec<u8>,
    row: Batch,
}

impl Results {
    pub(super) fn new(plan: &Aggregate, setup: &Setup) -> Results {
        Results {
            having: plan.having.as_ref().map(|having| Condition::new(having, setup.is_strict)),
            is_distinct: plan.calls.is_empty() && !setup.is_lowered,
            check: setup.limits.keeps_previous_rows.then(|| UpdateCheck::new(&setup.failures)),
            new_results: Vec::new(),
            row: Batch::new(0),
        }
    }

    /// Replaces the group's row in the output with its current one, if that satisfies `HAVING`.
    pub(super) fn update(
        &mut self,
        (key, window): (&[u8], Option<Span>),
        group: &mut Group,
        is_final: bool,
        aggregator: &mut Aggregator,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        self.new_results.clear();
        aggregator.put_results(cx.state, &mut group.aggregates, &mut self.new_results)?;
        let row = GroupRow { key, window, results: &self.new_results, is_final };
        let mut check = self.check.as_mut().filter(|_| group.is_emitted);
        let mut outcome = Ok(true);
        if self.having.is_some() || check.as_ref().is_some_and(|it| it.is_needed()) {
            self.row.discard_row();
            row.push_fields(&mut self.row)?;
            outcome = self.having.as_ref().map_or(Ok(true), |having| having.test(self.row.pending()));
            if let (Ok(true), Some(check)) = (&outcome, &mut check) {
                outcome = check.run(self.row.pending()).map(|()| true);
            }
        }
        let passes = match outcome {
            Ok(passes) => passes,
            Err(reason) => {
                cx.counts.rejected += 1;
                cx.side.push(OUTPUT_PORT, self.row.pending(), &Meta::new(1, group.time), Cause::Rejected(reason));
                if check.is_some() {
                    return Ok(());
                }
                false
            }
        };
        if (self.is_distinct && !is_final && passes == group.is_emitted) || (!passes && group.failed_rows > 0) {
            return Ok(());
        }
        retract(key, window, group, cx.out)?;
        if passes {
            row.emit(1, group, cx.out)?;
            std::mem::swap(&mut group.results, &mut self.new_results);
            group.is_emitted = true;
        }
        Ok(())
    }
}

/// Retracts the row of an open group, if the output has one.
pub(super) fn retract(
    key: &[u8],
    window: Option<Span>,
    group: &mut Group,
    out: &mut Batch,
) -> Result<(), CorruptState> {
    if std::mem::take(&mut group.is_emitted) {
        GroupRow { key, window, results: &group.results, is_final: false }.emit(-1, group, out)?;
    }
    Ok(())
}
