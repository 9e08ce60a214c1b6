//! Executes SQL statements for the shell, HTTP and the client crate, which all send SQL text and
//! read back events.

#![forbid(unsafe_code)]

mod accept_loss;
mod alter;
mod assert;
mod authorization;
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
mod explain;
mod failure;
mod functions;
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
mod replace;
mod resolutions;
mod restart;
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
mod system_catalog;
mod topic_rows;
mod topics;
mod unused_topics;
mod upgrade;
mod upstream;
mod values;
mod views;
mod warnings;

use std::borrow::Cow;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use leat_admin::Meter;
use leat_admin::authentication::Session;
use leat_config::Overrides;
use leat_plan::graph::SortKey;
use leat_planner::compile::{self, Action, Compiled};
pub use leat_planner::notice;
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Show};
use leat_values::value::Value;
use serde_json::{Value as Json, json};
use tokio::sync::mpsc;

use self::authorization::SqlAuthorizer;
pub use self::authorization::{AccessDenied, authorize_client};
use self::create::CreateAs;
use self::event_sender::EventSender;
pub use self::failure::Failure;
use self::prepare::{PreparedStatement, prepare};
pub use self::show_connectors::is_connector_visible;
use self::stored::StoredStatement;
use self::upstream::Upstream;
pub use self::views::start as start_views;
pub use self::warnings::pipeline_warnings;
use leat_metadata::{ErrorKind, VIEW_SETTING};
use leat_sql_runtime::{Catalog, Pipelines};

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
            "This broker has not caught up with a metadata leader, so it may not know the latest definitions. \
                      See `leat cluster health`.",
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

/// Compiles, authorizes and executes statements. `plan` is that of the first, if it is already compiled.
async fn execute_statements(
    pipelines: &Pipelines,
    session: &Session,
    script: &Script,
    parsed: &[sql::Statement],
    mut plan: Option<PreparedStatement>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, mut settings) = (&pipelines.server, script.settings.clone());
    // Only the catalog provides functions.
    settings.retain(|name, _| !name.starts_with(compile::FUNCTION_PREFIX));
    let authorizer = SqlAuthorizer { server, session };
    authorizer.check_script(parsed)?;
    if script.read_only {
        read_only::check(parsed)?;
    }
    let visible_catalog = || authorizer.filter_catalog(pipelines.catalog(&server.image()));
    let refusals = boxed(rules::later_refusals(server, visible_catalog, parsed, &settings, out)).await;
    for (index, statement) in parsed.iter().enumerate() {
        out.meter.wait_for_time().await;
        let (cx, mut catalog) =
            (infer::Context { authorizer: &authorizer, settings: &settings, out, pipelines }, visible_catalog());
        // No statement of a statement set starts unless all of them compile and are authorized.
        let mut target_views = Vec::new();
        for (index, other) in parsed.iter().enumerate().skip(index).take(statement.statement_set_len).skip(1) {
            let other = boxed(prepare(cx, catalog.clone(), other, refusals.get(&index), false)).await?;
            authorizer.check(&other.catalog, &other.compiled.action)?;
            if !matches!(other.compiled.action, Action::Explain(_)) {
                target_views.extend(other.target_view.zip(other.rules_notice));
            }
        }
        // A view cannot become a pipeline once an earlier statement of the set reads it.
        if !target_views.is_empty() {
            let first = boxed(prepare(cx, catalog, statement, refusals.get(&index), false)).await?;
            authorizer.check(&first.catalog, &first.compiled.action)?;
            for (view, notice) in target_views {
                out.send(Event::Notice(notice)).await?;
                boxed(views::replace_by_pipeline(pipelines, &view)).await?;
            }
            catalog = visible_catalog();
        }
        let altered = alter::expand(&authorizer, &catalog, statement, cx.settings)?;
        let (statement, cx) =
            altered.as_ref().map_or((statement, cx), |(it, settings)| (it, infer::Context { settings, ..cx }));
        let PreparedStatement {
            mut compiled,
            settings: mut statement_settings,
            mut catalog,
            with_columns,
            undeclared,
            target_view,
            rules_notice,
            ..
        } = match plan.take() {
            Some(plan) => plan,
            None => boxed(prepare(cx, catalog, statement, refusals.get(&index), script.until_end)).await?,
        };
        let statement = with_columns.as_ref().unwrap_or(statement);
        let cx = infer::Context { authorizer: &authorizer, settings: &statement_settings, out, pipelines };
        let streams = boxed(undeclared.store_for(cx, &catalog, &compiled.action)).await?;
        if !streams.is_empty() {
            catalog = visible_catalog();
            streams.iter().for_each(|name| Arc::make_mut(&mut catalog).select_stream(name));
            shadowing::resolve_names(&authorizer, &mut catalog, statement)?;
            statement_settings.extend(catalog.definitions.aliases.settings_for(&statement.text));
            compiled = settings::compile(server, &catalog, statement, &statement_settings, script.until_end)?;
        }
        let Compiled { mut action, mut notices } = compiled;
        if let Action::DefineView { definition, already_exists: false, replaces } = &action {
            statement_settings.insert(VIEW_SETTING.to_owned(), "true".to_owned());
            if views::continues_state(&catalog, statement, &definition.name, *replaces) {
                views::mark_materialized(&mut statement_settings);
                action = settings::compile(server, &catalog, statement, &statement_settings, false)?.action;
            }
        }
        notices.extend(dialects::disagreement(&catalog, statement, &action, &statement_settings, out.port_dialect));
        for notice in notices.into_iter().filter(|_| out.accepts_status_notices) {
            out.send(Event::Notice(notice)).await?;
        }
        if let Some(id) = running_queries::terminated_by(&catalog, &action) {
            boxed(running_queries::terminate(pipelines, &authorizer, id, out)).await?;
            continue;
        }
        authorizer.authorize(&catalog, &action)?;
        connectors::check(pipelines, &catalog, &action)?;
        if let Some(definition) = leat_sql_catalog::names::new_definition(&action) {
            out.send_notices(Vec::from_iter(boxed(ownership::check(pipelines, statement, &action)).await?)).await?;
            boxed(infer::stored_streams::release_name(pipelines, &definition.name)).await?;
        }
        out.send_notices(Vec::from_iter(connectors::statement_notice(pipelines, &catalog, &action))).await?;
        out.parameter_changes
            .replace(catalog.definitions.system().map(|it| it.parameter_changes()).unwrap_or_default());
        script_memory::check_stored(pipelines, &action, &statement.text, &statement_settings)?;
        topics::check_mutation_quota(server, &out.meter, &action)?;
        if boxed(undeclared.describe(&action, out)).await? {
            continue;
        }
        let cx = infer::Context { authorizer: &authorizer, settings: &statement_settings, out, pipelines };
        boxed(infer::report_hidden_topics(cx, &catalog, statement, &action)).await?;
        if with_columns.is_none() {
            boxed(infer::report_absent_columns(cx, &catalog, &undeclared, &action)).await?;
        }
        out.send_notices(Vec::from_iter(rules_notice)).await?;
        if let Some(view) = target_view.filter(|_| !matches!(action, Action::Explain(_))) {
            boxed(views::replace_by_pipeline(pipelines, &view)).await?;
        }
        let authorized = catalog.clone();
        if boxed(views::materialize_for(pipelines, &catalog, &action, script.read_only)).await? {
            catalog = visible_catalog();
        }
        if let Action::Set { name, value } = action {
            settings::set(&mut settings, &name, value.as_ref());
            out.send(Event::Setting(name, value)).await?;
            continue;
        }
        if let Action::Define { definition, already_exists: false, .. } = &action {
            let readers = reader_schemas::of_declaration(server, out.caller(), &catalog, definition, altered.is_some());
            statement_settings.extend(boxed(readers).await);
        } else {
            reader_schemas::choose(server, &authorized, &mut action, &mut statement_settings);
            out.send_notices(warnings::of_query(server, &action)).await?;
        }
        let needs = compile::schema_needs(&action);
        if !needs.is_empty() {
            boxed(readers::check_before_registration(pipelines, &action, &statement.text, &statement_settings)).await?;
            boxed(create::check_before_registration(server, &catalog, action)).await?;
            let notices = boxed(schemas::register(server, out.caller(), &needs, &mut statement_settings)).await?;
            out.send_notices(notices).await?;
            // The catalog that the statement was authorized with gives the same action, with the ids.
            action = settings::compile(server, &authorized, statement, &statement_settings, false)?.action;
        }
        let owner = authorizer.owner();
        // Only this text is stored or listed. That of inserted rows is neither, and can be long.
        let text = match action {
            Action::InsertValues { .. } => Cow::Borrowed(statement.text.as_str()),
            _ => Cow::Owned(sql::redact(&statement.text)),
        };
        let stored = StoredStatement {
            text: &text,
            settings: if action == Action::Show(Show::Variables) { &settings } else { &statement_settings },
            start_savepoint: None,
            resolution: &[],
            flush_rows: server.config().leat_pipeline_flush_rows,
            owner: owner.as_ref(),
        };
        let owner_notice = authorization::owner_notice(&catalog, &action, stored.owner);
        let upstream = Upstream::of(pipelines, &catalog, &action, stored.settings, script.until_end);
        let execution = match (&statement.kind, action) {
            (sql::StatementKind::Define(define), Action::Define { definition, already_exists: false, replaces })
                if definition.connector.is_some() =>
            {
                boxed(connectors::create_table(pipelines, &stored, define, definition, replaces, out))
            }
            (_, action) => boxed(execute(pipelines, &authorizer, &catalog, &stored, action, script.until_end, out)),
        };
        boxed(upstream.report_with(execution, out)).await?;
        out.send_deferred().await?;
        out.send_notices(Vec::from_iter(owner_notice)).await?;
        out.send_notices(boxed(schemas::publish(server, out.caller(), &needs)).await).await?;
    }
    Ok(())
}

/// Executes one authorized statement.
async fn execute(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    stored: &StoredStatement<'_>,
    action: Action,
    until_end: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let server = &pipelines.server;
    let session = compile::Session::from_settings(stored.settings.clone());
    let wait = Duration::from_millis(session.wait_ms());
    match action {
        Action::Set { .. } => Ok(()),
        Action::Define { definition, already_exists: true, .. }
        | Action::DefineView { definition, already_exists: true, .. }
        | Action::Create { definition, already_exists: true, .. } => {
            boxed(define::report_already_exists(&definition, out)).await
        }
        Action::Define { definition, replaces, .. } => {
            boxed(define::create_source(pipelines, stored, &definition, replaces, out)).await
        }
        Action::DefineView { definition, replaces, .. } => {
            boxed(define::create_view(pipelines, authorizer, stored, &definition, replaces, out)).await
        }
        Action::Create { .. } => match CreateAs::of(action) {
            Some(create_as) => boxed(create::run(pipelines, catalog, stored, create_as, out)).await,
            None => Ok(()),
        },
        Action::Insert { plan, into } => boxed(create::insert(pipelines, catalog, stored, plan, &into, out)).await,
        Action::InsertValues { topic, records, .. } => {
            let records = records
                .encode(&pipelines.schemas)
                .map_err(|error| Failure::new(ErrorKind::Invalid, error.to_string()))?;
            boxed(values::insert(pipelines, &topic, records, out)).await
        }
        Action::Query(_) | Action::Pull(_) | Action::AssertRow(_) | Action::Print(_) => {
            boxed(running_queries::run(pipelines, authorizer, stored, action, until_end, out)).await
        }
        Action::Row { columns, values } if out.client.is_some() => {
            out.send(Event::Columns(columns)).await?;
            out.send(Event::Values { row: values, is_retraction: false }).await
        }
        Action::Row { columns, values } => {
            let row = columns.iter().zip(&values).map(|((_, column), value)| column.to_json(value, None)).collect();
            out.send(Event::Columns(columns)).await?;
            out.send(Event::Row(row)).await
        }
        Action::DefineType { name, data_type, already_exists } => {
            boxed(define::create_type(pipelines, stored, &name, &data_type, already_exists, out)).await
        }
        Action::Function(action) => boxed(functions::execute(pipelines, catalog, stored, action, out)).await,
        Action::IgnoreIndex => out.send(Event::Done("No index was created.".to_owned())).await,
        Action::DropType { name, is_missing } => boxed(define::drop_type(server, &name, is_missing, out)).await,
        Action::Assert(assert) => boxed(assert::run(pipelines, authorizer, &assert, out)).await,
        Action::Show(what) => boxed(show::list(pipelines, authorizer, catalog, stored.settings, what, out)).await,
        Action::ShowCreate(name) => boxed(show::create(catalog, &name, out)).await,
        Action::Describe { name, extended } => boxed(show::describe(pipelines, catalog, &name, extended, out)).await,
        Action::DescribeAll(what) => boxed(show::describe_all(pipelines, catalog, what, out)).await,
        Action::DescribeFunction(name) => boxed(show::function(catalog, &name, out)).await,
        Action::Explain(compiled) => boxed(explain::statement(catalog, stored, *compiled, out)).await,
        Action::ExplainName(name) => boxed(explain::pipeline(catalog, &name, out)).await,
        Action::Connector(statement) => {
            boxed(connectors::execute(pipelines, authorizer, catalog, &statement, out)).await
        }
        Action::Pause(Some(name)) if catalog.has_connector(&name) => {
            boxed(connectors::pause(pipelines, &name, out)).await
        }
        Action::Resume(Some(name)) if catalog.has_connector(&name) => {
            boxed(connectors::resume(pipelines, &name, false, out)).await
        }
        Action::Pause(name) => boxed(control::pause(server, catalog, name.as_deref(), out)).await,
        Action::Resume(name) => boxed(control::resume(pipelines, catalog, name.as_deref(), out)).await,
        Action::AcceptLoss(name) => boxed(accept_loss::run(server, catalog, &name, out)).await,
        Action::Upgrade(name) => boxed(upgrade::run(pipelines, catalog, &name, out)).await,
        Action::Terminate(name) => boxed(drop::terminate(pipelines, catalog, name.as_deref(), out)).await,
        Action::Drop { name, is_missing: true, .. } => out.send(Event::Done(format!("{name} does not exist."))).await,
        Action::Drop { name, delete_topic, .. } => boxed(drop::run(pipelines, catalog, &name, delete_topic, out)).await,
        Action::Advance { stream, topic, to_ms } => {
            boxed(control::advance(pipelines, (&stream, &topic), to_ms, wait, out)).await
        }
        Action::Savepoint { pipeline, name } => {
            boxed(control::require_progress(pipelines, catalog, &pipeline)).await?;
            boxed(savepoint::take(server, catalog, &pipeline, &name, out)).await
        }
        Action::DropSavepoint { name, if_exists } => boxed(savepoint::drop(server, &name, if_exists, out)).await,
    }
}

/// Boxes a statement's future, so that the compiler does not inline every kind of statement into
/// [`execute`], and so that a script does not reserve the memory of the largest one.
#[inline(never)]
fn boxed<'a, T>(future: impl Future<Output = T> + 'a) -> Pin<Box<dyn Future<Output = T> + 'a>> {
    Box::pin(future)
}
