//! Simulated worlds, each made of one seed: networks that lose, repeat and reorder, disks that lose what was not synced, clocks that
//! run apart. The same seed gives the same trace. docs/testing.md says how to run and to read them.
//!
//! ```text
//!   cluster   nodes with several groups: metadata, partitions, a coordinator; trims, compaction, seeding, lost nodes
//!   group     the replicas of one group, with knobs of its own: relaxed topics, rest, one voter
//!   --------- what both are made of
//!   client    idempotent producers that repeat until they are answered
//!   ledger    what a group has promised, and whether it is kept
//!   matching  whether logs that share an entry share all before it
//!   disk      one replica's log: queued, written, synced; what a power cut leaves: `model` in memory, `stored` in files
//!   random    the one source of chance
//! ```

#![cfg(test)]

mod client;
mod cluster;
mod disk;
mod group;
mod ledger;
mod matching;
mod model;
mod random;
mod stored;

/// The broker's own: worlds allocate at every step.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

/// A bug made on purpose, to see that it is found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Plant {
    /// The disk says synced when it has only written.
    SyncLies,
    /// Term and vote are never stored.
    BallotForgotten,
    /// A lost vote counts as none.
    LossUnnoticed,
    /// After a failed sync the page cache is read as if it were on the disk.
    FailureForgotten,
    /// A full disk says that it has written.
    FullLies,
    /// A cut of the log is left out, so that what follows lands behind it.
    CutForgotten,
    /// Batches lose their producer on the way in, so that repeats are appended.
    RepeatAppended,
    /// What a killed process left in the page cache counts as persisted without a sync.
    OpenedUnsynced,
    /// A wiped disk comes back under its old replica id.
    IdReused,
    /// A node with an empty data directory takes part at once.
    WipeTrusted,
    /// A replica whose directory was deleted counts as never written.
    DeletedLogTrusted,
    /// A node that is restored from a backup takes part at once.
    RestoreTrusted,
    /// A founder whose disk was wiped founds a cluster again.
    FoundedAgain,
    /// Two processes run under one node id.
    CloneAdmitted,
    /// A group changes to voters of which a majority is down.
    SteersBlindly,
    /// A follower that responds counts as in sync, however far behind it is.
    LagIgnored,
    /// A replica continues alone although the metadata has not retired the others.
    ForcedWithoutFence,
    /// The disk says written when it has only been asked to write.
    WriteLies,
    /// A leader that has stepped down goes on to number batches.
    NumberedAfterwards,
    /// Producers that ask for a majority are answered once the leader has written.
    AnsweredEarly,
    /// Compaction leaves the first record of a key instead of the last one.
    OldValueKept,
    /// Compaction goes beyond what is applied.
    TailCompacted,
    /// A seed is the whole log of whoever gives it, whatever of it is committed.
    TailSeeded,
    /// A trim takes the segment in which the new log start lies.
    TrimGoesFar,
    /// A leader sends its log only once it has committed an entry of its own. Where that needs the very replica that lacks entries, since
    /// a third one is away for good, the group stands still.
    LogSentLate,
    /// What was read for followers answers another request than the one it was read for, if several are under way.
    ReadsMixedUp,
    /// A log that can't be read is taken for an empty one.
    UnreadableEmpty,
    /// A follower at rest believes that its leader lives, however long that has been silent.
    SilenceUnnoticed,
    /// A coordinator answers when it has asked for its write.
    CoordinatorEarly,
    /// A coordinator keeps its memory when its node leads again, whoever led meanwhile.
    CoordinatorKept,
    /// A member of a consumer group goes on reading what it is to give back.
    MemberKeeps,
    /// The leader of a partition answers an acknowledgement of a share group before that is written.
    AcknowledgedEarly,
    /// The leader of a partition forgets the state of a share group while requests still use it.
    StateLetGo,
    /// A share group goes on behind a record before its dead-letter queue has it.
    BuriedEarly,
    /// An instance of Kafka Streams goes on with a task that it is to give back.
    TaskKept,
    /// One node leaves out a record of the metadata.
    MetadataSkipped,
    /// A pipeline's stage that is taken up numbers what it sends from what there is.
    NumberForgotten,
    /// One node's stages leave out ticks.
    TickForgotten,
    /// What comes out of a stage is in another order on every second node, as that of a hash map would be.
    MapOrder,
    /// A base is saved before all that came out was taken.
    BaseHurried,
}

/// A number from the environment.
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// A seed that finds a planted bug, and what is said of it. `known` found it once; a change may make another world of a seed, so others
/// are tried after it.
fn find(known: u64, seeds: std::ops::Range<u64>, run: impl Fn(u64) -> Result<(), String>) -> Option<(u64, String)> {
    std::iter::once(known).chain(seeds).find_map(|seed| match quietly(|| run(seed)) {
        Ok(Ok(())) => None,
        Ok(Err(broken)) => Some((seed, broken)),
        // raft panics on what can't be, which is a find as well.
        Err(_) => Some((seed, "a panic".to_owned())),
    })
}

thread_local! {
    static QUIET: AtomicBool = const { AtomicBool::new(false) };
}

/// Runs something that may panic, and says nothing of it.
fn quietly<R>(run: impl FnOnce() -> R) -> std::thread::Result<R> {
    static HOOK: std::sync::Once = std::sync::Once::new();
    HOOK.call_once(|| {
        let told = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if !QUIET.with(|quiet| quiet.load(Ordering::Relaxed)) {
                told(info);
            }
        }));
    });
    QUIET.with(|quiet| quiet.store(true, Ordering::Relaxed));
    let done = catch_unwind(AssertUnwindSafe(run));
    QUIET.with(|quiet| quiet.store(false, Ordering::Relaxed));
    done
}
