//! Threads for work that would block a shard: its partitions' disk I/O, and background work.
//!
//! The shard never blocks on a disk:
//!
//! ```text
//!   shard --Job--> write thread: appends in order, batches while syncs run
//!                     | small writes: one journal commit for all logs
//!                     | others: one sync per log at a time, on the pool
//!   shard <--event----+
//! ```

#![forbid(unsafe_code)]

pub mod background;
mod checkpoint_saver;
mod command_queue;
mod journal;
mod log_state;
mod outbox;
mod pool;
pub mod throttle;
mod votes;
mod writer;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_replica::Write;
use leat_storage::{Checkpoint, GroupId, Log, LogConfig, LogIdentity, LogReader, Swap};
use prometheus::{Histogram, IntCounter};
use tokio::sync::oneshot;

pub use self::journal::JournalThreads;
pub use self::outbox::EventSink;
pub use self::pool::Pool;
pub use self::votes::SharedHardStateStore;
pub use self::writer::Writer;

/// A write thread's metrics.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// Sync latency.
    pub syncs: Histogram,
    /// Number of checkpoints saved.
    pub checkpoints: IntCounter,
}

/// Identifies one log of a replica within its shard. Never reused, so that a late job or event cannot
/// reach another log.
pub type Slot = usize;

/// A job for the write thread, which runs the jobs for each log in order.
#[derive(Debug)]
pub enum Job {
    /// Takes ownership of a slot's log, which is either open or will be created by the first write.
    Adopt {
        slot: Slot,
        log: LogSource,
        group: GroupId,
        flush: FlushPolicy,
    },
    Write {
        slot: Slot,
        group: GroupId,
        write: Write,
        now_ms: i64,
    },
    /// Deletes the segments below the offset, once the checkpoint is saved: without it, the
    /// remaining log could not be recovered.
    Trim {
        slot: Slot,
        offset: i64,
        /// See [`Log::drop_entries_before`].
        first_index: Option<u64>,
        checkpoint: Box<Checkpoint>,
    },
    /// Deletes local segments that are remote: see [`Log::trim_local`]. Does not wait for writes
    /// that are stalled on a full disk.
    TrimLocal {
        slot: Slot,
        offset: i64,
        first_retained_index: u64,
        done: oneshot::Sender<()>,
    },
    /// Sets the Raft group's membership, established by the entry at `index`. It is written to
    /// segment headers.
    Membership {
        slot: Slot,
        index: u64,
        members: Bytes,
    },
    Configure {
        slot: Slot,
        config: LogConfig,
        flush: FlushPolicy,
    },
    /// Saves a checkpoint in the log's directory, after all earlier jobs. `saved` signals
    /// completion.
    Checkpoint {
        slot: Slot,
        checkpoint: Box<Checkpoint>,
        saved: Option<oneshot::Sender<()>>,
    },
    /// Replaces segments with one written by compaction.
    Swap {
        slot: Slot,
        swap: Box<Swap>,
        done: oneshot::Sender<()>,
    },
    Delete {
        slot: Slot,
    },
    /// Closes the log, so that another one can replace it.
    Release {
        slot: Slot,
    },
    /// Syncs, checkpoints and closes every log, then stops the thread.
    Stop {
        checkpoints: Vec<(Slot, Checkpoint)>,
    },
}

/// A log to adopt.
#[derive(Debug)]
pub enum LogSource {
    Open(Box<Log>),
    /// The log has no directory yet.
    Uncreated(Box<Uncreated>),
}

/// The parameters for creating a log on its first write.
#[derive(Debug)]
pub struct Uncreated {
    pub directory: PathBuf,
    pub identity: LogIdentity,
    pub config: LogConfig,
}

/// How far syncs may fall behind writes in a log whose writes are acknowledged before they are
/// synced ("relaxed"): `flush.messages` and `flush.ms`.
#[derive(Debug, Clone, Copy)]
pub struct FlushPolicy {
    pub messages: u64,
    pub interval: Duration,
}

/// An event that the write thread reports to its shard. `ready` is the number of the Raft `Ready`
/// whose write was written or synced.
#[derive(Debug)]
pub enum WriterEvent {
    /// The first write has created the log.
    Created {
        slot: Slot,
        reader: LogReader,
    },
    Written {
        slot: Slot,
        ready_number: u64,
        active_base_offset: Option<i64>,
        /// The written data, if it is a single small frame. Fetches may be waiting for exactly
        /// that.
        frame: Option<Bytes>,
    },
    Synced {
        slot: Slot,
        ready_number: u64,
    },
    /// The log's start, which may have moved after a trim or compaction.
    Trimmed {
        slot: Slot,
        log_start_offset: i64,
        first_index: u64,
    },
    /// The log accepts no more writes: an fsync failed, or its files are inconsistent.
    Offline {
        slot: Slot,
        reason: Arc<str>,
    },
    /// A write failed temporarily: the disk is full, or the process is out of file descriptors. The
    /// write is retried, and `Written` reports its success.
    Full {
        slot: Slot,
        reason: Arc<str>,
    },
    /// The log is deleted or released, and nothing more is written into its directory.
    Closed {
        slot: Slot,
    },
    Stopped,
}

impl WriterEvent {
    /// The slot that the event applies to; `None` for all.
    pub fn slot(&self) -> Option<Slot> {
        match self {
            Self::Created { slot, .. }
            | Self::Written { slot, .. }
            | Self::Synced { slot, .. }
            | Self::Trimmed { slot, .. }
            | Self::Offline { slot, .. }
            | Self::Full { slot, .. }
            | Self::Closed { slot } => Some(*slot),
            Self::Stopped => None,
        }
    }
}
