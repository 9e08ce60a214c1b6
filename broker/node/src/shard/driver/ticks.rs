//! Records the wall clock before the batches of a partition that pipelines read. The leader does
//! this as it appends, so it does not depend on a pipeline that is paused or has yet to restart.

use leat_protocol::records::entry::EntryKind;
use leat_replica::Event;

use super::{Phase, ReplicaDriver};
use crate::clock::now_ms;
use crate::shard::Ticket;

impl ReplicaDriver {
    /// Call this before a batch is proposed.
    pub(in crate::shard) fn tick_if_due(&mut self) {
        let (Some(interval_ms), Phase::Open(open)) = (self.partition.tick_interval_ms(), &mut self.phase) else {
            return;
        };
        let (replica, wall_ms) = (&mut open.replica, now_ms());
        // The tick of an earlier term may have been truncated.
        if open.last_tick.is_some_and(|(term, ms)| term == replica.current_term() && wall_ms.abs_diff(ms) < interval_ms)
        {
            return;
        }
        // Only pipelines measure idle time.
        let elapsed_ms = 0_i64;
        let payload = [elapsed_ms.to_be_bytes(), wall_ms.to_be_bytes()].concat().into();
        replica.step(Event::Control { kind: EntryKind::Tick, payload, token: Ticket::new().0 }, &mut self.effects);
        let is_appended = replica.is_leader() && !replica.is_transferring_leadership();
        open.last_tick = is_appended.then(|| (replica.current_term(), wall_ms));
    }
}
