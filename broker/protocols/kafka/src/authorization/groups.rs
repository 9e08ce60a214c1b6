//! Authorization of the consumer group, offset and FindCoordinator APIs.

use leat_metadata::acl::Operation::{Delete, Describe, Read};
use leat_metadata::acl::{Operation, Resource};
use leat_protocol::messages::*;
use leat_protocol::{ErrorCode, Str, Uuid};

use super::super::context::Context;
use super::{Authorize, Decision, default_message, extract_denied};

const DENIED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;

/// First versions of OffsetCommit and OffsetFetch that identify topics by id.
const COMMIT_TOPIC_ID_VERSION: i16 = 10;
const FETCH_TOPIC_ID_VERSION: i16 = 10;
/// First version of OffsetFetch that accepts multiple groups.
const FETCH_BATCHED_VERSION: i16 = 8;
/// First version of OffsetFetch with a group-level error instead of per-partition errors.
const FETCH_GROUP_ERROR_VERSION: i16 = 2;
/// First version of JoinGroup in which an absent protocol name is null instead of empty.
const NULL_PROTOCOL_VERSION: i16 = 7;

/// Implements `Authorize` for requests from group members, which need Read on the group.
macro_rules! member {
    ($($request:ident => $response:ident;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, context: &Context, _version: i16) -> Decision<$response> {
                match context.authorize(Read, Resource::Group, &self.group_id) {
                    true => Decision::Allowed,
                    false => Decision::Denied($response { error_code: DENIED, ..$response::default() }),
                }
            }
        }
    )*};
}

member! {
    HeartbeatRequest => HeartbeatResponse;
    LeaveGroupRequest => LeaveGroupResponse;
    SyncGroupRequest => SyncGroupResponse;
}

impl Authorize for JoinGroupRequest {
    fn authorize(&mut self, context: &Context, version: i16) -> Decision<JoinGroupResponse> {
        if context.authorize(Read, Resource::Group, &self.group_id) {
            return Decision::Allowed;
        }
        let protocol_name = if version < NULL_PROTOCOL_VERSION { Some(Str::default()) } else { None };
        Decision::Denied(JoinGroupResponse { error_code: DENIED, protocol_name, ..JoinGroupResponse::default() })
    }
}

impl Authorize for DeleteGroupsRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<DeleteGroupsResponse> {
        let denied = extract_denied(&mut self.groups_names, |group| context.authorize(Delete, Resource::Group, group));
        let to_result =
            |group_id| DeletableGroupResult { group_id, error_code: DENIED, error_message: default_message(DENIED) };
        Decision::with_denied(denied, to_result, |response: &mut DeleteGroupsResponse| &mut response.results)
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<DescribeGroupsResponse> {
        let denied = extract_denied(&mut self.groups, |group| context.authorize(Describe, Resource::Group, group));
        Decision::finish(|context, response: &mut DescribeGroupsResponse| {
            for group in response.groups.iter_mut().filter(|group| group.authorized_operations != i32::MIN) {
                group.authorized_operations = context.authorized_operations(Resource::Group, &group.group_id);
            }
            let denied = denied.into_iter().map(|group_id| DescribedGroup {
                error_code: DENIED,
                group_id,
                ..DescribedGroup::default()
            });
            response.groups.extend(denied);
        })
    }
}

impl Authorize for ConsumerGroupDescribeRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<ConsumerGroupDescribeResponse> {
        let denied = extract_denied(&mut self.group_ids, |group| context.authorize(Describe, Resource::Group, group));
        Decision::finish(|context, response: &mut ConsumerGroupDescribeResponse| {
            let can_describe = |member: &ConsumerGroupMember| {
                let assigned = [&member.assignment, &member.target_assignment].into_iter();
                let mut topics = assigned.flat_map(|assignment| &assignment.topic_partitions);
                topics.all(|topic| context.is_authorized(Describe, Resource::Topic, &topic.topic_name))
            };
            for group in &mut response.groups {
                if !group.members.iter().all(can_describe) {
                    *group = DescribedConsumerGroup {
                        error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                        error_message: default_message(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
                        group_id: group.group_id.clone(),
                        ..DescribedConsumerGroup::default()
                    };
                }
                if group.authorized_operations != i32::MIN {
                    group.authorized_operations = context.authorized_operations(Resource::Group, &group.group_id);
                }
            }
            response.groups.extend(denied.into_iter().map(|group_id| DescribedConsumerGroup {
                error_code: DENIED,
                group_id,
                ..DescribedConsumerGroup::default()
            }));
        })
    }
}

impl Authorize for ListGroupsRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<ListGroupsResponse> {
        if context.is_authorized_on_cluster(Describe) {
            return Decision::Allowed;
        }
        Decision::finish(|context, response: &mut ListGroupsResponse| {
            response.groups.retain(|group| context.is_authorized(Describe, Resource::Group, &group.group_id));
        })
    }
}

impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, context: &Context, version: i16) -> Decision<FindCoordinatorResponse> {
        let (resource_type, error_code) = match self.key_type {
            0 => (Some(Resource::Group), DENIED),
            1 => (Some(Resource::TransactionalId), ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
            _ => (None, ErrorCode::INVALID_REQUEST),
        };
        let can_describe =
            |key: &Str| resource_type.is_some_and(|resource_type| context.authorize(Describe, resource_type, key));
        if version < 4 {
            return match can_describe(&self.key) {
                true => Decision::Allowed,
                false => Decision::Denied(FindCoordinatorResponse {
                    error_code,
                    error_message: default_message(error_code),
                    node_id: -1,
                    port: -1,
                    ..FindCoordinatorResponse::default()
                }),
            };
        }
        let denied = extract_denied(&mut self.coordinator_keys, can_describe);
        let to_result = move |key| Coordinator { key, node_id: -1, port: -1, error_code, ..Coordinator::default() };
        if self.coordinator_keys.is_empty() {
            // Skip the handler, which would create the coordinator topic.
            let coordinators = denied.into_iter().map(to_result).collect();
            return Decision::Denied(FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() });
        }
        Decision::with_denied(denied, to_result, |response: &mut FindCoordinatorResponse| &mut response.coordinators)
    }
}

/// Authorizes an operation on a topic, identified by `id` if there is one. Returns the error code,
/// or `None` if authorized. An id that this node does not know yet fails as unknown, because the
/// topic could appear before the handler runs.
pub(super) fn topic_authorization_error(
    context: &Context,
    operation: Operation,
    name: &Str,
    id: Option<Uuid>,
) -> Option<ErrorCode> {
    let resolved_name = id.map(|id| context.server.image().topic_by_id(id).map(|topic| topic.name.clone()));
    match resolved_name {
        Some(None) => Some(ErrorCode::UNKNOWN_TOPIC_ID),
        Some(Some(name)) if context.authorize(operation, Resource::Topic, &name) => None,
        None if context.authorize(operation, Resource::Topic, name) => None,
        _ => Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
    }
}

/// Removes the elements for which `check` returns an error, and returns each with its error.
pub(super) fn extract_errors<T, E>(list: &mut Vec<T>, check: impl Fn(&T) -> Option<E>) -> Vec<(T, E)> {
    let mut denied = Vec::new();
    for element in std::mem::take(list) {
        match check(&element) {
            Some(code) => denied.push((element, code)),
            None => list.push(element),
        }
    }
    denied
}

fn commit_error((topic, error_code): (OffsetCommitRequestTopic, ErrorCode)) -> OffsetCommitResponseTopic {
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| OffsetCommitResponsePartition { partition_index: partition.partition_index, error_code });
    OffsetCommitResponseTopic { partitions: partitions.collect(), name: topic.name, topic_id: topic.topic_id }
}

impl Authorize for OffsetCommitRequest {
    fn authorize(&mut self, context: &Context, version: i16) -> Decision<OffsetCommitResponse> {
        if !context.authorize(Read, Resource::Group, &self.group_id) {
            let topics = self.topics.drain(..).map(|topic| commit_error((topic, DENIED))).collect();
            return Decision::Denied(OffsetCommitResponse { topics, ..OffsetCommitResponse::default() });
        }
        let denied = extract_errors(&mut self.topics, |topic| {
            topic_authorization_error(
                context,
                Read,
                &topic.name,
                (version >= COMMIT_TOPIC_ID_VERSION).then_some(topic.topic_id),
            )
        });
        Decision::with_denied(denied, commit_error, |response: &mut OffsetCommitResponse| &mut response.topics)
    }
}

impl Authorize for OffsetDeleteRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<OffsetDeleteResponse> {
        if !context.authorize(Delete, Resource::Group, &self.group_id) {
            return Decision::Denied(OffsetDeleteResponse { error_code: DENIED, ..OffsetDeleteResponse::default() });
        }
        let denied = extract_denied(&mut self.topics, |topic| context.authorize(Read, Resource::Topic, &topic.name));
        let to_result = |topic: OffsetDeleteRequestTopic| OffsetDeleteResponseTopic {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                })
                .collect(),
            name: topic.name,
        };
        Decision::with_denied(denied, to_result, |response: &mut OffsetDeleteResponse| &mut response.topics)
    }
}

impl Authorize for OffsetFetchRequest {
    fn authorize(&mut self, context: &Context, version: i16) -> Decision<OffsetFetchResponse> {
        match version >= FETCH_BATCHED_VERSION {
            true => authorize_multiple_groups(self, context, version),
            false => authorize_single_group(self, context, version),
        }
    }
}

fn authorize_single_group(
    request: &mut OffsetFetchRequest,
    context: &Context,
    version: i16,
) -> Decision<OffsetFetchResponse> {
    let topic_error = |topic: OffsetFetchRequestTopic, error_code| OffsetFetchResponseTopic {
        partitions: topic
            .partition_indexes
            .iter()
            .map(|index| OffsetFetchResponsePartition {
                partition_index: *index,
                committed_offset: -1,
                metadata: Some(Str::default()),
                error_code,
                ..OffsetFetchResponsePartition::default()
            })
            .collect(),
        name: topic.name,
    };
    if !context.authorize(Describe, Resource::Group, &request.group_id) {
        let topics = request.topics.take().into_iter().flatten().map(|topic| topic_error(topic, DENIED));
        let topics = if version < FETCH_GROUP_ERROR_VERSION { topics.collect() } else { Vec::new() };
        return Decision::Denied(OffsetFetchResponse { error_code: DENIED, topics, ..OffsetFetchResponse::default() });
    }
    let Some(topics) = &mut request.topics else {
        return Decision::finish(|context, response: &mut OffsetFetchResponse| {
            response.topics.retain(|topic| context.is_authorized(Describe, Resource::Topic, &topic.name));
        });
    };
    let denied = extract_denied(topics, |topic| context.authorize(Describe, Resource::Topic, &topic.name));
    let to_result = move |topic| topic_error(topic, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    Decision::with_denied(denied, to_result, |response: &mut OffsetFetchResponse| &mut response.topics)
}

fn authorize_multiple_groups(
    request: &mut OffsetFetchRequest,
    context: &Context,
    version: i16,
) -> Decision<OffsetFetchResponse> {
    let by_id = version >= FETCH_TOPIC_ID_VERSION;
    let denied_groups =
        extract_denied(&mut request.groups, |group| context.authorize(Describe, Resource::Group, &group.group_id));
    let mut denied_topics = Vec::new();
    for group in &mut request.groups {
        let Some(topics) = &mut group.topics else { continue };
        let denied = extract_errors(topics, |topic| {
            topic_authorization_error(context, Describe, &topic.name, by_id.then_some(topic.topic_id))
        });
        denied_topics.extend(denied.into_iter().map(|denied| (group.group_id.clone(), denied)));
    }
    Decision::finish(move |context, response: &mut OffsetFetchResponse| {
        let image = context.server.image();
        let can_describe = |topic: &OffsetFetchResponseTopics| {
            let topic_name =
                if by_id { image.topic_by_id(topic.topic_id).map(|topic| &topic.name) } else { Some(&topic.name) };
            topic_name.is_none_or(|name| context.is_authorized(Describe, Resource::Topic, name))
        };
        for group in &mut response.groups {
            // Without a topic list, the handler has returned all offsets of the group.
            group.topics.retain(can_describe);
        }
        for (group_id, (topic, error_code)) in denied_topics {
            let group = response.groups.iter_mut().find(|group| group.group_id == group_id);
            let Some(group) = group.filter(|group| !group.error_code.is_err()) else { continue };
            let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
                partition_index: *index,
                committed_offset: -1,
                metadata: Some(Str::default()),
                error_code,
                ..OffsetFetchResponsePartitions::default()
            });
            group.topics.push(OffsetFetchResponseTopics {
                partitions: partitions.collect(),
                name: topic.name,
                topic_id: topic.topic_id,
            });
        }
        let denied = denied_groups.into_iter().map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id,
            error_code: DENIED,
            ..OffsetFetchResponseGroup::default()
        });
        response.groups.extend(denied);
    })
}
