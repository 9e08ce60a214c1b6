//! The one path by which records reach the application: polls, `recv`, streams and split partitions.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::chunk::DrainStatus;
use super::group::Access;
use super::{ConsumerRecord, Inner};
use crate::trace::spans;
use crate::{Error, TopicPartition};

/// Initial capacity for a poll's records; it grows if `max.poll.records` is larger.
const POLL_INITIAL_CAPACITY: usize = 1024;

#[derive(Debug, Clone, Copy)]
pub(super) enum Reader<'a> {
    /// Reads all partitions that are not split.
    Poll,
    /// Reads one partition, for as long as the stream with this id has it.
    Stream(&'a TopicPartition, u64),
}

impl Inner {
    pub(super) async fn poll(&self, max_records: usize, timeout: Duration) -> Result<Vec<ConsumerRecord>, Error> {
        let span = spans::poll(&self.config.group_id, &self.config.common.client_id);
        let result = self.read(Reader::Poll, max_records, timeout).await;
        spans::record_poll(&span, &result);
        result
    }

    /// Waits at most `timeout` for records. A stream that has ended gets a fatal error.
    pub(super) async fn read(
        &self,
        reader: Reader<'_>,
        max_records: usize,
        timeout: Duration,
    ) -> Result<Vec<ConsumerRecord>, Error> {
        match reader {
            Reader::Poll => self.state.lock().start_poll(),
            Reader::Stream(partition, stream_id) => self.state.lock().finish_stream_record(partition, stream_id),
        }
        // Yield periodically, so that an application that always finds records does not starve the
        // fetchers.
        tokio::task::coop::consume_budget().await;
        let mut now = Instant::now();
        let deadline = now.checked_add(timeout);
        loop {
            let records_available = self.records_available.notified();
            let records = self.try_read(reader, max_records, now)?;
            if !records.is_empty() {
                return Ok(records);
            }
            let group_wake_at = self.group.as_ref().map(|group| group.next_poll_at(&self.config, now));
            match [deadline, group_wake_at].into_iter().flatten().min() {
                Some(at) => {
                    if tokio::time::timeout_at(at, records_available).await.is_err() && deadline == Some(at) {
                        return Ok(records);
                    }
                }
                None => records_available.await,
            }
            now = Instant::now();
        }
    }

    fn try_read(&self, reader: Reader<'_>, max_records: usize, now: Instant) -> Result<Vec<ConsumerRecord>, Error> {
        if self.closing.load(Ordering::Acquire) {
            return Err(Error::Closed);
        }
        let is_poll = matches!(reader, Reader::Poll);
        let access = self.group.as_ref().map_or(Access::Open, |group| group.on_read(self, is_poll, now));
        match reader {
            Reader::Poll if access == Access::Open => {
                let _poll_guard = self.poll_lock.lock();
                self.drain(None, max_records)
            }
            Reader::Poll => self.state.lock().next_group_error().map_or(Ok(Vec::new()), Err),
            Reader::Stream(partition, id) if access == Access::Lost || !self.state.lock().is_split(partition, id) => {
                Err(self.state.lock().fatal_group_error().unwrap_or(Error::Closed))
            }
            Reader::Stream(partition, _) if access == Access::Open => self.drain(Some(partition), max_records),
            Reader::Stream(..) => Ok(Vec::new()),
        }
    }

    /// Decodes up to `max_records` buffered records: from one partition, or from all that have no
    /// dedicated stream (see [`crate::Consumer::split`]).
    fn drain(&self, partition: Option<&TopicPartition>, max_records: usize) -> Result<Vec<ConsumerRecord>, Error> {
        let mut records = Vec::new();
        while records.len() < max_records {
            let Some(mut chunk) = self.state.lock().next_chunk(partition) else { break };
            let len_before_chunk = records.len();
            records.reserve(max_records.min(POLL_INITIAL_CAPACITY).saturating_sub(len_before_chunk));
            let drain_result = chunk.drain(&mut records, max_records, &self.config);
            let is_chunk_finished = !matches!(drain_result, Ok(DrainStatus::Partial));
            let mut state = self.state.lock();
            let had_capacity = state.has_capacity(&self.config);
            let is_generation_current = state.finish_drain(
                chunk,
                records.len() > len_before_chunk,
                is_chunk_finished,
                drain_result.as_ref().err(),
            );
            if !is_generation_current {
                records.truncate(len_before_chunk);
            }
            if is_chunk_finished
                && (!had_capacity || drain_result.is_err())
                && (state.has_streams || state.has_capacity(&self.config))
            {
                drop(state);
                self.notify_changed();
            }
        }
        if records.is_empty()
            && let Some(error) = self.state.lock().next_error(partition)
        {
            return Err(error);
        }
        self.counters.records.fetch_add(records.len() as u64, Ordering::Relaxed);
        Ok(records)
    }
}
