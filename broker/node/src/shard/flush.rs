//! Executes the effects of the replicas that commands have stepped, and schedules what they need next.

use leat_disk::Slot;
use leat_replica::Event;

use super::Shard;
use super::driver::ShardIo;
use crate::clock::now_ms;

/// Replicas are flushed sooner if this many are affected, while they are still in the CPU's cache.
const DIRTY_SLOTS_MAX: usize = 32;

impl Shard {
    pub(super) fn mark_dirty(&mut self, slot: Slot) {
        if let Some(driver) = self.slots.get_mut(&slot)
            && !std::mem::replace(&mut driver.dirty, true)
        {
            self.dirty_slots.push(slot);
        }
    }

    pub(super) fn flush_if_many(&mut self) {
        if self.dirty_slots.len() >= DIRTY_SLOTS_MAX {
            self.flush();
        }
    }

    pub(super) fn flush(&mut self) {
        let now = now_ms();
        let dirty_slots = std::mem::take(&mut self.dirty_slots);
        for &slot in &dirty_slots {
            if let Some(driver) = self.slots.get_mut(&slot) {
                driver.dirty = false;
                driver.flush(
                    slot,
                    now,
                    &mut ShardIo {
                        writer: &self.writer,
                        context: &self.context,
                        links: &mut self.links,
                        sender: &self.sender,
                    },
                );
                if driver.has_unannounced_commit() {
                    self.unannounced_slots.push(slot);
                }
                if driver.track_applied_index(&self.context) {
                    self.inventory_updates.slots.push_back(slot);
                }
                driver.wants_tick = driver.needs_tick();
                if driver.wants_tick && !std::mem::replace(&mut driver.is_tick_scheduled, true) {
                    self.ticking_slots.push(slot);
                }
            }
        }
        if self.hold.is_some() {
            self.advance_hold(&dirty_slots);
        }
    }

    pub(super) fn announce_commits(&mut self) {
        while let Some(slot) = self.unannounced_slots.pop() {
            let Some(driver) = self.slots.get_mut(&slot) else { continue };
            driver.prefetch();
            if driver.has_unannounced_commit() {
                driver.step(Event::AnnounceCommit);
                self.mark_dirty(slot);
            }
        }
    }
}
