//! A pipeline that starts from a savepoint gives the same results as the original that kept
//! running.

use std::time::Duration;

use leat_client::Producer;
use leat_client::sql::Sql;
use serde_json::json;

use super::exactly_once::{CLOSE_WINDOWS_SQL, KEYS, ROWS, STATEMENTS, WINDOW_MS, expected, results, send, time};
use super::killable::KillableBroker;
use super::{Fixture, fold, read};
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

const SUMS: &str = "AS SELECT k, COUNT(*) AS n, SUM(v) AS total FROM clicks
    WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 10 SECONDS) GROUP BY k EMIT FINAL";

/// Checks that a table started from the savepoint after the first third of the rows has every
/// window that was open then, and every later one, exactly once.
async fn assert_resumes(bootstrap: &str, table: &str) {
    let newest = (0..ROWS / 3).map(time).max().expect("rows");
    let open = |start: i64| start + WINDOW_MS + 10_000 > newest;
    let expected = expected();
    let open: Vec<_> = expected.keys().filter(|(_, start)| open(*start)).collect();
    let has_all = |records: &[_]| {
        let actual = results(records);
        open.iter().all(|window| actual.contains_key(window))
    };
    let records = read(bootstrap, table, |records| records.len() >= open.len() && has_all(records)).await;
    let actual = results(&records);
    assert_eq!(actual.len(), records.len(), "each once");
    assert!(actual.iter().all(|(window, sums)| expected.get(window) == Some(sums)), "{table}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_started_from_a_savepoint_matches_the_original_under_kill_9() {
    if skip_unless_leat("a_pipeline_started_from_a_savepoint_matches_the_original_under_kill_9") {
        return;
    }
    assert_resumes_under_kill_9(STATEMENTS, SUMS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grouped_join_resumes_from_a_savepoint_under_kill_9() {
    if skip_unless_leat("a_grouped_join_resumes_from_a_savepoint_under_kill_9") {
        return;
    }
    let join = "FROM clicks JOIN names ON clicks.k = names.id";
    let names: Vec<String> = (0..KEYS).map(|key| format!("('k{key}', 1)")).collect();
    let table = format!(
        "CREATE TABLE names (id VARCHAR PRIMARY KEY, one BIGINT) WITH (kafka_topic='names', value_format='JSON', partitions=2);
         INSERT INTO names (id, one) VALUES {};
         CREATE TABLE sums",
        names.join(", ")
    );
    let sums = SUMS.replace("SUM(v)", "SUM(v * one)").replace("FROM clicks", join);
    let statements = STATEMENTS.replace("SUM(v)", "SUM(v * one)").replace("FROM clicks", join);
    assert_resumes_under_kill_9(&statements.replace("CREATE TABLE sums", &table), &sums).await;
}

async fn assert_resumes_under_kill_9(statements: &str, sums: &str) {
    let mut broker = KillableBroker::start(&[]).await;
    broker.sql.execute(statements).await.expect("a pipeline");
    send(&broker.producer, 0..ROWS / 3).await;
    broker.sql.execute("SAVEPOINT sums 'before';").await.expect("a savepoint");
    send(&broker.producer, ROWS / 3..ROWS / 2).await;
    // Kills the broker during a second savepoint, after it has started and before the last part of
    // its state is written.
    let mut sql = broker.sql.clone();
    let interrupted_savepoint = tokio::spawn(async move { sql.execute("SAVEPOINT sums 'cut-off';").await });
    tokio::time::sleep(Duration::from_millis(15)).await;
    broker.kill();
    drop(interrupted_savepoint.await.expect("a task"));
    send(&broker.producer, ROWS / 2..ROWS * 2 / 3).await;
    // The savepoint can be dropped immediately: the pipelines that started from it already have its
    // state.
    let again = format!(
        "CREATE TABLE again {sums} START FROM SAVEPOINT 'before';
         CREATE TABLE halves {} START FROM SAVEPOINT 'before';",
        sums.replace("COUNT(*) AS n", "COUNT(*) AS n, COUNT(*) / 2 AS half")
    );
    broker.sql.execute(&again).await.expect("pipelines that start from the savepoint");
    let dropped = broker.sql.execute("DROP SAVEPOINT 'before'; DROP SAVEPOINT IF EXISTS 'cut-off';").await;
    dropped.expect("a savepoint to drop");
    tokio::time::sleep(Duration::from_millis(20)).await;
    broker.kill();
    send(&broker.producer, ROWS * 2 / 3..ROWS).await;
    broker.sql.execute(CLOSE_WINDOWS_SQL).await.expect("the watermark advances");
    super::exactly_once::check(&broker.bootstrap).await;
    for table in ["again", "halves"] {
        assert_resumes(&broker.bootstrap, table).await;
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_savepoint_outlives_its_pipeline_and_rolls_back_a_changed_one_in_place() {
    if skip_unless_leat("a_savepoint_outlives_its_pipeline_and_rolls_back_a_changed_one_in_place") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM bids (item STRING, price BIGINT) WITH (kafka_topic='bids', value_format='JSON', partitions=2);
             CREATE TABLE sellers (item STRING PRIMARY KEY, name STRING) WITH (kafka_topic='sellers', value_format='JSON', partitions=3);
             CREATE TABLE best AS SELECT item, MAX(price) AS high, COUNT(*) AS n FROM bids GROUP BY item EMIT CHANGES;
             CREATE STREAM sold AS SELECT b.item, price, s.name FROM bids b JOIN sellers s ON b.item = s.item;
             CREATE STREAM dear AS SELECT item, price FROM bids WHERE price > 20 EMIT CHANGES;
             INSERT INTO sellers (item, name) VALUES ('vase', 'ann');
             INSERT INTO bids VALUES ('vase', 10), ('vase', 30), ('lamp', 5);
             SAVEPOINT best 'monday'; SAVEPOINT sold 'sold'; SAVEPOINT dear 'dear';
             INSERT INTO bids VALUES ('vase', 70), ('lamp', 1);",
        )
        .await;
    let rows = fixture.rows("SHOW SAVEPOINTS;").await;
    assert_eq!(
        rows.iter().map(|row| (&row[0], &row[1], &row[3])).collect::<Vec<_>>(),
        [
            (&json!("dear"), &json!("dear"), &json!("whole")),
            (&json!("monday"), &json!("best"), &json!("whole")),
            (&json!("sold"), &json!("sold"), &json!("whole")),
        ]
    );
    assert!(fixture.rows("DESCRIBE best EXTENDED;").await.iter().any(|row| row[0] == "monday"));
    let error = |error: leat_client::Error| error.to_string();
    let rejected =
        fixture.sql.execute("SAVEPOINT best 'monday';").await.map_err(error).expect_err("the savepoint exists");
    assert!(rejected.contains("already"), "{rejected}");
    let rejected = fixture.sql.execute(
        "CREATE TABLE low AS SELECT item, MIN(price) AS low FROM bids GROUP BY item START FROM SAVEPOINT 'monday';",
    );
    let rejected = rejected.await.map_err(error).expect_err("another aggregate");
    assert!(rejected.contains("an aggregate"), "{rejected}");

    // The bid of 70 is filtered out, as if it had never been counted.
    fixture
        .execute(
            "CREATE OR REPLACE TABLE best AS SELECT item, MAX(price) AS high, COUNT(*) AS n FROM bids WHERE price < 50 GROUP BY item
                 EMIT CHANGES START FROM SAVEPOINT 'monday';
             INSERT INTO bids VALUES ('vase', 40);",
        )
        .await;
    let has_value = |item: &str, value: serde_json::Value| {
        let key = item.to_owned();
        move |records: &[leat_client::ConsumerRecord]| fold(records).get(&key) == Some(&value)
    };
    let bootstrap = fixture.broker.bootstrap();
    read(&bootstrap, "best", has_value("vase", json!({ "high": 40, "n": 3 }))).await;
    read(&bootstrap, "best", has_value("lamp", json!({ "high": 5, "n": 2 }))).await;

    // A savepoint can be used after its pipeline is dropped.
    fixture
        .execute(
            "DROP STREAM sold; DROP STREAM dear; DROP TABLE best;
             CREATE STREAM sold_again AS SELECT b.item, price, s.name FROM bids b JOIN sellers s ON b.item = s.item START FROM SAVEPOINT 'sold';
             CREATE STREAM dear_again AS SELECT item, price FROM bids WHERE price > 20 EMIT CHANGES START FROM SAVEPOINT 'dear';
             DROP SAVEPOINT 'sold'; DROP SAVEPOINT 'dear'; DROP SAVEPOINT 'monday'; DROP SAVEPOINT IF EXISTS 'monday';",
        )
        .await;
    for topic in ["sold_again", "dear_again"] {
        let records = read(&bootstrap, topic, |records| records.len() >= 2).await;
        let mut values: Vec<_> = records.iter().map(|record| super::text(record.value.as_ref())).collect();
        values.sort();
        assert!(values.len() == 2 && values[0].contains("40") && values[1].contains("70"), "{topic}: {values:?}");
    }
    assert!(fixture.rows("SHOW SAVEPOINTS;").await.is_empty());
    assert!(fixture.rows("SHOW TOPICS;").await.iter().all(|row| !row[0].to_string().contains("savepoint")));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grouped_join_rolls_back_to_a_savepoint_and_keeps_its_row_order() {
    if skip_unless_leat("a_grouped_join_rolls_back_to_a_savepoint_and_keeps_its_row_order") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM bids (item STRING, price BIGINT) WITH (kafka_topic='bids', value_format='JSON', partitions=1);
             CREATE TABLE sellers (item STRING PRIMARY KEY, name STRING) WITH (kafka_topic='sellers', value_format='JSON', partitions=3);
             INSERT INTO sellers (item, name) VALUES ('vase', 'ann');
             CREATE TABLE sold AS SELECT s.name, LATEST_BY_OFFSET(price) AS last, COUNT(*) AS n FROM bids b JOIN sellers s ON b.item = s.item
                 GROUP BY s.name EMIT CHANGES;
             INSERT INTO bids VALUES ('vase', 10), ('vase', 30);
             SAVEPOINT sold 'monday';
             INSERT INTO bids VALUES ('vase', 70);
             CREATE OR REPLACE TABLE sold AS SELECT s.name, LATEST_BY_OFFSET(price) AS last, COUNT(*) AS n FROM bids b JOIN sellers s ON b.item = s.item
                 WHERE price < 50 GROUP BY s.name EMIT CHANGES START FROM SAVEPOINT 'monday';
             INSERT INTO bids VALUES ('vase', 40);",
        )
        .await;
    let is_rolled_back = |records: &[leat_client::ConsumerRecord]| {
        fold(records).values().any(|value| *value == json!({ "last": 40, "n": 3 }))
    };
    read(&fixture.broker.bootstrap(), "sold", is_rolled_back).await;
    fixture.execute("DROP SAVEPOINT 'monday'; DROP TABLE sold;").await;
    assert!(fixture.rows("SHOW SAVEPOINTS;").await.is_empty());
    assert!(fixture.rows("SHOW TOPICS;").await.iter().all(|row| !row[0].to_string().contains("savepoint")));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_savepoint_is_restored_on_nodes_that_do_not_store_it() {
    if skip_unless_leat("a_savepoint_is_restored_on_nodes_that_do_not_store_it") {
        return;
    }
    // Each partition has a single replica, on an arbitrary node.
    let cluster = Cluster::start(3, &["leat.pipeline.base.bytes=20000", "min.insync.replicas=1"]);
    let bootstrap = cluster.bootstrap();
    let statements = STATEMENTS.replace("partitions=3", "partitions=3, replicas=1");
    Sql::new(cluster.http_address(1)).execute(&statements).await.expect("a pipeline");
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    send(&producer, 0..ROWS / 3).await;
    Sql::new(cluster.http_address(2)).execute("SAVEPOINT sums 'before';").await.expect("a savepoint");
    send(&producer, ROWS / 3..ROWS).await;
    let mut sql = Sql::new(cluster.http_address(3));
    for table in ["again", "once_more", "and_again"] {
        let create = format!("CREATE TABLE {table} {SUMS} START FROM SAVEPOINT 'before';");
        sql.execute(&create).await.expect("a pipeline that starts from the savepoint");
    }
    sql.execute(&format!("DROP SAVEPOINT 'before'; {CLOSE_WINDOWS_SQL}")).await.expect("the watermark advances");
    for table in ["again", "once_more", "and_again"] {
        assert_resumes(&bootstrap, table).await;
    }
    super::exactly_once::check(&bootstrap).await;
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_savepoint_survives_the_death_of_a_leader_that_took_it() {
    if skip_unless_leat("a_savepoint_survives_the_death_of_a_leader_that_took_it") {
        return;
    }
    let mut cluster = Cluster::start(3, &["leat.pipeline.base.bytes=20000"]);
    let bootstrap = cluster.bootstrap();
    Sql::new(cluster.http_address(1)).execute(STATEMENTS).await.expect("a pipeline");
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    send(&producer, 0..ROWS / 3).await;
    Sql::new(cluster.http_address(1)).execute("SAVEPOINT sums 'before';").await.expect("a savepoint");
    cluster.kill(1);
    send(&producer, ROWS / 3..ROWS / 2).await;
    let create = format!("CREATE TABLE IF NOT EXISTS again {SUMS} START FROM SAVEPOINT 'before';");
    let mut sql = Sql::new(cluster.http_address(2));
    // A topic may be without a leader for a moment.
    wait_until_async("the pipeline is created", async || sql.execute(&create).await).await;
    cluster.restart(1);
    send(&producer, ROWS / 2..ROWS).await;
    wait_until_async("the watermark advances", async || sql.execute(CLOSE_WINDOWS_SQL).await).await;
    assert_resumes(&bootstrap, "again").await;
    super::exactly_once::check(&bootstrap).await;
    producer.close().await;
}
