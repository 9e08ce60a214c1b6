//! A shard's periodic work. Only the replicas that have requested a tick are visited.

use leat_storage::GroupId;

use super::Shard;
use super::driver::Phase;

impl Shard {
    pub(super) fn tick(&mut self) {
        self.balance_if_due();
        self.shed_if_due();
        self.run_paced_tasks();
        self.update_inventory();
        self.find_corrupt_logs();
        let lagging_groups = std::mem::take(&mut self.lagging_groups);
        for slot in std::mem::take(&mut self.ticking_slots) {
            let Some(driver) = self.slots.get_mut(&slot) else { continue };
            driver.is_tick_scheduled = false;
            if !driver.wants_tick {
                continue;
            }
            driver.prefetch();
            driver.repair(slot, &self.context, &self.sender, &self.writer);
            driver.reclaim_space(slot, &self.context.peers, &self.writer);
            if driver.is_disk_hung() {
                self.context.peers.set_disk_stalled(self.context.peers.local.node_id);
                driver.transfer_leadership(&self.context.peers);
            }
            if driver.partition.group != GroupId::METADATA
                && let Phase::Open(open_replica) = &mut driver.phase
            {
                self.lagging_groups += usize::from(open_replica.replica.share_heartbeats(lagging_groups));
            }
            if driver.tick() {
                self.mark_dirty(slot);
            } else {
                driver.is_tick_scheduled = true;
                self.ticking_slots.push(slot);
            }
        }
    }

    pub(super) fn tick_standalone(&mut self) {
        self.update_inventory();
        self.find_corrupt_logs();
        self.flush();
        for slot in std::mem::take(&mut self.ticking_slots) {
            let Some(driver) = self.slots.get_mut(&slot) else { continue };
            driver.is_tick_scheduled = false;
            driver.repair(slot, &self.context, &self.sender, &self.writer);
            self.mark_dirty(slot);
        }
    }

    fn find_corrupt_logs(&mut self) {
        let corrupt_segments = self.context.env.corrupt_segments();
        let has_new_corruption = std::mem::replace(&mut self.corrupt_segments, corrupt_segments) != corrupt_segments;
        if has_new_corruption {
            for slot in self.all_slots() {
                if self.slots.get_mut(&slot).is_some_and(|driver| driver.check_corruption(&self.context.peers)) {
                    self.mark_dirty(slot);
                }
            }
        }
    }
}
