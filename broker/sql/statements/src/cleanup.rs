//! Deletes the stale rows in the output of a new pipeline.
//!
//! The successor of a replaced pipeline is stored with what is to be deleted, and waits. So any broker can
//! complete the replacement.

use std::time::Duration;

use leat_metadata::record::{OutputCleaned, OutputCleanup};
use leat_metadata::{ErrorKind, Image, Kind, PipelineTopicIds, Statement, Topic};
use leat_node::server::Server;
use leat_plan::PhysicalPlan;
use leat_planner::compile::Definition;
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::{CatalogEntry, Pipelines, has_fault};
use tokio::time::{Instant, timeout_at};

use super::fenced_writer::FencedWriter;
use super::stored::commit;
use super::topic_rows::{self, Deleter, Row};
use super::{Failure, boxed, placement, progress, rollback, topics};

/// How long a query waits for a cleanup.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// What a cleanup has found.
#[derive(Default)]
pub(super) struct Findings {
    /// Others may have written rows, which stay.
    pub(super) has_foreign_rows: bool,
    pub(super) had_misplaced_rows: bool,
    /// Some results that follow the savepoint stay.
    pub(super) keeps_later_results: bool,
}

/// The cleanup of all rows that were computed for the table that `old` defines. An ended pipeline leaves no name,
/// so it counts only if the topic was empty before the table existed.
pub(super) fn of_results(topic: &Topic, old: &CatalogEntry) -> OutputCleanup {
    let started_empty = topic.created_by.as_ref() == Some(&old.statement.name)
        || old.definition().is_some_and(|it| it.is_materialized_view);
    let old = &old.statement;
    let mut cleanup = old.cleanup.clone().unwrap_or_default();
    cleanup.writers.extend(old.lineage.iter().chain([&old.number]));
    cleanup.ended_below = cleanup.ended_below.max(if started_empty { old.compile_order } else { 0 });
    cleanup
}

/// Whether the rows of the pipeline with the number `writer` are stale.
pub(super) fn is_stale(image: &Image, cleanup: &OutputCleanup, writer: u64) -> bool {
    let has_ended = || image.statements().all(|it| it.number != writer && !it.lineage.contains(&writer));
    cleanup.writers.contains(&writer) || (writer < cleanup.ended_below && has_ended())
}

/// Deletes the rows for a `successor` that waits, or before the pipeline is stored.
pub(super) async fn run(
    pipelines: &Pipelines,
    cleanup: &OutputCleanup,
    (table, plan): (Option<&Definition>, &PhysicalPlan),
    successor: Option<&Statement>,
) -> Result<Findings, Failure> {
    if successor.is_some_and(|it| has_fault(it, "fault:cleanup")) {
        return Err(Failure::new(ErrorKind::Internal, "an injected fault"));
    }
    if cleanup.replaced != 0 {
        progress::wait_until_ended(pipelines, cleanup.replaced).await;
    }
    let (image, mut findings) = (pipelines.server.image(), Findings::default());
    let topic = topics::require(&image, &plan.output().topic)?;
    let mut writer = successor.map_or(Deleter::Client, |it| Deleter::Successor(FencedWriter::new(pipelines, it)));
    if !cleanup.writers.is_empty() {
        let is_own = |writer| is_stale(&image, cleanup, writer);
        let is_successors = |row: &Row| successor.is_some_and(|it| row.writer == Some(it.number));
        // With the timestamp 0, a tombstone hides no new row in another partition. Only a replacement moves keys.
        let can_hide = |tombstone: &Row| cleanup.replaced != 0 && tombstone.timestamp > 0;
        let select = |row: &Row, _| (!is_successors(row) && (!row.is_tombstone || can_hide(row))).then_some(0);
        let deletion = topic_rows::delete(pipelines, &mut writer, topic, is_own, select).await?;
        findings.has_foreign_rows = deletion.has_foreign_rows;
    }
    if let Some(successor) = successor.filter(|_| cleanup.rolls_back) {
        findings.keeps_later_results = !rollback::run(pipelines, successor, topic).await?;
    }
    if let Some(table) = table.filter(|_| cleanup.deletes_misplaced) {
        findings.had_misplaced_rows = placement::delete_misplaced(pipelines, &mut writer, topic, (table, plan)).await?;
    }
    Ok(findings)
}

/// Runs the cleanup that a pipeline waits for, if there is one, and lets the pipeline start.
pub(super) async fn finish(pipelines: &Pipelines, name: &str) -> Result<Findings, Failure> {
    let image = pipelines.server.image();
    let pending = image.statement(name).and_then(|statement| Some((statement, statement.cleanup.as_ref()?)));
    let Some((statement, cleanup)) = pending else { return Ok(Findings::default()) };
    let catalog = pipelines.catalog(&image);
    let compiled = catalog.by_number(statement.number).and_then(|it| Some((it.definition(), it.plan.as_ref()?)));
    let compiled = compiled.ok_or_else(|| Failure::new(ErrorKind::Internal, "the statement does not compile"))?;
    let findings = run(pipelines, cleanup, compiled, Some(statement)).await?;
    let cleaned = OutputCleaned { name: name.to_owned(), number: statement.number };
    commit(&pipelines.server, Kind::OutputCleaned(cleaned).into()).await.map(|()| findings)
}

/// Like [`finish`], for the statement that has stored the pipeline. A failure leaves the rest to the brokers.
pub(super) async fn finish_or_defer(
    pipelines: &Pipelines,
    name: &str,
    topic: &str,
    notices: &mut Vec<Notice>,
) -> Findings {
    boxed(finish(pipelines, name)).await.unwrap_or_else(|cause| {
        let message = format!("The stale rows of topic {topic} are deleted in the background: {cause}.");
        notices.push(Notice::new(Code::PipelineState, message));
        Findings::default()
    })
}

/// Waits until no cleanup is pending for the topics of a query, which would read only a part of the old rows.
pub(super) async fn wait_for_topics(server: &Server, topics: &[String]) -> Result<(), Failure> {
    let (deadline, mut metadata_changes) = (Instant::now() + QUERY_TIMEOUT, server.applied());
    loop {
        let image = server.image();
        let is_read =
            |ids: &PipelineTopicIds| topics.iter().filter_map(|it| image.topic(it)).any(|it| it.id == ids.output);
        let pending = image.statements().find(|it| it.cleanup.is_some() && it.topics.as_ref().is_some_and(is_read));
        let Some(Statement { name, .. }) = pending.map(|it| &**it) else { return Ok(()) };
        if !matches!(timeout_at(deadline, metadata_changes.changed()).await, Ok(Ok(()))) {
            let message = format!("{name} is being replaced, and its old rows are not deleted yet: try again later");
            return Err(Failure::new(ErrorKind::Retriable, message));
        }
    }
}
