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

/// The maximum number of metadata voters.
const METADATA_VOTERS_MAX: usize = 5;

/// The number of voters among this many metadata replicas: the largest odd number that fits, up to
/// `METADATA_VOTERS_MAX`.
fn voter_count(replicas: usize) -> usize {
    replicas.saturating_sub((replicas + 1) % 2).min(METADATA_VOTERS_MAX)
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

    /// Adds a new broker's replica to the metadata group. The number of voters is odd and at most
    /// five: one more voter would not tolerate more failures.
    pub(super) fn join(&mut self, replica: Replica) {
        self.observers.push(replica);
        self.set_voters(self.replicas.clone());
    }

    /// Removes the replica of a removed broker. To keep the number of voters odd, an observer is
    /// promoted or another voter is demoted.
    pub(super) fn leave(&mut self, node_id: i32) {
        let removed = self.replica_on(node_id);
        self.observers.retain(|replica| replica.node_id != node_id);
        self.set_voters(self.replicas.iter().copied().filter(|replica| replica.node_id != node_id).collect());
        if let (Some(removed), Some(reassignment)) = (removed, &mut self.reassignment)
            && !reassignment.leaving.contains(&removed)
        {
            reassignment.leaving.push(removed);
        }
    }

    /// The brokers that should be metadata voters, given which are alive and which count as
    /// permanently lost. Only a live broker can become a voter. A lost broker is replaced by a live
    /// observer, if there is one.
    pub fn choose_voters(&self, is_alive: impl Fn(i32) -> bool, is_lost: impl Fn(i32) -> bool) -> Vec<i32> {
        let is_being_added = |replica: &Replica| self.adding().any(|added| added == *replica);
        let eligible = self.replicas.iter().filter(|replica| !is_being_added(replica) || is_alive(replica.node_id));
        let (lost, remaining): (Vec<_>, Vec<_>) = eligible.partition(|replica| is_lost(replica.node_id));
        let live_observers: Vec<_> = self.observers.iter().filter(|replica| is_alive(replica.node_id)).collect();
        // A loss alone does not reduce the number of voters: commits must reach as many disks as
        // before.
        let count = voter_count(remaining.len() + live_observers.len()).max(voter_count(remaining.len() + lost.len()));
        remaining.into_iter().chain(live_observers).chain(lost).take(count).map(|replica| replica.node_id).collect()
    }

    /// Makes these brokers the metadata voters and all others observers. Returns false if one of
    /// them has no metadata replica.
    pub(super) fn set_voter_nodes(&mut self, nodes: &[i32]) -> bool {
        let all = self.replicas.iter().chain(&self.observers).copied();
        let (voters, observers): (Vec<_>, Vec<_>) = all.partition(|replica| nodes.contains(&replica.node_id));
        if voters.is_empty() || voters.len() != nodes.len() {
            return false;
        }
        self.observers = observers;
        self.reassign(voters);
        true
    }

    /// Makes these replicas the voters. Promotes observers if there are too few, and demotes the
    /// last ones if there are too many.
    fn set_voters(&mut self, mut replicas: Vec<Replica>) {
        let target_voter_count = voter_count(replicas.len() + self.observers.len());
        if target_voter_count > replicas.len() {
            replicas.extend(self.observers.drain(..target_voter_count - replicas.len()));
        } else {
            self.observers.splice(0..0, replicas.split_off(target_voter_count));
        }
        self.reassign(replicas);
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
