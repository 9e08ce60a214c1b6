//! Acknowledged records survive whatever happens to the process: exactly once, in order, at the
//! acknowledged offset.
//!
//! `LEAT_TEST_KILL_ROUNDS=200` runs more rounds than the default.

use std::time::Duration;
use std::{env, thread};

use leat_client::{Consumer, Producer, ProducerRecord, Start, TopicPartition};
use leat_protocol::ErrorCode;
use leat_tests::{History, Outcome};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::harness::{
    FOREVER_MS, Partition, Process, TIMEOUT, batch, create_topic, free_port, next_records, producer_batch, random,
    skip_unless_leat, wait_until,
};

const TOPIC: &str = "killed";
const PARTITIONS: i32 = 4;

/// Sends to every partition in turn. A record's value is its sequence number in its partition,
/// which must equal its offset. Each acknowledgement is (partition, number, offset).
async fn send(producer: &Producer, from: u64, count: u64, acks: &mut JoinSet<(i32, u64, i64)>) {
    for number in from..from + count {
        for partition in 0..PARTITIONS {
            let record = ProducerRecord::to(TOPIC).partition(partition).value(number.to_string());
            let delivery = producer.send(record).await.expect("buffer space for a record");
            acks.spawn(async move {
                let metadata = delivery.await.expect("an acknowledgement");
                (partition, number, metadata.offset)
            });
        }
        if number % 8 == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
}

/// Reads everything: each partition must hold the numbers below `count`, once and in order.
async fn verify(bootstrap: &str, count: u64, mut acks: Vec<(i32, u64, i64)>) {
    let mut history = History::default();
    let producer = history.producer("the producer");
    acks.sort_unstable();
    for &(partition, number, offset) in &acks {
        let partition = history.partition(TOPIC, partition);
        history.send(producer, partition, number, Outcome::Offset(offset));
    }
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.expect("a consumer");
    let partitions: Vec<_> = (0..PARTITIONS).map(|number| TopicPartition::new(TOPIC, number)).collect();
    consumer.assign(&partitions).await.expect("partitions");
    consumer.seek_all(Start::Earliest).await.expect("a start");
    let ends = consumer.end_offsets(&partitions).await.expect("ends");
    let mut consumed: [Vec<(i64, u64)>; PARTITIONS as usize] = Default::default();
    for partition in &partitions {
        while consumer.position(partition).await.expect("a position") < ends[partition] {
            for record in next_records(&consumer).await {
                let value = std::str::from_utf8(record.value.as_deref().expect("a value")).unwrap().parse().unwrap();
                consumed[usize::try_from(record.partition).unwrap()].push((record.offset, value));
            }
        }
    }
    consumer.close().await;
    for (number, consumed) in (0..).zip(&consumed) {
        let partition = history.partition(TOPIC, number);
        history.read_all(partition, consumed);
    }
    history.assert_clean();
    // Every record was acknowledged and there are no others, so a record's number is its offset.
    assert!(acks.iter().all(|(_, number, offset)| *number as i64 == *offset));
    assert!(ends.values().all(|end| *end == count as i64), "not as many as were sent: {ends:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_under_load_causes_no_loss_duplicates_or_reordering() {
    if skip_unless_leat("kill_9") {
        return;
    }
    let rounds: u64 = env::var("LEAT_TEST_KILL_ROUNDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(leat_tests::tier::pick(3, 20));
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let listen = format!("127.0.0.1:{}", free_port());
    // Small segments and checkpoint intervals, so that kills also hit segment rolls and checkpoint
    // writes.
    let sets = ["log.segment.bytes=65536", "leat.checkpoint.interval.bytes=100000"];
    let process = Process::start(&data, &listen, &sets);
    let created = create_topic(&mut process.target.connect(), TOPIC, PARTITIONS, &[]);
    assert_eq!(created.error_code, ErrorCode::NONE, "{:?}", created.error_message);

    let producer = Producer::builder()
        .bootstrap(&listen)
        .set("linger.ms", "1")
        .and_then(|config| config.set("retry.backoff.ms", "20"))
        .and_then(|config| config.set("reconnect.backoff.ms", "20"))
        .and_then(|config| config.set("reconnect.backoff.max.ms", "100"))
        .and_then(|config| config.set("request.timeout.ms", "3000"))
        .and_then(|config| config.set("delivery.timeout.ms", "120000"))
        .expect("properties")
        .build()
        .await
        .expect("a producer");
    let killer = tokio::task::spawn_blocking(move || {
        let mut process = process;
        for _ in 0..rounds {
            thread::sleep(Duration::from_millis(20 + random(250)));
            process.kill();
            process = Process::start(&data, &listen, &sets);
        }
        process
    });
    let mut acks = JoinSet::new();
    let mut sent = 0;
    while !killer.is_finished() {
        send(&producer, sent, 50, &mut acks).await;
        sent += 50;
    }
    let process = killer.await.expect("every start serves");
    timeout(TIMEOUT, producer.flush()).await.expect("all records are acknowledged");
    let acks = acks.join_all().await;
    producer.close().await;
    verify(&process.target.bootstrap(), sent, acks).await;
    eprintln!("{rounds} kills, {} records", sent * PARTITIONS as u64);
    process.kill();
}

#[test]
fn producer_state_survives_kill_9() {
    if skip_unless_leat("producer_state_survives_kill_9") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let mut partition = Partition::with_configs(&process.target, "known", &[]);
    for sequence in 0..3 {
        assert_eq!(partition.append(producer_batch(900, 0, sequence, 1)), i64::from(sequence));
    }
    process.kill();
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let mut partition = partition.reconnect(&process.target);
    assert_eq!(partition.append(producer_batch(900, 0, 1, 1)), 1, "a repeat");
    let gap = partition.produce(producer_batch(900, 0, 7, 1));
    assert_eq!(gap.error_code, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(partition.append(producer_batch(900, 0, 3, 1)), 3);
    process.kill();
}

/// Otherwise the data that startup reads and holds in memory would grow with the log, as long as no
/// single run writes enough to trigger a checkpoint.
#[test]
fn repeatedly_killed_broker_still_saves_a_checkpoint() {
    if skip_unless_leat("repeatedly_killed_broker_still_saves_a_checkpoint") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let sets = ["leat.checkpoint.interval.bytes=65536"];
    let mut process = Process::start(&data, "127.0.0.1:0", &sets);
    let mut partition = Partition::with_configs(&process.target, "killed", &[]);
    let checkpoint = data.join(format!("{}-0/checkpoint", partition.topic));
    let half_interval_value = "x".repeat(40_000);
    for run in 0..2 {
        assert_eq!(partition.append(batch(&[&half_interval_value])), run);
        process.kill();
        process = Process::start(&data, "127.0.0.1:0", &sets);
        partition = partition.reconnect(&process.target);
    }
    // No single run writes enough bytes, and a checkpoint in progress may have been lost with its
    // process.
    assert_eq!(partition.append(batch(&[&half_interval_value])), 2);
    wait_until("a checkpoint", || checkpoint.exists());
}

/// A topic that acknowledges before the sync, as Kafka does, loses nothing when only the process
/// dies and the machine stays up.
#[test]
fn a_relaxed_topic_survives_kill_9() {
    if skip_unless_leat("a_relaxed_topic_survives_kill_9") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let mut partition = Partition::with_configs(&process.target, "relaxed", &[("flush.messages", "1000000")]);
    for number in 0..200 {
        assert_eq!(partition.append(batch(&[&number.to_string()])), number);
    }
    process.kill();
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let mut partition = partition.reconnect(&process.target);
    let read = partition.read(0);
    assert_eq!(read.len(), 200);
    assert!(read.iter().all(|(offset, value)| offset.to_string() == *value));
}

#[test]
fn sigterm_stops_cleanly_without_waiting_for_fetches() {
    if skip_unless_leat("sigterm_stops_cleanly_without_waiting_for_fetches") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let mut partition = Partition::with_configs(&process.target, "clean", &[]);
    partition.append(batch(&["a"]));
    // A waiting fetch must not delay the shutdown.
    let mut waiting = partition.reconnect(&process.target);
    let mut request = waiting.fetch_request(1);
    request.max_wait_ms = FOREVER_MS;
    waiting.connection.send(12, &request);
    process.stop().ok();

    let process = Process::start(&data, "127.0.0.1:0", &[]);
    assert_eq!(partition.reconnect(&process.target).read(0), [(0, "a".to_owned())]);
}

#[test]
fn topics_and_ids_survive_a_restart() {
    if skip_unless_leat("topics_and_ids_survive_a_restart") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let mut connection = process.target.connect();
    let created = create_topic(&mut connection, "kept", 3, &[("retention.ms", "12345678")]);
    process.kill();
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let described = crate::harness::describe_topic(&mut process.target.connect(), "kept");
    assert_eq!((described.topic_id, described.partitions.len()), (created.topic_id, 3));
    let again = create_topic(&mut process.target.connect(), "kept", 3, &[]);
    assert_eq!(again.error_code, ErrorCode::TOPIC_ALREADY_EXISTS);
}

#[test]
fn kill_9_after_all_records_were_deleted_leaves_a_partition_that_serves() {
    if skip_unless_leat("kill_9_after_all_records_were_deleted_leaves_a_partition_that_serves") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let listen = format!("127.0.0.1:{}", free_port());
    let process = Process::start(&data, &listen, &[]);
    let mut partition = Partition::with_configs(&process.target, "emptied", &[]);
    for _ in 0..3 {
        partition.append(batch(&["one", "two"]));
        let (topic, end) = (partition.topic.clone(), -1);
        assert!(crate::topics::delete_records(&mut partition.connection, &topic, end).is_ok());
    }
    let topic = partition.topic.clone();
    process.kill();
    let process = Process::start(&data, &listen, &[]);
    let mut partition = Partition { topic, connection: process.target.connect() };
    let response = partition.produce(batch(&["three"]));
    assert_eq!((response.error_code, response.base_offset), (ErrorCode::NONE, 6));
    process.kill();
}
