//! What the tasks of this node use together. Each task keeps its share of a total up to date, so a
//! limit for the whole broker is checked in constant time.

use std::cell::Cell;
use std::rc::Rc;

use crate::disk_throttle::DiskThrottle;
use crate::task::lookups::Lookups;

/// The totals of this node's tasks.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// The state of leaders and of standbys, in memory and on disk.
    pub(crate) leader_state: Rc<Meter>,
    pub(crate) standby_state: Rc<Meter>,
    /// The memory of linear stages. The state backend knows that of graphs.
    pub(crate) linear_memory: Rc<Meter>,
    /// Emissions that leaders have queued, and that standbys have buffered.
    pub(crate) queued: Rc<Meter>,
    pub(crate) standby_buffers: Rc<Meter>,
    pub(crate) disk: DiskThrottle,
    pub(crate) lookups: Lookups,
}

/// The sum of some shares.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    bytes: Cell<u64>,
    share_count: Cell<u64>,
}

/// One task's part of a [`Meter`]. Dropping it releases that part.
#[derive(Debug)]
pub(crate) struct Share {
    meter: Rc<Meter>,
    bytes: u64,
}

impl Meter {
    pub(crate) fn share(self: &Rc<Meter>) -> Share {
        self.share_count.set(self.share_count.get() + 1);
        Share { meter: self.clone(), bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    /// An equal part of `bytes` for each share.
    pub(crate) fn divide(&self, bytes: u64) -> u64 {
        bytes / self.share_count.get().max(1)
    }
}

impl Share {
    pub(crate) fn set(&mut self, bytes: u64) {
        self.meter.bytes.set(self.others() + bytes);
        self.bytes = bytes;
    }

    /// The sum of the other shares.
    pub(crate) fn others(&self) -> u64 {
        self.meter.bytes() - self.bytes
    }

    /// How much of `limit` this share may use: what the others leave, but at least an equal part.
    pub(crate) fn allowance(&self, limit: u64) -> u64 {
        limit.saturating_sub(self.others()).max(self.meter.divide(limit))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
        self.meter.share_count.set(self.meter.share_count.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_gets_what_the_others_leave_but_at_least_an_equal_part() {
        let meter = Rc::new(Meter::default());
        let (mut first, mut second) = (meter.share(), meter.share());
        first.set(90);
        second.set(20);
        assert_eq!((meter.bytes(), first.allowance(100), second.allowance(100)), (110, 80, 50));
        drop(first);
        assert_eq!((meter.bytes(), second.allowance(100)), (20, 100));
    }
}
