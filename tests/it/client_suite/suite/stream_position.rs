//! Records that a stream has not yielded do not count as consumed.

use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use leat_client::{Consumer, Start};
use leat_tests::wait::wait_until_async;

use super::groups::member;
use super::{TIMEOUT, fill, first, numbers, read, topic, unique};

/// Takes `count` records from a new stream, drops it, and returns their numbers.
async fn next(consumer: &Consumer, count: usize) -> Vec<i64> {
    let records = consumer.stream().take(count).map(Result::unwrap).collect::<Vec<_>>();
    numbers(&tokio::time::timeout(TIMEOUT, records).await.expect("records that were not yielded"))
}

async fn committed(consumer: &Consumer, topic: &str) -> Option<i64> {
    consumer.committed(&[first(topic)]).await.unwrap().get(&first(topic)).map(|committed| committed.offset)
}

pub(crate) async fn a_stream_consumes_only_what_it_has_yielded(bootstrap: &str) {
    let (topic, group) = (topic(bootstrap, "unseen", 1).await, unique("unseen"));
    fill(bootstrap, &topic, 100).await;
    let join = async || {
        let consumer = member(bootstrap, &group).auto_commit_interval(Duration::from_millis(10)).build().await.unwrap();
        consumer.subscribe(&[&topic]).await.unwrap();
        consumer
    };
    let consumer = join().await;
    assert_eq!(next(&consumer, 3).await, [0, 1, 2]);

    // A new stream or a poll continues from there, even after a stream that yielded nothing.
    assert_eq!(next(&consumer, 2).await, [3, 4]);
    assert!(consumer.stream().next().now_or_never().is_none_or(|record| record.unwrap().unwrap().offset == 5));
    consumer.seek(&first(&topic), Start::Offset(5)).await.unwrap();
    consumer.commit().await.unwrap();
    assert_eq!(committed(&consumer, &topic).await, Some(5));

    // Auto-commit covers only yielded records.
    let mut stream = consumer.stream();
    let mut yielded = 5;
    wait_until_async("the position is committed in the background", async || {
        yielded = stream.next().await.unwrap().unwrap().offset + 1;
        committed(&consumer, &topic).await != Some(5)
    })
    .await;
    assert!(committed(&consumer, &topic).await <= Some(yielded));

    // A seek and a pause take effect at the next record.
    consumer.seek(&first(&topic), Start::Offset(50)).await.unwrap();
    assert_eq!(stream.next().await.unwrap().unwrap().offset, 50);
    consumer.pause(&[first(&topic)]);
    assert!(stream.next().now_or_never().is_none());
    drop(stream);
    assert_eq!(consumer.position(&first(&topic)).await.unwrap(), 51);
    consumer.resume(&[first(&topic)]);

    // Unsubscribing and closing both commit the yielded records.
    assert_eq!(next(&consumer, 1).await, [51]);
    consumer.unsubscribe().await.unwrap();
    assert_eq!(committed(&consumer, &topic).await, Some(52));
    consumer.close().await;
    let consumer = join().await;
    assert_eq!(next(&consumer, 8).await, (52..60).collect::<Vec<_>>());
    consumer.close().await;
    let consumer = join().await;
    assert!(numbers(&read(&consumer, 40).await).into_iter().eq(60..100));
    consumer.close().await;
}
