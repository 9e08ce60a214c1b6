//! One fetch: the partitions that it reads, and which of their data goes into its response.

use std::any::Any;
use std::sync::Arc;

use leat_protocol::messages::fetch::{FetchPartition, FetchResponse, FetchableTopicResponse, PartitionData};
use leat_protocol::{ErrorCode, Records, Str, Uuid};

use super::cache::{Session, SessionCache};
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

/// What was read of one partition.
#[doc(hidden)]
#[derive(Debug)]
pub struct ReadResult {
    /// Identifies the partition within its fetch or session, and orders it.
    pub position: u64,
    pub read: Read,
    pub data: PartitionData,
    /// Another read would return the same and no records, until the watcher sees a change.
    pub is_idle: bool,
}

/// A fetch between its request and its response. It does not borrow the cache, so it can be held
/// while the fetch waits for records.
#[derive(Debug)]
pub struct Context {
    kind: Kind,
    positions: Vec<u64>,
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
        Self { kind: Kind::Sessionless, positions: (0..reads.len() as u64).collect(), reads }
    }

    pub(super) fn full(reads: Vec<Read>, uses_topic_ids: bool) -> Self {
        Self { kind: Kind::Full { uses_topic_ids }, ..Self::sessionless(reads) }
    }

    pub(super) fn incremental(positions: Vec<u64>, reads: Vec<Read>, session_id: i32, epoch: i32) -> Self {
        Self { kind: Kind::Incremental { session_id, epoch }, positions, reads }
    }

    /// The partitions to read, in the order in which they may take from the request's `max_bytes`.
    #[must_use]
    pub fn partitions(&self) -> &[Read] {
        &self.reads
    }

    /// Moves [`Context::partitions`] out, with their positions.
    #[doc(hidden)]
    pub fn take_partitions(&mut self) -> impl Iterator<Item = (u64, Read)> + use<> {
        std::mem::take(&mut self.positions).into_iter().zip(std::mem::take(&mut self.reads))
    }

    /// Whether the fetch continues a session, and so may have idle partitions.
    #[doc(hidden)]
    #[must_use]
    pub fn is_incremental(&self) -> bool {
        matches!(self.kind, Kind::Incremental { .. })
    }

    /// The caller's state that watches the idle partitions. Unless the session has a valid one, this
    /// creates one and activates all partitions.
    #[doc(hidden)]
    pub fn watcher<W: Any + Send + Sync>(
        &mut self,
        cache: &mut SessionCache,
        is_valid: impl FnOnce(&W) -> bool,
        create: impl FnOnce() -> W,
    ) -> Arc<W> {
        let Some(session) = self.session(cache) else { return Arc::new(create()) };
        let existing = session.watcher.0.clone().and_then(|watcher| watcher.downcast::<W>().ok());
        existing.filter(|watcher| is_valid(watcher)).unwrap_or_else(|| {
            let watcher = Arc::new(create());
            session.watcher.0 = Some(watcher.clone());
            session.partitions.activate_all();
            (self.positions, self.reads) = session.partitions.active();
            watcher
        })
    }

    /// Returns the partition at a position if it was idle. Fails if the session was evicted, or a
    /// later fetch has superseded this one.
    #[doc(hidden)]
    pub fn activate(&self, cache: &mut SessionCache, position: u64) -> Result<Option<Read>, ErrorCode> {
        Ok(self.session(cache).ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?.partitions.activate(position))
    }

    fn session<'a>(&self, cache: &'a mut SessionCache) -> Option<&'a mut Session> {
        let Kind::Incremental { session_id, epoch } = self.kind else { return None };
        cache.session_mut(session_id).filter(|session| session.epoch == next_epoch(epoch))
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
    pub fn respond(mut self, cache: &mut SessionCache, data: Vec<PartitionData>, now_ms: i64) -> FetchResponse {
        assert_eq!(data.len(), self.reads.len(), "one result for each partition");
        let to_result = |((position, read), data)| ReadResult { position, read, data, is_idle: false };
        let results = self.take_partitions().zip(data).map(to_result).collect();
        self.respond_with(cache, results, now_ms)
    }

    /// Like [`Context::respond`], for the taken and the activated partitions, ordered by position.
    #[doc(hidden)]
    pub fn respond_with(self, cache: &mut SessionCache, mut results: Vec<ReadResult>, now_ms: i64) -> FetchResponse {
        let session_id = match self.kind {
            Kind::Sessionless => NO_SESSION,
            Kind::Full { uses_topic_ids } => cache.create(&results, uses_topic_ids, now_ms),
            Kind::Incremental { session_id, epoch } => match cache.session_mut(session_id) {
                Some(session) if session.epoch != next_epoch(epoch) => {
                    let error_code = ErrorCode::INVALID_FETCH_SESSION_EPOCH;
                    return FetchResponse { error_code, session_id, ..FetchResponse::default() };
                }
                Some(session) => {
                    results.retain(|result| session.partitions.update(result));
                    session_id
                }
                // The session was evicted in the meantime, along with what the client is known to
                // have, so the response has everything. The next request gets an error.
                None => session_id,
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
fn group_by_topic(results: Vec<ReadResult>) -> Vec<FetchableTopicResponse> {
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut previous_topic = None;
    for ReadResult { read, data, .. } in results {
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
