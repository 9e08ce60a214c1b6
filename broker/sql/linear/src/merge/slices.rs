//! A merge stage's groups by slice, and the windows that consist of these slices.

use std::collections::BTreeSet;
use std::ops::Range;

use super::group::{self, GroupPartials};
use super::packed::{PackedGroups, ReplayedPartial};
use super::sliding::SlidingAggregates;
use crate::SpillStore;
use crate::StageError;
use crate::accumulators::Accumulators;
use crate::panes::{Key, KeyMap};
use crate::spill::{self};
use leat_plan::aggregate::{Accumulator, AggregateOverflow};
use leat_plan::window::{Slicer, Span};
use leat_plan::{Aggregate, AggregateCall};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_effective_from, put_int, put_len};

/// A slice's groups.
#[derive(Debug)]
pub(super) struct Slice {
    /// The decoded groups. A window is read only after all groups that it needs are unpacked.
    pub(super) groups: KeyMap<GroupPartials>,
    packed: PackedGroups,
    /// Partials that were replayed after the snapshot for groups that are not decoded, in log
    /// order.
    replayed: Vec<ReplayedPartial>,
    /// The first window end that any group contributes to.
    first_window_end: i64,
    /// Estimated memory of the decoded groups.
    bytes: usize,
}

/// Slices by their span.
pub(super) type SlicesBySpan = spill::SpillableSlices<Span, Slice>;

/// The state of a merge stage for all windows except sessions: groups by slice, and the open
/// windows.
#[derive(Debug)]
pub(super) struct SlicedWindows {
    pub(super) slicer: Slicer,
    slices: SlicesBySpan,
    /// The open windows, as `(end, start)`, so that they sort by end.
    pub(super) open_windows: BTreeSet<(i64, i64)>,
    /// The windows that have not ended, as `(end, start)`, for `EMIT ON TIME`.
    pub(super) unfired_windows: BTreeSet<(i64, i64)>,
    /// Set if windows overlap, and accumulators are small enough to cache several per group.
    sliding: Option<SlidingAggregates>,
    /// Whether the log is being replayed after a restart, when few results are needed.
    is_replaying: bool,
}

impl SlicedWindows {
    pub(super) fn new(slicer: Slicer, calls: &[AggregateCall]) -> SlicedWindows {
        let sliding = (slicer.overlaps() && calls.iter().all(Accumulator::is_small)).then(SlidingAggregates::new);
        SlicedWindows {
            slicer,
            slices: SlicesBySpan::new(),
            open_windows: BTreeSet::new(),
            unfired_windows: BTreeSet::new(),
            sliding,
            is_replaying: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.slices.bytes() + self.sliding.as_ref().map_or(0, SlidingAggregates::bytes)
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        self.slices.spilled_bytes()
    }

    pub(super) fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.slices.set_spill_store(store);
    }

    pub(super) fn spill(&mut self, bytes_max: usize) {
        let next = self.open_windows.first().map(|&(end, start)| Span { start, end });
        let replayed = self.slices.range(..).filter(|(_, slice)| !slice.replayed.is_empty());
        let replayed: BTreeSet<Span> = replayed.map(|(span, _)| *span).collect();
        self.slices.spill(bytes_max, |slice| {
            replayed.contains(slice) || next.is_some_and(|next| next.start <= slice.start && slice.end <= next.end)
        });
    }

    /// Called when the replay reaches the end of the log, and before the state is saved.
    pub(super) fn finish_replay(&mut self, calls: &[AggregateCall]) -> Result<(), StageError> {
        self.is_replaying = false;
        self.slices.range_mut(..).try_for_each(|slice| slice.apply_replayed(calls))
    }

    /// Adds accumulators that contribute to the windows that end at `first_window_end` or later,
    /// and opens these windows.
    pub(super) fn add(
        &mut self,
        aggregate: &Aggregate,
        watermark: i64,
        key: &[u8],
        slice: Span,
        first_window_end: i64,
        accumulators: Accumulators,
    ) -> Result<(), StageError> {
        if let Some(sliding) = &mut self.sliding {
            sliding.invalidate(key, slice);
        }
        let state = self.slices.get_or_insert_with(slice, &aggregate.calls, Slice::new)?;
        let is_deferred = self.is_replaying && !state.groups.contains_key(key);
        if is_deferred && state.replayed.len() < state.packed.len() {
            state.replayed.push((key.into(), first_window_end, accumulators));
        } else {
            if is_deferred {
                state.apply_replayed(&aggregate.calls)?;
            }
            state.add(&aggregate.calls, key, first_window_end, accumulators)?;
        }
        if first_window_end < state.first_window_end {
            let previous_first_end = std::mem::replace(&mut state.first_window_end, first_window_end);
            self.open_windows_of(slice, first_window_end, previous_first_end, watermark, aggregate.grace_ms);
        }
        Ok(())
    }

    /// Opens a slice's windows that end at `first_window_end` or later, but before
    /// `previous_first_end`, unless they are closed.
    fn open_windows_of(
        &mut self,
        slice: Span,
        first_window_end: i64,
        previous_first_end: i64,
        watermark: i64,
        grace_ms: i64,
    ) {
        for Span { start, end } in self.slicer.windows(slice) {
            if first_window_end <= end
                && (end < previous_first_end || previous_first_end == i64::MAX)
                && end.saturating_add(grace_ms) > watermark
            {
                self.open_windows.insert((end, start));
                if end > watermark {
                    self.unfired_windows.insert((end, start));
                }
            }
        }
    }

    /// Decodes a window's groups, before they are read.
    fn warm_up(&mut self, aggregate: &Aggregate, window: Span) -> Result<(), StageError> {
        self.slices.warm_up_all(slice_range(window), &aggregate.calls)?;
        self.slices.range_mut(slice_range(window)).try_for_each(|slice| slice.unpack_all(&aggregate.calls))
    }

    /// The group keys of a window, sorted.
    pub(super) fn keys(&mut self, aggregate: &Aggregate, window: Span) -> Result<BTreeSet<Key>, StageError> {
        self.warm_up(aggregate, window)?;
        let groups = slices_in_window(&self.slices, window).flat_map(|(_, slice)| &slice.groups);
        let contributing_groups =
            groups.filter(|(_, partials)| partials.iter().any(|(first_window_end, _)| *first_window_end <= window.end));
        Ok(contributing_groups.map(|(key, _)| key.clone()).collect())
    }

    pub(super) fn merge_group(
        &mut self,
        aggregate: &Aggregate,
        window: Span,
        key: &[u8],
    ) -> Result<Option<Accumulators>, StageError> {
        self.slices.warm_up_all(slice_range(window), &aggregate.calls)?;
        self.slices.range_mut(slice_range(window)).try_for_each(|slice| slice.unpack(&aggregate.calls, key))?;
        Ok(merge_group(&aggregate.calls, &self.slices, window, key)?)
    }

    /// Merges the slices of the window that closes next. Returns its groups in key order.
    pub(super) fn merge_window(
        &mut self,
        aggregate: &Aggregate,
        window: Span,
    ) -> Result<Vec<(Key, Accumulators)>, StageError> {
        self.warm_up(aggregate, window)?;
        if let Some(sliding) = &mut self.sliding {
            return Ok(sliding.merge_window(&aggregate.calls, &self.slices, window)?);
        }
        let mut merged = Vec::new();
        for key in self.keys(aggregate, window)? {
            merged.extend(self.merge_group(aggregate, window, &key)?.map(|accumulators| (key, accumulators)));
        }
        Ok(merged)
    }

    /// Drops a group from a window that consists of a single slice.
    pub(super) fn remove_group(&mut self, aggregate: &Aggregate, key: &[u8], slice: Span) -> Result<(), StageError> {
        let state = self.slices.get_or_insert_with(slice, &aggregate.calls, Slice::new)?;
        state.unpack(&aggregate.calls, key)?;
        if let Some(partials) = state.groups.remove(key) {
            state.bytes = state.bytes.saturating_sub(GROUP_OVERHEAD_BYTES + key.len() + group::bytes(&partials));
        }
        Ok(())
    }

    /// Drops slices whose last window is closed.
    pub(super) fn drop_closed(&mut self, watermark: i64, grace_ms: i64) {
        while let Some(first) = self.slices.first_key() {
            let last = self.slicer.windows(first).last();
            if last.is_some_and(|window| window.end.saturating_add(grace_ms) > watermark) {
                return;
            }
            self.slices.discard(first);
        }
        // No slices are left, so reset the cached aggregates.
        if let Some(sliding) = &mut self.sliding {
            *sliding = SlidingAggregates::new();
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) -> Result<(), StageError> {
        put_len(out, self.slices.len());
        self.slices.encode(|slice, groups| {
            put_int(out, slice.start);
            put_int(out, slice.end);
            put_bytes(out, groups);
        })
    }

    pub(super) fn decode(
        &mut self,
        aggregate: &Aggregate,
        watermark: i64,
        reader: &mut Reader<'_>,
    ) -> Result<(), CorruptState> {
        self.is_replaying = true;
        for _ in 0..reader.len()? {
            let slice = Span { start: reader.int()?, end: reader.int()? };
            let groups = reader.bytes()?;
            let first_window_end = Reader::new(groups).effective_from()?;
            self.open_windows_of(slice, first_window_end, i64::MAX, watermark, aggregate.grace_ms);
            self.slices.restore(slice, groups);
        }
        Ok(())
    }
}

/// If fewer than one in this many packed groups has replayed partials, the partials are added one
/// by one instead of in a bulk merge.
const BULK_MERGE_RATIO: usize = 16;

/// Estimated memory of a group, excluding its key and partials.
const GROUP_OVERHEAD_BYTES: usize = 56;

impl Slice {
    fn new() -> Slice {
        let (groups, packed) = (KeyMap::default(), PackedGroups::default());
        Slice { groups, packed, replayed: Vec::new(), first_window_end: i64::MAX, bytes: 0 }
    }

    fn add(
        &mut self,
        calls: &[AggregateCall],
        key: &[u8],
        first_window_end: i64,
        accumulators: Accumulators,
    ) -> Result<(), StageError> {
        let (partials, bytes_before) = match self.groups.get_mut(key) {
            Some(partials) => {
                let bytes_before = group::bytes(partials);
                (partials, bytes_before)
            }
            None => {
                let partials = self.packed.take(calls, key)?.unwrap_or_default();
                self.bytes += GROUP_OVERHEAD_BYTES + key.len();
                (self.groups.entry(key.into()).or_insert(partials), 0)
            }
        };
        group::add(calls, partials, first_window_end, accumulators)?;
        self.bytes = (self.bytes + group::bytes(partials)).saturating_sub(bytes_before);
        Ok(())
    }

    /// Adds the replayed partials to their groups.
    fn apply_replayed(&mut self, calls: &[AggregateCall]) -> Result<(), StageError> {
        let (replayed, packed_count) = (std::mem::take(&mut self.replayed), self.packed.len());
        if replayed.len() > packed_count / BULK_MERGE_RATIO && replayed.len() < packed_count {
            self.packed = self.packed.merged_with(calls, replayed)?;
            return Ok(());
        }
        replayed
            .into_iter()
            .try_for_each(|(key, first_window_end, accumulators)| self.add(calls, &key, first_window_end, accumulators))
    }

    /// Decodes a group if it is still packed.
    fn unpack(&mut self, calls: &[AggregateCall], key: &[u8]) -> Result<(), StageError> {
        self.apply_replayed(calls)?;
        if let Some(partials) = self.packed.take(calls, key)? {
            self.insert(key, partials);
        }
        Ok(())
    }

    fn unpack_all(&mut self, calls: &[AggregateCall]) -> Result<(), StageError> {
        self.apply_replayed(calls)?;
        let packed = std::mem::take(&mut self.packed);
        self.groups.reserve(packed.len());
        for (_, bytes) in packed.iter() {
            let (key, partials) = group::decode(calls, bytes)?;
            self.insert(key, partials);
        }
        Ok(())
    }

    fn insert(&mut self, key: &[u8], partials: GroupPartials) {
        self.bytes += GROUP_OVERHEAD_BYTES + key.len() + group::bytes(&partials);
        self.groups.insert(key.into(), partials);
    }
}

impl spill::SliceState for Slice {
    fn bytes(&self) -> usize {
        let replayed = self
            .replayed
            .iter()
            .map(|(key, _, accumulators)| size_of::<ReplayedPartial>() + key.len() + accumulators.bytes());
        self.bytes + self.packed.bytes() + replayed.sum::<usize>()
    }

    /// Writes groups in key order, so that equal states have equal bytes. No replayed partials may
    /// be pending.
    fn encode(&self, out: &mut Vec<u8>) {
        put_effective_from(out, self.first_window_end);
        put_len(out, self.groups.len() + self.packed.len());
        let mut sorted: Vec<(&Key, &GroupPartials)> = self.groups.iter().collect();
        sorted.sort_unstable_by(|a, b| a.0.cmp(b.0));
        let mut packed = self.packed.iter().peekable();
        for (key, partials) in sorted {
            while let Some((_, group)) = packed.next_if(|(packed_key, _)| *packed_key < &**key) {
                out.extend_from_slice(group);
            }
            group::encode(key, partials, out);
        }
        packed.for_each(|(_, group)| out.extend_from_slice(group));
    }

    fn decode(calls: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Slice, CorruptState> {
        let (first_window_end, count) = (reader.effective_from()?, reader.len()?);
        Ok(Slice { packed: PackedGroups::read(calls, count, reader)?, first_window_end, ..Slice::new() })
    }
}

/// The range of a window's slices. No slice extends beyond the window's end.
fn slice_range(window: Span) -> Range<Span> {
    let lower_bound = |start| Span { start, end: i64::MIN };
    lower_bound(window.start)..lower_bound(window.end)
}

/// The warm slices of a window.
pub(super) fn slices_in_window(
    slices: &SlicesBySpan,
    window: Span,
) -> impl DoubleEndedIterator<Item = (&Span, &Slice)> {
    slices.range(slice_range(window))
}

/// Merges a group's partials in a window.
pub(super) fn merge_group(
    calls: &[AggregateCall],
    slices: &SlicesBySpan,
    window: Span,
    key: &[u8],
) -> Result<Option<Accumulators>, AggregateOverflow> {
    let mut merged: Option<Accumulators> = None;
    let partials = slices_in_window(slices, window).filter_map(|(_, slice)| slice.groups.get(key)).flatten();
    for (_, accumulators) in partials.filter(|(first_window_end, _)| *first_window_end <= window.end) {
        match &mut merged {
            Some(merged) => merged.merge(calls, accumulators)?,
            None => merged = Some(accumulators.clone()),
        }
    }
    Ok(merged)
}
