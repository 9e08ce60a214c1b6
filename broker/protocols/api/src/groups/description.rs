//! `GET /v1/groups/{group}`.

use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::offsets;
use leat_metadata::acl::{Operation, Resource};
use schemars::JsonSchema;
use serde::Serialize;

use super::bounds::{self, ClosedLogs};
use super::coordinator;
use super::request::GroupParameters;
use super::snapshot::{GroupMember, GroupSnapshot, GroupType, Position};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

#[derive(Serialize, JsonSchema)]
pub(super) struct GroupDescription {
    group: String,
    #[serde(rename = "type")]
    group_type: GroupType,
    state: String,
    assignor: Option<String>,
    /// The id of the broker that coordinates the group.
    coordinator: i32,
    /// The sum over the partitions with a committed offset; null if there are none, or the end of
    /// one is unknown.
    lag: Option<i64>,
    members: Vec<GroupMember>,
    /// The partitions that have a committed offset or are assigned.
    partitions: Vec<GroupPartition>,
    /// The topics of those partitions on which the caller may reset the group's offsets.
    resettable_topics: BTreeSet<String>,
    /// Whether the caller has the permission on the group that a reset needs.
    can_reset: bool,
    can_delete: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct GroupPartition {
    topic: String,
    partition: i32,
    /// For a share group, its start offset.
    committed: Option<i64>,
    /// The log start offset; null while the partition has no leader, as are `end` and `lag`.
    start: Option<i64>,
    /// The high watermark.
    end: Option<i64>,
    /// Null without a committed offset.
    lag: Option<i64>,
    /// The ids of the members to which it is assigned. Only in a share group can there be several.
    members: Vec<String>,
}

pub(super) async fn get(call: Call, parameters: GroupParameters, (): ()) -> Result<Json<GroupDescription>, Error> {
    let (coordinator, group) = coordinator::load(&call, &parameters.group).await?;
    let partitions = partitions(&call, &group).await;
    let GroupSnapshot { name: group, group_type, state, assignor, members, .. } = group;
    let lag = total_lag(&partitions);
    let [can_reset, can_delete] =
        [Operation::Read, Operation::Delete].map(|it| call.permits(it, Resource::Group, &group));
    let mut resettable_topics: BTreeSet<String> = partitions.iter().map(|it| it.topic.clone()).collect();
    resettable_topics.retain(|topic| can_reset && call.permits(Operation::Read, Resource::Topic, topic));
    Ok(Json(GroupDescription {
        group,
        group_type,
        state,
        assignor,
        coordinator,
        lag,
        members,
        partitions,
        resettable_topics,
        can_reset,
        can_delete,
    }))
}

pub(super) fn total_lag(partitions: &[GroupPartition]) -> Option<i64> {
    offsets::total_lag(partitions.iter().filter(|it| it.committed.is_some()).map(|it| it.lag))
}

/// Whether an assigned partition may have records of which it is unknown if they were consumed.
pub(super) fn has_unknown_progress(partitions: &[GroupPartition]) -> bool {
    partitions.iter().any(|it| it.committed.is_none() && (it.end.is_none() || it.start != it.end))
}

/// A partition's offsets, and the ids of the members that it is assigned to.
type PositionAndMembers = (Option<Position>, Vec<String>);

pub(super) async fn partitions(call: &Call, group: &GroupSnapshot) -> Vec<GroupPartition> {
    let mut entries: BTreeMap<(&str, i32), PositionAndMembers> =
        group.partitions().map(|(topic, it)| ((topic, it.partition), (Some(it), Vec::new()))).collect();
    for member in &group.members {
        for (topic, indexes) in &member.assignment {
            indexes.iter().for_each(|index| entries.entry((topic, *index)).or_default().1.push(member.id.clone()));
        }
    }
    let bounds = bounds::fetch(&call.services, entries.keys().copied(), ClosedLogs::Open).await;
    let partitions = entries.into_iter().map(|((topic, partition), (position, members))| {
        let bounds = bounds.get(&(topic, partition)).copied();
        GroupPartition {
            topic: topic.to_owned(),
            partition,
            committed: position.map(|position| position.offset),
            start: bounds.map(|bounds| bounds.start),
            end: bounds.map(|bounds| bounds.end),
            lag: position.zip(bounds).map(|(position, bounds)| position.lag(bounds)),
            members,
        }
    });
    partitions.collect()
}
