//! Finds offsets by timestamp. The result is exact for any order of timestamps, including within
//! compressed batches.
//!
//! The two invariants in docs/internals/disk.md (".timeindex") limit a search to the batches between two
//! entries. A search whose result may lie in a quarantined range fails.

use std::sync::Arc;

use leat_protocol::records::{BatchError, BatchHeader, RecordIter, TimestampType};

use super::{LogReader, OpenSegment};
use crate::error::{Error, Result};
use crate::log::View;
use crate::reader::FileRange;
use crate::segment::Segment;
use crate::segment::name::FileKind;

/// A batch that is larger once decompressed is not searched.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The result of a timestamp lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub offset: i64,
    pub timestamp: i64,
    pub leader_epoch: i32,
}

impl LogReader {
    /// The first record in `start..until` with a timestamp at or after `timestamp`; `None` if there
    /// is none. Records that are deleted, but still in their file, are below the caller's `start`.
    pub fn offset_for_timestamp(&self, timestamp: i64, start: i64, until: i64) -> Result<Option<TimestampOffset>> {
        let until = until.min(self.end_offset());
        let hit = self.with_view(|view| {
            let start = start.max(self.log_start_offset());
            if let Some(hit) = self.first_remote_at_or_after(view, timestamp, start..until)? {
                return Ok(Some(hit));
            }
            for segment in overlapping(view, start, until) {
                if checked_max_timestamp(segment)? < timestamp {
                    continue;
                }
                if let Some(hit) = self.open(segment)?.first_at_or_after(timestamp, start)? {
                    return Ok(Some(hit).filter(|hit| hit.offset < until));
                }
            }
            Ok(None)
        })?;
        self.check_no_gap(start, hit.map_or(until, |hit| hit.offset)).map(|()| hit)
    }

    fn check_no_gap(&self, start: i64, until: i64) -> Result<()> {
        let (view, start) = (self.view()?, start.max(self.log_start_offset()));
        let mut offsets = view.gaps.iter().map(|gap| gap.from.max(start)).filter(|offset| *offset < until);
        offsets.try_for_each(|offset| view.check_gap(offset))
    }

    /// The first record in `start..until` that has the largest timestamp of all of them; `None` if
    /// no record has a timestamp.
    pub fn max_timestamp(&self, start: i64, until: i64) -> Result<Option<TimestampOffset>> {
        let until = until.min(self.end_offset());
        self.check_no_gap(start, until)?;
        self.with_view(|view| {
            let start = start.max(self.log_start_offset());
            let mut best: Option<(i64, OpenSegment)> = None;
            for segment in overlapping(view, start, until) {
                let best_timestamp = best.as_ref().map_or(-1, |(best_timestamp, _)| *best_timestamp);
                if checked_max_timestamp(segment)? <= best_timestamp {
                    continue;
                }
                let opened = self.open(segment)?;
                let max = opened.max_timestamp_between(start, until)?;
                if max > best_timestamp {
                    best = Some((max, opened));
                }
            }
            let max = self.max_remote_timestamp(view, start..until, best.as_ref().map_or(-1, |(max, _)| *max))?;
            if max >= 0
                && let Some(hit) = self.first_remote_at_or_after(view, max, start..until)?
            {
                return Ok(Some(hit));
            }
            let Some((max, opened)) = best else { return Ok(None) };
            Ok(opened.first_at_or_after(max, start)?.filter(|hit| hit.offset < until))
        })
    }
}

/// A segment's largest timestamp. The first call reads the headers after the batch that has it, of
/// which there are none if timestamps ascend.
pub(super) fn checked_max_timestamp(segment: &Arc<Segment>) -> Result<i64> {
    segment.max_timestamp()?;
    let unchecked = *segment.unchecked_times.lock();
    if let Some(end) = unchecked {
        let is_complete = OpenSegment::new(segment)?.walk_from_floor(end.offset, |position, header| {
            let is_later = header.records_count != 0 && header.max_timestamp > end.timestamp;
            (is_later || position >= end.log_len).then_some(position >= end.log_len)
        })?;
        if is_complete == Some(false) {
            return Err(segment.index_mismatch(FileKind::TimeIndex));
        }
        *segment.unchecked_times.lock() = None;
    }
    segment.max_timestamp()
}

/// Segments that hold offsets in `start..until`.
fn overlapping(view: &View, start: i64, until: i64) -> &[Arc<Segment>] {
    let first = view.segment_index_of(start).unwrap_or(0);
    let after = view.segments.partition_point(|segment| segment.base_offset < until);
    view.segments.get(first..after).unwrap_or(&[])
}

/// The first record of a batch at or past `start` with a timestamp >= `timestamp`. The header must
/// allow for one.
pub(crate) fn first_in_batch(
    header: &BatchHeader,
    timestamp: i64,
    start: i64,
    decode: impl FnOnce() -> Result<RecordIter>,
    to_error: impl Fn(BatchError) -> Error,
) -> Result<Option<TimestampOffset>> {
    let leader_epoch = header.partition_leader_epoch;
    // If compaction has removed records, the first one must be searched for.
    let has_no_offset_gaps = header.records_count == header.last_offset_delta.wrapping_add(1);
    if header.timestamp_type() == TimestampType::LogAppendTime && has_no_offset_gaps {
        let offset = header.base_offset.max(start);
        return Ok(Some(TimestampOffset { offset, timestamp: header.max_timestamp, leader_epoch }));
    }
    let mut records = decode()?;
    while let Some(record) = records.next_ref() {
        let record = record.map_err(&to_error)?;
        if record.timestamp >= timestamp && record.offset >= start {
            return Ok(Some(TimestampOffset { offset: record.offset, timestamp: record.timestamp, leader_epoch }));
        }
    }
    Ok(None)
}

impl OpenSegment {
    /// The first record of the segment at or past `start` with a timestamp >= `timestamp`.
    fn first_at_or_after(&self, timestamp: i64, start: i64) -> Result<Option<TimestampOffset>> {
        // Either entry suffices, but a damaged one can point to a later batch with the same timestamp.
        let [floor, ceiling] = self.times_around(|time| time.timestamp < timestamp)?;
        let relative_offset =
            floor.map_or(0, |time| time.offset.saturating_add(1)).min(ceiling.map_or(u32::MAX, |time| time.offset));
        let mut position = self.position_after(0)?;
        if let Some((floor_position, floor)) =
            self.last_indexed_below(self.segment.base_offset + i64::from(relative_offset))?
        {
            if floor.records_count != 0 && floor.max_timestamp >= timestamp.max(0) {
                return Err(self.segment.index_mismatch(FileKind::TimeIndex));
            }
            position = floor_position;
        }
        if start > self.segment.base_offset
            && let Some((first, _)) = self.locate(start)?
        {
            position = position.max(first);
        }
        let mut failure = None;
        let hit = self.walk_verified(position, |position, header| {
            if header.records_count == 0 || header.max_timestamp < timestamp || header.last_offset() < start {
                return None;
            }
            let decode = || self.records(position, header);
            match first_in_batch(header, timestamp, start, decode, |e| self.batch_error(position, &e)) {
                Ok(None) => None,
                Ok(hit) => Some(hit),
                Err(e) => {
                    failure = Some(e);
                    Some(None)
                }
            }
        })?;
        match failure {
            Some(e) => Err(e),
            None => Ok(hit.flatten()),
        }
    }

    fn records(&self, position: u32, header: &BatchHeader) -> Result<RecordIter> {
        let entries = self.segment.entries(&self.files, &self.extent)?;
        let batch = FileRange::new(self, &entries, position, header.size() as u32).read_to_bytes()?;
        leat_protocol::records::records(&batch, DECOMPRESSED_BYTES_MAX).map_err(|e| self.batch_error(position, &e))
    }

    fn batch_error(&self, position: u32, error: &BatchError) -> Error {
        Error::corrupt(&self.segment.path(FileKind::Log), position.into(), error.to_string())
    }

    /// The largest timestamp of the segment's records in `start..until`, -1 if there is none.
    fn max_timestamp_between(&self, start: i64, until: i64) -> Result<i64> {
        let base = self.segment.base_offset;
        if start <= base && self.extent.end_offset <= until {
            return self.segment.max_timestamp();
        }
        let (mut max, mut position) = (-1, self.position_after(0)?);
        if start > base {
            match self.locate(start)? {
                Some((first, _)) => position = first,
                None => return Ok(-1),
            }
        } else if let Some((floor_position, floor)) = self.last_indexed_below(until)? {
            let [time, _] = self.times_around(|time| base + i64::from(time.offset) <= floor.last_offset())?;
            (position, max) = (floor_position, time.map_or(-1, |time| time.timestamp));
        }
        let mut boundary_batches = Vec::new();
        self.walk_verified(position, |position, header| {
            if header.base_offset >= until {
                return Some(());
            }
            if header.records_count == 0 {
                return None;
            }
            if header.base_offset >= start && header.last_offset() < until {
                max = max.max(header.max_timestamp);
            } else if header.last_offset() >= start && header.max_timestamp > max {
                boundary_batches.push((position, *header));
            }
            None
        })?;
        for (position, header) in boundary_batches {
            let mut records = self.records(position, &header)?;
            while let Some(record) = records.next_ref() {
                let record = record.map_err(|e| self.batch_error(position, &e))?;
                if (start..until).contains(&record.offset) {
                    max = max.max(record.timestamp);
                }
            }
        }
        Ok(max)
    }

    /// The last batch in `.index` that ends below `until`. A segment's first frame is never indexed.
    fn last_indexed_below(&self, until: i64) -> Result<Option<(u32, BatchHeader)>> {
        let first_position = self.position_after(0)?;
        let floor = self.walk_from_floor(until - 1, |position, header| Some((position, *header)))?;
        Ok(floor.filter(|(position, _)| *position > first_position))
    }
}
