//! The transaction coordinator, for protocol v1 (KIP-98, KIP-360) and v2 (KIP-890). A transaction
//! ends in all its partitions at once.

use std::collections::{BTreeMap, BTreeSet};

use leat_protocol::ErrorCode;
use leat_protocol::messages::add_offsets_to_txn::*;
use leat_protocol::messages::add_partitions_to_txn::*;
use leat_protocol::messages::end_txn::*;
use leat_protocol::messages::init_producer_id::*;
use leat_protocol::messages::txn_offset_commit::*;

use super::{Call, Fault, Model, TOPIC};

const PRODUCER_ID: i64 = 0;
/// Stands for the group's partition of the offsets topic.
const OFFSETS_PARTITION: i32 = -1;

/// The records and offsets of a transaction, by partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in super::super) struct Writes {
    pub(in super::super) values: BTreeMap<i32, Vec<u32>>,
    pub(in super::super) offsets: BTreeMap<i32, i64>,
}

#[derive(Default)]
pub(super) struct TransactionalId {
    epoch: i16,
    /// The epoch with which the last bump can be retried.
    previous_epoch: Option<i16>,
    /// Empty unless a transaction is open.
    partitions: BTreeSet<i32>,
    writes: Writes,
    /// Whether the last transaction was committed, until the next one starts.
    outcome: Option<bool>,
}

impl TransactionalId {
    fn add(&mut self, epoch: i16, partition: i32) -> Result<(), ErrorCode> {
        if epoch != self.epoch {
            return Err(ErrorCode::PRODUCER_FENCED);
        }
        self.partitions.insert(partition);
        (self.outcome, self.previous_epoch) = (None, None);
        Ok(())
    }

    /// Checks that a write belongs to the open transaction.
    pub(super) fn verify(&mut self, epoch: i16, partition: i32, is_v2: bool) -> Result<&mut Writes, ErrorCode> {
        if epoch != self.epoch {
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        if is_v2 {
            self.add(epoch, partition)?;
        }
        self.partitions.contains(&partition).then_some(&mut self.writes).ok_or(ErrorCode::INVALID_TXN_STATE)
    }
}

impl Model {
    pub(in super::super) fn has_open_transaction(&self) -> bool {
        !self.transactional_id.partitions.is_empty()
    }

    pub(in super::super) fn time_out_transaction(&mut self) {
        if self.has_open_transaction() {
            self.coverage.insert("transaction timeout");
            self.complete(false, true);
        }
    }

    fn complete(&mut self, committed: bool, bumps_epoch: bool) {
        let TransactionalId { epoch, writes, .. } = std::mem::take(&mut self.transactional_id);
        self.transactional_id.epoch = epoch + i16::from(bumps_epoch);
        self.transactional_id.previous_epoch = bumps_epoch.then_some(epoch);
        self.transactional_id.outcome = Some(committed);
        if committed && writes != Writes::default() {
            self.offsets.extend(&writes.offsets);
            self.commits.push(writes);
        }
    }

    /// Runs an operation if the request has reached the coordinator, and applies its fault.
    pub(super) fn coordinate(
        &mut self,
        call: Call,
        operation: impl FnOnce(&mut Self) -> Result<(), ErrorCode>,
    ) -> ErrorCode {
        let code = match call.fault {
            _ if call.node != self.coordinator => ErrorCode::NOT_COORDINATOR,
            Some(Fault::Error) => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Some(Fault::ErrorAfterWrite) => operation(self).err().unwrap_or(ErrorCode::COORDINATOR_NOT_AVAILABLE),
            _ => operation(self).err().unwrap_or(ErrorCode::NONE),
        };
        self.coverage.insert(code.name());
        code
    }

    pub(super) fn init_producer_id(&mut self, call: Call, request: InitProducerIdRequest) -> InitProducerIdResponse {
        if request.transactional_id.is_none() {
            self.last_producer_id += 1;
            return InitProducerIdResponse { producer_id: self.last_producer_id, ..Default::default() };
        }
        let error_code = self.coordinate(call, |model| {
            let expected = (request.producer_epoch >= 0).then_some(request.producer_epoch);
            if expected.is_none_or(|epoch| epoch == model.transactional_id.epoch) {
                model.complete(false, true);
            } else if expected != model.transactional_id.previous_epoch {
                return Err(ErrorCode::PRODUCER_FENCED);
            }
            (model.transactional_id.outcome, model.transactional_id.previous_epoch) = (None, expected);
            Ok(())
        });
        let producer_epoch = self.transactional_id.epoch;
        InitProducerIdResponse { error_code, producer_id: PRODUCER_ID, producer_epoch, ..Default::default() }
    }

    pub(super) fn add_partitions_to_txn(
        &mut self,
        call: Call,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        let epoch = request.v3_and_below_producer_epoch;
        let results = request.v3_and_below_topics[0].partitions.iter().map(|&partition_index| {
            let partition_error_code =
                self.coordinate(call, |model| model.transactional_id.add(epoch, partition_index));
            AddPartitionsToTxnPartitionResult { partition_index, partition_error_code }
        });
        let topic = AddPartitionsToTxnTopicResult { name: TOPIC.into(), results_by_partition: results.collect() };
        AddPartitionsToTxnResponse { results_by_topic_v3_and_below: vec![topic], ..Default::default() }
    }

    pub(super) fn add_offsets_to_txn(
        &mut self,
        call: Call,
        request: AddOffsetsToTxnRequest,
    ) -> AddOffsetsToTxnResponse {
        let error_code =
            self.coordinate(call, |model| model.transactional_id.add(request.producer_epoch, OFFSETS_PARTITION));
        AddOffsetsToTxnResponse { error_code, ..Default::default() }
    }

    pub(super) fn txn_offset_commit(&mut self, call: Call, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
        let partitions = request.topics[0].partitions.iter().map(|commit| {
            let error_code = self.coordinate(call, |model| {
                let writes = model.transactional_id.verify(
                    request.producer_epoch,
                    OFFSETS_PARTITION,
                    model.is_transaction_v2,
                )?;
                writes.offsets.insert(commit.partition_index, commit.committed_offset);
                Ok(())
            });
            TxnOffsetCommitResponsePartition { partition_index: commit.partition_index, error_code }
        });
        let topic =
            TxnOffsetCommitResponseTopic { name: TOPIC.into(), partitions: partitions.collect(), ..Default::default() };
        TxnOffsetCommitResponse { topics: vec![topic], ..Default::default() }
    }

    pub(super) fn end_txn(&mut self, call: Call, request: EndTxnRequest) -> EndTxnResponse {
        let EndTxnRequest { producer_epoch: epoch, committed, .. } = request;
        let error_code = self.coordinate(call, |model| {
            let (id, is_v2, is_open) = (&model.transactional_id, model.is_transaction_v2, model.has_open_transaction());
            let is_retry = if is_v2 { id.previous_epoch == Some(epoch) } else { id.epoch == epoch && !is_open };
            if is_retry {
                model.coverage.insert("repeated EndTxn");
                return if id.outcome == Some(committed) { Ok(()) } else { Err(ErrorCode::INVALID_TXN_STATE) };
            }
            if epoch != id.epoch {
                return Err(ErrorCode::PRODUCER_FENCED);
            }
            if committed && !is_open {
                return Err(ErrorCode::INVALID_TXN_STATE);
            }
            model.complete(committed, is_v2);
            Ok(())
        });
        let producer_epoch = self.transactional_id.epoch;
        EndTxnResponse { error_code, producer_id: PRODUCER_ID, producer_epoch, ..Default::default() }
    }
}
