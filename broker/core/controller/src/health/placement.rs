//! Replicas that are not where they should be: in too few racks, unevenly spread, or on a broker
//! that is being decommissioned.

use std::collections::BTreeMap;

use leat_cluster_api::{Problem, ProblemKind, Severity};
use leat_metadata::record::{BrokerMode, BrokerModeChanged, TopicRole};
use leat_metadata::{Image, Partition};

use super::Evidence;
use super::problem::{AffectedPartitions, problem};
use super::text::{counted, subject};
use crate::Cluster;

/// A decommissioning is stalled if nothing has moved for this long.
pub(super) const DECOMMISSION_IDLE_MS: i64 = 120_000;

/// Brokers whose replica counts differ by no more than this are even.
const EVEN_REPLICA_DIFFERENCE: usize = 2;

pub(super) fn problems(evidence: Evidence<'_>) -> impl Iterator<Item = Problem> {
    rack_violations(evidence)
        .into_iter()
        .chain(super::racks::majorities(evidence))
        .chain(super::racks::missing(evidence.cluster.image))
        .chain(imbalance(evidence.cluster).or_else(|| uneven_leaders(evidence.cluster)))
}

fn partitions(image: &Image) -> impl Iterator<Item = &Partition> {
    image.topics().flat_map(|topic| &topic.partitions)
}

/// The brokers that can get replicas, by rack.
fn racks(image: &Image) -> BTreeMap<Option<&str>, Vec<i32>> {
    let mut racks: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for broker in image.brokers().filter(|broker| broker.levels.max_level > 0) {
        if image.broker_mode(broker.node_id) != BrokerMode::Decommissioning && !image.is_vacated(broker.node_id) {
            racks.entry(broker.rack.as_deref()).or_default().push(broker.node_id);
        }
    }
    racks
}

fn rack_violations(evidence: Evidence<'_>) -> Option<Problem> {
    let cluster = evidence.cluster;
    let rack_count = Some(racks(cluster.image).len()).filter(|count| *count > 1)?;
    let (mut affected, mut pinned, mut used) =
        (AffectedPartitions::default(), AffectedPartitions::default(), Vec::new());
    let is_tagged = |nodes: &&Vec<i32>| nodes.iter().any(|node| cluster.image.has_sql_tag(*node));
    let tagged_racks = racks(cluster.image).values().filter(is_tagged).count();
    for topic in cluster.image.topics() {
        let rack_count = if topic.role == TopicRole::State && tagged_racks > 0 { tagged_racks } else { rack_count };
        for partition in &topic.partitions {
            used.clear();
            used.extend(
                partition.replicas.iter().map(|it| cluster.image.broker(it.node_id).and_then(|it| it.rack.as_ref())),
            );
            used.sort_unstable();
            used.dedup();
            if used.len() < partition.replicas.len().min(rack_count) {
                affected.add(evidence, topic);
                if partition.is_pinned {
                    pinned.add(evidence, topic);
                }
            }
        }
    }
    let (severity, remedy, command) = match (cluster.settings.is_balancing_enabled, pinned.topics.first()) {
        _ if affected.count == 0 => return None,
        (false, _) if pinned.count == 0 => {
            (Severity::Warning, "Turn balancing on, or move them.", "leat cluster balance on".to_owned())
        }
        (true, _) if pinned.count == 0 => {
            (Severity::Notice, "The balancer moves them.", "leat cluster balance".to_owned())
        }
        (_, topic) => (
            Severity::Warning,
            "Unpin them, so that the balancer can move them, or move them.",
            topic.map_or("leat cluster balance".to_owned(), |topic| format!("leat cluster unpin {topic}")),
        ),
    };
    let summary = format!("{} in fewer racks than possible", subject(affected.count, "partition"));
    let detail = "The failure of one rack takes more of their replicas than it has to.";
    Some(Problem {
        severity,
        command: Some(command),
        topics: affected.topics,
        ..problem(ProblemKind::RackViolations, summary, detail, remedy)
    })
}

/// An imbalance of replica counts that nothing is going to remove.
fn imbalance(cluster: Cluster<'_>) -> Option<Problem> {
    if cluster.settings.is_balancing_enabled || cluster.image.brokers().nth(1).is_none() {
        return None;
    }
    // Of each broker: its replicas, and those that are not pinned.
    let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for partition in partitions(cluster.image) {
        for replica in &partition.replicas {
            let count = counts.entry(replica.node_id).or_default();
            *count = (count.0 + 1, count.1 + usize::from(!partition.is_pinned));
        }
    }
    // The brokers of a small rack have to hold more than those of a large one.
    let mut groups: Vec<Vec<i32>> = racks(cluster.image).into_values().collect();
    if groups.iter().all(|group| group.len() == groups[0].len()) {
        groups = vec![groups.concat()];
    }
    let count = |node: &i32| counts.get(node).copied().unwrap_or_default();
    let uneven = |group: &Vec<i32>| {
        let most = group.iter().filter(|node| count(node).1 > 0).max_by_key(|node| count(node).0)?;
        let fewest = group.iter().min_by_key(|node| count(node).0)?;
        let tolerance = count(most).0 * 2 * cluster.settings.tolerance_percent as usize / 100;
        (count(most).0 - count(fewest).0 > tolerance.max(EVEN_REPLICA_DIFFERENCE)).then_some((*most, *fewest))
    };
    let (most, fewest) = groups.iter().find_map(uneven)?;
    let replicas = counted(count(&most).0, "replica");
    let detail =
        format!("Broker {most} has {replicas} and broker {fewest} has {}, and balancing is off.", count(&fewest).0);
    let summary = "Replicas are spread unevenly".to_owned();
    let found = problem(ProblemKind::Imbalance, summary, detail, "Turn balancing on, or move partitions.");
    Some(Problem { command: Some("leat cluster balance on".to_owned()), ..found })
}

/// A broker that leads too few partitions, which only an operator's election changes.
fn uneven_leaders(cluster: Cluster<'_>) -> Option<Problem> {
    if cluster.settings.rebalances_leaders {
        return None;
    }
    // Of each broker: the partitions that it leads now, and after an election.
    let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for ((topic_id, index), observed) in &cluster.observed.partitions {
        let Some(leader) = observed.leader else { continue };
        let preferred = cluster.image.topic_by_id(*topic_id).and_then(|it| it.partition(*index)?.replicas.first());
        let can_lead =
            |node: &i32| observed.in_sync.contains(node) && cluster.image.broker_mode(*node) == BrokerMode::Active;
        counts.entry(leader).or_default().0 += 1;
        counts.entry(preferred.map(|replica| replica.node_id).filter(can_lead).unwrap_or(leader)).or_default().1 += 1;
    }
    let tolerance = |share: usize| (share * cluster.settings.tolerance_percent as usize / 100).max(1);
    let (node, (led, share)) = counts.into_iter().find(|(_, (led, share))| led + tolerance(*share) < *share)?;
    let led = counted(led, "partition");
    let detail = format!("Broker {node} leads {led} instead of {share}, and auto.leader.rebalance.enable is false.");
    let summary = "Leaders are spread unevenly".to_owned();
    let found = problem(ProblemKind::Imbalance, summary, detail, "Elect the preferred leaders.");
    Some(Problem { command: Some("leat cluster elect-leaders".to_owned()), ..found })
}

/// Of each broker that is being decommissioned: its replicas, and since when it has had that many
/// while nothing was moving.
#[derive(Debug, Default)]
pub(super) struct DecommissionTracker(BTreeMap<i32, (usize, i64)>);

impl DecommissionTracker {
    pub(super) fn check(&mut self, evidence: Evidence<'_>) -> Vec<Problem> {
        let image = evidence.cluster.image;
        self.0.retain(|node, _| image.broker_mode(*node) == BrokerMode::Decommissioning);
        let records = image.inactive_brokers().filter(|record| record.mode() == BrokerMode::Decommissioning);
        records.filter_map(|record| self.check_broker(evidence, record)).collect()
    }

    fn check_broker(&mut self, evidence: Evidence<'_>, record: &BrokerModeChanged) -> Option<Problem> {
        let (cluster, node, now) = (evidence.cluster, record.node_id, evidence.cluster.observed.now_ms);
        // A broker in maintenance, or one that is down, is expected back.
        let remaining = cluster.image.brokers().map(|broker| broker.node_id);
        let remaining: Vec<i32> =
            remaining.filter(|it| cluster.image.broker_mode(*it) != BrokerMode::Decommissioning).collect();
        let (mut replicas, mut is_moving, mut unplaceable) = (0, false, AffectedPartitions::default());
        for topic in cluster.image.topics() {
            for partition in &topic.partitions {
                is_moving |= partition.reassignment.is_some();
                if partition.replicas.iter().any(|replica| replica.node_id == node) {
                    replicas += 1;
                    if !record.allows_fewer_replicas
                        && partition.replicas.len() > remaining.len()
                        && !topic.is_internal()
                    {
                        unplaceable.add(evidence, topic);
                    }
                }
            }
        }
        let progress = self.0.entry(node).or_insert((replicas, now));
        if is_moving || progress.0 != replicas {
            *progress = (replicas, now);
        }
        let (detail, remedy, option) = match replicas {
            _ if unplaceable.count > 0 => (
                format!(
                    "Too few brokers would remain for the replicas of {}.",
                    counted(unplaceable.count, "partition")
                ),
                "Add a broker, allow fewer replicas, or cancel the decommissioning.",
                "--allow-fewer-replicas",
            ),
            _ if now - progress.1 < DECOMMISSION_IDLE_MS => return None,
            0 => (
                "It has no replicas left, but cannot be unregistered.".to_owned(),
                "Start the voters of the metadata that are down, or cancel the decommissioning.",
                "--cancel",
            ),
            _ => (
                format!("It still has {}, and none is moving.", counted(replicas, "replica")),
                "Each needs a leader, and a running broker with disk space that is not in maintenance, in a rack \
                 that it lacks if there is one. Provide those, or cancel the decommissioning.",
                "--cancel",
            ),
        };
        let summary = format!("The decommissioning of broker {node} is stalled");
        Some(Problem {
            broker: Some(node),
            command: Some(format!("leat cluster decommission {node} {option}")),
            topics: unplaceable.topics,
            ..problem(ProblemKind::StalledDecommission, summary, detail, remedy)
        })
    }
}
