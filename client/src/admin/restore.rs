//! The restore of a topic from a restore point, which only Leat has.

use leat_cluster_api::wire::{Request, Response};
use leat_cluster_api::{RestoreProgress, RestoreTopic, TopicRestore};

use super::Admin;
use super::operations::unexpected_response;
use crate::Error;

impl Admin {
    /// Creates a topic that is to be filled from a restore point, or returns the one that an equal
    /// request has created. Call [`Admin::poll_restore`] until it is complete; meanwhile it rejects
    /// producers. Deleting the topic cancels the restore.
    ///
    /// # Errors
    /// The topic exists, the restore point does not or lacks the topic, the caller lacks Alter on
    /// the cluster, or as [`Admin::cluster_health`].
    pub async fn restore_topic(&self, request: &RestoreTopic) -> Result<TopicRestore, Error> {
        match self.operate(Request::RestoreTopic(request.clone())).await? {
            Response::RestoreTopic(restore) => Ok(restore),
            _ => Err(unexpected_response()),
        }
    }

    /// Starts or continues the restore of each partition, and returns the progress.
    ///
    /// # Errors
    /// An object is missing or damaged, the store failed, or the topic was deleted. The restore
    /// continues with the next call.
    pub async fn poll_restore(&self, restore: &TopicRestore) -> Result<RestoreProgress, Error> {
        self.restore_progress(Request::PollRestore { topic_id: restore.topic_id.clone() }).await
    }

    /// As [`Admin::poll_restore`], but the offsets of missing and damaged objects become gaps.
    /// [`RestoreProgress::omissions`] lists them.
    ///
    /// # Errors
    /// The cluster's feature level is below 5, the store failed, or the topic was deleted.
    pub async fn poll_partial_restore(&self, restore: &TopicRestore) -> Result<RestoreProgress, Error> {
        self.restore_progress(Request::PollPartialRestore { topic_id: restore.topic_id.clone() }).await
    }

    async fn restore_progress(&self, request: Request) -> Result<RestoreProgress, Error> {
        match self.operate(request).await? {
            Response::PollRestore(progress) => Ok(progress),
            _ => Err(unexpected_response()),
        }
    }
}
