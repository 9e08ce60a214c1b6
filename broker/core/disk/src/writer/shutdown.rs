//! Shutdown of a write thread.

use std::sync::mpsc::channel;

use leat_storage::{Checkpoint, Log};

use super::WriteLoop;
use super::command::Command;
use crate::checkpoint_saver::CheckpointSaver;
use crate::log_state::LogState;
use crate::{Metrics, WriterEvent};

impl WriteLoop {
    /// Syncs and closes every log. Writes stalled on a full disk were never acknowledged, and are
    /// dropped.
    pub(super) fn stop(mut self) {
        while self.slots.values().any(LogState::is_syncing) {
            match self.pending.pop_front() {
                Some(Command::SyncFinished { slot, ready_number, round, result }) => {
                    self.on_sync_finished(slot, ready_number, round, result)
                }
                Some(_) => {}
                None => {
                    self.commands.wait(None);
                    self.commands.drain_into(&mut self.pending);
                }
            }
        }
        // The logs are closed in parallel: the file system merges the journal commits of syncs that
        // overlap.
        let (task_guard, all_tasks_done) = channel::<()>();
        for state in self.slots.values_mut().filter(|state| !state.is_offline()) {
            let (checkpoint, saver) = (state.take_checkpoint(), state.saver.clone());
            let Some(log) = state.take_log() else { continue };
            let (task_guard, metrics) = (task_guard.clone(), self.metrics.clone());
            self.pool.sync(move || {
                close(*log, checkpoint, &saver, &metrics);
                drop(task_guard);
            });
        }
        drop(task_guard);
        // Nothing is ever sent; this returns when the last task drops its sender.
        let _ = all_tasks_done.recv();
        self.outbox.send([WriterEvent::Stopped]);
    }
}

fn close(log: Log, checkpoint: Option<Box<Checkpoint>>, saver: &CheckpointSaver, metrics: &Metrics) {
    let (directory, file) = (log.directory().to_owned(), log.checkpoint_file());
    let closed = log.shut_down(|| match checkpoint {
        Some(checkpoint) => saver.save(&checkpoint, &file).inspect(|()| metrics.checkpoints.inc()),
        None => Ok(()),
    });
    if let Err(error) = closed {
        tracing::error!(directory = %directory.display(), %error, "log not closed cleanly");
    }
}
