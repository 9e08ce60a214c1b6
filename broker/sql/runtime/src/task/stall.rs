//! Stalls a stage whose state has no space to grow: beyond `leat.pipeline.state.bytes`, the disk or,
//! if it is linear, the memory. Nothing is lost, and the stage resumes by itself.
//!
//! Above the broker's limit, only the stages that grow are stalled. The others may be the ones that
//! free state, or that carry the watermark which does.

use std::time::{Duration, Instant};

use leat_metadata::record::ReasonCode;
use leat_operators::stage::UPGRADE_REMEDY;

use super::{ActiveTask, Task, TaskExit};
use crate::budget::StateLimit;

/// How often a stalled task checks whether it may continue.
pub(super) const STALL_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A longer wait for other tasks is shown as a stall.
pub(super) const REPORTED_WAIT_MIN: Duration = Duration::from_secs(5);

pub(super) fn is_long(since: Instant) -> bool {
    since.elapsed() > REPORTED_WAIT_MIN
}

impl Task {
    /// Runs a wait for other tasks. It counts as a stall only while there is a reason.
    pub(super) async fn show_wait<T>(&self, wait: impl Future<Output = T>, reason: impl Fn() -> Option<String>) -> T {
        let (mut wait, mut is_slow) = (std::pin::pin!(wait), false);
        loop {
            let reason = reason();
            if is_slow || reason.is_some() {
                self.status_board.throttles.lock().insert(self.id(), (Instant::now(), reason));
            }
            match tokio::time::timeout(STALL_POLL_INTERVAL, &mut wait).await {
                Ok(result) => return result,
                Err(_) => is_slow = true,
            }
        }
    }
}

/// Above the broker's limit, all stages together may grow by this part of it.
const SLACK_DIVISOR: u64 = 16;

/// The assumed size of an unflushed change. The next flush frees these, so they are not growth.
const UNFLUSHED_ROW_BYTES: u64 = 256;

impl ActiveTask<'_> {
    /// Whether the stage must not apply more records now. Reports each change of that.
    pub(super) fn check_stall(&mut self) -> bool {
        let reason = self.find_stall_reason();
        if let (None, Some((_, reason))) = (&self.stall_reason, &reason) {
            let (pipeline, partition) = (&self.task.role.pipeline.name, self.task.partition.dir_name());
            tracing::warn!(pipeline, %partition, reason, "a pipeline is stalled: its state is too large");
        }
        if reason != self.stall_reason {
            self.stall_reason = reason;
            self.report_status();
        }
        self.stall_reason.is_some()
    }

    /// Waits until the stage may apply more records.
    pub(super) async fn wait_while_stalled(&mut self, leader_epoch: i32) -> Result<(), TaskExit> {
        while self.check_stall() {
            // Merging runs drops their overwritten entries, but needs space at first.
            if self.task.usage.disk.headroom(&self.task.server, self.task.server.node_id).is_err()
                || !self.maintain().await?
            {
                tokio::time::sleep(STALL_POLL_INTERVAL).await;
            }
            if self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
        }
        Ok(())
    }

    fn find_stall_reason(&mut self) -> Option<(ReasonCode, String)> {
        let (server, is_graph) = (&self.task.server, self.task.is_graph());
        // The source stages of a graph have no state that grows with their input.
        if is_graph && !self.operator.is_exchange() {
            return None;
        }
        if let Err(low) = self.task.usage.disk.headroom(server, server.node_id) {
            return Some((ReasonCode::Unspecified, low.stall_reason()));
        }
        let linear_bytes_max = self.task.worker.account.pool().request_bytes_max();
        if !is_graph && self.account.budget.may_exceed(linear_bytes_max, || 0) {
            self.account.measure(&self.operator);
        }
        let bytes = self.account.bytes();
        if !is_graph && bytes > linear_bytes_max {
            let reason = format!(
                "the state of one partition takes {bytes} bytes, and a linear stage can use a quarter of \
                 leat.memory.bytes: raise that, and {UPGRADE_REMEDY}, after which only the disk limits the state"
            );
            return Some((ReasonCode::LinearMemory, reason));
        }
        let limit = StateLimit::of(server, is_graph)?;
        let bytes = match limit {
            StateLimit::Broker(limit) => self.excess_on_broker(limit),
            StateLimit::Pipeline(limit) => self.excess_in_pipeline(limit),
        };
        bytes.map(|bytes| (ReasonCode::Unspecified, limit.exceeded_message(bytes)))
    }

    /// The state of this pipeline on this node, if it exceeds `limit`.
    fn excess_in_pipeline(&mut self, limit: u64) -> Option<u64> {
        let task = self.task;
        let other_stages_bytes = || task.status_board.other_stages_bytes(task.id()).0;
        if self.stall_reason.is_none() && !self.account.budget.may_exceed(limit, other_stages_bytes) {
            return None;
        }
        self.report_status();
        Some(self.account.bytes() + other_stages_bytes()).filter(|bytes| *bytes > limit)
    }

    /// The state of all leaders on this node, if it exceeds `limit` and this stage has grown since.
    fn excess_on_broker(&mut self, limit: u64) -> Option<u64> {
        let task = self.task;
        let meter = &task.usage.leader_state;
        let mut slack_bytes = meter.divide(limit / SLACK_DIVISOR);
        let headroom_bytes = meter.divide(limit.saturating_sub(meter.bytes()));
        // Measuring a graph takes constant time.
        if task.is_graph() || self.account.budget.growth_bytes() > headroom_bytes.max(slack_bytes) {
            self.account.measure(&self.operator);
        }
        if meter.bytes() <= limit {
            self.admitted_bytes = self.account.bytes();
            return None;
        }
        self.admitted_bytes = self.admitted_bytes.min(self.account.bytes());
        if self.operator.has_pending_flush() {
            slack_bytes = slack_bytes.saturating_add(task.role.pipeline.flush_rows.saturating_mul(UNFLUSHED_ROW_BYTES));
        }
        (self.account.bytes() - self.admitted_bytes > slack_bytes).then(|| meter.bytes())
    }
}
