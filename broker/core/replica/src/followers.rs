//! The leader's view of which followers are in sync.
//!
//! A follower joins the in-sync set when it reaches the commit index, or reaches within
//! `CAUGHT_UP_TICKS` what was then the leader's log end: under load it may never have the newest
//! entry. It leaves when its node goes down, when it starts to recover, or when it has not reached
//! such a log end for `replica.lag.time.max.ms`.

use raft::eraftpb::{Message, MessageType};
use smallvec::SmallVec;

use super::Replica;

/// A follower that lags by at most this many ticks can join the in-sync set, and can take over
/// leadership without a long pause.
const CAUGHT_UP_TICKS: usize = 10;

/// The followers that have responded to this leader since their nodes were last down.
#[derive(Debug, Default)]
pub(super) struct Followers(SmallVec<[Follower; 2]>);

#[derive(Debug)]
struct Follower {
    id: u64,
    /// Where the leader's log ended `lag_ticks` ago.
    catch_up_index: u64,
    lag_ticks: usize,
    is_in_sync: bool,
}

impl Followers {
    pub(super) fn remove(&mut self, id: u64) {
        self.0.retain(|follower| follower.id != id);
    }

    pub(super) fn is_in_sync(&self, id: u64) -> bool {
        self.0.iter().any(|follower| follower.id == id && follower.is_in_sync)
    }

    /// Whether a follower is in sync and lags by at most `CAUGHT_UP_TICKS`.
    pub(super) fn is_caught_up(&self, id: u64) -> bool {
        self.0.iter().any(|follower| follower.id == id && follower.is_in_sync && follower.lag_ticks <= CAUGHT_UP_TICKS)
    }
}

/// The sender and term of a message, if it shows that the sender is a follower in that term.
pub(super) fn responder(message: &Message) -> Option<(u64, u64)> {
    let is_response =
        matches!(message.get_msg_type(), MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse);
    (is_response && !message.reject).then_some((message.from, message.term))
}

impl<T> Replica<T> {
    /// The in-sync replicas (ISR), as the leader sees them: itself and the voters that have caught
    /// up.
    pub fn in_sync(&self) -> impl Iterator<Item = u64> {
        let (own_id, members) = (self.node.raft.id, self.node.store().membership());
        let outgoing = members.voters_outgoing.iter().filter(|id| !members.voters.contains(id));
        members.voters.iter().chain(outgoing).copied().filter(move |&id| id == own_id || self.followers.is_in_sync(id))
    }

    /// The first entry that a follower still needs, among those that can catch up from the log and
    /// lag by at most `replica.lag.time.max.ms`. `u64::MAX` if there is no such follower.
    pub fn first_index_needed_by_followers(&self) -> u64 {
        let followers = self.followers.0.iter().filter(|follower| follower.lag_ticks <= self.settings.lag_ticks_max);
        let next_indexes = followers.filter_map(|follower| Some(self.node.raft.prs().get(follower.id)?.matched + 1));
        next_indexes.filter(|&index| index >= self.first_index()).min().unwrap_or(u64::MAX)
    }

    /// The followers that lack committed entries, and have been behind for a while.
    pub(super) fn lagging_followers(&self) -> impl Iterator<Item = u64> {
        let raft = &self.node.raft;
        let behind = self.followers.0.iter().filter(|follower| follower.lag_ticks > CAUGHT_UP_TICKS);
        behind.map(|follower| follower.id).filter(move |&id| {
            let last_index = raft.prs().get(id).map(|progress| progress.matched.max(self.last_written_index(id)));
            self.is_leader() && last_index.is_some_and(|index| index < raft.raft_log.committed)
        })
    }

    /// Updates a follower's lag and in-sync status. Call this after its response was handled.
    pub(super) fn track_follower(&mut self, (id, term): (u64, u64)) {
        let raft = &self.node.raft;
        let Some(progress) = raft.prs().get(id) else { return };
        if !self.is_leader() || term != raft.term || self.quiescence.down_replicas.contains(&id) {
            return;
        }
        let (follower_index, last_index) =
            (progress.matched.max(self.last_written_index(id)), raft.raft_log.last_index());
        let followers = &mut self.followers.0;
        let position = followers.iter().position(|follower| follower.id == id).unwrap_or_else(|| {
            followers.push(Follower { id, catch_up_index: last_index, lag_ticks: 0, is_in_sync: false });
            followers.len() - 1
        });
        let follower = &mut followers[position];
        let has_reached_commit_index = self.has_committed_in_term && follower_index >= raft.raft_log.committed;
        #[cfg(debug_assertions)]
        let has_reached_commit_index = has_reached_commit_index || self.ignores_lag;
        if follower_index >= follower.catch_up_index || has_reached_commit_index {
            follower.is_in_sync |=
                has_reached_commit_index || follower_index == last_index || follower.lag_ticks <= CAUGHT_UP_TICKS;
            (follower.catch_up_index, follower.lag_ticks) = (last_index, 0);
        }
    }

    /// Adds a tick of lag to each follower that is missing entries.
    pub(super) fn tick_followers(&mut self) {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        self.followers.0.retain_mut(|follower| {
            let Some(progress) = raft.prs().get(follower.id) else { return false };
            let written = self.write_progress.last_index.get(&follower.id).copied().unwrap_or_default();
            follower.lag_ticks = if progress.matched.max(written) < last { follower.lag_ticks + 1 } else { 0 };
            follower.is_in_sync &= follower.lag_ticks <= self.settings.lag_ticks_max;
            true
        });
    }
}
