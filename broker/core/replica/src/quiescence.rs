//! Quiescence: the replicas of an idle group exchange no messages. They detect the loss of the
//! leader through the liveness of its node.
//!
//! Once all followers have the leader's last entry, it sends each a final heartbeat and stops
//! ticking. A follower that receives this heartbeat and has that entry quiesces too. Any message,
//! any proposal and the loss of a node wake a replica. A leader without a live majority stays
//! awake, so that Raft's quorum check makes it step down unless its followers do respond.

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Effects, Replica};

/// Ticks between the campaigns of two replicas after their leader is lost.
const CAMPAIGN_STAGGER_TICKS: usize = 3;

/// How long a follower does not quiesce after its leader was lost. Messages that the leader sent
/// earlier may still arrive in that time.
const LOST_LEADER_ELECTION_TIMEOUTS: usize = 10;

/// The context of a leader's final heartbeat before it quiesces.
const QUIESCE_CONTEXT: &[u8] = b"rest";

/// Whether the group is quiescent, and which replicas cannot respond.
#[derive(Debug, Default)]
pub(super) struct Quiescence {
    is_quiescent: bool,
    /// Replicas on nodes that are down.
    pub(super) down_replicas: Vec<u64>,
    /// `.0` is the term whose leader was lost; `.1` is the remaining ticks for which that leader's
    /// final heartbeat is ignored.
    lost_leader: (u64, usize),
}

impl<T> Replica<T> {
    /// Whether this replica needs ticks. It does not if it is the group's only member, or is
    /// quiescent and has no lagging follower.
    pub fn needs_ticks(&self) -> bool {
        !self.is_only_member() && (!self.quiescence.is_quiescent || self.lagging.has_paced_followers())
    }

    pub(super) fn wake(&mut self) {
        self.quiescence.is_quiescent = false;
    }

    pub(super) fn tick_lost_leader(&mut self) {
        self.quiescence.lost_leader.1 = self.quiescence.lost_leader.1.saturating_sub(1);
    }

    /// Requests a heartbeat if the final one was missed. A voter that misses it eventually
    /// campaigns, which wakes the leader. A learner never campaigns, so it prompts the leader, or
    /// all voters if it knows no leader: the lost heartbeat may have advanced the commit index.
    pub(super) fn request_heartbeat(&mut self, effects: &mut Effects<T>) {
        let raft = &mut self.node.raft;
        if raft.promotable() || raft.election_elapsed < 2 * raft.election_timeout() {
            return;
        }
        raft.election_elapsed = 0;
        let (from, term, leader, commit) = (raft.id, raft.term, raft.leader_id, raft.raft_log.committed);
        let voters = self.node.store().membership().voters.iter();
        for &to in voters.filter(|&&voter| voter != from && (leader == 0 || voter == leader)) {
            let mut message = Message::default();
            message.set_msg_type(MessageType::MsgHeartbeatResponse);
            (message.from, message.to, message.term, message.commit) = (from, to, term, commit);
            effects.messages.push(message);
        }
    }

    /// Sets the replicas whose nodes are down. The group does not wait for them.
    pub(super) fn set_down(&mut self, down: Vec<u64>) {
        // A follower that woke before its leader would campaign.
        let is_awaited = |replica: u64| self.is_leader() || [0, replica].contains(&self.node.raft.leader_id);
        let has_replica_come_back =
            self.quiescence.down_replicas.iter().any(|replica| !down.contains(replica) && is_awaited(*replica));
        if self.is_leader() {
            for &replica in down.iter().filter(|replica| !self.quiescence.down_replicas.contains(replica)) {
                self.node.report_unreachable(replica);
            }
        }
        down.iter().for_each(|&replica| self.followers.remove(replica));
        self.quiescence.down_replicas = down;
        if has_replica_come_back || self.is_leader() && !self.has_live_majority() {
            self.wake();
        }
    }

    fn has_live_majority(&self) -> bool {
        let is_up = |id: &&u64| !self.quiescence.down_replicas.contains(id);
        self.voter_sets().all(|voters| voters.iter().filter(is_up).count() * 2 > voters.len())
    }

    /// Handles the exit of the leader's process. The replica of rank 0 campaigns at once, and the
    /// others may vote for it. It cannot win if it is missing entries, so the others campaign a
    /// little later, in order of rank.
    pub(super) fn on_leader_lost(&mut self, rank: usize, effects: &mut Effects<T>) {
        self.wake();
        if self.is_leader() {
            return;
        }
        self.lagging.resume_campaigns();
        self.randomize_election_timeout();
        let raft = &mut self.node.raft;
        self.quiescence.lost_leader = (raft.term, LOST_LEADER_ELECTION_TIMEOUTS * raft.election_timeout());
        // This also expires the old leader's lease.
        let elapsed = raft.randomized_election_timeout().saturating_sub(rank * CAMPAIGN_STAGGER_TICKS);
        raft.election_elapsed = elapsed.max(raft.election_timeout());
        if rank == 0 {
            self.campaign();
        }
        self.flush(effects);
    }

    /// Quiesces the group if this replica leads and nothing is in flight. Returns whether it did.
    pub(super) fn try_quiesce(&mut self, effects: &mut Effects<T>) -> bool {
        if !self.is_leader() || !self.can_quiesce() {
            return false;
        }
        let is_only_pacing = self.quiescence.is_quiescent && self.lagging.has_paced_followers();
        let followers = self.node.raft.prs().iter().map(|(id, _)| *id);
        for to in followers.filter(|id| !is_only_pacing && self.must_catch_up_to_quiesce(*id)) {
            effects.messages.push(Message { context: Bytes::from_static(QUIESCE_CONTEXT), ..self.heartbeat(to) });
        }
        self.quiescence.is_quiescent = true;
        self.coalescing.on_quiesced(self.node.raft.raft_log.committed);
        true
    }

    pub(super) fn heartbeat(&self, to: u64) -> Message {
        let raft = &self.node.raft;
        let commit = raft.prs().get(to).map_or(0, |progress| progress.matched.min(raft.raft_log.committed));
        let mut heartbeat = Message { from: raft.id, to, term: raft.term, commit, ..Message::default() };
        heartbeat.set_msg_type(MessageType::MsgHeartbeat);
        heartbeat
    }

    fn must_catch_up_to_quiesce(&self, id: u64) -> bool {
        id != self.node.raft.id && !self.quiescence.down_replicas.contains(&id) && !self.lagging.is_paced(id)
    }

    pub(super) fn can_quiesce(&self) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        let is_ready = |(id, progress): (&u64, &raft::Progress)| {
            !self.must_catch_up_to_quiesce(*id) || progress.matched == last && self.followers.is_in_sync(*id)
        };
        self.has_committed_in_term
            && self.disk.unpersisted.is_empty()
            && raft.raft_log.committed == last
            && raft.raft_log.applied == last
            && raft.lead_transferee.is_none()
            && self.node.store().membership().voters_outgoing.is_empty()
            && raft.prs().iter().all(is_ready)
            && self.has_live_majority()
    }

    /// Called after a leader's final heartbeat was stepped. Quiesces if this replica is fully
    /// caught up.
    pub(super) fn on_final_heartbeat(&mut self, heartbeat: &FinalHeartbeat, effects: &mut Effects<T>) {
        let raft = &self.node.raft;
        if self.quiescence.lost_leader.0 == heartbeat.term && self.quiescence.lost_leader.1 > 0 {
            // If the leader is alive, the response wakes it, and it sends another final heartbeat.
            return;
        }
        let is_current_leader =
            raft.state == StateRole::Follower && raft.term == heartbeat.term && raft.leader_id == heartbeat.from;
        let last = raft.raft_log.last_index();
        let is_caught_up =
            raft.raft_log.applied == last && last == heartbeat.commit && self.disk.unpersisted.is_empty();
        if is_current_leader && is_caught_up && self.recovery.is_none() {
            // A response would wake the leader.
            effects.messages.retain(|message| message.get_msg_type() != MessageType::MsgHeartbeatResponse);
            self.quiescence.is_quiescent = true;
        }
    }
}

/// A leader's final heartbeat before it quiesces.
pub(super) struct FinalHeartbeat {
    from: u64,
    term: u64,
    commit: u64,
}

impl FinalHeartbeat {
    /// Returns `None` unless the message is a final heartbeat.
    pub(super) fn from_message(message: &Message) -> Option<FinalHeartbeat> {
        let is_final = message.get_msg_type() == MessageType::MsgHeartbeat && message.context == QUIESCE_CONTEXT;
        is_final.then_some(FinalHeartbeat { from: message.from, term: message.term, commit: message.commit })
    }
}

#[cfg(test)]
mod tests {
    use leat_storage::HardState;
    use raft::eraftpb::ConfState;

    use super::*;
    use crate::{Event, InitialState, Settings};

    /// The final heartbeat comes from a leader whose process has since exited, and whose node is
    /// back without the replica.
    #[test]
    fn a_follower_does_not_quiesce_under_a_lost_leader() {
        let membership = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        let hard_state = HardState { term: 1, vote: 1 };
        let start = InitialState { replica_id: 2, hard_state, membership, first_index: 1, ..InitialState::default() };
        let mut replica: Replica<()> = Replica::open(start, Settings::default()).unwrap();
        let receive_final = |replica: &mut Replica<()>| {
            let mut message =
                Message { from: 1, to: 2, term: 1, context: Bytes::from_static(QUIESCE_CONTEXT), ..Message::default() };
            message.set_msg_type(MessageType::MsgHeartbeat);
            replica.step(Event::Message(Box::new(message)), &mut Effects::default());
            !replica.needs_ticks()
        };
        assert!(receive_final(&mut replica), "it quiesces");
        replica.step(Event::LeaderLost { rank: 1 }, &mut Effects::default());
        assert!(!receive_final(&mut replica), "it waits for a new leader");
        let mut effects = Effects::default();
        (0..3 * replica.settings.election_ticks).for_each(|_| replica.step(Event::Tick, &mut effects));
        assert!(effects.messages.iter().any(|message| message.get_msg_type() == MessageType::MsgRequestPreVote));
    }
}
