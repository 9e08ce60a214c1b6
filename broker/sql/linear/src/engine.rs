//! Implements the interface through which operators run linear stages.

use std::sync::Arc;

use leat_formats::Warnings;
use leat_formats::schema::VisibleSchemas;
use leat_pipeline::linear::{LinearEngine, LinearMerge, LinearSource, LinearStage};
use leat_pipeline::operator::{Role, StageState};
use leat_plan::{Plan, PlanError, Stage};
use leat_protocol::records::RecordRef;
use leat_rows::codec::CorruptState;
use leat_values::overflow;

use crate::{
    Barrier, Emission, MergeCounts, MergeStage, SourceCounts, SourceStage, SpillStore, StageError, TickDemand,
};

/// The linear engine.
#[derive(Debug)]
pub struct Engine;

impl LinearEngine for Engine {
    fn new_stage(&self, role: &Role, plan: Arc<Plan>, wall_ms: i64) -> Result<StageState, PlanError> {
        let (pipeline, partition) = (&role.pipeline, role.partition);
        let bytes_max = pipeline.linear_entry_bytes_max;
        Ok(match role.stage {
            Stage::Source => {
                let stage = SourceStage::with_schemas(
                    plan,
                    partition,
                    pipeline.output_partitions,
                    wall_ms,
                    pipeline.flush_rows,
                    &pipeline.schemas,
                )?;
                StageState::Source(Box::new(stage.with_entry_bytes_max(bytes_max)))
            }
            Stage::Merge => {
                let stage = MergeStage::with_schemas(plan, partition, pipeline.source_partitions, &pipeline.schemas)?;
                StageState::Merge(Box::new(
                    stage.with_entry_bytes_max(bytes_max).with_output_partitions(pipeline.output_partitions),
                ))
            }
            Stage::Table => {
                let (table_partitions, output_partitions) = (pipeline.table_partitions, pipeline.output_partitions);
                let stage = SourceStage::for_table(plan, partition, table_partitions, output_partitions, wall_ms)?;
                StageState::Source(Box::new(stage.with_entry_bytes_max(bytes_max)))
            }
            Stage::Scan(_) => return Err(PlanError::Invalid("only a graph has further scans")),
        })
    }
}

impl LinearStage for SourceStage {
    fn watermark(&self) -> i64 {
        SourceStage::watermark(self)
    }

    fn bytes(&self) -> usize {
        SourceStage::bytes(self)
    }

    fn spilled_bytes(&self) -> usize {
        SourceStage::spilled_bytes(self)
    }

    fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        SourceStage::set_spill_store(self, store)
    }

    fn spill(&mut self, bytes_max: usize) {
        SourceStage::spill(self, bytes_max)
    }

    fn emit_barrier(&self, barrier: Barrier, out: &mut Vec<Emission>) {
        SourceStage::emit_barrier(self, barrier, out)
    }

    fn save(&mut self, out: &mut Vec<u8>) -> Result<(), StageError> {
        SourceStage::save(self, out)
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), CorruptState> {
        SourceStage::restore(self, bytes)
    }
}

impl LinearSource for SourceStage {
    fn record(&mut self, record: &RecordRef<'_>, out: &mut Vec<Emission>) -> Result<(), StageError> {
        self.warnings().next_record();
        if self.decoder.skips_record(record) {
            return Ok(());
        }
        let watched = overflow::watch(|| SourceStage::record(self, record, out));
        self.warnings().count_overflows(watched)
    }

    fn warnings(&self) -> &Warnings {
        self.decoder.warnings()
    }

    fn tick(&mut self, elapsed_ms: i64, wall_ms: i64, out: &mut Vec<Emission>) -> Result<(), StageError> {
        SourceStage::tick(self, elapsed_ms, wall_ms, out)
    }

    fn advance_watermark(&mut self, watermark: i64, out: &mut Vec<Emission>) -> Result<(), StageError> {
        SourceStage::advance_watermark(self, watermark, out)
    }

    fn on_start(&mut self, out: &mut Vec<Emission>) {
        SourceStage::on_start(self, out)
    }

    fn tick_demand(&self) -> TickDemand {
        SourceStage::tick_demand(self)
    }

    fn wall_ms(&self) -> i64 {
        SourceStage::wall_ms(self)
    }

    fn counts(&self) -> SourceCounts {
        SourceStage::counts(self)
    }

    fn awaits_schemas(&self, record: &RecordRef<'_>) -> bool {
        SourceStage::awaits_schemas(self, record)
    }

    fn visible_schemas(&self) -> VisibleSchemas {
        SourceStage::visible_schemas(self)
    }

    fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        SourceStage::set_visible_schemas(self, visible)
    }
}

impl LinearStage for MergeStage {
    fn watermark(&self) -> i64 {
        MergeStage::watermark(self)
    }

    fn bytes(&self) -> usize {
        MergeStage::bytes(self)
    }

    fn spilled_bytes(&self) -> usize {
        MergeStage::spilled_bytes(self)
    }

    fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        MergeStage::set_spill_store(self, store)
    }

    fn spill(&mut self, bytes_max: usize) {
        MergeStage::spill(self, bytes_max)
    }

    fn emit_barrier(&self, barrier: Barrier, out: &mut Vec<Emission>) {
        MergeStage::emit_barrier(self, barrier, out)
    }

    fn save(&mut self, out: &mut Vec<u8>) -> Result<(), StageError> {
        MergeStage::save(self, out)
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), CorruptState> {
        MergeStage::restore(self, bytes)
    }
}

impl LinearMerge for MergeStage {
    fn record(&mut self, key: Option<&[u8]>, value: Option<&[u8]>, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let watched = overflow::watch(|| MergeStage::record(self, key, value, out));
        self.warnings().count_overflows(watched)
    }

    fn warnings(&self) -> &Warnings {
        &self.warnings
    }

    fn sender_count(&self) -> usize {
        MergeStage::sender_count(self)
    }

    fn add_senders(&mut self, count: usize) {
        MergeStage::add_senders(self, count);
    }

    fn end_of_entry(&mut self, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let watched = overflow::watch(|| MergeStage::end_of_entry(self, out));
        self.warnings().count_overflows(watched)
    }

    fn finish_replay(&mut self) -> Result<(), StageError> {
        MergeStage::finish_replay(self)
    }

    fn omit_payloads_before(&mut self, index: usize) {
        MergeStage::omit_payloads_before(self, index)
    }

    fn counts(&self) -> MergeCounts {
        MergeStage::counts(self)
    }

    fn rejected(&self) -> u64 {
        MergeStage::rejected(self)
    }

    fn open_windows(&self) -> usize {
        MergeStage::open_windows(self)
    }
}
