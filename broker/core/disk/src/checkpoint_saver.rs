//! Saves the checkpoints of one log, one at a time, and never replaces a newer one with an older
//! one: compaction relies on the saved checkpoint.

use std::sync::Arc;

use leat_storage::{Checkpoint, CheckpointFile, Error};
use parking_lot::Mutex;

/// Serializes the checkpoint saves of one log. Holds the applied index of the newest saved
/// checkpoint. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct CheckpointSaver(Arc<Mutex<u64>>);

impl CheckpointSaver {
    /// Saves a checkpoint unless a newer one is saved already. Blocks on the disk, and while
    /// another one is being saved.
    pub(super) fn save(&self, checkpoint: &Checkpoint, file: &CheckpointFile) -> Result<(), Error> {
        let mut saved_applied = self.0.lock();
        if checkpoint.applied >= *saved_applied {
            file.save(checkpoint)?;
            *saved_applied = checkpoint.applied;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use leat_storage::{Env, Log, LogConfig, LogIdentity};

    use super::*;

    #[test]
    fn a_late_older_checkpoint_is_skipped() {
        let directory = tempfile::tempdir().unwrap();
        let (saver, env) = (CheckpointSaver::default(), Env::default());
        let identity = LogIdentity { topic_id: leat_protocol::Uuid::from_u128(1), partition: 0, replica_id: 1 };
        let file = Log::create(&env, directory.path(), identity, LogConfig::default(), 1, 0).unwrap().checkpoint_file();
        for (applied, expected) in [(5, 5), (3, 5), (7, 7), (7, 7)] {
            saver.save(&Checkpoint { applied, ..Checkpoint::default() }, &file).unwrap();
            assert_eq!(Checkpoint::load(&env, directory.path()).unwrap().unwrap().applied, expected);
        }
    }
}
