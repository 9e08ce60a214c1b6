//! A pipeline's state and totals, as the list and the description both show them.

use leat_node::server::Server;
use leat_sql_catalog::CatalogEntry;
use leat_sql_runtime::{PipelineState as State, Reports, StageStatus};
use schemars::JsonSchema;
use serde::Serialize;

use super::event_time;
use super::tasks::StageProgress;

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum PipelineState {
    Running,
    Paused,
    /// At least one task has stopped, or is stalled.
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
    /// Why it is stopped or invalid, or why a broker has paused it.
    reason: Option<String>,
    /// It counts as stopped because it makes no progress, although no task has failed.
    is_stalled: bool,
    /// The CPU time since each broker started it. This and the next three are sums over all replicas.
    cpu_ms: u64,
    /// Its buffers, and the state that is in memory.
    memory_bytes: u64,
    /// Its spilled state, and its internal topic.
    disk_bytes: u64,
    /// What its sources retain for it.
    held_bytes: u64,
    /// The topics that it reads.
    sources: Vec<String>,
    /// The topic that it writes; null if that was deleted.
    output: Option<String>,
    outcomes: Option<RowOutcomes>,
    /// The records of the sources and of the internal topic that are not applied yet. Null until a
    /// source reports.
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

pub(super) fn summarize(
    server: &Server,
    entry: &CatalogEntry,
    reports: &Reports,
    stages: &[StageProgress<'_>],
) -> PipelineSummary {
    let (image, statement) = (server.image(), &entry.statement);
    let (status, usage) = (State::of(server, entry, reports), reports.usage_of(statement.number));
    let state = match status {
        State::Running => PipelineState::Running,
        State::Paused(_) => PipelineState::Paused,
        State::Stalled(_) | State::Stopped(_) => PipelineState::Stopped,
        State::Invalid(_) => PipelineState::Invalid,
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
    let outcomes = RowOutcomes::sum(stages.iter().filter(|it| it.is_source()).flat_map(StageProgress::statuses));
    PipelineSummary {
        name: statement.name.clone(),
        id: statement.number,
        is_partial: reported_tasks < tasks && matches!(state, PipelineState::Running | PipelineState::Stopped),
        state,
        reason: status.reason().map(str::to_owned),
        is_stalled: matches!(status, State::Stalled(_)),
        cpu_ms: usage.cpu_ms,
        memory_bytes: usage.memory_bytes,
        disk_bytes: usage.disk_bytes,
        held_bytes: usage.held_bytes,
        sources,
        output: output.map(|topic| topic.name.to_string()),
        lag: reports.flatten().map(|report| report.lag).reduce(i64::saturating_add).filter(|_| outcomes.is_some()),
        outcomes,
        state_bytes: stages.iter().filter_map(|it| it.sum(|status| status.state_bytes)).reduce(u64::saturating_add),
        uses_event_time: stages.iter().any(|stage| stage.is_timed),
        watermark: event_time::lowest_watermark(stages),
        tasks,
        reported_tasks,
    }
}
