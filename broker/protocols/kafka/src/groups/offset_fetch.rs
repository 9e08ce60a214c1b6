//! OffsetFetch: returns the committed offsets of groups. A group or partition without an offset
//! yields -1 and no error. A client that requires stable offsets gets an error for each offset that
//! an open transaction is about to change (KIP-447).

use leat_coordinator::groups::{Groups, OffsetValue, Offsets};
use leat_metadata::Image;
use leat_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::super::context::Context;
use super::offset_reader::OffsetReader;
use super::{DuplicateLimiter, copy_str};

/// First version that accepts multiple groups (KIP-709).
const BATCHED_VERSION: i16 = 8;
/// First version with a group-level error instead of per-partition errors.
const GROUP_ERROR_VERSION: i16 = 2;
/// First version that identifies topics by id.
const TOPIC_ID_VERSION: i16 = 10;

pub(crate) async fn handle(context: &Context, request: OffsetFetchRequest, version: i16) -> OffsetFetchResponse {
    let mut reader = OffsetReader::new(context);
    if version >= BATCHED_VERSION {
        let mut groups = Vec::with_capacity(request.groups.len());
        let mut limiter = DuplicateLimiter::default();
        for group in request.groups {
            if limiter.admit(group.group_id.clone()) {
                groups.push(fetch(&mut reader, group, request.require_stable, version).await);
            }
        }
        return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
    }
    let topics = request.topics.map(|topics| {
        let topic = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            topic_id: Uuid::nil(),
            partition_indexes: topic.partition_indexes,
        });
        topic.collect()
    });
    let requested =
        OffsetFetchRequestGroup { group_id: request.group_id, topics, ..OffsetFetchRequestGroup::default() };
    to_single_group_response(fetch(&mut reader, requested, request.require_stable, version).await, version)
}

/// Converts to the older, single-group response format.
fn to_single_group_response(group: OffsetFetchResponseGroup, version: i16) -> OffsetFetchResponse {
    let partition = |partition: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    };
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
    });
    let error_code = if version >= GROUP_ERROR_VERSION { group.error_code } else { ErrorCode::NONE };
    OffsetFetchResponse { topics: topics.collect(), error_code, ..OffsetFetchResponse::default() }
}

/// Fetches a group's offsets. A partition takes four bytes in the request and up to four kilobytes
/// in the response, so `DuplicateLimiter` caps duplicates.
async fn fetch(
    reader: &mut OffsetReader<'_>,
    requested: OffsetFetchRequestGroup,
    require_stable: bool,
    version: i16,
) -> OffsetFetchResponseGroup {
    let image = reader.context.server.image();
    let group_id = requested.group_id.clone();
    let group_response =
        |topics, error_code| OffsetFetchResponseGroup { group_id: group_id.clone(), topics, error_code };
    let name = copy_str(&requested.group_id);
    let (member_id, member_epoch) = (requested.member_id, requested.member_epoch);
    let validate = move |groups: &Groups, name: &str| {
        groups.group(name).map_or(Ok(()), |group| group.validate_offset_fetch(member_id.as_ref(), member_epoch))
    };
    let Some(requested_topics) = requested.topics else {
        let offsets = reader
            .query(&requested.group_id, move |groups| {
                validate(groups, &name).map(|()| all_offsets(groups, &name, require_stable))
            })
            .await;
        return match offsets.flatten() {
            Ok(offsets) => group_response(to_response_topics(&image, offsets, version), ErrorCode::NONE),
            Err(code) => group_response(Vec::new(), code),
        };
    };
    let mut limiter = DuplicateLimiter::default();
    let topics: Vec<(Option<Str>, OffsetFetchRequestTopics)> = requested_topics
        .into_iter()
        .map(|mut topic| {
            topic.partition_indexes.retain(|index| limiter.admit((topic.name.clone(), topic.topic_id, *index)));
            let name = match version >= TOPIC_ID_VERSION {
                true => image.topic_by_id(topic.topic_id).map(|topic| topic.name.clone()),
                false => Some(topic.name.clone()),
            };
            (name, topic)
        })
        .collect();
    let selection = topics
        .iter()
        .map(|(topic, requested)| (topic.as_ref().map(copy_str), requested.partition_indexes.clone()))
        .collect();
    match reader
        .query(&requested.group_id, move |groups| {
            validate(groups, &name).map(|()| selected_offsets(groups, &name, selection, require_stable))
        })
        .await
        .flatten()
    {
        Ok(offsets) => {
            let topics = topics.into_iter().zip(offsets).map(|((name, requested), offsets)| {
                let partitions = requested.partition_indexes.iter().zip(offsets);
                let partition = |(&index, offsets): (&i32, OffsetResult)| match (&name, offsets) {
                    (Some(name), Ok(value)) => {
                        offset_response(index, value.filter(|value| is_for_current_topic(&image, name, value)))
                    }
                    (Some(_), Err(code)) => error_response(index, code),
                    (None, _) => error_response(index, ErrorCode::UNKNOWN_TOPIC_ID),
                };
                OffsetFetchResponseTopics {
                    partitions: partitions.map(partition).collect(),
                    name: requested.name,
                    topic_id: requested.topic_id,
                }
            });
            group_response(topics.collect(), ErrorCode::NONE)
        }
        Err(code) if version < GROUP_ERROR_VERSION => {
            let topics = topics.into_iter().map(|(_, requested)| OffsetFetchResponseTopics {
                partitions: requested.partition_indexes.iter().map(|index| error_response(*index, code)).collect(),
                name: requested.name,
                topic_id: requested.topic_id,
            });
            group_response(topics.collect(), code)
        }
        Err(code) => group_response(Vec::new(), code),
    }
}

/// A committed offset, or an error if an open transaction is about to change it.
type OffsetResult = Result<Option<OffsetValue>, ErrorCode>;

type OffsetsByTopic = Vec<(Str, Vec<(i32, OffsetResult)>)>;

fn committed_offset(offsets: &Offsets, topic: &str, partition: i32, require_stable: bool) -> OffsetResult {
    if require_stable && offsets.is_unstable(topic, partition) {
        return Err(ErrorCode::UNSTABLE_OFFSET_COMMIT);
    }
    Ok(offsets.get(topic, partition).cloned())
}

/// All offsets that a group has committed.
fn all_offsets(groups: &Groups, group: &str, require_stable: bool) -> OffsetsByTopic {
    let mut by_topic: OffsetsByTopic = Vec::new();
    let Some(offsets) = groups.offsets(group) else { return by_topic };
    for (topic, partition) in offsets.keys() {
        let offset = committed_offset(offsets, topic, partition, require_stable);
        if offset == Ok(None) {
            continue;
        }
        match by_topic.last_mut().filter(|(last, _)| last == topic) {
            Some((_, partitions)) => partitions.push((partition, offset)),
            None => by_topic.push((topic.clone(), vec![(partition, offset)])),
        }
    }
    by_topic
}

/// The offsets that a group has committed for the partitions in `selection`, where a topic name of
/// `None` stands for an unknown topic id.
fn selected_offsets(
    groups: &Groups,
    group: &str,
    selection: Vec<(Option<Str>, Vec<i32>)>,
    require_stable: bool,
) -> Vec<Vec<OffsetResult>> {
    let offsets = groups.offsets(group);
    let lookup = selection.into_iter().map(|(topic, partitions)| {
        let offsets_and_topic = offsets.zip(topic);
        let lookup = |partition| match &offsets_and_topic {
            Some((offsets, topic)) => committed_offset(offsets, topic, partition, require_stable),
            None => Ok(None),
        };
        partitions.into_iter().map(lookup).collect()
    });
    lookup.collect()
}

fn to_response_topics(image: &Image, offsets: OffsetsByTopic, version: i16) -> Vec<OffsetFetchResponseTopics> {
    let topics = offsets.into_iter().filter_map(|(name, partitions)| {
        let topic_id = image.topic(&name).map_or(Uuid::nil(), |topic| topic.id);
        if version >= TOPIC_ID_VERSION && topic_id.is_nil() {
            return None;
        }
        let current = partitions.into_iter().filter_map(|(index, offsets)| match offsets {
            Ok(value) => value
                .filter(|value| is_for_current_topic(image, &name, value))
                .map(|value| offset_response(index, Some(value))),
            Err(code) => Some(error_response(index, code)),
        });
        let partitions: Vec<_> = current.collect();
        (!partitions.is_empty()).then_some(OffsetFetchResponseTopics { name, topic_id, partitions })
    });
    topics.collect()
}

/// Whether the offset belongs to the current topic of this name, and not to a deleted predecessor.
fn is_for_current_topic(image: &Image, name: &str, value: &OffsetValue) -> bool {
    value.topic_id.is_nil() || image.topic(name).is_none_or(|topic| topic.id == value.topic_id)
}

fn offset_response(partition_index: i32, value: Option<OffsetValue>) -> OffsetFetchResponsePartitions {
    match value {
        Some(value) => OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: value.offset,
            committed_leader_epoch: value.leader_epoch,
            metadata: Some(value.metadata),
            error_code: ErrorCode::NONE,
        },
        None => error_response(partition_index, ErrorCode::NONE),
    }
}

fn error_response(partition_index: i32, error_code: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::default()),
        error_code,
    }
}
