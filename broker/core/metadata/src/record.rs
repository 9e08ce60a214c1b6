//! The records of the metadata log, as prost messages. Their tags are a disk format: a tag is never
//! given a new meaning, and a removed one stays reserved.
//!
//! Tags of [`Kind`]: 1-15 topics, 16-23 configurations and features, 24-31 brokers and ids, 32-39
//! statements, 40-41 ACLs, 42-47 users, 48 quotas, 49 group configurations, 50-55 schemas.

mod access;
mod broker;
mod connector;
mod dashboard;
mod group;
mod mirror;
mod restore;
mod savepoint;
mod schema;
mod security;
mod statement;
mod store;
mod topic;
mod user;

use prost::Message;

pub use self::access::{AclRule, QuotaChanged, QuotaPart};
pub use self::broker::{
    BrokerConfigChanged, BrokerJoined, BrokerMode, BrokerModeChanged, BrokerRegistered, BrokerUnregistered, Endpoint,
    FeatureSet, MetadataReplica, OthersLost, ProducerIdsAllocated, SurvivingReplica, VotersChanged, VotersPinned,
};
pub use self::connector::{
    Connection, ConnectionDropped, Connector, ConnectorChange, ConnectorChanged, ConnectorResumed, ConnectorState,
    HoldOffsets, SealedOptions, SealedSecret,
};
pub use self::dashboard::{Dashboard, DashboardChanged};
pub use self::group::GroupConfigChanged;
pub use self::mirror::{
    Mirror, MirrorChange, MirrorChanged, MirrorState, MirroredPartition, MirroredPartitionUpdate, MirroredTopic,
    MirroredTopicUpdate, SourceEpoch,
};
pub use self::restore::{
    BackupDamage, BackupDamageChanged, RestorePointsChanged, RestoreSource, TopicRestoreCompleted, TopicRestoreStarted,
};
pub use self::savepoint::{OutputSequences, SavepointDropped, SavepointRestored, SavepointSaved, SavepointStarted};
pub use self::schema::{
    SchemaDefinition, SchemaReference, SchemaRegistered, SchemaVersionsDeleted, SubjectSettings, SubjectSettingsChanged,
};
pub use self::security::{AccessControl, AccessControlChanged, SessionRevoked};
pub use self::statement::{
    OutputCleaned, OutputCleanup, PauseCause, PipelinePaused, PipelineTopics, ReasonCode, StatementDropped,
    StatementResolved, StatementStored,
};
pub use self::store::{ChunksScrubbed, HistoryRestored, StoreClaimed};
pub use self::topic::{
    PartitionReassigned, PartitionRecovered, PartitionsAdded, PartitionsPinned, Placement, ReassignmentCompleted,
    TopicConfigChanged, TopicCreated, TopicDeleted, TopicPurged, TopicRole,
};
pub use self::user::{CredentialRemoved, CredentialSet, TokenRemoved, TokenSet};

use super::snapshot::Error;

/// The payload of one `metadata` entry: records that were proposed together. Each is applied or
/// rejected independently, unless they are [atomic](Record::is_atomic).
#[derive(Clone, PartialEq, Message)]
pub struct Batch {
    /// In the order in which they apply.
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<Record>,
}

/// A metadata record: one change to the image.
#[derive(Clone, PartialEq, Message)]
pub struct Record {
    /// What changes; `None` is a kind that this release does not know.
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 16, 17, 24, 25, 26, 27, 28, 29, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 48, 49, 50, 51, 52, 64, 65, 66, 68, 69, 80, 81, 84, 85, 86, 88, 90, 91, 92, 93, 94"
    )]
    pub kind: Option<Kind>,
    /// If set, the record is rejected unless the image matches it. Set from level 4 on.
    #[prost(message, optional, boxed, tag = "100")]
    pub precondition: Option<Box<Precondition>>,
    /// If set, the record is applied at most once. Set from level 5 on.
    #[prost(message, optional, tag = "101")]
    pub proposal: Option<ProposalId>,
    /// Whether all records of its entry are rejected if one is. Set from level 6 on.
    #[prost(bool, tag = "102")]
    pub is_atomic: bool,
}

/// Identifies a record among all that brokers propose.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ProposalId {
    /// The proposer.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// A random number that identifies its process.
    #[prost(fixed64, tag = "2")]
    pub process_id: u64,
    /// Increases with each record of that process.
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
}

/// The parts of the image that a record was planned from, and that operators can change.
#[derive(Clone, PartialEq, Message)]
pub struct Precondition {
    /// The mode of each broker that is not active, by node id.
    #[prost(message, repeated, tag = "1")]
    pub inactive_brokers: Vec<BrokerModeChanged>,
    /// The number of brokers that were ever removed.
    #[prost(uint64, tag = "2")]
    pub removed_broker_count: u64,
    /// For a reassignment: the partition's target replicas.
    #[prost(uint64, repeated, tag = "3")]
    pub replica_ids: Vec<u64>,
    /// For a reassignment: whether another one is in progress.
    #[prost(bool, tag = "4")]
    pub is_reassigning: bool,
    /// For a reassignment: whether the partition is pinned.
    #[prost(bool, tag = "5")]
    pub is_pinned: bool,
    /// For the drop of a statement, from feature level 6: the number that the next one gets.
    #[prost(uint64, tag = "6")]
    pub next_statement_number: u64,
    /// From feature level 6: the statements that it was compiled with.
    #[prost(message, optional, tag = "7")]
    pub statements: Option<StatementVersions>,
}

/// Statements that must not have changed.
#[derive(Clone, PartialEq, Message)]
pub struct StatementVersions {
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<StatementVersion>,
    /// If no statement may be added either, the number that the next one gets.
    #[prost(uint64, optional, tag = "2")]
    pub next_number: Option<u64>,
}

/// Identifies a generation of a statement. Both numbers are 0 if there is none of that name.
#[derive(Clone, PartialEq, Message)]
pub struct StatementVersion {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint64, tag = "2")]
    pub number: u64,
    #[prost(int64, tag = "3")]
    pub created_ms: i64,
}

/// The payload of a metadata record, by record type.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Kind {
    /// A topic is created.
    #[prost(message, tag = "1")]
    TopicCreated(TopicCreated),
    /// Partitions are added to a topic.
    #[prost(message, tag = "2")]
    PartitionsAdded(PartitionsAdded),
    /// A topic is deleted.
    #[prost(message, tag = "3")]
    TopicDeleted(TopicDeleted),
    /// A topic's configuration overrides are altered.
    #[prost(message, tag = "4")]
    TopicConfigChanged(TopicConfigChanged),
    /// A partition should move to other brokers, or a move is cancelled.
    #[prost(message, tag = "5")]
    PartitionReassigned(PartitionReassigned),
    /// A reassignment is complete: the partition's Raft group has exactly its target members.
    #[prost(message, tag = "6")]
    ReassignmentCompleted(ReassignmentCompleted),
    /// A partition that has lost its majority continues with one replica.
    #[prost(message, tag = "7")]
    PartitionRecovered(PartitionRecovered),
    /// Partitions are excluded from balancing, or included again.
    #[prost(message, tag = "8")]
    PartitionsPinned(PartitionsPinned),
    /// The object store has no more chunks of a deleted topic.
    #[prost(message, tag = "9")]
    TopicPurged(TopicPurged),
    /// The cluster claims the object store.
    #[prost(message, tag = "64")]
    StoreClaimed(StoreClaimed),
    /// A recovered partition has its uploaded records again, and accepts producers.
    #[prost(message, tag = "65")]
    HistoryRestored(HistoryRestored),
    /// The scrub of a partition's chunks has advanced.
    #[prost(message, tag = "66")]
    ChunksScrubbed(ChunksScrubbed),
    /// A topic is created, to be filled from a restore point.
    #[prost(message, boxed, tag = "11")]
    TopicRestoreStarted(Box<TopicRestoreStarted>),
    /// A restored topic has all its records, and accepts producers.
    #[prost(message, tag = "12")]
    TopicRestoreCompleted(TopicRestoreCompleted),
    /// The dynamic configuration of one broker or of all is altered.
    #[prost(message, tag = "16")]
    BrokerConfigChanged(BrokerConfigChanged),
    /// A feature has a new level.
    #[prost(message, tag = "17")]
    FeatureSet(FeatureSet),
    /// A broker registers, or has changed its addresses.
    #[prost(message, tag = "24")]
    BrokerRegistered(BrokerRegistered),
    /// Producer ids are allocated to a broker.
    #[prost(message, tag = "25")]
    ProducerIdsAllocated(ProducerIdsAllocated),
    /// A new broker joins the cluster.
    #[prost(message, tag = "26")]
    BrokerJoined(BrokerJoined),
    /// A broker is removed from the cluster.
    #[prost(message, tag = "27")]
    BrokerUnregistered(BrokerUnregistered),
    /// Forced recovery of the cluster: one broker continues after all others are permanently lost.
    #[prost(message, tag = "28")]
    OthersLost(OthersLost),
    /// A broker enters or leaves maintenance, or its decommissioning starts or is cancelled.
    #[prost(message, tag = "29")]
    BrokerModeChanged(BrokerModeChanged),
    /// The metadata gets other voters.
    #[prost(message, tag = "80")]
    VotersChanged(VotersChanged),
    /// An operator chooses the metadata voters, or leaves that to the cluster.
    #[prost(message, tag = "81")]
    VotersPinned(VotersPinned),
    /// A stream, a table or a pipeline is defined.
    #[prost(message, boxed, tag = "32")]
    StatementStored(Box<StatementStored>),
    /// A statement's definition is dropped.
    #[prost(message, tag = "33")]
    StatementDropped(StatementDropped),
    /// A pipeline pauses, or resumes.
    #[prost(message, tag = "34")]
    PipelinePaused(PipelinePaused),
    /// A savepoint of a pipeline is being taken.
    #[prost(message, tag = "35")]
    SavepointStarted(SavepointStarted),
    /// One stage has saved its part of a savepoint.
    #[prost(message, tag = "36")]
    SavepointSaved(SavepointSaved),
    /// One stage has restored its part of a savepoint, and no longer needs it.
    #[prost(message, tag = "37")]
    SavepointRestored(SavepointRestored),
    /// A savepoint is dropped.
    #[prost(message, tag = "38")]
    SavepointDropped(SavepointDropped),
    /// An existing statement gets a resolution.
    #[prost(message, tag = "39")]
    StatementResolved(StatementResolved),
    /// The output of a pipeline has no stale rows any more.
    #[prost(message, tag = "93")]
    OutputCleaned(OutputCleaned),
    /// A user's credential is set.
    #[prost(message, tag = "42")]
    CredentialSet(CredentialSet),
    /// A user's credential is removed.
    #[prost(message, tag = "43")]
    CredentialRemoved(CredentialRemoved),
    /// A delegation token is created, or its expiry changes.
    #[prost(message, tag = "44")]
    TokenSet(TokenSet),
    /// A delegation token is removed.
    #[prost(message, tag = "45")]
    TokenRemoved(TokenRemoved),
    /// A broker has started with other security settings than before.
    #[prost(message, tag = "84")]
    AccessControlChanged(AccessControlChanged),
    /// A value of `leat.bootstrap.user` must not create a user again.
    #[prost(message, tag = "85")]
    BootstrapPasswordUsed(CredentialSet),
    /// A user has logged out of an HTTP session.
    #[prost(message, tag = "86")]
    SessionRevoked(SessionRevoked),
    /// The check of the restore points has a new result.
    #[prost(message, tag = "68")]
    BackupDamageChanged(BackupDamageChanged),
    /// Restore points were completed, or are being deleted.
    #[prost(message, tag = "69")]
    RestorePointsChanged(RestorePointsChanged),
    /// A dashboard is created, replaced or deleted.
    #[prost(message, boxed, tag = "88")]
    DashboardChanged(Box<DashboardChanged>),
    /// A connection is created or altered.
    #[prost(message, tag = "90")]
    ConnectionStored(Connection),
    /// A connection is dropped.
    #[prost(message, tag = "91")]
    ConnectionDropped(ConnectionDropped),
    /// The state of a connector changes.
    #[prost(message, tag = "92")]
    ConnectorChanged(ConnectorChanged),
    /// A mirror or one of its topics changes.
    #[prost(message, boxed, tag = "94")]
    MirrorChanged(Box<MirrorChanged>),
    /// An ACL is added.
    #[prost(message, tag = "40")]
    AclAdded(AclRule),
    /// An ACL is removed.
    #[prost(message, tag = "41")]
    AclRemoved(AclRule),
    /// A quota is set or removed.
    #[prost(message, tag = "48")]
    QuotaChanged(QuotaChanged),
    /// A group's configuration overrides are altered.
    #[prost(message, tag = "49")]
    GroupConfigChanged(GroupConfigChanged),
    /// A version is added to a subject.
    #[prost(message, boxed, tag = "50")]
    SchemaRegistered(Box<SchemaRegistered>),
    /// Versions of a subject are deleted.
    #[prost(message, tag = "51")]
    SchemaVersionsDeleted(SchemaVersionsDeleted),
    /// The configuration and mode of a subject or of the registry are replaced.
    #[prost(message, boxed, tag = "52")]
    SubjectSettingsChanged(Box<SubjectSettingsChanged>),
}

/// A key and its value; no value removes the key.
#[derive(Clone, PartialEq, Message)]
pub struct ConfigEntry {
    /// The key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The value, as a canonical string.
    #[prost(string, optional, tag = "2")]
    pub value: Option<String>,
}

impl Batch {
    /// Encodes the batch as an entry's payload.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// Decodes an entry. An unknown record kind is an error that must stop the replica: skipping
    /// the record would make it diverge from the others.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let batch = <Self as Message>::decode(bytes).map_err(|error| Error::Malformed(error.to_string()))?;
        if batch.records.iter().any(|record| record.kind.is_none()) {
            return Err(Error::UnknownRecord);
        }
        Ok(batch)
    }
}

impl From<Vec<Record>> for Batch {
    fn from(records: Vec<Record>) -> Self {
        Self { records }
    }
}

impl From<Kind> for Record {
    fn from(kind: Kind) -> Self {
        Self { kind: Some(kind), precondition: None, proposal: None, is_atomic: false }
    }
}

impl ConfigEntry {
    /// An entry that sets a key.
    pub fn set(key: &str, value: &str) -> Self {
        Self { key: key.to_owned(), value: Some(value.to_owned()) }
    }

    /// An entry that removes a key.
    pub fn unset(key: &str) -> Self {
        Self { key: key.to_owned(), value: None }
    }
}
