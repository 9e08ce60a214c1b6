//! Turns waiting batches into requests.
//!
//! A *pass* sends all batches that are ready. It never blocks, and only one runs at a time. With
//! `linger.ms=0`, the task that appended a record or read a response runs the pass, to avoid
//! waiting for another task. Otherwise the sender task runs it; that task also owns the timers.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use leat_protocol::ErrorCode;
use leat_protocol::messages::InitProducerIdRequest;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::batch::Batch;
use super::counters::Counters;
use super::failures::Failures;
use super::identity::{ProducerIdAndEpoch, ProducerIdState};
use super::memory::BufferMemory;
use super::queue::{BatchConfig, BatchesToCompress, NextBatch, Queue};
use super::request::{Request, SentBatch};
use super::topics::{Partition, Topics};
use super::transaction::TransactionManager;
use crate::cluster::{Cluster, ConnectionKind, Metadata};
use crate::leaders::no_leader_error;
use crate::log_limit::warn_limited;
use crate::net::Connection;
use crate::{Error, ProducerConfig, TopicPartition};

/// An election takes less than this.
const LEADERLESS_WARNING_DELAY: Duration = Duration::from_secs(5);

/// The state shared by all clones of a producer.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) config: ProducerConfig,
    pub(super) batch_config: BatchConfig,
    pub(super) cluster: Arc<Cluster>,
    pub(super) memory: BufferMemory,
    pub(super) topics: Topics,
    pub(super) counters: Counters,
    pub(super) producer_id_state: Mutex<ProducerIdState>,
    /// Set if there is a `transactional.id`.
    pub(super) transactions: Option<Arc<TransactionManager>>,
    /// Partitions that got their first record since they were last idle.
    newly_active: Mutex<Vec<Arc<Partition>>>,
    pass_state: Mutex<PassState>,
    pass_requested: AtomicBool,
    wake: Notify,
    nodes: Mutex<HashMap<i32, Arc<NodeState>>>,
    flushes_in_progress: AtomicUsize,
    closing: AtomicBool,
    closed: AtomicBool,
}

/// State carried from one pass to the next.
#[derive(Debug, Default)]
struct PassState {
    /// Partitions with something waiting or in flight.
    active_partitions: Vec<Arc<Partition>>,
    /// The index at which the next pass starts. It rotates for fairness among partitions.
    start_index: usize,
    /// When the next pass is due, even if nothing happens.
    next_pass_at: Option<Instant>,
    /// The deadline that the sender task is sleeping until.
    sleeping_until: Option<Instant>,
}

/// The state of a broker for produce requests.
#[derive(Debug, Default)]
pub(super) struct NodeState {
    in_flight: AtomicUsize,
    connecting: AtomicBool,
    /// Why the last connection attempt failed, if it did.
    connect_error: Mutex<Option<Error>>,
    /// Since when batches have been blocked because the broker has no connection or too many
    /// requests in flight.
    blocked_since: Mutex<Option<Instant>>,
}

/// Disables lingering while it exists.
struct FlushGuard<'a>(&'a Sender);

impl Drop for FlushGuard<'_> {
    fn drop(&mut self) {
        self.0.flushes_in_progress.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Sender {
    pub(super) fn start(config: ProducerConfig, cluster: Arc<Cluster>) -> Arc<Self> {
        let batch_config = BatchConfig {
            batch_size: config.batch_size,
            linger: config.linger,
            delivery_timeout: config.delivery_timeout,
            compression: config.compression,
            compression_level: config.compression_level(),
            idempotent: config.is_idempotent(),
            guarantee_order: config.max_in_flight == 1,
            transactional: !config.transactional_id.is_empty(),
        };
        let transactions = TransactionManager::new(&config, &cluster).map(Arc::new);
        let is_transactional = batch_config.transactional;
        let sender = Arc::new(Self {
            batch_config,
            transactions,
            memory: BufferMemory::new(config.buffer_memory),
            config,
            topics: Topics::new(Failures::new(cluster.log_limit().clone())),
            cluster,
            counters: Counters::default(),
            producer_id_state: Mutex::new(ProducerIdState::new(is_transactional)),
            newly_active: Mutex::default(),
            pass_state: Mutex::default(),
            pass_requested: AtomicBool::new(false),
            wake: Notify::new(),
            nodes: Mutex::default(),
            flushes_in_progress: AtomicUsize::new(0),
            closing: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        });
        if sender.batch_config.idempotent && sender.transactions.is_none() {
            sender.request_producer_id();
        }
        tokio::spawn(sender.clone().run());
        sender
    }

    /// The sender task: runs a pass when woken, when one is due, and when metadata changes.
    async fn run(self: Arc<Self>) {
        let mut refreshes = self.cluster.refreshes();
        while !self.is_closed() {
            self.run_pass_now();
            let next_pass_at = {
                let mut pass = self.pass_state.lock();
                pass.sleeping_until = pass.next_pass_at;
                pass.next_pass_at
            };
            if self.pass_requested.load(Ordering::SeqCst) {
                // Another task requested a pass while this one held the lock.
                continue;
            }
            let timer = async {
                match next_pass_at {
                    Some(next_pass_at) => tokio::time::sleep_until(next_pass_at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = refreshes.changed() => self.apply_metadata(),
                () = self.wake.notified() => {}
                () = timer => {}
            }
        }
    }

    /// Creates queues for new partitions of known topics, and stops tracking topics that were idle
    /// for `metadata.max.idle.ms`.
    fn apply_metadata(&self) {
        let metadata = self.cluster.metadata();
        if let Some(cutoff) = Instant::now().checked_sub(self.config.metadata_max_idle) {
            let mut idle = self.topics.idle_since(cutoff);
            idle.retain(|name| metadata.topic(name).is_some());
            if !idle.is_empty() {
                self.cluster.untrack(&idle);
            }
        }
        for partition in self.topics.first_partitions() {
            if let Some(Ok(topic)) = metadata.topic(&partition.id.topic) {
                self.topics.update(topic);
            }
        }
    }

    /// Called when a partition has a new or closed batch. Compresses the batches in `to_compress`.
    pub(super) fn on_batch_ready(self: &Arc<Self>, partition: &Arc<Partition>, to_compress: BatchesToCompress) {
        for (completion, builder) in to_compress {
            let uncompressed = builder.estimated_size();
            let result = builder.finish();
            let failed = partition.queue.lock().on_sealed(&completion, uncompressed, result);
            if let Some(failed) = failed {
                self.release_batch(&failed, false);
            }
        }
        let was_active = std::mem::replace(&mut partition.queue.lock().is_active, true);
        if !was_active {
            self.newly_active.lock().push(partition.clone());
        }
        self.schedule_pass();
    }

    /// Runs a pass soon: in this task if `linger.ms` is 0, else in the sender's task.
    fn schedule_pass(self: &Arc<Self>) {
        if self.batch_config.linger.is_zero() { self.run_pass_now() } else { self.wake.notify_one() }
    }

    /// Runs a pass now, or makes the running one repeat.
    pub(super) fn run_pass_now(self: &Arc<Self>) {
        self.pass_requested.store(true, Ordering::SeqCst);
        while self.pass_requested.load(Ordering::SeqCst) {
            // The task that holds the lock checks `pass_requested` after releasing it.
            let Some(mut pass) = self.pass_state.try_lock() else { return };
            while self.pass_requested.swap(false, Ordering::SeqCst) {
                pass.next_pass_at = self.pass(&mut pass);
            }
            let is_due_sooner =
                pass.next_pass_at.is_some_and(|next| pass.sleeping_until.is_none_or(|until| next < until));
            if is_due_sooner {
                pass.sleeping_until = pass.next_pass_at;
                self.wake.notify_one();
            }
        }
    }

    /// Sends all batches that are ready. Returns when the next pass is due.
    fn pass(self: &Arc<Self>, pass: &mut PassState) -> Option<Instant> {
        pass.active_partitions.append(&mut self.newly_active.lock());
        let metadata = self.cluster.metadata();
        loop {
            let mut round = DrainRound {
                now: Instant::now(),
                skip_linger: self.should_skip_linger(),
                next_pass_at: None,
                requests: Vec::new(),
            };
            let count = pass.active_partitions.len();
            pass.start_index = if count == 0 { 0 } else { (pass.start_index + 1) % count };
            let mut idle = Vec::new();
            for step in 0..count {
                let index = (pass.start_index + step) % count;
                if !self.drain_partition(&pass.active_partitions[index], &metadata, &mut round) {
                    idle.push(index);
                }
            }
            idle.sort_unstable();
            for index in idle.into_iter().rev() {
                pass.active_partitions.swap_remove(index);
            }
            if round.requests.is_empty() {
                return round.next_pass_at;
            }
            for request in round.requests {
                self.send(request);
            }
        }
    }

    /// Adds a partition's next batch to the round, if it is ready. Returns false if the partition
    /// is idle.
    fn drain_partition(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        metadata: &Metadata,
        round: &mut DrainRound,
    ) -> bool {
        let mut queue = partition.queue.lock();
        if queue.next_expiry(&self.batch_config).is_some_and(|at| at <= round.now) {
            queue.last_error = self.leader_error(&partition.id).or(queue.last_error.take());
            for expired in queue.expire(round.now, &self.batch_config) {
                self.release_batch(&expired, false);
            }
        }
        if queue.is_idle() {
            queue.is_active = false;
            return false;
        }
        round.wake_at(queue.next_expiry(&self.batch_config));
        if queue.len() == 0 {
            return true;
        }
        if let Some(error) = self.abortable_or_fatal_error() {
            for failed in queue.fail_all(&error) {
                self.release_batch(&failed, false);
            }
            return true;
        }
        let topic = metadata.topic(&partition.id.topic).and_then(|topic| topic.as_ref().ok());
        let leader = topic
            .and_then(|topic| topic.partitions.get(partition.id.partition as usize))
            .map_or(-1, |state| state.leader);
        let Some(topic) = topic.filter(|_| leader >= 0) else {
            self.wait_for_leader(partition, queue, round.now);
            return true;
        };
        if self.transactions.as_ref().is_some_and(|transactions| !transactions.ensure_added(&partition.id, self)) {
            return true;
        }
        let Some((node, connection)) = self.ready_connection(leader, round.now) else { return true };
        if let Some(failed) =
            queue.split_grown_front(|| partition.growth.sendable_size(&self.config), &self.batch_config)
        {
            self.release_batch(&failed, false);
        }
        let request = round.requests.iter_mut().find(|request| request.node_id == leader);
        if request.as_ref().is_some_and(|request| request.size + queue.front_size() > self.config.max_request_size) {
            return true;
        }
        let mut identity = self.producer_id_state.lock();
        match queue.take_next_batch(round.now, round.skip_linger, connection.id(), &mut identity, &self.batch_config) {
            NextBatch::Batch(batch) => {
                drop((queue, identity));
                *node.blocked_since.lock() = None;
                let sent = SentBatch { partition: partition.clone(), topic_id: topic.id, batch };
                match request {
                    Some(request) => request.push(sent),
                    None => round.requests.push(Request::new(leader, node, connection, sent)),
                }
            }
            NextBatch::NotBefore(at) => round.wake_at(Some(at)),
            NextBatch::NeedsProducerId => {
                drop((queue, identity));
                match &self.transactions {
                    None => self.request_producer_id(),
                    // Sequences cannot restart within a transaction, because a new epoch would
                    // begin another one.
                    Some(transactions) => {
                        transactions.set_abort_only(Error::Invalid(
                            "the transaction has timed out, was fenced, or lost records".to_owned(),
                        ));
                        self.wake_up();
                    }
                }
            }
            NextBatch::Blocked | NextBatch::Empty => {}
        }
        true
    }

    /// Handles the waiting batches of a partition that has no leader in the metadata.
    fn wait_for_leader(&self, partition: &Partition, mut queue: MutexGuard<'_, Queue>, now: Instant) {
        if self.topics.is_removed(&partition.id) {
            let mut error = Error::broker(
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                Some("the topic was recreated with fewer partitions"),
                format!("produce to {}", partition.id),
            );
            if let Some(transactions) = &self.transactions {
                error = transactions.set_abort_only(error);
            }
            queue.fail_all(&error).iter().for_each(|failed| self.release_batch(failed, false));
            return;
        }
        let deadline = queue.next_expiry(&self.batch_config);
        drop(queue);
        if deadline.is_some_and(|at| at + LEADERLESS_WARNING_DELAY <= now + self.config.delivery_timeout) {
            let error = no_leader_error(&self.cluster, &partition.id);
            warn_limited!(self.cluster.log_limit(), partition.id.topic, %error, "records wait for a leader");
        }
        // The topic may be untracked or deleted, but a record needs it again.
        self.cluster.track([&partition.id.topic]);
        self.cluster.request_refresh();
    }

    /// Why a partition's leader cannot be reached, if that is known.
    fn leader_error(&self, partition: &TopicPartition) -> Option<Error> {
        match self.cluster.leader(partition) {
            Some((leader, _)) => self.nodes.lock().get(&leader)?.connect_error.lock().clone(),
            None => Some(no_leader_error(&self.cluster, partition)),
        }
    }

    /// Returns the error that prevents further sends, permanently or for this transaction.
    fn abortable_or_fatal_error(&self) -> Option<Error> {
        let transaction_error =
            self.transactions.as_ref().and_then(|transactions| transactions.abortable_or_fatal_error());
        transaction_error.or_else(|| self.producer_id_state.lock().fatal_error.clone())
    }

    /// Counts a completed batch's records and releases its memory.
    pub(super) fn release_batch(&self, batch: &Batch, is_written: bool) {
        self.counters.count(batch, is_written);
        self.memory.release(batch.reserved_bytes);
    }

    /// Makes the sender's task run a pass.
    pub(super) fn wake_up(&self) {
        self.wake.notify_one();
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.cluster.runtime().spawn(task);
    }

    /// Returns a connection to the broker if it can take another request now.
    fn ready_connection(self: &Arc<Self>, node_id: i32, now: Instant) -> Option<(Arc<NodeState>, Arc<Connection>)> {
        let node = self.nodes.lock().entry(node_id).or_default().clone();
        let connection = self.cluster.existing_connection(node_id, ConnectionKind::General);
        if connection.is_none() {
            self.connect(node_id, &node);
        }
        let connection = connection.filter(|_| node.in_flight.load(Ordering::Acquire) < self.config.max_in_flight);
        if connection.is_none() {
            node.blocked_since.lock().get_or_insert(now);
        }
        connection.map(|connection| (node, connection))
    }

    /// Connects to the broker in the background, then runs a pass.
    fn connect(self: &Arc<Self>, node_id: i32, node: &Arc<NodeState>) {
        if node.connecting.swap(true, Ordering::AcqRel) {
            return;
        }
        let (sender, node) = (self.clone(), node.clone());
        self.spawn(async move {
            let error = sender.cluster.connection(node_id, ConnectionKind::General).await.err();
            node.connect_error.lock().clone_from(&error);
            if error.is_some() {
                tokio::time::sleep(sender.config.common.retry_backoff).await;
            }
            node.connecting.store(false, Ordering::Release);
            if !sender.is_closed() {
                sender.run_pass_now();
            }
        });
    }

    fn send(self: &Arc<Self>, request: Request) {
        let node = request.node.clone();
        node.in_flight.fetch_add(1, Ordering::AcqRel);
        let sender = self.clone();
        request.send(self, move || {
            node.in_flight.fetch_sub(1, Ordering::AcqRel);
            sender.schedule_pass();
        });
    }

    /// Requests a producer id in the background and then runs a pass. Does nothing if a request is
    /// already in flight.
    fn request_producer_id(self: &Arc<Self>) {
        if std::mem::replace(&mut self.producer_id_state.lock().is_requesting, true) {
            return;
        }
        let sender = self.clone();
        self.spawn(async move {
            let mut failures = 0;
            while !sender.is_closed() {
                match sender.init_producer_id().await {
                    Ok(producer) => {
                        tracing::debug!(?producer, "received a producer id");
                        sender.producer_id_state.lock().set(producer);
                        break;
                    }
                    Err(error) if error.is_retryable() => {
                        tracing::debug!(%error, "no producer id yet");
                        failures += 1;
                        tokio::time::sleep(sender.cluster.retry_backoff().after(failures)).await;
                    }
                    Err(error) => {
                        tracing::warn!(%error, "could not get a producer id");
                        sender.producer_id_state.lock().fatal_error = Some(error);
                        break;
                    }
                }
            }
            sender.run_pass_now();
        });
    }

    async fn init_producer_id(&self) -> Result<ProducerIdAndEpoch, Error> {
        let request = &InitProducerIdRequest { transaction_timeout_ms: i32::MAX, ..Default::default() };
        let timeout = self.config.common.request_timeout;
        let response =
            self.cluster.query_any(|connection| async move { connection.call(request, timeout).await }).await?;
        Error::check(response.error_code, None, || "InitProducerId".to_owned())?;
        Ok(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch })
    }

    /// Whether batches are sent without lingering.
    fn should_skip_linger(&self) -> bool {
        // A forced close fails the batches instead. It sets `closed` first, so that is read last.
        (self.flushes_in_progress.load(Ordering::Acquire) > 0 || self.memory.is_exhausted() || self.is_closing())
            && !self.is_closed()
    }

    /// Waits until all queued records have an outcome. Batches do not linger in the meantime.
    pub(super) async fn flush(self: &Arc<Self>) {
        self.flushes_in_progress.fetch_add(1, Ordering::AcqRel);
        let _flushes_in_progress = FlushGuard(self);
        self.run_pass_now();
        for completion in self.topics.incomplete_batches() {
            completion.wait_completed().await;
        }
    }

    /// Whether the broker has accepted batches within `partitioner.availability.timeout.ms`.
    pub(super) fn is_available(&self, node_id: i32) -> bool {
        let timeout = self.config.partitioner_availability_timeout;
        if timeout == Duration::ZERO {
            return true;
        }
        let node = self.nodes.lock().get(&node_id).cloned();
        node.is_none_or(|node| node.blocked_since.lock().is_none_or(|since| since.elapsed() < timeout))
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Stops accepting records.
    pub(super) fn begin_close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// Delivers the queued records, ends any open transaction, then shuts down.
    pub(super) async fn shutdown(self: &Arc<Self>) {
        self.flush().await;
        if let Some(transactions) = &self.transactions {
            transactions.close(self).await;
        }
        self.force_close();
    }

    /// Shuts down immediately. Undelivered records fail.
    pub(super) fn force_close(&self) {
        self.closed.store(true, Ordering::Release);
        self.begin_close();
        self.memory.close();
        self.cluster.close();
        for partition in self.topics.partitions() {
            partition.queue.lock().fail_all(&Error::Closed);
        }
        self.wake.notify_one();
    }
}

/// One iteration of a pass over all active partitions. It builds at most one request per broker.
struct DrainRound {
    now: Instant,
    skip_linger: bool,
    next_pass_at: Option<Instant>,
    requests: Vec<Request>,
}

impl DrainRound {
    fn wake_at(&mut self, time: Option<Instant>) {
        self.next_pass_at = [self.next_pass_at, time].into_iter().flatten().min();
    }
}
