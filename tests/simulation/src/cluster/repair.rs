//! Repairs logs that are partly or wholly unreadable by replacing them with the leader's.

use bytes::Bytes;
use leat_protocol::records::entry::EntryKind;
use leat_replica::Corruption;
use leat_replica::{Event, ProposalOutcome, Replica, trim_payload};
use leat_storage::GroupId;

use super::node::{HostedReplica, Node, SnapshotTransfer, Token};
use super::world::{World, trace};

/// Steps after which a replica retries its request for a barrier entry.
const BARRIER_RETRY_INTERVAL_STEPS: u32 = 3000;

/// Progress of a replica that cannot tell what it has acknowledged. It has the leader commit a
/// barrier entry, which follows everything that it may have acknowledged.
#[derive(Debug, Clone, Copy)]
pub(super) enum RepairBarrier {
    /// The barrier entry was requested from a leader at this step.
    Requested(u32),
    /// The barrier entry is committed at this index: any snapshot that includes it is sufficient.
    Committed(u64),
}

impl World {
    /// Makes one file of a node's log unreadable. All other replicas are intact, so no data may be
    /// lost.
    pub(super) fn corrupt_log(&mut self, node_index: usize) -> Result<(), String> {
        let Some(group) = self.random_group(node_index) else { return Ok(()) };
        let Some(placement) = self.placement(group) else { return Ok(()) };
        let is_hosted =
            |hosted: leat_metadata::Replica| self.nodes[hosted.node_id as usize - 1].replicas.contains_key(&group);
        let is_intact = placement.members().all(is_hosted) && self.count_data_faults(group) == (0, 0);
        if placement.reassignment.is_some() || placement.replicas.len() < 3 || !is_intact {
            return Ok(());
        }
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) else { return Ok(()) };
        hosted.has_unreadable_file = hosted.disk.make_file_unreadable(&mut self.random)?;
        self.summary.unreadable_files += u64::from(hosted.has_unreadable_file);
        trace!(self, "node {} can't read a file of {group:?}", node_index + 1);
        Ok(())
    }

    /// Reopens a failed log. A failure of the metadata log ends the process.
    pub(super) fn reopen_if_failed(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group).filter(|hosted| hosted.disk.has_failed())
        else {
            return Ok(());
        };
        trace!(self, "node {}'s log of {group:?} has failed", node_index + 1);
        if group == GroupId::METADATA {
            return self.crash(node_index, false);
        }
        hosted.close();
        hosted.disk.kill(&mut self.random);
        self.open_replica(node_index, group)
    }

    /// Takes the next step in repairing a node's log, if it is corrupt.
    pub(super) fn repair(&mut self, node_index: usize, group: GroupId) -> Result<(), String> {
        let now = self.now;
        let Some(hosted) =
            self.nodes[node_index].replicas.get(&group).filter(|hosted| hosted.incoming_snapshot.is_none())
        else {
            return Ok(());
        };
        let corruption = match (&hosted.replica, hosted.corruption) {
            (None, Some(corruption)) => corruption,
            (Some(_), _) if hosted.disk.is_corrupt() => Corruption::PartlyUnreadable,
            _ => return Ok(()),
        };
        if hosted.replica.as_ref().is_some_and(Replica::is_leader) {
            return self.transfer_leadership(node_index, group);
        }
        let Some(leader_index) = self.reachable_leader(node_index, group) else { return Ok(()) };
        let barrier_index = match hosted.repair_barrier {
            Some(RepairBarrier::Committed(index)) => index,
            Some(RepairBarrier::Requested(requested_step)) if now - requested_step < BARRIER_RETRY_INTERVAL_STEPS => {
                return Ok(());
            }
            _ if matches!(corruption, Corruption::Unreadable) => {
                if let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) {
                    hosted.repair_barrier = Some(RepairBarrier::Requested(now));
                }
                let token = Token::RepairBarrier { at: node_index, start_count: self.nodes[node_index].start_count };
                let (kind, payload): (_, Bytes) = (EntryKind::Trim, trim_payload(0));
                return self.event(leader_index, group, Event::Control { kind, payload, token });
            }
            _ => 0,
        };
        self.save_checkpoint(leader_index, group)?;
        self.notify_log_start(leader_index, group)?;
        let snapshot = self.nodes[leader_index].replicas.get(&group).and_then(|hosted| hosted.disk.log_snapshot().ok());
        let Some(snapshot) = snapshot.filter(|snapshot| snapshot.checkpoint().applied >= barrier_index) else {
            return Ok(());
        };
        let arrival_step = self.now + self.random.below(900) as u32;
        if let Some(hosted) = self.nodes[node_index].replicas.get_mut(&group) {
            hosted.incoming_snapshot = Some(SnapshotTransfer { arrival_step, snapshot });
        }
        Ok(())
    }

    /// Returns the newest leader that a node can reach.
    fn reachable_leader(&self, node_index: usize, group: GroupId) -> Option<usize> {
        let local = &self.nodes[node_index];
        let is_reachable = |node: &&Node| {
            let is_cut = self.network.is_cut(node.id, local.id) || self.network.is_cut(local.id, node.id);
            node.id != local.id && node.is_running(self.now) && !is_cut
        };
        let epoch = |node: &Node| {
            let hosted = node.replicas.get(&group).filter(|hosted| hosted.is_established_leader())?;
            hosted.replica.as_ref().map(Replica::leader_epoch)
        };
        let leaders =
            self.nodes.iter().filter(is_reachable).filter_map(|node| Some((epoch(node)?, node.id as usize - 1)));
        leaders.max().map(|(_, node_index)| node_index)
    }

    /// Handles the outcome of the proposal of a barrier entry.
    pub(super) fn on_barrier_outcome(
        &mut self,
        group: GroupId,
        node_index: usize,
        start_count: u32,
        response: &ProposalOutcome,
    ) {
        let node = &mut self.nodes[node_index];
        let hosted = node
            .replicas
            .get_mut(&group)
            .filter(|hosted| hosted.corruption.is_some() && node.start_count == start_count);
        if let Some(hosted) = hosted {
            hosted.repair_barrier = match response {
                ProposalOutcome::Appended { index, .. } => Some(RepairBarrier::Committed(*index)),
                _ => None,
            };
        }
    }

    /// Whether a fetched snapshot can replace a replica's log.
    pub(super) fn can_install(hosted: &HostedReplica, snapshot_index: u64, snapshot_term: u64) -> bool {
        match (&hosted.replica, hosted.corruption) {
            (Some(replica), _) if hosted.disk.is_corrupt() => replica.can_repair_prefix(snapshot_index),
            (Some(replica), _) => replica.can_install_snapshot(snapshot_index, snapshot_term),
            (None, Some(corruption)) => corruption.is_repaired_by(snapshot_index),
            (None, None) => false,
        }
    }
}
