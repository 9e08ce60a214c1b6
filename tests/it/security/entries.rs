//! Every entry of a request is authorized, even if it is a duplicate, is malformed, or hits a
//! quota.

use leat_protocol::messages::*;
use leat_protocol::{ApiKey, Uuid};

use super::*;
use crate::harness::{TIMEOUT_MS, create_topic, describe_topic, topic_id};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const INVALID: ErrorCode = ErrorCode::INVALID_REQUEST;

/// Enough to exhaust the mutation quota with one entry.
const PARTITIONS: i32 = 8;

/// A broker with the topic `orders`, its administrator, and a client that has a mutation quota and
/// no permissions.
fn start_locked_down() -> (Broker, TempDir, Connection, Connection) {
    let (broker, directory, mut admin, client) = acls::start_with_authorizer();
    assert_eq!(create_topic(&mut admin, "orders", PARTITIONS, &[]).error_code, ErrorCode::NONE);
    create(&mut admin, vec![AclCreation { host: ADMIN_HOST.to_string().into(), ..allow(TOPIC, "*", ALL) }]);
    let quota = quotas::alter(&mut admin, &[("user", Some("ANONYMOUS"))], "controller_mutation_rate", Some(0.5));
    assert_eq!(quota, ErrorCode::NONE);
    (broker, directory, admin, client)
}

/// The versions of an API, newest first.
fn versions(api: ApiKey) -> impl Iterator<Item = i16> {
    (api.versions().min..=api.versions().max).rev()
}

fn partition_count(admin: &mut Connection, topic: &str) -> i32 {
    i32::try_from(describe_topic(admin, topic).partitions.len()).expect("few partitions")
}

#[test]
fn no_mix_of_names_and_ids_deletes_a_topic_without_permission() {
    let (_broker, _directory, mut admin, mut client) = start_locked_down();
    let id = topic_id(&mut admin, "orders");
    let entry = |name: Option<&str>, topic_id| DeleteTopicState { name: name.map(Str::from), topic_id };
    let (by_name, by_id) = (entry(Some("orders"), Uuid::nil()), entry(None, id));
    let cases = [
        (vec![by_name.clone(), entry(Some("orders"), Uuid::from_u128(7))], vec![DENIED, INVALID]),
        (vec![entry(Some("orders"), id), by_name.clone()], vec![INVALID, DENIED]),
        (vec![entry(Some("other"), id), entry(None, Uuid::nil())], vec![INVALID, INVALID]),
        (vec![by_name.clone(), by_id.clone()], vec![DENIED, DENIED]),
        (vec![by_name; 3], vec![INVALID]),
        (vec![by_id; 2], vec![INVALID]),
    ];
    for (topics, expected) in cases {
        let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
        let codes: Vec<_> = client.call(6, &request).responses.iter().map(|topic| topic.error_code).collect();
        assert_eq!(topic_id(&mut admin, "orders"), id, "{request:?}");
        assert_eq!(codes, expected, "{request:?}");
    }
}

#[test]
fn a_quota_does_not_let_a_duplicate_delete_a_topic() {
    let (_broker, _directory, mut admin, mut client) = start_locked_down();
    for version in versions(ApiKey::DeleteTopics).filter(|version| *version < 6) {
        let topic_names = vec!["orders".into(); 2];
        let response = client.call(version, &DeleteTopicsRequest { topic_names, ..Default::default() });
        assert_eq!(partition_count(&mut admin, "orders"), PARTITIONS, "version {version}");
        assert_eq!(response.responses.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [INVALID]);
    }
}

#[test]
fn a_quota_does_not_let_a_duplicate_create_a_topic() {
    let (_broker, _directory, mut admin, mut client) = start_locked_down();
    let topic = |name: &str| CreatableTopic {
        name: name.into(),
        num_partitions: PARTITIONS,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    for version in versions(ApiKey::CreateTopics) {
        let topics = vec![topic("twice"), topic("once"), topic("twice")];
        let response = client.call(version, &CreateTopicsRequest { topics, ..Default::default() });
        assert_eq!(partition_count(&mut admin, "twice"), 0, "version {version}");
        assert_eq!(response.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [INVALID, DENIED]);
    }
}

#[test]
fn a_quota_does_not_let_a_duplicate_add_partitions() {
    let (_broker, _directory, mut admin, mut client) = start_locked_down();
    let topic = CreatePartitionsTopic { name: "orders".into(), count: 2 * PARTITIONS, assignments: None };
    for version in versions(ApiKey::CreatePartitions) {
        let topics = vec![topic.clone(); 2];
        let response = client.call(version, &CreatePartitionsRequest { topics, ..Default::default() });
        assert_eq!(partition_count(&mut admin, "orders"), PARTITIONS, "version {version}");
        assert_eq!(response.results.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [INVALID]);
    }
}

#[test]
fn duplicate_and_unknown_config_resources_are_invalid_for_an_unauthorized_client() {
    let (_broker, _directory, _admin, mut client) = start_locked_down();
    let resource = |resource_type, name: &str| incremental_alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: Vec::new(),
    };
    let resources = vec![resource(TOPIC, "orders"), resource(TOPIC, "orders"), resource(64, "x"), resource(TOPIC, "x")];
    let response = client.call(1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
    let codes: Vec<_> = response.responses.iter().map(|resource| resource.error_code).collect();
    assert_eq!(codes, [INVALID, INVALID, INVALID, DENIED]);
}

#[test]
fn no_cursor_describes_a_topic_without_permission() {
    let (_broker, _directory, _admin, mut client) = start_locked_down();
    for (topic_name, partition_index, expected) in
        [("a", 0, INVALID), ("z", 0, INVALID), ("a", -1, INVALID), ("orders", -1, INVALID), ("orders", 1, DENIED)]
    {
        let request = DescribeTopicPartitionsRequest {
            topics: vec![describe_topic_partitions::TopicRequest { name: "orders".into() }],
            cursor: Some(describe_topic_partitions::Cursor { topic_name: topic_name.into(), partition_index }),
            ..Default::default()
        };
        let topics = client.call(0, &request).topics;
        let described: Vec<_> = topics.iter().map(|topic| (topic.error_code, topic.partitions.len())).collect();
        assert_eq!(described, [(expected, 0)], "{request:?}");
    }
}

#[test]
fn an_invalid_topic_name_or_key_type_keeps_its_error_for_an_unauthorized_client() {
    let (_broker, _directory, _admin, mut client) = start_locked_down();
    let topics = vec![describe_producers::TopicRequest { name: "no name".into(), partition_indexes: vec![0] }];
    let described = client.call(0, &DescribeProducersRequest { topics });
    assert_eq!(described.topics[0].partitions[0].error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);
    let batched = FindCoordinatorRequest { key_type: 9, coordinator_keys: vec!["k".into()], ..Default::default() };
    assert_eq!(client.call(4, &batched).coordinators[0].error_code, INVALID);
    let single = FindCoordinatorRequest { key_type: 9, key: "k".into(), ..Default::default() };
    assert_eq!(client.call(3, &single).error_code, INVALID);
}

#[test]
fn metadata_creates_only_the_topics_that_the_client_is_authorized_to_create() {
    let (_broker, _directory, mut admin, mut client) = start_locked_down();
    create(&mut admin, vec![allow(TOPIC, "*", DESCRIBE), allow(TOPIC, "own", CREATE)]);
    let topic = |name: &str| MetadataRequestTopic { name: Some(name.into()), topic_id: Uuid::nil() };
    let topics = Some(vec![topic("own"), topic("foreign")]);
    let response = client.call(12, &MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() });
    assert_eq!(response.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [ErrorCode::NONE, DENIED]);
    assert_eq!((partition_count(&mut admin, "own"), partition_count(&mut admin, "foreign")), (1, 0));
}
