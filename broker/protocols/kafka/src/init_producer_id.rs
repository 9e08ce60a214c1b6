//! InitProducerId: assigns a producer id and epoch. A non-transactional producer gets an id that is
//! never reused, with epoch 0.

use leat_protocol::ErrorCode;
use leat_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::{context::Context, transactions};

pub(crate) async fn handle(context: &Context, request: InitProducerIdRequest, version: i16) -> InitProducerIdResponse {
    let producer = async {
        check(&request)?;
        match &request.transactional_id {
            Some(transactional_id) => {
                transactions::init_producer_id::init(context, transactional_id, &request, version).await
            }
            None => Ok((context.server.next_producer_id().await?, 0)),
        }
    };
    respond(producer.await)
}

/// Validates the request's transactional id, producer id and epoch.
pub(crate) fn check(request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    let has_empty_id = request.transactional_id.as_ref().is_some_and(|transactional_id| transactional_id.is_empty());
    // A request must have both a producer id and an epoch, or neither.
    if has_empty_id
        || (request.producer_id == -1) != (request.producer_epoch == -1)
        || request.producer_id < -1
        || request.producer_epoch < -1
    {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    Ok(())
}

/// Builds the response from the assigned producer id and epoch. A non-transactional producer gets a
/// new id even if its request has one, as in Kafka.
pub(crate) fn respond(assigned: Result<(i64, i16), ErrorCode>) -> InitProducerIdResponse {
    let error_code = assigned.err().unwrap_or(ErrorCode::NONE);
    let (producer_id, producer_epoch) = assigned.unwrap_or((-1, -1));
    InitProducerIdResponse { throttle_time_ms: 0, error_code, producer_id, producer_epoch }
}
