//! Tracks for how long the brokers have been unchanged, so that a restart or a deployment in
//! progress moves nothing.

use std::collections::BTreeMap;

use leat_metadata::record::BrokerMode;

use super::has_elapsed;
use super::moves::{Moves, Purpose};
use crate::Cluster;

/// A move gives up on a broker that has been down for this many times `leat.balancer.delay.ms`,
/// because that discards what the broker has copied.
const LOST_AFTER_DELAYS: u64 = 5;
const LOST_AFTER_MS_MIN: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Stability {
    /// The mode of each broker, and its incarnation if it is alive.
    brokers: BTreeMap<i32, (BrokerMode, Option<u64>)>,
    down_since_ms: BTreeMap<i32, i64>,
    /// What keeps the cluster from being stable.
    obstacle: Option<String>,
    /// When a broker or the obstacle last changed, or a balancing move was cancelled.
    disturbed_at_ms: i64,
    /// Since when the cluster has not been stable.
    unstable_since_ms: Option<i64>,
}

impl Stability {
    /// Returns whether the wait for stability starts again.
    pub(super) fn update(&mut self, cluster: Cluster<'_>, moves: &Moves, was_cancelled: bool) -> bool {
        let Cluster { image, observed, .. } = cluster;
        let state = |node| (image.broker_mode(node), observed.brokers.get(&node).map(|broker| broker.incarnation));
        let brokers: BTreeMap<_, _> = image.brokers().map(|broker| (broker.node_id, state(broker.node_id))).collect();
        let down = brokers.iter().filter(|(_, (_, incarnation))| incarnation.is_none());
        let down_since = |node: i32| (node, self.down_since_ms.get(&node).copied().unwrap_or(observed.now_ms));
        self.down_since_ms = down.map(|(node, _)| down_since(*node)).collect();

        let obstacle = obstacle(&brokers, moves).or_else(|| missing_racks(cluster));
        let is_disturbed = was_cancelled || brokers != self.brokers || obstacle != self.obstacle;
        (self.brokers, self.obstacle) = (brokers, obstacle);
        if is_disturbed || observed.now_ms < self.disturbed_at_ms {
            self.disturbed_at_ms = observed.now_ms;
        }
        self.unstable_since_ms = match self.unstable_since_ms {
            _ if self.is_stable(cluster) => None,
            Some(since_ms) if !was_cancelled => Some(since_ms),
            _ => Some(observed.now_ms),
        };
        is_disturbed
    }

    pub(super) fn is_stable(&self, cluster: Cluster<'_>) -> bool {
        !self.brokers.is_empty()
            && self.obstacle.is_none()
            && has_elapsed(cluster, self.disturbed_at_ms, cluster.settings.delay_ms)
    }

    /// Whether the cluster has failed to become stable for so long that a full disk cannot wait.
    pub(super) fn is_overdue(&self, cluster: Cluster<'_>) -> bool {
        self.unstable_since_ms.is_some_and(|since_ms| has_elapsed(cluster, since_ms, cluster.settings.delay_ms))
    }

    /// Whether a broker has been down for so long that moves to it should not wait any longer.
    pub(super) fn is_lost(&self, cluster: Cluster<'_>, node: i32) -> bool {
        let after_ms = cluster.settings.delay_ms.saturating_mul(LOST_AFTER_DELAYS).max(LOST_AFTER_MS_MIN);
        self.down_since_ms.get(&node).is_some_and(|since_ms| has_elapsed(cluster, *since_ms, after_ms))
    }

    /// Why the cluster is not stable.
    pub(super) fn describe(&self, cluster: Cluster<'_>) -> String {
        if self.brokers.is_empty() {
            return "The metadata leader has not examined the cluster yet.".to_owned();
        }
        self.obstacle.clone().unwrap_or_else(|| {
            let stable_ms = cluster.observed.now_ms.abs_diff(self.disturbed_at_ms);
            let seconds = cluster.settings.delay_ms.saturating_sub(stable_ms).div_ceil(1000);
            format!("The cluster has to be stable for another {seconds} s (leat.balancer.delay.ms).")
        })
    }
}

fn obstacle(brokers: &BTreeMap<i32, (BrokerMode, Option<u64>)>, moves: &Moves) -> Option<String> {
    let of_broker = brokers.iter().find_map(|(node, state)| match state {
        (BrokerMode::Maintenance, _) => Some(format!("Broker {node} is in maintenance.")),
        (BrokerMode::Decommissioning, _) => Some(format!("Broker {node} is being decommissioned.")),
        (BrokerMode::Active, None) => Some(format!("Broker {node} is down.")),
        (BrokerMode::Active, Some(_)) => None,
    });
    of_broker.or_else(|| moves.with_purpose(Purpose::Other).next().map(|_| "Other moves are in progress.".to_owned()))
}

/// Moves would put several replicas into the real rack of a broker that has lost its label.
fn missing_racks(cluster: Cluster<'_>) -> Option<String> {
    let problem = crate::health::missing_racks(cluster.image).filter(|_| !cluster.settings.accepts_missing_racks)?;
    Some(format!("{}. See `leat cluster health`.", problem.summary))
}
