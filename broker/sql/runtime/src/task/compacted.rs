//! Reads the records that a compacted topic already has when a pipeline starts on it. They are read
//! by offset, because compaction has removed their Raft entries or may do so at any time.

use bytes::Bytes;
use leat_operators::stage::Emission;
use leat_pipeline::operator::{Advance, CompactedInput, Control, Operator};
use leat_plan::Stage;
use leat_rows::MIN_TIMESTAMP;

use super::ticks::IDLE_CHECK_INTERVAL;
use super::{ActiveTask, Pace, TaskExit};
use crate::log;
use crate::scheduler::Slice;

/// The maximum bytes of emissions deferred until the next snapshot, with ample memory.
const DEFERRED_BYTES_MAX: u64 = 4 << 20;

impl ActiveTask<'_> {
    /// Applies the records before the next entry, reading them by offset. Each replica compacts
    /// independently, so another leader may see more or fewer of them. Therefore none of their
    /// results is sent before it is in a snapshot.
    pub(super) async fn apply_compacted(&mut self, leader_epoch: i32) -> Result<(), TaskExit> {
        let Some(reader) =
            self.task.partition.reader().filter(|reader| self.operator.next_index() < reader.next_index())
        else {
            return Ok(());
        };
        let end_offset = self.task.offset_of_entry(&reader, self.operator.next_index()).await?;
        self.provide_compacted_schemas(end_offset, leader_epoch).await?;
        let mut missed_watermark = self.find_missed_watermark().await?;
        // Without such records, standbys do not wait for a snapshot, so they need an entry.
        if let Some(watermark) = missed_watermark.take_if(|_| self.operator.next_offset() >= end_offset) {
            self.task.commit(&Control::Advance(Advance { pipeline: self.task.id().pipeline, watermark })).await?;
        }
        let (mut deferred, mut deferred_bytes) = (Vec::new(), 0);
        let mut deferred_memory = self.task.worker.account.reservation();
        let bytes_max = self.task.server.config().memory_budget(DEFERRED_BYTES_MAX);
        while self.operator.next_offset() < end_offset {
            if self.has_lost_leadership(leader_epoch) {
                return Err(TaskExit::LeadershipLost);
            }
            self.wait_while_stalled(leader_epoch).await?;
            let stable_offset = self.task.partition.first_unstable_offset().min(end_offset);
            if self.operator.next_offset() >= stable_offset {
                self.report_status();
                tokio::time::sleep(IDLE_CHECK_INTERVAL).await;
                continue;
            }
            let memory = self.task.reserve(DEFERRED_BYTES_MAX / 2).await?;
            let (partition, reader, offset) =
                (self.task.partition.clone(), reader.clone(), self.operator.next_offset());
            let read = self
                .task
                .read_log(Pace::CaughtUp, move || {
                    log::committed_batches(&partition, &reader, offset, stable_offset, bytes_max as u32 / 4)
                })
                .await?;
            let (batches, next_offset) = read.unwrap_or_else(|| (Vec::new(), stable_offset));
            log::check_retained(&self.task.partition, offset).map_err(TaskExit::stopped)?;
            self.account.budget.record_applied(batches.iter().map(Bytes::len).sum());
            self.pace = if next_offset < end_offset { Pace::Behind } else { Pace::CaughtUp };
            // Any watermark flushes a graph.
            let flush = (stable_offset..end_offset).contains(&next_offset).then_some(MIN_TIMESTAMP);
            let watermark = missed_watermark.take_if(|_| next_offset >= end_offset).or(flush);
            let out = self.apply_in_slices(CompactedInput::new(batches, next_offset, watermark)).await?;
            self.deliveries.has_deferred = true;
            deferred_bytes += out.iter().map(leat_operators::stage::emission_bytes).sum::<usize>();
            deferred.extend(out);
            drop(memory);
            deferred_memory.set(deferred_bytes as u64);
            if next_offset >= stable_offset || deferred_bytes as u64 >= bytes_max {
                self.save_snapshot(std::mem::take(&mut deferred)).await?;
                (deferred_bytes, self.deliveries.has_deferred) = (0, false);
            }
        }
        self.track_unflushed();
        Ok(())
    }

    async fn apply_in_slices(&mut self, mut input: CompactedInput) -> Result<Vec<Emission>, TaskExit> {
        let mut is_applied = false;
        while !is_applied {
            let work = move |operator: &mut Operator| {
                let slice = Slice::start();
                loop {
                    match operator.apply_compacted(&mut input) {
                        Ok(false) if !slice.is_over() => {}
                        result => return result.map(|is_applied| (is_applied, input)),
                    }
                }
            };
            (is_applied, input) = self.task.work(&mut self.operator, self.pace, work).await.flatten()?;
        }
        Ok(input.deferred)
    }

    /// The watermark that the log had reached before the pipeline started, if the stage is still
    /// below it.
    async fn find_missed_watermark(&self) -> Result<Option<i64>, TaskExit> {
        let stage = self.task.role.stage;
        if stage == Stage::Merge {
            return Ok(None);
        }
        let (partition, pipeline) = (self.task.partition.clone(), self.task.role.pipeline.clone());
        let (next_index, stage_watermark) = (self.operator.next_index(), self.operator.watermark());
        let log_watermark = self
            .task
            .read_log(Pace::Recovering, move || log::watermark_before_start(&partition, (&pipeline, stage), next_index))
            .await?;
        Ok(log_watermark.filter(|&candidate| candidate > stage_watermark))
    }
}
