//! Statements that replace or drop a table, while their broker fails or others use it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_client::sql::Sql;
use serde_json::{Value as Json, json};

use super::killable::KillableBroker;
use super::migrations::{EVENTS, KEYS, insert_each_key};
use super::states::expect_state;
use super::{Fixture, expect_rows};
use crate::harness::{Cluster, skip_unless_leat};
use crate::topics::delete_records;

/// A view of the first `count` keys.
fn view(column: &str, count: usize, partitions: i32, fault: &str) -> String {
    format!(
        "CREATE OR REPLACE MATERIALIZED VIEW faulty WITH (partitions={partitions}) AS
         SELECT k, MAX(v) AS {column} FROM events WHERE v < {count} AND k <> '{fault}' GROUP BY k;"
    )
}

fn rows(count: usize) -> Json {
    let rows = BTreeMap::from_iter((0..count).map(|key| (format!("k{key}"), key)));
    json!(Vec::from_iter(rows))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_is_the_old_or_the_new_one_whenever_its_replacement_is_killed() {
    if skip_unless_leat("a_view_is_the_old_or_the_new_one_whenever_its_replacement_is_killed") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let script = format!("{EVENTS} {} {}", insert_each_key(0), view("a", KEYS, 1, ""));
    broker.sql.execute(&script).await.expect("a view");
    let (mut count, mut took) = (KEYS, Duration::ZERO);
    for round in 0..12 {
        expect_rows(&broker.sql, "SELECT * FROM faulty", rows(count)).await;
        // Every second replacement has another column, and so needs a new topic.
        let (mut session, statement) = (broker.sql.clone(), view(["a", "b"][round / 2 % 2], count - 1, 2, ""));
        let repeated = statement.clone();
        let running = tokio::spawn(async move { session.execute(&statement).await });
        tokio::time::sleep(took * round as u32 / 12).await;
        broker.kill();
        let _ = running.await;
        let details = Fixture::rows_of(&mut broker.sql, "SHOW CREATE TABLE faulty").await;
        let is_replaced = json!(details).to_string().contains(&format!("v < {}", count - 1));
        expect_rows(&broker.sql, "SELECT * FROM faulty", rows(count - usize::from(is_replaced))).await;
        let started = Instant::now();
        broker.sql.execute(&repeated).await.expect("a repeated replacement");
        (count, took) = (count - 1, started.elapsed());
    }
    let topics = Fixture::rows_of(&mut broker.sql, "SHOW TOPICS").await;
    let topics = Vec::from_iter(topics.iter().filter_map(|row| row[0].as_str()).filter(|it| it.starts_with("faulty")));
    assert_eq!(topics, ["faulty", "faulty-partials", "faulty-rejected"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_broker_completes_a_replacement_whose_broker_is_lost() {
    if skip_unless_leat("another_broker_completes_a_replacement_whose_broker_is_lost") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    cluster.kill(1);
    let mut command = cluster.command(1);
    cluster.launch_command(1, command.env("FAULTY_PIPELINE", "faulty"));
    cluster.wait_until_serving();
    let [mut coordinator, mut other] = [1, 2].map(|node| Sql::new(cluster.http_address(node).as_str()));
    let events = EVENTS.replace("partitions=2", "partitions=2, replicas=3");
    coordinator.execute(&format!("{events} {} {}", insert_each_key(0), view("a", KEYS, 2, ""))).await.expect("a view");
    expect_rows(&other, "SELECT * FROM faulty", rows(KEYS)).await;

    // The second replacement takes over what the first has left undone.
    for (count, partitions) in [(10, 3), (5, 4)] {
        let response = coordinator.execute(&view("a", count, partitions, "fault:cleanup")).await.expect("a view");
        assert!(response.concat().contains("deleted in the background: an injected fault"), "{response:?}");
    }
    let state = expect_state(&mut other, "faulty", "stalled: ").await;
    assert!(state.contains("rows of the replaced pipeline are being deleted"), "{state}");
    let refusal = other.execute("SELECT * FROM faulty").await.expect_err("rows of no cut").to_string();
    assert!(refusal.contains("faulty is being replaced"), "{refusal}");
    cluster.kill(1);
    expect_state(&mut other, "faulty", "runs").await;
    expect_rows(&other, "SELECT * FROM faulty", rows(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_that_cannot_have_its_topics_leaves_the_view() {
    if skip_unless_leat("a_replacement_that_cannot_have_its_topics_leaves_the_view") {
        return;
    }
    let mut broker = KillableBroker::start(&["delete.topic.enable=false"]).await;
    let script = format!("{EVENTS} {} {}", insert_each_key(0), view("a", KEYS, 1, ""));
    broker.sql.execute(&script).await.expect("a view");
    let too_many_replicas = view("a", 5, 1, "").replace("partitions=1", "replicas=3");
    for (statement, cause) in [(view("b", 5, 1, ""), "delete.topic.enable"), (too_many_replicas, "Unable to replicate")]
    {
        let error = broker.sql.execute(&statement).await.expect_err(&statement).to_string();
        assert!(error.contains(cause), "{error}");
        expect_rows(&broker.sql, "SELECT * FROM faulty", rows(KEYS)).await;
    }
    broker.sql.execute(&view("a", 5, 1, "")).await.expect("a replacement that keeps the topic");
    expect_rows(&broker.sql, "SELECT * FROM faulty", rows(5)).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_warns_of_the_rows_that_a_replacement_has_not_deleted() {
    if skip_unless_leat("a_drop_warns_of_the_rows_that_a_replacement_has_not_deleted") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    broker.kill_with_env("FAULTY_PIPELINE", "faulty");
    let script = format!("{EVENTS} {} {}", view("a", KEYS, 1, ""), view("a", 5, 1, "fault:cleanup"));
    broker.sql.execute(&script).await.expect("a view");
    let response = broker.sql.execute("DROP TABLE faulty;").await.expect("a drop").concat();
    assert!(response.contains("keeps stale rows of a replaced pipeline"), "{response}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_restarts_from_a_savepoint_keeps_no_later_result() {
    if skip_unless_leat("a_table_that_restarts_from_a_savepoint_keeps_no_later_result") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let add = |v: i32| String::from_iter((0..KEYS).map(|key| format!("INSERT INTO events VALUES ('k{key}', {v}, 0);")));
    let table = |name: &str, having: &str, start: &str| {
        format!(
            "CREATE OR REPLACE TABLE {name} WITH (partitions=3) AS
             SELECT k, SUM(v) AS n FROM (SELECT * FROM events) e GROUP BY k HAVING SUM(v) {having} {start};"
        )
    };
    // After the savepoint, the rows of the tables change, appear and disappear.
    let tables = [("sums", "> 0", KEYS), ("large", "> 50", 0), ("small", "< 50", KEYS)];
    broker.sql.execute(&(EVENTS.to_owned() + &add(10))).await.expect("rows");
    for (name, having, _) in tables {
        broker
            .sql
            .execute(&format!("{} SAVEPOINT {name} '{name}';", table(name, having, "")))
            .await
            .expect("a savepoint");
    }
    // The second time, the later results are also those of a pipeline that has started from the savepoint.
    for _ in 0..2 {
        broker.sql.execute(&add(100)).await.expect("rows");
        for (name, count) in [("sums", KEYS), ("large", KEYS), ("small", 0)] {
            expect_rows(&broker.sql, &format!("SELECT n FROM {name}"), json!(vec![[110]; count])).await;
        }
        broker.sql.execute(&format!("PAUSE ALL; {}", add(-100))).await.expect("rows that are not read");
        broker.sql.execute("DROP TABLE small;").await.expect("a drop");
        for (name, having, count) in tables {
            let restart = table(name, having, &format!("START FROM SAVEPOINT '{name}'"));
            let response = broker.sql.execute(&restart).await.expect("a restart").concat();
            assert!(!response.contains("cannot be returned"), "{response}");
            expect_rows(&broker.sql, &format!("SELECT n FROM {name}"), json!(vec![[10]; count])).await;
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drop_and_the_creation_of_a_reader_do_not_both_succeed() {
    if skip_unless_leat("a_drop_and_the_creation_of_a_reader_do_not_both_succeed") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let [mut first, mut second] = [1, 2].map(|node| Sql::new(cluster.http_address(node).as_str()));
    first.execute(EVENTS).await.expect("a stream");
    for round in 0..10 {
        first.execute(&view("a", KEYS, 1, "")).await.expect("a view");
        let drop = async {
            tokio::time::sleep(Duration::from_millis(round * 4)).await;
            first.execute("DROP MATERIALIZED VIEW faulty;").await
        };
        let results =
            tokio::join!(drop, second.execute("CREATE MATERIALIZED VIEW reader AS SELECT SUM(a) AS n FROM faulty;"));
        assert!(results.0.is_ok() != results.1.is_ok(), "{results:?}");
        first.execute("DROP MATERIALIZED VIEW IF EXISTS reader;").await.expect("a drop");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_from_a_savepoint_undoes_only_later_results_or_warns() {
    if skip_unless_leat("an_insert_from_a_savepoint_undoes_only_later_results_or_warns") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let insert = |condition: &str, start: &str| {
        format!("INSERT INTO sums SELECT k, SUM(v) FROM events WHERE {condition} GROUP BY k {start};")
    };
    let script = format!(
        "{EVENTS} CREATE STREAM sums_topic (unused INT) WITH (kafka_topic='sums', value_format='JSON', partitions=1);
         CREATE TABLE sums (k STRING, n BIGINT, PRIMARY KEY (k) NOT ENFORCED)
             WITH ('connector'='upsert-kafka', 'topic'='sums', 'key.format'='json', 'value.format'='json');
         INSERT INTO events VALUES ('a', 1, 0), ('old', 7, 0); {} {}",
        insert("k <> 'old'", ""),
        insert("k = 'old'", "")
    );
    broker.sql.execute(&script).await.expect("two pipelines");
    let saved = json!([["a", 1], ["old", 7]]);
    expect_rows(&broker.sql, "SELECT * FROM sums", saved.clone()).await;
    let script =
        "TERMINATE INSERT_sums_2; SAVEPOINT INSERT_sums_1 's'; INSERT INTO events VALUES ('a', 2, 0), ('b', 2, 0);";
    broker.sql.execute(script).await.expect("a savepoint");
    expect_rows(&broker.sql, "SELECT * FROM sums", json!([["a", 3], ["b", 2], ["old", 7]])).await;

    let restart = "TERMINATE ALL;".to_owned() + &insert("v = 1", "START FROM SAVEPOINT 's'");
    let response = broker.sql.execute(&restart).await.expect("a restart").concat();
    assert!(!response.contains("cannot be returned"), "{response}");
    expect_rows(&broker.sql, "SELECT * FROM sums", saved).await;
    // The earlier value of a key may have been among the deleted records.
    delete_records(&mut broker.connect(), "sums", 1).expect("a deletion");
    let response = broker.sql.execute(&restart).await.expect("a restart").concat();
    assert!(response.contains("cannot be returned"), "{response}");
    broker.stop().await;
}
