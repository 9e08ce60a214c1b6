//! A running broker: starts its threads in order and stops them in reverse.
//!
//! ```text
//!   data directory -> metadata log -> partition registry -> listeners
//!   shard 0..n: one thread, one runtime: connections and replicas   (+ a write thread each, and the disk pool)
//! ```

mod cgroup;
mod chunk_source;
mod handover;
mod metadata;
mod sizing;
#[cfg(test)]
mod tests;
mod upgrade;
mod users;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use leat_config::Config;
use leat_metadata::record::{BrokerRegistered, Endpoint, FeatureSet, Kind};
use leat_metadata::{self, LEAT_FEATURE_NAME, SUPPORTED_LEVELS};
use leat_net::AcceptedConnection;
use leat_net::fetch_session::SessionCache;
use leat_object_store::{Store, StoreConfig};
use leat_protocol::Uuid;
use leat_storage::{DataDir, Env, GroupId, Inventory, OpenFiles};
use tokio::sync::{mpsc, watch};

use leat_admin::cluster::monitor;
use leat_admin::exposure;
use leat_connector_host::Supervisor;
use leat_disk::{JournalThreads, Pool, SharedHardStateStore};
use leat_http::HttpServer;
use leat_http::services::Services;
use leat_kafka::Connections;
use leat_maintenance::audit_writer;
use leat_maintenance::compaction;
use leat_maintenance::controller;
use leat_maintenance::recovery;
use leat_maintenance::recovery::incarnations::{self, IncarnationHistory};
use leat_maintenance::retention;
use leat_maintenance::watchdog;
use leat_mirror::MirrorService;
use leat_node::cluster::{self, TopicObserver};
use leat_node::error::Error;
use leat_node::listeners::{self, AdvertisedListener};
use leat_node::peers::listener::PeerListener;
use leat_node::peers::{IncarnationTracker, Membership, Peers, duplicate};
use leat_node::server::{Server, ServerParts};
use leat_node::shard::{Command, Shard, ShardContext};
use leat_node::strays::Strays;
use leat_postgres::PostgresServer;
use leat_sql_runtime as pipelines;

use self::sizing::Sizing;

/// How long shutdown waits for file operations of a directory store, which cannot be cancelled.
const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What `/readyz` reports before and after cluster discovery.
const OPENING_DATA_DIR: &str = "opening its data directory";

/// A broker in this process. Stops when dropped.
#[derive(Debug)]
pub struct Broker {
    server: Arc<Server>,
    services: Services,
    /// Bound addresses of the client listeners, in configuration order.
    addresses: Vec<SocketAddr>,
    advertised: Arc<[AdvertisedListener]>,
    http: Option<HttpServer>,
    postgres: Option<PostgresServer>,
    connectors: Option<Arc<Supervisor>>,
    mirrors: Arc<MirrorService>,
    connection_refcount: Arc<()>,
    /// Set once the shards have stopped. The peer thread runs until then.
    shards_stopped: watch::Sender<bool>,
    is_decommissioned: Arc<AtomicBool>,
    /// The leaderships that other brokers have taken over during shutdown.
    handover_count: Arc<AtomicU64>,
    threads: Vec<JoinHandle<()>>,
    journal_threads: Option<JournalThreads>,
    data_dir: Option<DataDir>,
}

impl Broker {
    /// Starts a broker and returns once it accepts connections. Creates the data directory if it
    /// does not exist.
    ///
    /// # Errors
    /// Fails if the data directory is in use, belongs to another cluster, has a newer format, or is
    /// read-only or corrupt, or if the address is in use.
    pub fn start(mut config: Config) -> Result<Broker, Error> {
        config.derive_node_id()?;
        let sizing = Sizing::apply(&mut config);
        let mut has_diverged = false;
        match Broker::try_start(config.clone(), sizing, &mut has_diverged) {
            Err(_) if has_diverged => Broker::try_start(config, sizing, &mut has_diverged),
            started => started,
        }
    }

    /// Sets `has_diverged` if it fails because the metadata log has diverged from the cluster's.
    fn try_start(config: Config, sizing: Sizing, has_diverged: &mut bool) -> Result<Broker, Error> {
        let Sizing { shard_count, in_flight_request_bytes } = sizing;
        let started_at = std::time::Instant::now();
        let files_max = leat_storage::raise_file_limit().unwrap_or(1024);
        let mut env = Env::new(config.leat_open_segments.min(OpenFiles::for_file_limit(files_max).max()));
        let directory = config.log_dirs.first().cloned().unwrap_or_else(|| "leat-data".into());
        env.clock_lag = Some(leat_node::clock::load_lag(&env, &directory).into());
        let client_listeners = listeners::load(&config)?;
        let store = StoreConfig::from_config(&config)
            .and_then(|store| store.as_ref().map(Store::open).transpose())
            .map_err(|error| Error::Failed(error.to_string()))?;
        // Before any port opens: a broker can wait for its cluster indefinitely.
        let exposures = exposure::assess(&config, None);
        exposures.iter().for_each(exposure::Exposure::log);
        let older_level = upgrade::check_peers(&env, &directory, &config)?;
        let (sockets, advertised) = listeners::bind(&config)?;
        let addresses: Vec<SocketAddr> = sockets.iter().map(|bound| bound.address).collect();
        if addresses.is_empty() {
            return Err(Error::NoListener);
        }
        let peer_listener = PeerListener::bind(&config)?;
        DataDir::check(&env, &directory)?;
        let wait_reason = watch::Sender::new(OPENING_DATA_DIR.to_owned());
        let http = match HttpServer::start(&config, &client_listeners, wait_reason.subscribe()) {
            Err(error) if !config.leat_cluster.is_empty() => return Err(error),
            // A standalone broker does not wait, and first reports that its directory is in use.
            http => http,
        };
        let Membership { cluster_id, bootstrap, is_replacement } =
            peer_listener.find_cluster(&env, &directory, &config, &wait_reason)?;
        wait_reason.send_replace(OPENING_DATA_DIR.to_owned());
        let data_dir = match is_replacement {
            true => DataDir::open_as_replacement(&env, &directory, &cluster_id, config.node_id)?,
            false => DataDir::open(&env, &directory, Some(&cluster_id), config.node_id)?,
        };
        if let Some(store) = &store {
            store.log_reachability(&cluster_id);
        }
        let strays = Arc::new(Strays::open(&env, &data_dir)?);
        let hard_states =
            SharedHardStateStore::new(leat_storage::HardStateStore::open(&env, &directory, data_dir.same_boot())?);
        let journal = data_dir.journal().clone();
        let inventory = Arc::new(parking_lot::Mutex::new(Inventory::open(&env, &directory)?));
        let IncarnationHistory { incarnations, is_stored } =
            IncarnationHistory::load(&env, &directory, &mut hard_states.lock())?;
        let (last_address, known_peer_count) = (incarnations.address.clone(), incarnations.peers.len());
        let local = peer_listener.local_node(&config, &cluster_id, &bootstrap, IncarnationTracker::new(incarnations));
        // Handshakes need this before a leader has confirmed which entries are committed.
        local.cluster_level.store(older_level.unwrap_or(0), Ordering::Relaxed);
        if !last_address.is_empty() && last_address != local.address {
            duplicate::probe(&local, &last_address)?;
        }
        let has_other_seed = local.seeds.iter().any(|seed| *seed != local.address);
        let brokers_min = local.seeds.len().max(usize::from(has_other_seed) + 1).max(known_peer_count + 1);
        let pool = Pool::start()?;
        let metadata_epoch = hard_states.lock().get(GroupId::METADATA).map_or(0, |hard_state| hard_state.term);
        let server = Server::new(ServerParts {
            listeners: client_listeners,
            metadata: cluster::metadata_partition(
                &config,
                &bootstrap,
                i32::try_from(metadata_epoch + 1).unwrap_or(i32::MAX),
            ),
            config: config.clone(),
            peers: Peers::new(local, Duration::from_millis(config.leat_liveness_timeout_ms)),
            directory_id: bootstrap.directory_id,
            cluster_id,
            env: env.clone(),
            directory: directory.clone(),
            hard_states: hard_states.clone(),
            inventory: inventory.clone(),
            pool: pool.clone(),
            store,
            strays: strays.clone(),
            shard_count,
            has_older_data: older_level.is_some(),
        });
        chunk_source::install(&server);
        if is_stored {
            incarnations::save(&server);
        }
        let ineffective = config.ineffective().filter(|key| exposures.iter().all(|logged| logged.key != key.name));
        server.warn_ineffective_keys(ineffective.map(|key| (key, config.value(key).0.unwrap_or_default())));
        let services = Services::new(server.clone(), in_flight_request_bytes);
        services.pipelines.connectors.install(crate::drivers::all(&config));
        leat_connector_host::add_hold(&services.pipelines);
        let mirrors = MirrorService::install(&services.pipelines);
        let (of_connectors, of_mirrors) =
            (pipelines::connectors::status::problems(&services.pipelines), mirrors.clone());
        let connector_problems = Box::new(move || [of_connectors(), of_mirrors.problems()].concat());
        let stopped_pipelines = pipelines::stopped_pipelines(&services.pipelines);
        monitor::install(&server, stopped_pipelines, connector_problems, shadowed_topics(&services.pipelines));
        leat_backup::restore::topic::install(&server);
        let topic_observer: Arc<dyn TopicObserver> = services.coordinators.clone();
        let context = ShardContext {
            env: env.clone(),
            hard_states,
            inventory,
            brokers_min,
            pool,
            directory,
            is_same_boot: data_dir.same_boot(),
            checkpoint_interval_bytes: config.leat_checkpoint_interval_bytes,
            election_timeout_ms: config.leat_election_timeout_ms,
            // A follower joins the in-sync replicas with a lag of up to a second.
            replica_lag_ms_max: config.replica_lag_time_max_ms.max(1_000).unsigned_abs(),
            rebalances_leaders: config.auto_leader_rebalance_enable,
            producer_expiration_ms: server.producer_expiration_ms.clone(),
            machine_factory: cluster::machine_factory(&server, topic_observer.clone()),
            report_membership: cluster::membership_reporter(&server),
            verify_retained: cluster::retained_verifier(&server),
            pending_deletions: server.pending_deletions.clone(),
            strays,
            catch_up_throttle: server.catch_up_throttle.clone(),
            peers: server.peers.clone(),
            metrics: server.metrics.clone(),
        };
        let http = Some(http?);
        PostgresServer::check(&server)?;
        let mut broker = Broker {
            server,
            services,
            addresses,
            advertised: advertised.into(),
            http,
            postgres: None,
            connectors: None,
            mirrors,
            connection_refcount: Arc::new(()),
            shards_stopped: watch::Sender::new(false),
            is_decommissioned: Arc::default(),
            handover_count: Arc::default(),
            threads: Vec::new(),
            journal_threads: None,
            data_dir: Some(data_dir),
        };
        let connection_senders = broker.start_shards(&context, shard_count)?;
        // Not earlier, because `/healthz` would report shards that do not run yet.
        if let Some(http) = &mut broker.http {
            http.attach(&broker.services)?;
        }
        let peer_address = peer_listener.address.clone();
        let server = broker.server.clone();
        broker.server.shards()[0].send(Command::Run(Box::new(move || {
            tokio::task::spawn_local(incarnations::run(server.clone(), server.stopping.subscribe()));
            tokio::task::spawn_local(recovery::wait_reasons::run(server.clone(), server.stopping.subscribe()));
        })));
        broker.start_peer_listener(peer_listener)?;
        broker
            .load_metadata()
            .inspect_err(|_| *has_diverged = broker.server.peers.has_metadata_diverged.load(Ordering::Acquire))?;
        recovery::inventory::mark_unsynced_replicas(&broker.server, &journal, context.is_same_boot)?;
        broker.data_dir.iter_mut().try_for_each(DataDir::confirm_boot)?;
        broker.journal_threads =
            Some(JournalThreads::start(journal, context.pool.clone(), context.metrics.disk_metrics())?);
        recovery::inventory::resolve_lost_state(&broker.server)?;
        block_on(leat_backup::restore::cluster::check_first_start(&broker.server))?
            .map_err(|error| Error::Failed(error.to_string()))?;
        broker.server.set_caught_up();
        if let Some(data_dir) = &broker.data_dir {
            block_on(recovery::strays::reconcile(&broker.server, &env, data_dir))??;
        }
        recovery::inventory::prune(&broker.server);
        block_on(broker.server.open_all(recovery::inventory::suspect_partitions(&broker.server)))?;
        for (topic_id, partitions) in broker.server.partitions.topics() {
            cluster::start_topic(&broker.server, &topic_observer, topic_id, &partitions);
        }
        broker.register(&config, peer_address)?;
        if broker.server.metadata.was_truncated() && !broker.server.metadata.is_replicated() {
            broker.server.metadata.set_rolled_back();
        }
        broker.until_committed(|| broker.server.skip_reused_producer_ids())?;
        if !is_stored {
            incarnations::enable(&broker.server);
        }
        broker.set_up_access_control(&config)?;
        let with_metadata = exposure::assess(&config, Some(&broker.server.image()));
        with_metadata.iter().filter(|exposure| !exposures.contains(exposure)).for_each(exposure::Exposure::log);
        let shutdown = broker.server.stopping.subscribe();
        let connections_max = config.max_connections as usize;
        let server = broker.server.clone();
        let coordinators = broker.services.coordinators.clone();
        let (stop, repair_stop) = (broker.server.stopping.subscribe(), broker.server.stopping.subscribe());
        broker.server.shards()[0].send(Command::Run(Box::new(move || {
            tokio::task::spawn_local(async move {
                if let Err(error) = leat_net::accept(sockets, connection_senders, connections_max, shutdown).await {
                    tracing::error!(%error, "a client listener failed; accepting no connections");
                }
            });
            if server.peers.is_clustered() {
                tokio::task::spawn_local(cluster::repair(server.clone(), repair_stop));
            }
            tokio::task::spawn_local(recovery::deleted_dirs::run(server.clone(), stop.clone()));
            tokio::task::spawn_local(coordinators.end_hanging_transactions());
            tokio::task::spawn_local(monitor::run(server.clone()));
            tokio::task::spawn_local(recovery::strays::run(server.clone(), stop.clone()));
            tokio::task::spawn_local(retention::run(server, stop));
        })));
        broker.threads.push(leat_maintenance::scrub::start(broker.server.clone())?);
        if config.log_cleaner_enable {
            let stop = broker.server.stopping.subscribe();
            broker.threads.push(compaction::start(broker.server.clone(), stop)?);
        }
        broker.threads.extend(leat_tiering::start(
            &broker.server,
            leat_backup::pinned_partitions,
            pipelines::recovery_point_pipeline,
        )?);
        let stop = broker.server.stopping.subscribe();
        broker.threads.push(pipelines::start(&broker.services.pipelines, stop)?);
        if broker.server.peers.is_clustered() {
            let stop = broker.server.stopping.subscribe();
            broker.threads.push(controller::start(&broker.server, broker.is_decommissioned.clone(), stop)?);
        }
        broker.threads.extend(leat_backup::start(&broker.server, pipelines::redact_statements)?);
        broker.threads.push(broker.services.start_views()?);
        broker.threads.push(leat_http::sampler::start(broker.services.clone())?);
        broker.threads.extend(audit_writer::start(&broker.server, broker.server.stopping.subscribe())?);
        broker.threads.push(watchdog::start(
            &broker.server,
            &broker.services.requests,
            broker.server.stopping.subscribe(),
        )?);
        broker.postgres = PostgresServer::start(&broker.server, &broker.services.pipelines)?;
        broker.server.set_serving();
        broker.connectors = Some(Supervisor::start(&broker.services.pipelines));
        broker.mirrors.start();
        let partitions = broker.server.image().partition_count();
        tracing::info!(
            address = %broker.bootstrap(), listeners = ?broker.addresses, http = ?broker.http_addresses(), directory = %broker.server.directory.display(), cluster_id = %broker.server.cluster_id,
            postgres = ?broker.postgres_addresses(), node_id = broker.server.node_id, shards = shard_count, partitions, files_max, same_boot = context.is_same_boot,
            took_ms = started_at.elapsed().as_millis(), "started"
        );
        Ok(broker)
    }

    /// The address of the first listener. If port 0 is configured, this contains the port that the
    /// OS assigned.
    pub fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    /// The `host:port` at which clients reach the first listener.
    pub fn bootstrap(&self) -> String {
        self.bootstrap_at(0)
    }

    /// The `host:port` at which clients reach the listener with this name, if there is one.
    pub fn listener_bootstrap(&self, name: &str) -> Option<String> {
        let index = self.advertised.iter().position(|advertised| advertised.listener.eq_ignore_ascii_case(name))?;
        Some(self.bootstrap_at(index))
    }

    fn bootstrap_at(&self, listener: usize) -> String {
        match self.advertised[listener].configured_endpoint() {
            Some(Endpoint { host, port, .. }) if host.contains(':') => format!("[{host}]:{port}"),
            Some(Endpoint { host, port, .. }) => format!("{host}:{port}"),
            None => self.addresses[listener].to_string(),
        }
    }

    /// The addresses that serve metrics and health over HTTP.
    pub fn http_addresses(&self) -> &[SocketAddr] {
        self.http.as_ref().map_or(&[], |http| &http.addresses)
    }

    /// The addresses that serve SQL over PostgreSQL's protocol (`leat.postgres.listen`).
    pub fn postgres_addresses(&self) -> &[SocketAddr] {
        self.postgres.as_ref().map_or(&[], |postgres| &postgres.addresses)
    }

    pub fn cluster_id(&self) -> &str {
        &self.server.cluster_id
    }

    /// The fatal error, if one has occurred. The caller should then stop the broker.
    pub fn failure(&self) -> Option<String> {
        self.server.failed.borrow().clone()
    }

    /// Whether this broker's decommissioning is complete, so that it has left its cluster. The caller
    /// should then stop it.
    pub fn is_decommissioned(&self) -> bool {
        self.is_decommissioned.load(Ordering::Acquire)
    }

    /// Returns a counter that increases while [`Broker::stop`] hands over leaderships and closes
    /// logs. It distinguishes a long shutdown from one that hangs.
    pub fn stop_progress(&self) -> impl Fn() -> u64 + Send + use<> {
        let (handover_count, checkpoints) = (self.handover_count.clone(), self.server.metrics.checkpoints.clone());
        move || handover_count.load(Ordering::Relaxed) + checkpoints.get()
    }

    /// Completes in-flight requests, syncs and closes every log, and shuts down. Blocks until done.
    pub fn stop(mut self) {
        self.shut_down();
    }

    fn shut_down(&mut self) {
        let Some(data) = self.data_dir.take() else { return };
        let timeout = Duration::from_millis(self.server.config().leat_stop_timeout_ms);
        let started = std::time::Instant::now();
        // First, so that the statements in progress still find their partitions.
        self.postgres.iter().for_each(PostgresServer::close_connections);
        self.connectors.iter().for_each(|connectors| connectors.stop());
        self.mirrors.stop();
        monitor::announce_shutdown(&self.server);
        self.server.peers.announce_shutdown();
        handover::run(&self.server, &self.handover_count);
        // While the gateway still works, so that no transaction stays open.
        self.services.pipelines.writer.stop();
        let handed_over_at = std::time::Instant::now();
        self.server.stopping.send_replace(true);
        while Arc::strong_count(&self.connection_refcount) > 1 && handed_over_at.elapsed() < timeout {
            thread::sleep(Duration::from_millis(1));
        }
        let connections = Arc::strong_count(&self.connection_refcount) - 1;
        if connections > 0 {
            tracing::warn!(
                connections,
                "requests did not complete within leat.stop.timeout.ms; shutting down without them"
            );
        }
        // Before the threads are joined, since one may be waiting for the store.
        if let Some(store) = self.server.store() {
            store.close(STORE_CLOSE_TIMEOUT);
        }
        if let Err(error) = block_on(async {
            for shard in self.server.shards() {
                shard.stop().await;
            }
        }) {
            tracing::error!(%error, "could not stop the shards");
        }
        self.shards_stopped.send_replace(true);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
        drop(self.postgres.take());
        drop(self.journal_threads.take());
        self.server.pool.stop();
        if self.server.peers.is_clustered() && self.server.peers.local.incarnation_tracker.is_saved() {
            incarnations::save(&self.server);
        }
        match data.close() {
            Ok(()) => tracing::info!(took_ms = started.elapsed().as_millis(), "stopped"),
            Err(error) => tracing::warn!(%error, "could not mark the data directory as closed cleanly"),
        }
        // HTTP stays up until here so that it can report the shutdown.
        drop(self.http.take());
    }

    /// Starts one thread per shard. Returns the channels that deliver accepted connections to each
    /// shard.
    fn start_shards(
        &mut self,
        context: &ShardContext,
        count: usize,
    ) -> Result<Vec<mpsc::UnboundedSender<AcceptedConnection>>, Error> {
        let mut connection_senders = Vec::with_capacity(count);
        let mut handles = Vec::with_capacity(count);
        let mut unstarted_shards = Vec::with_capacity(count);
        for id in 0..count {
            let (shard, handle) = Shard::new(id, context.clone())?;
            let (sender, accepted) = mpsc::unbounded_channel();
            handles.push(handle);
            connection_senders.push(sender);
            unstarted_shards.push((id, shard, accepted));
        }
        self.server.set_shards(handles);
        for (id, shard, accepted) in unstarted_shards {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let connections = Connections {
                server: self.server.clone(),
                requests: self.services.requests.clone(),
                coordinators: self.services.coordinators.clone(),
                sessions: self.session_cache(id, count),
                advertised: self.advertised.clone(),
                accepted,
                shutdown: self.server.stopping.subscribe(),
                open_connections: Arc::downgrade(&self.connection_refcount),
            };
            let run = move || {
                let tasks = tokio::task::LocalSet::new();
                tasks.spawn_local(connections.serve());
                tasks.block_on(&runtime, shard.run());
            };
            self.threads.push(thread::Builder::new().name(format!("leat-shard-{id}")).spawn(run)?);
        }
        Ok(connection_senders)
    }

    fn session_cache(&self, shard: usize, count: usize) -> SessionCache {
        let slots = self.server.config().max_incremental_fetch_session_cache_slots;
        let seed = Uuid::new_v4().as_u64_pair().0;
        SessionCache::new(shard, count, slots, seed)
    }

    /// Registers this broker in the metadata if its registration is missing or outdated.
    fn register(&self, config: &Config, peer_address: Option<String>) -> Result<(), Error> {
        if peer_address.is_some() {
            self.advertised.iter().for_each(AdvertisedListener::warn_if_hostname_fallback);
        }
        let listeners = self.advertised.iter().filter_map(|advertised| advertised.endpoint.clone()).collect();
        let rack = config.broker_rack.clone();
        let image = self.server.image();
        let tags = config.with_dynamic([], []).leat_broker_tags;
        let record = BrokerRegistered {
            node_id: self.server.node_id,
            listeners,
            rack,
            tags,
            peer: peer_address.unwrap_or_default(),
            directory_id: self.server.directory_id.as_bytes().to_vec(),
            min_supported_level: SUPPORTED_LEVELS.min_level,
            max_supported_level: SUPPORTED_LEVELS.max_level,
        };
        let registered = image.broker(self.server.node_id);
        if registered.is_some_and(|registered| **registered == leat_metadata::Broker::from(record.clone()))
            && image.level() > 0
        {
            return Ok(());
        }
        let mut records = vec![Kind::BrokerRegistered(record).into()];
        if image.level() == 0 {
            // This is a new cluster. If another broker registers first, its level wins.
            records.push(
                Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level: SUPPORTED_LEVELS.max_level })
                    .into(),
            );
        }
        match self.until_committed(|| self.server.commit_records(records.clone()))?.first() {
            Some(Err(rejection)) => Err(Error::Failed(rejection.to_string())),
            _ => Ok(()),
        }
    }

    /// Starts the peer listener and forwards changes of the live brokers to the shards.
    fn start_peer_listener(&mut self, peer_listener: PeerListener) -> Result<(), Error> {
        let server = self.server.clone();
        let Services { coordinators, pipelines, .. } = &self.services;
        let callbacks =
            crate::peer_requests::callbacks(&server, coordinators, pipelines, self.services.peer_call_handler());
        let Some(thread) = peer_listener.start(server.peers.clone(), callbacks, self.shards_stopped.subscribe())?
        else {
            return Ok(());
        };
        self.threads.push(thread);
        self.server.shards()[0].send(Command::Run(Box::new(move || {
            tokio::task::spawn_local(async move {
                loop {
                    server.peers.alive_changed().await;
                    let alive = server.peers.alive();
                    server.shards().iter().for_each(|shard| shard.send(Command::LiveNodesChanged(alive.clone())));
                }
            });
        })));
        Ok(())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.shut_down();
    }
}

fn shadowed_topics(pipelines: &Arc<pipelines::Pipelines>) -> exposure::ShadowedTopics {
    let pipelines = Arc::downgrade(pipelines);
    Box::new(move || {
        let topics = pipelines.upgrade()?.shadows()?.into_iter().map(|shadow| exposure::ShadowedTopic {
            topic: shadow.topic,
            definition: shadow.name,
            owner: shadow.owner,
            is_in_effect: shadow.is_in_effect,
        });
        Some(topics.collect())
    })
}

/// Blocks on a future on a separate thread, because the caller's thread may be driving a runtime
/// and must not block on another.
pub(crate) fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> std::io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let result = thread::scope(|scope| scope.spawn(move || runtime.block_on(future)).join());
    result.map_err(|_| std::io::Error::other("a thread panicked"))
}
