//! Committed offsets, and the requests that store and read them.

use std::collections::HashMap;
use std::time::Duration;

use leat_protocol::messages::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetFetchRequest,
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics, OffsetFetchResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::net::Connection;
use crate::{ConsumerRecord, Error, TopicPartition};

/// From version 10, OffsetCommit and OffsetFetch use topic ids.
const TOPIC_NAMES_MAX_VERSION: i16 = 9;
/// From this version, OffsetFetch can query several groups.
const MULTI_GROUP_MIN_VERSION: i16 = 8;
/// From this version, OffsetFetch can query all offsets of a group.
const ALL_OFFSETS_MIN_VERSION: i16 = 2;
const REQUIRE_STABLE_MIN_VERSION: i16 = 7;
/// From this version, OffsetCommit carries the instance id of a static member.
const INSTANCE_ID_MIN_VERSION: i16 = 7;
/// Up to this version of TxnOffsetCommit, the producer has to add the group to its transaction
/// first.
const ADD_OFFSETS_MAX_VERSION: i16 = 4;
/// From version 6, TxnOffsetCommit uses topic ids.
const TXN_TOPIC_NAMES_MAX_VERSION: i16 = 5;
/// From this version, TxnOffsetCommit identifies the member.
const TXN_MEMBER_ID_MIN_VERSION: i16 = 3;

/// A group's committed position in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last consumed record, used to detect log truncation.
    pub leader_epoch: Option<i32>,
    /// An arbitrary application-defined string.
    pub metadata: Str,
}

impl From<i64> for CommittedOffset {
    fn from(offset: i64) -> Self {
        Self { offset, leader_epoch: None, metadata: Str::new() }
    }
}

/// Identifies the group member that commits. The default represents a client that is not a member
/// of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConsumerGroupMetadata {
    pub(crate) generation: i32,
    pub(crate) member_id: Str,
    pub(crate) group_instance_id: Option<Str>,
}

impl Default for ConsumerGroupMetadata {
    fn default() -> Self {
        Self { generation: -1, member_id: Str::new(), group_instance_id: None }
    }
}

/// Per-partition results.
pub(crate) type ResultsByPartition<T> = HashMap<TopicPartition, Result<T, Error>>;

/// The topics that offsets belong to. With an id, a broker rejects the offsets of a deleted topic,
/// instead of storing them for a new topic of the same name.
pub(crate) type TopicIds = HashMap<Str, Uuid>;

/// Commits offsets.
pub(crate) async fn commit<'a>(
    connection: &Connection,
    timeout: Duration,
    group: &Str,
    group_metadata: &ConsumerGroupMetadata,
    offsets: impl IntoIterator<Item = (&'a TopicPartition, &'a CommittedOffset)> + Clone,
    topic_ids: &TopicIds,
) -> Result<ResultsByPartition<()>, Error> {
    let needs_names = offsets.clone().into_iter().any(|(partition, _)| !topic_ids.contains_key(&partition.topic));
    let version = connection.version::<OffsetCommitRequest>(needs_names.then_some(TOPIC_NAMES_MAX_VERSION))?;
    let mut topics: HashMap<&Str, Vec<OffsetCommitRequestPartition>> = HashMap::new();
    for (partition, committed) in offsets.clone() {
        topics.entry(&partition.topic).or_default().push(OffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(committed.metadata.clone()),
        });
    }
    let topic = |(name, partitions): (&Str, _)| OffsetCommitRequestTopic {
        name: name.clone(),
        topic_id: topic_ids.get(name).copied().unwrap_or_default(),
        partitions,
    };
    let request = OffsetCommitRequest {
        group_id: group.clone(),
        generation_id_or_member_epoch: group_metadata.generation,
        member_id: group_metadata.member_id.clone(),
        group_instance_id: group_metadata.group_instance_id.clone().filter(|_| version >= INSTANCE_ID_MIN_VERSION),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let response = connection.call_version(&request, version, timeout).await?;
    let mut results = ResultsByPartition::new();
    for topic in response.topics {
        let name = topic_ids.iter().find(|(_, id)| **id == topic.topic_id).map_or(&topic.name, |(name, _)| name);
        for partition_response in topic.partitions {
            let partition = TopicPartition { topic: name.clone(), partition: partition_response.partition_index };
            let result =
                Error::check(partition_response.error_code, None, || format!("commit of {partition} by group {group}"));
            results.insert(partition, result);
        }
    }
    for (partition, _) in offsets {
        let missing = || Err(Error::corrupt(format!("commit of {partition}"), "missing from the response"));
        results.entry(partition.clone()).or_insert_with(missing);
    }
    Ok(results)
}

/// The producer whose transaction the offsets belong to.
#[derive(Debug)]
pub(crate) struct TxnProducer<'a> {
    pub(crate) transactional_id: &'a Str,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    /// Whether the producer adds the group with AddOffsetsToTxn. With transactions v2 (KIP-890),
    /// the broker adds it implicitly.
    pub(crate) sends_add_offsets: bool,
}

/// Sends TxnOffsetCommit. The offsets take effect when the transaction commits.
pub(crate) async fn commit_in_transaction(
    connection: &Connection,
    timeout: Duration,
    group: &Str,
    group_metadata: &ConsumerGroupMetadata,
    producer: &TxnProducer<'_>,
    offsets: &HashMap<TopicPartition, CommittedOffset>,
    topic_ids: &TopicIds,
) -> Result<(), Error> {
    let needs_names = offsets.keys().any(|partition| !topic_ids.contains_key(&partition.topic));
    let version = connection.version::<TxnOffsetCommitRequest>(if producer.sends_add_offsets {
        Some(ADD_OFFSETS_MAX_VERSION)
    } else {
        needs_names.then_some(TXN_TOPIC_NAMES_MAX_VERSION)
    })?;
    let mut topics: HashMap<&Str, Vec<TxnOffsetCommitRequestPartition>> = HashMap::new();
    for (partition, committed) in offsets {
        topics.entry(&partition.topic).or_default().push(TxnOffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(committed.metadata.clone()),
        });
    }
    let topics = topics.into_iter();
    let mut request = TxnOffsetCommitRequest {
        transactional_id: producer.transactional_id.clone(),
        group_id: group.clone(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        topics: topics
            .map(|(name, partitions)| TxnOffsetCommitRequestTopic {
                name: name.clone(),
                topic_id: topic_ids.get(name).copied().unwrap_or_default(),
                partitions,
            })
            .collect(),
        ..Default::default()
    };
    // Older versions have no fields for the member (KIP-447).
    if version >= TXN_MEMBER_ID_MIN_VERSION {
        request.generation_id = group_metadata.generation;
        request.member_id = group_metadata.member_id.clone();
        request.group_instance_id = group_metadata.group_instance_id.clone();
    }
    let response = connection.call_version(&request, version, timeout).await?;
    let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
    let code = codes.into_iter().find(|code| code.is_err()).unwrap_or(ErrorCode::NONE);
    let code = match code {
        // A retry would carry the same epoch, so use the code that Kafka returns up to version 5.
        ErrorCode::STALE_MEMBER_EPOCH | ErrorCode::GROUP_ID_NOT_FOUND => ErrorCode::ILLEGAL_GENERATION,
        code => code,
    };
    Error::check(code, None, || format!("offsets of group {group} in a transaction"))
}

/// Returns the offsets to commit once these records, and all earlier ones in their partitions, are
/// processed.
pub(crate) fn offsets_after<'a>(
    records: impl IntoIterator<Item = &'a ConsumerRecord>,
) -> HashMap<TopicPartition, CommittedOffset> {
    let mut offsets: HashMap<TopicPartition, CommittedOffset> = HashMap::new();
    for record in records {
        let partition = TopicPartition { topic: record.topic.clone(), partition: record.partition };
        let leader_epoch = (record.leader_epoch >= 0).then_some(record.leader_epoch);
        let next_offset = CommittedOffset { offset: record.offset + 1, leader_epoch, metadata: Str::new() };
        let highest = offsets.entry(partition).or_insert_with(|| next_offset.clone());
        if highest.offset < next_offset.offset {
            *highest = next_offset;
        }
    }
    offsets
}

/// Fetches committed offsets, of all partitions if `partitions` is `None`. With `require_stable`, a
/// partition returns a retryable error while an open transaction may change its offset. A member
/// that resumed from the old offset would reread records whose results already exist (KIP-447).
pub(crate) async fn fetch(
    connection: &Connection,
    timeout: Duration,
    group: &Str,
    partitions: Option<&[TopicPartition]>,
    require_stable: bool,
) -> Result<ResultsByPartition<Option<CommittedOffset>>, Error> {
    let version = connection.version::<OffsetFetchRequest>(Some(TOPIC_NAMES_MAX_VERSION))?;
    if partitions.is_none() && version < ALL_OFFSETS_MIN_VERSION {
        let reason = format!("broker {} is too old to list all offsets of a group", connection.address());
        return Err(Error::Unsupported(reason));
    }
    let topics = partitions.map(by_topic);
    let require_stable = require_stable && version >= REQUIRE_STABLE_MIN_VERSION;
    let request = if version >= MULTI_GROUP_MIN_VERSION {
        let topic =
            |(name, partition_indexes)| OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() };
        let topics = topics.map(|topics| topics.into_iter().map(topic).collect());
        let group = OffsetFetchRequestGroup { group_id: group.clone(), topics, ..Default::default() };
        OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() }
    } else {
        let topic = |(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes };
        let topics = topics.map(|topics| topics.into_iter().map(topic).collect());
        OffsetFetchRequest { group_id: group.clone(), topics, require_stable, ..Default::default() }
    };
    let response = connection.call_version(&request, version, timeout).await?;
    decode_offsets(response, version, group)
}

fn by_topic(partitions: &[TopicPartition]) -> HashMap<Str, Vec<i32>> {
    let mut topics: HashMap<Str, Vec<i32>> = HashMap::new();
    for partition in partitions {
        topics.entry(partition.topic.clone()).or_default().push(partition.partition);
    }
    topics
}

fn decode_offsets(
    response: OffsetFetchResponse,
    version: i16,
    group: &Str,
) -> Result<ResultsByPartition<Option<CommittedOffset>>, Error> {
    let context = || format!("offsets of group {group}");
    let mut results = ResultsByPartition::new();
    let mut insert = |name: &Str, index, code, offset, epoch, metadata: Option<Str>| {
        let partition = TopicPartition { topic: name.clone(), partition: index };
        let result = Error::check(code, None, || format!("offset of {partition} of group {group}"));
        let committed = (offset >= 0).then(|| CommittedOffset {
            offset,
            leader_epoch: (epoch >= 0).then_some(epoch),
            metadata: metadata.unwrap_or_default(),
        });
        results.insert(partition, result.map(|()| committed));
    };
    if version < MULTI_GROUP_MIN_VERSION {
        Error::check(response.error_code, None, context)?;
        for topic in response.topics {
            for p in topic.partitions {
                insert(
                    &topic.name,
                    p.partition_index,
                    p.error_code,
                    p.committed_offset,
                    p.committed_leader_epoch,
                    p.metadata,
                );
            }
        }
        return Ok(results);
    }
    let group_response = response.groups.into_iter().find(|group_response| group_response.group_id == *group);
    let group_response =
        group_response.ok_or_else(|| Error::corrupt(context(), "the group is missing from the response"))?;
    Error::check(group_response.error_code, None, context)?;
    for topic in group_response.topics {
        for p in topic.partitions {
            insert(
                &topic.name,
                p.partition_index,
                p.error_code,
                p.committed_offset,
                p.committed_leader_epoch,
                p.metadata,
            );
        }
    }
    Ok(results)
}

/// Fails with the first retryable error in `results`, if there is one.
pub(crate) fn check_retryable<T>(results: &ResultsByPartition<T>) -> Result<(), Error> {
    let errors = results.values().filter_map(|result| result.as_ref().err());
    errors.into_iter().find(|error| error.is_retryable()).map_or(Ok(()), |error| Err(error.clone()))
}
