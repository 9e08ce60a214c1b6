//! Careless statements stay within the broker's memory and disk, and within their topic's limits.

use std::io::Write as _;
use std::net::TcpStream;

use leat_client::sql::Sql;
use leat_client::{Admin, ConfigOperation, ConfigResource, NewTopic, Producer, ProducerRecord, ResourceKind};
use leat_tests::tier::pick;
use serde_json::json;

use super::{Fixture, expect_rows, read, text};
use crate::harness::{Cluster, Partition, create_topic, skip_unless_leat, wait_until_async};

const MEMORY_BYTES: u64 = 256 << 20;

const STREAM: &str = "CREATE STREAM s (k INT, v STRING) WITH (kafka_topic='s', value_format='JSON', partitions=1);";

/// A broker with [`MEMORY_BYTES`], and these keys in the stream `s`.
async fn small_broker(keys: impl Iterator<Item = usize>) -> (Cluster, Sql) {
    let cluster = Cluster::standalone()
        .set(&[format!("leat.memory.bytes={MEMORY_BYTES}")])
        .set(&["leat.pipeline.cpu.share=1"])
        .start();
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&format!("{STREAM} {}", insert(keys))).await.expect("a stream");
    (cluster, sql)
}

fn insert(keys: impl Iterator<Item = usize>) -> String {
    format!("INSERT INTO s VALUES {};", keys.map(|k| format!("({k}, '{k:010}')")).collect::<Vec<_>>().join(","))
}

/// Only anonymous memory counts, because a container reclaims the pages of files.
fn assert_within_memory(cluster: &Cluster) {
    let bytes = cluster.peak_anonymous_bytes(1);
    assert!(bytes < MEMORY_BYTES, "{} MiB", bytes >> 20);
}

async fn wait_for_reason(sql: &mut Sql, pipeline: &str, reason: &str) {
    wait_until_async(&format!("{pipeline} reports {reason}"), async || {
        let rows = Fixture::rows_of(sql, "SHOW PIPELINES;").await;
        let row = format!("{:?}", rows.iter().find(|row| row[0] == pipeline));
        if row.contains(reason) { Ok(()) } else { Err(row) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_huge_value_stops_its_statement_and_never_becomes_a_result() {
    if skip_unless_leat("a_huge_value_stops_its_statement_and_never_becomes_a_result") {
        return;
    }
    let (cluster, mut sql) = small_broker(1..2).await;
    let megabyte = "REPEAT(v, 100000)";
    let huge = format!("TRANSFORM(GENERATE_SERIES(1, 1000), x => {megabyte})");
    let expressions = [
        huge.clone(),
        huge.replace("(v,", "('0123456789',"),
        format!("ARRAY_JOIN(SPLIT(REPEAT('a,', 1000), ','), {megabyte})"),
        "REGEXP_REPLACE(REPEAT(v, 2000), '.+', REPEAT('$0', 50000))".to_owned(),
        Vec::from_iter((0..pick(20, 500)).map(|column| format!("{megabyte} AS c{column}"))).join(","),
    ];
    for expression in expressions {
        let result = sql.clone().until_end(true).execute(&format!("SELECT {expression} FROM s;")).await;
        let error = result.expect_err("too large").to_string();
        assert!(error.contains("memory"), "{expression:.100}: {error:.300}");
    }
    let constant = format!("SELECT {};", huge.replace("(v,", "('0123456789',"));
    assert!(sql.execute(&constant).await.expect_err("too large").to_string().contains("memory"));
    let rows = format!("INSERT INTO s (k) VALUES (1){};", ",(1)".repeat(250_000));
    assert!(sql.execute(&rows).await.expect_err("too large").to_string().contains("leat.memory.bytes"));
    // ksqlDB's functions turn errors into null.
    let create = format!("CREATE STREAM huge AS SELECT ARRAY_LENGTH({huge}) AS n FROM s;");
    sql.execute(&format!("{create} CREATE STREAM small AS SELECT k FROM s;")).await.expect("pipelines");
    wait_for_reason(&mut sql, "huge", "leat.memory.bytes").await;
    expect_rows(&sql, "SELECT k FROM small;", json!([[1]])).await;
    expect_rows(&sql, "SELECT n FROM huge;", json!([])).await;
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_aggregations_spill_and_all_finish() {
    if skip_unless_leat("concurrent_aggregations_spill_and_all_finish") {
        return;
    }
    // Each group has 30 kB.
    let groups = pick(400, 1_000);
    let (cluster, sql) = small_broker(0..groups).await;
    let query = "SELECT COUNT(m) FROM (SELECT k, MAX(REPEAT(v, 3000)) AS m FROM s GROUP BY k) AS g;";
    let start = |_| {
        let mut sql = sql.clone();
        tokio::spawn(async move { Fixture::rows_of(&mut sql, query).await })
    };
    for query in Vec::from_iter((0..pick(3, 50)).map(start)) {
        assert_eq!(query.await.expect("a result"), [[json!(groups)]]);
    }
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_scans_read_ahead_within_the_memory_and_skip_aborted_rows() {
    if skip_unless_leat("concurrent_scans_read_ahead_within_the_memory_and_skip_aborted_rows") {
        return;
    }
    let (cluster, sql) = small_broker(0..1).await;
    let builder = Producer::builder().bootstrap(cluster.bootstrap()).transactional_id("s".to_owned());
    let (producer, padding) = (builder.build().await.expect("a producer"), "p".repeat(20_000));
    // Each transaction has 2 MB, so it spans several reads. Keys are read, but not parsed.
    for k in 1..=6 {
        producer.begin_transaction().expect("a transaction");
        let record = ProducerRecord::to("s").key(padding.clone()).value(json!({ "k": k, "v": "v" }).to_string());
        for _ in 0..100 {
            drop(producer.send(record.clone()).await.expect("buffer space"));
        }
        producer.flush().await;
        let end = if k % 3 == 2 { producer.abort_transaction().await } else { producer.commit_transaction().await };
        end.expect("EndTxn succeeds");
    }
    let (query, expected) = ("SELECT COUNT(*), SUM(k), COUNT(DISTINCT v) FROM s;", json!([[401, 1_400, 2]]));
    expect_rows(&sql, query, expected.clone()).await;
    let start = |_| {
        let mut sql = sql.clone();
        tokio::spawn(async move { Fixture::rows_of(&mut sql, query).await })
    };
    for query in Vec::from_iter((0..pick(30, 100)).map(start)) {
        assert_eq!(json!(query.await.expect("a result")), expected);
    }
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_that_outgrows_the_memory_fails_its_query() {
    if skip_unless_leat("a_list_that_outgrows_the_memory_fails_its_query") {
        return;
    }
    let (cluster, mut sql) = small_broker(0..1_000).await;
    let queries = ["SELECT COLLECT_LIST(REPEAT(v, 100000)) FROM s;", "SELECT GENERATE_SERIES(k, 1000000) FROM s;"];
    for query in queries {
        let error = sql.execute(query).await.expect_err("too large");
        assert!(error.to_string().contains("leat.memory.bytes"), "{error}");
    }
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linear_stage_stops_before_its_snapshot_exhausts_the_memory() {
    if skip_unless_leat("a_linear_stage_stops_before_its_snapshot_exhausts_the_memory") {
        return;
    }
    let (cluster, mut sql) = small_broker(0..1).await;
    let create =
        "DEFINE released_plans = 'true'; SET 'rules'='2'; CREATE STREAM latest AS SELECT REPEAT(v, 10000) AS v,
                  COUNT(*) OVER (PARTITION BY k ORDER BY ROWTIME GRACE PERIOD 1 DAY) AS n FROM s;";
    sql.execute(create).await.expect("a pipeline");
    for first in (0..pick(800, 3_000)).step_by(50) {
        sql.execute(&insert(first..first + 50)).await.expect("records");
    }
    wait_for_reason(&mut sql, "latest", "UPGRADE").await;
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_do_not_read_give_up_their_memory() {
    if skip_unless_leat("clients_that_do_not_read_give_up_their_memory") {
        return;
    }
    let (cluster, mut sql) = small_broker(0..100).await;
    let query = "SELECT REPEAT(v, 100000) AS a, REPEAT(v, 99999) AS b FROM s";
    let connect = |_| {
        let mut client = TcpStream::connect(cluster.http_address(1)).expect("a connection");
        write!(client, "POST /v1/sql HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{query}", query.len())
            .expect("a request");
        client
    };
    let _clients = Vec::from_iter((0..pick(10, 150)).map(connect));
    wait_until_async("a query is stopped", async || cluster.log(1).contains("was not reading its results")).await;
    // While 150 equal queries are still computing, the broker may cancel any, also one whose client reads.
    wait_until_async("at most ten are left", async || Fixture::rows_of(&mut sql, "SHOW QUERIES").await.len() <= 10)
        .await;
    assert_eq!(Fixture::rows_of(&mut sql, &format!("{query} LIMIT 2")).await.len(), 2);
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_over_a_long_frame_stop_a_linear_stage_within_its_batch() {
    if skip_unless_leat("lists_over_a_long_frame_stop_a_linear_stage_within_its_batch") {
        return;
    }
    let (cluster, mut sql) = small_broker(0..300).await;
    let create = "DEFINE released_plans = 'true'; SET 'rules'='2'; CREATE STREAM lists AS SELECT
                  COLLECT_LIST(REPEAT(v, 2000)) OVER (ORDER BY ROWTIME ROWS 900 PRECEDING GRACE PERIOD 0 SECONDS) AS l FROM s;";
    sql.execute(create).await.expect("a pipeline");
    let later = format!("INSERT INTO s (ROWTIME, k) VALUES ({}, 0);", jiff::Timestamp::now().as_millisecond() + 60_000);
    sql.execute(&later).await.expect("a row that advances the watermark");
    wait_for_reason(&mut sql, "lists", "leat.memory.bytes").await;
    assert_within_memory(&cluster);
}

/// The disk that fills up is that of a broker which does not run the stage.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn pipelines_leave_the_last_disk_space_of_a_replica_to_producers() {
    if skip_unless_leat("pipelines_leave_the_last_disk_space_of_a_replica_to_producers") {
        return;
    }
    let settings = ["log.segment.bytes=1048576", "leat.disk.low.percent=25"];
    let cluster = Cluster::builder(3).disks("64m").set(&settings).start();
    let mut sql = Sql::new(cluster.http_address(1));
    let create = "CREATE STREAM wide AS SELECT k, REPEAT(v, 10000) AS v FROM s;";
    sql.execute(&format!("{STREAM} {create} {}", insert(0..1))).await.expect("a pipeline");
    expect_rows(&sql, "SELECT k FROM wide;", json!([[0]])).await;
    let follower = crate::cluster::leader(&cluster.bootstrap(), "s", 0, None).await % 3 + 1;
    cluster.disk(follower).fill(15 << 20);
    // The leader learns of the filler with a heartbeat.
    let mut count = 1;
    wait_until_async("the pipeline stalls", async || {
        sql.execute("INSERT INTO s VALUES (0, '');").await.expect("a record");
        count += 1;
        let rows = Fixture::rows_of(&mut sql, "SHOW PIPELINES;").await;
        format!("{rows:?}").contains(&format!("the disk is full on broker {follower}"))
    })
    .await;
    sql.execute(&insert(0..10)).await.expect("records");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let delivery = producer.send(ProducerRecord::to("s").value(r#"{"k":0}"#)).await.expect("buffer space");
    delivery.await.expect("producers can write");
    wait_for_reason(&mut sql, "wide", "leat.disk.low.percent").await;
    cluster.disk(follower).remove_filler();
    let results = read(&cluster.bootstrap(), "wide", |records| records.len() > count + 10).await;
    assert_eq!(results.len(), count + 11);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn spills_and_results_stop_before_the_disk_is_full() {
    if skip_unless_leat("spills_and_results_stop_before_the_disk_is_full") {
        return;
    }
    let settings = ["log.segment.bytes=1048576", "leat.pipeline.memory.bytes=262144", "leat.disk.low.percent=80"];
    let cluster = Cluster::standalone().disks("32m").set(&settings).start();
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&format!("{STREAM} {}", insert(0..1_000))).await.expect("a stream");
    let error = sql.execute("SELECT k, REPEAT(v, 10000) AS w FROM s ORDER BY k;").await.expect_err("no space");
    assert!(error.to_string().contains("leat.disk.low.percent"), "{error}");
    sql.execute("CREATE STREAM wide AS SELECT REPEAT(v, 10000) AS v FROM s;").await.expect("a pipeline");
    wait_for_reason(&mut sql, "wide", "leat.disk.low.percent").await;
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let delivery = producer.send(ProducerRecord::to("s").value("x".repeat(500_000))).await.expect("buffer space");
    delivery.await.expect("producers can write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_beyond_max_message_bytes_is_rejected() {
    if skip_unless_leat("a_result_beyond_max_message_bytes_is_rejected") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let bootstrap = fixture.broker.bootstrap();
    let admin = Admin::builder().bootstrap(&bootstrap).build().await.expect("an admin");
    admin.create_topic(NewTopic::new("lists").config("max.message.bytes", "2000")).await.expect("a topic");
    let create = "CREATE TABLE lists AS SELECT k, COLLECT_LIST(v) AS l FROM s GROUP BY k;";
    fixture.execute(&format!("{STREAM} {} {create}", insert([1; 500].into_iter().chain([2])))).await;
    let rejected = read(&bootstrap, "lists-rejected", |records| !records.is_empty()).await;
    assert!(format!("{:?}", rejected[0].headers).contains("max.message.bytes=2000"), "{:?}", rejected[0]);
    assert!(text(rejected[0].value.as_ref()).len() < 2_000);
    expect_rows(&fixture.sql, "SELECT k FROM lists;", json!([[2]])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_dated_in_the_future_expires() {
    if skip_unless_leat("a_result_dated_in_the_future_expires") {
        return;
    }
    let mut fixture = Fixture::with(&[("log.retention.check.interval.ms", "100")]).await;
    let script = "CREATE STREAM s (t BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=1, timestamp='t');
                  CREATE STREAM copy AS SELECT * FROM s;";
    fixture.execute(script).await;
    fixture.send("s", 0, r#"{"t":4070908800000}"#).await;
    expect_rows(&fixture.sql, "SELECT t FROM copy;", json!([[4_070_908_800_000_i64]])).await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    let topic = ConfigResource { kind: ResourceKind::Topic, name: "copy".into() };
    let retention = [("retention.ms".into(), ConfigOperation::Set("100".into()))];
    admin.incremental_alter_configs(&topic, &retention, false).await.expect("a retention");
    expect_rows(&fixture.sql, "SELECT t FROM copy;", json!([])).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_fits_only_when_compressed_is_copied() {
    if skip_unless_leat("a_record_that_fits_only_when_compressed_is_copied") {
        return;
    }
    let mut fixture = Fixture::with(&[("message.max.bytes", "20000")]).await;
    let bootstrap = fixture.broker.bootstrap();
    let create = "CREATE STREAM copy AS SELECT * FROM s; CREATE STREAM grown AS SELECT REPEAT(v, 2) AS v FROM s;";
    fixture.execute(&format!("{STREAM} {create}")).await;
    let producer = Producer::builder().bootstrap(&bootstrap).set("compression.type", "gzip").expect("a setting");
    let producer = producer.build().await.expect("a producer");
    let record = ProducerRecord::to("s").value(json!({ "k": 1, "v": "x".repeat(50_000) }).to_string());
    producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    producer.close().await;
    expect_rows(&fixture.sql, "SELECT LEN(v) FROM copy;", json!([[50_000]])).await;
    read(&bootstrap, "grown-rejected", |records| !records.is_empty()).await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn a_hold_that_fills_the_disk_is_revoked_after_a_warning_if_that_frees_space() {
    if skip_unless_leat("a_hold_that_fills_the_disk_is_revoked_after_a_warning_if_that_frees_space") {
        return;
    }
    let settings = ["log.segment.bytes=1048576", "leat.disk.low.percent=25", "log.retention.check.interval.ms=100"];
    let mut cluster = Cluster::standalone().disks("64m").set(&settings).start();
    let (mut sql, topics) = (Sql::new(cluster.http_address(1)), ["orders", "clicks"]);
    for topic in topics {
        create_topic(&mut cluster.connect(1), topic, 1, &[("retention.ms", "100")]);
        let create = format!(
            "CREATE STREAM {topic} (k INT) WITH (kafka_topic='{topic}', value_format='JSON');
             CREATE STREAM {topic}_copy AS SELECT k FROM {topic};"
        );
        sql.execute(&create).await.expect("a pipeline");
    }
    sql.execute("CREATE STREAM twin AS SELECT k FROM orders; PAUSE twin;").await.expect("a paused pipeline");
    super::restrictions::set(&cluster.bootstrap(), "", "leat.sql.enable", "false").await;
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).set("compression.type", "none");
    let producer = producer.expect("a setting").build().await.expect("a producer");
    for topic in topics {
        wait_for_reason(&mut sql, &format!("{topic}_copy"), "SQL is off").await;
        for _ in 0..20 {
            let delivery = producer.send(ProducerRecord::to(topic).value("x".repeat(500_000))).await;
            delivery.expect("buffer space").await.expect("an acknowledgement");
        }
    }
    producer.close().await;
    cluster.disk(1).fill(6 << 20);
    wait_for_reason(&mut sql, "clicks_copy", "about to stop for good").await;
    let state = super::states::expect_state(&mut sql, "orders_copy", "stopped: SQL is off").await;
    assert!(!state.contains("for good"), "the paused pipeline keeps the same records: {state}");

    cluster.kill(1);
    let mut command = cluster.command(1);
    cluster.launch_command(1, command.env("HOLD_STOP_TIMEOUT_MS", "200"));
    cluster.wait_until_serving();
    let mut sql = Sql::new(cluster.http_address(1));
    wait_for_reason(&mut sql, "clicks_copy", "drop the pipeline and create it again").await;
    let log_start =
        |topic: &str| Partition { topic: topic.to_owned(), connection: cluster.connect(1) }.list_offset(-2).offset;
    wait_until_async("only the clicks expire", async || [log_start("orders"), log_start("clicks")] == [0, 20]).await;
    super::states::expect_state(&mut sql, "orders_copy", "stopped: SQL is off").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_pipelines_all_finish() {
    if skip_unless_leat("concurrent_pipelines_all_finish") {
        return;
    }
    // Each group has 30 kB.
    let (count, groups) = (pick(3, 40), 100);
    let (cluster, mut sql) = small_broker(0..groups).await;
    for number in 0..count {
        let create = format!("CREATE TABLE t{number} AS SELECT k, LEN(MAX(REPEAT(v, 3000))) AS n FROM s GROUP BY k;");
        sql.execute(&create).await.expect("a pipeline");
    }
    for number in 0..count {
        expect_rows(&sql, &format!("SELECT COUNT(n) FROM t{number};"), json!([[groups]])).await;
    }
    assert_within_memory(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merged_records_leave_the_disk_long_before_a_segment_is_full() {
    if skip_unless_leat("merged_records_leave_the_disk_long_before_a_segment_is_full") {
        return;
    }
    let mut fixture = Fixture::with(&[("leat.pipeline.base.bytes", "4096")]).await;
    fixture.execute(&format!("{STREAM} CREATE TABLE t AS SELECT k, COUNT(*) AS n FROM s GROUP BY k;")).await;
    let first_segment = fixture.directory.path().join("t-partials-0/00000000000000000000.log");
    let step = format!("SET 'wait' = '60 s'; {} SELECT n FROM t WHERE k = 0;", insert(0..100));
    fixture.execute(&step).await;
    assert!(first_segment.exists());
    wait_until_async("the first segment is deleted", async || {
        fixture.execute(&step).await;
        !first_segment.exists()
    })
    .await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_plans_stay_within_memory() {
    if skip_unless_leat("large_plans_stay_within_memory") {
        return;
    }
    let (cluster, mut sql) = small_broker(1..2).await;
    let branches =
        Vec::from_iter((1..100).rev().map(|it| format!(r"WHEN REGEXP(v, '^[\pL\pN]{{3,16}}{it}$') THEN {it}")));
    let patterns =
        format!("CREATE STREAM p AS SELECT CASE {} END AS n FROM s START FROM EARLIEST;", branches.join(" "));
    sql.execute(&patterns).await.expect("a pipeline");
    expect_rows(&sql, "SELECT MAX(n) FROM p;", json!([[1]])).await;
    assert!(cluster.peak_anonymous_bytes(1) < MEMORY_BYTES / 2);

    let list = Vec::from_iter((100_000..110_000).map(|it| it.to_string())).join(", ");
    sql.execute("CREATE VIEW small AS SELECT k FROM s;").await.expect("a view");
    let views = (0..10).map(|it| format!("CREATE VIEW v{it} AS SELECT k FROM s WHERE k IN ({list});"));
    for view in views {
        if let Err(error) = sql.execute(&view).await {
            assert!(error.to_string().contains("the stored statements take"), "{error}");
            for growth in [
                "CREATE OR REPLACE VIEW small AS SELECT k FROM s WHERE k > 0;",
                "CREATE OR REPLACE STREAM p AS SELECT 1 AS n FROM s;",
                "CREATE FUNCTION twice(x INT) RETURNS INT RETURN 2 * x;",
            ] {
                let error = sql.execute(growth).await.expect_err(growth);
                assert!(error.to_string().contains("the stored statements take"), "{error}");
            }
            sql.execute(&format!("CREATE OR REPLACE VIEW v0 AS SELECT k FROM s; {view}")).await.expect("freed memory");
            return assert_within_memory(&cluster);
        }
    }
    panic!("no view was refused");
}
