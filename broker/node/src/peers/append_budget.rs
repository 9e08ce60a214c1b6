//! Bounds the memory of the entries that leaders have sent, and that are not synced yet. Raft limits
//! them only for each group, so a broker that catches up would hold the backlog of all.
//!
//! A connection is not read while the budget is exhausted. If the disk hangs or is full, appends are
//! dropped instead, so that control entries get through, and those of the metadata, which earlier
//! releases send on the same connection. Raft sends them again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// After this wait, a connection drops appends.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// It then reads 10 MB a second, which limits what leaders spend on sending them again.
const DROP_DELAY_PER_BYTE: Duration = Duration::from_nanos(100);

/// Appends up to this size are not counted. They may be what frees a full disk.
const EXEMPT_BYTES_MAX: usize = 256;

const COPIED_BYTES_MAX: usize = 32 << 10;

/// One connection's handle to the broker's budget. Clone it for another.
#[derive(Debug, Clone)]
pub struct AppendBudget {
    available: Arc<Semaphore>,
    bytes: u32,
    is_dropping: bool,
    owed_delay: Duration,
}

/// Keep this until the entries are synced or discarded.
#[derive(Debug, Default)]
pub struct AppendPermit {
    bytes: Option<OwnedSemaphorePermit>,
    /// Half of the budget is used, so even a relaxed topic must not defer the sync.
    pub(crate) is_scarce: bool,
}

impl AppendPermit {
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_none()
    }
}

impl AppendBudget {
    pub fn new(bytes: u64) -> Self {
        let bytes = bytes.min(1 << 30) as u32;
        Self {
            available: Arc::new(Semaphore::new(bytes as usize)),
            bytes,
            is_dropping: false,
            owed_delay: Duration::ZERO,
        }
    }

    /// Copies a payload that could hold its whole read buffer for long, while the rest of that is dropped.
    pub(super) fn unshare(&self, payload: Bytes) -> Bytes {
        if self.is_dropping && payload.len() <= COPIED_BYTES_MAX { Bytes::copy_from_slice(&payload) } else { payload }
    }

    /// `None` if the append is to be dropped.
    pub(super) async fn acquire(&mut self, len: usize) -> Option<AppendPermit> {
        if len <= EXEMPT_BYTES_MAX {
            return Some(AppendPermit::default());
        }
        // Deferred syncs can hold the other half.
        let len = len.min(self.bytes as usize / 2) as u32;
        let mut bytes = self.available.clone().try_acquire_many_owned(len).ok();
        if bytes.is_none() {
            self.owed_delay += if self.is_dropping { DROP_DELAY_PER_BYTE * len } else { WAIT_MAX };
            // A timer would round a short delay up.
            if self.owed_delay >= Duration::from_millis(10) {
                let acquired =
                    timeout(std::mem::take(&mut self.owed_delay), self.available.clone().acquire_many_owned(len));
                bytes = acquired.await.ok().and_then(Result::ok);
            }
        }
        self.is_dropping = bytes.is_none();
        let is_scarce = self.available.available_permits() < self.bytes as usize / 2;
        bytes.is_some().then_some(AppendPermit { bytes, is_scarce })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn appends_wait_for_a_slow_disk_and_are_dropped_while_it_hangs() {
        let mut budget = AppendBudget::new(4000);
        let (first, oversized) = (budget.acquire(2000).await.unwrap(), budget.acquire(9000).await.unwrap());
        assert!(!first.is_scarce && oversized.is_scarce);
        let (third, ()) = tokio::join!(biased; budget.acquire(2000), async { drop(first) });
        assert!(third.is_some() && budget.acquire(1000).await.is_none());
        assert!(budget.acquire(1000).now_or_never().unwrap().is_none() && budget.acquire(70).await.is_some());
        let shared = Bytes::from(vec![7; 70]);
        assert_ne!(budget.unshare(shared.clone()).as_ptr(), shared.as_ptr());
        drop(third);
        assert!(budget.acquire(1000).await.is_some());
    }
}
