//! Snapshot transfer: a replica that is missing entries which its leader's log no longer has
//! receives a copy of the log itself.

use raft::eraftpb::{Message, MessageType};
use raft::{StateRole, Storage as _};

use super::{Effects, Replica};

impl<T> Replica<T> {
    /// The first entry that can be sent to peers.
    pub fn first_index(&self) -> u64 {
        self.node.store().first()
    }

    /// Whether entries from `first_index` on would continue the committed log of this replica.
    pub fn continues_at(&self, first_index: u64) -> bool {
        self.node.raft.raft_log.committed + 1 >= first_index
    }

    /// Whether a committed log up to entry `applied` may replace this one without losing any
    /// acknowledged entry that may be committed. Local entries after `applied` must be of an older
    /// term than that entry.
    pub fn can_install_snapshot(&self, applied: u64, term: u64) -> bool {
        let log = &self.node.raft.raft_log;
        let has_newer_entries = log.last_index() > applied && log.last_term() >= term;
        self.node.raft.state == StateRole::Follower && log.committed < applied && !has_newer_entries
    }

    /// Whether this replica does not lead and has entry `applied` of `term`, the last entry of a
    /// committed log. Both logs are then identical up to there, but this replica may never learn of
    /// the commit from a leader: the leader may be gone, or may have trimmed those entries.
    pub fn has_entry_as_follower(&self, applied: u64, term: u64) -> bool {
        let log = &self.node.raft.raft_log;
        !self.is_leader() && log.last_index() >= applied && log.term(applied) == Ok(term)
    }

    /// Whether a committed log up to entry `applied`, followed by the later local entries, may
    /// replace this corrupt log. This must not roll back a state machine.
    pub fn can_repair_prefix(&self, applied: u64) -> bool {
        let log = &self.node.raft.raft_log;
        let can_compare_term = log.last_index() <= applied || self.node.store().term(applied).is_ok();
        let rolls_back = self.settings.applies_records && log.committed > applied;
        self.node.raft.state == StateRole::Follower && can_compare_term && !rolls_back
    }

    /// Commits up to `commit_index`, which another log or the metadata shows to be committed.
    pub(super) fn on_committed(&mut self, commit_index: u64, effects: &mut Effects<T>) {
        let (is_leader, raft) = (self.is_leader(), &mut self.node.raft);
        if !is_leader && raft.raft_log.last_index() >= commit_index {
            raft.raft_log.commit_to(commit_index);
            self.flush(effects);
            self.on_snapshot_installed(effects);
        }
    }

    /// Sends the leader an append response for the last committed entry.
    pub(super) fn on_snapshot_installed(&mut self, effects: &mut Effects<T>) {
        let raft = &self.node.raft;
        if raft.state != StateRole::Follower
            || raft.leader_id == 0
            || self.disk.last_synced_index < raft.raft_log.committed
        {
            return;
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppendResponse);
        (message.from, message.to, message.term) = (raft.id, raft.leader_id, raft.term);
        (message.index, message.commit) = (raft.raft_log.committed, raft.raft_log.committed);
        effects.messages.push(message);
    }
}
