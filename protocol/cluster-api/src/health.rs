//! Health checks.

use serde::{Deserialize, Serialize};

/// The problems of a cluster, as one broker sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct Health {
    /// The broker whose view this is.
    pub node_id: i32,
    /// That broker's clock.
    pub now: i64,
    /// Most severe first; empty if the cluster is healthy.
    pub problems: Vec<Problem>,
}

/// Something that is wrong with a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct Problem {
    pub kind: ProblemKind,
    pub severity: Severity,
    pub summary: String,
    /// The cause and the effect.
    pub detail: String,
    /// When a running broker first noticed the problem. It may be older than that broker's process.
    pub since: i64,
    pub remedy: String,
    /// The `leat` command that fixes the problem or plans its fix, without connection options.
    pub command: Option<String>,
    /// The broker that has the problem, if it is a single broker's.
    pub broker: Option<i32>,
    /// Up to five of the affected topics that the caller can describe.
    pub topics: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemKind {
    NoMetadataLeader,
    OfflinePartitions,
    UnderMinInSyncReplicas,
    FailedReplicas,
    DiskFull,
    FailingDownloads,
    BrokerDown,
    UnderReplicatedPartitions,
    LowDisk,
    StalledMoves,
    StalledDecommission,
    StoppedPipelines,
    FailingUploads,
    FailingBackups,
    BrokerNotResponding,
    RackViolations,
    BrokerInMaintenance,
    Imbalance,
    UpgradeNotFinalized,
    BrokerFenced = 20,
    BrokenLink,
    RackMajority,
    MissingRacks,
    HangingTransactions,
    UnknownTransactionOutcomes,
    UnverifiedReplicas,
    DivergedReplicas,
    ObjectStoreUnavailable,
    WrongObjectStore,
    ObjectStoreNotOwned,
    MissingChunks,
    FailingDeletions,
    PendingChunkDeletion,
    RestoringHistory,
    UnlistedChunks,
    DamagedRestorePoints,
    PausedPipelines,
    StoppedConnectors,
    RetryingConnectors,
    RetainedWal,
    PendingConnectorCleanup,
    PausedConnectors,
    RejectedConnectorRecords,
    WrongClock,
    SlowDisk,
    StoppedMirrors,
    RetryingMirrors,
    #[default]
    /// A value of a later release.
    #[serde(other)]
    Unknown = 19,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Severity {
    /// Clients are affected.
    Critical,
    /// Clients are served, but a further failure may affect them.
    #[default]
    Warning,
    /// Worth knowing; the cluster counts as healthy.
    Notice,
}

/// Whether a broker can stop without making a partition or the metadata unavailable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct RestartCheck {
    pub broker: i32,
    /// There are neither blockers nor outages.
    pub is_safe: bool,
    /// What to wait for.
    pub blockers: Vec<String>,
    /// Outages that no waiting prevents, such as those of partitions with one or two replicas.
    pub outages: Vec<String>,
    /// Circumstances that do not make the restart unsafe, such as another broker's maintenance.
    pub warnings: Vec<String>,
}
