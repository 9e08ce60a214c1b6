//! How a replica serves one page of a table: from the key index, or by a scan that extends the index.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_formats::read_records;
use leat_node::partition::Partition;
use leat_protocol::records::{BatchHeader, Record};
use leat_storage::LogReader;
use prost::Message;

use super::key_index::{CACHED_RECORDS_MAX, IndexRecord, IndexUpdate, KeyDecoder, KeyIndexes, LogState, Lookup};
use super::pruning::Pruning;
use super::replica::{Precondition, Read, Replica, last_term, unavailable};
use super::table::{KeyRange, KeyedRecord};
use super::{Operation, READ_BYTES_MAX};
use crate::{Error, log};

/// A read through the index counts as at least this much.
const RANDOM_READ_BYTES: usize = 1 << 10;

#[derive(Clone, PartialEq, Message)]
pub(super) struct PageRequest {
    #[prost(message, required, tag = "1")]
    pub(super) range: KeyRange,
    #[prost(int64, tag = "2")]
    pub(super) offset: i64,
    /// It grows if a record was left out in favor of one after it.
    #[prost(int64, tag = "3")]
    pub(super) end_offset: i64,
    #[prost(uint64, tag = "4")]
    pub(super) term: u64,
    /// The first page has lowered `end_offset` to the start of an open transaction.
    #[prost(bool, tag = "5")]
    pub(super) ends_at_open_transaction: bool,
    /// `end_offset` is that of a view's cut, so a later record must not replace an earlier one.
    #[prost(bool, tag = "6")]
    pub(super) is_cut: bool,
    #[prost(message, optional, tag = "7")]
    pub(super) pruning: Option<Pruning>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Page {
    #[prost(message, repeated, tag = "1")]
    pub(super) records: Vec<KeyedRecord>,
    #[prost(message, required, tag = "2")]
    pub(super) next: PageRequest,
}

/// Collects the records of a read for the index.
#[derive(Default)]
struct Indexer {
    is_enabled: bool,
    decoder: Option<KeyDecoder>,
    records: Vec<IndexRecord>,
}

impl Indexer {
    fn new(range: &KeyRange, replica: &Replica) -> Indexer {
        let decoder = range.columns.as_ref().and_then(|columns| columns.decoder(&replica.schemas));
        let is_enabled = range.uses_index() && decoder.is_some() == range.columns.is_some();
        Indexer { is_enabled, decoder, records: Vec::new() }
    }

    /// Returns false if the values of the key are known to be outside the range.
    fn add(&mut self, key: &[u8], record: &Record) -> bool {
        if !self.is_enabled {
            return true;
        }
        let keyed = KeyedRecord::new(key, record);
        let values = self.decoder.as_mut().map(|decoder| decoder.decode(&keyed.input(0, &keyed.headers())));
        let indexed = IndexRecord::new(values.unwrap_or_default(), record.offset, keyed);
        let matches = self.decoder.as_ref().is_none_or(|decoder| decoder.matches(&indexed.key));
        self.records.push(indexed);
        matches
    }
}

impl Page {
    pub(super) fn memory_bytes(&self) -> u64 {
        self.records.iter().map(|it| (size_of::<KeyedRecord>() + it.encoded_len()) as u64).sum()
    }

    /// Takes the records of the first batches.
    fn scan(&mut self, read: Option<(Vec<Bytes>, i64)>, indexer: &mut Indexer) -> Result<(), Error> {
        let (batches, mut next_offset) = read.unwrap_or((Vec::new(), self.next.end_offset));
        let (mut newest, mut bytes) = (BTreeMap::new(), 0);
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
                if indexer.add(&key, &record) && self.next.range.contains(&key) {
                    newest.insert(key, record);
                }
            }
        }
        let mut newest = Vec::from_iter(newest);
        newest.sort_unstable_by_key(|(_, record)| record.offset);
        self.records.extend(newest.iter().map(|(key, record)| KeyedRecord::new(key, record)));
        self.next.offset = next_offset;
        Ok(())
    }

    /// Takes the first records that the index has found.
    fn look_up(&mut self, reader: &LogReader, lookup: Lookup, indexer: &mut Indexer) -> Result<(), Error> {
        self.next.range.last = lookup.last_key.or(self.next.range.last.take());
        self.next.end_offset = self.next.end_offset.max(lookup.end_offset);
        if let Some(records) = lookup.records {
            (self.records, self.next.offset) = (records, lookup.end_offset);
            return Ok(());
        }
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
                    let Some(key) = &record.key else { continue };
                    indexer.add(key, &record);
                    if lookup.offsets.binary_search(&record.offset).is_ok() {
                        self.records.push(KeyedRecord::new(key, &record));
                    }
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

    fn read_cached(&self, partition: &Partition, key_indexes: &KeyIndexes) -> Option<Page> {
        let range = Some(&self.range)
            .filter(|range| self.offset == 0 && !self.is_cut && range.is_lookup() && range.uses_index())?;
        let records = key_indexes.cached(partition, range, self.end_offset)?;
        Some(Page { records, next: PageRequest { offset: self.end_offset, ..self.clone() } })
    }

    fn read(&self, replica: &Replica) -> Result<Page, Error> {
        let Replica { partition, key_indexes, index_bytes_max, .. } = replica;
        let log = LogState::of(partition);
        log::check_start(partition)?;
        let (offset, end_offset) =
            (self.offset.max(partition.log_start()), self.end_offset.min(partition.last_stable_offset()));
        // Only the first page may end the scan at an open transaction.
        let reader = partition.reader().filter(|_| self.offset == 0 || end_offset == self.end_offset);
        let reader = reader.ok_or_else(|| unavailable("its replica is behind"))?;
        let ends_at_open_transaction = self.ends_at_open_transaction || end_offset < self.end_offset;
        let next =
            PageRequest { offset, end_offset, term: last_term(partition), ends_at_open_transaction, ..self.clone() };
        let mut page = Page { records: Vec::new(), next };
        let (mut indexer, mut scanned) = (Indexer::default(), None);
        if self.range.uses_index()
            && let Some(lookup) = key_indexes.find(partition, &self.range, offset, self.is_cut.then_some(end_offset))
        {
            let is_cacheable = self.range.is_lookup() && lookup.offsets.len() <= CACHED_RECORDS_MAX;
            if lookup.records.is_none() && is_cacheable && key_indexes.accepts_records(*index_bytes_max) {
                indexer = Indexer::new(&self.range, replica);
            }
            page.look_up(&reader, lookup, &mut indexer)?;
        } else if let Some(pruning) = page.next.pruning.as_mut().filter(|_| !self.range.uses_index())
            && let Some(read) = pruning.read(replica, &reader, offset..end_offset, READ_BYTES_MAX)?
        {
            page.scan(Some(read), &mut indexer)?;
        } else {
            let bytes_max = page.next.pruning.iter().fold(READ_BYTES_MAX, |bytes, pruning| pruning.limit(bytes));
            let read = log::committed_batches(partition, &reader, offset, end_offset, bytes_max)?;
            indexer = Indexer::new(&self.range, replica);
            page.scan(read, &mut indexer)?;
            scanned = Some(offset..page.next.offset);
        }
        if indexer.is_enabled {
            let update = IndexUpdate { log, scanned, records: indexer.records };
            key_indexes.update(partition, &self.range, update, *index_bytes_max);
        }
        let compacted_offset = reader.first_entry()?.1.min(partition.last_stable_offset());
        page.next.end_offset = page.next.end_offset.max(compacted_offset);
        Ok(page)
    }
}
