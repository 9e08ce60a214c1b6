//! Tests of share groups over an in-memory log: assignment, and rebuilding the state from the log.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicUsize;

use leat_config::Config;
use leat_metadata::record::{Kind, Placement, Record, TopicCreated};
use tokio::sync::oneshot;

use super::*;
use crate::groups::{Groups, Request, Settings};
use crate::{StateMachine, Write};

const GROUP: Str = Str::from_static("g");
const TOPIC: Uuid = Uuid::from_u128(7);

struct Harness {
    groups: Groups,
    log: Vec<(bytes::Bytes, Option<bytes::Bytes>)>,
    now: Now,
    image: Arc<Image>,
    reset: Reset,
}

fn groups() -> Groups {
    Groups::new(Arc::new(Settings::from_config(&Config::default())), Arc::new(AtomicUsize::new(0)))
}

impl Harness {
    fn new(partitions: usize) -> Harness {
        let mut image = Image::default();
        let partitions = vec![Placement::new(vec![0]); partitions];
        let created = TopicCreated {
            name: "t".to_owned(),
            id: TOPIC.as_bytes().to_vec(),
            partitions,
            configs: vec![],
            ..Default::default()
        };
        image.apply(&Record::from(Kind::TopicCreated(created))).unwrap();
        let now = Now { monotonic_ms: 0, wall_ms: 0, uncertainty_ms: 0 };
        let mut groups = groups();
        groups.start(now);
        Harness { groups, log: Vec::new(), now, image: Arc::new(image), reset: Reset::Latest }
    }

    fn commit(&mut self, mut writes: Vec<Write<<Groups as StateMachine>::Completion>>) {
        while !writes.is_empty() {
            for write in std::mem::take(&mut writes) {
                self.log.extend(write.records);
                self.groups.on_committed(write.completion, self.now, &mut writes);
            }
        }
    }

    fn send<R>(&mut self, request: impl FnOnce(oneshot::Sender<R>) -> Request) -> R {
        let ((reply, mut response), mut writes) = (oneshot::channel(), Vec::new());
        self.groups.step(request(reply), self.now, &mut writes);
        self.commit(writes);
        response.try_recv().unwrap()
    }

    fn heartbeat(&mut self, member: &str, epoch: i32) -> Result<(i32, Option<BTreeSet<i32>>), ErrorCode> {
        let heartbeat = ShareHeartbeat {
            member: member.into(),
            epoch,
            rack: None,
            topics: (epoch == 0).then(|| ["t".into()].into()),
            client_id: Str::default(),
            client_host: Str::default(),
            image: self.image.clone(),
            config: ShareConfig { reset: self.reset, ..ShareConfig::of(&Default::default(), &Config::default()) },
        };
        let response =
            self.send(|reply| Request::ShareHeartbeat { group: GROUP, heartbeat: Box::new(heartbeat), reply });
        let response = response.map_err(|error| error.code)?;
        Ok((response.epoch, response.assignment.map(|topics| topics.get(&TOPIC).cloned().unwrap_or_default())))
    }

    fn state(&mut self, is_initialization: bool, state: Snapshot) -> Result<Snapshot, ErrorCode> {
        let call = ShareStateRequest { group: GROUP, topic_id: TOPIC, partition: 0, is_initialization, state };
        self.send(|reply| Request::ShareState { request: Box::new(call), reply })
    }

    /// Another broker becomes the coordinator.
    fn reload(&mut self) {
        self.groups = groups();
        for (key, value) in &self.log {
            self.groups.replay(key, value.as_ref(), None, self.now).unwrap();
        }
        self.groups.start(self.now);
    }
}

#[test]
fn every_partition_has_members_and_every_member_a_partition() {
    for partitions in [1, 2, 3, 8] {
        let mut harness = Harness::new(partitions);
        for count in 1..=7 {
            let member = format!("m{count}");
            harness.heartbeat(&member, 0).unwrap();
            let group = harness.groups.share("g").unwrap();
            let mut member_counts = vec![0; partitions];
            for (_, member) in group.members() {
                let assigned = &member.assigned[&TOPIC];
                assert!(!assigned.is_empty());
                assigned.iter().for_each(|partition| member_counts[usize::try_from(*partition).unwrap()] += 1);
            }
            let members_per_partition = usize::max(1, count).div_ceil(partitions);
            assert!(
                member_counts.iter().all(|members| *members == members_per_partition),
                "{count} members: {member_counts:?}"
            );
        }
    }
}

#[test]
fn members_that_start_together_divide_the_backlog() {
    for has_failover in [false, true] {
        let mut harness = Harness { reset: Reset::Earliest, ..Harness::new(4) };
        let [first, second] = ["a", "b"].map(|member| harness.heartbeat(member, 0).unwrap());
        assert_eq!((first.1, second.1), (Some(BTreeSet::new()), Some(BTreeSet::new())));
        harness.now.monotonic_ms += INITIAL_DELAY_MS_MAX;
        if has_failover {
            harness.reload();
        }
        assert_eq!(harness.heartbeat("a", first.0).unwrap().1, Some([0, 1].into()));
        assert_eq!(harness.heartbeat("b", second.0).unwrap().1, Some([2, 3].into()));
    }
}

#[test]
fn members_and_state_are_restored_from_the_log() {
    let mut harness = Harness::new(2);
    assert_eq!(harness.heartbeat("a", 0), Ok((1, Some([0, 1].into()))));
    assert_eq!(harness.heartbeat("b", 0), Ok((2, Some([1].into()))));
    assert_eq!(harness.heartbeat("a", 1), Ok((2, Some([0].into()))));
    assert_eq!(harness.heartbeat("a", 2), Ok((2, None)));
    assert_eq!(harness.heartbeat("c", 2), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(harness.heartbeat("a", 3), Err(ErrorCode::FENCED_MEMBER_EPOCH));

    let initial = harness.state(true, Snapshot { start_offset: 5, leader_epoch: 3, ..Snapshot::default() }).unwrap();
    assert_eq!(
        harness.state(true, Snapshot { start_offset: 9, leader_epoch: 3, ..Snapshot::default() }),
        Ok(initial.clone())
    );
    let next = Snapshot { snapshot_epoch: 1, start_offset: 7, ..initial.clone() };
    assert_eq!(harness.state(false, next.clone()), Ok(next.clone()));
    // The response may be lost, so the leader retries.
    assert_eq!(harness.state(false, next.clone()), Ok(next.clone()));
    assert_eq!(harness.state(false, initial), Err(ErrorCode::FENCED_STATE_EPOCH));
    let deposed = Snapshot { snapshot_epoch: 2, leader_epoch: 2, ..next.clone() };
    assert_eq!(harness.state(false, deposed), Err(ErrorCode::FENCED_LEADER_EPOCH));

    harness.reload();
    assert_eq!(harness.groups.share("g").unwrap().states()[&(TOPIC, 0)], next);
    assert_eq!(harness.heartbeat("a", 1).map(|(epoch, _)| epoch), Ok(2));
    assert_eq!(harness.heartbeat("b", 2).map(|(epoch, _)| epoch), Ok(2));

    // An administrator alters the offsets once the group is empty, and then deletes the group.
    let to = |offset| ShareOffsetsChange::Alter(vec![((TOPIC, 0), offset)]);
    assert_eq!(
        harness.send(|reply| Request::AlterShareOffsets { group: GROUP, change: to(1), reply }),
        ErrorCode::NON_EMPTY_GROUP
    );
    harness.heartbeat("a", -1).unwrap();
    harness.now.monotonic_ms += 60_000;
    let mut writes = Vec::new();
    harness.groups.tick(harness.now, &mut writes);
    harness.commit(writes);
    assert_eq!(
        harness.send(|reply| Request::AlterShareOffsets { group: GROUP, change: to(1), reply }),
        ErrorCode::NONE
    );
    assert_eq!(harness.state(false, Snapshot { snapshot_epoch: 9, ..next }), Err(ErrorCode::FENCED_STATE_EPOCH));
    harness.reload();
    assert_eq!(harness.groups.share("g").unwrap().states()[&(TOPIC, 0)].start_offset, 1);
    assert_eq!(harness.send(|reply| Request::Delete { group: GROUP, reply }), ErrorCode::NONE);
    harness.reload();
    assert!(harness.groups.share("g").is_none());
}
