//! Keeps a restored or copied cluster from using the slots, queues and tables of its original.
//!
//! A restore marks connectors in the image that it writes. A copy of the disks has no such mark, but its
//! metadata group skips terms before it serves anything. Comparing terms needs no commit, so neither a
//! crash nor a race lets a copy act.

use leat_connector_api::{Direction, Driver};
use leat_metadata::record::ConnectorResumed;
use leat_metadata::{Connection, Connector, ConnectorChange, Image, Record};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_protocol::Uuid;
use leat_replica::is_rollback;

/// A connector without options, details and topics. It joins no inherited task.
pub fn new_connector(server: &Server, driver: &dyn Driver, table: &str, connection: Option<&Connection>) -> Connector {
    let new = Connector {
        id: Uuid::new_v4().as_bytes().to_vec(),
        name: table.to_owned(),
        kind: driver.descriptor().name.to_owned(),
        is_shared: matches!(driver.direction(), Direction::Source(source) if source.is_shared()),
        connection_id: connection.map(|it| it.id.clone()).unwrap_or_default(),
        term: metadata_term(server),
        ..Connector::default()
    };
    let image = server.image();
    let sibling = image.connectors_sharing_with(&new).find(|it| !is_inherited(server, it));
    let task_id = sibling.map_or(&new.id, |it| &it.task_id).clone();
    Connector { task_id, ..new }
}

/// Whether the connector may belong to another cluster, even if the metadata does not show that yet.
pub fn is_inherited(server: &Server, connector: &Connector) -> bool {
    connector.is_inherited || is_rollback(connector.term, metadata_term(server))
}

/// Returns whether tasks and cleanups may start from this image. If not, try again with a later one.
pub async fn pause_inherited(server: &Server, image: &Image) -> bool {
    if !server.is_caught_up() {
        return false;
    }
    let records = inherit_records(server, image);
    let connectors = records.len();
    if connectors > 0 {
        match server.commit_records(records).await {
            Ok(_) => {
                tracing::warn!(connectors, "paused connectors, since the cluster continues from a copy of its disks")
            }
            Err(error) => tracing::warn!(connectors, %error, "could not pause the connectors of a copied cluster"),
        }
    }
    connectors == 0
}

/// The records that resume this connector, and no other of its task.
pub fn resume_records(server: &Server, connector: &Connector, resync: bool) -> Vec<Record> {
    let resumed = ConnectorResumed { term: metadata_term(server), resync_id: resync.then(|| now_ms().unsigned_abs()) };
    let mut records = inherit_records(server, &server.image());
    records.push(connector.change(ConnectorChange::Resume(resumed)));
    records
}

fn inherit_records(server: &Server, image: &Image) -> Vec<Record> {
    let unmarked = image.connectors().filter(|it| !it.is_inherited && is_inherited(server, it));
    unmarked.map(|it| it.change(ConnectorChange::Inherit(it.term))).collect()
}

fn metadata_term(server: &Server) -> u64 {
    u64::try_from(server.metadata.leader_epoch()).unwrap_or(0)
}
