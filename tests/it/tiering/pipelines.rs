//! Queries and pipelines over records that are only in the object store.

use std::fs;
use std::ops::Range;

use leat_client::sql::{Event, Sql};
use leat_protocol::records::Compression;
use serde_json::{Value as Json, json};
use tokio::runtime::Runtime;

use super::fixture::{LATEST, TieredBroker, VALUE_BYTES, wait_until_only_remote, wait_until_uploaded};
use super::reads::first_chunk;
use super::uploads::SETTLE;
use crate::harness::{Partition, keyed_batch, now_ms, skip_unless_leat, wait_until};

/// A broker with the stream `events`, in whose topic the record at offset n is `{"n": n}`.
struct Fixture {
    broker: TieredBroker,
    events: Partition,
    runtime: Runtime,
    /// The timestamp of the first record. Each further one is a millisecond later.
    start_ms: i64,
}

impl Fixture {
    /// Starts with 40 records, of which at least the first 20 are only remote.
    fn start() -> Fixture {
        let broker = TieredBroker::start(&["leat.pipeline.base.bytes=65536"]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let events = broker.topic("events", &[]);
        let mut fixture = Fixture { broker, events, runtime, start_ms: now_ms() - 60_000 };
        let topic = &fixture.events.topic;
        fixture.execute(&format!("CREATE STREAM events (n INT) WITH (kafka_topic='{topic}', value_format='JSON');"));
        fixture.append(0..40);
        wait_until_only_remote(&mut fixture.events, 20);
        fixture
    }

    fn append(&mut self, offsets: Range<i64>) {
        for n in offsets {
            let value = json!({ "n": n, "padding": ".".repeat(VALUE_BYTES) }).to_string();
            let batch = keyed_batch(Compression::None, self.start_ms + n, &[(None, Some(&value))]);
            assert_eq!(self.events.append(batch), n);
        }
    }

    fn restart(&mut self) {
        self.broker.restart();
        self.events = self.events.reconnect(self.broker.target());
        wait_until("the partition is served", || !self.events.list_offset(LATEST).error_code.is_err());
    }

    /// The rows of statements, or their error.
    fn run(&self, text: &str) -> Result<Vec<Json>, String> {
        self.runtime.block_on(async {
            let (mut sql, mut rows) = (Sql::new(self.broker.cluster.http_address(1)), Vec::new());
            let mut events = sql.run(text).await.map_err(|error| error.to_string())?;
            while let Some(event) = events.next().await.map_err(|error| error.to_string())? {
                if let Event::Row(row) = event {
                    rows.push(Json::from(row));
                }
            }
            Ok(rows)
        })
    }

    fn execute(&self, text: &str) -> Vec<Json> {
        self.run(text).expect("the statements succeed")
    }

    /// Waits until a topic has exactly the records with these numbers, in order.
    fn expect_results(&self, topic: &str, numbers: Range<i64>) {
        let mut results = Partition { topic: topic.to_owned(), connection: self.broker.target().connect() };
        wait_until("all results", || results.list_offset(LATEST).offset >= numbers.end - numbers.start);
        let values: Vec<String> = results.read(0).into_iter().map(|(_, value)| value.to_lowercase()).collect();
        assert_eq!(values, numbers.map(|n| json!({ "n": n }).to_string()).collect::<Vec<_>>());
    }
}

#[test]
fn a_query_reads_both_tiers_or_fails() {
    if skip_unless_leat("a_query_reads_both_tiers_or_fails") {
        return;
    }
    let mut fixture = Fixture::start();
    let query = "SELECT COUNT(*), SUM(n) FROM events;";
    let path = first_chunk(&fixture.broker, &mut fixture.events);
    let chunk = fs::read(&path).expect("a chunk");
    fs::remove_file(&path).expect("a chunk");
    let error = fixture.run(query).expect_err("no partial result");
    assert!(error.contains(".chunk"), "{error}");
    fs::write(&path, chunk).expect("a chunk");
    wait_until("the query succeeds", || fixture.run(query).is_ok());
    assert_eq!(fixture.execute(query), [json!([40, 780])]);

    // Each restart empties the cache.
    fixture.restart();
    let since = format!("SELECT MIN(n), COUNT(*) FROM events WHERE ROWTIME >= {};", fixture.start_ms + 5);
    assert_eq!(fixture.execute(&since), [json!([5, 35])]);
    fixture.restart();
    let topic = &fixture.events.topic;
    let inferred = format!("CREATE STREAM inferred WITH (kafka_topic='{topic}'); SELECT SUM(n) FROM inferred;");
    assert_eq!(fixture.execute(&inferred).pop(), Some(json!([780])));
}

#[test]
fn a_pipeline_starts_and_resumes_on_remote_records_and_outlasts_a_failing_store() {
    if skip_unless_leat("a_pipeline_starts_and_resumes_on_remote_records_and_outlasts_a_failing_store") {
        return;
    }
    let mut fixture = Fixture::start();
    let path = first_chunk(&fixture.broker, &mut fixture.events);
    let chunk = fs::read(&path).expect("a chunk");
    fs::remove_file(&path).expect("a chunk");
    fixture.execute("SET 'auto.offset.reset'='earliest'; CREATE STREAM copied AS SELECT n FROM events;");
    wait_until("the failure is logged", || fixture.broker.log().contains("failed to read from the object store"));
    fs::write(&path, chunk).expect("a chunk");
    fixture.expect_results("copied", 0..40);

    // The pipeline's snapshot and its next input leave the disk while it is paused.
    fixture.execute("PAUSE ALL;");
    fixture.append(40..100);
    wait_until_only_remote(&mut fixture.events, 80);
    fixture.restart();
    fixture.execute("RESUME ALL;");
    fixture.append(100..105);
    fixture.expect_results("copied", 0..105);
}

#[test]
fn pipelines_that_have_caught_up_start_and_restart_without_the_store() {
    if skip_unless_leat("pipelines_that_have_caught_up_start_and_restart_without_the_store") {
        return;
    }
    let mut fixture = Fixture::start();
    fixture.execute("SET 'auto.offset.reset'='earliest'; CREATE STREAM older AS SELECT n FROM events;");
    fixture.expect_results("older", 0..40);
    fixture.append(40..110);
    fixture.expect_results("older", 0..110);
    // The chunks have snapshots of the older pipeline, which the newer one must not search.
    wait_until_only_remote(&mut fixture.events, 45);
    wait_until_uploaded(&mut fixture.events, 110);
    std::thread::sleep(SETTLE);
    fixture.broker.bucket.take_down();
    fixture.restart();
    fixture.execute("SET 'auto.offset.reset'='latest'; CREATE STREAM newer AS SELECT n FROM events;");
    fixture.append(110..115);
    fixture.expect_results("older", 0..115);
    fixture.expect_results("newer", 110..115);
}
