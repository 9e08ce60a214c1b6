//! The risks of a set of moves. Each is one warning, however many partitions it concerns.

use std::collections::BTreeSet;

use leat_cluster_api::Plan;
use leat_metadata::record::BrokerMode;

use super::effect::{self, ReplicaMove};
use super::selection::{is_alive, min_insync_replicas};
use super::{broker_list, count};
use crate::Cluster;

/// The plan of these moves, with their warnings.
pub(super) fn plan_with_warnings(cluster: Cluster<'_>, summary: String, moves: &[ReplicaMove<'_>]) -> Plan {
    let mut plan = effect::of_moves(cluster, summary, moves);
    plan.warnings.extend(partition_warnings(cluster, moves));
    plan.warnings.extend(target_warnings(cluster, moves));
    plan.warnings.extend(disk_warnings(cluster, &plan));
    plan
}

fn partition_warnings(cluster: Cluster<'_>, moves: &[ReplicaMove<'_>]) -> Vec<String> {
    let racks = |nodes: &[i32]| {
        let rack = |node: &i32| cluster.image.broker(*node).and_then(|broker| broker.rack.as_deref());
        nodes.iter().map(rack).collect::<BTreeSet<_>>().len()
    };
    let mut warnings = Vec::new();
    let mut warn = |concerns: &dyn Fn(&ReplicaMove<'_>, &[i32]) -> bool, risk: &str| {
        let number = moves.iter().filter(|it| concerns(it, &it.source.nodes())).count();
        if number > 0 {
            warnings.push(format!("{} {risk}", count(number, "partition")));
        }
    };
    warn(&|it, from| it.to.len() == 1 && from.len() > 1, "will have one replica: its data is lost with that disk.");
    warn(
        &|it, from| it.to.len() == 2 && from.len() != 2,
        "will have two replicas. A write needs both, so it fails while either broker is down; three replicas \
         tolerate that.",
    );
    warn(
        &|it, from| it.to.len() < from.len() && it.to.len() < min_insync_replicas(cluster, it.source.topic),
        "will have fewer replicas than min.insync.replicas.",
    );
    warn(
        &|it, from| racks(&it.to) < racks(from).min(it.to.len()),
        "will span fewer racks, so the loss of one rack takes more replicas.",
    );
    warn(
        &|it, _| it.source.leader(cluster).is_none(),
        "cannot move before a leader is elected. If the brokers are lost for good, run `leat topic recover`.",
    );
    warnings
}

fn target_warnings(cluster: Cluster<'_>, moves: &[ReplicaMove<'_>]) -> Vec<String> {
    let targets: BTreeSet<i32> = moves.iter().flat_map(|it| it.to.iter().copied()).collect();
    let receivers: BTreeSet<i32> = moves.iter().flat_map(ReplicaMove::added).collect();
    let observed = |node: i32| cluster.observed.brokers.get(&node);
    let mut warnings = Vec::new();
    let mut warn = |nodes: &BTreeSet<i32>, concerns: &dyn Fn(i32) -> bool, state: &str, risk: &str| {
        let nodes: Vec<i32> = nodes.iter().copied().filter(|node| concerns(*node)).collect();
        if !nodes.is_empty() {
            let verb = if nodes.len() == 1 { "is" } else { "are" };
            warnings.push(format!("The target {} {verb} {state}: {risk}", broker_list(nodes)));
        }
    };
    let waits = "a move waits until its new replicas have caught up.";
    warn(&targets, &|node| !is_alive(cluster, node), "down", waits);
    warn(&receivers, &|node| observed(node).is_some_and(|broker| !broker.is_writable), "unable to write", waits);
    warn(&receivers, &|node| cluster.image.broker_mode(node) == BrokerMode::Maintenance, "in maintenance", waits);
    warn(
        &receivers,
        &|node| observed(node).is_some_and(|broker| !broker.has_reported),
        "not reporting disk use",
        "check that the replicas fit.",
    );
    warnings
}

fn disk_warnings(cluster: Cluster<'_>, plan: &Plan) -> Vec<String> {
    let high_percent = cluster.settings.disk_high_percent;
    let growing = plan.brokers.iter().filter(|load| load.bytes_after > load.bytes_before);
    let warnings = growing.filter_map(|load| {
        let disk = cluster.observed.brokers.get(&load.id)?.disk?;
        let used = u128::from(disk.total_bytes.saturating_sub(disk.free_bytes));
        let used_after = used + u128::from(load.bytes_after - load.bytes_before);
        let percent = (used_after * 100).checked_div(u128::from(disk.total_bytes))?;
        (used_after * 100 > u128::from(disk.total_bytes) * u128::from(high_percent)).then(|| {
            format!(
                "The disk of broker {} will be {percent} % full; leat.balancer.disk.high.percent is {high_percent}.",
                load.id
            )
        })
    });
    warnings.collect()
}
