//! Turns tiering off without losing the local log (KIP-950). Replicas share one log start, so the log
//! keeps the records that all of them have on their disks.

use std::sync::Arc;

use leat_metadata::INTEGRITY_LEVEL;
use leat_node::partition::Partition;
use leat_node::peers::PeerRequest;
use leat_node::server::Server;
use leat_storage::{Chunk, RemoteChange};

use crate::error::{Error, Result};
use crate::peers;

/// Whether the operator has asked for the deletion of the partition's chunks.
pub(crate) fn is_requested(partition: &Partition) -> bool {
    let config = partition.config();
    !config.remote_storage_enable && config.remote_log_delete_on_disable
}

/// The change that empties a list that ends with `last`. Needs every replica.
pub(crate) async fn plan(server: &Server, partition: &Arc<Partition>, last: &Chunk) -> Result<RemoteChange> {
    let (placement, mut log_start) = (partition.placement(), final_local_start(server, partition).await?);
    if log_start < last.end_offset {
        if server.image().level() < INTEGRITY_LEVEL {
            return Err(Error::DisablingWaits(format!("feature level {INTEGRITY_LEVEL}; run `leat cluster upgrade`")));
        }
        for node in peers::of(server, partition) {
            let response = server.peers.request(node, PeerRequest::LocalStart(peers::request(partition, last))).await;
            let response =
                response.map_err(|error| Error::DisablingWaits(format!("broker {node}: {}", error.message)))?;
            log_start = log_start.max(response.index.cast_signed());
        }
    }
    let log_start = log_start.min(last.end_offset);
    if log_start > partition.log_start() {
        let held_offset = server.first_held_offset(partition).await.unwrap_or(0);
        if held_offset < log_start {
            return Err(Error::NeededByPipeline(held_offset));
        }
    }
    if partition.placement() != placement || !is_requested(partition) {
        return Err(Error::NotCommitted("the replicas or the configuration have changed".to_owned()));
    }
    tracing::info!(partition = %partition.dir_name(), log_start, "tiering is disabled; deleting the chunks");
    Ok(if log_start < last.end_offset { RemoteChange::Disabled { log_start } } else { RemoteChange::Cleared })
}

/// The first offset on this replica's disk, once local retention can no longer advance it.
pub(crate) async fn final_local_start(server: &Server, partition: &Partition) -> Result<i64> {
    let _guard = partition.local_trim_lock.lock().await;
    // A replica that awaits repair may have lost segments, or be replaced by a shorter snapshot.
    let is_final = is_requested(partition) && !partition.is_recovering();
    match partition.reader().filter(|reader| is_final && !reader.is_corrupt()) {
        Some(reader) => Ok(reader.local_start_offset()),
        None => Err(Error::DisablingWaits(format!("the replica on broker {} to catch up", server.node_id))),
    }
}
