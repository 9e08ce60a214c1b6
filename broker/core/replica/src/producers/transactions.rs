//! The transactions of one partition: which are open, and which records were aborted.

use std::collections::{BTreeMap, VecDeque};

use leat_storage::compact;

/// An aborted transaction: clients must skip its records. Kafka's index of aborted transactions has
/// the same fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of its marker.
    pub last_offset: i64,
    /// The first offset of the earliest transaction that was still open at the abort, or the offset
    /// after the marker if there was none. All transactions that are aborted later start at or
    /// after it.
    pub last_stable_offset: i64,
}

/// Every aborted transaction whose records may still exist, by the offset of its marker. Cheap to
/// clone.
// Not an `imbl::Vector`: in version 7.0, its `retain` keeps the wrong elements after a `pop_front`.
#[derive(Debug, Clone, Default)]
pub struct AbortedList(imbl::OrdMap<i64, AbortedTxn>);

impl AbortedList {
    /// Aborted transactions with records in `from..until`.
    pub fn between(&self, from: i64, until: i64) -> Vec<AbortedTxn> {
        let mut overlapping = Vec::new();
        for (_, &aborted) in self.0.range(from..) {
            if aborted.first_offset < until {
                overlapping.push(aborted);
            }
            if aborted.last_stable_offset >= until {
                break;
            }
        }
        overlapping
    }

    /// Whether a producer's records at an offset were aborted.
    pub fn is_aborted(&self, producer_id: i64, offset: i64) -> bool {
        self.between(offset, offset + 1).iter().any(|aborted| aborted.producer_id == producer_id)
    }

    /// The offsets of the first and the last abort marker.
    pub fn marker_offset_range(&self) -> Option<(i64, i64)> {
        Some((self.0.get_min()?.0, self.0.get_max()?.0))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A cheap comparison with an earlier list of the same log.
    pub fn has_changed_since(&self, earlier: &AbortedList) -> bool {
        self.0.len() != earlier.0.len() || self.marker_offset_range() != earlier.marker_offset_range()
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &AbortedTxn> {
        self.0.values()
    }
}

#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// Producer ids by the first offset of their open transaction, according to the committed
    /// state.
    open: BTreeMap<i64, i64>,
    /// Entry index and offset of each uncommitted transactional batch.
    pending: VecDeque<(u64, i64)>,
    aborted: AbortedList,
}

impl Transactions {
    pub(super) fn restore(open: BTreeMap<i64, i64>, aborted: Vec<AbortedTxn>) -> Self {
        let aborted = AbortedList(aborted.into_iter().map(|aborted| (aborted.last_offset, aborted)).collect());
        Self { open, pending: VecDeque::new(), aborted }
    }

    /// The first offset of the earliest open transaction, if any.
    pub(super) fn first_unstable_offset(&self) -> Option<i64> {
        let open = self.open.first_key_value().map(|(offset, _)| *offset);
        let pending = self.pending.front().map(|(_, offset)| *offset);
        open.into_iter().chain(pending).min()
    }

    pub(super) fn open_producer_ids(&self) -> impl Iterator<Item = i64> {
        self.open.values().copied()
    }

    pub(super) fn aborted(&self) -> &AbortedList {
        &self.aborted
    }

    pub(super) fn append(&mut self, index: u64, offset: i64) {
        self.pending.push_back((index, offset));
    }

    /// Drops the pending entries up to and including `index`. Their contents are recorded by
    /// `begin` and `end`.
    pub(super) fn commit(&mut self, index: u64) {
        while self.pending.pop_front_if(|(pending, _)| *pending <= index).is_some() {}
    }

    pub(super) fn truncate(&mut self, index: u64) {
        while self.pending.pop_back_if(|(pending, _)| *pending >= index).is_some() {}
    }

    pub(super) fn begin(&mut self, producer_id: i64, first_offset: i64) {
        self.open.insert(first_offset, producer_id);
    }

    /// Ends the transaction that began at `first_offset` with a marker at `last_offset`.
    pub(super) fn end(&mut self, producer_id: i64, first_offset: i64, last_offset: i64, committed: bool) {
        self.open.remove(&first_offset);
        if committed {
            return;
        }
        let last_stable_offset = self.open.first_key_value().map_or(last_offset + 1, |(offset, _)| *offset);
        self.aborted.0.insert(last_offset, AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset });
    }

    /// Drops the aborted transactions that ended before `offset`, unless they are still needed.
    pub(super) fn drop_aborted(&mut self, offset: i64, is_needed: impl Fn(&AbortedTxn) -> bool) {
        let unneeded = self.aborted.0.range(..offset).filter(|(_, aborted)| !is_needed(aborted));
        for last_offset in unneeded.map(|(last_offset, _)| *last_offset).collect::<Vec<_>>() {
            self.aborted.0.remove(&last_offset);
        }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.open.is_empty() && self.pending.is_empty() && self.aborted.0.is_empty()
    }
}

impl From<&AbortedList> for compact::AbortedTransactions {
    fn from(list: &AbortedList) -> Self {
        list.iter().map(|aborted| (aborted.producer_id, aborted.first_offset..=aborted.last_offset)).collect()
    }
}
