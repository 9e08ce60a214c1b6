//! A partition in a restore point: what a snapshot transfer sends, with the segments as pieces.

use std::path::Path;

use bytes::Bytes;
use leat_storage::{Checkpoint, SnapshotMeta};
use prost::Message;

use crate::{Error, Piece, Result};

/// A partition's log up to `checkpoint.applied`. Its older entries are the chunks that
/// `checkpoint.remote` lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSnapshot {
    pub checkpoint: Checkpoint,
    pub meta: SnapshotMeta,
    pub parts: Vec<Part>,
}

/// A segment's `.log` file: `header`, followed by the pieces, which consist of whole frames.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Part {
    #[prost(int64, tag = "1")]
    pub base_offset: i64,
    /// The segment header. It differs between replicas, so it is not in a piece.
    #[prost(bytes = "bytes", tag = "2")]
    pub header: Bytes,
    #[prost(message, repeated, tag = "3")]
    pub pieces: Vec<Piece>,
}

#[derive(Clone, PartialEq, Message)]
struct EncodedSnapshot {
    #[prost(bytes = "bytes", tag = "1")]
    checkpoint: Bytes,
    #[prost(uint64, tag = "2")]
    first_index: u64,
    #[prost(uint64, tag = "3")]
    previous_term: u64,
    #[prost(int64, tag = "4")]
    clean_end: i64,
    #[prost(message, repeated, tag = "5")]
    parts: Vec<Part>,
}

impl PartitionSnapshot {
    /// The pieces of all segments, in order.
    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.parts.iter().flat_map(|part| &part.pieces)
    }

    pub fn encode(&self) -> Bytes {
        let SnapshotMeta { first_index, previous_term, clean_end } = self.meta;
        let (checkpoint, parts) = (self.checkpoint.to_bytes().into(), self.parts.clone());
        EncodedSnapshot { checkpoint, first_index, previous_term, clean_end, parts }.encode_to_vec().into()
    }

    pub(crate) fn decode(name: &str, bytes: Bytes) -> Result<PartitionSnapshot> {
        let EncodedSnapshot { checkpoint, first_index, previous_term, clean_end, parts } =
            EncodedSnapshot::decode(bytes).map_err(|error| Error::damaged(name, error))?;
        let checkpoint = Checkpoint::from_bytes(Path::new(name), &checkpoint)?;
        Ok(PartitionSnapshot { checkpoint, meta: SnapshotMeta { first_index, previous_term, clean_end }, parts })
    }
}
