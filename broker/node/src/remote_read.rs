//! Reads of a log that may need the object store. A `LogReader` never waits for the store: it starts
//! a download and returns `Error::NotCached`, and the read has to be repeated.
//!
//! A lookup is repeated by [`on_pool`]. A scan, which would start over for each block, runs on a
//! thread of its own, where [`step`] waits. Neither holds a shard or a thread of the disk pool.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use leat_disk::Pool;
use leat_storage::{Download, Error};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::clock::now_ms;
use crate::partition::Partition;

/// The most downloads for one call of a reader, which needs a few footers and blocks. They stay
/// pinned until it succeeds, so that it does so with any size of the cache.
const DOWNLOADS_MAX: usize = 64;

/// The most scans of this process that wait for the store at once. Further ones queue.
static SCAN_THREADS: Semaphore = Semaphore::const_new(32);

/// An outage of the store fails every request, so only one failure in this interval is logged.
const WARNING_INTERVAL_MS: i64 = 10_000;

thread_local! {
    static CAN_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Why a read has no result.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The download continues, so a later read may succeed.
    #[error("the object store did not respond in time")]
    TimedOut,
    #[error("the broker is shutting down")]
    Stopping,
    #[error(transparent)]
    Storage(#[from] Error),
}

/// Whether a read failed only because of the object store, and says nothing about the local log.
pub fn is_remote(error: &Error) -> bool {
    matches!(error, Error::NotCached(_) | Error::Remote { .. })
}

/// Runs `read` on the disk pool, and again after each download that it needs. The deadline applies
/// only to downloads.
pub async fn on_pool<T: Send + 'static>(
    pool: &Pool,
    deadline: Instant,
    read: impl Fn() -> Result<T, Error> + Send + Sync + 'static,
) -> Result<T, ReadError> {
    let (read, mut pins) = (Arc::new(read), Vec::new());
    loop {
        let ((reply, result), read) = (oneshot::channel(), read.clone());
        // The caller may have stopped waiting.
        pool.spawn(move || drop(reply.send(read())));
        match result.await.map_err(|_| ReadError::Stopping)? {
            Err(Error::NotCached(download)) if pins.len() < DOWNLOADS_MAX => {
                pins.push(timeout_at(deadline, poll_regularly(download)).await.map_err(|_| ReadError::TimedOut)??);
            }
            result => return Ok(result?),
        }
    }
}

/// Waits for a future that depends on downloads: see [`Download::POLL_INTERVAL`].
pub async fn poll_regularly<F: Future + Unpin>(mut downloads: F) -> F::Output {
    loop {
        // Boxed, so that the timer does not enlarge the future of every fetch.
        if let Ok(output) = Box::pin(timeout(Download::POLL_INTERVAL, &mut downloads)).await {
            return output;
        }
    }
}

/// Runs a scan on a new thread, on which [`step`] waits for downloads.
///
/// # Errors
/// The thread could not be started, or the scan panicked.
pub async fn on_own_thread<T: Send + 'static>(scan: impl FnOnce() -> T + Send + 'static) -> std::io::Result<T> {
    let permit = SCAN_THREADS.acquire().await.map_err(std::io::Error::other)?;
    let (reply, result) = oneshot::channel();
    std::thread::Builder::new().name("leat-remote-scan".into()).spawn(move || {
        allow_blocking();
        // The caller may have stopped waiting.
        drop((reply.send(scan()), permit));
    })?;
    result.await.map_err(std::io::Error::other)
}

/// Makes [`step`] wait on the calling thread, which must have no other work.
pub fn allow_blocking() {
    CAN_BLOCK.set(true);
}

/// One call of a reader within a scan. On a thread that can block, it waits for the downloads, each
/// of which ends within the store's timeout. On any other it returns `Error::NotCached`.
pub fn step<T>(read: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let mut pins = Vec::new();
    loop {
        match read() {
            Err(Error::NotCached(download)) if CAN_BLOCK.get() && pins.len() < DOWNLOADS_MAX => {
                pins.push(download.wait()?);
            }
            result => return result,
        }
    }
}

/// Logs that a read of the object store failed, unless another failure was logged recently.
pub fn log_failure(partition: &Partition, error: &dyn std::error::Error) {
    static WARNED_MS: AtomicI64 = AtomicI64::new(0);
    let now_ms = now_ms();
    let if_due = |warned_ms: i64| ((now_ms - warned_ms).abs() >= WARNING_INTERVAL_MS).then_some(now_ms);
    if WARNED_MS.fetch_update(Ordering::Relaxed, Ordering::Relaxed, if_due).is_ok() {
        tracing::warn!(partition = %partition.dir_name(), %error, "failed to read from the object store");
    }
}
