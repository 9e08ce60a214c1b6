//! Tells a statement's client about the connectors that it depends on, if they do not run or reject rows.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_metadata::{Connector, ConnectorState};
use leat_planner::compile::Action;
use leat_planner::notice::{Code, Notice};
use leat_protocol::Uuid;
use leat_sql_catalog::Lineage;
use leat_sql_runtime::connectors::status::{self, Description, State};
use leat_sql_runtime::{Catalog, Pipelines};
use leat_storage::GroupId;

use super::{is_source, written_by};

const HIDDEN_NOTICE: Notice =
    Notice::constant(Code::IncompleteResult, "A connector upstream has rejected rows, or does not run: ask its owner.");

/// How long a query waits for the leader of a topic of rejected rows.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// The sources that feed `topics`, also through pipelines.
fn sources_of(pipelines: &Pipelines, topics: &[Uuid]) -> Vec<Arc<Connector>> {
    let image = pipelines.server.image();
    if image.connectors().next().is_none() {
        return Vec::new();
    }
    let upstream = Lineage::of_results(&image).upstream(topics.iter().copied());
    let upstream = image.statements().filter(|it| upstream.contains(&it.number)).filter_map(|it| it.topics.as_ref());
    let inputs = Vec::from_iter(upstream.flat_map(|it| it.inputs()).chain(topics.iter().copied()));
    image.live_connectors().filter(|it| inputs.contains(&it.topic_id()) && is_source(pipelines, it)).cloned().collect()
}

/// For the sources of `topics` that do not run.
pub(crate) async fn source_notices(
    pipelines: &Pipelines,
    visible: &Catalog,
    topics: &[Uuid],
    is_lookup: bool,
) -> Vec<Notice> {
    let (sources, mut notices) = (sources_of(pipelines, topics), Vec::new());
    if sources.is_empty() {
        return notices;
    }
    // A request to every broker would slow down a lookup by key severalfold.
    let all = if is_lookup { status::describe_recent(pipelines).await } else { status::describe(pipelines).await };
    for source in all.iter().filter(|it| sources.iter().any(|source| source.id == it.connector.id)) {
        let name = &source.connector.name;
        notices.extend(predicate(source).map(|predicate| match visible.has_connector(name) {
            true => {
                Notice::new(Code::IncompleteResult, format!("Results may be missing: connector {name} {predicate}."))
            }
            false => HIDDEN_NOTICE,
        }));
    }
    notices.dedup();
    notices
}

/// Whether a connector has ever rejected a row; `None` if that is unknown. A task's count restarts
/// with the task.
pub(crate) async fn has_rejected(pipelines: &Pipelines, connector: &Connector) -> Option<bool> {
    let group = GroupId { topic_id: connector.rejected_topic_id(), partition: 0 };
    pipelines.server.read_index_with_retry(group, Instant::now() + LEADER_TIMEOUT).await.ok().map(|end| end > 0)
}

/// For the sources of `topics` that have ever rejected a row.
pub(crate) async fn rejection_notices(pipelines: &Pipelines, visible: &Catalog, topics: &[Uuid]) -> Vec<Notice> {
    let notices = sources_of(pipelines, topics).into_iter().map(|source| async move {
        let name = &source.name;
        match has_rejected(pipelines, &source).await {
            Some(false) => None,
            _ if !visible.has_connector(name) => Some(HIDDEN_NOTICE),
            Some(true) => Some(Notice::new(
                Code::RejectedRows,
                format!(
                    "Connector {name} has rejected rows: see topic {name}-rejected. They are missing unless they were \
                     corrected since."
                ),
            )),
            None => Some(Notice::new(
                Code::RejectedRows,
                format!("Connector {name} may have rejected rows: topic {name}-rejected is unavailable."),
            )),
        }
    });
    join_all(notices).await.into_iter().flatten().collect()
}

/// For a statement that describes or writes the table of a stopped connector, or that skips connectors.
pub(crate) fn statement_notice(pipelines: &Pipelines, visible: &Catalog, action: &Action) -> Option<Notice> {
    let image = pipelines.server.image();
    let connector = match action {
        Action::Pause(None) | Action::Resume(None) => {
            image.live_connectors().find(|it| visible.has_connector(&it.name))?;
            return Some(Notice::new(
                Code::NoEffect,
                "ALL does not include connectors: pause or resume each by its name.",
            ));
        }
        Action::Describe { name, .. } => image.connector(name),
        _ => written_by(&image, action),
    };
    let connector = connector.filter(|it| it.state() != ConnectorState::Running && visible.has_connector(&it.name))?;
    let description = status::describe_local(pipelines).into_iter().find(|it| it.connector.id == connector.id)?;
    Some(Notice::new(Code::ConnectorState, format!("Connector {} {}.", connector.name, predicate(&description)?)))
}

/// Completes "the connector ..."; `None` if it runs.
pub(super) fn predicate(description: &Description) -> Option<String> {
    let state = match description.state {
        State::Running => return None,
        State::Starting => "has not started yet",
        State::Snapshotting => "is still taking its snapshot",
        State::Retrying => "is retrying",
        State::Paused => "is paused",
        State::Failed => "has failed, and waits for RESUME",
        State::Dropping => "is dropped",
    };
    Some(match &description.error {
        Some(error) => format!("{state}: {}", error.trim_end_matches('.')),
        None => state.to_owned(),
    })
}

pub(super) fn warning(name: &str, text: &str) -> Notice {
    Notice::warning(Code::ConnectorState, format!("connector {name}: {}.", text.trim_end_matches('.')))
}
