//! The partials of a group in a slice, and their encoding.

use crate::accumulators::Accumulators;
use leat_plan::AggregateCall;
use leat_plan::aggregate::AggregateOverflow;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_effective_from, put_len};

/// The partial aggregates of a group in a slice, each with the first window end that it contributes
/// to, and sorted by that. There are several only if rows were late for some of the slice's
/// windows.
pub(super) type GroupPartials = Vec<(i64, Accumulators)>;

/// Estimated memory of a partial, excluding its accumulators.
const PARTIAL_OVERHEAD_BYTES: usize = 8;

/// Estimated memory of the partials.
pub(super) fn bytes(partials: &GroupPartials) -> usize {
    partials.iter().map(|(_, accumulators)| PARTIAL_OVERHEAD_BYTES + accumulators.bytes()).sum()
}

/// Adds accumulators that contribute to the windows that end at `first_window_end` or later.
pub(super) fn add(
    calls: &[AggregateCall],
    partials: &mut GroupPartials,
    first_window_end: i64,
    accumulators: Accumulators,
) -> Result<(), AggregateOverflow> {
    if let Some((_, existing)) =
        partials.iter_mut().find(|(partial_window_end, _)| *partial_window_end == first_window_end)
    {
        return existing.merge(calls, &accumulators);
    }
    let index = partials.partition_point(|(partial_window_end, _)| *partial_window_end < first_window_end);
    // There is usually only one partial.
    partials.reserve_exact(1);
    partials.insert(index, (first_window_end, accumulators));
    Ok(())
}

pub(super) fn encode(key: &[u8], partials: &GroupPartials, out: &mut Vec<u8>) {
    put_bytes(out, key);
    put_len(out, partials.len());
    for (first_window_end, accumulators) in partials {
        put_effective_from(out, *first_window_end);
        accumulators.encode(out);
    }
}

/// Decodes a group's key and partials.
pub(super) fn decode<'a>(calls: &[AggregateCall], group: &'a [u8]) -> Result<(&'a [u8], GroupPartials), CorruptState> {
    let mut reader = Reader::new(group);
    let (key, count) = (reader.bytes()?, reader.len()?);
    let mut partials = GroupPartials::with_capacity(1);
    for _ in 0..count {
        partials.push((reader.effective_from()?, Accumulators::decode(calls, &mut reader)?));
    }
    Ok((key, partials))
}
