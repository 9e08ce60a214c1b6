//! Trimming: advances the log start offset, deletes whole segments below it, or deletes the log.

use std::sync::Arc;

use super::{Log, SyncTarget};
use crate::checkpoint::EpochEntry;
use crate::error::{Error, Result};
use crate::ownership::{self, partition::delete_directory};
use crate::segment::Segment;
use crate::segment::name::{self, FileKind};

impl Log {
    /// Advances the log start to `offset` and deletes the segments entirely below it. A lower
    /// offset has no effect.
    ///
    /// If `offset` is the end offset, all segments are deleted, and a new one is rolled to record
    /// the log's position.
    pub fn trim_to(&mut self, offset: i64) -> Result<()> {
        self.trim_applied(offset, u64::MAX)
    }

    /// Like [`Log::trim_to`], but retains each segment that has an entry after `applied`, where the
    /// saved checkpoint ends. Such a segment can lie below the log start, since control frames take
    /// no offsets. But a later leader may truncate its entries, and the log cannot be opened
    /// without them unless a checkpoint covers them.
    pub fn trim_applied(&mut self, offset: i64, applied: u64) -> Result<()> {
        self.shared.check_online()?;
        if offset > self.end_offset {
            let (start, end) = (self.shared.log_start(), self.end_offset);
            return Err(Error::OffsetOutOfRange { offset, start, end });
        }
        self.publish_saved_tier();
        if offset > self.shared.log_start() {
            self.shared.set_log_start(offset);
        }
        let all_expired = self.shared.log_start() == self.end_offset && self.next_index <= applied.saturating_add(1);
        if all_expired && self.active.as_ref().is_some_and(|active| active.indexer.state.has_records) {
            match self.roll_and_publish() {
                // If the new segment can't be created for now, the old one stays until a later
                // call.
                Err(error) if error.is_retryable() => {}
                rolled => rolled?,
            }
        }
        self.delete_below_start(applied)
    }

    /// Deletes what lies below the log start: quarantined files, and segments that have no entry
    /// after `applied`.
    pub(super) fn delete_below_start(&mut self, applied: u64) -> Result<()> {
        let log_start = self.shared.log_start();
        let view = self.shared.view.load_full();
        let is_applied =
            |next: &Segment| next.header().is_ok_and(|header| header.first_index <= applied.saturating_add(1));
        let is_deletable = |pair: &&[Arc<Segment>]| pair[1].base_offset <= log_start && is_applied(&pair[1]);
        let delete_count = view.segments.windows(2).take_while(is_deletable).count();
        self.delete_prefix(delete_count, log_start)
    }

    /// Deletes the first `delete_count` segments, and the quarantined files below `offset`.
    pub(super) fn delete_prefix(&mut self, delete_count: usize, offset: i64) -> Result<()> {
        let view = self.shared.view.load_full();
        let old_gaps: Vec<_> = view.gaps.iter().filter(|gap| gap.until <= offset).cloned().collect();
        if delete_count == 0 && old_gaps.is_empty() {
            return Ok(());
        }
        let (first_index, previous_term) = match view.segments.get(delete_count) {
            Some(first) => first.header().map(|header| (header.first_index, header.previous_term))?,
            None => (view.first_index, view.previous_term),
        };
        // Hide the segments from readers before deleting their files.
        self.publish_view(|view| {
            view.segments.drain(..delete_count);
            view.gaps.retain(|gap| gap.until > offset);
            // If the first remaining segment is a cleaned one, entries begin after it.
            if first_index > view.first_index {
                (view.first_index, view.previous_term) = (first_index, previous_term);
            }
        });
        // Sync the first remaining segment before deleting the others: from then on it is the only
        // record of where the log starts.
        if let Some(first) = view.segments.get(delete_count).filter(|_| delete_count > 0) {
            SyncTarget::by_path(&self.env, first.path(FileKind::Log))
                .run()
                .inspect_err(|_| self.env.record_sync_failure())?;
            SyncTarget::directory(&self.env, &self.directory).run()?;
        }
        for segment in &view.segments[..delete_count] {
            self.delete_segment(segment)?;
            // Above the log start, a hole that a power loss leaves would look like damage.
            if offset > self.shared.log_start() {
                SyncTarget::directory(&self.env, &self.directory).run()?;
            }
        }
        for gap in old_gaps {
            if gap.path != *self.directory {
                self.delete_quarantined(gap.from, gap.until)?;
            }
        }
        self.sync.directory_changed();
        let mut epochs = Vec::clone(&self.shared.epochs.load());
        // Clients query the epochs of remote records too.
        let log_start = self.shared.log_start();
        let is_early = |epoch: &EpochEntry| epoch.first_index < first_index && epoch.start_offset <= log_start;
        let retained_from = epochs.partition_point(is_early).saturating_sub(1);
        epochs.drain(..retained_from);
        self.shared.epochs.store(Arc::new(epochs));
        Ok(())
    }

    /// Deletes a segment's files, `.log` first: the next startup removes orphaned indexes.
    fn delete_segment(&self, segment: &Segment) -> Result<()> {
        segment.supersede();
        segment.close_files();
        FileKind::ALL.into_iter().try_for_each(|file_kind| ownership::remove(&*self.env.fs, &segment.path(file_kind)))
    }

    fn delete_quarantined(&self, from: i64, until: i64) -> Result<()> {
        let entries = self.env.fs.list(&self.directory).map_err(|e| Error::io("list", &self.directory, e))?;
        for entry in entries {
            if let name::FileName::Quarantined(base, _) = name::parse(&entry.name)
                && (from..until).contains(&base)
            {
                ownership::remove(&*self.env.fs, &self.directory.join(entry.name))?;
            }
        }
        Ok(())
    }

    /// Deletes the log and its directory. Reads in progress can finish.
    pub fn delete(mut self) -> Result<()> {
        self.env.fs = self.fence();
        self.shared.view.store(Arc::new(super::View::default()));
        delete_directory(&self.env, &self.directory, &self.identity)?;
        self.env.discard_from_journal(&self.directory)
    }
}
