//! Heartbeat: keeps a member's session alive, and reports whether its group is rebalancing.

use leat_coordinator::groups::{Event, GroupMemberIdentity, Reply};
use leat_protocol::ErrorCode;
use leat_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::super::context::Context;
use super::send_event;

pub(crate) async fn handle(context: &Context, request: HeartbeatRequest, _version: i16) -> HeartbeatResponse {
    let caller = GroupMemberIdentity {
        member: request.member_id,
        instance: request.group_instance_id,
        generation: request.generation_id,
    };
    let error_code = match send_event(context, &request.group_id, |token| Event::Heartbeat { caller, token }).await {
        Ok(Reply::Heartbeat(code)) => code,
        Ok(_) => ErrorCode::UNKNOWN_SERVER_ERROR,
        Err(code) => code,
    };
    HeartbeatResponse { throttle_time_ms: 0, error_code }
}
