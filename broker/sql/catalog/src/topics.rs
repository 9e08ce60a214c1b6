//! Names and finds the topics that belong to a pipeline.

use leat_metadata::{Image, Statement};
use leat_plan::PhysicalPlan;
use leat_protocol::Uuid;

use super::{Catalog, CatalogEntry};

/// The names of the topics that a pipeline writes in addition to its output: the intermediate topic
/// between its stages (`partials`), and the side outputs for late and rejected rows.
#[derive(Debug)]
pub struct AuxiliaryTopics {
    pub partials: Option<String>,
    pub late: Option<String>,
    pub rejected: String,
}

impl AuxiliaryTopics {
    /// `side_output_prefix` is the prefix of the topics for late and rejected rows. `replaced` is
    /// the pipeline that is dropped before this one is created.
    pub fn for_plan(
        image: &Image,
        plan: &PhysicalPlan,
        side_output_prefix: &str,
        replaced: Option<&Statement>,
    ) -> AuxiliaryTopics {
        // An existing topic belongs to another pipeline with the same output, or to somebody else.
        let released = replaced.and_then(|statement| statement.topics.as_ref()?.partials);
        let is_free = |name: &String| image.topic(name).is_none_or(|topic| Some(topic.id) == released);
        let name = format!("{}-partials", plan.output().topic);
        let mut names = std::iter::once(name.clone()).chain((2_u64..).map(|number| format!("{name}-{number}")));
        AuxiliaryTopics {
            partials: if plan.is_shuffled() { names.find(is_free) } else { None },
            late: plan.has_late_output().then(|| format!("{side_output_prefix}-late")),
            rejected: format!("{side_output_prefix}-rejected"),
        }
    }
}

/// Whether a topic is the intermediate topic between two stages of a pipeline.
pub fn is_intermediate(image: &Image, topic: Uuid) -> bool {
    image.statements().any(|statement| statement.topics.as_ref().is_some_and(|topics| topics.partials == Some(topic)))
}

/// The topics that `DROP ... DELETE TOPIC` deletes along with a statement.
pub fn topics_to_delete(image: &Image, catalog: &Catalog, entry: &CatalogEntry) -> Vec<Uuid> {
    let name = &entry.statement.name;
    if let Some(topics) = &entry.statement.topics {
        return [Some(topics.output), topics.late, topics.rejected].into_iter().flatten().collect();
    }
    // A topic with the name of a view that has never had a pipeline is somebody else's.
    let definition = catalog.definitions.get(name).filter(|definition| match catalog.definitions.is_orphaned(name) {
        true => image.topic(&definition.topic).is_none_or(|topic| image.has_results(topic)),
        false => !entry.statement.is_virtual_view(),
    });
    let Some(definition) = definition else { return Vec::new() };
    let side_outputs = ["late", "rejected"].map(|suffix| format!("{}-{suffix}", definition.topic));
    let side_outputs =
        side_outputs.iter().filter(|_| catalog.definitions.is_orphaned(name) || definition.connector.is_some());
    let own = definition.sink_input().is_none().then_some(&definition.topic);
    own.into_iter().chain(side_outputs).filter_map(|name| Some(image.topic(name)?.id)).collect()
}
