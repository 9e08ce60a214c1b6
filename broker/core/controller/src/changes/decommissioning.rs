//! Starts and cancels the decommissioning of a broker. Its start is one record: the controller
//! derives the moves, a few at a time, so the plan is a forecast.

use leat_metadata::record::{BrokerMode, BrokerModeChanged};
use leat_metadata::{ApiError, Kind};

use super::effect::ReplicaMove;
use super::leaders::{activation, mode_change};
use super::replicas::reassigned;
use super::selection::{self, TopicPartition, all_partitions, is_alive, is_decommissioning};
use super::warnings::plan_with_warnings;
use super::{PlannedChange, broker_list, conflict, count};
use crate::Cluster;
use crate::planner::{self, Evacuation};

pub(super) fn start(cluster: Cluster<'_>, node: i32, allows_fewer_replicas: bool) -> Result<PlannedChange, ApiError> {
    let image = cluster.image;
    if selection::is_removed(image, node) {
        return Ok(PlannedChange::unchanged(format!("Broker {node} has already been removed.")));
    }
    selection::check_broker(image, node)?;
    let hosted: Vec<_> = all_partitions(image).filter(|source| source.partition.replica_on(node).is_some()).collect();
    let replicas = count(hosted.len(), "replica");
    let running = image.inactive_brokers().find(|it| it.node_id == node && is_decommissioning(image, node));
    if running.is_some_and(|running| running.allows_fewer_replicas || !allows_fewer_replicas) {
        let summary = format!("Broker {node} is already being decommissioned, and has {replicas} left.");
        return Ok(PlannedChange::unchanged(summary));
    }

    let remaining: Vec<i32> = selection::remaining_brokers(image).filter(|other| *other != node).collect();
    if remaining.is_empty() {
        return Err(conflict(format!("Broker {node} is the last broker in service: add another broker first.")));
    }
    if !allows_fewer_replicas {
        check_broker_count(cluster, node, remaining.len())?;
    }
    check_only_replicas(cluster, node, &hosted)?;
    let voters = check_metadata_majority(cluster, node, &remaining)?;

    let moves = forecast(cluster, node, &hosted, &remaining)?;
    let summary = format!("Move {replicas} off broker {node}, and then remove it from the cluster.");
    let mut plan = plan_with_warnings(cluster, summary, &moves);
    if image.pinned_voters().contains(&node) {
        plan.warnings
            .push(format!("Broker {node} is a pinned voter: after its removal, the cluster chooses the voters."));
    }
    if let [voter] = voters[..] {
        plan.warnings.push(format!("Broker {voter} will be the only metadata voter: nothing can change without it."));
    }
    plan.warnings.push(format!(
        "Once broker {node} is empty, its removal cannot be undone, and its node id cannot be used again."
    ));
    let initial_replicas = hosted.len() as u64;
    let started = BrokerModeChanged { initial_replicas, ..mode_change(cluster, node, BrokerMode::Decommissioning) };
    let record = BrokerModeChanged { allows_fewer_replicas, ..running.copied().unwrap_or(started) };
    Ok(PlannedChange::new(plan, vec![Kind::BrokerModeChanged(record).into()]))
}

/// The moves of the broker's partitions, off all brokers that are leaving.
fn forecast<'a>(
    cluster: Cluster<'a>,
    node: i32,
    hosted: &[TopicPartition<'_>],
    remaining: &[i32],
) -> Result<Vec<ReplicaMove<'a>>, ApiError> {
    let brokers = cluster.image.brokers().map(|broker| broker.node_id);
    let from: Vec<i32> = brokers.filter(|other| !remaining.contains(other)).collect();
    let partitions: Vec<_> = hosted.iter().filter(|it| it.nodes().contains(&node)).map(TopicPartition::id).collect();
    // The caller has checked the number of brokers. Those in maintenance count, as they will return.
    let evacuation =
        Evacuation { partitions: Some(&partitions), from: &from, to: remaining, allows_fewer_replicas: true };
    Ok(ReplicaMove::from_planner(cluster, planner::evacuate(cluster, evacuation)?))
}

/// Checks that each partition still fits, unless an earlier decommissioning lets it shrink.
fn check_broker_count(cluster: Cluster<'_>, node: i32, remaining: usize) -> Result<(), ApiError> {
    let can_drop = |other: i32| {
        other != node && cluster.image.inactive_brokers().any(|it| it.node_id == other && it.allows_fewer_replicas)
    };
    let required = |source: &TopicPartition<'_>| source.nodes().into_iter().filter(|other| !can_drop(*other)).count();
    let mut too_large = all_partitions(cluster.image).filter(|source| required(source) > remaining);
    let Some(first) = too_large.next() else { return Ok(()) };
    Err(conflict(format!(
        "Without broker {node}, {} would remain: too few for the replicas of {}, such as the {} of {}. Add a \
         broker, lower the replication factor, or use --allow-fewer-replicas.",
        count(remaining, "broker"),
        count(1 + too_large.count(), "partition"),
        first.partition.replicas.len(),
        cluster.partition_name(first.id()),
    )))
}

/// Checks that a broker that is down has no data that exists nowhere else.
fn check_only_replicas(cluster: Cluster<'_>, node: i32, hosted: &[TopicPartition<'_>]) -> Result<(), ApiError> {
    let is_only_replica = |source: &&TopicPartition<'_>| {
        let partition = source.partition;
        let holders = partition.reassignment.as_ref().map_or(&partition.replicas, |it| &it.original);
        selection::nodes(holders) == [node] && source.leader(cluster).is_none()
    };
    let mut stranded = hosted.iter().filter(is_only_replica);
    let Some(first) = stranded.next().filter(|_| !is_alive(cluster, node)) else { return Ok(()) };
    Err(conflict(format!(
        "Broker {node} is down and has the only replica of {}, such as {}. Start it or, to give up that data, \
         delete the topics or run `leat topic recover --allow-empty`.",
        count(1 + stranded.count(), "partition"),
        cluster.partition_name(first.id()),
    )))
}

/// Checks that a majority of the future metadata voters is alive, and returns them.
fn check_metadata_majority(cluster: Cluster<'_>, node: i32, remaining: &[i32]) -> Result<Vec<i32>, ApiError> {
    let mut members = crate::health::metadata_partition(cluster).nodes();
    members.retain(|member| remaining.contains(member));
    let voters = cluster.image.voters_among(&members);
    let down: Vec<i32> = voters.iter().copied().filter(|voter| !is_alive(cluster, *voter)).collect();
    if down.is_empty() || down.len() * 2 < voters.len() {
        return Ok(voters);
    }
    Err(conflict(format!(
        "Without broker {node} the metadata would have no live majority: first start or decommission {}.",
        broker_list(down)
    )))
}

pub(super) fn cancel(cluster: Cluster<'_>, node: i32) -> Result<PlannedChange, ApiError> {
    let image = cluster.image;
    if selection::is_removed(image, node) {
        return Err(conflict(format!(
            "Broker {node} has already been removed, which cannot be undone: add a broker with a new node id."
        )));
    }
    selection::check_broker(image, node)?;
    if !is_decommissioning(image, node) {
        return Ok(PlannedChange::unchanged(format!("Broker {node} is not being decommissioned.")));
    }
    let moves: Vec<_> = all_partitions(image)
        .filter_map(|source| Some(ReplicaMove { to: source.original_nodes()?, source }))
        .filter(|it| it.to.contains(&node) && !it.source.nodes().contains(&node))
        .collect();
    let summary = format!("Return broker {node} to service, and cancel {} off it.", count(moves.len(), "move"));
    let mut plan = plan_with_warnings(cluster, summary, &moves);
    if !cluster.settings.is_balancing_enabled {
        let warning = "Replicas that have already moved do not return, unless you run `leat cluster balance on`.";
        plan.warnings.push(warning.to_owned());
    }
    let cancellations = moves.iter().map(|it| reassigned(&it.source, None));
    Ok(PlannedChange::new(plan, [activation(cluster, node)].into_iter().chain(cancellations).collect()))
}
