//! Requests that wait for memory, in order of arrival.
//!
//! Waiting alone could deadlock, because those who wait hold memory too. So one request at a time
//! may exceed the limit.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(super) struct WaitQueue {
    /// Held by the first request. The lock is fair.
    first: tokio::sync::Mutex<()>,
    released: Notify,
    /// When the latest overdraft stops keeping the next request waiting.
    overdraft_expiry: Mutex<Option<Instant>>,
}

/// The permission to exceed the limit. Dropping it passes it on.
#[derive(Debug)]
pub(super) struct Overdraft {
    queue: Arc<WaitQueue>,
    expiry: Instant,
}

impl WaitQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.first.try_lock().is_ok()
    }

    /// Makes the first request check again.
    pub(super) fn notify(&self) {
        self.released.notify_one();
    }

    /// Calls `grant` once a request fits or gets the overdraft, and before the next is considered.
    /// That overdraft expires after `timeout`, since its work may wait for a client or a partition.
    pub(super) async fn admit<T>(
        self: &Arc<Self>,
        fits: impl Fn() -> bool,
        timeout: impl Fn() -> Duration,
        grant: impl FnOnce(Option<Overdraft>) -> T,
    ) -> T {
        let _first = self.first.lock().await;
        while !fits() {
            match self.start_overdraft(timeout()) {
                Ok(overdraft) => return grant(Some(overdraft)),
                Err(expiry) => _ = tokio::time::timeout_at(expiry.into(), self.released.notified()).await,
            }
        }
        grant(None)
    }

    /// Fails with the time at which the current overdraft expires.
    fn start_overdraft(self: &Arc<Self>, timeout: Duration) -> Result<Overdraft, Instant> {
        let (mut current, now) = (self.overdraft_expiry.lock(), Instant::now());
        match *current {
            Some(expiry) if expiry > now => Err(expiry),
            _ => Ok(Overdraft { queue: self.clone(), expiry: *current.insert(now + timeout) }),
        }
    }
}

impl Drop for Overdraft {
    fn drop(&mut self) {
        self.queue.overdraft_expiry.lock().take_if(|expiry| *expiry == self.expiry);
        self.queue.notify();
    }
}
