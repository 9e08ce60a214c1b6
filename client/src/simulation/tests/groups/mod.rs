//! Groups whose members join, close, unsubscribe, stall, panic and crash under random faults.
//!
//! The model checks every commit, and the applications check every record and callback. After the
//! faults, the group has to process and commit all records.

mod application;
mod sink;

use std::time::Duration;

use futures_util::future::join_all;
use leat_tests::tier::seeds;
use rand::RngExt as _;
use tokio::time::{Instant, sleep};

use super::{assert_reproducible, run, run_seeds};
use crate::random::rng;
use crate::simulation::faults::RANDOM_FAULTS;
use crate::simulation::model::SESSION_TIMEOUT;
use crate::simulation::{PARTITIONS, Simulation, ms};
use crate::{Assignor, ConsumerConfig, GroupProtocol};

const SEEDS: u64 = 96;
const MEMBERS: usize = 3;
const MAX_POLL_INTERVAL: Duration = ms(10_000);
const FAULT_TIME: Duration = ms(60_000);
const RECOVERY_TIME_MAX: Duration = ms(120_000);

const CASES: &[&str] = &[
    "NOT_COORDINATOR",
    "UNKNOWN_MEMBER_ID",
    "expired member",
    "dropped future",
    "assigned",
    "revoked",
    "lost",
    "close during a callback",
    "unsubscribe",
    "stall",
    "isolation",
    "panic",
    "aborted worker",
    "crash",
];

#[derive(Debug, Clone, Copy)]
pub(super) enum Protocol {
    Eager,
    Cooperative,
    Consumer,
}

impl Protocol {
    pub(super) const ALL: [Self; 3] = [Self::Eager, Self::Cooperative, Self::Consumer];

    pub(super) fn consumer(self, simulation: &Simulation) -> ConsumerConfig {
        match self {
            Self::Eager => simulation.consumer(),
            Self::Cooperative => simulation.consumer().assignor(Assignor::CooperativeSticky),
            Self::Consumer => simulation.consumer().group_protocol(GroupProtocol::Consumer),
        }
    }
}

#[test]
fn eager_members_keep_their_guarantees() {
    check(Protocol::Eager);
}

#[test]
fn cooperative_members_keep_their_guarantees() {
    check(Protocol::Cooperative);
}

#[test]
fn members_of_the_consumer_protocol_keep_their_guarantees() {
    check(Protocol::Consumer);
}

#[test]
fn a_seed_reproduces_the_run_of_a_group() {
    for protocol in Protocol::ALL {
        assert_reproducible(16, async |simulation| run_group(simulation, protocol).await);
    }
}

fn check(protocol: Protocol) {
    let test = async |simulation: &Simulation| run_group(simulation, protocol).await;
    let mut coverage = run_seeds(SEEDS, test);
    let mut further_seeds = seeds(SEEDS).end..seeds(SEEDS).end + SEEDS;
    while let Some(case) = RANDOM_FAULTS.iter().chain(CASES).find(|case| !coverage.contains(*case)) {
        coverage.extend(run(further_seeds.next().expect(case), &test).coverage());
    }
}

async fn run_group(simulation: &Simulation, protocol: Protocol) {
    let config = protocol.consumer(simulation).session_timeout(SESSION_TIMEOUT).heartbeat_interval(ms(1000));
    let config = config.max_poll_interval(MAX_POLL_INTERVAL).request_timeout(ms(2000));
    let faults_end = Instant::now() + FAULT_TIME;
    // Without network faults, rebalances are quick, and so there are more of them.
    if rng().random() {
        simulation.start_random_faults();
    }
    let members = (0..MEMBERS).map(async |member| {
        for restart in 0.. {
            application::run(simulation, config.clone(), format!("client-{member}-{restart}"), faults_end).await;
        }
    });
    tokio::select! {
        biased;
        () = write_and_verify(simulation, faults_end) => {}
        _ = join_all(members) => {}
    }
}

async fn write_and_verify(simulation: &Simulation, faults_end: Instant) {
    loop {
        sleep(ms(250)).await;
        assert_eq!(simulation.state().model.group.violations, [""; 0]);
        if Instant::now() < faults_end {
            simulation.state().model.append(rng().random_range(0..PARTITIONS), rng().random_range(1..4));
            continue;
        }
        simulation.stop_faults();
        let model = &simulation.state().model;
        let ends = Vec::from_iter(model.partitions.iter().map(|partition| partition.values.len() as i64));
        if model.offsets.values().eq(&ends) && model.group.unprocessed.is_empty() {
            return;
        }
        assert!(faults_end.elapsed() < RECOVERY_TIME_MAX, "committed {:?} of {ends:?}", model.offsets);
    }
}
