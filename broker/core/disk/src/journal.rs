//! The journal's two threads: one commits, and one retires generations at a steady pace.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use leat_storage::journal::{CommitStats, Retirement};
use leat_storage::{Error, Journal};

use crate::{Metrics, Pool};

/// The shortest time between commits while writes spread over many logs. A fast disk would otherwise
/// get a write for nearly every record.
const COMMIT_INTERVAL: Duration = Duration::from_micros(1500);

/// A generation ends at this age, which bounds what a replay has to read.
const GENERATION_AGE_MAX: Duration = Duration::from_secs(60);

/// A retirement takes this long, or until the next generation is half full.
const RETIREMENT_DURATION: Duration = Duration::from_secs(20);
const CONCURRENT_SYNCS_MAX: usize = 16;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PACING_INTERVAL: Duration = Duration::from_millis(10);
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// Stops the threads when dropped, which must be after the write threads and before the pool.
#[derive(Debug)]
pub struct JournalThreads {
    journal: Arc<Journal>,
    stop: Sender<()>,
    threads: Vec<JoinHandle<()>>,
}

impl JournalThreads {
    pub fn start(journal: Arc<Journal>, pool: Pool, metrics: Metrics) -> std::io::Result<Self> {
        let (stop, stopped) = channel();
        let mut this = Self { journal: journal.clone(), stop, threads: Vec::new() };
        let retirer = Retirer { journal: journal.clone(), pool: pool.clone(), stopped };
        this.threads.push(pool.spawn_watched("leat-journal".to_owned(), {
            let pool = pool.clone();
            move || commit(&journal, &pool, &metrics)
        })?);
        this.threads.push(pool.spawn_watched("leat-retire".to_owned(), move || retirer.run())?);
        Ok(this)
    }
}

impl Drop for JournalThreads {
    fn drop(&mut self) {
        self.journal.interrupt();
        let _ = self.stop.send(());
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn commit(journal: &Journal, pool: &Pool, metrics: &Metrics) {
    while journal.wait_for_batch() {
        let started = Instant::now();
        match pool.before_background_reads(|| journal.commit()) {
            Ok(CommitStats { appends: 0, .. }) => {}
            Ok(stats) => {
                metrics.syncs.observe(started.elapsed().as_secs_f64());
                // A client that waits for each record, or for a few logs, would only be delayed.
                if stats.appends_to_idle_logs > 1 && 2 * stats.appends_to_idle_logs >= stats.appends {
                    thread::sleep(COMMIT_INTERVAL.saturating_sub(started.elapsed()));
                }
            }
            Err(error) => tracing::warn!(%error, "the journal has failed; each log is synced alone until it recovers"),
        }
    }
}

struct Retirer {
    journal: Arc<Journal>,
    pool: Pool,
    stopped: Receiver<()>,
}

impl Retirer {
    fn run(self) {
        let (mut generation_start, mut pause, mut next_start) = (Instant::now(), Duration::ZERO, Instant::now());
        while self.sleep(pause) {
            if generation_start.elapsed() >= GENERATION_AGE_MAX {
                generation_start = Instant::now();
                self.journal.end_generation();
            }
            let result = if let Some(retirement) = self.journal.start_retirement() {
                generation_start = Instant::now();
                let Some(result) = self.retire(retirement) else { return };
                result
            } else if self.journal.needs_start() && Instant::now() >= next_start {
                next_start = Instant::now() + RETRY_BACKOFF;
                self.journal.start()
            } else {
                Ok(())
            };
            if let Err(error) = &result {
                tracing::warn!(%error, "the journal cannot be reused; once it is full, each log is synced alone");
            }
            pause = if result.is_ok() { POLL_INTERVAL } else { RETRY_BACKOFF };
        }
    }

    /// Returns `None` at a shutdown.
    fn retire(&self, retirement: Retirement<'_>) -> Option<Result<(), Error>> {
        let (started, syncs, mut done) = (Instant::now(), retirement.syncs(), 0);
        while done < syncs.len() {
            let progress = started.elapsed().div_duration_f64(RETIREMENT_DURATION).max(2.0 * self.journal.fill());
            let due = ((progress * syncs.len() as f64).ceil() as usize).clamp(done, syncs.len());
            let next = &syncs[done..due.min(done + CONCURRENT_SYNCS_MAX)];
            for sync in next.iter().skip(1) {
                let sync = sync.clone();
                self.pool.sync(move || sync.run());
            }
            // This waits for those that the pool has started.
            next.iter().for_each(|sync| sync.run());
            done += next.len();
            self.sleep(if done < due { Duration::ZERO } else { PACING_INTERVAL }).then_some(())?;
        }
        Some(retirement.finish())
    }

    /// Returns false at a shutdown.
    fn sleep(&self, duration: Duration) -> bool {
        self.stopped.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)
    }
}
