//! Clients that are dropped without `close`, as on an early return.

use std::time::Duration;

use futures_util::future::join_all;
use leat_client::{Consumer, GroupProtocol, Producer, ProducerRecord};

use super::groups::member;
use super::{NEVER, TIMEOUT, fill, first, read, topic, unique};

/// Much longer than the test, so the group can proceed only if the dropped consumer leaves
/// explicitly.
const SESSION: Duration = Duration::from_secs(600);

/// With the consumer protocol, the broker sets the session timeout, which is 45 s.
const LESS_THAN_SESSION: Duration = Duration::from_secs(30);

pub(crate) async fn a_dropped_consumer_leaves_its_group(bootstrap: &str) {
    let topic = topic(bootstrap, "dropped-member", 1).await;
    fill(bootstrap, &topic, 100).await;
    for (protocol, timeout) in [(GroupProtocol::Classic, TIMEOUT), (GroupProtocol::Consumer, LESS_THAN_SESSION)] {
        // Drop with records, without any, while joining, right after joining, and during a poll.
        let waits = [None, Some(0), Some(1), Some(2), Some(3), Some(5), Some(8), Some(20), Some(200)];
        let all = waits.map(|wait| a_dropped_consumer_leaves(bootstrap, &topic, protocol, timeout, wait));
        join_all(all).await;
    }
}

async fn a_dropped_consumer_leaves(
    bootstrap: &str,
    topic: &str,
    protocol: GroupProtocol,
    timeout: Duration,
    wait: Option<u64>,
) {
    let group = unique("dropped-member");
    let join = async || {
        let member = member(bootstrap, &group).group_protocol(protocol).enable_auto_commit(false);
        let member = if protocol == GroupProtocol::Classic { member.session_timeout(SESSION) } else { member };
        let member = member.build().await.unwrap();
        member.subscribe(&[topic]).await.unwrap();
        member
    };
    let dropped = join().await;
    match wait {
        None => _ = read(&dropped, 100).await,
        Some(millis) => _ = tokio::time::timeout(Duration::from_millis(millis), dropped.recv()).await,
    }
    drop(dropped);
    let next = join().await;
    let records = tokio::time::timeout(timeout, read(&next, 100)).await;
    assert_eq!(records.expect("the group waits for a member that is gone").len(), 100, "nothing was committed");
    next.close().await;
}

pub(crate) async fn a_dropped_producer_fails_what_it_has_not_delivered(bootstrap: &str) {
    let topic = topic(bootstrap, "dropped-producer", 1).await;
    let producer = Producer::builder().bootstrap(bootstrap).linger(NEVER).build().await.unwrap();
    let delivery = producer.send(ProducerRecord::to(topic.as_str())).await.unwrap();
    assert_eq!(producer.statistics().waiting, 1);
    drop(producer);
    assert!(delivery.await.is_err());
    let consumer = Consumer::builder().bootstrap(bootstrap).build().await.unwrap();
    assert_eq!(consumer.end_offsets(&[first(&topic)]).await.unwrap()[&first(&topic)], 0);
}
