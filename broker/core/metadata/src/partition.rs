//! One partition of the image: its current replicas, its target replicas, and those that may still
//! be members.
//!
//! ```text
//!   stable --reassigned--> changing --reassigned again, or cancelled--> changing --its leader reports completion--> stable
//! ```
//!
//! During a reassignment, every possible member of its Raft group is in `replicas` or `leaving`,
//! and keeps its log.

/// A replica of a partition: its Raft id and its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The replica's id in its Raft group: at least 1, never reused.
    pub id: u64,
    /// The broker's node id; 0 is legal.
    pub node_id: i32,
}

/// A partition and its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Its replicas, the preferred leader first. During a reassignment, the target replicas.
    pub replicas: Vec<Replica>,
    /// Non-voting replicas. Only the metadata group has any.
    pub observers: Vec<Replica>,
    /// The initial members of its Raft group, which its log does not record.
    pub initial_voters: Vec<Replica>,
    /// Set during a reassignment.
    pub reassignment: Option<Reassignment>,
    /// The index and term of a committed entry at or after the last membership change. Zeros if the
    /// members never changed.
    pub committed_change: (u64, u64),
    /// Set from a forced recovery until the surviving replica leads.
    pub recovery: Option<Box<Recovery>>,
    /// An operator chose its replicas, so the balancer does not change them.
    pub is_pinned: bool,
}

/// A forced recovery in progress; [`PartitionRecovered`](crate::record::PartitionRecovered)
/// explains the fields.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Recovery {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(uint64, tag = "2")]
    pub last_index: u64,
    #[prost(int32, repeated, tag = "3")]
    pub nodes: Vec<i32>,
}

/// A reassignment in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas before the first reassignment was requested. A cancellation reverts to them.
    pub original: Vec<Replica>,
    /// Replicas that may still be members of the group, but should not be.
    pub leaving: Vec<Replica>,
    /// Whether the partition was pinned before. A cancellation reverts to that.
    pub was_pinned: bool,
}

impl Partition {
    /// A new partition with these replicas.
    pub fn new(replicas: Vec<Replica>) -> Self {
        Self { initial_voters: replicas.clone(), replicas, ..Self::default() }
    }

    /// Every possible member of its Raft group, the preferred leader first.
    pub fn members(&self) -> impl Iterator<Item = Replica> {
        let leaving = self.reassignment.iter().flat_map(|reassignment| &reassignment.leaving);
        self.replicas.iter().chain(&self.observers).chain(leaving).copied()
    }

    /// The brokers that hold it, the preferred leader first.
    pub fn nodes(&self) -> Vec<i32> {
        self.members().map(|replica| replica.node_id).collect()
    }

    /// The replica on a broker.
    pub fn replica_on(&self, node_id: i32) -> Option<Replica> {
        self.members().find(|replica| replica.node_id == node_id)
    }

    /// Replicas that the reassignment adds.
    pub fn adding(&self) -> impl Iterator<Item = Replica> {
        let original = self.reassignment.as_ref().map(|reassignment| &reassignment.original);
        self.replicas
            .iter()
            .copied()
            .filter(move |replica| original.is_some_and(|original| !original.contains(replica)))
    }

    /// Replicas that the reassignment removes.
    pub fn removing(&self) -> &[Replica] {
        self.reassignment.as_ref().map_or(&[], |reassignment| &reassignment.leaving)
    }

    /// Whether a majority of its replicas is on live brokers. During a reassignment, a majority of
    /// either the old or the new ones.
    pub fn has_majority(&self, is_up: impl Fn(i32) -> bool) -> bool {
        let has_live_majority =
            |replicas: &[Replica]| replicas.iter().filter(|it| is_up(it.node_id)).count() * 2 > replicas.len();
        has_live_majority(&self.replicas)
            || self.reassignment.as_ref().is_some_and(|reassignment| has_live_majority(&reassignment.original))
    }

    /// The ids of all target replicas, voters first.
    pub fn target_ids(&self) -> Vec<u64> {
        self.replicas.iter().chain(&self.observers).map(|replica| replica.id).collect()
    }

    /// The lowest term in which a replica may start; normally 0. An empty replica created by a
    /// forced recovery must not reuse the terms of those it replaces.
    pub fn min_term(&self) -> u64 {
        self.recovery.as_ref().filter(|recovery| recovery.last_index == 0).map_or(0, |recovery| recovery.term)
    }

    /// Starts a reassignment to these replicas.
    pub(super) fn reassign(&mut self, replicas: Vec<Replica>) {
        let previous = std::mem::replace(&mut self.replicas, replicas);
        let start = || Reassignment { original: previous.clone(), leaving: Vec::new(), was_pinned: self.is_pinned };
        let reassignment = self.reassignment.get_or_insert_with(start);
        for replica in previous {
            if !reassignment.leaving.contains(&replica) {
                reassignment.leaving.push(replica);
            }
        }
        reassignment.leaving.retain(|replica| !self.replicas.contains(replica) && !self.observers.contains(replica));
    }
}
