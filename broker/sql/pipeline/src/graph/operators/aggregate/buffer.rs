//! The groups of the partial phase. They live in a few vectors that are reused, so neither a row
//! nor a new group allocates, and they are emitted in the order in which they were created.

mod prefetch;

use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

pub(super) use self::prefetch::PREFETCH_ROWS;
use super::arguments::Arguments;
use super::calls::{Calls, SetKind};
use super::header::Header;
use super::value_set::put_list_prefix;
use crate::aggregate::{Accumulator, ArrivalOrder};
use crate::codec::{CorruptState, Reader, put_bytes, put_int, put_len, tag};
use crate::graph::row::{Batch, Meta, Row};
use crate::stage::StageError;
use crate::window::{Span, WindowRange};

/// The buffer is full at this size, or once a group, which becomes a single record, has this size.
/// Emissions depend on these values and the estimates below, so they cannot change for a running
/// pipeline.
const BUFFER_BYTES_MAX: usize = 4 << 20;
const GROUP_BYTES_MAX: usize = 256 << 10;

/// The same limits in a batch query, which reads one partition at a time and writes no records.
const BATCH_BUFFER_BYTES_MAX: usize = 48 << 20;
const BATCH_GROUP_BYTES_MAX: usize = 16 << 20;

/// Estimated memory, besides keys and values.
const GROUP_BYTES: usize = 160;
const ACCUMULATOR_BYTES: usize = 48;
const VALUE_BYTES: usize = 64;

#[derive(Debug)]
struct Group {
    key: Range<usize>,
    /// Tells apart the groups of a key: their slice and their number of windows.
    slot: (i64, u64),
    header: Header,
    time: i64,
    arrival: ArrivalOrder,
    bytes: usize,
    /// The first and last of the group's values.
    values: Option<(usize, usize)>,
}

/// A value of one of a group's sets.
#[derive(Debug)]
struct SetValue {
    group: usize,
    set: usize,
    bytes: Range<usize>,
    amount: i64,
    next: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Buffer {
    calls: Calls,
    /// For each inline call, whether its accumulator grows with the number of rows.
    grows: Vec<bool>,
    groups: Vec<Group>,
    /// The accumulators of each group, one group after another.
    accumulators: Vec<Accumulator>,
    values: Vec<SetValue>,
    /// The bytes of keys and values.
    data: Vec<u8>,
    /// The hashes and indexes of groups, and of values.
    group_index: HashTable<(u64, usize)>,
    value_index: HashTable<(u64, usize)>,
    hasher: RandomState,
    /// The slot of the latest row, which the next rows probably have too.
    latest_slot: (i64, u64),
    bytes: usize,
    bytes_max: usize,
    group_bytes_max: usize,
    is_full: bool,
    scratch: Vec<u8>,
}

impl Buffer {
    pub(super) fn new(calls: Calls, is_batch: bool) -> Buffer {
        let grows = calls.inline().map(|call| !Accumulator::is_small(call)).collect();
        Buffer {
            calls,
            grows,
            groups: Vec::new(),
            accumulators: Vec::new(),
            values: Vec::new(),
            data: Vec::new(),
            group_index: HashTable::new(),
            value_index: HashTable::new(),
            hasher: RandomState::default(),
            latest_slot: (0, 0),
            bytes: 0,
            bytes_max: if is_batch { BATCH_BUFFER_BYTES_MAX } else { BUFFER_BYTES_MAX },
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
        self.groups.clear();
        self.accumulators.clear();
        self.values.clear();
        self.data.clear();
        self.group_index.clear();
        self.value_index.clear();
        (self.bytes, self.is_full) = (0, false);
    }

    /// Frees the memory of an empty buffer.
    pub(super) fn release(&mut self) {
        (self.groups, self.accumulators, self.values, self.data, self.scratch) = Default::default();
        (self.group_index, self.value_index) = Default::default();
    }

    /// Adds a row to the group of its key and slice, whose first window grows to include that of
    /// the row.
    #[inline]
    pub(super) fn add(
        &mut self,
        key: &[u8],
        (slice, windows): (i64, WindowRange),
        (row, meta): (Row<'_>, &Meta),
        arguments: &Arguments,
    ) -> Result<(), StageError> {
        let mut growth = 0;
        let slot = (slice, windows.count);
        self.latest_slot = slot;
        let hash = self.group_hash(slot, key);
        let is_same = |&(other_hash, at): &(u64, usize)| {
            other_hash == hash && self.groups[at].slot == slot && is_equal(&self.data[self.groups[at].key.clone()], key)
        };
        let index = match self.group_index.find(hash, is_same) {
            Some(&(_, index)) => index,
            None => {
                let start = self.accumulators.len();
                self.accumulators.extend(self.calls.inline().map(Accumulator::new));
                let sizes = self.accumulators[start..].iter().map(|new| ACCUMULATOR_BYTES + new.bytes());
                growth = GROUP_BYTES + key.len() + sizes.sum::<usize>();
                self.push_group(key, slice, Header { windows, added: 0, retracted: 0 }, meta.time, meta.arrival)
            }
        };
        let group = &mut self.groups[index];
        let Header { windows: WindowRange { first, .. }, added, retracted } = &mut group.header;
        *first = Span { start: first.start.min(windows.first.start), end: first.end.max(windows.first.end) };
        *(if meta.weight > 0 { added } else { retracted }) += meta.weight.unsigned_abs();
        (group.time, group.arrival) = (group.time.max(meta.time), group.arrival.max(meta.arrival));

        growth += self.add_to_accumulators(index, (row, meta), arguments)?;
        for set_index in 0..self.calls.sets.len() {
            let set = &self.calls.sets[set_index];
            let Some((value, amount)) = set.contribution(|call| arguments.get(row, call), meta.weight) else {
                continue;
            };
            self.scratch.clear();
            if let SetKind::ByArrival { .. } = set.kind {
                put_list_prefix(&mut self.scratch, row, meta.arrival);
            }
            growth += self.add_value(index, set_index, value, amount);
        }
        if growth > 0 {
            self.grow(index, growth);
        }
        Ok(())
    }

    #[inline(always)]
    fn group_hash(&self, slot: (i64, u64), key: &[u8]) -> u64 {
        self.hasher.hash_one((slot, key))
    }

    #[inline(always)]
    fn value_hash(&self, group: usize, set: usize, value: &[u8]) -> u64 {
        self.hasher.hash_one((group, set, value))
    }

    fn push_group(&mut self, key: &[u8], slice: i64, header: Header, time: i64, arrival: ArrivalOrder) -> usize {
        let (index, slot) = (self.groups.len(), (slice, header.windows.count));
        let hash = self.group_hash(slot, key);
        self.group_index.insert_unique(hash, (hash, index), |&(hash, _)| hash);
        let start = self.data.len();
        self.data.extend_from_slice(key);
        self.groups.push(Group { key: start..self.data.len(), slot, header, time, arrival, bytes: 0, values: None });
        index
    }

    fn grow(&mut self, group: usize, bytes: usize) {
        self.groups[group].bytes += bytes;
        self.bytes += bytes;
        self.is_full |= self.bytes >= self.bytes_max || self.groups[group].bytes >= self.group_bytes_max;
    }

    /// Returns an estimate of the additional memory.
    #[inline]
    fn add_to_accumulators(
        &mut self,
        group: usize,
        (row, meta): (Row<'_>, &Meta),
        arguments: &Arguments,
    ) -> Result<usize, StageError> {
        let mut growth = 0;
        let accumulators = &mut self.accumulators[group * self.grows.len()..];
        for ((accumulator, &call), &grows) in accumulators.iter_mut().zip(&self.calls.inline).zip(&self.grows) {
            let field = arguments.get(row, call);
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

    /// Adds a value with the prefix in `scratch`. Returns an estimate of the additional memory.
    #[inline]
    fn add_value(&mut self, group: usize, set: usize, value: &[u8], amount: i64) -> usize {
        let (index, kind) = (self.values.len(), self.calls.sets[set].kind);
        // A retraction and an addition of the same value move it to another position in a list.
        if !matches!(kind, SetKind::ByArrival { .. }) {
            let hash = self.value_hash(group, set, value);
            let is_same = |&(other_hash, at): &(u64, usize)| {
                let is_same =
                    |it: &SetValue| (it.group, it.set) == (group, set) && is_equal(&self.data[it.bytes.clone()], value);
                other_hash == hash && is_same(&self.values[at])
            };
            if let Some(&(_, at)) = self.value_index.find(hash, is_same) {
                let total = &mut self.values[at].amount;
                *total = if kind == SetKind::Distinct { *total | amount } else { *total + amount };
                return 0;
            }
            self.value_index.insert_unique(hash, (hash, index), |&(hash, _)| hash);
        }
        let start = self.data.len();
        self.data.extend_from_slice(&self.scratch);
        self.data.extend_from_slice(value);
        self.values.push(SetValue { group, set, bytes: start..self.data.len(), amount, next: None });
        match &mut self.groups[group].values {
            Some((_, last)) => self.values[std::mem::replace(last, index)].next = Some(index),
            none => *none = Some((index, index)),
        }
        VALUE_BYTES + self.scratch.len() + value.len()
    }

    /// Replaces `scratch` with the partial aggregate of a group.
    fn encode(&mut self, index: usize) {
        let (group, out) = (&self.groups[index], &mut self.scratch);
        out.clear();
        group.header.encode(out);
        for accumulator in self.accumulators[index * self.grows.len()..].iter_mut().take(self.grows.len()) {
            accumulator.normalize();
            accumulator.encode(out);
        }
        let mut next = group.values.map(|(first, _)| first);
        while let Some(value) = next.map(|at| &self.values[at]) {
            put_len(out, value.set);
            put_bytes(out, &self.data[value.bytes.clone()]);
            put_int(out, value.amount);
            next = value.next;
        }
    }

    /// Appends a group's row to the output.
    pub(super) fn emit(&mut self, index: usize, out: &mut Batch) -> Result<(), CorruptState> {
        self.encode(index);
        let group = &self.groups[index];
        out.push_encoded(&self.data[group.key.clone()])?;
        out.push_with(|data| {
            data.push(tag::BYTES);
            put_bytes(data, &self.scratch);
        });
        out.finish_row(Meta::with_arrival(group.header.added.max(1).cast_signed(), group.time, group.arrival))
    }

    pub(super) fn save(&mut self, out: &mut Vec<u8>) {
        put_len(out, self.groups.len());
        for index in 0..self.groups.len() {
            self.encode(index);
            let group = &self.groups[index];
            put_bytes(out, &self.data[group.key.clone()]);
            put_int(out, group.slot.0);
            put_int(out, group.time);
            group.arrival.encode(out);
            put_len(out, group.bytes);
            put_bytes(out, &self.scratch);
        }
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        for _ in 0..reader.len()? {
            let (key, slice, time) = (reader.bytes()?, reader.int()?, reader.int()?);
            let (arrival, bytes) = (ArrivalOrder::decode(reader)?, reader.uint()?);
            let mut partial = Reader::new(reader.bytes()?);
            let group = self.push_group(key, slice, Header::decode(&mut partial)?, time, arrival);
            self.grow(group, bytes.min(BUFFER_BYTES_MAX as u64) as usize);
            for call in self.calls.inline() {
                self.accumulators.push(Accumulator::decode(call, &mut partial)?);
            }
            while !partial.is_empty() {
                let (set, value, amount) = self.calls.read_value(&mut partial)?;
                self.add_value(group, set, value, amount);
            }
        }
        Ok(())
    }
}

/// Compares a short key without a call of `memcmp`, whose wide loads also reach into cache lines
/// that the key does not touch.
#[inline(always)]
fn is_equal(a: &[u8], b: &[u8]) -> bool {
    fn has_equal_ends<const LEN: usize>(a: &[u8], b: &[u8]) -> bool {
        a.first_chunk::<LEN>() == b.first_chunk() && a.last_chunk::<LEN>() == b.last_chunk()
    }
    match a.len() {
        len if len != b.len() => false,
        2..4 => has_equal_ends::<2>(a, b),
        4..8 => has_equal_ends::<4>(a, b),
        8..=16 => has_equal_ends::<8>(a, b),
        _ => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_in_any_byte_or_in_length_are_not_equal() {
        for len in 0..20 {
            let key = vec![7; len];
            assert!(is_equal(&key, &key.clone()) && !is_equal(&key, &vec![7; len + 1]));
            for index in 0..len {
                let mut other = key.clone();
                other[index] = 8;
                assert!(!is_equal(&key, &other), "byte {index} of {len}");
            }
        }
    }
}
