//! The windows of a slice as a range, so that no operation depends on how many of them overlap.

use super::{Slicer, Span, floor};

/// Consecutive windows, in the order of their ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WindowRange {
    pub first: Span,
    pub count: u64,
}

impl Slicer {
    /// The same windows as [`Slicer::windows`].
    #[inline]
    pub fn window_range(&self, slice: Span) -> WindowRange {
        match *self {
            Slicer::Global | Slicer::Civil(_) => WindowRange { first: slice, count: 1 },
            Slicer::Hopping { size, advance, offset, min_start } => {
                let last_start = floor(slice.start, advance, offset);
                let min_start = if slice.start < 0 { i64::MIN } else { min_start };
                let earliest_start = slice.end.saturating_sub(size).max(min_start);
                // The slice of `i64::MAX` can be empty, and then seems to have a further window.
                let earlier_count = last_start.saturating_sub(earliest_start).min(size - 1).div_euclid(advance).max(-1);
                let start = last_start.saturating_sub(earlier_count.saturating_mul(advance));
                let first = Span { start, end: start.saturating_add(size) };
                WindowRange { first, count: earlier_count.saturating_add(1).unsigned_abs() }
            }
            Slicer::Cumulate { size, step, offset } => {
                let start = floor(slice.start, size, offset);
                let later_count = start.saturating_add(size).saturating_sub(slice.end).max(0) / step;
                WindowRange { first: Span { start, end: slice.end }, count: later_count.unsigned_abs() + 1 }
            }
        }
    }

    /// The window that is `index` places after `first` in a range.
    #[inline]
    pub fn nth_window(&self, first: Span, index: u64) -> Span {
        let distance = self.step().saturating_mul(index.cast_signed());
        let start = if self.is_cumulating() { first.start } else { first.start.saturating_add(distance) };
        Span { start, end: first.end.saturating_add(distance) }
    }

    /// How many of the windows end at or before `time`.
    #[inline]
    pub fn count_ended(&self, windows: WindowRange, time: i64) -> u64 {
        if time < windows.first.end {
            return 0;
        }
        (time.abs_diff(windows.first.end) / self.step().unsigned_abs()).saturating_add(1).min(windows.count)
    }

    /// The maximum number of windows that contain a slice.
    #[inline]
    pub fn overlap(&self) -> u64 {
        match *self {
            Slicer::Global | Slicer::Civil(_) => 1,
            Slicer::Hopping { size, .. } | Slicer::Cumulate { size, .. } => {
                size.unsigned_abs().div_ceil(self.step().unsigned_abs())
            }
        }
    }

    /// Whether the windows of a range have the same start.
    #[inline]
    pub fn is_cumulating(&self) -> bool {
        matches!(self, Slicer::Cumulate { .. })
    }

    /// The distance between the ends of the windows of a range.
    #[inline]
    fn step(&self) -> i64 {
        match *self {
            Slicer::Global | Slicer::Civil(_) => 1,
            Slicer::Hopping { advance: step, .. } | Slicer::Cumulate { step, .. } => step,
        }
    }
}
