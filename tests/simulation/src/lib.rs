//! Deterministic simulations, each generated from one seed: networks drop, duplicate and reorder
//! messages, disks lose unsynced data, and clocks drift. The same seed gives the same trace.
//! docs/internals/testing.md explains how to run them and read their output.
//!
//! ```text
//!   cluster   nodes with several groups: metadata, partitions, a coordinator; trims, compaction, snapshots, node loss
//!   group     the replicas of one Raft group, with extra options: relaxed topics, quiescence, a single voter
//!   tiering   the replicas of one tiered log, and an object store that fails
//!   --------- shared by all
//!   client    idempotent producers that retry until they get a response
//!   ledger    records what a group has committed and acknowledged, and checks that it survives
//!   log_matching  checks Raft's log matching property
//!   disk      one replica's log: queued, written, synced, and after a power loss;
//!             `model` in memory, `stored_disk` in files
//!   random    the only source of randomness
//! ```

#![cfg(test)]

mod client;
mod cluster;
mod disk;
mod group;
mod ledger;
mod log_matching;
mod model;
mod random;
mod stored_disk;
mod tiering;

/// The allocator that the broker uses: simulations allocate at every step.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

/// A bug that is injected to verify that the simulation detects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InjectedBug {
    /// The disk reports a sync when it has only written.
    SyncAckedButSkipped,
    /// The hard state (term and vote) is never stored.
    HardStateNotStored,
    /// A lost vote is treated as if no vote had been cast.
    VoteLossUnnoticed,
    /// After a failed sync, the page cache is read as if it were durable.
    SyncFailureIgnored,
    /// A full disk reports a write as successful.
    FullDiskWriteAcked,
    /// A log truncation is skipped, so later entries are appended after the stale ones.
    TruncationSkipped,
    /// Incoming batches lose their producer id, so retries are appended as duplicates.
    DuplicateAppended,
    /// What a killed process left in the page cache counts as persisted without a sync.
    NoSyncOnOpen,
    /// A wiped disk comes back under its old replica id.
    ReplicaIdReused,
    /// A node with an empty data directory participates immediately.
    WipeTrusted,
    /// A replica whose directory was deleted is treated as a new one that never had entries.
    DeletedLogTrusted,
    /// A node that is restored from a backup participates immediately.
    RestoreTrusted,
    /// An initial voter whose disk was wiped bootstraps a cluster again.
    BootstrappedAgain,
    /// Two processes run under one node id.
    CloneAdmitted,
    /// A Raft group reconfigures to a set of voters of which a majority is down.
    UnsafeReconfiguration,
    /// A follower that responds counts as in sync, however far behind it is.
    LagIgnored,
    /// An unclean recovery makes a replica the only voter before the metadata has fenced the other
    /// replicas.
    ForcedWithoutFence,
    /// The disk reports a write as complete when it is only queued.
    WriteAckedButLost,
    /// A leader that has stepped down keeps assigning offsets to batches.
    OffsetsAssignedAfterStepDown,
    /// Producers that use `acks=all` get their response once the leader has written.
    ProduceAckedEarly,
    /// Compaction retains the first record of a key instead of the last one.
    OldValueRetained,
    /// Compaction goes beyond the applied index.
    TailCompacted,
    /// A snapshot contains the sender's whole log, including uncommitted entries.
    TailInSnapshot,
    /// A trim also deletes the segment that contains the new log start.
    TrimTooFar,
    /// A leader sends a snapshot only after it has committed an entry in its own term. If that
    /// commit needs the replica that is missing entries, because a third replica is permanently
    /// gone, the group stalls.
    SnapshotSentLate,
    /// When a leader has several log reads for its followers in flight, the results are matched to
    /// the wrong requests.
    ReadsMixedUp,
    /// An unreadable log is treated as empty.
    UnreadableLogTreatedAsEmpty,
    /// A quiescent follower assumes that its leader is alive, however long the leader has been
    /// silent.
    DeadLeaderUnnoticed,
    /// A quiescent leader stays quiescent when it loses its majority.
    LostMajorityUnnoticed,
    /// A coordinator responds as soon as it has proposed its write.
    CoordinatorRespondsEarly,
    /// A coordinator reuses its in-memory state when its node leads again, even if another node led
    /// in between.
    StaleCoordinatorState,
    /// A member of a consumer group keeps reading revoked partitions.
    PartitionNotRevoked,
    /// A partition leader responds to a share group's acknowledgement before it is persisted.
    ShareAckedEarly,
    /// A partition leader drops the state of a share group while requests still use it.
    ShareStateDropped,
    /// A share group advances past a record before the record is in its dead-letter queue.
    DeadLetterNotAwaited,
    /// A Kafka Streams instance keeps running a revoked task.
    TaskNotRevoked,
    /// One node skips a metadata record.
    MetadataSkipped,
    /// After a takeover, a pipeline stage numbers its emissions from the target's current sequence
    /// number instead of the restored one.
    EmissionSequenceLost,
    /// One node's stages skip ticks.
    TickSkipped,
    /// Every second node emits a stage's output in a different order, as iterating over a hash map
    /// would.
    NondeterministicEmissionOrder,
    /// A state snapshot is saved before all emissions have been delivered.
    StateSnapshotEarly,
    /// A leader proposes a chunk although its upload has failed.
    FailedUploadListed,
}

/// Parses an environment variable as a number.
fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The seeds of a test: only `LEAT_SIM_SEED`, or `LEAT_SIM_SEEDS` of them, or the tier's share of
/// `count`.
fn seeds(count: u64) -> std::ops::Range<u64> {
    let default = leat_tests::tier::seeds(count);
    match (env_number("LEAT_SIM_SEED"), env_number("LEAT_SIM_SEEDS")) {
        (Some(seed), _) => seed..seed + 1,
        (None, Some(count)) => default.start..default.start + count,
        (None, None) => default,
    }
}

/// Returns a seed that detects an injected bug, and the violation. `known_failing_seed` has
/// detected it before, but a code change can alter what a seed generates, so `seeds` are tried
/// after it.
fn find_failing_seed(
    known_failing_seed: u64,
    seeds: std::ops::Range<u64>,
    run: impl Fn(u64) -> Result<(), String>,
) -> Option<(u64, String)> {
    std::iter::once(known_failing_seed).chain(seeds).find_map(|seed| match catch_panic(|| run(seed)) {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some((seed, violation)),
        // The raft crate panics on impossible states, which also counts as detection.
        Err(_) => Some((seed, "a panic".to_owned())),
    })
}

thread_local! {
    static QUIET: AtomicBool = const { AtomicBool::new(false) };
}

/// Runs `run`, catches any panic and suppresses its message.
fn catch_panic<R>(run: impl FnOnce() -> R) -> std::thread::Result<R> {
    static HOOK: std::sync::Once = std::sync::Once::new();
    HOOK.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if !QUIET.with(|quiet| quiet.load(Ordering::Relaxed)) {
                previous_hook(info);
            }
        }));
    });
    QUIET.with(|quiet| quiet.store(true, Ordering::Relaxed));
    let result = catch_unwind(AssertUnwindSafe(run));
    QUIET.with(|quiet| quiet.store(false, Ordering::Relaxed));
    result
}
