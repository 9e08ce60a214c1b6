//! Changes the assignment and calls the listener.
//!
//! Each change has a task of its own, and they run one at a time. A change can be cancelled while
//! it waits for a poll, but not afterwards. The listener gets the difference from the actual
//! assignment, so it sees no change twice, even if the member repeats one.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::FutureExt as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::listener::{Callback, DynRebalanceListener};
use super::{Access, Group};
use crate::consumer::start_offsets::reset_start;
use crate::consumer::{Consumer, Inner};
use crate::{Error, TopicPartition};

pub(super) enum Change {
    /// Replaces the assignment.
    Assign(Vec<TopicPartition>),
    Revoke {
        partitions: Vec<TopicPartition>,
        lost: bool,
    },
}

/// Starts a change. Dropping the future cancels it, unless it has begun.
pub(super) fn start(inner: Arc<Inner>, group: Arc<Group>, change: Change) -> impl Future<Output = ()> {
    let (mut done, finished) = oneshot::channel::<()>();
    tokio::spawn(async move {
        let _exclusive = group.rebalance_lock.lock().await;
        let listener = group.shared.lock().listener.clone();
        let mut _pause = None;
        if listener.is_some() || matches!(change, Change::Revoke { .. }) {
            tokio::select! {
                biased;
                () = done.closed() => {}
                pause = group.gate.pause_for_rebalance(&inner.records_available) => _pause = Some(pause),
            }
        }
        if done.is_closed() || inner.check_open().is_err() {
            return;
        }
        let rebalance = Rebalance { inner: &inner, group: &group, listener };
        match change {
            Change::Assign(all) => rebalance.assign(&all).await,
            Change::Revoke { partitions, lost } => rebalance.revoke(partitions, lost).await,
        }
    });
    finished.map(drop)
}

struct Rebalance<'a> {
    inner: &'a Arc<Inner>,
    group: &'a Group,
    listener: Option<Arc<dyn DynRebalanceListener>>,
}

impl Rebalance<'_> {
    async fn assign(&self, all: &[TopicPartition]) {
        let inner = self.inner;
        inner.counters.rebalances.fetch_add(1, Ordering::Relaxed);
        let added = {
            let mut state = inner.state.lock();
            let added = Vec::from_iter(all.iter().filter(|partition| !state.is_assigned(partition)).cloned());
            state.assign(all, true, reset_start(inner.config.auto_offset_reset));
            added
        };
        inner.notify_changed();
        tracing::info!(
            group = inner.config.group_id,
            partitions = list(&added),
            total = all.len(),
            "partitions assigned"
        );
        self.call(Callback::Assigned, &added).await;
    }

    /// Commits the partitions' positions, calls the listener, then unassigns them.
    async fn revoke(&self, mut partitions: Vec<TopicPartition>, lost: bool) {
        let (inner, config) = (self.inner, &self.inner.config);
        partitions.retain(|partition| inner.state.lock().is_assigned(partition));
        if partitions.is_empty() {
            return;
        }
        if !lost {
            self.auto_commit(&partitions).await;
        } else if config.enable_auto_commit {
            inner.record_close_error(Error::Invalid("the partitions were lost before the final commit".to_owned()));
        }
        if lost || self.group.gate.access(Instant::now()) == Access::Lost {
            tracing::warn!(
                group = config.group_id,
                partitions = list(&partitions),
                "partitions lost: the group has removed this member, and uncommitted records are delivered again"
            );
            self.call(Callback::Lost, &partitions).await;
        } else {
            tracing::info!(group = config.group_id, partitions = list(&partitions), "partitions revoked");
            self.call(Callback::Revoked, &partitions).await;
            if self.listener.is_some() && !config.enable_auto_offset_store {
                // The listener may have stored offsets.
                self.auto_commit(&partitions).await;
            }
            // A commit that is still queued would end with the assignment.
            _ = timeout(config.max_poll_interval, self.group.committer.flush(&partitions)).await;
        }
        inner.state.lock().unassign(&partitions);
        inner.notify_changed();
    }

    async fn auto_commit(&self, partitions: &[TopicPartition]) {
        let (inner, config) = (self.inner, &self.inner.config);
        if !config.enable_auto_commit {
            return;
        }
        let mut offsets = inner.state.lock().offsets_to_commit(config);
        offsets.retain(|partition, _| partitions.contains(partition));
        let result = timeout(config.max_poll_interval, self.group.commit(offsets)).await;
        if let Err(error) = result.unwrap_or_else(|_| Err(Error::timeout("the commit", config.max_poll_interval, None)))
        {
            tracing::warn!(%error, "positions could not be committed before partitions were revoked");
            inner.record_close_error(error);
        }
    }

    async fn call(&self, callback: Callback, partitions: &[TopicPartition]) {
        let Some(listener) = &self.listener else { return };
        let consumer = Consumer::listener_handle(self.inner);
        self.group.callback_task.send_replace(Some(tokio::task::id()));
        let result = AssertUnwindSafe(listener.call(callback, &consumer, partitions)).catch_unwind().await;
        self.group.callback_task.send_replace(None);
        if let Err(payload) = result {
            self.group.on_panic(self.inner, Error::panicked(callback.name(), &*payload));
        }
    }
}

fn list(partitions: &[TopicPartition]) -> String {
    Vec::from_iter(partitions.iter().map(ToString::to_string)).join(", ")
}
