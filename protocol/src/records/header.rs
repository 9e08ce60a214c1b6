//! The 61-byte batch header, and the values that can be derived from it without reading a record.

use super::{BatchError, Compression};

/// The size of a batch header in bytes.
pub const HEADER_LEN: usize = 61;
/// The bytes that the batch length excludes: the base offset and the length field itself. Kafka's
/// `LOG_OVERHEAD`.
pub(super) const LENGTH_OVERHEAD: usize = 12;
pub(super) const PARTITION_LEADER_EPOCH_OFFSET: usize = 12;
pub(super) const MAGIC_BYTE_OFFSET: usize = 16;
pub(super) const CRC_OFFSET: usize = 17;
/// The offset of the attributes, which is also the first byte that the checksum covers.
pub(super) const ATTRIBUTES_OFFSET: usize = 21;
pub(super) const MAX_TIMESTAMP_OFFSET: usize = 35;
pub(super) const MAGIC: i8 = 2;

/// The producer id of a batch from a non-idempotent producer.
pub const NO_PRODUCER_ID: i64 = -1;
/// The epoch that goes with [`NO_PRODUCER_ID`].
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The sequence that goes with [`NO_PRODUCER_ID`].
pub const NO_SEQUENCE: i32 = -1;

/// The lowest producer id that is reserved for the broker's SQL pipelines. The sequences of these
/// producers start at 0, a batch that was ever appended counts as a duplicate however old it is,
/// and they never expire.
pub const PIPELINE_IDS: i64 = 1 << 62;
/// The bits of a pipeline's producer id that identify its task. With all of them set, the producer is
/// the migration that precedes the pipeline.
pub const PIPELINE_TASK_MASK: i64 = (1 << 27) - 1;
/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;

pub(super) const COMPRESSION_MASK: i16 = 0x07;
pub(super) const LOG_APPEND_TIME: i16 = 0x08;
pub(super) const TRANSACTIONAL: i16 = 0x10;
pub(super) const CONTROL: i16 = 0x20;
pub(super) const DELETE_HORIZON: i16 = 0x40;
pub(super) const KNOWN_ATTRIBUTES: i16 = COMPRESSION_MASK | LOG_APPEND_TIME | TRANSACTIONAL | CONTROL | DELETE_HORIZON;

/// Which clock a batch's timestamps come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    /// Each record has the timestamp that its producer set.
    CreateTime,
    /// All records have the time at which the broker appended them, which is the batch's largest
    /// timestamp.
    LogAppendTime,
}

/// A batch's header, with its fields in on-disk order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: i64,
    /// The number of bytes in the batch after this field.
    pub batch_length: i32,
    /// Term of the leader that appended the batch; -1 from a producer.
    pub partition_leader_epoch: i32,
    /// The format version; always 2.
    pub magic: i8,
    /// CRC-32C of the bytes from `attributes` on.
    pub crc: u32,
    /// Codec (bits 0 to 2), timestamp type (3), transactional (4), control (5), delete horizon (6).
    pub attributes: i16,
    /// Offset of the last record, relative to `base_offset`.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in ms since 1970: the first record's timestamp,
    /// or the delete horizon.
    pub base_timestamp: i64,
    /// Largest timestamp of the batch, or the time of its append.
    pub max_timestamp: i64,
    /// The id of an idempotent producer, or -1.
    pub producer_id: i64,
    /// The producer's epoch, or -1.
    pub producer_epoch: i16,
    /// Sequence number of the first record, or -1.
    pub base_sequence: i32,
    /// Number of records.
    pub records_count: i32,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`. Checks only the magic byte and that the length
    /// covers a header: [`check`](super::check) and [`validate`](super::validate) check the rest.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(head) = bytes.first_chunk::<HEADER_LEN>() else {
            // A format 0 message can be shorter than this header; the error should still name its
            // format.
            return Err(match bytes.get(MAGIC_BYTE_OFFSET) {
                Some(&magic) if magic != MAGIC as u8 => BatchError::Magic(magic as i8),
                _ => BatchError::Truncated { need: HEADER_LEN, have: bytes.len() },
            });
        };
        let header = Self {
            base_offset: i64::from_be_bytes(field(head, 0)),
            batch_length: i32::from_be_bytes(field(head, 8)),
            partition_leader_epoch: i32::from_be_bytes(field(head, PARTITION_LEADER_EPOCH_OFFSET)),
            magic: i8::from_be_bytes(field(head, MAGIC_BYTE_OFFSET)),
            crc: u32::from_be_bytes(field(head, CRC_OFFSET)),
            attributes: i16::from_be_bytes(field(head, ATTRIBUTES_OFFSET)),
            last_offset_delta: i32::from_be_bytes(field(head, 23)),
            base_timestamp: i64::from_be_bytes(field(head, 27)),
            max_timestamp: i64::from_be_bytes(field(head, MAX_TIMESTAMP_OFFSET)),
            producer_id: i64::from_be_bytes(field(head, 43)),
            producer_epoch: i16::from_be_bytes(field(head, 51)),
            base_sequence: i32::from_be_bytes(field(head, 53)),
            records_count: i32::from_be_bytes(field(head, 57)),
        };
        if header.magic != MAGIC {
            return Err(BatchError::Magic(header.magic));
        }
        if header.batch_length < (HEADER_LEN - LENGTH_OVERHEAD) as i32 {
            return Err(BatchError::Length { length: header.batch_length, have: bytes.len() });
        }
        Ok(header)
    }

    /// Writes the header in front of a batch. The checksum is written as it is in `self`.
    pub(super) fn write(&self, head: &mut [u8; HEADER_LEN]) {
        head[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        head[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        head[12..16].copy_from_slice(&self.partition_leader_epoch.to_be_bytes());
        head[16..17].copy_from_slice(&self.magic.to_be_bytes());
        head[17..21].copy_from_slice(&self.crc.to_be_bytes());
        head[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        head[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        head[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        head[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        head[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        head[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        head[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        head[57..61].copy_from_slice(&self.records_count.to_be_bytes());
    }

    /// The size of the whole batch in bytes, including the header.
    #[inline]
    pub fn size(&self) -> usize {
        self.batch_length as usize + LENGTH_OVERHEAD
    }

    /// Offset of the last record. For a frame without records ([`entry`](super::entry)), it is the
    /// base offset minus one.
    #[inline]
    pub fn last_offset(&self) -> i64 {
        self.base_offset.wrapping_add(i64::from(self.last_offset_delta))
    }

    /// The offset that follows this batch.
    #[inline]
    pub fn next_offset(&self) -> i64 {
        self.last_offset().wrapping_add(1)
    }

    /// How the records are compressed.
    #[inline]
    pub fn compression(&self) -> Result<Compression, BatchError> {
        Compression::from_id((self.attributes & COMPRESSION_MASK) as u8)
    }

    /// Which clock the timestamps come from.
    #[inline]
    pub fn timestamp_type(&self) -> TimestampType {
        match self.attributes & LOG_APPEND_TIME {
            0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        }
    }

    /// Whether this is a control batch, which the broker writes and consumers do not return: a
    /// transaction marker, or a Raft entry without records.
    #[inline]
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether the batch is part of a transaction.
    #[inline]
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// The time from which the batch's tombstones may be removed, if compaction has seen them
    /// (KIP-534). It is stored in the base timestamp.
    #[inline]
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON != 0).then_some(self.base_timestamp)
    }

    /// Whether this is a Raft entry without records, which takes no offsets; see
    /// [`entry`](super::entry).
    #[inline]
    pub fn is_entry(&self) -> bool {
        self.is_control() && self.records_count == 0 && self.last_offset_delta == -1
    }

    /// Whether the batch has a producer id, that is, an idempotent or transactional producer wrote
    /// it.
    #[inline]
    pub fn has_producer(&self) -> bool {
        self.producer_id > NO_PRODUCER_ID
    }

    /// Sequence number of the last record, wrapping from 2^31 - 1 to 0. [`NO_SEQUENCE`] if the
    /// batch has none.
    #[inline]
    pub fn last_sequence(&self) -> i32 {
        match self.base_sequence {
            NO_SEQUENCE => NO_SEQUENCE,
            base => next_sequence(base, self.last_offset_delta),
        }
    }
}

/// Advances `sequence` by `by`, wrapping from 2^31 - 1 to 0.
#[inline]
pub fn next_sequence(sequence: i32, by: i32) -> i32 {
    sequence.wrapping_add(by) & i32::MAX
}

#[inline]
fn field<const N: usize>(head: &[u8; HEADER_LEN], offset: usize) -> [u8; N] {
    // `offset` is a constant of at most `HEADER_LEN - N` at every call, so this compiles to a load.
    let mut bytes = [0; N];
    bytes.copy_from_slice(&head[offset..offset + N]);
    bytes
}
