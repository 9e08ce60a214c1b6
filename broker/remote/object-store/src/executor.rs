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
use crate::{Error, Result};

/// The backoff doubles with each attempt, to at most 1.6 s in total. Longer outages are for the
/// callers, which all have retries of their own.
const ATTEMPTS_MAX: u32 = 6;
const FIRST_BACKOFF: Duration = Duration::from_millis(50);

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
    /// No attempt but the first starts later than this after the first. It allows one retry after
    /// a timeout.
    retry_period: Duration,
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
            .enable_all()
            .build()
            .map_err(|error| Error::Config(format!("cannot start a thread: {error}")))?;
        let permits = Semaphore::new(requests_max);
        let context = Context { backend, permits, retry_period: timeout.saturating_mul(2), metrics: metrics.clone() };
        Ok(Self { handle: runtime.handle().clone(), runtime: Mutex::new(Some(runtime)), context: Arc::new(context) })
    }

    /// Returns the outcome of the last attempt.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        operation: Operation,
        name: String,
        attempt: impl for<'a> Fn(&'a dyn Backend, &'a str) -> BoxFuture<'a, Attempt<T>> + Send + Sync + 'static,
    ) -> Result<Attempt<T>> {
        let context = self.context.clone();
        let mut task = AbortOnDrop(self.handle.spawn(async move {
            // Held during the backoff too, so that a store that throttles gets fewer requests.
            let _permit = context.permits.acquire().await;
            let (first_started_at, mut attempts) = (Instant::now(), 0);
            loop {
                let started_at = Instant::now();
                let outcome = ATTEMPT_STARTED_AT.scope(started_at, attempt(&*context.backend, &name)).await;
                let has_failed = matches!(outcome, Err(Failure::Transient(_) | Failure::Permanent(_)));
                context.metrics.record(operation, started_at.elapsed(), has_failed);
                attempts += 1;
                let can_retry = attempts < ATTEMPTS_MAX && first_started_at.elapsed() < context.retry_period;
                match &outcome {
                    Err(Failure::Transient(cause)) if can_retry => {
                        tracing::debug!(?operation, name, attempts, cause, "retrying a request to the object store");
                    }
                    _ => return outcome,
                }
                let backoff = FIRST_BACKOFF * (1 << (attempts - 1));
                tokio::time::sleep(backoff.mul_f64(rand::random_range(0.5..1.0))).await;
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

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

pub(crate) struct AbortOnDrop<T>(pub(crate) JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
