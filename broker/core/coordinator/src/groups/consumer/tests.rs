//! Tests with well-behaved members: no partition has two owners, every partition is eventually
//! assigned, and replaying the log gives the same group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use leat_metadata::Image;
use leat_metadata::record::{AclRule, BrokerRegistered, Kind, PartitionsAdded, Placement, Record, TopicCreated};
use leat_protocol::Uuid;
use proptest::prelude::*;

use super::member::{contains_partition, iter_partitions, total_partition_count};
use super::*;
use crate::StateMachine;
use crate::groups::{Groups, OffsetValue, Settings};

const GROUP: Str = Str::from_static("g");
const SESSION_MS: u64 = 1_000;

fn settings() -> Settings {
    Settings {
        initial_rebalance_delay_ms: 0,
        classic_max_size: 10,
        group_bytes_max: 1 << 20,
        all_groups_bytes_max: 1 << 30,
        consumer_max_size: 50,
        consumer_session_timeout_ms: SESSION_MS,
        consumer_heartbeat_interval_ms: 100,
        consumer_assignment_interval_ms: 0,
        share_max_size: 50,
        share_session_timeout_ms: 45_000,
        streams_max_size: 50,
        streams_session_timeout_ms: 45_000,
        offsets_retention_ms: 1 << 40,
        offsets_retention_check_interval_ms: 1 << 40,
    }
}

fn topic(index: usize) -> Uuid {
    Uuid::from_u128(index as u128 + 1)
}

fn name(index: usize) -> Str {
    format!("topic-{index}").into()
}

/// Partitions on three brokers in three racks; each has one replica.
fn placements(count: usize) -> Vec<Placement> {
    (0..count).map(|index| Placement::new(vec![i32::try_from(index % 3).unwrap()])).collect()
}

fn apply(image: &mut Image, kind: Kind) {
    image.apply(&Record::from(kind)).unwrap();
}

fn cluster(topics: &[usize]) -> Image {
    let mut image = Image::default();
    for node_id in 0..3 {
        let rack = Some(format!("rack-{node_id}"));
        apply(&mut image, Kind::BrokerRegistered(BrokerRegistered { node_id, rack, ..BrokerRegistered::default() }));
    }
    for (index, partitions) in topics.iter().enumerate() {
        let id = topic(index).as_bytes().to_vec();
        let (name, partitions) = (name(index).to_string(), placements(*partitions));
        apply(
            &mut image,
            Kind::TopicCreated(TopicCreated { name, id, partitions, configs: Vec::new(), ..Default::default() }),
        );
    }
    image
}

/// Models a real consumer: it immediately drops partitions that are no longer assigned, and reports
/// the rest in its next heartbeat.
#[derive(Debug, Clone, Default)]
struct Client {
    id: Str,
    instance: Option<Str>,
    epoch: i32,
    owned: Partitions,
    topics: Vec<Str>,
    /// The next heartbeat must be a full one.
    needs_full_heartbeat: bool,
    lease: Option<HeartbeatLease>,
}

struct World {
    image: Image,
    group: ConsumerGroup,
    clients: BTreeMap<usize, Client>,
    /// Everything that was written.
    log: Vec<Change>,
    now: Now,
    heartbeat_count: usize,
}

impl World {
    fn new(topics: &[usize]) -> World {
        let now = Now { monotonic_ms: 0, wall_ms: 0, uncertainty_ms: 0 };
        let (group, clients, log) = (ConsumerGroup::default(), BTreeMap::new(), Vec::new());
        World { image: cluster(topics), group, clients, log, now, heartbeat_count: 0 }
    }

    fn heartbeat(&mut self, index: usize, is_response_lost: bool) {
        let Some(client) = self.clients.get(&index).cloned() else { return };
        let is_full = client.epoch == 0 || client.needs_full_heartbeat;
        let heartbeat = Heartbeat {
            member: client.id.clone(),
            epoch: client.epoch,
            instance: client.instance.clone(),
            rack: is_full.then(|| format!("rack-{}", index % 3).into()),
            rebalance_timeout_ms: is_full.then_some(SESSION_MS * 10),
            topics: is_full.then(|| client.topics.clone()),
            pattern: None,
            assignor: None,
            owned_partitions: Some(client.owned.clone()),
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            image: Arc::new(self.image.clone()),
            visibility: TopicVisibility::default(),
            random_id: Uuid::from_u128(index as u128),
            classic: None,
        };
        heartbeat.check().unwrap();
        let is_current = self.group.metadata.is_current(&self.image);
        let has_lease =
            !is_full && is_current && client.lease.as_ref().is_some_and(|lease| lease.renew(self.now.monotonic_ms));
        let fast_response = self.group.try_stable_heartbeat(&GROUP, &heartbeat, self.now, &settings());
        assert!(!has_lease || fast_response.is_some(), "the lease is valid, but the group has an update");
        let log_len = self.log.len();
        // Usually take the fast path, but sometimes verify it against the full one.
        let response = match &fast_response {
            Some(fast_response) if !self.heartbeat_count.is_multiple_of(4) => Ok(fast_response.clone()),
            _ => self.group.heartbeat(&GROUP, heartbeat, self.now, &settings(), &mut self.log),
        };
        self.heartbeat_count += 1;
        if let Some(fast_response) = fast_response {
            let actual = response.as_ref().unwrap();
            assert_eq!(
                (&fast_response.member, fast_response.epoch, &None),
                (&actual.member, actual.epoch, &actual.assignment)
            );
            assert_eq!(self.log.len(), log_len, "a stable member's heartbeat changes nothing");
        }
        let client = self.clients.get_mut(&index).unwrap();
        client.lease = response.as_ref().ok().and_then(|response| response.lease.clone());
        match response {
            _ if is_response_lost => client.needs_full_heartbeat = true,
            Ok(response) => {
                (client.id, client.epoch, client.needs_full_heartbeat) = (response.member, response.epoch, false);
                client.owned = response.assignment.unwrap_or(std::mem::take(&mut client.owned));
            }
            // The member must rejoin without partitions.
            Err(_) => (client.epoch, client.owned) = (0, Partitions::new()),
        }
        self.check();
    }

    fn leave(&mut self, index: usize, epoch: i32) {
        let Some(client) = self.clients.remove(&index) else { return };
        let image = Arc::new(self.image.clone());
        let heartbeat = Heartbeat {
            member: client.id,
            epoch,
            instance: client.instance,
            rack: None,
            rebalance_timeout_ms: None,
            topics: None,
            pattern: None,
            assignor: None,
            owned_partitions: None,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            image,
            visibility: TopicVisibility::default(),
            random_id: Uuid::nil(),
            classic: None,
        };
        // A member that has not joined is unknown.
        let _ = self.group.heartbeat(&GROUP, heartbeat, self.now, &settings(), &mut self.log);
    }

    /// Advances time by one session, so members that send no heartbeat expire.
    fn advance(&mut self, crashed_client: Option<usize>) {
        crashed_client.map(|index| self.clients.remove(&index));
        self.now.monotonic_ms += SESSION_MS / 2;
        self.clients.keys().copied().collect::<Vec<_>>().into_iter().for_each(|index| self.heartbeat(index, false));
        self.now.monotonic_ms += SESSION_MS / 2 + 1;
        self.group.tick(&GROUP, self.now, &mut self.log);
    }

    /// Checks that no partition has two owners.
    fn check(&self) {
        let mut owners = BTreeMap::new();
        for (index, client) in &self.clients {
            for partition in iter_partitions(&client.owned) {
                assert_eq!(owners.insert(partition, index), None, "{partition:?} is read twice");
            }
        }
    }

    /// Sends heartbeats from all members until the group is stable.
    fn stabilize(&mut self) {
        for _ in 0..6 * self.clients.len() + 6 {
            self.clients.keys().copied().collect::<Vec<_>>().into_iter().for_each(|index| self.heartbeat(index, false));
        }
        assert_eq!(
            self.group.state(),
            if self.clients.is_empty() { ConsumerGroupState::Empty } else { ConsumerGroupState::Stable }
        );
        for client in self.clients.values() {
            assert_eq!(client.owned, self.group.members[&client.id].target);
        }
        let subscribed: BTreeSet<&Str> = self.clients.values().flat_map(|client| &client.topics).collect();
        let assigned_count: usize = self.clients.values().map(|client| total_partition_count(&client.owned)).sum();
        let partition_counts =
            self.image.topics().filter(|topic| subscribed.contains(&topic.name)).map(|topic| topic.partitions.len());
        assert_eq!(assigned_count, partition_counts.sum::<usize>(), "every partition has a reader");
        self.replay();
    }

    /// Checks that replaying the log gives the same group.
    fn replay(&self) {
        let mut groups = Groups::new(Arc::new(settings()), Arc::new(AtomicUsize::new(0)));
        for change in &self.log {
            let (key, value) = change.encode().unwrap();
            groups.replay(&key, value.as_ref(), None, self.now).unwrap();
        }
        let Some(replayed) = groups.consumer(&GROUP) else { return assert!(self.log.is_empty()) };
        let without_timers = |group: &ConsumerGroup| {
            let members = group.members.clone().into_iter();
            let members = members.map(|(id, it)| {
                (
                    id,
                    ConsumerMember {
                        session_deadline_ms: 0,
                        revoke_deadline_ms: None,
                        assignment_epochs: BTreeMap::new(),
                        ..it
                    },
                )
            });
            (group.epoch, group.target_epoch, group.metadata.hash(), members.collect::<Vec<_>>())
        };
        assert_eq!(without_timers(replayed), without_timers(&self.group));
        assert_eq!((&replayed.owners, replayed.bytes), (&self.group.owners, self.group.bytes));
    }
}

#[derive(Debug, Clone)]
enum Step {
    Join { index: usize, topics: BTreeSet<usize>, is_static: bool },
    Heartbeat { index: usize, is_response_lost: bool },
    Leave { index: usize, permanently: bool },
    Crash { index: usize },
    Subscribe { index: usize, topics: BTreeSet<usize> },
    Grow { topic: usize },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let topics = || prop::collection::btree_set(0..4_usize, 1..4);
    let index = || 0..6_usize;
    let step = prop_oneof![
        3 => (index(), topics(), any::<bool>()).prop_map(|(index, topics, is_static)| Step::Join { index, topics, is_static }),
        8 => (index(), prop::bool::weighted(0.2)).prop_map(|(index, is_response_lost)| Step::Heartbeat { index, is_response_lost }),
        1 => (index(), any::<bool>()).prop_map(|(index, permanently)| Step::Leave { index, permanently }),
        1 => index().prop_map(|index| Step::Crash { index }),
        1 => (index(), topics()).prop_map(|(index, topics)| Step::Subscribe { index, topics }),
        1 => (0..4_usize).prop_map(|topic| Step::Grow { topic }),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn partitions_never_have_two_owners_and_are_eventually_assigned(steps in steps()) {
        let mut world = World::new(&[3, 1, 7, 4]);
        for step in steps {
            match step {
                Step::Join { index, topics, is_static } => {
                    let instance = is_static.then(|| format!("i{index}").into());
                    let id = format!("m{index}").into();
                    let client = Client { id, instance, topics: topics.into_iter().map(name).collect(), ..Client::default() };
                    if let std::collections::btree_map::Entry::Vacant(slot) = world.clients.entry(index) {
                        slot.insert(client);
                        world.heartbeat(index, false);
                    }
                }
                Step::Heartbeat { index, is_response_lost } => world.heartbeat(index, is_response_lost),
                Step::Leave { index, permanently } => {
                    let is_static = world.clients.get(&index).is_some_and(|client| client.instance.is_some());
                    world.leave(index, if permanently || !is_static { -1 } else { LEAVE_STATIC_EPOCH });
                }
                Step::Crash { index } => world.advance(Some(index)),
                Step::Subscribe { index, topics } => {
                    if let Some(client) = world.clients.get_mut(&index) {
                        (client.topics, client.needs_full_heartbeat) = (topics.into_iter().map(name).collect(), true);
                    }
                }
                Step::Grow { topic: index } => {
                    let first_partition = i32::try_from(world.image.topic(&name(index)).unwrap().partitions.len()).unwrap();
                    let topic_id = topic(index).as_bytes().to_vec();
                    apply(&mut world.image, Kind::PartitionsAdded(PartitionsAdded { topic_id, first_partition, partitions: placements(1) }));
                }
            }
        }
        // Static members that left temporarily and did not return expire after their session.
        world.advance(None);
        world.advance(None);
        world.stabilize();
    }
}

fn members(count: usize, topics: &[usize]) -> World {
    let mut world = World::new(topics);
    for index in 0..count {
        let topics = (0..topics.len()).map(name).collect();
        world.clients.insert(index, Client { id: format!("m{index}").into(), topics, ..Client::default() });
        world.heartbeat(index, false);
    }
    world.stabilize();
    world
}

#[test]
fn lease_renews_the_session_until_the_group_changes() {
    let mut world = members(3, &[6]);
    let lease = |world: &mut World, index: usize| {
        world.heartbeat_count = 1;
        world.heartbeat(index, false);
        world.clients[&index].lease.clone().unwrap()
    };
    let leases = [0, 1, 2].map(|index| lease(&mut world, index));
    let advance = |world: &mut World, leases: &[HeartbeatLease]| {
        world.now.monotonic_ms += SESSION_MS / 2;
        leases.iter().for_each(|lease| assert!(lease.renew(world.now.monotonic_ms)));
        world.group.tick(&GROUP, world.now, &mut world.log);
        world.group.members.len()
    };
    assert_eq!([(); 10].map(|()| advance(&mut world, &leases)), [3; 10]);
    assert_eq!([(); 2].map(|()| advance(&mut world, &leases[..2])), [3, 2], "the third member's session expired");
    assert!(!leases[0].renew(world.now.monotonic_ms), "the lease is revoked: the third member's partitions are free");
    world.clients.remove(&2);
    world.stabilize();
    let lease = lease(&mut world, 0);
    drop(std::mem::take(&mut world.group));
    assert!(!lease.renew(world.now.monotonic_ms), "the group is gone");
}

#[test]
fn assignment_is_balanced_and_sticky() {
    let mut world = members(4, &[5, 6]);
    let assignment_sizes =
        |world: &World| world.clients.values().map(|client| total_partition_count(&client.owned)).collect::<Vec<_>>();
    assert_eq!(assignment_sizes(&world).iter().sum::<usize>(), 11);
    assert!(assignment_sizes(&world).iter().all(|size| [2, 3].contains(size)), "{:?}", assignment_sizes(&world));
    let before = world.clients.clone();
    world.leave(3, -1);
    world.stabilize();
    for (index, client) in &world.clients {
        let retained = iter_partitions(&before[index].owned)
            .filter(|&(topic, partition)| contains_partition(&client.owned, topic, partition));
        assert_eq!(
            retained.count(),
            total_partition_count(&before[index].owned),
            "remaining members keep all their partitions"
        );
    }
}

#[test]
fn assignment_is_rack_aware_when_equally_balanced() {
    let (world, none) = (members(3, &[9]), Partitions::new());
    let racks: Vec<Str> = (0..3).map(|index| format!("rack-{index}").into()).collect();
    let member = |(id, rack)| assign::Subscriber {
        id,
        instance: None,
        rack: Some(rack),
        topics: [topic(0)].into(),
        previous_target: &none,
    };
    let subscribers: Vec<_> = world.group.members.keys().zip(&racks).map(member).collect();
    for (index, target) in assign::assign("uniform", &subscribers, world.group.metadata.topics()).iter().enumerate() {
        assert!(
            total_partition_count(target) == 3
                && iter_partitions(target).all(|(_, partition)| partition as usize % 3 == index),
            "{index}: {target:?}"
        );
    }
}

#[test]
fn returning_static_member_keeps_its_partitions() {
    let mut world = World::new(&[4]);
    for index in 0..2 {
        let instance = Some(format!("i{index}").into());
        world.clients.insert(
            index,
            Client { id: format!("m{index}").into(), instance, topics: vec![name(0)], ..Client::default() },
        );
    }
    world.stabilize();
    let before = world.clients[&0].owned.clone();
    let epoch = world.group.epoch();
    world.leave(0, LEAVE_STATIC_EPOCH);
    let instance = Some("i0".into());
    world.clients.insert(0, Client { id: "again".into(), instance, topics: vec![name(0)], ..Client::default() });
    world.stabilize();
    assert_eq!((&world.clients[&0].owned, world.group.epoch()), (&before, epoch));
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let mut world = members(1, &[1]);
    let image = Arc::new(world.image.clone());
    let heartbeat = |member: &str, epoch, pattern: Option<&str>| Heartbeat {
        member: member.into(),
        epoch,
        instance: None,
        rack: None,
        rebalance_timeout_ms: Some(1),
        topics: Some(Vec::new()),
        pattern: pattern.map(Into::into),
        assignor: None,
        owned_partitions: Some(Partitions::new()),
        client_id: "c".into(),
        client_host: "h".into(),
        image: image.clone(),
        visibility: TopicVisibility::default(),
        random_id: Uuid::nil(),
        classic: None,
    };
    let error_code = |heartbeat: Heartbeat| heartbeat.check().unwrap_err().code;
    assert_eq!(error_code(heartbeat("", 3, None)), ErrorCode::INVALID_REQUEST);
    assert_eq!(error_code(heartbeat("m", -3, None)), ErrorCode::INVALID_REQUEST);
    assert_eq!(error_code(heartbeat("m", 0, Some("a("))), ErrorCode::INVALID_REGULAR_EXPRESSION);
    assert_eq!(
        error_code(Heartbeat { assignor: Some("best".into()), ..heartbeat("m", 0, None) }),
        ErrorCode::UNSUPPORTED_ASSIGNOR
    );
    assert_eq!(error_code(Heartbeat { owned_partitions: None, ..heartbeat("m", 0, None) }), ErrorCode::INVALID_REQUEST);
    let mut error_code = |heartbeat: Heartbeat| {
        world.group.heartbeat(&GROUP, heartbeat, world.now, &settings(), &mut world.log).unwrap_err().code
    };
    assert_eq!(error_code(heartbeat("nobody", 1, None)), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(error_code(heartbeat("m0", 99, None)), ErrorCode::FENCED_MEMBER_EPOCH);
}

#[test]
fn old_epoch_can_commit_while_the_member_owns_the_partition() {
    let mut world = members(1, &[2]);
    let check_commit = |world: &World, epoch, partition| {
        let caller = GroupMemberIdentity { member: "m0".into(), instance: None, generation: epoch };
        world.group.validate_offset_commit(&caller, false, std::iter::once((topic(0), partition)))
    };
    let before = world.clients[&0].epoch;
    assert_eq!((check_commit(&world, before, 0), check_commit(&world, before, 1)), (Ok(()), Ok(())));
    world.clients.insert(1, Client { id: "m1".into(), topics: vec![name(0)], ..Client::default() });
    world.stabilize();
    let (retained, revoked) = if contains_partition(&world.clients[&0].owned, topic(0), 0) { (0, 1) } else { (1, 0) };
    assert_eq!(
        (check_commit(&world, before, retained), check_commit(&world, before, revoked)),
        (Ok(()), Err(ErrorCode::STALE_MEMBER_EPOCH))
    );
    world.leave(1, -1);
    world.stabilize();
    assert_eq!(
        (check_commit(&world, before, retained), check_commit(&world, before, revoked)),
        (Ok(()), Err(ErrorCode::STALE_MEMBER_EPOCH))
    );
    assert_eq!(check_commit(&world, world.clients[&0].epoch, revoked), Ok(()));
    assert_eq!(check_commit(&world, 99, retained), Err(ErrorCode::STALE_MEMBER_EPOCH));
}

/// A heartbeat from a member that subscribes by regular expression; `pattern` is `None` if it was
/// sent before.
fn regex_heartbeat(image: &Image, epoch: i32, pattern: Option<&str>, visibility: &TopicVisibility) -> Heartbeat {
    Heartbeat {
        member: "m0".into(),
        epoch,
        instance: None,
        rack: None,
        rebalance_timeout_ms: pattern.map(|_| 1_000),
        topics: None,
        pattern: pattern.map(Into::into),
        assignor: None,
        owned_partitions: pattern.map(|_| Partitions::new()),
        client_id: "c".into(),
        client_host: "h".into(),
        image: Arc::new(image.clone()),
        visibility: visibility.clone(),
        random_id: Uuid::nil(),
        classic: None,
    }
}

impl World {
    /// Returns the member's epoch and the number of partitions in the response's assignment.
    fn assignment(&mut self, heartbeat: Heartbeat) -> (i32, Option<usize>) {
        let response = self.group.heartbeat(&GROUP, heartbeat, self.now, &settings(), &mut self.log).unwrap();
        (response.epoch, response.assignment.map(|assignment| total_partition_count(&assignment)))
    }
}

#[test]
fn regex_matches_topics_created_later() {
    let (mut world, visibility) = (World::new(&[2]), TopicVisibility::default());
    let mut image = world.image.clone();
    let (epoch, assigned_count) = world.assignment(regex_heartbeat(&image, 0, Some("topic-.*"), &visibility));
    assert_eq!(assigned_count, Some(2));
    assert_eq!(world.assignment(regex_heartbeat(&image, epoch, None, &visibility)), (epoch, None));
    let id = topic(1).as_bytes().to_vec();
    let created = TopicCreated {
        name: "topic-1".to_owned(),
        id,
        partitions: placements(3),
        configs: Vec::new(),
        ..Default::default()
    };
    apply(&mut image, Kind::TopicCreated(created));
    assert_eq!(world.assignment(regex_heartbeat(&image, epoch, None, &visibility)), (epoch + 1, Some(5)));
}

#[test]
fn regex_skips_unauthorized_topics() {
    let mut world = World::new(&[2, 3]);
    let mut image = world.image.clone();
    // Until an ACL exists, the member can describe only the first topic.
    let visibility = TopicVisibility::new(|acls, topic| *topic == *name(0) || acls.iter().next().is_some());
    let (epoch, assigned_count) = world.assignment(regex_heartbeat(&image, 0, Some("topic-.*"), &visibility));
    assert_eq!(assigned_count, Some(2));
    let acl = AclRule { resource_type: 2, pattern_type: 3, operation: 8, permission_type: 3, ..AclRule::default() };
    apply(&mut image, Kind::AclAdded(acl));
    assert_eq!(world.assignment(regex_heartbeat(&image, epoch, None, &visibility)), (epoch + 1, Some(5)));
}

#[test]
fn offsets_of_an_empty_group_expire_on_time_across_a_reload() {
    const RETENTION_MS: i64 = 1_000;
    let at = |ms: i64| Now { monotonic_ms: ms.unsigned_abs(), wall_ms: ms, uncertainty_ms: 0 };
    let mut world = members(1, &[1]);
    let value = OffsetValue {
        offset: 1,
        leader_epoch: -1,
        metadata: Str::default(),
        commit_timestamp_ms: 0,
        expire_timestamp_ms: -1,
        topic_id: topic(0),
    };
    world.log.push(Change::Offset { group: GROUP, topic: name(0), partition: 0, value: Some(value) });
    let records_before_leave = world.log.len();
    assert!(world.group.is_subscribed(&name(0)));
    world.leave(0, -1);
    assert!(!world.group.is_subscribed(&name(0)));

    let settings =
        Settings { offsets_retention_ms: RETENTION_MS, offsets_retention_check_interval_ms: 1, ..settings() };
    let mut groups = Groups::new(Arc::new(settings), Arc::new(AtomicUsize::new(0)));
    let left_ms = 5 * RETENTION_MS;
    for (index, change) in world.log.iter().enumerate() {
        let (key, value) = change.encode().unwrap();
        groups.replay(&key, value.as_ref(), None, at(if index < records_before_leave { 0 } else { left_ms })).unwrap();
    }
    groups.start(at(left_ms + RETENTION_MS / 2));
    groups.tick(at(left_ms + RETENTION_MS - 1), &mut Vec::new());
    assert!(groups.offsets(&GROUP).is_some_and(|offsets| !offsets.is_empty()));
    groups.tick(at(left_ms + RETENTION_MS), &mut Vec::new());
    assert!(groups.group(&GROUP).is_none());
}
