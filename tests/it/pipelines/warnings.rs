//! Overflows, ambiguous messages, stale rows and windows that stay open come with a notice.

use leat_client::ProducerRecord;
use serde_json::json;

use super::killable::KillableBroker;
use super::{Fixture, expect_rows};
use crate::harness::{Registry, skip_unless_leat, wait_until_async};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overflow_keeps_its_result_and_gets_a_warning() {
    if skip_unless_leat("an_overflow_keeps_its_result_and_gets_a_warning") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let select = "SELECT k, MIN(i * 2) AS m, SUM(b) AS total FROM s GROUP BY k";
    let script = format!(
        "CREATE STREAM s (k STRING KEY, i INT, b BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=1);
         CREATE TABLE graph AS {select};
         DEFINE released_plans = 'true'; SET 'rules' = '2'; CREATE TABLE linear AS {select}; UNSET 'rules';
         INSERT INTO s VALUES ('a', 1, 1); SELECT m FROM graph; SELECT m FROM linear;"
    );
    let before = fixture.execute(&script).await.concat();
    assert!(!before.contains("overflowed"), "{before}");
    fixture.execute("INSERT INTO s VALUES ('a', 2000000000, 9223372036854775807);").await;
    for query in ["SELECT m, total FROM graph", "SELECT m, total FROM linear", "SELECT MIN(i * 2), SUM(b) FROM s"] {
        expect_rows(&fixture.sql, query, json!([[-294_967_296, null]])).await;
        wait_until_async("both warnings", async || {
            let text = fixture.execute(query).await.concat();
            (text.contains("wrapped around") && text.contains("became null")).then_some(()).ok_or(text)
        })
        .await;
    }
    let script =
        "CREATE TABLE t (k STRING PRIMARY KEY, i INT) WITH (kafka_topic='t', value_format='JSON', partitions=1);
                  INSERT INTO t VALUES ('a', 2000000000), ('b', 1);";
    fixture.execute(script).await;
    for (key, wraps) in [("a", true), ("b", false)] {
        let text = fixture.execute(&format!("SELECT i * 2 FROM t WHERE k = '{key}'")).await.concat();
        assert_eq!(text.contains("wrapped around"), wraps, "{text}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_that_leaves_stale_rows_gets_a_notice() {
    if skip_unless_leat("a_replacement_that_leaves_stale_rows_gets_a_notice") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let script =
        "CREATE TABLE t (k STRING PRIMARY KEY, i INT) WITH (kafka_topic='t', value_format='JSON', partitions=1);
         CREATE STREAM s (i INT) WITH (kafka_topic='s', value_format='JSON', partitions=1);
         CREATE TABLE kept AS SELECT k, i FROM t WHERE i > 0; CREATE STREAM copy AS SELECT i FROM s WHERE i > 0;
         CREATE TABLE counts AS SELECT i, COUNT(*) AS n FROM s GROUP BY i HAVING COUNT(*) > 0;
         INSERT INTO t VALUES ('a', 1);";
    fixture.execute(script).await;
    expect_rows(&fixture.sql, "SELECT i FROM kept", json!([[1]])).await;
    for (statement, is_stale) in [
        ("STREAM copy AS SELECT i FROM s WHERE i > 2", false),
        ("TABLE kept AS SELECT k, i FROM t WHERE i > 0", false),
        ("TABLE kept AS SELECT k, i FROM t WHERE i > 2", true),
        ("TABLE kept AS SELECT k, i * 2 AS i FROM t WHERE i > 2", true),
        ("TABLE counts AS SELECT i, COUNT(*) AS n FROM s GROUP BY i HAVING COUNT(*) > 2", true),
    ] {
        let text = fixture.execute(&format!("CREATE OR REPLACE {statement}")).await.concat();
        assert_eq!(text.contains("not recomputed"), is_stale, "{statement}: {text}");
        assert!(!text.contains("Reading starts") && !text.contains("twice"), "{statement}: {text}");
    }
    let text = fixture.execute("CREATE OR REPLACE STREAM copy AS SELECT i FROM s START FROM EARLIEST").await.concat();
    assert!(text.contains("keeps the results of the replaced pipeline"), "{text}");
    expect_rows(&fixture.sql, "SELECT i FROM kept", json!([[1]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_will_keep_its_windows_open_gets_a_notice() {
    if skip_unless_leat("a_reader_that_will_keep_its_windows_open_gets_a_notice") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let windows = "SELECT k, COUNT(*) AS n FROM copy WINDOW TUMBLING (SIZE 10 SECONDS) GROUP BY k EMIT FINAL";
    let script = format!(
        "CREATE STREAM events (k STRING) WITH (kafka_topic='events', value_format='JSON', partitions=1);
         CREATE STREAM copy AS SELECT * FROM events; CREATE TABLE of_one AS {windows};
         INSERT INTO copy SELECT * FROM events; CREATE STREAM untimed AS SELECT * FROM copy;"
    );
    let text = fixture.execute(&script).await.concat();
    assert!(!text.contains("stay open"), "{text}");
    let text = fixture.execute(&format!("CREATE TABLE of_two AS {windows}")).await.concat();
    assert!(text.contains("Topic copy has several writers"), "{text}");
    let query = windows.replace("FINAL", "CHANGES LIMIT 1");
    let text = fixture.execute(&format!("INSERT INTO events VALUES ('a'); {query}")).await.concat();
    assert!(text.contains("Topic copy has several writers"), "{text}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ambiguous_protobuf_message_gets_a_warning_from_its_readers() {
    if skip_unless_leat("an_ambiguous_protobuf_message_gets_a_warning_from_its_readers") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let schema = r#"syntax = "proto3";
        message B { map<string, int32> m = 1; message X { int32 x = 1; } message Y { int32 y = 1; } }"#;
    let id = Registry::at(fixture.broker.http_addresses()[0]).register("p-value", "PROTOBUF", schema);
    let script = "CREATE STREAM p (y INT) WITH (kafka_topic='p', value_format='PROTOBUF', partitions=1);
                  CREATE STREAM copy WITH (value_format='JSON') AS SELECT y FROM p;";
    fixture.execute(script).await;
    // The message indexes are [0, 1].
    fixture.produce(ProducerRecord::to("p").value([&[0], &id.to_be_bytes()[..], &[4, 0, 2, 8, 7]].concat())).await;
    for script in ["SELECT y FROM p;", "DESCRIBE copy;", "PRINT 'p' FROM BEGINNING LIMIT 1;"] {
        wait_until_async(script, async || fixture.execute(script).await.concat().contains("nested beside a map")).await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overflow_warning_survives_a_restart() {
    if skip_unless_leat("an_overflow_warning_survives_a_restart") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    // The padding causes a snapshot, so the restart does not replay the overflow.
    let script = format!(
        "CREATE STREAM s (i INT, padding STRING) WITH (kafka_topic='s', value_format='JSON', partitions=1);
         CREATE STREAM doubled AS SELECT i * 2 AS m FROM s; INSERT INTO s VALUES (2000000000, '{}');
         SELECT m FROM doubled; INSERT INTO s VALUES (1, ''); SELECT m FROM doubled;",
        "x".repeat(30_000)
    );
    broker.sql.execute(&script).await.expect("the statements succeed");
    broker.restart(|_| ());
    wait_until_async("the warning", async || {
        broker.sql.execute("DESCRIBE doubled").await.is_ok_and(|lines| lines.concat().contains("wrapped around"))
    })
    .await;
    broker.stop().await;
}
