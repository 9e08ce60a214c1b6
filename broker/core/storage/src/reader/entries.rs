//! Reads Raft entries by index, including control frames.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use leat_protocol::records::BatchHeader;

use super::range::CHUNK_BYTES;
use super::{FileRange, LogReader, OpenSegment, segment_of_entry};
use crate::error::{Error, Result};
use crate::log::View;
use crate::segment::map::IndexBytes;
use crate::segment::name::FileKind;
use crate::segment::{Segment, index};

/// A search for a control frame validates the slots that it skips, up to this many bytes of log that
/// this process has not verified. Otherwise each new pipeline would read its whole source.
const VALIDATED_SEARCH_BYTES_MAX: u32 = 64 << 20;

/// Reads a file range into memory.
type ReadFn<'a> = &'a dyn Fn(&FileRange) -> Result<Bytes>;

/// Consecutive entries of one segment.
pub(crate) struct EntryRun<'a> {
    pub(crate) segment: &'a Arc<Segment>,
    pub(crate) range: FileRange,
    /// The segment's `.entries` file, and the run's slots in it.
    entries: &'a IndexBytes,
    pub(super) slots: Range<usize>,
}

impl EntryRun<'_> {
    pub(super) fn frame_lens(&self) -> impl Iterator<Item = usize> {
        let start_of = |slot| index::entry_at(self.entries, slot).0 as usize;
        let end = self.range.position as usize + self.range.len as usize;
        let end_of = move |slot| if slot + 1 < self.slots.end { start_of(slot + 1) } else { end };
        self.slots.clone().map(move |slot| end_of(slot).saturating_sub(start_of(slot)))
    }

    /// Validates the run's slots against the bytes of its range.
    pub(super) fn check(&self, mut bytes: &[u8]) -> Result<()> {
        for (slot, len) in self.slots.clone().zip(self.frame_lens()) {
            let listed = (len, index::entry_at(self.entries, slot).1);
            let is_listed = BatchHeader::parse(bytes).is_ok_and(|header| (header.size(), header.is_entry()) == listed);
            let rest = bytes.get(len..).filter(|_| is_listed);
            bytes = rest.ok_or_else(|| self.segment.index_mismatch(FileKind::Entries))?;
        }
        Ok(())
    }
}

type RunVisitor<'a> = &'a mut dyn FnMut(&EntryRun<'_>) -> Result<()>;

impl LogReader {
    /// Reads the frames of entries `first..until`: as many as fit in `max_bytes`, but at least one.
    /// One read per segment. A read from a chunk stops at the end of a download.
    pub fn read_entries(&self, first: u64, until: u64, max_bytes: u64) -> Result<Vec<Bytes>> {
        self.with_view(|view| self.read_entries_in(view, first, until, max_bytes, &FileRange::read_once))
    }

    /// Like [`LogReader::read_entries`], for Raft: entries that are only in chunks are out of range.
    pub fn read_local_entries(&self, first: u64, until: u64, max_bytes: u64) -> Result<Vec<Bytes>> {
        self.with_view(|view| self.read_local_entries_in(view, first..until, max_bytes, &FileRange::read_once))
    }

    /// Some entries from `first` on out of their chunk, even if they are local; none without a chunk.
    pub fn read_uploaded_entries(&self, first: u64) -> Result<Vec<Bytes>> {
        let view = self.view()?;
        let Some(chunk) = view.remote.chunk_of_entry(first) else { return Ok(Vec::new()) };
        self.read_remote_entries(&view, chunk, first..chunk.next_index, CHUNK_BYTES)
    }

    /// Like [`LogReader::read_entries`], for background scans of a long log: returns a small chunk
    /// while the disk prefetches the next one. `before_disk_read` is called before more disk work
    /// is issued and may block.
    pub fn read_chunk(&self, first: u64, until: u64, before_disk_read: &dyn Fn()) -> Result<Vec<Bytes>> {
        self.with_view(|view| {
            self.read_entries_in(view, first, until, CHUNK_BYTES, &|range| range.read_chunk(before_disk_read))
        })
    }

    fn read_entries_in(
        &self,
        view: &View,
        first: u64,
        until: u64,
        max_bytes: u64,
        read: ReadFn<'_>,
    ) -> Result<Vec<Bytes>> {
        match view.chunk_for_entry(first) {
            Some(chunk) => self.read_remote_entries(view, chunk, first..until, max_bytes),
            None => self.read_local_entries_in(view, first..until, max_bytes, read),
        }
    }

    fn read_local_entries_in(
        &self,
        view: &View,
        entries: Range<u64>,
        max_bytes: u64,
        read: ReadFn<'_>,
    ) -> Result<Vec<Bytes>> {
        let mut frames = Vec::new();
        self.for_each_run(view, entries, max_bytes, &mut |run| {
            let mut bytes = read(&run.range)?;
            run.check(&bytes)?;
            frames.extend(run.frame_lens().map(|len| bytes.split_to(len)));
            Ok(())
        })?;
        Ok(frames)
    }

    /// Visits the first local `entries` that fit in `max_bytes`, but at least one. Reads only indexes.
    pub(crate) fn for_each_run(
        &self,
        view: &View,
        entries: Range<u64>,
        max_bytes: u64,
        visit: RunVisitor<'_>,
    ) -> Result<()> {
        let (first, until, next) = (entries.start, entries.end, self.next_index());
        if first < view.first_index || first > next {
            return Err(Error::IndexOutOfRange { index: first, first: view.first_index, next });
        }
        let until = until.min(next);
        let (mut next_to_read, mut remaining_bytes) = (first, max_bytes);
        let mut segment_index = if next_to_read < until {
            segment_of_entry(&view.segments, next_to_read)?
        } else {
            return Ok(());
        };
        while next_to_read < until {
            let Some(segment) = view.segments.get(segment_index) else { break };
            // Some entries may be quarantined: then this segment begins after `next_to_read`, or
            // ends before it.
            let has_entry = segment.header()?.first_index <= next_to_read;
            let is_first = next_to_read == first;
            let entries_read = match has_entry {
                true => self.open(segment)?.visit_run(next_to_read..until, remaining_bytes, is_first, visit)?,
                false => EntriesRead { count: 0, bytes: 0, at_end: true },
            };
            if entries_read.count == 0 && entries_read.at_end && is_first {
                return Err(Error::IndexOutOfRange { index: next_to_read, first: view.first_index, next });
            }
            if !entries_read.at_end || entries_read.count == 0 {
                break;
            }
            next_to_read += entries_read.count;
            remaining_bytes = remaining_bytes.saturating_sub(entries_read.bytes);
            segment_index += 1;
        }
        Ok(())
    }

    /// Raft index of the last control frame before entry `index`.
    /// In chunks it finds only the frames that pipelines recover from, and so no ticks.
    pub fn last_control_frame_before(&self, index: u64) -> Result<Option<u64>> {
        self.last_control_frame_between(0, index)
    }

    /// Like [`LogReader::last_control_frame_before`], among the entries from `first_index` on. It
    /// downloads no chunk that ends before them, and none if they are local.
    pub fn last_control_frame_between(&self, first_index: u64, index: u64) -> Result<Option<u64>> {
        if first_index >= index {
            return Ok(None);
        }
        let last = self.with_view(|view| match last_control_frame_in(view, first_index, index)? {
            None if first_index < view.first_index => {
                self.last_remote_pipeline_frame_before(view, first_index, index.min(view.first_index))
            }
            local => Ok(local),
        });
        Ok(last?.filter(|last| *last >= first_index))
    }

    /// The header of one entry.
    pub fn entry_header(&self, index: u64) -> Result<BatchHeader> {
        self.with_view(|view| match view.chunk_for_entry(index) {
            Some(chunk) => self.remote_entry_header(chunk, index),
            None => self.entry_header_in(view, index),
        })
    }

    /// Raft index and offset of the first entry in either tier. Records before it (in compacted
    /// segments) can be read only by offset.
    pub fn first_entry(&self) -> Result<(u64, i64)> {
        self.with_view(|view| match view.remote_only_chunks().first() {
            Some(chunk) => Ok((chunk.first_index, chunk.base_offset)),
            None => Ok((view.first_index, self.first_local_entry_offset(view)?)),
        })
    }

    pub(super) fn first_local_entry_offset(&self, view: &View) -> Result<i64> {
        let (end, first) = (self.end_offset(), view.first_index);
        if first < self.next_index() { Ok(self.entry_header_in(view, first)?.base_offset) } else { Ok(end) }
    }

    /// The index of the first entry after the last record before `offset`. Reading from there
    /// includes the control frames that precede the record at `offset`. Downloads at most one part
    /// of a chunk.
    pub fn entry_index_of(&self, offset: i64) -> Result<u64> {
        self.with_view(|view| {
            if !view.remote_only_chunks().is_empty() && offset <= self.first_local_entry_offset(view)? {
                let index = self.remote_entry_index_of(view, offset)?;
                return Ok(index.map_or(view.first_index, |index| index.min(view.first_index)));
            }
            let (mut low, mut high) = (view.first_index, self.next_index());
            while low < high {
                let middle = low + (high - low) / 2;
                match self.entry_header_in(view, middle) {
                    Ok(header) if header.base_offset < offset && header.next_offset() <= offset => low = middle + 1,
                    Ok(_) => high = middle,
                    // The entry was truncated in the meantime.
                    Err(_) if middle >= self.next_index() => high = middle,
                    // The entry was compacted or deleted in the meantime.
                    Err(_) if middle < self.first_index() => return self.entry_index_of(offset),
                    Err(error) => return Err(error),
                }
            }
            Ok(low)
        })
    }

    fn entry_header_in(&self, view: &View, index: u64) -> Result<BatchHeader> {
        let next = self.next_index();
        if index < view.first_index || index >= next {
            return Err(Error::IndexOutOfRange { index, first: view.first_index, next });
        }
        let opened = OpenSegment::new(&view.segments[segment_of_entry(&view.segments, index)?])?;
        let entry_number = index - opened.segment.header()?.first_index;
        if entry_number >= opened.extent.entries as u64 {
            return Err(Error::IndexOutOfRange { index, first: view.first_index, next });
        }
        Ok(opened.frame(entry_number as usize)?.1)
    }
}

fn last_control_frame_in(view: &View, first_index: u64, index: u64) -> Result<Option<u64>> {
    let mut budget = VALIDATED_SEARCH_BYTES_MAX;
    for segment in view.segments.iter().rev() {
        let first = segment.header()?.first_index;
        if first >= index {
            continue;
        }
        let opened = OpenSegment::new(segment)?;
        let entries = segment.entries(&opened.files, &opened.extent)?;
        let count = (index - first).min(opened.extent.entries as u64);
        let start = first_index.max(view.first_index).saturating_sub(first).min(count);
        let control_slot = (start..count).rev().find(|&n| index::entry_at(&entries, n as usize).1);
        let skipped = control_slot.map_or(start, |n| n + 1) as usize..count as usize;
        let [from, to] = [skipped.start, skipped.end].map(|slot| opened.listed_position(&entries, slot));
        if !segment.verified.covers_batches(from, to) {
            let is_too_far = |slot| to.saturating_sub(opened.listed_position(&entries, slot)) > budget;
            let first_validated =
                skipped.start + index::partition_point(skipped.len(), |n| is_too_far(skipped.start + n));
            opened.positions_of(&entries, first_validated..skipped.end)?;
            budget = budget.saturating_sub(to.saturating_sub(from));
        }
        if let Some(n) = control_slot {
            opened.frame(n as usize)?;
            return Ok(Some(first + n));
        }
        if first <= first_index.max(view.first_index) {
            break;
        }
    }
    Ok(None)
}

/// The entries read from one segment.
struct EntriesRead {
    count: u64,
    bytes: u64,
    /// The read reached the end of the segment; there may be more entries in the next one.
    at_end: bool,
}

impl OpenSegment {
    fn visit_run(
        &self,
        indexes: Range<u64>,
        max_bytes: u64,
        at_least_one: bool,
        visit: RunVisitor<'_>,
    ) -> Result<EntriesRead> {
        let (first, until) = (indexes.start, indexes.end);
        let entries = self.segment.entries(&self.files, &self.extent)?;
        let segment_first_index = self.segment.header()?.first_index;
        let count = self.extent.entries as u64;
        let (from, to) = (first - segment_first_index, (until - segment_first_index).min(count));
        let empty = EntriesRead { count: 0, bytes: 0, at_end: from >= count };
        if from >= to {
            return Ok(empty);
        }
        // An entry may be published a moment before the end of its frame.
        let end_of = |n: u64| {
            if n + 1 < count { index::entry_at(&entries, n as usize + 1).0 } else { self.extent.log_len }
        };
        let start = index::entry_at(&entries, from as usize).0;
        let requested_count = (to - from) as usize;
        let fits = |n: usize| u64::from(end_of(from + n as u64).saturating_sub(start)) <= max_bytes;
        let mut read_count = index::partition_point(requested_count, fits) as u64;
        if read_count == 0 && at_least_one {
            read_count = 1;
        }
        if read_count == 0 {
            return Ok(EntriesRead { at_end: false, ..empty });
        }
        let end = end_of(from + read_count - 1);
        let mut ends = (from..from + read_count).map(end_of);
        if end > self.extent.log_len || ends.try_fold(start, |at, end| (at < end).then_some(end)).is_none() {
            return Err(self.segment.index_mismatch(FileKind::Entries));
        }
        let len = end - start;
        let (range, slots) = (FileRange::new(self, &entries, start, len), from as usize..(from + read_count) as usize);
        visit(&EntryRun { segment: &self.segment, range, entries: &entries, slots })?;
        Ok(EntriesRead { count: read_count, bytes: len.into(), at_end: from + read_count == count })
    }
}
