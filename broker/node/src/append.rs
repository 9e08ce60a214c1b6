//! Appends batches that the broker itself produces (pipeline results, audit events, dead letters)
//! through the leader of their partition, on this node or another.

use std::sync::Arc;

use bytes::BytesMut;
use leat_metadata::{ApiError, pipeline_of_producer};
use leat_protocol::ErrorCode;
use leat_protocol::records::PIPELINE_IDS;
use leat_protocol::records::{
    self, BatchError, BatchHeader, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP,
};
use leat_replica::{Acks, ProposalOutcome};
use leat_storage::GroupId;

use crate::partition::{NO_LEADER, Partition};
use crate::peers::{AppendOutcome, Emit};
use crate::server::Server;
use crate::shard::{ReplicaCommand, Ticket};

/// The most offsets of one empty batch. A segment spans fewer than 2^31.
const GAP_OFFSETS_MAX: i64 = 1 << 30;

/// A batch without records, as compaction leaves them, that spans the offsets from `start` to `end`,
/// or as many as it can.
pub fn gap(start: i64, end: i64) -> Result<BytesMut, BatchError> {
    let header = BatchHeader {
        base_offset: start,
        batch_length: 0,
        partition_leader_epoch: -1,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: (end.saturating_sub(start).clamp(1, GAP_OFFSETS_MAX) - 1) as i32,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        records_count: 0,
    };
    Ok(records::without_records(&header)?.into())
}

/// Delivers a batch to the partition's leader.
pub async fn deliver(server: &Arc<Server>, group: GroupId, batch: BytesMut, header: BatchHeader) -> AppendOutcome {
    let leader = server.leader_of(group).map_or(NO_LEADER, |observed| observed.leader);
    if leader == NO_LEADER {
        return AppendOutcome::Failed(ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "the partition has no leader"));
    }
    if leader != server.node_id {
        return server.peers.emit(leader, group, batch.freeze(), header.has_producer()).await;
    }
    match server.partition_of(group) {
        Some(partition) => deliver_local(server, &partition, batch, header).await,
        None => AppendOutcome::Failed(ApiError::new(
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            "the partition has no replica on this broker",
        )),
    }
}

/// Appends a batch that another node sent. Returns 0 if it is committed, and otherwise one more
/// than the sequence number that the partition expects next. See [`Emit`].
pub async fn handle_emit(server: &Server, emit: &Emit) -> Result<u64, ApiError> {
    let reject = |code, reason: &str| Err(ApiError::new(code, reason));
    let Some(group) = emit.group else { return reject(ErrorCode::INVALID_REQUEST, "the batch names no partition") };
    let header = match records::check(&emit.batch) {
        // The batch must come from a pipeline or from `INSERT INTO ... VALUES`.
        Ok(header) if (header.producer_id >= PIPELINE_IDS || !header.has_producer()) && !header.is_control() => header,
        _ => return reject(ErrorCode::INVALID_REQUEST, "the batch must be from a pipeline or have no producer id"),
    };
    let Some(partition) = server.partition_of(group.into()) else {
        return reject(ErrorCode::NOT_LEADER_OR_FOLLOWER, "the partition has no replica on this broker");
    };
    // A sender that was suspended may not know that its table is replaced, and its rows deleted.
    let has_ended = |pipeline| server.image().has_ended(pipeline, &partition.topic);
    if partition.config().cleanup_policy.compact && pipeline_of_producer(header.producer_id).is_some_and(has_ended) {
        return reject(ErrorCode::NOT_LEADER_OR_FOLLOWER, "its pipeline has ended");
    }
    match deliver_local(server, &partition, BytesMut::from(&emit.batch[..]), header).await {
        AppendOutcome::Committed => Ok(0),
        AppendOutcome::ExpectsSequence(next) => Ok(u64::from(next) + 1),
        // `INSERT` can retry only if it knows that nothing was appended.
        AppendOutcome::Failed(error) if error.code == ErrorCode::NOT_ENOUGH_REPLICAS && !header.has_producer() => {
            Err(error)
        }
        // A migration must know that it is fenced.
        AppendOutcome::Failed(error) if error.code == ErrorCode::INVALID_PRODUCER_EPOCH => Err(error),
        AppendOutcome::Failed(error) => Err(ApiError { code: ErrorCode::NOT_LEADER_OR_FOLLOWER, ..error }),
    }
}

/// Delivers a batch to a partition that this node leads.
pub(crate) async fn deliver_local(
    server: &Server,
    partition: &Arc<Partition>,
    batch: BytesMut,
    header: BatchHeader,
) -> AppendOutcome {
    let (ticket, response) = Ticket::new();
    let shard = server.shard(partition);
    shard.send_to(
        partition,
        ReplicaCommand::Propose {
            batch,
            header,
            first_sequence_max: None,
            marker_check: None,
            acks: Acks::All,
            ticket,
        },
    );
    match response.await {
        Ok(ProposalOutcome::Appended { .. }) => AppendOutcome::Committed,
        // The batch is a duplicate or out of order: return the next expected sequence number, so
        // that the sender can resume there.
        Ok(
            ProposalOutcome::Duplicate { .. } | ProposalOutcome::Rejected(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, _),
        ) => {
            let producer_id = header.producer_id;
            let next_sequence =
                shard.inspect(partition, move |replica| replica.producers().next_emission_sequence(producer_id)).await;
            next_sequence.map_or_else(
                || AppendOutcome::Failed(ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "the partition is not open")),
                AppendOutcome::ExpectsSequence,
            )
        }
        Ok(ProposalOutcome::Rejected(code, reason)) => {
            AppendOutcome::Failed(ApiError::new(code, format!("{code:?}: {reason}")))
        }
        Ok(ProposalOutcome::NotLeader) | Err(_) => AppendOutcome::Failed(ApiError::new(
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            "this broker is not the partition's leader",
        )),
    }
}
