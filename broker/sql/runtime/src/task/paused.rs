//! The leader of a paused stage. It loads no state, because that state may be why it is paused.

use std::convert::Infallible;
use std::time::Duration;

use leat_pipeline::operator::Stage;

use super::{Pace, Task, TaskExit};
use crate::log;
use crate::start_offsets::PartitionOrigin;
use crate::status::StageStatus;

/// How often to check that this node is still the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Task {
    /// Reports where the stage has stopped, for as long as this node leads.
    pub(super) async fn lead_paused(&self, leader_epoch: i32) -> Result<Infallible, TaskExit> {
        let (id, restart_offset) = (self.id(), self.restart_offset(leader_epoch).await?);
        let last = self.status_board.stages_of(id.pipeline).into_iter().find(|(other, _)| *other == id);
        let last = last.map(|(_, status)| status).unwrap_or_default();
        let stop_reason = self.denial.as_deref().map(str::to_owned);
        if let Some(reason) = &stop_reason {
            tracing::warn!(pipeline = self.role.pipeline.name, %reason, "a pipeline has stopped");
        }
        let next_offset = last.next_offset.max(restart_offset);
        let status =
            StageStatus { next_offset, state_bytes: 0, spilled_bytes: 0, is_behind: false, stop_reason, ..last };
        self.status_board.set(id, status);
        while !self.has_lost_leadership(leader_epoch) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(TaskExit::LeadershipLost)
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
