//! Queries to one broker or to all. They carry no principal: the handler that sends them authorizes
//! its caller and filters the result. Queries and responses are JSON; a later release may add
//! queries and optional fields.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use leat_metadata::ApiError;
use leat_node::peers::{PeerCall, PeerRequest, PeerResponse};
use leat_protocol::ErrorCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::traffic::TrafficQuery;
use crate::groups::{BoundsQuery, GroupQuery, LagHistoryQuery, SummariesQuery};
use crate::services::Services;
use crate::topics::LogsQuery;

pub(crate) trait Query: Serialize + DeserializeOwned {
    /// Identifies the query between brokers.
    const NAME: &str;

    /// A broker that hangs, or runs an older release, delays the caller by this long.
    const TIMEOUT: Duration = Duration::from_secs(2);

    type Response: Serialize + DeserializeOwned;

    /// Evaluates the query on this broker.
    async fn run(&self, services: &Services) -> Self::Response;
}

#[derive(Serialize, Deserialize)]
struct Envelope<N, Q> {
    name: N,
    query: Q,
}

/// Returns `None` if the broker is down or does not respond in time.
pub(crate) async fn send<Q: Query>(services: &Services, node: i32, query: &Q) -> Option<Q::Response> {
    let server = &services.server;
    if node == server.node_id {
        return Some(query.run(services).await);
    }
    if !server.peers.alive().contains_key(&node) {
        return None;
    }
    let request = PeerRequest::Api(serde_json::to_vec(&Envelope { name: Q::NAME, query }).ok()?.into());
    let response = tokio::time::timeout(Q::TIMEOUT, server.peers.request(node, request)).await.ok()?.ok()?;
    serde_json::from_slice(&response.body).ok()
}

/// The response of each registered broker, in the order of their ids.
pub(crate) async fn send_to_all<Q: Query>(services: &Services, query: &Q) -> Vec<(i32, Option<Q::Response>)> {
    let nodes: Vec<i32> = services.server.image().brokers().map(|broker| broker.node_id).collect();
    join_all(nodes.into_iter().map(async |node| (node, send(services, node, query).await))).await
}

/// Responds to another broker's query.
pub(super) async fn serve(services: &Services, call: PeerCall) {
    let PeerRequest::Api(request) = &call.request else { return };
    let response = dispatch(services, request).await.map(|body| PeerResponse { index: 0, body });
    // The peer may have disconnected.
    let _ = call.reply.send(response.ok_or_else(|| ApiError::from(ErrorCode::INVALID_REQUEST)));
}

async fn dispatch(services: &Services, request: &[u8]) -> Option<Bytes> {
    let envelope: Envelope<String, serde::de::IgnoredAny> = serde_json::from_slice(request).ok()?;
    match envelope.name.as_str() {
        TrafficQuery::NAME => evaluate::<TrafficQuery>(services, request).await,
        BoundsQuery::NAME => evaluate::<BoundsQuery>(services, request).await,
        GroupQuery::NAME => evaluate::<GroupQuery>(services, request).await,
        SummariesQuery::NAME => evaluate::<SummariesQuery>(services, request).await,
        LagHistoryQuery::NAME => evaluate::<LagHistoryQuery>(services, request).await,
        LogsQuery::NAME => evaluate::<LogsQuery>(services, request).await,
        _ => None,
    }
}

async fn evaluate<Q: Query>(services: &Services, request: &[u8]) -> Option<Bytes> {
    let envelope: Envelope<String, Q> = serde_json::from_slice(request).ok()?;
    serde_json::to_vec(&envelope.query.run(services).await).ok().map(Bytes::from)
}
