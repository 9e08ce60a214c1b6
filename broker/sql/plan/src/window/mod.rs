//! Assigns times to slices, and slices to windows, for all window types except sessions.
//!
//! ```text
//!   hopping, size 5, advance 2      windows   [------------)
//!                                                  [------------)
//!                                                       [------------)
//!                                   slices         |  |    |  |    |  |     edges are all starts and ends of windows
//! ```
//! A row is added to one slice, whatever the overlap; a window is the union of its slices.

mod calendar;
pub(crate) mod definition;
mod range;

pub use self::calendar::Calendar;
pub use self::range::WindowRange;
use crate::{Aggregate, PlanError, Window};

/// A half-open time interval in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    pub start: i64,
    pub end: i64,
}

/// All time, for plans without windows.
pub const GLOBAL_WINDOW: Span = Span { start: i64::MIN, end: i64::MAX };

/// How windows are divided into slices.
#[derive(Debug, Clone)]
pub enum Slicer {
    Global,
    /// `min_start` is 0 for Kafka Streams' windows, and otherwise `i64::MIN`: a slice in or after
    /// 1970 belongs to no window that starts before it.
    Hopping {
        size: i64,
        advance: i64,
        offset: i64,
        min_start: i64,
    },
    Cumulate {
        size: i64,
        step: i64,
        offset: i64,
    },
    Civil(Calendar),
}

impl Slicer {
    /// The slicer for an aggregation's windows; `None` for session windows.
    pub fn new(aggregate: &Aggregate) -> Result<Option<Slicer>, PlanError> {
        Slicer::for_window(&aggregate.window, aggregate.kafka_streams_windows)
    }

    /// The slicer for a window; `None` for session windows.
    pub fn for_window(window: &Window, kafka_streams_windows: bool) -> Result<Option<Slicer>, PlanError> {
        let min_start = if kafka_streams_windows { 0 } else { i64::MIN };
        Ok(Some(match *window {
            Window::None => Slicer::Global,
            Window::Hopping { size_ms: size, advance_ms: advance, offset_ms: offset } => {
                Slicer::Hopping { size, advance, offset, min_start }
            }
            Window::Cumulate { size_ms: size, step_ms: step, offset_ms: offset } => {
                Slicer::Cumulate { size, step, offset }
            }
            Window::Civil { unit, count, ref zone } => Slicer::Civil(Calendar::new(unit, count, zone)?),
            Window::Session { .. } => return Ok(None),
        }))
    }

    /// Whether a slice may be part of several windows.
    #[inline]
    pub fn overlaps(&self) -> bool {
        match self {
            Slicer::Global | Slicer::Civil(_) => false,
            Slicer::Hopping { size, advance, .. } => size > advance,
            Slicer::Cumulate { size, step, .. } => size > step,
        }
    }

    /// The slice that a time belongs to. If windows leave gaps, the slice may be part of no window.
    #[inline]
    pub fn slice(&self, time: i64) -> Span {
        match self {
            Slicer::Global => GLOBAL_WINDOW,
            Slicer::Hopping { size, advance, offset, .. } => {
                let start = floor(time, *advance, *offset);
                // At most one window ends between two consecutive window starts.
                let end_offset = size.rem_euclid(*advance);
                let window_end = start.saturating_add(end_offset);
                if end_offset == 0 {
                    Span { start, end: start.saturating_add(*advance) }
                } else if time < window_end {
                    Span { start, end: window_end }
                } else {
                    Span { start: window_end, end: start.saturating_add(*advance) }
                }
            }
            Slicer::Cumulate { step, offset, .. } => {
                let start = floor(time, *step, *offset);
                Span { start, end: start.saturating_add(*step) }
            }
            Slicer::Civil(calendar) => calendar.window(time),
        }
    }

    /// The windows that contain a slice, ordered by their ends.
    #[inline]
    pub fn windows(&self, slice: Span) -> impl Iterator<Item = Span> + use<> {
        let mut windows = Vec::new();
        match self {
            Slicer::Global | Slicer::Civil(_) => windows.push(slice),
            Slicer::Hopping { size, advance, offset, min_start } => {
                let mut start = floor(slice.start, *advance, *offset);
                let min_start = if slice.start < 0 { i64::MIN } else { *min_start };
                // Iterate backwards from the last window that contains the slice.
                while start.saturating_add(*size) >= slice.end && start >= min_start {
                    windows.push(Span { start, end: start.saturating_add(*size) });
                    let Some(previous_start) = start.checked_sub(*advance) else { break };
                    start = previous_start;
                }
                windows.reverse();
            }
            Slicer::Cumulate { size, step, offset } => {
                let start = floor(slice.start, *size, *offset);
                let mut end = slice.end;
                while end <= start.saturating_add(*size) {
                    windows.push(Span { start, end });
                    let Some(next_end) = end.checked_add(*step) else { break };
                    end = next_end;
                }
            }
        }
        windows.into_iter()
    }

    /// The earliest window end after `time`.
    #[inline]
    pub fn window_end_after(&self, time: i64) -> i64 {
        match self {
            Slicer::Global => i64::MAX,
            Slicer::Hopping { advance, .. } => self.window_end_at_or_before(time).saturating_add(*advance),
            Slicer::Cumulate { step, .. } => self.window_end_at_or_before(time).saturating_add(*step),
            Slicer::Civil(calendar) => calendar.window(time).end,
        }
    }

    /// The latest window end at or before `time`. Two watermarks with the same result close the
    /// same windows.
    #[inline]
    pub fn window_end_at_or_before(&self, time: i64) -> i64 {
        match self {
            Slicer::Global => i64::MIN,
            Slicer::Hopping { size, advance, offset, .. } => floor(time, *advance, offset.saturating_add(*size)),
            Slicer::Cumulate { step, offset, .. } => floor(time, *step, *offset),
            Slicer::Civil(calendar) => calendar.window(time).start,
        }
    }
}

/// The largest `offset + n * step` that is not after `time`.
#[inline]
pub fn floor(time: i64, step: i64, offset: i64) -> i64 {
    time.saturating_sub(time.wrapping_sub(offset).rem_euclid(step))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hopping(size: i64, advance: i64, offset: i64) -> Slicer {
        Slicer::Hopping { size, advance, offset, min_start: i64::MIN }
    }

    fn windows_by_definition(time: i64, size: i64, advance: i64, offset: i64) -> Vec<Span> {
        let last = floor(time, advance, offset);
        let starts = (0..=size / advance + 1).rev().map(|n| last - n * advance);
        starts.map(|start| Span { start, end: start + size }).filter(|w| w.start <= time && time < w.end).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn slice_belongs_to_exactly_the_windows_that_contain_its_time(
            time in -1_000i64..1_000, size in 1i64..50, advance in 1i64..60, offset in -20i64..20,
        ) {
            let slicer = hopping(size, advance, offset);
            let slice = slicer.slice(time);
            prop_assert!(slice.start <= time && time < slice.end);
            let windows: Vec<Span> = slicer.windows(slice).collect();
            let range = slicer.window_range(slice);
            prop_assert_eq!(&(0..range.count).map(|at| slicer.nth_window(range.first, at)).collect::<Vec<_>>(), &windows);
            let ended = windows.iter().filter(|window| window.end <= time + offset).count();
            prop_assert_eq!(slicer.count_ended(range, time + offset), ended as u64);
            prop_assert_eq!(windows, windows_by_definition(time, size, advance, offset));
            for within in slice.start..slice.end {
                prop_assert_eq!(slicer.slice(within), slice);
            }
        }

        #[test]
        fn edges_are_the_ends_of_windows(time in -1_000i64..1_000, size in 1i64..50, advance in 1i64..60) {
            let slicer = hopping(size, advance, 0);
            let edge = slicer.window_end_at_or_before(time);
            prop_assert!(edge <= time && edge + advance > time);
            prop_assert_eq!((edge - size).rem_euclid(advance), 0);
        }
    }

    #[test]
    fn the_extreme_times_have_no_more_windows_than_others() {
        let cumulate = |size, step| Slicer::Cumulate { size, step, offset: 0 };
        for slicer in [cumulate(6, 2), cumulate(60_000, 1_000), hopping(1, 1, 0), hopping(14, 7, 0), hopping(5, 2, 0)] {
            for time in [i64::MIN, i64::MIN + 1, i64::MAX - 1, i64::MAX] {
                let slice = slicer.slice(time);
                assert!(slicer.window_range(slice).count <= slicer.overlap(), "{slicer:?} at {time}");
                // The windows of an empty slice, at the very end, include one that ends with it.
                assert!(slicer.windows(slice).count() as u64 <= slicer.overlap() + 1, "{slicer:?} at {time}");
            }
        }
    }

    #[test]
    fn cumulating_windows_share_their_start() {
        let slicer = Slicer::Cumulate { size: 6, step: 2, offset: 0 };
        let windows = |time| slicer.windows(slicer.slice(time)).map(|w| (w.start, w.end)).collect::<Vec<_>>();
        assert_eq!(windows(0), [(0, 2), (0, 4), (0, 6)]);
        assert_eq!(windows(3), [(0, 4), (0, 6)]);
        assert_eq!(windows(-1), [(-6, 0)]);
    }
}
