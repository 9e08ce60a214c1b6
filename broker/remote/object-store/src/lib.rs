//! Access to an object store: S3 and compatible servers, Google Cloud Storage, Azure Blob Storage, or
//! a directory. Credentials never appear in an error or in `Debug` output.
//!
//! ```text
//! store       the API
//! executor    runs requests on its own threads, and bounds them
//! retry       which failures are retried, and for how long
//! backend     one attempt of a request ──► directory
//!                                      └─► bucket ──► the object_store crate (provider, redaction) ──► http
//! config      which store, and how to reach it        layout         the names of Leat's objects
//! owner       the marker, which guards deletions         external       a store without one
//! ```

#![forbid(unsafe_code)]

mod backend;
mod bucket;
mod config;
mod directory;
mod error;
mod executor;
mod external;
mod http;
pub mod layout;
mod metrics;
mod owner;
pub mod pin;
mod provider;
mod redaction;
mod retry;
mod store;

pub use backend::{OBJECT_BYTES_MAX, Object};
pub use config::StoreConfig;
pub use error::{Error, RequestErrorKind, Result};
pub use external::ExternalStore;
pub use owner::{Claim, ClaimError, Generation};
pub use store::{Store, StoreFuture};
