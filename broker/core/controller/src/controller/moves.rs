//! The moves in progress. The image does not record who started one, so that is inferred.

use std::collections::BTreeMap;

use leat_metadata::record::{Kind, PartitionReassigned, Placement};
use leat_metadata::{Image, Partition, Record, Replica};

use super::decommission;
use crate::{Cluster, PartitionId};

/// The most partitions that are reordered, or evacuated while nearly empty, at a time. That copies
/// next to nothing, so it is limited only by the work of applying the records.
const CHEAP_MOVES_MAX: usize = 100;

const NEARLY_EMPTY_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It takes a replica off a broker that is being decommissioned.
    Evacuation,
    /// It neither pins the partition nor changes its number of replicas. The repair of a lost
    /// broker looks the same.
    Balancing,
    /// It was cancelled, and its new replicas are being removed.
    Cancellation,
    /// An operator's move, or the growth of an internal topic.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RunningMove {
    pub(super) purpose: Purpose,
    from: Vec<i32>,
    to: Vec<i32>,
}

impl RunningMove {
    /// The brokers that get a new replica.
    pub(super) fn added(&self) -> impl Iterator<Item = i32> {
        added(&self.from, &self.to)
    }

    /// Whether it waits for a leader or for a broker.
    fn is_stalled(&self, cluster: Cluster<'_>, id: PartitionId) -> bool {
        let live_count = self.to.iter().filter(|node| cluster.observed.brokers.contains_key(node)).count();
        !has_leader(cluster, id)
            || live_count * 2 <= self.to.len()
            || !self.added().all(|node| is_writable(cluster, node))
    }
}

/// How many more moves can start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slots {
    pub(super) moves: usize,
    /// See [`CHEAP_MOVES_MAX`].
    pub(super) cheap_moves: usize,
}

/// What the controller needs to know about all partitions, as of one version of the image.
#[derive(Debug, Default)]
pub(super) struct Moves {
    version: Option<u64>,
    running: BTreeMap<PartitionId, RunningMove>,
    /// The partitions with a target replica on a broker that is being decommissioned.
    to_evacuate: Vec<PartitionId>,
    pinned_count: u64,
    is_quorum_changing: bool,
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) has_changed: bool,
    /// The partitions whose balancing move was cancelled.
    pub(super) cancelled: Vec<PartitionId>,
}

impl Moves {
    /// Scans the image, unless it is the one that was scanned last.
    pub(super) fn update(&mut self, image: &Image) -> Changes {
        if self.version == Some(image.version()) {
            return Changes::default();
        }
        let previous = std::mem::replace(self, Moves::scan(image));
        let is_reverted = |id: PartitionId, running: &RunningMove| {
            running.purpose == Purpose::Balancing
                && partition(image, id).is_some_and(|it| nodes(&it.replicas) == running.from)
        };
        let cancelled = previous.running.iter().filter(|(id, running)| is_reverted(**id, running));
        Changes {
            has_changed: previous.running != self.running
                || previous.to_evacuate != self.to_evacuate
                || previous.is_quorum_changing != self.is_quorum_changing,
            cancelled: cancelled.map(|(id, _)| *id).collect(),
        }
    }

    fn scan(image: &Image) -> Moves {
        let leaving: Vec<i32> = decommission::brokers(image).collect();
        let is_quorum_changing = image.metadata().reassignment.is_some();
        let mut moves = Moves { version: Some(image.version()), is_quorum_changing, ..Moves::default() };
        for topic in image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                moves.pinned_count += u64::from(partition.is_pinned);
                if partition.replicas.iter().any(|replica| leaving.contains(&replica.node_id)) {
                    moves.to_evacuate.push((topic.id, index));
                }
                let Some(reassignment) = &partition.reassignment else { continue };
                let (from, to) = (nodes(&reassignment.original), nodes(&partition.replicas));
                let purpose = if from == to {
                    Purpose::Cancellation
                } else if added(&to, &from).any(|removed| leaving.contains(&removed)) {
                    Purpose::Evacuation
                } else if partition.is_pinned || from.len() != to.len() {
                    Purpose::Other
                } else {
                    Purpose::Balancing
                };
                moves.running.insert((topic.id, index), RunningMove { purpose, from, to });
            }
        }
        moves
    }

    pub(super) fn with_purpose(&self, purpose: Purpose) -> impl Iterator<Item = (PartitionId, &RunningMove)> {
        self.running.iter().filter(move |(_, running)| running.purpose == purpose).map(|(id, running)| (*id, running))
    }

    /// The moves of balancing and decommissioning.
    pub(super) fn automatic(&self) -> impl Iterator<Item = (PartitionId, &RunningMove)> {
        self.with_purpose(Purpose::Evacuation).chain(self.with_purpose(Purpose::Balancing))
    }

    /// Whether the partition is moving to a broker that does not have it yet.
    pub(super) fn is_copying(&self, id: PartitionId) -> bool {
        self.running.get(&id).is_some_and(|running| running.added().next().is_some())
    }

    pub(super) fn to_evacuate(&self) -> &[PartitionId] {
        &self.to_evacuate
    }

    pub(super) fn pinned_count(&self, image: &Image) -> u64 {
        if self.version == Some(image.version()) { self.pinned_count } else { Moves::scan(image).pinned_count }
    }

    /// A stalled move takes no slot, so that it cannot block the others.
    pub(super) fn free_slots(&self, cluster: Cluster<'_>) -> Slots {
        let progressing = self.automatic().filter(|(id, running)| !running.is_stalled(cluster, *id));
        let (cheap, moves): (Vec<_>, Vec<_>) = progressing.partition(|(id, it)| {
            is_reorder(&it.from, &it.to) || it.purpose == Purpose::Evacuation && is_nearly_empty(cluster, *id)
        });
        Slots {
            moves: cluster.settings.moves_max.saturating_sub(moves.len()),
            cheap_moves: CHEAP_MOVES_MAX.saturating_sub(cheap.len()),
        }
    }
}

/// The record that moves a partition without changing its pin; without a target, it cancels a move.
pub(super) fn record(image: &Image, (topic_id, partition): PartitionId, target: Option<Vec<i32>>) -> Record {
    let (topic_id, target) = (topic_id.as_bytes().to_vec(), target.map(Placement::new));
    image.conditional(Kind::PartitionReassigned(PartitionReassigned { topic_id, partition, target }))
}

pub(super) fn partition(image: &Image, (topic_id, index): PartitionId) -> Option<&Partition> {
    image.topic_by_id(topic_id)?.partition(index)
}

pub(super) fn nodes(replicas: &[Replica]) -> Vec<i32> {
    replicas.iter().map(|replica| replica.node_id).collect()
}

/// The brokers that are in `to` but not in `from`.
pub(super) fn added(from: &[i32], to: &[i32]) -> impl Iterator<Item = i32> {
    to.iter().copied().filter(|node| !from.contains(node))
}

pub(super) fn is_reorder(from: &[i32], to: &[i32]) -> bool {
    from.len() == to.len() && added(from, to).next().is_none()
}

pub(super) fn has_leader(cluster: Cluster<'_>, id: PartitionId) -> bool {
    cluster.observed.partitions.get(&id).is_some_and(|observed| observed.leader.is_some())
}

/// False unless its leader has reported its size.
pub(super) fn is_nearly_empty(cluster: Cluster<'_>, id: PartitionId) -> bool {
    cluster.observed.partitions.get(&id).is_some_and(|it| {
        it.replica_bytes.iter().any(|(node, _)| it.leader == Some(*node)) && it.bytes() <= NEARLY_EMPTY_BYTES_MAX
    })
}

pub(super) fn is_writable(cluster: Cluster<'_>, node: i32) -> bool {
    cluster.observed.brokers.get(&node).is_some_and(|broker| broker.is_writable)
}
