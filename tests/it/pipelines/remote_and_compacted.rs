//! Statements work on compacted topics, and on partitions that other nodes lead.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_client::sql::{Event, Sql};
use leat_client::{Admin, ConfigOperation, ConfigResource, ConsumerRecord, NewTopic, Producer, ProducerRecord};
use serde_json::json;

use super::{Fixture, read};
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_reads_what_compaction_has_left() {
    if skip_unless_leat("a_query_reads_what_compaction_has_left") {
        return;
    }
    let mut fixture = Fixture::with(&[("log.cleaner.backoff.ms", "20")]).await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    // Every record gets a separate segment, and all but the last can be compacted.
    let topic = NewTopic::new("prices")
        .partitions(1)
        .config("cleanup.policy", "compact")
        .config("segment.ms", "1")
        .config("min.cleanable.dirty.ratio", "0.01");
    admin.create_topic(topic).await.expect("a topic");
    for n in 0..40 {
        let record = ProducerRecord::to("prices").key(format!("{}", n % 3)).value(format!(r#"{{"price":{n}}}"#));
        fixture.producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
    let count = async || {
        let all = read(&fixture.broker.bootstrap(), "prices", |records| records.iter().any(|r| r.offset == 39)).await;
        all.len()
    };
    wait_until_async("the topic is compacted", async || count().await <= 6).await;
    fixture.sql = fixture.sql.clone().until_end(true);
    let rows = fixture
        .rows(
            "SET 'auto.offset.reset' = 'earliest';
             CREATE STREAM prices (price BIGINT) WITH (kafka_topic='prices', value_format='JSON');
             SELECT price FROM prices EMIT CHANGES;",
        )
        .await;
    let newest: Vec<_> = rows.iter().rev().take(3).rev().cloned().collect();
    assert_eq!(newest, [[json!(37)], [json!(38)], [json!(39)]]);
    assert!(rows.len() <= 6, "{rows:?}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_inserted_through_any_node() {
    if skip_unless_leat("rows_are_inserted_through_any_node") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute("CREATE STREAM s (k VARCHAR KEY, n BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=6);")
        .await
        .expect("a stream");
    for node in 1..=3 {
        let mut sql = Sql::new(cluster.http_address(node));
        let rows: Vec<_> = (0..10).map(|row| format!("('{node}-{row}', {row})")).collect();
        let insert = format!("INSERT INTO s (k, n) VALUES {};", rows.join(", "));
        // A node may not know the new stream yet, or the leaders of all its partitions. A failed
        // attempt may then have written some rows.
        wait_until_async("the rows are inserted", async || sql.execute(&insert).await).await;
    }
    let keys = |records: &[ConsumerRecord]| -> BTreeSet<_> {
        records.iter().map(|record| super::text(record.key.as_ref())).collect()
    };
    let records = read(&cluster.bootstrap(), "s", |records| keys(records).len() >= 30).await;
    assert_eq!(keys(&records).len(), 30);
    assert!(records.iter().map(|record| record.partition).collect::<BTreeSet<_>>().len() > 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_continues_after_compaction_overtakes_it() {
    if skip_unless_leat("a_query_continues_after_compaction_overtakes_it") {
        return;
    }
    // The result is far larger than the buffers between the query and its reader: a socket alone may
    // hold 32 MiB. The log has a tenth of its size, because compaction is slow on a busy machine.
    const ROWS: usize = 1200;
    let mut fixture = Fixture::with(&[("log.cleaner.backoff.ms", "20")]).await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    let topic = NewTopic::new("notes")
        .partitions(1)
        .config("cleanup.policy", "compact")
        .config("segment.bytes", "200000")
        .config("min.cleanable.dirty.ratio", "0.01")
        // No compaction until the query has started.
        .config("min.compaction.lag.ms", "1000000");
    admin.create_topic(topic).await.expect("a topic");
    let text = "x".repeat(10_000);
    for n in 0..ROWS {
        let value = json!({ "n": n, "text": text }).to_string();
        fixture
            .producer
            .send(ProducerRecord::to("notes").key("k").value(value))
            .await
            .expect("buffer space")
            .await
            .expect("it");
    }
    fixture
        .execute("CREATE STREAM notes (n BIGINT, text VARCHAR) WITH (kafka_topic='notes', value_format='JSON');")
        .await;
    let query = "SELECT n, CONCAT(text, text, text, text, text, text, text, text, text, text) FROM notes
        EMIT CHANGES START FROM EARLIEST;";
    let mut sql = fixture.sql.clone();
    let mut events = sql.run(query).await.expect("a query");
    let mut next_number = async || loop {
        if let Event::Row(row) = events.next().await.expect("an event").expect("the query is still running") {
            return row[0].as_u64().expect("a number");
        }
    };
    assert_eq!(next_number().await, 0);
    let no_compaction_lag = [("min.compaction.lag.ms".into(), ConfigOperation::Set("0".into()))];
    admin
        .incremental_alter_configs(&ConfigResource::topic("notes"), &no_compaction_lag, false)
        .await
        .expect("a setting");
    let count = async || {
        read(&fixture.broker.bootstrap(), "notes", |all| all.iter().any(|it| it.offset == ROWS as i64 - 1)).await.len()
    };
    wait_until_async("the topic is compacted", async || count().await <= 50).await;
    let (mut rows_seen, mut last) = (1, 0);
    while last < ROWS as u64 - 1 {
        let n = next_number().await;
        assert!(n > last, "{n} after {last}");
        (rows_seen, last) = (rows_seen + 1, n);
    }
    assert!(rows_seen < ROWS, "compaction overtook the query");
    drop(events);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_all_stages_wherever_they_run() {
    if skip_unless_leat("every_node_reports_all_stages_wherever_they_run") {
        return;
    }
    const PARTITIONS: u64 = 6;
    let cluster = Cluster::start(3, &[]);
    Sql::new(cluster.http_address(1))
        .execute(
            "CREATE STREAM s (n BIGINT) WITH (kafka_topic='s', value_format='JSON', partitions=6);
             CREATE TABLE t WITH (partitions=1) AS SELECT n, COUNT(*) AS c FROM s GROUP BY n EMIT CHANGES;",
        )
        .await
        .expect("a pipeline");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let mut last_offset = 0;
    for partition in (0..PARTITIONS as i32).chain(0..PARTITIONS as i32) {
        let record = ProducerRecord::to("s").partition(partition).value(format!(r#"{{"n":{partition}}}"#));
        last_offset = producer.send(record).await.expect("buffer space").await.expect("an acknowledgement").offset;
    }
    for node in 1..=3 {
        let mut sql = Sql::new(cluster.http_address(node));
        for partition in 0..PARTITIONS {
            let query = format!("SELECT c FROM t WHERE n = {partition} AT LEAST OFFSET {partition}:{last_offset};");
            assert_eq!(Fixture::rows_of(&mut sql, &query).await, [[json!(2)]], "by node {node}");
        }
        let stages = Fixture::rows_of(&mut sql, "DESCRIBE t EXTENDED;").await;
        let sources: Vec<_> = stages.iter().filter(|row| row[0] == "source").map(|row| &row[1]).collect();
        assert_eq!(sources, (0..PARTITIONS).map(|n| json!(n)).collect::<Vec<_>>().iter().collect::<Vec<_>>());
        let applied = "SELECT applied FROM t$counts WHERE stage = 'source';";
        assert_eq!(Fixture::rows_of(&mut sql, applied).await, vec![[json!(2)]; PARTITIONS as usize], "by node {node}");
    }
}
