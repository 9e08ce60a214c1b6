//! Window functions whose results change. The neighbors of an added or retracted row are computed
//! like a partition of a batch query, once without the row and once with it. The output is the net
//! difference since the last flush, all retractions first.

use leat_plan::graph::{Analytic, Reach};
use leat_rows::Batch;
use leat_state::Store;

use super::call::Call;
use super::frame::Partition;
use super::list::ListFactory;
use super::neighbors::{LISTS, Neighbors};
use crate::operator::{Context, Flush, Operator, Setup, Step, StepResult};
use crate::operators::Built;
use crate::operators::paging::{Budget, Input, RowLoop};
use crate::operators::rank::{Deltas, TopChange};
use crate::stage::StageError;

#[derive(Debug)]
struct ChangingAnalytic {
    rows: RowLoop,
    updater: Updater,
}

/// The next step for one copy of an input row.
#[derive(Debug, Clone, Copy)]
enum Phase {
    Apply,
    Read,
    Load,
    Compute { next_call: usize },
}

#[derive(Debug)]
struct Updater {
    reach: Reach,
    neighbors: Neighbors,
    partition: Partition,
    calls: Vec<Call>,
    phase: Phase,
    /// How many copies of the input row are done.
    copies: u64,
    /// -1 while the old results are computed, and 1 for the new ones.
    sign: i64,
    decoded: Batch,
    deltas: Deltas,
    /// While the deltas are emitted: the sign of this pass over them, and the next one.
    next_delta: Option<(i64, usize)>,
}

pub(super) fn build(plan: &Analytic, reach: Reach, setup: &Setup) -> Built {
    let mut lists = ListFactory::new(setup.table(LISTS));
    let calls = plan.calls.iter().enumerate().map(|(index, call)| Call::new(call, index, None, &mut lists));
    let calls = calls.collect::<Result<Vec<Call>, _>>()?;
    let updater = Updater {
        reach,
        // The farthest row that reads the changed one also reads rows on its other side.
        neighbors: Neighbors::new(plan, reach.preceding + reach.following, setup, &mut lists),
        partition: Partition::new(&mut lists),
        calls,
        phase: Phase::Apply,
        copies: 0,
        sign: -1,
        decoded: Batch::new(setup.inputs[0].len()),
        deltas: Deltas::default(),
        next_delta: None,
    };
    Ok(Box::new(ChangingAnalytic { rows: RowLoop::default(), updater }))
}

impl Operator for ChangingAnalytic {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows
            .run(port, rows, cx, &mut Budget::default(), |input, cx, budget| self.updater.update(input, cx, budget))
    }

    /// Progress must not overtake the buffered changes.
    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        self.updater.emit(cx)
    }

    fn on_flush(&mut self, _flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.updater.emit(cx)
    }

    fn memory_bytes(&self) -> usize {
        let Updater { neighbors, calls, deltas, .. } = &self.updater;
        let rows = neighbors.before.rows.memory_bytes() + neighbors.after.rows.memory_bytes();
        rows + deltas.memory_bytes() + calls.iter().map(Call::memory_bytes).sum::<usize>()
    }
}

impl Updater {
    fn update(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        let weight = input.meta.weight;
        while self.copies < weight.unsigned_abs() {
            let must_emit = self.next_delta.is_some() || self.deltas.is_full();
            if (must_emit && self.emit(cx)? == Step::Yield) || budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
            self.phase = self.step(input, cx, budget)?;
        }
        self.copies = 0;
        cx.counts.kept[0] = cx.counts.kept[0].saturating_add_signed(weight);
        cx.counts.cancelled[0] += weight.min(0).unsigned_abs();
        Ok(Step::Done)
    }

    fn step(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> Result<Phase, StageError> {
        let (first_after, after) = (self.first_after(input), self.neighbors.after.rows.len());
        Ok(match self.phase {
            Phase::Apply => {
                self.neighbors.apply(input, cx.state)?;
                Phase::Read
            }
            Phase::Read => match self.neighbors.read(cx.state, budget)? {
                true => Phase::Read,
                false => self.start_pass(-1),
            },
            Phase::Load if self.partition.len < first_after + after => {
                self.decode(self.partition.len, input, cx.state)?;
                let row = self.decoded.pending();
                for call in &mut self.calls {
                    call.push(cx.state, row, false)?;
                    budget.spend(row.bytes().len());
                }
                self.partition.len += 1;
                Phase::Load
            }
            Phase::Load => Phase::Compute { next_call: 0 },
            Phase::Compute { next_call } if self.partition.row < first_after + after.min(self.reach.preceding) => {
                Phase::Compute { next_call: self.compute(next_call, input, cx, budget)? }
            }
            Phase::Compute { .. } if self.sign < 0 => self.start_pass(1),
            Phase::Compute { .. } => {
                self.copies += 1;
                Phase::Apply
            }
        })
    }

    fn start_pass(&mut self, sign: i64) -> Phase {
        (self.sign, self.partition.len) = (sign, 0);
        self.partition.row = self.neighbors.before.rows.len().saturating_sub(self.reach.following);
        self.calls.iter_mut().for_each(Call::clear);
        Phase::Load
    }

    /// The number of the first row after the changed one, which only one of the passes has.
    fn first_after(&self, input: Input<'_>) -> u64 {
        self.neighbors.before.rows.len() + u64::from(self.sign == input.meta.weight.signum())
    }

    fn decode(&mut self, number: u64, input: Input<'_>, state: &mut Store) -> Result<(), StageError> {
        let before = self.neighbors.before.rows.len().checked_sub(number + 1);
        let row = match (before, number.checked_sub(self.first_after(input))) {
            (Some(index), _) => self.neighbors.before.rows.get(state, index)?,
            (_, Some(index)) => self.neighbors.after.rows.get(state, index)?,
            (None, None) => input.row.bytes(),
        };
        self.decoded.reset(self.decoded.arity());
        Ok(self.decoded.push_encoded(row)?)
    }

    /// Buffers the result of the current row, unless the budget runs out. Returns the next call.
    fn compute(
        &mut self,
        first_call: usize,
        input: Input<'_>,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> Result<usize, StageError> {
        self.decode(self.partition.row, input, cx.state)?;
        for (index, call) in self.calls.iter_mut().enumerate().skip(first_call) {
            if call.compute(self.decoded.pending(), &mut self.partition, cx, budget)? == Step::Yield {
                return Ok(index);
            }
        }
        self.calls.iter().for_each(|call| self.decoded.push_field(&call.result));
        let (partition, key) = (&self.neighbors.partition[..], self.decoded.pending().bytes());
        self.deltas.push(TopChange { partition, key, weight: self.sign, size: 0 }, input.meta);
        budget.spend(key.len());
        self.partition.row += 1;
        Ok(0)
    }

    fn emit(&mut self, cx: &mut Context<'_>) -> StepResult {
        if self.next_delta.is_none() {
            self.deltas.consolidate();
            self.next_delta = Some((-1, 0));
        }
        while let Some((sign, index)) = self.next_delta {
            let Some((delta, _, row)) = self.deltas.get(index) else {
                self.next_delta = (sign < 0).then_some((1, 0));
                continue;
            };
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            if delta.meta.weight.signum() == sign {
                cx.out.push_encoded(row)?;
                cx.out.finish_row(delta.meta)?;
            }
            self.next_delta = Some((sign, index + 1));
        }
        self.deltas.clear();
        Ok(Step::Done)
    }
}
