//! One request per API, with the permissions that it needs and the error without them, as in Apache
//! Kafka.

use leat_protocol::messages::*;
use leat_protocol::records::{Builder, Compression};
use leat_protocol::{ApiKey, ErrorCode, Records, Request, Str};

use super::*;
use crate::harness::{Connection, TIMEOUT_MS, batch};

/// Whether the client is authorized, given the operation, the resource type and the resource name.
pub(super) type IsAuthorized<'a> = &'a dyn Fn(i8, i8, &str) -> bool;

/// The authorization errors.
const AUTHORIZATION_ERRORS: [ErrorCode; 4] = [
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
];

/// The resource names used in a request.
pub(super) struct ResourceNames {
    pub(super) topic: Str,
    pub(super) group: Str,
    pub(super) transaction: Str,
}

/// The error code of the first required permission that is missing.
fn first_denial(needs: &[(bool, ErrorCode)]) -> Option<ErrorCode> {
    needs.iter().find(|(is_allowed, _)| !is_allowed).map(|(_, code)| *code)
}

/// The number of requests that `send_request` can send.
pub(super) const REQUEST_COUNT: usize = 73;

/// Sends request `number`. Returns its API and the expected and actual authorization errors.
/// Without a client, nothing is sent.
#[expect(clippy::too_many_lines, reason = "one row for each API")]
pub(super) fn send_request(
    number: usize,
    names: &ResourceNames,
    is_allowed: IsAuthorized<'_>,
    client: Option<&mut Connection>,
) -> (ApiKey, Option<ErrorCode>, Option<ErrorCode>) {
    use ErrorCode as E;
    let ResourceNames { topic, group, transaction } = names;
    let on_topic = |operation| (is_allowed(operation, TOPIC, topic), E::TOPIC_AUTHORIZATION_FAILED);
    let on_group = |operation| (is_allowed(operation, GROUP, group), E::GROUP_AUTHORIZATION_FAILED);
    let on_transaction =
        |operation| (is_allowed(operation, TRANSACTIONAL_ID, transaction), E::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    let on_cluster = |operation| (is_allowed(operation, CLUSTER, "kafka-cluster"), E::CLUSTER_AUTHORIZATION_FAILED);
    let either = |a: (bool, E), b: (bool, E)| (a.0 || b.0, b.1);
    macro_rules! row {
        ($version:literal, $request:expr, [$($need:expr),*], |$response:ident| $code:expr) => {{
            let (request, expected) = ($request, first_denial(&[$($need),*]));
            let Some(client) = client else { return (key(&request), expected, None) };
            let $response = call(client, $version, &request);
            let code: E = $code;
            (key(&request), expected, Some(code).filter(|code| AUTHORIZATION_ERRORS.contains(code)))
        }};
    }
    fn call<R: Request>(client: &mut Connection, version: i16, request: &R) -> R::Response {
        client.call(version, request)
    }
    fn key<R: Request>(_: &R) -> ApiKey {
        R::KEY
    }
    let produce = |batch, transactional_id| ProduceRequest {
        transactional_id,
        acks: 1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: topic.clone(),
            partition_data: vec![PartitionProduceData { index: 0, records: Some(Records::from(batch)) }],
            ..TopicProduceData::default()
        }],
    };
    let configs = |resource_type: i8, name: &Str| DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type,
            resource_name: name.clone(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    };
    let alter = |resource_type: i8, name: &Str| IncrementalAlterConfigsRequest {
        resources: vec![incremental_alter_configs::AlterConfigsResource {
            resource_type,
            resource_name: name.clone(),
            configs: Vec::new(),
        }],
        validate_only: true,
    };
    let committed = vec![OffsetCommitRequestPartition::default()];
    match number {
        0 => row!(9, produce(batch(&["x"]), None), [on_topic(WRITE)], |response| response.responses[0]
            .partition_responses[0]
            .error_code),
        1 => {
            let mut builder = Builder::new(Compression::None, None);
            builder.push(0, None, Some(b"x"), &[]);
            builder.set_producer(1, 0, 0);
            builder.set_transactional();
            let batch = builder.finish().expect("a batch");
            row!(9, produce(batch, Some(transaction.clone())), [on_transaction(WRITE), on_topic(WRITE)], |response| {
                response.responses[0].partition_responses[0].error_code
            })
        }
        2 => {
            let partitions = vec![FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() }];
            let topics = vec![FetchTopic { topic: topic.clone(), partitions, ..FetchTopic::default() }];
            let request = FetchRequest { topics, max_bytes: 1, session_epoch: -1, ..FetchRequest::default() };
            row!(12, request, [on_topic(READ)], |response| response.responses[0].partitions[0].error_code)
        }
        3 => {
            let partitions = vec![ListOffsetsPartition { timestamp: -1, ..ListOffsetsPartition::default() }];
            let topics = vec![ListOffsetsTopic { name: topic.clone(), partitions }];
            let request = ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() };
            row!(7, request, [on_topic(DESCRIBE)], |response| response.topics[0].partitions[0].error_code)
        }
        4 => {
            let topics = vec![MetadataRequestTopic { name: Some(topic.clone()), ..MetadataRequestTopic::default() }];
            let request = MetadataRequest {
                topics: Some(topics),
                allow_auto_topic_creation: false,
                ..MetadataRequest::default()
            };
            row!(12, request, [on_topic(DESCRIBE)], |response| response.topics[0].error_code)
        }
        5 => {
            let topics =
                vec![OffsetCommitRequestTopic { name: topic.clone(), partitions: committed, ..Default::default() }];
            let request = OffsetCommitRequest { group_id: group.clone(), topics, ..OffsetCommitRequest::default() };
            row!(8, request, [on_group(READ), on_topic(READ)], |response| response.topics[0].partitions[0].error_code)
        }
        6 => {
            let topics = vec![OffsetFetchRequestTopics {
                name: topic.clone(),
                partition_indexes: vec![0],
                ..OffsetFetchRequestTopics::default()
            }];
            let groups = vec![OffsetFetchRequestGroup {
                group_id: group.clone(),
                topics: Some(topics),
                ..OffsetFetchRequestGroup::default()
            }];
            let request = OffsetFetchRequest { groups, ..OffsetFetchRequest::default() };
            row!(8, request, [on_group(DESCRIBE), on_topic(DESCRIBE)], |response| match response.groups[0].error_code {
                E::NONE => response.groups[0].topics[0].partitions[0].error_code,
                code => code,
            })
        }
        7 | 8 => {
            let (key, need) =
                if number == 7 { (group, on_group(DESCRIBE)) } else { (transaction, on_transaction(DESCRIBE)) };
            let key_type = i8::from(number == 8);
            let request =
                FindCoordinatorRequest { key_type, coordinator_keys: vec![key.clone()], ..Default::default() };
            row!(4, request, [need], |response| response.coordinators[0].error_code)
        }
        9 => {
            let protocols = vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }];
            let request = JoinGroupRequest {
                group_id: group.clone(),
                session_timeout_ms: 10_000,
                rebalance_timeout_ms: 10_000,
                protocol_type: "consumer".into(),
                protocols,
                ..JoinGroupRequest::default()
            };
            row!(5, request, [on_group(READ)], |response| response.error_code)
        }
        10 => row!(
            4,
            HeartbeatRequest { group_id: group.clone(), member_id: "m".into(), ..Default::default() },
            [on_group(READ)],
            |response| response.error_code
        ),
        11 => {
            let members = vec![MemberIdentity { member_id: "m".into(), ..MemberIdentity::default() }];
            row!(
                4,
                LeaveGroupRequest { group_id: group.clone(), members, ..Default::default() },
                [on_group(READ)],
                |response| response.error_code
            )
        }
        12 => row!(
            4,
            SyncGroupRequest { group_id: group.clone(), member_id: "m".into(), ..Default::default() },
            [on_group(READ)],
            |response| response.error_code
        ),
        13 => row!(
            5,
            DescribeGroupsRequest { groups: vec![group.clone()], ..Default::default() },
            [on_group(DESCRIBE)],
            |response| response.groups[0].error_code
        ),
        14 => row!(4, ListGroupsRequest::default(), [], |response| response.error_code),
        15 => {
            row!(2, DeleteGroupsRequest { groups_names: vec![group.clone()] }, [on_group(DELETE)], |response| response
                .results[0]
                .error_code)
        }
        16 => {
            let name: Str = format!("{topic}-absent").into();
            let can_create = (is_allowed(CREATE, TOPIC, &name), E::TOPIC_AUTHORIZATION_FAILED);
            let topics = vec![CreatableTopic { name, num_partitions: 1, replication_factor: 1, ..Default::default() }];
            row!(
                5,
                CreateTopicsRequest { topics, validate_only: true, ..Default::default() },
                [either(on_cluster(CREATE), can_create)],
                |response| response.topics[0].error_code
            )
        }
        17 => {
            let name: Str = format!("{topic}-absent").into();
            let can_describe = is_allowed(DESCRIBE, TOPIC, &name);
            row!(
                5,
                DeleteTopicsRequest { topic_names: vec![name], timeout_ms: TIMEOUT_MS, ..Default::default() },
                [either(on_cluster(DELETE), (can_describe, E::TOPIC_AUTHORIZATION_FAILED))],
                |response| response.responses[0].error_code
            )
        }
        18 => {
            let partitions = vec![DeleteRecordsPartition { partition_index: 99, offset: 0 }];
            let topics = vec![DeleteRecordsTopic { name: topic.clone(), partitions }];
            row!(2, DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS }, [on_topic(DELETE)], |response| response
                .topics[0]
                .partitions[0]
                .error_code)
        }
        19 => {
            let transactional_id = Some(transaction.clone());
            row!(
                4,
                InitProducerIdRequest { transactional_id, transaction_timeout_ms: 10_000, ..Default::default() },
                [on_transaction(WRITE)],
                |response| response.error_code
            )
        }
        20 => row!(
            4,
            InitProducerIdRequest { transaction_timeout_ms: 10_000, ..Default::default() },
            [either((is_allowed(WRITE, TOPIC, ""), E::NONE), on_cluster(IDEMPOTENT_WRITE))],
            |response| response.error_code
        ),
        21 => {
            let partitions = vec![OffsetForLeaderPartition::default()];
            let topics = vec![OffsetForLeaderTopic { topic: topic.clone(), partitions }];
            row!(
                4,
                OffsetForLeaderEpochRequest { replica_id: -1, topics },
                [either(on_cluster(CLUSTER_ACTION), on_topic(DESCRIBE))],
                |response| response.topics[0].partitions[0].error_code
            )
        }
        22 => {
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: transaction.clone(),
                v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.clone(), partitions: vec![0] }],
                ..AddPartitionsToTxnRequest::default()
            };
            row!(3, request, [on_transaction(WRITE), on_topic(WRITE)], |response| response
                .results_by_topic_v3_and_below[0]
                .results_by_partition[0]
                .partition_error_code)
        }
        23 => row!(
            3,
            AddOffsetsToTxnRequest {
                transactional_id: transaction.clone(),
                group_id: group.clone(),
                ..AddOffsetsToTxnRequest::default()
            },
            [on_transaction(WRITE), on_group(READ)],
            |response| response.error_code
        ),
        24 => row!(
            3,
            EndTxnRequest { transactional_id: transaction.clone(), ..EndTxnRequest::default() },
            [on_transaction(WRITE)],
            |response| response.error_code
        ),
        25 => {
            let topics = vec![WritableTxnMarkerTopic { name: "nowhere".into(), partition_indexes: vec![0] }];
            let markers = vec![WritableTxnMarker { producer_id: 1, topics, ..WritableTxnMarker::default() }];
            row!(
                1,
                WriteTxnMarkersRequest { markers },
                [either(on_cluster(ALTER), on_cluster(CLUSTER_ACTION))],
                |response| response.markers[0].topics[0].partitions[0].error_code
            )
        }
        26 => {
            let partitions = vec![TxnOffsetCommitRequestPartition::default()];
            let request = TxnOffsetCommitRequest {
                transactional_id: transaction.clone(),
                group_id: group.clone(),
                topics: vec![TxnOffsetCommitRequestTopic { name: topic.clone(), partitions, ..Default::default() }],
                ..TxnOffsetCommitRequest::default()
            };
            row!(3, request, [on_transaction(WRITE), on_group(READ), on_topic(READ)], |response| response.topics[0]
                .partitions[0]
                .error_code)
        }
        27 => {
            let request = DescribeAclsRequest {
                resource_type_filter: 1,
                operation: 1,
                permission_type: 1,
                ..DescribeAclsRequest::default()
            };
            row!(3, request, [on_cluster(DESCRIBE)], |response| response.error_code)
        }
        28 => row!(3, CreateAclsRequest { creations: vec![allow(TOPIC, "", READ)] }, [on_cluster(ALTER)], |response| {
            response.results[0].error_code
        }),
        29 => {
            let filters = vec![DeleteAclsFilter { principal_filter: Some("User:nobody".into()), ..all_acls() }];
            row!(3, DeleteAclsRequest { filters }, [on_cluster(ALTER)], |response| response.filter_results[0]
                .error_code)
        }
        30 => row!(4, configs(2, topic), [on_topic(DESCRIBE_CONFIGS)], |response| response.results[0].error_code),
        31 => row!(4, configs(32, group), [on_group(DESCRIBE_CONFIGS)], |response| response.results[0].error_code),
        32 => row!(4, configs(4, &Str::default()), [on_cluster(DESCRIBE_CONFIGS)], |response| response.results[0]
            .error_code),
        33 => {
            let resources = vec![alter_configs::AlterConfigsResource {
                resource_type: 2,
                resource_name: topic.clone(),
                configs: Vec::new(),
            }];
            row!(2, AlterConfigsRequest { resources, validate_only: true }, [on_topic(ALTER_CONFIGS)], |response| {
                response.responses[0].error_code
            })
        }
        34 => row!(1, alter(2, topic), [on_topic(ALTER_CONFIGS)], |response| response.responses[0].error_code),
        35 => row!(1, alter(32, group), [on_group(ALTER_CONFIGS)], |response| response.responses[0].error_code),
        36 => {
            row!(1, alter(4, &Str::default()), [on_cluster(ALTER_CONFIGS)], |response| response.responses[0].error_code)
        }
        37 => row!(4, DescribeLogDirsRequest { topics: Some(Vec::new()) }, [on_cluster(DESCRIBE)], |response| response
            .error_code),
        38 => {
            let topics = vec![CreatePartitionsTopic { name: topic.clone(), count: 1, assignments: None }];
            row!(
                3,
                CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: true },
                [on_topic(ALTER)],
                |response| response.results[0].error_code
            )
        }
        39 => row!(
            2,
            ElectLeadersRequest { topic_partitions: Some(Vec::new()), ..Default::default() },
            [on_cluster(ALTER)],
            |response| response.error_code
        ),
        40 => {
            row!(0, AlterPartitionReassignmentsRequest::default(), [on_cluster(ALTER)], |response| response.error_code)
        }
        41 => row!(0, ListPartitionReassignmentsRequest::default(), [on_cluster(DESCRIBE)], |response| response
            .error_code),
        42 => {
            // For a group that does not exist, there are no per-topic results.
            let request = OffsetDeleteRequest { group_id: group.clone(), topics: Vec::new() };
            row!(0, request, [on_group(DELETE)], |response| response.error_code)
        }
        43 => row!(1, DescribeClientQuotasRequest::default(), [on_cluster(DESCRIBE_CONFIGS)], |response| response
            .error_code),
        44 => {
            let entity = vec![QuotaEntity { entity_type: "user".into(), entity_name: Some("nobody".into()) }];
            let entries = vec![QuotaAlteration { entity, ops: Vec::new() }];
            row!(
                1,
                AlterClientQuotasRequest { entries, validate_only: true },
                [on_cluster(ALTER_CONFIGS)],
                |response| response.entries[0].error_code
            )
        }
        45 => {
            let users = Some(vec![UserName { name: "nobody".into() }]);
            row!(0, DescribeUserScramCredentialsRequest { users }, [on_cluster(DESCRIBE)], |response| response
                .error_code)
        }
        46 => {
            let deletions = vec![ScramCredentialDeletion { name: "nobody".into(), mechanism: 1 }];
            row!(
                0,
                AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() },
                [on_cluster(ALTER)],
                |response| response.results[0].error_code
            )
        }
        47 => {
            let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
            let topics = vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".into(), partitions }];
            row!(0, DescribeQuorumRequest { topics }, [on_cluster(DESCRIBE)], |response| response.error_code)
        }
        48 => row!(
            1,
            UpdateFeaturesRequest { validate_only: true, ..Default::default() },
            [on_cluster(ALTER)],
            |response| response.error_code
        ),
        49 => {
            let topics = vec![describe_producers::TopicRequest { name: topic.clone(), partition_indexes: vec![0] }];
            row!(0, DescribeProducersRequest { topics }, [on_topic(READ)], |response| response.topics[0].partitions[0]
                .error_code)
        }
        50 => row!(0, UnregisterBrokerRequest { broker_id: 4711 }, [on_cluster(ALTER)], |response| response.error_code),
        51 => row!(
            0,
            DescribeTransactionsRequest { transactional_ids: vec![transaction.clone()] },
            [on_transaction(DESCRIBE)],
            |response| response.transaction_states[0].error_code
        ),
        52 => row!(0, ListTransactionsRequest::default(), [], |response| response.error_code),
        53 => row!(0, ListConfigResourcesRequest::default(), [on_cluster(DESCRIBE_CONFIGS)], |response| response
            .error_code),
        54 => {
            let topics = vec![describe_topic_partitions::TopicRequest { name: topic.clone() }];
            row!(0, DescribeTopicPartitionsRequest { topics, ..Default::default() }, [on_topic(DESCRIBE)], |response| {
                response.topics[0].error_code
            })
        }
        56 => {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: group.clone(),
                member_id: "m".into(),
                member_epoch: 7,
                subscribed_topic_names: Some(vec![topic.clone()]),
                ..ConsumerGroupHeartbeatRequest::default()
            };
            row!(0, request, [on_group(READ), on_topic(DESCRIBE)], |response| response.error_code)
        }
        57 => row!(
            0,
            ConsumerGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() },
            [on_group(DESCRIBE)],
            |response| response.groups[0].error_code
        ),
        58 => {
            let topics = vec![AlterReplicaLogDirTopic { name: topic.clone(), partitions: vec![0] }];
            let dirs = vec![AlterReplicaLogDir { path: "/nowhere".into(), topics }];
            row!(1, AlterReplicaLogDirsRequest { dirs }, [on_cluster(ALTER)], |response| response.results[0].partitions
                [0]
            .error_code)
        }
        // Unauthenticated clients cannot use delegation tokens.
        67 => row!(1, CreateDelegationTokenRequest::default(), [], |response| response.error_code),
        68 => row!(1, RenewDelegationTokenRequest::default(), [], |response| response.error_code),
        69 => row!(1, ExpireDelegationTokenRequest::default(), [], |response| response.error_code),
        70 => row!(1, DescribeDelegationTokenRequest::default(), [], |response| response.error_code),
        71 => {
            let subtopology = StreamsSubtopology { source_topics: vec![topic.clone()], ..Default::default() };
            let request = StreamsGroupHeartbeatRequest {
                group_id: group.clone(),
                member_id: "m".into(),
                member_epoch: 7,
                topology: Some(StreamsTopology { epoch: 0, subtopologies: vec![subtopology] }),
                ..StreamsGroupHeartbeatRequest::default()
            };
            row!(0, request, [on_group(READ), on_topic(DESCRIBE)], |response| response.error_code)
        }
        72 => row!(
            0,
            StreamsGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() },
            [on_group(DESCRIBE)],
            |response| response.groups[0].error_code
        ),
        55 => row!(0, DescribeClusterRequest::default(), [], |response| response.error_code),
        60 => {
            let request = ShareGroupHeartbeatRequest {
                group_id: group.clone(),
                member_id: "m".into(),
                member_epoch: 7,
                subscribed_topic_names: Some(vec![topic.clone()]),
                ..ShareGroupHeartbeatRequest::default()
            };
            row!(1, request, [on_group(READ), on_topic(DESCRIBE)], |response| response.error_code)
        }
        61 => row!(
            1,
            ShareGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() },
            [on_group(DESCRIBE)],
            |response| response.groups[0].error_code
        ),
        62 => {
            let (group_id, member_id) = (Some(group.clone()), Some("m".into()));
            let request = ShareFetchRequest { group_id, member_id, share_session_epoch: 5, ..Default::default() };
            row!(2, request, [on_group(READ)], |response| response.error_code)
        }
        63 => {
            let (group_id, member_id) = (Some(group.clone()), Some("m".into()));
            let request = ShareAcknowledgeRequest { group_id, member_id, share_session_epoch: 5, ..Default::default() };
            row!(2, request, [on_group(READ)], |response| response.error_code)
        }
        64 => {
            let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.clone(), topics: None }];
            row!(1, DescribeShareGroupOffsetsRequest { groups }, [on_group(DESCRIBE)], |response| response.groups[0]
                .error_code)
        }
        65 => {
            let request = AlterShareGroupOffsetsRequest { group_id: group.clone(), topics: Vec::new() };
            row!(0, request, [on_group(READ)], |response| response.error_code)
        }
        66 => {
            let request = DeleteShareGroupOffsetsRequest { group_id: group.clone(), topics: Vec::new() };
            row!(0, request, [on_group(DELETE)], |response| response.error_code)
        }
        _ => {
            let (client_software_name, client_software_version) = ("leat-tests".into(), "1".into());
            row!(
                3,
                ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() },
                [],
                |response| response.error_code
            )
        }
    }
}
