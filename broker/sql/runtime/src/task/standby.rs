//! Standby tasks: while another node leads, this node applies the same log, so that it can take
//! over immediately.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use leat_pipeline::operator::{Entry, Operator, Pipeline, RestoredOperator, Standby, StandbyExit};
use leat_plan::Stage;
use tokio::sync::Notify;

use super::admission::ReadAdmission;
use super::faults;
use super::memory::StateAccount;
use super::remote::StoreWait;
use super::{Pace, Task, TaskExit};
use crate::account::Reservation;
use crate::budget::StateLimit;
use crate::log;
use crate::scheduler::Slice;
use crate::usage::Share;
use leat_disk::background::Lendable;
use leat_node::partition::{NO_LEADER, State};

/// How often to poll for changes that send no notification.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The leader confirms many entries at once. They count as a backlog if they take longer than this.
const BACKLOG_DELAY: Duration = Duration::from_secs(1);

/// How long after a disk error, a lack of memory or a rollback a standby starts again.
const RESTART_BACKOFF: Duration = Duration::from_secs(30);

/// How often the state of a standby that is applying entries is measured. Measuring visits every
/// group.
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);

/// The emissions that all standbys of this node buffer together.
const NODE_BUFFER_BYTES_MAX: u64 = 128 << 20;

/// A standby with no more memory than this continues on a broker that is short of memory.
const SMALL_STANDBY_BYTES: u64 = 128 << 10;

/// The state of this task's standby.
enum StandbyState {
    /// There is no standby; one may be started from this instant on.
    NotBefore(Instant),
    Running(Box<RunningStandby>),
    /// There is no standby until this limit changes, or this node has been the leader.
    OverLimit(StateLimit),
    /// There is no standby until this node has been the leader.
    Disabled,
}

impl StandbyState {
    fn retry_after(backoff: Duration) -> StandbyState {
        StandbyState::NotBefore(Instant::now() + backoff)
    }
}

struct RunningStandby {
    standby: Lendable<Standby>,
    account: StateAccount,
    measured_at: Instant,
    buffered: Share,
    buffer_memory: Reservation,
}

impl Task {
    /// Waits until the partition is open and led by this node, or deleted. Returns the standby's
    /// state, if there is one.
    pub(super) async fn wait_for_leadership(&self) -> Option<RestoredOperator> {
        let (mut follower, mut backoff) = (self.clone(), Duration::ZERO);
        loop {
            follower.worker.account = self.worker.account.standbys();
            let reason = tokio::select! {
                biased;
                cancellation = follower.worker.account.cancelled() => cancellation.0,
                state = follower.follow_leader(backoff) => return state,
            };
            let (pipeline, partition) = (&self.role.pipeline.name, self.partition.dir_name());
            tracing::warn!(pipeline, %partition, reason, "stopped a standby for now");
            backoff = RESTART_BACKOFF;
        }
    }

    /// Like [`Task::wait_for_leadership`], on the standbys' account. The standby starts after `backoff`.
    async fn follow_leader(&self, backoff: Duration) -> Option<RestoredOperator> {
        let changed = Arc::new(Notify::new());
        let _watch = self.partition.watch(&changed);
        let mut state = StandbyState::retry_after(backoff);
        loop {
            self.server.shard(&self.partition).open(&self.partition).await;
            let applied_index = self.partition.applied();
            match self.partition.state() {
                State::Open if self.partition.awaits_oldest_segments() => {
                    state = StandbyState::retry_after(Duration::ZERO)
                }
                State::Open if self.partition.is_ready_leader() => {
                    self.status_board.set_standby_bytes(self.id(), 0);
                    let StandbyState::Running(running) = state else { return None };
                    if !self.can_follow(&running.standby) {
                        return None;
                    }
                    return running.standby.into_inner().promote(self.partition.log_start());
                }
                State::Deleted => return None,
                State::Open => state = self.run_standby(state).await,
                _ => state = StandbyState::retry_after(Duration::ZERO),
            }
            // A standby may have entries left, if it waits for a confirmation or for a transaction.
            let (bytes, seen_index) = match &state {
                StandbyState::Running(running) => (running.account.bytes(), applied_index),
                _ => (0, u64::MAX - 1),
            };
            self.status_board.set_standby_bytes(self.id(), bytes);
            tokio::select! {
                () = self.partition.wait_for_applied_after(seen_index) => {}
                () = changed.notified() => {}
                // A partition that is being reopened sends no notification.
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Starts the standby if necessary, and applies the available entries.
    async fn run_standby(&self, state: StandbyState) -> StandbyState {
        let leader = self.partition.leader().0;
        if self.role.pipeline.paused || !self.server.config().leat_pipeline_standby {
            return StandbyState::retry_after(Duration::ZERO);
        }
        let mut running = match state {
            StandbyState::Running(running) => running,
            // If there is no leader, this node may be the next one.
            StandbyState::NotBefore(earliest_start)
                if earliest_start <= Instant::now() && ![NO_LEADER, self.server.node_id].contains(&leader) =>
            {
                match self.start_standby().await {
                    Ok(Some(running)) => Box::new(running),
                    Err(TaskExit::SpillUnreadable(reason)) => {
                        return self.on_standby_exit(StandbyExit::SpillUnreadable(reason));
                    }
                    Ok(None) | Err(_) => return StandbyState::retry_after(POLL_INTERVAL),
                }
            }
            StandbyState::OverLimit(limit) if StateLimit::of(&self.server, self.is_graph()) != Some(limit) => {
                return StandbyState::retry_after(Duration::ZERO);
            }
            state => return state,
        };
        match self.catch_up(&mut running, leader).await {
            Ok(()) => StandbyState::Running(running),
            Err(state) => state,
        }
    }

    /// Applies entries until none is left, the buffer is full or the leader changes. An error is
    /// the state after the standby has stopped.
    async fn catch_up(&self, running: &mut RunningStandby, leader: i32) -> Result<(), StandbyState> {
        let (mut entries, mut is_behind) = (IntoIter::default(), false);
        let (mut store_wait, started_at) = (StoreWait::default(), Instant::now());
        let mut reads = ReadAdmission::default();
        while self.partition.leader().0 == leader {
            if !self.can_follow(&running.standby) {
                return Err(StandbyState::retry_after(RESTART_BACKOFF));
            }
            self.limit_standby_memory(running).await?;
            self.limit_standby_state(running)?;
            if let Some(offset) = running.standby.operator().awaiting_offset() {
                let decision = self.find_schema_decision(running.standby.next_index(), offset).await;
                let decision = decision.map_err(|_| StandbyState::retry_after(POLL_INTERVAL))?;
                if !decision.is_some_and(|visible| running.standby.set_visible_schemas(visible)) {
                    break;
                }
            }
            let can_apply = self.has_buffer_space(running);
            let standby = &mut running.standby;
            let pending =
                usize::try_from(self.confirmed_end_index().saturating_sub(standby.next_index())).unwrap_or(usize::MAX);
            if can_apply && pending > 0 && entries.len() == 0 && !standby.is_paused() {
                // The standby's next entry may have been deleted from the start of the log.
                entries = match log::read_for_stage(&self.partition, standby.next_index()) {
                    Ok(mut entries) => {
                        entries.truncate(pending);
                        match reads.admit(self, entries).await.map_err(|_| StandbyState::Disabled)? {
                            Some(entries) => entries.into_iter(),
                            None => continue,
                        }
                    }
                    Err(error) if error.is_remote() => {
                        store_wait.wait(&self.partition, error).await;
                        continue;
                    }
                    Err(_) => return Err(StandbyState::retry_after(POLL_INTERVAL)),
                };
                store_wait.finish();
                is_behind = entries.len() < pending;
            }
            let can_apply = can_apply && (entries.len() > 0 || standby.is_paused());
            let needs_maintenance = standby.idle_operator().is_some_and(|operator| operator.needs_maintenance());
            if !can_apply && !needs_maintenance {
                break;
            }
            let has_backlog = is_behind && started_at.elapsed() > BACKLOG_DELAY;
            let pace = if has_backlog || !can_apply { Pace::Behind } else { Pace::CaughtUp };
            let pipeline = self.role.pipeline.clone();
            let snapshot_interval_bytes = self.server.config().leat_pipeline_base_bytes;
            let work = move |standby: &mut Standby| {
                standby.idle_operator().filter(|_| needs_maintenance).map_or(Ok(()), Operator::maintain)?;
                let bytes =
                    if can_apply { apply_slice(&pipeline, standby, &mut entries, snapshot_interval_bytes)? } else { 0 };
                if !is_behind {
                    standby.finish_replay()?;
                }
                Ok((bytes, entries))
            };
            let bytes;
            (bytes, entries) = match self.work(standby, pace, work).await.map_err(StandbyExit::from).flatten() {
                Ok(applied) => applied,
                Err(exit) => return Err(self.on_standby_exit(exit)),
            };
            running.account.budget.record_applied(bytes);
        }
        Ok(())
    }

    /// A standby applies only the entries before this index, which its leader has survived.
    fn confirmed_end_index(&self) -> u64 {
        let (end_index, reports) = (self.partition.applied() + 1, &self.server.peers.source_watermarks);
        reports.remote_next_index(self.id().pipeline, self.stage_partition()).unwrap_or(0).min(end_index)
    }

    /// Only a leader passes a rollback of the log. A standby starts again from the snapshot after it.
    fn can_follow(&self, standby: &Standby) -> bool {
        log::next_rollback(&self.partition, standby.next_index()).is_none() && self.registry.check().is_ok()
    }

    /// Whether the standby can buffer more emissions. If its buffer is full, it looks ahead in the
    /// log for a confirmation from the leader.
    fn has_buffer_space(&self, running: &mut RunningStandby) -> bool {
        let standby = &mut running.standby;
        let node_limit = self.server.config().memory_budget(NODE_BUFFER_BYTES_MAX);
        standby.set_buffer_bytes_max(usize::try_from(running.buffered.allowance(node_limit)).unwrap_or(0));
        if standby.is_buffer_full()
            && let Ok(Some(index)) =
                log::last_delivered_index(&self.partition, self.id().pipeline, standby.next_index())
        {
            standby.confirm_delivery(index);
        }
        running.buffered.set(standby.buffered_bytes() as u64);
        running.buffer_memory.set_state(standby.buffered_bytes() as u64, 0);
        !standby.is_buffer_full()
    }

    /// Spills the standby's state, and stops the standby before a statement has to be cancelled.
    async fn limit_standby_memory(&self, running: &mut RunningStandby) -> Result<(), StandbyState> {
        let RunningStandby { standby, account, .. } = running;
        if self.worker.account.pool().is_under_pressure()
            && standby.operator().memory_bytes() + standby.buffered_bytes() as u64 > SMALL_STANDBY_BYTES
        {
            let (pipeline, partition) = (&self.role.pipeline.name, self.partition.dir_name());
            tracing::warn!(pipeline, %partition, "stopped a standby for now: the broker is near leat.memory.bytes");
            return Err(StandbyState::retry_after(RESTART_BACKOFF));
        }
        if let Some(bytes_max) = standby.idle_operator().and_then(|operator| account.spill_target(self, operator)) {
            let spill = move |standby: &mut Standby| standby.idle_operator().map(|operator| operator.spill(bytes_max));
            self.work(standby, Pace::CaughtUp, spill).await.map_err(|error| self.on_standby_exit(error.into()))?;
            account.measure(standby.operator());
        }
        Ok(())
    }

    /// Stops the standby if the leaders need its share of the limit.
    fn limit_standby_state(&self, running: &mut RunningStandby) -> Result<(), StandbyState> {
        let RunningStandby { standby, account, measured_at, .. } = running;
        let limit = StateLimit::of(&self.server, self.is_graph());
        let total_bytes = |account: &StateAccount| match limit {
            Some(StateLimit::Broker(_)) => self.usage.leader_state.bytes() + self.usage.standby_state.bytes(),
            _ => {
                let (leader_bytes, standby_bytes) = self.status_board.other_stages_bytes(self.id());
                leader_bytes + standby_bytes + account.bytes()
            }
        };
        let others_bytes = || total_bytes(account) - account.bytes();
        let may_exceed = limit.is_some_and(|limit| account.budget.may_exceed(limit.bytes(), others_bytes));
        let is_stale = account.budget.growth_bytes() > 0 && measured_at.elapsed() > MEASURE_INTERVAL;
        let is_measured = may_exceed || is_stale || self.is_graph();
        if is_measured {
            account.measure(standby.operator());
            *measured_at = Instant::now();
        }
        let Some(limit) = limit.filter(|limit| is_measured || matches!(limit, StateLimit::Broker(_))) else {
            return Ok(());
        };
        let bytes = total_bytes(account);
        if bytes <= limit.bytes() || account.bytes() == 0 {
            return Ok(());
        }
        tracing::warn!(
            pipeline = self.role.pipeline.name, partition = %self.partition.dir_name(), bytes, limit = limit.bytes(),
            "stopped a standby: the state exceeds leat.pipeline.state.bytes, so a failover will load a snapshot"
        );
        Err(StandbyState::OverLimit(limit))
    }

    fn on_standby_exit(&self, exit: StandbyExit) -> StandbyState {
        let (pipeline, partition) = (&self.role.pipeline.name, self.partition.dir_name());
        match exit {
            StandbyExit::GenerationSwitched => StandbyState::retry_after(POLL_INTERVAL),
            StandbyExit::SpillUnreadable(reason) => {
                tracing::warn!(pipeline, %partition, reason, "stopped a standby for now: its state cannot be kept on disk");
                StandbyState::retry_after(RESTART_BACKOFF)
            }
            StandbyExit::Failed(reason) => {
                tracing::warn!(pipeline, %partition, reason, "stopped a standby: an entry cannot be applied");
                StandbyState::Disabled
            }
            StandbyExit::Diverged(_) if self.registry.check().is_err() => StandbyState::Disabled,
            StandbyExit::Diverged(entry) => self.handle_divergence(entry),
        }
    }

    /// Starts a standby, if its initial state is available.
    async fn start_standby(&self) -> Result<Option<RunningStandby>, TaskExit> {
        if self.worker.account.pool().is_under_pressure() {
            return Ok(None);
        }
        let role = &self.role;
        let state = match self.restore(Pace::Behind).await? {
            Some(state) => state,
            None if role.stage == Stage::Merge && role.pipeline.savepoint == 0 => self.initial_merge_state().await?,
            None => return Ok(None),
        };
        // Compacted records differ between replicas, so a standby needs a snapshot that includes
        // them.
        let Some(reader) = self.partition.reader() else { return Ok(None) };
        let offset = self.offset_of_entry(&reader, state.0.next_index()).await.ok();
        Ok(offset.is_some_and(|offset| offset <= state.0.next_offset()).then(|| RunningStandby {
            account: StateAccount::new(self, &self.usage.standby_state, &state.0),
            standby: Lendable::new(Standby::new(state)),
            measured_at: Instant::now(),
            buffered: self.usage.standby_buffers.share(),
            buffer_memory: self.worker.account.reservation(),
        }))
    }

    /// Handles two replicas having different states after the same log. Neither is known to be
    /// right, so this pauses the pipeline.
    fn handle_divergence(&self, entry_index: u64) -> StandbyState {
        let (name, partition) = (self.role.pipeline.name.clone(), self.partition.dir_name());
        tracing::error!(pipeline = name, %partition, entry_index, "pausing a pipeline: two replicas have different states after this entry");
        let reason =
            format!("two replicas of {partition} have different states: RESUME restarts all from the latest snapshot");
        self.quarantine.add(self.id().pipeline, reason);
        StandbyState::Disabled
    }
}

/// Applies entries for one slice, or to the end of the one that is partly applied. Returns the size
/// of their record batches.
fn apply_slice(
    pipeline: &Pipeline,
    standby: &mut Standby,
    entries: &mut IntoIter<Entry>,
    snapshot_interval_bytes: u64,
) -> Result<usize, StandbyExit> {
    let (slice, is_finishing, mut bytes) = (Slice::start(), standby.is_paused(), 0);
    loop {
        if standby.is_paused() {
            standby.resume(snapshot_interval_bytes)?;
        } else if !is_finishing && let Some(entry) = entries.next() {
            if let Entry::Batch(batch) = &entry {
                bytes += batch.len();
            }
            faults::inject(pipeline, &entry);
            standby.apply(&entry, snapshot_interval_bytes)?;
        } else {
            return Ok(bytes);
        }
        if standby.is_buffer_full() || standby.operator().awaiting_offset().is_some() || slice.is_over() {
            return Ok(bytes);
        }
    }
}
