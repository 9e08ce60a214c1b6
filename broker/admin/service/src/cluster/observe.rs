//! Combines the reports of all live brokers into [`Observations`].
//!
//! A leader's list of in-sync replicas can be outdated, so a replica counts only if the leader has
//! reported it since this call began, knows its broker's current process, and that process
//! confirms that it follows the leader.

use std::collections::HashMap;

use leat_controller::{BrokerObservation, Observations, PartitionObservation};
use leat_node::clock;
use leat_node::server::Server;
use leat_protocol::Uuid;
use leat_storage::GroupId;

use super::report::{BrokerReport, ReplicaReport, ReportRequest};
use super::survey::{Survey, survey};

/// Collects the reports of all live brokers, and what this broker knows of leaders. It waits for
/// no broker that is down, and at most two seconds for any other.
pub async fn observe(server: &Server) -> Observations {
    let request = ReportRequest { includes_replicas: true, includes_problems: false };
    let observed = survey(server, request, |survey| survey.observations()).await;
    observed.unwrap_or_else(|| Observations { now_ms: clock::now_ms(), ..Observations::default() })
}

impl Survey<'_> {
    /// The observations without any partition.
    pub(super) fn broker_observations(&self) -> Observations {
        let writable = self.server.peers.writable();
        let observe = |(&node, &incarnation): (&i32, &u64)| {
            let report = self.reports.get(&node);
            let has_reported = report.is_some_and(|report| report.is_serving && report.has_sizes);
            let disk = report.and_then(BrokerReport::disk);
            (node, BrokerObservation { incarnation, is_writable: writable.contains_key(&node), has_reported, disk })
        };
        Observations {
            now_ms: clock::now_ms(),
            brokers: self.alive.iter().map(observe).collect(),
            initial_voters: self.server.initial_voters(),
            ..Observations::default()
        }
    }

    pub(super) fn observations(&self) -> Observations {
        let mut replicas: HashMap<GroupId, Vec<(i32, &ReplicaReport)>> = HashMap::new();
        for (&node, report) in &self.reports {
            replicas.entry(GroupId::METADATA).or_default().extend(report.metadata.iter().map(|it| (node, it)));
            for topic in &report.topics {
                let Ok(topic_id) = Uuid::from_slice(&topic.id) else { continue };
                for replica in &topic.replicas {
                    replicas
                        .entry(GroupId { topic_id, partition: replica.partition })
                        .or_default()
                        .push((node, replica));
                }
            }
        }
        let mut observed = self.broker_observations();
        observed.metadata = self.partition(GroupId::METADATA, &replicas.remove(&GroupId::METADATA).unwrap_or_default());
        for topic in self.image.topics() {
            for (partition, placement) in (0..).zip(&topic.partitions) {
                let group = GroupId { topic_id: topic.id, partition };
                let mut replicas = replicas.remove(&group).unwrap_or_default();
                replicas
                    .retain(|(node, report)| placement.replica_on(*node).is_some_and(|it| it.id == report.replica_id));
                observed.partitions.insert((topic.id, partition), self.partition(group, &replicas));
            }
        }
        observed
    }

    fn partition(&self, group: GroupId, replicas: &[(i32, &ReplicaReport)]) -> PartitionObservation {
        let replica_bytes = replicas.iter().filter_map(|(node, replica)| Some((*node, replica.bytes?))).collect();
        let reported = replicas.iter().filter(|(_, replica)| !replica.in_sync.is_empty());
        let reported = reported.map(|(node, replica)| (replica.leader_epoch, *node, replica.in_sync.clone()));
        let cached = self.server.peers.leader_cache.leader(group, None);
        let cached = cached.filter(|it| self.alive.contains_key(&it.leader) && !self.reports.contains_key(&it.leader));
        let Some((epoch, leader, mut in_sync)) =
            reported.chain(cached.map(|it| (it.epoch, it.leader, it.in_sync))).max()
        else {
            return PartitionObservation { replica_bytes, ..PartitionObservation::default() };
        };
        let is_known_to_leader = |node: i32| {
            let known = self.reports.get(&leader).and_then(|report| report.incarnation_of(node));
            self.alive.get(&node).is_some_and(|it| known == Some(*it))
        };
        let follows =
            |replica: &ReplicaReport| replica.is_usable && (replica.leader, replica.leader_epoch) == (leader, epoch);
        let confirms = |node: i32| {
            self.reports.get(&node).is_some_and(|report| report.is_serving)
                && replicas.iter().any(|(it, replica)| *it == node && follows(replica))
        };
        in_sync.retain(|&node| is_known_to_leader(node) && confirms(node));
        PartitionObservation { leader: Some(leader), in_sync, replica_bytes }
    }
}
