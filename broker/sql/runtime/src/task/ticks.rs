//! What a leader does while its partition is idle. Above all it commits ticks, which record the
//! passage of wall-clock time.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::vec::IntoIter;

use leat_pipeline::operator::{Control, LeaderClocks, Tick};
use tokio::sync::Notify;

use super::stall::STALL_POLL_INTERVAL;
use super::{ActiveTask, Pace, TaskExit};
use crate::log;
use leat_node::clock::pipeline_ms;

/// How often an idle partition checks the watermarks of the others.
pub(super) const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

fn duration_to_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl ActiveTask<'_> {
    pub(super) fn track_unflushed(&mut self) {
        self.unflushed_since =
            self.operator.has_pending_flush().then(|| self.unflushed_since.unwrap_or_else(Instant::now));
    }

    pub(super) fn clocks(&self) -> LeaderClocks {
        let unflushed_ms = self.unflushed_since.map_or(0, |at| duration_to_ms(at.elapsed()));
        let flush_ms = i64::try_from(self.task.server.config().leat_pipeline_flush_ms).unwrap_or(i64::MAX);
        LeaderClocks {
            inactive_ms: duration_to_ms(self.task.last_entry_at.get().elapsed()),
            until_flush_ms: flush_ms.saturating_sub(unflushed_ms),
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
            () = tokio::time::sleep(wait) => {}
        }
        if self.tick_delay() == Some(Duration::ZERO) {
            return self.tick().await;
        }
        self.forward_watermarks().await;
        self.advance_if_idle().await
    }

    pub(super) async fn tick(&mut self) -> Result<(), TaskExit> {
        let now = Instant::now();
        let elapsed_ms = duration_to_ms(now.saturating_duration_since(self.task.last_entry_at.replace(now)));
        self.committed_wall_ms = pipeline_ms();
        self.task.commit(&Control::Tick(Tick { elapsed_ms, wall_ms: self.committed_wall_ms })).await
    }
}
