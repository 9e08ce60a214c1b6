//! Balancing and decommissioning, which the metadata leader runs. Every step is derived from the
//! image, so a new leader continues where the last one stopped. A [`Controller`] holds only what
//! may be lost: timers, the rest of a balancing plan, and the moves that operators have cancelled.
//!
//! ```text
//! moves         the moves in progress, and which of them make progress
//! stability     how long the brokers have been unchanged, or down
//! decommission  evacuates brokers, then unregisters them
//! balancer      runs the planner's moves, a few at a time
//! ```

mod balancer;
mod decommission;
mod moves;
mod stability;
#[cfg(test)]
mod tests;

use leat_cluster_api::BalancerStatus;
use leat_metadata::{Image, Record};

pub use self::decommission::{NoLiveMajority, plan_unregistration};

use self::balancer::Balancer;
use self::moves::Moves;
use self::stability::Stability;
use crate::Cluster;

/// The state of one metadata leader. Discard it when the broker stops leading.
#[derive(Debug, Default)]
pub struct Controller {
    moves: Moves,
    stability: Stability,
    balancer: Balancer,
    /// Where among the partitions to evacuate the next step starts to plan.
    evacuation_cursor: usize,
    /// The time of the last step; `None` if the moves or the brokers have changed since.
    stepped_at_ms: Option<i64>,
}

impl Controller {
    /// Whether [`Controller::step`] may have something to do. Of the observations, this needs only
    /// the time and the live brokers' incarnations, so it is cheap enough to call continually.
    pub fn is_due(&mut self, cluster: Cluster<'_>) -> bool {
        self.update(cluster);
        let has_work = decommission::brokers(cluster.image).next().is_some()
            || self.balancer.has_work(cluster, &self.moves, &self.stability);
        has_work && self.stepped_at_ms.is_none_or(|at| has_elapsed(cluster, at, retry_interval_ms(cluster.image)))
    }

    /// The records to commit next. Each is rejected if an operator has meanwhile changed what it
    /// was planned from; none has to be committed for the next step to be correct.
    pub fn step(&mut self, cluster: Cluster<'_>) -> Vec<Record> {
        self.update(cluster);
        self.stepped_at_ms = Some(cluster.observed.now_ms);
        let mut slots = self.moves.free_slots(cluster);
        let records =
            decommission::step(cluster, &self.moves, &self.stability, &mut self.evacuation_cursor, &mut slots);
        if !records.is_empty() {
            return records;
        }
        self.balancer.step(cluster, &self.moves, &self.stability, slots)
    }

    /// The balancer's state as of the last call of `is_due` or `step`.
    pub fn status(&self, cluster: Cluster<'_>) -> BalancerStatus {
        let (state, detail) = self.balancer.state(cluster, &self.moves, &self.stability);
        BalancerStatus { state, detail, pinned_partitions: self.moves.pinned_count(cluster.image) }
    }

    /// The moves of balancing and decommissioning that are planned or in progress.
    pub fn pending_moves(&self) -> usize {
        self.moves.automatic().count() + self.moves.to_evacuate().len() + self.balancer.queued_count()
    }

    fn update(&mut self, cluster: Cluster<'_>) {
        let changes = self.moves.update(cluster.image);
        let was_cancelled = self.balancer.cool_down(&changes.cancelled, cluster.observed.now_ms);
        let is_disturbed = self.stability.update(cluster, &self.moves, was_cancelled);
        self.balancer.update(cluster, &self.moves, is_disturbed);
        if changes.has_changed || is_disturbed {
            self.stepped_at_ms = None;
        }
    }
}

/// How soon a step is repeated although nothing in the image has changed. Observing costs time in
/// proportion to the partitions: 1 s for a small cluster, 20 s for 100,000 partitions.
fn retry_interval_ms(image: &Image) -> u64 {
    (image.partition_count() / 5).max(1000)
}

/// Also true if the clock has stepped back to before `since_ms`, so that no timer waits for it.
fn has_elapsed(cluster: Cluster<'_>, since_ms: i64, duration_ms: u64) -> bool {
    cluster.observed.now_ms.abs_diff(since_ms) >= duration_ms
}
