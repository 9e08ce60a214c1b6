//! Access rules as administrators and clients see them.

use std::net::Ipv4Addr;

use leat_broker::Broker;
use leat_protocol::messages::*;
use leat_protocol::records::{Builder, Compression};
use leat_protocol::{ErrorCode, Records, Str};
use tempfile::TempDir;

use super::*;
use crate::harness::{Target, batch, create_topic, describe_topic, start};

const ANN: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// A broker with an authorizer, its administrator and a client at ANN's address.
pub(super) fn ruled() -> (Broker, TempDir, Connection, Connection) {
    let folder = tempfile::tempdir().expect("a folder");
    let broker = start(folder.path(), &RULED).expect("a broker");
    let target = Target::of(&broker);
    let (admin, client) = (admin(&target), target.connect_from(ANN));
    (broker, folder, admin, client)
}

#[test]
fn rules_are_described_as_they_were_made_and_survive_a_restart() {
    let (broker, folder, mut admin, _) = ruled();
    let made = AclCreation { resource_pattern_type: PREFIXED, ..allow(TOPIC, "orders-", READ) };
    create(&mut admin, vec![made.clone(), made, allow(TOPIC, "*", DESCRIBE)]);
    broker.stop();
    let broker = start(folder.path(), &RULED).expect("a broker");
    let mut admin = Target::of(&broker).connect_from(ADMIN);
    let covering = DescribeAclsRequest {
        resource_type_filter: TOPIC,
        resource_name_filter: Some("orders-eu".into()),
        pattern_type_filter: 2,
        operation: 1,
        permission_type: 1,
        ..DescribeAclsRequest::default()
    };
    let described = admin.call(3, &covering);
    let names: Vec<_> = described.resources.iter().map(|found| (&*found.resource_name, found.pattern_type)).collect();
    assert_eq!(names, [("*", LITERAL), ("orders-", PREFIXED)]);
    assert_eq!(described.resources[1].acls.len(), 1, "the same rule twice is one");
    let prefixed = DeleteAclsFilter { pattern_type_filter: PREFIXED, ..every_rule() };
    assert_eq!(delete(&mut admin, vec![prefixed]), 1);
    assert_eq!(admin.call(3, &covering).resources.len(), 1);
}

#[test]
fn a_rule_that_would_protect_nothing_is_refused() {
    let (_broker, _folder, mut admin, _) = ruled();
    let wrong = vec![
        allow(TOPIC, "", READ),
        allow(CLUSTER, "cluster", READ),
        allow(TOPIC, "a", 1),
        AclCreation { principal: "ann".into(), ..allow(TOPIC, "a", READ) },
    ];
    let results = admin.call(3, &CreateAclsRequest { creations: wrong }).results;
    assert_eq!(results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [ErrorCode::INVALID_REQUEST; 4]);
}

#[test]
fn no_answer_names_a_topic_that_the_client_may_not_describe() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    for name in ["seen", "secret"] {
        create_topic(&mut admin, name, 1, &[]);
    }
    create(&mut admin, vec![allow(TOPIC, "seen", READ), allow(TOPIC, "*", CLUSTER_ACTION)]);
    for version in [0, 1, 12] {
        let topics = if version == 0 { Some(Vec::new()) } else { None };
        let all = ann.call(version, &MetadataRequest { topics, ..MetadataRequest::default() });
        assert_eq!(all.topics.iter().map(|topic| topic.name.as_deref()).collect::<Vec<_>>(), [Some("seen")]);
    }
    // Whether a topic is there makes no difference.
    for name in ["secret", "absent"] {
        let refused = describe_topic(&mut ann, name);
        assert_eq!((refused.error_code, refused.topic_id.is_nil()), (ErrorCode::TOPIC_AUTHORIZATION_FAILED, true));
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..MetadataRequestTopic::default() }]);
        let oldest = ann.call(0, &MetadataRequest { topics, ..MetadataRequest::default() });
        assert_eq!(oldest.topics.len(), 1);
        assert_eq!(oldest.topics[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    let pages = ann.call(0, &DescribeTopicPartitionsRequest::default());
    assert_eq!(pages.topics.iter().map(|topic| topic.name.as_deref()).collect::<Vec<_>>(), [Some("seen")]);
    let topics = vec![describe_topic_partitions::TopicRequest { name: "secret".into() }];
    let refused = ann.call(0, &DescribeTopicPartitionsRequest { topics, ..Default::default() });
    assert_eq!((refused.topics.len(), refused.topics[0].error_code), (1, ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    let id = describe_topic(&mut admin, "secret");
    assert_eq!(id.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "the administrator has the cluster only");
}

#[test]
fn who_may_delete_but_not_describe_learns_of_no_topic() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    create_topic(&mut admin, "hidden", 1, &[]);
    let hides = AclCreation { permission_type: DENY, host: ANN.to_string().into(), ..allow(TOPIC, "*", DESCRIBE) };
    create(&mut admin, vec![allow(TOPIC, "*", DELETE), hides]);
    for name in ["hidden", "absent"] {
        let request = DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 10_000, ..Default::default() };
        assert_eq!(ann.call(5, &request).responses[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "{name}");
    }
    assert_eq!(describe_topic(&mut admin, "hidden").error_code, ErrorCode::NONE);
}

#[test]
fn operations_are_told_if_they_are_asked_for() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    create_topic(&mut admin, "seen", 1, &[]);
    create(&mut admin, vec![allow(TOPIC, "seen", READ)]);
    let topics = Some(vec![MetadataRequestTopic { name: Some("seen".into()), ..MetadataRequestTopic::default() }]);
    let request = MetadataRequest { topics, include_topic_authorized_operations: true, ..MetadataRequest::default() };
    assert_eq!(ann.call(12, &request).topics[0].topic_authorized_operations, 1 << READ | 1 << DESCRIBE);
    let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    assert_eq!(ann.call(0, &request).cluster_authorized_operations, 0);
    assert_ne!(admin.call(0, &request).cluster_authorized_operations, 0);
}

fn produce(transactional_id: Option<Str>, topics: &[(&str, bytes::Bytes)]) -> ProduceRequest {
    let topic = |(name, batch): &(&str, bytes::Bytes)| TopicProduceData {
        name: (*name).into(),
        partition_data: vec![PartitionProduceData { index: 0, records: Some(Records::from(batch.clone())) }],
        ..TopicProduceData::default()
    };
    ProduceRequest { transactional_id, acks: -1, timeout_ms: 10_000, topic_data: topics.iter().map(topic).collect() }
}

fn transactional() -> bytes::Bytes {
    let mut builder = Builder::new(Compression::None, None);
    builder.push(0, None, Some(b"x"), &[]);
    builder.set_producer(1, 0, 0);
    builder.set_transactional();
    builder.finish().expect("a batch")
}

/// CVE-2018-17196: a request whose first batch is an ordinary one took its transactional ones along, unchecked.
#[test]
fn a_transactional_batch_behind_an_ordinary_one_needs_its_right_too() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    for name in ["a", "b"] {
        create_topic(&mut admin, name, 1, &[]);
    }
    create(&mut admin, vec![allow(TRANSACTION, "*", DESCRIBE)]);
    for id in [None, Some(Str::from_static("t"))] {
        let response = ann.call(9, &produce(id, &[("a", batch(&["x"])), ("b", transactional())]));
        let codes: Vec<_> = response.responses.iter().map(|topic| topic.partition_responses[0].error_code).collect();
        assert_eq!(codes, [ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED; 2]);
    }
    let response = ann.call(9, &produce(None, &[("a", batch(&["x"]))]));
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 0, "nothing was written");
}

/// Elsewhere, a rule for names that begin alike has counted for principals of another kind.
#[test]
fn a_rule_for_another_kind_of_principal_is_for_nobody_here() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    create_topic(&mut admin, "a", 1, &[]);
    for principal in ["Group:ANONYMOUS", "Role:ANONYMOUS", "User:ANON", "User:ANONYMOUSE", "user:ANONYMOUS", "Group:*"]
    {
        for pattern in [LITERAL, PREFIXED] {
            let rule = allow(TOPIC, "a", ALL);
            create(
                &mut admin,
                vec![AclCreation { principal: principal.into(), resource_pattern_type: pattern, ..rule }],
            );
        }
        let response = ann.call(9, &produce(None, &[("a", batch(&["x"]))]));
        let code = response.responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::TOPIC_AUTHORIZATION_FAILED, "{principal}");
    }
}

/// CVE-2023-50976: the APIs of transactions took everybody's requests.
#[test]
fn nobody_ends_or_joins_a_transaction_without_its_right() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    create_topic(&mut admin, "a", 1, &[]);
    create(&mut admin, vec![allow(TRANSACTION, "*", DESCRIBE)]);
    let refused = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    let id = || Str::from_static("t");
    let begun = ann.call(
        4,
        &InitProducerIdRequest { transactional_id: Some(id()), transaction_timeout_ms: 1, ..Default::default() },
    );
    assert_eq!(begun.error_code, refused);
    assert_eq!(ann.call(3, &EndTxnRequest { transactional_id: id(), ..Default::default() }).error_code, refused);
    let offsets = AddOffsetsToTxnRequest { transactional_id: id(), group_id: "g".into(), ..Default::default() };
    assert_eq!(ann.call(3, &offsets).error_code, refused);
    let topics = vec![AddPartitionsToTxnTopic { name: "a".into(), partitions: vec![0] }];
    let added = ann.call(
        3,
        &AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id(),
            v3_and_below_topics: topics.clone(),
            ..Default::default()
        },
    );
    assert_eq!(added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, refused);
    // Versions for brokers name several transactions, and need a right to act as one.
    let transactions = vec![AddPartitionsToTxnTransaction { transactional_id: id(), topics, ..Default::default() }];
    let added = ann.call(4, &AddPartitionsToTxnRequest { transactions, ..Default::default() });
    assert_eq!(added.error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    let partitions = vec![TxnOffsetCommitRequestPartition::default()];
    let topics = vec![TxnOffsetCommitRequestTopic { name: "a".into(), partitions, ..Default::default() }];
    let committed = ann.call(
        3,
        &TxnOffsetCommitRequest { transactional_id: id(), group_id: "g".into(), topics, ..Default::default() },
    );
    assert_eq!(committed.topics[0].partitions[0].error_code, refused);
}

#[test]
fn a_right_that_is_taken_away_ends_with_the_next_request() {
    let (_broker, _folder, mut admin, mut ann) = ruled();
    create_topic(&mut admin, "a", 1, &[]);
    create(&mut admin, vec![allow(TOPIC, "a", WRITE)]);
    let mut write =
        || ann.call(9, &produce(None, &[("a", batch(&["x"]))])).responses[0].partition_responses[0].error_code;
    assert_eq!(write(), ErrorCode::NONE);
    create(&mut admin, vec![AclCreation { permission_type: DENY, ..allow(TOPIC, "a", WRITE) }]);
    assert_eq!(write(), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}

#[test]
fn an_acl_for_a_cidr_range_applies_to_the_clients_in_it() {
    let (broker, _folder, mut admin, mut ann) = ruled();
    create_topic(&mut admin, "a", 1, &[]);
    let write = |client: &mut Connection| {
        client.call(9, &produce(None, &[("a", batch(&["x"]))])).responses[0].partition_responses[0].error_code
    };
    let from =
        |host: &str, permission_type| AclCreation { host: host.into(), permission_type, ..allow(TOPIC, "a", WRITE) };
    create(&mut admin, vec![from("127.0.0.0/24", ALLOW)]);
    assert_eq!(write(&mut ann), ErrorCode::NONE);
    let mut outside = Target::of(&broker).connect_from(Ipv4Addr::new(127, 0, 1, 3));
    assert_eq!(write(&mut outside), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    create(&mut admin, vec![from("127.0.0.0/30", DENY)]);
    assert_eq!(write(&mut ann), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(write(&mut admin), ErrorCode::NONE, "outside the denied range");
}

#[test]
fn an_acl_with_a_malformed_range_is_refused() {
    let (_broker, _folder, mut admin, _) = ruled();
    for host in ["127.0.0.0/33", "::/129", "127.0.0/8", "127.0.0.0/", "/127.0.0.1", "example.com/24", ""] {
        let creations = vec![AclCreation { host: host.into(), ..allow(TOPIC, "a", READ) }];
        let result = admin.call(3, &CreateAclsRequest { creations }).results.remove(0);
        assert_eq!(result.error_code, ErrorCode::INVALID_REQUEST, "{host}");
        assert!(result.error_message.is_some_and(|message| message.contains("10.0.0.0/8")), "{host}");
    }
}
