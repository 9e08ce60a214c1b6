//! A list of byte strings with random access, whose first entries are in memory and whose others
//! are in the store. Most partitions are small, and so never touch the store.

use leat_rows::codec::CorruptState;
use leat_state::Store;

use crate::operator::Table;
use crate::stage::StageError;

const MEMORY_BYTES_MAX: usize = 32 << 10;

const MISSING_ENTRY: CorruptState = CorruptState("a row of a window's partition is missing");

/// Gives each list its own group in the store.
#[derive(Debug)]
pub(super) struct ListFactory {
    table: Table,
    next_id: u32,
}

impl ListFactory {
    pub(super) fn new(table: Table) -> ListFactory {
        ListFactory { table, next_id: 0 }
    }

    pub(super) fn create(&mut self) -> List {
        self.next_id += 1;
        let id = self.next_id.to_be_bytes();
        List { table: self.table, id, len: 0, bytes: Vec::new(), ends: Vec::new(), stored: Vec::new() }
    }
}

#[derive(Debug)]
pub(super) struct List {
    table: Table,
    id: [u8; 4],
    len: u64,
    /// The entries in memory, and where each ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// The entry that was last read from the store.
    stored: Vec<u8>,
}

impl List {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Entries in the store stay until later ones overwrite them.
    pub(super) fn clear(&mut self) {
        self.len = 0;
        self.bytes.clear();
        self.ends.clear();
    }

    pub(super) fn push(&mut self, state: &mut Store, entry: &[u8]) -> Result<(), StageError> {
        let bytes = self.bytes.len() + size_of_val(self.ends.as_slice()) + entry.len();
        if self.len == self.ends.len() as u64 && bytes <= MEMORY_BYTES_MAX {
            self.bytes.extend_from_slice(entry);
            self.ends.push(self.bytes.len());
        } else {
            state.put(self.table.group(&self.id), &self.len.to_be_bytes(), entry)?;
        }
        self.len += 1;
        Ok(())
    }

    pub(super) fn get(&mut self, state: &mut Store, index: u64) -> Result<&[u8], StageError> {
        if index < self.ends.len() as u64 {
            let index = index as usize;
            let start = index.checked_sub(1).map_or(0, |previous| self.ends[previous]);
            return Ok(&self.bytes[start..self.ends[index]]);
        }
        if index >= self.len || !state.get(self.table.group(&self.id), &index.to_be_bytes(), &mut self.stored)? {
            return Err(MISSING_ENTRY.into());
        }
        Ok(&self.stored)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.capacity() * size_of::<usize>() + self.stored.capacity()
    }
}

/// A list of numbers. Leading numbers that equal their index take no space: the first rows of groups
/// without ties, and the counts of values without nulls.
#[derive(Debug)]
pub(super) struct NumberList {
    implied_len: u64,
    rest: List,
}

impl NumberList {
    pub(super) fn new(lists: &mut ListFactory) -> NumberList {
        NumberList { implied_len: 0, rest: lists.create() }
    }

    pub(super) fn clear(&mut self) {
        self.implied_len = 0;
        self.rest.clear();
    }

    pub(super) fn push(&mut self, state: &mut Store, number: u64) -> Result<(), StageError> {
        if self.rest.len > 0 || number != self.implied_len {
            return self.rest.push(state, &number.to_le_bytes());
        }
        self.implied_len += 1;
        Ok(())
    }

    /// `None` beyond the end.
    pub(super) fn get(&mut self, state: &mut Store, index: u64) -> Result<Option<u64>, StageError> {
        Ok(match index.checked_sub(self.implied_len) {
            None => Some(index),
            Some(index) if index >= self.rest.len => None,
            Some(index) => Some(u64::from_le_bytes(*self.rest.get(state, index)?.first_chunk().ok_or(MISSING_ENTRY)?)),
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.rest.memory_bytes()
    }
}
