//! Uploads chunks, applies local retention, and deletes unreferenced objects
//! (docs/internals/tiering.md).
//!
//! ```text
//! policy   when to upload, and what to delete: pure functions
//! service  the thread, which runs one task for each tiered replica and each deleted topic
//! replica  that task: local retention on every replica; uploads and sweeps on the leader
//! upload   builds a chunk, stores it, and commits it to the partition's list
//! sweep    lists a prefix, and deletes the chunks that nothing references
//! purge    sweeps a deleted topic until it has no chunks
//! status   what is where, for metrics and describe requests
//! ```

#![forbid(unsafe_code)]

mod error;
mod owner;
pub mod policy;
mod problems;
mod purge;
mod replica;
mod service;
mod status;
mod sweep;
mod upload;

pub use self::owner::{claim, current_claim, takeover_record};
pub use self::service::start;
pub use self::status::{TierStatus, failing_partitions, has_failing_downloads, status};
