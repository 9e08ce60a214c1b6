//! The share consumer (KIP-932): the members of its group share individual records rather than
//! whole partitions.
//!
//! ```text
//! Member (one task) ── heartbeats ──► coordinator: the assignment
//!       │
//!     State (one short lock) ◄── poll, acknowledge, commit: the application
//!       │
//! Scheduler (one task) ── starts requests ──► leaders: fetches and acknowledgements
//! ```
//!
//! A fetch is sent only while a poll is waiting for records, so no record is locked before the
//! application is ready for it.

mod member;
mod record;
mod requests;
mod scheduler;
mod session;
mod state;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{Stream, stream};
use leat_protocol::{Str, Uuid};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use record::{Acknowledgement, ShareRecord};

use crate::cluster::{Cluster, until_closed};
use crate::coordinator::Coordinator;
use crate::random::watch;
use crate::trace::spans;
use crate::{AcknowledgementMode, AcquireMode, ConsumerConfig, Error, ShareConsumerConfig};
use state::State;

/// How long `close` waits for brokers, as in Java.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Acquires records from a share group's topics, each under a time-limited lock, and acknowledges
/// them. All methods take `&self`; share it by reference or in an `Arc`. Several tasks may call
/// [`recv`](ShareConsumer::recv) concurrently if `share.acknowledgement.mode` is `explicit`.
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide() -> Result<(), Error> {
/// let worker = ShareConsumer::builder().bootstrap("localhost:9092").group("packers").build().await?;
/// worker.subscribe(&["orders"])?;
/// println!("{:?}", worker.recv().await?);
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct ShareConsumer {
    inner: Arc<Inner>,
}

/// What the consumer shares with its tasks.
#[derive(Debug)]
struct Inner {
    config: ShareConsumerConfig,
    /// The settings for decoding batches, a step shared with the regular consumer.
    decode_config: ConsumerConfig,
    cluster: Arc<Cluster>,
    coordinator: Coordinator,
    /// The member id, fixed for the consumer's lifetime.
    member_id: Str,
    state: Mutex<State>,
    /// Notified when records or an error arrive, or a request completes.
    wake_waiters: Notify,
    /// Wakes the scheduler because a request may be due.
    wake_scheduler: Notify,
    /// Wakes the member task when the application subscribes or resumes polling.
    wake_member: Notify,
    closed: watch::Sender<bool>,
    /// Set once the sessions are closed and the member has left.
    shutdown_done: watch::Sender<bool>,
}

impl ShareConsumerConfig {
    /// Connects to the cluster. The consumer joins its group once it subscribes.
    ///
    /// # Errors
    /// A property is invalid, `group.id` is missing, or no broker responds within
    /// `default.api.timeout.ms`.
    pub async fn build(self) -> Result<ShareConsumer, Error> {
        self.check()?;
        let cluster = Cluster::connect(self.common.clone(), self.allow_auto_create_topics).await?;
        let inner = Arc::new(Inner {
            decode_config: ConsumerConfig::default().check_crcs(self.check_crcs),
            coordinator: Coordinator::new(cluster.clone(), self.group_id.as_str().into()),
            member_id: Uuid::from_u128(rand::random()).to_string().into(),
            config: self,
            cluster,
            state: Mutex::default(),
            wake_waiters: Notify::new(),
            wake_scheduler: Notify::new(),
            wake_member: Notify::new(),
            closed: watch::Sender::default(),
            shutdown_done: watch::Sender::default(),
        });
        tokio::spawn(scheduler::run(inner.clone()));
        tokio::spawn(member::run(inner.clone()));
        Ok(ShareConsumer { inner })
    }
}

impl ShareConsumer {
    /// Returns a builder with Kafka's default properties.
    pub fn builder() -> ShareConsumerConfig {
        ShareConsumerConfig::default()
    }

    /// Replaces the subscription with these topics and joins the group. A group that is new to a
    /// topic starts at its end, unless the group's `share.auto.offset.reset` is `earliest`.
    ///
    /// # Errors
    /// The consumer is closed.
    pub fn subscribe<T: AsRef<str>>(&self, topics: &[T]) -> Result<(), Error> {
        let topics = topics.iter().map(|topic| Str::from(topic.as_ref())).collect();
        let mut state = self.inner.lock_open()?;
        state.topics.clone_from(&topics);
        state.last_poll_at = Some(Instant::now());
        drop(state);
        self.inner.cluster.track_only(topics);
        self.inner.wake_member.notify_one();
        Ok(())
    }

    /// Leaves the group. Records that the application still holds stay acquired until their locks
    /// expire.
    ///
    /// # Errors
    /// The consumer is closed.
    pub fn unsubscribe(&self) -> Result<(), Error> {
        self.subscribe::<&str>(&[])
    }

    /// Returns up to `max.poll.records` records, or an empty vector if none arrives within
    /// `timeout`. Unless `share.acknowledgement.mode` is `explicit`, this accepts the
    /// unacknowledged records of earlier polls. Cancel safe: dropping the future loses no records.
    ///
    /// # Errors
    /// The consumer is closed or not subscribed, the group or a topic cannot be used, or data is
    /// corrupt. Poll again to continue. Transient errors are retried internally and never returned.
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ShareRecord>, Error> {
        let config = &self.inner.config;
        let whole_batches = config.acquire_mode == AcquireMode::BatchOptimized;
        self.inner.poll(config.max_poll_records, whole_batches, timeout).await
    }

    /// Waits for the next record and acquires only that one, leaving the rest to other members. It
    /// accepts earlier records as [`poll`](ShareConsumer::poll) does. Cancel safe: dropping the
    /// future loses no record.
    ///
    /// # Errors
    /// Same as [`poll`](ShareConsumer::poll).
    pub async fn recv(&self) -> Result<ShareRecord, Error> {
        loop {
            if let Some(record) = self.inner.poll(1, false, Duration::MAX).await?.pop() {
                return Ok(record);
            }
        }
    }

    /// Returns the records of [`recv`](ShareConsumer::recv) as a stream that ends when the consumer
    /// is closed. An error does not end it.
    pub fn stream(&self) -> impl Stream<Item = Result<ShareRecord, Error>> + Send + Unpin + '_ {
        Box::pin(stream::unfold((), move |()| async move {
            match self.recv().await {
                Err(Error::Closed) => None,
                next => Some((next, ())),
            }
        }))
    }

    /// Acknowledges a record. The acknowledgement is sent with the next fetch, or after a few
    /// milliseconds; [`commit`](ShareConsumer::commit) waits for the broker to confirm it.
    ///
    /// # Errors
    /// The consumer is closed.
    pub fn acknowledge(&self, record: &ShareRecord, acknowledgement: Acknowledgement) -> Result<(), Error> {
        self.inner.lock_open()?.acknowledge(record, acknowledgement, Instant::now());
        self.inner.wake_scheduler.notify_one();
        Ok(())
    }

    /// Waits until the brokers have confirmed all acknowledgements. Unless
    /// `share.acknowledgement.mode` is `explicit`, this accepts all records that were not
    /// acknowledged yet.
    ///
    /// # Errors
    /// An acknowledgement since the last commit was not confirmed, because the record's lock had
    /// expired or the partition's leader was lost. The record may be redelivered, to this or
    /// another member. If several partitions failed, the error refers to the first.
    pub async fn commit(&self) -> Result<(), Error> {
        let config = &self.inner.config;
        spans::around(spans::commit(&config.group_id, &config.common.client_id), self.wait_until_confirmed()).await
    }

    async fn wait_until_confirmed(&self) -> Result<(), Error> {
        let inner = &self.inner;
        let ack_targets = {
            let mut state = inner.lock_open()?;
            state.accept_returned(Instant::now());
            state.ack_targets()
        };
        let _commit_guard = CommitGuard::new(inner);
        let confirmed = async {
            loop {
                let state_changed = inner.wake_waiters.notified();
                if inner.state.lock().is_confirmed(&ack_targets) {
                    return;
                }
                state_changed.await;
            }
        };
        let timeout = inner.config.common.default_api_timeout;
        if tokio::time::timeout(timeout, confirmed).await.is_err() {
            return Err(Error::timeout("the commit of acknowledgements", timeout, None));
        }
        inner.state.lock().take_ack_error().map_or(Ok(()), Err)
    }

    /// Returns the group's acquisition lock timeout, once a fetch has reported it.
    pub fn lock_timeout(&self) -> Option<Duration> {
        self.inner.state.lock().lock_timeout
    }

    /// Sends pending acknowledgements, releases all other records, and leaves the group. Closing
    /// continues if this future is dropped. A consumer that is dropped without `close` does the
    /// same in the background.
    pub async fn close(&self) {
        if let Some(closing) = self.inner.begin_close()
            && closing.await.is_err()
        {
            // The runtime has shut down, and all tasks with it.
            self.inner.shutdown_done.send_replace(true);
        }
        until_closed(self.inner.shutdown_done.subscribe()).await;
    }
}

impl Drop for ShareConsumer {
    #[inline]
    fn drop(&mut self) {
        drop(self.inner.begin_close());
    }
}

impl Inner {
    fn lock_open(&self) -> Result<MutexGuard<'_, State>, Error> {
        let state = self.state.lock();
        if state.is_closing { Err(Error::Closed) } else { Ok(state) }
    }

    /// Waits at most `timeout` for records. With `whole_batches`, returns more than `max_records`
    /// if they were acquired together.
    async fn poll(
        &self,
        max_records: usize,
        whole_batches: bool,
        timeout: Duration,
    ) -> Result<Vec<ShareRecord>, Error> {
        let span = spans::poll(&self.config.group_id, &self.config.common.client_id);
        let result = self.wait_for_records(max_records, whole_batches, timeout).await;
        spans::record_poll(&span, &result);
        result
    }

    async fn wait_for_records(
        &self,
        max_records: usize,
        whole_batches: bool,
        timeout: Duration,
    ) -> Result<Vec<ShareRecord>, Error> {
        // Unlike a sum, this saturates.
        let deadline = tokio::time::sleep(timeout).deadline();
        // Yield periodically, so that an application that always finds records does not starve the
        // other tasks.
        tokio::task::coop::consume_budget().await;
        let is_implicit = self.config.acknowledgement_mode == AcknowledgementMode::Implicit;
        let mut waiting_poll = WaitingPoll::new(self, max_records)?;
        loop {
            let state_changed = self.wake_waiters.notified();
            {
                let mut state = self.lock_open()?;
                let records = state.take_records(
                    if whole_batches { usize::MAX } else { max_records },
                    is_implicit,
                    Instant::now(),
                );
                if !records.is_empty() {
                    waiting_poll.serve(&mut state);
                    return Ok(records);
                }
                if let Some(error) = state.take_error() {
                    return Err(error);
                }
            }
            if tokio::time::timeout_at(deadline, state_changed).await.is_err() {
                return Ok(Vec::new());
            }
        }
    }

    /// Ends all polls and starts the shutdown. Returns `None` if it has already started.
    // Inline, so that the task that it spawns is compiled only in programs with a share consumer.
    #[inline]
    fn begin_close(self: &Arc<Self>) -> Option<JoinHandle<()>> {
        if std::mem::replace(&mut self.state.lock().is_closing, true) {
            return None;
        }
        self.closed.send_replace(true);
        self.wake_waiters.notify_waiters();
        let inner = self.clone();
        Some(self.cluster.runtime().spawn(async move {
            let shutdown = async {
                let nodes: Vec<i32> = inner.state.lock().sessions.keys().copied().collect();
                join_all(nodes.into_iter().map(|node| requests::close_session(&inner, node))).await;
                member::leave(&inner).await;
            };
            if tokio::time::timeout(LEAVE_TIMEOUT, shutdown).await.is_err() {
                tracing::warn!(group = %inner.coordinator.group(), "brokers did not respond while the consumer was closing");
            }
            inner.cluster.close();
            inner.shutdown_done.send_replace(true);
        }))
    }
}

/// Registers a waiting poll's demand for records in the state, and withdraws it when served or
/// dropped.
struct WaitingPoll<'a> {
    inner: &'a Inner,
    max_records: usize,
    is_served: bool,
}

impl<'a> WaitingPoll<'a> {
    fn new(inner: &'a Inner, max_records: usize) -> Result<Self, Error> {
        let mut state = inner.lock_open()?;
        if state.topics.is_empty() {
            return Err(Error::Invalid("subscribe to topics before you poll".to_owned()));
        }
        let now = Instant::now();
        state.last_poll_at = Some(now);
        state.accept_returned(now);
        state.add_demand(max_records);
        // The member may have left because the application stopped polling.
        let has_left = !state.has_joined;
        drop(state);
        if has_left {
            inner.wake_member.notify_one();
        }
        inner.wake_scheduler.notify_one();
        Ok(Self { inner, max_records, is_served: false })
    }

    /// Withdraws the demand under the same lock as taking the records. Otherwise more could be
    /// fetched in between, with no poll to receive them.
    fn serve(&mut self, state: &mut State) {
        self.is_served = true;
        state.end_demand(self.max_records, true);
    }
}

impl Drop for WaitingPoll<'_> {
    fn drop(&mut self) {
        let mut state = self.inner.state.lock();
        if !self.is_served {
            state.end_demand(self.max_records, false);
        }
        state.last_poll_at = Some(Instant::now());
        drop(state);
        self.inner.wake_scheduler.notify_one();
    }
}

/// While this guard exists, acknowledgements are sent immediately.
struct CommitGuard<'a>(&'a Inner);

impl<'a> CommitGuard<'a> {
    fn new(inner: &'a Inner) -> Self {
        inner.state.lock().pending_commits += 1;
        inner.wake_scheduler.notify_one();
        Self(inner)
    }
}

impl Drop for CommitGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().pending_commits -= 1;
    }
}
