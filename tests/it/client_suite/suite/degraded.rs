//! Partial failures: clients continue with what still works, and report what does not.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leat_client::{Admin, Consumer, Error, ErrorCode, Producer, ProducerRecord, Start, TopicPartition};
use leat_protocol::ApiKey;

use super::groups::member;
use super::proxy::Fault;
use super::{TIMEOUT, admin, faults, fill, first, numbers, proxy, read, topic, unique};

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
    tokio::time::timeout(TIMEOUT, async { while exists().await {} }).await.expect("the topic is deleted");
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
    let builder = Producer::builder().bootstrap(bootstrap).linger(Duration::from_secs(60)).buffer_memory(5000);
    let producer = builder.build().await.unwrap();
    let record = ProducerRecord::to(topic.as_str()).value(vec![7; 1000]);
    let would_block = |result: Result<_, Error>| matches!(result, Err(Error::WouldBlock(_)));
    assert!(would_block(producer.try_send(&record)), "the topic is not known yet");
    let mut deliveries = Vec::new();
    while deliveries.is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
        deliveries.extend(producer.try_send(&record));
    }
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
    let mut stuck = Box::pin(consumer.commit_offsets([(missing.clone(), 1.into()), (first(&topic), 1.into())]));
    assert!(stuck.as_mut().now_or_never().is_none());
    for offset in 2..7 {
        consumer.commit_offsets([(first(&topic), offset.into())]).await.unwrap();
        assert_eq!(consumer.committed(&[first(&topic)]).await.unwrap()[&first(&topic)].offset, offset);
        assert!(stuck.as_mut().now_or_never().is_none(), "the commit is still being retried");
    }
    let short_timeout =
        member(bootstrap, &group).default_api_timeout(Duration::from_millis(500)).build().await.unwrap();
    let error = short_timeout.commit_offsets([(missing, 1.into())]).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), "{error}");
}

pub(crate) async fn seeks_while_nothing_arrives_keep_their_connections(bootstrap: &str) {
    if !faults::is_one_broker(bootstrap).await {
        return;
    }
    let topic = topic(bootstrap, "seeks", 2).await;
    let (address, faults) = proxy::start(bootstrap, ApiKey::Fetch, Fault::RequestLost).await;
    faults.suspend(true);
    let consumer = Consumer::builder().bootstrap(address).build().await.unwrap();
    consumer.assign(&consumer.partitions(&topic).await.unwrap()).await.unwrap();
    let mut after = Vec::new();
    for round in 0..8 {
        match round % 3 {
            0 => consumer.seek_all(Start::Earliest).await.unwrap(),
            1 => consumer.pause(&[first(&topic)]),
            _ => consumer.resume(&[first(&topic)]),
        }
        assert!(consumer.poll(Duration::from_millis(200)).await.unwrap().is_empty());
        after.push(faults.connection_counter.load(Ordering::Relaxed));
    }
    assert_eq!(after[4], after[7], "connections after each round: {after:?}");
}

pub(crate) async fn a_connection_error_names_the_relevant_settings(_: &str) {
    let closed = format!("127.0.0.1:{}", crate::harness::free_port());
    let brief = Duration::from_millis(300);
    for servers in [closed.clone(), format!("{closed},{closed}")] {
        for error in [
            Producer::builder().bootstrap(&servers).default_api_timeout(brief).build().await.err().unwrap(),
            Consumer::builder().bootstrap(&servers).default_api_timeout(brief).build().await.err().unwrap(),
            Admin::builder().bootstrap(&servers).default_api_timeout(brief).build().await.err().unwrap(),
        ] {
            let shown = error.to_string();
            assert!(matches!(error, Error::Connection { .. }), "{shown}");
            for part in [&*servers, "300ms", "refused", "bootstrap.servers", "default.api.timeout.ms"] {
                assert!(shown.contains(part), "{part} is not in: {shown}");
            }
        }
    }
}

pub(crate) async fn every_broker_is_tried_before_an_unresponsive_one_is_retried(bootstrap: &str) {
    // The order is random, so one client alone would often pass by chance.
    let clients = (0..16).map(async |_| {
        let silent = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [one, other] = silent.each_ref().map(|listener| listener.local_addr().unwrap());
        let admin = Admin::builder().bootstrap(format!("{one},{other},{bootstrap}")).build().await.unwrap();
        admin.close().await;
        silent.map(|listener| {
            listener.set_nonblocking(true).unwrap();
            listener.incoming().map_while(Result::ok).count()
        })
    });
    let connections = join_all(clients).await;
    assert!(connections.iter().all(|counts| matches!(counts, [1, 0 | 1])), "{connections:?}");
}
