//! The final phase: collects partial aggregates, applies them to the groups at each flush, and
//! closes windows as the watermark passes.

use leat_plan::graph::{Aggregate, Limits, NodeCounts};
use leat_plan::window::GLOBAL_WINDOW;
use leat_plan::{Emit, PlanError};
use leat_rows::Batch;
use leat_rows::codec::{CorruptState, Reader, put_int};
use leat_state::Store;

use super::deadlines::Deadline;
use super::groups::Groups;
use super::header::{FAILED_ROWS, Header};
use super::pending::{self, Pending, Target};
use super::runs::Runs;
use super::windowing::Shape;
use crate::operator::{Context, Flush, Operator, Progress, Setup, Step, StepResult};
use crate::stage::StageError;

/// A call yields after this many groups or entries, even if it has emitted nothing.
const WORK_MAX: usize = 4096;

/// Sorted partials of this size count as another entry.
const WORK_BYTES: usize = 64;

#[derive(Debug)]
pub(super) struct FinalPhase {
    pending: Pending,
    /// Only for groups that are emitted at the end of the input, and until they are drained.
    runs: Option<Runs>,
    limits: Limits,
    groups: Groups,
    due: Deadline,
    /// Each late row of `EMIT ON TIME` gives a result of its own.
    applies_each_partial: bool,
    /// A partial with more windows is added in several parts. Only a lowered graph can have millions.
    targets_max: u64,
    /// Where to continue after yielding.
    next_row: usize,
    next_window: u64,
    is_applying: bool,
}

impl FinalPhase {
    pub(super) fn new(plan: &Aggregate, setup: &Setup) -> Result<FinalPhase, PlanError> {
        let groups = Groups::new(plan, setup)?;
        let has_groups = !plan.keys.is_empty() && !plan.calls.is_empty() && plan.window.is_none();
        let sorts = plan.is_batch && has_groups;
        Ok(FinalPhase {
            runs: sorts.then(|| Runs::new(setup.table(7), pending::bytes_max(&setup.limits))),
            applies_each_partial: setup.is_lowered
                && (groups.windowing.emit == Emit::OnTime || setup.limits.applies_each_partial),
            pending: Pending::default(),
            limits: setup.limits,
            groups,
            due: Deadline::default(),
            targets_max: if setup.is_lowered { WORK_MAX as u64 } else { u64::MAX },
            next_row: 0,
            next_window: 0,
            is_applying: false,
        })
    }

    /// Adds the next targets of the last partial, and moves to the next row if it has no more. Only
    /// the rows of a new source partition can be late here.
    fn route(&mut self, Header { windows, added, .. }: Header, counts: &mut NodeCounts) -> Result<(), CorruptState> {
        let Groups { windowing, watermark, .. } = &self.groups;
        match &windowing.shape {
            Shape::None if windows.count <= FAILED_ROWS.count => self.pending.add_target(Target::Window(GLOBAL_WINDOW)),
            Shape::Sessions { .. } if windows.count == 1 => self.pending.add_target(Target::Sessions),
            Shape::Slices(slicer) if (1..=slicer.overlap()).contains(&windows.count) => {
                let closed = slicer.count_ended(windows, windowing.closed_until(*watermark));
                let updated = match self.groups.uses_panes() {
                    true => slicer.count_ended(windows, windowing.fired_until(*watermark)),
                    false => windows.count,
                };
                let window = |index| slicer.nth_window(windows.first, index);
                let start = closed.max(self.next_window);
                let end = updated.min(start.saturating_add(self.targets_max));
                (start..end).for_each(|index| self.pending.add_target(Target::Window(window(index))));
                if end < updated {
                    self.next_window = end;
                    return Ok(());
                }
                counts.late[0] += if closed == windows.count { added } else { 0 };
                counts.late[1] += added * closed;
                if updated < windows.count {
                    let (first, last_end) = (window(updated), window(windows.count - 1).end);
                    self.pending.add_target(Target::Pane { first, last_end });
                }
            }
            _ => return Err(CorruptState("a partial aggregate has other windows than the plan")),
        }
        counts.assigned += added * windows.count.max(1);
        (self.next_row, self.next_window) = (self.next_row + 1, 0);
        Ok(())
    }

    /// Applies the pending partials, and then does what is due at `watermark`, if there is one.
    fn run(&mut self, watermark: Option<i64>, cx: &mut Context<'_>) -> StepResult {
        let mut work = 0;
        while work < WORK_MAX && !cx.out.is_full() {
            work += 1;
            if let Some(deleted) = self.groups.aggregator.delete_discarded(cx.state)? {
                work += deleted;
            } else if let Some(updates) = self.pending.start_next() {
                self.groups.update(updates, cx)?;
                if let Some(upcoming) = self.pending.upcoming() {
                    cx.state.prefetch(upcoming.map(|(target, key)| self.groups.id_of(target, key)));
                }
            } else if let Some(runs) = &mut self.runs
                && (runs.is_draining() || watermark == Some(i64::MAX))
            {
                let Some(group) = runs.pop(cx.state)? else {
                    self.runs = None;
                    continue;
                };
                work += group.records.remaining() / WORK_BYTES;
                self.groups.add_sorted(group, cx)?;
            } else {
                let Some(watermark) = watermark else { return Ok(Step::Done) };
                self.groups.watermark = self.groups.watermark.max(watermark);
                if !self.groups.fire_next(&mut self.due, cx)? {
                    return Ok(Step::Done);
                }
            }
        }
        Ok(Step::Yield)
    }
}

impl Operator for FinalPhase {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        loop {
            if self.is_applying && self.run(None, cx)? == Step::Yield {
                return Ok(Step::Yield);
            }
            self.is_applying = false;
            let Some((row, meta)) = rows.get(self.next_row) else {
                self.next_row = 0;
                return Ok(Step::Done);
            };
            if let Some(runs) = &mut self.runs {
                if runs.push(cx.state, row, meta)? {
                    cx.counts.assigned += meta.weight.unsigned_abs();
                    self.next_row += 1;
                }
                self.is_applying = runs.is_draining();
                continue;
            }
            let header = self.pending.push(row, meta)?;
            self.route(header, cx.counts)?;
            self.is_applying = self.applies_each_partial || self.pending.is_full(&self.limits);
        }
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        self.run(Some(cx.watermark()), cx)
    }

    fn on_flush(&mut self, _flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.run(None, cx).inspect(|_| self.pending.release())
    }

    /// A window stays open while the watermark is less than the grace period past its end, and its
    /// results have the time of its last millisecond.
    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        Progress::min_of(inputs).delayed(self.groups.windowing.grace_ms)
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_int(out, self.groups.watermark);
        self.groups.aggregator.save(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.groups.watermark = reader.int()?;
        Ok(self.groups.aggregator.restore(reader)?)
    }

    fn memory_bytes(&self) -> usize {
        self.pending.bytes() + self.runs.as_ref().map_or(0, Runs::bytes) + self.groups.scratch_bytes()
    }
}
