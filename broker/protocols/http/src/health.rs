//! Liveness and readiness checks. An error is a human-readable reason.

use std::time::Duration;

use leat_maintenance::recovery::wait_reasons;
use leat_maintenance::watchdog;
use leat_node::fence::FenceReason;
use leat_node::server::Server;

/// Why the broker is not alive, or not ready.
#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    #[error("a disk I/O thread has exited")]
    DiskThreadExited,
    #[error("the disk has failed a write of the metadata or of votes; check it, and restart the broker")]
    NeedsRestart,
    #[error("the broker is stopping")]
    Stopping,
    #[error("the broker was removed from its cluster; stop it")]
    Removed,
    #[error("the broker is fenced: {0}")]
    Fenced(FenceReason),
    #[error("the broker's metadata may be outdated: {reason}")]
    StaleMetadata { reason: String },
    #[error("the broker is starting: waiting for the metadata leader; brokers {alive:?} are up")]
    NoMetadataLeader { alive: Vec<i32> },
    #[error("the broker is starting: its metadata is not loaded yet")]
    Loading,
    #[error("the broker is catching up; replicas that are not in sync yet: {count}")]
    CatchingUp { count: usize },
    #[error("{0}")]
    Fatal(String),
    #[error(transparent)]
    Shard(#[from] watchdog::ShardFault),
}

impl HealthError {
    /// Whether a client should wait for the broker.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(self, Self::StaleMetadata { .. } | Self::NoMetadataLeader { .. } | Self::Loading)
    }
}

/// How long a shard may take to respond. Even a busy shard responds within milliseconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks that nothing has failed, no thread has exited, and every shard accepts commands.
pub async fn check_liveness(server: &Server) -> Result<(), HealthError> {
    if let Some(reason) = server.failed.borrow().clone() {
        return Err(HealthError::Fatal(reason));
    }
    // A stopping broker shuts down its shards on purpose.
    if *server.stopping.borrow() {
        return Ok(());
    }
    if server.peers.fence.needs_restart() {
        return Err(HealthError::NeedsRestart);
    }
    if server.pool.has_panicked() {
        return Err(HealthError::DiskThreadExited);
    }
    Ok(watchdog::check_shards(server, RESPONSE_TIMEOUT).await?)
}

/// Checks that the broker accepts and serves clients.
pub(super) async fn check_readiness(server: &Server) -> Result<(), HealthError> {
    if let Some(reason) = server.failed.borrow().clone() {
        return Err(HealthError::Fatal(reason));
    }
    if *server.stopping.borrow() {
        return Err(HealthError::Stopping);
    }
    if server.is_removed() {
        return Err(HealthError::Removed);
    }
    if !server.is_serving() {
        if server.metadata.is_recovering()
            && let Some(reason) = wait_reasons::reason(server, &server.metadata).await
        {
            return Err(HealthError::StaleMetadata { reason });
        }
        if server.peers.is_clustered() && !server.is_caught_up() {
            let live_brokers: Vec<i32> = server.peers.alive().keys().copied().collect();
            return Err(HealthError::NoMetadataLeader { alive: live_brokers });
        }
        return Err(HealthError::Loading);
    }
    server.peers.fence.reason().map_or(Ok(()), |reason| Err(HealthError::Fenced(reason)))
}
