//! Keeps CPU-bound and blocking work off the thread that connectors share. Each step is bounded, so
//! little runs on after a sink has been stopped.

use std::sync::Arc;

use leat_connector_api::{Error, Result};
use tokio::sync::Mutex;

pub(crate) async fn blocking<T: Send + 'static>(step: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(step).await.map_err(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_) => Error::transient("the broker is shutting down"),
    })
}

/// State that one step at a time uses.
pub(crate) struct Worker<S>(Arc<Mutex<S>>);

impl<S: Send + 'static> Worker<S> {
    pub(crate) fn new(state: S) -> Worker<S> {
        Worker(Arc::new(Mutex::new(state)))
    }

    pub(crate) async fn run<T: Send + 'static>(&self, step: impl FnOnce(&mut S) -> T + Send + 'static) -> Result<T> {
        let mut state = self.0.clone().lock_owned().await;
        blocking(move || step(&mut state)).await
    }

    /// For a step of a few milliseconds without I/O, whose data would cost more to move to another CPU.
    pub(crate) async fn run_here<T>(&self, step: impl FnOnce(&mut S) -> T) -> T {
        let result = step(&mut *self.0.lock().await);
        tokio::task::yield_now().await;
        result
    }
}
