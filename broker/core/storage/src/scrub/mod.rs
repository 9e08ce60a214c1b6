//! Verifies an open log in small steps: every frame from the device, and every index against the
//! frames. A damaged index is rebuilt, and a damaged segment is marked as corrupt.
//!
//! The log may meanwhile be appended to, truncated, trimmed and compacted. None of that is ever
//! taken for damage, and none of it waits for a step.

mod batches;
mod cursor;
mod digest;
mod identity;
mod indexes;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use leat_protocol::records::HEADER_LEN;

pub use self::batches::CleanedBatches;
pub use self::cursor::Cursor;
pub use self::digest::Digest;
pub use self::identity::IdentityFiles;
use self::indexes::IndexChecker;
use crate::error::{Error, Result};
use crate::fs::Mode;
use crate::reader::LogReader;
use crate::segment::continuity::ContinuityChecker;
use crate::segment::header::SegmentHeader;
use crate::segment::name::FileKind;
use crate::segment::scan::Scanner;
use crate::segment::{Segment, index};

/// One pass over a log. Afterwards, [`LogReader::is_corrupt`] has the result.
#[derive(Debug)]
pub struct LogScrub {
    reader: LogReader,
    offset: i64,
    /// The base offset of the last segment to verify. A pass does not chase the writer.
    last_base_offset: i64,
    scan: Option<SegmentScan>,
    skip_since_ms: Option<i64>,
}

/// What one step has verified.
#[derive(Debug, Default)]
pub struct Step {
    pub bytes: u64,
    /// Of the applied entries among those bytes. A cleaned segment has none.
    pub digest: Digest,
    pub cleaned: CleanedBatches,
    /// See [`LogScrub::skip_written_since`].
    pub has_skipped: bool,
}

impl LogScrub {
    /// Starts a pass, or resumes one at its [`LogScrub::offset`].
    pub fn new(reader: LogReader, offset: i64) -> Self {
        Self {
            last_base_offset: reader.active_base_offset().unwrap_or(-1),
            reader,
            offset,
            scan: None,
            skip_since_ms: None,
        }
    }

    /// Skips the segments to which this process has appended records since a Unix time, unless
    /// another process has modified them afterwards.
    pub fn skip_written_since(&mut self, time_ms: i64) {
        self.skip_since_ms = Some(time_ms);
    }

    fn should_skip(&self, segment: &Segment) -> bool {
        self.skip_since_ms.is_some_and(|since_ms| segment.records_written_ms().is_ok_and(|ms| ms >= since_ms))
&& segment.modified_ms().is_ok_and(|ms| !segment.verified.is_foreign_write(ms))
// A repair must know all damaged segments.
&& !self.reader.is_corrupt()
    }

    /// The offset below which the log is verified.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Verifies about `bytes_max` bytes; `None` at the end. The local entries up to `applied` must
    /// be committed. Blocking.
    ///
    /// # Errors
    /// The log could not be read for another reason than damage.
    pub fn step(&mut self, bytes_max: u64, applied: u64) -> Result<Option<Step>> {
        let view = self.reader.view()?;
        let position = view.segment_index_of(self.offset).unwrap_or(0);
        let is_due = |segment: &&Arc<Segment>| self.offset < i64::MAX && segment.base_offset <= self.last_base_offset;
        let Some(segment) = view.segments.get(position).filter(is_due) else { return Ok(None) };
        if !segment.owns_files() {
            return Ok(Some(Step::default()));
        }
        let next_base_offset = view.segments.get(position + 1).map_or(i64::MAX, |next| next.base_offset);
        let scan = self.scan.take().filter(|scan| Arc::ptr_eq(&scan.segment, segment));
        if scan.is_none() && self.should_skip(segment) {
            self.offset = next_base_offset;
            return Ok(Some(Step { has_skipped: true, ..Step::default() }));
        }
        let scan = scan.map_or_else(|| SegmentScan::start(&self.reader, segment, self.offset), Ok);
        let is_gap_known = next_base_offset <= self.reader.log_start_offset()
            || view.gaps.iter().any(|gap| gap.until == next_base_offset);
        let result = scan.and_then(|mut scan| {
            let step = scan.advance(bytes_max, applied)?;
            scan.check_followed_by(view.segments.get(position + 1).filter(|_| !is_gap_known))?;
            Ok((step, scan))
        });
        match result {
            // The next step reads the segment that has taken its place.
            _ if !segment.owns_files() => {}
            Ok((step, scan)) => {
                self.offset = if scan.is_at_end() { next_base_offset } else { scan.last_batch_offset };
                self.scan = Some(scan).filter(|scan| !scan.is_at_end());
                return Ok(Some(step));
            }
            Err(error) if error.is_damage() || error.is_not_found() || matches!(error, Error::Foreign { .. }) => {
                // The pass continues, so that a repair reuses no damaged segment.
                segment.mark_corrupt(&error);
                self.offset = next_base_offset;
            }
            Err(error) => return Err(error),
        }
        Ok(Some(Step::default()))
    }
}

#[derive(Debug)]
struct SegmentScan {
    segment: Arc<Segment>,
    scanner: Scanner,
    continuity: ContinuityChecker,
    /// `None` once the indexes have been rebuilt.
    indexes: Option<IndexChecker>,
    was_active: bool,
    end_position: u32,
    next_index: u64,
    last_batch_offset: i64,
}

impl SegmentScan {
    fn start(reader: &LogReader, segment: &Arc<Segment>, offset: i64) -> Result<Self> {
        // The file is opened by name, since an open one would hide that it was deleted or replaced.
        let (path, log) = (segment.path(FileKind::Log), segment.open_file(FileKind::Log, Mode::Read)?);
        let (header, was_open, was_active) = (segment.header()?, segment.is_open(), segment.is_active());
        if SegmentHeader::read(&path, &*log)?.0 != *header {
            return Err(Error::corrupt(&path, 0, "its header has changed"));
        }
        let mut scan = reader.with_view(|_| {
            let opened = reader.open(segment)?;
            let mut continuity = ContinuityChecker::new(header, opened.epochs.clone());
            let (mut slot, mut position, mut next_offset) = (0, header.frame_len(), header.base_offset);
            if offset > header.base_offset
                && let Some((batch_position, _)) = opened.locate(offset)?
            {
                slot = index::first_entry_at_or_after(&segment.entries(&opened.files, &opened.extent)?, batch_position);
            }
            if slot > 0 {
                let (start, previous) = opened.frame(slot - 1)?;
                (position, next_offset) = (start + previous.size() as u32, previous.next_offset());
                continuity = continuity.after(slot as u64, &previous);
            }
            Ok(Self {
                segment: segment.clone(),
                scanner: Scanner::new(&path, log.clone(), position, opened.extent.log_len.into()).uncached(),
                continuity,
                indexes: IndexChecker::new(&opened, slot, position, next_offset),
                was_active,
                end_position: opened.extent.log_len,
                next_index: header.first_index + slot as u64,
                last_batch_offset: offset.max(header.base_offset),
            })
        })?;
        if !was_open {
            segment.close_files();
        }
        if scan.indexes.is_none() {
            scan.rebuild_indexes()?;
        }
        Ok(scan)
    }

    fn is_at_end(&self) -> bool {
        self.scanner.position() >= self.end_position
    }

    fn advance(&mut self, bytes_max: u64, applied: u64) -> Result<Step> {
        let mut step = Step { digest: Digest::starting_at(self.next_index), ..Step::default() };
        let (cleaned, start_offset) = (self.segment.header()?.cleaned, self.continuity.next_offset());
        while step.bytes < bytes_max
            && let Some((position, header)) = self.scanner.next_valid(&mut self.continuity)?
        {
            if self.indexes.as_mut().is_some_and(|indexes| !indexes.accepts(position, &header)) {
                self.rebuild_indexes()?;
            }
            if cleaned.is_some() {
                step.cleaned.headers.extend_from_slice(&self.scanner.share(&header)[..HEADER_LEN]);
            } else if self.next_index <= applied {
                step.digest.add(&header);
            }
            if !header.is_entry() {
                self.last_batch_offset = header.base_offset;
            }
            step.bytes += header.size() as u64;
            self.next_index += 1;
        }
        if let Some(cleaned) = cleaned {
            let end_offset = if self.is_at_end() { cleaned.end_offset } else { self.continuity.next_offset() };
            step.cleaned.offsets = start_offset..end_offset;
        }
        if self.is_at_end() && self.indexes.as_ref().is_some_and(|indexes| !indexes.accepts_end(self.was_active)) {
            self.rebuild_indexes()?;
        }
        Ok(step)
    }

    /// Detects a sealed segment that lost whole frames before it was first opened.
    fn check_followed_by(&self, next: Option<&Arc<Segment>>) -> Result<()> {
        let next_index = self.segment.header()?.cleaned.map_or(self.next_index, |cleaned| cleaned.next_index);
        let is_detached = |next: &Arc<Segment>| next.header().is_ok_and(|next| next.first_index != next_index);
        if self.is_at_end() && !self.was_active && next.is_some_and(is_detached) {
            let what = "it does not end where the next segment begins";
            return Err(Error::corrupt(&self.segment.path(FileKind::Log), self.end_position.into(), what));
        }
        Ok(())
    }

    fn rebuild_indexes(&mut self) -> Result<()> {
        self.indexes = None;
        self.segment.index_mismatch(FileKind::Entries);
        self.segment.repair_indexes()
    }
}
