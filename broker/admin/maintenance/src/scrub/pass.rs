//! The periodic pass over all local logs, in the order of their groups. It resumes after a restart.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_disk::throttle::Throttle;
use leat_node::clock::now_ms;
use leat_node::partition::{Partition, State};
use leat_node::server::Server;
use leat_storage::scrub::{Cursor, IdentityFiles, LogScrub};

use super::findings::Findings;
use super::{CHECK_INTERVAL, ReplicaScrub, STEP_COST_BYTES_MIN, compare, pace};

/// Leaves the disk to the replicas that open and catch up after a start.
const START_DELAY: Duration = Duration::from_secs(5);

/// Passes start this many times their duration apart, so small logs are verified often at little
/// cost. `leat.scrub.interval.ms` is the upper bound.
const PERIOD_FACTOR: u32 = 10;
const PERIOD_MIN: Duration = Duration::from_secs(30);

/// A snapshot reuses the segments that were not verified yet, so a replaced log is verified again. The
/// limit keeps one failing log from starving the others.
const ATTEMPTS_MAX: usize = 16;

/// For this long after the start of a full pass or of the broker, passes skip the segments that were
/// written since then. `leat.scrub.interval.ms` is the upper bound.
const FULL_PASS_PERIOD: Duration = Duration::from_secs(600);

const CURSOR_SAVE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Scrubber {
    server: Arc<Server>,
    /// `None` between passes.
    cursor: Option<Cursor>,
    saved_at: Instant,
    /// When the last full pass started, also in Unix milliseconds.
    full_pass_at: (Instant, i64),
    throttle: Throttle,
    findings: Findings,
    identity: IdentityFiles,
}

impl Scrubber {
    pub(super) fn new(server: Arc<Server>) -> Self {
        let cursor = Cursor::load(&server.env, &server.directory).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not read the scrubber's progress; starting a new pass");
            None
        });
        let now = Instant::now();
        let identity = IdentityFiles::load(&server.env, &server.directory);
        Self {
            server,
            cursor,
            identity,
            saved_at: now,
            full_pass_at: (now, now_ms()),
            throttle: Throttle::new(now),
            findings: Findings::default(),
        }
    }

    pub(super) async fn run(&mut self) {
        let (mut started, mut period) = (Instant::now(), START_DELAY);
        loop {
            let interval = Duration::from_millis(self.server.config().leat_scrub_interval_ms);
            if self.is_enabled() && started.elapsed() >= period.min(interval) {
                // A resumed pass has not seen what happened to the other logs during the downtime.
                let is_resumed = self.cursor.is_some();
                started = Instant::now();
                self.repair_identity();
                let full_pass_at = if self.is_full_pass_due() { (started, now_ms()) } else { self.full_pass_at };
                self.pass().await;
                self.full_pass_at = full_pass_at;
                period = if is_resumed { Duration::ZERO } else { PERIOD_MIN.max(started.elapsed() * PERIOD_FACTOR) };
            }
            self.findings.report(&self.server, self.cursor);
            tokio::time::sleep(CHECK_INTERVAL.min(interval)).await;
        }
    }

    pub(super) fn repair_identity(&self) {
        if let Err(error) = self.identity.repair(&self.server.env) {
            tracing::error!(%error, "could not replace a corrupt file that the next start needs");
        }
    }

    fn is_full_pass_due(&self) -> bool {
        let interval = Duration::from_millis(self.server.config().leat_scrub_interval_ms);
        self.full_pass_at.0.elapsed() >= FULL_PASS_PERIOD.min(interval)
    }

    fn is_enabled(&self) -> bool {
        self.server.config().leat_scrub_bytes_per_second > 0
    }

    async fn pass(&mut self) {
        let server = self.server.clone();
        let mut groups: Vec<_> = server.partitions.all().iter().chain([&server.metadata]).map(|it| it.group).collect();
        groups.sort_unstable();
        let first = self.cursor.unwrap_or(Cursor { group: groups[0], offset: 0, started_ms: now_ms() });
        self.saved_at = Instant::now();
        for group in groups.into_iter().filter(|group| *group >= first.group) {
            // A partition that was never written to stays closed.
            let has_log =
                |it: &Arc<Partition>| it.state() != State::Closed || server.directory.join(it.dir_name()).exists();
            if let Some(partition) = server.partition_of(group).filter(has_log) {
                let mut offset = if group == first.group { first.offset } else { 0 };
                for _ in 0..ATTEMPTS_MAX {
                    let log_id = partition.log_id();
                    self.scrub(&partition, Cursor { group, offset, ..first }).await;
                    if partition.log_id() == log_id || partition.is_removed() {
                        break;
                    }
                    offset = 0;
                }
            }
            if !self.is_enabled() {
                return;
            }
        }
        self.cursor = None;
        self.save_cursor();
        self.findings.report(&server, None);
        server.metrics.scrub_passes.inc();
    }

    async fn scrub(&mut self, partition: &Arc<Partition>, start: Cursor) {
        let server = self.server.clone();
        let mut scrub = ReplicaScrub::start(&server, partition, start.offset).await;
        if let Some(log) = scrub.log.as_mut().filter(|_| !self.is_full_pass_due()) {
            log.skip_written_since(self.full_pass_at.1);
        }
        let mut has_skipped = false;
        let mut comparison = compare::Comparison::new(&server, partition);
        while self.is_enabled()
            && let Some(step) = scrub.step()
        {
            has_skipped |= step.has_skipped;
            comparison.add(&step).await;
            self.cursor = Some(Cursor { offset: scrub.log.as_ref().map_or(0, LogScrub::offset), ..start });
            if self.saved_at.elapsed() >= CURSOR_SAVE_INTERVAL {
                self.save_cursor();
            }
            self.findings.report(&server, self.cursor);
            let rate = || server.config().leat_scrub_bytes_per_second;
            pace(&mut self.throttle, step.bytes.max(STEP_COST_BYTES_MIN), rate).await;
        }
        // An earlier finding may concern a skipped segment.
        let has_diverged = comparison.has_diverged().filter(|has_diverged| *has_diverged || !has_skipped);
        if !has_skipped || scrub.has_failed || has_diverged.is_some() {
            self.findings.record(partition, scrub.has_failed, has_diverged);
        }
    }

    pub(super) fn save_cursor(&mut self) {
        self.saved_at = Instant::now();
        let (env, directory) = (&self.server.env, &self.server.directory);
        let saved = match self.cursor {
            Some(cursor) => cursor.save(env, directory),
            None => Cursor::remove(env, directory),
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "could not save the scrubber's progress");
        }
    }
}
