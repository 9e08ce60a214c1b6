//! Retires a generation: syncs the segments that it has records of, so that its file can be reused.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};

use super::Journal;
use super::files::{self, Files, Manifest};
use crate::error::Result;
use crate::log::Shared;

/// The sync of one log's journaled bytes. Any thread can run it.
#[derive(Debug)]
pub struct SegmentSync {
    log: Arc<Shared>,
    once: Once,
}

impl SegmentSync {
    /// Syncs, or waits for the thread that does. After a failure, the log is offline.
    pub fn run(&self) {
        self.once.call_once(|| drop(self.log.sync_journaled()));
    }
}

/// A retirement in progress.
#[derive(Debug)]
#[must_use = "the generation stays live until `finish`"]
pub struct Retirement<'a> {
    journal: &'a Journal,
    first_live_commit: u64,
    syncs: Vec<Arc<SegmentSync>>,
}

impl Journal {
    pub(super) fn rotate(&self, files: &mut Files) {
        files.rotate();
        let mut queue = self.queue.lock();
        (queue.retiring, queue.generation_end) = (Some(queue.next_number), 0);
    }

    /// Ends the current generation early, unless the previous one is still live or the files are empty.
    pub fn end_generation(&self) {
        let mut slot = self.files.lock();
        let queue = self.queue.lock();
        let can_rotate = queue.is_open && queue.retiring.is_none();
        drop(queue);
        if let Some(files) = slot.as_mut().filter(|_| can_rotate && files::has_data(&self.env, &self.directory)) {
            self.rotate(files);
        }
    }

    /// The used part of the current generation, from 0 to about 1.
    pub fn fill(&self) -> f64 {
        self.queue.lock().generation_end as f64 / self.generation_bytes.load(Ordering::Relaxed).max(1) as f64
    }

    /// `None` unless a generation has ended and is still live. Retirements must not overlap with each
    /// other, or with [`Journal::start`].
    pub fn start_retirement(&self) -> Option<Retirement<'_>> {
        let queue = self.queue.lock();
        let first_live_commit = queue.retiring.filter(|_| queue.is_open)?;
        let mut logs: Vec<_> = queue.logs.values().filter_map(|it| it.log.clone()).collect();
        drop(queue);
        // In the same order each time, so that all syncs have about as much to write.
        logs.sort_by_key(|log| log.group);
        let syncs = logs.into_iter().map(|log| Arc::new(SegmentSync { log, once: Once::new() }));
        Some(Retirement { journal: self, first_live_commit, syncs: syncs.collect() })
    }
}

impl Retirement<'_> {
    /// The syncs that [`Retirement::finish`] runs, unless the caller has.
    pub fn syncs(&self) -> &[Arc<SegmentSync>] {
        &self.syncs
    }

    /// # Errors
    /// The generation stays live, and another retirement can try again.
    pub fn finish(self) -> Result<()> {
        let journal = self.journal;
        self.syncs.iter().for_each(|sync| sync.run());
        let mut slot = journal.files.lock();
        let is_current = journal.queue.lock().retiring == Some(self.first_live_commit);
        let Some(files) = slot.as_mut().filter(|_| is_current) else { return Ok(()) };
        journal.restore_offline_logs(files)?;
        let (retired, used_len) = (files.generation.wrapping_sub(1), files.previous_end);
        files.save(Manifest { first_generation: files.generation, ..files.manifest }.with_len(retired, used_len))?;
        let file = files.data_file(retired);
        drop(slot);
        // So the files shrink with the load, and keep no copy of deleted records for long.
        files::shorten(&*file, used_len);
        let mut queue = journal.queue.lock();
        queue.logs.retain(|_, it| it.last_commit >= self.first_live_commit);
        queue.retiring = None;
        Ok(())
    }
}
