//! The journal: makes small appends to many logs durable with one sync (docs/internals/journal.md).
//!
//! An append is written to its segment as always. Instead of syncing that file, the log queues a copy
//! here. The segments are synced later, and the journal is read only after a crash or a failed sync.
//!
//! The journal may refuse or fail any write: the log then syncs its own file. It has no threads.
//! Its owner calls [`Journal::commit`] and [`Journal::start_retirement`].

#[cfg(test)]
mod damage_tests;
pub(crate) mod files;
mod format;
#[cfg(test)]
mod index_tests;
#[cfg(test)]
mod power_loss_tests;
mod queue;
mod replay;
mod retirement;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex};

use self::files::{Files, LogFilter, Manifest};
pub(crate) use self::format::SegmentId;
use self::queue::Queue;
pub use self::queue::{Batch, CommitStats};
use self::replay::Replay;
pub use self::retirement::{Retirement, SegmentSync};
use crate::env::Env;
use crate::error::Result;

/// Unsynced appends of this size are not journaled, so that they reach the disk only once.
pub const LARGE_WRITE_BYTES: usize = 64 << 10;

/// The size of a generation. Each costs one sync of every segment that it has written to.
const GENERATION_BYTES_MAX: u64 = 256 << 20;
const GENERATIONS_PER_DISK_MIN: u64 = 64;

/// The journal of a data directory.
#[derive(Debug)]
pub struct Journal {
    env: Env,
    directory: PathBuf,
    generation_bytes: AtomicU64,
    /// Whether the feature level allows a journal.
    is_enabled: AtomicBool,
    was_missing: bool,
    /// Held during I/O, and locked before `queue`. `None` until the files exist.
    files: Mutex<Option<Files>>,
    queue: Mutex<Queue>,
    queued: Condvar,
}

impl Journal {
    /// Makes all that the journal has durable in the segments, and empties it. No log may be open.
    pub(crate) fn recover(env: &Env, directory: &Path) -> Result<Arc<Self>> {
        let recover = |mut manifest: Manifest| {
            let mut replay = Replay::prepare(env, directory, manifest, |_| true)?;
            if replay.log_count() > 0 {
                tracing::info!(logs = replay.log_count(), "replaying the journal");
                replay.run()?;
            }
            if let Some(error) = replay.loss {
                tracing::error!(%error, "the journal is damaged");
                manifest.has_lost_writes = true;
            }
            let mut files = Files::open(env, directory, Some(manifest))?;
            env.with_reserve(|| files.clear()).map(|()| files)
        };
        let files = Manifest::load(env, directory)?.map(recover).transpose()?;
        let disk_bytes = env.fs.disk_space(directory).ok().map(|space| space.total).filter(|bytes| *bytes > 0);
        let share = disk_bytes.map_or(u64::MAX, |bytes| bytes / GENERATIONS_PER_DISK_MIN);
        let journal = Arc::new(Self {
            env: env.clone(),
            directory: directory.to_owned(),
            generation_bytes: share.min(GENERATION_BYTES_MAX).into(),
            is_enabled: AtomicBool::new(false),
            was_missing: files.is_none(),
            files: Mutex::new(files),
            queue: Mutex::default(),
            queued: Condvar::new(),
        });
        env.set_journal(&journal);
        Ok(journal)
    }

    /// Whether the directory had no journal when it was opened.
    pub fn was_missing(&self) -> bool {
        self.was_missing
    }

    /// Whether any log may lack acknowledged entries, because a replay has met damage. Every start
    /// finds this until [`DataDir::confirm_boot`](crate::DataDir::confirm_boot).
    pub fn has_lost_writes(&self) -> bool {
        self.files.lock().as_ref().is_some_and(|files| files.manifest.has_lost_writes)
    }

    pub(crate) fn confirm_loss(&self) -> Result<()> {
        match self.files.lock().as_mut().filter(|files| files.manifest.has_lost_writes) {
            Some(files) => files.save(Manifest { has_lost_writes: false, ..files.manifest }),
            None => Ok(()),
        }
    }

    /// Lets [`Journal::start`] create the files. Releases below feature level 6 would ignore them.
    pub fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Changes the size at which a generation ends.
    pub fn set_generation_bytes(&self, bytes: u64) {
        self.generation_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Whether the journal is enabled, and has not started or has failed.
    pub fn needs_start(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed) && !self.queue.lock().is_open
    }

    /// Starts to accept writes, for the first time or after a failure, if the journal is enabled.
    pub fn start(&self) -> Result<()> {
        if !self.needs_start() {
            return Ok(());
        }
        let mut slot = self.files.lock();
        let files = match &mut *slot {
            Some(files) => files,
            none => none.insert(Files::open(&self.env, &self.directory, None)?),
        };
        self.empty(files)?;
        self.queue.lock().is_open = true;
        Ok(())
    }

    /// Leaves nothing to replay.
    pub(crate) fn close(&self) -> Result<()> {
        self.files.lock().as_mut().map_or(Ok(()), |files| self.empty(files))
    }

    /// Writes and syncs what is queued, and calls its callbacks.
    ///
    /// # Errors
    /// After an error, the journal refuses writes until [`Journal::start`].
    pub fn commit(&self) -> Result<CommitStats> {
        self.files.lock().as_mut().map_or(Ok(CommitStats::default()), |files| self.commit_to(files))
    }

    fn commit_to(&self, files: &mut Files) -> Result<CommitStats> {
        let commit = self.queue.lock().take_commit();
        let result = if commit.records.len() == 0 { Ok(()) } else { files.commit(commit.records) };
        if result.is_ok() {
            self.env.count_append_sync();
            let mut queue = self.queue.lock();
            queue.generation_end = files.end;
            let must_rotate = queue.retiring.is_none() && files.end >= self.generation_bytes.load(Ordering::Relaxed);
            drop(queue);
            if must_rotate {
                self.rotate(files);
            }
        } else {
            // Later records would follow a hole in their segments.
            self.refuse_writes();
        }
        commit.callbacks.into_iter().for_each(|on_commit| on_commit(result.is_ok()));
        result.map(|()| commit.stats)
    }

    fn refuse_writes(&self) {
        let mut queue = self.queue.lock();
        queue.is_open = false;
        let callbacks = queue.take_commit().callbacks;
        drop(queue);
        callbacks.into_iter().for_each(|on_commit| on_commit(false));
    }

    /// Syncs all segments, and retires all generations. The journal then refuses writes.
    fn empty(&self, files: &mut Files) -> Result<()> {
        self.refuse_writes();
        let logs: Vec<_> = self.queue.lock().logs.values().filter_map(|it| it.log.clone()).collect();
        // A log whose sync fails goes offline.
        logs.iter().for_each(|log| drop(log.sync_journaled()));
        self.restore_offline_logs(files)?;
        files.clear()?;
        let mut queue = self.queue.lock();
        let logs = std::mem::take(&mut queue.logs);
        (queue.retiring, queue.generation_end) = (None, 0);
        drop((queue, logs));
        Ok(())
    }

    /// Replays the records of the logs that are offline. After a failed sync, the page cache has
    /// bytes that it will never write, so only the journal has them for certain.
    fn restore_offline_logs(&self, files: &mut Files) -> Result<()> {
        let names = self.queue.lock().offline_logs();
        self.restore(files, &names)
    }

    fn restore(&self, files: &mut Files, names: &BTreeSet<Box<str>>) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        // They can queue no more. If this commit fails, its records are never acknowledged.
        _ = self.commit_to(files);
        let mut replay = Replay::prepare(&self.env, &self.directory, files.manifest, |name| names.contains(name))?;
        replay.run()?;
        replay.loss.map_or(Ok(()), Err)?;
        names.iter().for_each(|name| self.forget_segments(name));
        Ok(())
    }

    fn forget_segments(&self, name: &str) {
        let log = self.queue.lock().logs.get_mut(name).and_then(|it| it.log.take());
        log.inspect(|log| log.close_journaled());
    }

    /// Makes a log independent of the journal: syncs its bytes, and revokes its records. Call this
    /// before its files are changed other than by appending, or are opened again.
    pub(crate) fn detach(&self, directory: &Path) -> Result<()> {
        let log = self.queue.lock().logs.get(log_name(directory)).and_then(|it| it.log.clone());
        if log.is_some_and(|log| log.sync_journaled().is_err())
            && let Some(files) = self.files.lock().as_mut()
        {
            // One pass restores all logs, unless the disk still fails for another one.
            self.restore_offline_logs(files).or_else(|_| self.restore(files, &[log_name(directory).into()].into()))?;
        }
        self.discard(directory)
    }

    /// Ensures that no record of a log is replayed any more. Nothing may write to the log meanwhile.
    pub(crate) fn discard(&self, directory: &Path) -> Result<()> {
        let name = log_name(directory);
        self.forget_segments(name);
        if !self.queue.lock().logs.contains_key(name) {
            return Ok(());
        }
        let mut slot = self.files.lock();
        let Some(files) = slot.as_mut() else { return Ok(()) };
        let is_queued = self.queue.lock().revoke(name);
        if !is_queued || self.commit_to(files).is_err() {
            return self.empty(files).or_else(|error| self.revoke_synced_logs(files, name).ok_or(error)?);
        }
        self.queue.lock().logs.remove(name);
        Ok(())
    }

    /// After [`Journal::empty`] has failed to restore the offline logs: revokes the records of all
    /// others, which it has synced. `None` if that would not cover the named log.
    fn revoke_synced_logs(&self, files: &mut Files, name: &str) -> Option<Result<()>> {
        let offline_logs = self.queue.lock().offline_logs();
        let logs = LogFilter::of(&offline_logs).filter(|logs| !logs.contains(name))?;
        let saved = files.save(Manifest { logs, ..files.manifest });
        Some(saved.map(|()| self.queue.lock().logs.retain(|name, _| logs.contains(name))))
    }
}

/// The name under which a log's records are stored.
pub(crate) fn log_name(directory: &Path) -> &str {
    directory.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
