//! `GET /v1/pipelines/{name}`.

use leat_metadata::Image;
use leat_metadata::acl::{Operation, Resource};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_plan::PhysicalPlan;
use leat_planner::compile::edition::rules_version;
use leat_protocol::Uuid;
use leat_sql_catalog::authorize_change;
use leat_sql_runtime::Reports;
use leat_storage::GroupId;
use schemars::JsonSchema;
use serde::Serialize;

use super::event_time::{self, Activity, EventTime};
use super::graph::{self, OperatorGraph};
use super::linear;
use super::lookup::{PipelinePath, find, visible_catalog, with_auth_context};
use super::summary::{PipelineSummary, RowOutcomes, summarize};
use super::tasks::{self, StageProgress};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

#[derive(Serialize, JsonSchema)]
pub(super) struct PipelineDescription {
    #[serde(flatten)]
    summary: PipelineSummary,
    /// The statement, as it was written.
    sql: String,
    rules_version: u32,
    /// How often `CREATE OR REPLACE` has changed it in place.
    generation: usize,
    created_at: i64,
    /// The principal whose permissions it runs with.
    owner: Option<String>,
    /// Whether the caller may pause, resume or drop it, and take savepoints.
    can_alter: bool,
    /// Those of its output, late and rejected topics that the caller may read.
    readable_topics: Vec<String>,
    /// The SQL name of the stream or table that it writes.
    output_name: Option<String>,
    late_topic: Option<String>,
    rejected_topic: Option<String>,
    /// The values that its formats could not carry exactly, and what `UPGRADE` would correct.
    warnings: Vec<String>,
    /// Empty if the pipeline is invalid.
    graph: OperatorGraph,
    /// Each stage follows those that send to it.
    stages: Vec<PipelineStage>,
    /// Null if no operator waits for a watermark, or if the pipeline is paused.
    event_time: Option<EventTime>,
    savepoints: Vec<PipelineSavepoint>,
    /// When the reports were collected, by this broker's clock.
    timestamp: i64,
}

#[derive(Serialize, JsonSchema)]
struct PipelineStage {
    name: String,
    /// The topic that it reads; null if that was deleted.
    topic: Option<String>,
    /// Null for a stage that reads the pipeline's internal topic.
    source: Option<StageSource>,
    state_bytes: Option<u64>,
    partitions: Vec<StagePartition>,
}

#[derive(Serialize, JsonSchema)]
struct StageSource {
    /// The SQL name of the stream or table.
    name: String,
    /// Whether an operator waits for its watermark.
    is_watermark_awaited: bool,
    out_of_orderness_ms: i64,
    /// Null for `idle='never'`.
    idle_timeout_ms: Option<i64>,
}

#[derive(Serialize, JsonSchema)]
struct StagePartition {
    /// The index in the stage. For a source, it is the partition of the topic.
    partition: i32,
    /// The leader of the partition, which runs the task; null if there is none.
    broker: Option<i32>,
    stop_reason: Option<String>,
    /// Null if no broker has reported it.
    progress: Option<TaskProgress>,
}

#[derive(Serialize, JsonSchema)]
struct TaskProgress {
    /// Null until there is one, and after the input has ended.
    watermark: Option<i64>,
    /// A bounded source has been read to its end.
    has_ended: bool,
    /// The offset of the next record to apply.
    offset: i64,
    lag: i64,
    /// For a source: the time since its last record, or since the task started.
    idle_ms: Option<u64>,
    /// Only for a source.
    outcomes: Option<RowOutcomes>,
    state_bytes: u64,
    /// The part of `state_bytes` that is on disk.
    spilled_bytes: u64,
}

#[derive(Serialize, JsonSchema)]
struct PipelineSavepoint {
    name: String,
    created_at: i64,
    is_complete: bool,
}

pub(super) async fn get(call: Call, path: PipelinePath, (): ()) -> Result<Json<PipelineDescription>, Error> {
    let catalog = visible_catalog(&call);
    let entry = find(&catalog, &path.name)?;
    let (server, statement, timestamp) = (call.server(), &entry.statement, now_ms());
    let reports = Reports::collect(&call.services.pipelines, Some(statement.number)).await;
    let warnings = leat_sql::pipeline_warnings(&call.services.pipelines, entry, &reports).await;
    let image = server.image();
    let (stages, activity) = (tasks::stages(entry, &image, &reports.stages), Activity::of(server, statement.number));
    let (plan, generation) = (entry.plan.as_ref(), statement.previous_generations.len());
    let savepoints = image.savepoints().filter(|it| it.pipeline.number == statement.number).map(|it| {
        PipelineSavepoint { name: it.name.clone(), created_at: it.created_ms, is_complete: it.is_complete() }
    });
    let written = statement.topics.iter().flat_map(|ids| [Some(ids.output), ids.late, ids.rejected]);
    let mut readable_topics: Vec<String> = written.filter_map(|id| topic_name(&image, id?)).collect();
    readable_topics.retain(|name| call.permits(Operation::Read, Resource::Topic, name));
    Ok(Json(PipelineDescription {
        summary: summarize(server, entry, &reports, &stages),
        sql: leat_planner::sql::redact(&statement.text),
        rules_version: rules_version(&statement.settings),
        generation,
        warnings,
        created_at: statement.created_ms,
        owner: statement.creator.as_ref().map(|creator| creator.principal.clone()),
        can_alter: with_auth_context(&call, |auth| auth.is_admin() || authorize_change(auth, None, statement).is_ok()),
        readable_topics,
        output_name: plan.map(|plan| plan.output().name.clone()),
        late_topic: statement.topics.as_ref().and_then(|topics| topic_name(&image, topics.late?)),
        rejected_topic: statement.topics.as_ref().and_then(|topics| topic_name(&image, topics.rejected?)),
        graph: match plan {
            Some(PhysicalPlan::Graph(plan)) => graph::describe(plan, generation, &stages),
            Some(PhysicalPlan::Linear(plan)) => linear::describe(plan, &stages),
            None => OperatorGraph::default(),
        },
        stages: stages.iter().map(|stage| describe_stage(server, &image, stage, &activity)).collect(),
        event_time: plan.filter(|_| !statement.paused).and_then(|plan| event_time::describe(plan, &stages, &activity)),
        savepoints: savepoints.collect(),
        timestamp,
    }))
}

fn topic_name(image: &Image, id: Uuid) -> Option<String> {
    image.topic_by_id(id).map(|topic| topic.name.to_string())
}

fn describe_stage(server: &Server, image: &Image, stage: &StageProgress<'_>, activity: &Activity) -> PipelineStage {
    let layout = &stage.layout;
    let tasks = layout.partitions.clone().zip(&stage.reports).zip(&stage.stop_reasons);
    let partitions = tasks.map(|((partition, report), stop_reason)| StagePartition {
        partition: partition - layout.partitions.start,
        broker: server.leader_of(GroupId { topic_id: layout.topic, partition }).map(|it| it.leader),
        stop_reason: stop_reason.cloned(),
        progress: report.map(|report| TaskProgress {
            watermark: event_time::finite(report.status.watermark),
            has_ended: report.status.watermark == i64::MAX,
            offset: report.status.next_offset,
            lag: report.lag,
            idle_ms: activity.idle_ms(report.id).filter(|_| stage.is_source()),
            outcomes: RowOutcomes::sum(stage.is_source().then_some(&report.status)),
            state_bytes: report.status.state_bytes,
            spilled_bytes: report.status.spilled_bytes,
        }),
    });
    PipelineStage {
        name: layout.name.clone(),
        topic: topic_name(image, layout.topic),
        source: stage.source.map(|source| StageSource {
            name: source.name.clone(),
            is_watermark_awaited: stage.is_timed,
            out_of_orderness_ms: source.out_of_orderness_ms,
            idle_timeout_ms: source.idle_timeout_ms,
        }),
        state_bytes: stage.sum(|status| status.state_bytes),
        partitions: partitions.collect(),
    }
}
