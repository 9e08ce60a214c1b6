//! The requests of this crate that the audit log records. `leat_admin` audits its own operations.

use std::any::Any;

use leat_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};
use leat_protocol::{ErrorCode, Str};
use serde_json::{Value, json};

/// An event has at most this many changes, and this many characters of a group id.
const CHANGES_MAX: usize = 10_000;
const GROUP_CHARS_MAX: usize = 512;

/// The groups that a request would delete or reset; `None` for any other request.
pub(crate) fn changed_groups(request: &dyn Any) -> Option<Vec<String>> {
    if let Some(request) = request.downcast_ref::<DeleteGroupsRequest>() {
        return Some(request.groups_names.iter().map(Str::to_string).collect());
    }
    let group = (request.downcast_ref::<OffsetDeleteRequest>().map(|request| &request.group_id))
        .or_else(|| request.downcast_ref::<AlterShareGroupOffsetsRequest>().map(|request| &request.group_id))
        .or_else(|| request.downcast_ref::<DeleteShareGroupOffsetsRequest>().map(|request| &request.group_id))?;
    Some(vec![group.to_string()])
}

/// The changes that the response to such a request reports as successful.
pub(crate) fn changes(groups: &[String], response: &dyn Any) -> Vec<Value> {
    let truncate = |group: &str| format!("{group:.GROUP_CHARS_MAX$}");
    let group = groups.first().map(|group| truncate(group));
    let change = |action: &str, topic: &Str, partition: Option<i32>| json!({ "action": action, "group": group, "topic": &**topic, "partition": partition });
    let is_ok = |code: ErrorCode| code == ErrorCode::NONE;
    if let Some(response) = response.downcast_ref::<DeleteGroupsResponse>() {
        let deleted = response.results.iter().filter(|result| is_ok(result.error_code)).take(CHANGES_MAX);
        deleted.map(|result| json!({ "action": "delete_group", "group": truncate(&result.group_id) })).collect()
    } else if let Some(response) = response.downcast_ref::<OffsetDeleteResponse>().filter(|it| is_ok(it.error_code)) {
        let partitions = response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let deleted = partitions.filter(|(_, it)| is_ok(it.error_code)).take(CHANGES_MAX);
        deleted.map(|(topic, it)| change("delete_offset", &topic.name, Some(it.partition_index))).collect()
    } else if let Some(response) =
        response.downcast_ref::<AlterShareGroupOffsetsResponse>().filter(|it| is_ok(it.error_code))
    {
        let partitions = response.responses.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let reset = partitions.filter(|(_, it)| is_ok(it.error_code)).take(CHANGES_MAX);
        reset.map(|(topic, it)| change("reset_offset", &topic.topic_name, Some(it.partition_index))).collect()
    } else if let Some(response) =
        response.downcast_ref::<DeleteShareGroupOffsetsResponse>().filter(|it| is_ok(it.error_code))
    {
        let deleted = response.responses.iter().filter(|topic| is_ok(topic.error_code)).take(CHANGES_MAX);
        deleted.map(|topic| change("delete_offset", &topic.topic_name, None)).collect()
    } else {
        Vec::new()
    }
}
