//! Makes failed records visible to an application that does not await their deliveries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leat_protocol::Str;
use parking_lot::Mutex;

use crate::Error;
use crate::log_limit::{LogLimit, warn_limited};

/// The failed batches of a producer and its clones.
#[derive(Debug, Default)]
pub(super) struct Failures {
    log_limit: Arc<LogLimit>,
    /// Their number, and the last error.
    latest: Mutex<(u64, Option<Error>)>,
    /// How many of them any clone has returned.
    reported: AtomicU64,
}

impl Failures {
    pub(super) fn new(log_limit: Arc<LogLimit>) -> Arc<Self> {
        Arc::new(Self { log_limit, ..Self::default() })
    }

    /// Called after an abort, which has settled the transaction's records.
    pub(super) fn clear(&self) {
        self.latest.lock().1 = None;
    }

    pub(super) fn record(&self, topic: &Str, error: &Error) {
        // The end of a transaction reports its records, and a dropped producer logs its own warning.
        if !error.requires_abort() && *error != Error::Closed {
            warn_limited!(self.log_limit, format_args!("{topic} {:?}", error.code()), %error, %topic, "records were not delivered");
        }
        let mut latest = self.latest.lock();
        *latest = (latest.0 + 1, Some(error.clone()));
    }
}

/// The failures that one clone of a producer has returned. No clone can take a failure from another.
#[derive(Debug)]
pub(super) struct FailureCursor {
    failures: Arc<Failures>,
    reported: AtomicU64,
}

impl FailureCursor {
    pub(super) fn new(failures: &Arc<Failures>) -> Self {
        Self { failures: failures.clone(), reported: failures.reported.load(Ordering::Relaxed).into() }
    }

    /// Runs `wait`, and returns the last of the failures that were unreported at its start or occur
    /// during it.
    pub(super) async fn check_after(&self, wait: impl Future<Output = ()>) -> Result<(), Error> {
        let reported = self.reported.load(Ordering::Relaxed);
        wait.await;
        let (count, error) = self.failures.latest.lock().clone();
        self.reported.fetch_max(count, Ordering::Relaxed);
        self.failures.reported.fetch_max(count, Ordering::Relaxed);
        error.filter(|_| count > reported).map_or(Ok(()), Err)
    }
}

impl Clone for FailureCursor {
    fn clone(&self) -> Self {
        Self::new(&self.failures)
    }
}
