//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets: the start offsets
//! of share groups.

use std::time::Instant;

use leat_cluster_api::offsets::lag;
use leat_coordinator::groups::{
    Request, ShareOffsetsChange, describe_share_offsets, plan_alter_offsets, plan_delete_offsets,
};
use leat_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
};
use leat_protocol::{ErrorCode, Str};
use leat_storage::GroupId;

use super::super::context::Context;
use super::offset_reader::OffsetReader;
use super::share_acknowledge::default_message;
use super::{DuplicateLimiter, call_coordinator, copy_str};

pub(crate) async fn describe(
    context: &Context,
    request: DescribeShareGroupOffsetsRequest,
    _version: i16,
) -> DescribeShareGroupOffsetsResponse {
    let (mut groups, mut limiter) = (Vec::with_capacity(request.groups.len()), DuplicateLimiter::default());
    let mut reader = OffsetReader::new(context);
    for requested in request.groups {
        if !limiter.admit(requested.group_id.clone()) {
            continue;
        }
        let (group_name, image) = (copy_str(&requested.group_id), context.server.image());
        let lookup = reader.query(&requested.group_id, move |groups| {
            describe_share_offsets(groups.share(&group_name), requested.topics, &image)
        });
        let (mut topics, error_code) = match lookup.await {
            Ok(topics) => (topics, ErrorCode::NONE),
            Err(code) => (Vec::new(), code),
        };
        for topic in &mut topics {
            for partition in topic.partitions.iter_mut().filter(|partition| partition.start_offset >= 0) {
                let group = GroupId { topic_id: topic.topic_id, partition: partition.partition_index };
                let end_offset = context.server.read_index_with_retry(group, Instant::now()).await;
                // Until here, `lag` has held the number of records past the start offset that are
                // already acknowledged or archived.
                partition.lag =
                    end_offset.map_or(-1, |end_offset| lag(partition.start_offset, end_offset, partition.lag));
            }
        }
        let (group_id, error_message) = (requested.group_id, default_message(error_code));
        groups.push(DescribeShareGroupOffsetsResponseGroup { group_id, topics, error_code, error_message });
    }
    DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups }
}

/// Sends a change of a share group's start offsets to its coordinator.
async fn change_offsets(context: &Context, group_id: &Str, change: ShareOffsetsChange) -> ErrorCode {
    if let Err(code) = super::check_group_id(group_id) {
        return code;
    }
    let group = copy_str(group_id);
    call_coordinator(context, group_id, |reply| Request::AlterShareOffsets { group, change, reply })
        .await
        .unwrap_or_else(|code| code)
}

pub(crate) async fn alter(
    context: &Context,
    request: AlterShareGroupOffsetsRequest,
    _version: i16,
) -> AlterShareGroupOffsetsResponse {
    let (offsets, responses) = plan_alter_offsets(&context.server.image(), request.topics);
    let error_code = change_offsets(context, &request.group_id, ShareOffsetsChange::Alter(offsets)).await;
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_message: default_message(error_code),
        responses: if error_code.is_err() { Vec::new() } else { responses },
        error_code,
    }
}

pub(crate) async fn delete(
    context: &Context,
    request: DeleteShareGroupOffsetsRequest,
    _version: i16,
) -> DeleteShareGroupOffsetsResponse {
    let (image, group_name) = (context.server.image(), copy_str(&request.group_id));
    let mut reader = OffsetReader::new(context);
    let lookup = reader
        .query(&request.group_id, move |groups| plan_delete_offsets(&image, groups.share(&group_name), request.topics));
    let (error_code, responses) = match lookup.await {
        Ok((topics, responses)) => {
            (change_offsets(context, &request.group_id, ShareOffsetsChange::Delete(topics)).await, responses)
        }
        Err(code) => (code, Vec::new()),
    };
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_message: default_message(error_code),
        responses: if error_code.is_err() { Vec::new() } else { responses },
        error_code,
    }
}
