//! DeleteGroups: deletes groups without members, and their offsets.

use leat_coordinator::groups::Request;
use leat_protocol::messages::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::super::context::Context;
use super::{call_coordinator, call_each, copy_str};

pub(crate) async fn handle(context: &Context, request: DeleteGroupsRequest, _version: i16) -> DeleteGroupsResponse {
    let results = request.groups_names.into_iter().map(async |group_id| {
        let result =
            call_coordinator(context, &group_id, |reply| Request::Delete { group: copy_str(&group_id), reply }).await;
        let error_code = result.unwrap_or_else(|code| code);
        let error_message = error_code.is_err().then(|| error_code.message().into());
        DeletableGroupResult { group_id, error_code, error_message }
    });
    DeleteGroupsResponse { throttle_time_ms: 0, results: call_each(results).await }
}
