//! Fetches from one broker, one request at a time. The next fetch is sent as soon as there is
//! buffer capacity for its response.

use std::collections::{HashMap, HashSet};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leat_protocol::messages::{FetchRequest, FetchResponse, PartitionData};
use leat_protocol::records::{BatchHeader, split};
use leat_protocol::{ErrorCode, Records, Str};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::Inner;
use super::chunk::Chunk;
use super::fetch_size::FetchSize;
use super::maintenance;
use super::partition_state::FetchedPartition;
use super::session::{PartitionFetch, Session};
use crate::cluster::{Broker, ConnectionKind, Metadata, RefreshStatus, until_closed};
use crate::log_limit::warn_limited;
use crate::net::Connection;
use crate::random::watch;
use crate::{Error, TopicPartition};

/// The first Fetch version with topic ids and, below, the first with fetch sessions.
const FETCH_TOPIC_IDS_MIN_VERSION: i16 = 13;
const FETCH_SESSIONS_MIN_VERSION: i16 = 7;

/// How long to wait for a long-polling fetch that a seek or resume has made stale. After that, it
/// is abandoned and the next fetch uses the second of the two fetch connections to the broker.
const STALE_FETCH_GRACE: Duration = Duration::from_millis(50);

/// How long to wait for a previously abandoned fetch before closing its connection, which the next
/// fetch needs.
const STALE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// For responses up to this size, the application gets the records before the next fetch is sent:
/// it is waiting for them, and sending a request takes longer than reading them. For larger
/// responses the next fetch is sent first, so that the broker works in the meantime.
const YIELD_BYTES_MAX: usize = 16 << 10;

/// An in-flight fetch request.
type InFlightFetch = Pin<Box<dyn Future<Output = Result<FetchResponse, Error>> + Send>>;

/// The generation (see `PartitionState::generation`) and fetch offset of each requested partition.
type RequestedOffsets = HashMap<TopicPartition, (u64, i64)>;

pub(super) struct Fetcher {
    inner: Arc<Inner>,
    node: i32,
    session: Session,
    fetch_size: FetchSize,
    /// Which of the two fetch connections to the broker is in use.
    connection_kind: ConnectionKind,
    /// The abandoned fetch on the other connection, whose response is no longer needed.
    stale_fetch: Option<(Arc<Connection>, JoinHandle<()>)>,
    state_changes: watch::Receiver<u64>,
    metadata_refreshes: watch::Receiver<RefreshStatus>,
}

impl Fetcher {
    pub(super) fn new(inner: Arc<Inner>, node: i32) -> Self {
        let state_changes = inner.state_changes.subscribe();
        let metadata_refreshes = inner.cluster.refreshes();
        let fetch_size = FetchSize::new(inner.config.fetch_max_bytes);
        Self {
            inner,
            node,
            session: Session::default(),
            fetch_size,
            connection_kind: ConnectionKind::Fetch,
            stale_fetch: None,
            state_changes,
            metadata_refreshes,
        }
    }

    /// Runs until the consumer is closed, or no partition is read from this broker any more.
    pub(super) async fn run(mut self) {
        let closed = self.inner.closed.subscribe();
        tokio::select! {
            biased;
            () = until_closed(closed) => {}
            () = self.fetch_loop() => {}
        }
        self.close_session();
        self.inner.state.lock().fetchers.remove(&self.node);
        self.inner.notify_changed();
    }

    async fn fetch_loop(&mut self) {
        let mut failures = 0;
        loop {
            // Mark both channels as seen before reading the state, so that any later change wakes
            // `wait_for_work`.
            self.state_changes.borrow_and_update();
            self.metadata_refreshes.borrow_and_update();
            let now = Instant::now();
            let (partitions, requested) = to_fetch(&self.inner, self.node, now);
            if partitions.is_empty() {
                if self.wait_for_work(now).await { continue } else { return }
            }
            match self.fetch(&partitions, &requested).await {
                Ok(()) => failures = 0,
                Err(error) => {
                    if failures > 0 {
                        warn_limited!(self.inner.cluster.log_limit(), self.node, %error, broker = self.node, "fetches fail; retrying");
                    }
                    self.session.reset();
                    self.inner.state.lock().clear_preferred_replica(self.node);
                    self.inner.notify_changed();
                    self.inner.cluster.request_refresh();
                    failures += 1;
                    tokio::time::sleep(self.inner.cluster.retry_backoff().after(failures)).await;
                }
            }
        }
    }

    /// Waits until something may have changed after `since`. Returns false if no partition is read
    /// from this broker any more.
    async fn wait_for_work(&mut self, since: Instant) -> bool {
        let next_retry_at = {
            let state = self.inner.state.lock();
            let has_partitions = state.partitions.iter().any(|(partition, partition_state)| {
                let leader = self.inner.cluster.leader(partition).map_or(-1, |(leader, _)| leader);
                partition_state.broker_id(leader, since) == self.node
            });
            if !has_partitions {
                return false;
            }
            state.next_retry(since)
        };
        let retry_due = async {
            match next_retry_at {
                Some(next_retry_at) => tokio::time::sleep_until(next_retry_at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = self.state_changes.changed() => changed.is_ok(),
            refreshed = self.metadata_refreshes.changed() => refreshed.is_ok(),
            () = retry_due => true,
        }
    }

    async fn fetch(&mut self, partitions: &[PartitionFetch], requested: &RequestedOffsets) -> Result<(), Error> {
        let config = &self.inner.config;
        let connection = self.inner.cluster.connection(self.node, self.connection_kind).await?;
        let has_topic_ids = partitions.iter().all(|entry| !entry.topic_id.is_nil());
        let version =
            connection.version::<FetchRequest>((!has_topic_ids).then_some(FETCH_TOPIC_IDS_MIN_VERSION - 1))?;
        if version < FETCH_SESSIONS_MIN_VERSION {
            self.session.reset();
        }
        let session_request = self.session.request(partitions, version >= FETCH_TOPIC_IDS_MIN_VERSION);
        let is_partial = {
            let state = self.inner.state.lock();
            state.has_streams && !state.has_capacity(config)
        };
        // The readers that this fetch omits will soon need the connection.
        let max_wait = if is_partial { config.fetch_max_wait.min(STALE_FETCH_GRACE) } else { config.fetch_max_wait };
        let request = FetchRequest {
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: config.fetch_min_bytes,
            max_bytes: self.fetch_size.bytes(session_request.epoch > 0),
            isolation_level: config.isolation_level.wire(),
            session_id: session_request.id,
            session_epoch: session_request.epoch,
            topics: session_request.topics,
            forgotten_topics_data: session_request.forgotten_topics,
            rack_id: Str::from(config.client_rack.as_str()),
            ..Default::default()
        };
        let timeout = config.common.request_timeout + config.fetch_max_wait;
        let (call_connection, started) = (connection.clone(), Instant::now());
        let mut call: InFlightFetch =
            Box::pin(async move { call_connection.call_version(&request, version, timeout).await });
        let Some(response) =
            await_response(&mut call, &mut self.state_changes, &self.inner, self.node, requested, is_partial).await
        else {
            self.abandon_fetch(call, connection).await;
            return Ok(());
        };
        let response = response?;
        if response.error_code.is_err() {
            self.session.reset();
            return match response.error_code {
                // The broker has evicted the session or restarted: start a new one.
                ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH => Ok(()),
                code => Err(Error::broker(code, None, format!("fetch from broker {}", connection.address()))),
            };
        }
        self.session.on_response(if version < FETCH_SESSIONS_MIN_VERSION { 0 } else { response.session_id });
        let elapsed = started.elapsed();
        let (has_new_data, bytes) = self.handle_response(response, requested, &connection);
        self.fetch_size.observe(bytes, elapsed);
        if has_new_data && bytes <= YIELD_BYTES_MAX {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Leaves a stale fetch pending and switches to the other connection, because a broker responds
    /// to a connection's requests in order.
    async fn abandon_fetch(&mut self, call: InFlightFetch, connection: Arc<Connection>) {
        let (stale_connection, timeout) = (connection.clone(), self.inner.config.common.request_timeout);
        let stale_task = tokio::spawn(async move {
            if let Ok(response) = call.await {
                close_session(&stale_connection, response.session_id, timeout);
            }
        });
        self.session.reset();
        self.connection_kind = if self.connection_kind == ConnectionKind::Fetch {
            ConnectionKind::AlternateFetch
        } else {
            ConnectionKind::Fetch
        };
        if let Some((previous_connection, mut stale_task)) = self.stale_fetch.replace((connection, stale_task))
            && tokio::time::timeout(STALE_CONNECTION_TIMEOUT, &mut stale_task).await.is_err()
        {
            previous_connection.close();
        }
    }

    /// Buffers a response. Returns whether there is something to poll, and how many bytes of
    /// records arrived.
    fn handle_response(
        &self,
        response: FetchResponse,
        requested: &RequestedOffsets,
        connection: &Connection,
    ) -> (bool, usize) {
        let metadata = self.inner.cluster.metadata();
        let with_new_leader = self.update_leaders(&response, &metadata);
        self.inner.counters.fetches.fetch_add(1, Ordering::Relaxed);
        let (mut has_new_data, mut bytes) = (false, 0);
        for topic in response.responses {
            let name =
                if topic.topic_id.is_nil() { Some(topic.topic) } else { metadata.topic_name(topic.topic_id).cloned() };
            let Some(name) = name else {
                self.inner.cluster.request_refresh();
                continue;
            };
            for data in topic.partitions {
                let partition = TopicPartition { topic: name.clone(), partition: data.partition_index };
                let Some((generation, offset)) = requested.get(&partition) else { continue };
                bytes += data.records.as_ref().map_or(0, Records::len);
                has_new_data |= if data.error_code.is_err() {
                    tracing::debug!(%partition, error = data.error_code.name(), address = connection.address(), "fetch rejected");
                    let with_new_leader = with_new_leader.contains(&partition);
                    maintenance::handle_fetch_error(
                        &self.inner,
                        &partition,
                        (*generation, *offset),
                        data.error_code,
                        with_new_leader,
                    )
                } else {
                    self.handle_partition(&partition, *generation, *offset, data)
                };
            }
        }
        if has_new_data {
            self.inner.records_available.notify_waiters();
        }
        (has_new_data, bytes)
    }

    /// Applies the leader hints for partitions that the broker no longer leads (KIP-951). Returns
    /// the updated partitions.
    fn update_leaders(&self, response: &FetchResponse, metadata: &Metadata) -> HashSet<TopicPartition> {
        let mut leaders = Vec::new();
        for topic in &response.responses {
            let name = if topic.topic_id.is_nil() { Some(&topic.topic) } else { metadata.topic_name(topic.topic_id) };
            let Some(name) = name else { continue };
            for data in topic.partitions.iter().filter(|data| data.error_code.is_err()) {
                let partition = TopicPartition { topic: name.clone(), partition: data.partition_index };
                leaders.push((partition, data.current_leader.leader_id, data.current_leader.leader_epoch));
            }
        }
        let brokers = response.node_endpoints.iter();
        let brokers = brokers.map(|node| (node.node_id, Broker::new(&node.host, node.port, node.rack.as_ref())));
        let with_new_leader = self.inner.cluster.update_leaders(leaders, brokers);
        if !with_new_leader.is_empty() {
            self.inner.notify_changed();
        }
        with_new_leader
    }

    fn handle_partition(&self, partition: &TopicPartition, generation: u64, offset: i64, data: PartitionData) -> bool {
        let records = data.records.as_ref().and_then(|records| records.bytes()).cloned().unwrap_or_default();
        self.inner.counters.bytes.fetch_add(records.len() as u64, Ordering::Relaxed);
        let last_new_batch = last_batch(&records).filter(|last| last.next_offset() > offset);
        let chunk = last_new_batch.as_ref().map(|_| {
            let aborted = data.aborted_transactions.unwrap_or_default();
            Chunk::new(partition.clone(), generation, offset, &records, aborted)
        });
        let fetched = FetchedPartition {
            fetch_offset: offset,
            high_watermark: data.high_watermark,
            last_stable_offset: if data.last_stable_offset >= 0 {
                data.last_stable_offset
            } else {
                data.high_watermark
            },
            next_offset_and_epoch: last_new_batch.map(|last| (last.next_offset(), last.partition_leader_epoch)),
            chunk,
        };
        let mut state = self.inner.state.lock();
        if data.preferred_read_replica >= 0
            && let Some(partition_state) =
                state.partitions.get_mut(partition).filter(|partition_state| partition_state.generation == generation)
        {
            partition_state.preferred_replica =
                Some((data.preferred_read_replica, Instant::now() + self.inner.config.common.metadata_max_age));
            self.inner.notify_changed();
        }
        // Data without a single complete batch is corrupt.
        if last_new_batch.is_none() && !records.is_empty() {
            drop(state);
            let error =
                Error::corrupt(format!("{partition} at offset {offset}"), "the response contains no complete batch");
            return maintenance::handle_corruption(&self.inner, partition, generation, error);
        }
        state.apply_fetch(partition, generation, fetched)
    }

    fn close_session(&self) {
        if let Some(connection) = self.inner.cluster.existing_connection(self.node, self.connection_kind) {
            close_session(&connection, self.session.id, self.inner.config.common.request_timeout);
        }
    }
}

/// Closes a fetch session without waiting for the response. Session id 0 means no session.
pub(super) fn close_session(connection: &Connection, session_id: i32, timeout: Duration) {
    let Ok(version) = connection.version::<FetchRequest>(None) else { return };
    if session_id != 0 {
        let request = FetchRequest { session_id, session_epoch: -1, ..Default::default() };
        connection.send(&request, version, timeout, Some(Box::new(|_| ())));
    }
}

/// Returns the partitions to fetch from this broker now.
fn to_fetch(inner: &Inner, node: i32, now: Instant) -> (Vec<PartitionFetch>, RequestedOffsets) {
    let metadata = inner.cluster.metadata();
    let state = inner.state.lock();
    let (mut to_fetch, mut requested) = (Vec::new(), RequestedOffsets::new());
    let full_readers = state.full_readers(&inner.config);
    for (partition, partition_state) in state.fetchable(now).filter(|(_, it)| !full_readers.contains(&it.stream_id)) {
        let Some(Ok(topic)) = metadata.topic(&partition.topic) else { continue };
        let Some(partition_metadata) = topic.partitions.get(partition.partition as usize) else { continue };
        if partition_state.broker_id(partition_metadata.leader, now) != node
            || !partition_state.belongs_to(topic.id)
            || !partition_state.is_validated(partition_metadata.leader_epoch)
        {
            continue;
        }
        requested.insert(partition.clone(), (partition_state.generation, partition_state.fetch_offset));
        to_fetch.push(PartitionFetch {
            partition: partition.clone(),
            topic_id: topic.id,
            offset: partition_state.fetch_offset,
            leader_epoch: partition_metadata.leader_epoch,
            max_bytes: inner.config.max_partition_fetch_bytes,
        });
    }
    to_fetch.sort_by(|a, b| a.partition.cmp(&b.partition));
    (to_fetch, requested)
}

/// Waits for the response. Returns `None` if the fetch is stale: it omits a partition that has to
/// be read, or reads one at the wrong offset.
async fn await_response(
    call: &mut InFlightFetch,
    state_changes: &mut watch::Receiver<u64>,
    inner: &Inner,
    node: i32,
    requested: &RequestedOffsets,
    is_partial: bool,
) -> Option<Result<FetchResponse, Error>> {
    loop {
        tokio::select! {
            biased;
            response = &mut *call => return Some(response),
            Ok(()) = state_changes.changed() => {}
        }
        // A partial fetch does not wait long anyway.
        if !is_partial && is_stale(inner, node, requested) {
            let late_response = tokio::time::timeout(STALE_FETCH_GRACE, &mut *call).await;
            return late_response.ok();
        }
    }
}

/// Whether a fetch is stale: one of its partitions was repositioned or unassigned, or another
/// partition has to be read too.
fn is_stale(inner: &Inner, node: i32, requested: &RequestedOffsets) -> bool {
    let invalidated = {
        let state = inner.state.lock();
        let has_generation = |partition, generation| {
            state.partitions.get(partition).is_some_and(|partition_state| partition_state.generation == generation)
        };
        requested.iter().any(|(partition, (generation, _))| !has_generation(partition, *generation))
    };
    invalidated || to_fetch(inner, node, Instant::now()).0.iter().any(|entry| !requested.contains_key(&entry.partition))
}

/// Returns the header of the last complete batch.
fn last_batch(records: &bytes::Bytes) -> Option<BatchHeader> {
    split(records).map_while(Result::ok).last().map(|(header, _)| header)
}
