//! A compacted copy of a range of a log: the latest record of each key, tombstones included.
//!
//! Concurrent queries end at different offsets, so it also keeps the records that were replaced last.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use leat_protocol::records::{Builder, Compression, Header, RecordIter, set_base_offset};

use super::Batches;
use super::cache::Cache;
use crate::Error;

/// Replaced records are kept up to this size, or a quarter of that of all records.
const REPLACED_BYTES_MIN: usize = 256 << 10;

/// The approximate memory of a record in the maps and the allocator, apart from its bytes.
const RECORD_OVERHEAD_BYTES: usize = 200;

const NOT_REPLACED: i64 = i64::MAX;

#[derive(Debug)]
struct CachedRecord {
    key: Option<Arc<[u8]>>,
    value: Option<Box<[u8]>>,
    headers: Box<[Header]>,
    timestamp: i64,
    /// The offset of the next record of its key.
    replaced_at: i64,
}

impl CachedRecord {
    fn memory_bytes(&self) -> usize {
        let bytes = Builder::record_size(self.key.as_deref(), self.value.as_deref(), &self.headers);
        RECORD_OVERHEAD_BYTES + size_of_val(&*self.headers) + bytes
    }
}

#[derive(Debug, Default)]
pub(super) struct LatestRecords {
    covered: Range<i64>,
    /// A query that ends before this offset needs a record that is no longer kept.
    end_offset_min: i64,
    records: BTreeMap<i64, CachedRecord>,
    latest_offsets: HashMap<Arc<[u8]>, i64>,
    /// The offsets and sizes of the replaced records, in the order of their successors.
    replaced: VecDeque<(i64, usize)>,
    bytes: usize,
    replaced_bytes: usize,
}

impl Cache for LatestRecords {
    const HAS_BACKOFF: bool = true;

    fn memory_bytes(&self) -> usize {
        self.bytes
    }

    fn saved_offsets(&self) -> u64 {
        (self.covered.end - self.covered.start).unsigned_abs().saturating_sub(self.records.len() as u64)
    }
}

impl LatestRecords {
    pub(super) fn end_offset(&self) -> i64 {
        self.covered.end
    }

    /// Prepares for a query that starts at `offset`, and returns the offset of the next record to add.
    pub(super) fn cover(&mut self, offset: i64, log_start: i64) -> i64 {
        if offset < self.covered.start || self.covered.end < log_start || self.covered.is_empty() {
            *self = LatestRecords { covered: offset..offset, ..LatestRecords::default() };
        }
        while let Some(first) = self.records.first_entry().filter(|first| *first.key() < log_start) {
            let record = first.remove();
            self.bytes -= record.memory_bytes();
            if let Some(key) = record.key.filter(|_| record.replaced_at == NOT_REPLACED) {
                self.latest_offsets.remove(&key);
            }
        }
        self.covered.end
    }

    /// Adds the only batch that these offsets have, if any. Another query may have added it already.
    pub(super) fn extend(&mut self, offsets: Range<i64>, batch: Option<&RecordIter>) -> Result<(), Error> {
        if !offsets.contains(&self.covered.end) {
            return Ok(());
        }
        for record in batch.iter().flat_map(|batch| batch.refs()) {
            let record = record?;
            if record.offset < self.covered.end {
                continue;
            }
            let cached = CachedRecord {
                key: record.key.map(|key| self.replace(key, record.offset)),
                value: record.value.map(Box::from),
                headers: record.headers.map(|header| header.to_header()).collect(),
                timestamp: record.timestamp,
                replaced_at: NOT_REPLACED,
            };
            (self.bytes, self.covered.end) = (self.bytes + cached.memory_bytes(), record.offset + 1);
            self.records.insert(record.offset, cached);
            self.remove_replaced();
        }
        self.covered.end = self.covered.end.max(offsets.end);
        Ok(())
    }

    /// Makes the record at `offset` the latest of its key.
    fn replace(&mut self, key: &[u8], offset: i64) -> Arc<[u8]> {
        if let Some(latest) = self.latest_offsets.get_mut(key)
            && let Some(previous) = self.records.get_mut(latest)
            && let Some(key) = previous.key.clone()
        {
            let bytes = previous.memory_bytes();
            self.replaced.push_back((std::mem::replace(latest, offset), bytes));
            (previous.replaced_at, self.replaced_bytes) = (offset, self.replaced_bytes + bytes);
            return key;
        }
        let key = Arc::<[u8]>::from(key);
        self.latest_offsets.insert(key.clone(), offset);
        key
    }

    fn remove_replaced(&mut self) {
        while self.replaced_bytes > REPLACED_BYTES_MIN.max(self.bytes / 4)
            && let Some((offset, bytes)) = self.replaced.pop_front()
        {
            self.replaced_bytes -= bytes;
            if let Some(record) = self.records.remove(&offset) {
                (self.bytes, self.end_offset_min) = (self.bytes - bytes, record.replaced_at + 1);
            }
        }
    }

    /// The first records that no later one of these offsets replaces; `None` if they are not all kept.
    pub(super) fn read(&self, offsets: Range<i64>, bytes_max: usize) -> Result<Option<Batches>, Error> {
        if offsets.start < self.covered.start || !(self.end_offset_min..=self.covered.end).contains(&offsets.end) {
            return Ok(None);
        }
        let mut records =
            self.records.range(offsets.clone()).filter(|(_, it)| it.replaced_at >= offsets.end).peekable();
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(&(&base_offset, _)) = records.peek() {
            if bytes >= bytes_max {
                return Ok(Some((batches, base_offset)));
            }
            let mut builder = Builder::new(Compression::None, None);
            while let Some(&(offset, record)) = records.peek()
                && let Ok(offset_delta) = u16::try_from(offset - base_offset)
                && (builder.is_empty() || bytes + builder.estimated_size() < bytes_max)
            {
                builder.skip_to(offset_delta);
                builder.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
                records.next();
            }
            let mut batch = Vec::from(builder.finish()?);
            set_base_offset(&mut batch, base_offset);
            bytes += batch.len();
            batches.push(batch.into());
        }
        Ok(Some((batches, offsets.end)))
    }
}

#[cfg(test)]
mod tests {
    use leat_formats::read_records;
    use leat_protocol::records::Record;

    use super::*;

    /// Some keys are rare, and some records are tombstones or have no key.
    fn batch(offsets: Range<i64>) -> RecordIter {
        let mut builder = Builder::new(Compression::None, None);
        for offset in offsets.clone() {
            let key = if offset % 9_973 == 0 { offset } else { offset * 7 % 50 }.to_string();
            let value = (offset % 11 != 0).then(|| offset.to_string());
            let headers = Vec::from_iter((offset % 3 == 0).then(|| Header { key: "h".into(), value: None }));
            let key = Some(key.as_bytes()).filter(|_| offset % 30_011 != 5);
            builder.push(offset % 1_000, key, value.as_ref().map(String::as_bytes), &headers);
        }
        let mut batch = Vec::from(builder.finish().unwrap());
        set_base_offset(&mut batch, offsets.start);
        read_records(&batch.into()).unwrap()
    }

    fn read_all(cache: &LatestRecords, mut offsets: Range<i64>, bytes_max: usize) -> Option<Vec<Record>> {
        let mut records = Vec::new();
        while !offsets.is_empty() {
            let batches;
            (batches, offsets.start) = cache.read(offsets.clone(), bytes_max).unwrap()?;
            records.extend(batches.iter().flat_map(|batch| read_records(batch).unwrap()).map(Result::unwrap));
        }
        Some(records)
    }

    #[test]
    fn it_has_the_latest_record_of_each_key_before_any_recent_offset() {
        const END: i64 = 80_000;
        let (mut cache, mut log) = (LatestRecords::default(), Vec::new());
        assert_eq!(cache.cover(0, 0), 0);
        for start in (0..END).step_by(500) {
            let records = batch(start..start + 500);
            (0..2).for_each(|_| cache.extend(start..start + 500, Some(&records)).unwrap());
            log.extend(records.map(Result::unwrap));
        }
        assert!(cache.memory_bytes() < 2 * REPLACED_BYTES_MIN, "{}", cache.memory_bytes());
        for (start, end, bytes_max) in [(0, END, 1 << 20), (0, END - 700, 100), (40_000, END - 1, 1)] {
            assert_eq!(cache.cover(start, start), END);
            let mut seen = std::collections::HashSet::new();
            let records = log[start as usize..end as usize].iter().rev();
            let mut latest = Vec::from_iter(records.filter(|it| it.key.is_none() || seen.insert(&it.key)).cloned());
            latest.reverse();
            assert_eq!(read_all(&cache, start..end, bytes_max), Some(latest));
        }
        assert_eq!(read_all(&cache, 40_000..END - 5_000, 100), None);
        assert_eq!(read_all(&cache, 40_000..END + 1, 100), None);
    }
}
