//! TxnOffsetCommit: stores a group's offsets, which take effect when the transaction commits. The
//! response is sent once they are as durable as a produce with acks=all. Like records, offsets
//! without an open transaction are rejected, because no marker would ever resolve them.

use leat_coordinator::StateMachine;
use leat_coordinator::groups::{Groups, Request};
use leat_coordinator::transactions::Producer;
use leat_protocol::ErrorCode;
use leat_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use leat_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::super::context::Context;
use super::offset_commit::commit_all;
use super::{copy_str, offsets_partition};
use leat_node::coordinators::{self, SupportedOperation, TransactionToVerify};

/// First version that identifies topics by id, and whose clients understand GROUP_ID_NOT_FOUND and
/// STALE_MEMBER_EPOCH.
const TOPIC_ID_VERSION: i16 = 6;

/// The OffsetCommit version that identifies topics and reports errors in the same way.
fn offset_commit_version(version: i16) -> i16 {
    if version >= TOPIC_ID_VERSION { 10 } else { 8 }
}

/// First version whose clients understand TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_VERSION: i16 = 4;

pub(crate) async fn handle(
    context: &Context,
    request: TxnOffsetCommitRequest,
    version: i16,
) -> TxnOffsetCommitResponse {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let supported_operation = SupportedOperation::from_version(version, ABORTABLE_VERSION);
    let transaction = TransactionToVerify {
        transactional_id: Some(copy_str(&request.transactional_id)),
        producer,
        supported_operation,
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| OffsetCommitRequestPartition {
            partition_index: partition.partition_index,
            committed_offset: partition.committed_offset,
            committed_leader_epoch: partition.committed_leader_epoch,
            committed_metadata: partition.committed_metadata,
        });
        let partitions = partitions.collect();
        OffsetCommitRequestTopic { name: topic.name, topic_id: topic.topic_id, partitions }
    });
    let commit = OffsetCommitRequest {
        topics: topics.collect(),
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_id,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        ..OffsetCommitRequest::default()
    };
    let send = |group: &str, commit| send_when_verified(context, group, transaction, commit);
    let response =
        commit_all(context, commit, offset_commit_version(version), Some((producer.id, producer.epoch)), send).await;
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code: partition.error_code,
        });
        TxnOffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions: partitions.collect() }
    });
    TxnOffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() }
}

/// Sends offsets to the group coordinator once their transaction is verified to be open in the
/// group's `__consumer_offsets` partition. If this broker does not have that partition, `commit` is
/// dropped with its reply sender, which the waiting handler reports as NOT_COORDINATOR.
fn send_when_verified(context: &Context, group: &str, transaction: TransactionToVerify, commit: Request) {
    let Some((index, partition)) = offsets_partition(context, group) else { return };
    let coordinators = context.coordinators.clone();
    let supported_operation = transaction.supported_operation;
    let on_verified = move |verification| match verification {
        Ok(()) => coordinators.groups.send_to(index, commit),
        Err(code) => {
            Groups::reject(commit, supported_operation.client_error(code, ErrorCode::COORDINATOR_NOT_AVAILABLE))
        }
    };
    coordinators::verify_then(&context.coordinators, &partition, transaction, Box::new(on_verified));
}
