//! The control frames of a partition without records are bounded.

use std::path::Path;

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use serde_json::json;

use super::killable::KillableBroker;
use super::{expect_rows, read};
use crate::harness::{Cluster, Partition, create_topic, skip_unless_leat, wait_until_async};

const CHECK_OFTEN: &str = "log.retention.check.interval.ms=50";

/// The join needs a barrier in each partition of `events` for each of its cuts.
const VIEWS: &str = "CREATE STREAM events (n INT) WITH (kafka_topic='events', value_format='JSON');
    CREATE MATERIALIZED VIEW sums AS SELECT 1 AS k, SUM(n) AS n FROM events GROUP BY 1;
    CREATE MATERIALIZED VIEW counts AS SELECT 1 AS k, COUNT(*) AS n FROM events GROUP BY 1;
    CREATE MATERIALIZED VIEW joined AS SELECT s.k, s.n AS total, c.n AS n FROM sums s JOIN counts c ON s.k = c.k;";

struct Load {
    producer: Producer,
    sent: i64,
}

impl Load {
    async fn start(bootstrap: &str, sql: &mut Sql) -> Load {
        sql.execute(VIEWS).await.expect("the views");
        Load { producer: Producer::builder().bootstrap(bootstrap).build().await.expect("a producer"), sent: 0 }
    }

    /// Returns the record's offset.
    async fn send(&mut self, partition: i32) -> i64 {
        let record = ProducerRecord::to("events").partition(partition).value(json!({ "n": 2 }).to_string());
        self.sent += 1;
        self.producer.send(record).await.expect("buffer space").await.expect("an acknowledgement").offset
    }

    async fn check(&self, sql: &Sql) {
        expect_rows(sql, "SELECT total, n FROM joined", json!([[2 * self.sent, self.sent]])).await;
    }

    /// Sends to partition 0 until the segment of partition 1 in each directory has shrunk so many times.
    async fn run_until_shrunk(&mut self, sql: &Sql, directories: &[&Path], times: usize) {
        let mut seen = vec![(0, 0); directories.len()];
        wait_until_async("the segments shrink", async || {
            for _ in 0..100 {
                self.send(0).await;
                for (directory, (last_len, count)) in directories.iter().zip(&mut seen) {
                    let len = directory.join("events-1/00000000000000000000.log").metadata().map_or(0, |it| it.len());
                    *count += usize::from(len < std::mem::replace(last_len, len));
                }
            }
            seen.iter().all(|(_, count)| *count >= times)
        })
        .await;
        self.check(sql).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_partition_drops_old_control_frames_on_every_replica() {
    if skip_unless_leat("an_empty_partition_drops_old_control_frames_on_every_replica") {
        return;
    }
    let mut cluster = Cluster::start(3, &[CHECK_OFTEN]);
    cluster.cli(1, "topic create events --partitions 2 --config segment.bytes=4096").ok();
    let mut sql = Sql::new(cluster.http_address(1));
    let (mut load, [one, two, three]) =
        (Load::start(&cluster.bootstrap(), &mut sql).await, [1, 2, 3].map(|node| cluster.directory(node)));
    load.run_until_shrunk(&sql, &[&one, &two, &three], 1).await;
    // It misses entries that the others drop, and so needs a snapshot.
    cluster.kill(3);
    load.run_until_shrunk(&sql, &[&one, &two], 2).await;
    cluster.restart(3);
    load.run_until_shrunk(&sql, &[&three], 1).await;
    cluster.kill_nodes(&[1, 2, 3]);
    cluster.restart_all();
    let mut sql = Sql::new(cluster.http_address(3));
    sql.execute("CREATE MATERIALIZED VIEW later AS SELECT COUNT(*) AS n FROM events").await.expect("a view");
    assert_eq!(load.send(1).await, 0);
    load.check(&sql).await;
    expect_rows(&sql, "SELECT n FROM later", json!([[load.sent]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_that_cannot_shrink_gets_an_empty_batch_before_it_is_full() {
    if skip_unless_leat("a_segment_that_cannot_shrink_gets_an_empty_batch_before_it_is_full") {
        return;
    }
    let mut broker = KillableBroker::start(&[CHECK_OFTEN]).await;
    broker.kill_with_env("UNROLLABLE_BYTES_MAX", "3000");
    create_topic(&mut broker.connect(), "events", 1, &[]);
    broker
        .sql
        .execute("CREATE STREAM s (n INT) WITH (kafka_topic='events', value_format='JSON')")
        .await
        .expect("a stream");
    let mut partition = Partition { topic: "events".to_owned(), connection: broker.connect() };
    // Each pipeline leaves its start entry.
    wait_until_async("an offset is taken", async || {
        let script =
            "CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) AS n FROM s; SELECT * FROM v; DROP MATERIALIZED VIEW v";
        broker.sql.execute(script).await.expect("a view");
        partition.list_offset(-1).offset == 1
    })
    .await;
    let script = "CREATE MATERIALIZED VIEW w AS SELECT COUNT(*) AS n FROM s; INSERT INTO s VALUES (1)";
    broker.sql.execute(script).await.expect("a row");
    expect_rows(&broker.sql, "SELECT n FROM w", json!([[1]])).await;
    let records = read(&broker.bootstrap, "events", |records| !records.is_empty()).await;
    assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset)), [1]);
    broker.stop().await;
}
