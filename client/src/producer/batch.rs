//! A batch of records for one partition, encoded as they arrive.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use leat_protocol::records::{self, BatchError, BatchHeader, Builder, Compression};
use tokio::time::Instant;

use super::delivery::Completion;
use super::identity::ProducerIdAndEpoch;

/// A batch's records, in one of three lifecycle states.
#[derive(Debug)]
pub(super) enum Body {
    /// Still accepts records, unless the batch is closed.
    Open(Builder),
    /// Being compressed, outside the queue's lock, by the task that filled it.
    Sealing,
    /// Encoded in wire format.
    Sealed(Bytes),
}

/// The producer id and base sequence of a batch, which brokers use to detect duplicates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sequence {
    pub(super) producer: ProducerIdAndEpoch,
    pub(super) base_sequence: i32,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) body: Body,
    /// Whether the batch accepts no more records.
    pub(super) closed: bool,
    pub(super) completion: Arc<Completion>,
    pub(super) record_count: u32,
    /// The bytes of `buffer.memory` reserved for the batch.
    pub(super) reserved_bytes: usize,
    pub(super) created_at: Instant,
    /// Whether the batch may exceed `batch.size`.
    pub(super) is_grown: bool,
    pub(super) last_attempt_at: Instant,
    pub(super) attempts: u32,
    /// The batch's position in the partition's send order; assigned at the first attempt.
    pub(super) send_order: Option<u64>,
    pub(super) sequence: Option<Sequence>,
}

impl Batch {
    pub(super) fn new(builder: Builder, completion: Arc<Completion>, now: Instant) -> Self {
        Self {
            body: Body::Open(builder),
            closed: false,
            completion,
            record_count: 0,
            reserved_bytes: 0,
            created_at: now,
            is_grown: false,
            last_attempt_at: now,
            attempts: 0,
            send_order: None,
            sequence: None,
        }
    }

    /// The current size of the batch in bytes.
    pub(super) fn size(&self) -> usize {
        match &self.body {
            Body::Open(builder) => builder.estimated_size(),
            Body::Sealing => 0,
            Body::Sealed(bytes) => bytes.len(),
        }
    }

    /// Encodes the batch with its current sequence. The checksum is computed once per sequence.
    pub(super) fn encode(&mut self) -> Result<Bytes, BatchError> {
        let sealed = match std::mem::replace(&mut self.body, Body::Sealing) {
            Body::Open(mut builder) => {
                if let Some(Sequence { producer, base_sequence }) = self.sequence {
                    builder.set_producer(producer.id, producer.epoch, base_sequence);
                }
                builder.finish()?
            }
            Body::Sealed(bytes) => match self.sequence {
                Some(sequence) => with_sequence(bytes, sequence)?,
                None => bytes,
            },
            Body::Sealing => return Err(BatchError::Header("the batch is still being compressed")),
        };
        self.body = Body::Sealed(sealed.clone());
        Ok(sealed)
    }

    /// Splits a batch that is too large for the broker into batches of at most `max_bytes` bytes,
    /// or of one record each. Returns each with the index of its first record in the original
    /// batch.
    pub(super) fn split(
        &mut self,
        max_bytes: usize,
        compression: (Compression, Option<i32>),
    ) -> Result<Vec<(u32, Batch)>, BatchError> {
        let encoded = self.encode()?;
        let is_transactional = BatchHeader::parse(&encoded)?.is_transactional();
        let new_builder = || {
            let mut builder = Builder::new(compression.0, compression.1);
            if is_transactional {
                builder.set_transactional();
            }
            builder
        };
        let mut parts: Vec<(u32, Batch)> = Vec::new();
        let mut builder = new_builder();
        let mut first_record_index = 0;
        let mut finish_part = |builder: Builder, first_record_index: u32| {
            let count = builder.len() as u32;
            let mut part = Batch::new(builder, self.completion.new_part(), self.created_at);
            part.record_count = count;
            part.closed = true;
            // The parts keep the sequence numbers of the original batch and take its place in the
            // send order.
            part.sequence = self.sequence.map(|s| Sequence {
                base_sequence: records::next_sequence(s.base_sequence, first_record_index as i32),
                ..s
            });
            part.send_order = self.send_order.map(|order| order + u64::from(first_record_index));
            parts.push((first_record_index, part));
        };
        for record in records::records(&encoded, usize::MAX)? {
            let record = record?;
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let record_size = Builder::record_size(key, value, &record.headers);
            if !builder.is_empty() && builder.estimated_size() + record_size > max_bytes {
                let count = builder.len() as u32;
                finish_part(std::mem::replace(&mut builder, new_builder()), first_record_index);
                first_record_index += count;
            }
            builder.push(record.timestamp, key, value, &record.headers);
        }
        finish_part(builder, first_record_index);
        if let Some((_, last)) = parts.last_mut() {
            last.reserved_bytes = self.reserved_bytes;
        }
        Ok(parts)
    }
}

/// Byte offsets in a batch: the producer id (followed by epoch and base sequence), the checksum,
/// and the first byte that the checksum covers.
const PRODUCER_ID_OFFSET: usize = 43;
const CRC_OFFSET: usize = 17;
const CRC_COVERAGE_START: usize = 21;

/// Rewrites the batch's producer id and sequence. The bytes are copied only if they are shared.
fn with_sequence(bytes: Bytes, Sequence { producer, base_sequence }: Sequence) -> Result<Bytes, BatchError> {
    let header = BatchHeader::parse(&bytes)?;
    if (header.producer_id, header.producer_epoch, header.base_sequence) == (producer.id, producer.epoch, base_sequence)
    {
        return Ok(bytes);
    }
    let mut bytes = bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    bytes[PRODUCER_ID_OFFSET..PRODUCER_ID_OFFSET + 8].copy_from_slice(&producer.id.to_be_bytes());
    bytes[PRODUCER_ID_OFFSET + 8..PRODUCER_ID_OFFSET + 10].copy_from_slice(&producer.epoch.to_be_bytes());
    bytes[PRODUCER_ID_OFFSET + 10..PRODUCER_ID_OFFSET + 14].copy_from_slice(&base_sequence.to_be_bytes());
    let crc = crc_fast::crc32_iscsi(&bytes[CRC_COVERAGE_START..]);
    bytes[CRC_OFFSET..CRC_COVERAGE_START].copy_from_slice(&crc.to_be_bytes());
    Ok(bytes.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(records: u32) -> Batch {
        let mut builder = Builder::new(Compression::None, None);
        for i in 0..records {
            builder.push(i64::from(i), None, Some(&[7; 100]), &[]);
        }
        let mut batch = Batch::new(builder, Completion::new("t".into(), 0, Arc::default()), Instant::now());
        batch.record_count = records;
        batch
    }

    #[test]
    fn a_new_sequence_is_written_into_a_sealed_batch_with_a_valid_checksum() {
        let mut batch = batch(3);
        let shared = batch.encode().unwrap();
        for epoch in 0..3 {
            batch.sequence = Some(Sequence { producer: ProducerIdAndEpoch { id: 77, epoch }, base_sequence: 5 });
            let bytes = batch.encode().unwrap();
            let header = records::check(&bytes).unwrap();
            assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (77, epoch, 5));
        }
        assert_eq!(BatchHeader::parse(&shared).unwrap().producer_id, -1, "shared bytes do not change");
    }

    #[test]
    fn a_split_keeps_every_record_and_the_sequences() {
        let mut batch = batch(10);
        batch.sequence =
            Some(Sequence { producer: ProducerIdAndEpoch { id: 1, epoch: 0 }, base_sequence: i32::MAX - 3 });
        let mut parts = batch.split(450, (Compression::None, None)).unwrap();
        assert!(parts.len() > 1);
        let mut next = 0;
        for (first, part) in &mut parts {
            assert_eq!(*first, next);
            assert_eq!(part.sequence.unwrap().base_sequence, records::next_sequence(i32::MAX - 3, next as i32));
            let bytes = part.encode().unwrap();
            assert!(bytes.len() <= 450);
            next += records::records(&bytes, usize::MAX).unwrap().count() as u32;
        }
        assert_eq!(next, 10);
    }
}
