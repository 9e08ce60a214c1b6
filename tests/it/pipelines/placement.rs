//! The results of a window are in the partition that Kafka's partitioner gives their key.

use std::collections::BTreeMap;

use leat_protocol::partitioner;
use serde_json::{Value as Json, json};

use super::{Fixture, expect_rows, read};
use crate::harness::skip_unless_leat;

const WORDS: usize = 12;
const PARTITIONS: usize = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn window_results_are_in_the_partition_of_their_key() {
    if skip_unless_leat("window_results_are_in_the_partition_of_their_key") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE STREAM words (w VARCHAR, at BIGINT) WITH (kafka_topic='words', value_format='JSON', partitions=4, timestamp='at');
             CREATE TABLE counts WITH (key_format='JSON') AS SELECT w, COUNT(*) AS n FROM words
                 WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY w EMIT FINAL;
             CREATE TABLE timed (w STRING, t TIMESTAMP(3), WATERMARK FOR t AS t) WITH ('connector'='kafka', 'topic'='words', 'format'='json');
             CREATE TABLE upserts (w STRING, window_start TIMESTAMP(3), n BIGINT, PRIMARY KEY (w, window_start) NOT ENFORCED)
                 WITH ('connector'='upsert-kafka', 'topic'='upserts', 'key.format'='json', 'value.format'='json', 'partitions'='4');
             INSERT INTO upserts SELECT w, window_start, COUNT(*) FROM TABLE(TUMBLE(TABLE timed, DESCRIPTOR(t), INTERVAL '1' MINUTE))
                 GROUP BY w, window_start, window_end;",
        )
        .await;
    for word in 0..WORDS {
        let value = format!(r#"{{"w":"w{word}","at":1700000000000,"t":"2023-11-14 22:13:20"}}"#);
        fixture.send("words", 0, &value).await;
    }
    fixture.execute("ADVANCE words TO TIMESTAMP '2024-01-01 00:00:00';").await;
    for record in read(&fixture.broker.bootstrap(), "upserts", |records| records.len() >= WORDS).await {
        let key = record.key.expect("a key");
        assert_eq!(record.partition as usize, partitioner::for_key(&key, PARTITIONS), "{key:?}");
    }
    // As in Kafka Streams, all windows of a key are in one partition.
    for record in read(&fixture.broker.bootstrap(), "counts", |records| records.len() >= WORDS).await {
        let key: Json = serde_json::from_slice(&record.key.expect("a key")).expect("JSON");
        let without_window = json!({ "w": key["w"] }).to_string();
        assert_eq!(record.partition as usize, partitioner::for_key(without_window.as_bytes(), PARTITIONS), "{key}");
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recreated_table_deletes_only_the_rows_in_other_partitions() {
    if skip_unless_leat("a_recreated_table_deletes_only_the_rows_in_other_partitions") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    let tables = [("plain", ""), ("windowed", "WINDOW TUMBLING (SIZE 1 MINUTE)")];
    let create = |(name, window): (&str, &str), start: &str| {
        format!(
            "CREATE OR REPLACE TABLE {name} AS SELECT w, COUNT(*) AS n FROM words {window} GROUP BY w EMIT CHANGES START FROM {start};"
        )
    };
    let rows: Vec<String> = (0..WORDS).map(|word| format!("('w{word}', 1700000000000)")).collect();
    fixture
        .execute(&format!(
            "CREATE STREAM words (w VARCHAR, at BIGINT) WITH (kafka_topic='words', value_format='JSON', partitions=4, timestamp='at');
             INSERT INTO words VALUES {};",
            rows.join(", ")
        ))
        .await;
    for table @ (name, _) in tables {
        let select = format!("SELECT n FROM {name};");
        let ones = json!(vec![[1]; WORDS]);
        fixture.execute(&format!("SET 'rules' = '2'; {} UNSET 'rules';", create(table, "EARLIEST"))).await;
        expect_rows(&fixture.sql, &select, ones.clone()).await;
        let doubled = create(table, "EARLIEST").replace("COUNT(*)", "COUNT(*) * 2");
        let response = fixture.execute(&doubled).await.concat();
        assert!(response.contains("already has rows") && response.contains("are deleted"), "{response}");
        // Each partition's newest records, taken together, are the new rows and no others.
        read(&fixture.broker.bootstrap(), name, |records| {
            let newest: BTreeMap<_, _> = records.iter().map(|it| ((it.partition, &it.key), &it.value)).collect();
            let rows: Vec<Json> = newest.values().filter_map(|it| serde_json::from_slice(it.as_ref()?).ok()).collect();
            rows == vec![json!({ "n": 2 }); WORDS]
        })
        .await;
        // These rows are in place, so they stay.
        fixture.execute(&create(table, "LATEST")).await;
        assert_eq!(json!(fixture.rows(&select).await), json!(vec![[2]; WORDS]), "{name}");
    }
    fixture.stop();
}
