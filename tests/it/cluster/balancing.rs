//! Automatic balancing and decommissioning.

use std::time::Duration;

use leat_client::cluster_api::{BalancerState, BrokerMode, Change, ClusterStatus};
use leat_client::{
    Admin, CommittedOffset, ConfigOperation, ConfigResource, NewTopic, Producer, ProducerRecord, TopicPartition,
};

use super::history::{Load, read};
use super::{admin, partition_description};
use crate::harness::{Cluster, skip_unless_leat, wait_until, wait_until_async};
use crate::released::archive;

const SETTINGS: [&str; 2] = ["leat.balancer.delay.ms=1000", "leat.balancer.moves.max=3"];

/// Waits until the cluster's status satisfies a condition, and returns that status.
pub(super) async fn wait_for_status(
    admin: &Admin,
    description: &str,
    condition: impl Fn(&ClusterStatus) -> bool,
) -> ClusterStatus {
    wait_until_async(description, async || match admin.cluster_status(None).await {
        Ok(status) if condition(&status) => Ok(status),
        other => Err(other),
    })
    .await
}

/// The replicas of each partition of these topics.
pub(super) async fn assignments(admin: &Admin, topics: &[&str]) -> Vec<Vec<i32>> {
    let topics = admin.describe_topics(topics).await.unwrap();
    topics.into_iter().flat_map(|topic| topic.unwrap().partitions).map(|partition| partition.replicas).collect()
}

async fn throttle(admin: &Admin, bytes_per_second: u64) {
    let change =
        ("leader.replication.throttled.rate".into(), ConfigOperation::Set(bytes_per_second.to_string().into()));
    let all_brokers = ConfigResource { name: "".into(), ..ConfigResource::broker(1) };
    admin.incremental_alter_configs(&all_brokers, &[change], false).await.unwrap();
}

/// A topic whose partitions have 0.5 to 1.5 MB.
struct FilledTopic {
    name: &'static str,
    partitions: i32,
}

impl FilledTopic {
    async fn create(cluster: &Cluster, name: &'static str, partitions: i32, replication_factor: i16) -> FilledTopic {
        let admin = admin(&cluster.bootstrap()).await;
        let topic = NewTopic::new(name).partitions(partitions).replication_factor(replication_factor);
        admin.create_topic(topic.config("min.insync.replicas", "1")).await.unwrap();
        admin.close().await;
        let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.unwrap();
        let mut deliveries = Vec::new();
        for partition in 0..partitions {
            for number in 0..FilledTopic::record_count(partition) {
                let record = ProducerRecord::to(name).partition(partition).key(vec![0; 50_000]);
                deliveries.push(producer.send(record.value(number.to_string())).await.unwrap());
            }
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
        producer.close().await;
        FilledTopic { name, partitions }
    }

    fn record_count(partition: i32) -> usize {
        10 + partition as usize % 5 * 5
    }

    async fn check(&self, bootstrap: &str) {
        for partition in 0..self.partitions {
            let expected: Vec<(i64, usize)> = (0..).zip(0..FilledTopic::record_count(partition)).collect();
            assert_eq!(read(bootstrap, self.name, partition).await, expected, "{}-{partition}", self.name);
        }
    }
}

/// The size of the partitions' log files on a broker's disk.
fn log_bytes(cluster: &Cluster, node: usize) -> u64 {
    let entries = |path| std::fs::read_dir(path).into_iter().flatten().flatten();
    let directories = entries(cluster.directory(node)).filter(|it| it.file_name() != "__cluster_metadata-0");
    let files = directories.flat_map(|directory| entries(directory.path()));
    let logs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
    logs.filter_map(|log| log.metadata().ok()).map(|metadata| metadata.len()).sum()
}

/// Waits until the cluster has exactly these brokers, is balanced, and their disks are within 10 %
/// of even. Then checks that a new plan moves nothing.
async fn wait_until_even(cluster: &Cluster, admin: &Admin, nodes: &[usize], topics: &[&str]) {
    let is_balanced =
        |status: &ClusterStatus| status.balancer.state == BalancerState::Balanced && status.move_count == 0;
    wait_for_status(admin, "the disks are even", |status| {
        let bytes: Vec<u64> = nodes.iter().map(|node| log_bytes(cluster, *node)).collect();
        let mean = bytes.iter().sum::<u64>() / bytes.len() as u64;
        status.brokers.iter().map(|broker| broker.id as usize).eq(nodes.iter().copied())
            && is_balanced(status)
            && bytes.iter().all(|bytes| bytes.abs_diff(mean) * 10 <= mean)
    })
    .await;
    let balanced = assignments(admin, topics).await;
    admin.execute_change(&Change::SetBalancing { enabled: false }).await.unwrap();
    wait_for_status(admin, "balancing is off", |status| status.balancer.state == BalancerState::Off).await;
    admin.execute_change(&Change::SetBalancing { enabled: true }).await.unwrap();
    wait_for_status(admin, "a new plan is complete", is_balanced).await;
    assert_eq!(assignments(admin, topics).await, balanced);
}

/// Waits until the throttle holds back a move. Returns the metadata leader and the new broker.
async fn wait_for_copy(admin: &Admin) -> (usize, usize) {
    // A small move can pass the throttle with its first read. If it does not, it keeps its slot.
    let started_at = std::time::Instant::now();
    let target = |status: &ClusterStatus| {
        let bytes_min = if started_at.elapsed() < Duration::from_secs(10) { 100_000 } else { 0 };
        let mut held_back = status.moves.iter().filter(|it| it.total_bytes - it.copied_bytes > bytes_min);
        held_back.find_map(|it| it.to.iter().copied().find(|node| !it.from.contains(node)))
    };
    let status = wait_for_status(admin, "a move copies", |it| it.controller.is_some() && target(it).is_some()).await;
    (status.controller.unwrap() as usize, target(&status).unwrap() as usize)
}

/// Kills the target of a move and then the metadata leader, and restarts each.
async fn kill_during_moves(cluster: &mut Cluster, admin: &Admin) {
    let (_, target) = wait_for_copy(admin).await;
    cluster.kill(target);
    cluster.restart(target);
    let (leader, _) = wait_for_copy(admin).await;
    cluster.kill(leader);
    cluster.restart(leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_grows_to_five_brokers_and_shrinks_to_three_under_load() {
    if skip_unless_leat("a_cluster_grows_to_five_brokers_and_shrinks_to_three_under_load") {
        return;
    }
    let mut cluster = Cluster::start(3, &SETTINGS);
    let admin = admin(&cluster.bootstrap()).await;
    // Without the single replicas, three brokers would be even whatever moved.
    let filled =
        [FilledTopic::create(&cluster, "triple", 15, 3).await, FilledTopic::create(&cluster, "single", 20, 1).await];
    admin.create_topic(NewTopic::new("pinned").replicas(&[3, 1, 2])).await.unwrap();
    admin.create_topic(NewTopic::new("live").partitions(5)).await.unwrap();
    let topics = ["triple", "single", "pinned", "live"];
    let mut loads = Vec::new();
    for partition in 0..5 {
        loads.push(Load::start_with_interval(&cluster.bootstrap(), "live", partition, Duration::from_millis(50)).await);
    }

    throttle(&admin, 1).await;
    cluster.add();
    cluster.add();
    kill_during_moves(&mut cluster, &admin).await;
    let new_bytes = log_bytes(&cluster, 4) + log_bytes(&cluster, 5);
    assert!(new_bytes < log_bytes(&cluster, 1), "{new_bytes} bytes passed a throttle of one byte per second");
    throttle(&admin, 1 << 30).await;
    wait_until_even(&cluster, &admin, &[1, 2, 3, 4, 5], &topics).await;
    assert_eq!(assignments(&admin, &["pinned"]).await, [[3, 1, 2]]);

    throttle(&admin, 1).await;
    let status = wait_for_status(&admin, "the metadata has a leader", |status| status.controller.is_some()).await;
    let leader = status.controller.unwrap();
    let removed = [leader, if leader == 2 { 3 } else { 2 }];
    for broker in removed {
        admin.execute_change(&Change::Decommission { broker, allow_fewer_replicas: false }).await.unwrap();
    }
    kill_during_moves(&mut cluster, &admin).await;
    throttle(&admin, 1 << 30).await;
    let remaining: Vec<usize> = (1..=5).filter(|node| !removed.contains(&(*node as i32))).collect();
    for node in removed {
        assert!(cluster.wait_for_exit(node as usize).success(), "a service manager would restart broker {node}");
    }
    wait_until_even(&cluster, &admin, &remaining, &topics).await;
    assert_eq!(admin.cluster_status(None).await.unwrap().balancer.pinned_partitions, 1);

    let bootstrap = cluster.address(remaining[0]);
    for load in loads {
        load.finish(&bootstrap).await;
    }
    for topic in filled {
        topic.check(&bootstrap).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_decommission_returns_the_broker_to_service() {
    if skip_unless_leat("a_cancelled_decommission_returns_the_broker_to_service") {
        return;
    }
    let mut cluster =
        Cluster::start(4, &[SETTINGS[1], "leat.balancer.enable=false", "auto.leader.rebalance.enable=true"]);
    let admin = admin(&cluster.bootstrap()).await;
    let topic = FilledTopic::create(&cluster, "kept", 20, 3).await;
    throttle(&admin, 1).await;
    admin.execute_change(&Change::Decommission { broker: 4, allow_fewer_replicas: false }).await.unwrap();
    wait_for_copy(&admin).await;
    let status = wait_for_status(&admin, "broker 4 leads nothing", |status| status.brokers[3].leaders == 0).await;
    assert!(status.move_count <= 3, "{status:#?}");

    admin.execute_change(&Change::CancelDecommission { broker: 4 }).await.unwrap();
    // A move that started at the same moment is not cancelled, and has to complete.
    throttle(&admin, 1 << 30).await;
    wait_for_status(&admin, "broker 4 is in service", |status| {
        let broker = &status.brokers[3];
        status.move_count == 0 && broker.mode == BrokerMode::Active && broker.leaders > 0
    })
    .await;
    cluster.assert_none_exited();
    topic.check(&cluster.bootstrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_group_can_commit_while_a_cluster_shrinks_to_two_brokers() {
    if skip_unless_leat("the_first_group_can_commit_while_a_cluster_shrinks_to_two_brokers") {
        return;
    }
    let cluster = Cluster::start(3, &["offsets.topic.num.partitions=1"]);
    let admin = admin(&cluster.bootstrap()).await;
    FilledTopic::create(&cluster, "slow", 9, 1).await;
    throttle(&admin, 1).await;
    admin.execute_change(&Change::Decommission { broker: 3, allow_fewer_replicas: false }).await.unwrap();
    wait_for_copy(&admin).await;

    let offsets = [(TopicPartition::new("slow", 0), CommittedOffset::from(1))];
    admin.alter_group_offsets("first", &offsets).await.unwrap().remove(0).unwrap();
    let mut replicas = partition_description(&cluster.bootstrap(), "__consumer_offsets", 0).await.replicas;
    replicas.sort_unstable();
    assert_eq!(replicas, [1, 2]);
    assert_eq!(admin.cluster_status(None).await.unwrap().brokers.len(), 3, "the decommissioning is still stalled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_cluster_balances_only_once_it_is_turned_on() {
    if skip_unless_leat("an_upgraded_cluster_balances_only_once_it_is_turned_on") {
        return;
    }
    let mut cluster = Cluster::of(archive::unpack("b81221a", "three"), 3, &["leat.balancer.delay.ms=0"]);
    cluster.restart_all();
    let admin = admin(&cluster.bootstrap()).await;
    admin.create_topic(NewTopic::new("spread").partitions(12)).await.unwrap();
    cluster.add();
    let status = wait_for_status(&admin, "broker 4 has reported", |status| {
        status.brokers.get(3).is_some_and(|broker| broker.bytes.is_some())
    })
    .await;
    assert_eq!((status.balancer.state, status.brokers[3].replicas), (BalancerState::Off, 0));

    admin.execute_change(&Change::SetBalancing { enabled: true }).await.unwrap();
    wait_for_status(&admin, "broker 4 has replicas", |status| status.brokers[3].replicas > 0).await;
    let has_directory = |partition| cluster.directory(4).join(format!("spread-{partition}")).exists();
    wait_until("broker 4 has a log", || (0..12).any(has_directory));
}
