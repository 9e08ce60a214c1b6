//! Tracks which bytes of a log file are verified: those that this process wrote, and those whose
//! checksums it has checked. All other bytes are verified before they are first served.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering};
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;

/// Beyond this, the older half of the runs is forgotten, and their bytes count as found on disk.
const CONTROL_RUNS_MAX: usize = 4096;

/// An append after this pause checks for a foreign write, whose modification time it would hide. In a
/// busier log, that is left to the checksums of small reads and to the scrubber.
const IDLE_MS: i64 = 1000;

/// The verified byte ranges of one segment.
#[derive(Debug)]
pub(crate) struct VerifiedRanges {
    /// This process wrote everything from this position on. Reads there take no lock.
    written_start: AtomicU32,
    /// Verified ranges below that position: ascending, disjoint and not adjacent.
    ranges: Mutex<Vec<(u32, u32)>>,
    /// The runs of control frames that this process wrote, and where the last one ends. With them, a
    /// fetch checks the flags in `.entries` without reading the log.
    control_runs: Mutex<Vec<Range<u32>>>,
    control_end: AtomicU32,
    /// A later modification of the file, in Unix milliseconds, is not this process's.
    written_ms: AtomicI64,
    corrupt: AtomicBool,
    /// The frames are valid, but differ from those of the other replicas.
    diverged: AtomicBool,
}

fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as i64)
}

impl VerifiedRanges {
    /// No verified bytes, for a log found on disk.
    pub(crate) fn empty() -> Self {
        Self {
            written_start: AtomicU32::new(u32::MAX),
            ranges: Mutex::default(),
            control_runs: Mutex::default(),
            control_end: AtomicU32::new(0),
            written_ms: AtomicI64::new(now_ms()),
            corrupt: AtomicBool::new(false),
            diverged: AtomicBool::new(false),
        }
    }

    /// Records that this process writes the log from `position` on.
    pub(crate) fn set_written_start(&self, position: u32) {
        self.written_start.store(position, Ordering::Release);
    }

    /// Runs a change of the log file by this process.
    pub(crate) fn write<R>(&self, write: impl FnOnce() -> R) -> R {
        self.written_ms.store(i64::MAX, Ordering::Release);
        let result = write();
        self.written_ms.store(now_ms(), Ordering::Release);
        result
    }

    /// Whether another process has changed a file with this modification time. Its bytes are then in
    /// the page cache, and would pass for verified.
    pub(crate) fn is_foreign_write(&self, modified_ms: i64) -> bool {
        modified_ms > self.written_ms.load(Ordering::Acquire)
    }

    /// Call this before an append at `position`.
    pub(crate) fn forget_if_modified(&self, position: u32, modified_ms: impl FnOnce() -> Option<i64>) {
        let is_idle = now_ms().saturating_sub(self.written_ms.load(Ordering::Acquire)) >= IDLE_MS;
        if is_idle && modified_ms().is_some_and(|ms| self.is_foreign_write(ms)) {
            self.set_written_start(position);
            self.ranges.lock().clear();
        }
    }

    /// Records the control frames of an append at `start`, in place of those of a failed one.
    pub(crate) fn set_control_frames(&self, start: u32, frames: impl Iterator<Item = Range<u32>>) {
        let mut frames = frames.peekable();
        if frames.peek().is_none() && self.control_end.load(Ordering::Acquire) <= start {
            return;
        }
        let mut runs = self.control_runs.lock();
        let retained = runs.partition_point(|run| run.start < start);
        runs.truncate(retained);
        if let Some(last) = runs.last_mut() {
            last.end = last.end.min(start);
        }
        if runs.len() >= CONTROL_RUNS_MAX {
            runs.drain(..CONTROL_RUNS_MAX / 2);
            self.written_start.fetch_max(runs[0].start, Ordering::AcqRel);
        }
        for frame in frames {
            match runs.last_mut() {
                Some(last) if last.end == frame.start => last.end = frame.end,
                _ => runs.push(frame),
            }
        }
        self.control_end.store(runs.last().map_or(0, |run| run.end), Ordering::Release);
    }

    fn control_run_after(&self, position: u32) -> Option<Range<u32>> {
        if self.control_end.load(Ordering::Acquire) <= position {
            return None;
        }
        let runs = self.control_runs.lock();
        runs.get(runs.partition_point(|run| run.end <= position)).cloned()
    }

    /// Whether this process wrote a run of control frames at exactly these positions.
    pub(crate) fn is_control_run(&self, positions: &Range<u32>) -> bool {
        self.control_run_after(positions.start).as_ref() == Some(positions)
    }

    /// Whether the bytes are verified, and have no control frame.
    pub(crate) fn covers_batches(&self, from: u32, to: u32) -> bool {
        self.control_run_after(from).is_none_or(|run| run.start >= to) && self.covers(from, to)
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

    pub(crate) fn mark_repaired(&self) {
        self.written_ms.fetch_max(now_ms(), Ordering::AcqRel);
        self.corrupt.store(self.has_diverged(), Ordering::Release);
    }

    pub(crate) fn mark_diverged(&self) {
        self.diverged.store(true, Ordering::Release);
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.diverged.load(Ordering::Acquire)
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
