//! What the queries of clients need from the cluster: any partition's log, and a list of themselves.
//!
//! ```text
//!   Cursors, TableScan --Seek, Fetch, TablePage--> a replica: the local one, or else the leader
//!   Cursors            --Watch-------------------> that replica, until it has new entries
//! ```
//!
//! A replica keeps nothing for a query. Each request holds its whole position, so another replica
//! can serve the next one.

mod cursors;
mod cut;
mod fetch;
mod key_index;
mod lookup;
mod page;
mod prefetch;
mod pruning;
mod registry;
mod replica;
mod seek;
mod table;
mod watch;

use std::sync::Arc;

use std::time::Duration;

use bytes::Bytes;
use leat_metadata::ApiError;
use leat_node::inserts::MarkerOrder;
use leat_node::peers::{PeerRequest, PeerResponse};
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use leat_replica::wire::Group;
use leat_storage::GroupId;
use parking_lot::Mutex;
use prost::Message;

pub use self::cursors::{Cursor, Cursors};
pub use self::cut::view_cut;
pub use self::key_index::KeyColumns;
pub use self::lookup::{LookupResult, look_up};
pub use self::registry::{QueryId, QueryReport, Registration, list, terminate};
pub(crate) use self::replica::unavailable;
pub use self::table::{KeyRange, KeyedRecord, TableScan};
use crate::account::Account;
use crate::boundary::BoundaryRequest;
use crate::connectors::status::TableReports;
use crate::{Error, Pipelines};

/// A read returns about this much, or one larger batch.
const READ_BYTES_MAX: u32 = 256 << 10;

/// What the queries of this broker share.
#[derive(Debug, Default)]
pub struct Queries {
    registry: registry::Registry,
    key_indexes: Arc<key_index::KeyIndexes>,
    pruning_caches: Arc<pruning::PruningCaches>,
    peer_account: Mutex<Option<Arc<Account>>>,
}

impl Queries {
    pub(crate) fn remove_unused_indexes(&self, server: &Server) {
        self.key_indexes.remove_unused(server);
        self.pruning_caches.remove_unused(server);
    }
}

/// The body of [`PeerRequest::Query`].
#[derive(Clone, PartialEq, Message)]
struct Request {
    /// The partition of a read.
    #[prost(message, optional, tag = "1")]
    group: Option<Group>,
    #[prost(oneof = "Operation", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10")]
    operation: Option<Operation>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Operation {
    #[prost(message, tag = "2")]
    Seek(seek::Seek),
    #[prost(message, tag = "3")]
    Fetch(fetch::Fetch),
    #[prost(message, tag = "4")]
    TablePage(page::PageRequest),
    #[prost(message, tag = "5")]
    Watch(watch::Watch),
    #[prost(message, tag = "6")]
    List(registry::Selection),
    #[prost(message, tag = "7")]
    Terminate(registry::Selection),
    /// The value is unused.
    #[prost(bool, tag = "8")]
    ConnectorReports(bool),
    /// From feature level 6.
    #[prost(message, tag = "9")]
    OrderMarkers(MarkerOrder),
    #[prost(message, tag = "10")]
    Boundary(BoundaryRequest),
}

async fn send<R: Message + Default>(server: &Server, node: i32, request: Request) -> Result<R, Error> {
    let (peers, call) = (&server.peers, PeerRequest::Query(request.encode_to_vec().into()));
    let response = match request.group {
        Some(_) => peers.request_within(node, call, replica::PEER_TIMEOUT).await?,
        None => peers.request_while_alive(node, call).await?,
    };
    R::decode(response.body).map_err(Error::ReportEncoding)
}

pub(crate) async fn connector_reports(server: &Server, node: i32) -> Result<TableReports, Error> {
    send(server, node, Request { group: None, operation: Some(Operation::ConnectorReports(true)) }).await
}

pub(crate) async fn order_markers(server: &Server, node: i32, order: MarkerOrder) -> Result<(), Error> {
    send(server, node, Request { group: None, operation: Some(Operation::OrderMarkers(order)) }).await
}

pub(crate) async fn boundary<R: Message + Default>(
    server: &Server,
    node: i32,
    group: Option<GroupId>,
    request: BoundaryRequest,
    timeout: Duration,
) -> Result<R, Error> {
    let request = Request { group: group.map(Into::into), operation: Some(Operation::Boundary(request)) };
    let response =
        server.peers.request_within(node, PeerRequest::Query(request.encode_to_vec().into()), timeout).await?;
    R::decode(response.body).map_err(Error::ReportEncoding)
}

/// Handles [`PeerRequest::Query`].
pub async fn handle_request(pipelines: &Pipelines, request: Bytes) -> Result<PeerResponse, ApiError> {
    let Ok(Request { group, operation: Some(operation) }) = Request::decode(request) else {
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, "the request of a query cannot be decoded"));
    };
    let (group, registry) = (group.unwrap_or_default().into(), &pipelines.queries.registry);
    let body: Bytes = match operation {
        Operation::Seek(seek) => replica::handle(pipelines, group, seek).await?,
        Operation::Fetch(fetch) => replica::handle(pipelines, group, fetch).await?,
        Operation::TablePage(page) => replica::handle(pipelines, group, page).await?,
        Operation::Watch(watch) => watch.serve(&pipelines.server).await.encode_to_vec().into(),
        Operation::List(selection) => registry.list(&selection).encode_to_vec().into(),
        Operation::Terminate(selection) => registry.terminate(&selection).encode_to_vec().into(),
        Operation::OrderMarkers(order) => {
            pipelines.server.marker_orders.set(order);
            Bytes::new()
        }
        Operation::Boundary(request) => {
            let response = request.serve(pipelines).await;
            let failed = |error: Error| ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, error.to_string());
            response.map_err(failed)?.encode_to_vec().into()
        }
        Operation::ConnectorReports(_) => pipelines.connectors.statuses.reports().encode_to_vec().into(),
    };
    Ok(PeerResponse { index: 0, body })
}

/// The reads for other brokers' queries together get the CPU share of one statement.
fn peer_account(pipelines: &Pipelines) -> Arc<Account> {
    let mut account = pipelines.queries.peer_account.lock();
    account.take_if(|account| account.check().is_err());
    account.get_or_insert_with(|| pipelines.memory.query()).clone()
}
