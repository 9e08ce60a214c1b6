//! How far topics, and the pipelines that write them, have come.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_node::server::Server;
use leat_plan::{JOINED_SUFFIX, PhysicalPlan, StartPosition};
use leat_planner::notice::{Code, Notice};
use leat_protocol::Uuid;
use leat_sql_runtime::{Catalog, Pipelines, StageStatus, reports, start_offsets};
use leat_storage::GroupId;

use super::{Event, EventSender, Failure, ScriptError};

/// How long a statement waits for tasks to start or to switch, and how often it asks them.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(10);
const SWITCH_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// For some partitions of a topic, the offset after everything acknowledged before the call.
pub(super) async fn end_offsets(
    server: &Server,
    topic_id: Uuid,
    partitions: Range<i32>,
    deadline: Instant,
) -> Result<Vec<(i32, i64)>, Failure> {
    let end_offset = async |partition| -> Result<(i32, i64), Failure> {
        let end = server.read_index_with_retry(GroupId { topic_id, partition }, deadline).await;
        let end =
            end.map_err(leat_sql_runtime::Error::from).map_err(|error| match server.image().topic_by_id(topic_id) {
                Some(topic) => error.in_partition(&topic.name, partition),
                None => error,
            })?;
        Ok((partition, end))
    };
    try_join_all(partitions.map(end_offset)).await
}

/// The event time before which the pipelines that write a topic have delivered all results; `None`
/// unless each of their last tasks reports one. Writers that forward no watermark do not count.
pub(super) async fn writer_watermark(pipelines: &Pipelines, topic: Uuid) -> Option<i64> {
    let image = pipelines.server.image();
    let (catalog, mut watermarks) = (pipelines.catalog(&image), Vec::new());
    for writer in
        catalog.writers(topic).filter(|entry| entry.plan.as_ref().is_some_and(PhysicalPlan::forwards_watermark))
    {
        let stage = writer.last_stage(&image)?;
        let (reports, _) = reports::collect(pipelines, Some(writer.statement.number)).await;
        for partition in stage.partitions {
            let task = reports.iter().find(|report| (report.id.stage, report.id.partition) == (stage.stage, partition));
            watermarks.push(task?.status.output_watermark?);
        }
    }
    watermarks.into_iter().min()
}

/// Waits, for a limited time, until the running tasks of these pipelines have switched to their
/// latest generation. A task with a backlog may still switch later, at an entry that it has written.
pub(super) async fn wait_until_switched(pipelines: &Pipelines, names: &[String]) {
    let deadline = Instant::now() + SWITCH_TIMEOUT;
    for name in names {
        while Instant::now() < deadline && !has_switched(pipelines, name).await {
            tokio::time::sleep(SWITCH_POLL_INTERVAL).await;
        }
    }
}

/// Waits, for a limited time, until the tasks of a dropped pipeline have ended.
pub(super) async fn wait_until_ended(pipelines: &Pipelines, number: u64) {
    let deadline = Instant::now() + SWITCH_TIMEOUT;
    while Instant::now() < deadline && !reports::collect(pipelines, Some(number)).await.0.is_empty() {
        tokio::time::sleep(SWITCH_POLL_INTERVAL).await;
    }
}

/// Sends a notice if a new pipeline, or its upstream join, starts at an end that is not known yet.
pub(super) async fn report_unknown_start(
    pipelines: &Pipelines,
    name: &str,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (image, join_name) = (pipelines.server.image(), format!("{name}{JOINED_SUFFIX}"));
    let is_unknown = |name: &str| {
        let offsets = image.statement(name).and_then(|statement| statement.settings.get(start_offsets::SETTING));
        offsets.is_some_and(|offsets| start_offsets::has_unknown_offset(offsets))
    };
    if is_unknown(name) || is_unknown(&join_name) {
        let notice = Notice::new(
            Code::IncompleteResult,
            format!(
                "Pipeline {name} has not started on every partition, because one has no leader. It reads that \
                 partition from the first record of the leader on which it starts, or from the first that is dated \
                 after now. If the leader changes twice before that, it can skip new records with older timestamps: \
                 to rule that out, create it again once `leat cluster health` passes."
            ),
        );
        out.send(Event::Notice(notice)).await?;
    }
    Ok(())
}

pub(super) fn starts_at_latest(plan: &PhysicalPlan) -> bool {
    plan.sources().any(|source| source.start == StartPosition::Latest)
}

async fn has_switched(pipelines: &Pipelines, name: &str) -> bool {
    let image = pipelines.server.image();
    let catalog = pipelines.catalog(&image);
    let Some(statement) = image.statement(name).filter(|statement| !statement.paused) else { return true };
    let Some(entry) = catalog.by_number(statement.number) else { return true };
    let (reports, _) = reports::collect(pipelines, Some(statement.number)).await;
    let is_switched = |status: &StageStatus| {
        status.stop_reason.is_some()
            || status.generation.is_none_or(|generation| generation as usize >= statement.previous_generations.len())
    };
    let tasks: usize = entry.stages(&image).iter().map(|stage| stage.partitions.len()).sum();
    reports.iter().filter(|report| is_switched(&report.status)).count() >= tasks
}

/// The number under which the only writer of a topic records its watermarks there.
pub(super) fn recording_writer(catalog: &Catalog, topic: Uuid) -> Option<u64> {
    let mut all = catalog.writers(topic);
    let writer = &all.next().filter(|_| all.next().is_none())?.statement;
    // If it reads the topic too, the advances with its number are for its own input.
    let reads_topic = writer.topics.as_ref().is_some_and(|it| it.inputs().any(|id| id == topic));
    (!reads_topic).then(|| *writer.lineage.first().unwrap_or(&writer.number))
}
