//! Chooses the brokers of replicas. Every function starts from the target replicas of the moves in
//! progress, and returns at most one move for each partition.

use leat_metadata::{ApiError, Topic};

use crate::{Cluster, PartitionId};

/// A change of a partition's replicas, or only of their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: PartitionId,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The bytes that the new replicas copy.
    pub bytes: u64,
}

/// Which replicas have to move, and where they can go.
#[derive(Clone, Copy, Debug)]
pub struct Evacuation<'a> {
    /// `None` for all partitions.
    pub partitions: Option<&'a [PartitionId]>,
    pub from: &'a [i32],
    /// Empty for all other active brokers.
    pub to: &'a [i32],
    /// Drops a replica that no broker can take, unless it is the last.
    pub allows_fewer_replicas: bool,
}

/// The moves that make the cluster even, most urgent first; none if it is within the tolerance.
/// STUB
pub fn balance(_cluster: Cluster<'_>) -> Vec<Move> {
    Vec::new()
}

/// The moves that take the replicas off some brokers, pinned or not. STUB
pub fn evacuate(_cluster: Cluster<'_>, _evacuation: Evacuation<'_>) -> Result<Vec<Move>, ApiError> {
    Ok(Vec::new())
}

/// The moves that give each partition of a topic this many replicas. STUB
pub fn resize(_cluster: Cluster<'_>, _topic: &Topic, _replication_factor: usize) -> Result<Vec<Move>, ApiError> {
    Ok(Vec::new())
}
