//! The leader of a paused stage. It loads no state, because that state may be why it is paused.

use std::convert::Infallible;

use leat_pipeline::operator::StateReader;
use leat_plan::Stage;

use super::{Pace, Task, TaskExit};
use crate::log;
use crate::start_offsets::PartitionOrigin;
use crate::status::StageStatus;

/// The counts of a linear stage can only be loaded with all of its state.
const LINEAR_PARTS_MAX: u32 = 8;

impl Task {
    /// Reports where the stage has stopped, and never continues.
    pub(super) async fn lead_paused(&self, leader_epoch: i32) -> Result<Infallible, TaskExit> {
        let (id, restart_offset) = (self.id(), self.restart_offset(leader_epoch).await?);
        let last = self.status_board.stages_of(id.pipeline).into_iter().find(|(other, _)| *other == id);
        let last = match last {
            Some((_, status)) => status,
            None => self
                .saved_status()
                .await
                .unwrap_or_else(|| StageStatus { lacks_counts: true, ..StageStatus::default() }),
        };
        let stop_reason = self.denial.as_deref().map(str::to_owned);
        if let Some(reason) = &stop_reason {
            tracing::warn!(pipeline = self.role.pipeline.name, %reason, "a pipeline has stopped");
        }
        let next_offset = last.next_offset.max(restart_offset);
        let status = StageStatus { next_offset, stop_reason, ..last.into_paused() };
        self.status_board.set(id, status);
        std::future::pending().await
    }

    /// The counts in the latest snapshot. Nothing is read of a pipeline that a broker has paused.
    async fn saved_status(&self) -> Option<StageStatus> {
        let (partition, id, pipeline) = (self.partition.clone(), self.id(), &self.role.pipeline);
        if self.quarantine.reason(id.pipeline).is_some()
            || self.server.image().statement(&pipeline.name)?.pause_reason.is_some()
        {
            return None;
        }
        let find = move || log::find_recovery_point(&partition, id.pipeline, id.stage);
        let snapshot = self.read_log(Pace::Recovering, find).await.ok()?.snapshot;
        let (index, last_part) = snapshot.filter(|(_, part)| self.is_graph() || part.part_count <= LINEAR_PARTS_MAX)?;
        let state = StateReader::new(pipeline.backend.clone()).without_store();
        let (operator, _) = self.restore_snapshot(Pace::Recovering, index, last_part, state).await.ok()?;
        Some(StageStatus {
            watermark: operator.watermark(),
            counts: operator.source_counts(),
            merge_counts: operator.merge_counts(),
            open_windows: operator.open_windows(),
            warnings: operator.warnings(),
            node_counts: operator.node_counts(),
            ..StageStatus::default()
        })
    }

    /// The offset at which the stage will resume. If it has not started, this fixes its start.
    async fn restart_offset(&self, leader_epoch: i32) -> Result<i64, TaskExit> {
        let (partition, id) = (self.partition.clone(), self.id());
        let find = move || {
            log::restart_position(&partition, id.pipeline, id.stage, 0, None).map(|it| it.map(|it| it.next_offset))
        };
        let mut offset = self.read_log(Pace::Recovering, find.clone()).await?;
        // An added partition starts only once the next stages run.
        let is_added = PartitionOrigin::of(&self.server.image(), &self.role) == PartitionOrigin::Added;
        if offset.is_none() && id.stage != Stage::Merge && !is_added {
            self.check_first_start(leader_epoch).await?;
            self.commit_start(leader_epoch).await?;
            offset = self.read_log(Pace::Recovering, find).await?;
        }
        Ok(offset.unwrap_or_else(|| self.partition.log_start()))
    }
}
