//! Applies log entries to a merge stage, and aligns the savepoint barriers among them.
//!
//! A savepoint puts a barrier in the log of each input. There the source saves its state and
//! forwards the barrier to every merge partition. By the time the last barrier reaches a merge,
//! some inputs have already sent records after their barriers, which do not belong to the
//! savepoint. So from the first barrier on, the merge runs twice: as usual, and as an aligned copy
//! that ignores records after barriers. The copy is saved; the original continues without blocking.
//!
//! If the pipeline is the join that feeds a downstream pipeline (see `JOINED_SUFFIX`), the merge
//! writes the first barrier to its results, where it serves as the barrier for the downstream
//! source. The aligned copy's results from then on are saved with it, and a pipeline that starts
//! from the savepoint sends them first.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use leat_formats::{Warning, read_records};
use leat_operators::RestoreError;
use leat_operators::stage::{Barrier, Emission, MergeCounts, SourceCounts, StageError};
use leat_pipeline::operator::{OperatorError, Role, SpillStore, StageRunner, StateWriter, Step};
use leat_plan::{JOINED_SUFFIX, Plan, PlanError};
use leat_values::overflow;

use crate::MergeStage;

#[derive(Debug)]
pub(super) struct MergeRunner {
    role: Role,
    plan: Arc<Plan>,
    stage: MergeStage,
    /// A batch, and the first of its offsets to apply.
    queued: Option<(Bytes, i64)>,
    aligned_copy: Option<AlignedCopy>,
}

/// A copy of a merge stage that ignores the records after each input's barrier. It is what the
/// savepoint saves.
#[derive(Debug)]
struct AlignedCopy {
    savepoint: u64,
    stage: MergeStage,
    /// Producer ids of the inputs whose barriers have arrived.
    aligned_inputs: BTreeSet<i64>,
    /// The copy's results, which the downstream pipeline's savepoint does not include; `None` if
    /// there is no downstream pipeline.
    deferred: Option<Vec<Emission>>,
}

impl MergeRunner {
    pub(super) fn new(role: &Role, plan: Arc<Plan>) -> Result<MergeRunner, PlanError> {
        let stage = new_stage(role, plan.clone())?;
        Ok(MergeRunner { role: role.clone(), plan, stage, queued: None, aligned_copy: None })
    }

    /// Does some work on the stage, and on its copy, unless it follows the barrier of this producer.
    fn apply(
        &mut self,
        producer_id: Option<i64>,
        out: &mut Vec<Emission>,
        work: impl Fn(&mut MergeStage, &mut Vec<Emission>) -> Result<(), StageError>,
    ) -> Result<(), StageError> {
        let run = |stage: &mut MergeStage, out: &mut Vec<Emission>| {
            let watched = overflow::watch(|| work(stage, out));
            stage.warnings.count_overflows(watched)
        };
        run(&mut self.stage, out)?;
        match &mut self.aligned_copy {
            Some(copy) if producer_id.is_none_or(|id| !copy.aligned_inputs.contains(&id)) => {
                run(&mut copy.stage, copy.deferred.as_mut().unwrap_or(&mut Vec::new()))
            }
            _ => Ok(()),
        }
    }

    /// Returns true if the barriers of all inputs have now arrived.
    fn on_barrier(
        &mut self,
        barrier: Barrier,
        producer_id: i64,
        out: &mut Vec<Emission>,
    ) -> Result<bool, OperatorError> {
        if self.aligned_copy.as_ref().is_none_or(|aligned| aligned.savepoint < barrier.savepoint) {
            let mut copy = new_stage(&self.role, self.plan.clone())?;
            let mut saved_state = Vec::new();
            self.stage.save(&mut saved_state)?;
            copy.restore(&saved_state).map_err(StageError::from)?;
            let pipeline = &self.role.pipeline;
            let has_downstream = pipeline.name.ends_with(JOINED_SUFFIX);
            if has_downstream {
                // The downstream pipeline gets one barrier from each merge partition.
                self.stage.emit_barrier(Barrier { inputs: pipeline.output_partitions.unsigned_abs(), ..barrier }, out);
            }
            let (savepoint, aligned_inputs, deferred) =
                (barrier.savepoint, BTreeSet::new(), has_downstream.then(Vec::new));
            self.aligned_copy = Some(AlignedCopy { savepoint, stage: copy, aligned_inputs, deferred });
        }
        let Some(aligned) = self.aligned_copy.as_mut().filter(|aligned| aligned.savepoint == barrier.savepoint) else {
            return Ok(false);
        };
        aligned.aligned_inputs.insert(producer_id);
        Ok(aligned.aligned_inputs.len() >= barrier.inputs as usize)
    }
}

fn new_stage(Role { pipeline, partition, .. }: &Role, plan: Arc<Plan>) -> Result<MergeStage, PlanError> {
    let stage = MergeStage::with_schemas(plan, *partition, pipeline.source_partitions, &pipeline.schemas)?;
    Ok(stage.with_entry_bytes_max(pipeline.linear_entry_bytes_max).with_output_partitions(pipeline.output_partitions))
}

impl StageRunner for MergeRunner {
    fn push_batch(&mut self, batch: &Bytes, first_offset: i64) -> Result<(), OperatorError> {
        self.queued = Some((batch.clone(), first_offset));
        Ok(())
    }

    fn run(&mut self, _last_savepoint: &mut u64, out: &mut Vec<Emission>) -> Result<Step, OperatorError> {
        let mut step = Step { is_done: true, savepoint: None };
        let Some((batch, first_offset)) = self.queued.take() else { return Ok(step) };
        let decoded = read_records(&batch)?;
        let producer_id = decoded.header().producer_id;
        for record in decoded.refs() {
            let record = record?;
            if record.offset < first_offset {
                continue;
            }
            let Some(barrier) = Barrier::parse(record.value) else {
                self.apply(Some(producer_id), out, |stage, out| stage.record(record.key, record.value, out))?;
                continue;
            };
            if self.on_barrier(barrier, producer_id, out)? {
                step.savepoint = Some(barrier.savepoint);
            }
        }
        self.apply(None, out, MergeStage::end_of_entry)?;
        Ok(step)
    }

    fn is_idle(&self) -> bool {
        self.queued.is_none()
    }

    fn omit_payloads_before(&mut self, index: usize) {
        self.stage.omit_payloads_before(index);
    }

    fn finish_replay(&mut self) -> Result<(), OperatorError> {
        Ok(self.stage.finish_replay()?)
    }

    fn watermark(&self) -> i64 {
        self.stage.watermark()
    }

    fn output_watermark(&self) -> Option<i64> {
        self.plan.body.output_watermark(self.stage.watermark())
    }

    fn senders(&self, scan: usize) -> Option<(usize, i64)> {
        (scan == 0).then(|| (self.stage.sender_count(), self.stage.watermark()))
    }

    fn add_senders(&mut self, _scan: usize, count: usize) {
        self.stage.add_senders(count);
    }

    fn save(&mut self, mut header: Vec<u8>) -> Result<StateWriter, OperatorError> {
        self.aligned_copy = None;
        // Growing by doubling would hold the state twice.
        header.reserve(self.stage.bytes() + self.stage.spilled_bytes());
        self.stage.save(&mut header)?;
        Ok(StateWriter::whole(header))
    }

    fn restore(&mut self, state: &[u8], _warning_flags: u8) -> Result<(), RestoreError> {
        Ok(self.stage.restore(state)?)
    }

    fn postpones_snapshots(&self) -> bool {
        self.aligned_copy.is_some()
    }

    fn take_savepoint_emissions(&mut self) -> Vec<Emission> {
        self.aligned_copy.as_mut().and_then(|copy| copy.deferred.take()).unwrap_or_default()
    }

    fn save_savepoint(&mut self, mut header: Vec<u8>) -> Result<Option<StateWriter>, OperatorError> {
        let Some(mut copy) = self.aligned_copy.take() else { return Ok(None) };
        copy.stage.save(&mut header)?;
        Ok(Some(StateWriter::whole(header)))
    }

    fn skip_savepoint(&mut self) {
        self.aligned_copy = None;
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
        SourceCounts { rejected: self.stage.rejected(), ..SourceCounts::default() }
    }

    fn merge_counts(&self) -> MergeCounts {
        self.stage.counts()
    }

    fn open_windows(&self) -> usize {
        self.stage.open_windows()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.stage.warnings.counts()
    }
}
