//! Authorization of the topic and partition APIs. No response reveals whether a topic exists if the
//! client is not authorized to describe it.

use leat_authorizer::is_reserved_for_view;
use leat_metadata::acl::Operation::{ClusterAction, Create, Describe};
use leat_metadata::acl::Resource::Topic;
use leat_protocol::messages::*;
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::{Authorize, Decision, extract_denied};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// First version of Metadata with nullable topic names.
const NULLABLE_NAME_VERSION: i16 = 12;

impl Authorize for MetadataRequest {
    fn authorize(&mut self, context: &Context, version: i16) -> Decision<MetadataResponse> {
        let requested = self.topics.as_mut().filter(|requested| version > 0 || !requested.is_empty());
        let Some(requested) = requested else {
            return Decision::finish(|context, response: &mut MetadataResponse| {
                let can_describe = |topic: &MetadataResponseTopic| {
                    topic.name.as_ref().is_some_and(|name| context.is_authorized(Describe, Topic, name))
                };
                response.topics.retain(can_describe);
                limit_authorized_operations(context, response);
            });
        };
        let image = context.server.image();
        let auto_creates = context.server.config().auto_create_topics_enable && self.allow_auto_topic_creation;
        let denied = extract_denied(requested, |requested| match &requested.name {
            Some(name) if requested.topic_id.is_nil() => {
                let would_create = auto_creates
                    && image.topic(name).is_none()
                    && !is_reserved_for_view(&context.server.config(), &image, name);
                context.authorize(Describe, Topic, name)
                    && (!would_create
                        || context.is_authorized_on_cluster(Create)
                        || context.authorize(Create, Topic, name))
            }
            // A topic requested by id is authorized afterwards, once the response has its name.
            _ => true,
        });
        let is_all_denied = requested.is_empty();
        Decision::finish(move |context, response: &mut MetadataResponse| {
            if is_all_denied {
                // The request's list is now empty, which in version 0 makes the handler return all
                // topics.
                response.topics.clear();
            }
            for topic in &mut response.topics {
                let known_name = topic.name.as_ref().filter(|name| !name.is_empty());
                if known_name.is_some_and(|name| !context.authorize(Describe, Topic, name)) {
                    *topic = MetadataResponseTopic {
                        error_code: DENIED,
                        name: Some(Str::default()).filter(|_| version < NULLABLE_NAME_VERSION),
                        topic_id: topic.topic_id,
                        ..MetadataResponseTopic::default()
                    };
                }
            }
            limit_authorized_operations(context, response);
            response.topics.extend(denied.into_iter().map(|requested| MetadataResponseTopic {
                error_code: DENIED,
                name: requested.name,
                ..MetadataResponseTopic::default()
            }));
        })
    }
}

fn limit_authorized_operations(context: &Context, response: &mut MetadataResponse) {
    context.limit_cluster_operations(&mut response.cluster_authorized_operations);
    for topic in response.topics.iter_mut().filter(|topic| topic.topic_authorized_operations != i32::MIN) {
        topic.topic_authorized_operations =
            context.authorized_operations(Topic, topic.name.as_deref().unwrap_or_default());
    }
}

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<ListOffsetsResponse> {
        let denied = extract_denied(&mut self.topics, |topic| context.authorize(Describe, Topic, &topic.name));
        let to_result = |topic: ListOffsetsTopic| ListOffsetsTopicResponse {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: DENIED,
                    ..ListOffsetsPartitionResponse::default()
                })
                .collect(),
            name: topic.name,
        };
        Decision::with_denied(denied, to_result, |response: &mut ListOffsetsResponse| &mut response.topics)
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<OffsetForLeaderEpochResponse> {
        if context.is_authorized_on_cluster(ClusterAction) {
            return Decision::Allowed;
        }
        let denied = extract_denied(&mut self.topics, |topic| context.authorize(Describe, Topic, &topic.topic));
        let to_result = |topic: OffsetForLeaderTopic| OffsetForLeaderTopicResult {
            partitions: topic
                .partitions
                .iter()
                .map(|partition| offset_for_leader_epoch::EpochEndOffset {
                    partition: partition.partition,
                    error_code: DENIED,
                    ..offset_for_leader_epoch::EpochEndOffset::default()
                })
                .collect(),
            topic: topic.topic,
        };
        Decision::with_denied(denied, to_result, |response: &mut OffsetForLeaderEpochResponse| &mut response.topics)
    }
}
