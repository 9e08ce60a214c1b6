//! Lookups in a segment's three indexes, as free functions over their bytes: `.index` (offset to
//! position), `.timeindex` (timestamp to offset) and `.entries` (Raft entry to position). Offsets
//! are relative to the segment's base offset. docs/internals/disk.md describes the formats.

/// Bytes of an entry of `.index`: relative offset, position.
pub(crate) const OFFSET_INDEX_ENTRY_LEN: usize = 8;
/// Bytes of an entry of `.timeindex`: timestamp, relative offset.
pub(crate) const TIME_INDEX_ENTRY_LEN: usize = 12;
/// Bytes of an entry of `.entries`: position, and whether it is a control frame.
pub(crate) const ENTRY_LEN: usize = 4;
/// The bit of an `.entries` entry that marks a control frame.
pub(crate) const CONTROL_FRAME_BIT: u32 = 1 << 31;

/// An entry of `.index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetPosition {
    pub(crate) offset: u32,
    pub(crate) position: u32,
}

/// An entry of `.timeindex`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeOffset {
    pub(crate) timestamp: i64,
    pub(crate) offset: u32,
}

/// The bytes of an index. They need not be contiguous, but each entry is.
pub(crate) trait IndexSlice {
    fn byte_len(&self) -> usize;
    fn field<const N: usize>(&self, at: usize) -> [u8; N];
}

impl<T: AsRef<[u8]> + ?Sized> IndexSlice for T {
    fn byte_len(&self) -> usize {
        self.as_ref().len()
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        let mut field = [0; N];
        field.copy_from_slice(&self.as_ref()[at..at + N]);
        field
    }
}

fn be_u32(bytes: &(impl IndexSlice + ?Sized), at: usize) -> u32 {
    u32::from_be_bytes(bytes.field(at))
}

/// Entry `n` of an `.index`.
pub(crate) fn offset_at(index: &(impl IndexSlice + ?Sized), n: usize) -> OffsetPosition {
    OffsetPosition {
        offset: be_u32(index, n * OFFSET_INDEX_ENTRY_LEN),
        position: be_u32(index, n * OFFSET_INDEX_ENTRY_LEN + 4),
    }
}

/// Entry `n` of a `.timeindex`.
pub(crate) fn time_at(index: &(impl IndexSlice + ?Sized), n: usize) -> TimeOffset {
    let at = n * TIME_INDEX_ENTRY_LEN;
    TimeOffset { timestamp: i64::from_be_bytes(index.field(at)), offset: be_u32(index, at + 8) }
}

/// Entry `n` of an `.entries`: position and whether it is a control frame.
pub(crate) fn entry_at(entries: &(impl IndexSlice + ?Sized), n: usize) -> (u32, bool) {
    let entry = be_u32(entries, n * ENTRY_LEN);
    (entry & !CONTROL_FRAME_BIT, entry & CONTROL_FRAME_BIT != 0)
}

/// The size of the control frames from entry `first` on. The last frame ends at position `end`.
pub(crate) fn control_bytes(entries: &(impl IndexSlice + ?Sized), first: usize, mut end: u32) -> u32 {
    let mut bytes = 0;
    for (position, is_control) in (first..entries.byte_len() / ENTRY_LEN).rev().map(|n| entry_at(entries, n)) {
        let len = end.saturating_sub(position);
        bytes += if is_control { len } else { 0 };
        end -= len;
    }
    bytes
}

/// Binary search: the first `n` in `0..len` for which `is_before` is false, or `len`.
pub(crate) fn partition_point(len: usize, mut is_before: impl FnMut(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// The last entry of `.index` with an offset <= `offset` and a position below `end`.
pub(crate) fn floor_offset(index: &(impl IndexSlice + ?Sized), offset: u32, end: u32) -> Option<OffsetPosition> {
    let n = partition_point(index.byte_len() / OFFSET_INDEX_ENTRY_LEN, |n| {
        let entry = offset_at(index, n);
        entry.offset <= offset && entry.position < end
    });
    n.checked_sub(1).map(|n| offset_at(index, n))
}

/// The number of the first entry of `.entries` at or past `position`.
pub(crate) fn first_entry_at_or_after(entries: &(impl IndexSlice + ?Sized), position: u32) -> usize {
    partition_point(entries.byte_len() / ENTRY_LEN, |n| entry_at(entries, n).0 < position)
}

pub(crate) fn put_offset(out: &mut Vec<u8>, entry: OffsetPosition) {
    out.extend_from_slice(&entry.offset.to_be_bytes());
    out.extend_from_slice(&entry.position.to_be_bytes());
}

pub(crate) fn put_time(out: &mut Vec<u8>, entry: TimeOffset) {
    out.extend_from_slice(&entry.timestamp.to_be_bytes());
    out.extend_from_slice(&entry.offset.to_be_bytes());
}

pub(crate) fn put_entry(out: &mut Vec<u8>, position: u32, is_control: bool) {
    let flag = if is_control { CONTROL_FRAME_BIT } else { 0 };
    out.extend_from_slice(&(position | flag).to_be_bytes());
}

/// Checks that the indexes are ascending and point into a log of `log_len` bytes. A page that was
/// never written fails this check.
pub(crate) fn check(
    index: &(impl IndexSlice + ?Sized),
    timeindex: &(impl IndexSlice + ?Sized),
    entries: &(impl IndexSlice + ?Sized),
    log_len: u32,
) -> Result<(), &'static str> {
    let mut previous = OffsetPosition { offset: 0, position: 0 };
    for n in 0..index.byte_len() / OFFSET_INDEX_ENTRY_LEN {
        let entry = offset_at(index, n);
        if entry.position <= previous.position
            || (n > 0 && entry.offset <= previous.offset)
            || entry.position >= log_len
        {
            return Err("its .index does not ascend");
        }
        previous = entry;
    }
    let mut previous = TimeOffset { timestamp: -1, offset: 0 };
    for n in 0..timeindex.byte_len() / TIME_INDEX_ENTRY_LEN {
        let entry = time_at(timeindex, n);
        if entry.timestamp <= previous.timestamp || (n > 0 && entry.offset <= previous.offset) {
            return Err("its .timeindex does not ascend");
        }
        previous = entry;
    }
    let mut previous = 0;
    for n in 0..entries.byte_len() / ENTRY_LEN {
        let (position, _) = entry_at(entries, n);
        if position <= previous || position >= log_len {
            return Err("its .entries does not ascend");
        }
        previous = position;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_have_kafkas_bytes() {
        let mut out = Vec::new();
        put_offset(&mut out, OffsetPosition { offset: 0x0102_0304, position: 0x0506_0708 });
        assert_eq!(out, [1, 2, 3, 4, 5, 6, 7, 8]);
        out.clear();
        put_time(&mut out, TimeOffset { timestamp: 0x0102_0304_0506_0708, offset: 9 });
        assert_eq!(out, [1, 2, 3, 4, 5, 6, 7, 8, 0, 0, 0, 9]);
        out.clear();
        put_entry(&mut out, 0x0102_0304, true);
        put_entry(&mut out, 0x0102_0304, false);
        assert_eq!(out, [0x81, 2, 3, 4, 1, 2, 3, 4]);
        assert_eq!((entry_at(&out, 0), entry_at(&out, 1)), ((0x0102_0304, true), (0x0102_0304, false)));
    }

    #[test]
    fn lookups_are_correct_at_every_boundary() {
        let (mut index, mut times) = (Vec::new(), Vec::new());
        for n in 0..10u32 {
            put_offset(&mut index, OffsetPosition { offset: n * 10 + 5, position: n * 100 + 50 });
            put_time(&mut times, TimeOffset { timestamp: i64::from(n) * 10, offset: n });
        }
        assert_eq!(floor_offset(&index, 4, u32::MAX), None);
        assert_eq!(floor_offset(&index, 5, u32::MAX).unwrap().position, 50);
        assert_eq!(floor_offset(&index, 14, u32::MAX).unwrap().position, 50);
        assert_eq!(floor_offset(&index, u32::MAX, u32::MAX).unwrap().position, 950);
        assert_eq!(floor_offset(&index, u32::MAX, 950).unwrap().position, 850);
        assert_eq!(time_at(&times, 9), TimeOffset { timestamp: 90, offset: 9 });
        assert_eq!((floor_offset(&[], 1, 1), first_entry_at_or_after(&[], 1)), (None, 0));
    }

    #[test]
    fn a_page_of_zeroes_is_detected() {
        let mut entries = Vec::new();
        put_entry(&mut entries, 100, true);
        put_entry(&mut entries, 200, false);
        assert!(check(&[], &[], &entries, 300).is_ok());
        assert!(check(&[], &[], &entries, 200).is_err());
        entries[4..].fill(0);
        assert!(check(&[], &[], &entries, 300).is_err());
        assert!(check(&[0; 8], &[], &[], 300).is_err());
        assert!(check(&[], &[0; 24], &[], 300).is_err());
    }
}
