//! Applies log entries to the stage of a graph. An entry can emit without bound, so the stage pauses
//! in between, and the operator's position moves only once the entry is applied.

use bytes::Bytes;
use leat_operators::RunOutcome;
use leat_operators::stage::Emission;
use leat_plan::Stage;
use leat_protocol::records::BatchHeader;

use super::log::is_padding;
use super::{Control, Entry, NextAction, Operator, OperatorError, StageState};

/// The work that a graph has left.
#[derive(Debug, Clone, Copy)]
pub(super) enum Paused {
    InEntry {
        end_offset: i64,
    },
    /// See [`Operator::start_flush_before`].
    BeforeEntry,
}

impl Operator {
    /// Whether an entry is partly applied. Until it is applied, call only [`Operator::resume`].
    pub fn is_paused(&self) -> bool {
        self.paused.is_some() || self.paused_batch.is_some()
    }

    /// Makes a graph pause as often as it can. Its emissions stay the same.
    pub fn use_short_runs(&mut self) {
        if let StageState::Graph(stage) = &mut self.stage {
            stage.use_short_runs();
        }
    }

    /// Continues with the entry that is partly applied, until the next pause.
    pub fn resume(&mut self, out: &mut Vec<Emission>) -> Result<NextAction, OperatorError> {
        let (StageState::Graph(stage), Some(paused)) = (&mut self.stage, self.paused) else {
            return self.resume_batch(out);
        };
        let first_new_emission = out.len();
        let outcome = stage.run(out)?;
        self.advance_sequences(&out[first_new_emission..]);
        match outcome {
            RunOutcome::Idle => {
                self.paused = None;
                if let Paused::InEntry { end_offset } = paused {
                    self.next_offset = end_offset;
                    self.finish_entry();
                }
            }
            RunOutcome::Paused | RunOutcome::AwaitsSchemas => {}
            RunOutcome::Savepoint(savepoint) => {
                self.last_savepoint = savepoint;
                return Ok(NextAction::Savepoint(savepoint));
            }
        }
        Ok(NextAction::Continue)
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

    /// Whether this is an exchange stage of a graph. Only these have a state beyond memory.
    pub fn is_exchange(&self) -> bool {
        matches!(self.stage, StageState::Graph(_)) && self.role.stage == Stage::Merge
    }

    /// The savepoint whose remaining barriers an exchange stage is waiting for.
    pub fn aligning_savepoint(&self) -> Option<u64> {
        if let StageState::Graph(stage) = &self.stage { stage.aligning_savepoint() } else { None }
    }

    /// Queues the flush with which the next entry begins, while its transaction is still open. The
    /// emissions are those of an operator that waits for the outcome, whichever that is.
    pub fn start_flush_before(&mut self, next: &BatchHeader) {
        assert!(!self.is_paused(), "the previous entry is partly applied");
        self.paused = self.push_header(next).then_some(Paused::BeforeEntry);
    }

    pub(super) fn push_header(&mut self, header: &BatchHeader) -> bool {
        if let StageState::Graph(stage) = &mut self.stage { stage.push_header(header) } else { false }
    }

    /// Queues a batch. Returns the offset after it.
    pub(super) fn push_batch(&mut self, batch: &Bytes) -> Result<i64, OperatorError> {
        let header = BatchHeader::parse(batch)?;
        let end_offset = header.next_offset();
        if let StageState::Graph(stage) = &mut self.stage
            && end_offset > self.restart_offset
            && !(self.role.stage == Stage::Merge && is_padding(batch, &header))
        {
            stage.push_batch(batch, self.restart_offset)?;
            self.has_rows_since_tick = true;
        }
        Ok(end_offset.max(self.next_offset))
    }

    /// Queues a control entry, if it concerns this stage.
    pub(super) fn push_control(&mut self, control: &Control) {
        let StageState::Graph(stage) = &mut self.stage else { return };
        let (pipeline, scan) = (&self.role.pipeline, self.role.stage.scan_index());
        // A savepoint can precede the start entry of the pipeline that it was taken of.
        let is_own = |number: u64| number == pipeline.number || pipeline.lineage.contains(&number);
        match control {
            Control::Tick(tick) => {
                stage.push_tick(tick.elapsed_ms, tick.wall_ms);
                self.has_rows_since_tick = false;
            }
            Control::Advance(advance)
                if pipeline.is_target_of(advance, self.role.stage) || stage.writer() == Some(advance.pipeline) =>
            {
                stage.push_advance(advance.watermark)
            }
            Control::Start(start) if is_own(start.pipeline) && start.scan == scan => stage.push_start(),
            Control::Barrier(entry) if entry.pipeline == pipeline.number => {
                stage.push_barrier(entry.barrier.savepoint, entry.barrier.inputs);
            }
            Control::AlignmentAbort(abort) if abort.pipeline == pipeline.number => {
                stage.push_alignment_abort(abort.savepoint);
            }
            _ => {}
        }
    }
}
