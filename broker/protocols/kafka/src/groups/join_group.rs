//! JoinGroup: a member joins the group's next generation. The response is sent once the group's
//! members have joined.

use std::collections::HashSet;
use std::time::Duration;

use leat_coordinator::groups::{Event, Join, JoinResult, Protocol, Reply};
use leat_protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::super::context::Context;
use super::{NAME_BYTES_MAX, copy_bytes, copy_optional_str, copy_str, send_event};

/// First version whose clients join twice, the first time to obtain a member id (KIP-394).
const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
/// First version in which the leader can skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_VERSION: i16 = 9;
/// First version in which an absent protocol name is null instead of empty.
const NULL_PROTOCOL_VERSION: i16 = 7;

pub(crate) async fn handle(
    context: &Context,
    request: JoinGroupRequest,
    version: i16,
    client_id: Option<Str>,
) -> JoinGroupResponse {
    let result = match validate(context, &request, client_id.as_deref().unwrap_or_default()) {
        Err(code) => JoinResult::rejected(request.member_id.clone(), code),
        Ok(()) => {
            let join = Box::new(to_join(context, &request, version, client_id));
            match send_event(context, &request.group_id, |token| Event::Join { join, token }).await {
                Ok(Reply::Join(result)) => *result,
                Ok(_) => JoinResult::rejected(request.member_id.clone(), ErrorCode::UNKNOWN_SERVER_ERROR),
                Err(code) => JoinResult::rejected(request.member_id.clone(), code),
            }
        }
    };
    let protocol_name = match result.protocol {
        None if version < NULL_PROTOCOL_VERSION => Some(Str::default()),
        protocol => protocol,
    };
    let members = result.members.into_iter().map(|member| JoinGroupResponseMember {
        member_id: member.id,
        group_instance_id: member.instance,
        metadata: member.metadata,
    });
    JoinGroupResponse {
        throttle_time_ms: 0,
        error_code: result.error,
        generation_id: result.generation,
        protocol_type: result.protocol_type,
        protocol_name,
        leader: result.leader,
        skip_assignment: result.skip_assignment,
        member_id: result.member,
        members: members.collect(),
    }
}

fn validate(context: &Context, request: &JoinGroupRequest, client_id: &str) -> Result<(), ErrorCode> {
    super::check_group_id(&request.group_id)?;
    let config = context.server.config();
    let allowed_session_timeouts = config.group_min_session_timeout_ms..=config.group_max_session_timeout_ms;
    if !allowed_session_timeouts.contains(&request.session_timeout_ms) {
        return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
    }
    let instance_id = request.group_instance_id.as_deref().unwrap_or_default();
    let protocols = request.protocols.iter().map(|protocol| &*protocol.name);
    let mut names = [client_id, instance_id, &*request.protocol_type].into_iter().chain(protocols);
    if names.any(|name| name.len() > NAME_BYTES_MAX) { Err(ErrorCode::INVALID_REQUEST) } else { Ok(()) }
}

fn to_join(context: &Context, request: &JoinGroupRequest, version: i16, client_id: Option<Str>) -> Join {
    // As in Kafka, the first occurrence of a duplicate protocol wins.
    let mut seen_names = HashSet::new();
    let unique = request.protocols.iter().filter(|protocol| seen_names.insert(&*protocol.name));
    let protocols = unique
        .map(|protocol| Protocol { name: copy_str(&protocol.name), metadata: copy_bytes(&protocol.metadata) })
        .collect();
    let ms = |ms: i32| u64::try_from(ms).unwrap_or(0);
    let rebalance_timeout_ms = if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    context.set_request_timeout(Duration::from_millis(u64::try_from(rebalance_timeout_ms).unwrap_or(0)));
    Join {
        member: copy_str(&request.member_id),
        instance: copy_optional_str(request.group_instance_id.as_ref()),
        client_id: copy_str(&client_id.unwrap_or_default()),
        client_host: context.host.clone(),
        protocol_type: copy_str(&request.protocol_type),
        protocols,
        rebalance_timeout_ms: ms(rebalance_timeout_ms),
        session_timeout_ms: ms(request.session_timeout_ms),
        requires_member_id: version >= MEMBER_ID_REQUIRED_VERSION,
        can_skip_assignment: version >= SKIP_ASSIGNMENT_VERSION,
        at_memory_limit: false,
        random_id: Uuid::new_v4(),
    }
}
