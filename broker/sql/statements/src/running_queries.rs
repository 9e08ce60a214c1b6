//! Statements that read records for a client. Each runs under an id and an account of its own, so
//! `SHOW QUERIES` lists it and `TERMINATE` ends it.

use std::time::Duration;

use leat_metadata::ErrorKind;
use leat_planner::compile::{Action, Session};
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::query_topics;
use leat_sql_runtime::query::{self as registry, QueryId, QueryReport, Registration};
use leat_sql_runtime::{Catalog, Pipelines};
use serde_json::Value as Json;

use super::authorization::SqlAuthorizer;
use super::query::{self, Context, Options};
use super::stored::StoredStatement;
use super::{Event, EventSender, Failure, ScriptError, assert, boxed, print, pull, read_your_writes, views};

/// Runs `SELECT`, `PRINT` or `ASSERT VALUES`.
pub(super) async fn run(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    stored: &StoredStatement<'_>,
    action: Action,
    until_end: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (topics, client) =
        (Vec::from_iter(query_topics(&action).into_iter().map(str::to_owned)), out.caller().client());
    let is_continuous = !until_end && (query::is_continuous(&action) || matches!(action, Action::Print(_)));
    let report = QueryReport {
        principal: client.principal.to_owned(),
        host: client.host.to_string(),
        statement: stored.text.to_owned(),
        topics: topics.clone(),
        ..QueryReport::default()
    };
    let (registration, session) =
        (Registration::new(pipelines, report), Session::from_settings(stored.settings.clone()));
    let cx = Context { pipelines, account: &registration.account, out };
    let query = async {
        if !is_continuous {
            wait_for_results(cx, &action, &topics, Duration::from_millis(session.wait_ms())).await?;
        }
        match action {
            Action::Pull(pull) => boxed(pull::run(cx, &pull)).await,
            Action::AssertRow(row) => boxed(assert::run_row(cx, &row)).await,
            Action::Print(print) => boxed(print::run(cx, &print, until_end)).await,
            query => {
                let (reports_progress, emits_every_update) = (session.reports_progress(), session.emits_every_update());
                boxed(query::run(cx, query, Options { until_end, reports_progress, emits_every_update })).await
            }
        }
    };
    let cancellation = tokio::select! {
        cancellation = cx.account.cancelled() => cancellation,
        result = authorizer.run_while_authorized(&topics, out, query) => match cx.account.check() {
            Err(cancellation) if result.is_err() => cancellation,
            _ => return result,
        },
    };
    let failure = Failure::new(ErrorKind::Exhausted, format!("the query has stopped: {cancellation}"));
    match cancellation.0 == Registration::TERMINATED {
        true => Err(failure.with_kind(ErrorKind::Conflict).with_state(leat_values::SqlState::QUERY_CANCELED).into()),
        false => Err(failure.into()),
    }
}

/// Waits for the pipelines whose results a bounded query reads.
pub(super) async fn wait_for_results(
    cx: Context<'_>,
    action: &Action,
    topics: &[String],
    wait: Duration,
) -> Result<(), ScriptError> {
    cx.out.send_notices(views::wait_for_topics(&cx.pipelines.server, topics).await).await?;
    let name = match action {
        Action::Pull(pull) => pull.table.name.as_str(),
        Action::AssertRow(_) | Action::Print(_) => return Ok(()),
        _ => "The result",
    };
    super::cleanup::wait_for_topics(&cx.pipelines.server, topics).await?;
    boxed(read_your_writes::wait_for_topics(cx.pipelines, name, topics, wait, cx.out)).await
}

/// The client's queries, or all for an administrator, with the columns of `SHOW PIPELINES`.
pub(super) async fn rows(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    out: &EventSender,
) -> Result<Vec<Vec<Json>>, ScriptError> {
    let (queries, failures) = registry::list(pipelines, authorizer.restricted_principal()).await;
    let notices = failures.into_iter().map(|(node, error)| {
        Notice::new(Code::IncompleteResult, format!("The queries of broker {node} are missing: {error}."))
    });
    out.send_notices(notices.collect()).await?;
    let row = |query: QueryReport| {
        let state = format!("query of {} from {}, for {} s", query.principal, query.host, query.elapsed_ms / 1_000);
        let cells = [query.id, state, query.topics.join(", "), String::new(), query.statement, String::new()];
        let usage = [query.cpu_ms, query.memory_bytes, query.disk_bytes, 0].map(|number| number.to_string());
        Vec::from_iter(cells.into_iter().chain(usage).map(Json::String))
    };
    Ok(queries.into_iter().map(row).collect())
}

/// The query that a `TERMINATE` names, unless a pipeline has that name.
pub(super) fn terminated_by(catalog: &Catalog, action: &Action) -> Option<QueryId> {
    let Action::Terminate(Some(name)) = action else { return None };
    QueryId::parse(name).filter(|_| catalog.pipeline_or_view(name).is_err())
}

/// Authorizes and runs `TERMINATE`. A query that the client may not see is not found.
pub(super) async fn terminate(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    id: QueryId,
    out: &EventSender,
) -> Result<(), ScriptError> {
    authorizer.check_session()?;
    pipelines.server.audit.statement(out.caller().client(), "TERMINATE", &[&id.to_string()]);
    if !registry::terminate(pipelines, id, authorizer.restricted_principal()).await? {
        return Err(Failure::new(ErrorKind::NotFound, format!("there is no query '{id}'; see SHOW QUERIES")).into());
    }
    out.send(Event::Done(format!("Query {id} is terminated."))).await
}
