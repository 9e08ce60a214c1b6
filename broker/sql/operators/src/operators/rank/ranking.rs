//! Decides which rows of a partition are within the limit, in a few store operations per change.
//!
//! ```text
//!   first row ..... top ..... last row within the limit | boundary | ..... rest .....
//!                         <-- stored in this order                   stored in this order -->
//! ```
//! The store scans only forwards, so the top is stored in reverse. The rows on both sides of the
//! boundary are then one scan away. An append-only input has no rest: those rows are dropped.

use leat_plan::graph::{Rank, RankFunction};
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_state::{Entries, Group, Store};

use super::order::sort_key;
use super::{is_changing, limit};
use crate::operator::{Context, Setup, Table};
use crate::operators::sort_key::set_inverted;
use crate::stage::StageError;

/// The tables of a ranking, each grouped by partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tables {
    /// One [`Summary`].
    pub(super) summaries: Table,
    /// The weights of rows, by their inverted keys and by their keys.
    pub(super) top: Table,
    pub(super) rest: Table,
    /// The weight of each sort key in the top; not for `ROW_NUMBER`.
    pub(super) peers: Table,
}

impl Tables {
    /// The index of the first table that is free for other uses.
    pub(super) const COUNT: u8 = 4;

    pub(super) fn new(setup: &Setup) -> Tables {
        Tables { summaries: setup.table(0), top: setup.table(1), rest: setup.table(2), peers: setup.table(3) }
    }
}

/// Reads and writes entries whose value is a weight. A missing entry has the weight 0.
#[derive(Debug, Default)]
pub(super) struct Weights(Vec<u8>);

impl Weights {
    pub(super) fn get(&mut self, state: &mut Store, group: Group<'_>, key: &[u8]) -> Result<i64, StageError> {
        Ok(if state.get(group, key, &mut self.0)? { Reader::new(&self.0).int()? } else { 0 })
    }

    fn set(&mut self, state: &mut Store, group: Group<'_>, key: &[u8], weight: i64) -> Result<(), StageError> {
        self.0.clear();
        put_int(&mut self.0, weight);
        match weight {
            ..0 => Err(CorruptState("a retracted row is not in the state of a rank").into()),
            0 => Ok(state.delete(group, key)?),
            _ => Ok(state.put(group, key, &self.0)?),
        }
    }

    /// Returns the previous weight.
    fn add(&mut self, state: &mut Store, group: Group<'_>, key: &[u8], weight: i64) -> Result<i64, StageError> {
        let previous = self.get(state, group, key)?;
        self.set(state, group, key, previous.saturating_add(weight)).map(|()| previous)
    }
}

/// All that a row outside the top needs to read.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// The weight of the top; for `DENSE_RANK`, the number of its sort keys.
    pub(super) size: i64,
    /// No key of the top is greater, none of the rest is less. Empty if no row has left the top.
    pub(super) boundary: Vec<u8>,
    value: Vec<u8>,
}

impl Summary {
    pub(super) fn load(&mut self, state: &mut Store, group: Group<'_>) -> Result<(), StageError> {
        self.size = 0;
        self.boundary.clear();
        if state.get(group, &[], &mut self.value)? {
            let mut reader = Reader::new(&self.value);
            self.size = reader.int()?;
            self.boundary.extend_from_slice(reader.take(reader.remaining())?);
        }
        Ok(())
    }
}

/// A change of the top.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TopChange<'a> {
    pub(crate) partition: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) weight: i64,
    /// The change of [`Summary::size`].
    pub(crate) size: i64,
}

/// Works on one partition at a time: [`Ranking::apply`], [`Ranking::rebalance`] until it returns
/// false, then [`Ranking::store`].
#[derive(Debug)]
pub(super) struct Ranking {
    function: RankFunction,
    limit: i64,
    is_changing: bool,
    tables: Tables,
    /// The caller sets this before it applies a change.
    pub(super) partition: Vec<u8>,
    summary: Summary,
    is_dirty: bool,
    weights: Weights,
    found: Entries,
    inverted: Vec<u8>,
    moved: Vec<u8>,
}

impl Ranking {
    pub(super) fn new(plan: &Rank, setup: &Setup) -> Ranking {
        Ranking {
            function: plan.function,
            limit: limit(plan),
            is_changing: is_changing(setup),
            tables: Tables::new(setup),
            partition: Vec::new(),
            summary: Summary::default(),
            is_dirty: false,
            weights: Weights::default(),
            found: Entries::default(),
            inverted: Vec::new(),
            moved: Vec::new(),
        }
    }

    /// Adds or retracts a row, on its side of the boundary. Returns true if the partition is new.
    pub(super) fn apply(
        &mut self,
        key: &[u8],
        weight: i64,
        cx: &mut Context<'_>,
        on_change: &mut impl FnMut(TopChange<'_>),
    ) -> Result<bool, StageError> {
        self.summary.load(cx.state, self.tables.summaries.group(&self.partition))?;
        let (is_new, mut top_weight) = (self.summary.size == 0, weight);
        if !self.summary.boundary.is_empty() && key >= &self.summary.boundary[..] {
            if !self.is_changing {
                cx.counts.filtered[0] += weight.unsigned_abs();
                return Ok(false);
            }
            // The row at the boundary can have a part of its weight on each side.
            let group = self.tables.rest.group(&self.partition);
            let stored = self.weights.get(cx.state, group, key)?;
            top_weight = stored.saturating_add(weight).min(0);
            self.weights.set(cx.state, group, key, stored.saturating_add(weight) - top_weight)?;
        }
        if top_weight != 0 {
            let stored = if is_new { Some(0) } else { None };
            self.change_top(key, stored, top_weight, cx.state, on_change)?;
        }
        cx.counts.kept[0] = cx.counts.kept[0].saturating_add_signed(weight);
        cx.counts.cancelled[0] += weight.min(0).unsigned_abs();
        Ok(is_new)
    }

    /// Moves one row across the boundary. Returns false if all rows are on their side.
    pub(super) fn rebalance(
        &mut self,
        cx: &mut Context<'_>,
        on_change: &mut impl FnMut(TopChange<'_>),
    ) -> Result<bool, StageError> {
        let mut key = std::mem::take(&mut self.moved);
        let has_moved = self.evict(&mut key, cx, on_change)? || self.promote(&mut key, cx.state, on_change)?;
        if has_moved {
            std::mem::swap(&mut key, &mut self.summary.boundary);
        }
        self.moved = key;
        Ok(has_moved)
    }

    /// The size of the row that has moved last.
    pub(super) fn moved_bytes(&self) -> usize {
        self.summary.boundary.len()
    }

    fn evict(
        &mut self,
        key: &mut Vec<u8>,
        cx: &mut Context<'_>,
        on_change: &mut impl FnMut(TopChange<'_>),
    ) -> Result<bool, StageError> {
        let excess = self.summary.size - self.limit;
        if excess <= 0 {
            return Ok(false);
        }
        set_inverted(&mut self.inverted, &self.summary.boundary);
        cx.state.scan(self.tables.top.group(&self.partition), &self.inverted, 1, &mut self.found)?;
        let (inverted, value) = self.found.get(0).ok_or(CorruptState("a rank has fewer rows than it counts"))?;
        let stored = Reader::new(value).int()?;
        set_inverted(key, inverted);
        if self.function == RankFunction::Rank && self.peer_weight(key, cx.state)? > excess {
            return Ok(false);
        }
        let weight = if self.function == RankFunction::RowNumber { stored.min(excess) } else { stored };
        self.change_top(key, Some(stored), -weight, cx.state, on_change)?;
        if self.is_changing {
            self.weights.add(cx.state, self.tables.rest.group(&self.partition), key, weight)?;
        } else {
            cx.counts.kept[0] -= weight.unsigned_abs();
            cx.counts.freed[0] += weight.unsigned_abs();
        }
        Ok(true)
    }

    fn promote(
        &mut self,
        key: &mut Vec<u8>,
        state: &mut Store,
        on_change: &mut impl FnMut(TopChange<'_>),
    ) -> Result<bool, StageError> {
        let (room, has_peers) = (self.limit - self.summary.size, self.function != RankFunction::RowNumber);
        if !self.is_changing || self.summary.boundary.is_empty() || (room <= 0 && !has_peers) {
            return Ok(false);
        }
        state.scan(self.tables.rest.group(&self.partition), &self.summary.boundary, 1, &mut self.found)?;
        let Some((first, value)) = self.found.get(0) else { return Ok(false) };
        let stored = Reader::new(value).int()?;
        first.clone_into(key);
        if room <= 0 && self.peer_weight(key, state)? == 0 {
            return Ok(false);
        }
        let weight = if has_peers { stored } else { stored.min(room) };
        self.weights.set(state, self.tables.rest.group(&self.partition), key, stored - weight)?;
        self.change_top(key, None, weight, state, on_change).map(|()| true)
    }

    fn peer_weight(&mut self, key: &[u8], state: &mut Store) -> Result<i64, StageError> {
        self.weights.get(state, self.tables.peers.group(&self.partition), sort_key(key)?)
    }

    /// Adds to the weight of a row in the top. `stored` is its previous weight, if that is known.
    fn change_top(
        &mut self,
        key: &[u8],
        stored: Option<i64>,
        weight: i64,
        state: &mut Store,
        on_change: &mut impl FnMut(TopChange<'_>),
    ) -> Result<(), StageError> {
        set_inverted(&mut self.inverted, key);
        let group = self.tables.top.group(&self.partition);
        match stored {
            Some(stored) => self.weights.set(state, group, &self.inverted, stored + weight)?,
            None => _ = self.weights.add(state, group, &self.inverted, weight)?,
        }
        let mut size = weight;
        if self.function != RankFunction::RowNumber {
            let peers = self.weights.add(state, self.tables.peers.group(&self.partition), sort_key(key)?, weight)?;
            if self.function == RankFunction::DenseRank {
                size = i64::from(weight > -peers) - peers.signum();
            }
        }
        (self.summary.size, self.is_dirty) = (self.summary.size.saturating_add(size), true);
        on_change(TopChange { partition: &self.partition, key, weight, size });
        Ok(())
    }

    /// Writes the summary, if it has changed.
    pub(super) fn store(&mut self, state: &mut Store) -> Result<(), StageError> {
        if !std::mem::take(&mut self.is_dirty) {
            return Ok(());
        }
        let (group, Summary { size, boundary, value }) =
            (self.tables.summaries.group(&self.partition), &mut self.summary);
        if *size == 0 {
            return Ok(state.delete(group, &[])?);
        }
        value.clear();
        put_int(value, *size);
        value.extend_from_slice(boundary);
        Ok(state.put(group, &[], value)?)
    }
}
