//! The state of topics and partitions, as the list and the description of a topic report it.

use std::sync::Arc;

use leat_config::TopicConfig;
use leat_metadata::acl::{Operation, Resource};
use leat_metadata::{Partition, Topic};
use leat_node::gateway;
use leat_node::view::{ClusterView, Viewer};
use schemars::JsonSchema;
use serde::Serialize;

use super::logs::{self, LogSummary};
use super::tiers::PartitionTiers;
use crate::call::Call;

/// In order of severity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum TopicHealth {
    Healthy,
    /// A replica is not in sync.
    UnderReplicated,
    /// A partition has no leader.
    Offline,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct TopicSummary {
    name: String,
    id: String,
    /// Whether it belongs to the cluster, or is an auxiliary topic of a SQL pipeline.
    internal: bool,
    partition_count: usize,
    replication_factor: i16,
    /// `delete`, `compact`, `compact,delete`, or empty. Null without DescribeConfigs on the topic.
    cleanup_policy: Option<&'static str>,
    /// That of its worst partition.
    health: TopicHealth,
    /// The size of one replica of each partition. Null unless all leaders have reported theirs.
    size_bytes: Option<u64>,
    /// The number of retained offsets, which is an upper bound for the number of records. Null
    /// unless all leaders have reported theirs.
    records: Option<i64>,
    /// Whether `records` may be too high, because the topic is compacted or has transactions.
    /// Committed transactions are noticed for `producer.id.expiration.ms`.
    records_estimated: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct TopicPartition {
    partition: i32,
    health: TopicHealth,
    leader: Option<i32>,
    /// The Raft term of the last known leader.
    leader_epoch: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    /// The replicas whose broker is down or whose disk has failed.
    offline: Vec<i32>,
    /// Whether its replicas are changing. `replicas` then has the old and the new ones.
    moving: bool,
    /// Whether the balancer leaves its replicas where they are.
    pinned: bool,
    /// The first retained offset. Like the fields below, it is null if no leader has reported it.
    start_offset: Option<i64>,
    /// The high watermark.
    end_offset: Option<i64>,
    /// The size of the leader's replica.
    size_bytes: Option<u64>,
    /// The number of retained offsets.
    records: Option<i64>,
    /// As for the topic.
    records_estimated: bool,
    /// Present only for a tiered topic, whose `size_bytes` counts the local part.
    #[serde(skip_serializing_if = "Option::is_none")]
    tiers: Option<PartitionTiers>,
}

impl TopicPartition {
    fn new(view: &ClusterView<'_>, topic: &Topic, partition: i32, placement: &Partition) -> TopicPartition {
        let replicas = placement.nodes();
        let leadership = view.leadership(topic, partition);
        let leader = (leadership.leader_id >= 0).then_some(leadership.leader_id);
        let health = match leader {
            None => TopicHealth::Offline,
            Some(_) if leadership.isr.len() < replicas.len() => TopicHealth::UnderReplicated,
            Some(_) => TopicHealth::Healthy,
        };
        TopicPartition {
            partition,
            health,
            leader,
            leader_epoch: (leadership.leader_epoch >= 0).then_some(leadership.leader_epoch),
            replicas,
            in_sync: leadership.isr,
            offline: leadership.offline,
            moving: placement.reassignment.is_some(),
            pinned: placement.is_pinned,
            start_offset: None,
            end_offset: None,
            size_bytes: None,
            records: None,
            records_estimated: false,
            tiers: None,
        }
    }

    fn set_log(&mut self, log: LogSummary) {
        (self.start_offset, self.end_offset) = (Some(log.start_offset), Some(log.end_offset));
        (self.size_bytes, self.records_estimated) = (Some(log.size_bytes), log.has_gaps);
        self.records = Some((log.end_offset - log.start_offset).max(0));
        self.tiers = log.tiers;
    }
}

/// The partitions of each topic. The caller must have authorized Describe on the topics.
pub(super) async fn describe_partitions(call: &Call, topics: &[Arc<Topic>]) -> Vec<Vec<TopicPartition>> {
    let viewer = Viewer { server: call.server(), listener: gateway::LISTENER, local_address: None };
    let mut described: Vec<Vec<_>> = viewer.view(|view| {
        let describe = |topic: &Arc<Topic>| {
            let placements = (0..).zip(&topic.partitions);
            placements.map(|(index, placement)| TopicPartition::new(view, topic, index, placement)).collect()
        };
        topics.iter().map(describe).collect()
    });
    let leaders = topics.iter().zip(&described).flat_map(|(topic, partitions)| {
        partitions.iter().filter_map(|it| Some(((topic.id.into_bytes(), it.partition), it.leader?)))
    });
    let logs = logs::collect(&call.services, leaders).await;
    for (topic, partitions) in topics.iter().zip(&mut described) {
        for partition in partitions {
            if let Some(log) = logs.get(&(topic.id.into_bytes(), partition.partition)) {
                partition.set_log(log.clone());
            }
        }
    }
    described
}

impl TopicSummary {
    pub(super) fn new(call: &Call, topic: &Topic, internal: bool, partitions: &[TopicPartition]) -> TopicSummary {
        let policy = TopicConfig::resolve(&topic.settings(), &call.server().config()).cleanup_policy;
        let cleanup_policy = match (policy.compact, policy.delete) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        };
        TopicSummary {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            internal,
            partition_count: partitions.len(),
            replication_factor: topic.replication_factor(),
            cleanup_policy: call
                .permits(Operation::DescribeConfigs, Resource::Topic, &topic.name)
                .then_some(cleanup_policy),
            health: partitions.iter().map(|partition| partition.health).max().unwrap_or(TopicHealth::Healthy),
            size_bytes: partitions.iter().map(|partition| partition.size_bytes).sum(),
            records: partitions.iter().map(|partition| partition.records).sum(),
            records_estimated: partitions.iter().any(|partition| partition.records_estimated),
        }
    }
}
