//! The interface to the object store, which this crate does not link.

use std::ops::Range;

use bytes::Bytes;

use super::Chunk;
use crate::hard_state::GroupId;

/// Receives the result of a [`ChunkSource::read`]. The error is shown to operators and clients.
pub type ReadCallback = Box<dyn FnOnce(Result<Bytes, String>) + Send>;

/// Reads byte ranges of chunks.
pub trait ChunkSource: Send + Sync {
    /// Starts a read and returns without blocking. Calls `done` within a bounded time, on a thread
    /// that may spend a few milliseconds on verifying the bytes. The cache keeps them, so they
    /// must not be a slice of a larger buffer. Dropping `done` fails the read.
    fn read(&self, group: GroupId, chunk: &Chunk, range: Range<u64>, done: ReadCallback);
}
