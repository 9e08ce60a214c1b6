//! Repairs a corrupt log in place, with frames from any other replica or from the object store.
//! Only what this cannot repair needs a snapshot from the leader.

use std::cell::Cell;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_disk::{Slot, Writer};
use leat_protocol::records;
use leat_replica::wire::CopyFrames;
use leat_storage::repair::{FrameId, FrameSource, RepairOutcome};
use leat_storage::{GroupId, LogReader};
use tokio::sync::mpsc;

use super::{Phase, ReplicaDriver};
use crate::partition::{Partition, State};
use crate::peers::PeerRequest;
use crate::remote_read;
use crate::shard::{Command, ShardContext};

/// An attempt reads the damaged segments, so the next one waits this many times its duration.
const BACKOFF_FACTOR: u32 = 10;
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The first attempts may fail because other brokers are starting.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// The attempts to repair a log that is known to be corrupt.
pub(super) struct FrameRepair {
    /// When the next attempt is due, or the current one has started.
    due_at: Instant,
    failures: u32,
}

impl FrameRepair {
    pub(super) fn new() -> Self {
        Self { due_at: Instant::now(), failures: 0 }
    }
}

impl ReplicaDriver {
    /// Starts an attempt, if one is due and no snapshot is being fetched.
    pub(super) fn repair_frames(
        &mut self,
        slot: Slot,
        context: &ShardContext,
        sender: &mpsc::UnboundedSender<Command>,
    ) {
        let Some(repair) = self.frame_repair.as_mut().filter(|repair| repair.due_at <= Instant::now()) else { return };
        let (Phase::Open(_) | Phase::Offline, Some(reader)) = (&self.phase, self.partition.reader()) else { return };
        let Ok(staging_guard) = self.staging_lock.clone().try_lock_owned() else { return };
        repair.due_at = Instant::now();
        let (context, partition, sender) = (context.clone(), self.partition.clone(), sender.clone());
        let spawned = thread::Builder::new().name("leat-repair".into()).spawn(move || {
            let outcome = Box::new(run(&context, &partition, &reader).unwrap_or_default());
            // The shard may have stopped.
            let _ = sender.send(Command::FramesRepaired { slot, outcome, staging_guard });
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "could not start a thread to repair a log");
        }
    }

    pub(in crate::shard) fn on_frames_repaired(
        &mut self,
        slot: Slot,
        outcome: &RepairOutcome,
        context: &ShardContext,
        writer: &Writer,
    ) {
        let (Phase::Open(_) | Phase::Offline, Some(repair)) = (&self.phase, &mut self.frame_repair) else { return };
        let partition = self.partition.dir_name();
        repair.due_at = Instant::now() + (repair.due_at.elapsed() * BACKOFF_FACTOR).clamp(BACKOFF_MIN, BACKOFF_MAX);
        repair.failures = repair.failures.saturating_add(1);
        *self.partition.unrepaired_offsets.lock() =
            outcome.damaged_offsets.clone().filter(|_| repair.failures >= FAILURES_BEFORE_REPORT);
        if let Some(error) = outcome.error.as_ref().filter(|_| repair.failures.is_power_of_two()) {
            tracing::warn!(%partition, offsets = ?outcome.damaged_offsets, %error, "could not repair a segment yet");
        }
        if outcome.repaired_segments > 0 {
            tracing::info!(%partition, segments = outcome.repaired_segments, "repaired a corrupt log");
            context.metrics.snapshots_fetched.inc();
        }
        if outcome.needs_reopen {
            if matches!(&self.phase, Phase::Open(open_replica) if open_replica.machine.is_some()) {
                self.final_checkpoint = self.checkpoint().map(Box::new);
            }
            // A single voter that has not campaigned yet reports the same epoch again, so that must not end.
            if matches!(&self.phase, Phase::Open(open_replica) if open_replica.replica.is_leader()) {
                context.peers.leader_cache.report_step_down(self.partition.group);
            }
            self.release_log(slot, writer);
        } else if outcome.error.is_none() && outcome.repaired_segments > 0 || !self.is_log_corrupt() {
            self.frame_repair = None;
            if matches!(self.phase, Phase::Open(_)) && !self.partition.awaits_oldest_segments() {
                self.set_corruption(None, &context.peers);
            }
            self.check_corruption(&context.peers);
        }
    }
}

/// Blocks, so call it on a dedicated thread.
fn run(context: &ShardContext, partition: &Partition, reader: &LogReader) -> std::io::Result<RepairOutcome> {
    let runtime = &tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    remote_read::allow_blocking();
    let mut sources: Vec<FrameSource<'_>> = Vec::new();
    for &node in context.peers.alive().keys().filter(|node| **node != context.peers.local.node_id) {
        // A broker whose metadata log is corrupt may not know that log's members.
        if partition.group == GroupId::METADATA || partition.placement().members().any(|it| it.node_id == node) {
            // A peer may hang, and a snapshot must not wait for many timeouts.
            let is_responsive = Cell::new(true);
            sources.push(Box::new(move |first| {
                let frames =
                    is_responsive.get().then(|| runtime.block_on(copy_from(context, partition, node, first))).flatten();
                is_responsive.set(frames.is_some());
                frames.unwrap_or_default()
            }));
        }
    }
    sources.push(Box::new(|first| match first {
        FrameId::Entry(index) => remote_read::step(|| reader.read_uploaded_entries(index)).unwrap_or_default(),
        FrameId::Batch(_) => Vec::new(),
    }));
    Ok(reader.repair(&sources, partition.is_replicated() && partition.state() == State::Offline))
}

async fn copy_from(context: &ShardContext, partition: &Partition, node: i32, first: FrameId) -> Option<Vec<Bytes>> {
    let group = partition.group.into();
    let request = match first {
        FrameId::Entry(first_index) => CopyFrames { group, first_index, offset: None },
        FrameId::Batch(offset) => CopyFrames { group, first_index: 0, offset: Some(offset) },
    };
    if partition.group != GroupId::METADATA {
        context.catch_up_throttle.ready().await;
    }
    let response = context.peers.request(node, PeerRequest::CopyFrames(request)).await;
    let response = response.ok().filter(|_| !partition.is_removed())?;
    context.catch_up_throttle.record(response.body.len() as u64);
    Some(records::split(&response.body).map_while(Result::ok).map(|(_, frame)| frame).collect())
}
