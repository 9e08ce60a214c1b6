//! What a new pipeline records about its sources, as they are at its creation.

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::INTEGRITY_LEVEL;
use leat_node::server::Server;
use leat_plan::PhysicalPlan;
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
            source.writer = progress::recording_writer(catalog, topic.id);
        }
    }
    settings
}
