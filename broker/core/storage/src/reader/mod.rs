//! Reads a log. A reader is cheap to clone, and reads and appends never block each other.
//!
//! Reads return file ranges that keep their files open, so deletion does not affect them. Lookups
//! use the mapped indexes and read a few headers; they may block on the disk if those are not in
//! the page cache. What is no longer on the disk is read from chunks, without blocking: see
//! [`Error::NotCached`].

mod backlog;
mod chunk;
mod entries;
mod fetch;
mod lookup;
mod range;
mod remote;
mod remote_timestamp;
mod retention;
mod small;
mod timestamp;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use leat_protocol::records::BatchHeader;

use crate::checkpoint::EpochEntry;
use crate::error::{Error, Result};
use crate::log::{Shared, View};
use crate::segment::index;
use crate::segment::name::{self, FileKind, FileName};
use crate::segment::scan::HeaderScanner;
use crate::segment::{Extent, Segment, SegmentFiles, map};

pub use backlog::UploadBacklog;
pub use fetch::FetchSlice;
pub use range::{FileRange, RangeSource};
pub use timestamp::TimestampOffset;
pub(crate) use timestamp::{DECOMPRESSED_BYTES_MAX, first_in_batch};

/// A read handle to a log. Cheap to clone.
#[derive(Debug, Clone)]
pub struct LogReader {
    shared: Arc<Shared>,
}

/// A segment with its open files and their published lengths.
#[derive(Debug)]
pub(crate) struct OpenSegment {
    pub(crate) segment: Arc<Segment>,
    pub(crate) files: Arc<SegmentFiles>,
    pub(crate) extent: Extent,
    /// Leader epochs of the log; empty if the entries' terms are not needed.
    pub(crate) epochs: Arc<Vec<EpochEntry>>,
}

impl LogReader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// The first offset that can be read.
    pub fn log_start_offset(&self) -> i64 {
        self.shared.log_start()
    }

    /// Offset of the next record.
    pub fn end_offset(&self) -> i64 {
        self.shared.end_offset()
    }

    /// End offset of the part that compaction has cleaned: below it no key has two records.
    pub fn clean_end(&self) -> i64 {
        self.shared.view.load().clean_end
    }

    /// Raft index of the first local entry, which may lie after the first record. Equals the next index
    /// if there are no entries.
    pub fn first_index(&self) -> u64 {
        self.shared.view.load().first_index
    }

    /// Raft index of the next entry.
    pub fn next_index(&self) -> u64 {
        self.shared.next_index()
    }

    /// Index and term of the last entry, or of the one before the first if there are no entries.
    pub fn last_entry(&self) -> (u64, u64) {
        loop {
            let last = self.next_index() - 1;
            match self.term_of(last) {
                Some(term) => return (last, term),
                None if last == self.next_index() - 1 => return (last, 0),
                // The entry was trimmed or truncated meanwhile.
                None => {}
            }
        }
    }

    /// The term of an entry, or of the one before the first.
    pub fn term_of(&self, index: u64) -> Option<u64> {
        self.shared.term_of(index)
    }

    /// The leader epochs (Raft terms) with their start index and offset, in ascending order.
    pub fn epochs(&self) -> Vec<EpochEntry> {
        Vec::clone(&self.shared.epochs.load())
    }

    /// Serves OffsetForLeaderEpoch (KIP-279): returns the log's largest epoch that is <= `epoch`,
    /// and its end offset. `log_end_offset` is the log end visible to the client. `(-1, -1)` if
    /// `epoch` is newer than all.
    pub fn epoch_end_offset(&self, epoch: i32, log_end_offset: i64) -> (i32, i64) {
        let epochs = self.shared.epochs.load();
        let requested = match u64::try_from(epoch) {
            Ok(requested) => requested,
            Err(_) => return (-1, -1),
        };
        let next_position = epochs.partition_point(|floor_epoch| floor_epoch.term <= requested);
        let floor_epoch = next_position.checked_sub(1).map(|n| epochs[n].term);
        match epochs.get(next_position) {
            Some(next) => (floor_epoch.map_or(epoch, |term| term as i32), next.start_offset.min(log_end_offset)),
            None if floor_epoch == Some(requested) => (epoch, log_end_offset),
            None => (-1, -1),
        }
    }

    /// Whether part of the log is quarantined, or was found to be corrupt since the log was opened.
    pub fn is_corrupt(&self) -> bool {
        let view = self.shared.view.load();
        !view.gaps.is_empty() || view.segments.iter().any(|segment| segment.verified.is_corrupt())
    }

    /// The base offset of the active segment; `None` before the first entry.
    pub fn active_base_offset(&self) -> Option<i64> {
        self.shared.view.load().segments.last().map(|segment| segment.base_offset)
    }

    /// The number of local segments.
    pub fn segment_count(&self) -> usize {
        self.shared.view.load().segments.len()
    }

    /// Like [`LogReader::try_with_view`], but rebuilds each index that contradicts the log, and
    /// then retries.
    pub(crate) fn with_view<R>(&self, read: impl Fn(&View) -> Result<R>) -> Result<R> {
        let mut rebuilt = Vec::new();
        loop {
            match self.try_with_view(&read) {
                Err(Error::IndexMismatch { path }) if !rebuilt.contains(&path) => {
                    segment_of_file(&*self.view()?, &path).map_or(Ok(()), |segment| segment.repair_indexes())?;
                    rebuilt.push(path);
                }
                result => return result,
            }
        }
    }

    /// Calls the closure with the current view of the log. Retries if a file was deleted or an
    /// index page could not be read in the meantime.
    fn try_with_view<R>(&self, read: impl Fn(&View) -> Result<R>) -> Result<R> {
        let mut view = self.view()?;
        loop {
            let faults_before = map::fault_count();
            let result = read(&view);
            // The closure may have read zeros from an unreadable index. The next attempt uses a
            // rebuilt one.
            if map::fault_count() != faults_before {
                continue;
            }
            match result {
                Err(e) if e.is_not_found() => {
                    let current_view = self.view()?;
                    if Arc::ptr_eq(&view, &current_view) {
                        report_corruption(&view, &e);
                        return Err(e);
                    }
                    view = current_view;
                }
                Err(e) => {
                    report_corruption(&view, &e);
                    return Err(e);
                }
                result => return result,
            }
        }
    }

    /// Opens a segment to read frames. The epochs cover all entries of its extent.
    pub(crate) fn open(&self, segment: &Arc<Segment>) -> Result<OpenSegment> {
        self.open_with(segment, true)
    }

    fn open_with(&self, segment: &Arc<Segment>, can_rebuild: bool) -> Result<OpenSegment> {
        let opened = OpenSegment::open(segment, can_rebuild)?;
        Ok(OpenSegment { epochs: self.shared.epochs.load_full(), ..opened })
    }

    pub(crate) fn view(&self) -> Result<Arc<View>> {
        self.shared.check_online()?;
        Ok(self.shared.view.load_full())
    }
}

/// Marks the segment in which a lookup detected corruption.
fn report_corruption(view: &View, error: &Error) {
    let path = match error {
        Error::Corrupt { path, .. } => path,
        Error::Io { path, .. } if error.is_unreadable() || error.is_not_found() => path,
        _ => return,
    };
    if let Some(segment) = segment_of_file(view, path) {
        segment.mark_corrupt(error);
    }
}

fn segment_of_file<'a>(view: &'a View, path: &Path) -> Option<&'a Arc<Segment>> {
    let FileName::Segment(base, _) = name::parse(path.file_name()?.to_str()?) else { return None };
    view.segments.iter().find(|segment| segment.base_offset == base)
}

/// Position in `segments` of the segment that contains entry `index`. Reads the headers of segments
/// that it visits for the first time.
pub(crate) fn segment_of_entry(segments: &[Arc<Segment>], index: u64) -> Result<usize> {
    let mut all_readable = true;
    let position = index::partition_point(segments.len(), |n| match segments[n].header() {
        Ok(header) => header.first_index <= index,
        Err(_) => {
            all_readable = false;
            false
        }
    });
    match position.checked_sub(1) {
        _ if !all_readable => segment_of_entry_with_corruption(segments, index),
        Some(position) => Ok(position),
        None => Err(Error::IndexOutOfRange { index, first: index + 1, next: index + 1 }),
    }
}

/// Fallback for [`segment_of_entry`] when a header is unreadable. The entry is in such a segment if
/// it is in neither the earlier nor the later ones.
fn segment_of_entry_with_corruption(segments: &[Arc<Segment>], index: u64) -> Result<usize> {
    let mut last_error = None;
    for (position, segment) in segments.iter().enumerate().rev() {
        match segment.header() {
            Ok(header) if header.first_index > index => last_error = None,
            Ok(header) => {
                let Some(error) = last_error else { return Ok(position) };
                let is_here = index < header.first_index + OpenSegment::new(segment)?.extent.entries as u64;
                return if is_here { Ok(position) } else { Err(error) };
            }
            Err(error) => last_error = Some(error),
        }
    }
    Err(last_error.unwrap_or(Error::IndexOutOfRange { index, first: index + 1, next: index + 1 }))
}

impl OpenSegment {
    pub(crate) fn new(segment: &Arc<Segment>) -> Result<Self> {
        Self::open(segment, true)
    }

    fn open(segment: &Arc<Segment>, can_rebuild: bool) -> Result<Self> {
        loop {
            let generation = segment.repair.generation.load(Ordering::Acquire);
            let (files, extent) = (segment.open_with(can_rebuild)?, segment.extent());
            if generation == segment.repair.generation.load(Ordering::Acquire) {
                return Ok(Self { segment: segment.clone(), files, extent, epochs: Arc::default() });
            }
        }
    }

    /// Calls `visit` with the position and header of each batch and control frame from `position`
    /// on, until it returns `Some`.
    pub(crate) fn walk<R>(
        &self,
        position: u32,
        mut visit: impl FnMut(u32, &BatchHeader) -> Option<R>,
    ) -> Result<Option<R>> {
        let path = self.segment.path(FileKind::Log);
        let mut headers = HeaderScanner::new(&path, &*self.files.log, position, self.extent.log_len);
        while let Some((position, header)) = headers.next()? {
            if let Some(visit) = visit(position, &header) {
                return Ok(Some(visit));
            }
        }
        Ok(None)
    }
}
