//! Prepares a statement: parses it, and compiles it if its types depend on its plan. Runs nothing.

use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_metadata::Image;
use leat_planner::compile::{Action, ResultType};
use leat_planner::notice::Notice;
use leat_planner::sql::{self, Binding, Parameters, StatementKind};
use leat_values::SqlState;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;

use super::{Connection, Kind, Statement};
use crate::prepare::PreparedStatement;
use crate::{Event, EventSender, Failure, ScriptError, boxed, explain, infer, print, query, script_memory, show};

/// How long a plan serves the first execution. It has the time and the samples of its compilation.
const PLAN_AGE_MAX: Duration = Duration::from_millis(20);

/// The plan of the statement that was prepared last, which most clients execute at once.
pub(super) struct RecentPlan {
    statement: Weak<Statement>,
    image: Arc<Image>,
    compiled_at: Instant,
    pub(super) plan: PreparedStatement,
    pub(super) notices: Vec<Notice>,
}

impl RecentPlan {
    pub(super) fn take(connection: &Connection, statement: &Rc<Statement>) -> Option<RecentPlan> {
        connection.0.recent_plan.take().filter(|recent| {
            recent.statement.ptr_eq(&Rc::downgrade(statement))
                && recent.compiled_at.elapsed() < PLAN_AGE_MAX
                && Arc::ptr_eq(&recent.image, &connection.0.pipelines.server.image())
        })
    }
}

pub(super) async fn prepare(
    connection: &Connection,
    text: &str,
    types: &[Option<PgType>],
) -> Result<Rc<Statement>, Failure> {
    let ((out, mut events), mut notices) = (connection.channel(), Vec::new());
    let image = connection.0.pipelines.server.image();
    let description = async move { out.meter.measure(describe(connection, text, types, &out)).await };
    let collect_notices = async {
        while let Some(event) = events.recv().await {
            if let Event::Notice(notice) = event {
                notices.push(notice);
            }
        }
    };
    let (statement, plan) = tokio::join!(description, collect_notices).0.map_err(ScriptError::into_failure)?;
    let (statement, compiled_at) = (Rc::new(statement), Instant::now());
    let recent =
        plan.map(|plan| RecentPlan { statement: Rc::downgrade(&statement), image, compiled_at, plan, notices });
    connection.0.recent_plan.replace(recent);
    Ok(statement)
}

pub(super) async fn check_syntax(connection: &Connection, text: &str) -> Result<(), Failure> {
    let pipelines = &*connection.0.pipelines;
    crate::check_size(text)?;
    connection.0.meter.wait_for_time().await;
    let _memory = script_memory::reserve(pipelines, text).await?;
    let catalog = pipelines.catalog(&pipelines.server.image());
    match sql::parse_prepared(text, catalog.definitions.types(), Parameters::new(Vec::new(), Binding::Unbound)) {
        Err(error) if error.state == Some(SqlState::SYNTAX_ERROR) => {
            Err(infer::suggest_quotes(&connection.authorizer(), text, error))
        }
        _ => Ok(()),
    }
}

async fn describe(
    connection: &Connection,
    text: &str,
    types: &[Option<PgType>],
    out: &EventSender,
) -> Result<(Statement, Option<PreparedStatement>), ScriptError> {
    let (pipelines, authorizer) = (&*connection.0.pipelines, &connection.authorizer());
    authorizer.check_session()?;
    crate::check_size(text)?;
    out.meter.wait_for_time().await;
    crate::catch_up(pipelines, out).await?;
    let _memory = script_memory::reserve(pipelines, text).await?;
    let catalog = pipelines.catalog(&pipelines.server.image());
    let types = types.iter().map(|it| it.filter(|it| *it != PgType::UNKNOWN)).collect();
    let parsed = sql::parse_prepared(text, catalog.definitions.types(), Parameters::new(types, Binding::Unbound))
        .map_err(|error| infer::suggest_quotes(authorizer, text, error))?;
    authorizer.check_script(&parsed)?;
    let first = parsed.first().filter(|first| first.statement_set_len == parsed.len());
    let first =
        first.ok_or_else(|| Failure::of_state(SqlState::SYNTAX_ERROR, "exactly one statement can be prepared"))?;
    let runs_once =
        matches!(first.without_explain().kind, StatementKind::Select(_) | StatementKind::InsertValues { .. });
    let plan = if runs_once && parsed.len() == 1 {
        let settings = connection.settings();
        let cx = infer::Context { authorizer, settings: &settings, out, pipelines };
        Some(boxed(crate::prepare(cx, authorizer.filter_catalog(catalog), first, None, false)).await?)
    } else if first.parameters.types.is_empty() {
        None
    } else {
        let message = "only SELECT and INSERT ... VALUES take parameters: write constants in this statement";
        return Err(Failure::of_state(SqlState::FEATURE_NOT_SUPPORTED, message).into());
    };
    let action = plan.as_ref().map(|plan| &plan.compiled.action);
    let has_op =
        matches!(action, Some(query @ Action::Query(it)) if it.shows_retractions && query::is_continuous(query));
    let statement = Statement {
        parameters: plan.as_ref().map(|plan| plan.parameters.clone()).unwrap_or_default(),
        columns: columns(&first.kind, action).map(|columns| super::rows::with_op(has_op, columns)),
        kind: match action {
            Some(action) if query::is_continuous(action) => Kind::Continuous,
            _ if parsed.iter().any(|it| Kind::of(&it.kind) == Kind::Change) => Kind::Change,
            _ => Kind::of(&first.kind),
        },
        has_op,
        lists_session_objects: first
            .kind
            .source_names()
            .iter()
            .any(|it| it.matches("pg_cursors") || it.matches("pg_prepared_statements")),
        lookup: Default::default(),
        is_pull: matches!(action, Some(Action::Pull(_))),
        topics: match &first.kind {
            StatementKind::Print(print) => vec![print.topic.clone()],
            _ => action.into_iter().flat_map(leat_sql_catalog::query_topics).map(str::to_owned).collect(),
        },
        parsed,
    };
    Ok((statement, plan))
}

/// The columns of a statement's first result.
fn columns(statement: &StatementKind, action: Option<&Action>) -> Option<Vec<(String, ResultType)>> {
    let texts = |names: &[&str]| {
        Vec::from_iter(names.iter().map(|it| ((*it).to_owned(), ResultType::from(LogicalType::String))))
    };
    let typed = |(name, logical_type): (&str, LogicalType)| (name.to_owned(), ResultType::from(logical_type));
    Some(match (statement, action) {
        (_, Some(Action::Query(query))) if query.is_analyzed => query::PROFILE_COLUMNS.map(typed).into(),
        (_, Some(Action::Query(query))) => query.encoder().columns,
        (_, Some(Action::Pull(pull))) => pull.encoder().columns,
        (_, Some(Action::Row { columns, .. })) => columns.clone(),
        (StatementKind::Print(_), _) => print::COLUMNS.map(typed).into(),
        (StatementKind::Show(target) | StatementKind::DescribeAll(target), _) => texts(show::columns(*target)),
        (StatementKind::Connector(statement), _) => texts(crate::connectors::columns(statement)?),
        (StatementKind::ShowCreate { .. } | StatementKind::Function(sql::FunctionStatement::ShowCreate(_)), _) => {
            texts(&["statement"])
        }
        (StatementKind::Describe { .. }, _) => texts(&show::DESCRIBE_COLUMNS),
        (StatementKind::DescribeFunction(name), _) => texts(&["function", &name.text.to_uppercase()]),
        (StatementKind::Explain(_) | StatementKind::ExplainName(_), _) => texts(&explain::COLUMNS),
        _ => return None,
    })
}
