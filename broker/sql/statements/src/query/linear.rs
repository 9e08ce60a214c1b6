//! The stages of a query with a linear plan: a source stage for each partition, and at most one
//! merge stage. Their state is in memory.

use std::sync::Arc;

use leat_linear::{MergeStage, SourceStage};
use leat_metadata::ErrorKind;
use leat_node::clock::now_ms;
use leat_pipeline::graph::ScanInput;
use leat_pipeline::graph::plan::ScanRange;
use leat_pipeline::operator::read_records;
use leat_pipeline::plan::Plan;
use leat_pipeline::stage::{Emission, Target, TickDemand};
use leat_protocol::records::RecordIter;
use leat_sql_runtime::account::Reservation;
use leat_sql_runtime::budget::{self, Budget};
use leat_sql_runtime::query::Cursors;

use super::Context;
use super::driver::Stages;
use super::grouping::JoinAggregation;
use super::input::{Input, Scan};
use super::queue::{EntryQueue, known_schemas};
use super::worker::{Step, Steps};
use crate::{Failure, ScriptError};

/// A step applies at most this many records.
const STEP_RECORDS_MAX: usize = 256;

struct LinearStages {
    /// The plan that reads the logs: the upstream join if there is one, otherwise the query's only
    /// plan.
    plan: Arc<Plan>,
    /// The partitions of the source, then those of a join's table.
    inputs: Vec<SourceStage>,
    source_partitions: usize,
    merge: Option<MergeStage>,
    /// Groups the results of a join.
    grouping: Option<JoinAggregation>,
    is_bounded: bool,
    budget: Budget,
    queue: EntryQueue,
    /// The rest of the current batch, and its first offset to apply.
    records: Option<(RecordIter, i64)>,
    /// The size limits of the query's state, which cannot be spilled.
    state_bytes_max: u64,
    memory_bytes_max: u64,
}

/// `upstream_join` is the plan of the join, if `plan` groups the results of a join.
pub(super) async fn open(
    cx: Context<'_>,
    cursors: &mut Cursors<'_>,
    plan: Arc<Plan>,
    upstream_join: Option<Arc<Plan>>,
    is_bounded: bool,
) -> Result<(Vec<Input>, Box<dyn Stages>), ScriptError> {
    let (pipelines, config) = (cx.pipelines, cx.pipelines.server.config());
    let flush_rows = config.leat_pipeline_flush_rows;
    let bytes_max = usize::try_from(pipelines.memory.limit_bytes()).unwrap_or(usize::MAX);
    let grouping =
        upstream_join.as_ref().map(|_| JoinAggregation::new(plan.clone(), flush_rows, bytes_max)).transpose()?;
    let plan = upstream_join.unwrap_or(plan);
    let (mut inputs, mut stages, mut source_partitions) = (Vec::new(), Vec::new(), 0);
    for (index, source) in plan.sources().enumerate() {
        let (scan, is_table) = (Scan::new(index, source, is_bounded), index > 0);
        let scan = if is_table { Scan { idle_timeout: None, max_future_ms: None, ..scan } } else { scan };
        let partitions = Input::open_all(cx, cursors, source, scan, &ScanRange::ALL).await?;
        let count = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
        for partition in 0..count {
            let mut stage = match is_table {
                true => SourceStage::for_table(plan.clone(), partition, count, 1, now_ms())?,
                false => {
                    SourceStage::with_schemas(plan.clone(), partition, 1, now_ms(), flush_rows, &pipelines.schemas)?
                }
            };
            stage.set_visible_schemas(known_schemas(&pipelines.schemas));
            stages.push(stage.with_entry_bytes_max(bytes_max));
        }
        source_partitions = if is_table { source_partitions } else { count };
        inputs.extend(partitions);
    }
    let merge = plan.body.is_shuffled().then(|| MergeStage::new(plan.clone(), 0, source_partitions)).transpose()?;
    let merge = merge.map(|stage| stage.with_entry_bytes_max(bytes_max));
    let stages = Box::new(LinearStages {
        plan,
        inputs: stages,
        source_partitions: source_partitions.unsigned_abs() as usize,
        merge,
        grouping,
        is_bounded,
        budget: Budget::default(),
        queue: EntryQueue::default(),
        records: None,
        state_bytes_max: config.leat_pipeline_state_bytes,
        memory_bytes_max: pipelines.memory.request_bytes_max(),
    });
    Ok((inputs, stages))
}

impl Steps for LinearStages {
    fn step(&mut self, results: &mut Vec<Emission>) -> Result<Step, Failure> {
        let (mut out, mut step) = (Vec::new(), Step::Paused);
        let has_tick = self.queue.entries.iter().any(|entry| matches!(entry, ScanInput::Tick { .. }));
        for _ in 0..STEP_RECORDS_MAX {
            if step == Step::Paused {
                step = self.apply_next(&mut out)?;
            }
        }
        let mut out = merge(self.merge.as_mut(), out)?;
        if let (Some(grouping), Some(join)) = (&mut self.grouping, &self.merge) {
            let (joined, side_outputs): (Vec<_>, Vec<_>) =
                out.into_iter().partition(|emission| matches!(emission.target, Target::Output(_)));
            results.extend(side_outputs);
            let mut partials = grouping.process(&joined, self.plan.body.output_watermark(join.watermark()))?;
            if has_tick && !self.is_bounded {
                partials.extend(grouping.flush()?);
            }
            out = merge(Some(grouping.merge_stage_mut()), partials)?;
        }
        results.extend(out);
        Ok(step)
    }

    fn set_latest_schemas(&mut self, sequence_max: u64) {
        self.inputs[self.queue.input].set_visible_schemas(self.queue.latest_schemas(sequence_max));
    }

    fn measure(&mut self, reservation: &mut Reservation) -> Result<(), Failure> {
        // Measuring visits every group, so it is done only if the state may have doubled.
        let due_bytes = self.state_bytes_max.min(self.memory_bytes_max).min(2 * self.budget.measured_bytes());
        if !self.budget.may_exceed(due_bytes, || 0) {
            return Ok(());
        }
        let input_bytes = self.inputs.iter().map(SourceStage::bytes).sum::<usize>();
        let merge_bytes = self.merge.as_ref().map_or(0, MergeStage::bytes);
        let bytes = (input_bytes + merge_bytes + self.grouping.as_ref().map_or(0, JoinAggregation::bytes)) as u64;
        self.budget.set_measured(bytes);
        reservation.set(bytes);
        let message = match bytes {
            _ if bytes > self.state_bytes_max => budget::query_exceeded_message(bytes, self.state_bytes_max),
            _ if bytes > self.memory_bytes_max => format!(
                "its state takes {bytes} bytes of memory, and this broker allows {}: run it after SET 'rules' = '3', \
                 which spills state to disk",
                self.memory_bytes_max
            ),
            _ => return Ok(()),
        };
        Err(Failure::new(ErrorKind::Exhausted, message))
    }
}

impl Stages for LinearStages {
    fn push(&mut self, entries: EntryQueue) {
        self.queue = entries;
    }

    fn add_input(&mut self, scan: usize) -> Result<(), Failure> {
        let topic = self.plan.sources().nth(scan).map_or("", |source| &source.topic);
        let message = format!(
            "partitions were added to {topic}, which this query cannot follow under rules version 1 or 2: run it \
             again, or use SET 'rules' = '3'"
        );
        Err(Failure::new(ErrorKind::Conflict, message))
    }

    fn watermark(&self, input: usize) -> i64 {
        self.inputs[input].watermark()
    }

    fn wall_ms(&self, input: usize) -> i64 {
        self.inputs[input].wall_ms()
    }

    fn tick_demand(&self, input: usize) -> TickDemand {
        let has_unflushed_groups = input == 0 && self.grouping.as_ref().is_some_and(JoinAggregation::needs_flush);
        if has_unflushed_groups { TickDemand::Flush } else { self.inputs[input].tick_demand() }
    }
}

impl LinearStages {
    /// Applies one record, or one entry without records.
    fn apply_next(&mut self, out: &mut Vec<Emission>) -> Result<Step, Failure> {
        let stage = &mut self.inputs[self.queue.input];
        if let Some((records, first_offset)) = &mut self.records {
            let mut rest = records.clone();
            if let Some(record) = rest.next_ref().transpose()? {
                if record.offset >= *first_offset {
                    if stage.awaits_schemas(&record) {
                        return Ok(Step::AwaitsSchemas);
                    }
                    self.budget.record_applied(record.value.map_or(1, <[u8]>::len));
                    stage.record(&record, out)?;
                }
                *records = rest;
                return Ok(Step::Paused);
            }
        }
        self.records = None;
        let Some(entry) = self.queue.entries.pop_front() else { return Ok(Step::Idle) };
        match entry {
            ScanInput::Batch { batch, first_offset } => self.records = Some((read_records(&batch)?, first_offset)),
            ScanInput::Tick { elapsed_ms, wall_ms } => stage.tick(elapsed_ms, wall_ms, out)?,
            ScanInput::Advance(watermark) => stage.advance_watermark(watermark, out)?,
            ScanInput::End => stage.advance_watermark(i64::MAX, out)?,
            ScanInput::Loaded if self.queue.input >= self.source_partitions => stage.on_start(out),
            ScanInput::Loaded => {}
        }
        Ok(Step::Paused)
    }
}

/// Passes a source's emissions through the merge stage, if there is one. Returns the results and
/// side outputs.
fn merge(stage: Option<&mut MergeStage>, emissions: Vec<Emission>) -> Result<Vec<Emission>, Failure> {
    let Some(stage) = stage else { return Ok(emissions) };
    let (partials, mut out): (Vec<_>, Vec<_>) =
        emissions.into_iter().partition(|emission| matches!(emission.target, Target::Merge(_)));
    for partial in partials {
        stage.record(partial.key.as_deref(), partial.value.as_deref(), &mut out)?;
    }
    stage.end_of_entry(&mut out)?;
    Ok(out)
}
