//! Kafka Streams groups (KIP-1071), as their instances and administrators see them on the wire.

use std::collections::{BTreeMap, BTreeSet};

use leat_protocol::messages::{
    DeleteGroupsRequest, ListGroupsRequest, OffsetCommitRequest, OffsetCommitRequestPartition,
    OffsetCommitRequestTopic, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsKeyValue, StreamsSubtopology, StreamsTaskIds, StreamsTopicInfo, StreamsTopology,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::harness::{Connection, Member, create_topic, describe_topic, target, unique, wait_until};

type Tasks = BTreeSet<(Str, i32)>;

const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const MISSING_INTERNAL_TOPICS: i8 = 3;

/// An instance of a word count application, as its group sees it.
pub(super) struct Instance {
    connection: Connection,
    group: Str,
    pub(super) id: Str,
    pub(super) epoch: i32,
    source_topic: Str,
    active_tasks: Tasks,
}

fn tasks(ids: &[StreamsTaskIds]) -> Tasks {
    let tasks_of_subtopology = |ids: &StreamsTaskIds| {
        ids.partitions.iter().map(|partition| (ids.subtopology_id.clone(), *partition)).collect::<Vec<_>>()
    };
    ids.iter().flat_map(tasks_of_subtopology).collect()
}

impl Instance {
    pub(super) fn of(group: &str, source_topic: &str) -> Instance {
        let connection = Member::of(target(), group).connection;
        let id = Uuid::new_v4().to_string().into();
        Instance {
            connection,
            group: group.into(),
            id,
            epoch: 0,
            source_topic: source_topic.into(),
            active_tasks: Tasks::new(),
        }
    }

    fn internal_topic(&self, suffix: &str) -> Str {
        format!("{}-{suffix}", self.group).into()
    }

    fn topology(&self) -> StreamsTopology {
        let topic = |name: Str, key: &str, value: &str| StreamsTopicInfo {
            name,
            topic_configs: vec![StreamsKeyValue { key: key.into(), value: value.into() }],
            ..StreamsTopicInfo::default()
        };
        let repartition_topic = self.internal_topic("words-repartition");
        let split_lines = StreamsSubtopology {
            subtopology_id: "0".into(),
            source_topics: vec![self.source_topic.clone()],
            repartition_sink_topics: vec![repartition_topic.clone()],
            ..StreamsSubtopology::default()
        };
        let count_words = StreamsSubtopology {
            subtopology_id: "1".into(),
            repartition_source_topics: vec![topic(repartition_topic, "cleanup.policy", "delete")],
            state_changelog_topics: vec![topic(self.internal_topic("counts-changelog"), "cleanup.policy", "compact")],
            ..StreamsSubtopology::default()
        };
        StreamsTopology { epoch: 0, subtopologies: vec![split_lines, count_words] }
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let is_joining = self.epoch == 0;
        let mut partitions_by_subtopology: BTreeMap<&Str, Vec<i32>> = BTreeMap::new();
        self.active_tasks.iter().for_each(|(subtopology, partition)| {
            partitions_by_subtopology.entry(subtopology).or_default().push(*partition)
        });
        let ids = partitions_by_subtopology.into_iter();
        let ids = ids.map(|(id, partitions)| StreamsTaskIds { subtopology_id: id.clone(), partitions }).collect();
        StreamsGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_joining { 30_000 } else { -1 },
            topology: is_joining.then(|| self.topology()),
            active_tasks: Some(ids),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: is_joining.then(|| self.id.clone()),
            client_tags: is_joining.then(Vec::new),
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    fn call(&mut self, request: &StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
        wait_until("the coordinator has loaded", || {
            let response = self.connection.call(0, request);
            let retriable = [ErrorCode::NOT_COORDINATOR, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS];
            (!retriable.contains(&response.error_code)).then_some(response)
        })
    }

    /// Sends a heartbeat and returns the status codes.
    pub(super) fn heartbeat(&mut self) -> Vec<i8> {
        let response = self.call(&self.request());
        assert_eq!((response.error_code, &response.member_id), (ErrorCode::NONE, &self.id), "{response:?}");
        self.epoch = response.member_epoch;
        self.active_tasks =
            response.active_tasks.as_deref().map_or_else(|| std::mem::take(&mut self.active_tasks), tasks);
        response.status.iter().flatten().map(|status| status.status_code).collect()
    }

    pub(super) fn leave(&mut self) {
        let (group_id, member_id) = (self.group.clone(), self.id.clone());
        let request = StreamsGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() };
        let response = self.call(&request);
        assert_eq!((response.error_code, response.member_epoch), (ErrorCode::NONE, -1));
    }

    fn commit(&mut self, epoch: i32) -> ErrorCode {
        let partition = OffsetCommitRequestPartition { committed_offset: 5, ..OffsetCommitRequestPartition::default() };
        let topic = OffsetCommitRequestTopic {
            name: self.source_topic.clone(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: epoch,
            member_id: self.id.clone(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        self.connection.call(9, &request).topics[0].partitions[0].error_code
    }

    fn delete_group(&mut self) -> ErrorCode {
        let request = DeleteGroupsRequest { groups_names: vec![self.group.clone()] };
        self.connection.call(2, &request).results[0].error_code
    }
}

/// Sends heartbeats until the instances' task counts, in ascending order, are `expected_counts`.
/// Asserts that no task is ever active on two instances.
fn heartbeat_until_stable(instances: &mut [&mut Instance], expected_counts: &[usize]) {
    wait_until("the tasks", || {
        instances.iter_mut().for_each(|instance| drop(instance.heartbeat()));
        let mut running_tasks = BTreeSet::new();
        assert!(
            instances.iter().flat_map(|instance| &instance.active_tasks).all(|task| running_tasks.insert(task.clone())),
            "a task runs twice"
        );
        let mut actual: Vec<usize> = instances.iter().map(|instance| instance.active_tasks.len()).collect();
        actual.sort_unstable();
        actual == expected_counts
    });
}

#[test]
fn instances_share_tasks_and_the_broker_creates_internal_topics() {
    let source_topic = unique("streams-lines");
    let mut one = Instance::of(&unique("streams"), &source_topic);
    assert!(one.heartbeat().contains(&MISSING_SOURCE_TOPICS));
    assert_eq!(create_topic(&mut target().connect(), &source_topic, 3, &[]).error_code, ErrorCode::NONE);
    let mut status_codes = BTreeSet::new();
    wait_until("the application's topics", || {
        status_codes.extend(one.heartbeat());
        status_codes.contains(&MISSING_INTERNAL_TOPICS)
    });
    heartbeat_until_stable(&mut [&mut one], &[6]);
    for topic in [one.internal_topic("words-repartition"), one.internal_topic("counts-changelog")] {
        assert_eq!(describe_topic(&mut one.connection, &topic).partitions.len(), 3, "{topic}");
    }
    let mut two = Instance::of(&one.group.clone(), &source_topic);
    heartbeat_until_stable(&mut [&mut one, &mut two], &[3, 3]);

    let epoch = one.epoch;
    assert_eq!(one.commit(epoch), ErrorCode::NONE);
    assert_eq!(one.commit(epoch + 9), ErrorCode::STALE_MEMBER_EPOCH);
    let request = StreamsGroupDescribeRequest { group_ids: vec![one.group.clone()], ..Default::default() };
    let mut described = one.connection.call(0, &request).groups.remove(0);
    assert_eq!((described.error_code, &*described.group_state), (ErrorCode::NONE, "Stable"));
    assert_eq!((described.group_epoch, described.assignment_epoch, described.members.len()), (epoch, epoch, 2));
    assert!(
        described.members.iter().all(|member| member.assignment.active_tasks == member.target_assignment.active_tasks)
    );
    let topology = described.topology.take().unwrap();
    let subtopologies = topology.subtopologies.unwrap();
    assert_eq!((topology.epoch, subtopologies.len(), subtopologies[1].state_changelog_topics[0].partitions), (0, 2, 3));
    let request = ListGroupsRequest { types_filter: vec!["streams".into()], ..ListGroupsRequest::default() };
    let listed = one.connection.call(5, &request).groups.into_iter().find(|group| group.group_id == one.group).unwrap();
    assert_eq!((&*listed.group_state, &*listed.protocol_type), ("Stable", "streams"));
    assert!(listed.group_type.eq_ignore_ascii_case("streams"));

    assert_eq!(one.delete_group(), ErrorCode::NON_EMPTY_GROUP);
    two.leave();
    heartbeat_until_stable(&mut [&mut one], &[6]);
    one.leave();
    assert_eq!(one.delete_group(), ErrorCode::NONE);
    assert_eq!(one.delete_group(), ErrorCode::GROUP_ID_NOT_FOUND);
}

#[test]
fn invalid_streams_heartbeats_are_rejected() {
    let source_topic = unique("streams-lines");
    assert_eq!(create_topic(&mut target().connect(), &source_topic, 2, &[]).error_code, ErrorCode::NONE);
    let mut one = Instance::of(&unique("streams"), &source_topic);
    heartbeat_until_stable(&mut [&mut one], &[4]);
    let join = StreamsGroupHeartbeatRequest {
        member_id: "new".into(),
        ..Instance::of(&one.group.clone(), &source_topic).request()
    };
    let non_member_heartbeat = StreamsGroupHeartbeatRequest { topology: None, member_epoch: 1, ..join.clone() };
    let mut different_topology = one.topology();
    different_topology.subtopologies.truncate(1);
    let mut sized_changelog_topology = one.topology();
    sized_changelog_topology.subtopologies[1].state_changelog_topics[0].partitions = 3;
    let member_heartbeat = StreamsGroupHeartbeatRequest { member_id: one.id.clone(), ..non_member_heartbeat.clone() };
    let ids = vec![StreamsTaskIds { subtopology_id: "0".into(), partitions: vec![0] }];
    let cases = [
        ("no group", StreamsGroupHeartbeatRequest { group_id: "".into(), ..join.clone() }, ErrorCode::INVALID_REQUEST),
        (
            "no member",
            StreamsGroupHeartbeatRequest { member_id: "".into(), ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        ("no topology", StreamsGroupHeartbeatRequest { topology: None, ..join.clone() }, ErrorCode::INVALID_REQUEST),
        (
            "no timeout",
            StreamsGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        (
            "tasks in the initial heartbeat",
            StreamsGroupHeartbeatRequest { active_tasks: Some(ids), ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        (
            "one role",
            StreamsGroupHeartbeatRequest { standby_tasks: None, ..member_heartbeat.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        (
            "a late topology",
            StreamsGroupHeartbeatRequest { member_epoch: 1, ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        (
            "another application",
            StreamsGroupHeartbeatRequest { topology: Some(different_topology), ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        (
            "a changelog with a partition count",
            StreamsGroupHeartbeatRequest { topology: Some(sized_changelog_topology), ..join.clone() },
            ErrorCode::STREAMS_INVALID_TOPOLOGY,
        ),
        ("an unknown member", non_member_heartbeat.clone(), ErrorCode::UNKNOWN_MEMBER_ID),
        (
            "a later epoch",
            StreamsGroupHeartbeatRequest { member_epoch: 99, ..member_heartbeat },
            ErrorCode::FENCED_MEMBER_EPOCH,
        ),
        (
            "no such group",
            StreamsGroupHeartbeatRequest { group_id: unique("none").into(), ..non_member_heartbeat },
            ErrorCode::GROUP_ID_NOT_FOUND,
        ),
    ];
    for (description, request, code) in cases {
        assert_eq!(one.call(&request).error_code, code, "{description}");
    }
    one.leave();
}

#[test]
fn wrong_partition_counts_prevent_task_assignment() {
    let source_topic = unique("streams-lines");
    let mut one = Instance::of(&unique("streams"), &source_topic);
    let mut connection = target().connect();
    for (name, partitions) in [
        (&*source_topic, 2),
        (&*one.internal_topic("words-repartition"), 2),
        (&*one.internal_topic("counts-changelog"), 5),
    ] {
        assert_eq!(create_topic(&mut connection, name, partitions, &[]).error_code, ErrorCode::NONE);
    }
    // The coordinator may learn of the last topic slightly later.
    wait_until("the status", || one.heartbeat().contains(&INCORRECTLY_PARTITIONED_TOPICS));
    assert!(one.active_tasks.is_empty());
    one.leave();
}
