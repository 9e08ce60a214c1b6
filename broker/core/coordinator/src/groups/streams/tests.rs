//! Tests with well-behaved instances: no task runs twice, every task eventually runs, and replaying
//! the log gives the same group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use leat_config::Config;
use leat_config::group::StreamsConfig;
use leat_metadata::Image;
use leat_metadata::record::{Kind, Placement, Record, TopicCreated};
use leat_protocol::Uuid;
use leat_protocol::messages::{
    StreamsCopartitionGroup, StreamsGroupHeartbeatRequest, StreamsKeyValue, StreamsSubtopology, StreamsTopicInfo,
};
use proptest::prelude::*;

use super::tasks::{Task, TaskSet};
use super::*;
use crate::StateMachine;
use crate::groups::{Groups, Settings};

const GROUP: Str = Str::from_static("g");
const SESSION_MS: u64 = 1_000;

fn topic_info(name: &str, partitions: i32) -> StreamsTopicInfo {
    StreamsTopicInfo { name: name.into(), partitions, ..StreamsTopicInfo::default() }
}

fn subtopology(id: &str, sources: &[&str]) -> StreamsSubtopology {
    let source_topics = sources.iter().map(|name| Str::from(*name)).collect();
    StreamsSubtopology { subtopology_id: id.into(), source_topics, ..StreamsSubtopology::default() }
}

/// A topology that reads lines and counts their words through a repartition topic.
fn word_count() -> StreamsTopology {
    let lines = StreamsSubtopology { repartition_sink_topics: vec!["words".into()], ..subtopology("0", &["lines"]) };
    let counts = StreamsSubtopology {
        repartition_source_topics: vec![topic_info("words", 0)],
        state_changelog_topics: vec![topic_info("counts", 0)],
        ..subtopology("1", &[])
    };
    StreamsTopology { epoch: 0, subtopologies: vec![lines, counts] }
}

fn create(image: &mut Image, name: &str, partitions: usize) {
    let id = Uuid::from_u128(image.topic_count() as u128 + 1).as_bytes().to_vec();
    let partitions = vec![Placement::new(vec![0]); partitions];
    let created = TopicCreated { name: name.to_owned(), id, partitions, configs: Vec::new(), ..Default::default() };
    image.apply(&Record::from(Kind::TopicCreated(created))).unwrap();
}

/// Models a real instance: it applies its assignment immediately, and reports its tasks in the next
/// heartbeat.
#[derive(Debug, Clone, Default)]
struct Instance {
    id: Str,
    name: Option<Str>,
    process: Str,
    epoch: i32,
    owned_tasks: Tasks,
}

struct World {
    image: Image,
    group: StreamsGroup,
    instances: BTreeMap<usize, Instance>,
    join_count: usize,
    config: StreamsConfig,
    /// Everything that was written.
    log: Vec<Change>,
    now: Now,
}

impl World {
    fn new(partitions: usize, standbys: usize) -> World {
        let mut image = Image::default();
        create(&mut image, "lines", partitions);
        let config = StreamsConfig { session_ms: SESSION_MS, standbys, ..StreamsConfig::default() };
        let (group, instances, log) = (StreamsGroup::default(), BTreeMap::new(), Vec::new());
        World {
            image,
            group,
            instances,
            join_count: 0,
            config,
            log,
            now: Now { monotonic_ms: 0, wall_ms: 0, uncertainty_ms: 0 },
        }
    }

    fn join(&mut self, index: usize, is_static: bool) {
        self.join_count += 1;
        let id = format!("m{index}-{}", self.join_count).into();
        let name = is_static.then(|| format!("i{index}").into());
        // Two threads per process.
        let process = format!("p{}", index / 2).into();
        self.instances.insert(index, Instance { id, name, process, ..Instance::default() });
        self.heartbeat(index, false);
    }

    fn request(&self, index: usize) -> StreamsGroupHeartbeatRequest {
        let instance = &self.instances[&index];
        let is_joining = instance.epoch == 0;
        let [active_tasks, standby_tasks, warmup_tasks] = instance.owned_tasks.roles().map(|tasks| Some(ids(tasks)));
        StreamsGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: instance.id.clone(),
            member_epoch: instance.epoch,
            instance_id: instance.name.clone(),
            rebalance_timeout_ms: if is_joining { 10_000 } else { -1 },
            topology: is_joining.then(word_count),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            process_id: is_joining.then(|| instance.process.clone()),
            client_tags: is_joining
                .then(|| vec![StreamsKeyValue { key: "zone".into(), value: format!("z{}", index / 4).into() }]),
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    fn send(&mut self, request: StreamsGroupHeartbeatRequest) -> Result<StreamsHeartbeatResult, ErrorCode> {
        let (image, config) = (Arc::new(self.image.clone()), self.config.clone());
        let heartbeat =
            StreamsHeartbeat { request, client_id: "c".into(), client_host: "/127.0.0.1".into(), image, config };
        heartbeat
            .check()
            .and_then(|()| self.group.heartbeat(&GROUP, &heartbeat, 50, self.now, &mut self.log))
            .map_err(|error| error.code)
    }

    fn heartbeat(&mut self, index: usize, is_response_lost: bool) {
        if !self.instances.contains_key(&index) {
            return;
        }
        let result = self.send(self.request(index));
        let instance = self.instances.get_mut(&index).unwrap();
        match result {
            _ if is_response_lost => {}
            Ok(StreamsHeartbeatResult { response, missing_topics }) => {
                instance.epoch = response.member_epoch;
                if let Some(active) = &response.active_tasks {
                    let [standby, warmup] =
                        [&response.standby_tasks, &response.warmup_tasks].map(|it| task_set(it.as_ref().unwrap()));
                    instance.owned_tasks = Tasks { active: task_set(active), standby, warmup };
                }
                for topic in missing_topics {
                    create(&mut self.image, &topic.name, usize::try_from(topic.partitions).unwrap());
                }
            }
            // The member must rejoin without tasks.
            Err(_) => (instance.epoch, instance.owned_tasks) = (0, Tasks::default()),
        }
        self.check();
    }

    /// No task is active twice, and no process has one in two roles.
    fn check(&self) {
        let (mut active, mut by_process) = (BTreeSet::new(), BTreeSet::new());
        for instance in self.instances.values() {
            assert!(instance.owned_tasks.active.iter().all(|task| active.insert(task)), "{:?}", self.instances);
            let mut all = instance.owned_tasks.roles().into_iter().flatten();
            assert!(all.all(|task| by_process.insert((&instance.process, task))), "{:?}", self.instances);
        }
    }

    fn heartbeat_all(&mut self) {
        self.instances.keys().copied().collect::<Vec<_>>().into_iter().for_each(|index| self.heartbeat(index, false));
    }

    /// Advances time by one session, so members that send no heartbeat expire.
    fn advance(&mut self, crashed_instance: Option<usize>) {
        crashed_instance.map(|index| self.instances.remove(&index));
        self.now.monotonic_ms += SESSION_MS / 2;
        self.heartbeat_all();
        self.now.monotonic_ms += SESSION_MS / 2 + 1;
        self.group.tick(&GROUP, self.now, &mut self.log);
    }

    fn leave(&mut self, index: usize, epoch: i32) {
        let Some(instance) = self.instances.remove(&index) else { return };
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: instance.id,
            instance_id: instance.name,
            member_epoch: epoch,
            ..StreamsGroupHeartbeatRequest::default()
        };
        // A member that has not joined is unknown.
        let _ = self.send(request);
    }

    /// Sends heartbeats from all members until the group is stable.
    fn stabilize(&mut self) {
        (0..6 * self.instances.len() + 8).for_each(|_| self.heartbeat_all());
        self.replay();
        if self.instances.is_empty() {
            return assert_eq!(self.group.state_name(), "Empty");
        }
        assert_eq!(self.group.state_name(), "Stable");
        let partitions = self.image.topic("lines").unwrap().partitions.len();
        let all =
            |role: fn(&Tasks) -> &TaskSet| self.instances.values().map(|it| role(&it.owned_tasks).len()).sum::<usize>();
        assert_eq!(all(|tasks| &tasks.active), 2 * partitions, "every task runs");
        let processes: BTreeSet<&Str> = self.instances.values().map(|instance| &instance.process).collect();
        assert_eq!(all(|tasks| &tasks.standby), partitions * self.config.standbys.min(processes.len() - 1));
    }

    /// Checks that replaying the log gives the same group.
    fn replay(&mut self) {
        let settings = Arc::new(Settings::from_config(&Config::default()));
        let mut groups = Groups::new(settings, Arc::new(AtomicUsize::new(0)));
        for change in &self.log {
            let (key, value) = change.encode().unwrap();
            groups.replay(&key, value.as_ref(), None, self.now).unwrap();
        }
        let Some(replayed) = groups.streams(&GROUP) else { return assert!(self.log.is_empty()) };
        let without_timers = |group: &StreamsGroup| {
            let members = group.members.clone().into_iter().map(|(id, it)| {
                let assignment_epochs = BTreeMap::new();
                (id, StreamsMember { session_deadline_ms: 0, revoke_deadline_ms: None, assignment_epochs, ..it })
            });
            let epochs = (group.epoch, group.target_epoch, group.validated_topology_epoch, group.subscriptions.hash());
            (epochs, group.topology.clone(), members.collect::<Vec<_>>())
        };
        assert_eq!(without_timers(replayed), without_timers(&self.group));
        assert_eq!(
            (replayed.bytes(), replayed.num_standby_replicas),
            (self.group.bytes(), self.group.num_standby_replicas)
        );
    }

    /// The coordinator moves to another broker.
    fn reload(&mut self) {
        let mut group = StreamsGroup::default();
        for change in &self.log {
            if let Change::Streams { change, .. } = change {
                group.restore((**change).clone(), self.now);
            }
        }
        group.start(self.now, SESSION_MS);
        self.group = group;
    }
}

#[derive(Debug, Clone)]
enum Step {
    Join { index: usize, is_static: bool },
    Heartbeat { index: usize, is_response_lost: bool },
    Leave { index: usize, permanently: bool },
    Crash { index: usize },
    Reload,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let index = || 0..7_usize;
    let step = prop_oneof![
        3 => (index(), any::<bool>()).prop_map(|(index, is_static)| Step::Join { index, is_static }),
        9 => (index(), prop::bool::weighted(0.2)).prop_map(|(index, is_response_lost)| Step::Heartbeat { index, is_response_lost }),
        1 => (index(), any::<bool>()).prop_map(|(index, permanently)| Step::Leave { index, permanently }),
        1 => index().prop_map(|index| Step::Crash { index }),
        1 => Just(Step::Reload),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn tasks_never_run_twice_and_all_eventually_run(
        steps in steps(), partitions in 1..6_usize, standbys in 0..3_usize, by_zone in any::<bool>(),
    ) {
        let mut world = World::new(partitions, standbys);
        world.config.tags = if by_zone { vec!["zone".to_owned()] } else { Vec::new() };
        for step in steps {
            match step {
                Step::Join { index, is_static } if !world.instances.contains_key(&index) => world.join(index, is_static),
                Step::Join { .. } => {}
                Step::Heartbeat { index, is_response_lost } => world.heartbeat(index, is_response_lost),
                Step::Leave { index, permanently } => {
                    let is_static = world.instances.get(&index).is_some_and(|instance| instance.name.is_some());
                    world.leave(index, if permanently || !is_static { -1 } else { LEAVE_STATIC_EPOCH });
                }
                Step::Crash { index } => world.advance(Some(index)),
                Step::Reload => world.reload(),
            }
        }
        // Static members that left temporarily and did not return expire after their session.
        world.advance(None);
        world.advance(None);
        world.stabilize();
    }
}

#[test]
fn task_assignment_is_sticky() {
    let mut world = World::new(6, 1);
    (0..4).for_each(|index| world.join(index, false));
    world.stabilize();
    assert!(world.instances.values().all(|it| it.owned_tasks.active.len() == 3), "{:?}", world.instances);
    let before = world.instances.clone();
    // One process leaves; the other has a standby of each of its stateful tasks.
    world.leave(2, -1);
    world.leave(3, -1);
    world.stabilize();
    for index in [0, 1] {
        let (was, is) = (&before[&index].owned_tasks, &world.instances[&index].owned_tasks);
        assert!(was.active.is_subset(&is.active), "{was:?} {is:?}");
    }
}

#[test]
fn standbys_are_spread_by_tags() {
    let mut world = World::new(4, 1);
    world.config.tags = vec!["zone".to_owned()];
    // Four processes in two zones.
    (0..8).step_by(2).for_each(|index| world.join(index, false));
    world.stabilize();
    let zone_of = |task: &Task, role: fn(&Tasks) -> &TaskSet| {
        world.instances.iter().find(|(_, it)| role(&it.owned_tasks).contains(task)).map(|(index, _)| index / 4)
    };
    for partition in 0..4 {
        let task = ("1".into(), partition);
        assert_ne!(zone_of(&task, |it| &it.active), zone_of(&task, |it| &it.standby));
    }
}

#[test]
fn initial_delay_applies_and_topology_update_needs_an_empty_group() {
    let mut world = World::new(2, 0);
    world.config.delay_ms = 300;
    world.join(0, false);
    world.join(1, false);
    assert!(world.instances.values().all(|it| it.epoch == 1 && it.owned_tasks.is_empty()), "{:?}", world.instances);
    world.now.monotonic_ms += 300;
    world.group.tick(&GROUP, world.now, &mut world.log);
    world.stabilize();

    let mut other = world.request(0);
    let topology = StreamsTopology { epoch: 0, subtopologies: vec![subtopology("0", &["lines"])] };
    (other.member_id, other.member_epoch, other.rebalance_timeout_ms) = ("new".into(), 0, 5);
    (other.active_tasks, other.standby_tasks, other.warmup_tasks) = (None, None, None);
    other.topology = Some(topology.clone());
    assert_eq!(world.send(other.clone()).err(), Some(ErrorCode::INVALID_REQUEST));
    world.leave(0, -1);
    world.leave(1, -1);
    world.send(other).unwrap();
    assert_eq!(world.group.topology, Some(topology));
}

fn plan(topology: &StreamsTopology, topics: &[(&str, usize)]) -> Result<Plan, ErrorCode> {
    let mut image = Image::default();
    topics.iter().for_each(|(name, partitions)| create(&mut image, name, *partitions));
    let (mut metadata, names, none) = (SubscriptionMetadata::default(), plan::topic_names(topology), BTreeSet::new());
    let patterns = topology.subtopologies.iter().flat_map(|it| &it.source_topic_regex);
    metadata.refresh(&image, patterns.map(|pattern| (&none, Some(pattern))).chain([(&names, None)]));
    Plan::resolve(topology, metadata.topics()).map_err(|error| error.code)
}

#[test]
fn internal_topics_get_the_required_partition_counts() {
    let missing = |topology: &StreamsTopology, topics: &[(&str, usize)]| {
        let plan = plan(topology, topics).unwrap();
        plan.missing_topics.iter().map(|topic| (topic.name.to_string(), topic.partitions)).collect::<Vec<_>>()
    };
    let status_of =
        |topology: &StreamsTopology, topics: &[(&str, usize)]| plan(topology, topics).unwrap().status.unwrap();
    let pair = |a: (&str, i32), b: (&str, i32)| vec![(a.0.to_owned(), a.1), (b.0.to_owned(), b.1)];

    assert_eq!(status_of(&word_count(), &[]), (1, "Source topics lines are missing.".to_owned()));
    assert_eq!(missing(&word_count(), &[("lines", 5)]), pair(("counts", 5), ("words", 5)));
    assert_eq!(status_of(&word_count(), &[("lines", 5), ("words", 5), ("counts", 4)]).0, 2);
    assert!(plan(&word_count(), &[("lines", 5), ("words", 5), ("counts", 5)]).unwrap().is_ready());

    // A join: copartitioned topics have the same number of partitions.
    let mut join = word_count();
    join.subtopologies[1].source_topics = vec!["users".into()];
    let group = StreamsCopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..StreamsCopartitionGroup::default()
    };
    join.subtopologies[1].copartition_groups = vec![group];
    assert_eq!(missing(&join, &[("lines", 5), ("users", 3)]), pair(("counts", 3), ("words", 3)));
    join.subtopologies[1].repartition_source_topics[0].partitions = 4;
    assert_eq!(status_of(&join, &[("lines", 5), ("users", 3)]).0, 2);

    // By a regular expression.
    let mut pattern = word_count();
    pattern.subtopologies[0].source_topics.clear();
    pattern.subtopologies[0].source_topic_regex = vec!["li.*|c.*".into()];
    assert_eq!(status_of(&pattern, &[("other", 1)]).0, 1);
    assert_eq!(missing(&pattern, &[("lines", 2), ("lists", 7), ("counts", 7)]), [("words".to_owned(), 7)]);

    // A repartition topic that no subtopology writes.
    let mut wrong = word_count();
    wrong.subtopologies[0].repartition_sink_topics.clear();
    assert_eq!(plan(&wrong, &[("lines", 5)]), Err(ErrorCode::STREAMS_INVALID_TOPOLOGY));
}
