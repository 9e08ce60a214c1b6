//! [`Store`]: the API of the object store. Requests run on its own threads, so a caller needs no
//! runtime and never does the store's work.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use leat_config::remote::{StoreUrl, is_object_name};
use prometheus::proto::MetricFamily;

use crate::backend::{Attempt, Backend, OBJECT_BYTES_MAX, Object, too_large};
use crate::bucket::Bucket;
use crate::directory::Directory;
use crate::error::Failure;
use crate::executor::Executor;
use crate::metrics::{Metrics, Operation};
use crate::redaction::Redactor;
use crate::{Error, Result, StoreConfig, http, provider};

/// Concurrent reads. At 100 ms for 1 MiB, they deliver 640 MiB/s.
const READS_MAX: usize = 64;

/// Concurrent writes, copies and deletions.
const WRITES_MAX: usize = 16;

/// The most names that S3 deletes in one request.
const DELETE_BATCH_MAX: usize = 1000;

/// A request. It starts when it is first polled, and is cancelled when it is dropped. A write that
/// was cancelled or has failed may still take effect, even later.
pub type StoreFuture<T> = BoxFuture<'static, Result<T>>;

/// A client of the object store; clones share its threads and connections.
///
/// Names are relative to the store's URL, with `/` between their parts. Requests beyond a limit wait
/// in order, and transient failures are retried for a short time.
#[derive(Clone)]
pub struct Store(Arc<Shared>);

struct Shared {
    url: String,
    /// Reads have their own threads and connections, so that they wait neither for an upload's
    /// permit nor for its checksum.
    reads: Executor,
    writes: Executor,
    metrics: Metrics,
}

impl Store {
    /// Validates the configuration and starts the threads. It does not contact the store.
    pub fn open(config: &StoreConfig) -> Result<Store> {
        let metrics = Metrics::new().map_err(|error| Error::Config(error.to_string()))?;
        let [for_reads, for_writes] = backends(config)?;
        // One thread decrypts about 1 GB/s.
        let read_threads = std::thread::available_parallelism().map_or(1, |cpus| (cpus.get() / 4).clamp(1, 4));
        let reads = Executor::start("leat-store-get", read_threads, READS_MAX, for_reads, config.timeout, &metrics)?;
        let writes = Executor::start("leat-store-put", 1, WRITES_MAX, for_writes, config.timeout, &metrics)?;
        Ok(Store(Arc::new(Shared { url: config.url.clone(), reads, writes, metrics })))
    }

    /// The configured URL, which has no credentials.
    pub fn url(&self) -> &str {
        &self.0.url
    }

    /// Creates or replaces an object, atomically and durably.
    pub fn put(&self, name: &str, data: Bytes) -> StoreFuture<()> {
        let metrics = self.0.metrics.clone();
        self.request(Operation::Put, name, move |backend, name| {
            let (data, metrics) = (data.clone(), metrics.clone());
            Box::pin(async move {
                let size = data.len();
                if size as u64 > OBJECT_BYTES_MAX {
                    return Err(too_large(size as u64));
                }
                backend.put(name, data).await?;
                metrics.add_bytes(Operation::Put, size);
                Ok(())
            })
        })
    }

    /// Reads a whole object.
    pub fn get(&self, name: &str) -> StoreFuture<Bytes> {
        self.read(name, None)
    }

    /// Reads exactly this range. It is an error if the object ends before it does. An empty range
    /// needs no request.
    pub fn get_range(&self, name: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        if range.is_empty() {
            return Box::pin(async { Ok(Bytes::new()) });
        }
        self.read(name, Some(range))
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> StoreFuture<Bytes> {
        let metrics = self.0.metrics.clone();
        self.request(Operation::Get, name, move |backend, name| {
            let (range, metrics) = (range.clone(), metrics.clone());
            Box::pin(async move {
                let data = backend.get(name, range.clone()).await?;
                metrics.add_bytes(Operation::Get, data.len());
                match range {
                    Some(range) if data.len() as u64 != range.end - range.start => Err(Failure::Permanent(format!(
                        "got {} bytes for the range {range:?}; the object was truncated or replaced",
                        data.len()
                    ))),
                    _ => Ok(data),
                }
            })
        })
    }

    /// The size of an object; `None` if it does not exist.
    pub fn size(&self, name: &str) -> StoreFuture<Option<u64>> {
        self.request(Operation::Head, name, |backend, name| {
            Box::pin(async move {
                match backend.size(name).await {
                    Err(Failure::NotFound) => Ok(None),
                    size => size.map(Some),
                }
            })
        })
    }

    /// All objects below `prefix`, at any depth, sorted by name. A prefix consists of whole parts:
    /// `a/1` matches `a/1/x`, but neither `a/10/x` nor `a/1`. The empty prefix matches everything.
    pub fn list(&self, prefix: &str) -> StoreFuture<Vec<Object>> {
        self.request(Operation::List, prefix.trim_end_matches('/'), |backend, prefix| {
            Box::pin(async move {
                let mut objects = backend.list(prefix).await?;
                objects.sort_unstable_by(|a, b| a.name.cmp(&b.name));
                Ok(objects)
            })
        })
    }

    /// The prefixes one level below `prefix`, whole and without a trailing slash, sorted: `a/b` for
    /// the prefix `a` and the object `a/b/c/d`.
    pub fn list_prefixes(&self, prefix: &str) -> StoreFuture<Vec<String>> {
        self.request(Operation::List, prefix.trim_end_matches('/'), |backend, prefix| {
            Box::pin(async move {
                let mut prefixes = backend.list_prefixes(prefix).await?;
                prefixes.sort_unstable();
                Ok(prefixes)
            })
        })
    }

    /// Deletes objects; missing ones count as deleted. After an error, any of them may remain.
    pub fn delete(&self, names: Vec<String>) -> StoreFuture<()> {
        let store = self.clone();
        Box::pin(async move {
            if let Some(name) = names.iter().find(|name| !is_object_name(name)) {
                return Err(Error::InvalidName(name.clone()));
            }
            for batch in names.chunks(DELETE_BATCH_MAX) {
                let batch: Arc<[String]> = batch.into();
                let first = batch[0].clone();
                let request = store.request(Operation::Delete, &first, move |backend, _| {
                    let batch = batch.clone();
                    Box::pin(async move { backend.delete(&batch).await })
                });
                request.await?;
            }
            Ok(())
        })
    }

    /// Copies an object within the store, without downloading it. Replaces `to` if it exists.
    pub fn copy(&self, from: &str, to: &str) -> StoreFuture<()> {
        let to = to.to_owned();
        if !is_object_name(&to) {
            return Box::pin(async { Err(Error::InvalidName(to)) });
        }
        self.request(Operation::Copy, from, move |backend, from| {
            let to = to.clone();
            Box::pin(async move { backend.copy(from, &to).await })
        })
    }

    /// Lists `prefix` in the background and logs the outcome, so that a wrong setting shows at startup.
    pub fn log_reachability(&self, prefix: &str) {
        let (listing, url) = (self.list_prefixes(prefix), self.0.url.clone());
        self.spawn(async move {
            match listing.await {
                Ok(_) => tracing::info!(url, "reached the object store"),
                Err(Error::Closed) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot reach the object store; uploads wait until it is available")
                }
            }
        });
    }

    /// Runs a task on the threads for reads. After [`Self::close`], the task is dropped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.reads.handle.spawn(task);
    }

    pub fn metrics(&self) -> Vec<MetricFamily> {
        self.0.metrics.gather()
    }

    /// Fails all current and future requests with [`Error::Closed`], and waits up to `timeout` for the
    /// threads to end. Dropping the last clone does the same without waiting.
    pub fn close(&self, timeout: Duration) {
        std::thread::scope(|scope| {
            // A runtime cannot be shut down from a thread that drives another.
            scope.spawn(|| self.0.reads.stop(timeout));
            scope.spawn(|| self.0.writes.stop(timeout));
        });
    }

    fn request<T: Send + 'static>(
        &self,
        operation: Operation,
        name: &str,
        attempt: impl for<'a> Fn(&'a dyn Backend, &'a str) -> BoxFuture<'a, Attempt<T>> + Send + Sync + 'static,
    ) -> StoreFuture<T> {
        let (shared, name) = (self.0.clone(), name.to_owned());
        Box::pin(async move {
            let is_root = name.is_empty() && operation == Operation::List;
            if !is_root && !is_object_name(&name) {
                return Err(Error::InvalidName(name));
            }
            let executor = match operation {
                Operation::Get | Operation::Head | Operation::List => &shared.reads,
                Operation::Put | Operation::Delete | Operation::Copy => &shared.writes,
            };
            executor.run(operation, name.clone(), attempt).await?.map_err(|failure| match failure {
                Failure::NotFound => Error::NotFound(name),
                Failure::Transient(cause) | Failure::Permanent(cause) => {
                    Error::Request { request: format!("{} {}/{name}", operation.verb(), shared.url), cause }
                }
            })
        })
    }
}

/// Two backends that share no connection.
fn backends(config: &StoreConfig) -> Result<[Arc<dyn Backend>; 2]> {
    let (provider, bucket, prefix) = match &config.location {
        StoreUrl::Directory(root) => return Ok([(); 2].map(|()| Arc::new(Directory::new(root, config.timeout)) as _)),
        StoreUrl::Bucket { provider, bucket, prefix } => (*provider, bucket, prefix),
    };
    let ca_file = config.options.iter().find(|(name, _)| name == provider::CA_FILE);
    let tls = http::tls_config(ca_file.map(|(_, path)| path.as_str()))?;
    let backend = || -> Result<Arc<dyn Backend>> {
        let client = provider::build(config, provider, bucket, http::Client::new(tls.clone(), config.timeout))?;
        Ok(Arc::new(Bucket { client, prefix: prefix.clone(), redactor: Redactor::new(config) }))
    };
    Ok([backend()?, backend()?])
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.0.url).finish()
    }
}
