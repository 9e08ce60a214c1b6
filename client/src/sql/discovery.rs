//! Finds a broker's HTTP address through the Kafka protocol. Brokers of every release expose it as
//! the config `leat.http.listen`.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::Sql;
use crate::{Admin, AdminConfig, ConfigResource, Error, ErrorCode, Node};

const LISTEN_KEY: &str = "leat.http.listen";

/// How long to wait for one broker before trying the next, and for its HTTP port.
const BROKER_TIMEOUT: Duration = Duration::from_millis(1_500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Why [`Sql::discover`] found no HTTP address: the reason of the broker that was tried last.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiscoveryError {
    /// The brokers cannot be listed, or a property is invalid.
    #[error(transparent)]
    Client(Error),
    #[error("broker {node_id} does not respond")]
    Timeout { node_id: i32 },
    #[error("broker {node_id} denied DescribeConfigs")]
    Denied { node_id: i32 },
    #[error("broker {node_id} failed to describe its configuration: {error}")]
    Describe { node_id: i32, error: Error },
    #[error("broker {node_id} is not a Leat broker")]
    NotLeat { node_id: i32 },
    #[error("broker {node_id} has no HTTP listener: leat.http.listen is empty")]
    NoListener { node_id: i32 },
    #[error("broker {node_id} listens on an ephemeral port")]
    EphemeralPort { node_id: i32 },
    #[error(
        "broker {node_id} serves HTTP only on loopback ({address}). Run the client on that machine, or set \
         leat.http.listen to a reachable address"
    )]
    Loopback { node_id: i32, address: SocketAddr },
    #[error("broker {node_id} is unreachable at its HTTP address {address}: {error}")]
    Unreachable { node_id: i32, address: String, error: std::io::Error },
}

impl DiscoveryError {
    /// Converts this into the clients' common error type.
    // A `From` impl to or from `Error` would break type inference at `?` in existing programs.
    pub fn into_error(self) -> Error {
        match self {
            DiscoveryError::Client(error) | DiscoveryError::Describe { error, .. } => error,
            DiscoveryError::Timeout { node_id } => {
                Error::Connection { address: node_id.to_string(), reason: "no response to DescribeConfigs".to_owned() }
            }
            DiscoveryError::Unreachable { address, error, .. } => {
                Error::Connection { address, reason: error.to_string() }
            }
            DiscoveryError::Denied { .. } | DiscoveryError::EphemeralPort { .. } => Error::Unsupported(format!(
                "cannot find a broker's HTTP address: {self}. Pass it to Sql::new or Pipelines::connect_to"
            )),
            _ => Error::Unsupported(format!("cannot find a broker's HTTP address: {self}")),
        }
    }
}

impl Sql {
    /// Creates a session for the first broker whose HTTP address is reachable from this machine,
    /// with the TLS and authentication settings of `config`. It needs a permission on some topic,
    /// or DescribeConfigs on the cluster, which brokers up to 0.3.0 require.
    ///
    /// # Errors
    /// No broker has a usable HTTP address.
    pub async fn discover(admin: &Admin, config: &AdminConfig) -> Result<Sql, DiscoveryError> {
        let nodes = admin.describe_cluster().await.map_err(DiscoveryError::Client)?.brokers;
        Ok(Self::discover_among(admin, config, nodes).await?.1)
    }

    /// Tries these brokers in order, and also returns the id of the one that it found.
    pub(crate) async fn discover_among(
        admin: &Admin,
        config: &AdminConfig,
        mut nodes: Vec<Node>,
    ) -> Result<(i32, Sql), DiscoveryError> {
        let no_brokers = "the cluster reports no brokers".to_owned();
        let address = config.common.bootstrap_servers.join(",");
        let mut last_error = DiscoveryError::Client(Error::Connection { address, reason: no_brokers });
        // Brokers that are slow get the full timeout only after all others have failed.
        for node_timeout in [BROKER_TIMEOUT, config.common.request_timeout] {
            for node in std::mem::take(&mut nodes) {
                last_error = match timeout(node_timeout, http_address(admin, &node)).await {
                    // The broker's certificate names its host, not the address on which HTTP listens.
                    Ok(Ok(address)) => {
                        let session = Sql::new(address).secured(config).map_err(DiscoveryError::Client)?;
                        return Ok((node.id, session.server_name(&*node.host)));
                    }
                    Ok(Err(error)) => error,
                    Err(_) => {
                        nodes.push(node.clone());
                        DiscoveryError::Timeout { node_id: node.id }
                    }
                };
            }
        }
        Err(last_error)
    }
}

async fn http_address(admin: &Admin, node: &Node) -> Result<String, DiscoveryError> {
    let node_id = node.id;
    let described = admin.describe_config_key(&[ConfigResource::broker(node.id)], Some(LISTEN_KEY)).await;
    let described = described.and_then(|mut described| described.pop().unwrap_or(Ok(Vec::new())));
    let entries = described.map_err(|error| match error.code() {
        Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => DiscoveryError::Denied { node_id },
        _ => DiscoveryError::Describe { node_id, error },
    })?;
    let listen = entries.into_iter().find(|entry| &*entry.name == LISTEN_KEY);
    let listen =
        listen.ok_or(DiscoveryError::NotLeat { node_id })?.value.map_or_else(String::new, |value| value.to_string());
    let mut reason = DiscoveryError::NoListener { node_id };
    for address in listen.split(',').filter_map(|address| address.trim().parse::<SocketAddr>().ok()) {
        if address.port() == 0 {
            reason = DiscoveryError::EphemeralPort { node_id };
            continue;
        }
        if address.ip().is_loopback() && !is_local(node).await {
            reason = DiscoveryError::Loopback { node_id, address };
            continue;
        }
        let address = match address.ip().is_unspecified() {
            true if node.host.contains(':') => format!("[{}]:{}", node.host, address.port()),
            true => format!("{}:{}", node.host, address.port()),
            false => address.to_string(),
        };
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await;
        match connected.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into())) {
            Ok(_) => return Ok(address),
            Err(error) => reason = DiscoveryError::Unreachable { node_id, address, error },
        }
    }
    Err(reason)
}

/// Whether a broker runs on this machine: one of its addresses can be bound here.
async fn is_local(node: &Node) -> bool {
    let port = u16::try_from(node.port).unwrap_or(0);
    let resolved = lookup_host((&*node.host, port)).await;
    resolved.is_ok_and(|mut addresses| addresses.any(|address| UdpSocket::bind((address.ip(), 0)).is_ok()))
}
