//! Prepares a snapshot of a partition that this node leads, for a replica that needs one.

use leat_replica::ProposalOutcome;
use leat_storage::{Checkpoint, Env, GroupId};
use tokio::sync::oneshot;

use crate::peers::{SnapshotError, SnapshotSource};
use crate::server::Server;

impl Server {
    /// Returns the log of a partition that this node leads, up to a checkpoint saved for this call.
    /// With `must_be_complete`, it includes everything that the requesting replica may have
    /// acknowledged.
    pub async fn snapshot(&self, group: GroupId, must_be_complete: bool) -> Result<SnapshotSource, SnapshotError> {
        let partition = self.partition_of(group).ok_or(SnapshotError::NoReplica)?;
        // A leader that has not committed anything yet may serve a snapshot, because it may need
        // the requesting replica in order to commit. A checkpoint contains only committed entries.
        if !partition.is_local_leader() {
            return Err(SnapshotError::NotLeader);
        }
        if must_be_complete {
            // Commit a no-op trim after all existing entries. That requires a majority that knows
            // of no later leader. This replica's log start may be higher than the others', after damage.
            let outcome = self.shard(&partition).trim(&partition, 0).await;
            if !matches!(outcome, ProposalOutcome::Appended { .. }) {
                return Err(SnapshotError::NoCommit { response: outcome });
            }
        }
        if !self.shard(&partition).save_checkpoint(&partition).await {
            return Err(SnapshotError::Checkpoint);
        }
        let directory = self.directory.join(partition.dir_name());
        let reader = partition.reader().ok_or(SnapshotError::NoLog)?;
        let (reply, read) = oneshot::channel();
        self.pool.spawn(move || {
            let read = || -> Result<SnapshotSource, leat_storage::Error> {
                let checkpoint = Checkpoint::load(&Env::default(), &directory)?.unwrap_or_default();
                let (snapshot, is_unthrottled) = (reader.snapshot(&checkpoint)?, group == GroupId::METADATA);
                Ok(SnapshotSource { checkpoint, snapshot, is_unthrottled, is_complete: must_be_complete })
            };
            // The caller may have dropped the receiver.
            let _ = reply.send(read().map_err(SnapshotError::from));
        });
        read.await.unwrap_or(Err(SnapshotError::Stopping))
    }
}
