//! Decides whether a failed request is retried, and when. Every request gets a few quick attempts.
//! That of a job, such as a backup, also waits for the end of an outage.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::error::Failure;

/// The backoff doubles with each attempt, so the quick ones take at most 1.6 s in total.
const QUICK_ATTEMPTS_MAX: u32 = 6;
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// A job reports that it waits once a request has failed for this long.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// What the requests of one job share.
#[derive(Default)]
pub(crate) struct JobRetries {
    /// How long one request is retried.
    period: Duration,
    /// The client's flag. Until it is set, an unreachable store is more likely misconfigured than down.
    was_reached: Arc<AtomicBool>,
    /// Set from the end of a request's period until the next success, so that the requests with
    /// which a job handles its failure do not wait again.
    has_timed_out: AtomicBool,
    /// Owned by the requests that wait.
    outage: Mutex<Weak<String>>,
}

impl JobRetries {
    pub(crate) fn new(period: Duration, was_reached: Arc<AtomicBool>) -> Self {
        Self { period, was_reached, ..Self::default() }
    }

    pub(crate) fn outage(&self) -> Option<String> {
        self.outage.lock().upgrade().map(|outage| String::clone(&outage))
    }

    fn waits_after(&self, failure: &Failure, elapsed: Duration) -> bool {
        let is_outage = match failure {
            Failure::Unavailable(_) => true,
            Failure::Transient(_) | Failure::Inaccessible(_) => self.was_reached.load(Ordering::Relaxed),
            Failure::NotFound
            | Failure::Exists
            | Failure::Unexpected(_)
            | Failure::Permanent(_)
            | Failure::Media(_) => false,
        };
        let is_late = elapsed >= self.period;
        is_outage && !self.has_timed_out.fetch_or(is_late, Ordering::Relaxed) && !is_late
    }

    /// Logs an outage once, however many requests wait.
    fn report_outage(&self, failure: &Failure) -> Arc<String> {
        let mut current = self.outage.lock();
        current.upgrade().unwrap_or_else(|| {
            let outage = Arc::new(format!("the object store, for up to {} s: {failure}", self.period.as_secs()));
            tracing::warn!("waiting for {outage}");
            *current = Arc::downgrade(&outage);
            outage
        })
    }
}

/// The attempts of one request.
pub(crate) struct Retry {
    started_at: Instant,
    failures: u32,
    /// No quick attempt starts later than this. It allows one retry after a timeout.
    quick_period: Duration,
    job: Option<Arc<JobRetries>>,
    outage: Option<Arc<String>>,
}

impl Retry {
    pub(crate) fn start(timeout: Duration, job: Option<Arc<JobRetries>>) -> Self {
        Self { started_at: Instant::now(), failures: 0, quick_period: timeout.saturating_mul(2), job, outage: None }
    }

    pub(crate) fn on_success(&self) {
        if let Some(job) = &self.job {
            job.has_timed_out.store(false, Ordering::Relaxed);
        }
    }

    /// The time until the next attempt; `None` if the request has failed.
    pub(crate) fn backoff(&mut self, failure: &Failure) -> Option<Duration> {
        let backoff = BACKOFF_MIN.saturating_mul(2u32.saturating_pow(self.failures)).min(BACKOFF_MAX);
        self.failures = self.failures.saturating_add(1);
        let elapsed = self.started_at.elapsed();
        let is_quick = !matches!(failure, Failure::NotFound | Failure::Inaccessible(_) | Failure::Permanent(_))
            && self.failures < QUICK_ATTEMPTS_MAX
            && elapsed < self.quick_period;
        let job = self.job.as_ref().filter(|job| job.waits_after(failure, elapsed));
        self.outage = job.filter(|_| elapsed >= REPORT_DELAY).map(|job| job.report_outage(failure));
        (is_quick || job.is_some()).then(|| backoff.mul_f64(rand::random_range(0.5..1.0)))
    }

    pub(crate) fn is_in_outage(&self) -> bool {
        self.outage.is_some()
    }
}
