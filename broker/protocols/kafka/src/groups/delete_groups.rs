//! DeleteGroups: deletes groups without members, and their offsets.

use leat_coordinator::groups::Request;
use leat_protocol::messages::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::super::context::Context;
use super::{call_coordinator, copy_str};

pub(crate) async fn handle(context: &Context, request: DeleteGroupsRequest, _version: i16) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(request.groups_names.len());
    for group_id in request.groups_names {
        let result =
            call_coordinator(context, &group_id, |reply| Request::Delete { group: copy_str(&group_id), reply }).await;
        let error_code = result.unwrap_or_else(|code| code);
        let error_message = error_code.is_err().then(|| error_code.message().into());
        results.push(DeletableGroupResult { group_id, error_code, error_message });
    }
    DeleteGroupsResponse { throttle_time_ms: 0, results }
}
