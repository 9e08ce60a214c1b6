//! ConsumerGroupHeartbeat: a consumer group member joins, reports its state, receives its
//! assignment, or leaves (KIP-848).

use leat_coordinator::groups::{Heartbeat, HeartbeatError, Partitions, Request};
use leat_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatAssignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatTopicPartitions,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::super::context::Context;
use super::{NAME_BYTES_MAX, call_coordinator};

pub(crate) async fn handle(
    context: &Context,
    request: ConsumerGroupHeartbeatRequest,
    client_id: Option<Str>,
) -> ConsumerGroupHeartbeatResponse {
    let error_response = |error_code, message: &str| ConsumerGroupHeartbeatResponse {
        error_code,
        error_message: Some(message).filter(|message| !message.is_empty()).map(Into::into),
        ..ConsumerGroupHeartbeatResponse::default()
    };
    let group = request.group_id.clone();
    let heartbeat = match to_heartbeat(context, request, client_id) {
        Ok(heartbeat) if !group.is_empty() && group.len() <= NAME_BYTES_MAX => Box::new(heartbeat),
        Ok(_) => return error_response(ErrorCode::INVALID_REQUEST, "GroupId can't be empty."),
        Err(message) => return error_response(ErrorCode::INVALID_REQUEST, message),
    };
    match call_coordinator(context, &group, |reply| Request::ConsumerHeartbeat {
        group: group.clone(),
        heartbeat,
        reply,
    })
    .await
    {
        Err(code) => error_response(code, ""),
        Ok(Err(HeartbeatError { code, message })) => error_response(code, message),
        Ok(Ok(result)) => {
            context.heartbeat_cache.set_lease(result.lease);
            ConsumerGroupHeartbeatResponse {
                member_id: Some(result.member),
                member_epoch: result.epoch,
                heartbeat_interval_ms: i32::try_from(result.interval_ms).unwrap_or(i32::MAX),
                assignment: result.assignment.map(|partitions| ConsumerGroupHeartbeatAssignment {
                    topic_partitions: partitions.into_iter().map(to_topic_partitions).collect(),
                }),
                ..ConsumerGroupHeartbeatResponse::default()
            }
        }
    }
}

fn to_topic_partitions(
    (topic_id, partitions): (Uuid, std::collections::BTreeSet<i32>),
) -> ConsumerGroupHeartbeatTopicPartitions {
    ConsumerGroupHeartbeatTopicPartitions { topic_id, partitions: partitions.into_iter().collect() }
}

fn to_heartbeat(
    context: &Context,
    request: ConsumerGroupHeartbeatRequest,
    client_id: Option<Str>,
) -> Result<Heartbeat, &'static str> {
    let names = [Some(&request.member_id), request.instance_id.as_ref(), request.rack_id.as_ref(), client_id.as_ref()];
    let topics = request.subscribed_topic_names.iter().flatten();
    if names
        .into_iter()
        .flatten()
        .chain(&request.subscribed_topic_regex)
        .chain(topics)
        .any(|name| name.len() > NAME_BYTES_MAX)
    {
        return Err("A name is too long.");
    }
    let owned_partitions = request.topic_partitions.map(|topics| {
        let non_empty = topics.into_iter().filter(|topic| !topic.partitions.is_empty());
        non_empty.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect::<Partitions>()
    });
    let random_id = if request.member_id.is_empty() { Uuid::new_v4() } else { Uuid::default() };
    Ok(Heartbeat {
        member: request.member_id,
        epoch: request.member_epoch,
        instance: request.instance_id,
        rack: request.rack_id,
        rebalance_timeout_ms: u64::try_from(request.rebalance_timeout_ms).ok(),
        topics: request.subscribed_topic_names,
        pattern: request.subscribed_topic_regex,
        assignor: request.server_assignor,
        owned_partitions,
        client_id: client_id.unwrap_or_default(),
        client_host: context.host.clone(),
        image: context.server.image(),
        visibility: context.topic_visibility(),
        random_id,
        classic: None,
    })
}
