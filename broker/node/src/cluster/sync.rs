//! Linearizable reads of the metadata: catches up with a leader that a majority has confirmed.
//!
//! Concurrent callers share one round, provided that it starts after they arrive.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leat_metadata::{ApiError, METADATA_READ_INDEX_LEVEL};
use leat_protocol::ErrorCode;
use leat_storage::GroupId;

use super::commit::LEADER_RETRY_BACKOFF;
use crate::partition::NO_LEADER;
use crate::peers::{CommitIndex, PeerRequest, PeerResponse};
use crate::server::Server;

impl Server {
    /// Waits until the image has every change that any broker acknowledged before this call. Fails
    /// if the metadata has no quorum within `timeout`, or the broker stops. Cancellation safe.
    pub async fn sync_image(&self, timeout: Duration) -> Result<(), ApiError> {
        // A broker acknowledges a change only after it has applied it.
        if !self.peers.is_clustered() || tokio::time::timeout(timeout, self.join_sync_round()).await == Ok(true) {
            return Ok(());
        }
        Err(ApiError::new(ErrorCode::NOT_CONTROLLER, "the metadata has no leader that a majority confirms"))
    }

    /// Serves a peer's `ReadIndex`. For the metadata, the body is the commit index, in big-endian order.
    pub async fn handle_read_index(&self, group: GroupId) -> Result<PeerResponse, ApiError> {
        let mut response = PeerResponse::from(self.local_read_index(group).await?.cast_unsigned());
        if group == GroupId::METADATA && self.image().level() >= METADATA_READ_INDEX_LEVEL {
            let commit_index = self.handle_leader_request(&PeerRequest::CommitIndex(CommitIndex {})).await?;
            response.body = commit_index.to_be_bytes().to_vec().into();
        }
        Ok(response)
    }

    /// Returns false if the broker stops.
    async fn join_sync_round(&self) -> bool {
        let started_before = self.sync_rounds_started.load(Ordering::SeqCst);
        let mut completed = self.sync_round_completed.lock().await;
        while *completed <= started_before {
            let round = self.sync_rounds_started.fetch_add(1, Ordering::SeqCst) + 1;
            let index = self.confirmed_commit_index().await;
            match index {
                Some(index) => self.wait_until_applied(index).await,
                None => tokio::time::sleep(LEADER_RETRY_BACKOFF).await,
            }
            if *self.stopping.borrow() {
                return false;
            }
            if index.is_some() {
                *completed = round;
            }
        }
        true
    }

    /// Reads the commit index after the confirmation, so that it is not a deposed leader's.
    async fn confirmed_commit_index(&self) -> Option<u64> {
        let (leader, request) = (self.metadata.leader().0, PeerRequest::CommitIndex(CommitIndex {}));
        // The log of a recovering replica may have other entries at the leader's indexes.
        if leader == NO_LEADER || self.metadata.is_recovering() {
            return None;
        }
        if leader == self.node_id {
            self.local_read_index(GroupId::METADATA).await.ok()?;
            return self.handle_leader_request(&request).await.ok();
        }
        let confirmation =
            self.peers.request_while_alive(leader, PeerRequest::ReadIndex(GroupId::METADATA.into())).await.ok()?;
        if let Some(commit_index) = confirmation.body.first_chunk() {
            return Some(u64::from_be_bytes(*commit_index));
        }
        Some(self.peers.request_while_alive(leader, request).await.ok()?.index)
    }
}
