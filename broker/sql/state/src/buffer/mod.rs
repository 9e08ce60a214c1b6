//! The write buffer: an ordered hash table of groups, each with a tree of sorted entries.
//!
//! Entries are changed in place, so what is overwritten or removed does not accumulate. A value of
//! `None` is a tombstone, which hides the key's entries in runs.

mod leaf;
mod pool;
mod shard;
mod tree;

use std::hint::black_box;

use self::pool::Pool;
use self::shard::Shard;
use self::tree::{Root, Tree};
use crate::PREFETCH_GROUPS;
use crate::key::HashedGroup;

#[derive(Debug, Clone, Copy)]
enum Kind {
    Value,
    Tombstone,
}

impl Kind {
    #[inline]
    fn of(value: Option<&[u8]>) -> Kind {
        if value.is_some() { Kind::Value } else { Kind::Tombstone }
    }
}

/// The number of entries in a buffer or run.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Counts {
    pub(crate) values: u64,
    pub(crate) tombstones: u64,
}

impl Counts {
    #[inline]
    fn of_kind(&mut self, kind: Kind) -> &mut u64 {
        match kind {
            Kind::Value => &mut self.values,
            Kind::Tombstone => &mut self.tombstones,
        }
    }

    #[inline]
    pub(crate) fn add(&mut self, value: Option<&[u8]>) {
        *self.of_kind(Kind::of(value)) += 1;
    }
}

#[derive(Default)]
pub(crate) struct Buffer {
    /// In order. The shards of a table cover all of its hashes.
    shards: Vec<Shard>,
    /// The first id of each shard, apart from them for a faster search.
    first_ids: Vec<u64>,
    pool: Pool,
    counts: Counts,
}

impl Buffer {
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.pool.bytes()
    }

    #[inline]
    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }

    /// The shard of a group, or where the first shard of its table belongs.
    #[inline]
    fn shard_of(&self, id: u64) -> Result<usize, usize> {
        let next = self.first_ids.partition_point(|first| *first <= id);
        next.checked_sub(1).filter(|index| self.shards[*index].table() == (id >> 32) as u32).ok_or(next)
    }

    #[inline]
    fn tree(&self, group: HashedGroup<'_>) -> Option<&Tree> {
        let shard = &self.shards[self.shard_of(group.id).ok()?];
        Some(shard.tree(shard.search(group).ok()?))
    }

    #[inline]
    pub(crate) fn get(&self, group: HashedGroup<'_>, key: &[u8]) -> Option<Option<&[u8]>> {
        self.tree(group)?.get(key)
    }

    /// Loads the slots of the groups with these ids, and then their pages. No branch depends on the
    /// loads of the same loop, so they overlap.
    pub(crate) fn prefetch(&self, ids: &[u64]) {
        let mut groups = ids.iter().filter_map(|&id| Some((&self.shards[self.shard_of(id).ok()?], id)));
        let groups: [_; PREFETCH_GROUPS] = std::array::from_fn(|_| groups.next());
        black_box(groups.iter().flatten().fold(0, |sum, (shard, id)| sum ^ shard.touch(*id)));
        let trees = groups.map(|group| group.and_then(|(shard, id)| shard.probable_tree(id)));
        black_box(trees.iter().flatten().fold(0, |sum, tree| sum ^ tree.touch()));
        if trees.iter().flatten().any(|tree| tree.root().is_some()) {
            Root::prefetch(&trees.map(|tree| tree?.root()));
        }
    }

    pub(crate) fn put(&mut self, group: HashedGroup<'_>, key: &[u8], value: Option<&[u8]>) {
        let index = self.shard_of(group.id).unwrap_or_else(|index| {
            self.add_shard(index, Shard::new(group.table()));
            index
        });
        self.counts.add(value);
        let shard = &mut self.shards[index];
        match shard.search(group) {
            Ok(slot) => {
                if let Some(replaced) = shard.tree_mut(slot).put(key, value, &mut self.pool) {
                    *self.counts.of_kind(replaced) -= 1;
                }
            }
            Err(slot) => {
                let old_bytes = shard.bytes();
                shard.insert(slot, group.id, Tree::new(group.key, key, value, &mut self.pool));
                self.rebalance(index, old_bytes);
            }
        }
    }

    /// Removes a value or a tombstone. Offers `also` the keys of some of the values that follow it,
    /// and removes those too, until it declines one.
    pub(crate) fn remove(&mut self, group: HashedGroup<'_>, key: &[u8], mut also: impl FnMut(&[u8]) -> bool) {
        let Ok(index) = self.shard_of(group.id) else { return };
        let shard = &mut self.shards[index];
        let Ok(slot) = shard.search(group) else { return };
        let mut counting = |key: &[u8]| {
            let is_removed = also(key);
            self.counts.values -= u64::from(is_removed);
            is_removed
        };
        let Some(removed) = shard.tree_mut(slot).remove(key, &mut counting, &mut self.pool) else { return };
        *self.counts.of_kind(removed) -= 1;
        if shard.tree(slot).is_empty() {
            let old_bytes = shard.bytes();
            shard.remove(slot).release(&mut self.pool);
            self.rebalance(index, old_bytes);
        }
    }

    fn add_shard(&mut self, index: usize, shard: Shard) {
        self.pool.resized(0, shard.bytes());
        self.first_ids.insert(index, shard.first_id());
        self.shards.insert(index, shard);
    }

    /// Resizes a shard if necessary, after it has gained or lost a group.
    #[inline]
    fn rebalance(&mut self, index: usize, old_bytes: usize) {
        if self.shards[index].needs_resize()
            && let Some(upper) = self.shards[index].resize()
        {
            self.add_shard(index + 1, upper);
        }
        self.pool.resized(old_bytes, self.shards[index].bytes());
    }

    /// Visits the entries of a group from a key on, until the visitor fails.
    #[inline]
    pub(crate) fn visit_group<E>(
        &self,
        group: HashedGroup<'_>,
        from: &[u8],
        mut visitor: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.tree(group).map_or(Ok(()), |tree| tree.visit(from, &mut visitor))
    }

    /// Visits all entries from a position on, until the visitor fails.
    pub(crate) fn visit<E>(
        &self,
        first: HashedGroup<'_>,
        from: &[u8],
        mut visitor: impl FnMut(HashedGroup<'_>, &[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.visit_group(first, from, |key, value| visitor(first, key, value))?;
        let (index, mut slot) = match self.shard_of(first.id) {
            Ok(index) => (index, self.shards[index].search(first).map_or_else(|slot| slot, |slot| slot + 1)),
            Err(index) => (index, 0),
        };
        for shard in &self.shards[index..] {
            shard.visit(slot, |group, tree| tree.visit(&[], &mut |key, value| visitor(group, key, value)))?;
            slot = 0;
        }
        Ok(())
    }
}
