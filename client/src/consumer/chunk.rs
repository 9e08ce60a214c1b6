//! One partition's data from a fetch response, decoded batch by batch as it is polled.

use std::collections::HashSet;

use bytes::Bytes;
use leat_protocol::messages::AbortedTransaction;
use leat_protocol::records::{self, BatchError, BatchHeader, RecordIter, Split};

use super::ConsumerRecord;
use crate::{ConsumerConfig, Error, IsolationLevel, TopicPartition};

/// A batch that decompresses to more than this is rejected.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// Whether a chunk has records left after draining.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DrainStatus {
    Partial,
    Complete,
}

#[derive(Debug)]
pub(crate) struct Chunk {
    pub(super) partition: TopicPartition,
    pub(super) generation: u64,
    /// The next offset to return.
    pub(super) position: i64,
    /// The leader epoch of the last batch that was decoded or skipped; `None` before the first, or
    /// if the batch has no epoch.
    pub(super) leader_epoch: Option<i32>,
    /// The size of the fetched data, which stays in memory until the chunk is dropped.
    pub(super) bytes: usize,
    batches: Split,
    current_batch: Option<(BatchHeader, RecordIter)>,
    /// The batch that was found to follow when a poll was already full.
    next_batch: Option<(BatchHeader, Bytes)>,
    aborted: AbortedTransactions,
}

impl Chunk {
    pub(crate) fn new(
        partition: TopicPartition,
        generation: u64,
        position: i64,
        records: &Bytes,
        aborted: Vec<AbortedTransaction>,
    ) -> Self {
        Self {
            partition,
            generation,
            position,
            leader_epoch: None,
            bytes: records.len(),
            batches: records::split(records),
            current_batch: None,
            next_batch: None,
            aborted: AbortedTransactions::new(aborted),
        }
    }

    /// Moves records to `out` until it holds `max_records` or the chunk is empty. The chunk is
    /// complete with its last record, even if that fills `out`. On an error, `out` holds the records
    /// that preceded it.
    pub(crate) fn drain(
        &mut self,
        out: &mut Vec<ConsumerRecord>,
        max_records: usize,
        config: &ConsumerConfig,
    ) -> Result<DrainStatus, Error> {
        let corruption_error = |partition: &TopicPartition, position: i64, error: BatchError| {
            Error::corrupt(format!("{partition} at offset {position}"), error)
        };
        loop {
            if let Some((header, records)) = &mut self.current_batch {
                let body = records.body().clone();
                let slice_of_body = |field: Option<&[u8]>| field.map(|field| body.slice_ref(field));
                while out.len() < max_records {
                    let Some(record) = records.next_ref() else { break };
                    let record = record.map_err(|error| corruption_error(&self.partition, self.position, error))?;
                    // Brokers return whole batches, even if the position lies within one.
                    if record.offset < self.position {
                        continue;
                    }
                    self.position = record.offset + 1;
                    out.push(ConsumerRecord {
                        topic: self.partition.topic.clone(),
                        partition: self.partition.partition,
                        offset: record.offset,
                        timestamp: record.timestamp,
                        timestamp_type: header.timestamp_type(),
                        leader_epoch: header.partition_leader_epoch,
                        key: slice_of_body(record.key),
                        value: slice_of_body(record.value),
                        headers: record.headers.share(&body),
                    });
                }
                self.leader_epoch = Some(header.partition_leader_epoch).filter(|epoch| *epoch >= 0);
                if records.size_hint().1 != Some(0) {
                    return Ok(DrainStatus::Partial);
                }
                // Compaction may have removed the last records of a batch.
                self.position = self.position.max(header.next_offset());
                self.current_batch = None;
            }
            let Some(next) = self.next_batch.take().map(Ok).or_else(|| self.batches.next()) else {
                return Ok(DrainStatus::Complete);
            };
            let (header, batch) = match next {
                Ok(next) => next,
                // The response ends within a batch; the next fetch returns that batch whole.
                Err(BatchError::Truncated { .. }) => return Ok(DrainStatus::Complete),
                Err(error) => return Err(corruption_error(&self.partition, self.position, error)),
            };
            if header.next_offset() <= self.position {
                continue;
            }
            if !self.is_visible(&header, &batch, config) {
                self.position = header.next_offset();
                self.leader_epoch = Some(header.partition_leader_epoch).filter(|epoch| *epoch >= 0);
                continue;
            }
            if out.len() >= max_records && header.records_count != 0 {
                self.next_batch = Some((header, batch));
                return Ok(DrainStatus::Partial);
            }
            let decoded = if config.check_crcs {
                records::records(&batch, DECOMPRESSED_BYTES_MAX)
            } else {
                RecordIter::new(header, &batch, DECOMPRESSED_BYTES_MAX)
            };
            let records = decoded.map_err(|error| corruption_error(&self.partition, self.position, error))?;
            out.reserve((header.records_count.max(0) as usize).min(max_records - out.len()).min(batch.len()));
            self.current_batch = Some((header, records));
        }
    }

    /// Whether the application sees the batch's records. It never sees control batches, nor aborted
    /// transactions with `read_committed`.
    fn is_visible(&mut self, header: &BatchHeader, batch: &Bytes, config: &ConsumerConfig) -> bool {
        if config.isolation_level == IsolationLevel::ReadCommitted && header.has_producer() {
            self.aborted.advance_to(header.last_offset());
            if header.is_control() {
                if is_abort_marker(header, batch) {
                    self.aborted.on_abort_marker(header.producer_id);
                }
            } else if header.is_transactional() && self.aborted.contains(header.producer_id) {
                return false;
            }
        }
        !header.is_control()
    }
}

/// Whether a control batch is an abort marker. A control record's key is version and type, two
/// bytes each; type 0 is an abort, 1 a commit (KIP-98).
fn is_abort_marker(header: &BatchHeader, batch: &Bytes) -> bool {
    let first = RecordIter::new(*header, batch, DECOMPRESSED_BYTES_MAX).ok().and_then(|mut records| records.next());
    let key = first.and_then(Result::ok).and_then(|record| record.key);
    key.is_some_and(|key| key.get(2..4) == Some(&[0, 0]))
}

/// Tracks which producers are inside an aborted transaction at the current offset.
#[derive(Debug)]
struct AbortedTransactions {
    /// Aborted transactions that were not reached yet; the one with the lowest first offset is
    /// last.
    upcoming: Vec<AbortedTransaction>,
    aborted_producer_ids: HashSet<i64>,
}

impl AbortedTransactions {
    fn new(mut upcoming: Vec<AbortedTransaction>) -> Self {
        upcoming.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
        Self { upcoming, aborted_producer_ids: HashSet::new() }
    }

    fn advance_to(&mut self, offset: i64) {
        while let Some(next) = self.upcoming.pop_if(|next| next.first_offset <= offset) {
            self.aborted_producer_ids.insert(next.producer_id);
        }
    }

    fn contains(&self, producer_id: i64) -> bool {
        self.aborted_producer_ids.contains(&producer_id)
    }

    fn on_abort_marker(&mut self, producer_id: i64) {
        self.aborted_producer_ids.remove(&producer_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use leat_protocol::records::{Builder, Compression, set_base_offset};

    fn batch(base: i64, count: i64) -> Vec<u8> {
        let mut builder = Builder::new(Compression::None, None);
        for i in 0..count {
            builder.push(base + i, None, Some(format!("v{}", base + i).as_bytes()), &[]);
        }
        let mut bytes = builder.finish().unwrap().to_vec();
        set_base_offset(&mut bytes, base);
        bytes
    }

    fn commit_marker(offset: i64) -> Vec<u8> {
        let mut bytes = records::Marker { committed: true, coordinator_epoch: 0 }.batch(7, 0, 0).unwrap().to_vec();
        set_base_offset(&mut bytes, offset);
        bytes
    }

    fn chunk(position: i64, bytes: &[u8]) -> Chunk {
        Chunk::new(TopicPartition::new("t", 0), 1, position, &Bytes::copy_from_slice(bytes), Vec::new())
    }

    fn offsets(records: &[ConsumerRecord]) -> Vec<i64> {
        records.iter().map(|record| record.offset).collect()
    }

    #[test]
    fn draining_starts_within_a_batch_pauses_anywhere_and_ignores_a_truncated_tail() {
        let mut bytes = BytesMut::new();
        bytes.extend(batch(10, 5));
        bytes.extend(batch(15, 3));
        bytes.extend(&batch(18, 3)[..70]);
        let mut chunk = chunk(12, &bytes);
        let config = ConsumerConfig::default();
        let mut out = Vec::new();
        assert_eq!(chunk.drain(&mut out, 2, &config).unwrap(), DrainStatus::Partial);
        assert_eq!(offsets(&out), [12, 13]);
        assert_eq!(chunk.drain(&mut out, 100, &config).unwrap(), DrainStatus::Complete);
        assert_eq!(offsets(&out), [12, 13, 14, 15, 16, 17]);
        assert_eq!(chunk.position, 18);
        assert_eq!(out[0].value.as_deref(), Some(&b"v12"[..]));
    }

    #[test]
    fn a_chunk_is_complete_with_its_last_record_whatever_the_limit() {
        for (tail, end) in [(Vec::new(), 6), (batch(6, 3)[..70].to_vec(), 6), (commit_marker(6), 7)] {
            for limit in 1..=7 {
                let mut chunk = chunk(0, &[batch(0, 4), batch(4, 2), tail.clone()].concat());
                let mut returned = Vec::new();
                while returned.len() < 6 {
                    let mut out = Vec::new();
                    let status = chunk.drain(&mut out, limit, &ConsumerConfig::default()).unwrap();
                    assert_eq!(out.len(), limit.min(6 - returned.len()));
                    returned.extend(offsets(&out));
                    let expected = match returned.len() {
                        6 => (DrainStatus::Complete, end),
                        count => (DrainStatus::Partial, count as i64),
                    };
                    assert_eq!((status, chunk.position), expected, "limit {limit}");
                }
                assert_eq!(returned, [0, 1, 2, 3, 4, 5]);
            }
        }
    }

    /// With the epoch of the records, the position would look truncated when it is validated.
    #[test]
    fn a_position_after_a_marker_has_the_markers_leader_epoch() {
        let (mut data, mut marker) = (batch(0, 2), commit_marker(2));
        records::set_leader_epoch(&mut data, 4);
        records::set_leader_epoch(&mut marker, 5);
        let mut chunk = chunk(0, &[data, marker].concat());
        chunk.drain(&mut Vec::new(), 100, &ConsumerConfig::default()).unwrap();
        assert_eq!((chunk.position, chunk.leader_epoch), (3, Some(5)));
    }

    #[test]
    fn a_corrupt_batch_is_an_error_after_the_records_before_it() {
        let mut bytes = batch(0, 2);
        let mut bad = batch(2, 2);
        let last = bad.len() - 1;
        bad[last] ^= 1;
        bytes.extend(bad);
        let mut chunk = chunk(0, &bytes);
        let mut out = Vec::new();
        assert!(chunk.drain(&mut out, 100, &ConsumerConfig::default()).is_err());
        assert_eq!(offsets(&out), [0, 1]);
        assert_eq!(chunk.position, 2);
    }
}
