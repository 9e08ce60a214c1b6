//! The batches that a restore writes: plain ones, and empty ones that span gaps.

use bytes::BytesMut;
use leat_protocol::records::{self, BatchHeader, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP};

use crate::restore::Result;

/// The most offsets of one empty batch. A segment spans fewer than 2^31.
const GAP_OFFSETS_MAX: i64 = 1 << 30;

/// The low byte of a batch's attributes, and its transactional flag (docs/disk.md).
const ATTRIBUTES_LOW_BYTE: usize = 22;
const TRANSACTIONAL: u8 = 0x10;
/// Producer id, producer epoch and base sequence. Each is -1 in a batch without a producer.
const PRODUCER_FIELDS: std::ops::Range<usize> = 43..57;

/// A copy of a checked batch without its producer and transaction: this cluster may have given the
/// producer id to another client.
pub(super) fn without_producer(header: &BatchHeader, batch: &[u8]) -> BytesMut {
    let mut batch = BytesMut::from(batch);
    batch[ATTRIBUTES_LOW_BYTE] &= !TRANSACTIONAL;
    batch[PRODUCER_FIELDS].fill(0xFF);
    // This recomputes the checksum.
    records::set_max_timestamp(&mut batch, header.max_timestamp);
    batch
}

/// A batch without records, as compaction leaves them, that spans the offsets from `start` to `end`,
/// or as many as it can.
pub(super) fn gap(start: i64, end: i64) -> Result<BytesMut> {
    let header = BatchHeader {
        base_offset: start,
        batch_length: 0,
        partition_leader_epoch: -1,
        magic: 2,
        crc: 0,
        attributes: 0,
        last_offset_delta: (end.saturating_sub(start).clamp(1, GAP_OFFSETS_MAX) - 1) as i32,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        records_count: 0,
    };
    Ok(records::without_records(&header)?.into())
}
