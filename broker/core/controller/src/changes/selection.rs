//! Resolves and validates the topics, partitions and brokers that a change names.

use std::collections::BTreeSet;

use leat_metadata::record::BrokerMode;
use leat_metadata::{ApiError, Image, Partition, Replica, Topic};
use leat_protocol::ErrorCode;

use super::{broker_list, invalid};
use crate::{Cluster, PartitionId, PartitionObservation};

/// A partition of the image, with its topic and its index.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicPartition<'a> {
    pub(super) topic: &'a Topic,
    pub(super) index: i32,
    pub(super) partition: &'a Partition,
}

impl<'a> TopicPartition<'a> {
    pub(super) fn by_id(image: &'a Image, (topic_id, index): PartitionId) -> Option<Self> {
        let topic = image.topic_by_id(topic_id)?;
        Some(TopicPartition { topic, index, partition: topic.partition(index)? })
    }

    pub(super) fn id(&self) -> PartitionId {
        (self.topic.id, self.index)
    }

    /// Its brokers; during a move, the target.
    pub(super) fn nodes(&self) -> Vec<i32> {
        nodes(&self.partition.replicas)
    }

    pub(super) fn observed<'c>(&self, cluster: Cluster<'c>) -> Option<&'c PartitionObservation> {
        cluster.observed.partitions.get(&self.id())
    }

    pub(super) fn leader(&self, cluster: Cluster<'_>) -> Option<i32> {
        self.observed(cluster)?.leader
    }

    pub(super) fn is_in_sync(&self, cluster: Cluster<'_>, node: i32) -> bool {
        self.observed(cluster).is_some_and(|observed| observed.in_sync.contains(&node))
    }

    pub(super) fn bytes(&self, cluster: Cluster<'_>) -> u64 {
        self.observed(cluster).map_or(0, PartitionObservation::bytes)
    }

    /// The brokers that a cancellation returns it to; `None` if there is no move to cancel.
    pub(super) fn original_nodes(&self) -> Option<Vec<i32>> {
        let original = &self.partition.reassignment.as_ref()?.original;
        (*original != self.partition.replicas && self.partition.recovery.is_none()).then(|| nodes(original))
    }
}

pub(super) fn nodes(replicas: &[Replica]) -> Vec<i32> {
    replicas.iter().map(|replica| replica.node_id).collect()
}

pub(super) fn all_partitions(image: &Image) -> impl Iterator<Item = TopicPartition<'_>> {
    image.topics().flat_map(|topic| partitions_of(topic))
}

fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition<'_>> {
    (0..).zip(&topic.partitions).map(move |(index, partition)| TopicPartition { topic, index, partition })
}

/// The partitions of all topics, of one topic, or with the given indexes; grouped by topic.
pub(super) fn select<'a>(
    image: &'a Image,
    topic: Option<&str>,
    indexes: &[i32],
) -> Result<Vec<TopicPartition<'a>>, ApiError> {
    let topic = match topic {
        None if indexes.is_empty() => return Ok(all_partitions(image).collect()),
        None => return Err(invalid("Partitions were given without a topic: name their topic.")),
        Some(name) => find_topic(image, name)?,
    };
    if indexes.is_empty() {
        return Ok(partitions_of(topic).collect());
    }
    let mut seen = BTreeSet::new();
    indexes.iter().map(|index| find_new_partition(topic, *index, &mut seen)).collect()
}

pub(super) fn find_topic<'a>(image: &'a Image, name: &str) -> Result<&'a Topic, ApiError> {
    image.topic(name).map(AsRef::as_ref).ok_or_else(|| {
        let message = format!("There is no topic '{name:.255}'; `leat topic list` shows the topics.");
        ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
    })
}

/// Looks up a partition that must not be in `seen`, and adds it.
pub(super) fn find_new_partition<'a>(
    topic: &'a Topic,
    index: i32,
    seen: &mut BTreeSet<PartitionId>,
) -> Result<TopicPartition<'a>, ApiError> {
    let name = &topic.name;
    let partition = topic.partition(index).ok_or_else(|| {
        let last = topic.partition_count() - 1;
        let message = format!("Topic '{name}' has no partition {index}; its partitions are 0 to {last}.");
        ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
    })?;
    if !seen.insert((topic.id, index)) {
        return Err(invalid(format!("Partition {name}-{index} is listed more than once: list it once.")));
    }
    Ok(TopicPartition { topic, index, partition })
}

pub(super) fn check_broker(image: &Image, node: i32) -> Result<(), ApiError> {
    if image.broker(node).is_some() {
        return Ok(());
    }
    let known = broker_list(image.brokers().map(|broker| broker.node_id));
    let message = match is_removed(image, node) {
        true => format!("Broker {node} was removed from the cluster, which now has {known}."),
        false => format!("There is no broker {node}; the cluster has {known}."),
    };
    Err(ApiError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, message))
}

/// Checks that the brokers exist and are distinct.
pub(super) fn check_brokers(image: &Image, nodes: &[i32]) -> Result<(), ApiError> {
    for (position, node) in nodes.iter().enumerate() {
        check_broker(image, *node)?;
        if nodes[..position].contains(node) {
            return Err(invalid(format!("Broker {node} is listed more than once: list it once.")));
        }
    }
    Ok(())
}

/// Checks that replicas can be placed on the brokers.
pub(super) fn check_targets(image: &Image, nodes: &[i32]) -> Result<(), ApiError> {
    check_brokers(image, nodes)?;
    let Some(node) = nodes.iter().find(|node| is_decommissioning(image, **node)) else { return Ok(()) };
    let message = format!(
        "Broker {node} is being decommissioned: choose another broker, or run \
         `leat cluster decommission {node} --cancel`."
    );
    Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
}

pub(super) fn is_decommissioning(image: &Image, node: i32) -> bool {
    image.broker_mode(node) == BrokerMode::Decommissioning
}

/// The brokers that are not being decommissioned.
pub(super) fn remaining_brokers(image: &Image) -> impl Iterator<Item = i32> {
    image.brokers().map(|broker| broker.node_id).filter(|node| !is_decommissioning(image, *node))
}

pub(super) fn is_removed(image: &Image, node: i32) -> bool {
    image.is_fully_removed(node) || image.broker(node).is_none() && image.metadata().replica_on(node).is_some()
}

pub(super) fn is_alive(cluster: Cluster<'_>, node: i32) -> bool {
    cluster.observed.brokers.contains_key(&node)
}

pub(super) fn min_insync_replicas(cluster: Cluster<'_>, topic: &Topic) -> usize {
    let configured = topic.configs.get("min.insync.replicas").and_then(|value| value.parse().ok());
    configured.unwrap_or(cluster.settings.min_insync_replicas)
}
