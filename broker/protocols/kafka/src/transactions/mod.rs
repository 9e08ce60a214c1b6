//! The transaction APIs. Each handler translates its request for the coordinator of the
//! transactional id, and the coordinator's result into a response.
//!
//! Strings that a coordinator retains are copied out of the request, so that they do not pin the
//! request buffer.

pub(super) mod add_offsets_to_txn;
pub(super) mod add_partitions_to_txn;
pub(super) mod describe_transactions;
pub(super) mod end_txn;
pub(super) mod init_producer_id;
pub(super) mod list_transactions;
pub(super) mod write_txn_markers;

use std::collections::BTreeSet;

use leat_coordinator::transactions::{Operation, Producer, ReplySender, Request, Transactions};
use leat_node::inserts;
use leat_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::Context;
use super::groups::{NAME_BYTES_MAX, copy_str};

/// First version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn whose clients understand
/// PRODUCER_FENCED.
const PRODUCER_FENCED_VERSION: i16 = 2;

/// Allocates a producer id for a transactional id.
async fn next_producer_id(context: &Context, transactional_id: &str) -> Result<i64, ErrorCode> {
    let is_insert = context.caller().is_internal() && transactional_id.starts_with(inserts::CLIENT_ID);
    Ok(context.server.next_producer_id().await? + if is_insert { inserts::PRODUCER_ID_BASE } else { 0 })
}

/// Sends an operation to the coordinator of a transactional id and waits for the result.
async fn call_coordinator<R>(
    context: &Context,
    transactional_id: &Str,
    operation: impl FnOnce(ReplySender<R>) -> Operation,
) -> Result<R, ErrorCode> {
    if transactional_id.is_empty() || transactional_id.len() > NAME_BYTES_MAX {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let (reply, receiver) = oneshot::channel();
    context
        .coordinators
        .transactions
        .send(transactional_id, Request::Operation { id: copy_str(transactional_id), operation: operation(reply) });
    context.await_coordinator(receiver).await
}

/// Adds partitions to a transaction.
async fn add_partitions(
    context: &Context,
    transactional_id: &Str,
    producer: Producer,
    partitions: BTreeSet<(Str, i32)>,
) -> Result<(), ErrorCode> {
    let operation = |reply| Operation::AddPartitions { producer, partitions, reply };
    match call_coordinator(context, transactional_id, operation).await? {
        ErrorCode::NONE => Ok(()),
        code => Err(code),
    }
}

/// Runs `query` on the committed state of the coordinator of a transactional id.
async fn query_committed_state<R: Send + 'static>(
    context: &Context,
    transactional_id: &str,
    query: impl FnOnce(&Transactions) -> R + Send + 'static,
) -> Result<R, ErrorCode> {
    let (reply, receiver) = oneshot::channel();
    let query = Box::new(move |transactions: Result<&Transactions, ErrorCode>| {
        // The client may have disconnected.
        let _ = reply.send(transactions.map(query));
    });
    context.coordinators.transactions.send(transactional_id, Request::Query(query));
    context.await_coordinator(receiver).await?
}

/// Maps PRODUCER_FENCED (KIP-588) to the older error code for clients that do not understand it.
fn error_for_client(code: ErrorCode, supports_producer_fenced: bool) -> ErrorCode {
    if code == ErrorCode::PRODUCER_FENCED && !supports_producer_fenced {
        ErrorCode::INVALID_PRODUCER_EPOCH
    } else {
        code
    }
}
