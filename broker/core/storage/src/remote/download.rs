//! The handles with which a reader waits for remote data, and keeps it until it has read it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use super::cache::Cache;
use super::slots::Key;
use crate::error::{Error, Result};

/// How long [`Download::wait`] waits for space in the cache.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// A download in progress, or one that waits for space in the cache. As a future it needs no
/// runtime and has no timeout. Polling it shows that the reader has nothing else to read, which
/// lets it evict more.
/// Dropping it cancels the download only if that has not started and nobody else waits for it.
#[derive(Debug, Clone)]
pub struct Download(Pinned);

/// Keeps downloaded data in the cache. Once the data has been read, or was left unread for five
/// seconds, it is evicted if no other download could start otherwise. It is therefore safe to wait
/// for one download while holding the result of another.
#[derive(Debug, Clone)]
pub struct Pinned(Arc<PinGuard>);

#[derive(Debug)]
struct PinGuard {
    cache: Arc<Cache>,
    key: Key,
    id: u64,
}

impl Download {
    /// How often to poll without a wakeup: nothing signals that other readers have stalled.
    pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

    pub(super) fn new(cache: Arc<Cache>, key: Key, id: u64) -> Self {
        Self(Pinned(Arc::new(PinGuard { cache, key, id })))
    }

    /// Blocks until the download ends. Only for threads that serve nothing else.
    ///
    /// # Errors
    /// [`Error::Remote`] if it fails, or if the cache has no space for 30 seconds.
    pub fn wait(mut self) -> Result<Pinned> {
        let (waker, start) = (Waker::from(Arc::new(ThreadWaker(thread::current()))), Instant::now());
        loop {
            if let Poll::Ready(result) = Pin::new(&mut self).poll(&mut Context::from_waker(&waker)) {
                return result;
            }
            let PinGuard { cache, key, .. } = &*self.0.0;
            if start.elapsed() >= QUEUE_TIMEOUT && cache.update(|slots, _| slots.is_queued(key)) {
                let what = "other reads occupy the cache; retry, or raise leat.remote.cache.bytes";
                return Err(Error::remote(key.group, &key.chunk, what));
            }
            thread::park_timeout(Self::POLL_INTERVAL);
        }
    }
}

impl Future for Download {
    type Output = Result<Pinned>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let PinGuard { cache, key, id } = &*self.0.0;
        let result = cache.update(|slots, _| slots.poll(key, *id, context.waker()));
        result.map_ok(|()| self.0.clone()).map_err(|what| Error::remote(key.group, &key.chunk, what))
    }
}

impl Drop for PinGuard {
    fn drop(&mut self) {
        self.cache.update(|slots, _| slots.unpin(&self.key, self.id));
    }
}

struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
