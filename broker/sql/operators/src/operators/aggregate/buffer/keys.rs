//! The keys and values of a buffer, in 16 bytes each. A short one is stored inline, so comparing it
//! follows no pointer.

use std::hash::BuildHasher;

use foldhash::fast::RandomState;
use leat_rows::codec::load_first;

const INLINE_BYTES_MAX: usize = 15;

/// The last byte of a key that is not inline.
const LONG: u8 = u8::MAX;

/// Either the bytes, padded with zeros, and their length in the last byte; or their start in
/// [`Keys`] in eight bytes, their length in seven, and [`LONG`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredKey([u8; 16]);

/// A key that is being looked up.
#[derive(Debug, Clone, Copy)]
pub(super) enum Key<'a> {
    Inline(u128),
    Long(&'a [u8]),
}

impl Key<'_> {
    #[inline(always)]
    pub(super) fn new(bytes: &[u8]) -> Key<'_> {
        match bytes.len() {
            len @ ..=INLINE_BYTES_MAX => Key::Inline(load_first(bytes) | (len as u128) << 120),
            _ => Key::Long(bytes),
        }
    }
}

/// Hashes keys, and holds the bytes of the long ones.
#[derive(Debug, Default)]
pub(super) struct Keys {
    long: Vec<u8>,
    hasher: RandomState,
}

impl Keys {
    /// Equal keys in different scopes have unrelated hashes.
    #[inline(always)]
    pub(super) fn hash(&self, scope: u64, key: Key<'_>) -> u32 {
        let hash = match key {
            Key::Inline(inline) => self.hasher.hash_one((scope, inline)),
            Key::Long(bytes) => self.hasher.hash_one((scope, bytes)),
        };
        // The index uses the low bits, which are the weaker ones.
        (hash ^ hash >> 32) as u32
    }

    #[inline]
    pub(super) fn store(&mut self, key: Key<'_>) -> StoredKey {
        StoredKey(u128::to_le_bytes(match key {
            Key::Inline(inline) => inline,
            Key::Long(bytes) => {
                let start = self.long.len();
                self.long.extend_from_slice(bytes);
                start as u128 | (bytes.len() as u128) << 64 | u128::from(LONG) << 120
            }
        }))
    }

    #[inline(always)]
    pub(super) fn get<'a>(&'a self, key: &'a StoredKey) -> &'a [u8] {
        match key.0 {
            [.., LONG] => {
                let stored = u128::from_le_bytes(key.0);
                &self.long[stored as u64 as usize..][..(stored << 8 >> 72) as usize]
            }
            [.., len] => &key.0[..len.into()],
        }
    }

    #[inline(always)]
    pub(super) fn is_equal(&self, stored: &StoredKey, key: Key<'_>) -> bool {
        match key {
            Key::Inline(inline) => u128::from_le_bytes(stored.0) == inline,
            Key::Long(bytes) => self.get(stored) == bytes,
        }
    }

    /// Reads the first byte of a key.
    #[inline(always)]
    pub(super) fn touch(&self, key: &StoredKey) -> usize {
        self.get(key).first().map_or(0, |&byte| byte.into())
    }

    pub(super) fn has_long(&self) -> bool {
        !self.long.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.long.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_in_any_byte_or_in_length_are_not_equal() {
        let mut keys = Keys::default();
        for (len, byte) in (0..20).flat_map(|len| [0, 7, LONG].map(|byte| (len, byte))) {
            let bytes = vec![byte; len];
            let stored = keys.store(Key::new(&bytes));
            assert_eq!(keys.get(&stored), bytes);
            for other_len in 0..20 {
                assert_eq!(keys.is_equal(&stored, Key::new(&vec![byte; other_len])), other_len == len);
            }
            for index in 0..len {
                let mut other = bytes.clone();
                other[index] ^= 1;
                assert!(!keys.is_equal(&stored, Key::new(&other)), "byte {index} of {len}");
            }
        }
    }
}
