//! Three broker processes: what users see when one of them stops, hangs or restarts.

mod address_change;
mod balancing;
mod broken_links;
mod catch_up;
mod clock;
mod containers;
mod corruption;
mod damaged_files;
mod decommission;
mod faults;
mod fencing;
mod health;
pub(crate) mod history;
mod journal;
mod leader_hints;
mod leaderless;
mod leadership;
mod listeners;
mod log_repair;
mod lost_tail;
mod maintenance;
pub(crate) mod members;
mod networks;
mod offsets;
mod probes;
mod quorum;
mod racks;
mod repair;
mod restart;
mod scrubbing;
mod survivor;
mod voters;

use std::time::{Duration, Instant};

use leat_client::{
    Admin, Consumer, Error, NewTopic, PartitionDescription, Producer, ProducerRecord, TopicDescription, TopicPartition,
};
use leat_protocol::messages::{MetadataRequest, MetadataRequestTopic};
use leat_protocol::{ErrorCode, Uuid};

use self::faults::wait_for_acks;
use self::history::Load;
use crate::harness::{
    Cluster, Connection, Partition, Process, TIMEOUT, batch, next_records, skip_unless_leat, wait_until,
    wait_until_async,
};
use crate::http::{get, sample};
use crate::reassignments::elect;

/// The number of fault rounds to run: `full_rounds`, or a quarter of it in the quick test tier.
/// `LEAT_TEST_KILL_ROUNDS` overrides it.
pub(crate) fn rounds(full_rounds: usize) -> usize {
    std::env::var("LEAT_TEST_KILL_ROUNDS")
        .map_or(leat_tests::tier::pick(full_rounds.div_ceil(4), full_rounds), |rounds| {
            rounds.parse().expect("a number of rounds")
        })
}

async fn admin(bootstrap: &str) -> Admin {
    Admin::builder().bootstrap(bootstrap).build().await.unwrap()
}

pub(crate) async fn create(cluster: &Cluster, topic: &str, partitions: i32) {
    let admin = admin(&cluster.bootstrap()).await;
    admin.create_topic(NewTopic::new(topic).partitions(partitions)).await.unwrap();
    admin.close().await;
}

/// A topic as one broker describes it. Waits until that broker has applied the topic's creation.
async fn topic_description(bootstrap: &str, topic: &str) -> TopicDescription {
    let admin = admin(bootstrap).await;
    let described = wait_until_async(&format!("{topic} is known"), async || {
        let described = admin.describe_topics(&[topic]).await.unwrap().remove(0);
        (!matches!(described, Err(Error::UnknownTopic(_)))).then_some(described)
    })
    .await;
    admin.close().await;
    described.unwrap()
}

/// A partition as one broker describes it.
async fn partition_description(bootstrap: &str, topic: &str, partition: usize) -> PartitionDescription {
    topic_description(bootstrap, topic).await.partitions.remove(partition)
}

/// Waits for a leader other than `except` and returns it.
pub(crate) async fn leader(bootstrap: &str, topic: &str, partition: usize, except: Option<usize>) -> usize {
    wait_until_async(&format!("{topic}-{partition} has a leader other than {except:?}"), async || {
        let leader = partition_description(bootstrap, topic, partition).await.leader?;
        usize::try_from(leader).ok().filter(|&leader| Some(leader) != except)
    })
    .await
}

/// Waits until `node` is the partition's leader.
async fn wait_for_leader(bootstrap: &str, topic: &str, partition: usize, node: usize) {
    let is_leader = async || leader(bootstrap, topic, partition, None).await == node;
    wait_until_async(&format!("node {node} leads {topic}-{partition}"), is_leader).await;
}

/// Triggers preferred leader elections until `node`, the preferred leader, leads partition 0.
/// Node 1 must be running.
pub(crate) async fn elect_preferred(cluster: &Cluster, topic: &str, node: usize) {
    wait_until_async(&format!("node {node} leads {topic}"), async || {
        elect(&mut cluster.connect(1), 0, topic, &[0]);
        leader(&cluster.address(1), topic, 0, None).await == node
    })
    .await;
}

/// Waits until a partition has all its replicas in sync.
pub(crate) async fn wait_in_sync(bootstrap: &str, topic: &str, partition: usize) {
    wait_until_async(&format!("{topic}-{partition} is in sync"), async || {
        let described = partition_description(bootstrap, topic, partition).await;
        (described.in_sync.len() == described.replicas.len()).then_some(()).ok_or(described)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_brokers_are_one_cluster() {
    if skip_unless_leat("three_brokers_are_one_cluster") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let mut cluster_views = Vec::new();
    for node in 1..=3 {
        let admin = admin(&cluster.address(node)).await;
        admin.create_topic(NewTopic::new(format!("by-{node}")).partitions(3)).await.unwrap();
        let described = admin.describe_cluster().await.unwrap();
        cluster_views.push((described.cluster_id.clone(), described.controller, described.brokers.len()));
        admin.close().await;
    }
    assert!(cluster_views.iter().all(|other| *other == cluster_views[0] && other.2 == 3), "{cluster_views:?}");
    for node in 1..=3 {
        let topic = format!("by-{node}");
        for partition in 0..3 {
            wait_in_sync(&cluster.address(1), &topic, partition).await;
        }
        let load = Load::start(&cluster.address(node), &topic, 1).await;
        wait_for_acks(&load, 50).await;
        load.finish(&cluster.address(node % 3 + 1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_leader_loses_nothing() {
    if skip_unless_leat("killing_the_leader_loses_nothing") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "killed", 1).await;
    kill_leaders(&mut cluster, "killed").await;
}

/// A relaxed topic (one with a large `flush.messages`) acknowledges records that a majority has
/// written but not yet synced. They survive any process kill.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_leader_of_a_relaxed_topic_loses_nothing() {
    if skip_unless_leat("killing_the_leader_of_a_relaxed_topic_loses_nothing") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let admin = admin(&cluster.bootstrap()).await;
    let topic = NewTopic::new("relaxed").partitions(1).config("flush.messages", "1000000");
    admin.create_topic(topic).await.unwrap();
    admin.close().await;
    kill_leaders(&mut cluster, "relaxed").await;
}

/// Some clients give up on a leaderless partition or cache that response for seconds, so a broker
/// that knows the leader is dead waits to report its successor.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_after_a_kill_names_the_next_leader() {
    if skip_unless_leat("metadata_after_a_kill_names_the_next_leader") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "led", 6).await;
    let killed_leader = leader(&cluster.bootstrap(), "led", 0, None).await;
    let mut survivor_connection = Connection::open(cluster.address(killed_leader % 3 + 1).parse().unwrap());
    cluster.kill(killed_leader);
    let topic = MetadataRequestTopic { name: Some("led".into()), topic_id: Uuid::nil() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
    let (response, waited) = wait_until("the broker knows of the failure", || {
        let sent_at = Instant::now();
        let response = survivor_connection.call(12, &request);
        (response.brokers.len() == 2).then(|| (response, sent_at.elapsed()))
    });
    let leaders: Vec<i32> = response.topics[0].partitions.iter().map(|partition| partition.leader_id).collect();
    // The wait is bounded, in case the machine is too busy to hold the election.
    let wait_expired = waited >= Duration::from_secs(1);
    let all_leaders_are_live =
        leaders.iter().all(|leader| response.brokers.iter().any(|broker| broker.node_id == *leader));
    assert!(wait_expired || all_leaders_are_live, "{leaders:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_client_survives_a_controller_kill() {
    if skip_unless_leat("admin_client_survives_a_controller_kill") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let admin = admin(&cluster.bootstrap()).await;
    admin.create_topic(NewTopic::new("gone").partitions(1)).await.unwrap();
    let controller = admin.describe_cluster().await.unwrap().controller.expect("a controller");
    cluster.kill(usize::try_from(controller).unwrap());
    admin.delete_topics(&["gone"]).await.unwrap().remove(0).unwrap();
    admin.close().await;
}

/// Repeatedly kills the leader of partition 0 of `topic` under write load.
async fn kill_leaders(cluster: &mut Cluster, topic: &str) {
    let load = Load::start(&cluster.bootstrap(), topic, 0).await;
    for _ in 0..leat_tests::tier::pick(2, 3) {
        wait_for_acks(&load, 100).await;
        let node = leader(&cluster.bootstrap(), topic, 0, None).await;
        cluster.kill(node);
        leader(&cluster.bootstrap(), topic, 0, Some(node)).await;
        wait_for_acks(&load, 100).await;
        cluster.restart(node);
        wait_in_sync(&cluster.bootstrap(), topic, 0).await;
    }
    load.finish(&cluster.bootstrap()).await;
}

/// A relaxed topic acknowledges once a majority has written, without waiting for any sync.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relaxed_topic_acknowledges_without_a_sync_on_any_node() {
    if skip_unless_leat("relaxed_topic_acknowledges_without_a_sync_on_any_node") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let admin = admin(&cluster.bootstrap()).await;
    let topic = NewTopic::new("relaxed").partitions(1).config("flush.messages", "1000000");
    admin.create_topic(topic).await.unwrap();
    admin.close().await;
    write(&cluster.bootstrap(), "relaxed", 0..1).await;
    let syncs = || -> f64 {
        let syncs_of_node = |node| {
            let address = cluster.http_address(node).parse().expect("an address");
            sample(&get(address, "/metrics").1, "leat_log_sync_duration_seconds_count").expect("syncs")
        };
        (1..=3).map(syncs_of_node).sum()
    };
    let syncs_before = syncs();
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.unwrap();
    for number in 0..200 {
        let record = ProducerRecord::to("relaxed").value(number.to_string());
        producer.send(record).await.unwrap().await.unwrap();
    }
    let syncs_during_produce = syncs() - syncs_before;
    assert!(
        syncs_during_produce < 60.0,
        "{syncs_during_produce} syncs for 200 records, each acknowledged before the next was sent"
    );
    producer.close().await;
}

/// A hung leader stops responding. When it resumes, it becomes a follower and discards its
/// unreplicated entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_hangs_is_replaced_and_follows_later() {
    if skip_unless_leat("a_leader_that_hangs_is_replaced_and_follows_later") {
        return;
    }
    let cluster = Cluster::builder(3).timeouts(2_000, 3_000).start();
    create(&cluster, "hangs", 1).await;
    let load = Load::start(&cluster.bootstrap(), "hangs", 0).await;
    wait_for_acks(&load, 100).await;
    let node = leader(&cluster.bootstrap(), "hangs", 0, None).await;
    cluster.pause(node);
    let others: Vec<String> = (1..=3).filter(|&other| other != node).map(|other| cluster.address(other)).collect();
    leader(&others[0], "hangs", 0, Some(node)).await;
    // The load goes on for a while. Its producer may still be waiting for the paused broker.
    tokio::time::sleep(Duration::from_millis(500)).await;
    cluster.resume(node);
    wait_in_sync(&others[1], "hangs", 0).await;
    load.finish(&cluster.address(node)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_causes_no_client_errors() {
    if skip_unless_leat("a_rolling_restart_causes_no_client_errors") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "rolling", 3).await;
    let mut loads = Vec::new();
    for partition in 0..3 {
        loads.push(Load::start(&cluster.bootstrap(), "rolling", partition).await);
    }
    for node in (1..=3).cycle().take(3 * rounds(leat_tests::tier::pick(1, 10))) {
        for load in &loads {
            wait_for_acks(load, 50).await;
        }
        cluster.terminate(node);
        cluster.restart(node);
        for partition in 0..3 {
            wait_in_sync(&cluster.bootstrap(), "rolling", partition).await;
        }
    }
    for load in loads {
        load.finish(&cluster.bootstrap()).await;
    }
}

/// The next leader wins its votes at once, even if one of the voters has restarted since they were
/// last in contact.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controlled_shutdown_takes_one_election() {
    if skip_unless_leat("a_controlled_shutdown_takes_one_election") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "moved", 12).await;
    cluster.terminate(2);
    cluster.restart(2);
    let mut before = Vec::new();
    for partition in 0..12 {
        wait_in_sync(&cluster.address(3), "moved", partition).await;
        let described = partition_description(&cluster.address(3), "moved", partition).await;
        if described.leader == Some(1) {
            before.push((partition, described));
        }
    }
    assert!(!before.is_empty(), "node 1 leads nothing");
    cluster.terminate(1);
    for (partition, before) in before {
        leader(&cluster.address(3), "moved", partition, Some(1)).await;
        let after = partition_description(&cluster.address(3), "moved", partition).await;
        assert_eq!(after.leader_epoch, before.leader_epoch + 1, "partition {partition}");
    }
}

/// A client that does not read its responses delays the shutdown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_does_not_return_to_a_stopping_broker() {
    if skip_unless_leat("leadership_does_not_return_to_a_stopping_broker") {
        return;
    }
    let cluster = Cluster::start(3, &["leat.stop.timeout.ms=600000"]);
    create(&cluster, "stopping", 1).await;
    let preferred = partition_description(&cluster.bootstrap(), "stopping", 0).await.replicas[0] as usize;
    let other_node = preferred % 3 + 1;
    let mut non_reader = Partition { topic: "stopping".to_owned(), connection: cluster.connect(preferred) };
    non_reader.follow_leader();
    non_reader.append_at(0, batch(&[&"x".repeat(900_000)]));
    wait_in_sync(&cluster.address(other_node), "stopping", 0).await;
    elect_preferred(&cluster, "stopping", preferred).await;
    wait_for_leader(&cluster.address(other_node), "stopping", 0, preferred).await;
    non_reader.connection = cluster.connect(preferred);
    let request = non_reader.fetch_request(0);
    (0..50).for_each(|_| non_reader.connection.send(12, &request));
    wait_until("the broker is responding", || non_reader.connection.has_response());

    cluster.begin_shutdown(preferred);
    leader(&cluster.address(other_node), "stopping", 0, Some(preferred)).await;
    wait_in_sync(&cluster.address(other_node), "stopping", 0).await;
    let codes = elect(&mut cluster.connect(other_node), 0, "stopping", &[0]);
    assert_eq!(codes, [ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE]);
    assert_ne!(leader(&cluster.address(other_node), "stopping", 0, None).await, preferred);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_brokers_killed_at_once_come_back_with_everything() {
    if skip_unless_leat("all_brokers_killed_at_once_come_back_with_everything") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "all", 2).await;
    let load = Load::start(&cluster.bootstrap(), "all", 1).await;
    wait_for_acks(&load, 100).await;
    (1..=3).for_each(|node| cluster.kill(node));
    cluster.restart_all();
    load.finish(&cluster.bootstrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_acknowledged_until_a_majority_returns() {
    if skip_unless_leat("nothing_is_acknowledged_until_a_majority_returns") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "minority", 1).await;
    let load = Load::start(&cluster.bootstrap(), "minority", 0).await;
    wait_for_acks(&load, 100).await;
    let survivor = leader(&cluster.bootstrap(), "minority", 0, None).await;
    let killed_nodes: Vec<usize> = (1..=3).filter(|&node| node != survivor).collect();
    killed_nodes.iter().for_each(|&node| cluster.kill(node));
    // Records that were already being replicated may still be acknowledged, after any delay.
    let sent_before = load.sent();
    tokio::time::sleep(Duration::from_millis(3500)).await;
    assert!(load.completed() <= sent_before, "nothing is acknowledged by one of three");
    killed_nodes.iter().for_each(|&node| cluster.restart(node));
    load.finish(&cluster.bootstrap()).await;
}

/// The entries that a replica missed are gone from every log when it returns, so it receives a
/// snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_fell_too_far_behind_gets_a_snapshot() {
    if skip_unless_leat("replica_that_fell_too_far_behind_gets_a_snapshot") {
        return;
    }
    let mut cluster = Cluster::start(3, &["log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0.1"]);
    let admin_client = admin(&cluster.bootstrap()).await;
    for (topic, policy) in [("deleted", "delete"), ("compacted", "compact")] {
        let topic = NewTopic::new(topic).replicas(&[2, 1, 3]).config("segment.bytes", "4096");
        admin_client.create_topic(topic.config("cleanup.policy", policy)).await.unwrap();
    }
    let last_replicated_offset = write(&cluster.bootstrap(), "deleted", 0..100).await;
    write(&cluster.bootstrap(), "compacted", 0..100).await;
    cluster.kill(2);
    write(&cluster.bootstrap(), "deleted", 100..3000).await;
    write(&cluster.bootstrap(), "compacted", 100..3000).await;
    let partition = TopicPartition::new("deleted", 0);
    let log_start_offset = admin_client.delete_records(&[(partition, 2000)]).await.remove(0).unwrap();
    assert!(log_start_offset == 2000 && last_replicated_offset < log_start_offset);
    wait_until("compaction", || std::fs::exists(cluster.directory(1).join("compacted-0/manifest")).unwrap());
    cluster.restart(2);
    for topic in ["deleted", "compacted"] {
        wait_in_sync(&cluster.bootstrap(), topic, 0).await;
        write(&cluster.bootstrap(), topic, 3000..3100).await;
        wait_in_sync(&cluster.bootstrap(), topic, 0).await;
    }
    let compacted = history::read(&cluster.bootstrap(), "compacted", 0).await;
    for topic in ["deleted", "compacted"] {
        elect_preferred(&cluster, topic, 2).await;
    }
    let records = history::read(&cluster.bootstrap(), "deleted", 0).await;
    assert!(records.iter().map(|(offset, number)| (*offset, *number as i64)).eq((2000..3100).map(|n| (n, n))));
    let last = compacted.last().unwrap();
    assert_eq!(history::read(&cluster.bootstrap(), "compacted", 0).await.last().unwrap(), last);
    let first_segment = cluster.directory(2).join("deleted-0/00000000000000000000.log");
    assert!(!first_segment.exists(), "what was deleted did not come back");
    let log = std::fs::read_to_string(cluster.directory(2).with_extension("log")).unwrap();
    assert!(!log.contains("could not fetch a snapshot"), "{log}");
    admin_client.close().await;
}

/// Writes numbered records under a few keys, in small batches. Returns the last offset.
pub(crate) async fn write(bootstrap: &str, topic: &str, numbers: std::ops::Range<usize>) -> i64 {
    let producer = Producer::builder().bootstrap(bootstrap).set("batch.size", "512").unwrap().build().await.unwrap();
    let mut deliveries = Vec::new();
    for number in numbers {
        let record =
            ProducerRecord::to(topic).partition(0).key(format!("key {}", number % 7)).value(number.to_string());
        deliveries.push(producer.send(record).await.unwrap());
    }
    let mut last_offset = -1;
    for delivery in deliveries {
        last_offset = delivery.await.unwrap().offset;
    }
    producer.close().await;
    last_offset
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_survives_a_coordinator_kill() {
    if skip_unless_leat("group_survives_a_coordinator_kill") {
        return;
    }
    let mut cluster = Cluster::start(3, &["offsets.topic.num.partitions=1"]);
    create(&cluster, "grouped", 2).await;
    let load = Load::start(&cluster.bootstrap(), "grouped", 0).await;
    let builder = Consumer::builder().bootstrap(cluster.bootstrap()).group_id("members".to_owned());
    let builder = builder.set("auto.offset.reset", "earliest").unwrap().enable_auto_commit(false);
    let consumer = builder.set("retry.backoff.ms", "20").unwrap().build().await.unwrap();
    consumer.subscribe(&["grouped"]).await.unwrap();
    let partition = TopicPartition::new("grouped", 0);
    let mut next_offset = 0;
    for _ in 0..3 {
        let round_end_offset = next_offset + 100;
        while next_offset < round_end_offset {
            for record in next_records(&consumer).await {
                assert_eq!(record.offset, next_offset, "each record once, in order");
                next_offset += 1;
            }
        }
        consumer.commit().await.unwrap();
        let coordinator = leader(&cluster.bootstrap(), "__consumer_offsets", 0, None).await;
        cluster.kill(coordinator);
        let committed = consumer.committed(std::slice::from_ref(&partition)).await.unwrap();
        assert_eq!(committed[&partition].offset, next_offset);
        cluster.restart(coordinator);
        wait_in_sync(&cluster.bootstrap(), "__consumer_offsets", 0).await;
    }
    consumer.close().await;
    load.finish(&cluster.bootstrap()).await;
}

#[test]
fn broker_without_the_secret_is_rejected() {
    if skip_unless_leat("broker_without_the_secret_is_rejected") {
        return;
    }
    let cluster = Cluster::start(3, &["leat.peer.secret=open sesame"]);
    let impostor = tempfile::tempdir().unwrap();
    let mut settings = cluster.settings(2);
    settings.push("leat.peer.secret=open barley".into());
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    // The real broker holds the port, so the impostor cannot even listen.
    let message = Process::start_error(&impostor.path().join("data"), &settings);
    assert!(message.contains("leat.peer.listen"), "{message}");
    let mut stream = std::net::TcpStream::connect(cluster.peer_address(1)).unwrap();
    std::io::Write::write_all(&mut stream, &[0xff; 64]).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut response = Vec::new();
    assert_eq!(
        std::io::Read::read_to_end(&mut stream, &mut response).unwrap_or(0),
        0,
        "an unauthenticated peer gets no response"
    );
}
