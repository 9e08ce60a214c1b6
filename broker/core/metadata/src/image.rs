//! The state of the cluster after some record. Cloning is cheap (the maps share structure), so one
//! image is published per applied entry, and readers can hold theirs indefinitely.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use leat_config::Overrides;
use leat_protocol::{Str, Uuid};

use super::acl::Acls;
use super::level::Levels;
use super::partition::Partition;
use super::quota::Quotas;
use super::record::{
    BackupDamage, BrokerModeChanged, Connection, Connector, CredentialSet, Dashboard, Endpoint, Mirror, MirroredTopic,
    ProposalId, RestoreSource, StoreClaimed, TokenSet,
};
use super::savepoint::Savepoint;
use super::schemas::Schemas;
use super::security::Security;
use super::statement::Statement;
use super::topic::Topic;

/// A registered broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    /// Its node id; 0 is legal.
    pub node_id: i32,
    /// The endpoints that clients connect to.
    pub listeners: Vec<Endpoint>,
    /// Its rack.
    pub rack: Option<String>,
    /// The address that other brokers connect to, as `host:port`; empty for a standalone broker.
    pub peer: String,
    /// Its directory id: 16 bytes, or empty.
    pub directory_id: Vec<u8>,
    /// The feature levels that it supports, as it reported at its last start.
    pub levels: Levels,
    /// The `leat.broker.tags` that it was started with.
    pub tags: Vec<String>,
}

impl Broker {
    /// The endpoint of the listener with this name; `None` if the broker has no such listener.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        // The first release of Leat registers a wildcard listener with an empty host; skip it.
        self.listeners.iter().find(|endpoint| endpoint.name == listener && !endpoint.host.is_empty())
    }
}

/// The state of the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Image {
    pub(super) version: u64,
    pub(super) topics: OrdMap<Str, Arc<Topic>>,
    pub(super) topic_names: OrdMap<Uuid, Str>,
    /// The topics that have ever been tiered, including deleted ones that may still have chunks.
    pub(super) tiered_topics: OrdSet<Uuid>,
    /// See [`Image::pending_history`].
    pub(super) pending_histories: OrdMap<(Uuid, i32), u64>,
    pub(super) chunks_scrubbed_ms: OrdMap<(Uuid, i32), u64>,
    /// The topic, partition and nonce of each chunk that is known to be damaged.
    pub(super) damaged_chunks: OrdSet<(Uuid, i32, u64)>,
    pub(super) store_claim: Option<StoreClaimed>,
    pub(super) brokers: OrdMap<i32, Arc<Broker>>,
    pub(super) cluster_configs: Arc<Overrides>,
    pub(super) broker_configs: OrdMap<i32, Arc<Overrides>>,
    pub(super) features: OrdMap<String, u32>,
    pub(super) partition_count: u64,
    pub(super) next_producer_id: i64,
    pub(super) next_replica_id: u64,
    pub(super) statements: OrdMap<String, Arc<Statement>>,
    pub(super) next_statement_number: u64,
    pub(super) savepoints: OrdMap<String, Arc<Savepoint>>,
    pub(super) metadata: Partition,
    pub(super) next_metadata_replica_id: u64,
    pub(super) pinned_voters: Vec<i32>,
    /// Node ids of removed brokers.
    pub(super) removed_brokers: OrdSet<i32>,
    /// The brokers that are not active.
    pub(super) broker_modes: OrdMap<i32, BrokerModeChanged>,
    /// Brokers from which an operator has moved replicas.
    pub(super) vacated_brokers: OrdSet<i32>,
    pub(super) balances_by_default: bool,
    /// The SCRAM credentials of each user, at least one, in the order of `credentials_of`.
    pub(super) credentials: OrdMap<String, Vec<Arc<CredentialSet>>>,
    /// Delegation tokens, by id.
    pub(super) tokens: OrdMap<String, Arc<TokenSet>>,
    pub(super) security: Arc<Security>,
    pub(super) backup_damage: Arc<Vec<BackupDamage>>,
    pub(super) restore_points: OrdSet<String>,
    pub(super) dashboards: OrdMap<String, Arc<Dashboard>>,
    pub(super) connections: OrdMap<String, Arc<Connection>>,
    pub(super) connectors: OrdMap<Uuid, Arc<Connector>>,
    pub(super) mirrors: OrdMap<String, Arc<Mirror>>,
    pub(super) mirrored_topics: OrdMap<Uuid, Arc<MirroredTopic>>,
    pub(super) acls: Acls,
    pub(super) quotas: Quotas,
    pub(super) group_configs: OrdMap<String, Arc<Overrides>>,
    pub(super) schemas: Schemas,
    /// The last record of each broker, by node id.
    pub(super) last_proposals: OrdMap<i32, ProposalId>,
    /// The sources of the topics that are being restored, by topic id.
    pub(super) restore_sources: OrdMap<Uuid, RestoreSource>,
}

impl Default for Image {
    fn default() -> Self {
        Self {
            version: 0,
            topics: OrdMap::new(),
            topic_names: OrdMap::new(),
            tiered_topics: OrdSet::new(),
            pending_histories: OrdMap::new(),
            chunks_scrubbed_ms: OrdMap::new(),
            damaged_chunks: OrdSet::new(),
            store_claim: None,
            brokers: OrdMap::new(),
            cluster_configs: Arc::default(),
            broker_configs: OrdMap::new(),
            features: OrdMap::new(),
            partition_count: 0,
            next_producer_id: 0,
            next_replica_id: 1,
            statements: OrdMap::new(),
            next_statement_number: 1,
            last_proposals: OrdMap::new(),
            savepoints: OrdMap::new(),
            metadata: Partition::default(),
            next_metadata_replica_id: 0,
            pinned_voters: Vec::new(),
            removed_brokers: OrdSet::new(),
            broker_modes: OrdMap::new(),
            vacated_brokers: OrdSet::new(),
            balances_by_default: false,
            credentials: OrdMap::new(),
            tokens: OrdMap::new(),
            security: Arc::default(),
            backup_damage: Arc::default(),
            restore_points: OrdSet::new(),
            dashboards: OrdMap::new(),
            connections: OrdMap::new(),
            connectors: OrdMap::new(),
            mirrors: OrdMap::new(),
            mirrored_topics: OrdMap::new(),
            acls: Acls::default(),
            quotas: Quotas::default(),
            group_configs: OrdMap::new(),
            schemas: Schemas::default(),
            restore_sources: OrdMap::new(),
        }
    }
}

impl Image {
    /// Increases by one with every applied record.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// A topic by name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// A topic by id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topic_names.get(&id).and_then(|name| self.topics.get(name))
    }

    /// Every topic, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// The topics whose names sort at or after `name`.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.range(Str::from(name)..).map(|(_, topic)| topic)
    }

    /// Number of topics.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Number of partitions of all topics.
    pub fn partition_count(&self) -> u64 {
        self.partition_count
    }

    /// Every broker, ordered by node id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    /// A broker by node id.
    pub fn broker(&self, node_id: i32) -> Option<&Arc<Broker>> {
        self.brokers.get(&node_id)
    }

    /// Brokers that were removed from the cluster and no longer have a metadata replica.
    pub fn fully_removed_brokers(&self) -> impl Iterator<Item = i32> {
        self.removed_brokers.iter().copied().filter(|&node_id| self.metadata.replica_on(node_id).is_none())
    }

    /// Whether a broker was removed and no longer has a metadata replica.
    pub fn is_fully_removed(&self, node_id: i32) -> bool {
        self.fully_removed_brokers().any(|removed| removed == node_id)
    }

    /// The cluster-wide dynamic broker configuration, which is the default for all brokers.
    pub fn cluster_configs(&self) -> &Overrides {
        &self.cluster_configs
    }

    /// The dynamic configuration of one broker.
    pub fn broker_configs(&self, node_id: i32) -> Option<&Overrides> {
        self.broker_configs.get(&node_id).map(AsRef::as_ref)
    }

    /// Brokers that have a per-broker dynamic configuration.
    pub fn configured_brokers(&self) -> impl Iterator<Item = i32> {
        self.broker_configs.keys().copied()
    }

    /// A group's configuration overrides.
    pub fn group_configs(&self, group: &str) -> &Overrides {
        static NONE: Overrides = Overrides::new();
        self.group_configs.get(group).map_or(&NONE, AsRef::as_ref)
    }

    /// Groups that have configuration overrides.
    pub fn configured_groups(&self) -> impl Iterator<Item = &String> {
        self.group_configs.keys()
    }

    /// The level of a feature; 0 if it was never set.
    pub fn feature(&self, name: &str) -> u32 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The replicas of the metadata group; empty while they are still the initial voters.
    pub fn metadata(&self) -> &Partition {
        &self.metadata
    }

    /// The next producer id to be allocated.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// The id of the next replica of any topic.
    pub fn next_replica_id(&self) -> u64 {
        self.next_replica_id
    }

    /// Every SQL statement, ordered by the name of the stream, table or pipeline that it defines.
    pub fn statements(&self) -> impl Iterator<Item = &Arc<Statement>> {
        self.statements.values()
    }

    /// The SQL statement that defines the stream, table or pipeline with this name.
    pub fn statement(&self, name: &str) -> Option<&Arc<Statement>> {
        self.statements.get(name)
    }

    /// Every savepoint, ordered by name.
    pub fn savepoints(&self) -> impl Iterator<Item = &Arc<Savepoint>> {
        self.savepoints.values()
    }

    /// A savepoint by name.
    pub fn savepoint(&self, name: &str) -> Option<&Arc<Savepoint>> {
        self.savepoints.get(name)
    }

    /// A savepoint by number.
    pub fn savepoint_by_number(&self, number: u64) -> Option<&Arc<Savepoint>> {
        self.savepoints().find(|savepoint| savepoint.number == number)
    }

    /// The savepoint whose state snapshots are stored in this topic.
    pub fn savepoint_by_topic(&self, topic: Uuid) -> Option<&Arc<Savepoint>> {
        self.savepoints().find(|savepoint| savepoint.state_topic == topic)
    }

    /// Whether this number has been assigned to a statement or a savepoint. Both take their ids
    /// from one counter.
    pub fn is_number_assigned(&self, number: u64) -> bool {
        number < self.next_statement_number
    }

    /// Whether a topic is missing, and is to be created with the pipeline of the view of that name.
    pub fn is_missing_view_topic(&self, topic: &str) -> bool {
        self.statement(topic).is_some_and(|statement| statement.is_virtual_view()) && self.topic(topic).is_none()
    }

    /// The pipeline that writes to a topic.
    pub fn pipeline_writing_to(&self, topic: Uuid) -> Option<&Arc<Statement>> {
        self.statements()
            .find(|statement| statement.topics.as_ref().is_some_and(|topics| topics.outputs().any(|id| id == topic)))
    }

    /// Whether the pipeline with this number was dropped or replaced. It is found fastest if `topic` has its name.
    pub fn has_ended(&self, pipeline: u64, topic: &str) -> bool {
        let mut statements = self.statement(topic).into_iter().chain(self.statements());
        pipeline < self.next_statement_number && statements.all(|statement| statement.number != pipeline)
    }

    /// Whether both images have the same statements. Cheap if neither changed them.
    pub fn has_same_statements(&self, other: &Image) -> bool {
        self.statements.ptr_eq(&other.statements) || self.statements == other.statements
    }
}
