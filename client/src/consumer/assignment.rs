//! Manual partition assignment.

use leat_protocol::Str;

use super::start_offsets::reset_start;
use super::{Consumer, not_assigned};
use crate::{Error, TopicPartition};

impl Consumer {
    /// Returns the partitions of a topic, waiting at most `default.api.timeout.ms` for its
    /// metadata.
    ///
    /// # Errors
    /// The topic does not exist, or no broker responded in time.
    pub async fn partitions(&self, topic: &str) -> Result<Vec<TopicPartition>, Error> {
        let topic = self.inner.cluster.topic(&Str::from(topic), self.api_timeout()).await?;
        let indexes = 0..topic.partitions.len() as i32;
        Ok(indexes.map(|partition| TopicPartition { topic: topic.name.clone(), partition }).collect())
    }

    /// Replaces the assignment with these partitions. Partitions that were already assigned keep
    /// their positions. New ones start at the committed offset of `group.id`, or else according to
    /// `auto.offset.reset`, unless [`seek`](Consumer::seek) is called first. This does not join the
    /// group, so other consumers may read the same partitions.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// consumer.assign(&consumer.partitions("orders").await?).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The consumer is closed, or subscribed to topics.
    pub async fn assign(&self, partitions: &[TopicPartition]) -> Result<(), Error> {
        self.check_manual_assignment().await?;
        self.inner.replace_assignment(partitions);
        Ok(())
    }

    /// Adds these partitions to the assignment. Their start positions are chosen as in
    /// [`assign`](Consumer::assign).
    ///
    /// # Errors
    /// The consumer is closed, or subscribed to topics.
    pub async fn incremental_assign(&self, partitions: &[TopicPartition]) -> Result<(), Error> {
        self.check_manual_assignment().await?;
        let inner = &self.inner;
        inner.cluster.track(partitions.iter().map(|partition| &partition.topic));
        let start = reset_start(inner.config.auto_offset_reset);
        inner.state.lock().incremental_assign(partitions, inner.group.is_some(), start);
        inner.notify_changed();
        Ok(())
    }

    /// Removes these partitions from the assignment. Nothing is committed.
    ///
    /// # Errors
    /// The consumer is closed or subscribed to topics, or one of the partitions is not assigned.
    /// The assignment is then unchanged.
    pub async fn incremental_unassign(&self, partitions: &[TopicPartition]) -> Result<(), Error> {
        self.check_manual_assignment().await?;
        let mut state = self.inner.state.lock();
        if let Some(unassigned) = partitions.iter().find(|partition| !state.is_assigned(partition)) {
            return Err(not_assigned(unassigned));
        }
        state.unassign(partitions);
        let topics = state.partitions.keys().map(|partition| partition.topic.clone()).collect();
        drop(state);
        self.inner.cluster.track_only(topics);
        self.inner.notify_changed();
        // Wake the dedicated streams of these partitions, so that they end.
        self.inner.records_available.notify_waiters();
        Ok(())
    }

    async fn check_manual_assignment(&self) -> Result<(), Error> {
        self.inner.check_open()?;
        let Some(group) = &self.inner.group else { return Ok(()) };
        group.wait_until_left().await?;
        self.inner.state.lock().check_panic()?;
        if group.is_subscribed() {
            let reason = "the consumer is subscribed to topics; unsubscribe before assigning partitions manually";
            return Err(Error::Invalid(reason.to_owned()));
        }
        Ok(())
    }

    /// Returns the currently assigned partitions.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.inner.state.lock().assigned()
    }
}
