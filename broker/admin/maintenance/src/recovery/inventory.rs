//! Reconciles the hard states and the log inventory with the partitions that the metadata assigns
//! to this broker. These calls block on the disk.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use leat_metadata::JOURNAL_LEVEL;
use leat_replica::ROLLBACK_WARNING;
use leat_storage::{Error, GroupId, HardState, InventoryEntry, Journal};

use leat_node::partition::Partition;
use leat_node::server::Server;

fn local_partitions(server: &Server) -> Vec<Arc<Partition>> {
    let mut local_partitions = server.partitions.all();
    local_partitions.push(server.metadata.clone());
    local_partitions
}

/// Whether the partition's directory holds this replica's log, rather than that of an earlier topic
/// with the same name.
fn has_log(server: &Server, partition: &Partition) -> bool {
    let identity = server.strays.store.lock().identity(&partition.dir_name()).ok().flatten();
    identity.is_some_and(|it| (it.topic_id, it.replica_id) == (partition.group.topic_id, partition.replica_id))
}

/// Creates the inventory from the existing directories, unless it already exists.
pub(super) fn create(server: &Server) -> Result<(), Error> {
    let mut inventory = server.inventory.lock();
    if inventory.exists() {
        return Ok(());
    }
    let inventory_entry = |partition: &Arc<Partition>| {
        let birth_time = server
            .env
            .fs
            .stat(&server.directory.join(partition.dir_name()))
            .ok()
            .filter(|_| has_log(server, partition))?
            .birth_time;
        let index = u64::from(partition.applied() > 0);
        Some((partition.group, InventoryEntry { replica_id: partition.replica_id, birth_time, index }))
    };
    let logs: HashMap<GroupId, InventoryEntry> = local_partitions(server).iter().filter_map(inventory_entry).collect();
    server.env.with_reserve(|| inventory.create(logs.clone()))
}

/// If all hard state was lost, marks the vote as lost in each Raft group in which this broker may
/// have voted, now that the metadata lists them. Replicas that are newer than its data directory
/// may also have lost their logs.
pub fn resolve_lost_state(server: &Server) -> Result<(), Error> {
    if !server.hard_states.lock().has_unresolved_loss() {
        return Ok(());
    }
    let (assigned, first_unknown_replica_id) = (
        local_partitions(server),
        server.peers.local.incarnation_tracker.with(|incarnations| incarnations.next_replica_id),
    );
    // A standalone broker's metadata was rolled back together with its logs.
    let may_be_lost = |partition: &&Arc<Partition>| {
        let is_unknown = partition.group != GroupId::METADATA && partition.replica_id >= first_unknown_replica_id;
        server.metadata.is_replicated() && is_unknown && !has_log(server, partition)
    };
    let lost: Vec<&Arc<Partition>> = assigned.iter().filter(may_be_lost).collect();
    create(server)?;
    let mut inventory = server.inventory.lock();
    for partition in &lost {
        server.env.with_reserve(|| inventory.record(partition.group, InventoryEntry::lost(partition.replica_id)))?;
    }
    inventory.sync()?;
    drop(inventory);
    server.hard_states.lock().resolve_lost_votes(assigned.iter().map(|partition| partition.group))
}

/// Makes the replicas of relaxed topics recover if the page cache was lost: they have acknowledged
/// records that were only there. Otherwise such a replica could elect one that never had them.
/// If the journal is lost too, that applies to all replicas.
pub fn mark_unsynced_replicas(server: &Server, journal: &Journal, is_page_cache_intact: bool) -> Result<(), Error> {
    let needed_journal = !is_page_cache_intact && server.image().level() >= JOURNAL_LEVEL;
    if journal.has_lost_writes() || (needed_journal && journal.was_missing()) {
        let partitions = mark_votes_lost(server, |_| true)?;
        let unreplicated = server.partitions.all().into_iter().filter(|it| !it.is_replicated());
        unreplicated.filter(|it| partitions > 0 && has_log(server, it)).for_each(|it| it.set_end_missing());
        if partitions > 0 {
            tracing::error!(
                partitions,
                "the journal is damaged or missing, so logs may lack their last records and committed offsets; those with \
                 other replicas catch up before they vote"
            );
        }
        return Ok(());
    }
    let is_only_copy = |it: &Arc<Partition>| !it.is_replicated() && !it.config().is_durable();
    if !is_page_cache_intact && server.partitions.all().iter().any(is_only_copy) {
        tracing::warn!(
            "the machine stopped uncleanly; unreplicated partitions with flush.messages above 1 may have lost their \
             last records. {ROLLBACK_WARNING}"
        );
    }
    if is_page_cache_intact {
        return Ok(());
    }
    let partitions = mark_votes_lost(server, |it| it.is_replicated() && !it.config().is_durable())?;
    if partitions > 0 {
        tracing::warn!(
            partitions,
            "the machine stopped uncleanly; replicas with flush.messages above 1 catch up before they vote"
        );
    }
    Ok(())
}

/// Returns how many of the selected replicas were not recovering yet.
fn mark_votes_lost(server: &Server, is_selected: impl Fn(&Partition) -> bool) -> Result<usize, Error> {
    let (mut hard_states, mut count) = (server.hard_states.lock(), 0);
    for partition in server.partitions.all().iter().filter(|it| is_selected(it)) {
        if let Some(stored) = hard_states.get(partition.group).filter(|stored| stored.loss_count().is_none()) {
            hard_states.record(partition.group, HardState::lost(stored.term, 1));
            count += 1;
        }
    }
    server.env.with_reserve(|| hard_states.sync()).map(|()| count)
}

/// Forgets the partitions that were deleted or moved away while the broker was down. Call this at
/// startup, once the metadata is current.
pub fn prune(server: &Server) {
    let assigned: HashSet<GroupId> = local_partitions(server).iter().map(|partition| partition.group).collect();
    server.hard_states.lock().retain(|group| assigned.contains(group));
    server.inventory.lock().retain(|group| assigned.contains(group));
}

/// The unreplicated partitions that must be opened at startup, because they may be unable to lead
/// or will lead in a much later epoch. All others are opened on first use.
pub fn suspect_partitions(server: &Server) -> Vec<Arc<Partition>> {
    let entries = server.env.fs.list(&server.directory).unwrap_or_default();
    let directories: HashSet<String> = entries.into_iter().map(|entry| entry.name).collect();
    let mut partitions = server.partitions.all();
    partitions.retain(|partition| {
        let is_in_inventory = server.inventory.lock().get(partition.group, partition.replica_id).is_some();
        let hard_state = server.hard_states.lock().get(partition.group);
        let needs_recovery =
            server.peers.is_clustered() && hard_state.is_some_and(|hard_state| hard_state.loss_count().is_some());
        !partition.is_replicated()
            && (needs_recovery || is_in_inventory && !directories.contains(&partition.dir_name()))
    });
    partitions
}
