//! The build side in memory: entries back to back, and an open-addressed index of their hashes.
//! Entries with the same hash are chained in the order of their arrival. The index never grows.

use std::hash::BuildHasher;
use std::hint::black_box;

use foldhash::quality::RandomState;

use super::entry::{self, Entry, NONE, PREFIX_BYTES, Tag};
use super::spool::{CHUNK_BYTES, Spool};

const SLOTS_PER_ROW: usize = 2;
const INDEX_BYTES_PER_ROW: usize = SLOTS_PER_ROW * size_of::<Slot>();

/// The offsets of the first and the last entry with a hash.
#[derive(Debug, Clone, Copy)]
struct Slot {
    hash: u32,
    first: u32,
    last: u32,
}

#[derive(Debug)]
pub(super) struct HashTable {
    data: Vec<u8>,
    slots: Vec<Slot>,
    /// Random, so that no choice of keys fills adjacent slots.
    hasher: RandomState,
    rows: usize,
}

impl HashTable {
    /// The size of a table with all rows of a spool.
    pub(super) fn bytes_for(spool: &Spool) -> usize {
        spool.bytes + spool.rows * INDEX_BYTES_PER_ROW
    }

    pub(super) fn empty() -> HashTable {
        HashTable::with_capacity(0, 0)
    }

    /// A table that takes chunks of a spool for as long as [`HashTable::used_bytes`] is within `bytes_max`.
    pub(super) fn new(spool: &Spool, bytes_max: usize) -> HashTable {
        let rows_max = bytes_max / (PREFIX_BYTES + INDEX_BYTES_PER_ROW) + CHUNK_BYTES.div_ceil(PREFIX_BYTES);
        HashTable::with_capacity(spool.rows.min(rows_max), spool.bytes.min(bytes_max + 2 * CHUNK_BYTES))
    }

    fn with_capacity(rows: usize, bytes: usize) -> HashTable {
        let slots = vec![Slot { hash: 0, first: NONE, last: NONE }; rows * SLOTS_PER_ROW + 1];
        HashTable { data: Vec::with_capacity(bytes), slots, hasher: RandomState::default(), rows: 0 }
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.data.len() + self.rows * INDEX_BYTES_PER_ROW
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.data.capacity() + self.slots.len() * size_of::<Slot>()
    }

    #[inline]
    fn home(&self, hash: u32) -> usize {
        (((self.hasher.hash_one(hash) >> 32) * self.slots.len() as u64) >> 32) as usize
    }

    /// The slot that has a hash, or would get it.
    #[inline]
    fn locate(&self, hash: u32) -> usize {
        let mut index = self.home(hash);
        while self.slots[index].first != NONE && self.slots[index].hash != hash {
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
        index
    }

    /// No branch depends on these loads, so their cache misses overlap.
    #[inline]
    fn prefetch(&self, hashes: impl Iterator<Item = u32>) {
        black_box(hashes.fold(0, |all, hash| all ^ self.slots[self.home(hash)].first));
    }

    /// Adds the entries of a chunk, and returns their number.
    pub(super) fn insert(&mut self, chunk: &[u8]) -> usize {
        self.prefetch(Entry::all(chunk).map(|entry| entry.tag().hash));
        let (mut offset, rows_before) = (self.data.len() as u32, self.rows);
        self.data.reserve_exact(chunk.len());
        self.data.extend_from_slice(chunk);
        for entry in Entry::all(chunk) {
            let hash = entry.tag().hash;
            let index = self.locate(hash);
            let slot = &mut self.slots[index];
            match std::mem::replace(&mut slot.last, offset) {
                NONE => (slot.hash, slot.first) = (hash, offset),
                last => entry::set_next(&mut self.data[last as usize..], offset),
            }
            offset += entry.bytes().len() as u32;
            self.rows += 1;
        }
        self.rows - rows_before
    }

    /// Replaces `offsets` with that of the first entry for each hash.
    pub(super) fn find_all(&self, tags: &[Tag], offsets: &mut Vec<u32>) {
        self.prefetch(tags.iter().map(|tag| tag.hash));
        offsets.clear();
        offsets.extend(tags.iter().map(|tag| self.slots[self.locate(tag.hash)].first));
        let byte = |at: usize| self.data.get(at).copied().unwrap_or(0);
        black_box(offsets.iter().fold(0, |all, &at| all ^ byte(at as usize) ^ byte(at.saturating_add(40) as usize)));
    }

    /// `None` for [`NONE`], and after the last entry.
    #[inline]
    pub(super) fn get(&self, offset: u32) -> Option<Entry<'_>> {
        Entry::first(self.data.get(offset as usize..)?)
    }

    #[inline]
    pub(super) fn set_matched(&mut self, offset: u32) {
        entry::set_matched(&mut self.data[offset as usize..]);
    }
}
