//! SyncGroup: a member requests its assignment. The leader's request carries the assignments of all
//! members.

use std::time::Duration;

use leat_coordinator::groups::{Event, GroupMemberIdentity, Reply, Sync, SyncResult};
use leat_protocol::ErrorCode;
use leat_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::super::context::Context;
use super::{copy_bytes, copy_optional_str, copy_str, send_event};

/// First version that must include the protocol that the member joined with.
const PROTOCOL_REQUIRED_VERSION: i16 = 5;

/// How long a SyncGroup may wait before it is reported as overdue. Members wait until the group
/// leader has computed the assignments, which can involve reading a lot of data.
const ASSIGNMENT_WAIT_MAX: Duration = Duration::from_secs(300);

pub(crate) async fn handle(context: &Context, request: SyncGroupRequest, version: i16) -> SyncGroupResponse {
    context.set_request_timeout(ASSIGNMENT_WAIT_MAX);
    let is_protocol_missing = request.protocol_type.is_none() || request.protocol_name.is_none();
    let result = match version >= PROTOCOL_REQUIRED_VERSION && is_protocol_missing {
        true => SyncResult::rejected(ErrorCode::INCONSISTENT_GROUP_PROTOCOL),
        false => {
            match send_event(context, &request.group_id, |token| Event::Sync { sync: to_sync(&request), token }).await {
                Ok(Reply::Sync(result)) => result,
                Ok(_) => SyncResult::rejected(ErrorCode::UNKNOWN_SERVER_ERROR),
                Err(code) => SyncResult::rejected(code),
            }
        }
    };
    SyncGroupResponse {
        throttle_time_ms: 0,
        error_code: result.error,
        protocol_type: result.protocol_type,
        protocol_name: result.protocol,
        assignment: result.assignment,
    }
}

fn to_sync(request: &SyncGroupRequest) -> Sync {
    let assignments = request.assignments.iter();
    Sync {
        caller: GroupMemberIdentity {
            member: copy_str(&request.member_id),
            instance: copy_optional_str(request.group_instance_id.as_ref()),
            generation: request.generation_id,
        },
        protocol_type: copy_optional_str(request.protocol_type.as_ref()),
        protocol: copy_optional_str(request.protocol_name.as_ref()),
        assignments: assignments.map(|entry| (copy_str(&entry.member_id), copy_bytes(&entry.assignment))).collect(),
    }
}
