//! The end-to-end tests of `cargo smoke`: the client crate and the command line against one `leat`
//! process. They must pass on a busy machine, so none sleeps, needs an election or measures anything.

mod harness;

use std::ops::Range;
use std::time::Duration;

use leat_client::windows::{Aggregation, Pipelines, Window, count, field};
use leat_client::{Admin, Consumer, ConsumerRecord, NewTopic, Producer, ProducerRecord, Start};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use self::harness::{CommandOutput, Process, TIMEOUT, free_port, leat_command, next_records};

const TOPIC: &str = "events";

/// A broker with one topic. It keeps its addresses across restarts.
struct Fixture {
    broker: Process,
    http_port: u16,
    directory: TempDir,
}

impl Fixture {
    async fn new(partitions: i32) -> Fixture {
        let fixture = Fixture::start(tempfile::tempdir().unwrap(), &format!("127.0.0.1:{}", free_port()), free_port());
        let admin = Admin::builder().bootstrap(fixture.bootstrap()).build().await.unwrap();
        admin.create_topic(NewTopic::new(TOPIC).partitions(partitions)).await.unwrap();
        fixture
    }

    fn start(directory: TempDir, listen: &str, http_port: u16) -> Fixture {
        let http = format!("leat.http.listen=127.0.0.1:{http_port}");
        let settings = [&http, "log.retention.ms=-1", "group.initial.rebalance.delay.ms=0"];
        Fixture { broker: Process::start(&directory.path().join("data"), listen, &settings), http_port, directory }
    }

    fn kill_and_restart(self) -> Fixture {
        let listen = self.broker.bootstrap.clone();
        self.broker.kill();
        Fixture::start(self.directory, &listen, self.http_port)
    }

    fn bootstrap(&self) -> &str {
        &self.broker.bootstrap
    }

    async fn producer(&self) -> Producer {
        Producer::builder().bootstrap(self.bootstrap()).build().await.unwrap()
    }

    /// A consumer of all partitions, which reads only committed records.
    async fn consumer(&self, start: Start) -> Consumer {
        let config = Consumer::builder().bootstrap(self.bootstrap()).set("isolation.level", "read_committed");
        let consumer = config.unwrap().build().await.unwrap();
        consumer.assign(&consumer.partitions(TOPIC).await.unwrap()).await.unwrap();
        consumer.seek_all(start).await.unwrap();
        consumer
    }

    async fn member(&self, group: &str) -> Consumer {
        let config = Consumer::builder().bootstrap(self.bootstrap()).group(group).set("auto.offset.reset", "earliest");
        let consumer = config.unwrap().build().await.unwrap();
        consumer.subscribe(&[TOPIC]).await.unwrap();
        consumer
    }

    fn leat(&self, args: &[&str]) -> String {
        let mut command = leat_command();
        command.args(args).args(["-b", self.bootstrap(), "--timeout", &TIMEOUT.as_secs().to_string()]);
        CommandOutput::from(command.output().unwrap()).ok()
    }
}

/// Sends each number, with that many seconds as its timestamp. Returns the partitions and offsets.
async fn produce(producer: &Producer, numbers: Range<i64>) -> Vec<(i32, i64)> {
    let (mut deliveries, mut positions) = (Vec::new(), Vec::new());
    for n in numbers {
        let record = ProducerRecord::to(TOPIC).key(format!("key-{}", n % 10)).timestamp(n * 1000);
        deliveries.push(producer.send(record.value(json!({ "shop": "a", "n": n }).to_string())).await.unwrap());
    }
    for delivery in deliveries {
        let acknowledgement = delivery.await.unwrap();
        positions.push((acknowledgement.partition, acknowledgement.offset));
    }
    positions
}

async fn consume(consumer: &Consumer, count: usize) -> Vec<ConsumerRecord> {
    let mut records = Vec::new();
    while records.len() < count {
        records.extend(next_records(consumer).await);
    }
    records
}

fn number(record: &ConsumerRecord) -> i64 {
    serde_json::from_slice::<Json>(record.value.as_ref().unwrap()).unwrap()["n"].as_i64().unwrap()
}

async fn expect(consumer: &Consumer, numbers: impl IntoIterator<Item = i64>) {
    let expected = Vec::from_iter(numbers);
    assert_eq!(Vec::from_iter(consume(consumer, expected.len()).await.iter().map(number)), expected);
}

#[tokio::test]
async fn records_are_read_where_they_were_acknowledged_and_in_the_order_of_their_key() {
    let fixture = Fixture::new(3).await;
    let positions = produce(&fixture.producer().await, 0..300).await;
    let mut records = consume(&fixture.consumer(Start::Earliest).await, 300).await;
    for key in 0..10 {
        assert!(records.iter().map(number).filter(|n| n % 10 == key).eq((key..300).step_by(10)));
    }
    records.sort_by_key(number);
    assert_eq!(Vec::from_iter(records.iter().map(|record| (record.partition, record.offset))), positions);
}

#[tokio::test]
async fn a_group_continues_at_its_committed_offset_after_a_kill() {
    let fixture = Fixture::new(1).await;
    produce(&fixture.producer().await, 0..10).await;
    let member = fixture.member("billing").await;
    expect(&member, 0..10).await;
    member.try_close().await.unwrap();

    let fixture = fixture.kill_and_restart();
    produce(&fixture.producer().await, 10..20).await;
    expect(&fixture.member("billing").await, 10..20).await;
    expect(&fixture.member("audit").await, 0..20).await;
}

#[tokio::test]
async fn replay_starts_at_either_end_at_an_offset_or_at_a_timestamp() {
    let fixture = Fixture::new(1).await;
    let producer = fixture.producer().await;
    produce(&producer, 0..50).await;
    for (start, first) in [(Start::Earliest, 0), (Start::Offset(17), 17), (Start::Timestamp(30_500), 31)] {
        expect(&fixture.consumer(start).await, first..50).await;
    }
    let consumer = fixture.consumer(Start::Latest).await;
    assert_eq!(consumer.position(&consumer.assignment()[0]).await.unwrap(), 50);
    produce(&producer, 50..52).await;
    expect(&consumer, 50..52).await;
}

#[tokio::test]
async fn acknowledged_records_survive_kills_and_their_producer_continues() {
    let mut fixture = Fixture::new(1).await;
    let producer = fixture.producer().await;
    for first in [0, 100, 200] {
        assert_eq!(produce(&producer, first..first + 100).await[0], (0, first));
        fixture = fixture.kill_and_restart();
    }
    expect(&fixture.consumer(Start::Earliest).await, 0..300).await;
}

#[tokio::test]
async fn an_aborted_transaction_is_skipped() {
    let fixture = Fixture::new(1).await;
    let config = Producer::builder().bootstrap(fixture.bootstrap()).set("transactional.id", "orders");
    let producer = config.unwrap().build().await.unwrap();
    producer.begin_transaction().unwrap();
    produce(&producer, 0..5).await;
    producer.abort_transaction().await.unwrap();
    producer.begin_transaction().unwrap();
    produce(&producer, 5..10).await;
    producer.commit_transaction().await.unwrap();
    expect(&fixture.consumer(Start::Earliest).await, 5..10).await;
}

#[tokio::test]
async fn a_window_counts_each_record_once_across_a_kill_and_drops_a_late_one() {
    let fixture = Fixture::new(1).await;
    let definition = Aggregation::of(TOPIC)
        .idle_timeout(None)
        .window(Window::tumbling(Duration::from_secs(10)))
        .grace(Duration::ZERO)
        .key(field::<String>("shop"))
        .aggregate("records", count())
        .aggregate("total", field::<i64>("n").sum())
        .output::<Json>("totals")
        .unwrap();
    let pipelines = Pipelines::connect(Admin::builder().bootstrap(fixture.bootstrap())).await.unwrap();
    let table = pipelines.create(&definition).await.unwrap();
    produce(&fixture.producer().await, 0..15).await;

    let fixture = fixture.kill_and_restart();
    let producer = fixture.producer().await;
    produce(&producer, 3..4).await;
    produce(&producer, 15..31).await;
    let results = table.results(Start::Earliest).await.unwrap();
    for (start_ms, total) in [(0, 45), (10_000, 145), (20_000, 245)] {
        let result = tokio::time::timeout(TIMEOUT, results.recv()).await.unwrap().unwrap();
        assert_eq!((result.start_ms, result.value), (start_ms, json!({ "records": 10, "total": total })));
    }
}

#[tokio::test]
async fn the_command_line_loads_replays_and_queries_a_file() {
    let fixture = Fixture::new(1).await;
    let file = fixture.directory.path().join("sales.csv");
    std::fs::write(&file, "time,amount\n2025-01-15T08:00Z,1\n2025-01-15T09:00Z,2\n2025-01-16T08:00Z,4\n").unwrap();
    fixture.leat(&["load", "sales", file.to_str().unwrap(), "--timestamp", "time"]);
    let replayed = fixture.leat(&["consume", "sales", "--from", "2025-01-15T08:30Z", "--until", "2025-01-16T00:00Z"]);
    assert_eq!(replayed, "{\"time\":\"2025-01-15T09:00:00Z\",\"amount\":2}\n");
    assert_eq!(fixture.leat(&["sql", "--output", "csv", "-e", "SELECT SUM(amount) AS total FROM sales"]), "total\n7\n");
}
