//! Pipelines after some of their logs were restored from a backup.

use std::fs;
use std::ops::Range;
use std::path::Path;

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use serde_json::json;
use tempfile::TempDir;

use super::killable::KillableBroker;
use super::{Fixture, fold, read, text};
use crate::api::Api;
use crate::cluster::leader;
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};
use crate::released::archive::unpack;
use crate::strays::copy_all;

const NUMBERS: &str = "CREATE STREAM numbers (n INT) WITH (kafka_topic='numbers', value_format='JSON', partitions=1);";
const COPY: &str = "CREATE STREAM copy AS SELECT n FROM numbers;";

async fn send(bootstrap: &str, numbers: Range<usize>) {
    let producer = Producer::builder().bootstrap(bootstrap).build().await.expect("a producer");
    for n in numbers {
        let record = ProducerRecord::to("numbers").value(json!({ "n": n, "padding": ".".repeat(2000) }).to_string());
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    }
    producer.close().await;
}

/// Sends numbers, and expects the results to be all numbers from 0 on.
async fn send_and_expect(broker: &KillableBroker, numbers: Range<usize>) {
    send(&broker.bootstrap, numbers.clone()).await;
    let results = read(&broker.bootstrap, "copy", |records| records.len() >= numbers.end).await;
    let values: Vec<String> = results.iter().map(|record| text(record.value.as_ref())).collect();
    assert_eq!(values, Vec::from_iter((0..numbers.end).map(|n| json!({ "n": n }).to_string())));
}

/// Takes a backup after two records, and restores these directories after `count` records.
async fn restored(directories: &[&str], count: usize, is_pipeline_in_backup: bool) -> KillableBroker {
    let (mut broker, backup) = (KillableBroker::start(&[]).await, TempDir::new().expect("a directory"));
    broker.sql.execute(NUMBERS).await.expect("a stream");
    send(&broker.bootstrap, 0..2).await;
    if is_pipeline_in_backup {
        broker.sql.execute(COPY).await.expect("a pipeline");
        send_and_expect(&broker, 2..2).await;
    }
    broker.restart(|data| copy_all(data, backup.path()));
    if !is_pipeline_in_backup {
        broker.sql.execute(COPY).await.expect("a pipeline");
    }
    send_and_expect(&broker, 2..count).await;
    restore(&mut broker, backup.path(), directories);
    broker
}

fn restore(broker: &mut KillableBroker, backup: &Path, directories: &[&str]) {
    broker.restart(|data| {
        for name in directories {
            fs::remove_dir_all(data.join(name)).expect("a directory");
            copy_all(&backup.join(name), &data.join(name));
        }
    });
}

async fn expect_stop(broker: &mut KillableBroker, cause: &str) {
    wait_until_async("the pipeline stops", async || {
        let shown = json!(Fixture::rows_of(&mut broker.sql, "SHOW PIPELINES").await).to_string();
        (shown.contains(cause) && shown.contains("create it again")).then_some(()).ok_or(shown)
    })
    .await;
    let health = || Api::at(broker.http.clone()).get("/v1/cluster/health").expect("the health").to_string();
    wait_until_async("health reports it", async || health().contains("stopped_pipelines")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_continues_if_its_results_can_be_complete() {
    if skip_unless_leat("a_pipeline_continues_if_its_results_can_be_complete") {
        return;
    }
    for (directories, next) in [(&["copy-0"][..], 4), (&["copy-0", "numbers-0"][..], 2)] {
        let mut broker = restored(directories, 4, true).await;
        send_and_expect(&broker, next..5).await;
        broker.kill();
        send_and_expect(&broker, 5..6).await;
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_stops_if_its_source_has_lost_records_with_results() {
    if skip_unless_leat("a_pipeline_stops_if_its_source_has_lost_records_with_results") {
        return;
    }
    for is_pipeline_in_backup in [true, false] {
        let mut broker = restored(&["numbers-0"], 4, is_pipeline_in_backup).await;
        send(&broker.bootstrap, 2..6).await;
        expect_stop(&mut broker, "numbers-0 has lost records").await;
        broker.kill();
        expect_stop(&mut broker, "numbers-0 has lost records").await;
        broker.sql.execute(&format!("DROP STREAM copy DELETE TOPIC; {COPY}")).await.expect("a new pipeline");
        send_and_expect(&broker, 6..7).await;
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_stops_if_results_before_its_snapshot_are_lost() {
    if skip_unless_leat("a_pipeline_stops_if_results_before_its_snapshot_are_lost") {
        return;
    }
    let mut broker = restored(&["copy-0"], 15, true).await;
    send(&broker.bootstrap, 15..16).await;
    expect_stop(&mut broker, "copy-0 has lost results").await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_aggregate_continues_on_a_copied_cluster_and_after_its_next_failover() {
    if skip_unless_leat("an_aggregate_continues_on_a_copied_cluster_and_after_its_next_failover") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let bootstrap = cluster.bootstrap();
    let sums = "CREATE TABLE sums AS SELECT 'all' AS k, SUM(n) AS total FROM numbers GROUP BY 'all';";
    Sql::new(cluster.http_address(1)).execute(&format!("{NUMBERS}{sums}")).await.expect("a pipeline");
    let add = async |numbers: Range<usize>, total: i64| {
        send(&bootstrap, numbers).await;
        read(&bootstrap, "sums", |records| fold(records).values().any(|sum| sum["total"] == total)).await;
    };
    add(1..3, 3).await;
    cluster.kill_nodes(&[1, 2, 3]);
    for node in 1..=3 {
        let (data, backup) = (cluster.directory(node), TempDir::new().expect("a directory"));
        copy_all(&data, backup.path());
        fs::remove_dir_all(&data).expect("a directory");
        copy_all(backup.path(), &data);
    }
    cluster.restart_nodes(&[1, 2, 3]);
    add(3..5, 10).await;
    // Two replicas that are still recovering could not elect a leader.
    let node = leader(&bootstrap, "numbers", 0, None).await;
    cluster.cli(node, &format!("cluster wait-safe {node}")).ok();
    cluster.kill(node);
    add(5..7, 21).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_resume_delivers_every_later_record_once() {
    if skip_unless_leat("a_forced_resume_delivers_every_later_record_once") {
        return;
    }
    for (directory, cause) in [("numbers-0", "has lost records"), ("copy-0", "has lost results")] {
        let mut broker = restored(&[directory], 15, true).await;
        send(&broker.bootstrap, 100..102).await;
        expect_stop(&mut broker, cause).await;
        broker.sql.execute("RESUME copy FORCE").await.expect("a resumed pipeline");
        let later = "SELECT COUNT(*), SUM(n) FROM copy WHERE n >= 100";
        super::expect_rows(&broker.sql, later, json!([[2, 201]])).await;
        broker.kill();
        send(&broker.bootstrap, 102..103).await;
        super::expect_rows(&broker.sql, later, json!([[3, 303]])).await;
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_resume_includes_the_upstream_join() {
    if skip_unless_leat("a_forced_resume_includes_the_upstream_join") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "SET 'rules'='2';
        CREATE STREAM clicks (userid STRING KEY, n INT) WITH (kafka_topic='clicks', value_format='JSON', partitions=1);
        CREATE TABLE users (id STRING PRIMARY KEY, city STRING) WITH (kafka_topic='users', value_format='JSON', partitions=1);
        CREATE TABLE cities AS SELECT city, COUNT(*) AS total FROM clicks c JOIN users u ON c.userid = u.id GROUP BY city;
        PAUSE ALL; RESUME cities FORCE;";
    fixture.execute(script).await;
    super::states::expect_state(&mut fixture.sql, "cities$joined", "runs").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resume_restarts_a_stopped_pipeline_which_stops_again_if_the_cause_remains() {
    if skip_unless_leat("resume_restarts_a_stopped_pipeline_which_stops_again_if_the_cause_remains") {
        return;
    }
    let (mut broker, cause) = (restored(&["numbers-0"], 4, true).await, "numbers-0 has lost records");
    send(&broker.bootstrap, 2..3).await;
    expect_stop(&mut broker, cause).await;
    let stops = broker.log().matches(cause).count();
    let notices = broker.sql.execute("RESUME copy").await.expect("a restart").concat();
    assert!(notices.contains("stops again if the cause remains"), "{notices}");
    wait_until_async("a new task stops", async || broker.log().matches(cause).count() > stops).await;
    broker.stop().await;
}

/// Release 0.3.0 continued after a rollback without a snapshot, so its targets are ahead at that point.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_does_not_stop_a_pipeline_at_an_earlier_rollback() {
    if skip_unless_leat("an_upgrade_does_not_stop_a_pipeline_at_an_earlier_rollback") {
        return;
    }
    let (sale, total) =
        ("INSERT INTO sales VALUES ('urn', 1, 4000000000000)", "SELECT total FROM totals WHERE item = 'urn'");
    let mut broker = KillableBroker::start_in(unpack("be43a59", "alone"), &[]).await;
    let backup = TempDir::new().expect("a directory");
    broker.sql.execute(sale).await.expect("a row");
    super::expect_rows(&broker.sql, total, json!([[1]])).await;
    broker.restart(|data| copy_all(data, backup.path()));
    broker.sql.execute(sale).await.expect("a row");
    super::expect_rows(&broker.sql, total, json!([[2]])).await;
    restore(&mut broker, backup.path(), &["sales-0", "sales-1"]);
    broker.sql.execute(sale).await.expect("the same row");
    expect_stop(&mut broker, "has lost records").await;

    // With the release's metadata, these logs are those of a pipeline that it has continued.
    restore(&mut broker, &unpack("be43a59", "alone").path().join("data"), &["__cluster_metadata-0"]);
    wait_until_async("the pipeline continues", async || {
        broker.log().lines().any(|line| line.contains("may skip results") && line.contains("totals"))
    })
    .await;
    let later = "SELECT total FROM totals WHERE item = 'urn' AND total > 2";
    wait_until_async("it counts new rows", async || {
        broker.sql.execute(sale).await.expect("a row");
        !Fixture::rows_of(&mut broker.sql, later).await.is_empty()
    })
    .await;
    broker.stop().await;
}
