//! `PAUSE`, `RESUME` and `ADVANCE`, and the checks of a pipeline's state.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_metadata::record::PipelinePaused;
use leat_metadata::{ErrorKind, Kind, OWNERSHIP_LEVEL, Topic};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_pipeline::operator::{Advance, Control};
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::view_topics;
use leat_sql_runtime::boundary::{self, NoBoundary};
use leat_sql_runtime::{Catalog, CatalogEntry, PipelineState, Pipelines, Reports, punctuate};
use leat_storage::GroupId;

use super::stored::commit;
use super::topics::require;
use super::{Event, EventSender, Failure, ScriptError, read_your_writes};

/// How long `PAUSE` waits for a pipeline to complete its cut.
const CUT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long `SAVEPOINT` waits for a stall to end, and how often it asks.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// One pipeline, or all if `name` is `None`.
fn selected<'a>(catalog: &'a Catalog, name: Option<&str>) -> Result<Vec<&'a CatalogEntry>, Failure> {
    Ok(match name {
        Some(name) => vec![catalog.pipeline_or_view(name)?],
        None => catalog.pipelines().collect(),
    })
}

pub(super) async fn pause(
    pipelines: &Pipelines,
    catalog: &Catalog,
    name: Option<&str>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let server = &pipelines.server;
    for entry in selected(catalog, name)? {
        let prepared = boundary::prepare_pause(pipelines, entry, CUT_TIMEOUT).await;
        // The reason for which a broker has paused it stays.
        let (reason, cause) = (entry.statement.pause_reason.clone(), entry.statement.pause_cause);
        change(server, entry, PipelinePaused { paused: true, reason, cause, ..PipelinePaused::default() }).await?;
        if let Err(NoBoundary::Timeout(writer)) = prepared {
            let message = format!(
                "Until it is resumed, the rows of {} can be from different cuts: it is behind or unavailable.",
                writer.name
            );
            out.send(Event::Notice(Notice::new(Code::IncompleteResult, message))).await?;
        }
        out.send(Event::Done(format!("Pipeline {} is paused.", entry.statement.name))).await?;
    }
    Ok(())
}

/// Resumes paused pipelines, and restarts stopped ones.
pub(super) async fn resume(
    pipelines: &Pipelines,
    catalog: &Catalog,
    name: Option<&str>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, entries, is_named) = (&pipelines.server, selected(catalog, name)?, name.is_some());
    let are_paused = entries.iter().all(|entry| entry.statement.paused);
    let reports = if are_paused { Reports::default() } else { Reports::collect(pipelines, None).await };
    for entry in entries {
        match require_recoverable(server, entry) {
            Ok(()) => {}
            Err(failure) if is_named => return Err(failure.into()),
            Err(failure) => {
                out.send(Event::Notice(Notice::new(Code::PipelineState, format!("Not resumed: {failure}.")))).await?;
                continue;
            }
        }
        let (name, state) = (&entry.statement.name, PipelineState::of(server, entry, &reports));
        let restarts = matches!(state, PipelineState::Stopped(_));
        change(server, entry, PipelinePaused { restarts, ..PipelinePaused::default() }).await?;
        let notice = match state {
            PipelineState::Running | PipelineState::Paused(None) => None,
            PipelineState::Stalled(_) => Some(state.predicate()),
            _ => Some(format!("was {state}. It stops again if the cause remains")),
        };
        out.send_notices(Vec::from_iter(
            notice.map(|notice| Notice::new(Code::PipelineState, format!("Pipeline {name} {notice}."))),
        ))
        .await?;
        out.send(Event::Done(format!("Pipeline {name} is resumed."))).await?;
    }
    Ok(())
}

async fn change(server: &Server, entry: &CatalogEntry, record: PipelinePaused) -> Result<(), Failure> {
    if entry.statement.topics.is_none() {
        return Ok(());
    }
    commit(server, Kind::PipelinePaused(PipelinePaused { name: entry.statement.name.clone(), ..record }).into()).await
}

/// Fails for a pipeline that cannot continue with its state.
pub(super) fn require_recoverable(server: &Server, entry: &CatalogEntry) -> Result<(), Failure> {
    PipelineState::unrecoverable(&server.image(), entry).map_or(Ok(()), |state| Err(state_failure(entry, &state)))
}

/// Fails for a pipeline that a statement would wait for in vain.
pub(super) async fn require_progress(pipelines: &Pipelines, catalog: &Catalog, name: &str) -> Result<(), Failure> {
    let entry = catalog.pipeline(name)?;
    let state = PipelineState::collect(pipelines, entry).await;
    state.reason().map_or(Ok(()), |_| Err(state_failure(entry, &state)))
}

/// Like [`require_progress`], but lets a stall pass first. A busy pipeline has those whenever a cut of its source takes long.
/// Returns the catalog by then, since the stall may have been a migration.
pub(super) async fn wait_for_progress(pipelines: &Pipelines, name: &str) -> Result<Arc<Catalog>, Failure> {
    let deadline = Instant::now() + STALL_TIMEOUT;
    loop {
        let image = pipelines.server.image();
        let catalog = pipelines.catalog(&image);
        let progress = require_progress(pipelines, &catalog, name).await;
        let is_current = pipelines.server.image().statement(name) == image.statement(name);
        match progress {
            Ok(()) if is_current => return Ok(catalog),
            Err(failure) if failure.kind() != ErrorKind::Retriable || Instant::now() >= deadline => {
                return Err(failure);
            }
            _ => tokio::time::sleep(STALL_POLL_INTERVAL).await,
        }
    }
}

fn state_failure(entry: &CatalogEntry, state: &PipelineState) -> Failure {
    let kind = if matches!(state, PipelineState::Stalled(_)) { ErrorKind::Retriable } else { ErrorKind::Conflict };
    Failure::new(kind, format!("pipeline {} {}", entry.statement.name, state.predicate()))
}

/// Sends a notice unless a pipeline runs.
pub(super) async fn report_state(pipelines: &Pipelines, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    let Ok(entry) = catalog.pipeline(name) else { return Ok(()) };
    match PipelineState::collect(pipelines, entry).await {
        PipelineState::Running => Ok(()),
        state => {
            out.send(Event::Notice(Notice::new(Code::PipelineState, format!("Pipeline {name} {}.", state.predicate()))))
                .await
        }
    }
}

/// `ADVANCE`: commits the watermark `to_ms` to every partition of a stream's topic, for all
/// pipelines that read it. For a view, it also advances the view's sources, but only for the
/// pipelines that run the view's query.
pub(super) async fn advance(
    pipelines: &Pipelines,
    (stream, topic): (&str, &str),
    to_ms: i64,
    timeout: Duration,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, image) = (&pipelines.server, pipelines.server.image());
    let catalog = pipelines.catalog(&image);
    let view = catalog.all_including_hidden().find(|entry| entry.statement.name == stream && entry.is_view());
    // Each topic, with the pipeline that is addressed; 0 addresses all.
    let mut targets = Vec::new();
    if !view.is_some_and(|view| view.statement.is_virtual_view()) {
        targets.push((require(&image, topic)?, 0));
    }
    if let Some(view) = view {
        let sources = view.definition().into_iter().flat_map(view_topics).filter_map(|name| image.topic(name));
        let sources: Vec<&Topic> = sources.map(|topic| &**topic).collect();
        for reader in catalog.dependents(&view.statement).into_iter().chain([view]) {
            let reads =
                |topic: &Topic| reader.statement.topics.iter().flat_map(|it| it.inputs()).any(|id| id == topic.id);
            targets.extend(sources.iter().filter(|topic| reads(topic)).map(|topic| (*topic, reader.statement.number)));
        }
    }
    // Nothing undoes the entry, and a time in the future makes all rows until then late. So the
    // topic can be declared anew to get rid of it.
    let newest = image.statements().map(|statement| statement.number).max();
    let all_readers =
        newest.filter(|_| to_ms > now_ms() && image.level() >= OWNERSHIP_LEVEL).map_or(0, Advance::declarations_up_to);
    for &(topic, pipeline) in &targets {
        let pipeline = if pipeline == 0 { all_readers } else { pipeline };
        for partition in 0..topic.partition_count() {
            let (group, advance) = (GroupId { topic_id: topic.id, partition }, Advance { pipeline, watermark: to_ms });
            punctuate(server, group, &Control::Advance(advance)).await.map_err(|reason| {
                Failure::new(reason.kind(), format!("cannot advance partition {partition} of {}: {reason}", topic.name))
            })?;
        }
    }
    out.send(Event::Done(format!("{stream} is advanced."))).await?;
    let targets: Vec<_> = targets.into_iter().map(|(topic, pipeline)| (topic.id, pipeline)).collect();
    read_your_writes::wait_until_advanced(pipelines, &targets, to_ms, timeout).await;
    Ok(())
}
