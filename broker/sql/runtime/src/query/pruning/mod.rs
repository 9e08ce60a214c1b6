//! Lets a replica leave out the records that cannot affect a bounded query. Earlier queries have filled its caches.

mod cache;
mod latest;
mod zone_map;

use std::ops::Range;

use bytes::Bytes;
use leat_node::server::Server;
use leat_plan::graph::ScanPruning;
use leat_storage::LogReader;
use prost::Message;

use self::cache::Caches;
use self::latest::LatestRecords;
use self::zone_map::{ValueReader, ZoneMap};
use super::key_index::LogState;
use super::replica::Replica;
use crate::{Error, log};

/// The most that one request reads from the log to fill a cache.
const FILL_BYTES_MAX: u32 = 512 << 10;
const DECOMPRESSED_BYTES_MAX: usize = 2 << 20;

/// The records of a new zone have up to this size, unless one batch is larger.
const ZONE_BYTES: u32 = 64 << 10;

const READ_BYTES_AFTER_SKIP: u32 = 16 << 10;

/// Fewer records than these are not worth a cache.
const CACHED_OFFSETS_MIN: i64 = 64;

const RESTARTS_MAX: u32 = 2;

/// Each request and response has a copy of the value.
const VALUE_BYTES_MAX: usize = 16 << 10;

/// The shares of the caches, as divisors of the memory of the key indexes.
const LATEST_MEMORY_DIVISOR: usize = 2;
const ZONES_MEMORY_DIVISOR: usize = 16;

/// Batches, and the offset to continue from.
type Batches = (Vec<Bytes>, i64);

/// The caches of all partitions on this broker.
#[derive(Debug, Default)]
pub(super) struct PruningCaches {
    latest: Caches<LatestRecords>,
    zones: Caches<ZoneMap>,
}

impl PruningCaches {
    pub(super) fn remove_unused(&self, server: &Server) {
        let unused = (self.latest.take_unused(server), self.zones.take_unused(server));
        if !unused.0.is_empty() {
            tokio::task::spawn_blocking(move || drop(unused));
        }
    }
}

/// A [`ScanPruning`] within a request. A broker of release 0.4.0 ignores it, and returns all records.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Pruning {
    #[prost(bool, tag = "1")]
    needs_only_latest: bool,
    /// The value that has bounds, as JSON.
    #[prost(bytes = "bytes", optional, tag = "2")]
    value: Option<Bytes>,
    #[prost(sint64, tag = "3")]
    min: i64,
    #[prost(sint64, tag = "4")]
    max: i64,
    /// How far the latest records were cached at the previous request.
    #[prost(int64, tag = "5")]
    cached_offset: i64,
    /// How often that has not grown.
    #[prost(uint32, tag = "6")]
    restarts: u32,
    /// Reads start small after a skip, since a single unordered record may have ended it.
    #[prost(uint32, optional, tag = "7")]
    read_bytes: Option<u32>,
}

impl Pruning {
    pub(super) fn new(ScanPruning { needs_only_latest, bounds }: &ScanPruning) -> Option<Pruning> {
        let mut pruning = Pruning { needs_only_latest: *needs_only_latest, ..Pruning::default() };
        if let Some((value, range)) = bounds {
            pruning.value = serde_json::to_vec(value).ok().filter(|it| it.len() <= VALUE_BYTES_MAX).map(Bytes::from);
            (pruning.min, pruning.max) = (*range.start(), *range.end());
        }
        (pruning.needs_only_latest || pruning.value.is_some()).then_some(pruning)
    }

    /// The size of the next read of the log.
    pub(super) fn limit(&self, bytes_max: u32) -> u32 {
        bytes_max.min(self.read_bytes.unwrap_or(u32::MAX))
    }

    /// What the query needs of the first of these offsets; `None` if it has to read the log. The offset stays the same
    /// while a cache is filled.
    pub(super) fn read(
        &mut self,
        replica: &Replica,
        reader: &LogReader,
        offsets: Range<i64>,
        bytes_max: u32,
    ) -> Result<Option<Batches>, Error> {
        let log = LogState::of(&replica.partition);
        if offsets.end > replica.partition.last_stable_offset() {
            return Ok(None);
        }
        let offset = self.skip_zones(replica, reader, log, offsets.clone())?;
        let batches = if offset > offsets.start {
            self.read_bytes = Some(READ_BYTES_AFTER_SKIP / 2);
            Some((Vec::new(), offset))
        } else {
            self.read_bytes = self.read_bytes.and_then(|bytes| bytes.checked_mul(2));
            self.read_latest(replica, reader, log, offsets, self.limit(bytes_max))?
        };
        // A compaction may have removed a tombstone that the cache has not seen.
        Ok(batches.filter(|_| LogState::of(&replica.partition) == log))
    }

    /// The offset of the first zone that may have a value within the bounds.
    fn skip_zones(
        &self,
        replica: &Replica,
        reader: &LogReader,
        log: LogState,
        offsets: Range<i64>,
    ) -> Result<i64, Error> {
        let (caches, bounds, mut offset) = (&replica.pruning_caches.zones, self.min..=self.max, offsets.start);
        let Some(value) = &self.value else { return Ok(offset) };
        let id = (replica.partition.group, value.clone());
        let Some(zones) = caches.get(&id, log) else { return Ok(offset) };
        let (mut values, mut read_bytes) = (None, 0);
        while offset < offsets.end && read_bytes < FILL_BYTES_MAX as usize {
            let known = zones.lock().find(offset);
            let zone = match known {
                Some(zone) => Some(zone),
                None => {
                    let read = read_log(replica, reader, offset..offsets.end, ZONE_BYTES)?;
                    let Some((batches, end_offset)) = read else { break };
                    let bytes: usize = batches.iter().map(Bytes::len).sum();
                    // The last zone is still growing.
                    if end_offset >= offsets.end && bytes < ZONE_BYTES as usize {
                        break;
                    }
                    read_bytes += bytes.max(ZONE_BYTES as usize);
                    let Some(values) = values.get_or_insert_with(|| ValueReader::new(value, &replica.schemas)) else {
                        break;
                    };
                    let zone = values.zone_outside(&bounds, &batches, offset..end_offset)?;
                    zone.inspect(|zone| zones.lock().insert(offset, *zone, replica.partition.log_start()))
                }
            };
            let Some(zone) = zone.filter(|zone| !zone.overlaps(&bounds)) else { break };
            offset = zone.end_offset.min(offsets.end);
        }
        if read_bytes > 0 && offset > offsets.start {
            caches.store(&id, log, &zones, replica.index_bytes_max / ZONES_MEMORY_DIVISOR);
        }
        Ok(offset)
    }

    fn read_latest(
        &mut self,
        replica: &Replica,
        reader: &LogReader,
        log: LogState,
        offsets: Range<i64>,
        bytes_max: u32,
    ) -> Result<Option<Batches>, Error> {
        let (caches, id) = (&replica.pruning_caches.latest, (replica.partition.group, Bytes::new()));
        let is_useful = self.needs_only_latest && offsets.end - offsets.start >= CACHED_OFFSETS_MIN;
        let Some(cache) = is_useful.then(|| caches.get(&id, log)).flatten() else { return Ok(None) };
        let cached_offset = cache.lock().cover(offsets.start, replica.partition.log_start());
        if cached_offset < offsets.end {
            let read = read_log(replica, reader, cached_offset..offsets.end, FILL_BYTES_MAX)?;
            let Some((batches, end_offset)) = read else { return Ok(None) };
            let (mut offset, mut bytes) = (cached_offset, 0);
            for batch in &batches {
                let records = leat_formats::read_records(batch)?;
                let next_offset = records.header().next_offset();
                cache.lock().extend(offset..next_offset, Some(&records))?;
                (offset, bytes) = (next_offset, bytes + records.body().len());
                if bytes >= DECOMPRESSED_BYTES_MAX {
                    break;
                }
            }
            if bytes < DECOMPRESSED_BYTES_MAX {
                cache.lock().extend(offset..end_offset, None)?;
            }
            caches.store(&id, log, &cache, replica.index_bytes_max / LATEST_MEMORY_DIVISOR);
        }
        let cache = cache.lock();
        if cache.end_offset() >= offsets.end {
            return cache.read(offsets, bytes_max as usize);
        }
        self.read_bytes = self.read_bytes.map(|bytes| bytes / 2);
        // The cache can start anew, which must not happen again and again. Two queries can have created it at once.
        self.restarts += u32::from(cache.end_offset() <= self.cached_offset);
        (self.needs_only_latest, self.cached_offset) = (self.restarts <= RESTARTS_MAX, cache.end_offset());
        Ok(self.needs_only_latest.then_some((Vec::new(), offsets.start)))
    }
}

fn read_log(
    replica: &Replica,
    reader: &LogReader,
    offsets: Range<i64>,
    bytes_max: u32,
) -> Result<Option<Batches>, Error> {
    let read = log::committed_batches(&replica.partition, reader, offsets.start, offsets.end, bytes_max)?;
    if replica.partition.log_start() > offsets.start {
        return Err(super::unavailable("its oldest entries are being removed"));
    }
    Ok(read)
}
