//! The run loop of an active task: applies the log's entries and sends the results.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use leat_operators::stage::{Emission, Target};
use leat_pipeline::operator::{Control, EmissionRun, Entry, NextAction, Operator, Switch};
use leat_storage::GroupId;
use tokio::sync::Notify;

use super::{ActiveTask, Pace, TaskExit};
use crate::log;
use crate::output_channel::OutputChannel;
use crate::status::StageStatus;
use leat_node::peers::SourceProgress;

/// The maximum bytes of emissions that are queued before a task pauses: for each of its targets on
/// average, for all of them, and for all tasks of this node.
const TARGET_QUEUE_BYTES_MAX: u64 = 8 << 20;
const TASK_QUEUE_BYTES_MAX: u64 = 16 << 20;
const NODE_QUEUE_BYTES_MAX: u64 = 128 << 20;

/// How often a task that is always busy reports its progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long a task that is far behind reads and applies entries between two rounds of its checks.
const READ_AHEAD_DURATION: Duration = Duration::from_millis(100);

impl ActiveTask<'_> {
    /// Runs until the task has to exit.
    pub(super) async fn run(&mut self, leader_epoch: i32) -> Result<Infallible, TaskExit> {
        let partition = self.task.partition.clone();
        let changed = Arc::new(Notify::new());
        let _watch = partition.watch(&changed);
        self.report_status();
        // A promoted standby may be in the middle of an entry, or of the snapshot after it.
        self.apply_all(IntoIter::default(), leader_epoch).await?;
        self.save_snapshot_if_due().await?;
        self.apply_compacted(leader_epoch).await?;
        let (pipeline, generation) = (self.task.role.pipeline.number, self.task.role.pipeline.generation());
        let mut switch_index = None;
        loop {
            if self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
            // A new generation (plan version) starts with a `Switch` entry, which comes after
            // everything that the current generation has to apply.
            if generation > self.operator.generation()
                && !self.operator.keeps_changes()
                && switch_index.is_none_or(|index| self.operator.next_index() > index)
            {
                self.task.commit(&Control::Switch(Switch { pipeline, generation })).await?;
                switch_index = Some(partition.applied());
            }
            self.exports.check()?;
            self.follow_writers().await?;
            self.record_output_watermark();
            self.abort_stale_alignment().await?;
            self.exchange_boundaries().await?;
            if self.pass_rollback(leader_epoch).await? {
                continue;
            }
            let entries = self.read().await?;
            self.announce_added_partitions(leader_epoch).await?;
            if entries.as_ref().is_some_and(|entries| entries.len() == 0) {
                self.flush_before_open_transaction(leader_epoch).await?;
                self.channels.values().for_each(|channel| channel.set_linger(false));
                self.spill().await?;
                self.report_status();
                self.confirm_delivery();
                if self.check_stall() || !self.maintain().await? {
                    self.wait_for_entries(&changed).await?;
                }
                continue;
            }
            self.apply_all(entries.unwrap_or_default(), leader_epoch).await?;
            self.spill().await?;
        }
    }

    /// Reads the next entries, and sets the pace by how many more there are. `None` after a wait
    /// for the object store or for memory.
    async fn read(&mut self) -> Result<Option<IntoIter<Entry>>, TaskExit> {
        let (log, applied_index) = (self.task.partition.clone(), self.task.partition.applied());
        let pool = (self.pace == Pace::Behind).then(|| self.task.server.pool.clone());
        let read = move |operator: &mut Operator| match &pool {
            Some(pool) => log::read_chunk(&log, operator.next_index(), pool),
            None => log::read_for_stage(&log, operator.next_index()),
        };
        let pace = self.work_pace();
        // The end of the log is in the page cache, so reading it is cheaper than a switch of threads.
        let entries = match pace {
            _ if self.operator.next_index() > applied_index => Ok(Vec::new()),
            Pace::CaughtUp => read(&mut self.operator),
            _ => self.task.work(&mut self.operator, pace, read).await?,
        };
        let entries = match entries {
            Err(error) if error.is_remote() => Err(error),
            entries => Ok(entries.map_err(TaskExit::stopped)?),
        };
        if let (Some(tables), Ok(entries)) = (&self.task.lookup_tables, &entries) {
            tables.note_entries(entries);
        }
        // A stage that waits for the store is behind, so the others do not take it for idle.
        let pace = entries.as_ref().map_or(Pace::Behind, |entries| {
            self.pace.after_read(self.operator.next_index() + entries.len() as u64 <= applied_index)
        });
        let previous_pace = std::mem::replace(&mut self.pace, pace);
        // Nothing may wait with entries that are not admitted.
        let entries = match entries {
            Ok(entries) => Ok(self.account.reads.admit(self.task, entries).await?),
            Err(error) => Err(error),
        };
        if pace != previous_pace {
            if !self.task.is_graph() {
                self.task.work(&mut self.operator, previous_pace, Operator::finish_replay).await.flatten()?;
            }
            self.report_status();
        }
        match entries {
            Ok(entries) => {
                if self.store_wait.finish() {
                    self.report_status();
                }
                Ok(entries.map(Vec::into_iter))
            }
            Err(error) => {
                self.wait_for_store(error).await;
                Ok(None)
            }
        }
    }

    /// Applies the rest of a partly applied entry, and then `entries`.
    pub(super) async fn apply_all(&mut self, mut entries: IntoIter<Entry>, leader_epoch: i32) -> Result<(), TaskExit> {
        // This loop must terminate, so that the checks around it run. Among them, a linear stage spills.
        let (started_at, mut read_ahead) = (Instant::now(), self.pace == Pace::Behind && entries.len() > 0);
        while entries.len() > 0 || self.operator.is_paused() {
            if self.operator.is_paused() && self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
            self.provide_schemas(leader_epoch).await?;
            let next_action;
            if !self.check_stall() {
                (next_action, entries) = self.apply(entries, read_ahead).await?;
            } else if !self.operator.is_paused() && !matches!(entries.as_slice(), [Entry::Batch(_), ..]) {
                // An entry without records may close windows, and so free state.
                (next_action, _) = self.apply(Vec::from_iter(entries.next()).into_iter(), false).await?;
            } else {
                self.wait_while_stalled(leader_epoch).await?;
                continue;
            }
            match next_action {
                NextAction::Continue => {}
                NextAction::Savepoint(savepoint) => self.reach_savepoint(savepoint).await?,
                NextAction::SwitchGeneration => {
                    self.save_snapshot(Vec::new()).await?;
                    return Err(TaskExit::GenerationSwitched);
                }
            }
            self.save_snapshot_if_due().await?;
            self.maintain().await?;
            self.apply_backpressure().await;
            self.confirm_delivery();
            read_ahead &= self.task.is_graph()
                && started_at.elapsed() < READ_AHEAD_DURATION
                && self.task.source_partitions() <= self.announced_partitions
                && !self.has_lost_leadership(leader_epoch);
            if read_ahead {
                self.record_output_watermark();
            }
            if self.reported_at.elapsed() > REPORT_INTERVAL {
                self.report_status();
            }
        }
        Ok(())
    }

    pub(super) fn has_lost_leadership(&self, leader_epoch: i32) -> bool {
        self.task.has_lost_leadership(leader_epoch)
    }

    pub(super) fn send(&mut self, mut emissions: Vec<Emission>) {
        self.send_runs(EmissionRun::pack(&mut emissions));
    }

    pub(super) fn send_runs(&mut self, runs: Vec<EmissionRun>) {
        for run in runs {
            self.deliveries.emitted_bytes += run.bytes();
            if !self.channels.contains_key(&run.target()) {
                self.open_channel(run.target(), 0);
            }
            if let Some(channel) = self.channels.get(&run.target()) {
                channel.push(run);
            }
        }
    }

    pub(super) fn open_channel(&mut self, target: Target, next_sequence: u32) {
        let (role, is_background) = (&self.task.role, self.work_pace() == Pace::Behind);
        let Some(group) = role.destination(target).map(GroupId::from) else { return };
        let channel = OutputChannel::new(next_sequence, self.task.worker.account.reservation());
        channel.set_background(is_background);
        let sender = channel.clone().run(self.task.clone(), group, role.producer_id(), self.losses.clone());
        self.senders.push(tokio::task::spawn_local(sender));
        self.channels.insert(target, channel);
    }

    fn measure_queues(&mut self) -> u64 {
        let bytes = self.channels.values().map(|channel| channel.bytes() as u64).sum();
        self.queued.set(bytes);
        bytes
    }

    /// Waits while too many emissions are queued.
    async fn apply_backpressure(&mut self) {
        let limit = (TARGET_QUEUE_BYTES_MAX * self.channels.len() as u64).min(TASK_QUEUE_BYTES_MAX);
        let node_limit = self.task.server.config().memory_budget(NODE_QUEUE_BYTES_MAX);
        while self.measure_queues() > limit.min(self.queued.allowance(node_limit))
            && let Some(longest) = self.channels.values().max_by_key(|channel| channel.bytes())
        {
            self.channels.values().for_each(|channel| channel.set_linger(false));
            longest.wait_until_drained(longest.bytes() / 2).await;
        }
    }

    pub(super) fn report_status(&mut self) {
        self.reported_at = Instant::now();
        self.update_delivered();
        self.account.measure(&self.operator);
        self.measure_queues();
        let (delivered, pipeline) = (self.deliveries.delivered, &self.task.role.pipeline);
        let status = StageStatus {
            watermark: self.operator.watermark(),
            output_watermark: delivered.output_watermark.filter(|_| pipeline.forwards_to_all_partitions()),
            counts: self.operator.source_counts(),
            merge_counts: self.operator.merge_counts(),
            open_windows: self.operator.open_windows(),
            lacks_counts: false,
            is_paused: false,
            warnings: self.operator.warnings(),
            node_counts: self.operator.node_counts(),
            next_offset: self.operator.next_offset(),
            delivered_offset: delivered.offset,
            delivered_watermark: delivered.watermark,
            last_data_at: self.last_data_at,
            state_bytes: self.account.bytes(),
            spilled_bytes: self.operator.spilled_bytes(),
            is_behind: self.pace == Pace::Behind,
            senders: self.operator.senders(),
            generation: Some(self.operator.generation()),
            is_delivering: self.deliveries.is_pending(),
            long_steps: self.long_steps,
            clock_ms: self.operator.clock_ms(),
            records_by_writer: self.input_counts.by_writer.clone(),
            stop_code: self.stall_reason.as_ref().map(|(code, _)| *code).unwrap_or_default(),
            stop_reason: self
                .stall_reason
                .clone()
                .map(|(_, reason)| reason)
                .or_else(|| self.store_wait.failure.clone()),
        };
        let StageStatus { watermark, is_behind, output_watermark, last_data_at: last_record_at, .. } = status;
        let next_index = Some(self.operator.next_index());
        self.publish_progress(Some(SourceProgress {
            watermark,
            last_record_at,
            is_behind,
            output_watermark,
            next_index,
        }));
        self.task.status_board.set(self.task.id(), status);
    }

    /// Reports this partition's watermarks to the tasks of all nodes.
    fn publish_progress(&self, progress: Option<SourceProgress>) {
        let (task, pipeline) = (self.task, &self.task.role.pipeline);
        task.server.peers.source_watermarks.report(pipeline.number, task.stage_partition(), progress);
    }
}

impl Drop for ActiveTask<'_> {
    fn drop(&mut self) {
        self.publish_progress(None);
        self.channels.values().for_each(OutputChannel::close);
        self.senders.drain(..).for_each(|sender| sender.abort());
    }
}
