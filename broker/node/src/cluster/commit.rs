//! Metadata changes: a plan derives records from the latest image, and the metadata group commits
//! them.
//!
//! Changes are planned one at a time, against an image that includes all earlier ones.

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use leat_metadata::record::{BrokerJoined, MetadataReplica};
use leat_metadata::{
    ApiError, Batch, Image, Kind, Outcome, Outcomes, ProducerIds, Proposer, Record, SERVING_LEVEL_MIN,
};
use leat_protocol::records::{BatchHeader, Builder, Compression};
use leat_protocol::{ErrorCode, Uuid};
use leat_replica::{Acks, ProposalOutcome};

use super::machine::not_committed;
use crate::clock::now_ms;
use crate::partition::NO_LEADER;
use crate::peers::{self, CommitIndex, InitialVoter, Join, PeerRequest, PeerResponse};
use crate::server::Server;
use crate::shard::{ReplicaCommand, Ticket};

/// How long a change waits for the metadata group to have a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Backoff between attempts to reach a leader.
pub(super) const LEADER_RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Backoff at startup after a whole round of attempts has failed.
const CATCH_UP_BACKOFF: Duration = Duration::from_millis(200);

impl Server {
    /// Commits a plan's records and only logs a failure. The outcomes are visible only in the
    /// image.
    pub(crate) async fn commit_best_effort(&self, plan: impl FnOnce(&Image) -> Vec<Record>) {
        let mut proposer = self.planning_lock.lock().await;
        let records = plan(&self.image());
        if !records.is_empty()
            && let Err(ApiError { message: reason, .. }) = self.commit(&mut proposer, records).await
        {
            tracing::warn!(%reason, "could not commit a metadata change");
        }
    }

    /// Plans a change with the newest image and commits its records, if there are any. Returns
    /// their outcomes, and the second value that `plan` returned.
    pub async fn commit_planned<T>(
        &self,
        plan: impl FnOnce(&Image) -> (Vec<Record>, T),
    ) -> (Result<Outcomes, ApiError>, T) {
        let mut proposer = self.planning_lock.lock().await;
        let (records, plan_output) = plan(&self.image());
        (if records.is_empty() { Ok(Vec::new()) } else { self.commit(&mut proposer, records).await }, plan_output)
    }

    /// Commits records that need no plan.
    pub async fn commit_records(&self, records: Vec<Record>) -> Result<Outcomes, ApiError> {
        let mut proposer = self.planning_lock.lock().await;
        self.commit(&mut proposer, records).await
    }

    async fn commit(&self, proposer: &mut Proposer, mut records: Vec<Record>) -> Result<Outcomes, ApiError> {
        for record in &mut records {
            record.proposal.get_or_insert_with(|| proposer.next_id(self.node_id));
        }
        let batch = Batch::from(records);
        let index = self.unless_fenced(self.call_metadata_leader(&peers::commit_request(batch.encode()))).await??;
        self.unless_fenced(self.outcomes(index)).await?.ok_or_else(not_committed)
    }

    /// Allocates a unique producer id from this broker's block, requesting a new block from the
    /// metadata group when needed. If that group has no leader, returns the same error as Kafka:
    /// the Java producer retries InitProducerId on it, but fails on COORDINATOR_NOT_AVAILABLE.
    pub async fn next_producer_id(&self) -> Result<i64, ErrorCode> {
        self.skip_reused_producer_ids().await.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        let mut ids = self.producer_ids.lock().await;
        if let Some(id) = ids.take() {
            return Ok(id);
        }
        let result = self.commit_records(vec![ProducerIds::allocation_record(self.node_id)]).await;
        let outcomes = result.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
        if let Some(Ok(Outcome::ProducerIds(block))) = outcomes.into_iter().next() {
            ids.refill(block);
        }
        ids.take().ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
    }

    /// Skips a range of producer ids if the metadata has been rolled back, because they may already
    /// have been handed out.
    pub async fn skip_reused_producer_ids(&self) -> Result<(), ApiError> {
        if !self.metadata.take_rolled_back() {
            return Ok(());
        }
        let mut ids = self.producer_ids.lock().await;
        *ids = ProducerIds::default();
        let skip = ProducerIds::skip_record(self.node_id, Uuid::new_v4().as_fields().0);
        self.commit_records(vec![skip]).await.map(drop).inspect_err(|_| self.metadata.set_rolled_back())
    }

    /// Waits until the image includes everything that the cluster has committed so far. Fails if
    /// the metadata has no leader.
    pub async fn refresh_image(&self) -> Result<(), ApiError> {
        let index = self.unless_fenced(self.call_metadata_leader(&PeerRequest::CommitIndex(CommitIndex {}))).await??;
        self.unless_fenced(self.wait_until_applied(index)).await
    }

    /// Waits until the image includes everything that the cluster has committed so far, or the
    /// broker stops or fails.
    pub async fn catch_up(&self) {
        let mut failed = self.failed.subscribe();
        tokio::select! {
            () = self.retry_refresh_image() => {}
            _ = failed.wait_for(Option::is_some) => {}
            () = self.peers.unregistered.notified() => self.fail(&peers::unregistered_message(self.node_id, &self.cluster_id)),
        }
    }

    async fn retry_refresh_image(&self) {
        while !*self.stopping.borrow() {
            // Wait for the local replica to recover: its outdated log may be longer than the
            // leader's and contain different entries.
            if self.metadata.is_recovering() {
                tokio::time::sleep(LEADER_RETRY_BACKOFF).await;
                continue;
            }
            match self.refresh_image().await {
                Ok(()) => return,
                Err(ApiError { message: reason, .. }) => {
                    tracing::info!(%reason, "waiting for the metadata leader");
                    tokio::time::sleep(CATCH_UP_BACKOFF).await;
                }
            }
        }
    }

    /// Sends a request to the metadata leader, which may be this node, waiting for one to be
    /// elected if necessary. Lost requests are retried; a record that was already committed has no
    /// effect the second time. Returns the index of the entry to wait for.
    async fn call_metadata_leader(&self, request: &PeerRequest) -> Result<u64, ApiError> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let leader = self.metadata.leader().0;
            let result = match leader {
                NO_LEADER => Err(ApiError::new(ErrorCode::NOT_CONTROLLER, "the metadata group has no leader")),
                leader if leader == self.node_id => self.handle_leader_request(request).await,
                leader => self.peers.call(leader, request.clone()).await,
            };
            match result {
                Err(ApiError { code: ErrorCode::NOT_CONTROLLER, .. })
                    if self.peers.is_clustered() && Instant::now() < deadline && !*self.stopping.borrow() =>
                {
                    tokio::time::sleep(LEADER_RETRY_BACKOFF).await;
                }
                result => return result,
            }
        }
    }

    /// Handles a request that only a group's leader can serve, usually the metadata leader. Returns
    /// the index of the entry to wait for.
    pub async fn handle_leader_request(&self, request: &PeerRequest) -> Result<u64, ApiError> {
        match request {
            PeerRequest::Commit(records) => {
                // A batch that can't be decoded would stop every node.
                Batch::decode(records).map_err(|error| ApiError::new(ErrorCode::INVALID_REQUEST, error.to_string()))?;
                self.append(records).await
            }
            // `leat_broker::peer_requests` handles these.
            PeerRequest::Emit(_)
            | PeerRequest::Punctuate(_)
            | PeerRequest::Records(_)
            | PeerRequest::Stages(_)
            | PeerRequest::Query(_)
            | PeerRequest::RestorePartition(_)
            | PeerRequest::RestorePartitionPartially(_)
            | PeerRequest::RepairChunk(_)
            | PeerRequest::LocalStart(_)
            | PeerRequest::ReadIndex(_)
            | PeerRequest::Term(_)
            | PeerRequest::VerifyReplica(_)
            | PeerRequest::CompareEntries(_)
            | PeerRequest::CopyFrames(_)
            | PeerRequest::FirstLocalOffset(_)
            | PeerRequest::CleanEnd(_)
            | PeerRequest::Report(_)
            | PeerRequest::EndTransaction(_)
            | PeerRequest::VerifyTransaction(_)
            | PeerRequest::FindTransactions(_)
            | PeerRequest::ShareState(_)
            | PeerRequest::Api(_)
            | PeerRequest::Backup(_)
            | PeerRequest::ConnectorKey(_)
            | PeerRequest::StoreConnectorKey(_)
            | PeerRequest::BrokerReport(_)
            | PeerRequest::DescribeQuorum(_) => Err(not_committed()),
            PeerRequest::CommitIndex(_) => {
                let read_commit_index = |replica: &leat_replica::Replica<Ticket>| replica.leader_commit_index();
                let commit_index = self.shard(&self.metadata).inspect(&self.metadata, read_commit_index).await;
                commit_index.flatten().ok_or_else(not_committed)
            }
            // Any node can handle this: see `handle_join`.
            PeerRequest::Join(_) => Err(not_committed()),
            PeerRequest::ElectPreferred(group) => {
                let code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
                let partition = self.partition_of((*group).into()).filter(|partition| partition.is_local_leader());
                let partition = partition.ok_or_else(|| ApiError::from(code))?;
                self.shard(&partition).send_to(&partition, ReplicaCommand::ElectPreferred);
                Ok(0)
            }
        }
    }

    /// Adds a new node to the cluster, or lets a known one rejoin with a different data directory;
    /// see [`PeerRequest::Join`].
    pub async fn handle_join(&self, join: &Join) -> Result<PeerResponse, ApiError> {
        // A broker whose levels are still unknown would prevent this level from being set.
        if self.image().level() < SERVING_LEVEL_MIN {
            return Err(not_committed());
        }
        let Join { node_id, directory_id, address } = join.clone();
        let record = BrokerJoined { node_id, directory_id, peer: address, initial_voters: self.initial_voters() };
        let invalid_request = |reason: String| ApiError::new(ErrorCode::INVALID_REQUEST, reason);
        let outcome =
            self.commit_records(vec![Kind::BrokerJoined(record).into()]).await?.pop().ok_or_else(not_committed)?;
        let image = self.image();
        let body = match outcome {
            Ok(_) => Bytes::new(),
            Err(_) if image.broker(node_id).is_some() => Bytes::from_static(b"replacement"),
            Err(rejection) => return Err(invalid_request(rejection.to_string())),
        };
        let replica = image.metadata().replica_on(node_id);
        let replica = replica.ok_or_else(|| invalid_request("it has no replica of the metadata".to_owned()))?;
        Ok(PeerResponse { index: replica.id, body })
    }

    /// The metadata group's initial voters.
    pub fn initial_voters(&self) -> Vec<MetadataReplica> {
        let voter = |voter: &InitialVoter| MetadataReplica { node_id: voter.node_id, replica_id: voter.replica_id };
        self.peers.local.initial_voters.iter().map(voter).collect()
    }

    async fn append(&self, payload: &[u8]) -> Result<u64, ApiError> {
        let mut builder = Builder::new(Compression::None, None);
        builder.push(now_ms(), None, Some(payload), &[]);
        let batch = builder.finish().map_err(|error| ApiError::new(ErrorCode::INVALID_REQUEST, error.to_string()))?;
        let header =
            BatchHeader::parse(&batch).map_err(|error| ApiError::new(ErrorCode::INVALID_REQUEST, error.to_string()))?;
        let (ticket, response) = Ticket::new();
        let command = ReplicaCommand::Propose {
            batch: BytesMut::from(batch),
            header,
            first_sequence_max: None,
            marker_check: None,
            acks: Acks::All,
            ticket,
        };
        self.shard(&self.metadata).send_to(&self.metadata, command);
        match response.await {
            Ok(ProposalOutcome::Appended { index, .. }) => Ok(index),
            Ok(ProposalOutcome::Rejected(code, reason)) => Err(ApiError::new(code, reason)),
            _ => Err(not_committed()),
        }
    }
}
