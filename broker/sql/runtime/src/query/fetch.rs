//! Reads the next committed records, ticks and watermarks of a partition. Offsets and Raft indexes
//! are the same on all replicas.

use bytes::Bytes;
use leat_node::partition::Partition;
use leat_operators::ScanInput;
use leat_pipeline::operator::{Control, Entry};
use leat_protocol::records::BatchHeader;
use leat_storage::LogReader;
use prost::Message;

use super::pruning::Pruning;
use super::replica::{Precondition, Read, Replica, knows_tail, last_term, unavailable};
use super::watch::Tail;
use super::{Operation, READ_BYTES_MAX};
use crate::{Error, log};

/// The index of a position that has only an offset. Compacted records have no Raft entries.
pub(super) const UNKNOWN_INDEX: u64 = 0;

/// The largest read that a query can request.
const SCAN_BYTES_MAX: u32 = 2 << 20;

/// A query's position in a partition, and the request for what follows it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Fetch {
    #[prost(int64, tag = "1")]
    pub(super) offset: i64,
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
    /// The log's last term at the previous read.
    #[prost(uint64, tag = "3")]
    pub(super) term: u64,
    /// Where the log ended when the query started.
    #[prost(int64, tag = "4")]
    pub(super) end_offset: i64,
    #[prost(uint64, tag = "5")]
    pub(super) end_index: u64,
    /// No record from this offset on is needed, nor one before this timestamp.
    #[prost(int64, tag = "6")]
    pub(super) until_offset: i64,
    #[prost(int64, tag = "7")]
    pub(super) min_timestamp: i64,
    #[prost(bool, tag = "8")]
    pub(super) is_bounded: bool,
    #[prost(bool, tag = "9")]
    pub(super) ends_at_open_transaction: bool,
    /// The pipeline whose recorded watermarks the query takes, or 0.
    #[prost(uint64, tag = "10")]
    pub(super) writer: u64,
    /// The size of a read, or 0 for the default.
    #[prost(uint32, tag = "11")]
    pub(super) bytes_max: u32,
    /// The statement number of the stream or table that the query reads.
    #[prost(uint64, optional, tag = "12")]
    pub(super) declaration: Option<u64>,
    #[prost(message, optional, tag = "13")]
    pub(super) pruning: Option<Pruning>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FetchResponse {
    #[prost(message, repeated, tag = "1")]
    pub(super) entries: Vec<FetchedEntry>,
    #[prost(message, required, tag = "2")]
    pub(super) next: Fetch,
    /// Set if nothing more can be read until the tail changes.
    #[prost(message, optional, tag = "3")]
    pub(super) tail: Option<Tail>,
    /// The number of offsets that were deleted before the query reached them.
    #[prost(int64, tag = "4")]
    pub(super) deleted_offsets: i64,
    /// The replica has verified the checksums of the batches in this read.
    #[prost(bool, tag = "5")]
    pub(super) is_verified: bool,
}

/// A batch, a watermark, or else a tick.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FetchedEntry {
    #[prost(bytes = "bytes", optional, tag = "1")]
    batch: Option<Bytes>,
    #[prost(int64, tag = "2")]
    first_offset: i64,
    #[prost(int64, optional, tag = "3")]
    watermark: Option<i64>,
    #[prost(int64, tag = "4")]
    elapsed_ms: i64,
    #[prost(int64, tag = "5")]
    wall_ms: i64,
}

impl FetchedEntry {
    pub(super) fn into_input(self, is_verified: bool) -> ScanInput {
        match (self.batch, self.watermark) {
            (Some(batch), _) => ScanInput::Batch { batch, first_offset: self.first_offset, is_verified },
            (None, Some(watermark)) => ScanInput::Advance(watermark),
            (None, None) => ScanInput::Tick { elapsed_ms: self.elapsed_ms, wall_ms: self.wall_ms },
        }
    }
}

impl Fetch {
    /// Whether everything that the log held when the query started has been read.
    pub(super) fn has_reached_end(&self) -> bool {
        self.offset >= self.until_offset
            || (self.offset >= self.end_offset && (self.index == UNKNOWN_INDEX || self.index >= self.end_index))
    }

    fn read_bytes(&self) -> u32 {
        if self.bytes_max == 0 { READ_BYTES_MAX } else { self.bytes_max.min(SCAN_BYTES_MAX) }
    }

    fn log_read_bytes(&self) -> u32 {
        self.pruning.iter().fold(self.read_bytes(), |bytes, pruning| pruning.limit(bytes))
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_bounded && self.has_reached_end()
    }
}

impl FetchResponse {
    fn new(next: Fetch) -> FetchResponse {
        FetchResponse { next, ..FetchResponse::default() }
    }

    fn push_batch(&mut self, batch: Bytes) -> Result<(), Error> {
        let (header, first_offset) = (BatchHeader::parse(&batch)?, self.next.offset);
        if header.next_offset() > first_offset && header.max_timestamp >= self.next.min_timestamp {
            self.entries.push(FetchedEntry { batch: Some(batch), first_offset, ..FetchedEntry::default() });
        }
        self.next.offset = first_offset.max(header.next_offset());
        Ok(())
    }

    /// Returns false if the log has to be read instead.
    fn read_pruned(&mut self, replica: &Replica, reader: &LogReader) -> Result<bool, Error> {
        let (offsets, bytes_max) =
            (self.next.offset..self.next.end_offset.min(self.next.until_offset), self.next.read_bytes());
        let Some(pruning) = &mut self.next.pruning else { return Ok(false) };
        let Some((batches, next_offset)) = pruning.read(replica, reader, offsets, bytes_max)? else { return Ok(false) };
        batches.into_iter().try_for_each(|batch| self.push_batch(batch))?;
        (self.next.offset, self.next.index) = (next_offset, UNKNOWN_INDEX);
        self.next.end_offset = self.next.end_offset.max(reader.first_entry()?.1);
        Ok(true)
    }

    fn read_compacted(
        &mut self,
        partition: &Partition,
        reader: &LogReader,
        (first_index, end_offset): (u64, i64),
    ) -> Result<(), Error> {
        let read = log::committed_batches(partition, reader, self.next.offset, end_offset, self.next.log_read_bytes())?;
        let (batches, next_offset) = read.unwrap_or((Vec::new(), end_offset));
        log::check_retained(partition, self.next.offset)?;
        // Compaction may have removed a record in favor of one after the query's end.
        self.next.end_offset = self.next.end_offset.max(reader.first_entry()?.1);
        self.next.index = UNKNOWN_INDEX;
        for batch in batches {
            if !self.next.is_done() {
                self.push_batch(batch)?;
            }
        }
        self.next.offset = self.next.offset.max(next_offset);
        if self.next.offset >= end_offset {
            self.next.index = first_index;
        }
        Ok(())
    }

    fn read_entries(&mut self, partition: &Partition, tail: Tail) -> Result<(), Error> {
        let (index, bytes_max) = (self.next.index, self.next.log_read_bytes());
        let entries =
            log::read_stable(partition, index, |reader, end| reader.read_entries(index, end, bytes_max.into()))?;
        self.is_verified = true;
        let is_blocked = entries.is_empty() && tail.unstable_offset < i64::MAX;
        for entry in entries {
            if self.next.is_done() {
                break;
            }
            self.next.index += 1;
            match entry {
                Entry::Batch(batch) => self.push_batch(batch)?,
                Entry::Control(Control::Tick(tick)) => {
                    let (elapsed_ms, wall_ms) = (tick.elapsed_ms.saturating_sub(tick.awaited_ms), tick.wall_ms);
                    self.entries.push(FetchedEntry { elapsed_ms, wall_ms, ..FetchedEntry::default() });
                }
                Entry::Control(Control::Advance(advance))
                    if advance.applies_to(self.next.declaration) || advance.pipeline == self.next.writer =>
                {
                    self.entries.push(FetchedEntry { watermark: Some(advance.watermark), ..FetchedEntry::default() });
                }
                Entry::Skipped(header) => {
                    let offsets = (header.next_offset() - self.next.offset).max(0);
                    self.next.offset += offsets;
                    if header.last_offset() < partition.log_start() {
                        self.deleted_offsets += offsets;
                    }
                }
                Entry::Control(_) | Entry::Other => {}
            }
        }
        // A log that was restored from a compacted one can end with offsets that have no entries.
        if self.next.index > tail.applied && self.next.index > reader_end(partition) {
            self.next.offset = self.next.offset.max(self.next.end_offset);
        }
        self.tail = (is_blocked || self.next.index > tail.applied).then_some(tail);
        Ok(())
    }
}

/// The index of the last entry, committed or not.
fn reader_end(partition: &Partition) -> u64 {
    partition.reader().map_or(u64::MAX, |reader| reader.last_entry().0)
}

impl Read for Fetch {
    type Response = FetchResponse;

    fn into_operation(self) -> Operation {
        Operation::Fetch(self)
    }

    fn precondition(&self) -> Precondition {
        Precondition { offset: self.offset.max(self.end_offset), term: self.term, awaits_transactions: false }
    }

    fn needs_leader(&self) -> bool {
        self.has_reached_end()
    }

    fn read(&self, replica: &Replica) -> Result<FetchResponse, Error> {
        let partition = &replica.partition;
        log::check_start(partition)?;
        let (tail, offset) = (Tail::of(partition), self.offset.max(partition.log_start()));
        let mut response =
            FetchResponse::new(Fetch { offset, term: self.term.max(last_term(partition)), ..self.clone() });
        response.deleted_offsets = if self.term > 0 { offset - self.offset } else { 0 };
        let finish = |response: FetchResponse| match knows_tail(partition) {
            true => Ok(response),
            false if response.next == *self => Err(unavailable("it has no leader")),
            false => Ok(FetchResponse { tail: None, ..response }),
        };
        let Some(reader) = partition.reader() else { return finish(FetchResponse { tail: Some(tail), ..response }) };
        let first_entry = reader.first_entry()?;
        let result = match response.read_pruned(replica, &reader) {
            Ok(false) if self.index <= first_entry.0 && offset < first_entry.1 => {
                response.read_compacted(partition, &reader, first_entry)
            }
            Ok(false) => {
                if self.index < first_entry.0 {
                    response.next.index = log::entry_index_of(&reader, offset)?;
                }
                response.read_entries(partition, tail)
            }
            pruned => pruned.map(drop),
        };
        match result {
            Err(_) if reader.first_entry()? != first_entry || partition.log_start() > offset => {
                Err(unavailable("its oldest entries are being removed"))
            }
            result => result.and_then(|()| finish(response)),
        }
    }
}
