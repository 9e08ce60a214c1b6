//! When an input counts as idle, and what a pipeline says about it.

use std::time::Duration;

use serde_json::json;

use super::{Fixture, expect_rows};
use crate::harness::{skip_unless_leat, wait_until_async};

const START_MS: i64 = 1_700_000_000_000;

/// Long enough for an idle timeout of 200 ms to take effect.
const IDLE_WAIT: Duration = Duration::from_secs(2);

const WINDOWS: &str = "WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY k EMIT FINAL";

fn stream(name: &str, options: &str) -> String {
    format!(
        "CREATE STREAM {name} (k VARCHAR, t BIGINT)
         WITH (kafka_topic='{name}', value_format='JSON', timestamp='t', {options});"
    )
}

async fn send_at(fixture: &Fixture, (topic, partition): (&str, i32), second: i64) {
    fixture.send(topic, partition, &json!({"k": "a", "t": START_MS + second * 1_000}).to_string()).await;
}

async fn wait_for_notice(fixture: &mut Fixture, text: &str) {
    wait_until_async(text, async || fixture.execute("SHOW PIPELINES").await.concat().contains(text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_is_not_idle_while_any_pipeline_that_feeds_it_is_paused() {
    if skip_unless_leat("a_source_is_not_idle_while_any_pipeline_that_feeds_it_is_paused") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = format!(
        "{} {} CREATE STREAM valid AS SELECT * FROM raw; INSERT INTO merged SELECT * FROM valid;
         PAUSE valid; CREATE TABLE counts AS SELECT k, COUNT(*) AS n FROM merged {WINDOWS};",
        stream("raw", "partitions=1"),
        stream("merged", "partitions=1, idle='200 ms'")
    );
    fixture.execute(&script).await;
    for topic in ["merged", "raw"] {
        send_at(&fixture, (topic, 0), 0).await;
    }
    wait_for_notice(&mut fixture, "counts waits for merged").await;
    tokio::time::sleep(IDLE_WAIT).await;
    assert_eq!(json!(fixture.rows("SELECT n FROM counts").await), json!([]));
    fixture.execute("RESUME valid").await;
    expect_rows(&fixture.sql, "SELECT n FROM counts", json!([[2]])).await;
    assert!(!fixture.execute("SHOW PIPELINES").await.concat().contains("waits"));

    // No row can be late by processing time, so its windows wait for nobody.
    let script = "PAUSE valid;
        CREATE TABLE arrivals (k STRING, pt AS PROCTIME()) WITH ('connector'='kafka', 'topic'='merged', 'format'='json',
            'scan.startup.mode'='earliest-offset');
        CREATE TABLE arrived AS SELECT window_start, COUNT(*) AS n
        FROM TABLE(TUMBLE(TABLE arrivals, DESCRIPTOR(pt), INTERVAL '1' SECOND)) GROUP BY window_start, window_end";
    fixture.execute(script).await;
    expect_rows(&fixture.sql, "SET 'dialect' = 'standard'; SELECT SUM(n) FROM arrived", json!([[2]])).await;

    // The ticks of such a reader do not make the source idle for the one that waits.
    let script = "CREATE TABLE hops AS SELECT window_start, COUNT(*) AS n
        FROM TABLE(HOP(TABLE arrivals, DESCRIPTOR(pt), INTERVAL '1' SECOND, INTERVAL '60' SECOND))
        GROUP BY window_start, window_end";
    fixture.execute(script).await;
    for topic in ["merged", "raw"] {
        send_at(&fixture, (topic, 0), 3_600).await;
    }
    tokio::time::sleep(4 * IDLE_WAIT).await;
    fixture.execute("RESUME valid").await;
    expect_rows(&fixture.sql, "SELECT n FROM counts", json!([[2], [2]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_only_idleness_has_made_late_are_reported_and_flinks_setting_prevents_that() {
    if skip_unless_leat("rows_that_only_idleness_has_made_late_are_reported_and_flinks_setting_prevents_that") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = format!(
        "{} SET 'table.exec.source.idle-timeout' = '200 ms';
         CREATE TABLE hasty AS SELECT k, COUNT(*) AS n FROM clicks {WINDOWS};
         SET 'table.exec.source.idle-timeout' = '0 ms';
         CREATE TABLE patient AS SELECT k, COUNT(*) AS n FROM clicks {WINDOWS};",
        stream("clicks", "partitions=2")
    );
    fixture.execute(&script).await;
    for (partition, second) in [(1, 0), (0, 0), (0, 5)] {
        send_at(&fixture, ("clicks", partition), second).await;
    }
    expect_rows(&fixture.sql, "SELECT n FROM hasty ORDER BY n", json!([[1], [2]])).await;
    assert!(!fixture.execute("SHOW PIPELINES").await.concat().contains("late"));
    for second in [0, 5] {
        send_at(&fixture, ("clicks", 1), second).await;
    }
    wait_for_notice(&mut fixture, "pipeline hasty: Rows of clicks are late only because their partition was idle")
        .await;
    expect_rows(&fixture.sql, "SELECT n FROM patient", json!([[3]])).await;
    assert!(!fixture.execute("SHOW PIPELINES").await.concat().contains("patient"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flinks_setting_overrides_no_idle_timeout_that_was_chosen_or_inherited() {
    if skip_unless_leat("flinks_setting_overrides_no_idle_timeout_that_was_chosen_or_inherited") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = format!(
        "{} CREATE STREAM copied AS SELECT * FROM archive; SET 'table.exec.source.idle-timeout' = '200 ms';
         CREATE TABLE direct AS SELECT k, COUNT(*) AS n FROM archive {WINDOWS};
         CREATE TABLE derived AS SELECT k, COUNT(*) AS n FROM copied {WINDOWS};",
        stream("archive", "partitions=1, idle='never'")
    );
    fixture.execute(&script).await;
    send_at(&fixture, ("archive", 0), 0).await;
    tokio::time::sleep(IDLE_WAIT).await;
    for second in [0, 5] {
        send_at(&fixture, ("archive", 0), second).await;
    }
    for table in ["direct", "derived"] {
        expect_rows(&fixture.sql, &format!("SELECT n FROM {table}"), json!([[2]])).await;
    }
    fixture.stop();
}
