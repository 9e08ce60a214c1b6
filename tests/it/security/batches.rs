//! Admin batches that mix authorized, unauthorized, duplicate and throttled entries.
//!
//! `leat_tools.compat.acls` runs this against Apache Kafka too. Kafka's results are in no
//! particular order, so they are compared as sorted lists.

use std::env;

use leat_protocol::Uuid;
use leat_protocol::messages::*;

use super::*;
use crate::harness::{
    TIMEOUT_MS, create_topic, describe_topic, is_leat, skip_unless_leat, target, topic_id, wait_until,
};

const OK: ErrorCode = ErrorCode::NONE;
const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const INVALID: ErrorCode = ErrorCode::INVALID_REQUEST;
const THROTTLED: ErrorCode = ErrorCode::THROTTLING_QUOTA_EXCEEDED;

/// The client has every permission on `b-own*`, Describe on `b-visible`, and none on other `b-*`.
const CLIENT_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

const MUTATION_RATE: &str = "controller_mutation_rate";

/// One test, because the steps share the ACLs and quotas of one cluster.
#[test]
fn every_entry_of_a_mixed_batch_gets_the_same_error_as_in_kafka() {
    // Only `leat_tools.compat.acls` starts an Apache Kafka with an authorizer.
    if env::var_os(random_acls::ACL_SETS_ENV).is_none()
        && skip_unless_leat("every_entry_of_a_mixed_batch_gets_the_same_error_as_in_kafka")
    {
        return;
    }
    let local_broker = is_leat().then(|| {
        let directory = tempfile::tempdir().expect("a directory");
        (start(directory.path(), &WITH_AUTHORIZER).expect("a broker"), directory)
    });
    let local_broker = local_broker.as_ref().map(|(broker, _)| Target::of(broker));
    let target = local_broker.as_ref().unwrap_or_else(|| self::target());
    let (mut admin, mut client) = (admin(target), target.connect_from(CLIENT_ADDRESS));
    for name in ["b-own", "b-own-id", "b-own-name", "b-visible", "b-secret"] {
        assert_eq!(create_topic(&mut admin, name, 1, &[]).error_code, OK);
    }
    let acls = [(ADMIN_HOST, "b-", ALL), (CLIENT_ADDRESS, "b-own", ALL), (CLIENT_ADDRESS, "b-visible", DESCRIBE)].map(
        |(host, prefix, operation)| AclCreation {
            host: host.to_string().into(),
            resource_pattern_type: PREFIXED,
            ..allow(TOPIC, prefix, operation)
        },
    );
    create(&mut admin, acls.into());
    wait_until("the broker has the topics and ACLs", || {
        ["b-secret", "b-visible"].map(|name| describe_topic(&mut client, name).error_code) == [DENIED, OK]
            && describe_topic(&mut admin, "b-secret").error_code == OK
    });

    check_create_topics(&mut client);
    partitions(&mut client);
    configs(&mut client);
    check_delete_by_name(&mut client);
    check_delete_by_id(&mut admin, &mut client);
    quota(target, &mut admin);

    for name in ["b-own", "b-visible", "b-secret"] {
        assert_eq!(describe_topic(&mut admin, name).error_code, OK, "{name} still exists");
    }
    assert_eq!(delete(&mut admin, vec![DeleteAclsFilter { resource_type_filter: TOPIC, ..all_acls() }]), 3);
}

#[track_caller]
fn assert_results<'a>(results: impl Iterator<Item = (&'a str, ErrorCode)>, expected: &[(&'a str, ErrorCode)]) {
    let (mut results, mut expected) = (Vec::from_iter(results), expected.to_vec());
    results.sort_by_key(|&(name, code)| (name, code.0));
    expected.sort_by_key(|&(name, code)| (name, code.0));
    assert_eq!(results, expected);
}

fn create_topics(client: &mut Connection, topics: &[(&str, i32)]) -> Vec<CreatableTopicResult> {
    let topic = |&(name, num_partitions): &(&str, i32)| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = topics.iter().map(topic).collect();
    client.call(7, &CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() }).topics
}

fn check_create_topics(client: &mut Connection) {
    let names = ["b-twice", "b-own-new", "b-secret", "b-own-twice", "b-new", "b-own", "b-own-twice", "b-twice"];
    assert_results(
        create_topics(client, &names.map(|name| (name, 1))).iter().map(|topic| (&*topic.name, topic.error_code)),
        &[
            ("b-own-new", OK),
            ("b-own", ErrorCode::TOPIC_ALREADY_EXISTS),
            ("b-own-twice", INVALID),
            ("b-twice", INVALID),
            ("b-secret", DENIED),
            ("b-new", DENIED),
        ],
    );
}

fn partitions(client: &mut Connection) {
    let names = ["b-secret", "b-own-id", "b-own", "b-visible", "b-own-absent", "b-own-id", "b-secret"];
    let topics = names.map(|name| CreatePartitionsTopic { name: name.into(), count: 2, assignments: None }).into();
    let response = client.call(3, &CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() });
    assert_results(
        response.results.iter().map(|topic| (&*topic.name, topic.error_code)),
        &[
            ("b-own", OK),
            ("b-own-absent", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ("b-own-id", INVALID),
            ("b-secret", INVALID),
            ("b-visible", DENIED),
        ],
    );
}

fn configs(client: &mut Connection) {
    let resource = |name: &str| incremental_alter_configs::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configs: vec![incremental_alter_configs::AlterableConfig {
            name: "retention.ms".into(),
            config_operation: 0,
            value: Some("3600000".into()),
        }],
    };
    let resources = ["b-secret", "b-own", "b-visible", "b-secret"].map(resource).into();
    let response = client.call(1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
    assert_results(
        response.responses.iter().map(|resource| (&*resource.resource_name, resource.error_code)),
        &[("b-own", OK), ("b-visible", DENIED), ("b-secret", INVALID), ("b-secret", INVALID)],
    );

    let resource = |name: &str| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configuration_keys: None,
    };
    let resources = ["b-visible", "b-own", "b-absent", "b-own-absent"].map(resource).into();
    let results = client.call(4, &DescribeConfigsRequest { resources, ..Default::default() }).results;
    assert!(results.iter().all(|result| result.configs.is_empty() == result.error_code.is_err()));
    assert_results(
        results.iter().map(|result| (&*result.resource_name, result.error_code)),
        &[
            ("b-own", OK),
            ("b-own-absent", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ("b-visible", DENIED),
            ("b-absent", DENIED),
        ],
    );
}

fn check_delete_by_name(client: &mut Connection) {
    let names = ["b-own", "b-secret", "b-own-new", "b-visible", "b-absent", "b-own-absent", "b-own"];
    let request =
        DeleteTopicsRequest { topic_names: names.map(Str::from).into(), timeout_ms: TIMEOUT_MS, ..Default::default() };
    assert_results(
        client
            .call(5, &request)
            .responses
            .iter()
            .map(|topic| (topic.name.as_deref().unwrap_or_default(), topic.error_code)),
        &[
            ("b-own-new", OK),
            ("b-own-absent", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            ("b-own", INVALID),
            ("b-secret", DENIED),
            ("b-visible", DENIED),
            ("b-absent", DENIED),
        ],
    );
}

fn check_delete_by_id(admin: &mut Connection, client: &mut Connection) {
    let [own, deletable, visible, secret] =
        ["b-own", "b-own-id", "b-visible", "b-secret"].map(|name| topic_id(admin, name));
    let entries = [
        (None, secret),
        (None, own),
        (Some("b-own"), secret),
        (None, deletable),
        (Some("b-own-name"), Uuid::nil()),
        (None, visible),
        (None, Uuid::from_u128(7)),
        (None, own),
    ];
    let topics = entries.map(|(name, topic_id)| DeleteTopicState { name: name.map(Str::from), topic_id }).into();
    let response = client.call(6, &DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() });
    assert_results(
        response.responses.iter().map(|topic| (topic.name.as_deref().unwrap_or_default(), topic.error_code)),
        &[
            ("b-own-id", OK),
            ("b-own-name", OK),
            ("b-own", INVALID),
            ("b-visible", DENIED),
            // A duplicate id, an id whose name the client is not authorized to know, and an unknown
            // id.
            ("", INVALID),
            ("", DENIED),
            ("", ErrorCode::UNKNOWN_TOPIC_ID),
        ],
    );

    let entries = [(Some("b-own"), Uuid::nil()), (None, own)];
    let topics = entries.map(|(name, topic_id)| DeleteTopicState { name: name.map(Str::from), topic_id }).into();
    let response = client.call(6, &DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() });
    let results: Vec<_> = response.responses.iter().map(|topic| (topic.topic_id, topic.error_code)).collect();
    assert_eq!(results, [(own, INVALID)], "one topic by name and by id");
    assert_eq!(topic_id(admin, "b-own"), own);
}

/// Each request has a new connection, because a throttled connection is muted.
fn quota(target: &Target, admin: &mut Connection) {
    let user = [("user", Some("ANONYMOUS"))];
    assert_eq!(quotas::alter(admin, &user, MUTATION_RATE, Some(0.5)), OK);
    let assert_mixed_batch = |name: &str, expected| {
        let topics = [("b-denied", 50), ("b-own-twice", 50), ("b-own-twice", 50), (name, 1)];
        let results = create_topics(&mut target.connect_from(CLIENT_ADDRESS), &topics);
        let results = results.iter().map(|topic| (&*topic.name, topic.error_code));
        assert_results(results, &[("b-denied", DENIED), ("b-own-twice", INVALID), (name, expected)]);
    };
    // Denied and duplicate entries are not charged, or the last entry would be throttled.
    assert_mixed_batch("b-own-within-quota", OK);
    let mut number = 0;
    wait_until("the quota is used up", || {
        number += 1;
        create_topics(&mut target.connect_from(CLIENT_ADDRESS), &[(&format!("b-own-{number}"), 20)])[0].error_code
            == THROTTLED
    });
    assert_mixed_batch("b-own-over-quota", THROTTLED);
    assert_eq!(quotas::alter(admin, &user, MUTATION_RATE, None), OK);
}
