//! Model tests with random histories of members and of partition leaders that write share state,
//! over a log whose writes commit late or are lost. Anything acknowledged survives a coordinator
//! change, and no leader overwrites another's state.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use leat_config::Config;
use leat_metadata::record::{Kind, Placement, Record, TopicCreated};
use proptest::prelude::*;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{Receiver, channel};

use super::*;
use crate::groups::error::HeartbeatError;
use crate::groups::{Groups, Request, Settings};
use crate::share_partition::StateBatch;
use crate::{StateMachine, Write};

const GROUP: Str = Str::from_static("g");
const TOPIC: Uuid = Uuid::from_u128(7);
const PARTITIONS: usize = 3;

#[derive(Debug, Clone)]
enum Step {
    /// A member joins, or sends its next heartbeat.
    Heartbeat(usize),
    Leave(usize),
    /// A node becomes the leader in a new epoch. The previous leader may not know.
    Elect(usize),
    /// A leader abandons its pending request and requests the state.
    Initialize(usize),
    /// A leader writes the state with one more record in it.
    Write(usize),
    /// A leader retries its pending request.
    Retry(usize),
    /// One of the leaders' requests arrives.
    Arrive(usize),
    /// The oldest write is committed.
    Commit,
    /// The coordinator moves to another broker. Uncommitted writes are lost.
    MoveCoordinator,
    Advance(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let (member, leader) = (0..4_usize, 0..3_usize);
    prop_oneof![
        4 => member.clone().prop_map(Step::Heartbeat),
        1 => member.prop_map(Step::Leave),
        1 => leader.clone().prop_map(Step::Elect),
        3 => leader.clone().prop_map(Step::Initialize),
        6 => leader.clone().prop_map(Step::Write),
        1 => leader.prop_map(Step::Retry),
        10 => (0..100_usize).prop_map(Step::Arrive),
        10 => Just(Step::Commit),
        1 => Just(Step::MoveCoordinator),
        1 => (1..20_000_u64).prop_map(Step::Advance),
    ]
}

#[derive(Debug, Default)]
struct Member {
    id: Str,
    epoch: i32,
    receiver: Option<Receiver<Result<HeartbeatResponse, HeartbeatError>>>,
}

/// The leader of the partition, or a former one. Each record of the state has a number, so that
/// none can be lost unnoticed.
#[derive(Debug, Default)]
struct Leader {
    epoch: i32,
    state: Option<Snapshot>,
    pending: Option<(Receiver<Result<Snapshot, ErrorCode>>, LeaderRequest)>,
}

#[derive(Debug, Clone)]
enum LeaderRequest {
    /// Carries the records that were confirmed when the request was sent.
    Initialize(BTreeSet<i64>),
    Write(Snapshot),
}

struct World {
    groups: Groups,
    /// The committed records, followed by the uncommitted writes.
    log: Vec<(Bytes, Option<Bytes>)>,
    pending: VecDeque<Write<<Groups as StateMachine>::Completion>>,
    requests_in_flight: Vec<Request>,
    members: [Member; 4],
    leaders: [Leader; 3],
    confirmed: BTreeSet<i64>,
    /// Counter for member ids, leader epochs and record numbers.
    counter: i32,
    now: Now,
    image: Arc<Image>,
}

fn groups() -> Groups {
    Groups::new(Arc::new(Settings::from_config(&Config::default())), Arc::new(AtomicUsize::new(0)))
}

fn records(state: &Snapshot) -> BTreeSet<i64> {
    state.batches.iter().map(|batch| batch.first_offset).collect()
}

impl World {
    fn new() -> World {
        let mut image = Image::default();
        let partitions = vec![Placement::new(vec![0]); PARTITIONS];
        let created = TopicCreated {
            name: "t".to_owned(),
            id: TOPIC.as_bytes().to_vec(),
            partitions,
            configs: vec![],
            ..Default::default()
        };
        image.apply(&Record::from(Kind::TopicCreated(created))).unwrap();
        let mut world = World {
            groups: groups(),
            log: Vec::new(),
            pending: VecDeque::new(),
            requests_in_flight: Vec::new(),
            members: Default::default(),
            leaders: Default::default(),
            confirmed: BTreeSet::new(),
            counter: 0,
            now: Now { monotonic_ms: 0, wall_ms: 0, uncertainty_ms: 0 },
            image: Arc::new(image),
        };
        world.groups.start(world.now);
        world
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Heartbeat(index) => self.heartbeat(index),
            Step::Leave(index) => {
                self.members[index].epoch = -1;
                self.heartbeat(index);
                self.members[index] = Member::default();
            }
            Step::Elect(index) => {
                self.counter += 1;
                self.leaders[index] = Leader { epoch: self.counter, ..Leader::default() };
                self.call(index, LeaderRequest::Initialize(self.confirmed.clone()));
            }
            Step::Initialize(index) => {
                self.leaders[index].state = None;
                self.call(index, LeaderRequest::Initialize(self.confirmed.clone()));
            }
            Step::Write(index) => {
                let leader = &self.leaders[index];
                if let Some(state) = leader.state.clone().filter(|_| leader.pending.is_none()) {
                    self.counter += 1;
                    let (first_offset, last_offset) = (self.counter.into(), self.counter.into());
                    let mut next = Snapshot { snapshot_epoch: state.snapshot_epoch + 1, ..state };
                    next.batches.push(StateBatch { first_offset, last_offset, is_done: true, delivery_count: 0 });
                    self.call(index, LeaderRequest::Write(next));
                }
            }
            Step::Retry(index) => {
                if let Some((_, request)) = self.leaders[index].pending.take() {
                    self.call(index, request);
                }
            }
            Step::Arrive(_) if self.requests_in_flight.is_empty() => {}
            Step::Arrive(index) => {
                let call = self.requests_in_flight.swap_remove(index % self.requests_in_flight.len());
                self.send(call);
            }
            Step::Commit => self.commit(),
            Step::MoveCoordinator => {
                self.pending.clear();
                self.groups = self.committed();
                self.groups.start(self.now);
            }
            Step::Advance(ms) => {
                self.now.monotonic_ms += ms;
                let mut writes = Vec::new();
                self.groups.tick(self.now, &mut writes);
                self.pending.extend(writes);
            }
        }
        self.deliver_responses();
    }

    fn send(&mut self, request: Request) {
        let mut writes = Vec::new();
        self.groups.step(request, self.now, &mut writes);
        self.pending.extend(writes);
    }

    fn commit(&mut self) {
        let Some(write) = self.pending.pop_front() else { return };
        self.log.extend(write.records);
        let mut writes = Vec::new();
        self.groups.on_committed(write.completion, self.now, &mut writes);
        self.pending.extend(writes);
    }

    /// The state that a new coordinator would load.
    fn committed(&self) -> Groups {
        let mut groups = groups();
        for (key, value) in &self.log {
            groups.replay(key, value.as_ref(), None, self.now).unwrap();
        }
        groups
    }

    fn heartbeat(&mut self, index: usize) {
        let member = &mut self.members[index];
        if member.receiver.is_some() && member.epoch >= 0 {
            return;
        }
        if member.id.is_empty() {
            self.counter += 1;
            member.id = format!("m{}", self.counter).into();
        }
        let heartbeat = ShareHeartbeat {
            member: member.id.clone(),
            epoch: member.epoch,
            rack: None,
            topics: (member.epoch == 0).then(|| ["t".into()].into()),
            client_id: Str::default(),
            client_host: Str::default(),
            image: self.image.clone(),
            config: ShareConfig::of(&Default::default(), &Config::default()),
        };
        let (reply, receiver) = channel();
        member.receiver = Some(receiver);
        self.send(Request::ShareHeartbeat { group: GROUP, heartbeat: Box::new(heartbeat), reply });
    }

    fn call(&mut self, index: usize, request: LeaderRequest) {
        let (reply, receiver) = channel();
        let leader = &mut self.leaders[index];
        let (is_initialization, state) = match &request {
            LeaderRequest::Initialize(_) => (true, Snapshot { leader_epoch: leader.epoch, ..Snapshot::default() }),
            LeaderRequest::Write(next) => (false, next.clone()),
        };
        leader.pending = Some((receiver, request));
        let request =
            Box::new(ShareStateRequest { group: GROUP, topic_id: TOPIC, partition: 0, is_initialization, state });
        self.requests_in_flight.push(Request::ShareState { request, reply });
    }

    /// Delivers responses to members and leaders.
    fn deliver_responses(&mut self) {
        for index in 0..self.members.len() {
            let Some(receiver) = &mut self.members[index].receiver else { continue };
            let result = receiver.try_recv();
            match result {
                Err(TryRecvError::Empty) => continue,
                Err(TryRecvError::Closed) => {}
                Ok(Ok(heartbeat_response)) => {
                    let committed = self.committed();
                    let group = committed.share(&GROUP).expect("an acknowledged group is committed");
                    assert!(
                        group.epoch() >= heartbeat_response.epoch,
                        "responded with epoch {}, committed {}",
                        heartbeat_response.epoch,
                        group.epoch()
                    );
                    self.members[index].epoch = heartbeat_response.epoch;
                }
                Ok(Err(HeartbeatError { code: ErrorCode::UNKNOWN_MEMBER_ID, .. })) => self.members[index].epoch = 0,
                Ok(Err(rejected)) => panic!("{:?} was rejected: {rejected:?}", self.members[index]),
            }
            self.members[index].receiver = None;
        }
        for leader in &mut self.leaders {
            let Some((receiver, request)) = &mut leader.pending else { continue };
            let result = receiver.try_recv();
            leader.state = match (result, request) {
                (Err(TryRecvError::Empty), _) => continue,
                (Ok(Ok(state)), LeaderRequest::Initialize(confirmed)) => {
                    assert!(records(&state).is_superset(confirmed), "{state:?} is missing some of {confirmed:?}");
                    Some(state)
                }
                (Ok(Ok(_)), LeaderRequest::Write(next)) => {
                    self.confirmed.extend(next.batches.last().map(|batch| batch.first_offset));
                    Some(next.clone())
                }
                _ => None,
            };
            leader.pending = None;
        }
    }

    /// Delivers and commits everything, then checks that the next leader has all confirmed records
    /// and that the members share the partitions.
    fn finish(mut self) {
        let settle = |world: &mut World| {
            while !world.requests_in_flight.is_empty() || !world.pending.is_empty() {
                world.apply(&Step::Arrive(0));
                world.apply(&Step::Commit);
            }
        };
        settle(&mut self);
        for _ in 0..3 {
            (0..self.members.len()).for_each(|index| self.apply(&Step::Heartbeat(index)));
            settle(&mut self);
        }
        self.apply(&Step::Elect(0));
        settle(&mut self);
        let state = self.leaders[0].state.as_ref().expect("the state");
        assert!(records(state).is_superset(&self.confirmed), "{state:?} is missing some of {:?}", self.confirmed);
        let group = self.groups.share(&GROUP).unwrap();
        assert!(self.members.iter().all(|member| member.epoch == group.epoch()), "{:?}", self.members);
        let fetched = |partition: &i32| group.members().any(|(_, member)| member.assigned[&TOPIC].contains(partition));
        assert!((0..PARTITIONS as i32).all(|partition| fetched(&partition)));
        assert!(group.members().all(|(_, member)| !member.assigned[&TOPIC].is_empty()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: leat_tests::tier::cases(512),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn acknowledged_state_survives_coordinator_and_leader_changes(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = World::new();
        world.apply(&Step::Heartbeat(0));
        world.apply(&Step::Commit);
        for step in &steps {
            world.apply(step);
        }
        world.finish();
    }
}
