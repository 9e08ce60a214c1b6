//! The peer listener, and cluster discovery through it.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use leat_config::Config;
use leat_metadata::SUPPORTED_LEVELS;
use leat_net::BoundListener;
use leat_protocol::Uuid;
use leat_storage::{BootstrapInfo, Env};
use tokio::sync::watch;

use super::handshake::PeerSecret;
use crate::error::Error;
use crate::listeners::InterBrokerTls;
use crate::peers::{
    self, DiscoveryConfig, Encryption, IncarnationTracker, LocalNode, Membership, PeerCallbacks, Peers,
};

/// The socket that accepts connections from other brokers, if one is configured.
pub struct PeerListener {
    socket: Option<std::net::TcpListener>,
    /// The address that other brokers connect to.
    pub address: Option<String>,
    incarnation: u64,
    encryption: Encryption,
}

impl PeerListener {
    pub(super) fn unbound(config: &Config) -> Result<PeerListener, Error> {
        let encryption = Encryption::new(InterBrokerTls::from_config(config)?);
        Ok(PeerListener { socket: None, address: None, incarnation: Uuid::new_v4().as_u64_pair().0, encryption })
    }

    pub fn bind(config: &Config) -> Result<PeerListener, Error> {
        let unbound = PeerListener::unbound(config)?;
        let Some(listen) = &config.leat_peer_listen else { return Ok(unbound) };
        let bound = BoundListener::bind(listen.bind_host(), listen.port, config.socket_listen_backlog_size)
            .map_err(|source| Error::ListenToPeers { address: listen.to_string(), source })?;
        let mut advertised = config.peer_address().unwrap_or_else(|| listen.clone());
        if advertised.port == 0 {
            advertised.port = bound.address.port();
        }
        Ok(PeerListener { socket: Some(bound.socket), address: Some(advertised.to_string()), ..unbound })
    }

    /// Blocks until the cluster is known, and meanwhile sends what it waits for to `wait_reason`.
    pub fn find_cluster(
        &self,
        env: &Env,
        directory: &Path,
        config: &Config,
        wait_reason: &watch::Sender<String>,
    ) -> Result<Membership, Error> {
        let seeds: Vec<String> = config.leat_cluster.iter().map(ToString::to_string).collect();
        let discovery = DiscoveryConfig {
            node_id: config.node_id,
            incarnation: self.incarnation,
            secret: PeerSecret::of(config),
            encryption: self.encryption.clone(),
            address: self.address.clone().unwrap_or_default(),
            seeds: &seeds,
            wait_reason: wait_reason.clone(),
        };
        peers::find_cluster(env, directory, &discovery, self.socket.as_ref())
    }

    pub fn local_node(
        &self,
        config: &Config,
        cluster_id: &str,
        bootstrap: &BootstrapInfo,
        incarnation_tracker: IncarnationTracker,
    ) -> LocalNode {
        let initial_voters = bootstrap.initial_voters.iter().map(|voter| peers::InitialVoter {
            node_id: voter.node_id,
            replica_id: voter.replica_id,
            address: voter.address.clone(),
        });
        LocalNode {
            initial_voters: initial_voters.collect(),
            incarnation_tracker: Arc::new(incarnation_tracker),
            ..self.identity(config, cluster_id)
        }
    }

    /// This node, without what its data directory knows.
    pub(super) fn identity(&self, config: &Config, cluster_id: &str) -> LocalNode {
        LocalNode {
            node_id: config.node_id,
            address: self.address.clone().unwrap_or_default(),
            seeds: config.leat_cluster.iter().map(ToString::to_string).collect(),
            incarnation: self.incarnation,
            cluster_id: cluster_id.to_owned(),
            initial_voters: Vec::new(),
            secret: PeerSecret::of(config),
            encryption: self.encryption.clone(),
            clustered: self.socket.is_some(),
            supported_levels: SUPPORTED_LEVELS,
            cluster_level: Arc::default(),
            incarnation_tracker: Arc::default(),
            liveness: Arc::default(),
            resolver: Arc::default(),
        }
    }

    /// Starts the peer thread. Returns `None` if there is no socket.
    pub fn start(
        self,
        peers: Arc<Peers>,
        callbacks: PeerCallbacks,
        stop: watch::Receiver<bool>,
    ) -> Result<Option<JoinHandle<()>>, Error> {
        let Some(listener) = self.socket else { return Ok(None) };
        Ok(Some(peers::start(peers, listener, callbacks, stop)?))
    }
}
