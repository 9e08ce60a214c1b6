//! Rebuilds the three indexes of a segment from its log, also while it is read and appended to.
//!
//! An index that contradicts the log does not show which of the two is damaged. The rebuild
//! decides: it verifies every frame, and marks the segment as corrupt if one is bad.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use leat_protocol::records::BatchHeader;
use parking_lot::Mutex;

use super::Segment;
use super::continuity::ContinuityChecker;
use super::header::SegmentHeader;
use super::index::{self, OffsetPosition, TIME_INDEX_ENTRY_LEN, TimeOffset};
use super::indexer::{Indexer, IndexerState};
use super::name::{self, FileKind};
use super::scan::Scanner;
use crate::error::{Error, Result};
use crate::fs::{File, Fs, Mode};
use crate::{frame, ownership};

/// The default of Kafka's `index.interval.bytes`; a rebuilt index need not be as dense as the lost
/// one.
const INDEX_INTERVAL_BYTES: u32 = 4096;

/// Replaces the indexes. A bad frame in the log is an error and changes nothing. Returns the number
/// of entries, and the offset after them.
pub(crate) fn rebuild(fs: &dyn Fs, directory: &Path, header: &SegmentHeader, log: Arc<dyn File>) -> Result<(u32, i64)> {
    let path = name::path(directory, header.base_offset, FileKind::Log);
    let file_len = log.stat().map_err(|e| Error::io("stat", &path, e))?.len;
    let mut builder = IndexBuilder::new(fs, directory, header, log);
    builder.scan_to(file_len)?;
    builder.indexer.add_time_index_entry();
    builder.save(fs)?;
    Ok((builder.indexer.state.entries, builder.end_offset))
}

struct IndexBuilder<'a> {
    directory: &'a Path,
    base_offset: i64,
    end_offset: i64,
    log: Arc<dyn File>,
    continuity: ContinuityChecker,
    indexer: Indexer,
    /// The old `.index` and `.timeindex` of a cleaned segment.
    old_indexes: [Vec<u8>; 2],
}

impl<'a> IndexBuilder<'a> {
    fn new(fs: &dyn Fs, directory: &'a Path, header: &SegmentHeader, log: Arc<dyn File>) -> Self {
        let base_offset = header.base_offset;
        let indexer = Indexer::new(base_offset, IndexerState::empty(header.frame_len(), base_offset));
        let continuity = ContinuityChecker::new(header, Arc::default());
        let read =
            |kind| header.cleaned.and_then(|_| frame::read(fs, &name::path(directory, base_offset, kind)).ok()?);
        let old_indexes = [FileKind::Index, FileKind::TimeIndex].map(|kind| read(kind).unwrap_or_default());
        Self { directory, base_offset, end_offset: base_offset, log, continuity, indexer, old_indexes }
    }

    /// Whether both old indexes have the same other offset for a batch. Within a gap that compaction
    /// has left, nothing else shows that an offset is damaged.
    fn has_moved(&self, position: u32, batch: &BatchHeader) -> bool {
        let [offsets, times] = &self.old_indexes;
        let entry = index::floor_offset(offsets, u32::MAX, position + 1).filter(|entry| entry.position == position);
        entry.is_some_and(|OffsetPosition { offset, .. }| {
            let time = TimeOffset { timestamp: batch.max_timestamp, offset };
            self.base_offset + i64::from(offset) != batch.last_offset()
                && (0..times.len() / TIME_INDEX_ENTRY_LEN).any(|n| index::time_at(times, n) == time)
                && batch.max_timestamp > self.indexer.state.max_timestamp
        })
    }

    fn scan_to(&mut self, end: u64) -> Result<()> {
        let path = name::path(self.directory, self.base_offset, FileKind::Log);
        let mut scanner = Scanner::new(&path, self.log.clone(), self.indexer.state.position, end);
        while let Some((position, frame)) = scanner.next_valid(&mut self.continuity)? {
            if self.has_moved(position, &frame) {
                return Err(Error::corrupt(
                    &path,
                    position.into(),
                    "a batch is not at the offset that its indexes list",
                ));
            }
            self.indexer.add(&frame, INDEX_INTERVAL_BYTES);
            self.end_offset = frame.next_offset();
        }
        Ok(())
    }

    fn save(&self, fs: &dyn Fs) -> Result<()> {
        let Indexer { index, timeindex, entries, .. } = &self.indexer;
        let files = [(FileKind::Index, index), (FileKind::TimeIndex, timeindex), (FileKind::Entries, entries)];
        let files = files.map(|(kind, bytes)| (name::path(self.directory, self.base_offset, kind), &bytes[..]));
        ownership::replace_all(fs, &files)
    }
}

/// Coordinates a rebuild with the segment's readers and its writer. The locks are taken in the
/// order of the fields, and before the segment's `open_lock`.
#[derive(Debug, Default)]
pub(crate) struct IndexRepair {
    pub(super) is_needed: AtomicBool,
    running: Mutex<()>,
    /// Locked while the writer changes the segment. After a rebuild, the state that it continues from.
    pub(crate) writer_state: Mutex<Option<IndexerState>>,
    /// The number of rebuilds. An extent fits only the files of the same generation.
    pub(crate) generation: AtomicU32,
}

impl Segment {
    /// Records that an index contradicts the log, and returns the error for the current read.
    pub(crate) fn index_mismatch(&self, file_kind: FileKind) -> Error {
        self.repair.is_needed.store(true, Ordering::Release);
        Error::IndexMismatch { path: self.path(file_kind) }
    }

    pub(crate) fn needs_index_repair(&self) -> bool {
        self.repair.is_needed.load(Ordering::Acquire)
    }

    /// Rebuilds the indexes if a mismatch was recorded. Blocks while it reads the whole segment.
    pub(crate) fn repair_indexes(&self) -> Result<()> {
        if !self.needs_index_repair() {
            return Ok(());
        }
        let _running = self.repair.running.lock();
        // A rebuild during an open may have set the flag.
        drop(self.open_lock.lock());
        let is_useful = self.needs_index_repair() && self.owns_files() && !self.verified.is_corrupt();
        let result = if is_useful { self.replace_indexes(None) } else { Ok(()) };
        self.repair.is_needed.store(false, Ordering::Release);
        match &result {
            Err(_) if !self.owns_files() => return Ok(()),
            Err(error) if error.is_damage() => self.mark_corrupt(error),
            _ => {}
        }
        result
    }

    /// Serves the segment again after its frames were repaired. It may have been opened while it was
    /// shorter than `sealed_len`.
    pub(crate) fn accept_repair(&self, sealed_len: Option<u32>) -> Result<()> {
        let _running = self.repair.running.lock();
        self.replace_indexes(sealed_len)?;
        self.verified.mark_repaired();
        Ok(())
    }

    fn replace_indexes(&self, sealed_len: Option<u32>) -> Result<()> {
        let log_len = || sealed_len.map_or_else(|| self.log_len(), |len| Ok(u64::from(len)));
        let log = self.open_file(FileKind::Log, Mode::Read)?;
        let mut builder = IndexBuilder::new(&*self.env.fs, &self.directory, self.header()?, log);
        builder.scan_to(log_len()?)?;
        // The writer waits only for the frames that it has appended meanwhile.
        let mut writer_state = self.repair.writer_state.lock();
        builder.scan_to(log_len()?)?;
        if !self.is_active() {
            builder.indexer.add_time_index_entry();
        }
        let _opening = self.open_lock.lock();
        if !self.owns_files() {
            return Ok(());
        }
        self.files.store(None);
        self.repair.generation.fetch_add(1, Ordering::AcqRel);
        builder.save(&*self.env.fs)?;
        *self.index_tails.lock() = None;
        self.publish(&builder.indexer.state, builder.end_offset.max(self.extent().end_offset));
        *self.unchecked_times.lock() = None;
        *writer_state = Some(builder.indexer.state);
        tracing::warn!(log = %self.path(FileKind::Log).display(), "rebuilt indexes that did not match the log");
        Ok(())
    }
}
