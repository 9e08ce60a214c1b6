//! Statistics of one or more runs.

use std::collections::BTreeMap;

use leat_tests::operator::Action;

/// Event counts, which tests use to check that a run exercised enough.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) nodes: u64,
    pub(super) steps: u64,
    pub(super) committed_batches: u64,
    pub(super) elections: u64,
    pub(super) power_losses: u64,
    pub(super) kills: u64,
    pub(super) lost_nodes: u64,
    /// Times that disks were full, and logs that were read after a bit flip.
    pub(super) full_disks: u64,
    pub(super) bit_flips: u64,
    /// Failed syncs, files made unreadable, and logs repaired from another replica.
    pub(super) failed_syncs: u64,
    pub(super) unreadable_files: u64,
    pub(super) repairs: u64,
    pub(super) truncations: u64,
    pub(super) producer_retries: u64,
    pub(super) trims: u64,
    pub(super) compactions: u64,
    pub(super) snapshot_transfers: u64,
    pub(super) reassignments: u64,
    /// The operator's actions, the forced recoveries that it requested, and how often a group
    /// continued with a majority of replicas that could not trust their logs.
    pub(super) actions: BTreeMap<Action, u64>,
    pub(super) forced_recoveries: u64,
    pub(super) unclean_recoveries: u64,
    /// The operator's commands that were accepted and had an effect.
    pub(super) commands: BTreeMap<&'static str, u64>,
    /// The moves that a controller proposed, and the nodes whose decommissioning it finished.
    pub(super) evacuations: u64,
    pub(super) balancing_moves: u64,
    pub(super) removed_nodes: u64,
    pub(super) coordinator_loads: u64,
    pub(super) offset_commits: u64,
    /// Group heartbeats that reached the coordinator.
    pub(super) heartbeats: u64,
    /// Times that a leader loaded a share group's state, and the records delivered.
    pub(super) share_state_loads: u64,
    pub(super) share_deliveries: u64,
    /// Records in a dead-letter queue.
    pub(super) dead_letters: u64,
    /// Pipeline counts: stage takeovers, those that promoted a standby, state snapshots, ticks,
    /// results and late rows.
    pub(super) takeovers: u64,
    pub(super) standby_promotions: u64,
    pub(super) state_snapshots: u64,
    pub(super) ticks: u64,
    pub(super) results: u64,
    pub(super) late_rows: u64,
    /// Runs in which clients got their records while links stayed cut.
    pub(super) progress_checks: u64,
    /// Hash of all events, in order.
    pub(super) trace_hash: u64,
}

impl Summary {
    pub(super) fn add(&mut self, other: &Self) {
        self.nodes += other.nodes;
        self.steps += other.steps;
        self.committed_batches += other.committed_batches;
        self.elections += other.elections;
        self.power_losses += other.power_losses;
        self.kills += other.kills;
        self.lost_nodes += other.lost_nodes;
        self.full_disks += other.full_disks;
        self.bit_flips += other.bit_flips;
        self.failed_syncs += other.failed_syncs;
        self.unreadable_files += other.unreadable_files;
        self.repairs += other.repairs;
        self.truncations += other.truncations;
        self.producer_retries += other.producer_retries;
        self.trims += other.trims;
        self.compactions += other.compactions;
        self.snapshot_transfers += other.snapshot_transfers;
        self.reassignments += other.reassignments;
        for (action, count) in &other.actions {
            *self.actions.entry(*action).or_default() += count;
        }
        self.forced_recoveries += other.forced_recoveries;
        self.unclean_recoveries += other.unclean_recoveries;
        for (command, count) in &other.commands {
            *self.commands.entry(command).or_default() += count;
        }
        self.evacuations += other.evacuations;
        self.balancing_moves += other.balancing_moves;
        self.removed_nodes += other.removed_nodes;
        self.coordinator_loads += other.coordinator_loads;
        self.offset_commits += other.offset_commits;
        self.heartbeats += other.heartbeats;
        self.share_state_loads += other.share_state_loads;
        self.share_deliveries += other.share_deliveries;
        self.dead_letters += other.dead_letters;
        self.takeovers += other.takeovers;
        self.standby_promotions += other.standby_promotions;
        self.state_snapshots += other.state_snapshots;
        self.ticks += other.ticks;
        self.results += other.results;
        self.late_rows += other.late_rows;
        self.progress_checks += other.progress_checks;
    }
}
