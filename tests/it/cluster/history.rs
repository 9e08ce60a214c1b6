//! A producer and a consumer that go on through whatever happens. What they were told is judged by `leat_tests`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use leat_client::{Consumer, ConsumerRecord, Producer, ProducerRecord, RecordMetadata, TopicPartition};
use leat_tests::{History, Isolation, Outcome, Start};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Records numbered from 0 in one partition, sent until told to stop.
pub(crate) struct Load {
    topic: String,
    partition: i32,
    stop: Arc<AtomicBool>,
    answered: Arc<AtomicUsize>,
    telling: JoinHandle<Vec<Result<RecordMetadata, String>>>,
    reading: JoinHandle<Vec<(i64, usize)>>,
}

/// How a load ended.
#[derive(Debug)]
pub(crate) struct Told {
    topic: String,
    partition: i32,
    /// Offset of each record, by its number, or why it was not taken.
    pub(crate) records: Vec<Result<RecordMetadata, String>>,
    /// Offset and number of each record that was read meanwhile, in the order in which it came.
    seen: Vec<(i64, usize)>,
}

impl Load {
    pub(crate) async fn start(bootstrap: &str, topic: &str, partition: i32) -> Load {
        Load::paced(bootstrap, topic, partition, Duration::from_millis(2)).await
    }

    /// The same with this pause after each record.
    pub(crate) async fn paced(bootstrap: &str, topic: &str, partition: i32, pause: Duration) -> Load {
        let builder = Producer::builder().bootstrap(bootstrap).set("retry.backoff.ms", "20").unwrap();
        let producer = builder.set("reconnect.backoff.ms", "20").unwrap().build().await.unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let (name, stopped) = (topic.to_owned(), stop.clone());
        let (sent, mut deliveries) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let mut numbers = 0..;
            while !stopped.load(Ordering::Relaxed) {
                let number = numbers.next().map_or_else(String::new, |number: u64| number.to_string());
                let record = ProducerRecord::to(name.as_str()).partition(partition).value(number);
                let delivery = producer.send(record).await.expect("room for a record");
                sent.send(delivery).expect("who takes the answers");
                tokio::time::sleep(pause).await;
            }
            producer.flush().await;
        });
        let answered = Arc::new(AtomicUsize::new(0));
        let count = answered.clone();
        let telling = tokio::spawn(async move {
            let mut told = Vec::new();
            while let Some(delivery) = deliveries.recv().await {
                told.push(delivery.await.map_err(|error| error.to_string()));
                count.fetch_add(1, Ordering::Relaxed);
            }
            told
        });
        let reading = tokio::spawn(follow(bootstrap.to_owned(), TopicPartition::new(topic, partition), stop.clone()));
        Load { topic: topic.to_owned(), partition, stop, answered, telling, reading }
    }

    /// Records that were answered by now.
    pub(crate) fn answered(&self) -> usize {
        self.answered.load(Ordering::Relaxed)
    }

    /// Ends it where nothing was refused, and what is there is what was told.
    pub(crate) async fn end(self, bootstrap: &str) -> Told {
        let told = self.stop().await;
        told.no_error();
        told.check(bootstrap).await;
        told
    }

    /// Sends no more, and waits for every answer.
    pub(crate) async fn stop(self) -> Told {
        self.stop.store(true, Ordering::Relaxed);
        let records = tokio::time::timeout(Duration::from_secs(150), self.telling).await.expect("an end").unwrap();
        let seen = self.reading.await.unwrap();
        Told { topic: self.topic, partition: self.partition, records, seen }
    }
}

impl Told {
    /// Nothing was refused.
    pub(crate) fn no_error(&self) {
        let refused: Vec<_> = self.records.iter().filter_map(|told| told.as_ref().err()).collect();
        assert!(refused.is_empty(), "{} of {}: {:?}", refused.len(), self.records.len(), refused[0]);
    }

    /// What was acknowledged is there once, at the offset that was told, and all is in order; what was read before is its beginning.
    pub(crate) async fn check(&self, bootstrap: &str) {
        let found = read(bootstrap, &self.topic, self.partition).await;
        let mut history = History::default();
        let (producer, partition) = (history.producer("the load"), history.partition(&self.topic, self.partition));
        for (number, told) in (0..).zip(&self.records) {
            let outcome = told.as_ref().map_or(Outcome::Unknown, |told| Outcome::Offset(told.offset));
            history.send(producer, partition, number, outcome);
        }
        let follower = history.reader("who read all along", Isolation::ReadUncommitted);
        history.read(follower, partition, Start::Earliest, &plain(&self.seen));
        history.read_all(partition, &plain(&found));
        if let Some(report) = history.report() {
            // Where it is not the same, the consumer is wrong, and not the log.
            let same = read(bootstrap, &self.topic, self.partition).await == found;
            panic!("{report}read again the same: {same}");
        }
    }
}

/// Records as a history has them.
pub(crate) fn plain(records: &[(i64, usize)]) -> Vec<(i64, u64)> {
    records.iter().map(|&(offset, number)| (offset, number as u64)).collect()
}

/// Reads a partition from its beginning until told to stop.
pub(crate) async fn follow(bootstrap: String, partition: TopicPartition, stop: Arc<AtomicBool>) -> Vec<(i64, usize)> {
    let builder = Consumer::builder().bootstrap(bootstrap).set("retry.backoff.ms", "20").unwrap();
    let consumer = builder.set("reconnect.backoff.ms", "20").unwrap().build().await.unwrap();
    consumer.assign(std::slice::from_ref(&partition)).await.unwrap();
    consumer.seek(&partition, leat_client::Start::Earliest).await.unwrap();
    let mut seen = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let records = consumer.poll(Duration::from_millis(100)).await.expect("errors that pass are not shown");
        seen.extend(records.iter().map(numbered));
    }
    consumer.close().await;
    seen
}

fn numbered(record: &ConsumerRecord) -> (i64, usize) {
    let value = record.value.as_deref().expect("a value");
    (record.offset, std::str::from_utf8(value).unwrap().parse().unwrap())
}

/// Offset and number of each record of a partition.
pub(crate) async fn read(bootstrap: &str, topic: &str, partition: i32) -> Vec<(i64, usize)> {
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.unwrap();
    let partition = TopicPartition::new(topic, partition);
    consumer.assign(std::slice::from_ref(&partition)).await.unwrap();
    consumer.seek(&partition, leat_client::Start::Latest).await.unwrap();
    let end = consumer.position(&partition).await.unwrap();
    consumer.seek(&partition, leat_client::Start::Earliest).await.unwrap();
    let mut found = Vec::new();
    while consumer.position(&partition).await.unwrap() < end {
        found.extend(consumer.poll(Duration::from_secs(10)).await.unwrap().iter().map(numbered));
    }
    consumer.close().await;
    found
}
