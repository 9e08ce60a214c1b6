//! DescribeTransactions: the state of transactions, and the partitions in them.

use leat_coordinator::transactions::Transaction;
use leat_protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use leat_protocol::{ErrorCode, Str};

use super::super::context::Context;
use super::super::groups::copy_str;
use super::query_committed_state;

pub(crate) async fn handle(
    context: &Context,
    request: DescribeTransactionsRequest,
    _version: i16,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    for transactional_id in request.transactional_ids {
        let owned_id = copy_str(&transactional_id);
        let described = match transactional_id.is_empty() {
            true => Err(ErrorCode::INVALID_REQUEST),
            false => {
                query_committed_state(context, &transactional_id, move |transactions| {
                    transactions.get(&owned_id).map(describe)
                })
                .await
            }
        };
        let described = described.and_then(|state| state.ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));
        let error_state = |error_code| TransactionState { error_code, ..TransactionState::default() };
        transaction_states.push(TransactionState { transactional_id, ..described.unwrap_or_else(error_state) });
    }
    DescribeTransactionsResponse { throttle_time_ms: 0, transaction_states }
}

fn describe(transaction: &Transaction) -> TransactionState {
    let partitions: Vec<&(Str, i32)> = transaction.partitions.iter().collect();
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|topic| TopicData {
        topic: topic[0].0.clone(),
        partitions: topic.iter().map(|(_, partition)| *partition).collect(),
    });
    TransactionState {
        transaction_state: Str::from_static(transaction.state.name()),
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_start_time_ms: transaction.started_ms,
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
        topics: topics.collect(),
        ..TransactionState::default()
    }
}
