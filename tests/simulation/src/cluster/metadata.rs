//! The cluster's metadata: nodes follow the image, and operators, new nodes and leaders change it.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::{Bytes, BytesMut};
use leat_metadata::record::{
    Batch, BrokerJoined, BrokerRegistered, Kind, MetadataReplica, PartitionReassigned, Placement,
    ReassignmentCompleted, TopicCreated,
};
use leat_metadata::{Image, Partition, Record, Replica};
use leat_protocol::Uuid;
use leat_protocol::records::{BatchHeader, Builder, Compression, records};
use leat_replica::{Acks, Event, Wanted};
use leat_storage::GroupId;

use super::super::disk::BATCH_BYTES_MAX;
use super::Plant;
use super::effects::roster;
use super::node::{Held, Token};
use super::world::{World, tell};

/// Steps between two changes that are asked for.
const ASK_EVERY: u32 = 50;

/// Replicas of a partition.
const REPLICAS: usize = 3;

impl World {
    /// A node applies a committed batch of the metadata.
    pub(super) fn apply_metadata(&mut self, at: usize, index: u64, batch: &Bytes) -> Result<(), String> {
        let skips = self.options.plant == Some(Plant::MetadataSkipped) && at == 1 && index.is_multiple_of(5);
        for record in records(batch, BATCH_BYTES_MAX).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let changes = Batch::decode(&record.value.unwrap_or_default()).map_err(|error| error.to_string())?;
            if !skips {
                self.nodes[at].image.apply_batch(&changes);
            }
        }
        if index > self.operator.image.0 && !skips {
            self.operator.image = (index, self.nodes[at].image.clone());
        }
        let mut checksum = DefaultHasher::new();
        self.nodes[at].image.to_snapshot().hash(&mut checksum);
        let known = *self.images.entry(index).or_insert(checksum.finish());
        match known == checksum.finish() {
            true => Ok(()),
            false => Err(format!("node {} has another image than others after entry {index}", at + 1)),
        }
    }

    /// A node asks the metadata's leader what is decided; once it has applied that, it opens what it holds.
    pub(super) fn meet(&mut self, at: usize) -> Result<(), String> {
        if self.nodes[at].decided.is_none() {
            let leads =
                |node: &super::node::Node| node.up && node.held.get(&GroupId::METADATA).is_some_and(Held::leads);
            let leader = self.nodes.iter().find(|node| leads(node));
            let Some(leader) = leader.filter(|leader| !self.network.is_cut(leader.id, self.nodes[at].id)) else {
                return Ok(());
            };
            let decided = leader.held[&GroupId::METADATA].replica.as_ref().and_then(|replica| replica.decided());
            self.nodes[at].decided = decided;
        }
        let applied = self.nodes[at].held.get(&GroupId::METADATA).and_then(|held| held.replica.as_ref());
        let applied = applied.filter(|replica| !replica.is_recovering()).map_or(0, |replica| replica.applied());
        if self.nodes[at].decided.is_some_and(|decided| applied >= decided) {
            self.nodes[at].caught_up = true;
            return self.follow(at);
        }
        Ok(())
    }

    /// Makes the replicas of a node what its image says.
    pub(super) fn follow(&mut self, at: usize) -> Result<(), String> {
        if !self.nodes[at].caught_up {
            return Ok(());
        }
        let node = &self.nodes[at];
        let mut placed: Vec<(GroupId, u64)> = Vec::new();
        for topic in node.image.topics() {
            for (partition, decided) in (0..).zip(&topic.partitions) {
                if let Some(own) = decided.replica_on(node.id) {
                    placed.push((GroupId { topic_id: topic.id, partition }, own.id));
                }
            }
        }
        let stays =
            |group: &GroupId, held: &Held| *group == GroupId::METADATA || placed.contains(&(*group, held.replica_id));
        let node = &mut self.nodes[at];
        node.held.retain(|group, held| stays(group, held));
        for (group, replica_id) in placed {
            if !self.nodes[at].held.contains_key(&group) {
                let disk = self.new_disk();
                self.nodes[at].held.insert(group, Held::new(replica_id, disk));
            }
            let held = &self.nodes[at].held[&group];
            if held.replica.is_none() && held.damage.is_none() {
                self.open(at, group)?;
            }
            if !self.nodes[at].up {
                return Ok(());
            }
        }
        for group in self.groups_of(at) {
            let node = &mut self.nodes[at];
            let roster = node.placement(group).map(|placed| roster(group, placed)).unwrap_or_default();
            if let Some(replica) = node.held.get_mut(&group).and_then(|held| held.replica.as_mut()) {
                replica.set_roster(roster);
            }
            let (upto, term) = node.placement(group).map_or((0, 0), |placed| placed.decided);
            let held = node.held.get(&group).and_then(|held| held.replica.as_ref());
            if held.is_some_and(|replica| replica.applied() < upto && replica.has_end_of(upto, term)) {
                self.event(at, group, Event::Committed { upto })?;
            }
        }
        Ok(())
    }

    /// A node takes the next step towards the members that are wanted, or tells that there is none left.
    pub(super) fn steer(&mut self, at: usize) -> Result<(), String> {
        if !self.nodes[at].caught_up {
            self.meet(at)?;
        }
        for group in self.groups_of(at) {
            self.arrived(at, group)?;
            self.mend(at, group)?;
            self.force(at, group)?;
            let node = &self.nodes[at];
            let changing = node.placement(group).filter(|placed| placed.change.is_some());
            let Some((placed, held)) = changing.zip(node.held.get(&group)) else { continue };
            let ids = |replicas: &[Replica]| replicas.iter().map(|replica| replica.id).collect();
            let wanted = Wanted { voters: ids(&placed.replicas), learners: ids(&placed.observers) };
            let replica_ids = placed.wanted_ids();
            let Some(replica) = &held.replica else { continue };
            match replica.has_members(&wanted) {
                None => self.event(at, group, Event::Members { wanted })?,
                Some((index, term)) => {
                    let topic_id = group.topic_id.as_bytes().to_vec();
                    let partition = group.partition;
                    let done = ReassignmentCompleted { topic_id, partition, replica_ids, index, term };
                    self.decide(Kind::ReassignmentCompleted(done))?;
                }
            }
        }
        Ok(())
    }

    /// Has the metadata's leader propose a change, where there is one.
    pub(super) fn decide(&mut self, kind: Kind) -> Result<(), String> {
        self.decide_all(vec![kind])
    }

    fn decide_all(&mut self, kinds: Vec<Kind>) -> Result<(), String> {
        let leads = |at: &usize| {
            self.nodes[*at].runs(self.now) && self.nodes[*at].held.get(&GroupId::METADATA).is_some_and(Held::leads)
        };
        // Whoever has asked waits a while for what becomes of it.
        let Some(at) = (0..self.nodes.len()).find(leads).filter(|_| self.now >= self.asked + ASK_EVERY) else {
            return Ok(());
        };
        self.asked = self.now;
        tell!(self, "asked of the metadata: {kinds:?}");
        let records: Vec<Record> = kinds.into_iter().map(Record::from).collect();
        let mut builder = Builder::new(Compression::None, None);
        builder.push(self.nodes[at].wall_ms(self.now), None, Some(&Batch::from(records).encode()), &[]);
        let batch = builder.finish().map_err(|error| error.to_string())?;
        let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
        let batch = BytesMut::from(&batch[..]);
        self.event(at, GroupId::METADATA, Event::Propose { batch, header, acks: Acks::All, token: Token::Nobody })
    }

    /// The node whose image is the newest.
    pub(super) fn newest_image(&self) -> Option<usize> {
        (0..self.nodes.len()).filter(|at| !self.nodes[*at].lost).max_by_key(|at| self.nodes[*at].image.version())
    }

    /// What operators and new nodes ask of the metadata: topics, members, other replicas, and lost ones replaced.
    pub(super) fn operate(&mut self) -> Result<(), String> {
        let image = self.operator.image.1.clone();
        if image.brokers().next().is_none() {
            let register =
                |it: MetadataReplica| BrokerRegistered { node_id: it.node_id, ..BrokerRegistered::default() };
            return self.decide_all(self.founders().into_iter().map(register).map(Kind::BrokerRegistered).collect());
        }
        for &(name, topic_id, partitions) in self.topics() {
            if image.topic_by_id(topic_id).is_none() {
                return self.create(name, topic_id, partitions);
            }
        }
        self.admit(&image)?;
        let partitions = image.topics().flat_map(|topic| {
            let group = |partition| GroupId { topic_id: topic.id, partition };
            (0..).zip(&topic.partitions).map(move |(index, decided)| (group(index), decided.clone()))
        });
        let partitions: Vec<(GroupId, Partition)> = partitions.collect();
        self.unregister()?;
        for (group, decided) in &partitions {
            if self.recover(*group, decided)? {
                return Ok(());
            }
            let leaves = |node: &i32| self.nodes[*node as usize - 1].lost || self.operator.draining == Some(*node);
            let (left, kept): (Vec<i32>, Vec<i32>) = decided.replicas.iter().map(|it| it.node_id).partition(leaves);
            match (left.first(), kept.first()) {
                (None, _) => {}
                // An operator's mistake: the new replicas have no live majority.
                (Some(&left), Some(&kept)) if self.options.operated && !self.options.stored && !self.healed => {
                    let kept = if self.random.per_mille(300) { vec![kept, left] } else { vec![kept] };
                    return self.reassign(*group, kept, 2);
                }
                _ => return self.reassign(*group, kept, REPLICAS),
            }
        }
        if self.healed || !self.random.per_mille(150) {
            return Ok(());
        }
        let (group, decided) = &partitions[self.random.below(partitions.len())];
        let stay = |replica: &&Replica| replica.id % 2 == u64::from(self.now) % 2;
        let kept = decided.replicas.iter().filter(stay).map(|replica| replica.node_id).collect();
        if decided.change.is_none() {
            return self.reassign(*group, kept, REPLICAS);
        }
        match self.random.below(5) {
            0 => self.cancel(*group),
            1 => self.reassign(*group, kept, REPLICAS),
            _ => Ok(()),
        }
    }

    pub(super) fn create(&mut self, name: &str, id: Uuid, count: usize) -> Result<(), String> {
        let is_pair = self.options.operated && !self.options.stored && self.random.per_mille(300);
        let replicas = if is_pair { 2 } else { REPLICAS };
        let partitions = (0..count).map(|_| Placement { nodes: self.some_nodes(Vec::new(), replicas) }).collect();
        let topic = TopicCreated { name: name.into(), id: id.as_bytes().to_vec(), partitions, configs: Vec::new() };
        self.decide(Kind::TopicCreated(topic))
    }

    /// Up to `count` nodes that hold or may hold replicas, these among them.
    fn some_nodes(&mut self, mut nodes: Vec<i32>, count: usize) -> Vec<i32> {
        let known =
            |node: &&super::node::Node| !node.lost && !node.held.is_empty() && self.operator.draining != Some(node.id);
        let known: Vec<i32> = self.nodes.iter().filter(known).map(|node| node.id).collect();
        while nodes.len() < count.min(known.len()) {
            let id = known[self.random.below(known.len())];
            if !nodes.contains(&id) {
                nodes.push(id);
            }
        }
        nodes
    }

    pub(super) fn reassign(&mut self, group: GroupId, kept: Vec<i32>, count: usize) -> Result<(), String> {
        self.summary.moves += 1;
        let nodes = self.some_nodes(kept, count);
        let fewest = self.operator.fewest.entry(group).or_insert(REPLICAS);
        *fewest = nodes.len().min(*fewest);
        let target = Some(Placement { nodes });
        let topic_id = group.topic_id.as_bytes().to_vec();
        self.decide(Kind::PartitionReassigned(PartitionReassigned { topic_id, partition: group.partition, target }))
    }

    pub(super) fn cancel(&mut self, group: GroupId) -> Result<(), String> {
        let topic_id = group.topic_id.as_bytes().to_vec();
        let asked = PartitionReassigned { topic_id, partition: group.partition, target: None };
        self.decide(Kind::PartitionReassigned(asked))
    }

    pub(super) fn founders(&self) -> Vec<MetadataReplica> {
        let founders = self.nodes[0].met.founders.iter();
        founders.map(|held| MetadataReplica { node_id: held.node_id, replica_id: held.id }).collect()
    }

    /// A node that is no member yet joins; one that has become one begins.
    fn admit(&mut self, image: &Image) -> Result<(), String> {
        let waits = |node: &super::node::Node| !node.lost && node.held.is_empty();
        let Some(at) = self.nodes.iter().position(waits) else { return Ok(()) };
        let id = self.nodes[at].id;
        let Some(own) = image.metadata().replica_on(id) else {
            let founders = self.founders();
            let folder = u128::from(id.unsigned_abs()).to_be_bytes().to_vec();
            return self.decide(Kind::BrokerJoined(BrokerJoined {
                node_id: id,
                folder,
                peer: String::new(),
                founders,
            }));
        };
        tell!(self, "node {id} is a member");
        let disk = self.new_disk();
        let node = &mut self.nodes[at];
        node.met.observers.push(own);
        node.held.insert(GroupId::METADATA, Held::new(own.id, disk));
        Ok(())
    }
}
