//! Positions that move: by a reset of the group, or because their topic is replaced.

use leat_client::{
    Error, ErrorCode, GroupProtocol, GroupReset, NewTopic, OffsetReset, ProducerRecord, Start, TopicPartition,
};
use leat_tests::wait::{TIMEOUT, wait_until_async};

use super::groups::member;
use super::{admin, create, fill, first, numbers, producer, read, topic, unique};

pub(crate) async fn a_group_is_reset_unless_it_is_running(bootstrap: &str) {
    let (topic, group, admin) = (topic(bootstrap, "reset", 2).await, unique("reset"), admin(bootstrap).await);
    fill(bootstrap, &topic, 100).await;
    assert!(matches!(admin.reset_group(&group, Start::Earliest).await, Err(Error::Invalid(_))));
    for missing in [
        GroupReset::to(Start::Latest).topic(unique("missing")),
        GroupReset::to_offsets([(TopicPartition::new(topic.as_str(), 2), 0)]),
    ] {
        assert!(matches!(admin.reset_group(&group, missing).await, Err(Error::UnknownTopic(_))));
    }
    let committed =
        async || Vec::from_iter(admin.list_group_offsets(&group).await.unwrap().values().map(|it| it.offset));
    for (reset, expected) in [
        (GroupReset::to_offsets([(first(&topic), 7)]), &[7][..]),
        (Start::Latest.into(), &[100, 0]),
        (Start::Earliest.into(), &[0, 0]),
        (Start::Timestamp(1_000_000).into(), &[100, 0]),
        (GroupReset::shift(-10), &[90, 0]),
        (GroupReset::to(Start::Timestamp(41_000)).topic(&topic), &[40, 0]),
    ] {
        let changes = admin.reset_group(&group, reset).await.unwrap();
        assert_eq!(Vec::from_iter(changes.iter().map(|change| change.to)), expected);
        assert_eq!(committed().await, expected);
    }
    let consumer = member(bootstrap, &group).enable_auto_commit(false).build().await.unwrap();
    consumer.subscribe(&[&topic]).await.unwrap();
    assert!(numbers(&read(&consumer, 60).await).into_iter().eq(40..100));
    assert_eq!(admin.reset_group(&group, Start::Earliest).await.unwrap_err().code(), Some(ErrorCode::NON_EMPTY_GROUP));
    let planned = admin.reset_group(&group, GroupReset::to(Start::Earliest).dry_run(true)).await.unwrap();
    assert_eq!((planned[0].from, planned[0].to, committed().await), (Some(40), 0, vec![40, 0]));
}

async fn recreate(bootstrap: &str, topic: &str) {
    let admin = admin(bootstrap).await;
    admin.delete_topics(&[topic]).await.unwrap();
    wait_until_async("the topic is gone", async || admin.describe_topics(&[topic]).await.unwrap()[0].is_err()).await;
    create(bootstrap, NewTopic::new(topic).partitions(1)).await;
    fill(bootstrap, topic, 150).await;
}

pub(crate) async fn a_recreated_topic_is_read_from_its_start_and_gets_no_old_offset(bootstrap: &str) {
    for protocol in [None, Some(GroupProtocol::Classic), Some(GroupProtocol::Consumer)] {
        let (topic, group) = (topic(bootstrap, "recreated", 1).await, unique("recreated"));
        fill(bootstrap, &topic, 100).await;
        let builder = member(bootstrap, &group).allow_auto_create_topics(false).enable_auto_commit(false);
        let consumer = builder.group_protocol(protocol.unwrap_or(GroupProtocol::Classic)).build().await.unwrap();
        match protocol {
            Some(_) => consumer.subscribe(&[&topic]).await.unwrap(),
            None => consumer.assign(&[first(&topic)]).await.unwrap(),
        }
        let old = read(&consumer, 100).await;
        consumer.pause(&[first(&topic)]);
        recreate(bootstrap, &topic).await;
        consumer.commit().await.unwrap();
        consumer.commit_records(&old).await.unwrap();
        let committed = consumer.committed(&[first(&topic)]).await.unwrap();
        assert!(committed.values().all(|committed| committed.offset == 0), "{protocol:?}: {committed:?}");
        consumer.resume(&[first(&topic)]);
        assert!(numbers(&read(&consumer, 150).await).into_iter().eq(0..150), "{protocol:?}");
    }
}

pub(crate) async fn a_recreated_topic_is_an_error_without_auto_offset_reset(bootstrap: &str) {
    let topic = topic(bootstrap, "recreated", 1).await;
    fill(bootstrap, &topic, 100).await;
    let builder = member(bootstrap, "").allow_auto_create_topics(false).auto_offset_reset(OffsetReset::None);
    let consumer = builder.build().await.unwrap();
    consumer.assign(&[first(&topic)]).await.unwrap();
    consumer.seek_all(Start::Earliest).await.unwrap();
    read(&consumer, 100).await;
    recreate(bootstrap, &topic).await;
    assert!(matches!(consumer.poll(TIMEOUT).await, Err(Error::NoOffset { offset: Some(100), .. })));
    consumer.seek_all(Start::Earliest).await.unwrap();
    read(&consumer, 150).await;
}

pub(crate) async fn a_producer_follows_a_topic_that_is_recreated_with_fewer_partitions(bootstrap: &str) {
    let (topic, producer) = (topic(bootstrap, "shrunk", 4).await, producer(bootstrap).await);
    let send_keys = async || {
        for key in 0..20 {
            drop(producer.send(ProducerRecord::to(topic.as_str()).key(key.to_string())).await.unwrap());
        }
        producer.try_flush().await
    };
    send_keys().await.unwrap();
    recreate(bootstrap, &topic).await;
    // Unless the producer has refreshed its metadata meanwhile, some of these are for removed partitions.
    if let Err(error) = send_keys().await {
        assert!(error.to_string().contains("fewer partitions"), "{error}");
    }
    send_keys().await.unwrap();
}
