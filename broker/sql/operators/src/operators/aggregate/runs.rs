//! Sorts the partial aggregates of a batch query by key, so that each group is computed once and never
//! stored. Sorted runs are written to the store in blocks, and are never part of a snapshot.
//!
//! ```text
//!   group     the number of the block
//!   value     for each partial: bytes key, bytes record
//!   record    int time, arrival, the partial aggregate
//! ```

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, sort_prefix};
use leat_rows::{ArrivalOrder, Meta, Row};
use leat_state::Store;

use super::header::Header;
use super::pending::split_row;
use crate::operator::Table;
use crate::stage::StageError;

/// Runs repeat keys, so their number is limited. Further partials update stored groups instead.
const RUNS_MAX: usize = 64;

/// The partials of a group that are merged at once.
const GROUP_BYTES_MAX: usize = if cfg!(test) { 512 } else { 256 << 10 };

/// A partial that is not in a run yet.
#[derive(Debug)]
struct Entry {
    key_prefix: u128,
    bytes: Range<usize>,
}

/// The current partial of a run. The one with the least key is the greatest.
#[derive(Debug, Default)]
struct Cursor {
    key_prefix: u128,
    block: Vec<u8>,
    key: Range<usize>,
    /// The end of the record, which follows the key.
    end: usize,
    next_blocks: Range<u64>,
}

impl Cursor {
    fn key(&self) -> &[u8] {
        &self.block[self.key.clone()]
    }

    /// Returns false at the end of the run.
    fn advance(&mut self, state: &mut Store, table: Table) -> Result<bool, StageError> {
        if self.end == self.block.len() {
            let Some(number) = self.next_blocks.next().map(u64::to_be_bytes) else { return Ok(false) };
            (self.key, self.end) = (0..0, 0);
            if !state.get(table.group(&number), &[], &mut self.block)? {
                return Err(CorruptState("sorted partial aggregates are missing").into());
            }
            state.delete(table.group(&number), &[])?;
        }
        let mut reader = Reader::new(&self.block[self.end..]);
        let key = reader.bytes()?;
        let key_end = self.block.len() - reader.remaining();
        reader.bytes()?;
        (self.key_prefix, self.key) = (sort_prefix(key), key_end - key.len()..key_end);
        self.end = self.block.len() - reader.remaining();
        Ok(true)
    }
}

impl Ord for Cursor {
    #[inline]
    fn cmp(&self, other: &Cursor) -> Ordering {
        let by_key = other.key_prefix.cmp(&self.key_prefix).then_with(|| other.key().cmp(self.key()));
        by_key.then(other.next_blocks.end.cmp(&self.next_blocks.end))
    }
}

impl PartialOrd for Cursor {
    #[inline]
    fn partial_cmp(&self, other: &Cursor) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor {
    fn eq(&self, other: &Cursor) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Cursor {}

/// Partials of one key.
#[derive(Debug, Clone, Copy)]
pub(super) struct SortedGroup<'a> {
    pub(super) key: &'a [u8],
    /// The key has no other partials, and no stored group precedes it.
    pub(super) is_complete: bool,
    pub(super) records: Reader<'a>,
}

impl<'a> SortedGroup<'a> {
    /// The next partial after its header. The weight is the number of its rows.
    pub(super) fn read_partial(&mut self) -> Result<(Meta, Reader<'a>), CorruptState> {
        let mut record = Reader::new(self.records.bytes()?);
        let (time, arrival) = (record.int()?, ArrivalOrder::decode(&mut record)?);
        let added = Header::decode(&mut record)?.added;
        Ok((Meta::with_arrival(added.cast_signed(), time, arrival), record))
    }
}

#[derive(Debug)]
pub(super) struct Runs {
    table: Table,
    run_bytes: usize,
    /// The blocks of all cursors take a fraction of `run_bytes`.
    block_bytes: usize,
    data: Vec<u8>,
    entries: Vec<Entry>,
    cursors: BinaryHeap<Cursor>,
    block_count: u64,
    is_draining: bool,
    scratch: Vec<u8>,
}

impl Runs {
    pub(super) fn new(table: Table, run_bytes: usize) -> Runs {
        let (data, entries, cursors, scratch) = Default::default();
        let block_bytes = (run_bytes / RUNS_MAX / 8).max(256);
        Runs { table, run_bytes, block_bytes, data, entries, cursors, block_count: 0, is_draining: false, scratch }
    }

    pub(super) fn bytes(&self) -> usize {
        self.data.len() + self.entries.len() * size_of::<Entry>() + self.cursors.len() * 2 * self.block_bytes
    }

    /// Whether the partials must move to stored groups, which then take all further ones.
    pub(super) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Adds a row of the partial phase, or starts to drain and returns false.
    pub(super) fn push(&mut self, state: &mut Store, row: Row<'_>, meta: &Meta) -> Result<bool, StageError> {
        let ((key, partial), start) = (split_row(row)?, self.data.len());
        let retracts = Header::decode(&mut Reader::new(partial))?.retracted > 0;
        if retracts || self.cursors.len() == RUNS_MAX || row.bytes().len() > self.block_bytes {
            self.is_draining = true;
            return Ok(false);
        }
        self.scratch.clear();
        put_int(&mut self.scratch, meta.time);
        meta.arrival.encode(&mut self.scratch);
        self.scratch.extend_from_slice(partial);
        put_bytes(&mut self.data, key);
        put_bytes(&mut self.data, &self.scratch);
        self.entries.push(Entry { key_prefix: sort_prefix(key), bytes: start..self.data.len() });
        if self.bytes() >= self.run_bytes {
            self.finish_run(state)?;
        }
        Ok(true)
    }

    fn finish_run(&mut self, state: &mut Store) -> Result<(), StageError> {
        if self.entries.is_empty() {
            return Ok(());
        }
        let (data, mut entries) = (std::mem::take(&mut self.data), std::mem::take(&mut self.entries));
        let order = |entry: &Entry| (Reader::new(&data[entry.bytes.start..]).bytes().ok(), entry.bytes.start);
        entries.sort_unstable_by_key(|entry| entry.key_prefix);
        entries.chunk_by_mut(|a, b| a.key_prefix == b.key_prefix).for_each(|ties| ties.sort_unstable_by_key(order));
        let (first_block, mut block) = (self.block_count, Vec::new());
        for (index, entry) in entries.iter().enumerate() {
            block.extend_from_slice(&data[entry.bytes.clone()]);
            if block.len() >= self.block_bytes || index + 1 == entries.len() {
                state.put(self.table.group(&self.block_count.to_be_bytes()), &[], &block)?;
                self.block_count += 1;
                block.clear();
            }
        }
        let mut cursor = Cursor { next_blocks: first_block..self.block_count, ..Cursor::default() };
        cursor.advance(state, self.table)?;
        self.cursors.push(cursor);
        Ok(())
    }

    /// Removes partials of the least key. No partial can be added afterwards.
    pub(super) fn pop(&mut self, state: &mut Store) -> Result<Option<SortedGroup<'_>>, StageError> {
        self.finish_run(state)?;
        let Some(first) = self.cursors.peek() else { return Ok(None) };
        let (key_prefix, key_len) = (first.key_prefix, first.key.len());
        first.key().clone_into(&mut self.scratch);
        while let Some(mut cursor) = self.cursors.peek_mut() {
            if cursor.key_prefix != key_prefix || *cursor.key() != self.scratch[..key_len] {
                break;
            }
            if self.scratch.len() - key_len >= GROUP_BYTES_MAX {
                self.is_draining = true;
                break;
            }
            self.scratch.extend_from_slice(&cursor.block[cursor.key.end..cursor.end]);
            if !cursor.advance(state, self.table)? {
                PeekMut::pop(cursor);
            }
        }
        let (key, records) = self.scratch.split_at(key_len);
        Ok(Some(SortedGroup { key, is_complete: !self.is_draining, records: Reader::new(records) }))
    }
}
