//! The warnings of a pipeline, for `DESCRIBE`, for queries of its results, and for the HTTP API.

use leat_formats::Warning;
use leat_node::server::Server;
use leat_planner::compile::Action;
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::{CatalogEntry, Pipelines, Reports};

use super::{boxed, reader_schemas, upgrade};

/// What a pipeline's formats could not carry exactly, and what `UPGRADE` would correct.
pub async fn pipeline_warnings(pipelines: &Pipelines, entry: &CatalogEntry, reports: &Reports) -> Vec<String> {
    let (name, stages) = (&entry.statement.name, reports.stages_of(entry.statement.number));
    let mut texts = Warning::texts(&Warning::sum(stages.iter().flat_map(|it| it.status.warnings.iter().cloned())));
    let sources = entry.plan.iter().flat_map(|plan| plan.sources());
    texts.extend(sources.filter_map(|source| reader_schemas::absent_properties(&pipelines.server, source)));
    if entry.definition().is_some_and(|it| it.windowed) || stages.iter().any(|it| it.status.open_windows > 0) {
        let (server, sources) = (&pipelines.server, entry.plan.iter().flat_map(|plan| plan.sources()));
        let catalog = pipelines.catalog(&server.image());
        texts.extend(sources.filter_map(|source| reader_schemas::absent_event_time(server, &catalog, source)));
    }
    let faults = boxed(upgrade::recent_faults(pipelines, entry, stages)).await;
    if !faults.is_empty() {
        let name = leat_planner::sql::quote_identifier(name);
        texts.push(format!(
            "It keeps the plan that it was created with, which {}. Run UPGRADE {name}.",
            faults.join(", and ")
        ));
    }
    texts
}

/// [`pipeline_warnings`] as notices.
pub(super) async fn notices(pipelines: &Pipelines, entry: &CatalogEntry, reports: &Reports) -> Vec<Notice> {
    let texts = pipeline_warnings(pipelines, entry, reports).await;
    texts
        .iter()
        .map(|text| Notice::warning(Code::InexactValue, format!("pipeline {}: {text}", entry.statement.name)))
        .collect()
}

/// The warnings of a query that are known before it runs.
pub(super) fn of_query(server: &Server, action: &Action) -> Vec<Notice> {
    let texts = match action {
        Action::Query(query) => {
            query.graph.sources().filter_map(|it| reader_schemas::absent_properties(server, it)).collect()
        }
        Action::Pull(pull) if pull.table.value_format.is_framed() => {
            Vec::from_iter(reader_schemas::absent_properties(server, &pull.source()))
        }
        _ => Vec::new(),
    };
    texts.iter().map(|text| Notice::warning(Code::InexactValue, text)).collect()
}
