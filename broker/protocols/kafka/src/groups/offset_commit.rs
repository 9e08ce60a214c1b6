//! OffsetCommit: stores a group's consumed offsets. The response is sent once they are as durable
//! as a produce with acks=all.

use leat_coordinator::groups::{Commit, GroupMemberIdentity, Offset, Request};
use leat_metadata::Image;
use leat_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use leat_protocol::{ErrorCode, Str, Uuid};
use tokio::sync::oneshot;

use super::super::context::Context;
use super::{NAME_BYTES_MAX, copy_optional_str, copy_str};

/// First version that identifies topics by id (a follow-up to KIP-848).
const TOPIC_ID_VERSION: i16 = 10;
/// First version whose clients understand GROUP_ID_NOT_FOUND.
const GROUP_NOT_FOUND_VERSION: i16 = 9;

pub(crate) async fn handle(context: &Context, request: OffsetCommitRequest, version: i16) -> OffsetCommitResponse {
    commit_all(context, request, version, None, |group, request| context.coordinators.groups.send(group, request)).await
}

/// Commits offsets, within the transaction of `producer` (its id and epoch) if there is one. `send`
/// delivers them to the coordinator of the given group.
pub(super) async fn commit_all(
    context: &Context,
    request: OffsetCommitRequest,
    version: i16,
    producer: Option<(i64, i16)>,
    send: impl FnOnce(&str, Request),
) -> OffsetCommitResponse {
    let image = context.server.image();
    let mut offsets = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut needs_coordinator = false;
    for topic in &request.topics {
        let name_or_id = if version >= TOPIC_ID_VERSION { Err(topic.topic_id) } else { Ok(&topic.name) };
        let resolved = resolve_topic(&image, name_or_id);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let checked = resolved.clone().and_then(|resolved| validate_offset(context, &image, resolved, partition));
            let error_code = match checked {
                Ok(offset) => {
                    offsets.push(offset);
                    ErrorCode::NONE
                }
                Err(code) => code,
            };
            needs_coordinator |= matches!(error_code, ErrorCode::NONE | ErrorCode::OFFSET_METADATA_TOO_LARGE);
            partitions.push(OffsetCommitResponsePartition { partition_index: partition.partition_index, error_code });
        }
        topics.push(OffsetCommitResponseTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions });
    }
    if needs_coordinator && let Err(code) = commit(context, &request, version, producer, offsets, send).await {
        // A group-level error applies to all partitions that could otherwise have been committed.
        let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for partition in partitions {
            if matches!(partition.error_code, ErrorCode::NONE | ErrorCode::OFFSET_METADATA_TOO_LARGE) {
                partition.error_code = code;
            }
        }
    }
    OffsetCommitResponse { throttle_time_ms: 0, topics }
}

/// Looks up a topic by name (`Ok`) or by id (`Err`), and returns its name and id.
fn resolve_topic(image: &Image, name_or_id: Result<&Str, Uuid>) -> Result<(Str, Uuid), ErrorCode> {
    let topic = match name_or_id {
        Ok(name) => image.topic(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?,
        Err(id) => image.topic_by_id(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?,
    };
    Ok((topic.name.clone(), topic.id))
}

fn validate_offset(
    context: &Context,
    image: &Image,
    (topic, topic_id): (Str, Uuid),
    requested: &OffsetCommitRequestPartition,
) -> Result<Offset, ErrorCode> {
    let existing = image.topic_by_id(topic_id).and_then(|topic| topic.partition(requested.partition_index));
    existing.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let metadata = copy_str(requested.committed_metadata.as_ref().unwrap_or(&Str::default()));
    let length_max = context.server.config().offset_metadata_max_bytes as usize;
    // Kafka applies `offset.metadata.max.bytes` to the length of a Java string, which counts UTF-16
    // units.
    if metadata.len() > length_max && metadata.encode_utf16().count() > length_max {
        return Err(ErrorCode::OFFSET_METADATA_TOO_LARGE);
    }
    Ok(Offset {
        topic,
        topic_id,
        partition: requested.partition_index,
        offset: requested.committed_offset,
        leader_epoch: requested.committed_leader_epoch,
        metadata,
    })
}

async fn commit(
    context: &Context,
    request: &OffsetCommitRequest,
    version: i16,
    producer: Option<(i64, i16)>,
    offsets: Vec<Offset>,
    send: impl FnOnce(&str, Request),
) -> Result<(), ErrorCode> {
    // Outside transactions, a group without members can have an empty id.
    if request.group_id.len() > NAME_BYTES_MAX || request.group_id.is_empty() && producer.is_some() {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    let commit = Commit {
        group: copy_str(&request.group_id),
        caller: GroupMemberIdentity {
            member: copy_str(&request.member_id),
            instance: copy_optional_str(request.group_instance_id.as_ref()),
            generation: request.generation_id_or_member_epoch,
        },
        supports_member_epochs: version >= GROUP_NOT_FOUND_VERSION,
        retention_ms: Some(request.retention_time_ms).filter(|ms| *ms >= 0),
        producer,
        offsets,
    };
    let (reply, receiver) = oneshot::channel();
    send(&request.group_id, Request::Commit { commit, reply });
    context.await_coordinator(receiver).await?
}
