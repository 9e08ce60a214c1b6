//! The write thread's state for one log: how far it is written and synced, and when its next sync
//! is due.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use leat_replica::Write;
use leat_storage::journal::Batch;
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
    /// Includes the writes that the journal has accepted, unless it reports a failure.
    last_synced_ready: u64,
    /// Number of the last Raft `Ready` whose write the running sync covers.
    syncing_ready: Option<u64>,
    /// The log end offset when the last sync started, and the bytes written since.
    synced_end_offset: i64,
    unsynced_bytes: u64,
    dirty_since: Option<Instant>,
    /// Whether a segment roll or truncation was already attempted for the next write.
    is_prepared: bool,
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
            is_prepared: false,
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

    /// Whether a write starts with a segment roll or a truncation, which block on the disk. Returns true
    /// at most once per write.
    pub(super) fn needs_preparation(&mut self, write: &Write, now_ms: i64) -> bool {
        let (LogHandle::Open(log), Some(first), None) = (&self.log, write.frames.first(), write.hard_state) else {
            return false;
        };
        let is_needed = !self.is_prepared && (write.truncate_from.is_some() || log.needs_roll(first, now_ms));
        self.is_prepared |= is_needed;
        is_needed
    }

    /// Appends a write; no earlier write may be stalled. Its hard state is made durable before the
    /// frames are written. It still has one only if saving it along with the others has failed.
    pub(super) fn append(
        &mut self,
        write: &Write,
        now_ms: i64,
        hard_states: &SharedHardStateStore,
        is_busy: bool,
    ) -> Result<(), Error> {
        if let Some(hard_state) = write.hard_state {
            hard_states.save([(self.group, hard_state)])?;
        }
        self.is_prepared = false;
        if let Some(log) = self.log() {
            if let Some(index) = write.truncate_from {
                log.truncate_from(index)?;
            }
            let append = if is_busy && !write.can_defer_sync { Log::append_for_journal } else { Log::append };
            append(log, &write.frames, now_ms)?;
        }
        self.unsynced_bytes += write.frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
        self.last_written_ready = write.ready_number;
        if !write.can_defer_sync {
            self.last_sync_requested_ready = write.ready_number;
        } else {
            self.dirty_since.get_or_insert_with(Instant::now);
            // Frames that waited for the journal would hold their requests' memory for seconds.
            self.log().into_iter().for_each(Log::require_sync_round);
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
            (_, None) => self.flush_deadline(),
            _ => None,
        }
    }

    fn flush_deadline(&self) -> Option<Instant> {
        self.dirty_since?.checked_add(self.flush.interval)
    }

    fn can_sync(&self) -> bool {
        self.syncing_ready.is_none() && self.last_written_ready != self.last_synced_ready
    }

    /// Offers the unsynced writes to the journal, if that is due. Returns the last one if it takes them.
    pub(super) fn journal(&mut self, batch: Option<&mut Batch<'_>>, now: Instant) -> Option<u64> {
        if !self.can_sync() || !self.is_due(now) {
            return None;
        }
        let log = self.log()?;
        if !batch.is_some_and(|batch| log.journal(batch)) {
            log.require_sync_round();
            return None;
        }
        self.last_synced_ready = self.take_unsynced();
        Some(self.last_synced_ready)
    }

    /// Makes a sync of the log's own files due.
    pub(super) fn on_journal_failed(&mut self) {
        (self.last_synced_ready, self.last_sync_requested_ready) = (0, self.last_written_ready);
        self.log().into_iter().for_each(Log::require_sync_round);
    }

    /// Starts a sync of everything written so far, if one is due and none is running.
    pub(super) fn start_sync(&mut self, now: Instant) -> Result<Option<(u64, SyncRound)>, Error> {
        let is_due = self.can_sync() && self.is_due(now);
        let Some(log) = self.log().filter(|_| is_due) else { return Ok(None) };
        let round = log.start_sync()?;
        self.syncing_ready = Some(self.take_unsynced());
        Ok(Some((self.last_written_ready, round)))
    }

    /// Restarts the counts that make a sync due, and returns the last write.
    fn take_unsynced(&mut self) -> u64 {
        self.synced_end_offset = self.log().map_or(0, |log| log.end_offset());
        (self.unsynced_bytes, self.dirty_since) = (0, None);
        self.last_written_ready
    }

    fn is_due(&self, now: Instant) -> bool {
        if self.last_sync_requested_ready > self.last_synced_ready {
            return true;
        }
        let LogHandle::Open(log) = &self.log else { return false };
        let unsynced_messages = u64::try_from(log.end_offset() - self.synced_end_offset).unwrap_or(0);
        unsynced_messages >= self.flush.messages
            || self.unsynced_bytes >= UNSYNCED_BYTES_MAX
            || self.flush_deadline().is_some_and(|at| at <= now)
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
