//! Drives a replica within its shard: steps it with the events of peers, the disk and the metadata.

mod catch_up;
mod effects;
mod frame_repair;
mod recovery;
mod remote;
mod removal;
mod snapshot_fetch;
mod ticks;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_replica::Corruption;
use leat_replica::{Effects, Event, ProposalOutcome, Replica};
use leat_storage::{Checkpoint, GroupId, StagedSnapshot, prefetch};
use smallvec::SmallVec;
use tokio::sync::{Mutex, mpsc, oneshot};

pub use self::recovery::METADATA_DIVERGED;
use self::recovery::RecoveryGuard;
use super::open::{self, OpenedPartition};
use super::{Command, ReplicaCommand, ShardContext, StateMachine, Ticket};
use crate::partition::{NO_LEADER, Partition, State};
use crate::peers::{AppendPermit, Links, LiveNodes, Peers};
use crate::verification::RemovalCheck;
use leat_disk::{Job, Slot, Writer, WriterEvent};

/// The disk is considered hung if a write is awaiting its sync and no sync has completed for this
/// long.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct ReplicaDriver {
    pub(super) partition: Arc<Partition>,
    pub(super) phase: Phase,
    pub(super) dirty: bool,
    /// Whether the partition is scheduled for the next tick.
    pub(super) is_tick_scheduled: bool,
    /// [`ReplicaDriver::needs_tick`] at the last flush. Most groups quiesce before their tick.
    pub(super) wants_tick: bool,
    /// Whether the replica is disconnected from its group, because it may have been retired.
    pub(super) is_suspended: bool,
    /// The snapshot that replaces the log being closed.
    pub(super) staged_snapshot: Option<Box<StagedSnapshot>>,
    /// Whether the log being closed is to be quarantined.
    pub(super) is_abandoned: bool,
    /// Saved before the log being closed is opened again: a state machine must not roll back.
    pub(super) final_checkpoint: Option<Box<Checkpoint>>,
    /// Locked while the log is repaired or a snapshot is fetched, even for an earlier log: all fetches
    /// of a replica share a staging directory.
    staging_lock: Arc<Mutex<()>>,
    corruption: Option<Corruption>,
    frame_repair: Option<frame_repair::FrameRepair>,
    /// When the last attempt to replace a corrupt log started.
    last_repair_at: Option<Instant>,
    effects: Effects<Ticket>,
}

pub(super) enum Phase {
    Opening {
        pending: Vec<ReplicaCommand>,
    },
    Open(Box<OpenReplica>),
    Offline,
    /// The log is being deleted or quarantined. No phase follows.
    Removed,
}

/// I/O handles for executing a replica's effects.
pub(super) struct ShardIo<'a> {
    pub(super) writer: &'a Writer,
    pub(super) context: &'a ShardContext,
    pub(super) links: &'a mut Links,
    pub(super) sender: &'a mpsc::UnboundedSender<Command>,
}

pub(super) struct OpenReplica {
    pub(super) replica: Replica<Ticket>,
    /// While this replica leads: the epoch, log start and in-sync nodes that it has reported.
    last_report: Option<(i32, i64, SmallVec<[i32; 4]>)>,
    /// When each replica was last notified that it needs a snapshot.
    snapshot_notified_at: HashMap<u64, Instant>,
    /// When the leader last reported that the group has reached its target membership.
    membership_reported_at: Option<Instant>,
    removal_check: Option<Arc<RemovalCheck>>,
    /// The follower and the first index of each read in progress.
    reads_in_flight: BTreeSet<(u64, u64)>,
    /// The Raft `Ready` number of the last write that awaits its sync, and the time since which no
    /// sync has completed.
    unsynced: Option<(u64, Instant)>,
    /// The memory of a leader's entries, by the `Ready` whose sync frees it.
    append_permits: VecDeque<(u64, AppendPermit)>,
    machine: Option<Box<dyn StateMachine>>,
    /// The index of the last entry that a saved checkpoint covers.
    checkpoint_index: u64,
    /// Bytes of log after `checkpoint_index`, including those from before the last startup.
    /// Otherwise a process that is killed repeatedly would never save a checkpoint.
    bytes_since_checkpoint: u64,
    recovery_guard: Option<RecoveryGuard>,
    /// Of the segment that has the last write.
    active_base_offset: Option<i64>,
    /// The base offset of the newest segment that the log inventory covers.
    inventory_segment: Option<i64>,
    /// The applied index at which `inventory_segment` was last checked.
    inventory_checked_index: u64,
    is_inventory_update_queued: bool,
    /// The term and the wall clock of the last tick that this replica has put before a batch.
    last_tick: Option<(u64, i64)>,
}

impl ReplicaDriver {
    pub(super) fn new(partition: Arc<Partition>) -> ReplicaDriver {
        let phase = Phase::Opening { pending: Vec::new() };
        let (staged_snapshot, corruption, last_repair_at) = (None, None, None);
        ReplicaDriver {
            partition,
            phase,
            dirty: false,
            is_tick_scheduled: false,
            wants_tick: false,
            is_suspended: false,
            staged_snapshot,
            is_abandoned: false,
            final_checkpoint: None,
            frame_repair: None,
            staging_lock: Arc::default(),
            corruption,
            last_repair_at,
            effects: Effects::default(),
        }
    }

    /// Stops the replica and closes its log, so that another one can be opened.
    fn release_log(&mut self, slot: Slot, writer: &Writer) {
        self.partition.start_new_generation();
        self.effects.responses.drain(..).for_each(|(ticket, _)| ticket.respond(ProposalOutcome::NotLeader));
        self.effects = Effects::default();
        self.phase = Phase::Opening { pending: Vec::new() };
        writer.send(Job::Release { slot });
    }

    /// The driver that takes over the waiting commands once the released log is closed.
    pub(super) fn for_next_log(&mut self) -> ReplicaDriver {
        let phase = Phase::Opening { pending: self.take_pending() };
        let (last_repair_at, staging_lock) = (self.last_repair_at, self.staging_lock.clone());
        ReplicaDriver { phase, last_repair_at, staging_lock, ..ReplicaDriver::new(self.partition.clone()) }
    }

    pub(super) fn take_pending(&mut self) -> Vec<ReplicaCommand> {
        match &mut self.phase {
            Phase::Opening { pending } => std::mem::take(pending),
            _ => Vec::new(),
        }
    }

    /// Hands the opened log to the write thread and starts serving.
    pub(super) fn start(&mut self, slot: Slot, opened: OpenedPartition, io: &mut ShardIo<'_>) {
        let OpenedPartition { replica, machine, log, checkpoint_index, bytes_since_checkpoint, missing_start } = opened;
        if let leat_disk::LogSource::Open(log) = &log {
            let reader = log.reader();
            self.partition.set_log_start(reader.log_start_offset());
            self.partition.set_reader(reader);
        }
        self.partition.set_missing_start(missing_start);
        self.partition.set_remote(replica.remote().clone());
        self.partition.set_recovering(replica.is_recovering());
        self.set_corruption(
            self.partition.awaits_oldest_segments().then_some(Corruption::PartlyUnreadable),
            &io.context.peers,
        );
        self.check_corruption(&io.context.peers);
        let flush = open::flush_policy(&self.partition.config());
        io.writer.send(Job::Adopt { slot, log, group: self.partition.group, flush });
        self.phase = Phase::Open(Box::new(OpenReplica {
            active_base_offset: self.partition.reader().and_then(|reader| reader.active_base_offset()),
            inventory_segment: None,
            inventory_checked_index: 0,
            is_inventory_update_queued: false,
            last_tick: None,
            recovery_guard: None,
            replica,
            last_report: None,
            snapshot_notified_at: HashMap::new(),
            membership_reported_at: None,
            removal_check: None,
            reads_in_flight: BTreeSet::new(),
            unsynced: None,
            append_permits: VecDeque::new(),
            machine,
            checkpoint_index,
            bytes_since_checkpoint,
        }));
        // Apply the entries after the checkpoint before any reader sees the partition.
        self.flush(slot, 0, io);
        if self.partition.state() == State::Closed {
            self.partition.set_state(State::Open);
        }
    }

    /// Call this before a replica is stepped. One of thousands is seldom in the CPU's cache.
    pub(super) fn prefetch(&self) {
        prefetch(self);
        if let (Phase::Open(open_replica), false) = (&self.phase, self.dirty) {
            prefetch::<OpenReplica>(open_replica);
            prefetch::<Partition>(&self.partition);
        }
    }

    pub(super) fn set_offline(&mut self, reason: &str) {
        self.phase = Phase::Offline;
        self.partition.set_offline(reason);
    }

    /// Whether the partition needs the next tick: its group is not quiescent, a write is unsynced,
    /// its log is corrupt, or it is being reassigned.
    pub(super) fn needs_tick(&self) -> bool {
        let has_unsynced_writes = matches!(&self.phase, Phase::Open(open_replica) if open_replica.unsynced.is_some());
        has_unsynced_writes
            || self.needs_raft_ticks()
            || self.corruption.is_some()
            || self.frame_repair.is_some()
            || self.partition.is_reassigning()
    }

    pub(super) fn needs_raft_ticks(&self) -> bool {
        matches!(&self.phase, Phase::Open(open_replica) if open_replica.replica.needs_ticks())
    }

    /// Ticks Raft. Returns false if there is nothing to flush: the replica has only counted the tick.
    pub(super) fn tick(&mut self) -> bool {
        let Phase::Open(open_replica) = &mut self.phase else { return true };
        let replica = &mut open_replica.replica;
        let (leader, is_plain_follower) = (replica.leader(), !replica.is_leader() && !replica.is_recovering());
        if !replica.needs_ticks() {
            return true;
        }
        replica.step(Event::Tick, &mut self.effects);
        !is_plain_follower || replica.leader() != leader || !self.effects.is_empty() || self.partition.is_reassigning()
    }

    /// Whether the replica is awake, and follows no other one.
    pub(super) fn is_unsettled(&self) -> bool {
        self.needs_raft_ticks() && (self.partition.is_local_leader() || self.partition.leader().0 == NO_LEADER)
    }

    pub(super) fn step(&mut self, event: Event<Ticket>) {
        if let Phase::Open(open_replica) = &mut self.phase {
            open_replica.replica.step(event, &mut self.effects);
        }
    }

    pub(super) fn on_message(&mut self, message: Box<raft::eraftpb::Message>, permit: AppendPermit) {
        let Phase::Open(open_replica) = &mut self.phase else { return };
        let earlier_writes = self.effects.writes.len();
        open_replica.replica.step(Event::Message(message), &mut self.effects);
        if let Some(write) = self.effects.writes[earlier_writes..].last_mut().filter(|_| !permit.is_empty()) {
            write.can_defer_sync &= !permit.is_scarce;
            open_replica.append_permits.push_back((write.ready_number, permit));
        }
    }

    pub(super) fn has_unannounced_commit(&self) -> bool {
        matches!(&self.phase, Phase::Open(open_replica) if open_replica.replica.has_unannounced_commit())
    }

    /// Joins the Raft group, if the partition has other replicas. The preferred leader campaigns
    /// immediately, without waiting for an election timeout, if its broker is active.
    pub(super) fn join_group(&mut self, alive: &LiveNodes, peers: &Peers) {
        if !self.partition.is_replicated() {
            return;
        }
        self.update_down_replicas(alive, peers);
        // The metadata may have recorded a commit while the log was being opened.
        self.apply_metadata_commit();
        let preferred = self.partition.placement().replicas.first().map(|first| first.id);
        let should_lead = self.corruption.is_none() && peers.is_active(peers.local.node_id);
        if preferred == Some(self.partition.replica_id) && should_lead {
            self.step(Event::Campaign);
        }
    }

    /// Handles a change of the partition's current or target replicas.
    pub(super) fn on_placement_changed(&mut self, alive: &LiveNodes, context: &ShardContext) {
        self.update_roster(context);
        if let Phase::Open(open_replica) = &mut self.phase {
            open_replica.membership_reported_at = None;
            open_replica.removal_check = None;
        }
        self.update_down_replicas(alive, &context.peers);
        self.apply_metadata_commit();
    }

    /// Commits the last membership change, if the cluster metadata records it as committed. If the
    /// leader that reported it is lost, its followers can learn this only here; until then, they
    /// would need votes from replicas that are no longer members.
    fn apply_metadata_commit(&mut self) {
        let (index, term) = self.partition.placement().committed_change;
        if let Phase::Open(open_replica) = &self.phase
            && open_replica.replica.applied() < index
            && open_replica.replica.has_entry_as_follower(index, term)
        {
            self.step(Event::Committed { commit_index: index });
        }
    }

    /// Handles a change of the live nodes. `lost` holds the nodes that have gone down or restarted.
    pub(super) fn on_live_nodes_changed(&mut self, alive: &LiveNodes, lost: &[i32], peers: &Peers) {
        let is_leader_lost = lost.contains(&self.partition.leader().0);
        if lost.iter().any(|node| alive.contains_key(node)) {
            // A node restarted before it was detected as down. Its replica is in sync only once it
            // has responded again.
            let mut alive_without_restarted = alive.clone();
            alive_without_restarted.retain(|node, _| !lost.contains(node));
            self.step(Event::Down { replicas: self.down_replicas(&alive_without_restarted) });
        }
        self.update_down_replicas(alive, peers);
        if is_leader_lost {
            self.on_leader_lost(alive, peers);
        }
    }

    /// Campaigns if the leader is down, since the group may have quiesced after the failure.
    /// Returns whether the leader is down.
    pub(super) fn campaign_if_leaderless(&mut self, alive: &LiveNodes, peers: &Peers) -> bool {
        let leaderless = self.partition.is_replicated() && !alive.contains_key(&self.partition.leader().0);
        if leaderless {
            self.on_leader_lost(alive, peers);
        }
        leaderless
    }

    fn on_leader_lost(&mut self, alive: &LiveNodes, peers: &Peers) {
        let down = self.down_replicas(alive);
        let mut remaining =
            self.members_by_leader_rank(peers).into_iter().filter(|replica| !down.contains(&replica.id));
        let rank = remaining.position(|replica| replica.id == self.partition.replica_id).unwrap_or(0);
        self.step(Event::LeaderLost { rank });
    }

    /// The members in the order in which they should lead: by their brokers' modes, then as listed.
    fn members_by_leader_rank(&self, peers: &Peers) -> Vec<leat_metadata::Replica> {
        let mut members: Vec<_> = self.partition.placement().members().collect();
        members.sort_by_cached_key(|member| peers.leader_rank(member.node_id));
        members
    }

    fn update_down_replicas(&mut self, alive: &LiveNodes, peers: &Peers) {
        let cut_off_from = peers.fence.cut_off_from.load();
        self.is_suspended = self.partition.group != GroupId::METADATA
            && self.partition.placement().members().any(|member| cut_off_from.contains(&member.node_id));
        self.step(Event::Down { replicas: self.down_replicas(alive) });
    }

    /// To a suspended replica, all others are down. Raft's quorum check then deposes it.
    fn down_replicas(&self, alive: &LiveNodes) -> Vec<u64> {
        let placement = self.partition.placement();
        let others = placement.members().filter(|replica| replica.id != self.partition.replica_id);
        others
            .filter(|replica| self.is_suspended || !alive.contains_key(&replica.node_id))
            .map(|replica| replica.id)
            .collect()
    }

    /// Transfers leadership to the preferred leader, if that is another replica that is stable and
    /// caught up. Returns whether it is.
    pub(super) fn transfer_to_preferred(&mut self, is_stable: impl Fn(i32) -> bool) -> bool {
        let Phase::Open(open_replica) = &self.phase else { return false };
        // Two transfers to different replicas could split the vote.
        if open_replica.replica.is_transferring_leadership() {
            return false;
        }
        let Some(preferred) = self.partition.placement().replicas.first().copied() else { return false };
        let is_other_stable_replica = preferred.id != self.partition.replica_id && is_stable(preferred.node_id);
        let is_in_sync = open_replica.replica.in_sync().any(|id| id == preferred.id);
        let is_caught_up = is_other_stable_replica
            && open_replica.replica.is_established_leader()
            && is_in_sync
            && open_replica.replica.is_caught_up(preferred.id);
        if is_caught_up {
            self.step(Event::Transfer { to: preferred.id });
        }
        is_caught_up
    }

    /// Gives up leadership at once, because the local log is unusable.
    pub(super) fn transfer_leadership(&mut self, peers: &Peers) {
        self.transfer_to_rank_below(u8::MAX, peers);
    }

    /// Transfers leadership to a broker of a better rank than this one. Returns whether it started to.
    pub(super) fn shed_leadership(&mut self, peers: &Peers) -> bool {
        self.partition.is_ready_leader() && self.transfer_to_rank_below(peers.leader_rank(peers.local.node_id), peers)
    }

    fn transfer_to_rank_below(&mut self, rank: u8, peers: &Peers) -> bool {
        let group = self.partition.group;
        self.transfer_to_first(peers, |node| peers.leader_rank(node) < rank && peers.can_lead(node, group))
    }

    /// Chooses the first voter by [`Peers::leader_rank`] that is caught up and on a better broker.
    pub(super) fn transfer_to_first(&mut self, peers: &Peers, is_better: impl Fn(i32) -> bool) -> bool {
        let Phase::Open(open_replica) = &self.phase else { return false };
        if !open_replica.replica.is_leader() || open_replica.replica.is_transferring_leadership() {
            return false;
        }
        let mut candidates = self.members_by_leader_rank(peers).into_iter().filter(|member| is_better(member.node_id));
        let Some(to) = candidates.find_map(|member| open_replica.replica.successor(|id| id == member.id)) else {
            return false;
        };
        self.step(Event::Transfer { to });
        true
    }

    /// On a follower with a full disk, deletes what the leader has already deleted. The trim entry
    /// itself is queued behind entries that do not fit.
    pub(super) fn reclaim_space(&mut self, slot: Slot, peers: &Peers, writer: &Writer) {
        let Phase::Open(open_replica) = &mut self.phase else { return };
        if !self.partition.is_disk_full() || open_replica.replica.is_leader() {
            return;
        }
        let report = peers.leader_cache.leader(self.partition.group, None);
        // A leader that has lost its oldest segments has a log start that no entry has set.
        let report = report.filter(|report| !peers.is_corrupt(report.leader, self.partition.group));
        let offset = report.map_or(0, |report| report.log_start.min(open_replica.replica.high_watermark()));
        if offset > self.partition.log_start() {
            tracing::info!(
                partition = %self.partition.dir_name(), offset,
                "the disk is full; deleting what the leader has deleted"
            );
            self.partition.set_log_start(offset);
            let checkpoint = Box::new(open_replica.checkpoint(&self.partition));
            writer.send(Job::Trim { slot, offset, first_index: None, checkpoint });
        }
    }

    /// Whether a write has been waiting for the local disk for too long.
    pub(super) fn is_disk_hung(&self) -> bool {
        let Phase::Open(open_replica) = &self.phase else { return false };
        self.partition.is_replicated()
            && open_replica.unsynced.is_some_and(|(_, since)| since.elapsed() >= SYNC_TIMEOUT)
    }

    /// Saves a checkpoint of the applied state; `saved` is dropped if there is no log yet.
    pub(super) fn save_checkpoint(&mut self, slot: Slot, writer: &Writer, saved: Option<oneshot::Sender<()>>) {
        let Phase::Open(open_replica) = &mut self.phase else { return };
        (open_replica.checkpoint_index, open_replica.bytes_since_checkpoint) = (open_replica.replica.applied(), 0);
        let checkpoint = Box::new(open_replica.checkpoint(&self.partition));
        writer.send(Job::Checkpoint { slot, checkpoint, saved });
    }

    /// The checkpoint to save on a clean shutdown, if there is a log.
    pub(super) fn checkpoint(&self) -> Option<Checkpoint> {
        match &self.phase {
            Phase::Open(open_replica) if self.partition.reader().is_some() => {
                Some(open_replica.checkpoint(&self.partition))
            }
            _ => None,
        }
    }

    pub(super) fn on_disk_event(&mut self, event: WriterEvent, peers: &Peers) {
        match event {
            WriterEvent::Created { reader, .. } => self.partition.set_reader(reader),
            WriterEvent::Written { ready_number, active_base_offset, frame, .. } => {
                if let Phase::Open(open_replica) = &mut self.phase {
                    open_replica.active_base_offset = active_base_offset;
                }
                self.partition.set_disk_full(false);
                self.partition.on_append(frame.as_ref());
                self.step(Event::Written { ready_number });
            }
            WriterEvent::Synced { ready_number, .. } => {
                if let Phase::Open(open_replica) = &mut self.phase {
                    while open_replica.append_permits.pop_front_if(|(number, _)| *number <= ready_number).is_some() {}
                    let still_unsynced = open_replica.unsynced.filter(|(last_ready, _)| *last_ready > ready_number);
                    open_replica.unsynced = still_unsynced.map(|(last_ready, _)| (last_ready, Instant::now()));
                }
                self.step(Event::Synced { ready_number });
            }
            WriterEvent::Trimmed { log_start_offset, first_index, .. } => {
                // A later trim may already be applied while its files still exist.
                self.partition.set_log_start(log_start_offset.max(self.partition.log_start()));
                self.step(Event::Trimmed { first_index, log_start_offset });
            }
            WriterEvent::Full { reason, .. } => {
                if self.partition.set_disk_full(true) {
                    tracing::warn!(
                        partition = %self.partition.dir_name(), %reason,
                        "the disk is not accepting writes; giving up leadership until it recovers"
                    );
                }
                peers.set_disk_stalled(peers.local.node_id);
                self.transfer_leadership(peers);
            }
            // The log is already being replaced or deleted.
            WriterEvent::Offline { .. } if !matches!(self.phase, Phase::Open(_)) => {}
            WriterEvent::Offline { reason, .. } => {
                tracing::error!(partition = %self.partition.dir_name(), %reason, "partition is offline");
                self.step(Event::Resign);
                // Reopening the log could roll a state machine back, which is not allowed because
                // its state has already been used.
                let has_machine = matches!(&self.phase, Phase::Open(open_replica) if open_replica.machine.is_some());
                self.set_offline(&reason);
                if self.partition.is_replicated() {
                    peers.leader_cache.report_step_down(self.partition.group);
                    self.last_repair_at = Some(Instant::now());
                    self.set_corruption(Some(Corruption::IoFailure).filter(|_| !has_machine), peers);
                }
                if self.partition.group == GroupId::METADATA {
                    // Its recovery cannot continue either, so nothing may wait for a repair.
                    peers.set_corrupt(GroupId::METADATA, false);
                }
            }
            WriterEvent::Closed { .. } | WriterEvent::Stopped => {}
        }
    }

    pub(super) fn configure(&mut self, slot: Slot, context: &ShardContext, writer: &Writer) {
        let config = self.partition.config();
        if let Phase::Open(open_replica) = &mut self.phase {
            open_replica.replica.configure(open::settings(context, &self.partition, open_replica.machine.is_some()));
            let log_config = open::log_config(&config, self.partition.index());
            writer.send(Job::Configure { slot, config: log_config, flush: open::flush_policy(&config) });
        }
    }

    /// Removes the replica. Pending requests fail with `NotLeader`.
    pub(super) fn delete(&mut self, slot: Slot, writer: &Writer) {
        self.take_pending().into_iter().for_each(ReplicaCommand::reject);
        // A log that another thread is opening is deleted once it is open.
        if matches!(self.phase, Phase::Opening { .. } | Phase::Removed) {
            return;
        }
        self.phase = Phase::Removed;
        self.effects.responses.drain(..).for_each(|(ticket, _)| ticket.respond(ProposalOutcome::NotLeader));
        writer.send(if self.partition.state() == State::Retired {
            Job::Release { slot }
        } else {
            Job::Delete { slot }
        });
    }
}

impl OpenReplica {
    pub(super) fn checkpoint(&self, partition: &Partition) -> Checkpoint {
        let machine = self.machine.as_ref().map(|machine| machine.save());
        let checkpoint = self.replica.checkpoint(partition.log_start(), machine);
        // Otherwise, the log would pass for complete at the next start.
        let log_start_offset = partition.awaited_log_start().unwrap_or(checkpoint.log_start_offset);
        Checkpoint { log_start_offset, ..checkpoint }
    }
}
