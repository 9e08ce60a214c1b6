//! The commands of tiered storage: changes of the list of chunks, and local trims.

use leat_disk::{Job, Slot, Writer};
use leat_replica::{Event, ProposalOutcome};
use leat_storage::RemoteChange;
use tokio::sync::oneshot;

use super::{Phase, ReplicaDriver};
use crate::shard::Ticket;

impl ReplicaDriver {
    pub(in crate::shard) fn is_corrupt(&self) -> bool {
        self.corruption.is_some()
    }

    pub(in crate::shard) fn change_remote(&mut self, change: RemoteChange, term: u64, ticket: Ticket) {
        // A replica that awaits repair may have lost its oldest segments. A list that it started
        // would omit records that the other replicas have.
        if self.is_corrupt() && self.partition.remote().is_empty() {
            return ticket.respond(ProposalOutcome::NotLeader);
        }
        self.step(Event::ChangeRemote { change, term, token: ticket });
    }

    pub(in crate::shard) fn trim_local(&self, slot: Slot, offset: i64, done: oneshot::Sender<()>, writer: &Writer) {
        let Phase::Open(open_replica) = &self.phase else { return };
        let first_retained_index = match self.partition.is_disk_full() {
            true => u64::MAX,
            false => open_replica.replica.first_index_needed_by_followers(),
        };
        writer.send(Job::TrimLocal { slot, offset, first_retained_index, done });
    }
}
