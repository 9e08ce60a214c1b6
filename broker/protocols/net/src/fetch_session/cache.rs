//! The fetch sessions of one shard, and their eviction.

use std::any::Any;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use leat_protocol::ErrorCode;
use leat_protocol::messages::fetch::FetchRequest;

use super::context::{Context, Read, ReadResult, TopicKey};
use super::partitions::Partitions;
use super::{FINAL_EPOCH, INITIAL_EPOCH, NO_SESSION, TOPIC_ID_VERSION, next_epoch};

/// A new session may evict any session that was not used for this long. It may also evict one that
/// was created this long ago, if it has at least as many partitions. As in Kafka.
const EVICTION_AGE_MS: i64 = 120_000;

/// The maximum number of partitions in all sessions of a cache, about 200 bytes each. Kafka has no
/// such limit, so its clients can make it cache any number.
const PARTITIONS_MAX: usize = 1 << 18;

/// A full fetch preallocates for at most this many partitions, since it may list duplicates.
const PREALLOCATED_MAX: usize = 4096;

#[derive(Debug)]
pub(super) struct Session {
    /// The epoch of the next request.
    pub(super) epoch: i32,
    pub(super) partitions: Partitions,
    /// See [`Context::watcher`]. The wrapper keeps the public [`SessionCache`] unwind safe.
    pub(super) watcher: AssertUnwindSafe<Option<Arc<dyn Any + Send + Sync>>>,
    uses_topic_ids: bool,
    created_ms: i64,
    last_used_ms: i64,
    /// The partition count under which the session is indexed in `SessionCache::by_size`.
    size: usize,
}

/// Fetch sessions of one shard.
#[derive(Debug)]
pub struct SessionCache {
    sessions: HashMap<i32, Session>,
    /// `(last_used_ms, session id)` of each session, least recently used first.
    by_last_use: BTreeSet<(i64, i32)>,
    /// `(partition count, session id)` of the sessions that were older than `EVICTION_AGE_MS` when
    /// they were last used, smallest first.
    by_size: BTreeSet<(usize, i32)>,
    partition_count: usize,
    sessions_max: usize,
    partitions_max: usize,
    id_generator: IdGenerator,
}

impl SessionCache {
    /// The cache of shard `shard` of `shards`, with its share of `slots`
    /// (`max.incremental.fetch.session.cache.slots`). `seed` must be random: a session is
    /// identified by its id alone, so ids must not be guessable.
    #[must_use]
    pub fn new(shard: usize, shards: usize, slots: usize, seed: u64) -> Self {
        Self {
            sessions: HashMap::new(),
            by_last_use: BTreeSet::new(),
            by_size: BTreeSet::new(),
            partition_count: 0,
            sessions_max: slots.div_ceil(shards.max(1)),
            partitions_max: PARTITIONS_MAX,
            id_generator: IdGenerator::new(shard, shards, seed),
        }
    }

    /// Starts a fetch. An error applies to the whole response, whose session id is then 0.
    pub fn begin(&mut self, request: &FetchRequest, version: i16, now_ms: i64) -> Result<Context, ErrorCode> {
        let uses_topic_ids = version >= TOPIC_ID_VERSION;
        match request.session_epoch {
            INITIAL_EPOCH => {
                self.remove(request.session_id);
                Ok(Context::full(full_fetch_reads(request, uses_topic_ids), uses_topic_ids))
            }
            FINAL_EPOCH => {
                self.remove(request.session_id);
                Ok(Context::sessionless(full_fetch_reads(request, uses_topic_ids)))
            }
            _ => self.incremental_fetch(request, uses_topic_ids, now_ms),
        }
    }

    /// Number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Number of partitions in all sessions.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.partition_count
    }

    pub(super) fn session_mut(&mut self, id: i32) -> Option<&mut Session> {
        self.sessions.get_mut(&id)
    }

    /// Creates a session for a full fetch whose response has all of `results`. Returns its id, or
    /// `NO_SESSION`.
    pub(super) fn create(&mut self, results: &[ReadResult], uses_topic_ids: bool, now_ms: i64) -> i32 {
        if !self.evict_to_fit(results.len(), now_ms) {
            return NO_SESSION;
        }
        let mut partitions = Partitions::default();
        for ReadResult { read, .. } in results {
            partitions.set(read.clone());
        }
        partitions.mark_sent(results);
        let session = Session {
            epoch: next_epoch(INITIAL_EPOCH),
            size: partitions.len(),
            partitions,
            watcher: AssertUnwindSafe(None),
            uses_topic_ids,
            created_ms: now_ms,
            last_used_ms: now_ms,
        };
        let id = loop {
            let id = self.id_generator.next_id();
            if let Entry::Vacant(vacant) = self.sessions.entry(id) {
                self.partition_count += session.size;
                vacant.insert(session);
                break id;
            }
        };
        self.by_last_use.insert((now_ms, id));
        id
    }

    /// Handles an incremental fetch request.
    fn incremental_fetch(
        &mut self,
        request: &FetchRequest,
        uses_topic_ids: bool,
        now_ms: i64,
    ) -> Result<Context, ErrorCode> {
        let id = request.session_id;
        let Some(session) = self.sessions.get_mut(&id) else {
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        };
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        let session_partitions_max = self.partitions_max - (self.partition_count - session.size);
        for (topic, requested) in requested_partitions(request, uses_topic_ids) {
            session.partitions.set(Read::new(topic, requested));
            if session.partitions.len() > session_partitions_max {
                // The client then starts over with a full fetch, and gets no session if the cache
                // is still full.
                self.remove(id);
                return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
            }
        }
        for topic in &request.forgotten_topics_data {
            let key = topic_key(uses_topic_ids, &topic.topic, topic.topic_id);
            for &partition in &topic.partitions {
                session.partitions.remove(&key, partition);
            }
        }
        if session.partitions.is_empty() {
            self.remove(id);
            return Ok(Context::sessionless(Vec::new()));
        }
        session.epoch = next_epoch(session.epoch);
        let (positions, reads) = session.partitions.active();
        self.touch(id, now_ms);
        Ok(Context::incremental(positions, reads, id, request.session_epoch))
    }

    fn touch(&mut self, id: i32, now_ms: i64) {
        let Some(session) = self.sessions.get_mut(&id) else {
            return;
        };
        self.by_last_use.remove(&(session.last_used_ms, id));
        self.by_size.remove(&(session.size, id));
        self.partition_count -= session.size;
        session.last_used_ms = now_ms;
        session.size = session.partitions.len();
        self.partition_count += session.size;
        self.by_last_use.insert((now_ms, id));
        if now_ms - session.created_ms > EVICTION_AGE_MS {
            self.by_size.insert((session.size, id));
        }
    }

    fn remove(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.by_last_use.remove(&(session.last_used_ms, id));
            self.by_size.remove(&(session.size, id));
            self.partition_count -= session.size;
        }
    }

    /// Evicts sessions until a new session with `size` partitions fits. Returns false if the
    /// remaining sessions may not be evicted.
    fn evict_to_fit(&mut self, size: usize, now_ms: i64) -> bool {
        if size > self.partitions_max || self.sessions_max == 0 {
            return false;
        }
        while self.sessions.len() >= self.sessions_max || self.partition_count + size > self.partitions_max {
            match self.eviction_candidate(size, now_ms) {
                Some(id) => self.remove(id),
                None => return false,
            }
        }
        true
    }

    fn eviction_candidate(&self, new_size: usize, now_ms: i64) -> Option<i32> {
        let stale = self
            .by_last_use
            .first()
            .filter(|(last_used_ms, _)| now_ms - last_used_ms > EVICTION_AGE_MS)
            .map(|&(_, id)| id);
        stale
            .or_else(|| self.by_size.first().filter(|(existing_size, _)| *existing_size <= new_size).map(|&(_, id)| id))
    }

    #[cfg(test)]
    pub(super) fn set_partitions_max(&mut self, partitions_max: usize) {
        self.partitions_max = partitions_max;
    }

    #[cfg(test)]
    pub(super) fn set_epoch(&mut self, id: i32, epoch: i32) {
        if let Some(session) = self.session_mut(id) {
            session.epoch = epoch;
        }
    }
}

fn topic_key(uses_topic_ids: bool, name: &leat_protocol::Str, id: leat_protocol::Uuid) -> TopicKey {
    if uses_topic_ids { TopicKey::Id(id) } else { TopicKey::Name(name.clone()) }
}

/// The partitions that a request lists.
fn requested_partitions(
    request: &FetchRequest,
    uses_topic_ids: bool,
) -> impl Iterator<Item = (TopicKey, &leat_protocol::messages::fetch::FetchPartition)> {
    request.topics.iter().flat_map(move |topic| {
        let key = topic_key(uses_topic_ids, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |requested_partitions| (key.clone(), requested_partitions))
    })
}

/// The partitions of a full fetch, deduplicated. If one is listed twice, the last entry wins, at
/// the position of the first.
fn full_fetch_reads(request: &FetchRequest, uses_topic_ids: bool) -> Vec<Read> {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>().min(PREALLOCATED_MAX);
    let mut reads: Vec<Read> = Vec::with_capacity(count);
    let mut positions: HashMap<(TopicKey, i32), usize> = HashMap::with_capacity(count);
    for (topic, requested) in requested_partitions(request, uses_topic_ids) {
        let read = Read::new(topic, requested);
        match positions.entry((read.topic.clone(), read.partition)) {
            Entry::Occupied(position) => reads[*position.get()] = read,
            Entry::Vacant(position) => {
                position.insert(reads.len());
                reads.push(read);
            }
        }
    }
    reads
}

/// Generates session ids: positive, random, from the shard's range.
#[derive(Debug)]
struct IdGenerator {
    first_id: i32,
    id_count: u64,
    rng_state: u64,
}

impl IdGenerator {
    fn new(shard: usize, shards: usize, seed: u64) -> Self {
        let shards = shards.clamp(1, 1 << 16) as u64;
        let id_count = (i32::MAX as u64) / shards;
        let first_id = 1 + (shard as u64 % shards) * id_count;
        Self { first_id: i32::try_from(first_id).unwrap_or(1), id_count, rng_state: seed }
    }

    /// SplitMix64 (Steele, Lea and Flood, 2014).
    fn next_id(&mut self) -> i32 {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.rng_state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^= z >> 31;
        self.first_id + i32::try_from(z % self.id_count).unwrap_or(0)
    }
}
