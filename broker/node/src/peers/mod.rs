//! Communication with the other brokers: one control connection to each, and three per shard for
//! replication.
//!
//! ```text
//!   peer thread   control link -> Ping, Leaders, Call  ->  the remote peer thread
//!                              <- Reply                <-
//!   shard n       links        -> Raft, SnapshotNeeded ->  the remote shard n, which forwards them to the owning shard
//!   a replica     dedicated    -> SnapshotRequest      ->  the remote peer thread
//!                              <- snapshot             <-
//!   the HTTP API  tunnel       <> Kafka protocol       <>  a remote shard
//! ```
//!
//! Each broker sends over the connections that it opened; only replies travel in the other
//! direction. Delivery is unreliable: Raft retransmits, and a lost call returns an error to its
//! caller. While a link is broken, its connections pass through a third broker (`probe`, `relay`).

mod append_budget;
mod bootstrap;
mod congestion;
mod control;
pub mod duplicate;
mod encryption;
mod frame;
mod handshake;
mod incarnation_tracker;
mod leader_cache;
mod links;
pub mod listener;
pub mod older_release;
mod probe;
mod relay;
mod resolver;
mod server;
mod snapshot_transfer;
mod socket;
mod tunnel;
mod watermarks;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use leat_coordinator::Now;
use leat_metadata::record::BrokerMode;
use leat_metadata::{ApiError, Image};
use leat_protocol::ErrorCode;
use leat_replica::peers::{Addresses, Routes};
use leat_replica::wire::{self, convert};
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

pub use self::append_budget::{AppendBudget, AppendPermit};
pub use self::bootstrap::{DiscoveryConfig, Membership, find_cluster, new_cluster_id, unregistered_message};
pub use self::encryption::Encryption;
pub use self::handshake::HandshakeError;
pub use self::handshake::LocalNode;
pub use self::incarnation_tracker::IncarnationTracker;
pub use self::leader_cache::{LeaderCache, LeaderReport};
pub use self::links::Links;
pub use self::server::{PeerCallbacks, start};
pub use self::snapshot_transfer::{SnapshotError, SnapshotFetch, SnapshotSource, fetch_snapshot};
pub use self::watermarks::{SourceProgress, SourceWatermarks, StagePartition};
pub use self::wire::{
    ChunkRequest, CommitIndex, DescribeQuorum, Emit, EndTransaction, InitialVoter, Join, PeerRequest, PipelineUsage,
    Punctuation, RecordsRequest, ReportedNode, ReportedStage, ShareState, Stages, StagesRequest, VerifyTransaction,
};

use self::handshake::PeerConnection;
use self::wire::{Ping, Purpose, Reply};
use crate::clock::{self, PeerClocks};
use crate::fence::{Fence, FenceReason};

/// The live nodes, each with its incarnation: a random id of its current process. A restarted
/// process inherits no leadership from its predecessor.
pub type LiveNodes = BTreeMap<i32, u64>;

/// The speed of a node's disk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskSpeed {
    pub(crate) sync_ms: u64,
    /// It has long been much slower than the other nodes' disks, so the node should not lead.
    pub(crate) is_outlier: bool,
}

/// The outcome of an append by the broker itself.
#[derive(Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The batch is committed.
    Committed,
    /// The partition expects this sequence number next, and the batch does not start there.
    ExpectsSequence(u32),
    /// The batch may or may not be committed.
    Failed(ApiError),
}

/// Shared state about the other brokers.
#[derive(Debug)]
pub struct Peers {
    pub local: LocalNode,
    /// A node counts as down after this long without a heartbeat.
    pub liveness_timeout: Duration,
    addresses: Mutex<Addresses>,
    addresses_changed: Notify,
    routes: Mutex<Routes>,
    /// The nodes that refused the connection of their last probe, so their processes have exited.
    closed_ports: Mutex<HashSet<i32>>,
    /// Notifies all probes of a change of the live nodes.
    probe_trigger: Notify,
    /// The relay of each node whose direct link is broken.
    relays: watch::Sender<BTreeMap<i32, i32>>,
    /// The live nodes and their incarnations, including this node.
    alive: ArcSwap<LiveNodes>,
    alive_changed: Notify,
    /// When each node last reported that its disk is not accepting writes.
    disk_stalls: Mutex<BTreeMap<i32, Instant>>,
    /// The disk space that SQL may use on each node, according to its last report.
    disk_headrooms: Mutex<BTreeMap<i32, Option<u64>>>,
    /// The Raft groups with corrupt logs on each node, according to its last report.
    corrupt_logs: Mutex<BTreeMap<i32, HashSet<GroupId>>>,
    /// The brokers that are not active, according to the metadata.
    broker_modes: ArcSwap<BTreeMap<i32, BrokerMode>>,
    /// The nodes that are shutting down, according to their last report.
    stopping_nodes: Mutex<HashSet<i32>>,
    /// Makes every control connection send a heartbeat at once.
    heartbeat_trigger: watch::Sender<()>,
    clocks: Mutex<PeerClocks>,
    /// The speed of each node's disk, according to its last report.
    disk_speeds: Mutex<BTreeMap<i32, Option<DiskSpeed>>>,
    pub fence: Fence,
    pub leader_cache: LeaderCache,
    pub source_watermarks: SourceWatermarks,
    call_queues: Mutex<HashMap<i32, mpsc::UnboundedSender<OutgoingCall>>>,
    /// While set, this node sends no heartbeats, so that the others treat it as down.
    heartbeats_suspended: AtomicBool,
    /// When this process started.
    pub(crate) started_at: Instant,
    /// Notified when another broker reports that this one was unregistered.
    pub unregistered: Notify,
    /// The fatal error, once one has occurred.
    pub failed: watch::Sender<Option<String>>,
    /// Set before the fatal error of a diverged metadata log, which another start resolves.
    pub has_metadata_diverged: AtomicBool,
}

/// How long to wait for another node's response.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a pending read checks that its node is alive.
const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout for a batch that a retry could duplicate, such as that of an `INSERT`.
const APPEND_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a report of a stalled disk stays valid. The disk is retried more often than this, and
/// each failure renews the report.
const DISK_STALL_TTL: Duration = Duration::from_secs(2);

/// Maximum number of corrupt logs reported per heartbeat. A node with more needs a new disk.
const REPORTED_CORRUPT_LOGS_MAX: usize = 1000;

/// A request queued for another node.
#[derive(Debug)]
struct OutgoingCall {
    request: PeerRequest,
    reply: oneshot::Sender<Reply>,
}

impl Peers {
    pub fn new(local: LocalNode, liveness_timeout: Duration) -> Arc<Peers> {
        // A node that bootstrapped its cluster standalone had no address. It reports one when it
        // connects.
        let mut addresses = Addresses::default();
        for voter in local.initial_voters.iter().filter(|voter| !voter.address.is_empty()) {
            addresses.register(voter.node_id, &voter.address);
        }
        let alive = ArcSwap::from_pointee(LiveNodes::from([(local.node_id, local.incarnation)]));
        Arc::new(Peers {
            local,
            liveness_timeout,
            addresses: Mutex::new(addresses),
            addresses_changed: Notify::new(),
            routes: Mutex::new(Routes::new(liveness_timeout)),
            relays: watch::Sender::default(),
            closed_ports: Mutex::default(),
            probe_trigger: Notify::new(),
            alive,
            alive_changed: Notify::new(),
            disk_stalls: Mutex::default(),
            disk_headrooms: Mutex::default(),
            corrupt_logs: Mutex::default(),
            broker_modes: ArcSwap::default(),
            stopping_nodes: Mutex::default(),
            heartbeat_trigger: watch::Sender::new(()),
            clocks: Mutex::default(),
            disk_speeds: Mutex::default(),
            fence: Fence::default(),
            leader_cache: LeaderCache::default(),
            source_watermarks: SourceWatermarks::default(),
            call_queues: Mutex::default(),
            heartbeats_suspended: AtomicBool::new(false),
            started_at: Instant::now(),
            unregistered: Notify::new(),
            failed: watch::Sender::new(None),
            has_metadata_diverged: AtomicBool::new(false),
        })
    }

    /// Sets a node's address from the metadata.
    pub(crate) fn set_address(&self, node: i32, address: &str) {
        if !address.is_empty() && node != self.local.node_id && self.addresses.lock().register(node, address) {
            self.addresses_changed.notify_one();
        }
    }

    /// Records the address at which a node was discovered, overriding the metadata.
    fn set_discovered_address(&self, node: i32, address: &str) {
        if !address.is_empty() && node != self.local.node_id && self.addresses.lock().discover(node, address) {
            tracing::info!(node, %address, "discovered a broker");
            self.addresses_changed.notify_one();
        }
    }

    /// Forgets a node that was removed from the cluster.
    pub fn forget(&self, node: i32) {
        self.clocks.lock().set(node, None);
        if self.addresses.lock().remove(node) {
            self.addresses_changed.notify_one();
        }
    }

    /// Whether the cluster has, or may get, other brokers.
    pub fn is_clustered(&self) -> bool {
        self.local.clustered
    }

    fn address(&self, node: i32) -> Option<String> {
        self.addresses.lock().get(node).map(str::to_owned)
    }

    /// Connects to a node. Fails if another node is at its address, for example because a name
    /// still resolves to an IP address that has been reassigned.
    async fn connect_directly(&self, node: i32, purpose: Purpose, shard: usize) -> io::Result<PeerConnection> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, "its peer address is unknown");
        let address = self.address(node).ok_or_else(unknown)?;
        let (connection, _) = handshake::connect(&address, &self.local, purpose, shard).await?;
        if connection.node_id != node {
            // The control link may be up, and would then never correct a discovered address.
            self.addresses.lock().mark_unreachable(node, &address);
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("found another node at this node's address: node {}", connection.node_id),
            ));
        }
        Ok(connection)
    }

    fn other_nodes(&self) -> Vec<i32> {
        self.addresses.lock().nodes().filter(|&node| node != self.local.node_id).collect()
    }

    pub fn alive(&self) -> Arc<LiveNodes> {
        self.alive.load_full()
    }

    /// Suspends the partitions that have a replica on one of these brokers, and resumes all others.
    pub(crate) fn set_cut_off_from(&self, nodes: BTreeSet<i32>) {
        self.fence.cut_off_from.store(Arc::new(nodes));
        self.alive_changed.notify_one();
    }

    /// Resolves at the next change of [`Peers::alive`], or of the suspended partitions.
    pub async fn alive_changed(&self) {
        self.alive_changed.notified().await;
    }

    /// The time since a node's last heartbeat; `None` if it never sent one.
    pub fn time_since_heartbeat(&self, node: i32) -> Option<Duration> {
        self.local.liveness.lock().last_heartbeat_at(node).map(|at| at.elapsed())
    }

    /// Whether a node's disk is not accepting writes because it is full or hung. Such a node should
    /// not lead any partition.
    pub(crate) fn is_disk_stalled(&self, node: i32) -> bool {
        self.disk_stalls.lock().get(&node).is_some_and(|at| at.elapsed() < DISK_STALL_TTL)
    }

    /// The live nodes whose disks accept writes. Only these are assigned partitions.
    pub fn writable(&self) -> LiveNodes {
        let alive = self.alive();
        alive
            .iter()
            .map(|(&node, &incarnation)| (node, incarnation))
            .filter(|(node, _)| !self.is_disk_stalled(*node))
            .collect()
    }

    /// Records that a node's disk is currently not accepting writes.
    pub fn set_disk_stalled(&self, node: i32) {
        self.disk_stalls.lock().insert(node, Instant::now());
    }

    /// The disk space that SQL may use on a node; `None` if it is down or does not report that.
    pub fn disk_headroom(&self, node: i32) -> Option<u64> {
        self.disk_headrooms.lock().get(&node).copied().flatten().filter(|_| self.alive().contains_key(&node))
    }

    pub(crate) fn set_disk_headroom(&self, node: i32, bytes: Option<u64>) {
        self.disk_headrooms.lock().insert(node, bytes);
    }

    /// `None` if the node's release does not report it.
    pub(crate) fn disk_speed(&self, node: i32) -> Option<DiskSpeed> {
        self.disk_speeds.lock().get(&node).copied().flatten()
    }

    pub(crate) fn set_disk_speed(&self, node: i32, speed: Option<DiskSpeed>) {
        self.disk_speeds.lock().insert(node, speed);
    }

    /// Whether a node is eligible to lead a group: its disk accepts writes and its log of the group
    /// is intact.
    pub(crate) fn can_lead(&self, node: i32, group: GroupId) -> bool {
        !self.is_disk_stalled(node) && !self.is_corrupt(node, group)
    }

    pub(crate) fn set_broker_modes(&self, image: &Image) {
        let mut modes: BTreeMap<_, _> = image.inactive_brokers().map(|it| (it.node_id, it.mode())).collect();
        if self.is_leaving() && image.broker(self.local.node_id).is_none() {
            modes.insert(self.local.node_id, BrokerMode::Decommissioning);
        }
        self.broker_modes.store(Arc::new(modes));
    }

    /// Whether this broker is being decommissioned, or was when it was unregistered.
    pub fn is_leaving(&self) -> bool {
        self.broker_modes.load().get(&self.local.node_id) == Some(&BrokerMode::Decommissioning)
    }

    /// Reports to the other brokers that this one is shutting down, so that they do not return
    /// leadership to it.
    pub fn announce_shutdown(&self) {
        self.set_stopping(self.local.node_id, true);
        self.heartbeat_trigger.send_replace(());
    }

    fn set_stopping(&self, node: i32, is_stopping: bool) {
        let mut stopping_nodes = self.stopping_nodes.lock();
        if is_stopping {
            stopping_nodes.insert(node);
        } else {
            stopping_nodes.remove(&node);
        }
    }

    /// Whether a node has reported that it is shutting down.
    pub fn is_stopping(&self, node: i32) -> bool {
        self.stopping_nodes.lock().contains(&node)
    }

    /// Orders nodes as leaders, the best first. A broker in maintenance may stop at any moment, so
    /// only one that is already stopping, or this one with a failed disk, is worse.
    pub(crate) fn leader_rank(&self, node: i32) -> u8 {
        let has_failed_disk = node == self.local.node_id && self.fence.reason() == Some(FenceReason::DiskFailed);
        if self.is_stopping(node) || has_failed_disk {
            return 4;
        }
        match self.broker_modes.load().get(&node) {
            None | Some(BrokerMode::Active) => self.disk_speed(node).is_some_and(|speed| speed.is_outlier).into(),
            Some(BrokerMode::Decommissioning) => 2,
            Some(BrokerMode::Maintenance) => 3,
        }
    }

    /// Whether a node is not in maintenance, being decommissioned, shutting down or on a slow disk.
    pub(crate) fn is_active(&self, node: i32) -> bool {
        self.leader_rank(node) == 0
    }

    /// Queries another node whether this one was unregistered and has left the metadata group. The
    /// local metadata never shows the latter. False if that node is unreachable.
    pub async fn is_removed_according_to(&self, node: i32) -> bool {
        let Some(address) = self.address(node) else { return false };
        handshake::connect(&address, &self.local, wire::Purpose::Query, 0).await.is_ok_and(|(_, response)| {
            response.cluster_id == self.local.cluster_id
                && response.registered_directory_id == wire::REMOVED_DIRECTORY_ID.as_bytes()
        })
    }

    /// Whether a node has reported that its log of a group is corrupt.
    pub fn is_corrupt(&self, node: i32, group: GroupId) -> bool {
        self.corrupt_logs.lock().get(&node).is_some_and(|groups| groups.contains(&group))
    }

    /// Records whether this node's log of a group is corrupt.
    pub(crate) fn set_corrupt(&self, group: GroupId, is_corrupt: bool) {
        let mut corrupt_logs = self.corrupt_logs.lock();
        let local_groups = corrupt_logs.entry(self.local.node_id).or_default();
        if is_corrupt {
            local_groups.insert(group)
        } else {
            local_groups.remove(&group)
        };
    }

    /// Whether this node has suspended its heartbeats.
    pub fn has_suspended_heartbeats(&self) -> bool {
        self.heartbeats_suspended.load(Ordering::Relaxed)
    }

    pub fn set_heartbeats_suspended(&self, heartbeats_suspended: bool) {
        self.heartbeats_suspended.store(heartbeats_suspended, Ordering::Relaxed);
    }

    /// Builds this node's heartbeat.
    fn ping(&self) -> Ping {
        let corrupt_groups = self.corrupt_logs.lock();
        let local_groups = corrupt_groups.get(&self.local.node_id).into_iter().flatten();
        let corrupt_groups = local_groups.take(REPORTED_CORRUPT_LOGS_MAX).map(|&group| group.into()).collect();
        let incarnation = self.local.incarnation_tracker.local(self.local.node_id);
        let disk_speed = self.disk_speed(self.local.node_id);
        Ping {
            is_disk_stalled: self.is_disk_stalled(self.local.node_id),
            corrupt_groups,
            wall_clock_ms: clock::local_ms(),
            incarnation,
            is_stopping: self.is_stopping(self.local.node_id),
            disk_headroom_bytes: self.disk_headroom(self.local.node_id),
            sync_ms: disk_speed.map(|speed| speed.sync_ms),
            is_disk_outlier: disk_speed.is_some_and(|speed| speed.is_outlier),
            corrected_clock_ms: Some(clock::now_ms()),
        }
    }

    /// Handles another node's heartbeat.
    fn handle_heartbeat(&self, node: i32, incarnation: u64, ping: Ping) {
        self.set_stopping(node, ping.is_stopping);
        // A node that receives nothing from this one is of as little use as one that is down.
        if !self.routes.lock().is_unreachable(node, Instant::now()) {
            self.mark_alive(node, incarnation);
        }
        if let Some(stored_incarnation) = ping.incarnation {
            self.local.incarnation_tracker.observe(node, stored_incarnation);
        }
        self.set_disk_headroom(node, ping.disk_headroom_bytes);
        self.set_disk_speed(node, ping.sync_ms.map(|sync_ms| DiskSpeed { sync_ms, is_outlier: ping.is_disk_outlier }));
        if ping.is_disk_stalled {
            self.set_disk_stalled(node);
        }
        self.corrupt_logs.lock().insert(node, ping.corrupt_groups.into_iter().map(GroupId::from).collect());
        let (local_ms, corrected_ms) = (ping.wall_clock_ms, ping.corrected_clock_ms.unwrap_or(ping.wall_clock_ms));
        self.clocks.lock().set(node, (local_ms > 0).then_some(clock::PeerClock { local_ms, corrected_ms }));
    }

    /// The time as far as the brokers' clocks agree on it. Whatever is deleted for its age must
    /// expire by [`Now::earliest_ms`], which no single clock can advance.
    pub fn now(&self) -> Now {
        let (wall_ms, monotonic_ms) = (clock::local_ms(), clock::up_ms());
        let median = self.clocks.lock().median(wall_ms, monotonic_ms);
        median.unwrap_or_else(|| {
            let uncertainty_ms = if self.other_nodes().is_empty() { 0 } else { u64::MAX };
            Now { monotonic_ms, wall_ms, uncertainty_ms }
        })
    }

    /// Reports a fatal error, which stops the broker.
    pub fn fail(&self, reason: &str) {
        tracing::error!(%reason, "the broker cannot continue");
        self.failed.send_replace(Some(reason.to_owned()));
    }

    /// Accepts a newly connected process as the node's current incarnation. It must have no live
    /// duplicate.
    fn admit(&self, node: i32, incarnation: u64) {
        let previous = self.local.liveness.lock().incarnation(node);
        if previous.is_some_and(|previous| previous != incarnation) {
            self.leader_cache.on_restart(node);
            self.mark_alive(node, incarnation);
        }
    }

    /// Whether another incarnation has replaced the given one, which may merely have been stalled.
    fn is_superseded(&self, node: i32, incarnation: u64) -> bool {
        self.alive.load().get(&node).is_some_and(|live| *live != incarnation)
    }

    /// For a connection that this broker has just opened, returns a predicate: whether an
    /// incarnation other than the given one has been admitted since.
    fn watch_incarnation(&self, node: i32) -> impl Fn(u64) -> bool {
        let initial_incarnation = self.alive.load().get(&node).copied();
        move |connected_incarnation| {
            self.alive
                .load()
                .get(&node)
                .is_some_and(|live| *live != connected_incarnation && Some(*live) != initial_incarnation)
        }
    }

    fn mark_alive(&self, node: i32, incarnation: u64) {
        if self.local.liveness.lock().on_heartbeat(node, incarnation, Instant::now()) {
            self.publish_alive();
        }
    }

    fn mark_exited(&self, node: i32, incarnation: u64) {
        if self.local.liveness.lock().on_exit(node, incarnation) {
            self.publish_alive();
        }
    }

    fn expire_liveness(&self) {
        if self.local.liveness.lock().expire(Instant::now(), self.liveness_timeout) {
            self.publish_alive();
        }
    }

    fn publish_alive(&self) {
        let mut alive = self.local.liveness.lock().alive();
        alive.insert(self.local.node_id, self.local.incarnation);
        tracing::info!(nodes = ?alive.keys().collect::<Vec<_>>(), "live brokers");
        self.alive.store(Arc::new(alive));
        self.alive_changed.notify_one();
        self.probe_trigger.notify_waiters();
    }

    /// Sends a batch that this broker produced, such as a pipeline's results, to the node that
    /// leads its partition.
    pub async fn emit(&self, node: i32, group: GroupId, batch: Bytes, is_idempotent: bool) -> AppendOutcome {
        let timeout = if is_idempotent { CALL_TIMEOUT } else { APPEND_TIMEOUT };
        let request = PeerRequest::Emit(Emit { group: Some(group.into()), batch });
        match self.request_within(node, request, timeout).await.map(|response| response.index) {
            Ok(0) => AppendOutcome::Committed,
            Ok(next_sequence_plus_one) => {
                AppendOutcome::ExpectsSequence(u32::try_from(next_sequence_plus_one - 1).unwrap_or(0))
            }
            Err(error) => AppendOutcome::Failed(error),
        }
    }

    /// Sends a request to another node and returns only the `index` of its response.
    pub async fn call(&self, node: i32, request: PeerRequest) -> Result<u64, ApiError> {
        self.request(node, request).await.map(|response| response.index)
    }

    /// Sends a request to another node and returns the full response, including its body. Fails
    /// with `NOT_CONTROLLER` if the node is unreachable.
    pub async fn request(&self, node: i32, request: PeerRequest) -> Result<PeerResponse, ApiError> {
        self.request_within(node, request, CALL_TIMEOUT).await
    }

    /// Like [`Self::request`], for a read that can be repeated elsewhere. It also fails once the node is
    /// declared dead, so that the caller does not outwait the election.
    pub async fn request_while_alive(&self, node: i32, request: PeerRequest) -> Result<PeerResponse, ApiError> {
        let mut response = std::pin::pin!(self.request(node, request));
        loop {
            if let Ok(response) = tokio::time::timeout(LIVENESS_CHECK_INTERVAL, &mut response).await {
                return response;
            }
            if self.time_since_heartbeat(node).is_some() && !self.alive().contains_key(&node) {
                return Err(ApiError::new(ErrorCode::NOT_CONTROLLER, format!("node {node} is unreachable; try again")));
            }
        }
    }

    /// Like [`Self::request`], for a request that takes long.
    pub async fn request_within(
        &self,
        node: i32,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<PeerResponse, ApiError> {
        let unreachable = || ApiError::new(ErrorCode::NOT_CONTROLLER, format!("node {node} is unreachable; try again"));
        let (reply, receiver) = oneshot::channel();
        let sent = match self.call_queues.lock().get(&node) {
            Some(calls) => calls.send(OutgoingCall { request, reply }).is_ok(),
            None => false,
        };
        if !sent {
            return Err(unreachable());
        }
        // A hung node keeps its connection open, so a timeout is needed.
        let receiver = tokio::time::timeout(timeout, receiver).await;
        let reply = receiver.map_err(|_| unreachable())?.map_err(|_| unreachable())?;
        match ErrorCode(i16::try_from(reply.error_code).unwrap_or(-1)) {
            ErrorCode::NONE => Ok(PeerResponse { index: reply.index, body: reply.body }),
            code => Err(ApiError::new(code, reply.reason)),
        }
    }
}

/// A request from another node, and the channel for its response.
pub struct PeerCall {
    pub request: PeerRequest,
    pub reply: oneshot::Sender<Result<PeerResponse, ApiError>>,
}

/// The response to a request from another node.
#[derive(Debug, Default)]
pub struct PeerResponse {
    /// A number whose meaning depends on the request; usually the index of the metadata entry that
    /// the caller has to wait for.
    pub index: u64,
    /// The encoded response data.
    pub body: Bytes,
}

impl From<u64> for PeerResponse {
    fn from(index: u64) -> PeerResponse {
        PeerResponse { index, body: Bytes::new() }
    }
}

/// Builds the request that commits a batch of metadata records.
pub fn commit_request(records: Vec<u8>) -> PeerRequest {
    PeerRequest::Commit(Bytes::from(records))
}
