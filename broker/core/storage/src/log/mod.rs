//! The write side of a partition's log. Each Raft entry is stored as one frame: either a Kafka
//! record batch, or a control frame, which has a batch header but takes no offsets.
//!
//! A [`Log`] belongs to one thread at a time and does blocking disk I/O. Threads that must not
//! block hold a [`LogReader`] and send their writes to that thread. After a failed sync every call
//! returns [`crate::Error::Offline`].

mod append;
mod chain;
mod config;
mod epoch;
mod journaled;
pub(crate) mod manifest;
mod open;
mod recover;
mod rescan;
mod shared;
mod shrink;
mod swap;
mod sync;
pub(crate) mod tier;
mod torn;
mod trim;
mod truncate;

#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod fault_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tier_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use crate::env::Env;
use crate::error::Result;
use crate::fs::{FencedFs, Fs};
use crate::prefetch::prefetch;
use crate::reader::LogReader;
use crate::segment::Segment;
use crate::segment::indexer::Indexer;

pub use append::ROLL_FRAME;
pub use config::LogConfig;
pub use epoch::SoleReplica;
pub use open::{OpenHint, ReplicaHint};
pub(crate) use shared::{Shared, View};
pub use swap::Swap;
pub use sync::{IndexSync, SyncRound, SyncTarget};
pub use tier::CheckpointFile;

/// The partition replica that a log belongs to. Written to each segment and checked when a segment
/// is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogIdentity {
    pub topic_id: Uuid,
    pub partition: i32,
    /// The replica's id; at least 1. The cluster's metadata assigns each replica placement an id
    /// that is never reused.
    pub replica_id: u64,
}

/// The result of recovering a log on open.
#[derive(Debug, Clone, Default)]
pub struct RecoveryReport {
    /// Bytes that were read and checked.
    pub scanned_bytes: u64,
    /// Bytes truncated as a torn or unsynced tail.
    pub truncated_bytes: u64,
    /// Whether the log has lost last entries in a way that no crash explains.
    pub is_tail_damaged: bool,
    /// All quarantined ranges, from this and earlier startups.
    pub quarantined: Vec<QuarantinedRange>,
    pub duration: Duration,
}

/// A range of offsets whose files failed a check or are missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuarantinedRange {
    /// The `.log` file, or the directory if files are missing.
    pub path: PathBuf,
    /// Offsets `from..until` cannot be read.
    pub from: i64,
    pub until: i64,
    pub reason: String,
}

/// A partition's log, as used by its single writer. `membership` is the latest Raft membership,
/// with the index of the entry that established it.
#[derive(Debug)]
pub struct Log {
    env: Env,
    /// The file system of `env`.
    fs: Arc<FencedFs>,
    directory: Arc<Path>,
    identity: LogIdentity,
    config: LogConfig,
    shared: Arc<Shared>,
    /// The segment that is appended to; `None` until the first append creates the directory.
    active: Option<ActiveSegment>,
    next_index: u64,
    end_offset: i64,
    last_term: u64,
    membership: (u64, Bytes),
    /// Wall-clock time of the last append, for segments created outside an append.
    now_ms: i64,
    sync: sync::SyncState,
    report: RecoveryReport,
}

/// The segment to which the log appends.
#[derive(Debug)]
struct ActiveSegment {
    segment: Arc<Segment>,
    indexer: Indexer,
    created_ms: i64,
}

impl Log {
    /// The log's directory, which may not exist before the first append.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The partition replica that the log belongs to.
    pub fn identity(&self) -> &LogIdentity {
        &self.identity
    }

    /// The result of recovery when the log was opened.
    pub fn report(&self) -> &RecoveryReport {
        &self.report
    }

    /// Returns a reader. Readers stay valid while the log is written, trimmed and truncated, and
    /// after it is closed.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.shared.clone())
    }

    /// The log start when the last segment was created, whatever files are left.
    pub fn log_start_at_last_roll(&self) -> i64 {
        let view = self.shared.view.load_full();
        view.segments.last().and_then(|segment| segment.header().ok()).map_or(0, |header| header.log_start_offset)
    }

    /// Loads what an append needs into the CPU's cache.
    pub fn prefetch(&self) {
        prefetch(self);
        prefetch(&*self.shared);
        self.active.iter().for_each(|active| prefetch(&*active.segment));
    }

    /// The base offset of the segment that is appended to.
    pub fn active_base_offset(&self) -> Option<i64> {
        self.active.as_ref().map(|active| active.segment.base_offset)
    }

    /// Raft index of the next entry.
    pub fn next_index(&self) -> u64 {
        self.next_index
    }

    /// Offset of the next record.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Index and term of the last entry; (0, 0) before the first.
    pub fn last_entry(&self) -> (u64, u64) {
        (self.next_index - 1, self.last_term)
    }

    /// Changes the configuration from the next append on.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Sets the membership established by the entry at `index`. It is written to the next segment's
    /// header.
    pub fn set_membership(&mut self, index: u64, membership: Bytes) {
        self.membership = (index, membership);
    }

    /// The latest known membership, and the index of the entry that established it.
    pub fn membership(&self) -> (u64, Bytes) {
        self.membership.clone()
    }

    fn publish_view(&self, change: impl FnOnce(&mut View)) {
        let mut view = View::clone(&self.shared.view.load());
        change(&mut view);
        self.shared.view.store(Arc::new(view));
    }

    /// Gives up the directory, and syncs only what was journaled. On return, no checkpoint, compaction or reader of this
    /// log changes it any more, so that another log can take its place.
    pub fn release(self) {
        if let Err(error) = self.env.detach_from_journal(&self.directory) {
            tracing::warn!(%error, "a log's last entries stay in the journal until it is opened or replaced");
        }
        self.fence();
    }

    fn fence(&self) -> Arc<dyn Fs> {
        self.shared.view.load().segments.iter().for_each(|segment| segment.supersede());
        self.fs.fence()
    }

    /// Closes the log and runs `save_checkpoint`. After that, nothing changes the directory any more.
    pub fn shut_down(self, save_checkpoint: impl FnOnce() -> Result<()>) -> Result<()> {
        let fs = self.fs.clone();
        let result = self.close().and_then(|()| save_checkpoint());
        fs.fence();
        result
    }

    /// Syncs everything and closes the files.
    pub fn close(mut self) -> Result<()> {
        self.sync()?;
        self.sync_indexes()
    }
}
