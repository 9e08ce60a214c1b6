//! Tracks which bytes of a log file are verified: those that this process wrote, and those whose
//! checksums it has checked. All other bytes are verified before they are first served.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use parking_lot::Mutex;

/// The verified byte ranges of one segment.
#[derive(Debug)]
pub(crate) struct VerifiedRanges {
    /// This process wrote everything from this position on. Reads there take no lock.
    written_start: AtomicU32,
    /// Verified ranges below that position: ascending, disjoint and not adjacent.
    ranges: Mutex<Vec<(u32, u32)>>,
    corrupt: AtomicBool,
}

impl VerifiedRanges {
    /// No verified bytes, for a log found on disk.
    pub(crate) fn empty() -> Self {
        Self { written_start: AtomicU32::new(u32::MAX), ranges: Mutex::default(), corrupt: AtomicBool::new(false) }
    }

    /// Records that this process writes the log from `position` on.
    pub(crate) fn set_written_start(&self, position: u32) {
        self.written_start.store(position, Ordering::Release);
    }

    pub(crate) fn covers(&self, from: u32, to: u32) -> bool {
        if self.is_corrupt() {
            return false;
        }
        let to = to.min(self.written_start.load(Ordering::Acquire));
        if from >= to {
            return true;
        }
        let ranges = self.ranges.lock();
        let after = ranges.partition_point(|range| range.0 <= from);
        after.checked_sub(1).is_some_and(|n| to <= ranges[n].1)
    }

    pub(crate) fn add(&self, from: u32, to: u32) {
        let mut ranges = self.ranges.lock();
        let first = ranges.partition_point(|range| range.1 < from);
        let last = ranges.partition_point(|range| range.0 <= to);
        let overlapping = &ranges[first..last];
        let merged =
            (overlapping.first().map_or(from, |r| r.0.min(from)), overlapping.last().map_or(to, |r| r.1.max(to)));
        ranges.splice(first..last, [merged]);
    }

    /// Marks the segment as corrupt; returns true the first time.
    pub(crate) fn mark_corrupt(&self) -> bool {
        !self.corrupt.swap(true, Ordering::AcqRel)
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        self.corrupt.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn verified_ranges_cover_what_was_added(added in prop::collection::vec((0u32..60, 1u32..10), 0..12), written_start in prop::option::of(0u32..80)) {
            let verified = VerifiedRanges::empty();
            let mut known = [false; 80];
            for (from, len) in added {
                verified.add(from, from + len);
                known[from as usize..(from + len) as usize].fill(true);
            }
            if let Some(written_start) = written_start {
                verified.set_written_start(written_start);
                known[written_start as usize..].fill(true);
            }
            for from in 0..80 {
                for to in from + 1..80 {
                    let expected = known[from..to].iter().all(|known| *known);
                    prop_assert_eq!(verified.covers(from as u32, to as u32), expected, "{}..{}", from, to);
                }
            }
            let ranges = verified.ranges.lock();
            prop_assert!(ranges.windows(2).all(|pair| pair[0].1 < pair[1].0));
        }
    }
}
