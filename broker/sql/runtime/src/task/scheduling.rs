//! Divides a task's work into slices for the scheduler, and chooses their priority.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use leat_disk::Pool;
use leat_disk::background::Lendable;
use leat_node::partition::Partition;
use leat_node::peers::{SourceProgress, StagePartition};
use leat_operators::stage::{Target, emission_bytes};
use leat_pipeline::operator::{EmissionRun, Entry, NextAction, Operator, OperatorError, Pipeline};
use leat_plan::Stage;

use super::admission::ReadAdmission;
use super::{ActiveTask, Pace, Task, TaskExit, faults};
use crate::log;
use crate::scheduler::{Priority, Slice};
use crate::supervisor::InputCounts;

/// A step ends within an entry after this many bytes of emissions, or this time.
const STEP_OUTPUT_BYTES_MAX: usize = 1 << 20;
const STEP_DURATION_MAX: Duration = Duration::from_secs(1);

/// Emissions are packed once they take this much.
const UNPACKED_BYTES_MAX: usize = 32 << 10;

/// How long a stage stays on idle CPU time after it has caught up: the last results of a backfill
/// come all at once, and there may be many.
const BACKGROUND_COOLDOWN: Duration = Duration::from_secs(1);

/// The work between two of a leader's checks: one slice, and more if that ends within an entry.
struct Step {
    pipeline: Arc<Pipeline>,
    entries: IntoIter<Entry>,
    /// Where to read more entries, for a task that is far behind.
    backlog: Option<(Arc<Partition>, Pool)>,
    reads: ReadAdmission,
    snapshot_interval_bytes: u64,
    input_bytes: usize,
    input_counts: InputCounts,
    out: Vec<EmissionRun>,
    output_bytes: usize,
}

impl Step {
    /// Runs one slice. `None` if the step needs another.
    fn run_slice(&mut self, operator: &mut Operator) -> Option<Result<NextAction, OperatorError>> {
        let (slice, is_finishing) = (Slice::start(), operator.is_paused());
        let (mut out, mut packed_bytes) = (Vec::new(), self.output_bytes);
        let action = loop {
            let first_new = out.len();
            let action = if operator.is_paused() {
                operator.resume(&mut out)
            } else if let Some(entry) = self.next_entry(operator.next_index()) {
                operator.apply(&entry, &mut out)
            } else {
                break Some(Ok(NextAction::Continue));
            };
            self.output_bytes += out[first_new..].iter().map(emission_bytes).sum::<usize>();
            if self.output_bytes - packed_bytes >= UNPACKED_BYTES_MAX {
                self.out.extend(EmissionRun::pack(&mut out));
                packed_bytes = self.output_bytes;
            }
            let is_over = slice.is_over() || self.output_bytes >= STEP_OUTPUT_BYTES_MAX * 3 / 4;
            if action != Ok(NextAction::Continue)
                || self.output_bytes >= STEP_OUTPUT_BYTES_MAX
                || operator.awaiting_offset().is_some()
                || operator.is_snapshot_due(self.snapshot_interval_bytes)
                || (!operator.is_paused() && (is_finishing || is_over))
            {
                break Some(action);
            }
            if is_over && slice.is_overdue() {
                break None;
            }
        };
        self.out.extend(EmissionRun::pack(&mut out));
        if action == Some(Ok(NextAction::Continue)) && !operator.is_paused() {
            // The next step then needs no slice for its first read.
            self.read_ahead(operator.next_index());
        }
        action
    }

    /// Reads more entries if none are left. The task's next read reports an error, or waits for memory.
    fn read_ahead(&mut self, index: u64) {
        if let Some((partition, pool)) = self.backlog.as_ref().filter(|_| self.entries.len() == 0) {
            match log::read_chunk(partition, index, pool) {
                Ok(entries) if !entries.is_empty() && self.reads.try_admit_next(&entries) => {
                    self.entries = entries.into_iter();
                }
                _ => self.backlog = None,
            }
        }
    }

    fn next_entry(&mut self, index: u64) -> Option<Entry> {
        self.read_ahead(index);
        let entry = self.entries.next()?;
        if let Entry::Batch(batch) = &entry {
            self.input_bytes += batch.len();
            self.input_counts.add(batch);
        }
        faults::inject(&self.pipeline, &entry);
        Some(entry)
    }
}

impl Task {
    /// Whether an input of the pipeline, on any node, is far behind the end of its log. No window
    /// closes until it catches up.
    fn has_lagging_input(&self) -> bool {
        let (number, peers) = (self.role.pipeline.number, &self.server.peers);
        let merge = u32::from(Stage::Merge.to_disk());
        let is_lagging =
            |((stage, _), progress): &(StagePartition, SourceProgress)| *stage != merge && progress.is_behind;
        self.status_board.is_behind(number) || peers.source_watermarks.remote_progress(number).iter().any(is_lagging)
    }

    /// Runs one slice of work on `state`. After an error, the state is gone.
    pub(super) async fn work<T: Send + 'static, R: Send + 'static>(
        &self,
        state: &mut Lendable<T>,
        pace: Pace,
        work: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<R, OperatorError> {
        let result = state.lend(async |mut lent| self.run_at_pace(pace, move || (work(&mut lent), lent)).await).await;
        result.map_err(|error| OperatorError::Fatal(error.to_string()))
    }

    /// Runs one slice at the priority that suits `pace`. It fails if it panics or is cancelled.
    pub(super) async fn run_at_pace<R: Send + 'static>(
        &self,
        pace: Pace,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> io::Result<R> {
        self.worker.run(if pace == Pace::Behind { Priority::Background } else { Priority::Normal }, work).await
    }
}

impl ActiveTask<'_> {
    /// Whether results may linger: none is final until this input and the others catch up.
    fn can_linger(&self) -> bool {
        match self.pace {
            Pace::CaughtUp => self.task.has_lagging_input(),
            Pace::Recovering => false,
            Pace::Behind => true,
        }
    }

    /// The pace for the next unit of work. It stays `Behind` for a cooldown after the task has
    /// caught up.
    pub(super) fn work_pace(&self) -> Pace {
        let was_behind = self.last_behind_at.is_some_and(|at| at.elapsed() < BACKGROUND_COOLDOWN);
        if was_behind && self.pace == Pace::CaughtUp { Pace::Behind } else { self.pace }
    }

    /// Applies entries for one step, or until an action is required. Returns that action and the
    /// remaining entries. With `read_ahead`, it may also read and apply the entries that follow
    /// them in the log.
    pub(super) async fn apply(
        &mut self,
        entries: IntoIter<Entry>,
        read_ahead: bool,
    ) -> Result<(NextAction, IntoIter<Entry>), TaskExit> {
        let snapshot_interval_bytes = self.task.server.config().leat_pipeline_base_bytes;
        if let Some(results_channel) = self.channels.get(&Target::Output(self.task.role.partition)) {
            self.operator.set_acked_end_sequence(results_channel.acked_sequence());
        }
        let backlog = read_ahead.then(|| (self.task.partition.clone(), self.task.server.pool.clone()));
        let (pipeline, out) = (self.task.role.pipeline.clone(), Vec::new());
        let mut step = Step {
            pipeline,
            entries,
            backlog,
            reads: std::mem::take(&mut self.account.reads),
            snapshot_interval_bytes,
            input_bytes: 0,
            input_counts: std::mem::take(&mut self.input_counts),
            out,
            output_bytes: 0,
        };
        let can_linger = self.can_linger();
        if can_linger {
            self.last_behind_at = Some(Instant::now());
        }
        let pace = self.work_pace();
        for channel in self.channels.values() {
            channel.set_linger(can_linger);
            channel.set_background(pace == Pace::Behind);
        }
        let (started_at, mut next_action) = (Instant::now(), None);
        while next_action.is_none() && started_at.elapsed() < STEP_DURATION_MAX {
            let work = move |operator: &mut Operator| (step.run_slice(operator), step);
            (next_action, step) = self.task.work(&mut self.operator, pace, work).await?;
            self.account.charge_graph(&self.operator, step.output_bytes);
        }
        self.account.charge_graph(&self.operator, 0);
        let Step { input_bytes: bytes, out, entries, input_counts, reads, .. } = step;
        self.account.reads = reads;
        self.input_counts = input_counts;
        self.long_steps += u64::from(next_action.is_none());
        if bytes > 0 {
            self.account.budget.record_applied(bytes);
            self.last_data_at = Instant::now();
            self.task.last_entry_at.set(self.last_data_at);
        }
        self.task.registry.check().map_err(TaskExit::Stopped)?;
        self.send_runs(out);
        let next_action = next_action.unwrap_or(Ok(NextAction::Continue))?;
        self.track_unflushed();
        self.update_delivered();
        Ok((next_action, entries))
    }
}
