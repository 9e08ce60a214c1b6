//! Alignment of savepoint barriers in the input of a merge stage.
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
//!
//! The stage of a graph aligns its barriers itself.

use std::collections::{BTreeMap, BTreeSet};

use leat_operators::stage::{Barrier, Emission, StageError};
use leat_plan::{JOINED_SUFFIX, Stage};

use crate::linear::LinearMerge;

use super::snapshot::channels_with_deferred;
use super::state;
use super::state_parts::{StatePosition, StateWriter};
use super::{Operator, OperatorError, StageState};

/// A copy of a merge stage that ignores the records after each input's barrier. It is what the
/// savepoint saves.
#[derive(Debug)]
pub(super) struct AlignedCopy {
    savepoint: u64,
    stage: Box<dyn LinearMerge>,
    /// Producer ids of the inputs whose barriers have arrived.
    aligned_inputs: BTreeSet<i64>,
    /// The copy's results, which the downstream pipeline's savepoint does not include; `None` if
    /// there is no downstream pipeline.
    deferred: Option<Vec<Emission>>,
}

impl AlignedCopy {
    /// Applies a record from the input `producer_id`, unless it follows that input's barrier.
    pub(super) fn record(
        &mut self,
        producer_id: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), StageError> {
        if self.aligned_inputs.contains(&producer_id) {
            return Ok(());
        }
        self.stage.record(key, value, self.deferred.as_mut().unwrap_or(&mut Vec::new()))
    }

    pub(super) fn end_of_entry(&mut self) -> Result<(), StageError> {
        self.stage.end_of_entry(self.deferred.as_mut().unwrap_or(&mut Vec::new()))
    }
}

impl Operator {
    /// Whether barriers arrive as records rather than as control entries.
    pub(super) fn has_inline_barriers(&self) -> bool {
        matches!(self.stage, StageState::Merge(_)) || self.role.pipeline.plan.source().upstream_watermark
    }

    /// Handles a barrier from the input `producer_id`. Returns true if the barriers of all inputs
    /// have now arrived.
    pub(super) fn on_barrier(
        &mut self,
        barrier: Barrier,
        producer_id: i64,
        out: &mut Vec<Emission>,
    ) -> Result<bool, OperatorError> {
        let stage = match &mut self.stage {
            StageState::Merge(stage) => stage,
            StageState::Graph(_) => return Ok(false),
            StageState::Source(_) if barrier.savepoint <= self.last_savepoint => return Ok(false),
            StageState::Source(stage) => {
                self.last_savepoint = barrier.savepoint;
                stage.emit_barrier(barrier, out);
                return Ok(true);
            }
        };
        if self.aligned_copy.as_ref().is_none_or(|aligned| aligned.savepoint < barrier.savepoint) {
            let Some(StageState::Merge(mut copy)) = self.role.new_stage(self.generation, 0, None)? else {
                return Ok(false);
            };
            let mut saved_state = Vec::new();
            stage.save(&mut saved_state)?;
            copy.restore(&saved_state).map_err(StageError::from)?;
            let pipeline = &self.role.pipeline;
            let has_downstream = pipeline.name.ends_with(JOINED_SUFFIX);
            if has_downstream {
                // The downstream pipeline gets one barrier from each merge partition.
                stage.emit_barrier(Barrier { inputs: pipeline.output_partitions.unsigned_abs(), ..barrier }, out);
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

    /// Passes over the savepoint whose barrier has arrived.
    pub fn skip_savepoint(&mut self) {
        self.aligned_copy = None;
    }

    /// Starts to save the state for a savepoint, once its barrier has arrived; `None` for a merge
    /// without an aligned copy.
    pub fn start_savepoint(&mut self, savepoint: u64) -> Result<Option<(StatePosition, StateWriter)>, OperatorError> {
        // A pipeline that starts from the savepoint gets new, empty internal topics, so there is no
        // position to resume from.
        let position = if self.role.stage == Stage::Merge || self.has_inline_barriers() {
            StatePosition { last_index: 0, next_offset: 0 }
        } else {
            // A graph pauses within the barrier's entry.
            let last_index = if self.is_paused() { self.next_index } else { self.next_index - 1 };
            StatePosition { last_index, next_offset: self.next_offset }
        };
        let mut aligned = self.aligned_copy.take();
        let deferred = aligned.as_mut().and_then(|aligned| aligned.deferred.take()).unwrap_or_default();
        let mut state = state::encode(self.generation, savepoint, &channels_with_deferred(BTreeMap::new(), deferred))?;
        match (&mut self.stage, aligned) {
            (StageState::Source(stage), _) => stage.save(&mut state)?,
            (StageState::Merge(_), Some(mut aligned)) => aligned.stage.save(&mut state)?,
            (StageState::Merge(_), None) => return Ok(None),
            (StageState::Graph(stage), _) => {
                return Ok(Some((position, StateWriter::streamed(state, stage.save_savepoint()?)?)));
            }
        }
        Ok(Some((position, StateWriter::whole(state))))
    }
}
