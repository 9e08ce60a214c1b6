//! The aggregates of a frame, for the key whose history is loaded.
//!
//! ```text
//!   rows of a key    start |------- front -------| split |----- back -----| the newest
//!                          an aggregate from each          one aggregate, which
//!                          row to the split                grows at its end
//! ```
//! A bounded frame's aggregate is that of its first row merged with the back (the two-stacks
//! algorithm for sliding windows), so no aggregate has to remove a row.

use leat_plan::aggregate::Accumulator;
use leat_plan::{AggregateCall, FrameBound, PlanError};
use leat_rows::codec::{CorruptState, Reader, put_uint, put_value};
use leat_rows::{ArrivalOrder, RowPosition};
use leat_values::value::Value;

use super::migration::LinearHistory;
use super::past_rows::{PastRows, arguments_from};
use crate::operator::Table;
use crate::operators::aggregate::aggregator::{Aggregates, Aggregator};
use crate::operators::waiting::WaitingRow;
use crate::stage::StageError;

#[derive(Debug)]
pub(super) struct Frame {
    pub(super) bound: FrameBound,
    /// The index of the first call among all of the operator.
    first_call: usize,
    pub(super) state: FrameState,
}

#[derive(Debug)]
pub(super) enum FrameState {
    Unbounded(Box<Aggregator>, Aggregates),
    Bounded(Stacks),
}

#[derive(Debug)]
pub(super) struct Stacks {
    id: u32,
    calls: Vec<AggregateCall>,
    /// Aggregates that would be as large as their rows are computed from the rows for each result.
    is_cached: bool,
    /// The numbers of the first row, of the first one in the back, and of the next one.
    start: u64,
    split: u64,
    end: u64,
    back: Vec<Accumulator>,
    merged: Vec<Accumulator>,
}

/// Aggregates that depend on the order of rows go by their numbers.
fn arrival(number: u64) -> ArrivalOrder {
    ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset: number.cast_signed(), element: 0 } }
}

impl Frame {
    /// The calls must be either all small or all not. `sets` holds the values of unbounded frames.
    pub(super) fn new(
        bound: FrameBound,
        calls: &[AggregateCall],
        first_call: usize,
        sets: Table,
    ) -> Result<Frame, PlanError> {
        let state = match bound {
            FrameBound::Rows(None) | FrameBound::Range(None) => {
                FrameState::Unbounded(Box::new(Aggregator::new(calls, sets, first_call)?), Aggregates::default())
            }
            FrameBound::Rows(Some(_)) | FrameBound::Range(Some(_)) => FrameState::Bounded(Stacks {
                id: first_call as u32,
                calls: calls.to_vec(),
                is_cached: calls.iter().all(Accumulator::is_small),
                start: 0,
                split: 0,
                end: 0,
                back: Vec::new(),
                merged: Vec::new(),
            }),
        };
        Ok(Frame { bound, first_call, state })
    }

    pub(super) fn is_range(&self) -> bool {
        matches!(self.bound, FrameBound::Range(_))
    }

    /// The number of the first row that the frame still needs.
    pub(super) fn start(&self) -> Option<u64> {
        if let FrameState::Bounded(stacks) = &self.state { Some(stacks.start) } else { None }
    }

    /// Starts the frame of a new key.
    pub(super) fn reset(&mut self) {
        match &mut self.state {
            FrameState::Unbounded(aggregator, aggregates) => aggregator.reset(aggregates),
            FrameState::Bounded(stacks) => {
                (stacks.start, stacks.split, stacks.end) = (0, 0, 0);
                stacks.clear_back();
            }
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match &self.state {
            FrameState::Unbounded(aggregator, aggregates) => aggregator.encode(aggregates, out),
            FrameState::Bounded(stacks) => {
                [stacks.start, stacks.split, stacks.end].into_iter().for_each(|number| put_uint(out, number));
                stacks.back.iter().for_each(|accumulator| accumulator.encode(out));
            }
        }
    }

    pub(super) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        match &mut self.state {
            FrameState::Unbounded(aggregator, aggregates) => aggregator.decode(aggregates, reader),
            FrameState::Bounded(stacks) => {
                (stacks.start, stacks.split, stacks.end) = (reader.uint()?, reader.uint()?, reader.uint()?);
                stacks.back.clear();
                for call in stacks.calls.iter().filter(|_| stacks.is_cached) {
                    stacks.back.push(Accumulator::decode(call, reader)?);
                }
                Ok(())
            }
        }
    }

    /// Continues the frame of a linear stage, whose rows before `end` are in `past`.
    pub(super) fn upgrade(
        &mut self,
        past: &mut PastRows<'_>,
        history: &LinearHistory,
        end: u64,
    ) -> Result<(), StageError> {
        let (first_call, start) = (self.first_call, history.starts[self.first_call]);
        match &mut self.state {
            FrameState::Unbounded(aggregator, aggregates) => {
                aggregator.add_linear(past.state, aggregates, &history.accumulators[first_call..])
            }
            FrameState::Bounded(stacks) => {
                (stacks.start, stacks.split, stacks.end) = (start, start, end);
                (start..end).try_for_each(|number| {
                    add(&mut stacks.back, &stacks.calls, arguments_from(past.get(number)?.1, first_call), number)
                })
            }
        }
    }

    /// Moves the frame on so that it ends with this row, which `past` has already.
    pub(super) fn push(
        &mut self,
        past: &mut PastRows<'_>,
        number: u64,
        row: &WaitingRow<'_>,
    ) -> Result<(), StageError> {
        let stacks = match &mut self.state {
            FrameState::Unbounded(aggregator, aggregates) => {
                let argument = |call| arguments_from(row.arguments, self.first_call + call).next().unwrap_or_default();
                return aggregator.add_row(past.state, aggregates, argument, &arrival(number));
            }
            FrameState::Bounded(stacks) => stacks,
        };
        add(&mut stacks.back, &stacks.calls, arguments_from(row.arguments, self.first_call), number)?;
        stacks.end = number + 1;
        let mut start = stacks.start;
        match self.bound {
            FrameBound::Rows(preceding) => start = number.saturating_sub(preceding.map_or(0, u64::from)),
            FrameBound::Range(preceding) => {
                while start < number && past.get(start)?.0 < row.time.saturating_sub(preceding.unwrap_or(0)) {
                    start += 1;
                }
            }
        }
        stacks.evict_before(past, start, self.first_call)
    }

    /// Deletes what the frame has cached for a row, when the whole history is dropped.
    pub(super) fn forget(&self, past: &mut PastRows<'_>, number: u64) -> Result<(), StageError> {
        match &self.state {
            FrameState::Bounded(stacks) if (stacks.start..stacks.split).contains(&number) => {
                past.delete_suffix(stacks.id, number)
            }
            _ => Ok(()),
        }
    }

    /// Appends the encoded result of each call.
    pub(super) fn put_results(&mut self, past: &mut PastRows<'_>, out: &mut Vec<u8>) -> Result<(), StageError> {
        match &mut self.state {
            FrameState::Unbounded(aggregator, aggregates) => aggregator.put_results(past.state, aggregates, out),
            FrameState::Bounded(stacks) => {
                stacks.results(past, self.first_call)?.for_each(|result| put_value(out, &result));
                Ok(())
            }
        }
    }
}

impl Stacks {
    fn clear_back(&mut self) {
        self.back.clear();
        if self.is_cached {
            self.back.extend(self.calls.iter().map(Accumulator::new));
        }
    }

    fn clear_merged(&mut self) {
        self.merged.clear();
        self.merged.extend(self.calls.iter().map(Accumulator::new));
    }

    fn evict_before(&mut self, past: &mut PastRows<'_>, start: u64, first_call: usize) -> Result<(), StageError> {
        (self.start..start.min(self.split)).try_for_each(|number| past.delete_suffix(self.id, number))?;
        self.start = start;
        if !self.is_cached || start <= self.split {
            return Ok(());
        }
        // The front is used up, so the remaining rows become the front.
        self.split = self.end;
        self.clear_back();
        self.clear_merged();
        for number in (start..self.end).rev() {
            add(&mut self.merged, &self.calls, arguments_from(past.get(number)?.1, first_call), number)?;
            past.put_suffix(self.id, number, |out| self.merged.iter().for_each(|suffix| suffix.encode(out)))?;
        }
        Ok(())
    }

    fn results(
        &mut self,
        past: &mut PastRows<'_>,
        first_call: usize,
    ) -> Result<impl Iterator<Item = Value>, StageError> {
        if !self.is_cached {
            self.clear_merged();
            for number in self.start..self.end {
                add(&mut self.merged, &self.calls, arguments_from(past.get(number)?.1, first_call), number)?;
            }
        } else if self.start < self.split {
            let mut suffix = past.get_suffix(self.id, self.start)?;
            self.merged.clear();
            for (call, back) in self.calls.iter().zip(&self.back) {
                let mut merged = Accumulator::decode(call, &mut suffix)?;
                merged.merge(call, back)?;
                self.merged.push(merged);
            }
        } else {
            self.merged.clone_from(&self.back);
        }
        Ok(self.merged.iter().zip(&self.calls).map(|(accumulator, call)| accumulator.result(call)))
    }
}

fn add<'a>(
    accumulators: &mut [Accumulator],
    calls: &[AggregateCall],
    arguments: impl Iterator<Item = &'a [u8]>,
    number: u64,
) -> Result<(), StageError> {
    for ((accumulator, call), argument) in accumulators.iter_mut().zip(calls).zip(arguments) {
        if !argument.is_empty() {
            accumulator.add_encoded(call, argument, 1, &arrival(number))?;
            leat_values::guard::check_row(accumulator.value_bytes());
        }
    }
    Ok(())
}
