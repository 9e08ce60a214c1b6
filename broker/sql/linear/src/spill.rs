//! A stage's slices. Warm slices are decoded. Cold ones are encoded as in a snapshot, either in
//! memory or spilled to disk.
//!
//! A slice is cold after it was restored or spilled, until it is accessed or closes. The disk never
//! has the only copy, because the state can be rebuilt from the log.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;

use super::{SpillStore, StageError};
use leat_plan::AggregateCall;
use leat_rows::codec::{CorruptState, Reader};

/// The content of a slice. Decoding it takes `calls`, the plan's aggregate function calls.
pub(super) trait SliceState: Sized {
    /// Estimated memory.
    fn bytes(&self) -> usize;
    fn encode(&self, out: &mut Vec<u8>);
    fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Self, CorruptState>;
}

#[derive(Debug)]
struct WarmSlice<T> {
    slice: T,
    /// The value of `SpillableSlices::round` when the slice was last accessed.
    last_access_round: u64,
}

/// State that is not in use, encoded as in a snapshot.
#[derive(Debug)]
pub(super) enum ColdState {
    Memory(Vec<u8>),
    Spilled { location: u64, len: usize },
}

impl ColdState {
    /// Bytes in memory.
    pub(super) fn bytes(&self) -> usize {
        if let ColdState::Memory(bytes) = self { bytes.len() } else { 0 }
    }

    /// Bytes that are spilled.
    pub(super) fn spilled_bytes(&self) -> usize {
        if let ColdState::Spilled { len, .. } = self { *len } else { 0 }
    }

    pub(super) fn read(&self, store: Option<&dyn SpillStore>) -> Result<Cow<'_, [u8]>, StageError> {
        Ok(match self {
            ColdState::Memory(bytes) => Cow::Borrowed(bytes),
            ColdState::Spilled { location, len } => {
                let store = store.ok_or(CorruptState("state was spilled, but there is no spill store"))?;
                Cow::Owned(store.read(*location, *len).map_err(|error| StageError::SpillUnreadable(error.to_string()))?)
            }
        })
    }

    /// Spills the state, and returns the bytes of memory saved.
    pub(super) fn spill(&mut self, spill: &mut dyn SpillStore) -> io::Result<usize> {
        let ColdState::Memory(bytes) = self else { return Ok(0) };
        let len = bytes.len();
        *self = ColdState::Spilled { location: spill.put(bytes)?, len };
        Ok(len)
    }

    /// Frees the spilled bytes.
    pub(super) fn free(&self, store: Option<&mut (dyn SpillStore + 'static)>) {
        if let (ColdState::Spilled { location, len }, Some(store)) = (self, store) {
            store.free(*location, *len);
        }
    }
}

/// Slices, sorted by their keys.
#[derive(Debug)]
pub(super) struct SpillableSlices<K, T> {
    warm: BTreeMap<K, WarmSlice<T>>,
    cold: BTreeMap<K, ColdState>,
    store: Option<Box<dyn SpillStore>>,
    /// The number of calls to `spill` so far.
    round: u64,
}

impl<K: Copy + Ord, T: SliceState> SpillableSlices<K, T> {
    pub(super) fn new() -> SpillableSlices<K, T> {
        SpillableSlices { warm: BTreeMap::new(), cold: BTreeMap::new(), store: None, round: 0 }
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.store = Some(store);
    }

    /// The key of the first slice, warm or cold.
    pub(super) fn first_key(&self) -> Option<K> {
        let first_keys = [self.warm.keys().next(), self.cold.keys().next()];
        first_keys.into_iter().flatten().min().copied()
    }

    /// The warm slices of a range.
    pub(super) fn range(&self, range: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &T)> {
        self.warm.range(range).map(|(key, warm)| (key, &warm.slice))
    }

    /// Like `range`, but mutable. Does not count as an access.
    pub(super) fn range_mut(&mut self, range: impl RangeBounds<K>) -> impl Iterator<Item = &mut T> {
        self.warm.range_mut(range).map(|(_, warm)| &mut warm.slice)
    }

    /// Returns a slice for mutation, creating it with `new` if it is missing.
    #[inline]
    pub(super) fn get_or_insert_with(
        &mut self,
        key: K,
        calls: &[AggregateCall],
        new: impl FnOnce() -> T,
    ) -> Result<&mut T, StageError> {
        if !self.cold.is_empty() {
            self.warm_up(key, calls)?;
        }
        let round = self.round;
        let warm = self.warm.entry(key).or_insert_with(|| WarmSlice { slice: new(), last_access_round: round });
        warm.last_access_round = round;
        Ok(&mut warm.slice)
    }

    /// Decodes the cold slices in a range.
    pub(super) fn warm_up_all(
        &mut self,
        range: impl RangeBounds<K>,
        calls: &[AggregateCall],
    ) -> Result<(), StageError> {
        if self.cold.is_empty() {
            return Ok(());
        }
        let keys: Vec<K> = self.cold.range(range).map(|(key, _)| *key).collect();
        keys.into_iter().try_for_each(|key| self.warm_up(key, calls))
    }

    fn warm_up(&mut self, key: K, calls: &[AggregateCall]) -> Result<(), StageError> {
        let Some(cold) = self.cold.get(&key) else { return Ok(()) };
        let decode = |bytes: &[u8]| {
            let mut reader = Reader::new(bytes);
            let slice = T::decode(calls, &mut reader)?;
            reader.expect_end().map(|()| slice)
        };
        let slice = decode(&cold.read(self.store.as_deref())?)?;
        self.discard(key);
        self.warm.insert(key, WarmSlice { slice, last_access_round: self.round });
        Ok(())
    }

    /// Removes and returns a slice.
    pub(super) fn remove(&mut self, key: K, calls: &[AggregateCall]) -> Result<Option<T>, StageError> {
        self.warm_up(key, calls)?;
        Ok(self.warm.remove(&key).map(|warm| warm.slice))
    }

    /// Drops a slice.
    pub(super) fn discard(&mut self, key: K) {
        self.warm.remove(&key);
        if let Some(cold) = self.cold.remove(&key) {
            cold.free(self.store.as_deref_mut());
        }
    }

    /// Estimated memory of all slices.
    pub(super) fn bytes(&self) -> usize {
        self.cold.values().map(ColdState::bytes).sum::<usize>()
            + self.warm.values().map(|warm| warm.slice.bytes()).sum::<usize>()
    }

    /// Bytes that are spilled.
    pub(super) fn spilled_bytes(&self) -> usize {
        self.cold.values().map(ColdState::spilled_bytes).sum()
    }

    /// Spills slices until the rest takes at most `bytes_max` bytes, if possible: first the cold
    /// ones, then the least recently used. A warm slice stays in memory if it was accessed since
    /// the last call or if `is_needed_soon` holds for it, as does any slice that cannot be stored.
    pub(super) fn spill(&mut self, bytes_max: usize, is_needed_soon: impl Fn(&K) -> bool) {
        let (round, mut excess_bytes) = (self.round, self.bytes().saturating_sub(bytes_max));
        self.round += 1;
        let Some(spill) = &mut self.store else { return };
        for cold in self.cold.values_mut() {
            if excess_bytes == 0 {
                return;
            }
            let Ok(freed_bytes) = cold.spill(spill.as_mut()) else { return };
            excess_bytes = excess_bytes.saturating_sub(freed_bytes);
        }
        let untouched = self.warm.iter().filter(|(key, warm)| warm.last_access_round < round && !is_needed_soon(key));
        let mut untouched: Vec<(u64, K)> = untouched.map(|(key, warm)| (warm.last_access_round, *key)).collect();
        untouched.sort_unstable();
        for (_, key) in untouched {
            let Some(warm) = self.warm.get(&key).filter(|_| excess_bytes > 0) else { return };
            let mut bytes = Vec::new();
            warm.slice.encode(&mut bytes);
            let Ok(location) = spill.put(&bytes) else { return };
            excess_bytes = excess_bytes.saturating_sub(warm.slice.bytes());
            self.warm.remove(&key);
            self.cold.insert(key, ColdState::Spilled { location, len: bytes.len() });
        }
    }

    /// The number of slices.
    pub(super) fn len(&self) -> usize {
        self.warm.len() + self.cold.len()
    }

    /// Calls `visit` for every slice in key order, with the bytes that [`SpillableSlices::restore`]
    /// takes.
    pub(super) fn encode(&self, mut visit: impl FnMut(&K, &[u8])) -> Result<(), StageError> {
        let mut keys: Vec<&K> = self.warm.keys().chain(self.cold.keys()).collect();
        keys.sort_unstable();
        let mut bytes = Vec::new();
        for key in keys {
            match self.cold.get(key) {
                Some(cold) => visit(key, &cold.read(self.store.as_deref())?),
                None => {
                    bytes.clear();
                    if let Some(warm) = self.warm.get(key) {
                        warm.slice.encode(&mut bytes);
                    }
                    visit(key, &bytes);
                }
            }
        }
        Ok(())
    }

    /// Restores a saved slice. It is decoded on first access.
    pub(super) fn restore(&mut self, key: K, bytes: &[u8]) {
        self.cold.insert(key, ColdState::Memory(bytes.into()));
    }
}
