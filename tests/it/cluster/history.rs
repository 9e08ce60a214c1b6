//! A producer and a consumer that keep running through any fault. `leat_tests` checks the history
//! that they observe.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use leat_client::{Consumer, ConsumerRecord, Producer, ProducerRecord, RecordMetadata, TopicPartition};
use leat_tests::{History, Isolation, Outcome, Start};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::harness::wait_until_async;

/// Sends records numbered from 0 to one partition, and consumes that partition, until it is
/// stopped.
pub(crate) struct Load {
    topic: String,
    partition: i32,
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicUsize>,
    completed: Arc<AtomicUsize>,
    delivery_task: JoinHandle<Vec<Result<RecordMetadata, String>>>,
    consumer_task: JoinHandle<Vec<(i64, usize)>>,
}

/// The results of a finished `Load`.
#[derive(Debug)]
pub(crate) struct LoadReport {
    topic: String,
    partition: i32,
    /// The offset or the error of each record, indexed by its number.
    pub(crate) delivery_results: Vec<Result<RecordMetadata, String>>,
    /// The offset and number of each record consumed during the load, in arrival order.
    consumed: Vec<(i64, usize)>,
}

impl Load {
    pub(crate) async fn start(bootstrap: &str, topic: &str, partition: i32) -> Load {
        Load::start_with_interval(bootstrap, topic, partition, Duration::from_millis(2)).await
    }

    /// Like `start`, but sleeps for `interval` after each record.
    pub(crate) async fn start_with_interval(bootstrap: &str, topic: &str, partition: i32, interval: Duration) -> Load {
        let builder = Producer::builder().bootstrap(bootstrap).set("retry.backoff.ms", "20").unwrap();
        let producer = builder.set("reconnect.backoff.ms", "20").unwrap().build().await.unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let (topic_name, stopped) = (topic.to_owned(), stop.clone());
        let sent = Arc::new(AtomicUsize::new(0));
        let sent_count = sent.clone();
        let (delivery_sender, mut deliveries) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut numbers = 0..;
            while !stopped.load(Ordering::Relaxed) {
                let number = numbers.next().map_or_else(String::new, |number: u64| number.to_string());
                let record = ProducerRecord::to(topic_name.as_str()).partition(partition).value(number);
                sent_count.fetch_add(1, Ordering::SeqCst);
                let delivery = producer.send(record).await.expect("buffer space for a record");
                delivery_sender.send(delivery).expect("the delivery task is running");
                tokio::time::sleep(interval).await;
            }
            producer.flush().await;
        });
        let completed = Arc::new(AtomicUsize::new(0));
        let completed_count = completed.clone();
        let delivery_task = tokio::spawn(async move {
            let mut results = Vec::new();
            while let Some(delivery) = deliveries.recv().await {
                results.push(delivery.await.map_err(|error| error.to_string()));
                completed_count.fetch_add(1, Ordering::Relaxed);
            }
            results
        });
        let consumer_task = tokio::spawn(consume_until_stopped(
            bootstrap.to_owned(),
            TopicPartition::new(topic, partition),
            stop.clone(),
        ));
        Load { topic: topic.to_owned(), partition, stop, sent, completed, delivery_task, consumer_task }
    }

    /// The number of records passed to the producer so far. A record is counted before it is sent.
    pub(crate) fn sent(&self) -> usize {
        self.sent.load(Ordering::SeqCst)
    }

    /// The number of records whose delivery has completed so far.
    pub(crate) fn completed(&self) -> usize {
        self.completed.load(Ordering::Relaxed)
    }

    /// Stops the load, then asserts that nothing was rejected and that the log matches the
    /// acknowledgements.
    pub(crate) async fn finish(self, bootstrap: &str) -> LoadReport {
        let report = self.stop().await;
        report.assert_no_errors();
        report.check(bootstrap).await;
        report
    }

    /// Stops sending and waits for all outstanding deliveries.
    pub(crate) async fn stop(self) -> LoadReport {
        self.stop.store(true, Ordering::Relaxed);
        let delivery_results = tokio::time::timeout(Duration::from_secs(150), self.delivery_task)
            .await
            .expect("the task finishes")
            .unwrap();
        let consumed = self.consumer_task.await.unwrap();
        LoadReport { topic: self.topic, partition: self.partition, delivery_results, consumed }
    }
}

impl LoadReport {
    /// Asserts that no record was rejected.
    pub(crate) fn assert_no_errors(&self) {
        let rejected: Vec<_> = self.delivery_results.iter().filter_map(|result| result.as_ref().err()).collect();
        assert!(rejected.is_empty(), "{} of {}: {:?}", rejected.len(), self.delivery_results.len(), rejected[0]);
    }

    /// Asserts that each acknowledged record is in the log exactly once, in order, at its
    /// acknowledged offset, and that the records consumed earlier are a prefix of the log.
    pub(crate) async fn check(&self, bootstrap: &str) {
        let records = read(bootstrap, &self.topic, self.partition).await;
        let mut history = History::default();
        let (producer, partition) = (history.producer("the load"), history.partition(&self.topic, self.partition));
        for (number, result) in (0..).zip(&self.delivery_results) {
            let outcome = result.as_ref().map_or(Outcome::Unknown, |result| Outcome::Offset(result.offset));
            history.send(producer, partition, number, outcome);
        }
        let tailing_consumer = history.reader("the tailing consumer", Isolation::ReadUncommitted);
        history.read(tailing_consumer, partition, Start::Earliest, &to_history_records(&self.consumed));
        history.read_all(partition, &to_history_records(&records));
        if let Some(report) = history.report() {
            // If a second read differs, the consumer is at fault rather than the log.
            let second_read_matches = read(bootstrap, &self.topic, self.partition).await == records;
            panic!("{report}a second read matches: {second_read_matches}");
        }
    }
}

/// Converts records to the form that `History` uses.
pub(crate) fn to_history_records(records: &[(i64, usize)]) -> Vec<(i64, u64)> {
    records.iter().map(|&(offset, number)| (offset, number as u64)).collect()
}

/// Reads a partition from its start until `stop` is set.
pub(crate) async fn consume_until_stopped(
    bootstrap: String,
    partition: TopicPartition,
    stop: Arc<AtomicBool>,
) -> Vec<(i64, usize)> {
    let builder = Consumer::builder().bootstrap(bootstrap).set("retry.backoff.ms", "20").unwrap();
    let consumer = builder.set("reconnect.backoff.ms", "20").unwrap().build().await.unwrap();
    consumer.assign(std::slice::from_ref(&partition)).await.unwrap();
    consumer.seek(&partition, leat_client::Start::Earliest).await.unwrap();
    let mut consumed = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let records = consumer.poll(Duration::from_millis(100)).await.expect("transient errors are not surfaced");
        consumed.extend(records.iter().map(offset_and_number));
    }
    consumer.close().await;
    consumed
}

fn offset_and_number(record: &ConsumerRecord) -> (i64, usize) {
    let value = record.value.as_deref().expect("a value");
    (record.offset, std::str::from_utf8(value).unwrap().parse().unwrap())
}

/// Reads a whole partition and returns the offset and number of each record.
pub(crate) async fn read(bootstrap: &str, topic: &str, partition: i32) -> Vec<(i64, usize)> {
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.unwrap();
    let partition = TopicPartition::new(topic, partition);
    consumer.assign(std::slice::from_ref(&partition)).await.unwrap();
    consumer.seek(&partition, leat_client::Start::Latest).await.unwrap();
    let end_offset = consumer.position(&partition).await.unwrap();
    consumer.seek(&partition, leat_client::Start::Earliest).await.unwrap();
    let mut records = Vec::new();
    wait_until_async("the partition is read to its end", async || {
        while consumer.position(&partition).await.unwrap() < end_offset {
            let polled = consumer.poll(Duration::from_secs(1)).await.unwrap();
            if polled.is_empty() {
                return false;
            }
            records.extend(polled.iter().map(offset_and_number));
        }
        true
    })
    .await;
    consumer.close().await;
    records
}
