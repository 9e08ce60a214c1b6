//! EndTxn: commits or aborts a transaction. The response is sent once the decision is durable; the
//! markers are written to the partitions right afterwards.

use leat_coordinator::transactions::{Operation, Producer};
use leat_protocol::ErrorCode;
use leat_protocol::messages::end_txn::{EndTxnRequest, EndTxnResponse};

use super::super::context::Context;
use super::{PRODUCER_FENCED_VERSION, call_coordinator, error_for_client, next_producer_id};

/// First version whose producers continue with a bumped epoch (KIP-890).
const EPOCH_BUMP_VERSION: i16 = 5;

pub(crate) async fn handle(context: &Context, request: EndTxnRequest, version: i16) -> EndTxnResponse {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let result = if version >= EPOCH_BUMP_VERSION {
        end_and_bump_epoch(context, &request, producer).await
    } else {
        let committed = request.committed;
        let result =
            call_coordinator(context, &request.transactional_id, |reply| Operation::End { producer, committed, reply })
                .await;
        match result {
            Ok(ErrorCode::NONE) => Ok(Producer { id: -1, epoch: -1 }),
            Ok(code) | Err(code) => Err(code),
        }
    };
    let (next_producer, code) = match result {
        Ok(next_producer) => (next_producer, ErrorCode::NONE),
        Err(code) => (Producer { id: -1, epoch: -1 }, error_for_client(code, version >= PRODUCER_FENCED_VERSION)),
    };
    EndTxnResponse {
        throttle_time_ms: 0,
        error_code: code,
        producer_id: next_producer.id,
        producer_epoch: next_producer.epoch,
    }
}

async fn end_and_bump_epoch(
    context: &Context,
    request: &EndTxnRequest,
    producer: Producer,
) -> Result<Producer, ErrorCode> {
    // A new producer id is needed only when the epoch is about to overflow.
    let new_producer_id =
        if producer.epoch >= i16::MAX - 1 { next_producer_id(context, &request.transactional_id).await? } else { -1 };
    let committed = request.committed;
    call_coordinator(context, &request.transactional_id, |reply| Operation::EndWithEpochBump {
        producer,
        committed,
        new_producer_id,
        reply,
    })
    .await?
}
