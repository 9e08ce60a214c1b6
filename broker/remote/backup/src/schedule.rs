//! The metadata leader's background work: scheduled backups, their expiry, and cleanups.

use std::cell::Cell;
use std::time::{Duration, Instant};

use leat_node::clock::now_ms;
use leat_node::server::Server;

use crate::coordinator::Options;
use crate::jobs::Job;
use crate::participant::SESSION_TIMEOUT;
use crate::service::Service;
use crate::{Error, Result, cleanup};

pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The backoff after a failure, unless the backup interval is shorter.
const RETRY_BACKOFF: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Schedule {
    is_cleanup_due: Cell<bool>,
    /// A broker can still write objects of a failed attempt, until it notices the failure.
    second_cleanup_at: Cell<Option<Instant>>,
}

impl Schedule {
    pub(crate) fn request_cleanup(&self) {
        self.is_cleanup_due.set(true);
    }

    pub(crate) fn on_failed_attempt(&self) {
        self.request_cleanup();
        self.second_cleanup_at.set(Some(Instant::now() + SESSION_TIMEOUT * 4));
    }

    fn take_cleanup(&self) -> bool {
        if self.second_cleanup_at.get().is_some_and(|at| at <= Instant::now()) {
            self.second_cleanup_at.set(None);
            self.request_cleanup();
        }
        self.is_cleanup_due.take()
    }
}

/// Whether this broker leads the metadata, and its scheduled backup has failed again. A single failure
/// is normal when a broker restarts.
pub fn is_schedule_failing(server: &Server) -> bool {
    server.metrics.backup_schedule_failures.get() >= 2
}

pub(crate) async fn run(service: &Service) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(term) = service.leader_term() else {
            continue;
        };
        // The previous leader may have failed during a backup.
        service.schedule.on_failed_attempt();
        service.damage.load(&service.server, term);
        let mut leadership = Leadership { service, term, last_scheduled_ms: None, last_partial_at: None };
        let mut failed_at: Option<Instant> = None;
        while service.check_leader(term).is_ok() {
            let interval = leadership.interval().unwrap_or(Duration::MAX);
            if failed_at.is_none_or(|at| at.elapsed() >= RETRY_BACKOFF.min(interval)) {
                let result = leadership.step().await;
                let result = result.inspect_err(|error| tracing::warn!(%error, "backup maintenance failed; retrying"));
                failed_at = result.is_err().then(Instant::now);
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        service.server.metrics.backup_schedule_failures.set(0);
    }
}

struct Leadership<'a> {
    service: &'a Service,
    term: u64,
    /// The cut of the newest scheduled point, or 0. `None` until it is read from the store.
    last_scheduled_ms: Option<i64>,
    last_partial_at: Option<Instant>,
}

impl Leadership<'_> {
    fn interval(&self) -> Option<Duration> {
        Some(self.service.server.config().leat_backup_interval_ms).filter(|ms| *ms > 0).map(Duration::from_millis)
    }

    /// A failing backup does not prevent the cleanup, nor the reverse.
    async fn step(&mut self) -> Result<()> {
        let backup = self.back_up_if_due().await;
        let failures = &self.service.server.metrics.backup_schedule_failures;
        failures.set(if backup.is_err() && self.interval().is_some() { failures.get() + 1 } else { 0 });
        if matches!(backup, Err(Error::Failed(_))) && is_schedule_failing(&self.service.server) {
            self.back_up_partially_if_due().await;
        }
        if self.service.schedule.take_cleanup() {
            self.clean_up().await.inspect_err(|_| self.service.schedule.request_cleanup())?;
        }
        backup
    }

    async fn back_up_if_due(&mut self) -> Result<()> {
        let last_ms = match self.last_scheduled_ms {
            Some(last_ms) => last_ms,
            None => self.read_last_scheduled_ms().await?,
        };
        self.last_scheduled_ms = Some(last_ms);
        let elapsed = Duration::from_millis(u64::try_from(now_ms().saturating_sub(last_ms)).unwrap_or(0));
        if self.interval().is_some_and(|interval| elapsed >= interval) {
            let job = Job::new("scheduled", &self.service.store);
            let options = Options { is_scheduled: true, ..Options::default() };
            self.last_scheduled_ms = Some(self.service.create(&job, self.term, options).await?.value.created_ms);
            self.service.schedule.request_cleanup();
        }
        Ok(())
    }

    /// One lost partition must not leave all others without a backup. The schedule still counts as failing.
    async fn back_up_partially_if_due(&mut self) {
        let is_due = self.last_partial_at.zip(self.interval()).is_none_or(|(at, interval)| at.elapsed() >= interval);
        if is_due {
            let job = Job::new("scheduled", &self.service.store);
            let options = Options { is_scheduled: true, skips_lost: true, ..Options::default() };
            if self.service.create(&job, self.term, options).await.is_ok() {
                self.last_partial_at = Some(Instant::now());
                self.service.schedule.request_cleanup();
            }
        }
    }

    async fn read_last_scheduled_ms(&self) -> Result<i64> {
        let Service { server, store, .. } = self.service;
        let last_success = &server.metrics.backup_last_success;
        for id in crate::list(store, &server.store_prefix()).await?.into_iter().rev() {
            match crate::load(store, &server.store_prefix(), id).await {
                Ok(manifest) if !manifest.omissions.is_empty() => {}
                Ok(manifest) => {
                    last_success.set(last_success.get().max(manifest.created_ms / 1000));
                    if manifest.is_scheduled {
                        return Ok(manifest.created_ms);
                    }
                }
                Err(error @ Error::Store(_)) => return Err(error),
                Err(error) => tracing::warn!(%id, %error, "cannot read a restore point"),
            }
        }
        Ok(0)
    }

    async fn clean_up(&self) -> Result<()> {
        let _turn = self.service.write_lock.lock().await;
        cleanup::expire(self.service).await?;
        cleanup::sweep(self.service, self.term).await
    }
}
