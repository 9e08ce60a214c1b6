//! LeaveGroup: members leave the group, or an administrator removes them.

use leat_coordinator::groups::{Event, Reply};
use leat_protocol::ErrorCode;
use leat_protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse};

use super::super::context::Context;
use super::send_event;

/// First version that accepts multiple members (KIP-345).
const BATCHED_VERSION: i16 = 3;

pub(crate) async fn handle(context: &Context, request: LeaveGroupRequest, version: i16) -> LeaveGroupResponse {
    let identities = match version >= BATCHED_VERSION {
        true => request.members,
        false => vec![MemberIdentity { member_id: request.member_id, ..MemberIdentity::default() }],
    };
    let members =
        identities.iter().map(|identity| (identity.member_id.clone(), identity.group_instance_id.clone())).collect();
    let codes = match send_event(context, &request.group_id, |token| Event::Leave { members, token }).await {
        Ok(Reply::Leave(codes)) => codes,
        Ok(_) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        Err(code) => Err(code),
    };
    match codes {
        Err(error_code) => LeaveGroupResponse { throttle_time_ms: 0, error_code, members: Vec::new() },
        Ok(codes) if version < BATCHED_VERSION => LeaveGroupResponse {
            throttle_time_ms: 0,
            error_code: codes.first().copied().unwrap_or_default(),
            members: Vec::new(),
        },
        Ok(codes) => {
            let members = identities.into_iter().zip(codes).map(|(identity, error_code)| MemberResponse {
                member_id: identity.member_id,
                group_instance_id: identity.group_instance_id,
                error_code,
            });
            LeaveGroupResponse { throttle_time_ms: 0, error_code: ErrorCode::NONE, members: members.collect() }
        }
    }
}
