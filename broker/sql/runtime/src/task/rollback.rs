//! Notices that a stage's log and its targets disagree, because a restore or a forced recovery has
//! rolled one of them back. The stage then resends what it can, or stops. It skips results
//! only after `RESUME ... FORCE`.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_metadata::record::ReasonCode;
use leat_operators::stage::Target;
use leat_pipeline::operator::sequence_distance;
use leat_plan::Stage;
use leat_replica::is_rollback;
use leat_storage::GroupId;

use super::{ActiveTask, Pace, Task, TaskExit};
use crate::log;
use crate::output_channel::{OutputChannel, expected_sequence};

/// How often a task retries a target without a leader, or checks its own leadership.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A longer wait for a target is not just an election, and is reported.
pub(super) const SILENT_WAIT_MAX: Duration = Duration::from_secs(30);

const REMEDY: &str = "drop the pipeline and create it again";

/// A target, and the sequence number that it expects next.
struct Expectation {
    target: Target,
    partition: String,
    sequence: u32,
}

impl Task {
    /// Checks that a stage without state has never run.
    pub(super) async fn check_first_start(&self, leader_epoch: i32) -> Result<(), TaskExit> {
        if !is_rollback(0, u64::try_from(leader_epoch).unwrap_or(0)) {
            return Ok(());
        }
        match self.find_surplus(leader_epoch, |_| 0).await?.first() {
            Some(surplus) => Err(TaskExit::RolledBack(format!("{}: {REMEDY}", self.describe_surplus(surplus)))),
            None => Ok(()),
        }
    }

    /// Whether a release before 0.4.0 has logged the rollback at this index. It continued without a
    /// snapshot, so its later results look like those of lost records.
    fn predates_upgrade(&self, index: u64) -> bool {
        let term = self.partition.reader().and_then(|reader| reader.term_of(index));
        self.server.has_older_data.load(Ordering::Acquire)
            && term.is_some_and(|term| term <= self.partition.initial_term())
    }

    fn describe_surplus(&self, surplus: &Expectation) -> String {
        let (source, target) = (self.partition.dir_name(), &surplus.partition);
        format!("{source} has lost records in a restore or recovery, but {target} has their results")
    }

    fn rolled_back(&self, cause: &str) -> TaskExit {
        let name = &self.role.pipeline.name;
        TaskExit::RolledBack(format!("{cause}: {REMEDY}, or accept the difference with RESUME {name} FORCE"))
    }

    /// The targets that have more results than the stage has `sent`. They would drop as many new
    /// ones as duplicates.
    async fn find_surplus(
        &self,
        leader_epoch: i32,
        sent: impl Fn(Target) -> u32,
    ) -> Result<Vec<Expectation>, TaskExit> {
        let pipeline = &self.role.pipeline;
        let targets = (0..pipeline.partition_count(Stage::Merge))
            .map(Target::Merge)
            .chain((0..pipeline.output_partitions).map(Target::Output))
            .chain([Target::Late, Target::Rejected]);
        let all = try_join_all(targets.map(|target| self.expectation(target, sent(target), leader_epoch))).await?;
        Ok(all.into_iter().flatten().filter(|it| sequence_distance(sent(it.target), it.sequence) > 0).collect())
    }

    /// `None` if the target does not exist.
    async fn expectation(&self, target: Target, sent: u32, leader_epoch: i32) -> Result<Option<Expectation>, TaskExit> {
        let Some(group) = self.role.destination(target).map(GroupId::from) else { return Ok(None) };
        let started_at = Instant::now();
        while let Some(partition) = self.name_of(group) {
            let expected = expected_sequence(&self.server, group, self.role.producer_id(), sent).await;
            if self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
            if let Some(sequence) = expected {
                return Ok(Some(Expectation { target, partition, sequence }));
            }
            if started_at.elapsed() > SILENT_WAIT_MAX {
                self.status_board.stop(self.id(), format!("it resumes when {partition} accepts writes"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }

    pub(super) fn name_of(&self, group: GroupId) -> Option<String> {
        let image = self.server.image();
        let topic = image.topic_by_id(group.topic_id).filter(|topic| group.partition < topic.partition_count())?;
        Some(format!("{}-{}", topic.name, group.partition))
    }

    /// Reports that the stage has stopped, until its loss is accepted or this node no longer leads.
    /// The next attempt to run it checks again.
    pub(super) async fn stop_as_leader(&self, reason: String, leader_epoch: i32) {
        self.report_stop(ReasonCode::Unspecified, reason);
        while self.continue_once_accepted(leader_epoch).await.is_err() && !self.has_lost_leadership(leader_epoch) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.status_board.remove(self.id());
    }

    async fn continue_once_accepted(&self, leader_epoch: i32) -> Result<(), TaskExit> {
        let (partition, id) = (self.partition.clone(), self.id());
        let find = move || log::restart_position(&partition, id.pipeline, id.stage, 0, None);
        let position = self.read_log(Pace::Recovering, find).await?;
        let has_state = position.is_some() || (id.stage == Stage::Merge && self.role.pipeline.savepoint == 0);
        let mut scanned_index = position.map_or(0, |position| position.last_index);
        while !self.has_lost_leadership(leader_epoch) {
            tokio::time::sleep(POLL_INTERVAL).await;
            let first_index = std::mem::replace(&mut scanned_index, self.partition.applied()) + 1;
            if has_state && first_index <= scanned_index && self.is_loss_accepted(first_index).await? {
                return self.skip_lost_results(leader_epoch).await;
            }
        }
        Ok(())
    }

    async fn is_loss_accepted(&self, first_index: u64) -> Result<bool, TaskExit> {
        let (partition, pipeline) = (self.partition.clone(), self.id().pipeline);
        self.read_log(Pace::Recovering, move || log::is_loss_accepted(&partition, pipeline, first_index)).await
    }

    /// Saves the latest snapshot again, with the sequence numbers that the targets which have lost
    /// earlier results expect.
    async fn skip_lost_results(&self, leader_epoch: i32) -> Result<(), TaskExit> {
        let Some((mut operator, mut channels)) = self.restore(Pace::Recovering).await? else { return Ok(()) };
        let (mut deferred, mut has_gap) = (Vec::new(), false);
        for channel in &mut channels {
            if let Some(expected) = self.expectation(channel.target, channel.next_sequence, leader_epoch).await?
                && let count @ 1.. = sequence_distance(expected.sequence, channel.next_sequence)
            {
                let pipeline = &self.role.pipeline.name;
                tracing::warn!(pipeline, partition = expected.partition, count, "continuing without lost results");
                (channel.next_sequence, has_gap) = (expected.sequence, true);
            }
            operator.set_next_sequence(channel.target, channel.next_sequence);
            deferred.append(&mut channel.pending);
        }
        if has_gap {
            self.activate((operator, channels), Pace::Recovering).save_snapshot(deferred).await?;
        }
        Ok(())
    }
}

impl ActiveTask<'_> {
    /// Runs until the task has to exit, or a target has lost results.
    pub(super) async fn run_while_targets_agree(&mut self, leader_epoch: i32, was_standby: bool) -> TaskExit {
        let (task, mut losses) = (self.task, self.losses.subscribe());
        let first_loss = async { losses.wait_for(Option::is_some).await.ok().and_then(|loss| *loss) };
        let loss = tokio::select! {
            Err(exit) = self.run(leader_epoch) => return exit,
            Some(loss) = first_loss => loss,
        };
        let target = task.name_of(loss.group).unwrap_or_default();
        if loss.was_acked || was_standby {
            tracing::warn!(
                pipeline = task.role.pipeline.name,
                partition = target,
                "a partition has lost results; computing them again"
            );
            return TaskExit::Replay;
        }
        task.rolled_back(&format!(
            "{target} has lost results in a restore or recovery, which are too old to compute again"
        ))
    }

    /// Applies the next entry if it is the first after a rollback, and returns whether it did. The
    /// targets can be compared only now, so a snapshot keeps every replay from returning here.
    pub(super) async fn pass_rollback(&mut self, leader_epoch: i32) -> Result<bool, TaskExit> {
        let (partition, index) = (self.task.partition.clone(), self.operator.next_index());
        if log::next_rollback(&partition, index) != Some(index) {
            return Ok(false);
        }
        let mut entries = self.task.read_log(Pace::CaughtUp, move || log::read(&partition, index)).await?;
        entries.truncate(1);
        if entries.is_empty() {
            return Ok(false);
        }
        let sent = |target: Target| self.channels.get(&target).map_or(0, OutputChannel::end_sequence);
        let mut surplus = self.task.find_surplus(leader_epoch, sent).await?;
        if let Some(reason) = surplus.first().map(|first| self.task.describe_surplus(first)) {
            let pipeline = &self.task.role.pipeline.name;
            if self.task.predates_upgrade(index) {
                tracing::warn!(pipeline, reason, "a pipeline may skip results");
                surplus.clear();
            } else if self.task.is_loss_accepted(index).await? {
                tracing::warn!(pipeline, reason, "continuing after the results of lost records");
            } else {
                return Err(self.task.rolled_back(&reason));
            }
        }
        surplus.iter().for_each(|it| self.operator.set_next_sequence(it.target, it.sequence));
        // A task that is behind would read ahead.
        self.pace = Pace::Recovering;
        self.apply_all(entries.into_iter(), leader_epoch).await?;
        self.save_snapshot(Vec::new()).await?;
        // The open channels still have the old numbers.
        if surplus.is_empty() { Ok(true) } else { Err(TaskExit::Replay) }
    }
}
