//! ShareGroupHeartbeat and ShareGroupDescribe: the members of share groups (KIP-932) and their
//! assignments.

use leat_coordinator::groups::{
    HeartbeatError, Request, describe_share_group, parse_share_heartbeat, share_heartbeat_response,
};
use leat_protocol::messages::{
    DescribedShareGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::describe_groups::GROUP_OPERATIONS;
use super::{DuplicateLimiter, call_coordinator, copy_str, query_committed_state};

pub(crate) async fn heartbeat(
    context: &Context,
    request: ShareGroupHeartbeatRequest,
    client_id: Option<Str>,
) -> ShareGroupHeartbeatResponse {
    let image = context.server.image();
    let host = context.host.clone();
    let config = context.coordinators.share_config(&request.group_id);
    let heartbeat = match parse_share_heartbeat(&request, client_id.as_ref(), host, image, config) {
        Ok(heartbeat) => Box::new(heartbeat),
        Err(message) => return share_heartbeat_response(Err(HeartbeatError::new(ErrorCode::INVALID_REQUEST, message))),
    };
    let group = copy_str(&request.group_id);
    let result =
        call_coordinator(context, &group, |reply| Request::ShareHeartbeat { group: group.clone(), heartbeat, reply })
            .await;
    share_heartbeat_response(result.unwrap_or_else(|code| Err(code.into())))
}

pub(crate) async fn describe(
    context: &Context,
    request: ShareGroupDescribeRequest,
    _version: i16,
) -> ShareGroupDescribeResponse {
    let (mut groups, mut limiter) = (Vec::with_capacity(request.group_ids.len()), DuplicateLimiter::default());
    for group_id in request.group_ids {
        if !limiter.admit(group_id.clone()) {
            continue;
        }
        let (group_name, image) = (copy_str(&group_id), context.server.image());
        let lookup = query_committed_state(context, &group_id, move |groups| match groups.share(&group_name) {
            Some(group) => Ok(describe_share_group(group, &image)),
            None if groups.group(&group_name).is_some() => Err(format!("Group {group_name} is not a share group.")),
            None => Err(format!("Group {group_name} not found.")),
        });
        let mut described = match lookup.await {
            Ok(Ok(described)) => described,
            Ok(Err(message)) => DescribedShareGroup {
                error_code: ErrorCode::GROUP_ID_NOT_FOUND,
                error_message: Some(message.into()),
                ..DescribedShareGroup::default()
            },
            Err(error_code) => DescribedShareGroup { error_code, ..DescribedShareGroup::default() },
        };
        if request.include_authorized_operations && !described.error_code.is_err() {
            described.authorized_operations = GROUP_OPERATIONS;
        }
        described.group_id = group_id;
        groups.push(described);
    }
    ShareGroupDescribeResponse { throttle_time_ms: 0, groups }
}
