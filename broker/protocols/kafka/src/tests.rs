//! Metadata, ApiVersions and InitProducerId.

use leat_metadata::{Image, Outcome, ProducerIds};
use leat_node::view::fixture::Cluster;
use leat_protocol::messages::api_versions::ApiVersionsRequest;
use leat_protocol::messages::init_producer_id::InitProducerIdRequest;
use leat_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::{api_versions, init_producer_id, metadata};

fn names(names: &[&str]) -> MetadataRequest {
    let topics = names.iter().map(|name| MetadataRequestTopic { name: Some(Str::from(*name)), topic_id: Uuid::nil() });
    MetadataRequest { topics: Some(topics.collect()), ..MetadataRequest::default() }
}

#[test]
fn metadata_returns_brokers_topics_and_leaders() {
    let cluster = Cluster::with_brokers(2).with_topic("a", 4);
    let mut request = names(&["a", "a"]);
    request.include_topic_authorized_operations = true;
    let response = metadata::respond(&cluster.view(), 12, &request);
    assert_eq!(
        (response.brokers.len(), response.controller_id, response.cluster_id.as_deref()),
        (2, 0, Some("cluster"))
    );
    assert_eq!(response.topics.len(), 1);
    let topic = &response.topics[0];
    assert_eq!((topic.topic_id, topic.topic_authorized_operations), (cluster.topic_id("a"), 3576));
    let with_leader = &topic.partitions[0];
    assert_eq!(
        (with_leader.error_code, with_leader.leader_epoch, with_leader.replica_nodes == with_leader.isr_nodes),
        (ErrorCode::NONE, 5, true)
    );
    let leaderless = &topic.partitions[3];
    assert_eq!((leaderless.error_code, leaderless.leader_id), (ErrorCode::LEADER_NOT_AVAILABLE, -1));
}

#[test]
fn metadata_returns_all_topics_for_null_and_none_for_an_empty_list_except_in_v0() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1).with_topic("b", 1);
    let count = |version, topics| {
        let request = MetadataRequest { topics, ..MetadataRequest::default() };
        metadata::respond(&cluster.view(), version, &request).topics.len()
    };
    assert_eq!((count(0, Some(vec![])), count(1, Some(vec![])), count(13, Some(vec![]))), (2, 0, 0));
    assert_eq!((count(1, None), count(13, None)), (2, 2));
}

#[test]
fn metadata_has_an_error_for_each_unknown_topic() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let response = metadata::respond(&cluster.view(), 12, &names(&["nope", "a b", ""]));
    let codes: Vec<_> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(
        codes,
        [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::INVALID_TOPIC_EXCEPTION, ErrorCode::INVALID_TOPIC_EXCEPTION]
    );
    let by_id = |version, topic_id, name: Option<&str>| {
        let topics = Some(vec![MetadataRequestTopic { name: name.map(Str::from), topic_id }]);
        let mut response =
            metadata::respond(&cluster.view(), version, &MetadataRequest { topics, ..MetadataRequest::default() });
        let topic = response.topics.remove(0);
        (topic.error_code, topic.name)
    };
    assert_eq!(by_id(12, cluster.topic_id("a"), None), (ErrorCode::NONE, Some("a".into())));
    assert_eq!(by_id(12, Uuid::from_u128(99), None), (ErrorCode::UNKNOWN_TOPIC_ID, None));
    assert_eq!(by_id(12, Uuid::nil(), None).0, ErrorCode::INVALID_REQUEST);
    assert_eq!(by_id(10, cluster.topic_id("a"), Some("a")), (ErrorCode::INVALID_REQUEST, Some("a".into())));
}

#[test]
fn metadata_creates_only_missing_topics_and_only_if_the_client_allows_it() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let mut request = names(&["new", "a"]);
    assert_eq!(metadata::missing(&cluster.image, &request), ["new"]);
    request.allow_auto_topic_creation = false;
    assert!(metadata::missing(&cluster.image, &request).is_empty());
}

#[test]
fn api_versions_falls_back_to_version_0_with_the_list() {
    assert_eq!(
        (api_versions::response_version(5), api_versions::response_version(6), api_versions::response_version(-1)),
        (5, 0, 0)
    );
    let fallback = api_versions::unsupported_version_response();
    assert_eq!(fallback.error_code, ErrorCode::UNSUPPORTED_VERSION);
    let produce = fallback.api_keys.iter().find(|api| api.api_key == 0).expect("Produce");
    assert_eq!((produce.min_version, produce.max_version), (0, 13));
    let request = |name: &str, version: &str| ApiVersionsRequest {
        client_software_name: name.into(),
        client_software_version: version.into(),
        ..ApiVersionsRequest::default()
    };
    assert_eq!(
        api_versions::respond(&Image::default(), 4, &request("librdkafka", "2.3.0-rc1")).error_code,
        ErrorCode::NONE
    );
    for (name, version) in [("", ""), ("x y!", "1"), ("-x", "1"), ("x", "1.")] {
        assert_eq!(
            api_versions::respond(&Image::default(), 3, &request(name, version)).error_code,
            ErrorCode::INVALID_REQUEST,
            "{name} {version}"
        );
    }
    assert_eq!(api_versions::respond(&Image::default(), 2, &request("", "")).error_code, ErrorCode::NONE);
}

#[test]
fn producer_ids_come_in_blocks() {
    let mut cluster = Cluster::with_brokers(1);
    let mut ids = ProducerIds::default();
    assert_eq!(ids.take(), None);
    for first in [0, 1000] {
        let Ok(Outcome::ProducerIds(block)) = cluster.image.apply(&ProducerIds::allocation_record(0)) else {
            panic!("a block")
        };
        ids.refill(block);
        let allocated: Vec<i64> = std::iter::from_fn(|| ids.take()).collect();
        assert_eq!((allocated.len(), allocated[0]), (1000, first));
    }
    let request = |transactional_id: Option<&str>, producer_id, producer_epoch| InitProducerIdRequest {
        transactional_id: transactional_id.map(Str::from),
        transaction_timeout_ms: 1000,
        producer_id,
        producer_epoch,
    };
    assert_eq!(init_producer_id::check(&request(None, -1, -1)), Ok(()));
    assert_eq!(init_producer_id::check(&request(None, 5, 3)), Ok(()));
    assert_eq!(init_producer_id::check(&request(None, 5, -1)), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(init_producer_id::check(&request(None, -1, 5)), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(init_producer_id::check(&request(Some(""), -1, -1)), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(init_producer_id::check(&request(Some("t"), -1, -1)), Ok(()));
    let rejected = init_producer_id::respond(Err(ErrorCode::NOT_COORDINATOR));
    assert_eq!((rejected.producer_id, rejected.producer_epoch), (-1, -1));
    assert_eq!(init_producer_id::respond(Ok((4, 2))).producer_epoch, 2);
}
