//! Replays the calls of tools and operators built for Apache Kafka, with the versions, fields and
//! values that they use.

use std::collections::BTreeMap;

use leat_protocol::messages::alter_configs::{self, AlterConfigsRequest};
use leat_protocol::messages::create_partitions::CreatePartitionsTopic;
use leat_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use leat_protocol::messages::describe_topic_partitions::TopicRequest;
use leat_protocol::messages::incremental_alter_configs::{self, IncrementalAlterConfigsRequest};
use leat_protocol::messages::list_partition_reassignments::ListPartitionReassignmentsTopics;
use leat_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use leat_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use leat_protocol::messages::{
    AlterPartitionReassignmentsRequest, ApiVersionsRequest, CreatableTopic, CreatableTopicConfig,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicState, DeleteTopicsRequest, DescribeClusterRequest,
    DescribeTopicPartitionsRequest, ListConfigResourcesRequest, ListGroupsRequest, ListPartitionReassignmentsRequest,
    MetadataRequest, ReassignablePartition, ReassignableTopic,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::configs::{BROKER, DELETE, SET, TOPIC, describe};
use crate::harness::{Connection, TIMEOUT_MS, find_coordinator, target, unique, wait_until};

const NONE: ErrorCode = ErrorCode::NONE;

/// A tool's connection, and the topic that it works on.
struct Tool {
    connection: Connection,
    topic: String,
}

impl Tool {
    fn new(topic_prefix: &str) -> Self {
        Self { connection: target().connect(), topic: unique(topic_prefix) }
    }

    fn name(&self) -> Str {
        Str::from(self.topic.as_str())
    }

    fn create(
        &mut self,
        version: i16,
        partitions: i32,
        replication_factor: i16,
        configs: &[(&str, &str)],
    ) -> ErrorCode {
        let config =
            |&(name, value): &(&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
        let topic = CreatableTopic {
            name: self.name(),
            num_partitions: partitions,
            replication_factor,
            configs: configs.iter().map(config).collect(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
        self.connection.call(version, &request).topics[0].error_code
    }

    /// The number of the topic's partitions that have a leader, or `None` if the topic does not
    /// exist.
    fn partitions(&mut self) -> Option<usize> {
        let topics = vec![TopicRequest { name: self.name() }];
        let request = DescribeTopicPartitionsRequest { topics, ..DescribeTopicPartitionsRequest::default() };
        let topic = self.connection.call(0, &request).topics.remove(0);
        let with_leader = topic.partitions.iter().filter(|partition| partition.leader_id >= 0).count();
        match topic.error_code {
            NONE => Some(with_leader),
            error => {
                assert_eq!(error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                None
            }
        }
    }

    fn wait_for_partitions(&mut self, partitions: Option<usize>) {
        wait_until("the partitions", || self.partitions() == partitions);
    }

    /// The topic's overrides. Like stateful tools, this distinguishes them from defaults by the
    /// config source.
    fn overrides(&mut self, version: i16) -> BTreeMap<String, String> {
        let resource =
            DescribeConfigsResource { resource_type: TOPIC, resource_name: self.name(), configuration_keys: None };
        let request = DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
        let described = self.connection.call(version, &request).results.remove(0);
        assert_eq!(described.error_code, NONE);
        let topic_level = described.configs.into_iter().filter(|config| config.config_source == 1);
        topic_level.map(|config| (config.name.to_string(), config.value.unwrap_or_default().to_string())).collect()
    }

    fn wait_for_configs(&mut self, version: i16, expected: &[(&str, &str)]) {
        let expected = expected.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        wait_until("the configuration", || self.overrides(version) == expected);
    }

    /// Alters several keys at once. The value of a deleted key is ignored.
    fn alter(&mut self, changes: &[(&str, i8, Option<&str>)]) -> ErrorCode {
        let change =
            |&(name, config_operation, value): &(&str, i8, Option<&str>)| incremental_alter_configs::AlterableConfig {
                name: name.into(),
                config_operation,
                value: value.map(Str::from),
            };
        let resource = incremental_alter_configs::AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: self.name(),
            configs: changes.iter().map(change).collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        self.connection.call(1, &request).responses[0].error_code
    }

    fn create_partitions(&mut self, version: i16, count: i32) -> ErrorCode {
        let topics = vec![CreatePartitionsTopic { name: self.name(), count, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        self.connection.call(version, &request).results[0].error_code
    }

    /// The number of ongoing reassignments of the topic, which the tests expect to be zero.
    fn ongoing_reassignments(&mut self, partitions: Option<Vec<i32>>) -> usize {
        let name = self.name();
        let topics =
            partitions.map(|partition_indexes| vec![ListPartitionReassignmentsTopics { name, partition_indexes }]);
        let listed = self.connection.call(0, &ListPartitionReassignmentsRequest { topics, timeout_ms: TIMEOUT_MS });
        assert_eq!(listed.error_code, NONE);
        listed.topics.iter().filter(|topic| *topic.name == *self.topic).count()
    }

    fn delete(&mut self, version: i16) -> ErrorCode {
        let by_name = DeleteTopicState { name: Some(self.name()), topic_id: Uuid::nil() };
        let (topics, topic_names) = if version >= 6 { (vec![by_name], vec![]) } else { (vec![], vec![self.name()]) };
        let request = DeleteTopicsRequest { topics, topic_names, timeout_ms: TIMEOUT_MS };
        self.connection.call(version, &request).responses[0].error_code
    }

    fn brokers(&mut self) -> Vec<i32> {
        let described = self.connection.call(2, &DescribeClusterRequest::default());
        assert_eq!(described.error_code, NONE);
        described.brokers.iter().map(|broker| broker.broker_id).collect()
    }
}

#[test]
fn kafka_topics() {
    let mut tool = Tool::new("kafka-topics");
    assert_eq!(tool.create(7, -1, -1, &[("file.delete.delay.ms", "1000"), ("segment.bytes", "1048576")]), NONE);
    assert_eq!(tool.create(7, -1, -1, &[]), ErrorCode::TOPIC_ALREADY_EXISTS);
    tool.wait_for_partitions(Some(1));
    let all = MetadataRequest { topics: None, allow_auto_topic_creation: true, ..MetadataRequest::default() };
    let listed = tool.connection.call(12, &all).topics;
    assert!(listed.iter().any(|topic| topic.name == Some(tool.name())), "--list");
    // --describe
    assert!(!tool.brokers().is_empty());
    assert_eq!(tool.ongoing_reassignments(None), 0);
    tool.wait_for_configs(4, &[("file.delete.delay.ms", "1000"), ("segment.bytes", "1048576")]);
    // --alter --partitions
    assert_eq!(tool.create_partitions(3, 3), NONE);
    tool.wait_for_partitions(Some(3));
    assert_eq!(tool.create_partitions(3, 2), ErrorCode::INVALID_PARTITIONS);
    assert_eq!(tool.delete(6), NONE);
    tool.wait_for_partitions(None);
}

#[test]
fn kafka_configs() {
    let mut tool = Tool::new("kafka-configs");
    assert_eq!(tool.create(7, 1, 1, &[("retention.ms", "1000000")]), NONE);
    tool.wait_for_partitions(Some(1));
    // --add-config ... --delete-config ...
    let changes = [
        ("preallocate", SET, Some("true")),
        ("max.message.bytes", SET, Some("2000")),
        ("retention.ms", DELETE, Some("")),
    ];
    assert_eq!(tool.alter(&changes), NONE);
    tool.wait_for_configs(4, &[("max.message.bytes", "2000"), ("preallocate", "true")]);
    assert_eq!(
        tool.alter(&[("preallocate", SET, Some("true")), ("preallocat", SET, Some("true"))]),
        ErrorCode::INVALID_CONFIG
    );
    // --describe --entity-type brokers [--all], with and without --entity-default
    for broker in tool.brokers() {
        assert!(describe(&mut tool.connection, BROKER, &broker.to_string(), None).configs.len() > 300);
    }
    describe(&mut tool.connection, BROKER, "", None);
    // --describe --entity-type groups, client-metrics, topics
    for resource_type in [32, 16, TOPIC] {
        let request = ListConfigResourcesRequest { resource_types: vec![resource_type] };
        let listed = tool.connection.call(1, &request);
        assert_eq!(listed.error_code, NONE);
        assert!(listed.config_resources.iter().all(|resource| resource.resource_type == resource_type));
    }
}

/// Mongey's provider, which uses sarama configured for Kafka 2.7. It plans a change whenever the
/// values it reads differ from those it set.
#[test]
fn terraform() {
    let mut tool = Tool::new("terraform");
    let apis = tool.connection.call(0, &ApiVersionsRequest::default()).api_keys;
    assert!(
        [45, 46].iter().all(|key| apis.iter().any(|api| api.api_key == *key)),
        "it would replace the topic instead"
    );
    let configs = [
        ("cleanup.policy", "compact"),
        ("file.delete.delay.ms", "60000"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("segment.ms", "20000"),
        ("unclean.leader.election.enable", "true"),
    ];
    assert_eq!(tool.create(3, 2, 1, &configs), NONE);
    tool.wait_for_partitions(Some(2));
    tool.wait_for_configs(2, &configs);
    let configs =
        [("cleanup.policy", "compact,delete"), ("message.timestamp.type", "LogAppendTime"), ("preallocate", "true")];
    let config =
        |&(name, value): &(&str, &str)| alter_configs::AlterableConfig { name: name.into(), value: Some(value.into()) };
    let resource = alter_configs::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: tool.name(),
        configs: configs.iter().map(config).collect(),
    };
    let altered = tool.connection.call(1, &AlterConfigsRequest { resources: vec![resource], validate_only: false });
    assert_eq!(altered.responses[0].error_code, NONE);
    tool.wait_for_configs(2, &configs);
    assert_eq!(tool.create_partitions(1, 4), NONE);
    tool.wait_for_partitions(Some(4));
    let brokers = tool.brokers();
    let partition = |partition_index| ReassignablePartition { partition_index, replicas: Some(vec![brokers[0]]) };
    let topics = vec![ReassignableTopic { name: tool.name(), partitions: (0..4).map(partition).collect() }];
    let moved = tool.connection.call(0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert_eq!(moved.error_code, NONE);
    assert!(moved.responses[0].partitions.iter().all(|partition| partition.error_code == NONE), "{moved:?}");
    wait_until("the replicas", || tool.ongoing_reassignments(Some(vec![0, 1, 2, 3])) == 0);
    assert_eq!(tool.delete(3), NONE);
    tool.wait_for_partitions(None);
}

#[test]
fn strimzis_topic_operator() {
    let mut tool = Tool::new("strimzi");
    for broker in tool.brokers() {
        let keys = ["auto.create.topics.enable", "min.insync.replicas"];
        let described = describe(&mut tool.connection, BROKER, &broker.to_string(), Some(&keys));
        assert_eq!(described.configs.iter().filter(|config| config.value.is_some()).count(), 2);
    }
    assert_eq!(tool.partitions(), None);
    assert_eq!(tool.create(7, -1, -1, &[("retention.ms", "7200000"), ("segment.bytes", "1073741824")]), NONE);
    assert_eq!(tool.create(7, -1, -1, &[]), ErrorCode::TOPIC_ALREADY_EXISTS, "the operator treats this as success");
    tool.wait_for_partitions(Some(1));
    tool.wait_for_configs(4, &[("retention.ms", "7200000"), ("segment.bytes", "1073741824")]);
    let changes =
        [("min.insync.replicas", SET, Some("1")), ("retention.ms", DELETE, None), ("flush.ms", SET, Some("5"))];
    assert_eq!(tool.alter(&changes), NONE);
    tool.wait_for_configs(4, &[("flush.ms", "5"), ("min.insync.replicas", "1"), ("segment.bytes", "1073741824")]);
    assert_eq!(tool.create_partitions(3, 2), NONE);
    tool.wait_for_partitions(Some(2));
    assert_eq!(tool.ongoing_reassignments(Some(vec![0, 1])), 0);
    assert_eq!(tool.delete(6), NONE);
    tool.wait_for_partitions(None);
    assert_eq!(tool.delete(6), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the operator treats this as success");
}

/// ACLs are covered in `unsecured`: MirrorMaker copies none if the source has no authorizer.
#[test]
fn mirror_maker_2() {
    let mut tool = Tool::new("a.checkpoints.internal");
    assert_eq!(tool.create(7, 1, 1, &[("cleanup.policy", "compact")]), NONE);
    tool.wait_for_partitions(Some(1));
    // MirrorMaker sends a topic's whole configuration. Keys with a default value at the source are
    // sent as DELETE, with their value.
    let source = describe(&mut tool.connection, TOPIC, &tool.topic.clone(), None);
    let copied = source.configs.iter().filter(|config| !config.name.contains(".replication.throttled."));
    let copied: Vec<_> = copied
        .map(|config| {
            let operation = if config.config_source == 1 { SET } else { DELETE };
            (&*config.name, operation, config.value.as_deref())
        })
        .collect();
    assert!(copied.len() > 30);
    assert_eq!(tool.alter(&copied), NONE);
    tool.wait_for_configs(4, &[("cleanup.policy", "compact")]);
    assert_eq!(tool.create_partitions(3, 1), ErrorCode::INVALID_PARTITIONS, "MirrorMaker treats this as normal");

    // It commits offsets for groups that have no members on this cluster.
    let group = Str::from(tool.topic.as_str());
    find_coordinator(&mut tool.connection, &tool.topic);
    let partitions =
        vec![OffsetCommitRequestPartition { partition_index: 0, committed_offset: 7, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: tool.name(), partitions, ..Default::default() }];
    let commit = OffsetCommitRequest {
        group_id: group.clone(),
        generation_id_or_member_epoch: -1,
        topics,
        ..OffsetCommitRequest::default()
    };
    wait_until("the group's coordinator", || {
        let committed = tool.connection.call(9, &commit);
        committed.topics[0].partitions[0].error_code == NONE
    });
    let groups = vec![OffsetFetchRequestGroup { group_id: group.clone(), topics: None, ..Default::default() }];
    let fetched = tool.connection.call(9, &OffsetFetchRequest { groups, ..Default::default() }).groups.remove(0);
    assert_eq!((fetched.error_code, fetched.topics[0].partitions[0].committed_offset), (NONE, 7));
    let request = ListGroupsRequest { types_filter: vec!["classic".into(), "consumer".into()], ..Default::default() };
    assert!(tool.connection.call(5, &request).groups.iter().any(|listed| listed.group_id == group));
}
