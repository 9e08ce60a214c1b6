//! Sets how often the leaders of sources record the wall clock as they append. Rows are compared
//! with it whenever they are read, so paused pipelines and savepoints need it too.
//! The internal topic of a pipeline with a temporal filter records it as well.

use std::collections::HashMap;
use std::sync::Arc;

use leat_metadata::Image;
use leat_node::partition::{DEFAULT_TICK_INTERVAL_MS, NO_PERIODIC_TICKS};
use leat_node::server::Server;
use leat_pipeline::operator::{Pipeline, inputs};
use leat_plan::Stage;
use leat_protocol::Uuid;

/// `compiled` has the pipelines whose plans this broker knows.
pub(crate) fn update(server: &Server, image: &Image, compiled: &[Arc<Pipeline>]) {
    let compiled: HashMap<u64, &Arc<Pipeline>> = compiled.iter().map(|it| (it.number, it)).collect();
    let mut intervals = HashMap::<Uuid, u64>::new();
    for statement in image.statements().chain(image.savepoints().map(|savepoint| &savepoint.pipeline)) {
        let pipeline = compiled.get(&statement.number);
        for (stage, topic) in statement.topics.iter().flat_map(inputs) {
            let default_ms = (stage != Stage::Merge).then_some(DEFAULT_TICK_INTERVAL_MS);
            let ms = pipeline.map_or(default_ms, |it| it.tick_interval_ms(stage)).unwrap_or(NO_PERIODIC_TICKS);
            intervals.entry(topic).and_modify(|other| *other = ms.min(*other)).or_insert(ms);
        }
    }
    // A topic that is newer than the image may already be a source.
    for (topic, partitions) in server.partitions.topics().into_iter().filter(|it| image.topic_by_id(it.0).is_some()) {
        let interval_ms = intervals.get(&topic).copied();
        partitions.iter().flatten().for_each(|partition| partition.set_tick_interval_ms(interval_ms));
    }
}
