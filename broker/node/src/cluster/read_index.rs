//! Raft's read index (Ongaro's thesis, section 6.4): the offset up to which a reader must read a
//! partition to see every record acknowledged before its request.
//!
//! The leader notes its high watermark. A majority must then confirm that it knows of no later
//! term, which proves that there was no other leader at that time. A deposed leader that is unaware
//! of its successor gets no majority.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leat_metadata::ApiError;
use leat_protocol::ErrorCode;
use leat_replica::Replica;
use leat_storage::GroupId;

use crate::partition::NO_LEADER;
use crate::peers::PeerRequest;
use crate::server::Server;
use crate::shard::Ticket;

/// Backoff between attempts to reach a leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

impl Server {
    /// Gets a partition's read index from its leader. Waits for a leader until `deadline`.
    pub async fn read_index_with_retry(&self, group: GroupId, deadline: Instant) -> Result<i64, ApiError> {
        loop {
            match self.read_index(group).await {
                Err(_) if !group.topic_id.is_nil() && self.image().topic_by_id(group.topic_id).is_none() => {
                    return Err(ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the topic was deleted"));
                }
                Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY_BACKOFF).await,
                result => return result,
            }
        }
    }

    async fn read_index(&self, group: GroupId) -> Result<i64, ApiError> {
        if let Some(offset) = self.partition_of(group).and_then(|partition| partition.sole_read_index()) {
            return Ok(offset);
        }
        match self.leader_of(group).map_or(NO_LEADER, |report| report.leader) {
            NO_LEADER => Err(not_leader()),
            node if node == self.node_id => self.local_read_index(group).await,
            node => Ok(self
                .peers
                .request_while_alive(node, PeerRequest::ReadIndex(group.into()))
                .await?
                .index
                .cast_signed()),
        }
    }

    /// The read index of a partition that this node leads. Fails unless a majority confirms the
    /// leadership.
    pub async fn local_read_index(&self, group: GroupId) -> Result<i64, ApiError> {
        let partition = self.partition_of(group).ok_or_else(not_leader)?;
        let shard = self.shard(&partition);
        shard.open(&partition).await;
        if !partition.is_ready_leader() {
            return Err(not_leader());
        }
        let high_watermark = partition.high_watermark();
        let voters = |replica: &Replica<Ticket>| (replica.current_term(), replica.voters());
        let (term, voters) = shard.inspect(&partition, voters).await.ok_or_else(not_leader)?;
        let query_term = async |id| match partition.node_of(id) {
            Some(node) if node == self.node_id => (id, Ok(term)),
            Some(node) => (id, self.peers.call(node, PeerRequest::Term(group.into())).await),
            None => (id, Err(not_leader())),
        };
        let mut responses: FuturesUnordered<_> = voters.into_iter().map(query_term).collect();
        let mut confirmed = HashSet::new();
        while let Some((id, response)) = responses.next().await {
            if response != Ok(term) {
                continue;
            }
            confirmed.insert(id);
            let confirmations = confirmed.clone();
            let is_confirmed = move |replica: &Replica<Ticket>| replica.is_leader_confirmed_by(term, &confirmations);
            if shard.inspect(&partition, is_confirmed).await == Some(true) {
                return Ok(high_watermark);
            }
        }
        Err(not_leader())
    }

    /// Whether this node may serve a coordinator's state of a partition. One that was paused or cut off
    /// may not know that it has a successor.
    pub async fn confirm_coordinator(&self, group: GroupId) -> bool {
        let Some(partition) = self.partition_of(group) else { return false };
        !partition.is_replicated() || self.local_read_index(group).await.is_ok()
    }

    /// The latest term known to this node's replica of a partition.
    pub async fn term_of(&self, group: GroupId) -> Result<u64, ApiError> {
        let partition = self.partition_of(group).ok_or_else(not_leader)?;
        // A recovering replica may have forgotten a later term.
        let term = |replica: &Replica<Ticket>| (!replica.is_recovering()).then(|| replica.current_term());
        self.shard(&partition).inspect(&partition, term).await.flatten().ok_or_else(not_leader)
    }
}

fn not_leader() -> ApiError {
    let code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    ApiError::from(code)
}
