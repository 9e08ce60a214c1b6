//! What happened in a world, or in many.

use std::collections::BTreeMap;

use leat_tests::operator::Action;

/// What happened, to see that enough did.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) nodes: u64,
    pub(super) steps: u64,
    pub(super) batches: u64,
    pub(super) leaders: u64,
    pub(super) power_cuts: u64,
    pub(super) kills: u64,
    pub(super) lost: u64,
    /// Times that disks were full, and logs that were read after a bit of them had changed.
    pub(super) full: u64,
    pub(super) rots: u64,
    /// Syncs that failed, files that could not be read any more, and logs that came from another replica for it.
    pub(super) failed_syncs: u64,
    pub(super) spoilt: u64,
    pub(super) mended: u64,
    pub(super) cuts: u64,
    pub(super) repeats: u64,
    pub(super) trims: u64,
    pub(super) compactions: u64,
    pub(super) seeds: u64,
    pub(super) moves: u64,
    /// What the operator did, the forced recoveries that it requested, and how often a distrusted majority continued.
    pub(super) actions: BTreeMap<Action, u64>,
    pub(super) recoveries: u64,
    pub(super) convergences: u64,
    pub(super) loads: u64,
    pub(super) commits: u64,
    /// Heartbeats of a group that reached its coordinator.
    pub(super) beats: u64,
    /// Times that a leader took up the records of a share group, and how many it gave out.
    pub(super) shares: u64,
    pub(super) deliveries: u64,
    /// Records in a dead-letter queue.
    pub(super) letters: u64,
    /// Of a pipeline: stages that were taken up, those of them that had stood by, their bases and ticks, and what came out.
    pub(super) takeovers: u64,
    pub(super) standbys: u64,
    pub(super) bases: u64,
    pub(super) ticks: u64,
    pub(super) results: u64,
    pub(super) late: u64,
    /// Of everything that happened, in order.
    pub(super) trace: u64,
}

impl Summary {
    pub(super) fn add(&mut self, other: &Self) {
        self.nodes += other.nodes;
        self.steps += other.steps;
        self.batches += other.batches;
        self.leaders += other.leaders;
        self.power_cuts += other.power_cuts;
        self.kills += other.kills;
        self.lost += other.lost;
        self.full += other.full;
        self.rots += other.rots;
        self.failed_syncs += other.failed_syncs;
        self.spoilt += other.spoilt;
        self.mended += other.mended;
        self.cuts += other.cuts;
        self.repeats += other.repeats;
        self.trims += other.trims;
        self.compactions += other.compactions;
        self.seeds += other.seeds;
        self.moves += other.moves;
        for (action, count) in &other.actions {
            *self.actions.entry(*action).or_default() += count;
        }
        self.recoveries += other.recoveries;
        self.convergences += other.convergences;
        self.loads += other.loads;
        self.commits += other.commits;
        self.beats += other.beats;
        self.shares += other.shares;
        self.deliveries += other.deliveries;
        self.letters += other.letters;
        self.takeovers += other.takeovers;
        self.standbys += other.standbys;
        self.bases += other.bases;
        self.ticks += other.ticks;
        self.results += other.results;
        self.late += other.late;
    }
}
