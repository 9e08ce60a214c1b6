//! The planner's working copy of a cluster: the replicas of every partition, and the load that they
//! put on brokers. Brokers, racks, topics and partitions are identified by their index here.

use std::collections::BTreeMap;

use leat_metadata::Replica;
use leat_metadata::record::{BrokerMode, TopicRole};

use super::Move;
use super::volume::Volume;
use crate::{Cluster, PartitionId};

/// A partition this many times smaller than the average counts as empty. Moving it cannot even out
/// bytes, so it is free to even out counts.
const NEGLIGIBLE_RATIO: f64 = 64.0;

#[derive(Debug, Default)]
pub(super) struct Broker {
    pub node_id: i32,
    /// Brokers without a rack share one.
    pub rack: usize,
    /// It is up, has reported, is active, and is not about to be unregistered.
    pub is_balanced: bool,
    pub is_writable: bool,
    pub has_sql_tag: bool,
    pub volume: Option<Volume>,
    /// The sum of its partitions' loads.
    pub load: f64,
    /// In ascending order, and therefore by size.
    pub partitions: Vec<usize>,
    pub leaders: u32,
}

impl Broker {
    /// Whether balancing may give it replicas and leaders.
    pub(super) fn is_target(&self) -> bool {
        self.is_balanced && self.is_writable
    }
}

#[derive(Debug)]
pub(super) struct Partition {
    pub id: PartitionId,
    pub topic: usize,
    pub bytes: u64,
    /// Its bytes, or 0 if they are negligible.
    pub load: f64,
    /// Its replicas in the image.
    pub original: Vec<usize>,
    /// Its planned replicas, the preferred leader first.
    pub replicas: Vec<usize>,
    /// The replicas that are known to be out of sync.
    pub lagging: Vec<usize>,
    pub is_pinned: bool,
    /// Balancing may change its replicas, now or after its current move.
    pub is_movable: bool,
    /// It may leave a full disk, even if another of its brokers is down or in maintenance.
    pub can_relieve: bool,
    pub is_moving: bool,
    /// It holds the state of a pipeline, and some brokers are tagged for that.
    pub needs_tag: bool,
}

#[derive(Debug, Default)]
pub(super) struct Topic {
    /// In ascending order, and therefore by size.
    pub partitions: Vec<usize>,
    /// By broker. Empty for a topic with one partition, which cannot be spread.
    pub replicas: Vec<u32>,
    /// Like `replicas`.
    pub leaders: Vec<u32>,
}

#[derive(Debug)]
pub(super) struct Layout {
    pub brokers: Vec<Broker>,
    pub rack_count: usize,
    pub topics: Vec<Topic>,
    /// Ordered by size.
    pub partitions: Vec<Partition>,
    /// Partitions of at most this size have no load.
    pub negligible_bytes: f64,
    /// The partition of each change so far, in order.
    pub changes: Vec<usize>,
    /// No broker that can take replicas has space below the high mark.
    pub are_all_disks_high: bool,
}

impl Layout {
    pub(super) fn new(cluster: Cluster<'_>) -> Layout {
        let mut layout = Layout {
            brokers: Vec::new(),
            rack_count: 0,
            topics: Vec::new(),
            partitions: Vec::new(),
            negligible_bytes: 0.0,
            changes: Vec::new(),
            are_all_disks_high: false,
        };
        layout.read_brokers(cluster);
        layout.read_partitions(cluster);
        layout.count_load();
        for broker in &mut layout.brokers {
            broker.is_balanced &= !(broker.partitions.is_empty() && cluster.image.is_vacated(broker.node_id));
        }
        let has_space = |broker: &Broker| broker.volume.is_none_or(|it| it.space(super::volume::URGENT_HEADROOM) > 0.0);
        layout.are_all_disks_high = !layout.brokers.iter().any(|broker| broker.is_target() && has_space(broker));
        layout
    }

    fn read_brokers(&mut self, cluster: Cluster<'_>) {
        let mut racks = BTreeMap::from([(None, 0)]);
        for broker in cluster.image.brokers() {
            let observed = cluster.observed.brokers.get(&broker.node_id);
            let report = observed.filter(|it| it.has_reported);
            let next_rack = racks.len();
            self.brokers.push(Broker {
                node_id: broker.node_id,
                rack: *racks.entry(broker.rack.as_deref()).or_insert(next_rack),
                is_balanced: report.is_some() && cluster.image.broker_mode(broker.node_id) == BrokerMode::Active,
                is_writable: observed.is_some_and(|it| it.is_writable),
                has_sql_tag: cluster.image.has_sql_tag(broker.node_id),
                volume: report.and_then(|it| Volume::new(it.disk?, cluster.settings.disk_high_percent)),
                ..Broker::default()
            });
        }
        self.rack_count = racks.len();
    }

    fn read_partitions(&mut self, cluster: Cluster<'_>) {
        let mut indexes: BTreeMap<i32, usize> = self.brokers.iter().map(|it| it.node_id).zip(0..).collect();
        let has_tags = self.brokers.iter().any(|broker| broker.has_sql_tag);
        for topic in cluster.image.topics() {
            for (partition, index) in topic.partitions.iter().zip(0..) {
                let observed = cluster.observed.partitions.get(&(topic.id, index));
                let bytes = observed.map_or(0, |it| it.bytes());
                let stored = |node_id| {
                    let report = observed.and_then(|it| it.replica_bytes.iter().find(|(node, _)| *node == node_id));
                    report.map_or(0, |(_, bytes)| *bytes)
                };
                let (mut replicas, mut lagging) = (Vec::with_capacity(partition.replicas.len()), Vec::new());
                for replica in &partition.replicas {
                    // A replica can name a broker that has not registered yet.
                    let broker = *indexes.entry(replica.node_id).or_insert_with(|| {
                        self.brokers.push(Broker { node_id: replica.node_id, ..Broker::default() });
                        self.brokers.len() - 1
                    });
                    replicas.push(broker);
                    if partition.reassignment.is_some() {
                        if let Some(volume) = &mut self.brokers[broker].volume {
                            volume.incoming += (bytes - stored(replica.node_id)) as f64;
                        }
                    } else if observed.is_some_and(|it| it.leader.is_some() && !it.in_sync.contains(&replica.node_id)) {
                        lagging.push(broker);
                    }
                }
                for replica in partition.removing() {
                    if let Some(volume) = indexes.get(&replica.node_id).and_then(|&it| self.brokers[it].volume.as_mut())
                    {
                        volume.outgoing += stored(replica.node_id) as f64;
                    }
                }
                let are_brokers_balanced = replicas.iter().all(|&broker| self.brokers[broker].is_balanced);
                let is_leaving = |it: &Replica| cluster.image.broker_mode(it.node_id) == BrokerMode::Decommissioning;
                let is_unrestricted = !partition.is_pinned && partition.recovery.is_none();
                self.partitions.push(Partition {
                    id: (topic.id, index),
                    topic: self.topics.len(),
                    bytes,
                    load: 0.0,
                    original: replicas.clone(),
                    replicas,
                    lagging,
                    is_pinned: partition.is_pinned,
                    is_movable: is_unrestricted && are_brokers_balanced,
                    can_relieve: is_unrestricted && !partition.replicas.iter().any(is_leaving),
                    is_moving: partition.reassignment.is_some(),
                    needs_tag: has_tags && topic.role == TopicRole::State,
                });
            }
            let counts = if topic.partitions.len() > 1 { vec![0; self.brokers.len()] } else { Vec::new() };
            self.topics.push(Topic { partitions: Vec::new(), replicas: counts.clone(), leaders: counts });
        }
        for topic in self.topics.iter_mut().filter(|topic| !topic.replicas.is_empty()) {
            topic.replicas.resize(self.brokers.len(), 0);
            topic.leaders.resize(self.brokers.len(), 0);
        }
        self.partitions.sort_by_cached_key(|partition| partition.bytes);
    }

    fn count_load(&mut self) {
        let total: f64 = self.partitions.iter().map(|partition| partition.bytes as f64).sum();
        let negligible = total / self.partitions.len().max(1) as f64 / NEGLIGIBLE_RATIO;
        self.negligible_bytes = negligible;
        for (index, partition) in self.partitions.iter_mut().enumerate() {
            partition.load = if partition.bytes as f64 > negligible { partition.bytes as f64 } else { 0.0 };
            let topic = &mut self.topics[partition.topic];
            topic.partitions.push(index);
            for (position, &broker) in partition.replicas.iter().enumerate() {
                self.brokers[broker].load += partition.load;
                self.brokers[broker].partitions.push(index);
                self.brokers[broker].leaders += u32::from(position == 0);
                if !topic.replicas.is_empty() {
                    topic.replicas[broker] += 1;
                    topic.leaders[broker] += u32::from(position == 0);
                }
            }
        }
    }

    /// Plans these replicas for a partition.
    pub(super) fn assign(&mut self, index: usize, replicas: Vec<usize>) {
        let previous = std::mem::take(&mut self.partitions[index].replicas);
        for &broker in previous.iter().filter(|broker| !replicas.contains(broker)) {
            self.count_replica(index, broker, -1);
        }
        for &broker in replicas.iter().filter(|broker| !previous.contains(broker)) {
            self.count_replica(index, broker, 1);
        }
        for (leader, change) in [(previous.first(), -1), (replicas.first(), 1)] {
            let Some(&leader) = leader else { continue };
            self.brokers[leader].leaders = self.brokers[leader].leaders.saturating_add_signed(change);
            if let Some(count) = self.topics[self.partitions[index].topic].leaders.get_mut(leader) {
                *count = count.saturating_add_signed(change);
            }
        }
        self.partitions[index].replicas = replicas;
        self.changes.push(index);
    }

    fn count_replica(&mut self, index: usize, broker_index: usize, change: i32) {
        let (partition, broker) = (&self.partitions[index], &mut self.brokers[broker_index]);
        broker.load += f64::from(change) * partition.load;
        match broker.partitions.binary_search(&index) {
            Ok(position) => _ = broker.partitions.remove(position),
            Err(position) => broker.partitions.insert(position, index),
        }
        if let Some(count) = self.topics[partition.topic].replicas.get_mut(broker_index) {
            *count = count.saturating_add_signed(change);
        }
        if let Some(volume) = &mut broker.volume {
            let bytes = f64::from(change) * partition.bytes as f64;
            if partition.original.contains(&broker_index) {
                volume.outgoing -= bytes;
            } else {
                volume.incoming += bytes;
            }
        }
    }

    /// Moves one replica, which keeps its position in the list.
    pub(super) fn relocate(&mut self, index: usize, source: usize, target: usize) {
        let replicas = self.partitions[index].replicas.iter().map(|&it| if it == source { target } else { it });
        self.assign(index, replicas.collect());
    }

    /// Whether a partition belongs on tagged brokers, and this one is not.
    pub(super) fn lacks_tag(&self, index: usize, broker: usize) -> bool {
        self.partitions[index].needs_tag && !self.brokers[broker].has_sql_tag
    }

    /// Whether a move would take a replica or a leadership away from the tagged brokers.
    pub(super) fn loses_tag(&self, index: usize, source: usize, target: usize) -> bool {
        self.lacks_tag(index, target) && !self.lacks_tag(index, source)
    }

    /// How many of these brokers are in a rack.
    pub(super) fn count_in_rack(&self, brokers: &[usize], rack: usize) -> usize {
        brokers.iter().filter(|&&broker| self.brokers[broker].rack == rack).count()
    }

    /// The bytes that `target` can take from `source`; negative if not even an empty replica.
    pub(super) fn space(&self, source: usize, target: usize, headroom: f64) -> f64 {
        let source = self.brokers[source].volume.as_ref();
        self.brokers[target].volume.map_or(f64::INFINITY, |it| it.space_for(source, headroom, self.are_all_disks_high))
    }

    /// The partitions whose replicas differ from the image, in the order of their first change.
    pub(super) fn changed(&self) -> Vec<usize> {
        let mut is_listed = vec![false; self.partitions.len()];
        let is_changed = |index: usize| self.partitions[index].replicas != self.partitions[index].original;
        let changes = self.changes.iter().copied();
        changes.filter(|&index| !std::mem::replace(&mut is_listed[index], true) && is_changed(index)).collect()
    }

    pub(super) fn moves(&self) -> Vec<Move> {
        let nodes = |brokers: &[usize]| brokers.iter().map(|&broker| self.brokers[broker].node_id).collect();
        let to_move = |index: usize| {
            let Partition { id, original, replicas, bytes, .. } = &self.partitions[index];
            let added = replicas.iter().filter(|broker| !original.contains(broker)).count() as u64;
            Move { partition: *id, from: nodes(original), to: nodes(replicas), bytes: bytes.saturating_mul(added) }
        };
        self.changed().into_iter().map(to_move).collect()
    }
}
