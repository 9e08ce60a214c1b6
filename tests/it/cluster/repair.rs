//! Permanently lost brokers, and automatic replica repair.

use super::faults::{create_topic_with_load, wait_for_acks};
use super::members::create_topic_on;
use super::quorum::describe_quorum_via;
use super::{partition_description, wait_in_sync};
use crate::harness::{Cluster, skip_unless_leat, wait_until, wait_until_async};

/// Waits until a topic's partition has these replicas, all of them in sync.
async fn wait_for_repair(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    wait_until_async(&format!("{topic} is on {replicas:?}"), async || {
        let described = partition_description(&cluster.bootstrap(), topic, 0).await;
        (described.replicas == replicas).then_some(()).ok_or(described)
    })
    .await;
    wait_in_sync(&cluster.bootstrap(), topic, 0).await;
}

/// The replicas of a lost broker soon move to another one. A broker that is only briefly down keeps
/// its replicas.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_brokers_replicas_are_reassigned_under_load() {
    if skip_unless_leat("lost_brokers_replicas_are_reassigned_under_load") {
        return;
    }
    let mut cluster = Cluster::start(4, &["leat.replica.repair.after.ms=5000"]);
    create_topic_on(&cluster, "other", &[4, 1, 2]).await;
    let load = create_topic_with_load(&cluster, "lost", &[3, 1, 2]).await;
    cluster.kill(3);
    wait_for_repair(&cluster, "lost", &[4, 1, 2]).await;
    // The broker returns without the replica, and other assignments are unchanged.
    cluster.restart(3);
    wait_until("the directory is removed", || !cluster.directory(3).join("lost-0").exists());
    wait_in_sync(&cluster.bootstrap(), "lost", 0).await;
    assert_eq!(partition_description(&cluster.bootstrap(), "other", 0).await.replicas, [4, 1, 2]);
    load.finish(&cluster.address(3)).await;
}

/// With three brokers, none is free to take over a replica. Adding a broker is all that the repair
/// needs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_broker_automatically_takes_over_a_wiped_brokers_replicas() {
    if skip_unless_leat("new_broker_automatically_takes_over_a_wiped_brokers_replicas") {
        return;
    }
    let mut cluster = Cluster::start(3, &["leat.replica.repair.after.ms=1000"]);
    let load = create_topic_with_load(&cluster, "wiped", &[3, 1, 2]).await;
    cluster.kill(3);
    std::fs::remove_dir_all(cluster.directory(3)).unwrap();
    assert_eq!(cluster.add(), 4);
    wait_for_repair(&cluster, "wiped", &[4, 1, 2]).await;
    // The new broker counts towards the quorum: with one of the old ones it forms a majority.
    cluster.kill(1);
    wait_for_acks(&load, 100).await;
    load.finish(&cluster.address(4)).await;
}

/// Only three of five brokers vote, because the fourth was down when the fifth joined and a dead
/// broker is never promoted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_metadata_voter_is_replaced() {
    if skip_unless_leat("lost_metadata_voter_is_replaced") {
        return;
    }
    let mut cluster = Cluster::start(3, &["leat.replica.repair.after.ms=5000"]);
    let has_voters = |cluster: &Cluster, expected: &[i32]| {
        let mut voters: Vec<i32> =
            describe_quorum_via(cluster, 1).0.current_voters.iter().map(|voter| voter.replica_id).collect();
        voters.sort_unstable();
        voters == expected
    };
    assert_eq!(cluster.add(), 4);
    cluster.kill(4);
    assert_eq!(cluster.add(), 5);
    wait_until("the fifth follows", || describe_quorum_via(&cluster, 1).0.observers.len() == 2);
    assert!(has_voters(&cluster, &[1, 2, 3]));
    cluster.kill(3);
    wait_until("the fifth votes", || has_voters(&cluster, &[1, 2, 5]));
    // The new voter counts towards the quorum: with the first broker it forms a majority.
    cluster.kill(2);
    create_topic_on(&cluster, "decided", &[1]).await;
}
