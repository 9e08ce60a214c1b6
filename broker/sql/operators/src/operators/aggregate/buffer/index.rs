//! A hash index of the positions in a vector. A lookup reads a single cache line, whose address
//! follows from the hash alone, so it can be prefetched.

const SLOTS_MIN: usize = 16;

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    hash: u32,
    /// One more than the position; 0 if the slot is empty.
    end: u32,
}

/// Uses linear probing, and is at most half full.
#[derive(Debug)]
pub(super) struct Index {
    /// Its length is a power of two.
    slots: Vec<Slot>,
    len: usize,
}

impl Default for Index {
    fn default() -> Index {
        Index::with_capacity(0)
    }
}

impl Index {
    pub(super) fn with_capacity(positions: usize) -> Index {
        Index { slots: vec![Slot::default(); (positions * 2).next_power_of_two().max(SLOTS_MIN)], len: 0 }
    }

    #[inline(always)]
    fn wrap(&self, slot: usize) -> usize {
        slot & (self.slots.len() - 1)
    }

    /// The first position with this hash that `is_match` accepts.
    #[inline(always)]
    pub(super) fn find(&self, hash: u32, is_match: impl Fn(usize) -> bool) -> Option<usize> {
        let mut at = hash as usize;
        loop {
            let slot = self.slots[self.wrap(at)];
            let position = slot.end.checked_sub(1)? as usize;
            if slot.hash == hash && is_match(position) {
                return Some(position);
            }
            at += 1;
        }
    }

    /// Reads the slot at which the search for a hash starts.
    #[inline(always)]
    pub(super) fn touch(&self, hash: u32) -> usize {
        self.slots[self.wrap(hash as usize)].end as usize
    }

    pub(super) fn insert(&mut self, hash: u32, position: u32) {
        self.len += 1;
        if self.len * 2 > self.slots.len() {
            let larger = vec![Slot::default(); self.slots.len() * 2];
            let old = std::mem::replace(&mut self.slots, larger);
            old.into_iter().filter(|slot| slot.end != 0).for_each(|slot| self.place(slot));
        }
        self.place(Slot { hash, end: position + 1 });
    }

    fn place(&mut self, slot: Slot) {
        let mut at = self.wrap(slot.hash as usize);
        while self.slots[at].end != 0 {
            at = self.wrap(at + 1);
        }
        self.slots[at] = slot;
    }

    /// Keeps room for at least as many positions as there were. Takes time in proportion to them.
    pub(super) fn clear(&mut self) {
        self.slots.truncate((self.len * 4).next_power_of_two().max(SLOTS_MIN));
        self.slots.fill(Slot::default());
        self.len = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colliding_positions_are_found_after_growing_wrapping_and_clearing() {
        let mut index = Index::default();
        let hash = |position: u32| u32::MAX - position % 7;
        for count in [300, 3, 0, 40] {
            (0..count).for_each(|position| index.insert(hash(position), position));
            for position in 0..400 {
                let found = index.find(hash(position), |other| other == position as usize);
                assert_eq!(found, (position < count).then_some(position as usize));
            }
            index.clear();
        }
    }
}
