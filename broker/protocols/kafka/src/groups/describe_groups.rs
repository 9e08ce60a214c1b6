//! DescribeGroups: the states and members of classic groups.

use leat_coordinator::groups::{Groups, Membership, State};
use leat_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::{DuplicateLimiter, call_each, copy_str, query_committed_state};

/// First version in which an unknown group is an error (KIP-1043).
const NOT_FOUND_ERROR_VERSION: i16 = 6;

/// Bit set of all group operations: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS.
pub(super) const GROUP_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;

pub(crate) async fn handle(context: &Context, request: DescribeGroupsRequest, version: i16) -> DescribeGroupsResponse {
    let mut limiter = DuplicateLimiter::default();
    let groups = request.groups.into_iter().filter(|id| limiter.admit(id.clone())).map(async |group_id| {
        let name = copy_str(&group_id);
        let described = query_committed_state(context, &group_id, move |groups| describe(groups, &name)).await;
        let mut described = match described {
            Ok(Some(described)) => described,
            Ok(None) => DescribedGroup { group_state: Str::from_static("Dead"), ..DescribedGroup::default() },
            Err(error_code) => DescribedGroup { error_code, ..DescribedGroup::default() },
        };
        if version >= NOT_FOUND_ERROR_VERSION && &*described.group_state == "Dead" {
            described.error_code = ErrorCode::GROUP_ID_NOT_FOUND;
            described.error_message = Some(format!("Group {group_id} not found.").into());
        }
        if request.include_authorized_operations && !described.error_code.is_err() {
            described.authorized_operations = GROUP_OPERATIONS;
        }
        described.group_id = group_id;
        described
    });
    DescribeGroupsResponse { throttle_time_ms: 0, groups: call_each(groups).await }
}

/// Describes a classic group; `None` if there is no such group. Members' metadata is included only
/// if the group is stable. During a rebalance, their assignments are those of the last generation.
fn describe(groups: &Groups, name: &str) -> Option<DescribedGroup> {
    let Membership::Classic(group) = groups.group(name)? else { return None };
    let protocol = group.protocol().filter(|_| group.state() == State::Stable);
    let members = group.members().map(|(id, member)| DescribedGroupMember {
        member_id: id.clone(),
        group_instance_id: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        member_metadata: member.metadata(protocol),
        member_assignment: member.assignment.clone(),
    });
    Some(DescribedGroup {
        group_state: Str::from_static(group.state().name()),
        protocol_type: group.protocol_type().cloned().unwrap_or_default(),
        protocol_data: protocol.cloned().unwrap_or_default(),
        members: members.collect(),
        ..DescribedGroup::default()
    })
}
