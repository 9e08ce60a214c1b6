//! No membership change costs a Raft group its live majority, and a replica is in sync only once it
//! has caught up.

use std::thread;
use std::time::Duration;

use leat_protocol::ErrorCode;
use leat_protocol::messages::FindCoordinatorRequest;

use super::topic::Topic;
use super::{admin, files};
use crate::harness::{Cluster, describe_topic, skip_unless_leat, wait_until};

/// Requests a reassignment whose target has no live majority. The partition must keep serving, and
/// the reassignment must be cancellable.
fn reassign_and_cancel(cluster: &Cluster, topic: &mut Topic, target: &[usize]) {
    assert_eq!(admin::reassign(cluster, &topic.name, Some(target)), ErrorCode::NONE);
    // The leader's decision to wait is not observable, so give it several ticks in which to act
    // wrongly.
    for _ in 0..20 {
        topic.write(cluster);
        thread::sleep(Duration::from_millis(50));
    }
    assert!(admin::is_reassigning(cluster, 1, &topic.name));
    assert_eq!(admin::reassign(cluster, &topic.name, None), ErrorCode::NONE);
    wait_until("the move is cancelled", || !admin::is_reassigning(cluster, 1, &topic.name));
    topic.write(cluster);
}

#[test]
fn a_partition_that_shrinks_onto_a_dead_broker_keeps_serving_and_can_be_cancelled() {
    if skip_unless_leat("a_partition_that_shrinks_onto_a_dead_broker_keeps_serving_and_can_be_cancelled") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let mut topic = Topic::create(&cluster, "events", &[1, 2, 3]);
    cluster.kill(3);
    reassign_and_cancel(&cluster, &mut topic, &[1, 3]);
    cluster.restart(3);
    topic.wait_for_replicas(&cluster, &[1, 2, 3]);
    topic.verify(&cluster);
}

/// A paused broker's connections stay open, so it still counts as alive when the first reassignment
/// starts.
#[test]
fn a_partition_that_moves_onto_a_paused_broker_keeps_serving_and_can_be_cancelled() {
    if skip_unless_leat("a_partition_that_moves_onto_a_paused_broker_keeps_serving_and_can_be_cancelled") {
        return;
    }
    let mut cluster = Cluster::builder(3).timeouts(2_000, 3_000).start();
    let paused = cluster.add();
    let mut shrinking_topic = Topic::create(&cluster, "shrinks", &[1, 2, paused]);
    let mut moving_topic = Topic::create(&cluster, "moves", &[1, 2, 3]);
    wait_until("the preferred leader leads", || {
        crate::reassignments::elect(&mut cluster.connect(1), 0, "shrinks", &[0]);
        shrinking_topic.leader(&cluster) == Some(1)
    });
    cluster.pause(paused);
    reassign_and_cancel(&cluster, &mut shrinking_topic, &[1, paused]);
    reassign_and_cancel(&cluster, &mut moving_topic, &[paused]);
    cluster.resume(paused);
    for (topic, replicas) in [(shrinking_topic, [1, 2, paused]), (moving_topic, [1, 2, 3])] {
        topic.wait_for_replicas(&cluster, &replicas);
        topic.verify(&cluster);
    }
}

#[test]
fn an_unregistration_that_leaves_no_live_majority_is_rejected() {
    if skip_unless_leat("an_unregistration_that_leaves_no_live_majority_is_rejected") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    cluster.kill(1);
    admin::wait_for_agreed_live_brokers(&cluster);
    let (code, message) = admin::unregister(&cluster, 3);
    assert!(code == ErrorCode::INVALID_REQUEST && message.contains("brokers [1] are down"), "{code:?}: {message}");
    Topic::create(&cluster, "meanwhile", &[2]);
    assert_eq!(admin::metadata_voters(&cluster), Some(vec![1, 2, 3]));
    cluster.restart(1);
    admin::wait_for_agreed_live_brokers(&cluster);
    assert_eq!(admin::unregister(&cluster, 3), (ErrorCode::NONE, String::new()));
}

#[test]
fn a_replica_that_is_far_behind_is_not_in_sync() {
    if skip_unless_leat("a_replica_that_is_far_behind_is_not_in_sync") {
        return;
    }
    let mut cluster = Cluster::builder(3).proxies().timeouts(2_000, 3_000).start();
    let mut topic = Topic::create(&cluster, "events", &[3, 1, 2]);
    cluster.terminate(3);
    // The proxy keeps its port open, so the others detect the failure only after a timeout.
    admin::wait_for_agreed_live_brokers(&cluster);
    topic.write_bulk(&cluster, 60);
    cluster.net().limit_bandwidth(3, 1_000_000);
    cluster.launch(3);
    wait_until("it has been receiving records for a while", || {
        let in_sync = [1, 2].map(|node| topic.describe(&cluster, node).expect("the topic").isr_nodes);
        // Read the size after the ISR, so that it is at least what the replica had when the brokers
        // responded.
        let replicated_bytes = files::log_bytes(&cluster, 3, "events");
        let is_in_sync_too_early = in_sync.iter().any(|nodes| nodes.contains(&3)) && replicated_bytes < 6_000_000;
        assert!(!is_in_sync_too_early, "in sync with {replicated_bytes} of 6,000,000 bytes: {in_sync:?}");
        replicated_bytes > 2_000_000
    });
    cluster.net().restore();
    cluster.wait_until_serving();
    topic.verify(&cluster);
}

#[test]
fn the_offsets_topic_gains_replicas_as_the_cluster_grows() {
    if skip_unless_leat("the_offsets_topic_gains_replicas_as_the_cluster_grows") {
        return;
    }
    let mut cluster = Cluster::start(1, &["offsets.topic.num.partitions=3"]);
    let coordinator = |cluster: &Cluster| {
        let request = FindCoordinatorRequest { key: "readers".into(), ..FindCoordinatorRequest::default() };
        let response = cluster.connect(admin::any_serving_node(cluster)).call(3, &request);
        (response.error_code == ErrorCode::NONE).then_some(response.node_id)
    };
    wait_until("the group has a coordinator", || coordinator(&cluster) == Some(1));
    cluster.add();
    cluster.add();
    wait_until("each partition has three replicas, and all vote on the metadata", || {
        let partitions = describe_topic(&mut cluster.connect(2), "__consumer_offsets").partitions;
        let has_grown = partitions.iter().filter(|partition| partition.isr_nodes.len() == 3).count() == 3;
        has_grown
            && !admin::is_reassigning(&cluster, 2, "__consumer_offsets")
            && admin::metadata_voters(&cluster) == Some(vec![1, 2, 3])
    });
    cluster.kill(1);
    wait_until("another broker coordinates the group", || coordinator(&cluster).is_some_and(|node| node != 1));
}

#[test]
fn brokers_that_start_with_the_initial_voters_connect_to_all_of_them() {
    if skip_unless_leat("brokers_that_start_with_the_initial_voters_connect_to_all_of_them") {
        return;
    }
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 5, &[]);
    let initial_voters = [1, 2, 3].map(|node| cluster.peer_address(node));
    cluster.overrides.push(format!("leat.cluster={}", initial_voters.join(",")));
    cluster.restart_all();
    admin::wait_for_agreed_live_brokers(&cluster);
    Topic::create(&cluster, "events", &[4, 1, 5, 2, 3]);
}

#[test]
fn a_pipeline_runs_on_a_replica_that_moved_away_and_back_while_its_broker_hung() {
    if skip_unless_leat("a_pipeline_runs_on_a_replica_that_moved_away_and_back_while_its_broker_hung") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let mut topic = Topic::create(&cluster, "source", &[1, 2, 3]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut sql = leat_client::sql::Sql::new(cluster.http_address(3));
    let script = "CREATE STREAM source (v STRING) WITH (kafka_topic='source', value_format='KAFKA');
                  CREATE STREAM copied AS SELECT * FROM source START FROM EARLIEST;";
    runtime.block_on(sql.execute(script)).expect("a pipeline");
    cluster.pause(3);
    let reassign = |replicas: &[usize]| {
        wait_until("the move starts", || admin::reassign(&cluster, "source", Some(replicas)) == ErrorCode::NONE);
    };
    reassign(&[1, 2]);
    wait_until("the replica is removed", || !admin::is_reassigning(&cluster, 1, "source"));
    reassign(&[3]);
    cluster.resume(3);
    topic.wait_for_replicas(&cluster, &[3]);
    topic.write(&cluster);
    let mut sql = sql.until_end(true);
    wait_until("the pipeline has copied all records", || {
        let rows = runtime.block_on(sql.rows::<serde_json::Value>("SELECT * FROM copied;"));
        rows.is_ok_and(|rows| rows.len() >= topic.acknowledged.len())
    });
}
