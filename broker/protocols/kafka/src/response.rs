//! Encodes responses.

use leat_net::{CloseReason, Reply};
use leat_protocol::header::encode_response;
use leat_protocol::{ApiKey, Message};

use crate::Context;

/// Records a response's error codes in the metrics, sets its throttle time and encodes it.
pub(crate) fn encode(
    context: &Context,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    mut response: impl Message,
) -> Result<Reply, CloseReason> {
    context.server.metrics.record_errors(api, &response);
    context.schedule_eviction(&response);
    let throttle_time_ms = context.finish_request(api);
    if throttle_time_ms > 0 {
        response.throttle(throttle_time_ms);
    }
    match encode_response(api, version, correlation_id, &response) {
        Ok(parts) => Ok(Reply { parts, ..Reply::default() }),
        Err(error) => Err(CloseReason::UnencodableResponse(api, Box::new(error))),
    }
}
