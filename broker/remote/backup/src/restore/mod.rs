//! Restores a cluster or a topic from a restore point (docs/internals/backup.md). It never writes
//! below the cluster id of the restore point.
//!
//! ```text
//! point     which restore point a command means
//! cluster   a new cluster, offline: restore point -> data directories, and chunks under a new id
//! topic     one topic of a running cluster: restore point -> its leaders -> ordinary replication
//! ```

pub mod cluster;
mod error;
mod object;
mod point;
pub mod topic;

pub use error::{Error, Result};
