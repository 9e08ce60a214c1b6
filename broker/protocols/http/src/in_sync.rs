//! `/readyz?in-sync`: whether every replica has caught up since the broker started, which a rolling
//! restart has to wait for.
//!
//! A replica that was in sync once is never checked again, so the failure of another broker cannot
//! fail this check.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_node::partition::{Partition, State};
use leat_node::server::Server;
use tokio::sync::Mutex;
use tokio::task::yield_now;

use crate::health::HealthError;

/// How long a partition without a leader is waited for. It may have lost its majority for good.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(30);

/// The replicas that are checked before other requests get a turn.
const REPLICAS_PER_STEP: usize = 500;

/// The replicas that have not caught up yet; `None` until the first check.
#[derive(Debug, Default)]
pub(crate) struct InSyncCheck(Mutex<Option<Vec<PendingReplica>>>);

#[derive(Debug)]
struct PendingReplica {
    partition: Arc<Partition>,
    leaderless_since: Option<Instant>,
    is_done: bool,
}

impl InSyncCheck {
    /// The broker must be serving, so that it has all its partitions.
    pub(crate) async fn check(&self, server: &Server) -> Result<(), HealthError> {
        let mut pending = self.0.lock().await;
        let is_first_check = pending.is_none();
        let pending = pending.get_or_insert_with(|| {
            let partitions = [server.metadata.clone()].into_iter().chain(server.partitions.all());
            partitions.map(|partition| PendingReplica { partition, leaderless_since: None, is_done: false }).collect()
        });
        for replicas in pending.chunks_mut(REPLICAS_PER_STEP) {
            for replica in replicas {
                replica.is_done |= replica.has_caught_up(server);
            }
            yield_now().await;
        }
        let previous_count = pending.len();
        pending.retain(|replica| !replica.is_done);
        let Some(first) = pending.first() else { return Ok(()) };
        // The probe needs no authentication, so only the log names a topic.
        if pending.len() != previous_count || is_first_check {
            tracing::info!(count = pending.len(), example = %first.partition.dir_name(), "replicas are not in sync yet");
        }
        Err(HealthError::CatchingUp { count: pending.len() })
    }
}

impl PendingReplica {
    /// Also true if there is nothing to wait for.
    fn has_caught_up(&mut self, server: &Server) -> bool {
        let partition = &self.partition;
        let is_being_added = partition.placement().adding().any(|replica| replica.node_id == server.node_id);
        if partition.is_removed() || !partition.is_replicated() || is_being_added {
            return true;
        }
        let is_intact = partition.state() == State::Open && !partition.is_recovering();
        // Startup has waited for the metadata, of which this broker may be only an observer.
        if partition.group == server.metadata.group {
            return is_intact;
        }
        let alive = server.peers.alive();
        let Some(report) = server.leader_of(partition.group).filter(|it| alive.contains_key(&it.leader)) else {
            return self.leaderless_since.get_or_insert_with(Instant::now).elapsed() >= LEADERLESS_TIMEOUT;
        };
        self.leaderless_since = None;
        is_intact && report.in_sync.contains(&server.node_id)
    }
}
