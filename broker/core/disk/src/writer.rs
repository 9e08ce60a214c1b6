//! A shard's write thread, which owns the logs and executes their writes in order.
//!
//! Large writes are deferred while other logs have small ones, and run one at a time, so that a
//! high-volume client does not delay the others. Commands for the same log are never reordered.
//!
//! The thread never waits for a data sync ([`sync`]). To roll, delete or replace segments, it lends
//! the log to the pool, and only commands for that log wait. When idle, it sleeps immediately, for
//! the reason given in `pool`.

mod command;
mod offload;
mod shutdown;
mod sync;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use foldhash::HashMap;
use leat_replica::Write;
use leat_storage::{Checkpoint, Env, Error, GroupId};

use self::command::Command;
use super::command_queue::CommandQueue;
use super::log_state::{CloseReason, LogState, SchedulerState};
use super::{FlushPolicy, Job, LogSource, Metrics, Pool, SharedHardStateStore, Slot, WriterEvent};

/// A write of at most this many bytes is small enough for its frame to be included in a `Written`
/// event.
const SMALL_WRITE_BYTES: usize = 4 << 10;

/// Delivers events from the write thread and the pool to a shard.
pub type EventSink = Arc<dyn Fn(WriterEvent) + Send + Sync>;

/// The handle of a write thread.
#[derive(Debug)]
pub struct Writer {
    commands: CommandQueue<Command>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub fn start(
        shard: usize,
        env: Env,
        hard_states: SharedHardStateStore,
        pool: Pool,
        metrics: Metrics,
        report: EventSink,
    ) -> std::io::Result<Writer> {
        let commands = CommandQueue::new();
        let queue = commands.clone();
        let guard = PanicGuard(report.clone());
        let run = move || {
            let _guard = guard;
            WriteLoop::new(env, hard_states, pool, metrics, report, queue).run();
        };
        let thread = thread::Builder::new().name(format!("leat-write-{shard}")).spawn(run)?;
        Ok(Writer { commands, thread: Some(thread) })
    }

    /// Queues a job. The queue is bounded by the limit on clients' in-flight bytes.
    pub fn send(&self, job: Job) {
        self.commands.send(Command::Job(job));
    }

    /// Waits for the thread, after `Stop`.
    pub fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Stops the shard if the write thread panics, since the shard cannot work without it.
struct PanicGuard(EventSink);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            (self.0)(WriterEvent::Stopped);
        }
    }
}

struct WriteLoop {
    env: Env,
    hard_states: SharedHardStateStore,
    pool: Pool,
    metrics: Metrics,
    report: EventSink,
    commands: CommandQueue<Command>,
    /// Commands that were received from the queue but not yet executed.
    pending: VecDeque<Command>,
    /// Large writes, and later commands for the same logs.
    deferred: VecDeque<Command>,
    /// Number of deferred commands for each log.
    deferred_counts: BTreeMap<Option<Slot>, usize>,
    /// Logs that are lent to the pool, and the commands waiting for each.
    lent_logs: BTreeMap<Slot, VecDeque<Command>>,
    /// The `Stop` command, if it arrived while logs were lent.
    stop: Option<Command>,
    slots: HashMap<Slot, LogState>,
    /// Slots with an unsynced or stalled write, or a running sync.
    dirty_slots: BTreeSet<Slot>,
    /// The dirty slots that may need attention now. The others can be very numerous if their syncs
    /// are delayed.
    slots_to_poll: BTreeSet<Slot>,
    /// The deadlines of the other dirty slots.
    timers: BTreeSet<(Instant, Slot)>,
}

impl WriteLoop {
    fn new(
        env: Env,
        hard_states: SharedHardStateStore,
        pool: Pool,
        metrics: Metrics,
        report: EventSink,
        commands: CommandQueue<Command>,
    ) -> WriteLoop {
        WriteLoop {
            env,
            hard_states,
            pool,
            metrics,
            report,
            commands,
            pending: VecDeque::new(),
            deferred: VecDeque::new(),
            deferred_counts: BTreeMap::new(),
            lent_logs: BTreeMap::new(),
            stop: None,
            slots: HashMap::default(),
            dirty_slots: BTreeSet::new(),
            slots_to_poll: BTreeSet::new(),
            timers: BTreeSet::new(),
        }
    }

    fn run(mut self) {
        loop {
            self.commands.wait(self.timers.first().map(|(at, _)| *at));
            if self.process_pending() {
                return self.stop();
            }
            self.poll_slots();
        }
    }

    /// Executes all pending commands, so that one sync per log covers them. Returns true on `Stop`.
    fn process_pending(&mut self) -> bool {
        let mut written_slots = BTreeSet::new();
        loop {
            self.receive();
            while let Some(command) = self.pending.pop_front() {
                if self.execute(command) {
                    return true;
                }
            }
            let Some(command) = self.deferred.pop_front() else {
                self.slots_to_poll.append(&mut written_slots);
                return false;
            };
            // Logs with small writes are synced in the meantime; logs with large writes are synced
            // once all deferred commands have run.
            self.slots_to_poll.retain(|slot| !written_slots.contains(slot));
            self.poll_slots();
            let slot = command.slot();
            if let Some(deferred_counts) = self.deferred_counts.get_mut(&slot) {
                *deferred_counts -= 1;
                if *deferred_counts == 0 {
                    self.deferred_counts.remove(&slot);
                }
            }
            if self.execute(command) {
                return true;
            }
            written_slots.extend(slot);
        }
    }

    /// Executes one command. Returns true on `Stop`.
    fn execute(&mut self, command: Command) -> bool {
        if let Some(waiting) = command.slot().and_then(|slot| self.lent_logs.get_mut(&slot))
            && !matches!(command, Command::LogReturned { .. } | Command::SyncGranted { .. })
        {
            waiting.push_back(command);
            return false;
        }
        match command {
            Command::LogReturned { slot, log, result, done } => self.on_log_returned(slot, log, result, done),
            Command::Job(Job::Stop { .. }) if !self.lent_logs.is_empty() => self.stop = Some(command),
            Command::SyncGranted { slot, permit } => {
                if let Some(state) = self.slot(slot) {
                    state.scheduler_state = SchedulerState::Unqueued;
                }
                self.sync(slot, Instant::now(), Some(permit));
            }
            Command::SyncFinished { slot, ready_number, round, result } => {
                self.on_sync_finished(slot, ready_number, round, result)
            }
            Command::Job(Job::Stop { checkpoints }) => {
                for (slot, checkpoint) in checkpoints {
                    if let Some(state) = self.slot(slot) {
                        state.set_checkpoint(Box::new(checkpoint));
                    }
                }
                return true;
            }
            Command::Trim { slot, offset, applied } => self.trim(slot, offset, applied),
            Command::IndexSyncFailed { slot, error } => self.take_offline(slot, &error),
            Command::Job(job) => self.run_job(job),
        }
        false
    }

    /// Receives the queued commands and records their hard state, so that the first write with a
    /// vote syncs all votes. When a node fails, every group that it led votes at the same time.
    fn receive(&mut self) {
        self.commands.drain_into(&mut self.pending);
        let hard_state_updates = self.pending.iter().filter_map(|command| match command {
            Command::Job(Job::Write { group, write, .. }) => Some((*group, write.hard_state?)),
            _ => None,
        });
        let mut hard_states = None;
        for (group, hard_state) in hard_state_updates {
            hard_states.get_or_insert_with(|| self.hard_states.lock()).record(group, hard_state);
        }
        drop(hard_states);
        if self.deferred.is_empty() && !self.pending.iter().any(Command::is_large) {
            return;
        }
        for command in std::mem::take(&mut self.pending) {
            let slot = command.slot();
            // `Stop` runs last.
            if command.is_large()
                || self.deferred_counts.contains_key(&slot)
                || (slot.is_none() && !self.deferred.is_empty())
            {
                *self.deferred_counts.entry(slot).or_default() += 1;
                self.deferred.push_back(command);
            } else {
                self.pending.push_back(command);
            }
        }
    }

    fn slot(&mut self, slot: Slot) -> Option<&mut LogState> {
        self.slots.get_mut(&slot)
    }

    fn run_job(&mut self, job: Job) {
        match job {
            Job::Adopt { slot, log, group, flush } => self.adopt(slot, log, group, flush),
            Job::Write { slot, group, write, now_ms } => self.write(slot, group, write, now_ms),
            Job::Trim { slot, offset, checkpoint } => {
                let (commands, applied) = (self.commands.clone(), checkpoint.applied);
                // If the thread is stopping, the next startup trims the log.
                self.save_checkpoint(slot, checkpoint, move || commands.send(Command::Trim { slot, offset, applied }));
            }
            Job::TrimLocal { slot, offset, first_retained_index, done } => {
                self.lend(slot, move |log| log.trim_local(offset, first_retained_index), Some(done));
            }
            Job::Membership { slot, index, members } => {
                if let Some(log) = self.slot(slot).and_then(LogState::log) {
                    log.set_membership(index, members);
                }
            }
            Job::Configure { slot, config, flush } => {
                if let Some(state) = self.slot(slot) {
                    state.configure(config, flush);
                    self.slots_to_poll.insert(slot);
                }
            }
            Job::Checkpoint { slot, checkpoint, saved } => {
                self.save_checkpoint(slot, checkpoint, move || {
                    // The receiver may have been dropped.
                    let _ = saved.map(|saved| saved.send(()));
                });
            }
            Job::Swap { slot, swap, done } => self.swap(slot, *swap, done),
            Job::Delete { slot } => self.close_log(slot, CloseReason::Deleted),
            Job::Release { slot } => self.close_log(slot, CloseReason::Released),
            Job::Stop { .. } => {}
        }
    }

    fn adopt(&mut self, slot: Slot, log: LogSource, group: GroupId, flush: FlushPolicy) {
        self.slots.insert(slot, LogState::new(log, group, flush));
    }

    fn write(&mut self, slot: Slot, group: GroupId, write: Write, now_ms: i64) {
        let Some(state) = self.slot(slot) else { return };
        if state.is_stalled() {
            return state.push_stalled(write, now_ms);
        }
        // Ignore an error from creating the log: `try_write` tries again and reports it.
        if self.create(slot).is_ok() && self.slot(slot).is_some_and(|state| state.needs_roll(&write, now_ms)) {
            self.roll_segment(slot, now_ms);
            if let Some(waiting) = self.lent_logs.get_mut(&slot) {
                return waiting.push_back(Command::Job(Job::Write { slot, group, write, now_ms }));
            }
        }
        self.try_write(slot, write, now_ms);
    }

    /// Creates the log if this is its first write.
    fn create(&mut self, slot: Slot) -> Result<(), Error> {
        let WriteLoop { env, slots, report, .. } = self;
        if let Some(state) = slots.get_mut(&slot)
            && let Some(reader) = state.create(env)?
        {
            report(WriterEvent::Created { slot, reader });
        }
        Ok(())
    }

    /// Writes now, or queues the write for a retry. Returns false if the write failed.
    fn try_write(&mut self, slot: Slot, write: Write, now_ms: i64) -> bool {
        self.dirty_slots.insert(slot);
        self.slots_to_poll.insert(slot);
        let created = self.create(slot);
        let WriteLoop { env, hard_states, slots, report, .. } = self;
        let Some(state) = slots.get_mut(&slot) else { return false };
        // A follower's records would fill the space that the metadata needs to delete a topic.
        if write.is_follower_write && !env.has_space_for_records() {
            state.requeue_stalled(write, now_ms, false);
            report(WriterEvent::Full { slot, reason: "the disk is full".into() });
            return false;
        }
        match created.and_then(|()| state.append(&write, now_ms, hard_states)) {
            Ok(()) => {
                state.has_unsynced_small_write |= command::is_small(&write);
                let mut frames = write.frames;
                let frame = frames.pop().filter(|frame| frames.is_empty() && frame.len() <= SMALL_WRITE_BYTES);
                report(WriterEvent::Written { slot, ready_number: write.ready_number, frame });
                true
            }
            Err(error) if error.is_retryable() => {
                let has_space = error.is_full() && env.release_reserve();
                state.requeue_stalled(write, now_ms, has_space);
                report(WriterEvent::Full { slot, reason: error.to_string().into() });
                false
            }
            Err(error) => {
                self.take_offline(slot, &error);
                false
            }
        }
    }

    /// Saves a checkpoint on the pool. It covers only entries that are applied, hence synced.
    fn save_checkpoint(&mut self, slot: Slot, checkpoint: Box<Checkpoint>, on_saved: impl FnOnce() + Send + 'static) {
        let Some(state) = self.slot(slot) else { return };
        let saver = state.saver.clone();
        let Some(log) = state.log() else { return };
        let index_sync = match log.start_index_sync() {
            Ok(index_sync) => index_sync,
            Err(error) if error.is_retryable() => {
                return tracing::warn!(%error, "checkpoint not saved; the next one will be");
            }
            Err(error) => return self.take_offline(slot, &error),
        };
        let (directory, file) = (log.directory().to_owned(), log.checkpoint_file());
        let (env, metrics, commands) = (self.env.clone(), self.metrics.clone(), self.commands.clone());
        self.pool.sync(move || {
            if let Err(error) = index_sync.run() {
                return commands.send(Command::IndexSyncFailed { slot, error });
            }
            match env.with_reserve(|| saver.save(&checkpoint, &file)) {
                Ok(()) => {
                    metrics.checkpoints.inc();
                    on_saved();
                }
                Err(error) if error.is_not_found() => tracing::debug!(%error, "checkpoint of a removed log not saved"),
                Err(error) => {
                    tracing::warn!(directory = %directory.display(), %error, "checkpoint not saved; recovery will read further back");
                }
            }
        });
    }

    fn close_log(&mut self, slot: Slot, reason: CloseReason) {
        if let Some(state) = self.slot(slot).filter(|state| state.is_syncing()) {
            return state.set_close_reason(reason);
        }
        self.dirty_slots.remove(&slot);
        let log = self.slots.remove(&slot).and_then(|mut state| state.take_log());
        let report = self.report.clone();
        self.pool.spawn(move || {
            match (log, reason) {
                (Some(log), CloseReason::Released) => log.release(),
                (Some(log), CloseReason::Deleted) => {
                    if let Err(error) = log.delete() {
                        tracing::warn!(%error, "files of a deleted partition were left behind");
                    }
                }
                (None, _) => {}
            }
            report(WriterEvent::Closed { slot });
        });
    }

    fn take_offline(&mut self, slot: Slot, error: &Error) {
        let Some(state) = self.slot(slot) else { return };
        state.set_offline();
        self.dirty_slots.remove(&slot);
        (self.report)(WriterEvent::Offline { slot, reason: error.to_string().into() });
    }
}

#[cfg(test)]
mod tests;
