//! A replica's initial state, and which of its entries are known to be committed. The stored commit
//! index may be stale, because a change to it alone never triggers a sync.
//!
//! A membership change takes effect when its entry is applied, and a leader proposes the next one
//! only after that. So all changes in a log except the last are committed. A replica that opens its
//! log is therefore at most one change behind, and the quorums of two successive configurations
//! overlap.

use leat_protocol::records::entry::EntryKind;
use leat_storage::{EpochEntry, HardState, RemoteLog, term_at};
use raft::eraftpb::ConfState;

use super::membership;
use super::recovery::Roster;
use super::store::{CachedEntry, Kind};
use crate::producers::ProducerState;

/// A replica's initial state: its identity and the contents of its log, hard state and checkpoint.
#[derive(Debug, Default)]
pub struct InitialState {
    /// At least 1. The metadata assigns a new id each time that it places a replica on a broker.
    pub replica_id: u64,
    pub hard_state: HardState,
    /// The membership at `applied`, and the entry that established it (0 for the initial
    /// membership).
    pub membership: ConfState,
    pub membership_index: u64,
    /// The index and term of an entry that is known to be committed; zeros if there is none.
    pub known_committed: (u64, u64),
    pub first_index: u64,
    pub term_before_first_index: u64,
    pub applied: u64,
    pub applied_end_offset: i64,
    pub commit: u64,
    pub log_start_offset: i64,
    /// The chunks at `applied`.
    pub remote: RemoteLog,
    pub epochs: Vec<EpochEntry>,
    /// Entries after `applied`, in order; all of them on stable storage.
    pub entries: Vec<CachedEntry>,
    /// The producer state at `applied`, with the later entries recorded as uncommitted.
    pub producers: ProducerState,
    /// The log is known to have had entries, whether or not it has any now.
    pub had_entries: bool,
    pub roster: Roster,
    /// The first nonce for recovery polls. Must differ widely each time that a replica is opened,
    /// so that stale responses do not match.
    pub nonce: u64,
}

impl InitialState {
    /// The highest entry that is certainly committed.
    pub(super) fn known_commit(&self) -> u64 {
        let last = self.applied + self.entries.len() as u64;
        let changes: Vec<u64> = (self.applied + 1..)
            .zip(&self.entries)
            .filter(|(_, entry)| entry.kind == Kind::Control(EntryKind::Membership))
            .map(|(index, _)| index)
            .collect();
        let second_last_change = changes.len().checked_sub(2).map_or(0, |at| changes[at]);
        // While a replica is the single voter, everything that it has on stable storage is
        // committed.
        let single_voter_commit = match membership::is_single_voter(&self.membership, self.replica_id) {
            true => changes.first().copied().unwrap_or(last),
            false => 0,
        };
        let (index, term) = self.known_committed;
        let known_committed = if index <= last && self.term_of(index) == Some(term) { index } else { 0 };
        self.commit.max(second_last_change).max(single_voter_commit).max(known_committed).clamp(self.applied, last)
    }

    /// The initial term, and the replica's vote in it.
    pub(super) fn initial_term_and_vote(&self, last_term: u64) -> (u64, u64) {
        let HardState { term, vote } = self.hard_state;
        match self.hard_state.loss_count() {
            Some(_) => (term.max(last_term), self.replica_id),
            None if term >= last_term => (term, vote),
            // The stored vote is from an earlier term. The replica may have voted in the log's last
            // term, so assume that it has.
            None => (last_term, self.replica_id),
        }
    }

    /// The term of an entry in the log.
    pub fn term_of(&self, index: u64) -> Option<u64> {
        term_at(&self.epochs, index).filter(|_| index >= self.first_index)
    }
}
