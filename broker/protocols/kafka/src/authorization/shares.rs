//! Authorization of the share group and share group offset APIs.

use leat_metadata::acl::Operation::{Delete, Describe, Read};
use leat_metadata::acl::Resource;
use leat_protocol::ErrorCode;
use leat_protocol::messages::*;

use super::super::context::Context;
use super::{Authorize, Decision, default_message, extract_denied};

const DENIED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// Implements `Authorize` for requests from group members, which need Read on the group. The
/// handlers also authorize each topic that they access.
macro_rules! member {
    ($($request:ident => $response:ident;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, context: &Context, _version: i16) -> Decision<$response> {
                match context.authorize(Read, Resource::Group, self.group_id.as_deref().unwrap_or_default()) {
                    true => Decision::Allowed,
                    false => Decision::Denied($response {
                        error_code: DENIED,
                        error_message: default_message(DENIED),
                        ..$response::default()
                    }),
                }
            }
        }
    )*};
}

member! {
    ShareFetchRequest => ShareFetchResponse;
    ShareAcknowledgeRequest => ShareAcknowledgeResponse;
}

impl Authorize for DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, context: &Context, _version: i16) -> Decision<DescribeShareGroupOffsetsResponse> {
        let denied =
            extract_denied(&mut self.groups, |group| context.authorize(Describe, Resource::Group, &group.group_id));
        for topics in self.groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
            topics.retain(|topic| context.authorize(Describe, Resource::Topic, &topic.topic_name));
        }
        Decision::finish(|context, response: &mut DescribeShareGroupOffsetsResponse| {
            for group in &mut response.groups {
                group.topics.retain(|topic| context.is_authorized(Describe, Resource::Topic, &topic.topic_name));
            }
            response.groups.extend(denied.into_iter().map(|group| DescribeShareGroupOffsetsResponseGroup {
                group_id: group.group_id,
                error_code: DENIED,
                error_message: default_message(DENIED),
                ..DescribeShareGroupOffsetsResponseGroup::default()
            }));
        })
    }
}

/// Implements `Authorize` for requests that change a group's offsets. They need the given operation
/// on the group, and Read on each topic.
macro_rules! offset_changes {
    ($($request:ident => $response:ident, $operation:ident, $denied:expr;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, context: &Context, _version: i16) -> Decision<$response> {
                if !context.authorize($operation, Resource::Group, &self.group_id) {
                    let error_message = default_message(DENIED);
                    return Decision::Denied($response { error_code: DENIED, error_message, ..$response::default() });
                }
                let denied = extract_denied(&mut self.topics, |topic| context.authorize(Read, Resource::Topic, &topic.topic_name));
                Decision::with_denied(denied, $denied, |response: &mut $response| &mut response.responses)
            }
        }
    )*};
}

offset_changes! {
    AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse, Read, |topic: AlterShareGroupOffsetsRequestTopic| {
        let partitions = topic.partitions.iter().map(|partition| AlterShareGroupOffsetsResponsePartition {
            partition_index: partition.partition_index,
            error_code: TOPIC_DENIED,
            error_message: default_message(TOPIC_DENIED),
        });
        let partitions = partitions.collect();
        AlterShareGroupOffsetsResponseTopic { topic_name: topic.topic_name, partitions, ..Default::default() }
    };
    DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse, Delete, |topic: DeleteShareGroupOffsetsRequestTopic| {
        DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name,
            error_code: TOPIC_DENIED,
            error_message: default_message(TOPIC_DENIED),
            ..Default::default()
        }
    };
}
