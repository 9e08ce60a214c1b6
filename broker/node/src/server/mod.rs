//! The state shared by all parts of a running broker.

mod holds;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use leat_cluster_api::BalancerStatus;
use leat_config::key::Effect;
use leat_config::{Config, Key, Overrides};
use leat_metadata::{BrokerModes, Image, Outcomes, ProducerIds, Proposer};
use leat_object_store::Store;
use leat_protocol::Uuid;
use leat_storage::{Env, GroupId, Inventory};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

pub use self::holds::TrimLimit;
use crate::audit::Audit;
use crate::gateway::{self, Gateway};
use crate::holds::RetentionHold;
use crate::inserts::MarkerOrders;
use crate::listeners::ClientListener;
use crate::metrics::Metrics;
use crate::partition::{NO_LEADER, Partition, Registry, State};
use crate::peers::{LeaderReport, Peers};
use crate::problems::LocalProblems;
use crate::quotas::QuotaManager;
use crate::schemas::{LEADER_WAITERS_MAX, SchemaCache};
use crate::shard::{PendingDeletions, ShardHandle};
use crate::strays::Strays;
use crate::verification::Verifications;
use crate::views::ViewRequests;
use leat_authorizer::Caller;
use leat_disk::throttle;
use leat_disk::{Pool, SharedHardStateStore};

/// Number of metadata entries whose outcomes are retained for the requests that proposed them.
const RETAINED_OUTCOMES_MAX: usize = 1024;

/// One broker's shared state. Readers load published values; only the metadata state machine
/// changes them.
#[derive(Debug)]
pub struct Server {
    pub node_id: i32,
    pub cluster_id: String,
    pub peers: Arc<Peers>,
    pub gateway: Gateway,
    pub marker_orders: MarkerOrders,
    pub env: Env,
    /// The data directory, and its id.
    pub directory: PathBuf,
    pub directory_id: Uuid,
    /// The security settings of each client listener.
    pub listeners: Vec<ClientListener>,
    /// The configuration at startup. Dynamic configuration overrides it.
    static_config: Config,
    config: ArcSwap<Config>,
    image: ArcSwap<Image>,
    /// The index of the last applied metadata entry. `outcomes` holds the results of recent
    /// entries, by index.
    applied: watch::Sender<u64>,
    outcomes: Mutex<BTreeMap<u64, Outcomes>>,
    /// Whether the image includes everything that the cluster had committed when this node
    /// connected. Until then, directories may belong to topics that are missing from the image.
    caught_up: AtomicBool,
    /// Held while a metadata change is planned and committed.
    pub(crate) planning_lock: tokio::sync::Mutex<Proposer>,
    /// The number of the last round of `sync_image` that has started, and of the last one that has
    /// completed. The lock is held during a round.
    pub(crate) sync_rounds_started: AtomicU64,
    pub(crate) sync_round_completed: tokio::sync::Mutex<u64>,
    pub schemas: Arc<SchemaCache>,
    /// Has [`LEADER_WAITERS_MAX`] permits.
    pub registry_waiters: tokio::sync::Semaphore,
    pub producer_ids: tokio::sync::Mutex<ProducerIds>,
    pub metadata: Arc<Partition>,
    pub partitions: Registry,
    pub pending_deletions: Arc<PendingDeletions>,
    pub strays: Arc<Strays>,
    pub hard_states: SharedHardStateStore,
    pub inventory: Arc<Mutex<Inventory>>,
    /// Held while the incarnations file is written.
    pub incarnations_lock: Mutex<()>,
    pub pool: Pool,
    store: Option<Store>,
    /// Throttles the downloads for readers of tiered topics.
    pub download_throttle: Arc<throttle::SharedThrottle>,
    /// Throttles the data sent to replicas that are catching up.
    pub catch_up_throttle: Arc<throttle::SharedThrottle>,
    /// `producer.id.expiration.ms`.
    pub producer_expiration_ms: Arc<AtomicU64>,
    pub shard_count: usize,
    pub metrics: Arc<Metrics>,
    pub audit: Audit,
    pub problems: LocalProblems,
    /// Client usage against quotas.
    pub quotas: QuotaManager,
    /// The state behind this broker's reports, whose type belongs to the admin service above.
    pub monitor: OnceLock<Arc<dyn std::any::Any + Send + Sync>>,
    /// The queue of the backup thread, whose type belongs to the backup crate above.
    pub backups: OnceLock<Arc<dyn std::any::Any + Send + Sync>>,
    /// The partitions that this broker restores, whose type belongs to `leat-backup` above.
    pub restores: OnceLock<Arc<dyn std::any::Any + Send + Sync>>,
    /// What runs this broker's mirrors, whose type belongs to the admin service above.
    pub mirrors: OnceLock<Arc<dyn std::any::Any + Send + Sync>>,
    pub retention_holds: Mutex<Vec<Arc<dyn RetentionHold>>>,
    pub verifications: Verifications,
    pub view_requests: ViewRequests,
    balancer_status: Mutex<Option<(BalancerStatus, BrokerModes)>>,
    shards: OnceLock<Vec<ShardHandle>>,
    /// Configuration keys that have no effect in Leat and for which a warning has been logged.
    warned_keys: Mutex<BTreeSet<&'static str>>,
    /// Set once the broker serves clients.
    is_serving: AtomicBool,
    is_removed: AtomicBool,
    /// Whether the broker has started on data whose feature level had to be raised.
    pub has_older_data: AtomicBool,
    /// Set when shutdown starts: no more requests are accepted, and all waits end.
    pub stopping: watch::Sender<bool>,
    /// The fatal error, once one has occurred.
    pub failed: watch::Sender<Option<String>>,
}

/// The arguments of [`Server::new`].
pub struct ServerParts {
    pub listeners: Vec<ClientListener>,
    pub config: Config,
    pub cluster_id: String,
    pub peers: Arc<Peers>,
    pub env: Env,
    pub directory: PathBuf,
    pub directory_id: Uuid,
    pub metadata: Arc<Partition>,
    pub hard_states: SharedHardStateStore,
    pub inventory: Arc<Mutex<Inventory>>,
    pub pool: Pool,
    pub store: Option<Store>,
    pub strays: Arc<Strays>,
    pub shard_count: usize,
    pub has_older_data: bool,
}

impl Server {
    pub fn new(parts: ServerParts) -> Arc<Server> {
        let ServerParts { config, cluster_id, peers, env, directory, directory_id, .. } = parts;
        let ServerParts { listeners, metadata, hard_states, inventory, pool, store, strays, shard_count, .. } = parts;
        Arc::new(Server {
            gateway: Gateway::default(),
            marker_orders: MarkerOrders::default(),
            node_id: config.node_id,
            cluster_id,
            failed: peers.failed.clone(),
            peers,
            env,
            directory,
            directory_id,
            listeners,
            download_throttle: Arc::new(throttle::SharedThrottle::new(
                config.remote_log_manager_fetch_max_bytes_per_second,
            )),
            catch_up_throttle: Arc::new(throttle::SharedThrottle::new(config.leader_replication_throttled_rate)),
            producer_expiration_ms: Arc::new(AtomicU64::new(config.producer_id_expiration_ms)),
            audit: Audit::new(config.leat_audit_file.is_some() || config.leat_audit_topic_enable),
            quotas: QuotaManager::default(),
            verifications: Verifications::default(),
            view_requests: ViewRequests::default(),
            static_config: config.clone(),
            config: ArcSwap::from_pointee(config),
            image: ArcSwap::from_pointee(Image::default()),
            applied: watch::Sender::new(0),
            outcomes: Mutex::default(),
            caught_up: AtomicBool::new(false),
            planning_lock: tokio::sync::Mutex::new(Proposer::new(leat_protocol::Uuid::new_v4().as_u64_pair().1)),
            sync_rounds_started: AtomicU64::new(0),
            sync_round_completed: tokio::sync::Mutex::new(0),
            schemas: Arc::default(),
            registry_waiters: tokio::sync::Semaphore::new(LEADER_WAITERS_MAX),
            producer_ids: tokio::sync::Mutex::default(),
            metadata,
            partitions: Registry::default(),
            pending_deletions: Arc::default(),
            strays,
            hard_states,
            inventory,
            incarnations_lock: Mutex::default(),
            pool,
            store,
            shard_count,
            metrics: Arc::default(),
            problems: LocalProblems::default(),
            monitor: OnceLock::new(),
            backups: OnceLock::new(),
            restores: OnceLock::new(),
            mirrors: OnceLock::new(),
            retention_holds: Mutex::default(),
            balancer_status: Mutex::default(),
            shards: OnceLock::new(),
            warned_keys: Mutex::default(),
            is_serving: AtomicBool::new(false),
            is_removed: AtomicBool::new(false),
            has_older_data: AtomicBool::new(parts.has_older_data),
            stopping: watch::Sender::new(false),
        })
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<Config> {
        self.config.load_full()
    }

    /// The object store, if `leat.remote.url` is set.
    pub fn store(&self) -> Option<&Store> {
        self.store.as_ref()
    }

    /// The cluster id in the names of this cluster's objects. It outlasts `leat broker recover`.
    pub fn store_prefix(&self) -> String {
        self.image().store_claim().map_or(&self.cluster_id, |claim| &claim.prefix).clone()
    }

    /// The latest applied image.
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    pub(crate) fn publish(&self, image: Image, index: u64, outcomes: Outcomes) {
        for broker in image.brokers() {
            self.peers.set_address(broker.node_id, &broker.peer);
        }
        image.fully_removed_brokers().for_each(|node_id| self.peers.forget(node_id));
        self.peers.set_broker_modes(&image);
        self.metrics.broker_mode.set(image.broker_mode(self.node_id) as i64);
        self.quotas.update(&image);
        self.peers.local.cluster_level.fetch_max(image.level(), Ordering::Relaxed);
        if let Some(journal) = self.env.journal().filter(|_| image.level() >= leat_metadata::JOURNAL_LEVEL) {
            journal.enable();
        }
        self.image.store(Arc::new(image));
        let mut recent = self.outcomes.lock();
        recent.insert(index, outcomes);
        while recent.len() > RETAINED_OUTCOMES_MAX {
            recent.pop_first();
        }
        drop(recent);
        self.set_applied(index);
    }

    /// Publishes the applied metadata index to waiting requests.
    pub(crate) fn set_applied(&self, index: u64) {
        self.applied.send_if_modified(|applied| index > std::mem::replace(applied, index.max(*applied)));
    }

    /// Subscribes to the applied metadata index.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Waits until a metadata entry is applied locally and returns the outcomes of its records.
    pub async fn outcomes(&self, index: u64) -> Option<Outcomes> {
        self.wait_until_applied(index).await;
        self.outcomes.lock().remove(&index)
    }

    /// Waits until a metadata entry is applied locally, or the broker stops.
    pub(crate) async fn wait_until_applied(&self, index: u64) {
        let (mut applied, mut stopping) = (self.applied.subscribe(), self.stopping.subscribe());
        tokio::select! {
            // Cannot fail: this server owns the sender.
            _ = applied.wait_for(|applied| *applied >= index) => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }

    pub fn is_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Acquire)
    }

    pub fn set_caught_up(&self) {
        self.caught_up.store(true, Ordering::Release);
    }

    /// The partition of a Raft group, if this node has a replica of it. Until the image has caught
    /// up, only the metadata partition is returned.
    pub fn partition_of(&self, group: GroupId) -> Option<Arc<Partition>> {
        if group == GroupId::METADATA {
            return Some(self.metadata.clone());
        }
        self.is_caught_up().then(|| self.partitions.get(group.topic_id, group.partition)).flatten()
    }

    /// The leader of a partition and its epoch, as known to this node; `None` if that broker is
    /// down.
    pub fn leader_of(&self, group: GroupId) -> Option<LeaderReport> {
        let local = self.partitions.get(group.topic_id, group.partition);
        // Until its log is open, a replica knows the leader only if it is the sole replica.
        let local_view = local.filter(|local| local.state() == State::Open || local.leader().0 != NO_LEADER);
        let report = self.peers.leader_cache.leader(group, local_view.map(|local| local.leader()))?;
        self.peers.alive().contains_key(&report.leader).then_some(report)
    }

    pub(crate) fn set_dynamic_config(&self, image: &Image) {
        let empty = Overrides::new();
        let broker_overrides = image.broker_configs(self.node_id).unwrap_or(&empty);
        let pairs = |overrides: &Overrides| {
            overrides.iter().map(|(key, value)| (key.clone(), value.clone())).collect::<Vec<_>>()
        };
        let (cluster, broker_overrides) = (pairs(image.cluster_configs()), pairs(broker_overrides));
        let config = self.static_config.with_dynamic(
            cluster.iter().map(|(key, value)| (key.as_str(), value.as_str())),
            broker_overrides.iter().map(|(key, value)| (key.as_str(), value.as_str())),
        );
        self.download_throttle.set_rate(config.remote_log_manager_fetch_max_bytes_per_second);
        self.catch_up_throttle.set_rate(config.leader_replication_throttled_rate);
        self.producer_expiration_ms.store(config.producer_id_expiration_ms, Ordering::Relaxed);
        self.config.store(Arc::new(config));
    }

    /// Warns, once per key, about the given keys that have no effect.
    pub fn warn_ineffective_keys<'a>(&self, entries: impl Iterator<Item = (&'static Key, &'a str)>) {
        for (key, value) in entries {
            let is_ineffective = key.effect == Effect::Kept && key.default != Some(value);
            if is_ineffective && self.warned_keys.lock().insert(key.name) {
                tracing::warn!(key = key.name, value, "a Kafka configuration key is set but has no effect in Leat");
            }
        }
    }

    /// The state of the balancer, if it runs on this broker, which is then the metadata leader.
    /// `None` too until the balancer has seen the latest change of the brokers.
    pub fn balancer_status(&self) -> Option<BalancerStatus> {
        let (status, brokers) = self.balancer_status.lock().clone()?;
        (brokers == self.image().broker_modes()).then_some(status)
    }

    /// Publishes the state of the balancer, given with the image that it was computed from.
    pub fn set_balancer_status(&self, status: Option<(BalancerStatus, &Image)>) {
        *self.balancer_status.lock() = status.map(|(status, image)| (status, image.broker_modes()));
    }

    pub fn set_shards(&self, shards: Vec<ShardHandle>) {
        // Set once, before anything is served.
        let _ = self.shards.set(shards);
    }

    /// Whether the metadata is loaded and the broker serves clients.
    pub fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Acquire)
    }

    /// Whether the other brokers have confirmed that this one is no longer a member.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Acquire)
    }

    pub fn set_removed(&self) {
        self.is_removed.store(true, Ordering::Release);
    }

    pub fn set_serving(&self) {
        self.is_serving.store(true, Ordering::Release);
    }

    /// Opens a Kafka connection to this broker on behalf of `caller`.
    pub fn connect_locally(&self, caller: Caller) -> std::io::Result<std::net::TcpStream> {
        if !self.is_serving() || *self.stopping.borrow() {
            return Err(std::io::ErrorKind::ConnectionRefused.into());
        }
        self.gateway.connect(caller)
    }

    /// Opens a Kafka connection to any broker on behalf of `caller`.
    pub async fn connect(&self, node: i32, caller: Caller) -> std::io::Result<std::net::TcpStream> {
        if node == self.node_id { self.connect_locally(caller) } else { self.peers.open_tunnel(node, &caller).await }
    }

    /// Makes a Kafka client connect through the gateway, on behalf of `caller`.
    pub fn connect_as(self: &Arc<Self>, caller: Caller) -> gateway::Connect {
        let server = self.clone();
        Arc::new(move |address| {
            let node = address.strip_prefix(gateway::HOST).and_then(|port| port.strip_prefix(':')?.parse().ok());
            let (node, server, caller) = (node.unwrap_or(server.node_id), server.clone(), caller.clone());
            Box::pin(async move { tokio::net::TcpStream::from_std(server.connect(node, caller).await?) })
        })
    }

    pub fn shards(&self) -> &[ShardHandle] {
        self.shards.get().map_or(&[], Vec::as_slice)
    }

    /// The shard that owns a partition.
    pub fn shard(&self, partition: &Partition) -> &ShardHandle {
        &self.shards()[partition.shard]
    }

    /// Opens partitions concurrently and waits for all of them.
    pub async fn open_all(&self, partitions: impl IntoIterator<Item = Arc<Partition>>) {
        let opening = partitions.into_iter().filter_map(|partition| self.shard(&partition).start_open(&partition));
        for opened in opening.collect::<Vec<_>>() {
            // An error means that the partition can't be opened, which its state also reflects.
            let _ = opened.await;
        }
    }

    /// The epoch of a partition's next leader, as far as it can be determined without opening the
    /// log.
    pub(crate) fn next_epoch(&self, group: GroupId) -> i32 {
        let term = self.hard_states.lock().get(group).map_or(0, |hard_state| hard_state.term);
        i32::try_from(term + 1).unwrap_or(i32::MAX)
    }

    /// Reports a fatal error, which stops the broker.
    pub fn fail(&self, reason: &str) {
        self.peers.fail(reason);
    }

    /// Runs blocking work on the disk pool. Returns `None` if the pool has stopped.
    pub async fn run_blocking<R: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Server) -> R + Send + 'static,
    ) -> Option<R> {
        let (server, (reply, result)) = (self.clone(), oneshot::channel());
        // The caller may have dropped the receiver.
        self.pool.spawn(move || drop(reply.send(work(&server))));
        result.await.ok()
    }
}
