//! Timestamp lookups in chunks. The largest timestamps of chunks and blocks select the blocks to
//! download: the one with the result, and those in which the range of offsets starts or ends.

use std::ops::Range;

use super::{LogReader, TimestampOffset};
use crate::error::Result;
use crate::log::View;
use crate::remote::Chunk;
use crate::remote::search::Target;

impl LogReader {
    /// The first record of `offsets` below the first segment with a timestamp >= `timestamp`.
    pub(super) fn first_remote_at_or_after(
        &self,
        view: &View,
        timestamp: i64,
        offsets: Range<i64>,
    ) -> Result<Option<TimestampOffset>> {
        let offsets = offsets.start..offsets.end.min(view.local_base_offset());
        for chunk in overlapping_chunks(view, &offsets).filter(|chunk| chunk.max_timestamp >= timestamp) {
            let footer = self.footer(chunk)?;
            for (n, block) in footer.blocks.iter().enumerate() {
                if block.max_timestamp < timestamp || !overlaps(&block.offsets, &offsets) {
                    continue;
                }
                let target = Target::FirstAtOrAfter(timestamp);
                if let Some(hit) =
                    self.cache(chunk)?.search((self.shared.group, chunk), (&footer, n), &offsets, target)?
                {
                    return Ok(Some(hit));
                }
            }
        }
        Ok(None)
    }

    /// The largest timestamp of `offsets` below the first segment, or `max` if that is larger.
    pub(super) fn max_remote_timestamp(&self, view: &View, offsets: Range<i64>, mut max: i64) -> Result<i64> {
        let offsets = offsets.start..offsets.end.min(view.local_base_offset());
        let is_within = |range: &Range<i64>| offsets.start <= range.start && range.end <= offsets.end;
        // Newest first: timestamps usually ascend, and then older chunks need no download.
        for chunk in overlapping_chunks(view, &offsets).rev() {
            if chunk.max_timestamp <= max || is_within(&(chunk.base_offset..chunk.end_offset)) {
                max = max.max(chunk.max_timestamp);
                continue;
            }
            let footer = self.footer(chunk)?;
            for (n, block) in footer.blocks.iter().enumerate().rev() {
                if block.max_timestamp <= max || !overlaps(&block.offsets, &offsets) {
                    continue;
                }
                max = if is_within(&block.offsets) {
                    block.max_timestamp
                } else {
                    let hit = self.cache(chunk)?.search(
                        (self.shared.group, chunk),
                        (&footer, n),
                        &offsets,
                        Target::MaxTimestamp,
                    )?;
                    hit.map_or(max, |hit| hit.timestamp.max(max))
                };
            }
        }
        Ok(max)
    }
}

/// The chunks that have records in `offsets`.
fn overlapping_chunks<'a>(view: &'a View, offsets: &'a Range<i64>) -> impl DoubleEndedIterator<Item = &'a Chunk> {
    view.remote.chunks().iter().filter(|chunk| overlaps(&(chunk.base_offset..chunk.end_offset), offsets))
}

fn overlaps(left: &Range<i64>, right: &Range<i64>) -> bool {
    left.start.max(right.start) < left.end.min(right.end)
}
