//! Seeking, pausing and resuming partitions.

use tokio::time::Instant;

use super::start_offsets::resolve;
use super::{Consumer, Start, not_assigned};
use crate::{Error, TopicPartition};

impl Consumer {
    /// Sets a partition's position. It is resolved before this returns: with [`Start::Latest`],
    /// everything produced afterwards will be read.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// consumer.seek(&TopicPartition::new("orders", 0), Start::Offset(1200)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The partition is not assigned, or its offsets could not be fetched within
    /// `default.api.timeout.ms`.
    pub async fn seek(&self, partition: &TopicPartition, start: Start) -> Result<(), Error> {
        self.seek_many(&[(partition.clone(), start)]).await
    }

    /// Seeks all assigned partitions, batching the requests to each broker.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// consumer.seek_all(Start::Timestamp(1_767_225_600_000)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`seek`](Consumer::seek), or no partition is assigned. In a group, partitions are
    /// assigned during polls, so seek in
    /// [`RebalanceListener::assigned`](crate::RebalanceListener::assigned).
    pub async fn seek_all(&self, start: Start) -> Result<(), Error> {
        let all: Vec<_> = self.assignment().into_iter().map(|partition| (partition, start)).collect();
        if all.is_empty() {
            let reason = "no partition is assigned, so there is none to seek; a group assigns partitions during polls: \
             seek in RebalanceListener::assigned";
            self.inner.check_open()?;
            return Err(Error::Invalid(reason.to_owned()));
        }
        self.seek_many(&all).await
    }

    /// Seeks several partitions, batching the requests to each broker.
    ///
    /// # Errors
    /// Same as [`seek`](Consumer::seek). On an error, no position changes.
    pub async fn seek_many(&self, starts: &[(TopicPartition, Start)]) -> Result<(), Error> {
        self.inner.check_open()?;
        for (partition, start) in starts {
            if !self.inner.state.lock().is_assigned(partition) {
                return Err(not_assigned(partition));
            }
            if let Start::Offset(offset) = start
                && *offset < 0
            {
                return Err(Error::Invalid(format!("offset {offset} is negative")));
            }
        }
        let resolved = resolve(&self.inner, starts, self.api_timeout()).await?;
        let mut state = self.inner.state.lock();
        for ((partition, offset), (_, start)) in resolved.iter().zip(starts) {
            // Such an offset may be that of a record, and must not skip any in a recreated topic.
            let is_rewind = matches!(start, Start::Offset(_)) && Some(*offset) <= state.position(partition);
            state.seek(partition, *offset);
            // A session whose abort is still in progress must not undo the application's seek.
            if let Some(partition_state) = state.partitions.get_mut(partition) {
                partition_state.rewind_offset = None;
                partition_state.deleted_topic_position = None;
                partition_state.sought_at = (!is_rewind).then(Instant::now);
            }
        }
        // Usually, the next fetch shows whether the topic is still the same.
        if !state.has_capacity(&self.inner.config) || state.partitions.values().any(|it| it.paused) {
            self.inner.cluster.request_refresh();
        }
        drop(state);
        self.inner.notify_changed();
        Ok(())
    }

    /// Returns the offset of the next record that [`poll`](Consumer::poll) will return, waiting
    /// until it is known.
    ///
    /// # Errors
    /// The partition is not assigned, or its position was not known within
    /// `default.api.timeout.ms`.
    pub async fn position(&self, partition: &TopicPartition) -> Result<i64, Error> {
        let timeout = self.api_timeout();
        let deadline = Instant::now() + timeout;
        let mut state_changes = self.inner.state_changes.subscribe();
        loop {
            {
                let state = self.inner.state.lock();
                if !state.is_assigned(partition) {
                    return Err(not_assigned(partition));
                }
                if let Some(position) = state.position(partition) {
                    return Ok(position);
                }
                if let Some(error) = state.fatal_error(partition) {
                    return Err(error);
                }
            }
            if tokio::time::timeout_at(deadline, state_changes.changed()).await.is_err() {
                return Err(Error::timeout(format!("the position of {partition}"), timeout, None));
            }
        }
    }

    /// Returns the number of offsets between the position and the end offset (the last stable
    /// offset with `read_committed`), as of the last fetch. `None` before the first fetch response.
    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        self.inner.state.lock().lag(partition, self.inner.config.isolation_level)
    }

    /// Stops returning records from these partitions until they are resumed. Their positions are
    /// unchanged.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # use std::time::Duration;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// consumer.pause(&consumer.assignment());
    /// // Polls keep the member in its group meanwhile.
    /// let of_new_partitions = consumer.poll(Duration::from_secs(10)).await?;
    /// consumer.resume(&consumer.paused());
    /// # Ok(()) }
    /// ```
    pub fn pause(&self, partitions: &[TopicPartition]) {
        let mut state = self.inner.state.lock();
        state.pause(partitions, &self.inner.config);
        if partitions.iter().any(|partition| state.partitions.get(partition).is_some_and(|it| it.sought_at.is_some())) {
            self.inner.cluster.request_refresh();
        }
        drop(state);
        self.inner.notify_changed();
    }

    /// Resumes reading paused partitions.
    pub fn resume(&self, partitions: &[TopicPartition]) {
        self.inner.state.lock().resume(partitions);
        self.inner.notify_changed();
        self.inner.records_available.notify_waiters();
    }

    /// Returns the number of bytes fetched but not yet polled.
    pub fn buffered_bytes(&self) -> usize {
        self.inner.state.lock().buffered_bytes()
    }

    /// Returns the paused partitions.
    pub fn paused(&self) -> Vec<TopicPartition> {
        self.inner.state.lock().paused()
    }
}
