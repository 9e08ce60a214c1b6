//! Image serialization. The framing is that of Leat's small files (docs/internals/disk.md): `LEATIMAG`,
//! version u16, 0 u16, length u32, CRC-32 u32 over the first 16 bytes and the body. The body is one
//! prost message with everything in sorted order, so that equal images encode to equal bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_config::Overrides;
use leat_protocol::{Str, Uuid};
use prost::Message;

use super::acl::{Acl, Acls};
use super::image::{Broker, Image};
use super::level::Levels;
use super::partition::{Partition, Reassignment, Recovery, Replica};
use super::record::{
    AclRule, BackupDamage, BrokerModeChanged, BrokerRegistered, ConfigEntry, Connection, Connector, CredentialSet,
    Dashboard, FeatureSet, GroupConfigChanged, Mirror, MirroredTopic, PauseCause, ProposalId, QuotaChanged,
    RestoreSource, SavepointRestored, SavepointSaved, StatementStored, StoreClaimed, TokenSet, TopicRole,
};
use super::savepoint::{Savepoint, SavepointPart};
use super::schemas::{Schemas, SchemasBody};
use super::security::Security;
use super::statement::{Statement, StatementText};
use super::tiered::PartitionValue;
use super::topic::Topic;

/// The version of the body. A body with a higher one is rejected.
const VERSION: u16 = 1;
const MAGIC: &[u8; 8] = b"LEATIMAG";
const HEADER_LEN: usize = 20;

/// Why metadata cannot be decoded.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    /// The bytes are corrupt.
    #[error("metadata is corrupt: {0}")]
    Malformed(String),
    /// The log has a record that only a newer release knows.
    #[error(
        "the metadata log has a record that this release does not know; run the release that wrote it, or a newer one"
    )]
    UnknownRecord,
    /// The snapshot was written by a newer release.
    #[error(
        "the metadata snapshot has format {found}, this release reads up to {max_supported}; run the release that wrote it, or a newer one"
    )]
    NewerFormat {
        /// The snapshot's format.
        found: u16,
        /// The newest format that this release reads.
        max_supported: u16,
    },
}

#[derive(Clone, PartialEq, Message)]
struct Body {
    #[prost(uint64, tag = "1")]
    version: u64,
    #[prost(int64, tag = "2")]
    next_producer_id: i64,
    #[prost(uint64, tag = "3")]
    next_replica_id: u64,
    #[prost(message, repeated, tag = "4")]
    topics: Vec<TopicBody>,
    #[prost(message, repeated, tag = "5")]
    brokers: Vec<BrokerRegistered>,
    #[prost(message, repeated, tag = "6")]
    cluster_configs: Vec<ConfigEntry>,
    #[prost(message, repeated, tag = "7")]
    broker_configs: Vec<BrokerConfigs>,
    #[prost(message, repeated, tag = "8")]
    features: Vec<FeatureSet>,
    /// Set once the metadata's replicas differ from its initial voters.
    #[prost(message, optional, tag = "9")]
    metadata: Option<PartitionBody>,
    #[prost(uint64, tag = "10")]
    next_metadata_replica_id: u64,
    #[prost(int32, repeated, tag = "80")]
    pinned_voters: Vec<i32>,
    #[prost(message, repeated, tag = "11")]
    statements: Vec<StatementBody>,
    /// How many statement numbers have been assigned.
    #[prost(uint64, tag = "12")]
    last_statement_number: u64,
    /// Node ids of removed brokers.
    #[prost(int32, repeated, tag = "13")]
    removed_brokers: Vec<i32>,
    #[prost(message, repeated, tag = "14")]
    savepoints: Vec<SavepointBody>,
    #[prost(message, repeated, tag = "22")]
    credentials: Vec<CredentialSet>,
    #[prost(message, repeated, tag = "20")]
    acls: Vec<AclRule>,
    #[prost(message, repeated, tag = "21")]
    quotas: Vec<QuotaChanged>,
    #[prost(message, repeated, tag = "23")]
    group_configs: Vec<GroupConfigChanged>,
    #[prost(message, repeated, tag = "24")]
    tokens: Vec<TokenSet>,
    #[prost(message, optional, tag = "84")]
    security: Option<Security>,
    #[prost(message, repeated, tag = "68")]
    backup_damage: Vec<BackupDamage>,
    #[prost(string, repeated, tag = "69")]
    restore_points: Vec<String>,
    #[prost(message, optional, tag = "25")]
    schemas: Option<SchemasBody>,
    #[prost(message, repeated, tag = "98")]
    last_proposals: Vec<ProposalId>,
    #[prost(message, repeated, tag = "26")]
    broker_modes: Vec<BrokerModeChanged>,
    #[prost(int32, repeated, tag = "27")]
    vacated_brokers: Vec<i32>,
    #[prost(bool, tag = "28")]
    balances_by_default: bool,
    #[prost(bytes = "vec", repeated, tag = "29")]
    tiered_topics: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "64")]
    store_claim: Option<StoreClaimed>,
    #[prost(message, repeated, tag = "65")]
    pending_histories: Vec<PartitionValue>,
    #[prost(message, repeated, tag = "66")]
    chunks_scrubbed_ms: Vec<PartitionValue>,
    #[prost(message, repeated, tag = "67")]
    damaged_chunks: Vec<PartitionValue>,
    #[prost(message, repeated, tag = "30")]
    topic_restores: Vec<TopicRestoreBody>,
    #[prost(btree_map = "string, message", tag = "88")]
    dashboards: BTreeMap<String, Dashboard>,
    #[prost(message, repeated, tag = "90")]
    connections: Vec<Connection>,
    #[prost(message, repeated, tag = "92")]
    connectors: Vec<Connector>,
    #[prost(message, repeated, tag = "94")]
    mirrors: Vec<Mirror>,
    #[prost(message, repeated, tag = "95")]
    mirrored_topics: Vec<MirroredTopic>,
}

#[derive(Clone, PartialEq, Message)]
struct TopicRestoreBody {
    #[prost(bytes = "vec", tag = "1")]
    topic_id: Vec<u8>,
    #[prost(message, required, tag = "2")]
    source: RestoreSource,
}

#[derive(Clone, PartialEq, Message)]
struct SavepointBody {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(int64, tag = "3")]
    created_ms: i64,
    #[prost(message, optional, tag = "4")]
    pipeline: Option<StatementBody>,
    #[prost(bytes = "vec", tag = "5")]
    state_topic: Vec<u8>,
    #[prost(uint32, tag = "6")]
    part_count: u32,
    #[prost(message, repeated, tag = "7")]
    parts: Vec<SavepointSaved>,
    #[prost(message, repeated, tag = "8")]
    pending_restores: Vec<SavepointRestored>,
    #[prost(int32, optional, tag = "9")]
    coordinator: Option<i32>,
}

#[derive(Clone, PartialEq, Message)]
struct StatementBody {
    #[prost(message, optional, tag = "1")]
    stored: Option<StatementStored>,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(bool, tag = "3")]
    paused: bool,
    #[prost(message, repeated, tag = "4")]
    previous_generations: Vec<TextBody>,
    /// Absent if it equals the number.
    #[prost(uint64, optional, tag = "20")]
    compile_order: Option<u64>,
    #[prost(string, optional, tag = "10")]
    pause_reason: Option<String>,
    #[prost(uint64, tag = "11")]
    restarts: u64,
    #[prost(bool, tag = "12")]
    is_hold_revoked: bool,
    #[prost(message, optional, tag = "13")]
    pause_cause: Option<PauseCause>,
}

#[derive(Clone, PartialEq, Message)]
struct TextBody {
    #[prost(string, tag = "1")]
    text: String,
    #[prost(message, repeated, tag = "2")]
    settings: Vec<ConfigEntry>,
    #[prost(bytes = "vec", tag = "3")]
    plan: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct TopicBody {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "vec", tag = "2")]
    id: Vec<u8>,
    #[prost(message, repeated, tag = "3")]
    partitions: Vec<PartitionBody>,
    #[prost(message, repeated, tag = "4")]
    configs: Vec<ConfigEntry>,
    #[prost(enumeration = "TopicRole", tag = "5")]
    role: i32,
    #[prost(string, optional, tag = "6")]
    created_by: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct PartitionBody {
    /// The node id of each replica; parallel to `replica_ids`.
    #[prost(int32, repeated, tag = "1")]
    nodes: Vec<i32>,
    #[prost(uint64, repeated, tag = "2")]
    replica_ids: Vec<u64>,
    /// Empty if the initial voters are the current replicas.
    #[prost(message, repeated, tag = "3")]
    initial_voters: Vec<ReplicaBody>,
    #[prost(message, optional, tag = "4")]
    reassignment: Option<ReassignmentBody>,
    #[prost(uint64, tag = "5")]
    committed_index: u64,
    #[prost(uint64, tag = "6")]
    committed_term: u64,
    /// Only the metadata group has observers.
    #[prost(message, repeated, tag = "7")]
    observers: Vec<ReplicaBody>,
    #[prost(message, optional, boxed, tag = "8")]
    recovery: Option<Box<Recovery>>,
    #[prost(bool, tag = "9")]
    is_pinned: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct ReplicaBody {
    #[prost(int32, tag = "1")]
    node_id: i32,
    #[prost(uint64, tag = "2")]
    id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ReassignmentBody {
    #[prost(message, repeated, tag = "1")]
    original: Vec<ReplicaBody>,
    #[prost(message, repeated, tag = "2")]
    leaving: Vec<ReplicaBody>,
    #[prost(bool, tag = "3")]
    was_pinned: bool,
}

#[derive(Clone, PartialEq, Message)]
struct BrokerConfigs {
    #[prost(int32, tag = "1")]
    node_id: i32,
    #[prost(message, repeated, tag = "2")]
    configs: Vec<ConfigEntry>,
}

impl Image {
    /// The image as a framed snapshot.
    pub fn to_snapshot(&self) -> Vec<u8> {
        let body = Body {
            version: self.version,
            next_producer_id: self.next_producer_id,
            next_replica_id: self.next_replica_id,
            topics: self.topics().map(|topic| topic_body(topic)).collect(),
            brokers: self.brokers().map(|broker| Broker::clone(broker).into()).collect(),
            cluster_configs: entries(&self.cluster_configs),
            broker_configs: self
                .broker_configs
                .iter()
                .map(|(node_id, configs)| BrokerConfigs { node_id: *node_id, configs: entries(configs) })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, level)| FeatureSet { name: name.clone(), level: *level })
                .collect(),
            metadata: (!self.metadata.replicas.is_empty()).then(|| partition_body(&self.metadata)),
            next_metadata_replica_id: self.next_metadata_replica_id,
            pinned_voters: self.pinned_voters.clone(),
            statements: self.statements().map(|statement| statement_body(statement)).collect(),
            last_statement_number: self.next_statement_number - 1,
            removed_brokers: self.removed_brokers.iter().copied().collect(),
            savepoints: self.savepoints().map(|savepoint| savepoint_body(savepoint)).collect(),
            credentials: self.credentials().map(|credential| CredentialSet::clone(credential)).collect(),
            acls: self.acls.iter().map(|acl| AclRule::from(&**acl)).collect(),
            dashboards: self.dashboards().map(|(id, it)| (id.clone(), Dashboard::clone(it))).collect(),
            connections: self.connections().map(|it| Connection::clone(it)).collect(),
            connectors: self.connectors().map(|it| Connector::clone(it)).collect(),
            mirrors: self.mirrors().map(|it| Mirror::clone(it)).collect(),
            mirrored_topics: self.mirrored_topics.values().map(|it| MirroredTopic::clone(it)).collect(),
            quotas: self.quotas.to_records(),
            group_configs: self
                .group_configs
                .iter()
                .map(|(group, configs)| GroupConfigChanged { group: group.clone(), changes: entries(configs) })
                .collect(),
            security: Some(Security::clone(&self.security)).filter(|it| *it != Security::default()),
            backup_damage: self.backup_damage.to_vec(),
            restore_points: self.restore_points.iter().cloned().collect(),
            tokens: self.tokens().map(|token| TokenSet::clone(token)).collect(),
            last_proposals: self.last_proposals.values().copied().collect(),
            schemas: self.schemas.to_body(),
            topic_restores: (self.restore_sources.iter())
                .map(|(id, source)| TopicRestoreBody { topic_id: id.as_bytes().to_vec(), source: source.clone() })
                .collect(),
            broker_modes: self.inactive_brokers().copied().collect(),
            vacated_brokers: self.vacated_brokers.iter().copied().collect(),
            balances_by_default: self.balances_by_default,
            store_claim: self.store_claim.clone(),
            pending_histories: PartitionValue::from_map(&self.pending_histories),
            chunks_scrubbed_ms: PartitionValue::from_map(&self.chunks_scrubbed_ms),
            damaged_chunks: PartitionValue::from_set(&self.damaged_chunks),
            tiered_topics: self.tiered_topics.iter().map(|id| id.as_bytes().to_vec()).collect(),
        }
        .encode_to_vec();
        let mut framed = Vec::with_capacity(HEADER_LEN + body.len());
        framed.extend_from_slice(MAGIC);
        framed.extend_from_slice(&VERSION.to_be_bytes());
        framed.extend_from_slice(&[0, 0]);
        framed.extend_from_slice(&(body.len() as u32).to_be_bytes());
        framed.extend_from_slice(&checksum(&framed, &body).to_be_bytes());
        framed.extend_from_slice(&body);
        framed
    }

    /// Reads a framed snapshot.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Self, Error> {
        let body = Body::decode(unframe(bytes)?).map_err(|error| Error::Malformed(error.to_string()))?;
        let mut image = Self {
            version: body.version,
            store_claim: body.store_claim.clone(),
            last_proposals: body.last_proposals.iter().map(|id| (id.node_id, *id)).collect(),
            next_producer_id: body.next_producer_id,
            next_replica_id: body.next_replica_id,
            cluster_configs: Arc::new(overrides(body.cluster_configs)),
            metadata: body.metadata.map(partition_from_body).unwrap_or_default(),
            next_metadata_replica_id: body.next_metadata_replica_id,
            pinned_voters: body.pinned_voters,
            removed_brokers: body.removed_brokers.into_iter().collect(),
            broker_modes: body.broker_modes.into_iter().map(|change| (change.node_id, change)).collect(),
            vacated_brokers: body.vacated_brokers.into_iter().collect(),
            balances_by_default: body.balances_by_default,
            schemas: body.schemas.map(Schemas::from_body).unwrap_or_default(),
            ..Self::default()
        };
        for topic in body.topics {
            let topic = topic_from_body(topic)?;
            image.partition_count += topic.partitions.len() as u64;
            image.topic_names.insert(topic.id, topic.name.clone());
            image.topics.insert(topic.name.clone(), Arc::new(topic));
        }
        let malformed = || Error::Malformed("the id of a tiered topic".to_owned());
        image.pending_histories = PartitionValue::to_map(&body.pending_histories).ok_or_else(malformed)?;
        image.chunks_scrubbed_ms = PartitionValue::to_map(&body.chunks_scrubbed_ms).ok_or_else(malformed)?;
        image.damaged_chunks = PartitionValue::to_set(&body.damaged_chunks).ok_or_else(malformed)?;
        for id in &body.tiered_topics {
            let id = Uuid::from_slice(id).map_err(|_| malformed())?;
            image.tiered_topics.insert(id);
        }
        image.brokers =
            body.brokers.into_iter().map(|broker| (broker.node_id, Arc::new(Broker::from(broker)))).collect();
        for BrokerConfigs { node_id, configs } in body.broker_configs {
            image.broker_configs.insert(node_id, Arc::new(overrides(configs)));
        }
        image.next_statement_number = body.last_statement_number.saturating_add(1);
        for statement in &body.statements {
            let statement = statement_from_body(statement)?;
            image.statements.insert(statement.name.clone(), Arc::new(statement));
        }
        for savepoint in &body.savepoints {
            let savepoint = savepoint_from_body(savepoint)?;
            image.savepoints.insert(savepoint.name.clone(), Arc::new(savepoint));
        }
        for credential in &body.credentials {
            image.set_credential(credential);
        }
        for TopicRestoreBody { topic_id, source } in body.topic_restores {
            let id = Uuid::from_slice(&topic_id).map_err(|_| Error::Malformed("a topic restore".to_owned()))?;
            image.restore_sources.insert(id, source);
        }
        for (id, dashboard) in body.dashboards {
            image.dashboards.insert(id, Arc::new(dashboard));
        }
        image.connections = body.connections.into_iter().map(|it| (it.name.clone(), Arc::new(it))).collect();
        image.connectors = body.connectors.into_iter().map(|it| (it.id(), Arc::new(it))).collect();
        image.mirrors = body.mirrors.into_iter().map(|it| (it.name.clone(), Arc::new(it))).collect();
        for topic in body.mirrored_topics {
            let id = Uuid::from_slice(&topic.topic_id).map_err(|_| Error::Malformed("a mirrored topic".to_owned()))?;
            image.mirrored_topics.insert(id, Arc::new(topic));
        }
        image.backup_damage = Arc::new(body.backup_damage);
        image.restore_points = body.restore_points.into_iter().collect();
        image.security = Arc::new(body.security.unwrap_or_default());
        for token in &body.tokens {
            image.set_token(token);
        }
        let acls = body.acls.iter().map(Acl::from_record).collect::<Option<Acls>>();
        image.acls = acls.ok_or_else(|| Error::Malformed("an ACL".to_owned()))?;
        for quota in &body.quotas {
            image.change_quota(quota).map_err(|_| Error::Malformed("a quota".to_owned()))?;
        }
        for record in &body.group_configs {
            image.change_group_config(record);
        }
        image.features = body.features.into_iter().map(|feature| (feature.name, feature.level)).collect();
        Ok(image)
    }
}

fn unframe(bytes: &[u8]) -> Result<&[u8], Error> {
    let malformed = |what: &str| Error::Malformed(what.to_owned());
    let (head, body) =
        bytes.split_at_checked(HEADER_LEN).ok_or_else(|| malformed("the snapshot ends within its header"))?;
    if !head.starts_with(MAGIC) {
        return Err(malformed("the snapshot does not begin with LEATIMAG"));
    }
    let version = u16::from_be_bytes([head[8], head[9]]);
    if version > VERSION {
        return Err(Error::NewerFormat { found: version, max_supported: VERSION });
    }
    let length = u32::from_be_bytes([head[12], head[13], head[14], head[15]]);
    if usize::try_from(length) != Ok(body.len()) {
        return Err(Error::Malformed(format!(
            "the snapshot's length is {length}, {} bytes follow its header",
            body.len()
        )));
    }
    if checksum(&head[..16], body) != u32::from_be_bytes([head[16], head[17], head[18], head[19]]) {
        return Err(malformed("the snapshot's CRC-32 does not match"));
    }
    Ok(body)
}

fn checksum(head: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(head);
    hasher.update(body);
    hasher.finalize()
}

fn topic_body(topic: &Topic) -> TopicBody {
    TopicBody {
        name: topic.name.to_string(),
        id: topic.id.as_bytes().to_vec(),
        partitions: topic.partitions.iter().map(partition_body).collect(),
        configs: entries(&topic.configs),
        role: topic.role as i32,
        created_by: topic.created_by.clone(),
    }
}

fn topic_from_body(body: TopicBody) -> Result<Topic, Error> {
    let id = Uuid::from_slice(&body.id)
        .map_err(|_| Error::Malformed(format!("the id of topic {} is not 16 bytes", body.name)))?;
    let role = body.role();
    let partitions = body.partitions.into_iter().map(|partition| {
        if partition.nodes.len() != partition.replica_ids.len() {
            return Err(Error::Malformed(format!("topic {} has nodes without replica ids", body.name)));
        }
        Ok(partition_from_body(partition))
    });
    let partitions = partitions.collect::<Result<_, _>>()?;
    let configs = overrides(body.configs);
    Ok(Topic { name: Str::from(body.name), id, partitions, configs, role, created_by: body.created_by })
}

fn partition_body(partition: &Partition) -> PartitionBody {
    let bodies =
        |replicas: &[Replica]| replicas.iter().map(|&Replica { id, node_id }| ReplicaBody { node_id, id }).collect();
    let (committed_index, committed_term) = partition.committed_change;
    PartitionBody {
        nodes: partition.replicas.iter().map(|replica| replica.node_id).collect(),
        replica_ids: partition.replicas.iter().map(|replica| replica.id).collect(),
        initial_voters: if partition.initial_voters == partition.replicas {
            Vec::new()
        } else {
            bodies(&partition.initial_voters)
        },
        reassignment: partition.reassignment.as_ref().map(|Reassignment { original, leaving, was_pinned }| {
            ReassignmentBody { was_pinned: *was_pinned, original: bodies(original), leaving: bodies(leaving) }
        }),
        committed_index,
        committed_term,
        observers: bodies(&partition.observers),
        recovery: partition.recovery.clone(),
        is_pinned: partition.is_pinned,
    }
}

fn partition_from_body(body: PartitionBody) -> Partition {
    let to_replicas = |bodies: Vec<ReplicaBody>| -> Vec<Replica> {
        bodies.into_iter().map(|ReplicaBody { node_id, id }| Replica { id, node_id }).collect()
    };
    let pairs = body.nodes.into_iter().zip(body.replica_ids);
    let replicas: Vec<Replica> = pairs.map(|(node_id, id)| Replica { id, node_id }).collect();
    Partition {
        initial_voters: if body.initial_voters.is_empty() {
            replicas.clone()
        } else {
            to_replicas(body.initial_voters)
        },
        replicas,
        reassignment: body.reassignment.map(|ReassignmentBody { original, leaving, was_pinned }| Reassignment {
            was_pinned,
            original: to_replicas(original),
            leaving: to_replicas(leaving),
        }),
        committed_change: (body.committed_index, body.committed_term),
        observers: to_replicas(body.observers),
        recovery: body.recovery,
        is_pinned: body.is_pinned,
    }
}

fn text(body: &TextBody) -> StatementText {
    let settings = body.settings.iter().filter_map(|entry| Some((entry.key.clone(), entry.value.clone()?)));
    StatementText { text: body.text.clone(), settings: settings.collect(), plan: body.plan.clone().into() }
}

fn statement_body(statement: &Statement) -> StatementBody {
    let settings =
        |text: &StatementText| text.settings.iter().map(|(key, value)| ConfigEntry::set(key, value)).collect();
    let previous_generations = statement.previous_generations.iter().map(|it| TextBody {
        text: it.text.clone(),
        settings: settings(it),
        plan: it.plan.to_vec(),
    });
    let stored = Some(statement.to_record());
    StatementBody {
        stored,
        number: statement.number,
        compile_order: Some(statement.compile_order).filter(|order| *order != statement.number),
        paused: statement.paused,
        pause_reason: statement.pause_reason.clone(),
        pause_cause: statement.pause_cause,
        restarts: statement.restarts,
        is_hold_revoked: statement.is_hold_revoked,
        previous_generations: previous_generations.collect(),
    }
}

fn statement_from_body(body: &StatementBody) -> Result<Statement, Error> {
    let statement = body.stored.as_ref().and_then(|stored| Statement::from_record(stored, body.number));
    let statement = statement.ok_or_else(|| Error::Malformed("a statement's topics".to_owned()))?;
    Ok(Statement {
        paused: body.paused,
        compile_order: body.compile_order.unwrap_or(body.number),
        pause_reason: body.pause_reason.clone(),
        pause_cause: body.pause_cause,
        restarts: body.restarts,
        is_hold_revoked: body.is_hold_revoked,
        previous_generations: body.previous_generations.iter().map(text).collect(),
        ..statement
    })
}

fn savepoint_body(savepoint: &Savepoint) -> SavepointBody {
    let number = savepoint.number;
    let saved = |(&(stage, partition), part): (&(u32, i32), &SavepointPart)| {
        let &SavepointPart { entry, next_offset, attempt, .. } = part;
        SavepointSaved { savepoint: number, stage, partition, entry, next_offset, attempt, output: part.output.clone() }
    };
    let pending_restores = |&(pipeline, (stage, partition)): &(u64, (u32, i32))| SavepointRestored {
        savepoint: number,
        pipeline,
        stage,
        partition,
    };
    SavepointBody {
        name: savepoint.name.clone(),
        number,
        created_ms: savepoint.created_ms,
        pipeline: Some(statement_body(&savepoint.pipeline)),
        state_topic: savepoint.state_topic.as_bytes().to_vec(),
        part_count: savepoint.part_count,
        coordinator: savepoint.coordinator,
        parts: savepoint.parts.iter().map(saved).collect(),
        pending_restores: savepoint.pending_restores.iter().map(pending_restores).collect(),
    }
}

fn savepoint_from_body(body: &SavepointBody) -> Result<Savepoint, Error> {
    let malformed = || Error::Malformed(format!("the savepoint {}", body.name));
    let part = |saved: &SavepointSaved| {
        let &SavepointSaved { stage, partition, entry, next_offset, attempt, .. } = saved;
        ((stage, partition), SavepointPart { entry, next_offset, attempt, output: saved.output.clone() })
    };
    Ok(Savepoint {
        name: body.name.clone(),
        number: body.number,
        created_ms: body.created_ms,
        pipeline: Arc::new(statement_from_body(body.pipeline.as_ref().ok_or_else(malformed)?)?),
        state_topic: Uuid::from_slice(&body.state_topic).map_err(|_| malformed())?,
        part_count: body.part_count,
        coordinator: body.coordinator,
        parts: body.parts.iter().map(part).collect(),
        pending_restores: body
            .pending_restores
            .iter()
            .map(|restored| (restored.pipeline, (restored.stage, restored.partition)))
            .collect(),
    })
}

impl From<BrokerRegistered> for Broker {
    fn from(record: BrokerRegistered) -> Broker {
        let BrokerRegistered {
            node_id,
            listeners,
            rack,
            tags,
            peer,
            directory_id,
            min_supported_level,
            max_supported_level,
        } = record;
        let levels = Levels { min_level: min_supported_level, max_level: max_supported_level };
        Broker { node_id, listeners, rack, tags, peer, directory_id, levels }
    }
}

impl From<Broker> for BrokerRegistered {
    fn from(broker: Broker) -> BrokerRegistered {
        let Broker { node_id, listeners, rack, tags, peer, directory_id, levels } = broker;
        let Levels { min_level: min_supported_level, max_level: max_supported_level } = levels;
        BrokerRegistered {
            node_id,
            listeners,
            rack,
            tags,
            peer,
            directory_id,
            min_supported_level,
            max_supported_level,
        }
    }
}

fn entries(configs: &Overrides) -> Vec<ConfigEntry> {
    configs.iter().map(|(key, value)| ConfigEntry::set(key, value)).collect()
}

fn overrides(entries: Vec<ConfigEntry>) -> Overrides {
    entries.into_iter().filter_map(|entry| Some((entry.key, entry.value?))).collect()
}
