//! Replicas compact independently, so one may upload records that another has removed.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::time::{Duration, SystemTime};

use leat_client::{Consumer, IsolationLevel, Producer, ProducerRecord, Start};
use leat_protocol::ErrorCode;
use leat_protocol::records::Compression;

use super::fixture::{Bucket, alter, at_leader, delete_records, files_below, has_first_segment, problem};
use crate::harness::{
    Cluster, Partition, create_topic, keyed_batch, next_records, now_ms, skip_unless_leat, wait_until,
};
use crate::released::upgrade::{start_at_level_4, upgrade_offline};

const TOPIC: &str = "changelog";
const TRANSACTIONS: u64 = 100;
/// The size of the aborted half of the transactions in a checkpoint.
const ABORTED_BYTES: u64 = TRANSACTIONS / 2 * 32;
const NEVER_COMPACTS: &str = "log.cleaner.backoff.ms=3600000";
const TIERED: &[(&str, &str)] =
    &[("cleanup.policy", "delete"), ("remote.storage.enable", "true"), ("local.retention.bytes", "8000")];

/// Every second transaction is aborted. Returns the leader.
async fn write_transactions(cluster: &Cluster) -> (usize, Partition) {
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "50"),
        ("segment.bytes", "4096"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    assert_eq!(create_topic(&mut cluster.connect(1), TOPIC, 1, &configs).error_code, ErrorCode::NONE);
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).transactional_id("writer".to_owned());
    let producer = producer.build().await.expect("a producer");
    for n in 0..TRANSACTIONS {
        producer.begin_transaction().expect("a transaction");
        let record = ProducerRecord::to(TOPIC).key(n.to_string()).value(n.to_string());
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
        match n % 2 {
            0 => producer.abort_transaction().await.expect("an abort"),
            _ => producer.commit_transaction().await.expect("a commit"),
        }
    }
    at_leader(cluster, TOPIC, &[1, 2, 3])
}

async fn assert_only_committed_records_are_read(bootstrap: String) {
    let consumer = Consumer::builder().bootstrap(bootstrap).isolation_level(IsolationLevel::ReadCommitted);
    let consumer = consumer.build().await.expect("a consumer");
    consumer.assign(&consumer.partitions(TOPIC).await.expect("partitions")).await.expect("an assignment");
    consumer.seek_all(Start::Earliest).await.expect("a position");
    let mut numbers = BTreeSet::new();
    while !numbers.contains(&(TRANSACTIONS - 1)) {
        let values = next_records(&consumer).await.into_iter().filter_map(|record| record.value);
        numbers.extend(values.filter_map(|value| String::from_utf8_lossy(&value).parse::<u64>().ok()));
    }
    assert_eq!(numbers, (1..TRANSACTIONS).step_by(2).collect());
}

/// Closes a segment, which starts another pass.
fn roll(partition: &mut Partition) {
    std::thread::sleep(Duration::from_millis(60));
    partition.produce(keyed_batch(Compression::None, now_ms(), &[(Some("filler"), Some("filler"))]));
}

fn checkpoint(cluster: &Cluster, node: usize) -> Option<Metadata> {
    fs::metadata(cluster.directory(node).join(format!("{TOPIC}-0/checkpoint"))).ok()
}

fn passes(cluster: &Cluster, node: usize) -> usize {
    cluster.log(node).lines().filter(|line| line.contains("compacted") && line.contains(TOPIC)).count()
}

fn has_chunks(bucket: &Bucket) -> bool {
    files_below(bucket.path()).iter().any(|path| path.extension().is_some_and(|it| it == "chunk"))
}

/// Lets only the followers compact, and returns them.
fn compact_followers(cluster: &mut Cluster, leader: usize, partition: &mut Partition) -> Vec<usize> {
    let followers: Vec<usize> = (1..=3).filter(|node| *node != leader).collect();
    for &node in &followers {
        cluster.terminate(node);
        let compacts = ["--set", "log.cleaner.enable=true", "--set", "log.cleaner.backoff.ms=50"];
        cluster.launch_command(node, cluster.command(node).args(compacts));
        cluster.wait_until_serving();
    }
    wait_until("the followers have compacted", || {
        roll(partition);
        followers.iter().all(|node| passes(cluster, *node) > 2)
    });
    assert!(followers.iter().all(|node| checkpoint(cluster, *node).is_some_and(|it| it.len() > ABORTED_BYTES)));
    followers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_forget_the_aborted_transactions_that_all_have_compacted() {
    if skip_unless_leat("replicas_forget_the_aborted_transactions_that_all_have_compacted") {
        return;
    }
    let mut cluster = Cluster::start(3, &["log.cleaner.backoff.ms=50", "transaction.state.log.num.partitions=1"]);
    let (_, mut partition) = write_transactions(&cluster).await;
    let written_at = SystemTime::now();
    let is_pruned = |saved: Metadata| saved.modified().expect("a time") > written_at && saved.len() < ABORTED_BYTES / 2;
    wait_until("each replica has saved a small checkpoint", || {
        roll(&mut partition);
        (1..=3).all(|node| checkpoint(&cluster, node).is_some_and(is_pruned))
    });
    assert_only_committed_records_are_read(cluster.bootstrap()).await;
    cluster.kill_nodes(&[1, 2, 3]);
    cluster.restart_all();
    assert_only_committed_records_are_read(cluster.bootstrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: `just upgrade`"]
async fn previous_binary_uploads_aborted_records_at_level_4_that_stay_hidden() {
    let bucket = Bucket::new();
    // From level 5, the leader would not upload them.
    let settings = bucket.settings(&["log.cleaner.enable=false", "transaction.state.log.num.partitions=1"]);
    let mut cluster = start_at_level_4(&settings);
    let (leader, mut partition) = write_transactions(&cluster).await;
    let followers = compact_followers(&mut cluster, leader, &mut partition);

    // The followers keep their later cleaned segments, into whose offsets the first chunk extends.
    assert_eq!(alter(&mut partition, TIERED), (ErrorCode::NONE, String::new()));
    wait_until("the followers have deleted their first segment", || {
        roll(&mut partition);
        followers.iter().all(|node| !has_first_segment(&cluster, *node, TOPIC))
    });
    upgrade_offline(&mut cluster, &followers);
    assert_only_committed_records_are_read(cluster.address(followers[0])).await;
}

/// The leader is in the state that a restore from an older copy leaves, after which the followers
/// may have forgotten the aborted transactions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_records_are_not_uploaded_while_another_replica_may_have_compacted_them() {
    if skip_unless_leat("aborted_records_are_not_uploaded_while_another_replica_may_have_compacted_them") {
        return;
    }
    let bucket = Bucket::new();
    let mut cluster = bucket.cluster(3, &[NEVER_COMPACTS, "transaction.state.log.num.partitions=1"]);
    let (leader, mut partition) = write_transactions(&cluster).await;
    compact_followers(&mut cluster, leader, &mut partition);
    assert_eq!(alter(&mut partition, TIERED), (ErrorCode::NONE, String::new()));
    wait_until("health reports it", || {
        assert!(!has_chunks(&bucket));
        problem(&cluster, leader, "failing_uploads")
    });
    delete_records(&mut partition, 2 * TRANSACTIONS.cast_signed());
    wait_until("uploads have started", || {
        roll(&mut partition);
        has_chunks(&bucket)
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_upload_of_aborted_records_waits_for_every_replica() {
    if skip_unless_leat("the_first_upload_of_aborted_records_waits_for_every_replica") {
        return;
    }
    let bucket = Bucket::new();
    let mut cluster = bucket.cluster(3, &[NEVER_COMPACTS, "transaction.state.log.num.partitions=1"]);
    let (leader, mut partition) = write_transactions(&cluster).await;
    let follower = leader % 3 + 1;
    cluster.terminate(follower);
    assert_eq!(alter(&mut partition, TIERED), (ErrorCode::NONE, String::new()));
    wait_until("health reports it", || {
        assert!(!has_chunks(&bucket));
        problem(&cluster, leader, "failing_uploads")
    });
    cluster.restart(follower);
    wait_until("uploads have started", || has_chunks(&bucket));
    assert_only_committed_records_are_read(cluster.bootstrap()).await;
}
