//! Restore points: their format, creation, verification and expiry (docs/internals/backup.md).
//!
//! ```text
//! thread ── service ─┬─ coordinator ── cut          on the metadata leader
//!            jobs    ├─ schedule ── cleanup ── inventory
//!                    ├─ scrub ── damage
//!                    └─ participant ── upload       on every broker
//!                         wire          split, writer, retention
//!
//! manifest ── snapshot ── piece                     the format, with id and layout
//! catalog, summary, verify                          reading, which needs no broker
//! restore                                           a cluster or a topic from a restore point
//! ```

#![forbid(unsafe_code)]

mod catalog;
mod cleanup;
mod coordinator;
mod cut;
mod damage;
mod error;
mod id;
mod inventory;
mod jobs;
mod layout;
mod manifest;
mod participant;
mod piece;
pub mod restore;
mod retention;
mod schedule;
mod scrub;
mod service;
mod snapshot;
mod split;
mod summary;
mod thread;
mod upload;
mod verify;
mod wire;
mod writer;

pub use catalog::{clusters, find, list, load, pinned_partitions};
pub use error::{Error, Result};
pub use id::PointId;
pub use manifest::{Manifest, PartitionEntry};
pub use piece::{Piece, read_piece};
pub use schedule::is_schedule_failing;
pub use service::Redactor;
pub use snapshot::{Part, PartitionSnapshot};
pub use summary::summaries;
pub use thread::{handle_client_request, handle_peer_request, start};
pub use verify::verify;
