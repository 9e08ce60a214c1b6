//! The client's view of the cluster: metadata, and a connection to each broker.
//!
//! Connections are opened on demand and shared by all callers. After a failure they are reopened
//! once the backoff has elapsed. A single task fetches metadata on behalf of all callers.

mod failover;
mod metadata;
mod peer;
mod refresh;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leat_protocol::Str;
use parking_lot::{Mutex, RwLock};
use rand::seq::SliceRandom as _;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) use failover::{OVERDUE, lookup_interval};
pub(crate) use metadata::{Broker, Metadata, Topic};
use peer::Peer;
pub(crate) use refresh::fetch_metadata;

use crate::config::CommonConfig;
use crate::log_limit::{LogLimit, warn_limited};
use crate::net::{Backoff, Connection, ConnectionSecurity};
use crate::random::{self, RandomState, watch};
use crate::{Error, TopicPartition};

/// How long a call for any broker waits for a new connection before it uses an open one.
const OPEN_CONNECTION_FALLBACK_DELAY: Duration = Duration::from_secs(2);

/// Which of a broker's connections to use. A broker handles the requests of a connection in order,
/// so a long-polling fetch would delay everything behind it. Fetches and group joins therefore have
/// dedicated connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum ConnectionKind {
    General,
    Fetch,
    /// Used for a new fetch while a stale one is still pending on the other connection.
    AlternateFetch,
    Join,
}

/// One client's view of the cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    config: CommonConfig,
    security: ConnectionSecurity,
    /// Whether a request for an unknown topic may create it.
    allow_auto_create_topics: bool,
    metadata: RwLock<Arc<Metadata>>,
    topics: Mutex<TrackedTopics>,
    /// Connection state per broker address and connection kind. A broker whose address changes gets
    /// a new `Peer`.
    peers: Mutex<HashMap<(String, ConnectionKind), Arc<Peer>, RandomState>>,
    /// Counts metadata refreshes, successful or not, and carries the last error.
    refreshes: watch::Sender<RefreshStatus>,
    refresh_requested: Arc<Notify>,
    /// Whether the last metadata response was an error, incomplete, or probably stale.
    may_be_stale: AtomicBool,
    closed: watch::Sender<bool>,
    runtime: Handle,
    log_limit: Arc<LogLimit>,
}

/// The topics whose metadata is kept fresh.
#[derive(Debug, Default)]
struct TrackedTopics {
    names: BTreeSet<Str>,
    /// The tracked topics that a caller needs but that are not known to exist. Only a request for
    /// these may auto-create topics, so that a deleted topic is not recreated just because it was
    /// used once.
    missing: BTreeSet<Str>,
}

/// The outcome of the latest metadata refresh.
#[derive(Debug, Clone, Default)]
pub(crate) struct RefreshStatus {
    pub(crate) count: u64,
    pub(crate) error: Option<Error>,
    /// When the last finished refresh started.
    pub(crate) started_at: Option<Instant>,
}

impl Cluster {
    /// Fetches the initial metadata from a bootstrap broker. Fails if none responds within
    /// `default.api.timeout.ms`, or on a non-retryable error.
    pub(crate) async fn connect(config: CommonConfig, allow_auto_create_topics: bool) -> Result<Arc<Self>, Error> {
        let cluster = Arc::new(Self {
            security: ConnectionSecurity::new(&config)?,
            // A broker logs the failures of its own clients where it handles them.
            log_limit: Arc::new(LogLimit::new(config.connector.is_some())),
            config,
            allow_auto_create_topics,
            metadata: RwLock::default(),
            topics: Mutex::default(),
            peers: Mutex::default(),
            refreshes: watch::Sender::default(),
            refresh_requested: Arc::default(),
            may_be_stale: AtomicBool::new(false),
            closed: watch::Sender::default(),
            runtime: Handle::current(),
        });
        let mut refreshes = cluster.refreshes.subscribe();
        let mut close_guard = CloseGuard(Some(cluster.clone()));
        tokio::spawn(refresh::run(
            Arc::downgrade(&cluster),
            cluster.refresh_requested.clone(),
            cluster.closed.subscribe(),
        ));
        let timeout = cluster.config.default_api_timeout;
        let deadline = Instant::now() + timeout;
        let mut has_warned = false;
        loop {
            let changed = tokio::time::timeout_at(deadline, refreshes.changed()).await;
            let status = refreshes.borrow_and_update().clone();
            match (changed, status.error) {
                (Ok(Ok(())), None) => {
                    close_guard.0 = None;
                    tokio::spawn(failover::watch_leaders(Arc::downgrade(&cluster)));
                    return Ok(cluster);
                }
                (Ok(Ok(())), Some(error)) if error.is_retryable() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        let servers = cluster.config.bootstrap_servers.join(",");
                        tracing::warn!(%error, servers, "no broker has responded yet; retrying for {timeout:?}");
                    }
                }
                (Err(_), error) => return Err(unreachable_error(&cluster.config, error)),
                (_, error) => return Err(error.unwrap_or(Error::Closed)),
            }
        }
    }

    pub(crate) fn config(&self) -> &CommonConfig {
        &self.config
    }

    pub(crate) fn log_limit(&self) -> &Arc<LogLimit> {
        &self.log_limit
    }

    /// The runtime that runs the client's tasks.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Runs `work` in a separate task, so that it completes even if this future is dropped.
    pub(crate) async fn run_to_completion<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Error> {
        #[cfg(test)]
        let work = crate::simulation::delay_task(work);
        self.runtime.spawn(work).await.map_err(|_| Error::Closed)
    }

    /// Whether a request for an unknown topic may create it.
    pub(crate) fn allows_auto_create_topics(&self) -> bool {
        self.allow_auto_create_topics
    }

    pub(crate) fn retry_backoff(&self) -> Backoff {
        Backoff::new(self.config.retry_backoff, self.config.retry_backoff_max)
    }

    /// Returns the cached metadata without waiting.
    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.metadata.read().clone()
    }

    /// Subscribes to metadata refreshes, successful or not.
    pub(crate) fn refreshes(&self) -> watch::Receiver<RefreshStatus> {
        self.refreshes.subscribe()
    }

    /// Schedules a metadata refresh because the cached metadata is stale.
    pub(crate) fn request_refresh(&self) {
        self.refresh_requested.notify_one();
    }

    /// Keeps these topics' metadata fresh from now on, because a caller needs them.
    pub(crate) fn track<'a>(&self, names: impl IntoIterator<Item = &'a Str>) {
        let metadata = self.metadata();
        let mut topics = self.topics.lock();
        let (mut changed, mut outdated) = (false, Vec::new());
        for name in names {
            let is_new = topics.names.insert(name.clone());
            if is_new && metadata.topic(name).is_some() {
                outdated.push(name.clone());
            }
            if is_new || !matches!(metadata.topic(name), Some(Ok(_))) {
                changed |= topics.missing.insert(name.clone());
            }
        }
        drop(topics);
        if !outdated.is_empty() {
            // These topics may have been replaced while they were not tracked.
            let mut metadata = self.metadata.write();
            *metadata = Arc::new(metadata.without_topics(&outdated));
        }
        if changed {
            self.request_refresh();
        }
    }

    /// Replaces the set of topics kept fresh.
    pub(crate) fn track_only(&self, names: BTreeSet<Str>) {
        {
            let mut topics = self.topics.lock();
            topics.names.retain(|name| names.contains(name));
            topics.missing.retain(|name| names.contains(name));
        }
        self.track(&names);
    }

    /// Stops tracking idle topics and drops their metadata.
    pub(crate) fn untrack(&self, names: &[Str]) {
        {
            let mut topics = self.topics.lock();
            topics.names.retain(|name| !names.contains(name));
            topics.missing.retain(|name| !names.contains(name));
        }
        let mut metadata = self.metadata.write();
        *metadata = Arc::new(metadata.without_topics(names));
    }

    /// Applies the current leaders that a broker returned with per-partition errors (KIP-951),
    /// given as (partition, leader id, leader epoch). Returns the partitions whose leader was
    /// updated.
    pub(crate) fn update_leaders(
        &self,
        leaders: Vec<(TopicPartition, i32, i32)>,
        brokers: impl Iterator<Item = (i32, Broker)>,
    ) -> HashSet<TopicPartition> {
        if leaders.iter().all(|(_, leader, _)| *leader < 0) {
            return HashSet::new();
        }
        let mut metadata = self.metadata.write();
        Arc::make_mut(&mut metadata).update_leaders(leaders, brokers)
    }

    /// Returns a topic's metadata, fetching it first if it is not cached.
    pub(crate) async fn topic(&self, name: &Str, timeout: Duration) -> Result<Arc<Topic>, Error> {
        let mut refreshes = self.refreshes.subscribe();
        self.track([name]);
        let deadline = Instant::now() + timeout;
        let mut last_error = None;
        loop {
            match self.metadata().topic(name) {
                Some(Ok(topic)) => return Ok(topic.clone()),
                Some(Err(error)) if !error.is_retryable() => return Err(error.clone()),
                Some(Err(error)) => {
                    last_error = Some(error.clone());
                    self.request_refresh();
                }
                None => self.request_refresh(),
            }
            if *self.closed.borrow() {
                return Err(Error::Closed);
            }
            match tokio::time::timeout_at(deadline, refreshes.changed()).await {
                Ok(Ok(())) => match refreshes.borrow_and_update().error.clone() {
                    Some(error @ Error::Authentication { .. }) => return Err(error),
                    error => last_error = error.or(last_error),
                },
                Ok(Err(_)) => return Err(Error::Closed),
                Err(_) => return Err(Error::timeout(format!("metadata of topic {name}"), timeout, last_error)),
            }
        }
    }

    /// Returns the partition's cached leader and leader epoch.
    pub(crate) fn leader(&self, partition: &TopicPartition) -> Option<(i32, i32)> {
        let metadata = self.metadata();
        let topic = metadata.topic(&partition.topic)?.as_ref().ok()?;
        let state = topic.partitions.get(usize::try_from(partition.partition).ok()?)?;
        (state.leader >= 0).then_some((state.leader, state.leader_epoch))
    }

    /// Returns a connection to a broker by id, connecting if necessary.
    pub(crate) async fn connection(&self, node: i32, kind: ConnectionKind) -> Result<Arc<Connection>, Error> {
        let Some(address) = self.metadata().address(node) else {
            self.request_refresh();
            return Err(Error::Connection {
                address: format!("node {node}"),
                reason: "not currently a member of the cluster".to_owned(),
            });
        };
        let connected = self.connect_to(address, kind).await;
        if let Err(error) = &connected
            && *error != Error::Closed
        {
            warn_limited!(self.log_limit, node, %error, broker = node, "cannot connect to a broker");
            self.request_refresh();
        }
        connected
    }

    /// Returns an already open connection to a broker by id, if there is one.
    pub(crate) fn existing_connection(&self, node: i32, kind: ConnectionKind) -> Option<Arc<Connection>> {
        let address = self.metadata().address(node)?;
        self.peers.lock().get(&(address, kind))?.existing_connection()
    }

    /// Returns a connection to any broker, preferring an open connection, then a known broker, then
    /// a bootstrap server. If the metadata may be stale, picks at random, because the broker that
    /// served it may be partitioned from the others.
    pub(crate) async fn any_connection(&self) -> Result<Arc<Connection>, Error> {
        if *self.closed.borrow() {
            return Err(Error::Closed);
        }
        let metadata = self.metadata();
        let mut addresses = metadata.addresses();
        if self.may_be_stale.load(Ordering::Relaxed) {
            addresses.extend(self.config.bootstrap_servers.iter().cloned());
            addresses.shuffle(&mut random::rng());
        } else if let Some(open_connection) = self.any_open_connection()
            && self.unresponsive_at(open_connection.address()).is_none()
        {
            return Ok(open_connection);
        } else {
            addresses.shuffle(&mut random::rng());
            addresses.extend(self.config.bootstrap_servers.iter().cloned());
        }
        // A broker that drops packets uses up the caller's timeout, so such brokers come last, in turn.
        // A bootstrap server may be another name of such a broker.
        let known = metadata.addresses();
        let avoids_aliases = known.iter().any(|address| self.unresponsive_at(address).is_some());
        addresses
            .sort_by_cached_key(|address| (self.unresponsive_at(address), avoids_aliases && !known.contains(address)));
        let mut last_error = Error::Closed;
        for address in addresses {
            // Metadata that may be stale is better than a wait for a broker that drops packets.
            let fallback = async {
                tokio::time::sleep(OPEN_CONNECTION_FALLBACK_DELAY).await;
                match self.any_open_connection() {
                    Some(open_connection) => Ok(open_connection),
                    None => std::future::pending().await,
                }
            };
            let connected = tokio::select! {
                biased;
                connected = self.connect_to(address, ConnectionKind::General) => connected,
                connected = fallback => connected,
            };
            match connected {
                Ok(connection) => return Ok(connection),
                // Keep the authentication error: it is more informative than another broker being
                // down.
                Err(_) if matches!(last_error, Error::Authentication { .. }) => {}
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Prefers a broker that responds.
    fn any_open_connection(&self) -> Option<Arc<Connection>> {
        let peers = self.peers.lock();
        let general = peers.iter().filter(|((_, kind), _)| *kind == ConnectionKind::General);
        let open = Vec::from_iter(general.filter_map(|(_, peer)| peer.existing_connection()));
        drop(peers);
        open.into_iter().min_by_key(|connection| self.unresponsive_at(connection.address()))
    }

    /// Returns a connection to an address, connecting if necessary. Fails once the client is
    /// closed.
    async fn connect_to(&self, address: String, kind: ConnectionKind) -> Result<Arc<Connection>, Error> {
        let peer = {
            let mut peers = self.peers.lock();
            // Checked under the lock: `close` closes all existing peers, and none may be added
            // afterwards.
            if *self.closed.borrow() {
                return Err(Error::Closed);
            }
            let new_peer = |(address, _): &(String, ConnectionKind)| Arc::new(Peer::new(address.clone()));
            peers.entry((address, kind)).or_insert_with_key(new_peer).clone()
        };
        tokio::select! {
            biased;
            connected = peer.connect(&self.config, &self.security) => connected,
            error = peer.until_abandoned() => Err(error),
            () = until_closed(self.closed.subscribe()) => Err(Error::Closed),
        }
    }

    /// Closes all connections and stops background tasks. Pending calls fail.
    pub(crate) fn close(&self) {
        self.closed.send_replace(true);
        // Wake the callers that wait for metadata.
        self.refreshes.send_modify(|status| status.count += 1);
        // Closing runs the callbacks of in-flight requests, so no lock may be held.
        let peers = std::mem::take(&mut *self.peers.lock());
        for peer in peers.values() {
            peer.close();
        }
    }
}

/// Builds the error for when no broker responded within `default.api.timeout.ms`.
fn unreachable_error(config: &CommonConfig, last_error: Option<Error>) -> Error {
    let (address, timeout) = (config.bootstrap_servers.join(","), config.default_api_timeout);
    let last_error = match last_error {
        Some(Error::Connection { address: broker, reason }) if broker == address => reason,
        Some(error) => error.to_string(),
        None => "no response".to_owned(),
    };
    let reason = format!(
        "no broker responded within {timeout:?} ({last_error}). Check that bootstrap.servers is correct, and that \
         a broker runs there and has finished starting (its log says what it waits for); \
         default.api.timeout.ms sets how long to retry"
    );
    Error::Connection { address, reason }
}

/// Waits until `closed` is `true`. Drops the guard that `wait_for` returns, which would otherwise
/// block a closing task.
pub(crate) async fn until_closed(mut closed: watch::Receiver<bool>) {
    _ = closed.wait_for(|closed| *closed).await;
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.close();
    }
}

/// Closes the cluster if [`Cluster::connect`] fails or is cancelled.
struct CloseGuard(Option<Arc<Cluster>>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        if let Some(cluster) = &self.0 {
            cluster.close();
        }
    }
}
