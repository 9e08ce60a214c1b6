//! A join whose state is on disk emits each match exactly once: through restarts, failovers,
//! savepoints and a full disk.

use std::ops::Range;

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use serde_json::Value as Json;

use super::killable::KillableBroker;
use super::{Fixture, read};
use crate::cluster::leader;
use crate::harness::{Cluster, TIMEOUT, skip_unless_leat, wait_until, wait_until_async};

/// Each order has a note of this size, so a snapshot of all orders has several parts.
const NOTE_BYTES: usize = 16 << 10;
const ORDERS: i64 = 256;
const LITTLE_MEMORY: &str = "leat.pipeline.memory.bytes=262144";

const JOIN: &str =
    "SELECT o.id, CHAR_LENGTH(CONCAT(o.note, p.note)) AS size FROM orders o JOIN payments p ON o.id = p.id";

fn table(name: &str, columns: &str) -> String {
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector'='kafka', 'topic'='{name}', 'format'='json', 'partitions'='2');"
    )
}

async fn create_join(sql: &mut Sql) {
    let inputs = ["orders", "payments"].map(|name| table(name, "id BIGINT, note STRING")).concat();
    let statements = format!("{inputs} {} INSERT INTO paid {JOIN};", table("paid", "id BIGINT, size INT"));
    sql.execute(&statements).await.expect("a pipeline");
}

async fn send(producer: &Producer, topic: &'static str, ids: Range<i64>) {
    let note = "n".repeat(if topic == "orders" { NOTE_BYTES } else { 1 });
    let mut deliveries = Vec::new();
    for id in ids {
        let record = ProducerRecord::to(topic).value(format!(r#"{{"id":{id},"note":"{note}"}}"#));
        deliveries.push(producer.send(record.partition((id % 2) as i32)).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
}

/// Waits for the matches of `ids`, and checks that the topic has each of them once, and no other.
async fn assert_matched(bootstrap: &str, topic: &str, ids: Range<i64>) {
    let records = read(bootstrap, topic, |records| records.len() >= ids.clone().count()).await;
    let values = records.iter().map(|record| serde_json::from_slice(record.value.as_ref().expect("a value")));
    let values: Vec<Json> = values.collect::<Result<_, _>>().expect("JSON");
    assert!(values.iter().all(|value| value["size"] == NOTE_BYTES + 1), "{values:?}");
    let mut actual: Vec<i64> = values.iter().filter_map(|value| value["id"].as_i64()).collect();
    actual.sort_unstable();
    assert_eq!(actual, Vec::from_iter(ids));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_on_disk_resumes_after_kill_9_and_from_a_savepoint() {
    if skip_unless_leat("a_join_on_disk_resumes_after_kill_9_and_from_a_savepoint") {
        return;
    }
    let mut broker = KillableBroker::start(&[LITTLE_MEMORY]).await;
    create_join(&mut broker.sql).await;
    send(&broker.producer, "orders", 0..ORDERS / 2).await;
    broker.kill();
    send(&broker.producer, "orders", ORDERS / 2..ORDERS).await;
    send(&broker.producer, "payments", 0..ORDERS / 4).await;
    broker.sql.execute("SAVEPOINT INSERT_paid_1 'quarter';").await.expect("a savepoint");
    send(&broker.producer, "payments", ORDERS / 4..ORDERS / 2).await;
    broker.kill();
    let again = format!(
        "{} INSERT INTO again {JOIN} START FROM SAVEPOINT 'quarter'; DROP SAVEPOINT 'quarter';",
        table("again", "id BIGINT, size INT")
    );
    broker.sql.execute(&again).await.expect("a pipeline that starts from the savepoint");
    broker.kill();
    send(&broker.producer, "payments", ORDERS / 2..ORDERS).await;
    assert_matched(&broker.bootstrap, "paid", 0..ORDERS).await;
    assert_matched(&broker.bootstrap, "again", ORDERS / 4..ORDERS).await;
    broker.stop().await;
}

/// An open transaction keeps one source partition from reaching its barrier.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_an_unfinished_savepoint_releases_the_rows_after_its_barriers() {
    if skip_unless_leat("dropping_an_unfinished_savepoint_releases_the_rows_after_its_barriers") {
        return;
    }
    let mut fixture = Fixture::new().await;
    create_join(&mut fixture.sql).await;
    let bootstrap = fixture.broker.bootstrap();
    let blocker = Producer::builder().bootstrap(&bootstrap).transactional_id("blocker".to_owned());
    let blocker = blocker.transaction_timeout(2 * TIMEOUT).build().await.expect("a producer");
    for topic in ["orders", "payments"] {
        send(&fixture.producer, topic, 0..2).await;
    }
    assert_matched(&bootstrap, "paid", 0..2).await;
    blocker.begin_transaction().expect("a transaction");
    send(&blocker, "orders", 101..102).await;
    let mut sql = fixture.sql.clone();
    let savepoint = tokio::spawn(async move { sql.execute("SAVEPOINT INSERT_paid_1 'stuck';").await });
    wait_until_async("the savepoint has started", async || !fixture.rows("SHOW SAVEPOINTS;").await.is_empty()).await;
    // The other three source partitions save their parts when they pass their barriers on.
    read(&bootstrap, "paid-savepoint-stuck", |records| records.len() >= 3).await;
    for topic in ["orders", "payments"] {
        send(&fixture.producer, topic, 2..3).await;
    }
    fixture.execute("DROP SAVEPOINT 'stuck';").await;
    assert_matched(&bootstrap, "paid", 0..3).await;
    savepoint.await.expect("a task").expect_err("the savepoint was dropped");
    blocker.close().await;
    fixture.stop();
}

/// With `LEAT_JOIN_STATE_MIB=5120`, this runs with that much state and the default settings. Each
/// broker then needs five times as much disk space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_on_disk_fails_over_within_a_gigabyte_of_memory() {
    if skip_unless_leat("a_join_on_disk_fails_over_within_a_gigabyte_of_memory") {
        return;
    }
    let state_mib = std::env::var("LEAT_JOIN_STATE_MIB").ok().map(|mib| mib.parse::<i64>().expect("a number"));
    let (orders, settings) = match state_mib {
        Some(mib) => ((mib << 20) / NOTE_BYTES as i64, &[][..]),
        None => (ORDERS, &[LITTLE_MEMORY, "leat.pipeline.base.bytes=100000"][..]),
    };
    let mut cluster = Cluster::start(3, settings);
    create_join(&mut Sql::new(cluster.http_address(1))).await;
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let assert_small =
        |cluster: &Cluster| (1..=3).for_each(|node| assert!(cluster.peak_resident_bytes(node) < 1_000_000_000));
    let step = orders / 4;
    for round in 0..4 {
        // Waiting for each chunk keeps the backlog, and so each wait, short.
        for first in (round * step..(round + 1) * step).step_by(4096) {
            let end = (first + 4096).min((round + 1) * step);
            send(&producer, "orders", first..end).await;
            send(&producer, "payments", first / 2..end / 2).await;
            assert_matched(&cluster.bootstrap(), "paid", 0..end / 2).await;
        }
        assert_small(&cluster);
        let node = leader(&cluster.bootstrap(), "paid-partials", (round % 2) as usize, None).await;
        cluster.kill(node);
        leader(&cluster.bootstrap(), "paid-partials", (round % 2) as usize, Some(node)).await;
        cluster.restart(node);
    }
    send(&producer, "payments", orders / 2..orders).await;
    assert_matched(&cluster.bootstrap(), "paid", 0..orders).await;
    assert_small(&cluster);
    for log in (1..=3).map(|node| cluster.log(node)) {
        assert!(!log.contains("different states") && !log.contains("stopped a standby"), "{log}");
    }
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs permission to mount"]
async fn a_join_stalls_on_a_full_disk_and_loses_nothing() {
    if skip_unless_leat("a_join_stalls_on_a_full_disk_and_loses_nothing") {
        return;
    }
    let settings = [LITTLE_MEMORY, "log.segment.bytes=1048576", "default.replication.factor=1"];
    let cluster = Cluster::builder(1).disks("128m").set(&settings).start();
    let mut sql = Sql::new(cluster.http_address(1));
    create_join(&mut sql).await;
    sql.execute("PAUSE INSERT_paid_1;").await.expect("a pause");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    send(&producer, "orders", 0..2 * ORDERS).await;
    send(&producer, "payments", 0..2 * ORDERS).await;
    // The internal topic and the state each need twice as much.
    cluster.disk(1).fill(4 << 20);
    sql.execute("RESUME INSERT_paid_1;").await.expect("a resumption");
    wait_until("the disk is full", || {
        let log = cluster.log(1);
        log.contains("the disk is full") || log.contains("No space left")
    });
    cluster.disk(1).remove_filler();
    assert_matched(&cluster.bootstrap(), "paid", 0..2 * ORDERS).await;
    producer.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_beyond_the_state_limit_stops_and_logs_why() {
    if skip_unless_leat("a_standby_beyond_the_state_limit_stops_and_logs_why") {
        return;
    }
    let cluster = Cluster::start(3, &["leat.pipeline.state.bytes=500000"]);
    create_join(&mut Sql::new(cluster.http_address(1))).await;
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    send(&producer, "orders", 0..ORDERS / 2).await;
    let reason = "stopped a standby: the state exceeds leat.pipeline.state.bytes";
    wait_until("a standby stops", || (1..=3).any(|node| cluster.log(node).contains(reason)));
    producer.close().await;
}
