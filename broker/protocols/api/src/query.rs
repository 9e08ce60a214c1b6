//! Queries to one broker or to all. They carry no principal: the handler that sends them authorizes
//! its caller and filters the result. Queries and responses are JSON; a later release may add
//! queries and optional fields.
//!
//! ```text
//!   handler ─► query ─► this broker, directly ─┬─► its disk, partitions and coordinators
//!                 └───► others, by peer port ──┴─► its History ◄─ sampler, every 10 s
//! ```

use std::time::Duration;

use futures_util::future::join_all;
use leat_node::peers::PeerRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::services::Services;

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
pub(crate) struct Envelope<N, Q> {
    pub(crate) name: N,
    pub(crate) query: Q,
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
