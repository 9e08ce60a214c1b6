//! What a new pipeline records about its sources, as they are at its creation.

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::INTEGRITY_LEVEL;
use leat_node::server::Server;
use leat_pipeline::plan::PhysicalPlan;
use leat_sql_runtime::{Catalog, start_offsets};

use super::progress;

/// Names the writers of the sources in the plan, and returns the settings with the start offsets.
pub(super) async fn record(
    server: &Server,
    catalog: &Catalog,
    plan: &mut PhysicalPlan,
    settings: &Overrides,
) -> Overrides {
    let (image, mut settings) = (server.image(), settings.clone());
    settings.remove(start_offsets::SETTING);
    if image.level() < INTEGRITY_LEVEL {
        return settings;
    }
    settings.insert(start_offsets::SETTING.to_owned(), start_offsets::capture(server, plan).await);
    if let PhysicalPlan::Graph(graph) = plan {
        for source in Arc::make_mut(graph).sources_mut().filter(|source| source.watermark_from_writer) {
            let Some(topic) = image.topic(&source.topic) else { continue };
            let mut writers = progress::writers(catalog, topic.id);
            let writer = writers.next().filter(|_| writers.next().is_none()).map(|writer| &writer.statement);
            // If it reads the topic too, the advances with its number are for its own input.
            let reads_topic =
                writer.and_then(|it| it.topics.as_ref()).is_some_and(|it| it.inputs().any(|id| id == topic.id));
            source.writer =
                writer.filter(|_| !reads_topic).map(|writer| *writer.lineage.first().unwrap_or(&writer.number));
        }
    }
    settings
}
