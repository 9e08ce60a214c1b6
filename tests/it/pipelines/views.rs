//! Views: their readers run their queries, and they get a pipeline and a topic only on demand.

use leat_client::{Admin, Consumer, NewTopic, ProducerRecord};
use serde_json::json;

use super::{Fixture, expect_rows, kafka, read};
use crate::harness::skip_unless_leat;

const TIMED: &str = "(name STRING, t TIMESTAMP(3), WATERMARK FOR t AS t - INTERVAL '5' SECOND)";

fn per_minute(source: &str) -> String {
    format!(
        "SELECT window_start, window_end, COUNT(*) AS n
         FROM TABLE(TUMBLE(TABLE {source}, DESCRIPTOR(t), INTERVAL '1' MINUTE)) GROUP BY window_start, window_end"
    )
}

/// Sends a row for each of 300 seconds, to partitions that Kafka's partitioner would not choose.
async fn send_five_minutes(fixture: &Fixture) {
    let mut deliveries = Vec::new();
    for second in 0..300 {
        let name = format!("n{}", second % 12);
        let value = json!({ "name": name, "t": format!("2025-01-01 00:{:02}:{:02}", second / 60, second % 60) });
        let record = ProducerRecord::to("visits").partition(second % 3).key(name).value(value.to_string());
        deliveries.push(fixture.producer.send(record).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_over_a_view_or_a_pipeline_lose_no_rows_and_close_with_the_source() {
    if skip_unless_leat("windows_over_a_view_or_a_pipeline_lose_no_rows_and_close_with_the_source") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let source = kafka("visits", 3).replace("'format'", "'idle'='never', 'format'");
    fixture.execute(&format!("CREATE TABLE visits {TIMED} {source};")).await;
    send_five_minutes(&fixture).await;
    fixture.sql.set("wait", "60 s");
    fixture
        .execute(
            "CREATE VIEW viewed AS SELECT * FROM visits WHERE name <> 'n0';
             CREATE TABLE copied AS SELECT * FROM visits WHERE name <> 'n0';",
        )
        .await;
    let minutes = json!([[55], [55], [55], [55], [55]]);
    for source in ["viewed", "copied"] {
        fixture.execute(&format!("CREATE TABLE {source}_minutes AS {};", per_minute(source))).await;
        let rows = fixture.rows_until_end(&format!("SELECT n FROM ({});", per_minute(source))).await;
        assert_eq!(json!(rows), minutes, "{source}");
    }
    fixture.execute("ADVANCE visits TO TIMESTAMP '2025-01-02 00:00:00';").await;
    for source in ["viewed", "copied"] {
        expect_rows(&fixture.sql, &format!("SELECT n FROM {source}_minutes;"), minutes.clone()).await;
        // An unbounded query gets the watermark too.
        let rows = fixture.rows(&format!("SELECT n FROM ({}) EMIT CHANGES LIMIT 5;", per_minute(source))).await;
        assert_eq!(json!(rows), minutes, "{source}");
    }
    // No pipeline needs the watermark of this one, so it has none.
    fixture.execute("CREATE TABLE unread AS SELECT * FROM copied;").await;
    let rows = fixture.rows(&format!("SELECT n FROM ({}) EMIT CHANGES LIMIT 4;", per_minute("unread"))).await;
    assert_eq!(json!(rows), json!([[55], [55], [55], [55]]));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_gets_its_pipeline_when_something_needs_it() {
    if skip_unless_leat("a_view_gets_its_pipeline_when_something_needs_it") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    fixture.execute(&format!("CREATE TABLE numbers (a INT) {};", kafka("numbers", 1))).await;
    fixture.execute("INSERT INTO numbers VALUES (1), (2), (2);").await;
    let views = ["consumed", "printed", "paused", "saved", "counted", "awaited", "declared", "adopted"];
    for view in views {
        fixture.execute(&format!("CREATE VIEW {view} AS SELECT a, COUNT(*) AS n FROM numbers GROUP BY a;")).await;
    }
    fixture.execute("CREATE TABLE reader AS SELECT a, n FROM consumed;").await;
    let rows = json!([[1, 1], [2, 2]]);
    assert_eq!(json!(fixture.rows("SELECT * FROM consumed;").await), rows);
    let topics = fixture.rows("SHOW TOPICS;").await;
    assert!(topics.iter().all(|row| views.iter().all(|view| row[0] != *view)), "{topics:?}");

    read(&fixture.broker.bootstrap(), "consumed", |records| super::fold(records).len() == 2).await;
    assert_eq!(fixture.rows("PRINT printed FROM BEGINNING LIMIT 1;").await.len(), 1);
    assert_eq!(json!(fixture.rows("SELECT * FROM awaited AT LEAST OFFSET 0:2;").await), rows);
    fixture.execute("PAUSE paused; SAVEPOINT saved 'now'; SELECT * FROM counted$counts;").await;
    fixture.execute(&format!("CREATE TABLE raw (n BIGINT) {};", kafka("declared", 1))).await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    admin.create_topic(NewTopic::new("adopted")).await.expect("a topic");
    admin.close().await;
    fixture.execute("CREATE OR REPLACE VIEW adopted AS SELECT a FROM numbers;").await;
    read(&fixture.broker.bootstrap(), "adopted", |records| !records.is_empty()).await;
    let pipelines = fixture.rows("SHOW PIPELINES;").await;
    assert_eq!(pipelines.len(), views.len() + 1, "{pipelines:?}");

    // The reader still runs the view's query itself.
    fixture.execute("PAUSE consumed; INSERT INTO numbers VALUES (1);").await;
    assert_eq!(json!(fixture.rows("SELECT * FROM reader;").await), json!([[1, 2], [2, 2]]));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_view_or_pipeline_reads_can_be_neither_dropped_nor_changed() {
    if skip_unless_leat("what_a_view_or_pipeline_reads_can_be_neither_dropped_nor_changed") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let numbers = |columns: &str| format!("CREATE OR REPLACE TABLE numbers ({columns}) {};", kafka("numbers", 1));
    fixture.execute(&numbers("a INT")).await;
    fixture
        .execute(
            "CREATE VIEW large AS SELECT a FROM numbers WHERE a > 10;
             CREATE VIEW huge AS SELECT a FROM large WHERE a > 100;
             CREATE TABLE kept AS SELECT a FROM huge;",
        )
        .await;
    for (text, expected) in [
        ("DROP TABLE numbers;", "view large reads numbers"),
        ("DROP VIEW large;", "view huge reads large"),
        ("DROP VIEW huge;", "pipeline kept reads huge"),
        (&numbers("a STRING"), "large reads numbers"),
        ("CREATE OR REPLACE VIEW huge AS SELECT a FROM large;", "kept reads huge"),
        ("CREATE OR REPLACE VIEW large AS SELECT a FROM huge;", "large"),
        ("CREATE OR REPLACE TABLE large AS SELECT a FROM numbers;", "huge reads large"),
    ] {
        let error = fixture.sql.execute(text).await.expect_err(text).to_string();
        assert!(error.contains(expected), "{text} {error}");
    }
    fixture.execute(&numbers("a INT, unused INT")).await;
    fixture.execute("CREATE OR REPLACE VIEW large AS SELECT a FROM numbers WHERE a > 10;").await;
    fixture.execute("INSERT INTO numbers VALUES (50, 0), (500, 0);").await;
    expect_rows(&fixture.sql, "SELECT a FROM kept;", json!([[500]])).await;
    fixture.execute("TERMINATE ALL; DROP TABLE numbers; DROP VIEW large; DROP VIEW huge;").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminate_stops_pipelines_and_keeps_views() {
    if skip_unless_leat("terminate_stops_pipelines_and_keeps_views") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    fixture.execute(&format!("CREATE TABLE numbers (a INT) {};", kafka("numbers", 1))).await;
    fixture
        .execute(
            "INSERT INTO numbers VALUES (1), (2);
             CREATE TABLE copied AS SELECT a FROM numbers;
             CREATE VIEW v1 AS SELECT a FROM copied;
             CREATE VIEW v2 AS SELECT a, COUNT(*) AS n FROM v1 WHERE a > 1 GROUP BY a;
             SET 'rules' = '2'; CREATE VIEW older AS SELECT a FROM numbers; UNSET 'rules';",
        )
        .await;
    // This is what `leat consume` asks first.
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    admin.describe_topics(&["v1"]).await.expect("a response").remove(0).expect("the view's topic");
    admin.close().await;
    read(&fixture.broker.bootstrap(), "v1", |records| records.len() == 2).await;
    let views = async |fixture: &mut Fixture| {
        let mut rows: Vec<_> =
            fixture.rows("SHOW VIEWS;").await.iter().map(|it| json!([it[0], it[1], it[3]])).collect();
        rows.sort_by_key(ToString::to_string);
        json!(rows)
    };
    assert_eq!(views(&mut fixture).await, json!([["older", "older", false], ["v1", "v1", false], ["v2", null, false]]));
    assert_eq!(fixture.execute("TERMINATE v2;").await, ["View v2 has no pipeline."]);
    fixture.execute("TERMINATE ALL;").await;
    assert!(fixture.rows("SHOW PIPELINES;").await.is_empty());
    assert_eq!(views(&mut fixture).await, json!([["v1", "v1", false], ["v2", null, false]]));
    expect_rows(&fixture.sql, "SELECT * FROM v1;", json!([[1], [2]])).await;
    expect_rows(&fixture.sql, "SELECT * FROM v2;", json!([[2, 1]])).await;
    let error = fixture.sql.execute("PAUSE v1;").await.expect_err("no pipeline").to_string();
    assert!(error.contains("was terminated"), "{error}");
    fixture.execute("CREATE VIEW v1 AS SELECT a FROM copied;").await;
    assert_eq!(fixture.rows("SHOW PIPELINES;").await.len(), 1);
    fixture.execute("TERMINATE v1; DROP VIEW v2; DROP VIEW v1 DELETE TOPIC;").await;
    assert!(fixture.rows("SHOW TOPICS;").await.iter().all(|row| row[0] != "v1"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_reader_of_a_views_topic_gets_all_rows() {
    if skip_unless_leat("the_first_reader_of_a_views_topic_gets_all_rows") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("CREATE TABLE visits {TIMED} {};", kafka("visits", 3))).await;
    send_five_minutes(&fixture).await;
    for name in ["printed", "consumed"] {
        let query = "SELECT a.name FROM visits a JOIN visits b ON a.t = b.t";
        fixture.execute(&format!("CREATE VIEW {name} AS {query};")).await;
    }
    assert_eq!(fixture.rows_until_end("PRINT printed FROM BEGINNING;").await.len(), 300);
    let consumer = Consumer::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("a consumer");
    let partitions = consumer.partitions("consumed").await.expect("partitions");
    assert_eq!(consumer.end_offsets(&partitions).await.expect("offsets").into_values().sum::<i64>(), 300);
    fixture.stop();
}
