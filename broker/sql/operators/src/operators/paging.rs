//! Loops that an operator can leave and resume: over a batch's rows, a group's entries and the
//! timers that are due. Where they pause depends only on the data, never on what is cached.

use leat_rows::{Batch, Meta, Row};
use leat_state::{Entries, Group, PREFETCH_GROUPS, Store};

use crate::operator::{Context, Step, StepResult, Table};
use crate::stage::StageError;
use crate::timers::{Timers, split_time};

/// An entry of the store.
type KeyValue<'a> = (&'a [u8], &'a [u8]);

/// How much an operator handles in one call. Each row also counts with a fixed cost. Emissions
/// depend on these values. Unit tests yield after a few rows, so that they reach every such point.
const BUDGET_BYTES: usize = if cfg!(test) { 400 } else { 1 << 20 };
const ROW_COST_BYTES: usize = 128;

/// The most entries that are read from the store at once.
pub(super) const PAGE_LEN_MAX: usize = 256;

/// The work done in one call. It bounds calls that emit little, and what goes to the side outputs.
#[derive(Debug, Default)]
pub(super) struct Budget {
    spent_bytes: usize,
}

impl Budget {
    /// Accounts for a row or an entry of this size.
    #[inline]
    pub(super) fn spend(&mut self, bytes: usize) {
        self.spent_bytes += bytes + ROW_COST_BYTES;
    }

    /// Whether the operator has to yield.
    #[inline]
    pub(super) fn is_exhausted(&self, cx: &Context<'_>) -> bool {
        self.spent_bytes >= BUDGET_BYTES || cx.out.is_full()
    }
}

/// A row of an input.
#[derive(Debug, Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) port: usize,
    pub(super) row: Row<'a>,
    pub(super) meta: &'a Meta,
    /// The operator has yielded in the middle of this row.
    pub(super) is_resumed: bool,
}

/// The position in a batch.
#[derive(Debug, Default)]
pub(super) struct RowLoop {
    index: usize,
    is_resumed: bool,
    /// For each input, the columns of the key that its rows access, and the tables.
    accesses: Vec<(Vec<usize>, Vec<Table>)>,
    key: Vec<u8>,
}

impl RowLoop {
    /// Makes the loop prefetch the groups of the next input's rows, which have these key columns.
    pub(super) fn prefetching(mut self, columns: &[usize], tables: &[Table]) -> RowLoop {
        self.accesses.push((columns.to_vec(), tables.to_vec()));
        self
    }

    #[inline(never)]
    fn prefetch(&mut self, port: usize, rows: &Batch, state: &mut Store) {
        let Some((columns, tables)) = self.accesses.get(port) else { return };
        for table in tables {
            let rows = (self.index..).map_while(|index| rows.get(index));
            state.prefetch(rows.map(|(row, _)| table.group(row.key_in(columns, &mut self.key)).id()));
        }
    }

    /// Calls `on_row` for each remaining row. If it yields, it gets the same row again.
    #[inline]
    pub(super) fn run(
        &mut self,
        port: usize,
        rows: &Batch,
        cx: &mut Context<'_>,
        budget: &mut Budget,
        mut on_row: impl FnMut(Input<'_>, &mut Context<'_>, &mut Budget) -> StepResult,
    ) -> StepResult {
        while let Some((row, meta)) = rows.get(self.index) {
            if budget.is_exhausted(cx) {
                return Ok(Step::Yield);
            }
            if self.index.is_multiple_of(PREFETCH_GROUPS) && !self.is_resumed {
                self.prefetch(port, rows, cx.state);
            }
            let step = on_row(Input { port, row, meta, is_resumed: self.is_resumed }, cx, budget)?;
            self.is_resumed = step == Step::Yield;
            if self.is_resumed {
                return Ok(Step::Yield);
            }
            budget.spend(row.bytes().len());
            self.index += 1;
        }
        self.index = 0;
        Ok(Step::Done)
    }
}

/// The position in a group. Entries up to the current one may be changed or deleted meanwhile.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    page: Entries,
    index: usize,
    /// Where the next page starts, and its length; 0 after the last page.
    from: Vec<u8>,
    page_len: usize,
}

impl Cursor {
    /// Moves to the first entry whose key is at least `from`. Pages grow from `page_len` entries
    /// on, so that a loop that ends early reads little more than it needs.
    pub(super) fn seek(&mut self, from: &[u8], page_len: usize) {
        self.page.clear();
        self.from.clear();
        self.from.extend_from_slice(from);
        (self.index, self.page_len) = (0, page_len);
    }

    /// The key and value of the current entry; `None` at the end of the group.
    #[inline]
    pub(super) fn peek(&mut self, state: &mut Store, group: Group<'_>) -> Result<Option<KeyValue<'_>>, StageError> {
        if self.index >= self.page.len() && self.page_len > 0 {
            let has_more = state.scan(group, &self.from, self.page_len, &mut self.page)?;
            self.index = 0;
            match self.page.last() {
                Some((last, _)) if has_more => {
                    self.from.clear();
                    self.from.extend_from_slice(last);
                    self.from.push(0);
                    self.page_len = (self.page_len * 4).min(PAGE_LEN_MAX);
                }
                _ => self.page_len = 0,
            }
        }
        Ok(self.page.get(self.index))
    }

    #[inline]
    pub(super) fn advance(&mut self) {
        self.index += 1;
    }
}

/// A timer that is due.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timer<'a> {
    pub(super) time: i64,
    pub(super) id: &'a [u8],
    pub(super) payload: &'a [u8],
}

/// Timers that are taken one at a time.
#[derive(Debug)]
pub(super) struct TimerLoop {
    pub(super) timers: Timers,
    /// These have left the store, so an operator is done only once [`TimerLoop::pop`] has no more.
    due: Entries,
    index: usize,
}

impl TimerLoop {
    pub(super) fn new(table: Table) -> TimerLoop {
        TimerLoop { timers: Timers::new(table), due: Entries::default(), index: 0 }
    }

    /// Removes the earliest timer before `watermark`.
    pub(super) fn pop(&mut self, state: &mut Store, watermark: i64) -> Result<Option<Timer<'_>>, StageError> {
        if self.index >= self.due.len() {
            self.timers.take_due(state, watermark, PAGE_LEN_MAX / 4, &mut self.due)?;
            self.index = 0;
        }
        let Some((key, payload)) = self.due.get(self.index) else { return Ok(None) };
        self.index += 1;
        let (time, id) = split_time(key)?;
        Ok(Some(Timer { time, id, payload }))
    }

    /// The ids of the next timers that are due, once for every [`PREFETCH_GROUPS`] of them.
    pub(super) fn upcoming(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let ids = (self.index..).map_while(|index| Some(split_time(self.due.get(index)?.0).ok()?.1));
        (self.index % PREFETCH_GROUPS == 1).then_some(ids)
    }
}
