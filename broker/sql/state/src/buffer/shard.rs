//! An ordered hash table (Amble and Knuth, 1974) of the groups in one range of ids.
//!
//! A group's home slot grows with its id, and linear probing keeps the groups sorted. A crowded
//! stretch is searched by bisection, so colliding keys cannot make lookups linear.

use std::cmp::Ordering;
use std::hint::black_box;
use std::mem;

use super::tree::Tree;
use crate::key::HashedGroup;

/// A shard with more groups is split when it grows, which bounds the time and memory of resizing.
const GROUPS_MAX: usize = 8192;

const LINEAR_PROBES: usize = 12;

/// The hash of an empty slot, which sorts after all groups.
const EMPTY: u64 = u64::MAX;

const HASH_MASK: u64 = u32::MAX as u64;

struct Slot {
    hash: u64,
    tree: Tree,
}

impl Default for Slot {
    fn default() -> Slot {
        Slot { hash: EMPTY, tree: Tree::default() }
    }
}

pub(super) struct Shard {
    table: u32,
    /// The range of hashes, without its end.
    start: u64,
    end: u64,
    /// Home slots per hash, with 32 fractional bits.
    scale: u64,
    homes: usize,
    len: usize,
    /// The home slots, and as many more as probing has needed.
    slots: Vec<Slot>,
}

impl Shard {
    /// An empty shard for a whole table.
    pub(super) fn new(table: u32) -> Shard {
        Shard::with_capacity(table, 0, HASH_MASK + 1, 0)
    }

    fn with_capacity(table: u32, start: u64, end: u64, groups: usize) -> Shard {
        let homes = groups * 2 + 2;
        let mut slots = Vec::with_capacity(homes + homes / 64 + 1);
        slots.resize_with(homes, Slot::default);
        Shard { table, start, end, scale: ((homes as u64) << 32) / (end - start), homes, len: 0, slots }
    }

    pub(super) fn table(&self) -> u32 {
        self.table
    }

    pub(super) fn first_id(&self) -> u64 {
        u64::from(self.table) << 32 | self.start
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Shard>() + self.slots.capacity() * size_of::<Slot>()
    }

    #[inline]
    fn home(&self, hash: u64) -> usize {
        (((hash - self.start) * self.scale) >> 32) as usize
    }

    /// The slot of a group in the shard's range, or where it belongs.
    #[inline]
    pub(super) fn search(&self, group: HashedGroup<'_>) -> Result<usize, usize> {
        let hash = group.id & HASH_MASK;
        let order = |slot: &Slot| {
            slot.hash.cmp(&hash).then_with(|| HashedGroup { key: slot.tree.group_key(), ..group }.compare(group))
        };
        let home = self.home(hash);
        let far = (home + LINEAR_PROBES).min(self.slots.len());
        for (index, slot) in (home..).zip(&self.slots[home..far]) {
            match order(slot) {
                Ordering::Less => {}
                Ordering::Equal => return Ok(index),
                Ordering::Greater => return Err(index),
            }
        }
        self.slots[far..].binary_search_by(order).map(|index| far + index).map_err(|index| far + index)
    }

    /// Reads the first slots that a search for this id reads.
    #[inline]
    pub(super) fn touch(&self, id: u64) -> u64 {
        let home = self.home(id & HASH_MASK);
        self.slots[home].hash ^ self.slots[(home + 1).min(self.slots.len() - 1)].hash
    }

    /// The first group with this id, if it is near its home slot.
    #[inline]
    pub(super) fn probable_tree(&self, id: u64) -> Option<&Tree> {
        let hash = id & HASH_MASK;
        let slot = self.slots[self.home(hash)..].iter().take(LINEAR_PROBES).find(|slot| slot.hash >= hash)?;
        (slot.hash == hash).then_some(&slot.tree)
    }

    #[inline]
    pub(super) fn tree(&self, index: usize) -> &Tree {
        &self.slots[index].tree
    }

    #[inline]
    pub(super) fn tree_mut(&mut self, index: usize) -> &mut Tree {
        &mut self.slots[index].tree
    }

    /// Adds a group where [`Shard::search`] says that it belongs.
    pub(super) fn insert(&mut self, index: usize, id: u64, tree: Tree) {
        let mut moved = Slot { hash: id & HASH_MASK, tree };
        self.len += 1;
        for slot in &mut self.slots[index..] {
            mem::swap(slot, &mut moved);
            if moved.hash == EMPTY {
                return;
            }
        }
        if self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(self.slots.len() / 16 + 1);
        }
        self.slots.push(moved);
    }

    pub(super) fn remove(&mut self, mut index: usize) -> Tree {
        let removed = mem::take(&mut self.slots[index]);
        self.len -= 1;
        while self.slots.get(index + 1).is_some_and(|next| next.hash != EMPTY && self.home(next.hash) <= index) {
            self.slots.swap(index, index + 1);
            index += 1;
        }
        removed.tree
    }

    #[inline]
    pub(super) fn needs_resize(&self) -> bool {
        self.len * 5 > self.homes * 4 || (self.len + 4) * 8 < self.homes
    }

    /// Makes the shard half full. Returns the upper part of its range if it was split.
    pub(super) fn resize(&mut self) -> Option<Shard> {
        let mut slots = mem::take(&mut self.slots);
        slots.retain(|slot| slot.hash != EMPTY);
        let mut lower_len = slots.len();
        let mut upper = None;
        if slots.len() > GROUPS_MAX && slots[0].hash < slots[slots.len() / 2].hash {
            let middle = slots[slots.len() / 2].hash;
            lower_len = slots.partition_point(|slot| slot.hash < middle);
            let shard = Shard::with_capacity(self.table, middle, self.end, slots.len() - lower_len);
            upper = Some(shard.filled(slots.drain(lower_len..)));
            self.end = middle;
        }
        *self = Shard::with_capacity(self.table, self.start, self.end, lower_len).filled(slots.into_iter());
        upper
    }

    fn filled(mut self, sorted: impl Iterator<Item = Slot>) -> Shard {
        let mut next = 0;
        for slot in sorted {
            next = next.max(self.home(slot.hash));
            self.insert(next, slot.hash, slot.tree);
            next += 1;
        }
        self
    }

    /// Visits the groups from a slot on.
    pub(super) fn visit<E>(
        &self,
        start: usize,
        mut visitor: impl FnMut(HashedGroup<'_>, &Tree) -> Result<(), E>,
    ) -> Result<(), E> {
        for slots in self.slots[start..].chunks(64) {
            // The pages are scattered. Reading several at once overlaps their cache misses.
            black_box(slots.iter().fold(0, |sum, slot| sum ^ slot.tree.touch()));
            for slot in slots.iter().filter(|slot| slot.hash != EMPTY) {
                let id = u64::from(self.table) << 32 | slot.hash;
                visitor(HashedGroup { id, key: slot.tree.group_key() }, &slot.tree)?;
            }
        }
        Ok(())
    }
}
