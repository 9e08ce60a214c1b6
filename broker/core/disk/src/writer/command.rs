//! The commands that a write thread executes.

use bytes::Bytes;
use leat_storage::journal::LARGE_WRITE_BYTES;
use leat_storage::{Error, Log, SyncRound};
use tokio::sync::oneshot;

use crate::{Job, Slot};

#[derive(Debug)]
pub(super) enum Command {
    Job(Job),
    SyncFinished {
        slot: Slot,
        ready_number: u64,
        round: SyncRound,
        result: Result<(), Error>,
    },
    /// The journal could not commit the log's writes.
    JournalFailed {
        slot: Slot,
    },
    /// Continues a trim after its checkpoint was saved.
    Trim {
        slot: Slot,
        offset: i64,
        first_index: Option<u64>,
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
    /// A sync for a checkpoint or for the journal has failed.
    SyncFailed {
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
            | Command::JournalFailed { slot }
            | Command::Trim { slot, .. }
            | Command::LogReturned { slot, .. }
            | Command::SyncFailed { slot, .. } => Some(*slot),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let Command::Job(Job::Write { write, .. }) = self else { return 0 };
        write.frames.iter().map(Bytes::len).sum()
    }

    pub(super) fn is_large(&self) -> bool {
        self.bytes() >= LARGE_WRITE_BYTES
    }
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
