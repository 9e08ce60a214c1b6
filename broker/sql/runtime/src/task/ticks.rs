//! What a leader does while its partition is idle. Above all it commits ticks, which record the
//! passage of wall-clock time.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use leat_pipeline::operator::{Control, LeaderClocks, Tick};
use leat_plan::Stage;
use leat_plan::graph::{BROADCAST_TARGETS_MAX, NodeKind};
use tokio::sync::Notify;

use super::stall::STALL_POLL_INTERVAL;
use super::{ActiveTask, Pace, TaskExit};
use crate::log;
use leat_node::clock::pipeline_ms;

/// How often an idle partition checks the watermarks of the others.
pub(super) const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The source stage of a window with `EMIT FINAL` reads new records at most this often. It only buffers them, and waking
/// up costs more than the few rows of a small batch.
const BUFFERED_READ_INTERVAL: Duration = Duration::from_millis(20);

/// A flush writes to every target. One that cannot cause a result waits this long for each of them, so that
/// the writes of a pipeline grow with its partitions, and not with their square.
const DEFERRAL_PER_TARGET: Duration = Duration::from_secs(1);

/// The same for a flush that only passes the watermark on to the output, where a window may wait for it.
const FORWARDING_DELAY_PER_TARGET: Duration = Duration::from_millis(25);

fn duration_to_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl ActiveTask<'_> {
    pub(super) fn track_unflushed(&mut self) {
        self.unflushed_since =
            self.operator.has_pending_flush().then(|| self.unflushed_since.unwrap_or_else(Instant::now));
    }

    /// The number of partitions that a flush causes writes to, if those are many.
    fn many_targets(&self) -> Option<u32> {
        let pipeline = &self.task.role.pipeline;
        // A sequencer passes progress on to all of them.
        let targets = if pipeline.plan.has_cuts() { pipeline.output_partitions } else { self.channels.len() as i32 };
        (targets > BROADCAST_TARGETS_MAX).then_some(targets.unsigned_abs())
    }

    /// Whether no result waits for the stage's rows and this watermark, so that it may keep them to itself.
    pub(super) fn is_deferred(&self, watermark: i64) -> bool {
        self.many_targets().is_some()
            && self.operator.next_trigger().is_some_and(|trigger| watermark < trigger)
            && self.task.routes.borrow().readers(self.task.role.pipeline.topics.output).is_empty()
    }

    /// For how long the stage keeps them; `None` if it flushes as configured.
    pub(super) fn deferral(&self, watermark: i64) -> Option<Duration> {
        let per_target = match self.operator.next_trigger()? {
            i64::MAX => FORWARDING_DELAY_PER_TARGET,
            _ if self.is_deferred(watermark) => DEFERRAL_PER_TARGET,
            _ => return None,
        };
        Some(per_target.saturating_mul(self.many_targets()?))
    }

    pub(super) fn clocks(&self) -> LeaderClocks {
        let unflushed_ms = self.unflushed_since.map_or(0, |at| duration_to_ms(at.elapsed()));
        let flush_ms = i64::try_from(self.task.server.config().leat_pipeline_flush_ms).unwrap_or(i64::MAX);
        let (task, role) = (self.task, &self.task.role);
        let awaited_until = role.pipeline.awaits_upstream(role.stage).then(|| task.awaited_until.get());
        let inactive_since = awaited_until.into_iter().fold(task.last_entry_at.get(), Instant::max);
        let inactive_ms = duration_to_ms(inactive_since.elapsed());
        // The idle timeout takes effect only through a tick.
        let deferred_ms = self.deferral(self.operator.watermark()).map_or(i64::MIN, |deferral| {
            let idle_ms = role.pipeline.source(role.stage).and_then(|it| it.idle_timeout_ms).unwrap_or(i64::MAX);
            (duration_to_ms(deferral) - unflushed_ms).min(idle_ms - inactive_ms)
        });
        LeaderClocks {
            inactive_ms,
            until_flush_ms: flush_ms.saturating_sub(unflushed_ms).max(deferred_ms),
            wall_ms: pipeline_ms(),
            committed_wall_ms: self.committed_wall_ms,
        }
    }

    fn is_behind_open_transaction(&self) -> bool {
        let partition = &self.task.partition;
        partition.applied() >= self.operator.next_index() && partition.first_unstable_offset() < i64::MAX
    }

    /// Emits the results of the rows before an open transaction that has no tick in front of it.
    pub(super) async fn flush_before_open_transaction(&mut self, leader_epoch: i32) -> Result<(), TaskExit> {
        let index = self.operator.next_index();
        if self.operator.has_pending_flush()
            && self.is_behind_open_transaction()
            && log::next_rollback(&self.task.partition, index) != Some(index)
            && let Some(reader) = self.task.partition.reader()
        {
            let header = self.task.read_log(Pace::CaughtUp, move || log::entry_header(&reader, index)).await?;
            if !header.is_entry() {
                self.operator.start_flush_before(&header);
                self.apply_all(IntoIter::default(), leader_epoch).await?;
            }
        }
        Ok(())
    }

    fn tick_delay(&self) -> Option<Duration> {
        let ms = self.operator.ms_until_tick(&self.clocks())?;
        Some(Duration::from_millis(ms.max(0).unsigned_abs()).max(self.idle_tick_delay()))
    }

    /// Waits for more entries, and commits any tick or advance that becomes due in the meantime.
    pub(super) async fn wait_for_entries(&mut self, changed: &Arc<Notify>) -> Result<(), TaskExit> {
        if self.is_behind_open_transaction() {
            // A tick committed now would be stuck behind it.
            let _ = tokio::time::timeout(IDLE_CHECK_INTERVAL, changed.notified()).await;
            return Ok(());
        }
        let mut routes = self.task.routes.clone();
        routes.mark_unchanged();
        let next_read_at = self.last_data_at + BUFFERED_READ_INTERVAL;
        if Instant::now() < next_read_at && self.only_buffers_rows() {
            tokio::time::sleep_until(next_read_at.into()).await;
        }
        let delays = [
            self.tick_delay(),
            self.idle_advance_delay(),
            self.next_forward_delay(),
            self.writers_check_delay(),
            self.alignment_delay(),
            self.maintenance_delay(),
            self.exports.check_delay(),
            self.stall_reason.as_ref().map(|_| STALL_POLL_INTERVAL),
        ];
        let wait = delays.into_iter().flatten().min().unwrap_or(Duration::from_secs(60));
        tokio::select! {
            () = self.task.partition.wait_for_applied_after(self.operator.next_index() - 1) => return Ok(()),
            () = changed.notified() => return Ok(()),
            Ok(()) = routes.changed() => return Ok(()),
            () = self.wait_for_delivery() => return Ok(()),
            // Frequent requests must not keep a tick from being committed.
            () = self.wait_for_boundary_request() => {}
            () = tokio::time::sleep(wait) => {}
        }
        if self.tick_delay() == Some(Duration::ZERO) {
            return self.tick().await;
        }
        self.forward_watermarks().await;
        self.advance_if_idle().await
    }

    fn only_buffers_rows(&self) -> bool {
        let role = &self.task.role;
        let Some(graph) = role.pipeline.plan.graph().filter(|_| role.stage == Stage::Source) else { return false };
        let mut nodes = graph.nodes.iter().filter(|node| node.stage == 0);
        nodes.any(|node| matches!(&node.kind, NodeKind::Aggregate(aggregate) if graph.limits.defers(aggregate)))
    }

    pub(super) async fn tick(&mut self) -> Result<(), TaskExit> {
        let now = Instant::now();
        let since = self.task.last_entry_at.replace(now);
        let [elapsed_ms, awaited_ms] = [now, self.task.awaited_until.get().min(now)]
            .map(|until| duration_to_ms(until.saturating_duration_since(since)));
        self.committed_wall_ms = pipeline_ms();
        self.task.commit(&Control::Tick(Tick { elapsed_ms, wall_ms: self.committed_wall_ms, awaited_ms })).await
    }
}
