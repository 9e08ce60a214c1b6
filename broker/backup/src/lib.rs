//! Restore points: their format, creation, verification and expiry (docs/internals/backup.md).

#![forbid(unsafe_code)]

mod catalog;
mod error;
mod id;
mod layout;
mod manifest;
mod piece;
mod snapshot;

pub use catalog::{clusters, list, load};
pub use error::{Error, Result};
pub use id::PointId;
pub use manifest::{Manifest, PartitionEntry};
pub use piece::{Piece, read_piece};
pub use snapshot::{Part, PartitionSnapshot};
