//! Topics are queried without a declaration, and columns are inferred from their records.

use leat_client::sql::{Event, Sql};
use leat_client::{Admin, Compression, NewTopic, Producer, ProducerRecord, TopicPartition};
use serde_json::{Value as Json, json};

use super::{Fixture, expect_rows};
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

const WEATHER: [&str; 3] = [
    r#"{"origin":"EWR","day":"2013-01-02","at":"2013-01-02T07:00:00+01:00","temp":39,"wind":{"from dir":270}}"#,
    r#"{"origin":"EWR","day":"1950-01-01","at":"1950-01-01 06:00","temp":40.5,"version":1.10}"#,
    r#"{"origin":null,"at":null,"temp":1,"version":"next"}"#,
];

/// The rows of a script, and its notices, one per line.
pub(super) async fn run(sql: &mut Sql, text: &str) -> (Json, String) {
    let (mut rows, mut notices, mut events) = (Vec::new(), Vec::new(), sql.run(text).await.expect(text));
    while let Some(event) = events.next().await.expect(text) {
        match event {
            Event::Row(row) => rows.push(row),
            Event::Notice(notice) => notices.push(notice),
            Event::Done(_) | Event::Columns(_) => {}
        }
    }
    (json!(rows), notices.join("\n"))
}

/// The columns of `DESCRIBE`, as in a column list, and its notices.
async fn describe(sql: &mut Sql, name: &str) -> (String, String) {
    let (rows, notices) = run(sql, &format!("DESCRIBE {name}")).await;
    let column = |row: &Json| format!("{} {}", row[0].as_str().expect("a name"), row[1].as_str().expect("a type"));
    (rows.as_array().expect("rows").iter().map(column).collect::<Vec<_>>().join(", "), notices)
}

async fn error_of(sql: &mut Sql, text: &str) -> String {
    sql.execute(text).await.expect_err(text).to_string()
}

pub(super) async fn send_all(producer: &Producer, records: impl IntoIterator<Item = ProducerRecord>) {
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.send(record).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
}

impl Fixture {
    async fn admin_client(&self) -> Admin {
        Admin::builder().bootstrap(self.broker.bootstrap()).build().await.expect("an admin")
    }

    /// Creates a topic of one partition with these values.
    pub(super) async fn fill(&self, topic: &str, values: &[&str]) {
        self.admin_client().await.create_topic(NewTopic::new(topic).partitions(1)).await.expect("a topic");
        send_all(&self.producer, values.iter().map(|value| ProducerRecord::to(topic).copy_value(value))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_queried_wherever_a_stream_can_be() {
    if skip_unless_leat("a_topic_is_queried_wherever_a_stream_can_be") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("weather", &WEATHER).await;
    fixture.fill("air-ports", &[r#"{"code":"EWR","city":"Newark"}"#]).await;
    let sql = &mut fixture.sql;

    let (columns, notices) = describe(sql, "Weather").await;
    assert_eq!(
        columns,
        "origin STRING, day DATE, at TIMESTAMP, temp DOUBLE, wind STRUCT<from dir BIGINT>, version STRING"
    );
    assert!(notices.contains("inferred from all 3 records"), "{notices}");
    for (query, expected) in [
        ("SELECT origin, COUNT(*) AS n FROM weather GROUP BY origin ORDER BY n DESC", json!([["EWR", 2], [null, 1]])),
        (
            "SELECT `at`, version FROM weather",
            json!([["2013-01-02 06:00:00.000", null], ["1950-01-01 06:00:00.000", "1.10"], [null, "next"]]),
        ),
        ("SELECT temp FROM weather EMIT CHANGES LIMIT 3", json!([[39.0], [40.5], [1.0]])),
        (
            r#"SELECT city, COUNT(*) FROM weather JOIN "air-ports" ON origin = code GROUP BY city"#,
            json!([["Newark", 2]]),
        ),
        (r#"SELECT COUNT(*) FROM weather WHERE origin IN (SELECT code FROM "air-ports")"#, json!([[2]])),
        ("WITH weather AS (SELECT temp FROM weather WHERE temp > 40) SELECT * FROM weather", json!([[40.5]])),
    ] {
        assert_eq!(run(sql, query).await.0, expected, "{query}");
    }
    assert!(run(sql, "EXPLAIN SELECT temp FROM weather").await.0.to_string().contains("topic weather"));
    assert_eq!(run(sql, "SHOW STREAMS").await.0, json!([]));

    for (statement, hint) in [
        ("SELECT * FROM air-ports", r#"in quotes: "air-ports""#),
        ("SELECT * FROM airports", r#"Did you mean the topic "air-ports"?"#),
        ("DESCRIBE wether", "Did you mean the topic weather?"),
        ("CREATE STREAM weather AS SELECT * FROM weather", "choose another name"),
        ("SET 'rules' = '2'; SELECT * FROM weather", "SET 'rules' = '3'"),
    ] {
        let error = error_of(sql, statement).await;
        assert!(error.contains(hint), "{statement}: {error}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_field_name_is_a_column_and_any_number_of_them_is_handled() {
    if skip_unless_leat("any_field_name_is_a_column_and_any_number_of_them_is_handled") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let odd = r#"{"a":1,"A":2,"WATERMARK":3,"b `c` 'd'":4,"ROWTIME":5,"rowkey":6,"":7,"${x}":8}"#;
    fixture.fill("odd", &[]).await;
    fixture.produce(ProducerRecord::to("odd").key("k").value(odd)).await;
    let fields: Vec<String> = (0..1_001).map(|field| format!(r#""f{field}":{field}"#)).collect();
    fixture.fill("wide", &[&format!("{{{}}}", fields.join(","))]).await;
    let sql = &mut fixture.sql;

    assert_eq!(run(sql, "SELECT * FROM odd").await.0, json!([["k", 1, 2, 3, 4, 5, 6, 7, 8]]));
    assert_eq!(run(sql, "SELECT A, a, ROWKEY_, rowkey FROM odd").await.0, json!([[2, 1, "k", 6]]));
    let (rows, notices) = run(sql, "SELECT f999 FROM wide").await;
    assert_eq!(rows, json!([[999]]));
    assert!(notices.contains("only the 1000 before 'f1000' are columns"), "{notices}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_without_json_objects_have_one_column_or_an_explanation() {
    if skip_unless_leat("topics_without_json_objects_have_one_column_or_an_explanation") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("lines", &["GET /", "POST /cart"]).await;
    fixture.fill("binary", &["\0\0\0\0\u{7}avro"]).await;
    fixture.fill("empty", &[]).await;
    let sql = &mut fixture.sql;

    assert_eq!(run(sql, "SELECT value FROM lines WHERE value LIKE 'POST%'").await.0, json!([["POST /cart"]]));
    assert!(error_of(sql, "SELECT * FROM `binary`").await.contains("neither JSON objects nor text"));
    let (rows, notices) = run(sql, "SELECT COUNT(*) FROM `empty`").await;
    assert!(rows == json!([[0]]) && notices.contains("has no records"), "{rows} {notices}");
    assert!(error_of(sql, "CREATE STREAM copy AS SELECT * FROM `empty`").await.contains("has no records"));
    assert_eq!(run(sql, "SHOW STREAMS").await.0, json!([]));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_statement_keeps_the_columns_that_were_inferred_for_it() {
    if skip_unless_leat("a_stored_statement_keeps_the_columns_that_were_inferred_for_it") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("weather", &WEATHER).await;
    let notices = fixture.execute("CREATE STREAM temps AS SELECT temp, `at` FROM weather").await.concat();
    assert!(notices.contains("Stream weather is created, with the columns inferred"), "{notices}");

    fixture.send("weather", 0, r#"{"temp":2,"new":true}"#).await;
    // It shows what other statements get.
    assert!(run(&mut fixture.sql, "SHOW CREATE STREAM weather").await.0.to_string().contains("`new` BOOLEAN"));
    // Neither a missing time nor one before 1970 drops a row.
    expect_rows(&fixture.sql, "SELECT temp FROM temps", json!([[1.0], [2.0], [39.0], [40.5]])).await;
    fixture.execute("TERMINATE temps").await;
    expect_rows(&fixture.sql, "SELECT `at` FROM temps WHERE temp = 39", json!([["2013-01-02 06:00:00.000"]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declaration_without_columns_stores_the_inferred_ones() {
    if skip_unless_leat("a_declaration_without_columns_stores_the_inferred_ones") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("visits", &[]).await;
    for value in [r#"{"n":1,"seen":"1970-01-01T00:00:01Z"}"#, r#"{"n":2,"seen":"1970-01-01T00:00:02Z"}"#] {
        fixture.produce(ProducerRecord::to("visits").key("home").value(value)).await;
    }
    let sql = &mut fixture.sql;

    let (rows, _) = run(sql, "CREATE STREAM s WITH (kafka_topic='visits'); SHOW CREATE STREAM s").await;
    let text = "CREATE STREAM s (`ROWKEY` STRING KEY, `n` BIGINT, `seen` TIMESTAMP) WITH (kafka_topic='visits');";
    assert_eq!(rows, json!([[text]]));
    let timed = "CREATE STREAM timed WITH (kafka_topic='visits', timestamp='seen')";
    let outcome = sql.execute(timed).await.expect("a stream").concat();
    assert!(outcome.contains("null key: dialect='standard'"), "{outcome}");
    assert_eq!(run(sql, "SELECT ROWTIME FROM timed").await.0, json!([[1_000], [2_000]]));
    let table = "CREATE TABLE t WITH (kafka_topic='visits'); SELECT ROWKEY, n FROM t";
    assert_eq!(run(sql, table).await.0, json!([["home", 2]]));
    let (_, notices) = run(sql, "CREATE STREAM later WITH (kafka_topic='missing', partitions=1)").await;
    assert!(notices.contains("later has no columns"), "{notices}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sample_spans_the_topic_and_a_value_outside_it_is_reported() {
    if skip_unless_leat("a_sample_spans_the_topic_and_a_value_outside_it_is_reported") {
        return;
    }
    const RECORDS: usize = 18_000;
    let mut fixture = Fixture::new().await;
    fixture.admin_client().await.create_topic(NewTopic::new("large").partitions(2)).await.expect("a topic");
    let producer = Producer::builder().bootstrap(fixture.broker.bootstrap()).compression(Compression::Lz4);
    let producer = producer.build().await.expect("a producer");
    let record = |offset: usize| {
        let mut value = json!({ "n": 1, "padding": "x".repeat(1_000) });
        match offset {
            // Between the first probe and the second.
            100 => (value["n"], value["rare"]) = (json!(2.5), json!(true)),
            8_000..10_000 => value["middle"] = json!(true),
            _ if offset == RECORDS - 1 => value["newest"] = json!(true),
            _ => {}
        }
        ProducerRecord::to("large").partition(0).value(value.to_string())
    };
    send_all(&producer, (0..RECORDS).map(record)).await;
    fixture.send("large", 1, r#"{"other":1}"#).await;
    let sql = &mut fixture.sql;

    let (columns, notices) = describe(sql, "large").await;
    assert_eq!(columns, "n BIGINT, padding STRING, middle BOOLEAN, newest BOOLEAN, other BIGINT");
    assert!(notices.contains("a sample of"), "{notices}");
    assert_eq!(describe(sql, "large").await, (columns, notices));
    assert_eq!(run(sql, "SELECT COUNT(padding) FROM large").await, (json!([[RECORDS]]), String::new()));
    let error = sql.execute("SELECT SUM(n) FROM large").await.expect_err("a value does not fit").to_string();
    assert!(error.contains("topic large, partition 0, offset 100"), "{error}");
    let (rows, notices) = run(sql, "SET 'on.error' = 'skip'; SELECT SUM(n) FROM large").await;
    assert_eq!(rows, json!([[RECORDS - 1]]));
    for part in ["1 record", "'n'", "2.5", "offset 100", "SHOW CREATE STREAM"] {
        assert!(notices.contains(part), "{part}: {notices}");
    }
    let (_, notices) = run(sql, "SELECT n, rare FROM large LIMIT 1").await;
    assert!(notices.contains("which other statements may not get: `n` DOUBLE"), "{notices}");
    let (_, notices) = run(sql, "CREATE VIEW everything AS SELECT * FROM large").await;
    assert!(notices.contains("other records may have more"), "{notices}");
    producer.close().await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_broker_infers_from_the_committed_records_that_remain() {
    if skip_unless_leat("every_broker_infers_from_the_committed_records_that_remain") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let admin = Admin::builder().bootstrap(cluster.bootstrap()).build().await.expect("an admin");
    admin.create_topic(NewTopic::new("events").partitions(1).replication_factor(1)).await.expect("a topic");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).transactional_id("events".to_owned());
    let producer = producer.build().await.expect("a producer");
    for field in ["deleted", "aborted", "kept"] {
        producer.begin_transaction().expect("a transaction");
        let tombstone = ProducerRecord::to("events").key("k");
        send_all(&producer, [ProducerRecord::to("events").value(format!(r#"{{"{field}":1}}"#)), tombstone]).await;
        let ended =
            if field == "aborted" { producer.abort_transaction().await } else { producer.commit_transaction().await };
        ended.expect("EndTxn succeeds");
    }
    admin.delete_records(&[(TopicPartition::new("events", 0), 1)]).await.remove(0).expect("a log start offset");

    for node in 1..=3 {
        // The broker may not know the topic yet, and the last marker may still be on its way.
        let mut sql = Sql::new(cluster.http_address(node));
        wait_until_async(&format!("broker {node} infers the columns"), async || {
            sql.execute("DESCRIBE events").await.is_ok_and(|notices| notices.concat().contains("is not declared"))
        })
        .await;
        assert_eq!(describe(&mut sql, "events").await.0, "kept BIGINT", "broker {node}");
    }
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_column_that_no_record_has_is_reported() {
    if skip_unless_leat("a_declared_column_that_no_record_has_is_reported") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("costs", &[]).await;
    fixture
        .produce(ProducerRecord::to("costs").key("k").value(r#"{"City":"Bonn","Cost Total":5,"tax":[{"Rate %":1}]}"#))
        .await;
    let sql = &mut fixture.sql;

    let columns = "city STRING, cost_total INT, tax ARRAY<STRUCT<rate INT>>";
    let (_, notices) = run(sql, &format!("CREATE STREAM s ({columns}) WITH (kafka_topic='costs')")).await;
    assert!(notices.contains("null: cost_total (did you mean `Cost Total`?), tax->rate"), "{notices}");
    run(sql, &format!("CREATE TABLE t (k STRING PRIMARY KEY, {columns}) WITH (kafka_topic='costs')")).await;
    for statement in [
        "SELECT SUM(cost_total) FROM s",
        "SELECT cost_total FROM s EMIT CHANGES LIMIT 1",
        "SELECT * FROM t",
        "CREATE STREAM copy AS SELECT cost_total FROM s",
    ] {
        let (_, notices) = run(sql, statement).await;
        assert!(notices.contains("`Cost Total`"), "{statement}: {notices}");
    }
    assert_eq!(run(sql, "SELECT city FROM s; SELECT city FROM t").await, (json!([["Bonn"], ["Bonn"]]), String::new()));
    fixture.stop();
}

/// Records of 1 KB. Those from offset 100 on, which lie between two probes of a sample, also have
/// the fields of `rare`.
fn sparse_records(topic: &str, count: usize, rare: &[&str]) -> Vec<ProducerRecord> {
    let padding = "x".repeat(1_000);
    let record = |offset: usize| {
        let fields = offset.checked_sub(100).and_then(|at| rare.get(at)).unwrap_or(&r#""refund":null"#);
        ProducerRecord::to(topic).value(format!(r#"{{"padding":"{padding}",{fields}}}"#))
    };
    (0..count).map(record).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_column_that_the_sample_does_not_show_is_looked_for() {
    if skip_unless_leat("a_column_that_the_sample_does_not_show_is_looked_for") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("sales", &[]).await;
    let rare = [r#""refund":9"#, r#""refund":10"#, r#""refund":100,"coupon":"A""#];
    send_all(&fixture.producer, sparse_records("sales", 17_000, &rare)).await;
    let sql = &mut fixture.sql;

    for (query, expected) in [
        ("SELECT MAX(refund) FROM sales", json!([[100]])),
        ("SELECT COUNT(coupon) FROM sales", json!([[1]])),
        ("SELECT refund FROM (SELECT * FROM sales) WHERE refund > 10", json!([[100]])),
    ] {
        assert_eq!(run(sql, query).await, (expected, String::new()), "{query}");
    }
    let (columns, notices) = describe(sql, "sales").await;
    assert_eq!(columns, "padding STRING, refund BIGINT, coupon STRING");
    assert!(notices.contains("all 17000 records"), "{notices}");
    assert!(error_of(sql, "SELECT cupon FROM sales").await.contains("no column 'cupon'"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wildcard_over_a_sample_says_what_is_uncertain() {
    if skip_unless_leat("a_wildcard_over_a_sample_says_what_is_uncertain") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("sales", &[]).await;
    send_all(&fixture.producer, sparse_records("sales", 17_000, &[])).await;
    fixture.send("sales", 0, r#"{"other":1}"#).await;

    let (_, notices) = run(&mut fixture.sql, "SELECT * FROM sales LIMIT 1").await;
    assert!(notices.contains("read as STRING: `refund`") && notices.contains("may have more"), "{notices}");
    assert_eq!(run(&mut fixture.sql, "SELECT other * 2 FROM sales LIMIT 1").await.1, "");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_adds_columns_unless_it_is_invalid_or_of_another_value() {
    if skip_unless_leat("a_header_adds_columns_unless_it_is_invalid_or_of_another_value") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("sales", &[]).await;
    for header in [
        r#"{"value_bytes":10,"example":{"n":0.5,"tags":[true]}}"#.to_owned(),
        r#"{"value_bytes":11,"example":{"forwarded":0}}"#.to_owned(),
        r#"{"value_bytes":10,"example":7}"#.to_owned(),
        "[".repeat(60_000),
        format!(r#"{{"value_bytes":10,"example":{{"large":"{}"}}}}"#, "x".repeat(70_000)),
    ] {
        fixture.produce(ProducerRecord::to("sales").value(r#"{"n":null}"#).header("leat.columns", header)).await;
    }
    assert_eq!(describe(&mut fixture.sql, "sales").await.0, "n DOUBLE, tags ARRAY<BOOLEAN>");
    let (_, notices) = run(&mut fixture.sql, "SELECT n FROM sales").await;
    assert!(notices.contains("exceeds the limit of 64 KiB"), "{notices}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_disagree_on_a_type_cause_a_notice() {
    if skip_unless_leat("records_that_disagree_on_a_type_cause_a_notice") {
        return;
    }
    let mut fixture = Fixture::new().await;
    for (topic, first_header, value, declared, is_reported) in [
        ("binary", Some(r#""example":{"v":""}"#), r#""abcd""#, "BYTES", true),
        ("durations", Some(r#""example":{"v":[0]}"#), "[5000]", "ARRAY<INTERVAL(6)>", true),
        ("decimals", Some(r#""example":{"v":0.5}"#), "1.25", "DECIMAL(5, 2)", true),
        ("strings", Some(r#""columns":{"v":"STRING"}"#), r#""abcd""#, "BYTES", true),
        ("headerless", None, r#""abcd""#, "BYTES", true),
        ("alike", Some(r#""columns":{"v":"BYTES"}"#), r#""abcd""#, "BYTES", false),
        ("integers", Some(r#""example":{"v":0}"#), "1", "INTEGER", false),
    ] {
        fixture.fill(topic, &[]).await;
        let value = format!(r#"{{"id":1,"v":{value}}}"#);
        for members in [first_header.map(str::to_owned), Some(format!(r#""columns":{{"v":"{declared}"}}"#)), None] {
            let mut record = ProducerRecord::to(topic).copy_value(&value);
            if let Some(members) = members {
                record = record.header("leat.columns", format!(r#"{{"value_bytes":{},{members}}}"#, value.len()));
            }
            fixture.produce(record).await;
        }
        let (_, notices) = run(&mut fixture.sql, &format!("SELECT v FROM `{topic}`")).await;
        assert_eq!(
            notices.contains("Only some records") && notices.contains(declared),
            is_reported,
            "{topic}: {notices}"
        );
        assert_eq!(run(&mut fixture.sql, &format!("SELECT id FROM `{topic}`")).await.1, "");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_reports_what_a_pipeline_over_an_inferred_stream_has_rejected() {
    if skip_unless_leat("a_query_reports_what_a_pipeline_over_an_inferred_stream_has_rejected") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("inferred", &[r#"{"k":"a","n":1}"#]).await;
    let statements = "CREATE STREAM declared (k STRING, n BIGINT) WITH (kafka_topic='inferred', value_format='JSON');
        CREATE TABLE quiet AS SELECT k, SUM(n) AS total FROM declared GROUP BY k;
        CREATE TABLE totals AS SELECT k, SUM(n) AS total FROM inferred GROUP BY k;";
    assert_eq!(run(&mut fixture.sql, statements).await.1, "");
    assert_eq!(run(&mut fixture.sql, "SELECT * FROM totals").await.1, "");

    fixture.send("inferred", 0, r#"{"k":"a","n":2.5}"#).await;
    for query in ["SELECT * FROM totals", "SELECT MAX(total) FROM totals"] {
        wait_until_async(&format!("{query} reports the record"), async || {
            run(&mut fixture.sql, query).await.1.contains("rejected 1 record: see topic totals-rejected")
        })
        .await;
    }
    assert!(!run(&mut fixture.sql, "SELECT * FROM quiet").await.1.contains("rejected"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_definition_that_hides_a_topic_is_reported() {
    if skip_unless_leat("a_definition_that_hides_a_topic_is_reported") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("secret", &[r#"{"n":1}"#]).await;
    fixture.fill("other", &[r#"{"n":2}"#]).await;
    let sql = &mut fixture.sql;

    for statement in ["CREATE STREAM SECRET (n INT) WITH (kafka_topic='other')", "SELECT * FROM secret"] {
        assert_eq!(run(sql, statement).await.1, "Stream SECRET hides topic secret: its rows come from topic other.");
    }
    let owned = "CREATE STREAM other (n INT) WITH (kafka_topic='other');
        CREATE STREAM copy AS SELECT n FROM other; SELECT * FROM copy";
    assert!(!run(sql, owned).await.1.contains("hides"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_partition_is_named() {
    if skip_unless_leat("an_offline_partition_is_named") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let admin = Admin::builder().bootstrap(cluster.bootstrap()).build().await.expect("an admin");
    admin.create_topic(NewTopic::new("lone").partitions(1).replication_factor(1)).await.expect("a topic");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    send_all(&producer, [ProducerRecord::to("lone").value(r#"{"n":1}"#)]).await;
    producer.close().await;
    let topic = admin.describe_topics(&["lone"]).await.expect("metadata").remove(0).expect("the topic");
    let replica = usize::try_from(topic.partitions[0].replicas[0]).expect("a node id");
    let mut sql = Sql::new(cluster.http_address(replica % 3 + 1));
    wait_until_async("the broker knows the topic", async || sql.execute("DESCRIBE lone").await).await;

    cluster.kill(replica);
    let error = error_of(&mut sql, "DESCRIBE lone").await;
    assert!(error.contains("cannot sample topic lone: partition 0 is offline"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_statements_see_each_change_of_a_topic() {
    if skip_unless_leat("repeated_statements_see_each_change_of_a_topic") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("events", &[r#"{"a":1}"#]).await;
    for _ in 0..2 {
        assert_eq!(describe(&mut fixture.sql, "events").await.0, "a BIGINT");
    }
    fixture.send("events", 0, r#"{"b":true}"#).await;
    assert_eq!(describe(&mut fixture.sql, "events").await.0, "a BIGINT, b BOOLEAN");
    let admin = fixture.admin_client().await;
    admin.delete_records(&[(TopicPartition::new("events", 0), 1)]).await.remove(0).expect("a log start offset");
    assert_eq!(describe(&mut fixture.sql, "events").await.0, "b BOOLEAN");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outlier_neither_retypes_its_column_nor_fails_a_query_of_text() {
    if skip_unless_leat("an_outlier_neither_retypes_its_column_nor_fails_a_query_of_text") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let mut values = vec![r#"{"at":"2024-05-06 12:00:00","n":2}"#; 20];
    values.push(r#"{"at":"never","n":"n/a"}"#);
    fixture.fill("odd", &values).await;
    let sql = &mut fixture.sql;
    for (query, expected) in [
        ("SELECT * FROM odd WHERE n LIKE 'n%'", json!([[null, null]])),
        ("SELECT CAST(n AS STRING), NULLIF(at, '') FROM odd WHERE n = 'n/a'", json!([["n/a", "never"]])),
        ("SELECT COUNT(*) FROM odd WHERE at LIKE '2024-05-06 12%'", json!([[20]])),
        ("SELECT MAX(n), CAST(MAX(n) AS STRING) FROM odd", json!([[2, "2"]])),
        ("SELECT SUM(TRY_CAST(n AS INT)) FROM odd", json!([[40]])),
        ("SELECT COUNT(*) FROM odd WHERE at <> 'never' AND at > '2024-05-05T11:00:00Z'", json!([[20]])),
        ("SELECT COUNT(*) FROM odd WHERE at < '2024-05-06 13:00:00'", json!([[20]])),
    ] {
        let (rows, notices) = run(sql, query).await;
        assert_eq!(rows, expected, "{query}");
        assert!(notices.contains("another type than the rest"), "{query}: {notices}");
    }
    let computation = "SELECT SUM(n) AS total FROM odd WHERE at > '2024-05-06T11:00:00Z'";
    assert_eq!(run(sql, computation).await.0, json!([[40]]));
    let columns = json!([["at", "TIMESTAMP", "Value(0), event time"], ["n", "BIGINT", "Value(1)"]]);
    assert_eq!(run(sql, "DESCRIBE odd").await.0, columns);
    sql.execute("CREATE STREAM declared WITH (kafka_topic='odd', dialect='standard')").await.expect("a stream");
    let (rows, notices) = run(sql, "SELECT MAX(n), COUNT(*) FROM declared").await;
    assert_eq!(rows, json!([[2, 21]]));
    assert!(notices.contains("In 1 record, 'n' has a value of another type"), "{notices}");
    sql.execute(&format!("CREATE MATERIALIZED VIEW total AS {computation}")).await.expect("a view");
    expect_rows(sql, "SELECT * FROM total;", json!([[40]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_column_with_outliers_is_text_wherever_that_is_needed() {
    if skip_unless_leat("a_column_with_outliers_is_text_wherever_that_is_needed") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let mut values = vec![r#"{"id":0,"n":2,"f":0.5,"g":"b","e":[1]}"#; 20];
    values.extend([r#"{"id":1,"n":"n/a","g":"n/a","e":[2,"x"]}"#, r#"{"id":2}"#]);
    fixture.fill("odd", &values).await;
    let groups = "SELECT CAST(n AS STRING) AS t, COUNT(*) FROM odd WHERE id <= $ GROUP BY n ORDER BY 2";
    for (query, expected) in [
        (&*groups.replace('$', "1"), json!([["n/a", 1], ["2", 20]])),
        // The outlier does not speak for the null in its group.
        (&groups.replace('$', "2"), json!([[null, 2], ["2", 20]])),
        ("SELECT UPPER(COALESCE(n, '0')), UPPER(COALESCE(n, f)) FROM odd WHERE id = 2", json!([["0", null]])),
        (
            "SELECT UPPER(CASE WHEN id = 1 THEN n ELSE '0' END) FROM odd WHERE id > 0 ORDER BY id",
            json!([["N/A"], ["0"]]),
        ),
        ("SELECT id FROM odd WHERE n IN (SELECT g FROM odd)", json!([[1]])),
        ("SELECT id FROM odd WHERE n = (SELECT 'n/a')", json!([[1]])),
        ("SELECT id FROM odd WHERE n <> '2' AND n <> ('2')", json!([[1]])),
        ("SELECT id FROM odd WHERE '02' <> n AND n NOT IN ('3', '4')", json!([[1]])),
        ("SELECT id FROM odd WHERE n IS NULL AND CAST(n AS STRING) IS NOT NULL", json!([[1]])),
        ("SELECT COUNT(*) FROM odd WHERE n < (SELECT '10')", json!([[20]])),
        ("SELECT n FROM odd WHERE id = 1 UNION ALL SELECT 'z' ORDER BY 1", json!([["n/a"], ["z"]])),
        ("SELECT CAST(e AS ARRAY<STRING>), ARRAY_JOIN(e, ',') FROM odd WHERE id = 1", json!([[["2", "x"], "2,x"]])),
        ("SELECT STRING_AGG(n, ',') FROM odd WHERE id = 1", json!([["n/a"]])),
    ] {
        assert_eq!(run(&mut fixture.sql, query).await.0, expected, "{query}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outlier_retypes_neither_an_array_nor_an_object() {
    if skip_unless_leat("an_outlier_retypes_neither_an_array_nor_an_object") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let mut values = vec![r#"{"tags":["a","b"],"to":{"zip":7},"in":{"items":[{"n":1}],"id":1}}"#; 20];
    values.push(r#"{"tags":"","to":[],"in":{"items":["none"],"id":2}}"#);
    fixture.fill("odd", &values).await;
    let sql = &mut fixture.sql;
    for (query, expected) in [
        ("SELECT COUNT(*) FROM odd WHERE tags[2] = 'b'", json!([[20]])),
        (r#"SELECT SUM("to"->zip), SUM("in"->items[1]->n), SUM("in"->id) FROM odd"#, json!([[140, 20, 22]])),
        (r#"SELECT tags, CAST("to" AS STRING) FROM odd WHERE tags = ''"#, json!([[null, "[]"]])),
        (r#"SELECT COUNT(*) FROM odd WHERE "in"->items[1] LIKE 'no%'"#, json!([[1]])),
        (r#"SELECT COUNT(*) FROM odd WHERE JSON_VALUE("to", '$.zip') = '7'"#, json!([[20]])),
        (r#"SELECT COUNT(*) FROM odd WHERE "to"->zip LIKE '7%'"#, json!([[20]])),
        (
            "SET 'dialect' = 'postgresql'; SELECT tags || tags FROM odd LIMIT 1; RESET 'dialect'",
            json!([[["a", "b", "a", "b"]]]),
        ),
        ("SELECT DISTINCT FILTER(tags, x => x > 'a') FROM odd WHERE tags LIKE '[%'", json!([[["b"]]])),
    ] {
        assert_eq!(run(sql, query).await.0, expected, "{query}");
    }
    sql.execute(r#"CREATE STREAM copied AS SELECT "to" FROM odd"#).await.expect("a pipeline");
    let query = r#"SELECT SUM("to"->zip) FROM copied WHERE JSON_VALUE("to", '$.zip') = '7';"#;
    expect_rows(sql, query, json!([[140]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_can_be_inserted_into_a_column_with_outliers() {
    if skip_unless_leat("text_can_be_inserted_into_a_column_with_outliers") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let mut values = vec![r#"{"id":0,"n":2,"o":{"x":1,"y":2}}"#; 20];
    values.push(r#"{"id":1,"n":"n/a","o":{"x":"bad","y":2}}"#);
    fixture.fill("odd", &values).await;
    fixture.fill("words", &[r#"{"word":"none"}"#]).await;
    let sql = &mut fixture.sql;
    run(sql, "CREATE STREAM odd WITH (kafka_topic='odd', dialect='standard')").await;
    let notices =
        run(sql, "INSERT INTO odd (id, n, o) VALUES (2, 'abc', STRUCT(x := 'no', y := 3)), (3, 5, NULL)").await.1;
    assert!(notices.contains("'n' is a BIGINT, so text in it is read as null"), "{notices}");
    run(sql, "SET 'dialect' = 'postgresql'; INSERT INTO odd (id, n) VALUES (4, 'pg'), (5, '6'); RESET 'dialect'").await;
    run(sql, "INSERT INTO odd (id, n) SELECT 6, word FROM words").await;
    let expected = json!([
        [2, null, "abc", "no", 3],
        [3, 5, "5", null, null],
        [4, null, "pg", null, null],
        [5, 6, "6", null, null],
        [6, null, "none", null, null]
    ]);
    let query = "SELECT id, n, CAST(n AS STRING), CAST(o->x AS STRING), o->y FROM odd WHERE id > 1 ORDER BY id;";
    expect_rows(sql, query, expected).await;
    let error = sql.execute("INSERT INTO odd (id) VALUES ('abc')").await.expect_err("no outliers").to_string();
    assert!(error.contains("'abc' is neither an integer nor"), "{error}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outlier_does_not_retype_the_column_of_a_table() {
    if skip_unless_leat("an_outlier_does_not_retype_the_column_of_a_table") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM raw (k STRING KEY, v STRING) WITH (kafka_topic='stock', value_format='KAFKA', partitions=2)",
        )
        .await;
    for n in 0..20 {
        let value = if n == 7 { r#"{"n":"n/a"}"# } else { r#"{"n":2}"# };
        fixture.produce(ProducerRecord::to("stock").key(format!("k{n}")).value(value)).await;
    }
    fixture.execute("CREATE TABLE stock WITH (kafka_topic='stock', value_format='JSON')").await;
    for (query, expected) in [
        ("SELECT SUM(n), COUNT(*) FROM stock", json!([[38, 20]])),
        ("SELECT n FROM stock WHERE ROWKEY = 'k7'", json!([[null]])),
        ("SELECT n + 1 FROM stock WHERE ROWKEY = 'k8'", json!([[3]])),
        ("SELECT ROWKEY, CAST(n AS STRING) FROM stock WHERE n LIKE 'n%'", json!([["k7", "n/a"]])),
    ] {
        assert_eq!(run(&mut fixture.sql, query).await.0, expected, "{query}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_statement_gets_the_same_types_of_a_small_topic() {
    if skip_unless_leat("every_statement_gets_the_same_types_of_a_small_topic") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.fill("sales", &[]).await;
    let mut records = sparse_records("sales", 4_000, &[r#""n":1.5,"coupon":"A""#, r#""due":"2020-01-01T00:00:00Z""#]);
    records.insert(0, ProducerRecord::to("sales").value(r#"{"n":3}"#));
    send_all(&fixture.producer, records).await;
    let sql = &mut fixture.sql;
    assert_eq!(run(sql, "SELECT SUM(n) FROM sales").await, (json!([[4.5]]), String::new()));
    assert_eq!(run(sql, "SELECT * FROM sales LIMIT 1").await.0[0].as_array().map(Vec::len), Some(5));
    // The rare time is not the event time.
    let windows = "SELECT SUM(n) FROM (SELECT COUNT(*) AS n FROM sales WINDOW TUMBLING (SIZE 1 DAY) GROUP BY padding)";
    assert_eq!(run(sql, windows).await.0, json!([[4_001]]));
    run(sql, "CREATE VIEW everything AS SELECT * FROM sales").await;
    assert_eq!(run(sql, "SELECT MAX(coupon) FROM everything").await.0, json!([["A"]]));
    // A rare field neither makes the rows too wide for a target, nor becomes the event time of a view.
    let mut records = sparse_records("returns", 4_000, &[r#""refund":1,"due":"2020-01-01T00:00:00Z""#]);
    records.insert(0, ProducerRecord::to("returns").value(r#"{"padding":"","refund":0}"#));
    fixture.fill("returns", &[]).await;
    send_all(&fixture.producer, records).await;
    let script = "CREATE STREAM kept (padding STRING, refund BIGINT) WITH (kafka_topic='kept', partitions=1, dialect='standard');
        INSERT INTO kept SELECT * FROM returns WHERE refund = 1";
    fixture.execute(script).await;
    expect_rows(&fixture.sql, "SELECT refund FROM kept", json!([[1]])).await;
    fixture.execute("CREATE VIEW returned AS SELECT * FROM returns").await;
    assert_eq!(run(&mut fixture.sql, &windows.replace("sales", "returned")).await.0, json!([[4_001]]));
    // Nor does one that is found in search of the type of another.
    let mut records = sparse_records("notes", 4_000, &[r#""note":1,"due":"2020-01-01T00:00:00Z""#]);
    records.insert(0, ProducerRecord::to("notes").value(r#"{"padding":"","note":null}"#));
    fixture.fill("notes", &[]).await;
    send_all(&fixture.producer, records).await;
    fixture.execute("CREATE VIEW noted AS SELECT padding, note, 'due' AS label FROM notes").await;
    for source in ["noted", "notes"] {
        let query = windows.replace("sales", source).replace("COUNT(*)", "COUNT(*) + COUNT(note)");
        assert_eq!(run(&mut fixture.sql, &query).await.0, json!([[4_002]]), "{query}");
    }

    // A record in the sample counts once, so one among a hundred is an outlier.
    let padding = "x".repeat(30_000);
    let values = Vec::from_iter(
        (0..100).map(|n| json!({"n": if n == 0 { json!("n/a") } else { json!(1) }, "padding": padding}).to_string()),
    );
    fixture.fill("wide", &Vec::from_iter(values.iter().map(String::as_str))).await;
    assert_eq!(run(&mut fixture.sql, "SELECT SUM(n) FROM wide").await.0, json!([[99]]));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_number_that_no_common_type_holds_does_not_make_its_column_text() {
    if skip_unless_leat("one_number_that_no_common_type_holds_does_not_make_its_column_text") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let mut values = vec![r#"{"a":0.5,"id":9007199254740993}"#; 20];
    values.push(r#"{"a":9007199254740993,"id":1.5}"#);
    fixture.fill("odd", &values).await;
    let sql = &mut fixture.sql;
    assert_eq!(describe(sql, "odd").await.0, "a DOUBLE, id BIGINT");
    let query = "SELECT CAST(a AS STRING), id, CAST(id AS STRING) FROM odd WHERE a > 1";
    assert_eq!(run(sql, query).await.0, json!([["9007199254740993", null, "1.5"]]));
    let (_, notices) = run(sql, "SELECT COUNT(*) FROM odd WHERE CAST(id AS STRING) = 'n/a'").await;
    assert!(notices.contains("values of `id` have"), "{notices}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_cuts_no_value_to_fit_a_type_that_nobody_has_declared() {
    if skip_unless_leat("an_insert_cuts_no_value_to_fit_a_type_that_nobody_has_declared") {
        return;
    }
    let mut fixture = Fixture::new().await;
    for dialect in ["standard", "postgresql"] {
        fixture.fill(dialect, &[r#"{"price":10,"day":"2024-01-01"}"#]).await;
        let script = format!(
            "SET 'dialect' = '{dialect}';
             INSERT INTO \"{dialect}\" VALUES (19.99, TIMESTAMP '2024-01-02 10:00:00'), (3.0, DATE '2024-01-03');
             RESET 'dialect'; SELECT price, EXTRACT(HOUR FROM \"day\") FROM \"{dialect}\" ORDER BY 1"
        );
        assert_eq!(run(&mut fixture.sql, &script).await.0, json!([[3.0, 0], [10.0, 0], [19.99, 10]]), "{dialect}");
    }
    let sql = &mut fixture.sql;
    run(sql, "CREATE STREAM whole (n INT) WITH (kafka_topic='whole', value_format='JSON', partitions=1)").await;
    assert_eq!(run(sql, "INSERT INTO whole VALUES (1), (2.0)").await.1, "");
    let (_, notices) = run(sql, "INSERT INTO whole VALUES (2.5)").await;
    assert!(notices.contains("a value loses digits"), "{notices}");

    fixture.fill("parts", &[r#"{"sizes":[1],"n":1}"#]).await;
    let sql = &mut fixture.sql;
    let query = "INSERT INTO parts VALUES (ARRAY[1.5], 1); SELECT MAX(sizes[1]) FROM parts";
    assert_eq!(run(sql, query).await.0, json!([[1.5]]));
    // Its pipeline would reject the row.
    run(sql, "CREATE MATERIALIZED VIEW total AS SELECT SUM(n) AS n FROM parts").await;
    let (_, notices) = run(sql, "INSERT INTO parts (n) VALUES (2.25)").await;
    assert!(notices.contains("a value loses digits"), "{notices}");
    expect_rows(sql, "SELECT n FROM total;", json!([[4]])).await;
    fixture.stop();
}
