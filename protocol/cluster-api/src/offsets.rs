//! The lag of a group, and the offsets that a reset selects. The broker and the command line fetch
//! offsets in different ways, and both compute with these rules. Not a stable interface.

/// The number of records from a group's `offset` to `end`, without the `finished` ones that a share
/// group has processed out of order. It is 0 if `end` is older than the commit.
pub fn lag(offset: i64, end: i64, finished: i64) -> i64 {
    end.saturating_sub(offset).saturating_sub(finished).max(0)
}

/// The sum of lags; `None` if there are none, or one is unknown.
pub fn total_lag(lags: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    lags.into_iter().reduce(|sum, lag| Some(sum?.saturating_add(lag?))).flatten()
}

/// Where a reset moves a group's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reset {
    Earliest,
    Latest,
    Offset(i64),
    /// This many records before the end.
    Last(u64),
    /// The first record at or after this time, or the end if there is none.
    Timestamp(i64),
    /// This many records after the committed offset.
    Shift(i64),
}

/// The offsets of one partition before a reset.
#[derive(Clone, Copy, Debug)]
pub struct PartitionOffsets {
    pub start: i64,
    pub end: i64,
    pub committed: Option<i64>,
    /// The result of the lookup for [`Reset::Timestamp`].
    pub at_timestamp: Option<i64>,
}

impl Reset {
    /// The new offset, clamped to the log; `None` if there is no committed offset to shift.
    pub fn resolve(self, offsets: PartitionOffsets) -> Option<i64> {
        let PartitionOffsets { start, end, committed, at_timestamp } = offsets;
        let offset = match self {
            Reset::Earliest => start,
            Reset::Latest => end,
            Reset::Offset(offset) => offset,
            Reset::Last(count) => end.saturating_sub_unsigned(count),
            Reset::Timestamp(_) => at_timestamp.unwrap_or(end),
            Reset::Shift(count) => committed?.saturating_add(count),
        };
        Some(offset.min(end).max(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_stays_within_the_log() {
        let offsets = PartitionOffsets { start: 10, end: 20, committed: Some(15), at_timestamp: None };
        let resets =
            [Reset::Offset(3), Reset::Last(u64::MAX), Reset::Shift(-2), Reset::Shift(i64::MAX), Reset::Timestamp(1)];
        assert_eq!(resets.map(|reset| reset.resolve(offsets)), [10, 10, 13, 20, 20].map(Some));
        assert_eq!(Reset::Shift(1).resolve(PartitionOffsets { committed: None, ..offsets }), None);
    }

    #[test]
    fn lag_is_never_negative_and_does_not_overflow() {
        assert_eq!([lag(3, 10, 2), lag(11, 10, 0), lag(i64::MIN, 10, 0)], [5, 0, i64::MAX]);
    }
}
