//! Authorization of the heartbeats of consumer, share and streams groups, and of ShareGroupDescribe
//! and StreamsGroupDescribe. Each needs a permission on the group, and Describe on every topic that
//! it mentions.

use leat_metadata::acl::Operation::{Describe, Read};
use leat_metadata::acl::Resource;
use leat_protocol::messages::*;
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::{Authorize, Decision, default_message, extract_denied};

const GROUP_DENIED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// The topics that a subtopology reads or writes. This is a macro because requests and responses
/// have different subtopology types.
macro_rules! subtopology_topics {
    ($subtopology:expr) => {{
        let it = $subtopology;
        let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
        it.source_topics.iter().chain(&it.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    }};
}

macro_rules! heartbeats {
    ($($request:ident => $response:ident, |$this:ident| $topics:expr;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, context: &Context, _version: i16) -> Decision<$response> {
                let $this = &*self;
                let error_code = if !context.authorize(Read, Resource::Group, &self.group_id) {
                    GROUP_DENIED
                } else if !$topics.all(|topic: &Str| context.authorize(Describe, Resource::Topic, topic)) {
                    TOPIC_DENIED
                } else {
                    return Decision::Allowed;
                };
                Decision::Denied($response { error_code, error_message: default_message(error_code), ..Default::default() })
            }
        }
    )*};
}

heartbeats! {
    ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse, |it| it.subscribed_topic_names.iter().flatten();
    ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse, |it| it.subscribed_topic_names.iter().flatten();
    StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, |it| {
        it.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|it| subtopology_topics!(it))
    };
}

macro_rules! descriptions {
    ($($request:ident => $response:ident of $described:ident, |$group:ident| $topics:expr;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, context: &Context, _version: i16) -> Decision<$response> {
                let denied = extract_denied(&mut self.group_ids, |group| context.authorize(Describe, Resource::Group, group));
                Decision::finish(|context, response: &mut $response| {
                    let failed = |group_id, error_code| $described {
                        error_code,
                        error_message: default_message(error_code),
                        group_id,
                        ..Default::default()
                    };
                    for $group in &mut response.groups {
                        if !$topics.all(|topic: &Str| context.is_authorized(Describe, Resource::Topic, topic)) {
                            *$group = failed($group.group_id.clone(), TOPIC_DENIED);
                        }
                        if $group.authorized_operations != i32::MIN {
                            $group.authorized_operations = context.authorized_operations(Resource::Group, &$group.group_id);
                        }
                    }
                    response.groups.extend(denied.into_iter().map(|group_id| failed(group_id, GROUP_DENIED)));
                })
            }
        }
    )*};
}

descriptions! {
    ShareGroupDescribeRequest => ShareGroupDescribeResponse of DescribedShareGroup, |group| {
        group.members.iter().flat_map(|member| &member.assignment.topic_partitions).map(|topic| &topic.topic_name)
    };
    StreamsGroupDescribeRequest => StreamsGroupDescribeResponse of DescribedStreamsGroup, |group| {
        group.topology.iter().flat_map(|topology| &topology.subtopologies).flatten().flat_map(|it| subtopology_topics!(it))
    };
}
