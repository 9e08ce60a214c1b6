//! Detects requests that never get a response. There should be none: each one is a bug.
//!
//! A handler sets its request's deadline. If the client requests a wait, as in a long poll, the
//! request is not late before that time is over.

use std::sync::atomic::{AtomicI16, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use leat_protocol::ApiKey;
use parking_lot::Mutex;

/// How long a request may take if its handler sets no timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A request that is late by this much counts as overdue.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Consecutive checks that must find a request late. After a process was suspended, its first check
/// finds every request late.
const LATE_CHECKS_BEFORE_OVERDUE: u64 = 3;

/// Watches the pending requests of all connections of a broker.
#[derive(Debug)]
pub struct OverdueDetector {
    started_at: Instant,
    pending_requests: Mutex<Vec<Weak<PendingRequest>>>,
}

/// The request that a connection responds to next.
#[derive(Debug, Default)]
pub struct PendingRequest {
    /// When the response is due, in ms since `OverdueDetector::started_at`; 0 if there is no
    /// request.
    deadline_ms: AtomicU64,
    api: AtomicI16,
    /// Consecutive checks that found the request late.
    late_checks: AtomicU64,
}

impl Default for OverdueDetector {
    fn default() -> OverdueDetector {
        OverdueDetector { started_at: Instant::now(), pending_requests: Mutex::default() }
    }
}

impl OverdueDetector {
    /// Registers a connection. It is checked until the returned value is dropped.
    pub fn watch(&self) -> Arc<PendingRequest> {
        let pending = Arc::default();
        self.pending_requests.lock().push(Arc::downgrade(&pending));
        pending
    }

    /// Records that a request starts at `now`.
    pub fn start(&self, pending: &PendingRequest, now: Instant) {
        self.set_timeout(pending, now, DEFAULT_TIMEOUT);
    }

    /// Sets the request's deadline to `now + timeout`.
    pub fn set_timeout(&self, pending: &PendingRequest, now: Instant, timeout: Duration) {
        pending.deadline_ms.store(self.ms(now + timeout), Ordering::Relaxed);
    }

    /// Checks all connections. Returns the API keys of the overdue requests; each request is
    /// reported only once.
    pub fn check(&self, now: Instant) -> Vec<i16> {
        let (now, mut overdue_apis) = (self.ms(now), Vec::new());
        self.pending_requests.lock().retain(|pending| {
            let Some(pending) = pending.upgrade() else { return false };
            let deadline_ms = pending.deadline_ms.load(Ordering::Relaxed);
            if deadline_ms == 0 || now < deadline_ms + ms(GRACE_PERIOD) {
                pending.late_checks.store(0, Ordering::Relaxed);
            } else if pending.late_checks.fetch_add(1, Ordering::Relaxed) + 1 == LATE_CHECKS_BEFORE_OVERDUE {
                overdue_apis.push(pending.api.load(Ordering::Relaxed));
            }
            true
        });
        overdue_apis
    }

    fn ms(&self, at: Instant) -> u64 {
        ms(at.duration_since(self.started_at)).max(1)
    }
}

impl PendingRequest {
    pub fn set_api(&self, api: ApiKey) {
        self.api.store(api as i16, Ordering::Relaxed);
    }

    /// Records that the request has its response, and that the connection has no other request in
    /// flight.
    pub fn finish(&self) {
        self.deadline_ms.store(0, Ordering::Relaxed);
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_overdue_after_its_timeout_and_the_grace_period() {
        let overdue = OverdueDetector::default();
        let (pending, started) = (overdue.watch(), Instant::now());
        let checks =
            |seconds: u64| [0, 1, 2, 3].map(|more| overdue.check(started + Duration::from_secs(seconds + more)).len());
        overdue.start(&pending, started);
        overdue.set_timeout(&pending, started, Duration::from_secs(60));
        assert_eq!(checks(60), [0; 4], "it may still come");
        assert_eq!(checks(71), [0, 0, 1, 0], "reported once, and not at the first check");
        overdue.start(&pending, started + Duration::from_secs(80));
        assert_eq!(checks(90), [0; 4], "another request");
        pending.finish();
        assert_eq!(checks(900), [0; 4], "a completed request");
        drop(pending);
        overdue.check(started);
        assert!(overdue.pending_requests.lock().is_empty(), "a connection that has ended");
    }
}
