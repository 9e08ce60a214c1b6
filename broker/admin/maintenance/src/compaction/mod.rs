//! Compaction: one thread cleans the partitions that are due, dirtiest first, in small steps.
//!
//! All large reads and writes happen here, never on a shard or a write thread. Those only save the
//! checkpoint that a pass needs and swap in the segments that it produces.

mod aborted;

use std::collections::HashSet;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use leat_config::{Config, TopicConfig};
use leat_replica::producers::ProducerState;
use leat_storage::compact::{self, CompactionRequest, Limit, Outcome, Step};
use leat_storage::{Checkpoint, Compaction, Env, Error, GroupId};
use tokio::sync::watch;
use uuid::Uuid;

use leat_disk::background::{self, IdlePool};
use leat_disk::throttle::Throttle;
use leat_node::holds::Removal;
use leat_node::partition::{LogId, Partition, State};
use leat_node::server::Server;
use leat_node::shard::log_config;

pub use self::aborted::handle_clean_end;

/// The thread's nice value. It gives the threads that serve clients priority over compaction, even
/// if [`IdlePool`] runs the work on this thread.
const CLEANER_NICE_VALUE: i32 = 10;

/// The minimum CPU share for compaction, as far as its priority allows. With less, it might never
/// keep up with new records.
const CPU_SHARE_MIN: f64 = 0.5;

/// Bytes read and written in one step, during which other threads may have to wait.
const STEP_BYTES: u64 = 64 << 10;
/// Bytes that the background thread reads and writes per job, in steps. Large enough to amortize
/// the handoff.
const IDLE_POOL_JOB_BYTES: u64 = 2 << 20;

/// How long one search for the dirtiest partition waits for pipelines to release closed segments.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the thread, which exits when `stop` is set.
pub fn start(server: Arc<Server>, stop: watch::Receiver<bool>) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let idle_pool = IdlePool::start("leat-idle", 1)?;
    thread::Builder::new().name("leat-cleaner".into()).spawn(move || {
        // On Linux, this affects only the calling thread.
        if let Err(error) = rustix::process::setpriority_process(None, CLEANER_NICE_VALUE) {
            tracing::debug!(%error, "could not lower the priority of compaction");
        }
        runtime.block_on(Cleaner { server, stop, idle_pool, corrupt_logs: HashSet::new() }.run());
    })
}

struct Cleaner {
    server: Arc<Server>,
    stop: watch::Receiver<bool>,
    idle_pool: IdlePool,
    /// Logs in which a pass found corruption. They are skipped until any log is repaired.
    corrupt_logs: HashSet<(GroupId, LogId)>,
}

/// Why a pass ended early.
enum PassError {
    /// The broker is stopping, or the partition is removed or offline.
    Stopped,
    Failed(Error),
}

impl From<Error> for PassError {
    fn from(error: Error) -> PassError {
        PassError::Failed(error)
    }
}

impl Cleaner {
    async fn run(mut self) {
        let mut repairs = 0;
        loop {
            if std::mem::replace(&mut repairs, self.server.metrics.snapshots_fetched.get()) != repairs {
                self.corrupt_logs.clear();
            }
            let config = self.server.config();
            let dirtiest = self.dirtiest(&config).await;
            let cleaned = match &dirtiest {
                Some(partition) => self.clean(partition, &config).await,
                None => false,
            };
            let wait = if cleaned { Duration::ZERO } else { Duration::from_millis(config.log_cleaner_backoff_ms) };
            if self.sleep_or_stop(wait).await {
                return;
            }
        }
    }

    async fn sleep_or_stop(&mut self, wait: Duration) -> bool {
        tokio::time::timeout(wait, self.stop.wait_for(|stop| *stop)).await.is_ok() || *self.stop.borrow()
    }

    /// A pass both sets and applies the delete horizons of tombstones, so its time may be neither
    /// early nor late.
    fn agreed_time_ms(&self) -> Option<i64> {
        let now = self.server.peers.now();
        (now.uncertainty_ms == 0).then_some(now.wall_ms)
    }

    /// The partition with the highest dirty ratio among those that are due.
    async fn dirtiest(&mut self, config: &Config) -> Option<Arc<Partition>> {
        let now_ms = self.agreed_time_ms()?;
        let mut dirtiest: Option<(f64, Arc<Partition>)> = None;
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        for partition in self.server.partitions.all() {
            let topic_config = partition.config();
            if !topic_config.cleanup_policy.compact
                || self.corrupt_logs.contains(&(partition.group, partition.log_id()))
            {
                continue;
            }
            // A partition that was never written to has no directory and nothing to clean.
            if partition.state() == State::Closed && self.server.directory.join(partition.dir_name()).exists() {
                self.server.shard(&partition).open(&partition).await;
            }
            let Some(reader) = partition.reader().filter(|_| partition.state() == State::Open) else { continue };
            let stable_offset = partition.last_stable_offset();
            let closed_end = reader.active_base_offset().unwrap_or(0).min(stable_offset);
            let held_offset = self.server.release_records(&partition, closed_end, Removal::Compaction, deadline).await;
            let limit = Limit { applied: u64::MAX, last_stable_offset: stable_offset.min(held_offset.unwrap_or(0)) };
            let settings = settings(&topic_config, config);
            match reader.dirty_stats(&settings, limit, now_ms) {
                Ok(stats) if !stats.is_due(&settings) => {}
                Ok(stats) if dirtiest.as_ref().is_some_and(|(highest, _)| *highest >= stats.ratio) => {}
                Ok(stats) => dirtiest = Some((stats.ratio, partition)),
                Err(error) => {
                    tracing::warn!(partition = %partition.dir_name(), %error, "could not check for compaction")
                }
            }
        }
        dirtiest.map(|(_, partition)| partition)
    }

    /// The offset up to which all transactions are complete and no pipeline needs the original
    /// entries. A pipeline that starts during a pass does not need the entries that the pass
    /// covers.
    async fn cleanable_end_offset(&self, partition: &Arc<Partition>) -> i64 {
        let last_stable_offset = partition.last_stable_offset();
        last_stable_offset.min(self.server.first_held_offset(partition).await.unwrap_or(0))
    }

    /// Runs one pass over a partition. Returns false if the thread should back off before the next
    /// pass.
    async fn clean(&mut self, partition: &Arc<Partition>, config: &Config) -> bool {
        let (started, log_id) = (Instant::now(), partition.log_id());
        match self.pass(partition, config).await {
            Ok(Some(outcome)) => {
                let metrics = &self.server.metrics;
                metrics.compactions.inc();
                metrics.compaction_bytes_in.inc_by(outcome.bytes_before);
                metrics.compaction_bytes_out.inc_by(outcome.bytes_after);
                tracing::info!(
                    partition = %partition.dir_name(), clean_end = outcome.clean_end, partial = outcome.is_partial,
                    before = outcome.bytes_before, after = outcome.bytes_after, segments_before = outcome.segments_before,
                    segments_after = outcome.segments_after, took_ms = started.elapsed().as_millis(), "compacted"
                );
                // An unresponsive replica must not delay the next pass.
                tokio::spawn(aborted::prune(self.server.clone(), partition.clone()));
                true
            }
            Ok(None) | Err(PassError::Stopped) => false,
            Err(PassError::Failed(_)) if *self.stop.borrow() => false,
            // The files of a replica that was moved, deleted or repaired vanish during the pass.
            Err(PassError::Failed(_)) if partition.is_removed() || partition.log_id() != log_id => false,
            Err(PassError::Failed(error)) => {
                self.server.metrics.compactions_failed.inc();
                if matches!(error, Error::Corrupt { .. }) {
                    self.corrupt_logs.insert((partition.group, log_id));
                }
                tracing::warn!(partition = %partition.dir_name(), %error, "compaction failed");
                false
            }
        }
    }

    async fn pass(&mut self, partition: &Arc<Partition>, config: &Config) -> Result<Option<Outcome>, PassError> {
        let server = self.server.clone();
        let (shard, generation) = (server.shard(partition), partition.generation());
        if !shard.save_checkpoint(partition).await {
            return Err(PassError::Stopped);
        }
        let directory = self.server.directory.join(partition.dir_name());
        let Some(checkpoint) = Checkpoint::load(&Env::default(), &directory)? else { return Ok(None) };
        let Some(reader) = partition.reader().filter(|_| partition.generation() == generation) else { return Ok(None) };
        let topic_config = partition.config();
        // The checkpoint of a partition with a state machine contains no producer state.
        let producers = ProducerState::decode(&checkpoint.producers).unwrap_or_default();
        // The checkpoint does not include transactions that completed after it.
        let first_unstable_offset = producers.first_unstable_offset().unwrap_or(i64::MAX);
        let Some(now_ms) = self.agreed_time_ms() else { return Ok(None) };
        let request = CompactionRequest {
            limit: Limit {
                applied: checkpoint.applied,
                // Read after the checkpoint, so that a backup with an earlier cut already holds the log.
                last_stable_offset: self.cleanable_end_offset(partition).await.min(first_unstable_offset),
            },
            now_ms,
            producers: producers.last_offsets(),
            aborted: (&producers.aborted()).into(),
            hash_key: Uuid::new_v4().into_bytes(),
        };
        let log = log_config(&topic_config, partition.index());
        let Some(mut pass) = Compaction::start(&reader, log, &settings(&topic_config, config), request)? else {
            return Ok(None);
        };
        let mut throttle = Throttle::new(Instant::now());
        loop {
            let bytes_max = if self.idle_pool.is_starved() { STEP_BYTES } else { IDLE_POOL_JOB_BYTES };
            let work = move || (run_steps(&mut pass, bytes_max), pass);
            // On busy CPUs, a job can outlast the shutdown. A closed log is fenced against it.
            let result = tokio::select! {
                result = self.idle_pool.run(CPU_SHARE_MIN, work) => result,
                _ = self.stop.wait_for(|stop| *stop) => return Err(PassError::Stopped),
            };
            let ((bytes, step), returned_pass) = result.map_err(|source| {
                PassError::Failed(Error::Io { op: "compact in", path: directory.clone(), source: Arc::new(source) })
            })?;
            pass = returned_pass;
            throttle.record(bytes);
            match step? {
                Step::More { .. } => {
                    // If the work ran on this thread, a thread woken in the meantime would
                    // otherwise wait for the rest of the time slice.
                    thread::yield_now();
                    loop {
                        let wait = throttle
                            .wait_time(Instant::now(), self.server.config().log_cleaner_io_max_bytes_per_second);
                        if self.sleep_or_stop(wait).await || partition.state() != State::Open {
                            return Err(PassError::Stopped);
                        }
                        if wait.is_zero() {
                            break;
                        }
                    }
                }
                Step::Swap(swap) => {
                    if !shard.swap_in(partition, swap, checkpoint.applied, generation).await {
                        return Err(PassError::Stopped);
                    }
                }
                Step::Done(outcome) => return Ok(Some(outcome)),
            }
        }
    }
}

/// Runs steps until one uses less than its budget, or until `bytes_max` bytes have been read and
/// written. Returns the byte count and the last step's result.
fn run_steps(pass: &mut Compaction, bytes_max: u64) -> (u64, Result<Step, Error>) {
    let mut total = 0;
    loop {
        let step = pass.step(STEP_BYTES);
        let Ok(Step::More { bytes }) = step else { return (total, step) };
        total += bytes;
        if bytes < STEP_BYTES || total >= bytes_max {
            return (total, step);
        }
        background::maybe_yield();
    }
}

fn settings(topic_config: &TopicConfig, config: &Config) -> compact::Config {
    compact::Config {
        min_lag_ms: topic_config.min_compaction_lag_ms,
        max_lag_ms: topic_config.max_compaction_lag_ms,
        min_dirty_ratio: topic_config.min_cleanable_dirty_ratio,
        delete_retention_ms: topic_config.delete_retention_ms,
        map_bytes_max: config.log_cleaner_dedupe_buffer_size,
        map_load_factor: config.log_cleaner_io_buffer_load_factor,
    }
}
