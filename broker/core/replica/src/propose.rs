//! Proposals. On the leader, a batch is checked against the producer state, assigned offsets and
//! stepped into raft in one operation.

use bytes::Bytes;
use leat_protocol::ErrorCode;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader, Marker};
use raft::eraftpb::{Entry, Message, MessageType};

use super::backlog::Proposal;
use super::{Acks, Effects, ProposalOutcome, Replica};
use crate::producers::Verdict;

impl<T> Replica<T> {
    pub(super) fn propose(&mut self, proposal: Proposal<T>, effects: &mut Effects<T>) {
        let Proposal { mut batch, header, first_sequence_max, marker_check, keeps_offset, acks, token } = proposal;
        let Some(base_offset) = self.ensure_leading(effects) else {
            effects.responses.push((token, ProposalOutcome::NotLeader));
            return;
        };
        if let Some((required, in_sync)) = self.isr_shortfall().filter(|_| acks == Acks::All) {
            let reason = format!("{required} in-sync replicas are required, there are {in_sync}");
            effects.responses.push((token, ProposalOutcome::Rejected(ErrorCode::NOT_ENOUGH_REPLICAS, reason)));
            return;
        }
        if keeps_offset && header.base_offset != base_offset {
            let reason = format!("the batch is at offset {}, but the log ends at {base_offset}", header.base_offset);
            effects.responses.push((token, ProposalOutcome::Rejected(ErrorCode::OFFSET_OUT_OF_RANGE, reason)));
            return;
        }
        let marker = Marker::parse(&header, &batch);
        let verdict = match marker {
            // A restored batch was checked when it was first appended.
            _ if keeps_offset => Verdict::Append,
            Some(marker) => self.producers.check_marker_with(&header, marker, marker_check),
            None => self.producers.check_starting_by(&header, first_sequence_max),
        };
        match verdict {
            Verdict::Append => {}
            Verdict::Duplicate { base_offset, timestamp, pending } => {
                let outcome = ProposalOutcome::Duplicate { base_offset, timestamp };
                match pending {
                    Some(index) => self.complete_when_acked(index, acks, token, outcome),
                    None => effects.responses.push((token, outcome)),
                }
                return;
            }
            Verdict::Reject(rejection) => {
                effects
                    .responses
                    .push((token, ProposalOutcome::Rejected(rejection.error_code(), rejection.to_string())));
                return;
            }
        }
        if let Some(tick) = self.transaction_tick
            && header.is_transactional()
            && marker.is_none()
            && self.producers.open_transaction(header.producer_id).is_none()
        {
            // If this fails, so does the append of the batch.
            self.append(entry::frame(EntryKind::Tick, base_offset, self.term(), &tick));
        }
        records::set_base_offset(&mut batch, base_offset);
        records::set_leader_epoch(&mut batch, self.term());
        let end_offset = base_offset + i64::from(header.last_offset_delta) + 1;
        let Some(index) = self.append(batch.freeze()) else {
            effects.responses.push((token, ProposalOutcome::NotLeader));
            return;
        };
        self.leader_next_offset = Some(end_offset);
        // Record the assigned offset, not the one that the client wrote: duplicates get it in their
        // response.
        let assigned_header = BatchHeader { base_offset, ..header };
        match marker {
            Some(marker) => self.producers.append_marker(index, &assigned_header, marker),
            None => self.producers.append(index, &assigned_header),
        }
        self.producers_last_index = index;
        self.complete_when_acked(index, acks, token, ProposalOutcome::Appended { base_offset, index });
    }

    /// Sets the payload of a tick that precedes the first batch of each transaction. Pipelines flush
    /// the earlier rows at it, since they cannot reach a tick behind an open transaction.
    pub fn set_transaction_tick(&mut self, payload: Option<[u8; 16]>) {
        self.transaction_tick = payload;
    }

    pub(super) fn propose_control(&mut self, kind: EntryKind, payload: &[u8], token: T, effects: &mut Effects<T>) {
        let index = match self.ensure_leading(effects) {
            Some(end_offset) => self.append(entry::frame(kind, end_offset, self.term(), payload)),
            None => None,
        };
        match index {
            Some(index) => {
                let base_offset = self.leader_next_offset.unwrap_or_default();
                self.pending_proposals.on_applied.push(index, token, ProposalOutcome::Appended { base_offset, index });
            }
            None => effects.responses.push((token, ProposalOutcome::NotLeader)),
        }
    }

    /// The next offset, if this replica leads. A single voter campaigns on its first write.
    pub(super) fn ensure_leading(&mut self, effects: &mut Effects<T>) -> Option<i64> {
        if self.leader_next_offset.is_none() {
            if !self.is_leader() && self.is_single_voter() {
                self.campaign();
            }
            self.flush(effects);
        }
        self.leader_next_offset
    }

    /// If too few replicas are in sync: how many are required, and how many there are.
    fn isr_shortfall(&self) -> Option<(usize, usize)> {
        let count_isr = |voters: &[u64]| {
            // A setting above the replica count means all replicas (KIP-966).
            let required = self.settings.min_insync_replicas.min(voters.len());
            (required, self.in_sync().filter(|replica| voters.contains(replica)).count())
        };
        self.voter_sets().map(count_isr).find(|(required, in_sync)| required > in_sync)
    }

    pub(super) fn complete_when_acked(&mut self, index: u64, acks: Acks, token: T, outcome: ProposalOutcome) {
        match acks {
            Acks::Leader => self.pending_proposals.on_written.push(index, token, outcome),
            Acks::All => self.pending_proposals.on_commit.push(index, token, outcome),
        }
    }

    /// Proposes one entry to raft and returns its index, or `None` if raft dropped it.
    pub(super) fn append(&mut self, data: Bytes) -> Option<u64> {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        message.entries = vec![Entry { data, ..Entry::default() }].into();
        self.node.raft.step(message).ok()?;
        Some(self.node.raft.raft_log.last_index())
    }

    pub(super) fn term(&self) -> i32 {
        i32::try_from(self.node.raft.term).unwrap_or(i32::MAX)
    }
}
