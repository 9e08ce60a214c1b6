//! Runs requests on a runtime of its own, a bounded number at a time, and retries transient failures.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::backend::{Attempt, Backend};
use crate::error::Failure;
use crate::metrics::{Metrics, Operation};
use crate::retry::{JobRetries, Retry};
use crate::{Error, Result};

/// Gives the threads that serve clients priority over checksums, TLS and copying.
const NICE_VALUE: i32 = 5;

/// The threads for file systems and name resolution.
pub(crate) const BLOCKING_THREADS_MAX: usize = 16;

tokio::task_local! {
    /// When the task's current attempt started. An attempt can consist of several HTTP requests.
    pub(crate) static ATTEMPT_STARTED_AT: Instant;
}

pub(crate) struct Executor {
    runtime: Mutex<Option<Runtime>>,
    pub(crate) handle: Handle,
    context: Arc<Context>,
}

struct Context {
    backend: Arc<dyn Backend>,
    permits: Semaphore,
    timeout: Duration,
    metrics: Metrics,
}

impl Executor {
    pub(crate) fn start(
        name: &str,
        threads: usize,
        requests_max: usize,
        backend: Arc<dyn Backend>,
        timeout: Duration,
        metrics: &Metrics,
    ) -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .thread_name(name)
            .worker_threads(threads)
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .on_thread_start(lower_priority)
            .enable_all()
            .build()
            .map_err(|error| Error::Config(format!("cannot start a thread: {error}")))?;
        let permits = Semaphore::new(requests_max);
        let context = Context { backend, permits, timeout, metrics: metrics.clone() };
        Ok(Self { handle: runtime.handle().clone(), runtime: Mutex::new(Some(runtime)), context: Arc::new(context) })
    }

    /// Returns the outcome of the last attempt.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        operation: Operation,
        name: String,
        job: Option<Arc<JobRetries>>,
        attempt: impl for<'a> Fn(&'a dyn Backend, &'a str) -> BoxFuture<'a, Attempt<T>> + Send + Sync + 'static,
    ) -> Result<Attempt<T>> {
        let context = self.context.clone();
        let mut task = AbortOnDrop(self.handle.spawn(async move {
            // Held during the backoff too, so that a store that throttles gets fewer requests.
            let mut permit = context.permits.acquire().await;
            let mut retry = Retry::start(context.timeout, job);
            loop {
                let started_at = Instant::now();
                let outcome = ATTEMPT_STARTED_AT.scope(started_at, attempt(&*context.backend, &name)).await;
                let failure = outcome.as_ref().err().filter(|failure| !matches!(failure, Failure::NotFound));
                context.metrics.record(operation, started_at.elapsed(), failure.is_some());
                let Some(failure) = failure else {
                    retry.on_success();
                    return outcome;
                };
                let Some(backoff) = retry.backoff(failure) else { return outcome };
                tracing::debug!(?operation, name, %failure, "retrying a request to the object store");
                if retry.is_in_outage() {
                    // A job must not keep the reads of consumers waiting for minutes.
                    drop(permit);
                    tokio::time::sleep(backoff).await;
                    permit = context.permits.acquire().await;
                } else {
                    tokio::time::sleep(backoff).await;
                }
            }
        }));
        match (&mut task.0).await {
            Ok(outcome) => Ok(outcome),
            Err(error) if error.is_cancelled() => Err(Error::Closed),
            Err(_) => Ok(Err(Failure::Permanent("the client failed on an unexpected response".to_owned()))),
        }
    }

    /// Cancels all requests. Blocks for up to `timeout`.
    pub(crate) fn stop(&self, timeout: Duration) {
        let runtime = self.runtime.lock().take();
        if let Some(runtime) = runtime {
            runtime.shutdown_timeout(timeout);
        }
    }
}

fn lower_priority() {
    // On Linux, this affects only the calling thread.
    if let Err(error) = rustix::process::setpriority_process(None, NICE_VALUE) {
        tracing::debug!(%error, "could not lower the priority of the object store's threads");
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
