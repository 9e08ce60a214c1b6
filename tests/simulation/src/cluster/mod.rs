//! Simulates a whole cluster from one seed: three to seven nodes, the metadata group with its real
//! state machine, partitions that are trimmed, compacted and reassigned, and a real group
//! coordinator. Some seeds use the real storage code; most use the disk model.
//!
//! ```text
//!   world            the scheduler: picks the next action of a node or client, or a fault
//!   faults           fault injection
//!   progress         clients must get their records while links stay cut
//!   operator         wipes, restores and deletes data, and changes the cluster
//!   commands         the operator's `leat cluster` commands, with the real plans
//!   controller       the metadata leader decommissions and balances, with the real controller
//!   effects          executes the replicas' effects, and checks invariants after every step
//!   metadata         nodes create and remove replicas to match the image; operators and leaders change it
//!   maintenance      checkpoints, trims, compaction, snapshot transfer
//!   repair           replaces unreadable logs
//!   coordinator      committed offsets of consumer groups
//!   members          partition assignment in a consumer group
//!   workers          consumers of a share group; `share_partition`, the leader that delivers their records;
//!                    `dead_letters`, the group's dead-letter queue
//!   tasks            task assignment in a Kafka Streams application
//!   pipeline         stages on their partitions' leaders; `graph`, a join; `fault_free`, their output
//!   group_history    records what each group has committed, and checks that it survives
//!   node             a node's replicas and its view of the cluster
//!   network          packets in flight
//!   search           runs seeds on every CPU
//! ```

mod commands;
mod controller;
mod coordinator;
mod dead_letters;
mod effects;
mod fault_free;
mod faults;
mod graph;
mod group_history;
mod maintenance;
mod members;
mod metadata;
mod network;
mod node;
mod operator;
mod pipeline;
mod progress;
mod repair;
mod search;
mod share_partition;
mod summary;
mod tasks;
mod workers;
mod world;

use leat_tests::operator::Action;
use leat_tests::tier;

use self::summary::Summary;
use self::world::{Clients, Options, World};
use super::random::Random;
use super::{InjectedBug, env_number, find_failing_seed, seeds};

/// Whether enough seeds run that every kind of fault and event must have occurred.
fn expects_coverage() -> bool {
    env_number("LEAT_SIM_SEED").is_none() && (tier::is_full() || env_number("LEAT_SIM_SEEDS").is_some())
}

fn run(seed: u64, options: Options) -> Result<Summary, String> {
    World::new(seed, options).run()
}

/// The options that a search uses for a seed. Most runs are short and dense, since most bugs need
/// only a few events close together; some are long. The fault rate ranges from very low to very
/// high.
fn options_for_seed(seed: u64) -> Options {
    let mut random = Random::new(!seed);
    let steps = [750, 750, 750, 1500, 1500, 1500, 1500, 3000, 3000, 12_000][random.below(10)];
    let fault_rate = [50, 150, 300, 600][random.below(4)];
    let batches_per_producer = 4 + random.below(steps as usize / 100) as u32;
    let clients =
        [Clients::Consumers, Clients::Consumers, Clients::Consumers, Clients::ShareConsumers, Clients::Streams];
    let clients = clients[(seed / 5 % 5) as usize];
    Options {
        with_operator: !seed.is_multiple_of(3),
        loses_nodes: seed % 7 == 6,
        steps,
        fault_rate,
        batches_per_producer,
        clients,
        real_files: seed % 20 == 19,
        with_pipeline: seed % 5 == 3,
        ..Options::default()
    }
}

/// `just sim`: runs one seed with its full trace, a range of seeds, or as many seeds as fit in a
/// time limit.
#[test]
fn clusters_uphold_all_invariants() {
    if let Some(seed) = env_number("LEAT_SIM_SEED") {
        let result = run(seed, Options { verbose: true, ..options_for_seed(seed) });
        return eprintln!("{:?}", result.unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    let search = search::search(tier::pick(25, 200));
    eprintln!("{} seeds: {:?}", search.seed_count, search.total);
    assert!(search.failed_seeds.is_empty(), "seeds that violate an invariant: {:?}", search.failed_seeds);
}

/// Runs a test's seeds. A rare event can be missing from any range of them, so the following ones
/// run until `has_coverage` holds. `LEAT_SIM_SEED=42` runs one seed and prints its trace.
fn run_seeds(count: u64, options: impl Fn(u64) -> Options, has_coverage: impl Fn(&Summary) -> bool) {
    let (required, verbose, mut total) = (seeds(count), env_number("LEAT_SIM_SEED").is_some(), Summary::default());
    let is_covered = |total: &Summary| !expects_coverage() || has_coverage(total);
    for seed in required.start..required.end + 19 * count {
        if seed >= required.end && is_covered(&total) {
            return eprintln!("{} seeds: {total:?}", seed - required.start);
        }
        let result = run(seed, Options { verbose, ..options(seed) });
        total.add(&result.unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    assert!(is_covered(&total), "{total:?}");
}

#[test]
fn pipeline_output_matches_a_fault_free_run() {
    let options =
        |seed| Options { with_pipeline: true, steps: 6000, batches_per_producer: 40, ..options_for_seed(seed) };
    run_seeds(60, options, |total| {
        let has_failovers = total.takeovers > 200 && total.standby_promotions > 50 && total.state_snapshots > 200;
        has_failovers && total.ticks > 100 && total.results > 2000 && total.late_rows > 200
    });
}

#[test]
fn graph_output_matches_a_fault_free_run() {
    let options = |seed| Options {
        with_pipeline: true,
        with_graph: true,
        steps: 6000,
        batches_per_producer: 30,
        ..options_for_seed(seed)
    };
    run_seeds(30, options, |total| {
        total.takeovers > 100 && total.standby_promotions > 25 && total.state_snapshots > 100 && total.results > 500
    });
}

/// Runs many seeds with the given kind of clients, which a search picks only rarely.
fn run_with(clients: Clients, seed_count: u64, has_coverage: impl Fn(&Summary) -> bool) {
    let options = |seed| Options { clients, with_pipeline: false, steps: 4000, ..options_for_seed(seed) };
    run_seeds(seed_count, options, has_coverage);
}

#[test]
fn a_share_group_completes_each_record_without_redelivery() {
    run_with(Clients::ShareConsumers, 48, |total| {
        total.share_state_loads > 40 && total.share_deliveries > 500 && total.dead_letters > 10
    });
}

#[test]
fn every_streams_task_runs_once() {
    run_with(Clients::Streams, 30, |total| total.heartbeats > 1000 && total.coordinator_loads > 30);
}

#[test]
fn operator_actions_lose_no_acknowledged_record() {
    let options = |_| Options { with_operator: true, steps: 8000, ..Options::default() };
    run_seeds(60, options, |total| {
        let has_actions = Action::all().all(|action| total.actions.get(&action).is_some_and(|count| *count > 5));
        let has_commands = commands::COMMANDS.iter().all(|command| total.commands.contains_key(command));
        let has_controller = total.evacuations > 5 && total.balancing_moves > 5 && total.removed_nodes > 5;
        has_actions && has_commands && has_controller && total.forced_recoveries > 0 && total.unclean_recoveries > 0
    });
}

fn operator_options(preferred_action: Option<Action>) -> Options {
    Options { with_operator: true, steps: 6000, preferred_action, ..Options::default() }
}

/// The failing seed must pass without the bug, which shows that the operator's actions alone do not
/// cause the violation.
fn assert_recovery_bug_is_found(known_failing_seed: u64, bug: InjectedBug, options: Options) {
    let seeds = 0..env_number("LEAT_SIM_SEEDS").unwrap_or(300);
    let found =
        find_failing_seed(known_failing_seed, seeds, |seed| run(seed, Options { bug: Some(bug), ..options }).map(drop));
    let (seed, violation) = found.unwrap_or_else(|| panic!("not found: {bug:?}"));
    eprintln!("{bug:?}: seed {seed}: {}", violation.lines().next().unwrap_or_default());
    assert_eq!(run(seed, options).err(), None, "{bug:?}");
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the injected bugs of a debug build")]
fn injected_recovery_bugs_are_found() {
    assert_recovery_bug_is_found(15, InjectedBug::WipeTrusted, operator_options(Some(Action::Wipe)));
    assert_recovery_bug_is_found(4, InjectedBug::DeletedLogTrusted, operator_options(None));
    assert_recovery_bug_is_found(3, InjectedBug::RestoreTrusted, operator_options(Some(Action::Restore)));
    assert_recovery_bug_is_found(5, InjectedBug::BootstrappedAgain, operator_options(None));
    assert_recovery_bug_is_found(0, InjectedBug::LagIgnored, operator_options(None));
}

// The next three bugs show as stalls, which take long to establish, so each has its own test.
#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the injected bugs of a debug build")]
fn an_admitted_clone_is_found() {
    assert_recovery_bug_is_found(41, InjectedBug::CloneAdmitted, operator_options(Some(Action::Clone)));
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the injected bugs of a debug build")]
fn an_unsafe_reconfiguration_is_found() {
    let options = Options { loses_nodes: true, steps: 12_000, ..operator_options(None) };
    assert_recovery_bug_is_found(25, InjectedBug::UnsafeReconfiguration, options);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the injected bugs of a debug build")]
fn a_forced_recovery_without_a_fence_is_found() {
    assert_recovery_bug_is_found(1, InjectedBug::ForcedWithoutFence, operator_options(None));
}

/// After unreadable files and failed syncs, logs are repaired from the other nodes.
#[test]
fn nodes_on_real_files_repair_corrupt_logs() {
    let mut total = Summary::default();
    for seed in seeds(32) {
        match run(seed, Options { real_files: true, steps: 3000, ..Options::default() }) {
            Ok(summary) => total.add(&summary),
            Err(violation) => panic!("seed {seed}: {violation}"),
        }
    }
    eprintln!("{total:?}");
    assert!(!expects_coverage() || total.repairs > 5 && total.failed_syncs > 5, "{total:?}");
}

#[test]
fn a_client_that_reaches_a_majority_gets_its_records() {
    let verbose = env_number("LEAT_SIM_SEED").is_some();
    let options = Options { checks_progress: true, steps: 750, batches_per_producer: 6, verbose, ..Options::default() };
    let mut total = Summary::default();
    for seed in seeds(60) {
        total.add(&run(seed, options).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    assert!(!expects_coverage() || total.progress_checks > 10, "{total:?}");
    let with_bug = Options { bug: Some(InjectedBug::LostMajorityUnnoticed), verbose: false, ..options };
    let strands_consumer = |seed| run(seed, with_bug).is_err_and(|violation| violation.contains("the consumer from"));
    assert!((0..100).any(strands_consumer), "the injected bug is not found");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let trace = |seed| run(seed, options_for_seed(seed)).map(|summary| summary.trace_hash);
    for seed in [0, 1, 3, 19] {
        assert_eq!(trace(seed), trace(seed), "seed {seed}");
    }
    assert_ne!(trace(2), trace(3));
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs the injected bugs of a debug build")]
fn injected_bugs_are_found() {
    let bugs = [
        (83, InjectedBug::SyncAckedButSkipped),
        (16, InjectedBug::HardStateNotStored),
        (2, InjectedBug::VoteLossUnnoticed),
        (2, InjectedBug::SyncFailureIgnored),
        (7, InjectedBug::FullDiskWriteAcked),
        (3, InjectedBug::TruncationSkipped),
        (0, InjectedBug::DuplicateAppended),
        (35, InjectedBug::ReplicaIdReused),
        (2, InjectedBug::OffsetsAssignedAfterStepDown),
        (3, InjectedBug::ProduceAckedEarly),
        (2, InjectedBug::OldValueRetained),
        (2, InjectedBug::TailCompacted),
        (0, InjectedBug::TailInSnapshot),
        (1, InjectedBug::TrimTooFar),
        (27, InjectedBug::CoordinatorRespondsEarly),
        (31, InjectedBug::StaleCoordinatorState),
        (0, InjectedBug::PartitionNotRevoked),
        (2, InjectedBug::ShareAckedEarly),
        (26, InjectedBug::ShareStateDropped),
        (137, InjectedBug::DeadLetterNotAwaited),
        (1, InjectedBug::TaskNotRevoked),
        (0, InjectedBug::MetadataSkipped),
        (2, InjectedBug::ReadsMixedUp),
        (11, InjectedBug::UnreadableLogTreatedAsEmpty),
        (52, InjectedBug::DeadLeaderUnnoticed),
    ];
    let real_files = [(16, InjectedBug::SyncFailureIgnored)];
    let with_pipeline = [
        (0, InjectedBug::EmissionSequenceLost),
        (3, InjectedBug::TickSkipped),
        (0, InjectedBug::NondeterministicEmissionOrder),
        (3, InjectedBug::StateSnapshotEarly),
    ];
    let bugs = bugs.map(|(known_failing_seed, bug)| (known_failing_seed, bug, false, false)).into_iter();
    let bugs = bugs.chain(real_files.map(|(known_failing_seed, bug)| (known_failing_seed, bug, true, false)));
    let bugs = bugs.chain(with_pipeline.map(|(known_failing_seed, bug)| (known_failing_seed, bug, false, true)));
    let found = bugs.map(|(known_failing_seed, bug, real_files, with_pipeline)| {
        let clients = match bug {
            InjectedBug::ShareAckedEarly | InjectedBug::ShareStateDropped | InjectedBug::DeadLetterNotAwaited => {
                Clients::ShareConsumers
            }
            InjectedBug::TaskNotRevoked => Clients::Streams,
            _ => Clients::Consumers,
        };
        let loses_nodes = matches!(bug, InjectedBug::ReplicaIdReused | InjectedBug::DeadLeaderUnnoticed);
        let options = Options { bug: Some(bug), real_files, with_pipeline, clients, loses_nodes, ..Options::default() };
        (
            bug,
            find_failing_seed(known_failing_seed, 0..env_number("LEAT_SIM_SEEDS").unwrap_or(200), |seed| {
                run(seed, options).map(drop)
            }),
        )
    });
    let found: Vec<_> = found.collect();
    found.iter().for_each(|(bug, found)| eprintln!("{bug:?}: {found:?}"));
    let missed: Vec<_> = found.iter().filter(|(_, found)| found.is_none()).map(|(bug, _)| bug).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// `SnapshotSentLate` was a real bug, which a seed search found. One long run in forty shows it,
/// and hardly any short one.
#[test]
fn a_late_snapshot_transfer_is_found() {
    let options = Options { fault_rate: 150, batches_per_producer: 45, ..Options::default() };
    let with_bug = Options { bug: Some(InjectedBug::SnapshotSentLate), ..options };
    let (seed, _) =
        find_failing_seed(6, 0..300, |seed| run(seed, with_bug).map(drop)).expect("a seed that stalls a group");
    eprintln!("found by seed {seed}");
    assert_eq!(run(seed, options).err(), None);
}
