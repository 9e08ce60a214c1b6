//! AlterReplicaLogDirs: a broker has one log directory, so either the replica is already in the
//! requested directory, or that directory does not exist.

use leat_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopic, AlterReplicaLogDirTopicResult,
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use leat_protocol::{ErrorCode, Str};

use crate::admin::Context;

pub(crate) async fn handle(
    context: &Context,
    request: AlterReplicaLogDirsRequest,
    _: i16,
) -> AlterReplicaLogDirsResponse {
    context.viewer().view(|view| {
        let dir = view.partitions.log_dir().path;
        respond(&request, |path, topic, partition| {
            let assignment = view.image.topic(topic).and_then(|topic| topic.partition(partition));
            match assignment.is_some_and(|partition| partition.replica_on(view.node_id).is_some()) {
                _ if *path != *dir => ErrorCode::LOG_DIR_NOT_FOUND,
                false => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                true => ErrorCode::NONE,
            }
        })
    })
}

/// Builds the response. `error_for` returns the error code for a directory, topic and partition.
pub(crate) fn respond(
    request: &AlterReplicaLogDirsRequest,
    error_for: impl Fn(&str, &str, i32) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let topics = request.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (&dir.path, topic)));
    let to_topic_result = |(path, topic): (&Str, &AlterReplicaLogDirTopic)| {
        let partition_result = |&index: &i32| AlterReplicaLogDirPartitionResult {
            partition_index: index,
            error_code: error_for(path, &topic.name, index),
        };
        let partitions = topic.partitions.iter().map(partition_result).collect();
        AlterReplicaLogDirTopicResult { topic_name: topic.name.clone(), partitions }
    };
    AlterReplicaLogDirsResponse {
        results: topics.map(to_topic_result).collect(),
        ..AlterReplicaLogDirsResponse::default()
    }
}
