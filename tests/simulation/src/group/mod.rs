//! Simulates the replicas of one Raft group from one seed: the network drops, duplicates and
//! reorders messages, disks lose unsynced data, and clocks drift.
//!
//! ```text
//!   world     the scheduler; executes effects
//!   network   messages in flight
//!   placement the group's target replicas, as the metadata would assign them
//!   summary   statistics of a run
//! ```
//!
//! `LEAT_SIM_SEEDS=5000` runs more seeds than the default; `LEAT_SIM_SEED=42` runs only that seed.

pub(super) mod network;
mod placement;
mod summary;
mod world;

use self::summary::Summary;
use self::world::{Options, run};
use super::{InjectedBug, env_number, find_failing_seed, seeds};

fn run_seeds(options: Options, seed_count: u64) -> Summary {
    let voters = options.voters;
    let mut total = Summary::default();
    for seed in seeds(seed_count) {
        match run(seed, options) {
            Ok(summary) => total.add(&summary),
            Err(violation) => panic!("LEAT_SIM_SEED={seed} with {voters} voters: {violation}"),
        }
    }
    total
}

#[test]
fn three_voters_uphold_invariants() {
    let total = run_seeds(Options::default(), 80);
    eprintln!("{total:?}");
    if seeds(80).count() > 20 {
        assert!(total.power_losses > 50 && total.kills > 50, "{total:?}");
        assert!(total.elections > 100, "{total:?}");
        assert!(total.truncations > 20, "too few log truncations: {total:?}");
        assert!(total.producer_retries > 100, "too few retried batches: {total:?}");
    }
}

/// The idle periods between faults are long enough for replicas to quiesce.
#[test]
fn three_quiescent_voters_uphold_invariants() {
    let total = run_seeds(Options { quiescent: true, steps: 8000, ..Options::default() }, 40);
    eprintln!("{total:?}");
    if seeds(40).count() > 20 {
        assert!(total.power_losses > 20 && total.kills > 20, "{total:?}");
        assert!(total.quiescent_observations > 200, "too few quiescent replicas: {total:?}");
    }
}

#[test]
fn three_voters_with_backpressure_uphold_invariants() {
    let total = run_seeds(Options { backpressure: true, ..Options::default() }, 15);
    eprintln!("{total:?}");
}

/// Data that a majority has written survives every process kill.
#[test]
fn three_voters_of_a_relaxed_topic_uphold_invariants() {
    let total = run_seeds(Options { relaxed_durability: true, ..Options::default() }, 60);
    eprintln!("{total:?}");
    if seeds(60).count() > 20 {
        assert!(total.kills > 200 && total.elections > 100, "{total:?}");
        assert!(total.truncations > 20 && total.producer_retries > 100, "{total:?}");
    }
}

#[test]
fn reconfiguration_of_a_relaxed_topic_upholds_invariants() {
    let total =
        run_seeds(Options { relaxed_durability: true, spare_nodes: 2, steps: 12_000, ..Options::default() }, 15);
    eprintln!("{total:?}");
}

#[test]
fn one_voter_upholds_invariants() {
    let total = run_seeds(Options { voters: 1, ..Options::default() }, 200);
    eprintln!("{total:?}");
    if seeds(200).count() > 20 {
        assert!(total.power_losses > 50 && total.kills > 50, "{total:?}");
        assert!(total.producer_retries > 50, "{total:?}");
    }
}

/// Here the file system drops and tears unsynced data, and the real recovery code reads the result.
#[test]
fn one_voter_on_real_files_upholds_invariants() {
    let total = run_seeds(Options { voters: 1, real_files: true, ..Options::default() }, 20);
    eprintln!("{total:?}");
}

#[test]
fn three_voters_on_real_files_uphold_invariants() {
    let total = run_seeds(Options { real_files: true, ..Options::default() }, 6);
    eprintln!("{total:?}");
}

/// Members are added and removed throughout the run, and removed members lose their disks.
#[test]
fn reconfiguration_upholds_invariants() {
    let total = run_seeds(Options { spare_nodes: 2, steps: 12_000, ..Options::default() }, 30);
    eprintln!("{total:?}");
    if seeds(30).count() > 20 {
        assert!(total.completed_reassignments > 50 && total.cancelled_reassignments > 50, "{total:?}");
        assert!(total.power_losses > 50 && total.kills > 50, "{total:?}");
    }
}

/// The group moves from a single voter to other voters and back.
#[test]
fn reassigning_a_single_voter_upholds_invariants() {
    let total = run_seeds(Options { voters: 1, spare_nodes: 2, steps: 12_000, ..Options::default() }, 20);
    eprintln!("{total:?}");
}

#[test]
fn reconfiguration_on_real_files_upholds_invariants() {
    let total = run_seeds(Options { spare_nodes: 2, real_files: true, ..Options::default() }, 4);
    eprintln!("{total:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..5 {
        let first = run(seed, Options::default()).map(|summary| summary.trace_hash);
        assert_eq!(first, run(seed, Options::default()).map(|summary| summary.trace_hash));
    }
    let other = run(6, Options::default()).map(|summary| summary.trace_hash);
    assert_ne!(run(7, Options::default()).map(|summary| summary.trace_hash), other);
}

#[test]
fn injected_bugs_are_found() {
    let bug = |injected, voters, real_files| Options { bug: Some(injected), voters, real_files, ..Options::default() };
    let found: Vec<_> = [
        (93, bug(InjectedBug::SyncAckedButSkipped, 3, false)),
        (0, bug(InjectedBug::SyncAckedButSkipped, 1, false)),
        (27, bug(InjectedBug::HardStateNotStored, 3, false)),
        (0, bug(InjectedBug::TruncationSkipped, 3, false)),
        (0, bug(InjectedBug::DuplicateAppended, 1, false)),
        (2, bug(InjectedBug::NoSyncOnOpen, 1, true)),
        (376, Options { spare_nodes: 2, steps: 12_000, ..bug(InjectedBug::ReplicaIdReused, 3, false) }),
        (17, Options { relaxed_durability: true, ..bug(InjectedBug::WriteAckedButLost, 3, false) }),
    ]
    .map(|(known_failing_seed, options)| {
        (
            options,
            find_failing_seed(known_failing_seed, 0..env_number("LEAT_SIM_SEEDS").unwrap_or(300), |seed| {
                run(seed, options).map(drop)
            }),
        )
    })
    .into();
    for (options, found) in &found {
        eprintln!("{:?}: {found:?}", options.bug);
    }
    assert!(found.iter().all(|(_, found)| found.is_some()), "{found:?}");
}
