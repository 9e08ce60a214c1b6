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
mod poll;
mod positions;
mod processed;
pub mod raw;
mod record;
mod record_names;
mod rewind;
mod session;
mod split;
mod start_offsets;
mod state;
mod tail;
mod topics;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream;
use leat_protocol::Str;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use chunk::Chunk;
pub use group::{Commit, PartitionAssignor, RebalanceListener, SubscribedTopics, Subscriber};
pub use record::{ConsumerRecord, Header, Start, TimestampType};
pub use split::PartitionStream;

use crate::cluster::Cluster;
use crate::random::watch;
use crate::{ConsumerConfig, Error, TopicPartition};
use counters::Counters;
use group::Group;
use start_offsets::reset_start;
use state::State;

/// Reads records from the partitions assigned to it. All methods take `&self`; share it by
/// reference or in an `Arc`.
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide() -> Result<(), Error> {
/// let consumer = Consumer::builder().bootstrap("localhost:9092").group("billing").build().await?;
/// consumer.subscribe(&["orders"]).await?;
/// println!("{:?}", consumer.recv().await?.value);
/// consumer.try_close().await?;
/// # Ok(()) }
/// ```
///
/// # Guarantees
///
/// These hold alike for [`poll`](Self::poll), [`recv`](Self::recv), [`stream`](Self::stream) and
/// [`split`](Self::split), and for all rebalance protocols.
///
/// - **A group member returns records only of partitions that it owns.** It returns none once it
///   has left or was removed, and none while the coordinator could have removed it: when no
///   heartbeat has succeeded for `session.timeout.ms`, or for `max.poll.interval.ms` if that is less.
///   With `group.protocol=consumer`, set `session.timeout.ms` if the broker's is not 45 s. A member
///   that an administrator removes, or another with its `group.instance.id`, notices at its next heartbeat.
/// - **It commits positions only for partitions that it still owns**, even if a commit is retried
///   after a rebalance. Only [`commit_offsets`](Self::commit_offsets) can commit other partitions.
/// - **An automatic commit covers only processed records.** A record counts as processed when the
///   application polls again, commits, unsubscribes or closes; that of a split partition when its
///   stream is polled again. If you buffer records, pass them to other tasks, or poll or close from
///   several tasks, disable `enable.auto.offset.store` and [store them](Self::store_records) yourself.
/// - **A [callback](RebalanceListener) runs to its end, once.** A panic in it is a fatal
///   [`Error::Panicked`] of every later poll and commit, and of [`try_close`](Self::try_close).
/// - **A position belongs to a topic id.** If the topic of an assigned partition is deleted and
///   created again, the consumer logs that and reads the new one from its start. With
///   `auto.offset.reset=none`, polls fail until a seek. A broker without topic ids in OffsetCommit
///   (version 10) can still store an old position before the consumer has noticed. Storing or
///   committing a record of the deleted topic has no effect. A seek applies to the topic that exists at that
///   time, except that one back to an offset applies to the topic that the consumer last knew.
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
    /// ```no_run
    /// # use leat_client::*;
    /// # use std::time::Duration;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// for record in consumer.poll(Duration::from_secs(1)).await? {
    ///     println!("{}-{} at {}", record.topic, record.partition, record.offset);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// A partition cannot be read: it has no offset to start from, its data is corrupt, or access
    /// is denied. Poll again to read the other partitions; a denied one is retried every two seconds.
    /// Transient errors are retried internally
    /// and logged, but never returned. After a [fatal](Error::is_fatal) error, close the consumer.
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ConsumerRecord>, Error> {
        self.inner.poll(self.inner.config.max_poll_records, timeout).await
    }

    /// Waits for the next record. Cancel safe: dropping the future loses no record.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// tokio::select! {
    ///     record = consumer.recv() => println!("{:?}", record?.value),
    ///     _ = tokio::signal::ctrl_c() => consumer.try_close().await?,
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`poll`](Consumer::poll), or [`Error::Closed`].
    pub async fn recv(&self) -> Result<ConsumerRecord, Error> {
        loop {
            if let Some(record) = self.inner.poll(1, Duration::MAX).await?.pop() {
                return Ok(record);
            }
        }
    }

    /// Returns the records as a stream that ends when the consumer is closed. An error does not end
    /// it. Each `next` polls for one record, so the position is just after the last record that the
    /// stream returned, and another stream or poll continues from there.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// use futures_util::TryStreamExt as _;
    ///
    /// let mut records = consumer.stream();
    /// while let Some(record) = records.try_next().await? {
    ///     println!("{:?}", record.value);
    /// }
    /// # Ok(()) }
    /// ```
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
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(consumer: Consumer) -> Result<(), Error> {
    /// if let Err(error) = consumer.try_close().await {
    ///     eprintln!("the last records will be delivered again: {error}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The final commit of `enable.auto.commit` failed, a callback has panicked, or committing and
    /// leaving took more than 30 s. The time in a [`RebalanceListener`] does not count, and has no limit.
    /// The group may then receive the records since the previous commit again. A member that has already
    /// lost its partitions has nothing to commit, which is not an error.
    pub async fn try_close(&self) -> Result<(), Error> {
        if !self.inner.closing.load(Ordering::Acquire) {
            self.inner.state.lock().finish_callers_records();
        }
        self.inner.stop_polls();
        let inner = self.inner.clone();
        let shutdown = async move { inner.shutdown().await };
        if self.inner.group.as_ref().is_some_and(|group| group.is_in_callback()) {
            // The shutdown waits for the callback.
            tokio::spawn(shutdown);
            return Ok(());
        }
        let closed = self.inner.cluster.run_to_completion(shutdown);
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
        if let Some(group) = self.group.as_ref().filter(|_| self.check_open().is_ok()) {
            group.close(self).await;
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
}

fn not_assigned(partition: &TopicPartition) -> Error {
    Error::Invalid(format!("partition {partition} is not assigned to this consumer"))
}
