//! Applies log entries to the stage. An entry can emit without bound, so the stage may pause
//! in between, and the operator's position moves only once the entry is applied.

use bytes::Bytes;
use leat_operators::stage::{Emission, Target};
use leat_protocol::records::BatchHeader;

use super::{Control, Entry, NextAction, Operator, OperatorError, Switch, outbox};

/// The fixed cost of replaying an entry after a restart, expressed in bytes on top of the entry's
/// size.
const ENTRY_REPLAY_COST_BYTES: u64 = 256;

/// The work that the stage has left.
#[derive(Debug, Clone, Copy)]
pub(super) enum Paused {
    InEntry {
        end_offset: i64,
    },
    /// See [`Operator::start_flush_before`].
    BeforeEntry,
}

impl Operator {
    /// Applies the next entry, or its first part: see [`Operator::is_paused`].
    pub fn apply(&mut self, entry: &Entry, out: &mut Vec<Emission>) -> Result<NextAction, OperatorError> {
        assert!(!self.is_paused(), "the previous entry is partly applied");
        if let Some(acked_end_sequence) = self.acked_end_sequence {
            let next_sequence =
                self.next_sequences.get(&Target::Output(self.role.partition)).copied().unwrap_or_default();
            self.stage.omit_payloads_before(out.len() + outbox::distance(next_sequence, acked_end_sequence));
        }
        let action = match entry {
            Entry::Batch(batch) => {
                self.replay_cost_bytes += batch.len() as u64;
                self.paused = Some(Paused::InEntry { end_offset: self.push_batch(batch)? });
                self.stage.push_header(&BatchHeader::parse(batch)?);
                return self.resume(out);
            }
            Entry::Skipped(header) => {
                if self.stage.push_header(header) | self.stage.push_skipped(header.next_offset()) {
                    self.paused = Some(Paused::InEntry { end_offset: header.next_offset() });
                    return self.resume(out);
                }
                self.next_offset = header.next_offset();
                NextAction::Continue
            }
            // If snapshots counted as replay, those of a partition's readers would trigger each other.
            Entry::Control(Control::Snapshot(_)) => {
                self.next_index += 1;
                self.flushed_offset = self.flushed_offset();
                return Ok(NextAction::Continue);
            }
            Entry::Control(Control::Switch(switch)) => self.apply_switch(*switch),
            Entry::Control(Control::SnapshotRequest { pipeline }) if *pipeline == self.role.pipeline.number => {
                self.request_snapshot();
                NextAction::Continue
            }
            Entry::Control(Control::SourcePartitions(entry)) if entry.pipeline == self.role.pipeline.number => {
                self.stage.add_senders(entry.scan.into(), entry.count as usize);
                NextAction::Continue
            }
            Entry::Control(Control::CutBarrier { offset, .. }) if *offset < self.next_offset => NextAction::Continue,
            Entry::Control(control) => {
                // After a snapshot, no replay finds the acceptance again.
                if *control == (Control::LossAccepted { pipeline: self.role.pipeline.number }) {
                    self.request_snapshot();
                }
                self.stage.push_control(control);
                self.stage.set_offset(self.next_offset);
                self.has_rows_since_tick &= !matches!(control, Control::Tick(_));
                self.paused = Some(Paused::InEntry { end_offset: self.next_offset });
                return self.resume(out);
            }
            Entry::Other => NextAction::Continue,
        };
        self.finish_entry();
        Ok(action)
    }

    /// Whether an entry is partly applied. Until it is applied, call only [`Operator::resume`].
    pub fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Makes the stage pause as often as it can. Its emissions stay the same.
    pub fn use_short_runs(&mut self) {
        self.stage.use_short_runs();
    }

    /// Continues with the entry that is partly applied, until the next pause.
    pub fn resume(&mut self, out: &mut Vec<Emission>) -> Result<NextAction, OperatorError> {
        let Some(paused) = self.paused else { return Ok(NextAction::Continue) };
        let first_new_emission = out.len();
        let step = self.stage.run(&mut self.last_savepoint, out)?;
        self.advance_sequences(&out[first_new_emission..]);
        if step.is_done {
            self.paused = None;
            if let Paused::InEntry { end_offset } = paused {
                self.next_offset = end_offset;
                self.finish_entry();
            }
        }
        Ok(step.savepoint.map_or(NextAction::Continue, NextAction::Savepoint))
    }

    /// Applies an entry to its end, or until it awaits schemas, and passes over savepoints. For small
    /// inputs only.
    pub fn apply_to_end(&mut self, entry: &Entry, out: &mut Vec<Emission>) -> Result<(), OperatorError> {
        self.apply(entry, out)?;
        while self.is_paused() && self.awaiting_offset().is_none() {
            self.resume(out)?;
        }
        Ok(())
    }

    /// Queues the flush with which the next entry begins, while its transaction is still open. The
    /// emissions are those of an operator that waits for the outcome, whichever that is.
    pub fn start_flush_before(&mut self, next: &BatchHeader) {
        assert!(!self.is_paused(), "the previous entry is partly applied");
        self.paused = self.stage.push_header(next).then_some(Paused::BeforeEntry);
    }

    /// Queues a batch. Returns the offset after it.
    pub(super) fn push_batch(&mut self, batch: &Bytes) -> Result<i64, OperatorError> {
        let end_offset = BatchHeader::parse(batch)?.next_offset();
        self.stage.push_batch(batch, self.restart_offset)?;
        self.has_rows_since_tick |= end_offset > self.restart_offset;
        self.stage.set_offset(end_offset.max(self.next_offset));
        Ok(end_offset.max(self.next_offset))
    }

    fn finish_entry(&mut self) {
        self.flushed_offset = self.flushed_offset();
        self.next_index += 1;
        self.replay_cost_bytes += ENTRY_REPLAY_COST_BYTES;
    }

    fn apply_switch(&mut self, switch: Switch) -> NextAction {
        if switch.pipeline != self.role.pipeline.number || switch.generation <= self.generation || self.keeps_changes()
        {
            return NextAction::Continue;
        }
        self.generation = switch.generation;
        NextAction::SwitchGeneration
    }
}
