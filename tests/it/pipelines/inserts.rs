//! `INSERT INTO ... VALUES` writes all rows or none.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leat_client::sql::Sql;
use leat_client::{Admin, NewTopic};
use serde_json::json;

use super::{Fixture, read};
use crate::harness::{Cluster, skip_unless_leat};

const SIX_ROWS: &str = "INSERT INTO s VALUES (1), (2), (3), (4), (5), (6);";

fn stream(replicas: usize) -> String {
    format!("CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=6, replicas={replicas});")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_fails_no_insert_and_duplicates_no_row() {
    if skip_unless_leat("a_rolling_restart_fails_no_insert_and_duplicates_no_row") {
        return;
    }
    let mut cluster = Cluster::start(3, &["transaction.state.log.num.partitions=3"]);
    let (mut sql, is_done) = (Sql::new(cluster.http_address(1)), Arc::new(AtomicBool::new(false)));
    sql.execute(&(stream(3) + SIX_ROWS)).await.expect("a stream");
    let writers = [(SIX_ROWS, 6), (SIX_ROWS, 6), ("INSERT INTO s VALUES (0);", 1)].map(|(insert, rows)| {
        let (mut sql, is_done) = (sql.clone(), is_done.clone());
        tokio::spawn(async move {
            let mut written = 0;
            while !is_done.load(Ordering::Relaxed) {
                sql.execute(insert).await.expect("the rows are written");
                written += rows;
            }
            written
        })
    });
    for node in [2, 3] {
        cluster.terminate(node);
        cluster.restart(node);
    }
    is_done.store(true, Ordering::Relaxed);
    let mut written = 6;
    for writer in writers {
        written += writer.await.expect("no statement fails");
    }
    assert_eq!(Fixture::rows_of(&mut sql, "SELECT COUNT(*) FROM s;").await, [[json!(written)]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_that_one_partition_refuses_writes_no_row() {
    if skip_unless_leat("an_insert_that_one_partition_refuses_writes_no_row") {
        return;
    }
    let mut cluster = Cluster::start(3, &["transaction.state.log.num.partitions=3"]);
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&(stream(1) + SIX_ROWS)).await.expect("a stream");
    let node = crate::cluster::leader(&cluster.bootstrap(), "s", 5, None).await;
    let mut sql = Sql::new(cluster.http_address(node % 3 + 1));
    cluster.kill(node);
    let error = sql.execute(SIX_ROWS).await.expect_err("a partition is offline").to_string();
    assert!(error.contains("No row is written."), "{error}");
    cluster.restart(node);
    sql.execute(SIX_ROWS).await.expect("the rows are written");
    // Most partitions are read from other brokers.
    super::expect_rows(&sql, "SELECT COUNT(*), SUM(n) FROM s;", json!([[12, 42]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_batch_has_no_marker_and_keeps_its_timestamps() {
    if skip_unless_leat("one_batch_has_no_marker_and_keeps_its_timestamps") {
        return;
    }
    const YEAR_2100: i64 = 4_102_444_800_000;
    let mut fixture = Fixture::new().await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    for (name, kind) in [("created", "CreateTime"), ("appended", "LogAppendTime")] {
        admin
            .create_topic(NewTopic::new(name).partitions(1).config("message.timestamp.type", kind))
            .await
            .expect("a topic");
        let create = format!("CREATE STREAM {name} (n INT) WITH (kafka_topic='{name}', value_format='JSON');");
        let insert = format!("INSERT INTO {name} (n, ROWTIME) VALUES (1, 5), (2, {YEAR_2100});");
        fixture.execute(&format!("{create} {insert} {insert}")).await;
        let records = read(&fixture.broker.bootstrap(), name, |records| records.len() == 4).await;
        let positions = Vec::from_iter(records.iter().map(|record| (record.offset, record.timestamp)));
        assert_eq!(positions, [(0, 5), (1, YEAR_2100), (2, 5), (3, YEAR_2100)]);
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_transaction_succeeds_while_a_broker_is_down() {
    if skip_unless_leat("the_first_transaction_succeeds_while_a_broker_is_down") {
        return;
    }
    let mut cluster = Cluster::start(3, &["transaction.state.log.num.partitions=3"]);
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&stream(3)).await.expect("a stream");
    cluster.terminate(3);
    sql.execute(SIX_ROWS).await.expect("the rows are written");
    assert_eq!(Fixture::rows_of(&mut sql, "SELECT SUM(n) FROM s;").await, [[json!(21)]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: `just upgrade`"]
async fn previous_binary_leads_partitions_and_stores_inserted_rows_of_any_time() {
    let mut cluster = Cluster::builder(3).set(&["transaction.state.log.num.partitions=3"]).build();
    let current = std::mem::replace(&mut cluster.leat, crate::released::upgrade::previous_binary());
    cluster.restart_all();
    cluster.terminate(1);
    cluster.leat = current;
    cluster.restart(1);
    let future = "INSERT INTO s (n, ROWTIME) VALUES (7, 4102444800000), (8, 4102444800000), (9, 4102444800000);";
    Sql::new(cluster.http_address(1)).execute(&(stream(1) + SIX_ROWS + future)).await.expect("the rows are written");
    for node in [1, 2] {
        let rows = Fixture::rows_of(&mut Sql::new(cluster.http_address(node)), "SELECT SUM(n) FROM s;").await;
        assert_eq!(rows, [[json!(45)]]);
    }
}
