//! A segment as shared by readers and the writer: its lazily opened files, and its extent (how much
//! of each file is written).
//!
//! ```text
//! name      file names          header    a segment's first frame
//! verified  verified ranges               continuity  offsets and terms, which no checksum covers
//! index     index lookups       indexer   builds index entries
//! map       mapped index files  fault     unreadable pages of mappings
//! index_tail  index entries that are not written yet
//! scan      sequential, validated reads of frames
//! rebuild   rebuilds the indexes from the log
//! ```
//!
//! The writer publishes the `.entries` count, the extent, the `.timeindex` count and the `.index`
//! count in that order; readers load them in the opposite order. A value loaded later is therefore
//! never older than one loaded earlier, and every index entry a reader sees lies within the extent
//! it sees.

pub(crate) mod continuity;
mod fault;
pub(crate) mod header;
pub(crate) mod index;
pub(crate) mod index_tail;
pub(crate) mod indexer;
pub(crate) mod map;
pub(crate) mod name;
pub(crate) mod rebuild;
pub(crate) mod scan;
pub(crate) mod verified;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::{File, Mode};
use crate::log::LogIdentity;
use header::SegmentHeader;
use index::{ENTRY_LEN, OFFSET_INDEX_ENTRY_LEN, TIME_INDEX_ENTRY_LEN};
use indexer::IndexerState;
use map::IndexFile;
use name::FileKind;
use rebuild::IndexRepair;
use verified::VerifiedRanges;

const LOG_ENDS_EARLY: &str = "it ends where its .entries lists another frame";

/// One segment of a log.
#[derive(Debug)]
pub(crate) struct Segment {
    env: Env,
    directory: Arc<Path>,
    identity: LogIdentity,
    pub(crate) base_offset: i64,
    /// Set once the header was read, or if this process created the segment.
    header: OnceLock<SegmentHeader>,
    /// Whether the counters below match the files.
    is_loaded: AtomicBool,
    is_active: AtomicBool,
    entry_count: AtomicU32,
    /// Length of the `.log` file (high 32 bits) and end offset relative to the base offset (low 32
    /// bits), published atomically.
    extent: AtomicU64,
    time_index_count: AtomicU32,
    offset_index_count: AtomicU32,
    max_timestamp: AtomicI64,
    control_bytes: AtomicU32,
    /// If this process has appended control frames after the last batch: the file's modification
    /// time before them. Otherwise `i64::MAX`.
    records_written_ms: AtomicI64,
    files: ArcSwapOption<SegmentFiles>,
    /// In the order of [`FileKind::INDEXES`]. They outlive the open files, but not a rebuild.
    index_tails: Mutex<Option<[Arc<index_tail::IndexTail>; 3]>>,
    open_lock: Mutex<NameOwner>,
    recently_used: AtomicBool,
    pub(crate) verified: VerifiedRanges,
    /// The last chunk read came from the disk, so the next one probably will too.
    pub(crate) last_read_missed_cache: AtomicBool,
    /// Set while the files do not have their final names: they could not be reopened, so they are
    /// never closed.
    is_pinned: AtomicBool,
    /// Set before the files are truncated, deleted or replaced.
    is_superseded: AtomicBool,
    pub(crate) repair: IndexRepair,
    pub(crate) unchecked_times: Mutex<Option<TimeIndexEnd>>,
}

/// The end of a `.timeindex` that was found on disk. It claims that no batch from `offset` up to
/// `log_len` has a later timestamp, which is false if the file has lost entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeIndexEnd {
    pub(crate) timestamp: i64,
    pub(crate) offset: i64,
    pub(crate) log_len: u32,
}

/// Which segment the files under this segment's names belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NameOwner {
    This,
    /// The segment that replaced this one.
    Replacement,
}

/// The open files of a segment.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    pub(crate) log: Arc<dyn File>,
    pub(crate) index: IndexFile,
    pub(crate) timeindex: IndexFile,
    pub(crate) entries: IndexFile,
}

impl SegmentFiles {
    /// An index with an unreadable page, if there is one.
    pub(crate) fn faulted_index(&self) -> Option<FileKind> {
        if map::fault_count() == 0 {
            return None;
        }
        self.indexes().into_iter().find(|(_, index)| index.has_faulted()).map(|(file_kind, _)| file_kind)
    }

    /// The three index files, in the order of [`FileKind::INDEXES`].
    pub(crate) fn indexes(&self) -> [(FileKind, &IndexFile); 3] {
        [(FileKind::Index, &self.index), (FileKind::TimeIndex, &self.timeindex), (FileKind::Entries, &self.entries)]
    }
}

/// How far a segment was written at one instant. `index`, `timeindex` and `entries` are the numbers
/// of entries in the files with those suffixes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) index: usize,
    pub(crate) timeindex: usize,
    pub(crate) log_len: u32,
    pub(crate) end_offset: i64,
    pub(crate) entries: usize,
}

impl Segment {
    /// An existing segment, which is opened when it is first needed.
    pub(crate) fn lazy(env: &Env, directory: &Arc<Path>, identity: LogIdentity, base_offset: i64) -> Self {
        Self {
            env: env.clone(),
            directory: directory.clone(),
            identity,
            base_offset,
            header: OnceLock::new(),
            is_loaded: AtomicBool::new(false),
            is_active: AtomicBool::new(false),
            entry_count: AtomicU32::new(0),
            extent: AtomicU64::new(0),
            time_index_count: AtomicU32::new(0),
            offset_index_count: AtomicU32::new(0),
            max_timestamp: AtomicI64::new(-1),
            control_bytes: AtomicU32::new(0),
            records_written_ms: AtomicI64::new(i64::MAX),
            files: ArcSwapOption::empty(),
            index_tails: Mutex::default(),
            open_lock: Mutex::new(NameOwner::This),
            recently_used: AtomicBool::new(false),
            verified: VerifiedRanges::empty(),
            last_read_missed_cache: AtomicBool::new(false),
            is_pinned: AtomicBool::new(false),
            is_superseded: AtomicBool::new(false),
            repair: IndexRepair::default(),
            unchecked_times: Mutex::new(None),
        }
    }

    /// Creates the handle of an active segment; `indexer_state` and `end_offset` describe its
    /// content.
    pub(crate) fn growing(
        env: &Env,
        directory: &Arc<Path>,
        header: SegmentHeader,
        indexer_state: &IndexerState,
        end_offset: i64,
    ) -> Self {
        let segment = Self::lazy(env, directory, header.identity, header.base_offset);
        segment.header.get_or_init(|| header);
        segment.is_active.store(true, Ordering::Relaxed);
        segment.verified.set_written_start(indexer_state.position);
        let IndexerState { max_timestamp: timestamp, max_timestamp_offset: offset, position: log_len, .. } =
            *indexer_state;
        *segment.unchecked_times.lock() =
            indexer_state.has_records.then_some(TimeIndexEnd { timestamp, offset, log_len });
        segment.publish(indexer_state, end_offset);
        segment.is_loaded.store(true, Ordering::Release);
        segment
    }

    /// A segment that compaction has written. Its files do not have their final names until
    /// [`Segment::unpin`].
    pub(crate) fn pinned(
        env: &Env,
        directory: &Arc<Path>,
        header: SegmentHeader,
        indexer_state: &IndexerState,
        end_offset: i64,
        log: Arc<dyn File>,
        indexes: [IndexFile; 3],
    ) -> Self {
        let segment = Self::growing(env, directory, header, indexer_state, end_offset);
        segment.seal();
        let [index, timeindex, entries] = indexes;
        segment.files.store(Some(Arc::new(SegmentFiles { log, index, timeindex, entries })));
        segment.is_pinned.store(true, Ordering::Release);
        segment.verified.set_written_start(0);
        segment
    }

    /// Keeps the files open for good, since they are about to lose their names.
    pub(crate) fn pin(self: &Arc<Self>) -> Result<()> {
        let files = self.open()?;
        self.is_pinned.store(true, Ordering::Release);
        self.files.store(Some(files));
        Ok(())
    }

    /// Allows the files to be closed, now that they have their final names.
    pub(crate) fn unpin(self: &Arc<Self>) {
        self.is_pinned.store(false, Ordering::Release);
        self.env.open_files.register_open(self);
    }

    /// Marks the segment as corrupt. Only the first error is logged.
    pub(crate) fn mark_corrupt(&self, error: &Error) {
        if !self.is_superseded.load(Ordering::Acquire) && self.verified.mark_corrupt() {
            tracing::error!(%error, "detected corrupt data on disk; it will not be served");
            self.env.count_corrupt_segment();
        }
    }

    /// Prevents this segment from being opened again, because another one takes over its file
    /// names. Readers that have its files open can continue.
    pub(crate) fn retire(&self) {
        self.supersede();
        *self.open_lock.lock() = NameOwner::Replacement;
    }

    /// Call this before the files are truncated, deleted or replaced, so that the change is neither
    /// taken for damage nor undone by a rebuild.
    pub(crate) fn supersede(&self) {
        let _opening = self.open_lock.lock();
        self.is_superseded.store(true, Ordering::Release);
    }

    /// Whether the files under this segment's names must have its content.
    pub(crate) fn owns_files(&self) -> bool {
        !self.is_superseded.load(Ordering::Acquire) && !self.is_pinned.load(Ordering::Acquire)
    }

    /// Runs a change of the files, unless they are being truncated, deleted or replaced.
    pub(crate) fn while_owning_files(&self, change: impl FnOnce() -> Result<()>) -> Result<()> {
        let _opening = self.open_lock.lock();
        match self.owns_files() {
            true => change(),
            false => Err(Error::io("change", &self.path(FileKind::Log), io::ErrorKind::NotFound.into())),
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    /// The Raft index after the last entry, judging by the length of `.entries`. Opens no index.
    pub(crate) fn listed_next_index(&self) -> Option<u64> {
        let header = self.header().ok()?;
        let entries = || Some(self.env.fs.stat(&self.path(FileKind::Entries)).ok()?.len / ENTRY_LEN as u64);
        header.cleaned.map(|cleaned| cleaned.next_index).or_else(|| Some(header.first_index + entries()?))
    }

    pub(crate) fn path(&self, file_kind: FileKind) -> PathBuf {
        name::path(&self.directory, self.base_offset, file_kind)
    }

    /// The segment's environment, directory and log identity.
    pub(crate) fn location(&self) -> (Env, Arc<Path>, LogIdentity) {
        (self.env.clone(), self.directory.clone(), self.identity)
    }

    /// Publishes the written extent to readers. Only the writer calls this, and the values only
    /// grow.
    pub(crate) fn publish(&self, indexer_state: &IndexerState, end_offset: i64) {
        self.max_timestamp.store(indexer_state.max_timestamp, Ordering::Release);
        self.control_bytes.store(indexer_state.control_bytes, Ordering::Release);
        self.entry_count.store(indexer_state.entries, Ordering::Release);
        let relative_end_offset = (end_offset - self.base_offset) as u64 & 0xFFFF_FFFF;
        self.extent.store(u64::from(indexer_state.position) << 32 | relative_end_offset, Ordering::Release);
        self.time_index_count.store(indexer_state.timeindex, Ordering::Release);
        self.offset_index_count.store(indexer_state.index, Ordering::Release);
    }

    /// Marks the segment as no longer written. When it is next opened, its index files are closed
    /// once they are mapped.
    pub(crate) fn seal(&self) {
        self.is_active.store(false, Ordering::Release);
        *self.index_tails.lock() = None;
    }

    /// Loads the published extent. The module documentation explains why the load order matters.
    pub(crate) fn extent(&self) -> Extent {
        let index = self.offset_index_count.load(Ordering::Acquire) as usize;
        let timeindex = self.time_index_count.load(Ordering::Acquire) as usize;
        let extent = self.extent.load(Ordering::Acquire);
        let entries = self.entry_count.load(Ordering::Acquire) as usize;
        let end_offset = self.base_offset + (extent & 0xFFFF_FFFF) as i64;
        Extent { index, timeindex, log_len: (extent >> 32) as u32, end_offset, entries }
    }

    /// Length of the log: the published one, or that of the file if the segment was not opened yet.
    pub(crate) fn log_len(&self) -> Result<u64> {
        if self.is_loaded.load(Ordering::Acquire) {
            return Ok(self.extent.load(Ordering::Acquire) >> 32);
        }
        let path = self.path(FileKind::Log);
        Ok(self.env.fs.stat(&path).map_err(|e| Error::io("stat", &path, e))?.len)
    }

    /// Length of the log without its control frames, which readers such as pipelines cause. Opens a
    /// sealed segment that was never opened.
    pub(crate) fn records_len(self: &Arc<Self>) -> Result<u64> {
        // A corrupt segment counts whole, so that it still expires.
        if !self.is_loaded.load(Ordering::Acquire)
            && let Err(error) = self.open()
            && !error.is_damage()
        {
            return Err(error);
        }
        Ok(self.log_len()?.saturating_sub(self.control_bytes.load(Ordering::Acquire).into()))
    }

    /// When the last batch was written, at the latest, in ms since the Unix epoch.
    pub(crate) fn records_written_ms(&self) -> Result<i64> {
        Ok(self.written_ms()?.min(self.corrected(self.records_written_ms.load(Ordering::Acquire))))
    }

    /// Call this before frames are written to `log`, so that control frames do not reset the age of
    /// the records.
    pub(crate) fn before_write(&self, log: &dyn File, has_records: bool) {
        if has_records {
            self.records_written_ms.store(i64::MAX, Ordering::Release);
        } else if self.records_written_ms.load(Ordering::Acquire) == i64::MAX
            && let Ok(stat) = log.stat()
        {
            self.records_written_ms.store(stat.modified_ms, Ordering::Release);
        }
    }

    /// When the `.log` file was last written, at the latest, in ms since the Unix epoch.
    pub(crate) fn written_ms(&self) -> Result<i64> {
        self.modified_ms().map(|modified_ms| self.corrected(modified_ms))
    }

    fn corrected(&self, modified_ms: i64) -> i64 {
        self.env.clock_lag.as_ref().map_or(modified_ms, |lag| lag.correct(modified_ms))
    }

    /// Modification time of the `.log` file, by the machine's clock.
    pub(crate) fn modified_ms(&self) -> Result<i64> {
        let path = self.path(FileKind::Log);
        Ok(self.env.fs.stat(&path).map_err(|e| Error::io("stat", &path, e))?.modified_ms)
    }

    /// The largest timestamp of its records, -1 if they have none. Opens a sealed segment that was
    /// never opened.
    pub(crate) fn max_timestamp(self: &Arc<Self>) -> Result<i64> {
        if !self.is_loaded.load(Ordering::Acquire) {
            self.open()?;
        }
        Ok(self.max_timestamp.load(Ordering::Acquire))
    }

    /// The segment's header. If the segment was never opened, reads only the header.
    pub(crate) fn header(&self) -> Result<&SegmentHeader> {
        if let Some(header) = self.header.get() {
            return Ok(header);
        }
        let path = self.path(FileKind::Log);
        let file = self.env.fs.open(&path, Mode::Read).map_err(|e| Error::io("open", &path, e))?;
        let (header, _) = SegmentHeader::read(&path, &*file)?;
        header.check(&path, &self.identity, self.base_offset)?;
        Ok(self.header.get_or_init(|| header))
    }

    /// The segment's files; opens them if they are not open.
    pub(crate) fn open(self: &Arc<Self>) -> Result<Arc<SegmentFiles>> {
        self.open_with(true)
    }

    /// Without `can_rebuild`, returns [`Error::IndexMismatch`] instead of waiting for a rebuild.
    pub(crate) fn open_with(self: &Arc<Self>, can_rebuild: bool) -> Result<Arc<SegmentFiles>> {
        self.recently_used.store(true, Ordering::Relaxed);
        let is_intact = |files: &Arc<SegmentFiles>| files.faulted_index().is_none();
        if let Some(files) = self.files.load_full().filter(is_intact) {
            return Ok(files);
        }
        if !can_rebuild && self.needs_index_repair() {
            return Err(Error::IndexMismatch { path: self.path(FileKind::Entries) });
        }
        let guard = self.open_lock.lock();
        let cached_files = self.files.load_full();
        if let Some(file_kind) = cached_files.as_ref().and_then(|files| files.faulted_index()) {
            // A rebuild must first exclude the writer, which may be the caller.
            if self.is_active.load(Ordering::Acquire) {
                return Err(self.index_mismatch(file_kind));
            }
            self.is_loaded.store(false, Ordering::Release);
        } else if let Some(files) = cached_files {
            return Ok(files);
        }
        if *guard == NameOwner::Replacement {
            // The reader then retries and finds the segment that replaced this one.
            return Err(Error::io("open", &self.path(FileKind::Log), io::ErrorKind::NotFound.into()));
        }
        let files = if self.is_active.load(Ordering::Acquire) {
            self.open_active(Mode::Write)?
        } else {
            self.open_sealed(can_rebuild)?
        };
        let files = Arc::new(files);
        self.files.store(Some(files.clone()));
        drop(guard);
        self.env.open_files.register_open(self);
        Ok(files)
    }

    /// Creates the files of a new segment, or opens those to which the writer will append.
    pub(crate) fn open_as(self: &Arc<Self>, mode: Mode) -> Result<Arc<SegmentFiles>> {
        let files = Arc::new(self.open_active(mode)?);
        self.files.store(Some(files.clone()));
        self.env.open_files.register_open(self);
        Ok(files)
    }

    fn open_active(&self, mode: Mode) -> Result<SegmentFiles> {
        let extent = self.extent();
        let open = |file_kind, len: usize| {
            let is_live_index = file_kind != FileKind::Log && mode == Mode::Write && self.owns_files();
            let file = match self.open_file(file_kind, mode) {
                Err(error) if error.is_not_found() && is_live_index => return Err(self.index_mismatch(file_kind)),
                file => file?,
            };
            // Published bytes are read through mappings, so they must be there.
            let file_len = file.stat().map_err(|e| Error::io("stat", &self.path(file_kind), e))?.len;
            if mode != Mode::Replace && file_len < len as u64 {
                if is_live_index {
                    return Err(self.index_mismatch(file_kind));
                }
                return Err(Error::corrupt(
                    &self.path(file_kind),
                    file_len,
                    format!("it must have at least {len} bytes"),
                ));
            }
            Ok(file)
        };
        let open_index = |file_kind, len, tail: Arc<index_tail::IndexTail>| {
            open(file_kind, tail.up_to(len).start).map(|file| IndexFile::growing(file, tail))
        };
        let [index, timeindex, entries] = self.index_tails.lock().get_or_insert_default().clone();
        // Open `.entries` first: its name alone proves that Leat created the directory, even if a
        // crash leaves a new log's files empty.
        let entries = open_index(FileKind::Entries, extent.entries * ENTRY_LEN, entries)?;
        Ok(SegmentFiles {
            log: open(FileKind::Log, extent.log_len as usize)?,
            index: open_index(FileKind::Index, extent.index * OFFSET_INDEX_ENTRY_LEN, index)?,
            timeindex: open_index(FileKind::TimeIndex, extent.timeindex * TIME_INDEX_ENTRY_LEN, timeindex)?,
            entries,
        })
    }

    pub(crate) fn open_file(&self, file_kind: FileKind, mode: Mode) -> Result<Arc<dyn File>> {
        let path = self.path(file_kind);
        self.env.fs.open(&path, mode).map_err(|e| Error::io("open", &path, e))
    }

    fn open_sealed(&self, can_rebuild: bool) -> Result<SegmentFiles> {
        let log_path = self.path(FileKind::Log);
        let log = self.open_file(FileKind::Log, Mode::Read)?;
        let (header, header_len) = SegmentHeader::read(&log_path, &*log)?;
        header.check(&log_path, &self.identity, self.base_offset)?;
        let header = self.header.get_or_init(|| header);
        let files = match self.map_indexes(log.clone()) {
            Ok(mapped) => match self.load(&mapped, header, header_len).and_then(|()| check_no_faults(&mapped)) {
                Ok(()) => mapped,
                // Offsets have gaps here, so a rebuild would hide the loss.
                Err(LOG_ENDS_EARLY) if header.cleaned.is_some() => {
                    return Err(Error::corrupt(&log_path, self.log_len()?, LOG_ENDS_EARLY));
                }
                Err(_) if !can_rebuild => return Err(Error::IndexMismatch { path: self.path(FileKind::Entries) }),
                Err(what) => {
                    tracing::warn!(log = %log_path.display(), what, "rebuilding indexes that do not match the log");
                    self.rebuild(header, header_len, log)?
                }
            },
            Err(e) if e.is_not_found() && !can_rebuild => {
                return Err(Error::IndexMismatch { path: self.path(FileKind::Entries) });
            }
            Err(e) if e.is_not_found() => {
                // `.log` is deleted first: if it is missing too, the segment was deleted rather
                // than corrupted.
                self.env.fs.stat(&log_path).map_err(|e| Error::io("stat", &log_path, e))?;
                tracing::warn!(log = %log_path.display(), what = %e, "rebuilding a missing index");
                self.rebuild(header, header_len, log)?
            }
            Err(e) => return Err(e),
        };
        self.is_loaded.store(true, Ordering::Release);
        Ok(files)
    }

    fn rebuild(&self, header: &SegmentHeader, header_len: u32, log: Arc<dyn File>) -> Result<SegmentFiles> {
        // Otherwise each retry of a fetch would scan the segment again.
        if self.verified.is_corrupt() {
            return Err(Error::corrupt(&self.path(FileKind::Log), 0, "its indexes cannot be rebuilt"));
        }
        // The flag keeps shards from waiting for the lock meanwhile.
        self.repair.is_needed.store(true, Ordering::Release);
        let rebuilt = rebuild::rebuild(&*self.env.fs, &self.directory, header, log.clone());
        self.repair.is_needed.store(false, Ordering::Release);
        rebuilt?;
        // The rebuilt indexes may have fewer entries than the lost ones.
        self.is_loaded.store(false, Ordering::Release);
        let files = self.map_indexes(log)?;
        self.load(&files, header, header_len).map_err(|what| Error::corrupt(&self.path(FileKind::Log), 0, what))?;
        Ok(files)
    }

    fn map_indexes(&self, log: Arc<dyn File>) -> Result<SegmentFiles> {
        let map = |file_kind, entry_len| {
            let path = self.path(file_kind);
            let file = self.open_file(file_kind, Mode::Read)?;
            let len = file.stat().map_err(|e| Error::io("stat", &path, e))?.len;
            // Ignore an incomplete entry at the end, and anything past the largest size of an
            // index.
            let len = usize::try_from(len).unwrap_or(usize::MAX).min(u32::MAX as usize) / entry_len * entry_len;
            IndexFile::fixed(&*file, len)
                .map(|mapped| (mapped, len / entry_len))
                .map_err(|e| Error::io("map", &path, e))
        };
        let (index, index_len) = map(FileKind::Index, OFFSET_INDEX_ENTRY_LEN)?;
        let (timeindex, timeindex_len) = map(FileKind::TimeIndex, TIME_INDEX_ENTRY_LEN)?;
        let (entries, entries_len) = map(FileKind::Entries, ENTRY_LEN)?;
        if !self.is_loaded.load(Ordering::Acquire) {
            self.offset_index_count.store(index_len as u32, Ordering::Release);
            self.time_index_count.store(timeindex_len as u32, Ordering::Release);
            self.entry_count.store(entries_len as u32, Ordering::Release);
        }
        Ok(SegmentFiles { log, index, timeindex, entries })
    }

    /// Checks the indexes of a sealed segment against its log, and takes the extent from them.
    fn load(&self, files: &SegmentFiles, header: &SegmentHeader, header_len: u32) -> Result<(), &'static str> {
        if self.is_loaded.load(Ordering::Acquire) {
            return Ok(());
        }
        let (index, timeindex, entries) =
            self.index_bytes(files, &self.extent()).map_err(|_| "its indexes can't be mapped")?;
        let log_len = files.log.stat().map_err(|_| "the length of its log is unavailable")?.len;
        let log_len = u32::try_from(log_len).map_err(|_| "its log is longer than 4 GiB")?;
        let mut slots = (0..entries.len() / ENTRY_LEN).map(|n| index::entry_at(&entries, n));
        if let Err(what) = index::check(&index, &timeindex, &entries, log_len) {
            return Err(if slots.any(|(position, _)| position == log_len) { LOG_ENDS_EARLY } else { what });
        }
        let last_time = (timeindex.len() / TIME_INDEX_ENTRY_LEN).checked_sub(1).map(|n| index::time_at(&timeindex, n));
        if last_time.is_some_and(|it| !scan::has_batch(&*files.log, header_len..log_len, &index, self.base_offset, it))
        {
            return Err("its .timeindex ends with a batch that its log lacks");
        }
        let max_timestamp = last_time.map_or(-1, |time| time.timestamp);
        if let Some((position, _)) = slots.rfind(|(_, is_control)| !is_control) {
            let batch = scan::header_at(&*files.log, position).map_err(|_| "its last batch is not a frame")?;
            // Compaction leaves batches without records, whose timestamps are not indexed.
            if batch.records_count != 0 && batch.max_timestamp > max_timestamp {
                return Err("its .timeindex ends before its records do");
            }
        }
        let (end, next_offset) = match (entries.len() / ENTRY_LEN).checked_sub(1) {
            Some(last) => {
                let (position, _) = index::entry_at(&entries, last);
                let frame = scan::header_at(&*files.log, position).map_err(|_| "its last entry is not a frame")?;
                (position as usize + frame.size(), frame.next_offset())
            }
            None if header.cleaned.is_some() => (header_len as usize, self.base_offset),
            None => return Err("its .entries is empty"),
        };
        if end != log_len as usize {
            return Err("its last entry does not end where its log ends");
        }
        let next_offset = header.cleaned.map_or(next_offset, |cleaned| cleaned.end_offset);
        let relative_end_offset = (next_offset - self.base_offset) as u64;
        if relative_end_offset > u64::from(u32::MAX) {
            return Err("its last entry has an offset out of range");
        }
        let offset = self.base_offset + last_time.map_or(0, |time| i64::from(time.offset));
        *self.unchecked_times.lock() = Some(TimeIndexEnd { timestamp: max_timestamp, offset, log_len });
        self.max_timestamp.store(max_timestamp, Ordering::Release);
        self.control_bytes.store(index::control_bytes(&entries, 0, log_len), Ordering::Release);
        self.extent.store(u64::from(log_len) << 32 | relative_end_offset, Ordering::Release);
        Ok(())
    }

    fn index_bytes(
        &self,
        files: &SegmentFiles,
        extent: &Extent,
    ) -> Result<(map::IndexBytes, map::IndexBytes, map::IndexBytes)> {
        Ok((self.index(files, extent)?, self.timeindex(files, extent)?, self.entries(files, extent)?))
    }

    /// The published part of `.entries`, if the segment is open.
    pub(crate) fn entries_if_open(&self, extent: &Extent) -> Result<Option<map::IndexBytes>> {
        self.files.load_full().map(|files| self.entries(&files, extent)).transpose()
    }

    /// The published part of `.index`.
    pub(crate) fn index(&self, files: &SegmentFiles, extent: &Extent) -> Result<map::IndexBytes> {
        files.index.bytes(extent.index * OFFSET_INDEX_ENTRY_LEN).map_err(|e| self.map_error(FileKind::Index, e))
    }

    /// The published part of `.timeindex`.
    pub(crate) fn timeindex(&self, files: &SegmentFiles, extent: &Extent) -> Result<map::IndexBytes> {
        files
            .timeindex
            .bytes(extent.timeindex * TIME_INDEX_ENTRY_LEN)
            .map_err(|e| self.map_error(FileKind::TimeIndex, e))
    }

    /// The published part of `.entries`.
    pub(crate) fn entries(&self, files: &SegmentFiles, extent: &Extent) -> Result<map::IndexBytes> {
        files.entries.bytes(extent.entries * ENTRY_LEN).map_err(|e| self.map_error(FileKind::Entries, e))
    }

    fn map_error(&self, file_kind: FileKind, error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => self.index_mismatch(file_kind),
            _ => Error::io("map", &self.path(file_kind), error),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.files.load().is_some()
    }

    /// Returns whether the segment was used since the last call, and clears that flag, for the
    /// clock eviction in `budget`.
    pub(crate) fn take_second_chance(&self) -> bool {
        self.recently_used.swap(false, Ordering::Relaxed)
    }

    /// Closes the files. Readers that still use them keep them open.
    pub(crate) fn close_files(&self) {
        if !self.is_pinned.load(Ordering::Acquire) {
            self.files.store(None);
        }
    }
}

/// Fails if an index page could not be read.
fn check_no_faults(files: &SegmentFiles) -> Result<(), &'static str> {
    files.faulted_index().map_or(Ok(()), |_| Err("an index can't be read"))
}
