//! The workload of a standalone broker whose directory is archived: a sample of everything that it
//! stores.

use std::time::Duration;

use leat_client::sql::Sql;
use leat_client::{
    Admin, CommittedOffset, Compression, ConfigOperation, ConfigResource, Consumer, Header, NewTopic, Producer,
    ProducerRecord, ResourceKind, TopicPartition,
};
use leat_protocol::ErrorCode;
use leat_tests::wait::wait_until_async;

use crate::harness::{Partition, Target, TransactionalProducer};

/// Internal topics have few partitions, pipelines snapshot their state often, and topics are
/// compacted immediately.
pub(super) const SETTINGS: [&str; 6] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "leat.pipeline.base.bytes=4096",
    "log.cleaner.backoff.ms=50",
    "group.initial.rebalance.delay.ms=0",
    "transaction.max.timeout.ms=900000",
];

/// Long enough that nothing expires, whenever a test opens the archive.
const CENTURY_MS: &str = "3153600000000";

/// 2013-01-01T10:00:00Z.
const BASE_TIMESTAMP_MS: i64 = 1_357_034_400_000;

const SALES: i64 = 200;
const ITEMS: [&str; 12] =
    ["vase", "lamp", "rug", "pen", "cup", "bowl", "plate", "fork", "spoon", "knife", "chair", "clock"];

const SOURCES: &str = "
CREATE STREAM sales (item STRING KEY, price BIGINT, at BIGINT)
  WITH (kafka_topic='sales', value_format='JSON', partitions=2, timestamp='at', idle='never', future='never');
CREATE TABLE sellers (item STRING PRIMARY KEY, name STRING) WITH (kafka_topic='sellers', value_format='JSON', partitions=2);
INSERT INTO sellers (item, name) VALUES ('vase', 'ann'), ('lamp', 'bob'), ('rug', 'ann');";

const PIPELINES: &str = "
CREATE TABLE minutes AS SELECT item, COUNT(*) AS n, SUM(price) AS total FROM sales
  WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 10 SECONDS) GROUP BY item EMIT FINAL;
CREATE TABLE hours AS SELECT item, SUM(total) AS total, MAX(n) AS busiest FROM minutes
  WINDOW TUMBLING (SIZE 1 HOUR, GRACE PERIOD 0 SECONDS) GROUP BY item EMIT FINAL;
CREATE TABLE live AS SELECT item, COUNT(*) AS n, MIN(price) AS least FROM sales
  WINDOW HOPPING (SIZE 1 MINUTE, ADVANCE BY 30 SECONDS, GRACE PERIOD 10 SECONDS) GROUP BY item EMIT CHANGES;
CREATE TABLE visits AS SELECT item, COUNT(*) AS n, MAX(price) AS most FROM sales
  WINDOW SESSION (13 SECONDS, GRACE PERIOD 10 SECONDS) GROUP BY item EMIT FINAL;
CREATE STREAM means AS SELECT item, price,
  AVG(price) OVER (PARTITION BY item ORDER BY ROWTIME ROWS BETWEEN 2 PRECEDING AND CURRENT ROW GRACE PERIOD 10 SECONDS) AS mean FROM sales;
CREATE STREAM sold AS SELECT s.item, s.price, t.name FROM sales s LEFT JOIN sellers t ON s.item = t.item;
CREATE TABLE earned AS SELECT t.name, SUM(s.price) AS total FROM sales s JOIN sellers t ON s.item = t.item GROUP BY t.name EMIT CHANGES;
CREATE TABLE totals AS SELECT item, SUM(price) AS total FROM sales GROUP BY item EMIT CHANGES;
CREATE TABLE paused AS SELECT item, MIN(price) AS least FROM sales GROUP BY item EMIT CHANGES;";

/// The statements run on the stored pipelines: rows for open windows, a pipeline from the
/// savepoint, and a watermark that closes every window.
pub(super) fn follow_up_sql() -> String {
    format!(
        "RESUME paused;
CREATE TABLE again AS SELECT item, COUNT(*) AS n, SUM(price) AS total FROM sales
  WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 10 SECONDS) GROUP BY item EMIT FINAL START FROM SAVEPOINT 'monday';
{}
ADVANCE sales TO TIMESTAMP '2033-01-01 00:00:00';",
        sales(SALES..SALES + 60)
    )
}

/// Out-of-order rows, within the grace period.
fn sales(rows: std::ops::Range<i64>) -> String {
    let row = |row: i64| {
        let item = ITEMS[usize::try_from(row * 5 % 12).expect("small")];
        format!("('{item}', {}, {})", row % 90, BASE_TIMESTAMP_MS + row * 1000 - row * 7_919 % 9_000)
    };
    let rows: Vec<String> = rows.map(row).collect();
    format!("INSERT INTO sales (item, price, at) VALUES {};", rows.join(", "))
}

/// Writes everything except transactions.
pub(super) async fn fill(bootstrap: &str, http: &str) {
    let admin = Admin::builder().bootstrap(bootstrap).build().await.expect("an admin");
    let all_brokers = ConfigResource { kind: ResourceKind::Broker, name: "".into() };
    let no_retention = [("log.retention.ms".into(), ConfigOperation::Set("-1".into()))];
    admin.incremental_alter_configs(&all_brokers, &no_retention, false).await.expect("a default of all brokers");
    fill_codec_partitions(&admin, bootstrap).await;
    fill_trimmed_topic(&admin, bootstrap).await;
    fill_compacted_topics(&admin, bootstrap).await;
    groups(&admin, bootstrap).await;
    pipelines(bootstrap, http).await;
    admin.close().await;
}

async fn producer(bootstrap: &str, codec: Compression) -> Producer {
    let producer = Producer::builder().bootstrap(bootstrap).compression(codec);
    producer.build().await.expect("a producer")
}

async fn send(producer: &Producer, records: impl Iterator<Item = ProducerRecord>) {
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(producer.send(record).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
}

/// Null and empty keys and values, headers, a long value, and out-of-order timestamps.
fn sample(partition: i32, number: i64) -> ProducerRecord {
    let time_skew_ms = match number % 10 {
        2 => 3_000,
        7 => -4_500,
        _ => 0,
    };
    let record =
        ProducerRecord::to("codecs").partition(partition).timestamp(BASE_TIMESTAMP_MS + number * 1000 + time_skew_ms);
    let record = match number {
        _ if number % 7 == 0 => record,
        _ if number % 11 == 0 => record.key(""),
        _ => record.key(format!("key-{number}")),
    };
    let record = match number {
        _ if number % 14 == 3 => record,
        _ if number % 17 == 0 => record.value(""),
        _ if number % 50 == 49 => record.value("long ".repeat(1000)),
        _ => record.value(format!("value {partition} {number}")),
    };
    match number % 3 {
        0 => record,
        1 => record.header("h", format!("{number}")),
        _ => {
            let mut record = record.header("a", "1").header("a", "2").header("empty", "");
            record.headers.push(Header { key: "null".into(), value: None });
            record
        }
    }
}

/// A partition for each codec, in several segments.
async fn fill_codec_partitions(admin: &Admin, bootstrap: &str) {
    let topic = NewTopic::new("codecs").partitions(5).config("segment.bytes", "2048");
    let topic = topic.config("index.interval.bytes", "256").config("retention.ms", CENTURY_MS);
    admin.create_topic(topic).await.expect("a topic");
    for (partition, codec) in (0..).zip(Compression::ALL) {
        let producer = producer(bootstrap, codec).await;
        for from in (0..100).step_by(10) {
            send(&producer, (from..from + 10).map(|number| sample(partition, number))).await;
        }
        producer.close().await;
    }
}

/// Three partitions: one whose log start is inside a batch, one that was emptied, and one that was
/// emptied and written to again.
async fn fill_trimmed_topic(admin: &Admin, bootstrap: &str) {
    let topic = NewTopic::new("deleted").partitions(3).config("segment.bytes", "1024").config("retention.ms", "-1");
    admin.create_topic(topic).await.expect("a topic");
    let producer = producer(bootstrap, Compression::None).await;
    let record = |partition, number: i64| {
        let record = ProducerRecord::to("deleted").partition(partition).value(format!("{number}"));
        record.timestamp(BASE_TIMESTAMP_MS + number)
    };
    for from in (0..60).step_by(10) {
        send(&producer, (0..3).flat_map(|p| (from..from + 10).map(move |number| record(p, number)))).await;
    }
    let delete_before =
        [(0, 37), (1, -1), (2, -1)].map(|(number, before)| (TopicPartition::new("deleted", number), before));
    assert!(admin.delete_records(&delete_before).await.iter().all(Result::is_ok));
    send(&producer, (60..70).map(|number| record(2, number))).await;
    producer.close().await;
}

/// Compacted topics, in which some keys end with a tombstone.
async fn fill_compacted_topics(admin: &Admin, bootstrap: &str) {
    let producer = producer(bootstrap, Compression::Lz4).await;
    for (name, policy) in [("latest", "compact"), ("latest-for-a-century", "compact,delete")] {
        let topic = NewTopic::new(name).config("cleanup.policy", policy).config("retention.ms", CENTURY_MS);
        let topic = topic.config("segment.ms", "1").config("min.cleanable.dirty.ratio", "0.01");
        admin.create_topic(topic.config("delete.retention.ms", CENTURY_MS)).await.expect("a topic");
        for round in 0..12 {
            let record = |key: i64| {
                let record = ProducerRecord::to(name).key(format!("{key}")).timestamp(BASE_TIMESTAMP_MS + round * 1000);
                if (round + key) % 5 == 0 { record } else { record.value(format!("round {round}")) }
            };
            send(&producer, (0..10).filter(|key| (key * round) % 3 != 1).map(record)).await;
        }
    }
    producer.close().await;
}

/// Two groups: one with only offsets, and one with a disconnected static member.
async fn groups(admin: &Admin, bootstrap: &str) {
    let committed =
        |offset, leader_epoch, metadata: &str| CommittedOffset { offset, leader_epoch, metadata: metadata.into() };
    let offsets = [
        (TopicPartition::new("codecs", 0), committed(42, Some(1), "half way")),
        (TopicPartition::new("codecs", 3), committed(7, None, "")),
        (TopicPartition::new("deleted", 0), committed(50, None, "ünicode")),
    ];
    let results = admin.alter_group_offsets("report", &offsets).await.expect("a response");
    results.into_iter().for_each(|result| result.expect("an offset"));

    let consumer = Consumer::builder().bootstrap(bootstrap).group_id("members".to_owned());
    let settings = [
        ("group.instance.id", "one"),
        ("session.timeout.ms", "1800000"),
        ("auto.offset.reset", "earliest"),
        ("enable.auto.commit", "false"),
    ];
    let consumer = settings.iter().fold(consumer, |builder, (key, value)| builder.set(key, value).expect("a property"));
    let consumer = consumer.build().await.expect("a consumer");
    consumer.subscribe(&["deleted"]).await.expect("a subscription");
    wait_until_async("the member has partitions", async || {
        consumer.poll(Duration::from_millis(50)).await.expect("records");
        !consumer.assignment().is_empty()
    })
    .await;
    consumer.commit().await.expect("offsets");
    // A static member stays in its group.
    consumer.close().await;
}

async fn pipelines(bootstrap: &str, http: &str) {
    let mut sql = Sql::new(http);
    let mut execute =
        async |text: &str| drop(sql.execute(text).await.unwrap_or_else(|error| panic!("{error}: {text}")));
    execute(SOURCES).await;
    execute(PIPELINES).await;
    for from in (0..SALES).step_by(20) {
        if from == SALES / 2 {
            execute("SAVEPOINT minutes 'monday'; PAUSE paused;").await;
        }
        execute(&sales(from..from + 20)).await;
    }
    // One row is late, and one cannot be parsed.
    execute(&format!("INSERT INTO sales (item, price, at) VALUES ('vase', 1, {BASE_TIMESTAMP_MS});")).await;
    let unreadable = ProducerRecord::to("sales").partition(0).key("vase").value("no JSON").timestamp(BASE_TIMESTAMP_MS);
    let producer = producer(bootstrap, Compression::None).await;
    send(&producer, [unreadable].into_iter()).await;
    producer.close().await;
}

/// Committed and aborted transactions with group offsets, and one that stays open for ten seconds.
pub(super) fn transactions(target: &Target) {
    let mut moved = Partition { topic: "moved".to_owned(), connection: target.connect() };
    let created = crate::harness::create_topic(&mut moved.connection, "moved", 1, &[]);
    assert_eq!(created.error_code, ErrorCode::NONE);
    let mut coordinator = target.connect();
    crate::harness::find_coordinator(&mut coordinator, "movers");
    let mut producer = TransactionalProducer::of(target, "mill");
    for (number, committed) in [true, false, true, true, false].into_iter().enumerate() {
        producer.send(&mut moved, &[&format!("{number} a"), &format!("{number} b")]);
        let offset = i64::try_from(number).expect("small") * 10;
        assert_eq!(producer.commit_offset(&mut coordinator, "movers", "codecs", offset), ErrorCode::NONE);
        assert_eq!(producer.end_txn(committed), ErrorCode::NONE);
    }
    let mut open = TransactionalProducer::uninitialized(target, "open");
    open.timeout_ms = 10_000;
    assert_eq!(open.init(), ErrorCode::NONE);
    open.send(&mut moved, &["never committed"]);
    assert_eq!(open.commit_offset(&mut coordinator, "movers", "codecs", 99), ErrorCode::NONE);
}
