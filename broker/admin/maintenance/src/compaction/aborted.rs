//! Prunes a partition's list of aborted transactions, once compaction has removed their records.
//!
//! Replicas compact independently, and one may get records from another: in a snapshot, a repair or
//! a chunk. So a transaction stays listed until every replica has removed it.

use std::sync::Arc;

use leat_metadata::INTEGRITY_LEVEL;
use leat_node::partition::Partition;
use leat_node::peers::PeerRequest;
use leat_node::server::Server;
use leat_node::shard::ReplicaCommand;
use leat_storage::GroupId;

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
    let mut clean_end = local_clean_end(partition);
    if clean_end <= first_abort || server.image().level() < INTEGRITY_LEVEL {
        return None;
    }
    for node in placement.members().map(|member| member.node_id).filter(|node| *node != server.node_id) {
        let offset = server.peers.call(node, PeerRequest::CleanEnd(partition.group.into())).await.ok()?;
        clean_end = clean_end.min(offset.cast_signed());
    }
    // A new replica may be copying a log from before its compaction.
    (!partition.is_reassigning() && partition.placement() == placement).then_some(clean_end)
}

/// 0 if the log is not open. Also if it may have chunks, which a pass that began earlier leaves uncompacted.
fn local_clean_end(partition: &Partition) -> i64 {
    let clean_end = partition.reader().map_or(0, |reader| reader.clean_end());
    if partition.config().cleanup_policy.compact && partition.remote().is_empty() { clean_end } else { 0 }
}

/// Responds to [`PeerRequest::CleanEnd`].
pub fn handle_clean_end(server: &Server, group: GroupId) -> i64 {
    server.partition_of(group).map_or(0, |partition| local_clean_end(&partition))
}
