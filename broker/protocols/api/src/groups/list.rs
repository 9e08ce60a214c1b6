//! `GET /v1/groups`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use leat_cluster_api::offsets;
use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_metadata::acl::{Operation, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::coordinator::{READY_TIMEOUT, RETRY_BACKOFF};
use super::request::{authorize, is_topic_visible};
use super::snapshot::GroupType;
use super::summaries::{SummariesQuery, Summary};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;
use crate::query;

const LIMIT_MAX: usize = 10_000;

/// The number of topics that a group's entry names.
const NAMED_TOPICS_MAX: usize = 10;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListParameters {
    /// Text that the group id contains, in any case.
    search: Option<String>,
    /// Lists only the groups that read this topic, with their lag in it alone.
    topic: Option<String>,
    /// Lists only the groups in this state, such as `Stable` or `Empty`.
    state: Option<String>,
    /// Lists only the groups of this type.
    #[serde(rename = "type")]
    group_type: Option<GroupType>,
    /// By id (the default) or by lag. Groups with an unknown lag come last.
    sort: Option<GroupOrder>,
    /// The default is true for `lag`, and false for `group`.
    descending: Option<bool>,
    /// The number of groups to skip.
    #[schemars(range(max = 4_294_967_295_u32))]
    offset: Option<u32>,
    /// The default is 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<usize>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum GroupOrder {
    Group,
    Lag,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct GroupList {
    groups: Vec<GroupListEntry>,
    /// The number of groups that match.
    total: usize,
    /// False if a coordinator has not responded, so that groups may be missing.
    complete: bool,
}

#[derive(Serialize, JsonSchema)]
struct GroupListEntry {
    group: String,
    #[serde(rename = "type")]
    group_type: GroupType,
    state: String,
    /// The number of members.
    members: usize,
    /// The first ten of the topics that the group reads.
    topics: Vec<String>,
    topic_count: usize,
    /// The sum over the partitions with a committed offset; null if there are none, or the end of
    /// one is unknown.
    lag: Option<i64>,
}

pub(super) async fn get(call: Call, parameters: ListParameters, (): ()) -> Result<Json<GroupList>, Error> {
    let ListParameters { search, topic, state, group_type, sort, descending, offset, limit } = parameters;
    let limit = limit.unwrap_or(100);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(Error::invalid(format!("limit={limit} is not between 1 and {LIMIT_MAX}")));
    }
    if let Some(topic) = &topic {
        authorize(&call, Operation::Describe, Resource::Topic, topic)?;
    }
    let query = SummariesQuery { search: search.unwrap_or_default().to_lowercase(), topic };
    let (summaries, complete) = collect(&call, &query).await;
    let mut visibility = HashMap::new();
    let mut is_visible =
        |topic: &String| *visibility.entry(topic.clone()).or_insert_with(|| is_topic_visible(&call, topic));
    let mut groups: Vec<_> = summaries
        .into_values()
        .filter(|it| state.as_ref().is_none_or(|state| state.eq_ignore_ascii_case(&it.state)))
        .filter(|it| group_type.is_none_or(|group_type| group_type == it.group_type))
        .filter(|it| call.permits(Operation::Describe, Resource::Group, &it.name))
        .map(|it| entry(it, &mut is_visible))
        .collect();
    match (sort, descending) {
        (Some(GroupOrder::Lag), Some(false)) => groups.sort_by_key(|group| (group.lag.is_none(), group.lag)),
        (Some(GroupOrder::Lag), _) => groups.sort_by_key(|group| Reverse(group.lag)),
        (_, Some(true)) => groups.reverse(),
        (_, _) => {}
    }
    let total = groups.len();
    let groups = groups.into_iter().skip(offset.unwrap_or(0) as usize).take(limit).collect();
    Ok(Json(GroupList { groups, total, complete }))
}

/// The groups of all brokers by id, and whether every coordinator has responded.
async fn collect(call: &Call, query: &SummariesQuery) -> (BTreeMap<String, Summary>, bool) {
    let expected = call.server().image().topic(OFFSETS_TOPIC).map_or(0, |topic| topic.partitions.len());
    if expected == 0 {
        return (BTreeMap::new(), true);
    }
    let deadline = Instant::now() + READY_TIMEOUT;
    let (mut groups, mut partitions) = (BTreeMap::new(), BTreeSet::new());
    loop {
        for response in query::send_to_all(&call.services, query).await.into_iter().filter_map(|(_, it)| it) {
            partitions.extend(response.partitions);
            groups.extend(response.groups.into_iter().map(|group| (group.name.clone(), group)));
        }
        let is_complete = partitions.len() >= expected;
        if is_complete || Instant::now() >= deadline {
            return (groups, is_complete);
        }
        tokio::time::sleep(RETRY_BACKOFF * 2).await;
    }
}

fn entry(mut summary: Summary, is_visible: &mut impl FnMut(&String) -> bool) -> GroupListEntry {
    summary.lags.retain(|topic, _| is_visible(topic));
    summary.other_topics.retain(|topic| is_visible(topic));
    let lag = offsets::total_lag(summary.lags.values().copied());
    let topics: BTreeSet<String> = summary.lags.into_keys().chain(summary.other_topics).collect();
    GroupListEntry {
        group: summary.name,
        group_type: summary.group_type,
        state: summary.state,
        members: summary.member_count,
        topic_count: topics.len(),
        topics: topics.into_iter().take(NAMED_TOPICS_MAX).collect(),
        lag,
    }
}
