//! Makes writes durable. Small ones go to the journal. For the others, a log has at most one sync
//! running on the pool, and the next one covers everything written in the meantime.

use std::time::Instant;

use leat_storage::{Error, SyncRound};

use super::WriteLoop;
use super::command::Command;
use crate::log_state::LogState;
use crate::{Slot, WriterEvent};

impl WriteLoop {
    /// Starts everything that is due: syncs, and retries of writes that failed on a full disk.
    pub(super) fn poll_slots(&mut self) {
        let now = Instant::now();
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            self.slots_to_poll.extend(self.timers.pop_first().map(|(_, slot)| slot));
        }
        let mut slots = std::mem::take(&mut self.slots_to_poll);
        slots.iter().for_each(|&slot| self.retry_writes(slot, now));
        self.journal(&slots, now);
        for slot in slots.drain(..) {
            self.sync(slot, now);
            if let Some(state) = self.slots.get_mut(&slot) {
                let deadline = state.deadline();
                if let Some(previous_deadline) = std::mem::replace(&mut state.timer, deadline) {
                    self.timers.remove(&(previous_deadline, slot));
                }
                self.timers.extend(deadline.map(|at| (at, slot)));
            }
        }
        self.slots_to_poll = slots;
        if std::mem::take(&mut self.has_awaited_event) {
            self.outbox.send([]);
        }
    }

    fn retry_writes(&mut self, slot: Slot, now: Instant) {
        while self.slot(slot).is_some_and(|state| state.can_retry(now) && !state.is_offloaded() && !state.is_offline())
        {
            let Some((write, now_ms)) = self.slot(slot).and_then(LogState::pop_stalled) else { break };
            if !self.try_write(slot, write, now_ms) {
                break;
            }
        }
    }

    /// Hands the journal all writes that it takes. Only a failure comes back to this thread.
    fn journal(&mut self, slots: &[Slot], now: Instant) {
        let mut batch = self.journal.as_ref().and_then(|journal| journal.batch());
        let offer = |slot: &Slot| Some((*slot, self.slots.get_mut(slot)?.journal(batch.as_mut(), now)?));
        let writes: Vec<_> = slots.iter().filter_map(offer).collect();
        let Some(batch) = batch.filter(|_| !writes.is_empty()) else { return };
        let (outbox, commands) = (self.outbox.clone(), self.commands.clone());
        batch.submit(move |is_durable| match is_durable {
            true => {
                outbox.send(writes.into_iter().map(|(slot, ready_number)| WriterEvent::Synced { slot, ready_number }))
            }
            false => writes.into_iter().for_each(|(slot, _)| commands.send(Command::JournalFailed { slot })),
        });
    }

    /// Syncs a log if a sync is due.
    fn sync(&mut self, slot: Slot, now: Instant) {
        let Some(state) = self.slot(slot) else { return };
        match state.start_sync(now) {
            Ok(Some((ready_number, round))) => {
                let (commands, outbox, metrics) = (self.commands.clone(), self.outbox.clone(), self.metrics.clone());
                self.pool.sync(move || {
                    let (started, result) = (Instant::now(), round.run());
                    if result.is_ok() {
                        // The count also shows that the disk works, so it omits failures.
                        metrics.syncs.observe(started.elapsed().as_secs_f64());
                        // The shard is waiting for this event, so send it first.
                        outbox.send([WriterEvent::Synced { slot, ready_number }]);
                    }
                    commands.send(Command::SyncFinished { slot, ready_number, round, result });
                });
            }
            Ok(None) => {}
            Err(error) => self.take_offline(slot, &error),
        }
    }

    pub(super) fn on_sync_finished(
        &mut self,
        slot: Slot,
        ready_number: u64,
        round: SyncRound,
        result: Result<(), Error>,
    ) {
        self.slots_to_poll.push(slot);
        let Some(state) = self.slot(slot) else { return };
        let outcome = state.finish_sync(ready_number, round, result);
        if let Some(reason) = state.close_reason() {
            self.close_log(slot, reason);
        } else if let Err(error) = outcome {
            self.take_offline(slot, &error);
        }
    }
}
