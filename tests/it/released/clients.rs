//! Clients that resume where they were when the directory was archived, which shows that the broker
//! retained their state.

use std::time::Duration;

use leat_client::{Admin, Consumer, IsolationLevel, Producer, ProducerRecord, TopicPartition};
use leat_protocol::ErrorCode;
use leat_tests::wait::wait_until_async;

use super::contents::{self, Endpoints};
use crate::harness::{Partition, Target, TransactionalProducer, find_coordinator, producer_batch};

pub(super) async fn resume(endpoints: &Endpoints) {
    let target = Target::at(endpoints.bootstrap.parse().expect("an address"));
    idempotent_producer(endpoints, &target).await;
    transactions(endpoints, &target).await;
    member(endpoints).await;
    compaction(endpoints).await;
}

async fn idempotent_producer(endpoints: &Endpoints, target: &Target) {
    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    let producer_state =
        admin.describe_producers(&[TopicPartition::new("codecs", 0)]).await.remove(0).expect("producers");
    admin.close().await;
    let producer_state = producer_state.first().expect("the producer that wrote the topic");
    let epoch = i16::try_from(producer_state.producer_epoch).expect("an epoch");
    let mut partition = Partition { topic: "codecs".to_owned(), connection: target.connect() };
    let next_batch = |sequence_gap| {
        producer_batch(producer_state.producer_id, epoch, producer_state.last_sequence + 1 + sequence_gap, 1)
    };
    assert_eq!(partition.produce(next_batch(1)).error_code, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    let offset = partition.append(next_batch(0));
    assert_eq!(partition.append(next_batch(0)), offset, "sent again");
}

async fn transactions(endpoints: &Endpoints, target: &Target) {
    let moved = [TopicPartition::new("moved", 0)];
    let committed = async || contents::consume(endpoints, &moved, IsolationLevel::ReadCommitted).await.len();
    let before = committed().await;
    let mut partition = Partition { topic: "moved".to_owned(), connection: target.connect() };
    let mut coordinator = target.connect();
    find_coordinator(&mut coordinator, "movers");
    for (id, offset) in [("mill", 50), ("open", 60)] {
        let mut producer = TransactionalProducer::of(target, id);
        producer.send(&mut partition, &[id]);
        assert_eq!(producer.commit_offset(&mut coordinator, "movers", "codecs", offset), ErrorCode::NONE);
        assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    }
    // The marker reaches the partition shortly after the producer gets its response.
    wait_until_async("two more transactions are committed", async || committed().await >= before + 2).await;
}

/// The static member rejoins and resumes from its committed offsets.
async fn member(endpoints: &Endpoints) {
    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    let committed = admin.list_group_offsets("members").await.expect("offsets");
    admin.close().await;
    let partitions: Vec<_> = committed.keys().cloned().collect();
    let mut unconsumed = contents::consume(endpoints, &partitions, IsolationLevel::ReadUncommitted).await;
    unconsumed.retain(|record| {
        record.offset >= committed[&TopicPartition::new(record.topic.clone(), record.partition)].offset
    });
    assert!(!unconsumed.is_empty(), "something to read");
    let consumer = Consumer::builder().bootstrap(&endpoints.bootstrap).group_id("members".to_owned());
    let consumer = consumer.set("group.instance.id", "one").expect("a property").build().await.expect("a consumer");
    consumer.subscribe(&["deleted"]).await.expect("a subscription");
    let mut read = Vec::new();
    wait_until_async("the member has read the remaining records", async || {
        read.extend(consumer.poll(Duration::from_secs(10)).await.expect("records"));
        read.len() >= unconsumed.len()
    })
    .await;
    read.sort_by_key(|record| (record.partition, record.offset));
    assert_eq!(read, unconsumed);
    consumer.close().await;
}

/// The previously latest record of a key is compacted away once there is a newer one.
async fn compaction(endpoints: &Endpoints) {
    let producer = Producer::builder().bootstrap(&endpoints.bootstrap).build().await.expect("a producer");
    let mut first_new_offset = 0;
    for key in (0..10).chain([0, 0]) {
        let record = ProducerRecord::to("latest").key(key.to_string()).value("later");
        let sent = producer.send(record).await.expect("buffer space").await.expect("an offset");
        first_new_offset = if key == 0 && first_new_offset == 0 { sent.offset } else { first_new_offset };
    }
    producer.close().await;
    let latest = [TopicPartition::new("latest", 0)];
    wait_until_async("the earlier records are compacted", async || {
        contents::consume(endpoints, &latest, IsolationLevel::ReadUncommitted).await[0].offset >= first_new_offset
    })
    .await;
}
