//! Applies log entries to the stage that reads a partition of the source, or of a join's table.

use std::sync::Arc;

use bytes::Bytes;
use leat_formats::schema::VisibleSchemas;
use leat_formats::{Warning, read_records};
use leat_operators::RestoreError;
use leat_operators::stage::{Barrier, Emission, SourceCounts, TickDemand};
use leat_pipeline::operator::{Control, OperatorError, Role, SpillStore, StageRunner, StateWriter, Step};
use leat_plan::{Plan, PlanError, Stage};
use leat_values::overflow;

use crate::SourceStage;

#[derive(Debug)]
pub(super) struct SourceRunner {
    role: Role,
    stage: SourceStage,
    queued: Option<Input>,
    /// The offset of the record that waits for its schema.
    awaiting_offset: Option<i64>,
}

#[derive(Debug)]
enum Input {
    Batch { batch: Bytes, first_offset: i64 },
    Barrier(Barrier),
    Tick { elapsed_ms: i64, wall_ms: i64 },
    Start,
    Advance(i64),
}

impl SourceRunner {
    pub(super) fn new(role: &Role, plan: Arc<Plan>, wall_ms: i64) -> Result<SourceRunner, PlanError> {
        let (pipeline, partition, targets) = (&role.pipeline, role.partition, role.pipeline.output_partitions);
        let stage = match role.stage {
            Stage::Table => SourceStage::for_table(plan, partition, pipeline.table_partitions, targets, wall_ms)?,
            _ => SourceStage::with_schemas(plan, partition, targets, wall_ms, pipeline.flush_rows, &pipeline.schemas)?,
        };
        let stage = stage.with_entry_bytes_max(pipeline.linear_entry_bytes_max);
        Ok(SourceRunner { role: role.clone(), stage, queued: None, awaiting_offset: None })
    }

    /// Queues the rest of the batch again if a record has to wait for its schema.
    fn apply_batch(
        &mut self,
        batch: &Bytes,
        first_offset: i64,
        last_savepoint: &mut u64,
        out: &mut Vec<Emission>,
    ) -> Result<(), OperatorError> {
        // An upstream join sends its barriers as records.
        let has_inline_barriers = self.role.pipeline.plan.source().upstream_watermark;
        let decoded = read_records(batch)?;
        for record in decoded.refs() {
            let record = record?;
            if record.offset < first_offset {
                continue;
            }
            if self.stage.awaits_schemas(&record) {
                self.awaiting_offset = Some(record.offset);
                return self.push_batch(batch, record.offset);
            }
            if has_inline_barriers && let Some(barrier) = Barrier::parse(record.value) {
                self.on_barrier(barrier, last_savepoint, out);
                continue;
            }
            self.stage.decoder.warnings().next_record();
            if !self.stage.decoder.skips_record(&record) {
                let watched = overflow::watch(|| self.stage.record(&record, out));
                self.stage.decoder.warnings().count_overflows(watched)?;
            }
        }
        Ok(())
    }

    /// If a barrier was written twice, the first one counts.
    fn on_barrier(&self, barrier: Barrier, last_savepoint: &mut u64, out: &mut Vec<Emission>) {
        if barrier.savepoint > *last_savepoint {
            *last_savepoint = barrier.savepoint;
            self.stage.emit_barrier(barrier, out);
        }
    }
}

impl StageRunner for SourceRunner {
    fn push_batch(&mut self, batch: &Bytes, first_offset: i64) -> Result<(), OperatorError> {
        self.queued = Some(Input::Batch { batch: batch.clone(), first_offset });
        Ok(())
    }

    fn push_control(&mut self, control: &Control) {
        let pipeline = &self.role.pipeline;
        self.queued = match control {
            Control::Barrier(entry) if entry.pipeline == pipeline.number => Some(Input::Barrier(entry.barrier)),
            Control::Tick(tick) => Some(Input::Tick { elapsed_ms: tick.elapsed_ms, wall_ms: tick.wall_ms }),
            Control::Start(start) if start.pipeline == pipeline.number => Some(Input::Start),
            Control::Advance(advance) if pipeline.is_target_of(advance, self.role.stage) => {
                Some(Input::Advance(advance.watermark))
            }
            _ => None,
        };
    }

    fn push_advance(&mut self, watermark: i64) {
        self.queued = Some(Input::Advance(watermark));
    }

    fn run(&mut self, last_savepoint: &mut u64, out: &mut Vec<Emission>) -> Result<Step, OperatorError> {
        let previous = *last_savepoint;
        match self.queued.take_if(|_| self.awaiting_offset.is_none()) {
            Some(Input::Batch { batch, first_offset }) => {
                self.apply_batch(&batch, first_offset, last_savepoint, out)?
            }
            Some(Input::Barrier(barrier)) => self.on_barrier(barrier, last_savepoint, out),
            Some(Input::Tick { elapsed_ms, wall_ms }) => self.stage.tick(elapsed_ms, wall_ms, out)?,
            Some(Input::Start) => self.stage.on_start(out),
            Some(Input::Advance(watermark)) => self.stage.advance_watermark(watermark, out)?,
            None => {}
        }
        Ok(Step { is_done: self.is_idle(), savepoint: (*last_savepoint > previous).then_some(*last_savepoint) })
    }

    fn is_idle(&self) -> bool {
        self.queued.is_none()
    }

    fn awaiting_offset(&self) -> Option<i64> {
        self.awaiting_offset
    }

    fn visible_schemas(&self) -> VisibleSchemas {
        self.stage.visible_schemas()
    }

    fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        self.stage.set_visible_schemas(visible);
        self.awaiting_offset = None;
    }

    fn watermark(&self) -> i64 {
        self.stage.watermark()
    }

    fn tick_demand(&self) -> TickDemand {
        self.stage.tick_demand()
    }

    fn wall_ms(&self) -> Option<i64> {
        Some(self.stage.wall_ms())
    }

    fn save(&mut self, mut header: Vec<u8>) -> Result<StateWriter, OperatorError> {
        self.stage.save(&mut header)?;
        Ok(StateWriter::whole(header))
    }

    fn restore(&mut self, state: &[u8], _warning_flags: u8) -> Result<(), RestoreError> {
        Ok(self.stage.restore(state)?)
    }

    fn save_savepoint(&mut self, header: Vec<u8>) -> Result<Option<StateWriter>, OperatorError> {
        self.save(header).map(Some)
    }

    fn memory_bytes(&self) -> u64 {
        self.stage.bytes() as u64
    }

    fn spilled_bytes(&self) -> u64 {
        self.stage.spilled_bytes() as u64
    }

    fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.stage.set_spill_store(store);
    }

    fn spill(&mut self, bytes_max: usize) {
        self.stage.spill(bytes_max);
    }

    fn source_counts(&self) -> SourceCounts {
        self.stage.counts()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.stage.decoder.warnings().counts()
    }
}
