//! The order of slices: start-time fair queuing (Goyal, Vin and Cheng, 1996) by CPU time. Nothing
//! here reads a clock or blocks.

use std::collections::VecDeque;
use std::time::Duration;

use super::Priority;

/// Identifies an account.
pub(super) type Key = usize;

/// The slices of all accounts. An account's share does not depend on how many it queues.
pub(super) struct FairQueue<T> {
    /// The accounts that have slices, or have recently had more than their share.
    flows: Vec<Flow<T>>,
    /// The virtual time of the latest slice to start. An account that was idle continues from here.
    now: Duration,
    /// How many slices of one account run at each priority at once. Backlogs that share a core
    /// yield to each other so often that they evict each other's data from its cache.
    running_max: usize,
}

struct Flow<T> {
    key: Key,
    virtual_time: Duration,
    /// Both by priority.
    waiting: [VecDeque<T>; 2],
    running: [usize; 2],
}

impl<T> Flow<T> {
    fn is_idle(&self) -> bool {
        self.running == [0, 0] && self.waiting.iter().all(VecDeque::is_empty)
    }
}

impl<T> FairQueue<T> {
    pub(super) fn new(running_max: usize) -> FairQueue<T> {
        FairQueue { flows: Vec::new(), now: Duration::ZERO, running_max }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.flows.is_empty()
    }

    /// Whether an account runs as many slices of normal priority as it may.
    pub(super) fn is_at_limit(&self, key: Key) -> bool {
        self.flows.iter().any(|flow| flow.key == key && flow.running[Priority::Normal as usize] >= self.running_max)
    }

    pub(super) fn push(&mut self, key: Key, priority: Priority, slice: T) {
        let index = self.flows.iter().position(|flow| flow.key == key).unwrap_or_else(|| {
            self.flows.push(Flow { key, virtual_time: self.now, waiting: Default::default(), running: [0, 0] });
            self.flows.len() - 1
        });
        self.flows[index].waiting[priority as usize].push_back(slice);
    }

    /// The next slice of the account with the least CPU time. [`FairQueue::finish`] must follow.
    pub(super) fn pop(&mut self, priority: Priority) -> Option<(Key, T)> {
        let index = priority as usize;
        let running_max = self.running_max;
        let ready = self.flows.iter_mut().filter(|it| !it.waiting[index].is_empty() && it.running[index] < running_max);
        let flow = ready.min_by_key(|flow| flow.virtual_time)?;
        // Time that an account could not use is not saved up.
        self.now = self.now.max(flow.virtual_time);
        flow.virtual_time = self.now;
        flow.running[index] += 1;
        Some((flow.key, flow.waiting[index].pop_front()?))
    }

    pub(super) fn finish(&mut self, key: Key, priority: Priority, cpu_time: Duration) {
        if let Some(flow) = self.flows.iter_mut().find(|flow| flow.key == key) {
            flow.running[priority as usize] -= 1;
            flow.virtual_time += cpu_time;
        }
        let is_busy = !self.flows.iter().all(Flow::is_idle);
        self.flows.retain(|flow| is_busy && (!flow.is_idle() || flow.virtual_time > self.now));
    }
}
