//! A shard: one thread that owns many replicas, shares nothing, and never blocks on a disk.
//!
//! ```text
//!   connections --ReplicaCommand--> inbox --step--> replicas --flush--> write thread, responses
//!   write thread --WriterEvent--> inbox
//! ```
//!
//! The shard processes all queued commands before it flushes the affected replicas, so that one
//! write and one sync cover them.

mod command;
mod driver;
mod flush;
mod hold;
mod inventory_updates;
mod lag;
mod leaders;
mod log_inventory;
mod machine;
mod open;
mod pacer;
mod pending_deletions;
mod tick;
mod ticker;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use leat_storage::{Env, GroupId, Inventory, StagedSnapshot};
use tokio::sync::{mpsc, oneshot};

pub use self::command::{Command, ReplicaCommand, ShardHandle, Ticket};
pub use self::driver::METADATA_DIVERGED;
pub use self::hold::{Capture, CaptureError, HoldCommand, ShardCut};
pub use self::lag::Lag;
pub use self::machine::{ApplyError, MachineFactory, MembershipReporter, StateMachine};
pub use self::open::log_config;
pub use self::pending_deletions::PendingDeletions;

use leat_replica::Event;

use self::driver::{Phase, ReplicaDriver, ShardIo};
use self::open::{OpenError, OpenedPartition};
use crate::clock::now_ms;
use crate::metrics::Metrics;
use crate::partition::Partition;
use crate::peers::{Links, LiveNodes, Peers};
use crate::strays::Strays;
use crate::verification::RetainedVerifier;
use leat_disk::throttle;
use leat_disk::{Job, Pool, SharedHardStateStore, Slot, Writer, WriterEvent};

/// Maximum number of commands processed before the affected replicas are flushed.
const COMMAND_BATCH_MAX: usize = 512;

/// Backoff between attempts to open a log when the disk is full or the process is out of file
/// descriptors.
const OPEN_RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Followers learn of commits after at most this time, for many groups with one write.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(10);

/// A standalone broker needs ticks only to repair corrupt logs and to update the inventory.
const STANDALONE_TICK: Duration = Duration::from_secs(1);

/// The state that all shards share.
#[derive(Clone)]
pub struct ShardContext {
    pub env: Env,
    pub hard_states: SharedHardStateStore,
    pub inventory: Arc<parking_lot::Mutex<Inventory>>,
    /// A lower bound on the number of brokers that the cluster has had, from `leat.cluster` and the
    /// data directory.
    pub brokers_min: usize,
    pub pool: Pool,
    pub directory: std::path::PathBuf,
    /// Whether the machine has stayed up since the last run, in which case the page cache still
    /// holds everything that was written.
    pub is_same_boot: bool,
    /// Bytes of log between two checkpoints of a partition.
    pub checkpoint_interval_bytes: u64,
    pub election_timeout_ms: u64,
    pub replica_lag_ms_max: u64,
    /// Whether leadership returns to the preferred leaders without a request.
    pub rebalances_leaders: bool,
    pub producer_expiration_ms: Arc<AtomicU64>,
    pub machine_factory: MachineFactory,
    pub report_membership: MembershipReporter,
    pub verify_retained: RetainedVerifier,
    pub pending_deletions: Arc<PendingDeletions>,
    pub strays: Arc<Strays>,
    pub catch_up_throttle: Arc<throttle::SharedThrottle>,
    pub metrics: Arc<Metrics>,
    pub peers: Arc<Peers>,
}

pub struct Shard {
    context: ShardContext,
    writer: Writer,
    sender: mpsc::UnboundedSender<Command>,
    inbox: mpsc::UnboundedReceiver<Command>,
    /// See [`ShardHandle::progress`].
    progress: Arc<AtomicU64>,
    slots: HashMap<Slot, ReplicaDriver>,
    next_slot: Slot,
    slot_by_group: HashMap<GroupId, Slot>,
    dirty_slots: Vec<Slot>,
    /// The leaders whose followers may not know of their last commit, perhaps more than once.
    unannounced_slots: Vec<Slot>,
    /// The slots of the replicas that need Raft ticks. Most partitions are quiescent and need none.
    ticking_slots: Vec<Slot>,
    /// How many of them had a lagging follower at the last tick.
    lagging_groups: usize,
    links: Links,
    alive: Arc<LiveNodes>,
    /// The time of the last leader balancing, and the nodes that were alive then.
    last_balance: (Instant, Arc<LiveNodes>),
    /// When the shard last handed over leadership because of the broker's mode.
    last_shed: Instant,
    pacer: pacer::Pacer,
    inventory_updates: inventory_updates::InventoryUpdates,
    /// The number of corrupt segments at the last scan for affected partitions.
    corrupt_segments: u64,
    /// Set during the cut of a backup.
    hold: Option<Box<hold::Hold>>,
    /// During shutdown, the shard's partitions and the index of the last applied entry of each.
    closing_partitions: Vec<(Arc<Partition>, u64)>,
}

impl Shard {
    /// Starts the write thread. The shard itself runs on the thread that calls `run`.
    pub fn new(id: usize, context: ShardContext) -> std::io::Result<(Shard, ShardHandle)> {
        let (sender, inbox) = mpsc::unbounded_channel();
        let event_sender = sender.clone();
        let writer = Writer::start(
            id,
            context.env.clone(),
            context.hard_states.clone(),
            context.pool.clone(),
            context.metrics.disk_metrics(),
            Box::new(move |events| {
                // The shard outlives its write thread.
                let _ = event_sender.send(Command::Disk(events));
            }),
        )?;
        let progress = Arc::new(AtomicU64::new(0));
        let handle = ShardHandle::new(sender.clone(), progress.clone());
        let shard = Shard {
            links: Links::new(context.peers.clone(), id),
            alive: context.peers.alive(),
            last_balance: (Instant::now(), context.peers.alive()),
            last_shed: Instant::now(),
            pacer: pacer::Pacer::default(),
            inventory_updates: inventory_updates::InventoryUpdates::default(),
            corrupt_segments: 0,
            hold: None,
            closing_partitions: Vec::new(),
            context,
            writer,
            sender,
            inbox,
            progress,
            slots: HashMap::default(),
            next_slot: 0,
            slot_by_group: HashMap::default(),
            dirty_slots: Vec::new(),
            unannounced_slots: Vec::new(),
            ticking_slots: Vec::new(),
            lagging_groups: 0,
        };
        Ok((shard, handle))
    }

    /// Processes commands until it receives `Stop`.
    pub async fn run(mut self) {
        let mut commands = Vec::with_capacity(COMMAND_BATCH_MAX);
        let is_clustered = self.context.peers.is_clustered();
        let period = if is_clustered { Duration::from_millis(leat_replica::TICK_MS) } else { STANDALONE_TICK };
        let mut ticker = ticker::Ticker::new(period);
        let mut stop_reply: Option<oneshot::Sender<()>> = None;
        let mut notice_timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut is_notice_scheduled = false;
        loop {
            tokio::select! {
                count = self.inbox.recv_many(&mut commands, COMMAND_BATCH_MAX) => {
                    if count == 0 {
                        return;
                    }
                }
                () = ticker.due() => ticker.enqueue(self.inbox.len()),
                () = &mut notice_timer, if is_notice_scheduled => {
                    is_notice_scheduled = false;
                    self.announce_commits();
                }
            }
            let count = commands.len();
            for command in commands.drain(..) {
                match command {
                    Command::Stop { reply } => {
                        stop_reply = Some(reply);
                        self.end_hold();
                        let checkpoints = self.final_checkpoints();
                        self.writer.send(Job::Stop { checkpoints });
                    }
                    Command::Disk(events) if matches!(events.last(), Some(WriterEvent::Stopped)) => {
                        self.writer.join();
                        self.closing_partitions.iter().for_each(|(partition, applied)| {
                            log_inventory::record_log(&self.context, partition, *applied);
                        });
                        if let Some(reply) = stop_reply.take() {
                            let _ = reply.send(());
                        }
                        return;
                    }
                    command if stop_reply.is_none() || matches!(command, Command::Disk(_)) => self.handle(command),
                    Command::Replica { command, .. } => command.reject(),
                    // Dropping a command's reply sender also rejects it.
                    _ => {}
                }
                self.flush_if_many();
            }
            self.flush();
            ticker.advance(count, || {
                if is_clustered {
                    self.tick()
                } else {
                    self.tick_standalone()
                }
                self.flush();
            });
            self.writer.wake();
            if !self.unannounced_slots.is_empty() && !std::mem::replace(&mut is_notice_scheduled, true) {
                notice_timer.as_mut().reset(tokio::time::Instant::now() + COMMIT_NOTICE_DELAY);
            }
            self.progress.fetch_add(1, Ordering::Relaxed);
            if count == COMMAND_BATCH_MAX {
                // The connections on this thread must not wait for the whole backlog.
                tokio::task::yield_now().await;
            }
        }
    }

    fn handle(&mut self, command: Command) {
        match command {
            Command::Replica { partition, command } => self.execute_or_open(&partition, command),
            Command::SnapshotStaged { slot, staged, .. } => self.on_snapshot_staged(slot, staged),
            Command::FramesRepaired { slot, outcome, .. } => {
                if let Some(driver) = self.slots.get_mut(&slot) {
                    driver.on_frames_repaired(slot, &outcome, &self.context, &self.writer);
                }
            }
            Command::EntriesRead { slot, request, frames, permit } => {
                if let Some(driver) = self.slots.get_mut(&slot) {
                    driver.on_read(&request, &frames, permit, &mut self.links);
                    self.mark_dirty(slot);
                }
            }
            Command::LiveNodesChanged(alive) => self.on_live_nodes_changed(alive),
            Command::ShedLeadership => self.shed_leadership(),
            Command::StartRecovery { reply } => {
                let partitions: Vec<_> = self.slots.values().map(|driver| driver.partition.clone()).collect();
                partitions.iter().for_each(|partition| self.execute_or_open(partition, ReplicaCommand::StartRecovery));
                // The caller may have dropped the receiver.
                let _ = reply.send(());
            }
            Command::FollowerLags { reply } => {
                // The caller may have dropped the receiver.
                let _ = reply.send(self.lags());
            }
            Command::Configure { partition } => self.configure(&partition),
            Command::PlacementChanged { partition } => self.on_placement_changed(&partition),
            Command::Delete { partition } => self.delete(&partition),
            Command::Opened { slot, result } => self.on_opened(slot, *result),
            Command::Disk(mut events) => {
                // The events of one log stay in order, and find its replica in the CPU's cache.
                events.sort_by_key(WriterEvent::slot);
                for event in events {
                    self.on_disk_event(event);
                    self.flush_if_many();
                }
            }
            Command::Hold(command) => self.on_hold_command(command),
            Command::Run(run) => run(),
            Command::Stop { .. } => {}
        }
    }

    /// Executes a command on a partition. If the partition is not open, opens it and queues the
    /// command.
    fn execute_or_open(&mut self, partition: &Arc<Partition>, command: ReplicaCommand) {
        if partition.is_removed() {
            return command.reject();
        }
        let slot = match self.slot_by_group.get(&partition.group) {
            Some(&slot) => slot,
            None => self.start_open(partition),
        };
        let Some(driver) = self.slots.get_mut(&slot) else { return command.reject() };
        driver.prefetch();
        match &mut driver.phase {
            Phase::Opening { pending } => pending.push(command),
            Phase::Offline | Phase::Removed => command.reject(),
            Phase::Open(_) => self.execute_on_open_replica(slot, command),
        }
    }

    fn add_slot(&mut self, driver: ReplicaDriver) -> Slot {
        let slot = self.next_slot;
        self.next_slot += 1;
        self.slots.insert(slot, driver);
        slot
    }

    fn start_open(&mut self, partition: &Arc<Partition>) -> Slot {
        let slot = self.add_slot(ReplicaDriver::new(partition.clone()));
        self.slot_by_group.insert(partition.group, slot);
        open::spawn(self.context.clone(), partition.clone(), open_callback(&self.sender, slot));
        slot
    }

    fn on_opened(&mut self, slot: Slot, result: Result<OpenedPartition, OpenError>) {
        let Some(driver) = self.slots.get_mut(&slot) else { return };
        if let Err(error) = &result
            && error.is_retryable
            && !driver.partition.is_removed()
        {
            tracing::warn!(
                partition = %driver.partition.dir_name(), reason = %error.reason,
                "could not open a partition yet; retrying"
            );
            let (context, partition, callback) =
                (self.context.clone(), driver.partition.clone(), open_callback(&self.sender, slot));
            tokio::task::spawn_local(async move {
                tokio::time::sleep(OPEN_RETRY_BACKOFF).await;
                open::spawn(context, partition, callback);
            });
            return;
        }
        let mut io =
            ShardIo { writer: &self.writer, context: &self.context, links: &mut self.links, sender: &self.sender };
        let pending = driver.take_pending();
        if driver.partition.is_removed() {
            match result {
                Ok(opened) => driver.start(slot, opened, &mut io),
                Err(_) => driver.phase = Phase::Offline,
            }
            pending.into_iter().for_each(ReplicaCommand::reject);
            return driver.delete(slot, &self.writer);
        }
        match result {
            Ok(opened) => {
                driver.start(slot, opened, &mut io);
                driver.update_roster(&self.context);
                driver.join_group(&self.alive, &self.context.peers);
            }
            Err(OpenError { reason, corruption, .. }) => {
                tracing::error!(partition = %driver.partition.dir_name(), %reason, "partition is offline");
                driver.set_offline(&reason);
                driver.set_corruption(corruption.filter(|_| driver.partition.is_replicated()), &self.context.peers);
                driver.check_corruption(&self.context.peers);
            }
        }
        self.mark_dirty(slot);
        let is_open = self.slots.get(&slot).is_some_and(|driver| matches!(driver.phase, Phase::Open(_)));
        for command in pending {
            if is_open { self.execute_on_open_replica(slot, command) } else { command.reject() }
        }
    }

    fn execute_on_open_replica(&mut self, slot: Slot, command: ReplicaCommand) {
        let Some(command) = (if self.hold.is_some() { self.hold_back(slot, command) } else { Some(command) }) else {
            return;
        };
        let Some(driver) = self.slots.get_mut(&slot) else { return command.reject() };
        if let Phase::Opening { pending } = &mut driver.phase {
            // An earlier command has closed the log again.
            return pending.push(command);
        }
        match command {
            ReplicaCommand::Propose { ticket, .. } if ticket.is_mirrored && !driver.partition.is_mirrored() => {
                ticket.respond(leat_replica::ProposalOutcome::NotLeader);
            }
            ReplicaCommand::Propose { batch, header, ticket, .. } if ticket.keeps_offset => {
                if ticket.is_mirrored {
                    driver.tick_if_due();
                }
                driver.step(Event::ProposeAtOffset { batch, header, token: ticket });
            }
            // No transaction has a record here, and its marker would take an offset of the source.
            ReplicaCommand::Propose { header, ticket, .. } if driver.partition.is_mirrored() && header.is_control() => {
                ticket.respond(leat_replica::ProposalOutcome::Duplicate { base_offset: -1, timestamp: -1 });
            }
            ReplicaCommand::Propose { ticket, .. } if driver.partition.is_mirrored() => {
                let reason =
                    "the topic is mirrored from another cluster; it accepts records after `leat mirror promote`";
                let code = leat_protocol::ErrorCode::POLICY_VIOLATION;
                ticket.respond(leat_replica::ProposalOutcome::Rejected(code, reason.to_owned()));
            }
            // Every writer retries this error, and knows that nothing was appended.
            ReplicaCommand::Propose { ticket, .. } if driver.partition.is_restoring() => {
                let reason =
                    "the topic is being restored; it accepts records once `leat restore` or its recovery has completed";
                ticket.respond(leat_replica::ProposalOutcome::Rejected(
                    leat_protocol::ErrorCode::NOT_ENOUGH_REPLICAS,
                    reason.to_owned(),
                ));
            }
            ReplicaCommand::Propose { batch, header, first_sequence_max, marker_check, acks, ticket } => {
                driver.tick_if_due();
                driver.step(Event::Propose { batch, header, first_sequence_max, marker_check, acks, token: ticket });
            }
            ReplicaCommand::Control { kind, payload, ticket } => {
                driver.step(Event::Control { kind, payload, token: ticket });
            }
            ReplicaCommand::ChangeRemote { change, term, ticket } => driver.change_remote(change, term, ticket),
            ReplicaCommand::TrimLocal { offset, done } => driver.trim_local(slot, offset, done, &self.writer),
            ReplicaCommand::Open { reply } => {
                let _ = reply.send(());
            }
            ReplicaCommand::Checkpoint { saved } => driver.save_checkpoint(slot, &self.writer, Some(saved)),
            ReplicaCommand::SwapSegment { swap, applied, generation, done }
                if generation == driver.partition.generation() =>
            {
                driver.partition.set_compacted_index(applied);
                self.writer.send(Job::Swap { slot, swap, done });
            }
            ReplicaCommand::PruneAborted { offset, generation } if generation == driver.partition.generation() => {
                if let Phase::Open(running) = &mut driver.phase {
                    running.replica.prune_aborted(offset);
                }
            }
            ReplicaCommand::SnapshotNeeded { leader, first_index } => {
                driver.on_snapshot_needed(slot, leader, first_index, &self.context, &self.sender);
            }
            ReplicaCommand::TransferTo { node } => {
                driver.transfer_to_first(&self.context.peers, |it| it == node);
            }
            ReplicaCommand::ElectPreferred => {
                let (group, peers) = (driver.partition.group, &self.context.peers);
                driver.transfer_to_preferred(|node| {
                    self.alive.contains_key(&node) && peers.is_active(node) && peers.can_lead(node, group)
                });
            }
            ReplicaCommand::DirectoryDeleted { generation } if generation == driver.partition.generation() => {
                tracing::error!(partition = %driver.partition.dir_name(), "a partition's directory was deleted while in use");
                driver.abandon_log(slot, &self.writer, &self.context.peers);
            }
            ReplicaCommand::StartRecovery => driver.step(Event::StartRecovery),
            ReplicaCommand::Peer { .. } if driver.is_suspended => {}
            ReplicaCommand::Peer { message, permit } => driver.on_message(message, permit),
            ReplicaCommand::Inspect { inspector } => {
                if let Phase::Open(running) = &driver.phase {
                    inspector(&running.replica);
                }
            }
            // The command refers to a log that has since been replaced.
            ReplicaCommand::SwapSegment { .. }
            | ReplicaCommand::PruneAborted { .. }
            | ReplicaCommand::DirectoryDeleted { .. } => {}
        }
        self.mark_dirty(slot);
    }

    fn all_slots(&self) -> Vec<Slot> {
        self.slots.keys().copied().collect()
    }

    fn on_snapshot_staged(&mut self, slot: Slot, staged: std::io::Result<Box<StagedSnapshot>>) {
        if let Some(driver) = self.slots.get_mut(&slot) {
            driver.on_snapshot_staged(slot, staged, &self.writer);
        }
    }

    /// Frees the slot of a closed log. Unless the replica is removed, it continues in a new slot.
    fn on_log_closed(&mut self, closed_slot: Slot) {
        let Some(mut closed) = self.slots.remove(&closed_slot) else { return };
        let (context, partition) = (self.context.clone(), closed.partition.clone());
        if matches!(closed.phase, Phase::Removed) {
            return self.remove_files(partition);
        }
        let slot = self.add_slot(closed.for_next_log());
        if let Some(current) = self.slot_by_group.get_mut(&partition.group).filter(|it| **it == closed_slot) {
            *current = slot;
        }
        let callback = open_callback(&self.sender, slot);
        if closed.is_abandoned {
            return self.context.pool.spawn(move || open::reopen_without_log(context, partition, callback));
        }
        if let Some(checkpoint) = closed.final_checkpoint {
            return self.context.pool.spawn(move || {
                match checkpoint.save(&context.env, &context.directory.join(partition.dir_name())) {
                    Ok(()) => open::spawn(context, partition, callback),
                    Err(error) => callback(Err(error.to_string().into())),
                }
            });
        }
        let Some(staged) = closed.staged_snapshot else { return open::spawn(context, partition, callback) };
        self.context.pool.spawn(move || {
            let copied = partition.reader().map_or(Ok(()), |local| staged.copy_local_tail(&local, now_ms()));
            if let Err(error) = copied {
                tracing::warn!(
                    partition = %partition.dir_name(), %error,
                    "keeping the old log: could not copy its last entries to the new one"
                );
                return open::spawn(context, partition, callback);
            }
            let kept = if staged.must_keep_old_log { context.strays.keep(&partition.dir_name()) } else { Ok(()) };
            match kept.and_then(|()| staged.install()) {
                Ok(()) => {
                    context.metrics.snapshots_fetched.inc();
                    log_inventory::record_replaced_log(&context, &partition);
                    open::spawn(context, partition, callback);
                }
                Err(error) => callback(Err(error.into())),
            }
        });
    }

    /// Handles a change of a partition's current or target replicas.
    fn on_placement_changed(&mut self, partition: &Arc<Partition>) {
        if let Some(&slot) = self.slot_by_group.get(&partition.group)
            && let Some(driver) = self.slots.get_mut(&slot)
        {
            driver.on_placement_changed(&self.alive, &self.context);
            self.mark_dirty(slot);
        }
    }

    fn on_disk_event(&mut self, event: WriterEvent) {
        let Some(slot) = event.slot() else { return };
        if matches!(event, WriterEvent::Closed { .. }) {
            return self.on_log_closed(slot);
        }
        let Some(driver) = self.slots.get_mut(&slot) else { return };
        driver.prefetch();
        driver.on_disk_event(event, &self.context.peers);
        self.mark_dirty(slot);
    }

    fn configure(&mut self, partition: &Arc<Partition>) {
        if let Some(&slot) = self.slot_by_group.get(&partition.group)
            && let Some(driver) = self.slots.get_mut(&slot)
        {
            driver.configure(slot, &self.context, &self.writer);
        }
    }

    fn delete(&mut self, partition: &Arc<Partition>) {
        self.context.peers.set_corrupt(partition.group, false);
        match self.slot_by_group.remove(&partition.group) {
            Some(slot) => {
                if let Some(driver) = self.slots.get_mut(&slot) {
                    driver.delete(slot, &self.writer);
                }
            }
            // The partition was never opened, but files from an earlier run may exist.
            None => self.remove_files(partition.clone()),
        }
    }

    /// Deletes or quarantines what is left of a removed replica, and frees its directory's name.
    fn remove_files(&self, partition: Arc<Partition>) {
        let context = self.context.clone();
        self.context.pool.spawn(move || {
            open::remove(&context, &partition);
            log_inventory::forget(&context, &partition);
        });
    }

    fn final_checkpoints(&mut self) -> Vec<(Slot, leat_storage::Checkpoint)> {
        self.flush();
        let checkpoints: Vec<_> =
            self.slots.iter().filter_map(|(slot, driver)| Some((*slot, driver.checkpoint()?))).collect();
        let non_empty = checkpoints.iter().filter(|(_, checkpoint)| checkpoint.applied > 0);
        let closing = non_empty.filter_map(|(slot, it)| Some((self.slots.get(slot)?.partition.clone(), it.applied)));
        self.closing_partitions = closing.collect();
        checkpoints
    }
}

/// Returns a callback that delivers an opened partition to its shard, which may have stopped.
fn open_callback(
    sender: &mpsc::UnboundedSender<Command>,
    slot: Slot,
) -> impl FnOnce(Result<OpenedPartition, OpenError>) + Send + 'static + use<> {
    let sender = sender.clone();
    move |result| drop(sender.send(Command::Opened { slot, result: Box::new(result) }))
}
