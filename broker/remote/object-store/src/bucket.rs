//! A prefix in a bucket of S3, GCS or Azure. The `object_store` crate speaks the protocols.

use std::error::Error as _;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt};

use crate::backend::{self, Attempt, Backend, Listing, Object, Page, PutMode};
use crate::error::Failure;
use crate::http::UNAVAILABLE_CODES;
use crate::redaction::Redactor;

/// The `object_store` client of any provider.
pub(crate) trait BucketClient: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> BucketClient for T {}

pub(crate) struct Bucket {
    pub(crate) client: Arc<dyn BucketClient>,
    /// Can be empty.
    pub(crate) prefix: String,
    pub(crate) redactor: Redactor,
}

impl Bucket {
    fn path(&self, name: &str) -> Attempt<Path> {
        Path::parse(backend::join(&self.prefix, name)).map_err(|error| Failure::Permanent(error.to_string()))
    }

    /// The inverse of [`Self::path`]; `None` outside the prefix.
    fn name(&self, path: &Path) -> Option<String> {
        let path: &str = path.as_ref();
        let name = if self.prefix.is_empty() { path } else { path.strip_prefix(&self.prefix)?.strip_prefix('/')? };
        Some(name.to_owned())
    }

    fn failure(&self, error: &object_store::Error) -> Failure {
        // The HTTP client has explained most failures.
        if let Some(failure) = std::iter::successors(error.source(), |&it| it.source()).find_map(|it| it.downcast_ref())
        {
            return Failure::clone(failure);
        }
        match error {
            object_store::Error::NotFound { .. } => Failure::NotFound,
            // Mostly errors within a successful response, such as that of one key in a deletion.
            _ => match self.redactor.redact(&error.to_string()) {
                cause if UNAVAILABLE_CODES.iter().any(|code| cause.contains(code)) => Failure::Unavailable(cause),
                cause => Failure::Unexpected(cause),
            },
        }
    }

    /// For a request that needs no existing object.
    fn bucket_failure(&self, error: &object_store::Error) -> Failure {
        match self.failure(error) {
            Failure::NotFound => Failure::Permanent("the bucket was not found; check the URL and the endpoint".into()),
            failure => failure,
        }
    }
}

#[async_trait]
impl Backend for Bucket {
    async fn put(&self, name: &str, data: Bytes, mode: PutMode) -> Attempt<()> {
        let mode =
            if mode == PutMode::Create { object_store::PutMode::Create } else { object_store::PutMode::Overwrite };
        let stored = self.client.put_opts(&self.path(name)?, data.into(), mode.into()).await;
        stored.map(drop).map_err(|error| self.bucket_failure(&error))
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Attempt<Bytes> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        let response = self.client.get_opts(&self.path(name)?, options).await.map_err(|error| self.failure(&error))?;
        let declared_bytes = response.range.end.saturating_sub(response.range.start);
        // The HTTP client delivers the body in one piece.
        let body = response.into_stream().next().await.transpose().map_err(|error| self.failure(&error))?;
        match body.unwrap_or_default() {
            data if data.len() as u64 == declared_bytes => Ok(data),
            data => Err(Failure::Transient(format!("the response has {} of {declared_bytes} bytes", data.len()))),
        }
    }

    async fn size(&self, name: &str) -> Attempt<u64> {
        let path = self.path(name)?;
        match self.client.head(&path).await {
            // The response to a HEAD has no error code, so only a GET tells what is missing.
            Err(object_store::Error::NotFound { .. }) => match self.client.get_range(&path, 0..1).await {
                Ok(_) => Err(Failure::Transient("a HEAD request did not find an object that exists".to_owned())),
                Err(error) => Err(self.failure(&error)),
            },
            found => found.map(|object| object.size).map_err(|error| self.failure(&error)),
        }
    }

    async fn list(&self, prefix: &str, listing: Listing, page_token: Option<String>) -> Attempt<Page> {
        let prefix = Some(format!("{}/", self.path(prefix)?)).filter(|prefix| prefix != "/");
        let delimiter = (listing == Listing::Prefixes).then(|| "/".into());
        let options = PaginatedListOptions { delimiter, page_token, ..PaginatedListOptions::default() };
        let page = self.client.list_paginated(prefix.as_deref(), options).await;
        let page = page.map_err(|error| self.bucket_failure(&error))?;
        let objects = page.result.objects.iter().filter_map(|object| {
            let (size, modified_ms) = (object.size, object.last_modified.timestamp_millis());
            Some(Object { name: self.name(&object.location)?, size, modified_ms })
        });
        Ok(Page {
            objects: objects.collect(),
            prefixes: page.result.common_prefixes.iter().filter_map(|prefix| self.name(prefix)).collect(),
            next: page.page_token.filter(|token| !token.is_empty()),
        })
    }

    async fn delete(&self, names: &[String]) -> Attempt<()> {
        let paths = names.iter().map(|name| self.path(name)).collect::<Attempt<Vec<_>>>()?;
        let mut results = self.client.delete_stream(stream::iter(paths).map(Ok).boxed());
        let mut outcome = Ok(());
        while let Some(result) = results.next().await {
            match result.map_err(|error| self.failure(&error)) {
                Ok(_) | Err(Failure::NotFound) => {}
                Err(failure) => outcome = outcome.and(Err(failure)),
            }
        }
        outcome
    }

    async fn copy(&self, from: &str, to: &str) -> Attempt<()> {
        self.client.copy(&self.path(from)?, &self.path(to)?).await.map_err(|error| self.failure(&error))
    }
}
