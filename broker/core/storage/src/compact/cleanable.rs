//! Decides which segments can be cleaned, and whether it is time to do so. The rules are those of
//! Kafka's `LogCleanerManager`.

use std::sync::Arc;

use super::{Config, Limit};
use crate::checkpoint::EpochEntry;
use crate::error::Result;
use crate::log::View;
use crate::reader::{LogReader, OpenSegment};
use crate::segment::Segment;

/// How much a pass would clean.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct DirtyStats {
    /// Bytes that have never been cleaned and are now cleanable.
    pub bytes: u64,
    /// The dirty ratio: `bytes` divided by the sum of `bytes` and the clean bytes.
    pub ratio: f64,
    /// Some record has waited for longer than `max.compaction.lag.ms`.
    pub overdue: bool,
}

impl DirtyStats {
    /// Whether the log should be cleaned now.
    pub fn is_due(&self, config: &Config) -> bool {
        self.bytes > 0 && (self.overdue || self.ratio > config.min_dirty_ratio)
    }
}

/// A cleanable segment, and where the next segment starts.
#[derive(Debug, Clone)]
pub(super) struct SourceSegment {
    pub(super) segment: Arc<Segment>,
    pub(super) end_offset: i64,
    pub(super) next_index: u64,
    pub(super) last_term: u64,
    /// The leader epochs of the log.
    pub(super) epochs: Arc<Vec<EpochEntry>>,
}

impl LogReader {
    /// Measures how dirty the log is.
    pub fn dirty_stats(&self, config: &Config, limit: Limit, now_ms: i64) -> Result<DirtyStats> {
        self.with_view(|view| {
            let first_dirty = first_dirty_offset(view, self.log_start_offset());
            let segments = self.cleanable_segments(view, first_dirty, config, limit, now_ms)?;
            let (mut clean_bytes, mut bytes) = (0, 0);
            // If `overdue_before` is not positive, no record can be overdue.
            let overdue_before = now_ms.saturating_sub_unsigned(config.max_lag_ms);
            let mut overdue = false;
            for source in &segments {
                if source.end_offset <= first_dirty {
                    clean_bytes += source.segment.log_len()?;
                } else {
                    bytes += source.segment.records_len()?;
                    overdue |= overdue_before > 0
                        && first_timestamp(&source.segment)?.is_some_and(|first| first < overdue_before);
                }
            }
            let ratio = if bytes == 0 { 0.0 } else { bytes as f64 / (clean_bytes + bytes) as f64 };
            Ok(DirtyStats { bytes, ratio, overdue })
        })
    }

    /// Returns the currently cleanable segments, starting at the first. Empty while any range of
    /// the log is quarantined, because a key's latest record may be in it, and while the log has
    /// chunks, which would retain the older records of a key whose tombstone is removed.
    pub(super) fn cleanable_segments(
        &self,
        view: &View,
        first_dirty: i64,
        config: &Config,
        limit: Limit,
        now_ms: i64,
    ) -> Result<Vec<SourceSegment>> {
        let (mut cleanable_segments, epochs) = (Vec::new(), Arc::new(self.epochs()));
        if !view.gaps.is_empty() || !view.remote.is_empty() {
            return Ok(cleanable_segments);
        }
        let max_cleanable_timestamp = now_ms.saturating_sub_unsigned(config.min_lag_ms);
        for pair in view.segments.windows(2) {
            let (segment, next) = (&pair[0], pair[1].header()?);
            if next.first_index > limit.applied.saturating_add(1) || next.base_offset > limit.last_stable_offset {
                break;
            }
            if next.base_offset > first_dirty
                && config.min_lag_ms > 0
                && largest_timestamp(segment)? > max_cleanable_timestamp
            {
                break;
            }
            cleanable_segments.push(SourceSegment {
                segment: segment.clone(),
                end_offset: next.base_offset,
                next_index: next.first_index,
                last_term: next.previous_term,
                epochs: epochs.clone(),
            });
        }
        Ok(cleanable_segments)
    }
}

/// The first offset from which keys may have two records.
pub(super) fn first_dirty_offset(view: &View, log_start: i64) -> i64 {
    view.clean_end.max(log_start)
}

/// The segment's largest record timestamp, or its file's modification time if the records have no
/// timestamps.
fn largest_timestamp(segment: &Arc<Segment>) -> Result<i64> {
    match segment.max_timestamp()? {
        ..0 => segment.records_written_ms(),
        timestamp => Ok(timestamp),
    }
}

/// The timestamp of a segment's first batch, if it has one. Markers without one do not count.
fn first_timestamp(segment: &Arc<Segment>) -> Result<Option<i64>> {
    let opened = OpenSegment::new(segment)?;
    let first = opened.walk(opened.position_after(0)?, |_, header| {
        let is_skipped = header.is_entry() || (header.is_control() && header.max_timestamp < 0);
        (!is_skipped).then_some(header.max_timestamp)
    })?;
    Ok(first.filter(|timestamp| *timestamp > 0))
}
