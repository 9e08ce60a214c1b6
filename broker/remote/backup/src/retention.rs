//! Keeps retention and compaction off the logs that a backup has captured but not yet opened.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::{self, BoxFuture};
use leat_disk::Pool;
use leat_metadata::Image;
use leat_node::holds::RetentionHold;
use leat_node::partition::Partition;
use leat_node::shard::Capture;
use leat_storage::GroupId;
use parking_lot::Mutex;

/// The log start offset that each pending log had at the cut.
type Offsets = Mutex<HashMap<GroupId, i64>>;

#[derive(Debug, Default)]
pub(crate) struct PendingLogs(Mutex<std::sync::Weak<Offsets>>);

/// Releases all of its logs when it is dropped.
pub(crate) struct PendingLogsGuard(Arc<Offsets>);

impl PendingLogs {
    /// Replaces the previous hold, since a broker runs one upload at a time.
    pub(crate) fn hold<'a>(&self, captures: impl Iterator<Item = &'a Capture>) -> PendingLogsGuard {
        let offsets = captures.map(|capture| (capture.partition.group, capture.checkpoint.log_start_offset));
        let offsets = Arc::new(Mutex::new(offsets.collect()));
        *self.0.lock() = Arc::downgrade(&offsets);
        PendingLogsGuard(offsets)
    }

    fn offset(&self, partition: &Partition) -> Option<i64> {
        self.0.lock().upgrade().and_then(|offsets| offsets.lock().get(&partition.group).copied())
    }
}

impl PendingLogsGuard {
    pub(crate) fn release(&self, group: GroupId) {
        self.0.lock().remove(&group);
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

    fn needs_local_segments(&self, partition: &Partition) -> bool {
        self.offset(partition).is_some()
    }
}
