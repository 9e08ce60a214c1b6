//! `OVER`: rows wait here until the watermark passes their time. Each is then emitted once, with
//! aggregates over the preceding rows.
//!
//! Rows of all keys are emitted in time order, with ties broken by their position in the source
//! log. So the order does not depend on how often the watermark is reported.

use super::history::History;
use super::waiting_rows::{WaitingRows, emit_order};
use super::{MergeStage, MergeState, decode_key_values, evaluate};
use crate::keyed::{KeyState, KeyedStore};
use crate::panes::Key;
use crate::partial::{Partial, ShuffledRow};
use crate::{Emission, SpillStore, StageError};
use leat_plan::Over;
use leat_plan::aggregate::AggregateOverflow;
use leat_rows::RowPosition;
use leat_rows::codec::{CorruptState, Reader};
use leat_values::guard::SizeCounter;
use leat_values::value::Value;

/// The `OVER` state of all keys.
#[derive(Debug)]
pub(super) struct OverState {
    keys: KeyedStore<OverKeyState>,
    /// The number of rows that are buffered until the watermark passes their time.
    waiting_count: usize,
}

/// A key's waiting rows, and the history of its emitted rows.
#[derive(Debug)]
struct OverKeyState {
    waiting: WaitingRows,
    history: Option<History>,
}

/// A row to emit: its sort key, its `PARTITION BY` key, and its projected values followed by the
/// results of the window functions.
type ReadyRow = ((i64, RowPosition), Key, Vec<Value>);

impl MergeStage {
    /// Applies the next record of the internal topic of an `OVER`.
    pub(super) fn on_over_record(
        &mut self,
        over: &Over,
        key: &[u8],
        value: &[u8],
        out: &mut Vec<Emission>,
    ) -> Result<(), StageError> {
        let MergeState::Over(state) = &mut self.state else {
            return Err(CorruptState("unexpected row in an aggregation").into());
        };
        match Partial::decode(&[], value)? {
            Partial::Row(input) => {
                check_arity(over, &input)?;
                state.waiting_count += 1;
                state.keys.with_state(over, key, |key_state| key_state.waiting.push(input))?;
                self.counts.rows += 1;
                self.counts.aggregated += 1;
            }
            Partial::Progress(progress) => {
                if let Some(min_watermark) = self.update_source_progress(progress)? {
                    self.watermark = min_watermark;
                    self.emit_ready_rows(over, out)?;
                }
            }
            Partial::Slice { .. }
            | Partial::Session { .. }
            | Partial::TableEntry { .. }
            | Partial::TableLoaded { .. } => {
                return Err(CorruptState("unexpected partial kind in OVER").into());
            }
        }
        Ok(())
    }

    /// Outputs the rows that the watermark has passed.
    fn emit_ready_rows(&mut self, over: &Over, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let MergeState::Over(state) = &mut self.state else { return Ok(()) };
        for ((time, _), key, values) in state.take_ready(over, self.watermark)? {
            self.counts.closed += 1;
            let mut row = decode_key_values(&key, over.keys.len())?;
            row.extend(values);
            // A failing expression counts as null, because only the source stage can reject a row.
            let is_true = |expr: &leat_values::expr::Expr| expr.eval(&row).is_ok_and(|it| it.as_bool() == Some(true));
            if !over.qualify.as_ref().is_none_or(is_true) {
                continue;
            }
            let is_keyed = !over.key.is_empty();
            let (key, value) = (evaluate(&over.key, &row), evaluate(&over.value, &row));
            let timestamp = self.result_timestamp(&key, &value, time);
            self.emit(timestamp, is_keyed.then_some(&key), Some(&value), false, out);
        }
        Ok(())
    }
}

impl OverState {
    pub(super) fn new() -> OverState {
        OverState { keys: KeyedStore::new(), waiting_count: 0 }
    }

    pub(super) fn waiting_count(&self) -> usize {
        self.waiting_count
    }

    /// Removes and returns the rows that the watermark has passed, in order. Drops histories that
    /// no future row can reach.
    fn take_ready(&mut self, over: &Over, watermark: i64) -> Result<Vec<ReadyRow>, StageError> {
        let cutoff = watermark.saturating_sub(over.grace_ms);
        let (mut ready, mut size) = (Vec::new(), SizeCounter::default());
        self.keys.fire_timers(over, watermark, |key, key_state| {
            key_state.take_before(over, cutoff, key, &mut ready, &mut size)?;
            let expires_at = key_state.history.as_ref().and_then(|history| history.expires_at(over));
            if expires_at.is_some_and(|expires_at| expires_at < cutoff) {
                key_state.history = None;
            }
            Ok(())
        })?;
        self.waiting_count -= ready.len();
        ready.sort_unstable_by_key(|(order, ..)| *order);
        Ok(ready)
    }

    pub(super) fn bytes(&self) -> usize {
        self.keys.bytes()
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        self.keys.spilled_bytes()
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.keys.set_spill_store(store);
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        self.keys.spill(bytes_max);
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.keys.encode(out)
    }

    pub(super) fn decode(&mut self, over: &Over, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.keys.decode(over, reader, |_, key_state| self.waiting_count += key_state.waiting.len())
    }
}

impl OverKeyState {
    /// Moves the rows earlier than `time` to `ready`, each with the results of its window
    /// functions.
    fn take_before(
        &mut self,
        over: &Over,
        time: i64,
        key: &Key,
        ready: &mut Vec<ReadyRow>,
        size: &mut SizeCounter,
    ) -> Result<(), AggregateOverflow> {
        let mut rows = self.waiting.take_before(time).into_iter().peekable();
        while let Some(time) = rows.peek().map(|input| input.time) {
            let history = self.history.get_or_insert_with(|| History::new(over));
            let first_peer_index = ready.len();
            while let Some(input) = rows.next_if(|input| input.time == time) {
                let (order, mut row) = (emit_order(&input), input.projected_values.into_vec());
                history.push(over, time, input.arguments, &mut row)?;
                size.add(row.iter().map(Value::memory_bytes).sum());
                ready.push((order, key.clone(), row));
            }
            // In `RANGE` frames, rows with the same time are peers and include each other.
            for (.., row) in &mut ready[first_peer_index..] {
                history.complete_range_frames(over, time, over.projection.len(), row)?;
            }
            history.trim(over);
        }
        Ok(())
    }
}

impl KeyState for OverKeyState {
    type Plan = Over;

    fn new(_: &Over) -> OverKeyState {
        OverKeyState { waiting: WaitingRows::default(), history: None }
    }

    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.history.is_none()
    }

    fn due_watermark(&self, over: &Over) -> Option<i64> {
        let expires_at = self.history.as_ref().and_then(|history| history.expires_at(over));
        let next = self.waiting.earliest_time().into_iter().chain(expires_at).min()?;
        // Due once the watermark is strictly past the deadline.
        Some(next.saturating_add(over.grace_ms).saturating_add(1))
    }

    fn bytes(&self) -> usize {
        self.waiting.bytes() + self.history.as_ref().map_or(0, History::bytes)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.waiting.encode(out);
        out.push(u8::from(self.history.is_some()));
        if let Some(history) = &self.history {
            history.encode(out);
        }
    }

    fn decode(over: &Over, reader: &mut Reader<'_>) -> Result<OverKeyState, CorruptState> {
        let waiting = WaitingRows::decode(reader, |input| check_arity(over, input))?;
        let history = if reader.byte()? == 0 { None } else { Some(History::decode(over, reader)?) };
        Ok(OverKeyState { waiting, history })
    }
}

/// Checks that a row has as many values as the plan expects.
fn check_arity(over: &Over, input: &ShuffledRow) -> Result<(), CorruptState> {
    let argument_count = over.frames.iter().map(|frame| frame.calls.len()).sum::<usize>() + over.lags.len();
    let matches_plan = input.projected_values.len() == over.projection.len() && input.arguments.len() == argument_count;
    if matches_plan { Ok(()) } else { Err(CorruptState("a row does not match the plan")) }
}
