//! Partition leaders: the log, and the sequence checks for idempotent producers (KIP-98).
//! Transaction markers take no offsets, and fetches ignore the isolation level.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use leat_protocol::ErrorCode;
use leat_protocol::messages::fetch::{FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData};
use leat_protocol::messages::list_offsets::*;
use leat_protocol::messages::offset_for_leader_epoch::*;
use leat_protocol::messages::produce::*;
use leat_protocol::records::{self, BatchHeader, Builder, Compression};

use super::{Call, Fault, Model, TOPIC};

/// How many batches of a producer a leader recognizes as duplicates.
const DEDUPLICATION_WINDOW: usize = 5;
const EARLIEST_TIMESTAMP: i64 = -2;

#[derive(Default)]
pub(in super::super) struct Partition {
    pub(super) leader: usize,
    pub(super) leader_epoch: i32,
    /// The records' values, by offset.
    pub(in super::super) values: Vec<u32>,
    /// The batches, by last offset.
    batches: BTreeMap<i64, Bytes>,
    producers: BTreeMap<i64, Vec<BatchHeader>>,
}

impl Partition {
    pub(super) fn new(leader: usize) -> Self {
        Self { leader, ..Self::default() }
    }

    pub(in super::super) fn elect(&mut self, leader: usize) {
        self.leader = leader;
        self.leader_epoch += 1;
    }

    fn end_offset(&self) -> i64 {
        self.values.len() as i64
    }

    /// Returns the original offset if the batch is a duplicate.
    fn check_sequence(&self, batch: &BatchHeader) -> Result<Option<i64>, ErrorCode> {
        // An unknown producer may start at any sequence.
        let Some(earlier @ [.., last]) = self.producers.get(&batch.producer_id).map(Vec::as_slice) else {
            return Ok(None);
        };
        if batch.producer_epoch < last.producer_epoch {
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        let key = |header: &BatchHeader| (header.producer_epoch, header.base_sequence, header.last_sequence());
        if let Some(original) = earlier.iter().rev().take(DEDUPLICATION_WINDOW).find(|it| key(it) == key(batch)) {
            return Ok(Some(original.base_offset));
        }
        let expected = if batch.producer_epoch == last.producer_epoch { last.last_sequence() + 1 } else { 0 };
        if batch.base_sequence == expected { Ok(None) } else { Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) }
    }

    fn append(&mut self, header: BatchHeader, batch: &Bytes) -> i64 {
        let base_offset = self.end_offset();
        for record in records::records(batch, 1 << 20).unwrap() {
            self.values.push(u32::from_be_bytes(*record.unwrap().value.unwrap().first_chunk().unwrap()));
        }
        let mut stored = batch.to_vec();
        records::set_base_offset(&mut stored, base_offset);
        records::set_leader_epoch(&mut stored, self.leader_epoch);
        self.batches.insert(self.end_offset() - 1, stored.into());
        self.producers.entry(header.producer_id).or_default().push(BatchHeader { base_offset, ..header });
        base_offset
    }
}

impl Model {
    /// Appends one batch of unprocessed records, without a producer.
    pub(in super::super) fn append(&mut self, index: i32, count: i64) {
        let (partition, mut builder) = (&mut self.partitions[index as usize], Builder::new(Compression::None, None));
        for offset in partition.end_offset()..partition.end_offset() + count {
            builder.push(0, None, Some(&(offset as u32).to_be_bytes()), &[]);
            self.group.unprocessed.insert((index, offset));
        }
        let batch = builder.finish().unwrap();
        partition.append(BatchHeader::parse(&batch).unwrap(), &batch);
    }

    pub(super) fn produce(&mut self, call: Call, mut request: ProduceRequest) -> ProduceResponse {
        let TopicProduceData { topic_id, name, partition_data } = request.topic_data.remove(0);
        let respond = |PartitionProduceData { index, records }| {
            let mut response = PartitionProduceResponse { index, ..Default::default() };
            match self.write(call, index, records.unwrap().bytes().unwrap()) {
                Ok(_) if call.fault == Some(Fault::ErrorAfterWrite) => {
                    response.error_code = ErrorCode::REQUEST_TIMED_OUT
                }
                Ok(offset) => response.base_offset = offset,
                Err(code) => response.error_code = code,
            }
            self.coverage.insert(response.error_code.name());
            // Only every other leader is announced (KIP-951), so that clients also need metadata.
            let Partition { leader, leader_epoch, .. } = self.partitions[index as usize];
            if leader != call.node && leader_epoch % 2 == 0 {
                response.current_leader = LeaderIdAndEpoch { leader_id: leader as i32, leader_epoch };
            }
            response
        };
        let partition_responses = partition_data.into_iter().map(respond).collect();
        let responses = vec![TopicProduceResponse { topic_id, name, partition_responses }];
        ProduceResponse { responses, ..Default::default() }
    }

    fn write(&mut self, call: Call, index: i32, batch: &Bytes) -> Result<i64, ErrorCode> {
        if self.partitions[index as usize].leader != call.node {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        if call.fault == Some(Fault::Error) {
            return Err(ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        let header = BatchHeader::parse(batch).unwrap();
        let (id, is_v2) = (&mut self.transactional_id, self.is_transaction_v2);
        let writes = header.is_transactional().then(|| id.verify(header.producer_epoch, index, is_v2)).transpose()?;
        let partition = &mut self.partitions[index as usize];
        if let Some(offset) = partition.check_sequence(&header)? {
            self.coverage.insert("duplicate batch");
            return Ok(offset);
        }
        let offset = partition.append(header, batch);
        if let Some(writes) = writes {
            writes.values.entry(index).or_default().extend(&partition.values[offset as usize..]);
        }
        Ok(offset)
    }

    /// Sets `wait` if there are no records.
    pub(super) fn fetch(&self, request: FetchRequest, wait: &mut Duration) -> FetchResponse {
        *wait = Duration::from_millis(request.max_wait_ms as u64);
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions).map(|fetch| {
            let partition = &self.partitions[fetch.partition as usize];
            let batch = partition.batches.range(fetch.fetch_offset..).next().map(|(_, batch)| batch.clone());
            if batch.is_some() {
                *wait = Duration::ZERO;
            }
            PartitionData {
                error_code: if self.denies_reads {
                    ErrorCode::TOPIC_AUTHORIZATION_FAILED
                } else if fetch.fetch_offset > partition.end_offset() {
                    ErrorCode::OFFSET_OUT_OF_RANGE
                } else {
                    ErrorCode::NONE
                },
                partition_index: fetch.partition,
                high_watermark: partition.end_offset(),
                last_stable_offset: partition.end_offset(),
                records: Some(batch.unwrap_or_default().into()),
                ..Default::default()
            }
        });
        let topic =
            FetchableTopicResponse { topic: TOPIC.into(), partitions: partitions.collect(), ..Default::default() };
        FetchResponse { responses: vec![topic], ..Default::default() }
    }

    pub(super) fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let partitions = request.topics[0].partitions.iter().map(|query| {
            let end = self.partitions[query.partition_index as usize].end_offset();
            let offset = if query.timestamp == EARLIEST_TIMESTAMP { 0 } else { end };
            ListOffsetsPartitionResponse { partition_index: query.partition_index, offset, ..Default::default() }
        });
        let topics = vec![ListOffsetsTopicResponse { name: TOPIC.into(), partitions: partitions.collect() }];
        ListOffsetsResponse { topics, ..Default::default() }
    }

    pub(super) fn offset_for_leader_epoch(
        &self,
        call: Call,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let partitions = request.topics[0].partitions.iter().map(|query| EpochEndOffset {
            error_code: if call.fault == Some(Fault::Error) {
                ErrorCode::UNKNOWN_LEADER_EPOCH
            } else {
                ErrorCode::NONE
            },
            partition: query.partition,
            leader_epoch: query.leader_epoch,
            end_offset: self.partitions[query.partition as usize].end_offset(),
        });
        let topics = vec![OffsetForLeaderTopicResult { topic: TOPIC.into(), partitions: partitions.collect() }];
        OffsetForLeaderEpochResponse { topics, ..Default::default() }
    }
}
