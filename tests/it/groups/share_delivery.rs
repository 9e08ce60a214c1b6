//! A share group delivers every record that it should, over several partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    CreatePartitionsRequest, CreatePartitionsTopic, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic, ShareAcknowledgePartition, ShareAcknowledgeRequest, ShareAcknowledgeTopic,
    ShareAcknowledgement, ShareFetchPartition, ShareFetchRequest, ShareFetchTopic, ShareGroupHeartbeatRequest,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::shares::{ACCEPT, RELEASE, set_group_configs};
use crate::harness::{
    Cluster, Connection, Member, Partition, TIMEOUT_MS, batch, create_topic, skip_unless_leat, topic_id, wait_until,
};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// A partition and an offset.
type RecordPosition = (i32, i64);

/// A broker with one topic and one share group.
struct Fixture {
    cluster: Cluster,
    admin: Connection,
}

impl Fixture {
    fn start(partitions: i32, configs: &[(&str, &str)]) -> Fixture {
        let heartbeat_setting = format!("group.share.heartbeat.interval.ms={}", HEARTBEAT_INTERVAL.as_millis());
        let cluster = Cluster::standalone().set(&["offsets.topic.num.partitions=1", &heartbeat_setting]).start();
        let mut admin = Member::of(cluster.target(1), GROUP).connection;
        assert_eq!(create_topic(&mut admin, TOPIC, partitions, &[]).error_code, ErrorCode::NONE);
        set_group_configs(&mut admin, GROUP, configs);
        Fixture { cluster, admin }
    }

    fn restart(&mut self) {
        self.cluster.kill(1);
        self.cluster.restart(1);
        self.admin = Member::of(self.cluster.target(1), GROUP).connection;
    }

    fn add_partitions(&mut self, count: i32) {
        let topic = CreatePartitionsTopic { name: TOPIC.into(), count, assignments: None };
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
        assert_eq!(self.admin.call(3, &request).results[0].error_code, ErrorCode::NONE);
    }

    /// Resets partitions 0 and 1 to offset 0.
    fn reset_offsets(&mut self) {
        let partition = |partition_index| AlterShareGroupOffsetsRequestPartition { partition_index, start_offset: 0 };
        let partitions = (0..2).map(partition).collect();
        let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: TOPIC.into(), partitions }];
        let request = AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics };
        assert_eq!(self.admin.call(0, &request).error_code, ErrorCode::NONE);
    }

    /// Deletes the group. A recreated group starts at the earliest offset.
    fn delete_group(&mut self) {
        let request = DeleteGroupsRequest { groups_names: vec![GROUP.into()] };
        assert_eq!(self.admin.call(2, &request).results[0].error_code, ErrorCode::NONE);
        set_group_configs(&mut self.admin, GROUP, &[RESET_TO_EARLIEST]);
    }

    fn delete_offsets(&mut self) {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: TOPIC.into() }];
        let response = self.admin.call(0, &DeleteShareGroupOffsetsRequest { group_id: GROUP.into(), topics });
        assert_eq!((response.error_code, response.responses[0].error_code), (ErrorCode::NONE, ErrorCode::NONE));
    }

    /// Appends one batch of `count` records.
    fn produce(&self, partition_index: i32, count: usize) {
        let mut topic = Partition { topic: TOPIC.to_owned(), connection: self.cluster.connect(1) };
        let mut request = topic.produce_request(-1, batch(&vec!["job"; count]));
        request.topic_data[0].partition_data[0].index = partition_index;
        wait_until("a leader", || {
            topic.connection.call(9, &request).responses[0].partition_responses[0].error_code == ErrorCode::NONE
        });
    }

    /// A new member, which will fetch from these partitions.
    fn join(&mut self, partitions: &[i32]) -> Worker {
        let mut worker = Worker {
            connection: Member::of(self.cluster.target(1), GROUP).connection,
            id: Uuid::new_v4().to_string().into(),
            topic_id: topic_id(&mut self.admin, TOPIC),
            partitions: partitions.to_vec(),
            session_epoch: 0,
        };
        worker.heartbeat(0);
        worker
    }
}

struct Worker {
    connection: Connection,
    id: Str,
    topic_id: Uuid,
    partitions: Vec<i32>,
    session_epoch: i32,
}

impl Worker {
    /// Epoch 0 joins the group, -1 leaves it.
    fn heartbeat(&mut self, member_epoch: i32) {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            ..ShareGroupHeartbeatRequest::default()
        };
        wait_until("the coordinator", || self.connection.call(1, &request).error_code == ErrorCode::NONE);
    }

    /// The records that one ShareFetch acquires.
    fn fetch(&mut self) -> Vec<RecordPosition> {
        let partition = |&partition_index| ShareFetchPartition { partition_index, acknowledgement_batches: vec![] };
        let partitions = self.partitions.iter().map(partition).collect();
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 100,
            max_bytes: 1 << 20,
            max_records: 500,
            topics: vec![ShareFetchTopic { topic_id: self.topic_id, partitions }],
            ..ShareFetchRequest::default()
        };
        let response = self.connection.call(2, &request);
        assert_eq!(response.error_code, ErrorCode::NONE);
        self.session_epoch += 1;
        let mut acquired = Vec::new();
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            assert_eq!(data.error_code, ErrorCode::NONE);
            let offsets = data.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset);
            acquired.extend(offsets.map(|offset| (data.partition_index, offset)));
        }
        acquired
    }

    fn acknowledge(&mut self, records: &[RecordPosition], acknowledge_type: i8) {
        let partition = |partition_index: i32| {
            let offsets = records.iter().filter(|(partition, _)| *partition == partition_index);
            let ranges = offsets.map(|&(_, offset)| ShareAcknowledgement {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![acknowledge_type],
            });
            ShareAcknowledgePartition { partition_index, acknowledgement_batches: ranges.collect() }
        };
        let indexes: BTreeSet<i32> = records.iter().map(|(partition, _)| *partition).collect();
        let partitions = indexes.into_iter().map(partition).collect();
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.session_epoch,
            topics: vec![ShareAcknowledgeTopic { topic_id: self.topic_id, partitions }],
            ..ShareAcknowledgeRequest::default()
        };
        let response = self.connection.call(2, &request);
        self.session_epoch = self.session_epoch.saturating_add(1);
        assert_eq!(response.error_code, ErrorCode::NONE);
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        assert!(partitions.all(|partition| partition.error_code == ErrorCode::NONE), "{response:?}");
    }

    /// Closes the share session and leaves the group.
    fn close(mut self) {
        self.session_epoch = -1;
        self.acknowledge(&[], ACCEPT);
        self.heartbeat(-1);
    }

    /// Fetches until nothing is left. Releases all records of a response that contains one of
    /// `poison_records`, and accepts the others. Returns the accepted records.
    fn drain(&mut self, poison_records: &[RecordPosition]) -> Vec<RecordPosition> {
        let mut accepted = Vec::new();
        loop {
            let records = self.fetch();
            if records.is_empty() {
                accepted.sort_unstable();
                return accepted;
            }
            if records.iter().any(|record| poison_records.contains(record)) {
                self.acknowledge(&records, RELEASE);
            } else {
                self.acknowledge(&records, ACCEPT);
                accepted.extend(records);
            }
        }
    }
}

const RESET_TO_EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

#[test]
fn a_bad_record_causes_no_loss_of_other_records_in_any_partition() {
    if skip_unless_leat("a_bad_record_causes_no_loss_of_other_records_in_any_partition") {
        return;
    }
    for limit in ["2", "3", "5", "10"] {
        let mut fixture = Fixture::start(2, &[RESET_TO_EARLIEST, ("share.delivery.count.limit", limit)]);
        fixture.produce(0, 20);
        (0..10).for_each(|_| fixture.produce(1, 2));
        let poison_records = [(0, 0), (0, 11), (1, 19)];
        let all = (0..2).flat_map(|partition| (0..20).map(move |offset| (partition, offset)));
        let expected: Vec<RecordPosition> = all.filter(|record| !poison_records.contains(record)).collect();
        assert_eq!(fixture.join(&[0, 1]).drain(&poison_records), expected, "share.delivery.count.limit={limit}");
    }
}

#[test]
fn an_added_partition_is_delivered_from_its_first_record() {
    if skip_unless_leat("an_added_partition_is_delivered_from_its_first_record") {
        return;
    }
    let mut fixture = Fixture::start(2, &[]);
    (0..2).for_each(|partition| fixture.produce(partition, 1));
    let mut worker = fixture.join(&[0]);
    assert_eq!(worker.drain(&[]), []);
    fixture.add_partitions(3);
    fixture.produce(2, 2);
    worker.partitions.push(2);
    assert_eq!(worker.drain(&[]), [(2, 0), (2, 1)]);
    worker.close();

    // The group has no member now, and has never fetched from partition 1.
    fixture.add_partitions(4);
    fixture.produce(3, 1);
    fixture.restart();
    let mut worker = fixture.join(&[0, 1, 2, 3]);
    assert_eq!(worker.drain(&[]), [(3, 0)]);
    worker.close();

    fixture.delete_offsets();
    assert_eq!(fixture.join(&[0, 1, 2, 3]).drain(&[]), [], "without offsets, every partition begins at its end");
}

#[test]
fn an_offset_reset_applies_to_every_partition_however_the_members_left() {
    if skip_unless_leat("an_offset_reset_applies_to_every_partition_however_the_members_left") {
        return;
    }
    for reset in [Fixture::reset_offsets, Fixture::delete_offsets, Fixture::delete_group] {
        let mut fixture = Fixture::start(2, &[RESET_TO_EARLIEST]);
        (0..2).for_each(|partition| fixture.produce(partition, 1));
        let (mut first, mut second) = (fixture.join(&[0]), fixture.join(&[1]));
        assert_eq!((first.drain(&[]), second.drain(&[])), (vec![(0, 0)], vec![(1, 0)]));
        first.close();
        second.close();
        reset(&mut fixture);
        let mut lingering = fixture.join(&[0, 1]);
        assert_eq!(lingering.drain(&[]), [(0, 0), (1, 0)], "after members that left one by one");

        lingering.heartbeat(-1);
        reset(&mut fixture);
        let mut stalled = fixture.join(&[0, 1]);
        assert_eq!(stalled.drain(&[]), [(0, 0), (1, 0)], "beside the session of a former member");

        stalled.heartbeat(-1);
        reset(&mut fixture);
        std::thread::sleep(HEARTBEAT_INTERVAL + Duration::from_millis(100));
        stalled.heartbeat(0);
        assert_eq!(stalled.drain(&[]), [(0, 0), (1, 0)], "in a session from before the reset");
    }
}
