//! Records that are committed twice, because a proposer that gets no response proposes them again.
//!
//! A record has an id and is applied once, so it cannot undo a change that came between
//! its two entries.

use super::apply::RecordError;
use super::image::Image;
use super::record::ProposalId;

/// Numbers the records that one process proposes.
#[derive(Debug)]
pub struct Proposer {
    process_id: u64,
    sequence: u64,
}

impl Proposer {
    /// `process_id` must be random.
    pub fn new(process_id: u64) -> Proposer {
        Proposer { process_id, sequence: 0 }
    }

    /// The id of the next record.
    pub fn next_id(&mut self, node_id: i32) -> ProposalId {
        self.sequence += 1;
        ProposalId { node_id, process_id: self.process_id, sequence: self.sequence }
    }
}

impl Image {
    /// Fails unless a proposal is the newest of its process, and remembers it.
    pub(super) fn admit_proposal(&mut self, id: ProposalId) -> Result<(), RecordError> {
        let last = self.last_proposals.get(&id.node_id);
        if last.is_some_and(|last| last.process_id == id.process_id && last.sequence >= id.sequence) {
            return Err(RecordError::Duplicate);
        }
        self.last_proposals.insert(id.node_id, id);
        Ok(())
    }
}
