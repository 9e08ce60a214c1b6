//! The list of topics. Only the topics of the requested page cost more than a look at their name.

use leat_metadata::Topic;
use leat_metadata::acl::{Operation, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pipelines::auxiliary_topics;
use super::summary::{TopicSummary, describe_partitions};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;
use crate::selection::{LIMIT_MAX, SEARCH_CHARS_MAX, Selection};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListParameters {
    /// A part of the name, in any case.
    #[schemars(length(max = SEARCH_CHARS_MAX))]
    search: Option<String>,
    /// Includes the cluster's own topics and the auxiliary topics of SQL pipelines.
    #[serde(default)]
    internal: bool,
    /// The number of topics to skip.
    #[schemars(range(max = u32::MAX))]
    offset: Option<u32>,
    /// By default 100. Sizes and record counts are reported for the first 10,000 partitions of a
    /// page.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<u32>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct TopicList {
    /// Sorted by name.
    topics: Vec<TopicSummary>,
    /// The number of matches on all pages.
    total: usize,
    /// The number of internal topics that match, whether or not they are included.
    internal_total: usize,
}

pub(super) async fn list(call: Call, parameters: ListParameters, (): ()) -> Result<Json<TopicList>, Error> {
    let selection = Selection::new(parameters.search.as_deref(), parameters.offset, parameters.limit)?;
    let image = call.server().image();
    let auxiliary = auxiliary_topics(&image);
    let is_internal = |topic: &Topic| topic.is_internal() || auxiliary.contains(&topic.id);
    let mut topics: Vec<_> = call.admin_service().with_authorizer(call.caller(), |authorizer| {
        let matches = image.topics().filter(|topic| selection.matches(&topic.name));
        matches.filter(|topic| authorizer.permits(Operation::Describe, Resource::Topic, &topic.name)).collect()
    });
    let internal_total = topics.iter().filter(|topic| is_internal(topic)).count();
    topics.retain(|topic| parameters.internal || !is_internal(topic));
    let total = topics.len();

    let page: Vec<_> = selection.page(topics).into_iter().cloned().collect();
    let described = page.iter().zip(describe_partitions(&call, &page).await);
    let topics = described.map(|(topic, partitions)| TopicSummary::new(&call, topic, is_internal(topic), &partitions));
    Ok(Json(TopicList { topics: topics.collect(), total, internal_total }))
}
