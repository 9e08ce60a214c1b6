//! Measures the entries of a tiered log that are not uploaded yet. Never reads a chunk.

use std::ops::Range;

use super::{LogReader, OpenSegment, segment_of_entry};
use crate::error::Result;
use crate::log::View;
use crate::remote::RemoteLog;

/// The entries that the next chunks will have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadBacklog {
    /// Not empty.
    pub entries: Range<u64>,
    /// Empty if all entries are control frames.
    pub offsets: Range<i64>,
    pub bytes: u64,
    /// When the first entry was written, at the latest, in Unix milliseconds.
    pub written_ms: i64,
}

impl LogReader {
    /// The entries after `remote`, or from `log_start` on if it is empty, up to entry `applied` and
    /// before the open transaction at `first_unstable_offset`. `None` if there are none.
    pub fn upload_backlog(
        &self,
        remote: &RemoteLog,
        log_start: i64,
        applied: u64,
        first_unstable_offset: i64,
    ) -> Result<Option<UploadBacklog>> {
        let mut entries = self.first_index()..(applied + 1).min(self.next_index());
        entries.start = match remote.chunks().last() {
            Some(last) => last.next_index,
            // The first segment may have more than a chunk of entries below the log start.
            None => self.first_entry_from(log_start, entries.clone())?,
        };
        if first_unstable_offset < i64::MAX {
            entries.end = self.first_entry_from(first_unstable_offset, entries.clone())?;
        }
        if entries.is_empty() {
            return Ok(None);
        }
        let offsets = self.entry_header(entries.start)?.base_offset..self.entry_header(entries.end - 1)?.next_offset();
        self.with_view(|view| {
            let bytes = bytes_from_entry(view, entries.start)?.saturating_sub(bytes_from_entry(view, entries.end)?);
            let written_ms = view.segments[segment_of_entry(&view.segments, entries.start)?].written_ms()?;
            Ok(Some(UploadBacklog { entries: entries.clone(), offsets: offsets.clone(), bytes, written_ms }))
        })
    }

    /// The first of some local entries that has `offset` or a later record, or is a control frame
    /// at or after it.
    fn first_entry_from(&self, offset: i64, mut entries: Range<u64>) -> Result<u64> {
        while !entries.is_empty() {
            let middle = entries.start + (entries.end - entries.start) / 2;
            let header = self.entry_header(middle)?;
            match header.base_offset < offset && header.next_offset() <= offset {
                true => entries.start = middle + 1,
                false => entries.end = middle,
            }
        }
        Ok(entries.start)
    }
}

/// The position of the segment that has entry `index`, and the bytes that precede the entry in it.
/// An entry that is no longer local counts as the start of the first segment.
pub(super) fn position_of_entry(view: &View, index: u64) -> Result<(usize, u64)> {
    if view.segments.is_empty() || index < view.first_index {
        return Ok((0, 0));
    }
    let position = segment_of_entry(&view.segments, index)?;
    let opened = OpenSegment::new(&view.segments[position])?;
    Ok((position, opened.position_after(index - opened.segment.header()?.first_index)?.into()))
}

/// The local bytes from entry `index` to the log end.
fn bytes_from_entry(view: &View, index: u64) -> Result<u64> {
    let (position, skipped) = position_of_entry(view, index)?;
    let total: u64 = view.segments[position..].iter().map(|segment| segment.log_len()).sum::<Result<_>>()?;
    Ok(total.saturating_sub(skipped))
}
