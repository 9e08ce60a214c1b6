//! A follower that is behind, at the end of a slow link.

use leat_protocol::ErrorCode;

use super::members::create_topic_on;
use super::restart::create_led_by_broker_3;
use super::{elect_preferred, wait_in_sync};
use crate::harness::{Cluster, Partition, batch, describe_topic, skip_unless_leat, wait_until};

const BATCH_BYTES: usize = 100_000;

/// Creates a topic on all brokers that broker 1 leads.
async fn topic(cluster: &Cluster, name: &str) -> Partition {
    create_topic_on(cluster, name, &[1, 2, 3]).await;
    elect_preferred(cluster, name, 1).await;
    wait_in_sync(&cluster.address(1), name, 0).await;
    Partition { topic: name.to_owned(), connection: cluster.connect(1) }
}

fn fill(partition: &mut Partition, batches: i64) {
    let records = batch(&[&"x".repeat(BATCH_BYTES)]);
    (0..batches).for_each(|offset| partition.append_at(offset, records.clone()));
}

/// Whether broker 3 serves the record at `offset`.
fn follower_has(cluster: &Cluster, partition: &Partition, offset: i64) -> bool {
    Partition { topic: partition.topic.clone(), connection: cluster.connect(3) }.fetch(offset).high_watermark > offset
}

/// Writes 12 MB to four partitions, while broker 3 is stopped or slow.
async fn assert_bytes_are_sent_once(is_stopped: bool) {
    const BATCHES: i64 = 30;
    let mut cluster = Cluster::builder(3).proxies().set(&["leat.shards=1"]).start();
    let mut partitions = Vec::new();
    for name in ["a", "b", "c", "d"] {
        partitions.push(topic(&cluster, name).await);
    }
    cluster.net().limit_bandwidth(3, 2_000_000);
    if is_stopped {
        cluster.terminate(3);
    }
    partitions.iter_mut().for_each(|partition| fill(partition, BATCHES));
    if is_stopped {
        cluster.restart(3);
    }
    for partition in &partitions {
        wait_until("the follower has caught up", || follower_has(&cluster, partition, BATCHES - 1));
    }
    let carried = cluster.net().carried_bytes(1, 3) + cluster.net().carried_bytes(2, 3);
    let written = partitions.len() * BATCHES as usize * BATCH_BYTES;
    assert!(carried < written * 12 / 10, "{carried} bytes were sent for {written}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_follower_is_sent_each_byte_once() {
    if !skip_unless_leat("a_restarted_follower_is_sent_each_byte_once") {
        assert_bytes_are_sent_once(true).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_producers_outpace_is_sent_each_byte_once() {
    if !skip_unless_leat("a_follower_that_producers_outpace_is_sent_each_byte_once") {
        assert_bytes_are_sent_once(false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_catch_up_does_not_delay_other_partitions() {
    if skip_unless_leat("a_catch_up_does_not_delay_other_partitions") {
        return;
    }
    let mut cluster = Cluster::builder(3).proxies().set(&["leat.shards=1"]).start();
    let (mut behind, mut current) = (topic(&cluster, "behind").await, topic(&cluster, "current").await);
    cluster.terminate(3);
    fill(&mut behind, 100);
    // The catch-up would take 200 seconds.
    cluster.net().limit_bandwidth(3, 50_000);
    cluster.restart(3);
    wait_until("the catch-up has started", || follower_has(&cluster, &behind, 0));
    wait_in_sync(&cluster.address(1), "current", 0).await;
    current.append_at(0, batch(&["new"]));
    wait_until("the new record is replicated", || follower_has(&cluster, &current, 0));
    assert!(!follower_has(&cluster, &behind, 99));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_leaves_the_in_sync_replicas_after_the_configured_lag() {
    if skip_unless_leat("a_follower_leaves_the_in_sync_replicas_after_the_configured_lag") {
        return;
    }
    let lags = ["1:replica.lag.time.max.ms=1000", "2:replica.lag.time.max.ms=600000"];
    let cluster = Cluster::builder(3).timeouts(3_000, 60_000).set(&lags).start();
    let mut strict = topic(&cluster, "strict").await;
    create_topic_on(&cluster, "lenient", &[2, 1, 3]).await;
    elect_preferred(&cluster, "lenient", 2).await;
    wait_in_sync(&cluster.address(1), "lenient", 0).await;
    cluster.pause(3);
    fill(&mut Partition { topic: "lenient".to_owned(), connection: cluster.connect(2) }, 1);
    fill(&mut strict, 1);
    let is_in_sync = |topic| describe_topic(&mut cluster.connect(1), topic).partitions[0].isr_nodes.contains(&3);
    wait_until("the follower has left", || !is_in_sync("strict"));
    assert!(is_in_sync("lenient"));
}

#[test]
fn heartbeats_of_many_lagging_partitions_leave_the_link_to_their_records() {
    if skip_unless_leat("heartbeats_of_many_lagging_partitions_leave_the_link_to_their_records") {
        return;
    }
    const PARTITIONS: usize = 150;
    const BYTES: usize = 6_000;
    let mut cluster = Cluster::builder(3).proxies().set(&["leat.shards=1"]).start();
    create_led_by_broker_3(&cluster, "many", PARTITIONS as i32);
    let describe = |cluster: &Cluster| describe_topic(&mut cluster.connect(3), "many").partitions;
    let wait_for_in_sync = |cluster: &Cluster| {
        let count = || describe(cluster).iter().filter(|partition| partition.isr_nodes.len() == 3).count();
        wait_until("all replicas are in sync", || count() == PARTITIONS);
    };
    wait_for_in_sync(&cluster);
    cluster.terminate(2);
    wait_until("it is down", || describe(&cluster).iter().all(|it| it.isr_nodes.len() == 2 && it.leader_id > 0));
    for described in describe(&cluster) {
        let mut leader = Partition { topic: "many".into(), connection: cluster.connect(described.leader_id as usize) };
        let mut request = leader.produce_request(-1, batch(&[&"x".repeat(BYTES)]));
        request.topic_data[0].partition_data[0].index = described.partition_index;
        assert_eq!(leader.connection.call(9, &request).responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }
    let carried = |cluster: &Cluster| cluster.net().carried_bytes(2, 1) + cluster.net().carried_bytes(2, 3);
    let before = carried(&cluster);
    cluster.net().limit_bandwidth(2, 60_000);
    cluster.restart(2);
    wait_for_in_sync(&cluster);
    let (sent, written) = (carried(&cluster) - before, PARTITIONS * BYTES);
    assert!(sent < 2 * written, "{sent} bytes were sent for {written}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace"]
async fn a_follower_with_a_slow_disk_does_not_hold_its_backlog_in_memory() {
    if skip_unless_leat("a_follower_with_a_slow_disk_does_not_hold_its_backlog_in_memory") {
        return;
    }
    let cluster = Cluster::start(3, &["leat.memory.bytes=134217728"]);
    let mut partitions = Vec::new();
    for name in 0..8 {
        partitions.push(topic(&cluster, &format!("t{name}")).await);
    }
    let (slow_disk, records) = (cluster.slow_disk(3, 4000), batch(&[&"x".repeat(1_000_000)]));
    for offset in 0..30 {
        partitions.iter_mut().for_each(|partition| partition.append_at(offset, records.clone()));
    }
    drop(slow_disk);
    for partition in &partitions {
        wait_until("the follower has caught up", || follower_has(&cluster, partition, 29));
    }
    assert!(cluster.peak_anonymous_bytes(3) < 128 << 20, "{}", cluster.peak_anonymous_bytes(3));
}
