//! Executes a replica's effects, and publishes its state to other threads.

use std::time::{Duration, Instant};

use leat_disk::{Job, Slot, Writer};
use leat_replica::{AppliedEntry, Effects, Event, TargetMembership as Members};

use super::{OpenReplica, Phase, ReplicaDriver, ShardIo};
use crate::partition::{NO_LEADER, Partition};
use crate::peers::{LeaderReport, Links, Peers};
use crate::shard::{ShardContext, Ticket};

/// How often a leader notifies a replica that it needs a snapshot.
const SNAPSHOT_NOTICE_INTERVAL: Duration = Duration::from_millis(500);

/// How often a leader reports that its group has reached the target membership, until the metadata
/// reflects it.
const MEMBERSHIP_REPORT_INTERVAL: Duration = Duration::from_secs(3);

impl ReplicaDriver {
    /// Executes the replica's effects and publishes its state.
    pub(in crate::shard) fn flush(&mut self, slot: Slot, now_ms: i64, io: &mut ShardIo<'_>) {
        if let Phase::Open(open_replica) = &mut self.phase {
            open_replica.replica.flush(&mut self.effects);
            if self.partition.is_reassigning() {
                open_replica.reconfigure(&self.partition, &mut self.effects, io.context);
            }
        }
        // Send messages first, so that the other nodes write in parallel with this one. A replica
        // whose log has failed still sends its last messages.
        for message in std::mem::take(&mut self.effects.messages) {
            let Some(node) = self.partition.node_of(message.to) else { continue };
            if self.phase.is_catch_up(&message) {
                io.links.send_catch_up(node, self.partition.group, message, None);
            } else {
                io.links.send(node, self.partition.group, message);
            }
        }
        if !self.apply_recovery_effects(slot, io) {
            return;
        }
        let Phase::Open(open_replica) = &mut self.phase else { return };
        for replica in std::mem::take(&mut self.effects.needs_snapshot) {
            open_replica.notify_snapshot_needed(replica, &self.partition, io.links);
        }
        for write in self.effects.writes.drain(..) {
            open_replica.bytes_since_checkpoint += write.frames.iter().map(|frame| frame.len() as u64).sum::<u64>();
            if !write.can_defer_sync {
                let since = open_replica.unsynced.map_or_else(Instant::now, |(_, since)| since);
                open_replica.unsynced = Some((write.ready_number, since));
            }
            io.writer.send(Job::Write { slot, group: self.partition.group, write, now_ms });
        }
        let (mut trim_to, mut first_index) = (None, None);
        let mut needs_checkpoint = false;
        for applied in self.effects.applied.drain(..) {
            match applied {
                AppliedEntry::Trim { offset, first_index: index } => {
                    (trim_to, first_index) = (trim_to.max(Some(offset)), first_index.max(index));
                }
                AppliedEntry::Membership { index, members } => {
                    io.writer.send(Job::Membership { slot, index, members });
                    // For the metadata, only the checkpoint records which membership change is
                    // committed.
                    needs_checkpoint = open_replica.machine.is_some();
                }
                AppliedEntry::Records { index, batch } => {
                    if let Some(machine) = &mut open_replica.machine {
                        machine.apply(index, &batch);
                    }
                }
            }
        }
        if let Some(machine) = &mut open_replica.machine {
            machine.advance_applied(open_replica.replica.applied());
        }
        // A trim to the current log start saves the list of chunks, and shows it to the log's readers.
        let has_remote_changed = std::mem::take(&mut self.effects.has_remote_changed);
        if let Some(offset) = trim_to.or_else(|| has_remote_changed.then(|| self.partition.log_start())) {
            self.partition.set_log_start(offset.max(self.partition.log_start()));
            if has_remote_changed {
                self.partition.set_remote(open_replica.replica.remote().clone());
            }
            (open_replica.checkpoint_index, open_replica.bytes_since_checkpoint) = (open_replica.replica.applied(), 0);
            let checkpoint = Box::new(open_replica.checkpoint(&self.partition));
            io.writer.send(Job::Trim { slot, offset, first_index, checkpoint });
        }
        for request in self.effects.reads.drain(..) {
            open_replica.read(&self.partition, slot, request, io);
        }
        let must_wake_waiters = open_replica.publish(&self.partition, &io.context.peers);
        for (ticket, response) in self.effects.responses.drain(..) {
            ticket.respond(response);
        }
        // Wake fetches only after responding to producers: if a producer shares a core with a
        // consumer, its short handling of the response then does not interrupt the consumer's
        // processing of the records.
        if must_wake_waiters {
            self.partition.wake();
        }
        if needs_checkpoint {
            self.save_checkpoint(slot, io.writer, None);
        }
        self.checkpoint_if_due(slot, io.writer, io.context);
    }

    fn checkpoint_if_due(&mut self, slot: Slot, writer: &Writer, context: &ShardContext) {
        let Phase::Open(open_replica) = &self.phase else { return };
        // Bytes replayed at startup count immediately, but their entries are applied only once they
        // are committed again.
        let has_applied_more = open_replica.replica.applied() > open_replica.checkpoint_index;
        if has_applied_more && open_replica.bytes_since_checkpoint >= context.checkpoint_interval_bytes {
            self.save_checkpoint(slot, writer, None);
        }
    }
}

impl OpenReplica {
    /// Notifies a replica that it needs a snapshot, repeatedly until it has one.
    fn notify_snapshot_needed(&mut self, replica: u64, partition: &Partition, links: &mut Links) {
        let is_recent =
            self.snapshot_notified_at.get(&replica).is_some_and(|at| at.elapsed() < SNAPSHOT_NOTICE_INTERVAL);
        if let (Some(node), false) = (partition.node_of(replica), is_recent) {
            self.snapshot_notified_at.insert(replica, Instant::now());
            links.send_snapshot_needed(node, partition.group, self.replica.first_index());
        }
    }

    /// Takes the next step towards the target membership, or reports that the group has reached it.
    fn reconfigure(&mut self, partition: &Partition, effects: &mut Effects<Ticket>, context: &ShardContext) {
        let placement = partition.placement();
        if let Some(recovery) = &placement.recovery {
            self.replica.step(Event::ForceRecovery { term: recovery.term, last_index: recovery.last_index }, effects);
        }
        let ids = |replicas: &[leat_metadata::Replica]| replicas.iter().map(|replica| replica.id).collect();
        let target = Members { voters: ids(&placement.replicas), learners: ids(&placement.observers) };
        if let Some(target) = self.target_for_repair(&target, context) {
            return self.replica.step(Event::Reconfigure { target }, effects);
        }
        if self.awaits_verification(partition.group, &placement, &target, context) {
            return;
        }
        let Some(committed) = self.replica.completed_change(&target) else {
            return self.replica.step(Event::Reconfigure { target }, effects);
        };
        if self.membership_reported_at.is_none_or(|at| at.elapsed() >= MEMBERSHIP_REPORT_INTERVAL) {
            self.membership_reported_at = Some(Instant::now());
            (context.report_membership)(partition.group, target, committed);
        }
    }

    /// Publishes the leader and how far the log may be read. Returns whether the partition's
    /// waiters must be woken.
    fn publish(&mut self, partition: &Partition, peers: &Peers) -> bool {
        let replica = &self.replica;
        let leader_node = partition.node_of(replica.leader()).unwrap_or(NO_LEADER);
        let epoch = replica.leader_epoch();
        let is_local_leader = leader_node == peers.local.node_id;
        let transactions_completed = partition.set_transactions(replica.producers());
        let high_watermark_advanced = partition.advance_high_watermark(replica.high_watermark());
        partition.advance_applied(replica.last_readable_index());
        let changed = partition.set_leader(leader_node, epoch, replica.is_established_leader())
            | high_watermark_advanced
            | transactions_completed;
        if !peers.is_clustered() {
            return changed;
        }
        if is_local_leader {
            let in_sync = partition.members().into_iter().filter(|member| replica.in_sync().any(|id| id == member.id));
            let current = (epoch, partition.log_start(), in_sync.map(|member| member.node_id).collect());
            if self.last_report.as_ref() != Some(&current) {
                let (_, log_start, in_sync) = self.last_report.insert(current);
                let report =
                    LeaderReport { leader: leader_node, epoch, in_sync: in_sync.to_vec(), log_start: *log_start };
                peers.leader_cache.report_leadership(partition.group, report);
            }
        } else if self.last_report.take().is_some() {
            peers.leader_cache.report_step_down(partition.group);
        }
        changed
    }
}
