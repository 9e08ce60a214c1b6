//! The stages of a query with a linear plan: a source stage for each partition, and at most one
//! merge stage. Their state is in memory.

use std::sync::Arc;
use std::time::Duration;

use leat_linear::{MergeStage, SourceStage};
use leat_metadata::ErrorKind;
use leat_node::clock::now_ms;
use leat_pipeline::graph::ScanInput;
use leat_pipeline::graph::plan::ScanRange;
use leat_pipeline::operator::BATCH_BYTES_MAX;
use leat_pipeline::plan::Plan;
use leat_pipeline::stage::{Emission, Target, TickDemand};
use leat_protocol::records;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::budget::{self, Budget};

use super::driver::{Driver, Stages};
use super::grouping::JoinAggregation;
use super::input::{Input, Scan};
use super::results::Results;
use super::schemas::SchemaLookup;
use crate::{Failure, ScriptError};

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
    budget: Budget,
    schemas: SchemaLookup,
    /// The size limit of the query's state.
    state_bytes_max: u64,
}

/// `upstream_join` is the plan of the join, if `plan` groups the results of a join.
pub(super) async fn open(
    pipelines: &Pipelines,
    plan: Arc<Plan>,
    upstream_join: Option<Arc<Plan>>,
    is_bounded: bool,
) -> Result<Driver, ScriptError> {
    let (server, config) = (&pipelines.server, pipelines.server.config());
    let flush_rows = config.leat_pipeline_flush_rows;
    let grouping = upstream_join.as_ref().map(|_| JoinAggregation::new(plan.clone(), flush_rows)).transpose()?;
    let plan = upstream_join.unwrap_or(plan);
    let (mut inputs, mut stages, mut source_partitions) = (Vec::new(), Vec::new(), 0);
    for (index, source) in plan.sources().enumerate() {
        let (scan, is_table) = (Scan::new(index, source, is_bounded), index > 0);
        let scan = if is_table { Scan { idle_timeout: None, max_future_ms: None, ..scan } } else { scan };
        let partitions = Input::open_all(server, source, scan, &ScanRange::ALL).await?;
        let count = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
        for partition in 0..count {
            let stage = match is_table {
                true => SourceStage::for_table(plan.clone(), partition, count, 1, now_ms())?,
                false => {
                    SourceStage::with_schemas(plan.clone(), partition, 1, now_ms(), flush_rows, &pipelines.schemas)?
                }
            };
            stages.push(stage);
        }
        source_partitions = if is_table { source_partitions } else { count };
        inputs.extend(partitions);
    }
    let merge = plan.body.is_shuffled().then(|| MergeStage::new(plan.clone(), 0, source_partitions)).transpose()?;
    let stages = Box::new(LinearStages {
        plan,
        inputs: stages,
        source_partitions: source_partitions.unsigned_abs() as usize,
        merge,
        grouping,
        budget: Budget::default(),
        schemas: SchemaLookup::new(server.clone()),
        state_bytes_max: config.leat_pipeline_state_bytes,
    });
    Ok(Driver { inputs, stages, flush_interval: Duration::from_millis(config.leat_pipeline_flush_ms) })
}

impl Stages for LinearStages {
    fn apply(&mut self, input: usize, entries: Vec<ScanInput>, results: &mut Results) -> Result<(), ScriptError> {
        let (stage, mut out) = (&mut self.inputs[input], Vec::new());
        self.schemas.prepare(&entries);
        for entry in entries {
            match entry {
                ScanInput::Batch { batch, first_offset } => {
                    self.budget.record_applied(batch.len());
                    let mut records = records::records(&batch, BATCH_BYTES_MAX)?;
                    while let Some(record) = records.next_ref() {
                        let record = record?;
                        if record.offset >= first_offset {
                            while stage.awaits_schemas(&record) {
                                stage.set_visible_schemas(self.schemas.extend(stage.visible_schemas())?);
                            }
                            stage.record(&record, &mut out)?;
                        }
                    }
                }
                ScanInput::Tick { elapsed_ms, wall_ms } => stage.tick(elapsed_ms, wall_ms, &mut out)?,
                ScanInput::Advance(watermark) => stage.advance_watermark(watermark, &mut out)?,
                ScanInput::End => stage.advance_watermark(i64::MAX, &mut out)?,
                ScanInput::Loaded if input >= self.source_partitions => stage.on_start(&mut out),
                ScanInput::Loaded => {}
            }
        }
        self.check_state_size()?;
        let mut out = merge(self.merge.as_mut(), out)?;
        if let (Some(grouping), Some(join)) = (&mut self.grouping, &self.merge) {
            let (joined, side_outputs): (Vec<_>, Vec<_>) =
                out.into_iter().partition(|emission| matches!(emission.target, Target::Output(_)));
            results.push(side_outputs)?;
            let partials = grouping.process(&joined, self.plan.body.output_watermark(join.watermark()))?;
            out = merge(Some(grouping.merge_stage_mut()), partials)?;
        }
        results.push(out)?;
        results.flush()
    }

    fn on_idle(&mut self, results: &mut Results) -> Result<(), ScriptError> {
        let Some(grouping) = &mut self.grouping else { return Ok(()) };
        let partials = grouping.flush()?;
        results.push(merge(Some(grouping.merge_stage_mut()), partials)?)?;
        results.flush()
    }

    fn watermark(&self, input: usize) -> i64 {
        self.inputs[input].watermark()
    }

    fn wall_ms(&self, input: usize) -> i64 {
        self.inputs[input].wall_ms()
    }

    fn tick_demand(&self, input: usize) -> TickDemand {
        self.inputs[input].tick_demand()
    }
}

impl LinearStages {
    /// Fails if the state is too large.
    fn check_state_size(&mut self) -> Result<(), Failure> {
        if !self.budget.may_exceed(self.state_bytes_max, || 0) {
            return Ok(());
        }
        let input_bytes = self.inputs.iter().map(SourceStage::bytes).sum::<usize>();
        let merge_bytes = self.merge.as_ref().map_or(0, MergeStage::bytes);
        let bytes = (input_bytes + merge_bytes + self.grouping.as_ref().map_or(0, JoinAggregation::bytes)) as u64;
        self.budget.set_measured(bytes);
        match bytes > self.state_bytes_max {
            true => {
                Err(Failure::new(ErrorKind::Exhausted, budget::query_exceeded_message(bytes, self.state_bytes_max)))
            }
            false => Ok(()),
        }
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
