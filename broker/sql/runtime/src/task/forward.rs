//! Passes watermarks from one pipeline to the next. Results may be rare, or come from many source
//! partitions in any order, so their times say little about the watermark.
//!
//! If one watermark holds for all partitions of a pipeline's output, each reader commits it to its
//! own partition. In semantics versions 1 and 2, each merge stage sends its own to its partition.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_operators::stage::Target;
use leat_pipeline::operator::{Advance, Control};
use leat_storage::GroupId;

use super::ticks::IDLE_CHECK_INTERVAL;
use super::{ActiveTask, TaskExit};
use crate::delivery;
use crate::output_channel::OutputChannel;

/// How soon to check again whether the results have been acknowledged.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A writer that is behind counts as such until the next check, so that a tick between two checks has no idle time.
const BEHIND_LEASE: Duration = Duration::from_secs(2);

/// A task records the watermark in the output after emitting this much for each output partition.
const RECORDING_INTERVAL_BYTES: usize = 1 << 20;

impl ActiveTask<'_> {
    /// Commits the pipeline's own watermark to its output now and then. A reader that starts later, or
    /// is paused now, can then close windows while it catches up.
    pub(super) fn record_output_watermark(&mut self) {
        let (server, pipeline) = (&self.task.server, &self.task.role.pipeline);
        let (emitted_bytes, (recorded, recorded_at_bytes)) = (self.deliveries.emitted_bytes, self.deliveries.recorded);
        let partitions = 0..pipeline.output_partitions;
        if emitted_bytes - recorded_at_bytes < RECORDING_INTERVAL_BYTES * partitions.len()
            || self.deliveries.delivered.output_watermark <= Some(recorded)
        {
            return;
        }
        let reports = server.peers.source_watermarks.progress(pipeline.number);
        let watermark = self.task.routes.borrow().sole_writer(pipeline.number).and_then(|it| it.watermark(&reports));
        let Some(watermark) = watermark.filter(|watermark| *watermark > recorded) else { return };
        self.deliveries.recorded = (watermark, emitted_bytes);
        let (server, topic_id) = (server.clone(), pipeline.topics.output);
        let advance = Control::Advance(Advance { pipeline: pipeline.writer_number(), watermark });
        tokio::task::spawn_local(async move {
            // A partition that misses one gets the next.
            join_all(
                partitions.map(|partition| delivery::punctuate(&server, GroupId { topic_id, partition }, &advance)),
            )
            .await;
        });
    }

    /// Commits the watermark of the pipelines that write this partition. They report it only after
    /// the partition has acknowledged their earlier results, so the entry follows all of those.
    pub(super) async fn follow_writers(&mut self) -> Result<(), TaskExit> {
        if self.writers_check_delay().is_none_or(|delay| !delay.is_zero()) {
            return Ok(());
        }
        self.writers_checked_at = Some(Instant::now());
        let (task, pipeline) = (self.task, self.task.role.pipeline.number);
        let (routes, stage) = (task.routes.borrow(), task.role.stage);
        let (mut watermarks, mut is_upstream_behind) = (Vec::new(), false);
        for writer in routes.upstream(pipeline, stage) {
            let reports = task.server.peers.source_watermarks.progress(writer.pipeline);
            is_upstream_behind |= writer.is_behind(&reports);
            if routes.writers(pipeline, stage).contains(writer) {
                watermarks.push(writer.watermark(&reports));
            }
        }
        drop(routes);
        // While more rows are on their way, time does not count toward the idle timeout.
        let now = Instant::now();
        self.last_data_at = if is_upstream_behind { now } else { self.last_data_at };
        // Ticks are for all readers of the partition, of which some do not wait.
        match (task.role.pipeline.awaits_upstream(stage), is_upstream_behind) {
            (true, true) => task.awaited_until.set(now + BEHIND_LEASE),
            (true, false) => task.awaited_until.update(|until| until.min(now)),
            (false, true) => task.last_entry_at.set(now),
            (false, false) => {}
        }
        let reached = self.writers_watermark.max(self.operator.watermark());
        let Some(watermark) = watermarks.into_iter().min().flatten().filter(|it| *it > reached) else { return Ok(()) };
        // A partition whose writers make progress is not idle, even if it gets no rows.
        (self.writers_watermark, self.last_data_at) = (watermark, Instant::now());
        task.commit(&Control::Advance(Advance { pipeline, watermark })).await
    }

    /// How long until the writers of this partition are checked; `None` if it follows none.
    pub(super) fn writers_check_delay(&self) -> Option<Duration> {
        let id = self.task.id();
        let has_writers = !self.task.routes.borrow().upstream(id.pipeline, id.stage).is_empty();
        let since_check = || self.writers_checked_at.map_or(Duration::MAX, |at| at.elapsed());
        has_writers.then(|| IDLE_CHECK_INTERVAL.saturating_sub(since_check()))
    }

    /// The next pipeline to which this merge stage must send a watermark, with that watermark.
    fn pending_advance(&self) -> Option<Advance> {
        let pipeline = &self.task.role.pipeline;
        let watermark = self.operator.output_watermark().filter(|_| !pipeline.forwards_to_all_partitions())?;
        let is_pending = |reader: &&u64| self.forwarded_watermarks.get(*reader).is_none_or(|&sent| sent < watermark);
        let routes = self.task.routes.borrow();
        routes.readers(pipeline.topics.output).iter().find(is_pending).map(|&pipeline| Advance { pipeline, watermark })
    }

    /// How long until the next attempt to forward a watermark; `None` if no pipeline needs one.
    pub(super) fn next_forward_delay(&self) -> Option<Duration> {
        self.pending_advance()?;
        Some(if self.channels.values().all(OutputChannel::is_empty) { IDLE_CHECK_INTERVAL } else { ACK_POLL_INTERVAL })
    }

    /// Sends the watermarks once all results are acknowledged, so that each watermark follows its
    /// results in the log.
    pub(super) async fn forward_watermarks(&mut self) {
        while let Some(advance) = self.pending_advance()
            && self.channels.values().all(OutputChannel::is_empty)
        {
            let output = Target::Output(self.task.role.partition);
            let Some(group) = self.task.role.destination(output).map(GroupId::from) else { return };
            match delivery::punctuate(&self.task.server, group, &Control::Advance(advance)).await {
                Ok(_) => drop(self.forwarded_watermarks.insert(advance.pipeline, advance.watermark)),
                // The partition may have no leader now. The next check tries again.
                Err(reason) => return tracing::debug!(?group, %reason, "could not send a watermark; trying again"),
            }
        }
    }
}
