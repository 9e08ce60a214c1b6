//! Maintains the log inventory, a durable list of this broker's logs, and checks each log against
//! it for lost data before its replica participates in its Raft group. These calls block on the
//! disk.

use leat_replica::Roster;
use leat_storage::{Error, GroupId, HardState, InventoryEntry};

use super::ShardContext;
use crate::partition::Partition;

/// Number of ticks that an outdated metadata log waits to learn of brokers that it does not list.
const METADATA_GRACE_TICKS: usize = 20;

/// The state that a replica is opened with, besides its log.
pub(super) struct VerifiedState {
    /// The term and vote. The vote is marked as lost if the replica has to recover.
    pub(super) hard_state: HardState,
    pub(super) had_entries: bool,
    /// The replica has voted, but stopped before it created its log. It recovers only as a precaution.
    pub(super) is_new: bool,
}

/// Checks a log that ends at `last_index` against the inventory. If it may have lost data, that
/// fact is on stable storage when this returns.
pub(super) fn check(context: &ShardContext, partition: &Partition, last_index: u64) -> Result<VerifiedState, Error> {
    let (group, directory_created_at) = (partition.group, birth_time(context, partition));
    let inventory_entry = context.inventory.lock().get(group, partition.replica_id);
    // A power loss can take the inventory's latest records.
    let is_inventory_complete = context.is_same_boot && context.inventory.lock().was_intact();
    let mut hard_states = context.hard_states.lock();
    let stored_hard_state = hard_states.get(group);
    let loss_reason = match (inventory_entry, directory_created_at) {
        _ if stored_hard_state.is_some_and(|hard_state| hard_state.loss_count().is_some()) => None,
        (Some(_), None) => Some("its directory is missing"),
        (Some(inventory_entry), Some(directory_created_at)) if inventory_entry.birth_time != directory_created_at => {
            Some("its directory was replaced by a copy")
        }
        (Some(inventory_entry), _) if last_index < inventory_entry.index => {
            partition.set_end_missing();
            Some("its log is shorter than it was")
        }
        // Without an inventory, this is the only evidence of a loss. A crash before the first entry
        // looks the same.
        (None, None) if stored_hard_state.is_some() => Some("it has voted, but has no directory"),
        _ => None,
    };
    let is_being_added = partition.placement().adding().any(|added| added.id == partition.replica_id);
    let is_new = loss_reason.is_some() && inventory_entry.is_none() && (is_inventory_complete || is_being_added);
    if let Some(reason) = loss_reason {
        if is_new {
            tracing::info!(partition = %partition.dir_name(), "a new replica has no log yet; it catches up before it votes");
        } else {
            tracing::warn!(partition = %partition.dir_name(), reason, "a replica may have lost acknowledged records");
        }
        hard_states.mark_vote_lost(group)?;
    }
    let hard_state = hard_states.get(group).unwrap_or_default();
    drop(hard_states);
    if last_index > 0 {
        record_log(context, partition, applied_index(context, partition).clamp(1, last_index));
    }
    Ok(VerifiedState {
        hard_state,
        is_new,
        had_entries: inventory_entry
            .is_some_and(|inventory_entry| inventory_entry.index > 0 || directory_created_at.is_none()),
    })
}

/// The last entry that a log is known to have applied, which is therefore committed and synced. 0 if
/// the log may not be the one that the inventory describes.
pub(super) fn applied_index(context: &ShardContext, partition: &Partition) -> u64 {
    let is_recovering = context.hard_states.lock().get(partition.group).is_some_and(|it| it.loss_count().is_some());
    let entry = context.inventory.lock().get(partition.group, partition.replica_id);
    entry
        .filter(|entry| entry.index > 1 && !is_recovering && Some(entry.birth_time) == birth_time(context, partition))
        .map_or(0, |entry| entry.index)
}

/// Records in the inventory that a log has applied its entries up to `index`. Index 1 only means that
/// it has an entry.
pub(super) fn record_log(context: &ShardContext, partition: &Partition, index: u64) {
    let Some(directory_created_at) = birth_time(context, partition).filter(|_| !partition.is_removed()) else { return };
    let inventory_entry = InventoryEntry { replica_id: partition.replica_id, birth_time: directory_created_at, index };
    if let Err(error) = context.inventory.lock().record(partition.group, inventory_entry)
        && !error.is_full()
    {
        tracing::warn!(partition = %partition.dir_name(), %error, "could not add a log to the inventory");
    }
}

/// Records a log that the broker itself has swapped in, so that it is not later mistaken for a
/// restored backup.
pub(super) fn record_replaced_log(context: &ShardContext, partition: &Partition) {
    record_log(context, partition, 1);
    if let Err(error) = context.inventory.lock().sync() {
        tracing::warn!(%error, "could not sync the inventory of logs");
    }
}

/// Removes the hard state and inventory entry of a removed replica, and releases its directory to
/// the next one.
pub(super) fn forget(context: &ShardContext, partition: &Partition) {
    context.hard_states.lock().remove(partition.group);
    context.inventory.lock().forget(partition.group);
    context.pending_deletions.finish(partition);
}

/// The replicas that a recovering replica needs reports from, as far as the metadata knows them.
pub(super) fn roster(context: &ShardContext, partition: &Partition) -> Roster {
    let members = partition.placement().members().map(|replica| replica.id).collect();
    match partition.group {
        GroupId::METADATA => {
            let grace_ticks = if context.peers.is_clustered() { METADATA_GRACE_TICKS } else { 0 };
            Roster::Metadata { members, brokers_min: context.brokers_min.max(context.peers.alive().len()), grace_ticks }
        }
        _ => Roster::Partition { members },
    }
}

fn birth_time(context: &ShardContext, partition: &Partition) -> Option<u64> {
    context.env.fs.stat(&context.directory.join(partition.dir_name())).ok().map(|stat| stat.birth_time)
}
