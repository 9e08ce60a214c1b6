//! The input of handlers that describe the cluster: the committed state (image, configuration) and
//! the observed one (brokers' addresses, leaders, sizes). The caller gathers the observed state;
//! nothing here queries other threads.

#[doc(hidden)]
pub mod fixture;
mod observed;

use std::net::SocketAddr;

use leat_protocol::messages::describe_producers::ProducerState;
use leat_protocol::{ErrorCode, Str, Uuid};

use leat_config::Config;
use leat_metadata::record::Endpoint;
use leat_metadata::{Broker, Image, Topic};

use crate::gateway;

pub use self::observed::{Producers, Viewer};

/// The `authorized_operations` bits of every operation on a topic. An authorizer narrows them.
pub const TOPIC_OPERATIONS: i32 = 3576;

/// The `authorized_operations` bits of every operation on the cluster.
pub const CLUSTER_OPERATIONS: i32 = 8096;

/// A view of the cluster for one request on one connection.
#[derive(Clone, Copy)]
pub struct ClusterView<'a> {
    /// The committed state.
    pub image: &'a Image,
    /// This broker's effective configuration, including dynamic values.
    pub config: &'a Config,
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// This broker's id.
    pub node_id: i32,
    /// The leader of the metadata group; -1 while there is none.
    pub controller_id: i32,
    /// The name of the listener that received the request.
    pub listener: &'a str,
    /// The brokers, sorted by id, each with its address on that listener.
    pub nodes: &'a [Node],
    /// The observed state of partitions.
    pub partitions: &'a dyn PartitionInfo,
}

impl ClusterView<'_> {
    /// The leader of a partition, as seen by this connection's client. A broker without the
    /// client's listener counts as offline.
    pub fn leadership(&self, topic: &Topic, partition: i32) -> Leadership {
        let mut leadership = self.partitions.leadership(topic, partition);
        if self.nodes.len() < self.image.brokers().count() {
            let is_listed = |node: i32| self.nodes.binary_search_by_key(&node, |broker| broker.id).is_ok();
            let replicas =
                topic.partition(partition).map(|placement| placement.nodes()).unwrap_or_default().into_iter();
            leadership.offline =
                replicas.filter(|&node| leadership.offline.contains(&node) || !is_listed(node)).collect();
            if leadership.error == ErrorCode::NONE && !is_listed(leadership.leader_id) {
                (leadership.error, leadership.leader_id) = (ErrorCode::LISTENER_NOT_FOUND, -1);
            }
        }
        leadership
    }
}

impl std::fmt::Debug for ClusterView<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterView")
            .field("version", &self.image.version())
            .field("nodes", &self.nodes)
            .finish_non_exhaustive()
    }
}

/// A broker's address as advertised to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Broker id.
    pub id: i32,
    /// Host name or address.
    pub host: Str,
    /// Port.
    pub port: i32,
    /// Rack, if configured.
    pub rack: Option<Str>,
}

impl Node {
    /// A broker with its address on `listener`; `None` if it has no such listener.
    pub fn on_listener(broker: &Broker, listener: &str) -> Option<Node> {
        let (host, port) = if listener == gateway::LISTENER {
            (gateway::HOST.to_owned(), broker.node_id)
        } else {
            let Endpoint { host, port, .. } = broker.endpoint(listener)?.clone();
            (host, i32::try_from(port).unwrap_or(0))
        };
        Some(Node { id: broker.node_id, host: host.into(), port, rack: broker.rack.clone().map(Str::from) })
    }

    /// A broker with the address that a client used to connect to it.
    pub fn at_address(broker: &Broker, address: SocketAddr) -> Node {
        let host = address.ip().to_canonical().to_string().into();
        Node { id: broker.node_id, host, port: address.port().into(), rack: broker.rack.clone().map(Str::from) }
    }
}

/// The observed state of partitions. A partition that was never written to has a leader and an
/// empty log.
pub trait PartitionInfo {
    /// The leader of a partition, and its in-sync and offline replicas.
    fn leadership(&self, topic: &Topic, partition: i32) -> Leadership;

    /// The size of this broker's replica of a partition; `None` if it has none.
    fn log_size(&self, topic: &Topic, partition: i32) -> Option<LogSize>;

    /// This broker's data directory.
    fn log_dir(&self) -> LogDir;

    /// The idempotent producers in the partition leader's producer state. Fails with a
    /// partition-level error such as NOT_LEADER_OR_FOLLOWER or KAFKA_STORAGE_ERROR.
    fn producers(&self, topic_id: Uuid, partition: i32) -> Result<Vec<ProducerState>, ErrorCode>;
}

/// The leader of a partition in the highest known term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// NONE, LEADER_NOT_AVAILABLE if no leader is known, so that clients retry, or
    /// LISTENER_NOT_FOUND if the client can't reach it.
    pub error: ErrorCode,
    /// The leader's node id, or -1.
    pub leader_id: i32,
    /// The leader epoch, which is the Raft term. Without a leader, the last leader's epoch, or -1.
    pub leader_epoch: i32,
    /// The in-sync replicas, including the leader. Without a leader, the live members of the last
    /// leader's in-sync set.
    pub isr: Vec<i32>,
    /// Replicas whose broker is down or whose disk has failed.
    pub offline: Vec<i32>,
}

/// The size of a replica on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSize {
    /// Total size of its segments in bytes.
    pub bytes: i64,
    /// How far its end offset lags the high watermark; never negative.
    pub offset_lag: i64,
}

/// A data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// Its absolute path.
    pub path: Str,
    /// Size of its volume; -1 if unknown.
    pub total_bytes: i64,
    /// Free bytes of its volume; -1 if unknown.
    pub usable_bytes: i64,
    /// NONE, or KAFKA_STORAGE_ERROR if the directory can't be used.
    pub error: ErrorCode,
}
