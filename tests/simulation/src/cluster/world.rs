//! The scheduler: picks which node or client runs next, and which faults occur.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use leat_metadata::{Partition, Replica};
use leat_protocol::Uuid;
use leat_storage::GroupId;
use leat_tests::operator::Action;

use super::super::client::Producer;
use super::super::disk;
use super::super::random::Random;
use super::InjectedBug;
use super::coordinator::Committer;
use super::group_history::GroupHistory;
use super::members::Member;
use super::network::Network;
use super::node::{HostedReplica, Node};
use super::operator::{DataFault, Operator};
use super::pipeline::{self, SimPipeline};
use super::summary::Summary;
use super::tasks::Tasks;
use super::workers::Workers;

/// Topic ids. Each topic has a different workload.
pub(super) const EVENTS: Uuid = Uuid::from_u128(1);
pub(super) const TABLE: Uuid = Uuid::from_u128(2);
pub(super) const OFFSETS: Uuid = Uuid::from_u128(3);

pub(super) const COORDINATOR_PARTITION: GroupId = GroupId { topic_id: OFFSETS, partition: 0 };

/// The name, id and partition count of each topic.
const TOPICS: [(&str, Uuid, usize); 3] = [("events", EVENTS, 2), ("table", TABLE, 1), ("offsets", OFFSETS, 1)];

/// Partitions that producers write to.
const PRODUCED_PARTITIONS: [GroupId; 3] = [
    GroupId { topic_id: EVENTS, partition: 0 },
    GroupId { topic_id: EVENTS, partition: 1 },
    GroupId { topic_id: TABLE, partition: 0 },
];

/// Steps after the last fault within which all pending work must finish.
const SETTLE_TIMEOUT_STEPS: u32 = 400_000;

/// Steps that clients run each time they are scheduled, after the last fault.
const CLIENT_STEPS: usize = 6;

/// Whether the group's log is compacted.
pub(super) fn is_compacted_group(group: GroupId) -> bool {
    group.topic_id == TABLE || group.topic_id == OFFSETS
}

/// The kind of group members to simulate if no pipeline runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clients {
    /// Members of a consumer group.
    Consumers,
    /// Members of a share group.
    ShareConsumers,
    /// Instances of a Kafka Streams application.
    Streams,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    /// Number of steps with faults. Afterwards all faults are cleared and pending work must finish.
    pub(super) steps: u32,
    /// The probability, per mille, that a scheduled fault occurs.
    pub(super) fault_rate: usize,
    /// Batches per producer.
    pub(super) batches_per_producer: u32,
    pub(super) bug: Option<InjectedBug>,
    /// Use real files instead of the disk model.
    pub(super) real_files: bool,
    /// Run a pipeline on the partitions.
    pub(super) with_pipeline: bool,
    /// The pipeline is a graph.
    pub(super) with_graph: bool,
    pub(super) clients: Clients,
    /// Simulate an operator too.
    pub(super) with_operator: bool,
    /// The operator takes only this action, and backups.
    pub(super) preferred_action: Option<Action>,
    /// Nodes are lost permanently instead of losing power, and the operator waits for the first
    /// loss.
    pub(super) loses_nodes: bool,
    /// Once the cluster has settled, cut links and require progress before they are restored.
    pub(super) checks_progress: bool,
    /// Print the trace.
    pub(super) verbose: bool,
}

impl Default for Options {
    fn default() -> Self {
        let (bug, clients, verbose) = (None, Clients::Consumers, false);
        Self {
            steps: 12_000,
            fault_rate: 300,
            batches_per_producer: 25,
            bug,
            real_files: false,
            with_pipeline: false,
            with_graph: false,
            with_operator: false,
            preferred_action: None,
            loses_nodes: false,
            checks_progress: false,
            clients,
            verbose,
        }
    }
}

pub(super) struct World {
    pub(super) options: Options,
    pub(super) random: Random,
    /// Indexed by node id minus one.
    pub(super) nodes: Vec<Node>,
    pub(super) network: Network,
    pub(super) producers: Vec<(GroupId, Producer)>,
    pub(super) committers: Vec<Committer>,
    pub(super) members: Vec<Member>,
    /// Number of members created so far.
    pub(super) members_created: usize,
    pub(super) workers: Option<Workers>,
    pub(super) tasks: Option<Tasks>,
    pub(super) histories: BTreeMap<GroupId, GroupHistory>,
    pub(super) operator: Operator,
    /// The step of the last proposed metadata change.
    pub(super) last_proposal_step: u32,
    /// Checksums of the image, by metadata entry index.
    pub(super) image_checksums: BTreeMap<u64, u64>,
    /// The newest epoch in which a coordinator was loaded, and the number of loads.
    pub(super) coordinator_epoch_and_loads: (i32, u64),
    pub(super) pipeline: Option<SimPipeline>,
    pub(super) summary: Summary,
    pub(super) trace: DefaultHasher,
    pub(super) now: u32,
    /// Set after the last fault and, in most runs, before the first one.
    pub(super) faults_disabled: bool,
}

/// Prints a line of the trace, if tracing is enabled.
macro_rules! trace {
    ($world:expr, $($what:tt)*) => {
        if $world.options.verbose {
            eprintln!("{:>6} {}", $world.now, format_args!($($what)*));
        }
    };
}
pub(super) use trace;

impl World {
    pub(super) fn new(seed: u64, options: Options) -> World {
        let mut random = Random::new(seed);
        let node_count = 3 + random.below(5);
        let initial_voters = if node_count >= 5 && random.per_mille(300) { 5 } else { 3 };
        let pipeline = options.with_pipeline.then(|| match options.with_graph {
            true => SimPipeline::graph(),
            false => SimPipeline::windows(if seed.is_multiple_of(2) { "FINAL" } else { "CHANGES" }),
        });
        let producer = |(number, group): (usize, GroupId)| {
            let key_count = if is_compacted_group(group) || options.with_pipeline { 5 } else { 0 };
            let producer = Producer::new(number, options.batches_per_producer, key_count, 840);
            (
                group,
                if options.with_pipeline {
                    producer.with_out_of_orderness(pipeline::OUT_OF_ORDERNESS_MS)
                } else {
                    producer
                },
            )
        };
        let produced_partitions: Vec<GroupId> =
            pipeline.as_ref().map_or_else(|| PRODUCED_PARTITIONS.to_vec(), SimPipeline::sources);
        let committers = if options.with_pipeline { 0 } else { 3 };
        let uses_clients = |clients| !options.with_pipeline && options.clients == clients;
        let members = if uses_clients(Clients::Consumers) { 3 } else { 0 };
        let mut world = World {
            options,
            random,
            nodes: Vec::new(),
            network: Network::default(),
            producers: produced_partitions.into_iter().enumerate().map(producer).collect(),
            members: (0..members).map(Member::new).collect(),
            members_created: members,
            workers: uses_clients(Clients::ShareConsumers).then(|| Workers::new(seed)),
            tasks: uses_clients(Clients::Streams).then(|| Tasks::new(seed)),
            committers: (0..committers)
                .map(|number| Committer::new(number, options.batches_per_producer / 4 + 1))
                .collect(),
            histories: BTreeMap::new(),
            operator: Operator::default(),
            last_proposal_step: 0,
            image_checksums: BTreeMap::new(),
            coordinator_epoch_and_loads: (0, 0),
            pipeline,
            summary: Summary { nodes: node_count as u64, ..Summary::default() },
            trace: DefaultHasher::new(),
            now: 0,
            faults_disabled: false,
        };
        let replicas = |count: usize| (1..=count).map(|id| Replica { id: id as u64, node_id: id as i32 }).collect();
        let bootstrap_placement = Partition::new(replicas(initial_voters));
        for node_index in 0..node_count {
            world.add_node(bootstrap_placement.clone());
            if node_index < initial_voters {
                let disk = world.new_disk();
                // Only the node that bootstraps the cluster knows that its empty disk is new and
                // not wiped.
                let (data_fault, is_fault_detected) = ((node_index > 0).then_some(DataFault::DataLost), node_index > 0);
                let hosted =
                    HostedReplica { data_fault, is_fault_detected, ..HostedReplica::new(node_index as u64 + 1, disk) };
                world.nodes[node_index].replicas.insert(GroupId::METADATA, hosted);
            }
        }
        world
    }

    pub(super) fn add_node(&mut self, bootstrap_placement: Partition) {
        let (id, clock_rate) = (self.nodes.len() as i32 + 1, 500 + self.random.below(500));
        let skew_ms = self.random.below(100_000) as i64;
        self.nodes.push(Node::new(id, bootstrap_placement, clock_rate, skew_ms));
    }

    pub(super) fn new_disk(&mut self) -> Box<dyn disk::Disk> {
        let seed = self.random.next();
        disk::create(self.options.real_files, seed, self.options.bug)
    }

    /// Runs the simulation to its end. An error describes the violated invariant.
    pub(super) fn run(mut self) -> Result<Summary, String> {
        for node_index in 0..self.nodes.len() {
            if !self.nodes[node_index].replicas.is_empty() {
                self.start_node(node_index)?;
            }
        }
        // Most runs create their topics first, so that the first fault has state to destroy.
        if self.random.per_mille(800) {
            self.bootstrap()?;
        }
        let fault_end_step = self.now + self.options.steps;
        while self.now < fault_end_step {
            self.step()?;
        }
        self.settle()?;
        if self.options.checks_progress {
            self.check_progress()?;
            self.settle()?;
        }
        self.finish()
    }

    /// Ends all faults, and runs until all pending work has finished.
    fn settle(&mut self) -> Result<(), String> {
        let fault_end_step = self.now;
        self.stop_faults()?;
        while !(self.now.is_multiple_of(64) && self.is_settled()) {
            if self.now > fault_end_step + SETTLE_TIMEOUT_STEPS {
                return Err(self.stall_report());
            }
            self.step()?;
        }
        Ok(())
    }

    /// Runs without faults until all topics exist.
    fn bootstrap(&mut self) -> Result<(), String> {
        self.faults_disabled = true;
        while self.is_missing_topics() && self.now < SETTLE_TIMEOUT_STEPS {
            self.step()?;
        }
        self.faults_disabled = false;
        Ok(())
    }

    pub(super) fn topics(&self) -> &'static [(&'static str, Uuid, usize)] {
        match (self.options.with_pipeline, self.options.with_graph) {
            (true, true) => &pipeline::GRAPH_TOPICS,
            (true, false) => &pipeline::TOPICS,
            (false, _) => &TOPICS,
        }
    }

    pub(super) fn is_missing_topics(&self) -> bool {
        self.topics().iter().any(|(_, id, _)| self.operator.newest_image.1.topic_by_id(*id).is_none())
    }

    pub(super) fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        let node_index = self.random.below(self.nodes.len());
        let choice = self.random.below(1000);
        (node_index, choice).hash(&mut self.trace);
        let node = &self.nodes[node_index];
        if !node.is_up && !node.is_lost && !node.replicas.is_empty() && self.now >= node.resume_step {
            return self.start_node(node_index);
        }
        // After the last fault, a clock tick would mostly just wait for pending work, so most ticks
        // are replaced by that work.
        if self.network.is_lossless && self.nodes[node_index].is_running(self.now) && (60..170).contains(&choice) {
            return match choice {
                ..90 => self.execute_disk_writes(node_index),
                90..120 => self.sync_disks(node_index),
                _ => self.deliver_packets(),
            };
        }
        match choice {
            300..620 => return self.deliver_packets(),
            800..860 => return self.run_client_steps(Self::produce),
            860..876 if !self.options.with_pipeline => return self.run_client_steps(Self::commit),
            876..890 if !self.members.is_empty() => return self.run_client_steps(Self::heartbeat),
            876..890 if !self.options.with_pipeline => return self.run_clients(node_index),
            926..938 => return self.propose_admin_changes(),
            _ => {}
        }
        if self.nodes[node_index].is_running(self.now) {
            if !self.nodes[node_index].pending_reads.is_empty()
                && self.random.per_mille(if self.are_follower_reads_slow() { 5 } else { 300 })
            {
                return self.complete_read(node_index);
            }
            match choice {
                0..170 => return self.tick(node_index),
                170..300 => return self.execute_disk_writes(node_index),
                620..760 => return self.sync_disks(node_index),
                760..770 | 860..890 if self.options.with_pipeline => return self.run_stages(node_index),
                760..770 => return self.drive_coordinator(node_index),
                770..800 => return self.reconfigure(node_index),
                890..905 => return self.checkpoint_random_group(node_index),
                905..915 => return self.propose_trims(node_index),
                915..920 => return self.compact(node_index),
                920..926 => return self.detect_failures(node_index),
                938..941 => return self.check_leader_read(node_index),
                _ => {}
            }
        }
        if self.faults_disabled {
            // Steps that would inject faults advance pending work instead.
            return match self.nodes[node_index].is_running(self.now) {
                _ if self.is_missing_topics() => self.propose_admin_changes(),
                true if self.members.is_empty() && choice.is_multiple_of(2) => self.run_clients(node_index),
                true => self.reconfigure(node_index),
                false => Ok(()),
            };
        }
        if !self.random.per_mille(self.options.fault_rate) {
            return if self.nodes[node_index].is_running(self.now) { self.run_clients(node_index) } else { Ok(()) };
        }
        match choice {
            941..946 => self.disrupt_leadership(node_index),
            946..952 => self.isolate(node_index),
            972..980 | 993.. if self.options.with_operator => self.run_operator_action(node_index),
            // Some bugs appear only if nodes are lost often.
            952..957 if self.options.loses_nodes => self.lose_node(node_index),
            952..957 => self.crash(node_index, true),
            957..962 => self.crash(node_index, false),
            962..967 => {
                trace!(self, "node {} pauses", node_index + 1);
                self.nodes[node_index].resume_step = self.now + self.random.below(400) as u32;
                Ok(())
            }
            967..980 => self.lose_node(node_index),
            980..985 => self.fill_disks(node_index),
            985.. => {
                self.network.heal();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Runs a client step. After the last fault only the clients have to finish, so they run
    /// several steps.
    fn run_client_steps(&mut self, step: fn(&mut Self) -> Result<(), String>) -> Result<(), String> {
        let count = if self.network.is_lossless { CLIENT_STEPS } else { 1 };
        (0..count).try_for_each(|_| step(self))
    }

    /// Whether a leader's log reads for its followers are slow in this phase of the run, so that it
    /// may lose and regain leadership before a read completes.
    pub(super) fn are_follower_reads_slow(&self) -> bool {
        !self.faults_disabled && self.now / 1500 % 2 == 1
    }

    /// Picks a random group of which the node hosts a replica.
    pub(super) fn random_group(&mut self, node_index: usize) -> Option<GroupId> {
        let count = self.nodes[node_index].replicas.len();
        let position = self.random.below(count.max(1));
        self.nodes[node_index].replicas.keys().nth(position).copied()
    }

    /// Clears all faults and injects no more.
    fn stop_faults(&mut self) -> Result<(), String> {
        trace!(self, "no more faults");
        self.faults_disabled = true;
        self.network.heal();
        self.network.is_lossless = true;
        self.producers.iter_mut().for_each(|(_, producer)| producer.wind_down());
        self.committers.iter_mut().for_each(Committer::wind_down);
        for node_index in 0..self.nodes.len() {
            self.nodes[node_index].resume_step = 0;
            self.nodes[node_index].full_until_step = 0;
            if !self.nodes[node_index].is_up
                && !self.nodes[node_index].is_lost
                && !self.nodes[node_index].replicas.is_empty()
            {
                self.start_node(node_index)?;
            }
        }
        Ok(())
    }

    fn is_settled(&self) -> bool {
        let are_clients_done = self.producers.iter().all(|(_, producer)| producer.is_done())
            && self.committers.iter().all(Committer::is_done)
            && self.is_group_stable()
            && self.is_share_group_done()
            && self.are_all_tasks_running();
        let Some(newest) = self.node_with_newest_image().filter(|_| are_clients_done) else { return false };
        let image = &self.nodes[newest].image;
        let placed = |group: GroupId, placed: &Partition| {
            let history = self.histories.get(&group);
            placed.reassignment.is_none()
                && placed.members().all(|replica| {
                    let node = &self.nodes[replica.node_id as usize - 1];
                    let is_intact = |hosted: &HostedReplica| {
                        hosted.replica.as_ref().is_some_and(|replica| !replica.is_recovering())
                            && hosted.replica_id == replica.id
                            && hosted.disk.is_idle()
                            && hosted.incoming_snapshot.is_none()
                            && !hosted.disk.is_corrupt()
                            && history.is_some_and(|history| {
                                history.ledger.is_caught_up()
                                    && history.is_contained_in(&*hosted.disk, hosted.log_start)
                            })
                    };
                    let lost_voter = node.is_lost && group == GroupId::METADATA;
                    lost_voter || (node.is_caught_up && node.replicas.get(&group).is_some_and(is_intact))
                })
        };
        !self.is_missing_topics()
            && image.version() == self.operator.newest_image.1.version()
            && self.operator.decommissioning.is_none()
            && image.inactive_brokers().next().is_none()
            && self.is_pipeline_done()
            && self
                .nodes
                .iter()
                .all(|node| node.is_lost || (node.is_caught_up && node.image.version() == image.version()))
            && self.nodes[newest]
                .placement(GroupId::METADATA)
                .is_some_and(|assignment| placed(GroupId::METADATA, assignment))
            && image.topics().all(|topic| {
                let group = |partition| GroupId { topic_id: topic.id, partition };
                (0..).zip(&topic.partitions).all(|(index, assignment)| placed(group(index), assignment))
            })
            && self.is_balanced()
    }

    pub(super) fn stall_report(&self) -> String {
        let mut report = format!("no progress: {} packets in flight", self.network.len());
        for node in self.nodes.iter().filter(|node| !node.is_lost) {
            report += &format!(
                "\nnode {} up {} caught up {} image {}",
                node.id,
                node.is_up,
                node.is_caught_up,
                node.image.version()
            );
            for (group, hosted) in &node.replicas {
                let history = self.histories.get(group);
                report += &format!(
                    "\n  {group:?} {:?} placement {:?} start {} of {:?} idle {} complete {:?} fetching {}",
                    hosted.replica,
                    node.placement(*group),
                    hosted.log_start,
                    history.map(|history| history.max_trim_offset),
                    hosted.disk.is_idle(),
                    history.map(|history| history.is_contained_in(&*hosted.disk, hosted.log_start)),
                    hosted.incoming_snapshot.is_some()
                );
                if let Some(task) = &hosted.stage_task {
                    report += &format!("\n    stage: {} log from entry {}", task.describe(), hosted.last_log_start.0);
                }
            }
        }
        report
            + &format!("\n{:?}\n{:?}\n{:?}", self.producers, self.committers, self.members)
            + &format!("\n{:?}\n{:?}", self.workers, self.tasks)
    }

    fn finish(mut self) -> Result<Summary, String> {
        for (group, history) in &self.histories {
            history.ledger.verify().map_err(|violation| format!("{group:?}: {violation}"))?;
            for node in &self.nodes {
                let Some(hosted) = node.replicas.get(group) else { continue };
                let checked = history.check_consumer_read(
                    &*hosted.disk,
                    hosted.log_start,
                    history.end_offset(),
                    is_compacted_group(*group),
                );
                checked.map_err(|violation| format!("{group:?} at the end, on node {}: {violation}", node.id))?;
                self.summary.truncations += hosted.disk.truncations();
            }
            self.summary.committed_batches += history.ledger.committed_batch_count() as u64;
        }
        self.check_pipeline()?;
        self.check_share_group()?;
        self.summary.producer_retries = self.producers.iter().map(|(_, producer)| producer.retries).sum();
        self.summary.steps = self.now.into();
        self.summary.trace_hash = self.trace.finish();
        Ok(self.summary)
    }
}
