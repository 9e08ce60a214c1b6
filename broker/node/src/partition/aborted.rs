//! The aborted transactions that one read of a log must skip.

use std::sync::Arc;

use leat_replica::producers::{AbortedList, AbortedTxn};
use leat_storage::LogReader;

use super::Partition;

/// The aborted transactions before a read. They stay valid for it, even if retention or compaction
/// removes them from the partition's list meanwhile.
#[derive(Debug)]
pub struct Aborted {
    list: Arc<AbortedList>,
    log_start: i64,
    /// Below this offset, compaction had removed all aborted records, and possibly their markers.
    clean_end: i64,
}

impl Partition {
    /// Call this after loading the last stable offset, and before reading the records.
    pub fn aborted_before_read(&self, reader: &LogReader) -> Aborted {
        // A trim publishes the log start before the list.
        let list = self.aborted.load_full();
        Aborted { list, log_start: self.log_start(), clean_end: reader.clean_end() }
    }

    /// The offset of the oldest abort marker that the replica remembers.
    pub fn first_abort_offset(&self) -> Option<i64> {
        self.aborted.load().marker_offset_range().map(|(first, _)| first)
    }
}

impl Aborted {
    /// False below the log start, although a reader can still find such records in a segment.
    pub fn covers(&self, offset: i64) -> bool {
        offset >= self.log_start
    }

    /// Whether a producer's records at an offset were aborted.
    pub fn contains(&self, producer_id: i64, offset: i64) -> bool {
        self.list.is_aborted(producer_id, offset)
    }

    /// The transactions that a consumer of `from..until` must skip. It drops a producer's records
    /// until it sees the marker, so this leaves out those that compaction has removed from the
    /// segments. A chunk may come from a replica that had not compacted them.
    pub fn between(&self, from: i64, until: i64, is_from_chunk: bool) -> Vec<AbortedTxn> {
        let mut aborted = self.list.between(from, until);
        aborted.retain(|it| is_from_chunk || it.last_offset >= self.clean_end);
        aborted
    }
}
