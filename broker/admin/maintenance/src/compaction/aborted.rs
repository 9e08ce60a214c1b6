//! Prunes a partition's list of aborted transactions, once compaction has removed their records.
//!
//! Replicas compact independently, and one may get records from another: in a snapshot, a repair or
//! a chunk. So a transaction stays listed until every replica has removed it. A replica that is
//! restored from an older copy has its records again, so a first upload checks the clean ends too.

use std::sync::Arc;

use bytes::Bytes;
use leat_metadata::ApiError;
use leat_node::partition::{Partition, State};
use leat_node::peers::{PeerRequest, PeerResponse};
use leat_node::server::Server;
use leat_node::shard::ReplicaCommand;
use leat_protocol::ErrorCode;
use leat_storage::GroupId;

/// The body of a response to [`PeerRequest::CleanEnd`] that rules out pruning.
const MAY_HAVE_CHUNKS: &[u8] = &[1];

/// Prunes what it can now. The rest waits for the next pass.
pub(super) async fn prune(server: Arc<Server>, partition: Arc<Partition>) {
    let generation = partition.generation();
    if let Some(offset) = common_clean_end(&server, &partition).await {
        server.shard(&partition).send_to(&partition, ReplicaCommand::PruneAborted { offset, generation });
    }
}

/// The lowest clean end of all replicas; `None` if it is unknown, or would prune nothing.
async fn common_clean_end(server: &Server, partition: &Partition) -> Option<i64> {
    let (first_abort, placement) = (partition.first_abort_offset()?, partition.placement());
    let mut clean_end = partition.reader()?.clean_end();
    if clean_end <= first_abort || may_have_chunks(partition) {
        return None;
    }
    for node in placement.members().map(|member| member.node_id).filter(|node| *node != server.node_id) {
        let response = server.peers.request(node, PeerRequest::CleanEnd(partition.group.into())).await.ok();
        clean_end = clean_end.min(response.filter(|it| it.body != MAY_HAVE_CHUNKS)?.index.cast_signed());
    }
    // A new replica may be copying a log from before its compaction.
    (!partition.is_reassigning() && partition.placement() == placement).then_some(clean_end)
}

/// A pass that began before the topic was tiered leaves its chunks uncompacted.
fn may_have_chunks(partition: &Partition) -> bool {
    !partition.config().cleanup_policy.compact || !partition.remote().is_empty()
}

/// Responds to [`PeerRequest::CleanEnd`].
pub async fn handle_clean_end(server: &Server, group: GroupId) -> Result<PeerResponse, ApiError> {
    let unavailable = || ApiError::new(ErrorCode::REPLICA_NOT_AVAILABLE, "its replica is not open");
    let partition = server.partition_of(group).ok_or_else(unavailable)?;
    server.shard(&partition).open(&partition).await;
    // A replica that is open and has no reader is still empty.
    let clean_end = partition.reader().map(|reader| reader.clean_end());
    let clean_end = clean_end.or((partition.state() == State::Open).then_some(0)).ok_or_else(unavailable)?;
    let body = Bytes::from_static(if may_have_chunks(&partition) { MAY_HAVE_CHUNKS } else { &[] });
    Ok(PeerResponse { index: clean_end.cast_unsigned(), body })
}
