//! Group administration, and the internal offsets topic.

use leat_protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use leat_protocol::messages::{
    DeleteGroupsRequest, DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, DescribeGroupsRequest,
    ListGroupsRequest, ProduceRequest,
};
use leat_protocol::{ErrorCode, Records, Str, Uuid};

use crate::harness::{Member, TIMEOUT_MS, batch, create_topic, describe_topic, is_leat, target, unique};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

fn describe(member: &mut Member, version: i16) -> leat_protocol::messages::describe_groups::DescribedGroup {
    let request =
        DescribeGroupsRequest { groups: vec![member.group.clone()], include_authorized_operations: version >= 3 };
    member.connection.call(version, &request).groups.remove(0)
}

/// The state and type of the group in ListGroups, or `None` if it is not listed.
fn listed_state_and_type(member: &mut Member, states: &[&str], types: &[&str]) -> Option<(Str, Str)> {
    let strings = |strings: &[&str]| strings.iter().map(|string| Str::from(*string)).collect();
    let request = ListGroupsRequest { states_filter: strings(states), types_filter: strings(types) };
    let response = member.connection.call(5, &request);
    assert_eq!(response.error_code, ErrorCode::NONE);
    let listing = response.groups.into_iter().find(|group| group.group_id == member.group)?;
    Some((listing.group_state, listing.group_type))
}

#[test]
fn a_group_is_described_in_every_state() {
    let mut member = Member::in_new_group(target(), "described");
    for version in 0..=6 {
        let missing = describe(&mut member, version);
        assert_eq!(&*missing.group_state, "Dead");
        let expected_error = if version >= 6 { ErrorCode::GROUP_ID_NOT_FOUND } else { ErrorCode::NONE };
        assert_eq!(missing.error_code, expected_error, "version {version}");
        assert_eq!(missing.error_message.is_some(), version >= 6);
    }
    member.join();
    let completing = describe(&mut member, 6);
    assert_eq!(&*completing.group_state, "CompletingRebalance");
    assert_eq!((&*completing.protocol_type, &*completing.protocol_data), ("consumer", ""));
    assert_eq!((completing.members.len(), completing.members[0].member_metadata.len()), (1, 0));
    let id = member.id.clone();
    member.sync(&[(&id, b"mine")]);
    for version in 0..=6 {
        let stable = describe(&mut member, version);
        assert_eq!((&*stable.group_state, &*stable.protocol_data), ("Stable", "range"));
        let described = &stable.members[0];
        assert_eq!((&*described.client_id, &*described.client_host), ("leat-tests", "/127.0.0.1"));
        assert_eq!(described.member_metadata, member.join_request().protocols[0].metadata);
        assert_eq!(&described.member_assignment[..], b"mine");
        let expected_operations = if version >= 3 { 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11 } else { i32::MIN };
        assert_eq!(stable.authorized_operations, expected_operations, "version {version}");
    }
    member.leave();
    let empty = describe(&mut member, 6);
    assert_eq!((&*empty.group_state, &*empty.protocol_type, empty.members.len()), ("Empty", "consumer", 0));
}

#[test]
fn groups_are_listed_by_state_and_type() {
    let mut member = Member::in_new_group(target(), "listed");
    member.join_and_sync();
    let stable = Some(("Stable".into(), "classic".into()));
    assert_eq!(listed_state_and_type(&mut member, &[], &[]), stable);
    assert_eq!(listed_state_and_type(&mut member, &["stable", "Empty"], &["Classic"]), stable);
    assert_eq!(listed_state_and_type(&mut member, &["Empty"], &[]), None);
    assert_eq!(listed_state_and_type(&mut member, &[], &["consumer"]), None);
    assert_eq!(listed_state_and_type(&mut member, &["no such state"], &[]), None);
    member.leave();
    assert_eq!(listed_state_and_type(&mut member, &["Empty"], &[]), Some(("Empty".into(), "classic".into())));
    for version in 0..=4 {
        let response = member.connection.call(version, &ListGroupsRequest::default());
        let listing = response.groups.iter().find(|group| group.group_id == member.group).expect("the group");
        assert_eq!(&*listing.protocol_type, "consumer");
    }
}

#[test]
fn a_group_is_deleted_with_its_offsets_once_it_is_empty() {
    let mut member = Member::in_new_group(target(), "deleted");
    let topic = unique("of-a-deleted-group");
    create_topic(&mut member.connection, &topic, 1, &[]);
    member.join_and_sync();
    assert_eq!(member.commit(&topic, 5), ErrorCode::NONE);
    let missing = unique("no-such-group");
    let request = DeleteGroupsRequest { groups_names: vec![member.group.clone(), missing.into()] };
    let delete = |member: &mut Member, version| {
        let response = member.connection.call(version, &request);
        let code = |name: &Str| response.results.iter().find(|result| result.group_id == *name).expect("it").error_code;
        (code(&request.groups_names[0]), code(&request.groups_names[1]))
    };
    assert_eq!(delete(&mut member, 2), (ErrorCode::NON_EMPTY_GROUP, ErrorCode::GROUP_ID_NOT_FOUND));
    member.leave();
    assert_eq!(delete(&mut member, 0), (ErrorCode::NONE, ErrorCode::GROUP_ID_NOT_FOUND));
    assert_eq!(delete(&mut member, 1), (ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::GROUP_ID_NOT_FOUND));
    assert_eq!(member.committed_offset(&topic).committed_offset, -1);
    assert_eq!(describe(&mut member, 5).group_state, "Dead");
    // A recreated group starts at generation 1.
    (member.id, member.generation) = (Str::default(), -1);
    assert_eq!(member.join().generation_id, 1);
}

#[test]
fn offsets_topic_is_internal_and_read_only_for_clients() {
    let mut member = Member::in_new_group(target(), "internal");
    let topic = describe_topic(&mut member.connection, OFFSETS_TOPIC);
    assert!(topic.is_internal);
    assert_eq!(topic.partitions.len(), 50);
    let data = PartitionProduceData { index: 0, records: Some(Records::from(batch(&["x"]))) };
    let produced = TopicProduceData { name: OFFSETS_TOPIC.into(), topic_id: Uuid::nil(), partition_data: vec![data] };
    let request =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data: vec![produced] };
    let response = member.connection.call(9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: OFFSETS_TOPIC.into(), partitions }];
    let response = member.connection.call(2, &DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS });
    let code = response.topics[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::INVALID_TOPIC_EXCEPTION, "{}", is_leat());
}

#[test]
fn a_rebalancing_group_is_described_with_its_last_assignments() {
    let mut member = Member::in_new_group(target(), "rebalancing");
    member.join_and_sync();
    // The leader's join starts a new generation.
    member.join();
    let request = DescribeGroupsRequest { groups: vec![member.group.clone()], ..Default::default() };
    let described = member.connection.call(5, &request).groups.remove(0);
    assert_eq!(&*described.group_state, "CompletingRebalance");
    assert_eq!(&described.members[0].member_assignment[..], b"mine");
}
