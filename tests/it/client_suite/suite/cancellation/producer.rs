//! Futures of a producer without transactions.

use std::time::Duration;

use leat_client::{NewTopic, Producer, ProducerConfig, ProducerRecord, Start};

use super::super::{NEVER, consumer, create, read, topic, unique};
use super::{at_every_point, cases, drop_at};

cases! {
    ProducerConfig::build => build,
    Producer::partitions => partitions,
    Producer::send => send,
    Producer::flush => flush,
    Producer::try_flush => try_flush,
    Producer::try_close => try_close,
    Delivery::poll => delivery,
    Producer::close => close,
}

/// A long linger, so that nothing is sent until it has to be.
fn builder(bootstrap: &str) -> ProducerConfig {
    Producer::builder().bootstrap(bootstrap).linger(NEVER)
}

async fn build(bootstrap: String) {
    let id = unique("dropped-build");
    for id in ["", &id] {
        let build = async |point| drop_at(point, builder(&bootstrap).transactional_id(id.to_owned()).build()).await;
        at_every_point(build).await.unwrap().close().await;
    }
}

async fn partitions(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-partitions", 3).await;
    let producer = builder(&bootstrap).build().await.unwrap();
    assert_eq!(at_every_point(async |point| drop_at(point, producer.partitions(&topic)).await).await.unwrap(), 3);
    producer.close().await;
}

async fn send(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-send", 1).await;
    let record = || ProducerRecord::to(topic.as_str()).value(vec![7; 9_000]);
    let mut sent = 0;
    // First the send waits for metadata; then, behind another record, for buffer space.
    for before in 0..2 {
        at_every_point(async |point| {
            let producer = builder(&bootstrap).buffer_memory(10_000).build().await.unwrap();
            for _ in 0..before {
                drop(producer.send(record()).await.unwrap());
            }
            let delivery = drop_at(point, producer.send(record())).await;
            sent += before + usize::from(delivery.is_some());
            // The next record needs the whole buffer.
            let next = producer.send(record()).await.expect("buffer space");
            producer.flush().await;
            next.await.unwrap();
            sent += 1;
            producer.close().await;
            delivery
        })
        .await
        .unwrap()
        .await
        .unwrap();
    }
    let consumer = consumer(&bootstrap, &topic, Start::Earliest).await;
    read(&consumer, sent).await;
    consumer.close().await;
}

async fn flush(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-flush", 1).await;
    let producer = builder(&bootstrap).build().await.unwrap();
    at_every_point(async |point| {
        let delivery = producer.send(ProducerRecord::to(topic.as_str())).await.unwrap();
        let flushed = drop_at(point, producer.flush()).await;
        producer.flush().await;
        delivery.await.unwrap();
        flushed
    })
    .await;
    producer.close().await;
}

async fn delivery(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-delivery", 1).await;
    let producer = Producer::builder().bootstrap(&bootstrap).linger(Duration::ZERO).build().await.unwrap();
    let mut sent = 0;
    at_every_point(async |point| {
        let delivery = producer.send(ProducerRecord::to(topic.as_str())).await.unwrap();
        sent += 1;
        drop_at(point, delivery).await
    })
    .await
    .unwrap();
    producer.close().await;
    let consumer = consumer(&bootstrap, &topic, Start::Earliest).await;
    read(&consumer, sent).await;
    consumer.close().await;
}

async fn close(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-close", 1).await;
    at_every_point(async |point| {
        let producer = builder(&bootstrap).build().await.unwrap();
        let delivery = producer.send(ProducerRecord::to(topic.as_str())).await.unwrap();
        let closed = drop_at(point, producer.close()).await;
        // The close either completes in the background, or a second call waits for it.
        if point % 2 == 0 {
            producer.close().await;
        }
        drop(producer);
        delivery.await.unwrap();
        closed
    })
    .await;
}

async fn try_flush(bootstrap: String) {
    returns_the_failure(&bootstrap, false).await;
}

async fn try_close(bootstrap: String) {
    returns_the_failure(&bootstrap, true).await;
}

/// A compacted topic rejects a record without a key.
async fn returns_the_failure(bootstrap: &str, closes: bool) {
    let topic = unique("dropped-failure");
    create(bootstrap, NewTopic::new(topic.as_str()).partitions(1).config("cleanup.policy", "compact")).await;
    at_every_point(async |point| {
        let producer = builder(bootstrap).build().await.unwrap();
        drop(producer.send(ProducerRecord::to(topic.as_str())).await.unwrap());
        let call = async || if closes { producer.try_close().await } else { producer.try_flush().await };
        let first = drop_at(point, call()).await;
        assert_eq!(call().await.is_err(), first.is_none());
        first
    })
    .await
    .unwrap_err();
}
