//! Deletes a topic.

use leat_admin::MutationOptions;
use leat_admin::topics::TopicRef;
use leat_metadata::acl::Operation;
use schemars::JsonSchema;
use serde::Deserialize;

use super::lookup::{NAME_PATTERN, find};
use super::pipelines;
use crate::administration::{run_to_completion, single};
use crate::call::Call;
use crate::error::Error;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteParameters {
    #[schemars(regex(pattern = NAME_PATTERN))]
    topic: String,
    /// Deletes the topic even if a SQL pipeline reads it, which stops that pipeline permanently.
    #[serde(default)]
    force: bool,
}

pub(super) async fn delete(call: Call, parameters: DeleteParameters, (): ()) -> Result<(), Error> {
    let topic = find(&call, Operation::Delete, &parameters.topic).await?;
    let image = call.server().image();
    if let Some(pipeline) = pipelines::readers(&image, topic.id).next().filter(|_| !parameters.force) {
        let reader = match pipelines::is_visible(&call, &image, pipeline) {
            true => format!("pipeline {}", pipeline.name),
            false => "a pipeline".to_owned(),
        };
        let remedy = "drop the pipeline first, or pass force=true";
        return Err(Error::new(409, format!("topic {} was not deleted: {reader} reads it; {remedy}", topic.name)));
    }
    run_to_completion(async move {
        let topics = [TopicRef { name: Some(topic.name.clone()), id: None }];
        let deleted = call.admin_service().delete_topics(call.caller(), &topics, MutationOptions::default()).await;
        single(deleted.results.into_iter().map(|(_, result)| result))
    })
    .await
}
