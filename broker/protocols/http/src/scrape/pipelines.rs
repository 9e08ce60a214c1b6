//! Metrics of the pipeline stages that run on this node: row outcomes, progress and memory.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Deref;
use std::sync::Arc;

use leat_metadata::Statement;
use leat_pipeline::operator::Stage;
use leat_pipeline::time::MIN_TIMESTAMP;

use super::metrics_writer::{MetricType, MetricsWriter};
use leat_sql_runtime::{Pipelines, StageReport, local_stages};

/// The value of a gauge for a stage; `None` if there is none.
type StageGaugeFn = fn(&RunningStage) -> Option<f64>;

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
    let running = running_stages(pipelines);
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
    let gauges: [(&str, &str, StageGaugeFn); 5] = [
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
        ("leat_pipeline_stopped", "1 if a stage has stopped and does not resume by itself.", |running| {
            Some(f64::from(u8::from(running.status.stop_reason.is_some())))
        }),
    ];
    for (name, help, value) in gauges {
        let samples = running.iter().filter_map(|running| {
            let values = [&running.pipeline.name as &dyn Display, &running.stage, &running.partition];
            Some((values, value(running)?))
        });
        writer.family((name, MetricType::Gauge, help), labels, samples);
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
    for (running, outcome, count) in outcomes {
        *sums.entry((running.pipeline.name.as_str(), running.partition, outcome)).or_default() += count;
    }
    sums
}

fn running_stages(pipelines: &Pipelines) -> Vec<RunningStage> {
    let (image, mut running) = (pipelines.server.image(), Vec::new());
    for entry in pipelines.catalog(&image).pipelines() {
        let stages = entry.stages(&image);
        running.extend(local_stages(pipelines, &entry.statement).filter_map(|report| {
            let (stage, partition) = stages.iter().find_map(|stage| Some((stage, stage.index_of(report.id)?)))?;
            let (pipeline, is_table) = (entry.statement.clone(), stage.is_table());
            Some(RunningStage { pipeline, stage: stage.name.clone(), partition, is_table, report })
        }));
    }
    running
}
