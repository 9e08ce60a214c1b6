//! Tests the responses of the read-only APIs. Where the protocol is ambiguous, they expect the
//! behavior of Kafka 4.4.0.

use leat_node::view::fixture::Cluster;
use leat_protocol::messages::describe_cluster::DescribeClusterRequest;
use leat_protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use leat_protocol::messages::describe_producers::{self as producers, DescribeProducersRequest};
use leat_protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicRequest,
};
use leat_protocol::messages::list_config_resources::ListConfigResourcesRequest;
use leat_protocol::{ErrorCode, Str};

use super::{
    describe_cluster, describe_log_dirs, describe_producers, describe_topic_partitions, list_config_resources,
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

#[test]
fn describe_cluster_returns_brokers_and_rejects_other_endpoint_types() {
    let cluster = Cluster::with_brokers(2);
    let mut request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    let response = describe_cluster::respond(&cluster.view(), &request);
    assert_eq!(
        (response.brokers.len(), &*response.cluster_id, response.cluster_authorized_operations),
        (2, "cluster", 8096)
    );
    request.endpoint_type = 2;
    assert_eq!(describe_cluster::respond(&cluster.view(), &request).error_code, ErrorCode::MISMATCHED_ENDPOINT_TYPE);
    request.endpoint_type = 9;
    assert_eq!(describe_cluster::respond(&cluster.view(), &request).error_code, ErrorCode::UNSUPPORTED_ENDPOINT_TYPE);
}

#[test]
fn a_down_broker_is_listed_only_if_fenced_brokers_are_requested() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.nodes.pop();
    for include_fenced_brokers in [false, true] {
        let request = DescribeClusterRequest { include_fenced_brokers, ..Default::default() };
        let reported = describe_cluster::respond(&cluster.view(), &request).brokers;
        let reported: Vec<_> = reported.iter().map(|broker| (broker.broker_id, broker.is_fenced)).collect();
        assert_eq!(reported, [(0, false), (1, true)][..1 + usize::from(include_fenced_brokers)]);
    }
}

fn page(
    cluster: &Cluster,
    topics: &[&str],
    limit: i32,
    cursor: Option<(&str, i32)>,
) -> DescribeTopicPartitionsResponse {
    let request = DescribeTopicPartitionsRequest {
        topics: topics.iter().map(|name| TopicRequest { name: Str::from(*name) }).collect(),
        response_partition_limit: limit,
        cursor: cursor.map(|(topic, partition_index)| Cursor { topic_name: topic.into(), partition_index }),
    };
    describe_topic_partitions::respond(&cluster.view(), &request)
}

fn page_summary(response: &DescribeTopicPartitionsResponse) -> Vec<(String, i16, Vec<i32>)> {
    let topics = response.topics.iter();
    topics
        .map(|topic| {
            let indexes = topic.partitions.iter().map(|partition| partition.partition_index).collect();
            (topic.name.clone().unwrap_or_default().to_string(), topic.error_code.0, indexes)
        })
        .collect()
}

#[test]
fn paging_by_cursor_returns_each_partition_once() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1).with_topic("b", 3).with_topic("c", 2);
    for requested in [&[][..], &["c", "a", "b", "a"]] {
        for limit in [0, 1, 2, 3, 100] {
            let (mut reported, mut cursor) = (Vec::new(), None::<(String, i32)>);
            loop {
                let next =
                    page(&cluster, requested, limit, cursor.as_ref().map(|(topic, index)| (topic.as_str(), *index)));
                let indexes = page_summary(&next)
                    .into_iter()
                    .flat_map(|(name, _, indexes)| indexes.into_iter().map(move |index| (name.clone(), index)));
                let before = reported.len();
                reported.extend(indexes);
                assert!(reported.len() - before <= limit.max(1) as usize);
                match next.next_cursor {
                    Some(at) => cursor = Some((at.topic_name.to_string(), at.partition_index)),
                    None => break,
                }
            }
            let expected = [("a", 0), ("b", 0), ("b", 1), ("b", 2), ("c", 0), ("c", 1)]
                .map(|(name, index)| (name.to_owned(), index));
            assert_eq!(reported, expected, "limit {limit}");
        }
    }
}

#[test]
fn a_page_has_errors_for_unknown_topics_and_bad_cursors() {
    let cluster = Cluster::with_brokers(1).with_topic("cp", 4);
    let response = page(&cluster, &["cp", "auto1", "a b"], 2, None);
    assert_eq!(
        page_summary(&response),
        [("a b".into(), 17, vec![]), ("auto1".into(), 3, vec![]), ("cp".into(), 0, vec![0, 1])]
    );
    assert_eq!(response.next_cursor.map(|cursor| cursor.partition_index), Some(2));
    assert_eq!(page_summary(&page(&cluster, &["cp"], 2, Some(("b", 1)))), [("cp".into(), 42, vec![])]);
    assert_eq!(page_summary(&page(&cluster, &["cp"], 2, Some(("cp", -1)))), [("cp".into(), 42, vec![])]);
    assert_eq!(page_summary(&page(&cluster, &["cp"], 2, Some(("cp", 99)))), [("cp".into(), 0, vec![])]);
    assert_eq!(page_summary(&page(&cluster, &[], 9, Some(("deleted", 2)))), []);
    assert_eq!(page_summary(&page(&cluster, &[], 9, Some(("b", 2)))), [("cp".into(), 0, vec![0, 1, 2, 3])]);
}

#[test]
fn log_dirs_reports_only_local_replicas() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 2).with_topic("b", 1);
    let all = describe_log_dirs::respond(&cluster.view(), &DescribeLogDirsRequest { topics: None });
    assert_eq!(all.results.len(), 1);
    let dir = &all.results[0];
    assert_eq!((dir.topics.len(), dir.total_bytes, dir.usable_bytes), (2, 10, 4));
    assert_eq!(dir.topics[0].partitions[1].partition_size, 101);
    let requested = |topic: &str, partitions: &[i32]| DescribableLogDirTopic {
        topic: topic.into(),
        partitions: partitions.to_vec(),
    };
    let some = DescribeLogDirsRequest { topics: Some(vec![requested("a", &[0, 9, -1]), requested("nope", &[0])]) };
    let some = describe_log_dirs::respond(&cluster.view(), &some);
    assert_eq!((some.results[0].topics.len(), some.results[0].topics[0].partitions.len()), (1, 1));
    let none = describe_log_dirs::respond(&cluster.view(), &DescribeLogDirsRequest { topics: Some(vec![]) });
    assert_eq!((none.results.len(), none.results[0].topics.len()), (1, 0));
}

#[test]
fn producers_are_described_with_per_partition_errors() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 2);
    let requested = |name: &str, indexes: &[i32]| producers::TopicRequest {
        name: name.into(),
        partition_indexes: indexes.to_vec(),
    };
    let request = DescribeProducersRequest {
        topics: vec![requested("a", &[0, 1, 7]), requested("nope", &[0]), requested("a b", &[0])],
    };
    let id = cluster.topic_id("a");
    assert_eq!(describe_producers::requested_partitions(&cluster.image, &request), [(id, 0), (id, 1)]);
    let response = describe_producers::respond(&cluster.view(), &request);
    let codes: Vec<_> =
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect();
    assert_eq!(
        codes,
        [
            ErrorCode::NONE,
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ErrorCode::INVALID_TOPIC_EXCEPTION
        ]
    );
    assert_eq!(response.topics[0].partitions[0].active_producers[0].producer_id, 9);
    assert_eq!(response.topics[1].name, Str::from("nope"));
}

#[test]
fn resources_are_listed_by_type() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let list = |version, types: &[i8]| {
        let request = ListConfigResourcesRequest { resource_types: types.to_vec() };
        let response = list_config_resources::respond(&cluster.view(), version, &request);
        let names: Vec<_> = response
            .config_resources
            .iter()
            .map(|resource| (resource.resource_type, resource.resource_name.to_string()))
            .collect();
        (response.error_code, names)
    };
    let (logger, broker, topic) = ((8, "0".to_owned()), (BROKER, "0".to_owned()), (TOPIC, "a".to_owned()));
    assert_eq!(list(1, &[]), (ErrorCode::NONE, vec![logger, broker, topic.clone()]));
    assert_eq!(list(1, &[TOPIC, 16]), (ErrorCode::NONE, vec![topic]));
    assert_eq!(list(0, &[]), (ErrorCode::NONE, vec![]));
    assert_eq!(list(1, &[99]), (ErrorCode::UNSUPPORTED_VERSION, vec![]));
}
