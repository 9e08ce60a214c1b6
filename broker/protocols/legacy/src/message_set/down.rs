//! Down-conversion: the batches of one partition become the message set of a fetch response.
//!
//! Transaction markers, headers and records before the fetch offset are dropped. A compressed batch
//! keeps its codec, but is split into wrappers that fit the client's limit, because it is larger in
//! the old formats and might otherwise never be delivered.

use leat_protocol::Bytes;
use leat_protocol::records::{BatchError, BatchHeader, Compression, RecordIter};

use super::message::Message;
use super::{Format, lz4};

/// The uncompressed size at which a wrapper ends. It exceeds the window of every codec.
const WRAPPER_BYTES_MAX: usize = 128 << 10;

/// The fastest level, because every fetch compresses again.
const COMPRESSION_LEVEL: i32 = 1;

/// The size limits of a message set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The set has only whole messages, up to this size in total.
    pub bytes_max: usize,
    /// If the first message exceeds `bytes_max`, the set is that message, truncated to this size.
    pub first_message_bytes_max: usize,
}

/// Builds a message set from consecutive batches of a log.
#[derive(Debug)]
pub struct DownConverter {
    format: Format,
    limits: Limits,
    set: Vec<u8>,
    next_offset: i64,
    record_count: u64,
    is_full: bool,
}

/// The inner messages of the next wrapper.
#[derive(Debug)]
struct InnerSet {
    messages: Vec<u8>,
    count: i64,
    last_offset: i64,
    max_timestamp: i64,
}

impl DownConverter {
    pub fn new(format: Format, fetch_offset: i64, limits: Limits) -> DownConverter {
        let is_full = limits.bytes_max == 0 && limits.first_message_bytes_max == 0;
        DownConverter { format, limits, set: Vec::new(), next_offset: fetch_offset, record_count: 0, is_full }
    }

    /// The offset from which the log has not been converted yet.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Declares that the log has no more records below `offset`.
    pub fn skip_to(&mut self, offset: i64) {
        if !self.is_full {
            self.next_offset = self.next_offset.max(offset);
        }
    }

    /// Whether a message did not fit, so that no more are added.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// The number of whole records in the set.
    pub fn record_count(&self) -> u64 {
        self.record_count
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.set.shrink_to_fit();
        self.set
    }

    /// Adds as many of a batch's records as fit. The batch's checksum must be verified. If it fails
    /// with [`BatchError::TooLarge`], nothing has changed.
    pub fn push(
        &mut self,
        header: BatchHeader,
        batch: &Bytes,
        decompressed_bytes_max: usize,
    ) -> Result<(), BatchError> {
        if self.is_full {
            return Ok(());
        }
        if !header.is_control() && header.records_count > 0 {
            let codec = header.compression()?;
            if codec == Compression::Zstd {
                // As in Kafka: the old formats do not have this codec (KIP-110).
                return Err(BatchError::Compression(codec.id()));
            }
            self.push_records(&RecordIter::new(header, batch, decompressed_bytes_max)?, codec)?;
        }
        self.skip_to(header.next_offset());
        Ok(())
    }

    fn push_records(&mut self, records: &RecordIter, codec: Compression) -> Result<(), BatchError> {
        // Half of the limit leaves room for the overhead of compressing incompressible data.
        let wrapper_bytes_max = WRAPPER_BYTES_MAX.min(self.limits.bytes_max / 2);
        let template = Message {
            offset: 0,
            format: self.format,
            codec: Compression::None,
            timestamp_type: records.header().timestamp_type(),
            timestamp: 0,
            key: None,
            value: None,
        };
        let mut pending: Option<InnerSet> = None;
        for record in records.refs() {
            let record = record?;
            if record.offset < self.next_offset {
                continue;
            }
            let (offset, timestamp) = (record.offset, record.timestamp);
            let message = Message { offset, timestamp, key: record.key, value: record.value, ..template };
            // A wrapper ends at a gap that compaction left, because some clients compute the inner
            // offsets by counting.
            let is_complete = |inner: &mut InnerSet| {
                inner.last_offset + 1 != offset || inner.messages.len() + message.size() > wrapper_bytes_max
            };
            if let Some(inner) = pending.take_if(is_complete) {
                self.append_wrapper(&inner, Message { codec, ..template })?;
            }
            if self.is_full {
                break;
            }
            match codec {
                Compression::None => self.append(&message, 1),
                _ => pending.get_or_insert_with(InnerSet::new).push(message),
            }
        }
        pending.map_or(Ok(()), |inner| self.append_wrapper(&inner, Message { codec, ..template }))
    }

    fn append_wrapper(&mut self, inner: &InnerSet, template: Message<'_>) -> Result<(), BatchError> {
        let mut value = template.codec.compress(&inner.messages, Some(COMPRESSION_LEVEL))?;
        if (self.format, template.codec) == (Format::V0, Compression::Lz4) {
            lz4::set_format_0_checksum(&mut value);
        }
        let wrapper =
            Message { offset: inner.last_offset, timestamp: inner.max_timestamp, value: Some(&value), ..template };
        self.append(&wrapper, inner.count.unsigned_abs());
        Ok(())
    }

    /// Appends a message that holds `record_count` records, if the limits allow it.
    fn append(&mut self, message: &Message<'_>, record_count: u64) {
        let Limits { bytes_max, first_message_bytes_max } = self.limits;
        self.is_full = self.set.len() + message.size() > bytes_max;
        if self.is_full && (!self.set.is_empty() || first_message_bytes_max == 0) {
            return;
        }
        message.write(&mut self.set);
        if self.is_full && self.set.len() > first_message_bytes_max {
            self.set.truncate(first_message_bytes_max);
            return;
        }
        self.next_offset = message.offset + 1;
        self.record_count += record_count;
    }
}

impl InnerSet {
    fn new() -> InnerSet {
        InnerSet { messages: Vec::new(), count: 0, last_offset: -1, max_timestamp: i64::MIN }
    }

    fn push(&mut self, message: Message<'_>) {
        let offset = match message.format {
            Format::V0 => message.offset,
            Format::V1 => self.count,
        };
        Message { offset, ..message }.write(&mut self.messages);
        self.count += 1;
        self.last_offset = message.offset;
        self.max_timestamp = self.max_timestamp.max(message.timestamp);
    }
}
