//! Tests of the KIP-848 state machine against a scripted coordinator.

use leat_protocol::messages::ConsumerGroupHeartbeatAssignment;

use super::*;
use crate::net::Backoff;

const TOPIC: Uuid = Uuid::from_u128(7);

struct Harness {
    member: ConsumerMembership,
    now: Instant,
}

fn parts(partitions: &[i32]) -> Vec<TopicPartition> {
    partitions.iter().map(|partition| TopicPartition::new("t", *partition)).collect()
}

impl Harness {
    fn new(instance: Option<&str>) -> Harness {
        let settings = Settings {
            group_id: "g".into(),
            group_instance_id: instance.map(Into::into),
            rack: None,
            assignors: Vec::new(),
            remote_assignor: None,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            max_poll_interval: Duration::from_secs(300),
            retry_backoff: Backoff::new(Duration::from_millis(100), Duration::from_secs(1)),
        };
        let mut harness =
            Harness { member: ConsumerMembership::new(settings, Uuid::from_u128(1)), now: Instant::now() };
        harness.step(Event::Subscribed(["t".into()].into()));
        harness
    }

    fn step(&mut self, event: Event) {
        self.member.step(self.now, event);
    }

    fn next(&mut self) -> Option<Action> {
        self.member.next(self.now)
    }

    /// Takes the heartbeat that is due and responds with an epoch and an assignment.
    fn heartbeat(&mut self, epoch: i32, assigned: Option<&[i32]>) -> ConsumerGroupHeartbeatRequest {
        let request = self.member.heartbeat(self.now).expect("a heartbeat is due");
        let topic =
            |indexes: &[i32]| ConsumerGroupHeartbeatTopicPartitions { topic_id: TOPIC, partitions: indexes.to_vec() };
        let assignment =
            assigned.map(|indexes| ConsumerGroupHeartbeatAssignment { topic_partitions: vec![topic(indexes)] });
        let response = ConsumerGroupHeartbeatResponse {
            member_epoch: epoch,
            heartbeat_interval_ms: 5_000,
            assignment,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        self.step(Event::ConsumerHeartbeat(Ok(response)));
        request
    }

    fn reject(&mut self, error_code: ErrorCode) {
        self.member.heartbeat(self.now).expect("a heartbeat is due");
        self.step(Event::ConsumerHeartbeat(Ok(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() })));
    }

    fn advance(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    /// Creates a member that owns these partitions.
    fn owning(partitions: &[i32]) -> Harness {
        let mut harness = Harness::new(None);
        harness.heartbeat(1, Some(partitions));
        assert_eq!(harness.next(), Some(Action::ResolveTopics(["t".into()].into())));
        harness.step(Event::TopicNames([(TOPIC, "t".into())].into()));
        assert_eq!(harness.next(), Some(Action::Assign(parts(partitions))));
        harness.step(Event::Assigned);
        harness
    }
}

#[test]
fn the_first_heartbeat_is_full_and_later_ones_contain_only_changes() {
    let mut harness = Harness::new(None);
    let first = harness.heartbeat(1, Some(&[0]));
    assert_eq!((first.member_epoch, first.rebalance_timeout_ms), (0, 300_000));
    assert_eq!((first.subscribed_topic_names, first.topic_partitions), (Some(vec!["t".into()]), Some(Vec::new())));
    assert_eq!(harness.member.heartbeat(harness.now), None, "the coordinator sets the interval");
    harness.next();
    harness.step(Event::TopicNames([(TOPIC, "t".into())].into()));
    harness.next();
    harness.step(Event::Assigned);
    harness.advance(5);
    let reported = harness.heartbeat(1, None);
    assert_eq!((reported.member_epoch, reported.subscribed_topic_names), (1, None));
    assert_eq!(reported.topic_partitions.map(|topics| topics[0].partitions.clone()), Some(vec![0]));
    harness.advance(5);
    assert_eq!(harness.heartbeat(1, None).topic_partitions, None);
}

#[test]
fn moved_partitions_are_revoked_and_reported_immediately() {
    let mut harness = Harness::owning(&[0, 1]);
    harness.advance(5);
    harness.heartbeat(1, Some(&[1]));
    assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0]), lost: false }));
    harness.advance(5);
    assert_eq!(harness.heartbeat(1, None).topic_partitions, None, "it owns them until they are revoked");
    harness.step(Event::Revoked);
    assert_eq!(harness.next(), Some(Action::Assign(parts(&[1]))));
    harness.step(Event::Assigned);
    let reported = harness.heartbeat(2, None).topic_partitions.map(|topics| topics[0].partitions.clone());
    assert_eq!((reported, harness.member.identity().generation), (Some(vec![1]), 2));
}

#[test]
fn a_fenced_member_revokes_everything_before_it_rejoins() {
    for code in [ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID] {
        let mut harness = Harness::owning(&[0]);
        harness.advance(5);
        harness.reject(code);
        assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0]), lost: true }));
        assert_eq!(harness.member.heartbeat(harness.now), None);
        harness.step(Event::Revoked);
        let retry = harness.heartbeat(7, Some(&[0]));
        assert_eq!((retry.member_epoch, retry.topic_partitions), (0, Some(Vec::new())));
        assert_eq!(harness.next(), Some(Action::Assign(parts(&[0]))));
    }
}

#[test]
fn a_failed_heartbeat_is_retried_in_full() {
    let mut harness = Harness::owning(&[0]);
    harness.advance(5);
    harness.member.heartbeat(harness.now).expect("a heartbeat");
    harness.step(Event::ConsumerHeartbeat(Err(Error::broker(ErrorCode::NOT_COORDINATOR, None, "a heartbeat"))));
    assert_eq!(harness.member.heartbeat(harness.now), None, "not before the backoff");
    harness.advance(1);
    let retry = harness.heartbeat(2, None);
    assert_eq!((retry.member_epoch, retry.subscribed_topic_names), (1, Some(vec!["t".into()])));
}

#[test]
fn a_static_member_leaves_only_temporarily() {
    for (instance, epoch) in [(None, -1), (Some("i"), -2)] {
        let mut harness = Harness::new(instance);
        harness.heartbeat(1, None);
        harness.step(Event::Unsubscribed);
        let Some(Action::LeaveConsumerGroup(request)) = harness.next() else { panic!("expected a leave request") };
        assert_eq!((request.member_epoch, harness.member.is_unsubscribed()), (epoch, true));
    }
}

#[test]
fn a_member_that_does_not_poll_leaves_until_the_next_poll() {
    let mut harness = Harness::owning(&[0]);
    harness.advance(301);
    assert!(matches!(harness.next(), Some(Action::LeaveConsumerGroup(_))));
    assert!(harness.member.awaits_poll() && harness.member.heartbeat(harness.now).is_none());
    harness.advance(1);
    harness.step(Event::Polled);
    assert_eq!(harness.next(), Some(Action::Revoke { partitions: parts(&[0]), lost: true }));
    harness.step(Event::Revoked);
    assert_eq!(harness.heartbeat(9, None).member_epoch, 0);
}
