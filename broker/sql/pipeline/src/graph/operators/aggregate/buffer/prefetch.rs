//! Loads what the next rows will update into the CPU's cache.
//!
//! Adding a row to a large buffer takes several cache misses, each of which waits for the previous
//! one. Taking one step for many rows at a time overlaps them.

use std::hint::black_box;

use hashbrown::HashTable;

use super::Buffer;
use crate::aggregate::Accumulator;
use crate::graph::operators::aggregate::arguments::Arguments;
use crate::graph::row::{Batch, Row};

/// The number of rows that one call prepares for.
pub(in crate::graph::operators::aggregate) const PREFETCH_ROWS: usize = 64;

/// Fewer groups and values stay in the cache anyway.
const ENTRIES_MIN: usize = 8192;

impl Buffer {
    /// Prepares for the rows from `first` on, whose keys are in these columns. Changes no group.
    #[inline]
    pub(in crate::graph::operators::aggregate) fn prefetch(
        &mut self,
        (rows, first): (&Batch, usize),
        keys: &[usize],
        arguments: &Arguments,
    ) {
        if self.groups.len() + self.values.len() >= ENTRIES_MIN {
            let rows = std::array::from_fn(|index| rows.get(first + index).map(|(row, _)| row));
            self.prefetch_rows(&rows, keys, arguments);
        }
    }

    #[inline(never)]
    fn prefetch_rows(&mut self, rows: &[Option<Row<'_>>; PREFETCH_ROWS], keys: &[usize], arguments: &Arguments) {
        let hashes = rows.map(|row| {
            row?.key(keys, &mut self.scratch);
            Some(self.group_hash(self.latest_slot, &self.scratch))
        });
        let groups = find_all(&self.group_index, &hashes);
        touch(&groups, |index| {
            let group = &self.groups[index];
            group.key.start ^ group.bytes ^ (group.slot.0 ^ group.time ^ group.arrival.max_event_time) as usize
        });
        touch(&groups, |index| {
            let accumulators = self.accumulators[index * self.grows.len()..].iter().take(self.grows.len());
            accumulators.filter(|accumulator| matches!(accumulator, Accumulator::Count(_))).count()
        });
        touch(&groups, |index| self.byte_at(self.groups[index].key.start));

        for (set_index, set) in self.calls.sets.iter().enumerate() {
            let Some(column) = arguments.column(set.calls[0]) else { continue };
            let hashes =
                std::array::from_fn(|at| Some(self.value_hash(groups[at]?, set_index, rows[at]?.field(column))));
            let values = find_all(&self.value_index, &hashes);
            touch(&values, |index| self.values[index].bytes.start ^ self.values[index].amount as usize);
            touch(&values, |index| self.byte_at(self.values[index].bytes.start));
        }
    }

    #[inline(always)]
    fn byte_at(&self, index: usize) -> usize {
        self.data.get(index).map_or(0, |&byte| byte.into())
    }
}

/// The index of the entry that each hash probably belongs to.
fn find_all(table: &HashTable<(u64, usize)>, hashes: &[Option<u64>; PREFETCH_ROWS]) -> [Option<usize>; PREFETCH_ROWS] {
    hashes.map(|hash| hash.and_then(|hash| table.find(hash, |&(other, _)| other == hash)).map(|&(_, index)| index))
}

#[inline(always)]
fn touch(indexes: &[Option<usize>], load: impl Fn(usize) -> usize) {
    black_box(indexes.iter().flatten().fold(0, |sum, &index| sum ^ load(index)));
}
