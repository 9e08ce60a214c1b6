//! The pipelines that write a sink, and the rows that ended ones have left in it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_admin::Caller;
use leat_metadata::record::{OutputCleanup, StatementStored};
use leat_metadata::{GENERATIONS_MAX, Image, SQL_REVISION_LEVEL, Statement, Topic};
use leat_plan::PhysicalPlan;
use leat_plan::graph::Graph;
use leat_planner::notice::{Code, Notice};
use leat_planner::optimize;
use leat_sql_runtime::boundary::{self, NoBoundary};
use leat_sql_runtime::{CatalogEntry, Pipelines};

use super::{conflict, has_own_topic};
use crate::stored::{StoredStatement, to_record};
use crate::topic_rows::{self, Deleter, Row};
use crate::{Failure, cleanup, read_your_writes, restart, topics};

/// How long `RESYNC` waits for the pipelines of a sink to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// How often it looks again at a source that has halted, or at a recomputation.
const HALTED_INTERVAL: Duration = Duration::from_millis(100);

/// How soon a broker repeats a failed correction, or notices that it leads the metadata.
const CORRECTION_INTERVAL: Duration = Duration::from_secs(1);

/// Warnings for a pipeline that is about to write a sink with a key.
pub(crate) async fn warnings(pipelines: &Pipelines, plan: &PhysicalPlan) -> Result<Vec<Notice>, Failure> {
    let (image, sink) = (pipelines.server.image(), &plan.output().topic);
    let Some(topic) = keyed_topic(pipelines, &image, sink) else { return Ok(Vec::new()) };
    let other_rows = if image.pipeline_writing_to(topic.id).is_some() {
        Some(format!(
            "Another pipeline writes {sink}. If a key moves from one to the other, its row can be deleted and inserted \
             again: to avoid that, combine the queries with UNION ALL."
        ))
    } else {
        has_old_rows(pipelines, &image, topic).await?.then(|| format!(
            "{sink} keeps the rows of earlier pipelines that this one does not write. RESUME {sink} RESYNC deletes them."
        ))
    };
    Ok(other_rows.into_iter().map(|it| Notice::warning(Code::ExistingData, it)).collect())
}

/// Deletes the rows of ended pipelines that the current ones have not written again. Returns what has become of them.
pub(super) async fn delete_old_rows(pipelines: &Pipelines, sink: &str) -> Option<Notice> {
    match try_delete_old_rows(pipelines, sink).await {
        Ok(has_deleted) => has_deleted.then(|| {
            Notice::new(
                Code::ExistingData,
                format!("The rows of {sink} that only earlier pipelines wrote are deleted."),
            )
        }),
        Err(reason) => {
            let message = format!("{sink} keeps the rows that only earlier pipelines wrote: {reason}.");
            Some(Notice::warning(Code::ExistingData, message))
        }
    }
}

async fn try_delete_old_rows(pipelines: &Pipelines, sink: &str) -> Result<bool, Failure> {
    let image = pipelines.server.image();
    let Some(topic) = keyed_topic(pipelines, &image, sink) else { return Ok(false) };
    if image.pipeline_writing_to(topic.id).is_none()
        || !(is_recomputed(&image, topic) || has_old_rows(pipelines, &image, topic).await?)
    {
        return Ok(false);
    }
    if image.level() < SQL_REVISION_LEVEL {
        return Err(conflict(format!("deleting them needs feature level {SQL_REVISION_LEVEL}")));
    }
    let image = catch_up_writers(pipelines, topic).await?;
    let select = |row: &Row, _| (!row.is_tombstone).then_some(row.timestamp);
    let deletion =
        topic_rows::delete(pipelines, &mut Deleter::EndedPipeline, topic, |it| has_ended(&image, it), select).await;
    Ok(deletion?.has_deleted)
}

/// Returns an image whose writers of the topic have caught up. A migration meanwhile replaces one by another.
async fn catch_up_writers(pipelines: &Pipelines, topic: &Topic) -> Result<Arc<Image>, Failure> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let image = pipelines.server.image();
        let catalog = pipelines.catalog(&image);
        let writers = Vec::from_iter(catalog.writers(topic.id));
        if writers.is_empty() || Instant::now() >= deadline {
            let cause =
                if is_recomputed(&image, topic) { "still compute their rows again" } else { "have changed meanwhile" };
            return Err(conflict(format!("its pipelines {cause}; repeat this")));
        }
        let (all, mut result) = (catalog.with_upstream(writers.clone()), Ok(()));
        for entry in &all {
            result = catch_up(pipelines, entry, writers.iter().any(|it| it.statement.number == entry.statement.number))
                .await;
            if result.is_err() {
                break;
            }
        }
        let current = pipelines.server.image();
        if result.is_ok() && is_recomputed(&image, topic) {
            tokio::time::sleep(HALTED_INTERVAL).await;
        } else if !all.iter().any(|it| current.has_ended(it.statement.number, &it.statement.name)) {
            return result.map(|()| image);
        }
    }
}

/// Whether a pipeline computes the topic's rows again. Until that ends, those of its predecessors count as its own.
fn is_recomputed(image: &Image, topic: &Topic) -> bool {
    image.statements().any(|it| it.recomputes && it.topics.as_ref().is_some_and(|it| it.output == topic.id))
}

/// Waits until a pipeline has written all rows that its sources have, after their snapshots.
pub(crate) async fn catch_up(pipelines: &Pipelines, entry: &CatalogEntry, needs_history: bool) -> Result<(), Failure> {
    let name = &entry.statement.name;
    let plan = entry.plan.as_ref().filter(|_| !entry.statement.paused);
    let plan = plan.ok_or_else(|| conflict(format!("{name} does not run")))?;
    if needs_history && !restart::reads_all_history(&pipelines.server, plan).await? {
        return Err(conflict(format!("{name} has not read all records of its sources")));
    }
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    for source in entry.statement.topics.iter().flat_map(|topics| topics.inputs()) {
        loop {
            match boundary::find(pipelines, source, deadline.saturating_duration_since(Instant::now())).await {
                Ok(_) | Err(NoBoundary::NoWriter) => break,
                // A source halts while it gets other columns.
                Err(NoBoundary::Halted(writer)) if !writer.is_paused && Instant::now() < deadline => {
                    tokio::time::sleep(HALTED_INTERVAL).await;
                }
                Err(_) => return Err(conflict(format!("a source of {name} is not complete; repeat this once it is"))),
            }
        }
    }
    let caught_up = read_your_writes::wait_for_pipeline(pipelines, entry.statement.number, CATCH_UP_TIMEOUT).await;
    caught_up.map_err(|reason| conflict(format!("{name} is behind ({reason}); repeat this once it has caught up")))
}

fn keyed_topic<'a>(pipelines: &Pipelines, image: &'a Arc<Image>, sink: &str) -> Option<&'a Topic> {
    let connector = image.connector(sink).filter(|it| !super::is_source(pipelines, it) && has_own_topic(image, it))?;
    let catalog = pipelines.catalog(image);
    catalog.find(sink).ok()?.definition().filter(|it| !it.physical_columns().1.is_empty())?;
    image.topic_by_id(connector.topic_id()).map(|topic| &**topic)
}

fn has_ended(image: &Image, writer: u64) -> bool {
    cleanup::is_stale(image, &OutputCleanup { ended_below: u64::MAX, ..OutputCleanup::default() }, writer)
}

async fn has_old_rows(pipelines: &Pipelines, image: &Image, topic: &Topic) -> Result<bool, Failure> {
    let is_old = |row: &Row| row.writer.is_some_and(|writer| has_ended(image, writer));
    Ok(topic_rows::find(&pipelines.server, topic, is_old).await?.is_some())
}

/// On the metadata leader, starts the next generation of each pipeline from before feature level 6 that writes a sink,
/// which then gets only changes. Runs until the broker stops.
pub(crate) async fn correct_older(pipelines: &Pipelines) {
    let (server, mut checked) = (&pipelines.server, Image::default());
    let mut metadata_changes = server.applied();
    while !matches!(tokio::time::timeout(CORRECTION_INTERVAL, metadata_changes.changed()).await, Ok(Err(_))) {
        let image = server.image();
        let is_leader = server.is_caught_up() && server.metadata.is_local_leader();
        if image.level() < SQL_REVISION_LEVEL || !is_leader || image.has_same_statements(&checked) {
            continue;
        }
        checked = Image::clone(&image);
        let writes_sink = |it: &Statement| {
            let mut sinks = image.live_connectors().filter(|it| has_own_topic(&image, it));
            it.topics.as_ref().is_some_and(|topics| sinks.any(|it| it.topic_id() == topics.output))
        };
        for statement in
            image.statements().filter(|it| writes_sink(it) && it.previous_generations.len() < GENERATIONS_MAX)
        {
            if let Err(reason) = crate::boxed(correct(pipelines, statement)).await {
                tracing::warn!(pipeline = statement.name, %reason, "could not limit a sink to changes; trying again");
                checked = Image::default();
                tokio::time::sleep(CORRECTION_INTERVAL).await;
            }
        }
    }
}

async fn correct(pipelines: &Pipelines, old: &Statement) -> Result<(), Failure> {
    let Some(graph) = optimize::decode(&old.plan).ok().filter(|it| !it.limits.writes_only_changes) else {
        return Ok(());
    };
    let plan = Graph { limits: graph.limits_for_connector(), ..graph }.into();
    let stored = StoredStatement { flush_rows: old.flush_rows, ..StoredStatement::of(&pipelines.server, old) };
    let record = StatementStored { resolution: old.resolution.clone(), ..stored.generation_record(old, &plan)? };
    topics::transact(&pipelines.server, &Caller::internal(), |transaction| {
        let image = transaction.image();
        // A migration has taken a savepoint of this generation, and gives its successor these limits anyway.
        let is_migrating = image.savepoints().any(|it| it.coordinator.is_some() && it.pipeline.number == old.number);
        if !is_migrating && image.statement(&old.name).is_some_and(|current| **current == *old) {
            transaction.push(to_record(record.clone()))?;
        }
        Ok(())
    })
    .await
}
