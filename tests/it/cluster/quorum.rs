//! DescribeQuorum on several brokers: each reports the metadata leader's view.

use std::collections::BTreeSet;

use leat_protocol::ErrorCode;
use leat_protocol::messages::{QuorumPartition, QuorumReplica};

use super::create;
use crate::harness::{Cluster, skip_unless_leat, wait_until};
use crate::quorum::quorum;

/// The metadata quorum and its voters' ids. Waits for the end of an election that is in progress.
pub(super) fn describe_quorum_via(cluster: &Cluster, node: usize) -> (QuorumPartition, Vec<i32>) {
    let mut connection = cluster.connect(node);
    let mut described = (QuorumPartition::default(), Vec::new());
    wait_until("the metadata has a leader", || {
        described = quorum(&mut connection, 2);
        described.0.error_code == ErrorCode::NONE
    });
    described
}

fn replica(quorum_state: &QuorumPartition, node: usize) -> QuorumReplica {
    let mut replicas = quorum_state.current_voters.iter().chain(&quorum_state.observers);
    replicas.find(|replica| replica.replica_id == node as i32).expect("a replica").clone()
}

/// The number of entries that a replica lags by.
fn lag(quorum_state: &QuorumPartition, node: usize) -> i64 {
    replica(quorum_state, quorum_state.leader_id as usize).log_end_offset - replica(quorum_state, node).log_end_offset
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_broker_reports_the_metadata_quorum_state() {
    if skip_unless_leat("every_broker_reports_the_metadata_quorum_state") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "one", 1).await;
    for node in 1..=3 {
        let (described, nodes) = describe_quorum_via(&cluster, node);
        assert_eq!((described.error_code, described.observers.len()), (ErrorCode::NONE, 0));
        assert_eq!(nodes, [1, 2, 3]);
        assert_eq!(described.current_voters.iter().map(|voter| voter.replica_id).collect::<Vec<_>>(), nodes);
        let directory_ids: BTreeSet<_> =
            described.current_voters.iter().map(|voter| voter.replica_directory_id).collect();
        assert_eq!(directory_ids.len(), 3, "each voter has its own directory id");
        let has_timestamps =
            |voter: &QuorumReplica| voter.last_fetch_timestamp > 0 && voter.last_caught_up_timestamp > 0;
        assert!(described.current_voters.iter().all(has_timestamps), "{described:?}");
    }

    // A fourth broker is an observer, since four voters tolerate no more failures than three.
    assert_eq!(cluster.add(), 4);
    wait_until("it observes", || {
        describe_quorum_via(&cluster, 4).0.observers.iter().any(|observer| observer.replica_id == 4)
    });
    wait_until("the observer catches up", || lag(&describe_quorum_via(&cluster, 1).0, 4) == 0);
    assert_eq!(describe_quorum_via(&cluster, 1).0.current_voters.len(), 3);

    // A node that is down lags, and its last caught-up timestamp stops advancing.
    let leader = describe_quorum_via(&cluster, 1).0.leader_id as usize;
    let (killed, via_node) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.kill(killed);
    create(&cluster, "two", 1).await;
    create(&cluster, "three", 1).await;
    wait_until("it lags", || lag(&describe_quorum_via(&cluster, via_node).0, killed) >= 2);
    let lagging = replica(&describe_quorum_via(&cluster, via_node).0, killed);
    assert!(lagging.last_caught_up_timestamp > 0, "{lagging:?}");
    create(&cluster, "four", 1).await;
    let still_lagging = replica(&describe_quorum_via(&cluster, via_node).0, killed);
    assert!(
        still_lagging.last_caught_up_timestamp <= lagging.last_caught_up_timestamp + 1,
        "{lagging:?} {still_lagging:?}"
    );
    cluster.restart(killed);
    wait_until("the restarted node catches up", || lag(&describe_quorum_via(&cluster, killed).0, killed) == 0);
    let caught_up = replica(&describe_quorum_via(&cluster, via_node).0, killed);
    assert!(caught_up.last_caught_up_timestamp > lagging.last_caught_up_timestamp, "{lagging:?} {caught_up:?}");

    // A new leader is elected in a later epoch.
    let old_epoch = describe_quorum_via(&cluster, via_node).0.leader_epoch;
    cluster.kill(leader);
    let has_new_leader = || {
        let described = describe_quorum_via(&cluster, via_node).0;
        described.error_code == ErrorCode::NONE
            && described.leader_id != leader as i32
            && described.leader_epoch > old_epoch
    };
    wait_until("a new leader is elected", has_new_leader);
}
