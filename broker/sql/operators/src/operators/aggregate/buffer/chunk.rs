//! Finds the groups of a chunk's rows, and updates their accumulators a call at a time.
//!
//! Adding a row to a large buffer takes several cache misses, each of which waits for the previous
//! one. Taking one step for many rows at a time overlaps them.

use std::hint::black_box;

use leat_plan::Function;
use leat_plan::aggregate::Accumulator;
use leat_rows::chunk::{CHUNK_ROWS, Chunk, Selection, indexes, select};
use leat_rows::{Meta, Row};

use super::index::Index;
use super::keys::Key;
use super::{Buffer, Slot, group_scope, value_scope};
use crate::eval::NumberKind;
use crate::operators::aggregate::arguments::ChunkArguments;
use crate::stage::StageError;

/// Fewer groups and values stay in the cache anyway.
const GROUPS_MIN: usize = 256;
const VALUES_MIN: usize = 4096;

/// The index of each row's group.
type GroupIndexes = [usize; CHUNK_ROWS];

impl Buffer {
    /// The rows whose key has a group in this slot, and these groups.
    #[inline(never)]
    pub(in super::super) fn find_groups(
        &self,
        chunk: Chunk<'_>,
        columns: &[usize],
        slot: Slot,
    ) -> (Selection, GroupIndexes) {
        let (count, mut groups, mut copies) = (chunk.metas.len(), [0; CHUNK_ROWS], Vec::new());
        if self.groups.is_empty() {
            return (0, groups);
        }
        if columns.is_empty() && slot.1 == 0 {
            return (chunk.all(), groups);
        }
        let (mut keys, mut hashes) = ([Key::Inline(0); CHUNK_ROWS], [0; CHUNK_ROWS]);
        read_keys(chunk, columns, &mut copies, &mut keys[..count]);
        for (hash, key) in hashes.iter_mut().zip(&keys[..count]) {
            *hash = self.keys.hash(group_scope(slot), *key);
        }
        find_all(&self.group_index, &hashes[..count], &mut groups);
        if self.groups.len() >= GROUPS_MIN {
            touch(&groups[..count], |index| self.groups[index].added as usize);
        }
        let found = match self.only_slot == Some(slot) {
            true => select(chunk.all(), |index| self.keys.is_equal(&self.groups[groups[index]].key, keys[index])),
            false => select(chunk.all(), |index| self.is_group(groups[index], keys[index], slot)),
        };
        (found, groups)
    }

    /// Like [`Buffer::count_row`], for rows that have the windows of their groups.
    #[inline(never)]
    pub(in super::super) fn count_rows(&mut self, metas: &[Meta], indexes: &GroupIndexes) {
        let groups = self.groups.as_mut_slice();
        for (meta, &index) in metas.iter().zip(indexes) {
            groups[index].count(meta);
        }
    }

    /// Loads the set values that the rows will update into the CPU's cache.
    pub(in super::super) fn prefetch_values(&self, arguments: &ChunkArguments<'_>, groups: &GroupIndexes) {
        for (set_index, set) in self.calls.sets.iter().enumerate().filter(|_| self.values.len() >= VALUES_MIN) {
            let (mut hashes, mut values) = ([0; CHUNK_ROWS], [0; CHUNK_ROWS]);
            for index in indexes(arguments.rows(set.calls[0])) {
                let value = Key::new(arguments.field(index, set.calls[0]));
                hashes[index] = self.keys.hash(value_scope(groups[index], set_index), value);
            }
            find_all(&self.value_index, &hashes, &mut values);
            touch(&values, |index| self.values[index].group as usize);
            if self.keys.has_long() {
                touch(&values, |index| self.keys.touch(&self.values[index].bytes));
            }
        }
    }

    /// The accumulators that [`Buffer::add_columns`] leaves out; `None` if there are neither such
    /// nor sets. They can fill the buffer, so rows are added to them one by one.
    pub(in super::super) fn row_accumulators(&self, arguments: &ChunkArguments<'_>) -> Option<Vec<usize>> {
        let is_column =
            |call: usize| self.calls.all[call].function == Function::Count || arguments.numbers(call).is_some();
        let positions: Vec<_> = (0..self.grows.len()).filter(|&at| !is_column(self.calls.inline[at])).collect();
        (!positions.is_empty() || !self.calls.sets.is_empty()).then_some(positions)
    }

    /// Adds the selected rows to the counts, and to the accumulators of numbers.
    #[inline(never)]
    pub(in super::super) fn add_columns(
        &mut self,
        arguments: &ChunkArguments<'_>,
        selection: Selection,
        groups: &GroupIndexes,
    ) -> Result<(), StageError> {
        let (metas, per_group) = (arguments.chunk.metas, self.grows.len());
        let accumulators = self.accumulators.as_mut_slice();
        for (position, &index) in self.calls.inline.iter().enumerate() {
            let (call, rows) = (&self.calls.all[index], selection & arguments.rows(index));
            let at = |row: usize| groups[row] * per_group + position;
            if call.function == Function::Count {
                for row in indexes(rows) {
                    if let Accumulator::Count(count) = &mut accumulators[at(row)] {
                        *count += metas[row].weight;
                    }
                }
            } else if let Some(numbers) = arguments.numbers(index) {
                let values = &numbers.values;
                // Whether a sum of doubles overflows depends on the order, so no row may overtake another.
                let first_general = match numbers.kind {
                    NumberKind::Int => indexes(rows)
                        .find(|&row| !accumulators[at(row)].try_add_int(call, values[row], metas[row].weight)),
                    NumberKind::Double => indexes(rows).find(|&row| {
                        let double = f64::from_bits(values[row].cast_unsigned());
                        !accumulators[at(row)].try_add_double(call, double, metas[row].weight)
                    }),
                    NumberKind::Decimal(_) => indexes(rows)
                        .find(|&row| !accumulators[at(row)].try_add_unscaled(values[row], metas[row].weight)),
                };
                for row in indexes(first_general.map_or(0, |first| rows >> first << first)) {
                    self.scratch.clear();
                    numbers.write(row, &mut self.scratch);
                    accumulators[at(row)].add_encoded(call, &self.scratch, metas[row].weight, &metas[row].arrival)?;
                }
            }
        }
        Ok(())
    }
}

/// Only keys whose columns are not adjacent are copied.
#[inline(always)]
fn read_keys<'a>(chunk: Chunk<'a>, columns: &[usize], copies: &'a mut Vec<u8>, keys: &mut [Key<'a>]) {
    let adjacent = columns.first().map_or(0..0, |&first| first..first + columns.len());
    if columns.iter().copied().eq(adjacent.clone()) {
        for (index, key) in keys.iter_mut().enumerate() {
            *key = Key::new(chunk.row(index).columns(adjacent.clone()).map(Row::bytes).unwrap_or_default());
        }
        return;
    }
    let mut bounds = [0; CHUNK_ROWS + 1];
    copies.reserve(keys.len() * 32);
    for index in indexes(chunk.all()) {
        columns.iter().for_each(|&column| chunk.row(index).put_field(column, copies));
        bounds[index + 1] = copies.len();
    }
    let copies: &'a [u8] = copies;
    for (index, key) in keys.iter_mut().enumerate() {
        *key = Key::new(&copies[bounds[index]..bounds[index + 1]]);
    }
}

/// Sets the position that each hash probably belongs to, or 0 if it has none.
#[inline(always)]
fn find_all(index: &Index, hashes: &[u32], positions: &mut [usize]) {
    touch(hashes, |hash| index.touch(hash));
    for (position, &hash) in positions.iter_mut().zip(hashes) {
        *position = index.find(hash, |_| true).unwrap_or(0);
    }
}

/// No branch depends on what is loaded, so the CPU does not wait for one load before the next.
#[inline(always)]
fn touch<T: Copy>(items: &[T], load: impl Fn(T) -> usize) {
    black_box(items.iter().fold(0, |sum, &item| sum ^ load(item)));
}
