//! The delivery future of a record. All records of a batch share one outcome, so a send needs no
//! allocation for it.

use std::future::Future;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use leat_protocol::Str;
use parking_lot::Mutex;

use super::RecordMetadata;
use super::failures::Failures;
use super::queue::AppendedRecord;
use crate::Error;

/// The outcome of a batch.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The first record's offset (-1 if unknown) and the log append time (-1 if the records keep
    /// their own timestamps).
    Written {
        base_offset: i64,
        log_append_time: i64,
    },
    Failed(Error),
    /// The broker rejected specific records, identified by index. The other records failed along
    /// with them.
    Rejected {
        record_errors: Vec<(u32, Error)>,
        other_records_error: Error,
    },
    /// The batch was split. Holds each part's first record index and its completion, in ascending
    /// order.
    Split(Vec<(u32, Arc<Completion>)>),
}

/// Holds a batch's outcome, which is set once.
#[derive(Debug)]
pub(super) struct Completion {
    topic: Str,
    partition: i32,
    failures: Arc<Failures>,
    outcome: OnceLock<Outcome>,
    wakers: Mutex<Vec<Waker>>,
}

impl Completion {
    pub(super) fn new(topic: Str, partition: i32, failures: Arc<Failures>) -> Arc<Self> {
        Arc::new(Self { topic, partition, failures, outcome: OnceLock::new(), wakers: Mutex::default() })
    }

    /// The completion of a part of this batch.
    pub(super) fn new_part(&self) -> Arc<Self> {
        Self::new(self.topic.clone(), self.partition, self.failures.clone())
    }

    pub(super) fn is_set(&self) -> bool {
        self.outcome.get().is_some()
    }

    /// Sets the outcome and wakes the waiters. Only the first outcome counts.
    pub(super) fn set(&self, outcome: Outcome) {
        self.set_without_waking(outcome).into_iter().for_each(Waker::wake);
    }

    /// Like [`set`](Self::set), but returns the wakers, so that the caller can wake them outside
    /// its locks.
    pub(super) fn set_without_waking(&self, outcome: Outcome) -> Vec<Waker> {
        // Before the outcome is set, so that a flush that sees it also sees the failure.
        match &outcome {
            _ if self.is_set() => {}
            Outcome::Failed(error) => self.failures.record(&self.topic, error),
            Outcome::Rejected { record_errors, other_records_error } => {
                self.failures
                    .record(&self.topic, record_errors.first().map_or(other_records_error, |(_, error)| error));
            }
            Outcome::Written { .. } | Outcome::Split(_) => {}
        }
        if self.outcome.set(outcome).is_err() {
            return Vec::new();
        }
        std::mem::take(&mut *self.wakers.lock())
    }

    fn poll(&self, cx: &mut Context<'_>, waker_slot: &mut WakerSlot) -> Poll<&Outcome> {
        if let Some(outcome) = self.outcome.get() {
            return Poll::Ready(outcome);
        }
        let mut wakers = self.wakers.lock();
        // Check again: if the outcome was set before the lock was taken, this task would never be
        // woken.
        if let Some(outcome) = self.outcome.get() {
            return Poll::Ready(outcome);
        }
        match waker_slot.and_then(|waker_slot| wakers.get_mut(waker_slot.get() as usize - 1)) {
            Some(waker) => waker.clone_from(cx.waker()),
            None => {
                wakers.push(cx.waker().clone());
                *waker_slot = u32::try_from(wakers.len()).ok().and_then(NonZeroU32::new);
            }
        }
        Poll::Pending
    }

    /// Waits until the batch, or every part that it was split into, has an outcome.
    pub(super) async fn wait_completed(self: Arc<Self>) {
        let mut pending = vec![self];
        while let Some(completion) = pending.pop() {
            let mut waker_slot = None;
            let parts = std::future::poll_fn(|cx| {
                completion.poll(cx, &mut waker_slot).map(|outcome| match outcome {
                    Outcome::Split(parts) => parts.iter().map(|(_, part)| part.clone()).collect(),
                    _ => Vec::new(),
                })
            });
            pending.extend(parts.await);
        }
    }
}

/// A future that resolves when the record is delivered or has failed permanently. Dropping it does
/// not cancel the record.
#[derive(Debug)]
#[must_use = "await it, or drop it and call `Producer::try_flush`"]
pub struct Delivery {
    completion: Arc<Completion>,
    index: u32,
    timestamp: i64,
    waker_slot: WakerSlot,
}

/// The 1-based index of a future's waker in the waker list.
type WakerSlot = Option<NonZeroU32>;

impl Delivery {
    #[inline]
    pub(super) fn new(record: AppendedRecord, timestamp: i64) -> Self {
        Self { completion: record.completion, index: record.index, timestamp, waker_slot: None }
    }

    /// Returns another future for the same record.
    pub(super) fn duplicate(&self) -> Self {
        Self { completion: self.completion.clone(), index: self.index, timestamp: self.timestamp, waker_slot: None }
    }

    fn poll_outcome(&mut self, cx: &mut Context<'_>) -> Poll<Result<RecordMetadata, Error>> {
        loop {
            let outcome = std::task::ready!(self.completion.poll(cx, &mut self.waker_slot));
            let part = match outcome {
                Outcome::Split(parts) => parts.iter().rev().find(|(first_index, _)| *first_index <= self.index),
                _ => None,
            };
            let Some((first_index, part)) = part else { return Poll::Ready(self.result(outcome)) };
            (self.index, self.waker_slot) = (self.index - first_index, None);
            self.completion = part.clone();
        }
    }

    /// The record's partition.
    #[inline]
    pub fn partition(&self) -> i32 {
        self.completion.partition
    }

    #[inline]
    fn written(&self, base_offset: i64, log_append_time: i64) -> RecordMetadata {
        RecordMetadata {
            topic: self.completion.topic.clone(),
            partition: self.completion.partition,
            offset: if base_offset < 0 { -1 } else { base_offset + i64::from(self.index) },
            timestamp: if log_append_time < 0 { self.timestamp } else { log_append_time },
        }
    }

    fn result(&self, outcome: &Outcome) -> Result<RecordMetadata, Error> {
        match outcome {
            Outcome::Written { base_offset, log_append_time } => Ok(self.written(*base_offset, *log_append_time)),
            Outcome::Failed(error) => Err(error.clone()),
            Outcome::Rejected { record_errors, other_records_error } => {
                let record_error = record_errors.iter().find(|(index, _)| *index == self.index);
                Err(record_error.map_or(other_records_error, |(_, error)| error).clone())
            }
            Outcome::Split(_) => Err(Error::Closed),
        }
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, Error>;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        // Fast path: the deliveries of a batch complete together, so nearly all are already written
        // when polled.
        if let Some(Outcome::Written { base_offset, log_append_time }) = this.completion.outcome.get() {
            return Poll::Ready(Ok(this.written(*base_offset, *log_append_time)));
        }
        this.poll_outcome(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(base_offset: i64) -> Outcome {
        Outcome::Written { base_offset, log_append_time: -1 }
    }

    fn delivery(completion: &Arc<Completion>, index: u32, timestamp: i64) -> Delivery {
        Delivery::new(AppendedRecord { completion: completion.clone(), index }, timestamp)
    }

    #[tokio::test]
    async fn each_record_gets_its_own_offset_from_the_shared_outcome() {
        let completion = Completion::new("t".into(), 2, Arc::default());
        let late = delivery(&completion, 7, 99);
        let waiting = tokio::spawn(delivery(&completion, 3, 50));
        tokio::task::yield_now().await;
        completion.set(written(100));
        completion.set(Outcome::Failed(Error::Closed));
        assert_eq!(waiting.await.unwrap().unwrap().offset, 103);
        let metadata = late.await.unwrap();
        assert_eq!((metadata.offset, metadata.partition, metadata.timestamp), (107, 2, 99));
    }

    #[tokio::test]
    async fn a_split_batch_is_followed_to_its_parts() {
        let whole = Completion::new("t".into(), 0, Arc::default());
        let parts = [Completion::new("t".into(), 0, Arc::default()), Completion::new("t".into(), 0, Arc::default())];
        let delivery = delivery(&whole, 5, 0);
        let flush = tokio::spawn(whole.clone().wait_completed());
        whole.set(Outcome::Split(vec![(0, parts[0].clone()), (4, parts[1].clone())]));
        parts[1].set(written(40));
        assert_eq!(delivery.await.unwrap().offset, 41);
        assert!(!flush.is_finished());
        parts[0].set(written(36));
        flush.await.unwrap();
    }
}
