//! Uploads chunks, applies local retention, and deletes unreferenced objects.

#![forbid(unsafe_code)]

mod status;

pub use self::status::{TierStatus, status};
