//! The kinds of state in a merge stage, behind one interface so that the stage need not match on
//! the kind.

use super::join::JoinState;
use super::over::OverState;
use super::slices::SlicedWindows;
use crate::accumulators::Accumulators;
use crate::merged_sessions::MergedSessions;
use crate::{SpillStore, StageError};
use leat_plan::window::Span;
use leat_plan::{Aggregate, Body};
use leat_rows::codec::{CorruptState, Reader};

#[derive(Debug)]
pub(super) enum MergeState {
    Slices(SlicedWindows),
    Sessions(MergedSessions),
    Over(Box<OverState>),
    Join(Box<JoinState>),
}

impl MergeState {
    /// The number of open windows or sessions. For `OVER` and joins, the number of rows that are
    /// buffered until the watermark or a table row arrives.
    pub(super) fn pending_count(&self) -> usize {
        match self {
            MergeState::Slices(slices) => slices.open_windows.len(),
            MergeState::Sessions(sessions) => sessions.len(),
            MergeState::Over(over_state) => over_state.waiting_count(),
            MergeState::Join(join_state) => join_state.waiting_count(),
        }
    }

    /// Estimated memory.
    pub(super) fn bytes(&self) -> usize {
        match self {
            MergeState::Slices(slices) => slices.bytes(),
            MergeState::Sessions(sessions) => sessions.bytes(),
            MergeState::Over(over_state) => over_state.bytes(),
            MergeState::Join(join_state) => join_state.bytes(),
        }
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        match self {
            MergeState::Slices(slices) => slices.spilled_bytes(),
            MergeState::Sessions(sessions) => sessions.spilled_bytes(),
            MergeState::Over(over_state) => over_state.spilled_bytes(),
            MergeState::Join(join_state) => join_state.spilled_bytes(),
        }
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        match self {
            MergeState::Slices(slices) => slices.set_spill_store(store),
            MergeState::Sessions(sessions) => sessions.set_spill_store(store),
            MergeState::Over(over_state) => over_state.set_spill_store(store),
            MergeState::Join(join_state) => join_state.set_spill_store(store),
        }
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        match self {
            MergeState::Slices(slices) => slices.spill(bytes_max),
            MergeState::Sessions(sessions) => sessions.spill(bytes_max),
            MergeState::Over(over_state) => over_state.spill(bytes_max),
            MergeState::Join(join_state) => join_state.spill(bytes_max),
        }
    }

    /// A group's accumulators for a window, if it has rows there.
    pub(super) fn accumulators(
        &mut self,
        aggregate: &Aggregate,
        key: &[u8],
        window: Span,
    ) -> Result<Option<Accumulators>, StageError> {
        match self {
            MergeState::Slices(slices) => slices.merge_group(aggregate, window, key),
            MergeState::Sessions(sessions) => sessions.accumulators(key, window),
            MergeState::Over(_) | MergeState::Join(_) => Ok(None),
        }
    }

    /// In an aggregation over a table, drops a group after all its rows were retracted.
    pub(super) fn remove_group(&mut self, aggregate: &Aggregate, key: &[u8], window: Span) -> Result<(), StageError> {
        if let MergeState::Slices(slices) = self { slices.remove_group(aggregate, key, window) } else { Ok(()) }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        match self {
            MergeState::Slices(slices) => slices.encode(out),
            MergeState::Sessions(sessions) => sessions.encode(out),
            MergeState::Over(over_state) => over_state.encode(out),
            MergeState::Join(join_state) => join_state.encode(out),
        }
    }

    pub(super) fn decode(&mut self, body: &Body, watermark: i64, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        match (self, body) {
            (MergeState::Slices(slices), Body::Aggregate(aggregate)) => slices.decode(aggregate, watermark, reader),
            (MergeState::Sessions(sessions), _) => sessions.decode(reader),
            (MergeState::Over(over_state), Body::Over(over)) => over_state.decode(over, reader),
            (MergeState::Join(join_state), Body::Join(join)) => join_state.decode(join, reader),
            _ => Err(CorruptState("the state does not match the plan")),
        }
    }
}
