//! Paces work that concerns all of a shard's groups, such as handing over their leaderships.
//!
//! A group that is awake sends heartbeats until its work is done. If all woke at once, each would
//! wait for the others, so the cost would be quadratic, and transfers would time out.

use std::time::{Duration, Instant};

use leat_disk::Slot;

use super::Shard;
use super::driver::ReplicaDriver;

/// The groups of a shard that one task keeps awake. Each that finishes quickly raises the limit by
/// one, and each slow one lowers it, so that a slow machine also finishes within the timeouts.
const RUNNING_MIN: usize = 32;
const RUNNING_MAX: usize = 256;

/// What is done to each group.
#[derive(Debug, Clone, Copy)]
pub(super) enum Task {
    /// Transfers leadership away from a broker that is not active.
    Shed,
    /// Transfers leadership to the preferred leader.
    Balance,
    /// Resumes the ticks of an idle group, one of whose brokers has returned.
    Wake,
}

#[derive(Default)]
pub(super) struct Pacer([Window; 3]);

#[derive(Default)]
struct Window {
    waiting: Vec<Slot>,
    /// With the times at which they started.
    running: Vec<(Slot, Instant)>,
    limit: usize,
}

impl Pacer {
    /// Replaces the groups that wait for a task.
    pub(super) fn schedule(&mut self, task: Task, slots: Vec<Slot>) {
        self.0[task as usize].waiting = slots;
    }

    pub(super) fn has_waiting(&self, task: Task) -> bool {
        !self.0[task as usize].waiting.is_empty()
    }
}

impl Shard {
    /// Starts waiting tasks in place of those that have ended or timed out.
    pub(super) fn run_paced_tasks(&mut self) {
        let (now, election_timeout) = (Instant::now(), Duration::from_millis(self.context.election_timeout_ms));
        // A broker that has returned may take long to open its logs. Its replicas then wake their
        // groups themselves.
        for (task, election_timeouts) in [(Task::Shed, 1), (Task::Balance, 1), (Task::Wake, 10)] {
            let mut window = std::mem::take(&mut self.pacer.0[task as usize]);
            let is_unsettled = |slot| self.slots.get(&slot).is_some_and(ReplicaDriver::is_unsettled);
            window.running.retain(|&(slot, started_at)| {
                let elapsed = now.duration_since(started_at);
                let is_running = elapsed < election_timeout * election_timeouts && is_unsettled(slot);
                if !is_running {
                    let is_quick = elapsed < election_timeout / 2;
                    window.limit = if is_quick { window.limit + 1 } else { window.limit.saturating_sub(1) };
                }
                is_running
            });
            window.limit =
                if window.waiting.is_empty() { RUNNING_MIN } else { window.limit.clamp(RUNNING_MIN, RUNNING_MAX) };
            while window.running.len() < window.limit
                && let Some(slot) = window.waiting.pop()
            {
                if self.start_task(task, slot) {
                    window.running.push((slot, now));
                    self.mark_dirty(slot);
                }
            }
            self.pacer.0[task as usize] = window;
        }
    }

    /// Returns false if the group has nothing to do.
    fn start_task(&mut self, task: Task, slot: Slot) -> bool {
        let Some(driver) = self.slots.get_mut(&slot) else { return false };
        let (peers, group) = (&self.context.peers, driver.partition.group);
        match task {
            Task::Shed => driver.shed_leadership(peers),
            Task::Balance => driver.transfer_to_preferred(|node| peers.is_active(node) && peers.can_lead(node, group)),
            Task::Wake => driver.needs_tick() && !driver.is_tick_scheduled,
        }
    }
}
