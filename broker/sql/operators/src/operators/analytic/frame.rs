//! Finds the rows of a frame. Rows and groups of peers are numbered from 0 within their partition.

use std::ops::Range;

use leat_plan::graph::{Exclusion, SortKey, WindowBound, WindowFrame};
use leat_rows::Row;
use leat_state::Store;

use super::list::{List, ListFactory, NumberList};
use crate::operator::Context;
use crate::operators::paging::Budget;
use crate::operators::sort_key::put_columns;
use crate::stage::StageError;

/// The parts of a frame before the excluded rows, among them, and after them.
pub(super) type Parts = [Range<u64>; 3];

/// The groups of peers in a partition, and the row whose results are computed.
#[derive(Debug)]
pub(super) struct Partition {
    pub(super) len: u64,
    pub(super) group_starts: NumberList,
    pub(super) row: u64,
    pub(super) group: u64,
    pub(super) peers: Range<u64>,
}

impl Partition {
    pub(super) fn new(lists: &mut ListFactory) -> Partition {
        Partition { len: 0, group_starts: NumberList::new(lists), row: 0, group: 0, peers: 0..0 }
    }

    fn start_of(&mut self, state: &mut Store, group: u64) -> Result<u64, StageError> {
        Ok(self.group_starts.get(state, group)?.unwrap_or(self.len))
    }

    /// Moves to the first row, once all are loaded.
    pub(super) fn rewind(&mut self, state: &mut Store) -> Result<(), StageError> {
        (self.row, self.group, self.peers) = (0, 0, 0..self.start_of(state, 1)?);
        Ok(())
    }

    pub(super) fn advance(&mut self, state: &mut Store) -> Result<(), StageError> {
        self.row += 1;
        if self.row == self.peers.end {
            self.group += 1;
            self.peers = self.row..self.start_of(state, self.group + 1)?;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct Bound {
    plan: WindowBound,
    is_end: bool,
    /// For a range: the sort keys of each group's value and limit, and the group that was last found.
    keys: List,
    limits: List,
    group: u64,
}

impl Bound {
    /// The first row of the frame, or the first after it; `None` if the operator has to yield.
    fn find(
        &mut self,
        partition: &mut Partition,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> Result<Option<u64>, StageError> {
        let is_end = self.is_end;
        let shifted = |number: u64, offset: i64| (number + u64::from(is_end)).saturating_add_signed(offset);
        Ok(Some(match self.plan {
            WindowBound::Unbounded if is_end => partition.len,
            WindowBound::Unbounded => 0,
            WindowBound::Rows(offset) => shifted(partition.row, offset).min(partition.len),
            WindowBound::Groups(offset) => partition.start_of(cx.state, shifted(partition.group, offset))?,
            WindowBound::Range { .. } => {
                let limit = self.limits.get(cx.state, partition.group)?;
                let is_before = |key: &[u8]| if is_end { key <= limit } else { key < limit };
                loop {
                    if self.group < self.keys.len() && is_before(self.keys.get(cx.state, self.group)?) {
                        self.group += 1;
                    } else if self.group > 0 && !is_before(self.keys.get(cx.state, self.group - 1)?) {
                        // A limit in months moves back where a month has fewer days.
                        self.group -= 1;
                    } else {
                        break partition.start_of(cx.state, self.group)?;
                    }
                    budget.spend(0);
                    if budget.is_exhausted(cx) {
                        return Ok(None);
                    }
                }
            }
        }))
    }
}

#[derive(Debug)]
pub(super) struct Frame {
    bounds: [Bound; 2],
    exclusion: Exclusion,
    key: Vec<u8>,
}

impl Frame {
    pub(super) fn new(plan: WindowFrame, lists: &mut ListFactory) -> Frame {
        let mut bound = |plan, is_end| Bound { plan, is_end, keys: lists.create(), limits: lists.create(), group: 0 };
        Frame { bounds: [bound(plan.start, false), bound(plan.end, true)], exclusion: plan.exclusion, key: Vec::new() }
    }

    pub(super) fn clear(&mut self) {
        for bound in &mut self.bounds {
            bound.keys.clear();
            bound.limits.clear();
            bound.group = 0;
        }
    }

    /// Adds the first row of a group of peers.
    pub(super) fn push_group(&mut self, state: &mut Store, row: Row<'_>) -> Result<(), StageError> {
        for bound in &mut self.bounds {
            let WindowBound::Range { key, limit } = bound.plan else { continue };
            for (list, column) in [(&mut bound.keys, key.column), (&mut bound.limits, limit)] {
                self.key.clear();
                put_columns(&mut self.key, row, &[SortKey { column, ..key }])?;
                list.push(state, &self.key)?;
            }
        }
        Ok(())
    }

    /// The rows of the current row's frame; `None` if the operator has to yield.
    pub(super) fn find(
        &mut self,
        partition: &mut Partition,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> Result<Option<Parts>, StageError> {
        let Some(start) = self.bounds[0].find(partition, cx, budget)? else { return Ok(None) };
        let Some(end) = self.bounds[1].find(partition, cx, budget)? else { return Ok(None) };
        let (end, row, peers) = (end.max(start), partition.row, &partition.peers);
        let parts = match self.exclusion {
            Exclusion::NoOthers => [start..end, end..end, end..end],
            Exclusion::CurrentRow => [start..row, row..row, row + 1..end],
            Exclusion::Group => [start..peers.start, row..row, peers.end..end],
            Exclusion::Ties => [start..peers.start, row..row + 1, peers.end..end],
        };
        Ok(Some(parts.map(|part| part.start.clamp(start, end)..part.end.clamp(start, end))))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bounds.iter().map(|bound| bound.keys.memory_bytes() + bound.limits.memory_bytes()).sum()
    }
}
