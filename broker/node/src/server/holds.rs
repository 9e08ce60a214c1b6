//! Combines the [retention holds](crate::holds) of all readers, for whatever removes records.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::RwLockReadGuard;

use super::Server;
use crate::holds::{Removal, RetentionHold};
use crate::partition::Partition;

/// How far the holds let the log start advance. No pipeline starts in the partition while this
/// exists, so keep it until the new log start is committed.
#[derive(Debug)]
pub struct TrimLimit<'a> {
    /// See [`Server::first_held_offset`].
    pub offset: Option<i64>,
    _guard: RwLockReadGuard<'a, ()>,
}

impl Partition {
    /// Waits for the trims that have not seen a hold that was added before this call.
    pub async fn wait_for_trims(&self) {
        drop(self.trim_lock.write().await);
    }
}

impl Server {
    /// Registers a retention hold. Call this before retention and compaction start.
    pub fn add_hold(&self, hold: Arc<dyn RetentionHold>) {
        self.retention_holds.lock().push(hold);
    }

    /// Whether a retention hold suspends the local retention of a tiered partition.
    pub fn holds_local_segments(&self, partition: &Partition) -> bool {
        self.retention_holds.lock().iter().any(|hold| hold.needs_local_segments(partition))
    }

    /// The offsets from which running readers replay the partition after a restart; `None` if they
    /// cannot be determined now.
    pub async fn replay_offsets(&self, partition: &Arc<Partition>) -> Option<Vec<i64>> {
        self.first_held_offset(partition).await?;
        let image = self.image();
        Some(self.retention_holds.lock().iter().flat_map(|hold| hold.replay_offsets(&image, partition)).collect())
    }

    /// Has the readers of a partition release the records before `offset`, and waits for them until
    /// `deadline` at most. Returns [`Server::first_held_offset`].
    pub async fn release_records(
        &self,
        partition: &Arc<Partition>,
        offset: i64,
        removal: Removal,
        deadline: Instant,
    ) -> Option<i64> {
        const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);
        let holds = self.retention_holds.lock().clone();
        loop {
            let (held_offset, mut is_pending) = (self.first_held_offset(partition).await?, false);
            for hold in &holds {
                is_pending |= hold.release(partition, offset, removal).await;
            }
            if held_offset >= offset {
                return Some(held_offset);
            }
            if !is_pending || Instant::now() >= deadline {
                return self.first_held_offset(partition).await;
            }
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }
    }

    /// How far the holds let a partition without records drop the entries before `index`. Call this while there is a
    /// [`TrimLimit`] with an offset.
    pub async fn release_entries(&self, partition: &Arc<Partition>, index: u64) -> u64 {
        let (holds, mut first) = (self.retention_holds.lock().clone(), index);
        for hold in holds {
            first = first.min(hold.release_entries(partition, index).await);
        }
        first
    }

    /// The lowest offset of the partition that any retention hold needs; `i64::MAX` if there is
    /// none. `None` if that cannot be determined now; then nothing may be deleted.
    pub async fn first_held_offset(&self, partition: &Arc<Partition>) -> Option<i64> {
        let (holds, image) = (self.retention_holds.lock().clone(), self.image());
        let mut first = i64::MAX;
        for hold in holds {
            first = first.min(hold.first_offset(&image, &self.pool, partition).await?);
        }
        Some(first)
    }

    /// Checks the holds for a trim. Call [`Server::release_records`] first, since it can wait for a
    /// pipeline to start.
    pub async fn trim_limit<'a>(&self, partition: &'a Arc<Partition>) -> TrimLimit<'a> {
        let _guard = partition.trim_lock.read().await;
        TrimLimit { offset: self.first_held_offset(partition).await, _guard }
    }
}
