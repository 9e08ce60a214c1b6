//! The kinds of state in a source stage, behind one interface so that the stage need not match on
//! the kind.

use super::retraction::RetractingGroups;
use super::table::JoinTablePartition;
use crate::accumulators::InputRow;
use crate::panes::{Key, UnsentSlices, WindowAssignment};
use crate::partial::Partial;
use crate::sessions::Sessions;
use crate::{SpillStore, StageError};
use leat_plan::{Aggregate, AggregateCall};
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader};

/// The state of a source stage, which depends on how the plan groups rows.
#[derive(Debug)]
pub(super) enum SourceState {
    /// Rows are not grouped: each becomes a record.
    Project,
    /// Each row is sent to the merge stage with its key, for `OVER` and the stream side of a join.
    Shuffle,
    Slices(UnsentSlices),
    Sessions(Sessions),
    /// Rows come from a table, and replace earlier rows of their key.
    Retracting(Box<RetractingGroups>),
    /// Rows belong to the table of a join.
    Table(JoinTablePartition),
}

impl SourceState {
    /// Estimated memory.
    pub(super) fn bytes(&self) -> usize {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Table(_) => 0,
            SourceState::Slices(slices) => slices.bytes(),
            SourceState::Sessions(sessions) => sessions.bytes(),
            SourceState::Retracting(retracting) => retracting.bytes(),
        }
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Table(_) => 0,
            SourceState::Slices(slices) => slices.spilled_bytes(),
            SourceState::Sessions(sessions) => sessions.spilled_bytes(),
            SourceState::Retracting(retracting) => retracting.spilled_bytes(),
        }
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Table(_) => {}
            SourceState::Slices(slices) => slices.set_spill_store(store),
            SourceState::Sessions(sessions) => sessions.set_spill_store(store),
            SourceState::Retracting(retracting) => retracting.set_spill_store(store),
        }
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Table(_) => {}
            SourceState::Slices(slices) => slices.spill(bytes_max),
            SourceState::Sessions(sessions) => sessions.spill(bytes_max),
            SourceState::Retracting(retracting) => retracting.spill(bytes_max),
        }
    }

    /// Adds a row to its group in each of its windows. `None` if closed windows have to be sent
    /// first.
    pub(super) fn add(
        &mut self,
        aggregate: &Aggregate,
        key: &[u8],
        row: &InputRow<'_>,
        watermark: i64,
    ) -> Result<Option<WindowAssignment>, StageError> {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Retracting(_) | SourceState::Table(_) => {
                Ok(Some(WindowAssignment::default()))
            }
            SourceState::Slices(slices) => slices.add(&aggregate.calls, key, row, watermark).map(Some),
            SourceState::Sessions(sessions) => sessions.add(key, row, watermark),
        }
    }

    /// Whether a window that contains `time` has ended, so that its result was emitted.
    pub(super) fn has_ended(&self, time: i64, watermark: i64) -> bool {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Retracting(_) | SourceState::Table(_) => false,
            SourceState::Slices(slices) => slices.has_ended(time, watermark),
            // If a row extends an emitted session, the session is emitted again with new bounds.
            SourceState::Sessions(_) => time < watermark,
        }
    }

    /// The last window end at or before `time`. Sessions have no common ends, so `time` is rounded
    /// down instead. `MIN_TIMESTAMP` without windows.
    pub(super) fn window_end_at_or_before(&self, time: i64) -> i64 {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Retracting(_) | SourceState::Table(_) => {
                MIN_TIMESTAMP
            }
            SourceState::Slices(slices) => slices.window_end_at_or_before(time),
            SourceState::Sessions(sessions) => sessions.round_watermark(time),
        }
    }

    /// The first window end after `time`; `MIN_TIMESTAMP` unless windows are the same for all keys.
    pub(super) fn window_end_after(&self, time: i64) -> i64 {
        if let SourceState::Slices(slices) = self { slices.window_end_after(time) } else { MIN_TIMESTAMP }
    }

    /// Moves to `partials` what the merge stage must receive before it receives `watermark`.
    pub(super) fn take_due(
        &mut self,
        calls: &[AggregateCall],
        watermark: i64,
        trigger_delay_ms: i64,
        partials: &mut Vec<(Key, Partial)>,
    ) -> Result<(), StageError> {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Retracting(_) | SourceState::Table(_) => Ok(()),
            SourceState::Slices(slices) => slices.take_due(calls, watermark, trigger_delay_ms, partials),
            SourceState::Sessions(sessions) => sessions.take_all(watermark, partials),
        }
    }

    /// Moves all unsent changes to `partials`.
    pub(super) fn take_all(
        &mut self,
        calls: &[AggregateCall],
        watermark: i64,
        partials: &mut Vec<(Key, Partial)>,
    ) -> Result<(), StageError> {
        match self {
            SourceState::Project | SourceState::Shuffle | SourceState::Table(_) => Ok(()),
            SourceState::Slices(slices) => slices.take_all(calls, partials),
            SourceState::Sessions(sessions) => sessions.take_all(watermark, partials),
            SourceState::Retracting(retracting) => {
                retracting.take_all(partials);
                Ok(())
            }
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        match self {
            SourceState::Project | SourceState::Shuffle => Ok(()),
            SourceState::Slices(slices) => slices.encode(out),
            SourceState::Sessions(sessions) => sessions.encode(out),
            SourceState::Retracting(retracting) => retracting.encode(out),
            SourceState::Table(table) => {
                table.encode(out);
                Ok(())
            }
        }
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        match self {
            SourceState::Project | SourceState::Shuffle => Ok(()),
            SourceState::Slices(slices) => slices.decode(reader),
            SourceState::Sessions(sessions) => sessions.decode(reader),
            SourceState::Retracting(retracting) => retracting.decode(reader),
            SourceState::Table(table) => table.decode(reader),
        }
    }
}
