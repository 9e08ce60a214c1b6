//! The moves of a change, and each broker's load before and after them. Moves in progress count as
//! finished, and every replica counts with the size of its partition's largest.

use std::collections::BTreeMap;

use leat_cluster_api::{BrokerPlan, Move, Plan};
use leat_metadata::record::BrokerMode;

use super::selection::{TopicPartition, all_partitions, is_alive};
use crate::{Cluster, planner};

/// New replicas for a partition.
#[derive(Clone, Debug)]
pub(super) struct ReplicaMove<'a> {
    pub(super) source: TopicPartition<'a>,
    pub(super) to: Vec<i32>,
}

impl<'a> ReplicaMove<'a> {
    pub(super) fn from_planner(cluster: Cluster<'a>, moves: Vec<planner::Move>) -> Vec<Self> {
        let resolve = |planned: planner::Move| {
            Some(ReplicaMove { source: TopicPartition::by_id(cluster.image, planned.partition)?, to: planned.to })
        };
        moves.into_iter().filter_map(resolve).collect()
    }

    /// The brokers that have to copy the log.
    pub(super) fn added(&self) -> impl Iterator<Item = i32> {
        self.to.iter().copied().filter(|node| self.source.partition.replica_on(*node).is_none())
    }

    /// The leader once the move has finished and the preferred replica has taken over.
    fn next_leader(&self, cluster: Cluster<'_>) -> Option<i32> {
        let current = self.source.leader(cluster)?;
        let live = || self.to.iter().copied().filter(|node| is_alive(cluster, *node));
        let active = live().find(|node| cluster.image.broker_mode(*node) == BrokerMode::Active);
        active.or_else(|| live().find(|node| *node == current)).or_else(|| live().next())
    }
}

/// The plan of a change that moves replicas.
pub(super) fn of_moves(cluster: Cluster<'_>, summary: String, moves: &[ReplicaMove<'_>]) -> Plan {
    let mut effect = Effect::new(cluster);
    for replica_move in moves {
        let ReplicaMove { source, to } = replica_move;
        let (from, bytes) = (source.nodes(), source.bytes(cluster));
        for node in &from {
            effect.update(*node, |load| {
                load.replicas_after -= 1;
                load.bytes_after = load.bytes_after.saturating_sub(bytes);
            });
        }
        for node in to {
            effect.update(*node, |load| {
                load.replicas_after += 1;
                load.bytes_after = load.bytes_after.saturating_add(bytes);
            });
        }
        effect.move_leader(source.leader(cluster), replica_move.next_leader(cluster));
        effect.list(source, from, to.clone(), bytes.saturating_mul(replica_move.added().count() as u64));
    }
    effect.into_plan(summary)
}

/// The plan of a change that gives partitions these new leaders.
pub(super) fn of_transfers(cluster: Cluster<'_>, summary: String, transfers: &[(TopicPartition<'_>, i32)]) -> Plan {
    let mut effect = Effect::new(cluster);
    for (source, next) in transfers {
        let led_by = |leader: Option<i32>| {
            let followers = source.nodes().into_iter().filter(|node| Some(*node) != leader);
            leader.into_iter().chain(followers).collect()
        };
        let current = source.leader(cluster);
        effect.move_leader(current, Some(*next));
        effect.list(source, led_by(current), led_by(Some(*next)), 0);
    }
    effect.into_plan(summary)
}

struct Effect {
    moves: Vec<Move>,
    brokers: BTreeMap<i32, BrokerPlan>,
}

impl Effect {
    fn new(cluster: Cluster<'_>) -> Effect {
        let idle = |id| (id, BrokerPlan { id, ..BrokerPlan::default() });
        let brokers = cluster.image.brokers().map(|broker| idle(broker.node_id)).collect();
        let mut effect = Effect { moves: Vec::new(), brokers };
        for source in all_partitions(cluster.image) {
            let bytes = source.bytes(cluster);
            for replica in &source.partition.replicas {
                effect.update(replica.node_id, |load| {
                    load.replicas_before += 1;
                    load.bytes_before = load.bytes_before.saturating_add(bytes);
                });
            }
            if let Some(leader) = source.leader(cluster) {
                effect.update(leader, |load| load.leaders_before += 1);
            }
        }
        for load in effect.brokers.values_mut() {
            load.replicas_after = load.replicas_before;
            load.leaders_after = load.leaders_before;
            load.bytes_after = load.bytes_before;
        }
        effect
    }

    fn update(&mut self, node: i32, change: impl FnOnce(&mut BrokerPlan)) {
        if let Some(load) = self.brokers.get_mut(&node) {
            change(load);
        }
    }

    fn move_leader(&mut self, from: Option<i32>, to: Option<i32>) {
        if let Some(from) = from {
            self.update(from, |load| load.leaders_after -= 1);
        }
        if let Some(to) = to {
            self.update(to, |load| load.leaders_after += 1);
        }
    }

    fn list(&mut self, source: &TopicPartition<'_>, from: Vec<i32>, to: Vec<i32>, bytes: u64) {
        self.moves.push(Move { topic: source.topic.name.to_string(), partition: source.index, from, to, bytes });
    }

    fn into_plan(mut self, summary: String) -> Plan {
        self.moves.sort_unstable_by(|left, right| (&left.topic, left.partition).cmp(&(&right.topic, right.partition)));
        Plan {
            summary,
            move_count: self.moves.len() as u64,
            bytes: self.moves.iter().fold(0, |sum, listed| sum.saturating_add(listed.bytes)),
            brokers: if self.moves.is_empty() { Vec::new() } else { self.brokers.into_values().collect() },
            moves: self.moves,
            ..Plan::default()
        }
    }
}
