//! Reads and writes a table's files by the locations that its metadata has.

use std::fmt::Display;
use std::ops::Range;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use leat_connector_api::{Error, Result};
use leat_object_store::{ExternalStore, StoreConfig};

use crate::table::NewFile;
use crate::table::files::REQUESTS_MAX;

#[derive(Debug, Clone)]
pub(crate) struct Storage {
    pub(crate) store: ExternalStore,
}

/// Engines write the same location with several schemes.
fn split(location: &str) -> (&str, &str) {
    match location.split_once(':') {
        _ if location.starts_with('/') => ("file", location.trim_start_matches('/')),
        Some(("s3a" | "s3n", rest)) => ("s3", rest.trim_start_matches('/')),
        Some((scheme, rest)) => (scheme, rest.trim_start_matches('/')),
        None => ("", location),
    }
}

/// The bucket of a location on S3.
pub(crate) fn s3_bucket(location: &str) -> Option<&str> {
    let (scheme, rest) = split(location);
    rest.split('/').next().filter(|_| scheme == "s3")
}

/// Even a refusal can end, once the store's operator has changed a permission.
pub(crate) fn unavailable(error: leat_object_store::Error) -> Error {
    Error::Transient(error.to_string().replace("leat.remote.", "leat.iceberg."))
}

pub(crate) fn unreadable(location: &str, cause: impl Display) -> Error {
    Error::Fatal(format!("cannot read {location}: {cause}"))
}

impl Storage {
    pub(crate) fn open(config: &StoreConfig) -> Result<Storage> {
        ExternalStore::open(config).map(|store| Storage { store }).map_err(unavailable)
    }

    /// The location of an object.
    pub(crate) fn location(&self, name: &str) -> String {
        format!("{}/{name}", self.store.url().trim_start_matches("file://"))
    }

    /// The object at a location; `None` outside of the store.
    pub(crate) fn find<'a>(&self, location: &'a str) -> Option<&'a str> {
        let ((scheme, root), (same, path)) = (split(self.store.url()), split(location));
        path.strip_prefix(root)?.strip_prefix('/').filter(|_| scheme == same)
    }

    pub(crate) fn name<'a>(&self, location: &'a str) -> Result<&'a str> {
        self.find(location).ok_or_else(|| unreadable(location, format!("it is not below {}", self.store.url())))
    }

    pub(crate) async fn get(&self, location: &str) -> Result<Bytes> {
        self.store.get(self.name(location)?).await.map_err(unavailable)
    }

    pub(crate) async fn get_range(&self, location: &str, range: Range<u64>) -> Result<Bytes> {
        self.store.get_range(self.name(location)?, range).await.map_err(unavailable)
    }

    pub(crate) async fn put(&self, location: &str, data: Bytes) -> Result<()> {
        self.store.put(self.name(location)?, data).await.map_err(unavailable)
    }

    pub(crate) async fn put_all(&self, files: Vec<(NewFile, Bytes)>) -> Result<Vec<NewFile>> {
        let uploads = files.into_iter().map(async |(new, data)| self.put(&new.file.path, data).await.map(|()| new));
        stream::iter(uploads).buffered(REQUESTS_MAX).try_collect().await
    }
}
