//! Verifies a chunk's object, and uploads it again if it is missing or damaged. The new object has
//! the same name and bytes, so a repair changes no list, and also repairs restore points.

use std::sync::Arc;
use std::time::Duration;

use leat_node::partition::Partition;
use leat_node::peers::{ChunkRequest, PeerRequest};
use leat_node::server::Server;
use leat_object_store::layout;
use leat_storage::remote::verify_chunk;
use leat_storage::{Chunk, GroupId};

use crate::error::{Error, Result};
use crate::scrub::{Fault, save_damage};
use crate::service::Service;

/// How long a live peer may take to build and upload a chunk.
const PEER_REPAIR_TIMEOUT: Duration = Duration::from_secs(600);
const LIVENESS_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Service {
    /// Reads every byte of a chunk, and repairs it from any replica if necessary. Returns whether the
    /// store has it intact. If not, the scrub reports it and tries again.
    pub(crate) async fn verify_or_repair(&self, partition: &Arc<Partition>, chunk: Chunk) -> Result<bool> {
        let name = layout::chunk(&self.server.store_prefix(), partition.group, &chunk);
        let _permit = self.reserve_memory(chunk.len.into()).await;

        let mut fault = self.find_fault(&name, &chunk).await?;
        // A snapshot can list chunks that this replica has not heard of.
        let is_requested = partition.pending_chunk_check().is_some_and(|check| check.chunks.contains(&chunk));
        let is_ahead = is_requested && !partition.is_removed() && chunk.end_offset > partition.log_start();
        if fault.is_some() && (is_ahead || is_listed(partition, &chunk)) {
            self.check_store().await?;
            repair_chunk(&self.server, partition.group, chunk).await;
            // Also if the repair failed: another replica may have made its own.
            fault = self.find_fault(&name, &chunk).await?;
            save_damage(&self.server, partition.group, &chunk, fault.as_ref()).await;
            let is_new = fault.as_ref().is_some_and(|fault| self.suspects.confirm(partition.group, chunk, fault));
            if is_new && fault == Some(Fault::Damaged) {
                let (topic, index, end) = (&partition.topic, partition.index(), chunk.end_offset);
                tracing::error!(
                    partition = %partition.dir_name(), object = name, offsets = ?(chunk.base_offset..end),
                    "a chunk is missing or damaged, and no replica could upload it again; put the object back, or, if \
                     this persists and consumers cannot read these offsets, give \
                     up its records and all earlier ones: `leat records delete {topic} --partition {index} --before {end}`"
                );
            }
        }
        if fault.is_none() {
            save_damage(&self.server, partition.group, &chunk, None).await;
            self.server.env.forget_chunk_failures(&chunk);
            self.suspects.retain(partition.group, |suspect| *suspect != chunk);
        }
        Ok(fault.is_none())
    }

    /// An object counts as unreadable after two attempts, in a store that otherwise responds.
    async fn find_fault(&self, name: &str, chunk: &Chunk) -> Result<Option<Fault>> {
        let mut fault = None;
        for _ in 0..2 {
            let error = match self.read_and_verify(name, chunk).await {
                Ok(is_intact) => return Ok((!is_intact).then_some(Fault::Damaged)),
                Err(Error::Store(error)) if error.is_outage() => return Err(error.into()),
                Err(error) => error,
            };
            self.check_store().await?;
            tracing::warn!(object = name, %error, "a chunk is unreadable");
            fault = Some(Fault::Unreadable(error.to_string()));
        }
        Ok(fault)
    }

    async fn read_and_verify(&self, name: &str, chunk: &Chunk) -> Result<bool> {
        // Checked first, so that a foreign object cannot size the download.
        if self.store.size(name).await? != Some(chunk.len.into()) {
            return Ok(false);
        }
        Ok(verify_chunk(chunk, &self.store.get(name).await?).is_ok())
    }
}

/// Tries the replicas in turn, and returns whether one has uploaded the chunk again.
pub async fn repair_chunk(server: &Arc<Server>, group: GroupId, chunk: Chunk) -> bool {
    if let Some(partition) = server.partition_of(group) {
        match upload_again(server, &partition, chunk).await {
            Ok(()) => return true,
            Err(Error::NoLocalCopy) => {}
            Err(error) => tracing::warn!(partition = %partition.dir_name(), %error, "could not upload a chunk again"),
        }
    }
    let image = server.image();
    let placement = image.topic_by_id(group.topic_id).and_then(|topic| topic.partition(group.partition));
    let Some(placement) = placement else { return false };
    let nodes: Vec<i32> =
        placement.members().map(|replica| replica.node_id).filter(|node| *node != server.node_id).collect();
    for node in nodes {
        let request = PeerRequest::RepairChunk(ChunkRequest { group: group.into(), first_index: chunk.first_index });
        let is_uploaded = tokio::select! {
            response = server.peers.request_within(node, request, PEER_REPAIR_TIMEOUT) => response.is_ok(),
            () = wait_until_down(server, node) => false,
        };
        if is_uploaded {
            return true;
        }
    }
    false
}

async fn wait_until_down(server: &Server, node: i32) {
    while server.peers.alive().contains_key(&node) {
        tokio::time::sleep(LIVENESS_POLL_INTERVAL).await;
    }
}

/// Uploads a chunk from this broker's replica. Does not block.
pub(crate) async fn upload_again(server: &Arc<Server>, partition: &Partition, chunk: Chunk) -> Result<()> {
    let (store, reader) = server.store().zip(partition.reader()).ok_or(Error::NoLocalCopy)?;
    let object = server.run_blocking(move |_| reader.rebuild_chunk(&chunk)).await;
    let object = object.transpose()?.flatten().ok_or(Error::NoLocalCopy)?;
    let name = layout::chunk(&server.store_prefix(), partition.group, &chunk);
    store.check_identity(&crate::owner::current_claim(server)).await?;
    store.put(&name, object).await?;
    tracing::warn!(partition = %partition.dir_name(), object = name, "uploaded a missing or damaged chunk again");
    Ok(())
}

pub(crate) fn is_listed(partition: &Partition, chunk: &Chunk) -> bool {
    !partition.is_removed() && partition.remote().chunk_of_entry(chunk.first_index) == Some(chunk)
}
