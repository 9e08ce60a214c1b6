//! The write thread's state for one log: how far it is written and synced, and when its next sync
//! is due.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use leat_replica::Write;
use leat_storage::{Checkpoint, Env, Error, GroupId, Log, LogReader, SyncRound};

use super::checkpoint_saver::CheckpointSaver;
use super::{FlushPolicy, LogSource, SharedHardStateStore, Uncreated};

/// A log whose writes are acknowledged before their sync is synced after this many unsynced bytes,
/// regardless of its settings. This bounds the memory held until the sync, and the amount that
/// recovery has to read.
const UNSYNCED_BYTES_MAX: u64 = 256 << 20;

/// Interval between retries of a write while the disk is full.
const FULL_RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct LogState {
    group: GroupId,
    log: LogHandle,
    flush: FlushPolicy,
    /// Number of the Raft `Ready` of the last write in the file; `last_sync_requested_ready` is
    /// that of the last write whose sync is awaited.
    last_written_ready: u64,
    last_sync_requested_ready: u64,
    last_synced_ready: u64,
    /// Number of the last Raft `Ready` whose write the running sync covers.
    syncing_ready: Option<u64>,
    /// The log end offset when the last sync started, and the bytes written since.
    synced_end_offset: i64,
    unsynced_bytes: u64,
    dirty_since: Option<Instant>,
    /// Whether a small write is waiting for a sync that has not started.
    pub(super) has_unsynced_small_write: bool,
    pub(super) scheduler_state: SchedulerState,
    /// Whether a segment roll was already attempted for the next write.
    roll_attempted: bool,
    /// Writes that failed temporarily, oldest first, each with its wall-clock time in ms.
    stalled_writes: VecDeque<(Write, i64)>,
    retry_at: Option<Instant>,
    /// The deadline registered with the write thread.
    pub(super) timer: Option<Instant>,
    checkpoint: Option<Box<Checkpoint>>,
    pub(super) saver: CheckpointSaver,
    /// What to do with the log once the running sync finishes.
    close_reason: Option<CloseReason>,
}

/// Why the write thread closes a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseReason {
    Deleted,
    Released,
}

/// A log's state in the [`sync_scheduler`](crate::sync_scheduler).
#[derive(Debug, Clone, Copy)]
pub(super) enum SchedulerState {
    Unqueued,
    /// The log is waiting for a sync permit; after `until` it is synced without one.
    Queued {
        until: Instant,
    },
}

enum LogHandle {
    Open(Box<Log>),
    Uncreated(Box<Uncreated>),
    /// Lent to another thread, which is modifying it.
    Lent,
    /// Failed. The log, if there was one, is kept only to be released or deleted.
    Offline(Option<Box<Log>>),
}

impl LogState {
    pub(super) fn new(log: LogSource, group: GroupId, flush: FlushPolicy) -> LogState {
        let (log, synced_end_offset) = match log {
            LogSource::Open(log) => {
                let end_offset = log.end_offset();
                (LogHandle::Open(log), end_offset)
            }
            LogSource::Uncreated(uncreated) => (LogHandle::Uncreated(uncreated), 0),
        };
        LogState {
            group,
            log,
            flush,
            last_written_ready: 0,
            last_sync_requested_ready: 0,
            last_synced_ready: 0,
            syncing_ready: None,
            synced_end_offset,
            unsynced_bytes: 0,
            dirty_since: None,
            has_unsynced_small_write: false,
            scheduler_state: SchedulerState::Unqueued,
            roll_attempted: false,
            stalled_writes: VecDeque::new(),
            retry_at: None,
            timer: None,
            checkpoint: None,
            saver: CheckpointSaver::default(),
            close_reason: None,
        }
    }

    pub(super) fn log(&mut self) -> Option<&mut Log> {
        match &mut self.log {
            LogHandle::Open(log) => Some(log),
            LogHandle::Uncreated(_) | LogHandle::Lent | LogHandle::Offline(_) => None,
        }
    }

    /// Takes the log out, even one that has failed.
    pub(super) fn take_log(&mut self) -> Option<Box<Log>> {
        match std::mem::replace(&mut self.log, LogHandle::Offline(None)) {
            LogHandle::Open(log) => Some(log),
            LogHandle::Offline(log) => log,
            LogHandle::Uncreated(_) | LogHandle::Lent => None,
        }
    }

    /// Later writes to the log are dropped.
    pub(super) fn set_offline(&mut self) {
        self.log = LogHandle::Offline(self.take_log());
    }

    pub(super) fn is_offline(&self) -> bool {
        matches!(self.log, LogHandle::Offline(_))
    }

    /// Lends out an open log until [`LogState::take_back`].
    pub(super) fn lend(&mut self) -> Option<Box<Log>> {
        self.log()?;
        let log = self.take_log()?;
        self.log = LogHandle::Lent;
        Some(log)
    }

    pub(super) fn take_back(&mut self, log: Box<Log>) {
        self.log = LogHandle::Open(log);
    }

    pub(super) fn is_offloaded(&self) -> bool {
        matches!(self.log, LogHandle::Lent)
    }

    pub(super) fn configure(&mut self, config: leat_storage::LogConfig, flush: FlushPolicy) {
        self.flush = flush;
        match &mut self.log {
            LogHandle::Open(log) => log.set_config(config),
            LogHandle::Uncreated(uncreated) => uncreated.config = config,
            LogHandle::Lent | LogHandle::Offline(_) => {}
        }
    }

    pub(super) fn set_checkpoint(&mut self, checkpoint: Box<Checkpoint>) {
        self.checkpoint = Some(checkpoint);
    }

    pub(super) fn take_checkpoint(&mut self) -> Option<Box<Checkpoint>> {
        self.checkpoint.take()
    }

    /// Creates the log if this is its first write.
    pub(super) fn create(&mut self, env: &Env) -> Result<Option<LogReader>, Error> {
        let LogHandle::Uncreated(uncreated) = &self.log else { return Ok(None) };
        let log = Log::create(env, &uncreated.directory, uncreated.identity, uncreated.config, 1, 0)?;
        let reader = log.reader();
        self.log = LogHandle::Open(Box::new(log));
        Ok(Some(reader))
    }

    /// Whether a write needs a segment roll first. Returns true at most once per write.
    pub(super) fn needs_roll(&mut self, write: &Write, now_ms: i64) -> bool {
        let (LogHandle::Open(log), Some(first), None) = (&self.log, write.frames.first(), write.truncate_from) else {
            return false;
        };
        let should_roll = !self.roll_attempted && log.needs_roll(first, now_ms);
        self.roll_attempted |= should_roll;
        should_roll
    }

    /// Appends a write; no earlier write may be stalled. Its hard state is made durable before the
    /// frames are written. Usually an earlier write has already synced it, along with that of all
    /// other groups that changed at the same time.
    pub(super) fn append(
        &mut self,
        write: &Write,
        now_ms: i64,
        hard_states: &SharedHardStateStore,
    ) -> Result<(), Error> {
        if let Some(hard_state) = write.hard_state {
            let mut hard_states = hard_states.lock();
            hard_states.record(self.group, hard_state);
            hard_states.sync()?;
        }
        self.roll_attempted = false;
        if let Some(log) = self.log() {
            if let Some(index) = write.truncate_from {
                log.truncate_from(index)?;
            }
            log.append(&write.frames, now_ms)?;
        }
        self.unsynced_bytes += write.frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
        self.last_written_ready = write.ready_number;
        self.dirty_since.get_or_insert_with(Instant::now);
        if !write.can_defer_sync {
            self.last_sync_requested_ready = write.ready_number;
        }
        Ok(())
    }

    pub(super) fn is_stalled(&self) -> bool {
        !self.stalled_writes.is_empty()
    }

    pub(super) fn push_stalled(&mut self, write: Write, now_ms: i64) {
        self.stalled_writes.push_back((write, now_ms));
    }

    pub(super) fn pop_stalled(&mut self) -> Option<(Write, i64)> {
        self.stalled_writes.pop_front()
    }

    /// Puts a failed write back at the front of the queue. It is retried immediately if there is
    /// space now.
    pub(super) fn requeue_stalled(&mut self, write: Write, now_ms: i64, has_space: bool) {
        self.stalled_writes.push_front((write, now_ms));
        self.retry_at = (!has_space).then(|| Instant::now() + FULL_RETRY_INTERVAL);
    }

    pub(super) fn can_retry(&self, now: Instant) -> bool {
        self.is_stalled() && self.retry_at.is_none_or(|at| at <= now)
    }

    /// Whether everything is synced and nothing is pending.
    pub(super) fn is_clean(&self) -> bool {
        self.last_written_ready == self.last_synced_ready
            && self.stalled_writes.is_empty()
            && self.syncing_ready.is_none()
    }

    pub(super) fn set_close_reason(&mut self, close_reason: CloseReason) {
        self.close_reason = Some(close_reason);
    }

    pub(super) fn close_reason(&self) -> Option<CloseReason> {
        self.close_reason
    }

    pub(super) fn is_syncing(&self) -> bool {
        self.syncing_ready.is_some()
    }

    /// When this log needs its next sync or retry, unless that is immediate.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match (self.retry_at, self.syncing_ready) {
            _ if self.is_offloaded() || self.is_offline() => None,
            (Some(at), _) if self.is_stalled() => Some(at),
            (_, None) => {
                let due = self.dirty_since?.checked_add(self.flush.interval);
                match self.scheduler_state {
                    SchedulerState::Queued { until } if self.last_sync_requested_ready > self.last_synced_ready => {
                        Some(until)
                    }
                    SchedulerState::Queued { until } => due.map(|due| due.max(until)),
                    SchedulerState::Unqueued => due,
                }
            }
            _ => None,
        }
    }

    /// Whether a sync is due and none is running.
    pub(super) fn needs_sync(&self, now: Instant) -> bool {
        self.syncing_ready.is_none() && self.last_written_ready != self.last_synced_ready && self.is_due(now)
    }

    /// Starts a sync of everything written so far, if one is needed.
    pub(super) fn start_sync(&mut self, now: Instant) -> Result<Option<(u64, SyncRound)>, Error> {
        if !self.needs_sync(now) {
            return Ok(None);
        }
        let ready_number = self.last_written_ready;
        let LogHandle::Open(log) = &mut self.log else { return Ok(None) };
        let round = log.start_sync()?;
        (self.synced_end_offset, self.unsynced_bytes) = (log.end_offset(), 0);
        self.syncing_ready = Some(ready_number);
        self.dirty_since = None;
        self.has_unsynced_small_write = false;
        Ok(Some((ready_number, round)))
    }

    fn is_due(&self, now: Instant) -> bool {
        if self.last_sync_requested_ready > self.last_synced_ready {
            return true;
        }
        let LogHandle::Open(log) = &self.log else { return false };
        let unsynced_messages = u64::try_from(log.end_offset() - self.synced_end_offset).unwrap_or(0);
        unsynced_messages >= self.flush.messages
            || self.unsynced_bytes >= UNSYNCED_BYTES_MAX
            || self.deadline().is_some_and(|at| at <= now)
    }

    /// Records that the sync up to `ready` has finished. After a failure, the log accepts no more
    /// writes.
    pub(super) fn finish_sync(
        &mut self,
        ready_number: u64,
        round: SyncRound,
        result: Result<(), Error>,
    ) -> Result<(), Error> {
        self.syncing_ready = None;
        if let LogHandle::Open(log) = &mut self.log {
            log.finish_sync(round, result)?;
            self.last_synced_ready = ready_number;
        }
        Ok(())
    }
}
