//! Restarts of a broker: planned with many partitions, and after a power loss.

use std::fs;
use std::time::Duration;

use leat_client::NewTopic;
use leat_protocol::ErrorCode;
use leat_protocol::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};

use super::{admin, elect_preferred, leader, wait_in_sync};
use crate::harness::{Cluster, Partition, TIMEOUT_MS, batch, describe_topic, skip_unless_leat, wait_until};

pub(super) fn create_led_by_broker_3(cluster: &Cluster, name: &str, partitions: i32) {
    let assignment = |partition_index| CreatableReplicaAssignment { partition_index, broker_ids: vec![3, 1, 2] };
    let assignments = (0..partitions).map(assignment).collect();
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..CreateTopicsRequest::default() };
    assert_eq!(cluster.connect(1).call(7, &request).topics[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_shutdown_hands_over_every_leadership_and_the_restart_rejoins_every_partition() {
    if skip_unless_leat("a_shutdown_hands_over_every_leadership_and_the_restart_rejoins_every_partition") {
        return;
    }
    // Broker 3 leads more partitions than a shard transfers at a time.
    let topics: Vec<_> = (0..leat_tests::tier::pick(1, 66)).map(|number| format!("many-{number}")).collect();
    // Behind proxies, the others do not notice the exit, so only a handover moves leadership.
    let mut cluster = Cluster::builder(3).proxies().timeouts(10_000, 60_000).set(&["leat.shards=1"]).start();
    let mut connection = cluster.connect(1);
    let mut wait_for_in_sync = |topic: &str| {
        wait_until("all replicas are in sync", || {
            let partitions = describe_topic(&mut connection, topic).partitions;
            !partitions.is_empty() && partitions.iter().all(|partition| partition.isr_nodes.len() == 3)
        });
    };
    for topic in &topics {
        create_led_by_broker_3(&cluster, topic, 150);
        wait_for_in_sync(topic);
    }
    // The handover takes several seconds, as it does with thousands of partitions.
    cluster.net().limit_bandwidth(3, leat_tests::tier::pick(20_000, 10_000_000));
    cluster.terminate(3);
    cluster.net().restore();
    assert!(!cluster.log(3).contains("no other broker took over"), "{}", cluster.log(3));
    for topic in &topics {
        let partitions = || describe_topic(&mut cluster.connect(1), topic).partitions;
        wait_until("the others lead", || partitions().iter().all(|partition| [1, 2].contains(&partition.leader_id)));
    }
    cluster.restart(3);
    topics.iter().for_each(|topic| wait_for_in_sync(topic));
}

/// Broker 1 loses the record with its page cache, broker 3 never had it, and broker 2 is away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_power_loss_loses_no_record_of_a_relaxed_topic() {
    if skip_unless_leat("one_power_loss_loses_no_record_of_a_relaxed_topic") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let topic = NewTopic::new("relaxed").replicas(&[1, 2, 3]).config("flush.messages", "1000");
    admin(&cluster.bootstrap()).await.create_topic(topic).await.unwrap();
    elect_preferred(&cluster, "relaxed", 1).await;
    wait_in_sync(&cluster.address(1), "relaxed", 0).await;
    cluster.terminate(3);
    let log = cluster.directory(1).join(format!("relaxed-0/{:020}.log", 0));
    let synced = fs::read(&log).unwrap();
    Partition { topic: "relaxed".to_owned(), connection: cluster.connect(1) }.append_at(0, batch(&["acknowledged"]));
    cluster.kill_nodes(&[1, 2]);
    cluster.empty_journal(1);
    fs::write(&log, synced).unwrap();
    fs::remove_file(cluster.directory(1).join("boot")).unwrap();

    cluster.restart_nodes(&[1, 3]);
    // Time for the election that must not happen.
    let _ = tokio::time::timeout(Duration::from_secs(7), leader(&cluster.address(1), "relaxed", 0, None)).await;
    cluster.restart(2);
    wait_in_sync(&cluster.address(1), "relaxed", 0).await;
    let mut partition = Partition { topic: "relaxed".to_owned(), connection: cluster.connect(1) };
    assert_eq!(partition.offset_at_leader(-1), 1);
    assert_eq!(partition.read(0), [(0, "acknowledged".to_owned())]);
}
