//! One sequence of operator actions: a cluster under load, the faults around each action, and the
//! final verification.

use std::fs::File;
use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};

use leat_protocol::ErrorCode;
use leat_tests::operator::Action;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::losses::Losses;
use crate::cluster::history::Load;
use crate::harness::{Cluster, now_ms, wait_until};
use crate::operator::admin::{self, RECOVERING_REPLICAS_METRIC};
use crate::operator::files;
use crate::operator::topic::Topic;

const ACTIONS_PER_SEQUENCE: usize = 6;
const TOPICS: [&str; 2] = ["left", "right"];

/// The interval between two records of a topic.
const RECORD_INTERVAL: Duration = Duration::from_millis(25);

/// A seeded SplitMix64 random number generator.
#[derive(Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn shuffled(&mut self, nodes: &[usize]) -> Vec<usize> {
        let mut nodes = nodes.to_vec();
        (1..nodes.len()).for_each(|index| nodes.swap(index, self.below(index + 1)));
        nodes
    }
}

/// A topic under load.
pub(super) struct Workload {
    pub(super) topic: Topic,
    pub(super) losses: Losses,
    load: Load,
}

pub(super) struct Sequence {
    seed: u64,
    pub(super) random: Random,
    pub(super) cluster: Cluster,
    /// The brokers that are registered.
    pub(super) registered_nodes: Vec<usize>,
    pub(super) metadata_losses: Losses,
    pub(super) workloads: Vec<Workload>,
    step_log: File,
    runtime: Runtime,
}

impl Sequence {
    pub(super) fn start(seed: u64, directory: TempDir) -> Sequence {
        let mut random = Random(seed);
        let registered_nodes: Vec<usize> = (1..=3 + random.below(3)).collect();
        let step_log = File::create(directory.path().join("steps.log")).expect("a file");
        let cluster = Cluster::of(directory, registered_nodes.len(), &["auto.leader.rebalance.enable=true"]);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let metadata_losses = Losses::new(&registered_nodes);
        Sequence { seed, random, cluster, registered_nodes, metadata_losses, workloads: Vec::new(), step_log, runtime }
    }

    pub(super) fn run(mut self) {
        let started = Instant::now();
        let actions: Vec<Action> = (0..leat_tests::tier::pick(2, ACTIONS_PER_SEQUENCE))
            .map(|_| Action::draw(|bound| self.random.below(bound)))
            .collect();
        self.log_step(&format!("{} brokers, {actions:?}", self.registered_nodes.len()));
        self.prepare();
        let mut skipped = 0;
        for (step, &action) in (1..).zip(&actions) {
            // Reseed, because how many random numbers a step draws depends on timing, which must
            // not affect later steps.
            self.random = Random(self.seed ^ (step << 48));
            self.before_action();
            self.refresh_losses();
            if !self.perform(action) {
                self.log_step(&format!("{action:?} is skipped"));
                skipped += 1;
            }
            self.after_action();
        }
        self.start_all();
        let records: usize = (0..TOPICS.len()).map(|_| self.verify(0)).sum();
        self.cluster.assert_none_exited();
        let (seed, elapsed) = (self.seed, started.elapsed());
        eprintln!("seed {seed} passed in {elapsed:.0?}: {actions:?}, {skipped} skipped, {records} records");
    }

    /// Starts the cluster and the load, and backs every broker up, so that any restore has
    /// something to restore.
    fn prepare(&mut self) {
        self.start_all();
        for name in TOPICS {
            self.create_workload(name);
        }
        for workload in &self.workloads {
            wait_until("the first records are acknowledged", || workload.load.completed() > 0);
        }
        self.cluster.kill_nodes(&self.registered_nodes);
        self.registered_nodes.iter().for_each(|&node| files::back_up(&self.cluster, node));
        self.start_all();
    }

    /// Logs a step with the UTC time of day, as in the brokers' logs.
    pub(super) fn log_step(&mut self, step: &str) {
        let ms = now_ms() % 86_400_000;
        let time = format!("{:02}:{:02}:{:02}.{:03}", ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, ms % 1000);
        writeln!(self.step_log, "{time} {step}").expect("a line");
    }

    pub(super) fn create_workload(&mut self, name: &str) {
        let mut replicas = self.random.shuffled(&self.registered_nodes);
        replicas.truncate(if self.random.one_in(5) { 2 } else { 3 });
        self.log_step(&format!("create {name} on {replicas:?}"));
        let success_codes = [ErrorCode::NONE, ErrorCode::TOPIC_ALREADY_EXISTS];
        wait_until("the topic is created", || {
            success_codes.contains(&admin::create(&self.cluster, name, 1, &replicas))
        });
        let topic = Topic::existing(name);
        topic.wait_for_replicas(&self.cluster, &replicas);
        let load =
            self.runtime.block_on(Load::start_with_interval(&self.cluster.bootstrap(), name, 0, RECORD_INTERVAL));
        self.workloads.push(Workload { topic, losses: Losses::new(&replicas), load });
    }

    /// Stops a workload while all brokers run. The history checker verifies what its clients saw,
    /// and all replicas must serve that log. Returns the number of records.
    pub(super) fn verify(&mut self, index: usize) -> usize {
        let Workload { mut topic, load, .. } = self.workloads.remove(index);
        self.log_step(&format!("verify {}", topic.name));
        let completed_before = load.completed();
        wait_until(&format!("{} acknowledges records again", topic.name), || {
            self.cluster.assert_none_exited();
            load.completed() > completed_before
        });
        let report = self.runtime.block_on(load.finish(&self.cluster.bootstrap()));
        let offsets = report.delivery_results.iter().map(|record| record.as_ref().expect("an acknowledgement").offset);
        topic.acknowledged = offsets.enumerate().map(|(number, offset)| (offset, number.to_string())).collect();
        topic.verify(&self.cluster).len()
    }

    /// Sometimes stops a broker, so that it lags behind the others when the action runs.
    fn before_action(&mut self) {
        if self.random.one_in(2) {
            self.stop_random_broker();
        }
        self.sleep_randomly(200, 500);
    }

    fn after_action(&mut self) {
        // Stopped brokers return just as another one stops, which may be the only one with the
        // newest records.
        let down: Vec<usize> =
            self.registered_nodes.iter().copied().filter(|&node| !self.cluster.is_running(node)).collect();
        if self.random.one_in(2) {
            self.stop_random_broker();
        }
        for node in self.random.shuffled(&down) {
            if !self.random.one_in(5) {
                self.launch(node);
            }
        }
        self.sleep_randomly(0, 900);
        if !self.random.one_in(3) {
            self.launch_all();
            self.sleep_randomly(300, 900);
        }
    }

    fn sleep_randomly(&mut self, min_ms: usize, max_ms: usize) {
        thread::sleep(Duration::from_millis((min_ms + self.random.below(max_ms - min_ms)) as u64));
        self.cluster.assert_none_exited();
    }

    pub(super) fn stop_random_broker(&mut self) {
        let node = self.random.shuffled(&self.registered_nodes)[0];
        self.stop(node);
    }

    /// Stops a broker if it runs, by SIGKILL or SIGTERM.
    pub(super) fn stop(&mut self, node: usize) {
        self.cluster.assert_none_exited();
        if self.random.one_in(3) && self.cluster.serving_nodes().contains(&node) {
            self.log_step(&format!("terminate {node}"));
            self.cluster.terminate(node);
        } else if self.cluster.is_running(node) {
            self.log_step(&format!("kill {node}"));
            self.cluster.kill(node);
        }
    }

    fn launch(&mut self, node: usize) {
        if !self.cluster.is_running(node) {
            self.log_step(&format!("start {node}"));
            self.cluster.launch(node);
        }
    }

    fn launch_all(&mut self) {
        self.registered_nodes.clone().into_iter().for_each(|node| self.launch(node));
    }

    pub(super) fn start_all(&mut self) {
        self.launch_all();
        self.cluster.wait_until_serving();
        self.refresh_losses();
    }

    /// Starts the brokers that are down only if the metadata cannot be changed without them.
    pub(super) fn ensure_metadata_quorum(&mut self) {
        if !self.metadata_losses.has_intact_majority(&self.cluster.serving_nodes()) {
            self.start_all();
        }
    }

    /// Learns which reassignments have ended and which replicas have recovered.
    pub(super) fn refresh_losses(&mut self) {
        let (cluster, serving) = (&self.cluster, self.cluster.serving_nodes());
        let has_recovered =
            |node: usize| admin::metric(cluster, node, RECOVERING_REPLICAS_METRIC).is_none_or(|count| count == 0.0);
        self.metadata_losses.lost_nodes.retain(|&node| !serving.contains(&node) || !has_recovered(node));
        // Without a majority, the brokers' views may be stale.
        if !self.metadata_losses.has_intact_majority(&serving) {
            return;
        }
        if let Some(voters) = admin::metadata_voters(cluster) {
            self.metadata_losses.set_voters(voters);
        }
        for Workload { topic, losses, .. } in &mut self.workloads {
            if let Some(replicas) = topic.agreed_replicas(cluster) {
                losses.set_voters(replicas);
            }
            // The metric counts only open replicas, and one that serves reads is open.
            let is_open = |node: usize| serving.contains(&node) && topic.high_watermark(cluster, node).is_some();
            let is_lost = |node: &usize| losses.may_have_replica_on(*node) && !(is_open(*node) && has_recovered(*node));
            losses.lost_nodes = losses.lost_nodes.iter().copied().filter(is_lost).collect();
        }
    }
}
