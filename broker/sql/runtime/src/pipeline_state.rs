//! The state of a pipeline. Statements, the HTTP API, metrics and health checks all derive from it.

use std::fmt;
use std::sync::Arc;

use leat_metadata::Image;
use leat_node::server::Server;
use leat_sql_catalog::CatalogEntry;
use leat_storage::GroupId;

use crate::{Pipelines, Reports};

/// Whether a pipeline makes progress, and if not, why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PipelineState {
    Running,
    /// With a reason if a broker has paused it.
    Paused(Option<String>),
    /// It makes no progress, although no task has failed.
    Stalled(String),
    Stopped(String),
    /// This release cannot compile the statement.
    Invalid(String),
}

impl PipelineState {
    /// The state as far as `reports` show it.
    pub fn of(server: &Server, entry: &CatalogEntry, reports: &Reports) -> PipelineState {
        let (image, statement) = (server.image(), &entry.statement);
        if let Some(state) = PipelineState::unrecoverable(&image, entry) {
            return state;
        }
        if statement.paused {
            return PipelineState::Paused(statement.pause_reason.clone());
        }
        if let Some(reason) = reports.stages_of(statement.number).iter().find_map(|it| it.status.stop_reason.clone()) {
            return PipelineState::Stopped(reason);
        }
        if statement.cleanup.is_some() {
            return PipelineState::Stalled("the rows of the replaced pipeline are being deleted".to_owned());
        }
        let restored = image.savepoint_by_number(statement.savepoint).filter(|it| it.coordinator.is_some());
        if restored.is_some_and(|it| !it.pending_restores.is_empty())
            || image.stop_savepoint(statement.number).is_some()
        {
            return PipelineState::Stalled("its state is being migrated".to_owned());
        }
        if let Some(reason) = reports.stalls.get(&statement.number) {
            return PipelineState::Stalled(reason.clone());
        }
        match reports.unresponsive.iter().find(|node| runs_task(server, &image, entry, **node)) {
            Some(node) => PipelineState::Stalled(format!("broker {node}, which runs a stage, does not respond")),
            None => PipelineState::Running,
        }
    }

    /// The state in the whole cluster.
    pub async fn collect(pipelines: &Pipelines, entry: &CatalogEntry) -> PipelineState {
        PipelineState::of(&pipelines.server, entry, &Reports::collect(pipelines, Some(entry.statement.number)).await)
    }

    /// The state of a pipeline that cannot run whatever its tasks do.
    pub fn unrecoverable(image: &Image, entry: &CatalogEntry) -> Option<PipelineState> {
        if let Some(error) = &entry.error {
            return Some(PipelineState::Invalid(error.clone()));
        }
        if entry.statement.is_hold_revoked {
            return Some(PipelineState::Stopped(entry.statement.pause_reason.clone().unwrap_or_default()));
        }
        let lacks_source = entry.statement.topics.as_ref()?.inputs().any(|topic| image.topic_by_id(topic).is_none());
        let reason = "its source topic was deleted: drop the pipeline, and recreate it on the new topic";
        lacks_source.then(|| PipelineState::Stopped(reason.to_owned()))
    }

    /// Why the pipeline needs an operator's attention; `None` if it runs, or a user has paused it.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Running => None,
            Self::Paused(reason) => reason.as_deref(),
            Self::Stalled(reason) | Self::Stopped(reason) | Self::Invalid(reason) => Some(reason),
        }
    }

    /// A clause such as "is paused".
    pub fn predicate(&self) -> String {
        if matches!(self, Self::Running | Self::Invalid(_)) { self.to_string() } else { format!("is {self}") }
    }
}

impl fmt::Display for PipelineState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "runs",
            Self::Paused(_) => "paused",
            Self::Stalled(_) => "stalled",
            Self::Stopped(_) => "stopped",
            Self::Invalid(_) => "cannot be compiled",
        })?;
        self.reason().map_or(Ok(()), |reason| write!(f, ": {reason}"))
    }
}

fn runs_task(server: &Server, image: &Image, entry: &CatalogEntry, node: i32) -> bool {
    let leads =
        |topic_id, partition| server.leader_of(GroupId { topic_id, partition }).is_some_and(|it| it.leader == node);
    entry.stages(image).iter().any(|stage| stage.partitions.clone().any(|partition| leads(stage.topic, partition)))
}

/// Returns a function that lists the numbers of the pipelines that need attention, as far as this
/// node can see. It does not keep `pipelines` alive, and compiles no statement.
pub fn stopped_pipelines(pipelines: &Arc<Pipelines>) -> Box<dyn Fn() -> Vec<u64> + Send + Sync> {
    let pipelines = Arc::downgrade(pipelines);
    Box::new(move || {
        let Some(pipelines) = pipelines.upgrade() else { return Vec::new() };
        let (catalog, reports) = (pipelines.last_catalog(), Reports::local(&pipelines, None));
        let has_reason =
            |entry: &&CatalogEntry| PipelineState::of(&pipelines.server, entry, &reports).reason().is_some();
        catalog.pipelines().filter(has_reason).map(|entry| entry.statement.number).collect()
    })
}
