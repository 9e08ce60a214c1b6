//! Time- and size-based retention: computes the new log start offset. The log start advances only
//! when a Raft entry from the leader says so.

use std::ops::Range;
use std::sync::Arc;

use super::backlog::position_of_entry;
use super::{LogReader, OpenSegment};
use crate::error::Result;
use crate::log::View;
use crate::remote::Chunk;
use crate::segment::{Segment, index};

impl LogReader {
    /// Bytes of all `.log` files.
    pub fn size_bytes(&self) -> Result<u64> {
        self.with_view(total_log_bytes)
    }

    /// The size of the active segment if it has no batch, and so cannot be rolled.
    pub fn unrollable_bytes(&self) -> Option<u64> {
        let view = self.shared.view.load();
        view.segments.last().filter(|segment| segment.base_offset == self.end_offset())?.log_len().ok()
    }

    /// Whether the log is one intact segment without a batch.
    pub fn has_only_control_frames(&self) -> bool {
        let view = self.shared.view.load();
        view.segments.len() == 1 && view.remote.is_empty() && self.unrollable_bytes().is_some() && !self.is_corrupt()
    }

    /// Bytes of the segments and chunks that end after the first of these offsets, and not after the
    /// last: what deleting the records frees.
    pub fn size_bytes_of(&self, offsets: Range<i64>) -> Result<u64> {
        self.with_view(|view| {
            let parts = self.parts(view)?.into_iter();
            Ok(parts
                .filter(|it| offsets.start < it.end_offset && it.end_offset <= offsets.end)
                .map(|it| it.bytes)
                .sum())
        })
    }

    /// The log start offset required by `retention.ms` and `retention.bytes` at `now_ms`: a segment
    /// boundary at or below `until`, or `None` if it is unchanged. Follows Kafka's rules: a segment
    /// is as old as its latest record, or as its file if the records have no timestamps. The size
    /// limit deletes a segment only if at least `retention_bytes` of records remain. In a tiered log,
    /// chunks take the place of the segments that they cover.
    pub fn retention_start(
        &self,
        now_ms: i64,
        retention_ms: Option<u64>,
        retention_bytes: Option<u64>,
        until: i64,
    ) -> Result<Option<i64>> {
        self.retention_start_with_results(now_ms, retention_ms, retention_bytes, until, 0)
    }

    /// Like [`LogReader::retention_start`], for a log with output records of a SQL pipeline below
    /// offset `results_end`. Their timestamps are event times, so a segment that may contain some
    /// counts as no older than the last write to its file, and a future timestamp does not retain it.
    pub fn retention_start_with_results(
        &self,
        now_ms: i64,
        retention_ms: Option<u64>,
        retention_bytes: Option<u64>,
        until: i64,
        results_end: i64,
    ) -> Result<Option<i64>> {
        let limits = Limits { now_ms, retention_ms, retention_bytes, until, results_end, is_local: false };
        self.with_view(|view| self.retention_start_in(view, limits))
    }

    /// The future timestamp that keeps the oldest segment from expiring: it lies after `now_ms`,
    /// although the segment was last written more than `retention_ms` ago. `None` if there is no
    /// such record.
    pub fn future_timestamp_blocking_retention(&self, now_ms: i64, retention_ms: u64) -> Result<Option<i64>> {
        self.with_view(|view| {
            let Some(oldest) = view.segments.first() else { return Ok(None) };
            let latest = oldest.max_timestamp()?;
            let is_old = |written| u64::try_from(now_ms.saturating_sub(written)).is_ok_and(|age| age > retention_ms);
            Ok((latest > now_ms && is_old(oldest.written_ms()?)).then_some(latest))
        })
    }

    /// What `local.retention.ms` and `local.retention.bytes` would delete if it were uploaded: the
    /// entry index and the offset at which the local log would then start. The rules are those of
    /// [`LogReader::retention_start_with_results`], for the segments only.
    pub fn local_retention_start(
        &self,
        now_ms: i64,
        retention_ms: Option<u64>,
        retention_bytes: Option<u64>,
        until: i64,
        results_end: i64,
    ) -> Result<Option<(u64, i64)>> {
        let limits = Limits { now_ms, retention_ms, retention_bytes, until, results_end, is_local: true };
        self.with_view(|view| {
            let (next_index, end) = (self.next_index(), self.end_offset());
            let Some(first) = view.segments.first() else { return Ok(None) };
            let parts = segment_parts(view, (0, 0), end)?;
            let (count, offset) = limits.expired_prefix(&parts, first.base_offset)?;
            let index = view.segments.get(count).map_or(Ok(next_index), |it| it.header().map(|it| it.first_index))?;
            Ok((offset > first.base_offset).then_some((index, offset)))
        })
    }

    /// The listed chunks, and of the segments only the part that no chunk has.
    fn parts<'a>(&self, view: &'a View) -> Result<Vec<Part<'a>>> {
        let chunks = view.remote.chunks();
        let first_local = chunks.last().map_or(Ok((0, 0)), |last| position_of_entry(view, last.next_index))?;
        let mut parts: Vec<Part<'_>> = chunks.iter().map(Part::of_chunk).collect();
        parts.extend(segment_parts(view, first_local, self.end_offset())?);
        Ok(parts)
    }

    fn retention_start_in(&self, view: &View, limits: Limits) -> Result<Option<i64>> {
        let mut parts = self.parts(view)?;
        if limits.retention_bytes.is_some_and(|limit| parts.iter().map(|part| part.bytes).sum::<u64>() > limit) {
            for part in &mut parts {
                part.bytes = part.record_bytes()?;
            }
        }
        let log_start = self.log_start_offset();
        let (_, new_log_start) = limits.expired_prefix(&parts, log_start)?;
        Ok((new_log_start > log_start).then_some(new_log_start))
    }
}

/// The unit of deletion: a chunk or a segment.
struct Part<'a> {
    end_offset: i64,
    bytes: u64,
    /// The bytes at the start of a segment that are in a chunk, and not in `bytes`.
    skipped_bytes: u64,
    source: PartSource<'a>,
}

enum PartSource<'a> {
    Chunk(&'a Chunk),
    Segment(&'a Arc<Segment>),
}

impl Part<'_> {
    fn of_chunk(chunk: &Chunk) -> Part<'_> {
        Part {
            end_offset: chunk.end_offset,
            bytes: chunk.len.into(),
            skipped_bytes: 0,
            source: PartSource::Chunk(chunk),
        }
    }

    /// Its size without control frames. May open the segment.
    fn record_bytes(&self) -> Result<u64> {
        let control_bytes = match self.source {
            PartSource::Chunk(chunk) => chunk.control_bytes,
            PartSource::Segment(segment) if self.skipped_bytes == 0 => return segment.records_len(),
            PartSource::Segment(segment) => {
                let opened = OpenSegment::new(segment)?;
                let entries = segment.entries(&opened.files, &opened.extent)?;
                let first = index::first_entry_at_or_after(&entries, self.skipped_bytes as u32);
                index::control_bytes(&entries, first, opened.extent.log_len)
            }
        };
        Ok(self.bytes.saturating_sub(control_bytes.into()))
    }

    fn written_ms(&self) -> Result<i64> {
        match self.source {
            PartSource::Chunk(chunk) => Ok(chunk.written_ms),
            PartSource::Segment(segment) => segment.records_written_ms(),
        }
    }

    /// The time from which its age counts. May open the segment.
    fn timestamp(&self, has_results: bool) -> Result<i64> {
        let max_timestamp = match self.source {
            PartSource::Chunk(chunk) => chunk.max_timestamp,
            // A corrupt segment must still expire.
            PartSource::Segment(segment) if segment.verified.is_corrupt() => match segment.max_timestamp() {
                Ok(timestamp) => timestamp,
                Err(_) => self.written_ms()?,
            },
            PartSource::Segment(segment) => super::timestamp::checked_max_timestamp(segment)?,
        };
        Ok(if max_timestamp < 0 || has_results { max_timestamp.max(self.written_ms()?) } else { max_timestamp })
    }
}

/// The segments from the given one on, without the given number of bytes at its start.
fn segment_parts(view: &View, (first, skipped_bytes): (usize, u64), end: i64) -> Result<Vec<Part<'_>>> {
    let segments = view.segments.iter().enumerate().skip(first);
    segments
        .map(|(n, segment)| {
            let end_offset = view.segments.get(n + 1).map_or(end, |next| next.base_offset);
            let skipped_bytes = if n == first { skipped_bytes } else { 0 };
            let bytes = segment.log_len()?.saturating_sub(skipped_bytes);
            Ok(Part { end_offset, bytes, skipped_bytes, source: PartSource::Segment(segment) })
        })
        .collect()
}

/// The arguments of [`LogReader::retention_start_with_results`].
#[derive(Clone, Copy)]
struct Limits {
    now_ms: i64,
    retention_ms: Option<u64>,
    retention_bytes: Option<u64>,
    until: i64,
    results_end: i64,
    /// Whether these are the limits of the local tier.
    is_local: bool,
}

impl Limits {
    /// How many of the first parts exceed a limit, and the offset after them, at least `start`.
    fn expired_prefix(self, parts: &[Part<'_>], mut start: i64) -> Result<(usize, i64)> {
        let total_bytes: u64 = parts.iter().map(|part| part.bytes).sum();
        let mut excess_bytes = self.retention_bytes.map_or(0, |bytes| total_bytes.saturating_sub(bytes));
        for (n, part) in parts.iter().enumerate() {
            let is_empty_segment = matches!(part.source, PartSource::Segment(it) if it.base_offset == part.end_offset);
            if part.end_offset > self.until || is_empty_segment {
                return Ok((n, start));
            }
            let is_too_old = |ms| {
                let mut timestamp = part.timestamp(start < self.results_end)?;
                // Old timestamps in the active segment would cause a tiny upload at every check, and
                // future ones would keep a segment on the disk.
                let is_future = timestamp > self.now_ms && (self.is_local || start < self.results_end);
                if is_future || (self.is_local && n + 1 == parts.len()) {
                    timestamp = part.written_ms()?;
                }
                let age = self.now_ms.saturating_sub(timestamp);
                Ok(u64::try_from(age).is_ok_and(|age| age > ms))
            };
            // A part without further records, such as a chunk of control frames, retains nothing.
            let is_expired = part.end_offset <= start
                || (self.retention_bytes.is_some() && excess_bytes >= part.bytes)
                || self.retention_ms.map_or(Ok(false), is_too_old)?;
            if !is_expired {
                return Ok((n, start));
            }
            excess_bytes = excess_bytes.saturating_sub(part.bytes);
            start = start.max(part.end_offset);
        }
        Ok((parts.len(), start))
    }
}

fn total_log_bytes(view: &View) -> Result<u64> {
    view.segments.iter().map(|segment| segment.log_len()).sum()
}
