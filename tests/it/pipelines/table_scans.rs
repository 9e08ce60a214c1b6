//! Pull queries equal a model on any broker, whether they scan, spill or use the key index.

use std::collections::BTreeMap;

use leat_client::sql::Sql;
use leat_client::{Compression, Producer, ProducerRecord};
use serde_json::json;

use super::Fixture;
use crate::harness::{Cluster, skip_unless_leat};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_lookups_and_limits_return_the_first_rows_by_key() {
    if skip_unless_leat("scans_lookups_and_limits_return_the_first_rows_by_key") {
        return;
    }
    let cluster = Cluster::start(2, &["leat.pipeline.memory.bytes=1048576"]);
    let mut sessions = [1, 2].map(|node| Sql::new(cluster.http_address(node)));
    let table = "CREATE TABLE docs (id STRING PRIMARY KEY, n INT, body STRING)
                 WITH (kafka_topic='docs', value_format='JSON', partitions=4, replicas=1);";
    sessions[0].execute(table).await.expect("a table");
    sessions[1].execute("ASSERT TABLE docs TIMEOUT 60 SECONDS;").await.expect("a table");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let (mut model, body) = (BTreeMap::new(), "x".repeat(2_000));
    let now_ms = std::time::UNIX_EPOCH.elapsed().expect("a time").as_millis() as i64;
    for round in 0..3 {
        let mut deliveries = Vec::new();
        for number in (0..700).map(|index| index * 37 % 700).filter(|number| round == 0 || number % 50 != round) {
            // Keys move between partitions, and the second round deletes most of the first ones.
            let key = format!("k{number}");
            let record = ProducerRecord::to("docs").key(key.clone()).partition((number + round) % 4);
            let mut record = record.timestamp(now_ms + i64::from(round));
            if round == 1 && key.as_str() < "k4" {
                model.remove(&key);
            } else {
                record = record.value(json!({ "n": number % 9 + round, "body": body }).to_string());
                model.insert(key, number % 9 + round);
            }
            deliveries.push(producer.send(record).await.expect("buffer space"));
        }
        for delivery in deliveries {
            delivery.await.expect("an acknowledgement");
        }
        let rows = Vec::from_iter(&model);
        let cases = [
            ("LIMIT 0", Vec::new()),
            ("LIMIT 10", rows[..10].to_vec()),
            ("WHERE n = 5 LIMIT 7", rows.iter().copied().filter(|row| *row.1 == 5).take(7).collect()),
            ("WHERE id = 'k2'", Vec::from_iter(model.get_key_value("k2"))),
        ];
        for session in &mut sessions {
            for (clause, expected) in &cases {
                let actual = Fixture::rows_of(session, &format!("SELECT id, n FROM docs {clause};")).await;
                assert_eq!(json!(actual), json!(expected), "round {round}: {clause}");
            }
        }
    }
    let expected = Vec::from_iter(model.iter().map(|(key, n)| vec![json!(key), json!(n), json!(body)]));
    assert!(Fixture::rows_of(&mut sessions[1], "SELECT * FROM docs;").await == expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_or_value_that_exceeds_the_memory_fails_only_its_query() {
    if skip_unless_leat("a_batch_or_value_that_exceeds_the_memory_fails_only_its_query") {
        return;
    }
    let cluster = Cluster::start(2, &["leat.memory.bytes=134217728"]);
    let mut sessions = [1, 2].map(|node| Sql::new(cluster.http_address(node)));
    let options = "value_format='JSON', partitions=1, replicas=1";
    let script = format!(
        "CREATE TABLE docs (id STRING PRIMARY KEY, n INT) WITH (kafka_topic='docs', {options});
         CREATE STREAM events (n INT) WITH (kafka_topic='events', {options}); INSERT INTO events VALUES (1);
         CREATE STREAM copied AS SELECT * FROM events; ASSERT VALUES copied (n) VALUES (1) TIMEOUT 60 SECONDS;"
    );
    sessions[0].execute(&script).await.expect("a table and a pipeline");
    let builder = Producer::builder().bootstrap(cluster.bootstrap()).compression(Compression::Lz4);
    let producer = builder.max_request_size(20 << 20).build().await.expect("a producer");
    let delivery = producer.send(ProducerRecord::to("docs").key("k").value(" ".repeat(17 << 20))).await;
    delivery.expect("buffer space").await.expect("an acknowledgement");
    let list = "SELECT TRANSFORM(GENERATE_SERIES(1, 1000), x => REPEAT(stage, 100000)) FROM copied$counts;";
    for session in &mut sessions {
        for text in ["SELECT * FROM docs;", list] {
            let error = session.execute(text).await.expect_err(text).to_string();
            assert!(error.contains("leat.memory.bytes"), "{text}: {error}");
        }
        assert_eq!(Fixture::rows_of(session, "SELECT * FROM events;").await.len(), 1);
    }
}
