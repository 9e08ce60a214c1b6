//! Maps each key of the dirty part to the offset of its latest record.
//!
//! Each key takes 24 bytes regardless of its length: 128 bits of SipHash-1-3, and the offset. Each
//! pass uses a fresh secret for the hash. Two of n keys collide with a probability of n² / 2^129: 1
//! in 10^25 for the 5 million keys of a 128 MiB map. Unlike with MD5, a collision cannot be
//! constructed without the secret.
//!
//! Cache misses dominate the cost of a lookup. The table therefore starts small and grows in place,
//! and a bitmap of superseded offsets saves most records of the dirty part a second lookup.

use std::ops::Range;

use siphasher::sip128::SipHasher13;

use super::offset_set::OffsetSet;

/// Size of one entry in the map.
pub(super) const SLOT_BYTES: usize = 24;

/// The table starts with at least this many slots, if its capacity allows.
const INITIAL_SLOTS_MIN: usize = 1024;
const GROWTH_FACTOR: usize = 4;
/// The set of superseded offsets gets at most 1/`SUPERSEDED_FRACTION` of the memory. With 128 MiB,
/// it covers 33 million offsets.
const SUPERSEDED_FRACTION: usize = 32;
/// Set in the offset of an entry that has not moved yet, while the table grows.
const UNMOVED: u64 = 1 << 63;

/// The two halves of a hash, and the offset plus one (0: free slot).
type Slot = [u64; 3];

/// The hash that identifies a key.
pub(super) type KeyHash = [u64; 2];

/// Bounded hash map from key to latest offset, with open addressing.
#[derive(Debug)]
pub(super) struct OffsetMap {
    /// Allocated at full size. Zeroed pages cost nothing until they are written to.
    slots: Vec<Slot>,
    /// The table is this prefix of `slots`.
    table_len: usize,
    len: usize,
    len_max: usize,
    hasher: SipHasher13,
    /// Offsets that were in the map and have been replaced.
    superseded: OffsetSet,
}

impl OffsetMap {
    /// Creates a map for the keys of the records at `offsets`, in at most `bytes_max` bytes, filled
    /// up to `load_factor`. At least one key always fits.
    pub(super) fn new(offsets: Range<i64>, bytes_max: usize, load_factor: f64, hash_key: [u8; 16]) -> Self {
        let load_factor = load_factor.clamp(0.01, 0.95);
        let key_count = offsets.end.abs_diff(offsets.start);
        let superseded = OffsetSet::new(offsets, bytes_max / SUPERSEDED_FRACTION);
        let slots_needed = ((key_count as f64 / load_factor).ceil() as usize).saturating_add(1);
        let slot_count = slots_needed.min((bytes_max - superseded.size_bytes()) / SLOT_BYTES).max(2);
        let len_max = ((slot_count as f64 * load_factor) as usize).clamp(1, slot_count - 1);
        let mut table_len = slot_count;
        while table_len / GROWTH_FACTOR >= INITIAL_SLOTS_MIN {
            table_len = table_len.div_ceil(GROWTH_FACTOR);
        }
        let hasher = SipHasher13::new_with_key(&hash_key);
        Self { slots: vec![[0; 3]; slot_count], table_len, len: 0, len_max, hasher, superseded }
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = self.hasher.hash(key);
        [hash.h1, hash.h2]
    }

    /// Maps each key to its offset, which must be above all offsets added before it. Stops at the
    /// first new key that does not fit, and returns its offset as the error.
    pub(super) fn put_all(&mut self, entries: &[(KeyHash, i64)]) -> Result<(), i64> {
        // Prefetch: no branch depends on these loads, so their cache misses overlap.
        std::hint::black_box(entries.iter().fold(0, |all, (hash, _)| all | self.slots[self.home(hash[0])][2]));
        for &(hash, offset) in entries {
            let slot = self.find(hash);
            match self.offset_in(slot) {
                Some(previous) => self.superseded.insert(previous),
                None if self.len == self.len_max => return Err(offset),
                None => self.len += 1,
            }
            self.slots[slot] = [hash[0], hash[1], offset as u64 + 1];
            if self.len > self.table_len / 2 && self.table_len < self.slots.len() {
                self.grow();
            }
        }
        Ok(())
    }

    /// Whether the map has a later record with this key. The record must precede the map's offsets,
    /// or have been added to it.
    pub(super) fn is_superseded(&self, key: &[u8], offset: i64) -> bool {
        self.superseded.contains(offset).unwrap_or_else(|| self.latest(key).is_some_and(|latest| latest > offset))
    }

    /// Whether each of these offsets is known to have a superseded record.
    pub(super) fn are_all_superseded(&self, offsets: Range<i64>) -> bool {
        self.superseded.contains_all(offsets)
    }

    /// The offset of the key's latest record in the dirty part.
    fn latest(&self, key: &[u8]) -> Option<i64> {
        self.offset_in(self.find(self.hash(key)))
    }

    fn offset_in(&self, slot: usize) -> Option<i64> {
        self.slots[slot][2].checked_sub(1).map(|offset| offset as i64)
    }

    /// Returns the key's slot, or the free slot where it belongs.
    fn find(&self, hash: KeyHash) -> usize {
        self.probe(hash[0], |[high, low, offset]| offset == 0 || [high, low] == hash)
    }

    /// Returns the first matching slot from the home slot on. A free slot must match; there is
    /// always one.
    fn probe(&self, hash_high: u64, is_match: impl Fn(Slot) -> bool) -> usize {
        let mut slot = self.home(hash_high);
        while !is_match(self.slots[slot]) {
            slot = if slot + 1 == self.table_len { 0 } else { slot + 1 };
        }
        slot
    }

    fn home(&self, hash_high: u64) -> usize {
        ((u128::from(hash_high) * self.table_len as u128) >> 64) as usize
    }

    /// Rehashes in place, so that growing needs no memory beyond the limit. An entry displaces the
    /// first unmoved one in its way, so a probe sequence consists only of entries that stay.
    fn grow(&mut self) {
        let old_len = self.table_len;
        self.table_len = (old_len * GROWTH_FACTOR).min(self.slots.len());
        for [.., offset] in self.slots[..old_len].iter_mut().filter(|[.., offset]| *offset != 0) {
            *offset |= UNMOVED;
        }
        // Entries move towards the end, so this order displaces few.
        for from in (0..old_len).rev() {
            while self.slots[from][2] & UNMOVED != 0 {
                let to = self.probe(self.slots[from][0], |[.., offset]| offset == 0 || offset & UNMOVED != 0);
                self.slots[from][2] &= !UNMOVED;
                self.slots.swap(from, to);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    impl OffsetMap {
        fn put(&mut self, key: &[u8], offset: i64) -> bool {
            self.put_all(&[(self.hash(key), offset)]).is_ok()
        }
    }

    #[test]
    fn superseded_records_are_found_as_the_table_grows_and_beyond_the_bitmap() {
        const OFFSETS: Range<i64> = 1_000..121_000;
        // The smaller limit leaves the bitmap fewer bits than there are offsets.
        for (key_count, bytes_max) in [(10, usize::MAX), (50_000, usize::MAX), (10_000, 300_000)] {
            let key = |offset: i64| (offset * offset / 7 % key_count).to_be_bytes();
            let mut map = OffsetMap::new(OFFSETS, bytes_max, 0.9, [key_count as u8; 16]);
            let initial_len = map.table_len;
            let entries: Vec<_> = OFFSETS.map(|offset| (map.hash(&key(offset)), offset)).collect();
            entries.chunks(50).for_each(|chunk| map.put_all(chunk).unwrap());
            let latest: HashMap<_, _> = OFFSETS.map(|offset| (key(offset), offset)).collect();
            assert_eq!((map.len, map.table_len > initial_len), (latest.len(), key_count > 10));
            assert_eq!(map.superseded.contains(OFFSETS.end - 1).is_some(), bytes_max == usize::MAX);
            for offset in 0..OFFSETS.end {
                let expected = latest.get(&key(offset)).is_some_and(|latest| *latest > offset);
                assert_eq!(map.is_superseded(&key(offset), offset), expected, "offset {offset}");
            }
        }
    }

    #[test]
    fn the_latest_offset_of_each_key_is_found_up_to_the_last_one_that_fits() {
        for fit in [1, 2, 100, 1000, 9000] {
            let mut keys = OffsetMap::new(0..fit as i64, usize::MAX, 0.9, [7; 16]);
            let fits = (0..10_000u64).take_while(|n| keys.put(&n.to_be_bytes(), *n as i64)).count() as u64;
            assert!(fits >= fit && fits <= fit + 2, "{fits} of {fit}");
            assert!(!keys.put(b"another", 5));
            for n in 0..fits {
                assert!(keys.put(&n.to_be_bytes(), 20_000 + n as i64), "an existing key always fits");
            }
            for n in 0..fits {
                assert_eq!(keys.latest(&n.to_be_bytes()), Some(20_000 + n as i64));
            }
            assert_eq!(keys.latest(b"another"), None);
        }
    }

    #[test]
    fn memory_is_bounded_and_one_key_always_fits() {
        let keys = OffsetMap::new(0..i64::MAX, 24 * 100, 0.9, [0; 16]);
        assert_eq!((keys.slots.len(), keys.len_max, keys.superseded.size_bytes()), (97, 87, 72));
        let mut smallest = OffsetMap::new(0..i64::MAX, 0, 0.9, [0; 16]);
        assert!(smallest.put(b"a", 0) && smallest.put(b"a", 3) && !smallest.put(b"b", 4));
    }
}
