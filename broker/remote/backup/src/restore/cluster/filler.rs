//! Frames that take the place of lost entries. They have the same indexes, terms and offsets but no
//! records, so the rest of the log and its checkpoint stay valid.

use std::ops::Range;

use bytes::BytesMut;
use leat_node::append;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader, Marker, NO_TIMESTAMP};
use leat_replica::producers::ProducerState;
use leat_storage::Checkpoint;

use crate::restore::{Error, Result};

/// Consecutive entries that are lost.
pub(super) struct LostEntries {
    pub(super) indexes: Range<u64>,
    pub(super) offsets: Range<i64>,
    /// The term of the entry before them. The checkpoint has none below the log start.
    pub(super) previous_term: i32,
}

impl LostEntries {
    /// Passes a frame for each entry to `write`: empty batches for the offsets, and then no-ops. Abort
    /// markers are recreated, since consumers drop a producer's records until they see its marker.
    pub(super) fn fill(&self, checkpoint: &Checkpoint, mut write: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let producers =
            ProducerState::decode(&checkpoint.producers).map_err(|it| Error::Inconsistent(it.to_string()))?;
        let (epochs, mut offset, end) = (&checkpoint.epochs, self.offsets.start, self.offsets.end);
        let mut aborts = producers.aborted().between(offset, end).into_iter().peekable();
        for index in self.indexes.clone() {
            let (started, later) = epochs.split_at(epochs.partition_point(|epoch| epoch.first_index <= index));
            let term = started.last().and_then(|epoch| i32::try_from(epoch.term).ok()).unwrap_or(self.previous_term);
            let term_end = later.first().map_or(end, |next| next.start_offset.min(end));
            // Entry 1 is always the first leader's no-op.
            if offset >= term_end || index == 1 {
                write(&entry::frame(EntryKind::NoOp, offset, term, &[]))?;
                continue;
            }
            let mut frame = match aborts.next_if(|abort| abort.last_offset == offset) {
                Some(abort) => {
                    let marker = Marker { committed: false, coordinator_epoch: 0 };
                    BytesMut::from(marker.batch(abort.producer_id, 0, NO_TIMESTAMP)?)
                }
                None => append::gap(offset, aborts.peek().map_or(term_end, |next| next.last_offset.min(term_end)))?,
            };
            records::set_base_offset(&mut frame, offset);
            records::set_leader_epoch(&mut frame, term);
            offset = BatchHeader::parse(&frame)?.next_offset();
            write(&frame)?;
        }
        match offset == end {
            true => Ok(()),
            false => Err(Error::Inconsistent(format!("entries {:?} cannot end at offset {end}", self.indexes))),
        }
    }
}
