//! State that the writer publishes to readers without a lock.

use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;

use super::journaled::JournaledFile;
use super::tier::RemoteTier;
use crate::checkpoint::{EpochEntry, term_at};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::hard_state::GroupId;
use crate::remote::RemoteLog;
use crate::segment::Segment;

/// An immutable list of a log's segments, in ascending order. The first Raft entry may be in a
/// later segment than the first record: cleaned segments have no entries.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) gaps: Vec<Gap>,
    /// Raft index of the first entry that can be read, and the term of the entry before it.
    pub(crate) first_index: u64,
    pub(crate) previous_term: u64,
    /// Below this offset no key has two records.
    pub(crate) clean_end: i64,
    /// The chunks that the saved checkpoint lists. They may overlap the segments.
    pub(crate) remote: RemoteLog,
}

/// A range of offsets, `from..until`, that cannot be read because its files are quarantined or
/// missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) from: i64,
    pub(crate) until: i64,
    pub(crate) path: PathBuf,
}

impl View {
    /// Fails if an offset is in a quarantined range.
    pub(crate) fn check_gap(&self, offset: i64) -> Result<()> {
        match self.gaps.iter().find(|gap| gap.from <= offset && offset < gap.until) {
            Some(gap) => Err(Error::Quarantined { from: gap.from, until: gap.until, path: gap.path.clone() }),
            None => Ok(()),
        }
    }

    /// Completes the index files. Recovery and repairs can do without that, but are more exact with it.
    pub(crate) fn try_flush_indexes(&self) {
        if let Some(Err(error)) = self.segments.last().map(Segment::flush_indexes) {
            tracing::debug!(%error, "index entries stay in memory");
        }
    }

    /// Index in `segments` of the last segment that starts at or before `offset`.
    pub(crate) fn segment_index_of(&self, offset: i64) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base_offset <= offset).checked_sub(1)
    }
}

/// State shared between one [`Log`](super::Log) and its readers. The writer advances the log end
/// last, so a reader that sees the new end also sees everything below it.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) env: Env,
    pub(crate) group: GroupId,
    pub(crate) view: ArcSwap<View>,
    pub(crate) epochs: ArcSwap<Vec<EpochEntry>>,
    /// The remote tier in the newest durable checkpoint.
    pub(super) saved_tier: ArcSwap<RemoteTier>,
    pub(super) journaled: JournaledFile,
    log_start: AtomicI64,
    end_offset: AtomicI64,
    next_index: AtomicU64,
    offline_reason: OnceLock<Arc<str>>,
}

impl Shared {
    pub(crate) fn new(
        env: Env,
        group: GroupId,
        view: View,
        epochs: Vec<EpochEntry>,
        log_start: i64,
        end_offset: i64,
        next_index: u64,
    ) -> Self {
        Self {
            env,
            group,
            view: ArcSwap::from_pointee(view),
            epochs: ArcSwap::from_pointee(epochs),
            saved_tier: ArcSwap::default(),
            journaled: JournaledFile::default(),
            log_start: log_start.into(),
            end_offset: end_offset.into(),
            next_index: next_index.into(),
            offline_reason: OnceLock::new(),
        }
    }

    pub(crate) fn log_start(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.end_offset.load(Ordering::Acquire)
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.next_index.load(Ordering::Acquire)
    }

    pub(crate) fn set_log_start(&self, offset: i64) {
        self.log_start.store(offset, Ordering::Release);
    }

    pub(crate) fn set_end(&self, next_index: u64, end_offset: i64) {
        self.next_index.store(next_index, Ordering::Release);
        self.end_offset.store(end_offset, Ordering::Release);
    }

    /// Makes every later call on the log and its readers fail with this reason.
    pub(crate) fn take_offline(&self, reason: &str) {
        if self.offline_reason.set(reason.into()).is_ok() {
            tracing::error!(reason, "log is offline");
        }
    }

    pub(crate) fn check_online(&self) -> Result<()> {
        match self.offline_reason.get() {
            Some(reason) => Err(Error::Offline { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    /// The term of an entry, or of the one before the first; `None` for all others.
    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        let view = self.view.load();
        if index.checked_add(1) == Some(view.first_index) {
            return Some(view.previous_term);
        }
        if index < view.first_index || index >= self.next_index() {
            return None;
        }
        term_at(&self.epochs.load(), index)
    }
}
