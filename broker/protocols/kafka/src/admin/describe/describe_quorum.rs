//! DescribeQuorum: the leader and replicas of the metadata log. Only its leader has this
//! information.
//!
//! As in Kafka 4.3.1, a request must name the metadata partition and nothing else; otherwise
//! nothing is described.

use leat_admin::NAMED_PARTITIONS_MAX;
use leat_node::cluster::METADATA_TOPIC;
use leat_protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, DescribeQuorumTopic, QuorumPartition, QuorumTopic,
};
use leat_protocol::{ErrorCode, Str};
use leat_storage::GroupId;

use crate::admin::Context;
use leat_metadata::ApiError;

/// The error message that Kafka sends on success.
const EMPTY_MESSAGE: Str = Str::from_static("");

pub(crate) async fn handle(context: &Context, request: DescribeQuorumRequest, _version: i16) -> DescribeQuorumResponse {
    if request.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() > NAMED_PARTITIONS_MAX {
        return DescribeQuorumResponse { error_code: ErrorCode::INVALID_REQUEST, ..Default::default() };
    }
    let mut response = match names_only_metadata_partition(&request.topics) {
        false => quorum_error_response(&request.topics, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        true => match context.server.describe_quorum().await {
            Ok(description) => description,
            Err(ApiError { code, message: reason }) => {
                tracing::debug!(%reason, "could not describe the metadata group");
                // Report NOT_CONTROLLER as NOT_LEADER_OR_FOLLOWER, after which clients retry.
                let is_not_controller = code == ErrorCode::NOT_CONTROLLER;
                quorum_error_response(
                    &request.topics,
                    if is_not_controller { ErrorCode::NOT_LEADER_OR_FOLLOWER } else { code },
                )
            }
        },
    };
    response.error_message.get_or_insert(EMPTY_MESSAGE);
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.error_message.get_or_insert(EMPTY_MESSAGE);
    }
    response
}

fn names_only_metadata_partition(topics: &[DescribeQuorumTopic]) -> bool {
    let [topic] = topics else { return false };
    let [partition] = &*topic.partitions else { return false };
    *topic.topic_name == *METADATA_TOPIC && partition.partition_index == GroupId::METADATA.partition
}

/// Builds a response with the same error for every requested partition.
fn quorum_error_response(topics: &[DescribeQuorumTopic], error_code: ErrorCode) -> DescribeQuorumResponse {
    let message = Str::from_static(error_code.message());
    let topics = topics.iter().map(|topic| QuorumTopic {
        topic_name: topic.topic_name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| QuorumPartition {
                partition_index: partition.partition_index,
                error_code,
                error_message: Some(message.clone()),
                ..QuorumPartition::default()
            })
            .collect(),
    });
    DescribeQuorumResponse { topics: topics.collect(), ..DescribeQuorumResponse::default() }
}
