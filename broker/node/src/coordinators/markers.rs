//! Writes a transaction's markers to its partitions through their leaders, retrying until every
//! partition has one.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use leat_coordinator::groups::{self, OFFSETS_TOPIC};
use leat_coordinator::transactions::{LogPosition, MarkerPositions, MarkerRequest, Producer, Request};
use leat_metadata::ApiError;
use leat_protocol::records::{BatchError, BatchHeader, Marker, MarkerCheck, NO_TIMESTAMP};
use leat_protocol::{ErrorCode, Str, Uuid};
use leat_replica::{Acks, ProposalOutcome};
use leat_storage::GroupId;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::{Coordinators, resolve};
use crate::clock::now_ms;
use crate::inserts::is_insert;
use crate::partition::{EndCondition, NO_LEADER, Partition};
use crate::peers::{EndTransaction, PeerRequest, PeerResponse};
use crate::server::Server;
use crate::shard::{ReplicaCommand, Ticket};

/// The initial and maximum backoff between attempts to reach a partition.
const RETRY_BACKOFF: Duration = Duration::from_millis(5);
const RETRY_BACKOFF_MAX: Duration = Duration::from_millis(500);

/// How long the order of a transaction can delay its markers.
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);

/// A marker to write.
#[derive(Debug, Clone, Copy)]
pub struct MarkerWrite {
    pub producer: Producer,
    pub marker: Marker,
    pub check: Option<MarkerCheck>,
}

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
                    let MarkerRequest { id, marker_request_id, producer, marker, check, partitions } = request;
                    let write = MarkerWrite { producer, marker, check };
                    let positions = write_all(&coordinators, &id, partitions.iter().collect(), write).await;
                    if let Some(coordinator) = coordinator.upgrade() {
                        // The coordinator may have stopped.
                        let _ = coordinator.send(Request::MarkersWritten { id, marker_request_id, positions });
                    }
                });
            }
            Some(_) = in_flight.join_next() => {}
        }
    }
}

/// Writes the markers concurrently, or topic by topic if the transaction has an order.
async fn write_all(
    coordinators: &Coordinators,
    id: &str,
    mut partitions: Vec<&(Str, i32)>,
    write: MarkerWrite,
) -> MarkerPositions {
    let (orders, mut in_flight, mut positions) =
        (&coordinators.server.marker_orders, FuturesUnordered::new(), Vec::new());
    let write_to = |partition| write_with_retry(coordinators, partition, write);
    let topics = orders.topics(id, |topic| partitions.iter().any(|it| *it.0 == *topic));
    let in_order = async {
        for (index, topic) in (0..).zip(topics).filter(|_| write.marker.committed) {
            orders.wait_for_release(id, index).await;
            in_flight.extend(partitions.extract_if(.., |it| *it.0 == *topic).map(write_to));
            while let Some(position) = in_flight.next().await {
                positions.push(position);
            }
        }
    };
    let _ = tokio::time::timeout(ORDER_TIMEOUT, in_order).await;
    orders.remove(id);
    in_flight.extend(partitions.into_iter().map(write_to));
    positions.into_iter().chain(in_flight.collect::<Vec<_>>().await).flatten().collect()
}

/// Writes a marker to one partition, retrying until it succeeds or the partition is deleted.
async fn write_with_retry(
    coordinators: &Coordinators,
    (topic, partition): &(Str, i32),
    write: MarkerWrite,
) -> Option<((Uuid, i32), LogPosition)> {
    let mut backoff = RETRY_BACKOFF;
    loop {
        let result = match find_partition(&coordinators.server, topic, *partition).await {
            Ok(Some(group)) => write_marker(coordinators, group, write).await.map(|position| (group, position)),
            Ok(None) => return None,
            Err(error) => Err(error),
        };
        match result {
            Ok((group, position)) => return Some(((group.topic_id, group.partition), position?)),
            // The partition has seen a newer producer epoch, a later marker or the next transaction,
            // so this one has already ended.
            Err(ApiError {
                code: ErrorCode::INVALID_PRODUCER_EPOCH | ErrorCode::TRANSACTION_COORDINATOR_FENCED,
                ..
            }) => {
                return None;
            }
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

/// Has the position after the marker if it is [`MarkerCheck::Number`].
type MarkerResult = Result<Option<LogPosition>, ApiError>;

/// Writes a coordinator's marker to a partition, through its leader.
async fn write_marker(coordinators: &Coordinators, group: GroupId, write: MarkerWrite) -> MarkerResult {
    let (server, MarkerWrite { producer, marker, check }) = (&coordinators.server, write);
    let leader = server.leader_of(group).map_or(NO_LEADER, |report| report.leader);
    if leader == NO_LEADER {
        return Err(ApiError::new(ErrorCode::LEADER_NOT_AVAILABLE, "the partition has no leader"));
    }
    if leader == server.node_id {
        return write_local_marker(coordinators, group, write).await;
    }
    let request = EndTransaction {
        group: Some(group.into()),
        producer_id: producer.id,
        producer_epoch: producer.epoch.into(),
        committed: marker.committed,
        coordinator_epoch: marker.coordinator_epoch,
        is_epoch_bumped: check == Some(MarkerCheck::BumpedEpoch),
        is_numbered: check == Some(MarkerCheck::Number),
    };
    let PeerResponse { index, body } = server.peers.request(leader, PeerRequest::EndTransaction(request)).await?;
    let leader_epoch = body.first_chunk::<4>().copied().map(i32::from_be_bytes);
    Ok(leader_epoch.map(|leader_epoch| LogPosition { leader_epoch, offset: index.cast_signed() }))
}

/// Handles a marker request from a node that believes this one is the leader.
pub async fn handle_end_transaction(
    coordinators: &Coordinators,
    request: &EndTransaction,
) -> Result<PeerResponse, ApiError> {
    let invalid = || ApiError::new(ErrorCode::INVALID_REQUEST, "invalid transaction marker request");
    let group = request.group.ok_or_else(invalid)?.into();
    let epoch = i16::try_from(request.producer_epoch).map_err(|_| invalid())?;
    let marker = Marker { committed: request.committed, coordinator_epoch: request.coordinator_epoch };
    let check = match request.is_epoch_bumped {
        true => Some(MarkerCheck::BumpedEpoch),
        false => request.is_numbered.then_some(MarkerCheck::Number),
    };
    let write = MarkerWrite { producer: Producer { id: request.producer_id, epoch }, marker, check };
    let position = write_local_marker(coordinators, group, write).await?;
    Ok(position.map_or_else(PeerResponse::default, |LogPosition { leader_epoch, offset }| PeerResponse {
        index: offset.cast_unsigned(),
        body: Bytes::copy_from_slice(&leader_epoch.to_be_bytes()),
    }))
}

/// Writes a coordinator's marker to a locally led partition.
async fn write_local_marker(coordinators: &Coordinators, group: GroupId, write: MarkerWrite) -> MarkerResult {
    let partition = open_led_partition(&coordinators.server, group).await?;
    if resolve::may_have_lost_records(&partition, 0) {
        let Producer { id, epoch } = write.producer;
        resolve::end_earlier_transaction(coordinators, &partition, id, epoch.saturating_sub(1)).await?;
    }
    let leader_epoch = partition.leader_epoch();
    append_marker(coordinators, &partition, write, EndCondition::Always).await?;
    let position = LogPosition { leader_epoch, offset: partition.high_watermark() };
    Ok((write.check == Some(MarkerCheck::Number)).then_some(position))
}

/// Writes the marker of a WriteTxnMarkers request to a locally led partition. It never raises the
/// producer's coordinator epoch, which would make the partition reject the coordinator's markers.
pub async fn write_operator_marker(
    coordinators: &Coordinators,
    group: GroupId,
    mut write: MarkerWrite,
) -> Result<(), ApiError> {
    let (server, producer_id) = (&coordinators.server, write.producer.id);
    let partition = open_led_partition(server, group).await?;
    let producers = server.shard(&partition).inspect(&partition, |replica| replica.producers().active()).await;
    let producer =
        producers.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?.into_iter().find(|it| it.producer_id == producer_id);
    let current = producer.map_or(0, |producer| producer.coordinator_epoch.max(0));
    write.marker.coordinator_epoch = write.marker.coordinator_epoch.min(current);
    append_marker(coordinators, &partition, write, EndCondition::Always).await
}

async fn open_led_partition(server: &Server, group: GroupId) -> Result<Arc<Partition>, ErrorCode> {
    let partition = server.partition_of(group).filter(|partition| partition.is_local_leader());
    let partition = partition.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    server.open_for_request(&partition).await?;
    Ok(partition)
}

/// Appends a marker. If the condition does not hold, fails as on a change of leader.
pub(super) async fn append_marker(
    coordinators: &Coordinators,
    partition: &Arc<Partition>,
    write: MarkerWrite,
    condition: EndCondition,
) -> Result<(), ApiError> {
    let api_error = |code: ErrorCode| ApiError::from(code);
    if *partition.topic == *OFFSETS_TOPIC {
        // The group coordinator writes this marker, because it materializes the offsets committed
        // in the transaction.
        let (reply, response) = oneshot::channel();
        let MarkerWrite { producer, marker, check: marker_check } = write;
        let Producer { id: producer_id, epoch: producer_epoch } = producer;
        let request = groups::Request::EndTransaction { producer_id, producer_epoch, marker, marker_check, reply };
        let index = usize::try_from(partition.index()).unwrap_or(usize::MAX);
        partition.gate.end(producer_id, condition, || coordinators.groups.send_to(index, request));
        return response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR)).map_err(api_error);
    }
    match propose_marker(&coordinators.server, partition, write, condition).await {
        Ok(ProposalOutcome::Appended { .. } | ProposalOutcome::Duplicate { .. }) => Ok(()),
        Ok(ProposalOutcome::Rejected(code, reason)) => Err(ApiError::new(code, reason)),
        Ok(ProposalOutcome::NotLeader) => Err(api_error(ErrorCode::NOT_LEADER_OR_FOLLOWER)),
        Err(error) => Err(ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, error.to_string())),
    }
}

async fn propose_marker(
    server: &Server,
    partition: &Arc<Partition>,
    MarkerWrite { producer, marker, check: marker_check }: MarkerWrite,
    condition: EndCondition,
) -> Result<ProposalOutcome, BatchError> {
    // Inserted rows can have any time. A marker among them must not affect seeks by time, or retention.
    let timestamp = if is_insert(producer.id) { NO_TIMESTAMP } else { now_ms() };
    let batch = marker.batch(producer.id, producer.epoch, timestamp)?;
    let header = BatchHeader::parse(&batch)?;
    let (ticket, response) = Ticket::new();
    let proposal = ReplicaCommand::Propose {
        batch: BytesMut::from(batch),
        header,
        first_sequence_max: None,
        marker_check,
        acks: Acks::All,
        ticket,
    };
    partition.gate.end(producer.id, condition, || server.shard(partition).send_to(partition, proposal));
    Ok(response.await.unwrap_or(ProposalOutcome::NotLeader))
}
