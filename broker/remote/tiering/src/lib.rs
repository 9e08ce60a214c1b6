//! Uploads chunks, applies local retention, and deletes unreferenced objects
//! (docs/internals/tiering.md).
//!
//! ```text
//! policy           when to upload and to scrub, and what to delete: pure functions
//! service          the thread, which runs one task for each tiered replica and each deleted topic
//! owner            establishes and checks the cluster's claim to the store
//! generation       distinguishes the owner from a snapshot of its disks
//! replica          a replica's task: local retention and the scrub; uploads and sweeps on the leader
//! upload           builds a chunk, stores it, and commits it to the partition's list
//! local_retention  deletes the segments whose chunks are verified
//! scrub, repair    which chunks to verify; verifies one, and uploads it again
//! disable          where the log starts when tiering is turned off
//! history          appends the uploaded records that a recovered log lacks, through `appender`
//! peers            requests between replicas
//! sweep            lists a prefix, and deletes the chunks that nothing references
//! orphans          which unlisted chunks are redundant, and which have records that the log has lost
//! purge            sweeps a deleted topic until it has no chunks
//! status, problems what is where, and what is wrong
//! ```

#![forbid(unsafe_code)]

pub mod appender;
mod disable;
mod error;
mod generation;
mod history;
mod local_retention;
mod orphans;
mod owner;
mod peers;
pub mod policy;
mod problems;
mod purge;
mod repair;
mod replica;
mod scrub;
mod service;
mod status;
mod sweep;
mod upload;

pub use self::owner::{check_ownership, delete, takeover_record, wait_for_marker};
pub use self::peers::{handle_local_start, handle_repair};
pub use self::problems::with_pending_histories;
pub use self::repair::repair_chunk;
pub use self::service::start;
pub use self::status::{TierStatus, failing_partitions, has_failing_downloads, status};
pub use self::sweep::{ManifestReader, PinnedPartitions};
pub use self::upload::FrameParser;
