//! Verifies that a transaction is open and includes a partition (KIP-890). The partition's leader
//! verifies before it accepts the transaction's first records, and a group coordinator before it
//! accepts the first offsets.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_coordinator::transactions::{Operation, Producer, Request};
use leat_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::{Coordinators, resolve};
use crate::partition::{NO_LEADER, Partition, VerificationCallback};
use crate::peers::{PeerRequest, VerifyTransaction};
use crate::shard::Command;

/// The producer and transaction that a client names in a write.
#[derive(Debug)]
pub struct TransactionToVerify {
    /// The transactional id; without one there is no transaction.
    pub transactional_id: Option<Str>,
    pub producer: Producer,
    pub supported_operation: SupportedOperation,
}

/// Which parts of KIP-890 a client supports, derived from its request version. Corresponds to
/// Kafka's `TransactionSupportedOperation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SupportedOperation {
    Unsupported,
    /// The client understands `TRANSACTION_ABORTABLE`: it can abort the transaction and continue.
    Abortable,
    /// The client relies on the broker to add partitions to the transaction.
    ImplicitAdd,
}

impl SupportedOperation {
    /// `abortable_version` is the request version whose clients are `Abortable`. Later versions are
    /// `ImplicitAdd`.
    pub fn from_version(version: i16, abortable_version: i16) -> SupportedOperation {
        match version - abortable_version {
            ..0 => SupportedOperation::Unsupported,
            0 => SupportedOperation::Abortable,
            1.. => SupportedOperation::ImplicitAdd,
        }
    }

    /// Maps a verification error to one that the client understands. `retriable` is the error to
    /// use if the coordinator is unavailable.
    pub fn client_error(self, code: ErrorCode, retriable: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::TRANSACTION_ABORTABLE if self < SupportedOperation::Abortable => ErrorCode::INVALID_TXN_STATE,
            ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
            ErrorCode::CONCURRENT_TRANSACTIONS if self == SupportedOperation::ImplicitAdd => code,
            ErrorCode::TRANSACTION_ABORTABLE
            | ErrorCode::INVALID_TXN_STATE
            | ErrorCode::INVALID_PRODUCER_EPOCH
            | ErrorCode::INVALID_PRODUCER_ID_MAPPING
            | ErrorCode::INVALID_REQUEST => code,
            _ => retriable,
        }
    }
}

/// Runs `callback` once the transaction has been verified for the partition. Drops `callback` if
/// this node is not the leader.
pub fn verify_then(
    coordinators: &Arc<Coordinators>,
    partition: &Arc<Partition>,
    transaction: TransactionToVerify,
    callback: VerificationCallback,
) {
    if !partition.is_local_leader() {
        return;
    }
    let (epoch, producer) = (partition.leader_epoch(), (transaction.producer.id, transaction.producer.epoch));
    let Some(request_id) = partition.gate.admit(epoch, producer, callback) else { return };
    let (coordinators, partition) = (coordinators.clone(), partition.clone());
    let shard = coordinators.server.shard(&partition).clone();
    // The caller's thread may have no runtime.
    shard.send(Command::Run(Box::new(move || {
        tokio::task::spawn_local(async move {
            // Each repetition needs another marker of this producer in this partition.
            loop {
                let mut result = verify(&coordinators, &partition, &transaction).await;
                if result.is_ok() {
                    result = resolve::end_earlier_transaction(&coordinators, &partition, producer.0, producer.1).await;
                }
                if partition.gate.complete(partition.leader_epoch(), producer, request_id, result) {
                    break;
                }
            }
        });
    })));
}

/// Queries the transaction coordinator, local or remote.
async fn verify(
    coordinators: &Coordinators,
    partition: &Partition,
    transaction: &TransactionToVerify,
) -> Result<(), ErrorCode> {
    let id = transaction.transactional_id.as_ref().ok_or(ErrorCode::INVALID_TXN_STATE)?;
    if id.is_empty() {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let request = VerifyTransaction {
        transactional_id: id.to_string(),
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch.into(),
        topic: partition.topic.to_string(),
        partition: partition.index(),
        add_if_missing: transaction.supported_operation == SupportedOperation::ImplicitAdd,
    };
    let server = &coordinators.server;
    match super::transaction_coordinator(&coordinators.server, id) {
        NO_LEADER => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        node if node == server.node_id => handle_verification(coordinators, &request).await,
        node => {
            server.peers.call(node, PeerRequest::VerifyTransaction(request)).await.map(drop).map_err(|error| error.code)
        }
    }
}

/// Handles a verification request on the coordinator.
pub async fn handle_verification(coordinators: &Coordinators, query: &VerifyTransaction) -> Result<(), ErrorCode> {
    let epoch = i16::try_from(query.producer_epoch).map_err(|_| ErrorCode::INVALID_REQUEST)?;
    let (id, producer) = (Str::from(&*query.transactional_id), Producer { id: query.producer_id, epoch });
    let partitions = BTreeSet::from([(Str::from(&*query.topic), query.partition)]);
    let (reply, response) = oneshot::channel();
    let request = if query.add_if_missing {
        let operation = Operation::AddPartitions { producer, partitions, reply };
        Request::Operation { id: id.clone(), operation }
    } else {
        let id = id.clone();
        Request::Query(Box::new(move |transactions| {
            let result = transactions.and_then(|transactions| transactions.verify(&id, producer, &partitions));
            // The caller may have dropped the receiver.
            let _ = reply.send(result.err().unwrap_or(ErrorCode::NONE));
        }))
    };
    coordinators.transactions.send(&id, request);
    match response.await.unwrap_or(ErrorCode::NOT_COORDINATOR) {
        ErrorCode::NONE => Ok(()),
        code => Err(code),
    }
}
