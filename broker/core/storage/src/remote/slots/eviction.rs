//! Which parts make way for a download.
//!
//! A part that is evicted before its reader has finished it is downloaded again, and evicts the
//! next one. So downloads wait for finished parts. Only a reader that has nothing else to read
//! evicts others: those of stalled readers, and any within a small allowance.

use std::time::{Duration, Instant};

use super::{Content, Key, Slot, Slots, State};

/// A part that was not read for this long has lost its reader.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// After this long, it is no longer worth another reader's wait.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The bytes of active readers' parts that can be evicted: this many at once, and one for every
/// `BYTES_READ_PER_WASTED` that are read.
pub(super) const WASTE_BYTES_MAX: i64 = 8 << 20;
pub(super) const BYTES_READ_PER_WASTED: u64 = 16;

/// Why a part can be evicted, in the order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Eviction {
    Finished,
    Stalled,
    ReadAhead,
    PartlyRead,
    /// Its pins have served their purpose. Their owners may be waiting for other downloads, so
    /// honoring them could deadlock.
    Pinned,
}

impl Slot {
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.last_used) >= IDLE_TIMEOUT
    }

    fn eviction(&self, now: Instant) -> Option<Eviction> {
        if !matches!(self.state, State::Ready(Content::Part(_))) || self.readers > 0 {
            None
        } else if self.is_finished && self.pins.is_empty() || self.is_idle(now) {
            Some(Eviction::Finished)
        } else if now.saturating_duration_since(self.last_used) >= STALL_TIMEOUT {
            Some(Eviction::Stalled)
        } else if !self.pins.is_empty() {
            (self.unread_pins == 0).then_some(Eviction::Pinned)
        } else {
            Some(if self.is_read_ahead { Eviction::ReadAhead } else { Eviction::PartlyRead })
        }
    }

    /// The bytes that may be downloaded again if the part is evicted.
    fn waste(&self, eviction: Eviction) -> i64 {
        match &self.state {
            State::Ready(Content::Part(part)) if eviction > Eviction::Stalled && !self.is_finished => {
                part.end().position.into()
            }
            _ => 0,
        }
    }
}

impl Slots {
    /// Charges a download to the budget if evictions up to `limit` free enough. One that is larger
    /// than the budget needs the whole cache.
    pub(super) fn reserve(&mut self, cost: u64, limit: Eviction, now: Instant) -> bool {
        let mut excess = self.stats.used_bytes.saturating_sub(self.budget_bytes.saturating_sub(cost));
        if excess > 0 {
            let mut candidates: Vec<_> = (self.slots.iter())
                .filter_map(|(key, slot)| Some((slot.eviction(now).filter(|eviction| *eviction <= limit)?, key, slot)))
                .filter(|(eviction, _, slot)| self.waste_allowance > 0 || slot.waste(*eviction) == 0)
                .collect();
            candidates.sort_unstable_by_key(|(eviction, _, slot)| (*eviction, slot.last_used));
            let (mut victims, mut waste) = (Vec::new(), 0);
            for (eviction, key, slot) in candidates {
                if excess > 0 {
                    excess = excess.saturating_sub(slot.cost);
                    waste += slot.waste(eviction);
                    victims.push(key.clone());
                }
            }
            if excess > 0 {
                return false;
            }
            self.waste_allowance -= waste;
            victims.iter().for_each(|key| self.evict(key));
        }
        self.stats.used_bytes += cost;
        self.loading_parts += 1;
        true
    }

    pub(super) fn evict(&mut self, key: &Key) {
        if let Some(Slot { state: State::Ready(content), cost, .. }) = self.slots.remove(key) {
            self.stats.used_bytes -= cost;
            self.effects.evicted.push(content);
        }
    }
}
