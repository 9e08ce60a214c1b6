//! Memory accounting for an operator's state, and spilling to disk when it exceeds its budget.

use leat_operators::stage::StageError;

use crate::linear::SpillStore;

use super::{Operator, OperatorError, StageState};

impl Operator {
    /// Estimated memory of the state.
    pub fn memory_bytes(&self) -> u64 {
        match &self.stage {
            StageState::Source(stage) => stage.bytes() as u64,
            StageState::Merge(stage) => stage.bytes() as u64,
            StageState::Graph(stage) => stage.memory_bytes(),
        }
    }

    /// For a graph, its memory that cannot be spilled, and that of its store.
    pub fn buffer_and_store_bytes(&self) -> Option<(u64, u64)> {
        let StageState::Graph(stage) = &self.stage else { return None };
        Some((stage.buffer_bytes(), stage.store().memory_bytes()))
    }

    /// Bytes of the state that are on disk.
    pub fn spilled_bytes(&self) -> u64 {
        match &self.stage {
            StageState::Source(stage) => stage.spilled_bytes() as u64,
            StageState::Merge(stage) => stage.spilled_bytes() as u64,
            StageState::Graph(stage) => stage.store().disk_bytes(),
        }
    }

    /// Sets the store that state is spilled to. Without one, all state stays in memory. A graph
    /// uses its pipeline's backend instead.
    pub fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        match &mut self.stage {
            StageState::Source(stage) => stage.set_spill_store(store),
            StageState::Merge(stage) => stage.set_spill_store(store),
            StageState::Graph(_) => {}
        }
    }

    /// Whether [`Operator::maintain`] has work to do.
    pub fn needs_maintenance(&self) -> bool {
        matches!(&self.stage, StageState::Graph(stage) if !self.is_paused() && stage.store().needs_maintenance())
    }

    /// Does a few milliseconds of deferred work on a graph's store.
    pub fn maintain(&mut self) -> Result<(), OperatorError> {
        match &mut self.stage {
            StageState::Graph(stage) => Ok(stage.store_mut().maintain().map_err(StageError::from)?),
            StageState::Source(_) | StageState::Merge(_) => Ok(()),
        }
    }

    /// Spills state that was not touched since the last call, until the rest takes at most
    /// `bytes_max` bytes, if possible.
    pub fn spill(&mut self, bytes_max: usize) {
        match &mut self.stage {
            StageState::Source(stage) => stage.spill(bytes_max),
            StageState::Merge(stage) => stage.spill(bytes_max),
            StageState::Graph(_) => {}
        }
    }
}
