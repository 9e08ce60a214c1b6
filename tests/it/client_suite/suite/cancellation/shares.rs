//! Futures of share consumers and of the share group admin calls: no record and no acknowledgement
//! is lost.

use std::time::Duration;

use futures_util::StreamExt as _;
use leat_client::{Acknowledgement, ShareConsumer, ShareRecord, TopicPartition};
use leat_tests::wait::wait_until_async;

use super::super::shares::{group, worker};
use super::super::{TIMEOUT, admin, fill, first, topic};
use super::admin::check_query;
use super::{at_every_point, cases, drop_at};

cases! {
    ShareConsumerConfig::build => build,
    ShareConsumer::poll => poll,
    ShareConsumer::recv => recv,
    ShareConsumer::stream => stream,
    ShareConsumer::commit => commit,
    ShareConsumer::close => close,
    Admin::list_share_group_offsets => list_share_group_offsets,
    Admin::alter_share_group_offsets => alter_share_group_offsets,
    Admin::delete_share_group_offsets => delete_share_group_offsets,
}

async fn build(bootstrap: String) {
    let group = group(&bootstrap, &[]).await;
    let build =
        async |point| drop_at(point, ShareConsumer::builder().bootstrap(&bootstrap).group(&*group).build()).await;
    at_every_point(build).await.unwrap().close().await;
}

/// A topic with 100 records, a group that starts at the first one, and a member.
async fn member(bootstrap: &str) -> (String, String, ShareConsumer) {
    let (topic, group) = (topic(bootstrap, "dropped-share", 1).await, group(bootstrap, &[]).await);
    fill(bootstrap, &topic, 100).await;
    let member = worker(bootstrap, &group, &topic).await;
    (topic, group, member)
}

/// Drops `next` at every point: every record is still delivered once, in order.
async fn check_receive(bootstrap: String, next: impl AsyncFn(&ShareConsumer) -> Vec<ShareRecord>) {
    let (_, _, member) = member(&bootstrap).await;
    let mut received = at_every_point(async |point| drop_at(point, next(&member)).await).await;
    while received.len() < 100 {
        received.extend(next(&member).await);
    }
    let received = received.iter().map(|record| (record.offset, record.delivery_count));
    assert!(received.eq((0..100).map(|offset| (offset, 1))));
    member.close().await;
}

async fn poll(bootstrap: String) {
    check_receive(bootstrap, async |member| member.poll(TIMEOUT).await.unwrap()).await;
}

async fn recv(bootstrap: String) {
    check_receive(bootstrap, async |member| vec![member.recv().await.unwrap()]).await;
}

async fn stream(bootstrap: String) {
    check_receive(bootstrap, async |member| vec![member.stream().next().await.unwrap().unwrap()]).await;
}

async fn commit(bootstrap: String) {
    let (topic, group, member) = member(&bootstrap).await;
    let mut accepted = 0;
    let committed = at_every_point(async |point| {
        member.acknowledge(&member.recv().await.unwrap(), Acknowledgement::Accept).unwrap();
        accepted += 1;
        drop_at(point, member.commit()).await
    });
    committed.await.unwrap();
    // Apache Kafka updates a group's start offset one acknowledgement late, but its lag at once.
    let admin = admin(&bootstrap).await;
    let current_lag =
        async || admin.list_share_group_offsets(&group).await.unwrap().get(&first(&topic)).map(|it| it.lag);
    wait_until_async(
        "the call has taken effect",
        async || matches!(current_lag().await, Some(lag) if lag.is_none_or(|lag| lag == 100 - accepted)),
    )
    .await;
    member.close().await;
    admin.close().await;
}

async fn close(bootstrap: String) {
    let (topic, group, first) = member(&bootstrap).await;
    first.close().await;
    let admin = admin(&bootstrap).await;
    at_every_point(async |point| {
        let member = worker(&bootstrap, &group, &topic).await;
        drop(member.poll(Duration::ZERO).await);
        let closed = drop_at(point, member.close()).await;
        drop(member);
        wait_until_async("the call has taken effect", async || {
            admin.describe_groups(&[&group]).await.remove(0).unwrap().members.is_empty()
        })
        .await;
        closed
    })
    .await;
    admin.close().await;
}

/// A group without members that has accepted one record.
async fn idle_group(bootstrap: &str) -> (String, TopicPartition) {
    let (topic, group, member) = member(bootstrap).await;
    member.acknowledge(&member.recv().await.unwrap(), Acknowledgement::Accept).unwrap();
    member.commit().await.unwrap();
    member.close().await;
    (group, first(&topic))
}

async fn list_share_group_offsets(bootstrap: String) {
    let (group, partition) = idle_group(&bootstrap).await;
    let listed = check_query(&bootstrap, async |admin| admin.list_share_group_offsets(&group).await.unwrap()).await;
    assert!(listed.contains_key(&partition));
}

async fn alter_share_group_offsets(bootstrap: String) {
    let (group, partition) = idle_group(&bootstrap).await;
    let offsets = [(partition.clone(), 7)];
    let altered = check_query(&bootstrap, async |admin| {
        admin.alter_share_group_offsets(&group, &offsets).await.unwrap().remove(0)
    });
    altered.await.unwrap();
    assert_eq!(admin(&bootstrap).await.list_share_group_offsets(&group).await.unwrap()[&partition].start, 7);
}

async fn delete_share_group_offsets(bootstrap: String) {
    let (group, partition) = idle_group(&bootstrap).await;
    check_query(&bootstrap, async |admin| _ = admin.delete_share_group_offsets(&group, &[&partition.topic]).await)
        .await;
    assert!(admin(&bootstrap).await.list_share_group_offsets(&group).await.unwrap().is_empty());
}
