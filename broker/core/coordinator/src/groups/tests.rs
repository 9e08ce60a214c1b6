//! Tests of a partition's groups over an in-memory log: reads, expiry, and rebuilding the state
//! from the log alone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use leat_protocol::records::Marker;
use leat_protocol::{ErrorCode, Str, Uuid};
use proptest::prelude::*;
use tokio::sync::oneshot;

use super::classic::{Event, GroupMemberIdentity, Join, Protocol, Reply, Sync};
use super::machine::{Groups, Writes};
use super::request::{Commit, Offset, Request};
use super::settings::Settings;
use crate::{Now, StateMachine, WriteTransaction};

const HOUR_MS: u64 = 3_600_000;

/// Records of the log, with the transaction that they belong to.
type Entry = (Option<WriteTransaction>, Vec<(Bytes, Option<Bytes>)>);

/// Groups, their log, and a clock. Writes are committed only when a test calls `commit_one` or
/// `commit_all`.
struct Harness {
    groups: Groups,
    log: Vec<Entry>,
    pending: Writes,
    used_bytes: Arc<AtomicUsize>,
    monotonic_ms: u64,
    uuid_counter: u128,
}

fn settings() -> Arc<Settings> {
    Arc::new(Settings {
        initial_rebalance_delay_ms: 0,
        classic_max_size: 10,
        group_bytes_max: 1 << 20,
        all_groups_bytes_max: 64 << 10,
        consumer_max_size: 1_000,
        consumer_session_timeout_ms: 45_000,
        consumer_heartbeat_interval_ms: 5_000,
        consumer_assignment_interval_ms: 1_000,
        share_max_size: 50,
        share_session_timeout_ms: 45_000,
        streams_max_size: 50,
        streams_session_timeout_ms: 45_000,
        offsets_retention_ms: 24 * HOUR_MS as i64,
        offsets_retention_check_interval_ms: HOUR_MS / 2,
    })
}

impl Harness {
    fn new() -> Harness {
        let used_bytes = Arc::new(AtomicUsize::new(0));
        let mut groups = Groups::new(settings(), used_bytes.clone());
        groups.start(Now { monotonic_ms: 0, wall_ms: 0, uncertainty_ms: 0 });
        Harness { groups, log: Vec::new(), pending: Vec::new(), used_bytes, monotonic_ms: 0, uuid_counter: 0 }
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.monotonic_ms, wall_ms: self.monotonic_ms as i64, uncertainty_ms: 0 }
    }

    fn step(&mut self, request: Request) {
        let now = self.now();
        self.groups.step(request, now, &mut self.pending);
    }

    /// Commits the oldest write.
    fn commit_one(&mut self) {
        if !self.pending.is_empty() {
            let write = self.pending.remove(0);
            self.log.push((write.transaction, write.records));
            let now = self.now();
            self.groups.on_committed(write.completion, now, &mut self.pending);
        }
    }

    /// Rejects the oldest write if it is transactional.
    fn reject_one(&mut self) {
        if self.pending.first().is_some_and(|write| write.transaction.is_some()) {
            let write = self.pending.remove(0);
            self.groups.on_rejected(write.completion, ErrorCode::INVALID_PRODUCER_EPOCH);
        }
    }

    fn commit_all(&mut self) {
        while !self.pending.is_empty() {
            self.commit_one();
        }
    }

    fn advance(&mut self, ms: u64) {
        self.monotonic_ms += ms;
        let now = self.now();
        self.groups.tick(now, &mut self.pending);
    }

    fn commit(&mut self, group: &str, partition: i32, offset: i64) -> oneshot::Receiver<Result<(), ErrorCode>> {
        self.commit_as(
            group,
            GroupMemberIdentity { generation: -1, ..GroupMemberIdentity::default() },
            partition,
            offset,
        )
    }

    fn commit_as(
        &mut self,
        group: &str,
        caller: GroupMemberIdentity,
        partition: i32,
        offset: i64,
    ) -> oneshot::Receiver<Result<(), ErrorCode>> {
        self.commit_offsets(group, caller, None, vec![self::offset(partition, offset, 0)])
    }

    fn commit_offsets(
        &mut self,
        group: &str,
        caller: GroupMemberIdentity,
        producer: Option<(i64, i16)>,
        offsets: Vec<Offset>,
    ) -> oneshot::Receiver<Result<(), ErrorCode>> {
        let (reply, response) = oneshot::channel();
        let group = group.into();
        let commit = Commit { group, caller, supports_member_epochs: true, retention_ms: None, producer, offsets };
        self.step(Request::Commit { commit, reply });
        response
    }

    /// Commits an offset in a producer's transaction.
    fn commit_in_transaction(
        &mut self,
        producer_id: i64,
        group: &str,
        offset: i64,
    ) -> oneshot::Receiver<Result<(), ErrorCode>> {
        let non_member = GroupMemberIdentity { generation: -1, ..GroupMemberIdentity::default() };
        self.commit_offsets(group, non_member, Some((producer_id, 0)), vec![self::offset(0, offset, 0)])
    }

    fn end_transaction(&mut self, producer_id: i64, committed: bool) -> oneshot::Receiver<Result<(), ErrorCode>> {
        let (reply, response) = oneshot::channel();
        let marker = Marker { committed, coordinator_epoch: 0 };
        self.step(Request::EndTransaction { producer_id, producer_epoch: 0, marker, marker_check: None, reply });
        response
    }

    /// Commits new offsets until one is rejected. Returns its error.
    fn fill_memory(&mut self) -> ErrorCode {
        for group in 0..1_000 {
            let mut response = self.commit(&format!("g{group}"), 0, 1);
            self.commit_all();
            if let Err(code) = response.try_recv().expect("a response") {
                return code;
            }
        }
        panic!("the memory limit was never reached");
    }

    fn committed(&self, group: &str, partition: i32) -> Option<i64> {
        self.groups.offsets(group)?.get("t", partition).map(|value| value.offset)
    }

    /// A static member joins, with its member id or without one.
    fn join(&mut self, group: &str, member: &str) -> oneshot::Receiver<Reply> {
        self.uuid_counter += 1;
        let (token, response) = oneshot::channel();
        let join = Join {
            member: member.into(),
            instance: Some("i".into()),
            client_id: "c".into(),
            client_host: "/h".into(),
            protocol_type: "connect".into(),
            protocols: vec![Protocol { name: "p".into(), metadata: Bytes::from_static(b"m") }],
            rebalance_timeout_ms: 10_000,
            session_timeout_ms: 10_000,
            requires_member_id: true,
            can_skip_assignment: true,
            at_memory_limit: false,
            random_id: Uuid::from_u128(self.uuid_counter),
        };
        self.step(Request::Member {
            group: group.into(),
            event: Event::Join { join: Box::new(join), token },
            image: Arc::default(),
        });
        self.advance(0);
        response
    }

    /// A static member joins and, as the leader, sends the assignment. `None` if its join fails.
    fn member(&mut self, group: &str) -> Option<GroupMemberIdentity> {
        let Ok(Reply::Join(join_result)) = self.join(group, "").try_recv() else { return None };
        if join_result.error.is_err() {
            return None;
        }
        let caller = GroupMemberIdentity {
            member: join_result.member,
            instance: Some("i".into()),
            generation: join_result.generation,
        };
        let assignments = vec![(caller.member.clone(), Bytes::from_static(b"a"))];
        let sync = Sync { caller: caller.clone(), protocol_type: None, protocol: None, assignments };
        let (token, _) = oneshot::channel();
        self.step(Request::Member { group: group.into(), event: Event::Sync { sync, token }, image: Arc::default() });
        Some(caller)
    }

    fn leave(&mut self, group: &str) {
        let (token, _) = oneshot::channel();
        let members = vec![(Str::default(), Some("i".into()))];
        self.step(Request::Member {
            group: group.into(),
            event: Event::Leave { members, token },
            image: Arc::default(),
        });
    }

    fn delete(&mut self, group: &str) -> oneshot::Receiver<ErrorCode> {
        let (reply, response) = oneshot::channel();
        self.step(Request::Delete { group: group.into(), reply });
        response
    }

    /// The state that another leader builds from the log.
    fn reloaded(&self) -> Groups {
        let mut groups = Groups::new(settings(), Arc::default());
        for (transaction, records) in &self.log {
            for (key, value) in records {
                let producer_id = transaction.map(|transaction| transaction.producer_id);
                groups.replay(key, value.as_ref(), producer_id, self.now()).expect("a valid record");
            }
            if let Some(WriteTransaction { producer_id, marker: Some(marker), .. }) = transaction {
                groups.replay_marker(*producer_id, marker.committed);
            }
        }
        groups
    }
}

/// An offset with metadata of this length.
fn offset(partition: i32, offset: i64, metadata_len: usize) -> Offset {
    let metadata = "x".repeat(metadata_len).into();
    Offset { topic: "t".into(), topic_id: Uuid::nil(), partition, offset, leader_epoch: -1, metadata }
}

/// Offsets by partition and members, by group.
type PersistedState = BTreeMap<Str, (Vec<(i32, i64)>, Vec<Str>)>;

/// The part of the state that the log contains.
fn persisted_state(groups: &Groups) -> PersistedState {
    let offsets = |name: &str| {
        let offsets = groups.offsets(name).expect("its offsets").committed();
        offsets.map(|(_, partition, value)| (partition, value.offset)).collect::<Vec<_>>()
    };
    let members = |group: &super::Membership| match group {
        super::Membership::Classic(group) => group.members().map(|(id, _)| id.clone()).collect(),
        _ => Vec::new(),
    };
    groups.all().map(|(name, group)| (name.clone(), (offsets(name), members(group)))).collect()
}

#[test]
fn commit_is_acknowledged_and_visible_once_in_the_log() {
    let mut harness = Harness::new();
    let mut response = harness.commit("g", 0, 5);
    assert!(response.try_recv().is_err());
    assert_eq!(harness.committed("g", 0), None);
    harness.commit_all();
    assert_eq!(response.try_recv(), Ok(Ok(())));
    assert_eq!(harness.committed("g", 0), Some(5));
}

#[test]
fn transactional_offsets_apply_on_commit_and_on_replay() {
    let mut harness = Harness::new();
    let _before = harness.commit("g", 0, 5);
    let mut response = harness.commit_in_transaction(1, "g", 6);
    let mut rejected = harness.commit_in_transaction(2, "g", 7);
    (0..2).for_each(|_| harness.commit_one());
    harness.reject_one();
    assert_eq!((response.try_recv(), rejected.try_recv()), (Ok(Ok(())), Ok(Err(ErrorCode::INVALID_PRODUCER_EPOCH))));
    let is_unstable = |groups: &Groups| groups.offsets("g").is_some_and(|offsets| offsets.is_unstable("t", 0));
    assert!(harness.committed("g", 0) == Some(5) && is_unstable(&harness.groups) && is_unstable(&harness.reloaded()));

    let mut ended = harness.end_transaction(1, true);
    harness.commit_all();
    assert_eq!(ended.try_recv(), Ok(Ok(())));
    let _aborted = harness.commit_in_transaction(1, "g", 8);
    let _ended = harness.end_transaction(1, false);
    harness.commit_all();
    assert!(harness.committed("g", 0) == Some(6) && !is_unstable(&harness.groups) && !is_unstable(&harness.reloaded()));
    assert_eq!(persisted_state(&harness.reloaded()), persisted_state(&harness.groups));
}

#[test]
fn group_deleted_with_a_pending_commit_stays_deleted() {
    let mut harness = Harness::new();
    let _first = harness.commit("g", 0, 5);
    let mut deleted = harness.delete("g");
    // The group is created again before any of this is in the log.
    let _second = harness.commit("g", 1, 6);
    harness.commit_all();
    assert_eq!(deleted.try_recv(), Ok(ErrorCode::NONE));
    assert_eq!((harness.committed("g", 0), harness.committed("g", 1)), (None, Some(6)));
    assert_eq!(persisted_state(&harness.reloaded()), persisted_state(&harness.groups));
    let mut deleted = harness.delete("g");
    harness.commit_all();
    assert_eq!(deleted.try_recv(), Ok(ErrorCode::NONE));
    assert!(persisted_state(&harness.groups).is_empty() && persisted_state(&harness.reloaded()).is_empty());
    assert_eq!(harness.used_bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn retention_starts_when_the_group_becomes_empty() {
    let mut harness = Harness::new();
    let caller = harness.member("g").expect("the join succeeds");
    harness.commit_all();
    let _response = harness.commit_as("g", caller.clone(), 0, 5);
    harness.commit_all();
    for _ in 0..40 * 720 {
        // The member stays alive for longer than the retention time.
        harness.advance(HOUR_MS / 720);
        let (token, _) = oneshot::channel();
        harness.step(Request::Member {
            group: "g".into(),
            event: Event::Heartbeat { caller: caller.clone(), token },
            image: Arc::default(),
        });
    }
    assert_eq!(harness.committed("g", 0), Some(5));
    harness.leave("g");
    harness.commit_all();
    (0..46).for_each(|_| harness.advance(HOUR_MS / 2));
    harness.commit_all();
    assert_eq!(harness.committed("g", 0), Some(5), "the retention time has not elapsed after 23 hours");
    (0..4).for_each(|_| harness.advance(HOUR_MS / 2));
    harness.commit_all();
    assert!(persisted_state(&harness.groups).is_empty(), "the group expires with its offsets");
    assert!(persisted_state(&harness.reloaded()).is_empty());
}

#[test]
fn simple_consumer_offsets_expire_individually_from_their_commit_time() {
    let mut harness = Harness::new();
    let _old = harness.commit("g", 0, 5);
    harness.commit_all();
    (0..30).for_each(|_| harness.advance(HOUR_MS / 2));
    let _new = harness.commit("g", 1, 6);
    harness.commit_all();
    (0..20).for_each(|_| harness.advance(HOUR_MS / 2));
    harness.commit_all();
    assert_eq!((harness.committed("g", 0), harness.committed("g", 1)), (None, Some(6)));
}

#[test]
fn memory_limit_rejects_new_state_but_allows_updates() {
    let mut harness = Harness::new();
    assert_eq!(harness.fill_memory(), ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
    assert!(harness.used_bytes.load(Ordering::Relaxed) < 66 << 10);
    let mut response = harness.commit("g0", 0, 2);
    harness.commit_all();
    assert_eq!(response.try_recv(), Ok(Ok(())), "an existing offset can be updated");
    assert!(harness.member("new").is_none());
    drop(harness.groups);
    assert_eq!(harness.used_bytes.load(Ordering::Relaxed), 0);
}

#[test]
fn memory_limit_allows_rejoins_but_rejects_new_members() {
    let mut harness = Harness::new();
    let caller = harness.member("g").expect("the join succeeds");
    harness.commit_all();
    harness.fill_memory();
    for (group, member, code) in [
        ("g", &*caller.member, ErrorCode::NONE),
        ("g", "", ErrorCode::NONE),
        ("new", "", ErrorCode::GROUP_MAX_SIZE_REACHED),
        ("new", "gone", ErrorCode::UNKNOWN_MEMBER_ID),
    ] {
        let mut response = harness.join(group, member);
        harness.commit_all();
        let Ok(Reply::Join(join_result)) = response.try_recv() else { panic!("no response to {member:?} of {group}") };
        assert_eq!(join_result.error, code, "{member:?} of {group}");
    }
}

#[test]
fn memory_limit_allows_commits_that_do_not_grow() {
    let mut harness = Harness::new();
    let non_member = GroupMemberIdentity { generation: -1, ..GroupMemberIdentity::default() };
    let _first = harness.commit_offsets("g", non_member.clone(), None, vec![offset(0, 1, 100), offset(1, 1, 100)]);
    harness.commit_all();
    let too_large = Err(ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
    for (lengths, expected) in [
        (vec![(0, 101)], too_large),
        (vec![(0, 100)], Ok(())),
        (vec![(0, 150), (1, 51)], too_large),
        (vec![(0, 150), (1, 50)], Ok(())),
        (vec![(0, 0), (0, 0), (0, 151)], too_large),
        (vec![(0, 0)], Ok(())),
        (vec![(0, 1)], too_large),
    ] {
        harness.fill_memory();
        let offsets = lengths.iter().map(|(partition, metadata_len)| offset(*partition, 2, *metadata_len)).collect();
        let mut response = harness.commit_offsets("g", non_member.clone(), None, offsets);
        harness.commit_all();
        assert_eq!(response.try_recv(), Ok(expected), "{lengths:?}");
    }
}

#[derive(Debug, Clone)]
enum Step {
    Commit { group: usize, partition: i32 },
    MemberCommit { group: usize, partition: i32 },
    CommitInTransaction { group: usize, producer_id: i64 },
    End { producer_id: i64, committed: bool },
    Rejected,
    Member { group: usize },
    Leave { group: usize },
    Delete { group: usize },
    DeleteOffset { group: usize, partition: i32 },
    TopicDeleted,
    Written,
    Advance { ms: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    let (group, partition) = (0..3usize, 0..3i32);
    prop_oneof![
        5 => (group.clone(), partition.clone()).prop_map(|(group, partition)| Step::Commit { group, partition }),
        3 => (group.clone(), partition.clone()).prop_map(|(group, partition)| Step::MemberCommit { group, partition }),
        3 => (group.clone(), 0..2i64).prop_map(|(group, producer_id)| Step::CommitInTransaction { group, producer_id }),
        2 => (0..2i64, any::<bool>()).prop_map(|(producer_id, committed)| Step::End { producer_id, committed }),
        1 => Just(Step::Rejected),
        3 => group.clone().prop_map(|group| Step::Member { group }),
        2 => group.clone().prop_map(|group| Step::Leave { group }),
        2 => group.clone().prop_map(|group| Step::Delete { group }),
        2 => (group, partition).prop_map(|(group, partition)| Step::DeleteOffset { group, partition }),
        1 => Just(Step::TopicDeleted),
        6 => Just(Step::Written),
        2 => prop_oneof![1..20_000u64, HOUR_MS..30 * HOUR_MS].prop_map(|ms| Step::Advance { ms }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: leat_tests::tier::cases(512),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Once all requested writes are committed, another leader builds the same state from the log.
    #[test]
    fn memory_is_a_function_of_the_log(steps in proptest::collection::vec(step(), 1..60)) {
        let mut harness = Harness::new();
        let names = ["a", "b", "c"];
        let mut callers: [Option<GroupMemberIdentity>; 3] = Default::default();
        for (index, step) in steps.into_iter().enumerate() {
            let offset = index as i64;
            match step {
                Step::Commit { group, partition } => drop(harness.commit(names[group], partition, offset)),
                Step::MemberCommit { group, partition } => {
                    let caller = callers[group].clone().unwrap_or_default();
                    drop(harness.commit_as(names[group], caller, partition, offset));
                }
                Step::CommitInTransaction { group, producer_id } => drop(harness.commit_in_transaction(producer_id, names[group], offset)),
                Step::End { producer_id, committed } => drop(harness.end_transaction(producer_id, committed)),
                Step::Rejected => harness.reject_one(),
                Step::Member { group } => callers[group] = harness.member(names[group]),
                Step::Leave { group } => harness.leave(names[group]),
                Step::Delete { group } => drop(harness.delete(names[group])),
                Step::DeleteOffset { group, partition } => {
                    let (reply, _) = oneshot::channel();
                    let offsets = vec![("t".into(), partition)];
                    harness.step(Request::DeleteOffsets { group: names[group].into(), offsets, reply });
                }
                Step::TopicDeleted => harness.step(Request::TopicDeleted { topic: "t".into(), topic_id: Uuid::nil() }),
                Step::Written => harness.commit_one(),
                Step::Advance { ms } => harness.advance(ms),
            }
        }
        // All members leave, because members that are still joining are not in the log.
        names.iter().for_each(|name| harness.leave(name));
        (0..2).for_each(|producer_id| drop(harness.end_transaction(producer_id, true)));
        harness.commit_all();
        (0..30).for_each(|_| harness.advance(1_000));
        harness.commit_all();
        prop_assert_eq!(persisted_state(&harness.reloaded()), persisted_state(&harness.groups));
        harness.advance(60 * HOUR_MS);
        harness.commit_all();
        harness.advance(60 * HOUR_MS);
        harness.commit_all();
        prop_assert!(persisted_state(&harness.groups).is_empty(), "{:?}", persisted_state(&harness.groups));
        prop_assert!(persisted_state(&harness.reloaded()).is_empty());
        prop_assert_eq!(harness.used_bytes.load(Ordering::Relaxed), 0);
    }
}
