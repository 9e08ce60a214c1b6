//! The metadata group's state machine: applies committed records, publishes the image, and
//! reconciles this node's partitions with it.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use leat_config::{Key, TopicConfig, broker, topic};
use leat_metadata::record::MirrorChange;
use leat_metadata::record::{ConfigEntry, ProposalId};
use leat_metadata::{
    ApiError, Batch, Image, Kind, LevelError, Outcome, Outcomes, Record, RecordError, SUPPORTED_LEVELS, Topic,
};
use leat_protocol::records;
use leat_protocol::{ErrorCode, Uuid};
use leat_storage::GroupId;

use super::shards;
use crate::partition::{self, NO_LEADER, Partition, PartitionParams};
use crate::peers::LeaderReport;
use crate::server::Server;
use crate::shard::{ApplyError, Command, StateMachine};

/// The size limit of a decompressed metadata batch. Proposals are far smaller.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Receives topic changes on behalf of the coordinators, which run on the nodes that have replicas
/// of their topics.
pub trait TopicObserver: Send + Sync {
    /// Called with the partitions of a topic that have a replica on this node.
    fn on_partitions_assigned(self: Arc<Self>, topic_id: Uuid, partitions: &partition::LocalPartitions);

    /// Called when a topic is deleted from the metadata.
    fn on_topic_deleted(&self, topic: &Topic);
}

/// Starts this node's partitions of a topic. Call it once the image has caught up with the cluster.
pub fn start_topic(
    server: &Server,
    observer: &Arc<dyn TopicObserver>,
    topic_id: Uuid,
    partitions: &partition::LocalPartitions,
) {
    partitions.iter().flatten().for_each(|partition| start_partition(server, partition));
    observer.clone().on_partitions_assigned(topic_id, partitions);
}

/// Starts a local partition: opens it if it has other replicas, and otherwise announces its
/// leadership to the other brokers.
fn start_partition(server: &Server, partition: &Arc<Partition>) {
    let (leader, epoch) = partition.leader();
    // A replica that has become the sole replica does not yet know that it is the leader.
    if partition.is_replicated() || partition.is_reassigning() || leader == NO_LEADER {
        drop(server.shard(partition).start_open(partition));
    } else if server.peers.is_clustered() && leader == server.node_id {
        let report = LeaderReport { leader, epoch, in_sync: vec![leader], log_start: 0 };
        server.peers.leader_cache.report_leadership(partition.group, report);
    }
}

/// The topic of a record that starts, cancels or completes a move of one of its partitions.
fn moved_topic(record: &Record) -> Option<Uuid> {
    let id = match record.kind.as_ref()? {
        Kind::PartitionReassigned(record) => &record.topic_id,
        Kind::ReassignmentCompleted(record) => &record.topic_id,
        _ => return None,
    };
    // The nil id stands for the metadata group.
    Uuid::from_slice(id).ok().filter(|id| !id.is_nil())
}

pub(super) struct MetadataMachine {
    server: Arc<Server>,
    observer: Arc<dyn TopicObserver>,
    image: Image,
    /// The outcomes of this node's last entry, which a duplicate of it has too.
    last_proposal: Option<(ProposalId, Outcomes)>,
}

impl MetadataMachine {
    pub(super) fn new(server: Arc<Server>, observer: Arc<dyn TopicObserver>) -> MetadataMachine {
        MetadataMachine { server, observer, image: Image::default(), last_proposal: None }
    }

    fn apply_batch(&mut self, batch: &Bytes) -> Result<Outcomes, ApplyError> {
        let changes = changes(batch)?;
        let outcomes = self.image.reject_atomic(&changes).unwrap_or_else(|| self.apply_records(&changes));
        self.check_level()?;
        if let Some(id) = changes.first().and_then(|it| it.proposal).filter(|id| id.node_id == self.server.node_id) {
            if outcomes.first() != Some(&Err(RecordError::Duplicate)) {
                self.last_proposal = Some((id, outcomes.clone()));
            } else if let Some((_, original)) = self.last_proposal.as_ref().filter(|(last, _)| *last == id) {
                return Ok(original.clone());
            }
        }
        Ok(outcomes)
    }

    fn apply_records(&mut self, changes: &[Record]) -> Outcomes {
        let mut outcomes = Vec::new();
        // Reconciling walks a whole topic, so it runs once for consecutive moves.
        for run in changes.chunk_by(|left, right| moved_topic(left).is_some() && moved_topic(right).is_some()) {
            match run {
                [change] if moved_topic(change).is_none() => outcomes.push(self.apply_record(change)),
                moves => self.apply_moves(moves, &mut outcomes),
            }
        }
        outcomes
    }

    fn apply_record(&mut self, change: &Record) -> Result<Outcome, RecordError> {
        let topic_before = change.kind.as_ref().and_then(|kind| self.affected_topic(kind));
        let outcome = self.image.apply(change)?;
        if let Some(kind) = &change.kind {
            self.reconcile(kind, topic_before.as_ref());
        }
        Ok(outcome)
    }

    /// Holds no reference to a topic meanwhile, so that the image changes it in place.
    fn apply_moves(&mut self, moves: &[Record], outcomes: &mut Outcomes) {
        let mut topic_ids = BTreeSet::new();
        for change in moves {
            let outcome = self.image.apply(change);
            topic_ids.extend(moved_topic(change).filter(|_| outcome.is_ok()));
            outcomes.push(outcome);
        }
        topic_ids.into_iter().filter_map(|id| self.image.topic_by_id(id)).for_each(|it| self.reconcile_topic(it));
    }

    /// Fails if the cluster's feature level is too new for this release.
    fn check_level(&self) -> Result<(), LevelError> {
        SUPPORTED_LEVELS.check(self.server.node_id, self.image.level())
    }

    /// The topic that a record affects, in its state before the record.
    fn affected_topic(&self, kind: &Kind) -> Option<Arc<Topic>> {
        let id = match kind {
            Kind::PartitionsAdded(record) => &record.topic_id,
            Kind::StatementStored(record) => &record.added_partitions.as_ref()?.topic_id,
            Kind::TopicRestoreCompleted(record) => &record.topic_id,
            Kind::HistoryRestored(record) => &record.topic_id,
            Kind::TopicDeleted(record) => &record.topic_id,
            Kind::TopicConfigChanged(record) => &record.topic_id,
            Kind::PartitionRecovered(record) => &record.topic_id,
            Kind::MirrorChanged(record) => match record.change.as_ref()? {
                MirrorChange::AddTopic(topic) => &topic.topic_id,
                MirrorChange::UpdateTopic(update) if update.state.is_some() => &update.topic_id,
                _ => return None,
            },
            _ => return None,
        };
        self.image.topic_by_id(Uuid::from_slice(id).ok()?).cloned()
    }

    /// Warns if a record sets configuration keys that have no effect.
    fn warn_ineffective_keys(&self, kind: &Kind) {
        let set = |changes: &[ConfigEntry], key: fn(&str) -> Option<&'static Key>| {
            let set = changes.iter().filter_map(|entry| Some((key(&entry.key)?, entry.value.as_deref()?)));
            self.server.warn_ineffective_keys(set);
        };
        match kind {
            Kind::TopicCreated(record) => set(&record.configs, topic_config_key),
            Kind::TopicConfigChanged(record) => set(&record.changes, topic_config_key),
            Kind::BrokerConfigChanged(record) => set(&record.changes, broker::key),
            _ => {}
        }
    }

    /// Warns on the metadata leader that a new topic with two replicas is less available than it
    /// would be in Kafka.
    fn warn_of_two_replicas(&self, topic: &Topic) {
        let has_two = topic.partitions.iter().any(|partition| partition.replicas.len() == 2);
        if has_two && self.server.is_serving() && self.server.metadata.is_local_leader() {
            tracing::warn!(
                topic = %topic.name,
                "a topic has two replicas: both must be up for it to accept writes; three survive the loss of one"
            );
        }
    }

    /// Reconciles this node's partitions with a record that the image has applied.
    fn reconcile(&self, kind: &Kind, topic_before: Option<&Arc<Topic>>) {
        self.warn_ineffective_keys(kind);
        let current_topic = |name: &str| self.image.topic(name).cloned();
        match (kind, topic_before) {
            (Kind::TopicCreated(record), _) => {
                if let Some(topic) = current_topic(&record.name) {
                    self.warn_of_two_replicas(&topic);
                    self.reconcile_topic(&topic);
                }
            }
            (Kind::TopicRestoreStarted(record), _) => {
                if let Some(topic) = current_topic(&record.created.name) {
                    self.reconcile_topic(&topic);
                }
            }
            (Kind::PartitionsAdded(_) | Kind::PartitionRecovered(_) | Kind::TopicRestoreCompleted(_), Some(topic)) => {
                if let Some(topic) = current_topic(&topic.name) {
                    self.reconcile_topic(&topic);
                }
            }
            (Kind::StatementStored(record), rescaled_output) => {
                if let Some(topic) = rescaled_output.and_then(|topic| current_topic(&topic.name)) {
                    self.reconcile_topic(&topic);
                }
                let topics = self.image.statement(&record.name).and_then(|statement| statement.topics.as_ref());
                let inputs = topics.into_iter().flat_map(|topics| topics.inputs());
                inputs.filter_map(|id| self.server.partitions.topic(id)).for_each(|local| require_ticks(&local));
            }
            (Kind::HistoryRestored(_) | Kind::MirrorChanged(_), Some(topic)) => self.update_restoring(topic.id),
            (Kind::TopicDeleted(_), Some(topic)) => self.remove_topic(topic),
            (Kind::TopicConfigChanged(_), Some(topic)) => {
                if let Some(topic) = current_topic(&topic.name) {
                    self.update_topic_config(&topic);
                    self.update_restoring(topic.id);
                }
            }
            (
                Kind::BrokerJoined(_)
                | Kind::BrokerUnregistered(_)
                | Kind::VotersChanged(_)
                | Kind::PartitionReassigned(_)
                | Kind::ReassignmentCompleted(_),
                _,
            ) => self.reconcile_metadata_partition(),
            (Kind::OthersLost(_), _) => {
                self.image.topics().for_each(|topic| self.reconcile_topic(topic));
                self.reconcile_metadata_partition();
            }
            (Kind::BrokerConfigChanged(_), _) => {
                self.server.set_dynamic_config(&self.image);
                self.image.topics().for_each(|topic| self.update_topic_config(topic));
            }
            _ => {}
        }
    }

    /// Reconciles this node's replicas of a topic with the image: starts new replicas and removes
    /// those that have moved to other nodes.
    fn reconcile_topic(&self, topic: &Topic) {
        self.reconcile_or_retire(topic, false);
    }

    /// Implements `reconcile_topic`. With `missed_records`, the records that removed replicas are
    /// unknown and any may have been a forced recovery, so the replicas become `Retired` instead of
    /// `Moved`.
    fn reconcile_or_retire(&self, topic: &Topic, missed_records: bool) {
        let server = &self.server;
        let config = self.config_of(topic);
        let existing = server.partitions.topic(topic.id);
        let existing = |index: usize| existing.as_ref().and_then(|existing| existing.get(index)?.clone());
        let shards = LazyCell::new(|| shards::assign(topic, server.shard_count));
        let (mut local_partitions, mut removed_replicas) = (Vec::new(), Vec::new());
        for (position, (index, placement)) in (0..).zip(&topic.partitions).enumerate() {
            let local_replica = placement.replica_on(server.node_id);
            let (retained, removed) = match (existing(position), local_replica) {
                (Some(existing), Some(local_replica)) if existing.replica_id == local_replica.id => {
                    (Some(existing), None)
                }
                (existing, _) => (None, existing),
            };
            let removal_state = if missed_records || placement.recovery.is_some() {
                partition::State::Retired
            } else {
                partition::State::Moved
            };
            removed_replicas.extend(removed.map(|removed| (removed, removal_state)));
            if let Some(retained) = retained.as_ref().filter(|retained| *retained.placement() != *placement) {
                // Before a forced recovery lets it lead.
                self.set_restoring(retained);
                retained.set_placement(placement.clone());
                server.shard(retained).send(Command::PlacementChanged { partition: retained.clone() });
            }
            local_partitions.push(retained.or_else(|| {
                let group = GroupId { topic_id: topic.id, partition: index };
                let params = PartitionParams {
                    group,
                    topic: topic.name.clone(),
                    node_id: server.node_id,
                    replica_id: local_replica?.id,
                    placement: placement.clone(),
                    shard: shards[position],
                    leader_epoch: server.next_epoch(group),
                };
                Some(Arc::new(Partition::new(params, config.clone())))
            }));
        }
        removed_replicas.iter().for_each(|(partition, removal_state)| self.remove_replica(partition, *removal_state));
        local_partitions.iter().flatten().for_each(|partition| self.set_restoring(partition));
        let partitions: partition::LocalPartitions = local_partitions.into();
        let pipelines = self.image.statements().chain(self.image.savepoints().map(|savepoint| &savepoint.pipeline));
        if pipelines.filter_map(|it| it.topics.as_ref()).any(|topics| topics.inputs().any(|id| id == topic.id)) {
            require_ticks(&partitions);
        }
        server.partitions.insert(topic.id, partitions.clone());
        if server.is_caught_up() {
            start_topic(server, &self.observer, topic.id, &partitions);
        }
    }

    fn update_restoring(&self, topic_id: Uuid) {
        if let Some(partitions) = self.server.partitions.topic(topic_id) {
            partitions.iter().flatten().for_each(|partition| self.set_restoring(partition));
        }
    }

    fn set_restoring(&self, partition: &Partition) {
        let (image, GroupId { topic_id, partition: index }) = (&self.image, partition.group);
        partition.set_mirrored(image.is_mirrored(topic_id));
        partition.set_restoring(
            image.restore_source(topic_id).is_some() || image.pending_history(topic_id, index).is_some(),
        );
    }

    /// Reconciles the metadata partition's placement with the image, which lists no replicas as
    /// long as there are only the initial voters.
    fn reconcile_metadata_partition(&self) {
        let (placement, partition) = (self.image.metadata(), &self.server.metadata);
        if !placement.replicas.is_empty() {
            partition.set_placement(placement.clone());
            self.server.shard(partition).send(Command::PlacementChanged { partition: partition.clone() });
        }
    }

    /// Stops a local replica and deletes its directory. Until the image has caught up with the
    /// cluster, no partition is open and a directory of this name may belong to a later replica, so
    /// `strays` handles it instead.
    fn remove_replica(&self, partition: &Arc<Partition>, state: partition::State) {
        if !self.server.is_caught_up() {
            if state != partition::State::Retired {
                self.server.strays.mark_removed(partition);
            }
            return;
        }
        self.server.peers.leader_cache.report_step_down(partition.group);
        self.server.pending_deletions.start(partition);
        partition.set_state(state);
        self.server.shard(partition).send(Command::Delete { partition: partition.clone() });
    }

    fn remove_topic(&self, topic: &Topic) {
        self.observer.on_topic_deleted(topic);
        for index in 0..topic.partition_count() {
            self.server.peers.leader_cache.forget(GroupId { topic_id: topic.id, partition: index });
        }
        for partition in self.server.partitions.remove(topic.id).iter().flat_map(|topic| topic.iter().flatten()) {
            self.remove_replica(partition, partition::State::Deleted);
        }
    }

    /// The configuration of a topic's partitions.
    fn config_of(&self, topic: &Topic) -> Arc<TopicConfig> {
        Arc::new(TopicConfig::resolve(&topic.settings(), &self.server.config()))
    }

    fn update_topic_config(&self, topic: &Topic) {
        let config = self.config_of(topic);
        for partition in self.server.partitions.topic(topic.id).iter().flat_map(|topic| topic.iter().flatten()) {
            partition.set_config(config.clone());
            self.server.shard(partition).send(Command::Configure { partition: partition.clone() });
        }
    }
}

impl StateMachine for MetadataMachine {
    fn restore(&mut self, state: &[u8], applied: u64) -> Result<(), ApplyError> {
        if !state.is_empty() {
            self.image = Image::from_snapshot(state)?;
            self.check_level()?;
        }
        self.server.set_dynamic_config(&self.image);
        self.reconcile_metadata_partition();
        // If this node received a snapshot of the metadata log, it has missed the intermediate
        // changes.
        let previous_image = self.server.image();
        previous_image
            .topics()
            .filter(|topic| self.image.topic_by_id(topic.id).is_none())
            .for_each(|topic| self.remove_topic(topic));
        for topic in self.image.topics() {
            self.reconcile_or_retire(topic, true);
            if previous_image.topic_by_id(topic.id).is_some() {
                self.update_topic_config(topic);
            }
        }
        self.server.publish(self.image.clone(), applied, Vec::new());
        Ok(())
    }

    fn apply(&mut self, index: u64, batch: &Bytes) {
        let outcomes = match self.apply_batch(batch) {
            Ok(outcomes) => outcomes,
            Err(reason) => {
                // The record is from a later release, or corrupt despite a valid checksum. Skipping
                // it would make this node's image diverge from the others.
                self.server.fail(&format!("cannot apply metadata entry {index}: {reason}"));
                return;
            }
        };
        self.server.publish(self.image.clone(), index, outcomes);
    }

    fn advance_applied(&mut self, index: u64) {
        self.server.set_applied(index);
    }

    fn save(&self) -> Bytes {
        Bytes::from(self.image.to_snapshot())
    }
}

/// Covers the batches that a pipeline's source gets before the pipeline sets its own interval.
fn require_ticks(partitions: &partition::LocalPartitions) {
    for replica in partitions.iter().flatten() {
        if matches!(replica.tick_interval_ms(), None | Some(partition::NO_PERIODIC_TICKS)) {
            replica.set_tick_interval_ms(Some(partition::DEFAULT_TICK_INTERVAL_MS));
        }
    }
}

fn topic_config_key(name: &str) -> Option<&'static Key> {
    topic::key(name).map(|definition| &definition.key)
}

/// Decodes the records in a metadata log entry.
pub fn changes(batch: &Bytes) -> Result<Vec<Record>, ApplyError> {
    let mut changes = Vec::new();
    for record in records::records(batch, BATCH_BYTES_MAX)? {
        let record = record?;
        let decoded = Batch::decode(&record.value.unwrap_or_default())?;
        changes.extend(decoded.records);
    }
    Ok(changes)
}

/// The error for a client whose change is not known to be committed.
pub(crate) fn not_committed() -> ApiError {
    ApiError::new(ErrorCode::NOT_CONTROLLER, "The metadata change was not confirmed, but may take effect; try again.")
}
