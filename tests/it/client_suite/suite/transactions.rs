//! Transactions: atomicity, exactly-once processing, and fencing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{FutureExt as _, StreamExt as _};
use leat_client::{Consumer, Error, ErrorCode, IsolationLevel, NewTopic, Producer, ProducerRecord, Start};
use leat_protocol::ApiKey;
use leat_tests::wait::wait_until_async;

use super::groups::member;
use super::proxy::Fault;
use super::{TIMEOUT, admin, create, faults, fill, first, numbers, proxy, read, topic, unique};

pub(super) async fn transactional(bootstrap: &str, id: &str) -> Producer {
    Producer::builder().bootstrap(bootstrap).transactional_id(id.to_owned()).build().await.unwrap()
}

pub(super) async fn committed(bootstrap: &str, topic: &str) -> Consumer {
    let consumer = Consumer::builder().bootstrap(bootstrap).isolation_level(IsolationLevel::ReadCommitted);
    let consumer = consumer.build().await.unwrap();
    consumer.assign(&consumer.partitions(topic).await.unwrap()).await.unwrap();
    consumer.seek_all(Start::Earliest).await.unwrap();
    consumer
}

pub(super) async fn send(producer: &Producer, topic: &str, numbers: std::ops::Range<i64>) {
    for number in numbers {
        drop(producer.send(ProducerRecord::to(topic).value(number.to_string())).await.unwrap());
    }
}

pub(crate) async fn a_transaction_is_seen_whole_or_not_at_all(bootstrap: &str) {
    let topic = topic(bootstrap, "whole", 3).await;
    let producer = transactional(bootstrap, &unique("whole")).await;
    for (at, is_committed) in (0..4).zip([true, false, false, true]) {
        producer.begin_transaction().unwrap();
        send(&producer, &topic, at * 100..at * 100 + 100).await;
        if is_committed {
            producer.commit_transaction().await.unwrap();
        } else {
            producer.flush().await;
            producer.abort_transaction().await.unwrap();
        }
    }
    let consumer = committed(bootstrap, &topic).await;
    let mut actual = numbers(&read(&consumer, 200).await);
    actual.sort_unstable();
    assert_eq!(actual, (0..100).chain(300..400).collect::<Vec<_>>());
    // An empty transaction commits too.
    producer.begin_transaction().unwrap();
    producer.commit_transaction().await.unwrap();
    producer.close().await;
}

pub(crate) async fn consume_transform_produce_is_exactly_once(bootstrap: &str) {
    let (source, target) = (topic(bootstrap, "grain", 1).await, topic(bootstrap, "flour", 1).await);
    fill(bootstrap, &source, 100).await;
    let (id, group) = (unique("mill"), unique("mill"));
    // Every other instance dies after its work, before it commits the transaction.
    for instance in 0..6 {
        let producer = transactional(bootstrap, &id).await;
        let builder = Consumer::builder().bootstrap(bootstrap).group_id(group.clone()).enable_auto_commit(false);
        let builder = builder.isolation_level(IsolationLevel::ReadCommitted).max_poll_records(20);
        let consumer = builder.set("auto.offset.reset", "earliest").unwrap().build().await.unwrap();
        consumer.assign(&[first(&source)]).await.unwrap();
        let mut processed = 0;
        while processed < 40 && consumer.position(&first(&source)).await.unwrap() < 100 {
            let records = consumer.poll(TIMEOUT).await.unwrap();
            assert!(!records.is_empty());
            processed += records.len();
            producer.begin_transaction().unwrap();
            for record in &records {
                drop(producer.send(ProducerRecord::to(&*target).value(record.value.clone().unwrap())).await.unwrap());
            }
            producer.commit_records(&consumer, &records).await.unwrap();
            if instance % 2 == 0 && processed >= 40 {
                producer.flush().await;
                break;
            }
            producer.commit_transaction().await.unwrap();
        }
    }
    let last = transactional(bootstrap, &id).await;
    assert_eq!(numbers(&read(&committed(bootstrap, &target).await, 100).await), (0..100).collect::<Vec<_>>());
    last.close().await;
}

pub(crate) async fn the_next_producer_of_a_transactional_id_fences_the_one_before(bootstrap: &str) {
    let (topic, id) = (topic(bootstrap, "fenced", 1).await, unique("fenced"));
    let before = transactional(bootstrap, &id).await;
    before.begin_transaction().unwrap();
    send(&before, &topic, 0..5).await;
    before.flush().await;
    let next = transactional(bootstrap, &id).await;
    let error = before.commit_transaction().await.unwrap_err();
    let fenced = [ErrorCode::PRODUCER_FENCED, ErrorCode::INVALID_PRODUCER_EPOCH];
    assert!(error.code().is_some_and(|code| fenced.contains(&code)), "{error}");
    assert_eq!(before.begin_transaction().unwrap_err(), error, "fencing is permanent");
    next.begin_transaction().unwrap();
    send(&next, &topic, 5..10).await;
    next.commit_transaction().await.unwrap();
    assert_eq!(numbers(&read(&committed(bootstrap, &topic).await, 5).await), [5, 6, 7, 8, 9]);
}

pub(crate) async fn a_rejected_record_fails_only_its_transaction(bootstrap: &str) {
    let topic = unique("spoilt");
    create(bootstrap, NewTopic::new(topic.as_str()).partitions(1).config("max.message.bytes", "1000")).await;
    let producer = transactional(bootstrap, &unique("spoilt")).await;
    producer.begin_transaction().unwrap();
    send(&producer, &topic, 0..3).await;
    let rejected = producer.send(ProducerRecord::to(&*topic).value("x".repeat(5000))).await.unwrap();
    assert_eq!(rejected.await.unwrap_err().code(), Some(ErrorCode::MESSAGE_TOO_LARGE));
    assert!(producer.commit_transaction().await.is_err());
    assert!(producer.begin_transaction().is_err(), "it has to be aborted first");
    producer.abort_transaction().await.unwrap();
    producer.begin_transaction().unwrap();
    send(&producer, &topic, 3..6).await;
    producer.commit_transaction().await.unwrap();
    assert_eq!(numbers(&read(&committed(bootstrap, &topic).await, 3).await), [3, 4, 5]);
}

pub(crate) async fn a_transactional_producer_sends_in_transactions_only(bootstrap: &str) {
    let topic = topic(bootstrap, "only", 1).await;
    let producer = transactional(bootstrap, &unique("only")).await;
    let invalid = |error: Error| assert!(matches!(error, Error::Invalid(_)), "{error}");
    invalid(producer.send(ProducerRecord::to(&*topic).value("1")).await.unwrap_err());
    invalid(producer.abort_transaction().await.unwrap_err());
    producer.begin_transaction().unwrap();
    invalid(producer.begin_transaction().unwrap_err());
    producer.abort_transaction().await.unwrap();
    let plain = super::producer(bootstrap).await;
    invalid(plain.begin_transaction().unwrap_err());
}

pub(crate) async fn offsets_belong_to_their_transaction_even_if_nobody_waits_for_them(bootstrap: &str) {
    let (topic, id) = (topic(bootstrap, "unwaited", 1).await, unique("unwaited"));
    fill(bootstrap, &topic, 10).await;
    let worker = Arc::new(member(bootstrap, &id).enable_auto_commit(false).build().await.unwrap());
    worker.assign(&[first(&topic)]).await.unwrap();
    let records = read(&worker, 10).await;
    let producer = transactional(bootstrap, &id).await;
    for (variant, expected) in (0..6).zip(1_i64..) {
        let offsets = |offset: i64| [(first(&topic), offset.into())];
        producer.begin_transaction().unwrap();
        match variant {
            0 => assert!(producer.commit_offsets(&worker, offsets(expected)).now_or_never().is_none()),
            1 => assert!(producer.commit_records(&worker, &records[..2]).now_or_never().is_none()),
            2 => {
                let late = tokio::time::timeout(Duration::ZERO, producer.commit_offsets(&worker, offsets(expected)));
                assert!(late.await.is_err());
            }
            3 => tokio::select! {
                biased;
                done = producer.commit_offsets(&worker, offsets(expected)) => done.unwrap(),
                () = std::future::ready(()) => {}
            },
            4 => {
                let (producer, worker, offsets) = (producer.clone(), worker.clone(), offsets(expected));
                let (began, begins) = tokio::sync::oneshot::channel();
                let task = tokio::spawn(async move {
                    let mut commit = std::pin::pin!(producer.commit_offsets(&worker, offsets));
                    assert!(commit.as_mut().now_or_never().is_none());
                    began.send(()).unwrap();
                    commit.await
                });
                begins.await.unwrap();
                task.abort();
            }
            // The last call wins.
            _ => {
                assert!(producer.commit_offsets(&worker, offsets(9)).now_or_never().is_none());
                assert!(producer.commit_offsets(&worker, offsets(expected)).now_or_never().is_none());
            }
        }
        producer.commit_transaction().await.unwrap();
        assert_eq!(
            worker.committed(&[first(&topic)]).await.unwrap()[&first(&topic)].offset,
            expected,
            "variant {variant}"
        );
    }
    producer.close().await;
}

/// Regardless of `isolation.level`: from the old offset, a member would process records again
/// (KIP-447).
pub(crate) async fn fetching_committed_offsets_waits_for_an_open_transaction(bootstrap: &str) {
    if !faults::is_one_broker(bootstrap).await {
        return;
    }
    let (topic, group) = (topic(bootstrap, "unstable", 1).await, unique("unstable"));
    fill(bootstrap, &topic, 10).await;
    let worker = member(bootstrap, &group).enable_auto_commit(false).build().await.unwrap();
    worker.commit_offsets([(first(&topic), 2.into())]).await.unwrap();
    let producer = transactional(bootstrap, &group).await;
    producer.begin_transaction().unwrap();
    producer.commit_offsets(&worker, [(first(&topic), 5.into())]).await.unwrap();
    let listed = admin(bootstrap).await.list_group_offsets(&group).await.unwrap();
    assert_eq!(listed[&first(&topic)].offset, 2, "the admin client sees the last committed offset");

    let (address, faults) = proxy::start(bootstrap, ApiKey::OffsetFetch, Fault::Breaks { one_in: u64::MAX }).await;
    let resume = |variant: usize| -> BoxFuture<'_, i64> {
        let builder = member(&address, &group).enable_auto_commit(false);
        let (topic, partition) = (&topic, [first(&topic)]);
        Box::pin(async move {
            let consumer = builder.build().await.unwrap();
            if variant == 0 {
                consumer.subscribe(&[topic]).await.unwrap();
            } else {
                consumer.assign(&partition).await.unwrap();
            }
            let offset = match variant {
                0 | 1 => read(&consumer, 5).await[0].offset,
                2 => consumer.stream().next().await.unwrap().unwrap().offset,
                3 => consumer.position(&partition[0]).await.unwrap(),
                _ => consumer.committed(&partition).await.unwrap()[&partition[0]].offset,
            };
            consumer.close().await;
            offset
        })
    };
    let ends = async {
        wait_until_async("all consumers fetch offsets", async || faults.seen.load(Ordering::Relaxed) >= 5).await;
        producer.commit_transaction().await.unwrap();
    };
    let (actual, ()) = tokio::join!(join_all((0..5).map(resume)), ends);
    assert_eq!(actual, [5; 5]);
    producer.close().await;
}
