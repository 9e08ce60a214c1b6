//! Decides what goes into the three indexes as frames are added to a segment. Appends, recovery
//! scans and rebuilds all use it, so they produce the same bytes. No I/O.

use leat_protocol::records::BatchHeader;

use super::index::{self, OFFSET_INDEX_ENTRY_LEN, OffsetPosition, TIME_INDEX_ENTRY_LEN, TimeOffset};

/// The indexing state of a segment up to some frame. It is small, so that a failed append can roll
/// back to a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexerState {
    /// Position in the `.log` file at which the next frame goes.
    pub(crate) position: u32,
    /// The size of the control frames before `position`.
    pub(crate) control_bytes: u32,
    /// Number of entries in `.entries`; `index` and `timeindex` count those in `.index` and
    /// `.timeindex`.
    pub(crate) entries: u32,
    pub(crate) index: u32,
    pub(crate) timeindex: u32,
    pub(crate) bytes_since_index: u32,
    pub(crate) last_indexed_timestamp: i64,
    pub(crate) max_timestamp: i64,
    /// Last offset of the batch that first had `max_timestamp`.
    pub(crate) max_timestamp_offset: i64,
    /// Max timestamp of the segment's first batch; time-based rolling counts from it.
    pub(crate) first_timestamp: Option<i64>,
    pub(crate) has_records: bool,
}

impl IndexerState {
    /// A segment that holds nothing but its header of `header_len` bytes.
    pub(crate) fn empty(header_len: u32, base_offset: i64) -> Self {
        Self {
            position: header_len,
            control_bytes: 0,
            entries: 0,
            index: 0,
            timeindex: 0,
            bytes_since_index: 0,
            last_indexed_timestamp: -1,
            max_timestamp: -1,
            max_timestamp_offset: base_offset,
            first_timestamp: None,
            has_records: false,
        }
    }
}

/// The indexing state, and the index bytes that have not been written yet.
#[derive(Debug)]
pub(crate) struct Indexer {
    pub(crate) state: IndexerState,
    pub(crate) entries: Vec<u8>,
    pub(crate) index: Vec<u8>,
    pub(crate) timeindex: Vec<u8>,
    base_offset: i64,
}

impl Indexer {
    pub(crate) fn new(base_offset: i64, state: IndexerState) -> Self {
        Self { state, entries: Vec::new(), index: Vec::new(), timeindex: Vec::new(), base_offset }
    }

    /// Adds the frame that starts at `state.position`. As in Kafka, a batch gets index entries if
    /// more than `index_interval_bytes` bytes were appended since the previous ones. The time entry
    /// has the largest timestamp so far, including this batch.
    #[inline]
    pub(crate) fn add(&mut self, header: &BatchHeader, index_interval_bytes: u32) {
        let size = header.size() as u32;
        let is_control = header.is_entry();
        let state = &mut self.state;
        index::put_entry(&mut self.entries, state.position, is_control);
        state.entries += 1;
        if is_control {
            state.control_bytes += size;
        } else {
            let last_offset = header.last_offset();
            // A batch that compaction has emptied has no record with its timestamp.
            if header.max_timestamp > state.max_timestamp && header.records_count != 0 {
                state.max_timestamp = header.max_timestamp;
                state.max_timestamp_offset = last_offset;
            }
            state.has_records = true;
            state.first_timestamp.get_or_insert(header.max_timestamp);
            if state.bytes_since_index > index_interval_bytes {
                let offset = (last_offset - self.base_offset) as u32;
                index::put_offset(&mut self.index, OffsetPosition { offset, position: state.position });
                state.index += 1;
                state.bytes_since_index = 0;
                self.add_time_index_entry();
            }
        }
        self.state.position += size;
        self.state.bytes_since_index = self.state.bytes_since_index.saturating_add(size);
    }

    /// Adds an entry to `.timeindex` if the largest timestamp has grown since the last one. Also
    /// called when a segment is sealed.
    pub(crate) fn add_time_index_entry(&mut self) {
        let state = &mut self.state;
        if state.max_timestamp > state.last_indexed_timestamp {
            let offset = (state.max_timestamp_offset - self.base_offset) as u32;
            index::put_time(&mut self.timeindex, TimeOffset { timestamp: state.max_timestamp, offset });
            state.last_indexed_timestamp = state.max_timestamp;
            state.timeindex += 1;
        }
    }

    /// Whether indexes of at most `index_bytes_max` bytes have no space for one more entry each,
    /// plus the final `.timeindex` entry.
    pub(crate) fn is_full(&self, index_bytes_max: u32) -> bool {
        let index_bytes_max = index_bytes_max as usize;
        (self.state.index as usize + 1) * OFFSET_INDEX_ENTRY_LEN > index_bytes_max
            || (self.state.timeindex as usize + 2) * TIME_INDEX_ENTRY_LEN > index_bytes_max
    }

    /// Drops the buffered index bytes. Pass the current `state` if they were written, otherwise the
    /// one from before they were added.
    pub(crate) fn reset(&mut self, state: IndexerState) {
        self.state = state;
        self.entries.clear();
        self.index.clear();
        self.timeindex.clear();
    }
}
