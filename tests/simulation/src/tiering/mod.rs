//! Simulates the replicas of one tiered log, on real files and with a faulty object store.
//!
//! ```text
//!   world     the scheduler: Raft, disks, crashes and snapshots
//!   uploads   what leaders upload and propose, and what replicas delete
//!   store     the object store: 503s, timeouts that succeeded, damaged and missing objects
//!   checks    the lists agree, every record is in a tier, and an error never becomes a skip
//! ```

mod checks;
mod store;
mod uploads;
mod world;

use self::world::{Options, run};
use super::{InjectedBug, find_failing_seed, seeds};

/// How often something happened, by name.
type Counts = std::collections::BTreeMap<&'static str, u64>;

/// Runs the seeds, and checks that they exercise each of `expected`.
fn run_seeds(options: Options, count: u64, expected: &[&str]) {
    let seeds = seeds(count);
    let mut total = Counts::new();
    for seed in seeds.clone() {
        let counts = run(seed, options).unwrap_or_else(|violation| panic!("LEAT_SIM_SEED={seed}: {violation}"));
        counts.into_iter().for_each(|(name, count)| *total.entry(name).or_default() += count);
    }
    eprintln!("{total:?}");
    if seeds.count() >= 20 {
        assert!(expected.iter().all(|name| total.contains_key(name)), "expected {expected:?} in {total:?}");
    }
}

#[test]
fn three_tiered_replicas_uphold_invariants() {
    let expected = ["chunks", "deposed uploads", "local trims", "snapshots", "remote reads", "failed reads"];
    run_seeds(Options { voters: 3, steps: 12_000, bug: None }, 20, &expected);
}

#[test]
fn one_tiered_replica_upholds_invariants() {
    let expected = ["chunks", "rejected chunks", "local trims", "power losses", "remote reads", "failed reads"];
    run_seeds(Options { voters: 1, steps: 4000, bug: None }, 20, &expected);
}

#[test]
fn the_same_seed_gives_the_same_counts() {
    let options = Options { voters: 3, steps: 3000, bug: None };
    let without_reads = |mut counts: Counts| {
        counts.retain(|name, _| !name.ends_with("reads"));
        counts
    };
    assert_eq!(without_reads(run(1, options).unwrap()), without_reads(run(1, options).unwrap()));
}

#[test]
fn listing_a_failed_upload_is_found() {
    let options = Options { voters: 1, steps: 4000, bug: Some(InjectedBug::FailedUploadListed) };
    let (_, violation) = find_failing_seed(0, 1..20, |seed| run(seed, options).map(drop)).unwrap();
    assert!(violation.contains("not in the store"), "{violation}");
}
