//! Reads the records of a range of keys from a table's topic, in pages. The replica filters them, so
//! a lookup transfers only its rows.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use leat_formats::{Header, RecordInput};
use leat_metadata::Topic;
use leat_plan::graph::ScanPruning;
use leat_protocol::records::Record;
use leat_schema::framing::{KEY_HEADER, VALUE_HEADER};
use leat_storage::GroupId;
use prost::Message;

use super::cursors::CONCURRENT_SEEKS_MAX;
use super::key_index::{KeyColumns, LOOKUP_KEYS_MAX};
use super::page::{Page, PageRequest};
use super::prefetch::{self, Prefetcher};
use super::pruning::Pruning;
use super::replica::{self, START_TIMEOUT, cannot_read};
use crate::account::{Account, Reservation};
use crate::{Error, Pipelines};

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
    /// Instead of the other fields: a replica may leave out the keys that have other values.
    #[prost(message, optional, tag = "5")]
    pub columns: Option<KeyColumns>,
}

impl KeyRange {
    /// The largest useful `keys_max`.
    pub const KEYS_MAX: u64 = LOOKUP_KEYS_MAX as u64;

    pub fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            && self.after.as_deref().is_none_or(|after| key > after)
            && self.last.as_deref().is_none_or(|last| key <= last)
    }

    /// Whether it fixes at least the first key column.
    pub fn is_lookup(&self) -> bool {
        !self.prefix.is_empty() || self.columns.is_some()
    }

    pub(super) fn uses_index(&self) -> bool {
        self.after.is_none() && (self.is_lookup() || self.keys_max.is_some())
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
    pub(super) fn new(key: &[u8], record: &Record) -> KeyedRecord {
        let header = |name: &str| Some(record.headers.iter().rfind(|it| &*it.key == name)?.value.as_ref()?.to_vec());
        KeyedRecord {
            key: key.to_vec(),
            value: record.value.as_deref().map(<[u8]>::to_vec),
            timestamp: record.timestamp,
            key_schema: header(KEY_HEADER),
            value_schema: header(VALUE_HEADER),
        }
    }

    /// The record as a decoder takes it, with the result of [`KeyedRecord::headers`].
    pub fn input<'a>(&'a self, partition: i32, headers: &'a [Header<'a>]) -> RecordInput<'a> {
        let (key, value) = (Some(&self.key[..]), self.value.as_deref());
        RecordInput { key, value, headers, timestamp: self.timestamp, partition, offset: 0 }
    }

    /// The headers that name the schemas of its key and value.
    pub fn headers(&self) -> Vec<Header<'_>> {
        let headers = [(KEY_HEADER, self.key_schema.as_deref()), (VALUE_HEADER, self.value_schema.as_deref())];
        headers.into_iter().filter(|(_, value)| value.is_some()).collect()
    }
}

/// A scan of all partitions. It includes everything that was acknowledged before it was opened.
#[derive(Debug)]
pub struct TableScan<'a> {
    pipelines: &'a Pipelines,
    topic: &'a Topic,
    /// The partitions that remain, the next one first.
    remaining: VecDeque<(GroupId, PageRequest)>,
    prefetcher: Prefetcher<Page>,
    ends_at_open_transaction: bool,
}

impl<'a> TableScan<'a> {
    /// The partitions that `ends` has end there.
    pub async fn open(pipelines: &'a Pipelines, topic: &'a Topic, ends: &[i64]) -> Result<TableScan<'a>, Error> {
        TableScan::of_partitions(pipelines, topic, 0..topic.partition_count(), ends).await
    }

    pub(super) async fn of_partitions(
        pipelines: &'a Pipelines,
        topic: &'a Topic,
        partitions: Range<i32>,
        ends: &[i64],
    ) -> Result<TableScan<'a>, Error> {
        let open = async |partition: i32| -> Result<(GroupId, PageRequest), Error> {
            let group = GroupId { topic_id: topic.id, partition };
            let end_offset = match ends.get(index(group)) {
                Some(&end) => Ok(end),
                None => pipelines.server.read_index_with_retry(group, Instant::now() + START_TIMEOUT).await,
            };
            let end_offset = end_offset.map_err(|error| cannot_read(&topic.name, group, error.into()))?;
            Ok((group, PageRequest { end_offset, is_cut: index(group) < ends.len(), ..PageRequest::default() }))
        };
        let mut remaining: VecDeque<_> =
            stream::iter(partitions).map(open).buffered(CONCURRENT_SEEKS_MAX).try_collect().await?;
        remaining.retain(|(_, request)| request.end_offset > 0);
        Ok(TableScan {
            pipelines,
            topic,
            remaining,
            prefetcher: Prefetcher::default(),
            ends_at_open_transaction: false,
        })
    }

    /// Lets the replicas leave out further records.
    #[must_use]
    pub fn pruned(mut self, pruning: &ScanPruning) -> TableScan<'a> {
        let pruning = Pruning::new(pruning);
        self.remaining.iter_mut().for_each(|(_, request)| request.pruning.clone_from(&pruning));
        self
    }

    /// A scan with the same positions and ends, for another range of keys.
    #[must_use]
    pub fn fork(&self) -> TableScan<'a> {
        TableScan { remaining: self.remaining.clone(), prefetcher: Prefetcher::default(), ..*self }
    }

    /// Whether a partition so far is read only up to the start of an open transaction.
    pub fn ends_at_open_transaction(&self) -> bool {
        self.ends_at_open_transaction
    }

    /// A partition and its next records, in the order of their offsets. Records that a later one
    /// replaces may be left out. Both this function and its caller may narrow `range`.
    pub async fn next_page(
        &mut self,
        account: &Arc<Account>,
        range: &mut KeyRange,
    ) -> Result<Option<(i32, Vec<KeyedRecord>, Reservation)>, Error> {
        self.prefetch(account, range).await;
        let Some((group, request)) = self.remaining.pop_front() else { return Ok(None) };
        let (Page { records, next }, reservation) =
            if let Some(((page, _), reservation)) = self.prefetcher.take(index(group)) {
                (page, reservation)
            } else {
                let request = PageRequest { range: range.clone(), ..request };
                let mut reservation = replica::reserve(account, range.is_lookup()).await?;
                let page = replica::read_with_retry(self.pipelines, account, group, &request).await;
                let page = page.map_err(|error| cannot_read(&self.topic.name, group, error))?;
                reservation.set(page.memory_bytes());
                (page, reservation)
            };
        // The range may have been narrowed since the page was requested.
        range.last = range.last.iter().chain(&next.range.last).min().map(|last| Bytes::copy_from_slice(last));
        self.ends_at_open_transaction |= next.ends_at_open_transaction;
        if next.offset < next.end_offset {
            // Remote partitions take turns, so that their later pages share round trips too.
            match self.pipelines.server.partition_of(group) {
                Some(_) => self.remaining.push_front((group, next)),
                None => self.remaining.push_back((group, next)),
            }
        }
        Ok(Some((group.partition, records, reservation)))
    }

    /// If the next page is on another broker, reads those of the following partitions with it.
    async fn prefetch(&mut self, account: &Arc<Account>, range: &KeyRange) {
        let pipelines = self.pipelines;
        let is_remote = |group: GroupId| pipelines.server.partition_of(group).is_none();
        self.prefetcher.release_if_memory_is_short(account);
        if self.remaining.len() > 1
            && self.remaining.front().is_some_and(|it| is_remote(it.0) && !self.prefetcher.contains(index(it.0)))
        {
            let reads = (self.remaining.iter().filter(|it| is_remote(it.0)).take(prefetch::PARTITIONS_MAX)).map(
                |(group, request)| (index(*group), *group, PageRequest { range: range.clone(), ..request.clone() }),
            );
            Box::pin(self.prefetcher.fetch(pipelines, account, reads, Page::memory_bytes)).await;
        }
    }
}

fn index(group: GroupId) -> usize {
    group.partition.unsigned_abs() as usize
}
