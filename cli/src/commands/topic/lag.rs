//! Computes follower lag by querying each broker for the end offsets of its replicas.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use leat_client::{Admin, PartitionDescription, TopicDescription, TopicPartition};

/// A broker that takes longer than this is treated as hung, so that it does not delay the other
/// results.
const REPLICA_QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Lag in records per follower of a partition. Followers that did not respond are omitted.
pub(super) type LagsByFollower = BTreeMap<i32, i64>;

/// The lags of each partition. Leaders are queried first, so that records appended in the meantime
/// do not count as lag.
pub(super) async fn collect(admin: &Admin, topic: &TopicDescription) -> Vec<LagsByFollower> {
    let replicated = || topic.partitions.iter().filter(|description| description.replicas.len() > 1);
    let leader_replicas = replicated().filter_map(|description| Some((description.leader?, description)));
    let leader_end_offsets = replica_end_offsets(admin, topic, leader_replicas).await;
    let followers = replica_end_offsets(
        admin,
        topic,
        replicated().flat_map(|description| followers(description).map(move |id| (id, description))),
    )
    .await;
    let lags_of = |description: &PartitionDescription| {
        let leader_end_offset =
            description.leader.and_then(|leader| leader_end_offsets.get(&(leader, description.partition)));
        let lag = |id| Some((id, (leader_end_offset? - followers.get(&(id, description.partition))?).max(0)));
        self::followers(description).filter_map(lag).collect()
    };
    topic.partitions.iter().map(lags_of).collect()
}

fn followers(description: &PartitionDescription) -> impl Iterator<Item = i32> {
    description
        .replicas
        .iter()
        .copied()
        .filter(|id| Some(*id) != description.leader && !description.offline.contains(id))
}

/// End offsets by broker and partition, with one request per broker.
async fn replica_end_offsets<'a>(
    admin: &Admin,
    topic: &TopicDescription,
    replicas: impl Iterator<Item = (i32, &'a PartitionDescription)>,
) -> HashMap<(i32, i32), i64> {
    let mut by_broker: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for (broker, description) in replicas {
        by_broker.entry(broker).or_default().push(TopicPartition::new(topic.name.clone(), description.partition));
    }
    let requests = by_broker.iter().map(async |(&broker, partitions)| {
        let response = tokio::time::timeout(REPLICA_QUERY_TIMEOUT, admin.replica_ends(broker, partitions)).await;
        let replica_end_offsets = response.ok().and_then(Result::ok).unwrap_or_default();
        replica_end_offsets.into_iter().map(move |(partition, end)| ((broker, partition.partition), end))
    });
    join_all(requests).await.into_iter().flatten().collect()
}
