//! Partial failures: clients continue with what still works, and report what does not.

use std::time::Duration;

use futures_util::FutureExt as _;
use leat_client::{Consumer, Error, ErrorCode, Producer, ProducerRecord, Start, TopicPartition};
use leat_protocol::ApiKey;
use leat_tests::wait::wait_until_async;

use super::groups::member;
use super::proxy::Fault;
use super::{NEVER, TIMEOUT, admin, faults, fill, first, numbers, proxy, read, topic, unique};

pub(crate) async fn a_deleted_topic_comes_back_only_if_it_is_used(bootstrap: &str) {
    let (admin, topic) = (admin(bootstrap).await, topic(bootstrap, "deleted", 1).await);
    let exists = async || admin.list_topics().await.unwrap().iter().any(|listed| *listed.name == *topic);
    let producer = Producer::builder().bootstrap(bootstrap).set("metadata.max.age.ms", "10").unwrap();
    let producer = producer.build().await.unwrap();
    producer.send(ProducerRecord::to(topic.as_str())).await.unwrap().await.unwrap();
    let consumer = Consumer::builder().bootstrap(bootstrap).set("metadata.max.age.ms", "10").unwrap();
    let consumer = consumer.build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    consumer.seek_all(Start::Earliest).await.unwrap();
    read(&consumer, 1).await;
    admin.delete_topics(&[&topic]).await.unwrap().remove(0).unwrap();
    wait_until_async("the topic is deleted", async || !exists().await).await;
    for _ in 0..20 {
        assert!(consumer.poll(Duration::from_millis(25)).await.unwrap().is_empty());
        assert!(!exists().await, "idle clients recreated the deleted topic");
    }
    producer.send(ProducerRecord::to(topic.as_str())).await.unwrap().await.unwrap();
    assert!(exists().await);
    producer.close().await;
}

pub(crate) async fn a_send_that_never_waits(bootstrap: &str) {
    let topic = topic(bootstrap, "try-send", 1).await;
    let builder = Producer::builder().bootstrap(bootstrap).linger(NEVER).buffer_memory(5000);
    let producer = builder.build().await.unwrap();
    let record = ProducerRecord::to(topic.as_str()).value(vec![7; 1000]);
    let would_block = |result: Result<_, Error>| matches!(result, Err(Error::WouldBlock(_)));
    assert!(would_block(producer.try_send(&record)), "the topic is not known yet");
    let mut deliveries = vec![wait_until_async("the topic is known", async || producer.try_send(&record)).await];
    while let Ok(delivery) = producer.try_send(&record) {
        deliveries.push(delivery);
        assert!(deliveries.len() < 5, "more than buffer.memory allows");
    }
    assert!(would_block(producer.try_send(&record)), "the batch lingers");
    assert!(matches!(producer.try_send(&record.clone().value(vec![7; 5000])), Err(Error::RecordTooLarge { .. })));
    producer.flush().await;
    assert!(matches!(producer.try_send(&record.clone().partition(9)), Err(Error::UnknownTopic(_))));
    deliveries.push(producer.try_send(&record).unwrap());
    producer.close().await;
    assert_eq!(producer.try_send(&record).unwrap_err(), Error::Closed);
    for (offset, delivery) in (0..).zip(deliveries) {
        assert_eq!(delivery.await.unwrap().offset, offset);
    }
    let statistics = producer.statistics();
    assert!(statistics.delivered >= 4 && statistics.failed == 0 && statistics.waiting == 0, "{statistics:?}");
}

pub(crate) async fn corrupt_data_is_an_error_of_poll(bootstrap: &str) {
    if !faults::is_one_broker(bootstrap).await {
        return;
    }
    let topic = topic(bootstrap, "damaged", 1).await;
    fill(bootstrap, &topic, 100).await;
    let (address, faults) = proxy::start(bootstrap, ApiKey::Fetch, Fault::Rejected(ErrorCode::CORRUPT_MESSAGE)).await;
    let consumer = Consumer::builder().bootstrap(address).build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    consumer.seek_all(Start::Offset(10)).await.unwrap();
    for _ in 0..3 {
        let error = consumer.poll(TIMEOUT).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::CORRUPT_MESSAGE));
        assert!(error.to_string().contains(&format!("{topic}-0 at offset 10")), "{error}");
    }
    // Another replica may have the records.
    faults.suspend(true);
    let mut records = Vec::new();
    while records.len() < 90 {
        records.extend(consumer.poll(TIMEOUT).await.unwrap_or_default());
    }
    assert!(numbers(&records).into_iter().eq(10..100));
}

pub(crate) async fn commits_continue_if_one_partition_cannot_be_committed(bootstrap: &str) {
    let (topic, group) = (topic(bootstrap, "commits-on", 1).await, unique("commits-on"));
    let consumer = member(bootstrap, &group).build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    let missing = TopicPartition::new(unique("not-there"), 0);
    let mut stuck = Box::pin(consumer.commit_offsets([(missing, 1.into()), (first(&topic), 1.into())]));
    assert!(stuck.as_mut().now_or_never().is_none());
    for offset in 2..7 {
        consumer.commit_offsets([(first(&topic), offset.into())]).await.unwrap();
        assert_eq!(consumer.committed(&[first(&topic)]).await.unwrap()[&first(&topic)].offset, offset);
        assert!(stuck.as_mut().now_or_never().is_none(), "the commit is still being retried");
    }
}
