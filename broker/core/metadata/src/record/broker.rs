//! Records about brokers, features and producer ids.

use prost::Message;

use super::ConfigEntry;

/// The dynamic configuration of brokers is altered.
#[derive(Clone, PartialEq, Message)]
pub struct BrokerConfigChanged {
    /// The broker's node id; `None` for the cluster-wide default.
    #[prost(int32, optional, tag = "1")]
    pub node_id: Option<i32>,
    /// The keys that are set or removed; others stay.
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<ConfigEntry>,
}

/// A feature has a new level, which every broker of the cluster is known to support.
#[derive(Clone, PartialEq, Message)]
pub struct FeatureSet {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its level; 0 removes it.
    #[prost(uint32, tag = "2")]
    pub level: u32,
}

/// A broker registers, or updates its registration.
#[derive(Clone, PartialEq, Message)]
pub struct BrokerRegistered {
    /// Its node id; 0 is legal.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The endpoints that clients connect to.
    #[prost(message, repeated, tag = "2")]
    pub listeners: Vec<Endpoint>,
    /// Its rack, if it has one.
    #[prost(string, optional, tag = "3")]
    pub rack: Option<String>,
    /// The address that other brokers connect to, as `host:port`; empty for a standalone broker.
    #[prost(string, tag = "4")]
    pub peer: String,
    /// Its directory id: 16 bytes, or empty.
    #[prost(bytes = "vec", tag = "5")]
    pub directory_id: Vec<u8>,
    /// The lowest feature level that it supports.
    #[prost(uint32, tag = "6")]
    pub min_supported_level: u32,
    /// The highest feature level that it supports.
    #[prost(uint32, tag = "7")]
    pub max_supported_level: u32,
    /// The `leat.broker.tags` that it was started with. From feature level 5.
    #[prost(string, repeated, tag = "8")]
    pub tags: Vec<String>,
}

/// A new broker joins the cluster and gets a metadata replica.
#[derive(Clone, PartialEq, Message)]
pub struct BrokerJoined {
    /// Its node id; 0 is legal.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// Its directory id: 16 bytes.
    #[prost(bytes = "vec", tag = "2")]
    pub directory_id: Vec<u8>,
    /// The address that other brokers connect to, as `host:port`.
    #[prost(string, tag = "3")]
    pub peer: String,
    /// The metadata group's initial voters, which its log does not record.
    #[prost(message, repeated, tag = "4")]
    pub initial_voters: Vec<MetadataReplica>,
}

/// A broker and its metadata replica are removed from the cluster. Its node id is never reused.
#[derive(Clone, PartialEq, Message)]
pub struct BrokerUnregistered {
    /// Its node id.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The metadata group's initial voters, which its log does not record.
    #[prost(message, repeated, tag = "2")]
    pub initial_voters: Vec<MetadataReplica>,
}

/// The metadata gets other voters; from level 5. Unlike a reassignment, this also applies while the
/// image does not list the metadata's replicas.
#[derive(Clone, PartialEq, Message)]
pub struct VotersChanged {
    /// Their node ids.
    #[prost(int32, repeated, tag = "1")]
    pub nodes: Vec<i32>,
    /// The metadata group's initial voters, which its log does not record.
    #[prost(message, repeated, tag = "2")]
    pub initial_voters: Vec<MetadataReplica>,
}

/// An operator chooses the metadata voters; from level 5. The metadata leader then changes them.
#[derive(Clone, PartialEq, Message)]
pub struct VotersPinned {
    /// Their node ids in ascending order; empty if the cluster chooses.
    #[prost(int32, repeated, tag = "1")]
    pub nodes: Vec<i32>,
}

/// What an operator has asked of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum BrokerMode {
    /// It leads partitions and gets new replicas.
    Active = 0,
    /// It keeps its replicas, but leads only partitions that no other broker can lead.
    Maintenance = 1,
    /// Its replicas are moved to other brokers, and then it is unregistered.
    Decommissioning = 2,
}

/// A broker enters or leaves maintenance, or its decommissioning starts or is cancelled.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BrokerModeChanged {
    /// Its node id.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The new mode.
    #[prost(enumeration = "BrokerMode", tag = "2")]
    pub mode: i32,
    /// When the change was requested, in epoch milliseconds.
    #[prost(int64, tag = "3")]
    pub since_ms: i64,
    /// For a decommissioning: a partition loses the replica if no other broker can take it.
    #[prost(bool, tag = "4")]
    pub allows_fewer_replicas: bool,
    /// For a decommissioning: the number of replicas that the broker had at the start.
    #[prost(uint64, tag = "5")]
    pub initial_replicas: u64,
    /// The record is rejected if another broker is in maintenance.
    #[prost(bool, tag = "6")]
    pub is_exclusive: bool,
}

/// One broker continues after all others are permanently lost. This record bypasses consensus: it
/// is written while the broker is stopped, as the last entry of its metadata log.
#[derive(Clone, PartialEq, Message)]
pub struct OthersLost {
    /// The surviving broker's node id.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The partitions for which it has a log. All others start empty.
    #[prost(message, repeated, tag = "2")]
    pub surviving_replicas: Vec<SurvivingReplica>,
    /// The metadata group's initial voters, which its log does not record.
    #[prost(message, repeated, tag = "3")]
    pub initial_voters: Vec<MetadataReplica>,
}

/// A partition's log on the surviving broker.
#[derive(Clone, PartialEq, Message)]
pub struct SurvivingReplica {
    /// The topic's id.
    #[prost(bytes = "vec", tag = "1")]
    pub topic_id: Vec<u8>,
    /// The partition.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The replica whose log it is.
    #[prost(uint64, tag = "3")]
    pub replica_id: u64,
}

/// A replica of the metadata group.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct MetadataReplica {
    /// The broker.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The replica's id in the group.
    #[prost(uint64, tag = "2")]
    pub replica_id: u64,
}

/// An address of a broker.
#[derive(Clone, PartialEq, Message)]
pub struct Endpoint {
    /// The listener's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Host name or address.
    #[prost(string, tag = "2")]
    pub host: String,
    /// Port.
    #[prost(uint32, tag = "3")]
    pub port: u32,
}

/// A broker gets producer ids. The image decides which ones when the record is applied.
#[derive(Clone, PartialEq, Message)]
pub struct ProducerIdsAllocated {
    /// The broker.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// The number of ids.
    #[prost(uint32, tag = "2")]
    pub count: u32,
}
