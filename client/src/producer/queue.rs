//! The batches of one partition: open, waiting and in flight. No I/O; the caller passes the time.
//!
//! Invariants: batches to retry precede new ones, in the order of their first attempt. All
//! in-flight batches are on one connection. A batch with a sequence is retried only when none with
//! a lower sequence is in flight, and no other batch is sent alongside it. A new epoch starts only
//! when nothing is in flight. A partition's order therefore survives any retry.

mod sequences;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::Str;
use leat_protocol::records::{BatchError, Builder, Compression, next_sequence};
use tokio::time::Instant;

use super::ProducerRecord;
use super::batch::{Batch, Body, Sequence};
use super::delivery::{Completion, Outcome};
use super::failures::Failures;
use super::identity::ProducerIdState;
use crate::Error;
use crate::topic_name::intern;
use sequences::{SequenceCheck, Sequences};

/// The gap between the `send_order` values of consecutive batches. It leaves space for the parts
/// that a batch may be split into.
const SEND_ORDER_STEP: u64 = 1 << 32;

/// The settings for batches.
#[derive(Debug, Clone)]
pub(super) struct BatchConfig {
    pub(super) batch_size: usize,
    pub(super) linger: Duration,
    pub(super) delivery_timeout: Duration,
    pub(super) compression: Compression,
    pub(super) compression_level: Option<i32>,
    pub(super) idempotent: bool,
    /// Whether only one batch may be in flight at a time, which preserves order even without
    /// sequence numbers.
    pub(super) guarantee_order: bool,
    /// Whether every batch is part of a transaction.
    pub(super) transactional: bool,
}

#[derive(Debug)]
struct InFlightBatch {
    send_order: u64,
    /// The connection that it was sent on.
    connection_id: u64,
    /// Whether it is a retry.
    is_retry: bool,
    deadline: Instant,
    record_count: u32,
    completion: Arc<Completion>,
}

#[derive(Debug)]
pub(super) struct Queue {
    topic: Str,
    partition: i32,
    failures: Arc<Failures>,
    /// Why the last attempt failed, if it did. It becomes the cause of a timeout.
    pub(super) last_error: Option<Error>,
    /// The uncompressed size that the next batch may reach, if that is more than `batch.size`.
    pub(super) grown_size: usize,
    waiting: VecDeque<Batch>,
    in_flight: VecDeque<InFlightBatch>,
    sequences: Option<Sequences>,
    last_send_order: u64,
    retry_at: Option<Instant>,
    /// When the last batch was started.
    last_batch_started_at: Instant,
    /// Whether this partition is on the sender's active list.
    pub(super) is_active: bool,
    /// The size of the last closed batch.
    pub(super) last_closed_size: usize,
    /// The estimated ratio of compressed to uncompressed size, from recent batches.
    compression_ratio: f64,
    /// The uncompressed size at which the open batch is full: `batch.size` divided by the
    /// compression ratio.
    batch_full_size: usize,
}

/// A record that was appended to a batch. It is two words, so that it is returned in registers:
/// returned through memory, its store would queue behind the record's bytes, and a load would stall
/// until those reach the cache.
pub(super) struct AppendedRecord {
    pub(super) completion: Arc<Completion>,
    /// The record's index in the batch.
    pub(super) index: u32,
}

/// Closed batches to compress outside the lock and pass to [`Queue::on_sealed`].
pub(super) type BatchesToCompress = Vec<(Arc<Completion>, Builder)>;

/// What the sender may do with a partition now.
pub(super) enum NextBatch {
    Batch(Batch),
    /// Nothing to send before this time.
    NotBefore(Instant),
    /// Nothing to send until a response, a record or metadata arrives.
    Blocked,
    /// A producer id has to be requested.
    NeedsProducerId,
    /// Nothing is waiting.
    Empty,
}

impl Queue {
    pub(super) fn new(topic: Str, partition: i32, failures: Arc<Failures>) -> Self {
        Self {
            topic: intern(&topic),
            partition,
            failures,
            last_error: None,
            grown_size: 0,
            waiting: VecDeque::new(),
            in_flight: VecDeque::new(),
            sequences: None,
            last_send_order: 0,
            retry_at: None,
            last_batch_started_at: Instant::now(),
            is_active: false,
            last_closed_size: 0,
            compression_ratio: 1.0,
            batch_full_size: 0,
        }
    }

    /// The number of waiting batches.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether nothing waits and nothing is in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty()
    }

    pub(super) fn is_idle_since(&self, cutoff: Instant) -> bool {
        self.is_idle() && self.last_batch_started_at < cutoff
    }

    /// The number of records without an outcome.
    pub(super) fn undelivered_count(&self) -> u64 {
        let in_flight = self.in_flight.iter().filter(|in_flight_batch| !in_flight_batch.completion.is_set());
        let waiting = self.waiting.iter().map(|batch| batch.record_count);
        waiting.chain(in_flight.map(|in_flight_batch| in_flight_batch.record_count)).map(u64::from).sum()
    }

    /// The size of the next batch to send, in bytes.
    pub(super) fn front_size(&self) -> usize {
        self.waiting.front().map_or(0, Batch::size)
    }

    /// Appends a record of at most `size` bytes to the open batch. Returns `None` if there is none
    /// or the record does not fit.
    #[inline]
    pub(super) fn append_to_open_batch(
        &mut self,
        record: &ProducerRecord,
        size: usize,
        timestamp: i64,
    ) -> Option<AppendedRecord> {
        let Some(Batch { body: Body::Open(builder), closed: false, .. }) = self.waiting.back() else { return None };
        (builder.estimated_size() + size <= self.batch_full_size).then(|| self.push(record, size, timestamp))
    }

    /// Starts a new batch with a record.
    pub(super) fn start_batch(
        &mut self,
        record: &ProducerRecord,
        size: usize,
        timestamp: i64,
        batch_config: &BatchConfig,
        to_compress: &mut BatchesToCompress,
    ) -> AppendedRecord {
        self.close(batch_config, to_compress);
        // Preallocate twice the size of the last batch, because a batch that outgrows its capacity
        // is copied.
        let capacity =
            (2 * self.last_closed_size).max(size).min(batch_config.batch_size.max(self.grown_size).max(size));
        let mut builder = Builder::with_capacity(batch_config.compression, batch_config.compression_level, capacity);
        if batch_config.transactional {
            builder.set_transactional();
        }
        let completion = Completion::new(self.topic.clone(), self.partition, self.failures.clone());
        self.last_batch_started_at = Instant::now();
        self.waiting.push_back(Batch {
            is_grown: self.grown_size > batch_config.batch_size,
            ..Batch::new(builder, completion, self.last_batch_started_at)
        });
        let appended_record = self.push(record, size, timestamp);
        self.batch_full_size = self.grown_size.max((batch_config.batch_size as f64 / self.compression_ratio) as usize);
        if self.last_batch_size() >= self.batch_full_size {
            self.close(batch_config, to_compress);
        }
        appended_record
    }

    /// The size of the last waiting batch, in bytes.
    #[inline]
    pub(super) fn last_batch_size(&self) -> usize {
        self.waiting.back().map_or(0, Batch::size)
    }

    #[inline]
    fn push(&mut self, record: &ProducerRecord, size: usize, timestamp: i64) -> AppendedRecord {
        let Some(Batch { body: Body::Open(builder), completion, record_count, reserved_bytes, .. }) =
            self.waiting.back_mut()
        else {
            unreachable!("the callers found an open batch, or pushed one");
        };
        // Clone before copying the record: an atomic operation stalls until all earlier stores have
        // reached the cache.
        let completion = completion.clone();
        let index = *record_count;
        *record_count += 1;
        *reserved_bytes += size;
        builder.push(timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        AppendedRecord { completion, index }
    }

    /// Closes the last batch, if it is still open.
    pub(super) fn close(&mut self, batch_config: &BatchConfig, to_compress: &mut BatchesToCompress) {
        let Some(batch) = self.waiting.back_mut().filter(|batch| !batch.closed) else { return };
        batch.closed = true;
        if let Body::Open(builder) = &batch.body {
            self.last_closed_size = builder.estimated_size();
        }
        if batch_config.compression != Compression::None
            && let Body::Open(builder) = std::mem::replace(&mut batch.body, Body::Sealing)
        {
            to_compress.push((batch.completion.clone(), builder));
        }
    }

    /// Stores the result of compressing a batch of `uncompressed_size` bytes. On an error, the
    /// batch fails and is returned.
    pub(super) fn on_sealed(
        &mut self,
        completion: &Arc<Completion>,
        uncompressed_size: usize,
        result: Result<bytes::Bytes, BatchError>,
    ) -> Option<Batch> {
        let index = self.waiting.iter().position(|batch| Arc::ptr_eq(&batch.completion, completion))?;
        match result {
            Ok(bytes) => {
                self.update_compression_ratio(bytes.len(), uncompressed_size);
                self.waiting[index].body = Body::Sealed(bytes);
                None
            }
            Err(error) => {
                let error = Error::corrupt(format!("batch for {}-{}", self.topic, self.partition), error);
                let batch = self.waiting.remove(index)?;
                batch.completion.set(Outcome::Failed(error));
                Some(batch)
            }
        }
    }

    /// Updates the compression ratio like Java's `CompressionRatioEstimator`: up quickly, down
    /// slowly.
    fn update_compression_ratio(&mut self, compressed: usize, uncompressed: usize) {
        let observed = compressed as f64 / uncompressed.max(1) as f64;
        self.compression_ratio = if observed > self.compression_ratio {
            observed.max(self.compression_ratio + 0.05)
        } else {
            observed.max(self.compression_ratio - 0.005)
        }
        .clamp(0.05, 1.0);
    }

    /// Fails batches that waited or were in flight longer than `delivery.timeout.ms`. Returns those
    /// whose memory can be released.
    pub(super) fn expire(&mut self, now: Instant, batch_config: &BatchConfig) -> Vec<Batch> {
        let expired = |progress: Option<&str>| {
            let (what, after) =
                (format!("delivery to {}-{}", self.topic, self.partition), batch_config.delivery_timeout);
            let mut error = match progress {
                Some(progress) => Error::timeout(format!("{what} ({progress})"), after, self.last_error.clone()),
                None => Error::never_sent(&what, after, self.last_error.clone()),
            };
            if batch_config.transactional {
                error.set_requires_abort();
            }
            Outcome::Failed(error)
        };
        for in_flight_batch in &self.in_flight {
            if in_flight_batch.deadline <= now && !in_flight_batch.completion.is_set() {
                in_flight_batch.completion.set(expired(Some("sent, no response")));
            }
        }
        let mut expired_batches = Vec::new();
        while let Some(front) = self.waiting.front()
            && front.created_at + batch_config.delivery_timeout <= now
            && !matches!(front.body, Body::Sealing)
        {
            front.completion.set(expired((front.attempts != 0).then_some("sent, not acknowledged")));
            if front.sequence.is_some()
                && let Some(sequences) = &mut self.sequences
            {
                sequences.has_unresolved_batch = true;
            }
            expired_batches.extend(self.waiting.pop_front());
        }
        expired_batches
    }

    /// Returns the earliest delivery deadline, at which [`Queue::expire`] must be called.
    pub(super) fn next_expiry(&self, batch_config: &BatchConfig) -> Option<Instant> {
        let waiting = self.waiting.front().map(|front| front.created_at + batch_config.delivery_timeout);
        let in_flight = self.in_flight.iter().filter(|in_flight_batch| !in_flight_batch.completion.is_set());
        waiting.into_iter().chain(in_flight.map(|in_flight_batch| in_flight_batch.deadline)).min()
    }

    /// Takes the next batch to send on this connection, if one is ready. `skip_linger` ignores
    /// `linger.ms`.
    pub(super) fn take_next_batch(
        &mut self,
        now: Instant,
        skip_linger: bool,
        connection_id: u64,
        identity: &mut ProducerIdState,
        batch_config: &BatchConfig,
    ) -> NextBatch {
        let is_only_batch = self.waiting.len() == 1;
        let Some(front) = self.waiting.front() else {
            return if self.in_flight.is_empty() { NextBatch::Empty } else { NextBatch::Blocked };
        };
        if matches!(front.body, Body::Sealing) {
            return NextBatch::Blocked;
        }
        if let Some(at) = self.retry_at.filter(|at| *at > now && front.attempts > 0) {
            return NextBatch::NotBefore(at);
        }
        let linger_deadline = front.created_at + batch_config.linger;
        if !(skip_linger || front.closed || !is_only_batch || linger_deadline <= now) {
            return NextBatch::NotBefore(linger_deadline);
        }
        if batch_config.guarantee_order && !self.in_flight.is_empty() {
            return NextBatch::Blocked;
        }
        // A new connection may exist before all failures of the old one were handled. A
        // batch that is sent now would overtake those that have to be retried.
        if self.in_flight.iter().any(|in_flight_batch| in_flight_batch.connection_id != connection_id) {
            return NextBatch::Blocked;
        }
        if batch_config.idempotent {
            match self.check_sequence(identity) {
                SequenceCheck::Ready => {}
                SequenceCheck::Blocked => return NextBatch::Blocked,
                SequenceCheck::NeedsProducerId => return NextBatch::NeedsProducerId,
            }
        }
        let Some(mut batch) = self.waiting.pop_front() else { return NextBatch::Empty };
        if let Some(sequences) = &mut self.sequences
            && batch.sequence.is_none()
        {
            batch.sequence = Some(Sequence { producer: sequences.producer, base_sequence: sequences.next });
            sequences.next = next_sequence(sequences.next, batch.record_count as i32);
        }
        let send_order = *batch.send_order.get_or_insert_with(|| {
            self.last_send_order += SEND_ORDER_STEP;
            self.last_send_order
        });
        batch.closed = true;
        batch.attempts += 1;
        batch.last_attempt_at = now;
        self.retry_at = None;
        if let Body::Open(builder) = &batch.body {
            self.last_closed_size = builder.estimated_size();
        }
        let deadline = batch.created_at + batch_config.delivery_timeout;
        let (is_retry, record_count, completion) = (batch.attempts > 1, batch.record_count, batch.completion.clone());
        self.in_flight.push_back(InFlightBatch {
            send_order,
            connection_id,
            is_retry,
            deadline,
            record_count,
            completion,
        });
        NextBatch::Batch(batch)
    }

    fn remove_in_flight(&mut self, batch: &Batch) {
        self.in_flight.retain(|in_flight_batch| Some(in_flight_batch.send_order) != batch.send_order);
    }

    /// Handles the broker's acknowledgement of a batch.
    pub(super) fn on_acknowledged(&mut self, batch: &Batch) {
        self.last_error = None;
        self.remove_in_flight(batch);
        if let (Some(sequences), Some(sequence)) = (&mut self.sequences, batch.sequence)
            && sequences.producer == sequence.producer
        {
            sequences.next_after_acked = next_sequence(sequence.base_sequence, batch.record_count as i32);
        }
    }

    /// Requeues a batch for a retry at `at`. Returns the batch instead if it has expired.
    pub(super) fn retry(&mut self, batch: Batch, at: Instant) -> Option<Batch> {
        self.remove_in_flight(&batch);
        if batch.completion.is_set() {
            if let (Some(sequences), true) = (&mut self.sequences, batch.sequence.is_some()) {
                sequences.has_unresolved_batch = true;
            }
            return Some(batch);
        }
        self.retry_at = Some(at);
        self.requeue(batch);
        None
    }

    fn requeue(&mut self, batch: Batch) {
        let is_later =
            |other: &Batch| other.send_order.is_none_or(|other| batch.send_order.is_some_and(|order| other > order));
        let index = self.waiting.iter().position(is_later).unwrap_or(self.waiting.len());
        self.waiting.insert(index, batch);
    }

    /// Handles a permanent rejection of a batch. Its sequence numbers will never be written, which
    /// leaves a gap.
    pub(super) fn on_rejected(&mut self, batch: &Batch) {
        self.remove_in_flight(batch);
        self.mark_gap(batch);
    }

    /// Replaces a batch with the parts that it was split into.
    pub(super) fn replace_with_parts(&mut self, whole: &Batch, parts: Vec<(u32, Batch)>) {
        self.remove_in_flight(whole);
        let completions = parts.iter().map(|(first, part)| (*first, part.completion.clone())).collect();
        for (_, part) in parts {
            self.requeue(part);
        }
        whole.completion.set(Outcome::Split(completions));
    }

    /// Splits the next batch if it has grown beyond `max_bytes`, and has never been sent. On an error,
    /// the batch fails and is returned.
    pub(super) fn split_grown_front(
        &mut self,
        max_bytes: impl Fn() -> usize,
        batch_config: &BatchConfig,
    ) -> Option<Batch> {
        let is_too_large =
            |it: &mut Batch| it.is_grown && it.attempts == 0 && it.record_count > 1 && it.size() > max_bytes();
        let mut whole = self.waiting.pop_front_if(is_too_large)?;
        if !std::mem::replace(&mut whole.closed, true) {
            self.last_closed_size = whole.size();
        }
        match whole.split(max_bytes(), (batch_config.compression, batch_config.compression_level)) {
            Ok(parts) => {
                let completions = parts.iter().map(|(first, part)| (*first, part.completion.clone())).collect();
                parts.into_iter().rev().for_each(|(_, part)| self.waiting.push_front(part));
                whole.completion.set(Outcome::Split(completions));
                None
            }
            Err(error) => {
                let error = Error::corrupt(format!("batch for {}-{}", self.topic, self.partition), error);
                whole.completion.set(Outcome::Failed(error));
                Some(whole)
            }
        }
    }

    /// Fails all waiting batches, and returns them so that their memory can be released.
    pub(super) fn fail_all(&mut self, error: &Error) -> Vec<Batch> {
        let batches: Vec<Batch> = self.waiting.drain(..).collect();
        for batch in &batches {
            batch.completion.set(Outcome::Failed(error.clone()));
        }
        batches
    }

    /// Returns the completions of all waiting and in-flight batches.
    pub(super) fn incomplete_batches(&self) -> impl Iterator<Item = Arc<Completion>> {
        let in_flight = self.in_flight.iter().map(|in_flight_batch| &in_flight_batch.completion);
        in_flight.chain(self.waiting.iter().map(|batch| &batch.completion)).cloned()
    }
}

#[cfg(test)]
mod tests;
