//! Requests to the transaction coordinator and to the coordinator of a consumer's group.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, EndTxnRequest, InitProducerIdRequest,
};
use leat_protocol::{ErrorCode, Str};

use super::super::identity::ProducerIdAndEpoch;
use super::registration::PendingTxnOffsets;
use super::{Phase, Sender, TransactionManager};
use crate::committed;
use crate::coordinator::Coordinator;
use crate::net::Connection;
use crate::{Error, TopicPartition};

/// The highest request versions of transaction protocol v1, in which an epoch spans several
/// transactions.
const ADD_PARTITIONS_MAX_VERSION: i16 = 3;
const TXN_V1_MAX_REQUEST_VERSION: i16 = 4;

/// A topic that a group's coordinator has not known for this long was deleted.
const METADATA_LAG_MAX: std::time::Duration = std::time::Duration::from_secs(5);

impl TransactionManager {
    async fn call<T, F, Fut>(&self, operation: &str, sender: &Sender, attempt: F) -> Result<T, Error>
    where
        F: Fn(Arc<Connection>) -> Fut,
        Fut: Future<Output = Result<T, Error>>,
    {
        let result = self.coordinator.call(operation, sender.config.max_block, attempt).await;
        if let Err(error) = &result
            && error.is_fatal()
        {
            self.state.lock().phase = Phase::Fatal(error.clone());
        }
        result
    }

    /// Initializes the transactional id, or gets the next epoch.
    pub(in super::super) async fn init(&self, sender: &Sender) -> Result<(), Error> {
        let current = self.state.lock().producer;
        let timeout = sender.config.common.request_timeout;
        let attempt = |connection: Arc<Connection>| async move {
            let version = connection.version::<InitProducerIdRequest>(None)?;
            // Older versions cannot send the current epoch, but still get the next one.
            let current = current.filter(|_| version >= 3).unwrap_or(ProducerIdAndEpoch { id: -1, epoch: -1 });
            let request = InitProducerIdRequest {
                transactional_id: Some(self.id().clone()),
                transaction_timeout_ms: self.timeout_ms,
                producer_id: current.id,
                producer_epoch: current.epoch,
            };
            let response = connection.call_version(&request, version, timeout).await?;
            Error::check(response.error_code, None, || format!("InitProducerId of {}", self.id()))?;
            Ok((
                ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch },
                connection.has_transaction_v2(),
            ))
        };
        let (producer, is_v2) = self.call("InitProducerId", sender, attempt).await?;
        self.state.lock().is_v2 = is_v2;
        self.set_producer_id(producer, sender);
        Ok(())
    }

    fn set_producer_id(&self, producer: ProducerIdAndEpoch, sender: &Sender) {
        self.state.lock().producer = Some(producer);
        sender.producer_id_state.lock().set(producer);
    }

    pub(super) async fn add_partitions(
        &self,
        sender: &Sender,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<(), Error> {
        let producer = self.producer()?;
        let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
        for TopicPartition { topic, partition } in partitions {
            match topics.last_mut().filter(|last| last.name == *topic) {
                Some(last) => last.partitions.push(*partition),
                None => topics.push(AddPartitionsToTxnTopic { name: topic.clone(), partitions: vec![*partition] }),
            }
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id().clone(),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: topics,
            ..AddPartitionsToTxnRequest::default()
        };
        let (request, timeout) = (&request, sender.config.common.request_timeout);
        let attempt = |connection: Arc<Connection>| async move {
            self.check_open()?;
            let version = connection.version::<AddPartitionsToTxnRequest>(Some(ADD_PARTITIONS_MAX_VERSION))?;
            let result = connection.call_version(request, version, timeout).await;
            let code = self.track_start(result, |response| {
                let results = response.results_by_topic_v3_and_below.iter();
                let mut codes = results
                    .flat_map(|topic| &topic.results_by_partition)
                    .map(|partition_result| partition_result.partition_error_code);
                // If one partition is rejected, the others are not attempted.
                let is_root_error = |code: &ErrorCode| code.is_err() && *code != ErrorCode::OPERATION_NOT_ATTEMPTED;
                codes.find(is_root_error).unwrap_or(ErrorCode::NONE)
            })?;
            Error::check(code, None, || format!("partitions for the transaction of {}", self.id()))
        };
        self.call("AddPartitionsToTxn", sender, attempt).await
    }

    /// Commits a group's offsets in the transaction: AddOffsetsToTxn (protocol v1 only), then
    /// TxnOffsetCommit.
    pub(super) async fn commit_offsets(&self, sender: &Sender, pending: &PendingTxnOffsets) -> Result<(), Error> {
        let PendingTxnOffsets { group, group_metadata, offsets, topic_ids, .. } = pending;
        let ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch } = self.producer()?;
        let sends_add_offsets = !self.is_v2();
        if sends_add_offsets {
            self.add_offsets_to_txn(sender, group).await?;
        } else {
            self.state.lock().is_started = true;
        }
        let started = tokio::time::Instant::now();
        let coordinator = Coordinator::new(sender.cluster.clone(), group.clone());
        let producer =
            &committed::TxnProducer { transactional_id: self.id(), producer_id, producer_epoch, sends_add_offsets };
        let timeout = sender.config.common.request_timeout;
        let attempt = |connection: Arc<Connection>| async move {
            self.check_open()?;
            match committed::commit_in_transaction(
                &connection,
                timeout,
                group,
                group_metadata,
                producer,
                offsets,
                topic_ids,
            )
            .await
            {
                Err(error)
                    if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_ID) && started.elapsed() > METADATA_LAG_MAX =>
                {
                    Err(Error::Invalid(format!("the offsets of group {group} belong to a topic that was deleted")))
                }
                result => result,
            }
        };
        coordinator.call("TxnOffsetCommit", sender.config.max_block, attempt).await
    }

    async fn add_offsets_to_txn(&self, sender: &Sender, group: &Str) -> Result<(), Error> {
        let ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch } = self.producer()?;
        let transactional_id = self.id().clone();
        let request = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id: group.clone() };
        let (request, timeout) = (&request, sender.config.common.request_timeout);
        let attempt = |connection: Arc<Connection>| async move {
            self.check_open()?;
            let version = connection.version::<AddOffsetsToTxnRequest>(Some(TXN_V1_MAX_REQUEST_VERSION))?;
            let result = connection.call_version(request, version, timeout).await;
            let code = self.track_start(result, |response| response.error_code)?;
            Error::check(code, None, || format!("offsets of {group} for a transaction"))
        };
        self.call("AddOffsetsToTxn", sender, attempt).await
    }

    /// Sends EndTxn to commit or abort the transaction. In protocol v2, the producer continues
    /// under a new epoch.
    pub(super) async fn end(&self, sender: &Sender, committed: bool) -> Result<(), Error> {
        let next_producer = self.end_txn(sender, self.producer()?, committed).await?;
        if next_producer.id >= 0 {
            self.set_producer_id(next_producer, sender);
        }
        Ok(())
    }

    /// Returns the producer's next id and epoch, which are -1 in protocol v1.
    pub(super) async fn end_txn(
        &self,
        sender: &Sender,
        ProducerIdAndEpoch { id, epoch }: ProducerIdAndEpoch,
        committed: bool,
    ) -> Result<ProducerIdAndEpoch, Error> {
        let request =
            EndTxnRequest { transactional_id: self.id().clone(), producer_id: id, producer_epoch: epoch, committed };
        let (request, timeout) = (&request, sender.config.common.request_timeout);
        let is_v2 = self.is_v2();
        let attempt = |connection: Arc<Connection>| async move {
            let version = connection.version::<EndTxnRequest>((!is_v2).then_some(TXN_V1_MAX_REQUEST_VERSION))?;
            let response = connection.call_version(request, version, timeout).await?;
            Error::check(response.error_code, None, || format!("end of the transaction of {}", self.id()))?;
            Ok(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch })
        };
        self.call("EndTxn", sender, attempt).await
    }

    /// Fails unless the transaction is open, because nothing may be added to it otherwise.
    pub(super) fn check_open(&self) -> Result<(), Error> {
        self.state.lock().phase.check_open()
    }

    /// Returns the error code of a request that starts the transaction, and marks the transaction
    /// as started unless the request was rejected. Without a response, it may have started.
    fn track_start<R>(&self, result: Result<R, Error>, code: impl FnOnce(&R) -> ErrorCode) -> Result<ErrorCode, Error> {
        let code = result.map(|response| code(&response));
        if !matches!(code, Ok(code) if code.is_err()) {
            self.state.lock().is_started = true;
        }
        code
    }
}
