//! A broker without a majority or a working disk lets go of its partitions and its clients.

use leat_client::cluster_api::ProblemKind;
use leat_client::{Producer, ProducerRecord};
use leat_protocol::ErrorCode;
use leat_protocol::messages::{FindCoordinatorRequest, HeartbeatRequest, MetadataRequest};

use super::faults::produce_to_node;
use super::health::{problems, wait_for_problems};
use super::members::create_topic_on;
use super::racks::RACK_AWARE_SELECTOR_SETTING;
use super::{admin, elect_preferred, leader, wait_in_sync, write};
use crate::harness::{Cluster, Partition, describe_topic, skip_unless_leat, wait_until, wait_until_async};
use crate::http::{get, sample};

fn replica(cluster: &Cluster, node: usize, topic: &str) -> Partition {
    Partition { topic: topic.to_owned(), connection: cluster.connect(node) }
}

fn probe(cluster: &Cluster, node: usize, path: &str) -> Result<(), String> {
    let (status, reason) = get(cluster.http_address(node).parse().unwrap(), path);
    if status == 200 { Ok(()) } else { Err(reason) }
}

async fn create_led_by_first(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    create_topic_on(cluster, topic, replicas).await;
    elect_preferred(cluster, topic, replicas[0] as usize).await;
    write(&cluster.bootstrap(), topic, 0..1).await;
    wait_in_sync(&cluster.bootstrap(), topic, 0).await;
}

fn wait_until_fenced(cluster: &Cluster, node: usize, cause: &str, via: usize) {
    for path in ["/readyz", "/readyz?in-sync"] {
        wait_until("it is not ready", || probe(cluster, node, path).is_err_and(|reason| reason.contains(cause)));
    }
    wait_until("a metric shows it", || {
        let metrics = get(cluster.http_address(node).parse().unwrap(), "/metrics").1;
        sample(&metrics, r#"leat_health_problems{kind="broker_fenced",severity="warning"}"#) == Some(1.0)
    });
    wait_until("health names the broker", || {
        problems(cluster, via).iter().any(|it| it.kind == ProblemKind::BrokerFenced && it.broker == Some(node as i32))
    });
}

async fn check_isolation_of_broker_3(isolate: impl Fn(&Cluster)) {
    let cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).start();
    create_led_by_first(&cluster, "idle", &[3, 1, 2]).await;
    create_led_by_first(&cluster, "single", &[3]).await;
    wait_for_problems(&cluster, 3, &[]);
    isolate(&cluster);
    wait_until("it rejects its consumers", || {
        replica(&cluster, 3, "idle").fetch(0).error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER
    });
    wait_until_fenced(&cluster, 3, "majority", 3);
    assert_eq!(probe(&cluster, 3, "/healthz"), Ok(()));

    let mut unaffected = replica(&cluster, 3, "single");
    let (mut retrying, request) = (cluster.connect(3), MetadataRequest { topics: None, ..MetadataRequest::default() });
    assert_eq!(retrying.call(12, &request).brokers.len(), 3, "a new client learns of the other brokers");
    wait_until("a client that retries is disconnected", || {
        assert_eq!(unaffected.list_offset(-1).offset, 1);
        retrying.send(12, &request);
        retrying.receive_frame().is_none()
    });
    assert_eq!(unaffected.read(0).len(), 1);
    assert_eq!(produce_to_node(&cluster, 3, "single", 1, "1").0, ErrorCode::NONE);
    assert_eq!(write(&cluster.address(3), "idle", 1..2).await, 1, "a client that starts there finds the new leader");
    let operator = admin(&cluster.address(3)).await;
    assert!(operator.cluster_status(None).await.is_ok());
    wait_until_async("an operator gets the view of the majority", async || {
        operator.cluster_health().await.unwrap().node_id != 3
    })
    .await;
    operator.close().await;
    cluster.cli(3, "topic create meanwhile --replication-factor 2").ok();

    cluster.net().restore();
    wait_until("it is ready again", || probe(&cluster, 3, "/readyz?in-sync"));
    wait_for_problems(&cluster, 3, &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_broker_releases_its_idle_partitions_and_its_clients() {
    if skip_unless_leat("an_isolated_broker_releases_its_idle_partitions_and_its_clients") {
        return;
    }
    check_isolation_of_broker_3(|cluster| cluster.net().cut(&[3], &[1, 2])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_receives_but_cannot_send_is_isolated_too() {
    if skip_unless_leat("a_broker_that_receives_but_cannot_send_is_isolated_too") {
        return;
    }
    check_isolation_of_broker_3(|cluster| (1..=2).for_each(|to| cluster.net().cut_one_way(3, to))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_sends_but_cannot_receive_is_isolated_too() {
    if skip_unless_leat("a_broker_that_sends_but_cannot_receive_is_isolated_too") {
        return;
    }
    check_isolation_of_broker_3(|cluster| (1..=2).for_each(|from| cluster.net().cut_one_way(from, 3))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_broker_with_a_hung_disk_releases_its_consumers_and_its_idle_partitions() {
    if skip_unless_leat("a_broker_with_a_hung_disk_releases_its_consumers_and_its_idle_partitions") {
        return;
    }
    let cluster =
        Cluster::builder(3).racks(&["a", "b", "c"]).timeouts(2_000, 3_000).set(&[RACK_AWARE_SELECTOR_SETTING]).start();
    create_led_by_first(&cluster, "busy", &[1, 2, 3]).await;
    create_led_by_first(&cluster, "idle", &[3, 1, 2]).await;
    let fetch_from_rack_c = |node| {
        let mut partition = replica(&cluster, node, "busy");
        let mut request = partition.fetch_request(0);
        request.rack_id = "c".into();
        request.topics[0].partitions[0].current_leader_epoch =
            describe_topic(&mut cluster.connect(1), "busy").partitions[0].leader_epoch;
        let data = partition.call_fetch(&request);
        (data.error_code, data.preferred_read_replica)
    };
    let is_redirected = || [1, 2].into_iter().any(|node| fetch_from_rack_c(node).1 == 3);
    wait_until("the leader sends the consumer to its rack", is_redirected);

    let hung_disk = cluster.slow_disk(3, 600_000);
    write(&cluster.address(1), "busy", 1..2).await;
    wait_until_fenced(&cluster, 3, "disk", 1);
    assert_eq!(probe(&cluster, 3, "/healthz"), Ok(()));
    wait_until("it names the leader", || matches!(fetch_from_rack_c(3), (ErrorCode::NOT_LEADER_OR_FOLLOWER, 1 | 2)));
    wait_until("the leader keeps the consumer", || !is_redirected());
    leader(&cluster.address(1), "idle", 0, Some(3)).await;

    drop(hung_disk);
    wait_until("it serves again", || is_redirected() && fetch_from_rack_c(3).0 == ErrorCode::NONE);
    wait_until("it is ready again", || probe(&cluster, 3, "/readyz"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_starting_broker_waits_until_its_registration_can_be_committed() {
    if skip_unless_leat("a_starting_broker_waits_until_its_registration_can_be_committed") {
        return;
    }
    let (mut cluster, hung_disks) = start_while_the_metadata_hangs("broker.rack=changed").await;
    drop(hung_disks);
    cluster.wait_until_serving();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_starting_broker_waits_until_its_bootstrap_user_can_be_committed() {
    if skip_unless_leat("a_starting_broker_waits_until_its_bootstrap_user_can_be_committed") {
        return;
    }
    let (mut cluster, hung_disks) = start_while_the_metadata_hangs("leat.bootstrap.user=ann:a-long-password").await;
    drop(hung_disks);
    cluster.wait_until_serving();
    let users = cluster.cli(3, "user list");
    assert!(users.out.contains("ann"), "{users:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_starting_broker_exits_if_its_metadata_log_fails() {
    if skip_unless_leat("a_starting_broker_exits_if_its_metadata_log_fails") {
        return;
    }
    let (mut cluster, hung_disks) = start_while_the_metadata_hangs("broker.rack=changed").await;
    let _failing_disk = cluster.failing_disk(3);
    drop(hung_disks);
    wait_until("it has exited", || cluster.has_exited(3));
    assert!(cluster.log(3).contains("the metadata log has failed"), "{}", cluster.log(3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_starting_broker_exits_if_its_metadata_log_fails_while_it_recovers() {
    if skip_unless_leat("a_starting_broker_exits_if_its_metadata_log_fails_while_it_recovers") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    cluster.terminate(3);
    create_topic_on(&cluster, "meanwhile", &[1, 2]).await;
    std::fs::remove_file(cluster.directory(3).join("ballots")).expect("the votes");
    [1, 2].into_iter().for_each(|node| cluster.pause(node));
    cluster.launch_command(3, &mut cluster.command(3));
    wait_until("it waits for the others", || cluster.log(3).contains("not participating yet"));
    let _failing_disk = cluster.failing_disk(3);
    [1, 2].into_iter().for_each(|node| cluster.resume(node));
    wait_until("it has exited", || cluster.has_exited(3));
    assert!(cluster.log(3).contains("the metadata log has failed"), "{}", cluster.log(3));
}

/// Restarts broker 3 with a setting that it must commit, and returns when the first attempt has failed.
async fn start_while_the_metadata_hangs(setting: &str) -> (Cluster, impl Sized + use<>) {
    let mut cluster = Cluster::start(3, &[]);
    cluster.terminate(3);
    create_topic_on(&cluster, "meanwhile", &[1, 2]).await;
    let hung_disks = [1, 2].map(|node| cluster.slow_disk(node, 600_000));
    cluster.launch_command(3, cluster.command(3).args(["--set", setting]));
    wait_until("the commit has failed", || {
        cluster.assert_none_exited();
        cluster.log(3).contains("to commit this broker's start")
    });
    (cluster, hung_disks)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn an_idle_broker_notices_that_its_disk_hangs() {
    if skip_unless_leat("an_idle_broker_notices_that_its_disk_hangs") {
        return;
    }
    let cluster = Cluster::builder(1).timeouts(2_000, 3_000).start();
    let hung_disk = cluster.slow_disk(1, 600_000);
    wait_until_fenced(&cluster, 1, "disk", 1);
    drop(hung_disk);
    wait_until("it is ready again", || probe(&cluster, 1, "/readyz"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_broker_whose_disk_returns_errors_hands_over_and_loses_nothing() {
    if skip_unless_leat("a_broker_whose_disk_returns_errors_hands_over_and_loses_nothing") {
        return;
    }
    let mut cluster = Cluster::builder(3).timeouts(2_000, 3_000).start();
    create_led_by_first(&cluster, "busy", &[3, 1, 2]).await;
    create_led_by_first(&cluster, "idle", &[3, 1, 2]).await;
    let failing_disk = cluster.failing_disk(3);
    assert_eq!(write(&cluster.address(3), "busy", 1..10).await, 9);
    wait_until_fenced(&cluster, 3, "disk", 1);
    leader(&cluster.address(1), "idle", 0, Some(3)).await;
    assert_eq!(write(&cluster.address(3), "idle", 1..10).await, 9);
    create_topic_on(&cluster, "meanwhile", &[1, 2]).await;
    wait_until("it asks for a restart", || probe(&cluster, 3, "/healthz").is_err_and(|it| it.contains("restart")));

    drop(failing_disk);
    cluster.kill(3);
    cluster.restart(3);
    wait_for_problems(&cluster, 1, &[]);
    for topic in ["busy", "idle"] {
        wait_until("it has all records", || replica(&cluster, 3, topic).fetch(0).high_watermark == 10);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn a_broker_with_a_full_disk_is_named_and_hands_over_but_serves_reads() {
    if skip_unless_leat("a_broker_with_a_full_disk_is_named_and_hands_over_but_serves_reads") {
        return;
    }
    let cluster = Cluster::builder(3).disks("24m").set(&["log.segment.bytes=1048576"]).start();
    create_led_by_first(&cluster, "busy", &[3, 1, 2]).await;
    create_led_by_first(&cluster, "single", &[3]).await;
    cluster.disk(3).fill(0);
    wait_until("it hands over", || {
        produce_to_node(&cluster, 3, "busy", -1, &"x".repeat(500_000)).0 == ErrorCode::NOT_LEADER_OR_FOLLOWER
    });
    write(&cluster.address(3), "busy", 1..10).await;
    wait_until("health names the broker", || {
        problems(&cluster, 1).iter().any(|it| it.kind == ProblemKind::DiskFull && it.broker == Some(3))
    });
    assert_eq!(replica(&cluster, 3, "single").read(0).len(), 1);
    cluster.disk(3).remove_filler();
    wait_for_problems(&cluster, 1, &[]);
    wait_until("it is ready", || probe(&cluster, 3, "/readyz?in-sync"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_broker_releases_its_idle_coordinators() {
    if skip_unless_leat("an_isolated_broker_releases_its_idle_coordinators") {
        return;
    }
    let settings = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
    let cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).set(&settings).start();
    create_led_by_first(&cluster, "orders", &[1, 2, 3]).await;
    let isolate_leader_of = async |topic: &str| {
        wait_for_problems(&cluster, 1, &[]);
        let node = leader(&cluster.bootstrap(), topic, 0, None).await;
        cluster.net().cut(&[node], &[node % 3 + 1, (node + 1) % 3 + 1]);
        node
    };
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).transactional("open").build().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(ProducerRecord::to("orders").value("v")).await.unwrap().await.unwrap();
    isolate_leader_of("__transaction_state").await;
    producer.commit_transaction().await.unwrap();
    cluster.net().restore();
    producer.close().await;

    let find = FindCoordinatorRequest { key: "idle".into(), ..FindCoordinatorRequest::default() };
    let heartbeat = HeartbeatRequest { group_id: "idle".into(), member_id: "m".into(), ..HeartbeatRequest::default() };
    let error_at = |node| cluster.connect(node).call(3, &heartbeat).error_code;
    let has_coordinator = || (1..=3).any(|node| error_at(node) == ErrorCode::UNKNOWN_MEMBER_ID);
    wait_until("the group has a coordinator", || cluster.connect(1).call(3, &find).node_id > 0 && has_coordinator());
    let isolated = isolate_leader_of("__consumer_offsets").await;
    wait_until("another has taken over", || error_at(isolated) == ErrorCode::NOT_COORDINATOR && has_coordinator());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_whose_large_packets_are_lost_stops_leading() {
    if skip_unless_leat("a_broker_whose_large_packets_are_lost_stops_leading") {
        return;
    }
    let cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).start();
    create_led_by_first(&cluster, "busy", &[3, 1, 2]).await;
    cluster.net().lose_large_packets(&[(3, 1), (2, 3)]);
    wait_until("another broker acknowledges a large record", || {
        (1..=3).any(|node| produce_to_node(&cluster, node, "busy", -1, &"x".repeat(30_000)).0 == ErrorCode::NONE)
    });
    wait_until_fenced(&cluster, 3, "majority", 3);
    cluster.net().restore();
    wait_for_problems(&cluster, 3, &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn leadership_leaves_a_slow_disk_and_returns() {
    if skip_unless_leat("leadership_leaves_a_slow_disk_and_returns") {
        return;
    }
    let cluster = Cluster::builder(3).timeouts(2_000, 3_000).set(&["auto.leader.rebalance.enable=true"]).start();
    create_led_by_first(&cluster, "idle", &[3, 1, 2]).await;
    let hysteresis = || tokio::time::sleep(std::time::Duration::from_secs(30));
    let slow_disk = cluster.slow_disk(3, 1100);
    hysteresis().await;
    assert_eq!(wait_for_problems(&cluster, 1, &[ProblemKind::SlowDisk])[0].broker, Some(3));
    leader(&cluster.address(1), "idle", 0, Some(3)).await;
    drop(slow_disk);
    hysteresis().await;
    wait_for_problems(&cluster, 1, &[]);
    super::wait_for_leader(&cluster.address(1), "idle", 0, 3).await;
}
