//! Statements and settings of Flink, ksqlDB and RisingWave jobs.

use leat_client::ProducerRecord;
use serde_json::json;

use super::inference::send_all;
use super::{Fixture, expect_rows, kafka};
use crate::harness::skip_unless_leat;

fn clicks(delay_s: u32) -> String {
    format!(
        "CREATE OR REPLACE TABLE clicks (id INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '{delay_s}' SECOND) {};",
        kafka("clicks", 1).replace(')', ", 'idle'='never')")
    )
}

async fn click(fixture: &Fixture, times: &[&str]) {
    let row = |time: &&str| json!({"id": 1, "ts": format!("2024-01-01 10:{time}")}).to_string();
    send_all(&fixture.producer, Vec::from_iter(times.iter().map(|time| ProducerRecord::to("clicks").value(row(time)))))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_longer_watermark_delay_keeps_the_open_windows() {
    if skip_unless_leat("a_longer_watermark_delay_keeps_the_open_windows") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let counts = "CREATE TABLE counts AS SELECT window_start, window_end, COUNT(*) AS n
        FROM TABLE(TUMBLE(TABLE clicks, DESCRIPTOR(ts), INTERVAL '1' MINUTE)) GROUP BY window_start, window_end";
    fixture.execute(&(clicks(1) + counts)).await;
    click(&fixture, &["00:10", "01:10", "01:20"]).await;
    expect_rows(&fixture.sql, "SELECT n FROM counts", json!([[1]])).await;
    fixture.execute(&clicks(30)).await;
    // The first row is late, since the watermark does not go back. The third one was with the old delay.
    click(&fixture, &["00:59", "02:20", "01:55", "02:31"]).await;
    expect_rows(&fixture.sql, "SELECT n FROM counts", json!([[1], [3]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn window_functions_take_the_arguments_of_risingwave() {
    if skip_unless_leat("window_functions_take_the_arguments_of_risingwave") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&clicks(1)).await;
    click(&fixture, &["00:10", "04:10", "05:00", "11:00"]).await;
    for (function, expected) in [
        ("TUMBLE(clicks, ts, INTERVAL '10 minutes')", json!([[1], [3]])),
        ("TUMBLE(clicks, ts, INTERVAL '5' MINUTE)", json!([[1], [1], [2]])),
        ("HOP(clicks, ts, INTERVAL '5 minute', INTERVAL '600 SECONDS')", json!([[1], [2], [2], [3]])),
    ] {
        let query = format!("SELECT COUNT(*) FROM {function} GROUP BY window_start, window_end");
        expect_rows(&fixture.sql, &query, expected).await;
    }
    let error = fixture.sql.execute("SELECT * FROM TUMBLE(clicks, ts, INTERVAL '0 minutes')").await.unwrap_err();
    assert!(error.to_string().contains("not a valid duration"), "{error}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_record_cache_a_count_of_one_has_every_key_once() {
    if skip_unless_leat("without_the_record_cache_a_count_of_one_has_every_key_once") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let query = "SELECT id, COUNT(*) AS n FROM views WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY id HAVING COUNT(*) = 1";
    fixture.execute("CREATE STREAM views (id INT) WITH (kafka_topic='views', value_format='JSON', partitions=1)").await;
    let row = |n: i32| ProducerRecord::to("views").timestamp(1_700_000_000_000).value(json!({"id": n / 2}).to_string());
    send_all(&fixture.producer, Vec::from_iter((0..41).map(row))).await;
    fixture.execute(&format!("SET 'cache.max.bytes.buffering' = '0'; CREATE TABLE firsts AS {query}")).await;
    let rows = |all: &[leat_client::ConsumerRecord]| all.iter().filter(|it| it.value.is_some()).count();
    assert_eq!(rows(&super::read(&fixture.broker.bootstrap(), "firsts", |all| rows(all) >= 21).await), 21);
    let changes = format!("SET 'cache.max.bytes.buffering' = '0'; {query} EMIT CHANGES LIMIT 21");
    let ids = Vec::from_iter(fixture.rows(&changes).await.iter().map(|row| row[0].clone()));
    assert_eq!(json!(ids), json!(Vec::from_iter(0..21)));
    let error = fixture.sql.execute("SET 'cache.max.bytes.buffering' = 'none'").await.unwrap_err();
    assert!(error.to_string().contains("a number of bytes"), "{error}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flink_script_can_choose_utc_and_drop_its_temporary_view() {
    if skip_unless_leat("a_flink_script_can_choose_utc_and_drop_its_temporary_view") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "SET 'table.local-time-zone' = 'UTC';
        CREATE TEMPORARY VIEW ids AS SELECT id FROM clicks; DROP TEMPORARY VIEW IF EXISTS ids;";
    fixture.execute(&(clicks(1) + script + script)).await;
    let error = fixture.sql.execute("SET 'table.local-time-zone' = 'Asia/Tokyo'").await.unwrap_err();
    assert!(error.to_string().contains("always UTC"), "{error}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_job_repeats_the_temporary_declarations_of_the_first() {
    if skip_unless_leat("a_second_job_repeats_the_temporary_declarations_of_the_first") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let declarations =
        clicks(5).replace("OR REPLACE", "TEMPORARY") + "CREATE TEMPORARY VIEW ids AS SELECT id FROM clicks;";
    for (job, declarations) in [("one", declarations.clone()), ("two", declarations.replace(", ", ",\n  "))] {
        fixture
            .execute(&format!("{declarations} CREATE TABLE {job} AS SELECT id, COUNT(*) AS n FROM ids GROUP BY id;"))
            .await;
    }
    click(&fixture, &["00:00"]).await;
    expect_rows(&fixture.sql, "SELECT one.n + two.n FROM one, two", json!([[2]])).await;
    let error = fixture.sql.execute(&declarations.replace("'5'", "'6'")).await.expect_err("another declaration");
    assert!(error.to_string().contains("already exists"), "{error}");
    fixture.stop();
}
