//! The shard's part in replica recovery: publishes the recovery state, updates the inventory, and
//! quarantines diverged logs.

use leat_disk::{Slot, Writer};
use leat_replica::ROLLBACK_WARNING;
use prometheus::IntGauge;

use super::{Phase, ReplicaDriver, ShardIo};
use crate::peers::Peers;
use crate::shard::{ShardContext, log_inventory};

/// The fatal error of a broker whose metadata log was quarantined: its image cannot be rolled back
/// while it runs.
pub const METADATA_DIVERGED: &str = "the metadata log was deleted, or quarantined because it has entries that the cluster's log does not; start \
 the broker again";

/// Counts a replica in the gauge of recovering replicas until dropped.
pub(super) struct RecoveryGuard(IntGauge);

impl Drop for RecoveryGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl ReplicaDriver {
    /// Executes the effects of a recovery. Returns false if that stopped the replica.
    pub(super) fn apply_recovery_effects(&mut self, slot: Slot, io: &ShardIo<'_>) -> bool {
        let Phase::Open(open_replica) = &mut self.phase else { return false };
        let (partition, metrics) = (&self.partition, &io.context.metrics);
        if std::mem::take(&mut self.effects.is_unclean) {
            metrics.unclean_elections.inc();
            partition.set_rolled_back();
            tracing::warn!(
                partition = %partition.dir_name(), end_offset = open_replica.replica.report().end_offset,
                "a majority of the replicas was restored or has lost its data; continuing with the longest log. \
                 {ROLLBACK_WARNING}"
            );
        }
        if open_replica.replica.is_recovering() != open_replica.recovery_guard.is_some() {
            partition.set_recovering(open_replica.replica.is_recovering());
            io.context.peers.set_corrupt(partition.group, partition.is_recovering() || self.corruption.is_some());
            open_replica.recovery_guard = open_replica.replica.is_recovering().then(|| {
                metrics.recovering_replicas.inc();
                // A sole replica is reported as the leader before it is opened, so retract that
                // report.
                io.context.peers.leader_cache.report_step_down(partition.group);
                RecoveryGuard(metrics.recovering_replicas.clone())
            });
        }
        if !self.effects.has_diverged {
            return true;
        }
        tracing::error!(
            partition = %partition.dir_name(),
            "the log has committed entries that the leader's log does not; quarantining it (`leat strays list`)"
        );
        self.abandon_log(slot, io.writer, &io.context.peers);
        false
    }

    /// Updates the set of replicas that a recovering replica needs reports from. Call this when the
    /// partition's replicas or the live brokers have changed.
    pub(in crate::shard) fn update_roster(&mut self, context: &ShardContext) {
        if let Phase::Open(open_replica) = &mut self.phase {
            open_replica.replica.set_roster(log_inventory::roster(context, &self.partition));
        }
    }

    /// Stops the replica, and restarts it without its log once the log is closed.
    pub(in crate::shard) fn abandon_log(&mut self, slot: Slot, writer: &Writer, peers: &Peers) {
        self.is_abandoned = true;
        self.release_log(slot, writer);
        peers.leader_cache.report_step_down(self.partition.group);
    }

    /// Updates the inventory once a record of a new segment is applied, and therefore on stable
    /// storage. This makes the loss of the newest segment detectable even after a crash. Returns
    /// true if the caller must queue an update for other entries.
    pub(in crate::shard) fn track_applied_index(&mut self, context: &ShardContext) -> bool {
        let Phase::Open(open_replica) = &mut self.phase else { return false };
        let applied = open_replica.replica.applied();
        if std::mem::replace(&mut open_replica.inventory_checked_index, applied) == applied {
            return false;
        }
        let active_base_offset = open_replica.active_base_offset;
        // The first segment starts with entries that have no records.
        let has_applied_record = open_replica.inventory_segment.is_none()
            || active_base_offset < Some(open_replica.replica.applied_end_offset());
        if active_base_offset != open_replica.inventory_segment && has_applied_record {
            open_replica.inventory_segment = active_base_offset;
            let (shard_context, partition) = (context.clone(), self.partition.clone());
            context.pool.spawn(move || log_inventory::record_log(&shard_context, &partition, applied));
            return false;
        }
        !std::mem::replace(&mut open_replica.is_inventory_update_queued, true)
    }

    /// The index for a queued update of the inventory.
    pub(in crate::shard) fn take_inventory_update(&mut self) -> Option<u64> {
        let Phase::Open(open_replica) = &mut self.phase else { return None };
        open_replica.is_inventory_update_queued = false;
        Some(open_replica.replica.applied())
    }
}
