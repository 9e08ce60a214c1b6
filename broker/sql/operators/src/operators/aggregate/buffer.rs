//! The groups of the partial phase. They live in a few vectors that are reused, so neither a row
//! nor a new group allocates, and they are emitted in the order in which they were created.

mod chunk;
mod index;
mod keys;

use std::num::NonZeroU32;

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::Limits;
use leat_plan::window::{Span, WindowRange};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len, tag};
use leat_rows::{ArrivalOrder, Batch, Meta, Row};

use self::index::Index;
use self::keys::{Key, Keys, StoredKey};
use super::arguments::Arguments;
use super::calls::{Calls, SetKind};
use super::header::Header;
use super::value_set::put_list_prefix;
use crate::operator::IDLE_BUFFER_BYTES_MAX;
use crate::stage::StageError;

/// The buffer is also full once a group, which becomes a single record, has this size. Emissions
/// depend on it and on the estimates below, so they cannot change for a running pipeline.
const GROUP_BYTES_MAX: usize = 256 << 10;

/// The same limit in a batch query, which writes no records.
const BATCH_GROUP_BYTES_MAX: usize = 16 << 20;

/// Estimated memory, besides keys and values.
const GROUP_BYTES: usize = 160;
const ACCUMULATOR_BYTES: usize = 48;
const VALUE_BYTES: usize = 64;

/// Tells apart the groups of a key: their slice and their number of windows. It is the same for all
/// groups of an aggregation without windows, whose number is 0.
pub(super) type Slot = (i64, u64);

/// What every row of a group reads or changes, in one cache line.
#[derive(Debug)]
#[repr(align(64))]
struct Group {
    key: StoredKey,
    added: u64,
    retracted: u64,
    time: i64,
    arrival: ArrivalOrder,
}

impl Group {
    #[inline(always)]
    fn count(&mut self, meta: &Meta) {
        *(if meta.weight > 0 { &mut self.added } else { &mut self.retracted }) += meta.weight.unsigned_abs();
        self.time = self.time.max(meta.time);
        if meta.arrival > self.arrival {
            self.arrival = meta.arrival;
        }
    }
}

/// The rest of a group.
#[derive(Debug)]
struct Details {
    slot: Slot,
    first_window: Span,
    bytes: usize,
    /// The first and last of the group's values.
    values: Option<(u32, u32)>,
}

/// A value of one of a group's sets. The limits keep all positions far below 2^32.
#[derive(Debug)]
#[repr(align(32))]
struct SetValue {
    bytes: StoredKey,
    group: u32,
    set: u32,
    amount: i64,
}

#[inline(always)]
fn group_scope((slice, window_count): Slot) -> u64 {
    slice.cast_unsigned() ^ window_count.rotate_right(16)
}

#[inline(always)]
fn value_scope(group: usize, set: usize) -> u64 {
    group as u64 | (set as u64) << 32
}

#[derive(Debug)]
pub(super) struct Buffer {
    calls: Calls,
    /// For each inline call, whether its accumulator grows with the number of rows.
    grows: Vec<bool>,
    groups: Vec<Group>,
    details: Vec<Details>,
    /// The accumulators of each group, one group after another.
    accumulators: Vec<Accumulator>,
    values: Vec<SetValue>,
    /// For each value, the next one of its group.
    next_values: Vec<Option<NonZeroU32>>,
    keys: Keys,
    /// The slot of all groups, if they have the same.
    only_slot: Option<Slot>,
    group_index: Index,
    value_index: Index,
    bytes: usize,
    /// The most that the vectors have held since they were allocated.
    peak_bytes: usize,
    /// The number of groups and `bytes` when the buffer was last cleared.
    previous_size: (usize, usize),
    bytes_max: usize,
    group_bytes_max: usize,
    is_full: bool,
    scratch: Vec<u8>,
}

impl Buffer {
    pub(super) fn new(calls: Calls, is_batch: bool, limits: Limits) -> Buffer {
        let grows = calls.inline().map(|call| !Accumulator::is_small(call)).collect();
        Buffer {
            calls,
            grows,
            groups: Vec::new(),
            details: Vec::new(),
            accumulators: Vec::new(),
            values: Vec::new(),
            next_values: Vec::new(),
            keys: Keys::default(),
            only_slot: None,
            group_index: Index::default(),
            value_index: Index::default(),
            bytes: 0,
            peak_bytes: 0,
            previous_size: (0, 0),
            bytes_max: limits.buffer_bytes.unwrap_or(if is_batch {
                Limits::BATCH_BUFFER_BYTES
            } else {
                Limits::BUFFER_BYTES
            }),
            group_bytes_max: if is_batch { BATCH_GROUP_BYTES_MAX } else { GROUP_BYTES_MAX },
            is_full: false,
            scratch: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn clear(&mut self) {
        self.previous_size = (self.groups.len(), self.bytes);
        self.groups.clear();
        self.details.clear();
        self.accumulators.clear();
        self.values.clear();
        self.next_values.clear();
        self.keys.clear();
        self.group_index.clear();
        self.value_index.clear();
        self.peak_bytes = self.peak_bytes.max(self.bytes);
        (self.bytes, self.is_full) = (0, false);
    }

    /// Frees the memory of an empty buffer, unless it is little.
    pub(super) fn release(&mut self) {
        if !self.groups.is_empty() || self.peak_bytes <= IDLE_BUFFER_BYTES_MAX {
            return;
        }
        self.peak_bytes = 0;
        (self.groups, self.details, self.accumulators, self.values, self.next_values) = Default::default();
        (self.keys, self.scratch, self.group_index, self.value_index) = Default::default();
    }

    /// Adds a row to the group of its key and slice.
    #[inline]
    pub(super) fn add(
        &mut self,
        key: &[u8],
        (slice, windows): (i64, WindowRange),
        (row, meta): (Row<'_>, &Meta),
        arguments: &Arguments,
    ) -> Result<(), StageError> {
        let group = self.find_or_create(key, (slice, windows), meta);
        self.count_row(group, windows, meta);
        let argument = |call: usize| arguments.get(row, call);
        self.add_arguments(group, (row, meta), 0..self.grows.len(), |call| !argument(call).is_empty(), argument)
    }

    /// The index of the group of a key and slice.
    pub(super) fn find_or_create(&mut self, key: &[u8], (slice, windows): (i64, WindowRange), meta: &Meta) -> usize {
        let (slot, lookup) = ((slice, windows.count), Key::new(key));
        let hash = self.keys.hash(group_scope(slot), lookup);
        self.group_index.find(hash, |at| self.is_group(at, lookup, slot)).unwrap_or_else(|| {
            let growth = GROUP_BYTES + key.len() + self.push_accumulators();
            let index =
                self.push_group(key, slice, Header { windows, added: 0, retracted: 0 }, meta.time, meta.arrival);
            self.grow(index, growth);
            index
        })
    }

    /// Counts a row in a group, whose first window grows to include that of the row.
    #[inline(always)]
    pub(super) fn count_row(&mut self, index: usize, windows: WindowRange, meta: &Meta) {
        if windows.count > 0 {
            let first = &mut self.details[index].first_window;
            *first = Span { start: first.start.min(windows.first.start), end: first.end.max(windows.first.end) };
        }
        self.groups[index].count(meta);
    }

    /// Adds a row to a group's sets, and to its accumulators at these positions.
    #[inline(never)]
    pub(super) fn add_arguments<'a>(
        &mut self,
        index: usize,
        (row, meta): (Row<'_>, &Meta),
        positions: impl Iterator<Item = usize>,
        takes_row: impl Fn(usize) -> bool + Copy,
        argument: impl Fn(usize) -> &'a [u8] + Copy,
    ) -> Result<(), StageError> {
        let mut growth = self.add_to_accumulators(index, meta, positions, argument)?;
        for set_index in 0..self.calls.sets.len() {
            let set = &self.calls.sets[set_index];
            let Some((value, amount)) = set.contribution(takes_row, argument, meta.weight) else {
                continue;
            };
            growth += if let SetKind::ByArrival { .. } = set.kind {
                let mut entry = std::mem::take(&mut self.scratch);
                entry.clear();
                put_list_prefix(&mut entry, row, meta.arrival);
                entry.extend_from_slice(value);
                let growth = self.push_value(index, set_index, &entry, amount);
                self.scratch = entry;
                growth
            } else {
                self.add_value(index, set_index, value, amount)
            };
        }
        if growth > 0 {
            self.grow(index, growth);
        }
        Ok(())
    }

    #[inline(always)]
    fn is_group(&self, index: usize, key: Key<'_>, slot: Slot) -> bool {
        self.keys.is_equal(&self.groups[index].key, key)
            && (self.only_slot == Some(slot) || self.details[index].slot == slot)
    }

    /// Appends the accumulators of a new group, and returns an estimate of their memory.
    #[inline(never)]
    fn push_accumulators(&mut self) -> usize {
        let start = self.accumulators.len();
        self.accumulators.extend(self.calls.inline().map(Accumulator::new));
        self.accumulators[start..].iter().map(|new| ACCUMULATOR_BYTES + new.bytes()).sum()
    }

    /// Allocates a released buffer at once, since consecutive flushes have about as many groups.
    #[cold]
    fn preallocate(&mut self) {
        let (groups, bytes) = self.previous_size;
        let capacity = groups.next_power_of_two();
        self.groups.reserve(capacity);
        self.details.reserve(capacity);
        self.accumulators.reserve(capacity * self.grows.len());
        (self.group_index, self.peak_bytes) = (Index::with_capacity(capacity), bytes);
    }

    fn push_group(&mut self, key: &[u8], slice: i64, header: Header, time: i64, arrival: ArrivalOrder) -> usize {
        if self.groups.capacity() == 0 {
            self.preallocate();
        }
        let Header { windows, added, retracted } = header;
        let (index, slot, key) = (self.groups.len(), (slice, windows.count), Key::new(key));
        self.group_index.insert(self.keys.hash(group_scope(slot), key), index as u32);
        self.only_slot = (index == 0 || self.only_slot == Some(slot)).then_some(slot);
        self.groups.push(Group { key: self.keys.store(key), added, retracted, time, arrival });
        self.details.push(Details { slot, first_window: windows.first, bytes: 0, values: None });
        index
    }

    fn grow(&mut self, group: usize, bytes: usize) {
        self.details[group].bytes += bytes;
        self.bytes += bytes;
        self.is_full |= self.bytes >= self.bytes_max || self.details[group].bytes >= self.group_bytes_max;
    }

    /// Returns an estimate of the additional memory.
    #[inline]
    fn add_to_accumulators<'a>(
        &mut self,
        group: usize,
        meta: &Meta,
        positions: impl Iterator<Item = usize>,
        argument: impl Fn(usize) -> &'a [u8],
    ) -> Result<usize, StageError> {
        let mut growth = 0;
        let accumulators = &mut self.accumulators[group * self.grows.len()..];
        for at in positions {
            let (accumulator, call, grows) = (&mut accumulators[at], self.calls.inline[at], self.grows[at]);
            let field = argument(call);
            if field.is_empty() {
                continue;
            }
            let bytes_before = if grows { accumulator.bytes() } else { 0 };
            accumulator.add_encoded(&self.calls.all[call], field, meta.weight, &meta.arrival)?;
            if grows {
                growth += accumulator.bytes().saturating_sub(bytes_before);
            }
            // Accumulators do not report the size of their values, so assume that a long one is
            // kept.
            if field.len() > ACCUMULATOR_BYTES && !matches!(accumulator, Accumulator::Count(_)) {
                growth += field.len();
            }
        }
        Ok(growth)
    }

    /// Adds to the amount of a value. Returns an estimate of the additional memory.
    #[inline(always)]
    fn add_value(&mut self, group: usize, set: usize, value: &[u8], amount: i64) -> usize {
        let lookup = Key::new(value);
        let hash = self.keys.hash(value_scope(group, set), lookup);
        let is_same = |at: usize| {
            let other = &self.values[at];
            (other.group as usize, other.set as usize) == (group, set) && self.keys.is_equal(&other.bytes, lookup)
        };
        if let Some(at) = self.value_index.find(hash, is_same) {
            let total = &mut self.values[at].amount;
            *total = if self.calls.sets[set].kind == SetKind::Distinct { *total | amount } else { *total + amount };
            return 0;
        }
        self.value_index.insert(hash, self.values.len() as u32);
        self.push_value(group, set, value, amount)
    }

    /// Appends a value, and returns an estimate of its memory. Those of a list are never combined,
    /// since a retraction and an addition of the same value move it to another position.
    fn push_value(&mut self, group: usize, set: usize, value: &[u8], amount: i64) -> usize {
        let (index, bytes) = (self.values.len() as u32, self.keys.store(Key::new(value)));
        self.values.push(SetValue { bytes, group: group as u32, set: set as u32, amount });
        self.next_values.push(None);
        match &mut self.details[group].values {
            Some((_, last)) => self.next_values[std::mem::replace(last, index) as usize] = NonZeroU32::new(index),
            none => *none = Some((index, index)),
        }
        VALUE_BYTES + value.len()
    }

    /// Replaces `scratch` with the partial aggregate of a group.
    fn encode(&mut self, index: usize) {
        let (group, details, out) = (&self.groups[index], &self.details[index], &mut self.scratch);
        out.clear();
        let windows = WindowRange { first: details.first_window, count: details.slot.1 };
        Header { windows, added: group.added, retracted: group.retracted }.encode(out);
        for accumulator in self.accumulators[index * self.grows.len()..].iter_mut().take(self.grows.len()) {
            accumulator.normalize();
            accumulator.encode(out);
        }
        let first = details.values.map(|(first, _)| first);
        for at in std::iter::successors(first, |&at| self.next_values[at as usize].map(NonZeroU32::get)) {
            let value = &self.values[at as usize];
            put_len(out, value.set as usize);
            put_bytes(out, self.keys.get(&value.bytes));
            put_int(out, value.amount);
        }
    }

    /// Appends a group's row to the output.
    pub(super) fn emit(&mut self, index: usize, out: &mut Batch) -> Result<(), CorruptState> {
        self.encode(index);
        let group = &self.groups[index];
        out.push_encoded(self.keys.get(&group.key))?;
        out.push_with(|data| {
            data.push(tag::BYTES);
            put_bytes(data, &self.scratch);
        });
        out.finish_row(Meta::with_arrival(group.added.max(1).cast_signed(), group.time, group.arrival))
    }

    pub(super) fn save(&mut self, out: &mut Vec<u8>) {
        put_len(out, self.groups.len());
        for index in 0..self.groups.len() {
            self.encode(index);
            let group = &self.groups[index];
            put_bytes(out, self.keys.get(&group.key));
            put_int(out, self.details[index].slot.0);
            put_int(out, group.time);
            group.arrival.encode(out);
            put_len(out, self.details[index].bytes);
            put_bytes(out, &self.scratch);
        }
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        for _ in 0..reader.len()? {
            let (key, slice, time) = (reader.bytes()?, reader.int()?, reader.int()?);
            let (arrival, bytes) = (ArrivalOrder::decode(reader)?, reader.uint()?);
            let mut partial = Reader::new(reader.bytes()?);
            let group = self.push_group(key, slice, Header::decode(&mut partial)?, time, arrival);
            self.grow(group, bytes.min(Limits::BUFFER_BYTES as u64) as usize);
            for call in self.calls.inline() {
                self.accumulators.push(Accumulator::decode(call, &mut partial)?);
            }
            while !partial.is_empty() {
                let (set, value, amount) = self.calls.read_value(&mut partial)?;
                match self.calls.sets[set].kind {
                    SetKind::ByArrival { .. } => self.push_value(group, set, value, amount),
                    _ => self.add_value(group, set, value, amount),
                };
            }
        }
        Ok(())
    }
}
