//! Producer guarantees.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use leat_client::{Compression, Error, NewTopic, Producer, ProducerRecord, Start, TimestampType};

use super::{NEVER, admin, consumer, create, first, numbers, producer, read, topic, unique};

pub(crate) async fn a_record_keeps_key_value_headers_and_timestamp(bootstrap: &str) {
    let topic = topic(bootstrap, "whole", 1).await;
    let producer = producer(bootstrap).await;
    let full = ProducerRecord::to(topic.as_str())
        .key("k")
        .value("v")
        .timestamp(1_234_567)
        .header("a", "1")
        .header("a", vec![0, 255]);
    let sent = producer.send(full).await.unwrap().await.unwrap();
    assert_eq!((sent.topic.as_ref(), sent.partition, sent.offset, sent.timestamp), (topic.as_str(), 0, 0, 1_234_567));
    producer.send(ProducerRecord::to(topic.as_str())).await.unwrap().await.unwrap();
    producer.send(ProducerRecord::to(topic.as_str()).key("").value("")).await.unwrap().await.unwrap();

    let records = read(&consumer(bootstrap, &topic, Start::Earliest).await, 3).await;
    let record = &records[0];
    assert_eq!((record.offset, record.timestamp, record.timestamp_type), (0, 1_234_567, TimestampType::CreateTime));
    assert_eq!((record.key.as_deref(), record.value.as_deref()), (Some(&b"k"[..]), Some(&b"v"[..])));
    let headers: Vec<_> = record.headers.iter().map(|header| (header.key.as_ref(), header.value.as_deref())).collect();
    assert_eq!(headers, [("a", Some(&b"1"[..])), ("a", Some(&[0, 255][..]))]);
    assert_eq!((&records[1].key, &records[1].value), (&None, &None));
    assert_eq!((records[2].key.as_deref(), records[2].value.as_deref()), (Some(&b""[..]), Some(&b""[..])));
}

pub(crate) async fn every_codec_round_trips(bootstrap: &str) {
    let topic = topic(bootstrap, "codecs", 1).await;
    let mut expected = Vec::new();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let builder = Producer::builder().bootstrap(bootstrap).set("compression.type", codec).unwrap();
        let producer = builder.set("linger.ms", "20").unwrap().build().await.unwrap();
        for i in 0..500 {
            let value = format!("{codec} {i} {}", "abcdefgh".repeat(i % 40));
            expected.push(value.clone());
            drop(producer.send(ProducerRecord::to(topic.as_str()).key(i.to_string()).value(value)).await.unwrap());
        }
        producer.close().await;
    }
    let records = read(&consumer(bootstrap, &topic, Start::Earliest).await, expected.len()).await;
    for (record, expected) in records.iter().zip(&expected) {
        assert_eq!(record.value.as_deref(), Some(expected.as_bytes()));
    }
}

/// The partitions are those that Java's producer (kafka-clients 4.3.1) picks for these keys among
/// 7.
pub(crate) async fn keys_go_where_java_puts_them(bootstrap: &str) {
    let topic = topic(bootstrap, "murmur2", 7).await;
    let producer = producer(bootstrap).await;
    let golden = include_str!("murmur2.tsv");
    let mut checked = 0;
    for line in golden.lines().filter(|line| !line.starts_with('#')) {
        let (key, partition) = line.split_once('\t').unwrap();
        let record = ProducerRecord::to(topic.as_str()).key(key.to_owned());
        let delivery = producer.send(record).await.unwrap();
        assert_eq!(delivery.partition(), partition.parse::<i32>().unwrap(), "key {key:?}");
        checked += 1;
    }
    assert!(checked >= 50);
    producer.close().await;
}

pub(crate) async fn records_without_keys_reach_every_partition(bootstrap: &str) {
    let topic = topic(bootstrap, "sticky", 4).await;
    let producer = producer(bootstrap).await;
    let mut counts = [0; 4];
    let mut runs = 0;
    let mut before = -1;
    for _ in 0..4000 {
        let delivery = producer.send(ProducerRecord::to(topic.as_str()).value(vec![b'x'; 500])).await.unwrap();
        counts[delivery.partition() as usize] += 1;
        runs += usize::from(delivery.partition() != before);
        before = delivery.partition();
    }
    producer.close().await;
    assert!(counts.iter().all(|count| *count > 300), "{counts:?}");
    assert!(runs < 4000 / 10, "records stick to a partition for a batch: {runs} runs");
}

pub(crate) async fn records_without_keys_leave_no_batch_half_full(bootstrap: &str) {
    let topic = topic(bootstrap, "full", 4).await;
    let builder = Producer::builder().bootstrap(bootstrap).set("batch.size", "10000").unwrap();
    let producer = builder.set("linger.ms", "60000").unwrap().build().await.unwrap();
    for _ in 0..2000 {
        drop(producer.send(ProducerRecord::to(topic.as_str()).value(vec![b'x'; 900])).await.unwrap());
    }
    producer.flush().await;
    assert_eq!(producer.statistics().batches, 2000 / 10);
    producer.close().await;
}

pub(crate) async fn records_as_large_as_a_batch_reach_every_partition(bootstrap: &str) {
    let topic = topic(bootstrap, "each", 4).await;
    for codec in ["none", "lz4"] {
        let builder = Producer::builder().bootstrap(bootstrap).set("batch.size", "100").unwrap();
        let producer = builder.set("compression.type", codec).unwrap().build().await.unwrap();
        let mut counts = [0; 4];
        for _ in 0..200 {
            let delivery = producer.send(ProducerRecord::to(topic.as_str()).value(vec![b'x'; 900])).await.unwrap();
            counts[delivery.partition() as usize] += 1;
        }
        producer.close().await;
        assert!(counts.iter().all(|count| *count > 10), "{codec}: {counts:?}");
    }
}

pub(crate) async fn a_partition_keeps_its_order_with_many_batches_in_flight(bootstrap: &str) {
    let topic = topic(bootstrap, "order", 1).await;
    let builder = Producer::builder().bootstrap(bootstrap).set("batch.size", "2000").unwrap();
    let producer = builder.set("linger.ms", "0").unwrap().build().await.unwrap();
    let mut deliveries = Vec::new();
    for i in 0..20_000 {
        deliveries.push(producer.send(ProducerRecord::to(topic.as_str()).value(i.to_string())).await.unwrap());
    }
    for (i, delivery) in deliveries.into_iter().enumerate() {
        assert_eq!(delivery.await.unwrap().offset, i as i64);
    }
    let records = read(&consumer(bootstrap, &topic, Start::Earliest).await, 20_000).await;
    assert!(numbers(&records).into_iter().eq(0..20_000));
}

pub(crate) async fn idempotent_producers_have_an_id_and_sequences(bootstrap: &str) {
    let topic = topic(bootstrap, "idempotent", 1).await;
    let idempotent = producer(bootstrap).await;
    for i in 0..10 {
        idempotent.send(ProducerRecord::to(topic.as_str()).value(i.to_string())).await.unwrap().await.unwrap();
    }
    let admin = admin(bootstrap).await;
    let producers = admin.describe_producers(&[first(&topic)]).await.remove(0).unwrap();
    assert_eq!(producers.len(), 1, "{producers:?}");
    assert!(producers[0].producer_id >= 0);
    assert_eq!((producers[0].producer_epoch, producers[0].last_sequence), (0, 9));

    let plain =
        Producer::builder().bootstrap(bootstrap).set("enable.idempotence", "false").unwrap().build().await.unwrap();
    plain.send(ProducerRecord::to(topic.as_str())).await.unwrap().await.unwrap();
    assert_eq!(admin.describe_producers(&[first(&topic)]).await.remove(0).unwrap().len(), 1);
}

pub(crate) async fn a_send_that_is_dropped_gives_its_memory_back(bootstrap: &str) {
    let topic = topic(bootstrap, "given-back", 1).await;
    let build = async || {
        let builder = Producer::builder().bootstrap(bootstrap).buffer_memory(100_000).linger(NEVER);
        builder.batch_size(1 << 20).build().await.unwrap()
    };
    let record = |topic: &str| ProducerRecord::to(topic).value(vec![7; 90_000]);
    // The next record needs the whole buffer.
    let assert_memory_is_free = async |producer: &Producer| {
        let sent = producer.send(record(&topic)).await.expect("buffer space");
        producer.flush().await;
        sent.await.unwrap();
    };

    let producer = build().await;
    assert!(producer.send(record(&topic)).now_or_never().is_none(), "the topic is not known yet");
    assert_memory_is_free(&producer).await;
    assert!(producer.send(record(&topic).partition(1)).now_or_never().is_none(), "there is no such partition");
    assert_memory_is_free(&producer).await;
    assert!(producer.send(record(&unique("given-back"))).now_or_never().is_none(), "there was no such topic");
    assert_memory_is_free(&producer).await;
    let first = producer.send(record(&topic)).await.unwrap();
    // The buffer is full, so the first record is sent at once. On a busy machine its response may
    // arrive before this call blocks.
    drop(producer.send(record(&topic)).now_or_never());
    first.await.unwrap();
    assert_memory_is_free(&producer).await;
    let (other, waits) = (build().await, record(&topic).partition(1));
    let task = tokio::spawn({
        let other = other.clone();
        async move { other.send(waits).await.map(drop) }
    });
    other.partitions(&topic).await.unwrap();
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
    assert_memory_is_free(&other).await;
    producer.close().await;
    other.close().await;
}

pub(crate) async fn large_records_pass_and_too_large_ones_are_rejected(bootstrap: &str) {
    let name = unique("large");
    let new = NewTopic::new(name.as_str()).partitions(1).config("max.message.bytes", "5000000");
    create(bootstrap, new).await;
    let builder = Producer::builder().bootstrap(bootstrap).set("max.request.size", "8000000").unwrap();
    let producer = builder.build().await.unwrap();
    let value: Bytes = (0..4_000_000_u32).map(|i| (i % 251) as u8).collect();
    let large = producer.send(ProducerRecord::to(name.as_str()).value(value.clone())).await.unwrap();
    let small = producer.send(ProducerRecord::to(name.as_str()).value("small")).await.unwrap();
    assert_eq!((large.await.unwrap().offset, small.await.unwrap().offset), (0, 1));
    let rejected =
        producer.send(ProducerRecord::to(name.as_str()).value(vec![0; 6_000_000])).await.unwrap().await.unwrap_err();
    assert_eq!(rejected.code(), Some(leat_client::ErrorCode::MESSAGE_TOO_LARGE));
    assert!(!rejected.is_retryable());
    let unsent = producer.send(ProducerRecord::to(name.as_str()).value(vec![0; 9_000_000])).await.unwrap_err();
    assert!(matches!(unsent, Error::RecordTooLarge { limit_key: "max.request.size", .. }), "{unsent}");
    // The rejected batch left a gap in the sequence numbers, so later records use a new epoch.
    let after = producer.send(ProducerRecord::to(name.as_str()).value("after")).await.unwrap().await.unwrap();
    assert_eq!(after.offset, 2);

    // The record exceeds max.partition.fetch.bytes, but is still fetched whole.
    let records = read(&consumer(bootstrap, &name, Start::Earliest).await, 3).await;
    assert_eq!(records[0].value.as_ref(), Some(&value));
}

pub(crate) async fn a_batch_too_large_for_the_broker_is_split(bootstrap: &str) {
    for codec in [Compression::None, Compression::Lz4] {
        let name = unique("split");
        let new = NewTopic::new(name.as_str()).partitions(1).config("max.message.bytes", "3000");
        create(bootstrap, new).await;
        let builder = Producer::builder().bootstrap(bootstrap).batch_size(100_000).linger(Duration::from_millis(100));
        let producer = builder.compression(codec).build().await.unwrap();
        let mut deliveries = Vec::new();
        for i in 0..60_u32 {
            // Incompressible data.
            let noise: Vec<u8> =
                (0..1000_u32).map(|j| ((i * 7919 + j).wrapping_mul(2_654_435_761) >> 13) as u8).collect();
            deliveries
                .push(producer.send(ProducerRecord::to(name.as_str()).key(i.to_string()).value(noise)).await.unwrap());
        }
        for (i, delivery) in deliveries.into_iter().enumerate() {
            assert_eq!(delivery.await.unwrap().offset, i as i64);
        }
        let records = read(&consumer(bootstrap, &name, Start::Earliest).await, 60).await;
        for (i, record) in records.iter().enumerate() {
            assert_eq!(record.key.as_deref(), Some(i.to_string().as_bytes()));
        }
        producer.close().await;
    }
}

pub(crate) async fn acks_none_and_leader(bootstrap: &str) {
    let topic = topic(bootstrap, "acks", 1).await;
    for acks in ["0", "1", "all"] {
        let producer = Producer::builder().bootstrap(bootstrap).set("acks", acks).unwrap().build().await.unwrap();
        for i in 0..100 {
            let sent = producer.send(ProducerRecord::to(topic.as_str()).value(i.to_string())).await.unwrap();
            if i == 99 {
                let offset = sent.await.unwrap().offset;
                assert_eq!(offset == -1, acks == "0", "acks={acks}: {offset}");
            }
        }
        producer.close().await;
    }
    read(&consumer(bootstrap, &topic, Start::Earliest).await, 300).await;
}

pub(crate) async fn sending_to_an_invalid_topic_or_partition_fails(bootstrap: &str) {
    let topic = topic(bootstrap, "two", 2).await;
    let producer = Producer::builder().bootstrap(bootstrap).build().await.unwrap();
    let error = producer.send(ProducerRecord::to("not/a/name")).await.unwrap_err();
    assert!(!error.is_retryable(), "{error}");
    let error = producer.send(ProducerRecord::to(topic.as_str()).partition(-3)).await.unwrap_err();
    assert!(!error.is_retryable(), "{error}");
    // None of these leaked memory or stopped the producer.
    producer.send(ProducerRecord::to(topic.as_str()).partition(1)).await.unwrap().await.unwrap();
}

pub(crate) async fn a_closed_producer_rejects_records(bootstrap: &str) {
    let topic = topic(bootstrap, "closed", 1).await;
    let producer = producer(bootstrap).await;
    let sent = producer.send(ProducerRecord::to(topic.as_str()).value("x")).await.unwrap();
    producer.close().await;
    assert_eq!(sent.await.unwrap().offset, 0, "close delivers what was sent");
    assert_eq!(producer.send(ProducerRecord::to(topic.as_str())).await.unwrap_err(), Error::Closed);
}

pub(crate) async fn batches_grow_under_load_within_the_limit_of_their_topic(bootstrap: &str) {
    let topic = unique("growth");
    create(bootstrap, NewTopic::new(topic.as_str()).partitions(1).config("max.message.bytes", "100000")).await;
    // Returns the mean size of the batches.
    let burst = async |producer: &Producer| {
        let (before, mut deliveries) = (producer.statistics(), Vec::new());
        for _ in 0..500 {
            deliveries.push(producer.send(ProducerRecord::to(topic.as_str()).value(vec![7; 4000])).await.unwrap());
        }
        let written = futures_util::future::try_join_all(deliveries).await.unwrap();
        assert!(written.is_sorted_by_key(|record| record.offset));
        let after = producer.statistics();
        (after.bytes - before.bytes) / (after.batches - before.batches)
    };
    let builder = Producer::builder().bootstrap(bootstrap);
    // Without idempotence, a rejected batch would be overtaken.
    let unordered = builder.clone().enable_idempotence(Some(false));
    let growing = builder.clone().build().await.unwrap();
    growing.send(ProducerRecord::to(topic.as_str())).await.unwrap().await.unwrap();
    leat_tests::wait::wait_until_async("the batches have grown", async || burst(&growing).await > 60_000).await;
    for fixed in [unordered, builder.clone().batch_size(16_384), builder.set("batch.size", "16384").unwrap()] {
        let fixed = fixed.build().await.unwrap();
        assert!(burst(&fixed).await.max(burst(&fixed).await) <= 16_384);
    }
}
