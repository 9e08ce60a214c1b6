//! Identifies the entries of a snapshot without reading them, so that a backup can skip those that
//! it has already uploaded.

use bytes::Bytes;
use leat_protocol::records::BatchHeader;

use super::SnapshotPart;
use crate::error::Result;
use crate::reader::OpenSegment;
use crate::segment::index;

impl SnapshotPart {
    /// The segment's header frame, which the other frames follow, and the Raft index of the first
    /// of them. A segment written by compaction has no Raft entries.
    pub fn header(&self) -> Result<(Bytes, Option<u64>)> {
        let header = self.open_segment.segment.header()?;
        Ok((header.encode(), header.cleaned.is_none().then_some(header.first_index)))
    }

    /// The position and the header of entry `entry_index`, if this part has it. Blocking.
    pub fn entry(&self, entry_index: u64) -> Result<Option<(u32, BatchHeader)>> {
        let open_segment = &self.open_segment;
        let header = open_segment.segment.header()?;
        let number = entry_index.checked_sub(header.first_index).and_then(|number| usize::try_from(number).ok());
        let Some(number) = number.filter(|number| header.cleaned.is_none() && *number < open_segment.extent.entries)
        else {
            return Ok(None);
        };
        let entries = open_segment.segment.entries(&open_segment.files, &open_segment.extent)?;
        // Later entries may have been truncated. A wrong `None` only causes an upload.
        if index::entry_at(&entries, number).0 >= self.len {
            return Ok(None);
        }
        let frame = open_segment.frame(number).or_else(|_| {
            open_segment.segment.repair_indexes()?;
            OpenSegment::new(&open_segment.segment)?.frame(number)
        })?;
        Ok(Some(frame).filter(|(position, _)| *position < self.len))
    }
}
