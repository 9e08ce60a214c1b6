//! InitProducerId with a transactional id: assigns a producer id and epoch. This fences the
//! previous producer and aborts its open transaction.

use leat_coordinator::transactions::{Operation, Producer};
use leat_protocol::messages::init_producer_id::InitProducerIdRequest;
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::{call_coordinator, error_for_client, next_producer_id};

/// First version whose clients understand PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 4;

/// Initializes a transactional producer.
pub(crate) async fn init(
    context: &Context,
    transactional_id: &Str,
    request: &InitProducerIdRequest,
    version: i16,
) -> Result<(i64, i16), ErrorCode> {
    let timeout_ms = request.transaction_timeout_ms;
    if !(1..=context.server.config().transaction_max_timeout_ms).contains(&timeout_ms) {
        return Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT);
    }
    let current = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let current = Some(current).filter(|current| current.id >= 0);
    // The coordinator usually needs no new id, and discarding one is harmless.
    let new_producer_id = next_producer_id(context, transactional_id).await?;
    let assigned = call_coordinator(context, transactional_id, |reply| Operation::Init {
        timeout_ms,
        expected: current,
        new_producer_id,
        reply,
    })
    .await?;
    assigned
        .map(|producer| (producer.id, producer.epoch))
        .map_err(|code| error_for_client(code, version >= PRODUCER_FENCED_VERSION))
}
