//! Share groups (KIP-932), as their members and administrators see them on the wire.

use leat_protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use leat_protocol::messages::{
    AcquiredRecords, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, CreatePartitionsRequest, CreatePartitionsTopic, DeleteGroupsRequest,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup, IncrementalAlterConfigsRequest, ListGroupsRequest,
    ShareAcknowledgePartition, ShareAcknowledgeRequest, ShareAcknowledgeTopic, ShareAcknowledgement,
    ShareFetchPartition, ShareFetchRequest, ShareFetchTopic, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, SharePartitionData,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::harness::{
    Connection, EXPIRY_MS, Member, Partition, Process, TIMEOUT_MS, Target, TransactionalProducer, batch, records_of,
    skip_unless_leat, supports_kafka_4_4, target, unique, wait_until,
};

const GAP: i8 = 0;
pub(crate) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
const RENEW: i8 = 4;

const GROUP_RESOURCE_TYPE: i8 = 32;

/// A member that fetches from partition 0 of one topic.
pub(crate) struct ShareMember {
    /// The connection to the coordinator, which is also the partition's leader.
    pub(super) connection: Connection,
    pub(super) group: Str,
    id: Str,
    topic: Str,
    topic_id: Uuid,
    epoch: i32,
    session_epoch: i32,
}

pub(super) fn set_group_configs(connection: &mut Connection, group: &str, configs: &[(&str, &str)]) {
    let configs = configs.iter().map(|(name, value)| AlterableConfig {
        name: (*name).into(),
        value: Some((*value).into()),
        ..AlterableConfig::default()
    });
    let resource = AlterConfigsResource {
        resource_type: GROUP_RESOURCE_TYPE,
        resource_name: group.into(),
        configs: configs.collect(),
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let altered = connection.call(1, &request).responses.remove(0);
    assert_eq!(altered.error_code, ErrorCode::NONE, "{:?}", altered.error_message);
}

impl ShareMember {
    /// A member of a new group that starts at the earliest offset. Waits for its assignment.
    pub(crate) fn new(target: &Target, topic: &Partition, configs: &[(&str, &str)]) -> ShareMember {
        let group = unique("share");
        let mut connection = Member::of(target, &group).connection;
        let reset = Some(("share.auto.offset.reset", "earliest"));
        let reset = reset.filter(|(key, _)| configs.iter().all(|(other, _)| other != key));
        set_group_configs(&mut connection, &group, &reset.iter().chain(configs).copied().collect::<Vec<_>>());
        ShareMember::of(target, &group, &topic.topic)
    }

    fn of(target: &Target, group: &str, topic: &str) -> ShareMember {
        let mut connection = Member::of(target, group).connection;
        let topic_id = crate::harness::topic_id(&mut connection, topic);
        let id = Uuid::new_v4().to_string().into();
        let (group, topic) = (group.into(), topic.into());
        let mut member = ShareMember { connection, group, id, topic, topic_id, epoch: 0, session_epoch: 0 };
        let mut assigned_count = 0;
        wait_until("an assignment", || {
            let assignment = member.heartbeat().assignment;
            assigned_count = assignment.map_or(assigned_count, |assigned| {
                assigned.topic_partitions.iter().map(|assigned| assigned.partitions.len()).sum()
            });
            assigned_count > 0
        });
        member
    }

    pub(crate) fn sibling(&self, target: &Target) -> ShareMember {
        ShareMember::of(target, &self.group, &self.topic)
    }

    fn call_heartbeat(&mut self, member_epoch: i32) -> ShareGroupHeartbeatResponse {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![self.topic.clone()]),
            ..ShareGroupHeartbeatRequest::default()
        };
        wait_until("the coordinator has loaded", || {
            let response = self.connection.call(1, &request);
            let retriable = [ErrorCode::NOT_COORDINATOR, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS];
            (!retriable.contains(&response.error_code)).then_some(response)
        })
    }

    fn heartbeat(&mut self) -> ShareGroupHeartbeatResponse {
        let response = self.call_heartbeat(self.epoch);
        assert_eq!(
            (response.error_code, response.member_id.as_ref()),
            (ErrorCode::NONE, Some(&self.id)),
            "{response:?}"
        );
        self.epoch = response.member_epoch;
        response
    }

    fn fetch_request(&self, max_records: i32) -> ShareFetchRequest {
        let partition = ShareFetchPartition { partition_index: 0, acknowledgement_batches: vec![] };
        let topic = ShareFetchTopic { topic_id: self.topic_id, partitions: vec![partition] };
        ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 300,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records,
            batch_size: max_records,
            share_acquire_mode: 1,
            topics: if self.session_epoch == 0 { vec![topic] } else { vec![] },
            ..ShareFetchRequest::default()
        }
    }

    fn fetch(&mut self, max_records: i32) -> Option<SharePartitionData> {
        let request = self.fetch_request(max_records);
        let response = self.connection.call(2, &request);
        assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
        self.session_epoch += 1;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next()?;
        assert_eq!(data.error_code, ErrorCode::NONE, "{data:?}");
        Some(data)
    }

    /// Acquires records and returns the value and delivery count of each.
    pub(crate) fn acquire(&mut self, max_records: i32) -> Vec<(String, i16)> {
        let mut acquired = Vec::new();
        wait_until("records", || {
            acquired = self.try_acquire(max_records);
            !acquired.is_empty()
        });
        acquired
    }

    pub(super) fn try_acquire(&mut self, max_records: i32) -> Vec<(String, i16)> {
        let Some(data) = self.fetch(max_records) else { return Vec::new() };
        let records = data.records.as_ref().and_then(|records| records.bytes()).map(records_of).unwrap_or_default();
        let delivery_count_of = |offset: i64| {
            let contains_offset = |it: &&AcquiredRecords| (it.first_offset..=it.last_offset).contains(&offset);
            data.acquired_records.iter().find(contains_offset).map(|it| it.delivery_count)
        };
        let value = |value: &[u8]| String::from_utf8(value.to_vec()).unwrap();
        // Apache Kafka also acquires transaction markers, which its clients acknowledge as gaps.
        let delivered = records.iter().filter(|it| it.value.as_ref().is_some_and(|value| value.first() != Some(&0)));
        let delivered = delivered.filter_map(|it| Some((value(it.value.as_ref()?), delivery_count_of(it.offset)?)));
        delivered.collect()
    }

    fn acknowledge_request(&self, first_offset: i64, types: &[i8]) -> ShareAcknowledgeRequest {
        let last_offset = first_offset + types.len() as i64 - 1;
        let range = ShareAcknowledgement { first_offset, last_offset, acknowledge_types: types.to_vec() };
        let partition = ShareAcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![range] };
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            is_renew_ack: types.contains(&RENEW),
            topics: vec![ShareAcknowledgeTopic { topic_id: self.topic_id, partitions: vec![partition] }],
        }
    }

    /// Acknowledges consecutive records, starting at `first_offset`.
    pub(crate) fn acknowledge(&mut self, first_offset: i64, types: &[i8]) -> ErrorCode {
        let request = self.acknowledge_request(first_offset, types);
        let response = self.connection.call(2, &request);
        assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
        self.session_epoch += 1;
        response.responses[0].partitions[0].error_code
    }

    pub(crate) fn leave(&mut self) {
        if self.session_epoch > 0 {
            let request = ShareAcknowledgeRequest {
                group_id: Some(self.group.clone()),
                member_id: Some(self.id.clone()),
                share_session_epoch: -1,
                ..ShareAcknowledgeRequest::default()
            };
            assert_eq!(self.connection.call(2, &request).error_code, ErrorCode::NONE);
        }
        let response = self.call_heartbeat(-1);
        assert_eq!((response.error_code, response.member_epoch), (ErrorCode::NONE, -1));
    }

    /// The number of records that the group has yet to process.
    pub(super) fn lag(&mut self) -> i64 {
        self.start_offset_and_lag().1
    }

    /// The group's start offset, which Apache Kafka updates one acknowledgement late, and its lag.
    fn start_offset_and_lag(&mut self) -> (i64, i64) {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: self.group.clone(), topics: None };
        let mut group =
            self.connection.call(1, &DescribeShareGroupOffsetsRequest { groups: vec![group] }).groups.remove(0);
        assert_eq!(group.error_code, ErrorCode::NONE);
        let Some(partition) = group.topics.pop().and_then(|mut topic| topic.partitions.pop()) else { return (-1, -1) };
        assert_eq!(partition.error_code, ErrorCode::NONE);
        (partition.start_offset, partition.lag)
    }
}

pub(super) fn create_topic_with_values(target: &Target, values: &[&str]) -> Partition {
    let mut topic = Partition::with_configs(target, "shared", &[]);
    for value in values {
        topic.append(batch(&[value]));
    }
    topic
}

pub(super) fn first_deliveries(values: &[&str]) -> Vec<(String, i16)> {
    values.iter().map(|value| ((*value).to_owned(), 1)).collect()
}

#[test]
fn records_are_delivered_individually_to_any_member() {
    let topic = create_topic_with_values(target(), &["a", "b", "c", "d"]);
    let mut one = ShareMember::new(target(), &topic, &[]);
    let mut two = one.sibling(target());
    assert_eq!(one.acquire(2), first_deliveries(&["a", "b"]));
    assert_eq!(two.acquire(9), first_deliveries(&["c", "d"]));
    assert_eq!(one.try_acquire(9), []);

    assert_eq!(one.acknowledge(2, &[ACCEPT]), ErrorCode::INVALID_RECORD_STATE, "the other member acquired it");
    assert_eq!(one.acknowledge(9, &[ACCEPT]), ErrorCode::INVALID_REQUEST, "there is no such record");
    assert_eq!(one.acknowledge(0, &[9]), ErrorCode::INVALID_REQUEST, "no such type");
    assert_eq!(one.acknowledge(0, &[RELEASE, ACCEPT]), ErrorCode::NONE);
    assert_eq!(two.acknowledge(2, &[REJECT, ACCEPT]), ErrorCode::NONE);
    assert_eq!(two.acquire(9), [("a".to_owned(), 2)]);
    wait_until("the lag", || one.lag() == 1);
    assert_eq!(two.acknowledge(0, &[ACCEPT]), ErrorCode::NONE);
    assert_eq!(two.acknowledge(0, &[ACCEPT]), ErrorCode::NONE, "the start offset has already advanced");
    wait_until("the lag", || one.lag() == 0);
    one.leave();
    two.leave();
}

#[test]
fn records_of_a_departed_member_are_redelivered() {
    let topic = create_topic_with_values(target(), &["a", "b"]);
    let mut one = ShareMember::new(target(), &topic, &[("share.delivery.count.limit", "3")]);
    let mut two = one.sibling(target());
    assert_eq!(one.acquire(9), first_deliveries(&["a", "b"]));
    one.leave();
    assert_eq!(two.acquire(9), [("a".to_owned(), 2), ("b".to_owned(), 2)]);
    assert_eq!(two.acknowledge(0, &[RELEASE, RELEASE]), ErrorCode::NONE);
    assert_eq!(two.acquire(1), [("a".to_owned(), 3)]);
    assert_eq!(two.acknowledge(0, &[RELEASE]), ErrorCode::NONE);
    assert_eq!(two.acquire(9), [("b".to_owned(), 3)], "the first record reached the delivery limit");
    assert_eq!(two.acknowledge(1, &[GAP]), ErrorCode::NONE);
    assert_eq!(two.try_acquire(9), []);
    two.leave();
}

#[test]
fn a_fetch_of_zero_bytes_acquires_nothing() {
    let topic = create_topic_with_values(target(), &["a", "b"]);
    let mut member = ShareMember::new(target(), &topic, &[]);
    assert_eq!(member.acquire(1), first_deliveries(&["a"]));
    let request = ShareFetchRequest { max_bytes: 0, ..member.fetch_request(9) };
    let response = member.connection.call(2, &request);
    member.session_epoch += 1;
    assert_eq!(response.error_code, ErrorCode::NONE);
    assert!(response.responses.iter().flat_map(|topic| &topic.partitions).all(|data| data.acquired_records.is_empty()));
    assert_eq!(member.acquire(9), first_deliveries(&["b"]));
    member.leave();
}

#[test]
fn a_heartbeat_that_repeats_the_subscription_gets_the_assignment() {
    let topic = create_topic_with_values(target(), &[]);
    let mut member = ShareMember::new(target(), &topic, &[]);
    let request = ShareGroupHeartbeatRequest {
        group_id: member.group.clone(),
        member_id: member.id.clone(),
        member_epoch: member.epoch,
        subscribed_topic_names: Some(vec![member.topic.clone()]),
        ..ShareGroupHeartbeatRequest::default()
    };
    let assignment = member.connection.call(1, &request).assignment.expect("an assignment");
    assert_eq!(assignment.topic_partitions[0].partitions, [0]);
    member.leave();
}

#[test]
fn an_added_partition_has_offsets_before_its_first_fetch() {
    if !supports_kafka_4_4() {
        return leat_tests::skip::not_applicable(format_args!("added partitions start at offset 0 since Kafka 4.4"));
    }
    let topic = create_topic_with_values(target(), &[]);
    let mut member = ShareMember::new(target(), &topic, &[]);
    let topics = vec![CreatePartitionsTopic { name: member.topic.clone(), count: 2, assignments: None }];
    let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
    assert_eq!(member.connection.call(3, &request).results[0].error_code, ErrorCode::NONE);
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: member.group.clone(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    wait_until("the offsets of the added partition", || {
        member.heartbeat();
        let topics = member.connection.call(1, &request).groups.remove(0).topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| (partition.partition_index, partition.start_offset, partition.lag) == (1, 0, 0))
    });
    member.leave();
}

#[test]
fn sessions_and_heartbeats_are_checked() {
    let topic = create_topic_with_values(target(), &["a"]);
    let mut one = ShareMember::new(target(), &topic, &[]);
    let request = one.acknowledge_request(0, &[ACCEPT]);
    assert_eq!(
        one.connection.call(2, &request).error_code,
        ErrorCode::INVALID_SHARE_SESSION_EPOCH,
        "0 opens a session"
    );
    let request = ShareFetchRequest { share_session_epoch: 5, ..one.fetch_request(1) };
    assert_eq!(one.connection.call(2, &request).error_code, ErrorCode::SHARE_SESSION_NOT_FOUND);
    assert_eq!(one.acquire(1), first_deliveries(&["a"]));
    let request = ShareFetchRequest { share_session_epoch: one.session_epoch + 1, ..one.fetch_request(1) };
    assert_eq!(one.connection.call(2, &request).error_code, ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    let request = ShareFetchRequest { is_renew_ack: true, ..one.fetch_request(1) };
    assert_eq!(one.connection.call(2, &request).error_code, ErrorCode::INVALID_REQUEST, "renewals fetch nothing");
    assert_eq!(one.acknowledge(0, &[RENEW]), ErrorCode::NONE);
    assert_eq!(one.acknowledge(0, &[ACCEPT]), ErrorCode::NONE);

    let epoch = one.epoch;
    assert_eq!(one.call_heartbeat(epoch + 9).error_code, ErrorCode::FENCED_MEMBER_EPOCH);
    assert_eq!(one.call_heartbeat(-3).error_code, ErrorCode::INVALID_REQUEST);
    let id = std::mem::replace(&mut one.id, "stranger".into());
    assert_eq!(one.call_heartbeat(1).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    one.id = "".into();
    assert_eq!(one.call_heartbeat(0).error_code, ErrorCode::INVALID_REQUEST);
    one.id = id;
    one.leave();
}

#[test]
fn administrators_describe_groups_and_reset_offsets() {
    let topic = create_topic_with_values(target(), &["a", "b", "c"]);
    let mut one = ShareMember::new(target(), &topic, &[]);
    assert_eq!(one.acquire(9), first_deliveries(&["a", "b", "c"]));
    assert_eq!(one.acknowledge(0, &[ACCEPT, ACCEPT, ACCEPT]), ErrorCode::NONE);

    let request =
        ShareGroupDescribeRequest { group_ids: vec![one.group.clone()], include_authorized_operations: false };
    let described = one.connection.call(1, &request).groups.remove(0);
    assert_eq!(
        (described.error_code, &*described.group_state, &*described.assignor_name, described.group_epoch),
        (ErrorCode::NONE, "Stable", "simple", one.epoch)
    );
    let member = &described.members[0];
    assert_eq!((&member.member_id, &member.subscribed_topic_names), (&one.id, &vec![one.topic.clone()]));
    assert_eq!(member.assignment.topic_partitions[0].topic_name, one.topic);
    let request = ListGroupsRequest { types_filter: vec!["share".into()], ..ListGroupsRequest::default() };
    let listed = one.connection.call(5, &request).groups.into_iter().find(|group| group.group_id == one.group).unwrap();
    assert_eq!((&*listed.group_state, &*listed.protocol_type), ("Stable", "share"));

    let partition_at = |start_offset| AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset };
    let alter = |one: &ShareMember, offset| AlterShareGroupOffsetsRequest {
        group_id: one.group.clone(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: one.topic.clone(),
            partitions: vec![partition_at(offset)],
        }],
    };
    let request = alter(&one, 1);
    assert_eq!(one.connection.call(0, &request).error_code, ErrorCode::NON_EMPTY_GROUP);
    one.leave();
    let altered = one.connection.call(0, &request);
    assert_eq!((altered.error_code, altered.responses[0].partitions[0].error_code), (ErrorCode::NONE, ErrorCode::NONE));
    assert_eq!(one.start_offset_and_lag().0, 1);
    // Apache Kafka's leader drops its cached state of the group when the member's connection
    // closes.
    one.connection = Member::of(target(), &one.group).connection;
    let mut two = one.sibling(target());
    assert_eq!(two.acquire(9), first_deliveries(&["b", "c"]));
    two.leave();

    let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: one.topic.clone() }];
    let request = DeleteShareGroupOffsetsRequest { group_id: one.group.clone(), topics };
    let deleted = one.connection.call(0, &request);
    assert_eq!((deleted.error_code, deleted.responses[0].error_code), (ErrorCode::NONE, ErrorCode::NONE));
    wait_until("no offsets", || one.start_offset_and_lag() == (-1, -1));
    let request = DeleteGroupsRequest { groups_names: vec![one.group.clone()] };
    assert_eq!(one.connection.call(2, &request).results[0].error_code, ErrorCode::NONE);
    let request =
        ShareGroupDescribeRequest { group_ids: vec![one.group.clone()], include_authorized_operations: false };
    assert_eq!(one.connection.call(1, &request).groups[0].error_code, ErrorCode::GROUP_ID_NOT_FOUND);
}

#[test]
fn aborted_records_are_not_delivered_with_read_committed() {
    let mut topic = create_topic_with_values(target(), &["before"]);
    let mut producer = TransactionalProducer::new(target(), "share-writer");
    producer.send(&mut topic, &["aborted"]);
    assert_eq!(producer.end_txn(false), ErrorCode::NONE);
    producer.send(&mut topic, &["committed"]);
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    producer.send(&mut topic, &["open"]);
    let mut one = ShareMember::new(target(), &topic, &[("share.isolation.level", "read_committed")]);
    let mut acquired = Vec::new();
    wait_until("both records", || {
        acquired.extend(one.try_acquire(9));
        acquired.len() >= 2
    });
    assert_eq!(acquired, first_deliveries(&["before", "committed"]));
    assert_eq!(one.try_acquire(9), []);
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    assert_eq!(one.acquire(9), first_deliveries(&["open"]));
    one.leave();
}

#[test]
fn acceptances_survive_kill_9_and_locks_expire() {
    if skip_unless_leat("acceptances_survive_kill_9_and_locks_expire") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    // With the default lock duration, so that no lock expires during a slow sync.
    let process = Process::start(&data_dir, "127.0.0.1:0", &[]);
    let topic = create_topic_with_values(&process.target, &["a", "b", "c", "d"]);
    let mut one = ShareMember::new(&process.target, &topic, &[]);
    assert_eq!(one.acquire(9), first_deliveries(&["a", "b", "c", "d"]));
    assert_eq!(one.acknowledge(0, &[ACCEPT, RELEASE]), ErrorCode::NONE);
    assert_eq!(one.acknowledge(3, &[ACCEPT]), ErrorCode::NONE);
    process.kill();

    let process =
        Process::start(&data_dir, "127.0.0.1:0", &[&format!("group.share.record.lock.duration.ms={EXPIRY_MS}")]);
    one.connection = Member::of(&process.target, &one.group).connection;
    one.session_epoch = 0;
    one.heartbeat();
    assert_eq!(one.start_offset_and_lag(), (1, 2));
    assert_eq!(one.acquire(9), [("b".to_owned(), 2), ("c".to_owned(), 1)]);
    // Without acknowledgements, the acquisition locks expire.
    assert_eq!(one.acquire(9), [("b".to_owned(), 3), ("c".to_owned(), 2)]);
    assert_eq!(one.acknowledge(1, &[ACCEPT, ACCEPT]), ErrorCode::NONE);
    assert_eq!(one.start_offset_and_lag(), (4, 0));
    process.kill();
}
