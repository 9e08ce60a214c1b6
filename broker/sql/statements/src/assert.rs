//! `ASSERT`: fails unless a topic, stream, table or row exists, so that a script stops before it
//! does harm.

use std::time::{Duration, Instant};

use leat_planner::compile::{Action, Definition, RowAssertion, SourceKind};
use leat_planner::sql::{Assert, AssertTarget};
use tokio::sync::mpsc;

use super::authorization::SqlAuthorizer;
use super::query::Context;
use super::{BUFFERED_EVENTS_MAX, Event, EventSender, Failure, ScriptError, pull, query};
use leat_metadata::ErrorKind;
use leat_node::server::Server;
use leat_sql_runtime::Pipelines;

/// The timeout if the statement has no `TIMEOUT`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn run(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    assert: &Assert,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let timeout = assert.timeout_ms.map_or(DEFAULT_TIMEOUT, |ms| Duration::from_millis(ms.unsigned_abs()));
    let started = Instant::now();
    loop {
        let result = if assert.kind == AssertTarget::Topic {
            check_topic(authorizer.server, assert)
        } else {
            check_source(pipelines, authorizer, assert)
        };
        let (kind, name) = (kind_name(assert.kind), &assert.name);
        let reason = match (result, assert.negated) {
            (CheckResult::Matches, false) => return out.send(Event::Done(format!("{kind} {name} exists."))).await,
            (CheckResult::Missing, true) => {
                return out.send(Event::Done(format!("{kind} {name} does not exist."))).await;
            }
            (CheckResult::Missing, false) => Failure::new(ErrorKind::NotFound, format!("there is no {kind} '{name}'")),
            (CheckResult::Differs(reason), false) => Failure::new(ErrorKind::Conflict, reason),
            (_, true) => Failure::new(ErrorKind::AlreadyExists, format!("there is a {kind} '{name}'")),
        };
        if started.elapsed() >= timeout {
            return Err(reason.into());
        }
        out.throttle(POLL_INTERVAL.min(timeout)).await?;
    }
}

/// `ASSERT VALUES`: repeats the query until the row appears or, if the assertion expects no such
/// row, disappears.
pub(super) async fn run_row(cx: Context<'_>, assertion: &RowAssertion) -> Result<(), ScriptError> {
    let timeout = assertion.timeout_ms.map_or(DEFAULT_TIMEOUT, |ms| Duration::from_millis(ms.unsigned_abs()));
    let started = Instant::now();
    while has_row(cx, assertion).await? == assertion.expect_absent {
        if started.elapsed() >= timeout {
            return Err(Failure::new(ErrorKind::Conflict, assertion.failure_message()).into());
        }
        tokio::time::sleep(POLL_INTERVAL.min(timeout)).await;
    }
    let what = if assertion.expect_absent { "no such row" } else { "the row" };
    cx.out.send(Event::Done(format!("{} has {what}.", assertion.source))).await
}

/// Whether the query currently returns the row.
async fn has_row(cx: Context<'_>, assertion: &RowAssertion) -> Result<bool, ScriptError> {
    let (events, mut receiver) = mpsc::channel(BUFFERED_EVENTS_MAX);
    let query = async move {
        let out = cx.out.redirect(events);
        let cx = Context { out: &out, ..cx };
        match &assertion.query {
            Action::Pull(pull) => pull::run(cx, pull).await,
            other => query::run(cx, other.clone(), query::Options::UNTIL_END).await,
        }
    };
    let find_row = async {
        let mut found = false;
        while let Some(event) = receiver.recv().await {
            found |= matches!(event, Event::Row(row) if row == assertion.expected_row);
        }
        found
    };
    let (query_result, found) = tokio::join!(query, find_row);
    query_result.map(|()| found)
}

enum CheckResult {
    Missing,
    Matches,
    Differs(String),
}

fn kind_name(target: AssertTarget) -> &'static str {
    match target {
        AssertTarget::Topic => "topic",
        AssertTarget::Stream => "stream",
        AssertTarget::Table => "table",
    }
}

fn check_topic(server: &Server, assert: &Assert) -> CheckResult {
    let image = server.image();
    let Some(metadata) = image.topic(&assert.name) else { return CheckResult::Missing };
    let replicas = metadata.partition(0).map_or(0, |partition| partition.replicas.len());
    for setting in &assert.settings {
        let actual = match setting.name.as_str() {
            "partitions" => metadata.partition_count().to_string(),
            "replicas" => replicas.to_string(),
            other => {
                return CheckResult::Differs(format!(
                    "cannot assert '{other}' of a topic; only 'partitions' and 'replicas' are supported"
                ));
            }
        };
        if actual != setting.value {
            return CheckResult::Differs(format!(
                "topic '{}' has {} = {actual}, not {}",
                assert.name, setting.name, setting.value
            ));
        }
    }
    CheckResult::Matches
}

fn check_source(pipelines: &Pipelines, authorizer: &SqlAuthorizer<'_>, assert: &Assert) -> CheckResult {
    let catalog = authorizer.filter_catalog(pipelines.catalog(&pipelines.server.image()));
    let kind = if assert.kind == AssertTarget::Stream { SourceKind::Stream } else { SourceKind::Table };
    let candidates = || catalog.definitions.iter().filter(|definition| definition.kind == kind);
    let own = candidates()
        .find(|it| catalog.definitions.aliases.contains(it) && it.declared_name().eq_ignore_ascii_case(&assert.name));
    let Some(definition) = own.or_else(|| candidates().find(|it| it.name.eq_ignore_ascii_case(&assert.name))) else {
        return CheckResult::Missing;
    };
    find_mismatch(definition, assert).map_or(CheckResult::Matches, CheckResult::Differs)
}

fn find_mismatch(definition: &Definition, assert: &Assert) -> Option<String> {
    let name = &definition.name;
    for expected in &assert.columns {
        match definition.columns.iter().find(|column| expected.name.matches(&column.name)) {
            None => return Some(format!("'{name}' has no column '{}'", expected.name.text)),
            Some(column) if column.data_type != expected.data_type.data_type => {
                return Some(format!(
                    "the column '{}' of '{name}' is a {}, not a {}",
                    column.name, column.data_type, expected.data_type.data_type
                ));
            }
            Some(_) => {}
        }
    }
    let names = definition.columns.iter().map(|column| column.name.as_str());
    let columns: Vec<&str> = names.filter(|name| !leat_planner::compile::is_hidden_column(name)).collect();
    if !assert.columns.is_empty() && assert.columns.len() != columns.len() {
        return Some(format!("'{name}' has the columns {}", columns.join(", ")));
    }
    let topic_setting =
        assert.settings.iter().find(|setting| ["kafka_topic", "topic"].contains(&setting.name.as_str()));
    let topic_setting = topic_setting.filter(|topic_setting| topic_setting.value != definition.topic)?;
    Some(format!("'{name}' has the topic {}, not {}", definition.topic, topic_setting.value))
}
