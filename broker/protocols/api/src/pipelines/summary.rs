//! A pipeline's state and totals, as the list and the description both show them.

use leat_metadata::Image;
use leat_sql_catalog::CatalogEntry;
use leat_sql_runtime::StageStatus;
use schemars::JsonSchema;
use serde::Serialize;

use super::event_time;
use super::tasks::StageProgress;

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum PipelineState {
    Running,
    Paused,
    /// At least one task has stopped.
    Stopped,
    /// This release cannot compile the statement.
    Invalid,
}

/// Totals cover the reported tasks, and are null if there are none, as in a paused pipeline.
#[derive(Serialize, JsonSchema)]
pub(super) struct PipelineSummary {
    name: String,
    /// Never reused: a pipeline that is recreated has a new id, and new counters.
    id: u64,
    state: PipelineState,
    /// Why it is stopped or invalid.
    reason: Option<String>,
    /// The topics that it reads.
    sources: Vec<String>,
    /// The topic that it writes; null if that was deleted.
    output: Option<String>,
    outcomes: Option<RowOutcomes>,
    /// The records of the sources and of the internal topic that are not applied yet.
    lag: Option<i64>,
    state_bytes: Option<u64>,
    /// Whether an operator waits for a watermark.
    uses_event_time: bool,
    /// The lowest watermark that an operator waits for. Null unless all those partitions report one.
    watermark: Option<i64>,
    /// One for each stage and partition.
    tasks: usize,
    reported_tasks: usize,
    /// Some tasks report no progress: they are starting or cannot start, or their broker is down.
    is_partial: bool,
}

/// What became of the source records: `rows = applied + late + filtered + rejected`.
#[derive(Serialize, JsonSchema)]
pub(super) struct RowOutcomes {
    rows: u64,
    applied: u64,
    /// Late for all their windows.
    late: u64,
    /// Dropped by `WHERE`, a null key or a gap between windows.
    filtered: u64,
    /// Not decodable, too far in the future, or an expression failed.
    rejected: u64,
}

impl RowOutcomes {
    pub(super) fn sum<'a>(statuses: impl IntoIterator<Item = &'a StageStatus>) -> Option<RowOutcomes> {
        let outcomes = statuses.into_iter().map(|StageStatus { counts, .. }| RowOutcomes {
            rows: counts.rows,
            applied: counts.applied,
            late: counts.late,
            filtered: counts.filtered,
            rejected: counts.rejected,
        });
        outcomes.reduce(|a, b| RowOutcomes {
            rows: a.rows + b.rows,
            applied: a.applied + b.applied,
            late: a.late + b.late,
            filtered: a.filtered + b.filtered,
            rejected: a.rejected + b.rejected,
        })
    }
}

pub(super) fn summarize(entry: &CatalogEntry, image: &Image, stages: &[StageProgress<'_>]) -> PipelineSummary {
    let statement = &entry.statement;
    let (state, reason) = match (&entry.error, statement.paused, stop_reason(entry, image, stages)) {
        (Some(error), _, _) => (PipelineState::Invalid, Some(error.clone())),
        (None, true, _) => (PipelineState::Paused, None),
        (None, false, Some(reason)) => (PipelineState::Stopped, Some(reason)),
        (None, false, None) => (PipelineState::Running, None),
    };
    let mut sources = Vec::new();
    for source in stages.iter().filter_map(|stage| stage.source) {
        if !sources.contains(&source.topic) {
            sources.push(source.topic.clone());
        }
    }
    let output = statement.topics.as_ref().and_then(|topics| image.topic_by_id(topics.output));
    let reports = stages.iter().flat_map(|stage| &stage.reports);
    let (tasks, reported_tasks) = (reports.clone().count(), reports.clone().flatten().count());
    PipelineSummary {
        name: statement.name.clone(),
        id: statement.number,
        is_partial: reported_tasks < tasks && matches!(state, PipelineState::Running | PipelineState::Stopped),
        state,
        reason,
        sources,
        output: output.map(|topic| topic.name.to_string()),
        outcomes: RowOutcomes::sum(stages.iter().filter(|it| it.is_source()).flat_map(StageProgress::statuses)),
        lag: reports.flatten().map(|report| report.lag).reduce(i64::saturating_add),
        state_bytes: stages.iter().filter_map(|it| it.sum(|status| status.state_bytes)).reduce(u64::saturating_add),
        uses_event_time: stages.iter().any(|stage| stage.is_timed),
        watermark: event_time::lowest_watermark(stages),
        tasks,
        reported_tasks,
    }
}

fn stop_reason(entry: &CatalogEntry, image: &Image, stages: &[StageProgress<'_>]) -> Option<String> {
    let mut inputs = entry.statement.topics.iter().flat_map(|topics| topics.inputs());
    if inputs.any(|topic| image.topic_by_id(topic).is_none()) {
        return Some("its source topic was deleted: drop the pipeline, and recreate it on the new topic".to_owned());
    }
    stages.iter().flat_map(|stage| &stage.stop_reasons).find_map(|reason| reason.cloned())
}
