//! Reads the records of a range of keys from a table's topic, in pages. The replica filters them, so
//! a lookup transfers only its rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use leat_metadata::Topic;
use leat_pipeline::format::Header;
use leat_pipeline::operator::read_records;
use leat_protocol::records::{BatchHeader, Record};
use leat_schema::framing::{KEY_HEADER, VALUE_HEADER};
use leat_storage::{GroupId, LogReader};
use prost::Message;

use super::cursors::CONCURRENT_SEEKS_MAX;
use super::key_index::{LOOKUP_KEYS_MAX, Lookup};
use super::replica::{self, Precondition, Read, Replica, START_TIMEOUT, cannot_read, last_term, unavailable};
use super::{Operation, READ_BYTES_MAX};
use crate::account::{Account, Reservation};
use crate::{Error, Pipelines, log, records_from};

/// The memory of all key indexes on a broker with ample memory.
const INDEX_BYTES_MAX: u64 = 64 << 20;

/// A read through the index counts as at least this much.
const RANDOM_READ_BYTES: usize = 1 << 10;

/// Keys, in the order of their bytes.
#[derive(Clone, PartialEq, Message)]
pub struct KeyRange {
    #[prost(bytes = "bytes", tag = "1")]
    pub prefix: Bytes,
    /// The exclusive lower bound.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub after: Option<Bytes>,
    /// The inclusive upper bound.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub last: Option<Bytes>,
    /// A scan may lower `last` so that only this many keys remain.
    #[prost(uint32, optional, tag = "4")]
    pub keys_max: Option<u32>,
}

impl KeyRange {
    /// The largest useful `keys_max`.
    pub const KEYS_MAX: u64 = LOOKUP_KEYS_MAX as u64;

    pub fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            && self.after.as_deref().is_none_or(|after| key > after)
            && self.last.as_deref().is_none_or(|last| key <= last)
    }

    fn uses_index(&self) -> bool {
        self.after.is_none() && (!self.prefix.is_empty() || self.keys_max.is_some())
    }
}

/// A record or a tombstone. It does not keep its batch in memory.
#[derive(Clone, PartialEq, Message)]
pub struct KeyedRecord {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "2")]
    pub value: Option<Vec<u8>>,
    #[prost(int64, tag = "3")]
    pub timestamp: i64,
    #[prost(bytes = "vec", optional, tag = "4")]
    key_schema: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "5")]
    value_schema: Option<Vec<u8>>,
}

impl KeyedRecord {
    fn new(key: &[u8], record: &Record) -> KeyedRecord {
        let header = |name: &str| Some(record.headers.iter().rfind(|it| &*it.key == name)?.value.as_ref()?.to_vec());
        KeyedRecord {
            key: key.to_vec(),
            value: record.value.as_deref().map(<[u8]>::to_vec),
            timestamp: record.timestamp,
            key_schema: header(KEY_HEADER),
            value_schema: header(VALUE_HEADER),
        }
    }

    /// The headers that name the schemas of its key and value.
    pub fn headers(&self) -> Vec<Header<'_>> {
        let headers = [(KEY_HEADER, self.key_schema.as_deref()), (VALUE_HEADER, self.value_schema.as_deref())];
        headers.into_iter().filter(|(_, value)| value.is_some()).collect()
    }
}

/// A scan of all partitions, one after another. It includes everything that was acknowledged before
/// it was opened.
#[derive(Debug)]
pub struct TableScan<'a> {
    pipelines: &'a Pipelines,
    topic: &'a Topic,
    /// The partitions that remain, the next one last.
    remaining: Vec<(GroupId, PageRequest)>,
}

impl<'a> TableScan<'a> {
    pub async fn open(pipelines: &'a Pipelines, topic: &'a Topic) -> Result<TableScan<'a>, Error> {
        let open = async |partition: i32| -> Result<(GroupId, PageRequest), Error> {
            let group = GroupId { topic_id: topic.id, partition };
            let end_offset = pipelines.server.read_index_with_retry(group, Instant::now() + START_TIMEOUT).await;
            let end_offset = end_offset.map_err(|error| cannot_read(&topic.name, group, error.into()))?;
            Ok((group, PageRequest { end_offset, ..PageRequest::default() }))
        };
        let partitions = stream::iter((0..topic.partition_count()).rev());
        let remaining = partitions.map(open).buffered(CONCURRENT_SEEKS_MAX).try_collect().await?;
        Ok(TableScan { pipelines, topic, remaining })
    }

    /// A partition and its next records, in the order of their offsets. Records that a later one
    /// replaces may be left out. Both this function and its caller may narrow `range`.
    pub async fn next_page(
        &mut self,
        account: &Arc<Account>,
        range: &mut KeyRange,
    ) -> Result<Option<(i32, Vec<KeyedRecord>, Reservation)>, Error> {
        while let Some((group, request)) = self.remaining.pop() {
            if request.offset < request.end_offset {
                let request = PageRequest { range: range.clone(), ..request };
                let mut reservation = replica::reserve(account, !range.prefix.is_empty()).await?;
                let page = replica::read_with_retry(self.pipelines, account, group, &request).await;
                let Page { records, next } = page.map_err(|error| cannot_read(&self.topic.name, group, error))?;
                range.last = next.range.last.as_deref().map(Bytes::copy_from_slice);
                self.remaining.push((group, next));
                reservation.set(records.iter().map(|it| (size_of::<KeyedRecord>() + it.encoded_len()) as u64).sum());
                return Ok(Some((group.partition, records, reservation)));
            }
        }
        Ok(None)
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct PageRequest {
    #[prost(message, required, tag = "1")]
    range: KeyRange,
    #[prost(int64, tag = "2")]
    offset: i64,
    /// It grows if a record was left out in favor of one after it.
    #[prost(int64, tag = "3")]
    end_offset: i64,
    #[prost(uint64, tag = "4")]
    term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Page {
    #[prost(message, repeated, tag = "1")]
    records: Vec<KeyedRecord>,
    #[prost(message, required, tag = "2")]
    next: PageRequest,
}

impl Page {
    /// Takes the records of the first batches. Returns all their keys, for the index.
    fn scan(&mut self, read: Option<(Vec<Bytes>, i64)>) -> Result<Vec<(Bytes, i64)>, Error> {
        let (batches, mut next_offset) = read.unwrap_or((Vec::new(), self.next.end_offset));
        let (mut newest, mut keys, mut bytes) = (BTreeMap::new(), Vec::new(), 0);
        for batch in batches {
            if bytes >= READ_BYTES_MAX as usize {
                next_offset = BatchHeader::parse(&batch)?.base_offset;
                break;
            }
            let records = read_records(&batch)?;
            bytes += records.body().len();
            for record in records {
                let record = record?;
                let Some(key) = record.key.clone().filter(|_| record.offset >= self.next.offset) else { continue };
                keys.extend(self.next.range.uses_index().then(|| (key.clone(), record.offset)));
                if self.next.range.contains(&key) {
                    newest.insert(key, record);
                }
            }
        }
        let mut newest = Vec::from_iter(newest);
        newest.sort_unstable_by_key(|(_, record)| record.offset);
        self.records.extend(newest.iter().map(|(key, record)| KeyedRecord::new(key, record)));
        self.next.offset = next_offset;
        Ok(keys)
    }

    /// Takes the first records that the index has found.
    fn look_up(&mut self, reader: &LogReader, lookup: Lookup) -> Result<(), Error> {
        self.next.range.last = lookup.last_key.or(self.next.range.last.take());
        self.next.end_offset = self.next.end_offset.max(lookup.end_offset);
        let mut bytes = 0;
        for &offset in &lookup.offsets {
            if offset < self.next.offset {
                continue;
            }
            if bytes >= READ_BYTES_MAX as usize {
                return Ok(());
            }
            let Some((batches, next_offset)) = log::batch_at(reader, offset, lookup.end_offset)? else { continue };
            for batch in batches {
                let records = read_records(&batch)?;
                bytes += records.body().len().max(RANDOM_READ_BYTES);
                for record in records {
                    let record = record?;
                    let key = record.key.as_ref().filter(|_| lookup.offsets.binary_search(&record.offset).is_ok());
                    self.records.extend(key.map(|key| KeyedRecord::new(key, &record)));
                }
            }
            self.next.offset = next_offset;
        }
        self.next.offset = lookup.end_offset;
        Ok(())
    }
}

impl Read for PageRequest {
    type Response = Page;

    fn into_operation(self) -> Operation {
        Operation::TablePage(self)
    }

    fn precondition(&self) -> Precondition {
        Precondition { offset: self.end_offset, term: self.term, awaits_transactions: true }
    }

    fn read(&self, Replica { partition, key_indexes, server }: &Replica) -> Result<Page, Error> {
        log::check_start(partition)?;
        let (offset, end_offset) =
            (self.offset.max(partition.log_start()), self.end_offset.min(partition.last_stable_offset()));
        // Only the first page may end the scan at an open transaction.
        let reader = partition.reader().filter(|_| self.offset == 0 || end_offset == self.end_offset);
        let reader = reader.ok_or_else(|| unavailable("its replica is behind"))?;
        let next = PageRequest { range: self.range.clone(), offset, end_offset, term: last_term(partition) };
        let mut page = Page { records: Vec::new(), next };
        if self.range.uses_index()
            && let Some(lookup) = key_indexes.find(partition, &self.range, offset)
        {
            page.look_up(&reader, lookup)?;
        } else {
            let mut read = log::batches_up_to(&reader, offset, end_offset, READ_BYTES_MAX)?;
            if let Some((batches, _)) = &mut read {
                batches.retain(|batch| BatchHeader::parse(batch).is_ok_and(|it| log::is_visible(partition, &it)));
            }
            let keys = page.scan(read)?;
            if self.range.uses_index() {
                let bytes_max = server.config().memory_budget(INDEX_BYTES_MAX) as usize;
                key_indexes.extend(partition, offset..page.next.offset, keys, bytes_max);
            }
        }
        let compacted_offset = reader.first_entry()?.1.min(partition.last_stable_offset());
        page.next.end_offset = page.next.end_offset.max(compacted_offset);
        Ok(page)
    }

    async fn read_records(&self, pipelines: &Pipelines, group: GroupId) -> Result<Page, Error> {
        let mut page = Page { records: Vec::new(), next: self.clone() };
        let read = records_from(&pipelines.server, group, self.offset).await?;
        replica::with_memory_limit(pipelines.memory.limit_bytes(), || page.scan(read))?;
        Ok(page)
    }
}
