//! Finds the coordinators' state of producers. A partition does not know a producer's
//! transactional id, so every coordinator is queried. A deposed coordinator never responds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use leat_coordinator::transactions::{Request, STATE_TOPIC, Transaction, Transactions};
use leat_metadata::ApiError;
use leat_protocol::ErrorCode;
use leat_storage::GroupId;
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Coordinators;
use crate::partition::NO_LEADER;
use crate::peers::{PeerRequest, PeerResponse};

const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, Message)]
struct FindRequest {
    /// The coordinator's partition of `__transaction_state`.
    #[prost(int32, tag = "1")]
    partition: i32,
    #[prost(int64, repeated, tag = "2")]
    producer_ids: Vec<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct FindResponse {
    /// Values of records of `__transaction_state`.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    transactions: Vec<Bytes>,
}

/// What the coordinators know of some producers.
#[derive(Default)]
pub(super) struct Lookup {
    transactions: BTreeMap<i64, Transaction>,
    /// Set unless every coordinator has responded.
    error: Option<ErrorCode>,
}

impl Lookup {
    pub(super) async fn of(coordinators: &Coordinators, producer_ids: BTreeSet<i64>) -> Lookup {
        let (server, mut lookup) = (&coordinators.server, Lookup::default());
        let state_topic = || server.image().topic(STATE_TOPIC).map(|topic| (topic.id, topic.partition_count()));
        let queried = state_topic();
        let (topic_id, partition_count) = queried.unwrap_or_default();
        let mut responses: FuturesUnordered<_> = (0..partition_count)
            .map(|partition| {
                timeout(QUERY_TIMEOUT, query(coordinators, GroupId { topic_id, partition }, &producer_ids))
            })
            .collect();
        while let Some(response) = responses.next().await {
            if let Err(code) = response.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)).and_then(|it| lookup.add(&it)) {
                lookup.error = Some(code);
            }
            if lookup.transactions.len() == producer_ids.len() {
                return lookup;
            }
        }
        // An outdated image may lack coordinators.
        if lookup.error.is_none() && (server.refresh_image().await.is_err() || state_topic() != queried) {
            lookup.error = Some(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        lookup
    }

    fn add(&mut self, response: &FindResponse) -> Result<(), ErrorCode> {
        for value in &response.transactions {
            let transaction = Transaction::decode(value).map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            self.transactions.insert(transaction.producer_id, transaction);
        }
        Ok(())
    }

    /// The state of the producer's transactional id; `None` if no coordinator knows the producer.
    pub(super) fn get(&self, producer_id: i64) -> Result<Option<&Transaction>, ErrorCode> {
        match (self.transactions.get(&producer_id), self.error) {
            (None, Some(code)) => Err(code),
            (transaction, _) => Ok(transaction),
        }
    }
}

async fn query(coordinators: &Coordinators, group: GroupId, ids: &BTreeSet<i64>) -> Result<FindResponse, ErrorCode> {
    let server = &coordinators.server;
    let request = FindRequest { partition: group.partition, producer_ids: ids.iter().copied().collect() };
    match server.leader_of(group).map_or(NO_LEADER, |report| report.leader) {
        NO_LEADER => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        node if node == server.node_id => query_locally(coordinators, request).await,
        node => {
            let request = PeerRequest::FindTransactions(request.encode_to_vec().into());
            let response = server.peers.request(node, request).await.map_err(|error| error.code)?;
            FindResponse::decode(response.body).map_err(|_| ErrorCode::CORRUPT_MESSAGE)
        }
    }
}

/// Handles [`PeerRequest::FindTransactions`].
pub async fn handle_find_transactions(coordinators: &Coordinators, request: &Bytes) -> Result<PeerResponse, ApiError> {
    let request = FindRequest::decode(request.clone()).map_err(|_| ErrorCode::INVALID_REQUEST)?;
    Ok(PeerResponse { index: 0, body: query_locally(coordinators, request).await?.encode_to_vec().into() })
}

async fn query_locally(coordinators: &Coordinators, request: FindRequest) -> Result<FindResponse, ErrorCode> {
    let (server, FindRequest { partition, producer_ids }) = (&coordinators.server, request);
    let topic_id = server.image().topic(STATE_TOPIC).ok_or(ErrorCode::NOT_COORDINATOR)?.id;
    server.local_read_index(GroupId { topic_id, partition }).await.map_err(|error| error.code)?;
    let (producer_ids, (reply, response)) = (BTreeSet::from_iter(producer_ids), oneshot::channel());
    let request = Request::Query(Box::new(move |transactions| {
        // The caller may have timed out.
        let _ = reply.send(transactions.and_then(|transactions| find(transactions, &producer_ids)));
    }));
    coordinators.transactions.send_to(usize::try_from(partition).unwrap_or(usize::MAX), request);
    response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR))
}

fn find(transactions: &Transactions, producer_ids: &BTreeSet<i64>) -> Result<FindResponse, ErrorCode> {
    let found = transactions.all().filter(|(_, transaction)| producer_ids.contains(&transaction.producer_id));
    let values: Result<Vec<Bytes>, _> = found.map(|(_, transaction)| transaction.encode()).collect();
    Ok(FindResponse { transactions: values.map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)? })
}
