//! Legacy clients are authorized, throttled and measured like all others.

use leat_protocol::messages::{
    AclCreation, AlterClientQuotasRequest, CreateAclsRequest, QuotaAlteration, QuotaEntity, QuotaOperation,
};
use leat_protocol::{ApiKey, ErrorCode};

use super::Fixture;
use super::wire::{
    call, fetch, fetch_request, for_partition, offsets, parse_fetch_response, plain, produce, produce_request, send,
};
use crate::harness::{Partition, batch, wait_until};
use crate::http::{get, sample};

pub(super) const WITH_AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

pub(super) fn metric(fixture: &Fixture, name: &str) -> f64 {
    sample(&get(fixture.http, "/metrics").1, name).expect(name)
}

#[test]
fn a_denied_topic_is_denied_in_every_legacy_version() {
    let fixture = Fixture::start(&WITH_AUTHORIZER);
    let mut partition = fixture.partition(&[]);
    partition.append(batch(&["secret"]));
    let only_another_user = AclCreation {
        resource_type: 2,
        resource_name: partition.topic.as_str().into(),
        resource_pattern_type: 3,
        principal: "User:other".into(),
        host: "*".into(),
        operation: 2,
        permission_type: 3,
    };
    // Delete on the cluster would allow deleting any topic.
    let cluster = AclCreation { resource_type: 4, resource_name: "kafka-cluster".into(), ..only_another_user.clone() };
    let created = partition.connection.call(3, &CreateAclsRequest { creations: vec![only_another_user, cluster] });
    assert!(created.results.iter().all(|result| result.error_code == ErrorCode::NONE));

    let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    assert_eq!(produce(&mut partition, &plain(0, 0, "a")), Err(denied));
    for version in 0..=3 {
        let result = fetch(&mut partition, version, 0, 1000);
        assert_eq!((result.error_code, result.set.len()), (denied, 0));
    }
    let (entry, name) = (|fields| for_partition(&partition, fields), partition.topic.as_str());
    let exchanges = [
        (ApiKey::ListOffsets, encode![-1, entry(encode![5_i64, 9])], entry(encode![denied.0, 0])),
        (ApiKey::OffsetCommit, encode!["group", entry(encode![1_i64, ""])], entry(encode![denied.0])),
        (ApiKey::DeleteTopics, encode![1, name, 60_000], encode![1, name, denied.0]),
    ];
    for (api, request, response) in exchanges {
        assert_eq!(call(&mut fixture.target.connect(), api, 0, request), response, "{api}");
    }
}

/// Limits the client id of the legacy requests to 1,000 bytes per second in each direction.
fn set_quotas(partition: &mut Partition) {
    let entity = vec![QuotaEntity { entity_type: "client-id".into(), entity_name: Some("legacy".into()) }];
    let ops = ["producer_byte_rate", "consumer_byte_rate"].map(|key| QuotaOperation {
        key: key.into(),
        value: 1000.0,
        remove: false,
    });
    let entries = vec![QuotaAlteration { entity, ops: ops.to_vec() }];
    let altered = partition.connection.call(1, &AlterClientQuotasRequest { entries, validate_only: false });
    assert_eq!(altered.entries[0].error_code, ErrorCode::NONE);
}

#[test]
fn clients_over_their_quota_are_throttled() {
    let fixture = Fixture::start(&[]);
    let mut partition = fixture.partition(&[]);
    set_quotas(&mut partition);

    let request = produce_request(&partition, -1, &plain(0, 0, &"x".repeat(100_000)));
    let response = call(&mut fixture.target.connect(), ApiKey::Produce, 1, request);
    assert!(i32::from_be_bytes(*response.last_chunk().unwrap()) > 0, "the throttle time");

    let request = fetch_request(1, 0, 0, &[(&partition.topic, 0, 1 << 20)]);
    let response = call(&mut fixture.target.connect(), ApiKey::Fetch, 1, request);
    assert!(i32::from_be_bytes(*response.first_chunk().unwrap()) > 0, "the throttle time");
    assert_eq!(offsets(&parse_fetch_response(1, response)[0].set), [0]);
}

#[test]
fn a_consumer_cannot_evade_its_quota_by_reconnecting() {
    let fixture = Fixture::start(&[]);
    let mut partition = fixture.partition(&[]);
    partition.append(batch(&[&"x".repeat(8000)]));
    set_quotas(&mut partition);
    for version in 0..=3 {
        wait_until("a partition without records", || {
            let request = fetch_request(version, 0, i32::MAX, &[(&partition.topic, 0, 1 << 20)]);
            let response = call(&mut fixture.target.connect(), ApiKey::Fetch, version, request);
            let result = parse_fetch_response(version, response).remove(0);
            assert_eq!((result.error_code, result.high_watermark), (ErrorCode::NONE, 1));
            result.set.is_empty()
        });
    }
}

#[test]
fn only_converted_records_are_counted_as_conversions() {
    let fixture = Fixture::start(&[]);
    let mut partition = fixture.partition(&[]);
    assert_eq!(produce(&mut partition, &plain(0, 0, "a").repeat(2)), Ok(0));
    partition.append(batch(&["b", "c"]));
    partition.read(0);
    fetch(&mut partition, 0, 1, 1000);
    assert_eq!(metric(&fixture, "kafka_server_brokertopicmetrics_producemessageconversions_total"), 2.0);
    assert_eq!(metric(&fixture, "kafka_server_brokertopicmetrics_fetchmessageconversions_total"), 3.0);
}

#[test]
fn consumers_that_do_not_read_hold_bounded_memory_and_block_no_other_client() {
    let fixture = Fixture::start(&[("queued.max.request.bytes", "50331648")]);
    let mut partition = fixture.partition(&[]);
    for _ in 0..2 {
        partition.append(batch(&[&"x".repeat(1_000_000)]));
    }
    let request = fetch_request(1, 0, 0, &[(&partition.topic, 0, i32::MAX)]);
    let stalled = [(); 30].map(|()| {
        let mut connection = fixture.target.connect();
        // More responses than the buffers of a socket hold.
        (0..20).for_each(|_| send(&mut connection, ApiKey::Fetch, 1, request.clone()));
        connection
    });
    let used_mib = || metric(&fixture, "leat_requests_in_flight_bytes") / f64::from(1 << 20);
    wait_until("unsent responses", || used_mib() > 21.0);
    for offset in 2..10 {
        assert_eq!(partition.append(batch(&["current"])), offset);
        assert_eq!(partition.read(offset).len(), 1);
        assert!(used_mib() < 25.0, "more than half of the budget, and the requests themselves");
    }
    wait_until("records for another old consumer", || !fetch(&mut partition, 1, 9, 1000).set.is_empty());
    drop(stalled);
    wait_until("the memory is released", || used_mib() == 0.0);
    assert_eq!(offsets(&fetch(&mut partition, 1, 9, 1000).set), [9]);
}
