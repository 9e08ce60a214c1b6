//! When a replica campaigns, and how long it waits for a leader and for votes.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::frame::TERM_MAX;
use super::liveness_ack::HUNG_DISK_TICKS;
use super::{Replica, membership};

/// Whether a message may be sent before anything is synced. True for pre-vote requests and granted
/// pre-votes, which promise nothing.
pub(super) fn can_send_before_sync(message: &Message) -> bool {
    match message.get_msg_type() {
        MessageType::MsgRequestPreVote => true,
        MessageType::MsgRequestPreVoteResponse => !message.reject,
        _ => false,
    }
}

impl<T> Replica<T> {
    /// Picks the election timeout. It differs between replicas and between terms, so that two
    /// candidates do not split the vote forever. raft's own randomization is not reproducible in
    /// tests.
    pub(super) fn randomize_election_timeout(&mut self) {
        let raft = &mut self.node.raft;
        let timeout = raft.election_timeout();
        let jitter = splitmix64(splitmix64(self.settings.election_seed ^ raft.id) ^ raft.term) % timeout as u64;
        raft.set_randomized_election_timeout(timeout + jitter as usize);
    }

    /// Starts an election, if this replica may campaign.
    pub(super) fn campaign(&mut self) {
        if self.node.raft.promotable() && self.can_campaign() && self.node.raft.term < TERM_MAX {
            // raft fails only if this replica already leads.
            let _ = self.node.campaign();
        }
    }

    /// Repeats the pre-vote of a new group at each tick. The other replicas drop it until they have
    /// opened their logs, and the group would then wait for an election timeout.
    pub(super) fn retry_first_campaign(&mut self) {
        let Some(ticks_left) = self.campaign_retry_ticks.checked_sub(1) else { return };
        self.campaign_retry_ticks = ticks_left;
        if self.node.raft.state == StateRole::PreCandidate && self.node.raft.raft_log.last_index() == 0 {
            self.campaign();
        }
    }

    /// Whether this replica may campaign. A recovering one must first have caught up. A single
    /// voter wins at once, so all its writes must be on stable storage.
    pub(super) fn can_campaign(&self) -> bool {
        let are_writes_synced = || self.disk.unpersisted.iter().all(|unpersisted| !unpersisted.has_writes);
        let is_only_voter = membership::is_single_voter(self.node.store().membership(), self.node.raft.id);
        self.is_leader() || self.has_reached_floor() && (!is_only_voter || are_writes_synced())
    }

    /// Whether the election timer is paused while votes are persisted. A vote counts only once it
    /// is synced: first the candidate's own, then those of the others, which it expects to take
    /// equally long. Otherwise, with syncs of a second or more, it would start a new election
    /// before the votes can arrive, and no leader would ever be elected.
    pub(super) fn is_awaiting_vote_sync(&mut self) -> bool {
        let is_candidate = self.node.raft.state == StateRole::Candidate;
        let is_persisting_vote = self.disk.is_storing_hard_state();
        if is_persisting_vote && self.disk.unsynced_ticks < HUNG_DISK_TICKS && !self.is_leader() {
            self.vote_wait_ticks = if is_candidate { self.vote_wait_ticks + 1 } else { 0 };
            return true;
        }
        let is_waiting = is_candidate && self.vote_wait_ticks > 0;
        self.vote_wait_ticks = if is_waiting { self.vote_wait_ticks - 1 } else { 0 };
        is_waiting
    }
}

/// Mixes a number so that every bit depends on all input bits (the SplitMix64 finalizer; Steele,
/// Lea and Flood 2014).
fn splitmix64(number: u64) -> u64 {
    let number = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    number ^ (number >> 31)
}
