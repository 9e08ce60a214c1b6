//! Keeps the state of leaders and standbys within `leat.pipeline.memory.bytes`: linear stages spill
//! their cold state, and the stores of graphs get time for their deferred work.

use std::rc::Rc;
use std::time::{Duration, Instant};

use leat_pipeline::operator::Operator;

use super::admission::ReadAdmission;
use super::{ActiveTask, Task, TaskExit};
use crate::account::Reservation;
use crate::budget::Budget;
use crate::usage::{Meter, Share};

/// While the broker is above its limit, even a stage without input looks for cold state this often.
const SPILL_INTERVAL: Duration = Duration::from_secs(5);

/// With many stages, each still applies this part of the limit between two checks for cold state.
const SPILL_CHECKS_MAX: u64 = 32;

/// How often an idle graph checks whether other stores need its memory, if it has more than this.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_MEMORY_BYTES_MAX: u64 = 1 << 20;

/// The measured size of one operator's state, as a part of this node's totals.
#[derive(Debug)]
pub(super) struct StateAccount {
    pub(super) budget: Budget,
    pub(super) reads: ReadAdmission,
    memory: Reservation,
    state: Share,
    /// `None` for a graph.
    linear_memory: Option<Share>,
    spilled_at: Instant,
}

impl StateAccount {
    /// `meter` is the total of the leaders or that of the standbys.
    pub(super) fn new(task: &Task, meter: &Rc<Meter>, operator: &Operator) -> StateAccount {
        let mut account = StateAccount {
            budget: Budget::default(),
            reads: ReadAdmission::default(),
            memory: task.worker.account.reservation(),
            state: meter.share(),
            linear_memory: (!task.is_graph()).then(|| task.usage.linear_memory.share()),
            spilled_at: Instant::now(),
        };
        // A restored state is all in memory, even if a part was on disk before.
        account.budget.record_applied(usize::try_from(operator.memory_bytes()).unwrap_or(usize::MAX));
        account.measure(operator);
        account
    }

    /// The size of the state when it was last measured, in memory and on disk.
    pub(super) fn bytes(&self) -> u64 {
        self.budget.measured_bytes()
    }

    pub(super) fn measure(&mut self, operator: &Operator) {
        let memory_bytes = operator.memory_bytes();
        // Only a later entry frees pending input, so it must not stall the stage.
        self.budget.set_measured((memory_bytes + operator.spilled_bytes()).saturating_sub(operator.pending_bytes()));
        self.state.set(self.budget.measured_bytes());
        if let Some(share) = &mut self.linear_memory {
            share.set(memory_bytes);
            self.memory.set_state(memory_bytes, operator.spilled_bytes());
        }
        self.charge_graph(operator, 0);
    }

    /// Charges a graph's stage, and emissions that are in no channel yet, to the pipeline's account.
    pub(super) fn charge_graph(&mut self, operator: &Operator, emission_bytes: usize) {
        if let Some((buffer_bytes, store_bytes)) = operator.buffer_and_store_bytes() {
            self.memory.set(buffer_bytes + emission_bytes as u64);
            self.memory.set_state(store_bytes, operator.spilled_bytes());
        }
    }

    /// The size that a linear stage should spill its state down to, once enough was applied since
    /// the last check.
    pub(super) fn spill_target(&mut self, task: &Task, operator: &Operator) -> Option<usize> {
        let share = self.linear_memory.as_ref()?;
        let (meter, limit) = (&task.usage.linear_memory, task.server.config().leat_pipeline_memory_bytes);
        let limit = limit - task.role.pipeline.backend.memory_bytes().min(limit / 2);
        let is_overdue = meter.bytes() > limit && self.spilled_at.elapsed() > SPILL_INTERVAL;
        if !self.budget.is_spill_check_due(meter.divide(limit).max(limit / SPILL_CHECKS_MAX)) && !is_overdue {
            return None;
        }
        let stage_bytes = operator.memory_bytes();
        let total_bytes = (stage_bytes + share.others()).max(1);
        // Each stage spills its share of the excess. It keeps an equal part of the limit, because
        // the others may have state that cannot be spilled.
        let proportional = u128::from(limit) * u128::from(stage_bytes) / u128::from(total_bytes);
        let stage_limit = proportional.max(meter.divide(limit).into()).min(stage_bytes.into());
        self.spilled_at = Instant::now();
        Some(usize::try_from(stage_limit).unwrap_or(usize::MAX))
    }
}

impl ActiveTask<'_> {
    pub(super) async fn spill(&mut self) -> Result<(), TaskExit> {
        if let Some(bytes_max) = self.account.spill_target(self.task, &self.operator) {
            let pace = self.work_pace();
            self.task.work(&mut self.operator, pace, move |operator| operator.spill(bytes_max)).await?;
            self.account.measure(&self.operator);
        }
        Ok(())
    }

    /// Does one step of a store's deferred work. Returns false if there is none.
    pub(super) async fn maintain(&mut self) -> Result<bool, TaskExit> {
        if !self.operator.needs_maintenance() {
            return Ok(false);
        }
        let pace = self.work_pace();
        self.task.work(&mut self.operator, pace, Operator::maintain).await.flatten()?;
        Ok(true)
    }

    /// How long an idle task may wait before it checks for deferred work.
    pub(super) fn maintenance_delay(&self) -> Option<Duration> {
        (self.task.is_graph() && self.operator.memory_bytes() > IDLE_MEMORY_BYTES_MAX).then_some(MAINTENANCE_INTERVAL)
    }
}
