//! An operator who wipes, restores and deletes data, and changes the cluster, at any moment. The one restraint: a majority
//! of each group's replicas keeps its data. Detection is taken for granted here; tests of real processes cover it.

use std::collections::BTreeMap;

use leat_metadata::record::{BrokerUnregistered, Kind, PartitionRecovered, TopicDeleted};
use leat_metadata::{Image, Partition};
use leat_protocol::Uuid;
use leat_replica::{Event, TERMS_SKIPPED, Wait};
use leat_storage::GroupId;
use leat_tests::operator::Action;

use super::super::disk::Disk;
use super::Plant;
use super::node::Held;
use super::world::{World, tell};

/// The topic that is deleted and created again.
const SCRATCH: &str = "scratch";

/// What has happened to a replica, until it has recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Harm {
    /// It has all its entries, but cannot know that.
    Distrusted,
    DataLost,
}

/// The disks of a node at one moment, with the replica of each.
pub(super) type Backup = BTreeMap<GroupId, (u64, Box<dyn Disk>)>;

#[derive(Default)]
pub(super) struct Operator {
    /// The newest image that any node has ever had, and its entry.
    pub(super) image: (u64, Image),
    backups: BTreeMap<usize, Backup>,
    /// The fewest voters that were ever requested for a group.
    pub(super) fewest: BTreeMap<GroupId, usize>,
    /// The node that is to be unregistered.
    pub(super) draining: Option<i32>,
    scratch_topics: u128,
}

impl World {
    pub(super) fn act(&mut self, at: usize) -> Result<(), String> {
        let action = match self.options.favorite {
            Some(favorite) if self.random.per_mille(600) => favorite,
            Some(_) => Action::Backup,
            None => Action::draw(|bound| self.random.below(bound)),
        };
        if self.nodes[at].lost || self.lacks_topics() || self.options.loses_nodes && self.summary.lost == 0 {
            return Ok(());
        }
        let (all, one) = (self.groups_of(at), self.some_group(at));
        let is_done = match action {
            Action::Backup => self.back_up(at)?,
            Action::Wipe | Action::Restore => self.roll_back(at, action, &all)?,
            Action::RestorePartition | Action::DeletePartitionDirectory => {
                self.roll_back(at, action, one.as_slice())?
            }
            Action::DeleteMetadataDirectory => self.roll_back(at, action, &[GroupId::METADATA])?,
            Action::Clone => self.clone_node(at)?,
            Action::Reassign | Action::Cancel | Action::ChangeReplicationFactor => match one {
                Some(group) if group != GroupId::METADATA => self.change_replicas(group, action)?,
                _ => false,
            },
            Action::Unregister => self.drain(at),
            Action::RecreateTopic => self.recreate()?,
        };
        *self.summary.actions.entry(action).or_default() += u64::from(is_done);
        Ok(())
    }

    /// The replicas of a group, by the newest image.
    pub(super) fn placement(&self, group: GroupId) -> Option<&Partition> {
        let image = &self.operator.image.1;
        match group {
            GroupId::METADATA if image.metadata().replicas.is_empty() => Some(&self.nodes[0].met),
            GroupId::METADATA => Some(image.metadata()),
            _ => image.topic_by_id(group.topic_id)?.partition(group.partition),
        }
    }

    /// How many replicas of a group have lost their data, and how many others are distrusted.
    pub(super) fn harmed(&self, group: GroupId) -> (usize, usize) {
        let harm = |replica: leat_metadata::Replica| {
            let node = &self.nodes[replica.node_id as usize - 1];
            match node.held.get(&group) {
                _ if node.lost => Some(Harm::DataLost),
                Some(held) if held.spoilt || held.damage.is_some() => Some(Harm::DataLost),
                held => held.and_then(|held| held.harm),
            }
        };
        let harms: Vec<Harm> = self.placement(group).iter().flat_map(|it| it.members()).filter_map(harm).collect();
        let lost = harms.iter().filter(|harm| **harm == Harm::DataLost).count();
        (lost, harms.len() - lost)
    }

    /// Whether a group has a replica that will never report: a distrusted majority would wait for it.
    pub(super) fn has_silent_member(&self, group: GroupId) -> bool {
        self.placement(group).iter().flat_map(|placed| placed.members()).any(|replica| {
            let node = &self.nodes[replica.node_id as usize - 1];
            node.lost || node.held.get(&group).is_some_and(|held| held.spoilt || held.damage.is_some())
        })
    }

    /// Whether one more replica can lose its data: less than half of the voters do, or one of two.
    fn can_lose_data(&self, group: GroupId) -> bool {
        let Some(placed) = self.placement(group) else { return true };
        let fewest = self.operator.fewest.get(&group).copied().unwrap_or(usize::MAX);
        let voters = match &placed.change {
            Some(change) => change.before.len().min(placed.replicas.len()).min(fewest),
            None => placed.replicas.len(),
        };
        let (lost, distrusted) = self.harmed(group);
        let is_tolerated = lost < (voters - 1) / 2 || (voters, lost) == (2, 0);
        is_tolerated && (distrusted == 0 || !self.has_silent_member(group)) && !self.may_need_rescue(group)
    }

    /// Whether one more distrusted replica could make the metadata wait for `leat broker recover`, which is not simulated:
    /// it does if a majority is distrusted and a learner is ahead of all voters.
    fn may_need_rescue(&self, group: GroupId) -> bool {
        let Some(placed) = self.placement(group).filter(|_| group == GroupId::METADATA) else { return false };
        let voters = placed.change.as_ref().map_or(usize::MAX, |change| change.before.len()).min(placed.replicas.len());
        let (lost, distrusted) = self.harmed(group);
        self.nodes.len() > voters && (lost + distrusted + 1) * 2 > voters
    }

    /// Whether a node can come back with all of its entries, but without trust in them.
    pub(super) fn can_distrust(&self, at: usize) -> bool {
        self.nodes[at].held.iter().all(|(group, held)| {
            // A replica of the metadata without entries cannot be told from one that has lost them.
            let looks_lost = *group == GroupId::METADATA && held.applied == 0;
            let can_converge = !self.has_silent_member(*group) && !self.may_need_rescue(*group);
            can_converge && (!looks_lost || held.harm == Some(Harm::DataLost))
        })
    }

    fn back_up(&mut self, at: usize) -> Result<bool, String> {
        let mut backup = Backup::new();
        for (group, held) in self.nodes[at].held.iter().filter(|(_, held)| !held.spoilt) {
            backup.insert(*group, (held.replica_id, held.disk.snapshot(&mut self.random)?));
        }
        self.operator.backups.insert(at, backup);
        Ok(true)
    }

    /// Replaces the disks of these groups by those of the backup, or by empty ones.
    fn roll_back(&mut self, at: usize, action: Action, groups: &[GroupId]) -> Result<bool, String> {
        let restores = matches!(action, Action::Restore | Action::RestorePartition);
        let is_allowed = |world: &World| {
            let is_harmed = |group: &GroupId| world.nodes[at].held[group].harm == Some(Harm::DataLost);
            let is_held = |group: &GroupId| world.nodes[at].held.contains_key(group);
            groups.iter().all(|group| is_held(group) && (is_harmed(group) || world.can_lose_data(*group)))
        };
        if groups.is_empty() || restores && !self.operator.backups.contains_key(&at) || !is_allowed(self) {
            return Ok(false);
        }
        self.crash(at, false)?;
        // The crash may have damaged a file.
        if !is_allowed(self) {
            return Ok(false);
        }
        tell!(self, "the operator does {action:?} to node {}: {groups:?}", at + 1);
        let is_trusted = match action {
            Action::Wipe => matches!(self.options.plant, Some(Plant::WipeTrusted | Plant::FoundedAgain)),
            Action::Restore => self.options.plant == Some(Plant::RestoreTrusted),
            Action::DeletePartitionDirectory => self.options.plant == Some(Plant::DeletedLogTrusted),
            _ => false,
        };
        for group in groups {
            let replica_id = self.nodes[at].held[group].replica_id;
            let saved = self.operator.backups.get(&at).and_then(|backup| backup.get(group));
            let disk = match saved.filter(|(id, _)| restores && *id == replica_id) {
                Some((_, disk)) => disk.snapshot(&mut self.random)?,
                None => self.new_disk(),
            };
            let held = Held { harm: Some(Harm::DataLost), is_marked: !is_trusted, ..Held::new(replica_id, disk) };
            self.nodes[at].held.insert(*group, held);
        }
        if action == Action::Wipe && self.options.plant == Some(Plant::FoundedAgain) {
            let own = self.nodes[at].met.replica_on(at as i32 + 1);
            self.nodes[at].met = Partition::placed(own.into_iter().collect());
        }
        Ok(true)
    }

    /// The copy of a node takes its place. While the original runs, the copy is refused, and nothing happens.
    fn clone_node(&mut self, at: usize) -> Result<bool, String> {
        if self.options.plant == Some(Plant::CloneAdmitted) {
            return self.swap_with_clone(at);
        }
        if self.nodes[at].up || !self.can_distrust(at) {
            return Ok(false);
        }
        tell!(self, "a copy of node {} takes its place", at + 1);
        for held in self.nodes[at].held.values_mut() {
            (held.harm, held.is_marked) = (held.harm.or(Some(Harm::Distrusted)), true);
        }
        Ok(true)
    }

    /// Two processes run under one id, and the others reach now one, now the other.
    fn swap_with_clone(&mut self, at: usize) -> Result<bool, String> {
        // One node at most, so that a majority keeps its data.
        let Some(mut clone) = self.operator.backups.remove(&at).filter(|_| at == 0) else { return Ok(false) };
        self.crash(at, false)?;
        for (group, held) in &mut self.nodes[at].held {
            if let Some((replica_id, disk)) = clone.get_mut(group).filter(|(id, _)| *id == held.replica_id) {
                let original = std::mem::replace(held, Held::new(*replica_id, disk.snapshot(&mut self.random)?));
                *disk = original.disk;
            }
        }
        self.operator.backups.insert(at, clone);
        Ok(true)
    }

    fn change_replicas(&mut self, group: GroupId, action: Action) -> Result<bool, String> {
        let Some(placed) = self.placement(group).cloned() else { return Ok(false) };
        let count = match action {
            Action::Cancel => return self.cancel(group).map(|()| placed.change.is_some()),
            // Real files can be damaged without anybody knowing, so they stay on three nodes.
            Action::ChangeReplicationFactor if self.options.stored => 3 + self.random.below(3),
            Action::ChangeReplicationFactor => 1 + self.random.below(5),
            _ => placed.replicas.len(),
        };
        let mut kept = placed.nodes();
        kept.retain(|_| self.random.per_mille(600));
        kept.truncate(count);
        self.reassign(group, kept, count).map(|()| true)
    }

    fn drain(&mut self, at: usize) -> bool {
        let members = self.placement(GroupId::METADATA).map_or(0, |placed| placed.members().count());
        let is_possible = members > 3 && self.operator.draining.is_none() && !self.has_silent_member(GroupId::METADATA);
        if is_possible && self.placement(GroupId::METADATA).is_some_and(|it| it.replica_on(at as i32 + 1).is_some()) {
            tell!(self, "node {} is to be unregistered", at + 1);
            self.operator.draining = Some(at as i32 + 1);
            self.operator.fewest.insert(GroupId::METADATA, 3);
            return true;
        }
        false
    }

    /// Unregisters the node that is drained once it holds nothing, and stops it once it has left.
    pub(super) fn unregister(&mut self) -> Result<(), String> {
        let (Some(node_id), image) = (self.operator.draining, &self.operator.image.1) else { return Ok(()) };
        let at = node_id as usize - 1;
        if image.topics().flat_map(|topic| &topic.partitions).any(|placed| placed.replica_on(node_id).is_some()) {
            return Ok(());
        }
        if !image.is_gone(node_id) {
            let founders = self.founders();
            return self.decide(Kind::BrokerUnregistered(BrokerUnregistered { node_id, founders }));
        }
        self.crash(at, false)?;
        tell!(self, "node {node_id} has left");
        self.nodes[at].held.clear();
        (self.nodes[at].lost, self.operator.draining) = (true, None);
        Ok(())
    }

    fn recreate(&mut self) -> Result<bool, String> {
        match self.operator.image.1.topic(SCRATCH).map(|topic| topic.id.as_bytes().to_vec()) {
            Some(topic_id) => self.decide(Kind::TopicDeleted(TopicDeleted { topic_id }))?,
            None => {
                self.operator.scratch_topics += 1;
                self.create(SCRATCH, Uuid::from_u128(1000 + self.operator.scratch_topics), 1)?;
            }
        }
        Ok(true)
    }

    /// Recovers a partition by force that waits for that, or that had two voters, one of which is lost. The best log has every
    /// committed entry. Returns false if it is no such partition.
    pub(super) fn recover(&mut self, group: GroupId, placed: &Partition) -> Result<bool, String> {
        let voters = placed.change.as_ref().map_or(&placed.replicas, |change| &change.before);
        let node = |member: &leat_metadata::Replica| &self.nodes[member.node_id as usize - 1];
        let running = |member: &leat_metadata::Replica| {
            node(member).held.get(&group).filter(|held| held.replica_id == member.id)?.replica.as_ref()
        };
        let is_halved = voters.len() == 2 && voters.iter().any(|voter| node(voter).lost);
        let waits = |member| running(&member).is_some_and(|replica| replica.waits_for() == Some(Wait::Operator));
        if !is_halved && !placed.members().any(waits) {
            return Ok(false);
        }
        let left = placed.members().filter(|member| !node(member).lost);
        let reports: Option<Vec<_>> = left.map(|member| Some((running(&member)?.report(), member))).collect();
        let reports = reports.unwrap_or_default();
        let Some((best, survivor)) = reports.iter().max_by_key(|(report, _)| report.rank()) else { return Ok(true) };
        let recovered = PartitionRecovered {
            topic_id: group.topic_id.as_bytes().to_vec(),
            partition: group.partition,
            replica_ids: placed.members().map(|replica| replica.id).collect(),
            node_id: survivor.node_id,
            last_index: best.last.index,
            term: reports.iter().map(|(report, _)| report.term).fold(0, u64::max) + TERMS_SKIPPED,
            nodes: placed.replicas.iter().map(|replica| replica.node_id).collect(),
        };
        self.summary.recoveries += 1;
        self.decide(Kind::PartitionRecovered(recovered)).map(|()| true)
    }

    /// Carries out a forced recovery that the node's image has.
    pub(super) fn force(&mut self, at: usize, group: GroupId) -> Result<(), String> {
        let node = &self.nodes[at];
        let recovery = node.placement(group).and_then(|placed| placed.recovery.as_ref());
        let (term, last_index) = match recovery {
            Some(recovery) => (recovery.term, recovery.last_index),
            None if self.options.plant == Some(Plant::ForcedWithoutFence)
                && !self.healed
                && self.now.is_multiple_of(97) =>
            {
                (TERMS_SKIPPED, 0)
            }
            None => return Ok(()),
        };
        self.event(at, group, Event::Force { term, last_index })
    }
}
