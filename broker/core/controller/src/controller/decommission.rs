//! Moves all replicas off the brokers that are being decommissioned, and then unregisters them.

use std::collections::BTreeSet;

use leat_metadata::record::{BrokerMode, BrokerUnregistered, Kind, MetadataReplica};
use leat_metadata::{Image, Record};

use super::moves::{self, Moves, Purpose, Slots};
use super::stability::Stability;
use crate::planner::{self, Evacuation, Move};
use crate::{Cluster, PartitionId, PartitionObservation};

/// The most moves in progress that one step gives another target.
const RETARGETS_MAX: usize = 100;

/// The most partitions that one step plans. It starts only a few of them.
const CANDIDATES_MAX: usize = 1000;

/// The brokers that are being decommissioned.
pub(super) fn brokers(image: &Image) -> impl Iterator<Item = i32> {
    image.inactive_brokers().filter(|broker| broker.mode() == BrokerMode::Decommissioning).map(|broker| broker.node_id)
}

/// Returns the next records, and takes the slots that they need. A step that starts nothing advances
/// `cursor`, so that partitions that cannot move do not hold up the others.
pub(super) fn step(
    cluster: Cluster<'_>,
    moves: &Moves,
    stability: &Stability,
    cursor: &mut usize,
    slots: &mut Slots,
) -> Vec<Record> {
    let leaving: Vec<i32> = brokers(cluster.image).collect();
    // Alone, because it invalidates the preconditions of the records after it.
    if let Some(record) = unregistration(cluster, &leaving) {
        return vec![record];
    }
    let can_move = |id: &PartitionId| {
        moves::has_leader(cluster, *id) && moves::partition(cluster.image, *id).is_some_and(|it| it.recovery.is_none())
    };

    // A move to a lost broker has given up its slot, and needs one again.
    let is_lost = |node: &i32| stability.is_lost(cluster, *node);
    let stuck = moves.with_purpose(Purpose::Evacuation).filter(|(_, it)| it.added().any(|node| is_lost(&node)));
    let stuck: Vec<PartitionId> = stuck.map(|(id, _)| id).filter(can_move).collect();
    let mut planned = Vec::new();
    if !stuck.is_empty() && slots.moves > 0 {
        let nodes = cluster.image.brokers().map(|broker| broker.node_id);
        let from: Vec<i32> = nodes.filter(|node| is_lost(node) || leaving.contains(node)).collect();
        planned.extend(plan(cluster, stability, &stuck, &from).into_iter().take(slots.moves));
        slots.moves -= planned.len();
    }

    // A partition that is being copied already adds no load by changing its target.
    let stuck = BTreeSet::from_iter(stuck);
    let is_retarget = |id: PartitionId| {
        let partition = moves::partition(cluster.image, id);
        moves.is_copying(id) && partition.is_some_and(|it| it.adding().any(|added| leaving.contains(&added.node_id)))
    };
    let has_slot = |id| if moves::is_nearly_empty(cluster, id) { slots.cheap_moves > 0 } else { slots.moves > 0 };
    let is_candidate = |id: &PartitionId| (has_slot(*id) || is_retarget(*id)) && !stuck.contains(id) && can_move(id);
    let (before, after) = moves.to_evacuate().split_at(*cursor % moves.to_evacuate().len().max(1));
    let (mut candidates, mut scanned_count) = (Vec::new(), 0);
    for id in after.iter().chain(before) {
        if candidates.len() == CANDIDATES_MAX {
            break;
        }
        scanned_count += 1;
        candidates.extend(Some(*id).filter(is_candidate));
    }
    let mut retargets = RETARGETS_MAX;
    for next in plan(cluster, stability, &candidates, &leaving) {
        let free = match next.partition {
            id if is_retarget(id) => &mut retargets,
            id if moves::is_nearly_empty(cluster, id) => &mut slots.cheap_moves,
            _ => &mut slots.moves,
        };
        if *free > 0 {
            *free -= 1;
            planned.push(next);
        }
    }
    if planned.is_empty() {
        *cursor = before.len() + scanned_count;
    }
    planned.into_iter().map(|it| moves::record(cluster.image, it.partition, Some(it.to))).collect()
}

/// The moves off `from` that can start now.
fn plan(cluster: Cluster<'_>, stability: &Stability, partitions: &[PartitionId], from: &[i32]) -> Vec<Move> {
    if partitions.is_empty() {
        return Vec::new();
    }
    let image = cluster.image;
    // The planner may always drop replicas, so that one partition without a place does not fail
    // the plan of the others. Such a move starts only if the operator has allowed it, and never
    // because a broker is unavailable for the moment.
    let is_drop_allowed =
        image.inactive_brokers().any(|it| it.mode() == BrokerMode::Decommissioning && it.allows_fewer_replicas);
    let remaining_count = image.brokers().count() - brokers(image).count();
    let has_reported = |node| cluster.observed.brokers.get(&node).is_some_and(|it| it.has_reported);
    let awaited_racks = awaited_racks(cluster, stability, from);
    let can_start = |planned: &Move| {
        (planned.to.len() >= planned.from.len() || is_drop_allowed && planned.to.len() >= remaining_count)
            && !planned.to.iter().any(|node| from.contains(node))
            && moves::added(&planned.from, &planned.to)
                .all(|node| moves::is_writable(cluster, node) && has_reported(node))
            && !gives_up_rack(image, planned, &awaited_racks)
    };
    // The plan fails if one partition fits on no disk. The smaller ones can still move.
    let mut by_size = partitions.to_vec();
    by_size.sort_by_cached_key(|id| cluster.observed.partitions.get(id).map_or(0, PartitionObservation::bytes));
    let mut counts = std::iter::successors(Some(by_size.len()), |count| (*count > 1).then_some(count / 2));
    let evacuate = |count: usize| {
        let evacuation = Evacuation { partitions: Some(&by_size[..count]), from, to: &[], allows_fewer_replicas: true };
        planner::evacuate(cluster, evacuation).ok()
    };
    counts.find_map(evacuate).unwrap_or_default().into_iter().filter(can_start).collect()
}

/// The racks of the remaining brokers that cannot take a replica now, but are expected back.
fn awaited_racks<'a>(cluster: Cluster<'a>, stability: &Stability, from: &[i32]) -> BTreeSet<Option<&'a str>> {
    let is_awaited = |node: i32| match cluster.image.broker_mode(node) {
        BrokerMode::Active => !cluster.observed.brokers.contains_key(&node) && !stability.is_lost(cluster, node),
        BrokerMode::Maintenance => true,
        BrokerMode::Decommissioning => false,
    };
    let awaited = cluster.image.brokers().filter(|it| !from.contains(&it.node_id) && is_awaited(it.node_id));
    awaited.map(|broker| broker.rack.as_deref()).collect()
}

/// Whether a move leaves its partition on fewer racks, which waiting would prevent. Nothing would
/// undo that for a pinned partition, or while balancing is off.
fn gives_up_rack(image: &Image, planned: &Move, awaited_racks: &BTreeSet<Option<&str>>) -> bool {
    let racks = |nodes: &[i32]| -> BTreeSet<Option<&str>> {
        nodes.iter().filter_map(|node| image.broker(*node)).map(|broker| broker.rack.as_deref()).collect()
    };
    let (before, after) = (racks(&planned.from), racks(&planned.to));
    after.len() < before.len().min(planned.to.len()) && !awaited_racks.is_subset(&after)
}

/// Unregisters one broker that holds nothing any more, once the last change of voters is complete.
fn unregistration(cluster: Cluster<'_>, leaving: &[i32]) -> Option<Record> {
    let Cluster { image, observed, .. } = cluster;
    if leaving.is_empty() || image.metadata().reassignment.is_some() {
        return None;
    }
    let is_alive = |node: i32| observed.brokers.contains_key(&node);
    let mut empty = leaving.to_vec();
    for partition in image.topics().flat_map(|topic| &topic.partitions) {
        empty.retain(|node| partition.replica_on(*node).is_none());
        if empty.is_empty() {
            return None;
        }
    }
    // Brokers that are down go first, since the others may be needed for a majority until then.
    empty.sort_by_key(|node| is_alive(*node));
    let record = |node| plan_unregistration(image, observed.initial_voters.clone(), node, is_alive).ok();
    empty.into_iter().find_map(record)?.kind.map(|kind| image.conditional(kind))
}

/// The record that unregisters a broker.
///
/// # Errors
/// The remaining metadata voters would have no live majority. The change cannot be undone.
pub fn plan_unregistration(
    image: &Image,
    initial_voters: Vec<MetadataReplica>,
    node_id: i32,
    is_alive: impl Fn(i32) -> bool,
) -> Result<Record, NoLiveMajority> {
    let record = Record::from(Kind::BrokerUnregistered(BrokerUnregistered { node_id, initial_voters }));
    let mut image_after = image.clone();
    // If this image rejects the record, return it anyway: the image may be stale, and the record is
    // checked again when it is applied.
    if image_after.apply(&record).is_ok() {
        let voters = image_after.metadata().replicas.iter().map(|replica| replica.node_id);
        let (up, down): (Vec<i32>, Vec<i32>) = voters.partition(|node| is_alive(*node));
        if up.len() <= down.len() {
            return Err(NoLiveMajority { node_id, down });
        }
    }
    Ok(record)
}

/// Why a broker cannot be unregistered.
#[derive(Debug, thiserror::Error)]
#[error(
    "Without broker {node_id} the metadata would have no live majority: brokers {down:?} are down. Start them, or \
     unregister them first."
)]
pub struct NoLiveMajority {
    node_id: i32,
    down: Vec<i32>,
}
