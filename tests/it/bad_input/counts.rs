//! Huge counts that match the request's contents: a request with 100,000 entries gets a response,
//! at a cost proportional to its size.

use leat_protocol::messages::delete_groups::DeleteGroupsRequest;
use leat_protocol::messages::join_group::JoinGroupRequestProtocol;
use leat_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use leat_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use leat_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
};
use leat_protocol::messages::sync_group::SyncGroupRequestAssignment;
use leat_protocol::messages::{DescribeGroupsRequest, FindCoordinatorRequest};
use leat_protocol::{Bytes, ErrorCode, Str};

use crate::harness::{Member, Partition, Process, skip_unless_leat, target};

const MEMORY_GROWTH_BYTES_MAX: u64 = 192 << 20;

fn entry_count() -> usize {
    leat_tests::tier::pick(10_000, 100_000)
}

fn build_entries<T>(build: impl Fn(usize) -> T) -> Vec<T> {
    (0..entry_count()).map(build).collect()
}

#[test]
fn requests_with_very_many_entries_are_served() {
    if skip_unless_leat("requests_with_very_many_entries_are_served") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let settings = ["group.initial.rebalance.delay.ms=0", "leat.shards=2"];
    let process = Process::start(&parent.path().join("data"), "127.0.0.1:0", &settings);
    let topic = Partition::with_configs(&process.target, "counted", &[]).topic;
    let mut member = Member::in_new_group(&process.target, "counts");
    // Longer than the whole test can take on a slow machine.
    member.session_timeout_ms = 1_800_000;
    member.join_and_sync();
    let before = process.resident_bytes();
    let names = || build_entries(|i| Str::from(format!("group-{i}")));
    let request = FindCoordinatorRequest { coordinator_keys: names(), ..FindCoordinatorRequest::default() };
    assert_eq!(member.connection.call(4, &request).coordinators.len(), entry_count());
    let request = DescribeGroupsRequest { groups: names(), ..DescribeGroupsRequest::default() };
    assert_eq!(member.connection.call(5, &request).groups.len(), entry_count());
    assert_eq!(member.connection.call(2, &DeleteGroupsRequest { groups_names: names() }).results.len(), entry_count());

    let members =
        build_entries(|i| MemberIdentity { member_id: Str::from(format!("member-{i}")), ..Default::default() });
    let request = LeaveGroupRequest { group_id: member.group.clone(), members, ..Default::default() };
    let leave_results = member.connection.call(5, &request).members;
    assert!(
        leave_results.len() == entry_count()
            && leave_results.iter().all(|one| one.error_code == ErrorCode::UNKNOWN_MEMBER_ID)
    );
    let partitions = build_entries(|i| OffsetDeleteRequestPartition { partition_index: i as i32 });
    let topics = vec![OffsetDeleteRequestTopic { name: topic.as_str().into(), partitions }];
    let request = OffsetDeleteRequest { group_id: member.group.clone(), topics };
    assert_eq!(member.connection.call(0, &request).topics[0].partitions.len(), entry_count());

    // The same partition many times: the last entry wins.
    let mut commit = member.commit_request(&topic, 7);
    let one = commit.topics[0].partitions[0].clone();
    commit.topics[0].partitions = vec![one; entry_count()];
    let code = member.connection.call(9, &commit).topics[0].partitions[0].error_code;
    assert_ne!(code, ErrorCode::UNKNOWN_SERVER_ERROR);
    let mut sync = member.sync_request(&[]);
    sync.assignments = build_entries(|i| SyncGroupRequestAssignment {
        member_id: Str::from(format!("no-{i}")),
        assignment: Bytes::new(),
    });
    assert_eq!(member.connection.call(5, &sync).error_code, ErrorCode::NONE);
    let mut join = member.sibling(&process.target).join_request();
    join.protocols = build_entries(|i| JoinGroupRequestProtocol {
        name: Str::from(format!("p{i}")),
        metadata: Bytes::from_static(b"x"),
    });
    assert_ne!(member.connection.call(9, &join).error_code, ErrorCode::NONE);
    let memory_growth = process.resident_bytes().saturating_sub(before);
    assert!(memory_growth < MEMORY_GROWTH_BYTES_MAX, "{} MiB", memory_growth >> 20);
    assert_eq!(member.heartbeat(), ErrorCode::NONE);
}

/// A repeated entry costs a few bytes in the request and thousands in the response, so only ten
/// repeats are served. Apache Kafka serves all.
#[test]
fn repeated_entries_in_one_request_are_served_up_to_a_limit() {
    let mut member = Member::in_new_group(target(), "again");
    let partition = Partition::new("again");
    let mut commit = member.commit_request(&partition.topic, 7);
    commit.topics[0].partitions[0].committed_metadata = Some("x".repeat(4096).into());
    assert_eq!(member.connection.call(9, &commit).topics[0].partitions[0].error_code, ErrorCode::NONE);
    let fetch_offsets = |member: &mut Member, groups| -> OffsetFetchResponse {
        member.connection.call(9, &OffsetFetchRequest { groups, ..OffsetFetchRequest::default() })
    };
    let all_topics = OffsetFetchRequestGroup { group_id: member.group.clone(), topics: None, ..Default::default() };
    let repeats = if skip_unless_leat("the limit on repeated entries") { 3..=3 } else { 3..=100 };
    for (times, expected) in [(*repeats.start(), 3), (*repeats.end(), 11.min(*repeats.end()))] {
        assert_eq!(fetch_offsets(&mut member, vec![all_topics.clone(); times]).groups.len(), expected);
        let topic = OffsetFetchRequestTopics {
            name: partition.topic.as_str().into(),
            partition_indexes: vec![0; times],
            ..Default::default()
        };
        let listed_topics = OffsetFetchRequestGroup { topics: Some(vec![topic]), ..all_topics.clone() };
        let partitions = fetch_offsets(&mut member, vec![listed_topics]).groups.remove(0).topics.remove(0).partitions;
        assert_eq!(partitions.iter().map(|p| p.committed_offset).collect::<Vec<_>>(), vec![7; expected]);
        let request = DescribeGroupsRequest { groups: vec![member.group.clone(); times], ..Default::default() };
        assert_eq!(member.connection.call(5, &request).groups.len(), expected);
    }
}
