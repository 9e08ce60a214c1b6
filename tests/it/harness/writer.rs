//! A transactional producer that tests drive one request at a time.

use std::collections::BTreeMap;

use leat_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use leat_protocol::messages::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use leat_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, DescribeTransactionsRequest,
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, TransactionState, TxnOffsetCommitRequest,
};
use leat_protocol::records::{Builder, Compression};
use leat_protocol::{Bytes, ErrorCode, Records, Str, Uuid};

use super::{Connection, Partition, TIMEOUT_MS, Target, now_ms, topic_id, unique, wait_until};

/// Errors that clients retry indefinitely.
const RETRIABLE_ERRORS: [ErrorCode; 5] = [
    ErrorCode::CONCURRENT_TRANSACTIONS,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
];

#[derive(Debug)]
pub(crate) struct TransactionalProducer {
    pub(crate) connection: Connection,
    pub(crate) id: Str,
    pub(crate) timeout_ms: i32,
    pub(crate) producer_id_and_epoch: (i64, i16),
    /// The sequence number of the next record, by topic.
    pub(crate) sequences: BTreeMap<String, i32>,
}

/// Retries `request` while it returns a retriable error.
pub(crate) fn with_retries(mut request: impl FnMut() -> ErrorCode) -> ErrorCode {
    wait_until("the error is not retriable", || {
        let code = request();
        if RETRIABLE_ERRORS.contains(&code) { Err(code) } else { Ok(code) }
    })
}

impl TransactionalProducer {
    /// The first producer of a new, unique transactional id.
    pub(crate) fn new(target: &Target, prefix: &str) -> Self {
        Self::of(target, &unique(prefix))
    }

    /// A new producer for `id`, which fences the previous one.
    pub(crate) fn of(target: &Target, id: &str) -> Self {
        let mut producer = Self::uninitialized(target, id);
        assert_eq!(producer.init(), ErrorCode::NONE);
        producer
    }

    /// A producer that has not called InitProducerId yet.
    pub(crate) fn uninitialized(target: &Target, id: &str) -> Self {
        let mut connection = target.connect();
        let request = FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![id.into()], ..Default::default() };
        assert_eq!(with_retries(|| connection.call(4, &request).coordinators[0].error_code), ErrorCode::NONE);
        Self {
            connection,
            id: id.into(),
            timeout_ms: 600_000,
            producer_id_and_epoch: (-1, -1),
            sequences: BTreeMap::new(),
        }
    }

    /// Sends InitProducerId, which takes over the transactional id or bumps its epoch.
    pub(crate) fn init(&mut self) -> ErrorCode {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: self.timeout_ms,
            producer_id: self.producer_id_and_epoch.0,
            producer_epoch: self.producer_id_and_epoch.1,
        };
        let mut assigned = (-1, -1);
        let code = with_retries(|| {
            let response = self.connection.call(4, &request);
            assigned = (response.producer_id, response.producer_epoch);
            response.error_code
        });
        if !code.is_err() {
            self.producer_id_and_epoch = assigned;
            self.sequences.clear();
        }
        code
    }

    pub(crate) fn add_partitions_request(&self, topic: &str) -> AddPartitionsToTxnRequest {
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer_id_and_epoch.0,
            v3_and_below_producer_epoch: self.producer_id_and_epoch.1,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![0] }],
            ..AddPartitionsToTxnRequest::default()
        }
    }

    /// Adds a topic's first partition to the transaction.
    pub(crate) fn add_partition(&mut self, topic: &str) -> ErrorCode {
        let request = self.add_partitions_request(topic);
        with_retries(|| {
            let response = self.connection.call(3, &request);
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
    }

    /// Builds the next transactional batch for `topic`.
    fn batch(&mut self, topic: &str, values: &[&str]) -> Bytes {
        let mut builder = Builder::new(Compression::None, None);
        values.iter().for_each(|value| builder.push(now_ms(), Some(value.as_bytes()), Some(value.as_bytes()), &[]));
        let sequence = self.sequences.entry(topic.to_owned()).or_default();
        builder.set_producer(self.producer_id_and_epoch.0, self.producer_id_and_epoch.1, *sequence);
        builder.set_transactional();
        *sequence += i32::try_from(values.len()).expect("a few values");
        builder.finish().expect("a batch")
    }

    /// Writes to a partition that is in the transaction and returns the base offset.
    pub(crate) fn write(&mut self, partition: &mut Partition, values: &[&str]) -> Result<i64, ErrorCode> {
        self.write_with_version(partition, 9, values)
    }

    /// Like `write`, with the given version of Produce.
    pub(crate) fn write_with_version(
        &mut self,
        partition: &mut Partition,
        version: i16,
        values: &[&str],
    ) -> Result<i64, ErrorCode> {
        let data =
            PartitionProduceData { index: 0, records: Some(Records::from(self.batch(&partition.topic, values))) };
        let name = partition.topic.as_str().into();
        let topic_data = vec![TopicProduceData { name, topic_id: Uuid::nil(), partition_data: vec![data] }];
        let transactional_id = Some(self.id.clone());
        let request = ProduceRequest { transactional_id, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        let response = partition.connection.call(version, &request).responses.remove(0).partition_responses.remove(0);
        if response.error_code.is_err() { Err(response.error_code) } else { Ok(response.base_offset) }
    }

    /// Adds a partition to the transaction and writes to it.
    pub(crate) fn send(&mut self, partition: &mut Partition, values: &[&str]) -> i64 {
        assert_eq!(self.add_partition(&partition.topic), ErrorCode::NONE);
        self.write(partition, values).expect("an offset")
    }

    pub(crate) fn end_txn_request(&self, committed: bool) -> EndTxnRequest {
        let (producer_id, producer_epoch) = self.producer_id_and_epoch;
        EndTxnRequest { transactional_id: self.id.clone(), producer_id, producer_epoch, committed }
    }

    pub(crate) fn end_txn(&mut self, committed: bool) -> ErrorCode {
        let request = self.end_txn_request(committed);
        with_retries(|| self.connection.call(4, &request).error_code)
    }

    /// Adds a group to the transaction and commits an offset of a topic's first partition for it.
    /// `coordinator` is a connection to the group's coordinator.
    pub(crate) fn commit_offset(
        &mut self,
        coordinator: &mut Connection,
        group: &str,
        topic: &str,
        offset: i64,
    ) -> ErrorCode {
        assert_eq!(self.add_offsets_to_txn(group), ErrorCode::NONE);
        self.commit_offset_with_version(3, coordinator, group, topic, offset)
    }

    pub(crate) fn add_offsets_to_txn(&mut self, group: &str) -> ErrorCode {
        let (producer_id, producer_epoch) = self.producer_id_and_epoch;
        let transactional_id = self.id.clone();
        let request = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id: group.into() };
        with_retries(|| self.connection.call(3, &request).error_code)
    }

    /// Commits an offset with the given version of TxnOffsetCommit, without first sending
    /// AddOffsetsToTxn.
    pub(crate) fn commit_offset_with_version(
        &self,
        version: i16,
        coordinator: &mut Connection,
        group: &str,
        topic: &str,
        offset: i64,
    ) -> ErrorCode {
        let (producer_id, producer_epoch) = self.producer_id_and_epoch;
        let partition = TxnOffsetCommitRequestPartition {
            committed_offset: offset,
            committed_metadata: Some(Str::default()),
            ..TxnOffsetCommitRequestPartition::default()
        };
        // From version 6 on, topics are identified by id only.
        let topic_id = if version < 6 { Uuid::nil() } else { topic_id(coordinator, topic) };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.clone(),
            group_id: group.into(),
            producer_id,
            producer_epoch,
            topics: vec![TxnOffsetCommitRequestTopic { name: topic.into(), topic_id, partitions: vec![partition] }],
            ..TxnOffsetCommitRequest::default()
        };
        with_retries(|| coordinator.call(version, &request).topics[0].partitions[0].error_code)
    }

    /// The transaction's state according to the coordinator.
    pub(crate) fn describe(&mut self) -> TransactionState {
        let request = DescribeTransactionsRequest { transactional_ids: vec![self.id.clone()] };
        self.connection.call(0, &request).transaction_states.remove(0)
    }
}
