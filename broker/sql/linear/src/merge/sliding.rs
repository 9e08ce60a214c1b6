//! Partial aggregates of overlapping windows, cached from one closing window to the next. So a
//! partial is merged about three times, however many windows overlap (the two-stacks algorithm for
//! sliding windows).
//!
//! ```text
//!   slices of a window   |--------- front ---------|----- back -----|
//!                        suffix aggregates, from each  one aggregate, which
//!                        slice to the front's end      grows at its end
//! ```
//! A window's aggregate is the front from the window's start on, merged with the back. When the
//! front is exhausted, the remaining slices become the front. The stacks are not saved, because
//! they can be derived from the slices and affect no result.

use std::collections::{BTreeMap, BTreeSet};

use super::slices::{Slice, SlicesBySpan, slices_in_window};
use crate::accumulators::Accumulators;
use crate::panes::Key;
use leat_plan::AggregateCall;
use leat_plan::aggregate::AggregateOverflow;
use leat_plan::window::Span;

#[derive(Debug)]
pub(super) struct SlidingAggregates {
    /// Slices that start before this time have been added to the stacks.
    included_until: i64,
    stacks: BTreeMap<Key, GroupStacks>,
    /// Groups to recompute: they have partials that arrived after their slice was added to the
    /// stacks, or that contribute only to later windows.
    stale_keys: BTreeSet<Key>,
}

/// The two stacks of one group.
#[derive(Debug, Default)]
struct GroupStacks {
    /// Suffix aggregates, each with the start of its first slice, latest start first.
    front: Vec<(i64, Accumulators)>,
    /// The aggregate of the back, with the start of its first slice.
    back: Option<(i64, Accumulators)>,
}

impl SlidingAggregates {
    pub(super) fn new() -> SlidingAggregates {
        SlidingAggregates { included_until: i64::MIN, stacks: BTreeMap::new(), stale_keys: BTreeSet::new() }
    }

    pub(super) fn bytes(&self) -> usize {
        let stacks = self.stacks.iter().map(|(key, group)| {
            let entries = group.front.iter().chain(&group.back);
            key.len()
                + size_of::<GroupStacks>()
                + entries.map(|(_, accumulators)| 8 + accumulators.bytes()).sum::<usize>()
        });
        stacks.sum::<usize>() + self.stale_keys.iter().map(|key| key.len()).sum::<usize>()
    }

    /// Called when a partial of a group is added to a slice.
    pub(super) fn invalidate(&mut self, key: &[u8], slice: Span) {
        if slice.start < self.included_until {
            self.stacks.remove(key);
            self.stale_keys.insert(key.into());
        }
    }

    /// The groups of a window, in key order. Must be called for windows in the order of their ends.
    pub(super) fn merge_window(
        &mut self,
        calls: &[AggregateCall],
        slices: &SlicesBySpan,
        window: Span,
    ) -> Result<Vec<(Key, Accumulators)>, AggregateOverflow> {
        self.include_slices(calls, slices, window)?;
        self.recompute_stale(calls, slices, window)?;
        let (mut merged, mut expired) = (Vec::with_capacity(self.stacks.len()), Vec::new());
        for (key, group) in &mut self.stacks {
            match group.merge_window(calls, slices, key, window)? {
                Some(accumulators) => merged.push((key.clone(), accumulators)),
                None => expired.push(key.clone()),
            }
        }
        for key in expired {
            self.stacks.remove(&key);
        }
        if !self.stale_keys.is_empty() {
            for key in &self.stale_keys {
                merged.extend(
                    super::slices::merge_group(calls, slices, window, key)?
                        .map(|accumulators| (key.clone(), accumulators)),
                );
            }
            merged.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        }
        Ok(merged)
    }

    /// Adds the slices after the previous window's end to the back stacks.
    fn include_slices(
        &mut self,
        calls: &[AggregateCall],
        slices: &SlicesBySpan,
        window: Span,
    ) -> Result<(), AggregateOverflow> {
        let new_range = Span { start: self.included_until.max(window.start), end: window.end };
        self.included_until = window.end;
        for (slice, Slice { groups, .. }) in slices_in_window(slices, new_range) {
            for (key, partials) in groups {
                if partials.iter().any(|(first_window_end, _)| *first_window_end > window.end) {
                    self.invalidate(key, *slice);
                }
                if self.stale_keys.contains(key) {
                    continue;
                }
                let group = match self.stacks.get_mut(key) {
                    Some(group) => group,
                    None => self.stacks.entry(key.clone()).or_default(),
                };
                for (_, accumulators) in partials {
                    match &mut group.back {
                        Some((_, back)) => back.merge(calls, accumulators)?,
                        None => group.back = Some((slice.start, accumulators.clone())),
                    }
                }
            }
        }
        Ok(())
    }

    /// Recomputes the stale groups whose partials all contribute to this window.
    fn recompute_stale(
        &mut self,
        calls: &[AggregateCall],
        slices: &SlicesBySpan,
        window: Span,
    ) -> Result<(), AggregateOverflow> {
        for key in std::mem::take(&mut self.stale_keys) {
            let mut partials =
                slices_in_window(slices, window).filter_map(|(_, slice)| slice.groups.get(&key)).flatten();
            if partials.any(|(first_window_end, _)| *first_window_end > window.end) {
                self.stale_keys.insert(key);
                continue;
            }
            let mut group = GroupStacks::default();
            group.rebuild_front(calls, slices, &key, window)?;
            self.stacks.insert(key, group);
        }
        Ok(())
    }
}

impl GroupStacks {
    /// Merges a window's slices, all of which must have been added to the stacks.
    fn merge_window(
        &mut self,
        calls: &[AggregateCall],
        slices: &SlicesBySpan,
        key: &[u8],
        window: Span,
    ) -> Result<Option<Accumulators>, AggregateOverflow> {
        while self.front.last().is_some_and(|(start, _)| *start < window.start) {
            self.front.pop();
        }
        if self.front.is_empty() && self.back.as_ref().is_some_and(|(start, _)| *start < window.start) {
            self.rebuild_front(calls, slices, key, window)?;
        }
        let Some((_, front)) = self.front.last() else { return Ok(self.back.as_ref().map(|(_, back)| back.clone())) };
        let mut merged = front.clone();
        if let Some((_, back)) = &self.back {
            merged.merge(calls, back)?;
        }
        Ok(Some(merged))
    }

    /// Rebuilds the front from all slices of a window.
    fn rebuild_front(
        &mut self,
        calls: &[AggregateCall],
        slices: &SlicesBySpan,
        key: &[u8],
        window: Span,
    ) -> Result<(), AggregateOverflow> {
        (self.front, self.back) = (Vec::new(), None);
        for (slice, Slice { groups, .. }) in slices_in_window(slices, window).rev() {
            let Some(partials) = groups.get(key) else { continue };
            let mut suffix: Option<Accumulators> = self.front.last().map(|(_, later_suffix)| later_suffix.clone());
            for (_, accumulators) in partials {
                match &mut suffix {
                    Some(suffix) => suffix.merge(calls, accumulators)?,
                    None => suffix = Some(accumulators.clone()),
                }
            }
            self.front.extend(suffix.map(|suffix| (slice.start, suffix)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::slices::SlicedWindows;
    use super::*;
    use crate::accumulators::{Argument, InputRow};
    use crate::tests::plan_with;
    use leat_plan::window::Slicer;
    use leat_plan::{Body, Emit, Window};
    use leat_rows::MIN_TIMESTAMP;
    use leat_rows::{ArrivalOrder, RowPosition};
    use leat_values::value::Value;

    fn windows() -> impl Strategy<Value = Window> {
        prop_oneof![
            (1i64..30, 1i64..8).prop_map(|(size_ms, advance_ms)| Window::Hopping { size_ms, advance_ms, offset_ms: 0 }),
            (1i64..6, 1i64..6).prop_map(|(steps, step_ms)| Window::Cumulate {
                size_ms: steps * step_ms,
                step_ms,
                offset_ms: 0
            }),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn cached_aggregates_match_recomputed_ones(
            window in windows(),
            steps in prop::collection::vec((0u8..4, 0i64..40, 0usize..6, -9i64..10, 0usize..3), 0..120),
        ) {
            let plan = plan_with(window, 0, Emit::Final, |_| {});
            let Body::Aggregate(aggregate) = &plan.body else { unreachable!() };
            let slicer = Slicer::new(aggregate).unwrap().unwrap();
            let mut slices = SlicedWindows::new(slicer.clone(), &aggregate.calls);
            let (mut watermark, mut now) = (MIN_TIMESTAMP, 0);
            for (key, time_jitter, missed_windows, value, windows_to_close) in steps {
                now += time_jitter / 8;
                let slice = slicer.slice(now + time_jitter - 20);
                // Some rows are late for windows that are still open here, because their
                // partition's watermark is higher.
                let open: Vec<Span> = slicer.windows(slice).filter(|window| window.end > watermark).collect();
                let is_on_time = missed_windows == 0 && slicer.windows(slice).next() == open.first().copied();
                if let Some(first) = open.get(missed_windows) {
                    let arguments = [Argument::WholeRow, Argument::Value(Value::Int(value))];
                    let arrival = ArrivalOrder { max_event_time: 0, position: RowPosition { partition: 0, offset: 0, element: 0 } };
                    let mut accumulators = Accumulators::new(&aggregate.calls);
                    accumulators.add(&aggregate.calls, &InputRow { time: slice.start, arrival: &arrival, arguments: &arguments }).unwrap();
                    let first_window_end = if is_on_time { MIN_TIMESTAMP } else { first.end };
                    slices.add(aggregate, watermark, &[key], slice, first_window_end, accumulators).unwrap();
                }
                for _ in 0..windows_to_close {
                    let Some((end, start)) = slices.open_windows.pop_first() else { break };
                    let window = Span { start, end };
                    let results = |accumulators: &Accumulators| (accumulators.row_count, accumulators.results(&aggregate.calls).collect::<Vec<Value>>());
                    let keys = slices.keys(aggregate, window).unwrap().into_iter();
                    let recomputed = keys.map(|key| (results(&slices.merge_group(aggregate, window, &key).unwrap().unwrap()), key));
                    let recomputed: Vec<_> = recomputed.collect();
                    let cached = slices.merge_window(aggregate, window).unwrap().into_iter();
                    prop_assert_eq!(cached.map(|(key, accumulators)| (results(&accumulators), key)).collect::<Vec<_>>(), recomputed);
                    watermark = end;
                    slices.drop_closed(watermark, 0);
                }
            }
        }
    }
}
