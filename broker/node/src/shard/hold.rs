//! Holds back new proposals for a moment, so that a backup can capture every partition at one
//! consistent cut (docs/internals/backup.md).
//!
//! Only a partition that this shard has led without interruption since the hold began is captured,
//! so its log has nothing that was submitted later. The lease bounds the stall; the cut's
//! correctness depends on no clock.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::records::entry::EntryKind;
use leat_replica::{Event, trim_payload};
use leat_storage::snapshot::LostSegment;
use leat_storage::{Checkpoint, GroupId, LogReader, Snapshot};
use tokio::sync::oneshot;

use super::driver::{Phase, ReplicaDriver};
use super::{Command, ReplicaCommand, Shard, ShardHandle, Ticket};
use crate::partition::Partition;
use leat_disk::Slot;

/// How long proposals wait at most, whatever happens to the broker that requested the hold.
const LEASE: Duration = Duration::from_secs(2);

/// The number of idle partitions that are captured between two batches of commands.
const CAPTURE_BATCH_MAX: usize = 64;

/// `cut` identifies one attempt. A command for another attempt than the current one is ignored.
pub enum HoldCommand {
    Start {
        cut: u64,
        started: oneshot::Sender<()>,
    },
    Capture {
        cut: u64,
        reply: oneshot::Sender<ShardCut>,
    },
    Release {
        cut: u64,
    },
    /// Wakes the shard to capture the next batch.
    Continue,
}

/// A shard's part of a cut.
#[derive(Debug, Default)]
pub struct ShardCut {
    pub captures: Vec<Capture>,
    /// The partitions that were held but not captured, and why.
    pub failures: Vec<(GroupId, &'static str)>,
    /// The id and the term of each replica, at a time after all brokers had started to hold.
    pub terms: Vec<(GroupId, u64, u64)>,
}

/// A leader's state at the end of its log.
#[derive(Debug)]
pub struct Capture {
    pub partition: Arc<Partition>,
    pub term: u64,
    pub checkpoint: Checkpoint,
    /// `None` if nothing was ever written.
    reader: Option<Arc<LogReader>>,
    /// The partition's values at the cut.
    generation: u64,
    compacted_index: u64,
}

/// Why the segments of a [`Capture`] cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    #[error("its log was compacted, moved or deleted after the cut")]
    LogChanged,
    #[error("its records from offset {start} were deleted after the cut")]
    RecordsDeleted { start: i64 },
    #[error(transparent)]
    Storage(#[from] leat_storage::Error),
}

impl Capture {
    /// The current number of local segments.
    pub fn segment_count(&self) -> usize {
        self.reader.as_ref().map_or(0, |reader| reader.segment_count())
    }

    /// The current size of the local log, or 0 if it is unknown. Blocking.
    pub fn log_bytes(&self) -> u64 {
        self.reader.as_ref().and_then(|reader| reader.size_bytes().ok()).unwrap_or(0)
    }

    /// Opens the segments as they were at the capture; `None` if there is no log. With `salvages`,
    /// also returns substitutes for the lost ones, or `None` if nothing remains. Blocking.
    ///
    /// # Errors
    /// The log is unreadable, or no longer has the state of the capture.
    pub fn open(&self, salvages: bool) -> Result<Option<(Snapshot, Vec<LostSegment>)>, CaptureError> {
        let Some(reader) = self.reader.as_ref().filter(|_| self.checkpoint.applied > 0) else { return Ok(None) };
        let snapshot = reader.snapshot(&self.checkpoint);
        // Only a pass that began after the cut can have removed a record in favor of one after the cut.
        let index = self.partition.compacted_index();
        let is_compacted = index != self.compacted_index && index > self.checkpoint.applied;
        if is_compacted || self.partition.generation() != self.generation || self.partition.is_removed() {
            return Err(CaptureError::LogChanged);
        }
        let snapshot = match snapshot {
            Err(error) if error.is_loss() && salvages => {
                return reader.salvage(&self.checkpoint).map_err(CaptureError::Storage);
            }
            snapshot => snapshot?,
        };
        let remote_end = self.checkpoint.remote.chunks().last().map_or(0, |chunk| chunk.end_offset);
        let start = remote_end.max(self.checkpoint.log_start_offset);
        if snapshot.parts.first().is_none_or(|first| first.base_offset > start) {
            return Err(CaptureError::RecordsDeleted { start });
        }
        Ok(Some((snapshot, Vec::new())))
    }
}

pub(super) struct Hold {
    cut: u64,
    partitions: HashMap<Slot, HeldPartition>,
    /// The slots to examine, those with recent activity first.
    pending_slots: VecDeque<Slot>,
    result: ShardCut,
    /// Set once the capture is requested.
    reply: Option<oneshot::Sender<ShardCut>>,
}

struct HeldPartition {
    partition: Arc<Partition>,
    leader_epoch: i32,
    generation: u64,
    /// In arrival order. Bounded like the shard's inbox: a proposal keeps its memory permit.
    proposals: Vec<ReplicaCommand>,
    is_sync_forced: bool,
}

impl HeldPartition {
    fn is_still_led_by(&self, driver: &ReplicaDriver) -> bool {
        Arc::ptr_eq(&driver.partition, &self.partition)
            && self.partition.generation() == self.generation
            && leader_epoch(driver) == Some(self.leader_epoch)
    }
}

/// The replica's epoch, if it leads. A single voter's does not change when it campaigns.
fn leader_epoch(driver: &ReplicaDriver) -> Option<i32> {
    let Phase::Open(open_replica) = &driver.phase else { return None };
    let replica = &open_replica.replica;
    (replica.leader() == driver.partition.replica_id && !replica.is_recovering()).then(|| replica.leader_epoch())
}

impl Shard {
    pub(super) fn on_hold_command(&mut self, command: HoldCommand) {
        let current_cut = self.hold.as_ref().map(|hold| hold.cut);
        match command {
            HoldCommand::Start { cut, started } => {
                self.end_hold();
                self.start_hold(cut);
                // The caller may have dropped the receiver.
                let _ = started.send(());
            }
            HoldCommand::Capture { cut, reply } if current_cut == Some(cut) => self.start_capture(reply),
            HoldCommand::Release { cut } if current_cut == Some(cut) => self.end_hold(),
            HoldCommand::Capture { .. } | HoldCommand::Release { .. } | HoldCommand::Continue => {}
        }
    }

    fn start_hold(&mut self, cut: u64) {
        let led = self.slots.iter().filter_map(|(&slot, driver)| {
            let (leader_epoch, partition) = (leader_epoch(driver)?, driver.partition.clone());
            let (generation, proposals) = (partition.generation(), Vec::new());
            Some((slot, HeldPartition { partition, leader_epoch, generation, proposals, is_sync_forced: false }))
        });
        let (partitions, pending_slots, result) = (led.collect(), VecDeque::new(), ShardCut::default());
        self.hold = Some(Box::new(Hold { cut, partitions, pending_slots, result, reply: None }));
        let sender = self.sender.clone();
        tokio::task::spawn_local(async move {
            tokio::time::sleep(LEASE).await;
            // The shard may have stopped.
            drop(sender.send(Command::Hold(HoldCommand::Release { cut })));
        });
    }

    fn start_capture(&mut self, reply: oneshot::Sender<ShardCut>) {
        let Some(hold) = &mut self.hold else { return };
        let terms = self.slots.values().filter_map(|driver| {
            let Phase::Open(open_replica) = &driver.phase else { return None };
            // A recovering replica may have forgotten a later term.
            let replica = Some(&open_replica.replica).filter(|replica| !replica.is_recovering())?;
            Some((driver.partition.group, driver.partition.replica_id, replica.current_term()))
        });
        hold.result.terms = terms.collect();
        hold.reply = Some(reply);
        hold.pending_slots = hold.partitions.keys().copied().collect();
        let waiting = hold.partitions.iter().filter(|(_, held)| !held.proposals.is_empty());
        waiting.map(|(slot, _)| *slot).collect::<Vec<_>>().into_iter().for_each(|slot| self.mark_dirty(slot));
    }

    /// Queues a proposal for a held partition. Returns any other command.
    pub(super) fn hold_back(&mut self, slot: Slot, command: ReplicaCommand) -> Option<ReplicaCommand> {
        let held = self.hold.as_mut().and_then(|hold| hold.partitions.get_mut(&slot));
        let Some(held) = held.filter(|_| command.is_proposal()) else { return Some(command) };
        held.proposals.push(command);
        // The next flush then examines this partition before the idle ones.
        self.mark_dirty(slot);
        None
    }

    /// Examines the partitions that were just flushed, and a batch of the idle ones.
    pub(super) fn advance_hold(&mut self, flushed_slots: &[Slot]) {
        let Some(hold) = &mut self.hold else { return };
        let count = hold.pending_slots.len().min(CAPTURE_BATCH_MAX);
        let idle_slots: Vec<Slot> = hold.pending_slots.drain(..count).collect();
        flushed_slots.iter().chain(&idle_slots).for_each(|slot| self.examine(*slot));
        let Some(hold) = &self.hold else { return };
        let (is_complete, has_pending) =
            (hold.reply.is_some() && hold.partitions.is_empty(), !hold.pending_slots.is_empty());
        if is_complete {
            self.end_hold();
        }
        if has_pending || !self.dirty_slots.is_empty() {
            // Cannot fail: the shard owns the receiver.
            drop(self.sender.send(Command::Hold(HoldCommand::Continue)));
        }
    }

    /// Captures and releases a partition if its whole log is applied.
    fn examine(&mut self, slot: Slot) {
        let Some(hold) = &mut self.hold else { return };
        let Some(held) = hold.partitions.get_mut(&slot) else { return };
        let Some(driver) = self.slots.get_mut(&slot).filter(|driver| held.is_still_led_by(driver)) else {
            hold.result.failures.push((held.partition.group, "its leader changed during the cut"));
            // A proposal must not reach a later term than the one in which it was submitted.
            let proposals = hold.partitions.remove(&slot).into_iter().flat_map(|held| held.proposals);
            return proposals.for_each(ReplicaCommand::reject);
        };
        let Phase::Open(open_replica) = &driver.phase else { return };
        if hold.reply.is_none() || open_replica.replica.has_backlog() {
            return;
        }
        // The driver notices only at its next tick what a backup has just found.
        let is_corrupt = driver.is_corrupt() || held.partition.reader().is_some_and(|it| it.is_corrupt());
        if is_corrupt && held.partition.may_have_better_copy() {
            hold.result.failures.push((held.partition.group, "its leader's log is corrupt"));
            if let Some(held) = hold.partitions.remove(&slot) {
                self.release(slot, held);
            }
        } else if open_replica.replica.is_log_applied() {
            let partition = held.partition.clone();
            let mut checkpoint = open_replica.checkpoint(&partition);
            checkpoint.commit = checkpoint.applied;
            let (term, reader) = (held.leader_epoch.unsigned_abs().into(), partition.reader());
            let (generation, compacted_index) = (held.generation, partition.compacted_index());
            hold.result.captures.push(Capture { partition, term, checkpoint, reader, generation, compacted_index });
            if let Some(held) = hold.partitions.remove(&slot) {
                self.release(slot, held);
            }
        } else if !held.partition.config().is_durable() && !std::mem::replace(&mut held.is_sync_forced, true) {
            // A relaxed topic defers the sync of records for seconds, but not that of a control
            // frame. This trim has no other effect.
            let (payload, (token, _)) = (trim_payload(0), Ticket::new());
            driver.step(Event::Control { kind: EntryKind::Trim, payload, token });
            self.mark_dirty(slot);
        }
    }

    fn release(&mut self, slot: Slot, held: HeldPartition) {
        let is_leader = self.slots.get(&slot).is_some_and(|driver| held.is_still_led_by(driver));
        for command in held.proposals {
            if is_leader { self.execute_on_open_replica(slot, command) } else { command.reject() }
        }
    }

    /// Releases all partitions, and reports those that were captured.
    pub(super) fn end_hold(&mut self) {
        let Some(hold) = self.hold.take() else { return };
        let Hold { partitions, mut result, reply, .. } = *hold;
        for (slot, held) in partitions {
            result.failures.push((held.partition.group, "its last entries were not committed in time"));
            self.release(slot, held);
        }
        if let Some(reply) = reply {
            // The caller may have dropped the receiver.
            drop(reply.send(result));
        }
    }
}

impl ShardHandle {
    /// Starts to hold back the proposals for the partitions that the shard leads. The receiver
    /// resolves once it does.
    pub fn hold(&self, cut: u64) -> oneshot::Receiver<()> {
        let (started, receiver) = oneshot::channel();
        self.send(Command::Hold(HoldCommand::Start { cut, started }));
        receiver
    }

    /// Captures each held partition once its log is applied, and releases it. Call this only after
    /// all brokers hold. The receiver fails if the lease had already expired.
    pub fn capture(&self, cut: u64) -> oneshot::Receiver<ShardCut> {
        let (reply, receiver) = oneshot::channel();
        self.send(Command::Hold(HoldCommand::Capture { cut, reply }));
        receiver
    }

    /// Ends the hold before its lease does.
    pub fn release(&self, cut: u64) {
        self.send(Command::Hold(HoldCommand::Release { cut }));
    }
}
