//! Futures of a transactional producer: a transaction is atomic, and the next one can begin.

use std::ops::AsyncFn;

use leat_client::{Consumer, ConsumerRecord, Error, Producer};

use super::super::groups::member;
use super::super::transaction_aborts::wait_until_settled;
use super::super::transactions::{committed, send, transactional};
use super::super::{fill, first, numbers, read, topic, unique};
use super::{at_every_point, cases, drop_at};

cases! {
    Producer::commit_offsets => commit_offsets,
    Producer::commit_records => commit_records,
    Producer::commit_transaction => commit_transaction,
    Producer::commit_and_await_markers => commit_and_await_markers,
    Producer::abort_transaction => abort_transaction,
}

/// A consume-transform-produce loop from `source` to `target`.
struct Processor {
    bootstrap: String,
    producer: Producer,
    consumer: Consumer,
    source: String,
    target: String,
    records: Vec<ConsumerRecord>,
    /// The values expected in the target.
    expected_values: Vec<i64>,
    /// The expected committed offset in the source.
    expected_offset: i64,
}

impl Processor {
    async fn new(bootstrap: String) -> Processor {
        let (source, target) = (topic(&bootstrap, "mill", 1).await, topic(&bootstrap, "mill", 1).await);
        fill(&bootstrap, &source, 100).await;
        let consumer = member(&bootstrap, &unique("mill")).enable_auto_commit(false).build().await.unwrap();
        consumer.assign(&[first(&source)]).await.unwrap();
        let records = read(&consumer, 100).await;
        let producer = transactional(&bootstrap, &unique("mill")).await;
        Processor {
            bootstrap,
            producer,
            consumer,
            source,
            target,
            records,
            expected_values: Vec::new(),
            expected_offset: 0,
        }
    }

    /// Begins a transaction and sends `number` in it.
    async fn begin(&self, number: usize) {
        self.producer.begin_transaction().unwrap();
        send(&self.producer, &self.target, number as i64..number as i64 + 1).await;
    }

    /// Records the outcome of transaction `number`, which carried the offset `offset`, and checks
    /// the committed offset.
    async fn check_outcome(&mut self, committed: bool, number: usize, offset: i64) {
        if committed {
            self.expected_values.push(number as i64);
            self.expected_offset = offset;
        }
        let offsets = self.consumer.committed(&[first(&self.source)]).await.unwrap();
        assert_eq!(
            offsets.get(&first(&self.source)).map_or(0, |committed| committed.offset),
            self.expected_offset,
            "{number}"
        );
    }

    async fn close(self) {
        self.producer.close().await;
        self.consumer.close().await;
        wait_until_settled(&self.bootstrap, &self.target).await;
        let reader = committed(&self.bootstrap, &self.target).await;
        assert_eq!(numbers(&read(&reader, self.expected_values.len()).await), self.expected_values);
        reader.close().await;
    }
}

/// An offset commit that was polled once is part of the transaction.
async fn check_commit(bootstrap: String, commit: impl AsyncFn(&Processor, usize) -> Result<(), Error>) {
    let mut processor = Processor::new(bootstrap).await;
    at_every_point(async |point| {
        processor.begin(point).await;
        let done = drop_at(point, commit(&processor, point + 1)).await;
        processor.producer.commit_transaction().await.unwrap();
        processor.check_outcome(true, point, if point > 0 { point as i64 + 1 } else { 0 }).await;
        done
    })
    .await
    .unwrap();
    processor.close().await;
}

async fn commit_offsets(bootstrap: String) {
    check_commit(bootstrap, async |processor, done| {
        let offsets = [(first(&processor.source), (done as i64).into())];
        processor.producer.commit_offsets(&processor.consumer, offsets).await
    })
    .await;
}

async fn commit_records(bootstrap: String) {
    check_commit(bootstrap, async |processor, done| {
        processor.producer.commit_records(&processor.consumer, &processor.records[..done]).await
    })
    .await;
}

async fn commit_transaction(bootstrap: String) {
    let mut processor = Processor::new(bootstrap).await;
    let mut number = 0;
    for gives_up in [false, true] {
        at_every_point(async |point| {
            number += 1;
            processor.begin(number).await;
            let offsets = [(first(&processor.source), (number as i64).into())];
            processor.producer.commit_offsets(&processor.consumer, offsets).await.unwrap();
            let result = drop_at(point, processor.producer.commit_transaction()).await;
            // Either call reports the outcome.
            let is_committed = match (&result, gives_up) {
                (Some(result), _) => result.is_ok(),
                (None, false) => processor.producer.commit_transaction().await.is_ok(),
                (None, true) => processor.producer.abort_transaction().await.is_err(),
            };
            assert!(is_committed || gives_up);
            processor.check_outcome(is_committed, number, number as i64).await;
            result
        })
        .await
        .unwrap();
    }
    processor.close().await;
}

async fn commit_and_await_markers(bootstrap: String) {
    let mut processor = Processor::new(bootstrap).await;
    let mut number = 0;
    let has_markers = at_every_point(async |point| {
        number += 1;
        processor.begin(number).await;
        let offsets = [(first(&processor.source), (number as i64).into())];
        processor.producer.commit_offsets(&processor.consumer, offsets).await.unwrap();
        let result = drop_at(point, processor.producer.commit_and_await_markers()).await;
        if result.is_none() {
            // This fails if the dropped future was only waiting for the markers.
            let _ = processor.producer.commit_transaction().await;
        }
        processor.check_outcome(true, number, number as i64).await;
        result
    })
    .await;
    assert!(has_markers.unwrap());
    processor.close().await;
}

async fn abort_transaction(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-abort", 1).await;
    at_every_point(async |point| {
        let producer = transactional(&bootstrap, &unique("dropped-abort")).await;
        producer.begin_transaction().unwrap();
        send(&producer, &topic, 0..1).await;
        producer.flush().await;
        // The producer is dropped, so the abort cannot be called again.
        let result = drop_at(point, producer.abort_transaction()).await;
        if point == 0 {
            producer.close().await;
        }
        drop(producer);
        wait_until_settled(&bootstrap, &topic).await;
        result
    })
    .await
    .unwrap();

    let mut processor = Processor::new(bootstrap).await;
    at_every_point(async |point| {
        processor.begin(point).await;
        let offsets = [(first(&processor.source), 7.into())];
        processor.producer.commit_offsets(&processor.consumer, offsets).await.unwrap();
        let result = drop_at(point, processor.producer.abort_transaction()).await;
        if result.is_none() {
            processor.producer.abort_transaction().await.unwrap();
        }
        processor.check_outcome(false, point, 0).await;
        result
    })
    .await
    .unwrap();
    processor.begin(1000).await;
    processor.producer.commit_transaction().await.unwrap();
    processor.check_outcome(true, 1000, 0).await;
    processor.close().await;
}
