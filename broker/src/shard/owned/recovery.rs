//! What a shard does for the recovery of a replica: publishes it, lists its log, and sets a diverged log aside.

use leat_disk::{Job, Slot};
use leat_replica::{Answer, Effects};
use prometheus::IntGauge;

use super::{Hands, Owned, Phase};
use crate::shard::{Surroundings, trust};

/// Why a broker stops whose metadata log was set aside: its image cannot go back while it runs.
pub(crate) const METADATA_DIVERGED: &str =
    "the metadata log has entries that the cluster's lacks, and was set aside; start the broker again";

/// Counts a recovering replica until it is dropped.
pub(super) struct Recovering(IntGauge);

impl Drop for Recovering {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Owned {
    /// Carries out the effects of a recovery. Returns false if the replica has ended by that.
    pub(super) fn follow_recovery(&mut self, slot: Slot, hands: &Hands<'_>) -> bool {
        let Phase::Open(running) = &mut self.phase else { return false };
        let (partition, metrics) = (&self.partition, &hands.around.metrics);
        if std::mem::take(&mut self.effects.is_unclean) {
            metrics.unclean_elections.inc();
            tracing::warn!(
                partition = %partition.folder(),
                "a majority of the replicas was restored or has lost its data; continuing with the longest log"
            );
        }
        if running.replica.is_recovering() != running.recovering.is_some() {
            partition.set_recovering(running.replica.is_recovering());
            hands.around.peers.set_damaged(partition.group, partition.is_recovering() || self.damage.is_some());
            running.recovering = running.replica.is_recovering().then(|| {
                metrics.recovering.inc();
                // The only replica of a partition counts as its leader before it is opened.
                hands.around.peers.observed.follow(partition.group);
                Recovering(metrics.recovering.clone())
            });
        }
        if !self.effects.has_diverged {
            return true;
        }
        tracing::error!(
            partition = %partition.folder(),
            "the log has committed entries that the leader's lacks; setting it aside (`leat strays list`)"
        );
        self.effects.answers.drain(..).for_each(|(ticket, _)| ticket.answer(Answer::NotLeader));
        self.effects = Effects::default();
        partition.begin_anew();
        (self.phase, self.has_diverged) = (Phase::Opening { waiting: Vec::new() }, true);
        hands.writer.send(Job::Release { slot });
        false
    }

    /// Lists the log in the inventory once its first entry is on stable storage.
    pub(super) fn list_if_new(&mut self, around: &Surroundings) {
        if let Phase::Open(running) = &mut self.phase
            && !running.is_listed
            && running.replica.has_synced_entries()
        {
            running.is_listed = true;
            let (shared, partition) = (around.clone(), self.partition.clone());
            around.pool.spawn(move || trust::list(&shared, &partition, 1));
        }
    }
}
