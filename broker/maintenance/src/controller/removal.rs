//! Notices that this broker has been removed from its cluster. Its metadata then no longer changes,
//! so it would mislead the clients that still connect to it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leat_metadata::record::BrokerMode;
use leat_node::server::Server;

/// Time between queries to the other brokers.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns once the broker has been removed. Sets `is_decommissioned` if that was the end of its
/// decommissioning; an operator who unregisters a broker also stops it.
pub(super) async fn watch(server: &Server, is_decommissioned: &AtomicBool) {
    let (node_id, mut applied) = (server.node_id, server.applied());
    let mut was_decommissioning = false;
    // An empty broker is unregistered at once, so every image has to be checked for the mode.
    loop {
        let image = server.image();
        if image.broker(node_id).is_none() {
            break;
        }
        was_decommissioning = image.broker_mode(node_id) == BrokerMode::Decommissioning;
        // It may have left the metadata group without learning of its unregistration.
        if was_decommissioning && is_cut_off(server) && is_removed(server).await {
            return stop(is_decommissioned);
        }
        let _ = tokio::time::timeout(QUERY_INTERVAL, applied.changed()).await;
    }
    // Until the other brokers confirm the removal, they may need this one's vote.
    while !is_removed(server).await {
        tokio::time::sleep(QUERY_INTERVAL).await;
    }
    if was_decommissioning {
        stop(is_decommissioned);
    } else {
        tracing::warn!("this broker was removed from its cluster; stop it");
    }
}

fn stop(is_decommissioned: &AtomicBool) {
    tracing::info!("this broker was decommissioned; its data directory can be deleted");
    is_decommissioned.store(true, Ordering::Release);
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
