//! Writing a batch, record by record.

use super::header::{
    BatchHeader, CONTROL, HEADER_LEN, LENGTH_OVERHEAD, MAGIC, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE,
    NO_TIMESTAMP, TRANSACTIONAL,
};
use super::varint::{self, put_varint, put_varlong};
use super::{BatchError, Compression, Header, codec, crc};
use bytes::Bytes;

/// The largest batch that the length field allows.
const MAX_ENCODED_BATCH_BYTES: usize = i32::MAX as usize;

/// Builds one batch from records. Its base offset is 0, as producers send it; the broker assigns
/// the offsets.
#[derive(Debug, Clone)]
pub struct Builder {
    compression: Compression,
    level: Option<i32>,
    /// Space for the batch header, followed by the uncompressed records.
    bytes: Vec<u8>,
    record_count: i32,
    next_offset_delta: i32,
    base_timestamp: i64,
    max_timestamp: i64,
    producer_id_epoch_sequence: (i64, i16, i32),
    /// Attributes other than the compression type.
    attributes: i16,
    crc: crc::IncrementalCrc,
}

impl Builder {
    /// Creates an empty batch. `level` is codec-specific; `None` selects the codec's default.
    pub fn new(compression: Compression, level: Option<i32>) -> Self {
        Self::with_capacity(compression, level, 0)
    }

    /// Like [`Builder::new`], but preallocates `capacity` bytes for records.
    pub fn with_capacity(compression: Compression, level: Option<i32>, capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_LEN + capacity);
        bytes.resize(HEADER_LEN, 0);
        Self {
            compression,
            level,
            bytes,
            record_count: 0,
            next_offset_delta: 0,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id_epoch_sequence: (NO_PRODUCER_ID, NO_PRODUCER_EPOCH, NO_SEQUENCE),
            attributes: 0,
            crc: crc::IncrementalCrc::default(),
        }
    }

    /// Appends a record. Timestamps may come in any order.
    pub fn push(&mut self, timestamp: i64, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) {
        if self.record_count == 0 {
            self.base_timestamp = timestamp;
        }
        let timestamp_delta = timestamp.wrapping_sub(self.base_timestamp);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let body_len = body_size(timestamp_delta, self.next_offset_delta, key, value, headers);
        let out = &mut self.bytes;
        // Reserve the exact size, so that the last record does not reallocate a correctly sized
        // buffer.
        out.reserve(varint::size(body_len as i64) + body_len);
        put_varint(out, body_len as i32);
        out.push(0);
        put_varlong(out, timestamp_delta);
        put_varint(out, self.next_offset_delta);
        put_nullable(out, key);
        put_nullable(out, value);
        put_varint(out, headers.len() as i32);
        for header in headers {
            put_nullable(out, Some(header.key.as_bytes()));
            put_nullable(out, header.value.as_deref());
        }
        self.record_count += 1;
        self.next_offset_delta += 1;
        if self.compression == Compression::None {
            self.crc.maybe_update(&self.bytes[HEADER_LEN..]);
        }
    }

    /// Leaves a gap before the next record, as compaction does. Brokers accept no such batch from a producer.
    pub fn skip_to(&mut self, offset_delta: u16) {
        self.next_offset_delta = self.next_offset_delta.max(offset_delta.into());
    }

    /// The number of records so far.
    pub fn len(&self) -> usize {
        self.record_count as usize
    }

    /// Whether there is no record yet.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// The current size of the batch in bytes, including the header. Compression may reduce it.
    #[inline]
    pub fn estimated_size(&self) -> usize {
        self.bytes.len()
    }

    /// The most that one more record can add to [`Builder::estimated_size`], for any timestamp and
    /// offset delta.
    #[inline]
    pub fn record_size(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> usize {
        // The maximum varint sizes: 5 bytes for the length, 10 for the timestamp delta and 5 for
        // the offset delta.
        5 + body_size(i64::MIN, i32::MAX, key, value, headers)
    }

    /// Sets the id, epoch and base sequence of an idempotent producer. May be called at any time
    /// before [`Builder::finish`].
    pub fn set_producer(&mut self, id: i64, epoch: i16, base_sequence: i32) {
        self.producer_id_epoch_sequence = (id, epoch, base_sequence);
    }

    /// Marks the batch as part of the producer's open transaction.
    pub fn set_transactional(&mut self) {
        self.attributes |= TRANSACTIONAL;
    }

    /// Marks the batch as a control batch, whose records consumers do not return.
    pub(super) fn set_control(&mut self) {
        self.attributes |= CONTROL;
    }

    /// Compresses the records, and writes the header and the checksum. Fails if the batch is empty,
    /// or larger than a batch can be (2 GiB).
    pub fn finish(self) -> Result<Bytes, BatchError> {
        if self.record_count == 0 {
            return Err(BatchError::Header("a batch must have at least one record"));
        }
        if self.bytes.len() > MAX_ENCODED_BATCH_BYTES {
            return Err(BatchError::TooLarge { what: "batch", max: MAX_ENCODED_BATCH_BYTES });
        }
        let mut batch = match self.compression {
            Compression::None => self.bytes,
            codec => codec::compress(codec, self.level, HEADER_LEN, &self.bytes[HEADER_LEN..])?,
        };
        let size = batch.len();
        let Some(head) = batch.first_chunk_mut().filter(|_| size <= MAX_ENCODED_BATCH_BYTES) else {
            return Err(BatchError::TooLarge { what: "batch", max: MAX_ENCODED_BATCH_BYTES });
        };
        let (producer_id, producer_epoch, base_sequence) = self.producer_id_epoch_sequence;
        BatchHeader {
            base_offset: 0,
            batch_length: (size - LENGTH_OVERHEAD) as i32,
            partition_leader_epoch: -1,
            magic: MAGIC,
            crc: 0,
            attributes: self.attributes | i16::from(self.compression.id()),
            last_offset_delta: self.next_offset_delta - 1,
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            records_count: self.record_count,
        }
        .write(head);
        self.crc.seal(&mut batch);
        Ok(Bytes::from(batch))
    }
}

/// The size of a record, excluding its length prefix.
#[inline]
fn body_size(
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[Header],
) -> usize {
    let nullable_size = |part: Option<&[u8]>| match part {
        None => 1,
        Some(part) => varint::size(part.len() as i64) + part.len(),
    };
    let header_size =
        |header: &Header| nullable_size(Some(header.key.as_bytes())) + nullable_size(header.value.as_deref());
    1 + varint::size(timestamp_delta)
        + varint::size(i64::from(offset_delta))
        + nullable_size(key)
        + nullable_size(value)
        + varint::size(headers.len() as i64)
        + headers.iter().map(header_size).sum::<usize>()
}

#[inline]
fn put_nullable(out: &mut Vec<u8>, part: Option<&[u8]>) {
    match part {
        None => out.push(1), // -1, zigzag
        Some(part) => {
            put_varint(out, part.len() as i32);
            out.extend_from_slice(part);
        }
    }
}
