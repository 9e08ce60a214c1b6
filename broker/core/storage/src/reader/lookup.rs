//! Lookups in a segment's indexes. No checksum covers an index, so each result is compared with the
//! frame that it points to. A difference is [`Error::IndexMismatch`](crate::Error::IndexMismatch).

use std::ops::Range;
use std::path::Path;

use leat_protocol::records::BatchHeader;

use super::range::CHUNK_BYTES;
use super::{FileRange, OpenSegment};
use crate::error::Result;
use crate::segment::index::{self, ENTRY_LEN, TIME_INDEX_ENTRY_LEN, TimeOffset};
use crate::segment::map::IndexBytes;
use crate::segment::name::FileKind;
use crate::segment::scan::{self, HeaderScanner};

impl OpenSegment {
    /// The unvalidated position of a slot of `.entries`, or the log's end after the last one.
    pub(super) fn listed_position(&self, entries: &IndexBytes, slot: usize) -> u32 {
        if slot < entries.len() / ENTRY_LEN { index::entry_at(entries, slot).0 } else { self.extent.log_len }
    }

    fn is_listed(&self, entries: &IndexBytes, slot: usize, position: u32, header: &BatchHeader) -> bool {
        slot < entries.len() / ENTRY_LEN
            && index::entry_at(entries, slot) == (position, header.is_entry())
            && position as usize + header.size() == self.listed_position(entries, slot + 1) as usize
    }

    /// The position and header of the frame in a slot of `.entries`.
    pub(crate) fn frame(&self, slot: usize) -> Result<(u32, BatchHeader)> {
        let entries = self.segment.entries(&self.files, &self.extent)?;
        let position = self.listed_position(&entries, slot);
        match scan::header_at(&*self.files.log, position) {
            Ok(header) if self.is_listed(&entries, slot, position, &header) => Ok((position, header)),
            _ => Err(self.segment.index_mismatch(FileKind::Entries)),
        }
    }

    /// The position after the first `count` frames, or after all if there are fewer.
    pub(crate) fn position_after(&self, count: u64) -> Result<u32> {
        match count {
            0 => Ok(self.segment.header()?.frame_len()),
            _ if count >= self.extent.entries as u64 => Ok(self.extent.log_len),
            _ => self.frame(count as usize - 1).map(|(position, header)| position + header.size() as u32),
        }
    }

    /// Validates consecutive slots of `.entries`, and returns the positions of their frames.
    pub(super) fn positions_of(&self, entries: &IndexBytes, slots: Range<usize>) -> Result<Range<u32>> {
        let positions = self.listed_position(entries, slots.start)..self.listed_position(entries, slots.end);
        let mut headers = HeaderScanner::new(Path::new(""), &*self.files.log, positions.start, positions.end);
        for slot in slots {
            if !matches!(headers.next(), Ok(Some((at, header))) if self.is_listed(entries, slot, at, &header)) {
                return Err(self.segment.index_mismatch(FileKind::Entries));
            }
        }
        Ok(positions)
    }

    /// Like [`OpenSegment::walk`], from the last batch in `.index` that ends at or before `offset`.
    pub(super) fn walk_from_floor<R>(
        &self,
        offset: i64,
        mut visit: impl FnMut(u32, &BatchHeader) -> Option<R>,
    ) -> Result<Option<R>> {
        let (base, offset_index) = (self.segment.base_offset, self.segment.index(&self.files, &self.extent)?);
        let relative_offset = u32::try_from((offset - base).min(u32::MAX.into())).ok();
        let Some(entry) = relative_offset.and_then(|it| index::floor_offset(&offset_index, it, self.extent.log_len))
        else {
            return self.walk(self.position_after(0)?, visit);
        };
        let mut is_valid = false;
        let result = self.walk(entry.position, |position, header| {
            is_valid |= !header.is_entry() && header.last_offset() == base + i64::from(entry.offset);
            if is_valid { visit(position, header).map(Some) } else { Some(None) }
        });
        if is_valid { Ok(result?.flatten()) } else { Err(self.segment.index_mismatch(FileKind::Index)) }
    }

    /// Position and header of the data batch that contains `offset`, or of the next one if
    /// compaction left a gap there; `None` after the segment's last record.
    pub(crate) fn locate(&self, offset: i64) -> Result<Option<(u32, BatchHeader)>> {
        // A damaged header must not pass for a gap that compaction has left.
        let (is_cleaned, mut next_offset, mut is_plausible) =
            (self.segment.header()?.cleaned.is_some(), self.segment.base_offset, true);
        let located = self.walk_from_floor(offset, |position, header| {
            is_plausible &= (next_offset..self.extent.end_offset).contains(&header.base_offset)
                && header.records_count.saturating_sub(1).max(0) <= header.last_offset_delta;
            next_offset = header.next_offset();
            (!header.is_entry() && header.last_offset() >= offset).then_some((position, *header))
        })?;
        let is_gap = located.is_some_and(|(_, header)| header.base_offset > offset.max(self.segment.base_offset));
        let is_valid = if is_cleaned { is_plausible } else { !is_gap };
        if !is_valid {
            return Err(self.segment.index_mismatch(FileKind::Index));
        }
        Ok(located)
    }

    /// Like [`OpenSegment::walk`], and verifies the visited frames: a search acts on their headers.
    pub(super) fn walk_verified<R>(
        &self,
        start: u32,
        mut visit: impl FnMut(u32, &BatchHeader) -> Option<R>,
    ) -> Result<Option<R>> {
        let (entries, mut from, mut to) = (self.segment.entries(&self.files, &self.extent)?, start, start);
        let verify = |from: u32, to: u32| FileRange::new(self, &entries, from, to - from).load_and_verify();
        let result = self.walk(start, |position, header| {
            to = position + header.size() as u32;
            if u64::from(to - from) >= CHUNK_BYTES
                && let Err(error) = verify(std::mem::replace(&mut from, to), to)
            {
                return Some(Err(error));
            }
            visit(position, header).map(Ok)
        })?;
        if from < to {
            verify(from, to)?;
        }
        result.transpose()
    }

    /// The last entry of `.timeindex` for which `is_before` holds, and the entry after it.
    pub(super) fn times_around(&self, is_before: impl Fn(TimeOffset) -> bool) -> Result<[Option<TimeOffset>; 2]> {
        let times = self.segment.timeindex(&self.files, &self.extent)?;
        let offset_index = self.segment.index(&self.files, &self.extent)?;
        let count = times.len() / TIME_INDEX_ENTRY_LEN;
        let after = index::partition_point(count, |n| is_before(index::time_at(&times, n)));
        let around = [after.checked_sub(1), (after < count).then_some(after)];
        let around = around.map(|n| Some(index::time_at(&times, n?)));
        let positions = self.position_after(0)?..self.extent.log_len;
        let is_valid =
            |time| scan::has_batch(&*self.files.log, positions.clone(), &offset_index, self.segment.base_offset, time);
        match around.into_iter().flatten().all(is_valid) {
            true => Ok(around),
            false => Err(self.segment.index_mismatch(FileKind::TimeIndex)),
        }
    }
}
