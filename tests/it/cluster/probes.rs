//! The health checks of a broker that waits for other brokers, or for its replicas.

use std::net::{SocketAddr, TcpStream};

use leat_client::NewTopic;

use super::{admin, topic_description};
use crate::harness::{Cluster, Process, leat_command, skip_unless_leat, wait_until};
use crate::http::get;
use crate::http_connections::HttpConnection;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_is_live_from_the_start_and_in_sync_once_it_has_caught_up() {
    if skip_unless_leat("a_broker_is_live_from_the_start_and_in_sync_once_it_has_caught_up") {
        return;
    }
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 3, &["3:leat.memory.bytes=536870912"]);
    let http: SocketAddr = cluster.http_address(3).parse().unwrap();
    let launch = |cluster: &mut Cluster| {
        cluster.launch(3);
        wait_until("it listens", || TcpStream::connect(http).is_ok());
    };
    launch(&mut cluster);
    let missing = format!("waiting for the other brokers of the cluster: {}: ", cluster.peer_address(1));
    wait_until("it names the missing brokers", || get(http, "/readyz").1.contains(&missing));
    let statuses = ["/healthz", "/readyz", "/metrics", "/subjects"].map(|path| get(http, path).0);
    assert_eq!(statuses, [200, 503, 503, 503]);
    assert!(cluster.log(3).contains("leat.pipeline.memory.bytes=67108864"), "{}", cluster.log(3));
    cluster.terminate(3);

    // Open and new connections are served throughout the startup.
    launch(&mut cluster);
    let mut connection = HttpConnection::open(http);
    assert_eq!(connection.request("GET /readyz", "", "").status, 503);
    cluster.launch(1);
    cluster.launch(2);
    wait_until("it is ready", || {
        assert_eq!(get(http, "/healthz"), (200, "ok\n".to_owned()));
        connection.request("GET /readyz", "", "").status == 200
    });
    cluster.wait_until_serving();

    // A partition with two replicas has no leader while one of them is down.
    let admin = admin(&cluster.bootstrap()).await;
    let pairs = NewTopic::new("pairs").partitions(6).replication_factor(2);
    admin.create_topic(pairs).await.unwrap();
    admin.close().await;
    let described = topic_description(&cluster.address(3), "pairs").await;
    let on_3 = described.partitions.iter().find(|partition| partition.replicas.contains(&3)).unwrap();
    let partner = *on_3.replicas.iter().find(|node| **node != 3).unwrap() as usize;
    cluster.kill_nodes(&[partner, 3]);
    cluster.launch(3);
    cluster.wait_until_serving();
    assert_eq!(get(http, "/readyz").0, 200);
    let (status, reason) = get(http, "/readyz?in-sync");
    assert!(status == 503 && reason.contains("not in sync yet") && !reason.contains("pairs"), "{status} {reason}");
    cluster.restart(partner);
    wait_until("it is in sync", || get(http, "/readyz?in-sync").0 == 200);
    cluster.kill(partner);
    let survivors = format!("nodes=[{}, 3]", 3 - partner);
    wait_until("it has noticed", || {
        cluster.log(3).lines().rfind(|line| line.contains("live brokers")).is_some_and(|line| line.contains(&survivors))
    });
    assert_eq!(get(http, "/readyz?in-sync").0, 200);
}

#[test]
fn commands_that_use_http_wait_for_a_broker_that_is_starting() {
    if skip_unless_leat("commands_that_use_http_wait_for_a_broker_that_is_starting") {
        return;
    }
    let mut cluster = Cluster::of(tempfile::tempdir().unwrap(), 3, &[]);
    let http = cluster.http_address(3);
    let spawn = |args: &[&str], timeout: &str| {
        Process::spawn(leat_command().args(args).args(["--http", &http, "--timeout", timeout]), None)
    };
    let query = ["sql", "--output", "csv", "-e", "SELECT 1 AS n"];
    let before_it_listens = spawn(&query, "120");
    cluster.launch(3);
    wait_until("it listens", || TcpStream::connect(&http).is_ok());
    let (while_it_waits, subjects) = (spawn(&query, "120"), spawn(&["schema", "list"], "120"));
    wait_until("a command that times out says what the broker waits for", || {
        let error = spawn(&query, "1").finish().failed(3);
        error.contains("waiting for the other brokers").then_some(()).ok_or(error)
    });
    cluster.launch(1);
    cluster.launch(2);
    assert_eq!([before_it_listens.finish().ok(), while_it_waits.finish().ok()], ["n\n1\n"; 2]);
    subjects.finish().ok();
}
