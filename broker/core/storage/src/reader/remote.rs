//! Reads from the remote tier.

use bytes::Bytes;

use super::LogReader;
use crate::error::{Error, Result};
use crate::remote::{Chunk, RemoteLog};

impl LogReader {
    /// The log's chunks.
    pub fn remote(&self) -> RemoteLog {
        self.shared.view.load().remote.clone()
    }

    /// The first offset that can be read from the local disk.
    pub fn local_start_offset(&self) -> i64 {
        let first_base = self.shared.view.load().segments.first().map(|segment| segment.base_offset);
        first_base.unwrap_or_else(|| self.end_offset()).max(self.log_start_offset())
    }

    /// Raft index of the first entry in either tier.
    pub fn first_readable_index(&self) -> u64 {
        let view = self.shared.view.load();
        view.remote.chunks().first().map_or(view.first_index, |chunk| chunk.first_index.min(view.first_index))
    }

    /// Whether a read at this offset is served from a chunk.
    pub fn is_remote(&self, offset: i64) -> bool {
        (self.log_start_offset()..self.local_start_offset()).contains(&offset)
    }

    /// Like [`LogReader::read_entries`], but never reads a chunk.
    pub fn read_local_entries(&self, first: u64, until: u64, max_bytes: u64) -> Result<Vec<Bytes>> {
        self.read_entries(first, until, max_bytes)
    }

    /// The index of the first entry after the last record before `offset`.
    pub fn entry_index_of(&self, offset: i64) -> Result<u64> {
        let (mut low, mut high) = (self.first_index(), self.next_index());
        while low < high {
            let middle = low + (high - low) / 2;
            let header = self.entry_header(middle)?;
            if header.base_offset < offset && header.next_offset() <= offset { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    /// Builds a chunk of the entries from `first_index` on.
    pub fn build_chunk(
        &self,
        first_index: u64,
        until_index: u64,
        bytes_max: u64,
        term: u64,
        nonce: u64,
    ) -> Result<(Chunk, Bytes)> {
        let _ = (until_index, bytes_max, &self.shared.env, self.shared.group);
        Err(Error::Remote {
            object: Chunk { first_index, term, nonce, ..Chunk::default() }.name(),
            what: "unsupported format".into(),
        })
    }
}
