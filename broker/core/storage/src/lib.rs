//! A partition's on-disk log and its metadata files. No async runtime or network. Callers pass in
//! the time; only the cache of chunks and the check for foreign writes read a clock.
//!
//! ```text
//!   log start                                 end offset
//!      |                                          |
//!  [ segment 0 ][ segment 1 ][ segment 2 (active) ]        docs/internals/disk.md has every byte
//!    .log         record batches and control frames, one per Raft entry
//!    .index       offset -> position        .timeindex   timestamp -> offset
//!    .entries     Raft index -> position
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`log`] | [`Log`], the single writer: append, sync, truncate, trim, recovery |
//! | [`journal`] | one sync for the small appends of all logs |
//! | [`reader`] | [`LogReader`], for concurrent readers: byte ranges for fetch, entries for Raft, timestamp lookups |
//! | [`remote`] | chunks in an object store: their list, format and cache |
//! | [`compact`] | log compaction: retains the latest record of each key |
//! | [`clock_lag`] | corrects the modification times that a wrong clock has set |
//! | [`scrub`] | verifies an open log from the disk |
//! | [`repair`] | replaces damaged frames with copies from other replicas or chunks |
//! | `segment` | one segment's files and formats |
//! | [`data_dir`], [`hard_state`], [`checkpoint`], [`inventory`], [`incarnations`], [`connector_keys`] | the small metadata files |
//! | [`fs`] | the file system as a trait; one implementation injects faults for tests |
//! | [`dump`] | prints a log as text and verifies it |
//! | [`log_tail`] | reads the tail of a log that no process has open |
//! | `ownership` | decides which files in a data directory are Leat's; the only code that removes, renames or replaces them |
//! | [`restore_target`] | a data directory that a restore fills |
//! | [`quarantine`] | records the pipelines that crash the broker |
//! | [`strays`] | quarantined partition directories |
//!
//! This crate never modifies a record, copies a record to serve a fetch, retries a failed sync, or
//! invalidates a file that a reader has open.

#![deny(unsafe_code)]

pub mod bootstrap;
pub mod budget;
pub mod checkpoint;
pub mod clock_lag;
pub mod compact;
pub mod connector_keys;
pub mod data_dir;
pub mod dump;
pub mod env;
mod error;
mod frame;
pub mod fs;
pub mod hard_state;
pub mod incarnations;
pub mod inventory;
pub mod journal;
pub mod log;
pub mod log_tail;
mod ownership;
mod prefetch;
pub mod quarantine;
pub mod reader;
pub mod remote;
pub mod repair;
mod reserve;
pub mod restore_target;
pub mod scrub;
mod segment;
pub mod snapshot;
pub mod strays;

pub use bootstrap::{BootstrapInfo, InitialVoter};
pub use budget::{OpenFiles, raise_file_limit};
pub use checkpoint::{Checkpoint, EpochEntry, term_at};
pub use compact::Compaction;
pub use data_dir::{DataDir, UnknownEntries};
pub use env::Env;
pub use error::{Error, Result, some_of};
pub use hard_state::{GroupId, HardState, HardStateStore};
pub use incarnations::{Incarnation, Incarnations, Provenance};
pub use inventory::{Inventory, InventoryEntry};
pub use journal::Journal;
pub use log::{
    CheckpointFile, Log, LogConfig, LogIdentity, OpenHint, QuarantinedRange, RecoveryReport, Swap, SyncRound,
    SyncTarget,
};
pub use ownership::partition::delete_directory;
pub use prefetch::prefetch;
pub use reader::{FetchSlice, FileRange, LogReader, RangeSource, TimestampOffset, UploadBacklog};
pub use remote::{CacheStats, Chunk, ChunkSource, Download, Pinned, RemoteChange, RemoteLog};
pub use snapshot::{Fingerprint, Snapshot, SnapshotMeta, SnapshotPart, SnapshotReceiver, StagedSnapshot};
pub use strays::{Stray, Strays};
