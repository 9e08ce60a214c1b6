//! Finds the unfinished transactions of producers. A partition does not know a producer's
//! transactional id, so every coordinator is queried. A deposed coordinator never responds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use leat_coordinator::transactions::{Request, STATE_TOPIC, Transactions};
use leat_metadata::{ApiError, INTEGRITY_LEVEL};
use leat_protocol::ErrorCode;
use leat_storage::GroupId;
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Coordinators;
use crate::partition::{NO_LEADER, Partition};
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
    #[prost(message, repeated, tag = "1")]
    participants: Vec<Participant>,
}

/// A partition of an unfinished transaction.
#[derive(Clone, PartialEq, Message)]
struct Participant {
    #[prost(int64, tag = "1")]
    producer_id: i64,
    #[prost(string, tag = "2")]
    topic: String,
    #[prost(int32, tag = "3")]
    partition: i32,
    #[prost(uint32, tag = "4")]
    timeout_ms: u32,
}

/// What the coordinators know of some producers.
#[derive(Default)]
pub(super) struct Lookup {
    timeouts: BTreeMap<(i64, String, i32), Duration>,
    /// Set unless every coordinator has responded.
    pub(super) error: Option<ErrorCode>,
}

impl Lookup {
    pub(super) async fn of(coordinators: &Coordinators, producer_ids: BTreeSet<i64>) -> Lookup {
        let (server, mut lookup) = (&coordinators.server, Lookup::default());
        // An outdated image may lack coordinators.
        lookup.error = server.refresh_image().await.err().map(|error| error.code);
        let Some(topic) = server.image().topic(STATE_TOPIC).cloned() else { return lookup };
        let queries = (0..topic.partition_count()).map(|partition| {
            timeout(QUERY_TIMEOUT, query(coordinators, GroupId { topic_id: topic.id, partition }, &producer_ids))
        });
        for response in join_all(queries).await {
            match response.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)) {
                Ok(response) => {
                    lookup.timeouts.extend(response.participants.into_iter().map(|it| {
                        ((it.producer_id, it.topic, it.partition), Duration::from_millis(it.timeout_ms.into()))
                    }))
                }
                Err(code) => lookup.error = Some(code),
            }
        }
        lookup
    }

    /// The timeout of the producer's transaction, if a coordinator will end it in this partition.
    pub(super) fn timeout(&self, producer_id: i64, partition: &Partition) -> Option<Duration> {
        self.timeouts.get(&(producer_id, partition.topic.to_string(), partition.index())).copied()
    }
}

async fn query(coordinators: &Coordinators, group: GroupId, ids: &BTreeSet<i64>) -> Result<FindResponse, ErrorCode> {
    let server = &coordinators.server;
    let request = FindRequest { partition: group.partition, producer_ids: ids.iter().copied().collect() };
    match server.leader_of(group).map_or(NO_LEADER, |report| report.leader) {
        NO_LEADER => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        node if node == server.node_id => query_locally(coordinators, request).await,
        _ if server.image().level() < INTEGRITY_LEVEL => Err(ErrorCode::UNSUPPORTED_VERSION),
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
        let _ = reply.send(transactions.map(|transactions| find(transactions, &producer_ids)));
    }));
    coordinators.transactions.send_to(usize::try_from(partition).unwrap_or(usize::MAX), request);
    response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR))
}

fn find(transactions: &Transactions, producer_ids: &BTreeSet<i64>) -> FindResponse {
    let unfinished =
        transactions.all().filter(|(_, it)| it.state.is_unfinished() && producer_ids.contains(&it.producer_id));
    let participants = unfinished.flat_map(|(_, transaction)| {
        transaction.partitions.iter().map(move |(topic, partition)| Participant {
            producer_id: transaction.producer_id,
            topic: topic.to_string(),
            partition: *partition,
            timeout_ms: transaction.timeout_ms.unsigned_abs(),
        })
    });
    FindResponse { participants: participants.collect() }
}
