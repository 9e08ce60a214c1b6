//! What `SHOW PIPELINES` says about idle timeouts: where they have made rows late, and where they are suspended.

use leat_formats::{Warning, WarningKind};
use leat_metadata::ConnectorState;
use leat_plan::graph::{NodeKind, StageKind};
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::Lineage;
use leat_sql_runtime::connectors::is_source;
use leat_sql_runtime::{CatalogEntry, PipelineState, Pipelines, Reports};

/// `reports` has those of all pipelines.
pub(super) fn notices(pipelines: &Pipelines, entry: &CatalogEntry, reports: &Reports) -> Vec<Notice> {
    let (name, stages) = (&entry.statement.name, reports.stages_of(entry.statement.number));
    let warnings = stages.iter().flat_map(|it| &it.status.warnings);
    let late = Warning::sum(warnings.filter(|it| it.kind == WarningKind::LateAfterIdleness).cloned());
    let late = late.iter().map(|warning| Notice::warning(Code::LateRows, format!("pipeline {name}: {warning}")));
    let waiting = awaited_sources(pipelines, entry, reports).into_iter().map(|source| {
        let message = format!(
            "Pipeline {name} waits for {source}, because a pipeline or connector that feeds it does not run. Resume or \
             drop that one, or its windows can stay open."
        );
        Notice::new(Code::IncompleteResult, message)
    });
    late.chain(waiting).collect()
}

/// The sources whose watermark a pipeline needs, and that are not idle because of a writer that does not run.
fn awaited_sources<'a>(pipelines: &Pipelines, entry: &'a CatalogEntry, reports: &Reports) -> Vec<&'a str> {
    let Some(graph) = entry.plan.as_ref().and_then(|plan| plan.graph()) else {
        return Vec::new();
    };
    let (server, image) = (&pipelines.server, pipelines.server.image());
    let catalog = pipelines.catalog(&image);
    let is_halted = |number: u64| {
        let writer = catalog.by_number(number).filter(|_| number != entry.statement.number);
        writer.is_some_and(|writer| PipelineState::of(server, writer, reports) != PipelineState::Running)
    };
    let sources = graph.stages.iter().filter_map(|stage| match stage {
        StageKind::Source(node) if graph.is_watermark_awaited(*node) => match &graph.nodes[*node].kind {
            NodeKind::Scan(scan) if graph.limits.awaits_upstream_of(&scan.source) => Some(&scan.source),
            _ => None,
        },
        _ => None,
    });
    let is_awaited = |topic: &str| {
        let topic = image.topic(topic).map(|it| it.id);
        let upstream = Lineage::of_results(&image).upstream(topic);
        let pipelines = upstream.iter().filter_map(|&number| catalog.by_number(number)?.statement.topics.as_ref());
        let mut topics = pipelines.flat_map(|topics| topics.inputs()).chain(topic);
        let has_halted_connector = topics.any(|topic| {
            let connector = image.live_connectors().find(|it| it.topic_id() == topic && is_source(it));
            connector.is_some_and(|it| it.state() != ConnectorState::Running)
        });
        has_halted_connector || upstream.iter().copied().any(is_halted)
    };
    sources.filter(|source| is_awaited(&source.topic)).map(|source| source.name.as_str()).collect()
}
