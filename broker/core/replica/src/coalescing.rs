//! Omits the messages of a leader whose purpose a later one serves. With many groups, they would cost
//! more than the entries, and most of all when a broker is already behind.
//!
//! - Followers learn of a commit with the next append or heartbeat, instead of an empty append that each
//!   must answer. Usually that is the final heartbeat, which has no response.
//! - A follower that is in sync gets three heartbeats per election timeout, and none while it receives
//!   and acknowledges entries.

use raft::ProgressState;
use raft::eraftpb::MessageType;
use smallvec::SmallVec;

use super::{Effects, Replica};

#[derive(Debug, Default)]
pub(super) struct Coalescing {
    announced_commit: u64,
    contacts: SmallVec<[Contact; 2]>,
}

/// The last tick at which a follower certainly had, or got, a recent message.
#[derive(Debug)]
struct Contact {
    id: u64,
    ticks_ago: usize,
    /// The end of the leader's log at that tick, and the commit index of the last heartbeat.
    last_index: u64,
    commit: u64,
}

impl Coalescing {
    pub(super) fn on_quiesced(&mut self, commit: u64) {
        self.announced_commit = commit;
        self.contacts.clear();
    }
}

impl<T> Replica<T> {
    /// Whether the caller should step [`Event::AnnounceCommit`](crate::Event::AnnounceCommit) within a few
    /// milliseconds. Without that, followers learn of the commit at the next tick.
    pub fn has_unannounced_commit(&self) -> bool {
        self.is_leader()
            && self.settings.coalesces_messages
            && self.coalescing.announced_commit < self.node.raft.raft_log.committed
            && !self.is_only_member()
            && self.can_quiesce()
    }

    pub(super) fn announce_commit(&mut self, effects: &mut Effects<T>) {
        if self.has_unannounced_commit() {
            self.try_quiesce(effects);
        }
    }

    /// Call this after raft's tick.
    pub(super) fn omit_heartbeats(&mut self) {
        if !self.settings.coalesces_messages || !self.has_committed_in_term || self.is_transferring_leadership() {
            return self.coalescing.contacts.clear();
        }
        let mut messages = std::mem::take(&mut self.node.raft.msgs);
        let (raft, contacts) = (&self.node.raft, &mut self.coalescing.contacts);
        let last_index = raft.raft_log.last_index();
        messages.retain(|message| {
            let (id, is_heartbeat) = (message.to, message.get_msg_type() == MessageType::MsgHeartbeat);
            let is_optional = is_heartbeat && self.followers.is_in_sync(id) && !self.lagging.is_paced(id);
            let progress = raft.prs().get(id).filter(|it| is_optional && it.state == ProgressState::Replicate);
            let Some(progress) = progress else { return true };
            let position = contacts.iter().position(|contact| contact.id == id).unwrap_or_else(|| {
                contacts.push(Contact { id, ticks_ago: 0, last_index, commit: 0 });
                contacts.len() - 1
            });
            let contact = &mut contacts[position];
            contact.ticks_ago += 1;
            let has_new_entry = progress.matched > contact.last_index;
            // The group cannot quiesce, so nothing else would tell this follower.
            let awaits_commit = message.commit == last_index && contact.commit < last_index;
            // The next quorum check needs a response.
            let must_respond = !progress.recent_active && 2 * raft.election_elapsed >= raft.election_timeout();
            let is_due =
                awaits_commit || must_respond || (!has_new_entry && contact.ticks_ago >= raft.election_timeout() / 3);
            if is_due || has_new_entry {
                *contact = Contact { id, ticks_ago: 0, last_index, commit: if is_due { message.commit } else { 0 } };
            }
            is_due
        });
        self.node.raft.msgs = messages;
    }
}
