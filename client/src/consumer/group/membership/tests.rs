//! Tests of the classic state machine against a scripted coordinator.

use std::collections::HashMap;
use std::sync::Arc;

use leat_protocol::ErrorCode;
use leat_protocol::consumer_protocol::{self, ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use leat_protocol::messages::JoinGroupResponseMember;

use super::*;
use crate::config::Assignor;
use crate::consumer::group::assignor::{PartitionCountsByTopic, by_topic};

struct Harness {
    member: ClassicMembership,
    now: Instant,
}

fn settings(assignors: &[Assignor]) -> Settings {
    Settings {
        group_id: "g".into(),
        group_instance_id: None,
        rack: None,
        assignors: assignors.iter().map(|assignor| Plugin(Arc::new(*assignor) as Arc<dyn PartitionAssignor>)).collect(),
        remote_assignor: None,
        session_timeout: Duration::from_secs(45),
        heartbeat_interval: Duration::from_secs(3),
        max_poll_interval: Duration::from_secs(300),
        retry_backoff: Backoff::new(Duration::from_millis(100), Duration::from_secs(1)),
    }
}

fn parts(partition_indexes: &[i32]) -> Vec<TopicPartition> {
    partition_indexes.iter().map(|number| TopicPartition::new("t", *number)).collect()
}

fn topics(names: &[&str]) -> BTreeSet<Str> {
    names.iter().map(|name| Str::from(*name)).collect()
}

fn broker_error(code: ErrorCode) -> Error {
    Error::broker(code, None, "test")
}

/// A join response for a follower in this generation.
fn follower_join_response(generation_id: i32, protocol: Assignor) -> JoinGroupResponse {
    JoinGroupResponse {
        generation_id,
        protocol_name: Some(protocol.name().into()),
        leader: "other".into(),
        member_id: "me".into(),
        ..JoinGroupResponse::default()
    }
}

fn sync_response(partition_indexes: &[i32]) -> SyncGroupResponse {
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: by_topic(&parts(partition_indexes)), user_data: None };
    SyncGroupResponse { assignment: consumer_protocol::write(&assignment, 3).unwrap(), ..SyncGroupResponse::default() }
}

fn partition_counts(counts: &[(&str, i32)]) -> Event {
    let counts = counts.iter().map(|(topic, count)| (Str::from(*topic), *count)).collect();
    Event::PartitionCounts(SubscribedTopics { counts, ..SubscribedTopics::default() })
}

impl Harness {
    fn new(assignors: &[Assignor]) -> Self {
        let mut harness = Self { member: ClassicMembership::new(settings(assignors)), now: Instant::now() };
        harness.step(Event::Subscribed(topics(&["t"])));
        harness
    }

    fn step(&mut self, event: Event) {
        self.member.step(self.now, event);
    }

    fn next(&mut self) -> Option<Action> {
        self.member.next(self.now)
    }

    fn advance(&mut self, time: Duration) {
        self.now += time;
    }

    fn join(&mut self) -> JoinGroupRequest {
        match self.next() {
            Some(Action::Join(request)) => request,
            other => panic!("no join: {other:?}"),
        }
    }

    fn sync(&mut self) -> SyncGroupRequest {
        match self.next() {
            Some(Action::Sync(request)) => request,
            other => panic!("no sync: {other:?}"),
        }
    }

    /// Joins as a follower and gets these partitions.
    fn become_member(&mut self, generation: i32, protocol: Assignor, partition_indexes: &[i32]) {
        self.join();
        self.step(Event::Joined(Ok(follower_join_response(generation, protocol))));
        assert!(self.sync().assignments.is_empty());
        self.step(Event::Synced(Ok(sync_response(partition_indexes))));
    }

    fn stable(assignor: Assignor, partition_indexes: &[i32]) -> Self {
        let mut harness = Self::new(&[assignor]);
        harness.become_member(1, assignor, partition_indexes);
        let expected = Action::Assign(parts(partition_indexes));
        assert_eq!(harness.next(), Some(expected));
        harness.step(Event::Assigned);
        assert_eq!(harness.next(), None);
        harness
    }

    fn heartbeat(&mut self, result: Result<ErrorCode, Error>) {
        self.advance(Duration::from_secs(3));
        assert!(self.member.heartbeat(self.now).is_some(), "a heartbeat is due");
        let response = |error_code| HeartbeatResponse { error_code, ..HeartbeatResponse::default() };
        self.step(Event::ClassicHeartbeat(result.map(response)));
    }
}

#[test]
fn a_required_member_id_is_used_in_the_next_join() {
    let mut harness = Harness::new(&[Assignor::Range]);
    assert_eq!(harness.join().member_id, "");
    let required = JoinGroupResponse {
        error_code: ErrorCode::MEMBER_ID_REQUIRED,
        member_id: "me".into(),
        ..JoinGroupResponse::default()
    };
    harness.step(Event::Joined(Ok(required)));
    let request = harness.join();
    assert_eq!((&*request.member_id, request.rebalance_timeout_ms), ("me", 300_000));
    let subscription: ConsumerProtocolSubscription =
        consumer_protocol::read(request.protocols[0].metadata.clone()).unwrap();
    assert_eq!((subscription.topics, subscription.generation_id), (vec![Str::from("t")], -1));
}

#[test]
fn the_leader_assigns_for_all_and_watches_their_topics() {
    let mut harness = Harness::new(&[Assignor::RoundRobin]);
    harness.join();
    let member = |id: &str, names: &[&str]| {
        let subscription =
            ConsumerProtocolSubscription { topics: topics(names).into_iter().collect(), ..Default::default() };
        JoinGroupResponseMember {
            member_id: id.into(),
            group_instance_id: None,
            metadata: consumer_protocol::write(&subscription, 3).unwrap(),
        }
    };
    let leader = JoinGroupResponse {
        leader: "me".into(),
        members: vec![member("me", &["t"]), member("other", &["t", "u"])],
        ..follower_join_response(5, Assignor::RoundRobin)
    };
    harness.step(Event::Joined(Ok(leader)));
    assert_eq!(harness.next(), Some(Action::CountPartitions(topics(&["t", "u"]))));
    harness.step(partition_counts(&[("t", 2)]));
    let request = harness.sync();
    assert_eq!((request.generation_id, request.assignments.len()), (5, 2));
    harness.step(Event::Synced(Ok(sync_response(&[0]))));
    harness.next();
    harness.step(Event::Assigned);
    assert_eq!(harness.member.watched_topics(), Some(&topics(&["t", "u"])));
    harness.step(partition_counts(&[("t", 2)]));
    assert_eq!(harness.next(), None, "nothing has changed");
    harness.step(partition_counts(&[("t", 2), ("u", 1)]));
    assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0]), lost: false }));
}

/// A static leader that rejoins within its session timeout keeps its partitions, without a new
/// assignment (KIP-814).
#[test]
fn a_leader_that_skips_the_assignment_still_watches_the_topics() {
    for (topics, changes) in
        [(&[("t", 1)][..], false), (&[("t", 2)], true), (&[("t", 1), ("u", 1)], true), (&[], true), (&[("u", 1)], true)]
    {
        let mut harness = Harness::new(&[Assignor::Range]);
        harness.join();
        let subscription = ConsumerProtocolSubscription { topics: vec!["t".into(), "u".into()], ..Default::default() };
        let metadata = consumer_protocol::write(&subscription, 3).unwrap();
        let me = JoinGroupResponseMember { member_id: "me".into(), group_instance_id: None, metadata };
        let leader =
            JoinGroupResponse { leader: "me".into(), members: vec![me], ..follower_join_response(1, Assignor::Range) };
        harness.step(Event::Joined(Ok(JoinGroupResponse { skip_assignment: true, ..leader })));
        assert_eq!(harness.next(), Some(Action::CountPartitions(self::topics(&["t", "u"]))));
        harness.step(partition_counts(&[("t", 1)]));
        let Some(Action::Sync(request)) = harness.next() else { panic!("no sync") };
        assert!(request.assignments.is_empty(), "members keep their assignments");
        harness.step(Event::Synced(Ok(sync_response(&[0]))));
        harness.next();
        harness.step(Event::Assigned);
        harness.step(partition_counts(topics));
        assert_eq!(matches!(harness.next(), Some(Action::Revoke { .. })), changes, "{topics:?}");
    }
}

#[test]
fn a_rack_aware_leader_notices_replicas_that_move_to_another_rack() {
    for (rack, matters) in [(None, false), (Some("a"), true)] {
        let mut harness = Harness::new(&[Assignor::Range]);
        harness.member.settings.rack = rack.map(Str::from);
        harness.join();
        let subscription = ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() };
        let metadata = consumer_protocol::write(&subscription, 3).unwrap();
        let me = JoinGroupResponseMember { member_id: "me".into(), group_instance_id: None, metadata };
        let leader =
            JoinGroupResponse { leader: "me".into(), members: vec![me], ..follower_join_response(1, Assignor::Range) };
        harness.step(Event::Joined(Ok(leader)));
        harness.next();
        let replica_in = |rack: &str| {
            let racks = HashMap::from([("t".into(), vec![vec![rack.into()]])]);
            Event::PartitionCounts(SubscribedTopics { counts: PartitionCountsByTopic::from([("t".into(), 1)]), racks })
        };
        harness.step(replica_in("a"));
        harness.sync();
        harness.step(Event::Synced(Ok(sync_response(&[0]))));
        harness.next();
        harness.step(Event::Assigned);
        harness.step(replica_in("a"));
        assert_eq!(harness.next(), None);
        harness.step(replica_in("b"));
        assert_eq!(harness.next().is_some(), matters, "{rack:?}");
    }
}

#[test]
fn an_eager_member_revokes_everything_before_it_rejoins() {
    let mut harness = Harness::stable(Assignor::Range, &[0, 1]);
    harness.heartbeat(Ok(ErrorCode::REBALANCE_IN_PROGRESS));
    assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0, 1]), lost: false }));
    harness.heartbeat(Ok(ErrorCode::REBALANCE_IN_PROGRESS));
    assert_eq!(harness.next(), None, "it waits for the application and keeps sending heartbeats");
    harness.step(Event::Revoked);
    harness.become_member(2, Assignor::Range, &[1]);
    assert_eq!(harness.next(), Some(Action::Assign(parts(&[1]))));
}

#[test]
fn a_cooperative_member_revokes_moved_partitions_and_rejoins() {
    let mut harness = Harness::stable(Assignor::CooperativeSticky, &[0, 1]);
    harness.heartbeat(Ok(ErrorCode::REBALANCE_IN_PROGRESS));
    let request = harness.join();
    let subscription: ConsumerProtocolSubscription =
        consumer_protocol::read(request.protocols[0].metadata.clone()).unwrap();
    assert_eq!((subscription.owned_partitions, subscription.generation_id), (by_topic(&parts(&[0, 1])), 1));
    assert_eq!(subscription.user_data.as_deref(), Some(&[0, 0, 0, 1][..]));
    harness.step(Event::Joined(Ok(follower_join_response(2, Assignor::CooperativeSticky))));
    harness.sync();
    harness.step(Event::Synced(Ok(sync_response(&[1]))));
    assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0]), lost: false }));
    harness.step(Event::Revoked);
    assert_eq!(harness.next(), Some(Action::Assign(parts(&[1]))));
    harness.step(Event::Assigned);
    harness.become_member(3, Assignor::CooperativeSticky, &[1, 2]);
    assert_eq!(harness.next(), Some(Action::Assign(parts(&[1, 2]))));
    harness.step(Event::Assigned);
    assert_eq!(harness.next(), None);
}

#[test]
fn partitions_are_lost_when_the_group_removed_the_member() {
    for (code, keeps_id) in [(ErrorCode::UNKNOWN_MEMBER_ID, false), (ErrorCode::ILLEGAL_GENERATION, true)] {
        for assignor in [Assignor::Range, Assignor::CooperativeSticky] {
            let mut harness = Harness::stable(assignor, &[0, 1]);
            harness.heartbeat(Ok(code));
            assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0, 1]), lost: true }));
            harness.step(Event::Revoked);
            assert_eq!(harness.join().member_id == "me", keeps_id);
        }
    }
}

#[test]
fn a_heartbeat_of_an_older_generation_is_ignored() {
    let mut harness = Harness::stable(Assignor::CooperativeSticky, &[0]);
    harness.advance(Duration::from_secs(3));
    assert!(harness.member.heartbeat(harness.now).is_some());
    harness.step(Event::Subscribed(topics(&["t", "u"])));
    harness.become_member(2, Assignor::CooperativeSticky, &[0]);
    let old = HeartbeatResponse { error_code: ErrorCode::ILLEGAL_GENERATION, ..HeartbeatResponse::default() };
    harness.step(Event::ClassicHeartbeat(Ok(old)));
    assert!(matches!(harness.next(), Some(Action::Assign { .. })));
    assert_eq!(harness.member.identity().generation, 2);
}

#[test]
fn a_rebalance_that_the_member_is_already_joining_causes_no_second_one() {
    let rebalancing = || broker_error(ErrorCode::REBALANCE_IN_PROGRESS);
    let mut harness = Harness::stable(Assignor::CooperativeSticky, &[0]);
    harness.heartbeat(Ok(ErrorCode::REBALANCE_IN_PROGRESS));
    harness.advance(Duration::from_secs(3));
    assert!(harness.member.heartbeat(harness.now).is_some());
    harness.join();
    harness.step(Event::ClassicHeartbeat(Err(rebalancing())));
    harness.step(Event::Joined(Ok(follower_join_response(2, Assignor::CooperativeSticky))));
    harness.sync();
    harness.step(Event::CommitRejected(harness.member.identity().clone(), rebalancing()));
    harness.step(Event::Synced(Ok(sync_response(&[0]))));
    assert!(matches!(harness.next(), Some(Action::Assign { .. })));
    harness.step(Event::Assigned);
    assert_eq!(harness.next(), None);
    harness.heartbeat(Ok(ErrorCode::REBALANCE_IN_PROGRESS));
    harness.join();
}

#[test]
fn retryable_errors_are_retried_after_a_backoff() {
    let mut harness = Harness::new(&[Assignor::Range]);
    harness.join();
    harness.step(Event::Joined(Err(broker_error(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS))));
    assert_eq!(harness.next(), None);
    let due = harness.member.deadline().expect("a retry deadline");
    assert!(due > harness.now && due < harness.now + Duration::from_millis(200));
    harness.now = due;
    harness.join();
    // After UNKNOWN_MEMBER_ID, the first retry is immediate and the second backs off.
    let mut harness = Harness::new(&[Assignor::Range]);
    harness.join();
    harness.step(Event::Joined(Err(broker_error(ErrorCode::UNKNOWN_MEMBER_ID))));
    harness.join();
    harness.step(Event::Joined(Err(broker_error(ErrorCode::UNKNOWN_MEMBER_ID))));
    assert_eq!(harness.next(), None);
    // A failed heartbeat is retried, and the member stays in the group.
    let mut harness = Harness::stable(Assignor::Range, &[0]);
    harness.heartbeat(Err(broker_error(ErrorCode::NOT_COORDINATOR)));
    assert_eq!(harness.next(), None);
    harness.advance(Duration::from_millis(200));
    assert!(harness.member.heartbeat(harness.now).is_some());
}

#[test]
fn other_errors_are_reported_and_retried_on_the_next_poll() {
    let mut harness = Harness::new(&[Assignor::Range]);
    harness.join();
    let rejection = JoinGroupResponse { error_code: ErrorCode::GROUP_MAX_SIZE_REACHED, ..JoinGroupResponse::default() };
    harness.step(Event::Joined(Ok(rejection)));
    let Some(Action::Fail { error, fatal: false }) = harness.next() else { panic!("expected a non-fatal failure") };
    assert_eq!(error.code(), Some(ErrorCode::GROUP_MAX_SIZE_REACHED));
    assert!(harness.member.awaits_poll());
    assert_eq!((harness.next(), harness.member.deadline()), (None, None));
    harness.advance(Duration::from_secs(1));
    harness.step(Event::Polled);
    assert!(harness.member.deadline().is_some());
    harness.advance(Duration::from_secs(1));
    harness.join();
}

#[test]
fn a_fenced_member_never_rejoins() {
    let mut harness = Harness::stable(Assignor::Range, &[0]);
    harness.heartbeat(Ok(ErrorCode::FENCED_INSTANCE_ID));
    assert!(matches!(harness.next(), Some(Action::Fail { fatal: true, .. })));
    harness.advance(Duration::from_secs(1));
    harness.step(Event::Polled);
    harness.advance(Duration::from_secs(100));
    assert_eq!((harness.next(), harness.member.heartbeat(harness.now)), (None, None));
}

#[test]
fn a_member_that_does_not_poll_leaves_until_the_next_poll() {
    let mut harness = Harness::stable(Assignor::CooperativeSticky, &[0]);
    harness.advance(Duration::from_secs(200));
    harness.step(Event::Polled);
    harness.advance(Duration::from_secs(299));
    assert_eq!(harness.next(), None);
    harness.advance(Duration::from_secs(1));
    let Some(Action::Leave(request)) = harness.next() else { panic!("expected a leave request") };
    assert_eq!(request.members[0].member_id, "me");
    assert_eq!((harness.next(), harness.member.heartbeat(harness.now)), (None, None));
    assert!(harness.member.awaits_poll());
    harness.step(Event::Polled);
    assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0]), lost: true }));
    harness.step(Event::Revoked);
    assert_eq!(harness.join().member_id, "");
}

#[test]
fn unsubscribing_revokes_everything_and_a_static_member_sends_no_leave() {
    for instance in [None, Some(Str::from("i"))] {
        let mut harness = Harness::stable(Assignor::CooperativeSticky, &[0, 1]);
        harness.member.identity.group_instance_id.clone_from(&instance);
        harness.step(Event::Unsubscribed);
        assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0, 1]), lost: false }));
        assert!(!harness.member.is_unsubscribed());
        harness.step(Event::Revoked);
        assert_eq!(matches!(harness.next(), Some(Action::Leave(_))), instance.is_none());
        assert!(harness.member.is_unsubscribed());
    }
}

#[test]
fn an_assignment_for_another_subscription_is_discarded() {
    let mut harness = Harness::new(&[Assignor::Range]);
    harness.join();
    harness.step(Event::Subscribed(topics(&["u"])));
    harness.step(Event::Joined(Ok(follower_join_response(1, Assignor::Range))));
    harness.sync();
    harness.step(Event::Synced(Ok(sync_response(&[0]))));
    let request = harness.join();
    assert_eq!(request.reason.as_deref(), Some("the assignment is not for the current subscription"));
}

#[test]
fn a_rejected_commit_of_an_older_generation_is_ignored() {
    let mut harness = Harness::stable(Assignor::CooperativeSticky, &[0]);
    let older = ConsumerGroupMetadata { generation: 0, ..harness.member.identity().clone() };
    harness.step(Event::CommitRejected(older, broker_error(ErrorCode::ILLEGAL_GENERATION)));
    assert_eq!(harness.next(), None);
    let current = harness.member.identity().clone();
    harness.step(Event::CommitRejected(current, broker_error(ErrorCode::REBALANCE_IN_PROGRESS)));
    harness.join();
}

#[test]
fn malformed_and_unexpected_responses_are_tolerated() {
    let mut harness = Harness::new(&[Assignor::Range]);
    harness.join();
    let unknown =
        JoinGroupResponse { protocol_name: Some("streams".into()), ..follower_join_response(1, Assignor::Range) };
    harness.step(Event::Joined(Ok(unknown)));
    let Some(Action::Fail { error, .. }) = harness.next() else {
        panic!("expected a failure for an assignor that was not offered")
    };
    assert_eq!(error.code(), Some(ErrorCode::INCONSISTENT_GROUP_PROTOCOL));

    let mut harness = Harness::new(&[Assignor::Range]);
    harness.join();
    harness.step(Event::Joined(Ok(follower_join_response(1, Assignor::Range))));
    harness.sync();
    let garbage = SyncGroupResponse { assignment: vec![0, 0, 0x7f, 0xff].into(), ..SyncGroupResponse::default() };
    harness.step(Event::Synced(Ok(garbage)));
    assert!(matches!(harness.next(), Some(Action::Fail { error: Error::Corrupt { .. }, .. })));

    // An unexpected response is ignored.
    let mut harness = Harness::stable(Assignor::Range, &[0]);
    harness.step(Event::Joined(Ok(follower_join_response(9, Assignor::Range))));
    harness.step(Event::Synced(Ok(sync_response(&[7]))));
    harness.step(Event::Revoked);
    harness.step(Event::Assigned);
    harness.step(partition_counts(&[]));
    assert_eq!(harness.next(), None);
    assert_eq!(harness.member.identity().generation, 1);
}
