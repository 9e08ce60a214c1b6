//! A source partition's groups by slice: the rows that were added since partials were last sent. A
//! slice (also known as a pane) is a time range whose rows all belong to the same windows.

use std::collections::BTreeSet;

use super::StageError;
use super::accumulators::{Accumulators, InputRow};
use super::partial::Partial;
use super::spill::{SliceState, SpillableSlices};
use crate::SpillStore;
use leat_plan::AggregateCall;
use leat_plan::aggregate::Accumulator;
use leat_plan::window::{Slicer, Span};
use leat_rows::MIN_TIMESTAMP;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_effective_from, put_int, put_len};

/// An encoded group key.
pub(crate) type Key = Box<[u8]>;

/// A map by group key. Its iteration order never affects any output.
pub(crate) type KeyMap<T> = std::collections::HashMap<Key, T, foldhash::fast::RandomState>;

/// The windows that a row was assigned to.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct WindowAssignment {
    /// The number of windows that the row contributes to.
    pub(crate) window_count: u64,
    /// The windows that the row was too late for.
    pub(crate) late_windows: Vec<Span>,
}

/// The slices with unsent rows.
#[derive(Debug)]
pub(crate) struct UnsentSlices {
    slicer: Slicer,
    grace_ms: i64,
    /// Keyed by slice and by the first window end that the rows contribute to, which is
    /// `MIN_TIMESTAMP` if they were late for no window.
    slices: SpillableSlices<(Span, i64), SliceGroups>,
    /// The keys of `slices`, ordered by the actual end of the first window that their rows
    /// contribute to.
    by_first_window_end: BTreeSet<(i64, (Span, i64))>,
    /// The most recently used slice, and its windows.
    recent_slice: (Span, Vec<Span>),
    /// Whether the accumulators keep their size as rows are added.
    is_fixed_size: bool,
}

/// The groups of a slice.
#[derive(Debug, Default)]
pub(crate) struct SliceGroups {
    groups: KeyMap<Accumulators>,
    bytes: usize,
}

impl SliceState for SliceGroups {
    fn bytes(&self) -> usize {
        self.bytes
    }

    /// Writes groups in the order of keys, so that equal states have equal bytes.
    fn encode(&self, out: &mut Vec<u8>) {
        put_len(out, self.groups.len());
        for (key, accumulators) in sorted(&self.groups) {
            put_bytes(out, key);
            accumulators.encode(out);
        }
    }

    fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<SliceGroups, CorruptState> {
        let count = reader.len()?;
        let mut slice_groups = SliceGroups::default();
        for _ in 0..count {
            let key = reader.bytes()?;
            let accumulators = Accumulators::decode(calls, reader)?;
            slice_groups.bytes += estimated_group_bytes(key.len(), &accumulators);
            if slice_groups.groups.insert(key.into(), accumulators).is_some() {
                return Err(CorruptState("duplicate group"));
            }
        }
        Ok(slice_groups)
    }
}

fn sorted<K: Ord, V>(groups: impl IntoIterator<Item = (K, V)>) -> Vec<(K, V)> {
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_unstable_by(|a, b| a.0.cmp(&b.0));
    groups
}

/// Estimated memory of a group.
fn estimated_group_bytes(key_len: usize, accumulators: &Accumulators) -> usize {
    key_len + 32 + accumulators.bytes()
}

impl UnsentSlices {
    pub(crate) fn new(slicer: Slicer, grace_ms: i64, calls: &[AggregateCall]) -> UnsentSlices {
        let recent_slice = (Span { start: 0, end: 0 }, Vec::new());
        let is_fixed_size = calls.iter().all(Accumulator::is_fixed_size);
        UnsentSlices {
            slicer,
            grace_ms,
            slices: SpillableSlices::new(),
            by_first_window_end: BTreeSet::new(),
            recent_slice,
            is_fixed_size,
        }
    }

    /// Adds a row to its slice. Returns how many windows it contributes to, and which windows it is
    /// late for at this watermark.
    #[inline]
    pub(crate) fn add(
        &mut self,
        calls: &[AggregateCall],
        key: &[u8],
        row: &InputRow<'_>,
        watermark: i64,
    ) -> Result<WindowAssignment, StageError> {
        self.seek(row.time);
        let (slice, ref windows) = self.recent_slice;
        let is_closed = |window: &Span| window.end.saturating_add(self.grace_ms) <= watermark;
        let late_count = windows.iter().take_while(|window| is_closed(window)).count();
        let window_count = (windows.len() - late_count) as u64;
        let assignment = WindowAssignment { window_count, late_windows: windows[..late_count].to_vec() };
        let Some(first_open_window) = windows.get(late_count) else { return Ok(assignment) };
        let first_window_end = if late_count == 0 { MIN_TIMESTAMP } else { first_open_window.end };
        let slice_groups = self.slices.get_or_insert_with((slice, first_window_end), calls, || {
            self.by_first_window_end.insert((first_open_window.end, (slice, first_window_end)));
            SliceGroups::default()
        })?;
        let Some(accumulators) = slice_groups.groups.get_mut(key) else {
            let mut accumulators = Accumulators::new(calls);
            accumulators.add(calls, row)?;
            slice_groups.bytes += estimated_group_bytes(key.len(), &accumulators);
            slice_groups.groups.insert(key.into(), accumulators);
            return Ok(assignment);
        };
        if self.is_fixed_size {
            accumulators.add(calls, row)?;
            return Ok(assignment);
        }
        let bytes_before = accumulators.bytes();
        accumulators.add(calls, row)?;
        slice_groups.bytes = (slice_groups.bytes + accumulators.bytes()).saturating_sub(bytes_before);
        Ok(assignment)
    }

    /// Points `recent_slice` at the slice that contains `time`.
    fn seek(&mut self, time: i64) {
        if time < self.recent_slice.0.start || time >= self.recent_slice.0.end {
            let slice = self.slicer.slice(time);
            self.recent_slice = (slice, self.slicer.windows(slice).collect());
        }
    }

    /// Removes the partials that the merge stage needs to close or fire the windows that end at
    /// least `trigger_delay_ms` before the watermark.
    pub(crate) fn take_due(
        &mut self,
        calls: &[AggregateCall],
        watermark: i64,
        trigger_delay_ms: i64,
        out: &mut Vec<(Key, Partial)>,
    ) -> Result<(), StageError> {
        while let Some(&(end, slice_key)) = self.by_first_window_end.first()
            && end.saturating_add(trigger_delay_ms) <= watermark
        {
            self.by_first_window_end.pop_first();
            self.take(calls, slice_key, out)?;
        }
        Ok(())
    }

    pub(crate) fn take_all(
        &mut self,
        calls: &[AggregateCall],
        out: &mut Vec<(Key, Partial)>,
    ) -> Result<(), StageError> {
        std::mem::take(&mut self.by_first_window_end)
            .into_iter()
            .try_for_each(|(_, slice_key)| self.take(calls, slice_key, out))
    }

    fn take(
        &mut self,
        calls: &[AggregateCall],
        slice_key: (Span, i64),
        out: &mut Vec<(Key, Partial)>,
    ) -> Result<(), StageError> {
        let (slice, first_window_end) = slice_key;
        let removed = self.slices.remove(slice_key, calls)?;
        let groups = removed.into_iter().flat_map(|slice| sorted(slice.groups));
        out.extend(groups.map(|(key, accumulators)| (key, Partial::Slice { slice, first_window_end, accumulators })));
        Ok(())
    }

    /// The next watermark that closes windows, or fires them if `emits_on_time` is set; `None` if
    /// no window with rows up to `max_event_time` is open.
    pub(crate) fn next_trigger_watermark(
        &self,
        max_event_time: i64,
        watermark: i64,
        grace_ms: i64,
        emits_on_time: bool,
    ) -> Option<i64> {
        if max_event_time == MIN_TIMESTAMP {
            return None;
        }
        let last_window = self.slicer.windows(self.slicer.slice(max_event_time)).last()?;
        if last_window.end == i64::MAX || last_window.end.saturating_add(grace_ms) <= watermark {
            return None;
        }
        // Windows that end at `watermark - grace_ms` or before are closed, so the first window end
        // after that time closes next.
        let next_close = self.slicer.window_end_after(watermark.saturating_sub(grace_ms)).saturating_add(grace_ms);
        let next_fire = self.slicer.window_end_after(watermark);
        Some(if emits_on_time && last_window.end > watermark { next_close.min(next_fire) } else { next_close })
    }

    /// The watermark that closes the last window that contains `max_event_time`.
    pub(crate) fn closing_watermark(&self, max_event_time: i64, grace_ms: i64) -> i64 {
        let last_window = self.slicer.windows(self.slicer.slice(max_event_time)).last();
        last_window.map_or(max_event_time, |window| window.end.saturating_add(grace_ms))
    }

    /// Whether a window that contains `time` has ended.
    pub(crate) fn has_ended(&self, time: i64, watermark: i64) -> bool {
        let first_window = self.slicer.windows(self.slicer.slice(time)).next();
        first_window.is_some_and(|window| window.end <= watermark)
    }

    /// The last window end at or before `watermark`. Two watermarks with the same result close the
    /// same windows.
    pub(crate) fn window_end_at_or_before(&self, watermark: i64) -> i64 {
        if watermark == MIN_TIMESTAMP { MIN_TIMESTAMP } else { self.slicer.window_end_at_or_before(watermark) }
    }

    /// The first end of a window that is after `time`.
    pub(crate) fn window_end_after(&self, time: i64) -> i64 {
        self.slicer.window_end_after(time)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slices.bytes()
    }

    pub(crate) fn spilled_bytes(&self) -> usize {
        self.slices.spilled_bytes()
    }

    pub(crate) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.slices.set_spill_store(store);
    }

    pub(crate) fn spill(&mut self, bytes_max: usize) {
        let next = self.by_first_window_end.first().map(|(_, pane)| *pane);
        self.slices.spill(bytes_max, |pane| Some(*pane) == next);
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_len(out, self.slices.len());
        self.slices.encode(|(slice, first_window_end), groups| {
            put_int(out, slice.start);
            put_int(out, slice.end);
            put_effective_from(out, *first_window_end);
            put_bytes(out, groups);
        })
    }

    pub(crate) fn decode(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        for _ in 0..reader.len()? {
            let slice = Span { start: reader.int()?, end: reader.int()? };
            let first_window_end = reader.effective_from()?;
            let end = self.slicer.windows(slice).next().map_or(i64::MAX, |window| window.end);
            self.by_first_window_end.insert((first_window_end.max(end), (slice, first_window_end)));
            self.slices.restore((slice, first_window_end), reader.bytes()?);
        }
        Ok(())
    }
}
