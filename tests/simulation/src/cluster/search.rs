//! Searches for failing seeds on every CPU. Runs are independent, so the result of a seed does not
//! depend on the thread that runs it.

use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::super::{catch_panic, env_number};
use super::summary::Summary;
use super::{options_for_seed, run};

/// Totals of a search, and the seeds that violated an invariant.
#[derive(Debug, Default)]
pub(super) struct SearchReport {
    pub(super) seed_count: u64,
    pub(super) total: Summary,
    pub(super) failed_seeds: Vec<u64>,
}

/// Runs seeds starting at `LEAT_SIM_FROM`: for `LEAT_SIM_SECONDS` if that is set, otherwise
/// `LEAT_SIM_SEEDS` of them, or `default_seed_count` if neither is set.
pub(super) fn search(default_seed_count: u64) -> SearchReport {
    let first_seed = env_number("LEAT_SIM_FROM").unwrap_or_else(leat_tests::tier::first_seed);
    let deadline = env_number("LEAT_SIM_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let end_seed = if deadline.is_some() {
        u64::MAX
    } else {
        first_seed + env_number("LEAT_SIM_SEEDS").unwrap_or(default_seed_count)
    };
    let next_seed = AtomicU64::new(first_seed);
    let worker = || {
        let mut search = SearchReport::default();
        while deadline.is_none_or(|deadline| Instant::now() < deadline) {
            let seed = next_seed.fetch_add(1, Ordering::Relaxed);
            if seed >= end_seed {
                break;
            }
            search.run_seed(seed);
        }
        search
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        let mut search = SearchReport::default();
        workers.into_iter().for_each(|worker| search.merge(worker.join().expect("panics in a run are caught")));
        search
    })
}

impl SearchReport {
    fn run_seed(&mut self, seed: u64) {
        self.seed_count += 1;
        let violation = match catch_panic(|| run(seed, options_for_seed(seed))) {
            Ok(Ok(summary)) => return self.total.add(&summary),
            Ok(Err(violation)) => violation,
            Err(_) => "a panic".to_owned(),
        };
        eprintln!("seed {seed} violates an invariant (`just sim {seed}` prints its trace): {violation}");
        self.failed_seeds.push(seed);
    }

    fn merge(&mut self, other: SearchReport) {
        self.seed_count += other.seed_count;
        self.total.add(&other.total);
        self.failed_seeds.extend(other.failed_seeds);
    }
}
