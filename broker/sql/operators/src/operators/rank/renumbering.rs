//! Finds the rows whose rank has changed, without storing ranks.
//!
//! It walks a partition's top from its last row to its first changed one, merged with the deltas. A
//! row's new rank follows from the size of the top, less the rows that were passed. Its old rank
//! differs by the deltas that are still ahead.

use std::ops::Range;

use leat_plan::graph::{Rank, RankFunction};
use leat_rows::Meta;
use leat_rows::codec::Reader;
use leat_state::{PREFETCH_GROUPS, Store};

use super::deltas::Deltas;
use super::limit;
use super::order::{Order, sort_key};
use super::ranking::{Summary, Tables, Weights};
use crate::operator::{Context, Setup, Step, StepResult};
use crate::operators::paging::{Budget, Cursor};
use crate::operators::sort_key::set_inverted;
use crate::stage::StageError;

/// One scan reads a usual Top-N to its end.
const FIRST_PAGE_LEN: usize = 16;

#[derive(Debug)]
pub(super) struct Renumbering {
    function: RankFunction,
    limit: i64,
    tables: Tables,
    /// The deltas of the current partition that are ahead, and the sum of their sizes.
    ahead: Range<usize>,
    shift: i64,
    /// The number of partitions that this pass over the deltas has started.
    partition_count: usize,
    /// Its size is reduced by the rows that were passed.
    summary: Summary,
    cursor: Cursor,
    /// The length of the sort key in `previous_key`, once the peers of a row were passed.
    peers: Option<usize>,
    previous_key: Vec<u8>,
    /// The current row, and what is still to be emitted for it.
    key: Vec<u8>,
    ranks: [Range<i64>; 2],
    meta: Meta,
    /// The latest cause among the partition's deltas, which stands for the rows that only move.
    cause: Meta,
    weights: Weights,
}

/// The first rank of a row, and its weight.
#[derive(Debug, Clone, Copy)]
struct Place {
    rank: i64,
    weight: i64,
}

impl Renumbering {
    pub(super) fn new(plan: &Rank, setup: &Setup) -> Renumbering {
        Renumbering {
            function: plan.function,
            limit: limit(plan),
            tables: Tables::new(setup),
            ahead: 0..0,
            shift: 0,
            partition_count: 0,
            summary: Summary::default(),
            cursor: Cursor::default(),
            peers: None,
            previous_key: Vec::new(),
            key: Vec::new(),
            ranks: [0..0, 0..0],
            meta: Meta::new(1, 0),
            cause: Meta::new(1, 0),
            weights: Weights::default(),
        }
    }

    /// Emits the retractions (`sign` -1) or additions (1) that consolidated deltas amount to.
    pub(super) fn emit(
        &mut self,
        deltas: &Deltas,
        sign: i64,
        order: &mut Order,
        cx: &mut Context<'_>,
        budget: &mut Budget,
    ) -> StepResult {
        while !budget.is_exhausted(cx) {
            if let Some(rank) = self.ranks.iter_mut().find_map(Iterator::next) {
                order.push_fields(&self.key, cx.out)?;
                cx.out.push_int(rank);
                cx.out.finish_row(self.meta)?;
            } else if let Some((_, partition, _)) = deltas.get(self.ahead.start) {
                if self.ahead.is_empty() {
                    self.start_partition(deltas, partition, cx.state)?;
                }
                self.next_row(deltas, partition, sign, cx.state)?;
                budget.spend(self.key.len());
            } else {
                (self.ahead, self.partition_count) = (0..0, 0);
                return Ok(Step::Done);
            }
        }
        Ok(Step::Yield)
    }

    fn start_partition(&mut self, deltas: &Deltas, partition: &[u8], state: &mut Store) -> Result<(), StageError> {
        if self.partition_count.is_multiple_of(PREFETCH_GROUPS) {
            for table in [self.tables.summaries, self.tables.top] {
                state.prefetch(deltas.partitions_from(self.ahead.start).map(|it| table.group(it).id()));
            }
        }
        self.partition_count += 1;
        (self.shift, self.peers) = (0, None);
        for (delta, _) in deltas.partition_from(self.ahead.start) {
            if self.ahead.is_empty() || delta.meta.time > self.cause.time {
                self.cause = delta.meta;
            }
            self.ahead.end += 1;
            self.shift += delta.size;
        }
        self.summary.load(state, self.tables.summaries.group(partition))?;
        set_inverted(&mut self.key, &self.summary.boundary);
        self.cursor.seek(&self.key, FIRST_PAGE_LEN);
        Ok(())
    }

    /// Moves to the next row that is or was in the top.
    fn next_row(&mut self, deltas: &Deltas, partition: &[u8], sign: i64, state: &mut Store) -> Result<(), StageError> {
        let Some((delta, _, delta_key)) = deltas.get(self.ahead.start) else { return Ok(()) };
        std::mem::swap(&mut self.key, &mut self.previous_key);
        let mut weight = 0;
        if let Some((inverted, value)) = self.cursor.peek(state, self.tables.top.group(partition))? {
            set_inverted(&mut self.key, inverted);
            if &self.key[..] >= delta_key {
                weight = Reader::new(value).int()?;
                self.cursor.advance();
            }
        }
        if weight == 0 {
            delta_key.clone_into(&mut self.key);
        }
        let delta = (self.key == delta_key).then_some(delta);
        if self.function == RankFunction::RowNumber {
            self.summary.size -= weight;
            self.shift -= delta.map_or(0, |delta| delta.size);
        } else {
            self.pass_peers(deltas, partition, state)?;
        }
        self.ahead.start += usize::from(delta.is_some());
        self.meta = delta.map_or(self.cause, |delta| delta.meta);
        let new = Place { rank: self.summary.size + 1, weight };
        let old = Place { rank: new.rank - self.shift, weight: weight - delta.map_or(0, |delta| delta.meta.weight) };
        let (place, other) = if sign > 0 { (new, old) } else { (old, new) };
        self.set_difference(place, other, sign);
        Ok(())
    }

    /// Passes all rows with the sort key of the current one, if it is the first of them.
    fn pass_peers(&mut self, deltas: &Deltas, partition: &[u8], state: &mut Store) -> Result<(), StageError> {
        let peers = sort_key(&self.key)?;
        if self.peers.is_some_and(|len| self.previous_key.get(..len) == Some(peers)) {
            return Ok(());
        }
        self.peers = Some(peers.len());
        let weight = self.weights.get(state, self.tables.peers.group(partition), peers)?;
        self.summary.size -= if self.function == RankFunction::Rank { weight } else { weight.signum() };
        let changed = deltas.partition_from(self.ahead.start).take_while(|(_, key)| key.starts_with(peers));
        self.shift -= changed.map(|(delta, _)| delta.size).sum::<i64>();
        Ok(())
    }

    /// Prepares to emit what the current row has at `place` and not at `other`. While the top is
    /// being rebalanced, it has ranks beyond the limit, which are never emitted.
    fn set_difference(&mut self, place: Place, other: Place, sign: i64) {
        if self.function == RankFunction::RowNumber {
            let end = (place.rank + place.weight).min(self.limit + 1);
            self.ranks = [place.rank..end.min(other.rank), place.rank.max(other.rank + other.weight)..end];
            self.meta.weight = sign;
        } else {
            let weight = place.weight - if place.rank == other.rank { other.weight } else { 0 };
            let is_emitted = weight > 0 && place.rank <= self.limit;
            self.ranks = [place.rank..place.rank + i64::from(is_emitted), 0..0];
            self.meta.weight = sign * weight;
        }
    }
}
