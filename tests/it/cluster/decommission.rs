//! Removing brokers from the cluster.

use leat_client::NewTopic;
use leat_protocol::ErrorCode;
use leat_protocol::messages::UnregisterBrokerRequest;

use super::admin;
use super::history::Load;
use super::members::{connect, create_topic_on, wait_for_replicas};
use super::quorum::describe_quorum_via;
use crate::harness::{Cluster, Process, skip_unless_leat, wait_until};
use crate::http::get;
use crate::reassignments::reassign;

fn unregister(cluster: &Cluster, via_node: usize, node: i32) -> (ErrorCode, String) {
    let response = connect(cluster, via_node).call(0, &UnregisterBrokerRequest { broker_id: node });
    (response.error_code, response.error_message.map_or_else(String::new, |message| message.to_string()))
}

/// Shrinks from five brokers to one under write load, removing the metadata leader each time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_five_shrinks_to_one_under_load() {
    if skip_unless_leat("a_cluster_of_five_shrinks_to_one_under_load") {
        return;
    }
    let mut cluster = Cluster::start(5, &[]);
    create_topic_on(&cluster, "shrinks", &[1, 2, 3]).await;
    let load = Load::start(&cluster.bootstrap(), "shrinks", 0).await;
    assert_eq!(unregister(&cluster, 1, 99).0, ErrorCode::BROKER_ID_NOT_REGISTERED);
    let (code, message) = unregister(&cluster, 1, 2);
    assert!(
        code == ErrorCode::INVALID_REQUEST && message.contains("1 partitions, one of them of 'shrinks'"),
        "{message}"
    );
    let mut remaining = vec![1, 2, 3, 4, 5];
    while remaining.len() > 1 {
        let removed = usize::try_from(describe_quorum_via(&cluster, remaining[0]).0.leader_id).unwrap();
        remaining.retain(|&node| node != removed);
        let via_node = remaining[0];
        // The first broker is killed before its removal; the others are removed while running.
        if remaining.len() == 4 {
            cluster.kill(removed);
        }
        let target_replicas: Vec<i32> = remaining.iter().map(|&node| node as i32).take(3).collect();
        assert_eq!(
            reassign(&mut connect(&cluster, via_node), "shrinks", 0, Some(target_replicas.clone())),
            ErrorCode::NONE
        );
        wait_for_replicas(&cluster, via_node, "shrinks", &target_replicas).await;
        assert_eq!(unregister(&cluster, via_node, removed as i32), (ErrorCode::NONE, String::new()));
        // The number of voters may stay the same, and the last voter must not be killed too early.
        wait_until("the voter set changes", || {
            let voters = voter_ids(&cluster, via_node);
            voters.len() == (remaining.len() - 1) / 2 * 2 + 1 && !voters.contains(&(removed as i32))
        });
        if remaining.len() < 4 {
            let http = cluster.http_address(removed).parse().unwrap();
            wait_until("the removed broker is not ready", || get(http, "/readyz").1.contains("was removed"));
            cluster.kill(removed);
        }
        create_and_delete_topic(&cluster, via_node as i32).await;
    }
    // A removed node id cannot rejoin, with or without its data.
    let removed = if remaining == [1] { 2 } else { 1 };
    std::fs::remove_dir_all(cluster.directory(removed)).unwrap();
    let settings = cluster.settings(removed);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let error = Process::start_error(&cluster.directory(removed), &settings);
    assert!(error.contains("was removed from cluster"), "{error}");
    load.finish(&cluster.address(remaining[0])).await;
}

fn voter_ids(cluster: &Cluster, via_node: usize) -> Vec<i32> {
    describe_quorum_via(cluster, via_node).0.current_voters.iter().map(|voter| voter.replica_id).collect()
}

/// Checks that the metadata log accepts changes.
async fn create_and_delete_topic(cluster: &Cluster, node: i32) {
    let admin_client = admin(&cluster.bootstrap()).await;
    admin_client.create_topic(NewTopic::new("meanwhile").replicas(&[node])).await.unwrap();
    admin_client.delete_topics(&["meanwhile"]).await.unwrap().remove(0).unwrap();
    admin_client.close().await;
}
