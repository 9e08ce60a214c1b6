//! A log's side of the [journal](crate::journal).

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use leat_protocol::records::BatchHeader;
use parking_lot::Mutex;

use super::{Log, Shared, SyncTarget};
use crate::error::{Error, Result};
use crate::hard_state::GroupId;
use crate::journal::{Batch, LARGE_WRITE_BYTES, SegmentId, log_name};

/// The frames that were appended since the last sync round or journal record.
#[derive(Debug, Default)]
pub(super) struct UnsyncedFrames {
    frames: Vec<Bytes>,
    bytes: usize,
    /// The frames are large, or were not the only change. They are then not kept.
    needs_sync_round: bool,
    /// Of the active segment, which changes only along with a sync round.
    segment: Option<SegmentId>,
}

impl UnsyncedFrames {
    pub(super) fn add(&mut self, frames: &[Bytes]) {
        self.bytes += frames.iter().map(Bytes::len).sum::<usize>();
        if self.needs_sync_round || self.bytes >= LARGE_WRITE_BYTES {
            self.require_sync_round();
        } else {
            self.frames.extend_from_slice(frames);
        }
    }

    /// Whether the journal has taken the previous frames, and will probably take the next ones.
    pub(super) fn is_journaling(&self) -> bool {
        self.segment.is_some()
    }

    pub(super) fn require_sync_round(&mut self) {
        *self = Self { needs_sync_round: true, ..Self::default() };
    }
}

/// The `.log` file whose last bytes are durable only in the journal.
#[derive(Default)]
pub(super) struct JournaledFile {
    target: Mutex<Option<Arc<SyncTarget>>>,
    /// Held during each sync of the log, because only one of two concurrent syncs of a descriptor
    /// sees an error.
    first_error: Mutex<Option<Error>>,
    on_failure: OnceLock<Box<dyn Fn(Error) + Send + Sync>>,
}

impl fmt::Debug for JournaledFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JournaledFile").finish_non_exhaustive()
    }
}

impl Shared {
    /// Syncs the journaled bytes, and then these files.
    pub(super) fn sync(&self, targets: &[Arc<SyncTarget>]) -> Result<()> {
        self.view.load_full().try_flush_indexes();
        let mut first_error = self.journaled.first_error.lock();
        first_error.clone().map_or(Ok(()), Err)?;
        let journaled = self.journaled.target.lock().take();
        // At once, so that the next process replays the journal.
        let result = journaled.iter().try_for_each(|it| it.run()).inspect_err(|_| self.env.record_sync_failure());
        let mut others = targets.iter().filter(|it| journaled.as_ref().is_none_or(|synced| !Arc::ptr_eq(synced, it)));
        result.and_then(|()| others.try_for_each(|it| it.run())).inspect_err(|error| *first_error = Some(error.clone()))
    }

    /// Syncs the journaled bytes. After an error, the log is offline.
    pub(crate) fn sync_journaled(&self) -> Result<()> {
        self.check_online()?;
        self.sync(&[]).inspect_err(|error| {
            // The error may be that of a sync round, which has not finished yet.
            self.env.record_sync_failure();
            self.take_offline(&error.to_string());
            self.journaled.on_failure.get().inspect(|notify| notify(error.clone()));
        })
    }

    /// Closes the file without a sync.
    pub(crate) fn close_journaled(&self) {
        self.journaled.target.lock().take();
    }
}

impl Log {
    /// Has the journal make everything durable that was appended so far. Returns false if that takes a
    /// sync round: the appends are large, there were other changes, or a round is running.
    ///
    /// The metadata log always does, because it has the feature level that tells whether there must be a journal.
    pub fn journal(&mut self, batch: &mut Batch<'_>) -> bool {
        let can_journal = self.sync.has_only_appends() && !self.sync.frames.needs_sync_round;
        if !can_journal || self.shared.group == GroupId::METADATA || self.shared.check_online().is_err() {
            return false;
        }
        let (Some(active), Some((_, target))) = (&self.active, &self.sync.written_log) else { return true };
        let unsynced = &mut self.sync.frames;
        unsynced.segment = unsynced.segment.or_else(|| {
            let header_crc = BatchHeader::parse(&active.segment.header().ok()?.encode()).ok()?.crc;
            Some(SegmentId { base_offset: active.segment.base_offset, header_crc })
        });
        // Only an open descriptor is certain to see the error of a writeback.
        let Some(segment) = unsynced.segment.filter(|_| target.is_open() && self.sync.has_synced_log) else {
            return false;
        };
        let mut journaled = self.shared.journaled.target.lock();
        if journaled.is_none() && self.env.open_files.are_permits_scarce() {
            return false;
        }
        *journaled = Some(target.clone());
        let position = active.indexer.state.position - std::mem::take(&mut unsynced.bytes) as u32;
        batch.append(log_name(&self.directory), &self.shared, (segment, position), &mut unsynced.frames);
        self.sync.written_log = None;
        true
    }

    /// Sets the function that learns if the log goes offline when the journal syncs it.
    pub fn on_journaled_sync_failure(&self, notify: impl Fn(Error) + Send + Sync + 'static) {
        self.shared.journaled.on_failure.get_or_init(|| Box::new(notify));
    }

    /// Makes [`Log::journal`] fail until the next sync round, and frees the frames that are kept for it.
    pub fn require_sync_round(&mut self) {
        self.sync.frames.require_sync_round();
    }
}
