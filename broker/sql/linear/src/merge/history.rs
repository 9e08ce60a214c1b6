//! The per-key history that `OVER` needs for future rows: the rows that a window frame or a `LAG`
//! can still reach, and the aggregates of unbounded frames.
//!
//! ```text
//!   rows of a key    |--------- front ---------|----- back -----|  the newest
//!                    suffix aggregates, from     one aggregate, which
//!                    each row to the front's end grows at its end
//! ```
//! A bounded frame's aggregate is the front from its first row on, merged with the back (the
//! two-stacks algorithm for sliding windows), so no aggregate has to remove a row. The stacks are
//! not saved, because they can be derived from the rows.

use std::collections::VecDeque;

use crate::accumulators::{Accumulators, Argument, InputRow};
use leat_plan::aggregate::{Accumulator, AggregateOverflow};
use leat_plan::{AggregateCall, FrameBound, Over};
use leat_rows::codec::{CorruptState, Reader, put_int, put_len};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, RowPosition};
use leat_values::value::Value;

/// An upper bound that no key's row count reaches.
const ROW_NUMBER_MAX: i64 = i64::MAX / 2;

/// The emitted rows of a key.
#[derive(Debug)]
pub(super) struct History {
    /// The number of the first retained row. A key's rows are numbered from 0.
    first_row_number: i64,
    rows: VecDeque<PastRow>,
    frames: Vec<FrameState>,
    /// The time of the newest row.
    newest_row_time: i64,
}

/// An emitted row.
#[derive(Debug)]
struct PastRow {
    time: i64,
    /// The arguments of each frame's aggregate calls, then those of the `LAG` calls.
    arguments: Box<[Argument]>,
}

/// The state of a frame.
#[derive(Debug)]
enum FrameState {
    /// The aggregates of all rows.
    Unbounded(Accumulators),
    Bounded(TwoStacks),
}

/// The aggregates of a bounded frame, which covers the rows from row number `start` on.
#[derive(Debug)]
struct TwoStacks {
    start: i64,
    /// The number of the first row of the back stack.
    split: i64,
    /// Suffix aggregates of the front's rows: the first covers only the last row, and each further
    /// one starts a row earlier.
    front: Vec<Accumulators>,
    back: Option<Accumulators>,
    /// Whether the aggregates are cached. If they would be as large as the rows, they are computed
    /// on demand.
    is_cached: bool,
}

/// How long a history is needed after its latest row, in milliseconds; `None` if it is needed
/// forever.
fn lookback_ms(over: &Over) -> Option<i64> {
    let mut lookback_ms = 0;
    for frame in &over.frames {
        match frame.bound {
            FrameBound::Range(Some(ms)) => lookback_ms = lookback_ms.max(ms),
            FrameBound::Rows(Some(0)) => {}
            FrameBound::Rows(_) | FrameBound::Range(None) => return None,
        }
    }
    over.lags.is_empty().then_some(lookback_ms)
}

impl History {
    pub(super) fn new(over: &Over) -> History {
        let state = |frame: &leat_plan::Frame| match frame.bound {
            FrameBound::Rows(None) | FrameBound::Range(None) => FrameState::Unbounded(Accumulators::new(&frame.calls)),
            FrameBound::Rows(_) | FrameBound::Range(_) => FrameState::Bounded(TwoStacks {
                start: 0,
                split: 0,
                front: Vec::new(),
                back: None,
                is_cached: frame.calls.iter().all(Accumulator::is_small),
            }),
        };
        let frames = over.frames.iter().map(state).collect();
        History { first_row_number: 0, rows: VecDeque::new(), frames, newest_row_time: MIN_TIMESTAMP }
    }

    /// The last event time at which a future row can reach this history; `None` if it never
    /// expires.
    pub(super) fn expires_at(&self, over: &Over) -> Option<i64> {
        Some(self.newest_row_time.saturating_add(lookback_ms(over)?))
    }

    /// The next row's number.
    fn next_row_number(&self) -> i64 {
        self.first_row_number + self.rows.len() as i64
    }

    /// Adds the next row. Appends to `out` the results of `ROWS` frames, null placeholders for
    /// `RANGE` frames, and the results of `LAG` calls.
    pub(super) fn push(
        &mut self,
        over: &Over,
        time: i64,
        arguments: Box<[Argument]>,
        out: &mut Vec<Value>,
    ) -> Result<(), AggregateOverflow> {
        let row_number = self.next_row_number();
        self.newest_row_time = time;
        self.rows.push_back(PastRow { time, arguments });
        let (rows, first_row_number) = (&self.rows, self.first_row_number);
        let mut first_argument = 0;
        for (frame, state) in over.frames.iter().zip(&mut self.frames) {
            let view = FrameView { rows, first_row_number, calls: &frame.calls, first_argument };
            first_argument += frame.calls.len();
            match state {
                FrameState::Unbounded(accumulators) => view.add_to(accumulators, row_number)?,
                FrameState::Bounded(stacks) => stacks.push(&view, row_number)?,
            }
            match (frame.bound, state) {
                (FrameBound::Range(_), _) => out.extend(frame.calls.iter().map(|_| Value::Null)),
                (FrameBound::Rows(_), FrameState::Unbounded(accumulators)) => {
                    out.extend(accumulators.results(&frame.calls))
                }
                (FrameBound::Rows(preceding), FrameState::Bounded(stacks)) => {
                    stacks.evict_before(&view, row_number - i64::from(preceding.unwrap_or(0)))?;
                    out.extend(stacks.results(&view)?);
                }
            }
        }
        for (lag_index, lag) in over.lags.iter().enumerate() {
            let index = usize::try_from(row_number - i64::from(lag.offset) - first_row_number).ok();
            let past_row = index
                .and_then(|index| rows.get(index))
                .and_then(|past_row| past_row.arguments.get(first_argument + lag_index));
            out.push(match past_row {
                Some(Argument::Value(value)) => value.clone(),
                _ => lag.default.clone(),
            });
        }
        Ok(())
    }

    /// Called once all rows with this time were added. Fills in the results of `RANGE` frames in
    /// `out`, where the frames' results start at `first_result_index`.
    pub(super) fn complete_range_frames(
        &mut self,
        over: &Over,
        time: i64,
        first_result_index: usize,
        out: &mut [Value],
    ) -> Result<(), AggregateOverflow> {
        let (rows, first_row_number) = (&self.rows, self.first_row_number);
        let mut first_argument = 0;
        for (frame, state) in over.frames.iter().zip(&mut self.frames) {
            let view = FrameView { rows, first_row_number, calls: &frame.calls, first_argument };
            first_argument += frame.calls.len();
            let FrameBound::Range(preceding) = frame.bound else { continue };
            let results: Vec<Value> = match state {
                FrameState::Unbounded(accumulators) => accumulators.results(&frame.calls).collect(),
                FrameState::Bounded(stacks) => {
                    let frame_start_time = time.saturating_sub(preceding.unwrap_or(0));
                    let mut start = stacks.start;
                    while view.row(start).is_some_and(|past_row| past_row.time < frame_start_time) {
                        start += 1;
                    }
                    stacks.evict_before(&view, start)?;
                    stacks.results(&view)?
                }
            };
            for (slot, result) in out.iter_mut().skip(first_result_index + view.first_argument).zip(results) {
                *slot = result;
            }
        }
        Ok(())
    }

    /// Drops the rows that no later row can reach.
    pub(super) fn trim(&mut self, over: &Over) {
        let next_row = self.next_row_number();
        let starts = self.frames.iter().filter_map(|state| match state {
            FrameState::Unbounded(_) => None,
            FrameState::Bounded(stacks) => Some(stacks.start),
        });
        let lags = over.lags.iter().map(|lag| next_row - i64::from(lag.offset));
        let first_needed_row = starts.chain(lags).min().unwrap_or(next_row);
        while self.first_row_number < first_needed_row && self.rows.pop_front().is_some() {
            self.first_row_number += 1;
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let argument_bytes =
            |it: &Argument| if let Argument::Value(value) = it { value.memory_bytes() } else { size_of::<Argument>() };
        let rows =
            self.rows.iter().map(|row| size_of::<PastRow>() + row.arguments.iter().map(argument_bytes).sum::<usize>());
        let frames = self.frames.iter().map(|state| match state {
            FrameState::Unbounded(accumulators) => accumulators.bytes(),
            FrameState::Bounded(stacks) => stacks.front.iter().chain(&stacks.back).map(Accumulators::bytes).sum(),
        });
        rows.sum::<usize>() + frames.sum::<usize>()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.first_row_number);
        put_int(out, self.newest_row_time);
        put_len(out, self.rows.len());
        for past_row in &self.rows {
            put_int(out, past_row.time);
            past_row.arguments.iter().for_each(|argument| argument.encode(out));
        }
        for state in &self.frames {
            match state {
                FrameState::Unbounded(accumulators) => accumulators.encode(out),
                FrameState::Bounded(stacks) => put_int(out, stacks.start),
            }
        }
    }

    pub(super) fn decode(over: &Over, reader: &mut Reader<'_>) -> Result<History, CorruptState> {
        let mut history = History::new(over);
        (history.first_row_number, history.newest_row_time) = (reader.int()?, reader.int()?);
        if !(0..=ROW_NUMBER_MAX).contains(&history.first_row_number) {
            return Err(CorruptState("invalid row number"));
        }
        let argument_count = over.frames.iter().map(|frame| frame.calls.len()).sum::<usize>() + over.lags.len();
        for _ in 0..reader.len()? {
            let time = reader.int()?;
            let arguments =
                (0..argument_count).map(|_| Argument::decode(reader)).collect::<Result<_, CorruptState>>()?;
            history.rows.push_back(PastRow { time, arguments });
        }
        let (rows, first_row_number, next_row) = (&history.rows, history.first_row_number, history.next_row_number());
        let mut first_argument = 0;
        for (frame, state) in over.frames.iter().zip(&mut history.frames) {
            let view = FrameView { rows, first_row_number, calls: &frame.calls, first_argument };
            first_argument += frame.calls.len();
            match state {
                FrameState::Unbounded(accumulators) => *accumulators = Accumulators::decode(&frame.calls, reader)?,
                FrameState::Bounded(stacks) => {
                    let start = reader.int()?;
                    if !(first_row_number..=next_row).contains(&start) {
                        return Err(CorruptState("a frame starts outside the retained rows"));
                    }
                    stacks
                        .rebuild_front(&view, start, next_row)
                        .map_err(|_| CorruptState("a frame exceeds the capacity of an aggregate"))?;
                }
            }
        }
        Ok(history)
    }
}

/// The retained rows, with the aggregate calls and arguments of one frame.
#[derive(Clone, Copy)]
struct FrameView<'a> {
    rows: &'a VecDeque<PastRow>,
    first_row_number: i64,
    calls: &'a [AggregateCall],
    /// The index of the frame's first argument in `PastRow::arguments`.
    first_argument: usize,
}

impl FrameView<'_> {
    fn row(&self, row_number: i64) -> Option<&PastRow> {
        self.rows.get(usize::try_from(row_number - self.first_row_number).ok()?)
    }

    /// Adds a row to the accumulators. The row's number serves as its position for order-dependent
    /// aggregates.
    fn add_to(&self, accumulators: &mut Accumulators, row_number: i64) -> Result<(), AggregateOverflow> {
        let Some(past_row) = self.row(row_number) else { return Ok(()) };
        let arguments =
            past_row.arguments.get(self.first_argument..self.first_argument + self.calls.len()).unwrap_or_default();
        let arrival =
            ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset: row_number, element: 0 } };
        accumulators.add(self.calls, &InputRow { time: past_row.time, arrival: &arrival, arguments })
    }
}

impl TwoStacks {
    fn push(&mut self, view: &FrameView<'_>, row_number: i64) -> Result<(), AggregateOverflow> {
        if self.is_cached {
            view.add_to(self.back.get_or_insert_with(|| Accumulators::new(view.calls)), row_number)
        } else {
            Ok(())
        }
    }

    /// Evicts the rows before `start` from the frame.
    fn evict_before(&mut self, view: &FrameView<'_>, start: i64) -> Result<(), AggregateOverflow> {
        if start <= self.start {
            return Ok(());
        }
        if start > self.split {
            return self.rebuild_front(view, start, view.first_row_number + view.rows.len() as i64);
        }
        let evicted = usize::try_from(start - self.start).unwrap_or(usize::MAX);
        self.front.truncate(self.front.len().saturating_sub(evicted));
        self.start = start;
        Ok(())
    }

    /// Rebuilds the front from all rows from `start` on.
    fn rebuild_front(&mut self, view: &FrameView<'_>, start: i64, next_row: i64) -> Result<(), AggregateOverflow> {
        (self.front, self.back) = (Vec::new(), None);
        (self.start, self.split) = (start, next_row);
        for row_number in (start..next_row).rev().take_while(|_| self.is_cached) {
            let mut merged = self.front.last().cloned().unwrap_or_else(|| Accumulators::new(view.calls));
            view.add_to(&mut merged, row_number)?;
            self.front.push(merged);
        }
        Ok(())
    }

    fn results(&self, view: &FrameView<'_>) -> Result<Vec<Value>, AggregateOverflow> {
        let mut merged = self.front.last().cloned().unwrap_or_else(|| Accumulators::new(view.calls));
        if let Some(back) = &self.back {
            merged.merge(view.calls, back)?;
        }
        for row_number in (self.start..view.first_row_number + view.rows.len() as i64).take_while(|_| !self.is_cached) {
            view.add_to(&mut merged, row_number)?;
        }
        Ok(merged.results(view.calls).collect())
    }
}
