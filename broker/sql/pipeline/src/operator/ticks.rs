//! Decides when a leader must commit a tick. Time advances only through log entries.

use leat_operators::stage::TickDemand;
use leat_plan::Stage;
use leat_plan::graph::CLOCK_INTERVAL_MS;

use super::{Operator, Pipeline, Role};

/// How far apart the cuts of a busy pipeline are, unless `leat.pipeline.flush.ms` is lower.
const CUT_INTERVAL_MS: i64 = 100;

/// The times, in milliseconds, from which a leader decides whether a tick is due.
#[derive(Debug, Clone, Copy)]
pub struct LeaderClocks {
    /// Time since the partition's last entry.
    pub inactive_ms: i64,
    /// Time until pending changes must be flushed.
    pub until_flush_ms: i64,
    /// The current Unix time, and the latest wall-clock time that this leader committed.
    pub wall_ms: i64,
    pub committed_wall_ms: i64,
}

/// How old the wall clock in the log may be while rows arrive.
fn wall_clock_interval_ms(max_future_ms: i64) -> i64 {
    (max_future_ms / 4).clamp(100, 60_000)
}

impl Pipeline {
    fn max_future_ms(&self, stage: Stage) -> Option<i64> {
        let is_untimed_table = match self.scan(stage) {
            Some((graph, scan)) => graph.feeds_table(scan) && !graph.needs_watermark(scan),
            None => stage == Stage::Table,
        };
        self.source(stage).filter(|_| !is_untimed_table)?.max_future_ms
    }

    /// How recent a tick must be before each batch that a stage reads; `None` if it needs none.
    pub fn tick_interval_ms(&self, stage: Stage) -> Option<u64> {
        if stage == Stage::Merge {
            return self.plan.graph().filter(|graph| graph.reads_clock()).map(|_| CLOCK_INTERVAL_MS.unsigned_abs());
        }
        self.max_future_ms(stage).map(|ms| wall_clock_interval_ms(ms).unsigned_abs())
    }
}

impl Role {
    /// How far a row may be ahead of the committed wall clock; `None` if the stage does not check.
    pub(super) fn max_future_ms(&self) -> Option<i64> {
        self.pipeline.max_future_ms(self.stage)
    }
}

impl Operator {
    /// Whether changes are waiting to be flushed.
    pub fn has_pending_flush(&self) -> bool {
        self.stage.tick_demand() == TickDemand::Flush
    }

    /// While the watermark stays below this, a flush cannot cause a result. `None` if any flush can.
    pub fn next_trigger(&self) -> Option<i64> {
        self.stage.next_trigger().filter(|_| !self.is_paused())
    }

    /// Milliseconds until a tick is due; `None` if none is needed.
    pub fn ms_until_tick(&self, clocks: &LeaderClocks) -> Option<i64> {
        let stage_due_ms = match self.stage.tick_demand() {
            TickDemand::None => None,
            TickDemand::AfterInactivity(ms) => Some(ms.saturating_sub(clocks.inactive_ms)),
            // The first cut after a pause ends at once. The wall clock can go back, so it only shortens the wait.
            TickDemand::Flush if self.role.is_sequencer() => {
                let since_tick_ms = clocks.wall_ms.saturating_sub(clocks.committed_wall_ms);
                Some(CUT_INTERVAL_MS.saturating_sub(since_tick_ms.saturating_abs()).min(clocks.until_flush_ms))
            }
            TickDemand::Flush => Some(clocks.until_flush_ms),
        };
        [stage_due_ms, self.ms_until_clock_deadline(clocks), self.ms_until_wall_clock_tick(clocks)]
            .into_iter()
            .flatten()
            .min()
    }

    /// The value of `NOW()` in the stage's temporal filters; `None` without one.
    pub fn clock_ms(&self) -> Option<i64> {
        self.stage.clock_ms()
    }

    /// Milliseconds until a temporal filter adds or retracts a row.
    fn ms_until_clock_deadline(&self, clocks: &LeaderClocks) -> Option<i64> {
        // Timers do not follow adjustments of the wall clock, so it is read again this often.
        const WAIT_MS_MAX: i64 = 10_000;
        let deadline = self.stage.clock_deadline()?.max(clocks.committed_wall_ms.saturating_add(CLOCK_INTERVAL_MS));
        Some(deadline.saturating_sub(clocks.wall_ms).min(WAIT_MS_MAX))
    }

    /// Milliseconds until a periodic tick is due. These measure a long idle period even after its
    /// windows have closed, which the [delay of an upload](leat_operators::time) is derived from.
    pub fn ms_until_wall_clock_tick(&self, clocks: &LeaderClocks) -> Option<i64> {
        let max_future_ms = self.max_future_ms?;
        let applied_wall_ms = self.stage.wall_ms()?;
        let interval_ms =
            if self.has_rows_since_tick { wall_clock_interval_ms(max_future_ms) } else { (max_future_ms / 2).max(100) };
        let lag_ms = clocks.wall_ms.saturating_sub(applied_wall_ms.max(clocks.committed_wall_ms));
        Some(interval_ms.saturating_sub(lag_ms))
    }
}
