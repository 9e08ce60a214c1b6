//! Brokers are repeatedly killed or lose power while at least a thousand records are in flight.
//! `leat_tests` checks the history that their clients observed.
//!
//! `LEAT_TEST_KILLS=10000` (or `just kills 10000`) kills a single node that many times, one of
//! three nodes a tenth as often, and cuts the power a hundredth as often.

mod writer;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, thread};

use leat_client::{Admin, NewTopic, TopicPartition};
use leat_tests::{Event, History, Isolation, Outcome, Start};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use self::writer::{RECORDS_PER_BATCH, Writer};
use crate::cluster::history::{consume_until_stopped, read, to_history_records};
use crate::harness::{Cluster, random, skip_unless_leat, wait_until};

/// Rounds per history. Each history uses a new topic, so that memory and disk usage stay bounded.
const ROUNDS_PER_HISTORY: usize = 100;
const IN_FLIGHT_RECORDS_MIN: usize = 1_000;
/// Small segments and checkpoint intervals, so that kills also hit segment rolls and checkpoint
/// writes.
const BROKER_OVERRIDES: [&str; 2] = ["log.segment.bytes=1048576", "leat.checkpoint.interval.bytes=300000"];

fn kills(divisor: usize, default: usize) -> usize {
    env::var("LEAT_TEST_KILLS").map_or(default, |kills| kills.parse::<usize>().expect("a number of kills") / divisor)
}

/// The producers and consumers of one topic, which run throughout a history.
struct Load {
    topic: String,
    writers: Vec<Writer>,
    full_speed: Arc<AtomicBool>,
    stop: Arc<AtomicBool>,
    consumers: Vec<JoinHandle<Vec<(i64, usize)>>>,
    history: History,
}

impl Load {
    fn start(runtime: &Runtime, cluster: &Cluster, topic: &str, partitions: i32) -> Self {
        let bootstrap = cluster.bootstrap();
        let brokers: Vec<_> = bootstrap.split(',').map(|address| address.parse().expect("an address")).collect();
        let (full_speed, stop) = <(Arc<AtomicBool>, Arc<AtomicBool>)>::default();
        let consumer = |partition| {
            let partition = TopicPartition::new(topic, partition);
            runtime.spawn(consume_until_stopped(bootstrap.clone(), partition, stop.clone()))
        };
        let consumers = (0..partitions).map(consumer).collect();
        let writer = |partition| Writer::start(brokers.clone(), topic, partition, full_speed.clone());
        let writers = (0..partitions).map(writer).collect();
        Self { topic: topic.to_owned(), writers, full_speed, stop, consumers, history: History::default() }
    }

    /// Injects a fault into `nodes` while records are in flight. Returns how many were
    /// unacknowledged at that point.
    fn inject_fault(
        &mut self,
        cluster: &mut Cluster,
        nodes: &[usize],
        inject_fault: impl Fn(&mut Cluster, &[usize]),
    ) -> usize {
        self.full_speed.store(true, Ordering::Relaxed);
        // Wait until all writers make progress again; any time after that will do.
        let before: Vec<usize> = self.writers.iter().map(Writer::acknowledged).collect();
        let in_flight = |load: &Self| load.writers.iter().map(|writer| writer.in_flight().records).sum::<usize>();
        wait_until(&format!("all partitions of {} are written to", self.topic), || {
            let stalled = self.writers.iter().zip(&before).find(|(writer, before)| writer.acknowledged() == **before);
            stalled.map_or(Ok(()), |(writer, batches)| {
                Err(format!("partition {} after {batches} batches: {}", writer.partition, writer.error()))
            })
        });
        thread::sleep(Duration::from_micros(random(5_000)));
        wait_until("enough records are in flight", || in_flight(self) >= 2 * IN_FLIGHT_RECORDS_MIN);
        let addresses: Vec<_> = nodes.iter().map(|&node| cluster.address(node).parse().expect("an address")).collect();
        let before: Vec<_> = self.writers.iter().map(Writer::in_flight).collect();
        // A killed broker's idle-priority threads exit only once the CPU is idle.
        self.full_speed.store(false, Ordering::Relaxed);
        inject_fault(cluster, nodes);
        for &node in nodes {
            self.history.push(Event::Crash { node });
        }
        let unacknowledged = self.writers.iter().zip(before).map(|(writer, before)| {
            if !before.leader.is_some_and(|leader| addresses.contains(&leader)) {
                return before.records;
            }
            // The writer may still read responses that were in transit.
            wait_until("the connection closes", || writer.in_flight().disconnects > before.disconnects);
            writer.in_flight().records_at_disconnect
        });
        unacknowledged.sum()
    }

    /// Waits for all acknowledgements, reads everything and checks the history. Returns the number
    /// of records.
    fn verify(mut self, runtime: &Runtime, cluster: &Cluster) -> usize {
        let mut records = 0;
        for writer in self.writers {
            let partition = self.history.partition(&self.topic, writer.partition);
            let producer = self.history.producer(&format!("producer {}", writer.partition));
            let offsets = writer.stop();
            for (batch, offset) in offsets.iter().enumerate() {
                for record in 0..RECORDS_PER_BATCH {
                    let outcome = Outcome::Offset(offset + record as i64);
                    self.history.send(producer, partition, (batch * RECORDS_PER_BATCH + record) as u64, outcome);
                }
            }
            records += offsets.len() * RECORDS_PER_BATCH;
        }
        self.stop.store(true, Ordering::Relaxed);
        for (number, consumer) in (0..).zip(self.consumers) {
            let seen = runtime.block_on(consumer).expect("a follower");
            let partition = self.history.partition(&self.topic, number);
            let reader = self.history.reader("the tailing consumer", Isolation::ReadUncommitted);
            self.history.read(reader, partition, Start::Earliest, &to_history_records(&seen));
            let stored = runtime.block_on(read(&cluster.bootstrap(), &self.topic, number));
            self.history.read_all(partition, &to_history_records(&stored));
        }
        if let Some(report) = self.history.report() {
            panic!("{report}");
        }
        records
    }
}

/// Copies the brokers' directories for debugging.
fn keep_directories(cluster: &Cluster) {
    let saved = tempfile::Builder::new().prefix("leat-kills-").tempdir().expect("a directory").keep();
    for directory in (1..).map(|node| cluster.directory(node)).take_while(|directory| directory.exists()) {
        let _ = Command::new("cp").arg("-a").args([&directory, &directory.with_extension("log")]).arg(&saved).status();
    }
    eprintln!("The brokers' directories and logs are kept in {}", saved.display());
}

/// Runs `rounds` rounds. Each injects a fault into the chosen nodes and restarts them.
fn run(
    name: &str,
    cluster: &mut Cluster,
    partitions: i32,
    rounds: usize,
    choose_nodes: impl Fn(usize) -> Vec<usize>,
    inject_fault: impl Fn(&mut Cluster, &[usize]),
) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
    let admin = runtime.block_on(Admin::builder().bootstrap(cluster.bootstrap()).build()).expect("an admin");
    let (started, mut records, mut min_in_flight) = (Instant::now(), 0, usize::MAX);
    for first_round in (0..rounds).step_by(ROUNDS_PER_HISTORY) {
        let topic = format!("{name}-{first_round}");
        runtime.block_on(admin.create_topic(NewTopic::new(topic.as_str()).partitions(partitions))).expect("a topic");
        let mut load = Load::start(&runtime, cluster, &topic, partitions);
        let end_round = rounds.min(first_round + ROUNDS_PER_HISTORY);
        let history = AssertUnwindSafe(|| {
            for round in first_round..end_round {
                let nodes = choose_nodes(round);
                let in_flight = load.inject_fault(cluster, &nodes, &inject_fault);
                assert!(in_flight >= IN_FLIGHT_RECORDS_MIN, "only {in_flight} records were in flight in round {round}");
                min_in_flight = min_in_flight.min(in_flight);
                cluster.restart_nodes(&nodes);
            }
            load.verify(&runtime, cluster)
        });
        records += catch_unwind(history).unwrap_or_else(|panic| {
            keep_directories(cluster);
            resume_unwind(panic)
        });
        runtime.block_on(admin.delete_topics(&[&topic])).expect("a response").remove(0).expect("the topic is deleted");
        eprintln!("{name}: {end_round} rounds after {:.0?}", started.elapsed());
    }
    let round_duration = started.elapsed() / u32::try_from(rounds.max(1)).expect("few rounds");
    eprintln!(
        "{name}: {rounds} rounds of {round_duration:.0?}, {records} records, at least {min_in_flight} in flight each time"
    );
}

#[test]
fn killing_a_single_node_loses_and_duplicates_nothing() {
    if skip_unless_leat("killing_a_single_node_loses_and_duplicates_nothing") {
        return;
    }
    let standalone = ["default.replication.factor=1", "min.insync.replicas=1"];
    let mut cluster = Cluster::start(1, &[&BROKER_OVERRIDES[..], &standalone].concat());
    run("killed", &mut cluster, 4, kills(1, leat_tests::tier::pick(1, 5)), |_| vec![1], Cluster::kill_nodes);
}

#[test]
fn killing_one_or_all_of_three_nodes_loses_and_duplicates_nothing() {
    if skip_unless_leat("killing_one_or_all_of_three_nodes_loses_and_duplicates_nothing") {
        return;
    }
    let mut cluster = Cluster::start(3, &BROKER_OVERRIDES);
    let choose = |round| if round % 10 == 2 { vec![1, 2, 3] } else { vec![1 + random(3) as usize] };
    run("one-of-three", &mut cluster, 6, kills(10, leat_tests::tier::pick(1, 3)), choose, Cluster::kill_nodes);
}

#[test]
#[ignore = "needs root, loop devices, e2fsprogs and xfsprogs"]
fn power_loss_on_three_nodes_loses_and_duplicates_nothing() {
    if skip_unless_leat("power_loss_on_three_nodes_loses_and_duplicates_nothing") {
        return;
    }
    for kind in ["ext4", "xfs"] {
        let mut cluster = Cluster::builder(3).disk_images(kind).set(&BROKER_OVERRIDES).start();
        run(kind, &mut cluster, 6, kills(200, 1), |_| vec![1, 2, 3], |cluster, _| cluster.cut_power());
    }
}
