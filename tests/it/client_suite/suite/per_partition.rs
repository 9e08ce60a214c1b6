//! Per-partition consumption: split streams, pausing, and incremental assignment.

use std::time::Duration;

use futures_util::StreamExt as _;
use leat_client::{CommittedOffset, Consumer, Error, Start, TopicPartition};

use super::groups::member;
use super::{TIMEOUT, consumer, fill, fill_partitions, first, numbers, producer, read, topic, unique};

fn second(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 1)
}

pub(crate) async fn recv_returns_records_one_by_one(bootstrap: &str) {
    let topic = topic(bootstrap, "recv", 1).await;
    fill(bootstrap, &topic, 20).await;
    let consumer = consumer(bootstrap, &topic, Start::Earliest).await;
    for offset in 0..20 {
        assert_eq!(consumer.position(&first(&topic)).await.unwrap(), offset);
        assert_eq!(consumer.recv().await.unwrap().offset, offset);
    }
    assert!(tokio::time::timeout(Duration::from_millis(50), consumer.recv()).await.is_err());
    consumer.close().await;
    assert_eq!(consumer.recv().await.unwrap_err(), Error::Closed);
}

pub(crate) async fn a_partition_can_have_a_dedicated_stream(bootstrap: &str) {
    let topic = topic(bootstrap, "split", 2).await;
    fill_partitions(bootstrap, &topic, 2, 100).await;
    let consumer = consumer(bootstrap, &topic, Start::Earliest).await;
    let mut split = consumer.split(&first(&topic)).unwrap();
    assert!(matches!(consumer.split(&first(&topic)), Err(Error::Invalid(_))), "the partition is already split");
    assert!(matches!(consumer.split(&TopicPartition::new(topic.as_str(), 7)), Err(Error::Invalid(_))));
    // Read it in a separate task, concurrently with the polls.
    let reading = tokio::spawn(async move {
        for offset in 0..50 {
            assert_eq!(split.next().await.unwrap().unwrap().offset, offset);
        }
        split
    });
    assert!(read(&consumer, 100).await.iter().all(|record| record.partition == 1));
    drop(reading.await.unwrap());
    // The stream has ended, so the polls return the rest.
    let rest = read(&consumer, 50).await;
    assert!(rest.iter().map(|record| (record.partition, record.offset)).eq((50..100).map(|offset| (0, offset))));
    let mut last = consumer.split(&second(&topic)).unwrap();
    let (polled_sender, polled) = tokio::sync::oneshot::channel();
    let end = tokio::spawn(async move { tokio::join!(biased; last.next(), async { polled_sender.send(()) }).0 });
    polled.await.unwrap();
    consumer.incremental_unassign(&[second(&topic)]).await.unwrap();
    assert!(
        tokio::time::timeout(TIMEOUT, end).await.unwrap().unwrap().is_none(),
        "the stream ends when the partition is unassigned"
    );
}

pub(crate) async fn partitions_are_added_and_removed_one_by_one(bootstrap: &str) {
    let topic = topic(bootstrap, "one-by-one", 3).await;
    fill_partitions(bootstrap, &topic, 3, 30).await;
    let consumer = Consumer::builder().bootstrap(bootstrap).set("auto.offset.reset", "earliest").unwrap();
    let consumer = consumer.build().await.unwrap();
    let all: Vec<_> = (0..3).map(|partition| TopicPartition::new(topic.as_str(), partition)).collect();
    consumer.incremental_assign(&all[..1]).await.unwrap();
    read(&consumer, 30).await;
    consumer.incremental_assign(&all[..2]).await.unwrap();
    assert_eq!(consumer.assignment(), all[..2]);
    let records = read(&consumer, 30).await;
    assert!(records.iter().all(|record| record.partition == 1), "the first one keeps its position");
    assert!(matches!(consumer.incremental_unassign(&all[1..]).await, Err(Error::Invalid(_))));
    assert_eq!(consumer.assignment(), all[..2], "nothing has changed");
    consumer.incremental_unassign(&all[..1]).await.unwrap();
    assert_eq!(consumer.assignment(), all[1..2]);
    let member = member(bootstrap, &unique("one-by-one")).build().await.unwrap();
    member.subscribe(&[&topic]).await.unwrap();
    assert!(matches!(member.incremental_assign(&all).await, Err(Error::Invalid(_))));
}

pub(crate) async fn a_paused_partition_with_a_backlog_does_not_hold_up_the_others(bootstrap: &str) {
    let topic = topic(bootstrap, "backlog", 2).await;
    let producer = producer(bootstrap).await;
    for number in 0..2000 {
        let record = leat_client::ProducerRecord::to(topic.as_str()).partition(number % 2);
        drop(producer.send(record.key((number / 2).to_string()).value(vec![7; 1000])).await.unwrap());
    }
    producer.close().await;
    for kbytes in ["1", "64", "200", "900", "100000"] {
        let builder = Consumer::builder().bootstrap(bootstrap).set("queued.max.messages.kbytes", kbytes).unwrap();
        let builder = builder.set("max.partition.fetch.bytes", "50000").unwrap();
        let consumer = builder.max_poll_records(10).build().await.unwrap();
        consumer.assign(&[first(&topic), second(&topic)]).await.unwrap();
        consumer.seek_all(Start::Earliest).await.unwrap();
        let mut records = [Vec::new(), Vec::new()];
        let mut take = |batch: Vec<leat_client::ConsumerRecord>| {
            batch.into_iter().for_each(|record| records[record.partition as usize].push(record.offset));
            (records[0].len(), records[1].len())
        };
        let mut paused = first(&topic);
        while take(consumer.poll(Duration::from_secs(1)).await.unwrap()) != (1000, 1000) {
            // Each poll pauses one of them and resumes the other.
            consumer.resume(&[paused.clone()]);
            paused.partition = 1 - paused.partition;
            let is_done = take(Vec::new());
            if is_done.0 < 1000 && is_done.1 < 1000 {
                consumer.pause(&[paused.clone()]);
            }
        }
        assert!(records.iter().all(|offsets| offsets.iter().copied().eq(0..1000)), "with {kbytes} KiB");
    }
}

pub(crate) async fn commits_use_the_stored_offsets(bootstrap: &str) {
    let (topic, group) = (topic(bootstrap, "stored", 1).await, unique("stored"));
    fill(bootstrap, &topic, 100).await;
    let builder = || member(bootstrap, &group).enable_auto_offset_store(false);
    let consumer = builder().build().await.unwrap();
    consumer.subscribe(&[&topic]).await.unwrap();
    let committed = async || consumer.committed(&[first(&topic)]).await.unwrap().get(&first(&topic)).cloned();
    let records = read(&consumer, 100).await;
    consumer.commit().await.unwrap();
    assert_eq!(committed().await, None, "nothing is stored yet");
    for (stored, offset) in [(&records[..1], 1), (&records[..10], 10), (&records[3..5], 5)] {
        consumer.store_records(stored).unwrap();
        consumer.commit().await.unwrap();
        assert_eq!(committed().await.unwrap().offset, offset);
    }
    let custom = CommittedOffset { offset: 42, leader_epoch: None, metadata: "mine".into() };
    consumer.store_offsets([(first(&topic), custom.clone())]).unwrap();
    assert!(matches!(consumer.store_offsets([(second(&topic), 1.into())]), Err(Error::Invalid(_))));
    consumer.close().await;
    let consumer = member(bootstrap, &group).build().await.unwrap();
    assert_eq!(consumer.committed(&[first(&topic)]).await.unwrap()[&first(&topic)], custom, "committed on close");
    consumer.subscribe(&[&topic]).await.unwrap();
    assert!(numbers(&read(&consumer, 58).await).into_iter().eq(42..100));
    assert!(matches!(consumer.store_records(&records), Err(Error::Invalid(_))), "polls store offsets automatically");
}
