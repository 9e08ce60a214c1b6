//! Executes SQL statements for the shell, HTTP and the client crate, which all send SQL text and
//! read back events.

#![forbid(unsafe_code)]

mod accept_loss;
mod action;
mod alter;
mod assert;
mod authorization;
mod cleanup;
mod connectors;
mod control;
mod counts;
mod create;
mod cycles;
mod define;
mod dialects;
mod drop;
mod edition;
mod event_sender;
mod executor;
mod explain;
mod failure;
mod fenced_writer;
mod functions;
mod idleness;
mod infer;
mod migration;
mod ownership;
mod pipeline_topics;
mod placement;
mod prepare;
pub mod prepared;
mod print;
mod progress;
mod pull;
mod query;
mod read_only;
mod read_your_writes;
mod reader_schemas;
mod readers;
mod rejections;
mod rename;
mod replace;
mod resolutions;
mod restart;
mod rollback;
mod rules;
mod running_queries;
mod savepoint;
mod schemas;
mod script_memory;
mod settings;
mod shadowing;
mod show;
mod show_connectors;
mod start;
mod statistics;
mod stored;
mod subject_types;
mod system_catalog;
mod topic_rows;
mod topics;
mod unused_topics;
mod upgrade;
mod upstream;
mod values;
mod views;
mod warnings;

use std::pin::Pin;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use leat_admin::Meter;
use leat_admin::authentication::Session;
use leat_config::Overrides;
use leat_plan::graph::SortKey;
use leat_planner::compile;
pub use leat_planner::notice;
use leat_planner::notice::{Code, Notice};
use leat_planner::sql;
use leat_values::value::Value;
use serde_json::{Value as Json, json};
use tokio::sync::mpsc;

use self::authorization::SqlAuthorizer;
pub use self::authorization::{AccessDenied, authorize_client};
use self::event_sender::EventSender;
use self::executor::execute_statements;
pub use self::failure::Failure;
use self::prepare::prepare;
pub use self::show_connectors::is_connector_visible;
pub use self::views::start as start_views;
pub use self::warnings::pipeline_warnings;
use leat_metadata::ErrorKind;
use leat_sql_runtime::Pipelines;

/// The maximum number of events buffered for a slow reader.
pub const BUFFERED_EVENTS_MAX: usize = 256;

/// The maximum size of a script.
pub(crate) const SCRIPT_BYTES_MAX: usize = 1 << 20;

/// A longer script is not parsed only to decide whether a busy broker admits it.
const CONTROL_SCRIPT_BYTES_MAX: usize = 16 << 10;

/// Statements to execute in order.
#[derive(Debug, Clone, Default)]
pub struct Script {
    pub text: String,
    /// The session's settings, which are stored on the client.
    pub settings: Overrides,
    /// If set, queries read to the current end of the log, close all windows, and finish.
    pub until_end: bool,
    /// If set, no statement runs unless all of them only read.
    pub read_only: bool,
    /// If set, a query's periodic notices wait for its next event. leat-client up to 0.3.0 does not
    /// cancel a dropped query whose last event is a notice, and its session then hangs.
    pub defers_updates: bool,
    /// If set, a notice is encoded as an object. leat-client up to 0.4.0 accepts only a string.
    pub has_notice_codes: bool,
}

impl Script {
    /// Whether it only lists, describes, stops or resumes what runs. A broker admits such a script
    /// however many others it runs.
    pub fn is_control(&self) -> bool {
        let is_control = |statement: &sql::Statement| match &statement.kind {
            sql::StatementKind::Connector(it) if matches!(**it, sql::ConnectorStatement::Resume { .. }) => true,
            sql::StatementKind::Resume(_) => true,
            kind => authorization::inspects_or_stops(kind),
        };
        self.text.len() <= CONTROL_SCRIPT_BYTES_MAX
            && sql::expand(&self.text, &self.settings).is_ok_and(|text| {
                text.len() <= CONTROL_SCRIPT_BYTES_MAX && sql::parse(&text).is_ok_and(|all| all.iter().all(is_control))
            })
    }
}

/// An event sent to the client, in order. A setting whose value is `None` is removed.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    Notice(Notice),
    /// Reports that a statement has completed.
    Done(String),
    /// Columns of the rows that follow: names and types.
    Columns(Vec<(String, compile::ResultType)>),
    Row(Vec<Json>),
    /// Follows the columns of a query that can retract rows.
    Changelog,
    /// Follows `Changelog`: the `ORDER BY` of the result columns. Sent only if the session sets
    /// `retractions`.
    Order(Vec<SortKey>),
    /// A row that is no longer in the query's result.
    Retract(Vec<Json>),
    /// How many records a query that ends has read, of how many. Sent only if the session sets
    /// `progress`, because released clients reject unknown events.
    Progress {
        records: u64,
        total: u64,
    },
    /// A setting for the statements that follow.
    Setting(String, Option<String>),
    Error(Failure),
    /// For a prepared statement, in place of the `Row` or `Retract` of a query.
    Values {
        row: Vec<Value>,
        is_retraction: bool,
    },
    /// For a prepared statement: the rows of an `INSERT`, which its client commits.
    Writes(prepared::PendingWrites),
    /// For a prepared statement: a call of `set_config`.
    Parameter {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
}

impl Event {
    /// A result of a query, without the columns to sort by.
    fn of_row(encoder: &compile::ResultEncoder, mut row: Vec<Value>, is_retraction: bool, is_typed: bool) -> Event {
        row.truncate(encoder.columns.len());
        match (is_typed, is_retraction) {
            (true, _) => Event::Values { row, is_retraction },
            (false, false) => Event::Row(encoder.to_json(&row)),
            (false, true) => Event::Retract(encoder.to_json(&row)),
        }
    }

    pub fn to_json(&self) -> Json {
        match self {
            Event::Notice(notice) => json!({ "notice": notice.to_string() }),
            Event::Done(text) => json!({ "done": text }),
            Event::Columns(columns) => {
                let column = |(name, result_type): &(String, compile::ResultType)| {
                    let (released, logical) = (result_type.released_name(), result_type.logical_type.to_string());
                    match logical == released {
                        true => json!({ "name": name, "type": released }),
                        false => json!({ "name": name, "type": released, "logical_type": logical }),
                    }
                };
                json!({ "columns": columns.iter().map(column).collect::<Vec<_>>() })
            }
            Event::Row(values) => json!({ "row": values }),
            Event::Values { .. } | Event::Writes(_) | Event::Parameter { .. } => Json::Null,
            Event::Changelog => json!({ "changelog": true }),
            Event::Order(keys) => {
                let key = |key: &SortKey| json!({ "column": key.column, "descending": key.is_descending, "nulls_first": key.nulls_first });
                json!({ "order": keys.iter().map(key).collect::<Vec<_>>() })
            }
            Event::Retract(values) => json!({ "retract": values }),
            Event::Progress { records, total } => json!({ "progress": { "records": records, "total": total } }),
            Event::Setting(name, value) => json!({ "set": { "name": name, "value": value } }),
            Event::Error(failure) => json!({ "error": {
                "kind": failure.kind_name(),
                "message": failure.message,
                "line": failure.line,
                "column": failure.column,
                "text": failure.text,
            } }),
        }
    }
}

/// Encodes events as lines of JSON or as server-sent events. Each item of the stream holds all the
/// events that were queued at that time.
pub fn encode(events: mpsc::Receiver<Event>, as_sse: bool, has_notice_codes: bool) -> BoxStream<'static, String> {
    Box::pin(stream::unfold(events, move |mut events| async move {
        let mut batch = Vec::new();
        if events.recv_many(&mut batch, BUFFERED_EVENTS_MAX).await == 0 {
            return None;
        }
        let to_json = |event: &Event| match event {
            Event::Notice(notice) if has_notice_codes => json!({ "notice": {
                "code": notice.code.name(),
                "severity": notice.severity().name(),
                "text": notice.to_string(),
            } }),
            event => event.to_json(),
        };
        let line = |event: &Event| match as_sse {
            true => format!("data: {}\n\n", to_json(event)),
            false => format!("{}\n", to_json(event)),
        };
        Some((batch.iter().map(line).collect(), events))
    }))
}

/// Why a script stops early: the client disconnected, or a statement failed.
#[derive(Debug)]
enum ScriptError {
    Disconnected,
    Failed(Failure),
}

impl ScriptError {
    fn into_failure(self) -> Failure {
        match self {
            ScriptError::Failed(failure) => failure,
            ScriptError::Disconnected => Failure::new(ErrorKind::Conflict, "the client has disconnected"),
        }
    }
}

impl<T: Into<Failure>> From<T> for ScriptError {
    fn from(failure: T) -> ScriptError {
        ScriptError::Failed(failure.into())
    }
}

/// Executes a client's script. Stops at the first error, when the client disconnects, or when its
/// session expires. A statement that makes changes is never interrupted.
pub async fn run(pipelines: Arc<Pipelines>, session: Session, script: Script, events: mpsc::Sender<Event>) {
    let mut out = EventSender::new(events, Meter::new(pipelines.server.clone(), session.caller().clone()));
    out.defers_updates = script.defers_updates;
    out.accepts_status_notices = !upstream::is_windowed_table_request(&pipelines.server.image(), &script.text);
    match out.meter.measure(execute_script(&pipelines, &session, script, &out)).await {
        Ok(()) | Err(ScriptError::Disconnected) => {}
        Err(ScriptError::Failed(failure)) => {
            // The client may have disconnected.
            let _ = out.send(Event::Error(failure)).await;
        }
    }
}

fn check_size(text: &str) -> Result<(), Failure> {
    if text.len() <= SCRIPT_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the script has {} bytes, more than the maximum of {SCRIPT_BYTES_MAX}", text.len());
    Err(Failure::new(ErrorKind::Invalid, message).with_state(leat_values::SqlState::PROGRAM_LIMIT_EXCEEDED))
}

/// Waits for the definitions that other brokers have stored.
async fn catch_up(pipelines: &Pipelines, out: &EventSender) -> Result<(), ScriptError> {
    if !pipelines.metadata_sync.catch_up(&pipelines.server).await && out.accepts_status_notices {
        let notice = Notice::new(
            Code::IncompleteResult,
            "This broker has not caught up with a metadata leader, so it may not know the latest definitions. See \
             `leat cluster health`.",
        );
        out.send(Event::Notice(notice)).await?;
    }
    Ok(())
}

async fn execute_script(
    pipelines: &Pipelines,
    session: &Session,
    script: Script,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let server = &pipelines.server;
    check_size(&script.text)?;
    catch_up(pipelines, out).await?;
    edition::check_rules(&script.settings)?;
    settings::check_dialect(&script.settings)?;
    for notice in settings::unknown_settings(&script.settings) {
        out.send(Event::Notice(notice)).await?;
    }
    let text = sql::expand(&script.text, &script.settings)?;
    let _memory = script_memory::reserve(pipelines, &text).await?;
    let parsed = sql::parse_with(&text, pipelines.catalog(&server.image()).definitions.types())
        .map_err(|error| infer::suggest_quotes(&SqlAuthorizer { server, session }, &text, error))?;
    execute_statements(pipelines, session, &script, &parsed, None, out).await
}

/// Boxes a statement's future, so that the compiler does not inline every kind of statement into
/// [`execute`], and so that a script does not reserve the memory of the largest one.
#[inline(never)]
fn boxed<'a, T>(future: impl Future<Output = T> + 'a) -> Pin<Box<dyn Future<Output = T> + 'a>> {
    Box::pin(future)
}
