//! Adding partitions.

use leat_protocol::ErrorCode;

use super::{Cluster, status};
use crate::plan::Plan;
use crate::topics::{NewPartitions, partitions};

fn grow<'a>(topic: &'a str, count: i32, assignments: Option<&[&'a [i32]]>) -> NewPartitions<'a> {
    NewPartitions { topic, count, assignments: assignments.map(<[_]>::to_vec) }
}

fn plan(cluster: &Cluster, topics: &[NewPartitions<'_>]) -> Plan<()> {
    let (_, entries) = partitions::authorize(&cluster.authorizer(), topics);
    partitions::plan(&cluster.image, &cluster.alive, &cluster.config, &entries)
}

fn results(cluster: &mut Cluster, topics: Vec<NewPartitions<'_>>) -> Vec<(ErrorCode, String)> {
    cluster.apply(plan(cluster, &topics)).iter().map(status).collect()
}

#[test]
fn adding_partitions_preserves_the_existing_ones() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 2);
    let before = cluster.image.topic("a").expect("a topic").partitions.clone();
    assert_eq!(results(&mut cluster, vec![grow("a", 4, None)])[0].0, ErrorCode::NONE);
    let after = cluster.image.topic("a").expect("a topic");
    assert_eq!((&after.partitions[..2], after.partition_count()), (before.as_slice(), 4));
}

#[test]
fn a_count_that_is_not_an_increase_is_rejected() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 2);
    for count in [2, 1, 0, -1] {
        assert_eq!(results(&mut cluster, vec![grow("a", count, None)])[0].0, ErrorCode::INVALID_PARTITIONS, "{count}");
    }
    assert_eq!(results(&mut cluster, vec![grow("nope", 3, None)])[0].0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(results(&mut cluster, vec![grow("a", i32::MAX, None)])[0].0, ErrorCode::POLICY_VIOLATION);
    let twice = results(&mut cluster, vec![grow("a", 3, None), grow("a", 4, None)]);
    assert_eq!((twice.len(), twice[0].0), (1, ErrorCode::INVALID_REQUEST));
    assert_eq!(cluster.image.partition_count(), 2);
}

#[test]
fn manual_assignments_must_fit_the_topic() {
    let mut cluster = Cluster::with_brokers(2).with_topic("a", 1);
    let invalid: [(i32, &[&[i32]]); 5] = [(3, &[&[0]]), (2, &[&[9]]), (2, &[&[]]), (2, &[&[0, 1]]), (2, &[&[0, 0]])];
    for (count, assignments) in invalid {
        let rejected = results(&mut cluster, vec![grow("a", count, Some(assignments))]);
        assert_eq!(rejected[0].0, ErrorCode::INVALID_REPLICA_ASSIGNMENT, "{assignments:?}");
    }
    assert_eq!(results(&mut cluster, vec![grow("a", 2, Some(&[&[1]]))])[0].0, ErrorCode::NONE);
    assert_eq!(cluster.image.topic("a").expect("a topic").partitions[1].nodes(), [1]);
}

#[test]
fn validate_only_adds_nothing() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let plan = plan(&cluster, &[grow("a", 2, None)]).validate_only(true);
    assert_eq!(cluster.apply(plan), [Ok(())]);
    assert_eq!(cluster.image.partition_count(), 1);
}
