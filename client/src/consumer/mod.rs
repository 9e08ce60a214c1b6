//! The consumer: reads partitions assigned by the application or by its group, from positions that
//! the application can set.
//!
//! ```text
//! Maintenance (one task)        Fetcher (a task per broker)            poll
//!   resolves start offsets        one fetch in flight, the next          takes chunks in order of arrival,
//!   validates leader epochs       as soon as it returns and              decodes batch by batch,
//!   starts fetchers               queued.max.messages.kbytes allows      advances positions
//!          └──────────────► State (one short lock) ◄──────────────────────────┘
//! ```
//!
//! With a `group.id`, the member in [`group`] writes its assignment to the same state. A chunk is
//! one partition's data from one fetch response. Every seek gives its partition a new generation (a
//! local counter, unrelated to the group's generation), and data fetched for an older generation is
//! dropped.

mod assignment;
mod chunk;
mod counters;
mod fetch_size;
mod fetcher;
mod group;
mod lookup;
mod maintenance;
mod partition_state;
mod positions;
mod record;
mod rewind;
mod session;
mod split;
mod start_offsets;
mod state;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream;
use leat_protocol::Str;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub(crate) use chunk::Chunk;
pub use group::{Commit, PartitionAssignor, RebalanceListener, SubscribedTopics, Subscriber};
pub use record::{ConsumerRecord, Header, Start, TimestampType};
pub use split::PartitionStream;

use crate::cluster::Cluster;
use crate::trace::spans;
use crate::{ConsumerConfig, Error, TopicPartition};
use chunk::DrainStatus;
use counters::Counters;
use group::Group;
use start_offsets::reset_start;
use state::State;

/// Initial capacity for a poll's records; it grows if `max.poll.records` is larger.
const POLL_INITIAL_CAPACITY: usize = 1024;

/// `recv` waits indefinitely, by polling repeatedly with this timeout.
const RECV_POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long `close` waits for the last commit and for leaving the group, as in Java.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads records from the partitions assigned to it. All methods take `&self`; share it by
/// reference or in an `Arc`.
#[derive(Debug)]
pub struct Consumer {
    inner: Arc<Inner>,
    /// False for the handle passed to a [`RebalanceListener`]: dropping it does not close the
    /// consumer.
    closes_on_drop: bool,
}

/// What the consumer shares with its tasks.
#[derive(Debug)]
struct Inner {
    config: ConsumerConfig,
    cluster: Arc<Cluster>,
    state: Mutex<State>,
    counters: Counters,
    /// Present if `group.id` is set.
    group: Option<Arc<Group>>,
    /// Only one poll decodes at a time, so that records stay in order.
    poll_lock: Mutex<()>,
    /// Notified when records or an error arrive, or when waiting polls and streams have to recheck
    /// the state.
    records_available: Notify,
    /// Signals the maintenance task and the fetchers that positions, the assignment or buffer
    /// capacity have changed.
    state_changes: watch::Sender<u64>,
    /// The consumer is closing or closed, so polls return no more records.
    closing: AtomicBool,
    /// The first failure while closing.
    close_error: OnceLock<Error>,
    closed: watch::Sender<bool>,
}

impl ConsumerConfig {
    /// Connects and starts the consumer, with no partition assigned.
    ///
    /// # Errors
    /// A property is invalid, or no broker responds within `default.api.timeout.ms`.
    pub async fn build(self) -> Result<Consumer, Error> {
        self.check()?;
        let cluster = Cluster::connect(self.common.clone(), self.allow_auto_create_topics).await?;
        let group = Group::new(&self, &cluster);
        let inner = Arc::new(Inner {
            group,
            config: self,
            cluster,
            state: Mutex::default(),
            counters: Counters::default(),
            poll_lock: Mutex::default(),
            records_available: Notify::new(),
            state_changes: watch::Sender::default(),
            closing: AtomicBool::new(false),
            close_error: OnceLock::new(),
            closed: watch::Sender::default(),
        });
        tokio::spawn(maintenance::run(inner.clone()));
        if let Some(group) = &inner.group {
            group.start(&inner);
        }
        Ok(Consumer { inner, closes_on_drop: true })
    }
}

impl Consumer {
    /// Returns a builder with Kafka's default properties.
    pub fn builder() -> ConsumerConfig {
        ConsumerConfig::default()
    }

    /// Returns up to `max.poll.records` records, in order within each partition. Returns an empty
    /// vector if no record arrives within `timeout`. Cancel safe: dropping the future loses no
    /// records.
    ///
    /// # Errors
    /// A partition cannot be read: it has no offset to start from, its data is corrupt, or access
    /// is denied. Poll again to read the other partitions. Transient errors are retried internally
    /// and never returned.
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ConsumerRecord>, Error> {
        self.inner.poll(self.inner.config.max_poll_records, timeout).await
    }

    /// Waits for the next record. Cancel safe: dropping the future loses no record.
    ///
    /// # Errors
    /// Same as [`poll`](Consumer::poll), or [`Error::Closed`].
    pub async fn recv(&self) -> Result<ConsumerRecord, Error> {
        loop {
            if let Some(record) = self.inner.poll(1, RECV_POLL_TIMEOUT).await?.pop() {
                return Ok(record);
            }
        }
    }

    /// Returns the records as a stream that ends when the consumer is closed. An error does not end
    /// it. Each `next` polls for one record, so the position is just after the last record that the
    /// stream returned, and another stream or poll continues from there.
    pub fn stream(&self) -> impl Stream<Item = Result<ConsumerRecord, Error>> + Send + Unpin + '_ {
        Box::pin(stream::unfold((), move |()| async move {
            match self.recv().await {
                Err(Error::Closed) => None,
                next => Some((next, ())),
            }
        }))
    }

    /// Commits positions (with `enable.auto.commit`) and leaves the group, unless this is a static
    /// member. Then stops fetching and closes the connections; polls return [`Error::Closed`].
    /// Closing continues if this future is dropped. A consumer that is dropped without `close` also
    /// leaves its group, but commits nothing.
    /// A failed commit is only logged; [`try_close`](Self::try_close) returns it.
    pub async fn close(&self) {
        _ = self.try_close().await;
    }

    /// Like [`close`](Self::close). The consumer is closed in any case, and a repeated call returns the
    /// same outcome.
    ///
    /// # Errors
    /// The final commit of `enable.auto.commit` failed, or committing and leaving took more than 30 s.
    /// The group may then receive the records since the previous commit again. A member that has already
    /// lost its partitions has nothing to commit, which is not an error.
    pub async fn try_close(&self) -> Result<(), Error> {
        self.inner.stop_polls();
        let inner = self.inner.clone();
        let closed = self.inner.cluster.run_to_completion(async move { inner.shutdown().await });
        // This fails only if the runtime has shut down, and all tasks with it.
        closed.await?;
        self.inner.close_error.get().cloned().map_or(Ok(()), Err)
    }

    /// Creates the non-owning handle that is passed to a listener.
    fn listener_handle(inner: &Arc<Inner>) -> Self {
        Self { inner: inner.clone(), closes_on_drop: false }
    }

    fn api_timeout(&self) -> Duration {
        self.inner.config.common.default_api_timeout
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // A close that is in progress continues without this handle.
        if self.closes_on_drop && !self.inner.closing.load(Ordering::Acquire) {
            self.inner.close();
            let cluster = self.inner.cluster.clone();
            match &self.inner.group {
                Some(group) => group.leave_in_background(move || cluster.close()),
                None => cluster.close(),
            }
        }
    }
}

impl Inner {
    fn check_open(&self) -> Result<(), Error> {
        if *self.closed.borrow() { Err(Error::Closed) } else { Ok(()) }
    }

    /// Reports a poll to the group, if any. Returns whether records can be returned now, rather
    /// than after a rebalance.
    fn can_drain(&self) -> bool {
        self.group.as_ref().is_none_or(|group| group.on_poll(self))
    }

    /// Replaces the assignment with these partitions.
    fn replace_assignment(&self, partitions: &[TopicPartition]) {
        let topics: BTreeSet<Str> = partitions.iter().map(|partition| partition.topic.clone()).collect();
        self.cluster.track_only(topics);
        let start = reset_start(self.config.auto_offset_reset);
        self.state.lock().assign(partitions, self.group.is_some(), start);
        self.notify_changed();
        // Wake the streams of unassigned partitions, so that they end.
        self.records_available.notify_waiters();
    }

    fn stop_polls(&self) {
        self.closing.store(true, Ordering::Release);
        self.records_available.notify_waiters();
    }

    fn close(&self) {
        self.closed.send_replace(true);
        self.stop_polls();
    }

    /// Keeps `error` for [`Consumer::try_close`], if a close is in progress.
    fn record_close_error(&self, error: Error) {
        if self.closing.load(Ordering::Acquire) && !*self.closed.borrow() {
            _ = self.close_error.set(error);
        }
    }

    /// Leaves the group, then stops all tasks and closes the connections.
    async fn shutdown(&self) {
        if let Some(group) = self.group.as_ref().filter(|_| self.check_open().is_ok())
            && tokio::time::timeout(LEAVE_TIMEOUT, group.close(self)).await.is_err()
        {
            let error = Error::timeout("committing and leaving the group", LEAVE_TIMEOUT, None);
            tracing::warn!(%error, "the consumer was not closed cleanly");
            self.record_close_error(error);
        }
        let mut state_changes = self.state_changes.subscribe();
        self.close();
        // The fetchers close their fetch sessions. Don't wait long for an unreachable broker.
        let fetchers_stopped = async {
            while !self.state.lock().fetchers.is_empty() {
                _ = state_changes.changed().await;
            }
        };
        _ = tokio::time::timeout(Duration::from_secs(1), fetchers_stopped).await;
        self.cluster.close();
    }

    /// Wakes the maintenance task and the fetchers to recheck the state.
    fn notify_changed(&self) {
        self.state_changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Waits at most `timeout` for records from partitions that have no dedicated stream.
    async fn poll(&self, max_records: usize, timeout: Duration) -> Result<Vec<ConsumerRecord>, Error> {
        let span = spans::poll(&self.config.group_id, &self.config.common.client_id);
        let result = self.wait_for_records(max_records, timeout).await;
        spans::record_poll(&span, &result);
        result
    }

    async fn wait_for_records(&self, max_records: usize, timeout: Duration) -> Result<Vec<ConsumerRecord>, Error> {
        let deadline = Instant::now() + timeout;
        // Yield periodically, so that an application that always finds records does not starve the
        // fetchers.
        tokio::task::coop::consume_budget().await;
        loop {
            let records_available = self.records_available.notified();
            if self.closing.load(Ordering::Acquire) {
                return Err(Error::Closed);
            }
            if self.can_drain() {
                let _poll_guard = self.poll_lock.lock();
                let records = self.drain(None, max_records)?;
                if !records.is_empty() {
                    return Ok(records);
                }
            }
            // A poll that waits is still polling, so it has to renew `max.poll.interval.ms`.
            let wake_at = deadline.min(Instant::now() + self.config.max_poll_interval / 4);
            if tokio::time::timeout_at(wake_at, records_available).await.is_err() && wake_at == deadline {
                return Ok(Vec::new());
            }
        }
    }

    /// Decodes up to `max_records` buffered records: from one partition, or from all that have no
    /// dedicated stream (see [`Consumer::split`]).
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
            let is_generation_current = state.finish_drain(chunk, is_chunk_finished, drain_result.as_ref().err());
            if !is_generation_current {
                records.truncate(len_before_chunk);
            }
            if is_chunk_finished && (!had_capacity || drain_result.is_err()) && state.has_capacity(&self.config) {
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

fn not_assigned(partition: &TopicPartition) -> Error {
    Error::Invalid(format!("partition {partition} is not assigned to this consumer"))
}
