//! ListTransactions: the transactional ids that this broker coordinates.

use std::sync::Arc;

use leat_coordinator::transactions::{Request, State, Transaction, Transactions};
use leat_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction,
};
use leat_protocol::{ErrorCode, Str};
use regex::Regex;
use tokio::sync::mpsc;

use super::super::context::Context;
use leat_node::clock::now_ms;

/// The request's filters.
struct Filter {
    states: Vec<State>,
    is_any_state: bool,
    producer_ids: Vec<i64>,
    /// Matches only transactions that started before this time.
    started_before_ms: Option<i64>,
    id_pattern: Option<Regex>,
}

pub(crate) async fn handle(
    context: &Context,
    request: ListTransactionsRequest,
    _version: i16,
) -> ListTransactionsResponse {
    let pattern = request.transactional_id_pattern.as_ref().filter(|pattern| !pattern.is_empty());
    let Ok(id_pattern) = pattern.map(|pattern| Regex::new(&format!("^(?:{pattern})$"))).transpose() else {
        let error_code = ErrorCode::INVALID_REGULAR_EXPRESSION;
        return ListTransactionsResponse { error_code, ..ListTransactionsResponse::default() };
    };
    let (known_states, unknown_states): (Vec<Str>, Vec<Str>) =
        request.state_filters.into_iter().partition(|name| State::from_name(name).is_some());
    let filter = Arc::new(Filter {
        is_any_state: known_states.is_empty() && unknown_states.is_empty(),
        states: known_states.iter().filter_map(|name| State::from_name(name)).collect(),
        producer_ids: request.producer_id_filters,
        started_before_ms: (request.duration_filter >= 0).then(|| now_ms().saturating_sub(request.duration_filter)),
        id_pattern,
    });
    // Each coordinator sends its transactions. The list is complete when the last sender is
    // dropped.
    let (part, mut receiver) = mpsc::unbounded_channel();
    let part = Arc::new(part);
    context.coordinators.transactions.send_all(|| {
        let (part, filter) = (part.clone(), filter.clone());
        Request::Query(Box::new(move |transactions| {
            // The client may have disconnected.
            let _ = part.send(transactions.map(|transactions| list(transactions, &filter)));
        }))
    });
    drop(part);
    let mut response =
        ListTransactionsResponse { unknown_state_filters: unknown_states, ..ListTransactionsResponse::default() };
    while let Some(part) = receiver.recv().await {
        match part {
            Ok(transactions) => response.transaction_states.extend(transactions),
            // Another broker lists these transactions.
            Err(ErrorCode::NOT_COORDINATOR) => {}
            Err(code) => response.error_code = code,
        }
    }
    response
}

fn list(transactions: &Transactions, filter: &Filter) -> Vec<ListedTransaction> {
    let listed = transactions.all().filter(|(id, transaction)| filter.matches(id, transaction));
    let listed = listed.map(|(id, transaction)| ListedTransaction {
        transactional_id: id.clone(),
        producer_id: transaction.producer_id,
        transaction_state: Str::from_static(transaction.state.name()),
    });
    listed.collect()
}

impl Filter {
    fn matches(&self, id: &str, transaction: &Transaction) -> bool {
        (self.is_any_state || self.states.contains(&transaction.state))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&transaction.producer_id))
            && self.started_before_ms.is_none_or(|before| transaction.started_ms < before)
            && self.id_pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    }
}
