//! Loads a task's initial state: from the latest snapshot in its log, or from the start of the
//! pipeline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use leat_pipeline::operator::{Operator, PART_BYTES, RestoredOperator, SnapshotPart, StateReader};
use leat_plan::Stage;
use leat_rows::MIN_TIMESTAMP;

use super::delivered::Deliveries;
use super::memory::StateAccount;
use super::remote::StoreWait;
use super::snapshots::Exports;
use super::{ActiveTask, Pace, Task, TaskExit};
use crate::log::{self, SnapshotParts};
use crate::spill::SpillFile;
use crate::supervisor::InputCounts;
use leat_disk::background::Lendable;

/// How many parts of a snapshot are loaded in one unit of work.
const PARTS_PER_STEP: usize = 2;

impl Task {
    /// Starts with the standby's state if there is one, otherwise with the state in the log.
    pub(super) async fn load(
        &self,
        standby: Option<RestoredOperator>,
        leader_epoch: i32,
    ) -> Result<ActiveTask<'_>, TaskExit> {
        let state = if standby.is_some() { standby } else { self.restore(Pace::Recovering).await? };
        // A merge stage has no start entry, so it may have run without leaving any state.
        if state.is_none() && (self.role.stage != Stage::Merge || self.role.pipeline.savepoint != 0) {
            self.check_first_start(leader_epoch).await?;
        }
        let active = if let Some(state) = state {
            self.activate(state, Pace::Recovering)
        } else if let Some(active) = self.restore_savepoint().await? {
            active
        } else if self.role.stage != Stage::Merge {
            self.commit_start(leader_epoch).await?;
            // Everything that is already in the source is backlog. A small one is applied at normal
            // priority, so that a busy machine does not delay the first results.
            let pace = if log::fits_one_read(&self.partition) { Pace::CaughtUp } else { Pace::Behind };
            self.activate(self.restore(Pace::Recovering).await?.ok_or(TaskExit::LeadershipLost)?, pace)
        } else {
            let mut active = self.activate(self.initial_merge_state().await?, Pace::Recovering);
            // This state has the current number of source partitions, which a replay must not change.
            if !self.is_graph() {
                active.save_snapshot(Vec::new()).await?;
                active.pace = Pace::Recovering;
            }
            active
        };
        let (next_offset, log_start) = (active.operator.next_offset(), self.partition.log_start());
        if next_offset < log_start {
            let missed = format!("records {next_offset} to {} were deleted before they were applied", log_start - 1);
            return Err(TaskExit::Stopped(format!("{missed}: recreate the pipeline to continue without them")));
        }
        self.release_savepoint();
        self.last_entry_at.set(Instant::now());
        Ok(active)
    }

    /// Restores the state from the log; `None` if the stage has not started yet.
    pub(super) async fn restore(&self, pace: Pace) -> Result<Option<RestoredOperator>, TaskExit> {
        let (partition, id) = (self.partition.clone(), self.id());
        let recovery_point =
            self.read_log(self.load_pace(pace), move || log::find_recovery_point(&partition, id.pipeline, id.stage));
        let recovery_point = recovery_point.await?;
        if let Some((index, last_part)) = recovery_point.snapshot {
            let state = StateReader::new(self.role.pipeline.backend.clone());
            return self.restore_snapshot(pace, index, last_part, state).await.map(Some);
        }
        let Some((index, start)) = recovery_point.start else { return Ok(None) };
        let reader = self.partition.reader().ok_or(TaskExit::LeadershipLost)?;
        let next_index = self.read_log(self.load_pace(pace), move || log::first_index(&reader, start, index)).await?;
        let (operator, _) = self.initial_state(next_index, start.offset, start.wall_ms).await?;
        Ok(Some(operator.with_initial_watermark(start.watermark)?))
    }

    /// Restores the snapshot that ends with `last_part` at `index`, a few parts at a time.
    pub(super) async fn restore_snapshot(
        &self,
        pace: Pace,
        index: u64,
        last_part: SnapshotPart,
        mut state: StateReader,
    ) -> Result<RestoredOperator, TaskExit> {
        let open = || self.partition.reader().ok_or(TaskExit::LeadershipLost);
        let (reader, position) = (open()?, last_part.position());
        let step_bytes = last_part.state.len() + PARTS_PER_STEP.min(last_part.part_index as usize) * PART_BYTES;
        let find = move || SnapshotParts::find(&reader, index, last_part.clone());
        let locations = Arc::new(self.read_log(self.load_pace(pace), find).await?);
        let mut skipped = 0;
        while !state.is_complete() {
            let _memory = self.reserve(step_bytes as u64).await?;
            let (reader, locations) = (open()?, locations.clone());
            let read = move || locations.read(&reader, skipped, PARTS_PER_STEP);
            let parts = self.read_log(self.load_pace(pace), read).await?;
            skipped += PARTS_PER_STEP;
            let push = move || {
                for part in &parts {
                    if !state.is_complete() {
                        state.push(part)?;
                    }
                }
                Ok(state)
            };
            state = self.load_step(pace, push).await?;
        }
        let role = self.role.clone();
        let restored = self.load_step(pace, move || Ok(Operator::from_snapshot(role, position, state)?)).await?;
        Ok(self.with_spill_store(restored.ok_or(TaskExit::LeadershipLost)?))
    }

    /// `pace`, but normal priority once results wait for this node.
    fn load_pace(&self, pace: Pace) -> Pace {
        if self.partition.is_ready_leader() { Pace::Recovering } else { pace }
    }

    async fn load_step<R: Send + 'static>(
        &self,
        pace: Pace,
        work: impl FnOnce() -> Result<R, TaskExit> + Send + 'static,
    ) -> Result<R, TaskExit> {
        self.run_at_pace(self.load_pace(pace), work).await.map_err(TaskExit::stopped)?
    }

    async fn initial_state(
        &self,
        next_index: u64,
        next_offset: i64,
        wall_ms: i64,
    ) -> Result<RestoredOperator, TaskExit> {
        let role = self.role.clone();
        let create = move || Operator::new(role, 0, wall_ms, next_index, next_offset).map_err(TaskExit::stopped);
        let operator = self.load_step(Pace::Recovering, create).await?;
        Ok(self.with_spill_store((operator.ok_or(TaskExit::LeadershipLost)?, Vec::new())))
    }

    pub(super) fn with_spill_store(&self, mut restored: RestoredOperator) -> RestoredOperator {
        restored.0.use_short_runs();
        restored.0.set_spill_store(Box::new(SpillFile::new(self.server.directory.clone())));
        restored
    }

    /// The initial state of a merge stage that starts at the beginning of its topic.
    pub(super) async fn initial_merge_state(&self) -> Result<RestoredOperator, TaskExit> {
        match self.partition.log_start() {
            0 => self.initial_state(1, 0, self.role.pipeline.created_ms).await,
            _ => Err(TaskExit::Stopped("its state is lost: recreate the pipeline".to_owned())),
        }
    }

    pub(super) fn activate(&self, (operator, channel): RestoredOperator, pace: Pace) -> ActiveTask<'_> {
        let account = StateAccount::new(self, &self.usage.leader_state, &operator);
        let input_counts = InputCounts::new(self.partition.high_watermark());
        let mut active = ActiveTask {
            task: self,
            operator: Lendable::new(operator),
            pace,
            last_behind_at: None,
            channels: BTreeMap::new(),
            senders: Vec::new(),
            losses: tokio::sync::watch::Sender::default(),
            last_data_at: Instant::now(),
            others_idle_at: None,
            idle_advanced_at: None,
            unflushed_since: None,
            deliveries: Deliveries::default(),
            exports: Exports::default(),
            queued: self.usage.queued.share(),
            writers_watermark: MIN_TIMESTAMP,
            writers_checked_at: None,
            alignment: None,
            boundaries: super::Boundaries::new(self),
            announced_partitions: self.implied_partitions(),
            forwarded_watermarks: BTreeMap::new(),
            committed_wall_ms: i64::MIN,
            admitted_bytes: account.bytes(),
            account,
            stall_reason: None,
            store_wait: StoreWait::default(),
            input_counts,
            long_steps: 0,
            reported_at: Instant::now(),
        };
        for channel in channel {
            active.open_channel(channel.target, channel.next_sequence);
            active.send(channel.pending);
        }
        active
    }
}
