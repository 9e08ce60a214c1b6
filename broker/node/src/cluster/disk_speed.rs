//! Detects a disk that stays slow. Health checks report it, and if the other brokers' disks are
//! much faster, this broker ranks below them as a leader.

use std::time::Duration;

use leat_cluster_api::{Problem, ProblemKind};

use crate::peers::DiskSpeed;
use crate::server::Server;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// The consecutive samples that change a verdict. They span at least two disk probes.
const SAMPLES_MIN: u32 = 6;

const SLOW_SYNC_MS: u64 = 500;

/// How many times slower than the median of the other disks an outlier is.
const OUTLIER_FACTOR: u64 = 4;

/// Set once samples stay above a limit, and cleared once they stay below half of it.
#[derive(Debug, Default)]
struct Hysteresis {
    is_set: bool,
    contrary_samples: u32,
}

impl Hysteresis {
    fn update(&mut self, sample: u64, limit: u64) {
        let is_contrary = if self.is_set { sample < limit / 2 } else { sample > limit };
        self.contrary_samples = if is_contrary { self.contrary_samples + 1 } else { 0 };
        if self.contrary_samples == SAMPLES_MIN {
            *self = Hysteresis { is_set: !self.is_set, contrary_samples: 0 };
        }
    }
}

impl Server {
    /// Runs until the future is dropped.
    pub async fn monitor_disk_speed(&self) {
        let (mut slow, mut outlier) = (Hysteresis::default(), Hysteresis::default());
        loop {
            let (sync_ms, alive) = (self.sample_sync_ms().await, self.peers.alive());
            let others = alive.keys().filter(|node| **node != self.node_id);
            let others = others.map(|node| Some(self.peers.disk_speed(*node)?.sync_ms));
            let was_outlier = outlier.is_set;
            slow.update(sync_ms, SLOW_SYNC_MS);
            outlier.update(sync_ms, outlier_limit_ms(others).unwrap_or(u64::MAX));
            match (was_outlier, outlier.is_set) {
                (false, true) => tracing::warn!(sync_ms, "the disk is slow; giving up leadership until it recovers"),
                (true, false) => tracing::info!(sync_ms, "the disk is no longer slower than those of other brokers"),
                _ => {}
            }
            self.peers.set_disk_speed(self.node_id, Some(DiskSpeed { sync_ms, is_outlier: outlier.is_set }));
            self.problems.set(ProblemKind::SlowDisk, slow.is_set.then(|| problem(self.node_id, sync_ms)));
        }
    }

    /// The faster of the logs' mean and the probe. The probe is small, so large writes alone do not
    /// make a disk slow, and it continues when the broker is idle. Only clusters repeat it.
    async fn sample_sync_ms(&self) -> u64 {
        let syncs = &self.metrics.syncs;
        let (count, seconds) = (syncs.get_sample_count(), syncs.get_sample_sum());
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let total_ms = ((syncs.get_sample_sum() - seconds) * 1000.0) as u64;
        let mean_ms = total_ms.checked_div(syncs.get_sample_count() - count);
        let probe = self.peers.fence.probe_duration().filter(|_| self.peers.is_clustered());
        // A probe syncs a file and its directory.
        mean_ms.into_iter().chain(probe.map(|it| it.as_millis() as u64 / 2)).min().unwrap_or(0)
    }
}

/// `None` without other brokers, or if one does not report its disk: its release would keep
/// returning leadership to an outlier.
fn outlier_limit_ms(others_ms: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    let mut others_ms: Vec<u64> = others_ms.collect::<Option<_>>()?;
    others_ms.sort_unstable();
    Some(others_ms.get(others_ms.len() / 2)?.saturating_mul(OUTLIER_FACTOR).max(SLOW_SYNC_MS))
}

fn problem(node: i32, sync_ms: u64) -> Problem {
    Problem {
        summary: format!("Broker {node} has a slow disk"),
        detail: format!(
            "A sync takes {sync_ms} ms, which delays writes, transactions and pipelines. Brokers with much faster \
             disks take over its leaderships."
        ),
        remedy: "Check the device, its limits on IOPS and throughput, and what else uses it.".into(),
        ..Problem::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_stays_slower_than_the_others_is_an_outlier() {
        let (mut outlier, fast) = (Hysteresis::default(), [Some(2), Some(3)]);
        for (samples, sync_ms, others, expected) in [
            (9, 1500, [Some(1400), Some(450)], false),
            (9, 1500, [Some(2), None], false),
            (5, 1500, fast, false),
            (9, 400, fast, false),
            (5, 1500, fast, false),
            (1, 1500, fast, true),
            (9, 400, fast, true),
            (5, 2, fast, true),
            (1, 2, fast, false),
        ] {
            let limit_ms = outlier_limit_ms(others.into_iter()).unwrap_or(u64::MAX);
            (0..samples).for_each(|_| outlier.update(sync_ms, limit_ms));
            assert_eq!(outlier.is_set, expected, "{samples} samples of {sync_ms} ms against {others:?}");
        }
    }
}
