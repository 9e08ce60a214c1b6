//! An operator who wipes, restores and deletes data, and changes the cluster, at any time. The only
//! constraint is that a majority of each group's replicas retains its data. Detection of the loss
//! is assumed here; tests with real processes cover it.

use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::Change;
use leat_controller::PartitionId;
use leat_metadata::record::{Kind, PartitionRecovered, TopicDeleted};
use leat_metadata::{Image, Partition};
use leat_protocol::Uuid;
use leat_replica::{Event, TERMS_SKIPPED_PER_LOSS, WaitReason};
use leat_storage::GroupId;
use leat_tests::operator::Action;

use super::super::disk::Disk;
use super::InjectedBug;
use super::commands::Decommissioning;
use super::node::HostedReplica;
use super::world::{World, trace};

/// The topic that is deleted and created again.
const SCRATCH_TOPIC: &str = "scratch";

/// The fault that a replica has suffered and not yet recovered from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DataFault {
    /// The replica still has all its entries, but cannot be sure of that, for example after it lost
    /// its hard state.
    Distrusted,
    DataLost,
}

/// A point-in-time copy of a node's disks, each with its replica id.
pub(super) type Backup = BTreeMap<GroupId, (u64, Box<dyn Disk>)>;

#[derive(Default)]
pub(super) struct Operator {
    /// The newest metadata image that any node has had, preceded by the index of the last entry
    /// applied to it.
    pub(super) newest_image: (u64, Image),
    backups: BTreeMap<usize, Backup>,
    /// The smallest number of voters ever requested for each group.
    pub(super) min_voters: BTreeMap<GroupId, usize>,
    /// The last command that found no metadata leader, with its name.
    pub(super) waiting_command: Option<(&'static str, Change)>,
    pub(super) decommissioning: Option<Decommissioning>,
    /// The partitions of which a move may have been cancelled.
    pub(super) cancelled: BTreeSet<PartitionId>,
    scratch_topic_count: u128,
}

impl World {
    pub(super) fn run_operator_action(&mut self, node_index: usize) -> Result<(), String> {
        let action = match self.options.preferred_action {
            Some(preferred) if self.random.per_mille(600) => preferred,
            Some(_) => Action::Backup,
            None => Action::draw(|bound| self.random.below(bound)),
        };
        if self.nodes[node_index].is_lost
            || self.is_missing_topics()
            || self.options.loses_nodes && self.summary.lost_nodes == 0
        {
            return Ok(());
        }
        let (hosted_groups, random_group) = (self.groups_of(node_index), self.random_group(node_index));
        let was_performed = match action {
            Action::Backup => self.back_up(node_index)?,
            Action::Wipe | Action::Restore => self.roll_back(node_index, action, &hosted_groups)?,
            Action::RestorePartition | Action::DeletePartitionDirectory => {
                self.roll_back(node_index, action, random_group.as_slice())?
            }
            Action::DeleteMetadataDirectory => self.roll_back(node_index, action, &[GroupId::METADATA])?,
            Action::Clone => self.clone_node(node_index)?,
            Action::Reassign | Action::Cancel | Action::ChangeReplicationFactor => match random_group {
                Some(group) if group != GroupId::METADATA => self.change_replicas(node_index, group, action)?,
                _ => false,
            },
            Action::Unregister => self.command_decommission(node_index as i32 + 1)?,
            Action::RecreateTopic => self.recreate_scratch_topic()?,
        };
        *self.summary.actions.entry(action).or_default() += u64::from(was_performed);
        Ok(())
    }

    /// Returns the replica assignment of a group according to the newest image.
    pub(super) fn placement(&self, group: GroupId) -> Option<&Partition> {
        let image = &self.operator.newest_image.1;
        match group {
            GroupId::METADATA if image.metadata().replicas.is_empty() => Some(&self.nodes[0].bootstrap_placement),
            GroupId::METADATA => Some(image.metadata()),
            _ => image.topic_by_id(group.topic_id)?.partition(group.partition),
        }
    }

    /// Returns how many replicas of a group have lost their data, and how many others are
    /// distrusted.
    pub(super) fn count_data_faults(&self, group: GroupId) -> (usize, usize) {
        let fault = |replica: leat_metadata::Replica| {
            let node = &self.nodes[replica.node_id as usize - 1];
            match node.replicas.get(&group) {
                _ if node.is_lost => Some(DataFault::DataLost),
                Some(hosted) if hosted.has_unreadable_file || hosted.corruption.is_some() => Some(DataFault::DataLost),
                hosted => hosted.and_then(|hosted| hosted.data_fault),
            }
        };
        let faults: Vec<DataFault> =
            self.placement(group).iter().flat_map(|it| it.members()).filter_map(fault).collect();
        let lost = faults.iter().filter(|fault| **fault == DataFault::DataLost).count();
        (lost, faults.len() - lost)
    }

    /// Whether a group has a replica that will never report the state of its log. A majority of
    /// distrusted replicas would wait for that report forever.
    pub(super) fn has_unresponsive_member(&self, group: GroupId) -> bool {
        self.placement(group).iter().flat_map(|placement| placement.members()).any(|replica| {
            let node = &self.nodes[replica.node_id as usize - 1];
            node.is_lost
                || node
                    .replicas
                    .get(&group)
                    .is_some_and(|hosted| hosted.has_unreadable_file || hosted.corruption.is_some())
        })
    }

    /// Whether the operator may destroy the data of a node's replica. Fewer than half of the voters
    /// may lose their data, or one of two.
    fn can_lose_data(&self, node_index: usize, group: GroupId) -> bool {
        let Some(hosted) = self.nodes[node_index].replicas.get(&group) else { return false };
        let Some(placement) = self.placement(group) else { return true };
        let min_voters = self.operator.min_voters.get(&group).copied().unwrap_or(usize::MAX);
        let voter_count = match &placement.reassignment {
            Some(change) => change.original.len().min(placement.replicas.len()).min(min_voters),
            None => placement.replicas.len(),
        };
        let (lost, distrusted) = self.count_data_faults(group);
        let tolerates = |others: usize| others < (voter_count - 1) / 2 || (voter_count, others) == (2, 0);
        if hosted.data_fault == Some(DataFault::DataLost) {
            // It may have acknowledged entries since its loss, so the limit still applies. A new
            // cluster exceeds the limit: all initial voters but one start as if they had been
            // wiped.
            return tolerates(lost.saturating_sub(1));
        }
        tolerates(lost)
            && (distrusted == 0 || !self.has_unresponsive_member(group))
            && !self.may_need_manual_recovery(group)
    }

    /// Whether one more distrusted replica could make the metadata wait for `leat broker recover`,
    /// which is not simulated: it does if a majority is distrusted and a learner is ahead of all
    /// voters.
    fn may_need_manual_recovery(&self, group: GroupId) -> bool {
        let Some(placement) = self.placement(group).filter(|_| group == GroupId::METADATA) else { return false };
        let voter_count = placement
            .reassignment
            .as_ref()
            .map_or(usize::MAX, |change| change.original.len())
            .min(placement.replicas.len());
        let (lost, distrusted) = self.count_data_faults(group);
        self.nodes.len() > voter_count && (lost + distrusted + 1) * 2 > voter_count
    }

    /// Whether a node can safely restart with all of its entries but distrust them.
    pub(super) fn can_distrust(&self, node_index: usize) -> bool {
        self.nodes[node_index].replicas.iter().all(|(group, hosted)| {
            // A metadata replica without entries is indistinguishable from one that has lost them.
            let looks_lost = *group == GroupId::METADATA && hosted.applied_index == 0;
            let can_converge = !self.has_unresponsive_member(*group) && !self.may_need_manual_recovery(*group);
            can_converge && (!looks_lost || hosted.data_fault == Some(DataFault::DataLost))
        })
    }

    fn back_up(&mut self, node_index: usize) -> Result<bool, String> {
        let mut backup = Backup::new();
        for (group, hosted) in self.nodes[node_index].replicas.iter().filter(|(_, hosted)| !hosted.has_unreadable_file)
        {
            backup.insert(*group, (hosted.replica_id, hosted.disk.backup(&mut self.random)?));
        }
        self.operator.backups.insert(node_index, backup);
        Ok(true)
    }

    /// Replaces the disks of these groups with their backups, or with empty disks.
    fn roll_back(&mut self, node_index: usize, action: Action, groups: &[GroupId]) -> Result<bool, String> {
        let is_restore = matches!(action, Action::Restore | Action::RestorePartition);
        let is_allowed = |world: &World| groups.iter().all(|group| world.can_lose_data(node_index, *group));
        if groups.is_empty() || is_restore && !self.operator.backups.contains_key(&node_index) || !is_allowed(self) {
            return Ok(false);
        }
        self.crash(node_index, false)?;
        // The crash may have corrupted a file.
        if !is_allowed(self) {
            return Ok(false);
        }
        trace!(self, "the operator applies {action:?} to node {}: {groups:?}", node_index + 1);
        let is_trusted = match action {
            Action::Wipe => matches!(self.options.bug, Some(InjectedBug::WipeTrusted | InjectedBug::BootstrappedAgain)),
            Action::Restore => self.options.bug == Some(InjectedBug::RestoreTrusted),
            Action::DeletePartitionDirectory => self.options.bug == Some(InjectedBug::DeletedLogTrusted),
            _ => false,
        };
        for group in groups {
            let replica_id = self.nodes[node_index].replicas[group].replica_id;
            let backed_up_disk = self.operator.backups.get(&node_index).and_then(|backup| backup.get(group));
            let disk = match backed_up_disk.filter(|(id, _)| is_restore && *id == replica_id) {
                Some((_, disk)) => disk.backup(&mut self.random)?,
                None => self.new_disk(),
            };
            let hosted = HostedReplica {
                data_fault: Some(DataFault::DataLost),
                is_fault_detected: !is_trusted,
                ..HostedReplica::new(replica_id, disk)
            };
            self.nodes[node_index].replicas.insert(*group, hosted);
        }
        if action == Action::Wipe && self.options.bug == Some(InjectedBug::BootstrappedAgain) {
            let local_replica = self.nodes[node_index].bootstrap_placement.replica_on(node_index as i32 + 1);
            self.nodes[node_index].bootstrap_placement = Partition::new(local_replica.into_iter().collect());
        }
        Ok(true)
    }

    /// Replaces a node with its clone. The original is stopped first, because the clone would be
    /// rejected while it runs.
    fn clone_node(&mut self, node_index: usize) -> Result<bool, String> {
        if self.options.bug == Some(InjectedBug::CloneAdmitted) {
            return self.swap_with_clone(node_index);
        }
        self.crash(node_index, false)?;
        if !self.can_distrust(node_index) {
            return Ok(false);
        }
        trace!(self, "a clone replaces node {}", node_index + 1);
        for hosted in self.nodes[node_index].replicas.values_mut() {
            (hosted.data_fault, hosted.is_fault_detected) = (hosted.data_fault.or(Some(DataFault::Distrusted)), true);
        }
        Ok(true)
    }

    /// Two processes run under one node id, and the other nodes reach them alternately.
    fn swap_with_clone(&mut self, node_index: usize) -> Result<bool, String> {
        // At most one node, so that a majority retains its data.
        let Some(mut clone) = self.operator.backups.remove(&node_index).filter(|_| node_index == 0) else {
            return Ok(false);
        };
        self.crash(node_index, false)?;
        for (group, hosted) in &mut self.nodes[node_index].replicas {
            if let Some((replica_id, disk)) = clone.get_mut(group).filter(|(id, _)| *id == hosted.replica_id) {
                let original =
                    std::mem::replace(hosted, HostedReplica::new(*replica_id, disk.backup(&mut self.random)?));
                *disk = original.disk;
            }
        }
        self.operator.backups.insert(node_index, clone);
        Ok(true)
    }

    fn change_replicas(&mut self, node_index: usize, group: GroupId, action: Action) -> Result<bool, String> {
        let Some(placement) = self.placement(group).cloned() else { return Ok(false) };
        let replication_factor = match action {
            Action::Cancel => return self.command_cancel(group),
            // Real files can have undetected corruption, so they need at least three replicas.
            Action::ChangeReplicationFactor if self.options.real_files => 3 + self.random.below(3),
            Action::ChangeReplicationFactor => 1 + self.random.below(5),
            _ => placement.replicas.len(),
        };
        // The planner chooses only sensible replicas, so the operator mostly chooses them at random.
        if self.random.per_mille(300) {
            return match action {
                Action::ChangeReplicationFactor => self.command_replication_factor(group, replication_factor),
                _ => self.command_move(group, node_index as i32 + 1),
            };
        }
        let mut retained_nodes = placement.nodes();
        retained_nodes.retain(|_| self.random.per_mille(600));
        retained_nodes.truncate(replication_factor);
        let replicas = self.pick_nodes(retained_nodes, replication_factor);
        self.command_reassign(group, replicas)
    }

    fn recreate_scratch_topic(&mut self) -> Result<bool, String> {
        match self.operator.newest_image.1.topic(SCRATCH_TOPIC).map(|topic| topic.id.as_bytes().to_vec()) {
            Some(topic_id) => self.propose_change(Kind::TopicDeleted(TopicDeleted { topic_id }))?,
            None => {
                self.operator.scratch_topic_count += 1;
                self.create_topic(SCRATCH_TOPIC, Uuid::from_u128(1000 + self.operator.scratch_topic_count), 1)?;
            }
        }
        Ok(true)
    }

    /// Forces the recovery of a partition that waits for an operator, or that has lost one of its
    /// two voters. The most up-to-date surviving log has every committed entry. Returns false if
    /// the partition needs no forced recovery.
    pub(super) fn force_recovery_if_needed(&mut self, group: GroupId, placement: &Partition) -> Result<bool, String> {
        let voters = placement.reassignment.as_ref().map_or(&placement.replicas, |change| &change.original);
        let node = |member: &leat_metadata::Replica| &self.nodes[member.node_id as usize - 1];
        let running = |member: &leat_metadata::Replica| {
            node(member).replicas.get(&group).filter(|hosted| hosted.replica_id == member.id)?.replica.as_ref()
        };
        let has_lost_one_of_two_voters = voters.len() == 2 && voters.iter().any(|voter| node(voter).is_lost);
        let waits_for_operator = |member| {
            running(&member).is_some_and(|replica| replica.recovery_wait_reason() == Some(WaitReason::Operator))
        };
        if !has_lost_one_of_two_voters && !placement.members().any(waits_for_operator) {
            return Ok(false);
        }
        let survivors = placement.members().filter(|member| !node(member).is_lost);
        let reports: Option<Vec<_>> = survivors.map(|member| Some((running(&member)?.report(), member))).collect();
        let reports = reports.unwrap_or_default();
        let Some((best_report, survivor)) = reports.iter().max_by_key(|(report, _)| report.rank()) else {
            return Ok(true);
        };
        let recovered = PartitionRecovered {
            topic_id: group.topic_id.as_bytes().to_vec(),
            partition: group.partition,
            replica_ids: placement.members().map(|replica| replica.id).collect(),
            node_id: survivor.node_id,
            last_index: best_report.last.index,
            term: reports.iter().map(|(report, _)| report.term).fold(0, u64::max) + TERMS_SKIPPED_PER_LOSS,
            nodes: placement.replicas.iter().map(|replica| replica.node_id).collect(),
        };
        self.summary.forced_recoveries += 1;
        self.propose_change(Kind::PartitionRecovered(recovered)).map(|()| true)
    }

    /// Executes a forced recovery that is recorded in the node's image.
    pub(super) fn apply_forced_recovery(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let node = &self.nodes[node_index];
        let recovery = node.placement(group).and_then(|placement| placement.recovery.as_ref());
        let (term, last_index) = match recovery {
            Some(recovery) => (recovery.term, recovery.last_index),
            None if self.options.bug == Some(InjectedBug::ForcedWithoutFence)
                && !self.faults_disabled
                && self.now.is_multiple_of(97) =>
            {
                (TERMS_SKIPPED_PER_LOSS, 0)
            }
            None => return Ok(()),
        };
        self.event(node_index, group, Event::ForceRecovery { term, last_index })
    }
}
