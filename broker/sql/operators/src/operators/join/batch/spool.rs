//! A queue of rows in the store, in chunks of many entries. It is never part of a snapshot.
//!
//! ```text
//!   group   the number of the spool, then that of the chunk
//!   value   entries
//! ```

use std::ops::Range;

use leat_rows::codec::CorruptState;
use leat_rows::{Meta, Row};
use leat_state::Store;

use super::entry::{self, Entry, Tag};
use crate::operator::Table;
use crate::operators::join::side::Header;
use crate::stage::StageError;

/// A chunk ends once it has this size.
pub(super) const CHUNK_BYTES: usize = if cfg!(test) { 60 } else { 30 << 10 };

/// Creates the spools of a join.
#[derive(Debug)]
pub(super) struct SpoolFactory {
    table: Table,
    count: u64,
}

impl SpoolFactory {
    pub(super) fn new(table: Table) -> SpoolFactory {
        SpoolFactory { table, count: 0 }
    }

    pub(super) fn create(&mut self) -> Spool {
        self.count += 1;
        let (table, id) = (self.table, self.count);
        Spool { table, id, chunks: 0..0, tail: Vec::new(), value: Vec::new(), rows: 0, bytes: 0 }
    }
}

#[derive(Debug)]
pub(super) struct Spool {
    table: Table,
    id: u64,
    chunks: Range<u64>,
    /// The last chunk, which is not in the store.
    tail: Vec<u8>,
    value: Vec<u8>,
    /// The number and the size of all entries that were ever pushed.
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl Spool {
    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.tail.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.tail.capacity() + self.value.capacity()
    }

    fn group_key(&self, chunk: u64) -> [u8; 16] {
        ((u128::from(self.id) << 64) | u128::from(chunk)).to_be_bytes()
    }

    #[inline]
    pub(super) fn push(
        &mut self,
        state: &mut Store,
        tag: Tag,
        key: &[u8],
        row: Row<'_>,
        meta: Meta,
    ) -> Result<(), StageError> {
        let start = self.tail.len();
        Header::new(meta).encode(row.bytes(), &mut self.value);
        entry::put(&mut self.tail, tag, key, &self.value);
        self.finish_entry(state, self.tail.len() - start)
    }

    #[inline]
    pub(super) fn push_entry(&mut self, state: &mut Store, entry: Entry<'_>) -> Result<(), StageError> {
        self.tail.extend_from_slice(entry.bytes());
        self.finish_entry(state, entry.bytes().len())
    }

    #[inline]
    fn finish_entry(&mut self, state: &mut Store, bytes: usize) -> Result<(), StageError> {
        self.rows += 1;
        self.bytes += bytes;
        if self.tail.len() >= CHUNK_BYTES { self.end_chunk(state, 2 * CHUNK_BYTES) } else { Ok(()) }
    }

    /// Moves the last chunk to the store, and keeps at most `spare_bytes` of its memory.
    pub(super) fn end_chunk(&mut self, state: &mut Store, spare_bytes: usize) -> Result<(), StageError> {
        if !self.tail.is_empty() {
            state.put(self.table.group(&self.group_key(self.chunks.end)), &[], &self.tail)?;
            self.chunks.end += 1;
            self.tail.clear();
        }
        self.tail.shrink_to(spare_bytes);
        Ok(())
    }

    /// Replaces `out` with one of the remaining chunks. Returns whether another one follows.
    pub(super) fn read(&self, state: &mut Store, index: u64, out: &mut Vec<u8>) -> Result<bool, StageError> {
        let chunk = self.chunks.start + index;
        if chunk >= self.chunks.end {
            out.clone_from(&self.tail);
        } else if !state.get(self.table.group(&self.group_key(chunk)), &[], out)? {
            return Err(CorruptState("queued rows of a join are missing").into());
        }
        Ok(chunk < self.chunks.end)
    }

    /// Moves the first chunk to `out`.
    pub(super) fn pop(&mut self, state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.read(state, 0, out)?;
        match self.chunks.next() {
            Some(chunk) => state.delete(self.table.group(&self.group_key(chunk)), &[])?,
            None => self.tail = Vec::new(),
        }
        Ok(())
    }
}
