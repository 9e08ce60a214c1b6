//! Moves a group to its target membership step by step. Each step is a committed entry, proposed by
//! the leader.
//!
//! ```text
//!   add missing members as learners -> all catch up -> a majority of the new voters responds
//!     -> joint configuration of old and new voters -> new voters only
//! ```
//!
//! A leader that is being removed transfers leadership during the joint configuration, because
//! raft's leader must be a member. The target may change at any time; a joint configuration in
//! progress is then always left first.

use bytes::Bytes;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Entry, EntryType, Message, MessageType,
};

use super::{AppliedEntry, Effects, Replica, membership};

/// An empty entry that a majority of the target voters must acknowledge before they become the
/// voters. In a group without traffic, a replica that hung a moment ago still looks caught up.
#[derive(Debug)]
pub(super) struct VoterProbe {
    voters: Vec<u64>,
    index: u64,
}

/// The membership that a group should have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TargetMembership {
    pub voters: Vec<u64>,
    /// Members that replicate without a vote.
    pub learners: Vec<u64>,
}

impl<T> Replica<T> {
    /// The index and term of the last membership change, once the group has exactly these members
    /// and no change is in progress. `None` on followers.
    pub fn completed_change(&self, target: &TargetMembership) -> Option<(u64, u64)> {
        let members = self.node.store().membership();
        let is_same_set = |actual: &[u64], target: &[u64]| {
            actual.len() == target.len() && target.iter().all(|id| actual.contains(id))
        };
        let is_target_reached =
            is_same_set(&members.voters, &target.voters) && is_same_set(&members.learners, &target.learners);
        let is_target_reached = is_target_reached && members.voters_outgoing.is_empty();
        let is_stable_leader = self.is_leader() && self.has_committed_in_term && !self.node.raft.has_pending_conf();
        // If the change was trimmed from the log, return the last applied entry: its commit implies
        // that of the change. raft reports term 0 for a missing entry.
        let term = |index| self.node.raft.raft_log.term(index).ok().filter(|term| *term > 0);
        let index_and_term = |index| Some((index, term(index)?));
        let entry = index_and_term(self.node.store().membership_index()).or_else(|| index_and_term(self.applied()));
        entry.filter(|_| is_target_reached && is_stable_leader)
    }

    /// Whether this replica leads, and its next step towards `target` would remove a voter.
    pub fn is_about_to_remove_voter(&self, target: &TargetMembership) -> bool {
        let members = self.node.store().membership();
        let is_target = |id: &u64| target.voters.contains(id) || target.learners.contains(id);
        let is_ready =
            |id: &u64| members.voters.contains(id) || members.learners.contains(id) && self.is_caught_up(*id);
        self.is_leader()
            && members.voters_outgoing.is_empty()
            && !members.voters.iter().all(is_target)
            && members.learners.iter().all(is_target)
            && target.voters.iter().all(is_ready)
    }

    /// Takes one step towards `target`, if this replica leads and no step is in progress.
    pub(super) fn reconfigure(&mut self, target: &TargetMembership, effects: &mut Effects<T>) {
        if self.completed_change(target).is_some() {
            return;
        }
        // This also makes a single voter campaign, which nothing else would.
        if self.ensure_leading(effects).is_none() || !self.has_committed_in_term || self.node.raft.has_pending_conf() {
            return;
        }
        self.wake();
        let members = self.node.store().membership();
        let is_joint = !members.voters_outgoing.is_empty();
        if is_joint && !members.voters.contains(&self.node.raft.id) {
            if let Some(to) = self.successor(|_| true) {
                self.node.transfer_leader(to);
            }
        } else if let Some(change) = if is_joint { Some(ConfChangeV2::default()) } else { self.next_change(target) } {
            self.propose_change(&change);
        }
        self.flush(effects);
    }

    /// The next change outside of a joint configuration; `None` if the new voters are not ready, or
    /// if no change is needed.
    fn next_change(&mut self, target: &TargetMembership) -> Option<ConfChangeV2> {
        let members = self.node.store().membership();
        let is_member = |id: &u64| members.voters.contains(id) || members.learners.contains(id);
        let is_target = |id: &u64| target.voters.contains(id) || target.learners.contains(id);
        if let Some(unwanted) = members.learners.iter().find(|id| !is_target(id)) {
            return Some(conf_change([(*unwanted, ConfChangeType::RemoveNode)]));
        }
        if let Some(missing) = target.voters.iter().chain(&target.learners).find(|id| !is_member(id)) {
            return Some(conf_change([(*missing, ConfChangeType::AddLearnerNode)]));
        }
        let added = || members.learners.iter().filter(|id| target.voters.contains(id));
        let have_caught_up = added().all(|id| self.is_caught_up(*id));
        let added = added().map(|id| (*id, ConfChangeType::AddNode));
        let removed = members.voters.iter().filter(|id| !target.voters.contains(id)).map(|id| {
            match target.learners.contains(id) {
                true => (*id, ConfChangeType::AddLearnerNode),
                false => (*id, ConfChangeType::RemoveNode),
            }
        });
        let mut joint_change = conf_change(added.chain(removed));
        joint_change.set_transition(ConfChangeTransition::Explicit);
        if !have_caught_up || joint_change.changes.is_empty() {
            self.voter_probe = None;
            return None;
        }
        self.probe_majority(&target.voters).then_some(joint_change)
    }

    /// Whether a majority of these voters is caught up and has acknowledged the probe entry.
    /// Without that, the change would stall the group, which then could not revert it.
    fn probe_majority(&mut self, voters: &[u64]) -> bool {
        #[cfg(debug_assertions)]
        if self.skips_voter_probe {
            return true;
        }
        let (own_id, probe) = (self.node.raft.id, self.voter_probe.take().filter(|probe| probe.voters == voters));
        let probe_index = probe.as_ref().map_or(0, |probe| probe.index);
        let has_matched = |id: u64, index: u64| self.node.raft.prs().get(id).is_some_and(|it| it.matched >= index);
        let is_ready = |id: u64, index: u64| id == own_id || self.is_caught_up(id) && has_matched(id, index);
        let has_majority_at = |index: u64| voters.iter().filter(|id| is_ready(**id, index)).count() * 2 > voters.len();
        match probe {
            _ if !has_majority_at(0) => {}
            Some(_) if has_majority_at(probe_index) => return true,
            Some(probe) => self.voter_probe = Some(probe),
            None => {
                self.voter_probe = self.append(Bytes::new()).map(|index| VoterProbe { voters: voters.to_vec(), index })
            }
        }
        false
    }

    /// Whether a replica is caught up and its node is up.
    pub fn is_caught_up(&self, id: u64) -> bool {
        self.followers.is_caught_up(id)
    }

    /// The best next leader: of the other voters that remain and may lead, the one with the longest
    /// log.
    pub fn successor(&self, can_lead: impl Fn(u64) -> bool) -> Option<u64> {
        let voters = self.node.store().membership().voters.iter().copied();
        let matched = |id: &u64| self.node.raft.prs().get(*id).map_or(0, |progress| progress.matched);
        voters.filter(|&id| id != self.node.raft.id && self.is_caught_up(id) && can_lead(id)).max_by_key(matched)
    }

    fn propose_change(&mut self, change: &ConfChangeV2) {
        let mut entry = Entry { data: crate::conf_change::encode(change).into(), ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        message.entries = vec![entry].into();
        // If raft drops it, the next step proposes it again.
        let _ = self.node.raft.step(message);
    }

    /// Applies a committed membership change.
    pub(super) fn apply_membership(&mut self, entry: &Entry, effects: &mut Effects<T>) {
        if entry.get_entry_type() != EntryType::EntryConfChangeV2 {
            return;
        }
        let Some(change) = crate::conf_change::decode(&entry.data) else { return };
        // raft rejects an inapplicable change, identically on every replica.
        let Ok(members) = self.node.apply_conf_change(&change) else { return };
        tracing::info!(replica = self.node.raft.id, index = entry.index, ?members, "group membership changed");
        effects.applied.push(AppliedEntry::Membership { index: entry.index, members: membership::encode(&members) });
        self.node.mut_store().set_membership(entry.index, members);
        self.wake();
        if self.is_leader() && !self.node.raft.promotable() {
            self.resign();
        }
    }

    /// Steps down after a change that removed this leader. The remaining members learn of the
    /// change, and one of them takes over.
    fn resign(&mut self) {
        self.transfer_to_successor();
        let raft = &mut self.node.raft;
        raft.become_follower(raft.term, 0);
    }

    /// Broadcasts all entries and makes the successor campaign. The successor need not have every
    /// entry: the voters reject it if it is too far behind.
    pub(super) fn transfer_to_successor(&mut self) {
        if !self.is_leader() {
            return;
        }
        let next = self.successor(|_| true);
        let raft = &mut self.node.raft;
        raft.bcast_append();
        if let Some(next) = next {
            raft.send_timeout_now(next);
        }
    }

    /// Whether all other voters have been removed, and entries that they had acknowledged are not
    /// yet known to be committed here.
    pub(super) fn has_uncommitted_as_single_voter(&self) -> bool {
        let log = &self.node.raft.raft_log;
        self.is_single_voter() && !self.is_leader() && log.committed < log.last_index()
    }
}

pub(super) fn conf_change(changes: impl IntoIterator<Item = (u64, ConfChangeType)>) -> ConfChangeV2 {
    let single = |(node_id, kind)| {
        let mut single = ConfChangeSingle { node_id, ..ConfChangeSingle::default() };
        single.set_change_type(kind);
        single
    };
    let changes: Vec<ConfChangeSingle> = changes.into_iter().map(single).collect();
    ConfChangeV2 { changes: changes.into(), ..ConfChangeV2::default() }
}
