//! A column keeps its declared type through queries, pipelines and formats.

use leat_client::ProducerRecord;
use leat_client::sql::{Event, Sql};
use serde_json::json;

use super::{Fixture, expect_rows, read};
use crate::harness::skip_unless_leat;

const SOURCE: &str = "
    CREATE STREAM s (id BIGINT UNSIGNED, f FLOAT, u UUID, day STRING, r STRUCT<a ARRAY<SMALLINT>>)
      WITH (kafka_topic='s', dialect='standard', partitions=1);";
const TYPES: &str = "BIGINT UNSIGNED, FLOAT, UUID, STRING, STRUCT<a ARRAY<SMALLINT>>";

/// The members `type` and `logical_type` of the last result's columns.
async fn types_of(sql: &mut Sql, text: &str) -> (String, String) {
    let (mut types, mut events) = (Vec::new(), sql.run(text).await.expect(text));
    while let Some(event) = events.next().await.expect(text) {
        if let Event::Columns(columns) = event {
            types = columns.into_iter().map(|column| column.of).collect();
        }
    }
    (types.join(", "), events.logical_types().join(", "))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_keeps_its_logical_type_unless_it_is_computed() {
    if skip_unless_leat("a_value_keeps_its_logical_type_unless_it_is_computed") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let released = "BIGINT, DOUBLE, STRING, STRING, STRUCT<a ARRAY<INTEGER>>";
    assert_eq!(types_of(&mut fixture.sql, &format!("{SOURCE} SELECT * FROM s")).await, (released.into(), TYPES.into()));
    for (query, expected) in [
        ("SELECT f + 1, CAST(f AS DOUBLE), UPPER(u), COALESCE(u, day) FROM s", "DOUBLE, DOUBLE, STRING, STRING"),
        ("SELECT u, MAX(f), SUM(f), ARRAY_AGG(u) FROM s GROUP BY u", "UUID, FLOAT, DOUBLE, ARRAY<UUID>"),
        ("SELECT a.f, b.u FROM s a LEFT JOIN s b ON a.day = b.day WHERE a.f > 0", "FLOAT, UUID"),
        ("SELECT f, u, u AS v FROM s UNION SELECT f, NULL, day FROM s", "FLOAT, UUID, STRING"),
        ("SELECT e, r->a[1] FROM s CROSS JOIN UNNEST(r->a) AS t(e)", "SMALLINT, SMALLINT"),
        ("SELECT LAG(u) OVER (ORDER BY f), (SELECT MIN(f) FROM s) FROM s", "UUID, FLOAT"),
        ("SELECT TRY_CAST(day || '' AS JSON), CAST(f AS INT UNSIGNED) FROM s", "JSON, INTEGER UNSIGNED"),
        ("CREATE VIEW v AS SELECT * FROM s; SELECT * FROM v", TYPES),
        ("CREATE TABLE t AS SELECT u, MIN(f) AS low FROM s GROUP BY u; SELECT * FROM t", "UUID, FLOAT"),
        ("TERMINATE t; SELECT * FROM t", "UUID, FLOAT"),
    ] {
        assert_eq!(types_of(&mut fixture.sql, query).await.1, expected, "{query}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_output_has_the_same_types_without_its_declaration() {
    if skip_unless_leat("an_output_has_the_same_types_without_its_declaration") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.execute(SOURCE).await.expect("a stream");
    let row = json!({"id": u64::MAX, "f": 19.99, "day": "2025-01-15", "r": {"a": []}});
    fixture.produce(ProducerRecord::to("s").value(row.to_string())).await;
    for format in ["json", "avro", "protobuf", "json_sr"] {
        let (topic, bootstrap) = (format!("in_{format}"), fixture.broker.bootstrap().to_owned());
        let copy = format!(
            "CREATE STREAM to_{format} WITH (kafka_topic='{topic}', value_format='{format}') AS SELECT * FROM s"
        );
        fixture.sql.execute(&copy).await.expect("a pipeline");
        read(&bootstrap, &topic, |records| !records.is_empty()).await;
        let query = format!("SELECT * FROM {topic}");
        assert_eq!(types_of(&mut fixture.sql, &query).await.1, TYPES, "{format}");
        expect_rows(&fixture.sql, &query, json!([[u64::MAX, 19.99, null, "2025-01-15", {"a": []}]])).await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inferred_microseconds_are_a_bigint_for_the_expressions_that_need_one() {
    if skip_unless_leat("inferred_microseconds_are_a_bigint_for_the_expressions_that_need_one") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "
        CREATE STREAM writer (at TIMESTAMP(6)) WITH (kafka_topic='clicks', dialect='standard', value_format='AVRO');
        INSERT INTO writer VALUES ('2024-03-01 12:00:00.000001');
        CREATE STREAM copy AS SELECT * FROM clicks;
        CREATE STREAM rest AS SELECT at % 1000 AS micros FROM copy;
        CREATE STREAM earlier (at BIGINT) WITH (kafka_topic='again', value_format='PROTOBUF', partitions=1);
        CREATE STREAM again WITH (value_format='PROTOBUF') AS SELECT * FROM clicks;";
    let notices = fixture.sql.execute(script).await.expect("three pipelines").join("\n");
    assert!(notices.contains("'at' is written as a BIGINT"), "{notices}");
    let (micros, time) = (1_709_294_400_000_001_i64, "2024-03-01 12:00:00.000001");
    for source in [
        "clicks",
        "clicks WHERE at > TIMESTAMP '2020-01-01 00:00:00'",
        "clicks WHERE at > 1709294400000000",
        "(SELECT MAX(t) AS at FROM (SELECT at AS t FROM clicks WHERE at BETWEEN 0 AND 2e15) AS a) AS b",
    ] {
        let query = format!("SELECT at, CAST(at AS BIGINT), at % 1000 FROM {source}");
        expect_rows(&fixture.sql, &query, json!([[time, micros, 1]])).await;
        assert_eq!(fixture.execute(&query).await.concat(), "", "{query}");
    }
    for (query, expected) in [
        ("SELECT * FROM rest", json!(1)),
        ("SELECT * FROM again", json!(1_709_294_400_000_001_i64)),
        ("SELECT at FROM clicks", json!("2024-03-01 12:00:00.000001")),
        ("SELECT COUNT(*) FROM clicks WHERE at > 1709294400000000", json!(1)),
        ("SELECT CAST(t AS BIGINT) FROM (SELECT at AS t FROM clicks) AS c", json!(micros)),
        ("SELECT CAST(at AS BIGINT) FROM writer", json!(micros / 1000)),
        ("SELECT SUM(at) FROM clicks", json!(micros)),
    ] {
        expect_rows(&fixture.sql, query, json!([[expected]])).await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_with_milliseconds_keep_their_results_beside_microseconds() {
    if skip_unless_leat("statements_with_milliseconds_keep_their_results_beside_microseconds") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let released = "
        DEFINE released_plans = 'true';
        CREATE STREAM s (k INT, at TIMESTAMP(6)) WITH (kafka_topic='s', dialect='standard', partitions=1, timestamp='at');
        CREATE VIEW v AS SELECT at FROM s;
        CREATE STREAM copy AS SELECT * FROM s;
        CREATE STREAM numbers (at TIMESTAMP(6)) WITH (kafka_topic='numbers', value_format='JSON', partitions=1);
        CREATE STREAM reader AS SELECT * FROM numbers START FROM EARLIEST;
        UNDEFINE released_plans;
        INSERT INTO numbers VALUES ('1970-01-01T00:00:01.000250');";
    fixture.execute(released).await;
    expect_rows(&fixture.sql, "SELECT at FROM reader", json!([[1_000]])).await;
    let notices = fixture.execute("UPGRADE copy").await.concat();
    assert!(!notices.contains("cannot follow"), "{notices}");
    fixture.execute("INSERT INTO s VALUES (1, '2024-03-01T12:00:00.000001')").await;
    expect_rows(&fixture.sql, "SELECT at FROM copy", json!([["2024-03-01 12:00:00.000001"]])).await;
    expect_rows(&fixture.sql, "SELECT COUNT(*) FROM v JOIN s ON v.at = s.at", json!([[1]])).await;

    fixture.execute("CREATE STREAM inferred WITH (kafka_topic='s', value_format='JSON')").await;
    expect_rows(&fixture.sql, "SELECT at FROM inferred", json!([[1_709_294_400_000_i64]])).await;

    let count = |source: &str| {
        format!("CREATE OR REPLACE TABLE counts AS SELECT k, COUNT(DISTINCT at) AS n FROM {source} GROUP BY k")
    };
    fixture.execute("CREATE STREAM coarse (k INT, at TIMESTAMP(3)) WITH (kafka_topic='s', dialect='standard')").await;
    fixture.execute("CREATE STREAM fine (k INT, at TIMESTAMP(6)) WITH (kafka_topic='s', dialect='standard')").await;
    fixture.execute(&count("coarse")).await;
    fixture.sql.execute(&count("fine")).await.expect_err("the state has milliseconds");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shifted_or_rounded_timestamp_stays_local() {
    if skip_unless_leat("a_shifted_or_rounded_timestamp_stays_local") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "
        CREATE STREAM s (ms TIMESTAMP(3) WITHOUT TIME ZONE, us TIMESTAMP(6) WITHOUT TIME ZONE, instant TIMESTAMP)
          WITH (kafka_topic='s', dialect='standard', partitions=1);";
    fixture.execute(script).await;
    for (expr, is_local) in [
        ("DATE_TRUNC('hour', $)", true),
        ("DATE_TRUNC('year', $) - INTERVAL '1' MONTH", true),
        ("INTERVAL '1' DAY + $", true),
        ("$ + INTERVAL '1 month 2 days'", true),
        ("$ - INTERVAL '1 microsecond'", true),
        ("(instant - instant) + $", true),
        ("TIME_BUCKET(INTERVAL '5' MINUTE, $)", true),
        ("TIMESTAMPADD(HOUR, 1, $)", true),
        ("COALESCE($, us, TIMESTAMP WITHOUT TIME ZONE '2026-01-01 00:00:00')", true),
        ("CAST(instant AS TIMESTAMP WITHOUT TIME ZONE)", true),
        ("($ - TIMESTAMP '2026-01-01 00:00:00') + instant", false),
        ("CAST($ AS TIMESTAMPTZ)", false),
        ("CAST($ AS TIMESTAMP(3) WITH TIME ZONE)", false),
        ("$ AT TIME ZONE 'UTC'", false),
        ("$ AT TIME ZONE 'Europe/Rome'", false),
    ] {
        for (dialect, column) in [("standard", "ms"), ("standard", "us"), ("postgresql", "ms"), ("postgresql", "us")] {
            let query = format!("SET 'dialect' = '{dialect}'; SELECT {} FROM s", expr.replace('$', column));
            assert_eq!(types_of(&mut fixture.sql, &query).await.1.ends_with("WITHOUT TIME ZONE"), is_local, "{query}");
        }
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_type_keeps_its_logical_types() {
    if skip_unless_leat("a_named_type_keeps_its_logical_types") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "
        CREATE TYPE ident AS UUID;
        CREATE TYPE span AS STRUCT<id ident, n BIGINT UNSIGNED, f FLOAT, t TIMESTAMP WITHOUT TIME ZONE>;
        CREATE STREAM s (id ident, r span)
          WITH (kafka_topic='s', dialect='standard', partitions=1);";
    fixture.execute(script).await;
    let expected = "UUID, STRUCT<id UUID, n BIGINT UNSIGNED, f FLOAT, t TIMESTAMP WITHOUT TIME ZONE>";
    assert_eq!(types_of(&mut fixture.sql, "DROP TYPE ident; DROP TYPE span; SELECT * FROM s").await.1, expected);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsigned_integers_average_to_a_double_beside_decimals() {
    if skip_unless_leat("unsigned_integers_average_to_a_double_beside_decimals") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script = "
        CREATE STREAM s (n BIGINT UNSIGNED, d DECIMAL(20, 0), i INT)
          WITH (kafka_topic='s', dialect='standard', partitions=1);";
    fixture.execute(script).await;
    for query in [
        "SELECT AVG(n), AVG(d) FROM s",
        "SELECT AVG(DISTINCT n), AVG(CAST(n AS DECIMAL(20, 0))) FROM s",
        "SELECT AVG(ABS(n - i)), AVG(n + d) FROM s",
        "SELECT AVG(COALESCE(n, n + 1, i, 0)), AVG(CAST(n AS DECIMAL(30, 0)) + 1) FROM s",
        "SELECT AVG(n) OVER (), AVG(d) OVER () FROM s",
        "SELECT AVG(d), AVG(n) FROM (SELECT SUM(n) AS d, SUM(d) AS n FROM s GROUP BY i) AS sums",
        "CREATE VIEW v AS SELECT n AS x, d AS y FROM s; SELECT AVG(x), AVG(y) FROM s JOIN v ON n = x",
        "CREATE TABLE t AS SELECT i, AVG(n) AS x, AVG(d) AS y FROM s GROUP BY i; SELECT x, y FROM t",
    ] {
        assert_eq!(types_of(&mut fixture.sql, query).await.1, "DOUBLE, DECIMAL(38, 6)", "{query}");
    }
    fixture.stop();
}
