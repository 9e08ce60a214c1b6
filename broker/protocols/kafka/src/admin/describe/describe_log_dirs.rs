//! DescribeLogDirs: the sizes of this broker's replicas.

use leat_metadata::Topic;
use leat_node::view::ClusterView;
use leat_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeLogDirsResult,
    DescribeLogDirsTopic,
};

use crate::admin::Context;

pub(crate) async fn handle(
    context: &Context,
    request: DescribeLogDirsRequest,
    _version: i16,
) -> DescribeLogDirsResponse {
    // A log's size is known only once the log is open, so open them. A log without a directory is
    // empty and need not be opened.
    let mut partitions = context.server.partitions.all();
    partitions.retain(|partition| context.server.directory.join(partition.dir_name()).exists());
    context.server.open_all(partitions).await;
    context.viewer().view(|view| respond(view, &request))
}

/// Builds the response. Partitions that this broker does not have are left out.
pub(crate) fn respond(view: &ClusterView<'_>, request: &DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let topics = match &request.topics {
        None => view.image.topics().map(|topic| describe_topic(view, topic, 0..topic.partition_count())).collect(),
        Some(requested) => requested
            .iter()
            .filter_map(|requested| Some((view.image.topic(&requested.topic)?, &requested.partitions)))
            .map(|(topic, partitions)| describe_topic(view, topic, partitions.iter().copied()))
            .collect::<Vec<_>>(),
    };
    let dir = view.partitions.log_dir();
    DescribeLogDirsResponse {
        results: vec![DescribeLogDirsResult {
            error_code: dir.error,
            log_dir: dir.path,
            topics: topics.into_iter().filter(|topic| !topic.partitions.is_empty()).collect(),
            total_bytes: dir.total_bytes,
            usable_bytes: dir.usable_bytes,
            ..DescribeLogDirsResult::default()
        }],
        ..DescribeLogDirsResponse::default()
    }
}

fn describe_topic(
    view: &ClusterView<'_>,
    topic: &Topic,
    partitions: impl Iterator<Item = i32>,
) -> DescribeLogDirsTopic {
    let local_indexes = partitions
        .filter(|index| topic.partition(*index).is_some_and(|partition| partition.replica_on(view.node_id).is_some()));
    let sizes = local_indexes.filter_map(|index| Some((index, view.partitions.log_size(topic, index)?)));
    let partitions = sizes.map(|(partition_index, size)| DescribeLogDirsPartition {
        partition_index,
        partition_size: size.bytes,
        offset_lag: size.offset_lag,
        ..DescribeLogDirsPartition::default()
    });
    DescribeLogDirsTopic { name: topic.name.clone(), partitions: partitions.collect() }
}
