//! What a new pipeline records about its sources, as they are at its creation.

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::OWNERSHIP_LEVEL;
use leat_node::server::Server;
use leat_plan::graph::{Graph, NodeKind};
use leat_plan::{PhysicalPlan, StartPosition};
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::{Catalog, declarations, start_offsets};

use super::progress;

/// Names the writers of the sources in the plan, and returns the settings with the start offsets.
pub(super) async fn record(
    server: &Server,
    catalog: &Catalog,
    plan: &mut PhysicalPlan,
    settings: &Overrides,
) -> Overrides {
    let (image, mut settings) = (server.image(), settings.clone());
    settings.insert(start_offsets::SETTING.to_owned(), start_offsets::capture(server, plan).await);
    if image.level() >= OWNERSHIP_LEVEL {
        settings.insert(declarations::SETTING.to_owned(), declarations::capture(&image, plan));
    }
    if let PhysicalPlan::Graph(graph) = plan {
        for source in Arc::make_mut(graph).sources_mut().filter(|source| source.watermark_from_writer) {
            let Some(topic) = image.topic(&source.topic) else { continue };
            source.writer = progress::recording_writer(catalog, topic.id);
        }
    }
    settings
}

/// A notice for each source whose several writers cannot record the watermarks that the graph waits for.
pub(super) fn watermark_notices(server: &Server, catalog: &Catalog, graph: &Graph) -> Vec<Notice> {
    let (image, mut notices) = (server.image(), Vec::new());
    for (id, node) in graph.nodes.iter().enumerate() {
        if let NodeKind::Scan(scan) = &node.kind
            && scan.source.watermark_from_writer
            && scan.source.start != StartPosition::Latest
            && graph.is_watermark_awaited(id)
            && let Some(topic) = image.topic(&scan.source.topic)
            && catalog.writers(topic.id).count() > 1
        {
            notices.push(Notice::new(Code::EmitDelay, format!(
                "Topic {} has several writers, so windows and joins can stay open until all its existing records are \
                 read, which takes more state. One writer with UNION ALL, or START FROM LATEST, avoids that.",
                topic.name
            )));
        }
    }
    notices.dedup();
    notices
}
