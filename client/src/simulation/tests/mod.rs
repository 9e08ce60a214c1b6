//! The tests on paused time, and the runner for seeded ones. All durations are simulated, so
//! assertions about them do not depend on the machine.

mod admin;
mod connections;
mod consumer;
mod failover;
mod groups;
mod logging;
mod ownership;
mod producer;
mod transactions;
mod workloads;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use leat_tests::tier::seeds;
use rand::RngExt as _;
use tokio::time::timeout;

use super::{Simulation, TOPIC, ms, random_delay};
use crate::ProducerRecord;
use crate::random::rng;

/// A run that takes longer has hung.
const RUN_TIMEOUT: Duration = Duration::from_secs(3600);

fn run(seed: u64, test: &impl AsyncFn(&Simulation)) -> Simulation {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let simulation = runtime.block_on(async { Simulation::start(seed) });
    let bounded = async { timeout(RUN_TIMEOUT, test(&simulation)).await.expect("the run hangs") };
    if catch_unwind(AssertUnwindSafe(|| runtime.block_on(bounded))).is_err() {
        let trace = &simulation.state().trace;
        for (time, event) in &trace[trace.len().saturating_sub(40)..] {
            eprintln!("{time:?} {event:?}");
        }
        panic!("failed with LEAT_TEST_SEED={seed}");
    }
    simulation
}

/// Runs a test with each seed. Returns the faults and other cases that occurred.
fn run_seeds(full_count: u64, test: impl AsyncFn(&Simulation)) -> BTreeSet<&'static str> {
    seeds(full_count).flat_map(|seed| run(seed, &test).coverage()).collect()
}

/// The fixed timestamp keeps batch sizes independent of the wall clock.
fn record(partition: i32, value: u32) -> ProducerRecord {
    ProducerRecord::to(TOPIC).partition(partition).value(value.to_be_bytes().to_vec()).timestamp(0)
}

/// Asserts the intervals between attempts, allowing for 20% jitter and for round trips.
#[track_caller]
fn assert_backoff(attempts: &[Duration], expected_ms: &[u64]) {
    assert_eq!(attempts.len(), expected_ms.len() + 1, "{attempts:?}");
    for (pair, expected) in attempts.windows(2).zip(expected_ms) {
        assert!((ms(expected * 8 / 10)..=ms(expected * 12 / 10 + 10)).contains(&(pair[1] - pair[0])), "{attempts:?}");
    }
}

/// Polls a future at least once, and sometimes drops it before it completes.
async fn maybe_drop<T>(simulation: &Simulation, future: impl Future<Output = T>) -> Option<T> {
    let limit = if rng().random() { random_delay(500) } else { RUN_TIMEOUT };
    timeout(limit, future).await.inspect_err(|_| simulation.cover("dropped future")).ok()
}

/// Asserts that two runs with one seed send the same requests at the same times.
fn assert_reproducible(full_count: u64, test: impl AsyncFn(&Simulation)) {
    for seed in seeds(full_count) {
        let [first, second] = [(); 2].map(|()| run(seed, &test).state().trace.clone());
        let difference = first.iter().zip(&second).find(|(first, second)| first != second);
        assert_eq!((difference, first.len()), (None, second.len()), "LEAT_TEST_SEED={seed}");
    }
}
