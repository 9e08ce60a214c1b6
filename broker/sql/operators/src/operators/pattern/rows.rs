//! The rows of one key, by number. A small write-back cache holds them decoded, so a row that starts
//! no match never reaches the store.

use leat_plan::aggregate::ANY_ARRIVAL;
use leat_plan::graph::MatchRecognize;
use leat_rows::codec::{CorruptState, Reader};
use leat_rows::{ArrivalOrder, Batch, Meta, Row};
use leat_state::{Group, Store};
use leat_values::expr::EvalError;

use crate::operator::{Context, Table};
use crate::operators::sort_key::put_sequence;
use crate::side_outputs::Cause;
use crate::stage::StageError;

const CACHED_ROWS: u64 = 8;

/// Checkpoints are at the positions that are multiples of this.
pub(super) const CHECKPOINT_ROWS: u64 = 16;

/// The last byte of an entry's key.
pub(super) const ROW: u8 = 0;
const CHECKPOINT: u8 = 1;

/// Reads the time of a row, in milliseconds or microseconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeColumn {
    pub(super) column: Option<usize>,
    pub(super) units_per_ms: i64,
}

impl TimeColumn {
    pub(super) fn new(plan: &MatchRecognize) -> TimeColumn {
        let units_per_ms = if plan.micros_time.is_some() { leat_values::expr::time::MICROS_PER_MS } else { 1 };
        TimeColumn { column: plan.micros_time.or(plan.time), units_per_ms }
    }

    pub(super) fn of(self, row: Row<'_>) -> Option<i64> {
        row.int(self.column?)
    }
}

#[derive(Debug)]
struct Slot {
    number: Option<u64>,
    is_stored: bool,
    is_rejected: bool,
    arrival: ArrivalOrder,
    fields: Batch,
}

#[derive(Debug)]
pub(super) struct KeyRows {
    table: Table,
    time: TimeColumn,
    pub(super) key: Vec<u8>,
    /// The numbers of the retained rows.
    pub(super) first: u64,
    pub(super) end: u64,
    slots: [Slot; CACHED_ROWS as usize],
    entry: Vec<u8>,
    value: Vec<u8>,
}

fn slot_of(number: u64) -> usize {
    (number % CACHED_ROWS) as usize
}

fn entry_key(buffer: &mut Vec<u8>, number: u64, kind: u8) -> &[u8] {
    buffer.clear();
    put_sequence(buffer, number);
    buffer.push(kind);
    buffer
}

impl KeyRows {
    pub(super) fn new(table: Table, time: TimeColumn) -> KeyRows {
        let slot = |_| Slot {
            number: None,
            is_stored: false,
            is_rejected: false,
            arrival: ANY_ARRIVAL,
            fields: Batch::new(0),
        };
        let slots = std::array::from_fn(slot);
        KeyRows { table, time, key: Vec::new(), first: 0, end: 0, slots, entry: Vec::new(), value: Vec::new() }
    }

    pub(super) fn group(&self) -> Group<'_> {
        self.table.group(&self.key)
    }

    pub(super) fn push(&mut self, state: &mut Store, arrival: ArrivalOrder, fields: &[u8]) -> Result<(), StageError> {
        self.evict(state, slot_of(self.end))?;
        let slot = &mut self.slots[slot_of(self.end)];
        (slot.number, slot.is_stored, slot.is_rejected, slot.arrival) = (Some(self.end), false, false, arrival);
        self.end += 1;
        slot.fields.reset(0);
        Ok(slot.fields.push_encoded(fields)?)
    }

    /// Deletes the first row, and the checkpoint after it.
    pub(super) fn pop(&mut self, state: &mut Store) -> Result<(), StageError> {
        let (group, slot) = (self.table.group(&self.key), &mut self.slots[slot_of(self.first)]);
        if slot.number.take_if(|number| *number == self.first).is_none() || slot.is_stored {
            state.delete(group, entry_key(&mut self.entry, self.first, ROW))?;
        }
        self.first += 1;
        if self.first.is_multiple_of(CHECKPOINT_ROWS) {
            state.delete(group, entry_key(&mut self.entry, self.first, CHECKPOINT))?;
        }
        Ok(())
    }

    /// Empties the cache, before another key or a snapshot.
    pub(super) fn flush(&mut self, state: &mut Store) -> Result<(), StageError> {
        (self.first..self.end).take(self.slots.len()).try_for_each(|number| self.evict(state, slot_of(number)))
    }

    fn evict(&mut self, state: &mut Store, slot: usize) -> Result<(), StageError> {
        let slot = &mut self.slots[slot];
        let Some(number) = slot.number.take().filter(|_| !slot.is_stored) else { return Ok(()) };
        self.value.clear();
        self.value.push(slot.is_rejected.into());
        slot.arrival.encode(&mut self.value);
        self.value.extend_from_slice(slot.fields.pending().bytes());
        Ok(state.put(self.table.group(&self.key), entry_key(&mut self.entry, number, ROW), &self.value)?)
    }

    fn load(&mut self, state: &mut Store, number: u64) -> Result<(), StageError> {
        self.evict(state, slot_of(number))?;
        if !state.get(self.table.group(&self.key), entry_key(&mut self.entry, number, ROW), &mut self.value)? {
            return Err(CorruptState("a row of a partial match is missing").into());
        }
        let (slot, mut reader) = (&mut self.slots[slot_of(number)], Reader::new(&self.value));
        (slot.number, slot.is_stored, slot.is_rejected) = (Some(number), true, reader.byte()? != 0);
        slot.arrival = ArrivalOrder::decode(&mut reader)?;
        slot.fields.reset(0);
        Ok(slot.fields.push_encoded(reader.take(reader.remaining())?)?)
    }

    #[inline]
    pub(super) fn get(&mut self, state: &mut Store, number: u64) -> Result<Row<'_>, StageError> {
        if self.slots[slot_of(number)].number != Some(number) {
            self.load(state, number)?;
        }
        Ok(self.slots[slot_of(number)].fields.pending())
    }

    /// The row at a distance from another, if the key has it.
    #[inline]
    pub(super) fn shifted(&self, number: u64, shift: i32) -> Option<u64> {
        number.checked_add_signed(shift.into()).filter(|number| (self.first..self.end).contains(number))
    }

    pub(super) fn time(&mut self, state: &mut Store, number: u64) -> Result<Option<i64>, StageError> {
        let time = self.time;
        Ok(time.of(self.get(state, number)?))
    }

    /// For a result that stands for a row, and has its time unless it has a `deadline`.
    pub(super) fn meta(&mut self, state: &mut Store, number: u64, deadline: Option<i64>) -> Result<Meta, StageError> {
        let time = deadline.or(self.time(state, number)?).unwrap_or(0);
        Ok(Meta::with_arrival(1, time.div_euclid(self.time.units_per_ms), self.slots[slot_of(number)].arrival))
    }

    /// Reports a row for which an expression has failed, once however often it is evaluated.
    #[cold]
    pub(super) fn reject(&mut self, number: u64, error: EvalError, cx: &mut Context<'_>) -> Result<(), StageError> {
        let meta = self.meta(cx.state, number, None)?;
        let slot = &mut self.slots[slot_of(number)];
        if slot.is_rejected {
            return Ok(());
        }
        cx.counts.rejected += 1;
        cx.side.push(0, slot.fields.pending(), &meta, Cause::Rejected(error));
        (slot.is_rejected, slot.is_stored) = (true, false);
        self.evict(cx.state, slot_of(number))
    }

    pub(super) fn put_checkpoint(
        &mut self,
        state: &mut Store,
        position: u64,
        threads: &[u8],
    ) -> Result<(), StageError> {
        Ok(state.put(self.table.group(&self.key), entry_key(&mut self.entry, position, CHECKPOINT), threads)?)
    }

    pub(super) fn has_checkpoint(
        &mut self,
        state: &mut Store,
        position: u64,
        threads: &[u8],
    ) -> Result<bool, StageError> {
        let entry = entry_key(&mut self.entry, position, CHECKPOINT);
        Ok(state.get(self.table.group(&self.key), entry, &mut self.value)? && self.value == threads)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.value.capacity() + self.slots.iter().map(|slot| slot.fields.memory_bytes()).sum::<usize>()
    }
}
