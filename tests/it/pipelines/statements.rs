//! The statements that new users write first, and the errors for invalid ones.

use futures_util::future::join_all;
use leat_client::{Admin, ConsumerRecord};
use leat_protocol::ErrorCode;
use serde_json::json;

use super::Fixture;
use crate::harness::{Target, skip_unless_leat, wait_until, wait_until_async};
use crate::topics::delete_records;

const PAGE_VIEWS: &str = "CREATE STREAM page_views (
    viewtime BIGINT,
    userid VARCHAR,
    pageid VARCHAR
) WITH (
    kafka_topic='page_views',
    value_format='JSON'
);
CREATE TABLE page_view_counts AS
    SELECT pageid, COUNT(*) AS view_count
    FROM page_views
    WINDOW TUMBLING (SIZE 1 MINUTE)
    GROUP BY pageid
    EMIT CHANGES;";

const ORDERS: &str = "CREATE TABLE orders (
    order_id STRING,
    product STRING,
    amount DOUBLE,
    order_time TIMESTAMP(3),
    WATERMARK FOR order_time AS order_time - INTERVAL '5' SECOND
) WITH (
    'connector' = 'kafka',
    'topic' = 'orders',
    'properties.bootstrap.servers' = 'localhost:9092',
    'properties.group.id' = 'order_consumer',
    'format' = 'json',
    'scan.startup.mode' = 'earliest-offset'
);
SELECT window_start, window_end, product, SUM(amount) as total_amount, COUNT(*) as order_count
FROM TABLE(
    TUMBLE(TABLE orders, DESCRIPTOR(order_time), INTERVAL '1' HOURS)
)
GROUP BY window_start, window_end, product;";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_starts_at_latest_gets_every_record_written_after_its_statement() {
    if skip_unless_leat("a_pipeline_that_starts_at_latest_gets_every_record_written_after_its_statement") {
        return;
    }
    const PARTITIONS: i32 = 16;
    let mut fixture = Fixture::new().await;
    let (source, target) = (super::kafka("numbers", PARTITIONS), super::kafka("inserted", 1));
    fixture.execute(&format!("CREATE TABLE numbers (n INT) {source}; CREATE TABLE inserted (n INT) {target};")).await;
    let statements = [
        ("created", "CREATE STREAM created AS SELECT n FROM numbers START FROM LATEST;"),
        ("inserted", "INSERT INTO inserted SELECT n FROM numbers START FROM LATEST;"),
        ("viewed", "CREATE VIEW viewed AS SELECT n FROM numbers START FROM LATEST;"),
    ];
    for (n, (topic, statement)) in statements.into_iter().enumerate() {
        let value = json!({ "n": n }).to_string();
        fixture.send("numbers", 0, r#"{"n":-1}"#).await;
        fixture.execute(statement).await;
        join_all((0..PARTITIONS).map(|partition| fixture.send("numbers", partition, &value))).await;
        let records = super::read(&fixture.broker.bootstrap(), topic, |all| all.len() >= PARTITIONS as usize).await;
        let values: Vec<_> = records.iter().map(|record| super::text(record.value.as_ref())).collect();
        assert_eq!(values, vec![value; PARTITIONS as usize], "{statement}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_views_are_counted_as_they_come() {
    if skip_unless_leat("page_views_are_counted_as_they_come") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(PAGE_VIEWS).await;
    for (user, page) in [("ann", "home"), ("bob", "home"), ("ann", "cart")] {
        let value = format!(r#"{{"viewtime":1,"userid":"{user}","pageid":"{page}"}}"#);
        fixture.send("page_views", 0, &value).await;
    }
    // The records may fall into one window or straddle the end of a minute; either way all are
    // counted.
    let has_cart = |records: &[ConsumerRecord]| super::fold(records).keys().any(|key| key.contains("cart"));
    let newest = super::fold(&super::read(&fixture.broker.bootstrap(), "page_view_counts", has_cart).await);
    let views: i64 = newest.values().map(|value| value["view_count"].as_i64().expect("a count")).sum();
    let pages: Vec<_> = newest.keys().map(|key| key.contains(r#""pageid":"home""#)).collect();
    assert!(views <= 3 && pages.contains(&true) && pages.contains(&false), "{newest:?}");
    wait_until_async("three views are counted", async || {
        let rows = fixture.rows("SELECT pageid, view_count FROM page_view_counts;").await;
        (rows.iter().map(|row| row[1].as_i64().expect("a count")).sum::<i64>() == 3).then_some(()).ok_or(rows)
    })
    .await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orders_are_summed_by_the_hour_in_flinks_dialect() {
    if skip_unless_leat("orders_are_summed_by_the_hour_in_flinks_dialect") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute("SET 'auto.offset.reset' = 'earliest';").await;
    let orders = [
        ("pen", 1.5, "2026-01-01 10:00:00"),
        ("pen", 2.25, "2026-01-01 10:59:59.999"),
        ("ink", 0.1, "2026-01-01 10:30:00"),
        ("pen", 4.0, "2026-01-01 11:00:00"),
        // Late: its hour ended more than five seconds ago.
        ("ink", 100.0, "2026-01-01 09:59:59"),
        ("ink", 0.2, "2026-01-01 11:10:00"),
    ];
    for (at, (product, amount, time)) in orders.iter().enumerate() {
        let value = format!(r#"{{"order_id":"{at}","product":"{product}","amount":{amount},"order_time":"{time}"}}"#);
        fixture.send("orders", 0, &value).await;
    }
    fixture.sql = fixture.sql.clone().until_end(true);
    let mut rows = fixture.rows(ORDERS).await;
    rows.sort_by_key(|row| row[0].to_string() + &row[2].to_string());
    let hour = |hour: u32| json!(format!("2026-01-01 {hour}:00:00.000"));
    assert_eq!(
        rows,
        [
            vec![hour(10), hour(11), json!("ink"), json!(0.1), json!(1)],
            vec![hour(10), hour(11), json!("pen"), json!(3.75), json!(2)],
            vec![hour(11), hour(12), json!("ink"), json!(0.2), json!(1)],
            vec![hour(11), hour(12), json!("pen"), json!(4.0), json!(1)],
        ]
    );
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_deepest_expressions_fit_the_brokers_stacks() {
    if skip_unless_leat("the_deepest_expressions_fit_the_brokers_stacks") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute("CREATE STREAM s (a BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=1);").await;
    let chain = format!("a{}", " + a".repeat(100));
    for (number, (open, close)) in
        [("ABS(", ")"), ("COALESCE(", ", 2)"), ("CASE WHEN a = 1 THEN ", " END")].iter().enumerate()
    {
        let nested = format!("{}{chain}{}", open.repeat(90), close.repeat(90));
        fixture.execute(&format!("CREATE STREAM deep{number} AS SELECT {nested} AS x FROM s EMIT CHANGES;")).await;
    }
    assert_eq!(fixture.rows("SHOW PIPELINES;").await.len(), 3);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_statement_reports_its_position_and_creates_nothing() {
    if skip_unless_leat("an_invalid_statement_reports_its_position_and_creates_nothing") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute("CREATE STREAM s (a BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=2);").await;
    let error =
        fixture.sql.execute("CREATE STREAM t AS\n  SELECT b FROM s EMIT CHANGES;").await.expect_err("no column b");
    let text = error.to_string();
    assert!(text.contains("line 2") && text.contains('^'), "{text}");
    let error = fixture.sql.execute("CREATE STREAM t (a BIGINT) WITH (kafka_topic='x', value_fromat='JSON');").await;
    assert!(error.expect_err("a misspelt option").to_string().contains("value_format"));
    assert_eq!(fixture.rows("SHOW STREAMS;").await.len(), 1);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_filtered_and_projected_and_malformed_records_go_to_a_side_output() {
    if skip_unless_leat("rows_are_filtered_and_projected_and_malformed_records_go_to_a_side_output") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM readings (device VARCHAR, celsius DOUBLE) WITH (kafka_topic='readings', value_format='JSON');
             CREATE STREAM hot AS SELECT UCASE(device) AS device, celsius * 1.8 + 32 AS fahrenheit
               FROM readings WHERE celsius > 30 EMIT CHANGES;",
        )
        .await;
    for value in [
        r#"{"device":"a","celsius":31.0}"#,
        r#"{"device":"b","celsius":20}"#,
        "not json",
        r#"{"device":"c","celsius":35}"#,
    ] {
        fixture.send("readings", 0, value).await;
    }
    let hot = super::read(&fixture.broker.bootstrap(), "hot", |records| records.len() >= 2).await;
    let values: Vec<String> = hot.iter().map(|record| super::text(record.value.as_ref())).collect();
    assert_eq!(values[1], r#"{"device":"C","fahrenheit":95.0}"#, "{values:?}");
    let rejected = super::read(&fixture.broker.bootstrap(), "hot-rejected", |records| !records.is_empty()).await;
    assert_eq!(super::text(rejected[0].value.as_ref()), "not json");
    assert!(rejected[0].headers.iter().any(|header| &*header.key == "leat.reason"));
    let counts = fixture.rows("DESCRIBE hot EXTENDED;").await;
    let source = counts.iter().find(|row| row[0] == "source").expect("a stage");
    assert_eq!(
        source[5..10],
        [json!(4), json!(2), json!(0), json!(1), json!(1)],
        "rows = applied + late + filtered + rejected"
    );
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_row_after_a_long_idle_period_is_not_rejected_as_future() {
    if skip_unless_leat("the_first_row_after_a_long_idle_period_is_not_rejected_as_future") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM pulses (id VARCHAR) WITH (kafka_topic='pulses', value_format='JSON', future='3 seconds');
             CREATE STREAM beats AS SELECT id FROM pulses EMIT CHANGES;",
        )
        .await;
    fixture.send("pulses", 0, r#"{"id":"a"}"#).await;
    super::read(&fixture.broker.bootstrap(), "beats", |records| !records.is_empty()).await;
    // Sleeps longer than the `future` limit; the time really has to pass.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    fixture.send("pulses", 0, r#"{"id":"b"}"#).await;
    super::read(&fixture.broker.bootstrap(), "beats", |records| records.len() == 2).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_unread_records_and_output_topic_of_a_pipeline_cannot_be_deleted() {
    if skip_unless_leat("the_unread_records_and_output_topic_of_a_pipeline_cannot_be_deleted") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM kept (a BIGINT) WITH (kafka_topic='kept', value_format='JSON', partitions=1);
             CREATE STREAM doubled AS SELECT a * 2 AS b FROM kept EMIT CHANGES;
             INSERT INTO kept (a) VALUES (1), (2);",
        )
        .await;
    super::read(&fixture.broker.bootstrap(), "doubled", |records| records.len() >= 2).await;
    let mut connection = Target::of(&fixture.broker).connect();
    assert_eq!(delete_records(&mut connection, "kept", 2), Ok(2));
    fixture.execute("PAUSE doubled; INSERT INTO kept (a) VALUES (3);").await;
    assert_eq!(delete_records(&mut connection, "kept", 3), Err(ErrorCode::POLICY_VIOLATION));
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    let rejected = admin
        .delete_topics(&["doubled"])
        .await
        .expect("a response")
        .remove(0)
        .expect_err("a pipeline writes to the topic");
    assert_eq!(rejected.code(), Some(ErrorCode::POLICY_VIOLATION));
    fixture.execute("DROP STREAM doubled DELETE TOPIC;").await;
    wait_until("the retention hold is released", || delete_records(&mut connection, "kept", 3) == Ok(3));
    admin.close().await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminate_all_stops_pipelines_that_read_each_other() {
    if skip_unless_leat("terminate_all_stops_pipelines_that_read_each_other") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM words (word VARCHAR) WITH (kafka_topic='words', value_format='JSON', partitions=1);
             CREATE STREAM loud AS SELECT UCASE(word) AS word FROM words EMIT CHANGES;
             CREATE TABLE counted AS SELECT word, COUNT(*) AS n FROM loud GROUP BY word EMIT CHANGES;
             CREATE STREAM again AS SELECT word FROM loud EMIT CHANGES;",
        )
        .await;
    let rejected = fixture.sql.execute("TERMINATE loud;").await.expect_err("two pipelines read it").to_string();
    assert!(rejected.contains("reads loud; drop it first"), "{rejected}");
    let done = fixture.execute("TERMINATE ALL;").await;
    assert_eq!(done, ["again", "counted", "loud"].map(|name| format!("Pipeline {name} is terminated.")));
    assert_eq!(fixture.rows("SHOW PIPELINES;").await, Vec::<Vec<serde_json::Value>>::new());
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_advance_applies_to_an_empty_partition_however_late_a_pipeline_starts() {
    if skip_unless_leat("an_advance_applies_to_an_empty_partition_however_late_a_pipeline_starts") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM ferries (id VARCHAR, at BIGINT) WITH (kafka_topic='ferries', value_format='JSON', partitions=2,
                 timestamp='at', idle='never', future='never');",
        )
        .await;
    fixture.send("ferries", 0, r#"{"id":"a","at":1000}"#).await;
    fixture
        .execute(
            "ADVANCE ferries TO TIMESTAMP '1970-01-02 00:00:00';
             CREATE TABLE crossings AS SELECT id, COUNT(*) AS n FROM ferries
                 WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS) GROUP BY id EMIT FINAL;",
        )
        .await;
    let newest = fixture.latest_values_by_key("crossings", 1).await;
    assert_eq!(newest.values().collect::<Vec<_>>(), [&json!({"n": 1})]);
    fixture.stop();
}
