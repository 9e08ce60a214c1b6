//! A replica's inputs (events) and outputs (effects, which the caller executes).

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use leat_protocol::ErrorCode;
use leat_protocol::records::entry::EntryKind;
use leat_protocol::records::{BatchHeader, MarkerCheck};
use leat_storage::{HardState, RemoteChange};
use raft::eraftpb::Message;

use super::catch_up::ReadRequest;
use super::reconfiguration::TargetMembership;

/// When a proposal is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// Once the leader has written it.
    Leader,
    /// Once it is committed; in a topic that acknowledges writes before their sync
    /// (`flush.messages` above 1), once a majority has written it.
    All,
}

/// An input to the replica. `T` is the caller's token for a proposal, returned with its outcome.
#[derive(Debug)]
pub enum Event<T> {
    /// A validated batch to assign offsets to and append. The buffer is patched in place.
    Propose {
        batch: BytesMut,
        header: BatchHeader,
        /// The highest sequence at which the producer may start if the partition does not know it;
        /// `None` for any. Only the leader checks it, so replicas need not agree on the rule.
        first_sequence_max: Option<i32>,
        /// How the leader recognizes that a marker is a delayed duplicate.
        marker_check: Option<MarkerCheck>,
        acks: Acks,
        token: T,
    },
    /// Like `Propose` with `Acks::All`, but rejected unless the log ends at the batch's base offset.
    ProposeAtOffset { batch: BytesMut, header: BatchHeader, token: T },
    /// Proposes a control entry, which has no records. It is acknowledged once it is applied.
    Control { kind: EntryKind, payload: Bytes, token: T },
    /// Proposes a change of the list of chunks, if this replica leads in `term`. It is acknowledged
    /// once it is applied. A chunk that would not be added is rejected.
    ChangeRemote { change: RemoteChange, term: u64, token: T },
    /// A message from another replica of the group. Validated before raft sees it.
    Message(Box<Message>),
    /// One tick has passed.
    Tick,
    /// See [`Replica::has_unannounced_commit`](crate::Replica::has_unannounced_commit).
    AnnounceCommit,
    /// Replaces the list of the group's replicas whose nodes are down.
    Down { replicas: Vec<u64> },
    /// The leader's process has exited. `rank` is this replica's place in the order in which the
    /// others campaign; rank 0 campaigns immediately.
    LeaderLost { rank: usize },
    /// This replica has installed a snapshot. It reports its new log end to the leader.
    SnapshotInstalled,
    /// Another log or the metadata shows that this entry is committed, and this replica has it: see
    /// [`Replica::has_entry_as_follower`](crate::Replica::has_entry_as_follower).
    Committed { commit_index: u64 },
    /// Starts an election, because no leader is known.
    Campaign,
    /// Transfers leadership to replica `to`, if this replica leads.
    Transfer { to: u64 },
    /// This replica can no longer write. If it leads, another replica should take over at once.
    Resign,
    /// The target membership. A leader takes one step towards it.
    Reconfigure { target: TargetMembership },
    /// The replica may have lost entries or votes that it had acknowledged, and must recover.
    StartRecovery,
    /// Unclean recovery: the metadata has removed all other replicas. If the log reaches
    /// `last_index`, this replica continues as the single voter, in `term` or a later one.
    ForceRecovery { term: u64, last_index: u64 },
    /// The write with this Raft `Ready` number is in the file.
    Written { ready_number: u64 },
    /// The write with this Raft `Ready` number and all earlier ones are on stable storage.
    Synced { ready_number: u64 },
    /// The log was trimmed: entries start at this index, records at this offset.
    Trimmed { first_index: u64, log_start_offset: i64 },
    /// The frames that were found for a [`ReadRequest`].
    Read { request: ReadRequest, frames: Vec<Bytes> },
}

/// Work for the caller: execute the writes in order, and send messages and responses immediately.
#[derive(Debug)]
pub struct Effects<T> {
    pub writes: Vec<Write>,
    pub messages: Vec<Message>,
    pub responses: Vec<(T, ProposalOutcome)>,
    pub applied: Vec<AppliedEntry>,
    pub reads: Vec<ReadRequest>,
    /// Replicas that are missing entries which the log no longer has. They need a snapshot.
    pub needs_snapshot: BTreeSet<u64>,
    /// The log has committed entries that the leader's does not. It must be quarantined, and the
    /// replica reopened without it.
    pub has_diverged: bool,
    /// The group has recovered uncleanly: it continues although a majority of its replicas may have
    /// lost acknowledged entries.
    pub is_unclean: bool,
    /// [`Replica::remote`](crate::Replica::remote) may have changed, and should be saved in a
    /// checkpoint.
    pub has_remote_changed: bool,
}

impl<T> Effects<T> {
    /// Takes the messages. They are large, so it avoids a copy.
    pub(crate) fn send_all(&mut self, messages: &mut Vec<Message>) {
        if self.messages.is_empty() {
            std::mem::swap(&mut self.messages, messages)
        } else {
            self.messages.append(messages)
        }
    }

    /// Whether there is nothing to execute.
    pub fn is_empty(&self) -> bool {
        let Effects {
            writes,
            messages,
            responses,
            applied,
            reads,
            needs_snapshot,
            has_diverged,
            is_unclean,
            has_remote_changed,
        } = self;
        writes.len() + messages.len() + responses.len() + applied.len() + reads.len() + needs_snapshot.len() == 0
            && !(has_diverged | is_unclean | has_remote_changed)
    }
}

impl<T> Default for Effects<T> {
    fn default() -> Self {
        Effects {
            writes: Vec::new(),
            messages: Vec::new(),
            responses: Vec::new(),
            applied: Vec::new(),
            reads: Vec::new(),
            needs_snapshot: BTreeSet::new(),
            has_diverged: false,
            is_unclean: false,
            has_remote_changed: false,
        }
    }
}

/// One write to the log. The caller reports it by `ready`, the number of its Raft `Ready`: first as
/// written, then as synced.
#[derive(Debug)]
pub struct Write {
    pub ready_number: u64,
    /// A changed term or vote. It must be synced before the frames count as persisted.
    pub hard_state: Option<HardState>,
    /// Entries from this index on are truncated first.
    pub truncate_from: Option<u64>,
    pub frames: Vec<Bytes>,
    /// Nothing waits for the sync, so it may be delayed as long as the topic's settings allow.
    pub can_defer_sync: bool,
    /// Whether this is a follower's write of topic records. Such a write can wait if the disk is
    /// full, and must not use up the reserved disk space.
    pub is_follower_write: bool,
}

/// The outcome of a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposalOutcome {
    /// Appended, with the durability that `acks` requires.
    Appended { base_offset: i64, index: u64 },
    /// A duplicate of a batch in the log; carries that batch's result.
    Duplicate { base_offset: i64, timestamp: i64 },
    /// This replica does not lead, or no longer leads.
    NotLeader,
    /// Rejected, with a Kafka error code and a reason.
    Rejected(ErrorCode, String),
}

/// A committed entry for the application state machine.
#[derive(Debug)]
pub enum AppliedEntry {
    /// The log start offset advances to `offset`.
    Trim { offset: i64, first_index: Option<u64> },
    /// A committed batch, in a group whose state machine consumes the records.
    Records { index: u64, batch: Bytes },
    /// The group has these members from this entry on.
    Membership { index: u64, members: Bytes },
}
