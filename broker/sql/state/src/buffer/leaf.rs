//! A few sorted entries in one slotted page.
//!
//! ```text
//! label length, label | entries in any order ->   free   <- u16 offsets in key order
//! entry: key length, value tag, key, value
//! ```

use std::hint::{black_box, select_unpredictable};
use std::mem;
use std::ops::Range;

use super::Kind;
use super::pool::Pool;
use crate::encoding::{compare, len_size, take_len, value_tag, write_len};
use crate::key::{Separator, shortest_between};

/// Only a page with a single entry is larger, so offsets fit in 16 bits.
pub(super) const PAGE_BYTES_MAX: usize = 2048;

/// A fuller page is split rather than compacted, since it would soon need compacting again.
const COMPACTED_BYTES_MAX: usize = PAGE_BYTES_MAX * 7 / 8;

pub(super) const LABEL_BYTES_MAX: usize = u8::MAX as usize;

const OFFSET_BYTES: usize = 2;

/// The leaf must be split to take the entry.
pub(super) struct Full;

#[derive(Default)]
pub(super) struct Leaf {
    page: Box<[u8]>,
    /// Where the free space starts.
    end: u32,
    len: u16,
    /// The bytes of removed entries before `end`.
    garbage: u16,
}

#[inline]
fn entry_size(key: &[u8], value: Option<&[u8]>) -> usize {
    len_size(key.len()) + len_size(value_tag(value)) + key.len() + value.map_or(0, <[u8]>::len)
}

impl Leaf {
    /// A leaf with room for one entry. The label of a group's only leaf is the group's key.
    pub(super) fn for_entry(label: &[u8], key: &[u8], value: Option<&[u8]>, pool: &mut Pool) -> Leaf {
        Leaf::new(label, 1 + label.len() + entry_size(key, value) + OFFSET_BYTES, pool)
    }

    fn new(label: &[u8], page_bytes: usize, pool: &mut Pool) -> Leaf {
        let mut page = pool.allocate(page_bytes);
        page[0] = label.len() as u8;
        page[1..=label.len()].copy_from_slice(label);
        Leaf { page, end: 1 + label.len() as u32, len: 0, garbage: 0 }
    }

    pub(super) fn release(self, pool: &mut Pool) {
        pool.release(self.page);
    }

    #[inline]
    pub(super) fn label(&self) -> &[u8] {
        &self.page[1..=usize::from(self.page[0])]
    }

    /// Reads both ends of the page and of its entries, to load them into the CPU's cache.
    #[inline]
    pub(super) fn touch(&self) -> u8 {
        let Some(last) = self.page.len().checked_sub(1) else { return 0 };
        self.page[0] ^ self.page[last.min(64)] ^ self.page[last.min(self.end as usize)] ^ self.page[last]
    }

    /// Loads the whole page into the CPU's cache. These misses overlap, while a search's do not.
    #[inline]
    pub(super) fn prefetch(&self) {
        black_box(self.page.iter().take(PAGE_BYTES_MAX).step_by(64).fold(0, |sum, byte| sum ^ byte));
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        usize::from(self.len)
    }

    /// Where the offsets of the first `count` entries start.
    #[inline]
    fn offsets_start(&self, count: usize) -> usize {
        self.page.len() - count * OFFSET_BYTES
    }

    #[inline]
    fn live_bytes(&self) -> usize {
        self.end as usize - usize::from(self.garbage) + self.len() * OFFSET_BYTES
    }

    #[inline]
    fn has_room(&self, size: usize) -> bool {
        let fits = self.end as usize + size + OFFSET_BYTES <= self.offsets_start(self.len());
        fits && (self.page.len() <= PAGE_BYTES_MAX || (self.len == 0 && size > self.page.len() / 2))
    }

    #[inline]
    fn offset(&self, index: usize) -> usize {
        let at = self.offsets_start(index + 1);
        usize::from(u16::from_le_bytes([self.page[at], self.page[at + 1]]))
    }

    #[inline(always)]
    pub(super) fn entry(&self, index: usize) -> (&[u8], Option<&[u8]>) {
        let mut rest = &self.page[self.offset(index)..];
        let lens = take_len(&mut rest).zip(take_len(&mut rest));
        let (key_len, tag) = lens.expect("an offset points to an entry");
        let (key, rest) = rest.split_at(key_len);
        (key, tag.checked_sub(1).map(|len| &rest[..len]))
    }

    #[inline]
    fn extent(&self, index: usize) -> (Range<usize>, Kind) {
        let (start, (key, value)) = (self.offset(index), self.entry(index));
        (start..start + entry_size(key, value), Kind::of(value))
    }

    /// The index of a key, or where it belongs. Tries the end first, where most keys are added.
    #[inline]
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.search_from(self.len().saturating_sub(1), key)
    }

    fn search_from(&self, mut probe: usize, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let order = compare(self.entry(probe).0, key);
            if order.is_eq() {
                return Ok(probe);
            }
            low = select_unpredictable(order.is_lt(), probe + 1, low);
            high = select_unpredictable(order.is_lt(), high, probe);
            probe = (low + high) / 2;
        }
        Err(low)
    }

    #[inline]
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.search(key).ok().map(|index| self.entry(index).1)
    }

    #[inline]
    pub(super) fn visit<E>(
        &self,
        from: &[u8],
        visitor: &mut impl FnMut(&[u8], Option<&[u8]>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (Ok(start) | Err(start)) = if from.is_empty() { Ok(0) } else { self.search(from) };
        (start..self.len()).try_for_each(|index| {
            let (key, value) = self.entry(index);
            visitor(key, value)
        })
    }

    /// Returns what the entry replaced. An empty leaf is never full.
    pub(super) fn put(&mut self, key: &[u8], value: Option<&[u8]>, pool: &mut Pool) -> Result<Option<Kind>, Full> {
        let size = entry_size(key, value);
        let index = match self.search(key) {
            Ok(index) => index,
            Err(_) if self.len > 0 && self.overflows(size, 0) => return Err(Full),
            Err(index) => {
                self.insert(index, key, value, pool);
                return Ok(None);
            }
        };
        let (old, kind) = self.extent(index);
        if old.len() == size {
            self.write(old.start, key, value);
        } else if self.len > 1 && self.overflows(size, old.len() + OFFSET_BYTES) {
            return Err(Full);
        } else {
            self.remove_at(index..index + 1, old.len());
            self.insert(index, key, value, pool);
            self.shrink(pool);
        }
        Ok(Some(kind))
    }

    /// Removes a key, and the following values of this leaf for as long as `also` accepts their keys.
    /// Tries the first entry first, where queues remove theirs.
    pub(super) fn remove(&mut self, key: &[u8], also: &mut impl FnMut(&[u8]) -> bool, pool: &mut Pool) -> Option<Kind> {
        let index = self.search_from(0, key).ok()?;
        let (extent, kind) = self.extent(index);
        let (mut end, mut bytes) = (index + 1, extent.len());
        while end < self.len()
            && let (key, value @ Some(_)) = self.entry(end)
            && also(key)
        {
            (end, bytes) = (end + 1, bytes + entry_size(key, value));
        }
        self.remove_at(index..end, bytes);
        self.shrink(pool);
        Some(kind)
    }

    #[inline]
    fn overflows(&self, size: usize, freed_bytes: usize) -> bool {
        !self.has_room(size) && self.live_bytes() - freed_bytes + size + OFFSET_BYTES > COMPACTED_BYTES_MAX
    }

    #[inline]
    fn write(&mut self, start: usize, key: &[u8], value: Option<&[u8]>) {
        let out = write_len(write_len(&mut self.page[start..], key.len()), value_tag(value));
        let (key_out, value_out) = out.split_at_mut(key.len());
        key_out.copy_from_slice(key);
        if let Some(value) = value {
            value_out[..value.len()].copy_from_slice(value);
        }
    }

    fn insert(&mut self, index: usize, key: &[u8], value: Option<&[u8]>, pool: &mut Pool) {
        let size = entry_size(key, value);
        if !self.has_room(size) {
            let needed = self.live_bytes() + size + OFFSET_BYTES;
            self.compact(if self.len == 0 { needed } else { (needed * 3 / 2).min(PAGE_BYTES_MAX) }, pool);
        }
        self.write(self.end as usize, key, value);
        if index < self.len() {
            let later = self.offsets_start(self.len())..self.offsets_start(index);
            self.page.copy_within(later.clone(), later.start - OFFSET_BYTES);
        }
        self.commit(index, size);
    }

    /// Makes the `size` bytes at the start of the free space the entry at `index`.
    #[inline]
    fn commit(&mut self, index: usize, size: usize) {
        let at = self.offsets_start(index + 1);
        self.page[at..at + OFFSET_BYTES].copy_from_slice(&(self.end as u16).to_le_bytes());
        self.end += size as u32;
        self.len += 1;
    }

    fn remove_at(&mut self, indexes: Range<usize>, bytes: usize) {
        let later = self.offsets_start(self.len())..self.offsets_start(indexes.end);
        self.page.copy_within(later.clone(), later.start + indexes.len() * OFFSET_BYTES);
        self.len -= indexes.len() as u16;
        if self.len == 0 {
            (self.end, self.garbage) = (1 + u32::from(self.page[0]), 0);
        } else {
            self.garbage += bytes as u16;
        }
    }

    #[inline]
    fn shrink(&mut self, pool: &mut Pool) {
        if self.len > 0 && self.page.len() > 128 && self.live_bytes() * 4 < self.page.len() {
            self.compact(self.live_bytes() * 3 / 2, pool);
        }
    }

    fn compact(&mut self, page_bytes: usize, pool: &mut Pool) {
        let compacted = if self.garbage == 0 {
            let (entries, offsets) = (&self.page[..self.end as usize], &self.page[self.offsets_start(self.len())..]);
            let mut page = pool.allocate(page_bytes);
            let offsets_start = page.len() - offsets.len();
            page[..entries.len()].copy_from_slice(entries);
            page[offsets_start..].copy_from_slice(offsets);
            Leaf { page, ..*self }
        } else {
            self.copy(self.label(), 0..self.len(), page_bytes, pool)
        };
        mem::replace(self, compacted).release(pool);
    }

    fn copy(&self, label: &[u8], indexes: Range<usize>, page_bytes: usize, pool: &mut Pool) -> Leaf {
        let mut copy = Leaf::new(label, page_bytes, pool);
        for index in indexes {
            let entry = &self.page[self.extent(index).0];
            copy.page[copy.end as usize..][..entry.len()].copy_from_slice(entry);
            copy.commit(copy.len(), entry.len());
        }
        copy
    }

    /// Copies some entries into a leaf without a label, which has free space only if it `grows`.
    fn extract(&self, indexes: Range<usize>, grows: bool, pool: &mut Pool) -> Leaf {
        let bytes = 1 + indexes.clone().map(|index| self.extent(index).0.len() + OFFSET_BYTES).sum::<usize>();
        let grown_bytes = if grows { (bytes * 3 / 2).min(PAGE_BYTES_MAX) } else { 0 };
        self.copy(&[], indexes, bytes.max(grown_bytes), pool)
    }

    /// Splits off the upper part of a leaf that is too full for `key`. A part is empty only if
    /// `key` belongs in it. `is_last` says that no leaf of the group follows.
    pub(super) fn split(&mut self, key: &[u8], is_last: bool, pool: &mut Pool) -> (Separator, Leaf) {
        let len = self.len();
        if (is_last || len == 1) && self.search(key) == Err(len) {
            // Ascending keys leave full pages behind.
            let separator = Separator::new(shortest_between(self.entry(len - 1).0, key));
            return (separator, Leaf::new(&[], if is_last { PAGE_BYTES_MAX } else { 1 }, pool));
        }
        let middle = len / 2;
        let lower_key = middle.checked_sub(1).map_or(key, |index| self.entry(index).0);
        let separator = Separator::new(shortest_between(lower_key, self.entry(middle).0));
        let is_upper = separator.is_at_most(key);
        let (lower, upper) = (self.extract(0..middle, !is_upper, pool), self.extract(middle..len, is_upper, pool));
        mem::replace(self, lower).release(pool);
        (separator, upper)
    }
}
