//! Fetch: finds the file ranges for an offset and a size limit. Skips control frames and reads no
//! records.

use std::ops::Range;

use leat_protocol::records::BatchHeader;

use super::{FileRange, LogReader, OpenSegment};
use crate::error::{Error, Result};
use crate::log::View;
use crate::segment::index;
use crate::segment::map::IndexBytes;
use crate::segment::name::FileKind;

/// Whole data batches of one segment or chunk.
#[derive(Debug, Clone, Default)]
pub struct FetchSlice {
    /// The ranges to send, in order.
    pub ranges: Vec<FileRange>,
    /// Bytes of all ranges.
    pub len: u64,
    /// Offset at which the next read continues.
    pub next_offset: i64,
}

impl LogReader {
    /// Finds whole data batches, starting with the one that contains `from`, below `until` (the
    /// high watermark) and within `max_bytes`. With `at_least_one`, returns the first batch even if
    /// it is larger. Stops at the end of a segment, or of a download from a chunk: continue from
    /// [`FetchSlice::next_offset`].
    pub fn read(&self, from: i64, until: i64, max_bytes: u32, at_least_one: bool) -> Result<FetchSlice> {
        self.with_view(|view| self.read_in(view, from..until, max_bytes, at_least_one, true))
    }

    /// Like [`LogReader::read`], for a thread that must not wait for the rebuild of an index. After
    /// [`Error::IndexMismatch`], repeat the read with [`LogReader::read`] on another thread.
    pub fn try_read(&self, from: i64, until: i64, max_bytes: u32, at_least_one: bool) -> Result<FetchSlice> {
        self.try_with_view(|view| self.read_in(view, from..until, max_bytes, at_least_one, false))
    }

    /// Whether a read at this offset must open files first, which may block on the disk.
    pub fn needs_open(&self, offset: i64) -> bool {
        let view = self.shared.view.load();
        view.segment_index_of(offset)
            .is_some_and(|n| !view.segments[n].is_open() || view.segments[n].needs_index_repair())
    }

    /// Opens the files for a read at this offset. Ignores errors, since the read will hit them
    /// again.
    pub fn open_segment_at(&self, offset: i64) {
        let view = self.shared.view.load_full();
        if let Some(segment_index) = view.segment_index_of(offset) {
            let segment = &view.segments[segment_index];
            let _ = segment.repair_indexes().and_then(|()| segment.open());
        }
    }

    fn read_in(
        &self,
        view: &View,
        offsets: Range<i64>,
        max_bytes: u32,
        at_least_one: bool,
        can_rebuild: bool,
    ) -> Result<FetchSlice> {
        let Range { start: from, end: until } = offsets;
        let (start, end) = (self.log_start_offset(), self.end_offset());
        let out_of_range = Err(Error::OffsetOutOfRange { offset: from, start, end });
        if from < start || from > end {
            return out_of_range;
        }
        let until = until.min(end);
        let empty = FetchSlice { next_offset: from, ..FetchSlice::default() };
        if let Some(chunk) = view.chunk_for_offset(from) {
            return if from < until {
                self.read_remote(view, chunk, from..until, max_bytes, at_least_one)
            } else {
                Ok(empty)
            };
        }
        view.check_gap(from)?;
        if from >= until {
            return Ok(empty);
        }
        let Some(segment_index) = view.segment_index_of(from) else {
            if view.segments.is_empty() && view.remote.is_empty() {
                // The log was deleted.
                return out_of_range;
            }
            // Clients skip ahead if the offset is out of range, so this must be another error.
            let what = "it is below the first local segment, and no listed chunk has it".to_owned();
            return Err(Error::Remote { object: format!("offset {from}"), what });
        };
        // The result if compaction left a gap from `from` to `until`.
        let skipped = FetchSlice { next_offset: until, ..FetchSlice::default() };
        let Some((opened, position, first_batch)) = self.find_batch(view, segment_index, from, end, can_rebuild)?
        else {
            return Ok(skipped);
        };
        if first_batch.base_offset >= until {
            return Ok(skipped);
        }
        let limit = opened.limit(until)?;
        let entries = opened.segment.entries(&opened.files, &opened.extent)?;
        let end_position = end_position_within(&entries, position, limit, max_bytes);
        let end_position = match end_position > position {
            true => end_position,
            false if at_least_one && limit > position => position + first_batch.size() as u32,
            false => return Ok(empty),
        };
        opened.slice(&entries, position, end_position)
    }

    /// The batch that contains `from`, or the next one if compaction left a gap there. `from` lies
    /// in the segment at `segment_index`; `end` is the log end offset.
    fn find_batch(
        &self,
        view: &View,
        segment_index: usize,
        from: i64,
        end: i64,
        can_rebuild: bool,
    ) -> Result<Option<(OpenSegment, u32, BatchHeader)>> {
        for (n, segment) in view.segments.iter().enumerate().skip(segment_index) {
            let opened = self.open_with(segment, can_rebuild)?;
            if let Some((position, first)) = opened.locate(from)? {
                return Ok(Some((opened, position, first)));
            }
            let until = view.segments.get(n + 1).map_or(end, |next| next.base_offset);
            let from = opened.extent.end_offset;
            if from < until {
                view.check_gap(from)?;
                let reason = format!("it ends before offset {from}, expected {until}");
                return Err(Error::corrupt(&segment.path(FileKind::Log), opened.extent.log_len.into(), reason));
            }
        }
        Ok(None)
    }
}

/// The end of the last frame that ends at most `max_bytes` after `position`: where the next one
/// begins, or `limit`.
fn end_position_within(entries: &IndexBytes, position: u32, limit: u32, max_bytes: u32) -> u32 {
    if limit.saturating_sub(position) <= max_bytes {
        return limit;
    }
    let after = index::first_entry_at_or_after(entries, position.saturating_add(max_bytes).saturating_add(1));
    after.checked_sub(1).map_or(position, |n| index::entry_at(entries, n).0)
}

impl OpenSegment {
    /// Position of the first batch that is not entirely below `until`.
    fn limit(&self, until: i64) -> Result<u32> {
        let located = if until < self.extent.end_offset { self.locate(until)? } else { None };
        Ok(located.map_or(self.extent.log_len, |(position, _)| position))
    }

    /// The positions of the frames that `entries` lists as a run of control frames.
    fn control_run(&self, entries: &IndexBytes, slots: Range<usize>) -> Result<Range<u32>> {
        let listed = self.listed_position(entries, slots.start)..self.listed_position(entries, slots.end);
        if self.segment.verified.is_control_run(&listed) { Ok(listed) } else { self.positions_of(entries, slots) }
    }

    /// The batches from the one at `position` up to `end_position`, with one range for each run
    /// between control frames. Validates the slots that bound a range; the range itself detects a
    /// control frame within it.
    fn slice(&self, entries: &IndexBytes, position: u32, end_position: u32) -> Result<FetchSlice> {
        let [first, end] = [position, end_position].map(|position| index::first_entry_at_or_after(entries, position));
        if first >= end
            || index::entry_at(entries, first) != (position, false)
            || self.listed_position(entries, end) != end_position
        {
            return Err(self.segment.index_mismatch(FileKind::Entries));
        }
        let next_slot = |from: usize, is_control| (from..end).find(|n| index::entry_at(entries, *n).1 == is_control);
        let (mut slice, mut slot, mut run_start, mut last_batch) = (FetchSlice::default(), first, position, first);
        while slot < end {
            let run_end = next_slot(slot + 1, true).unwrap_or(end);
            (last_batch, slot) = (run_end - 1, next_slot(run_end, false).unwrap_or(end));
            let skipped =
                if run_end < end { self.control_run(entries, run_end..slot)? } else { end_position..end_position };
            let len = skipped.start.checked_sub(run_start);
            let len = len.ok_or_else(|| self.segment.index_mismatch(FileKind::Entries))?;
            slice.ranges.push(FileRange::of_batches(self, entries, run_start, len));
            slice.len += u64::from(len);
            run_start = skipped.end;
        }
        // The offset is validated when the batch is read.
        slice.next_offset = self.frame(last_batch)?.1.next_offset();
        if end_position == self.extent.log_len && self.segment.header()?.cleaned.is_some() {
            slice.next_offset = self.extent.end_offset;
        }
        if slice.next_offset <= self.segment.base_offset || slice.next_offset > self.extent.end_offset {
            let path = self.segment.path(FileKind::Log);
            return Err(Error::corrupt(&path, end_position.into(), "no batch of this segment ends here"));
        }
        Ok(slice)
    }
}
