//! Compares a segment's index files with its frames. The sparse indexes are checked by their
//! invariants (docs/internals/disk.md), since the interval with which they were written is unknown.

use leat_protocol::records::BatchHeader;

use crate::frame;
use crate::reader::OpenSegment;
use crate::segment::index::{self, ENTRY_LEN, OFFSET_INDEX_ENTRY_LEN, OffsetPosition, TIME_INDEX_ENTRY_LEN};
use crate::segment::map::IndexBytes;
use crate::segment::name::FileKind;

/// The contents of the three indexes, and the next slot of each.
#[derive(Debug)]
pub(super) struct IndexChecker {
    base_offset: i64,
    entries: Vec<u8>,
    offsets: Vec<u8>,
    times: Vec<u8>,
    next_entry: usize,
    next_offset: usize,
    next_time: usize,
    max_timestamp: i64,
}

impl IndexChecker {
    /// Reads the files by name, to check the frames from `slot` on, of which the first is at
    /// `position` and `offset`. `None` if a file is unreadable or short.
    pub(super) fn new(opened: &OpenSegment, slot: usize, position: u32, offset: i64) -> Option<Self> {
        let OpenSegment { segment, files, extent, .. } = opened;
        let read = |file_kind, published: IndexBytes| {
            let mut bytes = frame::read(&*segment.location().0.fs, &segment.path(file_kind)).ok()??;
            bytes.truncate(published.len() - published.unwritten().len());
            bytes.extend_from_slice(published.unwritten());
            (bytes.len() == published.len()).then_some(bytes)
        };
        let offsets = read(FileKind::Index, segment.index(files, extent).ok()?)?;
        let times = read(FileKind::TimeIndex, segment.timeindex(files, extent).ok()?)?;
        let is_earlier = |n| segment.base_offset + i64::from(index::time_at(&times, n).offset) < offset;
        let is_before = |n| slot > 0 && index::offset_at(&offsets, n).position < position;
        Some(Self {
            base_offset: segment.base_offset,
            entries: read(FileKind::Entries, segment.entries(files, extent).ok()?)?,
            next_entry: slot,
            next_offset: index::partition_point(extent.index, is_before),
            next_time: index::partition_point(extent.timeindex, is_earlier),
            offsets,
            times,
            max_timestamp: -1,
        })
    }

    /// Whether the indexes agree with the next frame. A sparse entry that matches no frame is left
    /// over at the end.
    pub(super) fn accepts(&mut self, position: u32, header: &BatchHeader) -> bool {
        let is_listed = self.next_entry * ENTRY_LEN < self.entries.len()
            && index::entry_at(&self.entries, self.next_entry) == (position, header.is_entry());
        self.next_entry += 1;
        if !is_listed || header.is_entry() {
            return is_listed;
        }
        let (offset, timestamp) = ((header.last_offset() - self.base_offset) as u32, header.max_timestamp);
        if header.records_count != 0 && timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
            let time = self.has_times().then(|| index::time_at(&self.times, self.next_time));
            self.next_time += usize::from(time == Some(index::TimeOffset { timestamp, offset }));
        }
        let is_indexed = self.has_offsets()
            && index::offset_at(&self.offsets, self.next_offset) == OffsetPosition { offset, position };
        self.next_offset += usize::from(is_indexed);
        !is_indexed || self.is_max_timestamp_indexed()
    }

    /// Whether the indexes end with the last frame. An active segment's `.entries` may be ahead.
    pub(super) fn accepts_end(&self, is_active: bool) -> bool {
        let is_sealed = self.next_entry * ENTRY_LEN == self.entries.len() && self.is_max_timestamp_indexed();
        !self.has_offsets() && !self.has_times() && (is_active || is_sealed)
    }

    fn has_offsets(&self) -> bool {
        self.next_offset * OFFSET_INDEX_ENTRY_LEN < self.offsets.len()
    }

    fn has_times(&self) -> bool {
        self.next_time * TIME_INDEX_ENTRY_LEN < self.times.len()
    }

    fn is_max_timestamp_indexed(&self) -> bool {
        self.max_timestamp <= self.next_time.checked_sub(1).map_or(-1, |n| index::time_at(&self.times, n).timestamp)
    }
}
