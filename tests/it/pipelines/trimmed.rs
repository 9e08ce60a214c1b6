//! All replicas of a stage have the same state, whatever each still stores below the log start.

use leat_client::sql::Sql;
use leat_client::{Admin, NewTopic, Producer, ProducerRecord};
use serde_json::json;

use super::expect_rows;
use crate::cluster::{elect_preferred, wait_in_sync};
use crate::harness::{Cluster, skip_unless_leat, wait_until};
use crate::topics::delete_records;

const TOTALS: &str = "CREATE TABLE totals AS SELECT g, COUNT(*) AS n FROM events GROUP BY g";

/// Broker 1 leads the stream `events`.
async fn start(cluster: Cluster) -> (Cluster, Sql, Producer) {
    let admin = Admin::builder().bootstrap(cluster.address(1)).build().await.expect("an admin client");
    admin.create_topic(NewTopic::new("events").replicas(&[1, 2, 3])).await.expect("a topic");
    lead(&cluster, 1).await;
    let mut sql = Sql::new(cluster.http_address(1));
    let options = "kafka_topic='events', value_format='JSON', timestamp='t', idle='never'";
    sql.execute(&format!("CREATE STREAM events (g INT, t BIGINT) WITH ({options})")).await.expect("a stream");
    let builder = Producer::builder().bootstrap(cluster.address(1)).transactional_id("events".to_owned());
    let producer = builder.set("compression.type", "none").expect("a setting").build().await.expect("a producer");
    (cluster, sql, producer)
}

async fn lead(cluster: &Cluster, node: usize) {
    wait_in_sync(&cluster.bootstrap(), "events", 0).await;
    let replicas = format!("{node},{},{}", node % 3 + 1, (node + 1) % 3 + 1);
    cluster.cli(1, &format!("cluster move events --partition 0 --replicas {replicas} --execute")).ok();
    elect_preferred(cluster, "events", node).await;
}

/// A transaction of one row, of which a segment of 1,024 bytes holds one.
async fn send(producer: &Producer, commits: bool) {
    producer.begin_transaction().expect("a transaction");
    let record = ProducerRecord::to("events").value(json!({ "g": 1, "t": 1000, "pad": ".".repeat(600) }).to_string());
    producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    let ended = if commits { producer.commit_transaction().await } else { producer.abort_transaction().await };
    ended.expect("EndTxn succeeds");
}

fn delete_before(cluster: &Cluster, offset: i64) {
    let delete = |node| delete_records(&mut cluster.connect(node), "events", offset) == Ok(offset);
    wait_until("the leader deletes the records", || (1..=2).any(delete));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_behind_the_log_start_counts_no_aborted_row() {
    if skip_unless_leat("a_standby_behind_the_log_start_counts_no_aborted_row") {
        return;
    }
    let (cluster, mut sql, producer) = start(Cluster::start(3, &[])).await;
    sql.execute(TOTALS).await.expect("a pipeline");
    send(&producer, true).await;
    expect_rows(&sql, "SELECT n FROM totals", json!([[1]])).await;
    let_standbys_run().await;
    cluster.pause(3);
    send(&producer, false).await;
    send(&producer, true).await;
    delete_before(&cluster, 4);
    cluster.resume(3);
    wait_in_sync(&cluster.bootstrap(), "events", 0).await;
    let_standbys_run().await;
    lead(&cluster, 3).await;
    assert!(!cluster.log(3).contains("different states"));
    send(&producer, true).await;
    expect_rows(&sql, "SELECT n FROM totals", json!([[3]])).await;
}

/// Standbys report no progress. The results must be right whether or not this is long enough.
async fn let_standbys_run() {
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_with_different_segments_start_at_the_same_entry() {
    if skip_unless_leat("replicas_with_different_segments_start_at_the_same_entry") {
        return;
    }
    let (cluster, mut sql, producer) = start(Cluster::start(3, &[])).await;
    cluster.cli(1, "config broker 1 -c log.segment.bytes=1024").ok();
    sql.execute(TOTALS).await.expect("a pipeline");
    send(&producer, true).await;
    expect_rows(&sql, "SELECT n FROM totals", json!([[1]])).await;
    // Only broker 1 deletes this entry, after which all rows would be late.
    sql.execute("ADVANCE events TO TIMESTAMP '2000-01-01 00:00:00'").await.expect("a watermark");
    send(&producer, true).await;
    delete_before(&cluster, 2);
    let first_segment = cluster.directory(1).join("events-0/00000000000000000000.log");
    wait_until("the segment is deleted", || !first_segment.exists());
    let query = "SELECT g, COUNT(*) AS n FROM events WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY g EMIT CHANGES";
    sql.execute(&format!("CREATE TABLE windows AS {query}")).await.expect("a pipeline");
    expect_rows(&sql, "SELECT n FROM windows", json!([[1]])).await;
    lead(&cluster, 3).await;
    send(&producer, true).await;
    expect_rows(&sql, "SELECT n FROM windows", json!([[2]])).await;
}
