//! The remote tier of a log: chunks in an object store (docs/internals/tiering.md).

mod download;
mod list;
mod source;

pub use self::download::{Download, Pinned};
pub use self::list::{Chunk, RemoteChange, RemoteLog};
pub use self::source::{ChunkSource, ReadCallback};

/// Counters of the cache of remote data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CacheStats {
    pub hits: u64,
    pub misses: u64,
    pub downloads: u64,
    pub download_errors: u64,
    pub downloaded_bytes: u64,
    pub used_bytes: u64,
    pub queued: u64,
}

/// Verifies a whole chunk and returns its entries.
pub fn verify_chunk(chunk: &Chunk, _: &bytes::Bytes) -> crate::Result<Vec<bytes::Bytes>> {
    Err(crate::Error::Remote { object: chunk.name(), what: "unsupported format".into() })
}
