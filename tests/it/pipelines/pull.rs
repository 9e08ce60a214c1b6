//! Pull queries: a lookup by key returns the same row as a full scan.

use serde_json::json;

use super::Fixture;
use super::killable::KillableBroker;
use crate::harness::{skip_unless_leat, wait_until_async};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_lookup_returns_the_newest_row_or_none_after_a_deletion() {
    if skip_unless_leat("a_key_lookup_returns_the_newest_row_or_none_after_a_deletion") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM votes (who VARCHAR, at BIGINT) WITH (kafka_topic='votes', value_format='JSON', partitions=1, timestamp='at',
                 idle='never', future='never');
             CREATE TABLE tally AS SELECT who, COUNT(*) AS n FROM votes GROUP BY who HAVING COUNT(*) < 3 EMIT CHANGES;
             CREATE TABLE hourly AS SELECT who, COUNT(*) AS n FROM votes WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY who EMIT CHANGES;",
        )
        .await;
    // Each step adds one vote, after which the table must match. A third vote removes the row,
    // because of HAVING.
    let (a, ab) = (json!("a"), json!("ab"));
    let steps = [
        ("a", json!([[a, 1]])),
        ("ab", json!([[a, 1], [ab, 1]])),
        ("a", json!([[a, 2], [ab, 1]])),
        ("a", json!([[ab, 1]])),
    ];
    for (hour, (who, expected_rows)) in steps.iter().enumerate() {
        fixture.send("votes", 0, &format!(r#"{{"who":"{who}","at":{}}}"#, hour * 3_600_000)).await;
        wait_until_async(&format!("the table is {expected_rows}"), async || {
            json!(fixture.rows("SELECT who, n FROM tally;").await) == *expected_rows
        })
        .await;
        for who in [&a, &ab] {
            let rows_with_key: Vec<_> =
                expected_rows.as_array().expect("rows").iter().filter(|row| row[0] == *who).collect();
            let who = who.as_str().expect("text");
            assert_eq!(
                json!(fixture.rows(&format!("SELECT who, n FROM tally WHERE who = '{who}';")).await),
                json!(rows_with_key)
            );
        }
    }
    let hourly_query = "SELECT window_start, n FROM hourly WHERE who = 'a'";
    wait_until_async("there are three windows", async || fixture.rows(&format!("{hourly_query};")).await.len() >= 3)
        .await;
    let rows = fixture.rows(&format!("{hourly_query} AND WINDOWSTART >= '1970-01-01T02:00:00';")).await;
    assert_eq!(rows.iter().map(|row| &row[1]).collect::<Vec<_>>(), [&json!(1), &json!(1)], "{rows:?}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_lookup_finds_its_row_among_others_in_the_batch() {
    if skip_unless_leat("a_key_lookup_finds_its_row_among_others_in_the_batch") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM votes (who VARCHAR) WITH (kafka_topic='votes', value_format='JSON', partitions=1);
             INSERT INTO votes (who) VALUES ('a'), ('b'), ('c'), ('b');
             CREATE TABLE tally WITH (partitions=1) AS SELECT who, COUNT(*) AS n FROM votes GROUP BY who EMIT CHANGES;",
        )
        .await;
    for (who, n) in [("a", 1), ("b", 2), ("c", 1)] {
        let query = format!("SELECT n FROM tally WHERE who = '{who}' AT LEAST OFFSET 0:3;");
        assert_eq!(fixture.rows(&query).await, [[json!(n)]], "{who}");
    }
    fixture.stop();
}

/// None of the table's partitions has been written to since the restart, and some never were.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_can_be_queried_after_a_restart_and_with_empty_partitions() {
    if skip_unless_leat("a_table_can_be_queried_after_a_restart_and_with_empty_partitions") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    let statements = "CREATE STREAM votes (who VARCHAR) WITH (kafka_topic='votes', value_format='JSON', partitions=1);
        INSERT INTO votes (who) VALUES ('a'), ('a');
        CREATE TABLE tally WITH (partitions=5) AS SELECT who, COUNT(*) AS n FROM votes GROUP BY who EMIT CHANGES;
        CREATE TABLE nobody WITH (partitions=2) AS SELECT who, COUNT(*) AS n FROM votes WHERE who = 'x' GROUP BY who EMIT CHANGES;";
    broker.sql.execute(statements).await.expect("tables");
    let queries = [
        ("SELECT n FROM tally AT LEAST OFFSET 0:1;", json!([[2]])),
        ("SELECT n FROM tally;", json!([[2]])),
        ("SELECT n FROM tally WHERE who = 'a';", json!([[2]])),
        ("SELECT n FROM tally WHERE who = 'b';", json!([])),
        ("SELECT n FROM nobody;", json!([])),
    ];
    for round in 0..3 {
        for (query, expected) in &queries {
            assert_eq!(json!(Fixture::rows_of(&mut broker.sql, query).await), *expected, "{query} in round {round}");
        }
        if round == 0 { broker.restart(|_| ()) } else { broker.kill() }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_keys_with_different_bytes_are_one_row() {
    if skip_unless_leat("equal_keys_with_different_bytes_are_one_row") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    let with = super::upsert_kafka("prices", 1);
    fixture
        .execute(&format!("CREATE TABLE prices (k DOUBLE, s STRING, v INT, PRIMARY KEY (k, s) NOT ENFORCED) {with};"))
        .await;
    let record = |key: &'static str| leat_client::ProducerRecord::to("prices").key(key);
    fixture.produce(record(r#"{"s":"a","k":1.5}"#).value(r#"{"k":1.5,"s":"a","v":1}"#)).await;
    fixture.produce(record(r#"{"k":1.50,"s":"a"}"#).value(r#"{"k":1.5,"s":"a","v":2}"#)).await;
    assert_eq!(fixture.rows("SELECT v FROM prices;").await, [[json!(2)]]);
    fixture.produce(record(r#"{"k":1.5, "s":"a"}"#)).await;
    assert!(fixture.rows("SELECT v FROM prices;").await.is_empty());
    fixture.stop();
}
