//! Members that restore state from compacted topics on every assignment, as Kafka Streams and Faust
//! do.
//!
//! Set `LEAT_TEST_REBALANCES=1000` for a longer run. If a member stalls, the recorded traffic of
//! each connection is kept.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use leat_client::{Admin, Consumer, NewTopic, Producer, ProducerRecord, RebalanceListener, Start, TopicPartition};
use tokio::time::{sleep, timeout};

use crate::harness::recorder::Recorder;
use crate::harness::{Process, TIMEOUT, free_port, random, skip_unless_leat};

const PARTITIONS: i32 = 4;
const MEMBERS: usize = 3;

/// State shared by all members.
struct SharedState {
    bootstrap: String,
    rebalances: AtomicUsize,
    stopped: AtomicBool,
}

struct RestoreListener {
    shared: Arc<SharedState>,
}

impl RebalanceListener for RestoreListener {
    async fn assigned(&self, _: &Consumer, partitions: &[TopicPartition]) {
        if partitions.is_empty() {
            return;
        }
        let changelogs: Vec<_> =
            partitions.iter().map(|source| TopicPartition::new("changelog", source.partition)).collect();
        let restored = timeout(TIMEOUT, restore(&self.shared.bootstrap, &changelogs)).await;
        assert!(restored.is_ok(), "{changelogs:?} are not read to their ends after {TIMEOUT:?}");
        self.shared.rebalances.fetch_add(1, Ordering::Relaxed);
    }
}

/// Reads partitions from their start to their current end.
async fn restore(bootstrap: &str, changelogs: &[TopicPartition]) {
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.expect("a consumer");
    consumer.assign(changelogs).await.expect("partitions");
    consumer.seek_all(Start::Earliest).await.expect("a start");
    let end_offsets = consumer.end_offsets(changelogs).await.expect("ends");
    let mut unfinished: BTreeSet<_> = end_offsets.into_iter().filter(|(_, end_offset)| *end_offset > 0).collect();
    while !unfinished.is_empty() {
        consumer.poll(Duration::from_millis(200)).await.expect("records");
        let mut still_unfinished = BTreeSet::new();
        for (partition, end_offset) in unfinished {
            if consumer.position(&partition).await.expect("a position") < end_offset {
                still_unfinished.insert((partition, end_offset));
            }
        }
        unfinished = still_unfinished;
    }
    consumer.close().await;
}

/// Joins and leaves repeatedly, triggering a rebalance each time.
async fn run_member(shared: Arc<SharedState>) {
    let producer = Producer::builder().bootstrap(&shared.bootstrap).build().await.expect("a producer");
    while !shared.stopped.load(Ordering::Relaxed) {
        let builder = Consumer::builder().bootstrap(&shared.bootstrap).group_id("restoring".to_owned());
        let consumer = builder.set("auto.offset.reset", "earliest").expect("a property").build().await.expect("one");
        let listener = RestoreListener { shared: shared.clone() };
        consumer.subscribe_with(&["events"], listener).await.expect("a group");
        // Only polls with partitions count. On a slow machine, every member would otherwise leave
        // before the rebalance completes.
        let (mut polls, joined_at) = (3 + random(10), Instant::now());
        while polls > 0 && !shared.stopped.load(Ordering::Relaxed) {
            assert!(joined_at.elapsed() < TIMEOUT, "the member is left without partitions");
            polls -= u64::from(!consumer.assignment().is_empty());
            for record in consumer.poll(Duration::from_millis(30)).await.expect("records") {
                let (key, value) = (format!("key {}", record.offset % 7), record.offset.to_string());
                let change = ProducerRecord::to("changelog").partition(record.partition).key(key);
                // Occasionally delete a key, so that a log may end with a record that compaction
                // removes.
                let change = if record.offset % 5 == 0 { change } else { change.value(value) };
                drop(producer.send(change).await.expect("buffer space"));
            }
        }
        consumer.close().await;
    }
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_restore_from_compacted_topics_are_never_left_waiting() {
    if skip_unless_leat("members_that_restore_from_compacted_topics_are_never_left_waiting") {
        return;
    }
    let target_rebalances = std::env::var("LEAT_TEST_REBALANCES")
        .map_or(leat_tests::tier::pick(4, 25), |count| count.parse().expect("a number"));
    let directory = tempfile::tempdir().unwrap();
    let (broker_port, proxy_port) = (free_port(), free_port());
    let advertised = format!("advertised.listeners=PLAINTEXT://127.0.0.1:{proxy_port}");
    let overrides = [
        &*advertised,
        "log.cleaner.backoff.ms=20",
        "leat.checkpoint.interval.bytes=65536",
        "group.initial.rebalance.delay.ms=0",
    ];
    let process = Process::start(&directory.path().join("data"), &format!("127.0.0.1:{broker_port}"), &overrides);
    let traffic_dir = tempfile::tempdir().unwrap();
    let recorder = Recorder::start(proxy_port, broker_port, traffic_dir.path());
    let bootstrap = format!("127.0.0.1:{proxy_port}");
    let admin = Admin::builder().bootstrap(&bootstrap).build().await.unwrap();
    admin.create_topic(NewTopic::new("events").partitions(PARTITIONS)).await.unwrap();
    let changelog = NewTopic::new("changelog").partitions(PARTITIONS);
    let changelog = changelog.config("cleanup.policy", "compact").config("segment.bytes", "4096");
    let changelog = changelog.config("min.cleanable.dirty.ratio", "0.01").config("delete.retention.ms", "1");
    admin.create_topic(changelog).await.unwrap();

    let shared = Arc::new(SharedState { bootstrap, rebalances: AtomicUsize::new(0), stopped: AtomicBool::new(false) });
    let members: Vec<_> = (0..MEMBERS).map(|_| tokio::spawn(run_member(shared.clone()))).collect();
    let producer = Producer::builder().bootstrap(&shared.bootstrap).build().await.unwrap();
    while shared.rebalances.load(Ordering::Relaxed) < target_rebalances
        && !members.iter().any(|member| member.is_finished())
    {
        for partition in 0..PARTITIONS {
            drop(producer.send(ProducerRecord::to("events").partition(partition).value("x")).await.unwrap());
        }
        sleep(Duration::from_millis(2)).await;
    }
    shared.stopped.store(true, Ordering::Relaxed);
    for member in members {
        if let Err(error) = member.await {
            panic!("{error}; the recorded traffic is in {}", traffic_dir.keep().display());
        }
    }
    drop(recorder);
    process.kill();
}
