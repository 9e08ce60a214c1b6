//! Adds replicas to the coordinators' topics if they were created while the cluster had fewer
//! brokers than their replication factor.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_config::Config;
use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_coordinator::transactions::STATE_TOPIC;
use leat_metadata::record::{BrokerMode, Kind, PartitionReassigned, Placement};
use leat_metadata::{Image, Partition, Placer, Record, Topic};
use leat_storage::GroupId;

use crate::peers::LiveNodes;

/// Brokers from which an operator has removed replicas of these topics without replacing them. They
/// are probably about to be unregistered, so they receive no new replicas. Every broker tracks this
/// set, since any may become the metadata leader.
#[derive(Debug, Default)]
pub(super) struct DrainedBrokers {
    image: Arc<Image>,
    nodes: BTreeSet<i32>,
}

impl DrainedBrokers {
    pub(super) fn update(&mut self, image: &Arc<Image>) {
        let previous_image = std::mem::replace(&mut self.image, image.clone());
        for name in [OFFSETS_TOPIC, STATE_TOPIC] {
            let Some((old, new)) = previous_image.topic(name).zip(image.topic(name)) else { continue };
            let pairs = old.partitions.iter().zip(&new.partitions);
            for (old, new) in
                pairs.filter(|(old, new)| new.replicas.len() < old.replicas.len() && new.recovery.is_none())
            {
                let removed = old.replicas.iter().filter(|replica| !new.replicas.contains(replica));
                self.nodes.extend(removed.map(|replica| replica.node_id));
            }
        }
        // The mode of these brokers excludes them, and only until their decommissioning is cancelled.
        let is_decommissioning = |image: &Image, node: i32| image.broker_mode(node) == BrokerMode::Decommissioning;
        self.nodes.retain(|node| !is_decommissioning(&previous_image, *node) && !is_decommissioning(image, *node));
    }
}

/// Returns the records that add replicas to up to `partitions_max` under-replicated partitions that
/// have a leader.
pub(super) fn grow(
    image: &Image,
    config: &Config,
    writable_brokers: &LiveNodes,
    drained: &DrainedBrokers,
    partitions_max: usize,
    has_leader: impl Fn(GroupId) -> bool,
) -> Vec<Record> {
    let replication_factors = [
        (OFFSETS_TOPIC, config.offsets_topic_replication_factor),
        (STATE_TOPIC, config.transaction_state_log_replication_factor),
    ];
    let is_eligible = |node: i32| {
        writable_brokers.contains_key(&node)
            && image.broker_mode(node) == BrokerMode::Active
            && !drained.nodes.contains(&node)
    };
    let mut records = Vec::new();
    for (name, replication_factor) in replication_factors {
        let Some(topic) = image.topic(name) else { continue };
        let replication_factor = usize::try_from(replication_factor).unwrap_or(1);
        let can_grow = |(index, partition): &(i32, &Partition)| {
            let is_candidate = |node: i32| is_eligible(node) && partition.replica_on(node).is_none();
            partition.replicas.len() < replication_factor
                && partition.reassignment.is_none()
                && image.brokers().any(|broker| is_candidate(broker.node_id))
                && has_leader(GroupId { topic_id: topic.id, partition: *index })
        };
        let mut placer = None;
        for (index, partition) in (0..).zip(&topic.partitions).filter(can_grow).take(partitions_max - records.len()) {
            let placer = placer.get_or_insert_with(|| placer_for_topic(image, topic, writable_brokers));
            let target = Some(Placement::new(placer.grow(partition, replication_factor, is_eligible)));
            let topic_id = topic.id.as_bytes().to_vec();
            let record = PartitionReassigned { topic_id, partition: index, target };
            records.push(image.conditional(Kind::PartitionReassigned(record)));
        }
    }
    records
}

fn placer_for_topic<'a>(image: &'a Image, topic: &Topic, writable_brokers: &LiveNodes) -> Placer<'a> {
    let mut placer = Placer::new(image, |node| writable_brokers.contains_key(&node));
    placer.start_topic(&topic.partitions);
    placer
}
