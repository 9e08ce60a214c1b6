//! A shard's write thread, which owns the logs and executes their writes in order.
//!
//! Large writes are deferred while other logs have small ones, and run one at a time, so that a
//! high-volume client does not delay the others. Commands for the same log are never reordered.
//!
//! The thread never waits for a data sync ([`sync`]). To roll, truncate, delete or replace segments, it lends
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
use leat_storage::{Checkpoint, Env, Error, GroupId, Journal};

use self::command::Command;
use super::command_queue::CommandQueue;
use super::log_state::{CloseReason, LogState};
use super::outbox::{EventSink, Outbox};
use super::{FlushPolicy, Job, LogSource, Metrics, Pool, SharedHardStateStore, Slot, WriterEvent};

/// A write of at most this many bytes is small enough for its frame to be included in a `Written`
/// event.
const SMALL_WRITE_BYTES: usize = 4 << 10;

/// Large writes that are waiting share a sync up to this size. Their memory is held until then.
const LARGE_WRITES_PER_SYNC_BYTES: usize = 8 << 20;

/// A thread that has this many writes at once leaves index entries in memory.
const BUSY_WRITES_MIN: usize = 4;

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
        let outbox = Outbox::new(report);
        let guard = PanicGuard(outbox.clone());
        let run = move || {
            let _guard = guard;
            WriteLoop::new(env, hard_states, pool, metrics, outbox, queue).run();
        };
        let thread = thread::Builder::new().name(format!("leat-write-{shard}")).spawn(run)?;
        Ok(Writer { commands, thread: Some(thread) })
    }

    /// Queues a job, which may not start before [`Writer::wake`]. The queue is bounded by the limits
    /// on the bytes of clients and of leaders.
    pub fn send(&self, job: Job) {
        self.commands.push(Command::Job(job));
    }

    /// Starts the queued jobs.
    pub fn wake(&self) {
        self.commands.wake();
    }

    /// Waits for the thread, after `Stop`.
    pub fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Stops the shard if the write thread panics, since the shard cannot work without it.
struct PanicGuard(Outbox);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.send([WriterEvent::Stopped]);
        }
    }
}

struct WriteLoop {
    env: Env,
    hard_states: SharedHardStateStore,
    pool: Pool,
    metrics: Metrics,
    journal: Option<Arc<Journal>>,
    outbox: Outbox,
    /// Whether the outbox has an event that must not wait for the next sync.
    has_awaited_event: bool,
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
    /// The slots that may need a sync or a retry now, perhaps more than once.
    slots_to_poll: Vec<Slot>,
    /// The deadlines of the other slots, which can be very numerous if their syncs are delayed.
    timers: BTreeSet<(Instant, Slot)>,
}

impl WriteLoop {
    fn new(
        env: Env,
        hard_states: SharedHardStateStore,
        pool: Pool,
        metrics: Metrics,
        outbox: Outbox,
        commands: CommandQueue<Command>,
    ) -> WriteLoop {
        WriteLoop {
            journal: env.journal(),
            env,
            hard_states,
            pool,
            metrics,
            outbox,
            has_awaited_event: false,
            commands,
            pending: VecDeque::new(),
            deferred: VecDeque::new(),
            deferred_counts: BTreeMap::new(),
            lent_logs: BTreeMap::new(),
            stop: None,
            slots: HashMap::default(),
            slots_to_poll: Vec::new(),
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
        let (mut written_slots, mut written_bytes) = (Vec::new(), 0);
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
            if written_bytes >= LARGE_WRITES_PER_SYNC_BYTES {
                self.slots_to_poll.append(&mut written_slots);
                written_bytes = 0;
            }
            written_bytes += command.bytes();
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
            && !matches!(command, Command::LogReturned { .. })
        {
            waiting.push_back(command);
            return false;
        }
        match command {
            Command::LogReturned { slot, log, result, done } => self.on_log_returned(slot, log, result, done),
            Command::Job(Job::Stop { .. }) if !self.lent_logs.is_empty() => self.stop = Some(command),
            Command::JournalFailed { slot } => {
                self.slot(slot).into_iter().for_each(LogState::on_journal_failed);
                self.slots_to_poll.push(slot);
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
            Command::Trim { slot, offset, first_index, applied } => self.trim(slot, offset, first_index, applied),
            Command::SyncFailed { slot, error } => self.take_offline(slot, &error),
            Command::Job(job) => self.run_job(job),
        }
        false
    }

    /// Receives the queued commands, and saves their hard states with one sync. When a node fails,
    /// every group that it led votes at the same time.
    fn receive(&mut self) {
        self.commands.drain_into(&mut self.pending);
        let votes = self.pending.iter_mut().filter_map(|command| match command {
            Command::Job(Job::Write { group, write, .. }) => Some((*group, write.hard_state?, write)),
            _ => None,
        });
        let votes: Vec<_> = votes.collect();
        // After an error, each write tries again, and reports it.
        if !votes.is_empty() && self.hard_states.save(votes.iter().map(|(group, state, _)| (*group, *state))).is_ok() {
            votes.into_iter().for_each(|(_, _, write)| write.hard_state = None);
        }
        if self.deferred.is_empty() && !self.pending.iter().any(Command::is_large) {
            return;
        }
        for command in std::mem::take(&mut self.pending) {
            let slot = command.slot();
            // `Stop` runs last.
            if command.is_large()
                || (self.deferred_counts.contains_key(&slot) && !matches!(command, Command::SyncFinished { .. }))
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
            Job::Trim { slot, offset, first_index, checkpoint } => {
                let (commands, applied) = (self.commands.clone(), checkpoint.applied);
                // If the thread is stopping, the next startup trims the log.
                self.save_checkpoint(slot, checkpoint, move || {
                    commands.send(Command::Trim { slot, offset, first_index, applied })
                });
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
                    self.slots_to_poll.push(slot);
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
        self.watch_log(slot);
    }

    /// Takes the slot offline when a sync on another thread fails.
    fn watch_log(&mut self, slot: Slot) {
        let send = self.commands.weak_sender();
        if let Some(log) = self.slot(slot).and_then(LogState::log) {
            log.on_journaled_sync_failure(move |error| send(Command::SyncFailed { slot, error }));
        }
    }

    fn write(&mut self, slot: Slot, group: GroupId, write: Write, now_ms: i64) {
        let Some(state) = self.slot(slot) else { return };
        state.log().inspect(|log| log.prefetch());
        if state.is_stalled() {
            return state.push_stalled(write, now_ms);
        }
        // Ignore an error from creating the log: `try_write` tries again and reports it.
        if self.create(slot).is_ok() && self.slot(slot).is_some_and(|state| state.needs_preparation(&write, now_ms)) {
            self.prepare_write(slot, write.truncate_from, now_ms);
            if let Some(waiting) = self.lent_logs.get_mut(&slot) {
                return waiting.push_back(Command::Job(Job::Write { slot, group, write, now_ms }));
            }
        }
        self.try_write(slot, write, now_ms);
    }

    /// Creates the log if this is its first write.
    fn create(&mut self, slot: Slot) -> Result<(), Error> {
        if let Some(state) = self.slots.get_mut(&slot)
            && let Some(reader) = state.create(&self.env)?
        {
            self.watch_log(slot);
            self.outbox.send([WriterEvent::Created { slot, reader }]);
        }
        Ok(())
    }

    /// Writes now, or queues the write for a retry. Returns false if the write failed.
    fn try_write(&mut self, slot: Slot, write: Write, now_ms: i64) -> bool {
        self.slots_to_poll.push(slot);
        let is_busy = self.slots_to_poll.len() + self.pending.len() >= BUSY_WRITES_MIN;
        let created = self.create(slot);
        let WriteLoop { env, hard_states, slots, outbox, has_awaited_event, .. } = self;
        let Some(state) = slots.get_mut(&slot) else { return false };
        // A follower's records would fill the space that the metadata needs to delete a topic.
        if write.is_follower_write && !env.has_space_for_records() {
            state.requeue_stalled(write, now_ms, false);
            outbox.send([WriterEvent::Full { slot, reason: "the disk is full".into() }]);
            return false;
        }
        match created.and_then(|()| state.append(&write, now_ms, hard_states, is_busy)) {
            Ok(()) => {
                *has_awaited_event |= write.can_defer_sync || !write.is_follower_write;
                let mut frames = write.frames;
                let frame = frames.pop().filter(|frame| frames.is_empty() && frame.len() <= SMALL_WRITE_BYTES);
                let active_base_offset = state.log().and_then(|log| log.active_base_offset());
                outbox.push(WriterEvent::Written { slot, ready_number: write.ready_number, active_base_offset, frame });
                true
            }
            Err(error) if error.is_retryable() => {
                let has_space = error.is_full() && env.release_reserve();
                state.requeue_stalled(write, now_ms, has_space);
                outbox.send([WriterEvent::Full { slot, reason: error.to_string().into() }]);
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
                return commands.send(Command::SyncFailed { slot, error });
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
        let log = self.slots.remove(&slot).and_then(|mut state| state.take_log());
        let outbox = self.outbox.clone();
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
            outbox.send([WriterEvent::Closed { slot }]);
        });
    }

    fn take_offline(&mut self, slot: Slot, error: &Error) {
        let Some(state) = self.slot(slot) else { return };
        state.set_offline();
        self.outbox.send([WriterEvent::Offline { slot, reason: error.to_string().into() }]);
    }
}

#[cfg(test)]
mod power_loss_tests;
#[cfg(test)]
mod tests;
