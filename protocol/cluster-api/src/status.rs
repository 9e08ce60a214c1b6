//! The state of a cluster, and the progress of its changes.

use serde::{Deserialize, Serialize};

/// A cluster as one broker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct ClusterStatus {
    pub cluster_id: String,
    /// The broker whose view this is.
    pub node_id: i32,
    /// The leader of the metadata; null if there is none.
    pub controller: Option<i32>,
    pub feature_level: u32,
    /// The highest feature level that all brokers support.
    pub feature_level_max: u32,
    pub brokers: Vec<BrokerStatus>,
    pub balancer: BalancerStatus,
    /// Up to 1,000 of the moves in progress, of topics that the caller can describe.
    pub moves: Vec<MoveProgress>,
    /// The number of all moves in progress that the request selects.
    pub move_count: u64,
    /// The bytes that those moves still have to copy.
    pub remaining_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct BrokerStatus {
    pub id: i32,
    /// The `host:port` of each client listener.
    pub addresses: Vec<String>,
    pub rack: Option<String>,
    pub alive: bool,
    pub mode: BrokerMode,
    /// When it entered its mode; null if it is active.
    pub mode_since: Option<i64>,
    pub quorum_role: QuorumRole,
    /// The number of partitions that it leads.
    pub leaders: u64,
    /// Of those, the partitions that have other replicas, and so could be led elsewhere.
    pub transferable_leaders: u64,
    pub replicas: u64,
    /// While it is decommissioned: the number of replicas that it had at the start.
    pub initial_replicas: Option<u64>,
    /// The size of its replicas. Null if it has not responded, as are the following fields.
    pub bytes: Option<u64>,
    pub disk: Option<Disk>,
    pub version: Option<String>,
    pub started_at: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum BrokerMode {
    #[default]
    Active,
    /// It keeps its replicas, but leads only partitions that no other broker can lead.
    Maintenance,
    /// Its replicas are moved to other brokers, and then it is unregistered.
    Decommissioning,
    /// A value of a later release.
    #[serde(other)]
    Unknown,
}

/// The role of a broker's replica of the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum QuorumRole {
    Leader,
    Voter,
    #[default]
    Observer,
}

/// The volume of a broker's data directory.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct Disk {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

/// A partition whose replicas are changing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct MoveProgress {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The bytes that the new replicas have, of `total_bytes`.
    pub copied_bytes: u64,
    pub total_bytes: u64,
    /// No replica that has the whole log has reported, so `total_bytes` is only a lower bound.
    pub is_total_unknown: bool,
    /// The move was cancelled, and its new replicas are being removed.
    pub cancelled: bool,
    /// Why it makes no progress, if that is known.
    pub blocked_by: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct BalancerStatus {
    pub state: BalancerState,
    /// Why it is in that state.
    pub detail: String,
    /// The number of partitions that it does not move, because an operator placed them.
    pub pinned_partitions: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum BalancerState {
    #[default]
    Off,
    /// It waits, for example for a broker that is down.
    Waiting,
    Balancing,
    /// No move would improve the balance.
    Balanced,
    /// A value of a later release.
    #[serde(other)]
    Unknown,
}
