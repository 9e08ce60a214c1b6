//! ListPartitionReassignments: the partition reassignments in progress.

use leat_admin::NAMED_PARTITIONS_MAX;
use leat_metadata::{Partition, Topic};
use leat_node::view::ClusterView;
use leat_protocol::ErrorCode;
use leat_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};

use crate::admin::Context;

pub(crate) async fn handle(
    context: &Context,
    request: ListPartitionReassignmentsRequest,
    _version: i16,
) -> ListPartitionReassignmentsResponse {
    context.viewer().view(|view| respond(view, &request))
}

/// Builds the response. Unknown partitions, and those that are not being reassigned, are omitted.
pub(crate) fn respond(
    view: &ClusterView<'_>,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let partition_count = request.topics.iter().flatten().map(|topic| topic.partition_indexes.len()).sum::<usize>();
    if partition_count > NAMED_PARTITIONS_MAX {
        return ListPartitionReassignmentsResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            error_message: Some(format!("A request can name at most {NAMED_PARTITIONS_MAX} partitions.").into()),
            ..ListPartitionReassignmentsResponse::default()
        };
    }
    let topics = match &request.topics {
        None => view.image.topics().map(|topic| ongoing_reassignments(topic, 0..topic.partition_count())).collect(),
        Some(requested) => requested
            .iter()
            .filter_map(|requested| {
                Some((view.image.topic(&requested.name)?, requested.partition_indexes.iter().copied()))
            })
            .map(|(topic, indexes)| ongoing_reassignments(topic, indexes))
            .collect::<Vec<_>>(),
    };
    ListPartitionReassignmentsResponse {
        topics: topics.into_iter().filter(|topic| !topic.partitions.is_empty()).collect(),
        ..ListPartitionReassignmentsResponse::default()
    }
}

fn ongoing_reassignments(topic: &Topic, indexes: impl Iterator<Item = i32>) -> OngoingTopicReassignment {
    let partition = |index| Some((index, topic.partition(index)?));
    let reassigning = indexes.filter_map(partition).filter(|(_, partition)| partition.reassignment.is_some());
    let partitions = reassigning.map(|(partition_index, partition)| describe_reassignment(partition_index, partition));
    OngoingTopicReassignment { name: topic.name.clone(), partitions: partitions.collect() }
}

fn describe_reassignment(partition_index: i32, partition: &Partition) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment {
        partition_index,
        replicas: partition.nodes(),
        adding_replicas: partition.adding().map(|replica| replica.node_id).collect(),
        removing_replicas: partition.removing().iter().map(|replica| replica.node_id).collect(),
    }
}
