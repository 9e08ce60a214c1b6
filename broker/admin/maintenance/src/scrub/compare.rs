//! Compares the entries that a leader has just verified with those of its followers. This finds
//! what checksums cannot: valid frames that are the wrong ones.

use std::sync::Arc;

use leat_metadata::ApiError;
use leat_node::partition::{Partition, State};
use leat_node::peers::PeerRequest;
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use leat_replica::wire::CompareEntries;
use leat_storage::scrub::{CleanedBatches, Step};

/// The comparison of one partition's replicas during one pass.
pub(super) struct Comparison<'a> {
    server: &'a Arc<Server>,
    partition: &'a Partition,
    /// Whether replicas differ, and no majority shows which is right.
    is_unresolved: bool,
    /// Whether a replica did not return a checksum.
    is_partial: bool,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(server: &'a Arc<Server>, partition: &'a Partition) -> Self {
        Self { server, partition, is_unresolved: false, is_partial: false }
    }

    /// `None` if the comparison was inconclusive. A follower leaves the verdict to its leader.
    pub(super) fn has_diverged(&self) -> Option<bool> {
        (self.is_unresolved || !self.is_partial).then_some(self.is_unresolved)
    }

    pub(super) async fn add(&mut self, Step { digest, cleaned, .. }: &Step) {
        let (server, partition) = (self.server, self.partition);
        let is_empty = digest.entries.is_empty() && cleaned.headers.is_empty();
        if is_empty || !partition.is_ready_leader() {
            return;
        }
        let (first_index, next_index) = (digest.entries.start, digest.entries.end);
        let request = CompareEntries {
            group: partition.group.into(),
            first_index,
            next_index,
            majority_checksum: None,
            batch_headers: cleaned.headers.clone().into(),
            start_offset: cleaned.offsets.start,
            end_offset: cleaned.offsets.end,
        };
        let (placement, alive) = (partition.placement(), server.peers.alive());
        // A replica that is being added has only copied the leader.
        let nodes = placement.members().filter(|member| placement.adding().all(|added| added != *member));
        let nodes: Vec<i32> = nodes.map(|member| member.node_id).collect();
        let mut checksums = vec![(server.node_id, digest.checksum)];
        for &node in nodes.iter().filter(|node| **node != server.node_id && alive.contains_key(node)) {
            checksums.extend(self.call(node, request.clone()).await.map(|checksum| (node, checksum)));
        }
        self.is_partial |= checksums.len() < nodes.len();
        if checksums.iter().all(|(_, checksum)| *checksum == digest.checksum) {
            return;
        }
        tracing::error!(
            partition = %partition.dir_name(), first_index, next_index, compacted_offsets = ?cleaned.offsets, ?checksums,
            "replicas differ"
        );
        let votes =
            |checksum: u32| checksums.iter().filter(|(node, it)| *it == checksum && nodes.contains(node)).count();
        let majority_checksum = checksums.iter().map(|(_, checksum)| *checksum).find(|it| votes(*it) * 2 > nodes.len());
        self.is_unresolved |= majority_checksum.is_none();
        for (node, _) in checksums.iter().filter(|(_, checksum)| majority_checksum.is_some_and(|it| it != *checksum)) {
            self.is_unresolved |=
                self.call(*node, CompareEntries { majority_checksum, ..request.clone() }).await.is_none();
        }
    }

    async fn call(&self, node: i32, request: CompareEntries) -> Option<u32> {
        let checksum = match node == self.server.node_id {
            true => handle_comparison(self.server, request).await,
            false => self.server.peers.call(node, PeerRequest::CompareEntries(request)).await,
        };
        u32::try_from(checksum.ok()?).ok()
    }
}

/// Returns the checksum of the local replica's entries. Fails unless it has applied them and still
/// has them, or if the scrubber is off.
pub async fn handle_comparison(server: &Arc<Server>, request: CompareEntries) -> Result<u64, ApiError> {
    let checksum = server.run_blocking(move |server| {
        let partition =
            server.partition_of(request.group.into()).filter(|_| server.config().leat_scrub_bytes_per_second > 0)?;
        let (reader, entries) = (partition.reader()?, request.first_index..request.next_index);
        let cleaned = CleanedBatches {
            offsets: request.start_offset..request.end_offset,
            headers: request.batch_headers.to_vec(),
        };
        let is_cleaned = entries.is_empty();
        let is_applied = if is_cleaned {
            cleaned.offsets.end <= partition.high_watermark()
        } else {
            entries.end <= partition.applied() + 1
        };
        if partition.state() != State::Open || partition.is_recovering() || !is_applied {
            return None;
        }
        let checksum = if is_cleaned {
            u32::from(reader.contradicts(&cleaned).ok()?)
        } else {
            reader.digest(entries.clone())?.checksum
        };
        if request.majority_checksum.is_some_and(|majority| majority != checksum) {
            let marked =
                if is_cleaned { reader.mark_offsets_diverged(cleaned.offsets) } else { reader.mark_diverged(entries) };
            marked.ok()?;
        }
        Some(u64::from(checksum))
    });
    checksum.await.flatten().ok_or_else(|| ApiError::from(ErrorCode::REPLICA_NOT_AVAILABLE))
}
