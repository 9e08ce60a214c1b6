//! What `OVER` remembers of each key: how many rows it has had, the state of each frame, and the
//! [rows](super::past_rows) that later ones can reach. One key's history is loaded at a time.
//!
//! Times and durations have the unit of [`Over::units_per_ms`].

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::Over;
use leat_plan::{FrameBound, Lag, PlanError};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint, put_value};
use leat_state::{Entries, Store};

use super::frame::{Frame, FrameState};
use super::migration::LinearHistory;
use super::past_rows::{PastRows, arguments_from};
use crate::operator::{Setup, Table};
use crate::operators::waiting::WaitingRow;
use crate::stage::StageError;
use crate::timers::{Timers, split_time};

/// The number of an expired key's rows that are deleted at once.
const DELETED_ROWS_MAX: u64 = 1024;

/// Where the rows of the loaded key are.
#[derive(Debug)]
struct Location {
    rows: Table,
    suffixes: Table,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Location {
    fn open<'a>(&'a mut self, state: &'a mut Store) -> PastRows<'a> {
        let (rows, suffixes) = (self.rows.group(&self.key), self.suffixes.group(&self.key));
        PastRows { state, rows, suffixes, value: &mut self.value }
    }
}

#[derive(Debug)]
pub(crate) struct Histories {
    pub(super) frames: Vec<Frame>,
    /// The `LAG` calls, and the index of the first among all calls.
    lags: (Vec<Lag>, usize),
    /// Whether any result needs earlier rows themselves.
    keeps_rows: bool,
    /// How long a history is needed after its newest row; `None` if forever.
    lookback: Option<i64>,
    table: Table,
    /// One timer for each key, at or before the time at which its history expires.
    expiry: Timers,
    due: Entries,
    location: Location,
    is_loaded: bool,
    /// The numbers of the first stored row, of the next one to emit, and of the next one to add.
    first: u64,
    emitted: u64,
    added: u64,
    newest_time: i64,
}

fn lookback(plan: &Over) -> Option<i64> {
    let mut lookback = if plan.lags.is_empty() { 0 } else { plan.ttl_ms? };
    for frame in &plan.frames {
        match frame.bound {
            FrameBound::Range(Some(ms)) => lookback = lookback.max(ms),
            FrameBound::Rows(Some(0)) => {}
            FrameBound::Rows(_) | FrameBound::Range(None) => lookback = lookback.max(plan.ttl_ms?),
        }
    }
    Some(lookback.saturating_mul(plan.units_per_ms()))
}

impl Histories {
    pub(crate) fn new(plan: &Over, setup: &Setup) -> Result<Histories, PlanError> {
        let (mut frames, mut call_count) = (Vec::new(), 0);
        for frame in &plan.frames {
            let bound = match frame.bound {
                FrameBound::Range(Some(ms)) => FrameBound::Range(Some(ms.saturating_mul(plan.units_per_ms()))),
                bound => bound,
            };
            // A call that has to read the whole frame must not make its neighbours do the same.
            for calls in frame.calls.chunk_by(|a, b| Accumulator::is_small(a) == Accumulator::is_small(b)) {
                if calls.iter().any(|call| call.retracts) {
                    return Err(PlanError::Invalid("OVER has a changing input"));
                }
                frames.push(Frame::new(bound, calls, call_count, setup.table(1))?);
                call_count += calls.len();
            }
        }
        Ok(Histories {
            keeps_rows: !plan.lags.is_empty() || frames.iter().any(|frame| frame.start().is_some()),
            frames,
            lags: (plan.lags.clone(), call_count),
            lookback: lookback(plan),
            table: setup.table(2),
            expiry: Timers::new(setup.table(3)),
            due: Entries::default(),
            location: Location { rows: setup.table(4), suffixes: setup.table(5), key: Vec::new(), value: Vec::new() },
            is_loaded: false,
            first: 0,
            emitted: 0,
            added: 0,
            newest_time: 0,
        })
    }

    pub(super) fn has_range_frames(&self) -> bool {
        self.frames.iter().any(Frame::is_range)
    }

    /// Reads the history of a key, or starts a new one.
    fn load(&mut self, state: &mut Store, key: &[u8]) -> Result<(), StageError> {
        if self.is_loaded && self.location.key == key {
            return Ok(());
        }
        self.unload(state)?;
        key.clone_into(&mut self.location.key);
        self.is_loaded = true;
        if !state.get(self.table.group(key), &[], &mut self.location.value)? {
            (self.first, self.emitted, self.added) = (0, 0, 0);
            self.frames.iter_mut().for_each(Frame::reset);
            return Ok(());
        }
        let mut reader = Reader::new(&self.location.value);
        (self.first, self.emitted, self.added) = (reader.uint()?, reader.uint()?, reader.uint()?);
        self.newest_time = reader.int()?;
        self.frames.iter_mut().try_for_each(|frame| frame.decode(&mut reader))?;
        Ok(reader.expect_end()?)
    }

    /// Writes the loaded history to the store.
    pub(super) fn unload(&mut self, state: &mut Store) -> Result<(), StageError> {
        if !std::mem::take(&mut self.is_loaded) {
            return Ok(());
        }
        let Location { key, value, .. } = &mut self.location;
        value.clear();
        [self.first, self.emitted, self.added].into_iter().for_each(|number| put_uint(value, number));
        put_int(value, self.newest_time);
        self.frames.iter().for_each(|frame| frame.encode(value));
        Ok(state.put(self.table.group(key), &[], value)?)
    }

    /// Adds the next row of a key, and moves its `RANGE` frames on.
    pub(super) fn add(&mut self, state: &mut Store, row: &WaitingRow<'_>) -> Result<(), StageError> {
        self.load(state, row.key)?;
        let number = self.added;
        (self.added, self.newest_time) = (number + 1, row.time);
        if let (0, Some(lookback)) = (number, self.lookback) {
            self.expiry.set(state, row.time.saturating_add(lookback), row.key, &[])?;
        }
        let mut past = self.location.open(state);
        if self.keeps_rows {
            past.put(number, row.time, row.arguments)?;
        }
        self.frames.iter_mut().filter(|frame| frame.is_range()).try_for_each(|frame| frame.push(&mut past, number, row))
    }

    /// Appends the results of a key's next row. All rows with its time have been added.
    pub(super) fn put_results(
        &mut self,
        state: &mut Store,
        row: &WaitingRow<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), StageError> {
        self.load(state, row.key)?;
        let number = self.emitted;
        self.emitted += 1;
        let (mut past, mut first_needed) = (self.location.open(state), self.emitted);
        for frame in &mut self.frames {
            if !frame.is_range() {
                frame.push(&mut past, number, row)?;
            }
            frame.put_results(&mut past, out)?;
            first_needed = first_needed.min(frame.start().unwrap_or(u64::MAX));
        }
        for (lag, call) in self.lags.0.iter().zip(self.lags.1..) {
            match number.checked_sub(u64::from(lag.offset)) {
                Some(earlier) => out.extend(arguments_from(past.get(earlier)?.1, call).next().unwrap_or_default()),
                None => put_value(out, &lag.default),
            }
            first_needed = first_needed.min(self.emitted.saturating_sub(u64::from(lag.offset)));
        }
        while self.keeps_rows && self.first < first_needed {
            past.delete(self.first)?;
            self.first += 1;
        }
        Ok(())
    }

    /// Deletes a part of a history that no row from `time` on can reach, and returns how many rows
    /// that was; `None` if there is no such history.
    pub(super) fn expire_next(&mut self, state: &mut Store, time: i64) -> Result<Option<usize>, StageError> {
        let Some(lookback) = self.lookback else { return Ok(None) };
        for frame in &mut self.frames {
            if let FrameState::Unbounded(aggregator, _) = &mut frame.state
                && let Some(deleted) = aggregator.delete_discarded(state)?
            {
                return Ok(Some(deleted));
            }
        }
        let mut due = std::mem::take(&mut self.due);
        self.expiry.take_due(state, time, 1, &mut due)?;
        let Some((timer, _)) = due.get(0) else { return Ok(None) };
        let (_, key) = split_time(timer)?;
        self.load(state, key)?;
        let (expires_at, first) = (self.newest_time.saturating_add(lookback), self.first);
        let is_expired = expires_at < time || time == i64::MAX;
        let first = if is_expired && !self.keeps_rows { self.added } else { first };
        if is_expired {
            self.first = self.added.min(first + DELETED_ROWS_MAX);
            let mut past = self.location.open(state);
            for number in first..self.first {
                past.delete(number)?;
                self.frames.iter().try_for_each(|frame| frame.forget(&mut past, number))?;
            }
        }
        if !is_expired || self.first < self.added {
            self.expiry.set(state, expires_at, key, &[])?;
            self.unload(state)?;
        } else {
            for frame in &mut self.frames {
                if let FrameState::Unbounded(aggregator, aggregates) = &mut frame.state {
                    aggregator.discard(aggregates);
                }
            }
            self.is_loaded = false;
            state.delete(self.table.group(key), &[])?;
        }
        self.due = due;
        Ok(Some(self.first.saturating_sub(first) as usize))
    }

    /// Stores the history that a linear stage had of a key.
    pub(crate) fn upgrade(&mut self, state: &mut Store, key: &[u8], history: &LinearHistory) -> Result<(), StageError> {
        self.load(state, key)?;
        let end = history.first + history.rows.len() as u64;
        (self.first, self.emitted, self.added, self.newest_time) = (history.first, end, end, history.newest_time);
        if let Some(lookback) = self.lookback {
            self.expiry.set(state, self.newest_time.saturating_add(lookback), key, &[])?;
        }
        let mut past = self.location.open(state);
        for (number, (time, arguments)) in (self.first..).zip(&history.rows) {
            past.put(number, *time, arguments)?;
        }
        self.frames.iter_mut().try_for_each(|frame| frame.upgrade(&mut past, history, end))?;
        self.unload(state)
    }

    pub(crate) fn save(&self, out: &mut Vec<u8>) {
        for frame in &self.frames {
            if let FrameState::Unbounded(aggregator, _) = &frame.state {
                aggregator.save(out);
            }
        }
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        for frame in &mut self.frames {
            if let FrameState::Unbounded(aggregator, _) = &mut frame.state {
                aggregator.restore(reader)?;
            }
        }
        Ok(())
    }
}
