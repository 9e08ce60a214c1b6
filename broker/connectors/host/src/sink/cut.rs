//! Makes a table sink read the results of a pipeline up to one of its boundaries at a time.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;
use std::time::Duration;

use leat_client::{ConsumerRecord, Start};
use leat_connector_api::{Reporter, Result};
use leat_protocol::Uuid;
use leat_sql_runtime::boundary::{self, Ends, NoBoundary};
use tokio::task::JoinSet;

use super::progress::Progress;
use super::reinsertions::Reinsertions;
use crate::clients::unavailable;
use crate::task::Task;

/// Boundaries are this far apart, since each stops the pipeline for a moment.
const INTERVAL: Duration = Duration::from_millis(50);

/// After this long without one, the status shows the wait.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Cuts<'a> {
    task: &'a Task,
    progress: &'a Progress<'a>,
    table: Uuid,
    /// At most one. It runs by itself, since it would hold the pipeline's gate while the driver does not poll it.
    request: JoinSet<Option<Ends>>,
    next_request_at: tokio::time::Instant,
    /// The status shows the wait for a request. Any other reason there is the driver's.
    is_reported: Rc<Cell<bool>>,
    /// The boundary that is being read up to.
    ends: Option<Ends>,
    /// The partitions that are paused beyond it, with the offsets at which they continue.
    overruns: BTreeMap<i32, i64>,
    reinsertions: Reinsertions,
}

impl<'a> Cuts<'a> {
    pub(super) fn new(task: &'a Task, progress: &'a Progress<'a>, table: Uuid) -> Cuts<'a> {
        let next_request_at = tokio::time::Instant::now();
        Cuts {
            task,
            progress,
            table,
            request: JoinSet::new(),
            next_request_at,
            is_reported: Rc::default(),
            ends: None,
            overruns: BTreeMap::new(),
            reinsertions: Reinsertions::default(),
        }
    }

    pub(super) fn is_started(&self) -> bool {
        self.ends.is_some()
    }

    /// Gets a boundary after all records that were polled. Returns `None` if the topic has none. Cancellation safe.
    pub(super) async fn start(&mut self) -> Option<&Ends> {
        let (table, topic, at) = (self.table, self.progress.topic.id, self.next_request_at);
        let (pipelines, status) = (self.task.pipelines.clone(), self.task.status.clone());
        if self.request.is_empty() {
            let is_reported = self.is_reported.clone();
            self.request.spawn_local(async move {
                tokio::time::sleep_until(at).await;
                loop {
                    match boundary::find(&pipelines, topic, TIMEOUT).await {
                        Ok(ends) => return Some(ends),
                        Err(NoBoundary::Timeout(writer)) => {
                            is_reported.set(true);
                            status.blocked(table, Some(&format!("it waits for {} to complete a cut", writer.name)));
                        }
                        Err(_) => return None,
                    }
                }
            });
        }
        self.reinsertions = Reinsertions::default();
        let joined = self.request.join_next().await;
        self.ends = joined.and_then(|it| it.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())));
        if self.is_reported.take() {
            self.task.status.blocked(table, None);
        }
        if self.ends.is_some() {
            self.next_request_at = tokio::time::Instant::now() + INTERVAL;
        }
        self.ends.as_ref()
    }

    /// Removes the records beyond the boundary. They are read again after it.
    pub(super) fn truncate(&mut self, records: &mut Vec<ConsumerRecord>) {
        let Some(ends) = &self.ends else { return };
        let is_beyond = |it: &mut ConsumerRecord| ends.get(it.partition as usize).is_some_and(|end| it.offset >= *end);
        for record in records.extract_if(.., is_beyond) {
            self.overruns.entry(record.partition).or_insert_with(|| {
                self.progress.consumer.pause(&[self.progress.topic.partition(record.partition)]);
                record.offset
            });
        }
    }

    pub(super) fn overruns(&self) -> &BTreeMap<i32, i64> {
        &self.overruns
    }

    /// See [`Reinsertions::find`].
    pub(super) async fn undone_deletions(&mut self, records: &[ConsumerRecord]) -> Result<HashSet<(i32, i64)>> {
        let Some(ends) = &self.ends else { return Ok(HashSet::new()) };
        self.reinsertions.find((self.task, self.progress), records, ends).await
    }

    /// Lets the consumer continue after the boundary. Cancellation safe.
    pub(super) async fn finish(&mut self) -> Result<()> {
        let Progress { topic, consumer, .. } = self.progress;
        if !self.overruns.is_empty() {
            let starts =
                self.overruns.iter().map(|(&partition, &offset)| (topic.partition(partition), Start::Offset(offset)));
            consumer.resume(&consumer.paused());
            consumer.seek_many(&Vec::from_iter(starts)).await.map_err(unavailable)?;
        }
        (self.ends, self.overruns) = (None, BTreeMap::new());
        Ok(())
    }

    /// Before a seek.
    pub(super) fn clear(&mut self) {
        self.progress.consumer.resume(&self.progress.consumer.paused());
        (self.request, self.ends, self.overruns) = (JoinSet::new(), None, BTreeMap::new());
    }
}
