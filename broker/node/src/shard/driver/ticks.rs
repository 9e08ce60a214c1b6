//! Records the wall clock before the batches of a partition that pipelines read. The leader does
//! this as it appends, so it does not depend on a pipeline that is paused or has yet to restart.

use leat_protocol::records::entry::EntryKind;
use leat_replica::Event;

use super::{Phase, ReplicaDriver};
use crate::clock::pipeline_ms;
use crate::partition::NO_PERIODIC_TICKS;
use crate::shard::Ticket;

impl ReplicaDriver {
    /// Call this before a batch is proposed.
    pub(in crate::shard) fn tick_if_due(&mut self) {
        let Phase::Open(open) = &mut self.phase else { return };
        let replica = &mut open.replica;
        let Some(interval_ms) = self.partition.tick_interval_ms() else { return replica.set_transaction_tick(None) };
        // The elapsed time, which comes first, is 0: only pipelines measure idle time.
        let (mut payload, wall_ms) = ([0; 16], pipeline_ms());
        payload[8..].copy_from_slice(&wall_ms.to_be_bytes());
        replica.set_transaction_tick(Some(payload));
        // The tick of an earlier term may have been truncated.
        let is_recent = |(term, ms): (u64, i64)| term == replica.current_term() && wall_ms.abs_diff(ms) < interval_ms;
        if interval_ms == NO_PERIODIC_TICKS || open.last_tick.is_some_and(is_recent) {
            return;
        }
        let payload = payload.to_vec().into();
        replica.step(Event::Control { kind: EntryKind::Tick, payload, token: Ticket::new().0 }, &mut self.effects);
        let is_appended = replica.is_leader() && !replica.is_transferring_leadership();
        open.last_tick = is_appended.then(|| (replica.current_term(), wall_ms));
    }
}
