//! The description of one topic.

use leat_metadata::Statement;
use leat_metadata::acl::{Operation, Resource};
use schemars::JsonSchema;
use serde::Serialize;

use super::lookup::{TopicParameters, find};
use super::pipelines;
use super::summary::{TopicPartition, TopicSummary, describe_partitions};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

const OPERATIONS: [(&str, Operation); 7] = [
    ("describe", Operation::Describe),
    ("read", Operation::Read),
    ("write", Operation::Write),
    ("alter", Operation::Alter),
    ("delete", Operation::Delete),
    ("describe_configs", Operation::DescribeConfigs),
    ("alter_configs", Operation::AlterConfigs),
];

#[derive(Serialize, JsonSchema)]
pub(super) struct TopicDescription {
    #[serde(flatten)]
    summary: TopicSummary,
    /// What the caller's ACLs permit: `describe`, `read`, `write`, `alter`, `delete`,
    /// `describe_configs` and `alter_configs`.
    operations: Vec<&'static str>,
    /// For one of the cluster's own topics: what is lost with its records.
    deletion_warning: Option<&'static str>,
    /// The SQL pipelines that read the topic, as far as the caller may know of them.
    read_by: Vec<String>,
    /// The SQL pipeline that writes to the topic, if the caller may know of it.
    written_by: Option<String>,
    /// Offsets and sizes are reported for the first 10,000.
    partitions: Vec<TopicPartition>,
}

pub(super) async fn get(call: Call, parameters: TopicParameters, (): ()) -> Result<Json<TopicDescription>, Error> {
    let topic = find(&call, Operation::Describe, &parameters.topic).await?;
    let partitions = describe_partitions(&call, std::slice::from_ref(&topic)).await.pop().unwrap_or_default();
    let image = call.server().image();
    let internal = topic.is_internal() || pipelines::auxiliary_topics(&image).contains(&topic.id);
    let visible_name =
        |pipeline: &Statement| pipelines::is_visible(&call, &image, pipeline).then(|| pipeline.name.clone());
    Ok(Json(TopicDescription {
        summary: TopicSummary::new(&call, &topic, internal, &partitions),
        operations: permitted_operations(&call, &topic.name),
        deletion_warning: leat_metadata::deletion_warning(&topic.name),
        read_by: pipelines::readers(&image, topic.id).filter_map(visible_name).collect(),
        written_by: image.pipeline_writing_to(topic.id).and_then(|pipeline| visible_name(pipeline)),
        partitions,
    }))
}

pub(crate) fn permitted_operations(call: &Call, topic: &str) -> Vec<&'static str> {
    let permitted = OPERATIONS.iter().filter(|(_, operation)| call.permits(*operation, Resource::Topic, topic));
    permitted.map(|(name, _)| *name).collect()
}
