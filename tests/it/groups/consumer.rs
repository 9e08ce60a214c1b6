//! KIP-848 consumer groups, as their members and administrators see them on the wire.

use std::collections::{BTreeMap, BTreeSet};

use leat_protocol::consumer_protocol::{self, ConsumerProtocolAssignment, ConsumerProtocolTopicPartitions};
use leat_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatTopicPartitions, DescribedConsumerGroup, ListGroupsRequest, OffsetCommitRequest,
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use leat_protocol::{Bytes, ErrorCode, Str, Uuid};

use super::shares::set_group_configs;
use crate::configs::{GROUP, SET, alter_resource};
use crate::harness::{
    Connection, FAST_GROUP_SETTINGS, Member, Partition, Process, Target, create_topic, skip_unless_leat, start,
    supports_kafka_4_4, target, topic_id, unique, wait_until,
};

type PartitionsByTopic = BTreeMap<Uuid, BTreeSet<i32>>;

/// A group member that accepts every assignment at once.
pub(super) struct Consumer {
    pub(super) connection: Connection,
    pub(super) group: Str,
    pub(super) id: Str,
    pub(super) instance_id: Option<Str>,
    pub(super) epoch: i32,
    topics: Vec<Str>,
    pattern: Option<Str>,
    pub(super) assignment: PartitionsByTopic,
}

impl Consumer {
    pub(super) fn of(target: &Target, group: &str, topics: &[&str]) -> Consumer {
        let id = Uuid::new_v4().to_string().into();
        let topics = topics.iter().map(|topic| Str::from(*topic)).collect();
        // This finds the coordinator, which may have to create the offsets topic first.
        let connection = Member::of(target, group).connection;
        Consumer {
            connection,
            group: group.into(),
            id,
            instance_id: None,
            epoch: 0,
            topics,
            pattern: None,
            assignment: PartitionsByTopic::new(),
        }
    }

    /// The initial heartbeat. Later heartbeats omit unchanged fields.
    pub(super) fn join_request(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            rebalance_timeout_ms: 30_000,
            instance_id: self.instance_id.clone(),
            subscribed_topic_names: self.pattern.is_none().then(|| self.topics.clone()),
            subscribed_topic_regex: self.pattern.clone(),
            topic_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    pub(super) fn call(&mut self, request: &ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        wait_until("the coordinator has loaded", || {
            let response = self.connection.call(1, request);
            let is_loading =
                [ErrorCode::NOT_COORDINATOR, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS].contains(&response.error_code);
            (!is_loading).then_some(response)
        })
    }

    pub(super) fn heartbeat(&mut self) {
        let owned = self.assignment.iter().map(|(topic_id, assigned)| ConsumerGroupHeartbeatTopicPartitions {
            topic_id: *topic_id,
            partitions: assigned.iter().copied().collect(),
        });
        let request = match self.epoch {
            0 => self.join_request(),
            member_epoch => ConsumerGroupHeartbeatRequest {
                group_id: self.group.clone(),
                member_id: self.id.clone(),
                member_epoch,
                topic_partitions: Some(owned.collect()),
                ..ConsumerGroupHeartbeatRequest::default()
            },
        };
        let response = self.call(&request);
        assert_eq!(
            (response.error_code, response.member_id.as_ref()),
            (ErrorCode::NONE, Some(&self.id)),
            "{response:?}"
        );
        assert!(response.heartbeat_interval_ms > 0);
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let assigned = assignment.topic_partitions.into_iter();
            self.assignment = assigned.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect();
        }
    }

    pub(super) fn describe(&mut self) -> DescribedConsumerGroup {
        let request = ConsumerGroupDescribeRequest { group_ids: vec![self.group.clone()], ..Default::default() };
        self.connection.call(1, &request).groups.remove(0)
    }

    pub(super) fn partition_count(&self) -> usize {
        self.assignment.values().map(BTreeSet::len).sum()
    }

    pub(super) fn leave(&mut self) {
        let (group_id, member_id) = (self.group.clone(), self.id.clone());
        let request = ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() };
        let response = self.call(&request);
        assert_eq!((response.error_code, response.member_epoch), (ErrorCode::NONE, -1));
    }

    pub(super) fn commit(&mut self, topic: &str, partition_index: i32, epoch: i32) -> ErrorCode {
        let partition = OffsetCommitRequestPartition {
            partition_index,
            committed_offset: 5,
            ..OffsetCommitRequestPartition::default()
        };
        let topic = OffsetCommitRequestTopic { name: topic.into(), partitions: vec![partition], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: epoch,
            member_id: self.id.clone(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        self.connection.call(9, &request).topics[0].partitions[0].error_code
    }
}

/// Sends heartbeats until the members' partition counts, in ascending order, are `expected_counts`.
/// Asserts that no partition ever has two owners.
pub(super) fn heartbeat_until_stable(members: &mut [&mut Consumer], expected_counts: &[usize]) {
    wait_until(&format!("the partition counts are {expected_counts:?}"), || {
        members.iter_mut().for_each(|member| member.heartbeat());
        let mut owned = BTreeSet::new();
        for (topic, owned_partitions) in members.iter().flat_map(|member| &member.assignment) {
            assert!(
                owned_partitions.iter().all(|partition| owned.insert((*topic, *partition))),
                "a partition has two owners"
            );
        }
        let mut actual: Vec<usize> = members.iter().map(|member| member.partition_count()).collect();
        actual.sort_unstable();
        (actual == expected_counts).then_some(()).ok_or(actual)
    });
}

#[test]
fn members_share_a_topic_and_rebalance_incrementally() {
    let topic = unique("newer-shared");
    assert_eq!(create_topic(&mut target().connect(), &topic, 4, &[]).error_code, ErrorCode::NONE);
    let mut one = Consumer::of(target(), &unique("newer"), &[&topic]);
    heartbeat_until_stable(&mut [&mut one], &[4]);
    let mut two = Consumer::of(target(), &one.group.clone(), &[&topic]);
    heartbeat_until_stable(&mut [&mut one, &mut two], &[2, 2]);
    let retained = one.assignment.clone();
    let partition = *one.assignment.values().next().unwrap().first().unwrap();
    let epoch = one.epoch;
    assert_eq!(one.commit(&topic, partition, epoch), ErrorCode::NONE);
    assert_eq!(one.commit(&topic, partition, epoch + 9), ErrorCode::STALE_MEMBER_EPOCH);

    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![one.group.clone()], include_authorized_operations: true };
    let described = one.connection.call(1, &request).groups.remove(0);
    assert_eq!(
        (described.error_code, &*described.group_state, &*described.assignor_name),
        (ErrorCode::NONE, "Stable", "uniform")
    );
    assert_eq!((described.group_epoch, described.assignment_epoch, described.members.len()), (epoch, epoch, 2));
    assert!(
        described.members.iter().all(|member| member.assignment == member.target_assignment && member.member_type == 1)
    );
    let request = ListGroupsRequest { types_filter: vec!["consumer".into()], ..ListGroupsRequest::default() };
    let listed = one.connection.call(5, &request).groups.into_iter().find(|group| group.group_id == one.group).unwrap();
    assert_eq!((&*listed.group_state, &*listed.protocol_type), ("Stable", "consumer"));
    assert!(listed.group_type.eq_ignore_ascii_case("consumer"));

    two.leave();
    heartbeat_until_stable(&mut [&mut one], &[4]);
    assert!(retained.iter().all(|(topic, partition)| partition.is_subset(&one.assignment[topic])));
    one.leave();
}

/// The number of partitions in a classic member's assignment.
pub(super) fn assigned_partition_count(bytes: &Bytes) -> usize {
    let assignment: ConsumerProtocolAssignment = consumer_protocol::read(bytes.clone()).unwrap();
    assignment.assigned_partitions.iter().map(|topic| topic.partitions.len()).sum()
}

#[test]
fn a_group_migrates_online_between_classic_and_consumer_protocols() {
    let topic = unique("newer-moved");
    assert_eq!(create_topic(&mut target().connect(), &topic, 4, &[]).error_code, ErrorCode::NONE);
    let mut classic_member = Member::of(target(), &unique("newer"));
    classic_member.topics = vec![topic.as_str().into()];
    classic_member.join();
    let full_assignment =
        ConsumerProtocolTopicPartitions { topic: topic.as_str().into(), partitions: vec![0, 1, 2, 3] };
    let full_assignment = ConsumerProtocolAssignment { assigned_partitions: vec![full_assignment], user_data: None };
    let full_assignment = Box::leak(consumer_protocol::write(&full_assignment, 3).unwrap().to_vec().into_boxed_slice());
    let id = classic_member.id.clone();
    assert_eq!(assigned_partition_count(&classic_member.sync(&[(&id, full_assignment)]).assignment), 4);

    // A member that uses the consumer protocol joins.
    let mut consumer_member = Consumer::of(target(), &classic_member.group.clone(), &[&topic]);
    consumer_member.heartbeat();
    assert_eq!(consumer_member.partition_count(), 0);
    // The classic member revokes everything before it rejoins, as its eager assignor requires. The
    // broker may compute the new assignment only on a later heartbeat of the new member, and make
    // the classic one rejoin again.
    wait_until("the old member's share", || {
        consumer_member.heartbeat();
        if classic_member.heartbeat() != ErrorCode::REBALANCE_IN_PROGRESS {
            return false;
        }
        let joined = classic_member.join();
        assert_eq!((&*joined.leader, joined.protocol_name.as_deref()), ("", Some("range")));
        assigned_partition_count(&classic_member.sync(&[]).assignment) == 2
    });
    heartbeat_until_stable(&mut [&mut consumer_member], &[2]);
    assert_eq!(classic_member.heartbeat(), ErrorCode::NONE);

    // When the new member leaves, the classic leader assigns again.
    consumer_member.leave();
    wait_until("a rebalance", || classic_member.heartbeat() == ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(classic_member.join().leader, classic_member.id);
    assert_eq!(assigned_partition_count(&classic_member.sync(&[(&id, full_assignment)]).assignment), 4);
    assert_eq!((classic_member.heartbeat(), classic_member.leave()), (ErrorCode::NONE, ErrorCode::NONE));
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let topic = unique("newer-wrong");
    assert_eq!(create_topic(&mut target().connect(), &topic, 1, &[]).error_code, ErrorCode::NONE);
    let mut one = Consumer::of(target(), &unique("newer"), &[&topic]);
    heartbeat_until_stable(&mut [&mut one], &[1]);
    let join = one.join_request();
    let cases = [
        ("no group", ConsumerGroupHeartbeatRequest { group_id: "".into(), ..join.clone() }, ErrorCode::INVALID_REQUEST),
        (
            "no timeout",
            ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        (
            "no topics",
            ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..join.clone() },
            ErrorCode::INVALID_REQUEST,
        ),
        ("no epoch", ConsumerGroupHeartbeatRequest { member_epoch: -5, ..join.clone() }, ErrorCode::INVALID_REQUEST),
        (
            "an unknown assignor",
            ConsumerGroupHeartbeatRequest { server_assignor: Some("best".into()), ..join.clone() },
            ErrorCode::UNSUPPORTED_ASSIGNOR,
        ),
        (
            "a bad expression",
            ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("a(".into()), ..join.clone() },
            ErrorCode::INVALID_REGULAR_EXPRESSION,
        ),
        (
            "an expression with unbalanced parentheses",
            ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("a)|(b".into()), ..join.clone() },
            ErrorCode::INVALID_REGULAR_EXPRESSION,
        ),
        (
            "an unknown member",
            ConsumerGroupHeartbeatRequest { member_id: "stranger".into(), member_epoch: 1, ..join.clone() },
            ErrorCode::UNKNOWN_MEMBER_ID,
        ),
        (
            "a later epoch",
            ConsumerGroupHeartbeatRequest { member_epoch: 99, ..join.clone() },
            ErrorCode::FENCED_MEMBER_EPOCH,
        ),
    ];
    for (description, request, code) in cases {
        assert_eq!(one.call(&request).error_code, code, "{description}");
    }
    one.leave();
}

#[test]
fn members_survive_kill_9() {
    if skip_unless_leat("members_survive_kill_9") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    let start = || {
        Process::start(
            &data_dir,
            "127.0.0.1:0",
            &FAST_GROUP_SETTINGS.map(|(key, value)| format!("{key}={value}")).each_ref().map(String::as_str),
        )
    };
    let process = start();
    assert_eq!(create_topic(&mut process.target.connect(), "read", 6, &[]).error_code, ErrorCode::NONE);
    let (mut one, mut two) =
        (Consumer::of(&process.target, "g", &["read"]), Consumer::of(&process.target, "g", &["read"]));
    heartbeat_until_stable(&mut [&mut one, &mut two], &[3, 3]);
    let before = (one.epoch, one.assignment.clone(), two.epoch, two.assignment.clone());
    process.kill();
    let process = start();
    (one.connection, two.connection) = (Member::of(&process.target, "g").connection, process.target.connect());
    for _ in 0..3 {
        one.heartbeat();
        two.heartbeat();
    }
    assert_eq!((one.epoch, one.assignment.clone(), two.epoch, two.assignment.clone()), before);
    two.leave();
    heartbeat_until_stable(&mut [&mut one], &[6]);
}

#[test]
fn a_full_heartbeat_with_only_a_regular_expression_gets_the_assignment_again() {
    let topic = Partition::new("pattern").topic;
    let mut member = Consumer::of(target(), &unique("pattern"), &[]);
    member.pattern = Some(topic.to_string().into());
    heartbeat_until_stable(&mut [&mut member], &[1]);
    let full = ConsumerGroupHeartbeatRequest { member_epoch: member.epoch, ..member.join_request() };
    let assignment = member.call(&full).assignment.expect("an assignment");
    assert_eq!(assignment.topic_partitions[0].partitions, [0]);
}

#[test]
fn a_regular_expression_matches_internal_topics() {
    let mut member = Consumer::of(target(), &unique("internal"), &[]);
    member.pattern = Some("__consumer_.*".into());
    let offsets_topic = topic_id(&mut member.connection, "__consumer_offsets");
    wait_until("an assignment", || {
        member.heartbeat();
        member.assignment.contains_key(&offsets_topic)
    });
    member.leave();
}

#[test]
fn a_new_preferred_assignor_takes_effect_at_once() {
    if !supports_kafka_4_4() {
        leat_tests::skip::not_applicable(format_args!("before Kafka 4.4, a new assignor starts no rebalance"));
        return;
    }
    let topic = Partition::new("assignor").topic;
    let mut member = Consumer::of(target(), &unique("assignor"), &[&topic]);
    heartbeat_until_stable(&mut [&mut member], &[1]);
    let (member_epoch, server_assignor) = (member.epoch, Some("range".into()));
    let request = ConsumerGroupHeartbeatRequest { member_epoch, server_assignor, ..member.join_request() };
    assert_eq!(member.call(&request).error_code, ErrorCode::NONE);
    let described = member.describe();
    assert!(&*described.assignor_name == "range" && described.group_epoch > member_epoch, "{described:?}");
}

#[test]
fn a_group_sets_its_heartbeat_interval_within_the_brokers_limits() {
    let topic = Partition::new("interval").topic;
    let mut member = Consumer::of(target(), &unique("interval"), &[&topic]);
    heartbeat_until_stable(&mut [&mut member], &[1]);
    let (group_id, member_id, member_epoch) = (member.group.clone(), member.id.clone(), member.epoch);
    let unchanged = ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, ..Default::default() };
    assert_ne!(member.call(&unchanged).heartbeat_interval_ms, 7_000);
    let configs = [("consumer.heartbeat.interval.ms", "7000"), ("consumer.session.timeout.ms", "50000")];
    set_group_configs(&mut target().connect(), &member.group, &configs);
    wait_until("the group's interval", || member.call(&unchanged).heartbeat_interval_ms == 7_000);
    assert_eq!(member.call(&unchanged).heartbeat_interval_ms, 7_000);
    for (name, too_long) in [("consumer.heartbeat.interval.ms", "16000"), ("consumer.session.timeout.ms", "61000")] {
        let code = alter_resource(&mut member.connection, GROUP, &member.group, SET, name, Some(too_long));
        assert_eq!(code, ErrorCode::INVALID_CONFIG, "{name}");
    }
}

#[test]
fn a_groups_session_timeout_applies_before_and_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [
        ("group.consumer.session.timeout.ms", "3600000"),
        ("group.consumer.min.session.timeout.ms", "100"),
        ("group.consumer.min.heartbeat.interval.ms", "10"),
    ];
    let short = [("consumer.heartbeat.interval.ms", "50"), ("consumer.session.timeout.ms", "200")];
    let is_empty = |target: &Target, group| &*Consumer::of(target, group, &[]).describe().group_state == "Empty";
    let broker = start(directory.path(), &settings).unwrap();
    let (target, mut admin) = (Target::of(&broker), Target::of(&broker).connect());
    let below_the_interval =
        alter_resource(&mut admin, GROUP, "running", SET, "consumer.session.timeout.ms", Some("200"));
    assert_eq!(below_the_interval, ErrorCode::INVALID_CONFIG);
    set_group_configs(&mut admin, "running", &short);
    for group in ["running", "reloaded", "default"] {
        Consumer::of(&target, group, &["t"]).heartbeat();
    }
    wait_until("the member to expire", || is_empty(&target, "running"));
    set_group_configs(&mut admin, "reloaded", &short);
    drop(broker);
    let broker = start(directory.path(), &settings).unwrap();
    wait_until("the reloaded member to expire", || is_empty(&Target::of(&broker), "reloaded"));
    assert!(!is_empty(&Target::of(&broker), "default"));
}
