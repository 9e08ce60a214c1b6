//! Adds and drops replicas for an operator's change. The largest partitions choose first, so that
//! the small ones even out what remains.

use std::collections::BTreeSet;

use leat_metadata::record::BrokerMode;
use leat_metadata::{ApiError, Topic};
use leat_protocol::ErrorCode;

use super::layout::Layout;
use super::potential::{BYTE_BAND, topic_change};
use super::shares::Shares;
use super::{Evacuation, Move};
use crate::Cluster;

/// Whether a broker can take a replica, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Availability {
    Ready,
    /// It is in maintenance, or an operator has emptied it.
    Reserved,
    /// It is down, or its disk rejects writes. A move to it waits.
    Unavailable,
    Excluded,
}

struct Assignment<'a> {
    cluster: Cluster<'a>,
    layout: Layout,
    shares: Shares,
    /// By broker.
    availability: Vec<Availability>,
}

pub(super) fn evacuate(cluster: Cluster<'_>, evacuation: Evacuation<'_>) -> Result<Vec<Move>, ApiError> {
    let Evacuation { partitions, from, to, allows_fewer_replicas } = evacuation;
    if let Some(unknown) = to.iter().find(|&&node_id| cluster.image.broker(node_id).is_none()) {
        let message = format!("No broker with id {unknown} is registered: `leat cluster describe` lists the brokers.");
        return Err(ApiError::new(ErrorCode::BROKER_ID_NOT_REGISTERED, message));
    }
    let selected: Option<BTreeSet<_>> = partitions.map(|partitions| partitions.iter().collect());
    let mut assignment = Assignment::new(cluster, from, to);
    let is_leaving: Vec<bool> = assignment.layout.brokers.iter().map(|it| from.contains(&it.node_id)).collect();
    for index in (0..assignment.layout.partitions.len()).rev() {
        let partition = &assignment.layout.partitions[index];
        if !partition.replicas.iter().any(|&broker| is_leaving[broker])
            || selected.as_ref().is_some_and(|selected| !selected.contains(&partition.id))
        {
            continue;
        }
        let (count, loses_leader) = (partition.replicas.len(), is_leaving[partition.replicas[0]]);
        let mut replicas: Vec<usize> = partition.replicas.iter().copied().filter(|&it| !is_leaving[it]).collect();
        assignment.extend(index, &mut replicas, count)?;
        if replicas.is_empty() || (replicas.len() < count && !allows_fewer_replicas) {
            let remedy = if to.is_empty() { "add a broker" } else { "name more target brokers" };
            let alternative = if replicas.is_empty() { "" } else { ", or lower the topic's replication factor" };
            let (name, available) = (assignment.name(index), replicas.len());
            let message = format!(
                "Partition {name} has a replication factor of {count}, but {available} of the remaining brokers can \
                 hold it: {remedy}{alternative}."
            );
            return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
        }
        if loses_leader {
            assignment.choose_leader(index, &mut replicas);
        }
        assignment.layout.assign(index, replicas);
    }
    // A partition in recovery cannot move yet, and must not hold up the others.
    let mut moves = assignment.layout.moves();
    moves.sort_by_cached_key(|Move { partition: (topic, index), .. }| {
        cluster.image.topic_by_id(*topic).and_then(|topic| topic.partition(*index)).map(|it| it.recovery.is_some())
    });
    Ok(moves)
}

pub(super) fn resize(cluster: Cluster<'_>, topic: &Topic, factor: usize) -> Result<Vec<Move>, ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
    if factor == 0 {
        return invalid("A replication factor of 0 is below the minimum of 1.".to_owned());
    }
    let mut assignment = Assignment::new(cluster, &[], &[]);
    for index in (0..assignment.layout.partitions.len()).rev() {
        let partition = &assignment.layout.partitions[index];
        if partition.id.0 != topic.id {
            continue;
        }
        let mut replicas = partition.replicas.clone();
        while replicas.len() > factor {
            replicas.remove(assignment.most_dispensable(index, &replicas));
        }
        assignment.extend(index, &mut replicas, factor)?;
        if replicas.len() < factor {
            return invalid(format!(
                "A replication factor of {factor} is above the number of brokers that can hold topic '{}', which is \
                 {}: add brokers, or choose a lower factor.",
                topic.name,
                replicas.len()
            ));
        }
        assignment.layout.assign(index, replicas);
    }
    let mut moves = assignment.layout.moves();
    moves.sort_by_key(|it| it.partition);
    Ok(moves)
}

/// Ranks a broker for gaining (`sign` 1) or losing (-1) a replica of a partition; the lowest is
/// best. It compares disks, bytes, the spread of the topic, and then the remaining imbalance.
pub(super) fn preference(layout: &Layout, shares: &Shares, index: usize, broker: usize, sign: i32) -> [i64; 4] {
    /// Keeps the fractions of a rank.
    const SCALE: f64 = 1e6;
    let (partition, state) = (&layout.partitions[index], &layout.brokers[broker]);
    let added = if sign > 0 { partition.bytes as f64 } else { 0.0 };
    let is_high = !layout.are_all_disks_high && state.volume.is_some_and(|volume| volume.space(0.0) < added);
    let (overshoot, excess) = if partition.load > 0.0 {
        let excess = f64::from(sign) * shares.byte_deviation(layout, broker);
        ((excess + partition.load / shares.tolerance_bytes(broker) - BYTE_BAND).max(0.0), excess)
    } else {
        (0.0, f64::from(sign) * (state.partitions.len() as f64 - shares.replicas[broker]))
    };
    let topic = topic_change(layout, shares, partition.topic, broker, sign.into());
    [i64::from(sign) * i64::from(is_high), (overshoot * SCALE) as i64, topic, (excess * SCALE) as i64]
}

impl<'a> Assignment<'a> {
    /// `allowed` is empty for all brokers.
    fn new(cluster: Cluster<'a>, excluded: &[i32], allowed: &[i32]) -> Self {
        let layout = Layout::new(cluster);
        let availability = |broker: &super::layout::Broker| {
            let (node_id, mode) = (broker.node_id, cluster.image.broker_mode(broker.node_id));
            let is_vacated = allowed.is_empty() && broker.partitions.is_empty() && cluster.image.is_vacated(node_id);
            if excluded.contains(&node_id)
                || !(allowed.is_empty() || allowed.contains(&node_id))
                || mode == BrokerMode::Decommissioning
                || cluster.image.broker(node_id).is_none()
            {
                Availability::Excluded
            } else if !broker.is_writable {
                Availability::Unavailable
            } else if mode != BrokerMode::Active || is_vacated {
                Availability::Reserved
            } else {
                Availability::Ready
            }
        };
        let shares = Shares::new(&layout, cluster.settings, |broker| availability(broker) != Availability::Excluded);
        let availability = layout.brokers.iter().map(availability).collect();
        Assignment { cluster, layout, shares, availability }
    }

    /// Adds replicas until there are `count`, or every broker that is not excluded has one.
    fn extend(&self, index: usize, replicas: &mut Vec<usize>, count: usize) -> Result<(), ApiError> {
        let (layout, bytes) = (&self.layout, self.layout.partitions[index].bytes);
        while replicas.len() < count {
            let mut candidates: Vec<usize> =
                self.shares.members.iter().copied().filter(|broker| !replicas.contains(broker)).collect();
            let Some(best) = candidates.iter().map(|&broker| self.availability[broker]).min() else { break };
            candidates.retain(|&broker| {
                self.availability[broker] <= best.max(Availability::Reserved)
                    && layout.brokers[broker].volume.is_none_or(|volume| volume.fits(bytes))
            });
            let mut crowding = vec![0; layout.rack_count];
            replicas.iter().for_each(|&broker| crowding[layout.brokers[broker].rack] += 1);
            let class = |broker: usize| {
                (layout.lacks_tag(index, broker), self.availability[broker], crowding[layout.brokers[broker].rack])
            };
            let best = candidates.iter().map(|&broker| class(broker)).min();
            let candidates = candidates.into_iter().filter(|&broker| Some(class(broker)) == best);
            let Some(target) = candidates.min_by_key(|&broker| preference(layout, &self.shares, index, broker, 1))
            else {
                let message = format!(
                    "No broker has disk space for another replica of partition {} ({bytes} bytes): add a broker, \
                     enlarge a volume, or delete data.",
                    self.name(index)
                );
                return Err(ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
            };
            replicas.push(target);
        }
        Ok(())
    }

    /// Puts the available replica with the fewest leaders first.
    fn choose_leader(&self, index: usize, replicas: &mut [usize]) {
        let partition = &self.layout.partitions[index];
        let rank = |broker: usize| {
            let state = &self.layout.brokers[broker];
            let of_topic = self.layout.topics[partition.topic].leaders.get(broker);
            let lacks_tag = self.layout.lacks_tag(index, broker);
            (!state.is_target(), lacks_tag, partition.lagging.contains(&broker), of_topic, state.leaders)
        };
        if let Some(position) = (0..replicas.len()).min_by_key(|&position| rank(replicas[position])) {
            replicas[..=position].rotate_right(1);
        }
    }

    /// The position of the replica to drop first.
    fn most_dispensable(&self, index: usize, replicas: &[usize]) -> usize {
        let (layout, observed) = (&self.layout, self.cluster.observed);
        let partition = observed.partitions.get(&layout.partitions[index].id);
        let rank = |position: usize| {
            let broker = replicas[position];
            let node_id = layout.brokers[broker].node_id;
            let is_alive = observed.brokers.contains_key(&node_id);
            let is_in_sync = partition.is_some_and(|it| it.in_sync.contains(&node_id));
            let is_leader = partition.is_some_and(|it| it.leader == Some(node_id));
            let remains = self.availability[broker] != Availability::Excluded;
            let crowding = std::cmp::Reverse(layout.count_in_rack(replicas, layout.brokers[broker].rack));
            let load = preference(layout, &self.shares, index, broker, -1);
            (is_leader, is_alive, is_in_sync, remains, !layout.lacks_tag(index, broker), crowding, position == 0, load)
        };
        (0..replicas.len()).min_by_key(|&position| rank(position)).unwrap_or(0)
    }

    fn name(&self, index: usize) -> String {
        self.cluster.partition_name(self.layout.partitions[index].id)
    }
}
