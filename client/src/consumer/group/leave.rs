//! The ways out of a group: unsubscribing, closing, dropping the consumer, and a panic in a callback.

use std::time::Duration;

use leat_protocol::messages::Request;
use tokio::time::timeout;

use super::membership::leave_request;
use super::topics::Subscription;
use super::{Group, consumer_membership};
use crate::consumer::Inner;
use crate::{Error, GroupProtocol};

/// How long `close` waits for the coordinator, as in Java. It waits for callbacks without a limit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a dropped consumer keeps its connections open to wait for the coordinator's response to
/// a join or leave request.
pub(super) const LEAVE_ON_DROP_TIMEOUT: Duration = Duration::from_secs(5);

impl Group {
    /// Performs a final commit and leaves the group.
    pub(in crate::consumer) async fn close(&self, inner: &Inner) {
        let mut callback_task = self.callback_task.subscribe();
        let timed_out = async {
            while timeout(CLOSE_TIMEOUT, callback_task.changed()).await.is_ok() || callback_task.borrow().is_some() {}
        };
        let result = tokio::select! {
            biased;
            result = self.commit_and_leave(inner) => result,
            () = timed_out => Err(Error::timeout("committing and leaving the group", CLOSE_TIMEOUT, None)),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "the consumer was not closed cleanly");
            inner.record_close_error(error);
        }
        // A revocation that still waits for its commit goes on to call the listener.
        self.committer.close();
        drop(self.rebalance_lock.lock().await);
        if let Err(error) = inner.state.lock().check_panic() {
            inner.record_close_error(error);
        }
    }

    async fn commit_and_leave(&self, inner: &Inner) -> Result<(), Error> {
        if self.is_member() {
            return self.leave().await;
        }
        if inner.config.enable_auto_commit {
            let offsets = inner.state.lock().offsets_to_commit(&inner.config);
            self.commit(offsets).await?;
        }
        let partitions = inner.state.lock().assigned();
        self.committer.flush(&partitions).await;
        Ok(())
    }

    /// Makes the member leave the group, and waits until that is done.
    pub(super) async fn leave(&self) -> Result<(), Error> {
        if self.is_subscribed() {
            self.set_subscription(Subscription::Unsubscribed, |_| self.gate.set_leaving(true));
        }
        if self.is_in_callback() { Ok(()) } else { self.wait_until_left().await }
    }

    /// If the member is leaving, waits until it has left and its last callback has ended.
    pub(in crate::consumer) async fn wait_until_left(&self) -> Result<(), Error> {
        let mut left_version = self.left_version.subscribe();
        let Some(version) = self.unsubscribed_version() else { return Ok(()) };
        if self.is_in_callback() {
            return Err(Error::Invalid("a callback cannot subscribe or assign while its consumer leaves".to_owned()));
        }
        _ = left_version.wait_for(|left_version| *left_version >= version).await;
        Ok(())
    }

    /// Leaves without a commit or another callback, because the application's state is unknown.
    pub(super) fn on_panic(&self, inner: &Inner, error: Error) {
        tracing::error!(%error, group = inner.config.group_id, "a callback panicked");
        let mut state = inner.state.lock();
        state.set_group_error(error);
        state.assign(&[], false, None);
        drop(state);
        self.set_subscription(Subscription::Unsubscribed, |shared| {
            shared.listener = None;
            self.gate.set_leaving(true);
        });
        inner.notify_changed();
        inner.records_available.notify_waiters();
    }

    /// Sends a leave request without waiting, so that other members take over now rather than after
    /// `session.timeout.ms`. `on_done` runs when the coordinator responds, or immediately if there
    /// is nothing to send.
    pub(in crate::consumer) fn leave_in_background(&self, on_done: impl FnOnce() + Send + 'static) {
        let mut shared = self.shared.lock();
        let identity = shared.identity.clone();
        if shared.join_pending && !shared.task_finished {
            // The coordinator may already have added the member. The member task awaits the join
            // response, then leaves.
            shared.after_leave = Some(Box::new(on_done));
            return;
        }
        drop(shared);
        match self.protocol {
            GroupProtocol::Classic => {
                self.send_leave(
                    leave_request(self.coordinator.group(), &identity, "the consumer was dropped"),
                    on_done,
                );
            }
            GroupProtocol::Consumer => {
                self.send_leave(consumer_membership::leave_request(self.coordinator.group(), &identity), on_done)
            }
        }
    }

    /// Called when the member task has finished.
    pub(super) fn on_task_finished(&self) {
        let mut shared = self.shared.lock();
        shared.task_finished = true;
        let after_leave = shared.after_leave.take();
        drop(shared);
        after_leave.into_iter().for_each(|on_done| self.leave_in_background(on_done));
        // Callers must not wait for a task that has finished.
        self.left_version.send_replace(u64::MAX);
    }

    fn send_leave<R: Request>(&self, request: Option<R>, on_done: impl FnOnce() + Send + 'static) {
        let Some((request, connection)) = request.zip(self.coordinator.existing_connection()) else { return on_done() };
        let Ok(version) = connection.version::<R>(None) else { return on_done() };
        connection.send(&request, version, LEAVE_ON_DROP_TIMEOUT, Some(Box::new(|_| on_done())));
    }
}
