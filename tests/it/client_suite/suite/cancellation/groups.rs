//! Futures of a group consumer: joining, leaving and committing happen fully or not at all.

use std::time::Duration;

use leat_client::{Consumer, ConsumerRecord, Error, RebalanceListener, TopicPartition};
use leat_tests::wait::wait_until_async;

use super::super::groups::member;
use super::super::{admin, fill, first, read, topic, unique};
use super::{at_every_point, cases, drop_at};

cases! {
    Consumer::subscribe => subscribe,
    Consumer::subscribe_with => subscribe_with,
    Consumer::subscribe_pattern => subscribe_pattern,
    Consumer::subscribe_pattern_with => subscribe_pattern_with,
    Consumer::unsubscribe => unsubscribe,
    Consumer::commit => commit,
    Commit::poll => commit_async,
    Consumer::commit_offsets => commit_offsets,
    Consumer::commit_records => commit_records,
    Consumer::committed => committed,
}

struct NoopListener;

impl RebalanceListener for NoopListener {}

/// A topic with 100 records, a unique group, and a consumer that has not joined yet.
async fn worker(bootstrap: &str) -> (String, String, Consumer) {
    let (topic, group) = (topic(bootstrap, "dropped-group", 1).await, unique("dropped-group"));
    fill(bootstrap, &topic, 100).await;
    let builder = member(bootstrap, &group).max_poll_records(1).session_timeout(Duration::from_secs(300));
    (topic, group, builder.build().await.unwrap())
}

/// Drops `join` at every point while it waits for an earlier leave.
async fn check_join(bootstrap: String, join: impl AsyncFn(&Consumer, &str) -> Result<(), Error>) {
    let (topic, _, consumer) = worker(&bootstrap).await;
    let mut next = 0;
    at_every_point(async |point| {
        assert!(drop_at(1, consumer.unsubscribe()).await.is_none_or(|left| left.is_ok()));
        let joined = drop_at(point, join(&consumer, &topic)).await;
        if joined.is_none() {
            join(&consumer, &topic).await.unwrap();
        }
        assert_eq!(read(&consumer, 1).await[0].offset, next, "{point}");
        next += 1;
        joined
    })
    .await
    .unwrap();
    consumer.close().await;
}

async fn subscribe(bootstrap: String) {
    check_join(bootstrap, async |consumer, topic| consumer.subscribe(&[topic]).await).await;
}

async fn subscribe_with(bootstrap: String) {
    check_join(bootstrap, async |consumer, topic| consumer.subscribe_with(&[topic], NoopListener).await).await;
}

async fn subscribe_pattern(bootstrap: String) {
    check_join(bootstrap, async |consumer, topic| consumer.subscribe_pattern(topic).await).await;
}

async fn subscribe_pattern_with(bootstrap: String) {
    check_join(bootstrap, async |consumer, topic| consumer.subscribe_pattern_with(topic, NoopListener).await).await;
}

/// Later calls see a consumer that has left the group, with its position committed.
async fn unsubscribe(bootstrap: String) {
    let (topic, group, consumer) = worker(&bootstrap).await;
    let admin = admin(&bootstrap).await;
    let mut next = 0;
    at_every_point(async |point| {
        consumer.subscribe(&[&topic]).await.unwrap();
        assert_eq!(read(&consumer, 1).await[0].offset, next, "{point}");
        next += 1;
        let left = drop_at(point, consumer.unsubscribe()).await;
        if point == 0 {
            consumer.unsubscribe().await.unwrap();
        }
        if point % 2 == 0 {
            consumer.assign(&[first(&topic)]).await.unwrap();
            assert_eq!(read(&consumer, 1).await[0].offset, next, "{point}");
            next += 1;
            consumer.commit().await.unwrap();
            consumer.unsubscribe().await.unwrap();
        }
        wait_until_async("the call has taken effect", async || {
            admin.describe_groups(&[&group]).await[0].as_ref().unwrap().members.is_empty()
        })
        .await;
        left
    })
    .await
    .unwrap();
    consumer.close().await;
}

/// Drops `commit` at every point: once polled, it completes in the background.
async fn check_commit(bootstrap: String, commit: impl AsyncFn(&Consumer, &ConsumerRecord) -> Result<(), Error>) {
    let topic = topic(&bootstrap, "dropped-commit", 1).await;
    fill(&bootstrap, &topic, 100).await;
    let builder = member(&bootstrap, &unique("dropped-commit")).enable_auto_commit(false).max_poll_records(1);
    let consumer = builder.build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    let committed = async || consumer.committed(&[first(&topic)]).await.unwrap().remove(&first(&topic));
    at_every_point(async |point| {
        let record = read(&consumer, 1).await.remove(0);
        let done = drop_at(point, commit(&consumer, &record)).await;
        let expected = (point > 0).then_some(record.offset + 1);
        wait_until_async("the call has taken effect", async || {
            committed().await.map(|committed| committed.offset) == expected
        })
        .await;
        done
    })
    .await
    .unwrap();
    consumer.close().await;
}

async fn commit(bootstrap: String) {
    check_commit(bootstrap, async |consumer, _| consumer.commit().await).await;
}

async fn commit_async(bootstrap: String) {
    check_commit(bootstrap, async |consumer, _| consumer.commit_async()?.await).await;
}

async fn commit_offsets(bootstrap: String) {
    check_commit(bootstrap, async |consumer, record| {
        let partition = TopicPartition { topic: record.topic.clone(), partition: record.partition };
        consumer.commit_offsets([(partition, (record.offset + 1).into())]).await
    })
    .await;
}

async fn commit_records(bootstrap: String) {
    check_commit(bootstrap, async |consumer, record| consumer.commit_records([record]).await).await;
}

async fn committed(bootstrap: String) {
    let (topic, _, consumer) = worker(&bootstrap).await;
    let partition = [first(&topic)];
    consumer.commit_offsets([(first(&topic), 5.into())]).await.unwrap();
    let offsets = at_every_point(async |point| drop_at(point, consumer.committed(&partition)).await).await.unwrap();
    assert_eq!(offsets[&partition[0]].offset, 5);
    consumer.close().await;
}
