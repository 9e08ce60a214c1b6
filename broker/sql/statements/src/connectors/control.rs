//! Pauses, resumes and drops connectors. Each statement waits briefly for its effect, and reports what
//! is still pending.

use std::time::{Duration, Instant};

use leat_metadata::{Connector, ConnectorChange, ConnectorState, ErrorKind};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::Identifier;
use leat_sql_runtime::connectors::status::{self, Description, State};
use leat_sql_runtime::{Pipelines, connectors};
use leat_storage::GroupId;

use super::{is_source, notices, require};
use crate::stored::{commit, commit_all};
use crate::{Event, EventSender, Failure, ScriptError};

/// How long a statement waits for a start with its snapshot, for a stop, or for a sink's last rows.
const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn pause(pipelines: &Pipelines, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    let connector = require(&pipelines.server.image(), name)?;
    commit(&pipelines.server, connector.change(ConnectorChange::Pause(connector.reason.clone()))).await?;
    let image = pipelines.server.image();
    let mut task = image.connectors().filter(|it| it.task_id == connector.task_id);
    let continues = task.any(|it| it.state() == ConnectorState::Running);
    wait_until(pipelines, &connector, EFFECT_TIMEOUT, |it| it.report.is_paused || it.broker.is_none()).await;
    let driver = pipelines.connectors.driver(&connector.kind);
    if let Some(text) = driver.and_then(|it| it.pause_notice(connector.task_id(), name, continues)) {
        out.send(Event::Notice(Notice::new(Code::ConnectorState, text))).await?;
    }
    out.send(Event::Done(format!("Connector {name} is paused."))).await
}

pub(crate) async fn resume(
    pipelines: &Pipelines,
    name: &str,
    resync: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, connector) = (&pipelines.server, require(&pipelines.server.image(), name)?);
    let warning = pipelines.connectors.driver(&connector.kind).and_then(|it| it.restore_warning());
    let warning = warning.filter(|_| connectors::is_inherited(server, &connector));
    if resync {
        out.send_notices(Vec::from_iter(crate::boxed(super::writers::delete_old_rows(pipelines, name)).await)).await?;
    }
    commit_all(server, connectors::resume_records(server, &connector, resync)).await?;
    let state = report_start(pipelines, name, Vec::from_iter(warning.map(str::to_owned)), out).await?;
    let outcome = match state {
        Some(State::Starting | State::Snapshotting | State::Running) => "is resumed",
        Some(State::Retrying) => "does not run yet, and keeps retrying",
        Some(State::Failed | State::Paused) => "has stopped again",
        Some(State::Dropping) | None => "was dropped meanwhile",
    };
    out.send(Event::Done(format!("Connector {name} {outcome}."))).await
}

/// Waits for a connector to run. Sends `warnings` and its own, and its state unless it runs.
/// Returns that state; `None` if the connector is gone.
pub(super) async fn report_start(
    pipelines: &Pipelines,
    name: &str,
    mut warnings: Vec<String>,
    out: &EventSender,
) -> Result<Option<State>, ScriptError> {
    let Ok(connector) = require(&pipelines.server.image(), name) else { return Ok(None) };
    let has_started = |it: &Description| !matches!(it.state, State::Starting | State::Snapshotting);
    let Some(description) = wait_until(pipelines, &connector, EFFECT_TIMEOUT, has_started).await else {
        return Ok(None);
    };
    warnings.retain(|warning| !description.report.warnings.contains(warning));
    let warnings = warnings.iter().chain(&description.report.warnings).map(|text| notices::warning(name, text));
    let state = notices::predicate(&description)
        .map(|predicate| Notice::new(Code::ConnectorState, format!("Connector {name} {predicate}.")));
    out.send_notices(warnings.chain(state).collect()).await?;
    Ok(Some(description.state))
}

/// Runs `removal`, which drops the table `name`, and waits for the cleanup of its connector if it has one. `removal`
/// gets whether the table's topic stays, because a sink has not delivered its rows.
pub(crate) async fn drop_table<F: Future<Output = Result<(), ScriptError>>>(
    pipelines: &Pipelines,
    (name, may_discard): (&str, bool),
    removal: impl FnOnce(bool) -> F,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let Ok(connector) = require(&pipelines.server.image(), name) else { return removal(false).await };
    let is_inherited = connectors::is_inherited(&pipelines.server, &connector);
    let undelivered = undelivered_rows(pipelines, &connector).await;
    let has_own_topic = super::has_own_topic(&pipelines.server.image(), &connector);
    removal(undelivered.is_some() && has_own_topic && !may_discard).await?;
    let undelivered = undelivered.map(|rows| match may_discard {
        _ if !has_own_topic => format!("{rows} stay in its input"),
        true => format!("{rows} are discarded"),
        false => {
            format!("{rows} stay in topic {name}. Delete it and {name}-rejected to discard them, and to free the name")
        }
    });
    let (mut warnings, remains) = (Vec::from_iter(undelivered), remains_of(pipelines, &connector));
    if is_inherited {
        warnings
            .push(format!("it was not resumed since the restore, so {remains}: the original cluster may need that"));
    } else if let Some(pending) = wait_until(pipelines, &connector, CLEANUP_TIMEOUT, |_| false).await {
        let reason = pending.error.map_or_else(String::new, |error| format!(" ({error})"));
        warnings.push(format!(
            "its cleanup is pending{reason}, so {remains}. Brokers keep trying until DROP CONNECTOR {name} FORCE"
        ));
    }
    out.send_notices(warnings.iter().map(|text| notices::warning(name, text)).collect()).await
}

/// Lets a running sink deliver its last rows, and describes those that remain.
async fn undelivered_rows(pipelines: &Pipelines, connector: &Connector) -> Option<String> {
    if is_source(pipelines, connector) {
        return None;
    }
    // A lag of 0 can be older than the last INSERT.
    let (server, topic_id, deadline) = (&pipelines.server, connector.topic_id(), Instant::now() + EFFECT_TIMEOUT);
    let mut ends = Vec::new();
    for partition in 0..server.image().topic_by_id(topic_id)?.partition_count() {
        ends.push(server.read_index_with_retry(GroupId { topic_id, partition }, deadline).await.unwrap_or(i64::MAX));
    }
    let is_delivered = |it: &Description| {
        ends.iter().enumerate().all(|(index, end)| it.report.delivered_offsets.get(index).unwrap_or(&0) >= end)
    };
    let is_final = |it: &Description| is_delivered(it) || !matches!(it.state, State::Starting | State::Running);
    if pipelines.connectors.driver(&connector.kind).is_some_and(|it| it.delays_rows())
        && connector.state() == ConnectorState::Running
        && !connectors::is_inherited(server, connector)
        && !wait_until(pipelines, connector, Duration::ZERO, is_final).await.is_none_or(|it| is_final(&it))
    {
        // If this fails, the rows stay.
        _ = commit_all(server, connectors::resume_records(server, connector, false)).await;
    }
    let last = wait_until(pipelines, connector, EFFECT_TIMEOUT, is_final).await;
    let Description { state, report, .. } = last.filter(|it| !is_delivered(it))?;
    match report.lag_records {
        Some(count @ 1..) => Some(format!("the rows that it had not delivered (about {count})")),
        _ => Some(format!("its state was {}, and any rows that it had not delivered", state.name())),
    }
}

/// `DROP CONNECTOR ... FORCE`.
pub(super) async fn give_up_cleanup(
    pipelines: &Pipelines,
    name: &Identifier,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let image = pipelines.server.image();
    let pending = Vec::from_iter(image.connectors().filter(|it| it.is_dropped() && name.matches(&it.name)));
    if pending.is_empty() {
        let message = format!("no cleanup of '{}' is pending; DROP TABLE drops a table with its connector", name.text);
        return Err(Failure::new(ErrorKind::NotFound, message).into());
    }
    commit_all(&pipelines.server, pending.iter().map(|it| it.change(ConnectorChange::Remove(false))).collect()).await?;
    let warnings = pending.iter().map(|it| {
        notices::warning(&it.name, &format!("{}. Remove that unless other tables use it", remains_of(pipelines, it)))
    });
    out.send_notices(warnings.collect()).await?;
    out.send(Event::Done(format!("Connector {} is dropped.", name.text))).await
}

fn remains_of(pipelines: &Pipelines, connector: &Connector) -> String {
    let remains = pipelines.connectors.driver(&connector.kind).and_then(|it| it.remains(connector.task_id()));
    remains.unwrap_or_else(|| "the other system may still have its position".to_owned())
}

/// The connector once it meets a condition, or at the timeout; `None` as soon as it is removed.
async fn wait_until(
    pipelines: &Pipelines,
    connector: &Connector,
    timeout: Duration,
    condition: impl Fn(&Description) -> bool,
) -> Option<Description> {
    let deadline = Instant::now() + timeout;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let description = status::describe(pipelines).await.into_iter().find(|it| it.connector.id == connector.id)?;
        if condition(&description) || Instant::now() >= deadline {
            return Some(description);
        }
    }
}
