//! What the last survivor of three brokers reports for partitions that cannot elect a leader.

use leat_protocol::ErrorCode;
use leat_protocol::messages::describe_topic_partitions::TopicRequest;
use leat_protocol::messages::{
    CreatableTopic, CreateTopicsRequest, DescribeTopicPartitionsRequest, InitProducerIdRequest, MetadataResponseTopic,
};

use crate::harness::{Cluster, Connection, Target, describe_topic, skip_unless_leat, wait_until};

/// `kafka-topics --under-replicated-partitions` looks for an ISR that is smaller than the replica
/// set.
#[test]
fn the_replicas_of_a_partition_without_a_leader_are_not_in_sync() {
    if skip_unless_leat("the_replicas_of_a_partition_without_a_leader_are_not_in_sync") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let address = cluster.address(1).parse().expect("an address");
    let mut connection = Target::at(address).connect();
    for (name, replication_factor) in [("one", 1), ("two", 2), ("three", 3)] {
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 3, replication_factor, ..CreatableTopic::default() };
        let created = connection.call(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
        wait_until("all are in sync", || {
            describe_topic(&mut connection, name)
                .partitions
                .iter()
                .all(|partition| partition.isr_nodes.len() == partition.replica_nodes.len())
        });
    }
    cluster.kill_nodes(&[2, 3]);
    // A fenced broker closes the connections of clients that retry, so each request has its own.
    for name in ["one", "two", "three"] {
        wait_until("only sole replicas still lead", || {
            let topic = describe_topic(&mut cluster.connect(1), name);
            topic.partitions.iter().all(|partition| partition.leader_id == -1 || partition.replica_nodes == [1])
        });
        let topic = describe_topic(&mut cluster.connect(1), name);
        assert_only_node_1_is_in_sync(&mut cluster.connect(1), &topic);
    }
    // The Java producer retries after this error and fails after others.
    let rejected = cluster.connect(1).call(4, &InitProducerIdRequest::default());
    assert_eq!(rejected.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
}

fn assert_only_node_1_is_in_sync(connection: &mut Connection, topic: &MetadataResponseTopic) {
    let name = topic.name.clone().expect("a name");
    let request = DescribeTopicPartitionsRequest { topics: vec![TopicRequest { name }], ..Default::default() };
    let paged = connection.call(0, &request).topics.remove(0).partitions;
    for (partition, paged) in topic.partitions.iter().zip(&paged) {
        let (down, live): (Vec<i32>, Vec<i32>) = partition.replica_nodes.iter().partition(|node| **node != 1);
        assert_eq!((&partition.isr_nodes, &partition.offline_replicas), (&live, &down), "{partition:?}");
        assert!(partition.leader_epoch >= 0, "the last known epoch: {partition:?}");
        assert_eq!((&paged.isr_nodes, &paged.offline_replicas), (&live, &down), "{paged:?}");
        let error = if partition.leader_id == 1 { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE };
        assert_eq!((partition.error_code, paged.error_code), (error, error));
    }
}
