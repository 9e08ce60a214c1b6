//! Shard commands, and the handle that sends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use leat_net::Permit;
use leat_protocol::records::entry::EntryKind;
use leat_protocol::records::{BatchHeader, MarkerCheck, PIPELINE_IDS};
use leat_replica::{Acks, ProposalOutcome, ReadRequest, Replica, trim_payload};
use leat_storage::{RemoteChange, StagedSnapshot, Swap};
use raft::eraftpb::Message;
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot};

use super::hold::HoldCommand;
use super::lag::Lag;
use super::open::{OpenError, OpenedPartition};
use crate::partition::{Partition, State};
use crate::peers::{AppendPermit, LiveNodes};
use leat_disk::{Slot, WriterEvent};

/// The reply handle of a proposal. Holds the request's memory permit until the proposal completes.
#[derive(Debug)]
pub struct Ticket {
    reply: oneshot::Sender<ProposalOutcome>,
    pub permit: Option<Arc<Permit>>,
    /// Set for a restored batch, which is appended only at the base offset that it has.
    pub keeps_offset: bool,
    /// Set for such a batch of a mirror, which a promoted topic rejects.
    pub is_mirrored: bool,
}

impl Ticket {
    pub fn new() -> (Ticket, oneshot::Receiver<ProposalOutcome>) {
        let (reply, outcome) = oneshot::channel();
        (Ticket { reply, permit: None, keeps_offset: false, is_mirrored: false }, outcome)
    }

    pub fn respond(self, outcome: ProposalOutcome) {
        // The client may have disconnected.
        let _ = self.reply.send(outcome);
    }
}

/// A function that reads a replica on the thread that owns it.
pub(crate) type Inspector = Box<dyn FnOnce(&Replica<Ticket>) + Send>;

/// A command for the replica of one partition. The shard opens the partition first if it is not
/// open.
pub enum ReplicaCommand {
    /// Appends a batch of records.
    Propose {
        batch: BytesMut,
        header: BatchHeader,
        /// See [`leat_replica::Event::Propose`].
        first_sequence_max: Option<i32>,
        /// How the leader recognizes that a marker is a delayed duplicate.
        marker_check: Option<MarkerCheck>,
        acks: Acks,
        ticket: Ticket,
    },
    /// Appends a Raft entry that has no records, such as a trim; completes once it is committed and
    /// applied.
    Control {
        kind: EntryKind,
        payload: Bytes,
        ticket: Ticket,
    },
    /// See [`ShardHandle::change_remote`].
    ChangeRemote {
        change: RemoteChange,
        term: u64,
        ticket: Ticket,
    },
    /// See [`ShardHandle::trim_local`].
    TrimLocal {
        offset: i64,
        done: oneshot::Sender<()>,
    },
    /// Completes once the partition is open; the sender is dropped if it cannot be opened.
    Open {
        reply: oneshot::Sender<()>,
    },
    Inspect {
        inspector: Inspector,
    },
    /// Saves a checkpoint; completes once it is on stable storage.
    Checkpoint {
        saved: oneshot::Sender<()>,
    },
    /// Swaps in a compacted segment; completes once it is in place.
    SwapSegment {
        swap: Box<Swap>,
        /// The applied index of the checkpoint at which the pass began.
        applied: u64,
        /// The [`Partition::generation`] of the log that was compacted. The command is ignored if
        /// the log has been replaced since.
        generation: u64,
        done: oneshot::Sender<()>,
    },
    /// Drops the aborted transactions that ended before `offset`, up to which every replica is
    /// compacted. Ignored unless `generation` is still the [`Partition::generation`].
    PruneAborted {
        offset: i64,
        generation: u64,
    },
    /// A message from another replica of the group.
    Peer {
        message: Box<Message>,
        permit: AppendPermit,
    },
    /// The remote leader no longer has the entries before `first_index`, which this replica is
    /// missing.
    SnapshotNeeded {
        leader: i32,
        first_index: u64,
    },
    /// Transfers leadership to the preferred leader, if it is caught up.
    ElectPreferred,
    /// Transfers leadership to a broker's replica if it is caught up, even if its log is damaged.
    TransferTo {
        node: i32,
    },
    /// The replica may have lost data that it had acknowledged.
    StartRecovery,
    /// The partition's directory has been deleted. Ignored unless `generation` is still its
    /// [`Partition::generation`].
    DirectoryDeleted {
        generation: u64,
    },
}

pub enum Command {
    Replica {
        partition: Arc<Partition>,
        command: ReplicaCommand,
    },
    /// The topic's configuration changed.
    Configure {
        partition: Arc<Partition>,
    },
    /// The partition's current or target replicas changed in the metadata.
    PlacementChanged {
        partition: Arc<Partition>,
    },
    Delete {
        partition: Arc<Partition>,
    },
    /// Queries the follower lag of locally led partitions.
    FollowerLags {
        reply: oneshot::Sender<Vec<Lag>>,
    },
    /// The set of live nodes changed.
    LiveNodesChanged(Arc<LiveNodes>),
    /// Transfers the leadership of every partition to other nodes.
    ShedLeadership,
    /// Puts every open or opening replica into recovery.
    StartRecovery {
        reply: oneshot::Sender<()>,
    },
    /// Entries that were read for a follower; none if the read failed.
    EntriesRead {
        slot: Slot,
        request: ReadRequest,
        frames: Vec<Bytes>,
        permit: Option<tokio::sync::OwnedSemaphorePermit>,
    },
    /// An attempt to repair the log in place has ended.
    FramesRepaired {
        slot: Slot,
        outcome: Box<leat_storage::repair::RepairOutcome>,
        staging_guard: OwnedMutexGuard<()>,
    },
    /// A fetched snapshot that replaces the current log, or the reason the fetch failed.
    SnapshotStaged {
        slot: Slot,
        staged: std::io::Result<Box<StagedSnapshot>>,
        staging_guard: OwnedMutexGuard<()>,
    },
    Opened {
        slot: Slot,
        result: Box<Result<OpenedPartition, OpenError>>,
    },
    Disk(Vec<WriterEvent>),
    /// A step of the cut of a backup.
    Hold(HoldCommand),
    /// Runs a function on the shard's thread.
    Run(Box<dyn FnOnce() + Send>),
    Stop {
        reply: oneshot::Sender<()>,
    },
}

impl ReplicaCommand {
    /// Whether the command appends to the log.
    pub(super) fn is_proposal(&self) -> bool {
        matches!(self, Self::Propose { .. } | Self::Control { .. } | Self::ChangeRemote { .. })
    }

    /// Responds that this shard does not serve the partition. For commands without such a response,
    /// the sender is dropped instead, and the caller checks the partition's state.
    pub(super) fn reject(self) {
        match self {
            ReplicaCommand::Propose { ticket, .. }
            | ReplicaCommand::Control { ticket, .. }
            | ReplicaCommand::ChangeRemote { ticket, .. } => ticket.respond(ProposalOutcome::NotLeader),
            ReplicaCommand::Open { .. }
            | ReplicaCommand::TrimLocal { .. }
            | ReplicaCommand::Inspect { .. }
            | ReplicaCommand::Checkpoint { .. }
            | ReplicaCommand::SwapSegment { .. }
            | ReplicaCommand::PruneAborted { .. }
            | ReplicaCommand::Peer { .. }
            | ReplicaCommand::SnapshotNeeded { .. }
            | ReplicaCommand::ElectPreferred
            | ReplicaCommand::TransferTo { .. }
            | ReplicaCommand::StartRecovery
            | ReplicaCommand::DirectoryDeleted { .. } => {}
        }
    }
}

/// A handle to a shard, usable from any thread. Its queue of client requests is bounded by the
/// limit on in-flight request bytes.
#[derive(Debug, Clone)]
pub struct ShardHandle {
    sender: mpsc::UnboundedSender<Command>,
    progress: Arc<AtomicU64>,
}

impl ShardHandle {
    pub(super) fn new(sender: mpsc::UnboundedSender<Command>, progress: Arc<AtomicU64>) -> ShardHandle {
        ShardHandle { sender, progress }
    }

    /// A counter that advances with each batch of commands, however long the queue is.
    pub fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    /// If the shard has stopped, the command is dropped, which closes the caller's reply channel.
    pub fn send(&self, command: Command) {
        let _ = self.sender.send(command);
    }

    /// Sends a command to the replica of a partition.
    pub fn send_to(&self, partition: &Arc<Partition>, command: ReplicaCommand) {
        self.send(Command::Replica { partition: partition.clone(), command });
    }

    /// Starts opening a partition if it is closed. The receiver resolves once the partition is open
    /// or has failed to open.
    pub(crate) fn start_open(&self, partition: &Arc<Partition>) -> Option<oneshot::Receiver<()>> {
        (partition.state() == State::Closed).then(|| {
            let (reply, opened) = oneshot::channel();
            self.send_to(partition, ReplicaCommand::Open { reply });
            opened
        })
    }

    /// Waits until the partition is open or has failed to open.
    pub async fn open(&self, partition: &Arc<Partition>) {
        if let Some(opened) = self.start_open(partition) {
            let _ = opened.await;
        }
    }

    /// Advances the log start offset.
    pub async fn trim(&self, partition: &Arc<Partition>, offset: i64) -> ProposalOutcome {
        self.control(partition, EntryKind::Trim, trim_payload(offset)).await
    }

    /// Commits a change of the list of chunks, if this node leads in `term`. After `Appended`,
    /// [`Partition::remote`] reflects it. After `Rejected`, the chunk is an orphan: it neither
    /// continues the list nor has the log start. After `NotLeader`, the change may still be committed.
    pub async fn change_remote(&self, partition: &Arc<Partition>, change: RemoteChange, term: u64) -> ProposalOutcome {
        let (ticket, outcome) = Ticket::new();
        self.send_to(partition, ReplicaCommand::ChangeRemote { change, term, ticket });
        outcome.await.unwrap_or(ProposalOutcome::NotLeader)
    }

    /// Deletes this replica's segments below `offset` that its saved checkpoint lists as remote. A
    /// leader retains what a slightly lagging follower needs, unless its disk is full. Returns false
    /// if the log is not open.
    pub async fn trim_local(&self, partition: &Arc<Partition>, offset: i64) -> bool {
        // The checkpoint that follows each change is still being saved, or has failed. If this one
        // fails too, the older list applies.
        if partition.reader().is_some_and(|reader| reader.remote() != partition.remote()) {
            self.save_checkpoint(partition).await;
        }
        let (done, receiver) = oneshot::channel();
        self.send_to(partition, ReplicaCommand::TrimLocal { offset, done });
        receiver.await.is_ok()
    }

    /// Commits an entry without records.
    pub async fn control(&self, partition: &Arc<Partition>, kind: EntryKind, payload: Bytes) -> ProposalOutcome {
        self.propose(partition, kind, payload).await.unwrap_or(ProposalOutcome::NotLeader)
    }

    /// Proposes an entry without records, after all earlier proposals. If the receiver gets no
    /// outcome, this shard has not accepted the entry.
    pub fn propose(
        &self,
        partition: &Arc<Partition>,
        kind: EntryKind,
        payload: Bytes,
    ) -> oneshot::Receiver<ProposalOutcome> {
        let (ticket, outcome) = Ticket::new();
        self.send_to(partition, ReplicaCommand::Control { kind, payload, ticket });
        outcome
    }

    /// Saves a checkpoint. Returns false if that fails.
    pub async fn save_checkpoint(&self, partition: &Arc<Partition>) -> bool {
        let (saved, receiver) = oneshot::channel();
        self.send_to(partition, ReplicaCommand::Checkpoint { saved });
        receiver.await.is_ok()
    }

    /// Swaps in a compacted segment. Returns false if that fails, in which case the next startup
    /// completes the swap.
    pub async fn swap_in(&self, partition: &Arc<Partition>, swap: Box<Swap>, applied: u64, generation: u64) -> bool {
        let (done, receiver) = oneshot::channel();
        self.send_to(partition, ReplicaCommand::SwapSegment { swap, applied, generation, done });
        receiver.await.is_ok()
    }

    /// Runs `inspector` on the replica and returns its result; `None` if the partition is not open
    /// on this node.
    pub async fn inspect<R: Send + 'static>(
        &self,
        partition: &Arc<Partition>,
        inspector: impl FnOnce(&Replica<Ticket>) -> R + Send + 'static,
    ) -> Option<R> {
        let (reply, receiver) = oneshot::channel();
        let inspector = Box::new(move |replica: &Replica<Ticket>| {
            let _ = reply.send(inspector(replica));
        });
        self.send_to(partition, ReplicaCommand::Inspect { inspector });
        receiver.await.ok()
    }

    /// The offset after the last result that a pipeline wrote to the partition, or 0. A pipeline's
    /// producer state never expires, even after the pipeline is dropped.
    pub async fn pipeline_results_end(&self, partition: &Arc<Partition>) -> Option<i64> {
        let last_offsets = self.inspect(partition, |replica| replica.producers().last_offsets()).await?;
        let pipeline_offsets = last_offsets.into_iter().filter(|(id, _)| *id >= PIPELINE_IDS);
        Some(pipeline_offsets.map(|(_, last)| last + 1).max().unwrap_or(0))
    }

    /// The follower lag of the shard's partitions; empty once the shard has stopped.
    pub async fn lags(&self) -> Vec<Lag> {
        let (reply, lags) = oneshot::channel();
        self.send(Command::FollowerLags { reply });
        lags.await.unwrap_or_default()
    }

    /// Puts all of the shard's replicas into recovery. Returns once they have stopped participating
    /// in their Raft groups.
    pub async fn start_recovery(&self) {
        let (reply, done) = oneshot::channel();
        self.send(Command::StartRecovery { reply });
        let _ = done.await;
    }

    /// Stops the shard after it has synced, checkpointed and closed all its logs.
    pub async fn stop(&self) {
        let (reply, stopped) = oneshot::channel();
        self.send(Command::Stop { reply });
        let _ = stopped.await;
    }
}
