//! The group methods of [`Consumer`].

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use leat_protocol::{ErrorCode, Str};

use super::committer::not_owned;
use super::listener::DynRebalanceListener;
use super::topics::{self, Subscription};
use super::{Commit, Group, RebalanceListener, Shared};
use crate::committed;
use crate::consumer::processed::topic_ids;
use crate::log_limit::warn_limited;
use crate::net::Connection;
use crate::trace::spans;
use crate::{CommittedOffset, Consumer, ConsumerRecord, Error, TopicPartition};

impl Consumer {
    /// Subscribes to topics and joins the group `group.id`, which assigns this member a share of
    /// their partitions. Replaces any earlier subscription and its listener. Partitions are
    /// assigned during later polls. They start at the committed offset, or else according to
    /// `auto.offset.reset`.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// consumer.subscribe(&["orders", "refunds"]).await?;
    /// # Ok(()) }
    /// ```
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
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// consumer.subscribe_pattern("orders-.*").await?;
    /// # Ok(()) }
    /// ```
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
    /// The consumer is closed, or a callback has panicked.
    pub async fn unsubscribe(&self) -> Result<(), Error> {
        self.inner.check_open()?;
        self.inner.state.lock().finish_callers_records();
        match &self.inner.group {
            Some(group) if group.is_member() => group.leave().await?,
            _ => self.inner.replace_assignment(&[]),
        }
        self.inner.state.lock().check_panic()
    }

    async fn update_subscription(
        &self,
        subscription: Subscription,
        listener: Option<Arc<dyn DynRebalanceListener>>,
    ) -> Result<(), Error> {
        self.inner.check_open()?;
        let group = self.group()?;
        group.wait_until_left().await?;
        self.inner.state.lock().check_panic()?;
        if !group.is_subscribed() && !self.assignment().is_empty() {
            let reason = "partitions were assigned manually; unsubscribe from them before subscribing to topics";
            return Err(Error::Invalid(reason.to_owned()));
        }
        if let Subscription::Topics(topics) = &subscription {
            self.inner.cluster.track(topics);
        }
        if !group.is_subscribed() {
            let mut state = self.inner.state.lock();
            state.clear_group_error();
            state.first_topic_ids.clear();
        }
        group.gate.restart_poll_timer();
        group.set_subscription(subscription, |shared| shared.listener = listener);
        Ok(())
    }

    /// Commits the position of each partition, so that all records returned by `poll` count as
    /// processed. With `enable.auto.offset.store` disabled, commits the offsets that the
    /// application has stored. Retries transient errors.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// match consumer.commit().await {
    ///     Err(error) if error.kind() == ErrorKind::Rebalanced => eprintln!("records will repeat: {error}"),
    ///     result => result?,
    /// }
    /// # Ok(()) }
    /// ```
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
        let group = self.group()?;
        let mut state = self.inner.state.lock();
        if let Some(error) = state.fatal_group_error() {
            return Ok(Commit::failed(error));
        }
        state.finish_callers_records();
        // Under the lock, so that older positions cannot be queued after these.
        Ok(group.commit(state.offsets_to_commit(&self.inner.config)))
    }

    /// Commits the given offsets, each being the offset of the next record to read. A member that
    /// does not own one of the partitions overwrites its owner's offset, and logs a warning.
    ///
    /// # Errors
    /// Same as [`commit`](Consumer::commit).
    pub async fn commit_offsets(
        &self,
        offsets: impl IntoIterator<Item = (TopicPartition, CommittedOffset)>,
    ) -> Result<(), Error> {
        self.inner.check_open()?;
        let (group, offsets) = (self.group()?, HashMap::from_iter(offsets));
        let count = offsets.len();
        let offsets = self.inner.state.lock().bind(offsets);
        if offsets.len() < count {
            let reason =
                "an offset lies beyond the position in a recreated topic; seek first if it is meant for the new topic";
            return Err(Error::broker(ErrorCode::ILLEGAL_GENERATION, Some(reason), "commit"));
        }
        if let Some((partition, _)) = offsets.iter().find(|(_, offset)| offset.assignment_id.is_none())
            && group.is_member()
        {
            warn_limited!(
                self.inner.cluster.log_limit(), partition, %partition,
                "committing an offset of a partition that this member does not own; it overwrites the owner's"
            );
        }
        spans::around(self.commit_span(), group.commit(offsets)).await
    }

    /// Commits the offsets after these records. All records before them in their partitions count
    /// as processed, too.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # use std::time::Duration;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// let records = consumer.poll(Duration::from_secs(1)).await?;
    /// println!("{records:?}");
    /// consumer.commit_records(&records).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`commit`](Consumer::commit). If a partition has been revoked, the others are committed,
    /// and the error has the kind [`Rebalanced`](crate::ErrorKind::Rebalanced).
    pub async fn commit_records<'a>(&self, records: impl IntoIterator<Item = &'a ConsumerRecord>) -> Result<(), Error> {
        self.inner.check_open()?;
        let (group, offsets) = (self.group()?, self.offsets_after(records));
        let mut offsets = self.inner.state.lock().bind(offsets);
        let revoked = offsets.extract_if(|_, offset| offset.assignment_id.is_none() && group.is_member()).last();
        spans::around(self.commit_span(), group.commit(offsets)).await?;
        revoked.map_or(Ok(()), |(partition, _)| Err(not_owned(&partition)))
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
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// let record = consumer.recv().await?;
    /// println!("{record:?}");
    /// consumer.store_records([&record])?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`store_offsets`](Consumer::store_offsets).
    pub fn store_records<'a>(&self, records: impl IntoIterator<Item = &'a ConsumerRecord>) -> Result<(), Error> {
        self.store_offsets(self.offsets_after(records))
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
        Ok((group.coordinator.group(), group.identity(&self.inner)?))
    }

    /// Returns the offsets after these records, except for those of deleted topics.
    pub(crate) fn offsets_after<'a>(
        &self,
        records: impl IntoIterator<Item = &'a ConsumerRecord>,
    ) -> HashMap<TopicPartition, CommittedOffset> {
        // The application's iterator must not run under the lock.
        let (records, metadata) = (Vec::from_iter(records), self.inner.cluster.metadata());
        let state = self.inner.state.lock();
        committed::offsets_after(records.into_iter().filter(|record| !state.is_of_deleted_topic(record, &metadata)))
    }

    /// Returns the offsets that do not belong to deleted topics, and the ids of their topics.
    pub(crate) fn offsets_with_topic_ids(
        &self,
        offsets: HashMap<TopicPartition, CommittedOffset>,
    ) -> (HashMap<TopicPartition, CommittedOffset>, committed::TopicIds) {
        let offsets = self.inner.state.lock().bind(offsets);
        let topic_ids = topic_ids(offsets.iter());
        (offsets.into_iter().map(|(partition, offset)| (partition, offset.committed)).collect(), topic_ids)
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
    pub(super) fn set_subscription(&self, subscription: Subscription, change: impl FnOnce(&mut Shared)) {
        let mut shared = self.shared.lock();
        change(&mut shared);
        shared.subscription = subscription;
        shared.subscription_version += 1;
        drop(shared);
        self.shared_changed.notify_one();
    }
}
