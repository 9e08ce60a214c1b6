//! Recovery: finds where the log ends, and which parts of it are valid (docs/internals/disk.md, "Start").
//!
//! Frames up to the checkpoint were synced, so the scan starts at the last offset index entry
//! before it (the restart point). Every frame after the checkpoint is validated. An invalid frame
//! is either a torn write, which is truncated, or corruption, which is quarantined. It is never
//! skipped.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::open::{OnEntry, OpenHint, ReplicaHint, SegmentListing};
use super::rescan::{Rescan, ScanEnd, end_without_header};
use super::shared::Gap;
use super::tier::RemoteTier;
use super::torn::BadFrameCause;
use super::{ActiveSegment, LogConfig, LogIdentity, QuarantinedRange, RecoveryReport};
use crate::checkpoint::EpochEntry;
use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::Mode;
use crate::ownership;
use crate::segment::Segment;
use crate::segment::header::{CleanedEnd, SegmentHeader};
use crate::segment::name::{self, FileKind};
use crate::segment::scan::{self, BadFrame};

/// The state of a log after recovery.
#[derive(Debug)]
pub(super) struct RecoveredLog {
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) gaps: Vec<Gap>,
    pub(super) active: Option<ActiveSegment>,
    pub(super) epochs: Vec<EpochEntry>,
    pub(super) log_start: i64,
    pub(super) first_index: u64,
    pub(super) previous_term: u64,
    pub(super) clean_end: i64,
    pub(super) next_index: u64,
    pub(super) end_offset: i64,
    pub(super) last_term: u64,
    pub(super) membership: (u64, Bytes),
    pub(super) unsynced_files: Vec<PathBuf>,
    pub(super) first_unsynced_index: u64,
    /// The active segment's indexes are unchanged since their sync before the checkpoint was saved.
    pub(super) indexes_durable: bool,
    pub(super) report: RecoveryReport,
}

/// The position of a scan: index and offset of the next frame, and the last term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ScanPosition {
    pub(super) next_index: u64,
    pub(super) end_offset: i64,
    pub(super) term: u64,
}

/// The state of one log's recovery.
pub(super) struct Recovery<'a> {
    env: &'a Env,
    directory: &'a Arc<Path>,
    identity: LogIdentity,
    config: LogConfig,
    hint: OpenHint,
    replica: ReplicaHint,
    listing: SegmentListing,
    recovered: RecoveredLog,
}

/// What happens to the segments after the scanned one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NextStep {
    Continue,
    /// The log ends here, so any later segments are deleted.
    DropRest,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(
        env: &'a Env,
        directory: &'a Arc<Path>,
        identity: LogIdentity,
        config: LogConfig,
        hint: OpenHint,
        replica: ReplicaHint,
        listing: SegmentListing,
    ) -> Self {
        Self { env, directory, identity, config, hint, replica, listing, recovered: RecoveredLog::empty(1, 0, 0) }
    }

    pub(super) fn run(mut self, on_entry: &mut OnEntry<'_>) -> Result<RecoveredLog> {
        let base_offsets: Vec<i64> = self.listing.segments.iter().copied().collect();
        if let (&[base], Some(_)) = (&base_offsets[..], self.replica.sole_replica) {
            self.correct_header(&self.segment(base))?;
        }
        let segments: Vec<_> = base_offsets.iter().map(|base| self.segment(*base)).collect();
        let first_scanned = self.first_to_scan(&segments);
        self.initialize(&segments, first_scanned)?;
        let mut retained: Vec<Arc<Segment>> = segments[..first_scanned].to_vec();
        for n in first_scanned..segments.len() {
            let is_last = n + 1 == segments.len();
            match self.recover_segment(&segments[n], is_last, &mut retained, on_entry)? {
                NextStep::Continue => {}
                NextStep::DropRest => {
                    self.delete_segments(&segments[n + 1..])?;
                    break;
                }
            }
        }
        self.recovered.segments = retained;
        self.finish()
    }

    /// Corrects a wrong byte in a header that no other segment or replica can help to rebuild.
    fn correct_header(&self, segment: &Segment) -> Result<()> {
        let Err(error @ Error::Corrupt { .. }) = segment.header() else { return Ok(()) };
        let (path, file) = (segment.path(FileKind::Log), segment.open_file(FileKind::Log, Mode::Write)?);
        let Some((position, value)) = SegmentHeader::find_wrong_byte(&path, &*file)? else { return Ok(()) };
        tracing::warn!(%error, position, "correcting a byte of a segment header");
        let written = crate::fs::write_all_at(&*file, &[value], position).and_then(|()| file.sync_data());
        written.map_err(|e| Error::io("write", &path, e))
    }

    fn segment(&self, base: i64) -> Arc<Segment> {
        Arc::new(Segment::lazy(self.env, self.directory, self.identity, base))
    }

    fn applied(&self) -> u64 {
        self.hint.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.applied)
    }

    fn last_synced_index(&self) -> u64 {
        self.applied().max(self.replica.synced_index)
    }

    /// The segment that contains the checkpoint's last entry; earlier ones need no scan. It is
    /// scanned even if it ends with that entry: its last time index entry was written when the next
    /// segment was rolled, and may not have been synced.
    fn first_to_scan(&self, segments: &[Arc<Segment>]) -> usize {
        if self.hint.checkpoint.is_none() {
            return 0;
        }
        let applied = self.applied();
        let starts_before = |segment: &Arc<Segment>| segment.header().is_ok_and(|header| header.first_index <= applied);
        segments.iter().rposition(starts_before).unwrap_or(0)
    }

    /// Initializes the state from the checkpoint, the manifest and the segment headers, before the
    /// first frame is read.
    fn initialize(&mut self, segments: &[Arc<Segment>], first_scanned: usize) -> Result<()> {
        if let Some(checkpoint) = &self.hint.checkpoint {
            let applied = checkpoint.applied;
            self.recovered.epochs =
                checkpoint.epochs.iter().copied().filter(|epoch| epoch.first_index <= applied).collect();
            self.recovered.log_start = checkpoint.log_start_offset;
            self.recovered.membership = (checkpoint.membership_index, checkpoint.membership.clone());
        }
        // A corrupt header is handled when its segment is scanned or read. A header from another
        // log or in a newer format is an error.
        match segments.first().map(|segment| segment.header()) {
            Some(Ok(header)) => {
                (self.recovered.first_index, self.recovered.previous_term) = (header.first_index, header.previous_term);
                if self.hint.checkpoint.is_none() {
                    self.recovered.log_start = header.log_start_offset;
                }
            }
            Some(Err(e)) if !e.is_damage() => return Err(e),
            Some(Err(_)) | None => {}
        }
        (self.recovered.next_index, self.recovered.last_term) =
            (self.recovered.first_index, self.recovered.previous_term);
        if let Some(manifest) = &self.listing.manifest {
            self.recovered.clean_end = manifest.clean_end;
            if manifest.first_index > self.recovered.first_index {
                (self.recovered.first_index, self.recovered.previous_term) =
                    (manifest.first_index, manifest.previous_term);
            }
        }
        let start = segments.first().map_or(self.recovered.log_start, |segment| segment.base_offset);
        self.recovered.end_offset = start;
        if let Some(Ok(header)) = segments.get(first_scanned).map(|segment| segment.header()) {
            (self.recovered.next_index, self.recovered.last_term) = (header.first_index, header.previous_term);
            self.recovered.end_offset = header.base_offset;
        }
        Ok(())
    }

    fn position(&self) -> ScanPosition {
        ScanPosition {
            next_index: self.recovered.next_index,
            end_offset: self.recovered.end_offset,
            term: self.recovered.last_term,
        }
    }

    fn recover_segment(
        &mut self,
        segment: &Arc<Segment>,
        is_last: bool,
        retained: &mut Vec<Arc<Segment>>,
        on_entry: &mut OnEntry<'_>,
    ) -> Result<NextStep> {
        let path = segment.path(FileKind::Log);
        if self.env.is_page_cache_suspect() {
            self.drop_page_cache(segment)?;
        }
        let file = self.env.fs.open(&path, Mode::Read).map_err(|e| Error::io("open", &path, e))?;
        let file_len = file.stat().map_err(|e| Error::io("stat", &path, e))?.len;
        let (header, header_len) = match SegmentHeader::read(&path, &*file) {
            Ok(read) => read,
            Err(Error::Corrupt { what, .. }) => {
                return self.handle_bad_header(segment, is_last, retained, what);
            }
            Err(e) => return Err(e),
        };
        header.check(&path, &self.identity, segment.base_offset)?;
        if let Some(next_step) = self.check_continuity(segment, &header, retained)? {
            return Ok(next_step);
        }
        if let Some(cleaned) = header.cleaned {
            return Ok(self.skip_cleaned(segment, &header, cleaned, retained));
        }
        let rescan = Rescan {
            env: self.env,
            segment,
            header: &header,
            header_len,
            file: file.clone(),
            file_len,
            index_interval_bytes: self.config.index_interval_bytes,
            applied: self.applied(),
            same_boot: self.hint.same_boot,
            sole_replica: self.replica.sole_replica,
        };
        let mut scan_result = rescan.run(&mut self.recovered.epochs, on_entry)?;
        self.recovered.report.scanned_bytes += scan_result.scanned_bytes;
        let scanned_to = scan_result.end;
        let is_next_listed = scan_result.indexed_entries > scanned_to.next_index - header.first_index;
        let is_cut = matches!(scan_result.outcome, ScanEnd::End) && scan_result.is_end_listed;
        self.recovered.report.is_tail_damaged |= is_cut && is_last && self.hint.same_boot;
        if let ScanEnd::Bad(bad_frame) = &scan_result.outcome {
            let before_checkpoint = scanned_to.next_index <= self.applied();
            let was_complete = self.hint.same_boot && (!is_last || is_next_listed);
            let cause = if self.hint.same_boot {
                BadFrameCause::TornWrite
            } else {
                rescan.cause_of(bad_frame.position, scan_result.listed_end)?
            };
            // In a replicated log, the leftovers of a truncation can look like damage. It is cut off,
            // and recovers its entries from the other replicas.
            let is_last_copy =
                self.replica.sole_replica.is_some() && cause == BadFrameCause::Damage { has_valid_successor: true };
            let has_successor = !is_last || scan_result.listed_end.is_some_and(|end| u64::from(end) < file_len);
            let has_synced_successor = has_successor && scanned_to.next_index < self.last_synced_index();
            if before_checkpoint || was_complete || is_last_copy || has_synced_successor {
                let end = rescan.end_after_corruption(&scan_result)?;
                self.quarantine(segment, bad_frame, end, is_last)?;
                return Ok(NextStep::Continue);
            }
            // Releases up to 0.4.0 wrote whole sectors of zeros ahead, with `preallocate=true`.
            if !(is_last && file_len.is_multiple_of(512) && scan::is_zero(&path, &*file, bad_frame.position, file_len)?)
            {
                let bytes = file_len - u64::from(bad_frame.position);
                tracing::warn!(log = %path.display(), position = bad_frame.position, bytes, what = bad_frame.reason, "truncating a torn tail");
                self.recovered.report.is_tail_damaged |= cause != BadFrameCause::TornWrite;
                self.recovered.report.truncated_bytes += bytes;
                scan_result.needs_index_rewrite = true;
            }
            self.truncate_tail(&path, bad_frame.position)?;
        }
        (self.recovered.next_index, self.recovered.end_offset, self.recovered.last_term) =
            (scanned_to.next_index, scanned_to.end_offset, scanned_to.term);
        if header.membership_index > self.recovered.membership.0 {
            self.recovered.membership = (header.membership_index, header.membership.clone());
        }
        let log_ends_here = is_last || matches!(scan_result.outcome, ScanEnd::Bad(_));
        let indexes_rewritten = scan_result.needs_index_rewrite;
        let indexer = rescan.write_indexes(scan_result, !log_ends_here)?;
        // The frames may be in the page cache only, as may a truncation. `same_boot` cannot rule
        // that out: it describes the broker's start, and the log may have been written since. Without
        // its indexes, the file may have just been renamed by a shrink.
        let is_new = self.recovered.next_index == header.first_index;
        if !log_ends_here || is_new || indexes_rewritten || self.recovered.next_index > self.applied() + 1 {
            self.recovered.unsynced_files.push(path);
        }
        if !log_ends_here {
            self.recovered.unsynced_files.extend(FileKind::INDEXES.map(|file_kind| segment.path(file_kind)));
            retained.push(segment.clone());
            return Ok(NextStep::Continue);
        }
        self.recovered.indexes_durable = !indexes_rewritten && self.recovered.next_index == self.applied() + 1;
        let created_ms = header.created_ms;
        let active_segment =
            Arc::new(Segment::growing(self.env, self.directory, header, &indexer.state, self.recovered.end_offset));
        retained.push(active_segment.clone());
        self.recovered.active = Some(ActiveSegment { segment: active_segment, indexer, created_ms });
        Ok(NextStep::DropRest)
    }

    /// Drops a segment from the page cache, so that it is read from the disk. It has no readers
    /// yet.
    fn drop_page_cache(&self, segment: &Segment) -> Result<()> {
        for file_kind in FileKind::ALL {
            let path = segment.path(file_kind);
            match self.env.fs.open(&path, Mode::Write).and_then(|file| file.drop_page_cache()) {
                Err(e) if e.kind() != ErrorKind::NotFound => return Err(Error::io("read from the disk", &path, e)),
                _ => {}
            }
        }
        Ok(())
    }

    /// Skips a cleaned segment: it contains no Raft entries, and was synced before it got its final
    /// name. It is never the active segment: the next append creates one.
    fn skip_cleaned(
        &mut self,
        segment: &Arc<Segment>,
        header: &SegmentHeader,
        cleaned: CleanedEnd,
        retained: &mut Vec<Arc<Segment>>,
    ) -> NextStep {
        let CleanedEnd { next_index, end_offset, last_term } = cleaned;
        if self.hint.checkpoint.is_none() && self.recovered.epochs.last().is_none_or(|epoch| epoch.term < last_term) {
            let (first_index, start_offset) = (header.first_index, header.base_offset);
            self.recovered.epochs.push(EpochEntry { term: last_term, first_index, start_offset });
        }
        (self.recovered.next_index, self.recovered.end_offset, self.recovered.last_term) =
            (next_index, end_offset, last_term);
        if header.membership_index > self.recovered.membership.0 {
            self.recovered.membership = (header.membership_index, header.membership.clone());
        }
        retained.push(segment.clone());
        NextStep::Continue
    }

    /// Checks that a segment begins where the previous one ended. Returns `None` if the segment
    /// should be scanned, possibly after a recorded gap.
    fn check_continuity(
        &mut self,
        segment: &Arc<Segment>,
        header: &SegmentHeader,
        retained: &mut [Arc<Segment>],
    ) -> Result<Option<NextStep>> {
        let (expected, is_first_segment) = (self.position(), retained.is_empty() && self.recovered.gaps.is_empty());
        if header.first_index == expected.next_index && header.base_offset == expected.end_offset {
            return Ok(None);
        }
        let is_quarantined_gap =
            self.listing.quarantined.range(expected.end_offset..header.base_offset).next_back().is_some();
        let is_ahead = header.first_index >= expected.next_index && header.base_offset >= expected.end_offset;
        if is_ahead
            && (is_first_segment
                || is_quarantined_gap
                || expected.next_index <= self.last_synced_index()
                || self.hint.same_boot)
        {
            if !is_first_segment {
                self.add_gap(expected.end_offset, header.base_offset, None);
            }
            (self.recovered.next_index, self.recovered.end_offset, self.recovered.last_term) =
                (header.first_index, header.base_offset, header.previous_term);
            return Ok(None);
        }
        // The creation of the segments in between, or the deletion of this one, was never synced:
        // the log ends before this segment.
        tracing::warn!(log = %segment.path(FileKind::Log).display(), "deleting a segment that does not begin where the log ends");
        self.delete_segments(std::slice::from_ref(segment))?;
        self.reopen_last(retained)?;
        Ok(Some(NextStep::DropRest))
    }

    /// Handles a corrupt header: the segment is deleted if it was never synced, and quarantined
    /// otherwise.
    fn handle_bad_header(
        &mut self,
        segment: &Arc<Segment>,
        is_last: bool,
        retained: &mut [Arc<Segment>],
        reason: String,
    ) -> Result<NextStep> {
        let scan_position = self.position();
        let was_complete = self.hint.same_boot && (!is_last || self.has_entries(segment));
        if scan_position.next_index > self.last_synced_index() && !was_complete {
            self.delete_segments(std::slice::from_ref(segment))?;
            self.reopen_last(retained)?;
            return Ok(NextStep::DropRest);
        }
        // The log must continue after the intact frames, which a repair of the header brings back.
        let starts_with_entry_1 = segment.base_offset == 0 && self.recovered.first_index == 1;
        let is_start_known = !retained.is_empty() || (starts_with_entry_1 && self.replica.sole_replica.is_none());
        let end = if is_last && is_start_known {
            end_without_header(self.env, segment, scan_position)?
        } else {
            scan_position
        };
        self.recovered.report.is_tail_damaged |= is_last && end == scan_position && end.next_index > self.applied();
        self.quarantine(segment, &BadFrame { position: 0, reason }, end, is_last)?;
        Ok(NextStep::Continue)
    }

    fn has_entries(&self, segment: &Segment) -> bool {
        self.env.fs.stat(&segment.path(FileKind::Entries)).is_ok_and(|stat| stat.len > 0)
    }

    /// Makes the last segment active again, when the log turns out to end in a segment that looked
    /// sealed.
    fn reopen_last(&mut self, retained: &mut [Arc<Segment>]) -> Result<()> {
        let Some(last) = retained.last_mut() else { return Ok(()) };
        if last.header()?.cleaned.is_some() {
            return Ok(());
        }
        let active =
            super::truncate::reopen_as_active(self.env, self.directory, last, self.config.index_interval_bytes, None)?;
        *last = active.segment.clone();
        self.recovered.active = Some(active);
        Ok(())
    }

    fn truncate_tail(&self, path: &Path, len: u32) -> Result<()> {
        let file = self.env.fs.open(path, Mode::Write).map_err(|e| Error::io("open", path, e))?;
        file.truncate(len.into()).map_err(|e| Error::io("truncate", path, e))?;
        file.sync_data().map_err(|e| Error::io("sync", path, e))
    }

    fn delete_segments(&mut self, segments: &[Arc<Segment>]) -> Result<()> {
        for segment in segments.iter().rev() {
            self.recovered.report.truncated_bytes += segment.log_len()?;
            for file_kind in FileKind::ALL {
                ownership::remove(&*self.env.fs, &segment.path(file_kind))?;
            }
        }
        if !segments.is_empty() {
            self.env.fs.sync_dir(self.directory).map_err(|e| Error::io("sync", self.directory, e))?;
        }
        Ok(())
    }

    /// Quarantines a corrupt segment. `end` is the furthest known end of its entries.
    fn quarantine(&mut self, segment: &Segment, bad_frame: &BadFrame, end: ScanPosition, is_last: bool) -> Result<()> {
        let path = segment.path(FileKind::Log);
        let error = Error::corrupt(&path, bad_frame.position.into(), &*bad_frame.reason);
        tracing::error!(%error, "segment is quarantined");
        for file_kind in FileKind::ALL {
            let to = name::quarantined_path(self.directory, segment.base_offset, file_kind);
            match ownership::rename(&*self.env.fs, &segment.path(file_kind), &to) {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        self.env.fs.sync_dir(self.directory).map_err(|e| Error::io("sync", self.directory, e))?;
        self.listing.quarantined.insert(segment.base_offset);
        let mut end = ScanPosition {
            next_index: end.next_index.max(self.recovered.next_index),
            end_offset: end.end_offset.max(segment.base_offset),
            ..end
        };
        if let Some(checkpoint) =
            self.hint.checkpoint.as_ref().filter(|checkpoint| checkpoint.applied + 1 >= end.next_index)
        {
            end = ScanPosition {
                next_index: checkpoint.applied + 1,
                end_offset: checkpoint.end_offset_at_applied,
                term: checkpoint.term_at_applied,
            };
        }
        if is_last {
            self.add_gap(segment.base_offset, end.end_offset, Some(error.to_string()));
            (self.recovered.next_index, self.recovered.end_offset, self.recovered.last_term) =
                (end.next_index, end.end_offset, end.term);
        } else {
            // The next segment's header determines where the log continues; the gap is recorded
            // then.
            self.recovered.end_offset = segment.base_offset;
        }
        Ok(())
    }

    /// Without a `reason`, the files of the range were not found.
    fn add_gap(&mut self, from: i64, until: i64, reason: Option<String>) {
        let quarantined = self.listing.quarantined.range(..until).next_back().filter(|base| **base >= from);
        let path = match quarantined {
            Some(base) => name::quarantined_path(self.directory, *base, FileKind::Log),
            None => self.directory.to_path_buf(),
        };
        let absence = if quarantined.is_some() { "quarantined" } else { "files are missing" };
        let reason = reason.unwrap_or_else(|| absence.to_owned());
        self.recovered.gaps.push(Gap { from, until, path: path.clone() });
        self.recovered.report.quarantined.push(QuarantinedRange { path, from, until, reason });
    }

    /// Records gaps (unreadable offset ranges) for the quarantined segments before the scanned
    /// part, and one up to the checkpoint if the files end before it.
    fn finish(mut self) -> Result<RecoveredLog> {
        for base in self.listing.quarantined.clone() {
            if !self.recovered.gaps.iter().any(|gap| gap.from <= base && base < gap.until)
                && base < self.recovered.end_offset
                && !self.recovered.segments.iter().any(|segment| has_replaced(segment, base))
            {
                let next = self.recovered.segments.iter().find(|segment| segment.base_offset > base);
                let until = next.map_or(self.recovered.end_offset, |segment| segment.base_offset);
                self.add_gap(base, until, Some("quarantined".to_owned()));
            }
        }
        let remote_end = self.hint.checkpoint.as_ref().and_then(|it| RemoteTier::from_checkpoint(it).end());
        let remote_end = remote_end.map(|(_, end_offset)| end_offset);
        if let Some(checkpoint) = self.hint.checkpoint.take()
            && self.recovered.next_index <= checkpoint.applied
        {
            let from = self.recovered.end_offset.max(remote_end.unwrap_or(0)).min(checkpoint.end_offset_at_applied);
            self.add_gap(from, checkpoint.end_offset_at_applied, None);
            self.recovered.next_index = checkpoint.applied + 1;
            self.recovered.end_offset = checkpoint.end_offset_at_applied;
            self.recovered.last_term = checkpoint.term_at_applied;
            self.recovered.active = None;
        }
        if self.recovered.segments.is_empty() || self.recovered.first_index > self.recovered.next_index {
            self.recovered.first_index = self.recovered.next_index;
            self.recovered.previous_term = self.recovered.last_term;
        }
        let first_base = self.recovered.segments.first().map(|segment| segment.base_offset);
        let first_gap = self.recovered.gaps.iter().map(|gap| gap.from).min();
        let first_available = [first_base, first_gap].into_iter().flatten().min().unwrap_or(self.recovered.end_offset);
        match remote_end.map(|end_offset| end_offset.max(self.recovered.log_start)) {
            // The log start lies in the chunks. Raising it would hide them.
            Some(end) if end < first_available => self.add_gap(end, first_available, None),
            Some(_) => {}
            None => self.recovered.log_start = self.recovered.log_start.max(first_available),
        }
        self.recovered.log_start = self.recovered.log_start.min(self.recovered.end_offset);
        self.recovered.first_unsynced_index = if self.recovered.unsynced_files.is_empty() {
            self.recovered.next_index
        } else {
            self.recovered.first_index
        };
        Ok(self.recovered)
    }
}

/// Whether a segment has the offsets of a quarantined one, in which no record was left.
fn has_replaced(segment: &Segment, base_offset: i64) -> bool {
    let cleaned_end = || segment.header().ok().and_then(|header| header.cleaned);
    segment.base_offset == base_offset
        || segment.base_offset < base_offset && cleaned_end().is_some_and(|end| base_offset < end.end_offset)
}
