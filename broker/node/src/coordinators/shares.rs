//! Share-group state of locally led partitions. It is loaded from the group's coordinator, which
//! also persists the changes after each acknowledgement. If a change can't be written, the
//! partition's whole state is dropped and reloaded, as a coordinator does.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use leat_config::group::{Reset, ShareConfig};
use leat_coordinator::groups::{OFFSETS_TOPIC, Request, ShareStateRequest};
use leat_coordinator::share_partition::{AcknowledgementBatch, Sessions, SharePartition, Snapshot};
use leat_metadata::ApiError;
use leat_protocol::{ErrorCode, Str, Uuid};
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Coordinators;
use crate::clock::now_ms;
use crate::partition::{NO_LEADER, Partition};
use crate::peers::{PeerRequest, PeerResponse, ShareState};
use crate::remote_read;

/// How long the search for a start offset waits for the object store. It is short, because the
/// other partitions of the fetch wait too; the download continues, and the fetch tries again.
const START_LOOKUP_TIMEOUT: Duration = Duration::from_millis(50);

/// How long to search for the coordinator, and the backoff between attempts.
const FIND_COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// A share group's id and a partition's Raft group id.
type SharePartitionKey = (Str, GroupId);

/// The share sessions and cached share-partitions of this node.
#[derive(Debug)]
pub struct Shares {
    started_at: Instant,
    connection_counter: AtomicU64,
    pub sessions: Mutex<Sessions>,
    partitions: Mutex<HashMap<SharePartitionKey, Arc<SharePartitionHandle>>>,
}

/// The delivery state of one partition's records for one share group.
#[derive(Debug)]
pub struct SharePartitionHandle {
    pub key: SharePartitionKey,
    pub partition: Arc<Partition>,
    leader_epoch: i32,
    pub share: Mutex<SharePartition>,
    /// Serializes state writes.
    write_lock: tokio::sync::Mutex<()>,
    /// Serializes writes to the dead-letter queue.
    pub dead_letter_lock: tokio::sync::Mutex<()>,
    /// Set if a change could not be written.
    has_write_failed: AtomicBool,
    /// The number of requested and of completed validations of the state against the coordinator.
    validations_requested: AtomicU64,
    validations_done: AtomicU64,
    /// The time of the last fetch.
    pub last_fetch_ms: AtomicU64,
}

impl Default for Shares {
    fn default() -> Shares {
        let (connection_counter, sessions, partitions) = (AtomicU64::new(0), Mutex::default(), Mutex::default());
        Shares { started_at: Instant::now(), connection_counter, sessions, partitions }
    }
}

impl Shares {
    /// Monotonic time in milliseconds, for the timeouts of acquisition locks.
    pub fn up_ms(&self) -> u64 {
        u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Allocates a connection id.
    pub fn next_connection_id(&self) -> u64 {
        self.connection_counter.fetch_add(1, Ordering::Relaxed)
    }

    /// The cached state of a partition.
    pub fn get(&self, group: &Str, (topic_id, partition): (Uuid, i32)) -> Option<Arc<SharePartitionHandle>> {
        self.partitions.lock().get(&(group.clone(), GroupId { topic_id, partition })).cloned()
    }

    fn evict(&self, entry: &Arc<SharePartitionHandle>) {
        let mut cache = self.partitions.lock();
        if cache.get(&entry.key).is_some_and(|cached| Arc::ptr_eq(cached, entry)) {
            cache.remove(&entry.key);
        }
    }

    /// Marks the cached state to be validated against the coordinator on its next use, if the
    /// group's offsets may have been reset while the group was empty. That is possible if the
    /// partition is new in a session, or there was no fetch for a heartbeat interval.
    pub fn revalidate(&self, group: &Str, topic_partition: (Uuid, i32), is_new_in_session: bool, config: &ShareConfig) {
        let Some(entry) = self.get(group, topic_partition) else { return };
        if is_new_in_session
            || self.up_ms().saturating_sub(entry.last_fetch_ms.load(Ordering::Relaxed)) > config.heartbeat_ms
        {
            entry.validations_requested.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Once this group has no session here, evicts the state of all groups without one. State that
    /// a request still uses is retained, because a reloaded copy would miss that request's changes.
    pub fn evict_unused(&self, group: &Str) {
        let sessions = self.sessions.lock();
        if !sessions.has_group(group) {
            self.partitions
                .lock()
                .retain(|(group, _), entry| Arc::strong_count(entry) > 1 || sessions.has_group(group));
        }
    }
}

impl Coordinators {
    /// The effective configuration of a share group.
    pub fn share_config(&self, group: &str) -> ShareConfig {
        ShareConfig::of(self.server.image().group_configs(group), &self.server.config())
    }

    /// Returns a group's state for a locally led partition, loading it if necessary.
    pub async fn share_partition(
        &self,
        group: &Str,
        partition: &Arc<Partition>,
        config: &ShareConfig,
    ) -> Result<Arc<SharePartitionHandle>, ErrorCode> {
        let (key, leader_epoch) = ((group.clone(), partition.group), partition.leader_epoch());
        let is_current = |entry: &&Arc<SharePartitionHandle>| {
            entry.leader_epoch == leader_epoch && Arc::ptr_eq(&entry.partition, partition)
        };
        let cached = self.shares.partitions.lock().get(&key).filter(is_current).cloned();
        let validations_needed = cached.as_ref().map_or(0, |entry| entry.validations_requested.load(Ordering::Relaxed));
        if let Some(entry) =
            cached.as_ref().filter(|entry| entry.validations_done.load(Ordering::Relaxed) >= validations_needed)
        {
            return Ok(entry.clone());
        }
        let state = self.load_state(&key, partition, leader_epoch, config).await?;
        // Another request may have loaded it in the meantime.
        let mut cache = self.shares.partitions.lock();
        if let Some(entry) = cache.get(&key).filter(is_current) {
            let is_valid = entry.share.lock().matches_snapshot(&state);
            if !cached.is_some_and(|cached| Arc::ptr_eq(&cached, entry)) {
                // If the two loaded states differ, either may be the older one, so validate again.
                entry.validations_requested.fetch_add(u64::from(!is_valid), Ordering::Relaxed);
                return Ok(entry.clone());
            } else if is_valid {
                entry.validations_done.fetch_max(validations_needed, Ordering::Relaxed);
                return Ok(entry.clone());
            }
        }
        let entry = Arc::new(SharePartitionHandle {
            key: key.clone(),
            partition: partition.clone(),
            leader_epoch,
            share: Mutex::new(SharePartition::from_snapshot(state)),
            write_lock: tokio::sync::Mutex::default(),
            dead_letter_lock: tokio::sync::Mutex::default(),
            has_write_failed: AtomicBool::new(false),
            validations_requested: AtomicU64::new(0),
            validations_done: AtomicU64::new(0),
            last_fetch_ms: AtomicU64::new(self.shares.up_ms()),
        });
        cache.insert(key, entry.clone());
        Ok(entry)
    }

    /// Returns the group's persisted state, which the coordinator creates if there is none.
    async fn load_state(
        &self,
        key: &SharePartitionKey,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        config: &ShareConfig,
    ) -> Result<Snapshot, ErrorCode> {
        let initial = |start_offset| Snapshot { start_offset, leader_epoch, ..Snapshot::default() };
        // A group that has state must not depend on the object store for a start offset. Chunks imply
        // feature level 4, so the coordinator understands this request.
        if matches!(config.reset, Reset::Age(_)) && !partition.remote().is_empty() {
            match self.call_coordinator(key, true, &initial(Snapshot::NO_START_OFFSET)).await {
                Err(ErrorCode::RESOURCE_NOT_FOUND) => {}
                loaded => return loaded,
            }
        }
        let start_offset = self.initial_start_offset(partition, config).await?;
        self.call_coordinator(key, true, &initial(start_offset)).await
    }

    /// The start offset for a group that has not read the partition yet.
    async fn initial_start_offset(&self, partition: &Arc<Partition>, config: &ShareConfig) -> Result<i64, ErrorCode> {
        let end = if config.committed_only { partition.last_stable_offset() } else { partition.high_watermark() };
        let start = partition.log_start();
        let (age_ms, reader) = match (config.reset, partition.reader()) {
            (Reset::Earliest, _) => return Ok(start),
            (Reset::Age(age_ms), Some(reader)) => (age_ms, reader),
            (Reset::Latest | Reset::Age(_), _) => return Ok(end),
        };
        let start_timestamp = now_ms().saturating_sub_unsigned(age_ms);
        let search = move || reader.offset_for_timestamp(start_timestamp, start, end);
        let deadline = tokio::time::Instant::now() + START_LOOKUP_TIMEOUT;
        match remote_read::on_pool(&self.server.pool, deadline, search).await {
            Ok(lookup) => Ok(lookup.map_or(end, |lookup| lookup.offset)),
            Err(error) => {
                if !partition.remote().is_empty() {
                    remote_read::log_failure(partition, &error);
                }
                Err(ErrorCode::KAFKA_STORAGE_ERROR)
            }
        }
    }

    /// Applies a member's acknowledgements. Returns once they are persisted.
    pub async fn acknowledge(
        &self,
        entry: &Arc<SharePartitionHandle>,
        member: &Str,
        batches: &[AcknowledgementBatch],
        config: &ShareConfig,
    ) -> Result<(), ErrorCode> {
        if entry.share.lock().acknowledge(member, batches, self.shares.up_ms(), config)? {
            entry.partition.wake();
        }
        self.save(entry).await
    }

    /// Persists pending changes through the coordinator. Requests that queue up meanwhile share the
    /// next write.
    pub async fn save(&self, entry: &Arc<SharePartitionHandle>) -> Result<(), ErrorCode> {
        let version = entry.share.lock().change_count();
        let _guard = entry.write_lock.lock().await;
        if entry.has_write_failed.load(Ordering::Relaxed) {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let unwritten = entry.share.lock().next_snapshot(version);
        let Some((version, state)) = unwritten else { return Ok(()) };
        let result = self.call_coordinator(&entry.key, false, &state).await;
        match &result {
            Ok(_) => entry.share.lock().mark_persisted(version),
            Err(code) => {
                let (group, partition) = (&entry.key.0, entry.partition.dir_name());
                tracing::info!(%group, %partition, code = code.name(), "reloading the state of a share group");
                entry.has_write_failed.store(true, Ordering::Relaxed);
                self.shares.evict(entry);
            }
        }
        result.map(drop)
    }

    /// Releases the records that a member has acquired in partitions it no longer fetches.
    pub async fn release_partitions(
        &self,
        (group, member): &(Str, Str),
        partitions: impl IntoIterator<Item = (Uuid, i32)>,
    ) {
        let config = self.share_config(group);
        for topic_partition in partitions {
            let Some(entry) = self.shares.get(group, topic_partition) else { continue };
            entry.share.lock().release(member, self.shares.up_ms(), &config);
            entry.partition.wake();
            // If this fails, the state is reloaded anyway.
            let _ = self.save(&entry).await;
        }
        self.shares.evict_unused(group);
    }

    /// Closes the share sessions of a connection that has closed.
    pub async fn on_disconnect(&self, connection: u64) {
        let closed = self.shares.sessions.lock().close_connection(connection);
        for (member, partitions) in closed {
            self.release_partitions(&member, partitions).await;
        }
    }

    /// Sends state to the group's coordinator, local or remote, and rediscovers the coordinator if
    /// it has moved.
    async fn call_coordinator(
        &self,
        key: &SharePartitionKey,
        is_initial: bool,
        state: &Snapshot,
    ) -> Result<Snapshot, ErrorCode> {
        let started = Instant::now();
        loop {
            let result = match super::find_coordinator(&self.server, OFFSETS_TOPIC, &key.0) {
                NO_LEADER => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
                node if node == self.server.node_id => {
                    self.call_local_coordinator(key.clone(), is_initial, state.clone()).await
                }
                node => {
                    let (share_group, group) = (key.0.to_string(), Some(key.1.into()));
                    let state = state.encode().map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
                    let request = PeerRequest::ShareState(ShareState { share_group, group, is_initial, state });
                    let response = self.server.peers.request(node, request).await.map_err(|error| error.code);
                    response.and_then(|it| Snapshot::decode(&it.body).map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR))
                }
            };
            match result {
                Err(
                    ErrorCode::NOT_COORDINATOR
                    | ErrorCode::COORDINATOR_NOT_AVAILABLE
                    | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                    // `NOT_CONTROLLER` from a peer request means that the node can't be reached.
                    | ErrorCode::NOT_CONTROLLER,
                ) if started.elapsed() < FIND_COORDINATOR_TIMEOUT => tokio::time::sleep(RETRY_BACKOFF).await,
                result => return result,
            }
        }
    }

    /// Sends state to the group's coordinator on this node.
    async fn call_local_coordinator(
        &self,
        (group, partition): SharePartitionKey,
        is_initial: bool,
        state: Snapshot,
    ) -> Result<Snapshot, ErrorCode> {
        let (reply, response) = oneshot::channel();
        let GroupId { topic_id, partition } = partition;
        let request = Box::new(ShareStateRequest {
            group: group.clone(),
            topic_id,
            partition,
            is_initialization: is_initial,
            state,
        });
        self.groups.send(&group, Request::ShareState { request, reply });
        response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR))
    }
}

/// Handles a share state request from the node that leads the partition.
pub async fn handle_share_state(coordinators: &Coordinators, request: &ShareState) -> Result<PeerResponse, ApiError> {
    let api_error = |code: ErrorCode| ApiError::from(code);
    let state = Snapshot::decode(&request.state)
        .map_err(|error| ApiError::new(ErrorCode::INVALID_REQUEST, error.to_string()))?;
    let partition = request.group.ok_or_else(|| api_error(ErrorCode::INVALID_REQUEST))?.into();
    let result = coordinators
        .call_local_coordinator((Str::from(&*request.share_group), partition), request.is_initial, state)
        .await;
    let body = result
        .map_err(api_error)?
        .encode()
        .map_err(|error| ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, error.to_string()))?;
    Ok(PeerResponse { index: 0, body })
}
