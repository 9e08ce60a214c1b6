//! Runs the operators of all pipelines, standbys and queries, in short slices, on threads that
//! rank below those of the log.
//!
//! A slice computes, and reads local files. It never waits for a client, a peer or memory.

mod queue;
mod slice_memory;
#[cfg(test)]
mod tests;
mod threads;

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_disk::background;
use tokio::sync::oneshot;

pub(crate) use self::slice_memory::WatchedSlices;
pub use self::threads::Scheduler;
use crate::account::{Account, Cancellation};

/// A switch of threads costs as much as hundreds of rows.
const SLICE_DURATION: Duration = Duration::from_millis(4);

/// How urgent a slice is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// Someone waits for the result.
    Normal,
    /// A backlog: it gets idle CPU time, but at least `leat.pipeline.cpu.share`.
    Background,
}

/// Why a slice has no result. Whatever its closure owned is dropped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Interrupted {
    #[error("{0}")]
    Cancelled(String),
    #[error("internal error ({0}): please report this bug")]
    Panicked(String),
    #[error("the broker is shutting down")]
    Stopping,
}

impl Interrupted {
    pub(crate) fn from_panic(payload: Box<dyn Any + Send>) -> Interrupted {
        let message = payload.downcast_ref::<String>().map(String::as_str).or(payload.downcast_ref::<&str>().copied());
        Interrupted::Panicked(message.unwrap_or("a panic").to_owned())
    }
}

/// The time that a closure may take.
#[derive(Debug, Clone, Copy)]
pub struct Slice(Instant);

impl Slice {
    pub fn start() -> Slice {
        Slice(Instant::now())
    }

    /// Whether the closure should return. Call it between any two steps.
    pub fn is_over(&self) -> bool {
        background::maybe_yield();
        self.0.elapsed() >= SLICE_DURATION
    }

    /// Whether the closure should return even if the rest of its step then needs a slice of its own.
    pub(crate) fn is_overdue(&self) -> bool {
        self.0.elapsed() >= SLICE_DURATION * 5 / 4
    }
}

impl Scheduler {
    /// Runs one slice when it is the account's turn, and charges its CPU time. The slice does not
    /// start once the account is cancelled, or this future is dropped.
    pub async fn run<R: Send + 'static>(
        self: &Arc<Self>,
        account: &Arc<Account>,
        priority: Priority,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, Interrupted> {
        self.spawn(account, priority, work).await.unwrap_or(Err(Interrupted::Stopping))
    }

    fn spawn<R: Send + 'static>(
        self: &Arc<Self>,
        account: &Arc<Account>,
        priority: Priority,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> oneshot::Receiver<Result<R, Interrupted>> {
        let (reply, result) = oneshot::channel();
        let guarded = account.clone();
        let work = move || guarded.run_guarded(work).map_err(|Cancellation(reason)| Interrupted::Cancelled(reason));
        let slice = move |account: &Account| match account.check() {
            Ok(()) if reply.is_closed() => {}
            Ok(()) => drop(reply.send(catch_unwind(AssertUnwindSafe(work)).map_err(Interrupted::from_panic).flatten())),
            Err(Cancellation(reason)) => drop(reply.send(Err(Interrupted::Cancelled(reason)))),
        };
        self.submit(account.clone(), priority, Box::new(slice));
        result
    }
}

/// Runs the slices of one account.
#[derive(Debug, Clone)]
pub(crate) struct Worker {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) account: Arc<Account>,
}

impl Worker {
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        priority: Priority,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> std::io::Result<R> {
        self.scheduler.run(&self.account, priority, work).await.map_err(std::io::Error::other)
    }
}
