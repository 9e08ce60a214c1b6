//! The commands that a write thread executes.

use bytes::Bytes;
use leat_protocol::records::{BatchHeader, PIPELINE_IDS};
use leat_replica::Write;
use leat_storage::{Error, Log, SyncRound};
use tokio::sync::oneshot;

use super::SMALL_WRITE_BYTES;
use crate::sync_scheduler::SyncPermit;
use crate::{Job, Slot};

/// A write of at least this many bytes counts as large.
pub(super) const LARGE_WRITE_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) enum Command {
    Job(Job),
    SyncFinished {
        slot: Slot,
        ready_number: u64,
        round: SyncRound,
        result: Result<(), Error>,
    },
    /// The sync scheduler has granted the log a permit.
    SyncGranted {
        slot: Slot,
        permit: SyncPermit,
    },
    /// Continues a trim after its checkpoint was saved.
    Trim {
        slot: Slot,
        offset: i64,
        /// The last entry that the checkpoint covers.
        applied: u64,
    },
    /// Returns a lent log with the result of the operation. `done` is notified on success.
    LogReturned {
        slot: Slot,
        log: Box<Log>,
        result: Result<(), Error>,
        done: Option<oneshot::Sender<()>>,
    },
    /// A log's indexes could not be synced.
    IndexSyncFailed {
        slot: Slot,
        error: Error,
    },
}

impl Command {
    /// The slot that the command applies to; `None` for all.
    pub(super) fn slot(&self) -> Option<Slot> {
        match self {
            Command::Job(job) => job.slot(),
            Command::SyncFinished { slot, .. }
            | Command::SyncGranted { slot, .. }
            | Command::Trim { slot, .. }
            | Command::LogReturned { slot, .. }
            | Command::IndexSyncFailed { slot, .. } => Some(*slot),
        }
    }

    pub(super) fn is_large(&self) -> bool {
        let Command::Job(Job::Write { write, .. }) = self else { return false };
        bytes(write) >= LARGE_WRITE_BYTES
    }
}

fn bytes(write: &Write) -> usize {
    write.frames.iter().map(Bytes::len).sum()
}

/// Whether the write counts as small: its sync is short and a client is waiting for it. Output of
/// SQL pipelines counts only up to a few kilobytes, because a lagging pipeline writes many larger
/// chunks.
pub(super) fn is_small(write: &Write) -> bool {
    let bytes = bytes(write);
    !write.can_defer_sync
        && (bytes <= SMALL_WRITE_BYTES || (bytes < LARGE_WRITE_BYTES && !write.frames.iter().all(is_from_pipeline)))
}

/// Whether a pipeline produced the frame. Control entries larger than a few kilobytes hold pipeline
/// state.
fn is_from_pipeline(frame: &Bytes) -> bool {
    BatchHeader::parse(frame).is_ok_and(|header| header.producer_id >= PIPELINE_IDS || header.is_entry())
}

impl Job {
    /// The slot that the job applies to; `None` for all.
    fn slot(&self) -> Option<Slot> {
        match self {
            Job::Adopt { slot, .. }
            | Job::Write { slot, .. }
            | Job::Trim { slot, .. }
            | Job::TrimLocal { slot, .. }
            | Job::Membership { slot, .. }
            | Job::Configure { slot, .. }
            | Job::Checkpoint { slot, .. }
            | Job::Swap { slot, .. }
            | Job::Delete { slot }
            | Job::Release { slot } => Some(*slot),
            Job::Stop { .. } => None,
        }
    }
}
