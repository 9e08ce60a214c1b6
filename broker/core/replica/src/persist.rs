//! Handles disk completions: reports synced entries to raft, completes proposals and frees memory.

use std::collections::VecDeque;

use raft::eraftpb::Message;

use super::{Effects, Replica};

/// A raft `Ready` that has not been reported as persisted yet.
#[derive(Debug)]
pub(super) struct UnpersistedReady {
    pub(super) number: u64,
    pub(super) last_index: u64,
    /// Whether it has anything to write. If not, it is persisted together with its predecessor.
    pub(super) has_writes: bool,
    pub(super) messages: Vec<Message>,
    /// Bytes of its entries.
    pub(super) bytes: u64,
    /// Whether its entries have been reported to the leader as written.
    pub(super) is_write_ack_sent: bool,
}

/// The progress of writes and syncs.
#[derive(Debug, Default)]
pub(super) struct DiskState {
    pub(super) unpersisted: VecDeque<UnpersistedReady>,
    pub(super) unsynced_bytes: u64,
    /// Ticks since the last sync finished, while another one is pending.
    pub(super) unsynced_ticks: usize,
    /// The index of the last synced entry.
    pub(super) last_synced_index: u64,
    /// The number of the last `Ready` that changed the term or the vote.
    pub(super) last_hard_state_ready: u64,
    /// The hard state must be stored even if raft's is unchanged, because a recovery starts or
    /// finishes.
    pub(super) is_hard_state_due: bool,
}

impl DiskState {
    /// A state in which all entries up to `last_synced_index` are on stable storage.
    pub(super) fn new(last_synced_index: u64) -> DiskState {
        DiskState { last_synced_index, ..DiskState::default() }
    }

    /// Whether a changed term or vote is not on stable storage yet. Does not scan `unpersisted`,
    /// which can be very long in a topic that acknowledges before the sync.
    pub(super) fn is_storing_hard_state(&self) -> bool {
        self.unpersisted.front().is_some_and(|first| first.number <= self.last_hard_state_ready)
    }
}

impl<T> Replica<T> {
    pub(super) fn on_written(&mut self, ready_number: u64, effects: &mut Effects<T>) {
        if !self.is_behind_with_syncs() {
            self.mark_written(ready_number, effects);
        }
    }

    fn mark_written(&mut self, ready_number: u64, effects: &mut Effects<T>) {
        let Some(last) = self.last_index_of_ready(ready_number) else { return };
        self.write_progress.own_last_index = last.max(self.write_progress.own_last_index);
        self.send_write_ack(ready_number, effects);
        self.pending_proposals.on_written.complete_through(last, &mut effects.responses);
        self.advance_high_watermark(effects);
        self.free_cached_payloads();
    }

    pub(super) fn on_synced(&mut self, ready_number: u64, effects: &mut Effects<T>) {
        self.disk.unsynced_ticks = 0;
        self.mark_written(ready_number, effects);
        if let Some(last) = self.last_index_of_ready(ready_number) {
            self.disk.last_synced_index = self.disk.last_synced_index.max(last);
        }
        self.mark_persisted(ready_number, effects);
        self.flush(effects);
    }

    pub(super) fn last_index_of_ready(&self, ready_number: u64) -> Option<u64> {
        let ready_count = self.disk.unpersisted.partition_point(|unpersisted| unpersisted.number <= ready_number);
        self.disk
            .unpersisted
            .range(..ready_count)
            .rev()
            .map(|unpersisted| unpersisted.last_index)
            .find(|&last| last > 0)
    }

    /// Reports every `Ready` up to `number` as persisted, and those after it that had nothing to
    /// write.
    pub(super) fn mark_persisted(&mut self, number: u64, effects: &mut Effects<T>) {
        let mut last_persisted_ready = 0;
        while let Some(mut persisted) =
            self.disk.unpersisted.pop_front_if(|unpersisted| unpersisted.number <= number || !unpersisted.has_writes)
        {
            last_persisted_ready = persisted.number;
            self.disk.unsynced_bytes -= persisted.bytes;
            effects.send_all(&mut persisted.messages);
        }
        if last_persisted_ready > 0 {
            self.node.on_persist_ready(last_persisted_ready);
        }
    }

    pub(super) fn advance_high_watermark(&mut self, effects: &mut Effects<T>) {
        let log = &self.node.raft.raft_log;
        let mut index = log.committed;
        if self.settings.acks_before_sync && self.is_leader() {
            index = index.max(self.majority_written_index());
        }
        // Past the last written entry, the file may still contain entries that raft has truncated.
        index = index.min(self.last_written_index(self.node.raft.id));
        // A new leader reports nothing before an entry of its own term is committed.
        self.has_committed_in_term =
            self.is_leader() && log.term(log.committed).is_ok_and(|term| term == self.node.raft.term);
        if self.has_committed_in_term || !self.is_leader() || self.is_single_voter() {
            self.high_watermark = self.high_watermark.max(self.node.store().end_offset_at(index));
        }
        self.pending_proposals.on_commit.complete_through(index.min(self.min_isr_index()), &mut effects.responses);
    }

    /// The highest index that `min.insync.replicas` voters have. `u64::MAX` if that is no more than
    /// a majority, which a commit already requires.
    fn min_isr_index(&self) -> u64 {
        if self.settings.min_insync_replicas <= 2 {
            return u64::MAX;
        }
        let synced_index = |voter: &u64| self.node.raft.prs().get(*voter).map_or(0, |progress| progress.matched);
        let stored_index = |voter: &u64| {
            if self.settings.acks_before_sync { self.last_written_index(*voter) } else { synced_index(voter) }
        };
        let min_isr_index_of = |voters: &[u64]| {
            let required = self.settings.min_insync_replicas.min(voters.len());
            if required <= voters.len() / 2 + 1 {
                u64::MAX
            } else {
                quorum_index(required, voters.iter().map(stored_index))
            }
        };
        self.voter_sets().map(min_isr_index_of).min().unwrap_or(u64::MAX)
    }

    /// The voter sets: the current one and, in a joint configuration, the outgoing one. Each needs
    /// its own majority.
    pub(super) fn voter_sets(&self) -> impl Iterator<Item = &[u64]> {
        let members = self.node.store().membership();
        [&members.voters[..], &members.voters_outgoing[..]].into_iter().filter(|voters| !voters.is_empty())
    }

    /// Frees cached payloads: those that every live follower has, and then the oldest ones above
    /// `entry_cache_bytes_max`.
    pub(super) fn free_cached_payloads(&mut self) {
        let (applied, is_only_member) = (self.applied(), self.is_only_member());
        let last_written = self.write_progress.own_last_index;
        let mut last_freeable_index =
            if is_only_member { last_written } else { self.disk.last_synced_index.min(applied) };
        if self.settings.applies_records {
            last_freeable_index = last_freeable_index.min(self.disk.last_synced_index).min(applied);
        }
        if !self.node.store().caches_any_up_to(last_freeable_index.max(applied)) {
            return;
        }
        let cache_bytes_max = self.settings.entry_cache_bytes_max;
        let last_fully_replicated =
            if self.is_leader() && !is_only_member { self.min_matched_index() } else { u64::MAX };
        self.node.mut_store().free_payloads(last_freeable_index.min(last_fully_replicated), applied, 0);
        self.node.mut_store().free_payloads(last_freeable_index, applied, cache_bytes_max);
    }

    /// The last entry that all live followers have.
    fn min_matched_index(&self) -> u64 {
        let raft = &self.node.raft;
        let live_replicas = raft.prs().iter().filter(|(id, _)| !self.quiescence.down_replicas.contains(id));
        live_replicas.map(|(_, progress)| progress.matched).min().unwrap_or(0)
    }
}

/// The highest index that `count` of the voters have.
pub(super) fn quorum_index(count: usize, indexes: impl Iterator<Item = u64>) -> u64 {
    let mut indexes: Vec<u64> = indexes.collect();
    indexes.sort_unstable();
    indexes.len().checked_sub(count).map_or(0, |at| indexes[at])
}
