//! One fetch: the partitions that it reads, and which of their data goes into its response.

use leat_protocol::messages::fetch::{FetchPartition, FetchResponse, FetchableTopicResponse, PartitionData};
use leat_protocol::{ErrorCode, Records, Str, Uuid};

use super::cache::SessionCache;
use super::{NO_SESSION, next_epoch};

/// How the request names a topic: by id from version 13 on.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TopicKey {
    Name(Str),
    Id(Uuid),
}

/// One partition to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    pub topic: TopicKey,
    pub partition: i32,
    /// The epoch that the client expects the leader to have; -1 if it expects none.
    pub current_leader_epoch: i32,
    pub fetch_offset: i64,
    /// The epoch of the record before `fetch_offset`, for detecting divergence; -1 if the client
    /// sends none.
    pub last_fetched_epoch: i32,
    pub max_bytes: i32,
}

impl Read {
    pub(super) fn new(topic: TopicKey, requested: &FetchPartition) -> Self {
        Self {
            topic,
            partition: requested.partition,
            current_leader_epoch: requested.current_leader_epoch,
            fetch_offset: requested.fetch_offset,
            last_fetched_epoch: requested.last_fetched_epoch,
            max_bytes: requested.partition_max_bytes,
        }
    }
}

/// A fetch between its request and its response. It does not borrow the cache, so it can be held
/// while the fetch waits for records.
#[derive(Debug)]
pub struct Context {
    kind: Kind,
    reads: Vec<Read>,
}

#[derive(Debug)]
enum Kind {
    /// No session was requested, or the session is now empty.
    Sessionless,
    /// A new session was requested.
    Full { uses_topic_ids: bool },
    /// A request with this epoch in an existing session.
    Incremental { session_id: i32, epoch: i32 },
}

impl Context {
    pub(super) fn sessionless(reads: Vec<Read>) -> Self {
        Self { kind: Kind::Sessionless, reads }
    }

    pub(super) fn full(reads: Vec<Read>, uses_topic_ids: bool) -> Self {
        Self { kind: Kind::Full { uses_topic_ids }, reads }
    }

    pub(super) fn incremental(reads: Vec<Read>, session_id: i32, epoch: i32) -> Self {
        Self { kind: Kind::Incremental { session_id, epoch }, reads }
    }

    /// The partitions to read, in the order in which they may take from the request's `max_bytes`.
    #[must_use]
    pub fn partitions(&self) -> &[Read] {
        &self.reads
    }

    /// The empty response for a throttled client. The session is unchanged.
    #[must_use]
    pub fn held_back(self) -> FetchResponse {
        let session_id = match self.kind {
            Kind::Incremental { session_id, .. } => session_id,
            Kind::Sessionless | Kind::Full { .. } => NO_SESSION,
        };
        FetchResponse { session_id, ..FetchResponse::default() }
    }

    /// The response, given what was read of each partition, in the order of
    /// [`Context::partitions`]. Without a session, the response has all of it. In a session, it has
    /// only partitions with records, an error, or a high watermark or log start that the client
    /// does not know yet.
    ///
    /// # Panics
    /// If `data` does not have one entry for each of these partitions.
    pub fn respond(self, cache: &mut SessionCache, data: Vec<PartitionData>, now_ms: i64) -> FetchResponse {
        assert_eq!(data.len(), self.reads.len(), "one result for each partition");
        let (session_id, results) = match self.kind {
            Kind::Sessionless => (NO_SESSION, self.reads.into_iter().zip(data).collect()),
            Kind::Full { uses_topic_ids } => {
                let id = cache.create(&self.reads, &data, uses_topic_ids, now_ms);
                (id, self.reads.into_iter().zip(data).collect())
            }
            Kind::Incremental { session_id, epoch } => match cache.session_mut(session_id) {
                Some(session) if session.epoch != next_epoch(epoch) => {
                    let error_code = ErrorCode::INVALID_FETCH_SESSION_EPOCH;
                    return FetchResponse { error_code, session_id, ..FetchResponse::default() };
                }
                Some(session) => (session_id, session.partitions.changed(self.reads, data)),
                // The session was evicted in the meantime, along with what the client is known to
                // have, so the response has everything. The next request gets an error.
                None => (session_id, self.reads.into_iter().zip(data).collect()),
            },
        };
        FetchResponse { session_id, responses: group_by_topic(results), ..FetchResponse::default() }
    }
}

/// The response data for a partition that could not be read: the error code, no records, and -1 for
/// the offsets, as in Kafka.
#[must_use]
pub fn failed(partition: i32, error_code: ErrorCode) -> PartitionData {
    PartitionData {
        partition_index: partition,
        error_code,
        high_watermark: -1,
        records: Some(Records::default()),
        ..PartitionData::default()
    }
}

/// Groups adjacent partitions of the same topic, preserving the order.
fn group_by_topic(results: Vec<(Read, PartitionData)>) -> Vec<FetchableTopicResponse> {
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut previous_topic = None;
    for (read, data) in results {
        if previous_topic.as_ref() != Some(&read.topic) {
            let (topic, topic_id) = match &read.topic {
                TopicKey::Name(name) => (name.clone(), Uuid::nil()),
                TopicKey::Id(id) => (Str::default(), *id),
            };
            responses.push(FetchableTopicResponse { topic, topic_id, partitions: Vec::new() });
            previous_topic = Some(read.topic);
        }
        if let Some(response) = responses.last_mut() {
            response.partitions.push(data);
        }
    }
    responses
}
