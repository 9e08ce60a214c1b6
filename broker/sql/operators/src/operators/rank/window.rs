//! A rank that emits the first rows of each partition once, in order, when the watermark passes
//! their window. The rows have the window's last millisecond as their timestamp.

use leat_plan::graph::{Rank, RankFunction};
use leat_rows::codec::Reader;
use leat_rows::{Batch, Meta};

use super::order::{Order, sort_key};
use super::ranking::{Ranking, Tables};
use crate::operator::{Context, Operator, Setup, Step, StepResult};
use crate::operators::paging::{Budget, Cursor, Input, PAGE_LEN_MAX, RowLoop, TimerLoop};
use crate::operators::sort_key::set_inverted;
use crate::stage::StageError;
use crate::timers::sortable;

#[derive(Debug)]
struct WindowRank {
    rows: RowLoop,
    ranker: Ranker,
    /// The partition that is being emitted is the ranking's current one.
    closing: Option<Closing>,
    cursor: Cursor,
}

#[derive(Debug)]
struct Ranker {
    plan: Rank,
    time: usize,
    tables: Tables,
    order: Order,
    ranking: Ranking,
    /// One for each partition.
    timers: TimerLoop,
    key: Vec<u8>,
}

/// The top is first moved to the table of the rest, which is sorted forwards and otherwise unused,
/// and then emitted from there.
#[derive(Debug, Clone, Copy)]
struct Closing {
    time: i64,
    is_moved: bool,
    /// The weight emitted so far, of all rows and of the current one, and the last rank.
    count: i64,
    row_count: i64,
    rank: i64,
}

pub(super) fn build(plan: &Rank, time: usize, setup: &Setup) -> Box<dyn Operator> {
    let ranker = Ranker {
        plan: plan.clone(),
        time,
        tables: Tables::new(setup),
        order: Order::new(plan, setup),
        ranking: Ranking::new(plan, setup),
        timers: TimerLoop::new(setup.table(Tables::COUNT)),
        key: Vec::new(),
    };
    Box::new(WindowRank { rows: RowLoop::default(), ranker, closing: None, cursor: Cursor::default() })
}

impl Operator for WindowRank {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, budget| self.ranker.rank(input, cx, budget))
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let (ranker, watermark, mut budget) = (&mut self.ranker, cx.watermark(), Budget::default());
        while !budget.is_exhausted(cx) {
            let Some(closing) = &mut self.closing else {
                let Some(timer) = ranker.timers.pop(cx.state, watermark)? else { return Ok(Step::Done) };
                timer.id.clone_into(&mut ranker.ranking.partition);
                cx.state.delete(ranker.tables.summaries.group(timer.id), &[])?;
                self.closing = Some(Closing { time: timer.time, is_moved: false, count: 0, row_count: 0, rank: 0 });
                self.cursor.seek(&[], PAGE_LEN_MAX);
                continue;
            };
            let table = if closing.is_moved { ranker.tables.rest } else { ranker.tables.top };
            match self.cursor.peek(cx.state, table.group(&ranker.ranking.partition))? {
                Some((key, value)) => {
                    budget.spend(key.len());
                    let is_done = if closing.is_moved {
                        ranker.emit(closing, key, Reader::new(value).int()?, cx)?
                    } else {
                        ranker.move_to_rest(key, value, cx).map(|()| true)?
                    };
                    if is_done {
                        cx.state.delete(table.group(&ranker.ranking.partition), key)?;
                        self.cursor.advance();
                    }
                }
                None if closing.is_moved => self.closing = None,
                None => {
                    closing.is_moved = true;
                    self.cursor.seek(&[], PAGE_LEN_MAX);
                }
            }
        }
        Ok(Step::Yield)
    }
}

impl Ranker {
    fn rank(&mut self, input: Input<'_>, cx: &mut Context<'_>, budget: &mut Budget) -> StepResult {
        if !input.is_resumed {
            let Input { row, meta, .. } = input;
            let (time, watermark) = (row.int(self.time).unwrap_or(meta.time), cx.watermark());
            if time < watermark {
                cx.counts.late[0] += meta.weight.unsigned_abs();
                cx.side.late(0, row, meta, time, watermark);
                return Ok(Step::Done);
            }
            row.key(&self.plan.partition, &mut self.ranking.partition);
            self.ranking.partition.extend_from_slice(&sortable(time));
            self.order.key(input, &mut self.key)?;
            if self.ranking.apply(&self.key, meta.weight, cx, &mut |_| {})? {
                self.timers.timers.set(cx.state, time, &self.ranking.partition, &[])?;
            }
        }
        while self.ranking.rebalance(cx, &mut |_| {})? {
            budget.spend(self.ranking.moved_bytes());
            if budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
        }
        self.ranking.store(cx.state).map(|()| Step::Done)
    }

    fn move_to_rest(&mut self, inverted: &[u8], value: &[u8], cx: &mut Context<'_>) -> Result<(), StageError> {
        set_inverted(&mut self.key, inverted);
        if self.plan.function != RankFunction::RowNumber {
            cx.state.delete(self.tables.peers.group(&self.ranking.partition), sort_key(&self.key)?)?;
        }
        Ok(cx.state.put(self.tables.rest.group(&self.ranking.partition), &self.key, value)?)
    }

    /// Emits a row, or one copy of it if each has a rank of its own. Returns true after the last.
    fn emit(
        &mut self,
        closing: &mut Closing,
        key: &[u8],
        weight: i64,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        let peers = sort_key(key)?;
        let is_peer = closing.count > 0 && self.key == peers;
        peers.clone_into(&mut self.key);
        closing.rank = match self.plan.function {
            RankFunction::Rank | RankFunction::DenseRank if is_peer => closing.rank,
            RankFunction::RowNumber | RankFunction::Rank => closing.count + 1,
            RankFunction::DenseRank => closing.rank + 1,
        };
        let is_numbered = self.plan.has_rank_column && self.plan.function == RankFunction::RowNumber;
        let mut meta = Meta::new(if is_numbered { 1 } else { weight }, closing.time);
        meta.arrival = self.order.push_fields(key, cx.out)?.unwrap_or(meta.arrival);
        if self.plan.has_rank_column {
            cx.out.push_int(closing.rank);
        }
        cx.out.finish_row(meta)?;
        cx.counts.kept[0] -= meta.weight.unsigned_abs();
        cx.counts.freed[0] += meta.weight.unsigned_abs();
        closing.count += meta.weight;
        closing.row_count += meta.weight;
        let is_last = closing.row_count >= weight;
        if is_last {
            closing.row_count = 0;
        }
        Ok(is_last)
    }
}
