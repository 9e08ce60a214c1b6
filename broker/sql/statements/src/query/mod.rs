//! Queries that run a plan for one session, from the logs to the client: push queries, and bounded
//! ones that need more than a table's rows.
//!
//! A query reads committed records and writes nothing to the logs, so it tracks idle time itself. A
//! bounded query reads to the current ends of the logs, closes all windows, and finishes.

mod driver;
mod dropped;
mod graph;
mod grouping;
mod input;
mod linear;
mod local_log;
mod remote_log;
mod results;
mod schemas;
mod writer_watermark;

use std::sync::Arc;

use leat_metadata::ErrorKind;
use leat_pipeline::plan::Source;
use leat_planner::compile::{Action, Dialect};
use leat_sql_runtime::Pipelines;
use tokio::sync::{mpsc, oneshot};

use self::driver::Driver;
use self::dropped::DroppedRows;
use self::results::{Results, RowFormat};
use super::{Event, EventSender, Failure, ScriptError};

/// The number of chunks of events that wait for the client.
const QUEUED_CHUNKS_MAX: usize = 16;

/// How a client runs its query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    /// The query reads only to the current ends of the logs.
    pub(super) until_end: bool,
    pub(super) reports_progress: bool,
}

impl Options {
    pub(super) const UNTIL_END: Options = Options { until_end: true, reports_progress: false };
}

/// Whether a query ends by itself, other than by `LIMIT`.
pub(super) fn is_bounded(query: &Action, until_end: bool) -> bool {
    match query {
        Action::Push { plan, upstream_join, .. } => until_end || upstream_join.as_ref().unwrap_or(plan).source.bounded,
        Action::Query(query) => until_end || graph::is_bounded(query),
        _ => false,
    }
}

/// Whether an action is a query that runs until its client disconnects.
pub(super) fn is_continuous(action: &Action) -> bool {
    matches!(action, Action::Push { .. } | Action::Query(_)) && !is_bounded(action, false)
}

/// Runs an `Action::Push` or `Action::Query`.
pub(super) async fn run(
    pipelines: &Pipelines,
    query: Action,
    Options { until_end, reports_progress }: Options,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let is_bounded = is_bounded(&query, until_end);
    let order = if let Action::Query(query) = &query { query.client_order.clone() } else { Vec::new() };
    let (mut driver, format, limit, delay_ms) = match query {
        Action::Push { mut plan, upstream_join, columns, limit } => {
            if until_end {
                plan.extend_default_grace();
            }
            let plan = Arc::new(*plan);
            let driver = linear::open(pipelines, plan.clone(), upstream_join.map(Arc::from), is_bounded).await?;
            let delay_ms = watermark_delay_ms(pipelines, plan.sources());
            (driver, RowFormat::Records { plan, columns }, limit, delay_ms)
        }
        Action::Query(mut query) => {
            if until_end {
                query.graph.extend_default_grace();
            }
            if is_bounded {
                query.keep_final_rows();
            }
            let format = RowFormat::Changes { encoder: query.encoder(), shows_retractions: query.shows_retractions };
            let (limit, delay_ms) = (query.limit, watermark_delay_ms(pipelines, query.graph.sources()));
            (graph::open(pipelines, query.graph, is_bounded).await?, format, limit, delay_ms)
        }
        _ => return Err(Failure::new(ErrorKind::Internal, "the statement is not a query").into()),
    };
    if driver.inputs.iter().any(input::Input::ends_at_open_transaction) {
        let notice = "A transaction is open. Its records, and those after them in their partitions, are not included.";
        out.send(Event::Notice(notice.to_owned())).await?;
    }
    out.send(Event::Columns(format.columns())).await?;
    if format.has_retractions() {
        out.send(Event::Changelog).await?;
        if !order.is_empty() {
            out.send(Event::Order(order)).await?;
        }
    }
    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS_MAX);
    let follow_writers = writer_watermark::follow(pipelines, &mut driver.inputs);
    let mut results = Results::new(format, limit, sender, out.meter.clone());
    results.set_reports(DroppedRows::new(delay_ms), is_bounded, reports_progress);
    let outcome = spawn(driver, results)?;
    // If this future is dropped, the thread sees that the channel is closed, and exits.
    let forward = async {
        while let Some(events) = chunks.recv().await {
            for event in events {
                out.send(event).await?;
            }
        }
        Ok::<(), ScriptError>(())
    };
    tokio::select! {
        forwarded = forward => forwarded?,
        () = follow_writers => {}
    }
    match outcome.await.map_err(|_| Failure::new(ErrorKind::Internal, "the query stopped unexpectedly"))? {
        // The client is still connected, so the query has reached its limit.
        Err(ScriptError::Disconnected) => Ok(()),
        outcome => outcome,
    }
}

/// The disorder that the watermarks of sources in the Flink dialect allow; `None` if there are none.
fn watermark_delay_ms<'a>(pipelines: &Pipelines, sources: impl Iterator<Item = &'a Source>) -> Option<i64> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    let is_flink =
        |source: &&Source| catalog.definitions.get(&source.name).is_some_and(|it| it.dialect == Dialect::Flink);
    sources.filter(is_flink).map(|source| source.out_of_orderness_ms).max()
}

fn spawn(mut driver: Driver, mut results: Results) -> Result<oneshot::Receiver<Result<(), ScriptError>>, Failure> {
    let (sender, outcome) = oneshot::channel();
    let worker = std::thread::Builder::new().name("leat-query".into()).spawn(move || {
        // A cold partition must not look empty, or the query would take it for idle.
        leat_node::remote_read::allow_blocking();
        let outcome = match driver.run(&mut results) {
            // A query that has reached its limit reports its dropped rows too.
            Ok(()) | Err(ScriptError::Disconnected) => results.finish(),
            failed => failed,
        };
        // The client may have disconnected.
        let _ = sender.send(outcome);
    });
    worker.map(|_| outcome).map_err(|error| Failure::new(ErrorKind::Exhausted, error.to_string()))
}
