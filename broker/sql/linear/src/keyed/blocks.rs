//! Cold states, packed into blocks. Each block is in memory or spilled.
//!
//! ```text
//!   index: 32 bits of a key's hash -> block      block: key bytes | state bytes | key bytes | state bytes ...
//! ```
//! So only a few bytes per key stay in memory, and loading a state costs one block read. Blocks are
//! never rewritten: removing a state only removes its index entry.

use std::borrow::Cow;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;

use foldhash::fast::RandomState;

use crate::SpillStore;
use crate::StageError;
use crate::spill::ColdState;
use leat_rows::codec::{CorruptState, Reader, put_bytes};

/// A block with this many bytes is full.
const BLOCK_BYTES: usize = 16 << 10;

/// Estimated memory of an index entry, which stays in memory even if the state is spilled.
pub(super) const INDEX_ENTRY_BYTES: usize = 16;
/// Estimated memory of a block, excluding its states.
const BLOCK_OVERHEAD_BYTES: usize = 96;

/// The timer value of a state that has no timer.
pub(super) const NEVER_DUE: i64 = i64::MAX;

#[derive(Debug, Default)]
pub(super) struct ColdBlocks {
    /// Maps a key's fingerprint to its block. If two keys collide, only one of them can be cold.
    index: HashMap<u32, u32, RandomState>,
    hasher: RandomState,
    blocks: BTreeMap<u32, Block>,
    /// Blocks, ordered by the earliest due time of their states.
    by_due_time: BTreeSet<(i64, u32)>,
    /// The newest block, while it is not full and has been neither read nor spilled.
    open_block: Option<u32>,
    newest_block_id: u32,
    store: Option<Box<dyn SpillStore>>,
}

#[derive(Debug)]
struct Block {
    entries: ColdState,
    /// How many states were added, and how many of them are still live.
    added_count: usize,
    live_count: usize,
    earliest_due: i64,
}

/// A block's id and its encoded entries.
pub(super) type BlockBytes<'a> = (u32, Cow<'a, [u8]>);

impl ColdBlocks {
    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.store = Some(store);
    }

    pub(super) fn can_spill(&self) -> bool {
        self.store.is_some()
    }

    fn fingerprint(&self, key: &[u8]) -> u32 {
        (self.hasher.hash_one(key) >> 32) as u32
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// The only block that may contain a key.
    pub(super) fn find(&self, key: &[u8]) -> Option<u32> {
        self.index.get(&self.fingerprint(key)).copied()
    }

    /// Adds a state whose timer fires at the watermark `due`. Returns false, without adding it, if
    /// another key has the same fingerprint.
    pub(super) fn add(&mut self, key: &[u8], due: i64, state: &[u8]) -> bool {
        let fingerprint = self.fingerprint(key);
        if self.index.contains_key(&fingerprint) {
            return false;
        }
        let block_id = self.open_block.unwrap_or_else(|| self.start_block());
        let Some(Block { entries: ColdState::Memory(entries), added_count, live_count, earliest_due }) =
            self.blocks.get_mut(&block_id)
        else {
            return false;
        };
        put_bytes(entries, key);
        put_bytes(entries, state);
        (*added_count, *live_count) = (*added_count + 1, *live_count + 1);
        if due < *earliest_due {
            self.by_due_time.remove(&(*earliest_due, block_id));
            self.by_due_time.insert((due, block_id));
            *earliest_due = due;
        }
        if entries.len() >= BLOCK_BYTES {
            entries.shrink_to_fit();
            self.open_block = None;
        }
        self.index.insert(fingerprint, block_id);
        true
    }

    fn start_block(&mut self) -> u32 {
        while self.blocks.contains_key(&self.newest_block_id) {
            self.newest_block_id = self.newest_block_id.wrapping_add(1);
        }
        let block =
            Block { entries: ColdState::Memory(Vec::new()), added_count: 0, live_count: 0, earliest_due: NEVER_DUE };
        self.blocks.insert(self.newest_block_id, block);
        self.open_block = Some(self.newest_block_id);
        self.newest_block_id
    }

    /// The earliest due time of any state.
    pub(super) fn next_due(&self) -> Option<i64> {
        self.by_due_time.first().map(|first| first.0)
    }

    /// The id of a block with a state whose timer fires at or before `watermark`.
    pub(super) fn find_due_block(&self, watermark: i64) -> Option<u32> {
        self.by_due_time.first().filter(|first| first.0 <= watermark).map(|first| first.1)
    }

    /// Removes the state of `only_key` from a block, or all states if it is `None`, and passes each
    /// to `visit`. If fewer than half would remain, it removes all, so that most of a block's bytes
    /// stay live.
    pub(super) fn take(
        &mut self,
        block_id: u32,
        only_key: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), CorruptState>,
    ) -> Result<(), StageError> {
        let Some(mut block) = self.blocks.remove(&block_id) else { return Ok(()) };
        self.by_due_time.remove(&(block.earliest_due, block_id));
        self.open_block = None;
        let only_key = only_key.filter(|_| 2 * block.live_count.saturating_sub(1) >= block.added_count);
        let block_bytes = block.entries.read(self.store.as_deref())?;
        for entry in entries(&block_bytes) {
            let (key, state) = entry?;
            if only_key.is_none_or(|only_key| only_key == key) && self.unindex(key, block_id) {
                block.live_count -= 1;
                visit(key, state)?;
            }
        }
        if block.live_count == 0 || only_key.is_none() {
            block.entries.free(self.store.as_deref_mut());
        } else {
            self.by_due_time.extend((block.earliest_due < NEVER_DUE).then_some((block.earliest_due, block_id)));
            self.blocks.insert(block_id, block);
        }
        if self.blocks.is_empty() {
            self.index = HashMap::default();
        }
        Ok(())
    }

    /// Removes a key from the index. Returns whether the key was in this block.
    fn unindex(&mut self, key: &[u8], block_id: u32) -> bool {
        match self.index.entry(self.fingerprint(key)) {
            Entry::Occupied(fingerprint) if *fingerprint.get() == block_id => fingerprint.remove() == block_id,
            _ => false,
        }
    }

    /// Spills blocks until `excess_bytes` of memory are freed. Returns how many bytes still have to
    /// be freed.
    pub(super) fn spill(&mut self, mut excess_bytes: usize) -> usize {
        let Some(spill) = &mut self.store else { return excess_bytes };
        self.open_block = None;
        for block in self.blocks.values_mut() {
            if excess_bytes == 0 {
                break;
            }
            let Ok(freed_bytes) = block.entries.spill(spill.as_mut()) else { break };
            excess_bytes = excess_bytes.saturating_sub(freed_bytes);
        }
        excess_bytes
    }

    /// Estimated memory of all blocks.
    pub(super) fn bytes(&self) -> usize {
        let blocks = self.blocks.values().map(|block| block.entries.bytes() + BLOCK_OVERHEAD_BYTES);
        blocks.sum::<usize>() + self.index.len() * INDEX_ENTRY_BYTES
    }

    /// Estimated spilled bytes, excluding removed states.
    pub(super) fn spilled_bytes(&self) -> usize {
        self.blocks
            .values()
            .map(|block| block.entries.spilled_bytes() * block.live_count / block.added_count.max(1))
            .sum()
    }

    /// Reads all blocks, for [`ColdBlocks::live_entries`].
    pub(super) fn read_all(&self) -> Result<Vec<BlockBytes<'_>>, StageError> {
        let blocks = self.blocks.iter();
        blocks.map(|(&block_id, block)| Ok((block_id, block.entries.read(self.store.as_deref())?))).collect()
    }

    /// The keys and states of a block, excluding removed ones.
    pub(super) fn live_entries<'a>(
        &self,
        (block_id, block_bytes): &'a BlockBytes<'_>,
    ) -> impl Iterator<Item = Result<(&'a [u8], &'a [u8]), CorruptState>> {
        entries(block_bytes).filter(|entry| entry.as_ref().map_or(true, |(key, _)| self.find(key) == Some(*block_id)))
    }
}

fn entries(bytes: &[u8]) -> impl Iterator<Item = Result<(&[u8], &[u8]), CorruptState>> {
    let mut reader = Reader::new(bytes);
    std::iter::from_fn(move || (!reader.is_empty()).then(|| Ok((reader.bytes()?, reader.bytes()?))))
}
