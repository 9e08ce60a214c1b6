//! State shared by all logs in a process: the file system, the budget of open segments, and the
//! cache of chunks.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use crate::budget::OpenFiles;
use crate::clock_lag::ClockLag;
use crate::error::Result;
use crate::fs::{FencedFs, Fs, RealFs};
use crate::hard_state::GroupId;
use crate::journal::Journal;
use crate::ownership;
use crate::remote::cache::Cache;
use crate::remote::{CacheStats, Chunk, ChunkSource};
use crate::reserve::Reserve;

/// The storage environment shared by all logs. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Env {
    pub fs: Arc<dyn Fs>,
    pub open_files: Arc<OpenFiles>,
    /// Number of segments in which a reader detected corruption.
    corrupt_segments: Arc<AtomicU64>,
    /// Number of sync rounds that covered appends, in all logs.
    append_syncs: Arc<AtomicU64>,
    page_cache: Arc<PageCacheState>,
    pub(crate) reserve: Arc<Reserve>,
    journal: Arc<Mutex<Weak<Journal>>>,
    remote_cache: Arc<OnceLock<Arc<Cache>>>,
    /// Without it, the modification times of files are taken as they are.
    pub clock_lag: Option<Arc<ClockLag>>,
}

/// Tracks whether the page cache can be trusted. After a failed sync the kernel marks the unwritten
/// pages clean: reads return them until they are evicted, and no later sync writes them. From then
/// on files are read from the disk itself, including by the next process (docs/internals/disk.md, "Start").
#[derive(Debug, Default)]
struct PageCacheState {
    is_suspect: AtomicBool,
    /// Path of the `boot` file, whose presence indicates to the next process that the page cache is
    /// intact. It comes with its own file system, because that of a log may be fenced.
    boot_file: OnceLock<(Arc<dyn Fs>, PathBuf)>,
}

impl Env {
    /// Whether logs can read their chunks.
    pub fn has_object_store(&self) -> bool {
        self.remote_cache().is_some()
    }

    /// Uses the real file system, with at most `segments_max` segments open at once.
    pub fn new(segments_max: usize) -> Self {
        Self {
            fs: Arc::new(RealFs),
            open_files: Arc::new(OpenFiles::new(segments_max)),
            corrupt_segments: Arc::default(),
            append_syncs: Arc::default(),
            page_cache: Arc::default(),
            reserve: Arc::default(),
            journal: Arc::default(),
            remote_cache: Arc::default(),
            clock_lag: None,
        }
    }

    /// The journal of the open data directory.
    pub fn journal(&self) -> Option<Arc<Journal>> {
        self.journal.lock().upgrade()
    }

    pub(crate) fn set_journal(&self, journal: &Arc<Journal>) {
        *self.journal.lock() = Arc::downgrade(journal);
    }

    pub(crate) fn detach_from_journal(&self, directory: &Path) -> Result<()> {
        self.journal().map_or(Ok(()), |journal| journal.detach(directory))
    }

    pub(crate) fn discard_from_journal(&self, directory: &Path) -> Result<()> {
        self.journal().map_or(Ok(()), |journal| journal.discard(directory))
    }

    /// Whether the page cache may differ from the disk, because a sync failed.
    pub(crate) fn is_page_cache_suspect(&self) -> bool {
        self.page_cache.is_suspect.load(Ordering::Acquire)
    }

    pub(crate) fn set_page_cache_suspect(&self) {
        self.page_cache.is_suspect.store(true, Ordering::Release);
    }

    /// Sets the path of the `boot` file, which is removed if a sync fails.
    pub(crate) fn set_boot_file(&self, path: &Path) {
        // A process has only one data directory.
        let _ = self.page_cache.boot_file.set((self.fs.clone(), path.to_owned()));
    }

    /// Records a failed sync. Call this before anything acts on the error.
    pub(crate) fn record_sync_failure(&self) {
        if self.page_cache.is_suspect.swap(true, Ordering::AcqRel) {
            return;
        }
        // Removing a file needs no space. It needs no sync either: a reboot that brings the file
        // back also empties the page cache.
        if let Some(Err(error)) = self.page_cache.boot_file.get().map(|(fs, path)| ownership::remove(&**fs, path)) {
            tracing::error!(%error, "cannot record the failed sync for the next start: restart the machine, not only the broker");
        }
    }

    /// Number of segments found to be corrupt. When it grows,
    /// [`LogReader::is_corrupt`](crate::LogReader::is_corrupt) identifies the affected logs.
    pub fn corrupt_segments(&self) -> u64 {
        self.corrupt_segments.load(Ordering::Acquire)
    }

    pub(crate) fn count_corrupt_segment(&self) {
        self.corrupt_segments.fetch_add(1, Ordering::Release);
    }

    /// Number of syncs of appended entries. While it grows, clients are waiting for the disk.
    pub(crate) fn append_syncs(&self) -> u64 {
        self.append_syncs.load(Ordering::Relaxed)
    }

    pub(crate) fn count_append_sync(&self) {
        self.append_syncs.fetch_add(1, Ordering::Relaxed);
    }

    /// Enables reads of chunks, for this environment and all its clones, through a cache of
    /// `cache_bytes` of memory. Only the first call has an effect.
    pub fn set_chunk_source(&self, source: Arc<dyn ChunkSource>, cache_bytes: u64) {
        self.remote_cache.get_or_init(|| Cache::new(source, cache_bytes));
    }

    pub(crate) fn remote_cache(&self) -> Option<&Arc<Cache>> {
        self.remote_cache.get()
    }

    /// The counters of the cache of chunks; all zero without a chunk source.
    pub fn remote_cache_stats(&self) -> CacheStats {
        self.remote_cache().map(|cache| cache.stats()).unwrap_or_default()
    }

    /// The chunks that readers have recently failed to download, several times in a row.
    pub fn failing_chunks(&self) -> Vec<(GroupId, Chunk)> {
        self.remote_cache().map(|cache| cache.failing_chunks()).unwrap_or_default()
    }

    /// Removes a chunk that is intact again from [`Env::failing_chunks`].
    pub fn forget_chunk_failures(&self, chunk: &Chunk) {
        if let Some(cache) = self.remote_cache() {
            cache.forget_failures(chunk);
        }
    }

    /// The environment of one log, and the handle that fences it.
    pub(crate) fn for_log(&self) -> (Env, Arc<FencedFs>) {
        let fs = FencedFs::new(self.fs.clone());
        (Self { fs: fs.clone(), ..self.clone() }, fs)
    }

    /// Uses the given file system, with the default budget.
    pub fn with_fs(fs: Arc<dyn Fs>) -> Self {
        Self { fs, ..Self::default() }
    }
}

impl Default for Env {
    fn default() -> Self {
        Self::new(OpenFiles::DEFAULT_MAX)
    }
}
