//! Members join, rebalance and leave.

use leat_protocol::messages::join_group::JoinGroupRequestProtocol;
use leat_protocol::messages::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use leat_protocol::{Bytes, ErrorCode, Str};

use crate::harness::{EXPIRY_MS, Member, create_topic, find_coordinator, target, unique, wait_until};

/// A stable group of two members: the leader and a follower.
fn stable_group_of_two(prefix: &str) -> (Member, Member) {
    let mut leader = Member::in_new_group(target(), prefix);
    leader.join_and_sync();
    let mut follower = leader.sibling(target());
    follower.start_join();
    expect_rebalance(&mut leader);
    leader.start_join();
    let (join_response, follower_response) = (leader.finish_join(), follower.finish_join());
    assert_eq!((join_response.members.len(), follower_response.members.len()), (2, 0));
    assert_eq!((&join_response.leader, &follower_response.leader), (&leader.id, &leader.id));
    assert_eq!(leader.generation, follower.generation);
    follower.start_sync(&[]);
    let (leader_id, follower_id) = (leader.id.clone(), follower.id.clone());
    assert_eq!(&leader.sync(&[(&leader_id, b"L"), (&follower_id, b"F")]).assignment[..], b"L");
    assert_eq!(&follower.finish_sync().assignment[..], b"F");
    (leader, follower)
}

/// Sends heartbeats until one reports a rebalance.
fn expect_rebalance(member: &mut Member) {
    wait_until("a rebalance", || match member.heartbeat() {
        ErrorCode::NONE => false,
        code => {
            assert_eq!(code, ErrorCode::REBALANCE_IN_PROGRESS);
            true
        }
    });
}

#[test]
fn every_version_of_find_coordinator_names_the_broker() {
    let mut connection = target().connect();
    let group = unique("found");
    find_coordinator(&mut connection, &group);
    for version in 0..=6 {
        let keys = if version >= 4 { vec![Str::from(group.as_str()), "other".into()] } else { Vec::new() };
        let key = if version < 4 { Str::from(group.as_str()) } else { Str::default() };
        let request = FindCoordinatorRequest { key, key_type: 0, coordinator_keys: keys };
        let response = connection.call(version, &request);
        let port = match version {
            0..4 => response.port,
            _ => {
                assert_eq!(response.coordinators.len(), 2);
                assert_eq!(response.coordinators[0].key, group.as_str());
                response.coordinators[1].port
            }
        };
        assert!(target().bootstrap().ends_with(&format!(":{port}")), "version {version}");
    }
}

#[test]
fn every_version_joins_syncs_and_leaves() {
    for version in 0..=9 {
        let mut member = Member::in_new_group(target(), "versions");
        let request = member.join_request();
        let mut join_response = member.connection.call(version, &request);
        if version >= 4 {
            assert_eq!(join_response.error_code, ErrorCode::MEMBER_ID_REQUIRED, "version {version}");
            member.id = join_response.member_id;
            let request = member.join_request();
            join_response = member.connection.call(version, &request);
        }
        assert_eq!((join_response.error_code, join_response.generation_id), (ErrorCode::NONE, 1), "version {version}");
        assert_eq!(join_response.protocol_name.as_deref(), Some("range"));
        assert_eq!(join_response.protocol_type.is_some(), version >= 7);
        assert_eq!((&join_response.leader, join_response.members.len()), (&join_response.member_id, 1));
        assert_eq!(join_response.members[0].metadata, request.protocols[0].metadata);
        assert!(join_response.member_id.starts_with("leat-tests-"), "{}", join_response.member_id);
        (member.id, member.generation) = (join_response.member_id, 1);
        let id = member.id.clone();
        let request = SyncGroupRequest { ..member.sync_request(&[(&id, b"a")]) };
        let synced = member.connection.call(version.min(5), &request);
        assert_eq!((synced.error_code, &synced.assignment[..]), (ErrorCode::NONE, &b"a"[..]), "version {version}");
        let request = HeartbeatRequest {
            group_id: member.group.clone(),
            generation_id: 1,
            member_id: id.clone(),
            group_instance_id: None,
        };
        assert_eq!(member.connection.call(version.min(4), &request).error_code, ErrorCode::NONE);
        if version < 3 {
            let request = LeaveGroupRequest { group_id: member.group.clone(), member_id: id, members: Vec::new() };
            assert_eq!(member.connection.call(version, &request).error_code, ErrorCode::NONE);
            assert_eq!(member.connection.call(version, &request).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
        } else {
            assert_eq!(member.leave(), ErrorCode::NONE);
        }
    }
}

#[test]
fn invalid_joins_are_rejected() {
    let mut member = Member::in_new_group(target(), "wrong");
    let valid_request = member.join_request();
    let mut join_error = |request: &JoinGroupRequest| member.connection.call(9, request).error_code;
    let mut invalid_request = valid_request.clone();
    invalid_request.group_id = Str::default();
    assert_eq!(join_error(&invalid_request), ErrorCode::INVALID_GROUP_ID);
    invalid_request = valid_request.clone();
    invalid_request.session_timeout_ms = 99;
    assert_eq!(join_error(&invalid_request), ErrorCode::INVALID_SESSION_TIMEOUT);
    invalid_request.session_timeout_ms = i32::MAX;
    assert_eq!(join_error(&invalid_request), ErrorCode::INVALID_SESSION_TIMEOUT);
    invalid_request = valid_request.clone();
    invalid_request.member_id = "made up".into();
    assert_eq!(join_error(&invalid_request), ErrorCode::UNKNOWN_MEMBER_ID, "of a group that does not exist");
    invalid_request = valid_request.clone();
    invalid_request.protocols = Vec::new();
    assert_eq!(join_error(&invalid_request), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    invalid_request = valid_request.clone();
    invalid_request.protocol_type = Str::default();
    assert_eq!(join_error(&invalid_request), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    member.join_and_sync();
    let mut other = member.sibling(target());
    other.obtain_member_id();
    let mut invalid_request = other.join_request();
    invalid_request.protocol_type = "connect".into();
    assert_eq!(other.connection.call(9, &invalid_request).error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    invalid_request = other.join_request();
    invalid_request.protocols[0].name = "roundrobin".into();
    assert_eq!(other.connection.call(9, &invalid_request).error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    // No rebalance was triggered.
    assert_eq!(member.heartbeat(), ErrorCode::NONE);
}

#[test]
fn the_selected_protocol_is_supported_by_all_and_preferred_by_most() {
    let mut first = Member::in_new_group(target(), "vote");
    first.join_and_sync();
    let mut members = [first.sibling(target()), first.sibling(target())];
    // The coordinator waits for pending member ids, so all three join the same generation.
    members.iter_mut().for_each(Member::obtain_member_id);
    let mut members: Vec<Member> = [first].into_iter().chain(members).collect();
    let preferences = [&["range", "sticky"][..], &["sticky", "range", "other"], &["sticky", "range"]];
    for (member, names) in members.iter_mut().zip(preferences) {
        let mut request = member.join_request();
        let protocol = |name: &&str| JoinGroupRequestProtocol { name: (*name).into(), metadata: Bytes::new() };
        request.protocols = names.iter().map(protocol).collect();
        member.connection.send(9, &request);
    }
    for member in &mut members {
        let join_response = member.finish_join();
        assert_eq!((join_response.error_code, join_response.generation_id), (ErrorCode::NONE, 2));
        assert_eq!(join_response.protocol_name.as_deref(), Some("sticky"));
    }
}

#[test]
fn a_join_while_a_rebalance_runs_is_part_of_it() {
    let (mut leader, mut other) = stable_group_of_two("running");
    let mut third = leader.sibling(target());
    third.start_join();
    expect_rebalance(&mut leader);
    let mut fourth = leader.sibling(target());
    fourth.start_join();
    leader.start_join();
    other.start_join();
    let join_response = leader.finish_join();
    assert_eq!(join_response.error_code, ErrorCode::NONE);
    assert_eq!(join_response.members.len(), 4);
    for member in [&mut other, &mut third, &mut fourth] {
        let join_response = member.finish_join();
        assert_eq!((join_response.error_code, join_response.generation_id), (ErrorCode::NONE, leader.generation));
    }
}

#[test]
fn pending_member_that_never_joins_expires_after_its_session_timeout() {
    let mut leader = Member::in_new_group(target(), "never");
    leader.join_and_sync();
    let mut pending_member = leader.sibling(target());
    pending_member.session_timeout_ms = EXPIRY_MS;
    pending_member.obtain_member_id();
    // The rebalance waits for the pending member, then completes without it.
    let join_response = leader.join();
    assert_eq!((join_response.members.len(), join_response.generation_id), (1, 2));
    let request = pending_member.join_request();
    assert_eq!(pending_member.connection.call(9, &request).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn heartbeat_during_a_rebalance_reports_it_and_keeps_the_member() {
    let (mut leader, mut other) = stable_group_of_two("beats");
    for member in [&mut leader, &mut other] {
        assert_eq!(member.heartbeat(), ErrorCode::NONE);
    }
    leader.start_join();
    expect_rebalance(&mut other);
    assert_eq!(other.heartbeat(), ErrorCode::REBALANCE_IN_PROGRESS);
    other.start_join();
    assert_eq!(leader.finish_join().members.len(), 2);
    assert_eq!(other.finish_join().error_code, ErrorCode::NONE);
    // While the leader computes the assignment, heartbeats succeed as usual.
    assert_eq!(other.heartbeat(), ErrorCode::NONE);
    other.generation -= 1;
    assert_eq!(other.heartbeat(), ErrorCode::ILLEGAL_GENERATION);
    other.id = "nobody".into();
    assert_eq!(other.heartbeat(), ErrorCode::UNKNOWN_MEMBER_ID);
    other.group = unique("no-such-group").into();
    assert_eq!(other.heartbeat(), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn commit_needs_the_generation_and_is_allowed_before_partitions_are_revoked() {
    let topic = unique("committed");
    assert_eq!(create_topic(&mut target().connect(), &topic, 1, &[]).error_code, ErrorCode::NONE);
    let (mut leader, mut other) = stable_group_of_two("commits");
    assert_eq!(other.commit(&topic, 5), ErrorCode::NONE);
    // During a rebalance, before the member has rejoined.
    leader.start_join();
    expect_rebalance(&mut other);
    assert_eq!(other.commit(&topic, 6), ErrorCode::NONE);
    other.start_join();
    assert_eq!(leader.finish_join().error_code, ErrorCode::NONE);
    assert_eq!(other.finish_join().error_code, ErrorCode::NONE);
    // After it has rejoined, while it waits for its assignment.
    assert_eq!(other.commit(&topic, 7), ErrorCode::REBALANCE_IN_PROGRESS);
    other.generation -= 1;
    assert_eq!(other.commit(&topic, 7), ErrorCode::ILLEGAL_GENERATION, "an old generation");
    other.generation += 1;
    let member_id_before = std::mem::replace(&mut other.id, "nobody".into());
    assert_eq!(other.commit(&topic, 7), ErrorCode::UNKNOWN_MEMBER_ID);
    // A commit from a manually assigned consumer or an administrator.
    (other.id, other.generation) = (Str::default(), -1);
    assert_eq!(other.commit(&topic, 7), ErrorCode::UNKNOWN_MEMBER_ID, "the group has members");
    other.id = member_id_before;
    other.group = unique("no-such-group").into();
    other.generation = 1;
    assert_eq!(other.commit(&topic, 7), ErrorCode::GROUP_ID_NOT_FOUND);
    let request = other.commit_request(&topic, 7);
    let v8_error = other.connection.call(8, &request).topics[0].partitions[0].error_code;
    assert_eq!(v8_error, ErrorCode::ILLEGAL_GENERATION, "older clients know only this error");
    assert_eq!(leader.committed_offset(&topic).committed_offset, 6);
}

#[test]
fn expired_member_is_removed_and_the_others_rebalance() {
    let mut leader = Member::in_new_group(target(), "silent");
    leader.join_and_sync();
    let mut silent = leader.sibling(target());
    silent.session_timeout_ms = EXPIRY_MS;
    silent.start_join();
    expect_rebalance(&mut leader);
    leader.start_join();
    assert_eq!(leader.finish_join().members.len(), 2);
    silent.finish_join();
    silent.start_sync(&[]);
    assert_eq!(leader.sync(&[]).error_code, ErrorCode::NONE);
    assert_eq!(silent.finish_sync().error_code, ErrorCode::NONE);
    expect_rebalance(&mut leader);
    assert_eq!(leader.join().members.len(), 1);
    assert_eq!(silent.heartbeat(), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn a_group_leader_that_leaves_is_replaced() {
    let (mut leader, mut other) = stable_group_of_two("leaves");
    assert_eq!(leader.leave(), ErrorCode::NONE);
    assert_eq!(leader.leave(), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(other.heartbeat(), ErrorCode::REBALANCE_IN_PROGRESS);
    let join_response = other.join();
    assert_eq!((&join_response.leader, join_response.members.len()), (&other.id, 1));
}

#[test]
fn sync_group_validates_generation_and_protocol() {
    let (mut leader, mut other) = stable_group_of_two("syncs");
    // In a stable group, SyncGroup returns the current assignment.
    assert_eq!(&other.sync(&[]).assignment[..], b"F");
    let valid_request = other.sync_request(&[]);
    let mut sync_error = |version, request: &SyncGroupRequest| other.connection.call(version, request).error_code;
    let mut invalid_request = valid_request.clone();
    invalid_request.protocol_name = Some("sticky".into());
    assert_eq!(sync_error(5, &invalid_request), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    invalid_request.protocol_name = None;
    assert_eq!(sync_error(5, &invalid_request), ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(sync_error(4, &valid_request), ErrorCode::NONE);
    invalid_request = valid_request.clone();
    invalid_request.generation_id -= 1;
    assert_eq!(sync_error(5, &invalid_request), ErrorCode::ILLEGAL_GENERATION);
    invalid_request = valid_request.clone();
    invalid_request.member_id = "nobody".into();
    assert_eq!(sync_error(5, &invalid_request), ErrorCode::UNKNOWN_MEMBER_ID);
    leader.start_join();
    expect_rebalance(&mut other);
    assert_eq!(other.sync(&[]).error_code, ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn unchanged_rejoin_keeps_the_generation_and_a_changed_one_rebalances() {
    let (mut leader, mut other) = stable_group_of_two("again");
    let generation = leader.generation;
    let join_response = other.join();
    assert_eq!((join_response.generation_id, join_response.members.len()), (generation, 0));
    assert_eq!(leader.heartbeat(), ErrorCode::NONE, "no rebalance was triggered");
    other.topics = vec!["other".into()];
    other.start_join();
    expect_rebalance(&mut leader);
    let join_response = leader.join();
    assert_eq!((join_response.generation_id, join_response.members.len()), (generation + 1, 2));
}
