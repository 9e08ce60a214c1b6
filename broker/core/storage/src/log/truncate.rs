//! Truncates the log's tail. Raft requests this when a follower has entries that the leader does
//! not.

use std::path::Path;
use std::sync::Arc;

use super::recover::ScanPosition;
use super::rescan::{Rescan, ScanEnd, ScanResult};
use super::{ActiveSegment, Log};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::Mode;
use crate::ownership;
use crate::reader::OpenSegment;
use crate::segment::Segment;
use crate::segment::header::SegmentHeader;
use crate::segment::index;
use crate::segment::name::FileKind;

impl Log {
    /// Removes the entry at `index` and all after it; does nothing if there is none. Until the next
    /// sync, a crash may bring them back, which Raft allows.
    ///
    /// Committed entries are never truncated, so no fetch reads the removed part. If the disk has
    /// no space for the shortened indexes, repeat this call before appending anything.
    pub fn truncate_from(&mut self, index: u64) -> Result<()> {
        self.shared.check_online()?;
        if index >= self.next_index {
            return Ok(());
        }
        let view = self.shared.view.load_full();
        if index < view.first_index {
            return Err(Error::IndexOutOfRange { index, first: view.first_index, next: self.next_index });
        }
        let segment_index = self.segment_of_entry(&view.segments, index)?;
        let segment = &view.segments[segment_index];
        let slot = (index - segment.header()?.first_index) as usize;
        let (truncate_at, first_removed) = self.reader().with_view(|_| OpenSegment::new(segment)?.frame(slot))?;
        let term = self.shared.term_of(index - 1).unwrap_or(view.previous_term);
        let end_offset = first_removed.base_offset;
        self.env.detach_from_journal(&self.directory)?;
        self.require_sync_round();
        view.segments[segment_index..].iter().for_each(|segment| segment.supersede());
        // From here on readers see the shorter log.
        self.shared.set_end(index, end_offset);
        let outcome = self.truncate_files(&view.segments, segment_index, truncate_at);
        let active = match outcome {
            Ok(active) => active,
            Err(e) if e.is_retryable() => return Err(e),
            Err(e) => {
                self.shared.take_offline(&format!("truncation from entry {index} failed half-way: {e}"));
                return Err(e);
            }
        };
        let reopened = active.segment.clone();
        self.publish_view(|view| {
            view.segments.truncate(segment_index);
            view.segments.push(reopened);
        });
        let mut epochs = Vec::clone(&self.shared.epochs.load());
        epochs.retain(|epoch| epoch.first_index < index);
        self.shared.epochs.store(Arc::new(epochs));
        let files = active.segment.open()?;
        self.sync.truncated_to(index);
        self.sync.log_written(&self.env, &active.segment, &files);
        self.active = Some(active);
        (self.next_index, self.end_offset, self.last_term) = (index, end_offset, term);
        Ok(())
    }

    /// Deletes the later segments first and syncs the directory, so that what remains is always a
    /// valid log. Then truncates the indexes, and the `.log` file last: an index must not refer to
    /// entries that the log no longer has.
    fn truncate_files(
        &mut self,
        segments: &[Arc<Segment>],
        segment_index: usize,
        truncate_at: u32,
    ) -> Result<ActiveSegment> {
        for later in segments[segment_index + 1..].iter().rev() {
            for file_kind in FileKind::ALL {
                ownership::remove(&*self.env.fs, &later.path(file_kind))?;
            }
        }
        if segment_index + 1 < segments.len() {
            self.env.fs.sync_dir(&self.directory).map_err(|e| Error::io("sync", &self.directory, e))?;
        }
        let active = reopen_as_active(
            &self.env,
            &self.directory,
            &segments[segment_index],
            self.config.index_interval_bytes,
            Some(truncate_at),
        )?;
        let path = active.segment.path(FileKind::Log);
        active.segment.open()?.log.truncate(truncate_at.into()).map_err(|e| Error::io("truncate", &path, e))?;
        Ok(active)
    }

    pub(super) fn segment_of_entry(&self, segments: &[Arc<Segment>], index: u64) -> Result<usize> {
        crate::reader::segment_of_entry(segments, index)
    }
}

/// Makes a segment the active one, up to position `truncate_at` or in full. Replaces its index
/// files if they do not match the log.
pub(super) fn reopen_as_active(
    env: &Env,
    directory: &Arc<Path>,
    segment: &Segment,
    index_interval_bytes: u32,
    truncate_at: Option<u32>,
) -> Result<ActiveSegment> {
    let path = segment.path(FileKind::Log);
    let file = env.fs.open(&path, Mode::Read).map_err(|e| Error::io("open", &path, e))?;
    let file_len = file.stat().map_err(|e| Error::io("stat", &path, e))?.len;
    let file_len = truncate_at.map_or(file_len, |truncate_at| file_len.min(truncate_at.into()));
    let (header, header_len) = SegmentHeader::read(&path, &*file)?;
    let applied = last_entry_before(segment, &header, file_len)?;
    let rescan = Rescan {
        env,
        segment,
        header: &header,
        header_len,
        file,
        file_len,
        index_interval_bytes,
        applied,
        same_boot: true,
        sole_replica: None,
    };
    let scanned: ScanResult = rescan.run(&mut Vec::new(), &mut |_, _, _| {})?;
    if let ScanEnd::Bad(bad) = &scanned.outcome {
        return Err(Error::corrupt(&path, bad.position.into(), &*bad.reason));
    }
    let ScanPosition { end_offset, .. } = scanned.end;
    let indexer = rescan.write_indexes(scanned, false)?;
    let created_ms = header.created_ms;
    let segment = Arc::new(Segment::growing(env, directory, header, &indexer.state, end_offset));
    Ok(ActiveSegment { segment, indexer, created_ms })
}

/// Index of the last entry before position `len`, so that the scan starts near it; 0 if the segment
/// is not open.
fn last_entry_before(segment: &Segment, header: &SegmentHeader, len: u64) -> Result<u64> {
    let extent = segment.extent();
    let Some(entries) = segment.entries_if_open(&extent)? else {
        return Ok(0);
    };
    let entries_before = index::first_entry_at_or_after(&entries, u32::try_from(len).unwrap_or(u32::MAX)) as u64;
    Ok((header.first_index + entries_before).saturating_sub(1))
}
