//! Runs the stage of a graph for an operator.

use bytes::Bytes;
use leat_formats::Warning;
use leat_formats::schema::VisibleSchemas;
use leat_operators::stage::{Emission, MergeCounts, SourceCounts, StageError, TickDemand};
use leat_operators::{BoundaryDemand, CutBarriers, GraphStage, RestoreError, RunOutcome};
use leat_plan::Stage;
use leat_plan::graph::{NodeCounts, NodeId};
use leat_protocol::records::BatchHeader;
use leat_state::Store;

use super::log::is_padding;
use super::{Control, OperatorError, Role, StageRunner, StateWriter, Step, state};

#[derive(Debug)]
pub(super) struct GraphRunner {
    pub(super) role: Role,
    pub(super) stage: GraphStage,
}

impl StageRunner for GraphRunner {
    fn push_batch(&mut self, batch: &Bytes, first_offset: i64) -> Result<(), OperatorError> {
        let header = BatchHeader::parse(batch)?;
        if header.next_offset() > first_offset && !(self.role.stage == Stage::Merge && is_padding(batch, &header)) {
            self.stage.push_batch(batch, first_offset)?;
        }
        Ok(())
    }

    fn push_header(&mut self, header: &BatchHeader) -> bool {
        self.stage.push_header(header)
    }

    fn set_offset(&mut self, offset: i64) {
        self.stage.set_offset(offset);
    }

    fn push_skipped(&mut self, offset: i64) -> bool {
        self.stage.push_skipped(offset)
    }

    fn keeps_changes(&self) -> bool {
        self.stage.keeps_changes()
    }

    fn push_control(&mut self, control: &Control) {
        let (stage, pipeline, scan) = (&mut self.stage, &self.role.pipeline, self.role.stage.scan_index());
        // A savepoint can precede the start entry of the pipeline that it was taken of.
        let is_own = |number: u64| number == pipeline.number || pipeline.lineage.contains(&number);
        match control {
            Control::Tick(tick) if stage.awaits_upstream() => {
                stage.push_tick(tick.elapsed_ms.saturating_sub(tick.awaited_ms), tick.wall_ms);
            }
            Control::Tick(tick) => stage.push_tick(tick.elapsed_ms, tick.wall_ms),
            Control::Advance(advance) if advance.pipeline == pipeline.number => {
                stage.push_own_advance(advance.watermark)
            }
            Control::Advance(advance)
                if pipeline.is_target_of(advance, self.role.stage) || stage.writer() == Some(advance.pipeline) =>
            {
                stage.push_advance(advance.watermark)
            }
            Control::Start(start) if is_own(start.pipeline) && start.scan == scan => stage.push_start(),
            Control::Barrier(entry) if entry.pipeline == pipeline.number => {
                stage.push_barrier(entry.barrier.savepoint, entry.barrier.inputs);
            }
            Control::AlignmentAbort(abort) if abort.pipeline == pipeline.number => {
                stage.push_alignment_abort(abort.savepoint);
            }
            Control::Boundary { pipeline: number, boundary } if *number == pipeline.number => {
                stage.push_boundary(boundary);
            }
            Control::CutBarrier { barrier, readers, .. } if readers.contains(&pipeline.number) => {
                stage.push_cut_barrier(*barrier);
            }
            Control::CutBarrier { pipeline: number, barrier, savepoint: savepoint @ 1.., .. }
                if *number == pipeline.number =>
            {
                stage.push_barrier(*savepoint, barrier.partitions);
            }
            Control::ClockHold { pipeline: number, id } if *number == pipeline.number => stage.push_clock_hold(*id),
            Control::CutRelease { pipeline: number, id } if *number == pipeline.number => stage.push_cut_release(*id),
            Control::LossAccepted { pipeline: number } if *number == pipeline.number => stage.push_accepted_loss(),
            _ => {}
        }
    }

    fn push_advance(&mut self, watermark: i64) {
        self.stage.push_advance(watermark);
    }

    fn push_initial_watermark(&mut self, watermark: i64) {
        self.stage.push_initial_watermark(watermark);
    }

    fn run(&mut self, last_savepoint: &mut u64, out: &mut Vec<Emission>) -> Result<Step, OperatorError> {
        let outcome = self.stage.run(out)?;
        let savepoint = if let RunOutcome::Savepoint(savepoint) = outcome { Some(savepoint) } else { None };
        *last_savepoint = savepoint.unwrap_or(*last_savepoint);
        Ok(Step { is_done: outcome == RunOutcome::Idle, savepoint })
    }

    fn is_idle(&self) -> bool {
        self.stage.is_idle()
    }

    fn use_short_runs(&mut self) {
        self.stage.use_short_runs();
    }

    fn awaits_start(&self) -> bool {
        self.stage.awaits_start()
    }

    fn awaiting_offset(&self) -> Option<i64> {
        self.stage.awaiting_offset()
    }

    fn visible_schemas(&self) -> VisibleSchemas {
        self.stage.visible_schemas()
    }

    fn set_visible_schemas(&mut self, visible: VisibleSchemas) {
        self.stage.set_visible_schemas(visible);
    }

    fn watermark(&self) -> i64 {
        self.stage.watermark()
    }

    fn output_watermark(&self) -> Option<i64> {
        self.stage.output_watermark()
    }

    fn senders(&self, scan: usize) -> Option<(usize, i64)> {
        self.stage.senders(scan)
    }

    fn add_senders(&mut self, scan: usize, count: usize) {
        self.stage.add_senders(scan, count);
    }

    fn tick_demand(&self) -> TickDemand {
        self.stage.tick_demand()
    }

    fn pending_bytes(&self) -> u64 {
        self.stage.pending_bytes()
    }

    fn pending_offset(&self) -> Option<i64> {
        self.stage.pending_offset()
    }

    fn boundary_demand(&self) -> Option<BoundaryDemand> {
        self.stage.boundary_demand()
    }

    fn cut_barriers(&self) -> Option<CutBarriers> {
        self.stage.cut_barriers()
    }

    fn next_trigger(&self) -> Option<i64> {
        self.stage.next_trigger()
    }

    fn wall_ms(&self) -> Option<i64> {
        Some(self.stage.wall_ms())
    }

    fn clock_ms(&self) -> Option<i64> {
        self.stage.clock_ms()
    }

    fn clock_deadline(&self) -> Option<i64> {
        self.stage.clock_deadline()
    }

    fn save(&mut self, mut header: Vec<u8>) -> Result<StateWriter, OperatorError> {
        state::set_warning_flags(&mut header, self.stage.warning_flags());
        StateWriter::streamed(header, self.stage.save()?)
    }

    fn restore(&mut self, state: &[u8], warning_flags: u8) -> Result<(), RestoreError> {
        self.stage.restore(state)?;
        self.stage.restore_warning_flags(warning_flags);
        Ok(())
    }

    fn aligning_savepoint(&self) -> Option<u64> {
        self.stage.aligning_savepoint()
    }

    fn save_savepoint(&mut self, header: Vec<u8>) -> Result<Option<StateWriter>, OperatorError> {
        StateWriter::streamed(header, self.stage.save_savepoint()?).map(Some)
    }

    fn memory_bytes(&self) -> u64 {
        self.stage.memory_bytes()
    }

    fn spilled_bytes(&self) -> u64 {
        self.stage.store().disk_bytes()
    }

    fn store(&self) -> Option<&Store> {
        Some(self.stage.store())
    }

    fn buffer_bytes(&self) -> u64 {
        self.stage.buffer_bytes()
    }

    fn maintain(&mut self) -> Result<(), OperatorError> {
        Ok(self.stage.store_mut().maintain().map_err(StageError::from)?)
    }

    fn source_counts(&self) -> SourceCounts {
        self.stage.source_counts()
    }

    fn merge_counts(&self) -> MergeCounts {
        self.stage.merge_counts()
    }

    fn node_counts(&self) -> Vec<(NodeId, NodeCounts)> {
        self.stage.node_counts()
    }

    fn open_windows(&self) -> usize {
        self.stage.open_windows()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.stage.warnings()
    }
}
