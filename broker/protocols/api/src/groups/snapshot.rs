//! A copy of a coordinator's state of one group, in the same form for every group type.

use std::collections::BTreeMap;

use leat_cluster_api::offsets::lag;
use leat_coordinator::groups::{
    Groups, Membership, Partitions, StreamsGroup, describe_share_offsets, describe_streams_group,
};
use leat_metadata::Image;
use leat_protocol::Str;
use leat_protocol::consumer_protocol::{self, ConsumerProtocolAssignment};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bounds::Bounds;

#[derive(Serialize, Deserialize)]
pub(crate) struct GroupSnapshot {
    pub(super) name: String,
    pub(super) group_type: GroupType,
    pub(super) state: String,
    pub(super) assignor: Option<String>,
    pub(super) member_count: usize,
    /// Empty unless requested.
    pub(super) members: Vec<GroupMember>,
    /// By topic, for the partitions that exist.
    pub(super) positions: BTreeMap<String, Vec<Position>>,
}

/// The group's protocol. A group that only commits offsets is `classic`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct GroupMember {
    pub(super) id: String,
    /// The `group.instance.id` of a static member.
    instance_id: Option<String>,
    client_id: String,
    host: String,
    /// The assigned partitions by topic. In a streams group, the inputs of the active tasks.
    pub(super) assignment: Assignment,
}

type Assignment = BTreeMap<String, Vec<i32>>;

/// A group's progress in one partition.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) partition: i32,
    /// The committed offset, or a share group's start offset.
    pub(super) offset: i64,
    /// The number of later records that a share group has finished.
    finished: i64,
}

impl Position {
    pub(super) fn lag(self, bounds: Bounds) -> i64 {
        lag(self.offset, bounds.end, self.finished)
    }
}

impl GroupSnapshot {
    pub(super) fn new(groups: &Groups, name: &str, image: &Image, with_members: bool) -> Option<GroupSnapshot> {
        let membership = groups.group(name)?;
        let (group_type, state, assignor, member_count) = match membership {
            Membership::Classic(it) => {
                (GroupType::Classic, it.state().name(), it.protocol().map(|name| &**name), it.members().count())
            }
            Membership::Consumer(it) => {
                (GroupType::Consumer, it.state().name(), Some(it.assignor()), it.members().count())
            }
            Membership::Share(it) => (GroupType::Share, it.state_name(), None, it.members().count()),
            Membership::Streams(it) => (GroupType::Streams, it.state_name(), None, it.members().count()),
        };
        let mut members = if with_members { members(membership, image) } else { Vec::new() };
        members.sort_by(|a, b| a.id.cmp(&b.id));
        Some(GroupSnapshot {
            name: name.to_owned(),
            group_type,
            state: state.to_owned(),
            assignor: assignor.filter(|_| member_count > 0).map(str::to_owned),
            member_count,
            members,
            positions: positions(groups, name, image),
        })
    }

    pub(super) fn retain_topics(&mut self, mut keep: impl FnMut(&str) -> bool) {
        self.positions.retain(|topic, _| keep(topic));
        self.members.iter_mut().for_each(|member| member.assignment.retain(|topic, _| keep(topic)));
    }

    /// The partitions in which the group has a position.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, Position)> {
        self.positions.iter().flat_map(|(topic, positions)| positions.iter().map(move |it| (topic.as_str(), *it)))
    }
}

fn exists(image: &Image, topic: &str, partition: i32) -> bool {
    image.topic(topic).is_some_and(|topic| topic.partition(partition).is_some())
}

fn positions(groups: &Groups, name: &str, image: &Image) -> BTreeMap<String, Vec<Position>> {
    let mut positions: BTreeMap<String, Vec<Position>> = BTreeMap::new();
    let mut add = |topic: &str, position: Position| {
        if position.offset >= 0 && exists(image, topic, position.partition) {
            positions.entry(topic.to_owned()).or_default().push(position);
        }
    };
    if let Some(group) = groups.share(name) {
        for topic in describe_share_offsets(Some(group), None, image) {
            for it in &topic.partitions {
                let (partition, offset, finished) = (it.partition_index, it.start_offset, it.lag.max(0));
                add(&topic.topic_name, Position { partition, offset, finished });
            }
        }
    } else if let Some(offsets) = groups.offsets(name) {
        for (topic, partition, value) in offsets.committed() {
            add(topic, Position { partition, offset: value.offset, finished: 0 });
        }
    }
    positions
}

fn members(membership: &Membership, image: &Image) -> Vec<GroupMember> {
    let by_name = |partitions: &Partitions| {
        let topics = partitions.iter().filter_map(|(id, indexes)| Some((image.topic_by_id(*id)?, indexes)));
        topics.map(|(topic, indexes)| (topic.name.to_string(), indexes.iter().copied().collect())).collect()
    };
    match membership {
        Membership::Classic(group) => {
            // The assignments of other protocols, such as Kafka Connect's, are opaque.
            let is_consumer = group.protocol_type().is_some_and(|name| &**name == "consumer");
            let members = group.members().map(|(id, it)| {
                let decoded = is_consumer.then(|| consumer_protocol::read(it.assignment.clone()).ok()).flatten();
                let topics = decoded.into_iter().flat_map(|it: ConsumerProtocolAssignment| it.assigned_partitions);
                let partitions =
                    topics.flat_map(|it| it.partitions.into_iter().map(move |index| (it.topic.clone(), index)));
                member(id, it.instance.as_ref(), &it.client_id, &it.client_host, assignment(partitions, image))
            });
            members.collect()
        }
        Membership::Consumer(group) => group
            .members()
            .map(|(id, it)| member(id, it.instance.as_ref(), &it.client_id, &it.client_host, by_name(&it.assigned)))
            .collect(),
        Membership::Share(group) => group
            .members()
            .map(|(id, it)| member(id, None, &it.metadata.client_id, &it.metadata.client_host, by_name(&it.assigned)))
            .collect(),
        Membership::Streams(group) => streams_members(group, image),
    }
}

fn streams_members(group: &StreamsGroup, image: &Image) -> Vec<GroupMember> {
    let described = describe_streams_group(group);
    let subtopologies = described.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let members = described.members.iter().map(|it| {
        let mut partitions = Vec::new();
        for tasks in &it.assignment.active_tasks {
            let Some(subtopology) = subtopologies.iter().find(|it| it.subtopology_id == tasks.subtopology_id) else {
                continue;
            };
            let repartition_topics = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
            for topic in subtopology.source_topics.iter().chain(repartition_topics) {
                partitions.extend(tasks.partitions.iter().map(|index| (topic.clone(), *index)));
            }
        }
        member(&it.member_id, it.instance_id.as_ref(), &it.client_id, &it.client_host, assignment(partitions, image))
    });
    members.collect()
}

fn assignment(partitions: impl IntoIterator<Item = (Str, i32)>, image: &Image) -> Assignment {
    let mut assignment = Assignment::new();
    for (topic, index) in partitions.into_iter().filter(|(topic, index)| exists(image, topic, *index)) {
        assignment.entry(topic.to_string()).or_default().push(index);
    }
    for indexes in assignment.values_mut() {
        indexes.sort_unstable();
        indexes.dedup();
    }
    assignment
}

fn member(id: &str, instance_id: Option<&Str>, client_id: &str, host: &str, assignment: Assignment) -> GroupMember {
    GroupMember {
        id: id.to_owned(),
        instance_id: instance_id.map(ToString::to_string),
        client_id: client_id.to_owned(),
        host: host.trim_start_matches('/').to_owned(),
        assignment,
    }
}
