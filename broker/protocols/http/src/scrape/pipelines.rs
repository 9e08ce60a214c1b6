//! Metrics of the pipeline stages that run on this node: row outcomes, progress and memory.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Deref;
use std::sync::Arc;

use leat_metadata::Statement;
use leat_plan::Stage;
use leat_rows::MIN_TIMESTAMP;

use super::metrics_writer::{MetricType, MetricsWriter};
use leat_node::peers::PipelineUsage;
use leat_sql_runtime::{Catalog, PipelineState, Pipelines, Reports, StageReport};

/// The value of a gauge for a stage; `None` if there is none.
type StageGaugeFn = fn(&RunningStage) -> Option<f64>;

/// A metric's name, type and description, and its value for a pipeline.
type UsageMetric = (&'static str, MetricType, &'static str, fn(PipelineUsage) -> f64);

/// A pipeline stage that runs on this node, with its latest report.
struct RunningStage {
    pipeline: Arc<Statement>,
    /// The stage's name, and the task's index in the stage.
    stage: String,
    partition: i32,
    is_table: bool,
    report: StageReport,
}

impl Deref for RunningStage {
    type Target = StageReport;

    fn deref(&self) -> &StageReport {
        &self.report
    }
}

pub(super) fn write(pipelines: &Pipelines, writer: &mut MetricsWriter) {
    let (catalog, reports) = (pipelines.catalog(&pipelines.server.image()), Reports::local(pipelines, None));
    write_usage(&catalog, &reports, writer);
    let running = running_stages(pipelines, &catalog, &reports);
    let sources = || running.iter().filter(|running| running.id.stage != Stage::Merge && !running.is_table);
    let outcomes = sources().flat_map(|running| {
        let counts = running.status.counts;
        let by_outcome = [
            ("applied", counts.applied),
            ("late", counts.late),
            ("filtered", counts.filtered),
            ("rejected", counts.rejected),
        ];
        by_outcome.map(|(outcome, count)| (running, outcome, count))
    });
    write_outcomes(writer, "leat_pipeline_rows_total", "Rows of a pipeline's source, by outcome.", outcomes);
    let failed = sum(sources().map(|running| (running, "", running.status.counts.failed)));
    let failed = failed.iter().map(|((pipeline, partition, _), count)| ([pipeline as &dyn Display, partition], *count));
    let help = "Rows of a pipeline's source in which a value could not be computed and is null.";
    writer.family(("leat_pipeline_failed_rows_total", MetricType::Counter, help), ["pipeline", "partition"], failed);
    write_window_assignments(&running, writer);
    let labels = ["pipeline", "stage", "partition"];
    let gauges: [(&str, &str, StageGaugeFn); 4] = [
        ("leat_pipeline_watermark_seconds", "A stage's watermark, in seconds since 1970.", |running| {
            let watermark = running.status.watermark;
            (watermark != MIN_TIMESTAMP).then_some(watermark as f64 / 1000.0)
        }),
        ("leat_pipeline_lag_records", "Input records that a stage has not applied yet.", |running| {
            Some(running.lag as f64)
        }),
        ("leat_pipeline_state_bytes", "Estimated size of a stage's state, in memory and on disk.", |running| {
            Some(running.status.state_bytes as f64)
        }),
        ("leat_pipeline_spilled_bytes", "Bytes of a stage's state that are spilled to disk.", |running| {
            Some(running.status.spilled_bytes as f64)
        }),
    ];
    for (name, help, value) in gauges {
        let samples = running.iter().filter_map(|running| {
            let values = [&running.pipeline.name as &dyn Display, &running.stage, &running.partition];
            Some((values, value(running)?))
        });
        writer.family((name, MetricType::Gauge, help), labels, samples);
    }
    let of_stages = running.iter().map(|it| {
        ([&it.pipeline.name as &dyn Display, &it.stage, &it.partition], u8::from(it.status.stop_reason.is_some()))
    });
    let of_pipelines = catalog.pipelines().filter(|entry| {
        PipelineState::of(&pipelines.server, entry, &reports).reason().is_some()
            && reports.stages_of(entry.statement.number).iter().all(|it| it.status.stop_reason.is_none())
    });
    let of_pipelines = of_pipelines.map(|entry| ([&entry.statement.name as &dyn Display, &"", &""], 1));
    let help = "1 if a stage, or a pipeline as a whole, makes no progress although no user has paused it.";
    writer.family(("leat_pipeline_stopped", MetricType::Gauge, help), labels, of_stages.chain(of_pipelines));
}

fn write_usage(catalog: &Catalog, reports: &Reports, writer: &mut MetricsWriter) {
    use MetricType::{Counter, Gauge};
    let metrics: [UsageMetric; 4] = [
        ("leat_pipeline_cpu_seconds_total", Counter, "CPU time of a pipeline.", |it| it.cpu_ms as f64 / 1000.0),
        ("leat_pipeline_memory_bytes", Gauge, "Memory of a pipeline's state and buffers.", |it| it.memory_bytes as f64),
        ("leat_pipeline_disk_bytes", Gauge, "A pipeline's spilled state and internal topic.", |it| {
            it.disk_bytes as f64
        }),
        ("leat_pipeline_held_bytes", Gauge, "Bytes that sources retain for a pipeline.", |it| it.held_bytes as f64),
    ];
    for (name, kind, help, value) in metrics {
        let statements = catalog.pipelines().map(|entry| &entry.statement);
        let samples = statements.map(|it| ([&it.name as &dyn Display], value(reports.usage_of(it.number))));
        writer.family((name, kind, help), ["pipeline"], samples);
    }
}

/// Writes the counters of assignments of rows to windows. Summed over all partitions, `assigned`
/// equals `late` plus `aggregated`.
fn write_window_assignments(running: &[RunningStage], writer: &mut MetricsWriter) {
    let outcomes = running.iter().filter(|running| !running.is_table).flat_map(|running| {
        let (counts, merge_counts) = (running.status.counts, running.status.merge_counts);
        let by_outcome = match running.id.stage {
            Stage::Merge => [("aggregated", merge_counts.aggregated), ("closed", merge_counts.closed)],
            _ => [("assigned", counts.assigned), ("late", counts.window_late)],
        };
        by_outcome.map(|(outcome, count)| (running, outcome, count))
    });
    let help = "Assignments of a pipeline's rows to windows, by outcome.";
    write_outcomes(writer, "leat_pipeline_memberships_total", help, outcomes);
}

/// A count of one task, with its outcome.
type Outcome<'a> = (&'a RunningStage, &'static str, u64);

fn write_outcomes<'a>(writer: &mut MetricsWriter, name: &str, help: &str, outcomes: impl Iterator<Item = Outcome<'a>>) {
    let sums = sum(outcomes);
    let samples = sums
        .iter()
        .map(|((pipeline, partition, outcome), count)| ([pipeline as &dyn Display, partition, outcome], *count));
    writer.family((name, MetricType::Counter, help), ["pipeline", "partition", "outcome"], samples);
}

/// Sums counts by pipeline, partition and outcome: the counters have no label for the stage.
fn sum<'a>(outcomes: impl Iterator<Item = Outcome<'a>>) -> BTreeMap<(&'a str, i32, &'static str), u64> {
    let mut sums = BTreeMap::new();
    for (running, outcome, count) in outcomes.filter(|(running, ..)| !running.status.lacks_counts) {
        *sums.entry((running.pipeline.name.as_str(), running.partition, outcome)).or_default() += count;
    }
    sums
}

fn running_stages(pipelines: &Pipelines, catalog: &Catalog, reports: &Reports) -> Vec<RunningStage> {
    let (image, mut running) = (pipelines.server.image(), Vec::new());
    for entry in catalog.pipelines() {
        let stages = entry.stages(&image);
        running.extend(reports.stages_of(entry.statement.number).iter().filter_map(|report| {
            let (stage, partition) = stages.iter().find_map(|stage| Some((stage, stage.index_of(report.id)?)))?;
            let (pipeline, is_table) = (entry.statement.clone(), stage.is_table());
            Some(RunningStage { pipeline, stage: stage.name.clone(), partition, is_table, report: report.clone() })
        }));
    }
    running
}
