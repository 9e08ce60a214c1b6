//! The offset of each key's newest record, so that a query for a few keys reads only their records.
//! An index is a cache that scans fill. No read happens under its lock.

use std::collections::{BTreeMap, HashMap};
use std::ops::{Bound, Range};

use bytes::Bytes;
use leat_node::partition::{LogId, Partition};
use leat_storage::GroupId;
use parking_lot::Mutex;

use super::table::KeyRange;

/// For more keys than these, a scan is used.
pub(super) const LOOKUP_KEYS_MAX: usize = 16_384;

/// The approximate memory of a key, apart from its bytes.
const KEY_OVERHEAD_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct KeyIndexes(Mutex<HashMap<GroupId, KeyIndex>>);

#[derive(Debug, Default)]
struct KeyIndex {
    log_id: LogId,
    /// The offsets that have been indexed.
    covered: Range<i64>,
    newest_offsets: BTreeMap<Box<[u8]>, i64>,
    bytes: usize,
    /// The index alone exceeded the limit of all, so the partition is scanned for each query.
    is_too_large: bool,
}

/// The newest records of the first keys of a range.
#[derive(Debug)]
pub(super) struct Lookup {
    /// In ascending order.
    pub(super) offsets: Vec<i64>,
    /// The records from this offset on are not indexed.
    pub(super) end_offset: i64,
    /// Set if the range has further keys.
    pub(super) last_key: Option<Bytes>,
}

impl KeyIndexes {
    /// Finds the records from `offset` on; `None` if they have to be scanned.
    pub(super) fn find(&self, partition: &Partition, range: &KeyRange, offset: i64) -> Option<Lookup> {
        let indexes = self.0.lock();
        let index = indexes
            .get(&partition.group)
            .filter(|it| it.log_id == partition.log_id() && it.covered.contains(&offset))?;
        let from = (Bound::Included(&range.prefix[..]), Bound::Unbounded);
        let mut keys = index.newest_offsets.range::<[u8], _>(from).take_while(|(key, _)| range.contains(key));
        let found: Vec<_> = keys.by_ref().take(range.keys_max.map_or(LOOKUP_KEYS_MAX, |max| max as usize)).collect();
        let last_key = keys.next().and(found.last()).map(|(key, _)| Bytes::copy_from_slice(key));
        if last_key.is_some() && range.keys_max.is_none() {
            return None;
        }
        let mut offsets: Vec<i64> = found.into_iter().map(|(_, at)| *at).filter(|at| *at >= offset).collect();
        offsets.sort_unstable();
        Some(Lookup { offsets, end_offset: index.covered.end, last_key })
    }

    /// Adds the keys and offsets of all records within `scanned`, if those follow the indexed ones.
    /// Beyond `bytes_max`, the indexes of the other partitions are evicted.
    pub(super) fn extend(&self, partition: &Partition, scanned: Range<i64>, keys: Vec<(Bytes, i64)>, bytes_max: usize) {
        let (mut indexes, log_id, log_start) = (self.0.lock(), partition.log_id(), partition.log_start());
        let index = indexes.entry(partition.group).or_default();
        if index.log_id != log_id || index.covered.start > log_start {
            *index = KeyIndex { log_id, ..KeyIndex::default() };
        }
        if index.covered.start < log_start {
            index.covered = log_start..index.covered.end.max(log_start);
            index.newest_offsets.retain(|_, offset| *offset >= log_start);
            index.bytes = index.newest_offsets.keys().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum();
        }
        if index.is_too_large || !scanned.contains(&index.covered.end) {
            return;
        }
        for (key, offset) in keys {
            if index.newest_offsets.insert(key[..].into(), offset).is_none() {
                index.bytes += key.len() + KEY_OVERHEAD_BYTES;
            }
        }
        index.covered.end = scanned.end;
        if index.bytes > bytes_max {
            *index = KeyIndex { log_id, is_too_large: true, ..KeyIndex::default() };
        }
        if indexes.values().map(|index| index.bytes).sum::<usize>() > bytes_max {
            indexes.retain(|group, index| *group == partition.group || index.is_too_large);
        }
    }
}
