//! A sorted map whose entries are packed into blocks, so that each costs few bytes beyond its own.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use leat_rows::codec::{Reader, put_bytes, put_int, put_len};

/// A larger block is split. A search within a block is linear.
const BLOCK_BYTES_MAX: usize = 2 << 10;

/// Blocks grow in these steps, since doubling would waste a quarter of the memory.
const GROWTH_BYTES: usize = 256;

/// The approximate memory of a block in the tree, apart from its bytes and those of its bound.
const BLOCK_OVERHEAD_BYTES: usize = 96;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) key: &'a [u8],
    /// Where the record's own key starts in `key`.
    pub(super) key_start: usize,
    pub(super) offset: i64,
    /// The rest of the record; empty if only the log has it.
    pub(super) record: &'a [u8],
}

impl<'a> Entry<'a> {
    fn read(reader: &mut Reader<'a>) -> Option<Entry<'a>> {
        let (key, key_start) = (reader.bytes().ok()?, reader.uint().ok()? as usize);
        Some(Entry { key, key_start, offset: reader.int().ok()?, record: reader.bytes().ok()? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.key);
        put_len(out, self.key_start);
        put_int(out, self.offset);
        put_bytes(out, self.record);
    }
}

/// Each entry of a block, with its start and end.
fn entries_of(block: &[u8]) -> impl Iterator<Item = (usize, usize, Entry<'_>)> {
    let mut reader = Reader::new(block);
    std::iter::from_fn(move || {
        let start = block.len() - reader.remaining();
        let entry = Entry::read(&mut reader)?;
        Some((start, block.len() - reader.remaining(), entry))
    })
}

#[derive(Debug, Default)]
pub(super) struct Entries {
    /// By the lower bounds of their keys. The first bound is empty.
    blocks: BTreeMap<Box<[u8]>, Vec<u8>>,
    bytes: usize,
}

impl Entries {
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The entries whose keys start with `prefix`, in order.
    pub(super) fn with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = Entry<'a>> {
        let first = self.blocks.range::<[u8], _>((Unbounded, Included(prefix))).next_back();
        let blocks = self.blocks.range::<[u8], _>((Included(first.map_or(prefix, |(bound, _)| &**bound)), Unbounded));
        let entries = blocks.flat_map(|(_, block)| entries_of(block)).map(|(_, _, entry)| entry);
        entries.skip_while(move |entry| entry.key < prefix).take_while(move |entry| entry.key.starts_with(prefix))
    }

    /// Adds an entry, or replaces that of its key.
    pub(super) fn insert(&mut self, entry: Entry<'_>) {
        let mut encoded = Vec::with_capacity(entry.key.len() + entry.record.len() + 32);
        entry.write(&mut encoded);
        let Some((_, block)) = self.blocks.range_mut::<[u8], _>((Unbounded, Included(entry.key))).next_back() else {
            return self.add_block(Box::default(), encoded);
        };
        let next = entries_of(block).find(|(_, _, other)| other.key >= entry.key);
        let replaced = match next {
            Some((start, end, other)) if other.key == entry.key => start..end,
            Some((start, ..)) => start..start,
            None => block.len()..block.len(),
        };
        self.bytes -= block.capacity();
        let capacity = (block.len() - replaced.len() + encoded.len()).next_multiple_of(GROWTH_BYTES);
        block.reserve_exact(capacity.saturating_sub(block.len()));
        block.splice(replaced, encoded);
        let second_half = split(block);
        self.bytes += block.capacity();
        if let Some((bound, block)) = second_half {
            self.add_block(bound, block);
        }
    }

    /// Removes the entries before an offset and, unless `keeps_records`, the records of the others.
    pub(super) fn shrink(&mut self, start_offset: i64, keeps_records: bool) {
        let (mut bound, mut packed) = (Box::<[u8]>::default(), Vec::new());
        for block in std::mem::take(self).blocks.into_values() {
            for (_, _, entry) in entries_of(&block).filter(|(_, _, entry)| entry.offset >= start_offset) {
                if packed.len() >= BLOCK_BYTES_MAX / 2 {
                    self.add_block(std::mem::replace(&mut bound, entry.key.into()), packed.clone());
                    packed.clear();
                }
                Entry { record: if keeps_records { entry.record } else { &[] }, ..entry }.write(&mut packed);
            }
        }
        self.add_block(bound, packed);
    }

    fn add_block(&mut self, bound: Box<[u8]>, block: Vec<u8>) {
        self.bytes += bound.len() + block.capacity() + BLOCK_OVERHEAD_BYTES;
        self.blocks.insert(bound, block);
    }
}

/// Removes the second half of a block that is too large, and returns it with its first key.
fn split(block: &mut Vec<u8>) -> Option<(Box<[u8]>, Vec<u8>)> {
    let len = Some(block.len()).filter(|len| *len > BLOCK_BYTES_MAX)?;
    let (start, _, first) = entries_of(block).skip(1).find(|(_, end, _)| *end > len / 2)?;
    let second_half = (Box::from(first.key), block[start..].to_vec());
    // The allocator would shrink it in place, and free nothing.
    *block = block[..start].to_vec();
    Some(second_half)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_equal_a_sorted_map() {
        let (mut entries, mut model) = (Entries::default(), BTreeMap::new());
        for offset in 0..10_000_i64 {
            let key = (offset * 7_919 % 3_001).to_string().into_bytes();
            let record = vec![1_u8; if offset % 97 == 0 { 3_000 } else { offset as usize % 50 }];
            entries.insert(Entry { key: &key, key_start: 0, offset, record: &record });
            model.insert(key, (offset, record));
            if offset == 8_000 {
                entries.shrink(6_000, false);
                model.retain(|_, (offset, _)| *offset >= 6_000);
                model.values_mut().for_each(|(_, record)| record.clear());
            }
        }
        for prefix in ["", "0", "17", "2999", "x"].map(str::as_bytes) {
            let expected = model.iter().filter(|(key, _)| key.starts_with(prefix));
            let expected = expected.map(|(key, (offset, record))| Entry { key, key_start: 0, offset: *offset, record });
            assert!(entries.with_prefix(prefix).eq(expected));
        }
    }
}
