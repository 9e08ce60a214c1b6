//! The permissions that the read-only APIs need, as in Apache Kafka 4.4.0 with its
//! StandardAuthorizer. A handler cannot be dispatched unless its request implements [`Authorize`].

use leat_metadata::acl::CLUSTER;
use leat_metadata::acl::Operation::{Alter, Describe, DescribeConfigs, Read};
use leat_metadata::acl::Resource::{Cluster, Topic};
use leat_metadata::topics::name;
use leat_protocol::messages::*;
use leat_protocol::{ErrorCode, Request, Str};

use super::alter_replica_log_dirs;
use super::describe_topic_partitions::invalid_cursor_response;
use crate::admin::Context;

type Decision<R> = crate::decision::Decision<Context, R>;

const CLUSTER_DENIED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

pub(crate) trait Authorize: Request {
    /// Removes the entries that the caller is not authorized for. Runs only if there is an
    /// authorizer.
    fn authorize(&mut self, context: &Context) -> Decision<Self::Response>;
}

/// Implements `Authorize` for requests that need one permission on the cluster. Each entry names
/// the operation and builds the response to a denial.
macro_rules! cluster_requests {
    ($($request:ident: $operation:ident, $denied:expr;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, context: &Context) -> Decision<Self::Response> {
                let denied: fn(&Self) -> Self::Response = $denied;
                if context.check($operation, Cluster, CLUSTER) { Decision::Allowed } else { Decision::Denied(denied(self)) }
            }
        }
    )*};
}

cluster_requests! {
    AlterReplicaLogDirsRequest: Alter, |request| alter_replica_log_dirs::respond(request, |_, _, _| CLUSTER_DENIED);
    DescribeLogDirsRequest: Describe, |_| DescribeLogDirsResponse { error_code: CLUSTER_DENIED, ..Default::default() };
    DescribeQuorumRequest: Describe, |_| DescribeQuorumResponse {
        error_code: CLUSTER_DENIED,
        error_message: Some(CLUSTER_DENIED.message().into()),
        ..Default::default()
    };
    ListConfigResourcesRequest: DescribeConfigs, |_| {
        ListConfigResourcesResponse { error_code: CLUSTER_DENIED, ..Default::default() }
    };
    ListPartitionReassignmentsRequest: Describe, |_| ListPartitionReassignmentsResponse {
        error_code: CLUSTER_DENIED,
        error_message: Some(CLUSTER_DENIED.message().into()),
        ..Default::default()
    };
}

/// Listing the brokers needs no permission.
impl Authorize for DescribeClusterRequest {
    fn authorize(&mut self, _: &Context) -> Decision<DescribeClusterResponse> {
        Decision::finish(|context, response: &mut DescribeClusterResponse| {
            if response.cluster_authorized_operations != i32::MIN {
                response.cluster_authorized_operations = context
                    .admin()
                    .with_authorizer(&context.caller, |authorizer| authorizer.cluster_authorized_operations());
            }
        })
    }
}

impl Authorize for DescribeTopicPartitionsRequest {
    fn authorize(&mut self, context: &Context) -> Decision<DescribeTopicPartitionsResponse> {
        if let Some(response) = invalid_cursor_response(self) {
            return Decision::Denied(response);
        }
        let cursor_topic = self.cursor.as_ref().map(|cursor| cursor.topic_name.clone()).unwrap_or_default();
        let mut denied = Vec::new();
        if self.topics.is_empty() {
            // No topics means all: list as many authorized topics as fit on one page, plus the one
            // that starts the next page.
            let limit = usize::try_from(context.server.config().max_request_partition_size_limit).unwrap_or(0) + 1;
            let image = context.server.image();
            let visible =
                image.topics_from(&cursor_topic).filter(|topic| context.permits(Describe, Topic, &topic.name));
            let names = visible.take(limit).map(|topic| topic.name.clone());
            self.topics = names.map(|name| describe_topic_partitions::TopicRequest { name }).collect();
        } else {
            denied = self.topics.extract_if(.., |topic| !context.check(Describe, Topic, &topic.name)).collect();
            denied.retain(|topic| topic.name >= cursor_topic);
            self.topics.retain(|topic| topic.name >= cursor_topic);
        }
        let denied = denied.into_iter().map(|topic| DescribeTopicPartitionsResponseTopic {
            error_code: TOPIC_DENIED,
            name: Some(topic.name),
            ..Default::default()
        });
        if self.topics.is_empty() {
            // Skip the handler, which would take the empty list to mean all topics.
            return Decision::Denied(DescribeTopicPartitionsResponse {
                topics: denied.collect(),
                ..Default::default()
            });
        }
        // The cursor's topic may be one of those that were removed.
        let has_cursor_topic = self.topics.iter().any(|topic| topic.name == cursor_topic);
        self.cursor = self.cursor.take().filter(|_| has_cursor_topic);
        Decision::finish(move |context, response: &mut DescribeTopicPartitionsResponse| {
            for topic in response.topics.iter_mut().filter(|topic| topic.topic_authorized_operations != i32::MIN) {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.topic_authorized_operations = context
                    .admin()
                    .with_authorizer(&context.caller, |authorizer| authorizer.authorized_operations(Topic, name));
            }
            response.topics.extend(denied);
        })
    }
}

impl Authorize for DescribeProducersRequest {
    fn authorize(&mut self, context: &Context) -> Decision<DescribeProducersResponse> {
        let mut rejected = Vec::new();
        self.topics.retain(|topic| {
            let (error_code, message) = match name::check(&topic.name) {
                Err(reason) => (ErrorCode::INVALID_TOPIC_EXCEPTION, Str::from(reason.to_string())),
                Ok(()) if context.check(Read, Topic, &topic.name) => return true,
                Ok(()) => (TOPIC_DENIED, TOPIC_DENIED.message().into()),
            };
            let partitions = topic.partition_indexes.iter().map(|&partition_index| PartitionResponse {
                partition_index,
                error_code,
                error_message: Some(message.clone()),
                ..Default::default()
            });
            rejected.push(TopicResponse { name: topic.name.clone(), partitions: partitions.collect() });
            false
        });
        Decision::with_denied(rejected, |topic| topic, |response: &mut DescribeProducersResponse| &mut response.topics)
    }
}
