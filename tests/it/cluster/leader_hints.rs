//! The leader hints that a broker returns to clients that mistake it for a partition's leader
//! (KIP-951).

use leat_protocol::messages::{MetadataRequest, ProduceRequest};
use leat_protocol::{ErrorCode, Str};

use super::members::{connect, create_topic_on};
use super::{elect_preferred, wait_for_leader};
use crate::harness::{Cluster, Partition, batch, skip_unless_leat, topic_id};

/// A node's id, host and port.
type NodeEndpoint = (i32, Str, i32);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_leader_returns_the_leaders_address() {
    if skip_unless_leat("non_leader_returns_the_leaders_address") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    create_topic_on(&cluster, "elsewhere", &[1, 2]).await;
    let leader_id: usize = 1;
    elect_preferred(&cluster, "elsewhere", leader_id).await;
    for node in 1..=3 {
        wait_for_leader(&cluster.address(node), "elsewhere", 0, leader_id).await;
    }
    for node in (1..=3).filter(|node| *node != leader_id) {
        let mut partition = Partition { topic: "elsewhere".to_owned(), connection: connect(&cluster, node) };
        let id = topic_id(&mut partition.connection, "elsewhere");
        let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
        let brokers = partition.connection.call(12, &request).brokers;
        let all_endpoints: Vec<NodeEndpoint> =
            brokers.into_iter().map(|broker| (broker.node_id, broker.host, broker.port)).collect();
        let expected: Vec<NodeEndpoint> =
            all_endpoints.iter().filter(|(id, ..)| *id == leader_id as i32).cloned().collect();
        assert_eq!(expected.len(), 1);

        for version in [9, 10, 12, 13] {
            let mut request: ProduceRequest = partition.produce_request(-1, batch(&["x"]));
            if version >= 13 {
                (request.topic_data[0].name, request.topic_data[0].topic_id) = (Str::default(), id);
            }
            let response = partition.connection.call(version, &request);
            let partition_response = &response.responses[0].partition_responses[0];
            assert_eq!(partition_response.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER, "v{version} of node {node}");
            let endpoints = response
                .node_endpoints
                .into_iter()
                .map(|endpoints| (endpoints.node_id, endpoints.host, endpoints.port));
            if version >= 10 {
                assert_eq!(partition_response.current_leader.leader_id, leader_id as i32);
                assert_eq!(endpoints.collect::<Vec<_>>(), expected, "v{version} of node {node}");
            }
        }
    }
    // Any replica serves consumers. A consumer with a stale epoch gets a leader hint, also from the
    // leader itself.
    for node in 1..=3 {
        let mut partition = Partition { topic: "elsewhere".to_owned(), connection: connect(&cluster, node) };
        let id = topic_id(&mut partition.connection, "elsewhere");
        for version in [15, 16, 18] {
            let mut request = partition.fetch_request(0);
            (request.topics[0].topic, request.topics[0].topic_id) = (Str::default(), id);
            request.topics[0].partitions[0].current_leader_epoch = 0;
            let response = partition.connection.call(version, &request);
            let data = &response.responses[0].partitions[0];
            let expected_error =
                if node == 3 { ErrorCode::NOT_LEADER_OR_FOLLOWER } else { ErrorCode::FENCED_LEADER_EPOCH };
            assert_eq!(
                (data.error_code, data.current_leader.leader_id),
                (expected_error, leader_id as i32),
                "v{version} of node {node}"
            );
            let endpoints: Vec<i32> = response.node_endpoints.iter().map(|endpoints| endpoints.node_id).collect();
            assert_eq!(endpoints, if version >= 16 { vec![leader_id as i32] } else { Vec::new() });
        }
    }
}
