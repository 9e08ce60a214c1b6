//! The workload of three brokers before and while they are killed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use leat_client::sql::Sql;
use leat_client::{
    Admin, ConsumerRecord, Delivery, IsolationLevel, NewTopic, Producer, ProducerRecord, TopicPartition,
};
use leat_tests::wait::wait_until_async;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::contents::{self, Endpoints};
use crate::harness::Cluster;

pub(super) const SETTINGS: [&str; 3] =
    ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "leat.pipeline.base.bytes=4096"];

/// Each record's value is its offset.
pub(super) const COUNTED_TOPIC: &str = "counted";
/// Transaction n writes n to both partitions; every third is aborted.
pub(super) const PAIRS_TOPIC: &str = "pairs";
const PARTITIONS: i32 = 3;

const ACKNOWLEDGED_PREFIX: &str = "acknowledged ";

/// 2013-01-01T10:00:00Z.
const BASE_TIMESTAMP_MS: i64 = 1_357_034_400_000;
const VISITS: i64 = 300;

const PIPELINES: &str = "
CREATE STREAM visits (page STRING KEY, seconds BIGINT, at BIGINT)
  WITH (kafka_topic='visits', value_format='JSON', partitions=3, timestamp='at', idle='never', future='never');
CREATE TABLE minutes AS SELECT page, COUNT(*) AS n, SUM(seconds) AS total FROM visits
  WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 10 SECONDS) GROUP BY page EMIT FINAL;";

/// The statements run on the stored pipeline.
pub(super) fn follow_up_sql() -> String {
    format!("{}\nADVANCE visits TO TIMESTAMP '2033-01-01 00:00:00';", visits(VISITS..VISITS + 30))
}

fn visits(rows: std::ops::Range<i64>) -> String {
    let row =
        |row: i64| format!("('/{}', {}, {})", row % 5, row % 40, BASE_TIMESTAMP_MS + row * 1000 - row * 7_919 % 9_000);
    let rows: Vec<String> = rows.map(row).collect();
    format!("INSERT INTO visits (page, seconds, at) VALUES {};", rows.join(", "))
}

/// Filters the lines to the data that is guaranteed to exist: for partitions under load at the
/// kill, only the acknowledged records. The `acknowledged PARTITION OFFSET` lines of
/// `transcript_lines` give the limits.
pub(super) fn acknowledged(transcript_lines: &[String], lines: Vec<String>) -> Vec<String> {
    let limit_lines: Vec<String> =
        transcript_lines.iter().filter(|line| line.starts_with(ACKNOWLEDGED_PREFIX)).cloned().collect();
    let ends: BTreeMap<&str, i64> = limit_lines
        .iter()
        .map(|line| {
            let (partition, end) =
                line[ACKNOWLEDGED_PREFIX.len()..].split_once(' ').expect("a partition and an offset");
            (partition, end.parse().expect("an offset"))
        })
        .collect();
    let is_certain = |line: &String| {
        let mut words = line.split(' ');
        match (words.next().and_then(|first| ends.get(first)), words.next().map(str::parse::<i64>)) {
            (Some(end), Some(Ok(offset))) => offset < *end,
            (Some(_), _) => false,
            // Skip the transaction that was in progress.
            (None, _) => !line.starts_with("transaction "),
        }
    };
    let certain: Vec<String> = lines.into_iter().filter(is_certain).collect();
    [limit_lines, certain].concat()
}

/// Checks that unacknowledged records are either intact or absent.
pub(super) async fn check(endpoints: &Endpoints) {
    for partition in 0..PARTITIONS {
        let partition = [TopicPartition::new(COUNTED_TOPIC, partition)];
        for record in contents::consume(endpoints, &partition, IsolationLevel::ReadUncommitted).await {
            assert_eq!(number(&record), record.offset, "{}", partition[0]);
        }
    }
    let mut numbers_by_partition = Vec::new();
    for partition in 0..2 {
        let partition = [TopicPartition::new(PAIRS_TOPIC, partition)];
        let committed = contents::consume(endpoints, &partition, IsolationLevel::ReadCommitted).await;
        numbers_by_partition.push(committed.iter().map(number).collect::<Vec<_>>());
    }
    assert!(
        numbers_by_partition[0] == numbers_by_partition[1],
        "a transaction is in one partition only: {numbers_by_partition:?}"
    );
    let expected = (0..).filter(|number| number % 3 != 2).take(numbers_by_partition[0].len());
    assert!(numbers_by_partition[0].iter().copied().eq(expected), "{numbers_by_partition:?}");
}

fn number(record: &ConsumerRecord) -> i64 {
    let value = record.value.as_deref().expect("a value");
    std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).expect("a number")
}

/// Kills all three brokers under write load. Returns the offset up to which each partition was
/// acknowledged.
pub(super) async fn kill_under_load(cluster: &mut Cluster) -> Vec<String> {
    let admin = Admin::builder().bootstrap(cluster.bootstrap()).build().await.expect("an admin");
    for (name, partitions) in [(COUNTED_TOPIC, PARTITIONS), (PAIRS_TOPIC, 2)] {
        let topic = NewTopic::new(name).partitions(partitions).config("retention.ms", "-1");
        admin.create_topic(topic.config("segment.bytes", "16384")).await.expect("a topic");
    }
    admin.close().await;
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(PIPELINES).await.expect("a pipeline");
    let mut loads = JoinSet::new();
    let mut acknowledged = Vec::new();
    for partition in 0..PARTITIONS {
        let acknowledged_offset = Arc::new(AtomicI64::new(0));
        loads.spawn(count(cluster.bootstrap(), partition, acknowledged_offset.clone()));
        acknowledged.push((format!("{COUNTED_TOPIC}-{partition}"), acknowledged_offset));
    }
    let acknowledged_offset = Arc::new(AtomicI64::new(0));
    loads.spawn(produce_pairs(cluster.bootstrap(), acknowledged_offset.clone()));
    acknowledged.extend((0..2).map(|partition| (format!("{PAIRS_TOPIC}-{partition}"), acknowledged_offset.clone())));
    for from in (0..VISITS).step_by(20) {
        sql.execute(&visits(from..from + 20)).await.expect("rows");
    }
    wait_until_async("every partition has acknowledged records", async || {
        acknowledged.iter().all(|(_, offset)| offset.load(Ordering::Relaxed) >= 20)
    })
    .await;
    (1..=3).for_each(|node| cluster.kill(node));
    loads.shutdown().await;
    let to_line = |(partition, acknowledged_offset): (String, Arc<AtomicI64>)| {
        format!("{ACKNOWLEDGED_PREFIX}{partition} {}", acknowledged_offset.load(Ordering::Relaxed))
    };
    acknowledged.into_iter().map(to_line).collect()
}

async fn count(bootstrap: String, partition: i32, acknowledged: Arc<AtomicI64>) {
    let producer = Producer::builder().bootstrap(bootstrap).build().await.expect("a producer");
    let (delivery_sender, mut deliveries) = mpsc::channel::<Delivery>(100);
    let track_acks = async {
        while let Some(delivery) = deliveries.recv().await {
            let Ok(metadata) = delivery.await else { return };
            acknowledged.store(metadata.offset + 1, Ordering::Relaxed);
        }
    };
    let sending = async {
        for number in 0.. {
            let record = ProducerRecord::to(COUNTED_TOPIC).partition(partition).timestamp(BASE_TIMESTAMP_MS + number);
            let delivery = producer.send(record.value(number.to_string())).await.expect("buffer space");
            if delivery_sender.send(delivery).await.is_err() {
                return;
            }
            // Paces the load, which keeps the archive small.
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::join!(track_acks, sending);
}

async fn produce_pairs(bootstrap: String, acknowledged: Arc<AtomicI64>) {
    let producer = Producer::builder().bootstrap(bootstrap).transactional_id("pairs".to_owned());
    let producer = producer.set("transaction.timeout.ms", "10000").expect("a property").build().await;
    let producer = producer.expect("a producer");
    for number in 0.. {
        producer.begin_transaction().expect("a transaction");
        for partition in 0..2 {
            let record = ProducerRecord::to(PAIRS_TOPIC).partition(partition).timestamp(BASE_TIMESTAMP_MS + number);
            drop(producer.send(record.value(number.to_string())).await.expect("buffer space"));
        }
        let ended = match number % 3 {
            2 => producer.abort_transaction().await,
            _ => producer.commit_transaction().await,
        };
        if ended.is_err() {
            return;
        }
        // Each transaction takes two offsets: a record and its marker.
        acknowledged.store(2 * (number + 1), Ordering::Relaxed);
    }
}
