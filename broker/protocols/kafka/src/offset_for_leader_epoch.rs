//! OffsetForLeaderEpoch: the end offset of a leader epoch. Clients use it to detect log truncation
//! (KIP-320).

use leat_protocol::ErrorCode;
use leat_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
};

use super::context::{Context, TopicRef, check_epoch};

pub(super) async fn handle(
    context: &Context,
    request: OffsetForLeaderEpochRequest,
    _version: i16,
) -> OffsetForLeaderEpochResponse {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let topic_ref = TopicRef::Name(topic.topic.clone());
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let (error_code, leader_epoch, end_offset) = match epoch_end_offset(context, &topic_ref, requested).await {
                Ok((epoch, end)) => (ErrorCode::NONE, epoch, end),
                Err(error_code) => (error_code, -1, -1),
            };
            partitions.push(EpochEndOffset { error_code, partition: requested.partition, leader_epoch, end_offset });
        }
        topics.push(OffsetForLeaderTopicResult { topic: topic.topic, partitions });
    }
    OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics }
}

async fn epoch_end_offset(
    context: &Context,
    topic_ref: &TopicRef,
    requested: &OffsetForLeaderPartition,
) -> Result<(i32, i64), ErrorCode> {
    let partition = context.leader_partition(topic_ref, requested.partition).await?;
    check_epoch(&partition, requested.current_leader_epoch)?;
    let high_watermark = partition.high_watermark();
    if requested.leader_epoch == partition.leader_epoch() {
        return Ok((requested.leader_epoch, high_watermark));
    }
    Ok(partition.reader().map_or((-1, -1), |reader| reader.epoch_end_offset(requested.leader_epoch, high_watermark)))
}
