//! The writes that wait for the next commit, and the logs that have records in the journal.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::format::Records;
use super::{Journal, SegmentId};
use crate::log::Shared;

/// The largest commit. Logs sync their own files while this much is waiting.
const COMMIT_BYTES_MAX: usize = 32 << 20;

/// A log counts as idle after this many commits without it.
const IDLE_COMMITS: u64 = 8;

/// Learns whether a commit has succeeded.
type Callback = Box<dyn FnOnce(bool) + Send>;

/// What a commit has covered.
#[derive(Debug, Clone, Copy, Default)]
pub struct CommitStats {
    pub appends: usize,
    /// The appends to logs that the last few commits have not written to.
    pub appends_to_idle_logs: usize,
}

#[derive(Default)]
pub(super) struct Commit {
    pub(super) records: Records,
    pub(super) callbacks: Vec<Callback>,
    pub(super) stats: CommitStats,
}

/// A log with records that a replay would write.
pub(super) struct JournaledLog {
    /// `None` if its segments need no sync any more.
    pub(super) log: Option<Arc<Shared>>,
    pub(super) last_commit: u64,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) is_open: bool,
    is_interrupted: bool,
    next: Commit,
    pub(super) next_number: u64,
    pub(super) logs: HashMap<Box<str>, JournaledLog>,
    /// The size of the generation that is written.
    pub(super) generation_end: u64,
    /// While the previous generation is not retired: the number of the first commit after it.
    pub(super) retiring: Option<u64>,
}

impl Queue {
    pub(super) fn take_commit(&mut self) -> Commit {
        self.next_number += 1;
        std::mem::take(&mut self.next)
    }

    /// Returns false if the journal refuses writes.
    pub(super) fn revoke(&mut self, name: &str) -> bool {
        if self.is_open {
            self.next.records.revoke(name);
        }
        self.is_open
    }

    pub(super) fn offline_logs(&self) -> BTreeSet<Box<str>> {
        let is_offline = |it: &JournaledLog| it.log.as_ref().is_some_and(|log| log.check_online().is_err());
        self.logs.iter().filter(|(_, it)| is_offline(it)).map(|(name, _)| name.clone()).collect()
    }
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("is_open", &self.is_open).finish_non_exhaustive()
    }
}

/// Writes that go into the same commit: see [`Log::journal`](crate::Log::journal). It holds a lock
/// that all writers need, so do no I/O while it exists.
#[derive(Debug)]
pub struct Batch<'a> {
    journal: &'a Journal,
    queue: MutexGuard<'a, Queue>,
}

impl Batch<'_> {
    /// Takes the frames that were written to a segment at `position`.
    pub(crate) fn append(&mut self, name: &str, log: &Arc<Shared>, at: (SegmentId, u32), frames: &mut Vec<Bytes>) {
        let Queue { next, next_number, logs, .. } = &mut *self.queue;
        next.records.append(name, at.0, at.1, frames);
        let journaled = JournaledLog { log: Some(log.clone()), last_commit: *next_number };
        let before = match logs.get_mut(name) {
            Some(before) => Some(std::mem::replace(before, journaled)),
            None => logs.insert(name.into(), journaled),
        };
        next.stats.appends += 1;
        next.stats.appends_to_idle_logs +=
            usize::from(before.is_none_or(|it| it.last_commit + IDLE_COMMITS < *next_number));
    }

    /// `on_commit` learns whether the writes are durable, along with all earlier ones of their logs.
    /// If not, those logs have to be synced.
    pub fn submit(mut self, on_commit: impl FnOnce(bool) + Send + 'static) {
        self.queue.next.callbacks.push(Box::new(on_commit));
        drop(self.queue);
        self.journal.queued.notify_one();
    }
}

impl Journal {
    /// `None` if the journal is not started, has failed, or is full.
    pub fn batch(&self) -> Option<Batch<'_>> {
        let queue = self.queue.lock();
        let is_full = (queue.retiring.is_some()
            && queue.generation_end >= self.generation_bytes.load(Ordering::Relaxed))
            || queue.next.records.len() >= COMMIT_BYTES_MAX
            || self.env.is_reserve_released();
        (queue.is_open && !is_full).then_some(Batch { journal: self, queue })
    }

    /// Blocks until a batch waits for a commit. Returns false after [`Journal::interrupt`].
    pub fn wait_for_batch(&self) -> bool {
        let mut queue = self.queue.lock();
        self.queued.wait_while(&mut queue, |queue| queue.next.callbacks.is_empty() && !queue.is_interrupted);
        !queue.is_interrupted
    }

    /// Ends this and every later [`Journal::wait_for_batch`].
    pub fn interrupt(&self) {
        self.queue.lock().is_interrupted = true;
        self.queued.notify_all();
    }
}
