//! The order of entries. Snapshots are written in it, so neither it nor the hash may ever change.

use std::cmp::Ordering;

use crate::encoding::{compare, head, push_bytes, shared_len, take_array, take_bytes};

/// A reusable buffer for keys is kept up to this capacity.
pub(crate) const KEY_CAPACITY_MAX: usize = 1024;

/// Identifies one sorted map, such as the rows of one join key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group<'a> {
    pub table: u32,
    pub key: &'a [u8],
}

impl Group<'_> {
    #[inline]
    pub fn id(self) -> GroupId {
        GroupId(HashedGroup::new(self).id)
    }
}

/// The table of a group and the hash of its key. Different groups can have the same id.
#[derive(Debug, Clone, Copy)]
pub struct GroupId(pub(crate) u64);

/// Multiplies by an odd constant, and combines both halves of the product.
#[inline]
pub(crate) fn mix(word: u64) -> u64 {
    let product = u128::from(word) * 0x9e37_79b9_7f4a_7c15;
    (product >> 64) as u64 ^ product as u64
}

#[inline]
fn hash(key: &[u8]) -> u32 {
    let (words, tail) = key.as_chunks();
    let start = mix(0x243f_6a88_85a3_08d3 ^ key.len() as u64);
    let state = words.iter().fold(start, |state, word| mix(state ^ u64::from_le_bytes(*word)));
    let tail = head(tail).swap_bytes();
    (mix(mix(state ^ tail)) >> 32) as u32
}

/// A group with its hash.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HashedGroup<'a> {
    /// The table in the high half, and the hash of the key in the low half.
    pub(crate) id: u64,
    pub(crate) key: &'a [u8],
}

impl<'a> HashedGroup<'a> {
    #[inline]
    pub(crate) fn new(group: Group<'a>) -> HashedGroup<'a> {
        HashedGroup { id: u64::from(group.table) << 32 | u64::from(hash(group.key)), key: group.key }
    }

    /// The position before all groups of a table.
    pub(crate) fn start_of(table: u32) -> HashedGroup<'a> {
        HashedGroup { id: u64::from(table) << 32, key: &[] }
    }

    #[inline]
    pub(crate) fn table(self) -> u32 {
        (self.id >> 32) as u32
    }

    #[inline]
    pub(crate) fn compare(self, other: HashedGroup<'_>) -> Ordering {
        (self.id, self.key.len()).cmp(&(other.id, other.key.len())).then_with(|| compare(self.key, other.key))
    }

    /// Replaces `out` with the full key of an entry: bytes that sort as the entry does.
    #[inline]
    pub(crate) fn write_full_key(self, key: &[u8], out: &mut Vec<u8>) {
        out.clear();
        out.extend_from_slice(&self.id.to_be_bytes());
        push_bytes(out, self.key);
        out.extend_from_slice(key);
    }

    /// Splits a full key into the group and the entry's key.
    #[inline]
    pub(crate) fn split(mut full_key: &'a [u8]) -> Option<(HashedGroup<'a>, &'a [u8])> {
        let id = u64::from_be_bytes(take_array(&mut full_key)?);
        let key = take_bytes(&mut full_key)?;
        Some((HashedGroup { id, key }, full_key))
    }
}

/// The shortest prefix of `upper` that is greater than `lower`, which must be less than `upper`.
pub(crate) fn shortest_between<'a>(lower: &[u8], upper: &'a [u8]) -> &'a [u8] {
    &upper[..=shared_len(lower, upper)]
}

/// A key in an index. Its [`head`] decides most comparisons without following the pointer.
#[derive(Debug)]
pub(crate) struct Separator {
    head: u64,
    key: Box<[u8]>,
}

impl Separator {
    pub(crate) fn new(key: &[u8]) -> Separator {
        Separator { head: head(key), key: key.into() }
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    #[inline]
    pub(crate) fn is_at_most(&self, key: &[u8]) -> bool {
        let head = head(key);
        if self.head == head { compare(&self.key, key).is_le() } else { self.head < head }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.key.len().next_multiple_of(16)
    }
}
