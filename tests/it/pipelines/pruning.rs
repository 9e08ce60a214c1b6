//! A query reads about as many records as its result needs, however long the history is.

use std::collections::BTreeMap;
use std::ops::Range;

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use serde_json::json;

use super::inference::send_all;
use super::{Fixture, expect_rows};
use crate::harness::{Cluster, skip_unless_leat};

/// Two brokers, so that each session reads one partition locally and one from the other broker.
async fn start(name: &str, definition: &str) -> (Cluster, [Sql; 2], Producer) {
    let cluster = Cluster::start(2, &[]);
    let mut sessions = [1, 2].map(|node| Sql::new(cluster.http_address(node)));
    let options = "value_format='JSON', dialect='standard', partitions=2, replicas=1";
    sessions[0].execute(&format!("CREATE {definition} WITH (kafka_topic='{name}', {options})")).await.expect(name);
    let kind = definition.split(' ').next().expect("a kind");
    sessions[1].execute(&format!("ASSERT {kind} {name} TIMEOUT 60 SECONDS")).await.expect(name);
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    (cluster, sessions, producer)
}

async fn scanned_rows(sql: &mut Sql, query: &str) -> u64 {
    let steps = Fixture::rows_of(sql, &format!("EXPLAIN ANALYZE {query}")).await;
    steps.iter().find(|step| step[0] == "read").and_then(|step| step[2].as_u64()).expect("a scan")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_of_a_table_reads_the_latest_record_of_each_key() {
    if skip_unless_leat("a_query_of_a_table_reads_the_latest_record_of_each_key") {
        return;
    }
    let (_cluster, mut sessions, producer) = start("hosts", "TABLE hosts (id STRING PRIMARY KEY, n INT)").await;
    let (mut model, mut n) = (BTreeMap::new(), 0_i64);
    // The second round is larger than one read, and the later ones extend the cache.
    for updates in [300, 30_000, 7, 500] {
        let update = |_| {
            n += 1;
            let key = format!("k{}", n * n % 211);
            let record = ProducerRecord::to("hosts").key(key.clone());
            if n % 5 == 0 {
                model.remove(&key);
                return record;
            }
            model.insert(key, n);
            record.value(json!({"n": n, "padding": "x".repeat(50)}).to_string())
        };
        send_all(&producer, Vec::from_iter((0..updates).map(update))).await;
        let even = Vec::from_iter(model.values().filter(|n| *n % 2 == 0));
        for sql in &mut sessions {
            let totals = Fixture::rows_of(sql, "SELECT COUNT(*), MAX(n) FROM hosts WHERE n % 2 = 0").await;
            assert_eq!(json!(totals), json!([[even.len(), even.iter().max()]]), "after {n} updates");
            let rows = Fixture::rows_of(sql, "SELECT id, n FROM hosts").await;
            assert_eq!(json!(rows), json!(Vec::from_iter(&model)), "after {n} updates");
            // A bound on the value must not hide the record that replaces a row within it.
            let early = Fixture::rows_of(sql, "SELECT COUNT(*) FROM hosts WHERE n < 300").await;
            assert_eq!(early, [[json!(model.values().filter(|n| **n < 300).count())]], "after {n} updates");
            assert!(scanned_rows(sql, "SELECT MAX(n) FROM hosts").await <= 211, "after {n} updates");
        }
    }
}

const EVENTS: i64 = 24_000;

/// A row for each second. A few are hours late or early, or have no time.
fn event_time(n: i64) -> Option<i64> {
    match n {
        5_000 => Some(EVENTS - 10),
        _ if n % 4_001 == 0 => Some(n / 3),
        _ => Some(n).filter(|n| n % 97 != 0),
    }
}

fn text(seconds: i64) -> String {
    format!("2024-01-01 {:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

async fn send_events(producer: &Producer, numbers: Range<i64>) {
    let event = |n: i64| {
        let row = json!({"at": event_time(n).map(text), "second": event_time(n), "padding": format!("{n:0200}")});
        ProducerRecord::to("events").partition((n % 2) as i32).value(row.to_string())
    };
    for first in numbers.clone().step_by(400) {
        send_all(producer, Vec::from_iter((first..numbers.end.min(first + 400)).map(event))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_of_times_skips_the_rest_of_a_topic_and_of_a_view_but_finds_unordered_rows() {
    if skip_unless_leat("a_range_of_times_skips_the_rest_of_a_topic_and_of_a_view_but_finds_unordered_rows") {
        return;
    }
    let (_cluster, mut sessions, producer) = start("events", "STREAM events (at TIMESTAMP, second BIGINT)").await;
    let view = "CREATE MATERIALIZED VIEW seconds WITH (partitions=2, replicas=1) AS
        SELECT at, COUNT(*) AS n, MAX(REPEAT(CAST(second AS VARCHAR), 40)) AS padding FROM events GROUP BY at";
    sessions[0].execute(view).await.expect("a view");
    for (first, end) in [(0, EVENTS - 2_000), (EVENTS - 2_000, EVENTS)] {
        // The rows of one cut are in no order, so the view must not fall behind.
        for last in (first + 1_000..=end).step_by(1_000) {
            send_events(&producer, last - 1_000..last).await;
            let newest = format!("SET 'wait' = '60 s'; SELECT n FROM seconds WHERE at = '{}'", text(last - 1));
            sessions[0].execute(&newest).await.expect("a lookup");
        }
        expect_rows(&sessions[1], "SELECT CAST(SUM(n) AS BIGINT) FROM seconds", json!([[end]])).await;
        for (low, high) in [(end - 900, EVENTS), (6_600, 6_700), (0, EVENTS), (EVENTS + 1, EVENTS + 2)] {
            let count = (0..end).filter_map(event_time).filter(|time| (low..=high).contains(time)).count();
            let times = format!("at BETWEEN '{}' AND '{}'", text(low), text(high));
            for sql in &mut sessions {
                for query in [
                    format!("SELECT COUNT(*) FROM events WHERE {times}"),
                    format!(
                        "SELECT COUNT(*) FROM events WHERE second * 2 >= {} AND second * 2 <= {}",
                        2 * low,
                        2 * high
                    ),
                    format!("SELECT CAST(COALESCE(SUM(n), 0) AS BIGINT) FROM seconds WHERE {times}"),
                ] {
                    assert_eq!(Fixture::rows_of(sql, &query).await, [[json!(count)]], "{query}");
                    if low == end - 900 {
                        let scanned = scanned_rows(sql, &query).await;
                        assert!(scanned < EVENTS as u64 / 4, "{scanned} rows for {query}");
                    }
                }
                let rows = Fixture::rows_of(sql, &format!("SELECT n FROM seconds WHERE {times}")).await;
                assert_eq!(rows.iter().filter_map(|row| row[0].as_u64()).sum::<u64>(), count as u64, "{times}");
            }
        }
    }
    // A time that cannot be read is never skipped.
    send_all(&producer, [ProducerRecord::to("events").partition(0).value(r#"{"at": "soon"}"#)]).await;
    send_events(&producer, 0..4_000).await;
    for _ in 0..2 {
        let error = sessions[0].execute("SELECT COUNT(*) FROM events WHERE at > '2025-01-01'").await.unwrap_err();
        assert!(error.to_string().contains("soon"), "{error}");
    }
}
