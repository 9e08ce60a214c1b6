//! Scans one segment from its restart point (see `Rescan::restart_point`): validates its frames,
//! reports them to the caller, and updates its indexes.

use std::path::Path;
use std::sync::Arc;

use leat_protocol::records::entry::EntryKind;
use leat_protocol::records::{BatchHeader, HEADER_LEN};

use super::SoleReplica;
use super::open::OnEntry;
use super::recover::ScanPosition;
use crate::checkpoint::{EpochEntry, term_at};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame;
use crate::fs::{self, File, Mode};
use crate::ownership;
use crate::segment::Segment;
use crate::segment::continuity::ContinuityError;
use crate::segment::header::SegmentHeader;
use crate::segment::index::{self, ENTRY_LEN, OFFSET_INDEX_ENTRY_LEN, TIME_INDEX_ENTRY_LEN};
use crate::segment::indexer::{Indexer, IndexerState};
use crate::segment::name::FileKind;
use crate::segment::scan::{self, BadFrame, HeaderScanner, ScanItem, Scanner};

/// The inputs of a rescan.
pub(super) struct Rescan<'a> {
    pub(super) env: &'a Env,
    pub(super) segment: &'a Segment,
    pub(super) header: &'a SegmentHeader,
    pub(super) header_len: u32,
    pub(super) file: Arc<dyn File>,
    pub(super) file_len: u64,
    pub(super) index_interval_bytes: u32,
    pub(super) applied: u64,
    pub(super) same_boot: bool,
    pub(super) sole_replica: Option<SoleReplica>,
}

/// Why a scan ended.
#[derive(Debug)]
pub(super) enum ScanEnd {
    End,
    Bad(BadFrame),
}

/// The result of a rescan.
#[derive(Debug)]
pub(super) struct ScanResult {
    pub(super) outcome: ScanEnd,
    pub(super) end: ScanPosition,
    pub(super) scanned_bytes: u64,
    /// Number of entries in `.entries`. Within one boot, their frames were complete.
    pub(super) indexed_entries: u64,
    /// Whether `.entries` lists a frame where the scan ended, and the end of that frame.
    pub(super) is_end_listed: bool,
    pub(super) listed_end: Option<u32>,
    /// The index files must be written: one is missing, or they differ from the log.
    pub(super) needs_index_rewrite: bool,
    start: IndexerState,
    indexer: Indexer,
}

/// The current contents of the index files, read without mapping.
struct Indexes {
    entries: Vec<u8>,
    index: Vec<u8>,
    timeindex: Vec<u8>,
    missing: bool,
}

impl Rescan<'_> {
    pub(super) fn run(&self, epochs: &mut Vec<EpochEntry>, on_entry: &mut OnEntry<'_>) -> Result<ScanResult> {
        let path = self.segment.path(FileKind::Log);
        let indexes = self.read_indexes()?;
        let (start, mut expected) = self.restart_point(&path, &indexes)?;
        let mut indexer = Indexer::new(self.segment.base_offset, start);
        let mut scanner = Scanner::new(&path, self.file.clone(), start.position, self.file_len);
        let mut corrected = None;
        let outcome = loop {
            match scanner.next()? {
                ScanItem::End => break ScanEnd::End,
                ScanItem::BadFrame(bad) => break ScanEnd::Bad(bad),
                ScanItem::Frame { position, header, bytes } => {
                    // Up to the checkpoint, the term of each entry is known.
                    let expected_term =
                        term_at(epochs, expected.next_index).filter(|_| expected.next_index <= self.applied);
                    if header.base_offset == expected.end_offset
                        && corrected != Some(position)
                        && self.correct_epoch(position, &header, bytes, expected.term, expected_term)?
                    {
                        corrected = Some(position);
                        scanner = Scanner::new(&path, self.file.clone(), position, self.file_len);
                        continue;
                    }
                    if let Err(error) = check_follows(&header, bytes, expected, expected_term) {
                        break ScanEnd::Bad(BadFrame { position, reason: error.to_string() });
                    }
                    let term = header.partition_leader_epoch as u64;
                    if expected.next_index > self.applied {
                        if epochs.last().is_none_or(|last| last.term < term) {
                            epochs.push(EpochEntry {
                                term,
                                first_index: expected.next_index,
                                start_offset: header.base_offset,
                            });
                        }
                        on_entry(expected.next_index, &header, bytes);
                    }
                    indexer.add(&header, self.index_interval_bytes);
                    expected =
                        ScanPosition { next_index: expected.next_index + 1, end_offset: header.next_offset(), term };
                }
            }
        };
        let scanned_bytes = u64::from(indexer.state.position - start.position);
        let indexed_entries = (indexes.entries.len() / ENTRY_LEN) as u64;
        let needs_index_rewrite = indexes.missing || !indexes.matches_from(&start, &indexer);
        if indexer.state.first_timestamp.is_none() || start.entries > 0 {
            indexer.state.first_timestamp = self.first_timestamp(&path, indexer.state.position);
        }
        let listed_end = indexes.position_of(u64::from(indexer.state.entries) + 1);
        let is_end_listed = indexes.position_of(indexer.state.entries.into()) == Some(indexer.state.position);
        Ok(ScanResult {
            outcome,
            is_end_listed,
            listed_end,
            end: expected,
            scanned_bytes,
            indexed_entries,
            needs_index_rewrite,
            start,
            indexer,
        })
    }

    fn read_indexes(&self) -> Result<Indexes> {
        let mut missing = false;
        let mut read = |file_kind| -> Result<Vec<u8>> {
            let bytes = frame::read(&*self.env.fs, &self.segment.path(file_kind))?;
            missing |= bytes.is_none();
            Ok(bytes.unwrap_or_default())
        };
        let (entries, index, timeindex) =
            (read(FileKind::Entries)?, read(FileKind::Index)?, read(FileKind::TimeIndex)?);
        Ok(Indexes { entries, index, timeindex, missing })
    }

    /// Where the scan begins: the last `.index` entry at or before the checkpoint, or the segment's
    /// start if the indexes do not lead there.
    fn restart_point(&self, path: &Path, indexes: &Indexes) -> Result<(IndexerState, ScanPosition)> {
        let (header, base) = (self.header, self.segment.base_offset);
        let start = ScanPosition { next_index: header.first_index, end_offset: base, term: header.previous_term };
        let segment_start = (IndexerState::empty(self.header_len, base), start);
        let Some(entry_number) = self.applied.checked_sub(header.first_index) else {
            return Ok(segment_start);
        };
        let Some(position) = indexes.position_of(entry_number) else {
            return Ok(segment_start);
        };
        if indexes.check(position).is_err() {
            return Ok(segment_start);
        }
        let Some(restart_point) = index::floor_offset(&indexes.index, u32::MAX, position.saturating_add(1)) else {
            return Ok(segment_start);
        };
        let entry_number = index::first_entry_at_or_after(&indexes.entries, restart_point.position);
        if indexes.position_of(entry_number as u64) != Some(restart_point.position)
            || u64::from(restart_point.position) >= self.file_len
        {
            return Ok(segment_start);
        }
        let mut headers = HeaderScanner::new(path, &*self.file, restart_point.position, self.file_len as u32);
        let Ok(Some((_, frame))) = headers.next() else {
            return Ok(segment_start);
        };
        let last_offset = base + i64::from(restart_point.offset);
        if frame.is_entry() || frame.last_offset() != last_offset || frame.base_offset < base {
            return Ok(segment_start);
        }
        let time_entry_count = index::partition_point(indexes.timeindex.len() / TIME_INDEX_ENTRY_LEN, |n| {
            index::time_at(&indexes.timeindex, n).offset <= restart_point.offset
        });
        let index_entry_count = index::partition_point(indexes.index.len() / OFFSET_INDEX_ENTRY_LEN, |n| {
            index::offset_at(&indexes.index, n).position <= restart_point.position
        });
        let last_time_entry = time_entry_count.checked_sub(1).map(|n| index::time_at(&indexes.timeindex, n));
        // The segment's largest timestamp, on which retention relies, continues from this entry.
        let positions = self.header_len..self.file_len as u32;
        let synced_index = &indexes.index[..index_entry_count * OFFSET_INDEX_ENTRY_LEN];
        if last_time_entry.map_or(-1, |time| time.timestamp) < frame.max_timestamp && frame.records_count != 0
            || last_time_entry.is_some_and(|time| !scan::has_batch(&*self.file, positions, synced_index, base, time))
        {
            return Ok(segment_start);
        }
        let indexer_state = IndexerState {
            position: restart_point.position,
            control_bytes: index::control_bytes(
                &indexes.entries[..entry_number * ENTRY_LEN],
                0,
                restart_point.position,
            ),
            entries: entry_number as u32,
            index: index_entry_count as u32,
            timeindex: time_entry_count as u32,
            bytes_since_index: 0,
            last_indexed_timestamp: last_time_entry.map_or(-1, |time| time.timestamp),
            max_timestamp: last_time_entry.map_or(-1, |time| time.timestamp),
            max_timestamp_offset: last_time_entry.map_or(base, |time| base + i64::from(time.offset)),
            first_timestamp: None,
            has_records: true,
        };
        let next_index = header.first_index + entry_number as u64;
        let term = u64::try_from(frame.partition_leader_epoch).unwrap_or(0);
        Ok((indexer_state, ScanPosition { next_index, end_offset: frame.base_offset, term }))
    }

    /// Max timestamp of the segment's first batch.
    fn first_timestamp(&self, path: &Path, end: u32) -> Option<i64> {
        let mut headers = HeaderScanner::new(path, &*self.file, self.header_len, end);
        // Damage before the restart point is left to readers and the scrubber.
        while let Ok(Some((_, header))) = headers.next() {
            if !header.is_entry() {
                return Some(header.max_timestamp);
            }
        }
        None
    }

    /// Finds the end of the entries after a bad frame, using `.entries` and the valid frames that
    /// follow. A bad frame still counts as an entry. The offset count in its header is used only if
    /// it starts at the expected offset.
    ///
    /// No checksum covers a batch's base offset, so a valid frame must have the expected one,
    /// unless bad frames precede it: their offset count is unknown.
    pub(super) fn end_after_corruption(&self, scanned: &ScanResult) -> Result<ScanPosition> {
        let indexes = self.read_indexes()?;
        let mut end = scanned.end;
        let mut scanner = Scanner::new(&self.segment.path(FileKind::Log), self.file.clone(), 0, self.file_len);
        let (mut previous_was_valid, mut follows_bad_frame) = (false, false);
        loop {
            let indexed_position = indexes.position_of(end.next_index - self.header.first_index);
            match indexed_position {
                Some(position) => scanner.seek(position),
                None if previous_was_valid => {}
                None => return Ok(end),
            }
            end = match scanner.next()? {
                ScanItem::Frame { header, .. } if header.partition_leader_epoch >= 0 => {
                    let offset_gap = header.base_offset.checked_sub(end.end_offset);
                    let offset_gap = offset_gap
                        .filter(|offset_gap| follows_bad_frame && (0..=i64::from(i32::MAX)).contains(offset_gap));
                    let offset_count = i64::from(header.last_offset_delta) + 1;
                    (previous_was_valid, follows_bad_frame) = (true, follows_bad_frame && offset_gap.is_none());
                    ScanPosition {
                        next_index: end.next_index + 1,
                        end_offset: end.end_offset + offset_gap.unwrap_or(0) + offset_count.max(0),
                        term: header.partition_leader_epoch as u64,
                    }
                }
                _ => {
                    (previous_was_valid, follows_bad_frame) = (false, true);
                    let Some(position) = indexed_position else { return Ok(end) };
                    let header = scan::header_at(&*self.file, position).ok();
                    let offset_count = header.filter(|header| header.base_offset == end.end_offset);
                    let end_offset =
                        offset_count.map_or(end.end_offset, |header| header.next_offset().max(end.end_offset));
                    ScanPosition { next_index: end.next_index + 1, end_offset, term: end.term }
                }
            };
        }
    }

    /// Updates the index files to match the log. A sealed segment gets its final time index entry.
    pub(super) fn write_indexes(&self, mut scanned: ScanResult, is_sealed: bool) -> Result<Indexer> {
        if is_sealed {
            let indexes = self.read_indexes()?;
            scanned.indexer.add_time_index_entry();
            scanned.needs_index_rewrite |= !indexes.matches_from(&scanned.start, &scanned.indexer);
        }
        let indexer_state = scanned.indexer.state;
        if scanned.needs_index_rewrite {
            let (start, indexer) = (&scanned.start, &scanned.indexer);
            self.write_index(FileKind::Entries, &indexer.entries, start.entries, ENTRY_LEN)?;
            self.write_index(FileKind::Index, &indexer.index, start.index, OFFSET_INDEX_ENTRY_LEN)?;
            self.write_index(FileKind::TimeIndex, &indexer.timeindex, start.timeindex, TIME_INDEX_ENTRY_LEN)?;
        }
        scanned.indexer.reset(indexer_state);
        Ok(scanned.indexer)
    }

    /// Replaces an index file's entries from `first_entry` on. Entries up to the checkpoint are
    /// durable and must remain so. Within one boot the file may be memory-mapped, so a new file
    /// replaces it, unless it only lacks entries. Otherwise only its tail is written.
    fn write_index(&self, file_kind: FileKind, bytes: &[u8], first_entry: u32, entry_len: usize) -> Result<()> {
        let path = self.segment.path(file_kind);
        let position = first_entry as usize * entry_len;
        if self.same_boot {
            let contents = frame::read(&*self.env.fs, &path)?;
            if !contents.as_ref().and_then(|it| it.get(position..)).is_some_and(|tail| bytes.starts_with(tail)) {
                let mut contents = contents.unwrap_or_default();
                contents.truncate(position);
                contents.extend_from_slice(bytes);
                return ownership::replace(&*self.env.fs, &path, &contents);
            }
        }
        let file = self.env.fs.open(&path, Mode::Create).map_err(|e| Error::io("open", &path, e))?;
        fs::write_all_at(&*file, bytes, position as u64).map_err(|e| Error::io("write", &path, e))?;
        file.truncate((position + bytes.len()) as u64).map_err(|e| Error::io("truncate", &path, e))
    }
}

/// The end of the valid frames from `start` on, in a segment whose header is corrupt.
pub(super) fn end_without_header(env: &Env, segment: &Segment, start: ScanPosition) -> Result<ScanPosition> {
    let entries = frame::read(&*env.fs, &segment.path(FileKind::Entries))?.filter(|it| it.len() >= ENTRY_LEN);
    let (path, file, mut end) = (segment.path(FileKind::Log), segment.open_file(FileKind::Log, Mode::Read)?, start);
    let file_len = file.stat().map_err(|e| Error::io("stat", &path, e))?.len;
    let first = entries.map(|entries| index::entry_at(&entries, 0).0);
    let Some(first) = first.filter(|first| u64::from(*first) < file_len) else { return Ok(start) };
    let mut scanner = Scanner::new(&path, file, first, file_len);
    while let ScanItem::Frame { header, bytes, .. } = scanner.next()?
        && check_follows(&header, bytes, end, None).is_ok()
    {
        let term = header.partition_leader_epoch as u64;
        end = ScanPosition { next_index: end.next_index + 1, end_offset: header.next_offset(), term };
    }
    Ok(end)
}

/// Checks that a frame is the expected next one.
fn check_follows(
    header: &BatchHeader,
    bytes: &[u8],
    expected: ScanPosition,
    expected_term: Option<u64>,
) -> Result<(), ContinuityError> {
    if header.base_offset != expected.end_offset {
        return Err(ContinuityError::Offset { offset: header.base_offset, expected: expected.end_offset });
    }
    let offset_count = header.next_offset().wrapping_sub(header.base_offset);
    if offset_count < 0 || header.is_entry() != (offset_count == 0) {
        return Err(ContinuityError::OffsetDelta { delta: header.last_offset_delta });
    }
    let is_expected = |term: u64| expected_term.map_or(term >= expected.term, |expected_term| expected_term == term);
    if u64::try_from(header.partition_leader_epoch).is_ok_and(is_expected) {
        if header.is_entry() && bytes.get(HEADER_LEN) == Some(&(EntryKind::SegmentHeader as u8)) {
            return Err(ContinuityError::MisplacedHeader);
        }
        return Ok(());
    }
    Err(ContinuityError::Term {
        epoch: header.partition_leader_epoch,
        expected: expected_term.unwrap_or(expected.term),
    })
}

impl Indexes {
    fn position_of(&self, entry_number: u64) -> Option<u32> {
        let entry_number = usize::try_from(entry_number).ok()?;
        (entry_number < self.entries.len() / ENTRY_LEN).then(|| index::entry_at(&self.entries, entry_number).0)
    }

    /// Checks that the indexes are ascending up to the frame at `position`.
    fn check(&self, position: u32) -> Result<(), &'static str> {
        let entries_len = index::first_entry_at_or_after(&self.entries, position) * ENTRY_LEN;
        let count = index::partition_point(self.index.len() / OFFSET_INDEX_ENTRY_LEN, |n| {
            index::offset_at(&self.index, n).position <= position
        });
        let index = &self.index[..count * OFFSET_INDEX_ENTRY_LEN];
        let last_indexed_offset = count.checked_sub(1).map_or(0, |n| index::offset_at(index, n).offset);
        let time_entry_count = index::partition_point(self.timeindex.len() / TIME_INDEX_ENTRY_LEN, |n| {
            index::time_at(&self.timeindex, n).offset <= last_indexed_offset
        });
        index::check(
            index,
            &self.timeindex[..time_entry_count * TIME_INDEX_ENTRY_LEN],
            &self.entries[..entries_len],
            position.saturating_add(1),
        )
    }

    /// Whether the files contain exactly what `indexer` produced from `start` on.
    fn matches_from(&self, start: &IndexerState, indexer: &Indexer) -> bool {
        let matches = |file: &[u8], first_entry: u32, entry_len: usize, expected: &[u8]| {
            file.get(first_entry as usize * entry_len..) == Some(expected)
        };
        matches(&self.entries, start.entries, ENTRY_LEN, &indexer.entries)
            && matches(&self.index, start.index, OFFSET_INDEX_ENTRY_LEN, &indexer.index)
            && matches(&self.timeindex, start.timeindex, TIME_INDEX_ENTRY_LEN, &indexer.timeindex)
    }
}
