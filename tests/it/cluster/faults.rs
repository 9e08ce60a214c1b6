//! What a majority can do and a minority cannot: network partitions, simultaneous kills, full disks
//! and interrupted reassignments.

use std::time::Duration;

use leat_client::{NewTopic, Producer, ProducerRecord, TopicPartition};
use leat_protocol::ErrorCode;

use super::history::{self, Load};
use super::members::{connect, create_topic_on, wait_for_replicas};
use super::{admin, create, elect_preferred, leader, rounds, wait_in_sync};
use crate::harness::{
    Cluster, Partition, batch, describe_topic, log_of, skip_unless_leat, wait_until, wait_until_async,
};
use crate::reassignments::reassign;

/// Produces one record directly to `node`. Returns the error code and the offset.
pub(super) fn produce_to_node(cluster: &Cluster, node: usize, topic: &str, acks: i16, value: &str) -> (ErrorCode, i64) {
    let mut partition = Partition { topic: topic.to_owned(), connection: connect(cluster, node) };
    let mut request = partition.produce_request(acks, batch(&[value]));
    request.timeout_ms = 1500;
    let response = partition.connection.call(9, &request).responses.remove(0).partition_responses.remove(0);
    (response.error_code, response.base_offset)
}

/// Waits until a broker reports no leader, which makes its clients query other brokers.
fn wait_for_no_leader(cluster: &Cluster, node: usize, topic: &str) {
    let mut connection = connect(cluster, node);
    let partition = wait_until(&format!("broker {node} reports no leader"), || {
        describe_topic(&mut connection, topic).partitions.into_iter().find(|partition| partition.leader_id == -1)
    });
    assert_eq!(partition.error_code, ErrorCode::LEADER_NOT_AVAILABLE);
}

/// Waits until the load has completed this many further records.
pub(super) async fn wait_for_acks(load: &Load, records: usize) {
    let target_count = load.completed() + records;
    wait_until_async("more records are acknowledged", async || load.completed() >= target_count).await;
}

/// Creates a topic on these brokers and starts a continuous produce and consume load on it.
pub(super) async fn create_topic_with_load(cluster: &Cluster, topic: &str, replicas: &[i32]) -> Load {
    create_topic_on(cluster, topic, replicas).await;
    let load = Load::start(&cluster.bootstrap(), topic, 0).await;
    wait_for_acks(&load, 100).await;
    load
}

/// Records that only the isolated leader appended are acknowledged at most with acks=1, and are
/// truncated when it becomes a follower.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_leader_acknowledges_nothing_and_truncates_when_it_rejoins() {
    if skip_unless_leat("an_isolated_leader_acknowledges_nothing_and_truncates_when_it_rejoins") {
        return;
    }
    let cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).start();
    create_topic_on(&cluster, "cut", &[1, 2, 3]).await;
    let load = Load::start(&cluster.bootstrap(), "cut", 0).await;
    let mut unreplicated = Vec::new();
    // On a busy machine the leader may have stepped down before the write arrives.
    for round in 0..rounds(1) + 4 {
        wait_for_acks(&load, 100).await;
        let old_leader = leader(&cluster.bootstrap(), "cut", 0, None).await;
        let others: Vec<usize> = (1..=3).filter(|&node| node != old_leader).collect();
        cluster.net().cut(&[old_leader], &others);
        let number = 1_000_000_000 + 2 * round;
        let acks_1_result = produce_to_node(&cluster, old_leader, "cut", 1, &number.to_string());
        let acks_all_result = produce_to_node(&cluster, old_leader, "cut", -1, &(number + 1).to_string());
        assert_ne!(acks_all_result.0, ErrorCode::NONE, "acknowledged by one of three");
        leader(&cluster.address(others[0]), "cut", 0, Some(old_leader)).await;
        wait_for_acks(&load, 100).await;
        cluster.net().restore();
        wait_in_sync(&cluster.address(old_leader), "cut", 0).await;
        if acks_1_result.0 == ErrorCode::NONE {
            unreplicated.push((old_leader, acks_1_result.1));
            if unreplicated.len() == rounds(1) {
                break;
            }
        }
    }
    let (last_isolated_leader, _) = *unreplicated.last().expect("a record that only the leader appended");
    let report = load.stop().await;
    report.assert_no_errors();
    // Make the old leader serve its log, which must now match the others'.
    let replicas: Vec<i32> = [last_isolated_leader, last_isolated_leader % 3 + 1, (last_isolated_leader + 1) % 3 + 1]
        .iter()
        .map(|&node| node as i32)
        .collect();
    assert_eq!(reassign(&mut connect(&cluster, 1), "cut", 0, Some(replicas.clone())), ErrorCode::NONE);
    wait_for_replicas(&cluster, 1, "cut", &replicas).await;
    elect_preferred(&cluster, "cut", last_isolated_leader).await;
    report.check(&cluster.bootstrap()).await;
    let records = history::read(&cluster.bootstrap(), "cut", 0).await;
    for (_, offset) in unreplicated {
        let record = records
            .iter()
            .find(|(record_offset, _)| *record_offset == offset)
            .expect("the load's record of that offset");
        assert!(record.1 < 1_000_000_000, "a record that no majority had is at {offset}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_nodes_split_evenly_acknowledge_nothing_until_one_half_has_a_majority() {
    if skip_unless_leat("five_nodes_split_evenly_acknowledge_nothing_until_one_half_has_a_majority") {
        return;
    }
    let mut cluster = Cluster::builder(5).proxies().timeouts(2_000, 3_000).start();
    let load = create_topic_with_load(&cluster, "split", &[1, 2, 3, 4, 5]).await;
    // It returns in the half without a metadata quorum, where it could not learn of the topic.
    let replica = || Partition { topic: "split".to_owned(), connection: connect(&cluster, 5) };
    wait_until("broker 5 has records", || replica().fetch(0).high_watermark > 0);
    cluster.kill(5);
    cluster.net().cut(&[1, 2], &[3, 4]);
    // Records that three replicas already had may still be acknowledged.
    let sent_before = load.sent();
    (1..=4).for_each(|node| wait_for_no_leader(&cluster, node, "split"));
    // Each half has the time for an election.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(load.completed() <= sent_before, "neither half commits");
    // The fifth node rejoins one of the halves.
    cluster.net().restore();
    cluster.net().cut(&[1, 2], &[3, 4, 5]);
    cluster.restart(5);
    wait_for_acks(&load, 100).await;
    cluster.net().restore();
    wait_in_sync(&cluster.address(1), "split", 0).await;
    load.finish(&cluster.address(2)).await;
}

/// `min.insync.replicas` can require more replicas than the commit majority.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn min_insync_of_all_replicas_blocks_acks_while_one_is_down() {
    if skip_unless_leat("min_insync_of_all_replicas_blocks_acks_while_one_is_down") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let admin_client = admin(&cluster.bootstrap()).await;
    let topic = NewTopic::new("all-three").replicas(&[1, 2, 3]).config("min.insync.replicas", "3");
    admin_client.create_topic(topic).await.unwrap();
    admin_client.close().await;
    let leader_id: usize = 1;
    elect_preferred(&cluster, "all-three", leader_id).await;
    wait_in_sync(&cluster.address(leader_id), "all-three", 0).await;
    let mut partition = Partition { topic: "all-three".to_owned(), connection: connect(&cluster, leader_id) };
    let write = |cluster: &Cluster, acks| produce_to_node(cluster, leader_id, "all-three", acks, "0").0;
    partition.append(batch(&["0"]));
    let killed_follower = leader_id % 3 + 1;
    cluster.kill(killed_follower);
    // Records accepted before the leader notices the failure wait for the missing replica.
    let error_code = wait_until("the leader notices the failure", || {
        Some(write(&cluster, -1)).filter(|code| *code != ErrorCode::REQUEST_TIMED_OUT)
    });
    assert_eq!(error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(write(&cluster, 1), ErrorCode::NONE);
    cluster.restart(killed_follower);
    wait_in_sync(&cluster.address(leader_id), "all-three", 0).await;
    partition.append(batch(&["0"]));
}

/// With acks=0, closing the connection is the only way to report an error. Otherwise the client
/// would keep writing to a broker that no longer leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acks_0_produce_to_a_follower_closes_the_connection() {
    if skip_unless_leat("acks_0_produce_to_a_follower_closes_the_connection") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    create(&cluster, "silent", 1).await;
    let leader_id = leader(&cluster.bootstrap(), "silent", 0, None).await;
    let mut follower = Partition { topic: "silent".to_owned(), connection: connect(&cluster, leader_id % 3 + 1) };
    let request = follower.produce_request(0, batch(&["0"]));
    follower.connection.send(9, &request);
    follower.connection.expect_closed();
}

/// A new replica that dies at any stage of joining, including during joint consensus, does not
/// block the partition.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reassignment_is_cancelled_when_the_new_replica_dies() {
    if skip_unless_leat("reassignment_is_cancelled_when_the_new_replica_dies") {
        return;
    }
    let mut cluster = Cluster::start(4, &[]);
    create_topic_on(&cluster, "dies", &[1, 2, 3]).await;
    let load = Load::start(&cluster.bootstrap(), "dies", 0).await;
    for round in 0..rounds(3) as u64 {
        wait_for_acks(&load, 50).await;
        assert_eq!(reassign(&mut connect(&cluster, 2), "dies", 0, Some(vec![1, 4, 2])), ErrorCode::NONE);
        tokio::time::sleep(Duration::from_millis(round * 37 % 200)).await;
        cluster.kill(4);
        let cancel_result = reassign(&mut connect(&cluster, 2), "dies", 0, None);
        if cancel_result == ErrorCode::NO_REASSIGNMENT_IN_PROGRESS {
            assert_eq!(reassign(&mut connect(&cluster, 2), "dies", 0, Some(vec![1, 2, 3])), ErrorCode::NONE);
        } else {
            assert_eq!(cancel_result, ErrorCode::NONE);
        }
        wait_for_replicas(&cluster, 2, "dies", &[1, 2, 3]).await;
        wait_for_acks(&load, 50).await;
        cluster.restart(4);
    }
    load.finish(&cluster.address(4)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_three_killed_and_started_at_once_lose_nothing() {
    if skip_unless_leat("two_of_three_killed_and_started_at_once_lose_nothing") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "two", 1).await;
    let load = Load::start(&cluster.bootstrap(), "two", 0).await;
    for round in 0..rounds(3) {
        wait_for_acks(&load, 100).await;
        let killed_nodes = [round % 3 + 1, (round + 1) % 3 + 1];
        killed_nodes.iter().for_each(|&node| cluster.kill(node));
        cluster.restart_nodes(&killed_nodes);
    }
    wait_for_acks(&load, 100).await;
    load.finish(&cluster.bootstrap()).await;
}

/// A broker that lost its directory is replaced by a new one, which receives all the data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_broker_is_replaced_by_a_new_one() {
    if skip_unless_leat("a_wiped_broker_is_replaced_by_a_new_one") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let load = create_topic_with_load(&cluster, "wiped", &[3, 1, 2]).await;
    cluster.kill(3);
    std::fs::remove_dir_all(cluster.directory(3)).unwrap();
    assert_eq!(cluster.add(), 4);
    assert_eq!(reassign(&mut connect(&cluster, 1), "wiped", 0, Some(vec![4, 1, 2])), ErrorCode::NONE);
    wait_for_replicas(&cluster, 1, "wiped", &[4, 1, 2]).await;
    // The new broker counts towards the quorum: with one of the old ones it forms a majority.
    cluster.kill(1);
    wait_for_acks(&load, 100).await;
    cluster.restart(1);
    load.finish(&cluster.address(4)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn leader_with_a_full_disk_hands_over_leadership() {
    if skip_unless_leat("leader_with_a_full_disk_hands_over_leadership") {
        return;
    }
    let overrides = ["log.segment.bytes=1048576"];
    let mut cluster = Cluster::builder(3).disks("24m").set(&overrides).start();
    let load = create_topic_with_load(&cluster, "full", &[1, 2, 3]).await;
    let full_node = leader(&cluster.bootstrap(), "full", 0, None).await;
    cluster.disk(full_node).fill(0);
    let next_leader = leader(&cluster.bootstrap(), "full", 0, Some(full_node)).await;
    wait_for_acks(&load, 500).await;
    // The metadata log also makes progress, whichever node led it.
    let admin_client = admin(&cluster.bootstrap()).await;
    admin_client.create_topic(NewTopic::new("meanwhile").replicas(&[next_leader as i32])).await.unwrap();
    admin_client.close().await;
    let (code, _) = produce_to_node(&cluster, full_node, "full", -1, "0");
    assert_eq!(code, ErrorCode::NOT_LEADER_OR_FOLLOWER, "the broker with the full disk redirects its clients");
    // With free space, the old leader becomes a follower and forms a majority with the third
    // broker.
    cluster.disk(full_node).remove_filler();
    cluster.kill(next_leader);
    wait_for_acks(&load, 100).await;
    cluster.restart(next_leader);
    load.finish(&cluster.bootstrap()).await;
}

/// In the log, the entry that deletes records comes after all the entries that do not fit on the
/// follower's disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn follower_with_a_full_disk_frees_space_when_the_leader_deletes() {
    if skip_unless_leat("follower_with_a_full_disk_frees_space_when_the_leader_deletes") {
        return;
    }
    let overrides = ["log.segment.bytes=1048576"];
    let mut cluster = Cluster::builder(3).disks("48m").set(&overrides).start();
    create_topic_on(&cluster, "small", &[1, 2, 3]).await;
    let leader_id: usize = 1;
    elect_preferred(&cluster, "small", leader_id).await;
    let follower = leader_id % 3 + 1;
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.unwrap();
    let produce_megabytes = async |megabytes: usize| {
        for _ in 0..megabytes * 10 {
            drop(producer.send(ProducerRecord::to("small").value(vec![7; 100_000])).await.unwrap());
        }
        producer.flush().await;
    };
    produce_megabytes(8).await;
    wait_in_sync(&cluster.bootstrap(), "small", 0).await;
    cluster.disk(follower).fill(0);
    produce_megabytes(8).await;
    let directory = cluster.directory(follower);
    wait_until("the follower's disk is full", || log_of(&directory).contains("the disk is not accepting writes"));
    let admin_client = admin(&cluster.bootstrap()).await;
    let deleted = admin_client.delete_records(&[(TopicPartition::new("small", 0), 150)]).await;
    assert_eq!(deleted[0].as_ref().unwrap(), &150);
    admin_client.close().await;
    // The follower is now needed for the majority.
    cluster.kill(follower % 3 + 1);
    produce_megabytes(1).await;
    let mut partition = Partition { topic: "small".to_owned(), connection: connect(&cluster, leader_id) };
    partition.follow_leader();
    partition.append(batch(&["the last"]));
}

/// Two of three disks suffice for an acknowledgement, whichever replica has the slow one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn one_slow_disk_on_a_follower_or_the_leader_does_not_block_writes() {
    if skip_unless_leat("one_slow_disk_on_a_follower_or_the_leader_does_not_block_writes") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let load = create_topic_with_load(&cluster, "slow", &[1, 2, 3]).await;
    for is_leader in [false, true] {
        let leader_id = leader(&cluster.bootstrap(), "slow", 0, None).await;
        let node = if is_leader { leader_id } else { leader_id % 3 + 1 };
        let slow_disk = cluster.slow_disk(node, 300);
        wait_for_acks(&load, 1000).await;
        drop(slow_disk);
        wait_in_sync(&cluster.bootstrap(), "slow", 0).await;
        // The node has everything that it acknowledged meanwhile, and is now needed for the
        // majority.
        let other_node = node % 3 + 1;
        cluster.kill(other_node);
        wait_for_acks(&load, 100).await;
        cluster.restart(other_node);
        wait_in_sync(&cluster.bootstrap(), "slow", 0).await;
    }
    load.finish(&cluster.bootstrap()).await;
}
