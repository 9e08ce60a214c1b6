//! The downloads that one Fetch or ShareFetch waits for. A partition whose records are only in the
//! object store counts as empty until its download ends, so it delays no other partition.
//!
//! A download outlives the request, and leaves its block in the cache for the next one.

use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use leat_node::remote_read;
use leat_node::server::Server;
use leat_storage::{Download, Error, LogReader, Pinned};
use tokio::time::Instant;

/// A request waits for one download for each MiB of its size limit, within these bounds. The other
/// partitions have their turn in later requests, since sessions and clients rotate them.
const PENDING_MIN: u64 = 4;
const PENDING_MAX: u64 = 32;

/// A failure is returned no sooner than this, unless there are records to return. Clients repeat a
/// failed fetch immediately.
const FAILURE_DELAY: Duration = Duration::from_millis(250);

/// `K` identifies a partition. Allocates nothing unless a partition needs the store.
pub(crate) struct Downloads<K> {
    started_at: Instant,
    pending_max: usize,
    pending: Vec<(K, Download)>,
    failures: Vec<(K, Error)>,
    /// Keeps the downloaded data in the cache until the request has read it.
    pins: Vec<Pinned>,
}

impl<K: Copy + PartialEq> Downloads<K> {
    pub(crate) fn new(started_at: Instant, bytes_max: u64) -> Self {
        let pending_max = (bytes_max >> 20).clamp(PENDING_MIN, PENDING_MAX) as usize;
        Self { started_at, pending_max, pending: Vec::new(), failures: Vec::new(), pins: Vec::new() }
    }

    /// Whether the request has needed the store.
    pub(crate) fn is_used(&self) -> bool {
        !self.pending.is_empty() || !self.failures.is_empty() || !self.pins.is_empty()
    }

    /// Whether a partition's remote records may be read now, which may start a download. Cached ones
    /// are read even at the limit, since the pending downloads may be waiting for their space.
    pub(crate) fn can_read(&self, key: K, reader: &LogReader, offset: i64) -> bool {
        !self.pending.iter().any(|(pending, _)| *pending == key)
            && (self.pending.len() < self.pending_max || !reader.needs_download(offset))
    }

    /// Why the partition could not be read from the store. It is not tried again in this request.
    pub(crate) fn failure(&self, key: K) -> Option<&Error> {
        self.failures.iter().find(|(failed, _)| *failed == key).map(|(_, error)| error)
    }

    /// Records a read's error, for which `remote_read::is_remote` holds.
    pub(crate) fn add(&mut self, key: K, error: Error) {
        match error {
            Error::NotCached(download) => self.pending.push((key, download)),
            error => self.failures.push((key, error)),
        }
    }

    /// When a request that has no records yet must respond; `None` if it waits for nothing here.
    /// A download extends the client's `deadline`, which may be too short for any store.
    pub(crate) fn deadline(&self, server: &Server, deadline: Instant) -> Option<Instant> {
        let remote_wait = || Duration::from_millis(server.config().remote_fetch_max_wait_ms);
        match (self.pending.is_empty(), self.failures.is_empty()) {
            (true, true) => None,
            (true, false) => Some(self.started_at + FAILURE_DELAY),
            (false, true) => Some(deadline.max(self.started_at + remote_wait())),
            (false, false) => Some(self.started_at + remote_wait().max(FAILURE_DELAY)),
        }
    }

    /// Waits until at least one download has ended; forever if none is pending. Cancel safe.
    pub(crate) async fn next(&mut self) {
        let any_ended = std::future::poll_fn(|context| {
            let count = self.pending.len();
            self.pending.retain_mut(|(key, download)| {
                match download.poll_unpin(context) {
                    Poll::Pending => return true,
                    Poll::Ready(Ok(pinned)) => self.pins.push(pinned),
                    Poll::Ready(Err(error)) => self.failures.push((*key, error)),
                }
                false
            });
            if self.pending.len() < count { Poll::Ready(()) } else { Poll::Pending }
        });
        remote_read::poll_regularly(any_ended).await;
    }
}
