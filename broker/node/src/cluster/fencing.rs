//! Fences this broker while it has no majority or no working disk, and reports that and its broken
//! links to health checks.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leat_cluster_api::{Problem, ProblemKind, Severity};
use leat_metadata::ApiError;
use leat_protocol::ErrorCode;

use crate::fence::FenceReason;
use crate::partition::State;
use crate::server::Server;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long a disk must stay stalled without completing any sync.
const DISK_FAULT_MIN: Duration = Duration::from_secs(5);

/// Together with [`DISK_FAULT_MIN`], it exceeds the time between probes, so one error is tolerated.
const DISK_PROBE_TIMEOUT: Duration = Duration::from_secs(8);

const METADATA_SYNC_TIMEOUT: Duration = Duration::from_secs(3);

impl Server {
    /// Runs until the future is dropped. Needs neither a shard nor the disk to respond.
    pub async fn maintain_fence(&self) {
        tokio::join!(self.check_for_faults(), self.suspend_while_cut_off());
    }

    /// Ends a wait for the metadata, which a fenced broker may never apply. Its client needs the
    /// time to try another broker.
    pub(super) async fn unless_fenced<T>(&self, work: impl Future<Output = T>) -> Result<T, ApiError> {
        let fenced = async {
            loop {
                // A fence that is about to be lifted fails nothing.
                tokio::time::sleep(2 * CHECK_INTERVAL).await;
                if let Some(reason) = self.peers.fence.reason() {
                    return ApiError::new(ErrorCode::NOT_CONTROLLER, format!("the broker is fenced: {reason}"));
                }
            }
        };
        // The leader would commit a change whose outcome this broker cannot learn.
        let start = async {
            while self.peers.fence.reason() == Some(FenceReason::DiskFailed) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            work.await
        };
        tokio::select! {
            biased;
            output = start => Ok(output),
            error = fenced => Err(error),
        }
    }

    /// Keeps replicas from serving while a forced recovery may retire them unnoticed.
    async fn suspend_while_cut_off(&self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let current = self.peers.fence.cut_off_from.load_full();
            if self.peers.fence.reason() == Some(FenceReason::NoMajority) {
                let brokers = &self.silent_majority() | &*current;
                if brokers != *current {
                    tracing::warn!(?brokers, "suspending the partitions that have a replica on an unreachable broker");
                    self.peers.set_cut_off_from(brokers);
                }
            } else if !current.is_empty() && self.sync_image(METADATA_SYNC_TIMEOUT).await.is_ok() {
                tracing::info!("resuming the suspended partitions");
                self.peers.set_cut_off_from(BTreeSet::new());
            }
        }
    }

    /// The unreachable brokers that may be running, if they could change the metadata.
    fn silent_majority(&self) -> BTreeSet<i32> {
        let (placement, is_silent) = (self.metadata.placement(), |node: i32| self.peers.is_silent(node));
        let is_enabled = self.config().leat_fence_suspend_enable;
        let nodes = if is_enabled && placement.has_majority(is_silent) { placement.nodes() } else { Vec::new() };
        nodes.into_iter().filter(|node| is_silent(*node)).collect()
    }

    async fn check_for_faults(&self) {
        // Checks are counted instead of time: after a pause of this process, its peers only seem down.
        let mut failed_checks = 0;
        loop {
            let sync_count = self.metrics.syncs.get_sample_count();
            tokio::time::sleep(CHECK_INTERVAL).await;
            let has_synced = self.metrics.syncs.get_sample_count() > sync_count;
            let fault = if self.is_serving() { self.detect_fault(has_synced) } else { None };
            failed_checks = if fault.is_some() { failed_checks + 1 } else { 0 };
            let reason = fault.filter(|fault| CHECK_INTERVAL * failed_checks > self.fence_delay(*fault));
            if reason != self.peers.fence.reason() {
                self.set_fence(reason);
            }
            self.problems.set(ProblemKind::BrokenLink, self.peers.broken_links());
        }
    }

    /// A disk that has synced anything since the last check is at most overloaded.
    fn detect_fault(&self, has_synced: bool) -> Option<FenceReason> {
        let is_metadata_offline = self.metadata.state() == State::Offline;
        // The lock is held during syncs, which may hang.
        if let Some(hard_states) = self.hard_states.try_lock() {
            let is_beyond_repair = is_metadata_offline && !self.peers.is_corrupt(self.node_id, self.metadata.group);
            self.peers.fence.needs_restart.store(hard_states.is_offline() || is_beyond_repair, Ordering::Relaxed);
        }
        let has_failed = is_metadata_offline || self.peers.fence.needs_restart();
        if has_failed || self.peers.fence.is_disk_probe_overdue(DISK_PROBE_TIMEOUT) {
            // The other brokers must not return leadership to this one.
            self.peers.set_disk_stalled(self.node_id);
        }
        if !self.metadata.placement().has_majority(|node| self.peers.alive().contains_key(&node)) {
            return Some(FenceReason::NoMajority);
        }
        let is_stalled = self.peers.is_disk_stalled(self.node_id) && !has_synced && !self.is_disk_full();
        (is_stalled || has_failed).then_some(FenceReason::DiskFailed)
    }

    /// A full disk still serves reads, and the requests that free its space.
    fn is_disk_full(&self) -> bool {
        self.env.is_reserve_released()
            || self.metadata.is_disk_full()
            || self.partitions.all().iter().any(|partition| partition.is_disk_full())
    }

    fn fence_delay(&self, reason: FenceReason) -> Duration {
        match reason {
            FenceReason::NoMajority => self.peers.liveness_timeout,
            FenceReason::DiskFailed => self.peers.liveness_timeout.max(DISK_FAULT_MIN),
        }
    }

    fn set_fence(&self, reason: Option<FenceReason>) {
        self.problems.set(ProblemKind::BrokerFenced, reason.map(|reason| problem(self.node_id, reason)));
        self.peers.fence.set(reason);
        match reason {
            Some(reason) => tracing::warn!(%reason, "the broker is fenced, and sends its clients to other brokers"),
            None => tracing::info!("the broker is no longer fenced"),
        }
    }
}

fn problem(node: i32, reason: FenceReason) -> Problem {
    let remedy = match reason {
        FenceReason::NoMajority => {
            "Check its network, and start the brokers that are down. Until then, it may suspend the partitions that \
             have a replica on them (`leat.fence.suspend.enable`)."
        }
        FenceReason::DiskFailed => "Repair or replace its disk. After a failed sync, also restart the broker.",
    };
    Problem {
        severity: Severity::Warning,
        summary: format!("Broker {node} is fenced: {reason}"),
        detail: "It is not ready, and sends clients to other brokers. Its view of the cluster may be outdated.".into(),
        remedy: remedy.into(),
        ..Problem::default()
    }
}
