//! Moves entries from raft into the store and applies them once they are committed.

use bytes::Bytes;
use leat_protocol::records::BatchHeader;
use leat_protocol::records::entry::EntryKind;
use leat_storage::HardState;
use raft::eraftpb::{self, Entry};

use super::followers::Followers;
use super::store::Kind;
use super::{AppliedEntry, Effects, Replica, frame};

impl<T> Replica<T> {
    /// Adds new entries to the store. Returns the index from which the log must first be truncated,
    /// if any, and the entries' frames (their encoding in the log).
    pub(super) fn store_entries(&mut self, entries: &[Entry]) -> (Option<u64>, Vec<Bytes>) {
        let Some(first) = entries.first() else { return (None, Vec::new()) };
        let store = self.node.mut_store();
        let truncate_from = (first.index <= store.last()).then_some(first.index);
        if let Some(index) = truncate_from {
            store.truncate_from(index);
            self.producers.truncate(index);
            self.producers_last_index = self.producers_last_index.min(index - 1);
            self.disk.last_synced_index = self.disk.last_synced_index.min(index - 1);
            self.write_progress.own_last_index = self.write_progress.own_last_index.min(index - 1);
            // Write completions that arrive late for the truncated entries must not count for their
            // replacements.
            for unpersisted in &mut self.disk.unpersisted {
                unpersisted.last_index = unpersisted.last_index.min(index - 1);
            }
        }
        let mut frames = Vec::with_capacity(entries.len());
        for entry in entries {
            let store = self.node.mut_store();
            // This cannot fail: the replica encoded its own entries, and validated a peer's before
            // raft saw them.
            let Ok((frame, cached)) = frame::entry_to_frame(entry, store.end_offset()) else {
                unreachable!("entry {} was checked before it was stepped", entry.index)
            };
            if entry.index > self.producers_last_index {
                if cached.kind == Kind::Data
                    && let Ok(header) = BatchHeader::parse(&frame)
                {
                    self.producers.append_frame(entry.index, &header, &frame);
                }
                self.producers_last_index = entry.index;
            }
            store.push(entry.term, cached);
            frames.push(frame);
        }
        (truncate_from, frames)
    }

    /// The hard state to persist, if it has changed.
    pub(super) fn changed_hard_state(&mut self, hard_state: Option<&eraftpb::HardState>) -> Option<HardState> {
        let stored = self.node.store().hard_state();
        let &eraftpb::HardState { term, vote, .. } = hard_state.unwrap_or(stored);
        let must_persist =
            std::mem::take(&mut self.disk.is_hard_state_due) || stored.term != term || stored.vote != vote;
        must_persist
            .then(|| self.recovery.as_ref().map_or(HardState { term, vote }, |recovery| recovery.hard_state(term)))
    }

    pub(super) fn apply(&mut self, committed: &[Entry], effects: &mut Effects<T>) {
        for entry in committed {
            // Expire producers after each entry: replicas commit in batches of different sizes, but
            // must expire the same producers.
            self.producers.commit(entry.index);
            self.producers.expire(self.settings.producer_expiration_ms);
            let Some(cached) = self.node.store().cached(entry.index) else { continue };
            match cached.kind {
                Kind::Data if self.settings.applies_records => {
                    let batch = cached.data.clone().unwrap_or_default();
                    effects.applied.push(AppliedEntry::Records { index: entry.index, batch });
                }
                Kind::Data | Kind::Control(EntryKind::NoOp) => {}
                Kind::Control(EntryKind::Trim | EntryKind::Metadata) => self.apply_to_tiers(entry.index, effects),
                Kind::Control(EntryKind::Membership) => self.apply_membership(entry, effects),
                // Pipelines read these entries from the log.
                Kind::Control(EntryKind::Tick | EntryKind::Advance | EntryKind::Pipeline | EntryKind::Base) => {}
                Kind::Control(kind) => {
                    tracing::warn!(?kind, index = entry.index, "skipped an entry written by a later release");
                }
            }
        }
        let Some(last) = committed.last() else { return };
        self.node.advance_apply_to(last.index);
        self.node.mut_store().mark_applied(committed.iter().map(|entry| entry.index));
        self.pending_proposals.on_applied.complete_through(last.index, &mut effects.responses);
        self.free_cached_payloads();
    }

    pub(super) fn update_leadership(&mut self, effects: &mut Effects<T>) {
        match (self.is_leader(), self.leader_next_offset) {
            (true, None) => {
                self.leader_next_offset = Some(self.node.store().end_offset());
                self.reset_write_progress();
            }
            #[cfg(debug_assertions)]
            (false, Some(_)) if self.assigns_offsets_after_step_down => {}
            (false, Some(_)) => {
                self.leader_next_offset = None;
                (self.followers, self.voter_probe) = (Followers::default(), None);
                self.barriers.clear();
                self.backlog.fail(&mut effects.responses);
                self.pending_proposals.on_written.fail(&mut effects.responses);
                self.pending_proposals.on_commit.fail(&mut effects.responses);
                self.pending_proposals.on_applied.fail(&mut effects.responses);
            }
            _ => {}
        }
    }
}
