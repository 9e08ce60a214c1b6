//! ACLs as administrators and clients see them.

use std::net::Ipv4Addr;

use leat_protocol::messages::*;
use leat_protocol::records::{Builder, Compression};
use leat_protocol::{ErrorCode, Records, Str};
use tempfile::TempDir;

use super::*;
use crate::harness::{Broker, TIMEOUT_MS, Target, batch, create_topic, describe_topic, start};

const CLIENT_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// Starts a broker with an authorizer. Also returns an administrator's connection and a client's
/// from `CLIENT_HOST`.
pub(super) fn start_with_authorizer() -> (Broker, TempDir, Connection, Connection) {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = start(directory.path(), &WITH_AUTHORIZER).expect("a broker");
    let target = Target::of(&broker);
    let (admin, client) = (admin(&target), target.connect_from(CLIENT_HOST));
    (broker, directory, admin, client)
}

#[test]
fn acls_are_described_as_created_and_survive_a_restart() {
    let (broker, directory, mut admin, _) = start_with_authorizer();
    let acl = AclCreation { resource_pattern_type: PREFIXED, ..allow(TOPIC, "orders-", READ) };
    create(&mut admin, vec![acl.clone(), acl, allow(TOPIC, "*", DESCRIBE)]);
    broker.stop();
    let broker = start(directory.path(), &WITH_AUTHORIZER).expect("a broker");
    let mut admin = Target::of(&broker).connect_from(ADMIN_HOST);
    let matching_filter = DescribeAclsRequest {
        resource_type_filter: TOPIC,
        resource_name_filter: Some("orders-eu".into()),
        pattern_type_filter: 2,
        operation: 1,
        permission_type: 1,
        ..DescribeAclsRequest::default()
    };
    let described = admin.call(3, &matching_filter);
    let names: Vec<_> =
        described.resources.iter().map(|resource| (&*resource.resource_name, resource.pattern_type)).collect();
    assert_eq!(names, [("*", LITERAL), ("orders-", PREFIXED)]);
    assert_eq!(described.resources[1].acls.len(), 1, "duplicate ACLs are stored once");
    let prefixed = DeleteAclsFilter { pattern_type_filter: PREFIXED, ..all_acls() };
    assert_eq!(delete(&mut admin, vec![prefixed]), 1);
    assert_eq!(admin.call(3, &matching_filter).resources.len(), 1);
}

#[test]
fn acl_that_would_protect_nothing_is_rejected() {
    let (_broker, _directory, mut admin, _) = start_with_authorizer();
    let invalid_acls = vec![
        allow(TOPIC, "", READ),
        allow(CLUSTER, "cluster", READ),
        allow(TOPIC, "a", 1),
        AclCreation { principal: "ann".into(), ..allow(TOPIC, "a", READ) },
    ];
    let results = admin.call(3, &CreateAclsRequest { creations: invalid_acls }).results;
    assert_eq!(results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [ErrorCode::INVALID_REQUEST; 4]);
}

#[test]
fn no_response_reveals_a_topic_without_describe_permission() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    for name in ["seen", "secret"] {
        create_topic(&mut admin, name, 1, &[]);
    }
    create(&mut admin, vec![allow(TOPIC, "seen", READ), allow(TOPIC, "*", CLUSTER_ACTION)]);
    for version in [0, 1, 12] {
        let topics = if version == 0 { Some(Vec::new()) } else { None };
        let all = client.call(version, &MetadataRequest { topics, ..MetadataRequest::default() });
        assert_eq!(all.topics.iter().map(|topic| topic.name.as_deref()).collect::<Vec<_>>(), [Some("seen")]);
    }
    // The response does not reveal whether a topic exists.
    for name in ["secret", "absent"] {
        let rejected = describe_topic(&mut client, name);
        assert_eq!((rejected.error_code, rejected.topic_id.is_nil()), (ErrorCode::TOPIC_AUTHORIZATION_FAILED, true));
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..MetadataRequestTopic::default() }]);
        let oldest = client.call(0, &MetadataRequest { topics, ..MetadataRequest::default() });
        assert_eq!(oldest.topics.len(), 1);
        assert_eq!(oldest.topics[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    let pages = client.call(0, &DescribeTopicPartitionsRequest::default());
    assert_eq!(pages.topics.iter().map(|topic| topic.name.as_deref()).collect::<Vec<_>>(), [Some("seen")]);
    let topics = vec![describe_topic_partitions::TopicRequest { name: "secret".into() }];
    let rejected = client.call(0, &DescribeTopicPartitionsRequest { topics, ..Default::default() });
    assert_eq!((rejected.topics.len(), rejected.topics[0].error_code), (1, ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    let described = describe_topic(&mut admin, "secret");
    assert_eq!(
        described.error_code,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        "the administrator has only cluster permissions"
    );
}

#[test]
fn delete_without_describe_permission_reveals_no_topic() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    create_topic(&mut admin, "hidden", 1, &[]);
    let deny_describe =
        AclCreation { permission_type: DENY, host: CLIENT_HOST.to_string().into(), ..allow(TOPIC, "*", DESCRIBE) };
    create(&mut admin, vec![allow(TOPIC, "*", DELETE), deny_describe]);
    for name in ["hidden", "absent"] {
        let request =
            DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: TIMEOUT_MS, ..Default::default() };
        assert_eq!(client.call(5, &request).responses[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "{name}");
    }
    assert_eq!(describe_topic(&mut admin, "hidden").error_code, ErrorCode::NONE);
}

#[test]
fn authorized_operations_are_returned_on_request() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    create_topic(&mut admin, "seen", 1, &[]);
    create(&mut admin, vec![allow(TOPIC, "seen", READ)]);
    let topics = Some(vec![MetadataRequestTopic { name: Some("seen".into()), ..MetadataRequestTopic::default() }]);
    let request = MetadataRequest { topics, include_topic_authorized_operations: true, ..MetadataRequest::default() };
    assert_eq!(client.call(12, &request).topics[0].topic_authorized_operations, 1 << READ | 1 << DESCRIBE);
    let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    assert_eq!(client.call(0, &request).cluster_authorized_operations, 0);
    assert_ne!(admin.call(0, &request).cluster_authorized_operations, 0);
}

fn produce(transactional_id: Option<Str>, topics: &[(&str, bytes::Bytes)]) -> ProduceRequest {
    let topic = |(name, batch): &(&str, bytes::Bytes)| TopicProduceData {
        name: (*name).into(),
        partition_data: vec![PartitionProduceData { index: 0, records: Some(Records::from(batch.clone())) }],
        ..TopicProduceData::default()
    };
    ProduceRequest {
        transactional_id,
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topic_data: topics.iter().map(topic).collect(),
    }
}

fn transactional() -> bytes::Bytes {
    let mut builder = Builder::new(Compression::None, None);
    builder.push(0, None, Some(b"x"), &[]);
    builder.set_producer(1, 0, 0);
    builder.set_transactional();
    builder.finish().expect("a batch")
}

/// CVE-2018-17196: transactional batches were not authorized if the request's first batch was
/// non-transactional.
#[test]
fn transactional_batch_after_an_ordinary_one_is_authorized_too() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    for name in ["a", "b"] {
        create_topic(&mut admin, name, 1, &[]);
    }
    create(&mut admin, vec![allow(TRANSACTIONAL_ID, "*", DESCRIBE)]);
    for id in [None, Some(Str::from_static("t"))] {
        let response = client.call(9, &produce(id, &[("a", batch(&["x"])), ("b", transactional())]));
        let codes: Vec<_> = response.responses.iter().map(|topic| topic.partition_responses[0].error_code).collect();
        assert_eq!(codes, [ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED; 2]);
    }
    let response = client.call(9, &produce(None, &[("a", batch(&["x"]))]));
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 0, "nothing was written");
}

/// Guards against a bug of another Kafka-compatible product, where a prefixed ACL also matched
/// principals of other types.
#[test]
fn acl_for_another_principal_type_matches_no_user() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    create_topic(&mut admin, "a", 1, &[]);
    for principal in ["Group:ANONYMOUS", "Role:ANONYMOUS", "User:ANON", "User:ANONYMOUSE", "user:ANONYMOUS", "Group:*"]
    {
        for pattern in [LITERAL, PREFIXED] {
            let acl = allow(TOPIC, "a", ALL);
            create(
                &mut admin,
                vec![AclCreation { principal: principal.into(), resource_pattern_type: pattern, ..acl }],
            );
        }
        let response = client.call(9, &produce(None, &[("a", batch(&["x"]))]));
        let code = response.responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "{principal}");
    }
}

/// CVE-2023-50976: the transaction APIs were not authorized.
#[test]
fn transaction_apis_require_permission() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    create_topic(&mut admin, "a", 1, &[]);
    create(&mut admin, vec![allow(TRANSACTIONAL_ID, "*", DESCRIBE)]);
    let rejected = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    let id = || Str::from_static("t");
    let init = client.call(
        4,
        &InitProducerIdRequest { transactional_id: Some(id()), transaction_timeout_ms: 1, ..Default::default() },
    );
    assert_eq!(init.error_code, rejected);
    assert_eq!(client.call(3, &EndTxnRequest { transactional_id: id(), ..Default::default() }).error_code, rejected);
    let offsets = AddOffsetsToTxnRequest { transactional_id: id(), group_id: "g".into(), ..Default::default() };
    assert_eq!(client.call(3, &offsets).error_code, rejected);
    let topics = vec![AddPartitionsToTxnTopic { name: "a".into(), partitions: vec![0] }];
    let added = client.call(
        3,
        &AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id(),
            v3_and_below_topics: topics.clone(),
            ..Default::default()
        },
    );
    assert_eq!(added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, rejected);
    // The inter-broker versions carry several transactions and require the ClusterAction
    // permission.
    let transactions = vec![AddPartitionsToTxnTransaction { transactional_id: id(), topics, ..Default::default() }];
    let added = client.call(4, &AddPartitionsToTxnRequest { transactions, ..Default::default() });
    assert_eq!(added.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    let partitions = vec![TxnOffsetCommitRequestPartition::default()];
    let topics = vec![TxnOffsetCommitRequestTopic { name: "a".into(), partitions, ..Default::default() }];
    let committed = client.call(
        3,
        &TxnOffsetCommitRequest { transactional_id: id(), group_id: "g".into(), topics, ..Default::default() },
    );
    assert_eq!(committed.topics[0].partitions[0].error_code, rejected);
}

#[test]
fn revoked_permission_applies_to_the_next_request() {
    let (_broker, _directory, mut admin, mut client) = start_with_authorizer();
    create_topic(&mut admin, "a", 1, &[]);
    create(&mut admin, vec![allow(TOPIC, "a", WRITE)]);
    let mut write =
        || client.call(9, &produce(None, &[("a", batch(&["x"]))])).responses[0].partition_responses[0].error_code;
    assert_eq!(write(), ErrorCode::NONE);
    create(&mut admin, vec![AclCreation { permission_type: DENY, ..allow(TOPIC, "a", WRITE) }]);
    assert_eq!(write(), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}

#[test]
fn an_acl_for_a_cidr_range_applies_to_the_clients_in_it() {
    let (broker, _directory, mut admin, mut ann) = start_with_authorizer();
    create_topic(&mut admin, "a", 1, &[]);
    let write = |client: &mut Connection| {
        client.call(9, &produce(None, &[("a", batch(&["x"]))])).responses[0].partition_responses[0].error_code
    };
    let acl_for_host =
        |host: &str, permission_type| AclCreation { host: host.into(), permission_type, ..allow(TOPIC, "a", WRITE) };
    create(&mut admin, vec![acl_for_host("127.0.0.0/24", ALLOW)]);
    assert_eq!(write(&mut ann), ErrorCode::NONE);
    let mut outside = Target::of(&broker).connect_from(Ipv4Addr::new(127, 0, 1, 3));
    assert_eq!(write(&mut outside), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    create(&mut admin, vec![acl_for_host("127.0.0.0/30", DENY)]);
    assert_eq!(write(&mut ann), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(write(&mut admin), ErrorCode::NONE, "outside the denied range");
}

#[test]
fn an_acl_with_a_malformed_range_is_rejected() {
    let (_broker, _directory, mut admin, _) = start_with_authorizer();
    for host in ["127.0.0.0/33", "::/129", "127.0.0/8", "127.0.0.0/", "/127.0.0.1", "example.com/24", ""] {
        let creations = vec![AclCreation { host: host.into(), ..allow(TOPIC, "a", READ) }];
        let result = admin.call(3, &CreateAclsRequest { creations }).results.remove(0);
        assert_eq!(result.error_code, ErrorCode::INVALID_REQUEST, "{host}");
        assert!(result.error_message.is_some_and(|message| message.contains("10.0.0.0/8")), "{host}");
    }
}
