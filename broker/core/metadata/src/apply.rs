//! Applies records to the image. The proposer validated a record against the image that it saw;
//! here it is validated again, against the authoritative image. A record that is no longer valid
//! changes nothing and yields a reason, the same on every replica, which the proposer returns to
//! its client.

use std::ops::Range;
use std::sync::Arc;

use leat_config::Overrides;
use leat_protocol::{ErrorCode, Str, Uuid};

use super::connectors::ConnectorError;
use super::dashboards::DashboardError;
use super::image::{Broker, Image};
use super::level::{INTEGRITY_LEVEL, Levels, PIPELINE_TOPICS_LEVEL, SQL_SEMANTICS_V3_LEVEL};
use super::mirrors::MirrorError;
use super::partition::{Partition, Replica};
use super::record::{
    Batch, BrokerConfigChanged, BrokerJoined, BrokerRegistered, BrokerUnregistered, ConfigEntry, GroupConfigChanged,
    Kind, MetadataReplica, PartitionReassigned, PartitionsAdded, PipelinePaused, Placement, ProducerIdsAllocated,
    ReassignmentCompleted, Record, StatementDropped, StatementResolved, StatementStored, TopicConfigChanged,
    TopicCreated, TopicDeleted,
};
use super::schemas::SchemaError;
use super::statement::{GENERATIONS_MAX, PLAN_BYTES_MAX, RESOLUTION_BYTES_MAX, Statement};
use super::topic::Topic;

/// What an applied record returns to its proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change was applied.
    Done,
    /// The proposer owns these producer ids.
    ProducerIds(Range<i64>),
    /// The id of the registered schema.
    SchemaId(i32),
}

/// The results of one entry's records, in order.
pub type Outcomes = Vec<Result<Outcome, RecordError>>;

/// Why a record was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// Another topic took the name first.
    #[error("Topic '{0}' already exists.")]
    TopicExists(String),
    /// A stream, table, pipeline or savepoint with this name already exists.
    #[error("'{0}' is already defined.")]
    StatementExists(String),
    /// A pipeline has not finished restoring from this savepoint.
    #[error("Pipeline '{0}' has not yet been restored from this savepoint.")]
    SavepointInUse(String),
    /// The statement or savepoint with this name no longer exists.
    #[error("There is no '{0}'.")]
    UnknownStatement(String),
    /// The user has no password for this mechanism any more.
    #[error("Attempt to delete a user credential that does not exist")]
    UnknownCredential,
    /// The topic was deleted meanwhile.
    #[error("There is no topic with id {0}.")]
    UnknownTopic(Uuid),
    /// A pipeline writes to the topic that was to be deleted.
    #[error("Pipeline {0} writes to the topic; drop it first.")]
    TopicInUse(String),
    /// The number of partitions changed meanwhile.
    #[error("The topic has {current} partitions, not {expected}.")]
    PartitionsChanged {
        /// The count that the proposer saw.
        expected: i32,
        /// The current count.
        current: i32,
    },
    /// The reassignment to cancel or complete is not in progress, or another one has replaced it.
    #[error("No such reassignment of the partition is in progress.")]
    NoReassignment,
    /// The broker was never registered, or was removed.
    #[error("No broker with id {0} is registered.")]
    UnknownBroker(i32),
    /// The broker was removed, and its node id is never reused.
    #[error("Broker {0} was removed from the cluster.")]
    BrokerRemoved(i32),
    /// Removing the broker would lose the data of its replicas.
    #[error("Broker {node_id} holds {partitions} partitions: move them to others first.")]
    HoldsPartitions {
        /// The broker.
        node_id: i32,
        /// The number of partitions.
        partitions: usize,
        /// One of the topics. The message omits it, because the caller may not be authorized.
        topic: Str,
    },
    /// The feature level cannot be lowered, because logs may have entries that need the current
    /// one.
    #[error("The cluster is at feature level {current}; levels cannot be lowered.")]
    LevelDowngrade {
        /// The requested level.
        level: u32,
        /// The current level.
        current: u32,
    },
    /// The broker does not support the level.
    #[error(
        "Broker {node_id} supports feature levels {levels}, not {level}: run a release there that does, or \
         remove the broker."
    )]
    UnsupportedLevel {
        /// The broker.
        node_id: i32,
        /// The levels that it supports.
        levels: Levels,
        /// The requested level.
        level: u32,
    },
    /// The record, or a later one of its proposer, was committed before.
    #[error("The change was committed, but its outcome is unknown: check it.")]
    Duplicate,
    /// The schema registry has rejected the record.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// A dashboard cannot be changed.
    #[error(transparent)]
    Dashboard(#[from] DashboardError),
    /// A connection or a connector cannot be changed.
    #[error(transparent)]
    Connector(#[from] ConnectorError),
    /// A mirror cannot be changed.
    #[error(transparent)]
    Mirror(#[from] MirrorError),
    /// An invalid record: for example an id that is not 16 bytes, a topic without partitions, or no
    /// ids left.
    #[error("The record is not valid: {0}.")]
    Invalid(&'static str),
}

impl RecordError {
    /// The error code for the client.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::TopicExists(_) => ErrorCode::TOPIC_ALREADY_EXISTS,
            Self::UnknownTopic(_) => ErrorCode::UNKNOWN_TOPIC_ID,
            Self::TopicInUse(_) | Self::Schema(_) | Self::Dashboard(_) | Self::Connector(_) | Self::Mirror(_) => {
                ErrorCode::POLICY_VIOLATION
            }
            Self::Duplicate => ErrorCode::REQUEST_TIMED_OUT,
            Self::UnknownCredential => ErrorCode::RESOURCE_NOT_FOUND,
            Self::PartitionsChanged { .. } => ErrorCode::INVALID_PARTITIONS,
            Self::NoReassignment => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
            Self::UnknownBroker(_) => ErrorCode::BROKER_ID_NOT_REGISTERED,
            Self::LevelDowngrade { .. } | Self::UnsupportedLevel { .. } => ErrorCode::INVALID_UPDATE_VERSION,
            Self::BrokerRemoved(_) | Self::HoldsPartitions { .. } => ErrorCode::INVALID_REQUEST,
            Self::StatementExists(_) | Self::UnknownStatement(_) | Self::SavepointInUse(_) | Self::Invalid(_) => {
                ErrorCode::INVALID_REQUEST
            }
        }
    }
}

impl Image {
    /// Applies one record. The version increases by one unless the record is rejected.
    pub fn apply(&mut self, record: &Record) -> Result<Outcome, RecordError> {
        record.proposal.map_or(Ok(()), |id| self.admit_proposal(id))?;
        self.check_precondition(record)?;
        let outcome = match &record.kind {
            Some(Kind::TopicCreated(record)) => self.create_topic(record)?,
            Some(Kind::PartitionsAdded(record)) => self.add_partitions(record)?,
            Some(Kind::TopicDeleted(record)) => self.delete_topic(record)?,
            Some(Kind::TopicPurged(record)) => self.purge_topic(record)?,
            Some(Kind::StoreClaimed(record)) => self.claim_store(record)?,
            Some(Kind::ChunksScrubbed(record)) => self.advance_chunk_scrub(record)?,
            Some(Kind::HistoryRestored(record)) => self.complete_history(record)?,
            Some(Kind::TopicConfigChanged(record)) => self.change_topic_config(record)?,
            Some(Kind::PartitionReassigned(record)) => self.reassign_partition(record)?,
            Some(Kind::ReassignmentCompleted(record)) => self.complete_reassignment(record)?,
            Some(Kind::PartitionRecovered(record)) => self.recover_partition(record)?,
            Some(Kind::PartitionsPinned(record)) => self.pin_partitions(record)?,
            Some(Kind::TopicRestoreStarted(record)) => self.start_topic_restore(record)?,
            Some(Kind::TopicRestoreCompleted(record)) => self.complete_topic_restore(record)?,
            Some(Kind::BrokerModeChanged(record)) => self.change_broker_mode(record)?,
            Some(Kind::VotersChanged(record)) => self.change_voters(&record.nodes, &record.initial_voters)?,
            Some(Kind::VotersPinned(record)) => self.pin_voters(record)?,
            Some(Kind::BrokerConfigChanged(record)) => self.change_broker_config(record),
            Some(Kind::FeatureSet(record)) => self.set_feature(record)?,
            Some(Kind::BrokerRegistered(record)) => self.register_broker(record)?,
            Some(Kind::BrokerJoined(record)) => self.join_broker(record)?,
            Some(Kind::BrokerUnregistered(record)) => self.unregister_broker(record)?,
            Some(Kind::OthersLost(record)) => self.remove_lost_brokers(record)?,
            Some(Kind::ProducerIdsAllocated(record)) => self.allocate_producer_ids(record)?,
            Some(Kind::StatementStored(record)) if !record.previous_name.is_empty() => self.rename_view(record)?,
            Some(Kind::StatementStored(record)) => self.store_statement(record)?,
            Some(Kind::StatementResolved(record)) => self.resolve_statement(record)?,
            Some(Kind::OutputCleaned(record)) => self.finish_cleanup(record),
            Some(Kind::StatementDropped(record)) => self.drop_statement(record),
            Some(Kind::PipelinePaused(record)) => self.pause_pipeline(record)?,
            Some(Kind::SavepointStarted(record)) => self.start_savepoint(record)?,
            Some(Kind::SavepointSaved(record)) => self.add_savepoint_part(record)?,
            Some(Kind::SavepointRestored(record)) => self.finish_restore(record),
            Some(Kind::SavepointDropped(record)) => self.drop_savepoint(record)?,
            Some(Kind::CredentialSet(record)) => self.set_credential(record),
            Some(Kind::CredentialRemoved(record)) => self.remove_credential(record)?,
            Some(Kind::TokenSet(record)) => self.set_token(record),
            Some(Kind::TokenRemoved(record)) => self.remove_token(record),
            Some(Kind::AccessControlChanged(record)) => self.change_access_control(*record),
            Some(Kind::BootstrapPasswordUsed(record)) => self.use_bootstrap_password(record),
            Some(Kind::SessionRevoked(record)) => self.revoke_session(record),
            Some(Kind::BackupDamageChanged(record)) => self.change_backup_damage(record),
            Some(Kind::RestorePointsChanged(record)) => self.change_restore_points(record),
            Some(Kind::DashboardChanged(record)) => self.change_dashboard(record)?,
            Some(Kind::ConnectionStored(record)) => self.store_connection(record)?,
            Some(Kind::ConnectionDropped(record)) => self.drop_connection(record)?,
            Some(Kind::ConnectorChanged(record)) => self.change_connector(record)?,
            Some(Kind::MirrorChanged(record)) => self.change_mirror(record)?,
            Some(Kind::AclAdded(rule)) => self.add_acl(rule)?,
            Some(Kind::AclRemoved(rule)) => self.remove_acl(rule)?,
            Some(Kind::QuotaChanged(record)) => self.change_quota(record)?,
            Some(Kind::GroupConfigChanged(record)) => self.change_group_config(record),
            Some(Kind::SchemaRegistered(record)) => self.register_schema(record)?,
            Some(Kind::SchemaVersionsDeleted(record)) => self.delete_schema_versions(record)?,
            Some(Kind::SubjectSettingsChanged(record)) => self.change_schemas(|it| it.change_settings(record))?,
            None => return Err(RecordError::Invalid("its kind is unknown")),
        };
        self.version += 1;
        Ok(outcome)
    }

    /// Applies the records of one entry.
    pub fn apply_batch(&mut self, batch: &Batch) -> Outcomes {
        self.reject_atomic(&batch.records).unwrap_or_else(|| batch.records.iter().map(|it| self.apply(it)).collect())
    }

    /// The outcomes of atomic records of which one cannot be applied. `None` if they are to be applied one by one.
    pub fn reject_atomic(&mut self, records: &[Record]) -> Option<Outcomes> {
        let mut trial = records.iter().any(|record| record.is_atomic).then(|| self.clone())?;
        let rejection = records.iter().find_map(|record| trial.apply(record).err())?;
        // A duplicate of the entry must not succeed later.
        if let Some(id) = records.last().and_then(|record| record.proposal) {
            let _ = self.admit_proposal(id);
        }
        Some(vec![Err(rejection); records.len()])
    }

    pub(super) fn create_topic(&mut self, record: &TopicCreated) -> Result<Outcome, RecordError> {
        let id = topic_id(&record.id)?;
        if let Some(topic) = self.topics.get(record.name.as_str()) {
            if topic.id == id {
                // The proposer did not learn that the record was committed, and proposed it again.
                return Ok(Outcome::Done);
            }
            return Err(RecordError::TopicExists(record.name.clone()));
        }
        if id.is_nil() || self.topic_names.contains_key(&id) {
            return Err(RecordError::Invalid("its topic id is already in use"));
        }
        let partitions = self.assign_replica_ids(&record.partitions)?;
        let name = Str::from(record.name.as_str());
        let mut configs = Overrides::new();
        apply_config_changes(&mut configs, &record.configs);
        self.track_tiering(id, &configs);
        self.partition_count += partitions.len() as u64;
        self.topic_names.insert(id, name.clone());
        let (role, created_by) = (record.role(), record.created_by.clone());
        self.topics.insert(name.clone(), Arc::new(Topic { name, id, partitions, configs, role, created_by }));
        Ok(Outcome::Done)
    }

    pub(super) fn add_partitions(&mut self, record: &PartitionsAdded) -> Result<Outcome, RecordError> {
        let mut topic = self.clone_topic_by_id(&record.topic_id)?;
        let current = topic.partition_count();
        if current != record.first_partition {
            return Err(RecordError::PartitionsChanged { expected: record.first_partition, current });
        }
        if let Some(connector) = self.live_connectors().find(|it| it.topic_id() == topic.id) {
            return Err(ConnectorError::TopicInUse(connector.name.clone()).into());
        }
        let added = self.assign_replica_ids(&record.partitions)?;
        self.partition_count += added.len() as u64;
        topic.partitions.extend(added);
        self.replace_topic(topic);
        Ok(Outcome::Done)
    }

    fn delete_topic(&mut self, record: &TopicDeleted) -> Result<Outcome, RecordError> {
        let topic = self.clone_topic_by_id(&record.topic_id)?;
        if let Some(writer) = self.pipeline_writing_to(topic.id).filter(|_| self.level() >= PIPELINE_TOPICS_LEVEL) {
            return Err(RecordError::TopicInUse(writer.name.clone()));
        }
        if let Some(connector) = self.connector_using_topic(topic.id) {
            return Err(ConnectorError::TopicInUse(connector.name.clone()).into());
        }
        self.partition_count -= topic.partitions.len() as u64;
        self.topic_names.remove(&topic.id);
        self.restore_sources.remove(&topic.id);
        self.mirrored_topics.remove(&topic.id);
        self.topics.remove(&topic.name);
        Ok(Outcome::Done)
    }

    fn change_topic_config(&mut self, record: &TopicConfigChanged) -> Result<Outcome, RecordError> {
        let mut topic = self.clone_topic_by_id(&record.topic_id)?;
        apply_config_changes(&mut topic.configs, &record.changes);
        self.track_tiering(topic.id, &topic.configs);
        self.replace_topic(topic);
        Ok(Outcome::Done)
    }

    fn reassign_partition(&mut self, record: &PartitionReassigned) -> Result<Outcome, RecordError> {
        if topic_id(&record.topic_id)?.is_nil() {
            let nodes = record.target.as_ref().map_or(&[][..], |target| &target.nodes[..]);
            return self.change_voters(nodes, &[]);
        }
        let mut partition = self.clone_partition(&record.topic_id, record.partition)?;
        if partition.recovery.is_some() {
            return Err(RecordError::Invalid("the partition is being recovered; try again when it has a leader"));
        }
        match (&record.target, &partition.reassignment) {
            (None, None) => return Err(RecordError::NoReassignment),
            (None, Some(change)) => {
                partition.is_pinned = change.was_pinned;
                partition.reassign(change.original.clone());
            }
            (Some(target), _) if target.nodes.is_empty() => {
                return Err(RecordError::Invalid("a partition has no replica"));
            }
            (Some(target), _) => {
                self.reassign_to(&mut partition, &target.nodes);
                if target.pins {
                    partition.is_pinned = true;
                    self.vacated_brokers.extend(partition.removing().iter().map(|replica| replica.node_id));
                }
            }
        }
        self.replace_partition(&record.topic_id, record.partition, partition)
    }

    fn reassign_to(&mut self, partition: &mut Partition, nodes: &[i32]) {
        // A replica that may still be a member of the Raft group keeps its log, and therefore its
        // replica id.
        let replica = |&node_id: &i32| partition.replica_on(node_id).unwrap_or_else(|| self.allocate_replica(node_id));
        let replicas: Vec<Replica> = nodes.iter().map(replica).collect();
        if partition.reassignment.is_some() || partition.replicas != replicas {
            partition.reassign(replicas);
        }
    }

    fn complete_reassignment(&mut self, record: &ReassignmentCompleted) -> Result<Outcome, RecordError> {
        if topic_id(&record.topic_id)?.is_nil() {
            return complete_partition_reassignment(&mut self.metadata, record);
        }
        let mut partition = self.clone_partition(&record.topic_id, record.partition)?;
        complete_partition_reassignment(&mut partition, record)?;
        if let Some(mut recovery) = partition.recovery.take() {
            recovery.nodes.retain(|node_id| self.brokers.contains_key(node_id));
            if !recovery.nodes.is_empty() {
                self.reassign_to(&mut partition, &recovery.nodes);
            }
        }
        self.replace_partition(&record.topic_id, record.partition, partition)
    }

    fn change_broker_config(&mut self, record: &BrokerConfigChanged) -> Outcome {
        let Some(node_id) = record.node_id else {
            apply_config_changes(Arc::make_mut(&mut self.cluster_configs), &record.changes);
            return Outcome::Done;
        };
        let mut configs =
            self.broker_configs.get(&node_id).map(|configs| Overrides::clone(configs)).unwrap_or_default();
        apply_config_changes(&mut configs, &record.changes);
        if configs.is_empty() {
            self.broker_configs.remove(&node_id);
        } else {
            self.broker_configs.insert(node_id, Arc::new(configs));
        }
        Outcome::Done
    }

    pub(super) fn change_group_config(&mut self, record: &GroupConfigChanged) -> Outcome {
        let mut configs = self.group_configs(&record.group).clone();
        apply_config_changes(&mut configs, &record.changes);
        if configs.is_empty() {
            self.group_configs.remove(&record.group);
        } else {
            self.group_configs.insert(record.group.clone(), Arc::new(configs));
        }
        Outcome::Done
    }

    fn register_broker(&mut self, record: &BrokerRegistered) -> Result<Outcome, RecordError> {
        self.check_not_removed(record.node_id)?;
        let broker = Broker::from(record.clone());
        self.check_registration(broker.node_id, broker.levels)?;
        self.brokers.insert(broker.node_id, Arc::new(broker));
        Ok(Outcome::Done)
    }

    fn join_broker(&mut self, record: &BrokerJoined) -> Result<Outcome, RecordError> {
        self.check_not_removed(record.node_id)?;
        if let Some(existing) = self.brokers.get(&record.node_id) {
            // The proposer did not learn that the record was committed, and proposed it again.
            let is_same_broker =
                existing.directory_id == record.directory_id && self.metadata.replica_on(record.node_id).is_some();
            return if is_same_broker {
                Ok(Outcome::Done)
            } else {
                Err(RecordError::Invalid("another data directory has its node id"))
            };
        }
        self.init_metadata_replicas(&record.initial_voters);
        self.add_metadata_replica(Replica { id: self.next_metadata_replica_id, node_id: record.node_id });
        self.next_metadata_replica_id += 1;
        let BrokerJoined { node_id, directory_id, peer, .. } = record.clone();
        let broker = Broker {
            node_id,
            listeners: Vec::new(),
            rack: None,
            peer,
            directory_id,
            levels: Levels::default(),
            tags: Vec::new(),
        };
        self.brokers.insert(node_id, Arc::new(broker));
        Ok(Outcome::Done)
    }

    fn unregister_broker(&mut self, record: &BrokerUnregistered) -> Result<Outcome, RecordError> {
        let node_id = record.node_id;
        if !self.brokers.contains_key(&node_id) {
            return Err(RecordError::UnknownBroker(node_id));
        }
        let hosted = self.topics().filter_map(|topic| {
            let hosted = topic.partitions.iter().filter(|partition| partition.replica_on(node_id).is_some()).count();
            (hosted > 0).then_some((hosted, &topic.name))
        });
        let (partitions, topic) = hosted.fold((0, None), |(sum, _), (hosted, name)| (sum + hosted, Some(name.clone())));
        if let Some(topic) = topic {
            return Err(RecordError::HoldsPartitions { node_id, partitions, topic });
        }
        if self.brokers.len() == 1 {
            return Err(RecordError::Invalid("the last broker cannot be removed"));
        }
        self.init_metadata_replicas(&record.initial_voters);
        self.remove_metadata_replica(node_id);
        self.brokers.remove(&node_id);
        self.broker_configs.remove(&node_id);
        self.forget_mode(node_id);
        self.removed_brokers.insert(node_id);
        Ok(Outcome::Done)
    }

    fn check_not_removed(&self, node_id: i32) -> Result<(), RecordError> {
        if self.removed_brokers.contains(&node_id) { Err(RecordError::BrokerRemoved(node_id)) } else { Ok(()) }
    }

    /// Records the initial voters as the metadata's replicas, unless its replicas have changed
    /// before.
    pub(super) fn init_metadata_replicas(&mut self, initial_voters: &[MetadataReplica]) {
        if self.metadata.replicas.is_empty() {
            self.metadata = self.metadata_or(initial_voters).into_owned();
            self.next_metadata_replica_id = initial_voters.iter().map(|voter| voter.replica_id).max().unwrap_or(0) + 1;
        }
    }

    fn allocate_producer_ids(&mut self, record: &ProducerIdsAllocated) -> Result<Outcome, RecordError> {
        let first = self.next_producer_id;
        let end = first.checked_add(i64::from(record.count)).ok_or(RecordError::Invalid("no producer ids are left"))?;
        self.next_producer_id = end;
        // Only the skip after a rollback is this large. A pipeline's number determines its producer ids
        // and identifies its snapshots, so those that the metadata has lost must not be reused either.
        if record.count >= 1 << 31 && self.level() >= INTEGRITY_LEVEL {
            self.next_statement_number += u64::from(record.count >> 16);
        }
        Ok(Outcome::ProducerIds(first..end))
    }

    fn store_statement(&mut self, record: &StatementStored) -> Result<Outcome, RecordError> {
        if let Some(existing) = self.statements.get(&record.name) {
            // The proposer did not learn that the record was committed, and proposed it again.
            if existing.created_ms == record.created_ms && existing.text == record.text && record.connector.is_none() {
                return Ok(Outcome::Done);
            }
            if !record.replaces {
                return Err(RecordError::StatementExists(record.name.clone()));
            }
        }
        if record.keeps_state
            && !self.statements.contains_key(&record.name)
            && self.level() >= crate::ATOMIC_REPLACEMENT_LEVEL
        {
            return Err(RecordError::UnknownStatement(record.name.clone()));
        }
        if !record.plan.is_empty() && self.level() < SQL_SEMANTICS_V3_LEVEL {
            return Err(RecordError::Invalid("a stored plan needs feature level 4"));
        }
        if record.plan.len() > PLAN_BYTES_MAX {
            return Err(RecordError::Invalid("its plan is larger than 1 MiB: split it into several statements"));
        }
        self.check_resolution(&record.resolution)?;
        let is_view =
            |view: &Arc<Statement>| view.is_virtual_view() && (view.number, &view.text) == (record.view, &record.text);
        // Another broker may have dropped the view, replaced it or created its pipeline meanwhile.
        if record.view != 0 && !self.statements.get(&record.name).is_some_and(is_view) {
            return Err(RecordError::UnknownStatement(record.name.clone()));
        }
        let is_running_view = |view: &Arc<Statement>| view.topics.is_some() && view.is_view();
        if record.keeps_state
            && record.pipeline.is_none()
            && self.statements.get(&record.name).is_some_and(is_running_view)
        {
            return Err(RecordError::Invalid("the view has just got a pipeline: repeat the statement"));
        }
        let connector = self.next_connector(record)?;
        let invalid = RecordError::Invalid("a topic id is not 16 bytes");
        let statement = match self.statements.get(&record.name).filter(|_| record.keeps_state) {
            // No log needs the earlier generations of a definition without a pipeline.
            Some(existing) if existing.topics.is_none() && self.level() >= INTEGRITY_LEVEL => {
                Statement { previous_generations: Vec::new(), ..existing.next_generation(record).ok_or(invalid)? }
            }
            Some(existing) if existing.previous_generations.len() >= GENERATIONS_MAX => {
                return Err(RecordError::Invalid("it was replaced too often: drop it, or replace it with START FROM"));
            }
            Some(existing) => existing.next_generation(record).ok_or(invalid)?,
            None => {
                let number = if record.view == 0 { self.next_statement_number } else { record.view };
                let mut statement = Statement::from_record(record, number).ok_or(invalid)?;
                // A concurrent statement may have deleted a topic that this one has just created.
                let is_deleted = |id: &Uuid| self.topic_by_id(*id).is_none();
                if self.level() >= PIPELINE_TOPICS_LEVEL
                    && let Some(deleted) =
                        statement.topics.as_ref().and_then(|topics| topics.outputs().find(is_deleted))
                {
                    return Err(RecordError::UnknownTopic(deleted));
                }
                if self.level() >= crate::ATOMIC_REPLACEMENT_LEVEL
                    && let Some(deleted) = statement.topics.as_ref().and_then(|topics| topics.inputs().find(is_deleted))
                {
                    return Err(RecordError::UnknownTopic(deleted));
                }
                self.check_output_is_ready(&statement)?;
                if statement.savepoint != 0 {
                    self.hand_over(record, &mut statement)?;
                    match statement.recomputes {
                        true => statement.savepoint = 0,
                        false => self.add_pending_restores(&statement)?,
                    }
                }
                self.next_statement_number += 1;
                statement
            }
        };
        self.set_connector(&record.name, connector);
        self.statements.insert(record.name.clone(), Arc::new(statement));
        Ok(Outcome::Done)
    }

    /// The view keeps its number, so that it is still compiled before its readers.
    fn rename_view(&mut self, record: &StatementStored) -> Result<Outcome, RecordError> {
        if self.level() < crate::ATOMIC_REPLACEMENT_LEVEL {
            return Err(RecordError::Invalid("renaming a view needs feature level 6"));
        }
        if self.statements.contains_key(&record.name) {
            return Err(RecordError::StatementExists(record.name.clone()));
        }
        self.check_resolution(&record.resolution)?;
        let old =
            self.statements.get(&record.previous_name).filter(|it| it.is_virtual_view() && it.number == record.view);
        let new = old.and_then(|old| Statement::from_record(record, old.number));
        let new = new.ok_or_else(|| RecordError::UnknownStatement(record.previous_name.clone()))?;
        self.statements.remove(&record.previous_name);
        self.statements.insert(record.name.clone(), Arc::new(new));
        Ok(Outcome::Done)
    }

    /// Has no effect if the statement was dropped or replaced meanwhile.
    fn resolve_statement(&mut self, record: &StatementResolved) -> Result<Outcome, RecordError> {
        self.check_resolution(&record.resolution)?;
        if let Some(statement) = self.statements.get_mut(&record.name)
            && (statement.number, statement.created_ms) == (record.number, record.created_ms)
            && (record.replaces || statement.resolution.is_empty())
        {
            Arc::make_mut(statement).resolution = record.resolution.to_vec().into();
        }
        Ok(Outcome::Done)
    }

    fn check_resolution(&self, resolution: &[u8]) -> Result<(), RecordError> {
        if !resolution.is_empty() && self.level() < crate::RESOLUTIONS_LEVEL {
            return Err(RecordError::Invalid("a stored definition needs feature level 6"));
        }
        if resolution.len() > RESOLUTION_BYTES_MAX {
            return Err(RecordError::Invalid("its definition is larger than 1 MiB"));
        }
        Ok(())
    }

    fn drop_statement(&mut self, record: &StatementDropped) -> Outcome {
        if self.statements.get(&record.name).is_some_and(|existing| existing.number == record.number) {
            self.statements.remove(&record.name);
            self.set_connector(&record.name, None);
        }
        Outcome::Done
    }

    fn pause_pipeline(&mut self, record: &PipelinePaused) -> Result<Outcome, RecordError> {
        let existing = self.statements.get(&record.name).filter(|it| record.number == 0 || it.number == record.number);
        let existing = existing.ok_or_else(|| RecordError::UnknownStatement(record.name.clone()))?;
        if existing.is_hold_revoked {
            return Ok(Outcome::Done);
        }
        let statement = Statement {
            paused: record.paused,
            is_hold_revoked: record.revokes_hold,
            pause_reason: record.reason.clone(),
            pause_cause: record.cause,
            restarts: existing.restarts + u64::from(record.restarts),
            ..Statement::clone(existing)
        };
        self.keep_resumed_after_migration(&statement);
        self.statements.insert(record.name.clone(), Arc::new(statement));
        Ok(Outcome::Done)
    }

    pub(super) fn clone_topic_by_id(&self, id: &[u8]) -> Result<Topic, RecordError> {
        let id = topic_id(id)?;
        self.topic_by_id(id).map(|topic| Topic::clone(topic)).ok_or(RecordError::UnknownTopic(id))
    }

    fn clone_partition(&self, topic: &[u8], index: i32) -> Result<Partition, RecordError> {
        let id = topic_id(topic)?;
        let topic = self.topic_by_id(id).ok_or(RecordError::UnknownTopic(id))?;
        topic.partition(index).cloned().ok_or(RecordError::Invalid("the topic has no such partition"))
    }

    /// Copies the topic only if another image shares it, so once for all records of an entry.
    fn replace_partition(&mut self, topic: &[u8], index: i32, partition: Partition) -> Result<Outcome, RecordError> {
        let id = topic_id(topic)?;
        let topic = self.topic_names.get(&id).and_then(|name| self.topics.get_mut(name));
        *partition_mut(Arc::make_mut(topic.ok_or(RecordError::UnknownTopic(id))?), index)? = partition;
        Ok(Outcome::Done)
    }

    pub(super) fn replace_topic(&mut self, topic: Topic) {
        self.topics.insert(topic.name.clone(), Arc::new(topic));
    }

    /// Builds one partition per placement, with a new id for each replica.
    fn assign_replica_ids(&mut self, placements: &[Placement]) -> Result<Vec<Partition>, RecordError> {
        if placements.is_empty() || placements.iter().any(|placement| placement.nodes.is_empty()) {
            return Err(RecordError::Invalid("a partition has no replica"));
        }
        let build = |placement: &Placement| {
            let replicas = placement.nodes.iter().map(|node_id| self.allocate_replica(*node_id)).collect();
            Partition { is_pinned: placement.pins, ..Partition::new(replicas) }
        };
        Ok(placements.iter().map(build).collect())
    }

    pub(super) fn allocate_replica(&mut self, node_id: i32) -> Replica {
        let id = self.next_replica_id;
        self.next_replica_id += 1;
        Replica { id, node_id }
    }
}

/// Completes a partition's reassignment, if the record lists the current target members.
fn complete_partition_reassignment(
    partition: &mut Partition,
    record: &ReassignmentCompleted,
) -> Result<Outcome, RecordError> {
    let target = partition.target_ids();
    let lists_all_targets = target.iter().all(|id| record.replica_ids.contains(id));
    let voter_ids = partition.replicas.iter().map(|voter| &voter.id);
    let is_outdated = partition.recovery.as_ref().is_some_and(|recovery| record.term < recovery.term)
        || !record.voter_ids.is_empty() && voter_ids.ne(&record.voter_ids);
    if partition.reassignment.is_none() || is_outdated || !lists_all_targets || target.len() != record.replica_ids.len()
    {
        return Err(RecordError::NoReassignment);
    }
    partition.reassignment = None;
    partition.committed_change = (record.index, record.term);
    Ok(Outcome::Done)
}

pub(super) fn partition_mut(topic: &mut Topic, index: i32) -> Result<&mut Partition, RecordError> {
    let partition = usize::try_from(index).ok().and_then(|index| topic.partitions.get_mut(index));
    partition.ok_or(RecordError::Invalid("the topic has no such partition"))
}

pub(super) fn topic_id(bytes: &[u8]) -> Result<Uuid, RecordError> {
    Uuid::from_slice(bytes).map_err(|_| RecordError::Invalid("its topic id is not 16 bytes"))
}

fn apply_config_changes(configs: &mut Overrides, changes: &[ConfigEntry]) {
    for ConfigEntry { key, value } in changes {
        match value {
            Some(value) => configs.insert(key.clone(), value.clone()),
            None => configs.remove(key),
        };
    }
}
