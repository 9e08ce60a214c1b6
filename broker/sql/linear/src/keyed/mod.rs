//! Keyed state. Recently accessed states are warm (decoded). The others are cold: encoded as in a
//! snapshot and packed into blocks, each of which is in memory or spilled to disk.
//!
//! ```text
//!   touch key ──► warm states, by key ──── least recently used ────► blocks of cold states ──► disk
//!                      ▲                                                   │
//!                      └──────────── touched, or timer is due ─────────────┘
//! ```
//! A key's state is either warm or cold. The disk never has the only copy, because the state can be
//! rebuilt from the log.

mod blocks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::blocks::{ColdBlocks, INDEX_ENTRY_BYTES, NEVER_DUE};
use super::StageError;
use super::panes::{Key, KeyMap};
use crate::SpillStore;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_len};

/// The state of one key.
pub(super) trait KeyState: Sized {
    /// The part of the plan that the state depends on.
    type Plan;

    /// Creates an empty state.
    fn new(plan: &Self::Plan) -> Self;
    /// Whether there is nothing to store.
    fn is_empty(&self) -> bool;
    /// The watermark at which the state's timer fires; `None` if time does not affect it.
    fn due_watermark(&self, plan: &Self::Plan) -> Option<i64>;
    /// Estimated heap memory.
    fn bytes(&self) -> usize;
    fn encode(&self, out: &mut Vec<u8>);
    fn decode(plan: &Self::Plan, reader: &mut Reader<'_>) -> Result<Self, CorruptState>;
}

#[derive(Debug)]
struct WarmState<T> {
    state: T,
    /// The value of `KeyedStore::round` when the state was last accessed.
    last_access_round: u64,
    /// The watermark at which the timer fires: at or before the one at which the state is due.
    timer: i64,
}

#[derive(Debug)]
pub(super) struct KeyedStore<T> {
    warm: KeyMap<WarmState<T>>,
    /// Timers of warm states. If a state is due later than its timer, the timer is rescheduled when
    /// it fires.
    timers: BTreeSet<(i64, Key)>,
    cold: ColdBlocks,
    /// The number of calls to `spill` so far.
    round: u64,
}

impl<T: KeyState> KeyedStore<T> {
    pub(super) fn new() -> KeyedStore<T> {
        KeyedStore { warm: KeyMap::default(), timers: BTreeSet::new(), cold: ColdBlocks::default(), round: 0 }
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.cold.set_spill_store(store);
    }

    /// Calls `access` with a key's state. The state is created if it is missing, and removed if it
    /// is empty afterwards.
    pub(super) fn with_state<R>(
        &mut self,
        plan: &T::Plan,
        key: &[u8],
        access: impl FnOnce(&mut T) -> R,
    ) -> Result<R, StageError> {
        if !self.cold.is_empty()
            && !self.warm.contains_key(key)
            && let Some(block) = self.cold.find(key)
        {
            self.load(plan, block, Some(key))?;
        }
        let Some(warm) = self.warm.get_mut(key) else {
            let mut state = T::new(plan);
            let result = access(&mut state);
            if !state.is_empty() {
                self.insert(plan, key, state, self.round);
            }
            return Ok(result);
        };
        let result = access(&mut warm.state);
        warm.last_access_round = self.round;
        let due = due_or_never(&warm.state, plan);
        if warm.state.is_empty() {
            let timer = warm.timer;
            self.warm.remove(key);
            self.cancel_timer(timer, key.into());
        } else if due < warm.timer {
            let previous_timer = std::mem::replace(&mut warm.timer, due);
            self.cancel_timer(previous_timer, key.into());
            self.timers.insert((due, key.into()));
        }
        Ok(result)
    }

    fn insert(&mut self, plan: &T::Plan, key: &[u8], state: T, last_access_round: u64) {
        let timer = due_or_never(&state, plan);
        if timer < NEVER_DUE {
            self.timers.insert((timer, key.into()));
        }
        self.warm.insert(key.into(), WarmState { state, last_access_round, timer });
    }

    fn cancel_timer(&mut self, timer: i64, key: Key) {
        if timer < NEVER_DUE {
            self.timers.remove(&(timer, key));
        }
    }

    /// Moves the state of `only_key`, or all states if it is `None`, from a cold block to the warm
    /// states. Does not count as an access.
    fn load(&mut self, plan: &T::Plan, block: u32, only_key: Option<&[u8]>) -> Result<(), StageError> {
        let mut loaded = Vec::new();
        self.cold.take(block, only_key, |key, state| {
            loaded.push((Key::from(key), decode_key_state(plan, state)?));
            Ok(())
        })?;
        loaded.into_iter().for_each(|(key, state)| self.insert(plan, &key, state, 0));
        Ok(())
    }

    /// The earliest watermark at which a timer may fire.
    pub(super) fn next_due(&self) -> Option<i64> {
        self.timers.first().map(|first| first.0).into_iter().chain(self.cold.next_due()).min()
    }

    /// Calls `visit` for every state that is due at `watermark`, in no particular order.
    pub(super) fn fire_timers(
        &mut self,
        plan: &T::Plan,
        watermark: i64,
        mut visit: impl FnMut(&Key, &mut T) -> Result<(), StageError>,
    ) -> Result<(), StageError> {
        while let Some(block) = self.cold.find_due_block(watermark) {
            self.load(plan, block, None)?;
        }
        if self.timers.first().is_none_or(|first| first.0 > watermark) {
            return Ok(());
        }
        let later_timers = self.timers.split_off(&(watermark.saturating_add(1), Key::default()));
        for (_, key) in std::mem::replace(&mut self.timers, later_timers) {
            let Some(warm) = self.warm.get_mut(&key) else { continue };
            if due_or_never(&warm.state, plan) <= watermark {
                visit(&key, &mut warm.state)?;
            }
            if warm.state.is_empty() {
                self.warm.remove(&key);
                continue;
            }
            warm.timer = due_or_never(&warm.state, plan);
            if warm.timer < NEVER_DUE {
                self.timers.insert((warm.timer, key));
            }
        }
        Ok(())
    }

    /// Estimated memory of all states.
    pub(super) fn bytes(&self) -> usize {
        self.cold.bytes() + self.warm.iter().map(|(key, warm)| estimated_warm_bytes(key, warm)).sum::<usize>()
    }

    /// Bytes that are spilled.
    pub(super) fn spilled_bytes(&self) -> usize {
        self.cold.spilled_bytes()
    }

    /// Spills states until the rest takes at most `bytes_max` bytes, if possible: first the cold
    /// ones, then the least recently used. States accessed since the last call stay in memory.
    pub(super) fn spill(&mut self, bytes_max: usize) {
        let excess_bytes = self.cold.spill(self.bytes().saturating_sub(bytes_max));
        let round = self.round;
        self.round += 1;
        if excess_bytes == 0 || !self.cold.can_spill() {
            return;
        }
        let mut cold = self.evict_lru(round, excess_bytes);
        // Put states that are due at the same time into the same block.
        cold.sort_unstable_by_key(|(_, warm)| (warm.timer, warm.last_access_round));
        let mut bytes = Vec::new();
        for (key, warm) in cold {
            bytes.clear();
            warm.state.encode(&mut bytes);
            if self.cold.add(&key, warm.timer, &bytes) {
                self.cancel_timer(warm.timer, key);
            } else {
                self.warm.insert(key, warm);
            }
        }
        self.warm.shrink_to_fit();
        self.cold.spill(usize::MAX);
    }

    /// Removes states last accessed before `round`, oldest first, until that saves `excess_bytes`
    /// bytes.
    fn evict_lru(&mut self, round: u64, mut excess_bytes: usize) -> Vec<(Key, WarmState<T>)> {
        let freed_bytes =
            |key: &Key, warm: &WarmState<T>| estimated_warm_bytes(key, warm).saturating_sub(INDEX_ENTRY_BYTES);
        let mut budget_by_round: BTreeMap<u64, usize> = BTreeMap::new();
        for (key, warm) in self.warm.iter().filter(|(_, warm)| warm.last_access_round < round) {
            *budget_by_round.entry(warm.last_access_round).or_default() += freed_bytes(key, warm);
        }
        for bytes in budget_by_round.values_mut() {
            *bytes = excess_bytes.min(*bytes);
            excess_bytes -= *bytes;
        }
        let should_evict = |key: &Key, warm: &mut WarmState<T>| {
            let Some(budget) = budget_by_round.get_mut(&warm.last_access_round).filter(|budget| **budget > 0) else {
                return false;
            };
            *budget = budget.saturating_sub(freed_bytes(key, warm));
            true
        };
        self.warm.extract_if(should_evict).collect()
    }

    /// Writes all states in key order, so that equal stores have equal bytes, regardless of which
    /// states are warm or cold.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        let blocks = self.cold.read_all()?;
        let mut all: Vec<(&[u8], StateRef<'_, T>)> =
            self.warm.iter().map(|(key, warm)| (&**key, StateRef::Warm(&warm.state))).collect();
        for block in &blocks {
            for entry in self.cold.live_entries(block) {
                all.push(entry.map(|(key, state)| (key, StateRef::Cold(state)))?);
            }
        }
        all.sort_unstable_by_key(|(key, _)| *key);
        put_len(out, all.len());
        let mut bytes = Vec::new();
        for (key, state_ref) in all {
            put_bytes(out, key);
            match state_ref {
                StateRef::Cold(state) => put_bytes(out, state),
                StateRef::Warm(state) => {
                    bytes.clear();
                    state.encode(&mut bytes);
                    put_bytes(out, &bytes);
                }
            }
        }
        Ok(())
    }

    /// Restores saved states, and calls `visit` for every one. They stay cold until they are
    /// accessed.
    pub(super) fn decode(
        &mut self,
        plan: &T::Plan,
        reader: &mut Reader<'_>,
        mut visit: impl FnMut(&[u8], &T),
    ) -> Result<(), CorruptState> {
        for _ in 0..reader.len()? {
            let (key, bytes) = (reader.bytes()?, reader.bytes()?);
            let state: T = decode_key_state(plan, bytes)?;
            visit(key, &state);
            if !self.cold.add(key, due_or_never(&state, plan), bytes) {
                self.insert(plan, key, state, 0);
            }
        }
        Ok(())
    }
}

/// A reference to a warm or cold state.
enum StateRef<'a, T> {
    Warm(&'a T),
    Cold(&'a [u8]),
}

fn due_or_never<T: KeyState>(state: &T, plan: &T::Plan) -> i64 {
    state.due_watermark(plan).unwrap_or(NEVER_DUE)
}

fn decode_key_state<T: KeyState>(plan: &T::Plan, bytes: &[u8]) -> Result<T, CorruptState> {
    let mut reader = Reader::new(bytes);
    let state = T::decode(plan, &mut reader)?;
    reader.expect_end().map(|()| state)
}

/// Estimated memory of a warm state. Its timer holds a copy of the key.
fn estimated_warm_bytes<T: KeyState>(key: &Key, warm: &WarmState<T>) -> usize {
    let timer = if warm.timer < NEVER_DUE { key.len() + 32 } else { 0 };
    key.len() + size_of::<(Key, WarmState<T>)>() + timer + warm.state.bytes()
}
