//! Topics that pipelines read are compacted like any others, and compaction changes no result.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use leat_client::sql::Sql;
use leat_client::{Admin, ConfigOperation, ConfigResource, ConsumerRecord, NewTopic, Producer, ProducerRecord};
use serde_json::{Value as Json, json};

use super::killable::KillableBroker;
use super::{fold, read, text};
use crate::harness::{Cluster, create_topic, skip_unless_leat, wait_until_async};

const USERS: i64 = 20;
/// Rows per topic and round.
const ROWS: i64 = 4_000;
const ROUNDS: i64 = 3;

/// The size limit of a topic that is compacted and whose pipelines have saved snapshots. One round
/// writes several times as much.
const COMPACTED_BYTES_MAX: u64 = 150_000;

async fn produce(producer: &Producer, topic: &str, numbers: std::ops::Range<i64>) {
    let mut deliveries = Vec::new();
    for n in numbers {
        let user = format!("u{}", n % USERS);
        let value = json!({ "n": n, "text": "a text that makes the record a little longer" }).to_string();
        deliveries.push(producer.send(ProducerRecord::to(topic).key(user).value(value)).await.expect("buffer space"));
    }
    for delivery in deliveries {
        delivery.await.expect("an acknowledgement");
    }
}

fn log_bytes(data: &Path, topic: &str) -> u64 {
    let files = fs::read_dir(data.join(format!("{topic}-0"))).expect("a directory").map(|file| file.expect("a file"));
    let logs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
    // A file may have been deleted in the meantime.
    logs.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

async fn wait_until_compacted(data: &Path, topic: &str) {
    wait_until_async(&format!("{topic} is compacted"), async || log_bytes(data, topic) <= COMPACTED_BYTES_MAX).await;
}

fn value(record: &ConsumerRecord) -> Json {
    serde_json::from_str(&text(record.value.as_ref())).expect("JSON")
}

/// Checks that each view is joined exactly once, and that new views eventually find a profile
/// numbered `newest` or later.
async fn assert_joins_newest(bootstrap: &str, producer: &Producer, view_count: &mut i64, newest: i64) {
    wait_until_async("the newest profiles arrive", async || {
        produce(producer, "views", *view_count..*view_count + USERS).await;
        *view_count += USERS;
        let joined = read(bootstrap, "joined", |records| records.len() as i64 >= *view_count).await;
        let joined: Vec<Json> = joined.iter().map(value).collect();
        let mut numbers: Vec<i64> = joined.iter().filter_map(|row| row["n"].as_i64()).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..*view_count), "each view once");
        assert!(joined.iter().all(|row| row["profile"].is_i64()), "with a profile");
        let mut last_views = joined.iter().filter(|row| row["n"].as_i64() >= Some(*view_count - USERS));
        last_views.all(|row| row["profile"].as_i64() >= Some(newest))
    })
    .await;
}

const SOURCES: &str = "
    CREATE STREAM views (id VARCHAR KEY, n BIGINT) WITH (kafka_topic='views', value_format='JSON', partitions=1);
    CREATE TABLE profiles (id VARCHAR PRIMARY KEY, n BIGINT) WITH (kafka_topic='profiles', value_format='JSON');
    CREATE STREAM joined AS SELECT v.id, v.n, p.n AS profile FROM views v LEFT JOIN profiles p ON v.id = p.id;";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_that_pipelines_read_are_compacted_and_kill_9_changes_no_result() {
    if skip_unless_leat("topics_that_pipelines_read_are_compacted_and_kill_9_changes_no_result") {
        return;
    }
    let mut broker = KillableBroker::start(&["log.cleaner.backoff.ms=50"]).await;
    let data = broker.data();
    for topic in ["views", "profiles"] {
        let compacted =
            [("cleanup.policy", "compact"), ("segment.bytes", "16384"), ("min.cleanable.dirty.ratio", "0.01")];
        create_topic(&mut broker.connect(), topic, 1, &compacted);
    }
    produce(&broker.producer, "profiles", 0..ROWS).await;
    wait_until_compacted(&data, "profiles").await;
    let counts = "CREATE TABLE counts AS SELECT id, COUNT(*) AS views, SUM(n) AS total FROM views GROUP BY id;";
    broker.sql.execute(&format!("{SOURCES}{counts}")).await.expect("pipelines");
    for round in 0..ROUNDS {
        produce(&broker.producer, "profiles", (round + 1) * ROWS..(round + 2) * ROWS).await;
        produce(&broker.producer, "views", round * ROWS..(round + 1) * ROWS).await;
        wait_until_compacted(&data, "views").await;
        wait_until_compacted(&data, "profiles").await;
        broker.kill();
    }
    let mut view_count = ROUNDS * ROWS;
    let mut expected = BTreeMap::new();
    for n in 0..view_count {
        let sums: &mut (i64, i64) = expected.entry(format!("u{}", n % USERS)).or_default();
        *sums = (sums.0 + 1, sums.1 + n);
    }
    let expected: BTreeMap<String, Json> =
        expected.into_iter().map(|(key, (views, total))| (key, json!({ "views": views, "total": total }))).collect();
    read(&broker.bootstrap, "counts", |records| fold(records) == expected).await;
    assert_joins_newest(&broker.bootstrap, &broker.producer, &mut view_count, (ROUNDS + 1) * ROWS - USERS).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_that_has_compacted_a_table_further_resumes_where_the_old_one_stopped() {
    if skip_unless_leat("a_new_leader_that_has_compacted_a_table_further_resumes_where_the_old_one_stopped") {
        return;
    }
    let mut cluster = Cluster::start(3, &["log.cleaner.backoff.ms=50"]);
    let bootstrap = cluster.bootstrap();
    let admin = Admin::builder().bootstrap(&bootstrap).build().await.expect("an admin");
    // Throttles broker 1 so that it never finishes compacting.
    let slow = [("log.cleaner.io.max.bytes.per.second".into(), ConfigOperation::Set("1".into()))];
    admin.incremental_alter_configs(&ConfigResource::broker(1), &slow, false).await.expect("a setting");
    let profiles = NewTopic::new("profiles")
        .replicas(&[1, 2, 3])
        .config("cleanup.policy", "compact")
        .config("segment.bytes", "16384")
        .config("min.cleanable.dirty.ratio", "0.01");
    admin.create_topic(profiles).await.expect("a topic");
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.expect("a producer");
    produce(&producer, "profiles", 0..ROWS).await;
    for node in [2, 3] {
        wait_until_compacted(&cluster.directory(node), "profiles").await;
    }
    assert!(log_bytes(&cluster.directory(1), "profiles") > COMPACTED_BYTES_MAX, "broker 1 has not compacted");
    Sql::new(cluster.http_address(2)).execute(SOURCES).await.expect("a join");
    let mut view_count = 0;
    assert_joins_newest(&bootstrap, &producer, &mut view_count, ROWS - USERS).await;
    cluster.kill(1);
    produce(&producer, "profiles", ROWS..ROWS + USERS).await;
    assert_joins_newest(&bootstrap, &producer, &mut view_count, ROWS).await;
    producer.close().await;
}
