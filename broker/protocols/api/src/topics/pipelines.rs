//! The relations of topics to SQL pipelines.

use std::collections::HashSet;

use leat_metadata::acl::{Operation, Resource};
use leat_metadata::{Image, Statement};
use leat_protocol::Uuid;

use crate::call::Call;

/// The topics that pipelines create besides their output: for partial aggregates, late rows,
/// rejected rows and savepoints.
pub(super) fn auxiliary_topics(image: &Image) -> HashSet<Uuid> {
    let pipelines = image.statements().filter_map(|statement| statement.topics.as_ref());
    let side_outputs = pipelines.flat_map(|topics| [topics.partials, topics.late, topics.rejected]).flatten();
    side_outputs.chain(image.savepoints().map(|savepoint| savepoint.state_topic)).collect()
}

pub(super) fn readers(image: &Image, topic: Uuid) -> impl Iterator<Item = &Statement> {
    let reads = move |statement: &&Statement| statement.topics.iter().any(|ids| ids.inputs().any(|id| id == topic));
    image.statements().map(|statement| &**statement).filter(reads)
}

/// Whether the caller may know of a pipeline: it may describe the pipeline's inputs and its output.
pub(super) fn is_visible(call: &Call, image: &Image, pipeline: &Statement) -> bool {
    let ids = pipeline.topics.iter().flat_map(|ids| ids.inputs().chain([ids.output]));
    ids.filter_map(|id| image.topic_by_id(id))
        .all(|topic| call.permits(Operation::Describe, Resource::Topic, &topic.name))
}
