//! Forgets the partitions of a rank whose latest row is long past.

use leat_plan::graph::{Rank, RankMode};
use leat_rows::Batch;
use leat_rows::codec::{Reader, put_int};
use leat_state::Entries;

use super::changes::keeps_only_first;
use super::ranking::Tables;
use crate::operator::{Context, Flush, Operator, Setup, Step, StepResult, Table};
use crate::operators::aggregate::aggregator::continue_after;
use crate::operators::paging::{Budget, PAGE_LEN_MAX, RowLoop, TimerLoop};
use crate::stage::StageError;

/// A rank that saves nothing but its [`Tables`].
#[derive(Debug)]
struct ExpiringRank {
    rank: Box<dyn Operator>,
    rows: RowLoop,
    /// The times of the current batch are stored, and the rank has yielded within it.
    has_stored_times: bool,
    expiry: Expiry,
}

#[derive(Debug)]
struct Expiry {
    ttl_ms: i64,
    partition: Vec<usize>,
    tables: Tables,
    /// A summary is the partition's only row.
    keeps_only_first: bool,
    /// The latest time of each partition, and one timer for each at or before its expiry.
    times: Table,
    timers: TimerLoop,
    key: Vec<u8>,
    value: Vec<u8>,
    /// The partition `key` is being deleted: the tables that remain, and where the last one continues.
    remaining: Vec<Table>,
    from: Vec<u8>,
    page: Entries,
}

pub(super) fn build(rank: Box<dyn Operator>, plan: &Rank, ttl_ms: i64, setup: &Setup) -> Box<dyn Operator> {
    let expiry = Expiry {
        ttl_ms,
        partition: plan.partition.clone(),
        tables: Tables::new(setup),
        keeps_only_first: plan.mode == RankMode::Changes && keeps_only_first(plan, setup),
        timers: TimerLoop::new(setup.table(Tables::COUNT)),
        times: setup.table(Tables::COUNT + 1),
        key: Vec::new(),
        value: Vec::new(),
        remaining: Vec::new(),
        from: Vec::new(),
        page: Entries::default(),
    };
    let rows = RowLoop::default().prefetching(&plan.partition, &[expiry.times]);
    Box::new(ExpiringRank { rank, rows, has_stored_times: false, expiry })
}

impl Operator for ExpiringRank {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        if !self.has_stored_times {
            let expiry = &mut self.expiry;
            let step = self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, _| {
                input.row.key(&expiry.partition, &mut expiry.key);
                expiry.store_time(input.meta.time.max(cx.watermark()), cx).map(|()| Step::Done)
            })?;
            if step == Step::Yield {
                return Ok(step);
            }
        }
        let step = self.rank.on_rows(port, rows, cx)?;
        self.has_stored_times = step == Step::Yield;
        Ok(step)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        match self.rank.on_progress(cx)? {
            Step::Done if cx.watermark() < i64::MAX => self.expiry.expire(cx),
            step => Ok(step),
        }
    }

    fn on_flush(&mut self, flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.rank.on_flush(flush, cx)
    }

    fn memory_bytes(&self) -> usize {
        self.rank.memory_bytes()
    }
}

impl Expiry {
    fn stored_time(&mut self, cx: &mut Context<'_>) -> Result<Option<i64>, StageError> {
        let exists = cx.state.get(self.times.group(&self.key), &[], &mut self.value)?;
        Ok(exists.then(|| Reader::new(&self.value).int()).transpose()?)
    }

    fn store_time(&mut self, time: i64, cx: &mut Context<'_>) -> Result<(), StageError> {
        match self.stored_time(cx)? {
            Some(stored) if stored >= time => return Ok(()),
            Some(_) => {}
            None => self.timers.timers.set(cx.state, time.saturating_add(self.ttl_ms), &self.key, &[])?,
        }
        self.value.clear();
        put_int(&mut self.value, time);
        Ok(cx.state.put(self.times.group(&self.key), &[], &self.value)?)
    }

    fn expire(&mut self, cx: &mut Context<'_>) -> StepResult {
        let (watermark, mut budget) = (cx.watermark(), Budget::default());
        while !budget.is_exhausted(cx) {
            if let Some(&table) = self.remaining.last() {
                self.delete_page(table, cx, &mut budget)?;
                continue;
            }
            let Some(timer) = self.timers.pop(cx.state, watermark)? else { return Ok(Step::Done) };
            timer.id.clone_into(&mut self.key);
            budget.spend(self.key.len());
            let expires_at = self.stored_time(cx)?.map_or(i64::MIN, |time| time.saturating_add(self.ttl_ms));
            if expires_at >= watermark {
                self.timers.timers.set(cx.state, expires_at, &self.key, &[])?;
                continue;
            }
            cx.state.delete(self.times.group(&self.key), &[])?;
            cx.state.delete(self.tables.summaries.group(&self.key), &[])?;
            if self.keeps_only_first {
                free(1, cx);
            } else {
                self.remaining.extend([self.tables.top, self.tables.peers]);
            }
        }
        Ok(Step::Yield)
    }

    fn delete_page(&mut self, table: Table, cx: &mut Context<'_>, budget: &mut Budget) -> Result<(), StageError> {
        let group = table.group(&self.key);
        let has_more = cx.state.scan(group, &self.from, PAGE_LEN_MAX, &mut self.page)?;
        for (key, weight) in self.page.iter() {
            budget.spend(key.len());
            if table == self.tables.top {
                free(Reader::new(weight).int()?.unsigned_abs(), cx);
            }
        }
        cx.state.delete_all(group, &self.page)?;
        continue_after(&self.page, &mut self.from);
        if !has_more {
            self.remaining.pop();
            self.from.clear();
        }
        Ok(())
    }
}

fn free(rows: u64, cx: &mut Context<'_>) {
    cx.counts.kept[0] = cx.counts.kept[0].saturating_sub(rows);
    cx.counts.freed[0] += rows;
}
