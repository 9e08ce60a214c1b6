//! The memory of all compiled regular expressions of the process.
//!
//! Above the limit, some are evicted, and compiled again by their next search. That costs time, and
//! never changes a result.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Mutex, PoisonError, Weak};

use super::regex::Slot;

static LIMIT_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);
static EVICTIONS: AtomicU64 = AtomicU64::new(0);
static FILLED_SLOTS: Mutex<Vec<Weak<Slot>>> = Mutex::new(Vec::new());

/// Sets the limit. Only the searches in progress can exceed it.
pub fn set_limit_bytes(bytes: usize) {
    LIMIT_BYTES.store(bytes, Relaxed);
}

/// The size of the programs, and of the caches of their searches.
pub fn used_bytes() -> usize {
    USED_BYTES.load(Relaxed)
}

/// The number of evictions so far.
pub fn evictions() -> u64 {
    EVICTIONS.load(Relaxed)
}

/// A part of [`used_bytes`], until it is dropped.
#[derive(Default)]
pub(super) struct Charge(usize);

impl Charge {
    /// Returns whether the charge has grown. It never shrinks, since a cleared cache keeps its capacity.
    #[inline]
    pub(super) fn grow_to(&mut self, bytes: usize) -> bool {
        let grows = bytes > self.0;
        if grows {
            USED_BYTES.fetch_add(bytes - std::mem::replace(&mut self.0, bytes), Relaxed);
        }
        grows
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        USED_BYTES.fetch_sub(self.0, Relaxed);
    }
}

/// Makes a slot that has just been filled a candidate for eviction.
pub(super) fn register(slot: Weak<Slot>) {
    let mut slots = FILLED_SLOTS.lock().unwrap_or_else(PoisonError::into_inner);
    if slots.len() == slots.capacity() {
        slots.retain(|slot| slot.strong_count() > 0);
    }
    slots.push(slot);
}

/// Empties idle slots until the rest fit. The choice is scattered: a statement uses its patterns in
/// a cycle, so the least recently used one is needed next.
pub(super) fn enforce_limit() {
    let is_exceeded = || used_bytes() > LIMIT_BYTES.load(Relaxed);
    if !is_exceeded() {
        return;
    }
    let (mut slots, mut busy) = (FILLED_SLOTS.lock().unwrap_or_else(PoisonError::into_inner), Vec::new());
    while is_exceeded() && !slots.is_empty() {
        let hash = EVICTIONS.fetch_add(1, Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let index = hash as usize % slots.len();
        let slot = slots.swap_remove(index);
        if slot.upgrade().is_some_and(|slot| !slot.try_clear()) {
            busy.push(slot);
        }
    }
    slots.append(&mut busy);
}
