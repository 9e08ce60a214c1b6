//! Appends the bounds of its session to each row. Rows wait until the watermark has passed the end.
//!
//! ```text
//!   table      group       key              value
//!   rows       partition   time, sequence   weight, arrival, the row
//!   sessions   partition   end              start
//!   timers                 end, partition   start
//! ```

use leat_plan::graph::Over;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_rows::{ArrivalOrder, Batch, Meta};
use leat_state::{Entries, Store};

use super::aggregate::arguments::event_time;
use super::paging::{Budget, Cursor, Input, RowLoop};
use super::sort_key::put_sequence;
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::{Context, Operator, Progress, Setup, Step, StepResult, Table};
use crate::stage::StageError;
use crate::timers::{Timers, sortable, split_time};

const ROWS: u8 = 0;
const SESSIONS: u8 = 1;
const TIMERS: u8 = 2;

/// Sessions are disjoint and at least one gap long, so a row touches no more of them.
const MERGED_MAX: usize = 2;
const FIRST_PAGE_LEN: usize = 8;

#[derive(Debug)]
struct SessionOperator {
    rows: RowLoop,
    sessions: Sessions,
}

#[derive(Debug)]
struct Sessions {
    keys: Vec<usize>,
    time: usize,
    gap_ms: i64,
    rows: Table,
    open: Table,
    timers: Timers,
    sequence: u64,
    /// The bounds of the session of `partition` whose rows are being emitted.
    closing: Option<(i64, i64)>,
    partition: Vec<u8>,
    cursor: Cursor,
    found: Entries,
    key: Vec<u8>,
    value: Vec<u8>,
}

pub(super) fn build(plan: &Over, gap_ms: i64, setup: &Setup) -> Box<dyn Operator> {
    let sessions = Sessions {
        keys: plan.keys.clone(),
        time: plan.time,
        gap_ms,
        rows: setup.table(ROWS),
        open: setup.table(SESSIONS),
        timers: Timers::new(setup.table(TIMERS)),
        sequence: 0,
        closing: None,
        partition: Vec::new(),
        cursor: Cursor::default(),
        found: Entries::default(),
        key: Vec::new(),
        value: Vec::new(),
    };
    Box::new(SessionOperator { rows: RowLoop::default(), sessions })
}

impl Operator for SessionOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, _| self.sessions.add(input, cx))
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let mut budget = Budget::default();
        while !budget.is_exhausted(cx) {
            if let Some(bounds) = self.sessions.closing {
                budget.spend(self.sessions.emit_next(bounds, cx)?);
            } else if !self.sessions.close_next(cx)? {
                return Ok(Step::Done);
            }
        }
        Ok(Step::Yield)
    }

    /// A session is still open when the watermark is at its end, one past the time of its rows.
    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        Progress::min_of(inputs).delayed(1)
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_uint(out, self.sessions.sequence);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.sessions.sequence = reader.uint()?;
        Ok(())
    }
}

impl Sessions {
    fn add(&mut self, Input { port, row, meta, .. }: Input<'_>, cx: &mut Context<'_>) -> StepResult {
        let Some(time) = event_time(row, self.time, meta, cx) else { return Ok(Step::Done) };
        let watermark = cx.watermark();
        if time.saturating_add(self.gap_ms) < watermark {
            cx.counts.late[0] += meta.weight.unsigned_abs();
            cx.side.late(port, row, meta, time, watermark);
            return Ok(Step::Done);
        }
        row.key(&self.keys, &mut self.partition);
        self.merge(time, cx.state)?;
        self.key.clear();
        self.key.extend(sortable(time));
        put_sequence(&mut self.key, self.sequence);
        self.sequence += 1;
        self.value.clear();
        put_int(&mut self.value, meta.weight);
        meta.arrival.encode(&mut self.value);
        self.value.extend_from_slice(row.bytes());
        cx.state.put(self.rows.group(&self.partition), &self.key, &self.value)?;
        cx.counts.kept[0] += meta.weight.unsigned_abs();
        cx.counts.assigned += meta.weight.unsigned_abs();
        Ok(Step::Done)
    }

    /// Replaces the sessions that a row touches by one.
    fn merge(&mut self, time: i64, state: &mut Store) -> Result<(), StageError> {
        let group = self.open.group(&self.partition);
        let (mut start, mut end) = (time, time.saturating_add(self.gap_ms));
        state.scan(group, &sortable(time), MERGED_MAX, &mut self.found)?;
        for (key, value) in self.found.iter() {
            let (other_start, other_end) = (split_time(value)?.0, split_time(key)?.0);
            if other_start <= end {
                (start, end) = (start.min(other_start), end.max(other_end));
                state.delete(group, key)?;
                self.timers.cancel(state, other_end, &self.partition)?;
            }
        }
        state.put(group, &sortable(end), &sortable(start))?;
        self.timers.set(state, end, &self.partition, &sortable(start))
    }

    /// Starts to emit the next session that has ended. Returns false if there is none.
    fn close_next(&mut self, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let watermark = cx.watermark();
        self.timers.take_due(cx.state, watermark, 1, &mut self.found)?;
        let Some((timer, start)) = self.found.get(0) else { return Ok(false) };
        let (end, partition) = split_time(timer)?;
        cx.state.delete(self.open.group(partition), &sortable(end))?;
        partition.clone_into(&mut self.partition);
        self.cursor.seek(start, FIRST_PAGE_LEN);
        self.closing = Some((split_time(start)?.0, end));
        Ok(true)
    }

    /// Emits the next row of the closing session, if it has one. Returns its size.
    fn emit_next(&mut self, (start, end): (i64, i64), cx: &mut Context<'_>) -> Result<usize, StageError> {
        let group = self.rows.group(&self.partition);
        let (key, value) = match self.cursor.peek(cx.state, group)? {
            Some((key, value)) if split_time(key)?.0 <= end => (key, value),
            _ => {
                self.closing = None;
                return Ok(0);
            }
        };
        let (mut reader, bytes) = (Reader::new(value), value.len());
        let (weight, arrival) = (reader.int()?, ArrivalOrder::decode(&mut reader)?);
        cx.out.push_encoded(reader.take(reader.remaining())?)?;
        cx.out.push_int(start);
        cx.out.push_int(end);
        cx.out.finish_row(Meta::with_arrival(weight, end - 1, arrival))?;
        cx.state.delete(group, key)?;
        cx.counts.kept[0] -= weight.unsigned_abs();
        cx.counts.freed[0] += weight.unsigned_abs();
        self.cursor.advance();
        Ok(bytes)
    }
}

#[derive(Debug, Default)]
pub(super) struct SessionMigrator {
    sequence: u64,
}

impl Migrator for SessionMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.sequence = self.sequence.max(saved.uint()?);
        Ok(())
    }

    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let partition = if entry.table == TIMERS { split_time(entry.key)?.1 } else { entry.group };
        if !to.owns(partition)? {
            return Ok(());
        }
        if entry.table != ROWS {
            return to.put(entry);
        }
        let mut value = Reader::new(entry.value);
        to.kept[0] += value.int()?.unsigned_abs();
        ArrivalOrder::decode(&mut value)?;
        let value = to.migration.columns[0].suffix(entry.value, value.remaining())?;
        to.put(SavedEntry { value: &value, ..entry })
    }

    fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.sequence);
    }
}
