//! Chooses the brokers of replicas. Every function starts from the target replicas of the moves in
//! progress, and returns at most one move for each partition. docs/internals/balancing.md explains
//! the algorithm.
//!
//! ```text
//! layout      the replicas of every partition, and the load that they put on brokers
//! volume      how full a disk is, and what it can take
//! shares      each broker's even share, as far as racks allow
//! potential   the measure of imbalance that every move lowers
//! tags        moves the state of pipelines to tagged brokers
//! replicas    the search for moves of replicas
//! candidates  the replicas that can move between two brokers
//! leaders     the search for better preferred leaders
//! tolerance   whether an imbalance justifies a pass
//! assignment  adds and drops replicas, for `evacuate` and `resize`
//! ```

mod assignment;
mod candidates;
mod layout;
mod leaders;
mod potential;
mod replicas;
mod shares;
mod tags;
#[cfg(test)]
mod tests;
mod tolerance;
mod volume;

use leat_metadata::{ApiError, Topic};

use self::layout::Layout;
use self::shares::Shares;
use crate::{Cluster, PartitionId};

/// How often the search runs if some of its moves are rejected. The next plan does the rest.
const ATTEMPTS_MAX: usize = 3;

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
pub fn balance(cluster: Cluster<'_>) -> Vec<Move> {
    let (mut layout, shares) = balanceable(cluster);
    let violations = tolerance::violations(&layout, &shares);
    if violations.is_empty() {
        return Vec::new();
    }
    improve(&mut layout, &shares, tolerance::START_MARGIN);
    if !violations.iter().any(|violation| violation.is_reduced(&layout, &shares)) {
        return Vec::new();
    }
    continue_balancing(cluster)
}

/// Like [`balance`], for a pass that has started: it continues until the cluster is well within the
/// tolerance. The pass has ended when this returns nothing and no move is in progress.
pub fn continue_balancing(cluster: Cluster<'_>) -> Vec<Move> {
    let (mut layout, shares) = balanceable(cluster);
    improve(&mut layout, &shares, 0.0);
    layout.moves()
}

/// The moves that take the replicas off some brokers, pinned or not. A broker that is down or in
/// maintenance gets a replica only if no other can.
pub fn evacuate(cluster: Cluster<'_>, evacuation: Evacuation<'_>) -> Result<Vec<Move>, ApiError> {
    assignment::evacuate(cluster, evacuation)
}

/// The moves that give each partition of a topic this many replicas.
pub fn resize(cluster: Cluster<'_>, topic: &Topic, replication_factor: usize) -> Result<Vec<Move>, ApiError> {
    assignment::resize(cluster, topic, replication_factor)
}

fn balanceable(cluster: Cluster<'_>) -> (Layout, Shares) {
    let layout = Layout::new(cluster);
    let shares = Shares::new(&layout, cluster.settings, |broker| broker.is_balanced);
    (layout, shares)
}

fn improve(layout: &mut Layout, shares: &Shares, extra_margin: f64) {
    for _ in 0..ATTEMPTS_MAX {
        tags::improve(layout, shares);
        replicas::improve(layout, shares, extra_margin);
        leaders::improve(layout, shares);
        if potential::retain_improvements(layout, shares) {
            break;
        }
    }
}
