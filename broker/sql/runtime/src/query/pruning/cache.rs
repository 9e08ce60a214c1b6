//! Caches of partitions within a limit on their memory. Each has its own lock, under which nothing is read from a log.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_node::server::Server;
use leat_storage::GroupId;
use parking_lot::Mutex;

use crate::query::key_index::LogState;

/// After these times without use, a cache is the first to be evicted, and is removed.
const IDLE_TIME: Duration = Duration::from_secs(300);
const UNUSED_TIME: Duration = Duration::from_secs(3600);

/// How long a cache that was evicted while in use is not filled again.
const BACKOFF: Duration = Duration::from_secs(600);

/// A partition, and what is cached of it.
type CacheId = (GroupId, Bytes);

pub(super) trait Cache: Default {
    /// Filling it in vain is costly, and a partition has only one.
    const HAS_BACKOFF: bool;

    fn memory_bytes(&self) -> usize;

    /// The number of offsets that it saves a query from reading.
    fn saved_offsets(&self) -> u64;
}

#[derive(Debug, Default)]
pub(super) struct Caches<T>(Mutex<HashMap<CacheId, Entry<T>>>);

#[derive(Debug)]
struct Entry<T> {
    /// `None` during the backoff.
    cache: Option<Arc<Mutex<T>>>,
    log: LogState,
    used_at: Instant,
    bytes: usize,
    saved_offsets: u64,
}

impl<T: Cache> Caches<T> {
    /// The cache of a log in this state, which may be empty; `None` if there is no memory for it. The caller passes
    /// one that it has changed to [`Caches::store`].
    pub(super) fn get(&self, id: &CacheId, log: LogState) -> Option<Arc<Mutex<T>>> {
        let mut entries = self.0.lock();
        match entries.get_mut(id).filter(|entry| entry.log == log) {
            Some(entry) if entry.cache.is_some() => {
                entry.used_at = Instant::now();
                entry.cache.clone()
            }
            Some(entry) if entry.used_at.elapsed() < BACKOFF => None,
            _ => Some(Arc::default()),
        }
    }

    /// Keeps a cache, unless another query has stored one first. Beyond `bytes_max`, those are evicted that save the least
    /// for their size.
    pub(super) fn store(&self, id: &CacheId, log: LogState, cache: &Arc<Mutex<T>>, bytes_max: usize) {
        let (bytes, saved_offsets) = {
            let cache = cache.lock();
            (size_of::<(CacheId, Entry<T>, T)>() + id.1.len() + cache.memory_bytes(), cache.saved_offsets())
        };
        // Declared first, so that they are freed without the lock.
        let mut removed = Vec::new();
        let mut entries = self.0.lock();
        let is_taken = |entry: &Entry<T>| match &entry.cache {
            Some(other) => !Arc::ptr_eq(other, cache),
            None => entry.used_at.elapsed() < BACKOFF,
        };
        if entries.get(id).is_some_and(|entry| entry.log == log && is_taken(entry)) {
            return;
        }
        let entry = Entry { cache: Some(cache.clone()), log, used_at: Instant::now(), bytes, saved_offsets };
        removed.extend(entries.insert(id.clone(), entry));
        let mut bytes: usize = entries.values().map(|entry| entry.bytes).sum();
        while bytes > bytes_max {
            let is_used = |entry: &Entry<T>| entry.used_at.elapsed() < IDLE_TIME;
            let benefit =
                |entry: &Entry<T>| (is_used(entry), (u128::from(entry.saved_offsets) << 32) / entry.bytes as u128);
            let filled = entries.iter().filter(|(_, entry)| entry.bytes > 0);
            let Some(id) = filled.min_by_key(|(_, entry)| benefit(entry)).map(|(id, _)| id.clone()) else { break };
            let Some(entry) = entries.remove(&id) else { break };
            bytes -= entry.bytes;
            if T::HAS_BACKOFF && is_used(&entry) {
                entries.insert(id, Entry { cache: None, bytes: 0, ..entry });
            }
            removed.push(entry);
        }
    }

    /// Removes the unused caches, and those of partitions that are gone. Freeing them can take long.
    pub(super) fn take_unused(&self, server: &Server) -> Vec<Arc<Mutex<T>>> {
        let is_unused = |(group, _): &CacheId, entry: &mut Entry<T>| {
            server.partition_of(*group).is_none() || entry.used_at.elapsed() > UNUSED_TIME
        };
        self.0.lock().extract_if(is_unused).filter_map(|(_, entry)| entry.cache).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Cache for (usize, u64) {
        const HAS_BACKOFF: bool = true;

        fn memory_bytes(&self) -> usize {
            self.0
        }

        fn saved_offsets(&self) -> u64 {
            self.1
        }
    }

    #[test]
    fn the_cache_that_saves_least_is_evicted_and_not_filled_again() {
        let (caches, log) = (Caches::<(usize, u64)>::default(), LogState::default());
        let id = |partition| (GroupId { topic_id: Default::default(), partition }, Bytes::new());
        for (partition, size) in [(0, (4_000, 100)), (1, (4_000, 10)), (2, (4_000, 1_000))] {
            let cache = caches.get(&id(partition), log).unwrap();
            *cache.lock() = size;
            caches.store(&id(partition), log, &cache, 10_000);
        }
        let saved = [0, 1, 2].map(|partition| caches.get(&id(partition), log).map(|cache| cache.lock().1));
        assert_eq!(saved, [Some(100), None, Some(1_000)]);
    }
}
