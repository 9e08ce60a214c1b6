//! Snapshots: a replica receives a copy of the log if its leader no longer has the entries it is
//! missing, or if its local log is corrupt. It receives file ranges up to an applied entry, and
//! that entry's checkpoint (docs/internals/disk.md, "Snapshot transfer").
//!
//! The replica writes them to a staging directory next to its partition directory and validates
//! them. The staging directory replaces the partition directory only once it is fully durable.
//! Local entries after the applied one are appended to the received log.

mod identity;
mod receiver;
mod salvage;

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::checkpoint::{Checkpoint, EpochEntry};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::log::tier::RemoteTier;
use crate::log::{Log, LogConfig, LogIdentity, OpenHint, View};
use crate::ownership;
use crate::ownership::data::{COMPLETE_SUFFIX, STAGED_SUFFIX};
use crate::ownership::partition::{DirContents, delete_directory};
use crate::reader::{FileRange, LogReader, OpenSegment};
use crate::remote::RemoteLog;
use crate::segment::name::{FileKind, FileName};
use crate::segment::{index, scan};

pub use self::receiver::SnapshotReceiver;
pub use self::salvage::LostSegment;

/// Bytes of entries per read from the replica's local log.
const TAIL_READ_BYTES: u64 = 1 << 20;

/// A snapshot of a log up to one entry. It keeps its files open, so segments trimmed in the
/// meantime can still be read.
#[derive(Debug)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    pub parts: Vec<SnapshotPart>,
}

/// Where a log's Raft entries start and how far it is compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// Raft index of the first entry; `previous_term` is the term of the entry before it.
    pub first_index: u64,
    pub previous_term: u64,
    /// Below this offset no key has two records.
    pub clean_end: i64,
}

/// A prefix of one segment's `.log` file, or all of it.
#[derive(Debug)]
pub struct SnapshotPart {
    pub base_offset: i64,
    pub len: u32,
    open_segment: OpenSegment,
}

/// Identifies the contents of a sealed segment: two Raft logs are equal up to an entry that has the
/// same index and term in both. A segment written by compaction has no fingerprint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    pub base_offset: i64,
    pub len: u32,
    /// Index and term of the last entry.
    pub index: u64,
    pub term: i32,
}

impl SnapshotPart {
    /// Whether another replica's segment has the same content. Reads at most one entry's header.
    pub fn matches(&self, fingerprint: &Fingerprint) -> bool {
        fingerprint.len == self.len
            && self.open_segment.fingerprint(self.len).is_ok_and(|local| local == Some(*fingerprint))
    }

    /// Reads whole frames starting at `position`: as many as fit in `bytes_max` bytes, and at least
    /// one. Verifies each of them. Blocking.
    pub fn read(&self, position: u32, bytes_max: u32) -> Result<Bytes> {
        let OpenSegment { segment, files, extent, .. } = &self.open_segment;
        let path = segment.path(FileKind::Log);
        let mut headers = scan::HeaderScanner::new(&path, &*files.log, position, self.len);
        let mut end = position;
        while let Some((frame_start, header)) = headers.next().inspect_err(|error| segment.mark_corrupt(error))? {
            let frame_end = frame_start + header.size() as u32;
            if end > position && frame_end - position > bytes_max {
                break;
            }
            end = frame_end;
        }
        FileRange::new(&self.open_segment, &segment.entries(files, extent)?, position, end - position).read_once()
    }
}

impl LogReader {
    /// Takes a snapshot of the log up to the last entry of `checkpoint`, without the segments that
    /// this checkpoint lists as remote.
    ///
    /// # Errors
    /// Fails if part of the log is quarantined; another replica has to send the snapshot. Fails with
    /// [`Error::OffsetOutOfRange`] if a tiered log has since deleted segments that the checkpoint
    /// needs; try again with a newer one.
    pub fn snapshot(&self, checkpoint: &Checkpoint) -> Result<Snapshot> {
        let (applied, tier) = (checkpoint.applied, RemoteTier::from_checkpoint(checkpoint));
        self.with_view(|view| {
            if let Some(gap) = view.gaps.first() {
                return Err(Error::Quarantined { from: gap.from, until: gap.until, path: gap.path.clone() });
            }
            let segments = &view.segments[tier.segment_count(&view.segments)..];
            let View { mut first_index, mut previous_term, clean_end, .. } = *view;
            let is_tiered = !checkpoint.remote.is_empty() || !view.remote.is_empty();
            if let Some(first) = segments.first().filter(|_| is_tiered) {
                let offset = tier.end().map_or(0, |(_, end_offset)| end_offset).max(checkpoint.log_start_offset);
                let header = first.header()?;
                if first.base_offset > offset || header.first_index > applied + 1 {
                    return Err(Error::OffsetOutOfRange { offset, start: first.base_offset, end: self.end_offset() });
                }
                if header.first_index > first_index {
                    (first_index, previous_term) = (header.first_index, header.previous_term);
                }
            }
            let mut parts: Vec<SnapshotPart> = Vec::new();
            for segment in segments {
                if !parts.is_empty() && segment.header()?.first_index > applied {
                    break;
                }
                let open_segment = self.open(segment)?;
                parts.push(SnapshotPart {
                    base_offset: segment.base_offset,
                    len: open_segment.entry_end_position(applied)?,
                    open_segment,
                });
            }
            Ok(Snapshot { meta: SnapshotMeta { first_index, previous_term, clean_end }, parts })
        })
    }
}

impl OpenSegment {
    /// The fingerprint of the segment's first `len` bytes, which must end at a frame boundary.
    fn fingerprint(&self, len: u32) -> Result<Option<Fingerprint>> {
        let entries = self.segment.entries(&self.files, &self.extent)?;
        let Some(last) = index::first_entry_at_or_after(&entries, len).checked_sub(1) else { return Ok(None) };
        let header = self.segment.header()?;
        if header.cleaned.is_some() {
            return Ok(None);
        }
        let (position, frame) = self.frame(last)?;
        if position as usize + frame.size() != len as usize {
            return Err(self.segment.index_mismatch(FileKind::Entries));
        }
        let (index, term) = (header.first_index + last as u64, frame.partition_leader_epoch);
        Ok(Some(Fingerprint { base_offset: header.base_offset, len, index, term }))
    }

    /// Position where the frame of entry `index` ends, or the segment's end if the entry lies after
    /// it.
    fn entry_end_position(&self, index: u64) -> Result<u32> {
        let header = self.segment.header()?;
        if header.cleaned.is_some() {
            return Ok(self.extent.log_len);
        }
        self.position_after((index + 1).saturating_sub(header.first_index))
    }
}

/// A complete, durable snapshot next to the directory that it will replace.
#[derive(Debug)]
pub struct StagedSnapshot {
    env: Env,
    directory: PathBuf,
    identity: LogIdentity,
    config: LogConfig,
    /// Index and term of the last entry that the sender sent.
    pub applied: u64,
    pub term: u64,
    pub log_start_offset: i64,
    pub remote: RemoteLog,
    /// The base offset of its first segment.
    local_start_offset: i64,
    epochs: Vec<EpochEntry>,
    /// Whether the old log may have the last copy of records. True until that is checked.
    pub must_keep_old_log: bool,
}

impl StagedSnapshot {
    /// Whether a later leader has replaced the local entry at `index`.
    pub fn replaces_entry(&self, local: &LogReader, index: u64) -> bool {
        let is_replaced = |term: u64| self.epochs.iter().any(|epoch| epoch.first_index <= index && epoch.term > term);
        local.term_of(index).is_some_and(|term| term > 0 && is_replaced(term))
    }

    /// The offsets that are in the old log's segments, and not in the snapshot's. `local` is the old
    /// log, if it could be opened.
    pub fn dropped_offsets(&self, local: Option<&LogReader>) -> Result<Range<i64>> {
        let files = DirContents::list(&self.env, &self.directory)?.map(|contents| contents.recognized_files);
        let base_offsets = files.into_iter().flatten().filter_map(|(name, _)| match name {
            FileName::Segment(base, FileKind::Log) | FileName::Quarantined(base, FileKind::Log) => Some(base),
            _ => None,
        });
        let start = base_offsets.min().unwrap_or(i64::MAX).max(local.map_or(0, LogReader::log_start_offset));
        Ok(start..self.local_start_offset.min(local.map_or(i64::MAX, LogReader::end_offset)))
    }

    /// Copies the entries that the local log has after the snapshot's last entry, since the replica
    /// may have acknowledged them. Call it again for entries appended since. `now_ms` is the
    /// wall-clock time.
    ///
    /// # Errors
    /// Fails if those entries cannot be read from the local log.
    pub fn copy_local_tail(&self, local: &LogReader, now_ms: i64) -> Result<()> {
        // If the local log ends at `applied` or has a different entry at that index, none of its
        // later entries was ever committed.
        if local.next_index() <= self.applied + 1 || local.term_of(self.applied) != Some(self.term) {
            return Ok(());
        }
        let staging_dir = staging_path(&self.directory, &self.identity);
        let hint = OpenHint { checkpoint: Checkpoint::load(&self.env, &staging_dir)?, same_boot: true };
        let mut log = Log::open(&self.env, &staging_dir, self.identity, self.config, hint, &mut |_, _, _| {})?;
        let (last_index, last_term) = log.last_entry();
        let tail_epochs = |reader: &LogReader| -> Vec<EpochEntry> {
            let is_in_tail = |epoch: &EpochEntry| self.applied < epoch.first_index && epoch.first_index <= last_index;
            reader.epochs().into_iter().filter(is_in_tail).collect()
        };
        if local.term_of(last_index) != Some(last_term) || tail_epochs(local) != tail_epochs(&log.reader()) {
            // The local log was truncated since the last call, possibly while it was being read.
            log.truncate_from(self.applied + 1)?;
        }
        while log.next_index() < local.next_index() {
            let frames = local.read_entries(log.next_index(), local.next_index(), TAIL_READ_BYTES)?;
            log.append(&frames, now_ms)?;
        }
        log.close()
    }

    /// Replaces the partition directory with the snapshot. The old log must be closed. After a
    /// crash at any point, the next startup finds either the old log or this one.
    pub fn install(self) -> Result<()> {
        let complete = with_suffix(&self.directory, COMPLETE_SUFFIX);
        let staged = staging_path(&self.directory, &self.identity);
        ownership::partition::move_into_place(&self.env, &staged, &complete)?;
        delete_directory(&self.env, &self.directory, &self.identity)?;
        ownership::partition::move_into_place(&self.env, &complete, &self.directory)
    }
}

/// The staging directory of an incoming snapshot. Its name contains the replica id, so that a
/// snapshot for a former replica never reaches another one.
fn staging_path(directory: &Path, identity: &LogIdentity) -> PathBuf {
    with_suffix(directory, &format!(".{}{STAGED_SUFFIX}", identity.replica_id))
}

fn with_suffix(directory: &Path, suffix: &str) -> PathBuf {
    let mut name = directory.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests;
