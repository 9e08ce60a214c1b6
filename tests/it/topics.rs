//! Creating and deleting topics. Configuration and the other admin APIs are tested next to their
//! handlers.

use std::sync::Barrier;
use std::thread;

use leat_protocol::messages::{
    CreatableTopic, CreateTopicsRequest, DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
    DeleteTopicsRequest, MetadataRequest, MetadataRequestTopic, PartitionProduceData, ProduceRequest, TopicProduceData,
};
use leat_protocol::{ErrorCode, Uuid};

use crate::harness::{
    Connection, Partition, TIMEOUT_MS, Target, batch, create_topic, delete_topic, describe_topic, skip_unless_leat,
    start, target, unique, wait_until,
};

/// Deletes the records of partition 0 below `offset`: the new log start, or the error.
pub(crate) fn delete_records(connection: &mut Connection, topic: &str, offset: i64) -> Result<i64, ErrorCode> {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions }];
    let response = connection.call(2, &DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS });
    let reply = &response.topics[0].partitions[0];
    match reply.error_code {
        ErrorCode::NONE => Ok(reply.low_watermark),
        error => Err(error),
    }
}

#[test]
fn topic_is_created_described_and_deleted() {
    let mut connection = target().connect();
    let name = unique("made");
    let created = create_topic(&mut connection, &name, 3, &[("retention.ms", "1000000")]);
    assert_eq!(created.error_code, ErrorCode::NONE);
    assert_eq!((created.num_partitions, created.replication_factor), (3, 1));
    assert!(!created.topic_id.is_nil());
    let config = created.configs.unwrap().into_iter().find(|config| &*config.name == "retention.ms").unwrap();
    assert_eq!(config.value.as_deref(), Some("1000000"));

    // An Apache Kafka broker learns of the topic shortly after the controller has responded.
    wait_until("the topic is described", || describe_topic(&mut connection, &name).error_code == ErrorCode::NONE);
    let described = describe_topic(&mut connection, &name);
    assert_eq!((described.topic_id, described.partitions.len()), (created.topic_id, 3));
    assert_eq!(delete_topic(&mut connection, &name), ErrorCode::NONE);
    assert_eq!(delete_topic(&mut connection, &name), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[test]
fn invalid_topics_are_rejected_with_a_reason() {
    let mut connection = target().connect();
    let name = unique("twice");
    assert_eq!(create_topic(&mut connection, &name, 1, &[]).error_code, ErrorCode::NONE);
    let mut creation_error = |name: &str, partitions, configs: &[(&str, &str)]| {
        let created = create_topic(&mut connection, name, partitions, configs);
        assert!(created.error_message.is_some(), "{name}: a reason");
        created.error_code
    };
    assert_eq!(creation_error(&name, 1, &[]), ErrorCode::TOPIC_ALREADY_EXISTS);
    for bad in ["", ".", "..", "a b", "a/b", "ä", &"x".repeat(250)] {
        assert_eq!(creation_error(bad, 1, &[]), ErrorCode::INVALID_TOPIC_EXCEPTION, "{bad:?}");
    }
    let fresh = unique("never");
    assert_eq!(creation_error(&fresh, 0, &[]), ErrorCode::INVALID_PARTITIONS);
    assert_eq!(creation_error(&fresh, 1, &[("retention.mss", "1")]), ErrorCode::INVALID_CONFIG);
    assert_eq!(creation_error(&fresh, 1, &[("retention.ms", "soon")]), ErrorCode::INVALID_CONFIG);
    for (key, value) in [("retention.mss", "1"), ("retention.ms", "soon")] {
        let message = create_topic(&mut connection, &fresh, 1, &[(key, value)]).error_message.unwrap();
        assert!(message.contains(key), "{message} does not name {key}");
    }
}

#[test]
fn minus_one_partition_and_replica_are_the_brokers_defaults() {
    let mut connection = target().connect();
    let created = create_topic(&mut connection, &unique("defaults"), -1, &[]);
    assert_eq!((created.error_code, created.num_partitions, created.replication_factor), (ErrorCode::NONE, 1, 1));
}

#[test]
fn exactly_one_concurrent_create_succeeds() {
    let name = unique("at-once");
    let barrier = Barrier::new(4);
    let create = || {
        let mut connection = target().connect();
        barrier.wait();
        create_topic(&mut connection, &name, 1, &[]).error_code
    };
    let codes: Vec<_> = thread::scope(|scope| {
        let creators: Vec<_> = (0..4).map(|_| scope.spawn(create)).collect();
        creators.into_iter().map(|creator| creator.join().unwrap()).collect()
    });
    let count_of = |code| codes.iter().filter(|created| **created == code).count();
    assert_eq!((count_of(ErrorCode::NONE), count_of(ErrorCode::TOPIC_ALREADY_EXISTS)), (1, 3), "{codes:?}");
}

#[test]
fn topic_listed_twice_in_one_request_is_not_created() {
    let mut connection = target().connect();
    let name = unique("named-twice");
    let topic = CreatableTopic {
        name: name.as_str().into(),
        num_partitions: 1,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic.clone(), topic], ..CreateTopicsRequest::default() };
    let created = connection.call(7, &request).topics;
    assert_eq!(created.iter().map(|created| created.error_code).collect::<Vec<_>>(), [ErrorCode::INVALID_REQUEST]);
    assert_eq!(describe_topic(&mut connection, &name).error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

/// The error code of a Metadata request for `name` that allows auto-creation.
fn request_auto_creation(connection: &mut Connection, name: &str) -> ErrorCode {
    let topic = MetadataRequestTopic { name: Some(name.into()), topic_id: Uuid::nil() };
    let request =
        MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: true, ..MetadataRequest::default() };
    connection.call(12, &request).topics[0].error_code
}

#[test]
fn metadata_reports_invalid_topic_names() {
    let mut connection = target().connect();
    for bad in ["", ".", "..", "a b", "a/b", "ä", &"x".repeat(250)] {
        assert_eq!(request_auto_creation(&mut connection, bad), ErrorCode::INVALID_TOPIC_EXCEPTION, "{bad:?}");
        assert_eq!(describe_topic(&mut connection, bad).error_code, ErrorCode::INVALID_TOPIC_EXCEPTION, "{bad:?}");
    }
}

#[test]
fn topic_is_not_auto_created_when_disabled() {
    if skip_unless_leat("topic_is_not_auto_created_when_disabled") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("auto.create.topics.enable", "false")]).unwrap();
    let mut connection = Target::of(&broker).connect();
    let name = unique("forbidden");
    for _ in 0..3 {
        assert_eq!(request_auto_creation(&mut connection, &name), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    }
}

#[test]
fn metadata_request_auto_creates_a_topic() {
    let mut connection = target().connect();
    let name = unique("asked");
    wait_until("the topic", || request_auto_creation(&mut connection, &name) == ErrorCode::NONE);
    assert_eq!(describe_topic(&mut connection, &unique("not-asked")).error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[test]
fn records_are_deleted_up_to_an_offset_and_never_past_the_end() {
    let mut partition = Partition::new("records");
    for _ in 0..5 {
        partition.append(batch(&["x"]));
    }
    let topic = partition.topic.clone();
    let mut delete = |offset| delete_records(&mut partition.connection, &topic, offset);
    assert_eq!(delete(2), Ok(2));
    assert_eq!(delete(1), Ok(2), "the log start never goes back");
    assert_eq!(delete(6), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(delete(-2), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(delete(-1), Ok(5), "-1 is the high watermark");
    assert_eq!(partition.append(batch(&["x"])), 5);
}

/// A deletion that arrives while a partition's log is being opened must not affect later partitions.
#[test]
fn topics_stay_apart_after_a_topic_is_deleted_during_its_first_write() {
    const PARTITIONS: i32 = 200;
    if skip_unless_leat("topics_stay_apart_after_a_topic_is_deleted_during_its_first_write") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("leat.shards", "1")]).unwrap();
    let target = Target::of(&broker);
    let (mut admin, mut producer) = (target.connect(), target.connect());
    let write_to_all = |topic: &str| {
        let data = |index| PartitionProduceData { index, records: Some(batch(&[topic]).into()) };
        let partition_data = (0..PARTITIONS).map(data).collect();
        let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data, ..Default::default() }
    };
    for round in 0..8 {
        let name = format!("deleted-{round}");
        assert_eq!(create_topic(&mut admin, &name, PARTITIONS, &[]).error_code, ErrorCode::NONE);
        let (topic_names, write) = (vec![name.as_str().into()], write_to_all(&name));
        admin.send(5, &DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() });
        producer.call(9, &write);
        assert_eq!(admin.receive::<DeleteTopicsRequest>(5).responses[0].error_code, ErrorCode::NONE);
    }
    for name in ["first", "second"] {
        assert_eq!(create_topic(&mut admin, name, PARTITIONS, &[]).error_code, ErrorCode::NONE);
        for written in &producer.call(9, &write_to_all(name)).responses[0].partition_responses {
            assert_eq!((written.error_code, written.base_offset), (ErrorCode::NONE, 0), "{name}-{}", written.index);
        }
    }
}
