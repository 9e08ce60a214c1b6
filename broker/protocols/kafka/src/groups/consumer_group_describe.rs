//! ConsumerGroupDescribe: states and members of consumer groups (KIP-848).

use leat_coordinator::groups::{ConsumerGroup, Partitions};
use leat_metadata::Image;
use leat_protocol::messages::consumer_group_describe::{
    ConsumerGroupAssignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupMember,
    ConsumerGroupTopicPartitions, DescribedConsumerGroup,
};
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::describe_groups::GROUP_OPERATIONS;
use super::{DuplicateLimiter, copy_str, query_committed_state};

pub(crate) async fn handle(
    context: &Context,
    request: ConsumerGroupDescribeRequest,
    _version: i16,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::with_capacity(request.group_ids.len());
    let mut limiter = DuplicateLimiter::default();
    for group_id in request.group_ids {
        if !limiter.admit(group_id.clone()) {
            continue;
        }
        let (group_name, image) = (copy_str(&group_id), context.server.image());
        let lookup = query_committed_state(context, &group_id, move |groups| match groups.consumer(&group_name) {
            Some(group) => Ok(describe(group, &image)),
            None if groups.group(&group_name).is_some() => Err(format!("Group {group_name} is not a consumer group.")),
            None => Err(format!("Group {group_name} not found.")),
        });
        let mut described = match lookup.await {
            Ok(Ok(described)) => described,
            Ok(Err(message)) => DescribedConsumerGroup {
                error_code: ErrorCode::GROUP_ID_NOT_FOUND,
                error_message: Some(message.into()),
                ..DescribedConsumerGroup::default()
            },
            Err(error_code) => DescribedConsumerGroup { error_code, ..DescribedConsumerGroup::default() },
        };
        if request.include_authorized_operations && !described.error_code.is_err() {
            described.authorized_operations = GROUP_OPERATIONS;
        }
        described.group_id = group_id;
        groups.push(described);
    }
    ConsumerGroupDescribeResponse { throttle_time_ms: 0, groups }
}

fn describe(group: &ConsumerGroup, image: &Image) -> DescribedConsumerGroup {
    let to_assignment = |partitions: &Partitions| ConsumerGroupAssignment {
        // A deleted topic has no name, so it is omitted.
        topic_partitions: partitions
            .iter()
            .filter_map(|(topic_id, indexes)| {
                Some(ConsumerGroupTopicPartitions {
                    topic_id: *topic_id,
                    topic_name: image.topic_by_id(*topic_id)?.name.clone(),
                    partitions: indexes.iter().copied().collect(),
                })
            })
            .collect(),
    };
    let members = group.members().map(|(id, member)| ConsumerGroupMember {
        member_id: id.clone(),
        instance_id: member.instance.clone(),
        rack_id: member.rack.clone(),
        member_epoch: member.epoch,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        subscribed_topic_regex: Some(member.pattern.clone().unwrap_or_default()),
        assignment: to_assignment(&member.owned()),
        target_assignment: to_assignment(&member.target),
        member_type: i8::from(member.classic.is_none()),
    });
    DescribedConsumerGroup {
        group_state: Str::from_static(group.state().name()),
        group_epoch: group.epoch(),
        assignment_epoch: group.target_epoch(),
        assignor_name: Str::from_static(group.assignor()),
        members: members.collect(),
        ..DescribedConsumerGroup::default()
    }
}
