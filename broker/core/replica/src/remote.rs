//! The list of a log's chunks in the object store, as replicated state (docs/internals/tiering.md).
//!
//! Replicas can disagree on the log start: a full disk or lost files raise it on one of them. So
//! only the leader compares a chunk with the log start, before it proposes the chunk. Applying an
//! entry depends on nothing but the list and the entry.

use leat_protocol::ErrorCode;
use leat_protocol::records::entry::{self, EntryKind};
use leat_storage::{RemoteChange, RemoteLog};

use super::store::{CachedEntry, Kind};
use super::{AppliedEntry, Effects, ProposalOutcome, Replica, frame};

/// Where a log starts, and which part of it is remote.
#[derive(Debug, Clone)]
pub(super) struct Tiers {
    pub(super) log_start: i64,
    pub(super) remote: RemoteLog,
}

impl Tiers {
    /// Applies a `Trim` or `Metadata` entry. Returns the offset that it trims the log to, if any.
    fn apply(&mut self, cached: &CachedEntry) -> Option<i64> {
        let offset = match cached.kind {
            Kind::Control(EntryKind::Trim) => frame::trim_offset(cached.data.as_ref()?)?,
            Kind::Control(EntryKind::Metadata) => match decode_change(cached.data.as_ref()?)? {
                RemoteChange::ChunkAdded(chunk) => {
                    self.remote.add(chunk, chunk.base_offset);
                    return None;
                }
                // Any replica may have deleted its local copy of any chunk.
                RemoteChange::Cleared => std::mem::take(&mut self.remote).chunks().last()?.end_offset,
                RemoteChange::Disabled { log_start } => {
                    self.remote = RemoteLog::default();
                    log_start
                }
            },
            _ => return None,
        };
        self.log_start = self.log_start.max(offset);
        self.remote.trim(offset);
        Some(offset)
    }
}

fn decode_change(frame: &[u8]) -> Option<RemoteChange> {
    let (_, payload) = entry::parse(frame).ok()??;
    RemoteChange::decode(payload).inspect_err(|error| tracing::warn!(%error, "skipped a malformed entry")).ok()
}

impl<T> Replica<T> {
    /// The chunks at the applied index.
    pub fn remote(&self) -> &RemoteLog {
        &self.tiers.remote
    }

    /// Proposes a change if this replica leads in `term`, and the change will take effect after the
    /// entries that are already in the log.
    pub(super) fn propose_remote_change(
        &mut self,
        change: RemoteChange,
        term: u64,
        token: T,
        effects: &mut Effects<T>,
    ) {
        // Move earlier proposals into the store, where the check finds them.
        self.flush(effects);
        if self.ensure_leading(effects).is_none() || self.current_term() != term {
            return effects.responses.push((token, ProposalOutcome::NotLeader));
        }
        if let RemoteChange::ChunkAdded(chunk) = change {
            let Tiers { log_start, mut remote } = self.tiers_at_log_end();
            if !remote.add(chunk, log_start) {
                let reason = format!("chunk {} neither continues the list nor has the log start", chunk.name());
                return effects.responses.push((token, ProposalOutcome::Rejected(ErrorCode::INVALID_REQUEST, reason)));
            }
        }
        self.propose_control(EntryKind::Metadata, &change.encode(), token, effects);
    }

    fn tiers_at_log_end(&self) -> Tiers {
        let (store, mut tiers) = (self.node.store(), self.tiers.clone());
        for cached in (self.applied() + 1..=store.last()).filter_map(|index| store.cached(index)) {
            tiers.apply(cached);
        }
        tiers
    }

    /// Applies the `Trim` or `Metadata` entry at `index`.
    pub(super) fn apply_to_tiers(&mut self, index: u64, effects: &mut Effects<T>) {
        let Some(cached) = self.node.store().cached(index) else { return };
        let may_change_list = cached.kind == Kind::Control(EntryKind::Metadata) || !self.tiers.remote.is_empty();
        if let Some(offset) = self.tiers.apply(cached) {
            let first_index = cached.data.as_deref().and_then(frame::trim_first_index);
            self.producers.trim(offset);
            effects.applied.push(AppliedEntry::Trim { offset, first_index });
        }
        effects.has_remote_changed |= may_change_list;
    }
}
