//! Brokers in different racks, and which replica consumers fetch from.

use std::time::Duration;

use leat_client::{Consumer, Start, TopicPartition};
use leat_protocol::messages::PartitionData;
use leat_protocol::{ErrorCode, Records};

use super::balancing::wait_for_status;
use super::history::Load;
use super::members::{connect, create_topic_on};
use super::{admin, create, elect_preferred, leader, partition_description, wait_in_sync, write};
use crate::harness::{Cluster, Partition, next_records, skip_unless_leat, wait_until, wait_until_async};
use crate::http::{get, sample};

pub(super) const RACK_AWARE_SELECTOR_SETTING: &str =
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The response of `node` to a fetch from a consumer in `rack`.
fn fetch_from_rack(cluster: &Cluster, node: usize, version: i16, rack: &str) -> PartitionData {
    let mut partition = Partition { topic: "near".to_owned(), connection: connect(cluster, node) };
    let mut request = partition.fetch_request(0);
    request.rack_id = rack.into();
    let data = partition.connection.call(version, &request).responses.remove(0).partitions.remove(0);
    assert_eq!(data.error_code, ErrorCode::NONE);
    data
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_reads_from_the_replica_in_its_rack_and_from_the_leader_without_one() {
    if skip_unless_leat("a_consumer_reads_from_the_replica_in_its_rack_and_from_the_leader_without_one") {
        return;
    }
    let mut cluster =
        Cluster::builder(3).racks(&["rack-1", "rack-2", "rack-3"]).set(&[RACK_AWARE_SELECTOR_SETTING]).start();
    create_topic_on(&cluster, "near", &[1, 2, 3]).await;
    write(&cluster.bootstrap(), "near", 0..100).await;
    let (leader_id, same_rack_follower, other_follower) = (1, 2, 3);
    elect_preferred(&cluster, "near", leader_id).await;
    // A new leader redirects consumers only to followers that have responded to it.
    wait_in_sync(&cluster.address(leader_id), "near", 0).await;
    let rack = |node| format!("rack-{node}");
    let admin_client = admin(&cluster.bootstrap()).await;
    let brokers = admin_client.describe_cluster().await.unwrap().brokers;
    admin_client.close().await;
    assert!(brokers.iter().all(|broker| broker.rack.as_deref() == Some(&format!("rack-{}", broker.id))), "{brokers:?}");
    let fetch_result = |version, rack: &str| {
        let data = fetch_from_rack(&cluster, leader_id, version, rack);
        (data.preferred_read_replica, data.records.as_ref().map_or(0, Records::len) > 0)
    };
    assert_eq!(fetch_result(11, &rack(same_rack_follower)), (same_rack_follower as i32, false));
    assert_eq!(fetch_result(12, &rack(other_follower)), (other_follower as i32, false));
    for rack in [&rack(leader_id), "rack-9", ""] {
        assert_eq!(fetch_result(12, rack), (-1, true), "{rack:?}");
    }
    assert_eq!(fetch_result(10, ""), (-1, true), "a client without follower fetching");
    assert_eq!(
        fetch_from_rack(&cluster, other_follower, 12, &rack(same_rack_follower)).preferred_read_replica,
        -1,
        "a follower never redirects"
    );

    let bytes_out = |node| {
        let metrics = get(cluster.http_address(node).parse().expect("an address"), "/metrics").1;
        sample(&metrics, "kafka_server_brokertopicmetrics_bytesout_total{topic=\"near\"}").unwrap_or(0.0)
    };
    let bytes_out_before = [bytes_out(leader_id), bytes_out(other_follower), bytes_out(same_rack_follower)];
    let builder =
        Consumer::builder().bootstrap(cluster.bootstrap()).set("client.rack", rack(same_rack_follower)).unwrap();
    let consumer = builder.set("retry.backoff.ms", "20").unwrap().build().await.unwrap();
    let partition = TopicPartition::new("near", 0);
    consumer.assign(std::slice::from_ref(&partition)).await.unwrap();
    consumer.seek(&partition, Start::Earliest).await.unwrap();
    consume_until_offset(&consumer, 100).await;
    assert_eq!(
        [bytes_out(leader_id), bytes_out(other_follower)],
        bytes_out_before[..2],
        "only the replica in the consumer's rack was read"
    );
    assert!(bytes_out(same_rack_follower) > bytes_out_before[2]);

    // Without that replica, the consumer falls back to the leader, which stops redirecting to it.
    cluster.kill(same_rack_follower);
    write(&cluster.bootstrap(), "near", 100..200).await;
    consume_until_offset(&consumer, 200).await;
    wait_until("the leader detects the failure", || {
        fetch_from_rack(&cluster, leader_id, 12, &rack(same_rack_follower)).preferred_read_replica == -1
    });
    consumer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_brokers_in_three_racks_serve_every_partition_while_a_rack_is_cut_off() {
    if skip_unless_leat("five_brokers_in_three_racks_serve_every_partition_while_a_rack_is_cut_off") {
        return;
    }
    let racks = ["a", "b", "c", "b", "a"];
    let cluster = Cluster::builder(5).racks(&racks).proxies().timeouts(2_000, 3_000).start();
    let (isolated, connected, via) = ([1, 5], [2, 3, 4], cluster.address(3));
    let admin = admin(&via).await;
    wait_for_status(&admin, "all brokers are up", |status| status.brokers.iter().filter(|it| it.alive).count() == 5)
        .await;
    admin.close().await;
    create(&cluster, "spread", 5).await;
    let (mut loads, mut leaders) = (Vec::new(), Vec::new());
    for partition in 0..5 {
        let replicas = partition_description(&via, "spread", partition).await.replicas;
        let mut replica_racks: Vec<_> = replicas.iter().map(|&node| racks[node as usize - 1]).collect();
        replica_racks.sort_unstable();
        assert_eq!(replica_racks, ["a", "b", "c"], "{replicas:?}");
        wait_in_sync(&via, "spread", partition).await;
        leaders.push(leader(&via, "spread", partition, None).await);
        loads.push(Load::start_with_interval(&via, "spread", partition as i32, Duration::from_millis(50)).await);
    }
    assert!(leaders.iter().any(|leader| isolated.contains(leader)), "{leaders:?}");

    cluster.net().cut(&isolated, &connected);
    for (partition, load) in loads.iter().enumerate() {
        let sent_before = load.sent();
        wait_until("a record sent after the cut is acknowledged", || load.completed() > sent_before);
        wait_until_async("another rack leads", async || {
            connected.contains(&leader(&via, "spread", partition, None).await)
        })
        .await;
    }
    cluster.net().restore();
    for (partition, load) in loads.into_iter().enumerate() {
        wait_in_sync(&via, "spread", partition).await;
        load.finish(&cluster.address(1)).await;
    }
}

/// Consumes until all records before `end_offset` have been received.
async fn consume_until_offset(consumer: &Consumer, end_offset: i64) {
    let mut next_offset = 0;
    while next_offset < end_offset {
        let records = next_records(consumer).await;
        next_offset = records.last().map_or(next_offset, |record| record.offset + 1);
    }
}
