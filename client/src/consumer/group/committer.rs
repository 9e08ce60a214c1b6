//! Sends commits one request at a time, so that they are never reordered. Commits that arrive in
//! the meantime are coalesced. Each attempt checks that its partitions are still owned, because a
//! coordinator checks only the generation.

mod queue;

use std::pin::Pin;
use std::task::{Context, Poll};

use leat_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::Group;
use crate::cluster::ConnectionKind;
use crate::committed::{self, ResultsByPartition};
use crate::consumer::Inner;
use crate::consumer::processed::{BoundOffset, BoundOffsets, topic_ids};
use crate::log_limit::warn_limited;
use crate::{Error, TopicPartition};
use queue::{CommitQueue, SequencedOffsets};

/// A coordinator that moves, or a new member epoch, causes this many retries without a warning.
const QUIET_RETRIES: u64 = 2;

/// A commit in progress: a future that resolves to its result. The commit continues if this is
/// dropped.
#[derive(Debug)]
#[must_use = "await it to get the result"]
pub struct Commit(oneshot::Receiver<Result<(), Error>>);

impl Commit {
    pub(super) fn failed(error: Error) -> Self {
        let (sender, receiver) = oneshot::channel();
        _ = sender.send(Err(error));
        Self(receiver)
    }
}

impl Future for Commit {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|outcome| outcome.unwrap_or(Err(Error::Closed)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Committer {
    queue: Mutex<CommitQueue>,
    commit_queued: Notify,
    commit_finished: Notify,
}

impl Committer {
    pub(super) fn commit(&self, offsets: BoundOffsets) -> Commit {
        let (result_sender, receiver) = oneshot::channel();
        self.queue.lock().commit(offsets, Instant::now(), result_sender);
        self.commit_queued.notify_one();
        Commit(receiver)
    }

    /// Waits for the commits of these partitions that are pending now.
    pub(super) async fn flush(&self, partitions: &[TopicPartition]) {
        let Some(last) = self.queue.lock().pending(partitions).last() else { return };
        loop {
            let commit_finished = self.commit_finished.notified();
            if self.queue.lock().pending(partitions).all(|sequence| sequence > last) {
                return;
            }
            commit_finished.await;
        }
    }

    /// Fails all pending commits with [`Error::Closed`].
    pub(super) fn close(&self) {
        self.queue.lock().close();
        self.commit_finished.notify_waiters();
    }
}

/// The committer task: sends queued commits until the future is dropped.
pub(super) async fn run(inner: &Inner, group: &Group) {
    let committer = &group.committer;
    let timeout = group.coordinator.cluster().config().default_api_timeout;
    let mut failures = 0;
    loop {
        let (offsets, next_deadline) = {
            let mut queue = committer.queue.lock();
            let now = Instant::now();
            queue.expire(now, timeout);
            (queue.take(now), queue.next_deadline(timeout))
        };
        committer.commit_finished.notify_waiters();
        if let Some(offsets) = offsets {
            let result = send(inner, group, &offsets).await;
            let error = errors(&result).next();
            failures = if error.is_some() { failures + 1 } else { 0 };
            if let Some(error) = error.filter(|error| !error.is_retryable() || failures > QUIET_RETRIES) {
                let (group, retrying) = (&inner.config.group_id, error.is_retryable());
                warn_limited!(inner.cluster.log_limit(), retrying, %error, group, retrying, "an offset commit failed");
            }
            let retry_at = |failures| Instant::now() + group.coordinator.cluster().retry_backoff().after(failures);
            committer.queue.lock().on_response(offsets, result, retry_at);
            continue;
        }
        let deadline_reached = async {
            match next_deadline {
                Some(next_deadline) => tokio::time::sleep_until(next_deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = committer.commit_queued.notified() => {}
            () = deadline_reached => {}
        }
    }
}

/// Sends one commit request. A top-level error means that no partition is known to be committed.
async fn send(inner: &Inner, group: &Group, offsets: &SequencedOffsets) -> Result<ResultsByPartition<()>, Error> {
    // Before the check of ownership: a later generation could be one without these partitions.
    let identity = &group.identity(inner)?;
    let (mut results, mut valid) = (ResultsByPartition::new(), Vec::new());
    for (partition, (_, offset)) in offsets {
        match local_result(inner, partition, offset) {
            Some(result) => _ = results.insert(partition.clone(), result),
            None => valid.push((partition, offset)),
        }
    }
    if valid.is_empty() {
        return Ok(results);
    }
    let (coordinator, timeout) = (&group.coordinator, inner.config.common.request_timeout);
    let topic_ids = &topic_ids(valid.iter().copied());
    let valid = Vec::from_iter(valid.into_iter().map(|(partition, offset)| (partition, &offset.committed)));
    let response = coordinator
        .attempt(ConnectionKind::General, |connection| async move {
            committed::commit(&connection, timeout, coordinator.group(), identity, valid, topic_ids).await
        })
        .await;
    for error in errors(&response) {
        coordinator.invalidate_on_error(Some(error));
        group.on_commit_rejected(identity, error);
    }
    // The coordinator returns per-partition errors even when it rejects the whole request.
    if let Some(error) = errors(&response).find(|error| is_coordinator_error(error)) {
        return Err(error.clone());
    }
    for (partition, mut result) in response? {
        let code = result.as_ref().err().and_then(Error::code);
        if matches!(code, Some(ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
            && topic_ids.contains_key(&partition.topic)
        {
            inner.cluster.request_refresh();
            if matches!(inner.cluster.metadata().topic(&partition.topic), Some(Err(Error::UnknownTopic(_)))) {
                // The records are gone, and retries would hold up a rebalance or a close.
                result = Ok(());
            }
        }
        results.insert(partition, result);
    }
    Ok(results)
}

/// The result for an offset that must not be sent: its assignment has ended, or its topic was
/// replaced, which leaves nothing to commit.
fn local_result(inner: &Inner, partition: &TopicPartition, offset: &BoundOffset) -> Option<Result<(), Error>> {
    let state = inner.state.lock();
    let current = state.partitions.get(partition);
    if offset.assignment_id.is_some_and(|id| current.is_none_or(|current| current.assignment_id != id)) {
        return Some(Err(not_owned(partition)));
    }
    (!current?.belongs_to(offset.topic_id)).then_some(Ok(()))
}

/// Has the code of a coordinator's rejection, so that applications handle both alike.
pub(super) fn not_owned(partition: &TopicPartition) -> Error {
    let message = "this member no longer owns the partition, and its records are delivered again";
    Error::broker(ErrorCode::ILLEGAL_GENERATION, Some(message), format!("commit of {partition}"))
}

fn errors(result: &Result<ResultsByPartition<()>, Error>) -> impl Iterator<Item = &Error> {
    let of_partitions = result.iter().flat_map(|results| results.values()).filter_map(|result| result.as_ref().err());
    of_partitions.chain(result.as_ref().err())
}

fn is_coordinator_error(error: &Error) -> bool {
    let codes =
        [ErrorCode::NOT_COORDINATOR, ErrorCode::COORDINATOR_NOT_AVAILABLE, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS];
    error.code().is_some_and(|code| codes.contains(&code))
}
