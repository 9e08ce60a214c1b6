//! Searches the records of one block by timestamp.
//!
//! A lookup can need several blocks, and starts over after each download. Recent results are
//! therefore kept, so that it also ends if the cache holds only one block at a time.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use leat_protocol::records;
use parking_lot::Mutex;

use super::Chunk;
use super::cache::{Cache, PartGuard};
use super::format::Footer;
use crate::error::Result;
use crate::hard_state::GroupId;
use crate::reader::{DECOMPRESSED_BYTES_MAX, TimestampOffset, first_in_batch};

const RECENT_SEARCHES_MAX: usize = 1024;

/// Which record a search returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    FirstAtOrAfter(i64),
    MaxTimestamp,
}

#[derive(Debug, PartialEq, Eq)]
struct Search {
    /// Within one block.
    offsets: Range<i64>,
    target: Target,
    group: GroupId,
    chunk: Chunk,
}

/// The latest searches with their results, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentSearches(Mutex<VecDeque<(Search, Option<TimestampOffset>)>>);

impl Cache {
    /// Searches those records of `footer.blocks[block]` that are in `offsets`.
    pub(crate) fn search(
        self: &Arc<Self>,
        (group, chunk): (GroupId, &Chunk),
        (footer, block): (&Footer, usize),
        offsets: &Range<i64>,
        target: Target,
    ) -> Result<Option<TimestampOffset>> {
        let Range { start, end } = footer.blocks[block].offsets;
        let search = Search { offsets: offsets.start.max(start)..offsets.end.min(end), target, group, chunk: *chunk };
        if let Some((_, result)) = self.searches.0.lock().iter().rfind(|(recent, _)| *recent == search) {
            return Ok(*result);
        }
        let result = search.run(&self.part(group, chunk, footer, block)?)?;
        let mut recent = self.searches.0.lock();
        if recent.len() == RECENT_SEARCHES_MAX {
            recent.pop_front();
        }
        recent.push_back((search, result));
        Ok(result)
    }
}

impl Search {
    fn run(&self, part: &PartGuard) -> Result<Option<TimestampOffset>> {
        let Range { start, end } = self.offsets;
        let positions = part.positions(part.slot_of_offset(start)..part.slot_of_offset(end - 1) + 1);
        let mut best: Option<TimestampOffset> = None;
        for frame in records::split(&part.read(positions)) {
            let (header, batch) = frame.map_err(|error| part.error(error))?;
            let decode = || records::records(&batch, DECOMPRESSED_BYTES_MAX).map_err(|error| part.error(error));
            match self.target {
                _ if header.records_count == 0 => {}
                Target::FirstAtOrAfter(timestamp) if header.max_timestamp >= timestamp => {
                    if let Some(hit) = first_in_batch(&header, timestamp, start, decode, |error| part.error(error))? {
                        return Ok(Some(hit).filter(|hit| hit.offset < end));
                    }
                }
                Target::MaxTimestamp if header.max_timestamp > best.map_or(-1, |best| best.timestamp) => {
                    let mut records = decode()?;
                    while let Some(record) = records.next_ref() {
                        let record = record.map_err(|error| part.error(error))?;
                        let (offset, timestamp) = (record.offset, record.timestamp);
                        if self.offsets.contains(&offset) && timestamp > best.map_or(-1, |best| best.timestamp) {
                            best = Some(TimestampOffset {
                                offset,
                                timestamp,
                                leader_epoch: header.partition_leader_epoch,
                            });
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(best)
    }
}
