//! Maintenance mode.

use leat_client::cluster_api::{BrokerMode, Change, ClusterStatus};
use leat_protocol::ErrorCode;

use super::balancing::{assignments, wait_for_status};
use super::history::Load;
use super::members::{connect, create_topic_on};
use super::{admin, wait_for_leader, wait_in_sync};
use crate::harness::{Cluster, CommandOutput, leat_command, skip_unless_leat, wait_until};
use crate::reassignments::elect;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_in_maintenance_keeps_its_replicas_but_does_not_lead() {
    if skip_unless_leat("a_broker_in_maintenance_keeps_its_replicas_but_does_not_lead") {
        return;
    }
    let mut cluster = Cluster::start(5, &["leat.replica.repair.after.ms=3000", "auto.leader.rebalance.enable=true"]);
    let admin = admin(&cluster.bootstrap()).await;
    let status = wait_for_status(&admin, "the metadata has a leader", |status| status.controller.is_some()).await;
    let broker = status.controller.unwrap();
    let (node, others) = (broker as usize, Vec::from_iter((1..=5).filter(|other| *other != broker)));
    create_topic_on(&cluster, "kept", &[broker, others[0], others[1]]).await;
    create_topic_on(&cluster, "repaired", &[others[2], others[0], others[1]]).await;
    create_topic_on(&cluster, "alone", &[broker]).await;
    let load = Load::start(&cluster.bootstrap(), "kept", 0).await;
    let via = cluster.address(others[0] as usize);

    admin.execute_change(&Change::StartMaintenance { broker, force: true }).await.unwrap();
    let leads_only_sole_replica = |status: &ClusterStatus| {
        let it = &status.brokers[node - 1];
        status.controller.is_some_and(|leader| leader != broker)
            && (it.mode, it.leaders) == (BrokerMode::Maintenance, 1)
    };
    wait_for_status(&admin, "the broker has handed over leadership", leads_only_sole_replica).await;

    // Once a broker that stopped later has been replaced, the first one would have been too.
    cluster.terminate(node);
    cluster.kill(others[2] as usize);
    wait_for_status(&admin, "the other broker is replaced", |it| it.brokers[others[2] as usize - 1].replicas == 0)
        .await;
    assert_eq!(assignments(&admin, &["kept"]).await, [[broker, others[0], others[1]]]);

    cluster.restart(node);
    wait_in_sync(&via, "kept", 0).await;
    wait_for_status(&admin, "the restarted broker leads nothing else", leads_only_sole_replica).await;
    let elected = elect(&mut connect(&cluster, others[0] as usize), 0, "kept", &[0]);
    assert_eq!(elected, [ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE]);

    // A broker can be decommissioned while it is down.
    admin.execute_change(&Change::EndMaintenance { broker }).await.unwrap();
    admin.execute_change(&Change::Decommission { broker: others[2], allow_fewer_replicas: false }).await.unwrap();
    wait_for_status(&admin, "leadership has returned, and the lost broker is gone", |status| {
        status.brokers.len() == 4 && status.brokers.iter().any(|it| it.id == broker && it.leaders == 2)
    })
    .await;
    wait_for_leader(&via, "kept", 0, node).await;
    load.finish(&via).await;
}

#[test]
fn only_one_of_two_operators_reserves_a_restart() {
    if skip_unless_leat("only_one_of_two_operators_reserves_a_restart") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let reserve = |node: usize| {
        let mut command = leat_command();
        command.args([
            "cluster",
            "wait-safe",
            &node.to_string(),
            "--reserve",
            "--wait",
            "120",
            "-b",
            &cluster.address(node),
        ]);
        std::thread::spawn(move || CommandOutput::from(command.output().unwrap()).ok())
    };
    let operators = [reserve(1), reserve(2)];
    let first = wait_until("one may restart", || operators.iter().position(|it| it.is_finished()));
    cluster.cli(3, "cluster wait-safe 3 --reserve --wait 0").failed(1);
    assert!(!operators[1 - first].is_finished());
    cluster.cli(3, &format!("cluster maintenance end {} --execute", first + 1)).ok();
    for operator in operators {
        assert!(operator.join().unwrap().contains("It is safe"));
    }
}
