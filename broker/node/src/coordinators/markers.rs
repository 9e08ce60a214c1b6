//! Writes a transaction's markers to its partitions through their leaders, retrying until every
//! partition has one.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::join_all;
use leat_coordinator::groups::{self, OFFSETS_TOPIC};
use leat_coordinator::transactions::{MarkerRequest, Producer, Request};
use leat_metadata::{ApiError, BUMPED_MARKERS_LEVEL};
use leat_protocol::records::{BatchError, BatchHeader, Marker};
use leat_protocol::{ErrorCode, Str};
use leat_replica::{Acks, ProposalOutcome};
use leat_storage::GroupId;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::Coordinators;
use crate::clock::now_ms;
use crate::partition::{EndCondition, NO_LEADER, Partition};
use crate::peers::{EndTransaction, PeerRequest};
use crate::server::Server;
use crate::shard::{ReplicaCommand, Ticket};

/// The initial and maximum backoff between attempts to reach a partition.
const RETRY_BACKOFF: Duration = Duration::from_millis(5);
const RETRY_BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Executes a transaction coordinator's requests to write markers, until the coordinator stops.
/// In-flight requests are cancelled with it, and the next coordinator reissues them.
pub(super) async fn run(
    coordinators: Arc<Coordinators>,
    mut requests: mpsc::UnboundedReceiver<MarkerRequest>,
    coordinator: mpsc::WeakUnboundedSender<Request>,
) {
    let mut in_flight = JoinSet::new();
    loop {
        tokio::select! {
            request = requests.recv() => {
                let Some(request) = request else { return };
                let (coordinators, coordinator) = (coordinators.clone(), coordinator.clone());
                in_flight.spawn_local(async move {
                    let MarkerRequest { id, marker_request_id, producer, marker, is_epoch_bumped, partitions } = request;
                    join_all(partitions.iter().map(|partition| write_with_retry(&coordinators, partition, producer, marker, is_epoch_bumped))).await;
                    if let Some(coordinator) = coordinator.upgrade() {
                        // The coordinator may have stopped.
                        let _ = coordinator.send(Request::MarkersWritten { id, marker_request_id });
                    }
                });
            }
            Some(_) = in_flight.join_next() => {}
        }
    }
}

/// Writes a marker to one partition, retrying until it succeeds or the partition is deleted.
async fn write_with_retry(
    coordinators: &Coordinators,
    (topic, partition): &(Str, i32),
    producer: Producer,
    marker: Marker,
    is_epoch_bumped: bool,
) {
    let mut backoff = RETRY_BACKOFF;
    loop {
        let result = match find_partition(&coordinators.server, topic, *partition).await {
            Ok(Some(group)) => write_marker(coordinators, group, producer, marker, is_epoch_bumped).await,
            Ok(None) => return,
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => return,
            // The partition has seen a newer producer epoch or the next transaction, so this one
            // has already ended.
            Err(ApiError { code: ErrorCode::INVALID_PRODUCER_EPOCH, .. }) => return,
            Err(ApiError { code, message: reason }) => {
                tracing::debug!(
                    %topic, partition, code = code.name(), %reason,
                    "could not write a transaction marker; retrying"
                );
            }
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(RETRY_BACKOFF_MAX);
    }
}

/// The partition with this name and index; `None` if it was deleted, even if its topic has been
/// created again with fewer partitions. A partition's leader can add it to a transaction before
/// this node knows of it, so only an up-to-date image proves a deletion.
async fn find_partition(server: &Server, topic: &str, partition: i32) -> Result<Option<GroupId>, ApiError> {
    let find = || {
        let image = server.image();
        let topic = image.topic(topic).filter(|topic| topic.partition(partition).is_some())?;
        Some(GroupId { topic_id: topic.id, partition })
    };
    if let Some(group) = find() {
        return Ok(Some(group));
    }
    server.refresh_image().await?;
    Ok(find())
}

type MarkerResult = Result<(), ApiError>;

/// Writes a producer's transaction marker to a partition, through its leader.
async fn write_marker(
    coordinators: &Coordinators,
    group: GroupId,
    producer: Producer,
    marker: Marker,
    is_epoch_bumped: bool,
) -> MarkerResult {
    let server = &coordinators.server;
    let leader = server.leader_of(group).map_or(NO_LEADER, |report| report.leader);
    if leader == NO_LEADER {
        return Err(ApiError::new(ErrorCode::LEADER_NOT_AVAILABLE, "the partition has no leader"));
    }
    if leader == server.node_id {
        return write_local_marker(coordinators, group, producer, marker, is_epoch_bumped).await;
    }
    let request = EndTransaction {
        group: Some(group.into()),
        producer_id: producer.id,
        producer_epoch: producer.epoch.into(),
        committed: marker.committed,
        coordinator_epoch: marker.coordinator_epoch,
        is_epoch_bumped: is_epoch_bumped && server.image().level() >= BUMPED_MARKERS_LEVEL,
    };
    server.peers.call(leader, PeerRequest::EndTransaction(request)).await.map(drop)
}

/// Handles a marker request from a node that believes this one is the leader.
pub async fn handle_end_transaction(coordinators: &Coordinators, request: &EndTransaction) -> Result<u64, ApiError> {
    let invalid = || ApiError::new(ErrorCode::INVALID_REQUEST, "invalid transaction marker request");
    let group = request.group.ok_or_else(invalid)?.into();
    let epoch = i16::try_from(request.producer_epoch).map_err(|_| invalid())?;
    let marker = Marker { committed: request.committed, coordinator_epoch: request.coordinator_epoch };
    write_local_marker(
        coordinators,
        group,
        Producer { id: request.producer_id, epoch },
        marker,
        request.is_epoch_bumped,
    )
    .await
    .map(|()| 0)
}

/// Writes a producer's transaction marker to a locally led partition.
pub async fn write_local_marker(
    coordinators: &Coordinators,
    group: GroupId,
    producer: Producer,
    marker: Marker,
    is_epoch_bumped: bool,
) -> MarkerResult {
    write_local_marker_if(coordinators, group, producer, marker, is_epoch_bumped, EndCondition::Always).await
}

/// Like [`write_local_marker`]. If the condition does not hold, fails as on a change of leader.
pub(super) async fn write_local_marker_if(
    coordinators: &Coordinators,
    group: GroupId,
    producer: Producer,
    marker: Marker,
    is_epoch_bumped: bool,
    condition: EndCondition,
) -> MarkerResult {
    let server = &coordinators.server;
    let api_error = |code: ErrorCode| ApiError::from(code);
    let partition = server.partition_of(group).filter(|partition| partition.is_local_leader());
    let partition = partition.ok_or_else(|| api_error(ErrorCode::NOT_LEADER_OR_FOLLOWER))?;
    if *partition.topic == *OFFSETS_TOPIC {
        // The group coordinator writes this marker, because it materializes the offsets committed
        // in the transaction.
        let (reply, response) = oneshot::channel();
        let Producer { id: producer_id, epoch: producer_epoch } = producer;
        let request = groups::Request::EndTransaction { producer_id, producer_epoch, marker, is_epoch_bumped, reply };
        let index = usize::try_from(group.partition).unwrap_or(usize::MAX);
        partition.gate.end(producer_id, condition, || coordinators.groups.send_to(index, request));
        return response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR)).map_err(api_error);
    }
    match propose_marker(server, &partition, producer, marker, is_epoch_bumped, condition).await {
        Ok(ProposalOutcome::Appended { .. } | ProposalOutcome::Duplicate { .. }) => Ok(()),
        Ok(ProposalOutcome::Rejected(code, reason)) => Err(ApiError::new(code, reason)),
        Ok(ProposalOutcome::NotLeader) => Err(api_error(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
        Err(error) => Err(ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, error.to_string())),
    }
}

async fn propose_marker(
    server: &Server,
    partition: &Arc<Partition>,
    producer: Producer,
    marker: Marker,
    is_epoch_bumped: bool,
    condition: EndCondition,
) -> Result<ProposalOutcome, BatchError> {
    let batch = marker.batch(producer.id, producer.epoch, now_ms())?;
    let header = BatchHeader::parse(&batch)?;
    let (ticket, response) = Ticket::new();
    let proposal = ReplicaCommand::Propose {
        batch: BytesMut::from(batch),
        header,
        first_sequence_max: None,
        is_epoch_bumped,
        acks: Acks::All,
        ticket,
    };
    partition.gate.end(producer.id, condition, || server.shard(partition).send_to(partition, proposal));
    Ok(response.await.unwrap_or(ProposalOutcome::NotLeader))
}
