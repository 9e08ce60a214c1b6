//! Leaves a broker that hangs, or whose machine has vanished, long before `request.timeout.ms`.
//!
//! Silence alone closes nothing, because the broker may be merely slow. While a response is overdue,
//! the client asks the other brokers, and gives up on it only if they name another leader or
//! coordinator.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::{Cluster, ConnectionKind};
use crate::Error;
use crate::log_limit::warn_limited;
use crate::net::Connection;

/// After this long, a response is overdue. It is less than an election takes.
pub(crate) const OVERDUE: Duration = Duration::from_secs(1);

const WARNING_DELAY: Duration = Duration::from_secs(5);

/// The time between two lookups, which grows with the time that a response has been awaited.
pub(crate) fn lookup_interval(waited: Duration) -> Duration {
    (waited / 8).clamp(Duration::from_millis(400), Duration::from_secs(2))
}

/// Watches the requests to partition leaders, until the cluster is closed or dropped.
pub(super) async fn watch_leaders(cluster: Weak<Cluster>) {
    let mut next_lookup_at = Instant::now();
    while let Some(cluster) = cluster.upgrade().filter(|cluster| !*cluster.closed.borrow()) {
        let (now, mut refreshes) = (Instant::now(), cluster.refreshes());
        let waits = cluster.check_leaders(now);
        let until_overdue = waits.iter().filter(|waited| **waited < OVERDUE).map(|waited| OVERDUE - *waited);
        let mut wake_at = now + until_overdue.min().unwrap_or(OVERDUE);
        if let Some(waited) = waits.into_iter().filter(|waited| *waited >= OVERDUE).min() {
            if next_lookup_at <= now {
                cluster.request_refresh();
                next_lookup_at = now + lookup_interval(waited);
            }
            wake_at = wake_at.min(next_lookup_at);
        }
        drop(cluster);
        tokio::select! {
            biased;
            _ = refreshes.changed() => {}
            () = sleep_until(wake_at) => {}
        }
    }
}

impl Cluster {
    /// Abandons the overdue requests to brokers that have lost a partition since. Returns how long
    /// each connection has been waiting, unless there is no other broker to ask.
    fn check_leaders(&self, now: Instant) -> Vec<Duration> {
        let (peers, metadata, mut waits) = (self.peers.lock().clone(), self.metadata(), Vec::new());
        for ((address, kind), peer) in peers {
            let Some(wait) = peer.response_wait(&self.config).filter(|wait| wait.needs_leader) else { continue };
            let waited = now.saturating_duration_since(wait.expected_at);
            let is_deposed = metadata.lost_leadership_at(&address).is_some_and(|at| at >= wait.sent_at);
            // A fetch may go to a follower, and can be repeated at no risk.
            let is_fetch = matches!(kind, ConnectionKind::Fetch | ConnectionKind::AlternateFetch);
            if waited >= OVERDUE && (is_deposed || (is_fetch && !metadata.addresses().contains(&address))) {
                self.abandon(&address, kind);
            } else if waited >= WARNING_DELAY {
                warn_limited!(self.log_limit, address, address, ?waited, "a broker does not respond; waiting");
            }
            if waited < OVERDUE || self.can_fail_over(&address) {
                waits.push(waited);
            }
        }
        waits
    }

    /// Fails all that waits for one connection of a broker.
    pub(crate) fn abandon(&self, address: &str, kind: ConnectionKind) {
        let Some(peer) = self.peers.lock().get(&(address.to_owned(), kind)).cloned() else { return };
        warn_limited!(
            self.log_limit,
            address,
            address,
            "a broker does not respond, and the cluster has moved on; retrying elsewhere"
        );
        peer.abandon();
    }

    /// Whether a broker does not respond, and there is another one to ask about it.
    pub(crate) fn can_fail_over(&self, address: &str) -> bool {
        self.unresponsive_at(address).is_some() && self.metadata().addresses().iter().any(|other| other != address)
    }

    /// The last sign that a broker does not respond on one of its connections, if it is recent.
    pub(super) fn unresponsive_at(&self, address: &str) -> Option<Instant> {
        let peers = self.peers.lock();
        let signs = peers.iter().filter(|((other, _), _)| other == address).map(|((_, kind), peer)| {
            let expected_at = peer.response_wait(&self.config).map(|wait| wait.expected_at);
            // On its own, a connection attempt that has just begun says nothing about the open connections.
            let attempt_at =
                peer.unresponsive_at().filter(|_| *kind == ConnectionKind::General || expected_at.is_none());
            expected_at.filter(|at| at.elapsed() >= OVERDUE).max(attempt_at)
        });
        signs.max().flatten()
    }

    /// Runs a query that any broker can answer, and that may run twice. If its response is overdue,
    /// a second broker gets it too.
    pub(crate) async fn query_any<T, F>(&self, query: impl Fn(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let hedge = async {
            loop {
                sleep(OVERDUE).await;
                if let Ok(connection) = self.any_connection().await
                    && self.unresponsive_at(connection.address()).is_none()
                    && let Ok(output) = query(connection).await
                {
                    return output;
                }
            }
        };
        tokio::select! {
            biased;
            result = async { query(self.any_connection().await?).await } => result,
            output = Box::pin(hedge) => Ok(output),
        }
    }
}
