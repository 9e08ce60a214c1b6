//! The offsets and sizes of partitions, from their leaders. Kafka's protocol has sizes only in
//! DescribeLogDirs, which needs a permission on the cluster and opens every log of the broker.
//! Nothing here authorizes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leat_node::partition::{Partition, State};
use leat_node::server::Server;
use leat_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::tiers::PartitionTiers;
use crate::query::{self, Query};
use crate::services::Services;

/// The most partitions that one call reads. The others are reported as unknown.
pub(super) const PARTITIONS_MAX: usize = 10_000;

/// It is below the timeout of the whole query.
const PARTITION_TIMEOUT: Duration = Duration::from_millis(1500);

/// A topic id and a partition index.
pub(super) type PartitionId = ([u8; 16], i32);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LogSummary {
    pub(super) start_offset: i64,
    pub(super) end_offset: i64,
    pub(super) size_bytes: u64,
    /// Whether compaction or transactions are known to leave offsets without a readable record.
    pub(super) has_gaps: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tiers: Option<PartitionTiers>,
}

/// Summarizes the partitions that a broker leads.
#[derive(Serialize, Deserialize)]
pub(crate) struct LogsQuery {
    partitions: Vec<PartitionId>,
}

impl Query for LogsQuery {
    const NAME: &str = "logs";

    /// In the order of `partitions`; `None` for one that the broker does not lead.
    type Response = Vec<Option<LogSummary>>;

    async fn run(&self, Services { server, .. }: &Services) -> Self::Response {
        let summaries = self.partitions.iter().take(PARTITIONS_MAX).map(async |&(topic_id, index)| {
            let partition = server.partitions.get(Uuid::from_bytes(topic_id), index)?;
            // A slow disk affects only the partitions that have to be opened.
            tokio::time::timeout(PARTITION_TIMEOUT, summarize(server, &partition)).await.ok()?
        });
        join_all(summaries).await
    }
}

/// Reads partitions, each from the leader that it is paired with. The result lacks those whose
/// leader has changed or did not respond.
pub(super) async fn collect(
    services: &Services,
    partitions: impl Iterator<Item = (PartitionId, i32)>,
) -> HashMap<PartitionId, LogSummary> {
    let mut by_leader: BTreeMap<i32, Vec<PartitionId>> = BTreeMap::new();
    for (id, leader) in partitions.take(PARTITIONS_MAX) {
        by_leader.entry(leader).or_default().push(id);
    }
    let responses = join_all(by_leader.into_iter().map(async |(leader, partitions)| {
        let request = LogsQuery { partitions };
        let logs = query::send(services, leader, &request).await.unwrap_or_default();
        request.partitions.into_iter().zip(logs).filter_map(|(id, log)| Some((id, log?)))
    }));
    responses.await.into_iter().flatten().collect()
}

async fn summarize(server: &Server, partition: &Arc<Partition>) -> Option<LogSummary> {
    if partition.state() == State::Closed {
        // A partition that was never written to has no directory, and can stay closed.
        if !partition.is_replicated() && !server.directory.join(partition.dir_name()).try_exists().ok()? {
            return Some(LogSummary { tiers: PartitionTiers::of(partition), ..LogSummary::default() });
        }
        server.open_all([partition.clone()]).await;
    }
    if partition.state() != State::Open || !partition.is_ready_leader() {
        return None;
    }
    let (start_offset, end_offset) = (partition.log_start(), partition.high_watermark());
    let size_bytes = partition.reader().map_or(Some(0), |reader| reader.size_bytes().ok())?;
    let has_gaps = end_offset > start_offset
        && (partition.config().cleanup_policy.compact || has_transactions(server, partition).await?);
    Some(LogSummary { start_offset, end_offset, size_bytes, has_gaps, tiers: PartitionTiers::of(partition) })
}

/// Committed transactions are known only until their producer's state expires.
async fn has_transactions(server: &Server, partition: &Arc<Partition>) -> Option<bool> {
    if partition.first_unstable_offset() != i64::MAX || partition.first_abort_offset().is_some() {
        return Some(true);
    }
    let shard = server.shard(partition);
    shard.inspect(partition, |replica| replica.producers().active().iter().any(|it| it.coordinator_epoch >= 0)).await
}
