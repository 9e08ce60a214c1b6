//! Operations that may block on the disk (rolling, deleting and replacing segments), run on a pool
//! thread that borrows the log.

use std::collections::VecDeque;

use leat_storage::{Error, Log, Swap};
use tokio::sync::oneshot;

use super::WriteLoop;
use super::command::Command;
use crate::log_state::LogState;
use crate::{Slot, WriterEvent};

impl WriteLoop {
    pub(super) fn trim(&mut self, slot: Slot, offset: i64, first_index: Option<u64>, applied: u64) {
        let trim = move |log: &mut Log| {
            log.trim_applied(offset, applied)?;
            first_index.map_or(Ok(()), |index| log.drop_entries_before(index.min(applied)))
        };
        self.lend(slot, trim, None);
    }

    /// Truncates the log, or else creates the next segment's files. If that fails, the write retries and
    /// reports the error.
    pub(super) fn prepare_write(&mut self, slot: Slot, truncate_from: Option<u64>, now_ms: i64) {
        let prepare = move |log: &mut Log| {
            let result = match truncate_from {
                Some(index) => log.truncate_from(index),
                None => log.roll_segment(now_ms),
            };
            if let Err(error) = result {
                tracing::debug!(%error, "could not roll or truncate a segment");
            }
            Ok(())
        };
        self.lend(slot, prepare, None);
    }

    /// Swaps in a compacted segment. If the log is unusable, `done` is dropped, which notifies
    /// compaction.
    pub(super) fn swap(&mut self, slot: Slot, swap: Swap, done: oneshot::Sender<()>) {
        self.lend(slot, move |log| log.swap_in(swap), Some(done));
    }

    /// Lends a log to a pool thread and runs `operation` there, since it may block on the disk.
    pub(super) fn lend(
        &mut self,
        slot: Slot,
        operation: impl FnOnce(&mut Log) -> Result<(), Error> + Send + 'static,
        done: Option<oneshot::Sender<()>>,
    ) {
        let Some(mut log) = self.slot(slot).and_then(LogState::lend) else { return };
        self.lent_logs.insert(slot, VecDeque::new());
        let commands = self.commands.clone();
        self.pool.sync(move || {
            let result = operation(&mut log);
            commands.send(Command::LogReturned { slot, log, result, done });
        });
    }

    /// Takes a lent log back, reports its new start, and executes the commands that were waiting
    /// for it.
    pub(super) fn on_log_returned(
        &mut self,
        slot: Slot,
        log: Box<Log>,
        result: Result<(), Error>,
        done: Option<oneshot::Sender<()>>,
    ) {
        let reader = log.reader();
        if let Some(state) = self.slot(slot) {
            state.take_back(log);
        }
        self.slots_to_poll.push(slot);
        match result {
            Ok(()) => {
                let (log_start_offset, first_index) = (reader.log_start_offset(), reader.first_index());
                self.outbox.send([WriterEvent::Trimmed { slot, log_start_offset, first_index }]);
                // Compaction may have been cancelled.
                let _ = done.map(|done| done.send(()));
            }
            Err(error) => self.take_offline(slot, &error),
        }
        // If one of the commands lends the log again, the rest keep waiting.
        for command in self.lent_logs.remove(&slot).into_iter().flatten() {
            self.execute(command);
        }
        if self.lent_logs.is_empty()
            && let Some(stop) = self.stop.take()
        {
            self.commands.send(stop);
        }
    }
}
