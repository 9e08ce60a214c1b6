//! An inferred column has one type, and no clause changes the value of another expression.

use leat_client::ProducerRecord;
use serde_json::json;

use super::inference::run;
use super::notices::notices_of;
use super::{Fixture, expect_rows};
use crate::harness::{Registry, skip_unless_leat};

/// Registers a schema for a new topic, and writes one record.
async fn publish(fixture: &mut Fixture, topic: &'static str, (kind, schema): (&str, &str), payload: &[u8]) {
    let id = Registry::at(fixture.broker.http_addresses()[0]).register(&format!("{topic}-value"), kind, schema);
    fixture
        .execute(&format!(
            "CREATE STREAM raw_{topic} (v BYTES) WITH (kafka_topic='{topic}', value_format='KAFKA', partitions=1)"
        ))
        .await;
    fixture.produce(ProducerRecord::to(topic).value([&[0], &id.to_be_bytes()[..], payload].concat())).await;
}

async fn warns(fixture: &Fixture, statement: &str, text: &str) -> bool {
    notices_of(&mut fixture.sql.clone(), statement).await.iter().any(|notice| notice.text.contains(text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_avro_time_counts_its_own_unit_whatever_the_other_clauses() {
    if skip_unless_leat("an_avro_time_counts_its_own_unit_whatever_the_other_clauses") {
        return;
    }
    let mut fixture = Fixture::new().await;
    for (unit, micros) in [("micros", 2_000), ("nanos", 2)] {
        let time = json!({"type": "long", "logicalType": format!("timestamp-{unit}")});
        let schema = json!({"type": "record", "name": "Span", "fields": [{"name": "a", "type": time}, {"name": "b", "type": time}]});
        // 1,007 and 3,007.
        publish(&mut fixture, unit, ("AVRO", &schema.to_string()), &[0xde, 0x0f, 0xfe, 0x2e]).await;
        for source in [
            "$",
            "$ WHERE a > 1006",
            "$ WHERE a < TIMESTAMP '2020-01-01 00:00:00' AND b - a < INTERVAL '1' MONTH",
            "$ GROUP BY ROLLUP(a, b) HAVING b > 0",
            "(SELECT x AS a, MAX(b) AS b FROM (SELECT a AS x, b FROM $ UNION SELECT a, b FROM $) AS u GROUP BY x) AS g",
            "(SELECT l.a, r.b FROM $ l JOIN $ r ON l.a % 1000 = r.b % 1000) AS j",
        ] {
            let query = format!("SELECT CAST(a AS BIGINT), b - a, EPOCH_US(b - a), YEAR(a) FROM {source}");
            expect_rows(&fixture.sql, &query.replace('$', unit), json!([[1_007, 2_000, micros, 1970]])).await;
        }
        for (query, expected) in [
            ("SELECT SUM(a), MEDIAN(a), YEAR(MEDIAN(a)) FROM $", json!([1_007, 1_007.0, 1970])),
            ("SELECT (SELECT MAX(i.b) - o.a FROM $ i) FROM $ o", json!([2_000])),
        ] {
            expect_rows(&fixture.sql, &query.replace('$', unit), json!([expected])).await;
        }
        fixture
            .execute(&format!("CREATE STREAM {unit}_spent AS SELECT b - a AS d FROM {unit} WHERE YEAR(a) > 0"))
            .await;
        let query = format!("SELECT d FROM {unit}_spent WHERE d < INTERVAL '1' SECOND");
        expect_rows(&fixture.sql, &query, json!([[2_000]])).await;

        fixture.execute(&format!("CREATE MATERIALIZED VIEW {unit}_view AS SELECT a, b FROM {unit} WHERE a > 0")).await;
        // A pipeline writes no nanoseconds.
        let stored = if unit == "nanos" { 1_000 } else { 1_007 };
        let query = format!("SELECT CAST(a AS BIGINT), a + 0, b - a FROM {unit}_view;");
        expect_rows(&fixture.sql, &query, json!([[stored, stored, 2_000]])).await;
        fixture.execute(&format!("TERMINATE {unit}_view")).await;
        expect_rows(&fixture.sql, &query, json!([[stored, stored, 2_000]])).await;
        fixture.execute(&format!("ALTER STREAM {unit} ADD COLUMN c INT")).await;
        expect_rows(&fixture.sql, &format!("SELECT CAST(a AS BIGINT) FROM {unit}"), json!([[1_007]])).await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_json_schema_time_is_its_written_text_where_text_is_needed() {
    if skip_unless_leat("a_json_schema_time_is_its_written_text_where_text_is_needed") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let schema = r#"{"type":"object","properties":{"seen":{"type":"string","format":"date-time"}}}"#;
    publish(&mut fixture, "visits", ("JSON", schema), br#"{"seen":"2024-03-01T00:30:00+02:00"}"#).await;
    for filter in ["", "WHERE seen LIKE '%+02:00'", "WHERE DAY(seen) = 29"] {
        let query = format!("SELECT seen, SUBSTRING(seen, 1, 10) FROM visits {filter}");
        expect_rows(&fixture.sql, &query, json!([["2024-02-29 22:30:00.000000", "2024-03-01"]])).await;
    }
    for (default, expected) in [("0", "0"), ("1700000000000", "2023-11-14 22:13:20.000000")] {
        let query = format!("SELECT LAG(seen, 1, {default}) OVER (ORDER BY seen) FROM visits");
        expect_rows(&fixture.sql, &query, json!([[expected]])).await;
    }
    let query = "SELECT SUBSTRING(COALESCE(NULLIF(seen, seen), COALESCE(seen, '2020-01-01T00:00:00Z')), 1, 13), \
        SUBSTRING(CASE WHEN seen IS NULL THEN seen ELSE TIMESTAMP '2020-01-02 03:00:00' END, 1, 13) FROM visits";
    expect_rows(&fixture.sql, query, json!([["2024-03-01T00", "2020-01-02T03"]])).await;
    let copy = "CREATE STREAM copied AS SELECT seen, SUBSTRING(seen, 1) AS written FROM visits";
    assert!(warns(&fixture, copy, "writes 'seen' with the inferred type").await);
    expect_rows(&fixture.sql, "SELECT written FROM copied", json!([["2024-03-01T00:30:00+02:00"]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversion_is_exact_or_warns() {
    const LOST: &str = "its nanoseconds are 0";
    if skip_unless_leat("a_conversion_is_exact_or_warns") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let nanos = json!({"type": "long", "connect.name": "io.debezium.time.NanoTimestamp"});
    let schema = json!({"type": "record", "name": "Span", "fields": [
        {"name": "a", "type": nanos},
        {"name": "b", "type": nanos},
        {"name": "t", "type": {"type": "long", "logicalType": "time-micros"}},
        {"name": "id", "type": {"type": "fixed", "name": "Id", "size": 16, "logicalType": "uuid"}},
    ]});
    // 1,007, 3,006 and 5.
    let payload = [&[0xde, 0x0f, 0xfc, 0x2e, 0x0a][..], &[0x61; 16]].concat();
    publish(&mut fixture, "spans", ("AVRO", &schema.to_string()), &payload).await;
    let select = |expr: &str| format!("SELECT {expr} FROM spans");
    let recursion = |union: &str, next: &str| {
        format!(
            "WITH RECURSIVE w(n, x) AS (SELECT 1, a FROM spans {union} SELECT n + 1, {next} FROM w WHERE n < 3) \
             SELECT x % 1000 FROM w WHERE n = 3"
        )
    };
    for (query, expected) in [
        (select("FILTER(ARRAY[a, NULL, b], x => x % 1000 = 6 AND YEAR(x) = 1970)[1] % 1000"), json!(6)),
        (select("FILTER(MAP('a' := a, 'b' := b), (k, v) => v % 1000 = 7)['a'] % 1000"), json!(7)),
        (select("FILTER(ARRAY[0, 7], x => x = a % 1000)"), json!([7])),
        (select("REDUCE(ARRAY[a, b], 0, (s, x) => s + x % 1000)"), json!(13)),
        (select("ARRAY_SORT(ARRAY[b, a])[1] % 1000"), json!(7)),
        (select("TRANSFORM(ARRAY[b], x => STRUCT(n := 1, v := x))[1]->v % 1000"), json!(6)),
        (select("ARRAY_AGG(a ORDER BY b)[1] % 1000"), json!(7)),
        (recursion("UNION ALL", "x"), json!(7)),
        (recursion("UNION", "x"), json!(7)),
        (recursion("UNION", "x + INTERVAL '1' SECOND"), json!(7)),
        (select("CAST(a + INTERVAL '1' SECOND - INTERVAL '1' MINUTE AS BIGINT)"), json!(-58_999_998_993_i64)),
        (select("LAG(a, 1, b + INTERVAL '1' SECOND) OVER (ORDER BY a) % 1000"), json!(6)),
        (select("MAX_BY(a, b) OVER () % 1000"), json!(7)),
        (select("MIN_BY(b, 1) OVER (ORDER BY a) % 1000"), json!(6)),
        (select("NULLIF(a, TIMESTAMP '2020-01-01 00:00:00') % 1000"), json!(7)),
        (select("TRANSFORM(ARRAY_DISTINCT(ARRAY[b, a, NULL, b]), x => x % 1000)"), json!([6, 7, null])),
        (select("ARRAY_APPEND(ARRAY[a], b)[2] % 1000"), json!(6)),
        (select("ARRAY_UNION(ARRAY[a], ARRAY[a, b])[2] % 1000"), json!(6)),
        (select("ARRAY_EXCEPT(ARRAY[a, b], ARRAY[a])[1] % 1000"), json!(6)),
        (select("ARRAY_REMOVE(ARRAY[a], TIMESTAMP '2020-01-01 00:00:00')[1] % 1000"), json!(7)),
        (select("MAP_ENTRIES(MAP('k' := a))[1]->value % 1000"), json!(7)),
        (select("CAST(a + (b - a) AS BIGINT)"), json!(3_006)),
        (select(&format!("{}ARRAY[a]{}[1] % 1000", "ARRAY_APPEND(".repeat(30), ", b)".repeat(30))), json!(7)),
        (
            "WITH RECURSIVE w(n, x, y) AS (SELECT 1, a, b FROM spans UNION ALL \
             SELECT n + 1, x, y + INTERVAL '90000' DAY FROM w WHERE n < 3) SELECT x % 1000 FROM w WHERE n = 3"
                .to_owned(),
            json!(7),
        ),
        (select("CAST(ARRAY[a] AS ARRAY<BIGINT>)"), json!([1_007])),
        (select("COLLECT_SET(a)[1] % 1000"), json!(7)),
        (select("TOPKDISTINCT(b, 2)[1] % 1000"), json!(6)),
        (select("ARRAY_AGG(DISTINCT a ORDER BY a)[1] % 1000"), json!(7)),
        (select("ARRAY_AGG(DISTINCT a)[1] % 1000"), json!(7)),
        (select("(COLLECT_SET(a) OVER ())[1] % 1000"), json!(7)),
        (select("a + (b - a) = b"), json!(true)),
        (select("EPOCH_US((t + INTERVAL '1' SECOND - t) / 400000)"), json!(2)),
        (select("CAST(t + INTERVAL '1' SECOND AS BIGINT)"), json!(1_000_005)),
        (select("FROM_BYTES(SUBSTRING(id, 1, 2), 'hex')"), json!("6161")),
    ] {
        expect_rows(&fixture.sql, &query, json!([[expected]])).await;
        assert!(!warns(&fixture, &query, LOST).await, "{query}");
    }
    assert!(!warns(&fixture, &select("CAST(a AS BIGINT), YEAR(a)"), "more digits").await);
    assert!(warns(&fixture, &select("a"), "more digits").await);
    // 1,007, 1,003 and 1.
    let item = json!({"type": "array", "items": nanos});
    let schema = json!({"type": "record", "name": "Times", "fields": [{"name": "ts", "type": item}]});
    publish(&mut fixture, "near", ("AVRO", &schema.to_string()), &[6, 0xde, 0x0f, 0xd6, 0x0f, 2, 0]).await;
    for (times, source, expected) in [
        ("ARRAY_APPEND(ARRAY[ts[1]], ts[2])", "near", json!([7, 3])),
        ("ARRAY_REMOVE(ts, ts[3])", "near", json!([7, 3])),
        ("ARRAY_REPLACE(ARRAY[ts[3], ts[1]], ts[3], ts[2])", "near", json!([3, 7])),
        ("ARRAY_DISTINCT(ts)", "near", json!([7, 1])),
        ("TOPKDISTINCT(t, 2)", "(SELECT EXPLODE(ts) AS t FROM near) AS u", json!([7, 1])),
    ] {
        let query = format!("SELECT TRANSFORM({times}, x => x % 1000) FROM {source}");
        expect_rows(&fixture.sql, &query, json!([[expected]])).await;
    }
    fixture.execute("CREATE STREAM copied WITH (value_format='JSON') AS SELECT a FROM spans").await;
    assert!(warns(&fixture, "SELECT a % 1000 FROM copied", LOST).await);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_that_reads_nanoseconds_also_compares_them() {
    const INEXACT: &str = "only the microseconds count";
    if skip_unless_leat("a_statement_that_reads_nanoseconds_also_compares_them") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let time = json!({"type": "long", "logicalType": "timestamp-nanos"});
    let fields = json!([{"name": "id", "type": "int"}, {"name": "a", "type": time}, {"name": "b", "type": time}]);
    let schema = json!({"type": "record", "name": "Trade", "fields": fields}).to_string();
    // The ids 1 to 4 have 5, 9, 1 and 5 as `a`, and 5 as `b`.
    publish(&mut fixture, "trades", ("AVRO", &schema), &[2, 10, 10]).await;
    let id = Registry::at(fixture.broker.http_addresses()[0]).register("trades-value", "AVRO", &schema);
    for payload in [[4, 18, 10], [6, 2, 10], [8, 10, 10]] {
        fixture.produce(ProducerRecord::to("trades").value([&[0], &id.to_be_bytes()[..], &payload].concat())).await;
    }
    for (query, expected) in [
        ("SELECT id, a + 0 FROM trades ORDER BY a DESC LIMIT 1", json!([[2, 9]])),
        ("SELECT id, a + 0 FROM trades ORDER BY a, id DESC", json!([[3, 1], [4, 5], [1, 5], [2, 9]])),
        ("SELECT id, a + 0 FROM trades QUALIFY ROW_NUMBER() OVER (ORDER BY a) = 1", json!([[3, 1]])),
        (
            "SELECT id, a + 0 FROM trades QUALIFY COUNT(*) OVER (PARTITION BY a) = 1 ORDER BY id",
            json!([[2, 9], [3, 1]]),
        ),
        ("SELECT LAG(a) OVER (ORDER BY a) + 0 FROM trades ORDER BY id LIMIT 2", json!([[1], [5]])),
        ("SELECT a + 0, COUNT(*) FROM trades GROUP BY a HAVING COUNT(*) > 1 AND MAX(b) = a", json!([[5, 2]])),
        (
            "SELECT a + 0, COUNT(*) FROM trades GROUP BY ROLLUP(a) ORDER BY 2, 1",
            json!([[1, 1], [9, 1], [5, 2], [null, 4]]),
        ),
        ("SELECT SUM(a) FROM (SELECT DISTINCT a FROM trades) AS d", json!([[15]])),
        ("SELECT COUNT(DISTINCT a), MAX_BY(id, a), MIN_BY(id, a), SUM(a) FROM trades", json!([[3, 2, 3, 20]])),
        ("SELECT ARRAY_AGG(id ORDER BY a, id), SUM(a) FROM trades", json!([[[3, 1, 4, 2], 20]])),
        ("SELECT id, a + 0, EPOCH_NS(a) FROM trades WHERE a > b", json!([[2, 9, 9]])),
        ("SELECT id, a + 0 FROM trades WHERE a = (SELECT MIN(a) FROM trades)", json!([[3, 1]])),
        ("SELECT SUM(a) FROM trades WHERE a IN (SELECT b FROM trades)", json!([[10]])),
        (
            "SELECT SUM(a) FROM trades o WHERE NOT EXISTS (SELECT 1 FROM trades i WHERE i.b = o.b AND i.a > o.a)",
            json!([[9]]),
        ),
        ("SELECT COUNT(*), SUM(l.a) FROM trades l JOIN trades r ON l.a = r.a", json!([[6, 30]])),
        ("SELECT COUNT(DISTINCT a, b), SUM(a) FROM trades", json!([[3, 20]])),
        ("SELECT SUM(a) FROM trades WHERE a IN (b, NULL)", json!([[10]])),
        (
            "SELECT x + 0 FROM (SELECT a + INTERVAL '1' SECOND AS x FROM trades WHERE a > b) AS s",
            json!([[1_000_000_009]]),
        ),
        ("SELECT SUM(a) FROM trades WHERE NULLIF(a, b) IS NULL", json!([[10]])),
        ("SELECT SUM(NULLIF(a, b)) FROM trades", json!([[10]])),
        ("SELECT SUM(a) FROM trades WHERE CASE a WHEN b THEN false ELSE true END AND a > b", json!([[9]])),
        ("SELECT SUM(a) FROM trades WHERE a + INTERVAL '1' SECOND > b + INTERVAL '1' SECOND", json!([[9]])),
        ("SELECT SUM(a) FROM trades WHERE a + INTERVAL '200000' DAY < b + INTERVAL '200000' DAY", json!([[1]])),
        ("SELECT SUM(a) FROM trades WHERE a BETWEEN b - INTERVAL '1' SECOND AND b", json!([[11]])),
        ("SELECT SUM(a) FROM trades WHERE ARRAY_CONTAINS(ARRAY[b], a)", json!([[10]])),
        ("SELECT SUM(a) FROM trades WHERE CARDINALITY(FILTER(ARRAY[a], x => x > b)) = 1", json!([[9]])),
        ("SELECT SUM(a) FROM trades WHERE a >= TIMESTAMP '1970-01-01 00:00:00'", json!([[20]])),
        // These have no nanoseconds.
        (
            "SELECT SUM(a) + 0 * SUM(b) FROM trades WHERE TIMESTAMPDIFF(MICROSECOND, a, b) = TIMESTAMPDIFF(MICROSECOND, b, b)",
            json!([[20]]),
        ),
        ("SELECT SUM(a) FROM trades GROUP BY DATE_TRUNC('microsecond', a)", json!([[20]])),
        (
            "SELECT SUM(a) FROM trades GROUP BY TIMESTAMPDIFF(MICROSECOND, TIMESTAMP '1970-01-01 00:00:00', a), EPOCH_US(a)",
            json!([[20]]),
        ),
    ] {
        assert_eq!(run(&mut fixture.sql, query).await, (expected, String::new()), "{query}");
    }
    let query = "SELECT YEAR(ANY_VALUE(IF(id < 0, NULL, STRUCT(x := a, y := id)))->x), SUM(a) FROM trades";
    assert_eq!(run(&mut fixture.sql, query).await.0, json!([[1970, 20]]));
    let query = "SELECT SUM(a) FROM trades WHERE ARRAY_POSITION(ARRAY[b, a], a) = 2";
    assert_eq!(run(&mut fixture.sql, query).await.0, json!([[10]]));
    let query = "SELECT SUM(a) FROM trades WHERE a + INTERVAL '200000' DAY > b";
    assert_eq!(run(&mut fixture.sql, query).await.0, json!([[20]]));
    // Finer groups on one side of a join would repeat the rows of the other.
    for (query, expected) in [
        (
            "SELECT SUM(a) FROM (SELECT a, DATE_TRUNC('second', a) IN (SELECT a FROM trades) AS x FROM trades) AS s WHERE x",
            20,
        ),
        ("SELECT SUM(s->x) FROM (SELECT DISTINCT STRUCT(x := b, y := 1) AS s FROM trades) AS d", 5),
        // These take only microseconds.
        ("SELECT SUM(a) FROM trades GROUP BY a + INTERVAL '1' SECOND", 20),
        ("SELECT SUM(a) FROM trades GROUP BY COALESCE(a, TIMESTAMP '2000-01-01 00:00:00')", 20),
        ("SELECT SUM(a) FROM trades WHERE a >= COALESCE(b, TIMESTAMP '9999-01-01 00:00:00')", 20),
        ("SELECT SUM(a) FROM trades WHERE COALESCE(a + INTERVAL '200000' DAY, b) > b", 20),
        ("SELECT SUM(a) FROM trades WHERE ARRAY[a] && ARRAY[b]", 20),
        ("SELECT SUM(a) FROM trades WHERE a = TIMESTAMP '1970-01-01 00:00:00'", 20),
        ("SELECT SUM(a) FROM trades WHERE CARDINALITY(ARRAY_DISTINCT(ARRAY[a, b])) = 1", 20),
        ("SELECT SUM(a) FROM trades HAVING CARDINALITY(MAP_KEYS(HISTOGRAM(a))) = 1", 20),
        (
            "SELECT SUM(a) FROM (SELECT a, COUNT(*) OVER (ORDER BY a RANGE INTERVAL '1' SECOND PRECEDING) AS n FROM trades) AS s WHERE n > 0",
            20,
        ),
    ] {
        assert_eq!(run(&mut fixture.sql, query).await.0, json!([[expected]]), "{query}");
        assert!(warns(&fixture, query, INEXACT).await, "{query}");
    }
    // A struct's other integers and times are no nanoseconds. Its fields are 1,007, 1 and 2.
    let micros = json!({"type": "long", "logicalType": "timestamp-micros"});
    let fields = json!([{"name": "x", "type": time}, {"name": "u", "type": micros}, {"name": "y", "type": "long"}]);
    let inner = json!({"type": "record", "name": "Inner", "fields": fields});
    let schema = json!({"type": "record", "name": "Outer", "fields": [{"name": "s", "type": inner}]});
    publish(&mut fixture, "nested", ("AVRO", &schema.to_string()), &[0xde, 0x0f, 2, 4]).await;
    let query = "SELECT s->x + 0, EPOCH_NS(s->u) FROM nested WHERE s->u <= s->x AND s->y - 1 < s->y";
    assert_eq!(run(&mut fixture.sql, query).await, (json!([[1_007, 1_000]]), String::new()));

    let latest = "CREATE MATERIALIZED VIEW latest AS SELECT id, a + 0 AS n FROM trades ORDER BY a DESC LIMIT 1";
    assert!(!warns(&fixture, latest, INEXACT).await);
    expect_rows(&fixture.sql, "SELECT * FROM latest", json!([[2, 9]])).await;
    for (name, statement) in [
        ("unique_times", "MATERIALIZED VIEW $ AS SELECT a + 0 AS n FROM (SELECT DISTINCT a FROM trades) AS d"),
        (
            "rekeyed",
            "STREAM $ AS SELECT k, a + 0 AS n FROM (SELECT DISTINCT id * 0 AS k, a FROM trades) AS d PARTITION BY k",
        ),
    ] {
        fixture.execute(&format!("CREATE {}", statement.replace('$', name))).await;
        expect_rows(&fixture.sql, &format!("SELECT n FROM {name}"), json!([[1], [5], [9]])).await;
    }
    // The written key has no nanoseconds, so finer groups would replace each other.
    let keyed = "CREATE MATERIALIZED VIEW keyed AS SELECT a, SUM(a) AS total FROM trades GROUP BY a";
    assert!(warns(&fixture, keyed, INEXACT).await);
    expect_rows(&fixture.sql, "SELECT total FROM keyed", json!([[20]])).await;
    fixture.execute("CREATE TABLE target (k STRING PRIMARY KEY, total BIGINT)").await;
    let insert = "INSERT INTO target SELECT CAST(a AS STRING), SUM(a % 10) FROM trades GROUP BY a";
    assert!(warns(&fixture, insert, INEXACT).await);
    expect_rows(&fixture.sql, "SELECT total FROM target", json!([[20]])).await;
    fixture.stop();
}
