//! AddOffsetsToTxn: adds a group to a transaction, before the group's offsets are committed in it.

use std::collections::BTreeSet;

use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_coordinator::partition_of;
use leat_coordinator::transactions::Producer;
use leat_protocol::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::super::find_coordinator;
use super::{PRODUCER_FENCED_VERSION, add_partitions, error_for_client};

pub(crate) async fn handle(
    context: &Context,
    request: AddOffsetsToTxnRequest,
    version: i16,
) -> AddOffsetsToTxnResponse {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    // Many clients send FindCoordinator for the group only after this request, so the offsets topic
    // may have to be created here.
    let added = match find_coordinator::ensure_topic(context, OFFSETS_TOPIC).await {
        Err((code, _)) => Err(code),
        Ok(topic) => {
            let partition = i32::try_from(partition_of(&request.group_id, topic.partitions.len())).unwrap_or(0);
            let partitions = BTreeSet::from([(Str::from_static(OFFSETS_TOPIC), partition)]);
            add_partitions(context, &request.transactional_id, producer, partitions).await
        }
    };
    let error_code = error_for_client(added.err().unwrap_or(ErrorCode::NONE), version >= PRODUCER_FENCED_VERSION);
    AddOffsetsToTxnResponse { throttle_time_ms: 0, error_code }
}
