//! The health, the status and the restart check, as each broker reports them during failures.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use leat_client::cluster_api::wire::{API_KEY, Request, Response};
use leat_client::cluster_api::{ClusterStatus, Health, Problem, ProblemKind, RestartCheck, Severity};
use leat_client::{ConfigOperation, ConfigResource, Producer, ProducerRecord, TopicPartition};
use leat_protocol::ErrorCode;

use super::members::{connect, create_topic_on, wait_for_replicas};
use super::{admin, create};
use crate::harness::{Cluster, TIMEOUT, skip_unless_leat, wait_until};
use crate::reassignments::reassign;

const RECORD_BYTES: u64 = 100_000;

/// Sends a request to one broker. The client library would choose any.
fn call(cluster: &Cluster, node: usize, request: &Request) -> Response {
    let mut socket = TcpStream::connect(cluster.address(node)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    // Version 0, correlation id 0, an empty client id.
    let frame = [&API_KEY.to_be_bytes()[..], &[0; 8], &request.encode()].concat();
    socket.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat()).unwrap();
    let mut length = [0; 4];
    socket.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut response).unwrap();
    Response::decode(&response[4..]).unwrap()
}

fn health(cluster: &Cluster, via: usize) -> Health {
    let Response::Health(health) = call(cluster, via, &Request::Health) else { panic!("no health") };
    health
}

/// The warnings and critical problems, except those that the test's machine can cause.
pub(super) fn problems(cluster: &Cluster, via: usize) -> Vec<Problem> {
    let is_caused_by_machine = |kind| matches!(kind, ProblemKind::LowDisk | ProblemKind::BrokerNotResponding);
    let problems = health(cluster, via).problems.into_iter();
    problems.filter(|problem| problem.severity != Severity::Notice && !is_caused_by_machine(problem.kind)).collect()
}

/// Waits until a broker reports exactly these kinds of problems, and returns the problems.
pub(super) fn wait_for_problems(cluster: &Cluster, via: usize, kinds: &[ProblemKind]) -> Vec<Problem> {
    wait_until(&format!("broker {via} reports {kinds:?}"), || {
        let reported = problems(cluster, via);
        if reported.iter().map(|problem| &problem.kind).eq(kinds) { Ok(reported) } else { Err(reported) }
    })
}

fn status(cluster: &Cluster, via: usize) -> ClusterStatus {
    let Response::Status(status) = call(cluster, via, &Request::Status { topic: None }) else { panic!("no status") };
    status
}

fn restart_check(cluster: &Cluster, via: usize, broker: i32) -> RestartCheck {
    let Response::CheckRestart(check) = call(cluster, via, &Request::CheckRestart { broker }) else {
        panic!("no check")
    };
    check
}

fn wait_until_safe(cluster: &Cluster, via: usize, broker: i32) {
    wait_until("the restart is safe", || restart_check(cluster, via, broker).is_safe);
}

async fn write(cluster: &Cluster, topic: &str, records: u64) {
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).set("compression.type", "none").unwrap();
    let producer = producer.build().await.unwrap();
    for _ in 0..records {
        let record = ProducerRecord::to(topic).value("x".repeat(RECORD_BYTES as usize));
        producer.send(record).await.unwrap().await.unwrap();
    }
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_broker_reports_failures_and_no_restart_is_safe_during_one() {
    if skip_unless_leat("every_broker_reports_failures_and_no_restart_is_safe_during_one") {
        return;
    }
    let one_down = [ProblemKind::BrokerDown, ProblemKind::UnderReplicatedPartitions];
    let mut cluster = Cluster::builder(3).timeouts(2_000, 3_000).start();
    create(&cluster, "orders", 3).await;
    create_topic_on(&cluster, "single", &[2]).await;
    write(&cluster, "orders", 10).await;
    write(&cluster, "single", 5).await;
    wait_for_problems(&cluster, 1, &[]);
    wait_until_safe(&cluster, 1, 1);
    let has_outage = |check: RestartCheck| {
        !check.is_safe && check.blockers.is_empty() && check.outages[0].starts_with("1 partition with fewer")
    };
    wait_until("an outage of the single replica", || has_outage(restart_check(&cluster, 3, 2)));
    // A broker that cannot confirm its metadata in time reports a blocker instead.
    wait_until("an unknown broker is rejected", || {
        let unknown = call(&cluster, 1, &Request::CheckRestart { broker: 9 });
        matches!(&unknown, Response::Error { message, .. } if message.contains("are 1, 2, 3"))
    });

    // Right after the signal, every leader still counts the broker as in sync.
    cluster.pause(3);
    assert!(!restart_check(&cluster, 2, 1).is_safe);
    wait_for_problems(&cluster, 1, &one_down);
    cluster.resume(3);
    for via in 1..=3 {
        wait_for_problems(&cluster, via, &[]);
    }

    let killed_at = health(&cluster, 1).now;
    cluster.kill(3);
    assert!(!restart_check(&cluster, 1, 1).is_safe);
    let down = wait_for_problems(&cluster, 1, &one_down).remove(0);
    let reported_at = health(&cluster, 1).now;
    assert_eq!((down.broker, down.command.as_deref()), (Some(3), None), "two brokers cannot hold three replicas");
    assert!(down.since >= killed_at, "the pause was another problem: {down:?}, killed at {killed_at}");
    cluster.kill(2);
    let outage = [ProblemKind::NoMetadataLeader, ProblemKind::OfflinePartitions];
    wait_for_problems(
        &cluster,
        1,
        &[&outage[..], &[ProblemKind::BrokerDown; 2], &[ProblemKind::BrokerFenced]].concat(),
    );
    assert!(status(&cluster, 1).controller.is_none() && !restart_check(&cluster, 1, 1).is_safe);
    cluster.restart(2);
    let is_dated_by_broker_1 = |problem: &Problem| problem.broker == Some(3) && problem.since <= reported_at;
    wait_until("the restarted broker dates the problem", || problems(&cluster, 2).iter().any(is_dated_by_broker_1));

    // A broker that has lost its disk counts once it has its replicas again.
    std::fs::remove_dir_all(cluster.directory(3)).unwrap();
    cluster.restart(3);
    wait_until_safe(&cluster, 3, 1);
    let log_bytes = |partition| {
        let files = std::fs::read_dir(cluster.directory(3).join(format!("orders-{partition}"))).into_iter().flatten();
        let logs = files.flatten().filter(|file| file.path().extension().is_some_and(|it| it == "log"));
        logs.map(|file| file.metadata().unwrap().len()).sum::<u64>()
    };
    assert!((0..3).map(log_bytes).sum::<u64>() >= 10 * RECORD_BYTES);

    // After a full restart, nothing has opened the partition with one replica.
    cluster.kill_nodes(&[1, 2, 3]);
    cluster.restart_all();
    wait_for_problems(&cluster, 3, &[]);
    let sizes = || status(&cluster, 1).brokers.into_iter().map(|broker| broker.bytes.map(|bytes| bytes / RECORD_BYTES));
    wait_until("the sizes are reported", || sizes().eq([Some(10), Some(15), Some(10)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttled_move_shows_its_progress_and_is_a_problem_only_while_it_is_blocked() {
    if skip_unless_leat("a_throttled_move_shows_its_progress_and_is_a_problem_only_while_it_is_blocked") {
        return;
    }
    let mut cluster = Cluster::start(4, &["log.segment.bytes=1048576"]);
    let admin = admin(&cluster.address(1)).await;
    let throttle = async |rate: &'static str| {
        let changes = [("leader.replication.throttled.rate".into(), ConfigOperation::Set(rate.into()))];
        for broker in 1..=3 {
            admin.incremental_alter_configs(&ConfigResource::broker(broker), &changes, false).await.unwrap();
        }
    };
    create_topic_on(&cluster, "slow", &[1, 2, 3]).await;
    write(&cluster, "slow", 100).await;
    // Without the start of the log, the new replica needs a snapshot.
    admin.delete_records(&[(TopicPartition::new("slow", 0), 30)]).await.remove(0).unwrap();
    wait_until("a segment is deleted", || {
        status(&cluster, 1).brokers[..3].iter().all(|it| it.bytes < Some(90 * RECORD_BYTES))
    });
    throttle("10000").await;
    assert_eq!(reassign(&mut connect(&cluster, 2), "slow", 0, Some(vec![1, 2, 4])), ErrorCode::NONE);
    let is_copying = |status: ClusterStatus| {
        let is_partial =
            |copied, total| copied > 0 && total >= 70 * RECORD_BYTES && status.remaining_bytes == total - copied;
        status.moves.iter().any(|it| it.to == [1, 2, 4] && is_partial(it.copied_bytes, it.total_bytes))
    };
    wait_until("a part is copied", || is_copying(status(&cluster, 3)));
    wait_for_problems(&cluster, 2, &[]);
    assert!(!restart_check(&cluster, 4, 1).is_safe, "the new replicas need broker 1");
    wait_until_safe(&cluster, 1, 4);

    cluster.kill(4);
    wait_for_problems(&cluster, 2, &[ProblemKind::BrokerDown, ProblemKind::StalledMoves]);
    assert_eq!(status(&cluster, 2).moves[0].blocked_by.as_deref(), Some("broker 4 is down"));
    throttle("100000000").await;
    cluster.restart(4);
    wait_for_replicas(&cluster, 1, "slow", &[1, 2, 4]).await;
    wait_until_safe(&cluster, 4, 1);
    assert_eq!(admin.cluster_status(Some("slow")).await.unwrap().move_count, 0);
    assert!(admin.cluster_status(Some("missing")).await.is_err());
    admin.close().await;
}
