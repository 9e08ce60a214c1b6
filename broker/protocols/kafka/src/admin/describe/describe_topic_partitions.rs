//! DescribeTopicPartitions (KIP-966): topics in name order, with pagination.

use std::collections::BTreeSet;

use leat_metadata::topics::name;
use leat_metadata::{Partition, Topic};
use leat_node::view::{ClusterView, TOPIC_OPERATIONS};
use leat_protocol::ErrorCode;
use leat_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};

use crate::admin::Context;

pub(crate) async fn handle(
    context: &Context,
    request: DescribeTopicPartitionsRequest,
    _version: i16,
) -> DescribeTopicPartitionsResponse {
    let names = request.topics.iter().map(|topic| &*topic.name);
    context.server.view_requests.request(&context.server.image(), names).await;
    context
        .viewer()
        .view_with_leaders(request.topics.iter().map(|topic| &topic.name), |view| respond(view, &request))
        .await
}

/// Builds the response: at most `response_partition_limit` partitions (at least one, and no more
/// than the broker allows), and where the next page starts.
pub(crate) fn respond(
    view: &ClusterView<'_>,
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    if let Some(invalid) = invalid_cursor_response(request) {
        response.topics = invalid.topics;
        return response;
    }
    let limit = request.response_partition_limit.clamp(1, view.config.max_request_partition_size_limit);
    let mut remaining_partitions = usize::try_from(limit).unwrap_or(1);
    let cursor_topic = request.cursor.as_ref().map_or("", |cursor| &*cursor.topic_name);
    if request.topics.is_empty() {
        for topic in view.image.topics_from(cursor_topic) {
            if !add_to_page(view, request, &mut response, &mut remaining_partitions, &topic.name, Some(topic)) {
                break;
            }
        }
    } else {
        let names: BTreeSet<&str> = request.topics.iter().map(|topic| &*topic.name).collect();
        for name in names.range(cursor_topic..) {
            if !add_to_page(
                view,
                request,
                &mut response,
                &mut remaining_partitions,
                name,
                view.image.topic(name).map(AsRef::as_ref),
            ) {
                break;
            }
        }
    }
    response
}

/// The error response if the request's cursor is invalid; `None` if it is valid or absent.
pub(crate) fn invalid_cursor_response(
    request: &DescribeTopicPartitionsRequest,
) -> Option<DescribeTopicPartitionsResponse> {
    let rejected = request.topics.iter().map(|topic| DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::INVALID_REQUEST,
        name: Some(topic.name.clone()),
        ..DescribeTopicPartitionsResponseTopic::default()
    });
    (!has_valid_cursor(request))
        .then(|| DescribeTopicPartitionsResponse { topics: rejected.collect(), ..Default::default() })
}

/// Whether the cursor, if any, has a non-negative partition index and names a requested topic.
fn has_valid_cursor(request: &DescribeTopicPartitionsRequest) -> bool {
    request.cursor.as_ref().is_none_or(|cursor| {
        let is_topic_requested =
            request.topics.is_empty() || request.topics.iter().any(|topic| topic.name == cursor.topic_name);
        cursor.partition_index >= 0 && is_topic_requested
    })
}

/// Adds one topic, or as many of its partitions as fit. Returns false once the page is full.
fn add_to_page(
    view: &ClusterView<'_>,
    request: &DescribeTopicPartitionsRequest,
    response: &mut DescribeTopicPartitionsResponse,
    remaining_partitions: &mut usize,
    name: &str,
    topic: Option<&Topic>,
) -> bool {
    if *remaining_partitions == 0 {
        response.next_cursor = Some(Cursor { topic_name: name.into(), partition_index: 0 });
        return false;
    }
    let mut described = DescribeTopicPartitionsResponseTopic {
        name: Some(name.into()),
        topic_authorized_operations: TOPIC_OPERATIONS,
        ..DescribeTopicPartitionsResponseTopic::default()
    };
    let Some(topic) = topic else {
        described.error_code = match name::check(name) {
            Ok(()) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Err(_) => ErrorCode::INVALID_TOPIC_EXCEPTION,
        };
        response.topics.push(described);
        return true;
    };
    let first_index = match &request.cursor {
        Some(cursor) if cursor.topic_name == name => usize::try_from(cursor.partition_index).unwrap_or(0),
        _ => 0,
    };
    let end_index = topic.partitions.len().min(first_index.saturating_add(*remaining_partitions));
    let partitions = topic.partitions.iter().zip(0..).take(end_index).skip(first_index);
    described.topic_id = topic.id;
    described.is_internal = topic.is_internal();
    described.partitions =
        partitions.map(|(partition, index)| describe_partition(view, topic, partition, index)).collect();
    *remaining_partitions -= described.partitions.len();
    response.topics.push(described);
    if end_index < topic.partitions.len() {
        let partition_index = i32::try_from(end_index).unwrap_or(i32::MAX);
        response.next_cursor = Some(Cursor { topic_name: name.into(), partition_index });
        return false;
    }
    true
}

fn describe_partition(
    view: &ClusterView<'_>,
    topic: &Topic,
    partition: &Partition,
    index: i32,
) -> DescribeTopicPartitionsResponsePartition {
    let leadership = view.leadership(topic, index);
    DescribeTopicPartitionsResponsePartition {
        // This API has no error code for a leader that lacks the client's listener.
        error_code: if leadership.error == ErrorCode::LISTENER_NOT_FOUND { ErrorCode::NONE } else { leadership.error },
        partition_index: index,
        leader_id: leadership.leader_id,
        leader_epoch: leadership.leader_epoch,
        replica_nodes: partition.nodes(),
        isr_nodes: leadership.isr,
        // Raft has no replicas that are eligible for election without being in sync.
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: leadership.offline,
    }
}
