//! The offsets to commit next, and the callers waiting for them. No I/O.
//!
//! A partition that fails with a retryable error is retried separately, so it blocks neither other
//! partitions nor later commits.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::committed::ResultsByPartition;
use crate::consumer::processed::{BoundOffset, BoundOffsets};
use crate::{Error, TopicPartition};

/// Offsets, each with the sequence number of its commit.
pub(super) type SequencedOffsets = HashMap<TopicPartition, (u64, BoundOffset)>;

#[derive(Debug, Default)]
pub(super) struct CommitQueue {
    /// The newest offset of each partition, to be sent with the next request.
    ready_offsets: SequencedOffsets,
    /// Offsets that failed with a retryable error, to be resent at `retry_at`.
    retry_offsets: SequencedOffsets,
    retry_at: Option<Instant>,
    /// Whether the whole request failed with a retryable error. If so, nothing is sent before
    /// `retry_at`.
    is_blocked: bool,
    consecutive_failures: u32,
    waiters: Vec<Waiter>,
    /// The sequence number of the last commit.
    last_sequence: u64,
    is_closed: bool,
}

/// A caller waiting for its commit.
#[derive(Debug)]
struct Waiter {
    sequence: u64,
    enqueued_at: Instant,
    /// The commit's partitions that have no final result yet.
    remaining_partitions: HashSet<TopicPartition>,
    /// The result that the caller gets once `remaining_partitions` is empty: the first
    /// non-retryable error, if any.
    result: Result<(), Error>,
    /// The last retryable error.
    last_retryable_error: Option<Error>,
    result_sender: oneshot::Sender<Result<(), Error>>,
}

impl CommitQueue {
    pub(super) fn commit(
        &mut self,
        offsets: BoundOffsets,
        now: Instant,
        result_sender: oneshot::Sender<Result<(), Error>>,
    ) {
        if offsets.is_empty() {
            _ = result_sender.send(Ok(()));
            return;
        }
        if self.is_closed {
            return;
        }
        self.last_sequence += 1;
        let (sequence, remaining_partitions) = (self.last_sequence, offsets.keys().cloned().collect());
        self.waiters.push(Waiter {
            sequence,
            enqueued_at: now,
            remaining_partitions,
            result: Ok(()),
            last_retryable_error: None,
            result_sender,
        });
        self.retry_offsets.retain(|partition, _| !offsets.contains_key(partition));
        self.ready_offsets.extend(offsets.into_iter().map(|(partition, offset)| (partition, (sequence, offset))));
    }

    /// Returns the sequence numbers of the unfinished commits of these partitions, oldest first.
    pub(super) fn pending(&self, partitions: &[TopicPartition]) -> impl Iterator<Item = u64> {
        let waiters = self.waiters.iter();
        waiters
            .filter(|it| partitions.iter().any(|partition| it.remaining_partitions.contains(partition)))
            .map(|it| it.sequence)
    }

    /// Stops accepting commits and fails all waiters.
    pub(super) fn close(&mut self) {
        *self = Self { is_closed: true, ..Self::default() };
    }

    /// Takes the offsets to send now, if there are any.
    pub(super) fn take(&mut self, now: Instant) -> Option<SequencedOffsets> {
        if self.retry_at.is_some_and(|at| at <= now) {
            (self.retry_at, self.is_blocked) = (None, false);
            for (partition, offset) in std::mem::take(&mut self.retry_offsets) {
                self.ready_offsets.entry(partition).or_insert(offset);
            }
        }
        (!self.is_blocked && !self.ready_offsets.is_empty()).then(|| std::mem::take(&mut self.ready_offsets))
    }

    /// Returns the next retry or expiry time. `timeout` is how long a caller waits.
    pub(super) fn next_deadline(&self, timeout: Duration) -> Option<Instant> {
        let expiry = self.waiters.iter().map(|waiter| waiter.enqueued_at + timeout).min();
        [self.retry_at, expiry].into_iter().flatten().min()
    }

    /// Handles the response to a request. `retry_at` maps a failure count to the time of the next
    /// attempt.
    pub(super) fn on_response(
        &mut self,
        sent: SequencedOffsets,
        result: Result<ResultsByPartition<()>, Error>,
        retry_at: impl FnOnce(u32) -> Instant,
    ) {
        self.is_blocked = result.as_ref().is_err_and(Error::is_retryable);
        for (partition, (sequence, offset)) in sent {
            let outcome = match &result {
                Ok(results) => results.get(&partition).cloned().unwrap_or(Ok(())),
                Err(error) => Err(error.clone()),
            };
            let retryable = outcome.as_ref().is_err_and(Error::is_retryable);
            let waiter = self.waiters.iter_mut().filter(|waiter| waiter.sequence <= sequence);
            for waiter in waiter.filter(|waiter| waiter.remaining_partitions.contains(&partition)) {
                match &outcome {
                    Err(error) if retryable => waiter.last_retryable_error = Some(error.clone()),
                    outcome => {
                        waiter.remaining_partitions.remove(&partition);
                        waiter.result = std::mem::replace(&mut waiter.result, Ok(())).and(outcome.clone());
                    }
                }
            }
            if retryable && !self.ready_offsets.contains_key(&partition) {
                self.retry_offsets.insert(partition, (sequence, offset));
            }
        }
        for finished in self.waiters.extract_if(.., |waiter| waiter.remaining_partitions.is_empty()) {
            // The caller may be gone.
            _ = finished.result_sender.send(finished.result);
        }
        self.consecutive_failures =
            if self.retry_offsets.is_empty() && !self.is_blocked { 0 } else { self.consecutive_failures + 1 };
        self.retry_at = (self.consecutive_failures > 0).then(|| retry_at(self.consecutive_failures));
    }

    /// Fails the commits that have waited longer than `timeout`, and drops the offsets that no
    /// caller waits for any more.
    pub(super) fn expire(&mut self, now: Instant, timeout: Duration) {
        let mut any_expired = false;
        for timed_out in self.waiters.extract_if(.., |waiting| waiting.enqueued_at + timeout <= now) {
            any_expired = true;
            let error = Error::timeout("a commit", timeout, timed_out.last_retryable_error);
            _ = timed_out.result_sender.send(timed_out.result.and(Err(error)));
        }
        if any_expired {
            let waiting = &self.waiters;
            let is_awaited = |partition: &TopicPartition| {
                waiting.iter().any(|waiter| waiter.remaining_partitions.contains(partition))
            };
            self.ready_offsets.retain(|partition, _| is_awaited(partition));
            self.retry_offsets.retain(|partition, _| is_awaited(partition));
        }
    }
}

#[cfg(test)]
mod tests {
    use leat_protocol::ErrorCode;

    use super::*;

    const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

    /// The queue, and a clock that only the tests move.
    struct Harness {
        queue: CommitQueue,
        now: Instant,
    }

    impl Harness {
        fn new() -> Self {
            Self { queue: CommitQueue::default(), now: Instant::now() }
        }

        fn commit(&mut self, offsets: &[(i32, i64)]) -> oneshot::Receiver<Result<(), Error>> {
            let (outcome, receiver) = oneshot::channel();
            let offsets =
                offsets.iter().map(|(partition, offset)| (part(*partition), BoundOffset::unbound((*offset).into())));
            self.queue.commit(offsets.collect(), self.now, outcome);
            receiver
        }

        /// Takes the offsets to send now, and also returns them sorted by partition.
        fn sent(&mut self) -> (SequencedOffsets, Vec<(i32, i64)>) {
            let sent = self.queue.take(self.now).unwrap_or_default();
            let mut offsets: Vec<_> =
                sent.iter().map(|(partition, (_, offset))| (partition.partition, offset.committed.offset)).collect();
            offsets.sort_unstable();
            (sent, offsets)
        }

        /// Responds with an error for some partitions.
        fn respond(&mut self, sent: SequencedOffsets, rejected: &[(i32, ErrorCode)]) {
            let code = |partition: &TopicPartition| rejected.iter().find(|(index, _)| *index == partition.partition);
            let result = |partition: &TopicPartition| match code(partition) {
                Some((_, code)) => Err(Error::broker(*code, None, "test")),
                None => Ok(()),
            };
            let results = sent.keys().map(|partition| (partition.clone(), result(partition))).collect();
            let next = self.now + Duration::from_millis(100);
            self.queue.on_response(sent, Ok(results), |_| next);
        }

        fn wait(&mut self, millis: u64) {
            self.now += Duration::from_millis(millis);
            self.queue.expire(self.now, COMMIT_TIMEOUT);
        }
    }

    fn part(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    #[test]
    fn a_failing_partition_does_not_block_others() {
        for code in [
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ErrorCode::REQUEST_TIMED_OUT,
            ErrorCode::NOT_ENOUGH_REPLICAS,
            ErrorCode::UNSTABLE_OFFSET_COMMIT,
            ErrorCode::KAFKA_STORAGE_ERROR,
        ] {
            let mut harness = Harness::new();
            let (mut both, mut good) = (harness.commit(&[(0, 5), (1, 5)]), harness.commit(&[(1, 6)]));
            let (sent, offsets) = harness.sent();
            assert_eq!(offsets, [(0, 5), (1, 6)]);
            harness.respond(sent, &[(0, code)]);
            assert_eq!(good.try_recv(), Ok(Ok(())), "{code:?}");
            assert!(both.try_recv().is_err(), "partition 0 is still pending");
            let mut next = harness.commit(&[(1, 7)]);
            let (sent, offsets) = harness.sent();
            assert_eq!(offsets, [(1, 7)], "the partition that is backing off is omitted");
            harness.respond(sent, &[]);
            assert_eq!(next.try_recv(), Ok(Ok(())));
            harness.wait(100);
            let (sent, offsets) = harness.sent();
            assert_eq!(offsets, [(0, 5)]);
            harness.respond(sent, &[]);
            assert_eq!(both.try_recv(), Ok(Ok(())));
            assert_eq!(harness.queue.next_deadline(COMMIT_TIMEOUT), None);
        }
    }

    #[test]
    fn a_later_commit_supersedes_a_failed_one() {
        let mut harness = Harness::new();
        let mut old = harness.commit(&[(0, 5)]);
        let (sent, _) = harness.sent();
        let mut new = harness.commit(&[(0, 9)]);
        harness.respond(sent, &[(0, ErrorCode::REQUEST_TIMED_OUT)]);
        let (sent, offsets) = harness.sent();
        assert_eq!(offsets, [(0, 9)]);
        harness.respond(sent, &[]);
        assert_eq!((old.try_recv(), new.try_recv()), (Ok(Ok(())), Ok(Ok(()))));
        harness.wait(1000);
        assert!(harness.sent().1.is_empty());
    }

    #[test]
    fn a_commit_during_the_backoff_of_an_earlier_one_is_not_overwritten() {
        let mut harness = Harness::new();
        let mut old = harness.commit(&[(0, 5)]);
        let (sent, _) = harness.sent();
        harness.respond(sent, &[(0, ErrorCode::STALE_MEMBER_EPOCH)]);
        drop(harness.commit(&[(0, 9)]));
        let (sent, _) = harness.sent();
        harness.respond(sent, &[]);
        assert_eq!(old.try_recv(), Ok(Ok(())));
        harness.wait(1000);
        assert_eq!(harness.sent().1, []);
    }

    #[test]
    fn a_timed_out_commit_gets_the_last_error_and_is_not_retried() {
        let mut harness = Harness::new();
        let mut late = harness.commit(&[(0, 5)]);
        for _ in 0..3 {
            let (sent, offsets) = harness.sent();
            assert_eq!(offsets, [(0, 5)]);
            harness.respond(sent, &[(0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)]);
            harness.wait(20_000);
        }
        let error = late.try_recv().unwrap().unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        assert!(harness.sent().1.is_empty());
    }

    #[test]
    fn a_lost_request_is_retried_and_a_rejected_one_is_not() {
        let mut harness = Harness::new();
        let (mut first, now) = (harness.commit(&[(0, 5)]), harness.now);
        let (sent, _) = harness.sent();
        let lost = Error::Connection { address: "b:1".into(), reason: "gone".into() };
        harness.queue.on_response(sent, Err(lost), |_| now + Duration::from_millis(100));
        let mut second = harness.commit(&[(1, 1)]);
        assert!(harness.sent().1.is_empty(), "a coordinator failure blocks all partitions");
        harness.wait(100);
        let (sent, offsets) = harness.sent();
        assert_eq!(offsets, [(0, 5), (1, 1)]);
        let rejected = Error::broker(ErrorCode::ILLEGAL_GENERATION, None, "test");
        harness.queue.on_response(sent, Err(rejected.clone()), |_| now);
        assert_eq!((first.try_recv(), second.try_recv()), (Ok(Err(rejected.clone())), Ok(Err(rejected))));
        assert!(harness.sent().1.is_empty());
    }
}
