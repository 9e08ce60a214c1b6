//! Where a source stage starts, and how a partition that is added later joins its pipeline.
//!
//! The new number of partitions is committed to the log of every receiver, whose watermark then
//! waits for the new partition. That partition starts at the highest of their watermarks. So a row
//! of a window that has closed anywhere is late at its source, and every other row is counted.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_node::clock::pipeline_ms;
use leat_operators::stage::Target;
use leat_pipeline::operator::{Control, History, PipelineStart, SourcePartitions};
use leat_plan::{Stage, StartPosition};
use leat_rows::MIN_TIMESTAMP;
use leat_storage::GroupId;

use super::rollback::SILENT_WAIT_MAX;
use super::{ActiveTask, Pace, Task, TaskExit};
use crate::start_offsets::{PartitionOrigin, UNKNOWN_OFFSET};
use crate::{delivery, log};

/// Each attempt can add an entry to the receiver's log.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// How far an announcement must get in each receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Until {
    Committed,
    Applied,
}

impl Task {
    /// Commits the position at which the pipeline starts in this partition.
    pub(super) async fn commit_start(&self, leader_epoch: i32) -> Result<(), TaskExit> {
        let (role, origin) = (&self.role, PartitionOrigin::of(&self.server.image(), &self.role));
        // A table is read from its beginning.
        let declared = role.pipeline.source(role.stage).filter(|_| role.stage != Stage::Table);
        let start = match (declared.map(|source| &source.start), origin) {
            (None, _) | (Some(StartPosition::Latest), PartitionOrigin::Added) => StartPosition::Earliest,
            (Some(StartPosition::Latest), PartitionOrigin::Initial(Some(end))) => {
                let end = if end == UNKNOWN_OFFSET { self.end_at_creation(leader_epoch).await? } else { end };
                StartPosition::Offsets(vec![(role.partition, end)])
            }
            (Some(start), _) => start.clone(),
        };
        let watermark = match origin {
            PartitionOrigin::Added => self.announce(self.source_partitions(), Until::Applied, leader_epoch).await?,
            PartitionOrigin::Initial(_) => None,
        };
        self.partition.wait_for_trims().await;
        let partition = self.partition.clone();
        let offset = self.read_log(Pace::CaughtUp, move || log::start(&partition, &start)).await?;
        let is_trimmed = (1..=self.partition.log_start()).contains(&offset);
        let history = self.history_from(offset, is_trimmed);
        if is_trimmed && offset == self.partition.high_watermark() {
            // The start entry would otherwise be deleted with the last record.
            Task::wait_for_commit(self.propose_roll()).await?;
        }
        let (pipeline, scan) = (role.pipeline.number, role.stage.scan_index());
        self.commit(&Control::Start(PipelineStart {
            pipeline,
            offset,
            wall_ms: pipeline_ms(),
            history,
            scan,
            watermark,
        }))
        .await
    }

    fn history_from(&self, offset: i64, is_trimmed: bool) -> History {
        let partition = &self.partition;
        // The topic may have been compacted earlier.
        if partition.config().cleanup_policy.compact || partition.reader().is_some_and(|it| it.clean_end() > offset) {
            History::Compacted
        } else if is_trimmed {
            History::Trimmed
        } else {
            History::Whole
        }
    }

    /// Where a partition that had no leader at the pipeline's creation ended then: before the records
    /// of this leader, and before those of any other that are dated after the creation.
    async fn end_at_creation(&self, leader_epoch: i32) -> Result<i64, TaskExit> {
        let (partition, created) = (self.partition.clone(), StartPosition::Timestamp(self.role.pipeline.created_ms));
        let by_time = self.read_log(Pace::CaughtUp, move || log::start(&partition, &created)).await?;
        let epochs = self.partition.reader().map(|reader| reader.epochs()).unwrap_or_default();
        let own = epochs.iter().find(|epoch| epoch.term >= u64::from(leader_epoch.unsigned_abs()));
        Ok(own.map_or(by_time, |epoch| epoch.start_offset.min(by_time)))
    }

    /// The current number of partitions of the topic that this task reads.
    pub(super) fn source_partitions(&self) -> i32 {
        let count = self.server.image().topic_by_id(self.partition.group.topic_id).map(|it| it.partition_count());
        count.unwrap_or(0).max(self.role.partition + 1)
    }

    /// The number of partitions that the receivers know without an announcement. A graph sends it
    /// with its progress. A linear merge knows that of its creation, which the side topics have too.
    pub(super) fn implied_partitions(&self) -> i32 {
        let (pipeline, stage) = (&self.role.pipeline, self.role.stage);
        match stage == Stage::Source && !self.is_graph() {
            true => pipeline.source_partitions.min(pipeline.side_partitions),
            false => pipeline.partition_count(stage),
        }
    }

    /// Announces a number of partitions to all receivers, and returns their highest watermark.
    async fn announce(&self, count: i32, until: Until, leader_epoch: i32) -> Result<Option<i64>, TaskExit> {
        let (pipeline, stage) = (&self.role.pipeline, self.role.stage);
        let entry =
            SourcePartitions { pipeline: pipeline.number, scan: stage.scan_index(), count: count.unsigned_abs() };
        let receivers = pipeline.watermark_receivers(stage).into_iter();
        let groups = receivers.filter_map(|partition| self.role.destination(Target::Merge(partition)));
        let watermarks = try_join_all(groups.map(|it| self.announce_to(it.into(), entry, until, leader_epoch))).await?;
        Ok(watermarks.into_iter().flatten().max().filter(|watermark| *watermark != MIN_TIMESTAMP))
    }

    async fn announce_to(
        &self,
        group: GroupId,
        entry: SourcePartitions,
        until: Until,
        leader_epoch: i32,
    ) -> Result<Option<i64>, TaskExit> {
        let (started_at, mut backoff) = (Instant::now(), BACKOFF_MIN);
        while !self.has_lost_leadership(leader_epoch) {
            if let Ok(watermark) = delivery::announce(&self.server, &self.status_board, group, entry).await
                && (watermark.is_some() || until == Until::Committed)
            {
                return Ok(watermark);
            }
            if let Some(receiver) = self.name_of(group).filter(|_| started_at.elapsed() > SILENT_WAIT_MAX) {
                let reason =
                    format!("its source has new partitions: it resumes when the stage on {receiver} has caught up");
                self.status_board.stop(self.id(), reason);
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
        Err(TaskExit::LeadershipLost)
    }
}

impl ActiveTask<'_> {
    /// Makes the receivers wait for added partitions. Call this between reading entries and applying
    /// them, so that no record that follows the addition closes a window without those partitions.
    pub(super) async fn announce_added_partitions(&mut self, leader_epoch: i32) -> Result<(), TaskExit> {
        let (task, count) = (self.task, self.task.source_partitions());
        if count <= self.announced_partitions {
            return Ok(());
        }
        self.announced_partitions = count;
        task.announce(count, Until::Committed, leader_epoch).await?;
        Ok(())
    }
}
