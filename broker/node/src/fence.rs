//! Whether this broker is fenced: unable to follow the cluster, so that clients should use another.
//! This state only restricts what Raft allows.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;

/// Why a broker is fenced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FenceReason {
    #[error("it cannot reach a majority of the metadata voters")]
    NoMajority,
    #[error("its disk does not complete writes")]
    DiskFailed,
}

#[derive(Debug, Default)]
pub struct Fence {
    reason: ArcSwapOption<FenceReason>,
    /// The brokers that may have formed a metadata majority without this one. Partitions with a
    /// replica on one of them are suspended, because it may have survived a forced recovery.
    pub(crate) cut_off_from: ArcSwap<BTreeSet<i32>>,
    pub(crate) needs_restart: AtomicBool,
    /// The start of the first disk probe since the last one that succeeded.
    probing_since: Mutex<Option<Instant>>,
    probe_duration: Mutex<Option<Duration>>,
}

impl Fence {
    /// `None` unless the broker is fenced.
    pub fn reason(&self) -> Option<FenceReason> {
        self.reason.load().as_deref().copied()
    }

    /// Whether the metadata log or the hard states have failed, which only a start opens again.
    pub fn needs_restart(&self) -> bool {
        self.needs_restart.load(Ordering::Relaxed)
    }

    /// Runs a periodic write, which reveals a failed disk even if no partition writes.
    pub fn probe_disk(
        &self,
        write: impl FnOnce() -> Result<(), leat_storage::Error>,
    ) -> Result<(), leat_storage::Error> {
        let started_at = Instant::now();
        self.probing_since.lock().get_or_insert(started_at);
        let result = write();
        *self.probe_duration.lock() = Some(started_at.elapsed());
        if result.as_ref().err().is_none_or(|error| error.is_retryable()) {
            *self.probing_since.lock() = None;
        }
        result
    }

    /// How long the last disk probe took.
    pub(crate) fn probe_duration(&self) -> Option<Duration> {
        *self.probe_duration.lock()
    }

    /// Whether disk probes have been hanging or failing for longer than `timeout`.
    pub(crate) fn is_disk_probe_overdue(&self, timeout: Duration) -> bool {
        self.probing_since.lock().is_some_and(|since| since.elapsed() > timeout)
    }

    pub(crate) fn set(&self, reason: Option<FenceReason>) {
        self.reason.store(reason.map(Into::into));
    }
}
