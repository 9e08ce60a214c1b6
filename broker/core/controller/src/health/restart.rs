//! Whether a broker can stop. Rolling upgrades rely on this, so whatever is unknown is not safe.

use std::collections::BTreeSet;

use leat_cluster_api::RestartCheck;
use leat_metadata::record::BrokerMode;
use leat_metadata::{Partition, Replica};

use super::quorum::{majority, metadata_partition, min_insync_replicas, write_quorum};
use super::text::{brokers, counted, subject};
use crate::{Cluster, PartitionObservation};

/// The effect of a broker's absence on one Raft group.
#[derive(Debug, PartialEq, Eq)]
enum Effect {
    None,
    /// It has too few replicas for a majority without the broker.
    Unavailable,
    /// Its `min.insync.replicas` needs all of its replicas.
    RejectsWrites,
    Leaderless,
    /// Its voters are unknown, or its new replicas are needed and still copy the log.
    Moving,
    /// It needs the replicas on these brokers, which are not known to be in sync.
    OutOfSync(Vec<i32>),
}

#[derive(Default)]
struct Tally {
    unavailable: usize,
    rejects_writes: usize,
    leaderless: usize,
    moving: usize,
    out_of_sync: usize,
    awaited_brokers: BTreeSet<i32>,
}

/// Checks that, without the broker `node`, each of its partitions and the metadata keep enough
/// replicas in sync. The messages name no topic.
pub fn check_restart(cluster: Cluster<'_>, node: i32) -> RestartCheck {
    let mut check = RestartCheck { broker: node, ..RestartCheck::default() };
    if cluster.image.broker(node).is_none() {
        check.blockers.push(format!("Broker {node} is not registered."));
        return check;
    }
    check_metadata(cluster, node, &mut check);
    check_partitions(cluster, node, &mut check);
    if !cluster.observed.brokers.contains_key(&node) {
        check.warnings.push(format!("Broker {node} is already down."));
    }
    let others = cluster.image.inactive_brokers().filter(|other| other.node_id != node);
    for other in others.filter(|other| other.mode() == BrokerMode::Maintenance) {
        check.warnings.push(format!("Broker {} is in maintenance: do not stop both at once.", other.node_id));
    }
    check.is_safe = check.blockers.is_empty() && check.outages.is_empty();
    check
}

fn check_metadata(cluster: Cluster<'_>, node: i32, check: &mut RestartCheck) {
    let metadata = metadata_partition(cluster);
    let effect = match metadata.replicas.is_empty() {
        true if cluster.image.brokers().count() == 1 => Effect::Unavailable,
        true => Effect::Leaderless,
        false => effect(cluster, &metadata, Some(&cluster.observed.metadata), 1, node),
    };
    match effect {
        Effect::None => {}
        Effect::Unavailable | Effect::RejectsWrites => check.outages.push(format!(
            "The metadata has fewer than three voters: topics and settings cannot change while broker {node} is down."
        )),
        Effect::Leaderless => check.blockers.push("The metadata has no leader.".to_owned()),
        Effect::Moving => check.blockers.push("The voters of the metadata are changing.".to_owned()),
        Effect::OutOfSync(nodes) => {
            check.blockers.push(format!("The metadata would lose its majority: {}.", awaited(cluster, nodes)));
        }
    }
}

fn check_partitions(cluster: Cluster<'_>, node: i32, check: &mut RestartCheck) {
    let mut tally = Tally::default();
    for topic in cluster.image.topics() {
        let min_insync_replicas = min_insync_replicas(cluster, topic);
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, it)| it.replica_on(node).is_some()) {
            let observed = cluster.observed.partitions.get(&(topic.id, index));
            match effect(cluster, partition, observed, min_insync_replicas, node) {
                Effect::None => {}
                Effect::Unavailable => tally.unavailable += 1,
                Effect::RejectsWrites => tally.rejects_writes += 1,
                Effect::Leaderless => tally.leaderless += 1,
                Effect::Moving => tally.moving += 1,
                Effect::OutOfSync(nodes) => {
                    tally.out_of_sync += 1;
                    tally.awaited_brokers.extend(nodes);
                }
            }
        }
    }
    if tally.leaderless > 0 {
        check.blockers.push(format!("{} without a leader.", subject(tally.leaderless, "partition")));
    }
    if tally.out_of_sync > 0 {
        let (partitions, cause) = (counted(tally.out_of_sync, "partition"), awaited(cluster, tally.awaited_brokers));
        check.blockers.push(format!("{partitions} would have too few in-sync replicas: {cause}."));
    }
    if tally.moving > 0 {
        let remedy = match cluster.settings.is_balancing_enabled {
            true => " `leat cluster balance off --execute` keeps the balancer from starting more.",
            false => "",
        };
        check
            .blockers
            .push(format!("{} moving; see `leat cluster moves`.{remedy}", subject(tally.moving, "partition")));
    }
    if tally.unavailable > 0 {
        let partitions = counted(tally.unavailable, "partition");
        check.outages.push(format!("{partitions} with fewer than three replicas will be offline while it is down."));
    }
    if tally.rejects_writes > 0 {
        let partitions = counted(tally.rejects_writes, "partition");
        check.outages.push(format!(
            "{partitions} will reject writes with acks=all while it is down: min.insync.replicas needs every replica."
        ));
    }
}

/// During a move, the old and the new replicas may both be needed.
fn effect(
    cluster: Cluster<'_>,
    partition: &Partition,
    observed: Option<&PartitionObservation>,
    min_insync_replicas: usize,
    node: i32,
) -> Effect {
    let target = &partition.replicas[..];
    let original = partition.reassignment.as_ref().map_or(target, |reassignment| &reassignment.original);
    if partition.reassignment.is_none() && matches!(target, [only] if only.node_id == node) {
        return Effect::Unavailable;
    }
    let Some(observed) = observed.filter(|observed| observed.leader.is_some()) else { return Effect::Leaderless };
    let counts = |replica: &Replica| {
        let is_writable = cluster.observed.brokers.get(&replica.node_id).is_some_and(|broker| broker.is_writable);
        is_writable && observed.in_sync.contains(&replica.node_id)
    };
    let others = |replicas: &[Replica]| replicas.iter().filter(|replica| replica.node_id != node).count();
    let shortfall = |replicas: &[Replica]| {
        let missing = replicas.iter().filter(|replica| replica.node_id != node && !counts(replica));
        let missing: Vec<i32> = missing.map(|replica| replica.node_id).collect();
        let dispensable = others(replicas).saturating_sub(write_quorum(replicas.len(), min_insync_replicas));
        (missing.len() > dispensable).then_some(missing)
    };
    let outage = |replicas: &[Replica]| match others(replicas) {
        count if count < majority(replicas.len()) => Effect::Unavailable,
        count if count < write_quorum(replicas.len(), min_insync_replicas) => Effect::RejectsWrites,
        _ => Effect::None,
    };
    if let Some(missing) = shortfall(original) {
        return Effect::OutOfSync(missing);
    }
    // After a move was changed or cancelled, the voters may still be those of its earlier target.
    let has_unknown_voters =
        partition.recovery.is_some() || partition.removing().iter().any(|replica| !original.contains(replica));
    let ends_with_move = outage(original) != Effect::None && outage(original) != outage(target);
    if has_unknown_voters || ends_with_move || shortfall(target).is_some() {
        return Effect::Moving;
    }
    outage(target)
}

/// Why the replicas on these brokers do not count.
fn awaited(cluster: Cluster<'_>, nodes: impl IntoIterator<Item = i32>) -> String {
    let cause = |node: i32| match cluster.observed.brokers.get(&node) {
        None => "is down",
        Some(broker) if !broker.is_writable => "is stalled or cannot write to its disk",
        Some(broker) if !broker.has_reported => "has not confirmed that it is in sync",
        Some(_) => "has not caught up",
    };
    nodes.into_iter().map(|node| format!("{} {}", brokers([node]), cause(node))).collect::<Vec<_>>().join(", ")
}
