//! Extension points: custom partitioners and custom assignors.

use leat_client::{
    Assignor, Error, PartitionAssignor, Producer, ProducerRecord, SubscribedTopics, Subscriber, TopicPartition,
};

use super::groups::member;
use super::memberships::until;
use super::{admin, fill, read, topic, unique};

pub(crate) async fn a_partitioner_decides_unless_the_record_does(bootstrap: &str) {
    let topic = topic(bootstrap, "partitioner", 4).await;
    let by_length = |record: &ProducerRecord, partitions: usize| {
        let length = record.value.as_ref()?.len();
        (length > 0).then_some(if length == 99 { 99 } else { length % partitions })
    };
    let producer = Producer::builder().bootstrap(bootstrap).partitioner(by_length).build().await.unwrap();
    let record = |length: usize| ProducerRecord::to(topic.as_str()).value(vec![7; length]);
    let foobar = leat_client::partition_for_key(b"foobar", 4) as i32;
    for (record, partition) in [
        (record(5), 1),
        (record(6).key("foobar"), 2),
        (record(5).partition(3), 3),
        (ProducerRecord::to(topic.as_str()).key("foobar"), foobar),
        (record(0).key("foobar"), foobar),
    ] {
        assert_eq!(producer.send(record).await.unwrap().await.unwrap().partition, partition);
    }
    let error = producer.send(record(99)).await.unwrap_err();
    assert!(matches!(&error, Error::Invalid(reason) if reason.contains("partition 99")), "{error}");
    producer.close().await;
}

/// Assigns every partition to the member with the lowest instance id.
struct FirstTakesAll;

impl PartitionAssignor for FirstTakesAll {
    fn name(&self) -> &str {
        "first-takes-all"
    }

    fn assign(&self, topics: &SubscribedTopics, members: &[Subscriber]) -> Vec<Vec<TopicPartition>> {
        let first = members.iter().min_by_key(|member| member.instance.clone()).map(|member| &member.id);
        let all = topics
            .counts
            .iter()
            .flat_map(|(topic, count)| (0..*count).map(|partition| TopicPartition { topic: topic.clone(), partition }));
        let all: Vec<_> = all.collect();
        members.iter().map(|member| if Some(&member.id) == first { all.clone() } else { Vec::new() }).collect()
    }
}

pub(crate) async fn a_custom_assignor_assigns_the_partitions(bootstrap: &str) {
    let (topic, group) = (topic(bootstrap, "own-assignor", 3).await, unique("own-assignor"));
    fill(bootstrap, &topic, 30).await;
    let join = async |name: &str| {
        let builder = member(bootstrap, &group).assignor(FirstTakesAll).assignor(Assignor::Range);
        let member = builder.instance(name).build().await.unwrap();
        member.subscribe(&[&topic]).await.unwrap();
        member
    };
    let b = join("b").await;
    // Otherwise `a` could own all partitions only because `b` has not joined yet.
    until(&[&b], || b.assignment().len() == 3).await;
    let a = join("a").await;
    until(&[&a, &b], || a.assignment().len() == 3 && b.assignment().is_empty()).await;
    let described = admin(bootstrap).await.describe_groups(&[&group]).await.remove(0).unwrap();
    assert_eq!(described.assignor, "first-takes-all");
    a.seek_all(leat_client::Start::Earliest).await.unwrap();
    read(&a, 30).await;
    let twice = member(bootstrap, &group).assignor(FirstTakesAll).assignor(FirstTakesAll).build().await;
    assert!(matches!(twice, Err(Error::Config(_))));
}
