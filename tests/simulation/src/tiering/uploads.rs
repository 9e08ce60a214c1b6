//! The actions of tiering: uploads, their proposals, trims of both tiers, and local trims.

use leat_protocol::records::entry::EntryKind;
use leat_replica::{Event, ProposalOutcome, trim_payload};
use leat_storage::{Chunk, RemoteChange};

use super::world::{Caller, World};
use crate::InjectedBug;

impl World {
    /// A leader uploads the entries after its last chunk. The proposal follows some steps later.
    pub(super) fn upload(&mut self, node_index: usize) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let (Some(replica), Some(reader)) = (&node.replica, node.disk.reader()) else { return Ok(()) };
        let last = replica.remote().chunks().last();
        let uploaded_end = last.map_or(node.log_start, |last| last.end_offset);
        if !replica.is_established_leader() || replica.applied_end_offset() <= uploaded_end {
            return Ok(());
        }
        let term = u64::from(replica.leader_epoch().unsigned_abs());
        let first_index = match last {
            Some(last) if last.next_index >= reader.first_index() => last.next_index,
            // The entries in between were trimmed. They have no records, and neither has the list.
            Some(last) if last.end_offset <= node.log_start => {
                return self.change(node_index, RemoteChange::Cleared, term);
            }
            Some(last) => return Err(format!("the entries after {last:?} are in neither tier")),
            // The checkpoint with the emptied list is not saved yet.
            None if !reader.remote().is_empty() => return Ok(()),
            None if reader.local_start_offset() > node.log_start => {
                return Err("the log start is in neither tier".into());
            }
            None => reader.entry_index_of(node.log_start).map_err(|error| error.to_string())?.max(reader.first_index()),
        };
        let (bytes_max, nonce) = (500 + self.random.below(6000) as u64, self.random.next());
        let built = reader.build_chunk(first_index, replica.last_readable_index() + 1, bytes_max, term, nonce);
        let (chunk, bytes) = built.map_err(|error| error.to_string())?;
        if self.store.put(&chunk, bytes) || self.options.bug == Some(InjectedBug::FailedUploadListed) {
            // Some responses take long enough for an election.
            let delay_max = if self.random.per_mille(200) { 3000 } else { 30 };
            self.uploads.push((self.now + self.random.below(delay_max) as u32, node_index, chunk));
        }
        Ok(())
    }

    /// Proposes one of the finished uploads, whether or not its node still leads.
    pub(super) fn propose_upload(&mut self) -> Result<(), String> {
        let Some(position) = self.uploads.iter().rposition(|(due, ..)| *due <= self.now) else { return Ok(()) };
        let (_, node_index, chunk) = self.uploads.remove(position);
        if self.nodes[node_index].replica.as_ref().is_some_and(|replica| replica.current_term() > chunk.term) {
            self.orphans.insert(chunk.name());
            self.count("deposed uploads");
        }
        self.change(node_index, RemoteChange::ChunkAdded(chunk), chunk.term)
    }

    fn change(&mut self, node_index: usize, change: RemoteChange, term: u64) -> Result<(), String> {
        let token = match change {
            RemoteChange::ChunkAdded(chunk) => Caller::Uploader(chunk),
            RemoteChange::Cleared | RemoteChange::Disabled { .. } => Caller::Nobody,
        };
        self.event(node_index, Event::ChangeRemote { change, term, token })
    }

    pub(super) fn on_upload_outcome(
        &mut self,
        node_index: usize,
        chunk: Chunk,
        outcome: &ProposalOutcome,
    ) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let is_listed = node.replica.as_ref().is_some_and(|replica| replica.remote().chunks().contains(&chunk));
        match outcome {
            ProposalOutcome::Appended { .. } if is_listed || chunk.end_offset <= node.log_start => self.count("chunks"),
            ProposalOutcome::Appended { .. } => return Err(format!("{chunk:?} was acknowledged and is not listed")),
            ProposalOutcome::Rejected(..) => {
                self.orphans.insert(chunk.name());
                self.count("rejected chunks");
            }
            _ => {}
        }
        Ok(())
    }

    /// Retention or DeleteRecords, which may pass the last chunk; or tiering is disabled.
    pub(super) fn trim(&mut self, node_index: usize) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let Some(replica) = node.replica.as_ref().filter(|replica| replica.is_leader()) else { return Ok(()) };
        let (term, length) = (replica.current_term(), (replica.high_watermark() - node.log_start).max(0));
        let offset = match self.random.below(10) {
            0 => return self.change(node_index, RemoteChange::Cleared, term),
            1 => node.log_start + length,
            2 => replica.remote().chunks().last().map_or(0, |last| last.end_offset),
            _ => node.log_start + self.random.below(length as usize / 4 + 1) as i64,
        };
        let (kind, payload) = (EntryKind::Trim, trim_payload(offset));
        self.event(node_index, Event::Control { kind, payload, token: Caller::Nobody })
    }

    /// Local retention, which requests more than may be deleted.
    pub(super) fn trim_local(&mut self, node_index: usize) -> Result<(), String> {
        let node = &mut self.nodes[node_index];
        let Some(replica) = &node.replica else { return Ok(()) };
        let first_retained_index =
            if self.random.per_mille(500) { replica.first_index_needed_by_followers() } else { u64::MAX };
        if node.disk.trim_local(i64::MAX, first_retained_index)? {
            self.count("local trims");
        }
        self.report_log_start(node_index)
    }
}
