//! Chooses what happens next: whose turn it is, and what goes wrong.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use leat_metadata::{Partition, Replica};
use leat_protocol::Uuid;
use leat_storage::GroupId;
use leat_tests::operator::Action;

use super::super::client::Producer;
use super::super::disk;
use super::super::random::Random;
use super::Plant;
use super::account::Account;
use super::coordinator::Committer;
use super::members::Member;
use super::network::Network;
use super::node::{Held, Node};
use super::operator::{Harm, Operator};
use super::pipeline::{self, Piped};
use super::summary::Summary;
use super::tasks::Tasks;
use super::workers::Workers;

/// Topics, by what is done to them.
pub(super) const EVENTS: Uuid = Uuid::from_u128(1);
pub(super) const TABLE: Uuid = Uuid::from_u128(2);
pub(super) const OFFSETS: Uuid = Uuid::from_u128(3);

pub(super) const COORDINATED: GroupId = GroupId { topic_id: OFFSETS, partition: 0 };

/// By name, with their partitions.
const TOPICS: [(&str, Uuid, usize); 3] = [("events", EVENTS, 2), ("table", TABLE, 1), ("offsets", OFFSETS, 1)];

/// Partitions that producers write to.
const WRITTEN: [GroupId; 3] = [
    GroupId { topic_id: EVENTS, partition: 0 },
    GroupId { topic_id: EVENTS, partition: 1 },
    GroupId { topic_id: TABLE, partition: 0 },
];

/// Steps after the last fault in which all that is under way has to end.
const PATIENCE: u32 = 400_000;

/// Turns of clients for one, after the last fault.
const CLIENT_TURNS: usize = 6;

/// Whether compaction keeps the latest record of each key.
pub(super) fn is_keyed(group: GroupId) -> bool {
    group.topic_id == TABLE || group.topic_id == OFFSETS
}

/// The members of a group, where no pipeline runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clients {
    /// Of a consumer group.
    Readers,
    /// Of a share group.
    Workers,
    /// Of an application of Kafka Streams.
    Tasks,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    /// Steps with faults; then all is made well and what is under way must end.
    pub(super) steps: u32,
    /// Of a thousand faults that come to mind so many happen.
    pub(super) trouble: usize,
    /// Batches of each producer.
    pub(super) batches: u32,
    pub(super) plant: Option<Plant>,
    /// Real files instead of a model of them.
    pub(super) stored: bool,
    /// The partitions are a pipeline's.
    pub(super) piped: bool,
    pub(super) clients: Clients,
    /// An operator is at work too.
    pub(super) operated: bool,
    /// The operator takes only this action, and backups.
    pub(super) favorite: Option<Action>,
    /// Nodes are lost for good instead of losing power, and the operator waits for the first loss.
    pub(super) loses_nodes: bool,
    /// Prints what happens.
    pub(super) tells: bool,
}

impl Default for Options {
    fn default() -> Self {
        let (plant, clients, tells) = (None, Clients::Readers, false);
        Self {
            steps: 12_000,
            trouble: 300,
            batches: 25,
            plant,
            stored: false,
            piped: false,
            operated: false,
            favorite: None,
            loses_nodes: false,
            clients,
            tells,
        }
    }
}

pub(super) struct World {
    pub(super) options: Options,
    pub(super) random: Random,
    /// A node's place is one less than its id.
    pub(super) nodes: Vec<Node>,
    pub(super) network: Network,
    pub(super) producers: Vec<(GroupId, Producer)>,
    pub(super) committers: Vec<Committer>,
    pub(super) members: Vec<Member>,
    /// How many members there were.
    pub(super) joined: usize,
    pub(super) workers: Option<Workers>,
    pub(super) tasks: Option<Tasks>,
    pub(super) accounts: BTreeMap<GroupId, Account>,
    pub(super) operator: Operator,
    /// When the metadata's leader was last asked for a change.
    pub(super) asked: u32,
    /// Checksums of the image after entries of the metadata.
    pub(super) images: BTreeMap<u64, u64>,
    /// The newest epoch in which a coordinator was loaded, and how many were.
    pub(super) loaded: (i32, u64),
    pub(super) piped: Option<Piped>,
    pub(super) summary: Summary,
    pub(super) trace: DefaultHasher,
    pub(super) now: u32,
    /// Nothing goes wrong: after the last fault, and mostly before the first one.
    pub(super) healed: bool,
}

/// Prints a line of the trace, where somebody reads it.
macro_rules! tell {
    ($world:expr, $($what:tt)*) => {
        if $world.options.tells {
            eprintln!("{:>6} {}", $world.now, format_args!($($what)*));
        }
    };
}
pub(super) use tell;

impl World {
    pub(super) fn new(seed: u64, options: Options) -> World {
        let mut random = Random::new(seed);
        let nodes = 3 + random.below(5);
        let founders = if nodes >= 5 && random.per_mille(300) { 5 } else { 3 };
        let piped = options.piped.then(|| Piped::new(if seed.is_multiple_of(2) { "FINAL" } else { "CHANGES" }));
        let producer = |(number, group): (usize, GroupId)| {
            let keys = if is_keyed(group) || options.piped { 5 } else { 0 };
            let producer = Producer::new(number, options.batches, keys, 840);
            (group, if options.piped { producer.disordered(pipeline::DISORDER_MS) } else { producer })
        };
        let written: Vec<GroupId> = if options.piped { Piped::sources().collect() } else { WRITTEN.to_vec() };
        let committers = if options.piped { 0 } else { 3 };
        let has = |clients| !options.piped && options.clients == clients;
        let members = if has(Clients::Readers) { 3 } else { 0 };
        let mut world = World {
            options,
            random,
            nodes: Vec::new(),
            network: Network::default(),
            producers: written.into_iter().enumerate().map(producer).collect(),
            members: (0..members).map(Member::new).collect(),
            joined: members,
            workers: has(Clients::Workers).then(|| Workers::new(seed)),
            tasks: has(Clients::Tasks).then(|| Tasks::new(seed)),
            committers: (0..committers).map(|number| Committer::new(number, options.batches / 4 + 1)).collect(),
            accounts: BTreeMap::new(),
            operator: Operator::default(),
            asked: 0,
            images: BTreeMap::new(),
            loaded: (0, 0),
            piped,
            summary: Summary { nodes: nodes as u64, ..Summary::default() },
            trace: DefaultHasher::new(),
            now: 0,
            healed: false,
        };
        let replicas = |count: usize| (1..=count).map(|id| Replica { id: id as u64, node_id: id as i32 }).collect();
        let met = Partition::placed(replicas(founders));
        for at in 0..nodes {
            world.add_node(met.clone());
            if at < founders {
                let disk = world.new_disk();
                // Only the founder of a cluster knows that its empty disk is its first.
                let (harm, is_marked) = ((at > 0).then_some(Harm::DataLost), at > 0);
                let held = Held { harm, is_marked, ..Held::new(at as u64 + 1, disk) };
                world.nodes[at].held.insert(GroupId::METADATA, held);
            }
        }
        world
    }

    pub(super) fn add_node(&mut self, met: Partition) {
        let (id, speed) = (self.nodes.len() as i32 + 1, 500 + self.random.below(500));
        let skew_ms = self.random.below(100_000) as i64;
        self.nodes.push(Node::new(id, met, speed, skew_ms));
    }

    pub(super) fn new_disk(&mut self) -> Box<dyn disk::Disk> {
        let seed = self.random.next();
        disk::make(self.options.stored, seed, self.options.plant)
    }

    /// One world from beginning to end; an error says which promise was broken.
    pub(super) fn run(mut self) -> Result<Summary, String> {
        for at in 0..self.nodes.len() {
            if !self.nodes[at].held.is_empty() {
                self.start(at)?;
            }
        }
        // Most worlds have something to lose when the first fault comes.
        if self.random.per_mille(800) {
            self.found()?;
        }
        let until = self.now + self.options.steps;
        while self.now < until {
            self.step()?;
        }
        self.heal()?;
        while !(self.now.is_multiple_of(64) && self.is_settled()) {
            if self.now > until + PATIENCE {
                return Err(self.stuck());
            }
            self.step()?;
        }
        self.finish()
    }

    /// Without faults until there are all topics.
    fn found(&mut self) -> Result<(), String> {
        self.healed = true;
        while self.lacks_topics() && self.now < PATIENCE {
            self.step()?;
        }
        self.healed = false;
        Ok(())
    }

    pub(super) fn topics(&self) -> &'static [(&'static str, Uuid, usize)] {
        if self.options.piped { &pipeline::TOPICS } else { &TOPICS }
    }

    pub(super) fn lacks_topics(&self) -> bool {
        self.topics().iter().any(|(_, id, _)| self.operator.image.1.topic_by_id(*id).is_none())
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        let at = self.random.below(self.nodes.len());
        let choice = self.random.below(1000);
        (at, choice).hash(&mut self.trace);
        let node = &self.nodes[at];
        if !node.up && !node.lost && !node.held.is_empty() && self.now >= node.not_before {
            return self.start(at);
        }
        // After the last fault, most clocks only wait for what is under way.
        if self.network.lossless && self.nodes[at].runs(self.now) && (60..170).contains(&choice) {
            return match choice {
                ..90 => self.write(at),
                90..120 => self.sync(at),
                _ => self.deliver(),
            };
        }
        match choice {
            300..620 => return self.deliver(),
            800..860 => return self.turns(Self::produce),
            860..876 if !self.options.piped => return self.turns(Self::commit),
            876..890 if !self.members.is_empty() => return self.turns(Self::beat),
            876..890 if !self.options.piped => return self.go_on(at),
            926..938 => return self.operate(),
            _ => {}
        }
        if self.nodes[at].runs(self.now) {
            if !self.nodes[at].reads.is_empty() && self.random.per_mille(if self.reads_slowly() { 5 } else { 300 }) {
                return self.come_back(at);
            }
            match choice {
                0..170 => return self.tick(at),
                170..300 => return self.write(at),
                620..760 => return self.sync(at),
                760..770 | 860..890 if self.options.piped => return self.pipe(at),
                760..770 => return self.coordinate(at),
                770..800 => return self.steer(at),
                890..905 => return self.checkpoint(at),
                905..915 => return self.trim(at),
                915..920 => return self.compact(at),
                920..926 => return self.notice(at),
                938..941 => return self.look(at),
                _ => {}
            }
        }
        if self.healed {
            // The turns of faults go to what has to end.
            return match self.nodes[at].runs(self.now) {
                _ if self.lacks_topics() => self.operate(),
                true if self.members.is_empty() && choice.is_multiple_of(2) => self.go_on(at),
                true => self.steer(at),
                false => Ok(()),
            };
        }
        if !self.random.per_mille(self.options.trouble) {
            return if self.nodes[at].runs(self.now) { self.go_on(at) } else { Ok(()) };
        }
        match choice {
            941..946 => self.unrest(at),
            946..952 => self.cut_off(at),
            972..980 | 993.. if self.options.operated => self.act(at),
            // Some bugs show only where nodes are lost often.
            952..957 if self.options.loses_nodes => self.lose(at),
            952..957 => self.crash(at, true),
            957..962 => self.crash(at, false),
            962..967 => {
                tell!(self, "node {} stands still", at + 1);
                self.nodes[at].not_before = self.now + self.random.below(400) as u32;
                Ok(())
            }
            967..980 => self.lose(at),
            980..985 => self.fill(at),
            985.. => {
                self.network.heal();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// A client's turn. After the last fault only they have to end, so each gets more of them.
    fn turns(&mut self, turn: fn(&mut Self) -> Result<(), String>) -> Result<(), String> {
        let count = if self.network.lossless { CLIENT_TURNS } else { 1 };
        (0..count).try_for_each(|_| turn(self))
    }

    /// At times what is read for followers takes long to come, so that the leader may have followed another one meanwhile.
    pub(super) fn reads_slowly(&self) -> bool {
        !self.healed && self.now / 1500 % 2 == 1
    }

    /// A group of which a node holds a replica.
    pub(super) fn some_group(&mut self, at: usize) -> Option<GroupId> {
        let count = self.nodes[at].held.len();
        let place = self.random.below(count.max(1));
        self.nodes[at].held.keys().nth(place).copied()
    }

    /// No faults from here on.
    fn heal(&mut self) -> Result<(), String> {
        tell!(self, "no more faults");
        self.healed = true;
        self.network.heal();
        self.network.lossless = true;
        self.producers.iter_mut().for_each(|(_, producer)| producer.hurry());
        self.committers.iter_mut().for_each(Committer::hurry);
        for at in 0..self.nodes.len() {
            self.nodes[at].not_before = 0;
            self.nodes[at].full_until = 0;
            if !self.nodes[at].up && !self.nodes[at].lost && !self.nodes[at].held.is_empty() {
                self.start(at)?;
            }
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        let clients = self.producers.iter().all(|(_, producer)| producer.is_done())
            && self.committers.iter().all(Committer::is_done)
            && self.is_shared_out()
            && self.is_worked_off()
            && self.has_all_tasks();
        let Some(newest) = self.newest_image().filter(|_| clients) else { return false };
        let image = &self.nodes[newest].image;
        let placed = |group: GroupId, placed: &Partition| {
            let account = self.accounts.get(&group);
            placed.change.is_none()
                && placed.members().all(|replica| {
                    let node = &self.nodes[replica.node_id as usize - 1];
                    let whole = |held: &Held| {
                        held.replica.as_ref().is_some_and(|replica| !replica.is_recovering())
                            && held.replica_id == replica.id
                            && held.disk.is_idle()
                            && held.fetching.is_none()
                            && !held.disk.is_damaged()
                            && account.is_some_and(|account| {
                                account.ledger.is_caught_up() && account.is_in(&*held.disk, held.log_start)
                            })
                    };
                    let lost_voter = node.lost && group == GroupId::METADATA;
                    lost_voter || (node.caught_up && node.held.get(&group).is_some_and(whole))
                })
        };
        !self.lacks_topics()
            && image.version() == self.operator.image.1.version()
            && self.operator.draining.is_none()
            && self.is_piped()
            && self.nodes.iter().all(|node| node.lost || (node.caught_up && node.image.version() == image.version()))
            && self.nodes[newest].placement(GroupId::METADATA).is_some_and(|decided| placed(GroupId::METADATA, decided))
            && image.topics().all(|topic| {
                let group = |partition| GroupId { topic_id: topic.id, partition };
                (0..).zip(&topic.partitions).all(|(index, decided)| placed(group(index), decided))
            })
    }

    fn stuck(&self) -> String {
        let mut told = format!("nothing goes on: {} packets under way", self.network.len());
        for node in self.nodes.iter().filter(|node| !node.lost) {
            told += &format!(
                "\nnode {} up {} caught up {} image {}",
                node.id,
                node.up,
                node.caught_up,
                node.image.version()
            );
            for (group, held) in &node.held {
                let account = self.accounts.get(group);
                told += &format!(
                    "\n  {group:?} {:?} placed {:?} start {} of {:?} idle {} whole {:?} fetching {}",
                    held.replica,
                    node.placement(*group),
                    held.log_start,
                    account.map(|account| account.trimmed),
                    held.disk.is_idle(),
                    account.map(|account| account.is_in(&*held.disk, held.log_start)),
                    held.fetching.is_some()
                );
                if let Some(task) = &held.task {
                    told += &format!("\n    stage: {} log from entry {}", task.describe(), held.begin.0);
                }
            }
        }
        told + &format!("\n{:?}\n{:?}\n{:?}", self.producers, self.committers, self.members)
            + &format!("\n{:?}\n{:?}", self.workers, self.tasks)
    }

    fn finish(mut self) -> Result<Summary, String> {
        for (group, account) in &self.accounts {
            account.ledger.settle().map_err(|broken| format!("{group:?}: {broken}"))?;
            for node in &self.nodes {
                let Some(held) = node.held.get(group) else { continue };
                let checked = account.check(&*held.disk, held.log_start, account.end(), is_keyed(*group));
                checked.map_err(|broken| format!("{group:?} at the end, on node {}: {broken}", node.id))?;
                self.summary.cuts += held.disk.cuts();
            }
            self.summary.batches += account.ledger.batches() as u64;
        }
        self.check_pipeline()?;
        self.check_workers()?;
        self.summary.repeats = self.producers.iter().map(|(_, producer)| producer.repeats).sum();
        self.summary.steps = self.now.into();
        self.summary.trace = self.trace.finish();
        Ok(self.summary)
    }
}
