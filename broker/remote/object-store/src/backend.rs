//! What a directory and a bucket have in common: single attempts of idempotent requests.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

use crate::error::Failure;

/// The largest object that is written or read, since an object is held in memory.
pub const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// The most objects in a listing, which bounds its memory to about 1 GB.
pub(crate) const LISTED_OBJECTS_MAX: usize = 5_000_000;

pub(crate) type Attempt<T> = Result<T, Failure>;

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The whole name, relative to the store's URL.
    pub name: String,
    pub size: u64,
    /// When the object was written, by the store's clock, in milliseconds since the Unix epoch.
    pub modified_ms: i64,
}

/// A part of a listing.
#[derive(Default)]
pub(crate) struct Page {
    pub(crate) objects: Vec<Object>,
    pub(crate) prefixes: Vec<String>,
    /// The token of the next page, unless this is the last.
    pub(crate) next: Option<String>,
}

/// What a listing returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    /// At any depth.
    Objects,
    /// One level down.
    Prefixes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PutMode {
    Replace,
    /// Fails with [`Failure::Exists`] instead.
    Create,
}

/// Names have been validated, and prefixes have no trailing slash.
#[async_trait]
pub(crate) trait Backend: Send + Sync {
    async fn put(&self, name: &str, data: Bytes, mode: PutMode) -> Attempt<()>;
    /// Returns fewer bytes if the object ends within the range.
    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Attempt<Bytes>;
    async fn size(&self, name: &str) -> Attempt<u64>;
    async fn list(&self, prefix: &str, listing: Listing, token: Option<String>) -> Attempt<Page>;
    /// Tries all names, even after one has failed.
    async fn delete(&self, names: &[String]) -> Attempt<()>;
    async fn copy(&self, from: &str, to: &str) -> Attempt<()>;
}

/// Appends `name` to a prefix that may be empty.
pub(crate) fn join(prefix: &str, name: &str) -> String {
    if prefix.is_empty() { name.to_owned() } else { format!("{prefix}/{name}") }
}

pub(crate) fn too_large(size: u64) -> Failure {
    Failure::Permanent(format!("{size} bytes exceed the limit of {OBJECT_BYTES_MAX} for an object"))
}

pub(crate) fn too_many_objects() -> Failure {
    Failure::Permanent(format!(
        "there are more than {LISTED_OBJECTS_MAX} objects; use a prefix that only Leat writes to"
    ))
}
