//! [`Store`]: the API of the object store. Requests run on its own threads, so a caller needs no
//! runtime and never does the store's work.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use leat_config::remote::{Provider, StoreUrl, is_object_name};
use parking_lot::Mutex;
use prometheus::proto::MetricFamily;

use crate::backend::{
    Attempt, Backend, LISTED_OBJECTS_MAX, Listing, OBJECT_BYTES_MAX, Object, Page, PutMode, too_large, too_many_objects,
};
use crate::bucket::Bucket;
use crate::directory::Directory;
use crate::error::Failure;
use crate::executor::Executor;
use crate::metrics::{Metrics, Operation};
use crate::owner::FailedDeletion;
use crate::redaction::Redactor;
use crate::retry::JobRetries;
use crate::{Error, Result, StoreConfig, http, provider};

/// Concurrent reads. At 100 ms for 1 MiB, they deliver 640 MiB/s.
const READS_MAX: usize = 64;

/// Concurrent writes, copies and deletions.
const WRITES_MAX: usize = 16;

/// The most names that S3 deletes in one request.
const DELETE_BATCH_MAX: usize = 1000;

/// Ends the listing of a server that never stops sending empty pages.
const PAGES_MAX: usize = 100_000;

/// A request. It starts when it is first polled, and is cancelled when it is dropped. A write that
/// was cancelled or has failed may still take effect, even later.
pub type StoreFuture<T> = BoxFuture<'static, Result<T>>;

/// A client of the object store; clones share its threads and connections.
///
/// Names are relative to the store's URL, with `/` between their parts. Requests beyond a limit wait
/// in order, and transient failures are retried for a short time.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
    job: Option<Arc<JobRetries>>,
}

struct Shared {
    url: String,
    /// Reads have their own threads and connections, so that they wait neither for an upload's
    /// permit nor for its checksum.
    reads: Executor,
    writes: Executor,
    job_retry_period: Duration,
    was_reached: Arc<AtomicBool>,
    /// Azure can respond to a copy before it is complete.
    has_synchronous_copy: bool,
    metrics: Metrics,
    failed_deletion: Mutex<Option<FailedDeletion>>,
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
        let has_synchronous_copy = !matches!(config.location, StoreUrl::Bucket { provider: Provider::Azure, .. });
        let (url, job_retry_period) = (config.url.clone(), config.job_retry_period);
        let shared = Shared {
            url,
            reads,
            writes,
            job_retry_period,
            was_reached: Arc::default(),
            has_synchronous_copy,
            metrics,
            failed_deletion: Mutex::default(),
        };
        Ok(Store { shared: Arc::new(shared), job: None })
    }

    /// A client for one long job, whose requests wait up to `leat.backup.retry.timeout.ms` for the end
    /// of an outage. A refusal still fails at once, as does a store that was never reached.
    #[must_use]
    pub fn for_job(&self) -> Store {
        let retries = JobRetries::new(self.shared.job_retry_period, self.shared.was_reached.clone());
        Store { shared: self.shared.clone(), job: Some(Arc::new(retries)) }
    }

    /// Notes that this process or an earlier one has reached the store, so its absence is an outage.
    pub fn set_reached(&self) {
        self.shared.was_reached.store(true, Ordering::Relaxed);
    }

    pub fn was_reached(&self) -> bool {
        self.shared.was_reached.load(Ordering::Relaxed)
    }

    /// What the requests of this job are waiting for, during an outage.
    pub fn waiting_for(&self) -> Option<String> {
        self.job.as_ref()?.outage()
    }

    /// Whether [`Self::copy`] can copy the objects of `source`, and is complete when it returns.
    pub fn can_copy_from(&self, source: &Store) -> bool {
        Arc::ptr_eq(&self.shared, &source.shared) && self.shared.has_synchronous_copy
    }

    /// The configured URL, which has no credentials.
    pub fn url(&self) -> &str {
        &self.shared.url
    }

    /// Creates or replaces an object, atomically and durably.
    pub fn put(&self, name: &str, data: Bytes) -> StoreFuture<()> {
        Box::pin(self.write(name, data, PutMode::Replace).map_ok(drop))
    }

    /// Like [`Self::put`], but returns false if the object exists. It can do so for its own object,
    /// after a lost response. Some servers ignore the condition.
    pub fn create(&self, name: &str, data: Bytes) -> StoreFuture<bool> {
        self.write(name, data, PutMode::Create)
    }

    fn write(&self, name: &str, data: Bytes, mode: PutMode) -> StoreFuture<bool> {
        let metrics = self.shared.metrics.clone();
        self.request(Operation::Put, name, move |backend, name| {
            let (data, metrics) = (data.clone(), metrics.clone());
            Box::pin(async move {
                let size = data.len();
                if size as u64 > OBJECT_BYTES_MAX {
                    return Err(too_large(size as u64));
                }
                match backend.put(name, data, mode).await {
                    Err(Failure::Exists) if mode == PutMode::Create => return Ok(false),
                    outcome => outcome?,
                }
                metrics.add_bytes(Operation::Put, size);
                Ok(true)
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
        let metrics = self.shared.metrics.clone();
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
        let (store, prefix) = (self.clone(), prefix.to_owned());
        Box::pin(async move { Ok(store.list_pages(&prefix, Listing::Objects).await?.objects) })
    }

    /// The prefixes one level below `prefix`, whole and without a trailing slash, sorted: `a/b` for
    /// the prefix `a` and the object `a/b/c/d`.
    pub fn list_prefixes(&self, prefix: &str) -> StoreFuture<Vec<String>> {
        let (store, prefix) = (self.clone(), prefix.to_owned());
        Box::pin(async move { Ok(store.list_pages(&prefix, Listing::Prefixes).await?.prefixes) })
    }

    /// Each page is a request of its own, so a failure repeats only that page.
    async fn list_pages(&self, prefix: &str, listing: Listing) -> Result<Page> {
        let (prefix, mut all) = (prefix.trim_end_matches('/'), Page::default());
        for _ in 0..PAGES_MAX {
            let token = all.next.take();
            let page = self
                .request(Operation::List, prefix, move |backend, prefix| backend.list(prefix, listing, token.clone()));
            let Page { objects, prefixes, next } = page.await?;
            all.objects.extend(objects);
            all.prefixes.extend(prefixes);
            if all.objects.len() + all.prefixes.len() > LISTED_OBJECTS_MAX {
                break;
            }
            if next.is_none() {
                all.objects.sort_unstable_by(|a, b| a.name.cmp(&b.name));
                all.prefixes.sort_unstable();
                all.prefixes.dedup();
                return Ok(all);
            }
            all.next = next;
        }
        Err(self.error(Operation::List, prefix, &too_many_objects()))
    }

    pub(crate) fn failed_deletion(&self) -> &Mutex<Option<FailedDeletion>> {
        &self.shared.failed_deletion
    }

    /// Only for [`Store::delete`], and for a store without an owner.
    pub(crate) fn delete_unchecked(&self, names: Vec<String>) -> StoreFuture<()> {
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
        let (listing, url) = (self.list_prefixes(prefix), self.shared.url.clone());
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
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.shared.reads.handle.spawn(task);
    }

    pub fn metrics(&self) -> Vec<MetricFamily> {
        self.shared.metrics.gather()
    }

    /// Fails all current and future requests with [`Error::Closed`], and waits up to `timeout` for the
    /// threads to end. Dropping the last clone does the same without waiting.
    pub fn close(&self, timeout: Duration) {
        std::thread::scope(|scope| {
            // A runtime cannot be shut down from a thread that drives another.
            scope.spawn(|| self.shared.reads.stop(timeout));
            scope.spawn(|| self.shared.writes.stop(timeout));
        });
    }

    fn request<T: Send + 'static>(
        &self,
        operation: Operation,
        name: &str,
        attempt: impl for<'a> Fn(&'a dyn Backend, &'a str) -> BoxFuture<'a, Attempt<T>> + Send + Sync + 'static,
    ) -> StoreFuture<T> {
        let (store, name) = (self.clone(), name.to_owned());
        Box::pin(async move {
            let is_root = name.is_empty() && operation == Operation::List;
            if !is_root && !is_object_name(&name) {
                return Err(Error::InvalidName(name));
            }
            let executor = match operation {
                Operation::Get | Operation::Head | Operation::List => &store.shared.reads,
                Operation::Put | Operation::Delete | Operation::Copy => &store.shared.writes,
            };
            let outcome = executor.run(operation, name.clone(), store.job.clone(), attempt).await?;
            if matches!(outcome, Ok(_) | Err(Failure::NotFound)) {
                store.set_reached();
            }
            outcome.map_err(|failure| store.error(operation, &name, &failure))
        })
    }

    fn error(&self, operation: Operation, name: &str, failure: &Failure) -> Error {
        let request = format!("{} {}/{name}", operation.verb(), self.url());
        match failure {
            Failure::NotFound => Error::NotFound(name.to_owned()),
            failure => Error::Request { request, cause: failure.to_string(), kind: failure.kind() },
        }
    }
}

/// Two backends that share no connection.
fn backends(config: &StoreConfig) -> Result<[Arc<dyn Backend>; 2]> {
    let (provider, bucket, prefix) = match &config.location {
        StoreUrl::Directory(root) => return Ok([(); 2].map(|()| Arc::new(Directory::new(root, config.timeout)) as _)),
        StoreUrl::Bucket { provider, bucket, prefix } => (*provider, bucket, prefix),
    };
    let tls = http::tls_config(config.option(provider::CA_FILE))?;
    let backend = || -> Result<Arc<dyn Backend>> {
        let client = provider::build(config, provider, bucket, http::Client::new(tls.clone(), config)?)?;
        Ok(Arc::new(Bucket { client, prefix: prefix.clone(), redactor: Redactor::new(config) }))
    };
    Ok([backend()?, backend()?])
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.shared.url).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_have_a_lower_priority_than_other_threads() {
        let store = Store::open(&StoreConfig::new(env!("CARGO_MANIFEST_DIR"), None, None).unwrap()).unwrap();
        for executor in [&store.shared.reads, &store.shared.writes] {
            let (sender, nice_value) = std::sync::mpsc::channel();
            executor.handle.spawn(async move { sender.send(rustix::process::getpriority_process(None).unwrap()) });
            assert!(nice_value.recv().unwrap() > 0);
        }
    }

    #[test]
    fn the_asynchronous_copy_of_azure_is_not_used() {
        let can_copy = |url, options| {
            let config = StoreConfig::new(url, Some("http://127.0.0.1:1"), None).unwrap();
            let store = Store::open(&config.with_options(options).unwrap()).unwrap();
            store.can_copy_from(&store)
        };
        assert!(can_copy("s3://bucket", "access_key_id=dummy,secret_access_key=dummy"));
        assert!(!can_copy("az://container", "account_name=dummy,account_key=ZHVtbXk="));
    }
}
