//! Futures of a consumer: each position is either unchanged or fully updated.

use std::time::Duration;

use futures_util::StreamExt as _;
use leat_client::{Consumer, Error, ErrorKind, Start, TopicPartition};
use leat_tests::wait::wait_until_async;

use super::super::groups::member;
use super::super::{TIMEOUT, admin, consumer, fill, first, read, topic, unique};
use super::{at_every_point, cases, drop_at};

cases! {
    ConsumerConfig::build => build,
    Consumer::partitions => partitions,
    Consumer::assign => assign,
    Consumer::incremental_assign => incremental_assign,
    Consumer::incremental_unassign => incremental_unassign,
    Consumer::seek => seek,
    Consumer::seek_all => seek_all,
    Consumer::seek_many => seek_many,
    Consumer::position => position,
    Consumer::poll => poll,
    Consumer::recv => recv,
    Consumer::stream => stream,
    PartitionStream::poll => split,
    Consumer::beginning_offsets => beginning_offsets,
    Consumer::end_offsets => end_offsets,
    Consumer::offsets_for_times => offsets_for_times,
    Consumer::find_last_records => find_last_records,
    Consumer::are_in_history => are_in_history,
    Consumer::close => close,
    Consumer::try_close => try_close,
}

/// A topic with 100 records, and a consumer at its start.
async fn reader(bootstrap: &str) -> (String, Consumer) {
    let topic = topic(bootstrap, "dropped-reads", 1).await;
    fill(bootstrap, &topic, 100).await;
    let consumer = consumer(bootstrap, &topic, Start::Earliest).await;
    (topic, consumer)
}

async fn build(bootstrap: String) {
    let build = async |point| drop_at(point, member(&bootstrap, "dropped-build").build()).await;
    at_every_point(build).await.unwrap().close().await;
}

async fn partitions(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-partitions", 3).await;
    let consumer = Consumer::builder().bootstrap(&bootstrap).build().await.unwrap();
    assert_eq!(at_every_point(async |point| drop_at(point, consumer.partitions(&topic)).await).await.unwrap().len(), 3);
    consumer.close().await;
}

async fn assign(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    at_every_point(async |point| drop_at(point, consumer.assign(&[first(&topic)])).await).await.unwrap();
    assert_eq!(read(&consumer, 100).await[0].offset, 0, "what was assigned before keeps its position");
    consumer.close().await;
}

async fn incremental_assign(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    at_every_point(async |point| drop_at(point, consumer.incremental_assign(&[first(&topic)])).await).await.unwrap();
    assert_eq!(read(&consumer, 100).await[0].offset, 0, "what was assigned before keeps its position");
    consumer.close().await;
}

async fn incremental_unassign(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    at_every_point(async |point| drop_at(point, consumer.incremental_unassign(&[first(&topic)])).await).await.unwrap();
    assert!(consumer.assignment().is_empty());
    consumer.close().await;
}

/// Drops `seek` at every point: the next record is at either the old or the new position.
async fn check_seek(bootstrap: String, seek: impl AsyncFn(&Consumer, &TopicPartition, Start) -> Result<(), Error>) {
    let (topic, consumer) = reader(&bootstrap).await;
    let partition = first(&topic);
    let mut at = 0;
    at_every_point(async |point| {
        let (start, to) = if point % 2 == 0 { (Start::Last(30), 70) } else { (Start::Timestamp(21_000), 20) };
        let sought = drop_at(point, seek(&consumer, &partition, start)).await;
        let expected = if sought.is_some() { to } else { at };
        let next = consumer.poll(TIMEOUT).await.unwrap();
        assert_eq!(next[0].offset, expected, "{point}");
        // Seek back, so that the position is never the log end.
        consumer.seek(&partition, Start::Offset(expected)).await.unwrap();
        at = expected;
        sought
    })
    .await
    .unwrap();
    consumer.close().await;
}

async fn seek(bootstrap: String) {
    check_seek(bootstrap, async |consumer, partition, start| consumer.seek(partition, start).await).await;
}

async fn seek_all(bootstrap: String) {
    check_seek(bootstrap, async |consumer, _, start| consumer.seek_all(start).await).await;
}

async fn seek_many(bootstrap: String) {
    check_seek(bootstrap, async |consumer, partition, start| consumer.seek_many(&[(partition.clone(), start)]).await)
        .await;
}

async fn position(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    let result = at_every_point(async |point| {
        // Reassign, so that the position must be fetched.
        consumer.assign(&[]).await.unwrap();
        consumer.assign(&[first(&topic)]).await.unwrap();
        drop_at(point, consumer.position(&first(&topic))).await
    });
    assert_eq!(result.await.unwrap(), 100);
    consumer.close().await;
}

/// Drops `next` at every point: a record that it did not return is returned next.
async fn check_read(consumer: &Consumer, topic: &str, next: impl AsyncFn(&Consumer) -> i64) {
    let mut at = 0;
    at_every_point(async |point| {
        // The seek discards prefetched records, so that the future has to wait.
        consumer.seek(&first(topic), Start::Offset(at)).await.unwrap();
        let returned = drop_at(point, next(consumer)).await;
        if let Some(returned) = returned {
            assert_eq!(returned, at, "{point}");
            at += 1;
        }
        assert_eq!(consumer.position(&first(topic)).await.unwrap(), at, "{point}");
        assert_eq!(next(consumer).await, at, "{point}");
        at += 1;
        returned
    })
    .await;
}

async fn poll(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-poll", 1).await;
    fill(&bootstrap, &topic, 100).await;
    let consumer = Consumer::builder().bootstrap(&bootstrap).max_poll_records(1).build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    check_read(&consumer, &topic, async |consumer| consumer.poll(TIMEOUT).await.unwrap()[0].offset).await;
    consumer.close().await;
}

async fn recv(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    check_read(&consumer, &topic, async |consumer| consumer.recv().await.unwrap().offset).await;
    consumer.close().await;
}

async fn split(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    let next =
        async |consumer: &Consumer| consumer.split(&first(&topic)).unwrap().next().await.unwrap().unwrap().offset;
    check_read(&consumer, &topic, next).await;
    consumer.close().await;
}

async fn stream(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    check_read(&consumer, &topic, async |consumer| consumer.stream().next().await.unwrap().unwrap().offset).await;
    consumer.close().await;
}

async fn beginning_offsets(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    let partition = [first(&topic)];
    let result =
        at_every_point(async |point| drop_at(point, consumer.beginning_offsets(&partition)).await).await.unwrap();
    assert_eq!(result[&partition[0]], 0);
    consumer.close().await;
}

async fn are_in_history(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    let epoch = consumer.recv().await.unwrap().leader_epoch;
    for (offset, expected) in [(0, true), (100, false)] {
        let records = vec![(first(&topic), (offset, epoch))];
        let result = at_every_point(async |point| drop_at(point, consumer.are_in_history(records.clone())).await).await;
        assert_eq!(result.unwrap(), expected);
    }
    consumer.close().await;
}

async fn end_offsets(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    let partition = [first(&topic)];
    let result = at_every_point(async |point| drop_at(point, consumer.end_offsets(&partition)).await).await.unwrap();
    assert_eq!(result[&partition[0]], 100);
    consumer.close().await;
}

async fn find_last_records(bootstrap: String) {
    let (topic, reader) = reader(&bootstrap).await;
    let ends = reader.end_offsets(&[first(&topic)]).await.unwrap();
    let find = async |point| {
        let consumer = Consumer::builder().bootstrap(&bootstrap).build().await.unwrap();
        drop_at(point, consumer.find_last_records(&ends, 3)).await
    };
    assert_eq!(at_every_point(find).await.unwrap()[&first(&topic)], 97);
    reader.close().await;
}

async fn offsets_for_times(bootstrap: String) {
    let (topic, consumer) = reader(&bootstrap).await;
    let times = [(first(&topic), 21_000)];
    let result = at_every_point(async |point| drop_at(point, consumer.offsets_for_times(&times)).await).await.unwrap();
    assert_eq!(result[&first(&topic)], Some((20, 21_000)));
    consumer.close().await;
}

/// Returned records are committed and the member leaves, wherever the future is dropped.
async fn close(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-close", 1).await;
    fill(&bootstrap, &topic, 100).await;
    let admin = admin(&bootstrap).await;
    at_every_point(async |point| {
        let group = unique("dropped-close");
        let builder = member(&bootstrap, &group).max_poll_records(5).session_timeout(Duration::from_secs(300));
        let consumer = builder.build().await.unwrap();
        if point % 4 < 2 {
            consumer.subscribe(&[&topic]).await.unwrap();
        } else {
            consumer.assign(&[first(&topic)]).await.unwrap();
        }
        read(&consumer, 5).await;
        let closed = drop_at(point, consumer.close()).await;
        // The close either completes in the background, or a second call waits for it.
        if point % 2 == 0 {
            consumer.close().await;
        }
        drop(consumer);
        let is_done = async || {
            let offsets = admin.list_group_offsets(&group).await.unwrap();
            let described = admin.describe_groups(&[&group]).await.remove(0).unwrap();
            offsets.get(&first(&topic)).is_some_and(|committed| committed.offset == 5) && described.members.is_empty()
        };
        wait_until_async("the call has taken effect", is_done).await;
        closed
    })
    .await;
}

/// A group with a member rejects the final commit of a consumer that has not joined it.
async fn try_close(bootstrap: String) {
    let topic = topic(&bootstrap, "dropped-try-close", 1).await;
    fill(&bootstrap, &topic, 100).await;
    let group = unique("dropped-try-close");
    let owner = member(&bootstrap, &group).max_poll_records(5).build().await.unwrap();
    owner.subscribe(&[&topic]).await.unwrap();
    read(&owner, 5).await;
    let outsider = member(&bootstrap, &group).max_poll_records(5).build().await.unwrap();
    outsider.assign(&[first(&topic)]).await.unwrap();
    read(&outsider, 5).await;
    let error = at_every_point(async |point| drop_at(point, outsider.try_close()).await).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Rebalanced, "{error}");
    assert_eq!(outsider.try_close().await, Err(error));
    assert_eq!(owner.try_close().await, Ok(()));
}
