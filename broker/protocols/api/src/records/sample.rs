//! Decides which offsets a sampling reader skips. The skipped records are never fetched, so the cost
//! of a sample does not depend on the topic's throughput.

use std::time::Duration;

const ROUNDS_PER_SECOND_MAX: u32 = 4;

/// The offsets of a partition that are still to be read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Range {
    pub(super) position: i64,
    /// `i64::MAX` if there is no end.
    pub(super) end: i64,
}

impl Range {
    pub(super) fn is_empty(self) -> bool {
        self.position >= self.end
    }
}

/// The time between two rounds, and the offsets that each may read, for `rate` records a second.
pub(super) fn schedule(rate: u32) -> (Duration, i64) {
    let budget = rate.div_ceil(ROUNDS_PER_SECOND_MAX);
    (Duration::from_secs(budget.into()) / rate, budget.into())
}

/// Shortens the ranges to `budget` offsets together, and returns how many it has removed. Quiet
/// partitions keep theirs, and busy ones share the rest.
pub(super) fn skip(mut ranges: Vec<&mut Range>, mut budget: i64, round: usize) -> i64 {
    ranges.retain(|range| range.position < range.end);
    let count = ranges.len();
    if count as i64 > budget {
        // Too few offsets for one each, so the partitions take turns.
        ranges.rotate_left(round.wrapping_mul(budget as usize) % count);
    } else {
        ranges.sort_by_key(|range| range.end - range.position);
    }
    let mut skipped = 0;
    for (index, range) in ranges.into_iter().enumerate() {
        let share = (budget / (count - index) as i64).max(budget.min(1)).min(range.end - range.position);
        budget -= share;
        skipped += range.end - share - range.position;
        range.position = range.end - share;
    }
    skipped
}
