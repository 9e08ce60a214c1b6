//! Cluster metadata: nodes reconcile their replicas with the image, and operators, new nodes and
//! leaders change it.

use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::{Bytes, BytesMut};
use leat_metadata::record::{
    Batch, BrokerJoined, BrokerRegistered, FeatureSet, Kind, MetadataReplica, PartitionReassigned, Placement,
    ReassignmentCompleted, TopicCreated,
};
use leat_metadata::{Image, LEAT_FEATURE_NAME, Partition, Record, Replica, SERVING_LEVEL_MIN, SUPPORTED_LEVELS};
use leat_protocol::Uuid;
use leat_protocol::records::{BatchHeader, Builder, Compression, records};
use leat_replica::{Acks, Event, TargetMembership};
use leat_storage::GroupId;

use super::super::disk::BATCH_BYTES_MAX;
use super::InjectedBug;
use super::effects::roster;
use super::node::{HostedReplica, Token};
use super::world::{World, trace};

/// Minimum number of steps between two proposed changes.
const PROPOSAL_INTERVAL_STEPS: u32 = 50;

/// The replication factor of topics, except for those that the operator creates or reassigns with
/// fewer replicas.
const REPLICATION_FACTOR: usize = 3;

impl World {
    /// Applies a committed metadata batch on a node.
    pub(super) fn apply_metadata(&mut self, node_index: usize, index: u64, batch: &Bytes) -> Result<(), String> {
        let skips_batch =
            self.options.bug == Some(InjectedBug::MetadataSkipped) && node_index == 1 && index.is_multiple_of(5);
        for record in records(batch, BATCH_BYTES_MAX).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let changes = Batch::decode(&record.value.unwrap_or_default()).map_err(|error| error.to_string())?;
            if !skips_batch {
                self.nodes[node_index].image.apply_batch(&changes);
            }
        }
        if index > self.operator.newest_image.0 && !skips_batch {
            self.operator.newest_image = (index, self.nodes[node_index].image.clone());
        }
        let mut checksum = DefaultHasher::new();
        self.nodes[node_index].image.to_snapshot().hash(&mut checksum);
        let expected_checksum = *self.image_checksums.entry(index).or_insert(checksum.finish());
        match expected_checksum == checksum.finish() {
            true => Ok(()),
            false => Err(format!(
                "the image of node {} differs from that of other nodes after entry {index}",
                node_index + 1
            )),
        }
    }

    /// A node queries the metadata leader for its commit index. Once it has applied that index, it
    /// opens its replicas.
    pub(super) fn catch_up(&mut self, node_index: usize) -> Result<(), String> {
        if self.nodes[node_index].catch_up_index.is_none() {
            let is_metadata_leader = |node: &super::node::Node| {
                node.is_up && node.replicas.get(&GroupId::METADATA).is_some_and(HostedReplica::is_established_leader)
            };
            let leader = self.nodes.iter().find(|node| is_metadata_leader(node));
            let Some(leader) = leader.filter(|leader| !self.network.is_cut(leader.id, self.nodes[node_index].id))
            else {
                return Ok(());
            };
            let commit_index =
                leader.replicas[&GroupId::METADATA].replica.as_ref().and_then(|replica| replica.leader_commit_index());
            self.nodes[node_index].catch_up_index = commit_index;
        }
        let applied =
            self.nodes[node_index].replicas.get(&GroupId::METADATA).and_then(|hosted| hosted.replica.as_ref());
        let applied = applied.filter(|replica| !replica.is_recovering()).map_or(0, |replica| replica.applied());
        if self.nodes[node_index].catch_up_index.is_some_and(|commit_index| applied >= commit_index) {
            self.nodes[node_index].is_caught_up = true;
            return self.reconcile(node_index);
        }
        Ok(())
    }

    /// Reconciles a node's replicas with its image.
    pub(super) fn reconcile(&mut self, node_index: usize) -> Result<(), String> {
        if !self.nodes[node_index].is_caught_up {
            return Ok(());
        }
        let node = &self.nodes[node_index];
        let mut assigned: Vec<(GroupId, u64)> = Vec::new();
        for topic in node.image.topics() {
            for (partition, assignment) in (0..).zip(&topic.partitions) {
                if let Some(local_replica) = assignment.replica_on(node.id) {
                    assigned.push((GroupId { topic_id: topic.id, partition }, local_replica.id));
                }
            }
        }
        let is_still_assigned = |group: &GroupId, hosted: &HostedReplica| {
            *group == GroupId::METADATA || assigned.contains(&(*group, hosted.replica_id))
        };
        let node = &mut self.nodes[node_index];
        node.replicas.retain(|group, hosted| is_still_assigned(group, hosted));
        for (group, replica_id) in assigned {
            if !self.nodes[node_index].replicas.contains_key(&group) {
                let disk = self.new_disk();
                self.nodes[node_index].replicas.insert(group, HostedReplica::new(replica_id, disk));
            }
            let hosted = &self.nodes[node_index].replicas[&group];
            if hosted.replica.is_none() && hosted.corruption.is_none() {
                self.open_replica(node_index, group)?;
            }
            if !self.nodes[node_index].is_up {
                return Ok(());
            }
        }
        for group in self.groups_of(node_index) {
            let node = &mut self.nodes[node_index];
            let roster = node.placement(group).map(|assigned| roster(group, assigned)).unwrap_or_default();
            if let Some(replica) = node.replicas.get_mut(&group).and_then(|hosted| hosted.replica.as_mut()) {
                replica.set_roster(roster);
            }
            let (change_index, term) = node.placement(group).map_or((0, 0), |assigned| assigned.committed_change);
            let hosted = node.replicas.get(&group).and_then(|hosted| hosted.replica.as_ref());
            if hosted.is_some_and(|replica| {
                replica.applied() < change_index && replica.has_entry_as_follower(change_index, term)
            }) {
                self.event(node_index, group, Event::Committed { commit_index: change_index })?;
            }
        }
        Ok(())
    }

    /// Takes the next step in the reconfiguration of each of a node's groups, or reports that it is
    /// complete.
    pub(super) fn reconfigure(&mut self, node_index: usize) -> Result<(), String> {
        if !self.nodes[node_index].is_caught_up {
            self.catch_up(node_index)?;
        }
        for group in self.groups_of(node_index) {
            self.install_snapshot(node_index, group)?;
            self.repair(node_index, group)?;
            self.apply_forced_recovery(node_index, group)?;
            self.shed_leadership(node_index, group)?;
            let node = &self.nodes[node_index];
            let reassigning = node.placement(group).filter(|placement| placement.reassignment.is_some());
            let Some((placement, hosted)) = reassigning.zip(node.replicas.get(&group)) else { continue };
            let ids = |replicas: &[Replica]| replicas.iter().map(|replica| replica.id).collect();
            let target = TargetMembership { voters: ids(&placement.replicas), learners: ids(&placement.observers) };
            let replica_ids = placement.target_ids();
            let Some(replica) = &hosted.replica else { continue };
            match replica.completed_change(&target) {
                None => self.event(node_index, group, Event::Reconfigure { target })?,
                Some((index, term)) => {
                    let topic_id = group.topic_id.as_bytes().to_vec();
                    let partition = group.partition;
                    let voter_ids = if group.topic_id.is_nil() { target.voters } else { Vec::new() };
                    let done = ReassignmentCompleted { topic_id, partition, replica_ids, index, term, voter_ids };
                    self.propose_change(Kind::ReassignmentCompleted(done))?;
                }
            }
        }
        if self.options.with_operator { self.run_controller(node_index) } else { Ok(()) }
    }

    /// A running node that believes that it leads the metadata.
    pub(super) fn metadata_leader(&self) -> Option<usize> {
        self.nodes.iter().position(|node| {
            node.is_running(self.now)
                && node.replicas.get(&GroupId::METADATA).is_some_and(HostedReplica::is_established_leader)
        })
    }

    /// The metadata leader, unless the last proposal is so recent that its outcome is awaited.
    pub(super) fn ready_metadata_leader(&self) -> Option<usize> {
        self.metadata_leader().filter(|_| self.now >= self.last_proposal_step + PROPOSAL_INTERVAL_STEPS)
    }

    /// Proposes a change on the metadata leader, if there is one.
    pub(super) fn propose_change(&mut self, kind: Kind) -> Result<(), String> {
        self.propose_records(vec![kind.into()])
    }

    pub(super) fn propose_records(&mut self, records: Vec<Record>) -> Result<(), String> {
        self.note_reassignments(&records);
        let Some(node_index) = self.ready_metadata_leader() else { return Ok(()) };
        self.last_proposal_step = self.now;
        self.propose_on(node_index, records)
    }

    /// Notes what the checks must know of a reassignment from the moment that it can be committed.
    pub(super) fn note_reassignments(&mut self, records: &[Record]) {
        for record in records {
            let Some(Kind::PartitionReassigned(PartitionReassigned { topic_id, partition, target })) = &record.kind
            else {
                continue;
            };
            let group = GroupId { topic_id: Uuid::from_slice(topic_id).unwrap_or_default(), partition: *partition };
            if target.is_none() {
                self.operator.cancelled.insert((group.topic_id, group.partition));
            }
            let Some(target) = target else { continue };
            self.summary.reassignments += 1;
            let min_voters = self.operator.min_voters.entry(group).or_insert(REPLICATION_FACTOR);
            *min_voters = target.nodes.len().min(*min_voters);
        }
    }

    pub(super) fn propose_on(&mut self, node_index: usize, records: Vec<Record>) -> Result<(), String> {
        trace!(self, "proposed metadata changes: {records:?}");
        let mut builder = Builder::new(Compression::None, None);
        builder.push(self.nodes[node_index].wall_ms(self.now), None, Some(&Batch::from(records).encode()), &[]);
        let batch = builder.finish().map_err(|error| error.to_string())?;
        let header = BatchHeader::parse(&batch).map_err(|error| error.to_string())?;
        let batch = BytesMut::from(&batch[..]);
        self.event(
            node_index,
            GroupId::METADATA,
            Event::Propose {
                batch,
                header,
                first_sequence_max: None,
                marker_check: None,
                acks: Acks::All,
                token: Token::NoCaller,
            },
        )
    }

    /// Returns the node with the newest image.
    pub(super) fn node_with_newest_image(&self) -> Option<usize> {
        (0..self.nodes.len())
            .filter(|node_index| !self.nodes[*node_index].is_lost)
            .max_by_key(|node_index| self.nodes[*node_index].image.version())
    }

    /// Proposes the metadata changes that operators and new nodes request: creating topics,
    /// joining, reassigning partitions and replacing lost replicas.
    pub(super) fn propose_admin_changes(&mut self) -> Result<(), String> {
        let image = self.operator.newest_image.1.clone();
        if image.brokers().next().is_none() {
            let records = self.bootstrap_records();
            return self.propose_records(records);
        }
        for &(name, topic_id, partitions) in self.topics() {
            if image.topic_by_id(topic_id).is_none() {
                return self.create_topic(name, topic_id, partitions);
            }
        }
        self.admit_new_node(&image)?;
        let partitions = image.topics().flat_map(|topic| {
            let group = |partition| GroupId { topic_id: topic.id, partition };
            (0..).zip(&topic.partitions).map(move |(index, assignment)| (group(index), assignment.clone()))
        });
        let partitions: Vec<(GroupId, Partition)> = partitions.collect();
        self.follow_up_commands()?;
        for (group, assignment) in &partitions {
            if self.force_recovery_if_needed(*group, assignment)? {
                return Ok(());
            }
            let is_leaving = |node: &i32| self.nodes[*node as usize - 1].is_lost;
            let (leaving, retained_nodes): (Vec<i32>, Vec<i32>) =
                assignment.replicas.iter().map(|it| it.node_id).partition(is_leaving);
            match (leaving.first(), retained_nodes.first()) {
                (None, _) => {}
                // An operator's mistake: the new replicas have no live majority.
                (Some(&leaving), Some(&retained_nodes))
                    if self.options.with_operator && !self.options.real_files && !self.faults_disabled =>
                {
                    let retained_nodes =
                        if self.random.per_mille(300) { vec![retained_nodes, leaving] } else { vec![retained_nodes] };
                    return self.reassign(*group, retained_nodes, 2);
                }
                _ => return self.reassign(*group, retained_nodes, REPLICATION_FACTOR),
            }
        }
        if self.options.with_operator && !self.faults_disabled && self.random.per_mille(150) {
            return self.run_random_command().map(drop);
        }
        if self.faults_disabled || !self.random.per_mille(150) {
            return Ok(());
        }
        let (group, assignment) = &partitions[self.random.below(partitions.len())];
        let is_retained = |replica: &&Replica| replica.id % 2 == u64::from(self.now) % 2;
        let retained_nodes = assignment.replicas.iter().filter(is_retained).map(|replica| replica.node_id).collect();
        if assignment.reassignment.is_none() {
            return self.reassign(*group, retained_nodes, REPLICATION_FACTOR);
        }
        match self.random.below(5) {
            0 => self.cancel_reassignment(*group),
            1 => self.reassign(*group, retained_nodes, REPLICATION_FACTOR),
            _ => Ok(()),
        }
    }

    /// Registers the initial voters. Only a cluster with an operator has the feature level of its
    /// commands; most count as upgraded, and so do not balance until the operator turns that on.
    fn bootstrap_records(&mut self) -> Vec<Record> {
        let (max_supported_level, levels) = match self.options.with_operator {
            false => (0, &[][..]),
            true if self.random.per_mille(250) => (SUPPORTED_LEVELS.max_level, &[SERVING_LEVEL_MIN][..]),
            true => (SUPPORTED_LEVELS.max_level, &[1, SERVING_LEVEL_MIN][..]),
        };
        let register = |MetadataReplica { node_id, .. }| {
            Kind::BrokerRegistered(BrokerRegistered { node_id, max_supported_level, ..BrokerRegistered::default() })
        };
        let set_level = |level: &u32| Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.into(), level: *level });
        self.initial_voters().into_iter().map(register).chain(levels.iter().map(set_level)).map(Record::from).collect()
    }

    pub(super) fn create_topic(&mut self, name: &str, id: Uuid, partition_count: usize) -> Result<(), String> {
        let has_two_replicas = self.options.with_operator && !self.options.real_files && self.random.per_mille(300);
        let replication_factor = if has_two_replicas { 2 } else { REPLICATION_FACTOR };
        let partitions =
            (0..partition_count).map(|_| Placement::new(self.pick_nodes(Vec::new(), replication_factor))).collect();
        let topic = TopicCreated {
            name: name.into(),
            id: id.as_bytes().to_vec(),
            partitions,
            configs: Vec::new(),
            ..Default::default()
        };
        self.propose_change(Kind::TopicCreated(topic))
    }

    /// Extends `nodes` to at most `count` with random nodes that can host replicas.
    pub(super) fn pick_nodes(&mut self, mut nodes: Vec<i32>, count: usize) -> Vec<i32> {
        let leaving = self.operator.decommissioning.map(|it| it.node);
        let eligible =
            |node: &&super::node::Node| !node.is_lost && !node.replicas.is_empty() && leaving != Some(node.id);
        let eligible: Vec<i32> = self.nodes.iter().filter(eligible).map(|node| node.id).collect();
        while nodes.len() < count.min(eligible.len()) {
            let id = eligible[self.random.below(eligible.len())];
            if !nodes.contains(&id) {
                nodes.push(id);
            }
        }
        nodes
    }

    /// Reassigns a partition without a plan, as Kafka's tools and the repair of a lost node do.
    fn reassign(&mut self, group: GroupId, retained_nodes: Vec<i32>, replication_factor: usize) -> Result<(), String> {
        let nodes = self.pick_nodes(retained_nodes, replication_factor);
        let target = Some(Placement::new(nodes));
        let topic_id = group.topic_id.as_bytes().to_vec();
        self.propose_change(Kind::PartitionReassigned(PartitionReassigned {
            topic_id,
            partition: group.partition,
            target,
        }))
    }

    fn cancel_reassignment(&mut self, group: GroupId) -> Result<(), String> {
        let topic_id = group.topic_id.as_bytes().to_vec();
        let request = PartitionReassigned { topic_id, partition: group.partition, target: None };
        self.propose_change(Kind::PartitionReassigned(request))
    }

    pub(super) fn initial_voters(&self) -> Vec<MetadataReplica> {
        let initial_voters = self.nodes[0].bootstrap_placement.initial_voters.iter();
        initial_voters.map(|replica| MetadataReplica { node_id: replica.node_id, replica_id: replica.id }).collect()
    }

    /// Proposes that a new node joins, or gives it its metadata replica once it has joined.
    fn admit_new_node(&mut self, image: &Image) -> Result<(), String> {
        let is_waiting_to_join = |node: &super::node::Node| !node.is_lost && node.replicas.is_empty();
        let Some(node_index) = self.nodes.iter().position(is_waiting_to_join) else { return Ok(()) };
        let id = self.nodes[node_index].id;
        let Some(local_replica) = image.metadata().replica_on(id) else {
            let initial_voters = self.initial_voters();
            let directory_id = u128::from(id.unsigned_abs()).to_be_bytes().to_vec();
            return self.propose_change(Kind::BrokerJoined(BrokerJoined {
                node_id: id,
                directory_id,
                peer: String::new(),
                initial_voters,
            }));
        };
        trace!(self, "node {id} is a member");
        let disk = self.new_disk();
        let node = &mut self.nodes[node_index];
        node.bootstrap_placement.observers.push(local_replica);
        node.replicas.insert(GroupId::METADATA, HostedReplica::new(local_replica.id, disk));
        Ok(())
    }
}
