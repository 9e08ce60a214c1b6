//! Continuous queries follow their partitions across a cluster, and the operator stays in control of them.

use std::ops::Range;

use leat_client::sql::{Event, Events, Sql};
use leat_client::{Producer, ProducerRecord};
use serde_json::{Value as Json, json};

use super::{Fixture, kafka};
use crate::harness::{Cluster, TIMEOUT, skip_unless_leat, wait_until_async};

const EVENTS: &str = "CREATE STREAM events (v BIGINT) WITH (kafka_topic='events', value_format='JSON'";

async fn next(events: &mut Events<'_>) -> Result<Event, String> {
    let event = tokio::time::timeout(TIMEOUT, events.next()).await.expect("an event");
    event.map(|event| event.expect("the query runs")).map_err(|error| error.to_string())
}

async fn start<'a>(sql: &'a mut Sql, text: &str) -> Events<'a> {
    let mut events = sql.run(text).await.expect("a query");
    while !matches!(next(&mut events).await.expect(text), Event::Columns(_)) {}
    events
}

/// The last column of the next row, or the error that ends the query.
async fn next_cell(events: &mut Events<'_>) -> Result<Json, String> {
    loop {
        if let Event::Row(mut row) = next(events).await? {
            return Ok(row.pop().expect("a column"));
        }
    }
}

/// Writes values to all partitions. Each query must return exactly these next.
async fn send_and_expect(cluster: &Cluster, partitions: i32, values: Range<i32>, queries: &mut [Events<'_>]) {
    let producer = Producer::builder().bootstrap(cluster.address(1)).build().await.expect("a producer");
    for v in values.clone() {
        let record = ProducerRecord::to("events").partition(v % partitions).value(json!({ "v": v }).to_string());
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    }
    for query in queries {
        let mut seen = Vec::new();
        for _ in values.clone() {
            let cell = next_cell(query).await.expect("a row");
            let printed = cell.as_str().map(|text| serde_json::from_str::<Json>(text).expect("JSON")["v"].clone());
            seen.push(printed.unwrap_or(cell).as_i64().expect("a number") as i32);
        }
        seen.sort_unstable();
        assert_eq!(seen, Vec::from_iter(values.clone()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_returns_each_row_once_through_moves_elections_and_added_partitions() {
    if skip_unless_leat("a_query_returns_each_row_once_through_moves_elections_and_added_partitions") {
        return;
    }
    let mut cluster = Cluster::start(4, &[]);
    let [mut sql, mut select, mut print] = [1; 3].map(|node| Sql::new(cluster.http_address(node)));
    sql.execute(&format!("{EVENTS}, partitions=4, replicas=3);")).await.expect("a stream");
    let text = "SELECT v FROM events EMIT CHANGES START FROM TIMESTAMP '2020-01-01 00:00:00';";
    let mut queries = [start(&mut select, text).await, start(&mut print, "PRINT events;").await];
    send_and_expect(&cluster, 4, 0..8, &mut queries).await;
    cluster.cli(1, "topic alter events --partitions 5").ok();
    send_and_expect(&cluster, 5, 8..18, &mut queries).await;
    cluster.cli(1, "cluster move events --replicas 2,3,4 --execute").ok();
    send_and_expect(&cluster, 5, 18..28, &mut queries).await;
    let mut on_killed = Sql::new(cluster.http_address(2));
    let mut lost = start(&mut on_killed, "SELECT v FROM events WHERE v < 0 EMIT CHANGES;").await;
    cluster.kill(2);
    assert!(next_cell(&mut lost).await.expect_err("the end").contains("the connection was lost"));
    send_and_expect(&cluster, 5, 28..38, &mut queries).await;
    assert_eq!(json!(Fixture::rows_of(&mut sql, "SELECT COUNT(*) FROM events;").await), json!([[38]]));

    let mut other = Sql::new(cluster.http_address(3));
    let listed = Fixture::rows_of(&mut other, "SHOW QUERIES;").await;
    assert_eq!((listed.len(), &listed[1][4]), (2, &json!("PRINT events")), "{listed:?}");
    other.execute(&format!("TERMINATE {};", listed[1][0].as_str().expect("an id"))).await.expect("a query");
    assert!(next_cell(&mut queries[1]).await.expect_err("the end").contains("TERMINATE"));
    sql.execute("DROP STREAM events DELETE TOPIC;").await.expect("a stream");
    assert!(next_cell(&mut queries[0]).await.expect_err("the end").contains("the topic was deleted"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remote_window_waits_for_an_added_partition_and_reports_its_late_rows() {
    if skip_unless_leat("a_remote_window_waits_for_an_added_partition_and_reports_its_late_rows") {
        return;
    }
    let cluster = Cluster::start(2, &[]);
    let [mut sql, mut live] = [1; 2].map(|node| Sql::new(cluster.http_address(node)));
    let source = kafka("visits", 1).replace("'format'", "'replicas'='1', 'idle'='never', 'format'");
    sql.execute(&format!("CREATE TABLE visits (t TIMESTAMP(3), WATERMARK FOR t AS t) {source};"))
        .await
        .expect("a table");
    cluster.cli(1, "cluster move visits --replicas 2 --execute").ok();
    let send = async |partition: i32, time: &str| {
        let producer = Producer::builder().bootstrap(cluster.address(1)).build().await.expect("a producer");
        let value = json!({ "t": format!("2025-01-01 00:{time}") }).to_string();
        let delivery = producer.send(ProducerRecord::to("visits").partition(partition).value(value)).await;
        delivery.expect("buffer space").await.expect("an acknowledgement");
    };
    let text = "SELECT COUNT(*) FROM TABLE(TUMBLE(TABLE visits, DESCRIPTOR(t), INTERVAL '1' MINUTE))
                GROUP BY window_start, window_end;";
    let mut query = start(&mut live, text).await;
    send(0, "00:10").await;
    send(0, "01:10").await;
    assert_eq!(next_cell(&mut query).await, Ok(json!(1)));
    cluster.cli(1, "topic alter visits --partitions 2").ok();
    sql.execute("ASSERT TOPIC visits WITH (partitions=2) TIMEOUT 60 SECONDS;").await.expect("two partitions");
    send(0, "02:10").await;
    send(1, "00:20").await;
    let event = next(&mut query).await;
    assert!(matches!(&event, Ok(Event::Notice(notice)) if notice.contains("late")), "{event:?}");
    send(1, "01:20").await;
    sql.execute("ADVANCE visits TO TIMESTAMP '2025-01-02 00:00:00';").await.expect("a watermark");
    assert_eq!([next_cell(&mut query).await, next_cell(&mut query).await], [Ok(json!(2)), Ok(json!(1))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_statements_run_when_no_other_script_does() {
    if skip_unless_leat("control_statements_run_when_no_other_script_does") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("{EVENTS}, partitions=1); CREATE STREAM copied AS SELECT * FROM events;")).await;
    let (mut sessions, mut queries, mut waiting) = (vec![fixture.sql.clone(); 300], Vec::new(), Vec::new());
    for session in &mut sessions {
        if queries.len() < 50 {
            queries.push(start(session, "SELECT v FROM events EMIT CHANGES;").await);
        } else {
            waiting.push(session.run("ASSERT TOPIC missing TIMEOUT 600 SECONDS;").await);
        }
    }
    let refusal = fixture.sql.execute("SELECT 1;").await.expect_err("a full broker").to_string();
    assert!(refusal.contains("SHOW QUERIES"), "{refusal}");
    fixture.send("events", 0, r#"{"v":7}"#).await;
    for query in &mut queries {
        assert_eq!(next_cell(query).await, Ok(json!(7)));
    }
    fixture.execute("PAUSE copied; SHOW PIPELINES; RESUME copied; DROP STREAM copied;").await;
    let listed = fixture.rows("SHOW QUERIES;").await;
    assert_eq!(listed.len(), 50);
    fixture.execute(&format!("TERMINATE {};", listed[0][0].as_str().expect("an id"))).await;
    assert!(next_cell(&mut queries[0]).await.is_err());
    drop(waiting);
    wait_until_async("the scripts of disconnected clients end", async || {
        fixture.sql.execute("SELECT 1;").await.map(drop)
    })
    .await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminate_ends_a_query_that_computes_or_whose_client_does_not_read() {
    if skip_unless_leat("terminate_ends_a_query_that_computes_or_whose_client_does_not_read") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let values = Vec::from_iter((0..500).map(|v| format!("({v})"))).join(", ");
    fixture.execute(&format!("{EVENTS}, partitions=1); INSERT INTO events VALUES {values};")).await;
    for items in ["SUM(a.v + b.v + c.v + d.v)", "REPEAT(CAST(a.v + b.v + c.v + d.v AS STRING), 10000)"] {
        let mut session = fixture.sql.clone();
        let mut query =
            start(&mut session, &format!("SELECT {items} FROM events a, events b, events c, events d;")).await;
        let id = fixture.rows("SHOW QUERIES;").await.remove(0).remove(0);
        fixture.execute(&format!("TERMINATE {};", id.as_str().expect("an id"))).await;
        assert!(fixture.rows("SHOW QUERIES;").await.is_empty());
        while next_cell(&mut query).await.inspect_err(|error| assert!(error.contains("TERMINATE"), "{error}")).is_ok() {
        }
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_fails_if_its_partition_is_restored() {
    if skip_unless_leat("a_query_fails_if_its_partition_is_restored") {
        return;
    }
    let (mut cluster, backup) = (Cluster::start(3, &[]), tempfile::tempdir().expect("a directory"));
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&format!("{EVENTS}, partitions=1, replicas=1);")).await.expect("a stream");
    cluster.cli(1, "cluster move events --replicas 2 --execute").ok();
    let mut queries = [start(&mut sql, "SELECT v FROM events EMIT CHANGES;").await];
    send_and_expect(&cluster, 1, 0..2, &mut queries).await;
    let directory = cluster.directory(2).join("events-0");
    cluster.terminate(2);
    crate::strays::copy_all(&directory, backup.path());
    cluster.restart(2);
    send_and_expect(&cluster, 1, 2..4, &mut queries).await;
    cluster.terminate(2);
    std::fs::remove_dir_all(&directory).expect("a directory");
    crate::strays::copy_all(backup.path(), &directory);
    cluster.restart(2);
    let error = next_cell(&mut queries[0]).await.expect_err("the end");
    assert!(error.contains("restored or recovered"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs strace and permission to trace"]
async fn a_statement_sees_those_that_other_brokers_ran_before_or_warns() {
    if skip_unless_leat("a_statement_sees_those_that_other_brokers_ran_before_or_warns") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let mut sessions = [1, 2, 3].map(|node| Sql::new(cluster.http_address(node)));
    sessions[0].execute(&format!("{EVENTS}, partitions=1);")).await.expect("a stream");
    // At least one of the two is a follower, which the majority does not wait for.
    for node in [2, 3] {
        let _slow_disk = cluster.slow_disk(node, 300);
        sessions[0].execute(&format!("ALTER STREAM events ADD COLUMN c{node} INT;")).await.expect("a column");
        sessions[node - 1].execute(&format!("EXPLAIN SELECT c{node} FROM events;")).await.expect("the column");
    }
    cluster.kill_nodes(&[2, 3]);
    wait_until_async("the broker warns", async || {
        let mut events = sessions[0].run("SHOW STREAMS;").await.expect("a statement");
        let first = next(&mut events).await.expect("an event");
        while events.next().await.expect("no error").is_some() {}
        matches!(first, Event::Notice(notice) if notice.contains("metadata leader"))
    })
    .await;
}
