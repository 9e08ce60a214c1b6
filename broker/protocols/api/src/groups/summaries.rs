//! The groups that this broker coordinates, with their lag by topic.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use leat_cluster_api::offsets;
use leat_coordinator::groups::{Groups, OFFSETS_TOPIC};
use leat_node::partition::State;
use serde::{Deserialize, Serialize};

use super::bounds::{self, BoundsMap, ClosedLogs};
use super::coordinator;
use super::snapshot::{GroupSnapshot, GroupType, Position};
use crate::query::Query;
use crate::services::Services;

#[derive(Serialize, Deserialize)]
pub(crate) struct SummariesQuery {
    /// Lowercase text that the group id must contain.
    pub(super) search: String,
    /// Ignores all other topics, and the groups that do not read this one.
    pub(super) topic: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Summaries {
    /// The partitions of the offsets topic whose groups are included.
    pub(super) partitions: Vec<usize>,
    pub(super) groups: Vec<Summary>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) name: String,
    pub(super) group_type: GroupType,
    pub(super) state: String,
    pub(super) member_count: usize,
    /// For each topic with committed offsets; `None` if an end offset is unknown.
    pub(super) lags: BTreeMap<String, Option<i64>>,
    /// The topics that are assigned to members but have no committed offsets.
    pub(super) other_topics: Vec<String>,
}

impl Query for SummariesQuery {
    const NAME: &str = "summaries";
    type Response = Summaries;

    async fn run(&self, services: &Services) -> Summaries {
        self.collect(services, ClosedLogs::Open).await
    }
}

impl SummariesQuery {
    /// [`ClosedLogs::Skip`] is for sampling, and also omits `other_topics`.
    pub(super) async fn collect(&self, services: &Services, closed_logs: ClosedLogs) -> Summaries {
        let (image, is_sampling) = (services.server.image(), closed_logs == ClosedLogs::Skip);
        let local = image.topic(OFFSETS_TOPIC).and_then(|topic| services.server.partitions.topic(topic.id));
        let Some(local) = local else { return Summaries::default() };
        let queried = (0..local.len()).filter(|index| {
            local[*index].as_ref().is_some_and(|it| !is_sampling || (it.state() == State::Open && it.is_ready_leader()))
        });
        let responses = queried.map(async |index| {
            let (image, search) = (image.clone(), self.search.clone());
            let read = move |groups: &Groups| {
                let names = groups.all().filter(|(name, _)| search.is_empty() || name.to_lowercase().contains(&search));
                names.filter_map(|(name, _)| GroupSnapshot::new(groups, name, &image, !is_sampling)).collect::<Vec<_>>()
            };
            Some((index, coordinator::inspect(services, index, read).await?))
        });
        let (partitions, groups): (Vec<_>, Vec<_>) = join_all(responses).await.into_iter().flatten().unzip();
        let mut groups: Vec<GroupSnapshot> = groups.into_iter().flatten().collect();
        if let Some(topic) = &self.topic {
            groups.iter_mut().for_each(|group| group.retain_topics(|name| name == topic));
            groups.retain(|it| !it.positions.is_empty() || it.members.iter().any(|it| !it.assignment.is_empty()));
        }
        let read = groups.iter().flat_map(GroupSnapshot::partitions).map(|(topic, it)| (topic, it.partition));
        let bounds = bounds::fetch(services, read, closed_logs).await;
        Summaries { partitions, groups: groups.iter().map(|group| summarize(group, &bounds)).collect() }
    }
}

fn summarize(group: &GroupSnapshot, bounds: &BoundsMap<'_>) -> Summary {
    let lags = group.positions.iter().map(|(topic, positions)| {
        let lag = |position: &Position| Some(position.lag(*bounds.get(&(topic.as_str(), position.partition))?));
        (topic.clone(), offsets::total_lag(positions.iter().map(lag)))
    });
    let assigned = group.members.iter().flat_map(|member| member.assignment.keys());
    let mut other_topics: Vec<_> = assigned.filter(|topic| !group.positions.contains_key(*topic)).cloned().collect();
    other_topics.sort_unstable();
    other_topics.dedup();
    Summary {
        name: group.name.clone(),
        group_type: group.group_type,
        state: group.state.clone(),
        member_count: group.member_count,
        lags: lags.collect(),
        other_topics,
    }
}
