//! The offset of each key's newest record and, while memory lasts, the record itself, so that a query
//! for a few keys reads little or nothing. An index is a cache that scans fill. No read happens under
//! its lock.

mod columns;
mod entries;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use leat_node::clock::now_ms;
use leat_node::partition::{LogId, Partition};
use leat_node::server::Server;
use leat_storage::GroupId;
use parking_lot::RwLock;
use prost::Message as _;

pub use self::columns::KeyColumns;
pub(super) use self::columns::KeyDecoder;
use self::entries::{Entries, Entry};
use super::table::{KeyRange, KeyedRecord};

/// For more keys than these, a scan is used.
pub(super) const LOOKUP_KEYS_MAX: usize = 16_384;

/// More or larger records than these are read from the log.
pub(super) const CACHED_RECORDS_MAX: usize = 64;
const CACHED_RECORD_BYTES_MAX: usize = 4 << 10;

/// After these times without use, an index yields its records to other indexes, and is removed.
const RECORDS_IDLE_MS: i64 = 60_000;
const INDEX_IDLE_MS: i64 = 3_600_000;

/// A partition, and the columns by which its keys are decoded, if any.
type IndexId = (GroupId, Bytes);

#[derive(Debug, Default)]
pub(super) struct KeyIndexes(RwLock<HashMap<IndexId, KeyIndex>>);

#[derive(Debug, Default)]
struct KeyIndex {
    log: LogState,
    /// The offsets that have been indexed.
    covered: Range<i64>,
    entries: Entries,
    has_records: bool,
    /// The keys of its topic exceeded the limit of all, so the partition is scanned for each query.
    is_too_large: bool,
    used_at_ms: AtomicI64,
}

/// What changes when a log loses records other than at its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LogState {
    id: LogId,
    clean_end: i64,
}

impl LogState {
    pub(super) fn of(partition: &Partition) -> LogState {
        LogState { id: partition.log_id(), clean_end: partition.reader().map_or(0, |reader| reader.clean_end()) }
    }
}

/// A record that a read has seen.
#[derive(Debug)]
pub(super) struct IndexRecord {
    pub(super) key: Vec<u8>,
    key_start: usize,
    offset: i64,
    record: Vec<u8>,
}

impl IndexRecord {
    /// `values` is the result of [`KeyDecoder::decode`], or empty.
    pub(super) fn new(mut values: Vec<u8>, offset: i64, mut record: KeyedRecord) -> IndexRecord {
        let key_start = values.len();
        values.append(&mut record.key);
        let record = if record.encoded_len() <= CACHED_RECORD_BYTES_MAX { record.encode_to_vec() } else { Vec::new() };
        IndexRecord { key: values, key_start, offset, record }
    }
}

/// What a read contributes to an index.
#[derive(Debug)]
pub(super) struct IndexUpdate {
    /// As of before the read.
    pub(super) log: LogState,
    /// The offsets that `records` has completely. `None` if they were found through the index.
    pub(super) scanned: Option<Range<i64>>,
    pub(super) records: Vec<IndexRecord>,
}

/// The newest records of the first keys of a range.
#[derive(Debug)]
pub(super) struct Lookup {
    /// In ascending order.
    pub(super) offsets: Vec<i64>,
    /// Set if the index has them all.
    pub(super) records: Option<Vec<KeyedRecord>>,
    /// The records from this offset on are not indexed.
    pub(super) end_offset: i64,
    /// Set if the range has further keys.
    pub(super) last_key: Option<Bytes>,
}

fn index_id(partition: &Partition, range: &KeyRange) -> IndexId {
    (partition.group, range.columns.as_ref().map(|columns| columns.source.clone()).unwrap_or_default())
}

impl KeyIndex {
    /// Compaction beyond the indexed offsets can remove a tombstone that the index has not seen.
    fn is_valid(&self, log: LogState) -> bool {
        self.log.id == log.id && (self.log.clean_end == log.clean_end || self.covered.end >= log.clean_end)
    }

    fn idle_ms(&self) -> i64 {
        now_ms() - self.used_at_ms.load(Relaxed)
    }

    fn find(&self, log: LogState, range: &KeyRange, offset: i64, cut: Option<i64>, keys_max: usize) -> Option<Lookup> {
        if !self.is_valid(log) || !self.covered.contains(&offset) {
            return None;
        }
        self.used_at_ms.store(now_ms(), Relaxed);
        let prefix: &[u8] = range.columns.as_ref().map_or(&range.prefix, |columns| &columns.prefix);
        let unreadable = range.columns.iter().flat_map(|_| self.entries.with_prefix(&[columns::UNREADABLE]));
        let mut keys = self.entries.with_prefix(prefix).take_while(|entry| range.contains(entry.key)).chain(unreadable);
        let mut found: Vec<_> = keys.by_ref().take(range.keys_max.map_or(keys_max, |max| max as usize)).collect();
        let last_key = keys.next().and(found.last()).map(|entry| Bytes::copy_from_slice(entry.key));
        if last_key.is_some() && range.keys_max.is_none() {
            return None;
        }
        found.retain(|entry| entry.offset >= offset);
        found.sort_unstable_by_key(|entry| entry.offset);
        // Another query may have indexed records after the cut.
        let end_offset = self.covered.end.min(cut.unwrap_or(i64::MAX));
        if found.last().is_some_and(|entry| entry.offset >= end_offset) {
            return None;
        }
        let record_of = |entry: &Entry<'_>| {
            let mut record = KeyedRecord::decode(entry.record).ok().filter(|_| !entry.record.is_empty())?;
            record.key = entry.key[entry.key_start..].to_vec();
            Some(record)
        };
        let records = if found.len() <= CACHED_RECORDS_MAX { found.iter().map(record_of).collect() } else { None };
        let offsets = found.iter().map(|entry| entry.offset).collect();
        Some(Lookup { offsets, records, end_offset, last_key })
    }

    fn update(&mut self, IndexUpdate { log, scanned, records }: IndexUpdate, log_start: i64, keeps_records: bool) {
        if !self.is_valid(log) || self.covered.start > log_start {
            *self = KeyIndex::default();
        }
        (self.log, self.used_at_ms) = (log, now_ms().into());
        if self.covered.start < log_start {
            self.covered = log_start..self.covered.end.max(log_start);
            self.entries.shrink(log_start, true);
        }
        match &scanned {
            Some(scanned) if scanned.contains(&self.covered.end) => self.covered.end = scanned.end,
            None if keeps_records => {}
            _ => return,
        }
        self.has_records |= keeps_records;
        for IndexRecord { key, key_start, offset, record } in records {
            if scanned.is_some() || self.entries.with_prefix(&key).next().is_some_and(|it| it.offset == offset) {
                let record: &[u8] = if keeps_records { &record } else { &[] };
                self.entries.insert(Entry { key: &key, key_start, offset, record });
            }
        }
    }

    fn drop_records(&mut self) {
        if std::mem::take(&mut self.has_records) {
            self.entries.shrink(self.covered.start, false);
        }
    }
}

fn total_bytes(indexes: &HashMap<IndexId, KeyIndex>) -> usize {
    indexes.iter().map(|((_, source), index)| source.len() + index.entries.memory_bytes()).sum()
}

impl KeyIndexes {
    /// Finds the records from `offset` on, and before the offset `cut`; `None` if they have to be scanned.
    pub(super) fn find(
        &self,
        partition: &Partition,
        range: &KeyRange,
        offset: i64,
        cut: Option<i64>,
    ) -> Option<Lookup> {
        self.0.read().get(&index_id(partition, range))?.find(
            LogState::of(partition),
            range,
            offset,
            cut,
            LOOKUP_KEYS_MAX,
        )
    }

    /// The records of a lookup, if the index has them and reaches `end_offset`. Never blocks.
    pub(super) fn cached(&self, partition: &Partition, range: &KeyRange, end_offset: i64) -> Option<Vec<KeyedRecord>> {
        let (indexes, log) = (self.0.try_read()?, LogState::of(partition));
        let index = indexes.get(&index_id(partition, range)).filter(|_| !partition.awaits_oldest_segments())?;
        let lookup = index.find(log, range, partition.log_start(), None, CACHED_RECORDS_MAX)?;
        lookup.records.filter(|_| lookup.end_offset >= end_offset.max(log.clean_end))
    }

    /// Whether records may be added. The last quarter of the memory is left to keys.
    pub(super) fn accepts_records(&self, bytes_max: usize) -> bool {
        let is_idle = |index: &KeyIndex| index.has_records && index.idle_ms() > RECORDS_IDLE_MS;
        let has_space = || total_bytes(&self.0.read()) < bytes_max / 4 * 3;
        if !has_space() && self.0.read().values().any(is_idle) {
            self.0.write().values_mut().filter(|index| is_idle(index)).take(1).for_each(KeyIndex::drop_records);
        }
        has_space()
    }

    /// Applies a read. Beyond `bytes_max`, records are evicted first, and then the indexes of other
    /// topics, each in the order of their last use.
    pub(super) fn update(&self, partition: &Partition, range: &KeyRange, update: IndexUpdate, bytes_max: usize) {
        let keeps_records = range.is_lookup() && self.accepts_records(bytes_max);
        let (mut indexes, id) = (self.0.write(), index_id(partition, range));
        let index = indexes.entry(id.clone()).or_default();
        index.is_too_large &= index.idle_ms() < INDEX_IDLE_MS;
        if index.is_too_large || update.log != LogState::of(partition) {
            return;
        }
        index.update(update, partition.log_start(), keeps_records);
        while total_bytes(&indexes) > bytes_max {
            if let Some(index) = indexes.values_mut().filter(|it| it.has_records).max_by_key(|it| it.idle_ms()) {
                index.drop_records();
                continue;
            }
            let others = indexes.iter().filter(|(other, _)| other.0.topic_id != id.0.topic_id || other.1 != id.1);
            let Some(oldest) = others.max_by_key(|(_, index)| index.idle_ms()).map(|(other, _)| other.clone()) else {
                indexes.insert(id, KeyIndex { is_too_large: true, used_at_ms: now_ms().into(), ..KeyIndex::default() });
                return;
            };
            indexes.remove(&oldest);
        }
    }

    /// Frees idle indexes, and those of partitions that are gone. Does nothing during an update.
    pub(super) fn remove_unused(&self, server: &Server) {
        if let Some(mut indexes) = self.0.try_write() {
            indexes
                .retain(|(group, _), index| server.partition_of(*group).is_some() && index.idle_ms() < INDEX_IDLE_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_takes_no_record_after_its_cut_from_the_index() {
        let record = |(offset, key): (i64, &str)| {
            let mut record = KeyedRecord::default();
            record.key = key.into();
            IndexRecord::new(Vec::new(), offset, record)
        };
        let (mut index, log) = (KeyIndex::default(), LogState::default());
        let records = (0..).zip(["a", "b", "c", "b"]).map(record).collect();
        index.update(IndexUpdate { log, scanned: Some(0..4), records }, 0, false);
        let find = |range: &KeyRange, cut| index.find(log, range, 0, cut, 10).map(|it| (it.offsets, it.end_offset));
        let first_keys = |count: u32| KeyRange { keys_max: Some(count), ..KeyRange::default() };
        assert_eq!(find(&first_keys(3), Some(4)), Some((vec![0, 2, 3], 4)));
        assert_eq!(find(&first_keys(3), Some(3)), None);
        assert_eq!(find(&first_keys(1), Some(3)), Some((vec![0], 3)));
        let lookup = KeyRange { prefix: "b".into(), ..KeyRange::default() };
        assert_eq!((find(&lookup, Some(3)), find(&lookup, None)), (None, Some((vec![3], 4))));
    }
}
