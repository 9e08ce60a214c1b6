//! Aborting transactions that failed or were left open.

use std::sync::atomic::Ordering;

use futures_util::FutureExt as _;
use leat_client::{Consumer, ErrorCode, NewTopic, Producer, ProducerRecord, Start};
use leat_protocol::ApiKey;
use leat_tests::wait::wait_until_async;

use super::groups::member;
use super::proxy::Fault;
use super::transactions::{committed, send, transactional};
use super::{NEVER, consumer, create, faults, first, numbers, proxy, read, topic, unique};

/// Waits until no transaction is open in the topic's first partition. The coordinator would abort
/// one on its own after a minute.
pub(super) async fn wait_until_settled(bootstrap: &str, topic: &str) {
    let partition = [first(topic)];
    let all = consumer(bootstrap, topic, Start::Earliest).await;
    let stable = committed(bootstrap, topic).await;
    wait_until_async("no transaction is open", async || {
        stable.end_offsets(&partition).await.unwrap() == all.end_offsets(&partition).await.unwrap()
    })
    .await;
}

/// A consumer whose offsets are committed only through a producer.
async fn worker(bootstrap: &str, topic: &str) -> Consumer {
    let consumer = member(bootstrap, &unique("worker")).enable_auto_commit(false).build().await.unwrap();
    consumer.assign(&[first(topic)]).await.unwrap();
    consumer
}

pub(crate) async fn a_transaction_that_could_not_begin_can_be_aborted(bootstrap: &str) {
    if !faults::is_one_broker(bootstrap).await {
        return;
    }
    let topic = topic(bootstrap, "unbegun", 1).await;
    let worker = worker(bootstrap, &topic).await;
    let mut expected = Vec::new();
    for (api, fault) in [
        (ApiKey::AddPartitionsToTxn, Fault::Rejected(ErrorCode::TOPIC_AUTHORIZATION_FAILED)),
        // The coordinator has expired the id, as after `transactional.id.expiration.ms`.
        (ApiKey::AddPartitionsToTxn, Fault::Rejected(ErrorCode::INVALID_PRODUCER_ID_MAPPING)),
        (ApiKey::AddOffsetsToTxn, Fault::Rejected(ErrorCode::INVALID_PRODUCER_ID_MAPPING)),
        (ApiKey::AddPartitionsToTxn, Fault::RequestLost),
        (ApiKey::AddPartitionsToTxn, Fault::ResponseLost),
        (ApiKey::AddOffsetsToTxn, Fault::Rejected(ErrorCode::GROUP_AUTHORIZATION_FAILED)),
        (ApiKey::AddOffsetsToTxn, Fault::RequestLost),
        (ApiKey::AddOffsetsToTxn, Fault::ResponseLost),
        // Both cover transaction protocol version 2, in which the brokers add partitions and
        // groups.
        (ApiKey::Produce, Fault::RequestLost),
        (ApiKey::Produce, Fault::ResponseLost),
        (ApiKey::TxnOffsetCommit, Fault::RequestLost),
        (ApiKey::TxnOffsetCommit, Fault::ResponseLost),
    ] {
        let (address, faults) = proxy::start(bootstrap, api, fault).await;
        let builder = Producer::builder().bootstrap(address).transactional_id(unique("unbegun"));
        let producer = builder.set("reconnect.backoff.ms", "5").unwrap().build().await.unwrap();
        // The coordinator responds differently once a transaction has been committed.
        for _ in 0..2 {
            let broken = faults.broken.load(Ordering::Relaxed);
            faults.suspend(false);
            producer.begin_transaction().unwrap();
            if matches!(api, ApiKey::AddPartitionsToTxn | ApiKey::Produce) {
                send(&producer, &topic, -1..0).await;
            } else {
                assert!(producer.commit_offsets(&worker, [(first(&topic), 1.into())]).now_or_never().is_none());
            }
            wait_until_async("the fault occurs", async || faults.broken.load(Ordering::Relaxed) > broken).await;
            if matches!(fault, Fault::Rejected(_)) {
                assert!(producer.commit_transaction().await.is_err(), "{api}, {fault:?}");
            }
            producer.abort_transaction().await.unwrap_or_else(|error| panic!("{api}, {fault:?}: {error}"));
            faults.suspend(true);
            producer.begin_transaction().unwrap();
            let next = expected.len() as i64;
            send(&producer, &topic, next..next + 1).await;
            producer.commit_transaction().await.unwrap();
            expected.push(next);
        }
        producer.close().await;
    }
    assert_eq!(numbers(&read(&committed(bootstrap, &topic).await, expected.len()).await), expected);
    assert!(worker.committed(&[first(&topic)]).await.unwrap().is_empty());
}

pub(crate) async fn closing_a_producer_aborts_what_is_open(bootstrap: &str) {
    let topic = unique("left-open");
    create(bootstrap, NewTopic::new(topic.as_str()).partitions(1).config("max.message.bytes", "1000")).await;
    let worker = worker(bootstrap, &topic).await;
    let offsets = || [(first(&topic), 1.into())];
    let begin = async || {
        let builder = Producer::builder().bootstrap(bootstrap).transactional_id(unique("left-open"));
        let producer = builder.linger(NEVER).build().await.unwrap();
        producer.begin_transaction().unwrap();
        producer
    };
    for scenario in ["delivered", "lingering", "offsets", "spoilt", "dropped", "nothing"] {
        let producer = begin().await;
        match scenario {
            "delivered" => {
                send(&producer, &topic, 0..3).await;
                producer.flush().await;
            }
            "lingering" => send(&producer, &topic, 0..3).await,
            "offsets" => producer.commit_offsets(&worker, offsets()).await.unwrap(),
            "spoilt" => {
                send(&producer, &topic, 0..3).await;
                producer.flush().await;
                let rejected = producer.send(ProducerRecord::to(&*topic).value("x".repeat(5000))).await.unwrap();
                producer.flush().await;
                assert_eq!(rejected.await.unwrap_err().code(), Some(ErrorCode::MESSAGE_TOO_LARGE));
            }
            "dropped" => {
                send(&producer, &topic, 0..3).await;
                assert!(producer.commit_transaction().now_or_never().is_none());
            }
            _ => {}
        }
        producer.close().await;
        wait_until_settled(bootstrap, &topic).await;
        assert!(worker.committed(&[first(&topic)]).await.unwrap().is_empty(), "{scenario}");
    }
    let last = transactional(bootstrap, &unique("left-open")).await;
    last.begin_transaction().unwrap();
    send(&last, &topic, 7..8).await;
    last.commit_transaction().await.unwrap();
    assert_eq!(numbers(&read(&committed(bootstrap, &topic).await, 1).await), [7], "nothing else was committed");
    last.close().await;
}
