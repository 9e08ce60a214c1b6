//! Notices that this broker has been removed from its cluster. Its metadata then no longer changes,
//! so it would mislead the clients that still connect to it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leat_node::server::Server;

/// Time between queries to the other brokers.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns once the broker has been removed. Sets `is_decommissioned` if that was the end of its
/// decommissioning; an operator who unregisters a broker also stops it.
pub(super) async fn watch(server: &Server, is_decommissioned: &AtomicBool) {
    loop {
        tokio::time::sleep(QUERY_INTERVAL).await;
        let is_unregistered = server.image().broker(server.node_id).is_none();
        // It can leave the metadata group without learning of its unregistration.
        let may_be_removed = is_unregistered || server.peers.is_leaving() && is_cut_off(server);
        // Until the other brokers confirm the removal, they may need this one's vote.
        if may_be_removed && is_removed(server).await {
            break;
        }
    }
    server.set_removed();
    if server.peers.is_leaving() {
        tracing::info!("this broker was decommissioned; its data directory can be deleted");
        is_decommissioned.store(true, Ordering::Release);
    } else {
        tracing::warn!("this broker was removed from its cluster; stop it");
    }
}

/// Whether the metadata has no leader that this broker hears from.
fn is_cut_off(server: &Server) -> bool {
    !server.peers.alive().contains_key(&server.metadata.leader().0)
}

async fn is_removed(server: &Server) -> bool {
    let image = server.image();
    for broker in image.brokers().filter(|broker| broker.node_id != server.node_id) {
        if server.peers.is_removed_according_to(broker.node_id).await {
            return true;
        }
    }
    false
}
