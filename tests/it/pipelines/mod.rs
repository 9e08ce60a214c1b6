//! End-to-end tests of pipelines: SQL over HTTP, records from an ordinary producer, results in
//! ordinary topics.

mod backlog;
mod batch_queries;
mod budget;
mod chained;
mod coercions;
mod compacted;
mod completeness;
mod control_frames;
mod counts;
mod current_time;
mod cuts;
mod cycles;
mod definitions;
mod dialects;
pub(crate) mod exactly_once;
mod examples;
mod functions;
mod graphs;
mod holds;
mod idleness;
mod inference;
mod inserts;
mod interrupted;
#[cfg(debug_assertions)]
mod isolation;
mod joins;
pub(crate) mod killable;
mod large_state;
mod leaders;
mod live_queries;
mod logical_types;
mod materialized_views;
#[cfg(debug_assertions)]
mod migration_faults;
mod migrations;
mod notices;
mod optimizer;
mod ownership;
mod patterns;
mod placement;
mod ported_jobs;
mod pruning;
mod pull;
mod queries;
mod remote_and_compacted;
mod replace;
mod resources;
mod restored;
mod restrictions;
mod results;
mod retention;
mod savepoints;
mod schemas;
mod scripts;
mod spill;
mod stages;
mod state_ttl;
mod statements;
mod states;
mod table_scans;
mod topics;
mod transactions;
mod trimmed;
mod views;
mod warnings;

use std::collections::BTreeMap;
use std::time::Duration;

use leat_client::sql::{Event, Sql};
use leat_client::{Consumer, ConsumerRecord, Producer, ProducerRecord, Start};
use serde_json::Value as Json;
use tempfile::TempDir;

use crate::harness::{Broker, start, wait_until_async};

/// A broker with HTTP enabled, a SQL session, and a producer.
struct Fixture {
    broker: Broker,
    sql: Sql,
    producer: Producer,
    directory: TempDir,
}

impl Fixture {
    async fn new() -> Fixture {
        Fixture::with(&[]).await
    }

    async fn with(overrides: &[(&str, &str)]) -> Fixture {
        let directory = tempfile::tempdir().expect("a directory");
        let overrides = [&[("leat.http.listen", "127.0.0.1:0")], overrides].concat();
        let broker = start(directory.path(), &overrides).expect("a broker");
        let sql = Sql::new(broker.http_addresses()[0].to_string());
        let producer = Producer::builder().bootstrap(broker.bootstrap()).build().await.expect("a producer");
        Fixture { broker, sql, producer, directory }
    }

    async fn execute(&mut self, text: &str) -> Vec<String> {
        self.sql.execute(text).await.expect("the statements succeed")
    }

    async fn send(&self, topic: &str, partition: i32, value: &str) {
        self.produce(ProducerRecord::to(topic).partition(partition).value(value.to_owned())).await;
    }

    async fn produce(&self, record: ProducerRecord) {
        self.producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    }

    /// The rows of a query that terminates.
    async fn rows(&mut self, text: &str) -> Vec<Vec<Json>> {
        Fixture::rows_of(&mut self.sql, text).await
    }

    /// The rows of a query over the records that exist now.
    async fn rows_until_end(&self, text: &str) -> Vec<Vec<Json>> {
        Fixture::rows_of(&mut self.sql.clone().until_end(true), text).await
    }

    async fn rows_of(sql: &mut Sql, text: &str) -> Vec<Vec<Json>> {
        let mut rows = Vec::new();
        let mut events = sql.run(text).await.expect("a query");
        while let Some(event) = events.next().await.expect("an event") {
            if let Event::Row(row) = event {
                rows.push(row);
            }
        }
        rows
    }

    /// The newest value of each key of a topic, read until it has at least `count` keys.
    async fn latest_values_by_key(&self, topic: &str, count: usize) -> BTreeMap<String, Json> {
        let records = read(&self.broker.bootstrap(), topic, |records| fold(records).len() >= count).await;
        fold(&records)
    }

    fn stop(self) {
        self.broker.stop();
    }
}

/// The `WITH` clause of a stream in the Flink dialect.
fn kafka(topic: &str, partitions: i32) -> String {
    format!("WITH ('connector'='kafka', 'topic'='{topic}', 'format'='json', 'partitions'='{partitions}')")
}

/// The `WITH` clause of a table in the Flink dialect.
fn upsert_kafka(topic: &str, partitions: i32) -> String {
    let formats = "'key.format'='json', 'value.format'='json'";
    format!("WITH ('connector'='upsert-kafka', 'topic'='{topic}', {formats}, 'partitions'='{partitions}')")
}

/// Repeats a query over the existing records until it returns these rows, sorted by their JSON.
async fn expect_rows(sql: &Sql, text: &str, expected: Json) {
    let mut sql = sql.clone().until_end(true);
    wait_until_async(&format!("{text} returns {expected}"), async || {
        let mut rows: Vec<Json> = Fixture::rows_of(&mut sql, text).await.into_iter().map(Json::from).collect();
        rows.sort_by_key(Json::to_string);
        (expected.as_array() == Some(&rows)).then_some(()).ok_or_else(|| Json::from(rows).to_string())
    })
    .await;
}

fn text(bytes: Option<&leat_client::Bytes>) -> String {
    String::from_utf8(bytes.expect("bytes").to_vec()).expect("text")
}

fn fold(records: &[ConsumerRecord]) -> BTreeMap<String, Json> {
    let mut newest = BTreeMap::new();
    for record in records {
        let key = text(record.key.as_ref());
        match &record.value {
            Some(value) => newest.insert(key, serde_json::from_slice(value).expect("JSON")),
            None => newest.remove(&key),
        };
    }
    newest
}

/// Reads a topic from its start until `is_enough` returns true.
pub(crate) async fn read(
    bootstrap: &str,
    topic: &str,
    is_enough: impl Fn(&[ConsumerRecord]) -> bool,
) -> Vec<ConsumerRecord> {
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.expect("a consumer");
    let partitions = consumer.partitions(topic).await.expect("partitions");
    consumer.assign(&partitions).await.expect("partitions");
    consumer.seek_all(Start::Earliest).await.expect("a start");
    let mut records = Vec::new();
    wait_until_async(&format!("{topic} has the expected records"), async || {
        while !is_enough(&records) {
            let polled = consumer.poll(Duration::from_millis(500)).await.expect("records");
            if polled.is_empty() {
                return Err(format!("{} records, up to {:?}", records.len(), records.last()));
            }
            records.extend(polled);
        }
        Ok(())
    })
    .await;
    consumer.close().await;
    records
}
