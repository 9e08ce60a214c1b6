//! Restores from a restore point: the image of a new cluster, and the topics that are being
//! restored into a running one (docs/internals/backup.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_protocol::Uuid;

use super::apply::{Outcome, RecordError, topic_id};
use super::image::{Broker, Image};
use super::level::{INTEGRITY_LEVEL, Levels};
use super::partition::Partition;
use super::placer::Placer;
use super::record::{
    AccessControl, BackupDamage, BackupDamageChanged, Endpoint, RestorePointsChanged, RestoreSource,
    TopicRestoreCompleted, TopicRestoreStarted,
};
use super::topic::Topic;

/// Below feature level 5, an image cannot store access control. Until its first start, a restored broker
/// that must authenticate its clients then has a listener with this name, which no client can use.
const SECURED_PLACEHOLDER: &str = "(secured)";

impl Image {
    /// The image of a new cluster with this one's contents. `brokers` has the node id and peer
    /// address of each of its brokers, at least one. Partitions keep their number of replicas,
    /// unless `replication_factor` replaces it, as far as there are enough brokers. They are spread
    /// over `racks`, which is by node id.
    ///
    /// The result depends only on the arguments, so that each broker can be restored separately.
    /// `seed` makes two restores of one image skip different producer ids.
    pub fn for_new_cluster(
        &self,
        brokers: &[(i32, String)],
        racks: &BTreeMap<i32, String>,
        replication_factor: Option<usize>,
        seed: u32,
    ) -> Image {
        let has_sasl = self.brokers().flat_map(|broker| &broker.listeners).any(|it| it.name.contains("SASL"));
        let placeholder = (self.level() < INTEGRITY_LEVEL && (has_sasl || self.has_users()))
            .then(|| Endpoint { name: SECURED_PLACEHOLDER.to_owned(), ..Endpoint::default() });
        let broker = |(node_id, peer): &(i32, String)| {
            // A broker registers the other fields when it starts.
            let (listeners, directory_id, levels) =
                (Vec::from_iter(placeholder.clone()), Vec::new(), Levels::default());
            let rack = racks.get(node_id).map(|rack| rack.as_str().into());
            let broker = Broker {
                node_id: *node_id,
                listeners,
                rack,
                peer: peer.clone(),
                directory_id,
                levels,
                tags: Vec::new(),
            };
            (*node_id, Arc::new(broker))
        };
        // Any field that is not listed describes the old brokers or their store, and starts empty.
        let empty = Image { brokers: brokers.iter().map(broker).collect(), ..Image::default() };
        let mut image = Image {
            version: self.version,
            topic_names: self.topic_names.clone(),
            // The chunks of deleted topics are not copied.
            tiered_topics: self.tiered_topics.iter().copied().filter(|id| self.topic_by_id(*id).is_some()).collect(),
            cluster_configs: self.cluster_configs.clone(),
            features: self.features.clone(),
            partition_count: self.partition_count,
            // Producers of the old cluster may still use ids that it allocated after this image.
            next_producer_id: self.next_producer_id.saturating_add(i64::from(seed | 1 << 31)),
            next_replica_id: self.next_replica_id,
            statements: self.statements.clone(),
            next_statement_number: self.next_statement_number,
            savepoints: self.savepoints.clone(),
            balances_by_default: self.balances_by_default,
            credentials: self.credentials.clone(),
            tokens: self.tokens.clone(),
            security: Arc::new(self.security.for_new_cluster()),
            dashboards: self.dashboards.clone(),
            connections: self.connections.clone(),
            connectors: self.connectors.clone(),
            mirrors: self.mirrors.clone(),
            mirrored_topics: self.mirrored_topics.clone(),
            acls: self.acls.clone(),
            quotas: self.quotas.clone(),
            group_configs: self.group_configs.clone(),
            schemas: self.schemas.clone(),
            restore_sources: self.restore_sources.clone(),
            ..empty.clone()
        };
        image.inherit_connectors();
        image.inherit_mirrors();
        let mut placer = Placer::new(&empty, |_| true);
        for topic in self.topics() {
            placer.start_topic(&[]);
            let place = |partition: &Partition| {
                let nodes =
                    placer.place(replication_factor.unwrap_or_else(|| partition.intended_replica_count()).max(1));
                Partition::new(nodes.into_iter().map(|node_id| image.allocate_replica(node_id)).collect())
            };
            let partitions = topic.partitions.iter().map(place).collect();
            image.replace_topic(Topic { partitions, ..Topic::clone(topic) });
        }
        image
    }

    /// Whether a broker was restored, and has not started since.
    pub fn is_newly_restored(&self, node_id: i32) -> bool {
        self.broker(node_id).is_some_and(|broker| {
            broker.directory_id.is_empty() && broker.listeners.iter().all(|it| it.name == SECURED_PLACEHOLDER)
        })
    }

    /// What such a broker must enforce if its restore point has no record of that.
    pub(super) fn inferred_access_control(&self, node_id: i32) -> Option<AccessControl> {
        let broker =
            self.broker(node_id).filter(|_| self.level() < INTEGRITY_LEVEL && self.is_newly_restored(node_id))?;
        Some(AccessControl {
            authenticates: !broker.listeners.is_empty(),
            authorizes: self.acls().iter().next().is_some(),
        })
    }

    /// Where a topic is being restored from; `None` once it is complete, and for any other topic.
    pub fn restore_source(&self, topic_id: Uuid) -> Option<&RestoreSource> {
        self.restore_sources.get(&topic_id)
    }

    /// The topic that is being restored from this restore point, if any.
    pub fn topic_restored_from(&self, cluster_id: &str, point: &str) -> Option<&str> {
        let (id, _) = self.restore_sources.iter().find(|(_, it)| it.cluster_id == cluster_id && it.point == point)?;
        self.topic_by_id(*id).map(|topic| &*topic.name)
    }

    /// Whether both differ only in what backups themselves record, which a restore drops.
    pub fn restores_like(&self, other: &Image) -> bool {
        let Image { version, last_proposals, backup_damage, restore_points, .. } = other.clone();
        let aligned = Image { version, last_proposals, backup_damage, restore_points, ..self.clone() };
        aligned == *other
    }

    /// The ids of the restore points that were completed and not deleted, from feature level 5.
    pub fn restore_points(&self) -> impl Iterator<Item = &str> {
        self.restore_points.iter().map(String::as_str)
    }

    pub(super) fn change_restore_points(&mut self, record: &RestorePointsChanged) -> Outcome {
        self.restore_points.extend(record.added.iter().cloned());
        for id in &record.removed {
            self.restore_points.remove(id);
        }
        Outcome::Done
    }

    /// Some of the damaged objects of each damaged restore point.
    pub fn backup_damage(&self) -> &[BackupDamage] {
        &self.backup_damage
    }

    pub(super) fn change_backup_damage(&mut self, record: &BackupDamageChanged) -> Outcome {
        self.backup_damage = Arc::new(record.objects.clone());
        Outcome::Done
    }

    pub(super) fn start_topic_restore(&mut self, record: &TopicRestoreStarted) -> Result<Outcome, RecordError> {
        let id = topic_id(&record.created.id)?;
        let is_repeated = self.topic_by_id(id).is_some();
        self.create_topic(&record.created)?;
        if !is_repeated {
            self.restore_sources.insert(id, record.source.clone());
        }
        Ok(Outcome::Done)
    }

    pub(super) fn complete_topic_restore(&mut self, record: &TopicRestoreCompleted) -> Result<Outcome, RecordError> {
        let id = topic_id(&record.topic_id)?;
        self.topic_by_id(id).ok_or(RecordError::UnknownTopic(id))?;
        self.restore_sources.remove(&id);
        Ok(Outcome::Done)
    }
}

impl Partition {
    /// The number of replicas once a reassignment or a forced recovery has ended.
    pub fn intended_replica_count(&self) -> usize {
        self.recovery.as_ref().map_or(0, |recovery| recovery.nodes.len()).max(self.replicas.len())
    }
}
