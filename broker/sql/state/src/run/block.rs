//! A block of sorted entries with prefix compression, as in LevelDB.
//!
//! ```text
//! entry:  shared key length, suffix length, value tag, suffix, value
//! block:  entries, the u32 offset of each restart point, their u32 count
//! ```
//!
//! An entry at a restart point shares nothing with the one before it, so a search can start there.

use std::ops::Range;

use crate::Error;
use crate::cache::Block;
use crate::encoding::{compare, push_len, recycle, shared_len, take_len, value_tag};
use crate::key::KEY_CAPACITY_MAX;

const RESTART_INTERVAL_BYTES: usize = 256;

pub(super) const MALFORMED: Error = Error::Corrupt("a block of a state file is malformed");

#[derive(Default)]
pub(super) struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    /// Long keys are repeated less often, so that they cannot multiply the size of a run.
    next_restart: usize,
    last_key: Vec<u8>,
}

impl BlockBuilder {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.capacity() + self.restarts.capacity() * size_of::<u32>() + self.last_key.capacity()
    }

    /// Whether the block should end before an entry with this key. It should not while repeating
    /// a long prefix would cost much more than the block holds.
    #[inline]
    pub(super) fn is_full(&self, block_bytes: usize, next_key: &[u8]) -> bool {
        self.len() >= block_bytes && self.len() >= 2 * shared_len(&self.last_key, next_key)
    }

    #[inline]
    pub(super) fn add(&mut self, key: &[u8], value: Option<&[u8]>) {
        let mut shared = 0;
        if self.len() >= self.next_restart {
            self.restarts.push(self.len() as u32);
            self.next_restart = self.len() + RESTART_INTERVAL_BYTES + 3 * key.len();
        } else {
            shared = shared_len(&self.last_key, key);
        }
        push_len(&mut self.bytes, shared);
        push_len(&mut self.bytes, key.len() - shared);
        push_len(&mut self.bytes, value_tag(value));
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(value.unwrap_or_default());
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
    }

    /// Completes the block. [`BlockBuilder::reset`] starts the next.
    pub(super) fn finish(&mut self) -> &[u8] {
        self.bytes.extend(self.restarts.iter().flat_map(|offset| offset.to_be_bytes()));
        self.bytes.extend_from_slice(&(self.restarts.len() as u32).to_be_bytes());
        &self.bytes
    }

    pub(super) fn reset(&mut self, block_bytes: usize) {
        recycle(&mut self.bytes, 4 * block_bytes);
        recycle(&mut self.last_key, KEY_CAPACITY_MAX);
        self.restarts.clear();
        self.next_restart = 0;
    }
}

/// Splits a block into its entries and restart points.
fn split(block: &[u8]) -> Option<(&[u8], &[[u8; 4]])> {
    let (rest, count) = block.split_last_chunk()?;
    let restart_bytes = (u32::from_be_bytes(*count) as usize).checked_mul(4)?;
    let (entries, restarts) = rest.split_at(rest.len().checked_sub(restart_bytes)?);
    Some((entries, restarts.as_chunks().0))
}

/// Reads the shared length, suffix and value tag of an entry, and leaves `input` at its value.
#[inline]
fn take_key<'a>(input: &mut &'a [u8]) -> Option<(usize, &'a [u8], usize)> {
    let (shared, suffix_len, tag) = (take_len(input)?, take_len(input)?, take_len(input)?);
    Some((shared, input.split_off(..suffix_len)?, tag))
}

/// The offset of the last restart point whose key is at most `key`, or else of the first.
fn restart_before(entries: &[u8], restarts: &[[u8; 4]], key: &[u8]) -> Option<usize> {
    let (mut low, mut high, mut best) = (1, restarts.len(), 0);
    while low < high {
        let middle = (low + high) / 2;
        let offset = u32::from_be_bytes(restarts[middle]) as usize;
        if compare(take_key(&mut entries.get(offset..)?)?.1, key).is_le() {
            (low, best) = (middle + 1, offset);
        } else {
            high = middle;
        }
    }
    Some(best)
}

/// A position in a block.
#[derive(Default)]
pub(super) struct BlockCursor {
    block: Option<Block>,
    /// The entries after the current one.
    rest: Range<usize>,
    key: Vec<u8>,
    value: Option<Range<usize>>,
}

impl BlockCursor {
    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    #[inline]
    pub(super) fn value(&self) -> Option<&[u8]> {
        Some(&self.block.as_ref()?[self.value.clone()?])
    }

    /// Moves to the first entry of a block whose key is at least `key`. Returns false if none is.
    pub(super) fn seek(&mut self, block: Block, key: &[u8]) -> Result<bool, Error> {
        let rest = split(&block).and_then(|(entries, restarts)| {
            let start = if key.is_empty() { 0 } else { restart_before(entries, restarts, key)? };
            Some(start..entries.len())
        });
        let Some(rest) = rest else { return Err(MALFORMED) };
        (self.block, self.rest, self.value) = (Some(block), rest, None);
        self.key.clear();
        let mut matched = 0;
        while let Some(shared) = self.read_entry()? {
            // Thousands of entries can share a long prefix, so it is compared only once.
            matched = shared.min(matched);
            matched += shared_len(&self.key[matched..], &key[matched..]);
            if self.key.get(matched) >= key.get(matched) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Moves to the next entry. Returns false at the end of the block.
    #[inline]
    pub(super) fn advance(&mut self) -> Result<bool, Error> {
        Ok(self.read_entry()?.is_some())
    }

    /// Moves to the next entry, and returns how many bytes of the previous key it reuses.
    #[inline]
    fn read_entry(&mut self) -> Result<Option<usize>, Error> {
        let Some(block) = self.block.as_ref().filter(|_| !self.rest.is_empty()) else { return Ok(None) };
        let mut input = &block[self.rest.clone()];
        let Some((shared, suffix, tag)) = take_key(&mut input) else { return Err(MALFORMED) };
        let value_len = tag.saturating_sub(1);
        if shared > self.key.len() || value_len > input.len() {
            return Err(MALFORMED);
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(suffix);
        let value_start = self.rest.end - input.len();
        self.rest.start = value_start + value_len;
        self.value = (tag > 0).then_some(value_start..self.rest.start);
        Ok(Some(shared))
    }

    /// Lets go of the block.
    pub(super) fn release(&mut self) {
        self.block = None;
        recycle(&mut self.key, KEY_CAPACITY_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seek_finds_the_lower_bound_among_keys_with_a_shared_prefix() {
        for prefix_len in [0, 7, 300] {
            let prefix = "x".repeat(prefix_len);
            let mut keys: Vec<String> = (0..600).map(|number| format!("{prefix}{number}")).collect();
            keys.sort();
            let stored: Vec<&[u8]> = keys.iter().step_by(2).map(String::as_bytes).collect();
            let mut builder = BlockBuilder::default();
            for key in &stored {
                builder.add(key, None);
            }
            let block = Block::from(builder.finish().to_vec());
            let mut cursor = BlockCursor::default();
            for key in keys.iter().map(String::as_str).chain(["", "x", "y"]).map(str::as_bytes) {
                let is_found = cursor.seek(Block::clone(&block), key).unwrap();
                assert_eq!(is_found.then_some(cursor.key()), stored.iter().copied().find(|it| *it >= key));
            }
        }
    }
}
