//! The operator's `leat cluster` commands, which the real `changes::plan` turns into records. A
//! proposal can be lost, so the operator repeats a decommissioning until the image shows it.

use leat_cluster_api::{Assignment, Change};
use leat_controller::Cluster;
use leat_controller::changes::{self, PlannedChange};
use leat_metadata::record::BrokerMode;
use leat_metadata::{Batch, Image};
use leat_replica::Event;
use leat_storage::GroupId;

use super::controller::settings;
use super::world::{World, trace};

/// The commands that a run counts.
pub(super) const COMMANDS: [&str; 11] = [
    "reassign",
    "move",
    "replication-factor",
    "cancel",
    "unpin",
    "elect-leaders",
    "maintenance start",
    "maintenance end",
    "decommission",
    "decommission --cancel",
    "balance",
];

/// A decommissioning, from the operator's first attempt until the node has left or is active again.
#[derive(Debug, Clone, Copy)]
pub(super) struct Decommissioning {
    pub(super) node: i32,
    allows_fewer_replicas: bool,
    is_cancelled: bool,
}

impl World {
    /// Runs a command, which waits for a metadata leader if there is none. Returns false if it is
    /// rejected at once, or has no effect.
    fn submit(&mut self, command: &'static str, change: Change) -> Result<bool, String> {
        if self.ready_metadata_leader().is_some() {
            return self.execute(command, &change);
        }
        self.operator.waiting_command = Some((command, change));
        Ok(true)
    }

    /// Plans a change with the observations of the metadata leader, and proposes its records.
    /// Returns false if the change is rejected or has no effect.
    fn execute(&mut self, command: &'static str, change: &Change) -> Result<bool, String> {
        let Some(leader) = self.ready_metadata_leader() else { return Ok(false) };
        let image = self.operator.newest_image.1.clone();
        let observed = self.observe(leader, &image);
        let plan =
            |image: &Image| changes::plan(Cluster { image, observed: &observed, settings: &settings(image) }, change);
        let planned = plan(&image);
        trace!(self, "the operator runs {change:?}: {:?}", planned.as_ref().map(|planned| &planned.plan.summary));
        let Some(PlannedChange { records, elections, .. }) = planned.ok().filter(|it| it.plan.has_effect) else {
            return Ok(false);
        };
        *self.summary.commands.entry(command).or_default() += 1;
        for (topic_id, partition) in elections {
            let group = GroupId { topic_id, partition };
            let leader = observed.partitions[&(topic_id, partition)].leader;
            let preferred = self.placement(group).map(|placement| placement.replicas[0].id);
            if let Some((leader, to)) = leader.zip(preferred) {
                self.event(leader as usize - 1, group, Event::Transfer { to })?;
            }
        }
        if records.is_empty() {
            return Ok(true);
        }
        let mut changed = image;
        if let Some(rejection) = changed.apply_batch(&Batch::from(records.clone())).into_iter().find_map(Result::err) {
            return Err(format!("the image from which {change:?} was planned rejects it: {rejection}"));
        }
        match plan(&changed) {
            Ok(again) if !again.plan.has_effect => self.propose_records(records).map(|()| true),
            again => Err(format!("repeating {change:?} is not harmless: {again:?}")),
        }
    }

    fn topic_name(&self, group: GroupId) -> Option<String> {
        self.operator.newest_image.1.topic_by_id(group.topic_id).map(|topic| topic.name.to_string())
    }

    pub(super) fn command_reassign(&mut self, group: GroupId, replicas: Vec<i32>) -> Result<bool, String> {
        let Some(topic) = self.topic_name(group) else { return Ok(false) };
        let assignments = vec![Assignment { topic, partition: group.partition, replicas }];
        self.submit("reassign", Change::Reassign { assignments })
    }

    /// Moves the replicas of a group's topic off a node.
    pub(super) fn command_move(&mut self, group: GroupId, node: i32) -> Result<bool, String> {
        let Some(topic) = self.topic_name(group) else { return Ok(false) };
        let change = Change::Move { topic: Some(topic), partitions: Vec::new(), from: vec![node], to: Vec::new() };
        self.submit("move", change)
    }

    pub(super) fn command_replication_factor(&mut self, group: GroupId, factor: usize) -> Result<bool, String> {
        let Some(topic) = self.topic_name(group) else { return Ok(false) };
        self.submit("replication-factor", Change::SetReplicationFactor { topic, replication_factor: factor as u16 })
    }

    /// Cancels the move of a group or, if it has none, all moves.
    pub(super) fn command_cancel(&mut self, group: GroupId) -> Result<bool, String> {
        let is_moving = self.placement(group).is_some_and(|placement| placement.reassignment.is_some());
        let topic = self.topic_name(group).filter(|_| is_moving);
        let partitions = topic.iter().map(|_| group.partition).collect();
        self.submit("cancel", Change::CancelMoves { topic, partitions })
    }

    /// Decides to decommission a node, if at least three remain.
    pub(super) fn command_decommission(&mut self, node: i32) -> Result<bool, String> {
        let can_leave = self
            .placement(GroupId::METADATA)
            .is_some_and(|metadata| metadata.members().count() > 3 && metadata.replica_on(node).is_some());
        if !can_leave || self.operator.decommissioning.is_some() || self.has_unresponsive_member(GroupId::METADATA) {
            return Ok(false);
        }
        let allows_fewer_replicas = self.random.per_mille(500);
        self.operator.decommissioning = Some(Decommissioning { node, allows_fewer_replicas, is_cancelled: false });
        self.operator.min_voters.insert(GroupId::METADATA, 3);
        self.follow_up_commands().map(|()| true)
    }

    /// Runs one of the commands that no `Action` stands for.
    pub(super) fn run_random_command(&mut self) -> Result<bool, String> {
        let image = &self.operator.newest_image.1;
        let is_balancing = settings(image).is_balancing_enabled;
        let in_maintenance = image.inactive_brokers().find(|it| it.mode() == BrokerMode::Maintenance);
        let leaving = self.operator.decommissioning.as_mut();
        let leaving = leaving.filter(|it| image.broker_mode(it.node) == BrokerMode::Decommissioning);
        match (self.random.below(8), in_maintenance.map(|it| it.node_id), leaving) {
            (0 | 1, _, Some(decommissioning)) => {
                decommissioning.is_cancelled = true;
                Ok(true)
            }
            (0 | 1, ..) => self.execute("elect-leaders", &Change::ElectLeaders { topic: None, partitions: Vec::new() }),
            (2 | 3, ..) => self.execute("unpin", &Change::Pin { topic: None, partitions: Vec::new(), pinned: false }),
            (4, ..) => self.execute("balance", &Change::SetBalancing { enabled: !is_balancing }),
            (5 | 6, Some(broker), _) => self.execute("maintenance end", &Change::EndMaintenance { broker }),
            _ => {
                let (broker, force) = (1 + self.random.below(self.nodes.len()) as i32, self.random.per_mille(300));
                self.execute("maintenance start", &Change::StartMaintenance { broker, force })
            }
        }
    }

    /// Repeats the commands that have not taken effect, and stops a node that has left. After the
    /// last fault, also ends all maintenance.
    pub(super) fn follow_up_commands(&mut self) -> Result<(), String> {
        if let Some((command, change)) = self.operator.waiting_command.take() {
            self.submit(command, change)?;
        }
        let image = self.operator.newest_image.1.clone();
        let in_maintenance = image.inactive_brokers().find(|it| it.mode() == BrokerMode::Maintenance);
        if let Some(broker) = in_maintenance.map(|it| it.node_id).filter(|_| self.faults_disabled) {
            self.execute("maintenance end", &Change::EndMaintenance { broker })?;
        }
        let Some(Decommissioning { node, allows_fewer_replicas, is_cancelled }) = self.operator.decommissioning else {
            return Ok(());
        };
        if image.is_fully_removed(node) {
            return self.stop_removed_node(node);
        }
        match (image.broker_mode(node) == BrokerMode::Decommissioning, is_cancelled) {
            _ if image.broker(node).is_none() => {}
            (false, true) => self.operator.decommissioning = None,
            (true, true) => {
                self.execute("decommission --cancel", &Change::CancelDecommission { broker: node })?;
            }
            (_, false) => {
                // In the end, the node leaves whatever the replication factors are.
                let allow_fewer_replicas = allows_fewer_replicas || self.network.is_lossless;
                self.execute("decommission", &Change::Decommission { broker: node, allow_fewer_replicas })?;
            }
        }
        Ok(())
    }

    fn stop_removed_node(&mut self, node: i32) -> Result<(), String> {
        let node_index = node as usize - 1;
        self.crash(node_index, false)?;
        trace!(self, "node {node} has left");
        self.summary.removed_nodes += 1;
        self.nodes[node_index].replicas.clear();
        (self.nodes[node_index].is_lost, self.operator.decommissioning) = (true, None);
        Ok(())
    }
}
