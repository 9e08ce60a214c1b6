//! The keys of groups, ranks and `OVER` expire by Flink's setting and hint.

use leat_client::ProducerRecord;
use serde_json::{Value as Json, json};

use super::inference::send_all;
use super::killable::KillableBroker;
use super::notices::notices_of;
use super::{Fixture, expect_rows, kafka};
use crate::harness::skip_unless_leat;

fn source() -> String {
    let options = kafka("events", 1).replace(')', ", 'idle'='never')");
    format!(
        "CREATE TABLE events (id STRING, n INT, ts TIMESTAMP(3), arrived AS PROCTIME(), WATERMARK FOR ts AS ts) {options};"
    )
}

fn ranked(order: &str, limit: i32) -> String {
    format!(
        "SELECT id, n, r FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY id ORDER BY {order}) AS r FROM events) WHERE r <= {limit}"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_starts_anew_after_its_ttl_also_through_a_kill_and_rescaling() {
    if skip_unless_leat("a_key_starts_anew_after_its_ttl_also_through_a_kill_and_rescaling") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    // The key `busy` is never idle for an hour. The key `idle` is, and then has the row 2.
    let cases: [(&str, String, Json); 6] = [
        (
            "TABLE groups",
            "SELECT id, COUNT(DISTINCT n) AS n FROM events GROUP BY id".into(),
            json!([["busy", 6], ["idle", 1]]),
        ),
        ("TABLE largest", ranked("n DESC", 1), json!([["busy", 6], ["idle", 2]])),
        ("TABLE tops", ranked("n DESC", 2), json!([["busy", 5], ["busy", 6], ["idle", 2], ["idle", 8]])),
        ("STREAM firsts", ranked("ts", 1), json!([["busy", 1], ["idle", 2], ["idle", 9]])),
        ("STREAM ids", "SELECT DISTINCT id, 0 AS n FROM events".into(), json!([["busy", 0], ["idle", 0], ["idle", 0]])),
        (
            "STREAM counts",
            "SELECT id, COUNT(DISTINCT n) OVER (PARTITION BY id ORDER BY ts) AS n FROM events WHERE id = 'idle'".into(),
            json!([["idle", 1], ["idle", 1], ["idle", 2]]),
        ),
    ];
    let create = |partitions: i32| {
        let statement = |(name, query, _): &(&str, String, Json)| {
            format!("CREATE OR REPLACE {name} WITH (partitions={partitions}) AS {query};")
        };
        format!("SET 'table.exec.state.ttl' = '1 h'; {}", String::from_iter(cases.iter().map(statement)))
    };
    broker.sql.execute(&(source() + &create(2))).await.expect("the pipelines");
    let rounds: [&[(&str, i32, &str)]; 3] = [
        &[("busy", 1, "00:00"), ("idle", 9, "00:01"), ("idle", 8, "00:02"), ("busy", 2, "00:50")],
        &[("busy", 3, "01:40"), ("busy", 4, "02:30")],
        &[("idle", 2, "02:40"), ("busy", 5, "03:20"), ("busy", 6, "03:21"), ("last", 0, "03:22")],
    ];
    for (round, rows) in rounds.into_iter().enumerate() {
        let row = |(id, n, time): &(&str, i32, &str)| json!({"id": id, "n": n, "ts": format!("2024-01-01 {time}:00")});
        send_all(
            &broker.producer,
            Vec::from_iter(rows.iter().map(|it| ProducerRecord::to("events").value(row(it).to_string()))),
        )
        .await;
        // A savepoint follows the rows and their watermark.
        for (name, ..) in &cases {
            let name = name.split(' ').nth(1).expect("a name");
            broker.sql.execute(&format!("SAVEPOINT {name} '{name}{round}'")).await.expect("a savepoint");
        }
        match round {
            0 => drop(broker.sql.execute(&create(3)).await.expect("more partitions")),
            1 => broker.kill(),
            _ => {}
        }
    }
    for (name, _, expected) in cases {
        let name = name.split(' ').nth(1).expect("a name");
        expect_rows(&broker.sql, &format!("SELECT id, n FROM {name} WHERE id <> 'last'"), expected).await;
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hint_applies_to_the_input_that_it_names_and_a_replacement_keeps_the_ttl() {
    if skip_unless_leat("the_hint_applies_to_the_input_that_it_names_and_a_replacement_keeps_the_ttl") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&source()).await;
    let counts = |hint: &str| {
        format!("CREATE OR REPLACE TABLE counts AS SELECT {hint} id, COUNT(*) AS n FROM events e GROUP BY id")
    };
    for (statement, expires) in [
        (counts("/*+ STATE_TTL('e' = '2 s') */"), true),
        (
            format!(
                "CREATE STREAM firsts AS {}",
                ranked("arrived", 1).replace("(SELECT", "(SELECT /*+ STATE_TTL('events' = '2 s') */")
            ),
            true,
        ),
        (counts("/*+ STATE_TTL('other' = '2 s') */"), false),
        ("CREATE TABLE total AS SELECT /*+ STATE_TTL('events' = '2 s') */ COUNT(*) AS n FROM events".to_owned(), false),
    ] {
        let plan = json!(fixture.rows(&format!("EXPLAIN {statement}")).await).to_string();
        assert_eq!(plan.contains("keeps a key for 2000 ms"), expires, "{plan}");
        let notices = format!("{:?}", notices_of(&mut fixture.sql, &format!("EXPLAIN {statement}")).await);
        assert_eq!(notices.contains("expires nothing"), !expires, "{notices}");
    }
    let hint = "/*+ STATE_TTL('events' = '2 s') */";
    let (ids, sums) = (
        format!("(SELECT {hint} DISTINCT id FROM events)"),
        format!("(SELECT {hint} id, SUM(n) AS n FROM events GROUP BY id)"),
    );
    let seeded = "(SELECT id FROM events UNION ALL SELECT 'seed') AS events";
    for (query, expires) in [
        (format!("SELECT COUNT(*) AS n FROM {ids} AS i"), true),
        (format!("SELECT id, n FROM {sums} AS s ORDER BY n DESC LIMIT 2"), false),
        (format!("SELECT e.id, COUNT(*) AS n FROM events e JOIN {ids} AS i ON e.id = i.id GROUP BY e.id"), false),
        (format!("SELECT {hint} id, COUNT(*) AS n FROM {seeded} GROUP BY id"), false),
    ] {
        let statement = format!("EXPLAIN CREATE TABLE results AS {query}");
        assert_eq!(json!(fixture.rows(&statement).await).to_string().contains("keeps a key"), expires, "{query}");
        let notices = format!("{:?}", notices_of(&mut fixture.sql, &statement).await);
        assert!(expires || notices.contains("is kept despite its TTL"), "{query}: {notices}");
    }
    fixture.execute(&counts("/*+ STATE_TTL('e' = '2 s') */")).await;
    fixture.execute(&counts("/*+ STATE_TTL('e' = '1 d') */")).await;
    let error = fixture.sql.execute(&counts("")).await.unwrap_err();
    assert!(error.to_string().contains("whether the state has a TTL would change"), "{error}");
    fixture.stop();
}
