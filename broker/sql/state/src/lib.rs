//! The state of a stage's operators: a map from groups to sorted maps of bytes.
//!
//! What a store returns and exports depends only on what was written to it, never on what is in
//! memory and what is in files. Nothing here reads a clock, starts a thread or uses randomness, and
//! all I/O goes through [`RunFiles`].
//!
//! ```text
//! Store ── write buffer ─flush─> sorted run, sorted run, ... ─merge─> sorted run
//!   │            │                    │
//!   │         Backend: one memory budget and block cache for all stores
//!   └─ Export ─chunks─> Import
//! ```
//!
//! Buffers, runs and exports share one order: by table, by the hash of the group's key, by that
//! key, and by the entry's key. The write buffer is a hash table that keeps this order, so neither
//! a flush nor an export sorts anything.

#![forbid(unsafe_code)]

mod backend;
mod buffer;
mod cache;
mod chunk;
mod content;
mod encoding;
mod entries;
mod export;
mod files;
mod gaps;
mod import;
mod key;
mod run;
mod store;
#[cfg(test)]
mod tests;

pub use backend::Backend;
pub use chunk::visit_chunk;
pub use entries::Entries;
pub use export::Export;
pub use files::{RunFile, RunFiles};
pub use import::Import;
pub use key::{Group, GroupId};
pub use store::{PREFETCH_GROUPS, Store};

/// Why the state cannot be read or written. The store is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Corrupt(&'static str),
}
