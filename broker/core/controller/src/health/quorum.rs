//! How many replicas a partition, or the metadata, needs.

use std::borrow::Cow;

use leat_metadata::{Partition, Topic};

use crate::Cluster;

pub(super) fn majority(replica_count: usize) -> usize {
    replica_count / 2 + 1
}

/// The number of in-sync replicas that a write with `acks=all` needs. A setting above the replica
/// count means all replicas.
pub(super) fn write_quorum(replica_count: usize, min_insync_replicas: usize) -> usize {
    majority(replica_count).max(min_insync_replicas.min(replica_count))
}

pub(super) fn min_insync_replicas(cluster: Cluster<'_>, topic: &Topic) -> usize {
    let configured = topic.configs.get("min.insync.replicas").and_then(|value| value.trim().parse().ok());
    configured.unwrap_or(cluster.settings.min_insync_replicas)
}

/// The replicas of the metadata. It has none if it is a standalone broker's.
pub fn metadata_partition(cluster: Cluster<'_>) -> Cow<'_, Partition> {
    cluster.image.metadata_or(&cluster.observed.initial_voters)
}

/// Whether a majority of the metadata's voters is alive. A leader takes a moment to notice that it
/// has lost that.
pub fn has_metadata_quorum(cluster: Cluster<'_>) -> bool {
    let metadata = metadata_partition(cluster);
    metadata.replicas.is_empty() || metadata.has_majority(|node| cluster.observed.brokers.contains_key(&node))
}
