//! The streams group APIs (KIP-1071): members, their tasks, and the internal topics that a Kafka
//! Streams application needs.

use leat_admin::topics::NewTopic;
use leat_admin::{Admin, MutationOptions};
use leat_config::group::StreamsConfig;
use leat_coordinator::groups::{
    HeartbeatError, Request, StreamsHeartbeat, StreamsHeartbeatResult, describe_streams_group,
    describe_streams_group_error,
};
use leat_metadata::acl::{CLUSTER, Operation, Resource};
use leat_protocol::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsTopicInfo,
};
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::describe_groups::GROUP_OPERATIONS;
use super::{DuplicateLimiter, NAME_BYTES_MAX, call_coordinator, copy_str, query_committed_state};

/// Status codes in a heartbeat response. Version 0 clients do not understand `MISSING_CLIENT_TAGS`.
const MISSING_INTERNAL_TOPICS: i8 = 3;
const MISSING_CLIENT_TAGS: i8 = 6;

pub(crate) async fn heartbeat(
    context: &Context,
    request: StreamsGroupHeartbeatRequest,
    version: i16,
    client_id: Option<Str>,
) -> StreamsGroupHeartbeatResponse {
    let error_response = |error_code, message: &str| StreamsGroupHeartbeatResponse {
        error_code,
        error_message: Some(message).filter(|message| !message.is_empty()).map(Into::into),
        ..StreamsGroupHeartbeatResponse::default()
    };
    let image = context.server.image();
    let client_id = client_id.unwrap_or_default();
    let strings = [Some(&request.group_id), Some(&request.member_id), Some(&client_id), request.process_id.as_ref()];
    let strings = strings.into_iter().chain([request.instance_id.as_ref(), request.rack_id.as_ref()]).flatten();
    let tags = request.client_tags.iter().flatten().flat_map(|tag| [&tag.key, &tag.value]);
    if strings.chain(tags).any(|string| string.len() > NAME_BYTES_MAX) {
        return error_response(ErrorCode::INVALID_REQUEST, "A name is too long.");
    }
    let config = StreamsConfig::of(image.group_configs(&request.group_id), &context.server.config());
    let client_host = context.host.clone();
    let group = copy_str(&request.group_id);
    let heartbeat = Box::new(StreamsHeartbeat { request, client_id: client_id.clone(), client_host, image, config });
    let StreamsHeartbeatResult { mut response, missing_topics } = match call_coordinator(context, &group, |reply| {
        Request::StreamsHeartbeat { group: group.clone(), heartbeat, reply }
    })
    .await
    {
        Err(code) => return error_response(code, ""),
        Ok(Err(HeartbeatError { code, message })) => return error_response(code, message),
        Ok(Ok(result)) => result,
    };
    if let Some(error) = create_internal_topics(context, &client_id, missing_topics).await {
        let mut status = response.status.iter_mut().flatten();
        if let Some(status) = status.find(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
            status.status_detail = format!("{}; {error}", status.status_detail).into();
        }
    }
    if let Some(status) = response.status.as_mut().filter(|_| version == 0) {
        status.retain(|status| status.status_code != MISSING_CLIENT_TAGS);
    }
    response
}

/// Creates an application's missing internal topics with the member's permissions. Returns an error
/// message on failure.
async fn create_internal_topics(
    context: &Context,
    client_id: &str,
    missing_topics: Vec<StreamsTopicInfo>,
) -> Option<String> {
    if missing_topics.is_empty() {
        return None;
    }
    let is_denied = |topic: &&StreamsTopicInfo| !context.authorize(Operation::Create, Resource::Topic, &topic.name);
    if !context.is_authorized(Operation::Create, Resource::Cluster, CLUSTER) {
        let denied_topics: Vec<&str> = missing_topics.iter().filter(is_denied).map(|topic| &*topic.name).collect();
        if !denied_topics.is_empty() {
            return Some(format!("Unauthorized to CREATE on topics {}.", denied_topics.join(", ")));
        }
    }
    let topics = missing_topics.iter().map(|topic| NewTopic {
        name: &topic.name,
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: topic.topic_configs.iter().map(|config| (&*config.key, Some(&*config.value))).collect(),
        assignments: Vec::new(),
        ..Default::default()
    });
    let (topics, caller) = (Vec::from_iter(topics), context.caller().clone().with_client_id(Some(client_id)));
    let created = Admin::new(&context.server).create_topics(&caller, &topics, MutationOptions::default()).await;
    context.meter.throttle(created.throttle_time);
    let failures = created.results.iter().filter_map(|(name, result)| {
        // Another member may have created the topic first.
        let error = result.as_ref().err().filter(|error| error.code() != ErrorCode::TOPIC_ALREADY_EXISTS)?;
        Some(format!("{name} ({})", error.kafka_message()))
    });
    let failures: Vec<String> = failures.take(3).collect();
    (!failures.is_empty()).then(|| format!("Creation failed: {}.", failures.join(", ")))
}

pub(crate) async fn describe(
    context: &Context,
    request: StreamsGroupDescribeRequest,
    version: i16,
) -> StreamsGroupDescribeResponse {
    let (mut groups, mut limiter) = (Vec::with_capacity(request.group_ids.len()), DuplicateLimiter::default());
    for group_id in request.group_ids {
        if !limiter.admit(group_id.clone()) {
            continue;
        }
        let group_name = copy_str(&group_id);
        let lookup = query_committed_state(context, &group_id, move |groups| match groups.streams(&group_name) {
            Some(group) => Ok(describe_streams_group(group)),
            None if groups.group(&group_name).is_some() => Err(format!("Group {group_name} is not a streams group.")),
            None => Err(format!("Group {group_name} not found.")),
        });
        let mut described = match lookup.await {
            Ok(Ok(described)) => described,
            Ok(Err(message)) => {
                describe_streams_group_error(group_id.clone(), ErrorCode::GROUP_ID_NOT_FOUND, Some(message.into()))
            }
            Err(code) => describe_streams_group_error(group_id.clone(), code, None),
        };
        if !described.error_code.is_err() {
            if request.include_authorized_operations {
                described.authorized_operations = GROUP_OPERATIONS;
            }
            // Leat stores no topology descriptions, so a request for one gets status 1 (not
            // stored).
            described.topology_description_status = i8::from(version >= 1 && request.include_topology_description);
        }
        described.group_id = group_id;
        groups.push(described);
    }
    StreamsGroupDescribeResponse { throttle_time_ms: 0, groups }
}
