//! The group methods of [`Consumer`].

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::Str;
use leat_protocol::messages::Request;
use tokio::time::Instant;

use super::listener::DynRebalanceListener;
use super::membership::leave_request;
use super::topics::{self, Subscription};
use super::{Commit, Group, RebalanceListener, Shared, consumer_membership};
use crate::committed;
use crate::consumer::Inner;
use crate::net::Connection;
use crate::trace::spans;
use crate::{CommittedOffset, Consumer, ConsumerRecord, Error, GroupProtocol, TopicPartition};

/// How long a dropped consumer keeps its connections open to wait for the coordinator's response to
/// a join or leave request.
pub(super) const LEAVE_ON_DROP_TIMEOUT: Duration = Duration::from_secs(5);

impl Consumer {
    /// Subscribes to topics and joins the group `group.id`, which assigns this member a share of
    /// their partitions. Replaces any earlier subscription and its listener. Partitions are
    /// assigned during later polls. They start at the committed offset, or else according to
    /// `auto.offset.reset`.
    ///
    /// # Errors
    /// There is no `group.id`, or partitions were assigned manually.
    pub async fn subscribe<T: AsRef<str>>(&self, topics: &[T]) -> Result<(), Error> {
        self.update_subscription(Subscription::Topics(topic_name_set(topics)), None).await
    }

    /// Like [`subscribe`](Consumer::subscribe), with a listener that is called whenever the
    /// assignment changes.
    ///
    /// # Errors
    /// Same as [`subscribe`](Consumer::subscribe).
    pub async fn subscribe_with<T: AsRef<str>>(
        &self,
        topics: &[T],
        listener: impl RebalanceListener,
    ) -> Result<(), Error> {
        self.update_subscription(Subscription::Topics(topic_name_set(topics)), Some(Arc::new(listener))).await
    }

    /// Subscribes to all topics whose whole name matches a regular expression. New topics are
    /// discovered within `metadata.max.age.ms`.
    ///
    /// # Errors
    /// Same as [`subscribe`](Consumer::subscribe), or the expression is invalid.
    pub async fn subscribe_pattern(&self, pattern: &str) -> Result<(), Error> {
        self.update_subscription(Subscription::Pattern(topics::compile_pattern(pattern)?), None).await
    }

    /// Like [`subscribe_pattern`](Consumer::subscribe_pattern), with a listener that is called
    /// whenever the assignment changes.
    ///
    /// # Errors
    /// Same as [`subscribe_pattern`](Consumer::subscribe_pattern).
    pub async fn subscribe_pattern_with(&self, pattern: &str, listener: impl RebalanceListener) -> Result<(), Error> {
        self.update_subscription(Subscription::Pattern(topics::compile_pattern(pattern)?), Some(Arc::new(listener)))
            .await
    }

    /// Revokes all partitions and leaves the group. With `enable.auto.commit`, positions are
    /// committed first. Without a subscription, this only clears a manual assignment. It continues
    /// if this future is dropped.
    ///
    /// # Errors
    /// The consumer is closed.
    pub async fn unsubscribe(&self) -> Result<(), Error> {
        self.inner.check_open()?;
        match &self.inner.group {
            Some(group) if group.is_member() => group.leave().await,
            _ => self.inner.replace_assignment(&[]),
        }
        Ok(())
    }

    async fn update_subscription(
        &self,
        subscription: Subscription,
        listener: Option<Arc<dyn DynRebalanceListener>>,
    ) -> Result<(), Error> {
        self.inner.check_open()?;
        let group = self.group()?;
        group.wait_until_left().await;
        if !group.is_subscribed() && !self.assignment().is_empty() {
            let reason = "partitions were assigned manually; unsubscribe from them before subscribing to topics";
            return Err(Error::Invalid(reason.to_owned()));
        }
        if let Subscription::Topics(topics) = &subscription {
            self.inner.cluster.track(topics);
        }
        self.inner.state.lock().clear_group_error();
        group.set_subscription(subscription, |shared| shared.listener = listener);
        Ok(())
    }

    /// Commits the position of each partition, so that all records returned by `poll` count as
    /// processed. With `enable.auto.offset.store` disabled, commits the offsets that the
    /// application has stored. Retries transient errors.
    ///
    /// # Errors
    /// There is no `group.id`, or the commit took longer than `default.api.timeout.ms`.
    /// REBALANCE_IN_PROGRESS, ILLEGAL_GENERATION and UNKNOWN_MEMBER_ID mean that the group has
    /// moved on without this member: poll again, and expect records to be redelivered.
    pub async fn commit(&self) -> Result<(), Error> {
        spans::around(self.commit_span(), self.commit_async()?).await
    }

    /// Like [`commit`](Consumer::commit), but returns as soon as the commit is queued. Commits are
    /// never reordered.
    ///
    /// # Errors
    /// There is no `group.id`, or the consumer is closed. The future returns all other errors.
    pub fn commit_async(&self) -> Result<Commit, Error> {
        self.inner.check_open()?;
        let positions = self.inner.state.lock().offsets_to_commit(&self.inner.config);
        Ok(self.group()?.committer.commit(positions))
    }

    /// Commits the given offsets, each being the offset of the next record to read.
    ///
    /// # Errors
    /// Same as [`commit`](Consumer::commit).
    pub async fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Result<(), Error> {
        self.inner.check_open()?;
        let commit = self.group()?.committer.commit(offsets.into_iter().collect());
        spans::around(self.commit_span(), commit).await
    }

    /// Commits the offsets after these records. All records before them in their partitions count
    /// as processed, too.
    ///
    /// # Errors
    /// Same as [`commit`](Consumer::commit).
    pub async fn commit_records<'a>(&self, records: impl IntoIterator<Item = &'a ConsumerRecord>) -> Result<(), Error> {
        self.commit_offsets(committed::offsets_after(records)).await
    }

    /// Stores offsets for the next automatic or manual commit, each being the offset of the next
    /// record to read. For each partition, the last stored offset wins.
    ///
    /// # Errors
    /// `enable.auto.offset.store` is enabled, or a partition is not assigned. Nothing is stored in
    /// that case.
    pub fn store_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Result<(), Error> {
        self.inner.check_open()?;
        if self.inner.config.enable_auto_offset_store {
            let reason = "polls store offsets themselves: set enable.auto.offset.store to false to store them yourself";
            return Err(Error::Invalid(reason.to_owned()));
        }
        self.inner.state.lock().store(offsets.into_iter().collect())
    }

    /// Stores the offsets after these records. All records before them in their partitions count as
    /// processed, too.
    ///
    /// # Errors
    /// Same as [`store_offsets`](Consumer::store_offsets).
    pub fn store_records<'a>(&self, records: impl IntoIterator<Item = &'a ConsumerRecord>) -> Result<(), Error> {
        self.store_offsets(committed::offsets_after(records))
    }

    /// Returns the group's committed offsets for these partitions. Partitions without a committed
    /// offset are omitted.
    ///
    /// # Errors
    /// There is no `group.id`, or its coordinator did not respond within `default.api.timeout.ms`.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<HashMap<TopicPartition, CommittedOffset>, Error> {
        let coordinator = &self.group()?.coordinator;
        let common = &self.inner.config.common;
        let attempt = |connection: Arc<Connection>| async move {
            let (timeout, group) = (common.request_timeout, coordinator.group());
            let results = committed::fetch(&connection, timeout, group, Some(partitions), true).await?;
            committed::check_retryable(&results)?;
            Ok(results)
        };
        let results = coordinator.call("the offsets", common.default_api_timeout, attempt).await?;
        let offsets = results.into_iter().filter_map(|(partition, result)| match result {
            Ok(offset) => Some(Ok((partition, offset?))),
            Err(error) => Some(Err(error)),
        });
        offsets.collect()
    }

    /// Returns the group id, and the member id and generation with which this consumer commits.
    pub(crate) fn group_member(&self) -> Result<(&Str, committed::ConsumerGroupMetadata), Error> {
        let group = self.group()?;
        Ok((group.coordinator.group(), group.identity()?))
    }

    fn commit_span(&self) -> tracing::Span {
        spans::commit(&self.inner.config.group_id, &self.inner.config.common.client_id)
    }

    fn group(&self) -> Result<&Arc<Group>, Error> {
        self.inner.group.as_ref().ok_or_else(|| Error::Invalid("this needs a group.id".to_owned()))
    }
}

fn topic_name_set<T: AsRef<str>>(topics: &[T]) -> BTreeSet<Str> {
    topics.iter().map(|topic| Str::from(topic.as_ref())).collect()
}

impl Group {
    /// Atomically sets the subscription and applies `change` to the shared state.
    fn set_subscription(&self, subscription: Subscription, change: impl FnOnce(&mut Shared)) {
        self.gate.on_poll(Instant::now());
        let mut shared = self.shared.lock();
        change(&mut shared);
        shared.subscription = subscription;
        shared.subscription_version += 1;
        drop(shared);
        self.shared_changed.notify_one();
    }

    /// Performs a final commit and leaves the group.
    pub(in crate::consumer) async fn close(&self, inner: &Inner) {
        if self.is_member() {
            self.leave().await;
        } else if inner.config.enable_auto_commit {
            let positions = inner.state.lock().offsets_to_commit(&inner.config);
            if let Err(error) = self.committer.commit(positions).await {
                tracing::warn!(%error, "positions could not be committed before the consumer was closed");
                inner.record_close_error(error);
            }
        }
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

    /// Makes the member leave the group, and waits until that is done.
    async fn leave(&self) {
        if self.is_subscribed() {
            self.set_subscription(Subscription::Unsubscribed, |_| self.gate.set_leaving(true));
        }
        self.wait_until_left().await;
    }

    /// If the member is leaving, waits until it has left.
    pub(in crate::consumer) async fn wait_until_left(&self) {
        let mut left_version = self.left_version.subscribe();
        let version = self.unsubscribed_version();
        _ = left_version.wait_for(|left_version| version.is_none_or(|version| *left_version >= version)).await;
    }
}
