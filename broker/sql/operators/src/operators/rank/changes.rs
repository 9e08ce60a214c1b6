//! A rank that emits changes: the net difference since the last flush, all retractions first.

use leat_plan::graph::{Rank, RankFunction};
use leat_rows::Batch;

use super::deltas::Deltas;
use super::is_changing;
use super::order::Order;
use super::ranking::{Ranking, Tables, TopChange};
use super::renumbering::Renumbering;
use crate::operator::{Context, Flush, Operator, Setup, Step, StepResult, Table};
use crate::operators::paging::{Budget, Input, RowLoop};
use crate::stage::StageError;

/// A row replaces another one in at most this many moves. The buffer is not emitted between them,
/// so that a partition with the limit 1 never has two rows in the output.
const REPLACEMENT_MOVES: usize = 2;

#[derive(Debug)]
struct ChangingRank {
    rows: RowLoop,
    ranker: Ranker,
}

#[derive(Debug)]
struct Ranker {
    partition: Vec<usize>,
    top: Top,
    key: Vec<u8>,
    /// How many rows the current one has moved; `None` until it is applied.
    moves: Option<usize>,
    emitter: Emitter,
}

#[derive(Debug)]
enum Top {
    /// The first row of an append-only input: one entry for each partition.
    First {
        table: Table,
        partition: Vec<u8>,
        stored: Vec<u8>,
    },
    Many(Box<Ranking>),
}

#[derive(Debug)]
struct Emitter {
    order: Order,
    deltas: Deltas,
    has_rank_column: bool,
    /// `None` if rows have no rank, or all the rank 1, so that the deltas are the output.
    renumbering: Option<Renumbering>,
    /// The sign of the weights that are being emitted, and the next delta.
    sign: Option<i64>,
    index: usize,
}

/// Whether the state is a [`Top::First`].
pub(super) fn keeps_only_first(plan: &Rank, setup: &Setup) -> bool {
    plan.limit == 1 && plan.function == RankFunction::RowNumber && !is_changing(setup)
}

pub(super) fn build(plan: &Rank, setup: &Setup) -> Box<dyn Operator> {
    let tables = Tables::new(setup);
    let (top, rows) = if keeps_only_first(plan, setup) {
        let top = Top::First { table: setup.table(0), partition: Vec::new(), stored: Vec::new() };
        (top, RowLoop::default().prefetching(&plan.partition, &[setup.table(0)]))
    } else {
        let top = Top::Many(Box::new(Ranking::new(plan, setup)));
        (top, RowLoop::default().prefetching(&plan.partition, &[tables.summaries, tables.top]))
    };
    let emitter = Emitter {
        order: Order::new(plan, setup),
        deltas: Deltas::default(),
        has_rank_column: plan.has_rank_column,
        renumbering: (plan.has_rank_column && plan.limit > 1).then(|| Renumbering::new(plan, setup)),
        sign: None,
        index: 0,
    };
    let ranker = Ranker { partition: plan.partition.clone(), top, key: Vec::new(), moves: None, emitter };
    Box::new(ChangingRank { rows, ranker })
}

impl Operator for ChangingRank {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, budget| self.ranker.rank(input, cx, budget))
    }

    /// Progress must not overtake the buffered changes.
    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        self.on_flush(Flush::All, cx)
    }

    fn on_flush(&mut self, _flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.ranker.emitter.emit(cx, &mut Budget::default())
    }

    fn memory_bytes(&self) -> usize {
        self.ranker.emitter.deltas.memory_bytes()
    }
}

impl Ranker {
    fn rank(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        loop {
            let can_emit = self.moves.is_none_or(|moves| moves >= REPLACEMENT_MOVES);
            if self.emitter.sign.is_some() || (can_emit && self.emitter.deltas.is_full()) {
                if let Top::Many(ranking) = &mut self.top {
                    ranking.store(cx.state)?;
                }
                if self.emitter.emit(cx, budget)? == Step::Yield {
                    return Ok(Step::Yield);
                }
            }
            if !self.step(input, cx, budget)? {
                self.moves = None;
                return Ok(Step::Done);
            }
            if budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
        }
    }

    /// Applies a row, or moves one of those that it displaces. Returns false once all is done.
    fn step(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> Result<bool, StageError> {
        let Emitter { order, deltas, .. } = &mut self.emitter;
        let on_change = &mut |change: TopChange<'_>| deltas.push(change, input.meta);
        match (&mut self.top, self.moves) {
            (Top::First { table, partition, stored }, _) => {
                order.key(input, &mut self.key)?;
                input.row.key(&self.partition, partition);
                let has_stored = cx.state.get(table.group(partition), &[], stored)?;
                let is_first = !has_stored || self.key < *stored;
                cx.counts.filtered[0] += input.meta.weight.unsigned_abs() - u64::from(is_first);
                if is_first {
                    if has_stored {
                        on_change(TopChange { partition, key: stored, weight: -1, size: -1 });
                    }
                    on_change(TopChange { partition, key: &self.key, weight: 1, size: 1 });
                    cx.state.put(table.group(partition), &[], &self.key)?;
                    (if has_stored { &mut cx.counts.freed } else { &mut cx.counts.kept })[0] += 1;
                }
                Ok(false)
            }
            (Top::Many(ranking), None) => {
                order.key(input, &mut self.key)?;
                input.row.key(&self.partition, &mut ranking.partition);
                ranking.apply(&self.key, input.meta.weight, cx, on_change)?;
                self.moves = Some(0);
                Ok(true)
            }
            (Top::Many(ranking), Some(moves)) => {
                if !ranking.rebalance(cx, on_change)? {
                    return ranking.store(cx.state).map(|()| false);
                }
                budget.spend(ranking.moved_bytes());
                self.moves = Some(moves + 1);
                Ok(true)
            }
        }
    }
}

impl Emitter {
    /// Empties the buffer. A row that changes its partition is retracted before it is added, too.
    fn emit(&mut self, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        if self.sign.is_none() {
            self.deltas.consolidate();
            self.sign = Some(-1);
        }
        while let Some(sign) = self.sign {
            let step = match &mut self.renumbering {
                Some(renumbering) => renumbering.emit(&self.deltas, sign, &mut self.order, cx, budget)?,
                None => self.emit_deltas(sign, cx)?,
            };
            if step == Step::Yield {
                return Ok(Step::Yield);
            }
            self.sign = (sign < 0).then_some(1);
        }
        self.deltas.clear();
        Ok(Step::Done)
    }

    fn emit_deltas(&mut self, sign: i64, cx: &mut Context<'_>) -> StepResult {
        while let Some((delta, _, key)) = self.deltas.get(self.index) {
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            self.index += 1;
            if delta.meta.weight.signum() == sign {
                self.order.push_fields(key, cx.out)?;
                if self.has_rank_column {
                    cx.out.push_int(1);
                }
                cx.out.finish_row(delta.meta)?;
            }
        }
        self.index = 0;
        Ok(Step::Done)
    }
}
