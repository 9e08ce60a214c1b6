//! Batch queries on a broker: what they skip, report and spill, and what a continuous query says
//! about the rows that they would keep.

use leat_client::ProducerRecord;
use leat_client::sql::Event;
use serde_json::json;

use super::{Fixture, kafka};
use crate::harness::skip_unless_leat;

const DAY_MS: i64 = 86_400_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_notice_about_late_rows_names_a_grace_period_that_keeps_them() {
    if skip_unless_leat("the_notice_about_late_rows_names_a_grace_period_that_keeps_them") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute("CREATE STREAM feed (t BIGINT) WITH (kafka_topic='feed', value_format='JSON', timestamp='t', partitions=1);").await;
    for day in [20, 17, 15] {
        fixture.send("feed", 0, &format!(r#"{{"t":{}}}"#, day * DAY_MS)).await;
    }
    let query =
        |grace: &str, emit: &str| format!("SELECT COUNT(*) FROM feed WINDOW TUMBLING (SIZE 1 DAY{grace}) {emit};");
    let mut until_end = fixture.sql.clone().until_end(true);
    let notices = until_end.execute(&query("", "EMIT FINAL")).await.expect("a query");
    assert_eq!(notices[0], "2 rows were late for a window.");
    assert!(notices[1].starts_with("GRACE PERIOD 5 DAYS would keep them"), "{notices:?}");
    assert_eq!(fixture.rows_until_end(&query(", GRACE PERIOD 5 DAYS", "EMIT FINAL")).await.len(), 3);
    assert_eq!(fixture.rows_until_end(&query(", GRACE PERIOD 4 DAYS", "EMIT FINAL")).await.len(), 2);
    assert_eq!(fixture.rows(&query("", "")).await.len(), 3);

    let table = |delay: &str| {
        let columns = format!("t BIGINT, ts AS TO_TIMESTAMP_LTZ(t, 3), WATERMARK FOR ts AS ts - {delay}");
        format!("CREATE OR REPLACE TABLE days ({columns}) {};", kafka("feed", 1))
    };
    let query = "SELECT COUNT(*) FROM TABLE(TUMBLE(TABLE days, DESCRIPTOR(ts), INTERVAL '1' DAY)) GROUP BY window_start, window_end;";
    fixture.execute(&table("INTERVAL '2' DAY")).await;
    let notices = until_end.execute(query).await.expect("a query");
    assert!(notices[1].starts_with("A WATERMARK with INTERVAL '5' DAY would keep them"), "{notices:?}");
    fixture.execute(&table("INTERVAL '5' DAY")).await;
    assert_eq!(fixture.rows_until_end(query).await.len(), 3);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_query_skips_the_records_that_its_conditions_exclude() {
    if skip_unless_leat("a_batch_query_skips_the_records_that_its_conditions_exclude") {
        return;
    }
    let mut fixture = Fixture::with(&[("log.retention.ms", "-1")]).await;
    fixture.execute("CREATE STREAM s (v INT) WITH (kafka_topic='s', value_format='JSON', partitions=2);").await;
    // A query that reads an invalid record reports it.
    let records = [(1_000, "{"), (5_000, r#"{"v":1}"#), (2_000, "{"), (6_000, r#"{"v":2}"#), (7_000, r#"{"v":4}"#)];
    for (timestamp, value) in records {
        fixture.produce(ProducerRecord::to("s").partition(0).timestamp(timestamp).value(value)).await;
    }
    fixture.produce(ProducerRecord::to("s").partition(1).timestamp(3_000).value("{")).await;
    for (condition, total, rejected) in [
        ("TRUE", 7, 3),
        ("ROWTIME >= 5000", 7, 0),
        ("5000 < ROWTIME", 6, 0),
        ("ROWTIME BETWEEN '1970-01-01T00:00:05' AND '1970-01-01T00:00:06'", 3, 0),
        ("ROWTIME >= TIMESTAMP '1970-01-01 00:00:04.999999'", 7, 0),
        ("TIMESTAMP '1970-01-01 00:00:05.000001' <= ROWTIME", 6, 0),
        ("ROWOFFSET >= 3", 6, 0),
        ("ROWOFFSET = 1", 1, 0),
        ("ROWOFFSET IN (1, 3)", 3, 1),
        ("ROWPARTITION = 0 AND ROWOFFSET <= 1", 1, 1),
        ("ROWOFFSET > 100", 0, 0),
        ("ROWOFFSET >= 4 OR v = 1", 5, 3),
    ] {
        let query = format!("SELECT SUM(v) FROM s WHERE {condition};");
        assert_eq!(json!(fixture.rows(&query).await), json!([[total]]), "{condition}");
        let notices = fixture.execute(&query).await;
        let reported = notices.first().and_then(|notice| notice.split(' ').next()?.parse().ok()).unwrap_or(0);
        assert_eq!(reported, rejected, "{condition}: {notices:?}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_query_sorts_more_rows_than_fit_in_memory() {
    if skip_unless_leat("a_batch_query_sorts_more_rows_than_fit_in_memory") {
        return;
    }
    const ROWS: i64 = 2_000;
    let mut fixture = Fixture::with(&[("leat.pipeline.memory.bytes", "262144")]).await;
    fixture
        .execute("CREATE STREAM s (v BIGINT, note STRING) WITH (kafka_topic='s', value_format='JSON', partitions=3);")
        .await;
    let note = "n".repeat(2_000);
    for index in 0..ROWS {
        let value = format!(r#"{{"v":{},"note":"{note}"}}"#, index * 7 % ROWS);
        let record = ProducerRecord::to("s").partition((index % 3) as i32).value(value);
        drop(fixture.producer.send(record).await.expect("buffer space"));
    }
    fixture.producer.flush().await;
    let rows = fixture.rows("SELECT v, note FROM s ORDER BY v DESC;").await;
    let expected: Vec<_> = (0..ROWS).rev().map(|value| vec![json!(value), json!(note)]).collect();
    assert!(rows == expected, "{} rows, the first with {}", rows.len(), rows[0][0]);
    let query = "SELECT v, LEAD(note, 700, note) OVER (ORDER BY v) FROM s QUALIFY COUNT(note) OVER (ORDER BY v ROWS 999 PRECEDING) = 1000 ORDER BY v DESC;";
    assert!(fixture.rows(query).await == expected[..1_001]);
    assert_eq!(
        json!(fixture.rows("SELECT n FROM GENERATE_SERIES(1, 1000000000000) AS n LIMIT 2;").await),
        json!([[1], [2]])
    );
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_query_stops_at_the_state_limit_also_after_its_input_has_ended() {
    if skip_unless_leat("a_batch_query_stops_at_the_state_limit_also_after_its_input_has_ended") {
        return;
    }
    let mut fixture = Fixture::with(&[("leat.pipeline.state.bytes", "1048576")]).await;
    let values: Vec<String> = (0..300).map(|value| format!("({value})")).collect();
    fixture.execute("CREATE STREAM s (v INT) WITH (kafka_topic='s', value_format='JSON', partitions=1);").await;
    fixture.execute(&format!("INSERT INTO s (v) VALUES {};", values.join(", "))).await;
    let query = "WITH g AS (SELECT v, COUNT(*) AS n FROM s GROUP BY v) SELECT a.v, b.v FROM g a, g b ORDER BY 1, 2;";
    let mut events = fixture.sql.run(query).await.expect("a query");
    let error = loop {
        match events.next().await {
            Ok(event) => assert!(!matches!(event, None | Some(Event::Row(_))), "{event:?}"),
            Err(error) => break error,
        }
    };
    assert!(error.to_string().contains("leat.pipeline.state.bytes"), "{error}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flink_stream_that_looks_up_a_ksql_table_stays_continuous() {
    if skip_unless_leat("a_flink_stream_that_looks_up_a_ksql_table_stays_continuous") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let table =
        "CREATE TABLE t (k STRING PRIMARY KEY, w INT) WITH (kafka_topic='t', value_format='JSON', partitions=1);";
    fixture
        .execute(&format!("CREATE TABLE f (k STRING) {}; {table} INSERT INTO t VALUES ('a', 7);", kafka("f", 1)))
        .await;
    let mut session = fixture.sql.clone();
    let mut events = session.run("SELECT t.w FROM f JOIN t ON f.k = t.k;").await.expect("a query");
    while !matches!(events.next().await.expect("an event").expect("the query runs"), Event::Columns(_)) {}
    fixture.send("f", 0, r#"{"k":"a"}"#).await;
    assert_eq!(events.next().await.expect("an event"), Some(Event::Row(vec![json!(7)])));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_of_many_ranges_keeps_the_order_of_rows_and_rejections() {
    if skip_unless_leat("a_scan_of_many_ranges_keeps_the_order_of_rows_and_rejections") {
        return;
    }
    const ROWS: i64 = 3_000;
    let mut fixture = Fixture::with(&[("log.retention.ms", "-1")]).await;
    fixture.execute("CREATE STREAM s (v BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=1);").await;
    let (padding, is_valid) = ("p".repeat(500), |index: &i64| index % 1_000 != 950);
    for index in 0..ROWS {
        let value = if is_valid(&index) { format!(r#"{{"v":{index},"p":"{padding}"}}"#) } else { "{".to_owned() };
        // With falling timestamps, a row's place in the arrival order depends on the first record.
        let record = ProducerRecord::to("s").partition(0).timestamp(DAY_MS - index).value(value);
        drop(fixture.producer.send(record).await.expect("buffer space"));
        if index % 100 == 99 {
            fixture.producer.flush().await;
        }
    }
    let expected: Vec<_> = (0..ROWS).filter(is_valid).map(|value| vec![json!(value)]).collect();
    assert!(fixture.rows("SELECT v FROM s;").await == expected);
    let query = "SELECT EARLIEST_BY_OFFSET(v), LATEST_BY_OFFSET(v), COUNT(*) FROM s;";
    assert_eq!(json!(fixture.rows(query).await), json!([[0, ROWS - 1, ROWS - 3]]));
    let rows = fixture.rows("SELECT v % 2, MIN(v), MAX(v), COUNT(*) FROM s GROUP BY v % 2 ORDER BY 1;").await;
    assert_eq!(json!(rows), json!([[0, 0, ROWS - 2, ROWS / 2 - 3], [1, 1, ROWS - 1, ROWS / 2]]));
    // The records that were read ahead of the last row are not reported.
    for (limit, rejected) in [(800, 0), (1_800, 1), (2_990, 3)] {
        let query = format!("SELECT v FROM s LIMIT {limit};");
        assert!(fixture.rows(&query).await == expected[..limit]);
        let notices = fixture.execute(&query).await;
        let reported = notices.first().and_then(|notice| notice.split(' ').next()?.parse().ok()).unwrap_or(0);
        assert_eq!(reported, rejected, "{query}: {notices:?}");
    }
    fixture.stop();
}
