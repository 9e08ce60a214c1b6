//! A task's reads of entries that are only in the object store. A slow store holds no thread that
//! tasks share, and a failing one stops a stage only for as long as it fails.

use std::sync::Arc;
use std::time::Duration;

use leat_node::partition::Partition;
use leat_node::remote_read;
use leat_storage::{Download, LogReader, Pinned};

use super::{ActiveTask, Pace, Task, TaskExit};
use crate::{Error, log};

/// The pause after a failure of the store, and the longest wait for a download before the task
/// checks whether it still has its role.
pub(super) const STORE_BACKOFF: Duration = Duration::from_millis(500);

/// A read needs a footer and a block or two.
const PINS_MAX: usize = 8;

/// The progress of one read of entries, over its attempts.
#[derive(Default)]
pub(super) struct StoreWait {
    pins: Vec<Pinned>,
    /// Keeps a download's place in the cache's queue between attempts.
    unfinished: Option<Download>,
    /// The status to report, if the last download failed.
    pub(super) failure: Option<String>,
}

impl StoreWait {
    /// Waits until the read that returned `error` is worth repeating.
    pub(super) async fn wait(&mut self, partition: &Partition, error: Error) {
        let error = match error {
            Error::Storage(leat_storage::Error::NotCached(download)) => {
                self.unfinished = Some(download.clone());
                match tokio::time::timeout(STORE_BACKOFF, download).await {
                    Ok(Ok(pinned)) => {
                        self.pins.insert(0, pinned);
                        return self.pins.truncate(PINS_MAX);
                    }
                    Ok(Err(error)) => error.into(),
                    Err(_) => return,
                }
            }
            error => error,
        };
        *self = StoreWait { failure: Some(report_failure(partition, &error)), ..StoreWait::default() };
        tokio::time::sleep(STORE_BACKOFF).await;
    }

    /// Called once the read has succeeded. Returns whether it had failed before.
    pub(super) fn finish(&mut self) -> bool {
        std::mem::take(self).failure.is_some()
    }
}

/// Logs a failure, and returns the stage's status.
fn report_failure(partition: &Partition, error: &Error) -> String {
    remote_read::log_failure(partition, error);
    format!("its input cannot be read ({error}): it resumes when that is fixed")
}

impl Task {
    /// Runs a lookup or a scan of the log at `pace`, or on its own thread if it needs a download.
    pub(super) async fn read_log<R: Send + 'static>(
        &self,
        pace: Pace,
        read: impl Fn() -> Result<R, Error> + Send + Sync + 'static,
    ) -> Result<R, TaskExit> {
        let read = Arc::new(read);
        let first_read = read.clone();
        let attempt = self.run_at_pace(pace, move || first_read()).await.map_err(TaskExit::stopped)?;
        log::finish_remotely(attempt, move || read()).await.map_err(|error| match error.is_remote() {
            true => TaskExit::StoreUnavailable(report_failure(&self.partition, &error)),
            false => TaskExit::stopped(error),
        })
    }

    pub(super) async fn offset_of_entry(&self, reader: &LogReader, index: u64) -> Result<i64, TaskExit> {
        let reader = reader.clone();
        self.read_log(Pace::CaughtUp, move || log::offset_of_entry(&reader, index)).await
    }
}

impl ActiveTask<'_> {
    /// Waits for the next entries to be downloaded. Earlier results are delivered meanwhile.
    pub(super) async fn wait_for_store(&mut self, error: Error) {
        let had_failed = self.store_wait.failure.is_some();
        self.store_wait.wait(&self.task.partition, error).await;
        if had_failed != self.store_wait.failure.is_some() || self.reported_at.elapsed() >= STORE_BACKOFF {
            self.channels.values().for_each(|channel| channel.set_linger(false));
            self.report_status();
            self.confirm_delivery();
        }
    }
}
