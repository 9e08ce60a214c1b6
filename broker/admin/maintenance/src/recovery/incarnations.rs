//! Detects rollbacks of the data directory, and maintains the incarnations file that reveals them.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_storage::{Env, HardStateStore, Incarnations, Provenance};
use tokio::sync::watch;

use super::inventory;
use leat_node::clock::local_ms;
use leat_node::error::Error;
use leat_node::server::Server;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often a clustered broker saves its incarnation. Other brokers can detect a restored disk
/// snapshot that is older than this.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// The incarnations of a data directory, including that of this process.
#[derive(Debug)]
pub struct IncarnationHistory {
    pub incarnations: Incarnations,
    /// Whether the incarnations file exists.
    pub is_stored: bool,
}

impl IncarnationHistory {
    /// Reads the incarnations file, and marks all replicas for recovery if the data directory is a
    /// copy. Call this before any replica is opened.
    pub fn load(env: &Env, directory: &Path, hard_states: &mut HardStateStore) -> Result<IncarnationHistory, Error> {
        let (mut incarnations, is_stored, is_copy) = match Incarnations::load(env, directory)? {
            Provenance::Absent => (Incarnations::default(), false, false),
            Provenance::Original(stored) => (stored, true, false),
            Provenance::Copy(stored) => (stored, true, true),
        };
        if is_copy {
            tracing::warn!(
                directory = %directory.display(),
                "the data directory is a copy or a restored backup; each replica catches up with its peers \
                 before it participates, and a sole replica continues where the copy ends"
            );
            hard_states.mark_all_votes_lost()?;
        }
        if hard_states.has_unresolved_loss() {
            incarnations.restart(now_ms());
        } else {
            incarnations.start(now_ms());
        }
        Ok(IncarnationHistory { incarnations, is_stored })
    }
}

fn now_ms() -> u64 {
    local_ms().max(0).cast_unsigned()
}

/// Saves the incarnations file, then exposes the new state to other brokers. Blocks. If the disk is
/// full, the broker continues without saving.
pub fn save(server: &Server) {
    let _guard = server.incarnations_lock.lock();
    let (tracker, image) = (&server.peers.local.incarnation_tracker, server.image());
    if !server.directory.join("meta").exists() {
        return;
    }
    let is_current = server.is_caught_up() && !server.hard_states.lock().has_unresolved_loss();
    let incarnations = tracker.with(|tracked| {
        tracked.increment_sequence();
        tracked.address.clone_from(&server.peers.local.address);
        if is_current {
            tracked.next_replica_id = image.next_replica_id();
            tracked.peers.retain(|node_id, _| image.broker(*node_id).is_some());
        }
        tracked.clone()
    });
    match server.peers.fence.probe_disk(|| incarnations.save(&server.env, &server.directory)) {
        Ok(()) => tracker.set_saved(incarnations.current()),
        Err(error) if error.is_full() => {}
        Err(error) => tracing::warn!(%error, "could not save the broker's incarnation"),
    }
}

/// Creates the inventory and the incarnations file. Blocks.
pub fn enable(server: &Server) {
    match inventory::create(server) {
        Err(error) if !error.is_full() => tracing::warn!(%error, "could not create the inventory of logs"),
        _ => save(server),
    }
}

/// Saves the incarnations file when it has changed, and puts all replicas into recovery if another
/// broker has seen a later state of it.
pub async fn run(server: Arc<Server>, mut stop: watch::Receiver<bool>) {
    let (tracker, mut saved_at) = (&server.peers.local.incarnation_tracker, Instant::now());
    let mut is_due = false;
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = tracker.save_needed.notified() => is_due = true,
            _ = stop.wait_for(|stop| *stop) => return,
        }
        if let Some(reporter) = tracker.rollback_reporter() {
            if let Err(error) = start_recovery_of_all_replicas(&server, reporter).await {
                return server
                    .fail(&format!("the data directory was rolled back and cannot be marked for recovery: {error}"));
            }
            server.run_blocking(save).await;
        }
        let image = server.image();
        if !server.is_caught_up() {
            continue;
        }
        if let Some(Err(error)) = server.run_blocking(inventory::resolve_lost_state).await {
            tracing::warn!(%error, "could not record which replicas have to recover");
        }
        is_due |= saved_at.elapsed() >= SAVE_INTERVAL;
        is_due |= tracker.with(|incarnations| incarnations.next_replica_id != image.next_replica_id());
        if is_due && server.peers.is_clustered() || !tracker.is_saved() {
            (is_due, saved_at) = (false, Instant::now());
            server.run_blocking(enable).await;
        }
    }
}

async fn start_recovery_of_all_replicas(server: &Arc<Server>, reporter: i32) -> Result<(), leat_storage::Error> {
    tracing::warn!(
        seen_by = reporter,
        "the data directory is older than the state another broker has seen; each replica catches up with \
         its peers before it participates"
    );
    let mark_votes_lost = || server.run_blocking(|server| server.hard_states.lock().mark_all_votes_lost());
    // Mark the votes as lost twice: first for replicas opened from now on, then again to override
    // what the open ones have stored in the meantime.
    mark_votes_lost().await.transpose()?;
    for shard in server.shards() {
        shard.start_recovery().await;
    }
    mark_votes_lost().await.transpose()?;
    server.peers.local.incarnation_tracker.restart(now_ms());
    Ok(())
}
