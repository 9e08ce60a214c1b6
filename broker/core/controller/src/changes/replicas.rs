//! Changes of the replicas of selected partitions: moves, the replication factor, cancellations and
//! pins.

use std::collections::BTreeSet;

use leat_cluster_api::{Assignment, Plan};
use leat_metadata::record::{PartitionReassigned, PartitionsPinned, Placement};
use leat_metadata::{ApiError, Kind, Record, Topic};
use leat_protocol::ErrorCode;

use super::effect::ReplicaMove;
use super::selection::{self, TopicPartition, is_decommissioning};
use super::warnings::plan_with_warnings;
use super::{PlannedChange, broker_list, check_size, count, invalid};
use crate::planner::{self, Evacuation};
use crate::{Cluster, PartitionId};

pub(super) fn reassign(cluster: Cluster<'_>, assignments: &[Assignment]) -> Result<PlannedChange, ApiError> {
    if assignments.is_empty() {
        return Err(invalid("There are no assignments: list at least one partition with its replicas."));
    }
    check_size(assignments.len())?;
    let (mut seen, mut moves, mut unmoved) = (BTreeSet::new(), Vec::new(), Vec::new());
    for Assignment { topic, partition, replicas } in assignments {
        let topic = selection::find_topic(cluster.image, topic)?;
        let source = selection::find_new_partition(topic, *partition, &mut seen)?;
        if source.nodes() == *replicas {
            unmoved.push(source);
            continue;
        }
        selection::check_targets(cluster.image, replicas)
            .and_then(|()| check_shrink(cluster, topic, source.partition.replicas.len(), replicas.len()))
            .map_err(|error| ApiError::new(error.code, format!("{}-{partition}: {error}", topic.name)))?;
        moves.push(ReplicaMove { source, to: replicas.clone() });
    }
    place_manually(cluster, &moves, &unmoved)
}

pub(super) fn relocate(
    cluster: Cluster<'_>,
    selected: &[TopicPartition<'_>],
    from: &[i32],
    to: &[i32],
) -> Result<PlannedChange, ApiError> {
    if from.is_empty() && to.is_empty() {
        return Err(invalid("A move needs the brokers to move replicas from, those to move them to, or both."));
    }
    selection::check_brokers(cluster.image, from)?;
    selection::check_targets(cluster.image, to)?;
    if let Some(node) = from.iter().find(|node| to.contains(node)) {
        return Err(invalid(format!("Broker {node} is both a source and a target: remove it from one list.")));
    }
    let all_brokers = cluster.image.brokers().map(|broker| broker.node_id);
    let others: Vec<i32> = all_brokers.filter(|node| !to.contains(node)).collect();
    let partitions: Vec<PartitionId> = selected.iter().map(TopicPartition::id).collect();
    let evacuation = Evacuation {
        partitions: Some(&partitions),
        from: if from.is_empty() { &others } else { from },
        to,
        allows_fewer_replicas: false,
    };
    let moves = ReplicaMove::from_planner(cluster, planner::evacuate(cluster, evacuation)?);
    // Otherwise the balancer would move partitions away that happen to be on the targets already.
    let is_on_targets = |it: &TopicPartition<'_>| from.is_empty() && it.nodes().iter().all(|node| to.contains(node));
    let unmoved: Vec<_> = selected.iter().copied().filter(is_on_targets).collect();
    place_manually(cluster, &moves, &unmoved)
}

/// Moves and pins partitions, and pins those that are already in place.
fn place_manually(
    cluster: Cluster<'_>,
    moves: &[ReplicaMove<'_>],
    unmoved: &[TopicPartition<'_>],
) -> Result<PlannedChange, ApiError> {
    let unpinned: Vec<_> = unmoved.iter().copied().filter(|it| !it.partition.is_pinned).collect();
    let moved = count(moves.len(), "partition");
    let summary = match (moves.len(), unpinned.len()) {
        (0, 0) => return Ok(PlannedChange::unchanged("The replicas are already there, or moving there.")),
        (0, pins) => format!("Pin {}; no replica has to move.", count(pins, "partition")),
        (_, 0) => format!("Move and pin {moved}."),
        (_, pins) => format!("Move and pin {moved}, and pin {pins} more in place."),
    };
    let mut records = move_records(cluster, moves, Placement::manual)?;
    records.extend(pin_records(&unpinned, true));
    Ok(PlannedChange::new(plan_with_warnings(cluster, summary, moves), records))
}

pub(super) fn set_replication_factor(
    cluster: Cluster<'_>,
    name: &str,
    factor: usize,
) -> Result<PlannedChange, ApiError> {
    let topic = selection::find_topic(cluster.image, name)?;
    let replicas = count(factor, "replica");
    if topic.partitions.iter().all(|partition| partition.replicas.len() == factor) {
        return Ok(PlannedChange::unchanged(format!("Each partition of '{name}' already has {replicas}.")));
    }
    let brokers = selection::remaining_brokers(cluster.image).count();
    if factor > brokers {
        let message = format!(
            "A replication factor of {factor} needs as many brokers, and the cluster has {} in service: add \
             brokers, or choose at most {brokers}.",
            count(brokers, "broker")
        );
        return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
    }
    let largest = topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0);
    check_shrink(cluster, topic, largest, factor)?;
    let moves = ReplicaMove::from_planner(cluster, planner::resize(cluster, topic, factor)?);
    let summary = format!("Give {} of '{name}' {replicas}.", count(moves.len(), "partition"));
    let mut plan = plan_with_warnings(cluster, summary, &moves);
    if topic.is_internal() && factor < largest {
        let warning = "The cluster adds replicas to an internal topic again, up to its configured replication factor.";
        plan.warnings.push(warning.to_owned());
    }
    Ok(PlannedChange::new(plan, move_records(cluster, &moves, Placement::new)?))
}

/// Checks that a partition keeps enough replicas.
fn check_shrink(cluster: Cluster<'_>, topic: &Topic, before: usize, after: usize) -> Result<(), ApiError> {
    let required = selection::min_insync_replicas(cluster, topic);
    let message = if after == 0 {
        "A partition needs at least one replica.".to_owned()
    } else if after < before && after < required {
        format!(
            "A replication factor of {after} is below min.insync.replicas={required} of '{}': lower that first.",
            topic.name
        )
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message))
}

fn move_records(
    cluster: Cluster<'_>,
    moves: &[ReplicaMove<'_>],
    place: impl Fn(Vec<i32>) -> Placement,
) -> Result<Vec<Record>, ApiError> {
    if let Some(ReplicaMove { source, .. }) = moves.iter().find(|it| it.source.partition.recovery.is_some()) {
        let name = cluster.partition_name(source.id());
        let message = format!("Partition {name} is being recovered: try again when it has a leader.");
        return Err(ApiError::new(ErrorCode::REASSIGNMENT_IN_PROGRESS, message));
    }
    Ok(moves.iter().map(|it| reassigned(&it.source, Some(place(it.to.clone())))).collect())
}

/// The record that moves a partition or, without a target, cancels its move.
pub(super) fn reassigned(source: &TopicPartition<'_>, target: Option<Placement>) -> Record {
    let topic_id = source.topic.id.as_bytes().to_vec();
    Kind::PartitionReassigned(PartitionReassigned { topic_id, partition: source.index, target }).into()
}

pub(super) fn cancel_moves(cluster: Cluster<'_>, selected: &[TopicPartition<'_>]) -> PlannedChange {
    let revert = |source: &TopicPartition<'_>| source.original_nodes();
    let moves: Vec<_> = selected.iter().filter_map(|it| Some(ReplicaMove { source: *it, to: revert(it)? })).collect();
    if moves.is_empty() {
        return PlannedChange::unchanged("There is no move to cancel.");
    }
    let mut plan = plan_with_warnings(cluster, format!("Cancel {}.", count(moves.len(), "move")), &moves);
    let targets = moves.iter().flat_map(|it| it.to.iter().copied());
    let decommissioning: BTreeSet<i32> = targets.filter(|node| is_decommissioning(cluster.image, *node)).collect();
    if let Some(first) = decommissioning.first() {
        plan.warnings.push(format!(
            "The decommissioning of {} will start moves again; `leat cluster decommission {first} --cancel` stops it.",
            broker_list(decommissioning.iter().copied())
        ));
    }
    let stays_pinned = |it: &ReplicaMove<'_>| it.source.partition.reassignment.as_ref().is_some_and(|it| it.was_pinned);
    if cluster.settings.is_balancing_enabled && !moves.iter().all(stays_pinned) {
        let warning =
            "The balancer may move these partitions again; `leat cluster pin` or `leat cluster balance off` stops it.";
        plan.warnings.push(warning.to_owned());
    }
    PlannedChange::new(plan, moves.iter().map(|it| reassigned(&it.source, None)).collect())
}

pub(super) fn pin(selected: &[TopicPartition<'_>], is_pinned: bool) -> Result<PlannedChange, ApiError> {
    let differs = |it: &TopicPartition<'_>| {
        let after_cancellation = it.partition.reassignment.as_ref().map(|reassignment| reassignment.was_pinned);
        it.partition.is_pinned != is_pinned || after_cancellation == Some(!is_pinned)
    };
    let changed: Vec<_> = selected.iter().copied().filter(differs).collect();
    let partitions = count(changed.len(), "partition");
    let summary = match (changed.is_empty(), is_pinned) {
        (true, true) => "The partitions are already pinned.".to_owned(),
        (true, false) => "None of the partitions is pinned.".to_owned(),
        (false, true) => format!("Pin {partitions}, which the balancer then leaves alone."),
        (false, false) => format!("Unpin {partitions}, which the balancer can then move."),
    };
    Ok(PlannedChange::new(Plan { summary, ..Plan::default() }, pin_records(&changed, is_pinned)))
}

/// One record for each topic.
fn pin_records(partitions: &[TopicPartition<'_>], is_pinned: bool) -> Vec<Record> {
    let mut ids: Vec<PartitionId> = partitions.iter().map(TopicPartition::id).collect();
    ids.sort_unstable();
    let record = |ids: &[PartitionId]| {
        let (topic_id, partitions) = (ids[0].0.as_bytes().to_vec(), ids.iter().map(|(_, index)| *index).collect());
        Kind::PartitionsPinned(PartitionsPinned { topic_id, partitions, is_pinned }).into()
    };
    ids.chunk_by(|left, right| left.0 == right.0).map(record).collect()
}
