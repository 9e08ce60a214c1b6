//! The progress of moves, and what blocks them.

use std::collections::BTreeMap;

use leat_cluster_api::{MoveProgress, Problem, ProblemKind};
use leat_metadata::record::BrokerMode;
use leat_metadata::{Partition, Replica, Topic};

use super::Evidence;
use super::problem::{AffectedPartitions, problem};
use super::quorum::majority;
use super::text::subject;
use crate::{Cluster, PartitionId};

/// Moves are stalled if none has come closer to its end for this long.
pub(super) const STALL_MS: i64 = 300_000;

/// The moves in progress, ordered by topic and partition.
pub fn moves(cluster: Cluster<'_>) -> impl Iterator<Item = MoveProgress> {
    moving(cluster).map(move |(topic, index, partition)| progress(cluster, topic, index, partition))
}

fn moving(cluster: Cluster<'_>) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
    cluster.image.topics().flat_map(|topic| {
        let moving = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.reassignment.is_some());
        moving.map(move |(index, partition)| (&**topic, index, partition))
    })
}

fn progress(cluster: Cluster<'_>, topic: &Topic, index: i32, partition: &Partition) -> MoveProgress {
    let nodes = |replicas: &[Replica]| replicas.iter().map(|replica| replica.node_id).collect::<Vec<_>>();
    let original = partition.reassignment.as_ref().map_or(&partition.replicas, |it| &it.original);
    let observed = cluster.observed.partitions.get(&(topic.id, index));
    let leader = observed.and_then(|observed| observed.leader);
    let bytes_on = |node: i32| observed?.replica_bytes.iter().find(|(it, _)| *it == node).map(|(_, bytes)| *bytes);
    let size = leader.and_then(bytes_on).unwrap_or_else(|| observed.map_or(0, |observed| observed.bytes()));
    let has_source = leader.and_then(bytes_on).is_some() || original.iter().any(|it| bytes_on(it.node_id).is_some());
    // With a majority, the partition is about to have a leader: many moves transfer leadership.
    let live = original.iter().filter(|replica| cluster.observed.brokers.contains_key(&replica.node_id)).count();
    let leaderless =
        || (leader.is_none() && live < majority(original.len())).then(|| "the partition is offline".to_owned());
    MoveProgress {
        topic: topic.name.to_string(),
        partition: index,
        from: nodes(original),
        to: nodes(&partition.replicas),
        copied_bytes: partition.adding().map(|replica| bytes_on(replica.node_id).unwrap_or(0).min(size)).sum(),
        total_bytes: size.saturating_mul(partition.adding().count() as u64),
        is_total_unknown: !has_source && partition.adding().next().is_some(),
        cancelled: *original == partition.replicas && !partition.removing().is_empty(),
        blocked_by: blocking_broker(cluster, partition).map(|node| blockage(cluster, node)).or_else(leaderless),
    }
}

/// A move needs all replicas that it adds, and a majority of those that it ends with.
fn blocking_broker(cluster: Cluster<'_>, partition: &Partition) -> Option<i32> {
    let is_unusable = |node: &i32| cluster.observed.brokers.get(node).is_none_or(|broker| !broker.is_writable);
    let unusable = || partition.replicas.iter().map(|replica| replica.node_id).filter(is_unusable);
    let lacks_majority = partition.replicas.len() - unusable().count() < majority(partition.replicas.len());
    partition.adding().map(|replica| replica.node_id).find(is_unusable).or(unusable().next().filter(|_| lacks_majority))
}

fn blockage(cluster: Cluster<'_>, node: i32) -> String {
    match cluster.observed.brokers.contains_key(&node) {
        true => format!("broker {node} is stalled or cannot write to its disk"),
        false => format!("broker {node} is down"),
    }
}

pub(super) fn stalled(evidence: Evidence<'_>, is_offline: impl Fn(PartitionId) -> bool) -> Option<Problem> {
    let cluster = evidence.cluster;
    let stalled_since = evidence.conditions.values().filter_map(|condition| condition.moves_stalled_since).min();
    let (mut blocked, mut unblocked, mut cause) = (AffectedPartitions::default(), AffectedPartitions::default(), None);
    let mut leaving = None;
    for (topic, index, partition) in moving(cluster) {
        match blocking_broker(cluster, partition) {
            Some(node) if cluster.image.broker_mode(node) == BrokerMode::Maintenance => {}
            None if !is_offline((topic.id, index)) => unblocked.add(evidence, topic),
            node => {
                blocked.add(evidence, topic);
                cause = cause.or(node);
                let mut removed = partition.removing().iter().map(|replica| replica.node_id);
                let is_leaving = |node: &i32| cluster.image.broker_mode(*node) == BrokerMode::Decommissioning;
                leaving = leaving.or_else(|| removed.find(is_leaving));
            }
        }
    }
    let (affected, detail, remedy) = if blocked.count > 0 {
        let cause = cause.map_or_else(|| "a partition is offline".to_owned(), |node| blockage(cluster, node));
        let remedy = match leaving {
            Some(_) => "Fix the cause, or cancel the decommissioning, which would start cancelled moves again.",
            None => "Fix the cause, or cancel the moves.",
        };
        (blocked, format!("A move cannot finish while {cause}."), remedy)
    } else if unblocked.count > 0 && stalled_since.is_some() {
        let detail = "No new replica has come closer to its leader for minutes. The throttle may be below the write rate, or \
             a retained replica is damaged or still being verified.";
        (unblocked, detail.to_owned(), "Raise `leader.replication.throttled.rate`, or cancel the moves.")
    } else {
        return None;
    };
    let command = match (leaving, &affected.topics[..]) {
        (Some(node), _) => format!("leat cluster decommission {node} --cancel"),
        (None, [topic]) => format!("leat cluster cancel {topic}"),
        // Without a topic, `cancel` would also cancel the moves that progress.
        (None, _) => "leat cluster moves".to_owned(),
    };
    let found =
        problem(ProblemKind::StalledMoves, format!("{} stalled", subject(affected.count, "move")), detail, remedy);
    Some(Problem {
        since: stalled_since.unwrap_or(found.since),
        command: Some(command),
        topics: affected.topics,
        ..found
    })
}

/// Moves share a throttle, so one may wait for the others: only all of them can be stalled.
#[derive(Debug, Default)]
pub(super) struct ProgressTracker {
    /// The least that each move has had left to copy.
    remaining_bytes: BTreeMap<PartitionId, u64>,
    progressed_at: i64,
    recorded_at: i64,
}

impl ProgressTracker {
    pub(super) fn record(&mut self, cluster: Cluster<'_>) {
        let remaining = |(topic, index, partition): (&Topic, i32, &Partition)| {
            let (id, progress) = ((topic.id, index), progress(cluster, topic, index, partition));
            let least = self.remaining_bytes.get(&id).copied().unwrap_or(u64::MAX);
            // Without the leader's size, nothing would seem to remain.
            (
                id,
                if progress.total_bytes == 0 || progress.is_total_unknown {
                    least
                } else {
                    least.min(progress.total_bytes - progress.copied_bytes)
                },
            )
        };
        let remaining_bytes = moving(cluster).map(remaining).collect();
        self.recorded_at = cluster.observed.now_ms;
        if remaining_bytes != self.remaining_bytes {
            (self.remaining_bytes, self.progressed_at) = (remaining_bytes, self.recorded_at);
        }
    }

    pub(super) fn stalled_since(&self) -> Option<i64> {
        let is_stalled = !self.remaining_bytes.is_empty() && self.recorded_at - self.progressed_at >= STALL_MS;
        is_stalled.then_some(self.progressed_at)
    }
}
