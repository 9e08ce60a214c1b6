//! The objects that have a partition's entries. Its first segment usually overlaps its chunks, so the
//! entries of a lost object may exist in others.

use std::ops::Range;

use bytes::Bytes;
use leat_object_store::{Store, layout};
use leat_protocol::records;
use leat_storage::{Chunk, GroupId};

use crate::piece::read_chunk;
use crate::restore::Result;
use crate::{PartitionSnapshot, Piece, read_piece};

#[derive(Clone, Copy)]
pub(super) enum LogObject<'a> {
    Chunk(&'a Chunk),
    Piece(&'a Piece),
}

impl LogObject<'_> {
    pub(super) fn name(self, cluster_id: &str, group: GroupId) -> String {
        match self {
            Self::Chunk(chunk) => layout::chunk(cluster_id, group, chunk),
            Self::Piece(piece) => piece.name(cluster_id),
        }
    }

    /// Its Raft entries. A piece of a segment written by compaction has none.
    pub(super) fn indexes(self) -> Range<u64> {
        match self {
            Self::Chunk(chunk) => chunk.first_index..chunk.next_index,
            Self::Piece(piece) if piece.first_index == 0 => 0..0,
            Self::Piece(piece) => piece.first_index..piece.last_index.saturating_add(1),
        }
    }

    /// The objects of the other kind that have some of its entries, in order, with those entries.
    pub(super) fn overlaps(self, snapshot: &PartitionSnapshot) -> Vec<(LogObject<'_>, Range<u64>)> {
        let others: Vec<LogObject<'_>> = match self {
            Self::Chunk(_) => snapshot.pieces().map(LogObject::Piece).collect(),
            Self::Piece(_) => snapshot.checkpoint.remote.chunks().iter().map(LogObject::Chunk).collect(),
        };
        let own = self.indexes();
        let common = |other: Range<u64>| own.start.max(other.start)..own.end.min(other.end);
        others.into_iter().map(|other| (other, common(other.indexes()))).filter(|(_, it)| !it.is_empty()).collect()
    }

    /// Downloads and verifies it, and returns its frames.
    pub(super) async fn read(self, store: &Store, cluster_id: &str, group: GroupId) -> Result<Vec<Bytes>> {
        match self {
            Self::Chunk(chunk) => Ok(read_chunk(store, &self.name(cluster_id, group), chunk).await?.1),
            Self::Piece(piece) => {
                let frames = read_piece(store, cluster_id, piece).await?;
                records::split(&frames).map(|frame| Ok(frame?.1)).collect::<Result<Vec<Bytes>>>()
            }
        }
    }

    /// Those of its `frames` that have these indexes.
    pub(super) fn select(self, frames: Vec<Bytes>, indexes: &Range<u64>) -> Vec<Bytes> {
        self.indexes().zip(frames).filter(|(index, _)| indexes.contains(index)).map(|(_, frame)| frame).collect()
    }
}
