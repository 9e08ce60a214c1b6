//! A bitmap of offsets in bounded memory. It covers a prefix of a range, and never claims to
//! contain an offset outside that prefix.

use std::ops::Range;

/// A set of offsets, with one bit for each offset that it covers.
#[derive(Debug)]
pub(super) struct OffsetSet {
    first_offset: i64,
    words: Vec<u64>,
}

impl OffsetSet {
    /// Creates an empty set that covers as many of `offsets` as fit in `bytes_max` bytes.
    pub(super) fn new(offsets: Range<i64>, bytes_max: usize) -> Self {
        let word_count = offsets.end.abs_diff(offsets.start).div_ceil(64).min(bytes_max as u64 / 8);
        Self { first_offset: offsets.start, words: vec![0; word_count as usize] }
    }

    pub(super) fn size_bytes(&self) -> usize {
        size_of_val(&self.words[..])
    }

    /// Adds an offset, if the set covers it.
    pub(super) fn insert(&mut self, offset: i64) {
        if let Some(bit) = self.bit(offset) {
            self.words[bit / 64] |= 1 << (bit % 64);
        }
    }

    /// `None` if the set does not cover the offset.
    pub(super) fn contains(&self, offset: i64) -> Option<bool> {
        self.bit(offset).map(|bit| self.words[bit / 64] & (1 << (bit % 64)) != 0)
    }

    /// Whether the set covers and contains each of the offsets.
    pub(super) fn contains_all(&self, offsets: Range<i64>) -> bool {
        if offsets.is_empty() {
            return true;
        }
        let (Some(first), Some(last)) = (self.bit(offsets.start), self.bit(offsets.end - 1)) else { return false };
        (first / 64..=last / 64).all(|word| {
            let from_first = if word == first / 64 { u64::MAX << (first % 64) } else { u64::MAX };
            let up_to_last = if word == last / 64 { u64::MAX >> (63 - last % 64) } else { u64::MAX };
            !self.words[word] & from_first & up_to_last == 0
        })
    }

    fn bit(&self, offset: i64) -> Option<usize> {
        usize::try_from(offset.checked_sub(self.first_offset)?).ok().filter(|bit| bit / 64 < self.words.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_contained_only_if_each_offset_is_covered_and_was_inserted() {
        for missing in [10, 11, 73, 74, 100, 137, 138, 201, 500] {
            let mut set = OffsetSet::new(10..1000, 24);
            (0..220).filter(|offset| *offset != missing).for_each(|offset| set.insert(offset));
            let expected = |offset| (10..202).contains(&offset).then_some(offset != missing);
            for start in 0..220 {
                assert_eq!(set.contains(start), expected(start));
                for end in start..220 {
                    let all = (start..end).all(|offset| expected(offset) == Some(true));
                    assert_eq!(set.contains_all(start..end), all, "{start}..{end} without {missing}");
                }
            }
        }
    }
}
