//! A cluster as plain data, from which the planner's input is built, and on which moves are run.

use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::Disk;
use leat_metadata::record::{
    BrokerMode, BrokerModeChanged, BrokerRegistered, PartitionReassigned, PartitionsPinned, Placement, TopicCreated,
    TopicRole,
};
use leat_metadata::{Image, Kind};

use crate::planner::{Move, balance, continue_balancing};
use crate::{BrokerObservation, Cluster, Observations, PartitionId, PartitionObservation, Settings};

pub(super) const MIB: u64 = 1 << 20;
pub(super) const GIB: u64 = 1 << 30;

/// A seeded linear congruential generator.
pub(super) struct Random(pub u64);

impl Random {
    /// Between 0 and 1.
    pub(super) fn fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 ^ (self.0 >> 29)).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 11) as f64 / (1u64 << 53) as f64
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        (self.fraction() * limit as f64) as usize
    }

    /// Log-uniform between `bytes` and `bytes * ratio`.
    pub(super) fn size(&mut self, bytes: u64, ratio: f64) -> u64 {
        (bytes as f64 * ratio.powf(self.fraction())) as u64
    }
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub rack: Option<usize>,
    pub mode: BrokerMode,
    pub is_alive: bool,
    pub is_writable: bool,
    pub has_reported: bool,
    pub capacity: u64,
    /// What other programs store on its volume.
    pub other_bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub nodes: Vec<i32>,
    pub bytes: u64,
    pub is_pinned: bool,
    /// The replicas before the move in progress.
    pub moving_from: Option<Vec<i32>>,
    pub lagging: Option<i32>,
}

/// Node ids and topics are indexes.
#[derive(Clone, Debug, Default)]
pub(super) struct Fixture {
    pub nodes: Vec<Node>,
    pub topics: Vec<Vec<Log>>,
    /// All brokers report this volume.
    pub shared_disk: Option<Disk>,
    /// Reported sizes are off by up to this fraction.
    pub noise: f64,
    pub noise_seed: u64,
    /// The brokers with the tag `sql`, and the topics with the state of pipelines.
    pub tagged_nodes: Vec<i32>,
    pub state_topics: Vec<usize>,
}

fn topic_id(topic: usize) -> Vec<u8> {
    (topic as u128 + 1).to_be_bytes().to_vec()
}

impl Fixture {
    /// Brokers take turns among the racks; with 0 racks they have none.
    pub(super) fn new(brokers: usize, racks: usize) -> Fixture {
        let mut fixture = Fixture::default();
        fixture.add_brokers(brokers, racks);
        fixture
    }

    pub(super) fn add_brokers(&mut self, count: usize, racks: usize) {
        for _ in 0..count {
            self.nodes.push(Node {
                rack: self.nodes.len().checked_rem(racks),
                mode: BrokerMode::Active,
                is_alive: true,
                is_writable: true,
                has_reported: true,
                capacity: 1 << 50,
                other_bytes: 0,
            });
        }
    }

    /// Places it round-robin, continuing after the previous topic.
    pub(super) fn add_topic(&mut self, partitions: usize, factor: usize, mut bytes: impl FnMut() -> u64) {
        let first: usize = self.topics.iter().map(Vec::len).sum();
        let nodes = |index: usize| (0..factor).map(|it| ((first + index + it) % self.nodes.len()) as i32).collect();
        let topic =
            (0..partitions).map(|index| Log { nodes: nodes(index), bytes: bytes(), ..Log::default() }).collect();
        self.topics.push(topic);
    }

    pub(super) fn logs(&self) -> impl Iterator<Item = &Log> {
        self.topics.iter().flatten()
    }

    pub(super) fn log(&mut self, (topic, index): PartitionId) -> &mut Log {
        &mut self.topics[u128::from_be_bytes(*topic.as_bytes()) as usize - 1][index as usize]
    }

    pub(super) fn image(&self) -> Image {
        let mut image = Image::default();
        let mut apply = |kind: Kind| _ = image.apply(&kind.into()).expect("a valid record");
        for (node, node_id) in self.nodes.iter().zip(0..) {
            let rack = node.rack.map(|rack| format!("rack-{rack}"));
            let tags = Vec::from_iter(self.tagged_nodes.contains(&node_id).then(|| "sql".to_owned()));
            apply(Kind::BrokerRegistered(BrokerRegistered { node_id, rack, tags, ..Default::default() }));
        }
        for (topic, logs) in self.topics.iter().enumerate() {
            let placement = |log: &Log| Placement::new(log.moving_from.as_ref().unwrap_or(&log.nodes).clone());
            let (name, partitions) = (format!("topic-{topic}"), logs.iter().map(placement).collect());
            let role = if self.state_topics.contains(&topic) { TopicRole::State } else { TopicRole::User };
            apply(Kind::TopicCreated(TopicCreated {
                name,
                id: topic_id(topic),
                partitions,
                configs: Vec::new(),
                role: role as i32,
                created_by: None,
            }));
            for (log, partition) in logs.iter().zip(0..) {
                if log.moving_from.is_some() {
                    let target = Some(Placement { nodes: log.nodes.clone(), pins: log.is_pinned });
                    apply(Kind::PartitionReassigned(PartitionReassigned {
                        topic_id: topic_id(topic),
                        partition,
                        target,
                    }));
                } else if log.is_pinned {
                    let (topic_id, partitions) = (topic_id(topic), vec![partition]);
                    apply(Kind::PartitionsPinned(PartitionsPinned { topic_id, partitions, is_pinned: true }));
                }
            }
        }
        for (node, node_id) in self.nodes.iter().zip(0..).filter(|(node, _)| node.mode != BrokerMode::Active) {
            apply(Kind::BrokerModeChanged(BrokerModeChanged { node_id, mode: node.mode as i32, ..Default::default() }));
        }
        image
    }

    fn observe(&self, image: &Image) -> Observations {
        let (mut observed, mut random) = (Observations::default(), Random(self.noise_seed));
        let mut stored = vec![0; self.nodes.len()];
        for (topic, logs) in self.topics.iter().enumerate() {
            let id = image.topic(&format!("topic-{topic}")).expect("a topic").id;
            for (log, index) in logs.iter().zip(0..) {
                let bytes = (log.bytes as f64 * (1.0 + self.noise * (2.0 * random.fraction() - 1.0))) as u64;
                let mut in_sync = log.moving_from.as_ref().unwrap_or(&log.nodes).clone();
                in_sync.retain(|&node| self.nodes[node as usize].is_alive);
                in_sync.iter().for_each(|&node| stored[node as usize] += bytes);
                let replica_bytes = in_sync.iter().map(|&node| (node, bytes)).collect();
                in_sync.retain(|&node| Some(node) != log.lagging);
                let leader = in_sync.first().copied();
                observed.partitions.insert((id, index), PartitionObservation { leader, in_sync, replica_bytes });
            }
        }
        for (node, node_id) in self.nodes.iter().zip(0..).filter(|(node, _)| node.is_alive) {
            let free_bytes = node.capacity.saturating_sub(node.other_bytes + stored[node_id as usize]);
            let disk = self.shared_disk.or(Some(Disk { total_bytes: node.capacity, free_bytes }));
            let Node { is_writable, has_reported, .. } = *node;
            observed.brokers.insert(node_id, BrokerObservation { incarnation: 1, is_writable, has_reported, disk });
        }
        observed
    }

    pub(super) fn plan_on<T>(&self, image: &Image, planner: impl FnOnce(Cluster<'_>) -> T) -> T {
        let settings = Settings {
            is_balancing_enabled: true,
            delay_ms: 0,
            moves_max: 10,
            tolerance_percent: 10,
            disk_high_percent: 80,
            disk_low_percent: 10,
            rebalances_leaders: true,
            accepts_missing_racks: false,
            min_insync_replicas: 1,
        };
        planner(Cluster { image, observed: &self.observe(image), settings: &settings })
    }

    pub(super) fn plan<T>(&self, planner: impl FnOnce(Cluster<'_>) -> T) -> T {
        self.plan_on(&self.image(), planner)
    }

    /// Completes moves at once, and returns the bytes that they copy.
    pub(super) fn execute(&mut self, moves: &[Move]) -> u64 {
        assert_eq!(moves.iter().map(|it| it.partition).collect::<BTreeSet<_>>().len(), moves.len());
        for step in moves {
            assert_eq!(step.to.iter().collect::<BTreeSet<_>>().len(), step.to.len(), "{step:?}");
            assert_ne!(step.from, step.to);
            assert_eq!(std::mem::replace(&mut self.log(step.partition).nodes, step.to.clone()), step.from);
        }
        moves.iter().map(|it| it.bytes).sum()
    }

    /// Runs a pass as the controller does: a few moves at a time, which complete in any order, with
    /// new noise for each plan. It starts the first moves of each plan, or any. Returns the copied
    /// bytes.
    pub(super) fn run_pass(&mut self, random: &mut Random, starts_any: bool) -> u64 {
        let (mut copied, mut moving) = (0, Vec::new());
        let mut visited: BTreeMap<PartitionId, Vec<Vec<i32>>> = BTreeMap::new();
        let mut moves = self.plan(balance);
        while !(moves.is_empty() && moving.is_empty()) {
            while moving.len() < 6 && !moves.is_empty() {
                let step = moves.remove(if starts_any { random.below(moves.len()) } else { 0 });
                copied += self.execute(std::slice::from_ref(&step));
                assert_eq!(self.log(step.partition).moving_from.replace(step.from), None, "it is moving already");
                let history = visited.entry(step.partition).or_default();
                history.push(step.to);
                assert!(history.len() <= 8, "{:?} oscillates: {history:?}", step.partition);
                moving.push(step.partition);
            }
            for _ in 0..=random.below(moving.len()) {
                let partition = moving.swap_remove(random.below(moving.len()));
                self.log(partition).moving_from = None;
            }
            self.noise_seed += 1;
            moves = self.plan(continue_balancing);
        }
        copied
    }

    fn sum<'a>(&self, logs: impl Iterator<Item = &'a Log>, value: impl Fn(&Log, usize) -> u64) -> Vec<u64> {
        let mut sums = vec![0; self.nodes.len()];
        for log in logs {
            log.nodes.iter().enumerate().for_each(|(position, &node)| sums[node as usize] += value(log, position));
        }
        sums
    }

    pub(super) fn bytes(&self) -> Vec<u64> {
        self.sum(self.logs(), |log, _| log.bytes)
    }

    pub(super) fn replicas(&self) -> Vec<u64> {
        self.sum(self.logs(), |_, _| 1)
    }

    pub(super) fn leaders(&self) -> Vec<u64> {
        self.sum(self.logs(), |_, position| u64::from(position == 0))
    }

    pub(super) fn topic_replicas(&self, topic: usize) -> Vec<u64> {
        self.sum(self.topics[topic].iter(), |_, _| 1)
    }

    pub(super) fn topic_leaders(&self, topic: usize) -> Vec<u64> {
        self.sum(self.topics[topic].iter(), |_, position| u64::from(position == 0))
    }

    /// The number of pairs of these brokers that share a rack.
    pub(super) fn rack_conflicts(&self, nodes: &[i32]) -> usize {
        let rack = |node: i32| self.nodes[node as usize].rack;
        nodes.iter().map(|&a| nodes.iter().filter(|&&b| a < b && rack(a) == rack(b)).count()).sum()
    }
}

/// The largest distance from the mean, as a fraction of it.
pub(super) fn unevenness(values: &[u64]) -> f64 {
    let mean = values.iter().sum::<u64>() as f64 / values.len() as f64;
    values.iter().map(|&value| (value as f64 / mean - 1.0).abs()).fold(0.0, f64::max)
}

/// The bytes that must be copied to make these loads equal.
pub(super) fn lower_bound(bytes: &[u64]) -> f64 {
    let mean = bytes.iter().sum::<u64>() as f64 / bytes.len() as f64;
    bytes.iter().map(|&bytes| (mean - bytes as f64).max(0.0)).sum()
}
