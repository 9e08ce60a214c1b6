//! State snapshots: the operator's state, committed to the same log from which it is derived. The
//! stage continues while they are written.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use leat_node::append::deliver;
use leat_node::clock::now_ms;
use leat_node::peers::AppendOutcome;
use leat_node::shard::log_config;
use leat_operators::stage::Emission;
use leat_pipeline::operator::{
    Control, Delivered, Operator, PART_BYTES, SnapshotWriter, StatePosition, min_retained_offset, padding_batch,
};
use leat_plan::Stage;
use leat_protocol::records::BatchHeader;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{ActiveTask, Pace, Task, TaskExit};

/// The maximum number of parts that are proposed but not yet committed.
const PARTS_IN_FLIGHT_MAX: usize = 8;
const IN_FLIGHT_BYTES: u64 = (PARTS_IN_FLIGHT_MAX * PART_BYTES) as u64;

/// A padding record follows each run of this many parts, so that the segment can end there.
const PARTS_PER_PADDING: u32 = 64;

/// The internal topic rolls once it is larger than this many of the shortest snapshot intervals.
const SNAPSHOTS_PER_SEGMENT: u64 = 4;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Standbys apply an entry only after their leader has reported it, and need it until then.
const TRIM_DELAY: Duration = Duration::from_secs(3);

/// The snapshots and savepoints that a leader is writing. Dropping this abandons them.
#[derive(Default)]
pub(super) struct Exports {
    /// The latest export, which owns the earlier ones.
    latest: JoinSet<Result<(), TaskExit>>,
    /// Changes with each part of the latest snapshot, and is closed at its end.
    progress: Option<watch::Receiver<()>>,
    /// The last entry whose delivery was confirmed to the standbys.
    pub(super) confirmed_index: Rc<Cell<u64>>,
}

impl Exports {
    /// Runs an export after the earlier ones. If a snapshot overtook a savepoint, no replay would
    /// return to the savepoint's barrier.
    pub(super) fn push(&mut self, export: impl Future<Output = Result<(), TaskExit>> + 'static) {
        let mut earlier = std::mem::take(&mut self.latest);
        self.latest.spawn_local(async move {
            join(&mut earlier).await?;
            export.await
        });
    }

    /// How long an idle task may wait before it checks its exports.
    pub(super) fn check_delay(&self) -> Option<Duration> {
        (!self.latest.is_empty()).then_some(CHECK_INTERVAL)
    }

    /// Fails if an export has failed.
    pub(super) fn check(&mut self) -> Result<(), TaskExit> {
        self.latest.try_join_next().unwrap_or(Ok(Ok(()))).map_err(TaskExit::stopped)?
    }
}

async fn join(export: &mut JoinSet<Result<(), TaskExit>>) -> Result<(), TaskExit> {
    export.join_next().await.unwrap_or(Ok(Ok(()))).map_err(TaskExit::stopped)?
}

impl ActiveTask<'_> {
    /// Starts a snapshot if one is due. A stage that applies its log faster than the last snapshot
    /// is written waits here for the next part, which bounds the replay after a crash.
    pub(super) async fn save_snapshot_if_due(&mut self) -> Result<(), TaskExit> {
        while self.operator.is_snapshot_due(self.task.server.config().leat_pipeline_base_bytes) {
            let Some(progress) = &mut self.exports.progress else {
                self.start_snapshot(Vec::new()).await?;
                break;
            };
            self.channels.values().for_each(|channel| channel.set_linger(false));
            if progress.changed().await.is_err() {
                self.exports.progress = None;
            }
        }
        self.exports.check()
    }

    /// Writes the state to the log, and waits until it is committed. The `deferred` emissions are
    /// sent afterwards, by this leader or another.
    pub(super) async fn save_snapshot(&mut self, deferred: Vec<Emission>) -> Result<(), TaskExit> {
        self.channels.values().for_each(|channel| channel.set_linger(false));
        join(&mut self.exports.latest).await?;
        let deferred = self.start_snapshot(deferred).await?;
        join(&mut self.exports.latest).await?;
        self.send(deferred);
        Ok(())
    }

    /// Freezes the state, to be written once all earlier emissions are acknowledged. Returns `deferred`.
    async fn start_snapshot(&mut self, deferred: Vec<Emission>) -> Result<Vec<Emission>, TaskExit> {
        // A graph streams its snapshot, so the stage need not wait for that memory.
        let bytes = self.account.bytes().min(self.task.worker.account.pool().request_bytes_max());
        let (built_bytes, streamed_bytes) =
            if self.task.is_graph() { (0, bytes.min(IN_FLIGHT_BYTES)) } else { (bytes, 0) };
        let memory = self.task.reserve(built_bytes).await?;
        let work = move |operator: &mut Operator| operator.start_snapshot(&deferred).map(|writer| (writer, deferred));
        let pace = self.work_pace();
        let (writer, deferred) = self.task.work(&mut self.operator, pace, work).await.flatten()?;
        self.pace = self.pace.after_snapshot();
        let ends: Vec<_> = self.channels.values().map(|channel| (channel.clone(), channel.end_sequence())).collect();
        let (task, confirmed_index) = (self.task.clone(), self.exports.confirmed_index.clone());
        let (leader_epoch, progress) = (task.partition.leader_epoch(), watch::Sender::new(()));
        self.exports.progress = Some(progress.subscribe());
        self.exports.push(async move {
            for (channel, sequence) in ends {
                channel.wait_until_acked(sequence).await;
            }
            let _memory = (memory, task.reserve(streamed_bytes).await?);
            let position = task.commit_parts(writer, leader_epoch, &progress).await?;
            // A standby that looks ahead finds only the newest confirmation, and a part counts as one.
            if confirmed_index.get() > position.last_index {
                let delivered = Delivered { pipeline: task.id().pipeline, last_index: confirmed_index.get() };
                drop(task.propose(&Control::Delivered(delivered)));
            }
            if task.role.stage == Stage::Merge {
                task.trim_later(min_retained_offset(position.next_offset));
            }
            Ok(())
        });
        Ok(deferred)
    }
}

impl Task {
    async fn commit_parts(
        &self,
        mut writer: SnapshotWriter,
        leader_epoch: i32,
        progress: &watch::Sender<()>,
    ) -> Result<StatePosition, TaskExit> {
        self.roll_if_full();
        let mut in_flight = VecDeque::with_capacity(PARTS_IN_FLIGHT_MAX);
        loop {
            // Never at idle priority, since the stage's writes wait while a part is read.
            let work = move || writer.next_part().map(|part| (part, writer));
            let part;
            (part, writer) = self.run_at_pace(Pace::CaughtUp, work).await.map_err(TaskExit::stopped)??;
            progress.send_replace(());
            // A snapshot of one part may be what lets retention free space.
            if !part.is_last() {
                self.wait_for_disk(self.partition.group, part.state.len()).await;
            }
            // The last part confirms that all the others are committed, so it is proposed only
            // after they are.
            let in_flight_max = if part.is_last() { 0 } else { PARTS_IN_FLIGHT_MAX - 1 };
            while in_flight.len() > in_flight_max
                && let Some(proposal) = in_flight.pop_front()
            {
                Task::wait_for_commit(proposal).await?;
            }
            if self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
            if part.is_last() {
                let position = part.position();
                return self.commit(&Control::Snapshot(part)).await.map(|()| position);
            }
            // Only the parts of a graph lack a count.
            if (part.part_index + 1).is_multiple_of(PARTS_PER_PADDING)
                && part.stage == Stage::Merge
                && part.part_count == 0
            {
                self.commit_padding().await?;
            }
            in_flight.push_back(self.propose(&Control::Snapshot(part)));
        }
    }

    /// Snapshots do not count toward `segment.bytes`, but can be half of the internal topic, of which
    /// only whole segments are freed. Its records have no time, so `segment.ms` never rolls it.
    fn roll_if_full(&self) {
        let segment_bytes = log_config(&self.partition.config(), self.role.partition).segment_bytes;
        let bytes_max = self.server.config().leat_pipeline_base_bytes.saturating_mul(SNAPSHOTS_PER_SEGMENT);
        if self.role.stage == Stage::Merge
            && let Some(Ok(bytes)) = self.partition.reader().map(|reader| reader.size_bytes())
            && bytes > bytes_max.min(segment_bytes.into())
        {
            drop(self.propose_roll());
        }
    }

    async fn commit_padding(&self) -> Result<(), TaskExit> {
        let batch = padding_batch(now_ms()).map_err(TaskExit::stopped)?;
        let header = BatchHeader::parse(&batch).map_err(TaskExit::stopped)?;
        match deliver(&self.server, self.partition.group, BytesMut::from(batch), header).await {
            AppendOutcome::Committed | AppendOutcome::ExpectsSequence(_) => Ok(()),
            AppendOutcome::Failed(_) => Err(TaskExit::LeadershipLost),
        }
    }

    /// Deletes the records of the internal topic that a committed snapshot covers.
    fn trim_later(&self, first_retained_offset: i64) {
        let (server, partition) = (self.server.clone(), self.partition.clone());
        let leader_epoch = partition.leader_epoch();
        tokio::task::spawn_local(async move {
            if server.peers.is_clustered() {
                tokio::time::sleep(TRIM_DELAY).await;
            }
            if partition.leader_epoch() == leader_epoch {
                server.shard(&partition).trim(&partition, first_retained_offset).await;
            }
        });
    }
}
