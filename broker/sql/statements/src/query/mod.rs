//! Queries that run a plan for one session, from the logs to the client: push queries, and bounded
//! ones that need more than a table's rows.
//!
//! A query reads committed records and writes nothing to the logs, so it tracks idle time itself. A
//! bounded query reads to the current ends of the logs, closes all windows, and finishes.

mod driver;
mod dropped;
mod graph;
mod input;
mod profile;
mod queue;
mod read_ahead;
mod results;
mod worker;
mod writer_watermark;

use std::sync::Arc;
use std::time::Instant;

use leat_metadata::ErrorKind;
use leat_plan::Source;
use leat_planner::compile::{Action, Dialect};
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::account::Account;
use leat_sql_runtime::query::{Cursor, Cursors};

use self::driver::Driver;
pub(crate) use self::profile::COLUMNS as PROFILE_COLUMNS;
pub(crate) use self::queue::known_schemas;
pub(crate) use self::results::{Results, RowFormat};
pub(crate) use self::worker::{Step, Steps, Worker};
use super::{Event, EventSender, Failure, ScriptError};

pub(crate) const OPEN_TRANSACTION_NOTICE: Notice = Notice::constant(
    Code::IncompleteResult,
    "A transaction is open. Its records, and those after them in their partitions, are not included.",
);

/// Where a query runs, what it is charged to, and where its events go.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) pipelines: &'a Pipelines,
    pub(crate) account: &'a Arc<Account>,
    pub(crate) out: &'a EventSender,
}

/// How a client runs its query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    /// The query reads only to the current ends of the logs.
    pub(super) until_end: bool,
    pub(super) reports_progress: bool,
    pub(super) emits_every_update: bool,
}

impl Options {
    pub(super) const UNTIL_END: Options =
        Options { until_end: true, reports_progress: false, emits_every_update: false };
}

/// Whether a query ends by itself, other than by `LIMIT`.
pub(super) fn is_bounded(query: &Action, until_end: bool) -> bool {
    match query {
        Action::Query(query) => until_end || query.ends(),
        _ => false,
    }
}

/// Whether an action is a query that runs until its client disconnects.
pub(super) fn is_continuous(action: &Action) -> bool {
    matches!(action, Action::Query(_)) && !is_bounded(action, false)
}

/// Runs an `Action::Query`.
pub(super) async fn run(
    cx: Context<'_>,
    query: Action,
    Options { until_end, reports_progress, emits_every_update }: Options,
) -> Result<(), ScriptError> {
    let Context { pipelines, account, out } = cx;
    let mut cursors = Cursors::new(pipelines, account.clone());
    let is_bounded = is_bounded(&query, until_end);
    let Action::Query(mut query) = query else {
        return Err(Failure::new(ErrorKind::Internal, "the statement is not a query").into());
    };
    if let Some(notice) = query.windows_notice() {
        out.send(Event::Notice(notice)).await?;
    }
    if until_end {
        query.graph.extend_default_grace();
    }
    if is_bounded {
        query.keep_final_rows();
    } else {
        let server = &pipelines.server;
        let notices = crate::start::watermark_notices(server, &pipelines.catalog(&server.image()), &query.graph);
        out.send_notices(notices).await?;
    }
    let (is_analyzed, fatal_rows) = (query.is_analyzed, query.fatal_rows);
    let format = match is_analyzed {
        true => RowFormat::Discarded,
        false => RowFormat::Changes { encoder: query.encoder(), shows_retractions: query.shows_retractions },
    };
    let (limit, order) = (query.limit, query.client_order.clone());
    let delay_ms = watermark_delay_ms(pipelines, query.graph.sources());
    let (mut inputs, mut stages) = graph::open(cx, &mut cursors, query.graph, is_bounded, emits_every_update).await?;
    if cursors.all().iter().any(Cursor::ends_at_open_transaction) {
        out.send(Event::Notice(OPEN_TRANSACTION_NOTICE)).await?;
    }
    if is_analyzed {
        stages.start_profile();
    } else {
        out.send(Event::Columns(format.columns())).await?;
    }
    if format.has_retractions() {
        out.send(Event::Changelog).await?;
        if !order.is_empty() {
            out.send(Event::Order(order)).await?;
        }
    }
    let follow_writers = writer_watermark::follow(pipelines, &mut inputs, cursors.all());
    let worker = Worker::new(cx, stages, Results::new(format, limit, delay_ms, is_bounded, fatal_rows));
    let progress_at = (is_bounded && reports_progress).then(Instant::now);
    let driver = Driver { inputs, cursors, worker, progress_at, spill_permit: None };
    tokio::select! {
        result = driver.run() => result,
        () = follow_writers => Ok(()),
    }
}

/// The disorder that the watermarks of sources in the Flink dialect allow; `None` if there are none.
fn watermark_delay_ms<'a>(pipelines: &Pipelines, sources: impl Iterator<Item = &'a Source>) -> Option<i64> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    let is_flink =
        |source: &&Source| catalog.definitions.get(&source.name).is_some_and(|it| it.dialect == Dialect::Flink);
    sources.filter(is_flink).map(|source| source.out_of_orderness_ms).max()
}
