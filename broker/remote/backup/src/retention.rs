//! Keeps retention and compaction off a backup's logs, from before the cut until they are opened.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use futures_util::future::{self, BoxFuture};
use leat_disk::Pool;
use leat_metadata::Image;
use leat_node::holds::{Removal, RetentionHold};
use leat_node::partition::Partition;
use leat_storage::GroupId;
use parking_lot::Mutex;

/// How far a backup has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// DeleteRecords ends the hold on its partition, since another cut costs little.
    Cut,
    Upload,
}

#[derive(Debug, Default)]
pub(crate) struct PendingLogs(Mutex<Weak<HeldLogs>>);

/// Releases all of its logs when it is dropped.
#[derive(Debug)]
pub(crate) struct HeldLogs {
    phase: Phase,
    /// The log start offset that each had when the hold began.
    offsets: Mutex<HashMap<GroupId, i64>>,
}

impl PendingLogs {
    /// Replaces the previous hold, since a broker takes part in one backup at a time.
    pub(crate) fn hold(&self, phase: Phase, offsets: impl Iterator<Item = (GroupId, i64)>) -> Arc<HeldLogs> {
        let held = Arc::new(HeldLogs { phase, offsets: Mutex::new(offsets.collect()) });
        *self.0.lock() = Arc::downgrade(&held);
        held
    }

    fn offset(&self, partition: &Partition) -> Option<i64> {
        self.0.lock().upgrade().and_then(|held| held.offsets.lock().get(&partition.group).copied())
    }
}

impl HeldLogs {
    pub(crate) fn release(&self, group: GroupId) {
        self.offsets.lock().remove(&group);
    }

    pub(crate) fn retain(&self, is_needed: impl Fn(&GroupId) -> bool) {
        self.offsets.lock().retain(|group, _| is_needed(group));
    }
}

impl RetentionHold for PendingLogs {
    fn first_offset<'a>(
        self: Arc<Self>,
        _: &'a Image,
        _: &'a Pool,
        partition: &'a Arc<Partition>,
    ) -> BoxFuture<'a, Option<i64>> {
        Box::pin(future::ready(Some(self.offset(partition).unwrap_or(i64::MAX))))
    }

    fn release<'a>(&'a self, partition: &'a Arc<Partition>, _: i64, removal: Removal) -> BoxFuture<'a, bool> {
        let held = self.0.lock().upgrade();
        if let Some(held) = held.filter(|held| (held.phase, removal) == (Phase::Cut, Removal::DeleteRecords)) {
            held.release(partition.group);
        }
        Box::pin(future::ready(false))
    }

    fn needs_local_segments(&self, partition: &Partition) -> bool {
        self.offset(partition).is_some()
    }
}
