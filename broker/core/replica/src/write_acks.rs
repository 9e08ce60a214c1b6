//! Relaxed topics (`flush.messages` above 1) acknowledge once a majority has *written* the entries.
//! raft itself, and everything that depends on a commit, counts only what is on stable storage.
//!
//! A follower's append response waits for its sync. A copy with a special context, the write ack,
//! is sent as soon as the entries are written. It is meant only for the leader of its term and
//! never reaches raft. The next leader has everything that a majority has written, because each
//! voter compares the candidate's log with all that it has received, and one that has lost power
//! recovers before it votes.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::persist::quorum_index;
use super::{Effects, Replica};

/// The context of an append response that means written but not synced.
pub(super) const WRITE_ACK_CONTEXT: &[u8] = b"written";

/// Bytes of relaxed writes after which a replicated group requests a sync. raft holds them in
/// memory until then.
const DEFERRED_BYTES_MAX: u64 = 4 << 20;

/// Above this many unsynced bytes, entries no longer count as written, so that a slow disk
/// throttles the clients.
const UNSYNCED_BYTES_MAX: u64 = 24 << 20;

/// How far each replica has written its log, whether or not it is synced.
#[derive(Debug)]
pub(super) struct WriteProgress {
    /// The last entry that this replica has written.
    pub(super) own_last_index: u64,
    /// The same for the others, as they have reported it to this leader.
    pub(super) last_index: BTreeMap<u64, u64>,
    /// Bytes of consecutive writes whose sync was deferred.
    deferred_bytes: u64,
}

impl WriteProgress {
    /// The state of a replica that has written its log up to `last`.
    pub(super) fn new(last: u64) -> WriteProgress {
        WriteProgress { own_last_index: last, last_index: BTreeMap::new(), deferred_bytes: 0 }
    }
}

pub(super) fn is_write_ack(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppendResponse && message.context == WRITE_ACK_CONTEXT
}

impl<T> Replica<T> {
    /// Whether the sync of this write may be deferred: only if it consists of a relaxed topic's
    /// records. All other entries take effect only when committed.
    pub(super) fn can_defer_sync(&mut self, only_records: bool, bytes: u64) -> bool {
        let can_defer = self.settings.acks_before_sync && only_records;
        self.write_progress.deferred_bytes = if can_defer { self.write_progress.deferred_bytes + bytes } else { 0 };
        if !self.is_only_member() && self.write_progress.deferred_bytes > DEFERRED_BYTES_MAX {
            self.write_progress.deferred_bytes = 0;
            return false;
        }
        can_defer
    }

    /// Whether one of these messages rejects an append, and would wait for a deferred sync. The
    /// leader sends no usable entries until it arrives.
    pub(super) fn delays_rejection(&self, messages: &[Message]) -> bool {
        self.write_progress.deferred_bytes > 0
            && messages.iter().any(|it| it.reject && it.get_msg_type() == MessageType::MsgAppendResponse)
    }

    /// Whether so much is unsynced that written entries must wait for their sync.
    pub(super) fn is_behind_with_syncs(&self) -> bool {
        self.settings.acks_before_sync && !self.is_only_member() && self.disk.unsynced_bytes > UNSYNCED_BYTES_MAX
    }

    /// On a follower, sends a write ack for everything up to `Ready` number `ready`, and for the
    /// following `Ready`s that have nothing to write.
    pub(super) fn send_write_ack(&mut self, ready_number: u64, effects: &mut Effects<T>) {
        if !self.settings.acks_before_sync || self.is_leader() {
            return;
        }
        let mut end = self.disk.unpersisted.partition_point(|unpersisted| unpersisted.number <= ready_number);
        while self.disk.unpersisted.get(end).is_some_and(|unpersisted| !unpersisted.has_writes) {
            end += 1;
        }
        let mut latest_response = None;
        for unpersisted in self.disk.unpersisted.range_mut(..end).rev() {
            if std::mem::replace(&mut unpersisted.is_write_ack_sent, true) {
                break;
            }
            let is_accepted =
                |message: &&Message| message.get_msg_type() == MessageType::MsgAppendResponse && !message.reject;
            latest_response = latest_response.or_else(|| unpersisted.messages.iter().rev().find(is_accepted).cloned());
        }
        if let Some(mut message) = latest_response {
            message.context = Bytes::from_static(WRITE_ACK_CONTEXT);
            effects.messages.push(message);
        }
    }

    /// Handles a follower's write ack.
    pub(super) fn on_write_ack(&mut self, message: &Message, effects: &mut Effects<T>) {
        let raft = &mut self.node.raft;
        let is_current_leader = raft.state == StateRole::Leader && raft.term == message.term;
        let Some(progress) =
            raft.mut_prs().get_mut(message.from).filter(|_| is_current_leader && self.settings.acks_before_sync)
        else {
            return;
        };
        let written = self.write_progress.last_index.entry(message.from).or_default();
        *written = message.index.max(*written);
        // raft considers these entries in flight until they are synced. Base flow control on what
        // is written instead.
        progress.ins.free_to(message.index);
        progress.recent_active = true;
        self.track_response(message);
        self.send_missing_entries(message.from);
        self.flush(effects);
    }

    /// Sends a follower the entries that it is missing, up to the limit of in-flight messages.
    pub(super) fn send_missing_entries(&mut self, to: u64) {
        let raft = &mut self.node.raft;
        let last = raft.raft_log.last_index();
        let next_index = |raft: &raft::Raft<_>| {
            raft.prs().get(to).filter(|progress| !progress.is_paused()).map(|progress| progress.next_idx)
        };
        let mut next = next_index(raft).filter(|next| *next <= last);
        while let Some(previous_next) = next {
            raft.send_append(to);
            // `next` does not move if entries must be read from the disk first.
            next = next_index(raft).filter(|next| *next <= last && *next > previous_next);
        }
    }

    /// Clears the write progress of other replicas: a new leader knows only what they report to it.
    pub(super) fn reset_write_progress(&mut self) {
        self.write_progress.last_index.clear();
    }

    pub(super) fn last_written_index(&self, replica: u64) -> u64 {
        if replica == self.node.raft.id {
            return self.write_progress.own_last_index;
        }
        self.write_progress.last_index.get(&replica).copied().unwrap_or_default()
    }

    /// The highest index that a majority of the voters has written.
    pub(super) fn majority_written_index(&self) -> u64 {
        let majority_index = |voters: &[u64]| {
            quorum_index(voters.len() / 2 + 1, voters.iter().map(|voter| self.last_written_index(*voter)))
        };
        self.voter_sets().map(majority_index).min().unwrap_or(0)
    }
}
